//! Replays a story with one Quorate server in place of a recorded server, in all the roles that the recorded server
//! had.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::config::Ensemble;
use quorate_core::event::{Port, Role};
use quorate_core::ids::{LinkId, Now, Sid, Zxid};
use quorate_core::memory::MemoryDisk;
use quorate_core::wire::client::Request;
use quorate_core::wire::packet::{ForwardedRequest, Packet, kind};
use quorate_core::wire::records::op;
use quorate_core::wire::txn::{Txn, decode_record};

use crate::quorum_replay::capture::{Fact, Message, Process};
use crate::quorum_replay::clients::Clients;
use crate::quorum_replay::differences::{self, DIFFERENCES, Difference, Expected};
use crate::quorum_replay::server::{Dial, Server};
use crate::quorum_replay::shown;
use crate::quorum_replay::story::Step;
use crate::quorum_replay::voters::{self, Voters};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Side {
    Leader,
    Learner,
}

/// What the replays have covered.
#[derive(Default)]
pub(crate) struct Coverage {
    /// The number of recorded packets that were checked, by capture, replaced server, its side, and the server at the
    /// other end.
    pub(crate) ends: BTreeMap<(String, i64, Side, i64), usize>,
    /// The differences that occurred, as (row in the table, step, server).
    pub(crate) differences: BTreeSet<(usize, String, i64)>,
}

/// Replays `story`, and panics as soon as Quorate behaves differently from recorded server `me`.
pub(crate) fn replay(story: &[Step], me: i64, coverage: &mut Coverage) {
    let (mut running, mut killed): (Option<Run<'_>>, Option<Server>) = (None, None);
    for step in story {
        if let Some(run) = &mut running {
            run.begin(step, coverage);
        }
        for (at, fact) in step.facts.iter().enumerate() {
            match (fact, &mut running) {
                (Fact::Process(sid, Process::Start(members)), None) if *sid == me => {
                    let now = Now { mono_ms: 1_000_000, wall_ms: 1_797_880_000_000 };
                    running = Some(Run::new(me, step, Server::start(me, members.clone(), MemoryDisk::new(), now)));
                }
                (Fact::Process(sid, Process::Restart), None) if *sid == me => {
                    let Server { members, disk, now, .. } =
                        killed.take().expect("a restarted server was killed before");
                    running = Some(Run::new(me, step, Server::start(me, members, disk, now)));
                }
                (Fact::Process(sid, Process::Kill), Some(run)) if *sid == me => {
                    run.assert_no_extra_packets();
                    killed = running.take().map(|run| run.server);
                }
                (_, Some(run)) => run.replay_fact(fact, &step.facts[at + 1..], coverage),
                (Fact::Packet(m) | Fact::Notification(m), None) => {
                    assert_ne!(m.from, me, "{}: the story has not started this server", step.name);
                }
                (_, None) => {}
            }
        }
        if let Some(run) = &mut running {
            run.end();
        }
    }
}

/// One run of the Quorate server, from its start until it is killed.
struct Run<'a> {
    me: i64,
    step: &'a Step,
    server: Server,
    voters: Voters,
    clients: Clients,
    /// The quorum connections by remote server, with the side that the Quorate server is on.
    links: BTreeMap<i64, (LinkId, Side)>,
    /// The formatted proposals of the story so far.
    proposals: BTreeMap<Zxid, String>,
    /// The configurations that the story has proposed, by zxid.
    proposed: BTreeMap<Zxid, String>,
    /// The configuration that this server was last told to activate, or told others to activate.
    active: Option<String>,
    /// The ACKs that the Quorate server has received, as (zxid, learner).
    acks: BTreeSet<(Zxid, i64)>,
}

impl<'a> Run<'a> {
    fn new(me: i64, step: &'a Step, server: Server) -> Self {
        let (voters, clients, links, proposals, proposed, acks) = Default::default();
        Self { me, step, server, voters, clients, links, proposals, proposed, active: None, acks }
    }

    fn at(&self) -> String {
        format!("{}, server {}", self.step.name, self.me)
    }

