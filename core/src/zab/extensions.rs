//! The encodings of Quorate's protocol extensions, which the leader and the learner share: the marker and flags in the
//! handshake, and an observer's id in a forwarded request. They occupy bytes that ZooKeeper ignores.

use crate::ids::{Epoch, Sid, Zxid};
use crate::jute::Reader;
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

/// Learner flag: the learner wants confirmed contact. LEADERINFO flag: the leader gives it, so the zxid of each echo is
/// the learner's clock reading, which comes back in CONTACT.
pub(crate) const FLAG_CONTACT: i32 = 256;

/// Learner flag: the learner delays the requests of a resumed session until its move record is committed, so the
/// response to REVALIDATE need not wait for that.
pub(crate) const FLAG_AWAITS_MOVES: i32 = 512;

/// LEADERINFO flag: after ACKEPOCH, the leader sends heartbeat PINGs and accepts those of the learner.
pub(crate) const FLAG_PINGS: i32 = 1;

/// LEADERINFO flag: the leader counts the learner as a voter, even if the learner does not know yet that it is one.
pub(crate) const FLAG_VOTES: i32 = 2;

/// LEADERINFO flag: the leader prepares the writes of Keeper's dialect (docs/protocol/keeper.md).
pub(crate) const FLAG_KEEPER_WRITES: i32 = 16;

/// LEADERINFO flag: the leader has inherited a configuration, and will propose it as its first transaction.
pub(crate) const FLAG_INHERITS: i32 = 32;

/// LEADERINFO flag: the leader logs a move record for every resumed session (docs/failover.md). The flags are followed
/// by the leader's current epoch at its election.
pub(crate) const FLAG_LOGS_MOVES: i32 = 64;

/// LEADERINFO flag: the verdict covers the contents of the history. After the previous epoch, if any, follow a bool
/// (whether the epochs alone would have given a proof) and the leader's [`Provenance`].
pub(crate) const FLAG_PROVENANCE: i32 = 128;

/// Returns what [`FLAG_PROVENANCE`] announces from the data of a LEADERINFO.
pub(crate) fn read_provenance(data: &[u8]) -> Option<(bool, Provenance)> {
    let mut r = Reader::new(data.get(4..)?);
    let flags = (r.i32() == Ok(QUORATE_MARKER)).then(|| r.i32().ok())?.filter(|flags| flags & FLAG_PROVENANCE != 0)?;
    if flags & FLAG_LOGS_MOVES != 0 {
        r.i64().ok()?;
    }
    Some((r.bool().ok()?, Provenance::decode(&mut r)?))
}

/// Returns the leader's previous epoch from the data of a LEADERINFO, if the leader logs moves.
pub(crate) fn read_previous_epoch(data: &[u8]) -> Option<Epoch> {
    let mut r = Reader::new(data.get(4..)?);
    let logs_moves = r.i32() == Ok(QUORATE_MARKER) && r.i32().ok()? & FLAG_LOGS_MOVES != 0;
    r.i64().ok().filter(|_| logs_moves)
}

/// Two bits of the flags of a LEADERINFO hold the verdict on the learner's claim. Zero means that the leader does not
/// check claims.
const VERDICTS: [(i32, Verdict); 3] = [(4, Verdict::Unknown), (8, Verdict::Proved), (12, Verdict::LossAccepted)];
const VERDICT_MASK: i32 = 12;

/// Returns the flags of a LEADERINFO for this verdict.
pub(crate) fn verdict_flags(verdict: Option<Verdict>) -> i32 {
    VERDICTS.iter().find(|(_, known)| Some(*known) == verdict).map_or(0, |(flags, _)| *flags)
}

/// Returns the verdict in the data of a LEADERINFO.
pub(crate) fn read_verdict(data: &[u8]) -> Option<Verdict> {
    let mut r = Reader::new(data.get(4..)?);
    let flags = (r.i32() == Ok(QUORATE_MARKER)).then(|| r.i32().ok()).flatten()?;
    VERDICTS.iter().find(|(known, _)| *known == flags & VERDICT_MASK).map(|(_, verdict)| *verdict)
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
