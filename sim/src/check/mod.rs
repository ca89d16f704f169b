//! The invariant checks that run throughout a simulation, with one file per family of properties (docs/guarantees.md).
//!
//! | file | properties | runs on |
//! | --- | --- | --- |
//! | `epochs` | Z1 Z2 Z3 Z11 Z16 | a durable epoch, ACKEPOCH, each vote, a newly established leader, recovery |
//! | `log` | Z2 Z4 Z10 Z13 Z14 Z15 Z17 Z18; U1 U2 U3 at recovery | proposal, append, fsync, ACK, truncation, ACK(NEWLEADER), recovery |
//! | `order` | Z5 Z6 Z8 Z9 Z11 Z12 D1 | a newly established leader, commit, apply |
//! | `tree` | D3 D4 D5 D7 D10 C10, the model's tree digest | the first commit of each transaction |
//! | `state` | D1 D2 D5 D6 D9, whole trees against the model | a changed tree, recovery, a loaded or finished snapshot |
//! | `storage` | U1 U4 U5 | an acknowledged write, a shrinking durable log, a removed file, a failed log write |
//! | `backup` | U9 | a changed tree, the end of the run |
//! | `clients` | C1 C2 C3 C7 C8 C9 C11 C12 | request, reply |
//! | `mod` | Z19 U8 | ACKEPOCH, the end of an election, a reported conflict |
//! | `watch` | C4 C5 | change, watch event, reply |
//! | `session` | C6 | expiry, a proposed closeSession |
//! | `outside` | U2 U6, replacing all others; no quorum counts an id twice | every event after a fault beyond the fault model |
//! | `resumed` | all, from the history that survives an operator's step | every event after the servers agree again |
//! | `liveness` | L1 L2 L3 L4 L5 L7 | the state after healing |
//!
//! `crate::judge` has the checks that need more than observations. It uses `durability`, `erasure` and `zookeeper`.
//!
//! Some properties need no check of their own:
//!
//! - Z7: the transactions that a server applies form a path in the proposal tree (Z6), and no proposal follows one of a
//!   later epoch (Z14, checked when it is proposed).
//! - D8: each proposal carries the tree digest that its leader predicted. The model recomputes the digest, and must
//!   explain every committed proposal and every rejection.
//! - C5 at the end of a run: every second client sends closeSession, and the others ping while no other request is in
//!   flight. Either reply reveals any missing watch event (C4).
//! - C9: the model applies a multi at a single zxid, and replies, reads and whole trees are compared with the model.
//! - C11: a reply never shows an older state than the session has seen, and that state matches the model.
//! - Z18: the core closes the connection of any peer that sends an illegal message, and servers send none unless a
//!   fault explains it.
//! - D6: quota usage that differs between one server and the model violates D1 (D2 for a loaded tree). D6 covers usage
//!   that both compute incorrectly.

pub(crate) mod ancestry;
pub mod answer;
pub(crate) mod assertion;
mod backup;
pub(crate) mod ballot;
pub(crate) mod case;
mod clients;
pub mod coverage;
pub(crate) mod durability;
mod epochs;
pub(crate) mod erasure;
pub(crate) mod fact;
mod inherited;
mod liveness;
mod log;
pub mod observe;
mod order;
mod outside;
mod proposals;
mod reply_content;
mod reply_counts;
mod resumed;
mod routing;
mod session;
mod start;
mod state;
mod storage;
pub(crate) mod survivors;
pub mod trigger;
pub(crate) mod zookeeper;

#[cfg(test)]
mod tests;
mod tree;
mod watch;

pub use case::cases;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use quorate_core::error::CloseReason;
use quorate_core::error::ProtocolError;
use quorate_core::event::{Event, Halt, Health, JoinEvent, Role, SyncKind};
use quorate_core::ids::{Millis, SessionId, Sid, Zxid};
use quorate_core::knob::Knob;

