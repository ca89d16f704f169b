//! The self-check of the projected tree.

use super::Projection;
use crate::invariant::{Checked, invariant};
use crate::request::prepare::paths;
use crate::tree::DataTree;

impl Projection {
    /// Recounts the indexes and the digest. `tree` is the applied tree under the overlay.
    pub(in crate::request::prepare) fn check_invariants(&self, tree: &DataTree) -> Checked {
        invariant!(self.begun.is_none() && self.undo.is_empty(), "every multi is either kept or rolled back");
        let applied = tree.last_zxid();
        let (mut digest, mut ephemerals) = (tree.digest(), 0);
        invariant!(self.closing.len() == self.closes.len(), "every closing session is queued once");
        for (zxid, session) in &self.closes {
            invariant!(*zxid > applied && self.closing.contains(session), "a closing session's close is in flight");
            for node in tree.ephemerals_of(*session).filter_map(|path| tree.node(&path)) {
                digest = digest.wrapping_sub(node.digest());
            }
        }
        for (at, entry) in self.entries.iter() {
            invariant!(entry.zxid > applied, "the overlay has only changes in flight");
            invariant!(self.slot(&entry.path, entry.hash) == Some(at as u32), "every entry is indexed by its path");
            let before = self.applied_node(tree, &entry.path, entry.hash).map_or(0, |node| node.digest());
            digest = digest.wrapping_sub(before).wrapping_add(entry.digest);
            if let Some(session) = self.owner(entry.node.as_ref()) {
                invariant!(self.ephemerals.contains(&(session, at as u32)), "every ephemeral in flight is listed");
                ephemerals += 1;
            }
            if entry.node.is_some() && entry.path != "/" {
                let parent = self.get(tree, paths::parent(&entry.path)).1;
                invariant!(parent.is_some_and(|parent| parent.children() > 0), "a projected znode has a parent");
            }
        }
        invariant!(self.by_path.len() == self.entries.len(), "the path index has no other entries");
        invariant!(self.ephemerals.len() == ephemerals, "only ephemerals are listed");
        invariant!(digest == self.digest, "the projected digest is that of the applied tree plus the overlay");
        let queued = self.queue.iter().map(|(zxid, _)| *zxid);
        invariant!([applied.next()].into_iter().chain(queued).is_sorted(), "changes in flight are queued in order");
        let newest =
            self.queue.iter().filter(|(zxid, at)| self.entries.get(*at as usize).is_some_and(|e| e.zxid == *zxid));
        invariant!(newest.count() == self.entries.len(), "the newest change of each entry is queued once");
        invariant!(
            [applied.next()].into_iter().chain(self.known_sets.zxids()).is_sorted(),
            "known values belong to transactions in flight, in order"
        );
        Ok(())
    }
}
