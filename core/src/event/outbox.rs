//! The buffer in which a step passes its actions to the driver.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Action, DiskOp, Event, Lane, Payload, Port};
use crate::error::CloseReason;
use crate::ids::{DiskOpId, LinkId};
use crate::message::{Framed, Message};

/// A cursor over the decoded messages that an [`Outbox`] has kept.
#[derive(Clone, Debug)]
pub struct Messages<'a>(&'a [Framed]);

impl<'a> Messages<'a> {
    /// Returns the messages in the next payload, and the buffer offset at which the payload starts. The positions of
    /// the messages are offsets in the same buffer.
    pub fn of(&mut self, payload: &Payload) -> (&'a [Framed], usize) {
        let (false, Payload::Inline(range)) = (self.0.is_empty(), payload) else { return (&[], 0) };
        let here = self.0.iter().take_while(|m| m.end <= range.end).count();
        let (these, later) = self.0.split_at(here);
        self.0 = later;
        (these, range.start)
    }
}

/// The buffer capacity in bytes that an [`Outbox`] retains between steps. It is enough for a list of 100,000 children.
const ARENA_RETAINED_BYTES: usize = 4 << 20;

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
    /// The sent messages with their positions in the arena, or `None` if the driver does not need them.
    #[serde(skip)]
    messages: Option<Vec<Framed>>,
    next_ticket: u64,
    next_link: u64,
}

impl Outbox {
    /// Creates an empty outbox.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }
    /// Creates an outbox that keeps the decoded messages as well as their bytes, for
    /// [`LinkEvent::Messages`](super::LinkEvent::Messages).
    #[must_use]
    #[doc(hidden)]
    pub fn with_messages() -> Self {
        Self { messages: Some(Vec::new()), ..Self::default() }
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
    /// Returns a cursor over the sent messages, for use during one pass over the actions.
    #[must_use]
    #[doc(hidden)]
    pub fn messages(&self) -> Messages<'_> {
        Messages(self.messages.as_deref().unwrap_or_default())
    }
    /// Discards the actions after the driver has performed them. The id counters are not reset.
    pub fn clear(&mut self) {
        self.actions.clear();
        self.arena.clear();
        if let Some(messages) = &mut self.messages {
            messages.clear();
        }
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
        if let Some(Action::Send { link: last, payload: Payload::Inline(range) }) = self.actions.last_mut()
            && *last == link
            && range.end == start
        {
            range.end = end;
        } else {
            self.actions.push(Action::Send { link, payload: Payload::Inline(start..end) });
        }
        end - start
    }
    /// Like [`Outbox::send_with`], but also records the message that `fill` encodes, if this outbox keeps messages.
    #[doc(hidden)]
    pub fn send_message(
        &mut self,
        link: LinkId,
        message: impl FnOnce() -> Message,
        fill: impl FnOnce(&mut Vec<u8>),
    ) -> usize {
        let sent = self.send_with(link, fill);
        if let Some(messages) = &mut self.messages {
            let end = self.arena.len();
            messages.push(Framed { start: end - sent, end, message: message() });
        }
        sent
    }
    /// Sends a shared buffer without copying it.
    pub fn send_shared(&mut self, link: LinkId, bytes: Bytes) {
        if !bytes.is_empty() {
            self.actions.push(Action::Send { link, payload: Payload::Shared(bytes) });
        }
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
