//! At the limits on requests and events, clients that keep up are slowed down, and only those that stall are closed.

use quorate_core::error::CloseReason;
use quorate_core::ids::LinkId;
use quorate_core::wire::client::{Request, xid};

use super::totals::{LIMIT, server};
use super::{Server, TIMEOUT_MS, assert_all_answered, create, create_request, get, set};

/// What each connection may buffer beyond the limit on input.
const SMALL_BYTES: usize = 16 << 10;

/// Returns the frames of this many writes of 1 MB.
fn large_writes(count: i32) -> Vec<u8> {
    let mut frames = Vec::new();
    (1..=count).for_each(|xid| set("/large", &vec![0; 1_000_000]).encode(xid, &mut frames));
    frames
}

fn watcher(s: &mut Server) -> LinkId {
    let link = s.connect();
    s.ok(link, Request::AddWatch { path: Some("/".into()), mode: 1 });
    link
}

#[test]
fn many_writers_of_large_values_wait_for_memory_and_keep_their_sessions() {
    let (mut s, frames) = (server(), large_writes(2));
    let mut writers: Vec<_> = (0..60).map(|_| (s.connect(), &frames[..])).collect();
    let (bystander, start) = (s.connect(), s.now.mono_ms);
    for round in 0.. {
        for (link, unsent) in &mut writers {
            if unsent.is_empty() || s.paused.contains(link) {
                s.ping(*link);
            }
            s.read_from(*link, unsent);
            assert!(s.peer.front().buffered_input() <= LIMIT + frames.len() / 2 + 60 * SMALL_BYTES);
        }
        s.sleep(200);
        s.ok(bystander, set("/", b"small"));
        assert!(s.closed.is_empty() && round < 1000, "round {round}: {:?}", s.closed);
        if writers.iter().all(|(_, unsent)| unsent.is_empty()) {
            break;
        }
    }
    assert!(s.now.mono_ms - start > 2 * i64::from(TIMEOUT_MS), "some writers must wait longer than their timeout");
    s.sleep(0);
    writers.iter().for_each(|(link, _)| assert_all_answered(&s.replies(*link), 2));
    assert_eq!(s.peer.front().buffered_input(), 0);
}

#[test]
fn clients_that_stop_within_a_request_are_closed_only_when_others_need_the_memory() {
    let (mut s, frame) = (server(), large_writes(1));
    let mut stalled = Vec::new();
    for _ in 0..LIMIT / frame.len() {
        let (link, mut unsent) = (s.connect(), &frame[..frame.len() - 1]);
        (0..10).for_each(|_| s.read_from(link, &mut unsent));
        assert!(unsent.is_empty());
        stalled.push(link);
    }
    let (writer, mut unsent) = (s.connect(), &frame[..]);
    s.sleep(3000);
    assert!(s.closed.is_empty(), "no client is waiting");
    s.read_from(writer, &mut unsent);
    s.sleep(1900);
    assert!(s.closed.is_empty() && s.paused.contains(&writer));
    s.sleep(200);
    (0..10).for_each(|_| s.read_from(writer, &mut unsent));
    s.sleep(0);
    assert_all_answered(&s.replies(writer), 1);
    assert!(s.closed.keys().eq(&stalled));
    assert!(s.closed.values().all(|why| why.to_string().contains("quorate.fairness.maxInputBytes")));
}

#[test]
fn a_client_that_cannot_be_heard_while_it_waits_is_closed_in_time_to_reconnect() {
    let (mut s, frame) = (server(), large_writes(1));
    // Writers that have sent most of a request, and send the rest slowly, hold all the memory.
    let (head, tail) = frame.split_at(600_000);
    let mut slow: Vec<_> = (0..LIMIT / frame.len()).map(|_| (s.connect(), tail.chunks(8 << 10))).collect();
    for (link, _) in &slow {
        let mut unsent = head;
        (0..10).for_each(|_| s.read_from(*link, &mut unsent));
        assert!(unsent.is_empty());
    }
    let (heard, blocked) = (s.connect(), s.connect());
    for waited in (0..TIMEOUT_MS * 2 / 3).step_by(250) {
        slow.iter_mut().for_each(|(link, pieces)| s.read_from(*link, &mut pieces.next().unwrap()));
        if waited == 0 {
            [heard, blocked].into_iter().for_each(|link| s.read_from(link, &mut &frame[..]));
        }
        s.ping(heard);
        assert!(waited >= TIMEOUT_MS / 2 || s.closed.is_empty());
        s.sleep(250);
    }
    assert!(s.paused.contains(&heard) && s.closed.keys().eq([&blocked]), "{:?}", s.closed);
}

