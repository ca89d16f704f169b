//! Lists what one directory can contribute to a history: its valid records and snapshots, also behind corrupt bytes,
//! and the evidence of the records that it cannot read.

use std::fs::File;
use std::hash::{DefaultHasher, Hasher as _};
use std::io::{self, Seek as _, SeekFrom};
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt as _;

use quorate_core::disk::inspect::{LogCheck, SEARCH_PAYLOAD_MAX, Verdict};
use quorate_core::disk::{Mark, StateRecord, stored_ensemble};
use quorate_core::ids::{Epoch, Zxid};
use quorate_core::lineage::EnsembleId;
use quorate_core::wire::snapshot::{NullSink, Trailer};
use quorate_core::wire::txnlog::{self, FRAME_LEN, HEADER_LEN};
use quorate_support::text;

use super::diagnosis::Diagnosis;
use super::source::{Kind, Source};
use crate::out::Out;
use crate::reader::{self, LogItem, OnDamage};
use crate::sources::{self, DataFile};
use crate::{Result, snapshot_file};

/// How many valid snapshots of a directory are read. The newest may hold an abandoned transaction, but no two do.
const SNAPSHOTS_READ: usize = 2;
/// The last byte of every record.
const END_MARKER: u8 = b'B';

/// The place of a valid record. Payloads are read again when they are needed, so that memory stays small.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub(super) zxid: Zxid,
    /// The index of the directory, and that of the log in it.
    pub(super) dir: u32,
    pub(super) log: u32,
    pub(super) start: u64,
    /// The length in bytes, with the frame.
    pub(super) length: u32,
    pub(super) sum: u32,
    /// A hash of the payload. The log's own checksum is too weak to tell two records apart.
    pub(super) hash: u64,
}

pub(super) fn hash(payload: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(payload);
    hasher.finish()
}

#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) file: DataFile,
    pub(super) zxid: Zxid,
    /// What follows the body, if the file was read and is valid.
    pub(super) trailer: Option<Trailer>,
}

impl Snapshot {
    /// Returns the newest transaction that the file may contain.
    pub(super) fn end(&self) -> Zxid {
        self.trailer.as_ref().map_or(self.zxid, |trailer| trailer.end(self.zxid))
    }
}

/// The bytes, if any, that follow a known position in the log and are not valid records.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Unreadable {
    pub(super) after: Zxid,
    pub(super) bytes: u64,
    /// Whether the bytes end like a record, as opposed to garbage in the padding of a file.
    pub(super) is_framed: bool,
    /// Whether they are only the beginning of one record, which was never acknowledged.
    pub(super) is_interrupted: bool,
}

/// A place where a directory's log passes from one epoch to a later one. Zxids cannot show what is missing there.
#[derive(Clone, Copy, Debug)]
pub(super) struct EpochChange {
    pub(super) between: Unreadable,
    /// The zxid with which the log continues.
    pub(super) next: Zxid,
    /// Whether both sides are in one file, so that nothing between them can have vanished.
    pub(super) is_in_one_file: bool,
}

/// The contents of one directory.
#[derive(Debug)]
pub(super) struct Index<'a> {
    pub(super) source: &'a Source,
    pub(super) diagnosis: &'a Diagnosis,
    pub(super) logs: Vec<DataFile>,
    pub(super) snapshots: Vec<Snapshot>,
    /// The valid records, in zxid order.
    pub(super) entries: Vec<Entry>,
    pub(super) changes: Vec<EpochChange>,
    /// The end of the log, unless the directory has none.
    pub(super) tail: Option<Unreadable>,
    pub(super) mark: Mark,
    pub(super) ensemble: Option<EnsembleId>,
}

impl<'a> Index<'a> {
    pub(super) fn read(dir: usize, source: &'a Source, diagnosis: &'a Diagnosis, out: &mut Out) -> Result<Self> {
        let mut index = Self {
            source,
            diagnosis,
            logs: sources::logs_in(&source.dirs.log)?,
            snapshots: Vec::new(),
            entries: Vec::new(),
            changes: Vec::new(),
            tail: None,
            mark: source.mark()?.unwrap_or_default(),
            ensemble: source.side_file("lineage-provenance")?.as_deref().and_then(stored_ensemble),
        };
        let mut valid = Vec::new();
        for file in sources::snapshots_in(&source.dirs.data)?.into_iter().rev() {
            let (zxid, is_wanted) = (file.zxid.unwrap_or_default(), valid.len() < SNAPSHOTS_READ);
            let trailer = if is_wanted { snapshot_file::load(&file, &mut NullSink, out)?.ok() } else { None };
            valid.extend(trailer.is_some().then_some(zxid));
            index.snapshots.push(Snapshot { file, zxid, trailer });
        }
        // Older logs only show that directories belong together. For members, the ensemble id does that.
        let oldest = valid.get(SNAPSHOTS_READ - 1).filter(|_| index.ensemble.is_some() && source.kind == Kind::Member);
        let first = oldest.map_or(0, |oldest| sources::first_after(&index.logs, *oldest));
        for log in first..index.logs.len() {
            index.read_log(dir, log, out)?;
        }
        index.entries.sort_by_key(|entry| entry.zxid);
        Ok(index)
    }

