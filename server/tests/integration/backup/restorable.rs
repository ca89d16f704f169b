//! Exit code 0 means that the backup is where the operator expects it, and that its owner can restore and continue it.

use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use quorate_backup::At;
use quorate_core::ids::Zxid;
use quorate_core::wire::txnlog::{self, PAYLOAD_MAX, ScanResult, Scanner};
use rustix::process::geteuid;

use super::{assert_fails, back_up, command, has, offline, set, spawn, standalone, tree_at, verified_ranges};
use crate::http::process::{Client, Server, fetch, get};
use crate::support::{TempDir, assert_exit, output_text, quorate, wait_until};

const UNPRIVILEGED_UID: u32 = 65534;

/// Stops a server after it has taken a snapshot.
fn stop_with_snapshot(mut server: Server) {
    assert_eq!(fetch(server.admin(), "/commands/snapshot", super::BY_SUPER).0, 200);
    server.child.kill_and_wait();
}

fn restore(backup: &str) -> Command {
    let mut command = quorate();
    command.args(["restore", "--from", backup, "--path", "/app", "--data"]);
    command
}

#[test]
fn a_range_ends_before_a_transaction_with_a_wrong_digest() {
    let dir = TempDir::new("wrong-digest");
    let (server, destination) = (standalone(&dir, 1, ""), dir.file("backup"));
    let mut client = Client::connect(server.client);
    client.create("/app", b"2", 0);
    back_up(&server, &destination, &[]);
    [b"3", b"4", b"5"].into_iter().for_each(|value| _ = client.call(&set("/app", value)));
    stop_with_snapshot(server);
    let (file, mut scanner) = (dir.join("data1/version-2/log.3"), Scanner::new(PAYLOAD_MAX));
    scanner.feed(fs::read(&file).unwrap().into());
    let mut log = txnlog::file_header().to_vec();
    while let ScanResult::Record { record, .. } = scanner.next(true) {
        let mut payload = record.payload.to_vec();
        *payload.last_mut().unwrap() ^= u8::from(record.zxid == Zxid(4));
        txnlog::encode(&payload, &mut log);
    }
    fs::write(file, log).unwrap();

    let server = standalone(&dir, 1, "");
    assert_eq!(back_up(&server, &destination, &[])["gaps"], 1);
    let ranges = verified_ranges(&destination);
    assert_eq!((&ranges[0]["last"]["zxid"], &ranges[1]["first"]["zxid"]), (&"0x3".into(), &"0x5".into()));
    assert!(ranges[1]["gap_before"].as_str().unwrap().contains("transaction 0x4 gives a tree digest"), "{ranges:?}");
    assert_eq!(restore(&destination).output().unwrap().stdout, b"5");
    assert_eq!(tree_at(&destination, At::Zxid(Zxid(3))).unwrap().node("/app").unwrap().data(), Some(&b"3"[..]));
    assert_eq!(back_up(&server, &destination, &["--keep", "1"])["gaps"], 0);
    assert_eq!(verified_ranges(&destination).len(), 1);
}

#[test]
fn a_quiet_server_replaces_a_snapshot_that_is_not_exact() {
    let dir = TempDir::new("inexact");
    let (server, destination) = (standalone(&dir, 1, ""), dir.file("backup"));
    Client::connect(server.client).create("/app", b"", 0);
    stop_with_snapshot(server);
    // ZooKeeper without digests writes neither trailer.
    let snapshot = File::options().write(true).open(dir.join("data1/version-2/snapshot.2")).unwrap();
    snapshot.set_len(snapshot.metadata().unwrap().len() - 54).unwrap();
    assert_eq!(back_up(&standalone(&dir, 1, ""), &destination, &[])["zxid"], "0x2");
    assert!(has(&destination, "/app"));
}

#[test]
fn servers_of_two_ensembles_are_refused_and_only_the_stored_one_hears_of_a_success() {
    let dir = TempDir::new("two-ensembles");
    let (servers, destination) = ([1, 2].map(|id| standalone(&dir, id, "")), dir.file("backup"));
    let is_up_to_date = |server: &Server| get(server.metrics(), "/metrics").1.contains("\nquorate_backup_failing 0");
    Client::connect(servers[0].client).create("/app", b"", 0);
    // A server without any transaction could still be a member.
    assert_fails(command(&servers, &["backup", &destination]), 0, "are of one ensemble");
    assert_eq!(servers.each_ref().map(is_up_to_date), [true, false]);

    Client::connect(servers[1].client).create("/other", b"", 0);
    let message = format!("{} and {} have different histories", servers[0].admin(), servers[1].admin());
    for destination in [&destination, &dir.file("new")] {
        assert_fails(command(&servers, &["backup", destination]), 1, &message);
    }
    assert!(!dir.join("new").exists() && !servers.iter().any(is_up_to_date));
}

#[test]
fn a_new_directory_whose_name_is_a_mistake_is_refused() {
    let dir = TempDir::new("mistyped");
    let (server, here) = (standalone(&dir, 1, ""), dir.join("here"));
    fs::create_dir(&here).unwrap();
    let run = |name: &str| command([&server], &["backup", name]).current_dir(&here).output().unwrap();
    for name in ["s3:/bucket/zk", "user@host:zk", "zk1:8080", "~/zk", "$BACKUP", "zk/$(NAME)", "status", "List"] {
        assert_exit(&run(name), 2, &format!("the new directory {}/{name}, write ./{name}", here.display()));
    }
    assert_exit(&run(&dir.file("${NAME}")), 2, "create it first");
    assert_eq!(fs::read_dir(&here).unwrap().count(), 0);
    for name in ["./status", "status", "zk-2026-01-31T12:00:00"] {
        assert_exit(&run(name), 0, &format!("{}: backed up to", here.join(name.trim_start_matches("./")).display()));
    }
    let mut offline = quorate();
    offline.args(["restore", "--from", "status", "--data-dir", "~/data"]).current_dir(&here);
    assert_fails(offline, 2, "write ./~/data");
}

