//! Tests the behaviour that client libraries depend on (docs/protocol/client.md 16). Maps each row of that table to its
//! tests, and tests the rows that are not covered elsewhere.

use crate::front::standalone::client::{Client, server};
use crate::front::standalone::requests::{create, create_with};
use quorate_core::config::PeerConfig;
use quorate_core::error::ErrorCode;
use quorate_core::jute::Reader;
use quorate_core::wire::client::{EventKind, Request, Response, WatcherEvent, xid};
use quorate_core::wire::records::{Acl, Id, op, perm};

/// Each row of docs/protocol/client.md 16, with the tests that fail without that behaviour. An entry is
/// `file::test_name`, or names a recording in `server/tests/integration/client_vectors`.
const ROWS: &[(u32, &[&str])] = &[
    (1, &["client_vectors::session", "quirks::every_request_gets_one_reply_in_order"]),
    (2, &["quirks::every_request_gets_one_reply_in_order"]),
    (3, &["quirks::auth_applies_immediately_and_is_answered_in_order"]),
    (4, &["client_vectors::reads", "quirks::every_request_gets_one_reply_in_order"]),
    (5, &["client_vectors::handshake"]),
    (6, &["quirks::replies_carry_only_zxids_that_other_servers_reach"]),
    (7, &["client_vectors::watches"]),
    (8, &["client_vectors::setwatches"]),
    (9, &["client_vectors::setwatches"]),
    // kazoo never sends setWatches, so the server only has to remove the watches of a closed connection.
    (10, &["quirks::watches_end_with_their_connection"]),
    (11, &["client_vectors::multi", "edges::flags_override_the_opcode_in_a_multi"]),
    (12, &["client_vectors::multi", "precedence::multi_op_check_order"]),
    (13, &["client_vectors::create", "edges::sequence_numbers_have_ten_digits_and_count_every_create"]),
    (14, &["client_vectors::create"]),
    (15, &["client_vectors::create", "edges::stored_ephemeral_owners_decode_by_ttl_format"]),
    (16, &["quirks::znode_names_are_returned_unchanged"]),
    (17, &["prepare::flags_and_opcode_give_the_kind"]),
    (18, &["client_vectors::create", "rules::every_other_opcode_ends_the_connection"]),
    (19, &["client_vectors::reads", "quirks::the_configuration_can_be_read_with_a_watch"]),
    (20, &["client_vectors::versions", "edges::create_counter_may_be_negative"]),
    (21, &["client_vectors::handshake"]),
    (22, &["client_vectors::create"]),
    (23, &["client_vectors::watches"]),
    (24, &["quirks::system_znodes_have_czxid_zero"]),
    (25, &["client_vectors::watches"]),
    (26, &["rules::frame_limit_applies_to_requests_but_not_replies"]),
    (27, &["client_vectors::watches"]),
    (28, &["client_vectors::session", "rules::zxids_and_bodies_of_replies"]),
    (29, &["quirks::events_name_the_full_path"]),
    (30, &["client_vectors::handshake"]),
    (31, &["quirks::there_are_no_other_error_codes"]),
    (32, &["quirks::auth_applies_immediately_and_is_answered_in_order"]),
];

#[test]
fn every_row_has_a_test() {
    assert!(ROWS.iter().map(|(row, _)| *row).eq(1..=32));
    for (row, tests) in ROWS {
        for test in *tests {
            let (file, name) = test.split_once("::").expect("file::name");
            let path = match file {
                "client_vectors" => "../server/tests/integration/client_vectors/mod.rs".to_owned(),
                "prepare" => "tests/integration/prepare.rs".to_owned(),
                _ => format!("tests/integration/front/{file}.rs"),
            };
            let path = format!("{}/{path}", env!("CARGO_MANIFEST_DIR"));
            let text = std::fs::read_to_string(path).expect("the test file is readable");
            if file == "client_vectors" {
                assert!(text.contains(&format!("\"client/{name}.json\": ")), "row {row}: there is no recording {name}");
                continue;
            }
            let is_there = text.contains(&format!("fn {name}(")) || text.contains(&format!("\n    {name},"));
            assert!(is_there || text.contains(&format!("\n    {name}\n")), "row {row}: there is no {test}");
        }
    }
}

fn get(path: &str, watch: bool) -> Request<'_> {
    Request::GetData { path: Some(path.into()), watch }
}

