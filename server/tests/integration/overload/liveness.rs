//! A client whose request waits keeps its session for as long as it shows that it is alive, and no longer.

use quorate_core::event::Event;
use quorate_core::ids::{LinkId, Millis};
use quorate_core::wire::client::Request;

use super::rates::limited;
use super::totals::server;
use super::{Server, TIMEOUT_MS, get, set};

const STEP_MS: Millis = 500;

/// Lets one client ping and one fall silent while `request` waits, and checks that only the second loses its session.
/// `keep_waiting` runs at every step.
fn only_the_silent_client_expires(s: &mut Server, request: &Request<'_>, mut keep_waiting: impl FnMut(&mut Server)) {
    let (alive, silent) = (s.connect(), s.connect_from("10.0.0.2"));
    [alive, silent].into_iter().for_each(|link| s.send(link, std::slice::from_ref(request)));
    let timeout = Millis::from(TIMEOUT_MS);
    let latest = timeout + timeout / 12 + s.peer.config().timing.tick_ms + STEP_MS;
    for waited in (STEP_MS..3 * timeout).step_by(STEP_MS as usize) {
        keep_waiting(s);
        s.sleep(STEP_MS);
        // Only a connection that is read shows that it has been closed.
        assert!(waited < timeout / 6 || !(s.paused.contains(&alive) || s.paused.contains(&silent)));
        if !s.paused.contains(&alive) {
            s.send(alive, &[Request::Ping]);
        }
        let expired = s.events.iter().filter(|event| matches!(event, Event::SessionExpired { .. })).count();
        assert!(waited >= timeout || expired == 0, "after {waited} ms");
        assert!(waited < latest || (expired == 1 && s.closed.contains_key(&silent)), "{expired}: {:?}", s.closed);
    }
    assert!(s.replies(alive).is_empty(), "the request must wait throughout");
    assert!(!s.closed.contains_key(&alive));
}

#[test]
fn a_client_that_waits_for_reply_memory_must_ping() {
    let mut s = server();
    // The session of the client that has created the value must not expire during the test.
    s.sleep(2 * Millis::from(TIMEOUT_MS));
    s.events.clear();
    let slow: Vec<LinkId> = (0..64).map(|_| s.connect_stalled()).collect();
    slow.iter().for_each(|link| s.send(*link, &[get("/large")]));
    s.sleep(0);
    only_the_silent_client_expires(&mut s, &get("/large"), |s| {
        for link in &slow {
            s.read_slowly(*link, 20_000);
            if !s.paused.contains(link) {
                s.send(*link, &[Request::Ping]);
            }
        }
    });
}

#[test]
fn a_client_that_waits_for_a_rate_limit_must_ping() {
    let mut s = limited("1 writes/s per address");
    only_the_silent_client_expires(&mut s, &Request::Multi(vec![set("/", b""); 100]), |_| ());
}

/// The C client sends no ping while a request is outstanding, and events keep it from reconnecting.
#[test]
fn a_client_that_waits_and_takes_events_need_not_ping() {
    let mut s = limited("1 writes/s per address");
    let (waiting, writer) = (s.connect(), s.connect_from("10.0.0.2"));
    s.ok(waiting, Request::AddWatch { path: Some("/".into()), mode: 1 });
    s.send(waiting, &[Request::Multi(vec![set("/", b""); 30])]);
    for _ in 0..10 {
        s.sleep(Millis::from(TIMEOUT_MS) / 2);
        s.ok(writer, set("/", b""));
    }
    assert!(s.closed.is_empty(), "{:?}", s.closed);
    assert!(s.frames(waiting).iter().any(|frame| frame.xid == 1));
}

/// Without a frame, the C client disconnects after two thirds of its timeout. The next server that it tries may hang.
#[test]
fn a_client_that_gives_up_a_wait_has_its_whole_timeout_to_reconnect() {
    let mut s = limited("1 writes/s per address");
    let (link, timeout) = (s.connect(), Millis::from(TIMEOUT_MS));
    let has_expired = |s: &Server| s.events.iter().any(|event| matches!(event, Event::SessionExpired { .. }));
    s.send(link, &[Request::Multi(vec![set("/", b""); 30])]);
    s.sleep(2 * timeout / 3);
    s.disconnect(link);
    s.sleep(timeout);
    assert!(!has_expired(&s));
    s.sleep(s.peer.config().timing.tick_ms);
    assert!(has_expired(&s));
}