    fn read_log(&mut self, dir: usize, log: usize, out: &mut Out) -> Result<()> {
        let file = self.logs[log].clone();
        let failed = |e: io::Error| format!("{}: {e}", file.shown());
        let named = file.zxid.unwrap_or_default();
        if file.is_renamed() {
            self.begin_file(named);
            self.tail = self.tail.map(|tail| Unreadable { bytes: u32::MAX.into(), ..tail });
            return Ok(());
        }
        let raw = File::open(&file.path).map_err(failed)?;
        let (mut previous, mut position, mut broken_until, mut is_damaged) = (None, HEADER_LEN as u64, 0, false);
        let read = reader::read(&file, OnDamage::Skip, &mut |item| {
            match item {
                LogItem::Progress(at) => out.progress(|| format!("{}: {} read", file.shown(), text::size(at))),
                LogItem::Damage(damage) => {
                    is_damaged = true;
                    if damage.at >= broken_until {
                        broken_until = framed_end(&raw, damage.at).unwrap_or_default();
                    }
                }
                // A znode's value can look like a record.
                LogItem::Record(_, end) if end <= broken_until => {}
                LogItem::Record(record, end) => {
                    let (zxid, length) = (record.zxid, (record.payload.len() + FRAME_LEN) as u32);
                    let start = end - u64::from(length);
                    let skipped = start.saturating_sub(position);
                    if previous.is_none() {
                        self.begin_file(if skipped == 0 { zxid } else { named });
                    }
                    // ZooKeeper can repeat a zxid in an error transaction, which recovery ignores too.
                    if previous.replace(zxid) != Some(zxid) {
                        self.tail = self.tail.map(|tail| Unreadable { bytes: skipped, is_framed: true, ..tail });
                        self.continue_with(zxid, zxid, true);
                        let (sum, hash) = (txnlog::checksum(&record.payload), hash(&record.payload));
                        self.entries.push(Entry { zxid, dir: dir as u32, log: log as u32, start, length, sum, hash });
                    }
                    (position, is_damaged) = (end, false);
                }
            }
            ControlFlow::Continue(())
        });
        read.map_err(|e| format!("{e}; if the disk is failing, give a copy that ddrescue has made"))?;
        if is_damaged && let Some(rest) = unreadable_end(&raw, position).map_err(failed)? {
            if previous.is_none() {
                self.begin_file(named);
            }
            self.tail = self.tail.map(|tail| Unreadable { after: tail.after, ..rest });
        }
        Ok(())
    }

    fn begin_file(&mut self, first: Zxid) {
        self.continue_with(first, Zxid(first.0.saturating_sub(1)), false);
    }

    /// Notes that the log continues with `next`, and that the position is then just after `reached`.
    fn continue_with(&mut self, next: Zxid, reached: Zxid, mut is_in_one_file: bool) {
        let state = &self.diagnosis.state;
        let mut between = self.tail.replace(Unreadable { after: reached, ..Unreadable::default() });
        between = between.or(state.fresh.then(Unreadable::default));
        if between.is_some_and(|between| between.after.epoch() >= next.epoch()) {
            return;
        }
        // A server that received a snapshot has skipped the transactions before it.
        if let Some(snapshot) = self.snapshots.iter().find(|snapshot| snapshot.zxid < next)
            && between.is_none_or(|between| between.bytes == 0 && between.after < snapshot.zxid)
        {
            let is_usable = snapshot.zxid >= state.behind;
            between = is_usable.then_some(Unreadable { after: snapshot.zxid, ..Unreadable::default() });
            is_in_one_file = false;
        }
        let between = between.filter(|between| between.after.epoch() < next.epoch());
        self.changes.extend(between.map(|between| EpochChange { between, next, is_in_one_file }));
    }

    pub(super) fn holds(&self, zxid: Zxid) -> bool {
        find(&self.entries, zxid).is_some()
    }

