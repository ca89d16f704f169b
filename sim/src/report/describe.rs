//! Describes server events, observations, faults and disk operations as trace text.
//!
//! The diagram's scripts in `sim/cli/src/picture` match parts of these texts, such as "asks", "is answered",
//! "proposes" and "synchronises".

use quorate_core::error::{DiskError, ErrorCode};
use quorate_core::event::{Dir, DiskOp, Event, FileName, Halt, Role};
use quorate_core::ids::Zxid;
use quorate_core::wire::client::{Request, Response};
use quorate_core::wire::txn::{Txn, decode_record};

use super::server_state::ROLES;
use crate::base::keeper::{Call, Part, first_error};
use crate::base::time::Micros;
use crate::check::fact::{Fact, Kind, Origin, epoch_text, zxid_text};
use crate::check::observe::{Down, Obs};
use crate::spec::FaultSpec;

const fn role_number(role: Role) -> usize {
    match role {
        Role::Recovering => 0,
        Role::Looking => 1,
        Role::Following => 2,
        Role::Leading => 3,
        Role::Observing => 4,
        Role::ReadOnly => 5,
        Role::Standalone => 6,
    }
}

/// Describes a server's event, or returns `None` if the event is not shown in traces.
pub(super) fn event(at: Micros, node: usize, event: &Event) -> Option<Fact> {
    let z = zxid_text;
    let (kind, numbers, text) = match event {
        Event::Recovered { last_logged, applied, accepted_epoch, current_epoch, health } => (
            Kind::Recovered,
            [last_logged.0, applied.0, *accepted_epoch, *current_epoch],
            format!(
                "recovers its log up to {}, tree at {}, acceptedEpoch {accepted_epoch}, currentEpoch \
                 {current_epoch}, disk {health:?}",
                z(*last_logged),
                z(*applied)
            ),
        ),
        Event::RoleChanged { role, epoch } => {
            let number = role_number(*role);
            (Kind::Role, [number as i64, *epoch, 0, 0], format!("is {} in {}", ROLES[number], epoch_text(*epoch)))
        }
        Event::ElectionStarted { round, zxid, epoch } => (
            Kind::ElectionStarted,
            [*epoch, zxid.0, 0, 0],
            format!("starts election round {round}: votes for itself with zxid {}, {}", z(*zxid), epoch_text(*epoch)),
        ),
        Event::Elected { leader, took_ms } => (
            Kind::Elected,
            [leader.0, 0, 0, 0],
            format!("finishes the election after {took_ms} ms: the leader is s{leader}"),
        ),
        Event::EpochAccepted(epoch) => {
            (Kind::EpochAccepted, [*epoch, 0, 0, 0], format!("acceptedEpoch {epoch} is durable"))
        }
        Event::EpochCurrent(epoch) => {
            (Kind::EpochCurrent, [*epoch, 0, 0, 0], format!("currentEpoch {epoch} is durable"))
        }
        Event::EpochAcked(epoch) => (Kind::EpochAcked, [*epoch, 0, 0, 0], format!("sends ACKEPOCH for epoch {epoch}")),
        Event::SyncChosen { learner, kind, from, to } => (
            Kind::SyncChosen,
            [to.0, learner.0, 0, 0],
            format!(
                "synchronises s{learner} by {}: from {} to {}",
                format!("{kind:?}").to_uppercase(),
                z(*from),
                z(*to)
            ),
        ),
        Event::NewLeaderAcked { epoch, last_logged } => (
            Kind::NewLeaderAcked,
            [*epoch, last_logged.0, 0, 0],
            format!("sends ACK(NEWLEADER) for epoch {epoch}, its log ends at {}", z(*last_logged)),
        ),
        Event::Established { epoch, last_logged } => (
            Kind::Established,
            [*epoch, last_logged.0, 0, 0],
            format!("is established as leader of epoch {epoch}, its history ends at {}", z(*last_logged)),
        ),
        Event::UpToDate { epoch, applied } => (
            Kind::UpToDate,
            [*epoch, applied.0, 0, 0],
            format!("is up to date in epoch {epoch} and serves clients, tree at {}", z(*applied)),
        ),
        Event::Proposed { zxid, hash, record } => (
            Kind::Proposed,
            [zxid.0, 0, 0, 0],
            format!("proposes {}: {}, hash {hash:#x}", z(*zxid), describe_record(record)),
        ),
        Event::Logged { zxid, hash } => (Kind::Logged, [zxid.0, 0, 0, 0], format!("logs {}, hash {hash:#x}", z(*zxid))),
        Event::Durable(zxid) => (Kind::Durable, [zxid.0, 0, 0, 0], format!("log is durable up to {}", z(*zxid))),
        Event::Acked(zxid) => (Kind::Acked, [zxid.0, 0, 0, 0], format!("acknowledges {}", z(*zxid))),
        Event::Decided(zxid) => (Kind::Decided, [zxid.0, 0, 0, 0], format!("commits {}", z(*zxid))),
        Event::Applied { zxid, digest, .. } => {
            (Kind::Applied, [zxid.0, 0, 0, 0], format!("applies {}, digest {digest:#x}", z(*zxid)))
        }
        Event::TreeReplaced { zxid, digest } => {
            (Kind::Replaced, [zxid.0, 0, 0, 0], format!("loads a snapshot at {}, digest {digest:#x}", z(*zxid)))
        }
        Event::Truncated(zxid) => (Kind::Truncated, [zxid.0, 0, 0, 0], format!("truncates its log to {}", z(*zxid))),
        Event::SnapshotTaken { zxid, bytes, .. } => {
            (Kind::Snapshot, [zxid.0, 0, 0, 0], format!("has written a snapshot at {}, {bytes} bytes", z(*zxid)))
        }
        Event::SessionExpired { session, idle_ms, timeout_ms } => (
            Kind::Expired,
            [session.0, 0, 0, 0],
            format!("session {session} expires: idle for {idle_ms} ms (timeout {timeout_ms} ms)"),
        ),
        Event::DigestMismatch { zxid, ours, theirs } => (
            Kind::Mismatch,
            [zxid.0, 0, 0, 0],
            format!("tree digest mismatch: computed {ours:#x} after {}, but the log record has {theirs:#x}", z(*zxid)),
        ),
        Event::LinkClosed { sid, why, .. } => {
            let other = sid.map(|sid| format!(" with s{sid}")).unwrap_or_default();
            (Kind::Closed, [0; 4], format!("connection{other} closed: {why}"))
        }
        Event::MembersProposed(text) => (
            Kind::Note,
            [0; 4],
            format!("new configuration proposed: {}", String::from_utf8_lossy(text).replace('\n', " ")),
        ),
        Event::MembersInherited(text) => (
            Kind::Note,
            [0; 4],
            format!(
                "inherits a proposed configuration: {}",
                String::from_utf8_lossy(text.as_ref()?).replace('\n', " ")
            ),
        ),
        Event::MembersInForce { version, text } => (
            Kind::Note,
            [*version, 0, 0, 0],
            format!("activates a new configuration: {}", String::from_utf8_lossy(text).replace('\n', " ")),
        ),
        Event::Join(step) => (Kind::Note, [0; 4], step.to_string()),
        Event::Warning(text) | Event::Error(text) => (Kind::Note, [0; 4], format!("warns: {text}")),
        Event::LoginRefused { why, .. } => (Kind::Note, [0; 4], format!("rejects an authentication attempt: {why}")),
        Event::ConnectionsKept { connections, resent, pause_ms } => (
            Kind::Note,
            [0; 4],
            format!("keeps {connections} connections after {pause_ms} ms, and resends {resent} requests"),
        ),
        Event::ConnectionsNotKept { connections, reason } => {
            (Kind::Note, [0; 4], format!("cannot keep {connections} connections: {}", reason.name()))
        }
        Event::KnobUsed(knob) => (Kind::Note, [0; 4], format!("uses the knob {}", knob.name())),
        Event::PreVote { leader, suspected_ms: 0, .. } => {
            (Kind::Note, [0; 4], format!("asks whether s{leader} still leads"))
        }
        Event::PreVoteWon(leader) => (Kind::Note, [0; 4], format!("finds that a quorum has given up s{leader}")),
        Event::EpochChosen(epoch) => (Kind::Note, [0; 4], format!("offers epoch {epoch}")),
        Event::EpochStarted(epoch) => (Kind::Note, [0; 4], format!("starts epoch {epoch}")),
        Event::LeavesSlowDisk(ms) => {
            (Kind::Note, [0; 4], format!("transfers leadership, because its log is {ms} ms behind"))
        }
        Event::TimersResumed { epoch, sessions, .. } => {
            (Kind::Note, [0; 4], format!("continues the timers of epoch {epoch} for {sessions} sessions"))
        }
        _ => return None,
    };
    Some(Fact { at, who: Origin::Server(node as u32), kind, numbers, text })
}

