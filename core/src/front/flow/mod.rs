//! Flow control: the budgets that all client connections share (docs/overload.md).
//!
//! Each budget is a type that owns its totals. What one connection holds of them is in its [`Account`], which only this
//! module can change. A budget gets the account and plain values, and answers with a [`Wait`] if it has no room. It
//! never sees the rest of a connection, and the caller does the parsing, pausing and closing.

mod in_flight;
mod input;
mod invariants;
mod output;
mod rates;
mod stalls;
mod turns;
mod waits;

use alloc::boxed::Box;

use serde::{Deserialize, Serialize};

use crate::account::Rooms;
use crate::config::PeerConfig;
use crate::ids::{LinkId, Millis, earlier};
use crate::knob::Knobs;
use crate::mutant::plant;
use crate::request::read::StagedRead;
use crate::slots::Slots;
use in_flight::InFlight;
pub(crate) use in_flight::Load;
pub(crate) use input::Buffered;
use input::InputMemory;
use output::OutputMemory;
use rates::Rates;
pub(crate) use rates::{RateLimitUsage, RatedRequest};
use stalls::Progress;
use turns::Turns;
pub(crate) use turns::work_of;
pub(crate) use waits::{Line, Wait};
use waits::{Lines, NextRequest};

/// Identifies a connection in a queue. The link tells it from a later connection in the same slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct ConnId {
    slot: usize,
    link: LinkId,
}

impl ConnId {
    /// Returns the connection's account, unless it has closed.
    fn account(self, conns: &mut Slots<impl AsMut<Account>>) -> Option<&mut Account> {
        conns.get_mut(self.slot).map(AsMut::as_mut).filter(|account| account.id == self)
    }
}

/// What one connection holds of each budget, and what it waits for.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Account {
    id: ConnId,
    next: NextRequest,
    /// Whether the next request has been charged to the rate limits.
    is_charged: bool,
    /// The work charged to the connection in this turn.
    spent: usize,
    buffered: Buffered,
    /// The size of the incomplete request for which memory has been reserved, or 0.
    reserved: usize,
    /// The bytes of output that the driver has not yet reported as written, and of the replies in the spool.
    undrained: usize,
    /// The expected bytes of the replies to the reads that are queued behind writes.
    queued: usize,
    /// The bytes that the socket is expected to take at once.
    pace: usize,
    /// The memory of the lists of children that are being sent, in bytes.
    listings: usize,
    /// The results that have been encoded for the next request, which is an expensive multiRead.
    staged: Option<Box<StagedRead>>,
    /// The client's progress in reading its output.
    reading: Progress,
    /// The client's progress in sending a large request.
    sending: Progress,
    /// The time for which nothing has arrived while the next request waits for memory.
    contact: Progress,
}

impl Account {
    pub(crate) fn new(slot: usize, link: LinkId) -> Self {
        Self { id: ConnId { slot, link }, pace: output::FIRST_PACE_BYTES, ..Self::default() }
    }
}

/// The budgets of one server, and the connections that wait for them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Flow {
    pub(crate) in_flight: InFlight,
    pub(crate) turns: Turns,
    pub(crate) rates: Rates,
    pub(crate) input: InputMemory,
    pub(crate) output: OutputMemory,
    pub(crate) lines: Lines,
    /// When the progress of the clients is checked next, in ms of the monotonic clock.
    stall_check_at: Option<Millis>,
}

impl Flow {
    pub(crate) fn new(cfg: &PeerConfig, knobs: Knobs) -> Self {
        Self {
            in_flight: InFlight::new(cfg, knobs),
            turns: Turns::default(),
            rates: Rates::new(cfg.limits.fairness.rate_limits.len()),
            input: InputMemory::new(cfg.limits.total_input(), knobs),
            output: OutputMemory::new(&cfg.limits, knobs),
            lines: Lines::default(),
            stall_check_at: None,
        }
    }

    pub(crate) fn set_rooms(&mut self, rooms: &Rooms) {
        self.input.set_limit(rooms.requests);
        self.output.set_rooms(rooms);
    }

    /// Returns whether a connection waits for memory.
    pub(crate) fn is_memory_needed(&self) -> bool {
        Line::FOR_MEMORY.into_iter().any(|line| !self.lines.is_empty(line))
    }

    /// Returns when a rate limit ends a delay or stalled clients are looked for, in ms of the monotonic clock.
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        earlier(self.rates.next_deadline(), self.stall_check_at)
    }

    /// Records that a write has its result, which takes it out of flight and may fill the turn.
    pub(crate) const fn finish_write(&mut self, load: Load) {
        self.in_flight.finish_write(load);
        self.turns.charge_multi(load.multi_bytes);
    }

    /// Releases the memory that a closed connection held.
    pub(crate) fn release(&mut self, account: Account, cfg: &PeerConfig) {
        self.input.release(&account);
        plant!(cfg.mutants, OutputOfClosedConnectionStaysCounted =>
            let account = Account { undrained: 0, queued: 0, listings: 0, staged: None, ..account });
        self.output.release(&account);
    }

    /// Forgets what closed connections have left. No connection may be open.
    pub(crate) fn clear(&mut self) {
        self.in_flight.forget_orphans();
        assert_eq!(self.in_flight.requests(), 0, "no request may be in flight after all connections are closed");
        self.lines = Lines::default();
    }

    /// Decides whether the rest of a connection's next request may be read. It may not overtake those that wait.
    #[inline]
    pub(crate) fn reserve_input(&mut self, slot: usize, conns: &mut Slots<impl AsMut<Account>>) -> Result<(), Wait> {
        let may_read = !self.input.needs_reservation(conns[slot].as_mut())
            || (self.lines.first(Line::RequestMemory, conns).is_none() && self.input.try_reserve(conns[slot].as_mut()));
        if may_read { Ok(()) } else { Err(Wait::RequestMemory) }
    }

    /// Takes a connection that need wait no longer out of its line, and returns its slot.
    #[inline]
    pub(crate) fn next_ready<C: AsMut<Account>>(
        &mut self,
        conns: &mut Slots<C>,
        awaits_move_record: impl FnOnce(&C) -> bool,
        cfg: &PeerConfig,
    ) -> Option<usize> {
        let Self { lines, in_flight, input, .. } = self;
        (lines.take_first(Line::InFlight, conns, |_| in_flight.has_room(cfg)))
            .or_else(|| lines.take_first(Line::MoveRecord, conns, |conn| !awaits_move_record(conn)))
            .or_else(|| lines.take_first(Line::Multis, conns, |_| in_flight.has_room_for_multis()))
            .or_else(|| lines.take_first(Line::RequestMemory, conns, |conn| input.try_reserve(conn.as_mut())))
    }

    /// Moves the reads whose replies fit now to the line for a turn, because large replies are much work.
    #[inline]
    pub(crate) fn promise_output(&mut self, conns: &mut Slots<impl AsMut<Account>>, now: Millis) {
        let (Self { lines, output, .. }, mut promised) = (self, 0);
        while let Some(slot) = lines
            .take_first(Line::OversizedReply, conns, |conn| output.try_become_oversized(conn.as_mut()))
            .or_else(|| lines.take_first(Line::Room, conns, |_| output.has_room_for_expected()))
            .or_else(|| lines.take_first(Line::ReplyMemory, conns, |conn| output.promise(conn.as_mut(), &mut promised)))
        {
            lines.set_wait(conns[slot].as_mut(), Some(Wait::Turn), now);
        }
    }
}
