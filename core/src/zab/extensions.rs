//! The encodings of Quorate's protocol extensions, which the leader and the learner share: the marker and flags in the
//! handshake, and an observer's id in a forwarded request. They occupy bytes that ZooKeeper ignores.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::ids::{Epoch, Sid, Zxid};
use crate::jute::{Put, Reader};
use crate::lineage::{Provenance, Verdict};

/// Identifies a Quorate server. It follows a `LearnerInfo` or LEADERINFO, where ZooKeeper ignores it, and precedes
/// flags.
pub(crate) const QUORATE_MARKER: i32 = 0x5152_5431;

/// Learner flag: the learner may have lost the end of its log.
pub(crate) const FLAG_DOUBTFUL: i32 = 1;

/// Learner flag: the learner has no history, and no operator has confirmed that it never had one.
pub(crate) const FLAG_EMPTY: i32 = 2;

/// Learner flag: from LEADERINFO until UPTODATE, the learner sends a PING every half tick, even if its disk is busy.
pub(crate) const FLAG_HEARTBEATS: i32 = 4;

/// Learner flag: a [`Claim`](crate::lineage::Claim) follows the flags, and the learner supports CONFLICT and LINEAGE.
pub(crate) const FLAG_CLAIM: i32 = 8;

/// Learner flag: [`Samples`](crate::lineage::Samples) follow the claim.
pub(crate) const FLAG_SAMPLES: i32 = 16;

/// Learner flag: the learner is damaged, and the newest epoch and zxid that it can have acknowledged follow the samples.
pub(crate) const FLAG_LOG_END: i32 = 32;

/// Learner flag: the learner wants confirmed contact.
pub(crate) const FLAG_CONTACT: i32 = 256;

/// Learner flag: the learner delays the requests of a resumed session until its move record is committed, so the
/// response to REVALIDATE need not wait for that.
pub(crate) const FLAG_AWAITS_MOVES: i32 = 512;
/// Learner flag: the learner starts a pre-vote when the timeout in a PING has passed without bytes from the leader.
pub(crate) const FLAG_PRE_VOTE: i32 = 1024;

/// Learner flag: the learner holds client connections, so it prefers any length of log to a snapshot.
pub(crate) const FLAG_HOLDS: i32 = 2048;
/// The checksum of the quorum address in the learner's own file follows the other fields.
pub(crate) const FLAG_ADDRESS: i32 = 4096;
/// Learner flag: the learner checks secret session passwords, and its own key and stage follow the address.
pub(crate) const FLAG_PASSWORDS: i32 = 8192;

/// What a Quorate leader tells a Quorate learner in LEADERINFO, after the protocol version.
///
/// The encoding is the marker, the flags, and then the optional fields that the flags announce.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LeaderExtension {
    /// Whether both sides send heartbeat PINGs from ACKEPOCH until UPTODATE.
    pub(crate) pings: bool,
    /// Whether the leader counts the learner as a voter, even if the learner does not know yet that it is one.
    pub(crate) votes: bool,
    /// Whether the leader prepares the writes of Keeper's dialect (docs/protocol/keeper.md).
    pub(crate) keeper_writes: bool,
    /// Whether the leader has inherited a configuration, and will propose it as its first transaction.
    pub(crate) inherits: bool,
    /// Whether the leader confirms contact. The zxid of each echo is then the learner's clock reading, which comes back
    /// in CONTACT.
    pub(crate) confirms_contact: bool,
    /// Whether the periodic PINGs after UPTODATE carry a timeout in ms, which is 0 while pre-votes are off.
    pub(crate) sends_timeout: bool,
    /// Whether the leader also logs a move record for a session that it refuses, so that local sessions can be held.
    pub(crate) logs_refusals: bool,
    /// Whether the leader sends PASSWORDS.
    pub(crate) sends_passwords: bool,
    /// The verdict on the learner's claim, if the leader checks claims.
    pub(crate) verdict: Option<Verdict>,
    /// The leader's current epoch at its election, if it logs a move record for every resumed session
    /// (docs/failover.md).
    pub(crate) logs_moves_since: Option<Epoch>,
    /// If the verdict covers the contents of the history: whether the epochs alone would have given a proof, and the
    /// leader's provenance.
    pub(crate) provenance: Option<(bool, Provenance)>,
}