/// Root can test both halves. Any other user can only deny itself a file.
#[test]
fn root_leaves_its_files_to_the_owner_of_the_directory() {
    let dir = TempDir::new("owner");
    let (server, destination, is_root) = (standalone(&dir, 1, ""), dir.file("backup"), geteuid().is_root());
    let (manifest, mut client) = (dir.join("backup/manifest"), Client::connect(server.client));
    for name in ["backup", "restored"] {
        fs::create_dir(dir.join(name)).unwrap();
        chown(dir.join(name), is_root.then_some(UNPRIVILEGED_UID), None).unwrap();
    }
    for name in ["/app", "/later"] {
        client.create(name, b"", 0);
        back_up(&server, &destination, &[]);
    }
    let restored = quorate().args(["restore", "--from", &destination, "--data-dir", &dir.file("restored")]).output();
    assert_exit(&restored.unwrap(), 0, "restored");
    let owner = |path: &Path| fs::metadata(path).unwrap().uid();
    for name in ["backup", "restored", "restored/version-2", "restored/quorate"] {
        for file in fs::read_dir(dir.join(name)).unwrap().map(|file| file.unwrap().path()) {
            assert_eq!(owner(&file), owner(&dir.join("backup")), "{}", file.display());
        }
    }

    // The other user may not be allowed to reach the program by its path.
    let program = File::open(quorate().get_program()).unwrap();
    let mut timer = Command::new(format!("/proc/self/fd/{}", program.as_raw_fd()));
    timer.args(["backup", "list", &destination]).uid(owner(&manifest));
    chown(&manifest, is_root.then_some(0), None).unwrap();
    fs::set_permissions(&manifest, fs::Permissions::from_mode(0o000)).unwrap();
    let output = timer.output().unwrap();
    assert_exit(&output, 1, &format!("{} belongs to {}", manifest.display(), if is_root { "root" } else { "user" }));
    assert!(output_text(&output).contains("chown -R"));
}

#[test]
fn a_writer_whose_lock_was_removed_changes_nothing() {
    let dir = TempDir::new("lock-removed");
    let (server, destination, log) = (standalone(&dir, 1, ""), dir.file("backup"), dir.file("backup.log"));
    let mut first = spawn(command([&server], &["backup", &destination, "--follow"]), &log);
    let mut client = Client::connect(server.client);
    wait_until("the first snapshot", || has(&destination, "/"));
    client.create("/app", b"second", 0);
    wait_until("the write", || has(&destination, "/app"));
    first.pause();
    fs::remove_file(dir.join("backup/backup.lock")).unwrap();
    back_up(&server, &destination, &["--snapshot", "--keep", "1"]);
    first.signal(rustix::process::Signal::CONT);
    assert_eq!(first.wait().unwrap().code(), Some(1));
    assert!(fs::read_to_string(&log).unwrap().contains("backup.lock was removed"));
    assert!(verified_ranges(&destination).len() == 1 && has(&destination, "/app"));
}

#[test]
fn a_writer_reads_a_manifest_that_another_has_stored_before_it_replaces_it() {
    let dir = TempDir::new("manifest-replaced");
    let (server, destination, log) = (standalone(&dir, 1, ""), dir.file("backup"), dir.file("backup.log"));
    back_up(&server, &destination, &[]);
    let (manifest, other) = (dir.join("backup/manifest"), dir.join("manifest"));
    let older = fs::read(&manifest).unwrap();
    let _writer = spawn(command([&server], &["backup", &destination, "--follow"]), &log);
    wait_until("the writer to notice", || {
        fs::write(&other, &older).and_then(|()| fs::rename(&other, &manifest)).unwrap();
        fs::read_to_string(&log).unwrap().contains("another `quorate backup`")
    });
    Client::connect(server.client).create("/app", b"", 0);
    wait_until("the write", || has(&destination, "/app"));
}

#[test]
fn a_restore_uses_intact_files_that_the_manifest_does_not_list() {
    let dir = TempDir::new("unlisted");
    let (server, destination) = (standalone(&dir, 1, ""), dir.file("backup"));
    let (mut client, manifest) = (Client::connect(server.client), dir.join("backup/manifest"));
    client.create("/app", b"old", 0);
    back_up(&server, &destination, &[]);
    let older = fs::read(&manifest).unwrap();
    client.call(&set("/app", b"new"));
    back_up(&server, &destination, &["--snapshot", "--keep", "1"]);
    let newer = fs::read(&manifest).unwrap();
    fs::write(&manifest, older).unwrap();
    let output = restore(&destination).output().unwrap();
    assert_exit(&output, 0, "quorate backup repair");
    assert_eq!(output.stdout, b"new");
    let mut lost = restore(&destination);
    lost.args(["--at", "0x2"]);
    assert_fails(lost, 1, "pass --at 0x3");

    // An earlier point does not pass for the newest one.
    fs::write(&manifest, newer).unwrap();
    let earlier = fs::read(dir.join("backup/snapshot.3")).unwrap();
    client.call(&set("/app", b"newest"));
    assert_eq!(back_up(&server, &destination, &["--snapshot", "--keep", "1"])["zxid"], "0x4");
    fs::remove_file(dir.join("backup/snapshot.4")).unwrap();
    fs::write(dir.join("backup/snapshot.3"), earlier).unwrap();
    assert_fails(restore(&destination), 1, "pass --at 0x3");
    assert_eq!(offline(&["repair", &destination])["changed"], true);
}
