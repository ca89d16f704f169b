//! Tests the rules of the client protocol (docs/protocol/client.md 1, 3, 8, 9) that no recorded conversation covers
//! completely. See `edges.rs` for versions, sequence numbers, owners and multi.

use crate::front::standalone::Standalone;
use crate::front::standalone::client::{Client, Frame, server, with};
use crate::front::standalone::requests::{create, create_with, delete, get, login, make, open, set};
use quorate_core::config::{Auth, DigestAlgorithm, Features, PeerConfig};
use quorate_core::error::ErrorCode;
use quorate_core::ids::Zxid;
use quorate_core::jute::{Put, Reader};
use quorate_core::request::read::is_read;
use quorate_core::wire::client::{MultiResult, Request, Response};
use quorate_core::wire::records::{Acl, Id, Stat, op, perm};

// ----- section 1 -----------------------------------------------------------------------------------------------------

#[test]
fn jute_reads_what_java_reads() {
    let reader = |bytes: &'static [u8]| Reader::new(bytes);
    for (byte, value) in [(0, false), (1, true), (7, true), (0xff, true)] {
        assert_eq!(Reader::new(&[byte]).bool(), Ok(value));
    }
    let mut out = Vec::new();
    out.put_bool(true);
    out.put_bool(false);
    assert_eq!(out, [1, 0]);
    assert_eq!(reader(&[0xff; 4]).buffer(), Ok(None), "length -1 is null");
    assert!(reader(&[0xff, 0xff, 0xff, 0xfe]).buffer().is_err(), "any other negative length is invalid");
    assert_eq!(reader(&[0xff; 4]).count(), Ok(None));
    assert_eq!(reader(&[0xff, 0xff, 0xff, 0xfe]).count(), Ok(Some(0)), "other negative counts are empty");
    assert_eq!(reader(&[0x80, 0, 0, 0]).strings(), Ok(Some(vec![])));
    assert!(
        reader(&[0x7f, 0xff, 0xff, 0xff, 0]).strings().is_err(),
        "a huge count without data must fail, not allocate"
    );
    for bad in [&[0, 0, 0, 1, 0xff][..], &[0, 0, 0, 3, 0xed, 0xa0, 0x80], &[0, 0, 0, 2, 0xc3, 0x28]] {
        let text = Reader::new(bad).string().expect("malformed UTF-8 is replaced").expect("not null");
        assert!(text.contains('\u{fffd}'), "{bad:?}");
    }
}

#[test]
fn frame_limit_applies_to_requests_but_not_replies() {
    // Sections 8.1 and 2.7: a frame of exactly jute.maxbuffer is served. A length one byte larger closes the connection
    // before the body arrives.
    let (mut s, mut c) = server(PeerConfig::default());
    let data_len = 0xfffff - (8 + 4 + 2 + 4 + 4);
    let data = vec![b'x'; data_len];
    let xid = c.send(&mut s, &make(op::CREATE, "/m", 0, -1));
    assert_eq!(c.take(&mut s)[0].xid, xid);
    let biggest = Request::SetData { path: Some("/m".into()), data: Some(&data), version: -1 };
    let mut frame = Vec::new();
    biggest.encode(99, &mut frame);
    assert_eq!(frame.len(), 4 + 0xfffff);
    // The frame may arrive in several chunks.
    s.bytes(c.link, &frame[..1000]);
    s.bytes(c.link, &frame[1000..]);
    assert_eq!(c.take(&mut s)[0].err, ErrorCode::Ok);
    // The reply exceeds the request limit. As in ZooKeeper, limiting replies is left to the client.
    let reply = c.call(&mut s, &get("/m"));
    assert_eq!(16 + reply.body.len(), 16 + 4 + data_len + Stat::LEN);
    assert!(16 + reply.body.len() > 0xfffff);
    s.bytes(c.link, &0x0010_0000_i32.to_be_bytes());
    assert!(s.is_closed(c.link) && c.take(&mut s).is_empty());
}

