//! Makes a server look like ZooKeeper on the wire, and checks that it receives nothing that ZooKeeper mishandles (Z21).
//!
//! The process is still a `Peer`, so ZooKeeper's own bugs are not simulated. Its traffic is rewritten to have the
//! habits that docs/protocol/quorum.md 5, 6 and 12 record from ZooKeeper:
//!
//! - Neither end of its connections sees Quorate's marker, so both do without every extension.
//! - As a follower, it acknowledges outstanding proposals before NEWLEADER.
//! - As a leader, it pings learners that are still synchronising, and counts a Quorate learner without a history.
//! - After a reconfiguration, it reports election round 0 until its next election.
//!
//! Rewriting never removes bytes, because the sender waits until all that it has sent has drained.

use std::collections::VecDeque;

use quorate_core::ids::{SessionId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::opcode::WriteOp;
use quorate_core::wire::packet::{ForwardedRequest, Packet, kind, kind_name};
use quorate_core::wire::txn::TxnHeader;

use crate::check::ballot;

/// The marker that follows a snapshot sent to a learner.
pub(crate) const SNAPSHOT_END: &[u8] = b"\0\0\0\x0aBenWasHere";
/// The offset of the token's length in an authentication packet.
const AUTH_TOKEN_OFFSET: usize = 12;
/// The bytes that ZooKeeper reads from a FOLLOWERINFO or OBSERVERINFO, and from a LEADERINFO.
const LEARNER_INFO_LEN: usize = 20;
const LEADER_INFO_LEN: usize = 4;

/// Returns the bytes of an election connection with round 0 in every notification of a server that has a leader.
pub(crate) fn without_rounds(bytes: &[u8]) -> Vec<u8> {
    let mut rewritten = bytes.to_vec();
    for ballot in ballot::all(bytes).filter(|ballot| !ballot.is_looking) {
        rewritten[ballot.round_at..][..8].fill(0);
    }
    rewritten
}

/// How far a learner has come on its connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
enum Phase {
    #[default]
    Discovery,
    Snapshot,
    History,
    /// NEWLEADER was sent.
    NewLeader,
    Broadcast,
}

/// A request that a learner has forwarded and whose outcome it awaits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Awaited {
    Sync,
    /// A write, and the newest zxid that cannot be its transaction. Clients reuse xids on a new connection.
    Write(SessionId, i32, Zxid),
}

/// A connection between a learner and its leader, of which at least one is ZooKeeper.
#[derive(Debug, Default)]
pub(crate) struct QuorumLink {
    learner_is_zookeeper: bool,
    leader_is_zookeeper: bool,
    /// The end of the leader's log when the learner connected.
    leader_last: Zxid,
    /// The bytes of an incomplete packet, from the learner and from the leader.
    held: [Vec<u8>; 2],
    phase: Phase,
    /// The proposals that the learner has received and that are not committed yet.
    proposals: VecDeque<TxnHeader>,
    /// The zxids to acknowledge ahead of NEWLEADER.
    early_acks: Vec<Zxid>,
    /// The numbers of bytes that the learner has sent, and that the leader has received.
    sent: usize,
    received: usize,
    /// The requests that have not reached the leader, each with the offset of its end.
    in_flight: VecDeque<(usize, Awaited)>,
    awaited: VecDeque<Awaited>,
    /// What the leader sent that a ZooKeeper learner would mishandle, and why.
    pub(crate) violation: Option<(String, &'static str)>,
}

impl QuorumLink {
    pub(crate) fn new(learner_is_zookeeper: bool, leader_is_zookeeper: bool, leader_last: Zxid) -> Self {
        Self { learner_is_zookeeper, leader_is_zookeeper, leader_last, ..Self::default() }
    }

    /// Returns what goes on the wire for these bytes.
    pub(crate) fn rewrite(&mut self, from_leader: bool, bytes: &[u8]) -> Vec<u8> {
        let mut input = std::mem::take(&mut self.held[usize::from(from_leader)]);
        input.extend_from_slice(bytes);
        let (mut rest, mut out) = (&input[..], Vec::with_capacity(input.len()));
        while let Some(used) = self.rewrite_next(from_leader, rest, &mut out) {
            rest = &rest[used..];
        }
        self.held[usize::from(from_leader)] = rest.to_vec();
        if !from_leader {
            self.sent += out.len();
        }
        out
    }

    /// Records that `len` more bytes have reached the leader. `newest` is the newest zxid that any leader has proposed.
    pub(crate) fn leader_receives(&mut self, len: usize, newest: Zxid) {
        self.received += len;
        while let Some((_, mut request)) = self.in_flight.front().copied().filter(|(end, _)| *end <= self.received) {
            if let Awaited::Write(.., after) = &mut request {
                *after = newest;
            }
            self.in_flight.pop_front();
            self.awaited.push_back(request);
        }
    }

    /// Rewrites the first message in `bytes` and returns its length, or `None` if it is incomplete.
    fn rewrite_next(&mut self, from_leader: bool, bytes: &[u8], out: &mut Vec<u8>) -> Option<usize> {
        let unchanged = if from_leader && self.phase == Phase::Snapshot {
            self.snapshot_len(bytes)?
        } else if bytes.starts_with(&ballot::AUTH_MAGIC.to_be_bytes()) {
            let mut token = Reader::new(bytes.get(AUTH_TOKEN_OFFSET..)?);
            token.buffer().ok()?;
            AUTH_TOKEN_OFFSET + token.position()
        } else {
            let (packet, len) = Packet::decode(bytes, usize::MAX).ok()??;
            if from_leader {
                self.leader_sends(&packet, out);
            } else {
                self.learner_sends(&packet, out);
            }
            return Some(len);
        };
        out.extend_from_slice(&bytes[..unchanged]);
        Some(unchanged)
    }

