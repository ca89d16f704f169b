//! `quorate repair` on the directories of real servers. A build with the `mutants` feature refuses to serve.
#![cfg(not(feature = "mutants"))]

mod generated;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use quorate_core::disk::Mark;
use quorate_core::wire::client::Request;

use crate::http::process::{Client, Server};
use crate::support::{
    STEADY_LEADER, TempDir, assert_error, assert_exit, free_ports, json_lines, member_lines, run_quorate, wait_until,
};

const RECORDS: u16 = 5;

fn value(record: u16) -> String {
    format!("value-of-record-{record}")
}

fn position(bytes: &[u8], text: &str) -> Option<usize> {
    bytes.windows(text.len()).position(|window| window == text.as_bytes())
}

/// Returns every file below a directory, with its contents.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let read =
        |path: PathBuf| if path.is_dir() { contents(&path) } else { [(path.clone(), fs::read(path).unwrap())].into() };
    paths.flat_map(read).collect()
}

/// Servers that were killed after they had logged the same records.
struct Stopped {
    dir: TempDir,
    size: u16,
    lines: String,
}

impl Stopped {
    fn new(size: u16) -> Self {
        let members = if size > 1 { member_lines(size) } else { String::new() };
        let stopped =
            Self { dir: TempDir::new("repair"), size, lines: format!("{STEADY_LEADER}preAllocSize=8\n{members}") };
        let servers = stopped.start(1..=size);
        let mut client = Client::connect(servers[0].client);
        (1..=RECORDS).for_each(|record| client.create(&format!("/r{record}"), value(record).as_bytes(), 0));
        for id in 1..=size {
            wait_until("the watermark to cover the records", || {
                let mark = fs::read(stopped.dir.join(format!("data{id}/quorate/watermark"))).unwrap_or_default();
                let last = Mark::decode(&mark).zip(stopped.find(id, RECORDS));
                last.is_some_and(|(mark, (_, at))| mark.offset > at as u64)
            });
        }
        drop(servers);
        stopped
    }

    /// Starts these servers, and waits until they are ready.
    fn start(&self, ids: impl IntoIterator<Item = u16>) -> Vec<Server> {
        let servers: Vec<Server> = ids.into_iter().map(|id| self.spawn(id)).collect();
        servers.iter().for_each(|server| drop(server.await_ready(200)));
        servers
    }

    fn spawn(&self, id: u16) -> Server {
        // The second server has a dataLogDir.
        let logs = if id == 2 { format!("dataLogDir={}\n", self.dir.file("logs2")) } else { String::new() };
        Server::start(&self.dir, id, free_ports(1), &(logs + &self.lines))
    }

    /// Returns the log of a server that holds a record's value, and the value's offset.
    fn find(&self, id: u16, record: u16) -> Option<(PathBuf, usize)> {
        let dir = self.dir.join(if id == 2 { "logs2".to_owned() } else { format!("data{id}") }).join("version-2");
        let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
        let mut logs = paths.filter(|path| path.file_name().unwrap().to_string_lossy().starts_with("log."));
        logs.find_map(|log| Some((log.clone(), position(&fs::read(log).unwrap(), &value(record))?)))
    }

    fn corrupt(&self, id: u16, record: u16) {
        let (log, at) = self.find(id, record).unwrap();
        let mut bytes = fs::read(&log).unwrap();
        bytes[at] ^= 1;
        fs::write(log, bytes).unwrap();
    }

    fn config(&self, id: u16) -> String {
        self.dir.file(&format!("zoo{id}.cfg"))
    }

    fn repair(&self, more: &[&str]) -> Output {
        let configs: Vec<String> = (1..=self.size).map(|id| self.config(id)).collect();
        let configs: Vec<&str> = configs.iter().map(String::as_str).collect();
        run_quorate(&[&["repair"], &configs[..], more].concat())
    }

    fn resolve(&self, ids: impl IntoIterator<Item = u16>) {
        for id in ids {
            assert_exit(&run_quorate(&["members", "resolve", &self.config(id), "--keep", "1", "--yes"]), 0, "");
        }
    }
}

fn assert_serve(servers: &[Server], records: u16) {
    for server in servers {
        let mut client = Client::connect(server.client);
        for record in 1..=records {
            let path = format!("/r{record}");
            let reply = client.call(&Request::GetData { path: Some(path.as_str().into()), watch: false });
            assert!(position(&reply, &value(record)).is_some(), "{path}");
        }
    }
}