#[test]
fn small_frame_limit_applies_only_to_requests() {
    let mut cfg = PeerConfig::default();
    cfg.limits.frame_max = 200;
    cfg.limits.frame_extra = 1024;
    let (mut s, mut c) = server(cfg);
    for i in 0..50 {
        assert_eq!(c.err(&mut s, &create(&format!("/a-znode-{i}"))), ErrorCode::Ok);
    }
    let names = c.call(&mut s, &Request::GetChildren { path: Some("/".into()), watch: false });
    assert!(names.err == ErrorCode::Ok && names.body.len() > 500);
    let mut body = Vec::new();
    get("/").encode_body(&mut body);
    body.resize(200 - 8, 0);
    c.send_raw(&mut s, op::GET_DATA, &body);
    assert_eq!(c.take(&mut s).len(), 1, "trailing bytes are ignored");
    body.push(0);
    c.send_raw(&mut s, op::GET_DATA, &body);
    assert!(s.is_closed(c.link) && c.take(&mut s).is_empty());
}

#[test]
fn repeated_auth_does_not_count_towards_the_identity_limit() {
    let mut cfg = PeerConfig::default();
    cfg.limits.frame_max = 2000;
    cfg.limits.frame_extra = 1024;
    let (mut s, mut c) = server(cfg);
    let name = |byte: u8| [&[byte; 600][..], b":secret"].concat();
    for _ in 0..3 {
        assert_eq!(c.err(&mut s, &login("digest", &name(b'a'))), ErrorCode::Ok);
    }
    // A different identity needs more space and exceeds the limit.
    assert_eq!(c.err(&mut s, &login("digest", &name(b'b'))), ErrorCode::AuthFailed);
    assert!(s.is_closed(c.link));
}

#[test]
fn client_certificate_gives_an_x509_identity() {
    const ALICE: &str = "CN=alice,O=acme";
    const ROOT: &str = "CN=root,O=acme";
    let auth = Auth { x509: true, x509_super: Some(ROOT.into()), ..Auth::default() };
    let (mut s, mut plain) = server(with(Features { auth, ..Features::default() }));
    let with_name = |s: &mut Standalone, name| {
        let client = Client::connect(s);
        s.authenticate(client.link, "x509", name);
        client
    };
    let (mut alice, mut root) = (with_name(&mut s, ALICE), with_name(&mut s, ROOT));
    assert_eq!(ids(&mut alice, &mut s), ["ip:127.0.0.1", &format!("x509:{ALICE}")]);
    assert_eq!(ids(&mut root, &mut s), ["ip:127.0.0.1", "super:", &format!("x509:{ROOT}")]);
    let acl = vec![Acl { perms: perm::ALL, id: Id::new("auth", "") }];
    assert_eq!(alice.err(&mut s, &create_with("/hers", b"", acl.clone())), ErrorCode::Ok);
    assert_eq!(plain.err(&mut s, &get("/hers")), ErrorCode::NoAuth);
    assert_eq!(root.err(&mut s, &get("/hers")), ErrorCode::Ok);
    // An x509 auth request succeeds for a client with a certificate and fails for any other.
    assert_eq!(alice.err(&mut s, &login("x509", b"")), ErrorCode::Ok);
    assert_eq!(plain.err(&mut s, &login("x509", b"")), ErrorCode::AuthFailed);
    // An identity too large to forward to the leader closes the connection.
    let long = with_name(&mut s, &"x".repeat(100_000));
    assert!(s.is_closed(long.link));
}