    fn begin(&mut self, step: &'a Step, coverage: &mut Coverage) {
        self.step = step;
        self.links.keys().for_each(|other| self.count(*other, 0, coverage));
    }

    fn count(&self, other: i64, packets: usize, coverage: &mut Coverage) {
        if self.step.recorded {
            *coverage.ends.entry((self.step.name.clone(), self.me, self.links[&other].1, other)).or_default() +=
                packets;
        }
    }

    fn replay_fact(&mut self, fact: &Fact, later: &[Fact], coverage: &mut Coverage) {
        let me = self.me;
        if let Fact::Packet(m) = fact {
            self.note(m);
        }
        match fact {
            Fact::Process(sid, Process::Freeze) if *sid == me => self.server.freeze(),
            Fact::Process(sid, Process::Thaw) if *sid == me => self.server.thaw(),
            Fact::Process(sid, Process::Kill) => self.voters.disconnect(&mut self.server, *sid),
            Fact::Notification(m) if m.to == me => self.deliver_notification(m, coverage),
            Fact::Notification(m) if m.from == me => self.check_notification(m, later, coverage),
            Fact::Packet(m) if m.to == me => self.deliver_packet(m),
            Fact::Packet(m) if m.from == me => self.check_packet(m, coverage),
            Fact::Snapshot(m) if m.to == me => self.server.bytes(self.links[&m.from].0, &m.bytes),
            Fact::Close { from, to } if *to == me => {
                let link = self.remove_link(*from);
                self.server.closed(link);
            }
            Fact::Close { from, to } if *from == me => {
                let link = self.remove_link(*to);
                assert!(!self.server.is_open(link), "{}: the connection to {to} is still open", self.at());
            }
            _ => {}
        }
    }

    /// Records the proposals and configurations from which later expectations are built.
    fn note(&mut self, m: &Message) {
        let packet = m.packet();
        let data = packet.data.unwrap_or_default();
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        match packet.kind {
            kind::PROPOSAL => {
                self.proposals.insert(packet.zxid, shown::packet(&packet));
                if let Ok((_, Txn::SetData { data: Some(members), .. }, _)) = decode_record(data) {
                    self.proposed.insert(packet.zxid, text(members));
                }
            }
            _ if m.from != self.me && m.to != self.me => {}
            kind::NEWLEADER => self.active = Some(text(data)),
            kind::COMMIT_AND_ACTIVATE | kind::INFORM_AND_ACTIVATE => {
                self.active = Some(self.proposed[&packet.zxid].clone());
            }
            _ => {}
        }
    }

    fn deliver_notification(&mut self, m: &Message, coverage: &mut Coverage) {
        self.voters.deliver(&mut self.server, m);
        let notification = voters::decode(&m.bytes[4..]);
        let line = format!("told of other members: {}", shown::notification(&notification));
        if notification.config != Some(self.server.members.as_bytes())
            && let Some(Difference { expected: Expected::AsksAgain, .. }) = self.difference(&line, coverage)
        {
            assert!(
                self.voters.is_asked_again(&mut self.server, m.from),
                "{}: the server did not repeat its notification",
                self.at()
            );
            self.voters.deliver(&mut self.server, m);
        }
    }

    /// Checks the last notification to each server in a step. The number of notifications depends on timing.
    fn check_notification(&mut self, m: &Message, later: &[Fact], coverage: &mut Coverage) {
        if later.iter().any(|fact| matches!(fact, Fact::Notification(n) if (n.from, n.to) == (m.from, m.to))) {
            return;
        }
        for line in self.expected_lines(shown::notification(&voters::decode(&m.bytes[4..])), coverage) {
            let actual = self.voters.last_notification(&mut self.server, m.to).cloned();
            assert_eq!(actual, Some(line), "{} to {}", self.at(), m.to);
        }
    }

