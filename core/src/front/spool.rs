//! The output that has not been passed to the driver yet, because its connection is held or its window is full.
//!
//! A spool refers to events, long values and long lists of children, and produces their bytes as its client reads.
//! Other replies queue up behind them, which keeps the order.

mod crowds;
mod invariants;
mod lists;
mod log;
mod values;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::event::Outbox;
use crate::front::{Front, FrontCtx};
use crate::ids::LinkId;
use crate::tree::Listing;
use crate::wire::client::{EventKind, next_frame};
use crowds::Cursor;
pub(super) use log::Log;
use log::{Run, Sequence};

/// A shared buffer of at most this many bytes is copied into a spool.
const COPIED_BYTES: usize = 16 << 10;

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Segment {
    /// Events. If they have yet to be filtered (see `crowds`), with the number of identities that count for that.
    Events(Run, Option<u16>),
    /// Frames for this connection alone. The box keeps the other segments small.
    #[allow(clippy::box_collection)]
    Replies(Box<Vec<u8>>),
    /// A part of a reply.
    Shared(Box<Bytes>),
    /// The rest of a value.
    Value(Run),
    /// The rest of a list of children.
    Listing(Box<Listing>),
}

/// The output of one connection that has not been passed to the driver, in order.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Spool {
    segments: VecDeque<Segment>,
    /// The bytes of the events, including those that filtering will drop.
    pub(super) event_bytes: usize,
    pub(super) reply_bytes: usize,
    /// The bytes that the values and listings have yet to send.
    pub(super) rest_bytes: usize,
    /// The end of the events for crowds that the connection has got, or does not need.
    pub(super) cursor: Cursor,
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

    pub(super) fn runs(&self) -> impl Iterator<Item = Run> {
        self.segments.iter().filter_map(|segment| match segment {
            Segment::Events(run, _) | Segment::Value(run) => Some(*run),
            _ => None,
        })
    }

    fn push_events(&mut self, run: Run, filter: Option<u16>, log: &mut Log) {
        self.event_bytes += run.len();
        match self.segments.back_mut() {
            Some(Segment::Events(last, ids)) if (last.chunk, last.end, *ids) == (run.chunk, run.start, filter) => {
                last.end = run.end;
            }
            _ => self.segments.push_back(Segment::Events(log.retain(run), filter)),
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
        let conn = &mut self.conns[slot];
        if conn.spool.is_bypassed() && conn.account.undrained() <= self.flow.output.event_window() {
            let bytes = conn.send(ctx.out, |out| out.extend_from_slice(frame));
            self.count_sent(slot, bytes, 1);
            self.stats.event_bytes += bytes as u64;
        } else {
            let sequence = if kind == EventKind::ChildrenChanged { Sequence::Children } else { Sequence::Znodes };
            let run = *stored.get_or_insert_with(|| self.log.append(sequence, frame, 0));
            conn.spool.push_events(run, None, &mut self.log);
        }
    }

    /// Passes a connection's spooled output to the driver until that has more than `window` bytes.
    pub(super) fn send_spooled(&mut self, slot: usize, window: usize, ctx: &mut FrontCtx<'_>) {
        loop {
            let conn = &mut self.conns[slot];
            let room = (window + 1).saturating_sub(conn.account.undrained() - conn.spool.reply_bytes);
            let is_encoded = matches!(conn.spool.segments.front(), Some(Segment::Replies(_) | Segment::Shared(_)));
            if conn.is_held() || (room == 0 && !is_encoded) {
                break;
            }
            let Some(segment) = conn.spool.segments.pop_front() else { break };
            let piece = room.max(self.flow.output.least_piece());
            match segment {
                Segment::Replies(frames) => {
                    conn.spool.reply_bytes -= frames.len();
                    ctx.out.send_owned(conn.link, *frames);
                }
                Segment::Shared(bytes) => {
                    conn.spool.reply_bytes -= bytes.len();
                    ctx.out.send_shared(conn.link, *bytes);
                }
                Segment::Value(run) => self.send_value(slot, run, piece, ctx),
                Segment::Listing(listing) => self.send_listed(slot, listing, piece, ctx),
                Segment::Events(run, None) => self.send_events(slot, run, room, ctx),
                Segment::Events(run, Some(ids)) => {
                    if let Some(own) = conn.filter(run, ids, &mut self.log, ctx) {
                        self.send_events(slot, own, room, ctx);
                    }
                }
            }
        }
        let spool = &mut self.conns[slot].spool;
        if spool.is_empty() {
            spool.segments = VecDeque::new();
        }
    }

    /// Sends the events of a run that was first in its spool, up to the one that reaches `room` bytes.
    fn send_events(&mut self, slot: usize, run: Run, room: usize, ctx: &mut FrontCtx<'_>) {
        let frames = &self.log.chunks[run.chunk as usize].bytes[run.start as usize..run.end as usize];
        let (conn, mut end, mut count) = (&mut self.conns[slot], 0, 0);
        while end < room
            && let Ok(Some(frame)) = next_frame(&frames[end..], usize::MAX)
        {
            (end, count) = (end + 4 + frame.len(), count + 1);
        }
        let mut sink = Sink { link: conn.link, outbox: ctx.out, spool: &mut Spool::default() };
        let bytes = conn.xids.send(&mut sink, |out| out.extend_from_slice(&frames[..end]));
        conn.spool.event_bytes -= end;
        if end < run.len() {
            conn.spool.segments.push_front(Segment::Events(Run { start: run.start + end as u32, ..run }, None));
        } else {
            self.log.release(run);
        }
        self.count_sent(slot, bytes, count);
        self.stats.event_bytes += bytes as u64;
    }
}
