//! The transaction log writer: group commit, preallocation and rolling (docs/protocol/storage.md 2).
//!
//! ```text
//! append* ─► buffer ─flush─► [create, extend] write fsync ─► durable
//! ```
//!
//! Only one group of records is in flight at a time, and the next one accumulates in the meantime. A file is closed
//! only when all of it is durable, so a crash can tear only the newest file.

mod invariants;
#[cfg(feature = "mutants")]
mod planted;

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::cache::Cache;
use crate::disk::epoch_ends::EpochEnds;
use crate::disk::files::{LogFile, log_name};
use crate::disk::io::{Io, Job, LogJob};
use crate::error::DiskError;
use crate::event::{Dir, DiskOp, FileName, Lane};
use crate::ids::{Millis, Zxid};
use crate::wire::txnlog::{self, FRAME_LEN, HEADER_LEN};

/// The maximum capacity in bytes of a buffer that is kept for a later group.
const KEPT_BUFFER_MAX: usize = 1 << 20;

/// The log file that is open for appending.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct ActiveFile {
    name: FileName,
    first: Zxid,
    /// The offset at which the next group is written.
    end: u64,
    /// The length of the file in bytes, including preallocated space.
    allocated: u64,
    /// The offset of the last byte that a check has read. It starts at the header.
    #[serde(default)]
    checked: u64,
}

/// A group of records that is being written and synced.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Group {
    first: Zxid,
    records: Bytes,
    /// The first error of the group's operations.
    error: Option<DiskError>,
    last: Zxid,
    end: u64,
    sum: u32,
    since: Millis,
}

/// A group of records that has become durable.
#[derive(Clone, Copy, Debug)]
pub(super) struct DurableGroup {
    pub(super) file: Zxid,
    pub(super) last: Zxid,
    pub(super) end: u64,
    pub(super) sum: u32,
    pub(super) since: Millis,
}

/// The transaction log writer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Log {
    force_sync: bool,
    prealloc: u64,
    size_limit: u64,
    buffer: Vec<u8>,
    /// The records of the previous group. Their memory becomes the next buffer once the driver has released it.
    #[serde(skip)]
    written: Cache<Bytes>,
    buffered_first: Option<Zxid>,
    buffered_sum: u32,
    /// The zxid of the last appended record.
    pub(super) last: Zxid,
    /// The zxid of the last durable record.
    pub(super) durable: Zxid,
    /// The ends of the epochs before that of `last`.
    pub(super) ends: EpochEnds,
    active: Option<ActiveFile>,
    group: Option<Group>,
    roll: bool,
    #[cfg(feature = "mutants")]
    pub(super) planted: planted::State,
    /// The number of records since the log was last rolled for a snapshot. `bytes` is their total size.
    pub(super) count: u64,
    pub(super) bytes: u64,
}

impl Log {
    pub(super) fn new(storage: &crate::config::Storage) -> Self {
        Self {
            force_sync: storage.force_sync,
            prealloc: storage.prealloc_bytes,
            size_limit: storage.log_size_limit,
            buffer: Vec::new(),
            written: Cache::default(),
            buffered_first: None,
            buffered_sum: 0,
            last: Zxid::ZERO,
            durable: Zxid::ZERO,
            ends: EpochEnds::default(),
            active: None,
            group: None,
            roll: false,
            #[cfg(feature = "mutants")]
            planted: planted::State::default(),
            count: 0,
            bytes: 0,
        }
    }

    /// Sets the end of the log to `last`, all of it durable, after recovery, a truncation or a snapshot installation.
    /// The next record opens a new file.
    pub(super) fn reset(&mut self, last: Zxid) {
        assert!(self.is_idle(), "the log must be idle when its end is reset");
        self.last = last;
        self.durable = last;
        self.ends = self.ends.up_to(last);
        self.active = None;
        self.roll = false;
    }

    pub(super) fn durable_ends(&self) -> EpochEnds {
        self.ends.up_to(self.durable)
    }

