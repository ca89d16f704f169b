//! Tests a watcher that does not read its events: its backlog is bounded, and other clients are unaffected.

use crate::front::standalone::Standalone;
use crate::front::standalone::client::Client;
use crate::front::standalone::requests::{create_with, open};
use quorate_core::config::PeerConfig;
use quorate_core::ids::{LinkId, Zxid};
use quorate_core::wire::client::{Request, next_frame};

/// The number of unsent output bytes above which the server stops reading from a client.
const OUTPUT_LIMIT: usize = 1000;
/// The backlog of watch events of all clients at which one is closed, in bytes.
const EVENT_BACKLOG_LIMIT: usize = 16 * OUTPUT_LIMIT;

fn server() -> Standalone {
    let mut cfg = PeerConfig::default();
    cfg.limits.client_output_bytes = OUTPUT_LIMIT;
    cfg.limits.fairness.output_bytes = EVENT_BACKLOG_LIMIT / 2;
    Standalone::new(cfg, Zxid::ZERO)
}

fn client(server: &mut Standalone) -> LinkId {
    Client::connect(server).link
}

fn call(server: &mut Standalone, link: LinkId, request: &Request<'_>) -> usize {
    let mut bytes = Vec::new();
    request.encode(1, &mut bytes);
    server.bytes(link, &bytes);
    frames(&server.take_sent(link))
}

fn frames(mut bytes: &[u8]) -> usize {
    let mut count = 0;
    while let Some(frame) = next_frame(bytes, usize::MAX).expect("the output consists of valid frames") {
        bytes = &bytes[4 + frame.len()..];
        count += 1;
    }
    count
}

fn watch(server: &mut Standalone, link: LinkId) {
    let request = Request::AddWatch { path: Some("/".into()), mode: 1 };
    assert_eq!(call(server, link, &request), 1);
}

fn set(server: &mut Standalone, link: LinkId) {
    let request = Request::SetData { path: Some("/zookeeper".into()), data: Some(b"news"), version: -1 };
    assert_eq!(call(server, link, &request), 1);
}

#[test]
fn slow_watcher_is_closed_and_others_get_every_event() {
    let mut s = server();
    let (slow, quick, writer) = (client(&mut s), client(&mut s), client(&mut s));
    watch(&mut s, slow);
    watch(&mut s, quick);
    let (mut sets, mut received) = (0, 0);
    while !s.is_closed(slow) {
        assert!(sets < EVENT_BACKLOG_LIMIT, "the slow watcher was not closed at its backlog limit");
        set(&mut s, writer);
        sets += 1;
        received += frames(&s.take_sent(quick));
    }
    set(&mut s, writer);
    received += frames(&s.take_sent(quick));
    assert_eq!(received, sets + 1);
    assert!(!s.is_closed(quick) && !s.is_closed(writer));
    let backlog = sets * (32 + "/zookeeper".len());
    assert!((EVENT_BACKLOG_LIMIT * 9 / 10..EVENT_BACKLOG_LIMIT + 200).contains(&backlog), "backlog of {backlog} bytes");
}

#[test]
fn large_reply_does_not_close_the_connection() {
    let mut s = server();
    let (slow, writer) = (client(&mut s), client(&mut s));
    watch(&mut s, slow);
    let long = vec![b'.'; 2 * EVENT_BACKLOG_LIMIT];
    call(&mut s, writer, &create_with("/long", &long, open()));
    s.take_sent(slow);
    let mut bytes = Vec::new();
    Request::GetData { path: Some("/long".into()), watch: false }.encode(1, &mut bytes);
    s.bytes(slow, &bytes);
    (0..10).for_each(|_| set(&mut s, writer));
    assert!(!s.is_closed(slow), "a large reply must not count towards the event backlog");
    assert_eq!(frames(&s.take_all(slow)), 11);
}

#[test]
fn watchers_share_their_backlog_and_the_one_furthest_behind_is_closed() {
    let mut s = server();
    let writer = client(&mut s);
    let watchers: Vec<LinkId> = (0..8).map(|_| client(&mut s)).collect();
    watch(&mut s, watchers[3]);
    (0..100).for_each(|_| set(&mut s, writer));
    let others: Vec<LinkId> = watchers.iter().copied().filter(|link| *link != watchers[3]).collect();
    others.iter().for_each(|link| watch(&mut s, *link));
    let mut sets = 0;
    while !watchers.iter().any(|link| s.is_closed(*link)) {
        set(&mut s, writer);
        sets += 1;
    }
    assert!(s.is_closed(watchers[3]) && sets > 100, "closed after {sets} writes");
    for link in others {
        assert_eq!((frames(&s.take_all(link)), s.is_closed(link)), (sets, false));
    }
}

/// A client with too much unread output is not read from, and may be unable to send. Reading output must then count as
/// activity.
#[test]
fn reading_output_keeps_the_session_alive() {
    let mut s = server();
    let (slow, writer) = (client(&mut s), client(&mut s));
    watch(&mut s, slow);
    for _ in 0..10 {
        (0..40).for_each(|_| set(&mut s, writer));
        s.sleep(4000);
        assert!(!s.is_closed(slow), "the session must stay alive while the client reads");
        assert!(s.take_all(slow).len() > OUTPUT_LIMIT);
    }
    s.sleep(30_000);
    assert!(s.is_closed(slow), "the session must expire after the client stops reading");
}
