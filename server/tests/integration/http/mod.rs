//! Tests the admin server and the metrics of server processes against responses recorded from ZooKeeper 3.9.5
//! (docs/http.md). A build with the `mutants` feature refuses to serve.
#![cfg(not(feature = "mutants"))]

mod access;
pub(crate) mod console;
mod listings;
pub(crate) mod process;
pub(crate) mod protocol;
mod requirements;
mod snapshot;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write as _;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, mpsc};

use quorate_config::data_dir;
use quorate_config::{Environment, load};
use quorate_core::event::AdminCommand;
use quorate_core::ids::Now;
use quorate_daemon::host::{AdminAction, Query, ServerHost};
use quorate_daemon::http;
use quorate_net::Host as _;
use quorate_recording::Recorded;
use quorate_server::member;
use quorate_support::exit::Exit;
use serde_json::Value;

use process::{Client, Server, exchange, get, status};

use crate::memory_budget::is_newer_counter;
use crate::support::requests::delete;
use crate::support::{STEADY_LEADER, TempDir, eventually, free_ports, wait_until};

/// The JSON paths at which keys or value types deliberately differ from ZooKeeper's, each with the reason.
const INTENDED_DIFFERENCES: &[(&str, &str)] = &[
    ("monitor.", "only measured metrics are reported"),
    ("system_properties.", "there is no JVM"),
    ("environment.quorate.version", "Quorate's own version"),
    ("environment.jvm.memory.", "the names of os.memory.* from ZooKeeper 3.10"),
    ("initial_configuration.initial_configuration", "an ensemble member also has a configuration file"),
    ("observers.observers[].queued_packets", "bytes are counted, not packets"),
];

/// The suffixes of objects whose keys vary: sessions, paths, times or servers.
const MAPS: &[&str] = &["_ids", "_paths", "current_config"];

fn vectors() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/vectors")
}

fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(n) if n.is_f64() => "fraction",
        Value::Number(_) => "whole number",
        Value::String(_) => "text",
        Value::Array(_) => "list",
        Value::Object(_) => "object",
    }
}

/// Appends to `found` each path at which `ours` and `theirs` differ in keys or value types.
fn compare(at: &str, theirs: &Value, ours: &Value, found: &mut Vec<String>) {
    match (theirs, ours) {
        (Value::Object(theirs), Value::Object(ours)) if MAPS.iter().any(|end| at.ends_with(end)) => {
            if let (Some(theirs), Some(ours)) = (theirs.values().next(), ours.values().next()) {
                compare(&format!("{at}{{}}"), theirs, ours, found);
            }
        }
        (Value::Object(theirs), Value::Object(ours)) => {
            let keys: BTreeSet<&String> = theirs.keys().chain(ours.keys()).collect();
            for key in keys {
                let at = format!("{at}.{key}");
                match (theirs.get(key), ours.get(key)) {
                    (Some(theirs), Some(ours)) => compare(&at, theirs, ours, found),
                    (Some(_), None) => found.push(format!("{at}: missing")),
                    (None, _) => found.push(format!("{at}: ZooKeeper has no such key")),
                }
            }
        }
        (Value::Array(theirs), Value::Array(ours)) => {
            if let (Some(theirs), Some(ours)) = (theirs.first(), ours.first()) {
                compare(&format!("{at}[]"), theirs, ours, found);
            }
        }
        _ if kind(theirs) == kind(ours) => {}
        _ => found.push(format!("{at}: {} instead of {}", kind(ours), kind(theirs))),
    }
}

/// Compares every response recorded for this role with the server's response. Returns the number compared.
fn compare_role(role: &str, server: &Server) -> usize {
    let mut compared = 0;
    let mut found = Vec::new();
    for file in fs::read_dir(vectors().join("admin")).unwrap() {
        let file = file.unwrap();
        let name = file.file_name().into_string().unwrap();
        let Some(command) = name.strip_suffix(&format!(".{role}.json")) else { continue };
        let theirs: Value = serde_json::from_str(&fs::read_to_string(file.path()).unwrap()).unwrap();
        let question = if command == "set_trace_mask" { "set_trace_mask?traceMask=306" } else { command };
        let (status, ours) = server.command(question);
        assert_eq!(status, 200, "{name}: {ours}");
        assert_eq!((&ours["command"], &ours["error"]), (&theirs["command"], &theirs["error"]), "{name}");
        compare(command, &theirs, &ours, &mut found);
        compared += 1;
    }
    found.retain(|what| !INTENDED_DIFFERENCES.iter().any(|(at, _)| what.starts_with(at)));
    assert_eq!(found, Vec::<String>::new(), "{role}");
    compared
}

