//! The deadline by which a healed quorum must recover, and what happens when it is missed.

use quorate_core::event::{DiskOp, Role};

use super::World;
use crate::base::time::Micros;
use crate::check::observe::{Verdict, Violation};
use crate::check::trigger::Exception;
use crate::spec::latency::is_within;
use crate::world::node::Node;

/// The number of ticks allowed for an election. It covers two or three rounds of notifications, one connection timeout,
/// and the timeout of a leader that gets no followers. Most runs need one tick.
const ELECTION_TICKS: i64 = 50;
/// The number of ticks allowed for syncing the learners.
const SYNC_TICKS: i64 = 30;
/// The longest round trip, in ticks, at which no timeout expires without a fault.
pub(super) const SLOWEST_ROUND_TRIP_TICKS: u64 = 3;
/// How often a deadline may restart because the recovery is slow.
const MAX_EXTENSIONS: u32 = 10;

impl World<'_> {
    /// Returns the time after healing by which `invariant` must hold. It does not depend on initLimit, which limits how
    /// long one learner may take for a large snapshot; a healthy majority does not wait for such a learner.
    pub(super) fn deadline(&self, invariant: &str) -> Micros {
        // A follower detects a silent leader after syncLimit, and may then elect a second server that is also silent.
        let silence = 2 * self.spec.timing.sync_limit;
        self.ticks(match (self.settings.generation.has_early_deadlines, invariant) {
            // These runs keep the times at which they get extra recovery, and so their digests.
            (true, "L1") => ELECTION_TICKS + silence,
            (true, "L2") => ELECTION_TICKS + SYNC_TICKS + 2 * silence,
            _ => ELECTION_TICKS + SYNC_TICKS + 3 * silence,
        })
    }

    /// Returns whether more than `bound` has passed since the time `since`.
    pub(super) fn is_overdue(&self, since: Micros, bound: Micros) -> bool {
        let may_be_electing = self.now <= self.leadership.disrupted_at + bound;
        self.now > since + bound && !self.exceptions.allow(Exception::PlannedElection, may_be_electing)
    }

    /// Returns whether the deadline for this invariant has passed.
    pub(super) fn is_late(&self, invariant: &str) -> bool {
        let is_overdue = || self.is_overdue(self.progress.started_at, self.deadline(invariant));
        let silence = self.ticks(2 * self.spec.timing.sync_limit);
        match invariant {
            "L1" | "L2" | "L3" | "J4" => is_overdue(),
            "L4" => self.progress.idle_since.is_some_and(|idle| self.now > idle + silence) && is_overdue(),
            _ => true,
        }
    }

    /// Returns whether a leader or an observer master is reading its disk for a learner, which may take long.
    pub(super) fn is_history_being_read(&self) -> bool {
        let may_feed = |node: &&Node| node.server().is_some_and(|peer| peer.serving() || peer.role() == Role::Leading);
        let mut ops = self.nodes.iter().filter(may_feed).flat_map(|node| &node.lanes).flat_map(|lane| &lane.ops);
        ops.any(|(_, op)| matches!(op, DiskOp::ReadRange(..)))
    }

    /// Returns whether the run's own slow disks or links explain that there is no leader, or that a server lacks one.
    fn is_recovery_slow(&self, invariant: &str) -> bool {
        let (spec, progress) = (self.spec, &self.progress);
        let has_read = progress.history_read_at > progress.started_at;
        let is_syncing = |node: &Node| {
            let lately = self.now.saturating_sub(self.ticks(spec.timing.sync_limit));
            let has_leader =
                node.elected_at <= progress.started_at.max(self.leadership.disrupted_at) + self.deadline("L1");
            has_leader && (self.is_history_being_read() || node.lanes.iter().any(|lane| lane.began > lately))
        };
        let mut behind = progress.healed.iter().filter(|n| !self.serves(**n)).map(|n| &self.nodes[*n]);
        let is_slow = self.verifies_claims() && (has_read || !is_within(spec, SLOWEST_ROUND_TRIP_TICKS));
        (self.settings.generation.has_early_deadlines || !is_within(spec, 1))
            && matches!(invariant, "L1" | "L2")
            && (is_slow || (invariant == "L2" && behind.all(is_syncing)))
    }

    /// Explains why the healed quorum cannot trust enough disks, if so. Servers that manage their own membership are
    /// all healed, and must recover from lost disks without an operator. Corrupt ones may need `members resolve`.
    pub(super) fn untrusted_quorum(&self) -> Option<String> {
        let may_need_operator = self.orchestrator.is_none() || self.nodes.iter().any(|node| node.ground_truth.corrupt);
        self.monitor.check().excuse(&self.progress.healed).filter(|_| may_need_operator)
    }

    /// Ends the run, unless an exception gives the healed quorum more time or more servers.
    pub(super) fn on_missed_deadline(&mut self, mut unmet: Violation) {
        unmet.at_ms = self.monitor.ms();
        let untrusted = self.untrusted_quorum();
        // No leader was required before the servers regained trust in their disks.
        let (doubted_at, since) =
            (self.progress.doubted_at, self.progress.started_at.max(self.leadership.disrupted_at));
        let was_untrusted = matches!(unmet.invariant, "L1" | "L2") && doubted_at > since;
        if self.exceptions.allow(Exception::UntrustedQuorum, untrusted.is_some() || was_untrusted) {
            match untrusted {
                None => self.progress.started_at = doubted_at,
                Some(_) if self.extend_healed_quorum() || self.call_operator() => {}
                Some(why) => return self.excuse(unmet, &why),
            }
            self.relaxations.extra_recovery = true;
        } else if !self.exceptions.allow(Exception::SlowRecovery, self.is_recovery_slow(unmet.invariant)) {
            return self.fail(Verdict::LivenessFailure, unmet);
        } else if self.progress.extensions < MAX_EXTENSIONS {
            self.progress.started_at = self.now;
            self.progress.extensions += 1;
        } else if self.progress.history_read_at > self.progress.started_at {
            // As in ZooKeeper, the operator must raise initLimit.
            return self.excuse(unmet, "reading the history for a follower takes longer than initLimit");
        } else {
            return self.fail(Verdict::LivenessFailure, unmet);
        }
        self.schedule_liveness_check();
    }

    fn excuse(&mut self, mut unmet: Violation, why: &str) {
        unmet.text = format!("{}; inconclusive: {why}", unmet.text);
        self.fail(Verdict::Excused, unmet);
    }
}
