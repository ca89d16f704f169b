//! Decisions of a learner that ZAB's safety rests on, one predicate each. What a planted bug makes of them (`sim/src/catalogue`) is in
//! here, so that the protocol itself reads straight.

use crate::config::{Member, PeerConfig};
use crate::ids::{Epoch, SessionId, Zxid};
use crate::mutant::Planted;
use crate::zab::Ctx;
use crate::zab::learner::state::Implementation;
use crate::zab::learner::{CONNECT_TRIES, Duty, Learner, Persist, Stage};

/// NEWLEADER: data first, epoch second, ACK third.
impl Learner {
    /// The history is made durable before the current epoch is (ZOOKEEPER-4643).
    pub(super) fn history_goes_first(&self, ctx: &Ctx<'_>) -> bool {
        self.has_snapshot_to_install() || !ctx.cfg.mutants.has(Planted::CurrentEpochBeforeHistory)
    }

    /// History that is only in memory must be logged.
    pub(super) fn history_must_be_logged(&self, ctx: &Ctx<'_>) -> bool {
        ctx.history.last() > ctx.disk.last_logged()
            && !ctx.cfg.mutants.has(Planted::NewLeaderAckedBeforeHistoryIsLogged)
    }

    /// What was just logged must be durable before anything else happens.
    pub(super) fn log_must_be_durable(&self, ctx: &Ctx<'_>) -> bool {
        !ctx.cfg.mutants.has(Planted::NewLeaderAckedWhileHistoryIsLogged)
    }

    /// The current epoch must be written before NEWLEADER is acknowledged.
    pub(super) fn epoch_must_be_written(&self, ctx: &Ctx<'_>) -> bool {
        ctx.disk.current_epoch() != self.epoch && !ctx.cfg.mutants.has(Planted::CurrentEpochAfterUpToDate)
    }

    /// The whole history is durable, so NEWLEADER may be acknowledged.
    pub(super) fn may_ack_newleader(&self, ctx: &Ctx<'_>) -> bool {
        ctx.disk.durable() >= ctx.history.last()
            || ctx.cfg.mutants.has(Planted::NewLeaderAckedBeforeHistoryIsLogged)
            || ctx.cfg.mutants.has(Planted::NewLeaderAckedWhileHistoryIsLogged)
    }

    /// What the synchronisation called committed needs no acknowledgement (docs/protocol/quorum.md 5.4, step 3).
    /// `AckOfOldEpochCounts` sends them all the same, as learners of another implementation may, for its leader to miscount.
    pub(super) fn acknowledged_by_sync(&self, ctx: &Ctx<'_>) -> Zxid {
        if ctx.cfg.mutants.has(Planted::AckOfOldEpochCounts) { self.acked } else { self.acked.max(self.sync_committed) }
    }
}

/// The way to a leader and its history.
impl Learner {
    /// Whoever was elected may still be on its way. One that cannot be reached at all is no leader.
    pub(super) fn may_try_again(&self, ctx: &Ctx<'_>) -> bool {
        self.tries < CONNECT_TRIES + self.more_tries() || ctx.cfg.mutants.has(Planted::DeadElectedServerAwaitedForever)
    }

    /// What ACKEPOCH names in place of the current epoch when this one was promised before: nobody counts such an answer.
    pub(super) fn epoch_promised_before(ctx: &Ctx<'_>) -> Epoch {
        if ctx.cfg.mutants.has(Planted::NewEpochFromOwnPromiseOnly) { ctx.disk.current_epoch() } else { -1 }
    }

    /// What is left of the log must end at a transaction that the leader has too.
    pub(super) fn must_ask_clean_after_cut(ok: bool, ctx: &Ctx<'_>) -> bool {
        !ok && !ctx.cfg.mutants.has(Planted::TruncToLastOfLeader)
    }
}

/// Promises and what is committed.
impl Learner {
    /// A newer epoch is promised at once. Who has no vote promises when a quorum of voters has (see `on_start`).
    pub(super) fn promises_now(&self, ctx: &Ctx<'_>) -> bool {
        self.epoch > ctx.disk.accepted_epoch()
            && (self.duty == Duty::Follower || ctx.cfg.mutants.has(Planted::ObserverPromisesBeforeQuorum))
    }

    /// A leader of Java that begins its term by completing a change which removes or moves it commits nothing, names no successor, and
    /// leads as long as a quorum follows it.
    pub(crate) fn has_deposed_leader(&self, cfg: &PeerConfig) -> bool {
        let changed = cfg.ensemble.as_ref().filter(|own| cfg.features.reconfig && Zxid(own.version).counter() > 0);
        let is_leader = |m: &Member| m.sid == self.leader && (m.quorum == self.address || self.master != self.leader);
        self.implementation == Implementation::Other && changed.is_some_and(|own| !own.voters().any(is_leader))
    }

