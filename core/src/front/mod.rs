//! The client-facing side of a server: connections, handshakes, session attachment, reply ordering and back-pressure.
//!
//! **Order.** A connection's replies are sent strictly in request order. Writes are submitted as soon as they are read,
//! so many can be in flight. A read, ping or auth reply that follows a write waits in the connection's queue, with its
//! bytes in a per-connection buffer. One connection's queue never blocks another's.
//!
//! **Limits.** `admission` decides whether a connection's next request is handled now. If not, its input is left
//! unparsed and the driver is told to pause reading. The budgets that all connections share are in `flow`.
//! `spool` produces output as its client reads it, and `eviction` closes connections if waiting cannot free memory.
//!
//! **Contact.** A session lives by what its client does: bytes arrive, a request runs, or the client makes room for a
//! reply that did not fit its window. Bytes that are merely taken prove nothing, because the kernel of a frozen client
//! takes them too.

mod activity;
mod admission;
mod applied;
mod audit;
mod auth;
mod bytequeue;
mod conn;
mod drain;
mod eviction;
mod flow;
mod handshake;
mod hold;
pub mod identity;
mod idle;
mod invariants;
mod keeper;
mod local;
mod memory;
mod namespaces;
mod operations;
#[cfg(feature = "mutants")]
mod planted;
mod queue;
mod reads;
mod requests;
mod sasl;
mod size;
mod spool;
mod throttle;
mod view;
mod xids;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::config::PeerConfig;
use crate::error::{CloseReason, LimitKind};
use crate::event::{Event, Outbox, Role};
use crate::hash::IdMap;
use crate::ids::{LinkId, Millis, Now, SessionId, Zxid, earlier};
use crate::knob::Knobs;
use crate::mutant::plant;
use crate::request::QueuedRequest;
use crate::request::lists::ChildListCache;
use crate::sasl::{AuthFailures, NonceGenerator, Step};
use crate::session::{Passwords, SessionIdGenerator};
use crate::slots::Slots;
use crate::tree::DataTree;
use crate::watch::{Fired, WatchManager};
use crate::wire::records::Id;
use activity::Sampler;
pub use activity::{ClientActivity, PathActivity, Traffic};
pub(crate) use auth::EnsembleAuthCounts;
use conn::{Conn, Stage};
use flow::{Flow, Wait};
use hold::Hold;
pub(crate) use hold::{Advance, Loss, Proposals};
use idle::IdleQueue;
use keeper::KeeperState;
use local::LocalSessions;
use namespaces::Namespaces;
pub use namespaces::Usage;
pub(crate) use queue::SyncCaller;
use spool::Log;
use throttle::Throttle;
pub use view::{ConnStats, ConnectionView, FrontStats, Latency};

/// Work that the client front end requests from the rest of the server.
#[derive(Clone, PartialEq, Debug)]
pub enum FrontEffect {
    /// Submit a request to the leader for ordering: a write, sync, createSession or closeSession.
    Submit {
        /// The connection that sent the request.
        link: LinkId,
        /// The request. Its body is in [`FrontEffects::arena`].
        request: QueuedRequest,
    },
    /// Ask the leader whether a session is still alive, and move it to this server. The result is delivered through
    /// [`Front::revalidated`].
    Revalidate {
        /// The connection that is resuming the session.
        link: LinkId,
        /// The session being resumed.
        session: SessionId,
        /// The newly negotiated session timeout, in ms.
        timeout: i32,
    },
    /// Tell the leader that a local session was resumed on the server that owns it, because the leader may have
    /// recorded it as ended. The acknowledgement is delivered through [`Front::returned`]. Requests submitted before
    /// that may be rejected.
    ResumedAtHome(SessionId),
    /// A session was active, so its expiry must be postponed.
    Touch {
        /// The active session.
        session: SessionId,
        /// The session timeout negotiated on this connection, in ms.
        timeout: i32,
    },
    /// Process one step of a client's SASL authentication. The result is delivered through [`Front::login`].
    Login(Step),
    /// Respond to a whitelisted four-letter word. The front end no longer tracks the connection.
    FourLetter {
        /// The connection that sent the command.
        link: LinkId,
        /// The four-letter command.
        word: [u8; 4],
    },
}

/// A reusable buffer of front end effects and the request bodies that they refer to.
#[derive(Clone, Debug, Default)]
pub struct FrontEffects {
    /// The effects, in the order they were produced.
    pub list: Vec<FrontEffect>,
    /// The bodies of the submitted requests.
    pub arena: Vec<u8>,
}

