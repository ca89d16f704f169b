//! Encodes the results of an expensive multiRead over several turns.
//!
//! A multiRead shows the tree at one zxid. Its results are therefore only a cache until the last step, which encodes
//! the result for every znode that has changed in the meantime again.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::error::ErrorCode;
use crate::ids::Zxid;
use crate::request::read::ReadContext;
use crate::request::read::parts::Parts;
use crate::wire::client::keeper::{Filter, Flags, Operation};
use crate::wire::client::{MultiHeader, Request};

/// The work of decoding one operation and finding its znode.
const PART_WORK: usize = 256;
/// The size of a [`StagedResult`]. It is fixed, so that limits on memory are reached alike on every platform.
const RESULT_BYTES: usize = 64;
const _: () = assert!(size_of::<StagedResult>() <= RESULT_BYTES);

/// The dialect in which a read is answered.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Dialect {
    ZooKeeper,
    /// Keeper's dialect, with the announced flags and the value of `jute.maxbuffer`.
    Keeper((Flags, usize)),
}

impl Dialect {
    /// Returns whether a multiRead may contain this operation.
    pub(super) const fn allows(self, operation: &Operation<'_>) -> bool {
        match operation {
            Operation::Standard(Request::GetData { .. } | Request::GetChildren { .. }) => true,
            Operation::Standard(Request::Exists { .. } | Request::GetChildren2 { .. })
            | Operation::List { .. }
            | Operation::ListRecursive { .. } => matches!(self, Self::Keeper(_)),
            _ => false,
        }
    }
}

/// Identifies the state of a znode. While it stays the same, so does the result of reading the znode.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Stamp {
    Missing,
    Node { czxid: Zxid, mzxid: Zxid, pzxid: Zxid, cversion: i32, aversion: i32, children: u32 },
}

/// The encoded result of one operation.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct StagedResult {
    /// The state that the result shows, or `None` if the operation is left to the last step.
    stamp: Option<Stamp>,
    chunk: usize,
    range: Range<usize>,
}

/// The results of a multiRead that have been encoded so far, or what remains of a divided setWatches.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct StagedRead {
    /// The offset of the next operation in the request's body.
    next: usize,
    results: Vec<StagedResult>,
    /// One buffer for each turn.
    chunks: Vec<Bytes>,
    /// The batches of a setWatches that have not been registered yet.
    batches: VecDeque<Vec<u8>>,
    /// The total size of the chunks and batches, in bytes.
    bytes: usize,
    is_complete: bool,
}

impl StagedRead {
    /// Returns the state of a multiRead that is known to exceed its limit, and therefore has nothing to encode.
    pub(crate) fn oversized() -> Self {
        Self { next: usize::MAX, is_complete: true, ..Self::default() }
    }

    /// Returns the state of a setWatches that is about to be registered in these batches.
    pub(crate) fn of_batches(batches: VecDeque<Vec<u8>>) -> Self {
        Self { bytes: batches.iter().map(Vec::len).sum(), batches, ..Self::default() }
    }

    /// Removes and returns the next batch of a setWatches.
    pub(crate) fn next_batch(&mut self) -> Option<Vec<u8>> {
        let batch = self.batches.pop_front()?;
        self.bytes -= batch.len();
        self.is_complete = self.batches.is_empty();
        Some(batch)
    }

    /// Returns the memory that this state takes, in bytes.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes + self.results.len() * RESULT_BYTES
    }

    /// Returns whether only [`ReadContext::finish_staged`] remains.
    pub(crate) const fn is_complete(&self) -> bool {
        self.is_complete
    }
}

/// The results of a multiRead as slices of shared buffers. Adjacent slices are merged.
#[derive(Default)]
struct Pieces<'a> {
    slices: Vec<(&'a Bytes, Range<usize>)>,
    done: Vec<Bytes>,
    bytes: usize,
}

impl<'a> Pieces<'a> {
    fn push_slice(&mut self, chunk: &'a Bytes, range: Range<usize>) {
        self.bytes += range.len();
        match self.slices.last_mut() {
            Some((last, end)) if core::ptr::eq(*last, chunk) && end.end == range.start => end.end = range.end,
            _ => self.slices.push((chunk, range)),
        }
    }

    fn push(&mut self, piece: Bytes) {
        self.bytes += piece.len();
        self.done.extend(self.slices.drain(..).map(|(chunk, range)| chunk.slice(range)));
        self.done.push(piece);
    }
}

