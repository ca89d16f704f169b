//! The report of the busiest clients, paths and operations.

use quorate_core::wire::records::op;

use super::{Server, create, get, set};

#[test]
fn light_traffic_is_counted_exactly_and_then_forgotten() {
    let mut s = Server::new(|_| {});
    let (reader, writer) = (s.connect(), s.connect());
    s.ok(writer, create("/a", b""));
    s.send(reader, &vec![get("/a"); 100]);
    s.sleep(5500);
    s.send(writer, &[set("/a", b"x"), get("/b")]);
    s.sleep(0);
    let activity = s.peer.front().activity(s.now.mono_ms);
    let clients: Vec<_> = activity.clients.iter().map(|c| (c.link, c.recent.requests, c.recent.writes)).collect();
    assert_eq!(clients, [(reader, 100, 0), (writer, 3, 2)]);
    let paths: Vec<_> = activity.paths.iter().map(|p| (&*p.path, p.reads, p.writes)).collect();
    assert_eq!(paths, [("/a", 100, 2), ("/b", 1, 0)]);
    assert_eq!((activity.operations[0].op, activity.operations[0].requests), (op::GET_DATA, 101));
    assert_eq!(activity.window_ms, 5500);
    let later = s.peer.front().activity(s.now.mono_ms + 10_000);
    assert!(later.paths.is_empty() && later.clients.iter().all(|c| c.recent.requests == 0 && c.total.requests > 0));
}

#[test]
fn busiest_path_is_found_among_more_paths_than_are_tracked() {
    let mut s = Server::new(|_| {});
    let link = s.connect();
    let paths: Vec<_> =
        (0..40_000).map(|n| if n % 4 == 0 { "/hot".to_owned() } else { format!("/{n:_<300}") }).collect();
    for some in paths.chunks(1000) {
        s.send(link, &some.iter().map(|path| get(path)).collect::<Vec<_>>());
        s.sleep(1);
    }
    let activity = s.peer.front().activity(s.now.mono_ms);
    assert_eq!((&*activity.paths[0].path, activity.clients[0].recent.requests), ("/hot", 40_000));
    assert!((8000..12_000).contains(&activity.paths[0].reads), "{:?}", activity.paths[0]);
    assert!(activity.paths.len() <= 512 && activity.paths.iter().all(|path| path.path.len() <= 256));
}
