//! `quorate members prepare-rollback`: gives all clients the session passwords that ZooKeeper accepts.

use std::path::Path;
use std::time::Duration;

use quorate_client::failure::{Failure, Outcome};
use quorate_config::data_dir;
use quorate_config::stored::Request;
use quorate_support::output::print_line;
use serde_json::json;

use crate::args::Members;
use crate::request::ask;
use crate::resolve::load_config;
use crate::screen::print_json;

/// The time for the request to reach the leader, and for an election.
const MARGIN: Duration = Duration::from_secs(30);

pub(super) fn prepare(file: &Path, is_planned: bool, options: &Members) -> Outcome {
    let config = load_config(file)?;
    if !data_dir::is_in_use(&config.data_dir) {
        return Err(Failure::new(format!("no server runs on {}", config.data_dir.display()))
            .hint("run this on the machine of a member that serves, as the owner of its data directory"));
    }
    // A change of the leader starts the wait of two session timeouts again.
    let timeout = MARGIN + Duration::from_millis(4 * config.peer.timing.max_session_ms.unsigned_abs());
    let awaited = if is_planned { "all clients to reconnect, which takes two session timeouts" } else { "the leader" };
    if !options.dry_run && !ask(&config, Request::PrepareRollback(is_planned), timeout, awaited)? {
        return Err(Failure::new(format!("the ensemble has not finished after {} s", timeout.as_secs()))
            .hint("`quorate status` shows whether this server serves. Then run the command again"));
    }
    match (options.json, options.dry_run, is_planned) {
        (true, ..) => print_json(&json!({ "ready_for_rollback": is_planned, "dry_run": options.dry_run })),
        (_, true, _) => print_line("Every client would reconnect once, and keep its session."),
        (.., true) => {
            print_line("Done. Sessions now survive a rollback. Until then, any client can take over another's.")
        }
        (.., false) => print_line("Done. Clients get secret passwords again, once all members are connected."),
    }
    Ok(())
}
