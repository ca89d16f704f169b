//! Logs and applies a long sync in batches, so that its memory does not depend on its length.
//!
//! Each batch is persisted like the history before the ACK of NEWLEADER, only without the current epoch. A sync that
//! ends early therefore leaves what a crash during that step would leave. A transaction is applied only if it is known
//! to be committed.

use serde::{Deserialize, Serialize};

use crate::event::Event;
use crate::ids::Zxid;
use crate::jute::Reader;
use crate::knob::Knob;
use crate::wire::packet::Packet;
use crate::zab::learner::{Learner, PersistStep, Stage};
use crate::zab::{Ctx, log};

/// A batch takes 1/N of the limit of a learner's send queue.
const BATCH_DIVISOR: usize = 4;
/// The size in bytes of a batch with [`Knob::TinySyncBatches`].
const TINY_BATCH_BYTES: usize = 512;

/// The progress of a learner through the batches of its sync.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Batches {
    /// The size in bytes of the transactions that have arrived since the last batch.
    bytes: usize,
    /// The zxid up to which the leader has announced that its history is committed.
    announced: Zxid,
    /// Whether NEWLEADER has arrived.
    is_last: bool,
    /// Whether a snapshot has replaced a longer log, and the rest of the history has not arrived.
    is_doubtful: bool,
    /// Whether a part of the sync was handed to the tree before UPTODATE.
    has_applied: bool,
}

impl Batches {
    pub(super) const fn begin(&mut self) {
        *self = Self { announced: Zxid::ZERO, bytes: 0, is_last: false, has_applied: false, ..*self };
    }

    pub(super) const fn finish(&mut self) {
        self.is_last = true;
    }

    pub(super) const fn is_last(&self) -> bool {
        self.is_last
    }

    /// Reads the leader's announcement from a PING, if it has one.
    pub(super) fn on_ping(&mut self, p: &Packet<'_>) {
        if let Ok(zxid) = Reader::new(p.data.unwrap_or_default()).i64() {
            self.announced = Zxid(zxid);
        }
    }

    pub(super) const fn on_longer_log_replaced(&mut self) {
        self.is_doubtful = true;
    }

    pub(super) const fn on_complete(&mut self) {
        self.is_doubtful = false;
    }

    /// Returns whether the disk is recorded as doubtful. If the sync ends now, recovery must run again to report that.
    pub(super) const fn is_doubtful(&self) -> bool {
        self.is_doubtful
    }
}

impl Learner {
    /// Returns whether this learner is applying its sync before UPTODATE.
    pub(crate) const fn applies_batches(&self) -> bool {
        self.batches.has_applied && !self.is_synced()
    }

    /// Counts a transaction of the sync, and persists the batch if it is full.
    pub(super) fn add_to_batch(&mut self, p: &Packet<'_>, ctx: &mut Ctx<'_>) {
        self.batches.bytes += p.data.map_or(0, <[u8]>::len);
        let is_full = self.batches.bytes > ctx.cfg.limits.learner_queue_bytes / BATCH_DIVISOR;
        let is_early = !is_full && self.batches.bytes > TINY_BATCH_BYTES && ctx.cfg.knobs.has(Knob::TinySyncBatches);
        if (is_full || is_early) && (!self.has_snapshot_to_install() || self.may_install(ctx)) {
            if is_early {
                ctx.out.event(Event::KnobUsed(Knob::TinySyncBatches));
            }
            self.batches.bytes = 0;
            self.persist(ctx);
        }
    }

    /// Returns whether the snapshot may replace the files before NEWLEADER. The history so far must reach the end of the
    /// old log, and it must be too late to refuse the leader for a history that is too short.
    fn may_install(&self, ctx: &Ctx<'_>) -> bool {
        ctx.history.last() >= ctx.disk.last_logged() && self.accepts_end(ctx.history.last())
    }

    pub(super) fn log_batch(&mut self, ctx: &mut Ctx<'_>) {
        for record in ctx.history.after(ctx.disk.last_logged().max(ctx.history.floor())) {
            log(record, ctx.cfg, ctx.disk, ctx.out);
            if ctx.cfg.knobs.has(Knob::TinySyncBatches) {
                // The first record gets a write of its own, so the batch becomes durable in two steps.
                ctx.disk.flush(ctx.now, ctx.out);
            }
        }
        self.stage = Stage::Persisting(PersistStep::Log(ctx.history.last()));
    }

    /// Commits what is certain of a batch, now that it is durable, and continues the sync.
    pub(super) fn batch_durable(&mut self, ctx: &mut Ctx<'_>) {
        // Only an established leader proposes, and its COMMITs are final.
        let is_established = ctx.history.last().epoch() == self.epoch;
        let certain = if is_established { self.sync_committed } else { self.batches.announced };
        ctx.history.commit_to(self.sync_committed.min(certain));
        self.batches.has_applied = true;
        self.stage = Stage::History;
        self.resume_processing(ctx);
    }
}
