//! The server's side of `quorate members resolve ZOO.CFG`, which leaves a request in the data directory. Whoever can
//! write there could change the data anyway, so this needs neither a login nor a port.

use std::path::Path;
use std::time::Duration;
use std::{fs, io, thread};

use quorate_config::ServerConfig;
use quorate_config::stored::resolution_request;
use quorate_core::disk::read_resolution_file;
use quorate_core::event::{Event, JoinEvent, Resolution, Role};
use quorate_support::input::{self, Limit};

use crate::host::AdminAction;
use crate::http::{QueryClient, QueryError};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Replaces the core's placeholder for the configuration file, whose name it does not know.
pub(crate) fn with_file_name(text: &str, config: &ServerConfig) -> String {
    let file = config.file.as_ref().and_then(|file| std::path::absolute(file).ok());
    file.map_or_else(|| text.to_owned(), |file| text.replace("ZOO.CFG", &file.to_string_lossy()))
}

/// Like [`with_file_name`], for an event that may name a command.
pub(crate) fn name_file_in(event: &Event, config: &ServerConfig) -> Option<Event> {
    match event {
        Event::Error(text) => Some(Event::Error(with_file_name(text, config))),
        Event::Warning(text) => Some(Event::Warning(with_file_name(text, config))),
        Event::Join(JoinEvent::Waiting(text)) => Some(Event::Join(JoinEvent::Waiting(with_file_name(text, config)))),
        _ => None,
    }
}

/// Passes requests to the server, for as long as the process runs.
///
/// # Errors
///
/// Fails if no thread can be started.
pub fn await_requests(config: &ServerConfig, mut server: QueryClient) -> io::Result<()> {
    let file = resolution_request(config);
    // A command that was killed has left this, and the data may have changed since.
    _ = fs::remove_file(&file);
    let poll = move || {
        loop {
            thread::sleep(POLL_INTERVAL);
            // A request that is not taken stays, and its command reports that.
            _ = take_request(&file, &mut server);
        }
    };
    thread::Builder::new().name("resolve".into()).spawn(poll).map(drop)
}

fn take_request(file: &Path, server: &mut QueryClient) -> Result<(), QueryError> {
    let Some(resolution) = input::read(file, Limit::VALUE).ok().and_then(|bytes| read_resolution_file(&bytes)) else {
        return Ok(());
    };
    let has_effect = server.ask(move |source| match source.peer.role() {
        Role::Recovering => source.obstacle().is_some(),
        role => resolution != Resolution::Keep || !source.peer.serving() || role == Role::ReadOnly,
    })?;
    // The command removes the file when it gives up, so only one of the two succeeds.
    if has_effect && fs::remove_file(file).is_ok() {
        server.ask_and_do(AdminAction::Resolve(resolution), |_| ())?;
    }
    Ok(())
}
