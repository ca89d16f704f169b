//! Tests preparing requests while others are in flight. Pipelined requests must produce the same transactions and tree
//! digests as requests applied one at a time.

use std::collections::VecDeque;

use quickcheck::{Arbitrary, Gen, QuickCheck};
use quorate_core::config::{Features, PeerConfig};
use quorate_core::error::ErrorCode;
use quorate_core::ids::{Now, SessionId, Sid, Zxid};
use quorate_core::request::prepare::{Incoming, Outcome, Preparer};
use quorate_core::session::{Origin, SessionTracker};
use quorate_core::tree::{Applied, DataTree};
use quorate_core::wire::client::{Create, Request};
use quorate_core::wire::packet::{ForwardedRequest, Packet};
use quorate_core::wire::records::{Acl, Id, op, perm};
use quorate_core::wire::txn::{CreateMode, SubTxn, Txn, decode_record};
use serde_json::Value;

const A: SessionId = SessionId(0x0100_0000_0000_0001);
const B: SessionId = SessionId(0x0200_0000_0000_0001);
const HERE: Origin = Origin::Local;
const ONE: Origin = Origin::Learner(Sid(2));
const TWO: Origin = Origin::Learner(Sid(3));

/// A test leader that applies its transactions only when the test tells it to.
struct Leader {
    tree: DataTree,
    prepare: Preparer,
    tracker: SessionTracker,
    zxid: Zxid,
    wall_ms: i64,
    in_flight: VecDeque<Vec<u8>>,
    digests: bool,
}

impl Leader {
    fn new(cfg: &PeerConfig) -> Self {
        let tree = DataTree::new(cfg.seed, cfg.features.extended_types);
        let (prepare, tracker) = (Preparer::new(cfg, &tree), SessionTracker::new(1000));
        let (zxid, in_flight, digests) = (Zxid::ZERO, VecDeque::new(), cfg.features.tree_digest);
        let mut leader = Self { tree, prepare, tracker, zxid, wall_ms: 1000, in_flight, digests };
        for (session, origin) in [(A, HERE), (B, ONE)] {
            leader.submit(origin, session, &Request::CreateSession { timeout: 4000 }).expect("a new session");
        }
        leader.apply_all();
        leader
    }

    fn submit_as(
        &mut self,
        ids: &[Id<'static>],
        origin: Origin,
        session: SessionId,
        request: &Request<'_>,
    ) -> Result<Vec<u8>, Outcome> {
        let mut body = Vec::new();
        request.encode_body(&mut body);
        self.wall_ms += 7;
        self.order(&Incoming { session, cxid: 5, op: request.op(), body: &body, ids, origin })
    }

    /// Prepares a request with any body, and returns its record, which is then in flight.
    fn order(&mut self, incoming: &Incoming<'_>) -> Result<Vec<u8>, Outcome> {
        let now = Now { mono_ms: self.wall_ms, wall_ms: self.wall_ms };
        let mut record = Vec::new();
        let zxid = self.zxid.next();
        match self.prepare.prepare(incoming, zxid, now, &self.tree, &mut self.tracker, &mut record) {
            Outcome::Txn => {
                self.zxid = zxid;
                self.in_flight.push_back(record.clone());
                Ok(record)
            }
            other => {
                assert!(record.is_empty());
                Err(other)
            }
        }
    }

    fn submit(&mut self, origin: Origin, session: SessionId, request: &Request<'_>) -> Result<Vec<u8>, Outcome> {
        self.submit_as(&[Id::new("ip", "127.0.0.1")], origin, session, request)
    }

    /// Submits a write of session A and returns its error code, or `Ok` if it succeeded.
    fn err(&mut self, request: &Request<'_>) -> ErrorCode {
        let record = self.submit(HERE, A, request).expect("a transaction");
        match decode_record(&record).expect("a record").1 {
            Txn::Error(code) => code,
            _ => ErrorCode::Ok,
        }
    }

    fn apply_one(&mut self) -> bool {
        let Some(record) = self.in_flight.pop_front() else { return false };
        let (header, txn, digest) = decode_record(&record).expect("a prepared record must decode");
        self.tree.apply(&header, &txn, &mut Applied::default());
        match digest {
            Some(digest) => assert_eq!(digest.digest, self.tree.digest(), "digest after {txn:?}"),
            None => {
                assert!(!self.digests || matches!(txn, Txn::Error(_)), "only error transactions may lack a tree digest")
            }
        }
        self.prepare.applied(header.zxid, &self.tree);
        if let Txn::CloseSession { .. } = txn {
            self.tracker.remove(header.time, header.session);
        }
        true
    }

    fn apply_all(&mut self) {
        while self.apply_one() {}
    }
}

fn create<'a>(path: &'a str, flags: i32) -> Request<'a> {
    create_with(op::CREATE2, path, flags, -1, vec![Acl::world(perm::ALL)])
}
fn create_with<'a>(op: i32, path: &'a str, flags: i32, ttl: i64, acl: Vec<Acl<'a>>) -> Request<'a> {
    Request::Create(Create { op, path: Some(path.into()), data: Some(b"d"), acl: Some(acl), flags, ttl })
}
fn set<'a>(path: &'a str, version: i32) -> Request<'a> {
    Request::SetData { path: Some(path.into()), data: Some(b"new"), version }
}
fn delete(path: &str, version: i32) -> Request<'_> {
    Request::Delete { path: Some(path.into()), version }
}
fn parts(record: &[u8]) -> Vec<SubTxn<'_>> {
    match decode_record(record).expect("a record").1 {
        Txn::Multi(parts) => parts,
        other => panic!("expected a multi, got {other:?}"),
    }
}

