//! Computes what recovery must find in a data directory (docs/protocol/storage.md 8 to 12). It shares no logic with
//! `core`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::config::PeerConfig;
use quorate_core::event::{Dir, FileName, Health};
use quorate_core::ids::{Epoch, Zxid};
use quorate_core::wire::txn::decode_record;

use super::history::checksum;
use crate::disk::SimDisk;
use crate::disk::formats::{self, Fields, Install, LOG_HEADER, LOG_START, Mark, Place, Record, State, Trust};

/// The number of attempts after which a part of a log or a snapshot counts as unreadable.
const READ_ATTEMPTS: usize = 3;
/// The number of snapshots that recovery tries.
const CANDIDATES_MAX: usize = 100;
/// The length in bytes of the checksum and the length that begin a record.
const PREFIX: usize = 12;

/// The results of the reads of one file, by offset.
#[derive(Debug, Default)]
pub(super) struct Reads {
    pub(super) chunks: Vec<(usize, Bytes)>,
    pub(super) failures: Vec<usize>,
}

/// The directories as the server has read them. Faults can change the disk during recovery, so the disk itself supplies
/// only what the server has not read.
#[derive(Debug, Default)]
pub(super) struct Image {
    pub(super) lengths: BTreeMap<FileName, usize>,
    pub(super) reads: BTreeMap<FileName, Reads>,
}

impl Image {
    pub(super) fn has(&self, dir: Dir, name: &str) -> bool {
        self.lengths.contains_key(&FileName::new(dir, name))
    }

    /// Returns a small file if it exists. An unreadable one is empty, which no valid one is.
    pub(super) fn small<'a>(&'a self, disk: &'a SimDisk, dir: Dir, name: &str) -> Option<&'a [u8]> {
        let file = FileName::new(dir, name);
        self.lengths.get(&file)?;
        match self.reads.get(&file) {
            Some(reads) => Some(reads.chunks.first().map_or(&[], |(_, bytes)| bytes)),
            None => disk.bytes(&file),
        }
    }

    /// Returns the readable start of a log or a snapshot, and whether that is all of it.
    fn large(&self, disk: &SimDisk, file: &FileName) -> (Vec<u8>, bool) {
        let mut bytes = disk.bytes(file).unwrap_or_default().to_vec();
        bytes.resize(self.lengths[file], 0);
        let Some(Reads { chunks, failures }) = self.reads.get(file) else { return (bytes, true) };
        for (at, chunk) in chunks {
            let rest = bytes.get_mut(*at..).unwrap_or_default();
            let length = rest.len().min(chunk.len());
            rest[..length].copy_from_slice(&chunk[..length]);
        }
        // The search for the end of a damaged log reads a part of it again, in other chunks.
        let next =
            |at: &usize| chunks.iter().find(|(from, chunk)| from == at && !chunk.is_empty()).map(|c| at + c.1.len());
        let scanned = std::iter::successors(Some(0), next).last().filter(|_| file.dir == Dir::Log).unwrap_or(0);
        let is_lasting =
            |at: &&usize| **at >= scanned && failures.iter().filter(|other| other == at).count() >= READ_ATTEMPTS;
        let unreadable = failures.iter().filter(is_lasting).min().filter(|at| **at <= bytes.len());
        bytes.truncate(unreadable.copied().unwrap_or(usize::MAX));
        (bytes, unreadable.is_none())
    }

    fn sorted(&self, dir: Dir, zxid_of: fn(&str) -> Option<Zxid>) -> Vec<(Zxid, &FileName)> {
        let in_dir = self.lengths.keys().filter(|file| file.dir == dir);
        let mut files: Vec<_> = in_dir.filter_map(|file| Some((zxid_of(&file.name)?, file))).collect();
        // Recovery tries the last one first, and prefers a snapshot without a suffix.
        files.sort_unstable_by_key(|(zxid, file)| (*zxid, Reverse(*file)));
        files
    }
}

