//! Every transaction that a leader has proposed. The histories form a tree, so its last zxid determines a history.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_core::event::Event;
use quorate_core::ids::{Epoch, Sid, Zxid};

/// The proposals of one epoch.
#[derive(Debug)]
struct Proposals {
    /// The last zxid of the history that the epoch continues.
    parent: Zxid,
    records: Vec<Bytes>,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// `None` stands for an epoch from before the run, or for one that two servers have used.
    epochs: BTreeMap<Epoch, Option<Proposals>>,
    /// The highest zxid that a leader has committed, or that may have been committed before the run.
    pub(super) committed: Zxid,
    /// The epochs whose leaders have asked whether they still have a quorum.
    pub(super) doubted: BTreeSet<Epoch>,
}

impl Ledger {
    /// Notes an event of a server whose log ends at `logged`.
    pub(super) fn on_event(&mut self, event: &Event, logged: Zxid, is_standalone: bool) {
        match *event {
            Event::Proposed { zxid, ref record, .. } => {
                // A standalone server commits all that reaches its log, even if it crashes first.
                if is_standalone {
                    self.committed = self.committed.max(zxid);
                }
                let is_first = logged.epoch() < zxid.epoch() || logged == Zxid::ZERO;
                let start = || is_first.then(|| Proposals { parent: logged, records: Vec::new() });
                let epoch = self.epochs.entry(zxid.epoch()).or_insert_with(start);
                match epoch {
                    Some(known) if known.records.len() + 1 == zxid.counter() as usize => {
                        known.records.push(record.clone());
                    }
                    _ => *epoch = None,
                }
            }
            Event::Decided(zxid) | Event::Established { last_logged: zxid, .. } => {
                self.committed = self.committed.max(zxid);
            }
            Event::Recovered { last_logged, .. } if last_logged > Zxid::ZERO && self.record(last_logged).is_none() => {
                self.epochs.insert(last_logged.epoch(), None);
                self.committed = self.committed.max(last_logged);
            }
            _ => {}
        }
    }

    pub(super) fn note_pre_vote(&mut self, event: &Event, sender: Sid) {
        if let Event::PreVote { leader, epoch, .. } = *event
            && leader == sender
        {
            self.doubted.insert(epoch);
        }
    }

    fn known(&self, epoch: Epoch) -> Option<&Proposals> {
        self.epochs.get(&epoch)?.as_ref()
    }

    /// Returns the bytes of a transaction, if they are known.
    pub(super) fn record(&self, zxid: Zxid) -> Option<&[u8]> {
        Some(self.known(zxid.epoch())?.records.get((zxid.counter() as usize).checked_sub(1)?)?)
    }

    /// Returns whether `next` directly follows `previous`, as far as that is known.
    pub(super) fn follows(&self, previous: Zxid, next: Zxid) -> bool {
        // ZooKeeper names the state before the first transaction of an epoch by the counter 0.
        let is_epoch_start = previous > Zxid::ZERO && previous.counter() == 0;
        match next.counter() {
            0 => false,
            1 => previous < next && (is_epoch_start || self.known(next.epoch()).is_none_or(|e| e.parent == previous)),
            _ => previous.next() == next,
        }
    }

    /// Returns where the history that ends at `last` ended when `epoch` was over, if that is known.
    pub(super) fn end_of(&self, mut last: Zxid, epoch: Epoch) -> Option<Zxid> {
        while last.epoch() > epoch.max(0) {
            last = self.known(last.epoch())?.parent;
        }
        Some(last)
    }

    /// Returns whether the history that ends at `last` contains `zxid`, if that is known.
    pub(super) fn contains(&self, last: Zxid, zxid: Zxid) -> Option<bool> {
        if zxid == Zxid::ZERO {
            return Some(true);
        }
        self.record(zxid)?;
        self.end_of(last, zxid.epoch()).map(|end| zxid <= end)
    }
}
