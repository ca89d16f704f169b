//! Shares the server's time among connections (docs/overload.md).
//!
//! A *turn* is one batch of inputs, which [`Turns::end`] ends. Every request is charged to its connection as
//! *work*, in units of the cost of sending one byte. A connection that has spent its budget joins a queue, and each
//! [`Turns::give`] serves one connection from that queue. Its requests wait unparsed in the meantime.
//!
//! Some steps cannot be divided, and a write takes several turns. The queue is therefore paused after a long turn, so
//! that a small request waits for one long step and not for several in a row.

mod invariants;

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::PeerConfig;
use crate::front::flow::in_flight::MAX_MULTI_BYTES;
use crate::front::flow::waits::Lines;
use crate::front::flow::{Account, ConnId, Line, Wait};
use crate::ids::Millis;
use crate::mutant::plant;
use crate::slots::Slots;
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

/// Returns the work of a request that is known before it is executed. `len` is the size of its body in bytes.
pub(crate) const fn work_of(code: i32, is_write: bool, len: usize, identities: usize) -> usize {
    let is_list = matches!(code, op::MULTI | op::MULTI_READ | op::SET_WATCHES | op::SET_WATCHES2 | op::AUTH);
    let fixed = if is_write { WRITE_WORK } else { REQUEST_WORK };
    fixed + identities * IDENTITY_WORK + if is_list { len.saturating_mul(LIST_BYTE_WORK) } else { len }
}

/// The work spent in the current turn.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Turns {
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
    /// The connections that have spent work in this turn.
    spenders: Vec<ConnId>,
    /// The connection that is being served from the queue.
    current: Option<ConnId>,
}

impl Turns {
    pub(crate) const fn budget(&self) -> Option<usize> {
        self.budget
    }

    pub(crate) const fn paused_until(&self) -> Option<Millis> {
        self.paused_until
    }

    /// Records the time of an input, which begins a turn unless one has begun.
    #[inline]
    pub(crate) fn begin(&mut self, now: Millis) {
        if self.began.is_none() {
            self.began = Some(now);
            self.paused_until.take_if(|until| *until <= now);
        }
    }

    /// Ends a turn, which renews the budget of every connection.
    pub(crate) fn end(&mut self, lines: &Lines, conns: &mut Slots<impl AsMut<Account>>, now: Millis, cfg: &PeerConfig) {
        let was_long = self.began.take().is_some_and(|began| now - began >= LONG_TURN_MS);
        if was_long && (!self.is_turn_owed || lines.is_empty(Line::Turn)) {
            self.paused_until = Some(now + PAUSE_MS);
            self.is_turn_owed = true;
        }
        self.budget = Some(cfg.limits.fairness.turn_work.max(1));
        plant!(cfg.mutants, TurnWithoutBudget => self.budget = Some(usize::MAX));
        self.spent = 0;
        while let Some(id) = self.spenders.pop() {
            if let Some(account) = id.account(conns) {
                account.spent = 0;
            }
        }
    }

    /// Gives a new budget to the connection that has waited longest for one, unless the queue is paused, and returns
    /// its slot. The caller serves it, and then calls [`Turns::note_served`].
    pub(crate) fn give(
        &mut self,
        lines: &mut Lines,
        conns: &mut Slots<impl AsMut<Account>>,
        now: Millis,
    ) -> Option<usize> {
        self.paused_until.take_if(|until| *until <= now);
        if self.paused_until.is_some() {
            return None;
        }
        let account = lines.take_first(Line::Turn, conns, |_| true).map(|slot| conns[slot].as_mut())?;
        account.spent = 0;
        self.current = Some(account.id);
        self.is_turn_owed = false;
        Some(account.id.slot)
    }

    pub(crate) const fn note_served(&mut self) {
        self.current = None;
    }

    /// Returns what is left of a connection's reduced budget if the turn is crowded. Many connections that each stay
    /// within their budget could otherwise make a turn arbitrarily long.
    pub(crate) fn crowded_allowance(&self, account: &Account) -> Option<usize> {
        let budget = self.budget?;
        let is_crowded = self.spent / CROWDED_BUDGETS >= budget || self.paused_until.is_some();
        (is_crowded && self.current != Some(account.id))
            .then(|| (budget / CROWDED_DIVISOR).max(MIN_ALLOWANCE).saturating_sub(account.spent))
    }

    /// Decides whether a connection's turn has room for this much work.
    #[inline]
    pub(crate) fn admit(&self, account: &Account, work: usize) -> Result<(), Wait> {
        let is_over = self.budget.is_some_and(|budget| account.spent >= budget)
            || self.crowded_allowance(account).is_some_and(|allowance| work > allowance);
        if is_over { Err(Wait::Turn) } else { Ok(()) }
    }

    /// Charges work to a connection.
    #[inline]
    pub(crate) fn charge(&mut self, account: &mut Account, work: usize) {
        if self.budget.is_some() {
            if account.spent == 0 {
                self.spenders.push(account.id);
            }
            account.spent += work;
            self.spent += work;
        }
    }

    /// Records that a multi of this size in bytes has its result. Applying a very large one fills the turn.
    pub(super) const fn charge_multi(&mut self, bytes: usize) {
        if bytes >= MAX_MULTI_BYTES.usual {
            self.spent += bytes * LIST_BYTE_WORK;
        }
    }
}
