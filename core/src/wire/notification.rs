//! The election protocol: the initial handshake and vote notifications (docs/protocol/quorum.md 2).

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::error::DecodeError;
use crate::ids::Epoch;
use crate::ids::{Sid, Zxid};
use crate::jute::{Put, Reader, frame};
use crate::lineage::{EnsembleId, Greeting};
pub use crate::message::{Vote, VoterState};

/// The first message on an election connection, sent by the server that opened it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ElectionHandshake {
    /// The id of the connecting server.
    pub sid: Sid,
    /// The election addresses of the connecting server. Only the V2 format allows more than one.
    pub addresses: Vec<String>,
}

const V1: i64 = -65536;
const V2: i64 = -65535;
const ADDRESS_MAX: usize = 2048;

impl ElectionHandshake {
    /// Appends the encoded handshake, in the V1 format unless there are several addresses.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.put_i64(if self.addresses.len() > 1 { V2 } else { V1 });
        out.put_i64(self.sid.0);
        out.put_string(&self.addresses.join("|"));
    }

    /// Decodes the handshake at the start of `buf` and returns it with its length in bytes. Returns `Ok(None)` if it is
    /// incomplete.
    pub fn decode(buf: &[u8]) -> Result<Option<(Self, usize)>, DecodeError> {
        if buf.len() < 8 {
            return Ok(None);
        }
        let mut r = Reader::new(buf);
        let version = r.i64()?;
        if version >= 0 {
            // Before ZooKeeper 3.5, the handshake consists only of the server id.
            return Ok(Some((Self { sid: Sid(version), addresses: Vec::new() }, 8)));
        }
        if version != V1 && version != V2 {
            return Err(r.error("unknown protocol version in election handshake"));
        }
        if buf.len() < 20 {
            return Ok(None);
        }
        let sid = Sid(r.i64()?);
        let len = r.i32()?;
        let Some(len) = usize::try_from(len).ok().filter(|n| (1..=ADDRESS_MAX).contains(n)) else {
            return Err(r.error("invalid address length in election handshake"));
        };
        if buf.len() < 20 + len {
            return Ok(None);
        }
        let Ok(text) = core::str::from_utf8(r.take(len)?) else {
            return Err(r.error("address in election handshake is not UTF-8"));
        };
        Ok(Some((Self { sid, addresses: text.split('|').map(ToString::to_string).collect() }, 20 + len)))
    }
}

/// An election notification, which carries one server's vote.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Notification<'a> {
    /// The state of the sender.
    pub state: VoterState,
    /// The sender's vote.
    pub vote: Vote,
    /// The sender's election round (ZooKeeper's logical clock).
    pub round: i64,
    /// The format version: 0 for the two shorter formats before ZooKeeper 3.5, or 2 for the format with configuration
    /// text.
    pub version: i32,
    /// The text of the sender's configuration.
    pub config: Option<&'a [u8]>,
}

/// The offset of the configuration text in the payload of a notification that this server sends.
const CONFIG_OFFSET: usize = 4 + 8 + 8 + 8 + 8 + 4 + 4;
/// The maximum length of a notification frame in bytes (docs/protocol/quorum.md 2.2).
pub const FRAME_MAX: usize = 524_288;

impl<'a> Notification<'a> {
    /// Appends the notification as a length-prefixed frame, in the format of ZooKeeper 3.5 and later.
    pub fn encode(&self, out: &mut Vec<u8>) {
        frame(out, |out| {
            self.encode_head(out);
            out.put_buffer(Some(self.config.unwrap_or_default()));
        });
    }

    /// Appends the frame up to, but excluding, the bytes of the configuration text.
    pub(crate) fn encode_before_config(&self, out: &mut Vec<u8>) {
        let config = self.config.unwrap_or_default().len();
        out.put_len(CONFIG_OFFSET + config);
        self.encode_head(out);
        out.put_len(config);
    }

    /// Appends the fixed-size fields that precede the configuration text.
    fn encode_head(&self, out: &mut Vec<u8>) {
        out.put_i32(self.state as i32);
        out.put_i64(self.vote.leader.0);
        out.put_i64(self.vote.zxid.0);
        out.put_i64(self.round);
        out.put_i64(self.vote.epoch);
        out.put_i32(2);
    }

