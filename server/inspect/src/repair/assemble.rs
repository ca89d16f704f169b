//! Chooses the records and the snapshot that make up one history, and shows that none is missing.
//!
//! The history is that of the directory which would win an election. It is followed from its end back to a snapshot.
//! Within an epoch, zxids are consecutive. Where an epoch begins, the sizes of the records must show that nothing else
//! fits in between.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use quorate_core::ids::{Epoch, Zxid};
use quorate_core::wire::txn::{TxnHeader, decode_record};
use quorate_core::wire::txnlog::FRAME_LEN;

use super::index::{Entry, EpochChange, Index, Snapshot, find, hash};
use super::source::Kind;
use super::{Failure, Refusal};

/// The length of the shortest possible record, in bytes.
const MIN_RECORD: u64 = (FRAME_LEN + TxnHeader::LEN) as u64;

/// A history without gaps: a snapshot, and the records after it.
#[derive(Debug)]
pub(super) struct History<'a> {
    pub(super) dirs: &'a [Index<'a>],
    /// The directory whose history this is.
    pub(super) target: &'a Index<'a>,
    /// The `currentEpoch` that goes with the history.
    pub(super) epoch: Epoch,
    /// The zxid of the snapshot, and the last zxid.
    pub(super) base: Zxid,
    pub(super) end: Zxid,
    /// The snapshot and its directory. Without one, the history starts with the empty tree.
    pub(super) snapshot: Option<(&'a Index<'a>, &'a Snapshot)>,
    pub(super) records: Vec<Entry>,
    /// One copy of every valid record, including abandoned ones, in zxid order.
    known: Vec<Entry>,
}

