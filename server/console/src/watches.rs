//! Lists the watches of a session, or those on a znode. Only the server of a connection knows its watches.

use std::collections::BTreeMap;

use quorate_core::error::ErrorCode;
use quorate_core::ids::SessionId;
use quorate_daemon::http::format_response;
use quorate_daemon::visibility::Viewer;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::Shared;
use crate::caller::Caller;
use crate::request::Request;
use crate::response::{ApiError, ApiResponse, ApiResult, JSON};
use crate::tree::{PAGE_MAX, TreeView, path_of, session_of};

/// A server stops listing watches once their paths have this many bytes.
const PATH_BYTES_MAX: usize = 1 << 20;
/// The maximum size of another member's list, in bytes.
const RESPONSE_MAX: u64 = 8 << 20;

/// Whose watches are listed.
#[derive(Clone)]
enum Subject {
    Session(SessionId),
    Path(String),
}

#[derive(Serialize, Deserialize)]
struct Watch {
    server: i64,
    session: String,
    remote: String,
    path: String,
    /// `data`, `child`, `persistent` or `recursive`.
    mode: String,
}

/// The number of all watches, and the first ones whose paths the caller may see.
#[derive(Default, Serialize, Deserialize)]
struct Watches {
    count: usize,
    watches: Vec<Watch>,
}

fn is_visible(view: &TreeView<'_>, path: &str) -> bool {
    Viewer::new(view.source.peer, view.ids).closed_ancestor(path).is_none()
}

fn list(view: &TreeView<'_>, subject: &Subject) -> ApiResult<Watches> {
    let peer = view.source.peer;
    let clients: BTreeMap<_, _> =
        peer.front().connections().filter_map(|c| Some((c.link, (c.session?, c.remote)))).collect();
    let all: Box<dyn Iterator<Item = _>> = match subject {
        Subject::Session(id) => {
            let own = clients.iter().filter(move |(_, (session, _))| session == id);
            Box::new(own.flat_map(|(link, _)| peer.watches().watches_of(*link)))
        }
        Subject::Path(path) if is_visible(view, path) => Box::new(peer.watches().watches_on(path)),
        Subject::Path(path) => return Err(ApiError::from_code(ErrorCode::NoAuth, path)),
    };
    let (mut found, mut bytes) = (Watches::default(), 0);
    for (link, path, mode) in all {
        let Some((session, remote)) = clients.get(&link) else { continue };
        found.count += 1;
        if found.count <= PAGE_MAX && bytes < PATH_BYTES_MAX && is_visible(view, path) {
            bytes += path.len();
            found.watches.push(Watch {
                server: peer.config().sid.0,
                session: session.to_string(),
                remote: remote.to_string(),
                path: path.to_owned(),
                mode: format!("{mode:?}").to_lowercase(),
            });
        }
    }
    Ok(found)
}

fn local(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult<(Subject, Watches)> {
    caller.check_administrator(&shared.config)?;
    let subject = match session_of(request)? {
        Some(id) => Subject::Session(id),
        None => Subject::Path(path_of(request)?),
    };
    shared.view(caller, move |view| list(view, &subject).map(|found| (subject, found)))
}

/// Handles `GET /commands/watch_list`, which reports this server's watches to the consoles of other members.
pub(super) fn of_server(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let (status, fields, error) = match local(shared, caller, request) {
        Ok((_, found)) => (200, json!(found), None),
        Err(why) => (why.status, json!({}), Some(why.error)),
    };
    let body = format_response("watch_list", &fields, error.as_deref()).into_bytes();
    Ok(ApiResponse { status, ..ApiResponse::new(JSON, body) })
}

/// Handles `GET watches`: adds the lists of the other members, and names those that gave none in `unknown`.
pub(super) fn of_ensemble(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let (subject, Watches { mut count, mut watches }) = local(shared, caller, request)?;
    let query = match subject {
        Subject::Session(id) => format!("id={id}"),
        Subject::Path(path) => path.bytes().fold("path=".to_owned(), |text, byte| text + &format!("%{byte:02x}")),
    };
    let mut unknown = Vec::new();
    for (sid, report) in shared.forward_to_others::<Watches>(caller, &format!("watch_list?{query}"), RESPONSE_MAX)? {
        unknown.extend(report.is_none().then_some(sid.0));
        let report = report.unwrap_or_default();
        count += report.count;
        watches.extend(report.watches);
    }
    // The other members saw this server's address and certificate, which may reveal more than the caller's.
    let watches = shared.view(caller, move |view| {
        watches.retain(|watch| is_visible(view, &watch.path));
        Ok(watches)
    })?;
    Ok(ApiResponse::json(&json!({ "count": count, "watches": watches, "unknown": unknown })))
}
