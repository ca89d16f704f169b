//! Lists the children of a znode piece by piece while the tree keeps changing. The list has the children at its start.
//!
//! A list can be nearly as large as the tree. A listing therefore marks the slots of the children that it has yet to
//! encode, and copies only the names of those that are deleted before their turn.

use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::applied::{Changes, SlotChange};
use super::arena::NodeId;
use super::{DataTree, NodeRef};
use crate::jute::Put;

/// The size in bytes at which a piece is full. Each is freed as soon as it has been sent.
const PIECE_BYTES: usize = 256 << 10;
/// The size of the length before each name, in bytes.
const LENGTH_BYTES: usize = 4;

/// The names of a list of children that have not been sent, in no particular order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Listing {
    /// One bit for each slot that existed at the start, set while the name of its znode has to be encoded.
    marks: Vec<u64>,
    /// No word of `marks` before this one has a bit.
    first_word: usize,
    /// The encoded size of the marked names, in bytes.
    marked_bytes: usize,
    /// The encoded names of the children that were deleted while they were marked.
    deleted: Vec<u8>,
}

impl NodeRef<'_> {
    /// Returns an upper bound on the encoded size of the list of children in bytes, in constant time.
    pub(crate) const fn most_list_bytes(&self) -> usize {
        (self.node.children as usize).saturating_mul(LENGTH_BYTES + self.tree.nodes.longest_name())
    }

    /// Returns the encoded size of the list of children in bytes.
    pub(crate) fn list_bytes(&self) -> usize {
        LENGTH_BYTES + self.children_bytes().map(|name| LENGTH_BYTES + name.len()).sum::<usize>()
    }

    /// Encodes the list of children until it has `max` bytes. Returns those in pieces, and a listing of any others.
    pub(crate) fn list(&self, max: usize) -> (Vec<Bytes>, Option<Listing>) {
        let (nodes, piece_bytes) = (&self.tree.nodes, PIECE_BYTES.min(max));
        let (mut pieces, mut piece, mut bytes, mut at) = (Vec::new(), Vec::new(), 0, self.node.first_child);
        piece.put_len(self.node.children as usize);
        while !at.is_none() && bytes + piece.len() < max {
            let child = nodes.get(at);
            if piece.len() + LENGTH_BYTES + child.name_len() > piece_bytes {
                bytes += piece.len();
                pieces.push(core::mem::replace(&mut piece, Vec::with_capacity(piece_bytes)).into());
            }
            piece.put_buffer(Some(nodes.name_bytes(child)));
            at = child.next;
        }
        piece.shrink_to_fit();
        pieces.push(piece.into());
        if at.is_none() {
            return (pieces, None);
        }
        let marks = vec![0; nodes.slot_count().div_ceil(64)];
        let mut listing = Listing { marks, first_word: usize::MAX, marked_bytes: 0, deleted: Vec::new() };
        while !at.is_none() {
            listing.mark(at);
            listing.marked_bytes += LENGTH_BYTES + nodes.get(at).name_len();
            at = nodes.get(at).next;
        }
        (pieces, Some(listing))
    }
}

impl DataTree {
    /// Returns the memory that a new listing takes, in bytes.
    pub(crate) fn listing_bytes(&self) -> usize {
        self.nodes.slot_count() / 8
    }
}

impl Listing {
    /// Returns the memory that the listing takes, in bytes.
    pub(crate) const fn held_bytes(&self) -> usize {
        self.marks.len() * 8 + self.deleted.len()
    }

    /// Returns the bytes that have yet to be sent.
    pub(crate) const fn unsent_bytes(&self) -> usize {
        self.marked_bytes + self.deleted.len()
    }

    fn mark(&mut self, id: NodeId) {
        let word = id.0 as usize / 64;
        self.marks[word] |= 1 << (id.0 % 64);
        self.first_word = self.first_word.min(word);
    }

    /// Removes the mark of a slot, and returns whether it had one.
    fn unmark(&mut self, id: NodeId) -> bool {
        let bit = 1 << (id.0 % 64);
        self.marks.get_mut(id.0 as usize / 64).is_some_and(|word| core::mem::replace(word, *word & !bit) & bit != 0)
    }

