//! Stores once what many connections have yet to send: watch events, and values that were overwritten meanwhile.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::crowds::Block;
use crate::account::Rooms;
use crate::front::size::Size;
use crate::knob::Knobs;
use crate::slots::Slots;
use crate::watch::Crowd;

/// The largest unit in which the memory of events is allocated and freed, in bytes.
const CHUNK_BYTES: Size = Size { usual: 32 << 10, tiny: 128 };
/// The memory of one entry of a spool, in bytes.
pub(super) const SEGMENT_BYTES: usize = 16;

/// Consecutive bytes of one chunk.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::front) struct Run {
    pub(super) chunk: u32,
    pub(super) start: u32,
    pub(super) end: u32,
}

impl Run {
    pub(super) const fn len(self) -> usize {
        (self.end - self.start) as usize
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Chunk {
    pub(super) bytes: Vec<u8>,
    /// Whom the events are for, if they are for crowds.
    pub(super) blocks: Vec<Block>,
    /// The znode whose value the chunk stands for, for as long as the tree has that value.
    pub(super) path: Option<Box<str>>,
    /// Whether the bytes are a value that was overwritten.
    is_value: bool,
    /// The memory that is counted for the chunk, in bytes.
    pub(super) held: usize,
    /// The number of runs that refer to the chunk.
    pub(super) users: usize,
    /// A chunk that was filled later has a higher number.
    pub(super) number: u64,
}

/// The sequences of events. Each fills chunks of its own, so that it does not interrupt the runs of the others.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sequence {
    Znodes,
    /// Recursive watchers get none of these.
    Children,
    Crowds,
}

/// The chunks that spools refer to.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::front) struct Log {
    pub(super) chunks: Slots<Chunk>,
    chunk_bytes: usize,
    chunks_filled: u64,
    /// The chunk that each [`Sequence`] is filling.
    pub(super) open: [Option<usize>; 3],
    /// The chunks that have a path.
    pub(super) values: BTreeMap<Box<str>, usize>,
    /// The events for crowds that have not been woken yet, in order.
    pub(super) fresh: Vec<Run>,
    /// The number of their blocks, and that of the last block for each of their crowds.
    pub(super) fresh_blocks: usize,
    pub(super) fresh_crowds: BTreeMap<Crowd, usize>,
    /// The memory of the chunks and of the runs.
    bytes: usize,
    /// The part of it that is overwritten values.
    value_bytes: usize,
    /// The bytes of events that the current transaction has added.
    txn_bytes: usize,
    /// The most that one transaction has added since the log was empty.
    largest_txn_bytes: usize,
}

impl Log {
    /// Creates a log whose chunks are small in relation to this limit on output.
    pub(in crate::front) fn new(limit: usize, knobs: Knobs) -> Self {
        Self { chunk_bytes: CHUNK_BYTES.get(knobs).min(limit / 16), ..Self::default() }
    }

    pub(in crate::front) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the memory that counts towards the limit on output. No client can read during a transaction, so the
    /// events of one may exceed it.
    pub(in crate::front) fn counted_bytes(&self, rooms: &Rooms) -> usize {
        self.bytes.saturating_sub(self.largest_txn_bytes + self.value_bytes.min(rooms.old_values))
    }

    /// Returns whether the memory comes near the point at which a client is closed.
    pub(in crate::front) fn is_backlog(&self, rooms: &Rooms) -> bool {
        (self.bytes - self.value_bytes.min(rooms.old_values)) / 3 > rooms.overflow / 4
    }

    pub(in crate::front) const fn begin_transaction(&mut self) {
        self.txn_bytes = 0;
    }

    /// Stores the frame of an event, which takes `overhead` more bytes. The caller must release the run.
    pub(super) fn append(&mut self, sequence: Sequence, frame: &[u8], overhead: usize) -> Run {
        let open = &mut self.open[sequence as usize];
        open.take_if(|at| self.chunks[*at].bytes.len() + frame.len() > self.chunk_bytes);
        let at = *open.get_or_insert_with(|| {
            self.chunks_filled += 1;
            let bytes = Vec::with_capacity(self.chunk_bytes.max(frame.len()));
            self.chunks.insert(Chunk { bytes, number: self.chunks_filled, ..Chunk::default() })
        });
        let start = self.chunks[at].bytes.len();
        self.chunks[at].bytes.extend_from_slice(frame);
        self.count(at, frame.len() + overhead);
        self.txn_bytes += frame.len() + overhead;
        self.largest_txn_bytes = self.largest_txn_bytes.max(self.txn_bytes);
        self.retain(Run { chunk: at as u32, start: start as u32, end: (start + frame.len()) as u32 })
    }

    /// Returns a run of the value of `len` bytes that the tree has at `path`. The caller must release it.
    pub(super) fn refer_to(&mut self, path: &str, len: usize) -> Run {
        let at = self.values.get(path).copied().unwrap_or_else(|| {
            let at = self.chunks.insert(Chunk { path: Some(path.into()), ..Chunk::default() });
            self.values.insert(path.into(), at);
            self.count(at, 2 * path.len());
            at
        });
        self.retain(Run { chunk: at as u32, start: 0, end: len as u32 })
    }

    /// Copies the value at `path` if a run refers to it.
    pub(super) fn keep(&mut self, path: &str, value: &[u8]) {
        if let Some(at) = self.values.remove(path) {
            self.chunks_filled += 1;
            let chunk = &mut self.chunks[at];
            (chunk.bytes, chunk.path, chunk.number, chunk.is_value) = (value.into(), None, self.chunks_filled, true);
            self.value_bytes += value.len();
            self.count(at, value.len());
        }
    }

    fn count(&mut self, chunk: usize, bytes: usize) {
        self.chunks[chunk].held += bytes;
        self.bytes += bytes;
    }

    pub(super) fn retain(&mut self, run: Run) -> Run {
        self.chunks[run.chunk as usize].users += 1;
        self.bytes += SEGMENT_BYTES;
        run
    }

    pub(in crate::front) fn release(&mut self, run: Run) {
        let at = run.chunk as usize;
        self.bytes -= SEGMENT_BYTES;
        self.chunks[at].users -= 1;
        if self.chunks[at].users == 0 {
            let chunk = self.chunks.remove(at);
            self.bytes -= chunk.held;
            self.value_bytes -= if chunk.is_value { chunk.bytes.len() } else { 0 };
            chunk.path.and_then(|path| self.values.remove(&path));
            self.open = self.open.map(|open| open.filter(|open| *open != at));
        }
        if self.bytes == 0 {
            self.largest_txn_bytes = 0;
        }
    }

    /// Returns a number that is lower the older the oldest of these runs is, or `None` if there is none.
    pub(in crate::front) fn age(&self, runs: impl Iterator<Item = Run>) -> Option<u64> {
        let chunks = runs.map(|run| &self.chunks[run.chunk as usize]);
        chunks.map(|chunk| if chunk.path.is_some() { u64::MAX } else { chunk.number }).min()
    }
}
