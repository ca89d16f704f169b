//! Replays the recorded tables about quorum and election ports.

use std::fs;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::thread::sleep;
use std::time::Duration;

use rustls::version::{TLS12, TLS13};
use serde_json::{Map, Value};

use crate::support::{TIMEOUT, TempDir, eventually};
use crate::tls::client::{ClientOptions, Observation, Stream, connect, describe_error, handshake};
use crate::tls::recorded::{Table, lines};
use crate::tls::recorded_clients::{expected_subject, old_client};
use crate::tls::server::{Server, certificates};
use crate::tls::servers::Plan;

/// How long to wait before concluding that the server sends nothing.
const QUIET: Duration = Duration::from_millis(300);
/// Shortens the handshake detection timeout, which was 5 seconds in the recording.
const DETECTION: &str = "ssl.quorum.handshakeDetectionTimeoutMillis=2000\n";

/// The rows need the leader's quorum port, which would close if a stall of the machine started an election.
const LEADER_TIMEOUT: &str = "quorate.leaderTimeout=30000\n";

/// Starts servers 1 and 2 with the settings of a table.
fn start(table: &Table, plan: &Plan, dir: &str) -> Vec<Server> {
    let servers = table.get("servers");
    let settings = |id: &str| -> Map<String, Value> {
        let own = if servers["all"].is_null() { &servers[id] } else { &servers["all"] };
        let properties = table.get("properties").as_object().cloned().unwrap_or_default();
        own.as_object().unwrap().clone().into_iter().chain(properties).collect()
    };
    let text = |id| lines(&settings(id)).replace("/srv/zk", dir) + DETECTION + LEADER_TIMEOUT;
    vec![plan.start(0, &text("1")), plan.start(1, &text("2"))]
}

/// Waits until the servers form a quorum or reject each other, and returns which of the two happened.
fn result(servers: &[Server]) -> &'static str {
    eventually("a quorum or a rejection", || {
        let modes: Vec<Option<String>> = servers.iter().map(Server::mode).collect();
        if let [Some(first), Some(second)] = &modes[..] {
            assert_eq!([&**first, &**second], ["follower", "leader"]);
            return Some("serves");
        }
        if servers.iter().all(|server| server.log().contains("Behind NAT, give this line the host")) {
            return Some("ends");
        }
        let refuses = |log: String| {
            log.lines()
                .any(|l| l.contains("TLS handshake failed with server") && !l.contains("the TLS handshake timed out"))
        };
        if !servers.iter().any(|server| refuses(server.log())) {
            return None;
        }
        // The servers might still connect after a first rejection.
        sleep(Duration::from_secs(1));
        servers.iter().all(|server| server.mode().is_none()).then_some("no leader")
    })
}

pub(crate) fn ensemble(table: &Table) {
    let plan = Plan::of(2);
    let servers = start(table, &plan, "");
    let recorded = if table.get("result")["2"] == "leader" { "serves" } else { "no leader" };
    table.compare(table.get("result"), recorded, result(&servers));
    let rows = table.rows("observed");
    let port = |row: &Value| match row["port"].as_str().unwrap() {
        "election port" => plan.elections[0],
        "quorum port of the leader" => plan.quorums[1],
        other => panic!("{other}"),
    };
    let (silent, others): (Vec<&Value>, Vec<&Value>) = rows.iter().partition(|row| row["client"] == "silence");
    let silent: Vec<_> = silent.into_iter().map(|row| (row, TcpStream::connect(port(row)).unwrap())).collect();
    for row in others {
        compare(table, row, port(row));
    }
    for (row, mut stream) in silent {
        // The longest server-side timeout is 10 ticks.
        stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        table.compare(row, recorded_outcome(row), idle_outcome(&mut stream));
    }
}

/// Returns the recorded outcome of a connection after its handshake, without timings.
fn recorded_outcome(row: &Value) -> &str {
    let observed = row["observed"].as_str().unwrap();
    let rest = observed.split_once(", ").map_or(observed, |(_, rest)| rest);
    rest.split(" after ").next().unwrap().trim_start_matches("then ")
}

/// Returns whether the server closes an idle connection before the read times out.
fn idle_outcome(stream: &mut TcpStream) -> &'static str {
    match stream.read(&mut [0; 64]) {
        Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => "stays open",
        // The server may send an alert before it closes.
        _ => "closed",
    }
}

fn compare(table: &Table, row: &Value, port: SocketAddr) {
    let client = row["client"].as_str().unwrap();
    let observed = row["observed"].as_str().unwrap();
    if client == "plain text: an initial message" {
        let mut stream = TcpStream::connect(port).unwrap();
        // Version, id, and an address with its length.
        let address = b"127.0.0.1:1";
        let message = [&(-65536_i64).to_be_bytes()[..], &2_i64.to_be_bytes(), &11_i32.to_be_bytes(), address].concat();
        stream.write_all(&message).unwrap();
        let stays = recorded_outcome(row) == "stays open";
        stream.set_read_timeout(Some(if stays { QUIET } else { TIMEOUT })).unwrap();
        return table.compare(row, recorded_outcome(row), idle_outcome(&mut stream));
    }
    let (version, certificate) = client.split_once(", ").unwrap();
    let certificate = Some(certificate).filter(|name| *name != "no certificate");
    let hello = match version {
        "TLSv1.1" => return table.compare(row, observed, &old_client(port, version)),
        "TLSv1.2" => ClientOptions::new(&TLS12, certificate),
        _ => ClientOptions::new(&TLS13, certificate),
    };
    let (mut stream, mut seen) = (connect(port, hello), Observation::default());
    handshake(&mut stream, &mut seen);
    table.compare(row, observed.split(", ").next().unwrap(), &seen.handshake);
    if seen.handshake.starts_with("TLS") {
        table.compare(row, recorded_outcome(row), &after_handshake(&mut stream, recorded_outcome(row) == "stays open"));
    }
}

/// Describes what the server sends after the handshake.
fn after_handshake(stream: &mut Stream, is_quiet: bool) -> String {
    stream.set_read_timeout(if is_quiet { QUIET } else { TIMEOUT });
    match stream.read(&mut [0; 64]) {
        Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => "stays open".to_owned(),
        Err(e) => describe_error(&e),
        Ok(n) => format!("{n} bytes"),
    }
}

pub(crate) fn reloads_of_servers(table: &Table) {
    let dir = TempDir::new("stores");
    let key = dir.join("server.pem");
    fs::copy(certificates().join("server.pem"), &key).unwrap();
    let plan = Plan::of(2);
    let servers = start(table, &plan, &dir.display().to_string());
    assert_eq!(result(&servers), "serves");
    let shown = || {
        let (mut stream, mut seen) =
            (connect(plan.elections[0], ClientOptions::with_certificate("server.pem")), Observation::default());
        handshake(&mut stream, &mut seen);
        seen.server
    };
    for row in table.rows("observed") {
        let Some(recorded) = row["certificate on the election port"].as_str() else {
            assert_eq!(row["client"], "TLS while another connection is silent");
            let _silent = TcpStream::connect(plan.elections[0]).unwrap();
            assert!(shown().is_some());
            table.compare(&row, "nobody else gets a handshake", "others get theirs");
            continue;
        };
        if row["step"] == "key store overwritten in place" {
            fs::copy(certificates().join("server-second.pem"), &key).unwrap();
            if recorded.starts_with("old") {
                // Wait longer than a reload would take if it were enabled.
                sleep(Duration::from_secs(1));
            }
        }
        eventually("the expected server certificate", || {
            (shown().as_deref() == Some(expected_subject(recorded))).then_some(())
        });
    }
}
