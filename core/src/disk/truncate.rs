//! Truncates the log after the last transaction shared with the leader, for a TRUNC sync (docs/protocol/quorum.md 15:
//! ZOOKEEPER-4837, TRUNC durability, TRUNC to an absent zxid).
//!
//! The remaining history must be loadable. Before anything is removed, a snapshot at or before the target zxid is
//! verified, and the log from there to the target is read. If no such snapshot exists, nothing is truncated, and the
//! server counts as damaged until it receives a full snapshot.

use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::disk::conclude::{record_truncation, truncation_steps};
use crate::disk::epochs::write_state;
use crate::disk::files::LogPosition;
use crate::disk::io::{Io, Task, TaskOutcome};
use crate::disk::owner::FileJob;
use crate::disk::stream::{Stream, StreamEvent};
use crate::disk::watermark::Mark;
use crate::disk::{Disk, DiskEvent};
use crate::error::DiskError;
use crate::event::{Dir, DiskOp, DiskReply, Outbox};
use crate::ids::{DiskOpId, Zxid};
use crate::mutant::plant;
use crate::wire::snapshot::{FileDecoder, NullSink};
use crate::wire::txnlog::{PAYLOAD_MAX, ScanResult, Scanner};

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Step {
    /// The truncation is waiting for in-flight log writes to finish.
    Waiting,
    /// The snapshot with this index is being verified.
    Verify(usize, Stream, Box<FileDecoder>),
    /// The log file with this index is being read.
    Scan(usize, Stream, Scanner),
    /// The truncation is being written to disk.
    Writing,
}

/// A log truncation in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Truncation {
    to: Zxid,
    step: Step,
    /// The zxid of the snapshot from which the remaining log is replayed.
    base: Zxid,
    /// The zxid of the last record that remains.
    last: Zxid,
    /// The position at which the log ends after the truncation.
    end: Option<LogPosition>,
    sum: u32,
}

impl Truncation {
    /// Returns whether the truncation has yet to start.
    pub(super) fn is_waiting(&self) -> bool {
        matches!(self.step, Step::Waiting)
    }
}

impl Disk {
    /// Truncates the log after `to`, and removes every snapshot that may contain later transactions.
    /// [`DiskEvent::Truncated`] follows.
    pub fn truncate(&mut self, to: Zxid, out: &mut Outbox) {
        if self.dead {
            return;
        }
        assert!(self.cut.is_none(), "only one truncation may run at a time");
        if self.own.is_above(to) {
            self.with_io(out, Self::fail_local_snapshot);
        }
        self.with_io(out, |disk, io| disk.make_way_for(FileJob::Truncation, io));
        self.with_io(out, Self::record_damage);
        self.cut = Some(Truncation { to, step: Step::Waiting, base: Zxid::ZERO, last: Zxid::ZERO, end: None, sum: 0 });
        self.with_io(out, Self::continue_truncation);
    }

    /// Starts a waiting truncation once the log is idle.
    pub(super) fn continue_truncation(&mut self, io: &mut Io<'_>) {
        if self.cut.as_ref().is_some_and(Truncation::is_waiting) && self.may_rewrite(FileJob::Truncation) {
            let newest = self.files.snaps.len();
            self.choose_base(newest, io);
        }
    }

    /// Looks for the newest snapshot, at an index less than `below`, that contains no transaction after the target
    /// zxid.
    fn choose_base(&mut self, below: usize, io: &mut Io<'_>) {
        let Some(cut) = &mut self.cut else { return };
        let to = cut.to;
        let Some(i) = self.files.snaps[..below].iter().rposition(|s| s.zxid <= to && s.end <= to) else {
            // Without a suitable snapshot, the log can be truncated only if it starts at zxid 0.
            if self.state.fresh {
                cut.base = Zxid::ZERO;
                self.scan_for_truncation(Zxid::ZERO, io);
            } else {
                self.refuse_truncation(io);
            }
            return;
        };
        let snap = &self.files.snaps[i];
        if snap.trusted {
            self.try_base(i, io);
            return;
        }
        let (name, length) = (snap.name.clone(), snap.length());
        let mut stream = Stream::new(self.files.next_stream(), name, 0, length, self.cfg.storage.chunk_bytes);
        stream.pump(io);
        cut.step = Step::Verify(i, stream, Box::new(FileDecoder::new()));
    }

