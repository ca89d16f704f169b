//! Finds out what a backup holds from its snapshots and segments alone (docs/protocol/backup.md 4).
//!
//! The segments are replayed in the order of their names. A transaction joins a range only if it follows the range's
//! end and gives the ensemble's tree digest. Otherwise the next range begins at the next intact snapshot.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Reverse;

use bytes::Bytes;

use super::contents::list;
use super::manifest::Manifest;
use super::name::{Kind, Name};
use super::restorer::{Values, apply};
use super::store::split_damage;
use super::{
    Catalog, Chain, Checksum, ClockStep, Cursor, Error, ErrorKind, Files, Recorder, Refusal, Restorer, Segment,
    Snapshot, Store,
};
use crate::config::TtlForms;
use crate::ids::{Millis, SessionId, Zxid};
use crate::lineage::Lineage;
use crate::tree::DataTree;
use crate::tree::replay::Replay;
use crate::wire::records::{Acl, StatPersisted};
use crate::wire::snapshot::{FileDecoder, SnapSink};
use crate::wire::txn::TxnDigest;
use crate::wire::txnlog::{PAYLOAD_MAX, Record, ScanResult, Scanner};

/// The largest segment that is read, in bytes. A writer ends a segment long before this.
const SEGMENT_MAX: u64 = 4 << 30;

pub(super) struct Rebuilt {
    pub(super) recorder: Recorder,
    /// Why files, or the ends of files, cannot be used. Each line begins with the name of a file.
    pub(super) problems: Vec<String>,
}

/// Returns the bytes of a segment, and its records up to the first damage, each with the offset of its end.
pub(super) fn read_log(store: &dyn Store, name: &str) -> Result<(Bytes, Vec<(Record, u64)>), Error> {
    let mut bytes = Vec::new();
    store.read(name, 0, SEGMENT_MAX, &mut |chunk| bytes.extend_from_slice(chunk)).map_err(|e| e.about(name))?;
    Ok(scan_log(bytes))
}

/// Like [`read_log`], for a segment that has been read.
pub(super) fn scan_log(bytes: Vec<u8>) -> (Bytes, Vec<(Record, u64)>) {
    let (bytes, mut scanner, mut records) = (Bytes::from(bytes), Scanner::new(PAYLOAD_MAX), Vec::new());
    scanner.feed(bytes.clone());
    while let ScanResult::Record { record, end, .. } = scanner.next(true) {
        records.push((record, end));
    }
    (bytes, records)
}

/// Finds the time of the newest change of any znode's data.
struct NewestChange(Millis);

impl SnapSink for NewestChange {
    fn session(&mut self, _: SessionId, _: i32) -> Result<(), &'static str> {
        Ok(())
    }

    fn acl(&mut self, _: i64, _: Vec<Acl<'_>>) -> Result<(), &'static str> {
        Ok(())
    }

    fn node(&mut self, _: &str, _: Option<&[u8]>, _: i64, stat: &StatPersisted) -> Result<(), &'static str> {
        self.0 = self.0.max(stat.mtime);
        Ok(())
    }
}

/// Describes a snapshot from its content. Its time is only a lower bound.
pub(super) fn read_snapshot(store: &dyn Store, name: &str, zxid: Zxid) -> Result<Snapshot, Error> {
    let (mut decoder, mut decoded) = (FileDecoder::new(), Ok(()));
    let (mut sum, mut newest) = (Checksum::default(), NewestChange(0));
    let read = store.read(name, 0, u64::MAX, &mut |chunk| {
        sum.add(chunk);
        if decoded.is_ok() {
            decoded = decoder.feed(chunk, &mut newest);
        }
    });
    read.map_err(|e| e.about(name))?;
    let damaged = |why: &str| Error::new(ErrorKind::Damaged, format!("{name}: {why}"));
    let digest = match decoded.and_then(|()| decoder.finish()).map_err(|e| damaged(&e.to_string()))?.digest {
        Some((at, digest)) if at == zxid => digest,
        None if zxid == Zxid::ZERO => TxnDigest::INITIAL,
        _ => return Err(damaged("it is not the exact tree at that zxid")),
    };
    Ok(Snapshot { zxid, time: newest.0, digest, file: sum.file(name.into()) })
}

