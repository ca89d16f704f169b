//! Adding, removing and firing watches.

mod invariants;

use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::hash::indexed;
use crate::ids::LinkId;
use crate::mutant::{Mutants, plant};
use crate::watch::mode::{Modes, WatchMode, WatcherType};
use crate::watch::table::{NIL, Table, Watch};
use crate::wire::client::{EventKind, NodeChange};

/// The persistent and recursive watches on one path.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Lasting {
    persistent: u32,
    recursive: u32,
    /// The one-shot modes that watches on the path may have.
    one_shot: Modes,
}

/// The connections that watch one path with certain lasting modes. It is valid for as long as one of them does.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Crowd {
    path: u32,
    modes: Modes,
}

/// Who must be notified of a change.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Fired {
    /// Each of these connections once. It may be in one of the crowds too.
    pub links: Vec<LinkId>,
    /// The members of these crowds, which have not been looked at.
    pub crowds: Vec<Crowd>,
    /// The number of all of them.
    pub count: usize,
}

/// All watches of one server. A watch belongs to a connection and is removed when that connection closes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WatchManager {
    #[serde(deserialize_with = "indexed")]
    pub(super) table: Table,
    /// By the slot of the path, and only once an event has found a crowd there.
    lasting: BTreeMap<u32, Lasting>,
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
            lasting: BTreeMap::new(),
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

    /// Returns that, and the memory that removed watches have left in the table.
    pub(crate) fn held_bytes(&self) -> usize {
        self.bytes() + self.table.vacant_bytes()
    }

    /// Frees the memory that removed watches have left, if it is worth copying the others. No [`Crowd`] stays valid.
    pub(crate) fn compact(&mut self) {
        if self.table.vacant_bytes() <= self.bytes() / 2 {
            return;
        }
        let empty = self.table.emptied();
        let old = core::mem::replace(&mut self.table, empty);
        (self.lasting, self.recursive, self.data_watches, self.child_watches) = (BTreeMap::new(), 0, 0, 0);
        for (slot, path) in old.paths.iter() {
            for watch in old.on_path(slot as u32) {
                let at = self.table.find_or_add(&path.text, old.conns[watch.conn as usize].link);
                self.set(at, watch.modes);
            }
        }
    }

    /// Returns whether a connection has a persistent or recursive watch.
    pub(crate) fn has_lasting(&self, link: LinkId) -> bool {
        self.table.conn(link).is_some_and(|conn| self.table.conns[conn as usize].lasting > 0)
    }

    pub(crate) fn is_in(&self, link: LinkId, crowd: Crowd) -> bool {
        let watch = self.table.conn(link).and_then(|conn| self.table.pair(crowd.path, conn));
        watch.is_some_and(|at| self.table.watches[at as usize].modes.has(crowd.modes))
    }

    pub(crate) fn members(&self, crowd: Crowd) -> impl Iterator<Item = LinkId> {
        let watches = self.table.on_path(crowd.path).filter(move |watch| watch.modes.has(crowd.modes));
        watches.map(|watch| self.table.conns[watch.conn as usize].link)
    }

    /// Returns the connection whose watches take the most memory.
    #[must_use]
    pub(crate) fn heaviest_link(&self) -> Option<LinkId> {
        self.table.conns.iter().max_by_key(|(_, conn)| conn.bytes).map(|(_, conn)| conn.link)
    }

    /// Sets `fired` to who must be notified of a change, and removes the one-shot watches that it triggers. The
    /// lasting watches on a path with more than `crowd` of them take constant time from its second event on.
    ///
    /// The order is deterministic. First come the watchers of the path in registration order, then the recursive
    /// watchers of its ancestors, nearest first. For a deletion, connections with only a child watch on the path come
    /// last.
    pub fn fire(&mut self, change: &NodeChange, crowd: usize, fired: &mut Fired) {
        let (kind, path) = (change.kind, &*change.path);
        fired.links.clear();
        fired.crowds.clear();
        fired.count = 0;
        self.event += 1;
        let at = self.table.path(path);
        if kind != EventKind::ChildrenChanged {
            if let Some(at) = at {
                self.collect_watchers(at, crowd, Modes::DATA_TABLE, fired);
            }
            if self.recursive > 0 {
                let mut ancestors = core::mem::take(&mut self.ancestors);
                ancestors.extend(self.table.ancestors(path));
                while let Some(at) = ancestors.pop() {
                    self.collect_watchers(at, crowd, Modes::RECURSIVE, fired);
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
                self.collect_watchers(at, crowd, modes, fired);
                Modes::CHILD
            }
            EventKind::Deleted => {
                self.collect_watchers(at, crowd, Modes::CHILD_TABLE, fired);
                Modes::DATA.with(Modes::CHILD)
            }
        };
        self.consume(at, used);
    }

    /// Appends the connections that watch this path with one of `modes` and have not been notified of the current event
    /// yet.
    fn collect_watchers(&mut self, path: u32, crowd: usize, mut modes: Modes, fired: &mut Fired) {
        if let Entry::Vacant(entry) = self.lasting.entry(path) {
            let count = |mode| self.table.on_path(path).filter(|watch| watch.modes.has(mode)).count() as u32;
            if count(Modes::LASTING) as usize > crowd {
                let [persistent, recursive] = [Modes::PERSISTENT, Modes::RECURSIVE].map(count);
                entry.insert(Lasting { persistent, recursive, one_shot: Modes::ONE_SHOT });
            }
        }
        if let Some(all) = self.lasting.get(&path).filter(|all| (all.persistent + all.recursive) as usize > crowd) {
            let count = |mode, count: u32| if modes.has(mode) { count as usize } else { 0 };
            let members = count(Modes::PERSISTENT, all.persistent) + count(Modes::RECURSIVE, all.recursive);
            let crowd = Crowd { path, modes: modes.without(Modes::ONE_SHOT) };
            // A deletion looks at the path twice.
            if members > 0 && fired.crowds.iter().all(|other| other.path != path) {
                fired.crowds.push(crowd);
                fired.count += members;
            }
            modes = modes.without(crowd.modes);
            if !modes.has(all.one_shot) {
                return;
            }
        }
        let table = &mut self.table;
        let mut at = table.paths[path as usize].first;
        while at != NIL {
            let watch = &table.watches[at as usize];
            if watch.modes.has(modes) {
                let conn = &mut table.conns[watch.conn as usize];
                if core::mem::replace(&mut conn.last_event, self.event) != self.event {
                    fired.links.push(conn.link);
                    fired.count += 1;
                }
            }
            at = watch.path_next;
        }
    }

    /// Removes the given one-shot modes from all watches on a path.
    fn consume(&mut self, path: u32, used: Modes) {
        if let Some(lasting) = self.lasting.get_mut(&path) {
            if !lasting.one_shot.has(used) {
                return;
            }
            lasting.one_shot = lasting.one_shot.without(used);
        }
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
        let Watch { path, conn, .. } = self.table.watches[at as usize];
        let recount = |number: u32, of: Modes| number + u32::from(modes.has(of)) - u32::from(old.has(of));
        let conn = &mut self.table.conns[conn as usize];
        conn.lasting = recount(conn.lasting, Modes::LASTING);
        if let Some(lasting) = self.lasting.get_mut(&path) {
            lasting.persistent = recount(lasting.persistent, Modes::PERSISTENT);
            lasting.recursive = recount(lasting.recursive, Modes::RECURSIVE);
            lasting.one_shot = lasting.one_shot.with(modes.without(old).without(Modes::LASTING));
            if lasting.persistent + lasting.recursive == 0 {
                self.lasting.remove(&path);
            }
        }
        if modes.is_empty() {
            self.table.remove(at);
        }
    }
}