    /// Continues from the verified snapshot at index `i`, or looks for an older one if it may contain too much.
    fn try_base(&mut self, i: usize, io: &mut Io<'_>) {
        let Some(cut) = &self.cut else { return };
        let snap = &mut self.files.snaps[i];
        if !snap.bounded {
            snap.end = Zxid(i64::MAX);
        }
        if snap.end > cut.to {
            self.choose_base(i, io);
        } else {
            let base = snap.zxid;
            self.scan_for_truncation(base, io);
        }
    }

    fn scan_for_truncation(&mut self, base: Zxid, io: &mut Io<'_>) {
        let Some(cut) = &mut self.cut else { return };
        cut.base = base;
        cut.last = base;
        let from = self.files.log_from(base);
        cut.end = Some(LogPosition { file: from, at: 0 });
        self.scan_truncation_file(from, io);
    }

    fn scan_truncation_file(&mut self, i: usize, io: &mut Io<'_>) {
        let Some(cut) = &mut self.cut else { return };
        match self.files.logs.get(i) {
            Some(file) if file.first <= cut.to => {
                let (name, end) = (file.name.clone(), file.end);
                let mut stream =
                    Stream::new(self.files.next_stream(), name, 0, Some(end), self.cfg.storage.chunk_bytes);
                stream.pump(io);
                cut.step = Step::Scan(i, stream, Scanner::new(PAYLOAD_MAX));
            }
            _ => self.write_truncation(io),
        }
    }

    /// Handles a completed read if it belongs to the truncation. Returns whether it did.
    pub(super) fn on_truncation_read(
        &mut self,
        ticket: DiskOpId,
        id: u64,
        result: &Result<DiskReply, DiskError>,
        io: &mut Io<'_>,
    ) -> bool {
        let Some(Truncation { step: Step::Verify(_, stream, _) | Step::Scan(_, stream, _), .. }) = &mut self.cut else {
            return false;
        };
        if !stream.owns(id) {
            return false;
        }
        let mut event = stream.on_reply(ticket, super::into_bytes(result.clone()), io);
        while !matches!(event, StreamEvent::Wait) {
            self.on_truncation_chunk(event, io);
            match &mut self.cut {
                Some(Truncation { step: Step::Verify(_, stream, _) | Step::Scan(_, stream, _), .. })
                    if stream.owns(id) =>
                {
                    event = stream.poll(io);
                }
                _ => break,
            }
        }
        true
    }

    fn on_truncation_chunk(&mut self, event: StreamEvent, io: &mut Io<'_>) {
        let Some(cut) = &mut self.cut else { return };
        match &mut cut.step {
            Step::Verify(i, _, decoder) => {
                let i = *i;
                let verified = match event {
                    StreamEvent::Bytes(bytes, end) => match decoder.feed(&bytes, &mut NullSink) {
                        Ok(()) if !end => return,
                        Ok(()) => core::mem::take(&mut **decoder).finish().ok(),
                        Err(_) => None,
                    },
                    _ => None,
                };
                let Some(trailer) = verified else {
                    self.choose_base(i, io);
                    return;
                };
                self.files.snaps[i].note_trailer(&trailer);
                self.try_base(i, io);
            }
            Step::Scan(i, _, scanner) => {
                let i = *i;
                let StreamEvent::Bytes(bytes, eof) = event else {
                    self.refuse_truncation(io);
                    return;
                };
                scanner.feed(bytes);
                loop {
                    match scanner.next(eof) {
                        ScanResult::More => return,
                        ScanResult::End { at } => {
                            cut.end = Some(LogPosition { file: i, at });
                            self.scan_truncation_file(i + 1, io);
                            return;
                        }
                        ScanResult::Broken { .. } => {
                            self.refuse_truncation(io);
                            return;
                        }
                        ScanResult::Record { record, start, .. } if record.zxid > cut.to => {
                            cut.end = Some(LogPosition { file: i, at: start });
                            self.write_truncation(io);
                            return;
                        }
                        ScanResult::Record { record, .. } if record.zxid <= cut.last => {}
                        ScanResult::Record { record, .. } if !record.zxid.follows(cut.last) => {
                            self.refuse_truncation(io);
                            return;
                        }
                        ScanResult::Record { record, end, sum, .. } => {
                            cut.last = record.zxid;
                            cut.end = Some(LogPosition { file: i, at: end });
                            cut.sum = sum;
                        }
                    }
                }
            }
            Step::Waiting | Step::Writing => {}
        }
    }

