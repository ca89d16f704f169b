//! Decodes the bytes on connections into labelled messages, and tracks who sent each one and whether and when it
//! arrived.
//!
//! Labels are decoded from the bytes as they were sent. Delivery is tracked by byte count: when bytes are queued,
//! delivered or dropped, so are the messages that they contain.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use quorate_core::event::Port;
use quorate_core::jute::Reader;
use quorate_core::wire::client::{
    ConnectRequest, ConnectResponse, ReplyHeader, Request, RequestHeader, WatcherEvent, xid,
};
use quorate_core::wire::notification::{ElectionHandshake, Notification, VoterState};
use quorate_core::wire::opcode::Opcode;
use quorate_core::wire::packet::{ForwardedRequest, Packet, kind, kind_name};

use super::describe::{describe_call, describe_request};
use crate::base::keeper::{Call, XID_64_VERSION};
use crate::base::time::Micros;
use crate::check::fact::{Class, Fact, Kind, Origin, zxid_text};
use crate::check::zookeeper::SNAPSHOT_END;

/// The maximum length of a valid frame, in bytes.
const FRAME_MAX: usize = 4 << 20;
/// The maximum number of packets named in one message's label.
const MAX_NAMED_PACKETS: usize = 3;

/// What the network does with bytes when they are sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SendOutcome {
    /// The bytes are in flight.
    Queued {
        /// The number of bytes on the wire.
        bytes: usize,
        /// Whether the bytes were duplicated.
        repeated: bool,
        /// Whether the bytes were corrupted.
        damaged: bool,
    },
    /// The bytes are dropped and never arrive.
    Lost,
}

impl SendOutcome {
    /// Returns the outcome for bytes that are in flight unchanged.
    #[must_use]
    pub const fn whole(bytes: &[u8]) -> Self {
        Self::Queued { bytes: bytes.len(), repeated: false, damaged: false }
    }
    /// Derives the outcome by comparing the bytes sent with the bytes queued.
    pub(crate) fn of(sent: &[u8], queued: &[u8]) -> Self {
        let repeated = queued.len() == 2 * sent.len() && queued.starts_with(sent);
        Self::Queued { bytes: queued.len(), repeated, damaged: !repeated && queued != sent }
    }
}

/// The decoder state for one direction of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum DecodeState {
    /// Expecting the first message of the connection.
    First,
    /// Reading regular messages.
    Messages,
    /// Reading the messages of a client connection with 64-bit xids.
    WideMessages,
    /// Reading a snapshot.
    Snapshot,
    /// The stream could not be decoded, so bytes are only counted.
    Unknown,
}

#[derive(Debug)]
struct Direction {
    reading: DecodeState,
    buffer: Vec<u8>,
    /// The messages in flight, each with its number of undelivered bytes.
    pending: VecDeque<Pending>,
}

#[derive(Clone, Debug)]
struct Pending {
    message: u64,
    bytes: usize,
    sent_at: Micros,
    committed: i64,
    label: Rc<str>,
}

#[derive(Debug)]
struct Conn {
    port: Port,
    hosts: [u32; 2],
    /// Whether UPTODATE has been sent.
    up: bool,
    directions: [Direction; 2],
}

/// The decoded contents of one chunk of bytes.
#[derive(Debug, Default)]
struct Decoded {
    class: Option<Class>,
    names: Vec<String>,
    more: usize,
    committed: i64,
}

impl Decoded {
    fn add(&mut self, class: Class, name: impl FnOnce() -> String) {
        self.class = Some(self.class.map_or(class, |c| c.min(class)));
        if self.names.len() < MAX_NAMED_PACKETS {
            self.names.push(name());
        } else {
            self.more += 1;
        }
    }
    fn label(&self) -> String {
        let mut text = self.names.join(" · ");
        if self.more > 0 {
            text += &format!(" +{}", self.more);
        }
        text
    }
}

/// Tracks the messages on all connections and produces facts about them. Hosts are numbered like the diagram's lanes:
/// servers from 0, then clients.
#[derive(Debug, Default)]
pub struct Wire {
    /// The time given to the next facts, in µs.
    pub now: Micros,
    servers: u32,
    conns: BTreeMap<u64, Conn>,
    messages: u64,
    facts: Vec<Fact>,
}

impl Wire {
    /// Creates a tracker for an ensemble with this number of servers.
    #[must_use]
    pub fn new(servers: usize) -> Self {
        Self { servers: servers as u32, ..Self::default() }
    }

