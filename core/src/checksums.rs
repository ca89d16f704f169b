//! Checksums on the connections between servers (docs/protocol/quorum.md 20).
//!
//! TCP's checksum is weak, and ZooKeeper's protocols have none. This layer lies between a [`Peer`](crate::Peer) and a
//! connection that has no TLS. It passes on exactly the bytes that the other server has sent, and only once they are
//! verified. Beside ZooKeeper or an earlier release it passes everything on unchecked.
//!
//! ```text
//! election, both directions   [handshake] [login]  record record ...
//! quorum, from the learner                [login]  FOLLOWERINFO with an offer, record record ...
//! quorum, from the leader                 [login]  record record ...
//! ```
//!
//! The first message shows whether the other server has this layer, so a change to that message must not pass for its
//! absence. An offer and a record are therefore recognised even if they are damaged.

use alloc::vec::Vec;

use crc32fast::Hasher;

use crate::event::Port;
use crate::ids::Zxid;
use crate::join::probes::is_probe;
use crate::jute::Put as _;
use crate::mutant::{Mutants, plant};
use crate::wire::inbuf::InBuf;
use crate::wire::notification::ElectionHandshake;
use crate::wire::packet::{Packet, kind};
use crate::wire::quorum_auth::{self, QuorumAuthPacket};

/// The start of a record's header, which has the form of a notification with an unknown state. Others skip that.
const RECORD_START: [u8; 20] = *b"\0\0\0\x1c\xc5\xa9\xe7\x93\xd1\x8b\xf2\xb6\x9d\xca\x87\xe3\xae\xd9\x95\xbc";
/// After its start, a header has the payload's length, the complement of that, and the checksum.
const HEADER_LEN: usize = RECORD_START.len() + 12;
/// The longest payload in bytes. It is short, because on a slow link the receiver hears nothing until a record ends.
const PAYLOAD_MAX: usize = 16 << 10;
/// An offer is this value in the counter of a FOLLOWERINFO's zxid, which ZooKeeper ignores. The complement of the
/// data's length follows it there, and the data ends with a checksum.
const OFFER: [u8; 2] = [0xc5, 0xa9];
const OFFER_NUMBER: u32 = u16::from_be_bytes(OFFER) as u32;
/// A packet that differs from an offer in this many bits is a damaged one. A counter of 0 differs in 8.
const FLIPPED_BITS_MAX: u32 = 6;
/// The bytes of a quorum packet before its data, and after it if it has no identities.
const PACKET_HEAD: usize = 16;
const PACKET_TAIL: [u8; 4] = [0xff; 4];

/// The error for bytes that have changed on their way. The connection must be closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Mismatch;

/// How far one direction of a connection has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// The election handshake comes next.
    Handshake,
    /// A SASL packet comes next, or the first message of the protocol.
    Greeting,
    Checked,
    Unchecked,
}

#[derive(Debug)]
struct Direction {
    stage: Stage,
    held: InBuf,
    /// The CRC-32 of the handshake and all payloads so far. A lost or repeated record changes it too.
    sum: Hasher,
}

impl Direction {
    fn new(has_handshake: bool) -> Self {
        Self {
            stage: if has_handshake { Stage::Handshake } else { Stage::Greeting },
            held: InBuf::default(),
            sum: Hasher::new(),
        }
    }

    fn add_to_sum(&mut self, bytes: &[u8]) -> u32 {
        self.sum.update(bytes);
        self.sum.clone().finalize()
    }

    fn is_between_records(&self) -> bool {
        self.stage == Stage::Checked && self.held.is_empty()
    }

    fn put_record(&mut self, payload: &[u8], wire: &mut Vec<u8>) {
        wire.extend_from_slice(&header(payload.len() as u32, self.add_to_sum(payload)));
        wire.extend_from_slice(payload);
    }
}

/// The checksums of one end of one connection.
#[derive(Debug)]
pub struct Checksums {
    port: Port,
    is_initiator: bool,
    sending: Direction,
    receiving: Direction,
    opening_len: usize,
    mutants: Mutants,
}

