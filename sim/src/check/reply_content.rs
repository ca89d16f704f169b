//! Per-operation checks of a reply's contents that need more than the model's tree.

use std::rc::Rc;

use quorate_core::error::ErrorCode;
use quorate_core::ids::Zxid;
use quorate_core::wire::client::{EventKind, MultiResult, Request, Response};
use quorate_core::wire::opcode::{Opcode, ReadOp, WriteOp};

use super::clients::{PendingRequest, Reply, Session, keeper, proved};
use super::watch::{Mode, Watches, modes_of};
use crate::model::{Model, Outcome, WatchList, makes_ephemeral, part_code, shown};

/// The id of the invariant that a reply violates, and a description of the expected reply.
type ReplyViolation = (&'static str, String);

/// Checks replies that depend only on the connection: watches, identities and echoed paths. Returns `None` if the reply
/// must be checked against the model's tree instead.
pub(super) fn check_connection_reply(
    reply: &Reply<'_>,
    p: &PendingRequest,
    model: &Model,
    watches: &mut Watches,
) -> Option<Result<(), ReplyViolation>> {
    let Reply { conn, zxid, err, body, .. } = *reply;
    let is = |want: Result<Response<'_>, ErrorCode>| match (&want, body) {
        (Err(code), None) if *code == err => Ok(()),
        (Ok(Response::Empty), None) if err == ErrorCode::Ok => Ok(()),
        (Ok(want), Some(got)) if err == ErrorCode::Ok && want == got => Ok(()),
        _ => Err(("C3", format!("the expected reply is {want:?}"))),
    };
    Some(match reply.request? {
        Request::Sync { path } => is(Ok(Response::Path(path.clone()))),
        Request::WhoAmI => {
            let Some(Response::Ids(got)) = body else {
                return Some(Err(("C3", "the reply has no list of identities".into())));
            };
            // A user is named only if the scheme has a provider.
            let named = |(scheme, user)| (scheme, if scheme == "x509" && !model.rules().sasl { "" } else { user });
            let mut want: Vec<(&str, &str)> = proved(&p.ids).map(shown).map(named).collect();
            let mut got: Vec<(&str, &str)> = got.iter().map(|id| (id.scheme(), id.id())).collect();
            want.sort_unstable();
            got.sort_unstable();
            if want == got { Ok(()) } else { Err(("C3", format!("the connection is authenticated as {want:?}"))) }
        }
        Request::AddWatch { path, mode } => {
            let (Some(path), 0 | 1) = (path, mode) else { return Some(is(Err(ErrorCode::MarshallingError))) };
            let result = is(Ok(Response::Number(0)));
            let mode = if *mode == 0 { Mode::Persistent } else { Mode::Recursive };
            watches.arm(conn, path, mode, zxid, model);
            result
        }
        Request::CheckWatches { path, kind } | Request::RemoveWatches { path, kind } => {
            let (Some(path), Some(modes)) = (path, modes_of(*kind)) else {
                return Some(is(Err(ErrorCode::MarshallingError)));
            };
            if !watches.was_set(conn, path, modes, zxid) {
                return Some(is(Err(ErrorCode::NoWatcher)));
            }
            if p.op == ReadOp::RemoveWatches.code() {
                watches.remove(conn, path, modes, zxid);
            }
            is(Ok(Response::Empty))
        }
        _ => return None,
    })
}

/// Registers the watch that a successful read has set.
pub(super) fn arm(reply: &Reply<'_>, model: &Model, watches: &mut Watches) {
    let Reply { conn, zxid, err, .. } = *reply;
    let ok = err == ErrorCode::Ok;
    let (path, mode) = match reply.request {
        Some(Request::GetData { path: Some(path), watch: true }) if ok => (path, Mode::Data),
        Some(Request::Exists { path: Some(path), watch: true }) if ok || err == ErrorCode::NoNode => (path, Mode::Data),
        Some(
            Request::GetChildren { path: Some(path), watch: true }
            | Request::GetChildren2 { path: Some(path), watch: true },
        ) if ok => (path, Mode::Child),
        _ => return,
    };
    watches.arm(conn, path, mode, zxid, model);
}

