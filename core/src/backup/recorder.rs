//! Decides whether a server continues a backup's history, and collects its transactions into segments.

mod invariants;

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::time::CLOCK_TOLERANCE_MS;
use super::{Catalog, Chain, ClockStep, File, Point, Retention, Segment, Snapshot, Status};
use crate::ids::{Millis, Zxid};
use crate::lineage::{Contents, EnsembleId, Evidence, Lineage, Sample};
use crate::wire::txn::{TxnDigest, decode_record};
use crate::wire::txnlog::{self, Record};

/// The end of a backup, with what is needed to recognise the history that it belongs to.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Cursor {
    /// The last transaction.
    pub zxid: Zxid,
    /// The tree digest after it, unless the servers write no digests.
    digest: Option<u64>,
    pub(super) lineage: Lineage,
    /// The time of the last transaction, unless the backup ends with a snapshot.
    #[serde(default)]
    time: Option<Millis>,
    /// The identity of the ensemble, if its servers have reported one.
    #[serde(default)]
    ensemble: Option<EnsembleId>,
    /// The branch of a recent transaction, which tells copies of a standalone server apart.
    #[serde(default)]
    sample: Option<Sample>,
}

impl Cursor {
    /// Returns the cursor at a snapshot of the history that has this lineage.
    pub(super) fn at(snapshot: &Snapshot, lineage: &Lineage) -> Self {
        let (zxid, digest) = (snapshot.zxid, Some(snapshot.digest));
        Self { zxid, digest, lineage: lineage.up_to(zxid), time: None, ensemble: None, sample: None }
    }

    /// Returns the cursor at an earlier snapshot of the same history.
    pub(super) fn rewound_to(&self, snapshot: &Snapshot) -> Self {
        Self { ensemble: self.ensemble, sample: self.sample, ..Self::at(snapshot, &self.lineage) }
    }

    /// Moves on to the next transaction, and returns the one before it, if its time is known.
    pub(super) fn advance(&mut self, record: &Record, time: Millis, digest: Option<u64>) -> Option<Point> {
        let before = self.time.map(|time| Point { zxid: self.zxid, time });
        self.zxid = record.zxid;
        self.digest = digest;
        self.time = Some(time);
        self.lineage.push(record.zxid, &record.payload);
        before
    }

    /// Returns the identity of the ensemble whose history the backup ends in, if it is known.
    #[must_use]
    pub const fn ensemble(&self) -> Option<EnsembleId> {
        self.ensemble
    }
}

fn ensemble_of(evidence: Option<&Evidence>) -> Option<EnsembleId> {
    Some(evidence?.provenance.identity?.id)
}

/// How a server's history relates to a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Relation {
    /// The server belongs to another ensemble, or its history has lost transactions that the backup has.
    Diverged,
    /// The server has not applied the backup's last transaction yet.
    Lagging,
    /// The server has everything that the backup has, as far as can be known.
    Continues,
}

/// Why a transaction or a snapshot is not added to a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rejection {
    /// It belongs to another history.
    Diverged,
    /// It is not committed, does not follow the end of the backup, or cannot be decoded.
    OutOfPlace,
}

/// The newest segment, whose end is not stored yet.
#[derive(Clone, Copy, Debug)]
pub struct Unsaved<'a> {
    /// The zxid of the segment's first transaction.
    pub first: Zxid,
    /// The whole file.
    pub bytes: &'a [u8],
    /// How many of the bytes are already stored.
    pub stored: usize,
}

#[derive(Clone, Debug)]
struct OpenSegment {
    first: Zxid,
    bytes: Vec<u8>,
    entry: Segment,
}

/// Extends a backup. The catalog and the cursor may be stored whenever [`Recorder::unsaved`] returns `None`.
#[derive(Clone, Debug, Default)]
pub struct Recorder {
    catalog: Catalog,
    cursor: Option<Cursor>,
    steps: Vec<ClockStep>,
    open: Option<OpenSegment>,
    /// The statuses that the recorder is working towards: the oldest one, which a busy server cannot keep moving away,
    /// and the newest one.
    targets: [Option<(Point, u64)>; 2],
    /// The zxid and the tree digest of the newest status that the recorder has reached.
    witness: Option<(Zxid, u64)>,
}

