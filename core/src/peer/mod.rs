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
//!
//! A `Peer` consists of parts that are borrowed separately: its role (`State`), the data that every role works on
//! (`Replica`), its `Clients` and its `Membership`. Its own methods route inputs and change roles.

pub(crate) mod account;
mod apply;
mod auth;
mod backoff;
mod clients;
mod consent;
mod disk;
mod effects;
mod failover;
pub(crate) mod feed;
mod handover;
mod invariants;
mod join;
mod leading;
mod log_status;
pub(crate) mod long_requests;
pub(crate) mod membership;
mod memory;
mod own_syncs;
mod passwords;
#[cfg(feature = "mutants")]
mod planted;
mod pre_vote;
mod probing;
mod reaper;
mod reconfig;
mod replica;
mod roles;
mod shutdown;
mod snapshot;
mod standoff;
mod state;
mod timers;
mod transfer;
mod view;

use alloc::boxed::Box;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::{Member, MemoryBudget, PeerConfig, to_size};
use crate::disk::DiskEvent;
use crate::election::Election;
use crate::error::CloseReason;
use crate::event::{Action, AdminCommand, Event, Input, LinkEvent, Outbox, Port, Role};
use crate::ids::{Epoch, LinkId, Millis, Now, Sid};
use crate::join::probes::Probes;
use crate::quorum_auth::QuorumAuth;
use crate::tree::Applied;
use crate::zab::BroadcastStats;
use crate::zab::PasswordNews;
use crate::zab::leader::{Mode, ProposalSizes};
pub use account::MemoryAccount;
use backoff::Backoff;
use clients::Clients;
use consent::Consent;
use handover::Handover;
use join::Joining;
pub use log_status::LogStatus;
pub use long_requests::above_max_buffer;
use membership::Membership;
pub use membership::stored_members_warning;
pub use own_syncs::OwnSyncs;
use replica::Replica;
use shutdown::Shutdown;
pub use standoff::HistoryStatus;
use standoff::Standoff;
use state::State;
use timers::Timer;
pub use view::{LearnerView, View};

/// What this server remembers about earlier elections and roles.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
struct RoleHistory {
    /// The number of elections that this server has started.
    elections: u64,
    /// The duration of the last election, in ms.
    last_election_ms: Millis,
    /// The highest accepted epoch that this server learned of when it last led or tried to lead.
    highest_accepted_epoch: Epoch,
    /// The next leader, if the previous leader named one. The election is then skipped.
    transferee: Option<Sid>,
}

/// Scratch buffers that are reused across inputs to avoid allocations.
#[derive(Clone, Default, Debug)]
struct Buffers {
    disk_events: Vec<DiskEvent>,
    applied: Applied,
}

/// The state machine of one server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Peer {
    state: State,
    replica: Replica,
    clients: Clients,
    entries: account::Entries,
    membership: Membership,
    /// The checksum of the address that this server was started with, whatever its members say since.
    listed_address: Option<u32>,
    joining: Option<Box<Joining>>,
    consent: Box<Consent>,
    probes: Box<Probes>,
    /// When the next round of probes and decisions is due.
    next_round: Option<Millis>,
    election: Option<Election>,
    quorum_auth: Option<QuorumAuth>,
    shutdown: Shutdown,
    backoff: Backoff,
    standoff: Standoff,
    role_history: RoleHistory,
    /// The timers that this server had as a leader, from the stall that ended that role until it serves again.
    handover: Option<Handover>,
    next_purge: Millis,
    reported: (Role, Epoch),
    started_ms: Millis,
    #[serde(skip)]
    buffers: Buffers,
    #[cfg(feature = "mutants")]
    bugs: planted::BugState,
}

