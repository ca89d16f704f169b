//! The client protocol: frames, the handshake, headers and watch events (docs/protocol/client.md 1 to 3).

mod change;
mod constructors;
#[doc(hidden)]
pub mod keeper;
mod reply;
mod request;
#[doc(hidden)]
pub mod virtual_znodes;
#[doc(hidden)]
pub mod words;

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::error::{DecodeError, ErrorCode};
use crate::ids::{SessionId, Zxid};
use crate::jute::{JStr, Put, Reader, frame};

#[doc(hidden)]
pub use change::{NodeChange, SharedAcl};
pub use constructors::CreateMode;
pub use reply::{MultiResult, Response};
pub use request::{Create, Request, Undecodable};
#[doc(hidden)]
pub use request::{MultiHeader, check_body, check_write};

/// The reserved xids (docs/protocol/client.md 1.3).
#[allow(missing_docs)]
pub mod xid {
    pub const EVENT: i32 = -1;
    pub const PING: i32 = -2;
    pub const AUTH: i32 = -4;
    pub const SET_WATCHES: i32 = -8;
}

/// The handshake request, which is the first frame of a client connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectRequest<'a> {
    /// The protocol version. ZooKeeper's clients send 0, and its servers ignore it.
    pub protocol: i32,
    /// The newest zxid that the client has seen.
    pub last_zxid_seen: Zxid,
    /// The requested session timeout in ms.
    pub timeout: i32,
    /// The id of the session to resume, or 0 for a new session.
    pub session: SessionId,
    /// The 16-byte session password. It is ignored for a new session.
    pub password: Option<&'a [u8]>,
    /// Whether the client accepts a read-only server. Clients older than 3.4 omit this field.
    pub read_only: Option<bool>,
}

impl<'a> ConnectRequest<'a> {
    /// Decodes a handshake request. Trailing bytes are ignored.
    pub fn decode(body: &'a [u8]) -> Result<Self, DecodeError> {
        let mut r = Reader::new(body);
        Ok(Self {
            protocol: r.i32()?,
            last_zxid_seen: Zxid(r.i64()?),
            timeout: r.i32()?,
            session: SessionId(r.i64()?),
            password: r.buffer()?,
            read_only: if r.remaining() > 0 { Some(r.bool()?) } else { None },
        })
    }
    /// Appends the encoded request as a complete frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        frame(out, |out| {
            out.put_i32(self.protocol);
            out.put_i64(self.last_zxid_seen.0);
            out.put_i32(self.timeout);
            out.put_i64(self.session.0);
            out.put_buffer(self.password);
            if let Some(read_only) = self.read_only {
                out.put_bool(read_only);
            }
        });
    }
}

/// The server's response to the handshake request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConnectResponse {
    /// The negotiated session timeout in ms, or 0 if the session has expired.
    pub timeout: i32,
    /// The session id, or 0 if the session has expired.
    pub session: SessionId,
    /// The session password, or zeros if the session has expired.
    pub password: [u8; 16],
    /// Whether this server is read-only. It is present only if the request had the corresponding field.
    pub read_only: Option<bool>,
}

impl ConnectResponse {
    /// Returns the response for an expired session, with all the markers that different clients check
    /// (docs/protocol/client.md 16, quirk 5).
    #[must_use]
    pub const fn expired(read_only: Option<bool>) -> Self {
        Self { timeout: 0, session: SessionId::NONE, password: [0; 16], read_only }
    }
    /// Decodes a handshake response.
    pub fn decode(body: &[u8]) -> Result<Self, DecodeError> {
        let mut r = Reader::new(body);
        r.i32()?;
        let (timeout, session) = (r.i32()?, SessionId(r.i64()?));
        let Some(Ok(password)) = r.buffer()?.map(<[u8; 16]>::try_from) else {
            return Err(r.error("session password is not 16 bytes long"));
        };
        let read_only = if r.remaining() > 0 { Some(r.bool()?) } else { None };
        Ok(Self { timeout, session, password, read_only })
    }
    /// Appends the encoded response as a complete frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.encode_version(0, out);
    }
    /// Like [`ConnectResponse::encode`], with another protocol version than ZooKeeper's.
    pub(crate) fn encode_version(&self, protocol: i32, out: &mut Vec<u8>) {
        frame(out, |out| {
            out.put_i32(protocol);
            out.put_i32(self.timeout);
            out.put_i64(self.session.0);
            out.put_buffer(Some(&self.password));
            if let Some(read_only) = self.read_only {
                out.put_bool(read_only);
            }
        });
    }
}