/// Describes an observation other than a server event or a fault, or returns `None` if it is not shown in traces.
pub(super) fn observation(at: Micros, what: &Obs<'_>) -> Option<Fact> {
    let z = zxid_text;
    let server = |n: usize| Origin::Server(n as u32);
    let client = |n: usize| Origin::Client(n as u32);
    let (who, kind, numbers, text) = match what {
        Obs::Started { node, .. } => (server(*node), Kind::Started, [0; 4], "starts".into()),
        Obs::Stopped { node, how } => {
            let how = match how {
                Down::PowerCut => "loses power".to_owned(),
                Down::Kill => "is killed".to_owned(),
                Down::Halt(Halt::Shutdown) => "shuts down".to_owned(),
                Down::Halt(halt) => format!("halts: {halt}"),
            };
            (server(*node), Kind::Stopped, [0; 4], how)
        }
        Obs::Outside { why } => (Origin::World, Kind::Outside, [0; 4], format!("faults exceed the fault model: {why}")),
        Obs::Cloned { node, of } if node == of => {
            (server(*node), Kind::Note, [0; 4], "has its own server id again".into())
        }
        Obs::Cloned { node, of } => {
            (server(*node), Kind::Note, [0; 4], format!("now has the same server id as s{}", of + 1))
        }
        Obs::Healed { core } => (
            Origin::World,
            Kind::Healed,
            [0; 4],
            format!("fault period ends; liveness check begins with {}", crate::base::names::names(core)),
        ),
        Obs::Attached { client: c, node, session, timeout_ms, fresh, .. } => {
            let how = if *fresh { "new" } else { "resumed" };
            let text = format!("connects to s{} with session {session} ({how}), timeout {timeout_ms} ms", node + 1);
            (client(*c), Kind::Attached, [*node as i64, *timeout_ms, session.0 & 0xffff_ffff, 0], text)
        }
        Obs::Refused { client: c, node, session, .. } => {
            let text = format!("is told by s{} that session {session} has expired", node + 1);
            (client(*c), Kind::Refused, [*node as i64, 0, 0, 0], text)
        }
        Obs::Intruded { client: c, node, session } => {
            let text = format!("s{} grants session {session} to a client with a wrong password", node + 1);
            (client(*c), Kind::Note, [0; 4], text)
        }
        Obs::Drained { .. } | Obs::Connecting { .. } | Obs::Dialed { .. } | Obs::HungUp { .. } => return None,
        Obs::ReplyDropped { client: c, xid, write, .. } => {
            // The second number tells the diagram to mark the request.
            (client(*c), Kind::Note, [i64::from(*xid), 1, 0, 0], format!("loses the reply to #{xid} {write}"))
        }
        Obs::Left { client: c, .. } => {
            (client(*c), Kind::Note, [0; 4], "moves its session to another server and keeps the old connection".into())
        }
        Obs::Detached { client: c, .. } => (client(*c), Kind::Detached, [0; 4], "loses its connection".into()),
        Obs::Asked { client: c, xid, request, .. } => {
            (client(*c), Kind::Asked, [i64::from(*xid), 0, 0, 0], format!("asks #{xid} {}", describe_request(request)))
        }
        Obs::Replied { client: c, xid, zxid, err, body, asked_ms, .. } => {
            let outcome = match (err, body) {
                (ErrorCode::Ok, body) => format!("ok{}", body.map(describe_response).unwrap_or_default()),
                (err, _) => format!("{err:?}"),
            };
            let text = format!("is answered #{xid} at {}: {outcome}", z(*zxid));
            (client(*c), Kind::Replied, [i64::from(*xid), zxid.0, i64::from(err.code()), *asked_ms], text)
        }
        Obs::Malformed { client: c, node, text, .. } => {
            (client(*c), Kind::Note, [0; 4], format!("receives malformed data from s{}: {text}", node + 1))
        }
        Obs::AskedNonsense { client: c, xid, op, body, .. } => {
            let text = format!("asks #{xid} malformed request: opcode {op}, {} bytes", body.len());
            (client(*c), Kind::Asked, [i64::from(*xid), 0, 0, 0], text)
        }
        Obs::RepliedNonsense { client: c, xid, zxid, err, asked_ms, .. } => {
            let text = format!("is answered #{xid} at {}: {err:?}", z(*zxid));
            (client(*c), Kind::Replied, [i64::from(*xid), zxid.0, i64::from(err.code()), *asked_ms], text)
        }
        Obs::AskedKeeper { client: c, xid, call, .. } => {
            (client(*c), Kind::Asked, [i64::from(*xid), 0, 0, 0], format!("asks #{xid} {}", describe_call(call)))
        }
        Obs::RepliedKeeper { client: c, xid, zxid, err, results, asked_ms, .. } => {
            let outcome = match first_error(*err, results) {
                ErrorCode::Ok => "ok".into(),
                err => format!("{err:?}"),
            };
            let text = format!("is answered #{xid} at {}: {outcome}", z(*zxid));
            (client(*c), Kind::Replied, [i64::from(*xid), zxid.0, i64::from(err.code()), *asked_ms], text)
        }
        Obs::Ponged { client: c, zxid, .. } => {
            (client(*c), Kind::Ponged, [zxid.0, 0, 0, 0], format!("receives a ping reply at {}", z(*zxid)))
        }
        Obs::Watch { client: c, zxid, kind, path, .. } => {
            (client(*c), Kind::Watch, [zxid.0, 0, 0, 0], format!("watch event {kind:?} {path} at {}", z(*zxid)))
        }
        Obs::End => (Origin::World, Kind::End, [0; 4], "the run ends".into()),
        Obs::Server { .. }
        | Obs::Fault(_)
        | Obs::Tree { .. }
        | Obs::Snapshot { .. }
        | Obs::Disk { .. }
        | Obs::Voted { .. }
        | Obs::Unkept { .. }
        | Obs::Unjustified { .. }
        | Obs::FoundProposed { .. }
        | Obs::Standalone { .. }
        | Obs::Scaling { .. }
        | Obs::Mended { .. }
        | Obs::Unlinked { .. } => return None,
    };
    Some(Fact { at, who, kind, numbers, text })
}

