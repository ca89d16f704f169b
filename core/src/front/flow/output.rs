//! Bounds the memory that all connections hold together for unsent output (docs/overload.md).
//!
//! Output is bounded by making large reads wait, because many healthy clients may ask for large replies at once. One
//! connection at a time may exceed the limit with an *oversized* reply, so that every reply can be sent eventually.

mod invariants;

use alloc::boxed::Box;

use serde::{Deserialize, Serialize};

use crate::front::flow::{Account, ConnId, Wait};
use crate::front::size::Size;
use crate::knob::Knobs;
use crate::request::read::StagedRead;

/// The largest output window of a connection, in bytes.
const MAX_WINDOW_BYTES: Size = Size { usual: 256 << 10, tiny: 64 };
/// A connection's output window, kept within this range, is the size in bytes up to which its replies never wait.
const SMALL_BACKLOG_BYTES: (usize, usize) = (4 << 10, 64 << 10);
/// Replies above this size in bytes may use only half of the limit, which leaves the rest to ordinary reads.
const LARGE_REPLY_BYTES: usize = 2 << 20;

impl Account {
    pub(crate) const fn undrained(&self) -> usize {
        self.undrained
    }

    pub(crate) fn staged(&self) -> Option<&StagedRead> {
        self.staged.as_deref()
    }

    /// Returns the bytes of unsent output and of staged results.
    pub(crate) fn backlog(&self) -> usize {
        self.undrained + self.staged().map_or(0, StagedRead::bytes)
    }
}

/// The memory that all connections hold for output.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct OutputMemory {
    /// The backlog of all connections, in bytes.
    bytes: usize,
    limit: usize,
    /// The connection whose output does not count towards the limit, and its backlog.
    oversized: Option<(ConnId, usize)>,
    knobs: Knobs,
}

impl OutputMemory {
    pub(super) const fn new(limit: usize, knobs: Knobs) -> Self {
        Self { bytes: 0, limit, oversized: None, knobs }
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the bytes that count towards the limit.
    pub(crate) fn counted_bytes(&self) -> usize {
        self.bytes - self.oversized.map_or(0, |(_, backlog)| backlog)
    }

    /// Records that `bytes` bytes were passed to the driver, or spooled as replies.
    #[inline]
    pub(crate) fn add(&mut self, account: &mut Account, bytes: usize) {
        account.undrained += bytes;
        self.count(account, bytes, 0);
    }

    /// Records that `bytes` bytes of a connection's output have been written. `events` bytes remain in its spool.
    pub(crate) fn drain(&mut self, account: &mut Account, bytes: usize, events: usize) {
        let bytes = bytes.min(account.undrained);
        account.undrained -= bytes;
        self.count(account, 0, bytes);
        if account.undrained + events == 0 {
            account.reading.reset()
        } else {
            account.reading.add(bytes)
        }
        if self.is_oversized(account) && account.staged.is_none() && account.undrained <= self.large_reply() {
            self.oversized = None;
        }
    }

    /// Keeps the results that have been encoded for a connection's next request. It must have none yet.
    pub(crate) fn stage(&mut self, account: &mut Account, staged: Box<StagedRead>) {
        let bytes = account.staged.insert(staged).bytes();
        self.count(account, bytes, 0);
    }

    /// Removes and returns the results that were encoded for a connection's next request.
    #[inline]
    pub(crate) fn take_staged(&mut self, account: &mut Account) -> Option<Box<StagedRead>> {
        account.staged.take().inspect(|staged| self.count(account, 0, staged.bytes()))
    }

    /// Updates the totals after a connection's backlog has changed.
    #[inline]
    fn count(&mut self, account: &Account, added: usize, removed: usize) {
        self.bytes = self.bytes + added - removed;
        if self.is_oversized(account) {
            self.oversized = Some((account.id, account.backlog()));
        }
    }

    pub(super) fn release(&mut self, account: &Account) {
        self.bytes -= account.backlog();
        self.oversized.take_if(|(id, _)| *id == account.id);
    }

    /// Returns how many bytes each of this many connections may have with the driver before its events are spooled.
    pub(crate) fn window(&self, connections: usize) -> usize {
        (self.limit / 2 / connections.max(1)).clamp(1, MAX_WINDOW_BYTES.get(self.knobs))
    }

    /// Returns whether a reply of any size may be sent.
    pub(crate) const fn has_ample_room(&self) -> bool {
        self.bytes <= self.limit / 2 && !self.has_oversized()
    }

    /// Returns whether this many bytes of unread events come near the point at which a watcher is closed.
    pub(crate) const fn is_event_backlog(&self, events: usize) -> bool {
        events / 3 > self.limit / 2
    }

    /// Returns whether the output and this many bytes of events exceed twice the limit.
    pub(crate) fn is_overflowing(&self, events: usize) -> bool {
        self.counted_bytes() + events > self.limit.saturating_mul(2)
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
        let fits = self.counted_bytes().saturating_add(bytes) <= self.limit / 2;
        if fits || self.try_become_oversized(account) { Ok(()) } else { Err(Wait::OversizedReply) }
    }

    /// Returns whether the reply that a connection waits to send fits beside the `promised` bytes, and adds it to them.
    pub(super) fn promise(&self, account: &Account, promised: &mut usize) -> bool {
        if let Some(Wait::ReplyMemory(bytes)) = account.wait() {
            *promised += bytes;
        }
        self.fits(*promised)
    }

    pub(super) fn fits(&self, bytes: usize) -> bool {
        self.counted_bytes() + bytes <= self.limit
    }

    fn large_reply(&self) -> usize {
        LARGE_REPLY_BYTES.min(self.limit / 4)
    }

    /// Makes a reply that was sent without an estimate the oversized one, if it has turned out to be that large.
    pub(crate) fn note_reply(&mut self, account: &Account) {
        if account.undrained > self.limit / 2 {
            self.try_become_oversized(account);
        }
    }

    /// Lets a connection exceed the limit unless another one does. Returns whether it may.
    pub(super) fn try_become_oversized(&mut self, account: &Account) -> bool {
        self.oversized.get_or_insert((account.id, account.backlog())).0 == account.id
    }

    pub(crate) fn is_oversized(&self, account: &Account) -> bool {
        self.oversized.is_some_and(|(id, _)| id == account.id)
    }

    pub(super) const fn has_oversized(&self) -> bool {
        self.oversized.is_some()
    }
}
