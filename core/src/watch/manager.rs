//! Adding, removing and firing watches.

mod invariants;

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::hash::indexed;
use crate::ids::LinkId;
use crate::mutant::{Mutants, plant};
use crate::watch::mode::{Modes, WatchMode, WatcherType};
use crate::watch::table::{NIL, Table};
use crate::wire::client::{EventKind, NodeChange};

/// All watches of one server. A watch belongs to a connection and is removed when that connection closes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WatchManager {
    #[serde(deserialize_with = "indexed")]
    pub(super) table: Table,
    /// The number of recursive watches. While it is zero, firing an event skips the lookup of ancestors.
    recursive: usize,
    /// The number of entries in the data watch table. `child_watches` counts the child watch table.
    pub(super) data_watches: usize,
    pub(super) child_watches: usize,
    /// The sequence number of the last event, used to notify each connection only once per event.
    event: u64,
    /// The closed connections whose watches are still being removed.
    retired: Vec<LinkId>,
    /// A reusable buffer for the watched ancestors of one path.
    ancestors: Vec<u32>,
    mutants: Mutants,
}

impl WatchManager {
    /// Creates an empty watch manager whose hash keys are derived from `seed`.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self {
            table: Table::new(seed),
            recursive: 0,
            data_watches: 0,
            child_watches: 0,
            event: 0,
            retired: Vec::new(),
            ancestors: Vec::new(),
            mutants: Mutants::none(),
        }
    }

    /// Enables the given planted bugs.
    #[must_use]
    pub fn planted(mut self, mutants: Mutants) -> Self {
        self.mutants = mutants;
        self
    }

    /// Adds a watch on `path` for the connection `link`. Adding the same mode again has no effect.
    pub fn add(&mut self, path: &str, link: LinkId, mode: WatchMode) {
        let at = self.table.find_or_add(path, link);
        let modes = self.table.watches[at as usize].modes;
        plant!(self.mutants, OneWatchModePerPath => let modes = Modes::default());
        self.set(at, modes.with(mode.into()));
    }

    /// Returns whether the connection `link` has a watch of type `kind` on `path`.
    #[must_use]
    pub fn contains(&self, path: &str, link: LinkId, kind: WatcherType) -> bool {
        let at = self.table.find(path, link);
        at.is_some_and(|at| self.table.watches[at as usize].modes.has(kind.into()))
    }

    /// Removes the watches of type `kind` that the connection `link` has on `path`. Returns whether there were any.
    pub fn remove(&mut self, path: &str, link: LinkId, kind: WatcherType) -> bool {
        let Some(at) = self.table.find(path, link) else { return false };
        let modes = self.table.watches[at as usize].modes;
        plant!(self.mutants, RemovesWatchesOfOthers => if modes.has(kind.into()) {
            self.consume(self.table.watches[at as usize].path, kind.into());
            return true;
        });
        self.set(at, modes.without(kind.into()));
        modes.has(kind.into())
    }

    /// Removes all watches of a closed connection.
    pub fn remove_link(&mut self, link: LinkId) {
        self.retire_link(link, usize::MAX);
    }

    /// Removes at most `max` watches of a closed connection, and leaves the rest to [`WatchManager::remove_retired`].
    /// Until then they are still counted and fired.
    pub(crate) fn retire_link(&mut self, link: LinkId, max: usize) {
        let Some(conn) = self.table.conn(link) else { return };
        let mut at = self.table.conns[conn as usize].first;
        for _ in 0..max {
            let next = self.table.watches[at as usize].conn_next;
            self.set(at, Modes::default());
            if next == NIL {
                return;
            }
            at = next;
        }
        self.retired.push(link);
    }

    /// Returns whether closed connections have left watches to remove.
    #[must_use]
    pub const fn has_retired(&self) -> bool {
        !self.retired.is_empty()
    }

    /// Removes at most `max` of the watches that closed connections have left.
    pub(crate) fn remove_retired(&mut self, max: usize) {
        if let Some(link) = self.retired.pop() {
            self.retire_link(link, max);
        }
    }

    /// Returns the approximate memory of all watches, in bytes.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.table.bytes
    }

    /// Returns the connection whose watches take the most memory.
    #[must_use]
    pub(crate) fn heaviest_link(&self) -> Option<LinkId> {
        self.table.conns.iter().max_by_key(|(_, conn)| conn.bytes).map(|(_, conn)| conn.link)
    }

    /// Triggers the watches for a change to the tree. See [`WatchManager::fire_at`].
    pub fn fire(&mut self, change: &NodeChange, fired: &mut Vec<(LinkId, EventKind)>) {
        self.fire_at(change.kind, &change.path, fired);
    }

    /// Appends each connection that must be notified of the event `kind` on `path` to `fired`, once, and removes the
    /// one-shot watches that were triggered.
    ///
    /// The order is deterministic. First come the watchers of the path in registration order, then the recursive
    /// watchers of its ancestors, nearest first. For a deletion, connections with only a child watch on the path come
    /// last.
    pub(crate) fn fire_at(&mut self, kind: EventKind, path: &str, fired: &mut Vec<(LinkId, EventKind)>) {
        self.event += 1;
        let at = self.table.path(path);
        if kind != EventKind::ChildrenChanged {
            if let Some(at) = at {
                self.collect_watchers(at, kind, Modes::DATA_TABLE, fired);
            }
            if self.recursive > 0 {
                let mut ancestors = core::mem::take(&mut self.ancestors);
                ancestors.extend(self.table.ancestors(path));
                while let Some(at) = ancestors.pop() {
                    self.collect_watchers(at, kind, Modes::RECURSIVE, fired);
                }
                self.ancestors = ancestors;
            }
        }
        let Some(at) = at else { return };
        let used = match kind {
            EventKind::Created | EventKind::DataChanged => Modes::DATA,
            EventKind::ChildrenChanged => {
                // Recursive watches are left out, because they get an event for the child itself.
                let modes = Modes::CHILD_TABLE;
                plant!(self.mutants, RecursiveWatchersHearOfChildren => let modes = modes.with(Modes::RECURSIVE));
                self.collect_watchers(at, kind, modes, fired);
                Modes::CHILD
            }
            EventKind::Deleted => {
                self.collect_watchers(at, kind, Modes::CHILD_TABLE, fired);
                Modes::DATA.with(Modes::CHILD)
            }
        };
        self.consume(at, used);
    }

    /// Appends the connections that watch this path with one of `modes` and have not been notified of the current event
    /// yet.
    fn collect_watchers(&mut self, path: u32, kind: EventKind, modes: Modes, fired: &mut Vec<(LinkId, EventKind)>) {
        let table = &mut self.table;
        let mut at = table.paths[path as usize].first;
        while at != NIL {
            let watch = &table.watches[at as usize];
            if watch.modes.has(modes) {
                let conn = &mut table.conns[watch.conn as usize];
                if core::mem::replace(&mut conn.last_event, self.event) != self.event {
                    fired.push((conn.link, kind));
                }
            }
            at = watch.path_next;
        }
    }

    /// Removes the given one-shot modes from all watches on a path.
    fn consume(&mut self, path: u32, used: Modes) {
        let mut at = self.table.paths[path as usize].first;
        while at != NIL {
            let watch = self.table.watches[at as usize];
            if watch.modes.has(used) {
                self.set(at, watch.modes.without(used));
            }
            at = watch.path_next;
        }
    }

    /// Sets the modes of a watch and updates the counters. A watch with no modes left is removed.
    fn set(&mut self, at: u32, modes: Modes) {
        let old = core::mem::replace(&mut self.table.watches[at as usize].modes, modes);
        let count = |number: &mut usize, of: Modes| {
            *number = *number + usize::from(modes.has(of)) - usize::from(old.has(of));
        };
        count(&mut self.data_watches, Modes::DATA_TABLE);
        count(&mut self.child_watches, Modes::CHILD_TABLE);
        count(&mut self.recursive, Modes::RECURSIVE);
        if modes.is_empty() {
            self.table.remove(at);
        }
    }
}