/// Describes an injected fault.
pub(super) fn fault(at: Micros, fault: &FaultSpec) -> Fact {
    let one = fault.node.as_deref().and_then(crate::base::names::server);
    let who = one.map_or(Origin::World, |n| Origin::Server(n as u32));
    let numbers = [i64::from(fault.id), fault.hold_ms.unwrap_or(0), 0, 0];
    Fact { at, who, kind: Kind::Fault, numbers, text: crate::spec::describe(fault) }
}

fn describe_file(file: &FileName) -> String {
    match file.dir {
        Dir::Side => format!("quorate/{}", file.name),
        _ => file.name.to_string(),
    }
}

/// Describes a completed disk operation.
pub(super) fn disk(at: Micros, began: Micros, node: usize, op: &DiskOp, error: Option<&DiskError>) -> Fact {
    let f = describe_file;
    let (what, mut text) = match op {
        DiskOp::WriteAt(file, at, bytes) if file.dir == Dir::Log => {
            (0, format!("appends {} bytes to {} at offset {at}", bytes.len(), f(file)))
        }
        DiskOp::WriteAt(file, at, bytes) => (2, format!("writes {} bytes to {} at offset {at}", bytes.len(), f(file))),
        DiskOp::Fsync(file) => (1, format!("fsync of {}", f(file))),
        DiskOp::FsyncDir(dir) => (1, format!("fsync of the directory {dir:?}")),
        DiskOp::Create(file) => (2, format!("creates {}", f(file))),
        DiskOp::Extend(file, to) => (2, format!("extends {} to {to} bytes", f(file))),
        DiskOp::Truncate(file, to) => (2, format!("truncates {} to {to} bytes", f(file))),
        DiskOp::Rename(from, to) => (2, format!("renames {} to {}", f(from), f(to))),
        DiskOp::Unlink(file) => (2, format!("removes {}", f(file))),
        DiskOp::Evict(file) => (3, format!("drops {} from the page cache", f(file))),
        DiskOp::ReadRange(file, at, length) => (3, format!("reads {length} bytes of {} at offset {at}", f(file))),
        DiskOp::Preserve { file, set, .. } => (2, format!("preserves {} in quorate-kept/{set}", f(file))),
        DiskOp::List(dir) => (3, format!("lists the directory {dir:?}")),
    };
    if let Some(error) = error {
        text += &format!(": {error:?}");
    }
    // A missing file is a normal result, not a failure.
    let failed = error.is_some_and(|e| *e != DiskError::NotFound);
    let numbers = [at.saturating_sub(began) as i64, what, i64::from(failed), 0];
    Fact { at, who: Origin::Server(node as u32), kind: Kind::Disk, numbers, text }
}

