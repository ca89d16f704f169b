//! Tests of `quorate backup` and `quorate changes`. A build with the `mutants` feature refuses to serve.
#![cfg(not(feature = "mutants"))]

mod changes;
mod follow;
mod histories;
mod protection;
mod restorable;
mod rules;
mod server_side;
mod stored;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Output};

use quorate_backup::{At, Source};
use quorate_core::tree::DataTree;
use quorate_core::wire::records::{Acl, Id, perm};
use serde_json::Value;

use crate::http::console::OPS_ADMINISTERS;
use crate::http::process::{Client, Server, get};
use crate::support::requests::{delete, set};
use crate::support::{Process, TempDir, assert_exit, output_text, quorate, requests, wait_until};

/// Configures the super user with the password `secret`, and no rate limit of snapshots.
const SETTINGS: &str = "DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=\n\
    admin.rateLimiterIntervalInMS=1\n";
const SUPER: &str = "super:secret";
const BY_SUPER: &str = "Authorization: digest super:secret\r\n";

fn standalone(dir: &Path, id: u16, lines: &str) -> Server {
    Server::ready(dir, id, &format!("{SETTINGS}{lines}"))
}

/// Returns a command that talks to these servers as the super user.
fn command<'a>(servers: impl IntoIterator<Item = &'a Server>, arguments: &[&str]) -> Command {
    let admin: Vec<String> = servers.into_iter().map(|server| server.admin().to_string()).collect();
    let mut command = quorate();
    command.args(arguments).args(["--admin", &admin.join(",")]).env("QUORATE_LOGIN", SUPER);
    command
}

/// Starts a command whose standard output and error go to `file`.
fn spawn(mut command: Command, file: &str) -> Process {
    Process::logged(&mut command, file)
}

#[track_caller]
fn json_lines(output: &Output) -> Vec<Value> {
    assert!(output.status.success(), "{}", output_text(output));
    crate::support::json_lines(&output.stdout)
}

#[track_caller]
fn back_up(server: &Server, destination: &str, more: &[&str]) -> Value {
    json_lines(&command([server], &["backup", destination, "--json"]).args(more).output().unwrap()).remove(0)
}

/// Runs a subcommand of `quorate backup`, which must succeed, and returns its result.
#[track_caller]
fn offline(arguments: &[&str]) -> Value {
    json_lines(&quorate().arg("backup").args(arguments).arg("--json").output().unwrap()).remove(0)
}

/// Returns the ranges of a backup, which must pass `backup verify`.
#[track_caller]
fn verified_ranges(destination: &str) -> Vec<Value> {
    assert_eq!(offline(&["verify", destination])["intact"], true);
    offline(&["list", destination])["ranges"].as_array().unwrap().clone()
}

#[track_caller]
fn assert_fails(mut command: Command, code: i32, message: &str) {
    assert_exit(&command.output().unwrap(), code, message);
}

fn tree_at(destination: &str, at: At) -> Result<DataTree, quorate_backup::Error> {
    let source = Source::open(destination)?;
    source.tree(source.resolve(at)?.zxid)
}

fn has(destination: &str, path: &str) -> bool {
    tree_at(destination, At::Latest).is_ok_and(|tree| tree.node(path).is_some())
}

/// Returns an ACL that admits only an address from which no test connects.
fn foreign_acl() -> Vec<Acl<'static>> {
    vec![Acl { perms: perm::ALL, id: Id::new("ip", "192.0.2.1") }]
}

fn create_hidden(client: &mut Client, path: &str) {
    client.call(&requests::create_with_acl(path, b"secret", foreign_acl()));
}

/// Leaves a stopped standalone server with only its newest snapshot, as a purge would after a new log was begun.
fn restart_without_logs(mut server: Server, dir: &Path) -> Server {
    let snapshot = crate::http::process::fetch(server.admin(), "/commands/snapshot", BY_SUPER);
    assert_eq!(snapshot.0, 200);
    server.child.kill_and_wait();
    fs::remove_dir_all(dir.join("data1/quorate")).unwrap();
    let mut files: Vec<_> = fs::read_dir(dir.join("data1/version-2")).unwrap().map(|f| f.unwrap().path()).collect();
    files.retain(|file| fs::read(file).unwrap() != snapshot.2);
    files.iter().for_each(|file| fs::remove_file(file).unwrap());
    standalone(dir, 1, "")
}

