//! The transactions that a server holds in memory.
//!
//! The *window* holds recently applied transactions, from which a leader serves DIFF (ZooKeeper's `committedLog`). The
//! *tail* holds the transactions that are logged but not yet applied, whether committed or not. The tail survives
//! elections.

mod ahead;
mod invariants;
mod memory;
mod provenance;

use alloc::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use crate::cache::Cache;
use crate::config::Ensemble;
use crate::ids::{Epoch, Millis, Zxid};
use crate::jute::Reader;
use crate::lineage::{Claim, Lineage, Provenance};
use crate::tree::DataTree;
use crate::wire::txn::{SubTxn, TxnHeader};
use crate::wire::txnlog::Record;
use ahead::Ahead;
pub(crate) use ahead::SLOW_LOG_MS;
pub(crate) use provenance::{identity_of, top_level};

/// The position of a learner's last zxid relative to a history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ZxidLookup {
    /// The history contains the zxid, and all later transactions are in memory.
    Held,
    /// The zxid is older than every transaction in memory.
    Below,
    /// The history does not contain the zxid, although the zxid is within or above its range.
    Foreign {
        /// The history's last zxid before the one that was looked up.
        prev: Zxid,
    },
}

/// The most recent part of a server's history: one contiguous run of transactions in zxid order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct History {
    /// Recently applied transactions, oldest first. Those that are durable are limited by `max_count` and `max_bytes`.
    window: VecDeque<Record>,
    window_bytes: usize,
    max_count: usize,
    max_bytes: usize,
    /// What the server's account has left for the transactions that wait for the log, in bytes.
    log_room: usize,
    /// Whether it has room for more transactions in the queues of learners.
    may_keep_for_learners: bool,
    /// The zxid just before the first record of the window, or of the tail if the window is empty.
    floor: Zxid,
    ahead: Ahead,
    /// Transactions that are logged or being logged, and not yet applied.
    tail: VecDeque<Record>,
    tail_bytes: usize,
    committed: Zxid,
    applied: Zxid,
    /// The first transaction after which the tree digest did not match. Only replacing the tree repairs a mismatch.
    differs: Option<Zxid>,
    /// The tree digest minus the logged one, at the latest mismatch since the tree was loaded.
    digest_error: Option<u64>,
    lineage: Lineage,
    provenance: Provenance,
    /// The claim of the last learner whose history was found to have forked from this one.
    disputed: Claim,
    /// The tree came from a snapshot of unknown origin that may hold uncommitted transactions up to here
    /// (ZOOKEEPER-4837).
    tentative_to: Zxid,
    #[serde(skip)]
    block: Cache<PayloadBlock>,
}

/// The memory from which the next small payloads are cut. Records leave a history in order, so they can share blocks.
#[derive(Clone, Default)]
struct PayloadBlock {
    unused: BytesMut,
    /// The size of the block in bytes. It doubles from one block to the next, so that an idle server holds little.
    size: usize,
}

/// The maximum size of a [`PayloadBlock`] in bytes.
const BLOCK_MAX: usize = 32 << 10;
/// The maximum size in bytes of a payload that shares a block. This limits the unused space at the end of a block.
const SHARED_PAYLOAD_MAX: usize = BLOCK_MAX / 8;

impl History {
    /// Creates an empty history whose window holds at most `max_count` records and `max_bytes` bytes.
    #[must_use]
    pub fn new(max_count: usize, max_bytes: usize) -> Self {
        Self {
            window: VecDeque::new(),
            window_bytes: 0,
            max_count,
            max_bytes,
            log_room: usize::MAX,
            may_keep_for_learners: true,
            floor: Zxid::ZERO,
            ahead: Ahead::default(),
            tail: VecDeque::new(),
            tail_bytes: 0,
            committed: Zxid::ZERO,
            applied: Zxid::ZERO,
            differs: None,
            digest_error: None,
            lineage: Lineage::default(),
            provenance: Provenance::default(),
            disputed: Claim::default(),
            tentative_to: Zxid::ZERO,
            block: Cache::default(),
        }
    }

    /// Discards all records and restarts the history at `applied`, the zxid of the tree.
    pub fn reset(&mut self, applied: Zxid) {
        self.window.clear();
        self.window_bytes = 0;
        self.tail.clear();
        self.tail_bytes = 0;
        self.floor = applied;
        self.ahead = Ahead::default();
        self.committed = applied;
        self.applied = applied;
        self.lineage = Lineage::starting_at(applied);
        self.tentative_to = applied;
        (self.differs, self.digest_error) = (None, None);
    }

