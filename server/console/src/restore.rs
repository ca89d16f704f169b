//! Handles `POST restore`: replaces the ensemble's znodes with those of an uploaded snapshot. This server opens a
//! session and applies the differences as ordinary transactions.

mod upload;

use quorate_client::Client;
use quorate_client::failure::Outcome;
use quorate_client::restore::{Goal, Journal, Plan, Restored, apply};
use quorate_core::tree::DataTree;
use quorate_daemon::host::AdminAction;
use quorate_daemon::http;
use quorate_daemon::metrics::Counter;
use serde_json::{Value, json};
use tracing::{info, warn};

use crate::caller::Caller;
use crate::request::{Request, RequestBody};
use crate::response::{ApiError, ApiResponse, ApiResult};
use crate::{Shared, lock, write};

/// Builds a response in the format of the other admin commands.
fn command_response(fields: &Value, error: Option<&str>) -> ApiResponse {
    ApiResponse::new(crate::response::JSON, http::format_response("restore", fields, error).into_bytes())
}

/// Reads the snapshot from the request body and restores it.
pub(super) fn handle(
    shared: &Shared,
    request: &Request,
    caller: ApiResult<Caller>,
    input: &mut RequestBody<'_>,
    length: u64,
) -> ApiResponse {
    let done = caller.and_then(|caller| {
        let done = run(shared, request, &caller, input, length);
        shared.audit_znode(&caller, "restore", "/", done)
    });
    match done {
        Ok((journal, warnings, zxid)) => {
            let Restored { created, changed, deleted, kept } = journal.sum();
            info!(
                "restored over HTTP: {created} znodes created, {changed} changed, {deleted} deleted, up to zxid \
                 {zxid:#x}"
            );
            let fields = json!({
                "last_zxid": zxid, "created": created, "changed": changed, "deleted": deleted, "kept": kept,
                "previous_zxid": journal.previous.0, "warnings": warnings,
            });
            command_response(&fields, None)
        }
        Err(fault) => {
            warn!("restore over HTTP failed: {}", fault.error);
            let counter =
                if fault.status == 429 { Counter::RestoreRateLimitedCount } else { Counter::RestoreErrorCount };
            let _ = lock(&shared.querier).ask_and_do(AdminAction::Count(counter), |_| ());
            ApiResponse { status: fault.status, ..command_response(&json!({}), Some(&fault.error)) }
        }
    }
}

fn run(
    shared: &Shared,
    request: &Request,
    caller: &Caller,
    input: &mut RequestBody<'_>,
    length: u64,
) -> ApiResult<(Journal, Vec<String>, i64)> {
    let config = &shared.config;
    if !config.http.restore {
        return Err(ApiError::new(503, "Restore command is disabled"));
    }
    let Ok(_guard) = shared.restoring.try_lock() else {
        return Err(ApiError::new(429, "another snapshot is being restored"));
    };
    let live = shared.query(|s| s.peer.tree().memory_estimate())?;
    let (tree, _memory) = upload::receive_tree(shared, live, request, input, length)
        .map_err(|fault| ApiError::new(fault.status, format!("{}; nothing was changed", fault.error)))?;
    let client = write::open_as(shared, caller, false, Box::new(|_| {}))?;
    let restored = restore_tree(&client, &tree);
    let zxid = client.seen();
    client.close();
    let (journal, warnings) = restored.map_err(|failure| match failure.hint {
        Some(hint) => ApiError::new(500, format!("{}: {hint}", failure.text)),
        None => ApiError::new(500, failure.text),
    })?;
    Ok((journal, warnings, zxid.0))
}

/// Restores the whole tree. Returns what was done, and the warnings of the plan.
fn restore_tree(client: &Client, tree: &DataTree) -> Outcome<(Journal, Vec<String>)> {
    let goal = Goal::whole(tree, true);
    let mut plan = Plan::new(client, &goal)?;
    plan.check(client)?;
    let warnings = std::mem::take(&mut plan.warnings);
    warnings.iter().for_each(|warning| warn!("restore over HTTP: {warning}"));
    let notify = |line: &str| info!("restore over HTTP: {line}");
    let (journal, applied) = apply(client, &goal, plan, &notify, &mut Ok);
    applied.map(|()| (journal, warnings))
}
