//! Shares the server's time among connections (docs/overload.md).
//!
//! A *turn* is one batch of inputs, which [`Front::end_turn`] ends. Every request is charged to its connection as
//! *work*, in units of the cost of sending one byte. A connection that has spent its budget joins a queue, and each
//! [`Front::give_turn`] serves one connection from that queue. Its requests wait unparsed in the meantime.
//!
//! Some steps cannot be divided, and a write takes several turns. The queue is therefore paused after a long turn, so
//! that a small request waits for one long step and not for several in a row.

mod invariants;

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::PeerConfig;
use crate::front::activity::Access;
use crate::front::admission::{Line, Wait};
use crate::front::size::Size;
use crate::front::{Front, FrontCtx};
use crate::ids::{LinkId, Millis};
use crate::mutant::plant;
use crate::wire::records::op;

/// The work of any request.
const REQUEST_WORK: usize = 256;
/// The work of a write, which includes logging and applying it later.
const WRITE_WORK: usize = 2048;
/// The work per byte of a request that consists of many small operations.
const LIST_BYTE_WORK: usize = 16;
/// The work per identity of the connection, because identities are checked and forwarded with each request.
const IDENTITY_WORK: usize = 16;
/// A turn is crowded once all connections together have spent this many budgets.
const CROWDED_BUDGETS: usize = 4;
/// In a crowded turn, a connection gets 1/N of its budget.
const CROWDED_DIVISOR: usize = 16;
/// The work that a connection gets even in a crowded turn. It covers one small request of any kind.
const MIN_ALLOWANCE: usize = 4096;
/// A turn is long if it takes this many ms.
const LONG_TURN_MS: Millis = 10;
/// The length of a pause in ms, which is enough to commit a write.
const PAUSE_MS: Millis = 4;
/// The size in bytes of the multis in flight at which further multis wait. All transactions of one fsync are applied
/// together, and every other write waits for them.
const MAX_MULTI_BYTES: Size = Size { usual: 256 << 10, tiny: 128 };
/// A multi of at most this many bytes does not wait for other multis, unless its connection has requests pending.
const SMALL_MULTI_BYTES: Size = Size { usual: 4096, tiny: 64 };

/// The work spent in the current turn.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Turns {
    /// The work per connection and turn. It is `None` before the first turn has ended, so that a caller that does not
    /// divide its input into turns is never made to wait for one.
    budget: Option<usize>,
    /// The work of all connections in this turn.
    spent: usize,
    /// The time of this turn's first input.
    began: Option<Millis>,
    /// The end of the current pause, during which every turn counts as crowded.
    paused_until: Option<Millis>,
    /// Whether the queue has not been served since the last pause began. Renewing the pause would starve it.
    is_turn_owed: bool,
    /// The slots of the connections that have spent work in this turn.
    spenders: Vec<usize>,
    /// The connection that is being served from the queue.
    current: Option<LinkId>,
    /// The size in bytes of the multis in flight of open connections.
    pub(super) multi_bytes: usize,
}

impl Turns {
    pub(super) const fn budget(&self) -> Option<usize> {
        self.budget
    }

    /// Returns the reduced budget of a connection if the turn is crowded. Many connections that each stay within their
    /// budget could otherwise make a turn arbitrarily long.
    pub(super) fn crowded_allowance(&self, link: LinkId) -> Option<usize> {
        let budget = self.budget?;
        let is_crowded = self.spent / CROWDED_BUDGETS >= budget || self.paused_until.is_some();
        (is_crowded && self.current != Some(link)).then(|| (budget / CROWDED_DIVISOR).max(MIN_ALLOWANCE))
    }

    /// Records that a multi of this size in bytes is no longer in flight. Applying a very large one fills the turn.
    pub(super) const fn finish_multi(&mut self, bytes: usize) {
        self.multi_bytes -= bytes;
        if bytes >= MAX_MULTI_BYTES.usual {
            self.spent += bytes * LIST_BYTE_WORK;
        }
    }
}

/// Returns the work of a request that is known before it is executed.
const fn work_of(code: i32, access: Option<Access>, len: usize) -> usize {
    let is_list = matches!(code, op::MULTI | op::MULTI_READ | op::SET_WATCHES | op::SET_WATCHES2 | op::AUTH);
    let fixed = if matches!(access, Some(Access::Write)) { WRITE_WORK } else { REQUEST_WORK };
    fixed + if is_list { len.saturating_mul(LIST_BYTE_WORK) } else { len }
}