impl Peer {
    /// Creates a server. It does nothing until [`Peer::start`] is called.
    #[must_use]
    pub fn new(mut cfg: PeerConfig, now: Now) -> Self {
        // A fast election is safe for locks only with the confirmed contact of seamless failover.
        if !failover::holds_connections(&cfg) {
            cfg.timing.leader_timeout_ms = 0;
        }
        cfg.timing.leader_timeout_ms = cfg.timing.leader_timeout_ms.clamp(0, i32::MAX.into());
        let replica = Replica::new(cfg);
        let cfg = &replica.cfg;
        let own = cfg.join.as_ref().map(|join| &join.own).or_else(|| cfg.ensemble.as_ref()?.member(cfg.sid));
        Self {
            state: State::Recovering,
            clients: Clients::new(cfg, now),
            entries: account::Entries::default(),
            membership: Membership::new(cfg, cfg.join.is_some()),
            listed_address: own.and_then(Member::address_checksum),
            election: cfg.ensemble.is_some().then(|| Election::new(cfg, &replica.verifier)),
            joining: cfg.join.clone().map(|join| Box::new(Joining::new(join, now))),
            consent: Box::new(Consent::new(cfg)),
            probes: Box::new(Probes::new(cfg, own)),
            next_round: cfg.join.is_some().then_some(now.mono_ms),
            quorum_auth: QuorumAuth::new(cfg).filter(|_| cfg.ensemble.is_some()),
            shutdown: Shutdown::No,
            backoff: Backoff::default(),
            standoff: Standoff::default(),
            role_history: RoleHistory::default(),
            handover: None,
            next_purge: now.mono_ms + cfg.storage.purge_interval_ms.max(1),
            reported: (Role::Recovering, 0),
            started_ms: now.mono_ms,
            buffers: Buffers::default(),
            #[cfg(feature = "mutants")]
            bugs: planted::BugState::new(cfg),
            replica,
        }
    }

    /// Starts the server: opens its ports and begins recovery from disk.
    pub fn start(&mut self, _now: Now, out: &mut Outbox) {
        out.push(Action::Listen(Port::Client));
        if let Some(election) = &mut self.election {
            election.start(out);
        }
        self.replica.disk.start(out);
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
        if self.state.is_stopped() {
            return;
        }
        self.clients.front.begin_turn(now.mono_ms);
        Timer::Failover.run(self, now, out);
        // Most completions of socket and disk writes only update a counter, so they skip the work below. A LOOKING
        // server does not take this shortcut for socket writes, because any input may end the election.
        let mut is_bookkeeping = false;
        match input {
            Input::Tick => Timer::Turn.fire(self, now, out),
            Input::Link { link, event } => {
                is_bookkeeping = matches!(event, LinkEvent::Drained(_)) && !self.state.is_looking();
                self.filter_link_event(now, link, event, out);
            }
            Input::Disk { ticket, result } => is_bookkeeping = !self.on_disk(now, ticket, result, out),
            Input::Admin(command) => self.on_admin(now, command, out),
            Input::Login { link, answer } => self.on_sasl_result(now, link, answer, out),
        }
        if is_bookkeeping
            && self.clients.effects.list.is_empty()
            && self.replica.effects.list.is_empty()
            && !self.clients.front.is_draining()
            && !self.waits_for_account()
        {
            return;
        }
        self.clients.check_hold(failover::Step::Syncing, &self.state, &mut self.replica.ctx(now, out));
        self.prepare_for_batches(now, out);
        self.run_timers(now, out);
        self.drain_effects(now, out);
        Timer::Snapshot.fire(self, now, out);
        self.replica.warn_about_memory(out);
        self.report_role(out);
        self.assert_invariants();
    }

    /// Writes the buffered transactions to the log. If an fsync is in flight, they are written with the next one.
    /// This also ends the turn within which each client connection has a budget of work.
    pub fn flush(&mut self, now: Now, out: &mut Outbox) {
        self.clients.front.end_turn(now.mono_ms, &self.replica.cfg);
        if !self.state.is_stopped() {
            self.replica.disk.flush(now, out);
        }
        self.count_learners();
    }

    fn on_link(&mut self, now: Now, link: LinkId, event: LinkEvent<'_>, out: &mut Outbox) {
        if matches!(event, LinkEvent::Refused) {
            return self.probes.on_refusal(link);
        }
        let Self { state, replica, clients, .. } = self;
        if let LinkEvent::Opened { port, remote } = event
            && link.is_accepted()
        {
            match (port, state.sync_source_mut()) {
                (Port::Client, _) => {
                    clients.with(&mut replica.ctx(now, out), |front, ctx| front.opened(link, remote, ctx))
                }
                (Port::Election, _) => self.on_election_link(now, link, event, out),
                (Port::Quorum, Some(zab)) => zab.on_link(link, event, &mut replica.ctx(now, out)),
                (Port::Quorum, None) => out.close(link, CloseReason::Refused("this server is not the leader")),
            }
        } else if clients.front.owns(link) {
            clients.with(&mut replica.ctx(now, out), |front, ctx| match event {
                LinkEvent::Bytes(bytes) => front.bytes(link, bytes, ctx),
                LinkEvent::Closed => front.closed(link, ctx),
                LinkEvent::Drained(n) => front.drained(link, n, ctx),
                LinkEvent::Proved { scheme, id } => front.proved(link, scheme, id, ctx),
                LinkEvent::Opened { .. } | LinkEvent::Refused | LinkEvent::Remembered => {}
            });
        } else if self.on_probe_link(now, link, &event, out) {
            // A probe begins as an election connection, so this comes first.
        } else if self.election.as_ref().is_some_and(|e| e.owns(link)) {
            self.on_election_link(now, link, event, out);
        } else {
            let ctx = &mut self.replica.ctx(now, out);
            match &mut self.state {
                State::Leading(leader) if leader.zab.mode == Mode::Ensemble => leader.zab.on_link(link, event, ctx),
                State::Following(learner) if learner.owns(link) => learner.on_link(event, ctx),
                State::Following(learner) if learner.has_observer_on(link) => learner.observer_link(link, event, ctx),
                // Ignore late events on a link that belonged to a previous role.
                _ => {}
            }
        }
    }