// ----- requests see the transactions in flight -----

#[test]
fn writes_see_earlier_writes_in_flight() {
    let mut leader = Leader::new(&PeerConfig::default());
    assert_eq!(leader.err(&create("/a", 0)), ErrorCode::Ok);
    assert_eq!(leader.err(&create("/a", 0)), ErrorCode::NodeExists);
    assert_eq!(leader.err(&set("/a", 0)), ErrorCode::Ok);
    assert_eq!(leader.err(&set("/a", 0)), ErrorCode::BadVersion);
    assert_eq!(leader.err(&create("/a/b", 0)), ErrorCode::Ok);
    assert_eq!(leader.err(&delete("/a", 1)), ErrorCode::NotEmpty);
    assert_eq!(leader.err(&delete("/a/b", -1)), ErrorCode::Ok);
    assert_eq!(leader.err(&delete("/a", 1)), ErrorCode::Ok);
    assert_eq!(leader.err(&set("/a", -1)), ErrorCode::NoNode);
    leader.apply_all();
    assert!(leader.tree.node("/a").is_none());
}

#[test]
fn an_ephemeral_in_flight_is_deleted_by_the_close_of_its_session() {
    // ZOOKEEPER-3145
    let mut leader = Leader::new(&PeerConfig::default());
    for path in ["/kept", "/gone", "/late"] {
        leader.submit(HERE, A, &create(path, 1)).expect("a transaction");
        if path != "/late" {
            leader.apply_all();
        }
    }
    leader.submit(ONE, B, &delete("/gone", -1)).expect("a transaction");
    let record = leader.submit(HERE, A, &Request::CloseSession).expect("a transaction");
    let (_, txn, digest) = decode_record(&record).expect("a record");
    assert_eq!(txn, Txn::CloseSession { paths: Some(vec!["/kept".into(), "/late".into()]) });
    assert!(digest.is_some());
    leader.apply_all();
    assert_eq!(leader.tree.ephemeral_count(), 0);
}

#[test]
fn no_request_of_a_session_succeeds_after_its_close() {
    // ZOOKEEPER-1208
    let mut leader = Leader::new(&PeerConfig::default());
    leader.submit(HERE, A, &Request::CloseSession).expect("a transaction");
    assert_eq!(leader.submit(HERE, A, &create("/a", 1)), Err(Outcome::Dropped));
    leader.submit(ONE, B, &Request::CloseSession).expect("a transaction");
    // A learner waits for a transaction for each forwarded write, so it gets an error transaction.
    let record = leader.submit(ONE, B, &create("/b", 1)).expect("a transaction");
    assert_eq!(decode_record(&record).expect("a record").1, Txn::Error(ErrorCode::SessionExpired));
    leader.apply_all();
    let record = leader.submit(ONE, B, &set("/", -1)).expect("a transaction");
    assert_eq!(decode_record(&record).expect("a record").1, Txn::Error(ErrorCode::SessionExpired));
    assert_eq!(leader.tree.ephemeral_count(), 0);
}

#[test]
fn only_the_owner_writes_for_a_session_and_its_id_is_unique() {
    let mut leader = Leader::new(&PeerConfig::default());
    let record = leader.submit(TWO, B, &set("/", -1)).expect("a transaction");
    assert_eq!(decode_record(&record).expect("a record").1, Txn::Error(ErrorCode::SessionMoved));
    assert!(leader.tracker.revalidate(0, B, 4000, TWO));
    let record = leader.submit(TWO, B, &set("/", -1)).expect("a transaction");
    assert!(matches!(decode_record(&record).expect("a record").1, Txn::SetData { .. }));
    let again = leader.submit(ONE, B, &Request::CreateSession { timeout: 4000 });
    assert_eq!(again, Err(Outcome::Refused(ErrorCode::SessionExpired)));
}

