//! Passes completed disk operations to [`Disk`](crate::disk::Disk), and the resulting events to the current role.

use crate::disk::{DiskEvent, FileStatus};
use crate::error::DiskError;
use crate::event::{DiskReply, Event, Outbox};
use crate::ids::{DiskOpId, Millis, Now, Zxid};
use crate::peer::apply::Loader;
use crate::peer::{Peer, Replica, State};
use crate::zab::Ctx;

impl Peer {
    /// Returns when this server has last verified its files, and what it has repaired.
    #[doc(hidden)]
    pub fn file_status(&self) -> FileStatus {
        self.replica.disk.file_status()
    }

    /// Returns whether a restart might not recover what this server has in memory.
    #[doc(hidden)]
    pub const fn needs_repair(&self) -> bool {
        self.replica.disk.needs_repair()
    }

    /// Returns whether the disk is slow at the time `now`, in ms of the monotonic clock.
    #[doc(hidden)]
    pub fn has_slow_disk(&self, now: Millis) -> bool {
        self.replica.disk.is_slow(now)
    }

    /// Handles a completed disk operation. Returns `false` if the completion needs no further processing.
    pub(super) fn on_disk(
        &mut self,
        now: Now,
        ticket: DiskOpId,
        result: Result<DiskReply, DiskError>,
        out: &mut Outbox,
    ) -> bool {
        self.replica.disk.time_watermark(ticket, now);
        if result.is_ok() && !self.is_flushing() && self.replica.disk.was_minor(ticket) {
            return false;
        }
        let mut events = core::mem::take(&mut self.buffers.disk_events);
        let Replica { cfg, disk, tree, history, longest_request, .. } = &mut self.replica;
        let mut loader = Loader { tree, history, longest_request, mutants: cfg.mutants };
        disk.on_disk(now, ticket, result, &mut loader, out, &mut events);
        for event in events.drain(..) {
            self.on_disk_event(now, event, out);
            if self.state.is_stopped() {
                break;
            }
        }
        events.clear();
        self.buffers.disk_events = events;
        if self.state.is_recovering() {
            self.replay(now, out);
        }
        if self.state.is_settling() {
            self.start_election_when_idle(now, out);
        }
        true
    }

    fn on_disk_event(&mut self, now: Now, event: DiskEvent, out: &mut Outbox) {
        let Self { state, replica, .. } = self;
        if matches!(event, DiskEvent::Recovered(_) | DiskEvent::Installed(_)) {
            replica.warn_about_long_requests(out);
        }
        match event {
            DiskEvent::TreeLoaded { exact } => {
                replica.fuzzy_until = if exact { Zxid::ZERO } else { Zxid(i64::MAX) };
                out.event(Event::TreeReplaced { zxid: replica.history.applied(), digest: replica.tree.digest() });
            }
            DiskEvent::Recovered(r) => self.on_recovered(now, &r, out),
            DiskEvent::SnapshotDone { zxid, bytes } => {
                let took_ms = replica.snapshot.take().map_or(0, |job| now.mono_ms - job.since);
                out.event(Event::SnapshotTaken { zxid, bytes, took_ms });
            }
            // `gather` continues the snapshot at the end of this step.
            DiskEvent::SnapshotProgress => replica.snapshot.iter_mut().for_each(|job| job.stalls_at = None),
            DiskEvent::SnapshotFailed => replica.forget_snapshot(),
            DiskEvent::FsyncTook(ms) => {
                self.clients.front.note_fsync(ms);
                out.event(Event::FsyncTook(ms));
            }
            DiskEvent::Warning(text) => out.event(Event::Warning(text)),
            DiskEvent::Error(text) => out.event(Event::Error(text)),
            DiskEvent::Fatal(halt) => self.halt(halt, out),
            DiskEvent::Durable(zxid) => {
                state.on_written(&event, &mut replica.ctx(now, out));
                // A follower acknowledges from the window, so that is trimmed last.
                replica.history.durable_to(zxid);
                self.clients.complete_own_syncs(&replica.history);
            }
            DiskEvent::AcceptedDurable(_)
            | DiskEvent::IntentDurable(_)
            | DiskEvent::CurrentDurable(_)
            | DiskEvent::Truncated { .. }
            | DiskEvent::IncomingProgress
            | DiskEvent::Installed(_) => state.on_written(&event, &mut replica.ctx(now, out)),
            DiskEvent::LogRecords { reader, chunk } => {
                if let Some(zab) = state.sync_source_mut() {
                    zab.log_records(reader, &chunk, &mut replica.ctx(now, out));
                }
            }
            DiskEvent::SnapData { reader, bytes, end } => {
                if let Some(zab) = state.sync_source_mut() {
                    zab.snapshot_data(reader, bytes, end, &mut replica.ctx(now, out));
                }
            }
            DiskEvent::ReaderFailed { reader } => {
                if let Some(zab) = state.sync_source_mut() {
                    zab.reader_failed(reader, &mut replica.ctx(now, out));
                }
            }
        }
    }
}

impl State {
    /// Reports a completed write, and passes it to the role that waits for it.
    #[inline]
    fn on_written(&mut self, event: &DiskEvent, ctx: &mut Ctx<'_>) {
        match *event {
            DiskEvent::Durable(zxid) if ctx.cfg.trace => ctx.out.event(Event::Durable(zxid)),
            DiskEvent::AcceptedDurable(epoch) => ctx.out.event(Event::EpochAccepted(epoch)),
            DiskEvent::CurrentDurable(epoch) => ctx.out.event(Event::EpochCurrent(epoch)),
            _ => {}
        }
        match (self, event) {
            (Self::Leading(leader), DiskEvent::Durable(zxid)) => leader.zab.durable(*zxid, ctx),
            (Self::Leading(leader), DiskEvent::AcceptedDurable(_)) => leader.zab.epoch_accepted(ctx),
            (Self::Leading(leader), DiskEvent::CurrentDurable(_)) => leader.zab.epoch_current(ctx),
            (Self::Following(learner), DiskEvent::Durable(_)) => learner.durable(ctx),
            (Self::Following(learner), DiskEvent::AcceptedDurable(_)) => learner.epoch_accepted(ctx),
            (Self::Following(learner), DiskEvent::IntentDurable(_)) => learner.intent_durable(ctx),
            (Self::Following(learner), DiskEvent::CurrentDurable(_)) => learner.epoch_current(ctx),
            (Self::Following(learner), DiskEvent::Truncated { ok }) => learner.truncated(*ok, ctx),
            (Self::Following(learner), DiskEvent::IncomingProgress) => learner.incoming_drained(ctx),
            (Self::Following(learner), DiskEvent::Installed(_)) => learner.installed(ctx),
            // A learner that shuts down does not reload, so its truncation ends between roles.
            (Self::Settling, DiskEvent::Truncated { .. }) => {
                let to = ctx.disk.last_logged();
                ctx.out.event(Event::Truncated(to));
                ctx.history.truncate(to);
            }
            _ => {}
        }
    }
}