/// Bytes after the last valid record of a file that are not padding.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tear {
    pub(super) file: Zxid,
    pub(super) at: usize,
    /// Whether they are only the start of one record, which was therefore never acknowledged.
    pub(super) is_interrupted: bool,
    precedes_record: bool,
    is_foreign: bool,
}

fn may_begin_record(bytes: &[u8]) -> bool {
    bytes.iter().take(4).all(|byte| *byte == 0) && bytes.get(8).is_none_or(|byte| *byte < 0x80)
}

/// Returns whether the counter in a record's zxid can be a part of that of `next`, of the one before, or of a first one.
fn may_have_zxid(record: &[u8], next: Zxid) -> bool {
    let written = record.iter().skip(PREFIX + 16);
    let fits = |counter: u32| written.clone().zip(counter.to_be_bytes()).all(|(byte, of)| *byte == 0 || *byte == of);
    fits(next.counter()) || fits(next.counter().wrapping_sub(1)) || fits(1)
}

impl Tear {
    fn find(file: Zxid, bytes: &[u8], at: usize) -> Option<Self> {
        let rest = &bytes[at..];
        let last = rest.iter().rposition(|byte| *byte != 0);
        if at > 0 && last.is_none() {
            return None;
        }
        let precedes_record =
            (0..last.unwrap_or(0)).any(|start| formats::record_at(rest, start).is_some_and(|r| r.zxid > Zxid::ZERO));
        let (header, first) = bytes.split_at(bytes.len().min(LOG_HEADER));
        let is_written = |(i, byte): (usize, &u8)| *byte == 0 || LOG_START.get(i) == Some(byte);
        let is_log = header.starts_with(&LOG_START[..4]) || header.iter().enumerate().all(is_written);
        let is_foreign = !(is_log && may_begin_record(first));
        let declared = rest.get(8..).and_then(|length| Fields(length).int()).filter(|length| *length > 0);
        let end = declared.map(|length| PREFIX + length as usize + 1);
        let is_complete = last.is_some_and(|last| {
            rest[last] == b'B' || Some(last + 1) == end || (at > 0 && formats::has_whole_payload(&rest[..=last]))
        });
        let continues = precedes_record || last >= Some(end.unwrap_or(LOG_HEADER + PREFIX));
        let next = formats::records(bytes, LOG_HEADER).last().map_or(file, |record| record.zxid.next());
        let may_begin = may_begin_record(rest) && may_have_zxid(rest, next);
        let is_interrupted = !(continues || is_complete || is_foreign) && (at == 0 || may_begin);
        Some(Self { file, at, is_interrupted, precedes_record, is_foreign })
    }
}

/// What the log holds after a snapshot.
#[derive(Debug, Default)]
pub(super) struct Scan {
    /// The zxid and the lineage checksum of each record after the snapshot.
    pub(super) records: Vec<(Zxid, u32)>,
    pub(super) last: Zxid,
    /// The last record, which may precede the snapshot, and its payload.
    pub(super) end: Option<Place>,
    payload: Vec<u8>,
    pub(super) tear: Option<Tear>,
    is_damaged: bool,
}

impl Scan {
    /// Adds a record, and returns whether it continues the log. Other files show that the history had the `known` zxids.
    fn add(&mut self, file: Zxid, record: &Record<'_>, mark: Option<Place>, known: &[Zxid]) -> bool {
        let (zxid, last) = (record.zxid, self.last);
        if let Some(previous) = self.end.filter(|previous| zxid <= previous.zxid) {
            // ZooKeeper repeats a zxid with an error transaction.
            return zxid == previous.zxid && (record.payload == self.payload || record.payload[28..32] == [0xff; 4]);
        }
        let place = Place { file, zxid, offset: record.end, sum: record.sum };
        if mark.is_some_and(|mark| mark != place && Place { sum: mark.sum, ..place } == mark) {
            return false;
        }
        if zxid > last {
            // Zxids cannot show that the end of an epoch is missing.
            let mut known = known.iter().copied().chain(mark.map(|mark| mark.zxid));
            let may_hide_gap = self.tear.is_some() || known.any(|between| last < between && between < zxid);
            let begins_epoch = zxid.epoch() > last.epoch() && zxid.counter() == 1 && !may_hide_gap;
            let follows = (zxid == last.next() || begins_epoch) && !self.tear.is_some_and(|tear| tear.precedes_record);
            if !follows || decode_record(record.payload).is_err() {
                return false;
            }
            (self.last, self.tear) = (zxid, None);
            self.records.push((zxid, checksum(record.payload)));
        }
        self.end = Some(place);
        record.payload.clone_into(&mut self.payload);
        true
    }