#[test]
fn later_runs_add_only_the_log_and_every_point_can_be_restored() {
    let dir = TempDir::new("backup");
    let (server, destination) = (standalone(&dir, 1, "snapshot.compression.method=gz\n"), dir.file("new/backup"));
    let age = || get(server.metrics(), "/metrics").1.contains("\nquorate_backup_age_seconds ");
    assert!(!age());
    let mut client = Client::connect(server.client);
    client.create("/app", b"one", 0);
    let first = back_up(&server, &destination, &[]);
    assert_eq!((&first["snapshots"], &first["transactions"]), (&1.into(), &0.into()));
    assert!(age());

    client.call(&set("/app", b"two"));
    let between = quorate_support::time_text::now_ms();
    wait_until("the next millisecond", || quorate_support::time_text::now_ms() > between);
    client.call(&delete("/app"));
    let second = back_up(&server, &destination, &[]);
    assert_eq!((&second["snapshots"], &second["transactions"]), (&0.into(), &2.into()));

    let ranges = verified_ranges(&destination);
    assert_eq!((ranges.len(), &ranges[0]["first"]["zxid"]), (1, &first["zxid"]));
    let value = |at| tree_at(&destination, at).unwrap().node("/app").map(|node| node.data().unwrap().to_vec());
    let start = Source::open(&destination).unwrap().ranges()[0].first;
    assert_eq!(value(At::Zxid(start.zxid)), Some(b"one".to_vec()));
    assert_eq!(value(At::Time(between)), Some(b"two".to_vec()));
    assert_eq!(value(At::Latest), None);
    assert_eq!(tree_at(&destination, At::Time(start.time - 1)).unwrap_err().nearest, Some(start));

    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(Path::new(&destination)), 0o700);
    fs::read_dir(&destination).unwrap().for_each(|file| assert_eq!(mode(&file.unwrap().path()), 0o600));
    let logged = json_lines(&quorate().args(["log", &destination, "--json"]).output().unwrap());
    assert_eq!(logged.len(), 2, "the offline tools read a backup's files");
}

#[test]
fn retention_keeps_the_newest_snapshots_and_their_log() {
    let dir = TempDir::new("retention");
    let (server, destination) = (standalone(&dir, 1, ""), dir.file("backup"));
    let mut client = Client::connect(server.client);
    let mut zxids = Vec::new();
    for round in 0..4 {
        client.create(&format!("/{round}"), b"", 0);
        zxids.push(back_up(&server, &destination, &["--snapshot", "--keep", "1", "--keep-for", "1h"])["zxid"].clone());
    }
    assert_eq!(verified_ranges(&destination)[0]["snapshots"], 4, "the age rule still wants all of them");
    assert_eq!(back_up(&server, &destination, &["--keep", "2"])["expired_snapshots"], 2);
    assert_eq!(verified_ranges(&destination)[0]["first"]["zxid"], zxids[2]);
    // The manifest, the lock, two snapshots and the segment between them.
    assert_eq!(fs::read_dir(&destination).unwrap().count(), 5);
    back_up(&server, &destination, &["--keep-for", "1ms"]);
    assert!(verified_ranges(&destination)[0]["snapshots"] == 1 && has(&destination, "/3"));

    // The next run repairs the loss of the only snapshot.
    fs::remove_file(format!("{destination}/snapshot.{}", &zxids[3].as_str().unwrap()[2..])).unwrap();
    back_up(&server, &destination, &[]);
    assert_eq!(verified_ranges(&destination).len(), 1);
}