#[test]
fn every_request_gets_one_reply_in_order() {
    let (mut s, mut c) = server(PeerConfig::default());
    s.hold();
    let acl = || Some(vec![Acl::world(perm::ALL)]);
    let path = || Some("/a".into());
    let requests = [
        create("/a"),
        get("/a", false),
        Request::Exists { path: path(), watch: true },
        Request::SetData { path: path(), data: None, version: 9 },
        Request::Ping,
        Request::GetChildren { path: path(), watch: false },
        Request::Auth { scheme: Some("digest".into()), auth: Some(b"a:b") },
        Request::Multi(vec![create("/a/b"), create("/a")]),
        Request::MultiRead(vec![get("/none", false)]),
        Request::SetAcl { path: path(), acl: acl(), version: -1 },
        Request::GetAcl { path: path() },
        Request::Sasl { token: None },
        Request::Sync { path: None },
        Request::GetEphemerals { prefix: None },
        Request::GetAllChildrenNumber { path: path() },
        Request::AddWatch { path: path(), mode: 1 },
        Request::RemoveWatches { path: path(), kind: 3 },
        Request::CheckWatches { path: path(), kind: 3 },
        Request::SetWatches { seen: 0, data: vec![], exist: vec![], child: vec![] },
        Request::Reconfig { joining: None, leaving: None, new_members: None, config_id: -1 },
        Request::WhoAmI,
        Request::Delete { path: path(), version: -1 },
        Request::GetChildren2 { path: path(), watch: false },
        Request::CloseSession,
        // A request after closeSession gets no reply.
        Request::Ping,
    ];
    let mut expected = Vec::new();
    for request in &requests {
        let sent = c.send(&mut s, request);
        expected.push(if matches!(request, Request::Ping) { xid::PING } else { sent });
    }
    expected.pop();
    let mut got = Vec::new();
    loop {
        got.extend(c.take(&mut s).into_iter().map(|f| f.xid).filter(|x| *x != xid::EVENT));
        if s.release(1) == 0 {
            break;
        }
    }
    assert_eq!(got, expected);
    assert!(s.is_closed(c.link));
}

#[test]
fn auth_applies_immediately_and_is_answered_in_order() {
    let (mut s, mut c) = server(PeerConfig::default());
    // kazoo authenticates on every connection and expects the next frame to be the reply.
    let digest = Request::Auth { scheme: Some("digest".into()), auth: Some(b"bob:pw") };
    let mut bytes = Vec::new();
    digest.encode(xid::AUTH, &mut bytes);
    s.bytes(c.link, &bytes);
    let replies = c.take(&mut s);
    assert_eq!((replies.len(), replies[0].xid, replies[0].err), (1, xid::AUTH, ErrorCode::Ok));
    // With writes in flight, the identity applies only to requests after the auth request, and replies stay in order.
    let mine = create_with("/mine", b"", vec![Acl { perms: perm::ALL, id: Id::new("auth", "") }]);
    assert_eq!(c.err(&mut s, &mine), ErrorCode::Ok);
    let mut other = Client::connect(&mut s);
    s.hold();
    let set = || Request::SetData { path: Some("/mine".into()), data: None, version: -1 };
    for request in [set(), get("/mine", false), digest, get("/mine", false), set()] {
        other.send(&mut s, &request);
    }
    assert!(other.take(&mut s).is_empty());
    s.release(9);
    let replies: Vec<_> = other.take(&mut s).iter().map(|f| (f.xid, f.err)).collect();
    let (ok, no) = (ErrorCode::Ok, ErrorCode::NoAuth);
    // The Go client sends auth with an ordinary xid, which is echoed.
    assert_eq!(replies, [(1, no), (2, no), (3, ok), (4, ok), (5, ok)]);
}

#[test]
fn replies_carry_only_zxids_that_other_servers_reach() {
    // docs/protocol/client.md 1.4: a new leader reports the previous epoch's last zxid until its own epoch has a
    // transaction. A follower still accepts a client that saw the new epoch's initial zxid on a leader of another
    // implementation. A move record would be such a transaction.
    let text = crate::transcript::run(
        "config failover=0
         ensemble 1 2 3
         quiet start 1 2 3
         quiet time 1000
         hide disk quorum election
         client a connect 1
         client a create /a
         quiet kill 3
         quiet time 3000
         state 2
         client a reconnect 2
         client a get /a
         client a drop
         client a reconnect 1 seen=0x100000002
         client a get /a
         client a drop
         client a reconnect 1 seen=0x200000000
         client a get /a
         client a drop
         client a reconnect 1 seen=0x200000001",
    );
    assert!(text.contains("2 leader of"), "{text}");
    for reply in [
        "2 -> a client reply xid 2 at 0x100000002",
        "1 -> a client reply xid 3 at 0x100000002",
        "1 -> a client reply xid 4 at 0x100000002",
    ] {
        assert!(text.contains(reply), "{reply} is missing in\n{text}");
    }
    assert!(text.ends_with("the client has seen a newer zxid than this server\n"), "{text}");
}

