//! Bounds the memory that all connections hold together for unsent output (docs/overload.md).
//!
//! Each connection has a *window*: the output that it may hold. Events, values and lists of children are produced as
//! the window has room, so they never wait for another client. A quarter of the room is guaranteed in equal parts, and
//! half is lent to those that read fast.
//!
//! Any other reply, such as that of a multiRead, is encoded whole, and waits for memory if it exceeds the window. One
//! connection at a time may exceed the limit with an *oversized* reply, so that every reply can be sent eventually. It
//! starts only when the server's account has room for it.

mod invariants;

use alloc::boxed::Box;

use serde::{Deserialize, Serialize};

use crate::account::{Held, Holder, Rooms};
use crate::config::Limits;
use crate::front::flow::{Account, ConnId, Wait};
use crate::front::size::Size;
use crate::knob::Knobs;
use crate::request::read::StagedRead;

/// The most bytes that a window can have, whatever the configuration.
const MAX_WINDOW_BYTES: Size = Size { usual: 1 << 30, tiny: 128 };
/// The most bytes that are guaranteed to a window.
const GUARANTEED_BYTES: Size = Size { usual: 16 << 10, tiny: 32 };
/// The bytes that are lent to a connection before it has shown how fast it reads.
pub(super) const FIRST_PACE_BYTES: usize = 64 << 10;
/// A window gets at most 1/N of what can still be lent, because its client may stop reading at any time.
const LENT_DIVISOR: usize = 8;
/// The bytes of a value that are always sent together, whatever the window.
const LEAST_PIECE_BYTES: Size = Size { usual: 256, tiny: 4 };

impl Account {
    pub(crate) const fn undrained(&self) -> usize {
        self.undrained
    }

    pub(crate) fn staged(&self) -> Option<&StagedRead> {
        self.staged.as_deref()
    }

    pub(crate) const fn listings(&self) -> usize {
        self.listings
    }

    /// Returns the bytes of unsent output, of listings, of staged results and of the replies to queued reads.
    pub(crate) fn backlog(&self) -> usize {
        self.undrained + self.listings + self.staged_bytes() + self.queued
    }

    fn staged_bytes(&self) -> usize {
        self.staged().map_or(0, StagedRead::bytes)
    }
}

/// The connection whose output does not count towards the limit.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Oversized {
    id: ConnId,
    backlog: usize,
    /// The part of the backlog that is staged results.
    staged: usize,
    /// The backlog that it may have once its reply is encoded, or 0 after that.
    expected: usize,
}

/// The memory that all connections hold for output.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct OutputMemory {
    /// The backlog of all connections, in bytes.
    bytes: usize,
    /// The part of it that is staged results.
    staged: usize,
    rooms: Rooms,
    /// The room of the replies while nothing is scarce, in bytes.
    share: usize,
    oversized: Option<Oversized>,
    connections: usize,
    /// The least and the most that a window can be, in bytes.
    guaranteed: usize,
    max_window: usize,
    knobs: Knobs,
}

impl OutputMemory {
    pub(super) fn new(limits: &Limits, knobs: Knobs) -> Self {
        let rooms = Rooms::shares(limits);
        let max_window = limits.client_output_bytes.min(MAX_WINDOW_BYTES.get(knobs));
        let share = rooms.replies;
        Self { bytes: 0, staged: 0, rooms, share, oversized: None, connections: 0, guaranteed: 0, max_window, knobs }
    }

    /// Follows a change of the memory limit.
    pub(crate) fn resize(&mut self, limits: &Limits) {
        self.share = limits.total_output();
    }

    pub(super) fn set_rooms(&mut self, rooms: &Rooms) {
        self.rooms = *rooms;
        self.set_connections(self.connections);
    }

    pub(crate) fn set_connections(&mut self, connections: usize) {
        let share = self.rooms.replies / 4 / connections.max(1);
        self.connections = connections;
        self.guaranteed = share.min(GUARANTEED_BYTES.get(self.knobs)).min(self.max_window);
    }

    pub(crate) const fn rooms(&self) -> &Rooms {
        &self.rooms
    }

