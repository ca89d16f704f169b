//! Quorum packets, which a leader and its learners exchange (docs/protocol/quorum.md 3).

use alloc::vec::Vec;

use crate::error::DecodeError;
use crate::ids::{Epoch, SessionId, Sid, Zxid};
use crate::jute::{Put, Reader, put_fixed};
use crate::wire::records::Id;

/// The numeric packet types.
#[allow(missing_docs)]
pub mod kind {

    pub const REQUEST: i32 = 1;
    pub const PROPOSAL: i32 = 2;
    pub const ACK: i32 = 3;
    pub const COMMIT: i32 = 4;
    pub const PING: i32 = 5;
    pub const REVALIDATE: i32 = 6;
    pub const SYNC: i32 = 7;
    pub const INFORM: i32 = 8;
    pub const COMMIT_AND_ACTIVATE: i32 = 9;
    pub const NEWLEADER: i32 = 10;
    pub const FOLLOWERINFO: i32 = 11;
    pub const UPTODATE: i32 = 12;
    pub const DIFF: i32 = 13;
    pub const TRUNC: i32 = 14;
    pub const SNAP: i32 = 15;
    pub const OBSERVERINFO: i32 = 16;
    pub const LEADERINFO: i32 = 17;
    pub const ACKEPOCH: i32 = 18;
    pub const INFORM_AND_ACTIVATE: i32 = 19;
    /// Quorate extension, leader to learner: names the next leader in a leader transfer. ZooKeeper ignores it.
    pub const TRANSFEREE: i32 = 0x5152_5401;
    /// Quorate extension, follower to leader: requests a leader transfer to the sender, or to the server named in the
    /// data.
    pub const TAKE_OVER: i32 = 0x5152_5402;
    /// Quorate extension, sent instead of LEADERINFO: the leader lacks transactions that the learner has committed.
    pub const CONFLICT: i32 = 0x5152_5403;
    /// Quorate extension, sent before SNAP: carries the lineage of the snapshot.
    pub const LINEAGE: i32 = 0x5152_5404;
    /// Quorate extension, leader to learner: returns a clock reading of the learner, as of which a quorum has confirmed
    /// the leader.
    pub const CONTACT: i32 = 0x5152_5405;
    /// Quorate extension, learner to leader: the zxid is 1 while the learner's disk is slow, and 0 once it no longer is.
    pub(crate) const SLOW_DISK: i32 = 0x5152_5406;
    /// Quorate extension, from a leader that has stalled to the next one: its timers of sessions and containers.
    pub(crate) const TIMERS: i32 = 0x5152_5407;
    /// Quorate extension. To a learner: the key and the stage of session passwords. To a leader: what may change them.
    pub const PASSWORDS: i32 = 0x5152_5408;
}

/// A packet type from [`kind`] as an enum. Unexpected packets are ignored during broadcast, so the leader and the
/// learner match on this type without a wildcard: a new type does not compile until both handle it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub(crate) enum PacketKind {
    Request,
    Proposal,
    Ack,
    Commit,
    Ping,
    Revalidate,
    Sync,
    Inform,
    CommitAndActivate,
    NewLeader,
    FollowerInfo,
    UpToDate,
    Diff,
    Trunc,
    Snap,
    ObserverInfo,
    LeaderInfo,
    AckEpoch,
    InformAndActivate,
    Successor,
    TakeOver,
    /// Any other type. The number is still available in the packet.
    Unknown,
    Contact,
    SlowDisk,
    Timers,
    Passwords,
}

impl PacketKind {
    /// Returns the packet type with this number.
    #[must_use]
    #[inline]
    pub(crate) const fn of(code: i32) -> Self {
        match code {
            kind::REQUEST => Self::Request,
            kind::PROPOSAL => Self::Proposal,
            kind::ACK => Self::Ack,
            kind::COMMIT => Self::Commit,
            kind::PING => Self::Ping,
            kind::REVALIDATE => Self::Revalidate,
            kind::SYNC => Self::Sync,
            kind::INFORM => Self::Inform,
            kind::COMMIT_AND_ACTIVATE => Self::CommitAndActivate,
            kind::NEWLEADER => Self::NewLeader,
            kind::FOLLOWERINFO => Self::FollowerInfo,
            kind::UPTODATE => Self::UpToDate,
            kind::DIFF => Self::Diff,
            kind::TRUNC => Self::Trunc,
            kind::SNAP => Self::Snap,
            kind::OBSERVERINFO => Self::ObserverInfo,
            kind::LEADERINFO => Self::LeaderInfo,
            kind::ACKEPOCH => Self::AckEpoch,
            kind::INFORM_AND_ACTIVATE => Self::InformAndActivate,
            kind::TRANSFEREE => Self::Successor,
            kind::TAKE_OVER => Self::TakeOver,
            kind::CONTACT => Self::Contact,
            kind::SLOW_DISK => Self::SlowDisk,
            kind::TIMERS => Self::Timers,
            kind::PASSWORDS => Self::Passwords,
            _ => Self::Unknown,
        }
    }
}

