//! The faults of `quorate dev`, as its clients see them.

use std::net::TcpListener;
use std::thread;
use std::time::{Duration, Instant};

use quorate_client::{Error, Phase};
use quorate_core::error::ErrorCode;
use serde_json::json;

use super::DEV_PORTS;
use super::running::{Running, create, exists};
use crate::support::{TIMEOUT, TempDir, free_ports, localhost, output_text, server_mode, wait_until};

#[test]
fn a_dropped_reply_belongs_to_a_committed_write() {
    let dir = TempDir::new("dev-drop");
    let dev = Running::start(&dir, free_ports(DEV_PORTS), &[]);
    let (victim, other) = (dev.connect(1), dev.connect(2));
    create(&other, "/lock-taken", false).unwrap();
    dev.post("drop-reply", r#"{"client": 1, "op": "create", "path": "/lock"}"#);
    // Another client, path or operation does not match, and neither does a write that fails.
    create(&other, "/lock-other", false).unwrap();
    create(&victim, "/elsewhere", false).unwrap();
    victim.set("/lock-taken", None, -1).unwrap();
    assert_eq!(create(&victim, "/lock-taken", false), Err(Error::Refused(ErrorCode::NodeExists)));
    assert_eq!(dev.status()["faults"], json!(["drop-reply to the next create under /lock of c1"]));

    assert!(matches!(create(&victim, "/lock", true), Err(Error::Lost(_))));
    assert!(exists(&other, "/lock"));
    victim.wait_for_connection(TIMEOUT).unwrap();
    assert_eq!(victim.ephemerals("/").unwrap(), ["/lock"]);
    create(&victim, "/lock-again", false).unwrap();
    let status = dev.status();
    assert_eq!((&status["replies_dropped"], &status["faults"]), (&json!(1), &json!([])));

    dev.post("drop-reply", r#"{"op": "multi"}"#);
    assert!(other.delete_together(&["/missing".to_owned()]).unwrap().is_err());
    assert!(matches!(other.delete_together(&["/elsewhere".to_owned()]), Err(Error::Lost(_))));
    assert!(!exists(&victim, "/elsewhere"));
    dev.stop();
}

#[test]
fn client_faults_affect_only_the_chosen_session() {
    let dir = TempDir::new("dev-clients");
    let dev = Running::start(&dir, free_ports(DEV_PORTS), &[]);
    let (victim, other) = (dev.connect(1), dev.connect(1));
    create(&victim, "/locks", false).unwrap();
    create(&victim, "/locks/held", true).unwrap();

    assert!(dev.command("delay-client 1 200ms").status.success());
    let started = Instant::now();
    victim.get("/locks", false).unwrap();
    assert!(started.elapsed() >= Duration::from_millis(400));
    dev.post("heal", "");

    // The black hole also holds the session's next connection, but no four-letter word.
    dev.post("blackhole-client", r#"{"owner": "/locks"}"#);
    dev.post("disconnect-client", r#"{"client": "c1"}"#);
    wait_until("the client to notice", || victim.phase() == Phase::Connecting);
    assert!(victim.wait_for_connection(Duration::from_millis(500)).is_err());
    assert!(exists(&other, "/locks/held") && server_mode(localhost(dev.client_port(1))).is_some());
    dev.post("heal", "");
    victim.wait_for_connection(TIMEOUT).unwrap();

    dev.post("blackhole-client", r#"{"client": 1}"#);
    thread::scope(|scope| {
        let write = scope.spawn(|| create(&victim, "/held-back", false));
        assert!(!exists(&other, "/held-back") && !write.is_finished());
        dev.post("heal", "");
        write.join().unwrap().unwrap();
    });

    let session = dev.status()["clients"][0]["session"].clone();
    assert_eq!(dev.post("expire-session", r#"{"owner": "/locks/held"}"#)["sessions"], json!([session]));
    assert!(!exists(&other, "/locks/held"));
    wait_until("the client to learn of the expiry", || victim.phase() == Phase::Closed);
    assert_eq!(dev.status()["clients"].as_array().unwrap().len(), 1);
    dev.stop();
}

#[test]
fn roles_are_resolved_when_a_fault_is_injected() {
    let dir = TempDir::new("dev-roles");
    let dev = Running::start(&dir, free_ports(DEV_PORTS), &["--set", "tickTime=300", "--set", "initLimit=50"]);
    let leader = || dev.status()["leader"].as_u64();
    let state = |id: u64| dev.status()["servers"][id as usize - 1]["state"].clone();
    for (command, fields, meanwhile, undo, undo_fields) in [
        ("pause", r#"{"node": "leader"}"#, "paused", "resume", r#"{"node": "old-leader"}"#),
        ("kill", r#"{"node": "leader"}"#, "down", "start", r#"{"node": "leader"}"#),
        ("partition", r#"{"from": ["leader"]}"#, "not-serving", "heal", ""),
    ] {
        let old = dev.post(command, fields)["servers"][0].as_u64().unwrap();
        wait_until("another leader", || leader().is_some_and(|new| new != old) && state(old) == meanwhile);
        dev.post(undo, undo_fields);
        dev.post("wait", "");
        assert_eq!(dev.status()["faults"], json!([]));
    }
    let next = leader().unwrap_or(1) % 3 + 1;
    assert_eq!(output_text(&dev.command(&format!("transfer-leader {next}"))), format!("server {next} is the leader\n"));

    assert_eq!(output_text(&dev.command("kill 2 for=200ms")), "killed server 2 for 200 ms\n");
    wait_until("server 2 to return by itself", || server_mode(localhost(dev.client_port(2))).is_some());
    // A paused server must not keep the process from exiting.
    dev.post("pause", r#"{"node": 3}"#);
    let status = output_text(&dev.command("status"));
    assert!(status.contains("3       paused") && status.contains("active faults:\n  pause s3"), "{status}");
    dev.stop();
}

#[test]
fn a_partition_holds_the_traffic_between_servers_until_it_is_healed() {
    let dir = TempDir::new("dev-silent");
    let dev = Running::start(&dir, free_ports(DEV_PORTS), &[]);
    let leader = dev.status()["leader"].as_u64().unwrap() as usize;
    let follower = leader % 3 + 1;
    let (inside, outside) = (dev.connect(follower), dev.connect(leader));
    dev.post("partition", &format!(r#"{{"from": {follower}}}"#));
    // A closed connection would be noticed before this write has committed.
    create(&outside, "/during", false).unwrap();
    assert_eq!(dev.status()["servers"][follower - 1]["state"], "follower");
    assert_eq!(inside.exists("/during", false), Ok(None));
    dev.post("heal", "");
    wait_until("the write to arrive", || matches!(inside.exists("/during", false), Ok(Some(_))));
    dev.stop();
}

#[test]
fn the_api_refuses_web_pages_and_bad_requests() {
    let dir = TempDir::new("dev-api");
    let dev = Running::start(&dir, free_ports(DEV_PORTS), &["--servers", "1"]);
    let (local, kill) = ("Host: 127.0.0.1\r\n", r#"{"node": 1}"#);
    for (line, headers, body, code, cause) in [
        ("POST /kill", "Host: 127.0.0.1\r\nOrigin: null\r\n", kill, 403, "web pages"),
        ("GET /status", "Host: 127.0.0.1\r\nSec-Fetch-Site: cross-site\r\n", "", 403, "web pages"),
        ("POST /kill", "Host: localhost.example\r\n", kill, 403, "Host"),
        ("GET /kill", local, kill, 405, "POST"),
        ("POST /explode", local, "", 404, "drop-reply"),
        ("POST /kill?node=1", local, "", 400, "query string"),
        ("POST /kill", local, "1", 400, "JSON object"),
        ("POST /kill", local, "", 400, "`node`"),
        ("POST /kill", local, r#"{"node": 1, "node": 2}"#, 400, "twice"),
        ("POST /kill", local, r#"{"node": 1, "torn": "yes"}"#, 400, "torn"),
        ("POST /kill", local, r#"{"node": 1, "for": 5}"#, 400, "not a duration"),
        ("POST /expire-session", local, r#"{"client": null}"#, 400, "client"),
        ("POST /drop-reply", local, r#"{"count": 0}"#, 400, "count"),
        ("POST /kill", local, r#"{"node": [1, 2]}"#, 409, "no server 2"),
        ("POST /transfer-leader", local, "", 409, "no other voter"),
        ("POST /add", local, "", 409, "standalone"),
    ] {
        let (actual, response) = dev.http(line, headers, body);
        assert!(
            actual == code && response["error"].as_str().unwrap().contains(cause),
            "{line} {body}: {actual} {response}"
        );
    }
    assert_eq!(dev.status()["servers"][0]["state"], "standalone");
    dev.stop();
}

#[test]
fn a_server_whose_port_was_taken_does_not_end_the_others() {
    let dir = TempDir::new("dev-port-taken");
    let dev = Running::start(&dir, free_ports(DEV_PORTS), &[]);
    assert!(dev.command("kill 3").status.success());
    let mut taken = None;
    wait_until("the port to be free", || {
        taken = TcpListener::bind(localhost(dev.client_port(3))).ok();
        taken.is_some()
    });
    let refused = dev.command("start 3");
    let why = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && why.contains("server 3 did not start: cannot open the client port"), "{why}");
    assert!(dev.command("wait").status.success());
    create(&dev.connect(1), "/still-serving", false).unwrap();

    drop(taken);
    assert!(dev.command("start 3").status.success() && dev.command("wait").status.success());
    assert!(exists(&dev.connect(3), "/still-serving"));
    dev.stop();
}
