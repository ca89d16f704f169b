//! The deadlines by which a healed quorum must recover and tidy up, and what happens when one is missed. The run's
//! `Check` knows which conditions are still unmet.

mod leftovers;

use quorate_core::event::{Health, Role};
use quorate_core::ids::Sid;
use quorate_core::peer::Peer;
use quorate_core::quorum::Tally;

use super::join::unresized;
use super::{Findings, Judge};
use crate::base::time::Micros;
use crate::check::fact::{EarlierFact, Kind};
use crate::check::observe::{Verdict, Violation};
use crate::check::trigger::{Exception, Exceptions};
use crate::spec::latency::is_within;
use crate::world::World;
use crate::world::healing::SLOWEST_ROUND_TRIP_TICKS;
use crate::world::hook::{Moment, Ruling};
use crate::world::node::Node;
use leftovers::{find_leak, find_overdue_snapshot, longest_snapshot};

/// The number of ticks allowed for a starting server to read its disk. Reading a slow disk in 64-byte chunks takes long
/// but is still progress.
const RECOVERY_TICKS: i64 = 300;

/// The share of writes, per thousand generated operations, that is enough to expect a write between healing and the L3
/// deadline.
const FREQUENT_WRITES_PERMILLE: u64 = 50;

/// How often a deadline may restart because the recovery is slow.
const MAX_EXTENSIONS: u32 = 10;

/// What is known of the recovery since the quorum was last healed.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    /// The time from which the deadline is measured: when the quorum was healed and had read its disks.
    started_at: Micros,
    /// The number of times that the deadline has restarted because the recovery is slow.
    extensions: u32,
    /// The last time that the healed quorum had no leader and too few trusted disks to elect one.
    doubted_at: Micros,
    /// The last time that a server was seen reading the history for a learner.
    history_read_at: Micros,
    /// Whether the leak checks have passed once, so that only overdue snapshots remain to be checked.
    tidied: bool,
}

impl Judge for Liveness {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, _: &mut Findings) {
        match *moment {
            Moment::Healed => *self = Self { started_at: world.now, ..Self::default() },
            Moment::Restarted | Moment::Resumed => self.started_at = world.now,
            _ => {}
        }
    }
}

impl Liveness {
    /// Rules on the recovery, once per tick.
    pub(super) fn rule(&mut self, world: &World<'_>, exceptions: &Exceptions) -> Ruling {
        let progress = &world.progress;
        let reads = |n: &usize| world.nodes[*n].server().is_some_and(|peer| peer.role() == Role::Recovering);
        if world.now < progress.healed_at + world.ticks(RECOVERY_TICKS) && progress.healed.iter().any(reads) {
            self.started_at = world.now;
        }
        let unmet = world.journal.check().unmet(&progress.healed, writing(world)).or_else(|| unresized(world));
        let is_recovered = unmet.is_none();
        unmet.iter().for_each(|unmet| self.note_reasons(world, unmet.invariant));
        let late = unmet.filter(|unmet| self.is_late(world, unmet.invariant, exceptions));
        if let Some(late) = late.or_else(|| self.unanswered(world, exceptions)) {
            return self.on_missed_deadline(world, late, exceptions);
        }
        match progress.left_at {
            Some(left_at) => self.wind_down(world, left_at, is_recovered, exceptions),
            None if is_recovered && world.done_working() => Ruling::Dismiss,
            None => Ruling::Wait,
        }
    }

    /// Rules at `max_ticks`. A missed deadline is a failure, but an unfinished workload is not.
    pub(super) fn rule_at_limit(&mut self, world: &World<'_>, exceptions: &Exceptions) -> Ruling {
        match world.journal.check().unmet(&world.progress.healed, writing(world)) {
            Some(unmet)
                if world.must_recover() && world.faults.over && self.is_late(world, unmet.invariant, exceptions) =>
            {
                self.on_missed_deadline(world, unmet, exceptions)
            }
            _ => Ruling::End,
        }
    }

    /// Records evidence that may later justify a missed deadline for this invariant.
    fn note_reasons(&mut self, world: &World<'_>, invariant: &str) {
        if invariant == "L1" && untrusted_quorum(world).is_some() {
            self.doubted_at = world.now;
        }
        if world.is_history_being_read() {
            self.history_read_at = world.now;
        }
    }

