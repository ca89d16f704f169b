//! Earlier values of a znode, read from the transaction logs. Values from before the znode's current ACL are not shown.

use std::time::Duration;

use quorate_inspect::versions::{self as log, Limits, Version};
use serde_json::{Value, json};

use crate::caller::Caller;
use crate::download::bytes;
use crate::request::Request;
use crate::response::{ApiError, ApiResponse, ApiResult};
use crate::tree::path_of;
use crate::{Shared, lock};

/// The limits for one search of the logs, which runs on the request's thread.
const LIMITS: Limits = Limits { count: 20, bytes: 16 << 20, timeout: Duration::from_secs(4) };

fn find(shared: &Shared, caller: &Caller, path: &str) -> ApiResult<Vec<Version>> {
    caller.check_administrator(&shared.config)?;
    let wanted = path.to_owned();
    let applied = shared.view(caller, move |view| view.readable(&wanted).map(|_| view.zxid()))?;
    let _collecting = lock(&shared.collecting_versions);
    log::versions(&shared.config.data_log_dir, path, applied, &LIMITS).map_err(|why| ApiError::new(503, why))
}

/// Handles `GET versions`: lists the versions of a znode, newest first.
pub(super) fn versions(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let path = path_of(request)?;
    let row = |v: &Version| json!({ "version": v.version, "mzxid": v.zxid.0, "mtime": v.time, "length": v.data.len(), "session": v.session.to_string() });
    let found: Vec<Value> = find(shared, caller, &path)?.iter().map(row).collect();
    Ok(ApiResponse::json(&json!({ "path": path, "versions": found })))
}

/// Handles `GET value?version=`: returns the value that the znode had at that version.
pub(super) fn value(shared: &Shared, caller: &Caller, request: &Request, path: &str, version: i32) -> ApiResult {
    let found = find(shared, caller, path)?.into_iter().find(|v| v.version == version);
    let missing = || {
        ApiError::new(
            404,
            format!("version {version} of {path} is not in the transaction logs, or predates the znode’s current ACL"),
        )
    };
    let found = found.ok_or_else(missing)?;
    bytes(request, found.data, format!("Version: {version}\r\nMzxid: {}\r\nMtime: {}\r\n", found.zxid.0, found.time))
}
