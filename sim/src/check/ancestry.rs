//! Follows which transactions each server's tree is made of, through restarts and snapshots.
//!
//! A zxid does not say that. A tree can lack transactions before its last one, and beyond the fault model two histories
//! can use the same zxid.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::error::ErrorCode;
use quorate_core::event::{Event, Role};
use quorate_core::ids::{Epoch, Zxid};

use crate::base::keeper::first_error;
use crate::check::answer::error_of;
use crate::check::observe::Obs;
use crate::spec::request::is_write;

/// The index of a [`Tree`].
pub(crate) type TreeId = u32;
/// The tree without any transaction.
pub(crate) const EMPTY: TreeId = 0;

/// The zxid of a transaction and the hash of its record.
pub(crate) type TxnId = (Zxid, u64);

/// What a transaction has made of another tree.
#[derive(Clone, Copy, Debug, Default)]
struct Tree {
    txn: TxnId,
    digest: u64,
    parent: TreeId,
    /// The newest tree that was made of this one, or [`EMPTY`].
    child: TreeId,
    /// The one that was made of the same parent before, or [`EMPTY`].
    sibling: TreeId,
}

#[derive(Clone, Copy, Debug)]
struct Term {
    is_member: bool,
    epoch: Epoch,
    /// The end of the log when the term began.
    history: Zxid,
}

#[derive(Clone, Debug)]
pub(crate) struct Ancestry {
    trees: Vec<Tree>,
    /// The tree of each server, or its last one if it is down.
    held: Vec<TreeId>,
    /// The servers that lead or are standalone.
    leaders: BTreeMap<usize, Term>,
    newest_epoch: Epoch,
    /// The server of each client connection.
    servers: BTreeMap<u64, usize>,
    /// The tree that each acknowledged write has made.
    acknowledged: Vec<TreeId>,
}

impl Ancestry {
    pub(crate) fn new(servers: usize) -> Self {
        Self {
            trees: vec![Tree::default()],
            held: vec![EMPTY; servers],
            leaders: BTreeMap::new(),
            newest_epoch: 0,
            servers: BTreeMap::new(),
            acknowledged: Vec::new(),
        }
    }

    pub(crate) fn observe(&mut self, what: &Obs<'_>) {
        match *what {
            Obs::Server { node, event } => self.observe_event(node, event),
            Obs::Stopped { node, .. } => _ = self.leaders.remove(&node),
            Obs::Attached { conn, node, .. } => _ = self.servers.insert(conn, node),
            Obs::Detached { conn, .. } => _ = self.servers.remove(&conn),
            Obs::Replied { conn, request, zxid, err, body, .. }
                if is_write(request.op()) && error_of(err, body) == ErrorCode::Ok =>
            {
                self.acknowledge(conn, zxid);
            }
            Obs::RepliedKeeper { conn, call, zxid, err, results, .. }
                if call.is_write() && first_error(err, results) == ErrorCode::Ok =>
            {
                self.acknowledge(conn, zxid);
            }
            _ => {}
        }
    }

    fn observe_event(&mut self, n: usize, event: &Event) {
        match *event {
            Event::Applied { zxid, hash, digest, .. } => self.held[n] = self.child(self.held[n], (zxid, hash), digest),
            Event::TreeReplaced { zxid, digest } => self.held[n] = self.loaded(n, zxid, digest),
            Event::Established { epoch, last_logged } => {
                self.newest_epoch = self.newest_epoch.max(epoch);
                self.leaders.insert(n, Term { is_member: true, epoch, history: last_logged });
            }
            Event::RoleChanged { role: Role::Standalone, epoch } => {
                self.leaders.insert(n, Term { is_member: false, epoch, history: Zxid(i64::MAX) });
            }
            Event::RoleChanged { role, .. } if role != Role::Leading => _ = self.leaders.remove(&n),
            _ => {}
        }
    }

    fn tree(&self, id: TreeId) -> &Tree {
        &self.trees[id as usize]
    }

    fn child(&mut self, parent: TreeId, txn: TxnId, digest: u64) -> TreeId {
        let sibling = self.tree(parent).child;
        let mut known = sibling;
        while known != EMPTY && (self.tree(known).txn, self.tree(known).digest) != (txn, digest) {
            known = self.tree(known).sibling;
        }
        if known == EMPTY {
            known = self.trees.len() as TreeId;
            self.trees.push(Tree { txn, digest, parent, child: EMPTY, sibling });
            self.trees[parent as usize].child = known;
        }
        known
    }