    /// Ends the run once the clients and their sessions are gone, and the servers have tidied up.
    fn wind_down(&mut self, world: &World<'_>, left_at: Micros, is_recovered: bool, exceptions: &Exceptions) -> Ruling {
        let longest_ms = world.spec.timing.session_ms[1].max(world.spec.settings.restart_session_timeout.unwrap_or(0));
        let timeouts = 2 * longest_ms.unsigned_abs() * 1000;
        let (mut since, mut bound) = (left_at, world.recovery_time() + timeouts);
        let mut unmet = cannot_leave(world);
        if unmet.is_none() && is_recovered {
            if !self.tidied {
                // A new leader grants every session a full timeout.
                since = since.max(world.leadership.established_at);
                unmet = world.journal.check().undead().or_else(|| find_leak(world));
            }
            self.tidied = unmet.is_none();
            if self.tidied {
                unmet = find_overdue_snapshot(world);
                if unmet.is_none() {
                    return Ruling::Settle;
                }
                bound = longest_snapshot(world);
            }
        }
        match unmet.filter(|_| is_overdue(world, since, bound, exceptions)) {
            Some(late) => self.on_missed_deadline(world, late, exceptions),
            None => Ruling::Wait,
        }
    }

    /// Returns an L3 violation if a request on an open connection has had no response for longer than a full recovery
    /// takes.
    fn unanswered(&self, world: &World<'_>, exceptions: &Exceptions) -> Option<Violation> {
        let is_late = |at: &Micros| is_overdue(world, self.started_at.max(*at), world.recovery_time(), exceptions);
        let waits = world.clients.iter().enumerate().filter_map(|(c, client)| Some((c, client.waits_since()?)));
        let (c, at) = waits.chain(world.application_waits()).find(|(_, at)| is_late(at))?;
        let text = format!(
            "client {} has waited for a response since {} ms, although the healed quorum is healthy",
            c + 1,
            at / 1000
        );
        Some(Violation { invariant: "L3", at_ms: 0, node: None, text, earlier: None })
    }

    /// Returns whether the deadline for this invariant has passed.
    fn is_late(&self, world: &World<'_>, invariant: &str, exceptions: &Exceptions) -> bool {
        let has_passed = || is_overdue(world, self.started_at, world.recovery_time(), exceptions);
        let silence = world.ticks(2 * world.spec.timing.sync_limit);
        match invariant {
            "L1" | "L2" | "L3" | "J4" => has_passed(),
            "L4" => world.progress.idle_since.is_some_and(|idle| world.now > idle + silence) && has_passed(),
            _ => true,
        }
    }

    /// Returns whether the run's own slow disks or links can cause a missing leader, or a server without one.
    fn is_recovery_slow(&self, world: &World<'_>, invariant: &str) -> bool {
        let (spec, progress) = (world.spec, &world.progress);
        let has_read = self.history_read_at > self.started_at;
        let is_syncing = |node: &Node| {
            let lately = world.now.saturating_sub(world.ticks(spec.timing.sync_limit));
            let has_leader =
                node.elected_at <= self.started_at.max(world.leadership.disrupted_at) + world.recovery_time();
            has_leader && (world.is_history_being_read() || node.lanes.iter().any(|lane| lane.began > lately))
        };
        let mut behind = progress.healed.iter().filter(|n| !world.serves(**n)).map(|n| &world.nodes[*n]);
        let is_slow = has_read || !is_within(spec, SLOWEST_ROUND_TRIP_TICKS);
        !is_within(spec, 1)
            && matches!(invariant, "L1" | "L2")
            && (is_slow || (invariant == "L2" && behind.all(is_syncing)))
    }

