//! A run never destroys a good backup, and succeeds only if the newest point can be restored.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use quorate_backup::At;
use rustix::process::Signal;

use super::{
    SETTINGS, assert_fails, back_up, command, has, json_lines, offline, restart_without_logs, set, spawn, standalone,
    tree_at, verified_ranges,
};
use crate::http::process::{Client, Server, get};
use crate::support::{STEADY_LEADER, TempDir, free_ports, member_lines, output_text, wait_until};

fn paths(dir: &str) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).unwrap().map(|file| file.unwrap().path())
}

fn contents(dir: &str) -> BTreeMap<PathBuf, Vec<u8>> {
    paths(dir).map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

/// Reads no file, because a running backup may rename one at any time.
fn newest(destination: &str, kind: &str) -> PathBuf {
    let zxid = |path: &PathBuf| i64::from_str_radix(path.file_name()?.to_str()?.strip_prefix(kind)?, 16).ok();
    paths(destination).max_by_key(zxid).unwrap()
}

fn value(destination: &str) -> Vec<u8> {
    tree_at(destination, At::Latest).unwrap().node("/app").unwrap().data().unwrap().to_vec()
}

/// Starts a server that has this many znodes, and only a snapshot of them, as if its files came from ZooKeeper.
fn migrated(dir: &Path, znodes: usize) -> Server {
    let server = standalone(dir, 1, "");
    let mut client = Client::connect(server.client);
    (0..znodes).for_each(|n| client.create(&format!("/{znodes}-{n}"), b"", 0));
    restart_without_logs(server, dir)
}

#[test]
fn an_ensemble_that_cannot_prove_its_history_changes_nothing() {
    let (dir, other) = (TempDir::new("owner"), TempDir::new("other"));
    let (owner, staging, destination) = (migrated(&dir, 1), migrated(&other, 9), dir.file("backup"));
    back_up(&owner, &destination, &[]);
    let before = contents(&destination);
    assert_fails(command([&staging], &["backup", &destination, "--keep", "1"]), 1, "nothing shows that");
    assert!(contents(&destination) == before);
    assert!(get(staging.metrics(), "/metrics").1.contains("\nquorate_backup_age_seconds "), "the alert can fire");

    Client::connect(owner.client).create("/later", b"", 0);
    assert_eq!(back_up(&owner, &destination, &[])["gaps"], 0);
    let before = contents(&destination);
    let rebuilt = standalone(&dir, 2, "");
    Client::connect(rebuilt.client).create("/new", b"", 0);
    assert_fails(command([&rebuilt], &["backup", &destination, "--new-history"]), 1, "not above");
    assert!(contents(&destination) == before);
}

#[test]
fn a_copy_of_a_standalone_server_is_another_history() {
    let dir = TempDir::new("fork");
    let (mut server, destination) = (standalone(&dir, 1, ""), dir.file("backup"));
    Client::connect(server.client).create("/common", b"", 0);
    server.child.kill_and_wait();
    let copied = std::process::Command::new("cp").arg("-a").args([dir.join("data1"), dir.join("data2")]).status();
    assert!(copied.unwrap().success());
    let (original, mut copy) = (standalone(&dir, 1, ""), standalone(&dir, 2, ""));
    Client::connect(original.client).create("/original", b"", 0);
    back_up(&original, &destination, &[]);

    let mut client = Client::connect(copy.client);
    (0..5).for_each(|n| client.create(&format!("/{n}"), b"", 0));
    assert_fails(command([&copy], &["backup", &destination]), 1, "another history");
    // Without its log, the copy has the same identity and the same first transaction.
    assert_eq!(crate::http::process::fetch(copy.admin(), "/commands/snapshot", super::BY_SUPER).0, 200);
    copy.child.kill_and_wait();
    let is_old = |path: &PathBuf| *path != newest(&dir.file("data2/version-2"), "snapshot.");
    let old: Vec<PathBuf> = contents(&dir.file("data2/version-2")).into_keys().filter(is_old).collect();
    old.iter().for_each(|path| fs::remove_file(path).unwrap());
    assert_fails(command([&standalone(&dir, 2, "")], &["backup", &destination]), 1, "--new-history");
}

#[test]
fn files_beyond_an_older_manifest_are_kept_until_they_are_redundant() {
    let dir = TempDir::new("older-manifest");
    let (server, destination) = (standalone(&dir, 1, ""), dir.file("backup"));
    let (mut client, manifest) = (Client::connect(server.client), dir.join("backup/manifest"));
    client.create("/app", b"old", 0);
    back_up(&server, &destination, &[]);
    let older = fs::read(&manifest).unwrap();
    for data in [b"mid", b"new"] {
        client.call(&set("/app", data));
        back_up(&server, &destination, &["--snapshot"]);
    }
    fs::write(&manifest, &older).unwrap();
    assert_eq!(offline(&["verify", &destination])["unlisted_files"].as_array().unwrap().len(), 4);
    let before = contents(&destination);
    let other = TempDir::new("other");
    assert_fails(command([&migrated(&other, 9)], &["backup", &destination]), 1, "--new-history");
    assert!(contents(&destination) == before);

    assert_eq!(offline(&["repair", &destination])["ranges"][0]["snapshots"], 3);
    assert_eq!(value(&destination), b"new");

    // A server that still has the transactions replaces the files.
    fs::write(&manifest, &older).unwrap();
    assert_eq!(back_up(&server, &destination, &[])["transactions"], 2);
    assert_eq!((value(&destination), contents(&destination).len()), (b"new".to_vec(), 4));
}

#[test]
fn a_run_replaces_what_the_newest_point_has_lost() {
    let dir = TempDir::new("replaced");
    let (server, destination) = (standalone(&dir, 1, ""), dir.file("backup"));
    let mut client = Client::connect(server.client);
    client.create("/app", b"", 0);
    for (round, kind) in ["snapshot.", "log.", "snapshot.", "log."].into_iter().enumerate() {
        back_up(&server, &destination, &["--snapshot"]);
        client.call(&set("/app", &[round as u8]));
        back_up(&server, &destination, &[]);
        let (file, mut bytes) = (newest(&destination, kind), fs::read(newest(&destination, kind)).unwrap());
        if round < 2 {
            bytes.clear()
        } else {
            bytes[30] ^= 1
        }
        fs::write(file, bytes).unwrap();
        assert_eq!(back_up(&server, &destination, &[])["snapshots"], 1, "{kind} in round {round}");
        assert_eq!(value(&destination), [round as u8]);
    }
}

#[test]
fn a_following_backup_notices_lost_files() {
    let dir = TempDir::new("follow-loss");
    let (server, destination, log) = (standalone(&dir, 1, ""), dir.file("backup"), dir.file("backup.log"));
    let mut backup = spawn(command([&server], &["backup", &destination, "--follow", "--interval", "10ms"]), &log);
    let mut client = Client::connect(server.client);
    wait_until("the first snapshot", || has(&destination, "/"));
    client.create("/first", b"", 0);
    wait_until("the first write", || has(&destination, "/first"));
    fs::remove_file(newest(&destination, "log.")).unwrap();
    client.create("/second", b"", 0);
    wait_until("a new snapshot", || has(&destination, "/second"));

    fs::remove_file(newest(&destination, "snapshot.")).unwrap();
    backup.signal(Signal::TERM);
    // It may have noticed the loss in time to take another snapshot.
    let has_succeeded = backup.wait().unwrap().success();
    assert_eq!(has_succeeded, has(&destination, "/second"), "{}", fs::read_to_string(&log).unwrap());
}

#[test]
fn retention_removes_nothing_that_stands_in_for_a_damaged_file() {
    let dir = TempDir::new("prune");
    let (server, destination) = (standalone(&dir, 1, ""), dir.file("backup"));
    let (mut client, mut snapshots) = (Client::connect(server.client), Vec::new());
    for round in 0..4 {
        client.create(&format!("/{round}"), b"", 0);
        back_up(&server, &destination, &["--snapshot"]);
        snapshots.push(newest(&destination, "snapshot."));
    }
    let flip = |file: &Path| {
        let mut bytes = fs::read(file).unwrap();
        bytes[30] ^= 1;
        fs::write(file, bytes).unwrap();
    };
    let before = contents(&destination);
    let planned = offline(&["prune", &destination, "--keep", "2", "--dry-run"]);
    assert_eq!((&planned["expired_snapshots"], planned["files"].as_array().unwrap().len()), (&2.into(), 4));
    assert!(contents(&destination) == before);

    flip(&snapshots[3]);
    let mut prune = crate::support::quorate();
    prune.args(["backup", "prune", &destination, "--keep", "1"]);
    assert_fails(prune, 1, "nothing was removed");
    flip(&snapshots[3]);
    flip(&snapshots[2]);
    assert_eq!(offline(&["prune", &destination, "--keep", "2"])["expired_snapshots"], 1);
    assert_eq!(offline(&["prune", &destination, "--keep", "1"])["expired_snapshots"], 2);
    assert_eq!((&verified_ranges(&destination)[0]["snapshots"], contents(&destination).len()), (&1.into(), 3));
}

#[test]
fn one_server_that_refuses_does_not_fail_the_backup() {
    let (dir, members) = (TempDir::new("refusing"), member_lines(2));
    let start = |id: u16, allows| {
        let lines = format!("{SETTINGS}{members}{STEADY_LEADER}admin.snapshot.enabled={allows}\n");
        Server::start(&dir, id, free_ports(1), &lines)
    };
    let servers = [start(1, false), start(2, true)];
    servers.iter().for_each(|server| _ = server.await_ready(200));
    let output = command(&servers, &["backup", &dir.file("backup"), "--json"]).output().unwrap();
    assert_eq!(json_lines(&output)[0]["snapshots"], 1);
    assert!(output_text(&output).contains("admin.snapshot.enabled=false; using the other servers"));
    assert_fails(command(&servers[..1], &["backup", &dir.file("backup")]), 1, "admin.snapshot.enabled=false");
}

#[test]
fn a_restore_takes_a_missing_tail_from_the_servers() {
    let dir = TempDir::new("tail");
    let (server, destination) = (standalone(&dir, 1, ""), dir.file("backup"));
    let mut client = Client::connect(server.client);
    client.create("/app", b"backed up", 0);
    back_up(&server, &destination, &[]);
    client.call(&set("/app", b"wanted"));
    let time = quorate_support::time_text::now_ms();
    wait_until("the next millisecond", || quorate_support::time_text::now_ms() > time);
    client.call(&set("/app", b"mistake"));

    let (before, at) = (contents(&destination), quorate_support::text::time(time));
    let look = ["restore", "--from", &destination, "--at", &at, "--path", "/app", "--data"];
    let mut without_servers = crate::support::quorate();
    without_servers.args(look);
    assert_fails(without_servers, 1, "--admin");
    let other = TempDir::new("other");
    assert_fails(command([&migrated(&other, 9)], &look), 1, "the servers' log cannot be read");
    assert_eq!(command([&server], &look).output().unwrap().stdout, b"wanted");
    let online = ["--yes", "--json", "--server", &server.client.to_string()];
    assert_eq!(json_lines(&command([&server], &look[..7]).args(online).output().unwrap())[0]["changed"], 1);
    assert!(contents(&destination) == before);
    back_up(&server, &destination, &[]);
    assert_eq!(value(&destination), b"wanted");
}
