//! The limits on the replies and the watches of all connections together.

use quorate_core::error::CloseReason;
use quorate_core::wire::client::{Request, xid};

use super::{Server, assert_all_answered, create, get};

pub(super) const LIMIT: usize = 8 << 20;
const VALUE_BYTES: usize = 500_000;

/// Returns a server whose totals are all [`LIMIT`], with a large value at `/large`.
pub(super) fn server() -> Server {
    let mut s = Server::new(|cfg| {
        let fairness = &mut cfg.limits.fairness;
        (fairness.output_bytes, fairness.input_bytes, fairness.watch_bytes) = (LIMIT, LIMIT, LIMIT);
    });
    let link = s.connect();
    s.ok(link, create("/large", &vec![7; VALUE_BYTES]));
    s.disconnect(link);
    s
}

fn names_key(why: Option<&CloseReason>, wanted: &str) -> bool {
    why.is_some_and(|why| why.to_string().contains(&format!("the limit {wanted}=")))
}

#[test]
fn large_reads_of_many_healthy_clients_wait_and_none_is_closed() {
    let mut s = server();
    let links: Vec<_> = (0..100).map(|_| s.connect_stalled()).collect();
    links.iter().for_each(|link| s.send(*link, &[get("/large")]));
    s.sleep(1000);
    assert!((LIMIT / 2..LIMIT + VALUE_BYTES).contains(&s.peer.front().buffered_output()));
    for link in &links {
        s.resume(*link);
        assert!(s.peer.front().buffered_output() < LIMIT + VALUE_BYTES);
    }
    links.iter().for_each(|link| assert_all_answered(&s.replies(*link), 1));
    assert_eq!((s.closed.len(), s.peer.front().buffered_output()), (0, 0));
}

#[test]
fn clients_that_do_not_read_are_closed_when_others_need_the_memory() {
    let mut s = server();
    let stalled: Vec<_> = (0..16).map(|_| s.connect_stalled()).collect();
    let (small, large) = (s.connect(), s.connect());
    stalled.iter().for_each(|link| s.send(*link, &[get("/large")]));
    s.sleep(3000);
    assert!(s.closed.is_empty(), "no client is waiting");
    s.ok(small, get("/"));
    s.send(large, &[get("/large")]);
    s.sleep(1900);
    assert!(s.closed.is_empty() && s.replies(large).is_empty());
    s.sleep(200);
    assert_all_answered(&s.replies(large), 1);
    assert!(s.closed.keys().eq(&stalled) && s.closed.values().all(|why| *why == CloseReason::TooSlow));
}

#[test]
fn only_one_reply_at_a_time_may_exceed_the_limit() {
    let mut s = server();
    let (first, second, bystander) = (s.connect_stalled(), s.connect(), s.connect());
    let oversized = [Request::MultiRead(vec![get("/large"); 40])];
    s.send(first, &oversized);
    s.sleep(0);
    s.send(second, &oversized);
    s.sleep(0);
    assert!((40 * VALUE_BYTES..41 * VALUE_BYTES).contains(&s.peer.front().buffered_output()));
    s.ok(bystander, get("/large"));
    s.sleep(2100);
    assert_all_answered(&s.replies(second), 1);
    assert!(s.closed.keys().eq([&first]));
}

#[test]
fn client_with_most_watches_is_closed_and_others_keep_theirs() {
    let mut s = server();
    let (greedy, bystander) = (s.connect(), s.connect());
    let watch = |path: String| Request::Exists { path: Some(path.into()), watch: true };
    let mut names = (0..).map(|n| format!("/{n:0>900}"));
    while s.peer.watches().bytes() < LIMIT - 1000 {
        s.call(greedy, watch(names.next().unwrap()));
    }
    assert!(s.closed.is_empty());
    // The bystander's watch is the one that passes the limit.
    let path = format!("/{}", "b".repeat(1000));
    s.call(bystander, watch(path.clone()));
    assert!(names_key(s.closed.get(&greedy), "quorate.fairness.maxWatchBytes"), "{:?}", s.closed);
    assert_eq!((s.closed.len(), s.peer.watches().count()), (1, 1));
    s.send(bystander, &[create(&path, b"")]);
    s.sleep(0);
    assert_eq!(s.frames(bystander).iter().map(|frame| frame.xid).collect::<Vec<_>>(), [xid::EVENT, 1]);
    assert_eq!(s.peer.watches().bytes(), 0);
}

#[test]
fn watches_may_use_what_the_tree_leaves_of_its_budget() {
    let mut s = Server::new(|cfg| {
        cfg.limits.memory.process_bytes = 8 * LIMIT as u64;
        cfg.limits.memory.tree_bytes = 2 * LIMIT as u64;
    });
    let (watcher, writer) = (s.connect(), s.connect());
    let mut names = (0..).map(|n| format!("/{n:0>30000}"));
    while s.peer.watches().bytes() < 2 * LIMIT {
        s.call(watcher, Request::Exists { path: Some(names.next().unwrap().into()), watch: true });
    }
    for n in 0..20 {
        assert!(n > 15 || s.closed.is_empty());
        s.ok(writer, create(&format!("/{n}"), &vec![7; VALUE_BYTES]));
    }
    assert!(names_key(s.closed.get(&watcher), "quorate.fairness.maxWatchBytes"), "{:?}", s.closed);
}

#[test]
fn watches_of_a_closed_connection_are_removed_over_several_turns() {
    let mut s = server();
    let link = s.connect();
    let exist = (0..20_000).map(|n| format!("/{n}").into()).collect();
    s.ok(link, Request::SetWatches { seen: 0, data: Vec::new(), exist, child: Vec::new() });
    s.disconnect(link);
    assert!((10_000..20_000).contains(&s.peer.watches().count()));
    s.sleep(0);
    assert_eq!((s.peer.watches().count(), s.peer.watches().bytes()), (0, 0));
}