/// Returns the keys of `monitor` that ZooKeeper lacks or reports with another value type.
fn unknown_metrics(ours: &Value) -> Vec<String> {
    let text = fs::read_to_string(vectors().join("admin/monitor.leader.json")).unwrap();
    let mut found = Vec::new();
    let theirs = serde_json::from_str(&text).unwrap();
    compare("monitor", &theirs, ours, &mut found);
    // In the recording, the per-namespace metrics are those of `/app`.
    let is_theirs = |what: &String| {
        let key = what.strip_prefix("monitor.").and_then(|what| what.split(':').next()).unwrap_or_default();
        let parts = key.split_once('_').zip(key.strip_suffix("_per_namespace").and_then(|key| key.rsplit_once('_')));
        // ZooKeeper registers an ack latency per learner, but had no samples during the recording.
        key.ends_with("_ack_latency")
            || is_newer_counter(key)
            // `quorate backup` reads this one.
            || key == "quorate_memory_backup_bytes"
            || parts.is_some_and(|((of, _), (_, kind))| theirs.get(format!("{of}_app_{kind}_per_namespace")).is_some())
    };
    found.retain(|what| !what.ends_with(": missing") && !is_theirs(what));
    found
}

#[test]
fn an_ensemble_answers_as_zookeeper_does() {
    let dir = TempDir::new("ensemble");
    let first = free_ports(12);
    let members: String = (1..=3)
        .map(|i| {
            let kind = if i == 3 { "observer" } else { "participant" };
            format!("server.{i}=127.0.0.1:{}:{}:{kind};127.0.0.1:{}\n", first + 3 + i, first + 6 + i, first + i)
        })
        .collect();
    let lines = format!("{STEADY_LEADER}readonlymode.enabled=true\n{members}");
    let servers: Vec<Server> = (1..=3).map(|i| Server::start(&dir, i, first + i, &lines)).collect();
    let mut clients = Vec::new();
    let mut roles = BTreeMap::new();
    for (i, server) in servers.iter().enumerate() {
        let role = server.await_ready(200)["state"].as_str().unwrap().to_owned();
        let mut client = Client::connect(server.client);
        client.create_and_watch(&format!("/of-{i}"));
        clients.push(client);
        roles.insert(role, i);
    }
    for role in ["leader", "follower", "observer"] {
        assert!(compare_role(role, &servers[roles[role]]) > 0, "no responses are recorded for the role {role}");
    }
    let leader = &servers[roles["leader"]];
    assert_eq!(unknown_metrics(&leader.command("mntr").1), Vec::<String>::new());
    let observers = leader.command("observers").1;
    assert_eq!((&observers["synced_observers"], &observers["observers"][0]["sid"]), (&1.into(), &3.into()));
    // The observer has sent at least its synchronisation packets and its client's requests.
    let observer = &observers["observers"][0];
    let count = |key: &str| observer[key].as_i64().unwrap();
    assert!(count("requests") >= 2 && count("packets_received") > count("requests") && count("packets_sent") > 5);

    // Without a quorum, the remaining servers switch to read-only mode.
    let mut servers = servers;
    drop(clients);
    drop(servers.remove(roles["leader"]));
    let observer = servers.pop().unwrap();
    let participant = servers.pop().unwrap();
    for (role, server) in [("ro_participant", participant), ("orphan_observer", observer)] {
        let response = eventually("read-only mode", || {
            Some(server.command("ready").1).filter(|response| response["state"] == "read-only")
        });
        assert_eq!(response["error"], "no quorum: the server is in read-only mode");
        assert_eq!(server.command("health").0, 200);
        assert!(compare_role(role, &server) > 0);
    }
}

