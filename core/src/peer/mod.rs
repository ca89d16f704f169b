//! The state machine of one server, either an ensemble member or standalone. This is the only module that combines
//! client connections, leader election, ZAB, the data tree and the disk.
//!
//! ```text
//!     inputs ──► Peer (pure) ──► actions
//! ```
//!
//! The driver calls [`Peer::start`] once and then [`Peer::step`] for every input. After each call it executes the
//! actions in the [`Outbox`]. It must also call `step` with [`Input::Tick`] at [`Peer::next_deadline`]. An early tick
//! is harmless, and a late tick affects liveness but never safety.

mod apply;
mod auth;
mod disk;
mod effects;
mod failover;
mod inherited;
mod invariants;
mod log_status;
mod memory;
mod own_syncs;
#[cfg(feature = "mutants")]
mod planted;
mod reaper;
mod requests;
mod roles;
mod standoff;
mod transfer;
mod view;

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::{Configuration, PeerConfig, PeerOptions};
use crate::disk::{Disk, DiskEvent};
use crate::election::{Decision, Election};
use crate::event::{AdminCommand, Event, Halt, Input, LinkEvent, Outbox, Port, Role};
use crate::front::{Front, FrontCtx, FrontEffects, SyncCaller};
use crate::hash::indexed;
use crate::ids::{Epoch, LinkId, Millis, Now, SessionId, Sid, Zxid};
use crate::mutant::plant;
use crate::quorum::Verifier;
use crate::quorum_auth::QuorumAuth;
use crate::request::prepare::Preparer;
use crate::session::SessionTracker;
use crate::tree::{Applied, DataTree};
use crate::watch::WatchManager;
use crate::zab::history::History;
use crate::zab::leader::{Leader, ProposalSizes};
use crate::zab::learner::Learner;
use crate::zab::{BroadcastStats, Ctx, Effects};
pub use log_status::LogStatus;
pub use own_syncs::OwnSyncs;
use reaper::Reaper;
pub use standoff::HistoryStatus;
use standoff::Standoff;
pub use view::{LearnerView, View};

/// The state of a leader or standalone server: ZAB, the pending changes that requests are validated against, the
/// session tracker and the reaper.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct LeaderState {
    zab: Leader,
    prepare: Preparer,
    tracker: SessionTracker,
    reaper: Reaper,
    /// The move records of the resumed sessions that have not been answered yet, each with the link to answer on.
    moves: BTreeSet<(LinkId, SessionId, Zxid)>,
}

/// The server's current role, with the data specific to that role.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum State {
    /// The server is recovering its state from disk.
    Recovering,
    /// The server is between roles. Pending writes must finish before the next election, so that its vote matches what
    /// is on disk.
    Settling,
    Looking {
        since: Millis,
        read_only: bool,
    },
    Leading(Box<LeaderState>),
    Following(Box<Learner>),
    Standalone(Box<LeaderState>),
    Stopped,
}

/// A snapshot of the local tree that is being written to disk.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct SnapshotJob {
    zxid: Zxid,
    since: Millis,
    /// When the next chunk is due, in monotonic ms.
    next: Millis,
    /// Whether the whole tree has been serialised, so that only finishing the file remains.
    complete: bool,
}

/// What this server remembers about earlier elections and roles.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
struct RoleHistory {
    /// The number of elections that this server has started.
    elections: u64,
    /// The duration of the last election, in ms.
    last_election_ms: Millis,
    /// The highest accepted epoch that this server learned of when it last led or tried to lead.
    highest_accepted_epoch: Epoch,
    /// The number of times this server has stepped down for lack of a quorum since it last served clients.
    step_downs: u32,
    /// The number of failed attempts to sync with a leader or an observer master since this server last served clients.
    #[serde(default)]
    failed_syncs: u32,
    /// The next leader, if the previous leader named one. The election is then skipped.
    transferee: Option<Sid>,
    /// The earliest time for the next election, in monotonic ms. For example, an observer backs off after losing its
    /// leader, and a server may wait so that the others elect a leader first.
    next_election_at: Option<Millis>,
}