    /// Decodes the payload of a frame. Returns `Ok(None)` for a frame that should be skipped: it is too short, or has
    /// an invalid state or configuration length.
    pub fn decode(payload: &'a [u8]) -> Result<Option<Self>, DecodeError> {
        if payload.len() < 28 {
            return Ok(None);
        }
        let mut r = Reader::new(payload);
        let state = match r.i32()? {
            0 => VoterState::Looking,
            1 => VoterState::Following,
            2 => VoterState::Leading,
            3 => VoterState::Observing,
            _ => return Ok(None),
        };
        let (leader, zxid, round) = (Sid(r.i64()?), Zxid(r.i64()?), r.i64()?);
        let mut n = Self { state, vote: Vote { leader, zxid, epoch: zxid.epoch() }, round, version: 0, config: None };
        if payload.len() < 40 {
            return Ok(Some(n));
        }
        n.vote.epoch = r.i64()?;
        if payload.len() == 40 {
            return Ok(Some(n));
        }
        n.version = r.i32()?;
        if n.version > 1 {
            match r.buffer() {
                Ok(config) => n.config = config,
                Err(_) => return Ok(None),
            }
        }
        Ok(Some(n))
    }
}

/// Quorate extension: tells a voter that the sender has not heard from this leader, and asks for the voter's state
/// (docs/protocol/quorum.md 19). It has the form of a notification with an unknown state, which others skip.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct PreVote {
    pub(crate) leader: Sid,
    pub(crate) epoch: Epoch,
}

impl PreVote {
    const STATE: i32 = 0x5152_5056;

    /// Appends the length-prefixed frame.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        frame(out, |out| {
            out.put_i32(Self::STATE);
            [self.leader.0, self.epoch, 0].into_iter().for_each(|field| out.put_i64(field));
        });
    }

    /// Decodes the payload of a frame, if it is a pre-vote.
    pub(crate) fn decode(payload: &[u8]) -> Option<Self> {
        let mut r = Reader::new(payload.strip_prefix(&Self::STATE.to_be_bytes())?);
        Some(Self { leader: Sid(r.i64().ok()?), epoch: r.i64().ok()? })
    }
}

/// Quorate extension: says that the sender has lost its leader and does not serve yet (docs/protocol/quorum.md 19).
/// Like a pre-vote, it has the form of a notification with an unknown state.
pub const WAITING: &[u8; 32] = b"\0\0\0\x1cQRWT\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";

/// Quorate extension: names the ensemble that the sender's configuration is of, if it knows (docs/protocol/quorum.md
/// 19). Like a [`PreVote`], it has the form of a notification with an unknown state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Affiliation(pub(crate) Greeting);

impl Affiliation {
    const STATE: i32 = 0x5152_4931;

    /// Appends the length-prefixed frame. Notifications have no checksum, so the id and the flags each come
    /// with their complement.
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        let [id, complement] = self.0.id.map(EnsembleId::bits).map_or([0; 2], |bits| [bits, !bits]);
        let flags = i32::from(self.0.is_chosen) | i32::from(self.0.has_history) << 1;
        frame(out, |out| {
            out.put_i32(Self::STATE);
            [id, complement].into_iter().for_each(|field| out.put_i64(field));
            [flags, !flags].into_iter().for_each(|field| out.put_i32(field));
        });
    }

    /// Decodes the payload of a frame, if it is an intact affiliation.
    pub(crate) fn decode(payload: &[u8]) -> Option<Self> {
        let mut r = Reader::new(payload.strip_prefix(&Self::STATE.to_be_bytes())?);
        let id = match (r.i64().ok()?, r.i64().ok()?) {
            (0, 0) => None,
            (bits, complement) => Some((complement == !bits).then(|| EnsembleId::from_bits(bits))?),
        };
        // Version 0.3.0 sends no flags.
        let flags = Some(r.i32().ok()?).filter(|flags| r.i32() == Ok(!flags)).unwrap_or(0);
        Some(Self(Greeting { id, is_chosen: flags & 1 != 0, has_history: flags & 2 != 0 }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_in_two_parts_gives_the_same_frame() {
        let vote = Vote { leader: Sid(3), zxid: Zxid(0x5_0000_0007), epoch: 5 };
        let config = b"server.1=s1:2888:3888:participant\nversion=0";
        let n = Notification { state: VoterState::Leading, vote, round: 9, version: 2, config: Some(config) };
        let (mut whole, mut parts) = (Vec::new(), Vec::new());
        n.encode(&mut whole);
        n.encode_before_config(&mut parts);
        parts.extend_from_slice(config);
        assert_eq!(parts, whole);
    }
}