    /// Records a new connection. Direction 0 goes from the connecting host to the accepting host.
    pub fn opened(&mut self, conn: u64, port: Port, from: u32, to: u32) {
        let direction = || Direction { reading: DecodeState::First, buffer: Vec::new(), pending: VecDeque::new() };
        let conn_now = Conn { port, hosts: [from, to], up: false, directions: [direction(), direction()] };
        self.conns.insert(conn, conn_now);
    }

    /// Starts tracking a connection that is already in use. `held` holds the bytes sent in direction `dir` that the
    /// receiver has not decoded yet.
    pub fn goes_on(&mut self, conn: u64, port: Port, from: u32, to: u32, dir: usize, held: &[u8]) {
        self.opened(conn, port, from, to);
        let Some(c) = self.conns.get_mut(&conn) else { return };
        c.up = true;
        c.directions.iter_mut().for_each(|d| d.reading = DecodeState::Messages);
        // Any complete messages in `held` were already reported when they arrived.
        c.read(dir, held);
    }

    /// Records that bytes are sent in direction `dir`.
    pub fn sent(&mut self, conn: u64, dir: usize, bytes: &[u8], fate: SendOutcome) {
        let (servers, at) = (self.servers, self.now);
        let Some(c) = self.conns.get_mut(&conn) else { return };
        let decoded = c.read(dir, bytes);
        let message = self.messages;
        self.messages += 1;
        let (from, to) = (c.hosts[dir], c.hosts[1 - dir]);
        let default = match c.port {
            Port::Election => Class::Election,
            Port::Client => Class::Client,
            Port::Quorum if c.up => Class::Broadcast,
            Port::Quorum => Class::Sync,
        };
        let class = decoded.class.unwrap_or(default);
        let (repeated, damaged) = match fate {
            SendOutcome::Queued { repeated, damaged, .. } => (repeated, damaged),
            SendOutcome::Lost => (false, false),
        };
        let flags = i64::from(repeated) | i64::from(damaged) << 1;
        let text = match decoded.label() {
            label if label.is_empty() => format!("{} bytes", bytes.len()),
            label => label,
        };
        let who = host(servers, from);
        let numbers = [message as i64, i64::from(to), class as i64, flags];
        let label = Rc::from(text.as_str());
        self.facts.push(Fact { at, who, kind: Kind::Sent, numbers, text });
        match fate {
            SendOutcome::Queued { bytes, .. } if bytes > 0 => {
                let pending = Pending { message, bytes, sent_at: at, committed: decoded.committed, label };
                c.directions[dir].pending.push_back(pending);
            }
            _ => self.facts.push(lost(servers, at, [from, to], message, &label)),
        }
    }

    /// Records that this number of bytes has arrived in direction `dir`.
    pub fn delivered(&mut self, conn: u64, dir: usize, bytes: usize) {
        let (servers, at) = (self.servers, self.now);
        let Some(c) = self.conns.get_mut(&conn) else { return };
        let [from, to] = [c.hosts[dir], c.hosts[1 - dir]];
        let mut left = bytes;
        let pending = &mut c.directions[dir].pending;
        while let Some(first) = pending.front_mut() {
            let taken = left.min(first.bytes);
            first.bytes -= taken;
            left -= taken;
            if first.bytes > 0 {
                break;
            }
            let numbers = [first.message as i64, (at - first.sent_at) as i64, first.committed, i64::from(from)];
            let text = first.label.to_string();
            let fact = Fact { at, who: host(servers, to), kind: Kind::Received, numbers, text };
            self.facts.push(fact);
            pending.pop_front();
        }
    }

    /// Drops all but the first `keep` bytes in flight in direction `dir`, and reports the lost messages.
    pub fn cut(&mut self, conn: u64, dir: usize, keep: usize) {
        let (servers, at) = (self.servers, self.now);
        let Some(c) = self.conns.get_mut(&conn) else { return };
        let hosts = [c.hosts[dir], c.hosts[1 - dir]];
        let mut left = keep;
        let facts = &mut self.facts;
        c.directions[dir].pending.retain_mut(|p| {
            p.bytes = p.bytes.min(left);
            left -= p.bytes;
            if p.bytes == 0 {
                facts.push(lost(servers, at, hosts, p.message, &p.label));
            }
            p.bytes > 0
        });
    }

