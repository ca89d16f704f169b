//! The learner's steps between NEWLEADER and its ACK (docs/protocol/quorum.md 5.4, step 3). The batches of a long sync
//! take the same steps, up to the log.
//!
//! The order is essential: persist the history, then persist the current epoch, then acknowledge. A server that crashed
//! with the new epoch but without its history could win the next election and discard committed transactions
//! (ZOOKEEPER-4643).

use crate::event::{Event, Lane};
use crate::ids::Zxid;
use crate::mutant::plant;
use crate::wire::packet::kind;
use crate::zab::learner::{Learner, PersistStep, Stage, SyncBase};
use crate::zab::{Ctx, Effect, report_logged};

impl Learner {
    pub(super) fn persist(&mut self, ctx: &mut Ctx<'_>) {
        plant!(ctx.cfg.mutants, CurrentEpochBeforeHistory => if self.writes_epoch_first(ctx) { return });
        let last = ctx.history.last();
        if last.epoch() > ctx.disk.current_epoch() {
            // After a crash, the log may hold a newer epoch than the epoch file. The intent tells recovery that this is
            // expected (ZOOKEEPER-1653).
            self.stage = Stage::Persisting(PersistStep::Intent);
            ctx.disk.write_intent(last.epoch(), ctx.out);
        } else {
            self.install(ctx);
        }
    }

    /// Continues the sync, now that the intent to raise the epoch is durable.
    pub(crate) fn intent_durable(&mut self, ctx: &mut Ctx<'_>) {
        if matches!(self.stage, Stage::Persisting(PersistStep::Intent)) {
            self.install(ctx);
        }
    }

    fn install(&mut self, ctx: &mut Ctx<'_>) {
        if self.has_snapshot_to_install() {
            self.stage = Stage::Persisting(PersistStep::Install);
            self.keep_files(ctx);
            if ctx.history.applied() < ctx.disk.last_logged() {
                // The old log has acknowledged transactions that the snapshot lacks.
                ctx.history.tail().for_each(|record| ctx.disk.incoming_record(record));
                self.batches.on_longer_log_replaced();
            }
            // A ZooKeeper snapshot is fuzzy and may hold later transactions, so its tree digest corresponds to no zxid.
            ctx.disk.incoming_finish(self.leader_runs_quorate().then(|| ctx.tree.digest()), ctx.out);
            plant!(ctx.cfg.mutants, CurrentEpochBeforeSnapshot => ctx.disk.write_current(self.epoch, ctx.out));
        } else {
            self.log_history(ctx);
        }
    }

    /// Continues the sync, now that the received snapshot is installed on disk.
    pub fn installed(&mut self, ctx: &mut Ctx<'_>) {
        if matches!(self.stage, Stage::Persisting(PersistStep::Install)) {
            self.base = SyncBase::Snapshot { installed: true };
            // Recovery trusts the stored branches if the snapshot has a lineage, so that must not overtake new ones.
            let changes_branches = ctx.history.store_provenance(ctx.tree, ctx.disk, ctx.out);
            let lane = if changes_branches { Lane::Log } else { Lane::Bulk };
            if !ctx.history.is_tentative() {
                // Nothing of a sync is applied before it is logged, so the tree is still that of the snapshot.
                let snapshot = (ctx.history.applied(), ctx.tree.digest());
                ctx.disk.write_lineage(lane, snapshot, ctx.history.lineage(), ctx.out);
            }
            if ctx.disk.durable() > ctx.history.applied() {
                // The transactions were installed with the snapshot.
                ctx.history.tail().for_each(|record| report_logged(record, ctx.cfg, ctx.out));
                if ctx.cfg.trace {
                    ctx.out.event(Event::Durable(ctx.disk.durable()));
                }
                if !self.batches.is_last() {
                    return self.batch_durable(ctx);
                }
            }
            self.log_history(ctx);
        }
    }

    fn log_history(&mut self, ctx: &mut Ctx<'_>) {
        if !self.batches.is_last() {
            return self.log_batch(ctx);
        }
        self.batches.on_complete();
        self.store_unlogged_members(ctx);
        plant!(ctx.cfg.mutants, NewLeaderAckedBeforeHistoryIsLogged => return self.write_epoch(ctx));
        if ctx.history.last() > ctx.disk.last_logged() {
            self.log_batch(ctx);
            plant!(ctx.cfg.mutants, NewLeaderAckedWhileHistoryIsLogged => self.write_epoch(ctx));
        } else {
            self.write_epoch(ctx);
        }
    }

    fn write_epoch(&mut self, ctx: &mut Ctx<'_>) {
        plant!(ctx.cfg.mutants, CurrentEpochAfterUpToDate => return self.ack_newleader(ctx));
        if ctx.disk.current_epoch() != self.epoch {
            self.stage = Stage::Persisting(PersistStep::Epoch);
            ctx.disk.write_current(self.epoch, ctx.out);
        } else {
            self.ack_newleader(ctx);
        }
    }

    /// Acknowledges NEWLEADER, now that the current epoch is durable.
    pub(crate) fn epoch_current(&mut self, ctx: &mut Ctx<'_>) {
        if matches!(self.stage, Stage::Persisting(PersistStep::Epoch)) {
            plant!(ctx.cfg.mutants, CurrentEpochBeforeHistory => if ctx.history.last() > ctx.disk.last_logged() {
                return self.log_history(ctx);
            });
            self.ack_newleader(ctx);
        }
    }

    fn ack_newleader(&mut self, ctx: &mut Ctx<'_>) {
        let (last_logged, durable) = (ctx.history.last(), ctx.disk.durable());
        plant!(ctx.cfg.mutants, NewLeaderAckedBeforeHistoryIsLogged => let durable = last_logged);
        plant!(ctx.cfg.mutants, NewLeaderAckedWhileHistoryIsLogged => let durable = last_logged);
        assert!(durable >= last_logged, "the whole history is durable before ACK(NEWLEADER)");
        ctx.disk.synchronised();
        self.stage = Stage::Acked;
        ctx.out.event(Event::NewLeaderAcked { epoch: self.epoch, last_logged });
        ctx.effects.push(Effect::EpochKnown(self.epoch));
        plant!(ctx.cfg.mutants, ProposalAckedBeforeNewLeader => self.ack_durable(ctx));
        self.send(ctx, kind::ACK, Zxid::new(self.epoch, 0), None);
        plant!(ctx.cfg.mutants, AckOfOldEpochCounts => self.ack_durable(ctx));
        // What the sync declared committed needs no ACK (docs/protocol/quorum.md 5.4, step 3).
        self.acked = self.acked.max(self.sync_committed);
        plant!(ctx.cfg.mutants, CommitBehindNewLeaderIsAnError => self.planted.synced = last_logged);
        self.ack_durable(ctx);
        self.resume_processing(ctx);
    }

    /// Continues the sync or acknowledges proposals, now that more of the log is durable.
    pub fn durable(&mut self, ctx: &mut Ctx<'_>) {
        match self.stage {
            Stage::Persisting(PersistStep::Log(last)) if ctx.disk.durable() < last => {}
            Stage::Persisting(PersistStep::Log(_)) if self.batches.is_last() => self.write_epoch(ctx),
            Stage::Persisting(PersistStep::Log(_)) => self.batch_durable(ctx),
            Stage::Acked | Stage::Up => self.ack_durable(ctx),
            _ => {}
        }
        self.update_flow_control(ctx);
    }
}