#[test]
fn zxids_and_bodies_of_replies() {
    let (mut s, mut c) = server(PeerConfig::default());
    c.call(&mut s, &create("/a"));
    let watch = |mode| Request::AddWatch { path: Some("/a".into()), mode };
    let none = || Request::SetWatches { seen: 0, data: vec![], exist: vec![], child: vec![] };
    let lists = || Request::SetWatches2 {
        seen: 0,
        data: vec![],
        exist: vec![],
        child: vec![],
        persistent: vec![],
        recursive: vec![],
    };
    let of_watcher = |kind| (Some("/a".into()), kind);
    let (path, kind) = of_watcher(3);
    let check = Request::CheckWatches { path: path.clone(), kind };
    let remove = Request::RemoveWatches { path, kind };
    // Each row is a request, the length of its reply body, and the number of zxids it consumes.
    for (request, body, uses) in [
        (Request::Ping, 0, 0),
        (watch(0), 4, 0),
        (watch(1), 4, 0),
        (check, 0, 0),
        (remove, 0, 0),
        (none(), 0, 0),
        (lists(), 0, 0),
        (get("/a"), 4 + 1 + Stat::LEN, 0),
        (Request::Sync { path: Some("/a".into()) }, 4 + 2, 0),
        (Request::Sync { path: None }, 4, 0),
        (set("/a"), Stat::LEN, 1),
        (set("/none"), 0, 1),
        (create("/a"), 0, 1),
        (Request::Multi(vec![]), 9, 1),
        (Request::MultiRead(vec![]), 9, 0),
        (delete("/a"), 0, 1),
    ] {
        let before = s.zxid();
        let reply = c.call(&mut s, &request);
        assert_eq!((reply.body.len(), reply.zxid.0), (body, before.0 + uses), "{request:?}");
        assert_eq!(s.zxid(), reply.zxid, "{request:?}");
    }
    // Replies to auth and sasl requests carry zxid 0.
    for request in [login("digest", b"a:b"), login("ip", b""), Request::Sasl { token: Some(b"x") }] {
        let reply = c.call(&mut s, &request);
        assert_eq!((reply.zxid, reply.err), (Zxid::ZERO, ErrorCode::Ok), "{request:?}");
        let token = if request.op() == op::SASL { &[0xff; 4][..] } else { &[] };
        assert_eq!(reply.body, token);
    }
    let before = s.zxid();
    let last = c.call(&mut s, &Request::CloseSession);
    assert_eq!((last.zxid, last.err, last.body.len()), (before.next(), ErrorCode::Ok, 0));
    assert!(s.is_closed(c.link));
}

#[test]
fn multi_read_keeps_results_before_a_malformed_op() {
    // Section 1.4: this is the only reply that has both an error and a body.
    let (mut s, mut c) = server(PeerConfig::default());
    let children = Request::GetChildren { path: Some("/zookeeper/quota".into()), watch: false };
    let null = Request::GetData { path: None, watch: false };
    let reply = c.call(&mut s, &Request::MultiRead(vec![children.clone(), null, children]));
    assert_eq!(reply.err, ErrorCode::MarshallingError);
    let Ok(Response::Multi(results)) = Response::decode(op::MULTI_READ, &reply.body) else { panic!() };
    assert_eq!(results, [MultiResult::Children(vec![])]);
    assert!(!s.is_closed(c.link));
}

// ----- section 3 -----------------------------------------------------------------------------------------------------

#[test]
fn every_other_opcode_ends_the_connection() {
    let writes = [
        op::CREATE,
        op::CREATE2,
        op::CREATE_CONTAINER,
        op::CREATE_TTL,
        op::DELETE,
        op::SET_DATA,
        op::SET_ACL,
        op::MULTI,
        op::RECONFIG,
        op::SYNC,
    ];
    let others = [op::PING, op::AUTH, op::SASL, op::CLOSE_SESSION];
    let (mut s, mut c) = server(PeerConfig::default());
    let ids = (-20..300).chain([i32::MIN, i32::MAX, 999, 1000]);
    for kind in ids.filter(|kind| !(is_read(*kind) || writes.contains(kind) || others.contains(kind))) {
        // These include a check outside a multi and the server-internal deleteContainer and createSession
        // (docs/protocol/client.md 8.4).
        let body = [0, 0, 0, 2, b'/', b'x', 0, 0, 0, 0];
        let before = s.zxid();
        let xid = c.send_raw(&mut s, kind, &body);
        let reply = c.take(&mut s);
        let want = Frame { xid, zxid: Zxid::NONE, err: ErrorCode::Unimplemented, body: vec![] };
        assert_eq!((reply, s.is_closed(c.link), s.zxid()), (vec![want], true, before), "opcode {kind}");
        c = Client::connect(&mut s);
    }
    for kind in writes.into_iter().chain([op::PING, op::CLOSE_SESSION]) {
        // An empty body may cause an error, but not Unimplemented, because the opcode is valid.
        c.send_raw(&mut s, kind, &[]);
        assert!(c.take(&mut s)[0].err != ErrorCode::Unimplemented, "opcode {kind}");
        if s.is_closed(c.link) {
            c = Client::connect(&mut s);
        }
    }
}