    /// Returns whether every appended record is durable.
    pub(super) fn is_idle(&self) -> bool {
        self.group.is_none() && self.buffered_first.is_none()
    }
    /// Returns whether any records are waiting for [`Log::flush`].
    pub(super) fn has_buffered(&self) -> bool {
        self.buffered_first.is_some()
    }

    pub(super) fn append(&mut self, zxid: Zxid, payload: &[u8]) {
        assert!(zxid > self.last, "log zxids must increase: {zxid} appended after {}", self.last);
        if zxid.epoch() != self.last.epoch() {
            self.ends = self.ends.up_to(self.last);
        }
        self.last = zxid;
        self.buffered_first.get_or_insert(zxid);
        self.buffer.reserve(payload.len() + FRAME_LEN);
        self.buffered_sum = txnlog::encode(payload, &mut self.buffer);
        self.count += 1;
        self.bytes += (payload.len() + FRAME_LEN) as u64;
    }

    /// Takes the buffered records. Two buffers take turns, so that a steady load allocates and moves nothing.
    fn take_records(&mut self) -> Bytes {
        let mut next = core::mem::take(&mut *self.written).try_into_mut().unwrap_or_default();
        next.clear();
        let is_kept = self.buffer.capacity() <= KEPT_BUFFER_MAX;
        let records = Bytes::from(core::mem::replace(&mut self.buffer, next.into()));
        if is_kept {
            *self.written = records.clone();
        }
        records
    }

    /// Makes the next group start a new log file.
    pub(super) fn roll(&mut self) {
        self.roll = true;
        self.count = 0;
        self.bytes = 0;
    }

    /// Writes the buffered records as one group, unless a group is already in flight.
    pub(super) fn flush(&mut self, now: Millis, files: &mut Vec<LogFile>, io: &mut Io<'_>) {
        let Some(first) = self.buffered_first.filter(|_| self.group.is_none()) else { return };
        self.buffered_first = None;
        let records = self.take_records();
        let limit = self.size_limit;
        self.roll |= limit > 0 && self.active.as_ref().is_some_and(|a| a.end > limit);
        if core::mem::take(&mut self.roll) {
            self.close(files, io);
        }
        let is_new_file = self.active.is_none();
        if is_new_file {
            self.open(first, files, io);
        }
        let prealloc = self.prealloc;
        let active = self.active.as_mut().expect("a log file was opened above");
        let end = active.end + records.len() as u64;
        if prealloc > 0 && end > active.allocated {
            active.allocated = end.max(active.allocated + prealloc);
            io.op(Lane::Log, DiskOp::Extend(active.name.clone(), active.allocated), Job::Log(LogJob::Extend));
        }
        let write = DiskOp::WriteAt(active.name.clone(), active.end, records.clone());
        active.end = end;
        self.group =
            Some(Group { first, records, error: None, last: self.last, end, sum: self.buffered_sum, since: now });
        if !self.force_sync {
            io.op(Lane::Log, write, Job::Log(LogJob::Group));
            return;
        }
        io.op(Lane::Log, write, Job::Log(LogJob::Step));
        let sync = DiskOp::Fsync(active.name.clone());
        if is_new_file {
            io.op(Lane::Log, sync, Job::Log(LogJob::Step));
            io.op(Lane::Log, DiskOp::FsyncDir(Dir::Log), Job::Log(LogJob::Group));
        } else {
            io.op(Lane::Log, sync, Job::Log(LogJob::Group));
        }
    }

    fn open(&mut self, first: Zxid, files: &mut Vec<LogFile>, io: &mut Io<'_>) {
        let name = log_name(first);
        let end = HEADER_LEN as u64;
        io.op(Lane::Log, DiskOp::Create(name.clone()), Job::Log(LogJob::Step));
        let header = Bytes::copy_from_slice(&txnlog::file_header());
        io.op(Lane::Log, DiskOp::WriteAt(name.clone(), 0, header), Job::Log(LogJob::Step));
        files.retain(|f| f.first < first);
        files.push(LogFile { name: name.clone(), first, end });
        self.active = Some(ActiveFile { name, first, end, allocated: end, checked: 0 });
    }