/// Scratch buffers that are reused across inputs to avoid allocations.
#[derive(Clone, Default, Debug)]
struct Buffers {
    disk_events: Vec<DiskEvent>,
    applied: Applied,
    /// The buffer in which a transaction is encoded before it is copied into a shared `Bytes`.
    record: Vec<u8>,
}

/// The state machine of one server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Peer {
    cfg: PeerConfig,
    options: PeerOptions,
    verifier: Verifier,
    /// A configuration that a ZooKeeper leader proposed and that is not in this server's log.
    inherited: Option<Arc<Configuration>>,
    disk: Disk,
    #[serde(deserialize_with = "indexed")]
    tree: DataTree,
    history: History,
    watches: WatchManager,
    front: Front,
    election: Option<Election>,
    quorum_auth: Option<QuorumAuth>,
    state: State,
    effects: Effects,
    #[serde(skip)]
    front_effects: FrontEffects,
    #[serde(skip)]
    buffers: Buffers,
    /// Confirmed `sync` requests of this server and its clients, oldest first. Each is answered once its zxid has been
    /// applied.
    syncs: VecDeque<(Zxid, Option<SyncCaller>)>,
    #[serde(default)]
    own_syncs: OwnSyncs,
    walk: Option<SnapshotJob>,
    walk_wanted: bool,
    next_purge: Millis,
    /// Whether the server shuts down as soon as it leaves its current role.
    #[serde(default)]
    retires: bool,
    stopping: bool,
    reported: (Role, i64),
    #[cfg(feature = "mutants")]
    bugs: planted::BugState,
    past: RoleHistory,
    standoff: Standoff,
    failover: failover::Failover,
    started_ms: Millis,
    digest_mismatches: u64,
    /// Tree digests are not compared up to this zxid, because a fuzzy snapshot from another implementation may already
    /// contain the effects of later transactions (docs/protocol/storage.md 4).
    fuzzy_until: Zxid,
    #[serde(default)]
    memory_warning: memory::MemoryWarning,
}

impl Peer {
    /// Creates a server. It does nothing until [`Peer::start`] is called.
    #[must_use]
    pub fn new(cfg: PeerConfig, now: Now) -> Self {
        Self::with_options(cfg, PeerOptions::default(), now)
    }

    /// Creates a server like [`Peer::new`], with further settings.
    #[must_use]
    pub fn with_options(cfg: PeerConfig, options: PeerOptions, now: Now) -> Self {
        let verifier = match &cfg.ensemble {
            Some(ensemble) => Verifier::new(ensemble, cfg.mutants),
            None => Verifier::alone(cfg.sid),
        };
        let election = cfg.ensemble.is_some().then(|| Election::new(&cfg, &verifier).with_knobs(options.knobs));
        Self {
            disk: Disk::new(&cfg).with_knobs(options.knobs),
            tree: DataTree::new(cfg.seed, cfg.features.ttl_forms()).planted(cfg.mutants),
            history: History::new(cfg.limits.window_count, cfg.limits.window_bytes),
            watches: WatchManager::new(cfg.seed).planted(cfg.mutants),
            front: Front::new(&cfg, now).with_keeper_dialect(options.keeper_dialect).with_knobs(options.knobs),
            election,
            quorum_auth: QuorumAuth::new(&cfg).filter(|_| cfg.ensemble.is_some()),
            state: State::Recovering,
            effects: Effects::default().with_knobs(options.knobs),
            front_effects: FrontEffects::default(),
            buffers: Buffers::default(),
            syncs: VecDeque::new(),
            own_syncs: OwnSyncs::default(),
            walk: None,
            walk_wanted: false,
            next_purge: now.mono_ms + cfg.storage.purge_interval_ms.max(1),
            retires: false,
            stopping: false,
            reported: (Role::Recovering, 0),
            #[cfg(feature = "mutants")]
            bugs: planted::BugState::new(&cfg),
            past: RoleHistory::default(),
            standoff: Standoff::default(),
            failover: failover::Failover::default(),
            started_ms: now.mono_ms,
            digest_mismatches: 0,
            fuzzy_until: Zxid::ZERO,
            memory_warning: memory::MemoryWarning::None,
            verifier,
            inherited: cfg.proposed.clone(),
            cfg,
            options,
        }
    }

