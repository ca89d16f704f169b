//! What a backup holds, and which of it retention may remove. The field names are part of backup format 1.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::ids::{Millis, Zxid};

/// A state of the tree that can be restored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Point {
    /// The last transaction that the state includes.
    pub zxid: Zxid,
    /// A time at which the tree had this state, in ms since 1970.
    pub time: Millis,
}

/// A file of the backup.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct File {
    /// The name within the destination.
    pub name: String,
    /// The number of bytes that belong to the backup. A segment that was being extended may be longer.
    pub bytes: u64,
    /// The SHA-256 of those bytes, in hexadecimal.
    pub sha256: String,
}

/// The exact tree at one zxid.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Snapshot {
    /// The last transaction that the snapshot includes.
    pub zxid: Zxid,
    /// The server's time when the snapshot was complete. No transaction in it is newer.
    pub time: Millis,
    /// The tree digest.
    pub digest: u64,
    /// The file, in ZooKeeper's snapshot format.
    pub file: File,
}

/// Consecutive committed transactions.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Segment {
    /// The zxid that precedes the first transaction in the history.
    pub after: Zxid,
    /// The zxid of the last transaction.
    pub last: Zxid,
    /// The time of the last transaction.
    pub last_time: Millis,
    /// The latest time of any transaction. It exceeds `last_time` if a clock went back.
    pub max_time: Millis,
    /// The number of transactions.
    pub transactions: u64,
    /// The file, in ZooKeeper's log format.
    pub file: File,
}

/// A snapshot and every transaction after it up to `last`. Each zxid in a chain can be restored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Chain {
    /// Why the chain does not continue the one before it.
    pub gap_before: Option<String>,
    /// The snapshots in ascending order. There is at least one.
    pub snapshots: Vec<Snapshot>,
    /// The last transaction.
    pub last: Zxid,
    /// The time up to which the chain has every committed transaction.
    pub complete_at: Millis,
}

/// How much of a backup to keep. A snapshot stays if either rule wants it; without any rule, everything stays.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Retention {
    /// The number of newest snapshots to keep.
    pub count: Option<usize>,
    /// Every point from this time on must stay restorable.
    pub since: Option<Millis>,
}

/// The contents of a backup. Zxids rise through all chains.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Catalog {
    /// The chains, oldest first.
    pub chains: Vec<Chain>,
    /// The segments of all chains, oldest first.
    pub segments: Vec<Segment>,
}

impl Snapshot {
    /// Returns the state that the snapshot holds.
    #[must_use]
    pub const fn point(&self) -> Point {
        Point { zxid: self.zxid, time: self.time }
    }
}

impl Segment {
    pub(super) fn empty(after: Zxid) -> Self {
        Self { after, last: after, last_time: 0, max_time: Millis::MIN, transactions: 0, file: File::default() }
    }

    pub(super) fn extend(&mut self, transaction: Point) {
        self.last = transaction.zxid;
        self.last_time = transaction.time;
        self.max_time = self.max_time.max(transaction.time);
        self.transactions += 1;
    }

    pub(super) const fn end(&self) -> Point {
        Point { zxid: self.last, time: self.last_time }
    }
}

impl Chain {
    /// Returns the oldest state that can be restored.
    #[must_use]
    pub fn first(&self) -> Point {
        self.snapshots.first().map_or(self.end(), Snapshot::point)
    }

    /// Returns the newest state that can be restored.
    #[must_use]
    pub const fn end(&self) -> Point {
        Point { zxid: self.last, time: self.complete_at }
    }
}

impl Catalog {
    /// Returns the segments that hold the transactions after `after` up to `to`.
    #[must_use]
    pub fn segments_between(&self, after: Zxid, to: Zxid) -> &[Segment] {
        let rest = &self.segments[self.segments.partition_point(|segment| segment.last <= after)..];
        &rest[..rest.partition_point(|segment| segment.after < to && after < to)]
    }

    /// Returns all snapshots, oldest first.
    pub fn snapshots(&self) -> impl DoubleEndedIterator<Item = &Snapshot> {
        self.chains.iter().flat_map(|chain| &chain.snapshots)
    }

    /// Returns all snapshot and segment files.
    pub fn files(&self) -> impl Iterator<Item = &File> {
        self.snapshots().map(|snapshot| &snapshot.file).chain(self.segments.iter().map(|segment| &segment.file))
    }

    /// Checks that the entries are in order and that the segments of each chain leave no gap.
    pub fn validate(&self) -> Result<(), String> {
        let is_ordered = self.snapshots().is_sorted_by(|a, b| a.zxid < b.zxid)
            && self.chains.is_sorted_by(|a, b| a.last < b.first().zxid)
            && self.segments.is_sorted_by(|a, b| a.last <= b.after)
            && self.segments.iter().all(|segment| segment.after < segment.last);
        if !is_ordered {
            return Err("its entries are not in zxid order".into());
        }
        for chain in &self.chains {
            if chain.snapshots.last().is_none_or(|snapshot| snapshot.zxid > chain.last) {
                return Err(format!("the range that ends at {} has no snapshot within it", chain.last));
            }
            let mut reached = chain.first().zxid;
            for segment in self.segments_between(reached, chain.last) {
                if segment.after <= reached {
                    reached = segment.last;
                }
            }
            if reached != chain.last {
                return Err(format!("it lists no segment that continues after {reached}"));
            }
        }
        Ok(())
    }

    /// Returns the files that the newest point needs: the newest snapshot, and the segments after it.
    pub(super) fn newest_files(&self) -> impl Iterator<Item = &File> {
        self.snapshots().next_back().into_iter().flat_map(|newest| {
            let segments = self.segments_between(newest.zxid, Zxid(i64::MAX));
            [&newest.file].into_iter().chain(segments.iter().map(|segment| &segment.file))
        })
    }

    /// Returns the number of oldest snapshots that `retention` does not need. The newest one is always needed.
    pub(super) fn expirable(&self, retention: Retention) -> usize {
        if retention == Retention::default() {
            return 0;
        }
        let spare = self.snapshots().count().saturating_sub(retention.count.unwrap_or(1).max(1));
        let needed_until: Vec<Millis> = (self.chains.iter())
            .flat_map(|chain| chain.snapshots.iter().skip(1).map(|next| next.time).chain([chain.complete_at]))
            .take(spare)
            .collect();
        // The search is from the end, so that one time in the future does not keep everything after it.
        needed_until.iter().rposition(|until| retention.since.is_none_or(|since| *until < since)).map_or(0, |at| at + 1)
    }

    /// Removes the oldest snapshots that `retention` does not need, and the segments before the oldest one that stays.
    /// The newest snapshot always stays. Returns the number of removed snapshots.
    pub fn expire(&mut self, retention: Retention) -> usize {
        let removed = self.expirable(retention);
        for _ in 0..removed {
            if self.chains[0].snapshots.len() > 1 {
                self.chains[0].snapshots.remove(0);
            } else {
                self.chains.remove(0);
            }
        }
        if removed > 0 {
            self.chains[0].gap_before = None;
            let start = self.chains[0].first().zxid;
            self.segments.retain(|segment| segment.last > start);
        }
        removed
    }
}
