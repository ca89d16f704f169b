//! Many persistent watchers of one path get the same events as a few would.

use quorate_core::ids::LinkId;
use quorate_core::wire::client::{Request, xid};

use super::{Server, create, set};

fn add_watch(path: &str, is_recursive: bool) -> Request<'_> {
    Request::AddWatch { path: Some(path.into()), mode: is_recursive.into() }
}

/// Returns the type and the path of each event that a client has received, and the xid of each reply.
fn received(s: &mut Server, link: LinkId) -> Vec<String> {
    let describe = |frame: &super::Reply| match frame.xid {
        xid::EVENT => format!("{} {}", frame.body[3], String::from_utf8_lossy(&frame.body[12..])),
        xid => format!("reply {xid}"),
    };
    s.frames(link).iter().map(describe).collect()
}

/// Returns what a slow client with several watches receives, while this many others watch the same paths.
fn beside(others: usize) -> Vec<String> {
    let mut s = Server::new(|_| {});
    let (writer, link) = (s.connect(), s.connect());
    ["/a", "/b", "/c"].into_iter().for_each(|path| _ = s.ok(writer, create(path, b"")));
    let watches = [add_watch("/a", true), add_watch("/a", false), add_watch("/b", true), add_watch("/c", true)];
    for watch in (0..others).flat_map(|_| &watches) {
        let other = s.connect();
        s.ok(other, watch.clone());
    }
    watches[..3].iter().for_each(|watch| _ = s.ok(link, watch.clone()));
    s.call(link, Request::Exists { path: Some("/b/7".into()), watch: true });
    s.stalled.insert(link, 0);
    let paths: Vec<_> = (0..300).flat_map(|n| ["a", "b", "c"].map(|top| format!("/{top}/{n}"))).collect();
    s.send(link, &[set("/a", b"")]);
    s.send(writer, &paths.iter().map(|path| create(path, b"")).collect::<Vec<_>>());
    s.sleep(0);
    // Neither changes what was watched when the unsent events happened.
    s.send(link, &[Request::RemoveWatches { path: Some("/b".into()), kind: 3 }, add_watch("/c", true)]);
    s.resume(link);
    s.ok(writer, Request::Multi(vec![set("/b", b""), set("/c", b"")]));
    assert!(s.closed.is_empty());
    received(&mut s, link)
}

#[test]
fn a_member_of_crowds_gets_each_of_its_events_once_and_in_order() {
    let alone = beside(0);
    assert_eq!(alone.len(), 2 + 3 * 300 + 2 + 1);
    assert_eq!(beside(20), alone);
}

#[test]
fn a_transaction_is_stored_once_for_all_watchers() {
    let mut s = Server::new(|_| {});
    let (writer, watchers): (_, Vec<_>) = (s.connect(), (0..200).map(|_| s.connect()).collect());
    watchers.iter().for_each(|link| _ = s.ok(*link, add_watch("/", true)));
    s.stalled.extend(watchers.iter().map(|link| (*link, 0)));
    s.ok(writer, Request::Multi(vec![set("/", b""); 10_000]));
    assert!(s.peer.front().buffered_output() < 2 << 20, "{} bytes", s.peer.front().buffered_output());
    for link in watchers {
        s.resume(link);
        assert_eq!(s.frames(link).len(), 10_000);
    }
}

#[test]
fn a_member_is_not_given_the_events_of_many_other_crowds() {
    let mut s = Server::new(|_| {});
    let (writer, paths): (_, Vec<_>) = (s.connect(), (0..50).map(|n| format!("/{n}")).collect());
    paths.iter().for_each(|path| _ = s.ok(writer, create(path, b"")));
    let watchers: Vec<_> = (0..500).map(|_| s.connect()).collect();
    watchers.iter().zip(paths.iter().cycle()).for_each(|(link, path)| _ = s.ok(*link, add_watch(path, true)));
    // Its own events are within its limit on output, and those of all crowds are not.
    s.stalled.insert(watchers[0], 0);
    for _ in 0..8 {
        s.ok(writer, Request::Multi(paths.iter().cycle().take(10_000).map(|path| set(path, b"")).collect()));
    }
    assert!(s.peer.front().connections().all(|conn| conn.reading));
    s.resume(watchers[0]);
    assert!(watchers.into_iter().all(|link| s.frames(link).len() == 8 * 200));
}
