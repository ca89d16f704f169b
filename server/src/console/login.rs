//! Logging in, and what a page may do then.

use std::net::IpAddr;

use serde_json::json;

use super::answer::{Answer, Fault, Said};
use super::request::Request;
use super::who::{Login, Who};
use super::{Shared, lock, operate};
use crate::config::console::Writes;

/// `GET about`: what a page asks first.
pub(super) fn about(shared: &Shared, who: &Who) -> Said {
    let config = &shared.config;
    let auth = &config.peer.features.auth;
    let writes = match config.http.console.writes {
        Writes::Login => "login",
        Writes::Anyone => "anyone",
        Writes::Nobody => "nobody",
    };
    Ok(Answer::json(&json!({
        "version": crate::version::QUORATE,
        "server": config.peer.sid.0,
        "client_port": shared.ask(|s| s.client_address()).unwrap_or_else(|_| config.client.clone()).map(|client| client.port),
        "user": who.login.as_ref().map(|login| &login.name),
        "super": who.is_super(),
        "operates": shared.view(who, |view| Ok(operate::may(view))).unwrap_or(false),
        "writes": writes,
        "records": config.record.is_some(),
        "must_log_in": who.must_log_in(auth),
        "value_max": config.peer.limits.frame_max,
    })))
}

/// `POST login`: a name and a password, as clients prove them with the scheme digest.
pub(super) fn log_in(shared: &Shared, request: &Request, remote: IpAddr) -> Said {
    lock(&shared.logins).may_try(remote)?;
    let said: serde_json::Value = request.json("{\"name\", \"password\"}")?;
    let (Some(name), Some(password)) = (said["name"].as_str(), said["password"].as_str()) else {
        return Err(Fault::new(400, "expected {\"name\", \"password\"}"));
    };
    if name.is_empty() || name.contains(':') {
        return Err(Fault::new(400, "a name has no colon, and at least one letter"));
    }
    let login = Login { name: name.to_owned(), auth: format!("{name}:{password}") };
    let who = Who::new(remote, Some(login.clone()), &shared.config.peer.features.auth)?;
    // ZooKeeper has no list of users: a password fits if an access list somewhere was made with it.
    let id = who.digest().cloned();
    let named = shared.ask(move |source| id.is_some_and(|id| source.peer.tree().names(&id)))?;
    let known = named || who.is_super();
    let token = lock(&shared.logins).add(remote, login, known)?;
    Ok(Answer::json(&json!({ "token": token, "name": name, "known": known })))
}

pub(super) fn log_out(shared: &Shared, request: &Request) -> Answer {
    let token = request.header("authorization").and_then(|said| said.strip_prefix("Bearer "));
    token.into_iter().for_each(|token| lock(&shared.logins).remove(token));
    Answer::json(&json!({}))
}
