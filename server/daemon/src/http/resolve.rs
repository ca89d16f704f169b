//! The admin commands `history` and `resolve`: the server's side of `quorate members resolve`.

use std::str::FromStr;

use quorate_config::admin_address::admin_address;
use quorate_core::config::SizeSource;
use quorate_core::event::{Resolution, Role};
use quorate_core::ids::{Position, Sid, Zxid};
use quorate_support::history_report::HistoryReport;

use super::commands::Context;
use super::handlers::{CommandError, CommandResult};
use super::json::Json;
use super::request::Request;
use crate::host::AdminAction;
use crate::status::peer::PeerStatusProvider;

fn report(source: &PeerStatusProvider<'_>) -> HistoryReport {
    let (peer, ensemble) = (source.peer, source.peer.config().ensemble.as_deref());
    let others = ensemble.iter().flat_map(|e| &e.members).chain(peer.bypassed()).filter(|m| m.sid != peer.config().sid);
    HistoryReport {
        server: peer.config().sid,
        role: peer.role().name().to_owned(),
        in_quorum: peer.serving() && peer.role() != Role::ReadOnly,
        cause: source.obstacle(),
        conflicts: peer.conflicts(source.now),
        znodes: peer.tree().node_count(),
        members: ensemble.map(|e| String::from_utf8_lossy(e.text()).into_owned()).unwrap_or_default(),
        admin_servers: others.filter_map(|m| Some((m.sid.0, admin_address(source.config, m)?))).collect(),
        history: peer.history_status(),
        ensemble_id: peer.ensemble_id(),
        evidence: Some(peer.history_evidence()),
        join: peer.join_status(),
        initial_size: source.config.peer.join.clone().and_then(|join| match join.size {
            SizeSource::Replicated { initial } => Some(initial),
            SizeSource::External => None,
        }),
    }
}

pub(super) fn history(c: &mut Context<'_>) -> CommandResult {
    let report =
        serde_json::to_value(c.query_client.ask(report)?).map_err(|e| CommandError::Refused(500, e.to_string()))?;
    Ok(if let Json::Object(fields) = Json::from(&report) { fields } else { Vec::new() })
}

fn number<T: FromStr>(request: &Request, name: &str) -> Result<Option<T>, CommandError> {
    let parse =
        |text: &str| text.parse().map_err(|_| CommandError::Refused(400, format!("{name} must be a decimal number")));
    request.parameter(name).map(parse).transpose()
}

/// Resolves conflicting histories on this server. The parameter `server` is the id that the caller expects this server
/// to have, `keep` is the server whose history is kept, and `zxid` and `origin` identify a transaction of that history.
/// With `dry_run` the request is only validated.
pub(super) fn resolve(c: &mut Context<'_>) -> CommandResult {
    let (Some(server), Some(keep)) = (number(c.request, "server")?.map(Sid), number(c.request, "keep")?.map(Sid))
    else {
        return Err(CommandError::Refused(
            400,
            "server and keep are required; use `quorate members resolve`".to_owned(),
        ));
    };
    let zxid = Zxid(number::<i64>(c.request, "zxid")?.unwrap_or_default().max(0));
    let committed = Position { zxid, origin: number(c.request, "origin")? };
    let problem = c.query_client.ask(move |source| {
        let config = source.peer.config();
        // A server on an old volume goes back to the lines with which it has started.
        let has_vote = [config, &source.config.peer].iter().flat_map(|cfg| &cfg.ensemble).any(|e| e.is_voter(keep));
        if config.sid != server {
            Some(format!("this is server {}, not server {server}", config.sid))
        } else if !source.config.joins() && !has_vote {
            Some(format!("server {keep} is not a voter in the configuration of server {server}"))
        } else {
            (source.peer.role() == Role::Recovering).then(|| format!("server {server} is still loading its data"))
        }
    })?;
    if let Some(problem) = problem {
        return Err(CommandError::Refused(409, problem));
    }
    if c.request.parameter("dry_run").is_none() {
        let resolution = if server == keep { Resolution::Keep } else { Resolution::Follow { server: keep, committed } };
        c.query_client.ask_and_do(AdminAction::Resolve(resolution), |_| ())?;
        // This empty query returns only after the resolution has taken effect.
        c.query_client.ask(|_| ())?;
    }
    Ok(Vec::new())
}