#[test]
fn clients_cannot_send_delete_container_or_create_session() {
    // Section 8.4: such a request from a client is rejected and has no effect.
    let (mut s, mut c) = server(PeerConfig::default());
    assert_eq!(c.err(&mut s, &make(op::CREATE_CONTAINER, "/c", 4, -1)), ErrorCode::Ok);
    for request in [Request::DeleteContainer { path: Some("/c".into()) }, Request::CreateSession { timeout: 4000 }] {
        let before = s.zxid();
        let reply = c.call(&mut s, &request);
        assert_eq!((reply.err, reply.zxid), (ErrorCode::Unimplemented, Zxid::NONE), "{request:?}");
        assert!(s.is_closed(c.link) && s.zxid() == before, "{request:?}");
        c = Client::connect(&mut s);
    }
    assert!(s.tree().node("/c").is_some());
}

#[test]
fn a_ttl_opcode_without_a_ttl_flag_is_refused() {
    // Section 8.4: the request is rejected for every TTL value, although ZooKeeper accepts -1.
    let (mut s, mut c) = server(with(Features { extended_types: true, ..Features::default() }));
    for flags in 0..=4 {
        for ttl in [-1, 0, 1, i64::MAX] {
            let reply = c.call(&mut s, &make(op::CREATE_TTL, "/t", flags, ttl));
            assert_eq!(reply.err, ErrorCode::BadArguments, "{flags} {ttl}");
        }
    }
    assert!(s.tree().node("/t").is_none());
}

// ----- section 8 -----------------------------------------------------------------------------------------------------

#[test]
fn fatal_request_is_answered_in_order_and_later_ones_are_ignored() {
    // docs/protocol/client.md 8.2.
    let unknown = |c: &mut Client, s: &mut Standalone| c.send_raw(s, 999, &[]);
    let failed = |c: &mut Client, s: &mut Standalone| c.send(s, &login("bogus", b"x"));
    type SendFn = fn(&mut Client, &mut Standalone) -> i32;
    let ends: [(SendFn, ErrorCode, i64); 2] =
        [(unknown, ErrorCode::Unimplemented, -1), (failed, ErrorCode::AuthFailed, 0)];
    for (end, err, zxid) in ends {
        let (mut s, mut c) = server(PeerConfig::default());
        s.hold();
        c.send(&mut s, &create("/a"));
        c.send(&mut s, &get("/a"));
        let last = end(&mut c, &mut s);
        c.send(&mut s, &create("/behind"));
        c.send(&mut s, &get("/a"));
        assert!(c.take(&mut s).is_empty() && !s.is_closed(c.link));
        assert_eq!(s.release(9), 1, "requests after the fatal one must not be submitted");
        let replies: Vec<_> = c.take(&mut s).iter().map(|f| (f.xid, f.err)).collect();
        assert_eq!(replies, [(1, ErrorCode::Ok), (2, ErrorCode::Ok), (last, err)]);
        assert!(s.is_closed(c.link) && s.tree().node("/behind").is_none());
        // The error reply carries the zxid specified in docs/protocol/client.md 1.4.
        let mut third = server(PeerConfig::default());
        let xid = end(&mut third.1, &mut third.0);
        let reply = third.1.take(&mut third.0).pop().expect("a reply");
        assert_eq!((reply.xid, reply.zxid.0, reply.err), (xid, zxid, err));
    }
}