    /// Adds a file, and returns whether the scan can continue after it.
    fn add_file(&mut self, file: Zxid, contents: (Vec<u8>, bool), mark: Option<Place>, known: &[Zxid]) -> bool {
        let ((bytes, is_readable), mut at) = (contents, 0);
        if bytes.len() >= LOG_HEADER && bytes.starts_with(&LOG_START[..4]) {
            at = LOG_HEADER;
            for record in formats::records(&bytes, at) {
                if !self.add(file, &record, mark, known) {
                    return false;
                }
                at = record.end;
            }
        }
        match (&mut self.tear, Tear::find(file, &bytes, at)) {
            (Some(_), Some(tear)) if tear.precedes_record || tear.is_foreign => return false,
            (Some(first), Some(tear)) => first.is_interrupted &= tear.is_interrupted,
            (first, tear) => *first = first.or(tear),
        }
        is_readable
    }

    /// Returns whether the log lacks something that was durable.
    fn has_lost_data(&self, mark: Option<Place>, known: &[Zxid]) -> bool {
        let was_durable =
            |tear: Tear| mark.map_or(tear.precedes_record, |mark| (tear.file, tear.at) < (mark.file, mark.offset));
        known.iter().chain(mark.as_ref().map(|mark| &mark.zxid)).any(|zxid| *zxid > self.last)
            || self.tear.is_some_and(|tear| tear.is_foreign || was_durable(tear))
    }
}

/// What recovery must do with a directory.
#[derive(Debug)]
pub(super) enum Expected {
    Refuses,
    Installs(Install),
    /// It carries out `quorate members resolve`, and keeps at least this accepted epoch if it is a voter.
    Resolves(Epoch),
    Reports(Box<Report>),
}

#[derive(Debug)]
pub(super) struct Report {
    pub(super) snapshot: Option<(Zxid, FileName)>,
    pub(super) unreadable: Vec<FileName>,
    pub(super) newest_log: Option<Zxid>,
    pub(super) scan: Scan,
    pub(super) health: Health,
    /// The state record to write, with the previous reservation of session ids.
    pub(super) state: State,
    pub(super) mark: Option<Mark>,
    /// Whether the files in `quorate` were written for the files that are there now.
    pub(super) is_own: bool,
}

/// What the small files say.
struct Metadata {
    record: Option<State>,
    state: State,
    current: Option<Epoch>,
    mark: Option<Mark>,
    has_zookeeper_run: bool,
    is_emptied: bool,
    is_untrusted: bool,
}

