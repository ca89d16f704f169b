//! Tests requests that are rejected before the leader orders them: by the request throttler (-127) or by the eager ACL
//! check (docs/protocol/client.md 4, 4.1).

use crate::front::standalone::Standalone;
use crate::front::standalone::client::{Client, server};
use crate::front::standalone::requests::{create, create_with, delete, deny_all, get, open, set, set_acl};
use quorate_core::config::{Auth, Features, PeerConfig};
use quorate_core::error::ErrorCode;
use quorate_core::event::Role;
use quorate_core::wire::client::Request;
use quorate_core::wire::records::{Acl, Id};

/// Returns a configuration that allows two requests in flight in total. Further requests fail if they wait over 100 ms.
fn throttled() -> PeerConfig {
    let mut cfg = PeerConfig::default();
    cfg.limits.requests.max_requests = 2;
    cfg.limits.requests.wait_ms = 100;
    cfg
}

/// Returns a server at its limit of requests in flight, the client whose two writes it holds, and an idle client.
fn at_limit(cfg: PeerConfig) -> (Standalone, Client, Client) {
    let (mut s, mut writer) = server(cfg);
    let idle = Client::connect(&mut s);
    s.hold();
    writer.send(&mut s, &set("/"));
    writer.send(&mut s, &set("/"));
    (s, writer, idle)
}

/// Returns the xid, error code and zxid of each reply received.
fn replies(client: &Client, server: &mut Standalone) -> Vec<(i32, ErrorCode, i64)> {
    client.take(server).into_iter().map(|f| (f.xid, f.err, f.zxid.0)).collect()
}

#[test]
fn refusing_the_write_of_a_closed_connection_lets_the_next_request_in() {
    let (mut s, a, mut b) = at_limit(throttled());
    b.send(&mut s, &set("/"));
    s.disconnect(a.link);
    s.refuse_oldest(ErrorCode::SessionMoved);
    assert_eq!(s.stats().waited, 1);
    assert_eq!(s.held(), 2, "the waiting write must be submitted without a further input");
}

#[test]
fn request_that_waits_too_long_fails_in_order() {
    let (mut s, mut a) = server(throttled());
    let (mut b, mut c) = (Client::connect(&mut s), Client::connect(&mut s));
    s.hold();
    a.send(&mut s, &set("/"));
    a.send(&mut s, &set("/"));
    // The limit is reached, so every new request waits, including reads and pings on other connections.
    b.send(&mut s, &set("/zookeeper"));
    b.send(&mut s, &get("/"));
    b.send(&mut s, &Request::Ping);
    b.send(&mut s, &create("/b"));
    s.sleep(80);
    c.send(&mut s, &set("/zookeeper/quota"));
    s.sleep(30);
    assert!(b.take(&mut s).is_empty() && c.take(&mut s).is_empty());
    let before = s.zxid();
    assert_eq!(s.release(1), 1);
    // b waited 110 ms, so its requests fail without consuming a zxid, but its connection stays open. c waited 30 ms and
    // proceeds.
    let refused = |xid| (xid, ErrorCode::ThrottledOp, before.0 + 1);
    let pong = (-2, ErrorCode::Ok, before.0 + 1);
    assert_eq!(replies(&b, &mut s), [refused(1), refused(2), pong, refused(4)]);
    assert!(!s.is_closed(b.link));
    assert_eq!((s.stats().waited, s.stats().throttled), (2, 3), "b and c both waited, and a ping is never rejected");
    assert_eq!(s.release(9), 2, "expected one request from a and one from c");
    assert_eq!(replies(&c, &mut s), [(1, ErrorCode::Ok, before.0 + 3)]);
    assert_eq!(s.tree().node("/zookeeper").expect("the znode exists").stat().version, 0);
    assert_eq!(s.tree().node("/zookeeper/quota").expect("the znode exists").stat().version, 1);
    // Later requests are served normally.
    b.send(&mut s, &get("/"));
    assert_eq!(replies(&b, &mut s), [(5, ErrorCode::Ok, before.0 + 3)]);
}

#[test]
fn without_a_wait_limit_requests_run_in_arrival_order() {
    let mut cfg = throttled();
    cfg.limits.requests.wait_ms = 0;
    let (mut s, mut a) = server(cfg);
    let mut others: Vec<Client> = (0..3).map(|_| Client::connect(&mut s)).collect();
    s.hold();
    for _ in 0..3 {
        a.send(&mut s, &set("/"));
    }
    for client in &mut others {
        client.send(&mut s, &set("/"));
    }
    s.sleep(5000);
    let before = s.zxid().0;
    let mut order = Vec::new();
    while s.release(1) == 1 {
        for client in std::iter::once(&a).chain(&others) {
            order.extend(client.take(&mut s).into_iter().map(|f| (client.link, f.err, f.zxid.0 - before)));
        }
    }
    let want: Vec<_> = [a, a, a].iter().chain(&others).zip(1..).map(|(c, n)| (c.link, ErrorCode::Ok, n)).collect();
    assert_eq!(order, want);
}

