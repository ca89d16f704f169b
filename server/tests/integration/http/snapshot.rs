//! Downloads snapshots over HTTP and restores them into new and running servers.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quorate_core::jute::Reader;
use quorate_core::wire::client::Request;
use serde_json::Value;

use crate::http::process::{self, Client, LOCAL_ADMINISTRATOR, Server, create_request, exchange, fetch};
use crate::support::requests::{delete, set};
use crate::support::{
    STEADY_LEADER, TempDir, assert_error, eventually, free_ports, json_lines, quorate, run_quorate, run_with_input,
};

const ANY_USER: &str = "Authorization: digest any:body\r\n";
const BY_SUPER: &str = "Authorization: digest super:secret\r\n";
/// Configures the super user with the password `secret`.
const SUPER: &str = "DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=\n";

/// Runs `quorate` and parses its output as one JSON object per line.
fn run_json(arguments: &[&str]) -> Vec<Value> {
    let done = run_quorate(arguments);
    assert!(done.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&done.stderr));
    json_lines(done.stdout)
}

/// Creates, updates and deletes its own znodes until `stop` is set, and counts the rounds in `written`.
fn write(server: &Server, name: usize, written: &AtomicUsize, stop: &AtomicBool) {
    let mut client = Client::connect(server.client);
    for n in 0.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        written.fetch_add(1, Ordering::Relaxed);
        let path = format!("/w{name}-{n}");
        client.create(&path, b"new", 0);
        client.call(&set(&path, path.as_bytes()));
        if n % 3 == 0 {
            client.call(&delete(&path));
        }
    }
}

/// Returns the znodes that result from replaying the logs up to this zxid.
fn replayed(data_dir: &Path, zxid: &str) -> BTreeMap<String, String> {
    let mut tree = BTreeMap::new();
    for txn in run_json(&["log", data_dir.to_str().unwrap(), "--json", "--to", zxid]) {
        let text = |key: &str| txn[key].as_str().unwrap_or_default().to_owned();
        match txn["type"].as_str().unwrap() {
            "create" | "setData" => _ = tree.insert(text("path"), text("data")),
            "delete" => _ = tree.remove(&text("path")),
            _ => {}
        }
    }
    tree
}

#[test]
fn restored_ensemble_has_the_tree_at_the_snapshot_zxid() {
    let dir = TempDir::new("restore");
    let first = free_ports(12);
    let source = Server::start(&dir, 0, first, &format!("{LOCAL_ADMINISTRATOR}snapCount=100000000\n"));
    source.await_ready(200);
    let (written, stop) = (AtomicUsize::new(0), AtomicBool::new(false));
    let await_writes = |more: usize| {
        let before = written.load(Ordering::Relaxed);
        eventually("writes", || (written.load(Ordering::Relaxed) >= before + more).then_some(()));
    };
    let (status, head, snapshot) = std::thread::scope(|scope| {
        for name in 0..16 {
            let (source, written, stop) = (&source, &written, &stop);
            scope.spawn(move || write(source, name, written, stop));
        }
        await_writes(300);
        let answer = fetch(source.admin(), "/commands/snapshot", "");
        // The clients keep writing, and the snapshot must not contain those later writes.
        await_writes(100);
        stop.store(true, Ordering::Relaxed);
        answer
    });
    assert_eq!(status, 200, "{head}");
    let zxid = head.split_once("last_zxid: ").unwrap().1.split_once("\r\n").unwrap().0;
    assert!(head.contains(&format!("snapshot_size: {}\r\n", snapshot.len())), "{head}");
    drop(source);
    let want = replayed(&dir.join("data0"), zxid);
    assert!(want.len() > 100, "the clients wrote {} znodes", want.len());

    let backup = dir.join("backup");
    std::fs::write(&backup, snapshot).unwrap();
    let members: String = (1..=3)
        .map(|i| format!("server.{i}=127.0.0.1:{}:{};127.0.0.1:{}\n", first + 3 + i, first + 6 + i, first + i))
        .collect();
    let mut digest = Value::Null;
    let servers: Vec<Server> = (1..=3)
        .map(|i| {
            let to = dir.join(format!("data{i}"));
            let done = run_json(&[
                "restore",
                "--from",
                backup.to_str().unwrap(),
                "--data-dir",
                to.to_str().unwrap(),
                "--json",
            ]);
            assert_eq!((&done[0]["zxid"], &done[0]["znodes"]), (&zxid.into(), &(want.len() + 4).into()), "{done:?}");
            digest = done[0]["digest"].clone();
            Server::start(&dir, i, first + i, &format!("{STEADY_LEADER}{members}"))
        })
        .collect();
    for server in &servers {
        server.await_ready(200);
        let sum = server.command("hash").1["digests"][0]["digest"].as_i64().unwrap();
        assert_eq!(digest, format!("{sum:#x}"));
        let mut client = Client::connect(server.client);
        let mut found = BTreeMap::new();
        for path in want.keys() {
            let reply = client.call(&Request::GetData { path: Some((&**path).into()), watch: false });
            let data = Reader::new(&reply).buffer().unwrap().unwrap_or_default().to_vec();
            found.insert(path.clone(), String::from_utf8(data).unwrap());
        }
        assert_eq!(found, want);
    }

    // Restoring into a directory that already has data is refused.
    let refused = run_quorate(&["restore", "--from", &dir.file("backup"), "--data-dir", &dir.file("data1")]);
    assert_error(&refused, 2, "already exists, but a restore needs an empty data directory");
}

