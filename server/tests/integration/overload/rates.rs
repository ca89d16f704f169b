//! Rate limits.

use quorate_core::config::Fairness;
use quorate_core::event::Event;
use quorate_core::ids::LinkId;
use quorate_core::tree::acl::digest_id;
use quorate_core::wire::client::{Request, xid};

use super::{Server, TIMEOUT_MS, assert_all_answered, create, get, set};

pub(super) fn limited(rule: &str) -> Server {
    Server::new(|cfg| {
        cfg.limits.fairness.rate_limits = vec![rule.parse().unwrap()];
        cfg.features.auth.super_digest = Some(digest_id(b"super:secret", cfg.features.auth.digest_algorithm));
    })
}

fn login(s: &mut Server, credentials: &str) -> LinkId {
    let link = s.connect();
    s.ok(link, Request::Auth { scheme: Some("digest".into()), auth: Some(credentials.as_bytes()) });
    link
}

/// Sends a request 20 times, and returns how many are answered without delay.
fn burst(s: &mut Server, link: LinkId, request: &Request<'_>) -> usize {
    s.send(link, &vec![request.clone(); 20]);
    s.sleep(0);
    s.replies(link).len()
}

#[test]
fn requests_over_the_rate_are_delayed_and_all_succeed() {
    let mut s = limited("3000 requests/s per address");
    let link = s.connect();
    s.send(link, &vec![get("/"); 10_000]);
    let mut replies = Vec::new();
    for (ms, expected) in [(0, 3000), (500, 4500), (1000, 7500), (1000, 10_000)] {
        s.sleep(ms);
        replies.extend(s.replies(link));
        assert_eq!(replies.len(), expected);
    }
    assert_all_answered(&replies, 10_000);
    let warnings = s.events.iter().filter(|e| matches!(e, Event::Warning(text) if text.contains("3000 requests/s")));
    assert_eq!(warnings.count(), 1);
}

#[test]
fn a_delay_ends_before_the_client_gives_up_and_no_ping_overtakes_it() {
    let mut s = limited("1 writes/s per address");
    let (link, longest) = (s.connect(), i64::from(TIMEOUT_MS / 4));
    s.ok(link, Request::Multi(vec![set("/", b""); 60]));
    s.send(link, &[set("/", b""), Request::Ping]);
    s.sleep(longest - 1);
    assert_eq!(s.frames(link), []);
    s.sleep(1);
    assert_eq!(s.frames(link).iter().map(|frame| frame.xid).collect::<Vec<_>>(), [1, xid::PING]);
    assert_eq!(s.peer.front().stats().rate_overruns, 1);
}

#[test]
fn a_multi_delays_later_requests_by_its_operations() {
    let mut s = limited("50 writes/s for subtree /");
    let (batch, other) = (s.connect(), s.connect());
    s.ok(batch, Request::Multi(vec![set("/", b""); 99]));
    s.send(other, &[set("/", b"")]);
    s.sleep(999);
    assert_eq!(s.replies(other), []);
    s.sleep(1);
    assert_all_answered(&s.replies(other), 1);
}

#[test]
fn a_debt_ends_soon_after_its_load() {
    let mut s = limited("1 writes/s for subtree /");
    let batch = s.connect();
    s.ok(batch, Request::Multi(vec![set("/", b""); 1000]));
    s.sleep(s.peer.config().timing.max_session_ms / 4 + 1000);
    let other = s.connect();
    s.ok(other, set("/", b""));
}

#[test]
fn counting_limit_delays_nothing() {
    let mut s = limited("count 5 reads/s per address");
    let link = s.connect();
    assert_eq!(burst(&mut s, link, &get("/")), 20);
    s.sleep(1000);
    assert_eq!(burst(&mut s, link, &get("/")), 20);
    let usage = s.peer.front().rate_limit_usage()[0];
    assert_eq!((usage.exceeded, usage.delay_ms, s.peer.front().stats().rate_limited), (30, 0, 30));
}

