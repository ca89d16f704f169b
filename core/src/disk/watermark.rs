//! The watermark: a separate file that records how far the log is durable, so that recovery can distinguish corruption
//! from a torn tail.
//!
//! The file has two slots. A synced slot is not overwritten until the other slot has been synced with newer contents,
//! so the newest valid slot is correct after any crash.

mod invariants;

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::disk::files::{name, side};
use crate::disk::frame::{frame, unframe};
use crate::disk::io::{Io, Job, MarkJob};
use crate::event::{Dir, DiskOp, Lane};
use crate::ids::{Millis, Zxid, earlier};
use crate::jute::Put as _;

/// The minimum interval between two writes of a slot, in ms.
const WRITE_INTERVAL_MS: Millis = 50;
/// The minimum interval between two fsyncs of the watermark, in ms.
const SYNC_INTERVAL_MS: Millis = 1000;
/// On a slow disk, that interval is this many times the duration of an fsync, which competes with those of the log.
const SYNC_INTERVAL_FACTOR: Millis = 8;
/// The longest interval, in ms. By then Linux has written the slot back anyway.
const MAX_SYNC_INTERVAL_MS: Millis = 30_000;
const MAGIC: i32 = 0x5152_574d;
const LEN: usize = 60;
/// The distance between the slots, in bytes. Each slot has its own sector.
const SLOT_STRIDE: u64 = 512;

/// The value of the watermark: the end of the durable part of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Mark {
    /// The zxid in the name of the log file that holds the last durable record.
    pub file: Zxid,
    /// The zxid of the last durable record, or zero if no record is known to be durable.
    pub zxid: Zxid,
    /// The offset at which the last durable record ends in its file.
    pub offset: u64,
    /// The checksum of the last durable record.
    pub sum: u32,
    /// The zxid up to which transactions are known to be committed.
    pub committed: Zxid,
}

fn encode(seq: i64, mark: &Mark) -> Vec<u8> {
    frame(MAGIC, |out| {
        out.put_i64(seq);
        out.put_i64(mark.file.0);
        out.put_i64(mark.zxid.0);
        out.put_i64(mark.offset as i64);
        out.put_i64(i64::from(mark.sum));
        out.put_i64(mark.committed.0);
        out.put_i32(0);
    })
}

/// A valid slot read from the watermark file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Slot {
    /// The sequence number, which is higher in the more recently written slot.
    seq: i64,
    /// The index of the slot in the file: 0 or 1.
    place: usize,
    pub(super) mark: Mark,
}

impl Slot {
    /// Returns whether this is the file's first write, which a process that was killed may not have synced.
    pub(super) const fn is_first(&self) -> bool {
        self.seq == 1
    }
}

fn decode(place: usize, slot: &[u8]) -> Option<Slot> {
    let mut r = unframe(MAGIC, slot.get(..LEN)?)?;
    let seq = r.i64().ok()?;
    let mark = Mark {
        file: Zxid(r.i64().ok()?),
        zxid: Zxid(r.i64().ok()?),
        offset: u64::try_from(r.i64().ok()?).ok()?,
        sum: u32::try_from(r.i64().ok()?).ok()?,
        committed: Zxid(r.i64().ok()?),
    };
    Some(Slot { seq, place, mark })
}

/// Returns the newest valid slot in the file.
pub(super) fn read(bytes: &[u8]) -> Option<Slot> {
    let slots = [decode(0, bytes), bytes.get(SLOT_STRIDE as usize..).and_then(|second| decode(1, second))];
    slots.into_iter().flatten().max_by_key(|slot| slot.seq)
}

/// The watermark writer. It writes lazily and at a limited rate, and acknowledgements never wait for it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Watermark {
    value: Mark,
    seq: i64,
    /// The index of the last synced slot, which must not be overwritten.
    stable: usize,
    exists: bool,
    dirty: bool,
    unsynced: bool,
    in_flight: usize,
    last_write: Option<Millis>,
    last_sync: Option<Millis>,
    /// How long the last fsync took, including its wait in the lane.
    sync_duration_ms: Millis,
    /// Whether an operation has failed since the last write began, so that its slot may be invalid.
    broken: bool,
    /// Whether an operation has failed since a slot last became durable.
    #[serde(default)]
    is_failing: bool,
    /// Whether the file is missing or corrupt, so that it must be created again before it is written.
    pub(super) is_lost: bool,
}