/// The state at the end of the newest range.
struct End {
    tree: DataTree,
    replay: Replay,
    cursor: Cursor,
    /// Whether the time of the range's first snapshot is known, as opposed to a lower bound.
    is_dated: bool,
    /// The state before a segment that begins an epoch, until a tree digest confirms that it continues that state.
    /// The zxids cannot show that the end of an epoch is missing.
    unconfirmed: Option<(Chain, Cursor)>,
}

struct Rebuild<'a> {
    store: &'a dyn Store,
    /// What is left of the manifest. It has the times and the lineage, which the other files lack.
    old: &'a Manifest,
    /// The snapshots that have not been looked at, oldest first.
    snapshots: VecDeque<(Zxid, String)>,
    catalog: Catalog,
    steps: Vec<ClockStep>,
    end: Option<End>,
    problems: Vec<String>,
}

/// Whether the files that the old manifest has marked for deletion may become part of the backup again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Obsolete {
    Use,
    /// A request to delete one may have timed out, and still take effect.
    Skip,
}

pub(super) fn rebuild(store: &dyn Store, old: &Manifest, obsolete: Obsolete) -> Result<Rebuilt, Error> {
    let listed = old.chains.iter().flat_map(|chain| &chain.snapshots).map(|snapshot| &snapshot.file);
    let listed = listed.chain(old.segments.iter().map(|segment| &segment.file));
    let listed: BTreeSet<&str> = listed.map(|file| &*file.name).collect();
    let mut files: Vec<_> =
        list(store)?.into_iter().filter_map(|(name, bytes)| Some((Name::parse(&name)?, bytes, name))).collect();
    if obsolete == Obsolete::Skip {
        let doomed: BTreeSet<&String> = old.obsolete.iter().collect();
        files.retain(|(.., name)| !doomed.contains(name));
    }
    // Of files that begin alike, a writer may be about to delete those that are not listed.
    files.sort_by_cached_key(|(parsed, bytes, name)| {
        (parsed.zxid, !listed.contains(&**name), Reverse(*bytes), Reverse(parsed.generation))
    });
    let of_kind = |kind| files.iter().filter(move |(parsed, ..)| parsed.kind == kind);
    let snapshots = of_kind(Kind::Snapshot).map(|(parsed, _, name)| (parsed.zxid, name.clone())).collect();
    let (catalog, steps, problems) = Default::default();
    let mut rebuild = Rebuild { store, old, snapshots, catalog, steps, end: None, problems };
    for (_, _, name) in of_kind(Kind::Log) {
        match split_damage(read_log(store, name))? {
            Ok((bytes, records)) => rebuild.add_log(name, &bytes, &records)?,
            Err(why) => rebuild.problems.push(why),
        }
    }
    while rebuild.snapshots.front().is_some() {
        rebuild.take_snapshot()?;
    }
    rebuild.drop_unconfirmed();
    let Rebuild { mut catalog, steps, end, problems, .. } = rebuild;
    for chain in &mut catalog.chains {
        if let Some(known) = old.chains.iter().find(|known| known.last == chain.last) {
            chain.complete_at = known.complete_at;
        }
    }
    Ok(Rebuilt { recorder: Recorder::resume(catalog, end.map(|end| end.cursor), steps), problems })
}