#[test]
fn snapshot_download_is_authorised_and_rate_limited() {
    const INTERVAL: Duration = Duration::from_secs(1);
    let lines = format!("{SUPER}admin.rateLimiterIntervalInMS={}\n", INTERVAL.as_micros());
    let (_dir, server) = Server::in_new_dir("rights", &lines);
    let ask = |headers: &str, query: &str| {
        let (status, head, body) = fetch(server.admin(), &format!("/commands/snap{query}"), headers);
        (status, head, String::from_utf8_lossy(&body).into_owned())
    };
    let has_error =
        |body: &str, why: &str| body.contains(&format!("\"command\" : \"snapshot\",\n  \"error\" : \"{why}"));
    let refused = |headers: &str, status: u16, why: &str| {
        let (found, _, body) = ask(headers, "");
        assert!(found == status && has_error(&body, why), "{found}: {body}");
    };
    refused("", 401, "Auth info is missing for the command");
    refused("Authorization: Basic YTpi\r\n", 401, "Auth info is missing");
    refused(ANY_USER, 403, "Not authorized");

    // The server starts its interval between these two times.
    let mut admitted_at = Instant::now();
    let (status, head, body) = ask(BY_SUPER, "?streaming=false");
    let mut answered_at = Instant::now();
    assert_eq!(status, 200, "{body}");
    assert!(head.contains("last_zxid: 0x") && head.contains("snapshot_size: "), "{head}");
    assert_eq!(body, "{\n  \"command\" : \"snapshot\",\n  \"error\" : null\n}");
    // A slow snapshot can outlast the interval, so the downloads continue until one has had to wait.
    let mut refusals = 0;
    eventually("a download after a refusal", || {
        let asked_at = Instant::now();
        let (status, head, body) = ask(BY_SUPER, "");
        if status == 429 {
            assert!(has_error(&body, "rate limit exceeded"), "{body}");
            assert!(asked_at < answered_at + INTERVAL, "a request was refused after the interval");
            refusals += 1;
            return None;
        }
        assert!(status == 200 && head.contains("application/octet-stream") && body.starts_with("ZKSN"), "{head}");
        assert!(admitted_at.elapsed() >= INTERVAL, "a request was admitted within the interval");
        (admitted_at, answered_at) = (asked_at, Instant::now());
        (refusals > 0).then_some(())
    });
    assert_eq!(server.command("mntr").1["snapshot_rate_limited_count"], refusals);
}

/// Runs one shell command against the server. Returns its standard output followed by its standard error.
fn shell(server: &Server, words: &[&str]) -> String {
    let (code, stdout, stderr) =
        run_with_input(quorate().args(["cli", "-q", "-server", &server.client.to_string()]).args(words), "");
    assert_eq!(code, 0, "{words:?}: {stderr}");
    stdout + &stderr
}