    /// Closes the active file and releases the preallocated space after its data.
    fn close(&mut self, files: &mut [LogFile], io: &mut Io<'_>) {
        let Some(active) = self.active.take() else { return };
        if let Some(file) = files.iter_mut().find(|f| f.first == active.first) {
            file.end = active.end;
        }
        if active.allocated > active.end {
            io.op(Lane::Log, DiskOp::Truncate(active.name, active.end), Job::Unawaited);
        }
    }

    /// Truncates the group whose write has failed, so that the next start does not find half of it at the end of the
    /// log. The group was never acknowledged. This is the server's last action before it stops; if it fails too,
    /// recovery truncates the tail.
    pub(super) fn discard_failed_group(&self, files: &[LogFile], io: &mut Io<'_>) {
        let Some(active) = &self.active else { return };
        if let Some(file) = files.iter().rev().find(|f| f.first == active.first) {
            io.op(Lane::Log, DiskOp::Truncate(active.name.clone(), file.end), Job::Unawaited);
            io.op(Lane::Log, DiskOp::Fsync(active.name.clone()), Job::Unawaited);
        }
    }

    /// Records that an operation of the group in flight has failed.
    pub(super) fn fail_group(&mut self, error: DiskError) {
        if let Some(group) = &mut self.group {
            group.error.get_or_insert(error);
        }
    }

    /// If the group that has just ended has failed, buffers its records again for a new file, and returns the error.
    pub(super) fn take_back_failed_group(&mut self, files: &mut Vec<LogFile>) -> Option<DiskError> {
        let group = self.group.take_if(|group| group.error.is_some())?;
        if self.buffered_first.replace(group.first).is_none() {
            self.buffered_sum = group.sum;
        }
        self.buffer.splice(..0, group.records);
        self.active = None;
        files.retain(|file| file.first < group.first);
        group.error
    }

    /// Stops appending to the open file if it begins at or before `zxid`, because it is being removed.
    pub(super) fn forget_file_up_to(&mut self, zxid: Zxid) {
        self.active.take_if(|active| active.first <= zxid);
    }

    pub(super) fn is_open(&self, file: &FileName) -> bool {
        self.padding_start(file).is_some()
    }

    /// Returns the offset up to which this file has been passed to the disk, if it is the open one.
    pub(super) fn padding_start(&self, file: &FileName) -> Option<u64> {
        self.active.as_ref().filter(|active| active.name == *file).map(|active| active.end)
    }

    /// Notes that a check reads this offset of a file. If that is the open one, returns what the previous check read.
    pub(super) fn note_check(&mut self, file: &FileName, at: u64) -> Option<u64> {
        let active = self.active.as_mut().filter(|active| active.name == *file)?;
        Some(core::mem::replace(&mut active.checked, at))
    }

    /// Returns the zxid of the last record that has been passed to the disk.
    pub(super) fn written(&self) -> Zxid {
        self.group.as_ref().map_or(self.durable, |group| group.last)
    }

    /// Returns when the group in flight was issued, in monotonic ms.
    pub(super) fn writing_since(&self) -> Option<Millis> {
        self.group.as_ref().map(|group| group.since)
    }

    /// Marks the group in flight as durable and returns its position in the log.
    pub(super) fn complete_group(&mut self, files: &mut [LogFile]) -> DurableGroup {
        let group = self.group.take().expect("a group must be in flight");
        let active = self.active.as_ref().expect("a group in flight must have an active file");
        if let Some(file) = files.iter_mut().rev().find(|f| f.first == active.first) {
            file.end = group.end;
        }
        assert!(group.last > self.durable, "the durable zxid must increase");
        self.durable = group.last;
        DurableGroup { file: active.first, last: group.last, end: group.end, sum: group.sum, since: group.since }
    }
}