#[test]
fn malformed_auth_and_frames_close_without_a_reply() {
    // 8.1
    for bytes in [
        &[0, 0, 0, 0][..],
        &[0, 0, 0, 4, 0, 0, 0, 1],
        &[0xff, 0xff, 0xff, 0xff],
        &[0, 0, 0, 8, 0, 0, 0, 1, 0, 0, 0, 100],
        &[0, 0, 0, 8, 0, 0, 0, 1, 0, 0, 0, 102],
        b"ruok",
        b"GET / HTTP/1.1\r\n\r\n",
        &[22, 3, 1, 0, 200, 1],
    ] {
        let (mut s, c) = server(PeerConfig::default());
        s.bytes(c.link, bytes);
        assert!(s.is_closed(c.link) && c.take(&mut s).is_empty(), "{bytes:?}");
    }
}

#[test]
fn unparsable_quotas_are_not_enforced() {
    // 8.4
    let (mut s, mut c) = server(with(Features { enforce_quota: true, ..Features::default() }));
    for request in [
        create_with("/q", b"", open()),
        create_with("/zookeeper/quota/q", b"", open()),
        create_with("/zookeeper/quota/q/zookeeper_limits", b"count=many,bytes=\xff=;countHardLimit=;;=3", open()),
        create_with("/zookeeper/quota/q/zookeeper_stats", b"nonsense", open()),
        create_with("/q/a", b"12", open()),
        Request::SetData {
            path: Some("/zookeeper/quota/q/zookeeper_stats".into()),
            data: Some(b"\0\xff"),
            version: -1,
        },
        create_with("/q/b", b"345", open()),
    ] {
        assert_eq!(c.err(&mut s, &request), ErrorCode::Ok, "{request:?}");
    }
    let stats =
        s.tree().node("/zookeeper/quota/q/zookeeper_stats").expect("the znode exists").data().map(<[u8]>::to_vec);
    assert_eq!(stats.as_deref(), Some(&b"count=3,bytes=5"[..]), "the usage must be recomputed");
}

// ----- section 9 -----------------------------------------------------------------------------------------------------

fn ids(c: &mut Client, s: &mut Standalone) -> Vec<String> {
    let reply = c.call(s, &Request::WhoAmI);
    let Ok(Response::Ids(ids)) = Response::decode(op::WHO_AM_I, &reply.body) else { panic!() };
    ids.iter().map(|id| format!("{}:{}", id.scheme(), id.id())).collect()
}

#[test]
fn digest_auth_algorithm_is_configurable() {
    // The hash is the output of `printf super:secret | sha256sum`, converted to base64.
    let secret = "super:WTA5ucCHTdJq645xIMibj8HviTPeB5mMuJ4/+v1dIEw=";
    let features = |super_digest: &str| Features {
        auth: Auth {
            digest_algorithm: DigestAlgorithm::Sha256,
            super_digest: Some(super_digest.into()),
            ..Auth::default()
        },
        ..Features::default()
    };
    let (mut s, mut c) = server(with(features(secret)));
    assert_eq!(c.err(&mut s, &login("digest", b"super:secret")), ErrorCode::Ok);
    assert_eq!(ids(&mut c, &mut s), ["ip:127.0.0.1", "super:", "digest:super"]);
    assert_eq!(
        c.err(&mut s, &set("/zookeeper/config")),
        ErrorCode::Ok,
        "the super user may write to a read-only znode"
    );
    // An "auth" ACL entry stores identities with the configured hash, and they match later.
    let mine = vec![Acl { perms: perm::ALL, id: Id::new("auth", "") }];
    let locked = create_with("/mine", b"", mine);
    let mut bob = Client::connect(&mut s);
    assert_eq!(bob.err(&mut s, &login("digest", b"bob:pw")), ErrorCode::Ok);
    assert_eq!(bob.err(&mut s, &locked), ErrorCode::Ok);
    assert_eq!(bob.err(&mut s, &set("/mine")), ErrorCode::Ok);
    let mut eve = Client::connect(&mut s);
    assert_eq!(eve.err(&mut s, &set("/mine")), ErrorCode::NoAuth);
    // A SHA-1 superDigest does not match when SHA-256 is configured.
    let (mut s, mut c) = server(with(features("super:lK75jTNcA+U9vtVEw5vB51mj/w4=")));
    assert_eq!(c.err(&mut s, &login("digest", b"super:secret")), ErrorCode::Ok);
    assert_eq!(ids(&mut c, &mut s), ["ip:127.0.0.1", "digest:super"]);
}

