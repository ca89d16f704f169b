//! The output that has not been passed to the driver yet, because its connection is held or its client is behind.
//!
//! One transaction can cause thousands of events for each of many watchers. A connection therefore passes only a window
//! of events to the driver. The others are encoded once, in the [`EventLog`], and its [`Spool`] refers to them. Replies
//! queue up behind them, which keeps the order. The rest of a long list of children is likewise encoded only as the client
//! reads it.

mod invariants;
mod lists;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::event::Outbox;
use crate::front::size::Size;
use crate::front::{Front, FrontCtx};
use crate::ids::LinkId;
use crate::knob::Knobs;
use crate::slots::Slots;
use crate::tree::Listing;
use crate::wire::client::{EventKind, next_frame};

/// The largest unit in which the memory of events is allocated and freed, in bytes.
const CHUNK_BYTES: Size = Size { usual: 32 << 10, tiny: 128 };
/// The memory of one entry of a spool, in bytes.
const SEGMENT_BYTES: usize = 16;
/// A shared buffer of at most this many bytes is copied into a spool.
const COPIED_BYTES: usize = 16 << 10;

/// Consecutive events in one chunk of the log.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Run {
    chunk: u32,
    start: u32,
    end: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Chunk {
    frames: Vec<u8>,
    /// The number of runs that refer to the chunk.
    users: usize,
    /// Later chunks have higher numbers.
    number: u64,
}

/// The encoded events that some connection has yet to send.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct EventLog {
    chunks: Slots<Chunk>,
    chunk_bytes: usize,
    chunks_made: u64,
    /// The chunks that are being filled. Recursive watchers get no events about children, so these go into a chunk of
    /// their own, where they do not interrupt the runs of the others.
    open: [Option<usize>; 2],
    /// The memory of the chunks and of the runs.
    bytes: usize,
    /// The bytes that the current transaction has added.
    txn_bytes: usize,
    /// The most bytes that one transaction has added since the log was empty.
    largest_txn_bytes: usize,
}

impl EventLog {
    /// Creates a log whose chunks are small in relation to this limit on output.
    pub(super) fn new(limit: usize, knobs: Knobs) -> Self {
        Self {
            chunks: Slots::new(),
            chunk_bytes: CHUNK_BYTES.get(knobs).min(limit / 16),
            chunks_made: 0,
            open: [None; 2],
            bytes: 0,
            txn_bytes: 0,
            largest_txn_bytes: 0,
        }
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the memory that counts towards the limit on output. No client can read during a transaction, so the
    /// events of one may exceed it.
    pub(super) const fn counted_bytes(&self) -> usize {
        self.bytes.saturating_sub(self.largest_txn_bytes)
    }

    pub(super) const fn begin_transaction(&mut self) {
        self.txn_bytes = 0;
    }

    /// Stores the frame of an event. The caller must release the run.
    pub(super) fn append(&mut self, kind: EventKind, frame: &[u8]) -> Run {
        let open = &mut self.open[usize::from(kind == EventKind::ChildrenChanged)];
        open.take_if(|at| self.chunks[*at].frames.len() + frame.len() > self.chunk_bytes);
        let at = *open.get_or_insert_with(|| {
            self.chunks_made += 1;
            let frames = Vec::with_capacity(self.chunk_bytes.max(frame.len()));
            self.chunks.insert(Chunk { frames, users: 0, number: self.chunks_made })
        });
        let start = self.chunks[at].frames.len();
        self.chunks[at].frames.extend_from_slice(frame);
        self.bytes += frame.len();
        self.txn_bytes += frame.len();
        self.largest_txn_bytes = self.largest_txn_bytes.max(self.txn_bytes);
        let run = Run { chunk: at as u32, start: start as u32, end: (start + frame.len()) as u32 };
        self.retain(run);
        run
    }

    fn retain(&mut self, run: Run) {
        self.chunks[run.chunk as usize].users += 1;
        self.bytes += SEGMENT_BYTES;
    }

    pub(super) fn release(&mut self, run: Run) {
        let at = run.chunk as usize;
        self.bytes -= SEGMENT_BYTES;
        self.chunks[at].users -= 1;
        if self.chunks[at].users == 0 {
            self.bytes -= self.chunks.remove(at).frames.len();
            self.open = self.open.map(|open| open.filter(|open| *open != at));
        }
        if self.bytes == 0 {
            self.largest_txn_bytes = 0;
        }
    }

    /// Releases the events in the spool of a removed connection.
    pub(super) fn release_all(&mut self, spool: &Spool) {
        spool.runs().for_each(|run| self.release(run));
    }

    /// Returns a number that is lower the older the first event in this spool is, or `None` if it has no events.
    pub(super) fn position(&self, spool: &Spool) -> Option<u64> {
        spool.runs().next().map(|run| self.chunks[run.chunk as usize].number)
    }

    /// Returns the first frames of a run, up to the one that reaches `bytes`, and their number.
    fn first_frames(&self, run: Run, bytes: usize) -> (&[u8], u64) {
        let frames = &self.chunks[run.chunk as usize].frames[run.start as usize..run.end as usize];
        let (mut end, mut count) = (0, 0);
        while end < bytes
            && let Ok(Some(frame)) = next_frame(&frames[end..], usize::MAX)
        {
            end += 4 + frame.len();
            count += 1;
        }
        (&frames[..end], count)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Segment {
    Events(Run),
    /// Frames for this connection alone. The box keeps the other segments small.
    #[allow(clippy::box_collection)]
    Replies(Box<Vec<u8>>),
    /// A part of a reply.
    Shared(Box<Bytes>),
    /// The rest of a list of children.
    Listing(Box<Listing>),
}

/// The output of one connection that has not been passed to the driver, in order.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Spool {
    segments: VecDeque<Segment>,
    event_bytes: usize,
    reply_bytes: usize,
    /// The bytes that the listings have yet to send.
    listed_bytes: usize,
    /// Whether nothing may be sent, because the connection is held through a leader change.
    pub(super) is_held: bool,
}

impl Spool {
    pub(super) fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    /// Returns whether new output can go straight to the driver.
    fn is_bypassed(&self) -> bool {
        self.is_empty() && !self.is_held
    }

    /// Returns the bytes of events and lists, which count as the connection's output only once they are sent.
    pub(super) const fn deferred_bytes(&self) -> usize {
        self.event_bytes + self.listed_bytes
    }

    fn runs(&self) -> impl Iterator<Item = Run> {
        self.segments.iter().filter_map(|segment| if let Segment::Events(run) = segment { Some(*run) } else { None })
    }

    fn push_events(&mut self, run: Run, log: &mut EventLog) {
        self.event_bytes += (run.end - run.start) as usize;
        match self.segments.back_mut() {
            Some(Segment::Events(last)) if (last.chunk, last.end) == (run.chunk, run.start) => last.end = run.end,
            _ => {
                log.retain(run);
                self.segments.push_back(Segment::Events(run));
            }
        }
    }

    /// Queues the bytes that `fill` appends, and returns their number.
    fn push_replies(&mut self, fill: impl FnOnce(&mut Vec<u8>)) -> usize {
        let mut frames = match self.segments.pop_back() {
            Some(Segment::Replies(frames)) => frames,
            other => {
                self.segments.extend(other);
                Box::default()
            }
        };
        let before = frames.len();
        fill(&mut frames);
        let added = frames.len() - before;
        self.reply_bytes += added;
        self.segments.push_back(Segment::Replies(frames));
        added
    }
}

/// The destination of a connection's replies: the driver, or the spool if earlier output is there.
pub(super) struct Sink<'a> {
    pub(super) link: LinkId,
    pub(super) outbox: &'a mut Outbox,
    pub(super) spool: &'a mut Spool,
}

impl Sink<'_> {
    /// Sends the bytes that `fill` appends, and returns their number.
    #[inline]
    pub(super) fn send_with(&mut self, fill: impl FnOnce(&mut Vec<u8>)) -> usize {
        if self.spool.is_bypassed() { self.outbox.send_with(self.link, fill) } else { self.spool.push_replies(fill) }
    }