    /// Returns `id` and the trees that it was made of, newest first and without the empty one.
    fn ancestors(&self, id: TreeId) -> impl Iterator<Item = TreeId> {
        std::iter::successors(Some(id), |id| Some(self.tree(*id).parent)).take_while(|id| *id != EMPTY)
    }

    /// Returns a tree at `zxid` that `fits`, preferably one that server `n` has had.
    fn find(&self, n: usize, zxid: Zxid, fits: impl Fn(&Tree) -> bool) -> Option<TreeId> {
        let own = self.ancestors(self.held[n]).take_while(|id| self.tree(*id).txn.0 >= zxid);
        own.chain((1..self.trees.len() as TreeId).rev()).find(|id| self.tree(*id).txn.0 == zxid && fits(self.tree(*id)))
    }

    /// Returns the tree of a snapshot. One from an initial disk was not made in this run.
    fn loaded(&mut self, n: usize, zxid: Zxid, digest: u64) -> TreeId {
        if zxid == Zxid::ZERO {
            return EMPTY;
        }
        let known = self.find(n, zxid, |tree| tree.digest == digest).or_else(|| self.find(n, zxid, |_| true));
        known.unwrap_or_else(|| self.child(EMPTY, (zxid, 0), digest))
    }

    fn acknowledge(&mut self, conn: u64, zxid: Zxid) {
        let made = self.servers.get(&conn).and_then(|n| self.find(*n, zxid, |_| true));
        self.acknowledged.extend(made);
    }

    pub(crate) fn held_by(&self, n: usize) -> TreeId {
        self.held[n]
    }

    /// Returns the transactions that a tree is made of, newest first.
    pub(crate) fn history(&self, id: TreeId) -> impl Iterator<Item = TxnId> {
        self.ancestors(id).map(|id| self.tree(id).txn)
    }

    /// Returns the number of acknowledged writes that the leader's tree lacks, unless there is no current leader.
    pub(crate) fn lost_writes(&self) -> Option<u64> {
        let current = self.leaders.iter().filter(|(_, term)| term.epoch >= self.newest_epoch);
        let (n, term) = current.max_by_key(|(_, term)| term.is_member)?;
        let kept: BTreeSet<TxnId> = self.history(self.held[*n]).collect();
        let applied = self.tree(self.held[*n]).txn.0;
        let is_due = |zxid: Zxid| zxid > applied && (zxid <= term.history || zxid.epoch() == term.epoch);
        let txns = self.acknowledged.iter().map(|id| self.tree(*id).txn);
        Some(txns.filter(|txn| !kept.contains(txn) && !is_due(txn.0)).count() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn apply(ancestry: &mut Ancestry, n: usize, epoch: Epoch, digest: u64) {
        let event = Event::Applied { zxid: Zxid::new(epoch, 1), hash: epoch as u64, digest, compared: true };
        ancestry.observe_event(n, &event);
    }

    fn lost_under(mut ancestry: Ancestry, n: usize) -> Option<u64> {
        ancestry.observe_event(n, &Event::Established { epoch: 4, last_logged: Zxid::new(3, 1) });
        ancestry.lost_writes()
    }

    #[test]
    fn a_write_is_lost_if_the_leaders_tree_was_made_without_it() {
        let mut ancestry = Ancestry::new(4);
        ancestry.servers.insert(7, 0);
        for epoch in 1..=3 {
            apply(&mut ancestry, 0, epoch, 10 + epoch as u64);
            ancestry.acknowledge(7, Zxid::new(epoch, 1));
        }
        apply(&mut ancestry, 1, 1, 11);
        apply(&mut ancestry, 1, 3, 23);
        for (n, digest) in [(2, 13), (3, 23)] {
            ancestry.observe_event(n, &Event::TreeReplaced { zxid: Zxid::new(3, 1), digest });
        }
        assert_eq!(ancestry.lost_writes(), None);
        assert_eq!([0, 1, 2, 3].map(|n| lost_under(ancestry.clone(), n)), [0, 1, 0, 1].map(Some));
    }
}
