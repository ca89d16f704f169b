//! The budget of work per connection and turn.

use quorate_core::error::ErrorCode;
use quorate_core::jute::Reader;
use quorate_core::wire::client::Request;
use quorate_core::wire::records::{Acl, perm};

use super::{Server, assert_all_answered, children, create, create_request, get, set};
use crate::support::requests::{delete, set_acl};

#[test]
fn pipelined_reads_are_spread_over_turns_and_a_bystander_is_answered_at_once() {
    let mut s = Server::new(|_| {});
    let (greedy, bystander) = (s.connect(), s.connect());
    s.ok(greedy, create("/a", b"x"));
    s.send(greedy, &vec![get("/a"); 20_000]);
    s.end_turn();
    let mut replies = s.replies(greedy);
    assert!((1000..10_000).contains(&replies.len()) && s.paused.contains(&greedy), "{} replies", replies.len());
    s.send(bystander, &[get("/a"), set("/a", b"y")]);
    s.end_turn();
    assert_all_answered(&s.replies(bystander), 2);
    assert_eq!(s.replies(greedy), [], "only a tick continues the greedy client");
    s.sleep(0);
    replies.extend(s.replies(greedy));
    assert_all_answered(&replies, 20_000);
    assert!(!s.paused.contains(&greedy));
}

#[test]
fn many_connections_cannot_make_one_turn_long() {
    let mut s = Server::new(|_| {});
    let (greedy, bystander): (Vec<_>, _) = ((0..50).map(|_| s.connect()).collect(), s.connect());
    s.ok(bystander, create("/large", &vec![7; 500_000]));
    greedy.iter().for_each(|link| s.send(*link, &[get("/large")]));
    s.send(bystander, &[get("/")]);
    assert_all_answered(&s.replies(bystander), 1);
    let served = |s: &Server| greedy.iter().filter(|link| s.received.contains_key(link)).count();
    let at_once = served(&s);
    assert!(at_once < 12, "{at_once} large reads in one turn");
    s.end_turn();
    s.tick();
    assert!(served(&s) == at_once + 1 && s.received.contains_key(&greedy[at_once]), "the oldest one is next");
    s.sleep(0);
    assert_eq!(served(&s), greedy.len());
}

#[test]
fn a_long_turn_is_followed_by_a_rest_for_small_requests() {
    let mut s = Server::new(|_| {});
    let (greedy, late, bystander) = (s.connect(), s.connect(), s.connect());
    s.ok(greedy, create("/large", &vec![7; 500_000]));
    s.send(greedy, &vec![get("/large"); 8]);
    s.now.mono_ms += 20;
    s.end_turn();
    let at_once = s.replies(greedy).len();
    s.send(late, &[get("/large")]);
    s.ok(bystander, set("/", b"x"));
    assert!(s.replies(greedy).is_empty() && s.replies(late).is_empty(), "large reads wait during the rest");
    s.sleep(10);
    assert_eq!((at_once + s.replies(greedy).len(), s.replies(late).len()), (8, 1));
}

#[test]
fn waiting_connections_are_served_although_every_turn_is_long() {
    let mut s = Server::new(|_| {});
    let greedy = s.connect();
    s.ok(greedy, create("/large", &vec![7; 500_000]));
    s.send(greedy, &vec![get("/large"); 8]);
    for _ in 0..20 {
        s.input(quorate_core::event::Input::Tick);
        s.now.mono_ms += 20;
        s.end_turn();
    }
    assert_all_answered(&s.replies(greedy), 8);
}

#[test]
fn large_set_watches_is_spread_over_turns_and_misses_no_change() {
    let mut s = Server::new(|_| {});
    let (watcher, writer) = (s.connect(), s.connect());
    let paths: Vec<String> = (0..20_000).map(|n| format!("/absent-{n}")).collect();
    let exist = paths.iter().map(|path| path.as_str().into()).collect();
    s.send(watcher, &[Request::SetWatches { seen: 0, data: Vec::new(), exist, child: Vec::new() }, get("/")]);
    assert!((1..5000).contains(&s.peer.watches().count()), "{} watches in one turn", s.peer.watches().count());
    // The first path is already watched, and the last one is not yet.
    let changed = [&paths[0], &paths[19_999]];
    s.send(writer, &changed.map(|path| create(path, b"")));
    s.end_turn();
    assert_all_answered(&s.replies(writer), 2);
    s.sleep(0);
    let frames = s.replies(watcher);
    let (events, replies) = frames.split_at(2);
    assert!(events.iter().zip(changed).all(|(event, path)| event.xid == -1 && event.body.ends_with(path.as_bytes())));
    assert_all_answered(replies, 2);
    assert_eq!((s.peer.watches().count(), s.peer.front().buffered_output()), (19_998, 0));
}

