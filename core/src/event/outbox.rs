//! The buffer in which a step passes its actions to the driver.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Action, DiskOp, Event, Lane, Payload, Port};
use crate::error::CloseReason;
use crate::ids::{DiskOpId, LinkId};

/// The buffer capacity in bytes that an [`Outbox`] retains between steps.
const ARENA_RETAINED_BYTES: usize = 4 << 20;
/// The size in bytes of the pieces in which a longer payload than that is sent.
const PIECE_BYTES: usize = 1 << 20;

/// Moves the bytes from `start` on out of a buffer, without ever holding much of them twice.
fn split_off_pieces(buffer: &mut Vec<u8>, start: usize) -> impl Iterator<Item = Bytes> + use<> {
    let mut pieces = Vec::new();
    while buffer.len() > start {
        pieces.push(Bytes::from(buffer.split_off(buffer.len().saturating_sub(PIECE_BYTES).max(start))));
        buffer.shrink_to(ARENA_RETAINED_BYTES);
    }
    pieces.into_iter().rev()
}

/// The buffer in which a step returns its actions. The driver keeps one for the lifetime of its `Peer` and drains it
/// after each step.
///
/// Consecutive [`Outbox::send`]s to one connection are merged into one action. The buffer does not allocate in the
/// steady state. Only its id counters are serialised.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Outbox {
    #[serde(skip)]
    actions: Vec<Action>,
    #[serde(skip)]
    arena: Vec<u8>,
    next_ticket: u64,
    next_link: u64,
}

impl Outbox {
    /// Creates an empty outbox.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }
    /// Creates an empty outbox that continues this one's sequences of connection ids and disk operation ids.
    #[must_use]
    #[doc(hidden)]
    pub fn successor(&self) -> Self {
        Self { next_ticket: self.next_ticket, next_link: self.next_link, ..Self::default() }
    }
    /// Returns the pending actions in the order in which the driver must perform them.
    #[must_use]
    pub fn actions(&self) -> &[Action] {
        &self.actions
    }
    /// Returns the bytes of a payload.
    #[must_use]
    pub fn bytes_of<'a>(&'a self, payload: &'a Payload) -> &'a [u8] {
        match payload {
            Payload::Inline(range) => &self.arena[range.clone()],
            Payload::Shared(bytes) => bytes,
        }
    }
    /// Discards the actions after the driver has performed them. The id counters are not reset.
    pub fn clear(&mut self) {
        self.actions.clear();
        self.arena.clear();
        if self.arena.capacity() > ARENA_RETAINED_BYTES {
            self.arena.shrink_to(ARENA_RETAINED_BYTES);
        }
    }
    /// Appends an action.
    pub fn push(&mut self, action: Action) {
        self.actions.push(action);
    }
    /// Reports an event.
    pub fn event(&mut self, event: Event) {
        self.actions.push(Action::Event(event));
    }
    /// Sends a copy of `bytes` on a connection.
    pub fn send(&mut self, link: LinkId, bytes: &[u8]) {
        self.send_with(link, |out| out.extend_from_slice(bytes));
    }
    /// Sends the bytes that `fill` appends to the given buffer, and returns their number. If `fill` appends nothing, no
    /// action is added.
    pub fn send_with(&mut self, link: LinkId, fill: impl FnOnce(&mut Vec<u8>)) -> usize {
        let start = self.arena.len();
        fill(&mut self.arena);
        let end = self.arena.len();
        assert!(end >= start, "`fill` must only append to the buffer");
        if end == start {
            return 0;
        }
        if end - start > ARENA_RETAINED_BYTES {
            // The driver would copy it whole.
            split_off_pieces(&mut self.arena, start).for_each(|piece| self.send_shared(link, piece));
        } else if let Some(Action::Send { link: last, payload: Payload::Inline(range) }) = self.actions.last_mut()
            && *last == link
            && range.end == start
        {
            range.end = end;
        } else {
            self.actions.push(Action::Send { link, payload: Payload::Inline(start..end) });
        }
        end - start
    }
    /// Sends a shared buffer without copying it.
    pub fn send_shared(&mut self, link: LinkId, bytes: Bytes) {
        if !bytes.is_empty() {
            self.actions.push(Action::Send { link, payload: Payload::Shared(bytes) });
        }
    }
    /// Sends a buffer, a long one in pieces that are freed as they are written.
    pub(crate) fn send_owned(&mut self, link: LinkId, mut bytes: Vec<u8>) {
        if bytes.len() > ARENA_RETAINED_BYTES {
            split_off_pieces(&mut bytes, 0).for_each(|piece| self.send_shared(link, piece));
        }
        self.send_shared(link, bytes.into());
    }
    /// Closes a connection after its queued bytes are written.
    pub fn close(&mut self, link: LinkId, why: CloseReason) {
        self.actions.push(Action::Close { link, why });
    }
    /// Requests an outgoing connection and returns its id.
    pub fn connect(&mut self, port: Port, address: &Arc<str>) -> LinkId {
        self.next_link += 1;
        let link = LinkId(self.next_link);
        self.actions.push(Action::Connect { link, port, address: address.clone() });
        link
    }
    /// Queues a disk operation and returns its id.
    pub fn disk(&mut self, lane: Lane, op: DiskOp) -> DiskOpId {
        self.next_ticket += 1;
        let ticket = DiskOpId(self.next_ticket);
        self.actions.push(Action::Disk { lane, ticket, op });
        ticket
    }
}
