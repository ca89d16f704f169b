//! Bounds the memory of the requests that all connections have received but not yet executed (docs/overload.md).
//!
//! Connections are read freely up to half of the limit. Beyond that, the rest of a large request is read only after
//! memory has been reserved for all of it, so incomplete requests never wait for each other. One reservation is always
//! possible, whatever its size, and small requests need none.

mod invariants;

use serde::{Deserialize, Serialize};

use crate::front::flow::Account;
use crate::front::size::Size;
use crate::knob::Knobs;

/// A connection may always buffer this many bytes.
const SMALL_INPUT_BYTES: Size = Size { usual: 8 << 10, tiny: 24 };
/// The most that is read from a connection that is held or has a full window, in bytes.
const READ_AHEAD_BYTES: Size = Size { usual: 16 << 20, tiny: 256 };
/// The highest limit on the input of all connections, in bytes.
const MAX_LIMIT_BYTES: Size = Size { usual: usize::MAX, tiny: 128 };

/// The input that one connection has buffered, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Buffered {
    pub(crate) unparsed: usize,
    /// The size of the first unparsed frame with its length prefix, or 0 if that is not known.
    pub(crate) first_frame: usize,
    /// The bodies of the pending reads and syncs.
    pub(crate) queued: usize,
}

impl Account {
    pub(crate) const fn buffered(&self) -> Buffered {
        self.buffered
    }

    pub(crate) const fn has_reservation(&self) -> bool {
        self.reserved > 0
    }

    fn input_bytes(&self) -> usize {
        self.buffered.unparsed.max(self.reserved) + self.buffered.queued
    }
}

/// The buffered input of all connections.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct InputMemory {
    /// The bytes of unparsed input and of queued requests, including what is reserved but has not arrived.
    bytes: usize,
    limit: usize,
    /// The number of connections with a reservation.
    reservations: usize,
    knobs: Knobs,
}

impl InputMemory {
    pub(super) fn new(limit: usize, knobs: Knobs) -> Self {
        Self { bytes: 0, limit: limit.min(MAX_LIMIT_BYTES.get(knobs)), reservations: 0, knobs }
    }

    pub(super) fn set_limit(&mut self, bytes: usize) {
        self.limit = bytes.min(MAX_LIMIT_BYTES.get(self.knobs));
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether connections are read freely.
    pub(crate) const fn is_ample(&self) -> bool {
        self.bytes < self.limit / 2
    }

    /// Records what a connection has buffered now.
    #[inline]
    pub(crate) fn count(&mut self, account: &mut Account, buffered: Buffered) {
        if buffered != account.buffered {
            self.set(account, buffered, account.reserved);
        }
    }

    /// Records that a connection's first frame has been parsed, which ends the reservation for it.
    pub(crate) fn finish_frame(&mut self, account: &mut Account) {
        account.sending.reset();
        self.set(account, account.buffered, 0);
    }

    fn set(&mut self, account: &mut Account, buffered: Buffered, reserved: usize) {
        self.release(account);
        (account.buffered, account.reserved) = (buffered, reserved);
        self.bytes += account.input_bytes();
        self.reservations += usize::from(reserved > 0);
    }

    pub(super) fn release(&mut self, account: &Account) {
        self.bytes -= account.input_bytes();
        self.reservations -= usize::from(account.reserved > 0);
    }

    /// Returns how many bytes of a connection's next request have yet to arrive, if it is a large one.
    pub(super) const fn missing_bytes(&self, account: &Account) -> usize {
        let Buffered { unparsed, first_frame, .. } = account.buffered;
        if first_frame > SMALL_INPUT_BYTES.get(self.knobs) { first_frame.saturating_sub(unparsed) } else { 0 }
    }

    /// Returns whether a connection holds more memory than it may always have.
    pub(super) fn holds_much(&self, account: &Account) -> bool {
        account.input_bytes() > SMALL_INPUT_BYTES.get(self.knobs)
    }

    pub(super) const fn needs_reservation(&self, account: &Account) -> bool {
        !self.is_ample() && account.reserved == 0 && self.missing_bytes(account) > 0
    }

    pub(super) const fn has_room_for(&self, account: &Account) -> bool {
        self.reservations == 0 || self.bytes + self.missing_bytes(account) <= self.limit
    }

    /// Returns whether there is memory for the rest of a connection's next request, and reserves it if it is scarce.
    pub(super) fn try_reserve(&mut self, account: &mut Account) -> bool {
        if self.needs_reservation(account) && self.has_room_for(account) {
            self.set(account, account.buffered, account.buffered.first_frame);
        }
        !self.needs_reservation(account)
    }

    /// Returns the most bytes that should be read from a connection at once, unless it is read freely.
    pub(crate) const fn read_limit(&self, account: &Account) -> usize {
        account.reserved.saturating_sub(account.buffered.unparsed) + SMALL_INPUT_BYTES.get(self.knobs)
    }

    /// Returns the free capacity that a connection's buffer needs, so that it does not grow beyond its reservation.
    pub(crate) const fn capacity_needed(&self, account: &Account) -> usize {
        if account.reserved > account.buffered.unparsed { self.read_limit(account) } else { 0 }
    }

    /// Returns whether more may be read from a connection that is held or has a full window.
    pub(crate) const fn may_read_ahead(&self, account: &Account) -> bool {
        let allowed = if self.bytes < self.limit / 4 { READ_AHEAD_BYTES } else { SMALL_INPUT_BYTES };
        account.buffered.unparsed < allowed.get(self.knobs)
    }
}
