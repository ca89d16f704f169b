//! Watch storage, indexed by path, by connection and by the pair of both. It uses 32-bit slot indexes instead of
//! pointers.
//!
//! A watch takes 32 bytes plus 6 to 12 bytes of index. A watched path takes 24 bytes, its text, and 6 to 12 bytes of
//! index. Finding one watch never scans the watches of a path or of a connection.

mod invariants;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;
use core::hash::Hasher;

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

use crate::hash::{IndexTable, Indexed};
use crate::ids::LinkId;
use crate::slots::Slots;
use crate::watch::mode::Modes;

/// The null slot index.
pub(super) const NIL: u32 = u32::MAX;
/// The memory counted for a watch, and for a watched path besides its text, in bytes.
const ENTRY_BYTES: usize = 48;

/// The watch modes that one connection has on one path.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Watch {
    pub(super) path: u32,
    pub(super) conn: u32,
    /// The links of the path's watch list, in registration order. The first watch's backward link points to the last.
    path_prev: u32,
    pub(super) path_next: u32,
    /// The links of the connection's watch list, with the same layout as the path's list.
    conn_prev: u32,
    pub(super) conn_next: u32,
    pub(super) modes: Modes,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct WatchedPath {
    pub(super) text: Box<str>,
    pub(super) first: u32,
    /// The cached hash of the path, so that growing the index does not have to hash paths again.
    hash: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Watcher {
    pub(super) link: LinkId,
    pub(super) first: u32,
    /// The sequence number of the last event sent to this connection, which prevents duplicate notifications.
    pub(super) last_event: u64,
    /// The number of its watches with a persistent or recursive mode.
    pub(super) lasting: u32,
    /// The memory that the connection's watches would take if no other connection watched their paths, in bytes.
    pub(super) bytes: usize,
}

/// The number of parts of a large index.
const SHARDS: usize = 32;

/// An index in several parts. Growing one table of millions of entries would stall the server.
#[derive(Clone, Default)]
struct ShardedIndex([IndexTable; SHARDS]);

impl ShardedIndex {
    const fn new() -> Self {
        Self([const { IndexTable::new() }; SHARDS])
    }
    /// Returns the part for a hash. The parts differ in size by up to a factor of two, so that they do not all grow at
    /// the same time.
    const fn part(hash: u64) -> usize {
        let uniform = hash.wrapping_mul(0xd6e8_feb8_6659_fd93) >> 48;
        let skewed = (2 * uniform + ((uniform * uniform) >> 16)) / 3;
        (skewed as usize * SHARDS) >> 16
    }
    fn find(&self, hash: u64, same: impl FnMut(&u32) -> bool) -> Option<&u32> {
        self.0[Self::part(hash)].find(hash, same)
    }
    fn insert_unique(&mut self, hash: u64, at: u32, hash_of: impl Fn(&u32) -> u64) {
        self.0[Self::part(hash)].insert_unique(hash, at, hash_of);
    }
    fn remove(&mut self, hash: u64, at: u32) {
        self.0[Self::part(hash)].find_entry(hash, |other| *other == at).expect("every entry is indexed").remove();
    }
}

impl fmt::Debug for ShardedIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().filter(|part| !part.is_empty())).finish()
    }
}

/// The watches of one server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Table {
    key: (u64, u64),
    pub(super) watches: Slots<Watch>,
    pub(super) paths: Slots<WatchedPath>,
    pub(super) conns: Slots<Watcher>,
    /// The memory of all watches and paths, in bytes.
    pub(super) bytes: usize,
    #[serde(skip)]
    by_path: ShardedIndex,
    #[serde(skip)]
    by_link: IndexTable,
    #[serde(skip)]
    by_pair: ShardedIndex,
}

impl Indexed for Table {
    fn index(&mut self) {
        let places = |taken: Vec<usize>| taken.into_iter().map(slot_index);
        places(self.paths.iter().map(|(at, _)| at).collect()).for_each(|at| self.index_path(at));
        places(self.conns.iter().map(|(at, _)| at).collect()).for_each(|at| self.index_conn(at));
        places(self.watches.iter().map(|(at, _)| at).collect()).for_each(|at| self.index_watch(at));
    }
}

impl Table {
    /// Creates an empty table. Clients choose the paths, so the hash is keyed from `seed` to resist collision attacks.
    pub(super) const fn new(seed: u64) -> Self {
        Self {
            key: (seed, seed.rotate_left(32) ^ 0x7761_7463_6865_7321),
            watches: Slots::new(),
            paths: Slots::new(),
            conns: Slots::new(),
            bytes: 0,
            by_path: ShardedIndex::new(),
            by_link: IndexTable::new(),
            by_pair: ShardedIndex::new(),
        }
    }