/// The header of every request after the handshake.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct RequestHeader {
    pub xid: i32,
    pub op: i32,
}

impl RequestHeader {
    /// The size of an encoded request header in bytes.
    pub const LEN: usize = 8;
    /// Decodes a request header.
    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { xid: r.i32()?, op: r.i32()? })
    }
    /// Appends the encoded request header.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.put_i32(self.xid);
        out.put_i32(self.op);
    }
}

/// The header of every reply and watch event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplyHeader {
    /// The xid of the request, or one of the reserved values in [`xid`].
    pub xid: i32,
    /// The zxid that the responding server has reached (docs/protocol/client.md 1.4).
    pub zxid: Zxid,
    /// The result of the request. A reply with an error has no body.
    pub err: ErrorCode,
}

impl ReplyHeader {
    /// The size of an encoded reply header in bytes.
    pub const LEN: usize = 16;
    /// Decodes a reply header.
    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { xid: r.i32()?, zxid: Zxid(r.i64()?), err: ErrorCode::from_code(r.i32()?) })
    }
    /// Appends the encoded reply header.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.put_i32(self.xid);
        out.put_i64(self.zxid.0);
        out.put_i32(self.err.code());
    }
    /// Appends a complete frame that contains only this header.
    pub fn encode_frame(&self, out: &mut Vec<u8>) {
        frame(out, |out| self.encode(out));
    }
}

/// The type of a watch event.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum EventKind {
    Created = 1,
    Deleted = 2,
    DataChanged = 3,
    ChildrenChanged = 4,
}

impl EventKind {
    /// Returns the event type with this numeric code.
    #[must_use]
    pub const fn from_code(code: i32) -> Option<Self> {
        match code {
            1 => Some(Self::Created),
            2 => Some(Self::Deleted),
            3 => Some(Self::DataChanged),
            4 => Some(Self::ChildrenChanged),
            _ => None,
        }
    }
}

/// The body of a watch notification.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatcherEvent<'a> {
    /// The type of the event.
    pub kind: EventKind,
    /// The full path of the znode.
    pub path: JStr<'a>,
}

impl<'a> WatcherEvent<'a> {
    /// The `SyncConnected` state, which is the only state that servers send.
    const STATE: i32 = 3;
    /// Decodes the body of a watch notification.
    pub fn decode(r: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let kind = EventKind::from_code(r.i32()?).ok_or(r.error("unknown watch event type"))?;
        r.i32()?;
        Ok(Self { kind, path: r.string()?.unwrap_or_default() })
    }
    /// Appends the event as a complete frame, including the reply header.
    pub fn encode_frame(&self, zxid: Zxid, out: &mut Vec<u8>) {
        encode_event(self.kind, &self.path, zxid, out);
    }
}

/// Appends a watch event as a complete frame. `zxid` is the zxid of the change, or -1 for an event that setWatches
/// triggers (docs/protocol/client.md 7.2).
pub(crate) fn encode_event(kind: EventKind, path: &str, zxid: Zxid, out: &mut Vec<u8>) {
    frame(out, |out| {
        ReplyHeader { xid: xid::EVENT, zxid, err: ErrorCode::Ok }.encode(out);
        out.put_i32(kind as i32);
        out.put_i32(WatcherEvent::STATE);
        out.put_string(path);
    });
}

/// Returns the length in bytes of the frame at the start of `buf`, excluding its 4-byte length prefix. Returns
/// `Ok(None)` if the prefix is incomplete.
///
/// A length that is negative or above `max` is rejected without waiting for the frame's body (docs/protocol/client.md
/// 8.1).
#[doc(hidden)]
pub fn frame_len(buf: &[u8], max: usize) -> Result<Option<usize>, DecodeError> {
    let Some(head) = buf.first_chunk::<4>() else { return Ok(None) };
    match usize::try_from(i32::from_be_bytes(*head)) {
        Ok(n) if n <= max => Ok(Some(n)),
        Ok(_) => Err(DecodeError { offset: 0, what: "frame longer than jute.maxbuffer" }),
        Err(_) => Err(DecodeError { offset: 0, what: "negative frame length" }),
    }
}

/// Returns the body of the frame at the start of `buf`, or `Ok(None)` if the frame is incomplete.
pub fn next_frame(buf: &[u8], max: usize) -> Result<Option<&[u8]>, DecodeError> {
    Ok(frame_len(buf, max)?.and_then(|n| buf.get(4..4 + n)))
}
