//! Admin actions: transferring leadership, taking a snapshot and closing a session (docs/console.md#rights).
//!
//! These actions need an administrator.

use std::thread;
use std::time::{Duration, Instant};

use quorate_client::admin::{Cause, Method};
use quorate_client::{Client, Settings};
use quorate_core::config::MemberKind;
use quorate_core::ids::{SessionId, Sid};
use quorate_daemon::host::AdminAction;
use serde_json::{Value, json};

use crate::caller::Caller;
use crate::request::{Request, RequestExt as _};
use crate::response::{ApiError, ApiResponse, ApiResult};
use crate::tree::{TreeView, session_of};
use crate::{Shared, lock, write};

/// How long to wait for a leader transfer to complete.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);
/// How often to check whether a leader transfer has completed.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long to wait for a snapshot. A large tree takes a long time to write.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(120);
/// How long to wait for a session to be taken over by this server and closed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(4);
/// The maximum number of attempts to close a session. Its client may reconnect and take the session back before it is
/// closed.
const CLOSE_ATTEMPTS: u32 = 3;

/// Runs `check` on the server's thread if the caller may perform admin actions, and fails otherwise.
pub(super) fn authorize<T: Send + 'static>(
    shared: &Shared,
    caller: &Caller,
    check: impl FnOnce(&TreeView<'_>) -> ApiResult<T> + Send + 'static,
) -> ApiResult<T> {
    caller.check_administrator(&shared.config)?;
    shared.authorize_write(caller, check)
}

/// Handles `POST lead?server=N`: transfers leadership to voter N without an election.
pub(super) fn lead(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let to = Sid(request
        .number("server")?
        .ok_or_else(|| ApiError::new(400, "the parameter server is missing: pass the id of the new leader"))?);
    let leads = authorize(shared, caller, move |view| {
        let peer = view.source.peer;
        let member = peer.config().ensemble.as_ref().and_then(|e| e.member(to));
        if member.is_none_or(|member| member.kind != MemberKind::Participant) {
            return Err(ApiError::new(
                409,
                format!("s{to} cannot become the leader: it is not a voting member of an ensemble"),
            ));
        }
        if view.source.view().leader == Some(to) {
            return Ok(true);
        }
        if peer.may_lead() {
            return Ok(false);
        }
        let what = "this server cannot request a leader transfer: it is not a voter, or the leader runs Apache \
            ZooKeeper. Use the console of a voter";
        Err(ApiError::new(409, what))
    });
    let began = Instant::now();
    let done = leads.and_then(|leads| if leads { Ok(()) } else { transfer_leadership(shared, to, began) });
    shared.audit_action(caller, "lead", ("server", &to.to_string()), done)?;
    Ok(ApiResponse::json(&json!({ "leader": to.0, "took_ms": began.elapsed().as_millis() as u64 })))
}

fn transfer_leadership(shared: &Shared, to: Sid, began: Instant) -> ApiResult<()> {
    let unresponsive =
        |_| ApiError::new(503, "the server’s main thread is not responding: it is overloaded or shutting down");
    lock(&shared.querier).ask_and_do(AdminAction::HandOver(to), |_| ()).map_err(unresponsive)?;
    while began.elapsed() < TRANSFER_TIMEOUT && !shared.is_stopping() {
        // This server serves clients again once the new leader has a quorum.
        if shared.query(move |source| source.peer.serving() && source.view().leader == Some(to))? {
            return Ok(());
        }
        thread::sleep(POLL_INTERVAL);
    }
    let what = format!(
        "s{to} did not become the leader within {} s: see the leader’s log for the reason",
        TRANSFER_TIMEOUT.as_secs()
    );
    Err(ApiError::new(503, what))
}

/// Handles `POST snapshot?server=N`: makes server N write a snapshot. The request is forwarded to that server's
/// `snapshot` admin command, which checks permissions, applies the rate limit and updates the metrics.
pub(super) fn snapshot(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let sid = request.number("server")?.map_or(shared.config.peer.sid, Sid);
    let began = Instant::now();
    let bytes =
        shared.audit_action(caller, "snapshot", ("server", &sid.to_string()), take_snapshot(shared, caller, sid))?;
    Ok(ApiResponse::json(&json!({ "server": sid.0, "bytes": bytes, "took_ms": began.elapsed().as_millis() as u64 })))
}