    /// Returns how many of these bytes certainly belong to the snapshot.
    fn snapshot_len(&mut self, bytes: &[u8]) -> Option<usize> {
        let Some(at) = bytes.windows(SNAPSHOT_END.len()).position(|window| window == SNAPSHOT_END) else {
            return bytes.len().checked_sub(SNAPSHOT_END.len()).filter(|len| *len > 0);
        };
        self.phase = Phase::History;
        Some(at + SNAPSHOT_END.len())
    }

    fn learner_sends(&mut self, packet: &Packet<'_>, out: &mut Vec<u8>) {
        match packet.kind {
            kind::FOLLOWERINFO | kind::OBSERVERINFO => return encode_blanked(packet, LEARNER_INFO_LEN, out),
            // A `Peer` that has transactions does not count the current epoch 0, but does count any other.
            kind::ACKEPOCH if self.is_counted_only_by_zookeeper(packet) => {
                return Packet::new(kind::ACKEPOCH, packet.zxid, Some(&1_i32.to_be_bytes())).encode(out);
            }
            kind::ACK => self.early_acks.drain(..).for_each(|zxid| Packet::new(kind::ACK, zxid, None).encode(out)),
            _ => {}
        }
        packet.encode(out);
        if packet.kind == kind::REQUEST
            && let Ok(ForwardedRequest { session, cxid, op, .. }) =
                ForwardedRequest::decode(packet.data.unwrap_or_default())
        {
            let request =
                if op == WriteOp::Sync.code() { Awaited::Sync } else { Awaited::Write(session, cxid, Zxid::ZERO) };
            self.in_flight.push_back((self.sent + out.len(), request));
        }
    }

    /// Returns whether this ACKEPOCH offers an empty history to a leader that has one. A Quorate learner does that only
    /// if an operator has created the file `initialize`.
    fn is_counted_only_by_zookeeper(&self, packet: &Packet<'_>) -> bool {
        let is_empty = packet.zxid == Zxid::ZERO && packet.data == Some(&0_i32.to_be_bytes());
        is_empty && !self.learner_is_zookeeper && self.leader_last > Zxid::ZERO
    }

    fn leader_sends(&mut self, packet: &Packet<'_>, out: &mut Vec<u8>) {
        if let Some(rule) = self.follow(packet).filter(|_| self.learner_is_zookeeper) {
            let happened =
                format!("the server sends {} {} to a ZooKeeper learner", kind_name(packet.kind), packet.zxid);
            self.violation.get_or_insert((happened, rule));
        }
        if packet.kind == kind::LEADERINFO {
            return encode_blanked(packet, LEADER_INFO_LEN, out);
        }
        packet.encode(out);
        if packet.kind == kind::NEWLEADER && self.leader_is_zookeeper {
            Packet::new(kind::PING, packet.zxid, None).encode(out);
        }
    }

    /// Tracks a packet from the leader. Returns why ZooKeeper would mishandle it, if it would.
    fn follow(&mut self, packet: &Packet<'_>) -> Option<&'static str> {
        let header = |skip| TxnHeader::decode(&mut Reader::new(packet.data?.get(skip..)?)).ok();
        match packet.kind {
            kind::LEADERINFO => {}
            kind::DIFF | kind::TRUNC => self.phase = Phase::History,
            kind::SNAP => self.phase = Phase::Snapshot,
            _ if self.phase == Phase::Discovery => return Some("ZooKeeper exits unless the sync comes first"),
            kind::NEWLEADER => {
                self.phase = Phase::NewLeader;
                let outstanding = self.proposals.iter().map(|txn| txn.zxid);
                self.early_acks = outstanding.filter(|_| self.learner_is_zookeeper).collect();
            }
            kind::UPTODATE => self.phase = Phase::Broadcast,
            kind::PROPOSAL => self.proposals.extend(header(0)),
            kind::COMMIT | kind::COMMIT_AND_ACTIVATE => {
                let is_next = self.proposals.front().is_some_and(|txn| txn.zxid == packet.zxid);
                let txn = if is_next { self.proposals.pop_front() } else { None };
                return self.commit(txn);
            }
            kind::INFORM => return self.commit(header(0)),
            kind::INFORM_AND_ACTIVATE => return self.commit(header(size_of::<i64>())),
            kind::SYNC => {
                let at = self.awaited.iter().position(|awaited| *awaited == Awaited::Sync)?;
                self.awaited.remove(at);
            }
            _ => {}
        }
        None
    }

    fn commit(&mut self, txn: Option<TxnHeader>) -> Option<&'static str> {
        if self.phase == Phase::NewLeader {
            return Some("ZooKeeper 3.8 fails on a commit between NEWLEADER and UPTODATE");
        }
        let TxnHeader { session, cxid, zxid, .. } = txn?;
        let is_request = |awaited: &Awaited| matches!(*awaited, Awaited::Write(s, c, after) if (s, c) == (session, cxid) && after < zxid);
        let at = self.awaited.iter().position(is_request)?;
        self.awaited.remove(at);
        let overtakes = self.awaited.iter().take(at).any(|awaited| *awaited == Awaited::Sync);
        overtakes.then_some("an earlier sync of that learner is unanswered, so it would never answer this write")
    }
}

/// Encodes a packet with zeros after the first `known` bytes of its data.
fn encode_blanked(packet: &Packet<'_>, known: usize, out: &mut Vec<u8>) {
    let mut data = packet.data.unwrap_or_default().to_vec();
    data.iter_mut().skip(known).for_each(|byte| *byte = 0);
    Packet::new(packet.kind, packet.zxid, Some(&data)).encode(out);
}
