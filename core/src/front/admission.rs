//! Decides whether a connection's next request is handled now, or what it waits for (docs/overload.md).
//!
//! A request that waits stays unparsed in its connection's input, and reading pauses. Connections that wait for
//! something shared stand in a [`Line`], and are resumed in order of arrival.
//!
//! To add a reason for waiting, add a [`Wait`] and return it from [`Front::obstacle`], or from [`Front::admit`] if it
//! depends on the whole request. `wake` serves the lines. When a wait without a line is over, call
//! [`Front::progress`] or [`Front::end_wait`] respectively.

mod invariants;
mod wake;

use alloc::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::event::Action;
use crate::front::activity::Access;
use crate::front::conn::Stage;
use crate::front::size::Size;
use crate::front::{Front, FrontCtx};
use crate::ids::{LinkId, Millis};
use crate::mutant::plant;
use crate::wire::records::op;

/// The number of pending requests at which the server stops reading from a connection.
const MAX_PENDING_REQUESTS: Size = Size { usual: 4096, tiny: 6 };
/// The maximum number of reads queued behind a write. They are answered together with the write, even if the client is
/// not currently reading its replies.
const MAX_QUEUED_READS: Size = Size { usual: 16, tiny: 2 };

/// What a connection's next request waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Wait {
    /// The client has too much unread output.
    Output,
    /// The connection has too many pending requests, or a sync or a SASL step that nothing may overtake.
    Pending,
    /// Too many requests or bytes wait for the ensemble.
    InFlight,
    /// The request throttler's limit is reached. This is the only wait that can make a request fail.
    Throttler,
    /// There is no memory for the rest of the request.
    RequestMemory,
    /// The connection has used up its turn.
    Turn,
    /// A rate limit delays the request.
    Rate,
    /// There is no memory for a reply of this many bytes.
    ReplyMemory(usize),
    /// The reply must exceed the limit on output, and another one already does.
    OversizedReply,
    /// The request may not be pipelined, and earlier ones have not been answered.
    Replies,
    /// The request is a multi, and too many are in flight.
    Multis,
    /// The session was resumed on this connection, and its move record is not committed (docs/failover.md).
    MoveRecord,
}

impl Wait {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Output => "unread output",
            Self::Pending | Self::Replies => "earlier requests",
            Self::InFlight | Self::Throttler => "requests in flight",
            Self::RequestMemory => "request buffer",
            Self::Turn => "turn",
            Self::Rate => "rate limit",
            Self::ReplyMemory(_) | Self::OversizedReply => "reply buffer",
            Self::Multis => "other multis",
            Self::MoveRecord => "move record",
        }
    }

    const fn line(self) -> Option<Line> {
        match self {
            Self::Output | Self::Pending | Self::Rate | Self::Replies => None,
            Self::InFlight | Self::Throttler => Some(Line::InFlight),
            Self::RequestMemory => Some(Line::RequestMemory),
            Self::Turn => Some(Line::Turn),
            Self::ReplyMemory(_) => Some(Line::ReplyMemory),
            Self::OversizedReply => Some(Line::OversizedReply),
            Self::Multis => Some(Line::Multis),
            Self::MoveRecord => Some(Line::MoveRecord),
        }
    }

    /// Returns whether the wait lasts until it is ended. [`Front::obstacle`] decides the others again each time.
    const fn lasts(self) -> bool {
        !matches!(self, Self::Output | Self::Pending | Self::InFlight | Self::Throttler)
    }

    /// Returns whether pings overtake a request that has waited for long. They do not while the ensemble makes no
    /// progress, because the client may then be better served elsewhere.
    pub(super) const fn lets_pings_pass(self) -> bool {
        self.lasts() && !matches!(self, Self::RequestMemory)
    }
}

/// A queue of connections that wait for the same thing. Each rate limit has queues of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Line {
    InFlight,
    Multis,
    MoveRecord,
    RequestMemory,
    ReplyMemory,
    OversizedReply,
    Turn,
}