/// Returns the trace text of a fact, adding the other host if the fact is a message. `servers` is the number of lanes
/// before the clients' lanes.
pub(super) fn message(fact: &Fact, servers: usize) -> String {
    let lane = |number: i64| match number as usize {
        n if n < servers => format!("s{}", n + 1),
        n => format!("c{}", n - servers + 1),
    };
    match fact.kind {
        Kind::Sent => format!("sends {} to {}", fact.text, lane(fact.numbers[1])),
        Kind::Received => format!("receives {} from {}", fact.text, lane(fact.numbers[3])),
        Kind::Lost => format!("{} to {} is lost", fact.text, lane(fact.numbers[1])),
        _ => fact.text.clone(),
    }
}

/// Describes a request by its operation and path.
pub(super) fn describe_request(request: &Request<'_>) -> String {
    let named = |name: &str, path: &Option<quorate_core::jute::JStr<'_>>| match path {
        Some(path) => format!("{name} {path}"),
        None => name.to_owned(),
    };
    match request {
        Request::Create(c) => match c.flags {
            0 => named("create", &c.path),
            flags => named("create", &c.path) + &format!(" flags {flags}"),
        },
        Request::Delete { path, version } => versioned(named("delete", path), *version),
        Request::DeleteContainer { path } => named("deleteContainer", path),
        Request::Exists { path, watch } => watched(named("exists", path), *watch),
        Request::GetData { path, watch } => watched(named("get", path), *watch),
        Request::SetData { path, version, .. } => versioned(named("set", path), *version),
        Request::GetAcl { path } => named("getAcl", path),
        Request::SetAcl { path, version, .. } => versioned(named("setAcl", path), *version),
        Request::GetChildren { path, watch } | Request::GetChildren2 { path, watch } => {
            watched(named("ls", path), *watch)
        }
        Request::Sync { path } => named("sync", path),
        Request::Ping => "ping".into(),
        Request::Check { path, version } => versioned(named("check", path), *version),
        Request::Multi(parts) => multi("multi", parts, describe_request),
        Request::MultiRead(parts) => multi("multiRead", parts, describe_request),
        Request::Reconfig { .. } => "reconfig".into(),
        Request::CheckWatches { path, .. } => named("checkWatches", path),
        Request::RemoveWatches { path, .. } => named("removeWatches", path),
        Request::Auth { .. } => "auth".into(),
        Request::SetWatches { seen, .. } | Request::SetWatches2 { seen, .. } => {
            format!("setWatches since {}", zxid_text(Zxid(*seen)))
        }
        Request::AddWatch { path, .. } => named("addWatch", path),
        Request::Sasl { .. } => "sasl".into(),
        Request::GetEphemerals { prefix } => named("getEphemerals", prefix),
        Request::GetAllChildrenNumber { path } => named("countChildren", path),
        Request::WhoAmI => "whoAmI".into(),
        Request::CreateSession { .. } => "createSession".into(),
        Request::CloseSession => "closeSession".into(),
    }
}