/// The parameters with which this server serves clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServeInfo {
    /// The server's current role.
    pub role: Role,
    /// A client is rejected if its last seen zxid is higher than both this value and the last applied zxid
    /// (docs/protocol/client.md 2.1, step 3).
    pub min_seen: Zxid,
}

/// The server state that the client front end can access while it handles one input.
pub struct FrontCtx<'a> {
    /// The current time.
    pub now: Now,
    /// The data tree that reads are served from.
    pub tree: &'a DataTree,
    /// The watches registered on this server.
    pub watches: &'a mut WatchManager,
    /// The outbox for outgoing bytes and actions.
    pub out: &'a mut Outbox,
    /// Collects work requested from the rest of the server.
    pub effects: &'a mut FrontEffects,
    /// The server's configuration: timing, limits, features and planted bugs.
    pub cfg: &'a PeerConfig,
}

/// The client front end, which manages all client connections of one server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Front {
    conns: Slots<Conn>,
    by_link: IdMap<u64, u32>,
    by_session: IdMap<i64, u32>,
    by_address: BTreeMap<IpAddr, usize>,
    serving: Option<ServeInfo>,
    pub(crate) passwords: Passwords,
    hold: Option<Hold>,
    /// The last committed zxid, if the leader logs moves.
    moves_committed: Option<Zxid>,
    /// A lower bound on [`Conn::silence_limit`] over all connections.
    shortest_silence_limit: Option<Millis>,
    is_draining: bool,
    ids: SessionIdGenerator,
    throttle: Throttle,
    local: LocalSessions,
    idle: IdleQueue,
    flow: Flow,
    log: Log,
    /// The connections that may have a listing in their spool.
    listers: Vec<LinkId>,
    /// On a learner, the callers whose syncs the leader has not answered yet, in request order.
    syncs: VecDeque<SyncCaller>,
    sampler: Sampler,
    stats: FrontStats,
    namespaces: Namespaces,
    ensemble_auth: EnsembleAuthCounts,
    /// The number of ACL entries that may still be searched for a password hashed in another charset.
    digest_search_left: usize,
    nonces: NonceGenerator,
    failures: AuthFailures,
    /// Schedules the delayed replies to failed SASL authentications.
    refusals: IdleQueue,
    trace_mask: i64,
    /// Caches the most recently requested large child list.
    lists: ChildListCache,
    /// A reusable buffer for the watchers that one change triggers.
    fired: Fired,
    /// A reusable buffer for the event that they get.
    event_frame: Vec<u8>,
    keeper: KeeperState,
    knobs: Knobs,
}

/// ZooKeeper's default trace mask.
const DEFAULT_TRACE_MASK: i64 = 306;
/// The grace period in ms between finding a connection idle and closing it.
const IDLE_GRACE_MS: Millis = 100;

impl Front {
    /// Creates a front end that has no connections and is not serving yet.
    #[must_use]
    pub fn new(cfg: &PeerConfig, now: Now) -> Self {
        let knobs = cfg.knobs;
        Self {
            conns: Slots::new(),
            by_link: IdMap::default(),
            by_session: IdMap::default(),
            by_address: BTreeMap::new(),
            knobs,
            serving: None,
            passwords: Passwords::default(),
            hold: None,
            moves_committed: None,
            shortest_silence_limit: None,
            is_draining: false,
            ids: SessionIdGenerator::new(cfg, now),
            throttle: Throttle::new(&cfg.limits.connects, cfg.seed, now.mono_ms),
            local: LocalSessions::new(cfg.timing.tick_ms),
            idle: IdleQueue::new(cfg.timing.sessionless_ms),
            flow: Flow::new(cfg, knobs),
            log: Log::new(cfg.limits.total_output(), knobs),
            listers: Vec::new(),
            syncs: VecDeque::new(),
            sampler: Sampler::new(now.mono_ms),
            stats: FrontStats::new(),
            namespaces: Namespaces::default(),
            ensemble_auth: EnsembleAuthCounts::default(),
            digest_search_left: auth::MAX_SEARCHED_ENTRIES,
            nonces: NonceGenerator::new(cfg.seed, 0),
            failures: AuthFailures::default(),
            refusals: IdleQueue::new(1),
            trace_mask: DEFAULT_TRACE_MASK,
            lists: ChildListCache::default(),
            fired: Fired::default(),
            event_frame: Vec::new(),
            keeper: KeeperState::new(cfg),
        }
    }

