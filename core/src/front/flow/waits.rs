//! What each connection waits for. Connections that wait for something shared stand in a [`Line`], and are resumed in
//! order of arrival.

mod invariants;

use alloc::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::front::flow::{Account, ConnId};
use crate::ids::Millis;
use crate::slots::Slots;

/// What a connection's next request waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Wait {
    /// The connection's window is full.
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
    /// The reply is the one that may exceed that limit, and the server's account has no room for it yet.
    Room,
    /// The request may not be pipelined, and earlier ones have not been answered.
    Replies,
    /// The request is a multi, and too many are in flight.
    Multis,
    /// The session was resumed on this connection, and its move record is not committed (docs/failover.md).
    MoveRecord,
}

impl Wait {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Output => "unread output",
            Self::Pending | Self::Replies => "earlier requests",
            Self::InFlight | Self::Throttler => "requests in flight",
            Self::RequestMemory => "request buffer",
            Self::Turn => "turn",
            Self::Rate => "rate limit",
            Self::ReplyMemory(_) | Self::OversizedReply | Self::Room => "reply buffer",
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
            Self::Room => Some(Line::Room),
            Self::Multis => Some(Line::Multis),
            Self::MoveRecord => Some(Line::MoveRecord),
        }
    }

    /// Returns whether the wait lasts until it is ended. The others are decided again each time.
    const fn lasts(self) -> bool {
        !matches!(self, Self::Output | Self::Pending | Self::InFlight | Self::Throttler)
    }
}

/// A queue of connections that wait for the same thing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Line {
    InFlight,
    Multis,
    MoveRecord,
    RequestMemory,
    ReplyMemory,
    OversizedReply,
    Room,
    Turn,
}

impl Line {
    pub(super) const FOR_MEMORY: [Self; 4] = [Self::RequestMemory, Self::ReplyMemory, Self::OversizedReply, Self::Room];
}

const LINES: usize = Line::Turn as usize + 1;

/// The state of a connection's next request on its way to being admitted.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct NextRequest {
    wait: Option<Wait>,
    /// Whether the connection has an entry in each [`Line`].
    is_in_line: [bool; LINES],
    /// When the request began to wait in the request throttler, in ms of the monotonic clock.
    throttled_since: Option<Millis>,
}

impl Account {
    pub(crate) const fn wait(&self) -> Option<Wait> {
        self.next.wait
    }

    /// Returns the wait if it lasts until [`Account::end_wait`].
    pub(crate) fn lasting_wait(&self) -> Option<Wait> {
        self.next.wait.filter(|wait| wait.lasts())
    }

    pub(crate) const fn end_wait(&mut self) {
        self.next.wait = None;
    }

    /// Records that the next request is handled now.
    pub(crate) const fn note_admitted(&mut self) {
        (self.next.wait, self.is_charged) = (None, false);
    }

    /// Returns how long the request has waited in the request throttler, in ms, if it has.
    pub(crate) fn throttled_for(&self, now: Millis) -> Option<Millis> {
        self.next.throttled_since.map(|since| now - since)
    }

    fn waits_in(&self, line: Line) -> bool {
        self.next.wait.and_then(Wait::line) == Some(line)
    }
}

/// The waiting connections of each [`Line`], oldest first. One that no longer waits is dropped at the head.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Lines([VecDeque<ConnId>; LINES]);

impl Lines {
    pub(crate) fn is_empty(&self, line: Line) -> bool {
        self.0[line as usize].is_empty()
    }

    pub(crate) fn are_all_empty(&self) -> bool {
        self.0.iter().all(VecDeque::is_empty)
    }

    /// Records what a connection waits for, if anything, and gives it a place in the line for that.
    pub(crate) fn set_wait(&mut self, account: &mut Account, wait: Option<Wait>, now: Millis) {
        let next = &mut account.next;
        next.wait = wait;
        if wait.is_none_or(|wait| wait.lasts() || wait == Wait::Output) || account.buffered.unparsed == 0 {
            next.throttled_since = None;
        } else if wait == Some(Wait::Throttler) {
            next.throttled_since.get_or_insert(now);
        }
        if let Some(line) = wait.and_then(Wait::line)
            && !core::mem::replace(&mut next.is_in_line[line as usize], true)
        {
            self.0[line as usize].push_back(account.id);
        }
    }

    /// Returns the slot of the connection that has waited longest in a line.
    pub(super) fn first(&mut self, line: Line, conns: &mut Slots<impl AsMut<Account>>) -> Option<usize> {
        loop {
            let id = *self.0[line as usize].front()?;
            if id.account(conns).is_some_and(|account| account.waits_in(line)) {
                return Some(id.slot);
            }
            self.pop(line, conns);
        }
    }

    /// Removes the first connection from a line and returns its slot, if `may_go` allows that.
    #[inline]
    pub(super) fn take_first<C: AsMut<Account>>(
        &mut self,
        line: Line,
        conns: &mut Slots<C>,
        may_go: impl FnOnce(&mut C) -> bool,
    ) -> Option<usize> {
        let slot = self.first(line, conns).filter(|slot| may_go(&mut conns[*slot]))?;
        self.pop(line, conns);
        Some(slot)
    }

    fn pop(&mut self, line: Line, conns: &mut Slots<impl AsMut<Account>>) {
        if let Some(account) = self.0[line as usize].pop_front().and_then(|id| id.account(conns)) {
            account.next.is_in_line[line as usize] = false;
        }
    }
}