/// Describes a request in Keeper's dialect.
pub(super) fn describe_call(call: &Call<'_>) -> String {
    match call {
        Call::Alone(part) => describe_part(part),
        Call::Multi(parts) => multi("multi", parts, describe_part),
        Call::MultiRead(parts) => multi("multiRead", parts, describe_part),
    }
}

fn describe_part(part: &Part<'_>) -> String {
    let named = format!("{} {}", part.name(), part.extension_path().unwrap_or_default());
    match part {
        Part::ZooKeeper(request) => describe_request(request),
        Part::CreateIfNotExists(_) => named,
        Part::FilteredList { watch, filter, .. } | Part::ListWithData { watch, filter, .. } => {
            watched(format!("{named} {filter:?}"), *watch)
        }
        Part::CheckNotExists { version, .. } | Part::CheckStat { version, .. } | Part::TryRemove { version, .. } => {
            versioned(named, *version)
        }
        Part::RemoveRecursive { limit, .. } | Part::ListRecursive { limit, .. } => format!("{named} limit {limit}"),
    }
}

fn versioned(text: String, version: i32) -> String {
    if version < 0 { text } else { format!("{text} if version {version}") }
}

fn watched(text: String, watch: bool) -> String {
    if watch { text + " watch" } else { text }
}

/// The maximum number of a multi's operations that are listed.
const MAX_LISTED_OPS: usize = 3;