/// Returns the name of a packet type, for error messages and traces.
#[must_use]
pub fn kind_name(k: i32) -> &'static str {
    const NAMES: [&str; 19] = [
        "REQUEST",
        "PROPOSAL",
        "ACK",
        "COMMIT",
        "PING",
        "REVALIDATE",
        "SYNC",
        "INFORM",
        "COMMITANDACTIVATE",
        "NEWLEADER",
        "FOLLOWERINFO",
        "UPTODATE",
        "DIFF",
        "TRUNC",
        "SNAP",
        "OBSERVERINFO",
        "LEADERINFO",
        "ACKEPOCH",
        "INFORMANDACTIVATE",
    ];
    match k {
        kind::CONFLICT => "CONFLICT",
        kind::LINEAGE => "LINEAGE",
        kind::CONTACT => "CONTACT",
        kind::PASSWORDS => "PASSWORDS",
        kind::SLOW_DISK => "SLOWDISK",
        kind::TIMERS => "TIMERS",
        _ => usize::try_from(k.saturating_sub(1)).ok().and_then(|i| NAMES.get(i)).copied().unwrap_or("UNKNOWN"),
    }
}

/// A quorum packet that borrows from the receive buffer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Packet<'a> {
    /// The packet type, which is one of the constants in [`kind`].
    pub kind: i32,
    /// A zxid whose meaning depends on the packet type.
    pub zxid: Zxid,
    /// The data, whose meaning depends on the packet type. `None` is null on the wire.
    pub data: Option<&'a [u8]>,
    /// The session's authenticated identities in a REQUEST. `None` is null on the wire.
    pub auth: Option<Vec<Id<'a>>>,
}

/// The number of bytes in a packet before its data.
const HEAD: usize = 16;
/// The maximum total size in bytes of the identities in one REQUEST.
const AUTH_MAX: usize = 1 << 20;

impl<'a> Packet<'a> {
    /// Creates a packet without identities.
    #[must_use]
    pub const fn new(kind: i32, zxid: Zxid, data: Option<&'a [u8]>) -> Self {
        Self { kind, zxid, data, auth: None }
    }

    /// Appends the part of the packet that precedes its data bytes.
    #[inline]
    pub(crate) fn encode_head(&self, out: &mut Vec<u8>) {
        let len = self.data.map_or(-1, |data| i32::try_from(data.len()).expect("a packet is shorter than 2 GiB"));
        put_fixed::<HEAD>(out, |out| {
            out.put_i32(self.kind);
            out.put_i64(self.zxid.0);
            out.put_i32(len);
        });
    }

