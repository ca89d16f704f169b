//! The run digest of a recording: a rolling hash of all actions of a server.
//!
//! It covers the kind of each action, its numbers, and the bytes that it sends or writes. It does not cover message
//! texts.

use quorate_core::error::CloseReason;
use quorate_core::event::{Action, DiskOp, Event, Halt, Lane, Outbox};

/// A rolling hash of a server's actions. A replay compares it with the recorded value to detect divergence.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Digest(u64);

const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
/// Byte strings of at least this length are hashed with CRC-32, which is faster for them.
const CRC_MIN_LEN: usize = 128;

impl Digest {
    /// Returns the digest of no actions.
    #[must_use]
    pub const fn new() -> Self {
        Self(0x51_7cc1_b727_220a)
    }
    /// Resumes a digest from a saved value.
    #[must_use]
    pub const fn from(value: u64) -> Self {
        Self(value)
    }
    /// Returns the current value of the digest.
    #[must_use]
    pub const fn value(self) -> u64 {
        self.0
    }
    /// Returns the four bytes of the digest that are stored with each step.
    #[must_use]
    pub const fn short(self) -> [u8; 4] {
        ((self.0 >> 32) as u32).to_le_bytes()
    }
    const fn number(&mut self, n: u64) {
        let x = (self.0 ^ n).wrapping_mul(MULTIPLIER);
        self.0 = x ^ (x >> 29);
    }
    /// Hashes a byte string. Long strings use CRC-32, which CPUs accelerate, and short ones are mixed in eight bytes at
    /// a time.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        if bytes.len() >= CRC_MIN_LEN {
            self.number(u64::from(crc32fast::hash(bytes)));
            return;
        }
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.number(u64::from_le_bytes(*word));
        }
        let mut last = [0; 8];
        last[..rest.len()].copy_from_slice(rest);
        self.number(u64::from_le_bytes(last));
    }
    /// Hashes the actions of one step.
    pub fn actions(&mut self, out: &Outbox) {
        for action in out.actions() {
            match action {
                Action::Send { link, payload } => {
                    self.numbers(&[1, link.0]);
                    self.bytes(out.bytes_of(payload));
                }
                Action::Disk { lane, ticket, op } => {
                    self.numbers(&[if *lane == Lane::Log { 2 } else { 3 }, ticket.0]);
                    self.disk(op);
                }
                Action::Login(step) => {
                    self.numbers(&[8, step.link.0]);
                    self.bytes(&step.token.0);
                }
                Action::Rebind { port, address } => {
                    self.numbers(&[32, *port as u64]);
                    self.bytes(address.as_bytes());
                }
                Action::Listen(port) => self.numbers(&[9, *port as u64]),
                Action::Unlisten(port) => self.numbers(&[10, *port as u64]),
                Action::Connect { link, port, address } => {
                    self.numbers(&[11, link.0, *port as u64]);
                    self.bytes(address.as_bytes());
                }
                Action::Close { link, why } => self.numbers(&[12, link.0, close_kind(why)]),
                Action::Pause(link) => self.numbers(&[13, link.0]),
                Action::Resume(link) => self.numbers(&[14, link.0]),
                Action::FourLetter { link, word } => self.numbers(&[15, link.0, u32::from_le_bytes(*word).into()]),
                Action::Halt(halt) => {
                    self.numbers(&[16, (*halt == Halt::Shutdown).into(), matches!(halt, Halt::Disk(_)).into()]);
                }
                Action::Event(event) => self.event(event),
            }
        }
    }

    fn numbers(&mut self, numbers: &[u64]) {
        numbers.iter().for_each(|n| self.number(*n));
    }

    fn signed(&mut self, numbers: &[i64]) {
        numbers.iter().for_each(|n| self.number(n.cast_unsigned()));
    }

    /// Hashes the kind and the numbers of an event.
    ///
    /// This list is part of the format. It omits warnings, the events that depend on logging settings, and all events
    /// added later.
    fn event(&mut self, event: &Event) {
        match event {
            Event::Recovered { last_logged, applied, accepted_epoch, current_epoch, health, .. } => {
                self.signed(&[33, last_logged.0, applied.0, *accepted_epoch, *current_epoch, *health as i64]);
            }
            Event::RoleChanged { role, epoch, .. } => self.signed(&[34, *role as i64, *epoch]),
            Event::ElectionStarted { round, zxid, epoch, .. } => self.signed(&[35, *round, zxid.0, *epoch]),
            Event::Elected { leader, took_ms, .. } => self.signed(&[36, leader.0, *took_ms]),
            Event::EpochAccepted(epoch) => self.signed(&[37, *epoch]),
            Event::EpochCurrent(epoch) => self.signed(&[38, *epoch]),
            Event::EpochAcked(epoch) => self.signed(&[39, *epoch]),
            Event::SyncChosen { learner, kind, from, to, .. } => {
                self.signed(&[40, learner.0, *kind as i64, from.0, to.0])
            }
            Event::NewLeaderAcked { epoch, last_logged, .. } => self.signed(&[41, *epoch, last_logged.0]),
            Event::Established { epoch, last_logged, .. } => self.signed(&[42, *epoch, last_logged.0]),
            Event::UpToDate { epoch, applied, .. } => self.signed(&[43, *epoch, applied.0]),
            Event::Proposed { zxid, hash, .. } => self.signed(&[44, zxid.0, hash.cast_signed()]),
            Event::Logged { zxid, hash, .. } => self.signed(&[45, zxid.0, hash.cast_signed()]),
            Event::Durable(zxid) => self.signed(&[46, zxid.0]),
            Event::Acked(zxid) => self.signed(&[47, zxid.0]),
            Event::Decided(zxid) => self.signed(&[48, zxid.0]),
            Event::Applied { zxid, hash, digest, .. } => {
                self.signed(&[49, zxid.0, hash.cast_signed(), digest.cast_signed()])
            }
            Event::TreeReplaced { zxid, digest, .. } => self.signed(&[50, zxid.0, digest.cast_signed()]),
            Event::Truncated(zxid) => self.signed(&[51, zxid.0]),
            Event::SnapshotTaken { zxid, bytes, took_ms, .. } => {
                self.signed(&[52, zxid.0, bytes.cast_signed(), *took_ms])
            }
            Event::MembersProposed(_) => self.number(53),
            Event::MembersInherited(text) => self.numbers(&[54, text.is_some().into()]),
            Event::MembersInForce { version, .. } => self.signed(&[55, *version]),
            Event::SessionExpired { session, idle_ms, timeout_ms, .. } => {
                self.signed(&[56, session.0, *idle_ms, *timeout_ms])
            }
            Event::DigestMismatch { zxid, ours, theirs, .. } => {
                self.signed(&[57, zxid.0, ours.cast_signed(), theirs.cast_signed()]);
            }
            Event::LoginRefused { count, .. } => self.numbers(&[58, *count]),
            Event::FsyncTook(ms) => self.signed(&[59, *ms]),
            Event::LinkClosed { link, why, .. } => self.numbers(&[60, link.0, close_kind(why)]),
            _ => {}
        }
    }

    fn disk(&mut self, op: &DiskOp) {
        match op {
            DiskOp::WriteAt(name, at, bytes) => {
                self.numbers(&[5, name.dir as u64]);
                self.bytes(name.name.as_bytes());
                self.number(*at);
                self.bytes(bytes);
            }
            DiskOp::Fsync(name) => {
                self.numbers(&[6, name.dir as u64]);
                self.bytes(name.name.as_bytes());
            }
            other => {
                self.number(7);
                // The encoding holds the index of the variant, its file names and its numbers.
                self.bytes(&postcard::to_vec(other).unwrap_or_default());
            }
        }
    }
}