const LINES: usize = Line::Turn as usize + 1;

/// The waiting connections of each [`Line`], oldest first. One that no longer waits is dropped at the head.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Admission {
    lines: [VecDeque<LinkId>; LINES],
}

impl Admission {
    pub(super) fn is_empty(&self, line: Line) -> bool {
        self.lines[line as usize].is_empty()
    }
}

/// The state of a connection's next request on its way to being admitted.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct NextRequest {
    wait: Option<Wait>,
    /// Whether the connection has an entry in each [`Line`].
    is_in_line: [bool; LINES],
    /// When the request began to wait in the request throttler, in ms of the monotonic clock.
    pub(super) throttled_since: Option<Millis>,
    /// When the request began a wait that lets pings pass, in ms of the monotonic clock.
    pub(super) delayed_since: Option<Millis>,
    /// Whether the input is being searched for pings.
    pub(super) is_overtaken: bool,
    /// The number of rate limits that still delay the request, or `None` if it has not been charged to them.
    pub(super) unpaid_rates: Option<usize>,
}

impl NextRequest {
    pub(super) const fn wait(&self) -> Option<Wait> {
        self.wait
    }
}

impl Front {
    /// Returns what keeps a connection from going on with `input`, which may be empty or an incomplete request.
    #[inline]
    pub(super) fn obstacle(&self, slot: usize, input: &[u8], ctx: &FrontCtx<'_>) -> Option<Wait> {
        let (conn, limits) = (&self.conns[slot], &ctx.cfg.limits);
        let has_pending = !conn.pending.is_empty();
        let awaits_sync = conn.awaits_sync();
        plant!(ctx.cfg.mutants, ReplyNamesOlderZxid => let awaits_sync = false);
        if let Some(wait) = conn.next.wait.filter(|wait| wait.lasts() && (*wait != Wait::Replies || has_pending)) {
            Some(wait)
        } else if !input.is_empty() && self.is_throttled(&limits.requests) {
            Some(Wait::Throttler)
        } else if (has_pending && self.in_flight.requests >= self.in_flight_max.requests)
            || self.exceeds_byte_limit(slot, input)
        {
            Some(Wait::InFlight)
        } else if conn.unsent() > limits.client_output_bytes {
            Some(Wait::Output)
        } else if conn.pending.len() >= MAX_PENDING_REQUESTS.get(self.knobs)
            || conn.bodies.len() > limits.frame_max
            || conn.reads >= MAX_QUEUED_READS.get(self.knobs)
            || awaits_sync
            || conn.login.is_pending()
        {
            Some(Wait::Pending)
        } else {
            None
        }
    }

    /// Decides whether a complete request frame is handled now, and charges its work if so. Otherwise the frame is
    /// offered again after the wait.
    pub(super) fn admit(&mut self, slot: usize, frame: &[u8], ctx: &mut FrontCtx<'_>) -> Result<(), Wait> {
        let Some((code, body)) = self.conns[slot].xids.split(frame) else { return Ok(()) };
        if self.awaits_move_record(slot) && !matches!(code, op::PING | op::AUTH | op::SASL) {
            return Err(Wait::MoveRecord);
        }
        let access = Access::of(code);
        let work = self.admit_work(slot, (code, access), body.len())?;
        if let Some(access) = access {
            self.admit_rates(slot, (code, access), body, ctx)?;
            match access {
                Access::Read if code != op::SYNC => self.admit_read(slot, code, body, work, ctx)?,
                // Without pipelining, the watchers catch up, and yet the slowest of them cannot stop any writer.
                Access::Write if self.has_event_backlog() && !self.conns[slot].pending.is_empty() => {
                    return Err(Wait::Replies);
                }
                Access::Write if code == op::MULTI => self.admit_multi(slot, body)?,
                Access::Read | Access::Write => {}
            }
        }
        let next = &mut self.conns[slot].next;
        next.wait = None;
        next.unpaid_rates = None;
        next.delayed_since = None;
        next.is_overtaken = false;
        self.charge(slot, work);
        Ok(())
    }

