//! Serialises the tree into a snapshot while it keeps changing. The snapshot contains the state at the start of
//! serialisation.
//!
//! The format allows any order in which parents precede their children, so the tree need not be copied. Before a znode
//! changes, it is written out with its unwritten ancestors, unless it has been written already.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Bound;

use serde::{Deserialize, Serialize};

use super::arena::{Arena, NodeId};
use super::index::push_path;
use super::{DataTree, SnapshotPressure, acls};
use crate::ids::SessionId;
use crate::jute::Put;
use crate::mutant::plant;
use crate::wire::records::Acl;

/// The size in bytes at which a piece of the old values is full. Each piece is freed as soon as it has been output.
const PIECE_BYTES: usize = 256 << 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Stage {
    /// The sessions after this id are written next.
    Sessions(Option<SessionId>),
    /// The ACLs from this id onwards are written next.
    Acls(u32),
    /// The znodes from this arena slot onwards are written next.
    Nodes(u32),
    /// Everything has been serialised.
    End,
}

/// The state of a snapshot serialisation in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Serialiser {
    stage: Stage,
    /// The original timeouts of the sessions that have changed since the start. `None` means that the session did not
    /// exist then.
    old_sessions: BTreeMap<SessionId, Option<i32>>,
    /// The upper bound of the ACL ids that existed at the start.
    acl_numbers: u32,
    acl_count: usize,
    /// One bit per arena slot that existed at the start, set once the slot needs no more writing.
    written: Vec<u64>,
    places: u32,
    /// The serialised bytes that wait to be output, starting at offset `ready_from`.
    ready: Vec<u8>,
    ready_from: usize,
    /// The serialised znodes that have changed before their turn, in pieces. They precede all unwritten znodes.
    kept: VecDeque<Vec<u8>>,
    kept_bytes: usize,
}

impl Serialiser {
    /// Returns whether the znode in this slot is already written or did not exist at the start.
    fn is_done(&self, id: NodeId) -> bool {
        id.0 >= self.places || self.written[id.0 as usize / 64] & (1 << (id.0 % 64)) != 0
    }

    fn mark(&mut self, id: NodeId) {
        if id.0 < self.places {
            self.written[id.0 as usize / 64] |= 1 << (id.0 % 64);
        }
    }

    /// Excludes a newly created znode from the snapshot.
    pub(super) fn skip_created(&mut self, id: NodeId) {
        self.mark(id);
    }

    fn is_finished(&self) -> bool {
        self.stage == Stage::End && self.ready.is_empty()
    }

    /// Moves at most `n` serialised bytes to `out`.
    fn drain_ready(&mut self, n: usize, out: &mut Vec<u8>) {
        let to = self.ready.len().min(self.ready_from + n);
        out.extend_from_slice(&self.ready[self.ready_from..to]);
        self.ready_from = to;
        if to == self.ready.len() {
            self.ready.clear();
            self.ready_from = 0;
        }
    }

    /// Returns the next session with its timeout at the start of the snapshot. The timeout is `None` if the session did
    /// not exist then.
    fn next_session(
        &self,
        after: Option<SessionId>,
        now: &BTreeMap<SessionId, i32>,
    ) -> Option<(SessionId, Option<i32>)> {
        let remaining = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let old = self.old_sessions.range(remaining).next().map(|(id, timeout)| (*id, *timeout));
        let new = now.range(remaining).next().map(|(id, timeout)| (*id, Some(*timeout)));
        match (old, new) {
            (Some(old), Some(new)) => Some(if new.0 < old.0 { new } else { old }),
            (old, new) => old.or(new),
        }
    }

    /// Appends a znode, preceded by its unwritten ancestors.
    fn write(&mut self, id: NodeId, nodes: &Arena, out: &mut Vec<u8>) {
        let mut chain = vec![id];
        let mut at = nodes.get(id).parent;
        while !at.is_none() && !self.is_done(at) {
            chain.push(at);
            at = nodes.get(at).parent;
        }
        for id in chain.into_iter().rev() {
            self.mark(id);
            write_node(nodes, id, out);
        }
    }

    /// Returns the first unwritten znode at or after slot `from`.
    fn next_unwritten(&self, from: u32, nodes: &Arena) -> Option<NodeId> {
        let mut at = from;
        // Free slots at the end may have been dropped.
        while at < self.places.min(nodes.slot_count() as u32) {
            let word = self.written[at as usize / 64] >> (at % 64);
            let skip = (!word).trailing_zeros();
            if skip > 0 {
                // Skip the written slots, up to the end of this word of the bitmap.
                at += skip.min(64 - at % 64);
            } else if nodes.get(NodeId(at)).is_vacant() {
                at += 1;
            } else {
                return Some(NodeId(at));
            }
        }
        None
    }
}

fn write_node(nodes: &Arena, id: NodeId, out: &mut Vec<u8>) {
    let node = nodes.get(id);
    let start = out.len();
    out.put_len(0);
    push_path(nodes, id, out);
    let len = i32::try_from(out.len() - start - 4).expect("a path is shorter than 2 GiB");
    out[start..start + 4].copy_from_slice(&len.to_be_bytes());
    out.put_buffer(nodes.data(id));
    out.put_i64(if node.acl == acls::OPEN { -1 } else { node.acl.into() });
    node.persisted().encode(out);
}

