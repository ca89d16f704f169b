//! Servers that start on what an offline restore has left.

use std::fs::{self, File};
use std::process::Command;

use quorate_core::error::ErrorCode;
use quorate_core::wire::client::Request;

use super::{history, restore};
use crate::files::fixtures::quorate;
use crate::http::process::{Client, Server};
use crate::support::requests::create_with_ttl;
use crate::support::{TempDir, free_ports, wait_until};

fn exists(server: &Server, path: &str) -> bool {
    Client::connect(server.client).try_call(&Request::Exists { path: Some(path.into()), watch: false }).0
        == ErrorCode::Ok
}

#[test]
fn no_server_starts_until_a_killed_restore_is_run_again() {
    let (source, dir) = (history(), TempDir::new("unfinished"));
    let (data, keeper) =
        (dir.file("data1"), concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors/keeper/snapshot_42.bin.zstd"));
    for arguments in
        [&["restore", "--from", source.dir(), "--data-dir", &data][..], &["snapshot", "import", keeper, &data]]
    {
        // The kernel kills the command at its first write to a file. For the first command, that is a progress message.
        let mut limited = Command::new("sh");
        limited.args(["-c", r#"ulimit -c 0; ulimit -f 0; exec "$@""#, "sh", env!("CARGO_BIN_EXE_quorate")]);
        let status = limited.args(arguments).stderr(File::create(dir.file("stderr")).unwrap()).status().unwrap();
        assert_eq!(status.code(), None, "{arguments:?}");
        // A restore that is refused does not end the unfinished one.
        assert_eq!(restore(source.dir(), &["--at", "0x1", "--data-dir", &data]).0, 1);
        let mut server = Server::start(&dir, 1, free_ports(1), "");
        assert!(!server.child.wait().unwrap().success());
        assert!(server.log().contains("has not finished; wait for it, or run it again"), "{}", server.log());
        assert!(quorate(&["check", &dir.file("zoo1.cfg")]).1.contains("the server would not start"));
        assert_eq!(restore(source.dir(), &["--data-dir", &data]).0, 0);
        assert!(exists(&Server::ready(&dir, 1, ""), "/a/b"));
        fs::remove_dir_all(&data).unwrap();
    }
}

#[test]
fn a_restore_that_was_killed_between_two_directories_is_completed() {
    let (source, dir) = (history(), TempDir::new("between"));
    let run =
        |at| restore(source.dir(), &["--at", at, "--data-dir", &dir.file("data1"), "--data-dir", &dir.file("data2")]);
    assert_eq!(run("0x8").0, 0);
    let snapshot = |id| dir.join(format!("data{id}/version-2/snapshot.1000000000008"));
    fs::rename(snapshot(2), dir.join("data2/version-2/restore.part")).unwrap();
    let (code, _, err) = run("0x5");
    assert!(code == 2 && err.contains("needs an empty data directory"), "{err}");
    assert_eq!(run("0x8").0, 0);
    assert_eq!(fs::read(snapshot(1)).unwrap(), fs::read(snapshot(2)).unwrap());
    assert_eq!(run("0x8").0, 2);

    // A server that has data is not stopped by what an earlier version left behind.
    fs::write(dir.join("data2/version-2/restore.part"), "").unwrap();
    assert!(exists(&Server::ready(&dir, 2, ""), "/other"));
}

#[test]
fn ttl_znodes_outlast_a_server_without_extended_types() {
    let dir = TempDir::new("restored-ttl");
    let original = Server::ready(&dir, 1, "extendedTypesEnabled=true\n");
    Client::connect(original.client).call(&create_with_ttl("/ttl", 1_000_000_000));
    drop(original);
    let (code, _, err) = restore(&dir.file("data1"), &["--data-dir", &dir.file("data2")]);
    assert!(code == 0 && err.contains("1 TTL znode; set extendedTypesEnabled=true"), "{err}");
    let server = Server::ready(&dir, 2, "");
    assert!(exists(&server, "/ttl"));
    wait_until("the warning", || server.log().contains("extendedTypesEnabled=true"));
}
