//! The server's side of the commands that leave a [`Request`] in the data directory. A user who can write
//! there could change the data anyway, so this needs neither a login nor a port.

use std::path::Path;
use std::time::Duration;
use std::{fs, io, thread};

use quorate_config::ServerConfig;
use quorate_config::stored::{Request, is_awaited, request_file};
use quorate_core::event::Role;
use quorate_support::input::{self, Limit};

use crate::host::AdminAction;
use crate::http::{QueryClient, QueryError};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Passes requests to the server, for as long as the process runs.
///
/// # Errors
///
/// Fails if no thread can be started.
pub fn await_requests(config: &ServerConfig, mut server: QueryClient) -> io::Result<()> {
    let file = request_file(config);
    let poll = move || {
        loop {
            thread::sleep(POLL_INTERVAL);
            // A request that is not taken stays, and its command reports that.
            _ = take_request(&file, &mut server);
        }
    };
    thread::Builder::new().name("requests".into()).spawn(poll).map(drop)
}

fn take_request(file: &Path, server: &mut QueryClient) -> Result<(), QueryError> {
    let bytes = is_awaited(file).then(|| input::read(file, Limit::VALUE).ok()).flatten();
    match bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()) {
        Some(Request::Resolve(resolution)) => {
            let has_effect = server.ask(|source| match source.peer.role() {
                Role::Recovering => source.obstacle().is_some(),
                role => !source.peer.serving() || role == Role::ReadOnly,
            })?;
            // The command removes the file when it gives up, so only one of the two succeeds.
            if has_effect && fs::remove_file(file).is_ok() {
                server.ask_and_do(AdminAction::Resolve(resolution), |_| ())?;
            }
        }
        // It is repeated until it is done, so that it outlasts a change of the leader.
        Some(Request::PrepareRollback(is_planned)) => {
            let action = AdminAction::PrepareRollback(is_planned);
            if server.ask_and_do(action, move |source| source.peer.has_prepared_rollback(is_planned))? {
                _ = fs::remove_file(file);
            }
        }
        None => {}
    }
    Ok(())
}
