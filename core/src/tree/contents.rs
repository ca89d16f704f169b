//! The storage for the names and data of znodes.
//!
//! With an allocation for each znode, deletions would leave gaps that larger values cannot use and that nothing counts.
//! The contents are therefore appended to large segments. A segment with many gaps is emptied into the newest one.

use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::arena::NodeId;
use crate::invariant::{Checked, invariant};

/// The size of a segment in bytes, unless the tree is small. Emptying one takes about a millisecond.
const SEGMENT_BYTES: usize = 512 << 10;
/// The size of the first segments in bytes. Most simulated servers have very few znodes.
const SMALLEST_SEGMENT_BYTES: usize = 256;
/// A segment up to this size in bytes is neither shrunk nor freed while it is open, which would cost more than it saves.
const SMALL_SEGMENT_BYTES: usize = 4 << 10;
/// An entry above this size in bytes gets a segment of its own, and is never moved.
const LARGE_ENTRY_BYTES: usize = SEGMENT_BYTES / 4;
/// An entry begins with its znode's id, which is [`NodeId::NONE`] in a gap, and the length of its content.
const HEADER_BYTES: usize = 8;

/// The position of one znode's content.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Extent {
    segment: u32,
    /// The offset of the content, which follows its header.
    start: u32,
    len: u32,
}

impl Extent {
    pub(super) const fn len(self) -> usize {
        self.len as usize
    }
}

/// A sequence of entries. It is shared with any clone of the tree, and is copied on the first write.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Segment {
    bytes: Arc<Vec<u8>>,
    /// The size of the removed entries in bytes.
    gaps: usize,
}

/// Returns the entries of a segment with their offsets. Gaps are left out.
fn entries(bytes: &[u8]) -> impl Iterator<Item = (NodeId, usize, &[u8])> {
    let mut at = 0;
    let all = core::iter::from_fn(move || {
        let (owner, rest) = bytes[at..].split_first_chunk()?;
        let (len, rest) = rest.split_first_chunk()?;
        let (start, len) = (at + HEADER_BYTES, u32::from_le_bytes(*len) as usize);
        at = start + len;
        Some((NodeId(u32::from_le_bytes(*owner)), start, &rest[..len]))
    });
    all.filter(|(owner, ..)| !owner.is_none())
}

/// The names and data of all znodes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Contents {
    segments: Vec<Segment>,
    /// The numbers of the empty segments.
    unused: Vec<u32>,
    /// The segment that takes new entries, and the size in bytes at which it is full.
    open: Option<(u32, usize)>,
    /// The size of all segments in bytes, including their gaps.
    bytes: usize,
    gaps: usize,
}

impl Contents {
    /// Returns the size in bytes of the removed entries that still take memory.
    pub(super) const fn gaps(&self) -> usize {
        self.gaps
    }

    #[inline]
    pub(super) fn get(&self, at: Extent) -> &[u8] {
        &self.segments[at.segment as usize].bytes[at.start as usize..][..at.len()]
    }

    #[inline]
    pub(super) fn get_mut(&mut self, at: Extent) -> &mut [u8] {
        &mut Arc::make_mut(&mut self.segments[at.segment as usize].bytes)[at.start as usize..][..at.len()]
    }

    /// Stores the concatenation of two parts as the content of a znode.
    pub(super) fn insert(&mut self, owner: NodeId, parts: [&[u8]; 2]) -> Extent {
        let len = parts[0].len() + parts[1].len();
        let size = HEADER_BYTES + len;
        let len = u32::try_from(len).expect("a name and its data are shorter than 4 GiB");
        let segment = if size > LARGE_ENTRY_BYTES { self.add_segment(size) } else { self.open_segment(size) };
        let bytes = Arc::make_mut(&mut self.segments[segment as usize].bytes);
        let start = (bytes.len() + HEADER_BYTES) as u32;
        for part in [&owner.0.to_le_bytes(), &len.to_le_bytes(), parts[0], parts[1]] {
            bytes.extend_from_slice(part);
        }
        self.bytes += size;
        Extent { segment, start, len }
    }