    /// Appends the complete encoded packet.
    #[inline]
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.encode_head(out);
        if let Some(data) = self.data {
            out.extend_from_slice(data);
        }
        self.encode_tail(out);
    }

    /// Appends the part of the packet that follows its data bytes.
    #[inline]
    pub(crate) fn encode_tail(&self, out: &mut Vec<u8>) {
        match &self.auth {
            None => out.put_i32(-1),
            Some(ids) => {
                out.put_len(ids.len());
                ids.iter().for_each(|id| id.encode(out));
            }
        }
    }

    /// Decodes the packet at the start of `buf` and returns it with its length in bytes. Returns `Ok(None)` if it is
    /// incomplete, and an error if its data is longer than `data_max` bytes.
    ///
    /// Packets have no length prefix, so the next packet starts immediately after the returned length.
    #[inline]
    pub fn decode(buf: &'a [u8], data_max: usize) -> Result<Option<(Self, usize)>, DecodeError> {
        if buf.len() < HEAD {
            return Ok(None);
        }
        let mut r = Reader::new(buf);
        let (kind, zxid) = (r.i32()?, Zxid(r.i64()?));
        let len = r.clone().i32()?;
        if len < -1 {
            return Err(r.error("negative data length in a quorum packet"));
        }
        let len = usize::try_from(len).unwrap_or(0);
        if len > data_max {
            return Err(r.error("quorum packet longer than jute.maxbuffer allows"));
        }
        if buf.len() < HEAD + len + 4 {
            return Ok(None);
        }
        let data = r.buffer()?;
        let start = r.position();
        let auth = match r.count()? {
            None => None,
            Some(n) => {
                let mut ids = Vec::new();
                for _ in 0..n {
                    if r.position() - start > AUTH_MAX {
                        return Err(r.error("too many identities in a quorum packet"));
                    }
                    match Id::decode(&mut r) {
                        Ok(id) => ids.push(id),
                        Err(e) if e.what == crate::jute::ENDS_EARLY && buf.len() - start <= AUTH_MAX => {
                            return Ok(None);
                        }
                        Err(e) => return Err(e),
                    }
                }
                Some(ids)
            }
        };
        Ok(Some((Self { kind, zxid, data, auth }, r.position())))
    }
}

/// The data of a FOLLOWERINFO or OBSERVERINFO packet, in which a learner identifies itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LearnerInfo {
    /// The learner's server id.
    pub sid: Sid,
    /// The protocol version, normally 0x10000. Lower values predate ZAB 1.0.
    pub protocol: i32,
    /// The version of the learner's configuration.
    pub config_version: i64,
}

impl LearnerInfo {
    /// The protocol version that this server implements.
    pub const PROTOCOL: i32 = 0x10000;
    /// Decodes the learner's data. Old learners send only the first 8 or 12 bytes.
    pub fn decode(data: &[u8]) -> Result<Self, DecodeError> {
        let mut r = Reader::new(data);
        let sid = Sid(r.i64()?);
        let protocol = if r.remaining() >= 4 { r.i32()? } else { 0 };
        let config_version = if r.remaining() >= 8 { r.i64()? } else { 0 };
        Ok(Self { sid, protocol, config_version })
    }
    /// Encodes the learner's data in 20 bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(20);
        out.put_i64(self.sid.0);
        out.put_i32(self.protocol);
        out.put_i64(self.config_version);
        out
    }
}

/// The data of a REQUEST packet: the session, xid and opcode, followed by the body of the client's request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct ForwardedRequest<'a> {
    pub session: SessionId,
    pub cxid: i32,
    pub op: i32,
    pub body: &'a [u8],
}

impl<'a> ForwardedRequest<'a> {
    /// Decodes the data of a REQUEST packet.
    pub fn decode(data: &'a [u8]) -> Result<Self, DecodeError> {
        let mut r = Reader::new(data);
        Ok(Self { session: SessionId(r.i64()?), cxid: r.i32()?, op: r.i32()?, body: r.rest() })
    }
    /// Appends the encoded data of a REQUEST packet.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.put_i64(self.session.0);
        out.put_i32(self.cxid);
        out.put_i32(self.op);
        out.extend_from_slice(self.body);
    }
}

/// Encodes the data of a COMMITANDACTIVATE or INFORMANDACTIVATE packet: the id of the designated leader, followed by
/// the transaction in the case of INFORMANDACTIVATE.
#[must_use]
pub fn activation(leader: Sid, record: &[u8]) -> Vec<u8> {
    let mut data = Vec::with_capacity(8 + record.len());
    data.put_i64(leader.0);
    data.extend_from_slice(record);
    data
}

/// Decodes the data of an ACKEPOCH packet: the learner's current epoch, or -1 if the ACK must not be counted.
pub fn decode_ack_epoch(data: Option<&[u8]>) -> Result<Epoch, DecodeError> {
    Reader::new(data.unwrap_or_default()).i32().map(Epoch::from)
}

/// Decodes the data of a learner's PING reply: the recently active sessions with their timeouts in ms.
pub fn decode_touches(data: Option<&[u8]>) -> Result<Vec<(SessionId, i32)>, DecodeError> {
    let mut r = Reader::new(data.unwrap_or_default());
    let mut out = Vec::with_capacity(r.remaining() / 12);
    while r.remaining() > 0 {
        out.push((SessionId(r.i64()?), r.i32()?));
    }
    Ok(out)
}
