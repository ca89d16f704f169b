//! Reads log and snapshot files in bounded chunks to sync learners. Files that are being read are not purged.
//!
//! A log reader checks for gaps as it reads (ZOOKEEPER-2846). Zxids cannot show whether records are missing before an
//! epoch change. An epoch change therefore counts as a gap if it precedes the snapshot that recovery loaded, because
//! that part of the log was never verified, or if it follows a file that does not end with a valid record.

mod invariants;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::disk::files::Files;
use crate::disk::io::{Ctx, Io, Job};
use crate::disk::snapwriter::CHECKSUM_RECORD_LEN;
use crate::disk::{Disk, DiskEvent, LogChunk, LogEnd, ReaderId};
use crate::error::DiskError;
use crate::event::{DiskOp, FileName, Lane, Outbox};
use crate::ids::Zxid;
use crate::mutant::{Mutants, plant};
use crate::wire::adler::Adler;
use crate::wire::snapshot::FILE_HEADER_LEN;
use crate::wire::txnlog::{HEADER_LEN, PAYLOAD_MAX, Record, ScanResult, Scanner};

/// A reader of the transaction log.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct LogReader {
    after: Zxid,
    /// Whether `after` is known to be part of this server's history.
    found: bool,
    last: Zxid,
    /// The zxid in the name of the file being read.
    file: Zxid,
    scanner: Scanner,
    at: u64,
    /// Whether the previous file had data after its last valid record.
    torn: bool,
    /// The value of `Files::chain` when the reader was opened. A purge raises that, but keeps the files being read.
    chain: Zxid,
}

/// A reader of a snapshot file.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct SnapReader {
    name: FileName,
    at: u64,
    body_end: u64,
    sum: Adler,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Kind {
    Log(LogReader),
    Snapshot(SnapReader),
}

/// A log or snapshot reader that serves one learner.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Reader {
    kind: Kind,
    busy: bool,
    /// Whether the reader has finished or failed.
    over: bool,
    /// Whether the learner has disconnected, so that the reader continues only to verify the checksum.
    alone: bool,
}

/// The open readers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Readers {
    open: BTreeMap<ReaderId, Reader>,
    /// The id of the most recently opened reader.
    last: u64,
}

/// What a log reader does next.
enum Next {
    /// Read from this file, at this offset, this many bytes.
    Read(FileName, u64, u64),
    /// All durable records have been read.
    End,
    /// The file no longer exists, or the end of the log is unreadable.
    Gone,
}

impl LogReader {
    fn next(&mut self, files: &Files, chunk: u64) -> Next {
        loop {
            let Some(i) = files.logs.iter().position(|f| f.first == self.file) else {
                return if self.file == Zxid::NONE { Next::End } else { Next::Gone };
            };
            let file = &files.logs[i];
            if self.at < file.end {
                return Next::Read(file.name.clone(), self.at, chunk.min(file.end - self.at));
            }
            // Every file ends with a record, unless a corrupt length field (too large, or zero) hides the remaining
            // ones.
            let short = self.scanner.offset() < file.end;
            let Some(next) = files.logs.get(i + 1) else { return if short { Next::Gone } else { Next::End } };
            self.torn |= short;
            self.file = next.first;
            self.at = 0;
            self.scanner = Scanner::new(PAYLOAD_MAX);
        }
    }

    /// Decodes `bytes` into `records`. Returns whether the log has a gap, or an error if the file is corrupt.
    fn take(&mut self, bytes: Bytes, mutants: Mutants, records: &mut Vec<Record>) -> Result<bool, &'static str> {
        self.at += bytes.len() as u64;
        self.scanner.feed(bytes);
        let first = self.file;
        plant!(mutants, LogReaderIgnoresFileName => let first = Zxid(i64::MAX));
        loop {
            match self.scanner.next(false) {
                ScanResult::More => return Ok(false),
                // This is either padding or a tear after which the next file continues. Only a consecutive zxid can
                // prove that nothing is missing.
                ScanResult::End { .. } => {
                    self.at = u64::MAX;
                    return Ok(false);
                }
                ScanResult::Broken { what, .. } => return Err(what),
                // After a misdirected write, valid records of a later epoch would pass for the next ones.
                ScanResult::Record { record, start, .. } if start == HEADER_LEN as u64 && record.zxid > first => {
                    return Err("the first record is newer than the file's name says");
                }
                ScanResult::Record { record, .. } if record.zxid < self.after => {}
                ScanResult::Record { record, .. } if record.zxid == self.after => self.found = true,
                ScanResult::Record { record, .. } if record.zxid <= self.last => {}
                ScanResult::Record { record, .. } => {
                    let unproved = record.zxid.epoch() != self.last.epoch() && (self.last < self.chain || self.torn);
                    let gap = unproved || !record.zxid.follows(self.last);
                    plant!(mutants, LogWithGapBelowSnapshotIsRead => let gap = false);
                    if !self.found || gap {
                        return Ok(true);
                    }
                    self.torn = false;
                    self.last = record.zxid;
                    records.push(record);
                }
            }
        }
    }
}