#[test]
fn local_sessions_of_learners_write_but_cannot_own_ephemerals() {
    let features = Features { local_sessions: true, ..Features::default() };
    let mut leader = Leader::new(&PeerConfig { sid: Sid(9), features, ..PeerConfig::default() });
    let local = SessionId(0x0200_0000_0000_0077);
    let mut ask = |session, request: &Request<'_>| {
        let record = leader.submit(ONE, session, request).expect("a transaction");
        match decode_record(&record).expect("a record").1 {
            Txn::Error(code) => code,
            Txn::Multi(parts) => ErrorCode::from_code(i32::from_be_bytes(parts[0].body.try_into().expect("an int"))),
            _ => ErrorCode::Ok,
        }
    };
    assert_eq!(ask(local, &set("/", -1)), ErrorCode::Ok);
    assert_eq!(ask(local, &create("/e", 1)), ErrorCode::SessionExpired);
    assert_eq!(ask(local, &Request::Multi(vec![create("/e", 1)])), ErrorCode::SessionExpired);
    // This id starts with the leader's server id byte, so it cannot be a learner's local session.
    assert_eq!(ask(SessionId(0x0900_0000_0000_0077), &set("/", -1)), ErrorCode::SessionExpired);
}

// ----- comparison with a recorded ZooKeeper leader -----

#[test]
fn recorded_requests_become_the_recorded_proposals() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors/quorum/02-proposals.json");
    let json: Value = serde_json::from_str(&std::fs::read_to_string(path).expect("a vector")).expect("JSON");
    let unhex = |m: &Value| -> Vec<u8> {
        let hex = m["hex"].as_str().expect("hex");
        (0..hex.len() / 2).map(|i| u8::from_str_radix(&hex[2 * i..2 * i + 2], 16).expect("hex digits")).collect()
    };
    let cfg = PeerConfig::default();
    let mut tree = DataTree::new(0, false);
    let (mut prepare, mut tracker) = (Preparer::new(&cfg, &tree), SessionTracker::new(1000));
    let ids = [Id::new("ip", "127.0.0.1")];
    let mut forwarded: VecDeque<Vec<u8>> = VecDeque::new();
    let (mut last, mut compared) = (Zxid::ZERO, 0);
    for message in json["messages"].as_array().expect("messages") {
        let bytes = unhex(message);
        let kind = message["type"].as_str().expect("type");
        let data = |bytes: &[u8]| {
            let (packet, _) = Packet::decode(bytes, 1 << 20).expect("a packet").expect("a whole packet");
            packet.data.expect("data").to_vec()
        };
        if kind == "REQUEST" {
            let request = data(&bytes);
            if ForwardedRequest::decode(&request).expect("a request").op != op::SYNC {
                forwarded.push_back(request);
            }
        }
        if kind != "PROPOSAL" {
            continue;
        }
        let proposal = data(&bytes);
        let (header, txn, _) = decode_record(&proposal).expect("a record");
        if header.zxid <= last {
            // This is the same proposal, sent to the other learner.
            continue;
        }
        last = header.zxid;
        let Some(request) = forwarded.pop_front() else {
            // The rest of the recording comes from the leader's own clients.
            assert_eq!(header.session.0 as u64 >> 56, 3);
            break;
        };
        let ForwardedRequest { session, cxid, op, body } = ForwardedRequest::decode(&request).expect("a request");
        let incoming = Incoming { session, cxid, op, body, ids: &ids, origin: ONE };
        let now = Now { mono_ms: 0, wall_ms: header.time };
        let mut record = Vec::new();
        let outcome = prepare.prepare(&incoming, header.zxid, now, &tree, &mut tracker, &mut record);
        assert_eq!((outcome, &record), (Outcome::Txn, &proposal), "{txn:?}");
        compared += 1;
        tree.apply(&header, &txn, &mut Applied::default());
        prepare.applied(header.zxid, &tree);
    }
    assert_eq!(compared, 8);
}

// ----- multi ---------------------------------------------------------------------------------------------------------

#[test]
fn a_failed_multi_is_logged_and_changes_nothing() {
    let mut leader = Leader::new(&PeerConfig::default());
    leader.submit(HERE, A, &create("/p", 0)).expect("a transaction");
    let before = leader.prepare_digest();
    let multi = Request::Multi(vec![create("/p/e", 1), create("/p/s-", 2), delete("/p/none", -1), set("/p", -1)]);
    let record = leader.submit(HERE, A, &multi).expect("a transaction");
    let (header, _, digest) = decode_record(&record).expect("a record");
    assert_eq!((header.kind, digest.expect("a digest").digest), (op::MULTI, before));
    let logged = parts(&record);
    let kinds: Vec<i32> = logged.iter().map(|p| p.kind).collect();
    assert_eq!(kinds, [op::CREATE2, op::CREATE2, op::ERROR, op::ERROR]);
    assert_eq!(logged[2].body, (-101_i32).to_be_bytes());
    assert_eq!(logged[3].body, (-2_i32).to_be_bytes());
    // The failed multi neither consumed a sequence number nor left its ephemeral.
    let record = leader.submit(HERE, A, &create("/p/s-", 2)).expect("a transaction");
    let Txn::Create { path, parent_cversion, .. } = decode_record(&record).expect("a record").1 else { panic!() };
    assert_eq!((&*path, parent_cversion), ("/p/s-0000000000", 1));
    let record = leader.submit(HERE, A, &Request::CloseSession).expect("a transaction");
    assert_eq!(decode_record(&record).expect("a record").1, Txn::CloseSession { paths: Some(vec![]) });
    leader.apply_all();
}