impl LeaderExtension {
    const PINGS: i32 = 1;
    const VOTES: i32 = 2;
    const VERDICT_MASK: i32 = 12;
    const VERDICTS: [(i32, Verdict); 3] = [(4, Verdict::Unknown), (8, Verdict::Proved), (12, Verdict::LossAccepted)];
    const KEEPER_WRITES: i32 = 16;
    const INHERITS: i32 = 32;
    const LOGS_MOVES: i32 = 64;
    const PROVENANCE: i32 = 128;
    const CONTACT: i32 = 256;
    const TIMEOUT: i32 = 512;
    const LOGS_REFUSALS: i32 = 1024;
    const PASSWORDS: i32 = 2048;

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let flags = [
            (Self::PINGS, self.pings),
            (Self::VOTES, self.votes),
            (Self::KEEPER_WRITES, self.keeper_writes),
            (Self::INHERITS, self.inherits),
            (Self::LOGS_MOVES, self.logs_moves_since.is_some()),
            (Self::PROVENANCE, self.provenance.is_some()),
            (Self::CONTACT, self.confirms_contact),
            (Self::TIMEOUT, self.sends_timeout),
            (Self::LOGS_REFUSALS, self.logs_refusals),
            (Self::PASSWORDS, self.sends_passwords),
        ];
        let verdicts = Self::VERDICTS.map(|(bits, verdict)| (bits, self.verdict == Some(verdict)));
        out.put_i32(QUORATE_MARKER);
        out.put_i32(flags.iter().chain(&verdicts).filter(|(_, is_set)| *is_set).map(|(bits, _)| bits).sum());
        if let Some(epoch) = self.logs_moves_since {
            out.put_i64(epoch);
        }
        if let Some((shares_epoch, provenance)) = &self.provenance {
            out.put_bool(*shares_epoch);
            provenance.encode(out);
        }
    }

    /// Returns `None` if `data` does not come from a Quorate leader. A field that is cut short counts as absent.
    pub(crate) fn decode(data: &[u8]) -> Option<Self> {
        let mut r = Reader::new(data);
        r.i32().ok().filter(|marker| *marker == QUORATE_MARKER)?;
        let flags = r.i32().unwrap_or_default();
        let has = |flag: i32| flags & flag != 0;
        let verdict = Self::VERDICTS.iter().find(|(bits, _)| *bits == flags & Self::VERDICT_MASK);
        Some(Self {
            pings: has(Self::PINGS),
            votes: has(Self::VOTES),
            keeper_writes: has(Self::KEEPER_WRITES),
            inherits: has(Self::INHERITS),
            confirms_contact: has(Self::CONTACT),
            sends_timeout: has(Self::TIMEOUT),
            logs_refusals: has(Self::LOGS_REFUSALS),
            sends_passwords: has(Self::PASSWORDS),
            verdict: verdict.map(|(_, verdict)| *verdict),
            logs_moves_since: if has(Self::LOGS_MOVES) { r.i64().ok() } else { None },
            provenance: if has(Self::PROVENANCE) { r.bool().ok().zip(Provenance::decode(&mut r)) } else { None },
        })
    }
}

/// What a leader must know to choose the stage of session passwords. A learner passes it on in PASSWORDS.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PasswordNews {
    /// A learner has connected to the leader or to an observer master.
    Learner {
        /// Its id.
        sid: Sid,
        /// Whether it can check secret passwords.
        can_check: bool,
    },
    /// An operator plans a rollback, or has cancelled it.
    Rollback(bool),
}

impl PasswordNews {
    /// Returns the zxid and the data of the packet.
    pub(crate) const fn encode(self) -> (Zxid, [u8; 1]) {
        match self {
            Self::Learner { sid, can_check } => (Zxid(sid.0), [can_check as u8]),
            Self::Rollback(is_planned) => (Zxid::ZERO, [2 + is_planned as u8]),
        }
    }

    pub(crate) const fn decode(zxid: Zxid, data: &[u8]) -> Option<Self> {
        match data {
            [kind @ (0 | 1), ..] => Some(Self::Learner { sid: Sid(zxid.0), can_check: *kind == 1 }),
            [kind @ (2 | 3), ..] => Some(Self::Rollback(*kind == 3)),
            _ => None,
        }
    }
}

/// Encodes an observer's id for the zxid field of a forwarded request, which is otherwise unused.
pub(crate) const fn encode_observer_id(sid: Sid) -> Zxid {
    if sid.0 >= 0 { Zxid((-2_i64).saturating_sub(sid.0)) } else { Zxid::NONE }
}

/// Decodes the observer's id from the zxid field of a forwarded request. Returns `None` if the learner sent the request
/// for its own client.
pub(crate) const fn decode_observer_id(zxid: Zxid) -> Option<Sid> {
    if zxid.0 < -1 { Some(Sid(-2 - zxid.0)) } else { None }
}
