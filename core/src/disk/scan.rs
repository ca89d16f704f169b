//! Scans the log files that follow a snapshot, and distinguishes a torn tail from corruption (docs/protocol/storage.md
//! 9 and 10). The scan performs no I/O: it takes bytes and produces records and a verdict.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::disk::epoch_ends::EpochEnds;
use crate::disk::files::{LogPosition, RENAMED};
use crate::disk::watermark::Mark;
use crate::ids::Zxid;
use crate::mutant::{Mutants, plant};
use crate::wire::opcode::Opcode;
use crate::wire::txn::TxnHeader;
use crate::wire::txnlog::{
    self, HEADER_LEN, PAYLOAD_MAX, PayloadSearch, Record, START_LEN, ScanResult, Scanner, TailSearch,
};

/// An invalid region at which a log file's valid records end.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Tear {
    /// The position at which the invalid data starts.
    pub place: LogPosition,
    /// The zxid in the name of the affected file.
    pub(super) first: Zxid,
    /// A description of the problem.
    pub what: String,
    /// Whether a valid record follows in the same file.
    pub(super) within: bool,
    /// Whether the invalid data is only the beginning of one record, which therefore was never acknowledged.
    pub interrupted: bool,
    /// Whether the file is not a log at all; see [`txnlog::is_foreign`].
    foreign: bool,
}

/// The record or file header at which a file's valid records end.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Broken {
    what: String,
    /// The offset at which the record ends according to its length field.
    end: Option<u64>,
    /// Whether no record can begin with these bytes, so that an interrupted write does not explain them.
    is_garbage: bool,
    payload: PayloadSearch,
}

/// The result of scanning the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// The log is intact.
    Whole,
    /// The log has a torn tail after everything known to be durable. It is truncated at the tear.
    Torn(Tear),
    /// Durable data is missing or corrupt. Holds the reason and, if it lies within a file, the end of the valid data.
    Damaged(String, Option<LogPosition>),
}

impl Verdict {
    /// Returns where the valid data ends, if something invalid follows it.
    #[must_use]
    pub const fn valid_end(&self) -> Option<LogPosition> {
        match self {
            Self::Whole => None,
            Self::Torn(tear) => Some(tear.place),
            Self::Damaged(_, place) => *place,
        }
    }
}

/// The parameters of a log scan.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ScanParams {
    /// The zxid of the loaded snapshot. Records up to it are skipped.
    pub(super) base: Zxid,
    /// The watermark, unless ZooKeeper has run on the directory since it was written.
    pub(super) mark: Option<Mark>,
    /// The ends in the state record.
    pub(super) ends: EpochEnds,
    /// The zxids of unreadable snapshots after `base`. An epoch change that skips over one of them may hide a gap.
    pub(super) unread: Vec<Zxid>,
    /// The largest record payload, in bytes, to search for after a corrupt record.
    pub(super) max: usize,
    pub(super) mutants: Mutants,
}

impl ScanParams {
    /// Returns the zxids that are known to have been durable.
    fn durable(&self) -> impl Iterator<Item = Zxid> {
        self.mark.map(|mark| mark.zxid).into_iter().chain(self.ends.0)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Mode {
    Records(Scanner),
    /// The valid records ended at this offset, and the rest of the file is being searched for more. The last field is
    /// set if a corrupt record caused that.
    Behind(TailSearch, u64, Option<Broken>),
    /// The scan has stopped, because the log is corrupt or no file is open.
    Over,
}

/// The state of a scan over the log files.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct LogScan {
    setup: ScanParams,
    file: usize,
    /// The name of the file being read.
    name: String,
    first: Zxid,
    mode: Mode,
    /// The zxid of the last delivered record, initially the snapshot's zxid.
    pub(super) last: Zxid,
    /// The ends of the epochs up to `last`.
    pub(super) epoch_ends: EpochEnds,
    /// The previous record, whether it was delivered or skipped.
    previous: Option<Record>,
    tear: Option<Tear>,
    damaged: Option<(String, Option<LogPosition>)>,
    /// The zxid in the name of the last record's file, the offset at which that record ends, and its checksum.
    pub(super) end: (Zxid, u64, u32),
    /// The end of the data in each file that was read.
    pub(super) ends: Vec<LogPosition>,
    pub(super) warnings: Vec<String>,
    /// The offset in the current file from which data is not known to be durable.
    unsure: u64,
    /// The valid records that are not known to be durable, by offset. Only rewriting them guarantees that they become
    /// durable.
    rewrite: Vec<(u64, Vec<u8>)>,
    /// The first [`START_LEN`] bytes of the current file.
    start: Vec<u8>,
    /// The indices of the files that are not logs, or that have a suffix.
    pub(super) foreign: Vec<usize>,
}

impl LogScan {
    pub(super) fn new(setup: ScanParams) -> Self {
        Self {
            last: setup.base,
            epoch_ends: EpochEnds::default().up_to(setup.base),
            setup,
            file: 0,
            name: String::new(),
            first: Zxid::ZERO,
            mode: Mode::Over,
            previous: None,
            tear: None,
            damaged: None,
            end: (Zxid::ZERO, 0, 0),
            ends: Vec::new(),
            warnings: Vec::new(),
            unsure: 0,
            rewrite: Vec::new(),
            start: Vec::new(),
            foreign: Vec::new(),
        }
    }