/// Returns the size of the snapshot in bytes.
fn take_snapshot(shared: &Shared, caller: &Caller, sid: Sid) -> ApiResult<Option<u64>> {
    authorize(shared, caller, |_| Ok(()))?;
    let login = caller
        .login
        .as_ref()
        .ok_or_else(|| ApiError::new(401, "log in to take a snapshot").with_details(json!({ "login": true })))?;
    if login.auth.chars().any(char::is_control) {
        return Err(ApiError::new(
            400,
            "cannot forward the credentials: the user name or password contains control characters",
        ));
    }
    let address = if sid == shared.config.peer.sid { Some(caller.local.to_string()) } else { shared.admin_of(sid)? };
    let unresponsive = || ApiError::new(503, format!("s{sid}’s admin server is not responding"));
    let client = shared.admin_client(address.ok_or_else(unresponsive)?);
    let client = client.with_login(Some(&login.auth)).with_timeout(SNAPSHOT_TIMEOUT);
    let mut response = client.send(Method::GET, "snapshot?streaming=false").map_err(|_| unresponsive())?;
    response.result::<Value>().map_err(|e| match (e.status, e.cause) {
        (Some(status), _) => ApiError::new(if status == 200 { 503 } else { status }, format!("s{sid}: {}", e.why)),
        (None, Cause::Foreign) => ApiError::new(502, format!("s{sid} does not support the admin command snapshot")),
        (None, _) => unresponsive(),
    })?;
    Ok(response.header("snapshot_size").and_then(|size| size.parse().ok()))
}

/// Returns whether the session exists, either as a global session or as a local session of this server.
fn session_exists(view: &TreeView<'_>, session: SessionId) -> bool {
    let here = || view.source.peer.front().connections().any(|c| c.session == Some(session));
    view.tree.sessions().contains_key(&session) || here()
}

/// Handles `DELETE sessions?id=`: closes a session, which its client sees as an expiry. ZooKeeper lets only a session's
/// own client close it, so the console takes the session over first.
pub(super) fn close(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let id = session_of(request)?.ok_or_else(|| ApiError::new(400, "the parameter id is missing"))?;
    let owned = authorize(shared, caller, move |view| {
        if !session_exists(view, id) {
            return Err(ApiError::new(404, format!("session {id} does not exist or has ended")));
        }
        Ok(view.tree.ephemerals_of(id).count())
    });
    let done = owned.and_then(|owned| close_session(shared, caller, id).map(|()| owned));
    let owned = shared.audit_action(caller, "closeSession", ("session", &id.to_string()), done)?;
    Ok(ApiResponse::json(&json!({ "id": id.to_string(), "deleted": owned })))
}

fn close_session(shared: &Shared, caller: &Caller, id: SessionId) -> ApiResult<()> {
    for _ in 0..CLOSE_ATTEMPTS {
        let address = write::address_as(shared, caller);
        let settings = Settings { address, timeout: CLOSE_TIMEOUT, read_only: false, login: None, security: None };
        let password = shared.view(caller, move |view| Ok(view.source.peer.session_password(id)))?;
        let client = Client::take_over(settings, id, password).map_err(|why| ApiError::new(503, why))?;
        // Connecting fails if the session has already ended. The check below covers that case.
        let _ = client.wait_for_connection(CLOSE_TIMEOUT);
        if let Some(login) = &caller.login {
            // enforce.auth applies to closeSession too.
            let _ = client.login("digest", login.auth.as_bytes());
        }
        client.close();
        if !shared.view(caller, move |view| Ok(session_exists(view, id)))? {
            return Ok(());
        }
    }
    Err(ApiError::new(
        503,
        format!("cannot close session {id}: its client reconnected after every attempt. Stop that client first"),
    ))
}
