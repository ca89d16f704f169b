//! The admin commands that backups use.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quorate_core::backup::Frame;
use quorate_core::jute::Reader;
use quorate_core::wire::client::Request;
use quorate_core::wire::records::Stat;
use quorate_support::time_text::now_ms;
use rustix::process::Signal;

use super::{SETTINGS, SUPER, standalone};
use crate::http::process::{Client, LOCAL_ADMINISTRATOR, Server, exchange, get, status};
use crate::support::requests::read_frame;
use crate::support::{STEADY_LEADER, TempDir, free_ports, send, wait_until};

/// Requests the feed, and returns its frames as they arrive.
fn feed(server: &Server, query: &str) -> impl Iterator<Item = Frame> + use<> {
    let headers = format!("Host: localhost\r\nAuthorization: digest {SUPER}\r\n");
    let stream = send(server.admin(), format!("GET /commands/transactions{query} HTTP/1.0\r\n{headers}\r\n"));
    let mut body = BufReader::new(stream);
    let head: Vec<String> = (&mut body).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
    assert!(head[0].contains(" 200 "), "{head:?}");
    std::iter::from_fn(move || Frame::decode(&Bytes::from(read_frame(&mut body).ok()?)))
}

#[test]
fn a_status_is_sent_only_when_a_quorum_confirms_it() {
    let (dir, first) = (TempDir::new("confirmed"), free_ports(12));
    let member = |i: u16| {
        let kind = if i == 4 { ":observer" } else { "" };
        format!("server.{i}=127.0.0.1:{}:{}{kind}\n", first + 3 + i, first + 7 + i)
    };
    // No server notices within the test that another has stopped responding.
    let lines = format!(
        "{SETTINGS}{LOCAL_ADMINISTRATOR}{}{STEADY_LEADER}leaderServes=no\n",
        (1..=4).map(member).collect::<String>()
    );
    let mut servers: Vec<Server> = (1..=4).map(|i| Server::start(&dir, i, first + i - 1, &lines)).collect();
    wait_until("all servers", || servers.iter().all(|server| server.command("changes").0 == 200));
    servers[..3].sort_by_cached_key(|server| server.command("leader").1["is_leader"] != true);
    let [leader, follower, other, observer] = &servers[..] else { unreachable!() };
    let mut client = Client::connect(follower.client);
    client.create("/a", b"", 0);
    // An unconfirmed status may lack this zxid, because a server can reply ahead of its own log.
    let stat = client.call(&Request::Exists { path: Some("/a".into()), watch: false });
    let (written, now) = (Stat::decode(&mut Reader::new(&stat)).unwrap().czxid, now_ms());
    for server in &servers {
        let [Frame::Status(status)] = &feed(server, "").collect::<Vec<_>>()[..] else { panic!("{}", server.log()) };
        assert!(status.time >= now && status.committed == written, "{status:?}, after {written} at {now}");
    }

    for (paused, asked) in [([follower, other], leader), ([leader, other], follower), ([follower, other], observer)] {
        let mut running = feed(asked, "?after=0");
        let opened_at = now_ms();
        assert!(running.any(|frame| matches!(frame, Frame::Status(status) if status.time > opened_at)));
        paused.iter().for_each(|server| server.child.pause());
        // All three wait for their confirmations at the same time.
        let mut opened = feed(asked, "");
        assert_eq!(asked.command("changes?follow=false").0, 503);
        assert!(matches!(opened.next(), Some(Frame::Interrupted(_))));
        assert!(matches!(running.last(), Some(Frame::Interrupted(_))));
        paused.iter().for_each(|server| server.child.signal(Signal::CONT));
    }
}

fn report(server: &Server, command: &str, headers: &str) -> u16 {
    let head = format!("POST /commands/{command} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}\r\n");
    status(&exchange(server.admin(), head.as_bytes()))
}

fn metric(server: &Server, name: &str) -> Option<f64> {
    let page = get(server.metrics(), "/metrics").1;
    page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
}

#[test]
fn a_failing_backup_starts_the_age_and_never_resets_it() {
    const HOUR: Duration = Duration::from_secs(3600);
    let dir = TempDir::new("backup-reports");
    let (server, login) = (standalone(&dir, 1, ""), format!("Authorization: digest {SUPER}\r\n"));
    let age = || metric(&server, "quorate_backup_age_seconds");
    let hours_and_failing = || Some(((age()? / 3600.0).floor(), metric(&server, "quorate_backup_failing")?));
    let date = |marker: &str, time| File::open(dir.join("data1/quorate").join(marker)).unwrap().set_modified(time);
    assert_eq!((report(&server, "backup_failed", ""), age()), (401, None));

    for (marker, command, failing) in
        [("backup-failed", "backup_failed", 1.0), ("last-backup", "backup_completed", 0.0)]
    {
        assert_eq!((report(&server, command, &login), hours_and_failing()), (200, Some((0.0, failing))));
        date(marker, SystemTime::now() - 4 * HOUR).unwrap();
        assert_eq!((report(&server, "backup_failed", &login), hours_and_failing()), (200, Some((4.0, 1.0))));
    }

    date("last-backup", SystemTime::now() + 24 * HOUR).unwrap();
    wait_until("the age to grow from 0", || age().is_some_and(|age| age > 0.0 && age < 3600.0));
}