impl Checksums {
    /// Creates the state for a new connection on the election or the quorum port.
    #[must_use]
    pub fn new(port: Port, is_initiator: bool) -> Self {
        let is_election = port == Port::Election;
        Self {
            port,
            is_initiator,
            sending: Direction::new(is_election && is_initiator),
            receiving: Direction::new(is_election && !is_initiator),
            opening_len: 0,
            mutants: Mutants::default(),
        }
    }

    /// Enables these planted bugs.
    #[must_use]
    pub fn planted(self, mutants: Mutants) -> Self {
        Self { mutants, ..self }
    }

    /// Returns whether the byte at this offset of what this end has sent takes effect only if it is verified, provided
    /// that the other end has checksums too. A handshake, a login and a probe come before any checksum.
    #[must_use]
    pub fn protects(&self, offset: usize) -> bool {
        offset >= self.opening_len && self.sending.stage == Stage::Checked
    }

    /// Appends to `wire` what goes on the connection for these bytes of the server.
    pub fn send(&mut self, bytes: &[u8], wire: &mut Vec<u8>) {
        if self.sending.is_between_records() && self.receiving.stage != Stage::Unchecked {
            return bytes.chunks(PAYLOAD_MAX).for_each(|payload| self.sending.put_record(payload, wire));
        }
        let mut held = core::mem::take(&mut self.sending.held);
        held.process(bytes, |all| {
            let mut used = 0;
            while let Some(len) = Some(&all[used..]).filter(|rest| !rest.is_empty()).and_then(|r| self.encode(r, wire))
            {
                used += len;
            }
            (used, ())
        });
        self.sending.held = held;
    }