/// Checks the events that setWatches triggered immediately, and registers the remaining watches
/// (docs/protocol/client.md 7.4).
pub(super) fn set_watches(
    reply: &Reply<'_>,
    p: &PendingRequest,
    got: &[(EventKind, Rc<str>)],
    model: &Model,
    watches: &mut Watches,
) -> Result<(), String> {
    let (conn, at, empty) = (reply.conn, reply.zxid, Vec::new());
    let (seen, data, exist, child, persistent, recursive) = match reply.request {
        Some(Request::SetWatches { seen, data, exist, child }) => (seen, data, exist, child, &empty, &empty),
        Some(Request::SetWatches2 { seen, data, exist, child, persistent, recursive }) => {
            (seen, data, exist, child, persistent, recursive)
        }
        _ => return Ok(()),
    };
    if reply.err != ErrorCode::Ok {
        return Err("setWatches cannot fail".into());
    }
    let mut want: Vec<(EventKind, Rc<str>)> = Vec::new();
    for (list, kind, mode) in [
        (data, WatchList::Data, Mode::Data),
        (exist, WatchList::Exist, Mode::Data),
        (child, WatchList::Child, Mode::Child),
    ] {
        for path in list {
            // A ZooKeeper leader activates inherited members without a transaction, which the model does not see.
            let may_be_activated = **path == *"/zookeeper/config" && Zxid(*seen).epoch() < at.epoch();
            let is_next = |(event, changed): &&(EventKind, Rc<str>)| {
                may_be_activated && kind == WatchList::Data && *event == EventKind::DataChanged && **changed == **path
            };
            let activation = got.get(want.len()).filter(is_next).map(|(event, _)| *event);
            match model.catch_up(at, Zxid(*seen), kind, path).or(activation) {
                Some(_) if model.hides(at, path, &p.ids) => {}
                Some(event) => want.push((event, (**path).into())),
                None => watches.arm(conn, path, mode, at, model),
            }
        }
    }
    for path in persistent {
        watches.arm(conn, path, Mode::Persistent, at, model);
    }
    for path in recursive {
        watches.arm(conn, path, Mode::Recursive, at, model);
    }
    if want == got {
        Ok(())
    } else {
        Err(format!("setWatches at {at} with last seen zxid {seen} should trigger {want:?}, and triggered {got:?}"))
    }
}

/// Checks the reply to a write against the committed transaction, and returns the write's zxid.
///
/// `seen` is the highest zxid that the session had seen before this reply. The header carries that zxid if it is higher
/// than the write's (docs/protocol/client.md 16, quirk 6). `local` is true for a local session that cannot be upgraded.
pub(super) fn check_write(
    session: &mut Session,
    p: &PendingRequest,
    reply: &Reply<'_>,
    seen: Zxid,
    local: bool,
) -> Result<Option<Zxid>, ReplyViolation> {
    let Some(write) = session.writes.remove(&p.xid) else {
        return Err(("C2", format!("no pending write has xid {}", p.xid)));
    };
    let answered = write.possible.into_iter().rfind(|(zxid, ..)| reply.zxid == *zxid.max(&seen));
    let Some((zxid, outcomes, multi)) = write.decided.or(answered) else {
        return Err(("U1", format!("the write (op {}) is not committed", p.op)));
    };
    if reply.zxid != zxid.max(seen) {
        return Err(("C2", format!("the write was committed at {zxid}")));
    }
    // The log records error -112, but the session's server reports -120 to the client (docs/protocol/client.md 2.6).
    let upgrades = local
        && (reply.request.is_some_and(makes_ephemeral)
            || reply.keeper.is_some_and(|(call, _)| keeper::needs_global_session(call)));
    let reported_code = |code: ErrorCode| match code {
        ErrorCode::SessionExpired if upgrades => ErrorCode::EphemeralOnLocalSession,
        code => code,
    };
    let valid = match (reply.body, outcomes.as_slice()) {
        (None, [Outcome::Error(code)]) if !multi => reported_code(*code) == reply.err,
        _ if reply.err != ErrorCode::Ok => false,
        (_, outcomes) if reply.keeper.is_some() => reply.keeper.is_some_and(|(call, results)| {
            let mut all = call.parts().iter().zip(results).zip(outcomes);
            results.len() == outcomes.len()
                && all.all(|((part, result), outcome)| keeper::reports(part, result, outcome, reported_code))
        }),
        (Some(Response::Multi(results)), outcomes) if multi => {
            let Some(Request::Multi(parts)) = reply.request else {
                return Err(("C2", "the request was not a multi".into()));
            };
            let all = parts.iter().zip(results).zip(outcomes);
            results.len() == outcomes.len()
                && results.len() == parts.len()
                && all.into_iter().all(|((part, result), outcome)| part_matches(part, result, outcome, reported_code))
        }
        (Some(Response::Created { path, stat }), [Outcome::Created(p, s)]) => {
            **path == **p && *stat == (write.op != WriteOp::Create.code()).then_some(*s)
        }
        (Some(Response::Stat(got)), [Outcome::Stat(want)]) => got == want,
        // The configuration text is not compared here: it is the text in every server's log.
        (Some(Response::Data { stat, .. }), [Outcome::Stat(want)]) => {
            write.op == WriteOp::Reconfig.code() && stat == want
        }
        (None | Some(Response::Empty), [Outcome::Done]) => true,
        _ => false,
    };
    if valid { Ok(Some(zxid)) } else { Err(("C2", format!("the model expects {outcomes:?}"))) }
}

fn part_matches(
    part: &Request<'_>,
    result: &MultiResult<'_>,
    outcome: &Outcome,
    reported_code: impl Fn(ErrorCode) -> ErrorCode,
) -> bool {
    match (result, outcome) {
        (MultiResult::Created { path, stat }, Outcome::Created(p, s)) => {
            **path == **p && *stat == (part_code(part) != WriteOp::Create.code()).then_some(*s)
        }
        (MultiResult::Deleted, Outcome::Done) => part.op() == WriteOp::Delete.code(),
        (MultiResult::Checked, Outcome::Done) => part.op() == Opcode::Check.code(),
        (MultiResult::SetData(got), Outcome::Stat(want)) => got == want,
        (MultiResult::Error(got), Outcome::Error(want)) => *got == reported_code(*want),
        _ => false,
    }
}