use crate::check::fact::EarlierFact;
use crate::check::fact::Kind;
use crate::check::observe::{DiskFault, Down, Obs, Observation, Violation};
use crate::check::trigger::{Exception, Triggers};
use crate::model::Model;
use crate::spec::quorum::Quorum;
use crate::spec::{FaultKind, RunSpec};
use clients::{Clients, Opened, Proposer, Reply};
use proposals::ProposalTree;
pub use reply_counts::ReplyCounts;
use watch::Watches;

/// A violated invariant: its id and two facts that contradict each other.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokenInvariant {
    /// The id of the invariant, such as `Z13`.
    pub invariant: &'static str,
    /// The event that violated the invariant.
    pub happened: String,
    /// The known fact that the event contradicts.
    pub known: String,
    /// When and where the known fact was established.
    pub earlier: Option<EarlierFact>,
}

impl BrokenInvariant {
    /// Converts this into a violation. The caller fills in the time and the server.
    fn into_violation(self) -> Violation {
        let text = format!("{}; but {}", self.happened, self.known);
        Violation { invariant: self.invariant, at_ms: 0, node: None, text, earlier: self.earlier }
    }
}

type Checked = Result<(), BrokenInvariant>;

fn broken<T>(invariant: &'static str, happened: String, known: String) -> Result<T, BrokenInvariant> {
    Err(BrokenInvariant { invariant, happened, known, earlier: None })
}

/// Returns a violation that also points to the earlier event which established the known fact.
fn broken_by<T>(
    invariant: &'static str,
    happened: String,
    known: String,
    earlier: EarlierFact,
) -> Result<T, BrokenInvariant> {
    Err(BrokenInvariant { invariant, happened, known, earlier: Some(earlier) })
}

/// Counts the activity in a run. A run that did nothing proves nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Tally {
    /// The number of committed transactions.
    pub commits: u64,
    /// The number of leaders established after the first.
    pub leader_changes: u64,
    /// The number of reads checked against the model.
    pub reads: u64,
    /// The number of writes whose success or failure was reported to a client.
    pub writes: u64,
}

/// All checks of one run. The simulated world reports its observations, and the first violation ends the run.
#[derive(Clone, Debug)]
pub struct Checks {
    proposals: ProposalTree,
    /// The reference model. Clones of `Checks` share it until the next commit.
    model: Rc<Model>,
    clients: Clients,
    watches: Watches,
    backup: backup::Backup,
    commits: u64,
    leaders_established: u64,
    /// The number of reconfigurations. `config_version` is the version of the newest active configuration.
    reconfigs: u64,
    config_version: i64,
    healed: liveness::Healed,
    /// How long a server may keep leading after a log write has failed, in ms.
    step_down_ms: Millis,
    /// Set once the injected faults exceed the fault model. These checks then replace the others.
    outside: Option<outside::BeyondModel>,
    /// The checks that have resumed since, for each ensemble. The first has the clients.
    resumed: Vec<resumed::Resumed>,
    /// The exceptions of those that were suspended again.
    earlier_exceptions: Triggers,
    /// The server at the other end of each client connection.
    servers: BTreeMap<u64, usize>,
    /// Maps each machine that runs with another server's id to that server.
    identities: BTreeMap<usize, usize>,
    /// The kinds of faults that have occurred.
    injected: BTreeSet<FaultKind>,
    /// The server with a wrong quorum password, which all other servers must ignore.
    impostor: Option<usize>,
    /// The servers that behave as ZooKeeper's.
    zookeepers: Vec<Sid>,
    /// Whether servers authenticate to each other, but also accept one that does not.
    has_optional_logins: bool,
    /// The ids of invariants whose violations are not reported.
    skip: Vec<String>,
    /// Whether one of them has been violated.
    has_skipped: bool,
    /// The memory budget of each server in bytes, or 0.
    budgets: Vec<u64>,
}

/// The faults that can make a server slow to notice a hung disk.
const DELAYING_FAULTS: &[FaultKind] =
    &[FaultKind::Pause, FaultKind::Suspend, FaultKind::SlowNode, FaultKind::LateTimers, FaultKind::ClockDrift];

