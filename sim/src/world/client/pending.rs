//! Lets the world recognise a client's requests, and the replies to them, in the bytes that a server reads and writes.

use quorate_core::error::ErrorCode;
use quorate_core::jute::Reader;

use super::{Client, PendingRequest};
use crate::base::time::Micros;

/// A request that has no reply yet.
pub(crate) struct SentRequest<'a> {
    pub(crate) op: i32,
    pub(crate) body: &'a [u8],
    /// The time at which the client sent it.
    pub(crate) at: Micros,
}

impl PendingRequest {
    fn as_sent(&self) -> SentRequest<'_> {
        let op = Reader::new(&self.frame[4..]).i32().unwrap_or_default();
        SentRequest { op, body: &self.frame[8..], at: self.at }
    }
}

impl Client {
    fn read_xid(&self, r: &mut Reader<'_>) -> Option<i64> {
        if self.behaviour.wide_xids { r.i64().ok() } else { r.i32().ok().map(i64::from) }
    }

    /// Returns the client's only outstanding request, if `bytes` are exactly its frame.
    pub(crate) fn only_request(&self, bytes: &[u8]) -> Option<SentRequest<'_>> {
        let pending = self.connection.pending.front().filter(|_| self.connection.pending.len() == 1)?;
        let mut r = Reader::new(bytes.get(4..)?);
        (self.read_xid(&mut r) == Some(pending.xid) && *r.rest() == pending.frame[4..]).then(|| pending.as_sent())
    }

    /// Returns the outstanding requests whose replies begin in `bytes`, each with its error code.
    pub(crate) fn answered_by(&self, bytes: &[u8]) -> Vec<(SentRequest<'_>, ErrorCode)> {
        let (mut frames, mut answered) = (Reader::new(bytes), Vec::new());
        while let Ok(length) = frames.i32() {
            // The rest of a long reply may follow in another buffer.
            let Ok(frame) = frames.take((length as usize).min(frames.remaining())) else { break };
            let mut r = Reader::new(frame);
            let (Some(xid), Ok(_), Ok(err)) = (self.read_xid(&mut r), r.i64(), r.i32()) else { break };
            let pending = self.connection.pending.iter().find(|pending| pending.xid == xid);
            answered.extend(pending.map(|pending| (pending.as_sent(), ErrorCode::from_code(err))));
        }
        answered
    }
}
