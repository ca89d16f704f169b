//! The admin command `top`, which reports this server's busiest clients, paths and operations to `quorate top`.

use std::cmp::Reverse;
use std::sync::Arc;

use quorate_core::front::{ClientActivity, PathActivity, Traffic};
use quorate_core::ids::Millis;
use quorate_core::wire::client::keeper::op as keeper;
use quorate_core::wire::opcode::Opcode;
use quorate_daemon::http::format_response;
use quorate_daemon::status::peer::PeerStatusProvider;
use quorate_daemon::visibility::Viewer;
use quorate_support::load_report::{ClientLoad, LoadReport, OperationLoad, PathLoad, RateLimitLoad};

use crate::Shared;
use crate::caller::Caller;
use crate::request::{Request, RequestExt as _};
use crate::response::{ApiError, ApiResponse, ApiResult, JSON};
use crate::sessions::{per_second, user};

/// The maximum number of clients in a response.
const CLIENTS_MAX: usize = 100;

/// Returns the name of an operation, such as `getData`.
fn operation_name(code: i32) -> String {
    let mut name = match Opcode::of(code) {
        Some(Opcode::Read(read)) => format!("{read:?}"),
        Some(Opcode::Write(write)) => format!("{write:?}"),
        Some(other) => format!("{other:?}"),
        None => match code {
            keeper::FILTERED_LIST => "filteredList",
            keeper::CHECK_NOT_EXISTS => "checkNotExists",
            keeper::CREATE_IF_NOT_EXISTS => "createIfNotExists",
            keeper::REMOVE_RECURSIVE => "removeRecursive",
            keeper::CHECK_STAT => "checkStat",
            keeper::TRY_REMOVE => "tryRemove",
            keeper::LIST_WITH_STATS_AND_DATA => "listWithStatsAndData",
            keeper::LIST_RECURSIVE => "listRecursive",
            keeper::FORWARDED_MULTI => "multi",
            _ => return format!("opcode {code}"),
        }
        .to_owned(),
    };
    name[..1].make_ascii_lowercase();
    name
}

/// Adds up the paths below each znode whose children the caller may not list, as `/closed/*`.
fn visible_paths(viewer: Viewer<'_>, all: Vec<PathActivity>) -> Vec<PathActivity> {
    let mut shown: Vec<PathActivity> = Vec::new();
    for mut one in all {
        if let Some(closed) = viewer.closed_ancestor(&one.path) {
            one.path = format!("{}/*", closed.path().trim_end_matches('/'));
        }
        if let Some(sum) = shown.iter_mut().find(|sum| sum.path == one.path) {
            sum.reads += one.reads;
            sum.writes += one.writes;
            sum.bytes += one.bytes;
        } else {
            shown.push(one);
        }
    }
    shown.sort_by_key(|one| Reverse(one.reads + one.writes));
    shown
}

fn report(source: &PeerStatusProvider<'_>, viewer: Viewer<'_>, rank: fn(&Traffic) -> u64, limit: usize) -> LoadReport {
    let (front, config) = (source.peer.front(), source.peer.config());
    let mut activity = front.activity(source.now.mono_ms);
    let (server, window_ms): (i64, Millis) = (config.ensemble.as_ref().map_or(0, |_| config.sid.0), activity.window_ms);
    let rate = |count| per_second(count, window_ms);
    let (connections, all_work) =
        (activity.clients.len(), activity.clients.iter().map(|c| c.recent.work as f64).sum::<f64>());
    activity.clients.sort_by_key(|client| Reverse(rank(&client.recent)));
    let client = |c: &ClientActivity| ClientLoad {
        server,
        address: c.remote.to_string(),
        session: c.session.map(|id| id.to_string()),
        user: user(front.identities(c.link)),
        requests: rate(c.recent.requests),
        writes: rate(c.recent.writes),
        bytes_received: rate(c.recent.bytes_received),
        bytes_sent: rate(c.recent.bytes_sent),
        work_percent: (100.0 * c.recent.work as f64 / all_work.max(1.0)).round(),
        work: rate(c.recent.work),
        limited: rate(c.recent.limited),
        waiting: c.waiting.map(str::to_owned),
    };
    let paths = visible_paths(viewer, activity.paths).into_iter().map(|p| PathLoad {
        path: p.path,
        requests: rate(p.reads + p.writes),
        writes: rate(p.writes),
        bytes: rate(p.bytes),
    });
    let operations = activity.operations.iter().map(|o| OperationLoad {
        operation: operation_name(o.op),
        requests: rate(o.requests),
        bytes: rate(o.bytes),
    });
    let rate_limits = config.limits.fairness.rate_limits.iter().zip(front.rate_limit_usage()).map(|(limit, usage)| {
        RateLimitLoad { limit: limit.to_string(), exceeded: usage.exceeded, delay_ms: usage.delay_ms }
    });
    LoadReport {
        server,
        window_ms,
        connections,
        clients: activity.clients.iter().take(limit).map(client).collect(),
        paths: paths.collect(),
        operations: operations.collect(),
        rate_limits: rate_limits.collect(),
    }
}

/// Handles `GET /commands/top?sort=&limit=`. Both parameters select clients; all tracked paths are returned, because
/// the caller adds up those of all members.
pub(super) fn top(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let rank: fn(&Traffic) -> u64 = match request.parameter("sort").unwrap_or("requests") {
        "requests" => |traffic| traffic.requests,
        "bytes" => |traffic| traffic.bytes_received + traffic.bytes_sent,
        "work" => |traffic| traffic.work,
        other => return Err(ApiError::new(400, format!("sort={other}: expected requests, bytes or work"))),
    };
    let limit = request.number("limit")?.unwrap_or(CLIENTS_MAX).min(CLIENTS_MAX);
    let ids = Arc::clone(&caller.ids);
    let mut report = shared.query(move |source| report(source, Viewer::new(source.peer, &ids), rank, limit))?;
    if !caller.is_administrator(&shared.config) {
        report.clients.iter_mut().for_each(|client| client.user.clear());
    }
    let fields = serde_json::to_value(report).unwrap_or_default();
    Ok(ApiResponse::new(JSON, format_response("top", &fields, None).into_bytes()))
}
