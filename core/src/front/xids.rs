//! The width of a connection's xids. ClickHouse can ask for 64 bits in its handshake (docs/protocol/keeper.md).
//!
//! Transactions have room for only 32 bits, so the server works with a short xid and puts the client's own back into
//! each reply. That needs no lookup, because every request gets one reply, in order.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::error::{DecodeError, ErrorCode};
use crate::front::spool::Sink;
use crate::ids::Zxid;
use crate::jute::{Put, Reader};
use crate::wire::client::{ReplyHeader, RequestHeader, xid};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) enum Xids {
    /// Xids have 32 bits, as in ZooKeeper.
    #[default]
    Short,
    /// Xids have 64 bits. These are the ones without a reply yet, oldest first. The box keeps other connections small.
    #[allow(clippy::box_collection)]
    Long(Box<VecDeque<i64>>),
}

impl Xids {
    /// Returns the opcode of the frame at the start of `buf`, if enough of it has arrived.
    pub(super) fn peek_opcode(&self, buf: &[u8]) -> Option<i32> {
        let at = if matches!(self, Self::Short) { 8 } else { 12 };
        Some(i32::from_be_bytes(*buf.get(at..)?.first_chunk()?))
    }

    /// Returns the opcode and the body of a request frame that has no length prefix.
    #[inline]
    pub(super) fn split<'a>(&self, frame: &'a [u8]) -> Option<(i32, &'a [u8])> {
        let (code, body) = frame.get(if matches!(self, Self::Short) { 4.. } else { 8.. })?.split_first_chunk()?;
        Some((i32::from_be_bytes(*code), body))
    }

    /// Decodes the header of the next request.
    #[inline]
    pub(super) fn read_header(&mut self, r: &mut Reader<'_>) -> Result<RequestHeader, DecodeError> {
        let Self::Long(unanswered) = self else { return RequestHeader::decode(r) };
        let (long, op) = (r.i64()?, r.i32()?);
        unanswered.push_back(long);
        // The short xid is never negative, so a reply cannot be taken for a watch event.
        Ok(RequestHeader { xid: long as i32 & i32::MAX, op })
    }

    /// Sends the replies and watch events that `fill` encodes with short xids. Returns the number of bytes sent.
    #[inline]
    pub(super) fn send(&mut self, sink: &mut Sink<'_>, fill: impl FnOnce(&mut Vec<u8>)) -> usize {
        sink.send_with(|out| {
            let start = out.len();
            fill(out);
            if let Self::Long(unanswered) = self {
                widen(out, start, unanswered);
            }
        })
    }

    /// Sends the start of a reply whose body of `body_len` bytes the caller sends next. Returns the number of bytes
    /// sent.
    pub(super) fn send_head(&mut self, sink: &mut Sink<'_>, head: ReplyHeader, body_len: usize) -> usize {
        let mut encoded = Vec::new();
        head.encode_frame(&mut encoded);
        if let Self::Long(unanswered) = self {
            widen(&mut encoded, 0, unanswered);
        }
        sink.send_with(|out| {
            out.put_len(encoded.len() - 4 + body_len);
            out.extend_from_slice(&encoded[4..]);
        })
    }

    /// Sends the reply to a ping whose header has not been read, while no request is pending. Returns its size.
    pub(super) fn send_ping(&mut self, sink: &mut Sink<'_>, zxid: Zxid) -> usize {
        if let Self::Long(unanswered) = self {
            unanswered.push_front(xid::PING.into());
        }
        self.send_head(sink, ReplyHeader { xid: xid::PING, zxid, err: ErrorCode::Ok }, 0)
    }
}

/// Gives the frames from `start` on long xids. It works in place, because a reply may be too large to hold twice.
fn widen(out: &mut Vec<u8>, start: usize, unanswered: &mut VecDeque<i64>) {
    let (mut frames, mut r) = (Vec::new(), Reader::new(&out[start..]));
    while let Ok(Some(reply)) = r.buffer()
        && let Some((short, rest)) = reply.split_first_chunk()
    {
        let short = i32::from_be_bytes(*short);
        let long = if short == xid::EVENT { None } else { unanswered.pop_front() };
        let end = out.len() - r.remaining();
        frames.push((long.unwrap_or_else(|| short.into()), end - rest.len()..end));
    }
    out.resize(out.len() + 4 * frames.len(), 0);
    for (i, (long, rest)) in frames.into_iter().enumerate().rev() {
        let to = rest.start + 4 * (i + 1);
        out.copy_within(rest.clone(), to);
        out[to - 12..to - 8].copy_from_slice(&(8 + rest.len() as u32).to_be_bytes());
        out[to - 8..to].copy_from_slice(&long.to_be_bytes());
    }
}