    /// Forgets a connection that both ends have released. Messages still in flight are lost.
    pub fn released(&mut self, conn: u64) {
        for dir in 0..2 {
            self.cut(conn, dir, 0);
        }
        self.conns.remove(&conn);
    }

    /// Returns the facts recorded since the last call.
    pub fn take(&mut self) -> Vec<Fact> {
        std::mem::take(&mut self.facts)
    }

    /// Returns whether any facts are waiting to be taken.
    #[must_use]
    pub(crate) const fn has_news(&self) -> bool {
        !self.facts.is_empty()
    }
}

const fn host(servers: u32, host: u32) -> Origin {
    if host < servers { Origin::Server(host) } else { Origin::Client(host - servers) }
}

fn lost(servers: u32, at: Micros, [from, to]: [u32; 2], message: u64, label: &str) -> Fact {
    let numbers = [message as i64, i64::from(to), 0, 0];
    Fact { at, who: host(servers, from), kind: Kind::Lost, numbers, text: label.into() }
}

impl Conn {
    /// Decodes the next bytes sent in direction `dir`.
    fn read(&mut self, dir: usize, bytes: &[u8]) -> Decoded {
        let mut decoded = Decoded::default();
        let direction = &mut self.directions[dir];
        let mut buffer = std::mem::take(&mut direction.buffer);
        buffer.extend_from_slice(bytes);
        let mut used = 0;
        loop {
            let rest = &buffer[used..];
            if rest.is_empty() {
                break;
            }
            let read = match (self.port, direction.reading) {
                (_, DecodeState::Unknown) => Some(rest.len()),
                (Port::Election, _) => election(rest, dir, &mut direction.reading, &mut decoded),
                (Port::Quorum, DecodeState::Snapshot) => snapshot(rest, &mut direction.reading, &mut decoded),
                (Port::Quorum, _) => quorum(rest, &mut self.up, &mut direction.reading, &mut decoded),
                (Port::Client, _) => client(rest, dir, &mut direction.reading, &mut decoded),
            };
            let Some(read) = read else { break };
            used += read;
        }
        buffer.drain(..used);
        direction.buffer = buffer;
        decoded
    }
}

/// Returns the body of the frame at the start of `bytes`, `None` if the frame is incomplete, or an error if its length
/// is invalid.
fn frame(bytes: &[u8]) -> Result<Option<&[u8]>, ()> {
    let Some(head) = bytes.first_chunk::<4>() else { return Ok(None) };
    let length = u32::from_be_bytes(*head) as usize;
    if length > FRAME_MAX { Err(()) } else { Ok(bytes.get(4..4 + length)) }
}

fn election(bytes: &[u8], dir: usize, reading: &mut DecodeState, decoded: &mut Decoded) -> Option<usize> {
    if *reading == DecodeState::First && dir == 0 {
        return match ElectionHandshake::decode(bytes) {
            Ok(Some((hello, length))) => {
                *reading = DecodeState::Messages;
                decoded.add(Class::Election, || format!("HELLO s{}", hello.sid));
                Some(length)
            }
            Ok(None) => None,
            Err(_) => unknown(reading, bytes),
        };
    }
    let body = match frame(bytes) {
        Ok(body) => body?,
        Err(()) => return unknown(reading, bytes),
    };
    decoded.add(Class::Election, || match Notification::decode(body) {
        Ok(Some(n)) => {
            let state = match n.state {
                VoterState::Looking => "",
                VoterState::Following => " (following)",
                VoterState::Leading => " (leading)",
                VoterState::Observing => " (observing)",
            };
            let vote = &n.vote;
            format!("VOTE s{} {} e{} round {}{state}", vote.leader, zxid_text(vote.zxid), vote.epoch, n.round)
        }
        _ => "?".into(),
    });
    Some(4 + body.len())
}

fn unknown(reading: &mut DecodeState, bytes: &[u8]) -> Option<usize> {
    *reading = DecodeState::Unknown;
    Some(bytes.len())
}