impl Checks {
    /// Creates the checks for the servers and initial disks of this run.
    #[must_use]
    pub fn new(spec: &RunSpec) -> Self {
        let servers = (0..spec.servers()).map(|n| (Sid(n as i64 + 1), spec.is_voter(n)));
        let settings = &spec.settings;
        let model = Model::new(false)
            .with_rules(crate::spec::setup::rules(spec))
            .with_settings(crate::spec::workload::settings(settings));
        let mut checks = Self {
            proposals: ProposalTree::new(servers, Quorum::of(&spec.topology), model.digest()),
            model: Rc::new(model),
            clients: Clients::default(),
            watches: Watches::default(),
            backup: backup::Backup::new(spec),
            commits: 0,
            leaders_established: 0,
            reconfigs: 0,
            config_version: 0,
            healed: liveness::Healed::default(),
            step_down_ms: spec.timing.tick_ms * spec.timing.sync_limit,
            outside: None,
            resumed: Vec::new(),
            earlier_exceptions: Triggers::default(),
            servers: BTreeMap::new(),
            identities: BTreeMap::new(),
            injected: BTreeSet::default(),
            impostor: crate::spec::setup::impostor(spec),
            zookeepers: crate::spec::setup::zookeepers(spec),
            has_optional_logins: spec.topology.quorum_logins && settings.quorum_server_requires == Some(false),
            skip: spec.checks.skip.clone(),
            has_skipped: false,
            budgets: (0..spec.servers()).map(|n| spec.limits.memory_budget_of(n)).collect(),
        };
        checks.clients.configure(spec);
        checks.clients.wait_ms = if spec.limits.requests > 0 { spec.limits.request_wait_ms } else { 0 };
        checks.clients.logs_every_move =
            spec.limits.failover_hold_ms > 0 && spec.topology.zookeeper.is_empty() && !spec.topology.local_sessions;
        checks.clients.checks_gaps =
            spec.limits.failover_hold_ms > 0 && checks.clients.wait_ms == 0 && !spec.topology.local_sessions;
        checks.proposals.epoch_len = crate::spec::setup::epoch_len(spec);
        checks.proposals.reconfig = spec.topology.reconfig;
        checks.proposals.joins = spec.joins();
        checks.start_from(spec);
        checks
    }

    fn skips(&self, invariant: &str) -> bool {
        self.skip.iter().any(|id| id == invariant)
    }

    /// Returns the activity counts so far.
    #[must_use]
    #[doc(hidden)]
    pub fn tally(&self) -> Tally {
        Tally {
            commits: self.commits,
            leader_changes: self.leaders_established.saturating_sub(1),
            reads: self.clients.reads,
            writes: self.clients.writes,
        }
    }
    /// Returns the number of checked replies by operation and result.
    #[must_use]
    #[doc(hidden)]
    pub fn judged(&self) -> &ReplyCounts {
        &self.clients.reply_counts
    }
    /// Returns the number of trees that were restored from the simulated backup and compared with the model.
    #[must_use]
    #[doc(hidden)]
    pub const fn restores(&self) -> u64 {
        self.backup.restores
    }
    /// Returns the reference model of the data tree.
    #[must_use]
    #[doc(hidden)]
    pub fn model(&self) -> &Model {
        &self.model
    }