    /// Starts the next file, which is `length` bytes long. `newest` is set for the last file of the log.
    pub(super) fn begin_file(&mut self, index: usize, name: &str, first: Zxid, length: u64, newest: bool) {
        self.file = index;
        self.name = name.into();
        self.first = first;
        self.start.clear();
        self.unsure = match self.setup.mark {
            Some(mark) if mark.file == first => mark.offset,
            Some(mark) if mark.file < first => 0,
            // A file is closed only when everything in it is durable.
            None if newest => 0,
            _ => u64::MAX,
        };
        self.mode = Mode::Records(Scanner::new(PAYLOAD_MAX.min(usize::try_from(length).unwrap_or(usize::MAX))));
    }

    /// Continues at this offset of the current file, at which a record is known to end.
    pub(super) fn skip_to(&mut self, offset: u64) {
        self.start = txnlog::file_header().into();
        self.start.resize(START_LEN, 0);
        self.mode = Mode::Records(Scanner::at(offset, PAYLOAD_MAX));
    }

    /// Returns whether the records read so far reach `zxid`.
    pub(super) fn has_seen(&self, zxid: Zxid) -> bool {
        self.last > self.setup.base || self.previous.as_ref().is_some_and(|record| record.zxid >= zxid)
    }

    /// Returns whether corruption was found, so that further data cannot change the verdict.
    pub(super) fn is_over(&self) -> bool {
        self.damaged.is_some()
    }

    /// Scans the next bytes of the current file; `eof` marks the last ones. Records after the snapshot are passed to
    /// `deliver`, which may reject them.
    pub(super) fn feed(&mut self, bytes: Bytes, eof: bool, deliver: &mut dyn FnMut(Zxid, Bytes) -> Result<(), String>) {
        let missing = START_LEN.saturating_sub(self.start.len()).min(bytes.len());
        self.start.extend_from_slice(&bytes[..missing]);
        match &mut self.mode {
            Mode::Over => return,
            Mode::Records(scanner) => scanner.feed(bytes),
            Mode::Behind(search, _, broken) => {
                broken.iter_mut().for_each(|broken| broken.payload.feed(&bytes, self.setup.max));
                search.feed(&bytes, eof);
            }
        }
        while let Mode::Records(scanner) = &mut self.mode {
            match scanner.next(eof) {
                ScanResult::More => return,
                ScanResult::Record { record, start, end, sum } => {
                    if end > self.unsure {
                        self.queue_rewrite(&record, start);
                    }
                    self.record(record, start, end, sum, deliver);
                }
                ScanResult::End { at } => self.start_search(at, None, eof),
                ScanResult::Broken { at, what } => self.start_search(at, Some(what), eof),
            }
        }
        if eof {
            self.end_file();
        }
    }

    /// Queues a record to be rewritten. After a failed fsync, the kernel marks the unwritten pages as clean, so a later
    /// successful fsync does not make them durable.
    fn queue_rewrite(&mut self, record: &Record, start: u64) {
        let next = self.rewrite.last().map(|(at, bytes)| at + bytes.len() as u64);
        if next != Some(start) {
            let is_first_record = start == HEADER_LEN as u64;
            self.rewrite.push(if is_first_record {
                (0, self.start[..HEADER_LEN].to_vec())
            } else {
                (start, Vec::new())
            });
        }
        if let Some((_, bytes)) = self.rewrite.last_mut() {
            txnlog::encode(&record.payload, bytes);
        }
    }

    /// Returns the offsets and bytes that must be rewritten, out of those scanned since the last call.
    pub(super) fn take_rewrite(&mut self) -> Vec<(u64, Vec<u8>)> {
        core::mem::take(&mut self.rewrite)
    }