impl Recorder {
    /// Continues a stored backup in a new segment. `cursor` is `None` if the backup is empty.
    #[must_use]
    pub fn new(catalog: Catalog, cursor: Option<Cursor>) -> Self {
        Self::resume(catalog, cursor, Vec::new())
    }

    pub(super) fn resume(catalog: Catalog, cursor: Option<Cursor>, steps: Vec<ClockStep>) -> Self {
        Self { catalog, cursor, steps, ..Self::default() }
    }

    /// Returns a recorder without files that ends where a server does, for comparing another server with it.
    pub(super) fn at(status: &Status) -> Self {
        let snapshot = Snapshot { zxid: status.committed, time: 0, digest: status.digest, file: File::default() };
        Self::new(Catalog::default(), Some(Cursor::at(&snapshot, &status.lineage)))
    }

    pub(super) const fn witness(&self) -> Option<(Zxid, u64)> {
        self.witness
    }

    pub(super) fn clock_steps(&self) -> &[ClockStep] {
        &self.steps
    }

    /// Returns what the backup holds.
    #[must_use]
    pub const fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Returns the end of the backup, or `None` if it has no snapshot yet.
    #[must_use]
    pub const fn cursor(&self) -> Option<&Cursor> {
        self.cursor.as_ref()
    }

    /// Compares a server's history with the backup.
    #[must_use]
    pub fn relation(&self, status: &Status) -> Relation {
        let Some(cursor) = &self.cursor else { return Relation::Continues };
        let has_other_tree = status.committed == cursor.zxid && cursor.digest.is_some_and(|ours| ours != status.digest);
        if has_other_tree || cursor.lineage.diverges_from(&status.lineage) {
            Relation::Diverged
        } else if status.committed < cursor.zxid {
            Relation::Lagging
        } else {
            Relation::Continues
        }
    }

    /// Returns whether the lineages show that a server has the epoch in which the backup ends.
    fn shares_history(cursor: &Cursor, status: &Status) -> bool {
        cursor.zxid == Zxid::ZERO || status.lineage.shares_epoch(cursor.lineage.last())
    }

    /// Returns whether a server whose history [continues](Relation::Continues) the backup's as far as can be known is
    /// also proved to (docs/protocol/backup.md 3).
    pub(super) fn is_proved_by(&self, status: &Status, evidence: Option<&Evidence>) -> bool {
        let Some(cursor) = &self.cursor else { return true };
        let has_same_tree = status.committed == cursor.zxid && cursor.digest == Some(status.digest);
        let is_same_ensemble = cursor.ensemble.is_some() && cursor.ensemble == ensemble_of(evidence);
        let has_forked = Self::has_forked(cursor, status, evidence);
        has_same_tree || (!has_forked && (is_same_ensemble || Self::shares_history(cursor, status)))
    }

    fn has_forked(cursor: &Cursor, status: &Status, evidence: Option<&Evidence>) -> bool {
        evidence.is_some_and(|evidence| {
            evidence.provenance.compare(&status.lineage, cursor.sample.as_slice(), |_| None) == Contents::Forked
        })
    }

    /// Returns whether a server is known to have another history than the backup.
    pub(super) fn rules_out(&self, status: &Status, evidence: Option<&Evidence>) -> bool {
        let has_forked = self.cursor.as_ref().is_some_and(|cursor| Self::has_forked(cursor, status, evidence));
        self.relation(status) == Relation::Diverged
            || (!self.is_proved_by(status, evidence) && (has_forked || self.is_foreign(status, evidence)))
    }

    /// Returns whether a server has another identity, and no known history in common with the backup's end.
    pub(super) fn is_foreign(&self, status: &Status, evidence: Option<&Evidence>) -> bool {
        self.cursor.as_ref().is_some_and(|cursor| {
            let differs = cursor.ensemble.zip(ensemble_of(evidence)).is_some_and(|(ours, theirs)| ours != theirs);
            differs && !Self::shares_history(cursor, status)
        })
    }

    /// Returns whether a record is the backup's last transaction, by its zxid and its tree digest.
    pub(super) fn ends_with(&self, record: &Record) -> bool {
        let digest = decode_record(&record.payload).ok().and_then(|(_, _, digest)| digest?.comparable());
        self.cursor.as_ref().is_some_and(|end| end.zxid == record.zxid && digest.is_some() && digest == end.digest)
    }