#[test]
fn standalone_server_responds_as_zookeeper_does() {
    let lines = "ssl.keyStore.password=hunter2\nDigestAuthenticationProvider.superDigest=super:hunter2\n# it was hunter2\nmy.pwd=hunter2\n\
                 snapCount=1000\n";
    let (_dir, server) = Server::in_new_dir("alone", lines);
    let mut client = Client::connect(server.client);
    client.create_and_watch("/a");
    assert!(compare_role("standalone", &server) > 0);

    // Every response names its command, and none reveals a secret.
    let (status, links) = get(server.admin(), "/commands");
    assert_eq!(status, 200);
    let names: Vec<&str> = links.lines().filter_map(|l| l.split_once('>')?.1.strip_suffix("</a>")).collect();
    assert!(names.len() >= 28 && names.is_sorted(), "{links}");
    for name in &names {
        let (_, body) = get(server.admin(), &format!("/commands/{name}"));
        let response: Value = serde_json::from_str(&body).unwrap();
        assert_eq!(response["command"], **name);
        assert!(body.contains("\"error\" : ") && !body.contains("hunter2"), "{body}");
    }
    let response = server.command("icfg").1["initial_configuration"].as_str().unwrap().to_owned();
    assert!(
        response.contains("\nssl.keyStore.password=***\n") && response.contains("\nsnapCount=1000\n"),
        "{response}"
    );
    let response = server.command("sysp").1;
    assert_eq!(
        (&response["zookeeper.ssl.keyStore.password"], &response["zookeeper.snapCount"]),
        (&"***".into(), &"1000".into())
    );

    // Commands that change state.
    assert_eq!(server.command("stmk?traceMask=5").1["tracemask"], 5);
    assert_eq!(server.command("gtmk").1["tracemask"], 5);
    assert!(server.command("stmk?traceMask=x").1["error"].as_str().unwrap().ends_with("argument, got x"));
    client.create_and_watch("/b");
    assert_eq!(server.command("srvr").1["server_stats"]["packets_received"], 2);
    assert_eq!(server.command("srst").0, 200);
    assert_eq!(server.command("srvr").1["server_stats"]["packets_received"], 0);
    assert_eq!(server.command("crst").0, 200);
    assert_eq!(server.command("cons").1["connections"][0]["packets_received"], 0);
    assert_eq!(server.command("restore").0, 405);
    let posted = exchange(server.admin(), b"POST /commands/restore HTTP/1.1\r\nContent-Length: 5\r\n\r\nbytes");
    assert_eq!(process::status(&posted), 401);
}

#[test]
fn prometheus() {
    let (_dir, server) = Server::in_new_dir("prometheus", "");
    Client::connect(server.client).create_and_watch("/a");
    let (status, text) = get(server.metrics(), "/metrics");
    assert_eq!(status, 200);
    let recorded = fs::read_to_string(vectors().join("metrics/registered_types.tsv")).unwrap();
    let recorded: BTreeMap<&str, &str> = recorded.lines().filter_map(|l| l.split_once('\t')).collect();
    let ours = text.lines().filter_map(|l| l.strip_prefix("# TYPE ")?.split_once(' '));
    let ours = ours.filter(|(name, _)| !name.starts_with("process_") && !name.starts_with("quorate_"));
    let ours = ours.filter(|(name, _)| !is_newer_counter(name));
    // ZooKeeper 3.10 appends a suffix to the recorded names of counters.
    let (suffixed, ours): (Vec<_>, Vec<_>) = ours.partition(|(name, _)| name.ends_with("_total"));
    let counters = ours.iter().filter(|(_, kind)| *kind == "counter").map(|(name, _)| format!("{name}_total"));
    assert_eq!(suffixed.iter().map(|(name, _)| *name).collect::<Vec<_>>(), counters.collect::<Vec<_>>());
    for (name, kind) in &ours {
        assert!(recorded[name].starts_with(kind), "{name} {kind}: {}", recorded[name]);
    }
    // Every recorded metric is exported exactly once.
    assert_eq!(ours.iter().map(|(name, _)| *name).collect::<BTreeSet<_>>(), recorded.keys().copied().collect());
    assert_eq!(ours.len(), recorded.len());
    let value = |name: &str| text.lines().find_map(|l| l.strip_prefix(name)?.strip_prefix(' ')?.parse::<f64>().ok());
    assert!(value("fsynctime_count").unwrap() >= 1.0 && value("connection_request_count") == Some(1.0), "{text}");
    assert!(value("updatelatency_count") == Some(1.0) && value("quorate_update_seconds_count") == Some(1.0), "{text}");
    assert_eq!(value("connection_request_count_total"), Some(1.0), "{text}");
    assert!(value("updatelatency{quantile=\"0.95\"}").is_some() && value("op_count_total_total").is_none(), "{text}");
    assert!(value("commit_count").unwrap() >= 2.0 && value("bytes_received_count").unwrap() > 40.0, "{text}");
    assert!(value("process_resident_memory_bytes").unwrap() > 1e6 && value("jvm_pause_time_ms_count") == Some(0.0));
    assert_eq!(unknown_metrics(&server.command("monitor").1), Vec::<String>::new());
    assert_eq!(get(server.metrics(), "/").0, 404);
}