    pub(super) fn shares_record(&self, other: &Self) -> bool {
        self.entries.iter().any(|entry| find(&other.entries, entry.zxid).is_some_and(|copy| copy.hash == entry.hash))
    }

    /// Returns whether this directory has the transaction that another's watermark names.
    pub(super) fn holds_mark_of(&self, other: &Self) -> bool {
        find(&self.entries, other.mark.zxid).is_some_and(|entry| entry.sum == other.mark.sum)
    }

    /// Returns the newest zxid that anything in the directory shows to have been logged.
    pub(super) fn last(&self) -> Zxid {
        // The watermark of an intact directory is ahead of its log only if ZooKeeper has truncated that since.
        let marked = self.diagnosis.damage.as_ref().map(|_| self.mark.zxid.max(self.diagnosis.state.behind));
        let tail = self.tail.filter(|tail| !tail.is_interrupted || tail.after.counter() > 0).map(|tail| tail.after);
        let logged = self.entries.last().map(|entry| entry.zxid).into_iter().chain(marked).chain(tail);
        logged
            .chain(self.epoch_ends())
            .chain(self.snapshots.iter().map(Snapshot::end))
            .fold(self.committed(), Zxid::max)
    }

    /// Returns the ends of epochs that a damaged directory has recorded. The log of an intact one shows them itself.
    pub(super) fn epoch_ends(&self) -> impl Iterator<Item = Zxid> {
        self.diagnosis.damage.iter().flat_map(|_| self.diagnosis.state.ends.0)
    }

    /// Returns the newest transaction that the directory shows to be committed, or zero.
    pub(super) fn committed(&self) -> Zxid {
        // A leader commits the history that it inherited before it proposes. A standalone server commits all it logs.
        let inherited = self.changes.iter().map(|change| change.between.after);
        let own = self.entries.last().filter(|_| self.source.kind == Kind::Standalone).map(|entry| entry.zxid);
        inherited.chain(own).chain([self.mark.committed]).filter(|zxid| zxid.counter() > 0).max().unwrap_or_default()
    }

    /// Returns the epoch of the last leader that the server synced with.
    pub(super) fn epoch(&self) -> Epoch {
        self.diagnosis.recovered.current.max(self.last().epoch())
    }
}

/// Looks up a record in a list that is in zxid order.
pub(super) fn find(entries: &[Entry], zxid: Zxid) -> Option<&Entry> {
    entries.binary_search_by_key(&zxid, |entry| entry.zxid).ok().map(|at| &entries[at])
}

/// Returns where the corrupt record at this offset ends, if its length and its end marker agree.
fn framed_end(file: &File, at: u64) -> Option<u64> {
    let (mut prefix, mut marker) = ([0; FRAME_LEN], [0]);
    file.read_exact_at(&mut prefix, at).ok()?;
    let end = txnlog::declared_end(at, &prefix).filter(|_| at > 0)?;
    file.read_exact_at(&mut marker, end - 1).ok()?;
    (marker == [END_MARKER]).then_some(end)
}

/// Describes the bytes between the last valid record, which ends at `from`, and the padding.
fn unreadable_end(mut file: &File, from: u64) -> io::Result<Option<Unreadable>> {
    file.seek(SeekFrom::Start(from))?;
    let (mut read, mut nonzero, mut end) = (0, 0, Unreadable::default());
    loop {
        let chunk = reader::read_chunk(&mut file)?;
        if chunk.is_empty() {
            break;
        }
        if chunk != vec![0; chunk.len()] {
            for (at, byte) in chunk.iter().enumerate().filter(|(_, byte)| **byte != 0) {
                nonzero += 1;
                (end.bytes, end.is_framed) = (read + at as u64 + 1, *byte == END_MARKER);
            }
        }
        read += chunk.len() as u64;
    }
    if end.bytes <= SEARCH_PAYLOAD_MAX as u64 {
        // Recovery's rule decides, on a log that has nothing but these bytes.
        let mut log = txnlog::file_header().to_vec();
        log.resize(HEADER_LEN + end.bytes as usize, 0);
        file.read_exact_at(&mut log[HEADER_LEN..], from)?;
        let mut check = LogCheck::new(Zxid::ZERO, &[], None, StateRecord::default());
        check.begin_file("", log.len() as u64, true);
        check.feed(log.into(), true, &mut |_, _| {});
        end.is_interrupted = matches!(check.finish(), Verdict::Torn(tear) if tear.interrupted);
    }
    // One changed byte in the padding is not the remains of a record.
    Ok((nonzero > 1).then_some(end))
}