    /// Starts the server: opens its ports and begins recovery from disk.
    pub fn start(&mut self, _now: Now, out: &mut Outbox) {
        out.push(crate::event::Action::Listen(Port::Client));
        if let Some(election) = &mut self.election {
            election.start(out);
        }
        self.disk.start(out);
    }

    /// Handles one input. Invalid input gets an error reply or closes the link it came from. A violated internal
    /// invariant panics.
    pub fn step(&mut self, now: Now, input: Input<'_>, out: &mut Outbox) {
        self.gather(now, input, out);
        self.flush(now, out);
    }

    /// Handles one input like [`Peer::step`], but defers log writes until [`Peer::flush`]. A driver can thus pass in a
    /// batch of inputs and flush once. No transaction of the batch is acknowledged before the flush.
    pub fn gather(&mut self, now: Now, input: Input<'_>, out: &mut Outbox) {
        if matches!(self.state, State::Stopped) {
            return;
        }
        self.front.begin_turn(now.mono_ms);
        if self.failover_deadline().is_some_and(|at| at <= now.mono_ms) {
            self.close_overdue_connections(now, out);
        }
        // Most completions of socket and disk writes only update a counter, so they skip the work below. A LOOKING
        // server does not take this shortcut for socket writes, because any input may end the election.
        let mut is_bookkeeping = false;
        match input {
            Input::Tick => {
                let (front, mut ctx) = self.front_ctx(now, out);
                front.give_turn(&mut ctx);
                Front::remove_retired_watches(&mut ctx);
            }
            Input::Link { link, event } => {
                is_bookkeeping = matches!(event, LinkEvent::Drained(_)) && !matches!(self.state, State::Looking { .. });
                self.filter_link_event(now, link, event, out);
            }
            Input::Disk { ticket, result } => is_bookkeeping = !self.on_disk(now, ticket, result, out),
            Input::Admin(command) => self.on_admin(now, command, out),
            Input::Login { link, answer } => self.on_sasl_result(now, link, answer, out),
        }
        if is_bookkeeping
            && self.front_effects.list.is_empty()
            && self.effects.list.is_empty()
            && !self.front.is_draining()
        {
            return;
        }
        self.end_hold_at_snapshot(now, out);
        self.prepare_for_batches(now, out);
        self.run_timers(now, out);
        self.drain_effects(now, out);
        self.continue_snapshot(now, out);
        self.warn_about_memory(out);
        self.report_role(out);
        self.assert_invariants();
    }

    /// Writes the buffered transactions to the log. If an fsync is in flight, they are written with the next one.
    /// This also ends the turn within which each client connection has a budget of work.
    pub fn flush(&mut self, now: Now, out: &mut Outbox) {
        self.front.end_turn(now.mono_ms, &self.cfg);
        if !matches!(self.state, State::Stopped) {
            self.disk.flush(now, out);
        }
    }