impl<'a> History<'a> {
    pub(super) fn assemble(dirs: &'a [Index<'a>]) -> Result<Self, Failure> {
        let rank = |dir: &&Index<'_>| (dir.epoch(), dir.last(), dir.diagnosis.knows_end);
        let target = dirs.iter().max_by_key(rank).ok_or_else(|| "no directory was given".to_owned())?;
        refuse_other_ensembles(dirs)?;
        let (epoch, end, known) = (target.epoch(), target.last(), merge(dirs)?);
        let mut history = Self { dirs, target, epoch, base: end, end, snapshot: None, records: Vec::new(), known };
        history.follow_back()?;
        history.check_epoch_changes()?;
        history.check_end()?;
        dirs.iter().try_for_each(|dir| history.check_belongs(dir))?;
        Ok(history)
    }

    /// Collects the records from the end back to the newest snapshot.
    fn follow_back(&mut self) -> Result<(), Refusal> {
        let mut missing = Vec::new();
        loop {
            let at = self.base;
            self.snapshot = self.snapshot_at(at);
            if self.snapshot.is_some() || at <= Zxid::ZERO {
                break;
            }
            let first = if let Some(entry) = find(&self.known, at) {
                self.records.push(*entry);
                at
            } else {
                let record = self.known[..self.known.partition_point(|entry| entry.zxid < at)].last();
                let snapshots = self.valid_snapshots().map(|(_, snapshot)| snapshot.zxid).filter(|zxid| *zxid < at);
                let below = snapshots.chain(record.map(|entry| entry.zxid)).fold(Zxid::new(at.epoch(), 0), Zxid::max);
                let first = below.next().min(at);
                missing.insert(0, (first, at));
                first
            };
            if first.counter() == 0 && !missing.is_empty() {
                break;
            }
            self.base = if self.begins_epoch(first) { self.before_epoch(first) } else { Zxid(first.0 - 1) };
        }
        self.records.reverse();
        if missing.is_empty() { Ok(()) } else { Err(Refusal::missing(missing)) }
    }

    fn valid_snapshots(&self) -> impl Iterator<Item = (&'a Index<'a>, &'a Snapshot)> + use<'a> {
        let all = self.dirs.iter().flat_map(|dir| dir.snapshots.iter().map(move |snapshot| (dir, snapshot)));
        all.filter(|(_, snapshot)| snapshot.trailer.is_some())
    }

    /// Returns a valid snapshot of this zxid. A fuzzy one must end at a record that has been collected.
    fn snapshot_at(&self, zxid: Zxid) -> Option<(&'a Index<'a>, &'a Snapshot)> {
        let is_covered = |end| end == zxid || self.records.iter().any(|entry| entry.zxid == end);
        let usable = self.valid_snapshots().filter(|(_, snapshot)| snapshot.zxid == zxid && is_covered(snapshot.end()));
        usable.min_by_key(|(_, snapshot)| snapshot.end())
    }

    /// Returns whether the predecessor of this transaction cannot be told from its zxid.
    fn begins_epoch(&self, zxid: Zxid) -> bool {
        let start = Zxid::new(zxid.epoch(), 0);
        let is_known =
            || start <= Zxid::ZERO || find(&self.known, start).is_some() || self.snapshot_at(start).is_some();
        zxid.counter() == 1 && !is_known()
    }

    /// Returns the places where a directory's log passes into the epoch of `first`, or over it.
    fn changes_into(&self, first: Zxid) -> impl Iterator<Item = (&'a Index<'a>, &'a EpochChange)> + use<'a> {
        let all = self.dirs.iter().flat_map(|dir| dir.changes.iter().map(move |change| (dir, change)));
        all.filter(move |(_, change)| change.between.after.epoch() < first.epoch() && change.next >= first)
    }

    /// Returns the newest zxid that is known to precede the epoch of `first`. A directory that never reached that epoch
    /// may end with transactions that were abandoned, so only its committed ones count.
    fn before_epoch(&self, first: Zxid) -> Zxid {
        let logged = self.changes_into(first).flat_map(|(dir, change)| {
            let after = change.between.after;
            dir.snapshots.iter().map(|snapshot| snapshot.zxid).filter(move |zxid| *zxid > after).chain([after])
        });
        // A directory can have reached the epoch without having a readable record of it.
        let synced = self.dirs.iter().filter(|dir| dir.epoch() >= first.epoch()).flat_map(|dir| {
            let is_current = |zxid: &Zxid| dir.snapshots.iter().all(|snapshot| snapshot.zxid <= *zxid);
            dir.tail.map(|tail| tail.after).filter(is_current).into_iter().chain(dir.epoch_ends()).chain([dir.last()])
        });
        let all = logged.chain(synced).chain(self.dirs.iter().map(Index::committed));
        let exists = |zxid: &Zxid| zxid.counter() > 0 || self.snapshot_at(*zxid).is_some();
        all.filter(|zxid| zxid.epoch() < first.epoch()).filter(exists).max().unwrap_or_default()
    }

    fn check_epoch_changes(&self) -> Result<(), Refusal> {
        // After an interrupted repair, the unreadable end of an old log may precede the new log that repeats it.
        let is_resumed = self.dirs.iter().any(|dir| self.checked_marker(dir).exists());
        let mut previous = self.base;
        for first in self.records.iter().map(|entry| entry.zxid) {
            if previous.next() != first && !(is_resumed && previous == self.base) && !self.is_adjacent(first) {
                return Err(Refusal::incomplete(format!(
                    "transactions may be missing between {previous} and {first}: no directory can read that part of \
                     the log"
                )));
            }
            previous = first;
        }
        Ok(())
    }

    /// Returns whether a directory shows that the history has every transaction just before the epoch of `first`.
    fn is_adjacent(&self, first: Zxid) -> bool {
        let (mut fits, mut has_room) = (false, false);
        for (_, EpochChange { between, next, is_in_one_file }) in self.changes_into(first) {
            let (bytes, is_exact) = self.bytes_between(between.after, *next);
            if is_exact && self.contains_or_precedes(between.after) && between.bytes.abs_diff(bytes) < MIN_RECORD {
                if *is_in_one_file {
                    return true;
                }
                fits = true;
            }
            // Between two files, a lost file or a lost end of one leaves no trace, so the other directories must agree.
            has_room |= is_exact && between.is_framed && between.bytes >= bytes + MIN_RECORD;
        }
        fits && !has_room
    }

    /// Returns how many bytes the records strictly between two zxids take at least, and whether that is exact.
    fn bytes_between(&self, after: Zxid, next: Zxid) -> (u64, bool) {
        let range = |entries: &[Entry], after: Zxid, next: Zxid| {
            let inside = entries[entries.partition_point(|entry| entry.zxid <= after)..].iter();
            let inside = inside.take_while(|entry| entry.zxid < next);
            inside.fold((0, 0), |(count, bytes), entry| (count + 1, bytes + u64::from(entry.length)))
        };
        let (_, assembled) = range(&self.records, after, next);
        if after >= self.base {
            return (assembled, true);
        }
        let from = after.max(Zxid::new(self.base.epoch(), 0));
        let (count, bytes) = range(&self.known, from, self.base.next());
        let absent = self.base.0.abs_diff(from.0).saturating_sub(count);
        (assembled + bytes + absent * MIN_RECORD, from == after && absent == 0)
    }

    /// Refuses if a directory may have acknowledged a transaction after the end.
    fn check_end(&self) -> Result<(), Refusal> {
        let end = self.end;
        if !self.target.diagnosis.knows_end {
            return Err(Refusal::incomplete(format!(
                "transactions may be missing after {end}: {} has the newest history, but cannot tell where it ended",
                self.target.source.name
            )));
        }
        self.dirs.iter().find(|dir| dir.epoch() == self.epoch && self.has_longer_tail(dir)).map_or(Ok(()), |dir| {
            Err(Refusal::incomplete(format!(
                "transactions may be missing after {end}: the unreadable end of the log of {} has room for more",
                dir.source.name
            )))
        })
    }

    /// Returns the file that marks a directory as checked against this history until its repair is complete. The check
    /// may rest on old records, which a second run no longer finds in the directories that are repaired by then.
    pub(super) fn checked_marker(&self, dir: &Index<'_>) -> PathBuf {
        dir.source.dirs.data.join(format!("repair-{:x}-{:x}-{:x}.checked", self.epoch, self.base.0, self.end.0))
    }

    /// Returns whether a directory's log ends with more unreadable bytes than the history explains.
    fn has_longer_tail(&self, dir: &Index<'_>) -> bool {
        let explained = |after| self.bytes_between(after, Zxid(i64::MAX)).0;
        dir.tail.is_some_and(|tail| !tail.is_interrupted && tail.bytes >= explained(tail.after) + MIN_RECORD)
            && !self.checked_marker(dir).exists()
    }

    /// Refuses a directory that has another history, or that would be replaced although nothing relates it to this one.
    fn check_belongs(&self, dir: &Index<'a>) -> Result<(), Failure> {
        let (name, target) = (&dir.source.name, &self.target.source.name);
        if !self.contains_or_precedes(dir.committed()) {
            return Err(self.lacks_committed(dir).into());
        }
        let marked = dir.mark.zxid;
        let is_lost = !dir.holds(marked) && dir.snapshots.iter().all(|snapshot| snapshot.zxid != marked);
        if is_lost && find(&self.records, marked).is_some_and(|entry| entry.sum != dir.mark.sum) {
            return Err(Refusal::conflict(format!("the watermark of {name} is of another transaction {marked}")).into());
        }
        if dir.diagnosis.damage.is_none() || self.checked_marker(dir).exists() {
            return Ok(());
        }
        let mut known = self.dirs.iter().filter(|other| self.is_of_same_ensemble(other));
        if !(dir.entries.is_empty() || self.is_of_same_ensemble(dir) || known.any(|other| dir.shares_record(other))) {
            return Err(
                Refusal::conflict(format!("nothing shows that {name} and {target} are of the same ensemble")).into()
            );
        }
        let is_replaced = dir.source.kind == Kind::Standalone && dir.source.may_change;
        if is_replaced && !self.continues(dir)? {
            return Err(
                Refusal::unproven(name, &self.snapshot.map_or(self.target, |(from, _)| from).source.name).into()
            );
        }
        Ok(())
    }

    /// Returns whether the history is known to pass through the newest transaction that a standalone directory can show.
    /// Its zxid proves nothing: a server that is set back to an older copy uses the same zxids again, under the same id.
    fn continues(&self, dir: &Index<'a>) -> crate::Result<bool> {
        let Some((from, snapshot)) = self.snapshot.filter(|(from, _)| !std::ptr::eq(*from, dir)) else {
            return Ok(true);
        };
        let (own, marked) = (dir.entries.last(), dir.mark.zxid);
        // `merge` has compared the records of the history, and `check_belongs` the watermark.
        if marked > self.base || own.is_some_and(|own| own.zxid > self.base) {
            return Ok(true);
        }
        if from.holds(marked) && own.is_none_or(|own| own.zxid < marked) {
            return Ok(from.holds_mark_of(dir));
        }
        let Some(own) = own else { return Ok(marked == Zxid::ZERO) };
        let digest = decode_record(payload(RecordReader::new(self.dirs).read(own)?)).ok().and_then(|record| record.2);
        let of_snapshot = snapshot.trailer.as_ref().and_then(|trailer| trailer.digest);
        Ok(from.holds(own.zxid) || digest.is_some_and(|digest| of_snapshot == Some((own.zxid, digest.digest))))
    }

    fn is_of_same_ensemble(&self, dir: &Index<'a>) -> bool {
        dir.ensemble.is_some() && dir.ensemble == self.target.ensemble
            || dir.shares_record(self.target)
            || dir.entries.iter().any(|entry| entry.zxid == self.base || find(&self.records, entry.zxid).is_some())
    }

    pub(super) fn lacks_committed(&self, dir: &Index<'_>) -> Refusal {
        Refusal::conflict(format!(
            "{} has committed transaction {}, which the newer history of {} lacks",
            dir.source.name,
            dir.committed(),
            self.target.source.name
        ))
    }

    /// Returns whether this zxid is in the history, or is too old for its records to tell.
    pub(super) fn contains_or_precedes(&self, zxid: Zxid) -> bool {
        let is_epoch_start = zxid.counter() == 0 && find(&self.records, zxid.next()).is_some();
        zxid <= self.base || is_epoch_start || find(&self.records, zxid).is_some()
    }
}

/// Refuses two directories whose ensemble ids differ. Members can disagree about the id for a while, so a shared record
/// counts for more.
fn refuse_other_ensembles(dirs: &[Index<'_>]) -> Result<(), Refusal> {
    for (at, one) in dirs.iter().enumerate() {
        for other in &dirs[at + 1..] {
            if let Some((id, other_id)) = one.ensemble.zip(other.ensemble).filter(|(id, other_id)| id != other_id)
                && !one.shares_record(other)
            {
                let (one, other) = (&one.source.name, &other.source.name);
                return Err(Refusal::conflict(format!(
                    "{one} and {other} are of different ensembles, {id} and {other_id}"
                )));
            }
        }
    }
    Ok(())
}

/// Returns one copy of each record, in zxid order. Refuses if two valid copies differ.
fn merge(dirs: &[Index<'_>]) -> Result<Vec<Entry>, Failure> {
    let mut all: Vec<Entry> = dirs.iter().flat_map(|dir| &dir.entries).copied().collect();
    // The longest copy comes first, because it has the tree digest if any copy does.
    all.sort_by_key(|entry| (entry.zxid, std::cmp::Reverse(entry.length)));
    all.dedup_by_key(|entry| (entry.zxid, entry.hash));
    let mut reader = RecordReader::new(dirs);
    for pair in all.windows(2).filter(|pair| pair[0].zxid == pair[1].zxid) {
        let one = payload(reader.read(&pair[0])?).to_vec();
        if !is_same_transaction(&one, payload(reader.read(&pair[1])?)) {
            let [one, other] =
                [pair[0], pair[1]].map(|entry| dirs[entry.dir as usize].logs[entry.log as usize].shown());
            let what = format!("{one} and {other} have different transactions with the zxid {}", pair[0].zxid);
            return Err(Refusal::conflict(what).into());
        }
    }
    all.dedup_by_key(|entry| entry.zxid);
    Ok(all)
}

/// ZooKeeper encodes a proposal again before it logs it, and may leave out the tree digest.
fn is_same_transaction(one: &[u8], other: &[u8]) -> bool {
    let (Ok(one), Ok(other)) = (decode_record(one), decode_record(other)) else { return false };
    one.0 == other.0 && one.1 == other.1 && one.2.zip(other.2).is_none_or(|(one, other)| one == other)
}

/// Returns the payload of a whole record.
pub(super) fn payload(record: &[u8]) -> &[u8] {
    &record[FRAME_LEN - 1..record.len() - 1]
}

/// Reads indexed records again.
pub(super) struct RecordReader<'a> {
    dirs: &'a [Index<'a>],
    /// The log that was read last, with its directory's index and its own.
    open: Option<((u32, u32), File)>,
    record: Vec<u8>,
}

impl<'a> RecordReader<'a> {
    pub(super) const fn new(dirs: &'a [Index<'a>]) -> Self {
        Self { dirs, open: None, record: Vec::new() }
    }

    /// Returns the record with its frame. Fails if the payload is not the one that was indexed.
    pub(super) fn read(&mut self, entry: &Entry) -> crate::Result<&[u8]> {
        let (id, log) = ((entry.dir, entry.log), &self.dirs[entry.dir as usize].logs[entry.log as usize]);
        let failed = |e| format!("{}: {e}", log.shown());
        let file = match self.open.take().filter(|(open, _)| *open == id) {
            Some((_, file)) => file,
            None => File::open(&log.path).map_err(failed)?,
        };
        self.record.resize(entry.length as usize, 0);
        file.read_exact_at(&mut self.record, entry.start).map_err(failed)?;
        self.open = Some((id, file));
        if hash(payload(&self.record)) != entry.hash {
            return Err(format!("{}: record {} changed while it was being read", log.shown(), entry.zxid));
        }
        Ok(&self.record)
    }
}