    /// Returns what the server gets for these bytes of the connection, and whether a mismatch follows. One whole record
    /// is the usual case, and needs no copy. Anything else is collected in `buffer`.
    pub fn receive<'a>(&mut self, wire: &'a [u8], buffer: &'a mut Vec<u8>) -> (&'a [u8], Result<(), Mismatch>) {
        let is_one_record = wire.len() > HEADER_LEN && payload_len(wire) as usize == wire.len() - HEADER_LEN;
        if is_one_record && self.receiving.is_between_records() {
            let payload = self.verify_record(wire);
            return (payload.ok().flatten().unwrap_or_default(), payload.map(drop));
        }
        buffer.clear();
        let result = self.collect(wire, buffer);
        (buffer, result)
    }

    fn collect(&mut self, wire: &[u8], bytes: &mut Vec<u8>) -> Result<(), Mismatch> {
        let mut held = core::mem::take(&mut self.receiving.held);
        let result = held.process(wire, |all| {
            let mut used = 0;
            while used < all.len() {
                match self.decode(&all[used..], bytes) {
                    Ok(Some(len)) => used += len,
                    Ok(None) => break,
                    Err(mismatch) => return (used, Err(mismatch)),
                }
            }
            (used, Ok(()))
        });
        self.receiving.held = held;
        result
    }

    /// Encodes the start of `bytes` and returns its length, or `None` if it is incomplete.
    fn encode(&mut self, bytes: &[u8], wire: &mut Vec<u8>) -> Option<usize> {
        let len = match (self.sending.stage, self.receiving.stage) {
            (Stage::Unchecked, _) | (_, Stage::Unchecked) => bytes.len(),
            (Stage::Handshake, _) => {
                self.opening_len = pass_handshake(bytes, &mut self.sending, &mut self.receiving)?;
                self.opening_len
            }
            (Stage::Greeting, _) if may_be_login(bytes) => {
                let len = pass_login(bytes, &mut self.sending)?;
                self.opening_len += len;
                len
            }
            (Stage::Greeting, _) if self.port == Port::Quorum && self.is_initiator => return self.offer(bytes, wire),
            (Stage::Greeting | Stage::Checked, _) => {
                let payload = &bytes[..bytes.len().min(PAYLOAD_MAX)];
                self.sending.stage = Stage::Checked;
                self.sending.put_record(payload, wire);
                return Some(payload.len());
            }
        };
        wire.extend_from_slice(&bytes[..len]);
        Some(len)
    }

    /// Encodes the FOLLOWERINFO or OBSERVERINFO with an offer. A learner sends nothing more before the leader responds.
    fn offer(&mut self, bytes: &[u8], wire: &mut Vec<u8>) -> Option<usize> {
        let Ok((packet, len)) = Packet::decode(bytes, usize::from(u16::MAX) - 4).transpose()? else {
            self.sending.stage = Stage::Unchecked;
            return Some(0);
        };
        let (start, data) = (wire.len(), packet.data.unwrap_or_default());
        wire.put_i32(packet.kind);
        wire.put_i32(packet.zxid.epoch() as i32);
        wire.extend_from_slice(&OFFER);
        wire.extend_from_slice(&(!(data.len() as u16 + 4)).to_be_bytes());
        wire.put_len(data.len() + 4);
        wire.extend_from_slice(data);
        let sum = self.sending.add_to_sum(&wire[start..]);
        wire.extend_from_slice(&sum.to_be_bytes());
        wire.extend_from_slice(&PACKET_TAIL);
        self.sending.stage = Stage::Checked;
        Some(len)
    }

    /// Decodes the start of `wire` and returns its length, or `None` if it is incomplete.
    fn decode(&mut self, wire: &[u8], bytes: &mut Vec<u8>) -> Result<Option<usize>, Mismatch> {
        let unchecked = match self.receiving.stage {
            Stage::Checked => {
                let payload = self.verify_record(wire)?;
                bytes.extend_from_slice(payload.unwrap_or_default());
                return Ok(payload.map(|payload| HEADER_LEN + payload.len()));
            }
            Stage::Unchecked => Some(wire.len()),
            Stage::Handshake => pass_handshake(wire, &mut self.receiving, &mut self.sending),
            Stage::Greeting if may_be_login(wire) => pass_login(wire, &mut self.receiving),
            Stage::Greeting if self.port == Port::Quorum && !self.is_initiator => {
                return self.verify_offer(wire, bytes);
            }
            Stage::Greeting => wire.first_chunk().map(|start| {
                self.receiving.stage = if resembles_record(start) { Stage::Checked } else { Stage::Unchecked };
                0
            }),
        };
        bytes.extend_from_slice(&wire[..unchecked.unwrap_or(0)]);
        Ok(unchecked)
    }

    fn verify_offer(&mut self, wire: &[u8], bytes: &mut Vec<u8>) -> Result<Option<usize>, Mismatch> {
        let Some(head) = wire.first_chunk::<PACKET_HEAD>() else { return Ok(None) };
        let [packet_kind, epoch, counter, len] = [0, 4, 8, 12].map(|at| number_at(head, at));
        let is_learner_info = matches!(packet_kind as i32, kind::FOLLOWERINFO | kind::OBSERVERINFO);
        let flipped_bits =
            |of: i32| (packet_kind ^ of as u32).count_ones() + ((counter >> 16) ^ OFFER_NUMBER).count_ones();
        let is_close = flipped_bits(kind::FOLLOWERINFO).min(flipped_bits(kind::OBSERVERINFO)) <= FLIPPED_BITS_MAX;
        if head[8..10] != OFFER && !is_close && !(is_learner_info && counter != 0) {
            self.receiving.stage = Stage::Unchecked;
            return Ok(Some(0));
        }
        if len != !counter & 0xffff || len < 4 {
            return Err(Mismatch);
        }
        let end = PACKET_HEAD + len as usize;
        let Some(tail) = wire.get(end..end + PACKET_TAIL.len()) else { return Ok(None) };
        if self.receiving.add_to_sum(&wire[..end - 4]) != number_at(wire, end - 4) || tail != PACKET_TAIL {
            return Err(Mismatch);
        }
        let zxid = Zxid::new(epoch.into(), 0);
        Packet::new(packet_kind as i32, zxid, Some(&wire[PACKET_HEAD..end - 4])).encode(bytes);
        self.receiving.stage = Stage::Checked;
        Ok(Some(end + PACKET_TAIL.len()))
    }

    /// Returns the payload of the record at the start of `wire`, once that is complete.
    fn verify_record<'a>(&mut self, wire: &'a [u8]) -> Result<Option<&'a [u8]>, Mismatch> {
        let Some((head, rest)) = wire.split_first_chunk::<HEADER_LEN>() else { return Ok(None) };
        let (len, sum) = (payload_len(head), number_at(head, HEADER_LEN - 4));
        // A wrong length must not make the receiver wait for bytes that never come.
        if *head != header(len, sum) || len as usize > PAYLOAD_MAX {
            return Err(Mismatch);
        }
        let Some(payload) = rest.get(..len as usize) else { return Ok(None) };
        let computed = self.receiving.add_to_sum(payload);
        plant!(self.mutants, ChangedRecordIsAccepted => let computed = sum);
        if computed != sum {
            return Err(Mismatch);
        }
        Ok(Some(payload))
    }
}

