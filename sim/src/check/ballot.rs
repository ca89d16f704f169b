//! Extracts votes from the bytes of an election connection.
//!
//! The bytes are parsed here (docs/protocol/quorum.md 2), because the codec in `core` is itself under test.

use quorate_core::ids::{Epoch, Sid, Zxid};

/// The size in bytes of the fields after a frame's length: state, leader, zxid, round and epoch.
const HEAD: usize = 36;
/// The size in bytes of a pre-vote or a greeting after its length.
const PRE_VOTE: usize = 28;
/// The size above which bytes are not a frame, but a configuration text or an authentication packet.
const FRAME_MAX: usize = 1 << 19;
/// The first bytes of an authentication packet.
pub(crate) const AUTH_MAGIC: i64 = 0x5F24_3501_3501_EDCC;

fn number<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..at.checked_add(N)?)?.try_into().ok()
}

fn long(bytes: &[u8], at: usize) -> Option<i64> {
    number(bytes, at).map(i64::from_be_bytes)
}

fn length(bytes: &[u8], at: usize) -> Option<usize> {
    usize::try_from(i32::from_be_bytes(number(bytes, at)?)).ok()
}

/// The fixed-size fields of a notification.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ballot {
    pub(crate) is_looking: bool,
    /// Whether the sender follows or leads.
    pub(crate) is_settled: bool,
    pub(crate) is_leading: bool,
    pub(crate) leader: Sid,
    pub(crate) zxid: Zxid,
    pub(crate) epoch: Epoch,
    pub(crate) round: i64,
    /// The offset of the round in the bytes.
    pub(crate) round_at: usize,
}

impl Ballot {
    /// Reads the frame whose payload begins at this offset.
    fn at(bytes: &[u8], frame: usize) -> Option<Self> {
        let state = length(bytes, frame)?;
        Some(Self {
            is_looking: state == 0,
            is_settled: matches!(state, 1 | 2),
            is_leading: state == 2,
            leader: Sid(long(bytes, frame + 4)?),
            zxid: Zxid(long(bytes, frame + 12)?),
            epoch: long(bytes, frame + 28)?,
            round: long(bytes, frame + 20)?,
            round_at: frame + 20,
        })
    }
}

/// Returns where the handshake or authentication packet at this offset ends, if there is one. Both end with a length
/// and that many bytes.
fn end_of_opening(bytes: &[u8], at: usize) -> Option<usize> {
    let head = long(bytes, at).filter(|head| *head < 0 || *head == AUTH_MAGIC)?;
    let length_at = at + if head < 0 { 16 } else { 12 };
    Some(length(bytes, length_at).map_or(bytes.len() + 1, |rest| length_at + 4 + rest))
}

/// Returns the notifications in `bytes`, which must start with a frame, an authentication packet or the
/// connection's handshake. The configuration text at the end of the last frame may be missing.
pub(crate) fn all(bytes: &[u8]) -> impl Iterator<Item = Ballot> {
    let mut at = 0;
    while let Some(end) = end_of_opening(bytes, at) {
        at = end;
    }
    std::iter::from_fn(move || {
        while length(bytes, at) == Some(PRE_VOTE) {
            at += 4 + PRE_VOTE;
        }
        let frame = at + 4;
        at = frame + length(bytes, at).filter(|size| (HEAD..=FRAME_MAX).contains(size))?;
        Ballot::at(bytes, frame)
    })
}

/// A whole message on an election connection.
pub(crate) enum Message<'a> {
    /// A notification and its configuration text.
    Notification(Ballot, &'a [u8]),
    /// A pre-vote against this leader.
    PreVote(Sid),
    Other,
}

/// Takes the first message, if it is complete.
pub(crate) fn take<'a>(bytes: &mut &'a [u8]) -> Option<Message<'a>> {
    if let Some(end) = end_of_opening(bytes, 0) {
        return bytes.split_off(..end).map(|_| Message::Other);
    }
    let frame = bytes.split_off(..4 + length(bytes, 0)?)?;
    Some(match (Ballot::at(frame, 4), long(frame, 8)) {
        (Some(ballot), _) => Message::Notification(ballot, frame.get(4 + HEAD + 8..).unwrap_or_default()),
        (None, Some(leader)) if frame[4..].starts_with(b"QRPV") => Message::PreVote(Sid(leader)),
        (None, _) => Message::Other,
    })
}

/// Returns the zxid and epoch of each vote in which a LOOKING server votes for itself.
pub(crate) fn own_votes(bytes: &[u8], sid: Sid) -> impl Iterator<Item = (Zxid, Epoch)> {
    all(bytes).filter(move |ballot| ballot.is_looking && ballot.leader == sid).map(|ballot| (ballot.zxid, ballot.epoch))
}

#[cfg(test)]
mod tests {
    use quorate_core::wire::notification::{ElectionHandshake, Notification, Vote, VoterState};

    use super::*;

    #[test]
    fn only_votes_for_self_are_extracted() {
        let mut bytes = Vec::new();
        ElectionHandshake { sid: Sid(2), addresses: vec!["s2:3888".into()] }.encode(&mut bytes);
        let mut encode_vote = |state, leader, counter| {
            let vote = Vote { leader: Sid(leader), zxid: Zxid::new(3, counter), epoch: 4 };
            Notification { state, vote, round: 1, version: 2, config: Some(b"text") }.encode(&mut bytes);
        };
        encode_vote(VoterState::Looking, 2, 1);
        encode_vote(VoterState::Looking, 3, 2);
        encode_vote(VoterState::Leading, 2, 3);
        encode_vote(VoterState::Looking, 2, 4);
        let own = [(Zxid::new(3, 1), 4), (Zxid::new(3, 4), 4)];
        assert_eq!(own_votes(&bytes, Sid(2)).collect::<Vec<_>>(), own);
        let apart = &bytes[..bytes.len() - 4];
        assert_eq!(own_votes(apart, Sid(2)).collect::<Vec<_>>(), own, "the configuration text may be sent separately");
        for cut in 0..bytes.len() {
            assert!(own_votes(&bytes[..cut], Sid(2)).count() <= 2);
        }
        assert_eq!(own_votes(b"text", Sid(2)).count(), 0);
    }
}
