//! `quorate changes`.

use std::fs;

use rustix::process::Signal;
use serde_json::Value;

use super::{BY_SUPER, assert_fails, command, create_hidden, delete, json_lines, set, spawn, standalone};
use crate::files::fixtures::{ALICE, Log, snapshot};
use crate::http::console::{OPS_ADMINISTERS, request_to};
use crate::http::process::{Client, Server};
use crate::support::{TempDir, wait_until};

fn changes(server: &Server, arguments: &[&str]) -> Vec<Value> {
    json_lines(&command([server], &["changes", "--no-follow"]).args(arguments).output().unwrap())
}

fn summaries(lines: &[Value]) -> Vec<String> {
    lines.iter().map(|line| format!("{} {}", line["type"].as_str().unwrap(), line["path"].as_str().unwrap())).collect()
}

#[test]
fn changes_are_filtered_by_path_and_start_at_a_zxid() {
    let dir = TempDir::new("changes");
    let server = standalone(&dir, 1, "");
    let mut client = Client::connect(server.client);
    client.create("/app", b"one", 0);
    client.create("/apple", b"", 0);
    client.call(&set("/app", b"\xff"));
    client.create("/app/a", b"", 1);
    client.create("/app/b", b"", 1);
    client.close();
    let all = changes(&server, &["--from", "0", "--path", "/app"]);
    let want = ["create /app", "setData /app", "create /app/a", "create /app/b", "delete /app/a", "delete /app/b"];
    assert_eq!(summaries(&all), want);
    assert_eq!([&all[0]["data"], &all[1]["data_base64"], &all[2]["mode"]], ["one", "/w==", "ephemeral"]);
    assert_eq!((&all[4]["more"], &all[5]["more"], &all[4]["zxid"]), (&true.into(), &Value::Null, &all[5]["zxid"]));
    let zxid = all[1]["zxid"].as_str().unwrap();
    assert_eq!(changes(&server, &["--from", zxid, "--path", "/app/"]), all[1..]);
    assert_eq!(changes(&server, &["--after", zxid]), all[2..]);
    assert_eq!(changes(&server, &[]), Vec::<Value>::new());
    let ask = |query: &str| request_to(server.admin(), &format!("GET /commands/changes{query}"), BY_SUPER, "");
    assert_eq!(ask("").2["zxid"], all[5]["zxid"]);
    assert_eq!((ask("?after=x").0, ask("?after=0x99").0), (400, 503));
}

#[test]
fn an_administrator_sees_every_change_and_others_see_none() {
    let dir = TempDir::new("changes-acl");
    let server = standalone(&dir, 1, OPS_ADMINISTERS);
    let mut client = Client::connect(server.client);
    create_hidden(&mut client, "/hidden");
    client.call(&delete("/hidden"));
    let seen = changes(&server, &["--after", "0", "--login", "ops:secret"]);
    assert_eq!(summaries(&seen), ["create /hidden", "delete /hidden"]);
    assert_fails(command([&server], &["changes", "--login", "some:one"]), 1, "needs an administrator");

    let closed = standalone(&dir, 2, "admin.snapshot.enabled=false\n");
    assert_fails(command([&closed], &["changes"]), 1, "admin.snapshot.enabled=false");
    let served = command([&closed, &server], &["changes", "--no-follow", "--after", "0"]).output().unwrap();
    assert_eq!(json_lines(&served), seen);
}

#[test]
fn streams_take_turns_with_large_transactions() {
    let dir = TempDir::new("changes-large");
    // The share of this limit is less than one of the transactions.
    let server = standalone(&dir, 1, "quorate.memory.limit=32m\n");
    let mut client = Client::connect(server.client);
    let value = "v".repeat(500_000);
    (0..3).for_each(|n| client.create(&format!("/{n}"), value.as_bytes(), 0));
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                let lines = changes(&server, &["--after", "0"]);
                assert_eq!(summaries(&lines), ["create /0", "create /1", "create /2"]);
                assert!(lines.iter().all(|line| line["data"] == *value));
            });
        }
    });
}

#[test]
fn a_stream_resumes_where_it_stopped() {
    let dir = TempDir::new("changes-resume");
    let server = standalone(&dir, 1, "");
    let (position, printed) = (dir.file("position"), dir.file("printed"));
    let mut client = Client::connect(server.client);
    let mut stream = spawn(command([&server], &["changes", "--resume", &position]), &printed);
    wait_until("the stream to start", || fs::exists(&position).unwrap());
    client.create("/live", b"", 0);
    wait_until("the change", || fs::read_to_string(&printed).unwrap().contains("/live"));
    stream.signal(Signal::TERM);
    assert!(stream.wait().unwrap().success());
    client.create("/missed", b"", 0);
    assert_eq!(summaries(&changes(&server, &["--resume", &position])), ["create /missed"]);
    assert_eq!(changes(&server, &["--resume", &position]), Vec::<Value>::new());
}

#[test]
fn a_position_belongs_to_one_history() {
    let dir = TempDir::new("changes-history");
    let (old, rebuilt) = (standalone(&dir, 1, ""), standalone(&dir, 2, ""));
    Client::connect(old.client).create("/old", b"", 0);
    let (file, printed) = (dir.file("position"), dir.file("printed"));
    let line = changes(&old, &["--from", "0", "--resume", &file]).remove(0);
    let position = line["position"].as_str().unwrap();
    assert_eq!(fs::read_to_string(&file).unwrap(), format!("quorate-position 2 {position}\n"));
    assert_eq!(changes(&old, &["--after", position]), Vec::<Value>::new());

    let assert_refused = || {
        assert_eq!(
            request_to(rebuilt.admin(), &format!("GET /commands/changes?after={position}"), BY_SUPER, "").0,
            410
        );
        for start in [["--after", position], ["--resume", &file]] {
            assert_fails(
                command([&rebuilt], &[&["changes"][..], &start].concat()),
                1,
                "not in this ensemble's history",
            );
        }
    };
    assert_refused();
    let mut client = Client::connect(rebuilt.client);
    (0..3).for_each(|n| client.create(&format!("/new{n}"), b"", 0));
    assert_refused();

    let mut stream = spawn(command([&old, &rebuilt], &["changes", "--from", "0"]), &printed);
    wait_until("the change", || fs::read_to_string(&printed).unwrap().contains("/old"));
    drop(old);
    assert_eq!(stream.wait().unwrap().code(), Some(1));
    assert!(!fs::read_to_string(&printed).unwrap().contains("/new"));
}

#[test]
fn every_format_of_the_position_file_is_read() {
    let dir = TempDir::new("changes-formats");
    // The samples name the first transaction of this log.
    fs::create_dir_all(dir.join("data1/version-2")).unwrap();
    let log = Log::from(1).create(ALICE, "/seen", b"", false).create(ALICE, "/next", b"", false);
    fs::write(dir.join("data1/version-2/snapshot.0"), snapshot(0, &[])).unwrap();
    fs::write(dir.join("data1/version-2/log.1"), log.bytes).unwrap();
    let (server, file) = (standalone(&dir, 1, ""), dir.file("position"));
    for sample in [include_str!("../../vectors/positions/format-1"), include_str!("../../vectors/positions/format-2")] {
        fs::write(&file, sample).unwrap();
        assert_eq!(summaries(&changes(&server, &["--resume", &file])), ["create /next"]);
    }
    for (text, why) in
        [("quorate-position 3 x y", "newer version"), ("quorate-position 2 0x1:5e", "expected a position")]
    {
        fs::write(&file, text).unwrap();
        assert_fails(command([&server], &["changes", "--resume", &file]), 2, why);
    }
}
