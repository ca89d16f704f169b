//! The learner's safety rules, one function each. The planted bugs (`sim/src/catalogue`) that break a rule are also
//! here, which keeps them out of the protocol code.

use crate::config::{Member, PeerConfig};
use crate::ids::{Epoch, SessionId, Zxid};
use crate::mutant::Planted;
use crate::zab::Ctx;
use crate::zab::learner::state::Implementation;
use crate::zab::learner::{CONNECT_TRIES, Learner, LearnerKind, PersistStep, Stage};

/// Rules for NEWLEADER: persist the history, then the epoch, then acknowledge.
impl Learner {
    /// Returns whether the history is persisted before the current epoch, as it must be (ZOOKEEPER-4643).
    pub(super) fn history_goes_first(&self, ctx: &Ctx<'_>) -> bool {
        self.has_snapshot_to_install() || !ctx.cfg.mutants.has(Planted::CurrentEpochBeforeHistory)
    }

    /// Returns whether part of the history is only in memory and must be logged.
    pub(super) fn history_must_be_logged(&self, ctx: &Ctx<'_>) -> bool {
        ctx.history.last() > ctx.disk.last_logged()
            && !ctx.cfg.mutants.has(Planted::NewLeaderAckedBeforeHistoryIsLogged)
    }

    /// Returns whether the learner waits for the log's fsync before the next step, as it must.
    pub(super) fn log_must_be_durable(&self, ctx: &Ctx<'_>) -> bool {
        !ctx.cfg.mutants.has(Planted::NewLeaderAckedWhileHistoryIsLogged)
    }

    /// Returns whether the current epoch must be written before NEWLEADER is acknowledged.
    pub(super) fn epoch_must_be_written(&self, ctx: &Ctx<'_>) -> bool {
        ctx.disk.current_epoch() != self.epoch && !ctx.cfg.mutants.has(Planted::CurrentEpochAfterUpToDate)
    }

    /// Returns whether NEWLEADER may be acknowledged, which requires the whole history to be durable.
    pub(super) fn may_ack_newleader(&self, ctx: &Ctx<'_>) -> bool {
        ctx.disk.durable() >= ctx.history.last()
            || ctx.cfg.mutants.has(Planted::NewLeaderAckedBeforeHistoryIsLogged)
            || ctx.cfg.mutants.has(Planted::NewLeaderAckedWhileHistoryIsLogged)
    }

    /// Returns the last zxid that needs no ACK, because the sync declared it committed (docs/protocol/quorum.md 5.4,
    /// step 3). The planted bug `AckOfOldEpochCounts` sends those ACKs anyway, as other implementations may, so that
    /// the leader miscounts them.
    pub(super) fn acknowledged_by_sync(&self, ctx: &Ctx<'_>) -> Zxid {
        if ctx.cfg.mutants.has(Planted::AckOfOldEpochCounts) { self.acked } else { self.acked.max(self.sync_committed) }
    }
}

/// Rules for connecting and syncing.
impl Learner {
    /// Returns whether to try connecting again. The elected server may not be listening yet, but one that stays
    /// unreachable cannot lead.
    pub(super) fn may_try_again(&self, ctx: &Ctx<'_>) -> bool {
        self.tries < CONNECT_TRIES + self.extra_tries() || ctx.cfg.mutants.has(Planted::DeadElectedServerAwaitedForever)
    }

    /// Returns the value that ACKEPOCH carries instead of the current epoch if the new epoch was already accepted. The
    /// leader does not count such an ACKEPOCH.
    pub(super) fn uncounted_ack_epoch(ctx: &Ctx<'_>) -> Epoch {
        if ctx.cfg.mutants.has(Planted::NewEpochFromOwnPromiseOnly) { ctx.disk.current_epoch() } else { -1 }
    }

    /// Returns whether a full snapshot is needed because the truncated log does not end at a transaction that the
    /// leader has.
    pub(super) fn needs_snapshot_after_truncation(ok: bool, ctx: &Ctx<'_>) -> bool {
        !ok && !ctx.cfg.mutants.has(Planted::TruncToLastOfLeader)
    }
}