impl SnapReader {
    /// Returns the offset and length of the next read. The last read includes the checksum.
    fn next(&self, chunk: u64) -> (u64, u64) {
        let left = self.body_end - self.at;
        (self.at, if left <= chunk { left + CHECKSUM_RECORD_LEN } else { chunk })
    }

    /// Processes the next bytes of the file. Returns the part to send and whether it is the last, or `None` after a
    /// short read or a checksum mismatch.
    fn take(&mut self, bytes: &Bytes, requested: u64) -> Option<(Bytes, bool)> {
        if bytes.len() as u64 != requested {
            return None;
        }
        let body = usize::try_from(self.body_end - self.at).unwrap_or(usize::MAX).min(bytes.len());
        self.sum.write(&bytes[..body]);
        let header = usize::try_from((FILE_HEADER_LEN as u64).saturating_sub(self.at)).unwrap_or(0).min(body);
        self.at += body as u64;
        let last = self.at == self.body_end;
        if last && bytes[body..body + 8] != i64::from(self.sum.sum()).to_be_bytes() {
            return None;
        }
        Some((bytes.slice(header..body), last))
    }
}

impl Readers {
    fn add(&mut self, kind: Kind) -> ReaderId {
        self.last += 1;
        let id = ReaderId(self.last);
        self.open.insert(id, Reader { kind, busy: false, over: false, alone: false });
        id
    }

    /// Closes all readers.
    pub(super) fn clear(&mut self) {
        self.open.clear();
    }

    /// Makes the readers of the logs that begin at or before `zxid` report a gap. Those files are being replaced, and a
    /// new one may get the name of an old one.
    pub(super) fn end_logs_up_to(&mut self, zxid: Zxid) {
        for reader in self.open.values_mut() {
            if let Kind::Log(log) = &mut reader.kind
                && log.file <= zxid
            {
                (log.file, log.found) = (Zxid::NONE, false);
            }
        }
    }

    /// Issues the next read for reader `id`, unless one is already in flight.
    fn advance(&mut self, id: ReaderId, files: &Files, chunk: u64, io: &mut Io<'_>) {
        let Some(reader) = self.open.get_mut(&id).filter(|r| !r.busy && !r.over) else { return };
        reader.busy = true;
        let (name, at, len) = match &mut reader.kind {
            Kind::Snapshot(s) => {
                let (at, len) = s.next(chunk);
                (s.name.clone(), at, len)
            }
            // There is nothing to read, but the result must still arrive as a completion. A directory listing provides
            // one and always succeeds.
            Kind::Log(l) => match l.next(files, chunk) {
                Next::Read(name, at, len) => (name, at, len),
                Next::End | Next::Gone => {
                    io.op(Lane::Bulk, DiskOp::List(crate::event::Dir::Log), Job::Reader(id));
                    return;
                }
            },
        };
        io.op(Lane::Bulk, DiskOp::ReadRange(name, at, len), Job::Reader(id));
    }

    /// Returns the zxid that names the oldest log file still being read.
    pub(super) fn oldest_log(&self) -> Option<Zxid> {
        let file = |r: &Reader| match &r.kind {
            Kind::Log(l) if !r.over => Some(l.file),
            _ => None,
        };
        self.open.values().filter_map(file).min()
    }

    /// Returns whether any reader is reading this snapshot.
    pub(super) fn reads(&self, name: &FileName) -> bool {
        self.open.values().any(|r| matches!(&r.kind, Kind::Snapshot(s) if !r.over && s.name == *name))
    }
}

impl Disk {
    /// Opens a reader for the log records after `after`. The first [`DiskEvent::LogRecords`] arrives automatically, and
    /// each further one after a call to [`Disk::read_next`].
    pub fn open_log(&mut self, after: Zxid, out: &mut Outbox) -> ReaderId {
        let files = &self.files;
        let start = files.logs.partition_point(|f| f.first <= after).saturating_sub(1);
        let file = files.logs.get(start).map_or(Zxid::NONE, |f| f.first);
        // A zxid can be part of this history without a log record: it may be a snapshot's zxid or the start of an
        // epoch.
        let snapshot = files.snaps.iter().any(|s| s.trusted && s.zxid == after);
        let found = after == files.chain || (after > files.chain && (snapshot || after.counter() == 0));
        let scanner = Scanner::new(PAYLOAD_MAX);
        let reader = LogReader { after, found, last: after, file, scanner, at: 0, torn: false, chain: files.chain };
        let id = self.readers.add(Kind::Log(reader));
        self.read_next(id, out);
        id
    }