#[test]
fn watches_end_with_their_connection() {
    let (mut s, c) = server(PeerConfig::default());
    let mut watcher = Client::connect(&mut s);
    for request in [
        get("/zookeeper", true),
        Request::AddWatch { path: Some("/".into()), mode: 1 },
        Request::Exists { path: Some("/none".into()), watch: true },
    ] {
        watcher.call(&mut s, &request);
    }
    assert_eq!(s.watch_count(), 3);
    s.disconnect(watcher.link);
    assert_eq!(s.watch_count(), 0);
    assert!(!s.is_closed(c.link));
}

#[test]
fn znode_names_are_returned_unchanged() {
    let (mut s, mut c) = server(PeerConfig::default());
    let mut names = ["_c_0c8e2b6f-41a5-4a0c-9e0e-guid-lock-", "ümlaut", "中", " ", "%", "a..b", "...", "A", "a"];
    names.sort_unstable();
    for name in names {
        let path = format!("/{name}");
        let reply = c.call(&mut s, &create(&path));
        let Ok(Response::Created { path: made, .. }) = Response::decode(op::CREATE, &reply.body) else { panic!() };
        assert_eq!(made, path);
    }
    let reply = c.call(&mut s, &Request::GetChildren { path: Some("/".into()), watch: false });
    let Ok(Response::Names { names: got, .. }) = Response::decode(op::GET_CHILDREN, &reply.body) else { panic!() };
    let mut got: Vec<&str> = got.iter().map(|n| &**n).filter(|n| *n != "zookeeper").collect();
    got.sort_unstable();
    assert_eq!(got, names);
}

#[test]
fn the_configuration_can_be_read_with_a_watch() {
    let (mut s, mut c) = server(PeerConfig::default());
    let reply = c.call(&mut s, &get("/zookeeper/config", true));
    let Ok(Response::Data { data, stat }) = Response::decode(op::GET_DATA, &reply.body) else { panic!() };
    assert_eq!((data, stat.czxid.0, stat.version), (Some(&b""[..]), 0, 0));
    assert_eq!(s.watch_count(), 1);
}

#[test]
fn system_znodes_have_czxid_zero() {
    let (s, _) = server(PeerConfig::default());
    for path in ["/", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"] {
        assert_eq!(s.tree().node(path).expect("reserved").stat().czxid.0, 0, "{path}");
    }
}

#[test]
fn events_name_the_full_path() {
    let (mut s, mut c) = server(PeerConfig::default());
    c.call(&mut s, &create("/chroot"));
    c.call(&mut s, &create("/chroot/app"));
    c.call(&mut s, &Request::AddWatch { path: Some("/chroot".into()), mode: 1 });
    let mut writer = Client::connect(&mut s);
    writer.call(&mut s, &create("/chroot/app/lock"));
    let event = c.take(&mut s).pop().expect("an event");
    let decoded = WatcherEvent::decode(&mut Reader::new(&event.body)).expect("an event");
    assert_eq!((event.xid, decoded.kind, &*decoded.path), (xid::EVENT, EventKind::Created, "/chroot/app/lock"));
}

#[test]
fn there_are_no_other_error_codes() {
    // The codes of docs/protocol/client.md 4, except those that only client libraries generate.
    const SENT: [i32; 25] = [
        0, -2, -5, -6, -8, -12, -13, -14, -101, -102, -103, -108, -110, -111, -112, -114, -115, -118, -119, -120, -121,
        -123, -124, -125, -127,
    ];
    for code in -1000..1000 {
        let known = !matches!(ErrorCode::from_code(code), ErrorCode::Other(_));
        assert_eq!(known, SENT.contains(&code), "{code}");
        assert_eq!(ErrorCode::from_code(code).code(), code);
    }
}