impl ReadContext<'_> {
    /// Returns the state that the result of this operation depends on, or `None` if the operation must run in the last
    /// step: it depends on other znodes too, or it sets a watch.
    fn stamp(&self, part: &Operation<'_>, dialect: Dialect) -> Option<Stamp> {
        let (path, watch) = match part {
            Operation::Standard(
                Request::GetData { path, watch }
                | Request::Exists { path, watch }
                | Request::GetChildren { path, watch }
                | Request::GetChildren2 { path, watch },
            ) => (path.as_deref()?, *watch),
            Operation::List { path, watch, filter: Filter::All, details: None } => (&**path, *watch),
            _ => return None,
        };
        // The server changes the values below /zookeeper without changing their stat.
        if path.starts_with("/zookeeper/") || (watch && matches!(dialect, Dialect::Keeper(_))) {
            return None;
        }
        Some(self.tree.node(path).map_or(Stamp::Missing, |node| {
            let stat = node.persisted();
            Stamp::Node {
                czxid: stat.czxid,
                mzxid: stat.mzxid,
                pzxid: stat.pzxid,
                cversion: stat.cversion,
                aversion: stat.aversion,
                children: node.num_children(),
            }
        }))
    }

    /// Appends the result of one operation, or returns the error that ends the multiRead.
    fn encode(
        &mut self,
        part: &Operation<'_>,
        dialect: Dialect,
        visited: &mut usize,
        out: &mut Vec<u8>,
    ) -> Result<(), ErrorCode> {
        match (dialect, part) {
            (Dialect::Keeper(announced), _) => self.keeper_part(part, announced, visited, out),
            (Dialect::ZooKeeper, Operation::Standard(request)) => self.part(request, out),
            (Dialect::ZooKeeper, _) => Err(ErrorCode::MarshallingError),
        }
    }

    /// Encodes further results of a well-formed multiRead until `budget` is spent, and at least one.
    pub(crate) fn stage(&mut self, staged: &mut StagedRead, body: &[u8], dialect: Dialect, budget: usize) {
        let mut chunk = Vec::new();
        let mut parts = Parts::new(&body[staged.next..]);
        for part in &mut parts {
            let start = chunk.len();
            let stamp = self.stamp(&part.operation, dialect);
            let stamp = stamp.filter(|_| self.encode(&part.operation, dialect, &mut 0, &mut chunk).is_ok());
            staged.results.push(StagedResult { stamp, chunk: staged.chunks.len(), range: start..chunk.len() });
            staged.next += part.raw.len();
            self.charge(PART_WORK);
            if self.work.get() + chunk.len() >= budget || staged.bytes + chunk.len() > self.max_results {
                break;
            }
        }
        self.charge(chunk.len());
        staged.bytes += chunk.len();
        staged.is_complete = staged.bytes > self.max_results || parts.next().is_none();
        chunk.shrink_to_fit();
        staged.chunks.push(chunk.into());
    }

    /// Returns the error code of the multiRead and the body of its reply in pieces. The reply is the same as if the
    /// whole request were executed now.
    pub(crate) fn finish_staged(
        &mut self,
        staged: &StagedRead,
        body: &[u8],
        dialect: Dialect,
    ) -> (ErrorCode, Vec<Bytes>) {
        let failure = (ErrorCode::MarshallingError, Vec::new());
        if staged.next > body.len() {
            return failure;
        }
        let (mut err, mut pieces, mut visited) = (ErrorCode::Ok, Pieces::default(), 0);
        // A changed znode is encoded once, however often the request names it.
        let mut fresh: BTreeMap<&[u8], Bytes> = BTreeMap::new();
        for (i, part) in Parts::new(body).enumerate() {
            if pieces.bytes > self.max_results {
                return failure;
            }
            let is_current =
                |result: &&StagedResult| result.stamp.is_some() && result.stamp == self.stamp(&part.operation, dialect);
            if let Some(result) = staged.results.get(i).filter(is_current) {
                pieces.push_slice(&staged.chunks[result.chunk], result.range.clone());
            } else if let Some(result) = fresh.get(part.raw) {
                pieces.push(result.clone());
            } else {
                let mut result = Vec::new();
                if let Err(code) = self.encode(&part.operation, dialect, &mut visited, &mut result) {
                    err = code;
                    break;
                }
                self.charge(result.len());
                pieces.push(fresh.entry(part.raw).or_insert(result.into()).clone());
            }
        }
        // Unlike ZooKeeper's, a multiRead of Keeper's dialect has no partial results.
        if matches!(dialect, Dialect::Keeper(_)) && (err != ErrorCode::Ok || pieces.bytes > self.max_results) {
            return failure;
        }
        let mut end = Vec::new();
        MultiHeader::END.encode(&mut end);
        pieces.push(end.into());
        (err, pieces.done)
    }
}