    /// Records what a connection waits for, if anything, and gives it a place in the line for that.
    pub(super) fn set_wait(&mut self, slot: usize, wait: Option<Wait>, now: Millis) {
        let conn = &mut self.conns[slot];
        let next = &mut conn.next;
        next.wait = wait;
        if wait.is_none_or(Wait::lasts) {
            next.throttled_since = None;
        } else if wait == Some(Wait::Throttler) && next.throttled_since.is_none() {
            next.throttled_since = Some(now);
            self.stats.waited += 1;
        }
        if wait.is_some_and(Wait::lets_pings_pass) {
            next.delayed_since.get_or_insert(now);
        } else {
            next.delayed_since = None;
            next.is_overtaken = false;
        }
        if let Some(line) = wait.and_then(Wait::line)
            && !core::mem::replace(&mut next.is_in_line[line as usize], true)
        {
            self.admission.lines[line as usize].push_back(conn.link);
        }
    }

    /// Ends a connection's wait, and continues with its input.
    pub(super) fn end_wait(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        self.conns[slot].next.wait = None;
        self.rescan(slot, ctx);
    }

    /// Records what a connection waits for after its input has been parsed as far as possible, and tells the driver
    /// to pause or resume reading.
    pub(super) fn update_flow_control(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        self.count_input(slot);
        let conn = &self.conns[slot];
        let (stage, is_held, lasting) = (conn.stage, conn.is_held(), conn.next.wait.filter(|wait| wait.lasts()));
        let wait = match stage {
            Stage::AwaitingHandshake => lasting.or_else(|| self.reserve_input(slot).err()),
            Stage::Live if is_held => lasting,
            Stage::Live => self.obstacle(slot, conn.inbox.bytes(), ctx).or_else(|| self.reserve_input(slot).err()),
            Stage::Creating(_) | Stage::Revalidating(_) | Stage::ResumingLocal(_) | Stage::Closing => None,
        };
        self.set_wait(slot, wait, ctx.now.mono_ms);
        self.answer_overtaking_pings(slot, ctx);
        let conn = &mut self.conns[slot];
        if conn.inbox.is_empty() {
            conn.next.throttled_since = None;
        }
        let pause = match stage {
            Stage::Creating(_) | Stage::Revalidating(_) | Stage::ResumingLocal(_) => !conn.inbox.is_empty(),
            // Reading on shows when the client closes the connection, and when it pings.
            Stage::Live if is_held || conn.next.is_overtaken => !self.may_read_ahead(slot),
            Stage::AwaitingHandshake | Stage::Live => wait.is_some(),
            Stage::Closing => true,
        };
        let conn = &mut self.conns[slot];
        if pause != conn.paused {
            conn.paused = pause;
            ctx.out.push(if pause { Action::Pause(conn.link) } else { Action::Resume(conn.link) });
            if wait == Some(Wait::Pending) {
                self.report_if_tiny(self.conns[slot].pending.len(), MAX_PENDING_REQUESTS, ctx.out);
                self.report_if_tiny(self.conns[slot].reads, MAX_QUEUED_READS, ctx.out);
            }
        }
        self.schedule_keep_alive(slot, ctx);
        self.watch_for_stalls(ctx);
    }

    /// Returns the slot of the connection that has waited longest in a line.
    pub(super) fn first_in(&mut self, line: Line) -> Option<usize> {
        loop {
            let slot = self.slot(*self.admission.lines[line as usize].front()?);
            if slot.is_some_and(|slot| self.conns[slot].next.wait.and_then(Wait::line) == Some(line)) {
                return slot;
            }
            self.leave(line);
        }
    }

    /// Removes the first connection from a line.
    pub(super) fn leave(&mut self, line: Line) {
        if let Some(slot) = self.admission.lines[line as usize].pop_front().and_then(|link| self.slot(link)) {
            self.conns[slot].next.is_in_line[line as usize] = false;
        }
    }
}