impl Watermark {
    /// Resets the writer after recovery. `found` is the newest valid slot, and `exists` is whether the file exists.
    pub(super) fn reset(&mut self, found: Option<Slot>, exists: bool) {
        let Slot { seq, place, mark } = found.unwrap_or_default();
        *self = Self { value: mark, seq, stable: place, exists, ..Self::default() };
    }
    /// Records that the log is durable up to the given record.
    pub(super) fn advance(&mut self, file: Zxid, zxid: Zxid, offset: u64, sum: u32) {
        self.value = Mark { file, zxid, offset, sum, ..self.value };
        self.dirty = true;
    }
    pub(super) fn committed(&mut self, zxid: Zxid) {
        if zxid > self.value.committed {
            self.value.committed = zxid;
            self.dirty = true;
        }
    }
    /// Lowers the committed zxid because the history after `zxid` is being discarded. Other transactions may reuse
    /// those zxids and must not be mistaken for committed ones.
    pub(super) fn uncommit(&mut self, zxid: Zxid) {
        self.value.committed = self.value.committed.min(zxid);
    }

    pub(super) fn next_deadline(&self) -> Option<Millis> {
        if self.is_lost || self.in_flight > 0 {
            return None;
        }
        let interval = if self.broken { SYNC_INTERVAL_MS } else { WRITE_INTERVAL_MS };
        let write = self.dirty.then(|| self.last_write.map_or(0, |at| at + interval));
        let sync = self.unsynced.then(|| self.last_sync.map_or(0, |at| at + self.sync_interval()));
        earlier(write, sync)
    }

    fn sync_interval(&self) -> Millis {
        (SYNC_INTERVAL_FACTOR * self.sync_duration_ms).clamp(SYNC_INTERVAL_MS, MAX_SYNC_INTERVAL_MS)
    }

    /// Records that the fsync in flight has completed at `now`, and returns how long it took.
    pub(super) fn time_sync(&mut self, now: Millis) -> Millis {
        self.sync_duration_ms = self.last_sync.map_or(0, |at| now - at);
        self.sync_duration_ms
    }

    /// Has a slot written and synced although nothing has changed. An fsync without a write would not reach the disk.
    pub(super) const fn sync_soon(&mut self) {
        (self.dirty, self.sync_duration_ms) = (true, 0);
    }

    fn create(&mut self, ops: &mut Vec<DiskOp>) {
        if core::mem::take(&mut self.is_lost) || !self.exists {
            self.exists = true;
            ops.push(DiskOp::Create(side(name::WATERMARK)));
            ops.push(DiskOp::FsyncDir(Dir::Side));
        }
    }

    fn slot(&mut self, slot: usize) -> DiskOp {
        self.seq += 1;
        DiskOp::WriteAt(side(name::WATERMARK), SLOT_STRIDE * slot as u64, Bytes::from(encode(self.seq, &self.value)))
    }

    /// Issues the write and the fsync, if they are due.
    ///
    /// The fsync runs on the other lane, so that appends do not wait for it. The lanes have no common order, so it is
    /// then never in flight together with a write. A fast disk uses the log's lane rather than wait behind a snapshot.
    pub(super) fn pump(&mut self, now: Millis, is_slow: bool, io: &mut Io<'_>) {
        if self.next_deadline().is_none_or(|at| at > now) {
            return;
        }
        let is_sync_due = self.last_sync.is_none_or(|at| at + self.sync_interval() <= now);
        let uses_bulk_lane = is_slow || io.jobs.is_bulk_lane_idle();
        if uses_bulk_lane && is_sync_due && self.unsynced {
            return self.sync(Lane::Bulk, now, io);
        }
        self.write(now, io);
        if is_sync_due && !uses_bulk_lane {
            self.sync(Lane::Log, now, io);
        }
    }

    /// Makes the value durable without delay, because the server stops. It is not tried again after a failure.
    pub(super) fn finish(&mut self, now: Millis, io: &mut Io<'_>) {
        if !self.is_busy() && !self.is_lost && !self.broken && (self.dirty || self.unsynced) {
            self.write(now, io);
            self.sync(Lane::Log, now, io);
        }
    }