#[test]
fn close_session_is_delayed_but_never_rejected() {
    let (mut s, _, mut b) = at_limit(throttled());
    b.send(&mut s, &Request::CloseSession);
    s.sleep(500);
    s.release(9);
    s.release(9);
    assert_eq!(replies(&b, &mut s), [(1, ErrorCode::Ok, s.zxid().0)]);
    assert!(s.is_closed(b.link));
}

#[test]
fn a_request_that_outlives_its_session_may_be_dropped_with_its_connection() {
    for drop_late in [false, true] {
        let mut cfg = throttled();
        cfg.limits.requests.drop_late = drop_late;
        cfg.limits.requests.wait_ms = 0;
        let (mut s, _, mut b) = at_limit(cfg);
        b.send(&mut s, &get("/"));
        s.sleep(10_010);
        s.release(1);
        assert_eq!(s.is_closed(b.link), drop_late);
        assert_eq!((s.stats().handshakes, s.stats().stale), (2, u64::from(drop_late)));
        assert_eq!(b.take(&mut s).len(), usize::from(!drop_late));
    }
}

#[test]
fn writes_of_a_closed_connection_stay_in_flight_until_applied() {
    let (mut s, a, mut b) = at_limit(throttled());
    b.send(&mut s, &get("/"));
    s.disconnect(a.link);
    assert_eq!(replies(&b, &mut s).len(), 0);
    s.release(2);
    assert_eq!(replies(&b, &mut s).len(), 1);
}

#[test]
fn sync_of_a_closed_connection_is_no_longer_in_flight() {
    let (mut s, mut a) = server(throttled());
    let (mut b, mut c) = (Client::connect(&mut s), Client::connect(&mut s));
    s.hold();
    a.send(&mut s, &set("/"));
    b.send(&mut s, &Request::Sync { path: None });
    c.send(&mut s, &get("/"));
    assert!(c.take(&mut s).is_empty());
    s.disconnect(b.link);
    assert_eq!(replies(&c, &mut s).len(), 1);
}

/// Returns a server in this role with eager ACL checks enabled, and a znode `/locked` that the client cannot access.
fn eager(role: Role) -> (Standalone, Client) {
    let auth = Auth { eager_check: true, ..Auth::default() };
    let features = Features { auth, ..Features::default() };
    let (mut s, mut c) = server(PeerConfig { features, ..PeerConfig::default() });
    assert_eq!(c.err(&mut s, &create_with("/locked", b"", deny_all())), ErrorCode::Ok);
    assert_eq!(c.err(&mut s, &create("/open")), ErrorCode::Ok);
    s.serve_as(role);
    let client = Client::connect(&mut s);
    (s, client)
}

#[test]
fn acls_are_checked_early_in_an_ensemble_only() {
    for (role, early) in
        [(Role::Leading, true), (Role::Following, true), (Role::Observing, true), (Role::Standalone, false)]
    {
        let (mut s, mut c) = eager(role);
        for (request, err) in [
            (set("/locked"), ErrorCode::NoAuth),
            (create("/locked/x"), ErrorCode::NoAuth),
            (delete("/locked/x"), ErrorCode::NoAuth),
            (set_acl("/locked", open(), -1), ErrorCode::NoAuth),
            (create_with("/none/x", b"", vec![]), ErrorCode::InvalidAcl),
            (set_acl("/none", vec![Acl { perms: 1, id: Id::new("bogus", "x") }], -1), ErrorCode::InvalidAcl),
        ] {
            let before = s.zxid();
            let reply = c.call(&mut s, &request);
            assert_eq!(reply.err, err, "{role:?} {request:?}");
            let (zxid, used) = if early { (0, before) } else { (before.0 + 1, before.next()) };
            assert_eq!((reply.zxid.0, s.zxid()), (zxid, used), "{role:?} {request:?}");
        }
        // All other requests are ordered normally and get their result from a transaction.
        for (request, err) in [
            (set("/open"), ErrorCode::Ok),
            (set("/none"), ErrorCode::NoNode),
            (create("relative"), ErrorCode::BadArguments),
            (Request::Multi(vec![set("/locked")]), ErrorCode::Ok),
        ] {
            let before = s.zxid();
            let reply = c.call(&mut s, &request);
            assert_eq!((reply.err, reply.zxid), (err, before.next()), "{role:?} {request:?}");
        }
    }
}

#[test]
fn eager_acl_error_is_sent_in_order() {
    let (mut s, mut c) = eager(Role::Following);
    s.hold();
    c.send(&mut s, &set("/open"));
    c.send(&mut s, &set("/locked"));
    c.send(&mut s, &get("/open"));
    assert!(c.take(&mut s).is_empty());
    let zxid = s.zxid().0 + 1;
    assert_eq!(s.release(9), 1);
    assert_eq!(replies(&c, &mut s), [(1, ErrorCode::Ok, zxid), (2, ErrorCode::NoAuth, 0), (3, ErrorCode::Ok, zxid)]);
}