#[test]
fn a_purged_log_leaves_a_recorded_gap() {
    let dir = TempDir::new("gap");
    let (server, destination) = (standalone(&dir, 1, ""), dir.file("backup"));
    let mut client = Client::connect(server.client);
    // The ensemble's identity comes from this znode, and is all that the server can show after the purge.
    client.create("/first", b"", 0);
    let first = back_up(&server, &destination, &[]);
    client.create("/lost", b"", 0);
    client.create("/in-snapshot", b"", 0);
    let server = restart_without_logs(server, &dir);
    Client::connect(server.client).create("/later", b"", 0);

    let after = first["zxid"].as_str().unwrap();
    assert_fails(command([&server], &["changes", "--after", after]), 1, "no longer available");
    assert_eq!(back_up(&server, &destination, &[])["gaps"], 1);
    let ranges = verified_ranges(&destination);
    assert!(ranges.len() == 2 && ranges[1]["gap_before"].as_str().unwrap().contains(after), "{ranges:?}");
    assert!(has(&destination, "/lost") && has(&destination, "/later"));
    let end = Source::open(&destination).unwrap().ranges()[0].last;
    assert_eq!(tree_at(&destination, At::Zxid(end.zxid.next())).unwrap_err().nearest.unwrap().zxid, end.zxid);
}

#[test]
fn another_ensemble_and_a_restored_one_are_refused() {
    let dir = TempDir::new("foreign");
    let (ours, destination) = (standalone(&dir, 1, ""), dir.file("backup"));
    Client::connect(ours.client).create("/ours", b"", 0);
    let end = back_up(&ours, &destination, &[]);

    let theirs = standalone(&dir, 2, "");
    let mut client = Client::connect(theirs.client);
    assert_fails(command([&theirs], &["backup", &destination]), 1, "another history");
    assert_fails(command([&theirs], &["backup", &destination, "--new-history"]), 1, "choose a new destination");
    (0..5).for_each(|n| client.create(&format!("/{n}"), b"", 0));
    assert_fails(command([&theirs], &["backup", &destination]), 1, "another history");

    let snapshot = format!("{destination}/snapshot.{}", &end["zxid"].as_str().unwrap()[2..]);
    json_lines(
        &quorate().args(["restore", "--from", &snapshot, "--data-dir", &dir.file("data3"), "--json"]).output().unwrap(),
    );
    let restored = standalone(&dir, 3, "");
    assert_fails(command([&restored], &["backup", &destination]), 1, "--new-history");
    assert_eq!(verified_ranges(&destination)[0]["last"]["zxid"], end["zxid"]);
    assert_fails(command([&restored], &["changes", "--after", end["zxid"].as_str().unwrap()]), 1, "before a restore");
    back_up(&restored, &destination, &["--new-history"]);
    Client::connect(restored.client).create("/new", b"", 0);
    back_up(&restored, &destination, &[]);
    assert!(verified_ranges(&destination).len() == 2 && has(&destination, "/ours") && has(&destination, "/new"));
}

#[test]
fn a_backup_needs_an_administrator() {
    let dir = TempDir::new("permissions");
    let (server, destination) = (standalone(&dir, 1, OPS_ADMINISTERS), dir.file("backup"));
    create_hidden(&mut Client::connect(server.client), "/hidden");
    let mut anonymous = command([&server], &["backup", &destination]);
    anonymous.env_remove("QUORATE_LOGIN");
    assert_fails(anonymous, 1, "the caller is ip:127.0.0.1, but this needs an administrator");
    assert!(!dir.join("backup").exists());
    back_up(&server, &destination, &["--login", "ops:secret"]);
    assert!(has(&destination, "/hidden"));
    assert_fails(command([&server], &["backup", &destination, "--login", "super:wrong"]), 1, "check the password");
}

#[test]
fn a_destination_with_other_files_is_left_alone() {
    let dir = TempDir::new("occupied");
    let server = standalone(&dir, 1, "");
    assert_fails(command([&server], &["backup", &dir.file("data1/version-2")]), 2, "no backup manifest");
    assert!(!dir.join("data1/version-2/backup.lock").exists());
    assert_fails(command([&server], &["backup", "ftp://host/path"]), 2, "expected a directory or s3://");
}