    /// Notes the identity and the branch of a server that has the backup's history.
    pub(super) fn identify(&mut self, evidence: &Evidence) {
        if let Some(cursor) = &mut self.cursor {
            cursor.ensemble = ensemble_of(Some(evidence)).or(cursor.ensemble);
            cursor.sample = evidence.provenance.sample(&cursor.lineage, cursor.zxid, None);
        }
    }

    /// Like [`Recorder::relation`], and notes that the backup is complete up to the status's time once it has the
    /// status's last transaction.
    pub fn observe(&mut self, status: &Status) -> Relation {
        let relation = self.relation(status);
        if relation == Relation::Continues {
            let target = Some((Point { zxid: status.committed, time: status.time }, status.digest));
            self.targets = [self.targets[0].or(target), target];
            self.advance();
        }
        relation
    }

    /// Forgets the statuses of a server whose feed has ended.
    pub const fn disconnect(&mut self) {
        self.targets = [None; 2];
    }

    fn advance(&mut self) {
        let (Some(cursor), Some(chain)) = (&self.cursor, self.catalog.chains.last_mut()) else { return };
        chain.last = cursor.zxid;
        for target in &mut self.targets {
            if let Some((Point { zxid, time }, digest)) = target.take_if(|(point, _)| point.zxid <= cursor.zxid) {
                self.witness = Some((zxid, digest));
                // A time that was too late must not stay, and the small differences between servers do not count.
                let has_stepped_back = chain.complete_at.saturating_sub(time) > CLOCK_TOLERANCE_MS;
                chain.complete_at = if has_stepped_back { time } else { chain.complete_at.max(time) };
            }
        }
    }

    /// Adds the next transaction of a server with this status. The backup's own last transaction is only compared.
    pub fn push(&mut self, record: &Record, status: &Status) -> Result<(), Rejection> {
        let cursor = self.cursor.as_mut().ok_or(Rejection::OutOfPlace)?;
        let (header, _, digest) = decode_record(&record.payload).map_err(|_| Rejection::OutOfPlace)?;
        let digest = digest.and_then(TxnDigest::comparable);
        if record.zxid == cursor.zxid {
            let differs = digest.zip(cursor.digest).is_some_and(|(theirs, ours)| theirs != ours);
            return if differs { Err(Rejection::Diverged) } else { Ok(()) };
        }
        if record.zxid > status.committed || status.lineage.successor(cursor.zxid) != Some(record.zxid) {
            return Err(Rejection::OutOfPlace);
        }
        // ZooKeeper can log a wrong digest. In the cursor, it would make this server look like another ensemble's.
        let digest = digest.filter(|logged| record.zxid < status.committed || *logged == status.digest);
        let point = Point { zxid: record.zxid, time: header.time };
        let open = self.open.get_or_insert_with(|| OpenSegment {
            first: point.zxid,
            bytes: txnlog::file_header().to_vec(),
            entry: Segment::empty(cursor.zxid),
        });
        txnlog::encode(&record.payload, &mut open.bytes);
        open.entry.extend(point);
        if let Some(before) = cursor.advance(record, point.time, digest) {
            ClockStep::record(&mut self.steps, before, point);
        }
        if let Some(chain) = self.catalog.chains.last_mut() {
            // A leader's clock may be ahead of this server's, so only a status moves the time beyond a transaction.
            chain.complete_at = chain.complete_at.max(point.time.min(status.time));
        }
        self.advance();
        Ok(())
    }