    /// Opens a reader for the newest valid snapshot, or returns `None` if there is none. A [`DiskEvent::SnapData`]
    /// follows each call to [`Disk::read_next`].
    pub fn open_snapshot(&mut self, _out: &mut Outbox) -> Option<(ReaderId, Zxid)> {
        let snap = self.files.newest_trusted()?;
        let (zxid, name, body_end) = (snap.zxid, snap.name.clone(), snap.body_end);
        let reader = SnapReader { name, at: 0, body_end, sum: Adler::new() };
        Some((self.readers.add(Kind::Snapshot(reader)), zxid))
    }

    /// Requests the reader's next chunk. Does nothing if a read is already in flight.
    pub fn read_next(&mut self, reader: ReaderId, out: &mut Outbox) {
        if !self.dead {
            let mut io = Io { out, jobs: &mut self.jobs };
            let chunk = self.cfg.storage.chunk_bytes.max(1) as u64;
            self.readers.advance(reader, &self.files, chunk, &mut io);
        }
    }

    /// Closes the reader, which allows its files to be purged.
    pub fn close_reader(&mut self, reader: ReaderId) {
        self.readers.open.remove(&reader);
    }

    /// Reads the rest of a snapshot whose learner disconnected mid-transfer, possibly because it received corrupt data.
    /// Only the checksum at the end shows whether the file is intact; if it is not, [`DiskEvent::ReaderFailed`]
    /// follows. At most one such check runs per file.
    pub fn finish_snapshot(&mut self, reader: ReaderId, out: &mut Outbox) {
        let name = |r: &Reader| match &r.kind {
            Kind::Snapshot(s) if !r.over => Some(s.name.clone()),
            _ => None,
        };
        let file = self.readers.open.get(&reader).and_then(name);
        if file.is_none() || self.readers.open.values().any(|r| r.alone && name(r) == file) {
            self.close_reader(reader);
        } else if let Some(r) = self.readers.open.get_mut(&reader) {
            r.alone = true;
            self.read_next(reader, out);
        }
    }

    /// Handles a completed read. `Ok(None)` stands for the placeholder operation of a reader that had nothing left to
    /// read.
    pub(super) fn on_reader_op_done(
        &mut self,
        id: ReaderId,
        result: Result<Option<Bytes>, DiskError>,
        ctx: &mut Ctx<'_>,
    ) {
        let chunk = self.cfg.storage.chunk_bytes.max(1) as u64;
        let Some(reader) = self.readers.open.get_mut(&id) else { return };
        reader.busy = false;
        let Ok(bytes) = result else {
            reader.over = true;
            if let Kind::Snapshot(s) = &reader.kind {
                self.files.distrust(&s.name);
            }
            ctx.events.push(DiskEvent::ReaderFailed { reader: id });
            return;
        };
        match &mut reader.kind {
            Kind::Snapshot(s) => {
                let (_, requested) = s.next(chunk);
                match bytes.and_then(|b| s.take(&b, requested)) {
                    Some((_, end)) if reader.alone => {
                        if end {
                            self.readers.open.remove(&id);
                        } else {
                            self.readers.advance(id, &self.files, chunk, &mut ctx.io);
                        }
                    }
                    Some((bytes, end)) => {
                        reader.over = end;
                        ctx.events.push(DiskEvent::SnapData { reader: id, bytes, end });
                    }
                    None => {
                        reader.over = true;
                        self.files.distrust(&s.name);
                        ctx.events.push(DiskEvent::ReaderFailed { reader: id });
                    }
                }
            }
            Kind::Log(l) => {
                let mut records = Vec::new();
                let taken = match bytes {
                    Some(bytes) => l.take(bytes, self.cfg.mutants, &mut records),
                    None => Ok(false),
                };
                let Ok(gap) = taken else {
                    reader.over = true;
                    ctx.events.push(DiskEvent::ReaderFailed { reader: id });
                    return;
                };
                let ends = match l.next(&self.files, chunk) {
                    _ if gap => LogEnd::Gap,
                    Next::Read(..) => LogEnd::More,
                    Next::End if l.found => LogEnd::Last,
                    Next::End | Next::Gone => LogEnd::Gap,
                };
                if records.is_empty() && ends == LogEnd::More {
                    self.readers.advance(id, &self.files, chunk, &mut ctx.io);
                    return;
                }
                reader.over = ends == LogEnd::Gap;
                ctx.events.push(DiskEvent::LogRecords { reader: id, chunk: LogChunk { records, ends } });
            }
        }
    }
}