impl Front {
    /// Records the time of an input, which begins a turn unless one has begun.
    #[inline]
    pub fn begin_turn(&mut self, now: Millis) {
        if self.turns.began.is_none() {
            self.turns.began = Some(now);
            self.turns.paused_until.take_if(|until| *until <= now);
        }
    }

    /// Ends a turn, which renews the budget of every connection that is not waiting for a turn.
    pub fn end_turn(&mut self, now: Millis, cfg: &PeerConfig) {
        let turns = &mut self.turns;
        let was_long = turns.began.take().is_some_and(|began| now - began >= LONG_TURN_MS);
        if was_long && (!turns.is_turn_owed || self.admission.is_empty(Line::Turn)) {
            turns.paused_until = Some(now + PAUSE_MS);
            turns.is_turn_owed = true;
        }
        self.turns.budget = Some(cfg.limits.fairness.turn_work.max(1));
        plant!(cfg.mutants, TurnWithoutBudget => self.turns.budget = Some(usize::MAX));
        self.turns.spent = 0;
        while let Some(slot) = self.turns.spenders.pop() {
            if self.conns.get(slot).is_some() {
                self.conns[slot].spent = 0;
            }
        }
    }

    /// Returns whether a connection waits for [`Front::give_turn`].
    #[must_use]
    pub fn needs_turn(&self) -> bool {
        !self.admission.is_empty(Line::Turn)
    }

    /// Returns the time in ms until which the queue of waiting connections is paused, if it is.
    #[must_use]
    pub const fn paused_until(&self) -> Option<Millis> {
        self.turns.paused_until
    }

    /// Gives a new budget to the connection that has waited longest for one, and serves it.
    pub(super) fn on_give_turn(&mut self, ctx: &mut FrontCtx<'_>) {
        self.turns.paused_until.take_if(|until| *until <= ctx.now.mono_ms);
        if self.turns.paused_until.is_none()
            && let Some(slot) = self.first_in(Line::Turn)
        {
            self.leave(Line::Turn);
            self.conns[slot].spent = 0;
            self.turns.current = Some(self.conns[slot].link);
            self.turns.is_turn_owed = false;
            self.end_wait(slot, ctx);
            self.turns.current = None;
        }
    }

    /// Returns the work that follows from a request's opcode and size, if the connection's turn has room for it.
    #[inline]
    pub(super) fn admit_work(&mut self, slot: usize, op: (i32, Option<Access>), len: usize) -> Result<usize, Wait> {
        let conn = &self.conns[slot];
        let work = work_of(op.0, op.1, len) + conn.ids.len() * IDENTITY_WORK;
        let allowance = self.turns.crowded_allowance(conn.link);
        if self.turns.budget.is_some_and(|budget| conn.spent >= budget)
            || allowance.is_some_and(|allowance| conn.spent + work > allowance)
        {
            return Err(self.yield_turn());
        }
        Ok(work)
    }

    pub(super) const fn has_room_for_multis(&self) -> bool {
        self.turns.multi_bytes < MAX_MULTI_BYTES.get(self.knobs)
    }

    pub(super) fn admit_multi(&self, slot: usize, body: &[u8]) -> Result<(), Wait> {
        let is_exempt = body.len() <= SMALL_MULTI_BYTES.get(self.knobs) && self.conns[slot].pending.is_empty();
        if is_exempt || self.has_room_for_multis() { Ok(()) } else { Err(Wait::Multis) }
    }

    /// Charges work to a connection.
    pub(super) fn charge(&mut self, slot: usize, work: usize) {
        let conn = &mut self.conns[slot];
        conn.meter.total.work += work as u64;
        if self.turns.budget.is_some() {
            if conn.spent == 0 {
                self.turns.spenders.push(slot);
            }
            conn.spent += work;
            self.turns.spent += work;
        }
    }

    /// Counts that a connection has used up its turn, and returns the wait for its next one.
    pub(super) const fn yield_turn(&mut self) -> Wait {
        self.stats.yielded += 1;
        Wait::Turn
    }
}