    /// Returns an empty table with the same key.
    pub(super) const fn emptied(&self) -> Self {
        Self::new(self.key.0)
    }

    /// Returns the memory of the slots that removed watches and paths have left, in bytes.
    pub(super) const fn vacant_bytes(&self) -> usize {
        (self.watches.vacant() + self.paths.vacant()) * ENTRY_BYTES
    }

    /// Returns the watches on the path in a slot, in registration order. There are none if the slot is free.
    pub(super) fn on_path(&self, path: u32) -> impl Iterator<Item = &Watch> {
        let watch = move |at: u32| self.watches.get(at as usize);
        let first = self.paths.get(path as usize).and_then(|path| watch(path.first));
        core::iter::successors(first, move |previous| watch(previous.path_next))
    }

    fn hash(&self, text: &str) -> u32 {
        let mut hasher = SipHasher13::new_with_keys(self.key.0, self.key.1);
        hasher.write(text.as_bytes());
        hasher.finish() as u32
    }
    /// Expands a 32-bit hash to the 64 bits that the hash table needs.
    const fn widen_hash(hash: u32) -> u64 {
        (hash as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }
    fn pair_hash(path: u32, conn: u32) -> u64 {
        // Slot indexes are chosen by the server, not by clients, so an unkeyed hash is safe.
        let mixed = ((u64::from(path) << 32) | u64::from(conn)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        mixed ^ (mixed >> 32)
    }
    const fn link_hash(link: LinkId) -> u64 {
        let mixed = link.0.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        mixed ^ (mixed >> 32)
    }

    pub(super) fn path(&self, text: &str) -> Option<u32> {
        // Skip hashing if nothing is watched: on most servers, changes far outnumber watches.
        if self.paths.is_empty() { None } else { self.path_hashed(text, self.hash(text)) }
    }
    /// Returns the watched ancestors of a path, starting at the root. The path is hashed once, however deep it is.
    pub(super) fn ancestors<'a>(&'a self, text: &'a str) -> impl Iterator<Item = u32> + 'a {
        let mut hasher = SipHasher13::new_with_keys(self.key.0, self.key.1);
        let mut hashed = 0;
        // The root is the only ancestor whose path includes the slash.
        let ends = text.match_indices('/').map(|(slash, _)| slash.max(1)).filter(|end| *end < text.len());
        ends.filter_map(move |end| {
            hasher.write(&text.as_bytes()[hashed..end]);
            hashed = end;
            self.path_hashed(&text[..end], hasher.finish() as u32)
        })
    }
    fn path_hashed(&self, text: &str, hash: u32) -> Option<u32> {
        let same = |at: &u32| {
            let path = &self.paths[*at as usize];
            path.hash == hash && *path.text == *text
        };
        self.by_path.find(Self::widen_hash(hash), same).copied()
    }
    pub(super) fn conn(&self, link: LinkId) -> Option<u32> {
        self.by_link.find(Self::link_hash(link), |at| self.conns[*at as usize].link == link).copied()
    }
    pub(super) fn pair(&self, path: u32, conn: u32) -> Option<u32> {
        let same = |at: &u32| {
            let w = &self.watches[*at as usize];
            w.path == path && w.conn == conn
        };
        self.by_pair.find(Self::pair_hash(path, conn), same).copied()
    }
    /// Returns the slot of the watch that the connection `link` has on the path `text`.
    pub(super) fn find(&self, text: &str, link: LinkId) -> Option<u32> {
        self.pair(self.path(text)?, self.conn(link)?)
    }

    /// Returns the slot of the watch that the connection `link` has on the path `text`, adding one with no modes if
    /// needed.
    pub(super) fn find_or_add(&mut self, text: &str, link: LinkId) -> u32 {
        let hash = self.hash(text);
        let path = self.path_hashed(text, hash).unwrap_or_else(|| self.add_path(text, hash));
        let conn = self.conn(link).unwrap_or_else(|| self.add_conn(link));
        self.pair(path, conn).unwrap_or_else(|| self.add_watch(path, conn))
    }

    fn add_path(&mut self, text: &str, hash: u32) -> u32 {
        let at = slot_index(self.paths.insert(WatchedPath { text: text.into(), first: NIL, hash }));
        self.bytes += ENTRY_BYTES + text.len();
        self.index_path(at);
        at
    }
    fn index_path(&mut self, at: u32) {
        let hash = |at: &u32| Self::widen_hash(self.paths[*at as usize].hash);
        self.by_path.insert_unique(hash(&at), at, hash);
    }

    fn add_conn(&mut self, link: LinkId) -> u32 {
        let at = slot_index(self.conns.insert(Watcher { link, first: NIL, last_event: 0, lasting: 0, bytes: 0 }));
        self.index_conn(at);
        at
    }
    fn index_conn(&mut self, at: u32) {
        let hash = |at: &u32| Self::link_hash(self.conns[*at as usize].link);
        self.by_link.insert_unique(hash(&at), at, hash);
    }

    fn add_watch(&mut self, path: u32, conn: u32) -> u32 {
        let unlinked = Watch {
            path,
            conn,
            path_prev: NIL,
            path_next: NIL,
            conn_prev: NIL,
            conn_next: NIL,
            modes: Modes::default(),
        };
        let at = slot_index(self.watches.insert(unlinked));
        self.bytes += ENTRY_BYTES;
        self.conns[conn as usize].bytes += 2 * ENTRY_BYTES + self.paths[path as usize].text.len();
        let first = self.paths[path as usize].first;
        if first == NIL {
            self.paths[path as usize].first = at;
            self.watches[at as usize].path_prev = at;
        } else {
            let last = core::mem::replace(&mut self.watches[first as usize].path_prev, at);
            self.watches[last as usize].path_next = at;
            self.watches[at as usize].path_prev = last;
        }
        let first = self.conns[conn as usize].first;
        if first == NIL {
            self.conns[conn as usize].first = at;
            self.watches[at as usize].conn_prev = at;
        } else {
            let last = core::mem::replace(&mut self.watches[first as usize].conn_prev, at);
            self.watches[last as usize].conn_next = at;
            self.watches[at as usize].conn_prev = last;
        }
        self.index_watch(at);
        at
    }
    fn index_watch(&mut self, at: u32) {
        let hash = |at: &u32| {
            let w = &self.watches[*at as usize];
            Self::pair_hash(w.path, w.conn)
        };
        self.by_pair.insert_unique(hash(&at), at, hash);
    }

    /// Removes a watch, and also its path and connection entries if it was their last watch.
    pub(super) fn remove(&mut self, at: u32) {
        let w = self.watches.remove(at as usize);
        self.by_pair.remove(Self::pair_hash(w.path, w.conn), at);
        self.bytes -= ENTRY_BYTES;
        self.conns[w.conn as usize].bytes -= 2 * ENTRY_BYTES + self.paths[w.path as usize].text.len();
        self.unlink_from_path(at, &w);
        self.unlink_from_conn(at, &w);
    }

    fn unlink_from_path(&mut self, at: u32, w: &Watch) {
        let first = self.paths[w.path as usize].first;
        if first == at {
            self.paths[w.path as usize].first = w.path_next;
        } else {
            self.watches[w.path_prev as usize].path_next = w.path_next;
        }
        if w.path_next != NIL {
            self.watches[w.path_next as usize].path_prev = w.path_prev;
        } else if first != at {
            // The last watch was removed, so update the first watch's link to the tail.
            self.watches[first as usize].path_prev = w.path_prev;
        }
        if self.paths[w.path as usize].first == NIL {
            let path = self.paths.remove(w.path as usize);
            self.bytes -= ENTRY_BYTES + path.text.len();
            let hash = Self::widen_hash(path.hash);
            self.by_path.remove(hash, w.path);
        }
    }

    fn unlink_from_conn(&mut self, at: u32, w: &Watch) {
        let first = self.conns[w.conn as usize].first;
        if first == at {
            self.conns[w.conn as usize].first = w.conn_next;
        } else {
            self.watches[w.conn_prev as usize].conn_next = w.conn_next;
        }
        if w.conn_next != NIL {
            self.watches[w.conn_next as usize].conn_prev = w.conn_prev;
        } else if first != at {
            self.watches[first as usize].conn_prev = w.conn_prev;
        }
        if self.conns[w.conn as usize].first == NIL {
            let link = self.conns.remove(w.conn as usize).link;
            let entry = self.by_link.find_entry(Self::link_hash(link), |other| *other == w.conn);
            entry.expect("every connection is indexed").remove();
        }
    }
}

fn slot_index(slot: usize) -> u32 {
    u32::try_from(slot).ok().filter(|at| *at != NIL).expect("fewer than 2^32 watches")
}
