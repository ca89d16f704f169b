//! The cases of sessions and their requests.

use std::collections::{BTreeMap, VecDeque};

use quorate_core::error::ErrorCode;
use quorate_core::event::Role;
use quorate_core::ids::{Epoch, SessionId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::client::Request;
use quorate_core::wire::opcode::Opcode;
use quorate_core::wire::txn::TxnHeader;

use super::Server;
use crate::base::time::Micros;
use crate::check::case::Case;
use crate::check::observe::Obs;
use crate::check::trigger::Triggers;
use crate::spec::RunSpec;

/// Without faults of the servers, only a rate limit delays a write this long.
const DELAYED_US: Micros = 400_000;

#[derive(Debug, Default)]
struct Session {
    /// The newest connection, and its server.
    conn: u64,
    node: usize,
    timeout_us: Micros,
    /// The xid and time of each unanswered write on that connection.
    writes: VecDeque<(i32, Micros)>,
    /// The xids that were unanswered when the previous connection ended, and that connection's server.
    abandoned: (Vec<i32>, usize),
    /// Whether that server was still serving then.
    was_served: bool,
    /// The epoch in which the session created its first ephemeral znode.
    ephemeral_since: Option<Epoch>,
    expired_at: Option<Micros>,
}

/// The sessions of a run, as their clients see them.
#[derive(Debug)]
pub(super) struct Clients {
    sessions: BTreeMap<SessionId, Session>,
    /// The newest session of each client.
    current: BTreeMap<usize, SessionId>,
    /// The zxid at which the limits znode of a quota got a child.
    pub(super) quota_child: Option<Zxid>,
    /// The newest zxid in a reply to a successful delete.
    last_delete: Zxid,
    has_rate_limit: bool,
    has_only_budget: bool,
    has_observer_masters: bool,
}

impl Clients {
    pub(super) fn new(spec: &RunSpec) -> Self {
        Self {
            sessions: BTreeMap::new(),
            current: BTreeMap::new(),
            quota_child: None,
            last_delete: Zxid::ZERO,
            has_observer_masters: spec.topology.observer_masters,
            has_rate_limit: !spec.limits.rate_limits.is_empty(),
            has_only_budget: !spec.limits.memory_budget.is_empty() && !spec.topology.enforce_quota,
        }
    }

    fn session_on(&mut self, client: usize, conn: u64) -> Option<&mut Session> {
        self.sessions.get_mut(self.current.get(&client)?).filter(|session| session.conn == conn)
    }

    pub(super) fn observe(&mut self, now: Micros, what: &Obs<'_>, servers: &[Server], counts: &mut Triggers) {
        match *what {
            Obs::Attached { conn, client, node, session, timeout_ms, .. } => {
                self.current.insert(client, session);
                let session = self.sessions.entry(session).or_default();
                (session.conn, session.node, session.timeout_us) = (conn, node, timeout_ms.unsigned_abs() * 1000);
                session.writes.clear();
            }
            Obs::Asked { conn, client, xid, request, .. }
                if matches!(Opcode::of(request.op()), Some(Opcode::Write(_))) =>
            {
                self.session_on(client, conn).into_iter().for_each(|session| session.writes.push_back((xid, now)));
            }
            Obs::Detached { conn, client } => {
                let has_rate_limit = self.has_rate_limit;
                let Some(session) = self.session_on(client, conn) else { return };
                session.was_served = servers.get(session.node).is_some_and(|server| {
                    server.process.role.is_some() && (server.term.serves || server.is(Role::Standalone))
                });
                let is_delayed = session.writes.front().is_some_and(|(_, at)| now - at >= DELAYED_US);
                counts.reach_if(Case::DelayedWriteAbandoned, has_rate_limit && is_delayed && session.was_served);
                session.abandoned = (session.writes.drain(..).map(|(xid, _)| xid).collect(), session.node);
            }
            Obs::Replied { conn, client, xid, request, zxid, err, .. } => {
                counts.reach_if(Case::OverBudget, self.has_only_budget && err == ErrorCode::QuotaExceeded);
                match (request, err) {
                    (Request::Delete { .. }, ErrorCode::Ok) => self.last_delete = self.last_delete.max(zxid),
                    (Request::GetChildren { .. } | Request::GetChildren2 { .. }, ErrorCode::Ok) => {
                        counts.reach_if(Case::ListOutlastsDelete, zxid < self.last_delete);
                    }
                    _ => {}
                }
                let created =
                    if let (Request::Create(create), ErrorCode::Ok) = (request, err) { Some(create) } else { None };
                if created
                    .and_then(|create| create.path.as_ref())
                    .is_some_and(|path| path.contains("/zookeeper_limits/"))
                {
                    self.quota_child.get_or_insert(zxid);
                }
                let Some(session) = self.session_on(client, conn) else { return };
                if let Some(&(_, at)) = session.writes.front().filter(|(oldest, _)| *oldest == xid) {
                    counts.reach_if(Case::SlowReply, err == ErrorCode::Ok && now - at > session.timeout_us);
                    session.writes.pop_front();
                }
                let survives = session.ephemeral_since.take_if(|since| *since < zxid.epoch()).is_some();
                counts.reach_if(Case::EphemeralSurvives, survives);
                // The flags 1 and 3 are the ephemeral modes.
                if created.is_some_and(|create| matches!(create.flags, 1 | 3)) {
                    session.ephemeral_since = Some(zxid.epoch());
                }
            }
            Obs::RepliedKeeper { call, err, .. } => match (call.is_write(), err) {
                (false, ErrorCode::Ok) => counts.reach(Case::KeeperRead),
                (true, ErrorCode::Ok) => counts.reach(Case::KeeperWrite),
                (true, ErrorCode::Unimplemented) => counts.reach(Case::KeeperWriteRefused),
                _ => {}
            },
            _ => {}
        }
    }

    pub(super) fn on_expiry(&mut self, now: Micros, session: SessionId) {
        self.sessions.get_mut(&session).into_iter().for_each(|session| session.expired_at = Some(now));
    }

    pub(super) fn on_proposal(&self, now: Micros, record: &[u8], servers: &[Server], counts: &mut Triggers) {
        let mut reader = Reader::new(record);
        let Ok(header) = TxnHeader::decode(&mut reader) else { return };
        let Some(session) = self.sessions.get(&header.session) else { return };
        let (xids, old_node) = &session.abandoned;
        let is_abandoned = xids.contains(&header.cxid);
        let is_reused = session.writes.iter().any(|(xid, _)| *xid == header.cxid);
        if Opcode::of(header.kind) != Some(Opcode::Error) {
            return counts.reach_if(Case::WriteLosesReply, is_abandoned && !is_reused && session.was_served);
        }
        let is_moved = reader.i32() == Ok(ErrorCode::SessionMoved.code());
        let is_same_observer =
            *old_node == session.node && servers.get(session.node).is_some_and(|s| s.is(Role::Observing));
        counts.reach_if(Case::ReusedXid, is_abandoned && is_reused);
        counts.reach_if(Case::OldObserverMaster, self.has_observer_masters && is_moved && is_same_observer);
        counts.reach_if(Case::WriteAfterExpiry, session.expired_at.is_some_and(|at| now - at > session.timeout_us));
    }
}