    fn deliver_packet(&mut self, m: &Message) {
        if matches!(m.packet().kind, kind::FOLLOWERINFO | kind::OBSERVERINFO) {
            let leads = self.server.wait_until(|server| server.peer.role() == Role::Leading);
            assert!(leads, "{}: the server is not the leader", self.at());
            self.links.insert(m.from, (self.server.accept(Port::Quorum), Side::Leader));
        }
        if let Packet { kind: kind::ACK, zxid, .. } = m.packet()
            && zxid.counter() > 0
        {
            let early = self.server.peer.applied_zxid() >= zxid && !self.has_majorities(zxid);
            assert!(!early, "{}: the server committed {zxid} before the ACK of {}", self.at(), m.from);
            self.acks.insert((zxid, m.from));
        }
        let mut bytes = m.bytes.clone();
        self.clients.put_actual_ids(&mut bytes);
        self.server.bytes(self.links[&m.from].0, &bytes);
    }

    /// Returns whether a majority has acknowledged `zxid`, in both the active configuration and the last one proposed
    /// up to `zxid`.
    fn has_majorities(&self, zxid: Zxid) -> bool {
        let proposed = self.proposed.range(..=zxid).next_back().map(|(_, text)| text);
        self.active.iter().chain(proposed).all(|text| {
            let members = Ensemble::read(text).expect("server lines");
            let have = members.voters().filter(|m| m.sid.0 == self.me || self.acks.contains(&(zxid, m.sid.0)));
            2 * have.count() > members.voters().count()
        })
    }

    /// Checks that Quorate sends the recorded packet. If the capture lacks the packet's cause, such as a client
    /// request, this supplies it first.
    fn check_packet(&mut self, m: &Message, coverage: &mut Coverage) {
        let packet = m.packet();
        let data = packet.data.unwrap_or_default();
        match packet.kind {
            kind::PING => return,
            kind::FOLLOWERINFO | kind::OBSERVERINFO => self.accept_learner_connection(m.to),
            kind::REQUEST => {
                self.clients.send_request(&mut self.server, &ForwardedRequest::decode(data).expect("a request"))
            }
            kind::PROPOSAL if packet.zxid > self.server.peer.logged_zxid() => self.trigger_transaction(data),
            _ => {}
        }
        for line in self.expected_lines(shown::packet(&packet), coverage) {
            assert_eq!(self.next_to(m.to), Some(line), "{} to {}", self.at(), m.to);
        }
        self.count(m.to, 1, coverage);
    }

    fn accept_learner_connection(&mut self, leader: i64) {
        let is_quorum_dial = |dial: &Dial| dial.port == Port::Quorum;
        self.server.wait_until(|server| server.dials.iter().any(is_quorum_dial));
        let dial = self
            .server
            .take_dial(is_quorum_dial)
            .unwrap_or_else(|| panic!("{}: the server did not connect to a leader", self.at()));
        let members = Ensemble::read(self.active.as_ref().unwrap_or(&self.server.members)).expect("server lines");
        assert_eq!(
            Some(&dial.address),
            members.member(Sid(leader)).map(|m| &m.quorum),
            "{}: wrong leader address",
            self.at()
        );
        self.links.insert(leader, (self.server.opened(dial.link, Port::Quorum), Side::Learner));
    }

    /// Makes the Quorate leader propose this transaction, through the server that owns its session. A session expiry is
    /// replayed as a close, which produces the same transaction.
    fn trigger_transaction(&mut self, record: &[u8]) {
        let (header, txn, _) = decode_record(record).expect("a transaction");
        let (op, body) = match txn {
            Txn::CreateSession { timeout } => (op::CREATE_SESSION, timeout.to_be_bytes().to_vec()),
            Txn::CloseSession { .. } => (op::CLOSE_SESSION, Vec::new()),
            // The transaction is a reconfig, or the error for a concurrent second one.
            _ => {
                let text = |key: &str| self.step.stage["reconfig"][key].as_str().map(Into::into);
                let (joining, leaving, new_members) = (text("joining"), text("leaving"), text("newMembers"));
                let mut body = Vec::new();
                Request::Reconfig { joining, leaving, new_members, config_id: -1 }.encode_body(&mut body);
                (op::RECONFIG, body)
            }
        };
        let request = ForwardedRequest { session: header.session, cxid: header.cxid, op, body: &body };
        let owner = header.session.server_byte();
        let forwards = |fact: &Fact| matches!(fact, Fact::Packet(m) if m.packet().kind == kind::REQUEST);
        assert!(
            !self.step.facts.iter().any(forwards),
            "{}: the server proposed nothing for a recorded REQUEST",
            self.at()
        );
        if owner == self.me {
            self.clients.send_request(&mut self.server, &request);
        } else {
            let mut data = Vec::new();
            request.encode(&mut data);
            self.deliver_packet(&Message::of(owner, self.me, &Packet::new(kind::REQUEST, Zxid::NONE, Some(&data))));
        }
    }