#[test]
fn multi_ops_see_earlier_ops() {
    let mut leader = Leader::new(&PeerConfig::default());
    let multi = Request::Multi(vec![
        create("/q", 0),
        set("/q", 0),
        Request::Check { path: Some("/q".into()), version: 1 },
        delete("/q", 1),
        create("/q", 0),
        create("/q/n", 2),
        create("/q/n", 2),
    ]);
    let record = leader.submit(HERE, A, &multi).expect("a transaction");
    assert!(parts(&record).iter().all(|p| p.kind != op::ERROR));
    assert_eq!(leader.err(&Request::Multi(vec![])), ErrorCode::Ok);
    leader.apply_all();
    assert!(leader.tree.node("/q/n0000000001").is_some());
}

#[test]
fn a_malformed_multi_consumes_a_zxid_and_a_malformed_write_does_not() {
    let mut leader = Leader::new(&PeerConfig::default());
    let mixed = Request::Multi(vec![create("/a", 0), Request::GetData { path: Some("/".into()), watch: false }]);
    assert_eq!(leader.err(&mixed), ErrorCode::MarshallingError);
    assert_eq!(leader.err(&Request::Multi(vec![create("/a", 9)])), ErrorCode::MarshallingError);
    let null = Request::Multi(vec![Request::Delete { path: None, version: -1 }]);
    assert_eq!(leader.err(&null), ErrorCode::MarshallingError);
    assert_eq!(leader.err(&Request::Delete { path: None, version: -1 }), ErrorCode::MarshallingError);
    for (kind, outcome) in [
        (op::SET_DATA, Outcome::Refused(ErrorCode::MarshallingError)),
        (op::CREATE, Outcome::Refused(ErrorCode::MarshallingError)),
        (op::MULTI, Outcome::Txn),
        (op::EXISTS, Outcome::Refused(ErrorCode::MarshallingError)),
        (999, Outcome::Refused(ErrorCode::Unimplemented)),
    ] {
        let incoming = Incoming { session: A, cxid: 1, op: kind, body: &[0, 0, 0], ids: &[], origin: HERE };
        assert_eq!(leader.order(&incoming).err().unwrap_or(Outcome::Txn), outcome, "opcode {kind}");
    }
}

// ----- variants of create and the order of their checks -----

#[test]
fn flags_and_opcode_give_the_kind() {
    let features = Features { extended_types: true, ..Features::default() };
    let mut leader = Leader::new(&PeerConfig { features, ..PeerConfig::default() });
    let open = || vec![Acl::world(perm::ALL)];
    let mut n = 0;
    let mut make = |kind, flags, ttl| {
        n += 1;
        let path = format!("/k{n}-");
        let record = leader.submit(HERE, A, &create_with(kind, &path, flags, ttl, open())).expect("a transaction");
        let (header, txn, _) = decode_record(&record).expect("a record");
        match txn {
            Txn::Create { mode, .. } => Ok((header.kind, mode)),
            Txn::Error(code) => Err(code),
            other => panic!("{other:?}"),
        }
    };
    let plain = |ephemeral| CreateMode::Plain { ephemeral };
    assert_eq!(make(op::CREATE, 0, -1), Ok((op::CREATE, plain(false))));
    assert_eq!(make(op::CREATE2, 3, -1), Ok((op::CREATE2, plain(true))));
    assert_eq!(make(op::CREATE2, 4, -1), Ok((op::CREATE2, plain(false))));
    assert_eq!(make(op::CREATE_CONTAINER, 1, -1), Ok((op::CREATE_CONTAINER, CreateMode::Container)));
    assert_eq!(make(op::CREATE_CONTAINER, 0, -1), Ok((op::CREATE_CONTAINER, CreateMode::Container)));
    assert_eq!(make(op::CREATE_TTL, 6, 0xff_ffff_ffff), Ok((op::CREATE_TTL, CreateMode::Ttl(0xff_ffff_ffff))));
    for (kind, flags, ttl) in [
        (op::CREATE, 5, -1),
        (op::CREATE, 7, -1),
        (op::CREATE, -1, -1),
        (op::CREATE_CONTAINER, 6, -1),
        (op::CREATE_TTL, 5, 0),
        (op::CREATE_TTL, 5, 0x100_0000_0000),
        (op::CREATE_TTL, 0, -1),
        (op::CREATE_TTL, 0, 5),
    ] {
        assert_eq!(make(kind, flags, ttl), Err(ErrorCode::BadArguments), "{kind} {flags} {ttl}");
    }
}