    /// Returns whether the account, and not their share, is what the replies lack.
    pub(super) const fn is_short(&self) -> bool {
        self.rooms.replies < self.share || !self.has_room_for_results()
    }

    /// Returns the staged results that stay until the oversized reply has been sent, in bytes.
    pub(crate) fn waiting_results(&self) -> usize {
        self.staged - self.oversized.map_or(0, |oversized| oversized.staged)
    }

    /// Enters the output in the account.
    pub(crate) fn enter(&self, held: &mut Held) {
        held[Holder::Replies] += self.counted_bytes();
        held[Holder::LargeReply] = self.oversized.map_or(0, |oversized| oversized.backlog);
    }

    /// Returns the bytes to which the oversized reply may still grow.
    pub(crate) fn expected(&self) -> usize {
        self.oversized.map_or(0, |oversized| oversized.expected)
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the bytes that count towards the limit.
    pub(crate) fn counted_bytes(&self) -> usize {
        self.bytes - self.oversized.map_or(0, |oversized| oversized.backlog)
    }

    /// Records that `bytes` bytes were passed to the driver, or spooled as replies.
    #[inline]
    pub(crate) fn add(&mut self, account: &mut Account, bytes: usize) {
        account.undrained += bytes;
        self.count(account, bytes, 0);
    }

    /// Records the memory that a connection's listings take now.
    pub(crate) fn set_listings(&mut self, account: &mut Account, bytes: usize) {
        let before = core::mem::replace(&mut account.listings, bytes);
        self.count(account, bytes, before);
    }

    /// Records that the expected size of the replies to a connection's queued reads has changed.
    pub(crate) fn count_queued(&mut self, account: &mut Account, added: usize, removed: usize) {
        account.queued = account.queued + added - removed;
        self.count(account, added, removed);
    }

    /// Records that `bytes` bytes of a connection's output have been written. Its spool has `spooled` bytes of replies,
    /// and `is_last` if nothing else.
    pub(crate) fn drain(&mut self, account: &mut Account, bytes: usize, spooled: usize, is_last: bool) {
        let bytes = bytes.min(account.undrained - spooled);
        account.undrained -= bytes;
        self.count(account, 0, bytes);
        // The window grows until the socket no longer takes all of it at once.
        account.pace = if account.undrained == spooled { account.pace.max(2 * bytes) } else { bytes };
        if account.undrained == 0 && is_last {
            account.reading.reset()
        } else {
            account.reading.add(bytes)
        }
        if self.is_oversized(account) && account.staged.is_none() && account.undrained <= self.large_reply() {
            self.oversized.take_if(|_| account.wait() != Some(Wait::Room));
        }
    }

    /// Keeps the results that have been encoded for a connection's next request. It must have none yet.
    pub(crate) fn stage(&mut self, account: &mut Account, staged: Box<StagedRead>) {
        let bytes = account.staged.insert(staged).bytes();
        self.staged += bytes;
        self.count(account, bytes, 0);
    }

    /// Removes and returns the results that were encoded for a connection's next request.
    #[inline]
    pub(crate) fn take_staged(&mut self, account: &mut Account) -> Option<Box<StagedRead>> {
        let staged = account.staged.take()?;
        self.staged -= staged.bytes();
        self.count(account, 0, staged.bytes());
        Some(staged)
    }

    /// Updates the totals after a connection's backlog has changed.
    #[inline]
    fn count(&mut self, account: &Account, added: usize, removed: usize) {
        self.bytes = self.bytes + added - removed;
        if let Some(oversized) = self.oversized.as_mut().filter(|oversized| oversized.id == account.id) {
            (oversized.backlog, oversized.staged) = (account.backlog(), account.staged_bytes());
        }
    }

    pub(super) fn release(&mut self, account: &Account) {
        self.bytes -= account.backlog();
        self.staged -= account.staged_bytes();
        self.oversized.take_if(|oversized| oversized.id == account.id);
    }

    fn lendable(&self) -> usize {
        (self.rooms.replies / 2).saturating_sub(self.counted_bytes())
    }

    /// Returns the bytes of output that a connection may hold now.
    #[inline]
    pub(crate) fn window(&self, account: &Account) -> usize {
        account.pace.min(self.lendable() / LENT_DIVISOR).clamp(self.guaranteed, self.max_window)
    }

    /// Returns the window that a transaction fills. It is small, because there may be thousands of watchers.
    pub(crate) const fn event_window(&self) -> usize {
        self.guaranteed / 4
    }

    pub(crate) const fn least_piece(&self) -> usize {
        LEAST_PIECE_BYTES.get(self.knobs)
    }

    /// Returns the bytes of a list of children that are encoded at once. That is faster, and the result can be cached.
    pub(crate) fn list_bytes(&self, account: &Account) -> usize {
        self.lendable().max(self.window(account)).clamp(1, self.rooms.list)
    }

    /// Returns whether a reply of any size may be sent.
    pub(crate) const fn has_ample_room(&self) -> bool {
        self.bytes <= self.rooms.replies / 2 && !self.has_oversized() && self.has_room_for_results()
    }

    pub(crate) const fn has_room_for_results(&self) -> bool {
        self.rooms.results_now == usize::MAX
    }

    /// Returns whether the account has room for the oversized reply.
    pub(super) fn has_room_for_expected(&self) -> bool {
        self.expected() <= self.rooms.results_now
    }

    /// Returns whether the output and this many bytes of events exceed what may be held at all.
    pub(crate) fn is_overflowing(&self, events: usize) -> bool {
        self.counted_bytes() + events > self.rooms.overflow
    }

    /// Decides whether there is room for a whole reply of this size.
    pub(crate) fn reserve(&mut self, account: &Account, bytes: usize) -> Result<(), Wait> {
        if account.undrained.saturating_add(bytes) <= self.window(account).max(self.least_piece()) {
            return Ok(());
        }
        if bytes > self.large_reply() {
            return self.reserve_large(account, bytes);
        }
        if self.fits(bytes) || self.is_oversized(account) { Ok(()) } else { Err(Wait::ReplyMemory(bytes)) }
    }

    /// Like [`OutputMemory::reserve`], for a reply that may have to be the oversized one.
    pub(crate) fn reserve_large(&mut self, account: &Account, bytes: usize) -> Result<(), Wait> {
        // Half of the limit is left to ordinary reads.
        if self.counted_bytes().saturating_add(bytes) <= self.rooms.replies / 2 {
            return Ok(());
        }
        if !self.try_become_oversized(account) {
            return Err(Wait::OversizedReply);
        }
        let expected = self.expected().max(account.undrained.saturating_add(bytes));
        self.oversized.iter_mut().for_each(|oversized| oversized.expected = expected);
        if self.has_room_for_expected() { Ok(()) } else { Err(Wait::Room) }
    }

    /// Returns whether the reply that a connection waits to send fits beside the `promised` bytes, and adds it to them.
    pub(super) fn promise(&self, account: &Account, promised: &mut usize) -> bool {
        if let Some(Wait::ReplyMemory(bytes)) = account.wait() {
            *promised += bytes;
        }
        self.fits(*promised)
    }

    pub(super) fn fits(&self, bytes: usize) -> bool {
        self.counted_bytes() + bytes <= self.rooms.replies
    }

    const fn large_reply(&self) -> usize {
        self.rooms.large_reply
    }

    /// Records that a read has been answered. One without an estimate may have turned out to be the oversized one.
    pub(crate) fn note_reply(&mut self, account: &Account) {
        if account.undrained > self.rooms.replies / 2 {
            self.try_become_oversized(account);
        }
        if let Some(oversized) = self.oversized.as_mut().filter(|oversized| oversized.id == account.id) {
            oversized.expected = 0;
        }
    }

    /// Lets a connection exceed the limit unless another one does. Returns whether it may.
    pub(super) fn try_become_oversized(&mut self, account: &Account) -> bool {
        let (id, backlog, staged) = (account.id, account.backlog(), account.staged_bytes());
        self.oversized.get_or_insert(Oversized { id, backlog, staged, expected: 0 }).id == id
    }

    pub(crate) fn is_oversized(&self, account: &Account) -> bool {
        self.oversized.is_some_and(|oversized| oversized.id == account.id)
    }

    pub(super) const fn has_oversized(&self) -> bool {
        self.oversized.is_some()
    }
}