fn snapshot(bytes: &[u8], reading: &mut DecodeState, decoded: &mut Decoded) -> Option<usize> {
    let end = bytes.windows(SNAPSHOT_END.len()).position(|w| w == SNAPSHOT_END).map(|at| at + SNAPSHOT_END.len());
    if let Some(end) = end {
        *reading = DecodeState::Messages;
        decoded.add(Class::Sync, || format!("end of snapshot, {end} bytes"));
        return Some(end);
    }
    // The end marker may be split across two chunks.
    let read = bytes.len().saturating_sub(SNAPSHOT_END.len());
    if read == 0 {
        return None;
    }
    decoded.add(Class::Sync, || format!("snapshot, {read} bytes"));
    Some(read)
}

fn quorum(bytes: &[u8], up: &mut bool, reading: &mut DecodeState, decoded: &mut Decoded) -> Option<usize> {
    let (packet, length) = match Packet::decode(bytes, FRAME_MAX) {
        Ok(Some(found)) => found,
        Ok(None) => return None,
        Err(_) => return unknown(reading, bytes),
    };
    let is_extension = (kind::TRANSFEREE..=kind::PASSWORDS).contains(&packet.kind);
    if !is_extension && !(kind::REQUEST..=kind::INFORM_AND_ACTIVATE).contains(&packet.kind) {
        return unknown(reading, bytes);
    }
    *reading = DecodeState::Messages;
    let class = match packet.kind {
        kind::PING | kind::CONTACT => Class::Ping,
        kind::REQUEST | kind::SYNC | kind::REVALIDATE => Class::Broadcast,
        kind::PROPOSAL | kind::ACK | kind::COMMIT | kind::INFORM if *up => Class::Broadcast,
        _ => Class::Sync,
    };
    if matches!(packet.kind, kind::COMMIT | kind::INFORM) {
        decoded.committed = decoded.committed.max(packet.zxid.0);
    }
    *up |= packet.kind == kind::UPTODATE;
    if packet.kind == kind::SNAP {
        *reading = DecodeState::Snapshot;
    }
    decoded.add(class, || describe_packet(&packet));
    Some(length)
}

fn describe_body(op: i32, body: &[u8]) -> Option<String> {
    let keeper = Call::decode(op, body, true).map(|call| describe_call(&call));
    keeper.or_else(|| Request::decode(op, body).ok().map(|request| describe_request(&request)))
}

fn describe_packet(packet: &Packet<'_>) -> String {
    let name = kind_name(packet.kind);
    let request = packet.data.and_then(|data| ForwardedRequest::decode(data).ok());
    match (packet.kind, request) {
        (kind::REQUEST, Some(forwarded)) => match describe_body(forwarded.op, forwarded.body) {
            Some(request) => format!("{name} {request}"),
            None => name.to_owned(),
        },
        (kind::PING | kind::CONTACT | kind::SYNC | kind::REVALIDATE | kind::UPTODATE | kind::PASSWORDS, _) => {
            name.to_owned()
        }
        (kind::NEWLEADER | kind::LEADERINFO | kind::FOLLOWERINFO | kind::OBSERVERINFO, _) => {
            format!("{name} epoch {}", packet.zxid.epoch())
        }
        _ => format!("{name} {}", zxid_text(packet.zxid)),
    }
}

fn client(bytes: &[u8], dir: usize, reading: &mut DecodeState, decoded: &mut Decoded) -> Option<usize> {
    let body = match frame(bytes) {
        Ok(body) => body?,
        Err(()) => return unknown(reading, bytes),
    };
    let length = 4 + body.len();
    if *reading == DecodeState::First {
        let is_wide = body.starts_with(&XID_64_VERSION.to_be_bytes());
        // Such a request has a byte after its version that its length does not count.
        let extra = usize::from(is_wide && dir == 0);
        let handshake = bytes.get(4 + extra..length + extra)?;
        *reading = if is_wide { DecodeState::WideMessages } else { DecodeState::Messages };
        decoded.add(Class::Client, || describe_handshake(handshake, dir));
        return Some(length + extra);
    }
    // Labels show the lower half of a 64-bit xid.
    let body = if *reading == DecodeState::WideMessages { body.get(4..).unwrap_or_default() } else { body };
    let mut r = Reader::new(body);
    if dir == 0 {
        let Ok(head) = RequestHeader::decode(&mut r) else { return unknown(reading, bytes) };
        if head.op == Opcode::Ping.code() {
            decoded.add(Class::Ping, || "ping".into());
        } else {
            decoded.add(Class::Client, || match describe_body(head.op, &body[RequestHeader::LEN..]) {
                Some(request) => format!("#{} {request}", head.xid),
                None => format!("#{} op {}", head.xid, head.op),
            });
        }
        return Some(length);
    }
    let Ok(head) = ReplyHeader::decode(&mut r) else { return unknown(reading, bytes) };
    let zxid = zxid_text(head.zxid);
    match head.xid {
        xid::PING => decoded.add(Class::Ping, || format!("pong {zxid}")),
        xid::EVENT => decoded.add(Class::Client, || match WatcherEvent::decode(&mut r) {
            Ok(event) => format!("WATCH {:?} {} {zxid}", event.kind, event.path),
            Err(_) => format!("WATCH {zxid}"),
        }),
        xid => decoded.add(Class::Client, || format!("reply #{xid} {zxid} {:?}", head.err)),
    }
    Some(length)
}