    /// Checks an event that server `n` reports at virtual time `now`, in ms.
    fn event(&mut self, n: usize, now: Millis, event: &Event) -> Checked {
        storage::after_failure(&self.proposals, n, event, now, self.step_down_ms)?;
        let writes = matches!(event, Event::Logged { .. } | Event::Decided(_));
        if writes && let Err(late) = storage::while_writing(&self.proposals, n, event, now, self.step_down_ms) {
            let is_delayed = self.injected.iter().any(|kind| DELAYING_FAULTS.contains(kind));
            if !self.proposals.exceptions.allow(Exception::SlowProcess, is_delayed) {
                return Err(late);
            }
        }
        let check_durability = |g: &ProposalTree| storage::check_acknowledged_durable(g, || format!("{event:?}"));
        let g = &mut self.proposals;
        if let (Event::ElectionStarted { .. } | Event::RoleChanged { .. }, Some(since)) =
            (event, g.servers[n].leading_since)
        {
            self.clients.remember_contacts(g.servers[n].sid, since);
        }
        match event {
            Event::Applied { zxid, hash, digest, compared } => order::applied(g, n, *zxid, *hash, (*digest, *compared)),
            Event::Logged { zxid, hash } => {
                g.servers[n].writing.get_or_insert(now);
                log::logged(g, n, *zxid, *hash)
            }
            Event::Durable(zxid) => {
                log::durable(g, n, *zxid)?;
                let s = &mut g.servers[n];
                s.writing = (s.durable != s.logged && s.writing.is_some()).then_some(now);
                Ok(())
            }
            Event::Acked(zxid) => log::acked(g, n, *zxid),
            Event::Proposed { zxid, hash, record } => {
                if g.servers[n].is_standalone {
                    g.leaders.insert(zxid.epoch(), n);
                }
                if zxid.counter() == g.epoch_len {
                    self.healed.epoch_exhausted();
                }
                session::proposed(g, n, record, &mut self.clients, &self.model)?;
                let proposer = Proposer { applied: g.zxid(g.servers[n].applied), budget: self.budgets[n] };
                self.clients.proposed(*zxid, proposer, self.model.rules());
                inherited::proposed(g, n, *zxid, record)?;
                log::proposed(g, n, *zxid, *hash, record)
            }
            Event::Decided(zxid) => {
                let at = order::committed(g, n, *zxid)?;
                // A leader needs no disk of its own while its followers commit.
                let s = &mut g.servers[n];
                s.writing = s.writing.filter(|_| at != s.logged).map(|_| now);
                self.commit(at)
            }
            Event::Established { epoch, last_logged } => {
                epochs::established(g, n, *epoch, now)?;
                inherited::established(g, n, *epoch)?;
                let at = order::established(g, n, *epoch, *last_logged)?;
                self.leaders_established += 1;
                self.commit(at)?;
                self.settled(n);
                // A leader that has reported a wrong tree steps down at once. Its replies are still checked.
                if self.proposals.servers[n].diverged_at.is_some() { Ok(()) } else { order::serves(&self.proposals, n) }
            }
            Event::KnobUsed(Knob::EarlyStepDown) => {
                self.healed.stepped_down();
                Ok(())
            }
            Event::EpochAccepted(epoch) => epochs::accepted(g, n, *epoch),
            Event::EpochCurrent(epoch) => epochs::current(g, n, *epoch),
            Event::EpochAcked(_) if self.impostor == Some(n) => broken(
                "Z19",
                format!("the server reports {event:?}, so a leader has accepted its connection"),
                "its password is wrong, and every server requires quorum authentication".into(),
            ),
            Event::Elected { leader, .. } if self.impostor.is_some_and(|n| leader.0 == n as i64 + 1) => broken(
                "Z19",
                format!("the server reports {event:?}, so it has counted the elected server's votes"),
                "the elected server's password is wrong, and every server requires quorum authentication".into(),
            ),
            Event::Conflict { leader, learner } => broken(
                "U8",
                format!("the server reports that the histories of leader {leader} and server {learner} conflict"),
                "the faults are within the fault model, so histories cannot diverge".into(),
            ),
            Event::EpochAcked(epoch) => epochs::epoch_acked(g, n, *epoch),
            Event::NewLeaderAcked { epoch, last_logged } => {
                log::newleader_acked(g, n, *epoch, *last_logged)?;
                check_durability(g)
            }
            Event::UpToDate { .. } => {
                g.servers[n].serves = true;
                order::serves(g, n)?;
                self.settled(n);
                Ok(())
            }
            Event::ElectionStarted { zxid, epoch, .. } => {
                epochs::vote(g, n, *zxid, *epoch)?;
                check_durability(g)?;
                self.election(n);
                Ok(())
            }
            Event::RoleChanged { role, .. } => {
                epochs::role(g, n, *role);
                Ok(())
            }
            Event::Truncated(to) => {
                g.servers[n].writing = None;
                log::truncated(g, n, *to)?;
                check_durability(g)
            }
            // The rest of the login is then read as a notification.
            Event::LinkClosed { why: CloseReason::Misbehaved(ProtocolError::NotificationLength), .. }
                if g.exceptions.allow(Exception::LateLogin, self.has_optional_logins) =>
            {
                Ok(())
            }
            Event::LinkClosed { sid: Some(sid), why: CloseReason::Misbehaved(what), .. } => {
                log::protocol_error(g, *sid, *what, &self.injected)
            }
            Event::TreeReplaced { zxid, digest } => self.replaced(n, *zxid, *digest),
            Event::Recovered { .. } => {
                self.recovered(n, event)?;
                check_durability(&self.proposals)?;
                self.start_standalone(n, now)
            }
            Event::SyncChosen { learner, kind, to, .. } => {
                if *kind != SyncKind::Diff
                    && let Some(s) = g.servers.iter_mut().find(|s| s.sid == *learner)
                {
                    s.was_repaired |= s.resync.is_some();
                    s.resyncs_as_observer = s.role == Role::Observing;
                    (s.resync, s.resync_tip) = (Some(*to), (!self.zookeepers.is_empty()).then_some(g.tip));
                }
                Ok(())
            }
            Event::MembersInForce { version, text } => {
                if *version > self.config_version {
                    (self.config_version, self.reconfigs) = (*version, self.reconfigs + 1);
                }
                inherited::config_activated(g, n, Zxid(*version));
                if !self.zookeepers.is_empty() {
                    g.activate(*version, &String::from_utf8_lossy(text));
                }
                g.update_voter(n, &String::from_utf8_lossy(text));
                Ok(())
            }
            Event::Join(JoinEvent::Founded(size)) => {
                g.found(*size as usize);
                Ok(())
            }
            Event::MembersInherited(text) => {
                inherited::reported(g, n, text.as_deref());
                Ok(())
            }
            Event::TimersResumed { .. } => {
                g.servers[n].has_resumed_timers = true;
                Ok(())
            }
            Event::SessionExpired { session, idle_ms, timeout_ms } => {
                let heard =
                    self.clients.last_contact(*session, g.servers[n].sid, g.servers[n].leading_since.unwrap_or(now));
                session::expired(
                    g,
                    n,
                    *session,
                    (*idle_ms, *timeout_ms),
                    heard,
                    now,
                    self.injected.contains(&FaultKind::ClockDrift),
                )
            }
            // The server detected the expected mismatch itself and must now act on it.
            Event::DigestMismatch { zxid, .. } if g.servers[n].corrupted || g.servers[n].diverged_undetected => {
                order::mismatch_reported(g, n, *zxid);
                Ok(())
            }
            Event::DigestMismatch { zxid, ours, theirs } => broken_by(
                "D1",
                format!("the server's tree digest after {zxid} is {ours:#x}"),
                format!("the log record has tree digest {theirs:#x}"),
                EarlierFact::about(Kind::Proposed, zxid.0),
            ),
            _ => Ok(()),
        }
    }