/// Runs one multiRead on a server that divides it while another client changes what it has already read, and on a
/// server that executes it at once after the changes.
#[test]
fn multi_read_over_several_turns_shows_one_state() {
    let value = vec![1; 3000];
    let paths = ["/changed", "/deleted", "/created", "/hidden", "/same", "/replaced"];
    let mut parts: Vec<_> = paths.iter().cycle().take(60).map(|path| get(path)).collect();
    parts.insert(0, children("/same"));
    parts.push(get("/zookeeper/quota"));
    let changes = [
        set("/changed", b"new"),
        delete("/deleted"),
        create("/created", b"new"),
        set_acl("/hidden", vec![Acl::world(perm::WRITE)]),
        create("/same/child", b""),
        Request::Multi(vec![delete("/replaced"), create("/replaced", &value)]),
    ];
    let start = |turn_work| {
        let mut s = Server::new(|cfg| cfg.limits.fairness.turn_work = turn_work);
        let (reader, writer) = (s.connect(), s.connect());
        paths.iter().filter(|path| **path != "/created").for_each(|path| _ = s.ok(writer, create(path, &value)));
        (s, reader, writer)
    };

    let (mut s, reader, writer) = start(16_000);
    s.send(reader, &[Request::MultiRead(parts.clone())]);
    (0..3).for_each(|_| s.tick());
    for change in &changes {
        s.send(writer, std::slice::from_ref(change));
        s.end_turn();
        assert_all_answered(&s.replies(writer), 1);
    }
    assert!(s.replies(reader).is_empty() && s.peer.front().buffered_output() > 30_000, "the read must be in progress");
    s.sleep(0);
    let divided = s.replies(reader);
    assert_eq!(s.peer.front().buffered_output(), 0);

    // After the changes, each of these is too cheap to be divided.
    let (mut s, reader, writer) = start(usize::MAX);
    changes.iter().for_each(|change| _ = s.ok(writer, change.clone()));
    let end_len = s.ok(reader, Request::MultiRead(Vec::new())).len();
    let mut expected = Vec::new();
    for part in parts {
        expected.truncate(expected.len().saturating_sub(end_len));
        expected.extend(s.ok(reader, Request::MultiRead(vec![part])));
    }
    assert_all_answered(&divided, 1);
    assert!(divided[0].body == expected);
}

#[test]
fn multi_read_past_its_limit_fails_before_anything_is_encoded() {
    let mut s = Server::new(|_| {});
    let link = s.connect();
    s.ok(link, create("/large", &vec![7; 1_000_000]));
    s.send(link, &[Request::MultiRead(vec![get("/large"); 700])]);
    let replies = s.replies(link);
    assert_eq!((replies[0].err, replies[0].body.len()), (ErrorCode::MarshallingError, 0));
    let work = s.peer.front().activity(s.now.mono_ms).clients[0].total.work;
    assert!(work < 2_000_000, "{work}");
}

#[test]
fn expensive_reads_between_writes_keep_their_order_and_their_budget() {
    let mut s = Server::new(|_| {});
    let link = s.connect_stalled();
    let (old, new) = (vec![1; 600_000], [2]);
    s.send(link, &[create("/a", &old)]);
    s.sleep(0);
    s.replies(link);
    s.send(link, &[vec![set("/", b"")], vec![get("/a"); 15], vec![set("/a", &new), get("/a")]].concat());
    s.sleep(0);
    assert!(s.peer.front().buffered_output() < 2 << 20, "reads before a later write must wait for the client too");
    s.resume(link);
    let replies = s.replies(link);
    assert_all_answered(&replies, 18);
    assert!(replies[1..16].iter().all(|reply| reply.body.len() > old.len()) && replies[17].body.len() < 100);
}

#[test]
fn large_multis_wait_for_each_other_and_a_small_one_does_not() {
    let mut s = Server::new(|cfg| cfg.limits.fairness.turn_work = usize::MAX);
    let (greedy, bystander) = (s.connect(), s.connect());
    s.send(greedy, &vec![Request::Multi(vec![set("/", &[0; 1000]); 200]); 10]);
    assert_eq!(s.peer.front().outstanding(), 2);
    s.send(bystander, &[Request::Multi(vec![set("/", b"")])]);
    assert_eq!(s.peer.front().outstanding(), 3);
    s.sleep(0);
    assert_all_answered(&s.replies(greedy), 10);
}

#[test]
fn get_ephemerals_matches_text_prefixes() {
    let mut s = Server::new(|_| {});
    let (link, other) = (s.connect(), s.connect());
    ["/a", "/a/b", "/ab", "/c"].into_iter().for_each(|path| _ = s.ok(link, create(path, b"")));
    let own = ["/a/b/x", "/a/b/y", "/a/bx", "/a/x", "/ab/x", "/ax", "/c/x", "/x"];
    own.into_iter().for_each(|path| _ = s.ok(link, create_request(path, b"", 1)));
    s.ok(other, create_request("/a/other", b"", 1));
    for prefix in ["", "/", "/a", "/a/", "/a/b", "/a/b/", "/a/b/x", "/a/b/x/", "/x", "a", "//", "//a", "/a//", "/no/x"]
    {
        let body = s.ok(link, Request::GetEphemerals { prefix: Some(prefix.into()) });
        let mut found = Reader::new(&body).strings().unwrap().unwrap();
        found.sort();
        assert_eq!(found, own.into_iter().filter(|path| path.starts_with(prefix)).collect::<Vec<_>>(), "{prefix}");
    }
}