    pub(super) const fn is_busy(&self) -> bool {
        self.in_flight > 0
    }

    fn write(&mut self, now: Millis, io: &mut Io<'_>) {
        let mut ops = Vec::new();
        self.create(&mut ops);
        if self.dirty {
            (self.dirty, self.broken, self.unsynced) = (false, false, true);
            self.last_write = Some(now);
            ops.push(self.slot(1 - self.stable));
        }
        self.in_flight += ops.len();
        for op in ops {
            io.op(Lane::Log, op, Job::Watermark(MarkJob::Write));
        }
    }

    fn sync(&mut self, lane: Lane, now: Millis, io: &mut Io<'_>) {
        (self.last_sync, self.unsynced) = (Some(now), false);
        self.in_flight += 1;
        io.op(lane, DiskOp::Fsync(side(name::WATERMARK)), Job::Watermark(MarkJob::Sync(1 - self.stable)));
    }

    /// Handles the completion of an operation. After a failure, the same slot is written again. Returns `true` on the
    /// first of a series of failures.
    pub(super) fn on_op_done(&mut self, job: MarkJob, ok: bool) -> bool {
        self.in_flight = self.in_flight.saturating_sub(1);
        if !ok && !self.is_lost {
            (self.broken, self.dirty, self.unsynced) = (true, true, false);
            return !core::mem::replace(&mut self.is_failing, true);
        }
        if let (MarkJob::Sync(slot), true) = (job, ok && !self.broken) {
            (self.stable, self.is_failing) = (slot, false);
        }
        false
    }

    /// Returns whether the file must have a valid slot.
    pub(super) const fn is_stored(&self) -> bool {
        self.exists && !self.broken && !self.is_lost && self.in_flight == 0
    }

    /// Returns the operations that durably set both slots to the present value.
    pub(super) fn rewrite(&mut self) -> Vec<DiskOp> {
        self.broken = false;
        self.lower(self.value)
    }

    /// Returns the operations that durably set both slots to `mark`. The watermark must be lowered this way before the
    /// log is truncated.
    pub(super) fn lower(&mut self, mark: Mark) -> Vec<DiskOp> {
        self.value = Mark { committed: self.value.committed, ..mark };
        self.dirty = false;
        let mut ops = Vec::new();
        self.create(&mut ops);
        for slot in [1 - self.stable, self.stable] {
            let op = self.slot(slot);
            ops.push(op);
            ops.push(DiskOp::Fsync(side(name::WATERMARK)));
        }
        // An fsync that is still in flight is harmless, because both slots now hold the same mark.
        ops
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_fsync_delays_the_next_one() {
        for (duration_ms, next) in [(5, 1100), (1000, 8100), (60_000, 30_100)] {
            let mut mark = Watermark { last_sync: Some(100), unsynced: true, ..Watermark::default() };
            mark.time_sync(100 + duration_ms);
            assert_eq!(mark.next_deadline(), Some(next));
        }
    }

    #[test]
    fn a_slot_whose_write_has_failed_is_written_again() {
        let mut mark = Watermark { exists: true, last_write: Some(100), in_flight: 2, ..Watermark::default() };
        assert!(mark.on_op_done(MarkJob::Write, false));
        mark.on_op_done(MarkJob::Sync(1), true);
        assert_eq!((mark.stable, mark.next_deadline()), (0, Some(1100)));
    }

    #[test]
    fn newest_valid_slot_wins() {
        let mark = |n| Mark { file: Zxid(1), zxid: Zxid(n), offset: 99, sum: 7, committed: Zxid(2) };
        let mut file = encode(4, &mark(4));
        file.resize(512, 0);
        assert_eq!(read(&file), Some(Slot { seq: 4, place: 0, mark: mark(4) }));
        file.extend_from_slice(&encode(5, &mark(5)));
        assert_eq!(read(&file), Some(Slot { seq: 5, place: 1, mark: mark(5) }));
        file[512 + 20] ^= 1;
        assert_eq!(read(&file), Some(Slot { seq: 4, place: 0, mark: mark(4) }));
        file[3] ^= 1;
        assert_eq!(read(&file), None);
        assert_eq!(read(&[]), None);
    }
}