    /// Reports that the rest of the current file cannot be read.
    pub(super) fn mark_unreadable(&mut self, reason: &str) {
        let at = match &self.mode {
            Mode::Records(scanner) => scanner.offset(),
            Mode::Behind(_, at, _) => *at,
            Mode::Over => 0,
        };
        self.mark_damaged(
            format!("{}: cannot be read: {reason}", self.name),
            Some(LogPosition { file: self.file, at }),
        );
    }

    /// Reports that the current file's name has a suffix. Such a file is never read, because it may be an operator's
    /// copy of an abandoned history.
    pub(super) fn mark_renamed(&mut self) {
        self.foreign.push(self.file);
        self.mark_damaged(format!("{}: {RENAMED}", self.name), Some(LogPosition { file: self.file, at: 0 }));
    }

    fn mark_damaged(&mut self, what: String, at: Option<LogPosition>) {
        // If a tear precedes the corruption, the valid data ends at the tear.
        let at = self.tear.as_ref().map(|t| t.place).or(at);
        self.damaged.get_or_insert((what, at));
        self.mode = Mode::Over;
    }

    fn start_search(&mut self, at: u64, broken: Option<&'static str>, eof: bool) {
        let Mode::Records(scanner) = &mut self.mode else { return };
        let rest = scanner.take_rest();
        let mut broken = broken.map(|what| Broken {
            what: what.into(),
            end: txnlog::declared_end(at, &rest),
            is_garbage: at > 0 && !txnlog::may_begin_record(&rest),
            payload: PayloadSearch::default(),
        });
        broken.iter_mut().for_each(|broken| broken.payload.feed(&rest, self.setup.max));
        let mut search = TailSearch::new(at, self.setup.max);
        // Search the corrupt record's own bytes too, because a wrong length may span valid records.
        search.feed(&rest, eof);
        self.mode = Mode::Behind(search, at, broken);
    }

    fn end_file(&mut self) {
        let Mode::Behind(search, at, broken) = core::mem::replace(&mut self.mode, Mode::Over) else { return };
        let place = LogPosition { file: self.file, at };
        self.ends.push(place);
        let within = search.found.is_some();
        let foreign = txnlog::is_foreign(&self.start);
        let end = broken.as_ref().and_then(|broken| broken.end);
        let previous = self.previous.as_ref().map_or(self.setup.base, |record| record.zxid);
        let next = if at > HEADER_LEN as u64 { previous.next() } else { self.first };
        let is_garbage = |broken: &Broken| broken.is_garbage || (at > 0 && !broken.payload.may_be_interrupted(next));
        let is_garbage = broken.as_ref().is_some_and(is_garbage);
        // Data beyond this record follows a hole, which may have held acknowledged records.
        let continues = search.has_data_from(end.unwrap_or(at + START_LEN as u64));
        let interrupted = search.breaks_off(end) && !continues && !is_garbage && !foreign;
        let what = match (broken.map(|broken| broken.what), search.found) {
            (Some(what), None) if foreign => {
                format!("{what} at byte {at}: this is not a transaction log, or it is compressed or encrypted")
            }
            (Some(what), None) => format!("{what} at byte {at}"),
            (Some(what), Some((zxid, _))) => format!("{what} at byte {at}, followed by the valid record {zxid}"),
            (None, Some((zxid, _))) => format!("a hole at byte {at}, followed by the valid record {zxid}"),
            (None, None) if search.nonzero => format!("invalid data after byte {at}"),
            (None, None) => return,
        };
        plant!(self.setup.mutants, DamagedRecordEndsLog => if within { return });
        let what = format!("{}: {what}", self.name);
        self.foreign.extend(foreign.then_some(self.file));
        match &mut self.tear {
            None => self.tear = Some(Tear { place, first: self.first, what, within, interrupted, foreign }),
            // If two consecutive files are torn, the valid data ends at the first tear.
            Some(_) if within || foreign => self.mark_damaged(what, None),
            Some(first) => first.interrupted &= interrupted,
        }
    }