    /// Keeps new session ids above all that this server may have issued before: above `newest`, and no lower than the
    /// ids for the wall clock time `from`, in ms.
    pub(crate) fn set_id_floor(&mut self, newest: Option<SessionId>, from: Millis) {
        self.ids.raise(newest, from);
    }

    /// Returns whether this link is an open client connection.
    #[must_use]
    pub fn owns(&self, link: LinkId) -> bool {
        self.by_link.contains_key(&link.0)
    }

    /// Returns the authenticated identities of a connection.
    #[must_use]
    pub fn identities(&self, link: LinkId) -> &[Id<'static>] {
        self.slot(link).map_or(&[], |slot| &self.conns[slot].ids)
    }

    /// Returns the serving parameters, or `None` if this server is not serving clients.
    #[must_use]
    pub const fn serving(&self) -> Option<ServeInfo> {
        self.serving
    }

    /// Returns when [`Front::tick`] must next be called, in ms of the monotonic clock.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Millis> {
        let connections = earlier(self.idle.next_deadline(), self.local.next_deadline());
        earlier(self.refusals.next_deadline(), earlier(connections, self.flow.next_deadline()))
    }

    // ----- opening and closing connections -----

    /// Registers a new client connection, or closes it if a connection limit is reached.
    pub(super) fn on_opened(&mut self, link: LinkId, remote: SocketAddr, ctx: &mut FrontCtx<'_>) {
        let limits = &ctx.cfg.limits;
        let ip = remote.ip().to_canonical();
        let of_address = self.by_address.get(&ip).copied().unwrap_or(0);
        let bounds = [
            (LimitKind::Connections, limits.max_cnxns, self.conns.len()),
            (LimitKind::ConnectionsPerAddress, limits.max_client_cnxns, of_address),
        ];
        if let Some((kind, limit, open)) = bounds.into_iter().find(|(_, max, open)| *max > 0 && open >= max) {
            self.stats.rejected += 1;
            let reason = CloseReason::Limit { kind, limit, asked: open + 1 };
            ctx.out.close(link, reason.clone());
            ctx.out.event(Event::LinkClosed { link, remote: Some(remote), sid: None, why: reason });
            return;
        }
        let idle_at = self.idle.deadline(ctx.now.mono_ms, ctx.cfg.timing.sessionless_ms);
        let slot = self.conns.insert(Conn::new(self.conns.next_index(), link, remote, ctx.now.mono_ms, idle_at));
        let slot = u32::try_from(slot).expect("fewer than 2^32 connections");
        assert!(self.by_link.insert(link.0, slot).is_none(), "a link must not be opened twice");
        *self.by_address.entry(ip).or_default() += 1;
        self.idle.schedule(link, idle_at);
        self.flow.output.set_connections(self.conns.len());
    }

    /// Cleans up after a connection that the client or the network has closed.
    pub(super) fn on_closed(&mut self, link: LinkId, ctx: &mut FrontCtx<'_>) {
        plant!(ctx.cfg.mutants, ResendForClosedConnection => if self.is_holding() { return });
        if let Some(slot) = self.slot(link) {
            self.remove_conn(slot, ctx);
        }
    }

    /// Removes a connection from every table and returns its link. Its writes in flight become orphans.
    fn remove_conn(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) -> LinkId {
        let conn = self.conns.remove(slot);
        self.by_link.remove(&conn.link.0);
        if self.by_session.get(&conn.session.0) == Some(&(slot as u32)) {
            self.by_session.remove(&conn.session.0);
        }
        let ip = conn.remote.ip().to_canonical();
        let remaining = self.by_address.get_mut(&ip).expect("every connection is counted");
        *remaining -= 1;
        if *remaining == 0 {
            self.by_address.remove(&ip);
        }
        for p in &conn.pending {
            match p.state.awaited_opcode() {
                Some(op) => self.flow.in_flight.orphan(conn.session, p.xid, op, p.state.load()),
                None => self.flow.in_flight.remove(p.state.load()),
            }
        }
        self.flow.release(conn.account, ctx.cfg);
        self.flow.output.set_connections(self.conns.len());
        conn.spool.runs().for_each(|run| self.log.release(run));
        self.remove_watches(conn.link, ctx);
        conn.link
    }

    /// Closes a connection after the driver has written the output that it has. The spool is discarded.
    fn drop_conn(&mut self, slot: usize, reason: CloseReason, ctx: &mut FrontCtx<'_>) {
        let remote = Some(self.conns[slot].remote);
        let link = self.remove_conn(slot, ctx);
        if reason != CloseReason::Done {
            ctx.out.event(Event::LinkClosed { link, remote, sid: None, why: reason.clone() });
        }
        ctx.out.close(link, reason);
    }

    /// Starts accepting client sessions.
    pub(super) fn on_start_serving(&mut self, info: ServeInfo, ctx: &mut FrontCtx<'_>) {
        if self.serving.is_some() {
            self.on_stop_serving(ctx);
        }
        self.serving = Some(info);
    }

    /// Stops serving after this server has lost its role, and closes every client connection without a reply.
    pub(super) fn on_stop_serving(&mut self, ctx: &mut FrontCtx<'_>) {
        self.serving = None;
        self.hold = None;
        self.shortest_silence_limit = None;
        let slots: Vec<usize> = self.conns.iter().map(|(slot, _)| slot).collect();
        for slot in slots {
            self.drop_conn(slot, CloseReason::Done, ctx);
        }
        self.flow.clear();
        self.local.clear();
        self.idle.clear();
        self.refusals.clear();
        self.syncs.clear();
        self.lists.clear();
    }

    /// Runs the timers that are due: delayed requests and authentication failures, stalled and idle
    /// connections, and local session expiry.
    pub(super) fn on_tick(&mut self, ctx: &mut FrontCtx<'_>) {
        let now = ctx.now.mono_ms;
        self.resume_delayed(ctx);
        self.close_stalled(ctx);
        self.send_delayed_sasl_failures(ctx);
        while let Some(links) = self.idle.pop_due(now) {
            for link in links {
                let Some(slot) = self.slot(link) else { continue };
                let conn = &mut self.conns[slot];
                if conn.idle_at <= now && !conn.idle_overdue {
                    // Allow a grace period: if this process was paused, the client's data may be about to be read.
                    conn.idle_overdue = true;
                    self.idle.schedule(link, now + IDLE_GRACE_MS);
                } else if conn.idle_at <= now {
                    let what = if conn.timeout == 0 {
                        "the client did not send a connect request"
                    } else {
                        "no data from the client within its session timeout"
                    };
                    self.drop_conn(slot, CloseReason::timeout(what), ctx);
                } else {
                    conn.idle_overdue = false;
                    self.idle.schedule(link, conn.idle_at);
                }
            }
        }
        for session in self.local.expire(now) {
            self.end_session(session, CloseReason::timeout("the local session expired"), ctx);
        }
    }

    /// Returns whether `link` is the connection of `session` on this server.
    #[must_use]
    pub fn serves(&self, link: LinkId, session: SessionId) -> bool {
        self.slot(link).is_some_and(|slot| self.conns[slot].session == session)
    }

    /// Records that a session was resumed on another server. Its connection to this server is closed at the next
    /// request (docs/protocol/client.md 2.4).
    pub(crate) fn session_moved(&mut self, session: SessionId) {
        if let Some(slot) = self.by_session.get(&session.0) {
            self.conns[*slot as usize].moved = true;
        }
    }

    /// Records that the leader has ordered the close of a session. Further requests from its client are dropped without
    /// a reply until the close is applied and ends the connection (docs/protocol/client.md 2.3).
    pub(crate) fn session_closing(&mut self, session: SessionId) {
        if let Some(slot) = self.by_session.get(&session.0) {
            let conn = &mut self.conns[*slot as usize];
            if conn.stage == Stage::Live {
                conn.stage = Stage::Closing;
            }
        }
    }

    /// Closes the connection of a session without sending a reply.
    fn end_session(&mut self, session: SessionId, reason: CloseReason, ctx: &mut FrontCtx<'_>) {
        if let Some(slot) = self.by_session.get(&session.0) {
            self.drop_conn(*slot as usize, reason, ctx);
        }
    }

    fn slot(&self, link: LinkId) -> Option<usize> {
        self.by_link.get(&link.0).map(|slot| *slot as usize)
    }

    fn is_read_only(&self) -> bool {
        self.serving.is_some_and(|s| s.role == Role::ReadOnly)
    }

    fn is_learner(&self) -> bool {
        self.serving.is_some_and(|s| matches!(s.role, Role::Following | Role::Observing))
    }

    // ----- input and output -----

    /// Processes bytes received from a client. There are none if they have arrived while reading is paused.
    #[inline]
    pub(super) fn on_bytes(&mut self, link: LinkId, bytes: &[u8], ctx: &mut FrontCtx<'_>) {
        let Some(slot) = self.slot(link) else { return };
        self.stats.bytes_received += bytes.len() as u64;
        self.advance_window(ctx.now.mono_ms);
        self.extend_idle_deadline(slot, ctx);
        let conn = &mut self.conns[slot];
        conn.meter.total.bytes_received += bytes.len() as u64;
        conn.account.note_received(bytes.len());
        conn.heard_at = ctx.now.mono_ms;
        if conn.local && conn.is_held() {
            self.local.touch(conn.session, conn.timeout, ctx.now.mono_ms);
        }
        plant!(ctx.cfg.mutants, PingAnsweredDuringHold => conn.ping_if_held(ctx.out));
        if conn.inbox.is_empty() {
            // Parse directly from the input, so that complete frames are not copied.
            let Some(used) = self.scan(slot, bytes, ctx) else { return };
            self.conns[slot].inbox.push(&bytes[used..]);
            self.update_flow_control(slot, ctx);
        } else if !bytes.is_empty() {
            conn.inbox.reserve(self.flow.input.capacity_needed(&conn.account));
            conn.inbox.push(bytes);
            self.rescan(slot, ctx);
        }
        // A request that has run was contact already.
        if self.conns.get(slot).is_some_and(|conn| conn.paused || !conn.inbox.is_empty()) {
            plant!(ctx.cfg.mutants, WaitingClientIsNotHeard => return);
            self.note_contact(slot, ctx);
        }
    }

    /// Records that the driver has written `bytes` bytes of a connection's output to the socket.
    #[inline]
    pub(super) fn on_drained(&mut self, link: LinkId, bytes: usize, ctx: &mut FrontCtx<'_>) {
        let Some(slot) = self.slot(link) else { return };
        let conn = &mut self.conns[slot];
        let (was_waiting, has_spooled) = (conn.account.wait() == Some(Wait::Output), !conn.spool.is_empty());
        let was_full = has_spooled || conn.unsent() > self.flow.output.window(&conn.account);
        let is_contact = was_waiting || (was_full && conn.is_replying);
        self.flow.output.drain(&mut conn.account, bytes, conn.spool.reply_bytes, !has_spooled);
        conn.is_replying &= conn.unsent() > 0;
        if is_contact {
            // The C client sends no ping while a request is outstanding.
            self.extend_idle_deadline(slot, ctx);
            self.note_contact(slot, ctx);
        }
        if was_waiting || was_full {
            // Requests go first, or a steady stream of events would keep them out of the window.
            self.progress(slot, ctx);
        }
        if has_spooled && let Some(conn) = self.conns.get(slot) {
            self.send_spooled(slot, self.flow.output.window(&conn.account), ctx);
            self.progress(slot, ctx);
        }
    }

    /// Renews the session of a client that has shown that it is alive.
    fn note_contact(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        let conn = &self.conns[slot];
        let is_served = conn.stage == Stage::Live && !conn.moved && !conn.is_held();
        self.touch_if(is_served && !self.lacks_enforced_auth(slot, ctx.cfg), self.session_info(slot), ctx);
    }

    /// Extends the idle deadline of a connection that was active. Before the handshake, the deadline is not extended.
    fn extend_idle_deadline(&mut self, slot: usize, ctx: &FrontCtx<'_>) {
        let conn = &mut self.conns[slot];
        if conn.timeout > 0 {
            let timeout = Millis::from(conn.timeout);
            plant!(ctx.cfg.mutants, IdleConnectionClosedEarly => let timeout = timeout / 4);
            conn.idle_at = self.idle.deadline(ctx.now.mono_ms, timeout);
        }
    }

    /// Resumes parsing the connection's buffered input.
    fn rescan(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        self.advance_window(ctx.now.mono_ms);
        let inbox = core::mem::take(&mut self.conns[slot].inbox);
        if let Some(used) = self.scan(slot, inbox.bytes(), ctx) {
            let conn = &mut self.conns[slot];
            conn.inbox = inbox;
            conn.inbox.consume(used);
            if used > 0 {
                self.flow.input.finish_frame(&mut conn.account);
            }
            if used > 0 && conn.stage == Stage::Live {
                self.extend_idle_deadline(slot, ctx);
            }
            self.update_flow_control(slot, ctx);
        }
    }
}
