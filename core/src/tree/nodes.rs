//! The primitives that modify znodes. Every change goes through them, so that the tree digest, the indexes and a
//! snapshot in progress never miss one.

use super::arena::{MAX_NAME, Node, NodeId};
use super::digest::{changed_stat_digest, content_crc, is_counted, stat_digest};
use super::index::path_len;
use super::{DataTree, reap};
use crate::ids::SessionId;
use crate::mutant::plant;
use crate::wire::records::{Owner, StatPersisted};

impl DataTree {
    /// Splits a path into the parent's id and the last name. Returns `None` if the path has no valid last name or the
    /// parent does not exist.
    pub(super) fn parent_and_name<'p>(&self, path: &'p str) -> Option<(NodeId, &'p str)> {
        let (parent, name) = path.rsplit_once('/').filter(|(_, name)| !name.is_empty() && name.len() <= MAX_NAME)?;
        // "/" finds the root, but no lookup would find a child of it with the path "//name".
        if parent == "/" {
            return None;
        }
        self.find(parent).map(|parent| (parent, name))
    }

    /// Adds a znode that does not exist yet. The caller must have acquired a reference to `acl` for it.
    pub(super) fn attach(
        &mut self,
        parent: NodeId,
        path: &str,
        name: &str,
        data: Option<&[u8]>,
        acl: u32,
        stat: &StatPersisted,
    ) -> NodeId {
        let id = self.attach_unindexed(parent, path, name, data, acl, stat);
        let new = self.index.insert(id, self.nodes.get(id).hash, &self.nodes);
        assert!(new, "the caller must check that the znode does not exist");
        id
    }

    /// Adds a znode to the tree without inserting it into the path index.
    pub(super) fn attach_unindexed(
        &mut self,
        parent: NodeId,
        path: &str,
        name: &str,
        data: Option<&[u8]>,
        acl: u32,
        stat: &StatPersisted,
    ) -> NodeId {
        let mut node = Node::new(acl, stat, !is_counted(path));
        node.hash = self.index.hash(path);
        node.parent = parent;
        if !node.is_uncounted() {
            node.content_crc = content_crc(path, data);
            node.crc = stat_digest(node.content_crc, stat) as u32;
        }
        self.digest = self.digest.wrapping_add(node.crc.into());
        let data = self.stored(data);
        let data_len = data.map_or(0, <[u8]>::len);
        self.bytes += path.len() + data_len;
        self.adjust_subtree_totals(parent, data_len as i64);
        let key = reap::candidate(&node, self.ttl_forms);
        let id = self.nodes.insert(node, name, data);
        if let Some(serialiser) = &mut self.serialiser {
            serialiser.skip_created(id);
        }
        self.link(parent, id);
        if let Some(session) = self.ephemeral_owner(id) {
            self.ephemerals.entry(session).or_default().insert(id);
            self.ephemeral_total += 1;
        }
        self.reapable.update(id, None, key);
        id
    }

    #[inline]
    const fn stored<'a>(&self, data: Option<&'a [u8]>) -> Option<&'a [u8]> {
        if self.keeps_values { data } else { Some(&[]) }
    }

    /// Removes a childless znode.
    pub(super) fn detach(&mut self, id: NodeId) {
        assert!(
            id != NodeId::ROOT && self.nodes.get(id).children == 0,
            "only childless znodes other than the root can be removed"
        );
        self.preserve_for_snapshot(id);
        if let Some(session) = self.ephemeral_owner(id)
            && let Some(owned) = self.ephemerals.get_mut(&session)
        {
            self.ephemeral_total -= usize::from(owned.remove(&id));
            if owned.is_empty() {
                self.ephemerals.remove(&session);
            }
        }
        let key = reap::candidate(self.nodes.get(id), self.ttl_forms);
        self.reapable.update(id, key, None);
        self.index.remove(id, &self.nodes);
        self.subtree_totals.remove(&id);
        self.adjust_subtree_totals(id, -(self.nodes.get(id).data_len() as i64));
        self.unlink(id);
        let node = self.nodes.get(id);
        self.bytes -= path_len(&self.nodes, id) + node.data_len();
        self.digest = self.digest.wrapping_sub(node.crc.into());
        self.acls.release(node.acl);
        self.nodes.remove(id);
    }

    /// Moves a znode other than the root to a free slot, and returns that. It keeps its place among its siblings.
    pub(super) fn relocate(&mut self, from: NodeId) -> NodeId {
        // For a snapshot in progress, this is a deletion and a creation.
        self.preserve_for_snapshot(from);
        let to = self.nodes.relocate(from);
        if let Some(serialiser) = &mut self.serialiser {
            serialiser.skip_created(to);
        }
        let Node { parent, prev, next, first_child, hash, .. } = *self.nodes.get(to);
        if self.nodes.get(parent).first_child == from {
            self.nodes.get_mut(parent).first_child = to;
        } else {
            self.nodes.get_mut(prev).next = to;
        }
        let successor = if next.is_none() { self.nodes.get(parent).first_child } else { next };
        self.nodes.get_mut(successor).prev = to;
        let mut at = first_child;
        while !at.is_none() {
            let child = self.nodes.get_mut(at);
            (child.parent, at) = (to, child.next);
        }
        self.index.relocate(from, to, hash);
        if let Some(owned) = self.ephemeral_owner(to).and_then(|session| self.ephemerals.get_mut(&session))
            && owned.remove(&from)
        {
            owned.insert(to);
        }
        let key = reap::candidate(self.nodes.get(to), self.ttl_forms);
        self.reapable.update(from, key, None);
        self.reapable.update(to, None, key);
        if let Some(total) = self.subtree_totals.remove(&from) {
            self.subtree_totals.insert(to, total);
        }
        to
    }

    fn ephemeral_owner(&self, id: NodeId) -> Option<SessionId> {
        match Owner::of(self.nodes.get(id).owner, self.ttl_forms) {
            Owner::Session(session) => Some(session),
            Owner::None | Owner::Container | Owner::Ttl(_) => None,
        }
    }

    /// Appends a znode to its parent's list of children.
    fn link(&mut self, parent: NodeId, id: NodeId) {
        let first = self.nodes.get(parent).first_child;
        if first.is_none() {
            self.nodes.get_mut(id).prev = id;
        } else {
            let last = core::mem::replace(&mut self.nodes.get_mut(first).prev, id);
            self.nodes.get_mut(last).next = id;
            self.nodes.get_mut(id).prev = last;
        }
        self.modify_untracked(parent, |node| {
            if first.is_none() {
                node.first_child = id;
            }
            node.children += 1;
        });
        self.adjust_descendant_counts(parent, 1);
    }

    fn unlink(&mut self, id: NodeId) {
        let node = self.nodes.get(id);
        let (parent, prev, next) = (node.parent, node.prev, node.next);
        let first = self.nodes.get(parent).first_child;
        if first != id {
            self.nodes.get_mut(prev).next = next;
        }
        let successor = if !next.is_none() {
            Some(next)
        } else if first != id {
            Some(first)
        } else {
            None
        };
        if let Some(successor) = successor {
            self.nodes.get_mut(successor).prev = prev;
        }
        self.modify_untracked(parent, |node| {
            if first == id {
                node.first_child = next;
            }
            node.children -= 1;
        });
        self.adjust_descendant_counts(parent, -1);
    }

    /// Adds `by` to the descendant count of a znode and of all its ancestors.
    fn adjust_descendant_counts(&mut self, mut at: NodeId, by: i32) {
        while !at.is_none() {
            let node = self.nodes.get_mut(at);
            node.below = node.below.checked_add_signed(by).expect("a descendant count never goes negative");
            at = node.parent;
        }
    }

    /// Modifies a znode and updates the candidates for container and TTL deletion. It does not update the tree digest
    /// or a snapshot in progress.
    fn modify_untracked(&mut self, id: NodeId, change: impl FnOnce(&mut Node)) {
        let node = self.nodes.get_mut(id);
        let before = reap::candidate(node, self.ttl_forms);
        change(node);
        let after = reap::candidate(node, self.ttl_forms);
        if before != after {
            self.reapable.update(id, before, after);
        }
    }

    /// Changes the stat of a znode.
    pub(super) fn change(&mut self, id: NodeId, change: impl FnOnce(&mut Node)) {
        self.preserve_for_snapshot(id);
        self.modify(id, change);
    }

    /// Changes data and stat of a znode, and returns by how many bytes its data grew.
    pub(super) fn set_data(
        &mut self,
        id: NodeId,
        path: &str,
        data: Option<&[u8]>,
        change: impl FnOnce(&mut Node),
    ) -> i64 {
        self.set_content(id, || content_crc(path, data), data, change)
    }

    /// Like [`DataTree::set_data`], with a function that returns the new [`content_crc`].
    #[inline]
    pub(super) fn set_content(
        &mut self,
        id: NodeId,
        crc: impl FnOnce() -> u32,
        data: Option<&[u8]>,
        change: impl FnOnce(&mut Node),
    ) -> i64 {
        plant!(self.mutants, SnapshotHasNewerData => self.bug_state.hides_change = true);
        self.preserve_for_snapshot(id);
        plant!(self.mutants, SnapshotHasNewerData => self.bug_state.hides_change = false);
        let data = self.stored(data);
        let (before, after) = (self.nodes.get(id).data_len(), data.map_or(0, <[u8]>::len));
        self.nodes.set_data(id, data);
        self.modify(id, |node| {
            if !node.is_uncounted() {
                node.content_crc = crc();
            }
            change(node);
        });
        self.bytes = self.bytes - before + after;
        let growth = after as i64 - before as i64;
        self.adjust_subtree_totals(id, growth);
        growth
    }

    /// Replaces the ACL of a znode. The caller must have acquired a reference to `acl` for it.
    pub(super) fn set_acl(&mut self, id: NodeId, acl: u32) {
        self.preserve_for_snapshot(id);
        let old = core::mem::replace(&mut self.nodes.get_mut(id).acl, acl);
        self.acls.release(old);
    }

    /// Modifies a znode, and updates the tree digest and the candidates for container and TTL deletion. It does not
    /// update a snapshot in progress.
    #[inline]
    fn modify(&mut self, id: NodeId, change: impl FnOnce(&mut Node)) {
        let (mut before, mut after) = (0, 0);
        self.modify_untracked(id, |node| {
            let (old_content, old_stat) = (node.content_crc, node.persisted());
            change(node);
            before = node.crc;
            if !node.is_uncounted() {
                node.crc = changed_stat_digest(before, (old_content, &old_stat), (node.content_crc, &node.persisted()));
            }
            after = node.crc;
        });
        self.digest = self.digest.wrapping_sub(before.into()).wrapping_add(after.into());
    }

    /// Returns a znode and all its descendants, parents first.
    pub(super) fn subtree(&self, top: NodeId) -> impl Iterator<Item = (NodeId, &Node)> {
        let after = move |id: NodeId| {
            let first = self.nodes.get(id).first_child;
            if !first.is_none() {
                return Some(first);
            }
            let mut at = id;
            while at != top {
                let node = self.nodes.get(at);
                if !node.next.is_none() {
                    return Some(node.next);
                }
                at = node.parent;
            }
            None
        };
        core::iter::successors(Some(top), move |id| after(*id)).map(|id| (id, self.nodes.get(id)))
    }

    /// Removes all descendants of a znode, deepest first.
    pub(super) fn prune(&mut self, top: NodeId) {
        let mut at = top;
        loop {
            let node = self.nodes.get(at);
            if !node.first_child.is_none() {
                at = node.first_child;
            } else if at == top {
                return;
            } else {
                let parent = node.parent;
                self.detach(at);
                at = parent;
            }
        }
    }
}