#[test]
fn first_failing_create_check_determines_the_error() {
    let mut leader = Leader::new(&PeerConfig::default());
    let mut of = |path, acl| leader.err(&create_with(op::CREATE, path, 0, -1, acl));
    let open = || vec![Acl::world(perm::ALL)];
    assert_eq!(of("/e", open()), ErrorCode::Ok);
    assert_eq!(of("/deaf", vec![Acl::world(perm::READ)]), ErrorCode::Ok);
    assert_eq!(of("a", vec![]), ErrorCode::BadArguments);
    assert_eq!(of("/none/\u{1}", vec![]), ErrorCode::InvalidAcl);
    assert_eq!(of("/none/\u{1}", open()), ErrorCode::NoNode);
    assert_eq!(of("/deaf/\u{1}", open()), ErrorCode::NoAuth);
    assert_eq!(of("/e/\u{1}", open()), ErrorCode::BadArguments);
    assert_eq!(of("/e", open()), ErrorCode::NodeExists);
    assert_eq!(of("/", open()), ErrorCode::NodeExists);
    assert_eq!(leader.err(&create("/eph", 1)), ErrorCode::Ok);
    assert_eq!(leader.err(&create("/eph/x", 0)), ErrorCode::NoChildrenForEphemerals);
    leader.apply_all();
}

#[test]
fn acl_checks_use_acls_in_flight() {
    let mut leader = Leader::new(&PeerConfig::default());
    leader.submit(HERE, A, &create("/a", 0)).expect("a transaction");
    let me = [Id::new("digest", "me:x"), Id::new("ip", "127.0.0.1")];
    let auth = vec![Acl { perms: perm::ALL, id: Id::new("auth", "") }];
    let lock = Request::SetAcl { path: Some("/a".into()), acl: Some(auth), version: 0 };
    assert_eq!(leader.err(&lock), ErrorCode::InvalidAcl);
    let record = leader.submit_as(&me, HERE, A, &lock).expect("a transaction");
    let Txn::SetAcl { acl, version, .. } = decode_record(&record).expect("a record").1 else { panic!() };
    assert_eq!((acl, version), (vec![Acl { perms: perm::ALL, id: me[0].clone() }], 1));
    assert_eq!(leader.err(&set("/a", -1)), ErrorCode::NoAuth);
    leader.submit_as(&me, HERE, A, &set("/a", -1)).expect("a transaction");
    leader.apply_all();
    assert_eq!(leader.tree.node("/a").expect("the znode was created").stat().version, 1);
}

#[test]
fn the_reaper_deletes_only_what_is_still_due() {
    let features = Features { extended_types: true, ..Features::default() };
    let mut leader = Leader::new(&PeerConfig { features, ..PeerConfig::default() });
    let reap = |leader: &mut Leader, path: &'static str| {
        let request = Request::DeleteContainer { path: Some(path.into()) };
        let record = leader.submit(HERE, SessionId::NONE, &request).expect("a transaction");
        let (header, txn, _) = decode_record(&record).expect("a record");
        match txn {
            Txn::Error(code) => code,
            _ => {
                assert_eq!((header.kind, header.session), (op::DELETE_CONTAINER, SessionId::NONE));
                ErrorCode::Ok
            }
        }
    };
    let open = || vec![Acl::world(perm::ALL)];
    leader.err(&create_with(op::CREATE_CONTAINER, "/c", 4, -1, open()));
    assert_eq!(reap(&mut leader, "/c"), ErrorCode::BadVersion, "a container that never had a child is not due");
    leader.err(&create("/c/x", 0));
    assert_eq!(reap(&mut leader, "/c"), ErrorCode::NotEmpty);
    leader.err(&delete("/c/x", -1));
    leader.apply_all();
    // The znode is deleted and recreated between the reaper's scan and its request.
    leader.err(&delete("/c", -1));
    assert_eq!(reap(&mut leader, "/c"), ErrorCode::NoNode);
    leader.err(&create("/c", 0));
    assert_eq!(reap(&mut leader, "/c"), ErrorCode::BadVersion);
    leader.err(&create_with(op::CREATE_TTL, "/t", 5, 50, open()));
    leader.wall_ms += 100;
    leader.err(&set("/t", -1));
    assert_eq!(reap(&mut leader, "/t"), ErrorCode::BadVersion, "a recently modified TTL znode is not due");
    leader.wall_ms += 100;
    assert_eq!(reap(&mut leader, "/t"), ErrorCode::Ok);
    let client = Request::DeleteContainer { path: Some("/c".into()) };
    assert_eq!(leader.err(&client), ErrorCode::Unimplemented);
    leader.apply_all();
}

