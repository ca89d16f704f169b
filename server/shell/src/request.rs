//! Leaves a [`Request`] in the data directory of a running server, and waits until that is done.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::thread;
use std::time::{Duration, Instant};

use quorate_client::failure::{Failure, Outcome};
use quorate_config::stored::{Request, is_awaited, request_file};
use quorate_config::{ServerConfig, dynamic};
use quorate_support::progress::Progress;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns whether the server has carried out `request` in time. Otherwise the request is withdrawn.
pub(crate) fn ask(config: &ServerConfig, request: Request, timeout: Duration, awaited: &str) -> Outcome<bool> {
    let (file, began, mut progress) = (request_file(config), Instant::now(), Progress::start());
    let named = |e| format!("{}: {e}", file.display());
    if is_awaited(&file) {
        return Err(Failure::new("another command is waiting for this server").hint("let it finish, or interrupt it"));
    }
    dynamic::replace(&file, &serde_json::to_vec(&request).expect("plain data")).map_err(|e| e.to_string())?;
    let _held = File::open(&file).and_then(|file| file.lock().map(|()| file)).map_err(named)?;
    while file.exists() && began.elapsed() < timeout {
        progress.report_once(format!("waiting for {awaited}"));
        thread::sleep(POLL_INTERVAL);
    }
    match fs::remove_file(&file) {
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(true),
        removed => Ok(removed.map(|()| false).map_err(named)?),
    }
}