    /// Returns the open segment, which is a new one unless an entry of this size still fits.
    fn open_segment(&mut self, size: usize) -> u32 {
        if let Some((number, full)) = self.open {
            let bytes = &mut self.segments[number as usize].bytes;
            if bytes.len() + size <= full {
                return number;
            }
            if full > SMALL_SEGMENT_BYTES {
                Arc::make_mut(bytes).shrink_to_fit();
            }
        }
        let full = (self.bytes / 8).clamp(SMALLEST_SEGMENT_BYTES, SEGMENT_BYTES).max(size);
        let number = self.add_segment(full);
        self.open = Some((number, full));
        number
    }

    fn add_segment(&mut self, capacity: usize) -> u32 {
        let number = self.unused.pop().unwrap_or_else(|| {
            self.segments.push(Segment::default());
            u32::try_from(self.segments.len() - 1).expect("there are fewer segments than znodes")
        });
        self.segments[number as usize].bytes = Arc::new(Vec::with_capacity(capacity));
        number
    }

    fn take_segment(&mut self, number: u32) -> Arc<Vec<u8>> {
        let Segment { bytes, gaps } = core::mem::take(&mut self.segments[number as usize]);
        self.open.take_if(|(open, _)| *open == number);
        self.unused.push(number);
        self.bytes -= bytes.len();
        self.gaps -= gaps;
        bytes
    }

    pub(super) fn set_owner(&mut self, at: Extent, owner: NodeId) {
        let header = Extent { start: at.start - HEADER_BYTES as u32, len: 4, ..at };
        self.get_mut(header).copy_from_slice(&owner.0.to_le_bytes());
    }

    pub(super) fn remove(&mut self, at: Extent) {
        let segment = &mut self.segments[at.segment as usize];
        segment.gaps += HEADER_BYTES + at.len();
        self.gaps += HEADER_BYTES + at.len();
        if segment.gaps < segment.bytes.len() {
            self.set_owner(at, NodeId::NONE);
        } else if self.open.is_some_and(|(open, full)| open == at.segment && full <= SMALL_SEGMENT_BYTES) {
            let freed = core::mem::take(&mut segment.gaps);
            Arc::make_mut(&mut segment.bytes).clear();
            self.bytes -= freed;
            self.gaps -= freed;
        } else {
            self.take_segment(at.segment);
        }
    }

    /// Empties the segment with the largest share of gaps, and reports the new position of each of its entries.
    pub(super) fn compact(&mut self, mut moved: impl FnMut(NodeId, Extent)) {
        let with_gaps = (0..).zip(&self.segments).filter(|(_, segment)| segment.gaps > 0);
        let share = |segment: &Segment| ((segment.gaps as u64) << 20) / segment.bytes.len() as u64;
        let Some((number, _)) = with_gaps.max_by_key(|(_, segment)| share(segment)) else { return };
        for (owner, _, content) in entries(&self.take_segment(number)) {
            moved(owner, self.insert(owner, [content, &[]]));
        }
    }

    /// Recounts the totals, given the number of znodes and the position that each has recorded.
    pub(super) fn check_invariants(&self, znodes: usize, extent_of: impl Fn(NodeId) -> Extent) -> Checked {
        let (mut count, mut bytes, mut gaps) = (0, 0, 0);
        for (number, segment) in (0..).zip(&self.segments) {
            let mut used = 0;
            for (owner, start, content) in entries(&segment.bytes) {
                let at = Extent { segment: number, start: start as u32, len: content.len() as u32 };
                invariant!(extent_of(owner) == at, "an entry belongs to the znode that it names");
                used += HEADER_BYTES + content.len();
                count += 1;
            }
            invariant!(used + segment.gaps == segment.bytes.len(), "a segment consists of entries and gaps");
            bytes += segment.bytes.len();
            gaps += segment.gaps;
        }
        invariant!(count == znodes, "every znode has one entry");
        invariant!((bytes, gaps) == (self.bytes, self.gaps), "the totals of the segments equal a recount");
        Ok(())
    }
}