fn header(len: u32, sum: u32) -> [u8; HEADER_LEN] {
    let mut header = [0; HEADER_LEN];
    header[..RECORD_START.len()].copy_from_slice(&RECORD_START);
    header[RECORD_START.len()..].copy_from_slice([len, !len, sum].map(u32::to_be_bytes).as_flattened());
    header
}

fn payload_len(header: &[u8]) -> u32 {
    number_at(header, RECORD_START.len())
}

fn number_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_be_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

/// Returns whether these bytes are the start of a record, even if some have changed or are missing.
fn resembles_record(start: &[u8; RECORD_START.len()]) -> bool {
    let marker = &RECORD_START[4..];
    let equal = start[4..].iter().zip(marker).filter(|(a, b)| a == b).count();
    equal >= marker.len() / 2 || start.windows(4).any(|window| *window == marker[..4])
}

/// Returns the length of the election handshake at the start of `bytes`, once it is complete. The first record covers
/// it, so no vote counts under a changed id. Probes have a checksum of their own, and earlier releases skip no frame
/// there.
fn pass_handshake(bytes: &[u8], direction: &mut Direction, opposite: &mut Direction) -> Option<usize> {
    match ElectionHandshake::decode(bytes).transpose()? {
        Ok((_, len)) if !is_probe(&[], bytes) => {
            direction.add_to_sum(&bytes[..len]);
            direction.stage = Stage::Greeting;
            Some(len)
        }
        _ => {
            (direction.stage, opposite.stage) = (Stage::Unchecked, Stage::Unchecked);
            Some(0)
        }
    }
}

fn may_be_login(bytes: &[u8]) -> bool {
    bytes.iter().zip(quorum_auth::MAGIC).all(|(byte, magic)| *byte == magic)
}

