//! Bounds the memory that all connections hold together for unsent output (docs/overload.md).
//!
//! Output is bounded by making large reads wait, because many healthy clients may ask for large replies at once. One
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

/// The largest output window of a connection, in bytes.
const MAX_WINDOW_BYTES: Size = Size { usual: 256 << 10, tiny: 64 };
/// A connection's output window, kept within this range, is the size in bytes up to which its replies never wait.
const SMALL_BACKLOG_BYTES: (usize, usize) = (4 << 10, 64 << 10);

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

    /// Returns the bytes of unsent output, of listings and of staged results.
    pub(crate) fn backlog(&self) -> usize {
        self.undrained + self.listings + self.staged_bytes()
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
    knobs: Knobs,
}

impl OutputMemory {
    pub(super) fn new(limits: &Limits, knobs: Knobs) -> Self {
        let rooms = Rooms::shares(limits);
        Self { bytes: 0, staged: 0, rooms, share: rooms.replies, oversized: None, knobs }
    }

    /// Follows a change of the memory limit.
    pub(crate) fn resize(&mut self, limits: &Limits) {
        self.share = limits.total_output();
    }

    pub(super) const fn set_rooms(&mut self, rooms: &Rooms) {
        self.rooms = *rooms;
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

    /// Records that `bytes` bytes of a connection's output have been written. `deferred` bytes remain in its spool.
    pub(crate) fn drain(&mut self, account: &mut Account, bytes: usize, deferred: usize) {
        let bytes = bytes.min(account.undrained);
        account.undrained -= bytes;
        self.count(account, 0, bytes);
        if account.undrained + deferred == 0 {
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

    /// Returns how many bytes each of this many connections may have with the driver before its events are spooled.
    pub(crate) fn window(&self, connections: usize) -> usize {
        (self.rooms.replies / 2 / connections.max(1)).clamp(1, MAX_WINDOW_BYTES.get(self.knobs))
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

    /// Returns whether this many bytes of unread events come near the point at which a watcher is closed.
    pub(crate) const fn is_event_backlog(&self, events: usize) -> bool {
        events / 3 > self.rooms.overflow / 4
    }

    /// Returns whether the output and this many bytes of events exceed what may be held at all.
    pub(crate) fn is_overflowing(&self, events: usize) -> bool {
        self.counted_bytes() + events > self.rooms.overflow
    }

    /// Decides whether there is room for a reply of this size, while this many connections are open.
    pub(crate) fn reserve(&mut self, account: &Account, bytes: usize, connections: usize) -> Result<(), Wait> {
        let small_backlog = self.window(connections).clamp(SMALL_BACKLOG_BYTES.0, SMALL_BACKLOG_BYTES.1);
        if account.undrained.saturating_add(bytes) <= small_backlog.min(self.large_reply()) {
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