    pub(super) fn send_shared(&mut self, bytes: Bytes) {
        if self.spool.is_bypassed() {
            self.outbox.send_shared(self.link, bytes);
        } else if bytes.len() <= COPIED_BYTES {
            self.spool.push_replies(|frames| frames.extend_from_slice(&bytes));
        } else {
            self.spool.reply_bytes += bytes.len();
            self.spool.segments.push_back(Segment::Shared(Box::new(bytes)));
        }
    }
}

impl Front {
    /// Sends the frame of an event to a connection, or spools it if the client is behind. `stored` is where the log
    /// has the frame, once any connection has needed that.
    pub(super) fn send_event(
        &mut self,
        slot: usize,
        (kind, frame): (EventKind, &[u8]),
        stored: &mut Option<Run>,
        ctx: &mut FrontCtx<'_>,
    ) {
        let window = self.flow.output.window(self.conns.len());
        let conn = &mut self.conns[slot];
        if conn.spool.is_bypassed() && conn.account.undrained() < window {
            let bytes = conn.send(ctx.out, |out| out.extend_from_slice(frame));
            self.count_sent(slot, bytes, 1);
            self.stats.event_bytes += bytes as u64;
        } else {
            let run = *stored.get_or_insert_with(|| self.events.append(kind, frame));
            conn.spool.push_events(run, &mut self.events);
        }
    }

    /// Passes a connection's spooled output to the driver until its window is full.
    pub(super) fn send_spooled(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        loop {
            let window = self.flow.output.window(self.conns.len());
            let conn = &mut self.conns[slot];
            let room = window.saturating_sub(conn.account.undrained().saturating_sub(conn.spool.reply_bytes));
            let is_deferred = matches!(conn.spool.segments.front(), Some(Segment::Events(_) | Segment::Listing(_)));
            if conn.is_held() || (room == 0 && is_deferred) {
                break;
            }
            let Some(segment) = conn.spool.segments.pop_front() else { break };
            match segment {
                Segment::Replies(frames) => {
                    conn.spool.reply_bytes -= frames.len();
                    ctx.out.send_owned(conn.link, *frames);
                }
                Segment::Shared(bytes) => {
                    conn.spool.reply_bytes -= bytes.len();
                    ctx.out.send_shared(conn.link, *bytes);
                }
                Segment::Listing(listing) => self.send_listed(slot, listing, ctx),
                Segment::Events(mut run) => {
                    let (frames, count) = self.events.first_frames(run, room);
                    let mut sink = Sink { link: conn.link, outbox: ctx.out, spool: &mut Spool::default() };
                    let bytes = conn.xids.send(&mut sink, |out| out.extend_from_slice(frames));
                    conn.spool.event_bytes -= frames.len();
                    run.start += frames.len() as u32;
                    if run.start < run.end {
                        conn.spool.segments.push_front(Segment::Events(run));
                    } else {
                        self.events.release(run);
                    }
                    self.count_sent(slot, bytes, count);
                    self.stats.event_bytes += bytes as u64;
                }
            }
        }
        let spool = &mut self.conns[slot].spool;
        if spool.is_empty() {
            spool.segments = VecDeque::new();
        }
    }
}