    fn commit(&mut self, end: proposals::ProposalId) -> Checked {
        let new = order::extend(&mut self.proposals, end)?;
        self.commits += new.len() as u64;
        let model = Rc::make_mut(&mut self.model);
        tree::committed(&mut self.proposals, &new, model, &mut self.clients, &mut self.watches)
    }

    /// Makes server `n` a leader if it is standalone. It commits its whole log, and continues in that log's epoch.
    fn start_standalone(&mut self, n: usize, now: Millis) -> Checked {
        let g = &mut self.proposals;
        if !g.servers[n].is_standalone {
            return Ok(());
        }
        let end = g.servers[n].logged;
        let epoch = g.zxid(end).epoch();
        order::established(g, n, epoch, g.zxid(end))?;
        g.leaders.insert(epoch, n);
        g.forget_after(end);
        // The checks take epoch 0 to mean that a server is not synchronised.
        let s = &mut g.servers[n];
        (s.synced_epoch, s.leading_since) = (s.accepted.max(1), Some(now));
        self.commit(end)
    }

    fn replaced(&mut self, n: usize, zxid: Zxid, digest: u64) -> Checked {
        let g = &mut self.proposals;
        let at = log::replaced(g, n, zxid)?;
        order::replaced(g, n, at, digest)?;
        let s = &mut g.servers[n];
        s.writing = None;
        if s.role != Role::Recovering {
            s.logged = at;
            s.snapshot = true;
        }
        Ok(())
    }

