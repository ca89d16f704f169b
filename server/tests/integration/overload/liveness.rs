//! A client whose request waits keeps its session for as long as it shows that it is alive, and no longer.

use quorate_core::event::Event;
use quorate_core::ids::{LinkId, Millis};
use quorate_core::wire::client::Request;

use super::rates::limited;
use super::totals::server;
use super::{Server, TIMEOUT_MS, assert_all_answered, get, set};

const STEP_MS: Millis = 500;
const TIMEOUT: Millis = TIMEOUT_MS as Millis;

fn expired(s: &Server) -> usize {
    s.events.iter().filter(|event| matches!(event, Event::SessionExpired { .. })).count()
}

/// Returns a server with a large value and without a session.
fn deserted() -> Server {
    let mut s = server();
    s.sleep(2 * TIMEOUT);
    s.events.clear();
    s
}

/// Runs `step` for three timeouts, and checks that only the session of `silent` expires, and in time.
fn only_one_expires(s: &mut Server, silent: LinkId, mut step: impl FnMut(&mut Server)) {
    let latest = TIMEOUT + s.peer.config().timing.tick_ms + STEP_MS;
    for waited in (STEP_MS..3 * TIMEOUT).step_by(STEP_MS as usize) {
        step(s);
        s.sleep(STEP_MS);
        assert!(waited >= TIMEOUT || expired(s) == 0, "after {waited} ms");
        assert!(waited < latest || (expired(s) == 1 && s.closed.keys().eq([&silent])), "{:?}", s.closed);
    }
}

#[test]
fn a_client_that_waits_for_memory_must_ping_and_no_ping_overtakes_its_request() {
    let (mut s, oversized) = (deserted(), [Request::MultiRead(vec![get("/large"); 40])]);
    let (slow, alive, silent) = (s.connect_stalled(), s.connect(), s.connect());
    for link in [slow, alive, silent] {
        s.send(link, &oversized);
        s.sleep(0);
    }
    only_one_expires(&mut s, silent, |s| {
        s.read_slowly(slow, 20_000);
        s.ping(alive);
    });
    assert_eq!(s.frames(alive), []);
}

/// The C client sends no ping while a request is outstanding.
#[test]
fn reading_a_long_reply_is_contact_and_taking_events_is_not() {
    let mut s = deserted();
    let (reader, frozen, writer) = (s.connect_stalled(), s.connect(), s.connect());
    s.ok(frozen, Request::AddWatch { path: Some("/".into()), mode: 1 });
    s.send(reader, &[get("/large")]);
    only_one_expires(&mut s, frozen, |s| {
        s.read_slowly(reader, 5000);
        s.ok(writer, Request::Multi(vec![set("/", b""); 500]));
    });
}

#[test]
fn requests_that_run_after_a_delay_are_contact() {
    let mut s = limited("1 writes/s per address");
    let link = s.connect();
    s.send(link, &vec![set("/", b""); 30]);
    s.sleep(30_000);
    assert_all_answered(&s.frames(link), 30);
    assert!(s.closed.is_empty() && expired(&s) == 0);
}