    /// Takes in the changes of a transaction, and must be given every one. Returns false, and is then of no more use,
    /// as soon as the deleted names take more than `max` bytes.
    pub(crate) fn follow(&mut self, changes: &Changes, max: usize) -> bool {
        for change in changes.slots() {
            match *change {
                SlotChange::Vacated { slot, change } if self.unmark(slot) => {
                    let name = changes[change as usize].path.rsplit('/').next().unwrap_or_default();
                    self.marked_bytes -= LENGTH_BYTES + name.len();
                    self.deleted.put_string(name);
                    if self.deleted.len() > max {
                        return false;
                    }
                }
                // A znode only moves to a lower slot, so there is a bit for that.
                SlotChange::Moved { from, to } if self.unmark(from) => self.mark(to),
                _ => {}
            }
        }
        true
    }

    /// Returns the next names, of about `bytes` bytes, or `None` if the tree has changed in a way that the listing was
    /// not told of.
    pub(crate) fn next_piece(&mut self, tree: &DataTree, bytes: usize) -> Option<Vec<u8>> {
        let mut piece = core::mem::take(&mut self.deleted);
        while self.marked_bytes > 0 && piece.len() < bytes.min(PIECE_BYTES) {
            self.first_word += self.marks[self.first_word..].iter().position(|word| *word != 0)?;
            let id = NodeId(self.first_word as u32 * 64 + self.marks[self.first_word].trailing_zeros());
            self.unmark(id);
            let node = ((id.0 as usize) < tree.nodes.slot_count()).then(|| tree.nodes.get(id))?;
            let name = (!node.is_vacant()).then(|| tree.nodes.name_bytes(node))?;
            self.marked_bytes = self.marked_bytes.checked_sub(LENGTH_BYTES + name.len())?;
            piece.put_buffer(Some(name));
        }
        Some(piece)
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;
    use alloc::format;
    use alloc::string::String;

    use super::*;
    use crate::config::Limits;
    use crate::hash::nth_random;
    use crate::ids::SessionId;
    use crate::jute::Reader;
    use crate::tree::Applied;
    use crate::wire::records::{Acl, op};
    use crate::wire::txn::{CreateMode, Txn, TxnHeader};

    /// Creates the znode, or deletes it if it exists.
    fn toggle(tree: &mut DataTree, path: &str) -> Changes {
        let (acl, mode) = (vec![Acl::world(31)], CreateMode::Plain { ephemeral: false });
        let txn = match tree.node(path) {
            Some(_) => Txn::Delete { path: path.into() },
            None => Txn::Create { path: path.into(), data: None, acl, mode, parent_cversion: -1 },
        };
        let zxid = tree.last_zxid().next();
        let (header, mut applied) =
            (TxnHeader { session: SessionId(1), cxid: 1, zxid, time: 0, kind: op::CREATE }, Applied::default());
        tree.apply(&header, &txn, &mut applied);
        applied.changes
    }

    #[test]
    fn a_list_has_the_children_at_its_start_however_znodes_come_go_and_move() {
        let mut moves = 0;
        for seed in 0..200 {
            let mut limits = Limits::default();
            limits.memory.tree_bytes = 1;
            let (mut tree, mut draws) = (DataTree::new(seed, false).within(&limits), 0..);
            let mut draw = |below: u64| nth_random(seed, draws.next().unwrap()) % below;
            let path = |n: u64| format!("/{}/{}{n}", ["a", "b"][n as usize % 2], "x".repeat(n as usize % 7));
            let first = ["/a".into(), "/b".into()].into_iter().chain((0..300).map(path));
            first.for_each(|path: String| _ = toggle(&mut tree, &path));
            let wanted: BTreeSet<String> = tree.node("/a").unwrap().children().map(String::from).collect();
            let length = tree.node("/a").unwrap().list_bytes();

            let (pieces, listing) = tree.node("/a").unwrap().list(1 + draw(100) as usize);
            let (mut list, mut listing) = (pieces.concat(), listing.unwrap());
            while listing.unsent_bytes() > 0 {
                assert_eq!(list.len() + listing.unsent_bytes(), length);
                for _ in 0..draw(20) {
                    let changes = toggle(&mut tree, &path(draw(330)));
                    moves += changes.slots().iter().filter(|slot| matches!(slot, SlotChange::Moved { .. })).count();
                    assert!(listing.follow(&changes, usize::MAX));
                }
                list.extend(listing.next_piece(&tree, 1 + draw(100) as usize).unwrap());
            }
            let names = Reader::new(&list).strings().unwrap().unwrap();
            assert_eq!(list.len(), length);
            assert_eq!(names.into_iter().map(String::from).collect::<BTreeSet<_>>(), wanted, "seed {seed}");
        }
        assert!(moves > 1000, "only {moves} znodes have moved");
    }
}