impl Rebuild<'_> {
    /// Runs `work` on what has been rebuilt so far, and returns the tree or the damage.
    fn restore(
        &self,
        work: impl FnOnce(&mut Restorer<'_>) -> Result<DataTree, Refusal>,
    ) -> Result<Result<DataTree, String>, Error> {
        let storage = &mut Files(self.store);
        let tree = work(&mut Restorer { catalog: &self.catalog, storage, ttl_forms: TtlForms::Extended });
        split_damage(tree.map_err(Refusal::into_error))
    }

    /// Adds the next snapshot to the newest range if it is at its end, or begins a range with it if it is later.
    fn take_snapshot(&mut self) -> Result<(), Error> {
        let Some((zxid, name)) = self.snapshots.pop_front() else { return Ok(()) };
        if self.catalog.snapshots().next_back().is_some_and(|newest| newest.zxid == zxid) {
            return Ok(());
        }
        let mut snapshot = match split_damage(read_snapshot(self.store, &name, zxid))? {
            Ok(snapshot) => snapshot,
            Err(why) => {
                self.problems.push(why);
                return Ok(());
            }
        };
        let is_same = |known: &Snapshot| (known.zxid, known.digest) == (zxid, snapshot.digest);
        let known =
            self.old.chains.iter().find_map(|chain| Some((chain, chain.snapshots.iter().find(|s| is_same(s))?)));
        if let (Some(end), Some(chain)) = (&mut self.end, self.catalog.chains.last_mut()) {
            if zxid == chain.last && end.tree.digest() == snapshot.digest {
                snapshot.time = known.map_or(chain.complete_at, |(_, known)| known.time);
                chain.snapshots.push(snapshot);
                end.unconfirmed = None;
                return Ok(());
            }
            if zxid <= end.unconfirmed.as_ref().map_or(chain.last, |(confirmed, _)| confirmed.last) {
                self.problems.push(format!("{name}: the log leads to a different tree"));
                return Ok(());
            }
        }
        match self.restore(|restorer| restorer.load(&snapshot, Values::Digested))? {
            Ok(tree) => {
                self.drop_unconfirmed();
                snapshot.time = known.map_or(snapshot.time, |(_, known)| known.time);
                let recorded =
                    known.filter(|(chain, _)| chain.first().zxid == zxid).and_then(|(c, _)| c.gap_before.clone());
                let gap = self.catalog.chains.last().map(|chain| {
                    recorded.unwrap_or_else(|| format!("no intact file has the transactions after {}", chain.last))
                });
                let cursor = self.cursor_at(&snapshot);
                self.end = Some(End {
                    tree,
                    replay: Replay::new(zxid, zxid),
                    cursor,
                    is_dated: known.is_some(),
                    unconfirmed: None,
                });
                let complete_at = snapshot.time;
                self.catalog.chains.push(Chain { gap_before: gap, snapshots: vec![snapshot], last: zxid, complete_at });
            }
            Err(why) => self.problems.push(why),
        }
        Ok(())
    }

    /// Returns the cursor at a snapshot, with what the old manifest knows about its history.
    fn cursor_at(&self, snapshot: &Snapshot) -> Cursor {
        let mut newest = self.old.chains.last().into_iter().flat_map(|chain| &chain.snapshots);
        let is_known = newest.any(|known| (known.zxid, known.digest) == (snapshot.zxid, snapshot.digest));
        match self.old.cursor.as_ref().filter(|_| is_known) {
            Some(cursor) => cursor.rewound_to(snapshot),
            None => Cursor::at(snapshot, &Lineage::starting_at(snapshot.zxid)),
        }
    }

    /// Takes back the transactions that no tree digest has confirmed. The tree is then out of date.
    fn drop_unconfirmed(&mut self) {
        let (Some(end), Some(chain)) = (&mut self.end, self.catalog.chains.last_mut()) else { return };
        let Some(confirmed) = end.unconfirmed.take() else { return };
        (*chain, end.cursor) = confirmed;
        let kept = self.catalog.segments.partition_point(|segment| segment.last <= chain.last);
        let first = self.catalog.segments.drain(kept..).next();
        self.problems
            .extend(first.map(|first| format!("{}: nothing shows that it follows {}", first.file.name, chain.last)));
        self.steps.retain(|step| step.zxid <= chain.last);
    }

    fn add_log(&mut self, name: &str, bytes: &[u8], records: &[(Record, u64)]) -> Result<(), Error> {
        let intact = records.last().map_or(0, |(_, end)| *end);
        if intact < bytes.len() as u64 {
            self.problems.push(format!("{name}: only its first {intact} of {} bytes are intact", bytes.len()));
        }
        let (mut entry, mut previous) = (None::<Segment>, None::<Zxid>);
        let (mut skipped, mut has_mismatch) = (0, false);
        for (record, length) in records {
            while self.snapshots.front().is_some_and(|(zxid, _)| *zxid < record.zxid) {
                // The snapshot may begin a range within this file.
                let is_in_doubt = self.end.as_ref().is_some_and(|end| end.unconfirmed.is_some());
                if is_in_doubt || entry.as_ref().is_some_and(|entry| entry.last < self.snapshots[0].0) {
                    self.list(entry.take(), name, bytes);
                }
                self.take_snapshot()?;
            }
            let before = previous.replace(record.zxid);
            let Some(end) = self.end.as_ref().map(|end| end.cursor.zxid).filter(|end| *end < record.zxid) else {
                continue;
            };
            // The zxid that precedes this one in its history, as far as the file or the old manifest says.
            let listed = || Some(self.old.segments.iter().find(|segment| segment.file.name == name)?.after);
            let of_lineage = || self.old.cursor.as_ref()?.lineage.before_epoch(record.zxid, &record.payload);
            let is_same_epoch = record.zxid.epoch() == end.epoch();
            let before = if is_same_epoch { Some(end) } else { before.or_else(listed).or_else(of_lineage) };
            let is_next = record.zxid.follows(end) && before.is_none_or(|before| before == end);
            let (Some(state), Some(chain), true) = (&mut self.end, self.catalog.chains.last_mut(), is_next) else {
                skipped += usize::from(!has_mismatch);
                continue;
            };
            if before.is_none() {
                state.unconfirmed.get_or_insert_with(|| (chain.clone(), state.cursor.clone()));
            }
            let (point, digest) = match apply(&mut state.tree, record, &mut state.replay) {
                Ok(result) => result,
                Err(why) => {
                    self.list(entry.take(), name, bytes);
                    self.problems.push(format!("{name}: transaction {} {why}", record.zxid));
                    self.take_back_mismatch()?;
                    // A snapshot may begin another range later in this file.
                    has_mismatch = true;
                    continue;
                }
            };
            state.unconfirmed.take_if(|_| digest.is_some());
            if !core::mem::replace(&mut state.is_dated, true) {
                chain.snapshots[0].time = point.time;
            }
            if let Some(before) = state.cursor.advance(record, point.time, digest) {
                ClockStep::record(&mut self.steps, before, point);
            }
            chain.last = point.zxid;
            chain.complete_at = point.time;
            let entry = entry.get_or_insert_with(|| Segment::empty(end));
            entry.extend(point);
            entry.file.bytes = *length;
        }
        self.list(entry, name, bytes);
        if skipped > 0 {
            self.problems.push(format!("{name}: {skipped} of its transactions follow no intact snapshot or segment"));
        }
        Ok(())
    }

    /// Returns to the last confirmed state after a transaction has changed the tree, but given the wrong digest.
    fn take_back_mismatch(&mut self) -> Result<(), Error> {
        self.drop_unconfirmed();
        let end = self.catalog.chains.last().map_or(Zxid::ZERO, |chain| chain.last);
        let tree = self
            .restore(|restorer| restorer.tree_with(end, Values::Digested))?
            .map_err(|why| Error::new(ErrorKind::Other, why))?;
        self.end = self.end.take().map(|state| End { tree, replay: Replay::new(end, end), ..state });
        Ok(())
    }

    /// Adds a segment to the catalog, with the checksum of the part of the file that it uses.
    fn list(&mut self, entry: Option<Segment>, name: &str, bytes: &[u8]) {
        if let Some(mut entry) = entry {
            entry.file = Checksum::of(&bytes[..entry.file.bytes as usize]).file(name.into());
            self.catalog.segments.push(entry);
        }
    }
}