#[test]
fn snapshot_is_restored_into_a_running_server() {
    let (dir, server) = Server::in_new_dir("back", &format!("extendedTypesEnabled=true\n{SUPER}"));
    let sh = |words: &[&str]| shell(&server, words);
    for words in [
        &["create", "/app", "one"][..],
        &["create", "/app/secret", "x", "world:anyone:r,ip:127.0.0.1:cdrwa"],
        &["create", "/queue"],
        &["create", "-c", "/box"],
        &["create", "-t", "3600000", "/brief"],
        &["setquota", "-n", "100", "/app"],
    ] {
        sh(words);
    }
    for _ in 0..5 {
        sh(&["create", "-s", "/queue/item-"]);
    }
    sh(&["delete", "/queue/item-0000000004"]);
    let before = sh(&["export", "/"]);
    let (status, head, snapshot) = fetch(server.admin(), "/commands/snapshot", BY_SUPER);
    assert_eq!(status, 200, "{head}");
    let backup = dir.join("backup");
    std::fs::write(&backup, snapshot).unwrap();
    let backup = backup.to_str().unwrap();
    assert!(sh(&["restore", backup]).contains("0 znodes created, 0 changed, 0 deleted"));

    sh(&["set", "/app", "two"]);
    sh(&["setAcl", "/app/secret", "world:anyone:cdrwa"]);
    sh(&["deleteall", "/queue"]);
    sh(&["delete", "/brief"]);
    sh(&["create", "/new"]);
    sh(&["create", "/new/child"]);
    let mut client = Client::connect(server.client);
    client.create("/alive", b"", 1);
    client.create("/new/alive", b"", 1);
    let would = sh(&["restore", "--dry-run", backup]);
    assert!(
        would.contains("6 znodes would be created, 2 changed, 3 deleted; 1 ephemeral znode of live sessions kept"),
        "{would}"
    );
    let done = sh(&["restore", "--json", backup]);
    assert_eq!(done.trim_end(), r#"{"created":6,"changed":2,"deleted":3,"kept":1}"#);
    assert_eq!(sh(&["export", "/"]), before.replace("exported 10 znodes", "exported 10 znodes; 1 ephemeral skipped"));
    // The next sequence number is higher than any that was used before.
    assert!(sh(&["create", "-s", "/queue/item-"]).contains("/queue/item-0000000005"));

    // The same restore over HTTP is allowed only for an administrator.
    let snapshot = std::fs::read(backup).unwrap();
    let post = |headers: &str, body: &[u8]| {
        let head = format!("POST /commands/restore HTTP/1.1\r\n{headers}Content-Length: {}\r\n\r\n", body.len());
        let response = exchange(server.admin(), &[head.as_bytes(), body].concat());
        (process::status(&response), response)
    };
    assert_eq!(post("", &snapshot).0, 401);
    assert_eq!(post(ANY_USER, &snapshot).0, 403);
    let (code, response) = post(BY_SUPER, &snapshot[..snapshot.len() - 9]);
    assert!(code == 400 && response.contains("damaged"), "{response}");
    assert!(sh(&["get", "/queue/item-0000000005"]).contains("null"), "a failed restore must change nothing");
    let (code, response) = post(BY_SUPER, &snapshot);
    assert!(code == 200 && response.contains("\"deleted\" : 1") && response.contains("\"last_zxid\" : "), "{response}");
    assert_eq!(sh(&["export", "/"]), before.replace("exported 10 znodes", "exported 10 znodes; 1 ephemeral skipped"));
}

#[test]
fn restore_with_concurrent_writers_succeeds_or_reports_them() {
    let (dir, server) = Server::in_new_dir("among", SUPER);
    let sh = |words: &[&str]| shell(&server, words);
    sh(&["create", "/app"]);
    let mut client = Client::connect(server.client);
    (0..200).for_each(|n| client.create(&format!("/app/{n}"), b"old", 0));
    let before = sh(&["export", "/"]);
    let (status, head, snapshot) = fetch(server.admin(), "/commands/snapshot", BY_SUPER);
    assert_eq!(status, 200, "{head}");
    let backup = dir.join("backup");
    std::fs::write(&backup, snapshot).unwrap();

    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for name in 0..4 {
            let (server, stop) = (&server, &stop);
            scope.spawn(move || write_conflicting(server, name, stop));
        }
        let address = server.client.to_string();
        let restore = || {
            let mut command = quorate();
            command.args(["cli", "-q", "-server", &address, "restore"]).arg(&backup).output().unwrap()
        };
        let results: Vec<_> = (0..5).map(|_| restore()).collect();
        stop.store(true, Ordering::Relaxed);
        for done in results {
            let stderr = String::from_utf8_lossy(&done.stderr);
            assert!(done.status.success() || stderr.contains("other clients keep writing"), "{stderr}");
        }
    });
    sh(&["restore", backup.to_str().unwrap()]);
    assert_eq!(sh(&["export", "/"]), before);
}

/// Until `stop` is set, replaces some znodes of the snapshot, adds children to others, and creates new ones.
fn write_conflicting(server: &Server, name: usize, stop: &AtomicBool) {
    let mut client = Client::connect(server.client);
    for n in (0..200).cycle().skip(name * 50) {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        // Any of these requests may fail, because the restore changes the tree concurrently.
        let path = format!("/app/{n}");
        if n % 2 == 0 {
            client.try_call(&delete(&path));
            client.try_call(&create_request(&path, b"other", 0));
        } else {
            client.try_call(&create_request(&format!("{path}/child"), b"", 0));
            client.try_call(&create_request(&format!("/new-{name}-{n}"), b"", 0));
        }
    }
}