#[test]
fn address_limits_apply_to_their_addresses() {
    let addresses = ["10.1.0.1", "::ffff:10.1.0.1", "10.1.9.9", "10.2.0.1", "a01::1"];
    for (rule, expected) in [
        ("5 requests/s per address", [5, 0, 5, 5, 5]),
        ("5 requests/s for address 10.1.0.0/16", [5, 0, 0, 20, 20]),
        ("5 requests/s for address 10.2.0.1", [20, 20, 20, 5, 20]),
        ("5 requests/s for address ::/0", [20, 20, 20, 20, 5]),
        ("5 writes/s per address", [20; 5]),
    ] {
        let mut s = limited(rule);
        let links = addresses.map(|address| s.connect_from(address));
        assert_eq!(links.map(|link| burst(&mut s, link, &get("/"))), expected, "{rule}");
    }
}

#[test]
fn identity_limits_apply_to_their_identities_and_never_to_the_super_user() {
    for (rule, expected) in [
        ("5 reads/s per identity", [5, 0, 5, 20, 20]),
        ("5 reads/s for identity digest:bob", [20, 20, 5, 20, 20]),
        ("5 reads/s per address", [5, 0, 0, 20, 0]),
    ] {
        let mut s = limited(rule);
        let [a, b, c, d] = ["ann:1", "ann:1", "bob:2", "super:secret"].map(|credentials| login(&mut s, credentials));
        let links = [a, b, c, d, s.connect()];
        assert_eq!(links.map(|link| burst(&mut s, link, &get("/"))), expected, "{rule}");
    }
}

#[test]
fn subtree_limit_counts_each_operation_inside_the_subtree() {
    let multi = Request::Multi(vec![set("/jobs", b""), set("/", b""), set("/jobs", b"")]);
    for (request, expected) in
        [(set("/jobs/a/b", b""), 6), (set("/jobs", b""), 6), (multi, 3), (set("/jobs2", b""), 20), (get("/jobs"), 20)]
    {
        let mut s = limited("6 writes/s for subtree /jobs");
        let link = s.connect();
        s.ok(link, create("/jobs", b""));
        s.sleep(1000);
        assert_eq!(burst(&mut s, link, &request), expected, "{request:?}");
    }
}

#[test]
fn connections_share_a_rate_in_turn() {
    let mut s = limited("10 writes/s for subtree /");
    let (greedy, modest, gone) = (s.connect(), s.connect(), s.connect());
    s.send(greedy, &vec![set("/", b""); 1000]);
    s.send(gone, &vec![set("/", b""); 1000]);
    s.disconnect(gone);
    s.send(modest, &[set("/", b"")]);
    s.sleep(300);
    assert_all_answered(&s.replies(modest), 1);
}

#[test]
fn rules_are_printed_as_written_and_mistakes_are_explained() {
    let reprint = |rule: &str| -> Result<String, String> {
        Ok(Fairness { rate_limits: vec![rule.parse()?], ..Fairness::default() }.rate_limits[0].to_string())
    };
    for rule in
        ["count 1 reads/s per identity", "9 writes/s for identity x509:CN=a b,O=c", "7 requests/s for subtree /a b"]
    {
        assert_eq!(reprint(rule).unwrap(), rule);
    }
    for (rule, hint) in [
        ("", "a rate from 1"),
        ("0 reads/s per address", "a rate from 1"),
        ("5 per address", "requests/s"),
        ("5 reads/s", "per address"),
        ("5 reads/s per address 10.0.0.1", "for address NETWORK"),
        ("5 reads/s for address 10.0.0.0/33", "an IP address"),
        ("5 reads/s for identity bob", "scheme"),
        ("5 reads/s for subtree /a/", "trailing slash"),
    ] {
        let message = reprint(rule).unwrap_err();
        assert!(message.contains(hint), "{rule}: {message}");
    }
}
