//! The items of typed connections, on which released versions passed decoded messages along with their bytes.
//!
//! The list of such messages was always allowed to be incomplete. Now an outbox keeps none, and a receiver always
//! decodes the bytes.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::error::DecodeError;
use crate::event::{Outbox, Payload};
use crate::ids::{LinkId, Zxid};
use crate::message::{Vote, VoterState};
use crate::wire::inbuf::InBuf;
use crate::wire::notification::Notification;
use crate::wire::packet::Packet;

/// The data field of a quorum packet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Data {
    /// The field is null.
    None,
    /// The data must be read from the packet's encoded bytes.
    Inside,
    /// The data is in this buffer, which the receiver can share instead of copying.
    Shared(Bytes),
}

/// A decoded message between two servers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Message {
    /// A quorum packet without authentication ids.
    Packet {
        /// The packet type.
        kind: i32,
        /// The zxid field, whose meaning depends on the packet type.
        zxid: Zxid,
        /// The data field, whose meaning depends on the packet type.
        data: Data,
    },
    /// An election notification. The sender's configuration must be read from the encoded bytes.
    Notification {
        /// The sender's state.
        state: VoterState,
        /// The sender's vote.
        vote: Vote,
        /// The sender's election round (ZooKeeper's logical clock).
        round: i64,
    },
}

/// A decoded message and the range that its encoding occupies in a buffer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Framed {
    /// The offset of the message's first byte.
    pub start: usize,
    /// The offset just past the message's last byte.
    pub end: usize,
    /// The decoded message.
    pub message: Message,
}

impl Framed {
    /// Returns a copy whose range is shifted `back` bytes towards the start of the buffer and `forward` bytes towards
    /// the end.
    #[must_use]
    pub fn moved(&self, back: usize, forward: usize) -> Self {
        Self { start: self.start - back + forward, end: self.end - back + forward, message: self.message.clone() }
    }
}

/// A cursor over the decoded messages that accompany a buffer of received bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct DecodedMessages<'a>(&'a [Framed]);

impl<'a> DecodedMessages<'a> {
    /// Creates a cursor over `messages`, which must be in buffer order.
    #[must_use]
    pub const fn new(messages: &'a [Framed]) -> Self {
        Self(messages)
    }
    /// Returns the message that begins at offset `start` and its length in bytes, and advances past it.
    pub fn at(&mut self, start: usize) -> Option<(&'a Message, usize)> {
        while let [first, rest @ ..] = self.0 {
            if first.start > start {
                break;
            }
            self.0 = rest;
            if first.start == start {
                return Some((&first.message, first.end - start));
            }
        }
        None
    }
}

/// The decoded messages of an [`Outbox`], of which there are none.
#[derive(Clone, Debug)]
pub struct Messages<'a>(&'a [Framed]);

impl<'a> Messages<'a> {
    pub fn of(&mut self, _: &Payload) -> (&'a [Framed], usize) {
        (self.0, 0)
    }
}

#[doc(hidden)]
impl Outbox {
    #[must_use]
    pub fn with_messages() -> Self {
        Self::new()
    }
    #[must_use]
    pub fn messages(&self) -> Messages<'_> {
        Messages(&[])
    }
    pub fn send_message(
        &mut self,
        link: LinkId,
        _: impl FnOnce() -> Message,
        fill: impl FnOnce(&mut Vec<u8>),
    ) -> usize {
        self.send_with(link, fill)
    }
}

#[doc(hidden)]
impl InBuf {
    #[must_use]
    pub fn known_in<'a>(&self, messages: DecodedMessages<'a>) -> DecodedMessages<'a> {
        if self.is_empty() { messages } else { DecodedMessages::default() }
    }
}

#[doc(hidden)]
impl<'a> Notification<'a> {
    pub fn read(payload: &'a [u8], _: Option<(&Message, usize)>) -> Result<Option<Self>, DecodeError> {
        Self::decode(payload)
    }
}

#[doc(hidden)]
impl<'a> Packet<'a> {
    pub fn read(
        buf: &'a [u8],
        _: Option<(&'a Message, usize)>,
        data_max: usize,
    ) -> Result<Option<(Self, usize)>, DecodeError> {
        Self::decode(buf, data_max)
    }
}
