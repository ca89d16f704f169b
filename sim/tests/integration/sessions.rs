//! Tests the session checks with scripted histories: a session with two connections (C10), throttled requests (error
//! -127) and early expiry (C6).

use bytes::Bytes;
use quorate_core::error::ErrorCode;
use quorate_core::event::{Event, Health, Role};
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::wire::client::{Request, Response};
use quorate_core::wire::records::op;
use quorate_core::wire::txn::{Txn, TxnHeader, encode_record};
use quorate_core::zab::payload_hash;
use quorate_sim::check::Checks;
use quorate_sim::model::Model;
use quorate_sim::spec::{At, FaultKind, FaultSpec, RunSpec};
use quorate_sim::{Check, Obs, Observation};

const SESSION: SessionId = SessionId(0x0100_0000_0000_0077);

/// A scripted history with one voter, which leads, and one session. It records the first violated invariant.
struct History {
    checks: Checks,
    tree: Model,
    time: i64,
    seq: u64,
    next: u32,
    /// The time of the most recent request, in ms.
    last_request_ms: i64,
    violated: Option<&'static str>,
}

fn set() -> Request<'static> {
    Request::SetData { path: Some("/".into()), data: Some(b"v"), version: -1 }
}
fn get() -> Request<'static> {
    Request::Exists { path: Some("/none".into()), watch: false }
}
fn z(counter: u32) -> Zxid {
    Zxid::new(1, counter)
}

impl History {
    fn new(change: impl FnOnce(&mut RunSpec)) -> Self {
        let mut spec = RunSpec::default();
        spec.topology.voters = 1;
        change(&mut spec);
        let tree = Model::new(false);
        let mut h =
            Self { checks: Checks::new(&spec), tree, time: 0, seq: 0, next: 1, last_request_ms: 0, violated: None };
        let (zxid, digest, health) = (Zxid::ZERO, h.tree.digest(), Health::Intact);
        h.event(Event::RoleChanged { role: Role::Recovering, epoch: 0 });
        h.event(Event::TreeReplaced { zxid, digest });
        h.event(Event::Recovered { last_logged: zxid, applied: zxid, accepted_epoch: 0, current_epoch: 0, health });
        h.event(Event::EpochAccepted(1));
        h.event(Event::EpochCurrent(1));
        h.event(Event::Established { epoch: 1, last_logged: zxid });
        h.commit(0, op::CREATE_SESSION, &Txn::CreateSession { timeout: 4000 });
        h.attach(1);
        h
    }
    /// Returns a history in which the session has moved to a second connection while the first one is still open.
    fn moved() -> Self {
        let mut h = Self::new(|_| {});
        h.observe(Obs::Left { conn: 1, client: 0 });
        h.attach(2);
        h
    }

    fn observe(&mut self, what: Obs<'_>) {
        self.seq += 1;
        if let Err(v) = self.checks.observe(&Observation { time_ms: self.time, seq: self.seq, what }) {
            self.violated.get_or_insert(v.invariant);
        }
    }
    fn event(&mut self, event: Event) {
        self.observe(Obs::Server { node: 0, event: &event });
    }
    fn commit(&mut self, cxid: i32, kind: i32, txn: &Txn<'_>) -> Zxid {
        let zxid = z(self.next);
        self.next += 1;
        let header = TxnHeader { session: SESSION, cxid, zxid, time: 5, kind };
        self.tree.apply(&header, txn).expect("a valid history");
        let mut record = Vec::new();
        encode_record(&header, txn, Some(self.tree.digest()), &mut record);
        let record = Bytes::from(record);
        let (hash, digest) = (payload_hash(&record), self.tree.digest());
        self.event(Event::Proposed { zxid, hash, record });
        self.event(Event::Logged { zxid, hash });
        self.event(Event::Durable(zxid));
        self.event(Event::Decided(zxid));
        self.event(Event::Applied { zxid, hash, digest, compared: true });
        zxid
    }
    fn commit_set(&mut self, cxid: i32) -> Zxid {
        self.commit(cxid, op::SET_DATA, &Txn::SetData { path: "/".into(), data: Some(b"v"), version: 1 })
    }
    fn attach(&mut self, conn: u64) {
        let (client, node, session, timeout_ms, seen) = (0, 0, SESSION, 4000, Zxid::ZERO);
        let (fresh, address, read_only) = (conn == 1, "10.0.0.9", false);
        self.observe(Obs::Attached { conn, client, node, session, timeout_ms, fresh, seen, address, read_only });
    }
    fn request(&mut self, conn: u64, xid: i32, request: &Request<'_>) {
        self.last_request_ms = self.time;
        self.observe(Obs::Asked { conn, client: 0, session: SESSION, xid, request });
    }
    fn reply(&mut self, conn: u64, xid: i32, request: &Request<'_>, zxid: Zxid, err: ErrorCode) {
        let (client, session, bytes, asked_ms, asked_seq) = (0, SESSION, None, self.last_request_ms, 0);
        let body: Option<&Response<'_>> = None;
        self.observe(Obs::Replied { conn, client, session, xid, request, zxid, err, body, bytes, asked_ms, asked_seq });
    }
    #[track_caller]
    fn assert_violation(&self, violated: Option<&str>) {
        assert_eq!(self.violated, violated);
    }
}