#[test]
fn soft_quota_warns_and_enforced_hard_quota_rejects() {
    let limits = |text: &'static [u8], enforce: bool| {
        let features = Features { enforce_quota: enforce, ..Features::default() };
        let mut leader = Leader::new(&PeerConfig { features, ..PeerConfig::default() });
        for (path, data) in [
            ("/q", &b"12345"[..]),
            ("/zookeeper/quota/q", b""),
            ("/zookeeper/quota/q/zookeeper_limits", text),
            ("/zookeeper/quota/q/zookeeper_stats", b"count=0,bytes=0"),
        ] {
            let acl = Some(vec![Acl::world(perm::ALL)]);
            let create = Create { op: op::CREATE, path: Some(path.into()), data: Some(data), acl, flags: 0, ttl: -1 };
            assert_eq!(leader.err(&Request::Create(create)), ErrorCode::Ok, "{path}");
            leader.apply_all();
        }
        assert_eq!(leader.prepare.quota_warning(), None);
        leader
    };
    // With a soft limit of two znodes, reaching the limit is silent and exceeding it logs a warning.
    let mut leader = limits(b"count=2,bytes=-1", true);
    let one_more = |leader: &mut Leader, path: &str| {
        let err = leader.err(&create(path, 0));
        leader.apply_all();
        (err, leader.prepare.quota_warning())
    };
    assert_eq!(one_more(&mut leader, "/q/a"), (ErrorCode::Ok, None));
    let warning = |what: &str| Some(what.to_string());
    let first = warning("Quota exceeded: /q [current count=3, softCountLimit=2]");
    assert_eq!(one_more(&mut leader, "/q/b"), (ErrorCode::Ok, first));
    // Warnings are rate-limited, and the next one counts the suppressed writes.
    assert_eq!(one_more(&mut leader, "/q/c"), (ErrorCode::Ok, None));
    assert_eq!(leader.err(&set("/q/c", -1)), ErrorCode::Ok, "this quota has no byte limit");
    leader.wall_ms += 10_000;
    let second = "Quota exceeded: /q [current count=5, softCountLimit=2], and 1 other writes since the last message";
    assert_eq!(one_more(&mut leader, "/q/d"), (ErrorCode::Ok, warning(second)));
    // A hard byte limit rejects the write, and the soft byte limit is then ignored.
    let hard = b"count=-1,bytes=1=;byteHardLimit=6";
    let mut leader = limits(hard, true);
    assert_eq!(one_more(&mut leader, "/q/a"), (ErrorCode::Ok, None));
    let full = warning("Quota exceeded: /q [current bytes=7, hardBytesLimit=6]");
    assert_eq!(one_more(&mut leader, "/q/b"), (ErrorCode::QuotaExceeded, full.clone()));
    // If quotas are not enforced, exceeding a hard limit only logs a warning.
    let mut leader = limits(hard, false);
    assert_eq!(one_more(&mut leader, "/q/a"), (ErrorCode::Ok, None));
    assert_eq!(one_more(&mut leader, "/q/b"), (ErrorCode::Ok, full));
    // An unparsable quota causes neither warnings nor rejections.
    let mut leader = limits(b"count=x,bytes=", true);
    assert_eq!(one_more(&mut leader, "/q/a"), (ErrorCode::Ok, None));
}

#[test]
fn disabled_reconfig_fails_and_disabled_tree_digest_is_omitted() {
    let features = Features { tree_digest: false, ..Features::default() };
    let mut leader = Leader::new(&PeerConfig { features, ..PeerConfig::default() });
    let reconfig = Request::Reconfig { joining: None, leaving: None, new_members: None, config_id: -1 };
    assert_eq!(leader.err(&reconfig), ErrorCode::ReconfigDisabled);
    let record = leader.submit(HERE, A, &create("/a", 0)).expect("a transaction");
    assert_eq!(decode_record(&record).expect("a record").2, None);
}

// ----- random requests with random apply delays -----

/// One step of a random history.
#[derive(Clone, Debug)]
struct RandomStep {
    kind: u8,
    path: u8,
    more: u8,
    /// Determines how many transactions the lagging leader applies after this step.
    applied: u8,
    parts: Vec<(u8, u8, u8)>,
}

impl Arbitrary for RandomStep {
    fn arbitrary(g: &mut Gen) -> Self {
        let parts = Vec::<(u8, u8, u8)>::arbitrary(g).into_iter().take(3).collect();
        let byte = u8::arbitrary;
        Self { kind: byte(g), path: byte(g), more: byte(g), applied: byte(g), parts }
    }
}

const PATHS: [&str; 16] = [
    "/a",
    "/a",
    "/a",
    "/b",
    "/b",
    "/a/x",
    "/a/x",
    "/a/y",
    "/a/y",
    "/a/x/z",
    "/a/x/z",
    "/b/x",
    "/b/x",
    "/zookeeper/q",
    "/bad/",
    "/a/x/",
];

fn single(kind: u8, path: u8, more: u8) -> Request<'static> {
    let path = PATHS[usize::from(path) % PATHS.len()];
    let version = if more.is_multiple_of(5) { i32::from(more % 3) } else { -1 };
    let acl = match more % 16 {
        0 => vec![Acl::world(perm::READ | perm::CREATE)],
        1 => vec![Acl { perms: perm::ALL, id: Id::new("ip", "127.0.0.0/8") }],
        2 => vec![],
        _ => vec![Acl::world(perm::ALL)],
    };
    match kind % 12 {
        0..=3 => {
            let op = [1, 15, 19, 21][usize::from(more) % 4];
            let flags = match op {
                _ if more > 220 => more % 8,
                op::CREATE_CONTAINER => 4,
                op::CREATE_TTL => 5 + more / 4 % 2,
                _ => more / 4 % 4,
            };
            create_with(op, path, flags.into(), 40, acl)
        }
        4 | 5 => create_with(op::CREATE, path, i32::from(more % 4), -1, acl),
        6 | 7 => delete(path, version),
        8 | 9 => {
            let data = [Some(&b"one"[..]), None, Some(&[]), Some(&b"longer data"[..])][usize::from(more) % 4];
            Request::SetData { path: Some(path.into()), data, version }
        }
        10 => Request::Check { path: Some(path.into()), version },
        _ => Request::SetAcl { path: Some(path.into()), acl: Some(acl), version },
    }
}

