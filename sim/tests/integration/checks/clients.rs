//! Tests the checks on what clients observe: reply order, zxids, watches and sessions.

use quorate_core::error::ErrorCode;
use quorate_core::event::Event;
use quorate_core::ids::Zxid;
use quorate_core::wire::client::{EventKind, Request, Response};
use quorate_core::wire::records::op;
use quorate_core::wire::txn::Txn;
use quorate_sim::Obs;

use crate::checks::durability::acknowledged;
use crate::checks::history::{History, SESSION, create, created, z};

#[test]
fn c1_replies_out_of_order() {
    let mut h = History::with_client();
    let read = Request::Exists { path: Some("/a".into()), watch: false };
    h.request(1, &read);
    h.request(2, &read);
    h.reply(2, &read, z(1), ErrorCode::NoNode, None);
    h.assert_violates("C1");
}

#[test]
fn c2_transaction_differs_from_request() {
    let mut h = History::with_client();
    h.request(2, &create("/b"));
    let r = h.create(z(2), 2, "/a");
    h.write(z(2), &r);
    h.assert_violates("C2");
}

#[test]
fn c3_stale_read_and_decreasing_zxid() {
    let read = Request::Exists { path: Some("/a".into()), watch: false };
    for at in [z(1), z(2)] {
        let mut h = acknowledged();
        h.request(3, &read);
        h.reply(3, &read, at, ErrorCode::NoNode, None);
        h.assert_violates("C3");
    }
}

#[test]
fn c4_and_c5_missing_wrong_and_duplicate_watch_events() {
    let history = || {
        let mut h = History::with_client();
        let watch = Request::Exists { path: Some("/a".into()), watch: true };
        h.request(1, &watch);
        h.reply(1, &watch, z(1), ErrorCode::NoNode, None);
        h.commit_create(z(2), 2, "/a");
        h.assert_no_violation();
        h
    };
    let mut h = history();
    h.reply(2, &create("/a"), z(2), ErrorCode::Ok, Some(&created("/a")));
    h.assert_violates("C4");
    let mut h = history();
    h.observe(Obs::Watch { conn: 1, client: 0, zxid: z(2), kind: EventKind::Created, path: "/b" });
    h.assert_violates("C5");
    let mut h = history();
    for _ in 0..2 {
        h.observe(Obs::Watch { conn: 1, client: 0, zxid: z(2), kind: EventKind::Created, path: "/a" });
    }
    h.assert_violates("C5");
}

#[test]
fn c6_session_expires_early() {
    let expired = Event::SessionExpired { session: SESSION, idle_ms: 4500, timeout_ms: 4000 };
    let mut h = History::with_leader();
    h.event(0, expired.clone());
    h.assert_violates("C6");
    let mut h = History::with_leader();
    h.time = 1000;
    h.event(2, expired.clone());
    h.assert_violates("C6");
    let mut h = History::with_session();
    h.time = 9000;
    let close = h.record(z(2), SESSION, 0, op::CLOSE_SESSION, &Txn::CloseSession { paths: Some(Vec::new()) });
    h.propose(z(2), &close);
    h.assert_violates("C6");
    let mut h = History::with_session();
    h.time = 9000;
    h.event(2, expired);
    let close = h.record(z(2), SESSION, 0, op::CLOSE_SESSION, &Txn::CloseSession { paths: Some(Vec::new()) });
    h.write(z(2), &close);
    h.assert_no_violation();
}

#[test]
fn c3_reply_body_is_checked_byte_for_byte() {
    let answered = |bytes: &[u8]| {
        let mut h = History::with_client();
        let request = Request::AddWatch { path: Some("/a".into()), mode: 0 };
        h.request(1, &request);
        h.observe(Obs::Replied {
            conn: 1,
            client: 0,
            session: SESSION,
            xid: 1,
            request: &request,
            zxid: z(1),
            err: ErrorCode::Ok,
            body: Some(&Response::Number(0)),
            bytes: Some(bytes),
            asked_ms: 0,
            asked_seq: 0,
        });
        h
    };
    answered(&[0; 4]).assert_no_violation();
    answered(&[0; 5]).assert_violates("C3");
    answered(&[]).assert_violates("C3");
}

#[test]
fn c1_no_reply_after_an_unknown_opcode() {
    let mut h = History::with_client();
    h.observe(Obs::AskedNonsense { conn: 1, client: 0, xid: 1, op: 99, body: &[] });
    let read = Request::WhoAmI;
    h.request(2, &read);
    let (xid, zxid, err) = (1, Zxid(-1), ErrorCode::Unimplemented);
    h.observe(Obs::RepliedNonsense { conn: 1, client: 0, xid, zxid, err, bytes: &[], asked_ms: 0 });
    h.assert_no_violation();
    let ids = Response::Ids(vec![quorate_core::wire::records::Id::new("ip", "10.0.0.9")]);
    h.reply(2, &read, z(1), ErrorCode::Ok, Some(&ids));
    h.assert_violates("C1");
}

#[test]
fn c5_removed_watch_does_not_fire() {
    let mut h = History::with_client();
    let watch = Request::Exists { path: Some("/a".into()), watch: true };
    h.request(1, &watch);
    h.reply(1, &watch, z(1), ErrorCode::NoNode, None);
    let remove = Request::RemoveWatches { path: Some("/a".into()), kind: 2 };
    h.request(2, &remove);
    // The znode is created after the watch is removed, but before the client receives the reply to the removal.
    h.commit_create(z(2), 3, "/a");
    h.reply(2, &remove, z(1), ErrorCode::Ok, None);
    h.assert_no_violation();
    h.observe(Obs::Watch { conn: 1, client: 0, zxid: z(2), kind: EventKind::Created, path: "/a" });
    h.assert_violates("C5");
}

#[test]
fn c3_check_watches_succeeds_without_a_watch() {
    let mut h = History::with_client();
    let check = Request::CheckWatches { path: Some("/a".into()), kind: 3 };
    h.request(1, &check);
    h.reply(1, &check, z(1), ErrorCode::NoWatcher, None);
    h.assert_no_violation();
    h.request(2, &check);
    h.reply(2, &check, z(1), ErrorCode::Ok, None);
    h.assert_violates("C3");
}
