//! U7: a server never deletes the only copy of a transaction that it knows to be committed, even beyond the fault budget.
//!
//! Beyond the budget two histories can use the same zxid, so this check identifies records by zxid and hash and remembers the
//! predecessor of each. It runs when a learner acknowledges NEWLEADER, in O(log length), and skips what it cannot identify.

use std::collections::BTreeMap;

use quorate_core::event::Event;
use quorate_core::ids::Zxid;
use quorate_core::zab::payload_hash;

use crate::disk::{SimDisk, formats};

/// A record's zxid and hash.
type Record = (Zxid, u64);

const ROOT: Record = (Zxid::ZERO, 0);

#[derive(Clone, Copy, Debug, Default)]
struct Server {
    logged: Option<Record>,
    applied: Option<Record>,
    /// Whether the current sync removes the applied record from the server's history.
    gave_up_applied: bool,
    /// The number of files in `quorate-kept` before the current sync.
    kept_before: usize,
}

/// Tracks all proposals of a run, and each server's position among them.
#[derive(Debug, Default)]
pub(crate) struct Erasure {
    predecessors: BTreeMap<Record, Option<Record>>,
    servers: BTreeMap<usize, Server>,
}

impl Erasure {
    /// Returns `candidate` if it has this zxid, otherwise the only record that does.
    fn identify(&self, zxid: Zxid, candidate: Option<Record>) -> Option<Record> {
        if zxid == Zxid::ZERO {
            return Some(ROOT);
        }
        let mut all = self.predecessors.range((zxid, 0)..=(zxid, u64::MAX)).map(|(record, _)| *record);
        candidate.filter(|record| record.0 == zxid).or_else(|| all.next().filter(|_| all.next().is_none()))
    }

    fn contains(&self, mut end: Record, record: Record) -> Option<bool> {
        while end.0 > record.0 {
            end = (*self.predecessors.get(&end)?)?;
        }
        Some(end == record)
    }

    /// Returns whether a kept log has the record, or a kept snapshot includes it. A file that a fault has damaged
    /// cannot show that, and counts unless it is among the first `earlier` ones.
    fn is_kept(&self, record: Record, earlier: usize, disk: &SimDisk) -> bool {
        disk.kept().enumerate().any(|(i, (name, bytes, is_damaged))| {
            let has_record = match formats::snapshot_zxid(&name.name) {
                Some(zxid) if zxid < record.0 || !formats::is_snapshot(bytes) => false,
                Some(zxid) => self.identify(zxid, None).and_then(|end| self.contains(end, record)) != Some(false),
                None => formats::records(bytes, formats::LOG_HEADER)
                    .any(|kept| kept.zxid == record.0 && payload_hash(&kept.payload.to_vec().into()) == record.1),
            };
            has_record || (is_damaged && i >= earlier)
        })
    }

    /// Resets the state of server `n` when it starts, because its disk may have changed.
    pub(crate) fn started(&mut self, n: usize) {
        self.servers.remove(&n);
    }

    /// Processes an event of server `n`. Returns a description of the committed transaction that the server erased, if
    /// any.
    pub(crate) fn observe(&mut self, n: usize, event: &Event, disk: &SimDisk) -> Option<String> {
        let mut s = self.servers.get(&n).copied().unwrap_or_default();
        let mut erased = None;
        match event {
            Event::Proposed { zxid, hash, .. } => _ = self.predecessors.insert((*zxid, *hash), s.logged),
            Event::Logged { zxid, hash } => s.logged = Some((*zxid, *hash)),
            Event::Applied { zxid, hash, .. } => s.applied = Some((*zxid, *hash)),
            Event::EpochAcked(_) | Event::Elected { .. } => s.kept_before = disk.kept().len(),
            Event::Recovered { last_logged, applied, .. } => {
                let applied = self.identify(*applied, s.applied);
                s = Server { logged: self.identify(*last_logged, applied), applied, ..Server::default() };
            }
            Event::TreeReplaced { zxid, .. } => (s.logged, s.gave_up_applied) = (self.identify(*zxid, None), true),
            Event::Truncated(to) => {
                s.logged = self.identify(*to, None);
                s.gave_up_applied |= s.applied.is_some_and(|applied| applied.0 > *to);
            }
            Event::NewLeaderAcked { last_logged, .. } => {
                s.logged = self.identify(*last_logged, s.logged);
                if std::mem::take(&mut s.gave_up_applied) {
                    let lost =
                        s.applied.take().filter(|at| s.logged.and_then(|end| self.contains(end, *at)) == Some(false));
                    erased = lost.filter(|at| !self.is_kept(*at, s.kept_before, disk)).map(|(zxid, _)| {
                        format!(
                            "the server had applied {zxid}, which the leader's history lacks, and discarded it \
                             without keeping a file that contains it"
                        )
                    });
                }
            }
            _ => return None,
        }
        self.servers.insert(n, s);
        erased
    }
}