#[test]
fn c10_write_on_an_abandoned_connection() {
    let mut h = History::moved();
    h.request(1, 5, &set());
    h.commit(5, op::ERROR, &Txn::Error(ErrorCode::SessionMoved));
    h.assert_violation(None);

    let mut h = History::moved();
    h.request(1, 5, &set());
    h.commit_set(5);
    h.assert_violation(Some("C10"));

    for err in [ErrorCode::SessionMoved, ErrorCode::Ok] {
        let mut h = History::moved();
        h.request(1, 5, &set());
        h.reply(1, 5, &set(), z(1), err);
        h.assert_violation(Some("C10"));
    }

    let mut h = History::new(|_| {});
    h.observe(Obs::Left { conn: 1, client: 0 });
    h.request(1, 5, &set());
    h.commit_set(5);
    h.assert_violation(None);
}

#[test]
fn c3_zxids_never_decrease_on_one_connection() {
    let mut h = History::moved();
    h.request(2, 2, &get());
    h.reply(2, 2, &get(), z(1), ErrorCode::NoNode);
    let later = h.commit(0, op::ERROR, &Txn::Error(ErrorCode::SessionMoved));
    h.request(2, 3, &get());
    h.reply(2, 3, &get(), later, ErrorCode::NoNode);
    h.request(1, 4, &get());
    h.reply(1, 4, &get(), z(1), ErrorCode::NoNode);
    h.assert_violation(None);
    h.request(2, 5, &get());
    h.reply(2, 5, &get(), z(1), ErrorCode::NoNode);
    h.assert_violation(Some("C3"));
}

#[test]
fn throttled_request_must_have_waited_and_must_not_commit() {
    let throttled = || History::new(|spec| (spec.limits.requests, spec.limits.request_wait_ms) = (1, 100));
    let mut h = throttled();
    h.request(1, 1, &set());
    h.time = 200;
    h.reply(1, 1, &set(), z(1), ErrorCode::ThrottledOp);
    h.assert_violation(None);
    h.commit_set(1);
    h.assert_violation(Some("C2"));

    let mut h = throttled();
    h.request(1, 1, &set());
    h.time = 20;
    h.reply(1, 1, &set(), z(1), ErrorCode::ThrottledOp);
    h.assert_violation(Some("C3"));

    let mut h = throttled();
    h.request(1, 1, &Request::CloseSession);
    h.time = 200;
    h.reply(1, 1, &Request::CloseSession, z(1), ErrorCode::ThrottledOp);
    h.assert_violation(Some("C3"));

    let mut h = History::new(|_| {});
    h.request(1, 1, &set());
    h.time = 200;
    h.reply(1, 1, &set(), z(1), ErrorCode::ThrottledOp);
    h.assert_violation(Some("C3"));
}

#[test]
fn c6_expiry_is_exact_unless_a_clock_drifts() {
    let expire = |ms, drifts| {
        let mut h = History::new(|_| {});
        if drifts {
            let fault = FaultSpec::new(1, At::Us { us: 0 }, FaultKind::ClockDrift);
            h.observe(Obs::Fault(&fault));
        }
        h.time = ms;
        h.event(Event::SessionExpired { session: SESSION, idle_ms: 4000, timeout_ms: 4000 });
        h.violated
    };
    assert_eq!((expire(3990, false), expire(3999, false)), (Some("C6"), None));
    assert_eq!(expire(2990, true), None, "the protocol monitor judges this by the leader's own clock");

    // A request that the server has answered extends the session from the time at which it was sent.
    let mut h = History::new(|_| {});
    h.time = 3000;
    h.request(1, 1, &get());
    h.reply(1, 1, &get(), z(1), ErrorCode::NoNode);
    h.time = 6900;
    h.event(Event::SessionExpired { session: SESSION, idle_ms: 4000, timeout_ms: 4000 });
    h.assert_violation(Some("C6"));
}