    /// Performs the truncation: first lowers the watermark and the ends in the state record, then removes the later
    /// snapshots, and finally truncates the log.
    fn write_truncation(&mut self, io: &mut Io<'_>) {
        let Some(cut) = &mut self.cut else { return };
        cut.step = Step::Writing;
        let (to, last, base) = (cut.to, cut.last, cut.base);
        let place = cut.end.unwrap_or(LogPosition::START);
        plant!(self.cfg.mutants, CutTakesOneByteMore =>
            let place = LogPosition { at: place.at.saturating_sub(1), ..place });
        let mark = match self.files.logs.get(place.file) {
            Some(f) if last > base => {
                Mark { file: f.first, zxid: last, offset: place.at, sum: cut.sum, committed: Zxid::ZERO }
            }
            _ => Mark { zxid: last, ..Mark::default() },
        };
        let epoch_start = to.counter() == 0 && self.epochs.current >= to.epoch() && last.epoch() < to.epoch();
        let ok = last == to || epoch_start;
        let keep = self.preserve.take().map(|set| self.preserve_ops(&set, Some(place))).unwrap_or_default();
        let snaps = self.remove_snapshots_after(to);
        self.mark.uncommit(to);
        let mut steps = vec![keep, self.mark.lower(mark)];
        if self.state.ends.last() > last {
            self.state.ends = self.state.ends.up_to(last);
            steps.extend(write_state(&self.state));
        }
        steps.push(snaps);
        steps.extend(truncation_steps(&self.files.logs, place));
        self.tasks.push(Task::new(TaskOutcome::Truncated { last, ok }).steps(steps), io);
        record_truncation(&mut self.files.logs, place);
        self.files.chain = self.files.chain.min(base);
    }

    /// Takes the snapshots that may contain a transaction after `to` out of the inventory, and returns the operations
    /// that remove them.
    fn remove_snapshots_after(&mut self, to: Zxid) -> Vec<DiskOp> {
        plant!(self.cfg.mutants, CutKeepsSnapshotsAboveIt => let to = Zxid(i64::MAX));
        let removed = self.files.snaps.extract_if(.., |s| s.zxid > to || s.end > to);
        removed.map(|s| DiskOp::Unlink(s.name)).chain([DiskOp::FsyncDir(Dir::Data)]).collect()
    }

    /// Refuses a truncation whose result could not be loaded. The server counts as damaged until it receives a full
    /// snapshot.
    fn refuse_truncation(&mut self, io: &mut Io<'_>) {
        let Some(cut) = &mut self.cut else { return };
        cut.step = Step::Writing;
        let text =
            alloc::format!("cannot truncate the log to {}: no valid snapshot and log lead up to that zxid", cut.to);
        self.late.push(DiskEvent::Warning(text));
        self.become_damaged(TaskOutcome::Truncated { last: self.log.last, ok: false }, io);
    }

    /// Completes the truncation once it is durable.
    pub(super) fn on_truncated(&mut self, last: Zxid, ok: bool, events: &mut Vec<DiskEvent>) {
        self.cut = None;
        events.append(&mut self.late);
        events.extend(vec![DiskEvent::Truncated { ok }]);
        plant!(self.cfg.mutants, LogWritesOnAtOldPlaceAfterCut => return self.log.reset_without_closing(last));
        self.log.reset(last);
    }
}