    /// Records that the snapshot that was just loaded holds committed state with this lineage.
    pub(crate) fn adopt(&mut self, lineage: Lineage) {
        self.lineage = lineage;
        self.confirm();
    }
    /// Records that the snapshot that was just loaded is of unknown origin and may hold transactions up to `end`.
    pub(crate) fn distrust_to(&mut self, end: Zxid) {
        self.tentative_to = end;
    }
    /// Records that everything in the tree is known to be committed.
    pub(crate) fn confirm(&mut self) {
        self.tentative_to = Zxid::ZERO;
    }
    /// Returns whether a snapshot of unknown origin is the only evidence that the tree is committed.
    pub(crate) fn is_tentative(&self) -> bool {
        self.tentative_to > Zxid::ZERO && self.committed <= self.tentative_to
    }
    pub(crate) const fn lineage(&self) -> &Lineage {
        &self.lineage
    }
    /// Returns the transactions that a leader must have before it may replace this history.
    pub(crate) fn claim(&self) -> Claim {
        let (last, known) = (self.last(), if self.is_tentative() { Zxid::ZERO } else { self.committed });
        // A standalone server commits all that it logs.
        self.lineage.claim(if self.provenance.is_standalone(last) { last } else { known.min(last) })
    }
    /// Returns when the newest record in memory was proposed, in ms since the Unix epoch.
    pub(crate) fn last_write_ms(&self) -> Option<Millis> {
        let record = self.tail.back().or(self.window.back())?;
        TxnHeader::decode(&mut Reader::new(&record.payload)).ok().map(|header| header.time)
    }

    /// Returns the first transaction after which the tree digest did not match the digest in the record.
    #[must_use]
    pub const fn differs(&self) -> Option<Zxid> {
        self.differs
    }
    pub(crate) const fn digest_error(&self) -> Option<u64> {
        self.digest_error
    }
    /// Records that the tree digest after transaction `zxid` exceeds the logged one by `error`.
    pub(crate) fn found_different(&mut self, zxid: Zxid, error: u64) {
        self.differs.get_or_insert(zxid);
        self.digest_error = Some(error);
    }
    /// Clears the digest mismatch: the current tree counts as correct from now on.
    pub fn is_right(&mut self) {
        self.differs = None;
    }

    /// Returns the newest epoch and zxid that a server with this history and `current` epoch can have acknowledged.
    pub(crate) fn end(&self, current: Epoch) -> (Epoch, Zxid) {
        (current.max(self.last().epoch()), self.last())
    }

    /// Returns the last zxid of the history, whether applied or not.
    #[must_use]
    pub fn last(&self) -> Zxid {
        self.tail.back().map_or(self.applied, |r| r.zxid)
    }
    /// Returns the last zxid that is known to be committed.
    #[must_use]
    pub const fn committed(&self) -> Zxid {
        self.committed
    }
    /// Returns the last zxid that was applied to the tree.
    #[must_use]
    pub const fn applied(&self) -> Zxid {
        self.applied
    }
    /// Returns the zxid just before the oldest record in memory.
    #[must_use]
    pub const fn floor(&self) -> Zxid {
        self.floor
    }
    /// Returns the size in bytes of the records that are not yet applied.
    #[must_use]
    pub const fn tail_bytes(&self) -> usize {
        self.tail_bytes
    }
    /// Returns the size in bytes of all records in memory.
    #[must_use]
    pub const fn weight(&self) -> usize {
        self.window_bytes + self.tail_bytes
    }
    /// Returns the number of records that are not yet applied.
    #[must_use]
    pub(crate) fn tail_len(&self) -> usize {
        self.tail.len()
    }
    /// Returns the records that are not yet applied, in zxid order.
    pub fn tail(&self) -> impl Iterator<Item = &Record> {
        self.tail.iter()
    }
    /// Returns the text of each configuration that an unapplied transaction proposes, in zxid order.
    pub(crate) fn proposed_members(&self) -> impl Iterator<Item = Bytes> {
        self.tail.iter().filter_map(Record::members)
    }
    /// Returns the text of the newest configuration that an unapplied transaction proposes.
    #[must_use]
    pub(crate) fn newest_members(&self) -> Option<Bytes> {
        self.tail.iter().rev().find_map(Record::members)
    }
    /// Returns the zxid of the unapplied transaction that proposes this configuration version.
    #[must_use]
    pub(crate) fn proposal_of_members(&self, version: i64) -> Option<Zxid> {
        let since = self.tail.iter().rev().take_while(|record| record.zxid >= Zxid(version));
        since.filter(|r| r.members().is_some_and(|text| Ensemble::version_of(&text) == version)).map(|r| r.zxid).next()
    }
    /// Returns the number of records in the window, and the window's first and last zxid.
    #[must_use]
    pub(crate) fn window_span(&self) -> (usize, Zxid, Zxid) {
        (self.window.len(), self.window.front().map_or(self.applied, |r| r.zxid), self.applied)
    }

