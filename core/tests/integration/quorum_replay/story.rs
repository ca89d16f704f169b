//! The stories of the three recorded ensembles. A story lists the captures in order, the actions on the server
//! processes, and reconstructions of what happened between the captures.

use quorate_core::ids::{SessionId, Sid, Zxid};
use quorate_core::wire::packet::{Packet, activation, kind};
use quorate_core::wire::records::op;
use quorate_core::wire::txn::{Txn, TxnDigest, TxnHeader, encode_record};
use serde_json::Value;

use crate::quorum_replay::capture::Process::{Freeze, Kill, Restart, Start, Thaw};
use crate::quorum_replay::capture::{self, Fact, Message, Process};

/// A capture, or the reconstructed traffic between two captures.
pub(crate) struct Step {
    pub(crate) name: String,
    pub(crate) recorded: bool,
    /// The entry in `files.json`, with the requested reconfiguration and the roles afterwards.
    pub(crate) stage: Value,
    pub(crate) facts: Vec<Fact>,
}

/// Returns the story of captures 01 to 14.
pub(crate) fn all_kinds_of_changes() -> Vec<Step> {
    let three = Roles { leader: 3, followers: &[1, 2], observers: &[] };
    let four = Roles { followers: &[1, 2, 4], ..three };
    let second = Roles { leader: 2, followers: &[3, 4], observers: &[] };
    vec![
        cold_start(RECORDED_PORTS),
        three.sessions(0x1_0000_0001, &[0x100_000b_597e_0000, 0x200_000b_4685_0000, 0x300_000b_46e1_0000]),
        captured("02-joiner-starts", &[(0, 4, Start(lines(RECORDED_PORTS, &[1, 2, 3, 4])))]),
        four.sessions(0x1_0000_0004, &[0x400_000b_6d30_0000]),
        captured("03-add-participant", &[]),
        captured("04-restart-joiner", &[(434, 4, Kill), (3000, 4, Restart)]),
        four.sessions(0x1_0000_0007, &[0x400_000b_90a2_0000]),
        captured("05-participant-to-observer", &[]),
        Roles { observers: &[4], ..three }.sessions(0x1_0000_000a, &[unnamed(4, 1)]),
        captured("06-observer-to-participant", &[]),
        four.sessions(0x1_0000_000d, &[unnamed(4, 2)]),
        captured("07-client-port", &[]),
        four.sessions(0x1_0000_0010, &[unnamed(1, 1)]),
        captured("08-election-port", &[]),
        captured("09-quorum-port-of-follower", &[]),
        captured("10-remove-follower", &[]),
        // A removed server that restarts exits before it sends anything. That is server 1 here and server 2 in the last
        // step.
        captured("11-restart-removed", &[(399, 1, Kill)]),
        captured("12-quorum-port-of-leader", &[]),
        second.sessions(0x2_0000_0001, &[unnamed(2, 1), unnamed(3, 1), unnamed(4, 3)]),
        captured("13-remove-leader", &[]),
        captured(
            "14-restart-all",
            &[(335, 2, Kill), (704, 3, Kill), (1000, 4, Kill), (4000, 3, Restart), (4000, 4, Restart)],
        ),
    ]
}

/// Returns the story of captures 15 to 18.
pub(crate) fn pending_reconfigs() -> Vec<Step> {
    let roles = Roles { leader: 3, followers: &[1, 2], observers: &[] };
    vec![
        cold_start(323),
        roles.sessions(0x1_0000_0001, &[0x300_000f_dc15_0000, 0x300_000f_dc15_0001]),
        captured("15-pending", &[(0, 1, Freeze), (0, 2, Freeze)]),
        captured("16-resumed", &[(0, 1, Thaw), (0, 2, Thaw)]),
        roles.sessions(0x1_0000_0005, &[0x300_000f_dc15_0002]),
        captured("17-leader-dies", &[(0, 1, Freeze), (0, 2, Freeze), (724, 3, Kill), (730, 1, Thaw), (730, 2, Thaw)]),
        captured("18-leader-returns", &[(3200, 3, Restart)]),
    ]
}

/// Returns the story of capture 19. Server 4 used to be a member and has since lost its disk.
pub(crate) fn joiner_that_knows_the_leader_only() -> Vec<Step> {
    let roles = Roles { leader: 3, followers: &[1, 2], observers: &[] };
    let (first, second) = (0x300_0011_c69f_0000, 0x300_0011_c69f_0001);
    vec![
        cold_start(324),
        roles.sessions(0x1_0000_0001, &[first]),
        roles.reconfig(0x1_0000_0002, first, "joiner-alone-reconfig"),
        roles.sessions(0x1_0000_0003, &[second]),
        roles.reconfig(0x1_0000_0004, second, "out"),
        captured("19-joiner-with-leader-only", &[(4000, 4, Start(lines(324, &[3, 4])))]),
    ]
}