#[test]
fn bad_input_affects_only_its_own_connection() {
    let (_dir, server) = Server::in_new_dir("bad-input", "maxClientCnxns=1\n");
    let admin = server.admin();
    let mut client = Client::connect(server.client);
    let long = "x".repeat(1 << 20);
    for (bytes, want) in [
        (format!("GET /commands/{long} HTTP/1.1\r\n\r\n"), 414),
        (format!("GET /commands HTTP/1.1\r\nA: {long}\r\n\r\n"), 431),
        ("TRACE /commands HTTP/1.0\r\n\r\n".to_owned(), 403),
        ("DELETE /commands/ruok HTTP/1.1\r\nConnection: close\r\n\r\n".to_owned(), 405),
        ("BREW /commands HTTP/1.1\r\nConnection: close\r\n\r\n".to_owned(), 405),
        ("GET /none HTTP/1.0\r\n\r\n".to_owned(), 404),
        ("GET /commandsruok HTTP/1.0\r\n\r\n".to_owned(), 404),
        ("ruok\r\n\r\n".to_owned(), 400),
    ] {
        assert_eq!(status(&exchange(admin, bytes.as_bytes())), want, "{:.40}", bytes);
    }
    // Two pipelined requests, of which the second closes the connection.
    let two = exchange(
        admin,
        b"GET /commands/ruok HTTP/1.1\r\n\r\nHEAD /commands/isro HTTP/1.1\r\nConnection: close\r\n\r\n",
    );
    assert_eq!(two.matches("HTTP/1.1 200 OK\r\n").count(), 2, "{two}");
    assert!(two.ends_with("\r\n\r\n"), "{two}");

    // Idle connections and partial requests do not block other clients.
    quorate_net::raise_file_limit();
    let silent: Vec<TcpStream> = (0..200)
        .map(|i| {
            let mut stream = TcpStream::connect(admin).unwrap();
            if i % 2 == 0 {
                // The server may already have evicted this connection.
                let _ = stream.write_all(b"GET /commands/ruok HT");
            }
            stream
        })
        .collect();
    client.create_and_watch("/b");
    assert_eq!(server.command("ready").0, 200);
    assert_eq!(server.command("srvr").1["server_stats"]["num_alive_client_connections"], 1);
    drop(silent);
}

#[test]
fn stalled_server_is_not_healthy() {
    let dir = TempDir::new("still");
    let port = free_ports(1);
    let text = format!(
        "dataDir={}\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={port}\nadmin.commandURL=/zk/\n",
        dir.join("data").display()
    );
    fs::write(dir.join("zoo.cfg"), text).unwrap();
    let config = load(&dir.join("zoo.cfg"), &Environment::default()).unwrap();
    let _lock = data_dir::prepare(&config).unwrap();
    // The server is built but never run.
    let member = member::build(config, 1, None).unwrap();
    let address = (Ipv4Addr::LOCALHOST, port).into();
    let (status, body) = get(address, "/zk/health");
    assert_eq!(status, 503);
    assert!(body.contains("\"error\" : \"the server's event loop did not respond within 2000 ms\""), "{body}");
    drop(member);
    // A process that another test is spawning shares the socket until it calls `exec`.
    wait_until("the port to be released", || TcpStream::connect(address).is_err());
}