impl Metadata {
    fn read(image: &Image, disk: &SimDisk, is_member: bool, has_history: bool) -> Option<Self> {
        let stored = image.small(disk, Dir::Side, "state");
        let record = stored.and_then(State::read);
        let files = ["acceptedEpoch", "acceptedEpoch.tmp", "currentEpoch", "currentEpoch.tmp"];
        let files = files.map(|name| image.small(disk, Dir::Data, name));
        let [accepted, unfinished, current, _] = files.map(|file| file.and_then(formats::epoch));
        let (accepted, mut current) =
            (accepted.max(record.map(|r| r.accepted)), current.max(record.map(|r| r.current)));
        let is_lost = |epoch: Option<Epoch>, file: Option<&[u8]>| epoch.is_none() && file.or(stored).is_some();
        if is_member && (is_lost(accepted, files[0]) || is_lost(current, files[2])) {
            return None;
        }
        let (mut has_zookeeper_run, mut is_untrusted) = (false, is_member && stored.is_some() && record.is_none());
        if let Some(record) = record.filter(|record| current > Some(record.current)) {
            let is_accepted = current <= accepted.max(unfinished);
            has_zookeeper_run = is_accepted && accepted > Some(record.accepted);
            is_untrusted = is_accepted && !has_zookeeper_run && is_member;
            if !is_accepted || is_untrusted {
                current = Some(record.current);
            }
        }
        let mut accepted = accepted.and(accepted.max(unfinished));
        if is_member && record.is_none() && accepted.is_some() && current > accepted {
            (accepted, is_untrusted) = (current.take(), true);
        }
        let accepted = accepted.unwrap_or(0);
        let mut state = State { accepted, current: current.unwrap_or(0), ..record.unwrap_or_default() };
        if has_zookeeper_run {
            state.epoch_ends = Default::default();
        }
        let mut mark = image.small(disk, Dir::Side, "watermark").and_then(Mark::newest);
        let is_marked = mark.is_some_and(|mark| mark.place.zxid > Zxid::ZERO);
        let is_reset = !has_history && image.has(Dir::Base, "initialize");
        let is_emptied = is_reset && record.is_some_and(|r| had_files(r) || is_marked);
        if is_emptied {
            is_untrusted = false;
            (state, current) = (State { accepted, ids: state.ids, is_fresh: true, ..State::default() }, Some(0));
            mark = mark.map(|mark| Mark { place: Place::default(), committed: Zxid::ZERO, ..mark });
        }
        let members = image.small(disk, Dir::Side, "members").filter(|_| !has_zookeeper_run && !is_emptied);
        is_untrusted |= members.is_some_and(|bytes| Fields::of_file(bytes, b"QRMB").is_none());
        Some(Self { record, state, current, mark, has_zookeeper_run, is_emptied, is_untrusted })
    }

    const fn is_own(&self) -> bool {
        !self.has_zookeeper_run && !self.is_emptied
    }
}

fn had_files(record: State) -> bool {
    !record.is_fresh || record.current > 0 || record.log_start > Zxid::ZERO
}

/// Returns the kind of the operator's resolution, if the file is intact. The first two are yet to be carried out.
fn resolution_kind(bytes: &[u8]) -> Option<i32> {
    let mut fields = Fields::of_file(bytes, b"QRRS")?;
    fields.int().and(fields.int())
}