    /// Returns the newest segment if it has transactions that are not stored yet.
    #[must_use]
    pub fn unsaved(&self) -> Option<Unsaved<'_>> {
        let open = self.open.as_ref()?;
        let stored = open.entry.file.bytes as usize;
        (stored < open.bytes.len()).then_some(Unsaved { first: open.first, bytes: &open.bytes, stored })
    }

    /// Records that all of [`Recorder::unsaved`] is durable in `file`. With `is_full`, a new segment follows.
    pub fn saved(&mut self, file: File, is_full: bool) {
        let Some(open) = &mut self.open else { return };
        open.entry.file = file;
        self.catalog.segments.pop_if(|segment| segment.after == open.entry.after);
        self.catalog.segments.push(open.entry.clone());
        if is_full {
            self.open = None;
        }
    }

    /// Lets the next transaction begin a new segment. Nothing may be unsaved.
    pub(super) fn close_segment(&mut self) {
        self.open = None;
    }

    /// Replaces the newest `count` segments, which are closed, by one whose file has all their transactions. Returns
    /// the replaced ones.
    pub(super) fn merge_segments(&mut self, count: usize, file: File) -> Vec<Segment> {
        let parts = self.catalog.segments.split_off(self.catalog.segments.len() - count);
        let join = |whole: Segment, part: Segment| Segment {
            after: whole.after,
            max_time: whole.max_time.max(part.max_time),
            transactions: whole.transactions + part.transactions,
            ..part
        };
        self.catalog.segments.extend(parts.iter().cloned().reduce(join).map(|whole| Segment { file, ..whole }));
        parts
    }

    /// Starts a new chain from a snapshot. `status` is from the same server, after it took the snapshot.
    pub(crate) fn begin_chain(
        &mut self,
        snapshot: Snapshot,
        status: &Status,
        gap: Option<String>,
    ) -> Result<(), Rejection> {
        let is_newer = self.cursor.as_ref().is_none_or(|cursor| cursor.zxid < snapshot.zxid);
        if !is_newer || !is_committed(&snapshot, status) || self.unsaved().is_some() {
            return Err(Rejection::OutOfPlace);
        }
        let Snapshot { zxid, time, .. } = snapshot;
        self.cursor = Some(Cursor::at(&snapshot, &status.lineage));
        self.catalog.chains.push(Chain { gap_before: gap, snapshots: vec![snapshot], last: zxid, complete_at: time });
        self.open = None;
        self.targets = [None; 2];
        Ok(())
    }

    /// Adds a snapshot to the newest chain, which must have reached it, or replaces the file of the newest one.
    /// `status` is as for [`Recorder::begin_chain`].
    pub(crate) fn add_snapshot(&mut self, snapshot: Snapshot, status: &Status) -> Result<(), Rejection> {
        if self.relation(status) == Relation::Diverged {
            return Err(Rejection::Diverged);
        }
        let chain = self.catalog.chains.last_mut().ok_or(Rejection::OutOfPlace)?;
        let is_newest = chain.snapshots.last().is_none_or(|newest| newest.zxid <= snapshot.zxid);
        if !is_newest || snapshot.zxid > chain.last || !is_committed(&snapshot, status) {
            return Err(Rejection::OutOfPlace);
        }
        match chain.snapshots.last_mut().filter(|newest| newest.zxid == snapshot.zxid) {
            Some(newest) if newest.digest != snapshot.digest => return Err(Rejection::Diverged),
            Some(newest) => newest.file = snapshot.file,
            None => chain.snapshots.push(snapshot),
        }
        Ok(())
    }

    /// Ends the newest chain at `end`, and lets its newest snapshot, which is later, begin the next. If `end` lies
    /// within a segment, `head` is that segment up to there. The segments in the gap stay until they expire.
    pub(super) fn split_chain(&mut self, end: Point, head: Option<Segment>, gap: String) {
        let Catalog { chains, segments } = &mut self.catalog;
        let Some(chain) = chains.last_mut() else { return };
        let snapshots = chain.snapshots.split_off(chain.snapshots.partition_point(|s| s.zxid <= end.zxid));
        let complete_at = snapshots.iter().map(|snapshot| snapshot.time).fold(chain.complete_at, Millis::max);
        let next = Chain { gap_before: Some(gap), snapshots, last: chain.last, complete_at };
        (chain.last, chain.complete_at) = (end.zxid, end.time);
        chains.push(next);
        if let Some(head) = head {
            let at = segments.partition_point(|segment| segment.last <= end.zxid);
            segments[at].after = head.last;
            segments[at].transactions = segments[at].transactions.saturating_sub(head.transactions);
            segments.insert(at, head);
        }
    }

    /// Applies [`Catalog::expire`]. Nothing may be unsaved.
    pub fn expire(&mut self, retention: Retention) -> usize {
        let removed = self.catalog.expire(retention);
        let start = self.catalog.chains.first().map(|chain| chain.first().zxid);
        self.steps.retain(|step| Some(step.zxid) > start);
        if self.catalog.segments.is_empty() && self.unsaved().is_none() {
            // The file of the open segment is about to be deleted.
            self.open = None;
        }
        removed
    }
}