    /// Ends the run, unless an exception gives the healed quorum more time or more servers.
    fn on_missed_deadline(&mut self, world: &World<'_>, mut unmet: Violation, exceptions: &Exceptions) -> Ruling {
        unmet.at_ms = world.journal.ms();
        let untrusted = untrusted_quorum(world);
        // No leader was required before the servers regained trust in their disks.
        let since = self.started_at.max(world.leadership.disrupted_at);
        let was_untrusted = matches!(unmet.invariant, "L1" | "L2") && self.doubted_at > since;
        if exceptions.allow(Exception::UntrustedQuorum, untrusted.is_some() || was_untrusted) {
            if let Some(why) = untrusted {
                return Ruling::Help(excuse(unmet, &why));
            }
            self.started_at = self.doubted_at;
            Ruling::Extend
        } else if !exceptions.allow(Exception::SlowRecovery, self.is_recovery_slow(world, unmet.invariant)) {
            Ruling::Fail(Verdict::LivenessFailure, unmet)
        } else if self.extensions < MAX_EXTENSIONS {
            self.started_at = world.now;
            self.extensions += 1;
            Ruling::Wait
        } else if self.history_read_at > self.started_at {
            // As in ZooKeeper, the operator must raise initLimit.
            let why = "reading the history for a follower takes longer than initLimit";
            Ruling::Fail(Verdict::Excused, excuse(unmet, why))
        } else {
            Ruling::Fail(Verdict::LivenessFailure, unmet)
        }
    }
}

/// Returns whether the healed servers have a leader and are in sync with it.
pub(crate) fn has_recovered(world: &World<'_>) -> bool {
    let unmet = world.journal.check().unmet(&world.progress.healed, false);
    unmet.is_none_or(|unmet| !matches!(unmet.invariant, "L1" | "L2" | "L7"))
}

/// Returns whether a write should complete soon (L3): clients generate writes often, or a listed write is overdue.
fn writing(world: &World<'_>) -> bool {
    let generating = world.work.left > 0 || world.spec.workload.unfinished;
    let overdue = world.now.saturating_sub(world.recovery_time());
    (generating && world.work.writes_permille >= FREQUENT_WRITES_PERMILLE)
        || world.clients.iter().any(|c| c.has_overdue_write(overdue))
}

/// Returns whether more than `bound` has passed since the time `since`.
fn is_overdue(world: &World<'_>, since: Micros, bound: Micros, exceptions: &Exceptions) -> bool {
    let may_be_electing = world.now <= world.leadership.disrupted_at + bound;
    world.now > since + bound && !exceptions.allow(Exception::PlannedElection, may_be_electing)
}

/// Returns an L3 violation if a client is still closing its session.
fn cannot_leave(world: &World<'_>) -> Option<Violation> {
    let waiting = world.clients.iter().position(|c| !c.is_gone())? + 1;
    let text = format!("client {waiting} got no response to closeSession, although the healed quorum is healthy");
    Some(Violation { invariant: "L3", at_ms: 0, node: None, text, earlier: Some(EarlierFact::any(Kind::Healed)) })
}

/// Explains why the healed quorum cannot trust enough disks, if so. Servers that manage their own membership are
/// all healed, and must recover without an operator from lost disks that are no quorum. A disk counts as lost until its
/// server has stored the end of a sync.
fn untrusted_quorum(world: &World<'_>) -> Option<String> {
    let is_unsynced = |it: &Peer| matches!(it.history_status().health, Health::Doubtful | Health::Damaged);
    let has_lost = |node: &Node| node.ground_truth.wiped || node.server().is_some_and(is_unsynced);
    let is_lost = |sid: Sid| world.nodes.get(sid.0 as usize - 1).is_some_and(has_lost);
    let needs_lost_disks = |peer: &Peer| Tally::of(peer.verifier(), is_lost).is_quorum_of_either(peer.verifier());
    // A damaged voter counts for nothing, so one of two stops the ensemble, even if the two are only proposed.
    let has_damage =
        world.nodes.iter().filter_map(Node::server).any(|it| it.history_status().health == Health::Damaged);
    let is_blocked =
        |peer: &Peer| has_damage && !Tally::of(peer.verifier(), |sid| !is_lost(sid)).is_quorum(peer.verifier());
    let needs_operator = |node: &Node| {
        node.ground_truth.corrupt || node.server().is_some_and(|it| needs_lost_disks(it) || is_blocked(it))
    };
    let may_need_operator = world.operators.orchestrator.is_none() || world.nodes.iter().any(needs_operator);
    world.journal.check().excuse(&world.progress.healed).filter(|_| may_need_operator)
}

fn excuse(mut unmet: Violation, why: &str) -> Violation {
    unmet.text = format!("{}; inconclusive: {why}", unmet.text);
    unmet
}