/// Returns a number for the kind of a close reason, which does not depend on its text.
const fn close_kind(why: &CloseReason) -> u64 {
    match why {
        CloseReason::Done => 1,
        CloseReason::Misbehaved(_) | CloseReason::Undecodable(_) => 2,
        CloseReason::Timeout(_) => 3,
        CloseReason::Replaced => 4,
        CloseReason::TooSlow => 5,
        // All refusals and exceeded limits share one number.
        _ => 0,
    }
}

impl Default for Digest {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::error::Timeout;
    use quorate_core::event::{Dir, FileName, Port, Role};
    use quorate_core::ids::{LinkId, Zxid};

    use super::*;

    /// The digest of a step with these texts and this number in its actions.
    fn step(text: &'static str, number: u8) -> u64 {
        let mut out = Outbox::new();
        out.push(Action::Listen(Port::Quorum));
        out.event(Event::RoleChanged { role: Role::Leading, epoch: 3 });
        out.event(Event::Truncated(Zxid(number.into())));
        out.event(Event::Warning(text.into()));
        out.event(Event::LinkClosed {
            link: LinkId(1),
            remote: None,
            sid: None,
            why: CloseReason::Timeout(Timeout::Other(text)),
        });
        out.close(LinkId(1), CloseReason::Refused(text));
        out.disk(Lane::Log, DiskOp::Truncate(FileName::new(Dir::Log, "log.1"), 16));
        out.push(Action::Halt(Halt::BadData(text.into())));
        let mut digest = Digest::new();
        digest.actions(&out);
        digest.value()
    }

    #[test]
    fn digest_covers_numbers_but_not_texts() {
        assert_eq!(step("one wording", 1), step("another wording", 1));
        assert_ne!(step("one wording", 1), step("one wording", 2));
        assert_eq!(step("", 1), 0xe167_c508_fcf7_d45c, "a different value needs a new format number");
    }

    #[test]
    fn every_byte_changes_the_digest() {
        for n in [0_usize, 1, 7, 8, 9, 127, 128, 129, 1000] {
            let mut bytes = vec![7; n];
            let of = |b: &[u8]| {
                let mut d = Digest::new();
                d.bytes(b);
                d
            };
            let plain = of(&bytes);
            for i in 0..n {
                bytes[i] ^= 0x10;
                assert_ne!(of(&bytes), plain, "{i} of {n}");
                bytes[i] ^= 0x10;
            }
            bytes.push(0);
            assert_ne!(of(&bytes), plain);
        }
    }
}