    fn difference(&self, line: &str, coverage: &mut Coverage) -> Option<&'static Difference> {
        let row = differences::row(&self.step.name, self.me, line)?;
        coverage.differences.insert((row, self.step.name.clone(), self.me));
        Some(&DIFFERENCES[row])
    }

    /// Returns the lines that Quorate must send in place of this recorded line.
    fn expected_lines(&self, line: String, coverage: &mut Coverage) -> Vec<String> {
        let Some(difference) = self.difference(&line, coverage) else { return vec![line] };
        match difference.expected {
            Expected::AsksAgain => vec![line],
            Expected::Marked => vec![line + shown::MARKER],
            Expected::Prefix(actual) => vec![line.replacen(difference.recorded, actual, 1)],
            Expected::WholeHistory(end) => {
                let all =
                    self.proposals.iter().flat_map(|(zxid, line)| [line.clone(), format!("COMMIT {:#x}", zxid.0)]);
                std::iter::once(format!("DIFF {end:#x}")).chain(all).collect()
            }
        }
    }

    /// Takes the next packet, other than a PING, that Quorate has sent to server `to`.
    fn next_to(&mut self, to: i64) -> Option<String> {
        let sent = self.server.sent(self.links[&to].0);
        while !sent.is_empty() {
            let (packet, used) = Packet::decode(sent, 1 << 20).expect("a valid packet").expect("a complete packet");
            if matches!(packet.kind, kind::PROPOSAL | kind::REQUEST) {
                self.clients.learn_session_id(packet.data.unwrap_or_default());
            }
            let mut m = Message { from: self.me, to, bytes: sent.drain(..used).collect() };
            self.clients.put_recorded_ids(&mut m.bytes);
            if m.packet().kind != kind::PING {
                return Some(shown::packet(&m.packet()));
            }
        }
        None
    }

    fn remove_link(&mut self, other: i64) -> LinkId {
        assert_eq!(self.next_to(other), None, "{} to {other}: sent more than was recorded", self.at());
        self.links.remove(&other).expect("a connection").0
    }

    fn assert_no_extra_packets(&mut self) {
        for (other, (link, _)) in self.links.clone() {
            assert_eq!(self.next_to(other), None, "{} to {other}: sent more than was recorded", self.at());
            assert!(self.server.is_open(link), "{}: the server closed its connection to {other}", self.at());
        }
    }

    /// Checks that Quorate ends the step in the same state as the recorded server.
    fn end(&mut self) {
        self.assert_no_extra_packets();
        let (at, stage) = (self.at(), &self.step.stage);
        let mode = &stage["modes"][self.me.to_string()];
        if let Some(mode) = mode.as_object().and_then(|by_port| by_port.values().next()) {
            assert_eq!(mode, self.server.peer.role().name(), "{at}");
            assert!(self.server.peer.serving(), "{at}: the server is not serving clients");
        } else if !mode.is_null() {
            assert_eq!(mode, "running, no client port answers", "{at}");
            assert!(
                !self.server.wait_until(|server| server.peer.role() != Role::Looking),
                "{at}: the server should still be LOOKING"
            );
        }
        assert_eq!(Some(&self.server.members), self.active.as_ref(), "{at}: wrong active configuration");
        let answers = self.clients.answers(&mut self.server);
        if !answers.is_empty() {
            let recorded = ["err", "first", "second"].into_iter().filter_map(|key| stage["reconfig"].get(key));
            assert_eq!(
                answers,
                recorded.map(|code| code.as_i64()).collect::<Vec<_>>(),
                "{at}: wrong responses to reconfig requests"
            );
        }
        self.server.peer.assert_invariants();
    }
}