fn describe_handshake(body: &[u8], dir: usize) -> String {
    if dir == 0 {
        return match ConnectRequest::decode(body) {
            Ok(c) if c.session.0 != 0 => format!("CONNECT {} seen {}", c.session, zxid_text(c.last_zxid_seen)),
            _ => "CONNECT".into(),
        };
    }
    match ConnectResponse::decode(body) {
        Ok(c) if c.session.0 != 0 => format!("SESSION {}", c.session),
        _ => "EXPIRED".into(),
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::ids::Zxid;

    use super::*;

    fn packet(kind: i32, zxid: Zxid) -> Vec<u8> {
        let mut out = Vec::new();
        Packet::new(kind, zxid, None).encode(&mut out);
        out
    }
    const fn queued(bytes: usize) -> SendOutcome {
        SendOutcome::Queued { bytes, repeated: false, damaged: false }
    }
    fn take_facts(wire: &mut Wire) -> Vec<(Kind, i64, String)> {
        wire.take().into_iter().map(|f| (f.kind, f.numbers[0], f.text)).collect()
    }

    #[test]
    fn one_send_is_one_message_and_arrives_with_its_last_byte() {
        let mut wire = Wire::new(2);
        wire.opened(7, Port::Quorum, 1, 0);
        let bytes = [packet(kind::UPTODATE, Zxid::NONE), packet(kind::COMMIT, Zxid::new(1, 5))].concat();
        wire.sent(7, 1, &bytes, queued(bytes.len()));
        assert_eq!(take_facts(&mut wire), [(Kind::Sent, 0, "UPTODATE · COMMIT 1.5".into())]);
        wire.delivered(7, 1, bytes.len() - 1);
        assert!(!wire.has_news());
        wire.now = 20;
        wire.delivered(7, 1, 1);
        let facts = wire.take();
        assert_eq!((facts[0].kind, facts[0].who, facts[0].numbers[1]), (Kind::Received, Origin::Server(1), 20));
        assert_eq!(facts[0].numbers[2], Zxid::new(1, 5).0);
    }

    #[test]
    fn dropped_and_unqueued_messages_are_lost() {
        let mut wire = Wire::new(3);
        wire.opened(1, Port::Quorum, 0, 2);
        let ack = packet(kind::ACK, Zxid::new(2, 1));
        wire.sent(1, 0, &ack, queued(ack.len()));
        wire.sent(1, 0, &ack, queued(ack.len()));
        wire.sent(1, 0, &ack, SendOutcome::Lost);
        wire.cut(1, 0, ack.len());
        wire.delivered(1, 0, ack.len());
        wire.released(1);
        let kinds: Vec<(Kind, i64)> = take_facts(&mut wire).into_iter().map(|(k, n, _)| (k, n)).collect();
        let sent = [(Kind::Sent, 0), (Kind::Sent, 1), (Kind::Sent, 2)];
        assert_eq!(kinds, [&sent[..], &[(Kind::Lost, 2), (Kind::Lost, 1), (Kind::Received, 0)]].concat());
    }

    #[test]
    fn undecodable_data_is_labelled_with_its_length() {
        let mut wire = Wire::new(1);
        for (port, dir) in [(Port::Election, 0), (Port::Quorum, 0), (Port::Client, 1)] {
            wire.opened(9, port, 0, 0);
            wire.sent(9, dir, &[0xff; 40], queued(40));
            wire.sent(9, dir, &[7; 3], queued(3));
            let texts: Vec<String> = take_facts(&mut wire).into_iter().map(|t| t.2).collect();
            assert_eq!(texts, ["40 bytes", "3 bytes"], "{port:?}");
        }
    }
}