/// The first three digits of all ports in the one ensemble whose start was recorded.
const RECORDED_PORTS: u32 = 321;

fn lines(ports: u32, sids: &[i64]) -> String {
    let line = |n| format!("server.{n}=127.0.0.1:{ports}1{n}:{ports}2{n}:participant;127.0.0.1:{ports}3{n}");
    sids.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Returns a session id on `server` that occurs in no captured transaction.
const fn unnamed(server: i64, n: i64) -> i64 {
    (server << 56) | 0x7777_0000 | n
}

/// Returns the step for a capture. `actions` lists the process actions during it, as (time in ms, server, action).
fn captured(name: &str, actions: &[(u32, i64, Process)]) -> Step {
    let actions = actions.iter().map(|(ms, sid, what)| (f64::from(*ms), Fact::Process(*sid, what.clone())));
    let mut facts: Vec<_> = actions.chain(capture::facts(name)).collect();
    facts.sort_by(|a, b| a.0.total_cmp(&b.0));
    let stage = capture::stage("capture", &format!("{name}.json"));
    Step { name: name.to_owned(), recorded: true, stage, facts: facts.into_iter().map(|(_, fact)| fact).collect() }
}

/// Returns the first step of an ensemble. The other ensembles reuse the first one's capture, with their own ports.
fn cold_start(ports: u32) -> Step {
    let start = |ms, sid| (ms, sid, Start(lines(ports, &[1, 2, 3])));
    let mut step = captured("01-cold-start", &[start(0, 2), start(0, 3), start(13_000, 1)]);
    step.recorded = ports == RECORDED_PORTS;
    for fact in &mut step.facts {
        if let Fact::Notification(m) | Fact::Packet(m) | Fact::Snapshot(m) = fact {
            capture::replace(&mut m.bytes, format!(":{RECORDED_PORTS}").as_bytes(), format!(":{ports}").as_bytes());
        }
    }
    step
}

/// The servers that take part in transactions that were not recorded.
#[derive(Clone, Copy)]
struct Roles {
    leader: i64,
    followers: &'static [i64],
    observers: &'static [i64],
}

impl Roles {
    /// Returns a step that creates these sessions, starting at zxid `first`.
    fn sessions(self, first: i64, sessions: &[i64]) -> Step {
        let txn = Txn::CreateSession { timeout: 20_000 };
        let begins = |(session, zxid): (&i64, i64)| self.broadcast(Zxid(zxid), *session, op::CREATE_SESSION, &txn);
        let facts = sessions.iter().zip(first..).flat_map(begins).collect();
        Step { name: format!("sessions from {first:#x} on"), recorded: false, stage: Value::Null, facts }
    }

    /// Returns a step with the reconfiguration of stage `name` in `files.json`.
    fn reconfig(self, zxid: i64, session: i64, name: &str) -> Step {
        assert!(self.observers.is_empty(), "reconstructing INFORMANDACTIVATE is not supported");
        let stage = capture::stage("stage", name);
        let data = stage["reconfig"]["config"].as_str().map(str::as_bytes);
        let txn = Txn::SetData { path: "/zookeeper/config".into(), data, version: -1 };
        let facts = self.broadcast(Zxid(zxid), session, op::RECONFIG, &txn);
        Step { name: name.to_owned(), recorded: false, stage, facts }
    }

    fn broadcast(self, zxid: Zxid, session: i64, op: i32, txn: &Txn<'_>) -> Vec<Fact> {
        let header = TxnHeader { session: SessionId(session), cxid: 0, zxid, time: 0, kind: op };
        let mut record = Vec::new();
        encode_record(&header, txn, Some(TxnDigest::INITIAL), &mut record);
        let same_leader = activation(Sid(self.leader), &[]);
        let commit = match op {
            op::RECONFIG => Packet::new(kind::COMMIT_AND_ACTIVATE, zxid, Some(&same_leader)),
            _ => Packet::new(kind::COMMIT, zxid, None),
        };
        let send_to = |learners: &[i64], packet: Packet<'_>| -> Vec<Message> {
            learners.iter().map(|to| Message::of(self.leader, *to, &packet)).collect()
        };
        let ack = Packet::new(kind::ACK, zxid, None);
        let rounds = [
            send_to(self.followers, Packet::new(kind::PROPOSAL, zxid, Some(&record))),
            self.followers.iter().map(|from| Message::of(*from, self.leader, &ack)).collect(),
            send_to(self.followers, commit),
            send_to(self.observers, Packet::new(kind::INFORM, zxid, Some(&record))),
        ];
        rounds.into_iter().flatten().map(Fact::Packet).collect()
    }
}
