//! Logging in and out, and reporting what the caller is permitted to do.

use quorate_config::console::Writes;
use quorate_daemon::http::Access;
use serde_json::json;

use crate::Shared;
use crate::caller::{Caller, Login};
use crate::request::{Request, RequestExt as _};
use crate::response::{ApiError, ApiResponse, ApiResult};

/// The maximum size of a login request in bytes. The server keeps the credentials for as long as the token is valid.
const LOGIN_MAX: usize = 32 << 10;

/// Handles `GET about`, the page's first request: describes this server and the caller's permissions.
pub(super) fn about(shared: &Shared, caller: &Caller) -> ApiResult {
    let config = &shared.config;
    let denial = caller.check_as_client(config).err();
    let writes = match config.http.console.writes {
        Writes::Login => "login",
        Writes::Anyone => "anyone",
        Writes::Nobody => "nobody",
    };
    Ok(ApiResponse::json(&json!({
        "version": quorate_support::version::QUORATE,
        "server": config.peer.sid.0,
        "client_port": shared.query(|s| s.client_address()).unwrap_or_else(|_| config.client.clone()).map(|client| client.port),
        "user": caller.login.as_ref().map(|login| &login.name).or(caller.certificate.as_ref()),
        "super": caller.is_super(),
        "operates": caller.is_administrator(config),
        "writes": writes,
        "records": config.record.is_some(),
        "must_log_in": denial.is_some(),
        // The reason for a denial that logging in would not resolve.
        "locked": denial.filter(|denial| denial.status != 401).map(|denial| denial.why),
        "value_max": config.peer.limits.frame_max,
    })))
}

/// Handles `POST login`, which takes a user name and password for digest authentication.
pub(super) fn log_in(access: &Access, caller: Caller, request: &Request) -> ApiResult {
    if request.body.len() > LOGIN_MAX {
        let why = format!("the user name and password are too long: the limit is {} KiB", LOGIN_MAX >> 10);
        return Err(ApiError::new(413, why));
    }
    let body: serde_json::Value = request.json("{\"name\", \"password\"}")?;
    let (Some(name), Some(password)) = (body["name"].as_str(), body["password"].as_str()) else {
        return Err(ApiError::new(400, "expected {\"name\", \"password\"}"));
    };
    if name.is_empty() || name.contains(':') {
        return Err(ApiError::new(400, "the user name must not be empty or contain a colon"));
    }
    let (token, known) = access.log_in(Login::new(&format!("{name}:{password}")), caller)?;
    Ok(ApiResponse::json(&json!({ "token": token, "name": name, "known": known })))
}

pub(super) fn log_out(access: &Access, request: &Request) -> ApiResponse {
    access.log_out(request);
    ApiResponse::json(&json!({}))
}
