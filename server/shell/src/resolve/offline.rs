//! `quorate members resolve ZOO.CFG`: writes the operator's decision into the data directory of a stopped server, which
//! applies it at its next start.

use std::path::Path;

use quorate_client::failure::{Failure, Outcome};
use quorate_config::data_dir::{self, SIDE_DIR};
use quorate_config::{Environment, ServerConfig, dynamic, load, stored};
use quorate_core::config::Ensemble;
use quorate_core::disk::{KEPT_DIR, resolution_file};
use quorate_core::event::Resolution;
use quorate_core::ids::{Position, Sid};
use quorate_core::join::stored_elsewhere;
use quorate_support::output::print_line;
use serde::Serialize;

use super::{confirm, usage};
use crate::args::Members;
use crate::screen::print_json;

#[derive(Serialize)]
struct Plan {
    server: Sid,
    keep: Sid,
    /// The newest readable transaction of this server; `None` if nothing can be read.
    last_zxid: Option<String>,
    damage: Option<String>,
    may_be_lost: String,
}

/// Fails unless the ensemble can continue with the history of `keep`.
fn check_choice(config: &ServerConfig, file: &Path, keep: Sid) -> Outcome {
    let is_own = keep == config.peer.sid;
    match &config.peer.ensemble {
        None if is_own => return Ok(()),
        None => return Err(usage(format!("{}: this is a standalone server", file.display())).hint("omit --keep")),
        Some(ensemble) if !config.joins() && !ensemble.is_voter(keep) => {
            return Err(usage(format!("server {keep} is not a voter in {}", file.display())));
        }
        Some(_) => {}
    }
    let (join, members) = (config.peer.join.clone(), stored::members(config).map_err(|e| e.to_string())?);
    let can_lead =
        |(join, members): (_, Ensemble)| members.is_voter(keep) && stored_elsewhere(&join, &members).is_none();
    if is_own && !join.zip(members).is_none_or(can_lead) {
        return Err(usage(format!("server {keep} has no vote at its address, so it cannot lead"))
            .hint("run `quorate members force` on it instead, and this command on the others"));
    }
    Ok(())
}

pub(super) fn run(file: &Path, keep: Option<Sid>, yes: bool, options: &Members) -> Outcome {
    let config = load(file, &Environment::of_process()).map_err(|e| usage(e.to_string()))?;
    let server = config.peer.sid;
    let (last_zxid, damage) = match quorate_inspect::last_recoverable_zxid(&config.data_dir, &config.data_log_dir) {
        Ok((zxid, damage)) => (Some(zxid.to_string()), damage),
        Err(problem) => (None, Some(problem)),
    };
    let history =
        last_zxid.as_ref().map_or("has no readable history".to_owned(), |zxid| format!("has a history up to {zxid}"));
    let is_standalone = config.peer.ensemble.is_none();
    let Some(keep) = keep.or(is_standalone.then_some(server)) else {
        return Err(usage(format!("--keep ID is required; server {server} {history}"))
            .hint("run this on each server to compare, then keep the history with the newest zxid"));
    };
    check_choice(&config, file, keep)?;
    let _lock = data_dir::prepare(&config).map_err(|e| {
        Failure::new(e.to_string()).hint("stop the server first, or omit the file to use the admin ports")
    })?;
    let (resolution, effect, may_be_lost) = if keep == server {
        let who = if is_standalone { "" } else { "the ensemble " };
        let effect = format!("it trusts what it can read, and {who}continues with that");
        (Resolution::Keep, effect, "every write that this server lacks or cannot read".to_owned())
    } else {
        let effect =
            format!("it moves its files to {KEPT_DIR}, counts in quorums again and takes the history of server {keep}");
        let resolution = Resolution::Follow { server: keep, committed: Position::default() };
        (resolution, effect, format!("every write that server {keep} lacks"))
    };
    if options.json {
        print_json(&Plan { server, keep, last_zxid, damage, may_be_lost });
    } else {
        let damage = damage.map(|what| format!(" ({what})")).unwrap_or_default();
        print_line(&format!(
            "Server {server} {history}{damage}.\nAt its next start {effect}.\nMay be lost: {may_be_lost}."
        ));
    }
    if options.dry_run {
        return Ok(());
    }
    confirm(yes)?;
    let (name, content) = resolution_file(resolution);
    dynamic::replace(&config.data_dir.join(SIDE_DIR).join(name), &content).map_err(|e| e.to_string())?;
    if !options.json && is_standalone {
        print_line(&format!("Done. Start the server; it keeps the damaged files in {KEPT_DIR}."));
    } else if !options.json {
        print_line(
            "Done. Repeat this on every other server that is empty, damaged, doubtful or in conflict, then start them.",
        );
    }
    Ok(())
}