pub(super) fn expected(image: &Image, disk: &SimDisk, config: &PeerConfig) -> Expected {
    let (snapshots, logs) =
        (image.sorted(Dir::Data, formats::snapshot_zxid), image.sorted(Dir::Log, formats::log_zxid));
    let (is_member, has_history) = (config.ensemble.is_some(), !snapshots.is_empty() || !logs.is_empty());
    let Some(mut meta) = Metadata::read(image, disk, is_member, has_history) else { return Expected::Refuses };
    let resolution = image.small(disk, Dir::Side, "resolution").map(resolution_kind);
    let resolution = resolution.filter(|kind| is_member || *kind == Some(1));
    meta.is_untrusted |= resolution == Some(None);
    let can_install = |install: &Install| {
        let name = format!("snapshot.{:x}{}", install.zxid.0, config.storage.compression.suffix());
        image.has(Dir::Data, "incoming-snapshot.tmp") || image.has(Dir::Data, &name)
    };
    match (resolution.flatten(), meta.state.install.take().filter(|install| meta.is_own() && can_install(install))) {
        (Some(2), _) | (Some(1), None) => return Expected::Resolves(meta.state.accepted),
        (_, Some(install)) => return Expected::Installs(install),
        _ => {}
    }
    let is_valid = |file: &FileName| matches!(image.large(disk, file), (bytes, true) if formats::is_snapshot(&bytes));
    let skipped = snapshots.iter().rev().take(CANDIDATES_MAX).take_while(|(_, file)| !is_valid(file)).count();
    let (older, unreadable) = snapshots.split_at(snapshots.len() - skipped);
    let snapshot = older.last().filter(|_| skipped < CANDIDATES_MAX).map(|(zxid, file)| (*zxid, (*file).clone()));
    let base = snapshot.as_ref().map(|(zxid, _)| *zxid);
    let starts_empty = snapshots.is_empty()
        && (meta.state.is_fresh
            || if logs.is_empty() {
                meta.state.current == 0 && meta.record.is_none()
            } else {
                config.storage.trust_empty
            });
    let mut scan = Scan { last: base.unwrap_or_default(), is_damaged: true, ..Scan::default() };
    let is_scanned = (base.is_some() || starts_empty) && !(meta.is_own() && scan.last < meta.state.log_start);
    if is_scanned {
        let first = logs.iter().rposition(|(first, _)| base.is_some_and(|base| *first <= base.next())).unwrap_or(0);
        let mark = meta.mark.filter(|_| meta.is_own()).map(|mark| mark.place);
        let known: Vec<Zxid> = unreadable.iter().map(|(zxid, _)| *zxid).chain(meta.state.epoch_ends).collect();
        let is_read =
            logs[first..].iter().all(|(first, file)| scan.add_file(*first, image.large(disk, file), mark, &known));
        scan.is_damaged = !is_read || scan.has_lost_data(mark, &known);
    }
    let (mut state, epoch) = (meta.state, scan.last.epoch());
    state.current = meta.current.unwrap_or(epoch);
    let intent = image.small(disk, Dir::Data, "currentEpoch.tmp").and_then(formats::epoch);
    if !is_member || meta.is_emptied || intent >= Some(epoch) {
        state.current = state.current.max(epoch);
    }
    state.accepted = state.accepted.max(state.current).max(epoch);
    let is_contradicted = meta.is_untrusted || epoch > state.current;
    scan.is_damaged |= is_contradicted;
    if base.is_some() && !(meta.record.is_some() && meta.is_own()) {
        state.log_start = snapshots[0].0;
    }
    if is_scanned && scan.end.is_none_or(|end| end.zxid < scan.last) {
        state.log_start = state.log_start.max(scan.last);
    }
    let has_nothing = scan.last == Zxid::ZERO && state.current == 0;
    let recorded = if meta.has_zookeeper_run { Trust::Unknown } else { state.trust };
    let has_lost_mark = meta.mark.is_none() && meta.is_own() && meta.record.is_some_and(had_files);
    state.trust = match recorded {
        _ if scan.is_damaged => Trust::Damaged,
        _ if has_lost_mark && is_member && !has_nothing => recorded.max(Trust::Doubtful),
        _ if scan.tear.is_some_and(|tear| !tear.is_interrupted) => recorded.max(Trust::Doubtful),
        Trust::Doubtful if has_nothing => Trust::Unknown,
        _ => recorded,
    };
    if has_nothing && state.trust == Trust::Unknown && image.has(Dir::Base, "initialize") {
        state.trust = Trust::Trusted;
    }
    let health = match state.trust {
        Trust::Damaged => Health::Damaged,
        Trust::Doubtful => Health::Doubtful,
        Trust::Unknown if has_nothing && !has_history && !config.storage.autocreate => Health::Damaged,
        Trust::Unknown if has_nothing => Health::Empty,
        Trust::Unknown | Trust::Trusted => Health::Intact,
    };
    if !is_member && health == Health::Damaged {
        return Expected::Refuses;
    }
    // Each recovery finds such a loss again, until the files are back.
    let is_visible = scan.is_damaged && meta.is_own() && meta.record.is_some() && !is_contradicted && !has_lost_mark;
    state.trust = if is_visible { recorded } else { state.trust };
    let starts_empty = state.is_fresh || !(has_history || is_visible);
    state.is_fresh = base.is_none() && state.trust != Trust::Damaged && starts_empty;
    let unreadable = unreadable.iter().map(|(_, file)| (*file).clone()).collect();
    let (newest_log, mark, is_own) = (logs.last().map(|(first, _)| *first), meta.mark, meta.is_own());
    Expected::Reports(Box::new(Report { snapshot, unreadable, newest_log, scan, health, state, mark, is_own }))
}