    /// Returns the time, in monotonic ms, at which [`Peer::step`] must be called even if no input arrives.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Millis> {
        let mut next = i64::MAX;
        let mut consider = |at: Option<Millis>| next = next.min(at.unwrap_or(i64::MAX));
        consider(self.front.next_deadline());
        consider(self.failover_deadline());
        // Client work that was put off continues only on a tick, so other inputs never wait for it.
        consider(self.front.needs_turn().then(|| self.front.paused_until().unwrap_or(self.started_ms)));
        consider(self.watches.has_retired().then_some(self.started_ms));
        consider(self.disk.next_deadline());
        consider(self.snapshot_deadline());
        consider(self.standoff.abstains_until);
        // A server that stops takes no result of an election, so the timer that ends it would stay due.
        let is_abandoned = |e: &Election| self.stopping && self.past.elections > 0 && e.looking();
        consider(self.election.as_ref().filter(|e| !is_abandoned(e)).and_then(Election::next_deadline));
        consider(self.quorum_auth.as_ref().and_then(QuorumAuth::next_deadline));
        match &self.state {
            State::Leading(p) | State::Standalone(p) => {
                if self.cfg.ensemble.is_some() {
                    consider(Some(p.zab.next_deadline()));
                }
                if p.zab.established() {
                    consider(p.next_expiry());
                    plant!(self.cfg.mutants, SessionsExpireDuringTransfer => consider(p.tracker.next_deadline()));
                    consider(Some(p.reaper.next_deadline()));
                }
            }
            State::Following(l) => {
                consider(Some(l.next_deadline(&self.cfg)));
                consider(l.observers_deadline());
            }
            State::Looking { since, read_only: false } if self.may_serve_read_only() => {
                consider(Some(since + self.read_only_delay_ms()));
            }
            State::Settling => consider(self.past.next_election_at),
            _ => {}
        }
        if self.cfg.storage.purge_interval_ms > 0 {
            consider(Some(self.next_purge));
        }
        plant!(self.cfg.mutants, LearnerExpiresSessions => consider(self.bugs.expiry.next_deadline()));
        (next < i64::MAX).then_some(next)
    }

    fn on_link(&mut self, now: Now, link: LinkId, event: LinkEvent<'_>, out: &mut Outbox) {
        if let LinkEvent::Opened { port, remote } = event
            && link.is_accepted()
        {
            match port {
                Port::Client => {
                    let (front, mut ctx) = self.front_ctx(now, out);
                    front.opened(link, remote, &mut ctx);
                }
                Port::Election => self.on_election_link(now, link, event, out),
                Port::Quorum => match &mut self.state {
                    State::Leading(_) => self.on_leader_link(now, link, event, out),
                    State::Following(l) if l.observers().is_some() => {
                        self.with_learner(now, out, |l, ctx| l.observer_link(link, event, ctx));
                    }
                    _ => out.close(link, crate::error::CloseReason::Refused("this server is not the leader")),
                },
            }
            return;
        }
        if self.front.owns(link) {
            let (front, mut ctx) = self.front_ctx(now, out);
            match event {
                LinkEvent::Bytes(bytes) | LinkEvent::Messages { bytes, .. } => front.bytes(link, bytes, &mut ctx),
                LinkEvent::Closed => front.closed(link, &mut ctx),
                LinkEvent::Drained(n) => front.drained(link, n, &mut ctx),
                LinkEvent::Proved { scheme, id } => front.proved(link, scheme, id, &mut ctx),
                LinkEvent::Opened { .. } => {}
            }
            return;
        }
        if self.election.as_ref().is_some_and(|e| e.owns(link)) {
            self.on_election_link(now, link, event, out);
            return;
        }
        match &mut self.state {
            State::Leading(_) => self.on_leader_link(now, link, event, out),
            State::Following(l) if l.owns(link) => {
                let State::Following(mut learner) = core::mem::replace(&mut self.state, State::Settling) else {
                    unreachable!("the state was just matched as Following")
                };
                learner.on_link(event, &mut self.zab_ctx(now, out));
                self.state = State::Following(learner);
            }
            State::Following(l) if l.has_observer_on(link) => {
                self.with_learner(now, out, |l, ctx| l.observer_link(link, event, ctx));
            }
            // Ignore late events on a link that belonged to a previous role.
            _ => {}
        }
    }

    fn on_election_link(&mut self, now: Now, link: LinkId, event: LinkEvent<'_>, out: &mut Outbox) {
        let mut decision = None;
        if let Some(election) = &mut self.election {
            election.on_link(now, link, event, out, &mut decision);
        }
        if self.adopt_announced_configuration(out) {
            self.restart_election(now, out);
            return;
        }
        self.on_election_result(now, decision, out);
    }

    fn on_leader_link(&mut self, now: Now, link: LinkId, event: LinkEvent<'_>, out: &mut Outbox) {
        self.with_leader(now, out, |p, ctx| p.zab.on_link(link, event, ctx));
    }

    /// Calls `f` with the leader state and a ZAB context. Returns `None` unless this server is the leader or
    /// standalone.
    fn with_leader<R>(
        &mut self,
        now: Now,
        out: &mut Outbox,
        f: impl FnOnce(&mut LeaderState, &mut Ctx<'_>) -> R,
    ) -> Option<R> {
        let mut state = core::mem::replace(&mut self.state, State::Settling);
        let result = match &mut state {
            State::Leading(p) | State::Standalone(p) => Some(f(p, &mut self.zab_ctx(now, out))),
            _ => None,
        };
        self.state = state;
        result
    }

    /// Calls `f` with the `Leader` that syncs learners from this server, if this server is a leader or an observer
    /// master.
    fn with_sync_source(&mut self, now: Now, out: &mut Outbox, f: impl FnOnce(&mut Leader, &mut Ctx<'_>)) {
        let mut state = core::mem::replace(&mut self.state, State::Settling);
        let source = match &mut state {
            State::Leading(p) | State::Standalone(p) => Some(&mut p.zab),
            State::Following(l) => l.observers_mut(),
            _ => None,
        };
        if let Some(source) = source {
            f(source, &mut self.zab_ctx(now, out));
        }
        self.state = state;
    }

    fn with_learner(&mut self, now: Now, out: &mut Outbox, f: impl FnOnce(&mut Learner, &mut Ctx<'_>)) {
        let mut state = core::mem::replace(&mut self.state, State::Settling);
        if let State::Following(l) = &mut state {
            f(l, &mut self.zab_ctx(now, out));
        }
        self.state = state;
    }

    fn zab_ctx<'a>(&'a mut self, now: Now, out: &'a mut Outbox) -> Ctx<'a> {
        Ctx {
            now,
            cfg: &self.cfg,
            verifier: &mut self.verifier,
            disk: &mut self.disk,
            tree: &mut self.tree,
            history: &mut self.history,
            out,
            effects: &mut self.effects,
        }
    }

    fn front_ctx<'a>(&'a mut self, now: Now, out: &'a mut Outbox) -> (&'a mut Front, FrontCtx<'a>) {
        let ctx = FrontCtx {
            now,
            tree: &mut self.tree,
            watches: &mut self.watches,
            out,
            effects: &mut self.front_effects,
            cfg: &self.cfg,
        };
        (&mut self.front, ctx)
    }

    fn on_admin(&mut self, now: Now, command: AdminCommand, out: &mut Outbox) {
        match command {
            AdminCommand::Shutdown => self.drain_and_shut_down(now, out),
            AdminCommand::Shed(percent) => {
                let (front, mut ctx) = self.front_ctx(now, out);
                front.shed(percent, &mut ctx);
            }
            AdminCommand::Sync => self.start_own_sync(now, out),
            AdminCommand::Snapshot => self.walk_wanted = true,
            AdminCommand::ResetStats => {
                self.front.reset_stats();
                self.tree.reset_ttl_counts();
                if let Some(auth) = &mut self.quorum_auth {
                    auth.reset_stats();
                }
                self.effects.broadcast = BroadcastStats::default();
                if let State::Leading(p) | State::Standalone(p) = &mut self.state {
                    p.zab.sizes = ProposalSizes::NONE;
                }
            }
            AdminCommand::ResetConnectionStats => self.front.reset_connection_stats(),
            AdminCommand::HandOver(to) => self.transfer_leadership(now, to, out),
            AdminCommand::Resolve(resolution) => self.resolve(now, resolution, out),
        }
    }

    /// Completes a requested shutdown once all pending disk writes have finished.
    fn maybe_stop(&mut self, out: &mut Outbox) {
        if self.stopping && !self.disk.is_busy() && !matches!(self.state, State::Stopped) {
            self.halt(Halt::Shutdown, out);
        }
    }

    fn halt(&mut self, halt: Halt, out: &mut Outbox) {
        if matches!(self.state, State::Stopped) {
            return;
        }
        self.state = State::Stopped;
        out.push(crate::event::Action::Halt(halt));
    }

    /// Runs every timer whose deadline has passed.
    fn run_timers(&mut self, now: Now, out: &mut Outbox) {
        if self.front.next_deadline().is_some_and(|at| at <= now.mono_ms) {
            let (front, mut ctx) = self.front_ctx(now, out);
            front.tick(&mut ctx);
        }
        if self.disk.next_deadline().is_some_and(|at| at <= now.mono_ms) {
            self.disk.tick(now, out);
        }
        self.expire_auth_attempts(now, out);
        if let Some(election) = &mut self.election
            && election.next_deadline().is_some_and(|at| at <= now.mono_ms)
        {
            let mut decision: Option<Decision> = None;
            election.tick(now, out, &mut decision);
            self.on_election_result(now, decision, out);
        }
        self.step_down_if_abandoned(now, out);
        self.end_abstention(now, out);
        if let State::Following(l) = &self.state
            && l.observers_deadline().is_some_and(|at| at <= now.mono_ms)
        {
            self.with_learner(now, out, |l, ctx| l.tend_observers(ctx));
        }
        match &self.state {
            State::Leading(_) | State::Standalone(_) => self.run_leader_timers(now, out),
            State::Following(l) if l.next_deadline(&self.cfg) <= now.mono_ms => {
                self.with_learner(now, out, |l, ctx| l.tick(ctx));
            }
            State::Looking { since, read_only: false }
                if self.may_serve_read_only() && since + self.read_only_delay_ms() <= now.mono_ms =>
            {
                self.serve_read_only(now, out);
            }
            State::Settling if self.past.next_election_at.is_some_and(|at| at <= now.mono_ms) => {
                self.past.next_election_at = None;
                self.start_election_when_idle(now, out);
            }
            _ => {}
        }
        if self.cfg.storage.purge_interval_ms > 0 && self.next_purge <= now.mono_ms {
            self.next_purge = now.mono_ms + self.cfg.storage.purge_interval_ms;
            self.disk.purge(out);
        }
        plant!(self.cfg.mutants, LearnerExpiresSessions => self.expire_by_own_clock(now, out));
    }

    /// Processes effects and applies committed, durable transactions until no work remains.
    fn drain_effects(&mut self, now: Now, out: &mut Outbox) {
        loop {
            if !self.front_effects.list.is_empty() {
                self.handle_front_effects(now, out);
                continue;
            }
            if !self.effects.list.is_empty() {
                self.handle_zab_effects(now, out);
                continue;
            }
            if !self.apply_ready(now, out)
                && !self.report_committed_moves(now, out)
                && !self.complete_drain(now, out)
                && !self.complete_leader_transfer(now, out)
                && !self.admit_behind_slow_log(now, out)
            {
                break;
            }
            self.answer_syncs(now, out);
        }
        self.maybe_stop(out);
    }

    fn report_role(&mut self, out: &mut Outbox) {
        let now = (self.role(), self.epoch());
        if now != self.reported && !matches!(self.state, State::Stopped) {
            self.reported = now;
            out.event(Event::RoleChanged { role: now.0, epoch: now.1 });
        }
    }

    /// Asserts the invariants that must hold between any two inputs.
    pub fn assert_invariants(&self) {
        assert!(self.history.applied() <= self.history.committed(), "only committed transactions may be applied");
        if !matches!(self.state, State::Recovering | State::Stopped) {
            assert!(
                self.disk.durable() <= self.disk.last_logged(),
                "the durable zxid must not exceed the last logged zxid"
            );
        }
        if let State::Leading(p) | State::Standalone(p) = &self.state
            && p.zab.established()
        {
            assert_eq!(
                self.history.last(),
                p.zab.last_known(),
                "an established leader's history must end with its last proposal"
            );
        }
    }
}