    /// Copies the payload of a record that is about to be appended, usually without allocating.
    pub(crate) fn copy_payload(&mut self, payload: &[u8]) -> Bytes {
        if payload.len() > SHARED_PAYLOAD_MAX {
            return Bytes::copy_from_slice(payload);
        }
        let block = &mut *self.block;
        if block.unused.capacity() < payload.len() {
            block.size = (2 * block.size).clamp(payload.len(), BLOCK_MAX);
            block.unused = BytesMut::with_capacity(block.size);
        }
        block.unused.extend_from_slice(payload);
        block.unused.split().freeze()
    }

    /// Appends a record to the tail.
    #[inline]
    pub fn push(&mut self, record: Record) {
        assert!(
            record.zxid > self.last(),
            "ZAB: zxids in the log must increase, but {} follows {}",
            record.zxid,
            self.last()
        );
        self.tail_bytes += record.payload.len();
        self.lineage.push(record.zxid, &record.payload);
        self.provenance.push(record.zxid, &record.payload);
        self.tail.push_back(record);
    }

    /// Marks all transactions up to `zxid` as committed.
    pub(crate) fn commit_to(&mut self, zxid: Zxid) {
        if zxid > self.committed {
            self.committed = zxid;
        }
    }

    /// Prefetches the znodes of the transactions that were committed after `zxid`, and are about to be applied.
    pub(super) fn prefetch_committed(&self, zxid: Zxid, tree: &DataTree) {
        if self.committed > zxid {
            let records = self.tail.range(count_up_to(&self.tail, zxid)..);
            tree.prefetch_paths(records.take_while(|record| record.zxid <= self.committed).filter_map(written_path));
        }
    }

    /// Returns the zxid that the next COMMIT must carry: that of the first uncommitted record.
    #[must_use]
    pub(crate) fn next_undecided(&self) -> Option<Zxid> {
        self.tail.get(count_up_to(&self.tail, self.committed)).map(|r| r.zxid)
    }

    /// Returns the next record to apply, if it is committed and the log is durable up to its zxid.
    #[must_use]
    pub(crate) fn next_to_apply(&self, durable: Zxid) -> Option<&Record> {
        self.tail.front().filter(|r| r.zxid <= self.committed && r.zxid <= durable)
    }

    /// Moves the first record of the tail, which was just applied, into the window.
    #[cfg(test)]
    pub(crate) fn applied_first(&mut self) {
        self.applied_into(true);
    }

    /// Like [`History::applied_first`], but discards the record unless `kept` is true.
    pub(crate) fn applied_into(&mut self, kept: bool) {
        let record = self.tail.pop_front().expect("the applied record is in the tail");
        self.tail_bytes -= record.payload.len();
        self.applied = record.zxid;
        if !kept {
            return;
        }
        self.window_bytes += record.payload.len();
        self.window.push_back(record);
        self.trim_window();
    }

    #[inline]
    fn is_window_too_large(&self) -> bool {
        self.window.len() > self.max_count.saturating_add(self.ahead.len())
            || self.window_bytes > self.max_bytes.saturating_add(self.ahead.bytes)
    }

    #[inline]
    fn trim_window(&mut self) {
        while self.is_window_too_large() {
            let old = self.window.pop_front().expect("a window over its limit is not empty");
            self.window_bytes -= old.payload.len();
            self.floor = old.zxid;
        }
    }

    /// Clears the window without updating the floor. Used by the planted bug `ReadOnlyPhaseKeepsWindowFloor`.
    #[cfg(feature = "mutants")]
    pub(crate) fn empty_window(&mut self) {
        self.window.clear();
        self.window_bytes = 0;
    }

    /// Drops all records after `zxid` from the tail. Returns false if a later transaction is already applied to the
    /// tree.
    pub fn truncate(&mut self, zxid: Zxid) -> bool {
        while self.tail.back().is_some_and(|r| r.zxid > zxid) {
            let record = self.tail.pop_back().expect("the tail is not empty");
            self.tail_bytes -= record.payload.len();
        }
        self.committed = self.committed.min(zxid).max(self.applied);
        self.lineage.truncate(self.last());
        self.applied <= zxid
    }

    /// Looks up `zxid` in the history. It tests membership, never just the range (ZOOKEEPER-1154, ZOOKEEPER-4352).
    #[must_use]
    pub fn place(&self, zxid: Zxid) -> ZxidLookup {
        if zxid == self.last() || zxid == self.floor {
            return ZxidLookup::Held;
        }
        if zxid < self.floor {
            return ZxidLookup::Below;
        }
        let (held, before) =
            if zxid > self.applied { Self::find(&self.tail, zxid) } else { Self::find(&self.window, zxid) };
        if held || zxid == self.applied {
            return ZxidLookup::Held;
        }
        let prev = before.unwrap_or(if zxid > self.applied { self.applied } else { self.floor });
        ZxidLookup::Foreign { prev }
    }

