//! Reads the data of the handshake and of a leader transfer (docs/protocol/quorum.md 3 and 19).

use quorate_core::ids::Millis;
use quorate_core::ids::{Epoch, Position, Sid, Zxid};
use quorate_core::jute::Reader;
use quorate_core::lineage::{Claim, Verdict};

use crate::judge::protocol::packets::Packet;

const MARKER: i32 = 0x5152_5431;

/// The flags of FOLLOWERINFO and OBSERVERINFO.
pub(super) mod learner_flag {
    pub(in super::super) const DOUBTFUL: i32 = 1;
    pub(in super::super) const EMPTY: i32 = 2;
    pub(in super::super) const HEARTBEATS: i32 = 4;
    pub(in super::super) const CLAIM: i32 = 8;
    pub(in super::super) const SAMPLES: i32 = 16;
    pub(in super::super) const LOG_END: i32 = 32;
    pub(in super::super) const CONTACT: i32 = 256;
    pub(in super::super) const AWAITS_MOVES: i32 = 512;
    pub(in super::super) const PRE_VOTE: i32 = 1024;
    pub(in super::super) const HOLDS: i32 = 2048;
    pub(in super::super) const ADDRESS: i32 = 4096;
    pub(in super::super) const PASSWORDS: i32 = 8192;
}

/// The flags of LEADERINFO.
pub(super) mod leader_flag {
    pub(in super::super) const PINGS: i32 = 1;
    pub(in super::super) const VOTES: i32 = 2;
    pub(in super::super) const VERDICT: i32 = 12;
    pub(in super::super) const KEEPER_WRITES: i32 = 16;
    pub(in super::super) const INHERITS: i32 = 32;
    pub(in super::super) const LOGS_MOVES: i32 = 64;
    pub(in super::super) const PROVENANCE: i32 = 128;
    pub(in super::super) const CONTACT: i32 = 256;
    pub(in super::super) const TIMEOUT: i32 = 512;
    pub(in super::super) const LOGS_REFUSALS: i32 = 1024;
    pub(in super::super) const PASSWORDS: i32 = 2048;
}

/// Returns `flag` if it applies, and otherwise no flag.
pub(super) const fn flag_if(applies: bool, flag: i32) -> i32 {
    if applies { flag } else { 0 }
}

/// Returns the server that a TRANSFEREE or a TAKE_OVER names.
pub(super) fn server_of(packet: Packet<'_>) -> Option<Sid> {
    Reader::new(packet.data).i64().ok().map(Sid)
}

/// Returns the timeout in ms that a PING announces.
pub(super) fn timeout_of(packet: Packet<'_>) -> Option<Millis> {
    packet.data.first_chunk().map(|bytes| i32::from_be_bytes(*bytes).into())
}

/// Reads the flags behind Quorate's marker.
fn flags(r: &mut Reader<'_>) -> Option<i32> {
    r.i32().ok().filter(|marker| *marker == MARKER).and_then(|_| r.i32().ok())
}

fn position(r: &mut Reader<'_>) -> Option<Position> {
    let (zxid, is_known, origin) = (Zxid(r.i64().ok()?), r.bool().ok()?, r.i32().ok()?);
    Some(Position { zxid, origin: is_known.then_some(origin.cast_unsigned()) })
}

#[derive(Clone, Copy, Debug)]
pub(super) struct LearnerInfo {
    pub(super) sid: Sid,
    pub(super) config_version: i64,
    /// `None` if the learner is not Quorate.
    pub(super) flags: Option<i32>,
    pub(super) claim: Option<Claim>,
    /// The newest epoch and zxid that a damaged learner can have acknowledged.
    pub(super) log_end: Option<(Epoch, Zxid)>,
}

impl LearnerInfo {
    pub(super) fn read(data: &[u8]) -> Option<Self> {
        let mut r = Reader::new(data);
        let (sid, _protocol, config_version) = (Sid(r.i64().ok()?), r.i32().ok()?, r.i64().ok()?);
        let flags = flags(&mut r);
        let has_claim = flags.is_some_and(|flags| flags & learner_flag::CLAIM != 0);
        let claim = position(&mut r).zip(position(&mut r)).filter(|_| has_claim);
        let claim = claim.map(|(committed, logged)| Claim { committed, logged });
        let has_end = flags.is_some_and(|flags| flags & learner_flag::LOG_END != 0);
        let has_address = flags.is_some_and(|flags| flags & learner_flag::ADDRESS != 0);
        let has_passwords = flags.is_some_and(|flags| flags & learner_flag::PASSWORDS != 0);
        let data = if has_passwords { data.split_last_chunk::<20>()?.0 } else { data };
        let data = if has_address { data.split_last_chunk::<4>()?.0 } else { data };
        let mut end = Reader::new(data.last_chunk::<16>()?);
        let log_end = end.i64().ok().zip(end.i64().ok().map(Zxid)).filter(|_| has_end);
        Some(Self { sid, config_version, flags, claim, log_end })
    }

    pub(super) fn has(&self, flag: i32) -> bool {
        self.flags.is_some_and(|flags| flags & flag != 0)
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LeaderInfo {
    /// `None` if the leader is not Quorate.
    pub(super) flags: Option<i32>,
    /// The leader's current epoch at its election, if it logs moves.
    pub(super) previous_epoch: Option<Epoch>,
    /// Whether the epochs alone would have proved the claim.
    pub(super) shares_epoch: Option<bool>,
}

impl LeaderInfo {
    pub(super) fn read(data: &[u8]) -> Self {
        let mut r = Reader::new(data.get(size_of::<i32>()..).unwrap_or_default());
        let mut info = Self { flags: flags(&mut r), ..Self::default() };
        info.previous_epoch = info.has(leader_flag::LOGS_MOVES).then(|| r.i64().ok()).flatten();
        info.shares_epoch = info.has(leader_flag::PROVENANCE).then(|| r.bool().ok()).flatten();
        info
    }

    pub(super) fn has(&self, flag: i32) -> bool {
        self.flags.is_some_and(|flags| flags & flag != 0)
    }

    pub(super) fn verdict(&self) -> Option<Verdict> {
        match self.flags? & leader_flag::VERDICT {
            4 => Some(Verdict::Unknown),
            8 => Some(Verdict::Proved),
            12 => Some(Verdict::LossAccepted),
            _ => None,
        }
    }
}