impl Leader {
    fn play(&mut self, step: &RandomStep) -> Result<Vec<u8>, Outcome> {
        let (session, origin) = if step.more & 1 == 0 { (A, HERE) } else { (B, ONE) };
        match step.kind {
            7..=9 => self.submit(origin, session, &Request::CloseSession),
            10..=30 => self.submit(origin, session, &Request::CreateSession { timeout: 4000 }),
            31..=90 => {
                let parts = step.parts.iter().map(|(kind, path, more)| single(kind % 11, *path, *more));
                self.submit(origin, session, &Request::Multi(parts.collect()))
            }
            91..=100 => {
                let path = PATHS[usize::from(step.path) % PATHS.len()];
                self.submit(HERE, SessionId::NONE, &Request::DeleteContainer { path: Some(path.into()) })
            }
            kind => self.submit(origin, session, &single(kind, step.path, step.more)),
        }
    }

    fn prepare_digest(&mut self) -> u64 {
        let record = self.submit(HERE, A, &Request::Multi(vec![])).expect("a transaction");
        decode_record(&record).expect("a record").2.expect("a digest").digest
    }
}

#[test]
fn hostile_bodies_are_refused_or_logged_and_never_break_the_digest() {
    const OPS: [i32; 12] = [1, 2, 5, 7, 13, 14, 15, 16, 19, 20, 21, -11];
    fn survives(steps: Vec<RandomStep>, noise: Vec<(u8, u16, u8)>) -> bool {
        let features = Features { extended_types: true, enforce_quota: true, ..Features::default() };
        let mut leader = Leader::new(&PeerConfig { features, ..PeerConfig::default() });
        for (step, (kind, at, byte)) in steps.iter().zip(&noise) {
            let mut body = Vec::new();
            let request = match step.kind % 2 {
                0 => Request::Multi(step.parts.iter().map(|(k, p, m)| single(k % 11, *p, *m)).collect()),
                _ => single(step.kind, step.path, step.more),
            };
            request.encode_body(&mut body);
            let at = usize::from(*at) % (body.len() + 1);
            match body.get_mut(at) {
                Some(old) => *old = *byte,
                None => body.truncate(body.len() / 2),
            }
            let op = if kind % 4 == 0 { OPS[usize::from(*kind) % OPS.len()] } else { request.op() };
            leader.wall_ms += 1;
            let _ = leader.order(&Incoming { session: B, cxid: 1, op, body: &body, ids: &[], origin: ONE });
            if step.applied > 100 {
                leader.apply_one();
            }
        }
        leader.apply_all();
        true
    }
    QuickCheck::new().tests(500).quickcheck(survives as fn(Vec<RandomStep>, Vec<(u8, u16, u8)>) -> bool);
}

#[test]
fn delayed_apply_produces_the_same_transactions() {
    fn same(steps: Vec<RandomStep>) -> bool {
        let features = Features { extended_types: true, ..Features::default() };
        let cfg = PeerConfig { features, ..PeerConfig::default() };
        let (mut prompt, mut late) = (Leader::new(&cfg), Leader::new(&cfg));
        for leader in [&mut prompt, &mut late] {
            for path in ["/a", "/b", "/a/x"] {
                leader.submit(HERE, A, &create(path, 0)).expect("a transaction");
            }
            leader.apply_all();
        }
        for step in &steps {
            if (10..=30).contains(&step.kind) {
                // A server never reuses a session id while its close is in flight.
                late.apply_all();
            }
            let record = prompt.play(step);
            prompt.apply_all();
            let other = late.play(step);
            match (&record, &other) {
                (Ok(_), _) => assert_eq!(record, other, "{step:?}"),
                // The leaders may disagree on whether the session is closing or gone, but both must reject the request.
                (Err(_), _) => assert_eq!(record.is_err(), other.is_err(), "{step:?}"),
            }
            for _ in 0..step.applied.saturating_sub(200) {
                late.apply_one();
            }
        }
        late.apply_all();
        prompt.tree.digest() == late.tree.digest() && prompt.tree.node_count() == late.tree.node_count()
    }
    QuickCheck::new().tests(1000).quickcheck(same as fn(Vec<RandomStep>) -> bool);
}

// ----- records that would exceed the learners' size limit -----

fn small() -> PeerConfig {
    let mut cfg = PeerConfig::default();
    cfg.limits.frame_max = 4000;
    cfg.limits.frame_extra = 4000;
    cfg
}