    fn recovered(&mut self, n: usize, event: &Event) -> Checked {
        let Event::Recovered { last_logged, applied, accepted_epoch, current_epoch, health } = event else {
            return Ok(());
        };
        let g = &mut self.proposals;
        inherited::known(g, n, *last_logged);
        epochs::recovered(g, n, *accepted_epoch, *current_epoch)?;
        log::recovered(g, n, *last_logged, *health, &self.injected)?;
        // The proposals that a standalone server has lost were never sent, so a first leader may reuse their zxids.
        let is_alone = g.leaders.values().all(|leader| *leader == n) && g.contains(g.servers[n].logged, g.tip);
        if std::mem::take(&mut g.servers[n].was_standalone) && is_alone {
            g.forget_after(g.servers[n].logged);
        }
        if *health == Health::Intact && last_logged.epoch() > *current_epoch {
            let second = format!("the log ends at {last_logged}, in a later epoch");
            let first = format!("recovery finds currentEpoch {current_epoch} and reports the disk as intact");
            return broken_by("Z2", first, second, EarlierFact::of(Kind::Logged, n));
        }
        let s = &g.servers[n];
        if g.zxid(s.applied) != *applied {
            let second = format!("the server has applied up to {}", g.zxid(s.applied));
            let earlier = EarlierFact::of(Kind::Applied, n);
            return broken_by("D2", format!("recovery ends with the tree at {applied}"), second, earlier);
        }
        if !g.contains(s.durable, s.applied) {
            let second = format!("the log ends at {last_logged}");
            let earlier = EarlierFact::of(Kind::Durable, n);
            return broken_by("Z13", format!("recovery ends with the tree at {applied}"), second, earlier);
        }
        if *health == Health::Intact {
            let end = s.durable;
            if !g.servers[n].cut {
                epochs::check_epoch_history(g, n, *current_epoch, end)?;
            }
        }
        Ok(())
    }

    /// Checks and records the exit of server `n`'s process.
    fn stopped(&mut self, n: usize, how: &Down<'_>) -> Checked {
        let s = &mut self.proposals.servers[n];
        s.role = Role::Recovering;
        s.synced_epoch = 0;
        s.leading_since = None;
        s.serves = false;
        s.compared = None;
        s.expired.clear();
        // The tree loaded after the restart may be correct again.
        (s.diverged_at, s.unreported_mismatch) = (None, None);
        (s.log_failed, s.writing) = (None, None);
        match how {
            Down::PowerCut | Down::Kill | Down::Halt(Halt::Shutdown) => Ok(()),
            Down::Halt(_) if s.corrupted || s.failing => {
                s.refuses_to_start = s.corrupted && !s.failing;
                let exception = if s.failing { Exception::FailedDisk } else { Exception::CorruptDisk };
                self.proposals.exceptions.allow(exception, true);
                Ok(())
            }
            Down::Halt(halt) => {
                broken("U3", format!("the server halts with {halt:?}"), "no fault has affected its disk".into())
            }
        }
    }

    fn disk(&mut self, n: usize, fault: DiskFault, log: bool, now: Millis) {
        let s = &mut self.proposals.servers[n];
        match fault {
            DiskFault::Lasting => (s.corrupted, s.corrupted_since_start) = (true, true),
            DiskFault::Error | DiskFault::Full => {
                s.failing = true;
                if log && s.role != Role::Recovering {
                    s.log_failed.get_or_insert(now);
                }
            }
            DiskFault::Slow => {}
        }
    }

    fn replied(&mut self, reply: &Reply<'_>) -> Checked {
        if let Some(n) = self.servers.get(&reply.conn) {
            order::check_reply_source(&self.proposals, *n, reply.zxid)?;
        }
        let done = self.clients.replied(reply, &self.model, &mut self.watches)?;
        done.map_or(Ok(()), |zxid| storage::acknowledged(&mut self.proposals, zxid))
    }

