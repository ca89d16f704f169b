//! `quorate members resolve ZOO.CFG`: writes the operator's decision into the data directory. A running server takes it
//! from there, and a stopped one at its next start.

use std::path::Path;
use std::time::Duration;

use quorate_client::failure::{Failure, Outcome};
use quorate_config::stored::{self, Request};
use quorate_config::{ServerConfig, data_dir};
use quorate_core::config::Ensemble;
use quorate_core::disk::KEPT_DIR;
use quorate_core::event::Resolution;
use quorate_core::ids::{Position, Sid};
use quorate_core::join::stored_elsewhere;
use quorate_support::output::print_line;
use serde::Serialize;

use super::{confirm, load_config, usage};
use crate::args::Members;
use crate::request::ask;
use crate::screen::print_json;

/// How long a running server has to take the decision.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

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
        Some(_) if config.peer.join.as_ref().is_some_and(|join| join.list.entry(keep).is_none()) => {
            return Err(usage(format!("server {keep} is not in the list of {}", file.display())));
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
    let config = load_config(file)?;
    let server = config.peer.sid;
    let (last_zxid, damage) = match quorate_inspect::last_recoverable_zxid(&config.data_dir, &config.data_log_dir) {
        Ok((zxid, damage)) => {
            let lost = stored::durable_zxid(&config).filter(|durable| *durable > zxid);
            (Some(zxid.to_string()), damage.or(lost.map(|durable| format!("it had writes up to {durable}"))))
        }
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
    let is_running = data_dir::is_in_use(&config.data_dir);
    let _lock = (!is_running).then(|| data_dir::prepare(&config)).transpose().map_err(|e| e.to_string())?;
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
        let when = if is_running { "From now on" } else { "From its next start on," };
        print_line(&format!("Server {server} {history}{damage}.\n{when} {effect}.\nMay be lost: {may_be_lost}."));
    }
    if options.dry_run {
        return Ok(());
    }
    confirm(yes)?;
    if !is_running {
        stored::resolve(&config, resolution).map_err(|e| e.to_string())?;
    } else if !ask(&config, Request::Resolve(resolution), REQUEST_TIMEOUT, "the server to take the decision")? {
        return Err(Failure::new("the server has not taken the decision, so nothing was changed").hint(
            "it serves, or is still loading; `quorate status` shows which. To give up a serving history, stop it first",
        ));
    }
    if !options.json {
        let next = if is_running { "`quorate status` shows when it serves" } else { "Start the server" };
        print_line(&format!("Done. {next}. Files that are given up stay in {KEPT_DIR}."));
    }
    if !options.json && !is_standalone {
        print_line(
            "Empty, damaged and doubtful voters follow by themselves for ten minutes. An intact one with other or \
             newer writes keeps them, and may lead: to give those up, stop it and run this command there too.",
        );
    }
    Ok(())
}