fn multi<T>(name: &str, parts: &[T], describe: impl Fn(&T) -> String) -> String {
    let mut text: Vec<String> = parts.iter().take(MAX_LISTED_OPS).map(describe).collect();
    if parts.len() > MAX_LISTED_OPS {
        text.push(format!("{} more", parts.len() - MAX_LISTED_OPS));
    }
    format!("{name} [{}]", text.join(", "))
}

fn describe_response(response: &Response<'_>) -> String {
    match response {
        Response::Created { path, .. } => format!(" {path}"),
        Response::Stat(stat) => format!(" version {}", stat.version),
        _ => String::new(),
    }
}

/// Describes the transaction in a log record.
pub(super) fn describe_record(record: &[u8]) -> String {
    let Ok((header, txn, _)) = decode_record(record) else { return format!("{} bytes", record.len()) };
    match &txn {
        Txn::CreateSession { timeout } => format!("createSession {} with timeout {timeout} ms", header.session),
        Txn::CloseSession { .. } => format!("closeSession {}", header.session),
        Txn::Create { path, .. } => format!("create {path}"),
        Txn::Delete { path } => format!("delete {path}"),
        Txn::SetData { path, version, .. } => format!("set {path} version {version}"),
        Txn::SetAcl { path, .. } => format!("setAcl {path}"),
        Txn::Check { path, .. } => format!("check {path}"),
        Txn::Multi(parts) => format!("multi of {} operations", parts.len()),
        Txn::Error(code) => format!("error {code:?}"),
    }
}