/// Rules for epochs and commits.
impl Learner {
    /// Returns whether to accept the leader's epoch immediately. A voter does if it is newer. A non-voter waits until a
    /// quorum has accepted it (see `on_sync_start`).
    pub(super) fn accepts_epoch_now(&self, ctx: &Ctx<'_>) -> bool {
        self.epoch > ctx.disk.accepted_epoch()
            && (self.duty == LearnerKind::Follower || ctx.cfg.mutants.has(Planted::ObserverPromisesBeforeQuorum))
    }

    /// Returns whether a ZooKeeper leader has started its epoch by completing a reconfiguration that removes or moves
    /// it. Such a leader commits nothing and names no successor, but keeps leading as long as a quorum follows it.
    pub(crate) fn has_deposed_leader(&self, cfg: &PeerConfig) -> bool {
        let changed = cfg.ensemble.as_ref().filter(|own| cfg.features.reconfig && Zxid(own.version).counter() > 0);
        let is_leader =
            |m: &Member| m.sid == self.leader && (m.quorum_list() == self.address || self.master != self.leader);
        self.implementation == Implementation::Other && changed.is_some_and(|own| !own.voters().any(is_leader))
    }

    /// Returns the last zxid that UPTODATE commits. It covers what the sync declared committed, not what was merely
    /// proposed.
    pub(super) fn committed_by_uptodate(&self, ctx: &Ctx<'_>) -> Zxid {
        if ctx.cfg.mutants.has(Planted::UpToDateCommitsEverything) { ctx.history.last() } else { self.sync_committed }
    }

    /// Returns whether a COMMIT is valid, which requires it to name the first uncommitted transaction.
    pub(super) fn may_commit(&self, zxid: Zxid, ctx: &Ctx<'_>) -> bool {
        let gone = ctx.cfg.mutants.has(Planted::CommitBehindNewLeaderIsAnError) && zxid <= self.moved_on;
        ctx.history.next_undecided() == Some(zxid) && !gone
    }

    /// Returns whether `zxid` directly follows the last zxid of the history. An epoch has no gaps.
    pub(super) fn is_next_zxid(&self, zxid: Zxid, ctx: &Ctx<'_>) -> bool {
        let last = ctx.history.last();
        zxid == last.next()
            || (zxid.epoch() > last.epoch() && zxid.counter() == 1)
            || (self.is_observer() && ctx.cfg.mutants.has(Planted::ObserverMissesCommitsBeforeUpToDate))
    }

    /// Returns whether received transactions that were never logged must be discarded when the learner stops
    /// (ZOOKEEPER-5094).
    pub(super) fn must_forget_unlogged(&self, ctx: &Ctx<'_>) -> bool {
        ctx.history.last() > ctx.disk.last_logged()
            && !ctx.cfg.mutants.has(Planted::UnloggedHistorySurvivesInterruptedSync)
    }

    /// Returns whether the tree must be reloaded after an aborted SNAP. It must, because the snapshot never reached the
    /// disk.
    pub(super) fn must_reload_after_abort(&self, ctx: &Ctx<'_>) -> bool {
        !ctx.cfg.mutants.has(Planted::UninstalledSnapshotStaysInMemory) || matches!(self.stage, Stage::Snapshot(..))
    }

    /// Returns whether to act on a REVALIDATE response. Only the last one applies to the session's current connection.
    pub(super) fn accepts_revalidation(&mut self, session: SessionId, ctx: &Ctx<'_>) -> bool {
        self.is_last_response(session) || ctx.cfg.mutants.has(Planted::FirstAnswerAboutSessionCounts)
    }
}

/// Hooks that do nothing unless a planted bug is enabled.
impl Learner {
    pub(super) fn planted_at_newleader(&mut self, ctx: &mut Ctx<'_>) {
        self.stage = Stage::Persisting(PersistStep::Epoch);
        ctx.disk.write_current(self.epoch, ctx.out);
    }

    pub(super) fn planted_at_install(&self, ctx: &mut Ctx<'_>) {
        if ctx.cfg.mutants.has(Planted::CurrentEpochBeforeSnapshot) {
            ctx.disk.write_current(self.epoch, ctx.out);
        }
    }

    pub(super) fn planted_at_accept_epoch(&mut self, ctx: &mut Ctx<'_>) {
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