fn is_committed(snapshot: &Snapshot, status: &Status) -> bool {
    snapshot.zxid <= status.committed && !status.lineage.excludes(snapshot.zxid)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::kinship::{Kinship, kinship};
    use crate::lineage::{Identity, Provenance};

    fn evidence(ensemble: Millis) -> Evidence {
        let identity = Identity::of_znode(Zxid::new(1, 1), ensemble);
        Evidence { provenance: Provenance::unrecorded(Some(identity), Zxid::ZERO), samples: Vec::new() }
    }

    /// Returns a server with five transactions of a leader, and `count` more from `proposer`.
    fn server(ensemble: Millis, proposer: &str, count: u32) -> (Status, Evidence) {
        let (mut lineage, mut evidence) = (Lineage::default(), evidence(ensemble));
        (1..=5).for_each(|counter| lineage.push(Zxid::new(1, counter), b"leader"));
        if proposer != "leader" {
            evidence.provenance.branch_after(Zxid::new(1, 5));
        }
        for zxid in (6..6 + count).map(|counter| Zxid::new(1, counter)) {
            lineage.push(zxid, proposer.as_bytes());
            evidence.provenance.push(zxid, proposer.as_bytes());
        }
        (Status { committed: lineage.last().zxid, digest: u64::from(count), time: 0, lineage }, evidence)
    }

    /// Returns a backup that ends at 1.8 with the digest 3.
    fn backup(proposer: &str) -> Recorder {
        let (status, evidence) = server(1, proposer, 3);
        let file = File { name: String::new(), bytes: 0, sha256: String::new() };
        let snapshot = Snapshot { zxid: status.committed, time: 0, digest: status.digest, file };
        let mut recorder = Recorder::default();
        assert_eq!(recorder.begin_chain(snapshot, &status, None), Ok(()));
        recorder.identify(&evidence);
        recorder
    }

    #[test]
    fn neither_an_identity_nor_a_shared_epoch_proves_another_branch() {
        let proposers = ["leader", "standalone", "copy"];
        for (ours, theirs) in proposers.into_iter().flat_map(|ours| proposers.map(|theirs| (ours, theirs))) {
            for ensemble in [1, 2] {
                let (recorder, (status, evidence)) = (backup(ours), server(ensemble, theirs, 9));
                assert_eq!(recorder.relation(&status), Relation::Continues);
                assert_eq!(recorder.is_proved_by(&status, Some(&evidence)), ours == theirs, "{ours} {theirs}");
                assert!(!recorder.is_foreign(&status, Some(&evidence)));
            }
        }
    }

    #[test]
    fn servers_are_kin_only_on_one_branch_of_one_history() {
        let of = |ensemble, proposer, count| {
            let (status, evidence) = server(ensemble, proposer, count);
            (status, Some(evidence))
        };
        let status =
            |committed, digest| Status { committed, digest, time: 0, lineage: Lineage::starting_at(committed) };
        let later = status(Zxid::new(2, 5), 7);
        for (other, expected) in [
            (of(1, "standalone", 3), Kinship::Same),
            (of(1, "standalone", 9), Kinship::Same),
            (of(1, "copy", 9), Kinship::Foreign),
            ((later.clone(), Some(evidence(1))), Kinship::Same),
            ((later.clone(), Some(evidence(2))), Kinship::Foreign),
            ((later, None), Kinship::Unknown),
            ((status(Zxid::ZERO, 0), None), Kinship::Unknown),
        ] {
            let ours = of(1, "standalone", 3);
            assert_eq!([kinship(&ours, &other), kinship(&other, &ours)], [expected; 2], "{other:?}");
        }
    }

    #[test]
    fn only_the_identity_or_the_tree_proves_a_server_without_a_lineage() {
        let recorder = backup("leader");
        let status =
            |committed, digest| Status { committed, digest, time: 0, lineage: Lineage::starting_at(committed) };
        let later = status(Zxid::new(2, 5), 3);
        let verdict = |evidence: Option<&Evidence>| {
            (recorder.is_proved_by(&later, evidence), recorder.is_foreign(&later, evidence))
        };
        let (ours, other) = (evidence(1), evidence(2));
        assert_eq!([Some(&ours), Some(&other), None].map(verdict), [(true, false), (false, true), (false, false)]);
        assert!(recorder.is_proved_by(&status(Zxid::new(1, 8), 3), None));
        assert!(!recorder.is_proved_by(&status(Zxid::new(1, 8), 4), None));
    }
}
