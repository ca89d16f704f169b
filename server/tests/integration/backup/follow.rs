//! `quorate backup --follow`, while servers and the backup itself are killed.

use std::fs;

use quorate_backup::At;
use rustix::process::Signal;

use super::{SETTINGS, assert_fails, command, has, spawn, standalone, tree_at, verified_ranges};
use crate::http::process::{Client, Server};
use crate::support::{STEADY_LEADER, TempDir, free_ports, member_lines, wait_until};

#[test]
fn the_backup_moves_to_another_server_without_a_gap() {
    let (dir, lines) = (TempDir::new("failover"), format!("{SETTINGS}{}{STEADY_LEADER}", member_lines(3)));
    let mut servers: Vec<Server> = (1..=3).map(|id| Server::start(&dir, id, free_ports(1), &lines)).collect();
    servers.sort_by_cached_key(|server| server.await_ready(200)["state"] != "leader");
    let (destination, log) = (dir.file("backup"), dir.file("backup.log"));
    let mut backup = spawn(command(&servers, &["backup", &destination, "--follow"]), &log);
    wait_until("the backup to follow", || fs::read_to_string(&log).unwrap().contains("following"));
    Client::connect(servers[1].client).create("/before", b"", 0);
    wait_until("the first write", || has(&destination, "/before"));
    assert_fails(command(&servers, &["backup", &destination]), 1, "another `quorate backup`");

    drop(servers.remove(0));
    wait_until("a new leader", || servers.iter().any(|server| server.command("ready").1["state"] == "leader"));
    servers[0].await_ready(200);
    Client::connect(servers[0].client).create("/after", b"", 0);
    wait_until("the second write", || has(&destination, "/after"));
    backup.signal(Signal::TERM);
    assert!(backup.wait().unwrap().success(), "{}", fs::read_to_string(&log).unwrap());
    let ranges = verified_ranges(&destination);
    assert_eq!((ranges.len(), &ranges[0]["snapshots"]), (1, &1.into()));
}

#[test]
fn a_killed_backup_is_valid_and_continues() {
    let dir = TempDir::new("killed");
    let (server, destination) = (standalone(&dir, 1, "forceSync=no\n"), dir.file("backup"));
    let (mut client, mut written) = (Client::connect(server.client), 0);
    let eager = ["backup", &destination, "--follow", "--interval", "1ms", "--snapshot-every", "1ms", "--keep", "2"];
    for _ in 0..5 {
        let backup = spawn(command([&server], &eager), &dir.file("backup.log"));
        let wanted = format!("/{written}");
        // The process is killed while it stores segments, takes snapshots and removes old ones.
        wait_until("the backup to catch up", || {
            client.create(&format!("/{written}"), b"value", 0);
            written += 1;
            has(&destination, &wanted)
        });
        drop(backup);
        assert_eq!(verified_ranges(&destination).len(), 1);
    }
    super::back_up(&server, &destination, &[]);
    let tree = tree_at(&destination, At::Latest).unwrap();
    assert!((0..written).all(|n| tree.node(&format!("/{n}")).is_some()));
    let manifest = fs::read_to_string(format!("{destination}/manifest")).unwrap();
    for name in fs::read_dir(&destination).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap()) {
        assert!(["manifest", "backup.lock"].contains(&&*name) || manifest.contains(&name), "{name} was left behind");
    }
}