    /// Everything that UPTODATE commits: what the synchronisation said, not what was merely proposed.
    pub(super) fn committed_by_uptodate(&self, ctx: &Ctx<'_>) -> Zxid {
        if ctx.cfg.mutants.has(Planted::UpToDateCommitsEverything) { ctx.history.last() } else { self.sync_committed }
    }

    /// A COMMIT names the next transaction that is not committed.
    pub(super) fn may_commit(&self, zxid: Zxid, ctx: &Ctx<'_>) -> bool {
        let gone = ctx.cfg.mutants.has(Planted::CommitBehindNewLeaderIsAnError) && zxid <= self.moved_on;
        ctx.history.next_undecided() == Some(zxid) && !gone
    }

    /// A proposal follows the newest one: inside an epoch there is no gap.
    pub(super) fn follows(&self, zxid: Zxid, ctx: &Ctx<'_>) -> bool {
        let last = ctx.history.last();
        zxid == last.next()
            || (zxid.epoch() > last.epoch() && zxid.counter() == 1)
            || (self.is_observer() && ctx.cfg.mutants.has(Planted::ObserverMissesCommitsBeforeUpToDate))
    }

    /// History that was received but never handed to the log is forgotten when the term ends (ZOOKEEPER-5094).
    pub(super) fn must_forget_unlogged(&self, ctx: &Ctx<'_>) -> bool {
        ctx.history.last() > ctx.disk.last_logged()
            && !ctx.cfg.mutants.has(Planted::UnloggedHistorySurvivesInterruptedSync)
    }

    /// The tree of a snapshot that was not installed is not what is on the disk.
    pub(super) fn must_reload_after_abort(&self, ctx: &Ctx<'_>) -> bool {
        !ctx.cfg.mutants.has(Planted::UninstalledSnapshotStaysInMemory) || matches!(self.stage, Stage::Snapshot(..))
    }

    /// Only the answer to the last question about a session is about the connection that it has now.
    pub(super) fn counts_answer(&mut self, session: SessionId, ctx: &Ctx<'_>) -> bool {
        self.is_last_answer(session) || ctx.cfg.mutants.has(Planted::FirstAnswerAboutSessionCounts)
    }
}

/// What planted bugs do that the protocol does not do at all.
impl Learner {
    pub(super) fn planted_at_newleader(&mut self, ctx: &mut Ctx<'_>) {
        self.stage = Stage::Persisting(Persist::Epoch);
        ctx.disk.write_current(self.epoch, ctx.out);
    }

    pub(super) fn planted_at_install(&self, ctx: &mut Ctx<'_>) {
        if ctx.cfg.mutants.has(Planted::CurrentEpochBeforeSnapshot) {
            ctx.disk.write_current(self.epoch, ctx.out);
        }
    }

    pub(super) fn planted_at_promise(&mut self, ctx: &mut Ctx<'_>) {
        if ctx.cfg.mutants.has(Planted::AckEpochBeforeAcceptedEpochIsDurable) {
            self.ack_epoch(ctx.disk.current_epoch(), ctx);
        }
    }

    pub(super) fn planted_at_diff(&self, named: Zxid, ctx: &mut Ctx<'_>) {
        if ctx.cfg.mutants.has(Planted::DiffHeaderCountsAsCommitted) {
            ctx.history.commit_to(named);
        }
    }

    pub(super) fn planted_before_ack(&mut self, ctx: &mut Ctx<'_>) {
        if ctx.cfg.mutants.has(Planted::ProposalAckedBeforeNewLeader) {
            self.ack_durable(ctx);
        }
    }

    pub(super) fn planted_at_uptodate(&self, ctx: &mut Ctx<'_>) {
        if ctx.cfg.mutants.has(Planted::NewLeaderAckedBeforeHistoryIsLogged) {
            self.log_last(ctx);
        }
        if ctx.cfg.mutants.has(Planted::CurrentEpochAfterUpToDate) {
            ctx.disk.write_current(self.epoch, ctx.out);
        }
    }

    pub(super) fn planted_at_end(ctx: &mut Ctx<'_>) {
        if ctx.cfg.mutants.has(Planted::LoggedTailCountsAsApplied) {
            ctx.history.reset(ctx.disk.last_logged());
        }
    }

    pub(super) fn planted_at_proposal(&mut self, zxid: Zxid, ctx: &mut Ctx<'_>) {
        if ctx.cfg.mutants.has(Planted::AckBeforeFsync) && !self.is_observer() {
            self.ack_up_to(zxid, ctx);
        }
    }
}