impl DataTree {
    /// Starts serialising a snapshot of the current state, and cancels any serialisation in progress.
    pub fn begin_walk(&mut self) {
        self.cancel_walk();
        let (acl_numbers, acl_count) = self.acls.freeze();
        plant!(self.mutants, AclNumbersReusedDuringSnapshot => self.acls.thaw());
        let slots = self.nodes.slot_count();
        let mut ready = Vec::new();
        ready.put_len(self.sessions.len());
        self.serialiser = Some(Serialiser {
            stage: Stage::Sessions(None),
            old_sessions: BTreeMap::new(),
            acl_numbers,
            acl_count,
            written: vec![0; slots.div_ceil(64)],
            places: u32::try_from(slots).expect("arena slot indices fit in 32 bits"),
            ready,
            ready_from: 0,
            kept: VecDeque::new(),
            kept_bytes: 0,
        });
    }

    /// Returns whether a snapshot serialisation is in progress.
    #[must_use]
    pub const fn is_walking(&self) -> bool {
        self.serialiser.is_some()
    }

    /// Returns whether a snapshot was cancelled since the last call, because it had too many old values to keep.
    pub(crate) const fn take_overflow(&mut self) -> bool {
        core::mem::replace(&mut self.has_overflowed, false)
    }

    /// Returns the bytes of old values that the snapshot in progress has yet to output.
    #[inline]
    pub(crate) fn kept_bytes(&self) -> u64 {
        self.serialiser.as_ref().map_or(0, |serialiser| serialiser.kept_bytes as u64)
    }

    /// Cancels the snapshot serialisation in progress, if there is one.
    pub fn cancel_walk(&mut self) {
        if self.serialiser.take().is_some() {
            self.acls.thaw();
        }
    }

    /// Appends at most `chunk` further bytes of the snapshot body, which runs from the session count to the closing "/"
    /// (docs/protocol/storage.md 4). Returns true if the body is complete or no serialisation is in progress.
    pub fn walk(&mut self, chunk: usize, out: &mut Vec<u8>) -> bool {
        let Some(mut serialiser) = self.serialiser.take() else { return true };
        let end = out.len() + chunk.max(1);
        loop {
            serialiser.drain_ready(end - out.len(), out);
            if serialiser.is_finished() {
                self.acls.thaw();
                return true;
            }
            if out.len() == end {
                self.serialiser = Some(serialiser);
                return false;
            }
            self.step(&mut serialiser);
        }
    }

    /// Serialises the next session, ACL or znode, or advances to the next stage.
    fn step(&self, serialiser: &mut Serialiser) {
        match serialiser.stage {
            Stage::Sessions(after) => match serialiser.next_session(after, &self.sessions) {
                Some((id, timeout)) => {
                    serialiser.stage = Stage::Sessions(Some(id));
                    if let Some(timeout) = timeout {
                        serialiser.ready.put_i64(id.0);
                        serialiser.ready.put_i32(timeout);
                    }
                }
                None => {
                    serialiser.ready.put_len(serialiser.acl_count);
                    serialiser.stage = Stage::Acls(acls::OPEN + 1);
                }
            },
            Stage::Acls(number) if number < serialiser.acl_numbers => {
                if let Some(list) = self.acls.entry(number) {
                    serialiser.ready.put_i64(number.into());
                    Acl::encode_list(list, &mut serialiser.ready);
                }
                serialiser.stage = Stage::Acls(number + 1);
            }
            Stage::Acls(_) => serialiser.stage = Stage::Nodes(0),
            Stage::Nodes(from) => {
                if let Some(piece) = serialiser.kept.pop_front() {
                    serialiser.kept_bytes -= piece.len();
                    serialiser.ready = piece;
                } else if let Some(id) = serialiser.next_unwritten(from, &self.nodes) {
                    let mut ready = core::mem::take(&mut serialiser.ready);
                    serialiser.write(id, &self.nodes, &mut ready);
                    serialiser.ready = ready;
                    serialiser.stage = Stage::Nodes(id.0);
                } else {
                    serialiser.ready.put_string("/");
                    serialiser.stage = Stage::End;
                }
            }
            Stage::End => {}
        }
    }

    /// Writes a znode to the snapshot in progress, unless it is already written. Call this before the znode is changed
    /// or deleted.
    #[inline]
    pub(super) fn preserve_for_snapshot(&mut self, id: NodeId) {
        if self.serialiser.is_some() {
            self.write_early(id);
        }
    }

    fn write_early(&mut self, id: NodeId) {
        plant!(self.mutants, SnapshotHasNewerData => if self.bug_state.hides_change { return });
        plant!(self.mutants, SnapshotSeesPartOfMulti => if self.bug_state.hides_change { return });
        plant!(self.mutants, SnapshotMissesEphemeralsOfClosingSession => if self.bug_state.hides_change { return });
        let Some(serialiser) = &mut self.serialiser else { return };
        if serialiser.is_done(id) {
            return;
        }
        let mut piece = serialiser.kept.pop_back().unwrap_or_default();
        if piece.len() >= PIECE_BYTES {
            piece.shrink_to_fit();
            serialiser.kept.push_back(core::mem::take(&mut piece));
        }
        let before = piece.len();
        serialiser.write(id, &self.nodes, &mut piece);
        serialiser.kept_bytes += piece.len() - before;
        serialiser.kept.push_back(piece);
        if self.snapshot_pressure() == SnapshotPressure::Overflowing {
            self.cancel_walk();
            self.has_overflowed = true;
        }
    }

    /// Saves the state of a session for the snapshot in progress. Call this before the session is created or closed.
    pub(super) fn preserve_session_for_snapshot(&mut self, id: SessionId) {
        plant!(self.mutants, SnapshotHasSessionsAsTheyAreNow => return);
        if let Some(serialiser) = &mut self.serialiser
            && let Stage::Sessions(after) = serialiser.stage
            && after.is_none_or(|after| after < id)
        {
            serialiser.old_sessions.entry(id).or_insert_with(|| self.sessions.get(&id).copied());
        }
    }
}