/// Returns the length of the SASL packet at the start of `bytes`, once it is complete. A change makes the login fail.
fn pass_login(bytes: &[u8], direction: &mut Direction) -> Option<usize> {
    let len = QuorumAuthPacket::decode(bytes).transpose()?.map(|(_, len)| len);
    if len.is_err() {
        direction.stage = Stage::Unchecked;
    }
    Some(len.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::ids::Sid;
    use crate::wire::notification::{Notification, Vote, VoterState};
    use crate::wire::quorum_auth::Status;

    fn packet(packet_kind: i32, data: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        Packet::new(packet_kind, Zxid::new(3, 0), Some(data)).encode(&mut bytes);
        bytes
    }

    fn handshake(sid: i64) -> Vec<u8> {
        let mut bytes = Vec::new();
        ElectionHandshake { sid: Sid(sid), addresses: vec!["s2:3888".into()] }.encode(&mut bytes);
        bytes
    }

    fn notification() -> Vec<u8> {
        let (mut bytes, vote) = (Vec::new(), Vote { leader: Sid(2), zxid: Zxid::new(3, 4), epoch: 3 });
        Notification { state: VoterState::Looking, vote, round: 1, version: 2, config: None }.encode(&mut bytes);
        bytes
    }

    fn sent(end: &mut Checksums, bytes: &[u8]) -> Vec<u8> {
        let mut wire = Vec::new();
        end.send(bytes, &mut wire);
        wire
    }

    /// Passes `wire` to `end` a byte at a time, and returns what the server gets.
    fn received(end: &mut Checksums, wire: &[u8]) -> (Vec<u8>, Result<(), Mismatch>) {
        received_in(end, wire.chunks(1))
    }

    fn received_in<'a>(
        end: &mut Checksums,
        parts: impl IntoIterator<Item = &'a [u8]>,
    ) -> (Vec<u8>, Result<(), Mismatch>) {
        let (mut bytes, mut buffer) = (Vec::new(), Vec::new());
        let result = parts.into_iter().try_for_each(|part| {
            let (verified, result) = end.receive(part, &mut buffer);
            bytes.extend_from_slice(verified);
            result
        });
        (bytes, result)
    }

    /// The port, whether the initiator sends, the opening and the messages.
    type Stream = (Port, bool, Vec<u8>, [Vec<u8>; 2]);

    fn streams() -> [Stream; 4] {
        let (info, ack) = (packet(kind::FOLLOWERINFO, &[7; 40]), packet(kind::ACK, &[]));
        [
            (Port::Election, true, handshake(2), [notification(), notification()]),
            (Port::Election, false, Vec::new(), [notification(), notification()]),
            (Port::Quorum, true, Vec::new(), [info, ack.clone()]),
            (Port::Quorum, false, Vec::new(), [packet(kind::LEADERINFO, &[1; 4]), ack]),
        ]
    }

    #[test]
    fn every_changed_byte_is_detected_and_none_is_passed_on() {
        for (port, is_initiator, opening, messages) in streams() {
            let mut sender = Checksums::new(port, is_initiator);
            let parts = [&opening, &messages[0], &messages[1]];
            let wire: Vec<u8> = parts.iter().flat_map(|part| sent(&mut sender, part)).collect();
            let whole: Vec<u8> = parts.into_iter().flatten().copied().collect();
            assert_eq!(received(&mut Checksums::new(port, !is_initiator), &wire), (whole.clone(), Ok(())));
            for (at, change) in (opening.len()..wire.len()).flat_map(|at| (1..=255).map(move |change| (at, change))) {
                let mut changed = wire.clone();
                changed[at] ^= change;
                // The last record arrives by itself, and so is verified in place.
                let (first, last) = changed.split_at(wire.len() - HEADER_LEN - messages[1].len());
                let (bytes, result) = received_in(&mut Checksums::new(port, !is_initiator), [first, last]);
                assert!(result.is_err() && whole.starts_with(&bytes), "{port:?} {is_initiator} {at} {change}");
            }
        }
    }

    #[test]
    fn no_vote_counts_under_a_changed_id() {
        let mut sender = Checksums::new(Port::Election, true);
        sent(&mut sender, &handshake(2));
        let wire = [handshake(3), sent(&mut sender, &notification())].concat();
        assert_eq!(received(&mut Checksums::new(Port::Election, false), &wire), (handshake(3), Err(Mismatch)));
    }

    #[test]
    fn a_login_precedes_the_records_and_a_long_message_has_several() {
        let mut login = Vec::new();
        QuorumAuthPacket { status: Status::Success, token: b"token" }.encode(&mut login);
        let whole = [login, packet(kind::OBSERVERINFO, &[7; 20]), packet(kind::REQUEST, &[9; 40_000])].concat();
        let mut sender = Checksums::new(Port::Quorum, true);
        let wire: Vec<u8> = whole.chunks(20_001).flat_map(|chunk| sent(&mut sender, chunk)).collect();
        assert_eq!(received(&mut Checksums::new(Port::Quorum, false), &wire), (whole, Ok(())));
    }

    #[test]
    fn a_server_without_checksums_is_served_as_it_expects() {
        for (port, is_initiator, opening, [first, second]) in streams() {
            let mut end = Checksums::new(port, !is_initiator);
            let theirs = [opening, first, second.clone()].concat();
            if port == Port::Election && !is_initiator {
                sent(&mut end, &handshake(2));
            }
            assert_eq!(received(&mut end, &theirs), (theirs.clone(), Ok(())));
            assert_eq!(sent(&mut end, &second), second);
        }
        let offer = sent(&mut Checksums::new(Port::Quorum, true), &packet(kind::FOLLOWERINFO, &[7; 20]));
        let (info, len) = Packet::decode(&offer, 100).unwrap().unwrap();
        assert_eq!((info.zxid.epoch(), &info.data.unwrap()[..20], len), (3, &[7; 20][..], offer.len()));
        let record = sent(&mut Checksums::new(Port::Election, false), &notification());
        assert_eq!(Notification::decode(&record[4..HEADER_LEN]), Ok(None));
    }

    #[test]
    fn the_bytes_of_version_1_stay_valid() {
        let record = sent(&mut Checksums::new(Port::Quorum, false), b"123456789");
        assert_eq!(record, [&RECORD_START[..], b"\0\0\0\x09\xff\xff\xff\xf6\xcb\xf4\x39\x26123456789"].concat());
    }
}