    fn find(records: &VecDeque<Record>, zxid: Zxid) -> (bool, Option<Zxid>) {
        let i = records.partition_point(|r| r.zxid < zxid);
        let held = records.get(i).is_some_and(|r| r.zxid == zxid);
        (held, i.checked_sub(1).map(|i| records[i].zxid))
    }

    /// Returns the records after `zxid` in order, from both window and tail. `zxid` must not be below the floor.
    pub fn after(&self, zxid: Zxid) -> impl Iterator<Item = &Record> {
        debug_assert!(zxid >= self.floor, "the records after this zxid are in memory");
        self.window.range(count_up_to(&self.window, zxid)..).chain(self.tail.range(count_up_to(&self.tail, zxid)..))
    }
}

/// Returns the path of the znode that a transaction creates, deletes or sets, unless it is a multi.
fn written_path(record: &Record) -> Option<&[u8]> {
    let mut reader = Reader::new(&record.payload);
    let kind = TxnHeader::decode(&mut reader).ok()?.kind;
    SubTxn { kind, body: reader.rest() }.written().map(|(path, _)| path)
}

/// Returns the number of records up to and including `zxid`. That is usually all of them, so the last is checked first.
fn count_up_to(records: &VecDeque<Record>, zxid: Zxid) -> usize {
    let Some(last) = records.back().filter(|r| r.zxid > zxid) else { return records.len() };
    // An epoch has no gaps, so the counters give the position, unless the epoch changes in between.
    let guess = records.len().saturating_sub(last.zxid.counter().wrapping_sub(zxid.counter()) as usize);
    if guess < records.len() && records[guess].zxid > zxid && (guess == 0 || records[guess - 1].zxid <= zxid) {
        return guess;
    }
    records.partition_point(|r| r.zxid <= zxid)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn z(epoch: i64, counter: u32) -> Zxid {
        Zxid::new(epoch, counter)
    }
    fn record(zxid: Zxid) -> Record {
        Record { zxid, payload: Bytes::from_static(b"0123456789") }
    }

    #[test]
    fn window_is_limited_by_count_and_bytes() {
        let mut h = History::new(3, 1000);
        for i in 1..=5 {
            h.push(record(z(1, i)));
            h.commit_to(z(1, i));
            assert!(h.next_to_apply(z(1, i)).is_some());
            h.applied_first();
        }
        assert_eq!(h.window_span(), (3, z(1, 3), z(1, 5)));
        assert_eq!(h.floor(), z(1, 2));
        let mut h = History::new(100, 25);
        for i in 1..=5 {
            h.push(record(z(1, i)));
            h.commit_to(z(1, i));
            h.applied_first();
        }
        assert_eq!(h.window_span().0, 2);
    }

    #[test]
    fn lookup_uses_membership_not_range() {
        let mut h = History::new(10, 1000);
        h.push(record(z(1, 1)));
        h.push(record(z(1, 2)));
        h.push(record(z(2, 1)));
        h.commit_to(z(1, 2));
        h.applied_first();
        assert_eq!(h.place(z(1, 1)), ZxidLookup::Held);
        assert_eq!(h.place(z(1, 2)), ZxidLookup::Held);
        assert_eq!(h.place(z(1, 3)), ZxidLookup::Foreign { prev: z(1, 2) });
        assert_eq!(h.place(z(2, 5)), ZxidLookup::Foreign { prev: z(2, 1) });
        assert_eq!(h.place(z(2, 1)), ZxidLookup::Held);
        assert_eq!(h.after(z(1, 1)).count(), 2);
    }

    #[test]
    fn record_is_applied_only_when_committed_and_durable() {
        let mut h = History::new(10, 1000);
        h.push(record(z(1, 1)));
        assert!(h.next_to_apply(z(1, 1)).is_none());
        h.commit_to(z(1, 1));
        assert!(h.next_to_apply(z(0, 0)).is_none());
        assert!(h.next_to_apply(z(1, 1)).is_some());
    }

    #[test]
    fn truncate_drops_tail_but_not_applied_records() {
        let mut h = History::new(10, 1000);
        for i in 1..=4 {
            h.push(record(z(1, i)));
        }
        h.commit_to(z(1, 2));
        h.applied_first();
        h.applied_first();
        assert!(h.truncate(z(1, 3)));
        assert_eq!(h.last(), z(1, 3));
        assert!(!h.truncate(z(1, 1)));
    }
}