    fn record(
        &mut self,
        record: Record,
        start: u64,
        end: u64,
        sum: u32,
        deliver: &mut dyn FnMut(Zxid, Bytes) -> Result<(), String>,
    ) {
        let zxid = record.zxid;
        let here = Some(LogPosition { file: self.file, at: start });
        if let Some(previous) = &self.previous
            && zxid <= previous.zxid
        {
            // After an undecodable write, a ZooKeeper leader logs an error transaction that repeats the previous zxid
            // (docs/protocol/quorum.md 15).
            let is_harmless_duplicate =
                zxid == previous.zxid && (record.payload == previous.payload || is_error(&record));
            if !is_harmless_duplicate {
                let what =
                    format!("{}: record {zxid} at byte {start} is out of order after {}", self.name, previous.zxid);
                self.mark_damaged(what, here);
            }
            return;
        }
        if let Some(mark) = self.setup.mark
            && (mark.zxid, mark.file, mark.offset) == (zxid, self.first, end)
            && mark.sum != sum
        {
            self.mark_damaged(
                format!("{}: record {zxid} does not match the checksum in the watermark", self.name),
                here,
            );
            return;
        }
        if zxid > self.setup.base {
            if let Err(what) = self.check_order(zxid) {
                self.mark_damaged(format!("{}: {what}", self.name), here);
                return;
            }
            // If a new epoch follows a tear, the zxids cannot show whether the tear swallowed any records.
            if let Some(tear) = &self.tear
                && zxid != self.last.next()
            {
                let what = format!("{}, and the next record {zxid} does not directly follow {}", tear.what, self.last);
                let place = Some(tear.place);
                self.mark_damaged(what, place);
                return;
            }
            if let Err(what) = deliver(zxid, record.payload.clone()) {
                self.mark_damaged(format!("{}: record {zxid} at byte {start}: {what}", self.name), here);
                return;
            }
            (self.last, self.epoch_ends) = (zxid, self.epoch_ends.up_to(zxid));
            if let Some(tear) = self.tear.take() {
                self.warnings
                    .push(format!("{}; no records are missing, because the next file continues the log", tear.what));
            }
        }
        self.end = (self.first, end, sum);
        self.previous = Some(record);
    }

    fn check_order(&self, zxid: Zxid) -> Result<(), String> {
        let last = self.last;
        plant!(self.setup.mutants, PurgeCountsUnreadableSnapshots =>
            if self.setup.base == Zxid::ZERO && self.previous.is_none() { return Ok(()) });
        if !zxid.follows(last) {
            return Err(format!("record {zxid} follows {last}: the records between them are missing"));
        }
        if let Some(tear) = self.tear.as_ref().filter(|t| t.within) {
            return Err(format!("record {zxid} follows a corrupt file ({})", tear.what));
        }
        let changes_epoch = zxid.epoch() != last.epoch();
        if changes_epoch && let Some(unread) = self.setup.unread.iter().find(|s| **s > last && **s < zxid) {
            return Err(format!("record {zxid} follows {last}, but the snapshot {unread} between them cannot be read"));
        }
        if let Some(durable) = self.setup.durable().filter(|durable| last < *durable && *durable < zxid).max() {
            return Err(format!("record {zxid} follows {last}, but the log was durable up to {durable}"));
        }
        Ok(())
    }

    /// Returns the verdict after all files have been read. `newest` is the highest zxid that any snapshot's name or
    /// contents refer to.
    pub(super) fn finish(&mut self, newest: Zxid) -> Verdict {
        if let Some((what, at)) = self.damaged.take() {
            return Verdict::Damaged(what, at);
        }
        let tear = self.tear.take();
        let at = tear.as_ref().map(|t| t.place);
        let also = |what: String| match &tear {
            Some(t) => format!("{}; {what}", t.what),
            None => what,
        };
        if self.last < newest {
            let what = format!("the log ends at {}, but a snapshot refers to the later zxid {newest}", self.last);
            return Verdict::Damaged(also(what), at);
        }
        let beyond = self.setup.durable().max().filter(|durable| *durable > self.last);
        plant!(self.setup.mutants, DamagedRecordEndsLog => let beyond = None);
        if let Some(durable) = beyond {
            let what = format!("the log ends at {}, but it was durable up to {durable}", self.last);
            return Verdict::Damaged(also(what), at);
        }
        match tear {
            None => Verdict::Whole,
            // Data before the watermark was durable, so a tear there is corruption. Without a watermark, a valid record
            // after the tear proves the same. No crash leaves a file that is not a log.
            Some(t) if t.foreign || self.was_durable(&t) => Verdict::Damaged(t.what, at),
            Some(t) => Verdict::Torn(t),
        }
    }

    fn was_durable(&self, tear: &Tear) -> bool {
        match self.setup.mark {
            Some(mark) => (tear.first, tear.place.at) < (mark.file, mark.offset),
            None => tear.within,
        }
    }
}

fn is_error(record: &Record) -> bool {
    let header = TxnHeader::decode(&mut crate::jute::Reader::new(&record.payload));
    header.is_ok_and(|h| h.kind == Opcode::Error.code())
}
