//! The self-check of the watch table.

use super::{ENTRY_BYTES, NIL, ShardedIndex, Table, Watch};
use crate::invariant::{Checked, invariant};

impl ShardedIndex {
    fn len(&self) -> usize {
        self.0.iter().map(|part| part.len()).sum()
    }
}

impl Table {
    /// Recounts the lists, the indexes and the memory.
    pub(in crate::watch) fn check_invariants(&self) -> Checked {
        let (mut of_paths, mut of_conns, mut bytes) = (0, 0, ENTRY_BYTES * self.watches.len());
        for (at, path) in self.paths.iter() {
            invariant!(self.path_hashed(&path.text, path.hash) == Some(at as u32), "every watched path is indexed");
            bytes += ENTRY_BYTES + path.text.len();
            let links = |watch: &Watch| (watch.path, watch.path_prev, watch.path_next);
            self.check_list(at, path.first, links, |_| of_paths += 1)?;
        }
        for (at, conn) in self.conns.iter() {
            invariant!(self.conn(conn.link) == Some(at as u32), "every watching connection is indexed");
            let mut own_bytes = 0;
            let links = |watch: &Watch| (watch.conn, watch.conn_prev, watch.conn_next);
            self.check_list(at, conn.first, links, |watch| {
                of_conns += 1;
                own_bytes += 2 * ENTRY_BYTES + self.paths.get(watch.path as usize).map_or(0, |path| path.text.len());
            })?;
            invariant!(own_bytes == conn.bytes, "the memory of a connection's watches equals a recount");
        }
        for (at, watch) in self.watches.iter() {
            invariant!(!watch.modes.is_empty(), "a watch without a mode is removed");
            invariant!(self.pair(watch.path, watch.conn) == Some(at as u32), "every watch is indexed");
        }
        invariant!([of_paths, of_conns] == [self.watches.len(); 2], "every watch is in the lists of both its owners");
        invariant!(bytes == self.bytes, "the memory of all watches equals a recount");
        let indexed = [self.by_path.len(), self.by_link.len(), self.by_pair.len()];
        invariant!(indexed == [self.paths.len(), self.conns.len(), self.watches.len()], "no index has other entries");
        Ok(())
    }

    /// Checks the list of the path or connection in slot `owner`, and visits its watches. `links` returns a watch's
    /// owner and its two neighbours.
    fn check_list(
        &self,
        owner: usize,
        first: u32,
        links: impl Fn(&Watch) -> (u32, u32, u32),
        mut visit: impl FnMut(&Watch),
    ) -> Checked {
        invariant!(first != NIL, "a path or connection without watches is removed");
        let (mut at, mut before) = (first, NIL);
        while let Some(watch) = self.watches.get(at as usize) {
            let (of, prev, next) = links(watch);
            invariant!(of as usize == owner, "a list has only its owner's watches");
            invariant!(next != first && (before == NIL || prev == before), "a watch points to the one before it");
            visit(watch);
            before = at;
            at = next;
        }
        invariant!(at == NIL, "a list has no removed watch");
        invariant!(links(&self.watches[first as usize]).1 == before, "the first watch points to the last");
        Ok(())
    }
}