    fn check_observation(&mut self, o: &Observation<'_>) -> Checked {
        self.clients.note(&o.what);
        match &o.what {
            Obs::Server { node, event } => self.event(*node, o.time_ms, event),
            Obs::Tree { node, .. } if self.proposals.servers[*node].has_diverged() => Ok(()),
            Obs::Tree { node, tree, at, replaced } => {
                state::tree_changed(&mut self.proposals, *node, &self.model, tree, *at, *replaced)
            }
            Obs::Snapshot { node, zxid, file } => state::snapshot(&self.proposals, *node, &self.model, *zxid, file),
            Obs::Stopped { node, how } => self.stopped(*node, how),
            Obs::Disk { node, fault, log } => {
                self.disk(*node, *fault, *log, o.time_ms);
                Ok(())
            }
            Obs::Voted { node, zxid, epoch } => {
                epochs::vote_sent(&self.proposals, *node, *zxid, *epoch).or_else(|wrong| {
                    // The server may have adopted a corrupted echo of its own vote.
                    let is_corrupt = self.injected.contains(&FaultKind::Corrupt);
                    if self.proposals.exceptions.allow(Exception::CorruptVotes, is_corrupt) {
                        Ok(())
                    } else {
                        Err(wrong)
                    }
                })
            }
            Obs::Unkept { invariant, event, lacks, .. } => {
                broken(invariant, format!("the server reports {event:?}"), (*lacks).to_owned())
            }
            Obs::Unjustified { invariant, happened, rule, .. } => broken(invariant, (*happened).into(), (*rule).into()),
            Obs::Mended { node } => {
                self.proposals.servers[*node].corrupted = false;
                Ok(())
            }
            Obs::Unlinked { node, name, disk } => storage::unlinked(&self.proposals, *node, name, disk),
            Obs::Healed { .. } => {
                self.healed();
                Ok(())
            }
            Obs::Attached { conn, node, session, fresh, address, read_only, .. } => {
                // The session id identifies the server that issued it, regardless of which server answers at this
                // address.
                let issuer =
                    self.proposals.servers.iter().map(|s| s.sid).find(|sid| server_byte(*session) == sid.0 & 0xff);
                let (conn, session, fresh) = (*conn, *session, fresh.then_some(issuer));
                let opened = Opened { conn, session, fresh, address, read_only: *read_only };
                self.servers.insert(conn, *node);
                self.clients.attached(&opened, &self.model, &mut self.watches)
            }
            Obs::Drained { conn, .. } => self.clients.drained(*conn),
            Obs::Left { conn, .. } => {
                self.clients.left(*conn);
                Ok(())
            }
            Obs::Detached { conn, .. } => {
                self.clients.detached(*conn);
                self.servers.remove(conn);
                self.watches.close(*conn);
                Ok(())
            }
            Obs::Asked { conn, xid, request, .. } => {
                let (asked, rules) = ((request.op(), Some(*request), &[][..]), *self.model.rules());
                self.clients.on_request(*conn, *xid, asked, &rules, &mut self.watches)
            }
            Obs::AskedNonsense { conn, xid, op, body, .. } => {
                let rules = *self.model.rules();
                self.clients.on_request(*conn, *xid, (*op, None, body), &rules, &mut self.watches)
            }
            Obs::Replied { conn, xid, request, zxid, err, body, bytes, asked_ms, .. } => {
                let (conn, xid, zxid, err, asked_ms) = (*conn, *xid, *zxid, *err, *asked_ms);
                let (request, body, bytes) = (Some(*request), *body, *bytes);
                let (keeper, now) = (None, o.time_ms);
                self.replied(&Reply { conn, xid, request, zxid, err, body, bytes, keeper, sent_ms: asked_ms, now })
            }
            Obs::RepliedNonsense { conn, xid, zxid, err, bytes, asked_ms, .. } => {
                let (conn, xid, zxid, err, asked_ms) = (*conn, *xid, *zxid, *err, *asked_ms);
                let (request, body, bytes) = (None, None, Some(*bytes));
                let (keeper, now) = (None, o.time_ms);
                self.replied(&Reply { conn, xid, request, zxid, err, body, bytes, keeper, sent_ms: asked_ms, now })
            }
            Obs::AskedKeeper { conn, xid, call, .. } => {
                self.clients.on_keeper_request(*conn, *xid, call, self.model.rules());
                Ok(())
            }
            Obs::RepliedKeeper { conn, xid, call, zxid, err, results, asked_ms, .. } => self.replied(&Reply {
                conn: *conn,
                xid: *xid,
                request: None,
                zxid: *zxid,
                err: *err,
                body: None,
                bytes: None,
                keeper: Some((call, results)),
                sent_ms: *asked_ms,
                now: o.time_ms,
            }),
            Obs::Ponged { conn, zxid, .. } => self.clients.on_ping_reply(*conn, *zxid, &self.model, &mut self.watches),
            Obs::Watch { conn, zxid, kind, path, .. } => {
                self.clients.event(*conn, *zxid, *kind, path, &mut self.watches)
            }
            Obs::Outside { .. } => {
                let backed_up = self.finish_backup();
                let is_reliable = !self.injected.contains(&FaultKind::Replay);
                self.outside = Some(outside::BeyondModel::new(&self.proposals, &self.identities, is_reliable));
                backed_up
            }
            Obs::Cloned { node, of } => {
                self.identities.insert(*node, *of);
                Ok(())
            }
            Obs::Refused { session, is_secret, .. } => {
                self.clients.reply_counts.refused();
                // The client has its password from before a ZooKeeper server joined, and no operator prepared for that.
                let is_unprepared = *is_secret && !self.zookeepers.is_empty();
                if self.proposals.exceptions.allow(Exception::ZooKeeperServer, is_unprepared) {
                    return Ok(());
                }
                self.clients.on_session_expired(*session, &self.model)
            }
            Obs::Intruded { session, .. } => broken(
                "C10",
                format!("a connection with a wrong password is granted session {session}"),
                "a session can only be resumed with its own password".into(),
            ),
            Obs::Malformed { invariant, text, .. } => {
                broken(invariant, (*text).to_owned(), "the client protocol does not allow that".into())
            }
            Obs::Started { node, digests } => {
                let s = &mut self.proposals.servers[*node];
                // An I/O error before the restart no longer justifies a failure: it leaves nothing worse behind than a
                // power loss does.
                (s.corrupted_since_start, s.failing) = (false, false);
                s.was_standalone |= std::mem::take(&mut s.is_standalone);
                s.found = None;
                self.proposals.digests &= *digests;
                Ok(())
            }
            Obs::Standalone { node } => {
                self.proposals.servers[*node].is_standalone = true;
                Ok(())
            }
            Obs::Scaling { sizes } => {
                self.proposals.scale(*sizes);
                Ok(())
            }
            Obs::FoundProposed { node, text } => {
                self.proposals.servers[*node].found = inherited::InheritedConfig::read(text);
                Ok(())
            }
            Obs::Fault(fault) => {
                self.note_fault(fault.kind);
                Ok(())
            }
            Obs::End => self.finish_backup(),
            Obs::Connecting { .. } | Obs::Dialed { .. } | Obs::HungUp { .. } | Obs::ReplyDropped { .. } => Ok(()),
        }
    }

    fn note_fault(&mut self, kind: FaultKind) {
        self.injected.insert(kind);
        // Before the checksums begin, lost or repeated bytes look like changed ones.
        if matches!(kind, FaultKind::Lose | FaultKind::Duplicate) {
            self.injected.insert(FaultKind::Corrupt);
        }
    }

    /// Judges the backup. It relies on the other invariants, so it promises nothing once one of them is violated.
    fn finish_backup(&mut self) -> Checked {
        if self.has_skipped { Ok(()) } else { self.backup.finish(&self.model) }
    }
}

/// Returns the top byte of a session id, which identifies the server that issued it.
fn server_byte(session: SessionId) -> i64 {
    (session.0 as u64 >> 56) as i64
}