#[test]
fn a_server_without_a_client_port_is_not_ready() {
    let dir = TempDir::new("no-client-port");
    let server = Server::with_config(&dir, 1, 0, "");
    let response = eventually("the start", || {
        Some(server.command("ready"))
            .filter(|(_, response)| response["error"].as_str().is_none_or(|why| why.contains("port")))
    });
    assert!(response.0 == 503 && response.1["error"].as_str().unwrap().contains("no client port"), "{response:?}");
    assert_eq!(server.command("health").0, 200);
}

#[test]
fn admin_port_already_in_use() {
    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = taken.local_addr().unwrap().port();
    let dir = TempDir::new("taken");
    let mut server = Server::start(&dir, 1, free_ports(1), &format!("admin.serverPort={port}\n"));
    assert_eq!(server.child.wait().unwrap().code(), Some(i32::from(Exit::AdminServer.code())));
    let log = fs::read_to_string(dir.join("log1")).unwrap();
    assert!(log.contains(&format!("admin.serverPort: cannot listen on 127.0.0.1:{port}: ")), "{log}");

    // If the port is a default that the configuration does not set, a conflict is only a warning.
    let mut config = load(&dir.join("zoo1.cfg"), &Environment::default()).unwrap();
    config.http.admin.as_mut().unwrap().named = false;
    assert!(http::open(&config).is_ok());
}

#[test]
fn writes_are_audited() {
    let dir = TempDir::new("audit");
    let first = free_ports(1);
    let server = Server::start(&dir, 1, first, "audit.enable=true\n");
    server.await_ready(200);
    let mut client = Client::connect(server.client);
    client.create("/app", b"", 0);
    client.create("/app/e", b"", 1);
    client.call(&delete("/app/e"));
    client.create("/app/s-", b"", 3);
    client.close();
    let lines = eventually("the end of the session", || {
        let log = fs::read_to_string(dir.join("log1")).unwrap();
        let lines = log.lines().filter(|line| line.contains(":audit] - ")).map(|line| {
            let (_, line) = line.split_once(" - INFO  ").unwrap();
            let fields = line.split_once("] - ").unwrap().1.split('\t');
            fields.filter(|f| !f.starts_with("session=") && !f.starts_with("user=")).collect::<Vec<_>>().join(" ")
        });
        Some(lines.collect::<Vec<_>>()).filter(|lines| lines.len() == 6)
    });
    let client = "ip=127.0.0.1 operation=";
    let want = [
        "operation=serverStart result=success".to_owned(),
        format!("{client}create znode=/app znode_type=persistent result=success"),
        format!("{client}create znode=/app/e znode_type=ephemeral result=success"),
        format!("{client}delete znode=/app/e result=success"),
        format!("{client}create znode=/app/s-0000000001 znode_type=ephemeral_sequential result=success"),
        "operation=ephemeralZNodeDeletionOnSessionCloseOrExpire znode=/app/s-0000000001 result=success".to_owned(),
    ];
    assert_eq!(lines, want);
}

/// A second query is queued while the server's thread handles the first. The first action must be returned before the
/// second query runs.
#[test]
fn admin_action_is_applied_before_the_next_query() {
    let dir = TempDir::new("admin-action");
    let file = dir.join("zoo.cfg");
    fs::write(&file, format!("dataDir={}\nclientPort=2181\n", dir.display())).unwrap();
    let (config, now) = (load(&file, &Environment::default()).unwrap(), Now { mono_ms: 1, wall_ms: 1 });
    let machine = Recorded::new(config.peer.clone(), now, None).unwrap();
    let (sender, queries) = mpsc::channel::<Query>();
    let mut host = ServerHost::new(Arc::new(config), None).answering(queries);
    let again = sender.clone();
    let first: Query = Box::new(move |_| {
        again.send(Box::new(|_| AdminAction::Snapshot)).unwrap();
        AdminAction::ResetStats
    });
    sender.send(first).unwrap();
    assert_eq!(host.woken(now, &machine), [AdminCommand::ResetStats]);
    assert_eq!(host.woken(now, &machine), [AdminCommand::Snapshot]);
}