#[test]
fn more_writes_are_let_in_while_the_log_is_slow() {
    let in_flight_after_fsync_of = |ms| {
        let mut s = Server::new(|cfg| {
            cfg.limits.learner_queue_bytes = 4_000_000;
            cfg.limits.fairness.turn_work = usize::MAX;
        });
        let (link, value) = (s.connect(), vec![0; 100_000]);
        s.send(link, &[set("/", b"")]);
        s.peer.flush(s.now, &mut s.out);
        s.now.mono_ms += ms;
        s.end_turn();
        s.replies(link);
        s.send(link, &vec![set("/", &value); 200]);
        let in_flight = s.peer.front().outstanding();
        s.sleep(100);
        assert_all_answered(&s.replies(link), 200);
        in_flight
    };
    assert_eq!(in_flight_after_fsync_of(10), 10);
    assert!((80..=90).contains(&in_flight_after_fsync_of(1000)));
}

#[test]
fn events_of_a_large_transaction_reach_every_watcher_before_its_later_replies() {
    let mut s = server();
    let owner = s.connect();
    let paths: Vec<_> = (0..2000).map(|n| format!("/{n:0105}")).collect();
    s.ok(owner, Request::Multi(paths.iter().map(|path| create_request(path, b"", 1)).collect()));
    let watchers: Vec<_> = (0..150).map(|_| watcher(&mut s)).collect();
    s.stalled.extend(watchers.iter().map(|link| (*link, 0)));
    s.send(owner, &[Request::CloseSession]);
    s.sleep(0);
    watchers.iter().for_each(|link| s.send(*link, &[get("/"), Request::CloseSession]));
    s.sleep(3000);
    assert!(s.peer.front().buffered_output() < LIMIT && s.closed.keys().eq([&owner]));
    for link in watchers {
        s.resume(link);
        let frames = s.frames(link);
        let (events, replies) = frames.split_at(paths.len());
        let mut deleted: Vec<_> = events.iter().map(|event| (event.xid, &event.body[12..])).collect();
        deleted.sort_unstable();
        assert!(deleted.into_iter().eq(paths.iter().map(|path| (xid::EVENT, path.as_bytes()))));
        assert_all_answered(replies, 2);
        assert_eq!(s.closed.get(&link), Some(&CloseReason::Done));
    }
    assert_eq!(s.peer.front().buffered_output(), 0);
}

#[test]
fn backlog_of_events_stops_pipelining_until_the_watcher_has_caught_up() {
    let mut s = server();
    let (writer, path) = (s.connect(), format!("/{}", "p".repeat(30_000)));
    s.ok(writer, create(&path, b""));
    let paused = watcher(&mut s);
    s.stalled.insert(paused, 0);
    (0..480).for_each(|_| _ = s.ok(writer, set(&path, b"")));
    s.send(writer, &vec![set("/zookeeper", b""); 10]);
    assert_eq!(s.peer.front().outstanding(), 1);
    s.sleep((TIMEOUT_MS - 1000).into());
    assert_all_answered(&s.replies(writer), 10);
    s.resume(paused);
    assert_eq!((s.frames(paused).len(), s.peer.front().buffered_output(), s.closed.len()), (490, 0, 0));
    s.send(writer, &vec![set("/zookeeper", b""); 10]);
    assert_eq!(s.peer.front().outstanding(), 10);
}

#[test]
fn unread_events_are_bounded_in_total() {
    let mut s = server();
    let (writer, path) = (s.connect(), format!("/{}", "p".repeat(30_000)));
    s.ok(writer, create(&path, b""));
    let (stalled, reader) = (watcher(&mut s), watcher(&mut s));
    s.stalled.insert(stalled, 0);
    for _ in 0..700 {
        s.ok(writer, set(&path, b""));
        assert!(s.peer.front().buffered_output() <= 2 * LIMIT + 2 * path.len());
        assert_eq!(s.frames(reader).len(), 1);
    }
    assert!(s.closed.keys().eq([&stalled]), "{:?}", s.closed);
}

#[test]
fn requests_behind_unread_output_are_taken_in_small_pieces() {
    let (mut s, mut frames) = (server(), Vec::new());
    let link = s.connect_stalled();
    (1..=20_000).for_each(|xid| get("/large").encode(xid, &mut frames));
    let mut unsent = &frames[..];
    s.read_from(link, &mut unsent);
    s.sleep(0);
    for _ in 0..5 {
        let before = unsent.len();
        s.read_from(link, &mut unsent);
        assert!((1..=SMALL_BYTES).contains(&(before - unsent.len())), "{} bytes", before - unsent.len());
    }
}