#[test]
fn multi_that_exceeds_the_record_limit_fails() {
    let mut leader = Leader::new(&small());
    let user = "u".repeat(500);
    let ids = [Id { scheme: Some("digest".into()), id: Some(format!("{user}:x").into()) }];
    let auth = || vec![Acl { perms: perm::ALL, id: Id::new("auth", "") }];
    let paths: Vec<String> = (0..40).map(|i| format!("/{i}")).collect();
    let multi = |n: usize| {
        let ops = paths[..n].iter().map(|p| create_with(op::CREATE, p, 0, -1, auth()));
        Request::Multi(ops.collect())
    };
    let record = leader.submit_as(&ids, HERE, A, &multi(40)).expect("a transaction");
    assert!(record.len() <= 8000, "{} bytes", record.len());
    assert!(parts(&record).iter().any(|part| part.kind == op::ERROR));
    leader.apply_all();
    assert!(leader.tree.node("/0").is_none(), "a failed multi must create nothing");
    leader.submit_as(&ids, HERE, A, &multi(10)).expect("a transaction");
    leader.apply_all();
    assert!(leader.tree.node("/9").is_some());
}

/// ZooKeeper reads no record that is longer than `jute.maxbuffer` and its `extrasize` together.
#[test]
fn no_kind_of_record_exceeds_the_limit() {
    type Submit = fn(&mut Leader, &str) -> Result<Vec<u8>, Outcome>;
    fn digest_acl(text: &str) -> Vec<Acl<'static>> {
        vec![Acl { perms: perm::ALL, id: Id { scheme: Some("digest".into()), id: Some(format!("{text}:x").into()) } }]
    }
    fn set_to(text: &str) -> Request<'_> {
        Request::SetData { path: Some("/a".into()), data: Some(text.as_bytes()), version: -1 }
    }
    let kinds: [Submit; 6] = [
        |leader, text| leader.submit(HERE, A, &create_with(op::CREATE, "/b", 2, -1, digest_acl(text))),
        |leader, text| leader.submit(HERE, A, &set_to(text)),
        |leader, text| {
            leader.submit(
                HERE,
                A,
                &Request::SetAcl { path: Some("/a".into()), acl: Some(digest_acl(text)), version: -1 },
            )
        },
        |leader, text| leader.submit(HERE, A, &Request::Multi(vec![set("/a", -1), set_to(text), delete("/a", -1)])),
        |leader, text| {
            for (i, part) in [&text[..2000], &text[2000..5000], &text[5000..]].into_iter().enumerate() {
                assert_eq!(leader.err(&create(&format!("/{i}{part}"), 1)), ErrorCode::Ok);
            }
            leader.submit(HERE, A, &Request::CloseSession)
        },
        |leader, text| {
            // Each byte of invalid UTF-8 is stored as three, so this request is a third as long as its record.
            let user = "#".repeat(text.len() / 3) + &text[..text.len() % 3];
            let mut body = Vec::new();
            create_with(op::CREATE, "/b", 0, -1, digest_acl(&user)).encode_body(&mut body);
            body.iter_mut().skip(32).filter(|byte| **byte == b'#').for_each(|byte| *byte = 0xff);
            leader.order(&Incoming { session: A, cxid: 5, op: op::CREATE, body: &body, ids: &[], origin: HERE })
        },
    ];
    for (kind, submit) in kinds.into_iter().enumerate() {
        let longest = (7800..8020).map(|size| {
            let mut leader = Leader::new(&small());
            assert_eq!(leader.err(&create("/a", 0)), ErrorCode::Ok);
            let record = submit(&mut leader, &"x".repeat(size)).expect("a transaction");
            // The digest of the next transaction shows whether a refused request has left a trace.
            leader.submit(ONE, B, &create("/next", 0)).expect("a transaction");
            leader.apply_all();
            record.len()
        });
        assert_eq!(longest.max(), Some(8000), "kind {kind}");
    }
}

#[test]
fn close_session_omits_an_oversized_ephemeral_list() {
    let mut leader = Leader::new(&small());
    for i in 0..100 {
        assert_eq!(leader.err(&create(&format!("/{}{i}", "long".repeat(30)), 1)), ErrorCode::Ok);
    }
    let record = leader.submit(HERE, A, &Request::CloseSession).expect("a transaction");
    assert_eq!(decode_record(&record).expect("a record").1, Txn::CloseSession { paths: Some(vec![]) });
    leader.apply_all();
    assert_eq!(leader.tree.ephemeral_count(), 0);
}

#[test]
fn auth_acl_expansion_is_bounded() {
    let mut leader = Leader::new(&PeerConfig::default());
    let ids = [Id { scheme: Some("digest".into()), id: Some(format!("{}:x", "u".repeat(60_000)).into()) }];
    let acl = (0..1000)
        .map(|i| Acl { perms: perm::ALL, id: Id { scheme: Some("auth".into()), id: Some(i.to_string().into()) } });
    let record =
        leader.submit_as(&ids, HERE, A, &create_with(op::CREATE, "/a", 0, -1, acl.collect())).expect("a transaction");
    assert_eq!(decode_record(&record).expect("a record").1, Txn::Error(ErrorCode::InvalidAcl));
}
