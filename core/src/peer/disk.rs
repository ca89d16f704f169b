//! Passes completed disk operations to [`Disk`](crate::disk::Disk), and the resulting events to the current role.

use crate::disk::DiskEvent;
use crate::error::DiskError;
use crate::event::{DiskReply, Event, Outbox};
use crate::ids::{DiskOpId, Now, Zxid};
use crate::peer::apply::Loader;
use crate::peer::{Peer, State};

impl Peer {
    /// Handles a completed disk operation. Returns `false` if the completion needs no further processing.
    pub(super) fn on_disk(
        &mut self,
        now: Now,
        ticket: DiskOpId,
        result: Result<DiskReply, DiskError>,
        out: &mut Outbox,
    ) -> bool {
        if result.is_ok() && self.disk.was_minor(ticket) {
            return false;
        }
        let mut events = core::mem::take(&mut self.buffers.disk_events);
        let mut loader = Loader { tree: &mut self.tree, history: &mut self.history, mutants: self.cfg.mutants };
        self.disk.on_disk(now, ticket, result, &mut loader, out, &mut events);
        for event in events.drain(..) {
            self.on_disk_event(now, event, out);
            if matches!(self.state, State::Stopped) {
                break;
            }
        }
        events.clear();
        self.buffers.disk_events = events;
        if matches!(self.state, State::Recovering) {
            self.replay(now, out);
        }
        if matches!(self.state, State::Settling) {
            self.start_election_when_idle(now, out);
        }
        true
    }

    fn on_disk_event(&mut self, now: Now, event: DiskEvent, out: &mut Outbox) {
        match event {
            DiskEvent::TreeLoaded { exact } => {
                self.fuzzy_until = if exact { Zxid::ZERO } else { Zxid(i64::MAX) };
                out.event(Event::TreeReplaced { zxid: self.history.applied(), digest: self.tree.digest() });
            }
            DiskEvent::Recovered(r) => self.on_recovered(now, &r, out),
            DiskEvent::Durable(zxid) => {
                if self.cfg.trace {
                    out.event(Event::Durable(zxid));
                }
                self.with_leader(now, out, |p, ctx| p.zab.durable(zxid, ctx));
                self.with_learner(now, out, |l, ctx| l.durable(ctx));
            }
            DiskEvent::AcceptedDurable(epoch) => {
                out.event(Event::EpochAccepted(epoch));
                self.with_leader(now, out, |p, ctx| p.zab.epoch_accepted(ctx));
                self.with_learner(now, out, |l, ctx| l.epoch_accepted(ctx));
            }
            DiskEvent::IntentDurable(_) => self.with_learner(now, out, |l, ctx| l.intent_durable(ctx)),
            DiskEvent::CurrentDurable(epoch) => {
                out.event(Event::EpochCurrent(epoch));
                self.with_leader(now, out, |p, ctx| p.zab.epoch_current(ctx));
                self.with_learner(now, out, |l, ctx| l.epoch_current(ctx));
            }
            DiskEvent::Truncated { ok } => match &self.state {
                // A learner that shuts down does not reload, so its truncation ends between roles.
                State::Settling => {
                    let to = self.disk.last_logged();
                    out.event(Event::Truncated(to));
                    self.history.truncate(to);
                }
                _ => self.with_learner(now, out, |l, ctx| l.truncated(ok, ctx)),
            },
            DiskEvent::IncomingProgress => self.with_learner(now, out, |l, ctx| l.incoming_drained(ctx)),
            DiskEvent::Installed(_) => self.with_learner(now, out, |l, ctx| l.installed(ctx)),
            DiskEvent::SnapshotDone { zxid, bytes } => {
                let took_ms = self.walk.take().map_or(0, |w| now.mono_ms - w.since);
                out.event(Event::SnapshotTaken { zxid, bytes, took_ms });
            }
            // `gather` continues the snapshot at the end of this step.
            DiskEvent::SnapshotProgress => {}
            DiskEvent::SnapshotFailed => {
                self.walk = None;
                self.tree.cancel_walk();
            }
            DiskEvent::LogRecords { reader, chunk } => {
                self.with_sync_source(now, out, |zab, ctx| zab.log_records(reader, &chunk, ctx));
            }
            DiskEvent::SnapData { reader, bytes, end } => {
                self.with_sync_source(now, out, |zab, ctx| zab.snapshot_data(reader, bytes, end, ctx));
            }
            DiskEvent::ReaderFailed { reader } => {
                self.with_sync_source(now, out, |zab, ctx| zab.reader_failed(reader, ctx));
            }
            DiskEvent::FsyncTook(ms) => {
                self.front.note_fsync(ms);
                out.event(Event::FsyncTook(ms));
            }
            DiskEvent::Warning(text) => out.event(Event::Warning(text)),
            DiskEvent::Fatal(halt) => self.halt(halt, out),
        }
    }
}