#[test]
fn auth_fails_for_disabled_or_unsupported_schemes() {
    let off =
        Auth { digest: false, super_digest: Some("super:lK75jTNcA+U9vtVEw5vB51mj/w4=".into()), ..Auth::default() };
    let configured = Auth { x509: true, sasl: true, ..Auth::default() };
    for (cfg, scheme) in [
        (off, "digest"),
        (configured.clone(), "x509"),
        (configured.clone(), "sasl"),
        (configured.clone(), "super"),
        (configured.clone(), "auth"),
        (configured, "world"),
    ] {
        let (mut s, mut c) = server(with(Features { auth: cfg, ..Features::default() }));
        let reply = c.call(&mut s, &login(scheme, b"super:secret"));
        assert_eq!((reply.err, reply.zxid), (ErrorCode::AuthFailed, Zxid::ZERO), "{scheme}");
        assert!(s.is_closed(c.link), "{scheme}");
    }
}

#[test]
fn acls_of_x509_and_sasl_are_kept_and_shown() {
    let auth = Auth { x509: true, sasl: true, ..Auth::default() };
    let (mut s, mut c) = server(with(Features { auth, ..Features::default() }));
    let entry = |perms, scheme, id| Acl { perms, id: Id::new(scheme, id) };
    let list = vec![
        Acl::world(perm::READ),
        entry(perm::ALL, "x509", "CN=client,O=acme"),
        entry(perm::ALL, "sasl", "svc/host@REALM"),
        entry(perm::ALL, "digest", "bob:hash"),
    ];
    let request = create_with("/a", b"", list.clone());
    assert_eq!(c.err(&mut s, &request), ErrorCode::Ok);
    assert_eq!(c.err(&mut s, &set("/a")), ErrorCode::NoAuth);
    let reply = c.call(&mut s, &Request::GetAcl { path: Some("/a".into()) });
    let Ok(Response::Acl { acl, .. }) = Response::decode(op::GET_ACL, &reply.body) else { panic!() };
    let mut shown = list;
    shown[3].id = Id::new("digest", "bob:x");
    assert_eq!(acl, shown, "without ADMIN only digests are masked");
}

#[test]
fn any_one_enforced_scheme_is_sufficient() {
    let auth_of = |schemes: &[&str]| Features {
        auth: Auth { enforced: schemes.iter().map(|s| (*s).into()).collect(), sasl: true, ..Auth::default() },
        ..Features::default()
    };
    for request in [Request::Ping, Request::CloseSession, get("/"), Request::WhoAmI, create("/a")] {
        let (mut s, mut c) = server(with(auth_of(&["sasl", "digest"])));
        let before = s.zxid();
        let reply = c.call(&mut s, &request);
        assert_eq!((reply.err, reply.zxid), (ErrorCode::SessionClosedRequireSaslAuth, Zxid::ZERO), "{request:?}");
        assert!(s.is_closed(c.link) && s.zxid() == before && reply.body.is_empty(), "{request:?}");
    }
    let (mut s, mut c) = server(with(auth_of(&["sasl", "digest"])));
    c.send_raw(&mut s, 999, &[]);
    assert_eq!(
        c.take(&mut s)[0].err,
        ErrorCode::SessionClosedRequireSaslAuth,
        "enforcement also applies to unknown opcodes"
    );
    // Authentication requests are allowed, and one of the enforced schemes is enough.
    let (mut s, mut c) = server(with(auth_of(&["sasl", "digest"])));
    assert_eq!(c.err(&mut s, &Request::Sasl { token: Some(b"") }), ErrorCode::Ok);
    assert_eq!(c.err(&mut s, &login("ip", b"")), ErrorCode::Ok);
    assert_eq!(c.err(&mut s, &login("digest", b"a:b")), ErrorCode::Ok);
    assert_eq!(c.err(&mut s, &create("/a")), ErrorCode::Ok);
    // Every connection has an `ip` identity.
    let (mut s, mut c) = server(with(auth_of(&["ip"])));
    assert_eq!(c.err(&mut s, &create("/a")), ErrorCode::Ok);
}
