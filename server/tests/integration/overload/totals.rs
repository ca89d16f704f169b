//! The limits on the replies and the watches of all connections together.

use quorate_core::error::CloseReason;
use quorate_core::wire::client::{Request, xid};

use super::{Server, assert_all_answered, create, create_request, get, set};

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
fn clients_that_do_not_read_hold_little_and_delay_no_other() {
    let mut s = server();
    let (fast, paths): (_, Vec<_>) = (s.connect(), (0..100).map(|n| format!("/{n}")).collect());
    paths.iter().for_each(|path| _ = s.ok(fast, create(path, &vec![7; VALUE_BYTES])));
    let links: Vec<_> = paths.iter().map(|_| s.connect_stalled()).collect();
    links.iter().zip(&paths).for_each(|(link, path)| s.send(*link, &vec![get(path); 3]));
    s.sleep(3000);
    assert!(s.peer.front().buffered_output() < LIMIT * 3 / 4);
    assert!(s.ok(fast, get("/large")).len() > VALUE_BYTES);
    assert!(s.ok(fast, Request::MultiRead(vec![get("/large"); 20])).len() > 20 * VALUE_BYTES);
    for link in links {
        s.resume(link);
        assert_all_answered(&s.replies(link), 3);
    }
    assert_eq!((s.closed.len(), s.peer.front().buffered_output()), (0, 0));
}

#[test]
fn a_value_that_changes_while_it_is_sent_is_kept_once() {
    let (old, delete) = (vec![7; VALUE_BYTES], Request::Delete { path: Some("/e".into()), version: -1 });
    for change in [set("/e", &[8; 10]), delete.clone(), Request::Multi(vec![delete]), Request::CloseSession] {
        let mut s = server();
        let owner = s.connect();
        s.ok(owner, create_request("/e", &old, 1));
        let links: Vec<_> = (0..50).map(|_| s.connect_stalled()).collect();
        links.iter().for_each(|link| s.send(*link, &[get("/e")]));
        s.sleep(0);
        let before = s.peer.front().buffered_output();
        s.ok(owner, change);
        assert_eq!(s.peer.front().buffered_output(), before + VALUE_BYTES);
        for link in links {
            s.resume(link);
            assert!(s.replies(link)[0].body[4..][..VALUE_BYTES] == old);
        }
    }
}

#[test]
fn the_root_can_change_while_it_is_read_by_its_empty_name() {
    let (mut s, old) = (server(), vec![7; VALUE_BYTES]);
    let (writer, link) = (s.connect(), s.connect_stalled());
    s.ok(writer, set("/", &old));
    s.send(link, &[get("")]);
    s.ok(writer, set("/", b""));
    s.resume(link);
    assert!(s.replies(link)[0].body[4..][..VALUE_BYTES] == old);
}

#[test]
fn old_values_use_free_memory_before_a_reader_is_closed() {
    let mut s = Server::new(|cfg| cfg.limits.memory.process_bytes = 256 << 20);
    let (writer, mut links) = (s.connect(), Vec::new());
    while s.closed.is_empty() {
        links.push(s.connect_stalled());
        s.ok(writer, set("/", &vec![8; VALUE_BYTES]));
        s.send(links[links.len() - 1], &[get("/")]);
    }
    assert!((80 << 20..160 << 20).contains(&(links.len() * VALUE_BYTES)), "{} readers", links.len());
}

#[test]
fn old_values_are_bounded_and_the_reader_of_the_oldest_is_closed() {
    let mut s = server();
    let (writer, mut links) = (s.connect(), Vec::new());
    while s.closed.is_empty() {
        links.push(s.connect_stalled());
        s.send(links[links.len() - 1], &[get("/large")]);
        s.ok(writer, set("/large", &vec![8; VALUE_BYTES]));
        assert!(s.peer.front().buffered_output() <= 2 * LIMIT);
    }
    assert!(links.len() > LIMIT / VALUE_BYTES && s.closed.iter().eq([(&links[0], &CloseReason::TooSlow)]));
}

#[test]
fn reads_behind_writes_stay_within_the_limit_when_many_commit_together() {
    let (mut s, value) = (server(), vec![7; 50_000]);
    let links: Vec<_> = (0..300).map(|_| s.connect()).collect();
    s.ok(links[0], create("/v", &value));
    s.stalled.extend(links.iter().map(|link| (*link, 0)));
    let requests = [vec![set("/", b"")], vec![get("/v"); 15], vec![set("/", b"")]].concat();
    links.iter().for_each(|link| s.send(*link, &requests));
    s.sleep(0);
    assert!(s.peer.front().buffered_output() < LIMIT);
    for link in links {
        s.resume(link);
        assert_all_answered(&s.replies(link), 17);
    }
}

#[test]
fn memory_of_removed_watches_is_freed_when_the_tree_needs_it() {
    let mut s = Server::new(|cfg| {
        cfg.limits.memory.process_bytes = 8 * LIMIT as u64;
        cfg.limits.memory.tree_bytes = 2 * LIMIT as u64;
    });
    let (gone, stays) = (s.connect(), s.connect());
    s.ok(stays, Request::AddWatch { path: Some("/0".into()), mode: 0 });
    for batch in 0..3 {
        let exist = (0..50_000).map(|n| format!("/{batch}/{n}").into()).collect();
        s.ok(gone, Request::SetWatches { seen: 0, data: Vec::new(), exist, child: Vec::new() });
    }
    s.disconnect(gone);
    s.sleep(0);
    let held = |s: &Server| s.peer.memory_account().unwrap().held;
    assert!(held(&s) > LIMIT, "the free slots count");
    (1..30).for_each(|n| _ = s.ok(stays, create(&format!("/{n}"), &vec![7; VALUE_BYTES])));
    assert_eq!(s.peer.watches().count(), 2);
    assert!(held(&s) < LIMIT, "{} bytes", held(&s));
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
