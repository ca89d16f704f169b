//! Watch counts and listings for `wchs`, `wchc`, `wchp` and `mntr` (docs/four-letter-words.md). As in
//! ZooKeeper, the listings cover only the data watch table.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use crate::ids::LinkId;
use crate::watch::manager::WatchManager;
use crate::watch::mode::{Modes, WatchMode};
use crate::watch::table::{NIL, Watch};

/// The watch totals that the `wchs` command reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WatchTotals {
    /// The number of connections with at least one data watch.
    pub connections: usize,
    /// The number of watched paths.
    pub paths: usize,
    /// The number of watches, one per pair of connection and path.
    pub watches: usize,
}

impl WatchManager {
    /// Returns the total number of entries in the data and child watch tables.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.data_watches + self.child_watches
    }

    /// Counts the connections, paths and watches of the data watch table. This scans every watch.
    #[must_use]
    pub fn totals(&self) -> WatchTotals {
        let mut seen = (alloc::vec![false; self.table.conns.len()], alloc::vec![false; self.table.paths.len()]);
        let mut totals = WatchTotals { watches: self.data_watches, ..WatchTotals::default() };
        let mark = |seen: &mut Vec<bool>, at: u32| {
            if seen.len() <= at as usize {
                seen.resize(at as usize + 1, false);
            }
            usize::from(!core::mem::replace(&mut seen[at as usize], true))
        };
        for (_, watch) in self.table.watches.iter().filter(|(_, w)| w.modes.has(Modes::DATA_TABLE)) {
            totals.connections += mark(&mut seen.0, watch.conn);
            totals.paths += mark(&mut seen.1, watch.path);
        }
        totals
    }

    /// Returns the number of connections that watch this znode, either directly or through a recursive watch on an
    /// ancestor.
    #[must_use]
    pub fn watchers_of(&self, path: &str) -> usize {
        let mut found: Vec<LinkId> = self.watches_on(path).map(|(link, ..)| link).collect();
        found.sort_unstable();
        found.dedup();
        found.len()
    }

    /// Returns the watches on this znode, and then the recursive ones on its ancestors.
    #[doc(hidden)]
    pub fn watches_on<'a>(&'a self, path: &'a str) -> impl Iterator<Item = (LinkId, &'a str, WatchMode)> {
        let on = move |at: u32| self.list(self.table.paths[at as usize].first, |watch| watch.path_next);
        let above = self.table.ancestors(path).flat_map(on).filter(|(.., mode)| *mode == WatchMode::Recursive);
        self.table.path(path).into_iter().flat_map(on).chain(above)
    }

    /// Returns the watches of a connection in registration order, one for each path and mode.
    #[doc(hidden)]
    pub fn watches_of(&self, link: LinkId) -> impl Iterator<Item = (LinkId, &str, WatchMode)> {
        let first = self.table.conn(link).map_or(NIL, |at| self.table.conns[at as usize].first);
        self.list(first, |watch| watch.conn_next)
    }

    fn list(&self, first: u32, next: fn(&Watch) -> u32) -> impl Iterator<Item = (LinkId, &str, WatchMode)> {
        let table = &self.table;
        let watch = move |at: u32| (at != NIL).then(|| &table.watches[at as usize]);
        core::iter::successors(watch(first), move |previous| watch(next(previous))).flat_map(move |watch| {
            let (link, path) = (table.conns[watch.conn as usize].link, &*table.paths[watch.path as usize].text);
            let modes = [WatchMode::Data, WatchMode::Child, WatchMode::Persistent, WatchMode::Recursive];
            modes.into_iter().filter(|mode| watch.modes.has((*mode).into())).map(move |mode| (link, path, mode))
        })
    }

    /// Returns each watched path with its connections in the data watch table, which may be none. The order is
    /// arbitrary, and nothing is copied.
    pub fn data_watches(&self) -> impl Iterator<Item = (&str, impl Iterator<Item = LinkId>)> {
        let table = &self.table;
        table.paths.iter().map(move |(at, path)| {
            let watches = table.on_path(at as u32).filter(|watch| watch.modes.has(Modes::DATA_TABLE));
            (&*path.text, watches.map(move |watch| table.conns[watch.conn as usize].link))
        })
    }

    /// Returns the paths in the data watch table for each connection, both in ascending order.
    #[must_use]
    pub fn by_link(&self) -> BTreeMap<LinkId, Vec<String>> {
        let mut lists: BTreeMap<LinkId, Vec<String>> = BTreeMap::new();
        for (_, watch) in self.table.watches.iter().filter(|(_, w)| w.modes.has(Modes::DATA_TABLE)) {
            let link = self.table.conns[watch.conn as usize].link;
            lists.entry(link).or_default().push(String::from(&*self.table.paths[watch.path as usize].text));
        }
        lists.values_mut().for_each(|list| list.sort_unstable());
        lists
    }

    /// Returns the connections in the data watch table for each path, both in ascending order.
    #[must_use]
    pub fn by_path(&self) -> BTreeMap<String, Vec<LinkId>> {
        let mut lists: BTreeMap<String, Vec<LinkId>> = BTreeMap::new();
        for (link, paths) in self.by_link() {
            for path in paths {
                lists.entry(path).or_default().push(link);
            }
        }
        lists
    }
}