#[test]
fn three_logs_with_different_corrupt_records_are_repaired() {
    let ensemble = Stopped::new(3);
    (1..=3).for_each(|id| ensemble.corrupt(id, id));
    let (old_log, _) = ensemble.find(2, RECORDS).unwrap();
    let before = contents(&ensemble.dir);
    assert_exit(&ensemble.repair(&["--dry-run"]), 0, "nothing was changed");
    assert_error(&run_quorate(&["repair", &ensemble.dir.file("data2")]), 2, "give its zoo.cfg");
    assert!(contents(&ensemble.dir) == before);

    assert_exit(&ensemble.repair(&[]), 0, "a repaired member is Doubtful");
    let kept = contents(&ensemble.dir.join("logs2/quorate-kept"));
    assert!(
        kept.iter().any(|(path, bytes)| path.to_string_lossy().contains("-repaired/") && *bytes == before[&old_log])
    );
    assert_exit(&ensemble.repair(&[]), 0, "nothing to repair");
    let servers = ensemble.start(1..=3);
    assert_serve(&servers, RECORDS);
    for server in &servers {
        assert!(server.log().contains("Doubtful") && !server.log().contains("was replaced"), "{}", server.log());
    }
    assert_error(&ensemble.repair(&[]), 2, "in use by a running server");
}

#[test]
fn a_record_without_any_copy_is_named_and_resolve_accepts_its_loss() {
    let ensemble = Stopped::new(3);
    (1..=3).for_each(|id| ensemble.corrupt(id, 3));
    let before = contents(&ensemble.dir);
    let output = ensemble.repair(&["--json"]);
    assert_error(&output, 1, "quorate members resolve");
    let report = json_lines(&output.stdout).remove(0);
    let missing = &report["missing"][0];
    // The session is the first transaction of the epoch.
    assert!(missing["from"] == missing["to"] && missing["to"].as_str().unwrap().ends_with("00000004"), "{report}");
    assert!(contents(&ensemble.dir) == before);
    ensemble.resolve(1..=3);
    assert_serve(&ensemble.start(1..=3), 2);
}

#[test]
fn resolve_starts_repaired_members_without_a_lost_voter() {
    let ensemble = Stopped::new(3);
    (1..=2).for_each(|id| ensemble.corrupt(id, id));
    assert_exit(&run_quorate(&["repair", &ensemble.config(1), &ensemble.config(2)]), 0, "gone for good");
    ensemble.resolve(1..=2);
    assert_serve(&ensemble.start(1..=2), RECORDS);
}

#[test]
fn a_standalone_server_is_repaired_from_a_copy_of_its_own_data_only() {
    let (server, other) = (Stopped::new(1), Stopped::new(1));
    let copy = server.dir.file("copy");
    assert!(Command::new("cp").args(["-r", &server.dir.file("data1/version-2"), &copy]).status().unwrap().success());
    server.corrupt(1, 2);
    let before = contents(Path::new(&copy));
    assert_error(&server.repair(&[]), 1, "a backup copy");
    assert_error(&server.repair(&[&other.config(1)]), 1, "different ensembles");
    assert_error(&server.repair(&[&server.dir.file("data1")]), 2, "the same directory");
    assert_exit(&server.repair(&[&copy]), 0, "repaired");
    assert!(contents(Path::new(&copy)) == before);
    assert_serve(&server.start([1]), RECORDS);
}

#[test]
fn a_lost_epoch_is_noticed_although_it_changed_no_znode() {
    let stopped = Stopped::new(3);
    let logs = ["data1", "logs2", "data3"].map(|dir| stopped.dir.join(dir));
    let is_log = |file: &PathBuf| file.file_name().is_some_and(|name| name.to_string_lossy().starts_with("log."));
    let files = |dir: &PathBuf| fs::read_dir(dir.join("version-2")).unwrap().map(|entry| entry.unwrap().path());
    let list = || -> Vec<PathBuf> { logs.iter().flat_map(files).filter(is_log).collect() };
    let open_session = || {
        let (before, servers) = (list(), stopped.start(1..=3));
        drop(Client::connect(servers[0].client));
        // A server may reply before it has written its own log.
        let has_record = |file: &&PathBuf| fs::read(file).is_ok_and(|log| log.iter().skip(16).any(|byte| *byte != 0));
        let written = || list().iter().filter(|file| !before.contains(file)).filter(has_record).count();
        wait_until("every server to log the session", || written() == 3);
    };
    let earlier = list();
    open_session();
    let lost: Vec<PathBuf> = list().into_iter().filter(|file| !earlier.contains(file)).collect();
    open_session();
    lost.iter().for_each(|file| fs::remove_file(file).unwrap());
    assert_exit(&run_quorate(&["log", "--verify", &stopped.dir.file("data1")]), 1, "durable up to");
    assert_error(&stopped.repair(&[]), 1, "00000001");
}