    fn on_election_link(&mut self, now: Now, link: LinkId, event: LinkEvent<'_>, out: &mut Outbox) {
        if !self.state.is_recovering() {
            // The identity may have come from the leader, or from the first znode.
            self.brief_election(out);
        }
        let mut decision = None;
        if let Some(election) = &mut self.election {
            election.on_link(now, link, event, out, &mut decision);
        }
        self.forward_question(now);
        if self.adopt_announced_configuration(out) {
            self.restart_election(now, out);
        } else if !self.note_rivals(now, out) {
            self.on_election_result(now, decision, out);
        }
    }

    fn on_admin(&mut self, now: Now, command: AdminCommand, out: &mut Outbox) {
        match command {
            AdminCommand::Shutdown => self.on_shutdown(now, out),
            AdminCommand::Scrub => self.replica.disk.scrub_files(now, out),
            AdminCommand::MemoryLimit { tree_bytes, process_bytes } => {
                self.on_memory_limit(now, &MemoryBudget { tree_bytes, process_bytes }, out);
            }
            AdminCommand::AdminMemory(bytes) => self.entries.admin = to_size(bytes).min(usize::MAX / 4),
            AdminCommand::SocketMemory(bytes) => self.entries.sockets = to_size(bytes).min(usize::MAX / 4),
            AdminCommand::Shed(percent) => {
                self.clients.with(&mut self.replica.ctx(now, out), |front, ctx| front.shed(percent, ctx));
            }
            AdminCommand::Sync => self.start_own_sync(now, out),
            AdminCommand::Snapshot => self.replica.is_snapshot_wanted = true,
            AdminCommand::ResetStats => {
                self.clients.front.reset_stats();
                self.replica.tree.reset_ttl_counts();
                if let Some(auth) = &mut self.quorum_auth {
                    auth.reset_stats();
                }
                self.replica.effects.broadcast = BroadcastStats::default();
                if let State::Leading(p) = &mut self.state {
                    p.zab.sizes = ProposalSizes::NONE;
                }
            }
            AdminCommand::ResetConnectionStats => self.clients.front.reset_connection_stats(),
            AdminCommand::HandOver(to) => self.state.transfer_leadership(to, &mut self.replica.ctx(now, out)),
            AdminCommand::DesiredSize(read) => self.on_desired_size(now, read, out),
            AdminCommand::PrepareRollback(is_planned) => {
                self.on_password_news(now, PasswordNews::Rollback(is_planned), out);
            }
            AdminCommand::Leave => self.on_leave(now, out),
            AdminCommand::Resolve(resolution) => self.resolve(now, resolution, out),
        }
    }

    fn report_role(&mut self, out: &mut Outbox) {
        let now = (self.role(), self.epoch());
        if now != self.reported && !self.state.is_stopped() {
            self.reported = now;
            out.event(Event::RoleChanged { role: now.0, epoch: now.1 });
        }
    }

    /// Asserts the invariants that must hold between any two inputs.
    #[doc(hidden)]
    pub fn assert_invariants(&self) {
        let Replica { history, disk, .. } = &self.replica;
        assert!(history.applied() <= history.committed(), "only committed transactions may be applied");
        if !matches!(self.state, State::Recovering | State::Stopped) {
            assert!(disk.durable() <= disk.last_logged(), "the durable zxid must not exceed the last logged zxid");
        }
        if let State::Leading(p) = &self.state
            && p.zab.established()
        {
            assert_eq!(
                history.last(),
                p.zab.last_known(),
                "an established leader's history must end with its last proposal"
            );
        }
    }
}
