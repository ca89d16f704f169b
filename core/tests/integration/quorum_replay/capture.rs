//! Reads a capture of ZooKeeper traffic and its description in `files.json`.

use std::sync::LazyLock;

use quorate_core::wire::packet::Packet;
use serde_json::Value;

const VECTORS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors");

/// The bytes of one message from one server to another.
#[derive(Clone)]
pub(crate) struct Message {
    pub(crate) from: i64,
    pub(crate) to: i64,
    pub(crate) bytes: Vec<u8>,
}

impl Message {
    pub(crate) fn of(from: i64, to: i64, packet: &Packet<'_>) -> Self {
        let mut bytes = Vec::new();
        packet.encode(&mut bytes);
        Self { from, to, bytes }
    }

    pub(crate) fn packet(&self) -> Packet<'_> {
        Packet::decode(&self.bytes, 1 << 20).expect("a valid packet").expect("a complete packet").0
    }
}

/// An action on a server process.
#[derive(Clone)]
pub(crate) enum Process {
    /// Starts the server with an empty disk and these `server.N` lines.
    Start(String),
    Restart,
    Kill,
    Freeze,
    Thaw,
}

/// One event in a recorded ensemble.
#[derive(Clone)]
pub(crate) enum Fact {
    Process(i64, Process),
    Notification(Message),
    Packet(Message),
    /// The snapshot that follows a SNAP packet.
    Snapshot(Message),
    /// Server `from` is the first to close its quorum connection with `to`.
    Close {
        from: i64,
        to: i64,
    },
}

fn json(file: &str) -> Value {
    serde_json::from_str(&std::fs::read_to_string(format!("{VECTORS}/{file}")).expect(file)).expect("JSON")
}

/// Returns the names of all reconfiguration captures.
pub(crate) fn names() -> Vec<String> {
    let files = std::fs::read_dir(format!("{VECTORS}/quorum")).expect("the vectors");
    let name = |file: &str| Some(file.strip_prefix("reconfig-")?.strip_suffix(".json")?.to_owned());
    files.filter_map(|file| name(file.expect("a file").file_name().to_str()?)).collect()
}

/// Returns the stage in `files.json` whose `key` has this value.
pub(crate) fn stage(key: &str, value: &str) -> Value {
    static FILES: LazyLock<Value> = LazyLock::new(|| json("reconfig/files.json"));
    let groups = FILES["groups"].as_object().expect("groups").values();
    groups.flat_map(|group| group.as_array().expect("stages")).find(|stage| stage[key] == value).expect(value).clone()
}

/// Returns the quorum connections of a capture as (learner, leader) pairs.
pub(crate) fn connections(name: &str) -> Vec<(i64, i64)> {
    quorum_connections(&json(&format!("quorum/reconfig-{name}.json"))).map(ends).collect()
}

fn quorum_connections(capture: &Value) -> impl Iterator<Item = &Value> {
    let all = capture["connections"].as_array().expect("connections");
    all.iter().filter(|c| c["port"] == "quorum" && c["refused_or_empty"] == false)
}

fn ends(connection: &Value) -> (i64, i64) {
    (sid(&connection["initiator_sid"]), sid(&connection["acceptor_sid"]))
}

fn sid(value: &Value) -> i64 {
    value.as_i64().expect("a server")
}

/// Returns the events of a capture with their times in ms.
pub(crate) fn facts(name: &str) -> Vec<(f64, Fact)> {
    let capture = json(&format!("quorum/reconfig-{name}.json"));
    let time = |of: &Value| of["t_ms"].as_f64().expect("a time");
    let mut facts = Vec::new();
    for m in capture["messages"].as_array().expect("messages") {
        let fact = match (m["port"].as_str(), m["type"].as_str()) {
            (Some("quorum"), Some("SNAPSHOT_STREAM")) => Fact::Snapshot,
            (Some("quorum"), _) => Fact::Packet,
            _ if m["fields"]["state"].is_string() => Fact::Notification,
            _ => continue,
        };
        let hex = m["hex"].as_str().expect("bytes");
        let bytes = (0..hex.len()).step_by(2).map(|i| u8::from_str_radix(&hex[i..i + 2], 16).expect("hex")).collect();
        facts.push((time(m), fact(Message { from: sid(&m["from"]), to: sid(&m["to"]), bytes })));
    }
    for connection in quorum_connections(&capture) {
        let Some(close) = connection["closed"].get(0) else { continue };
        let (learner, leader) = ends(connection);
        let (from, to) = if close["by"] == "initiator" { (learner, leader) } else { (leader, learner) };
        facts.push((time(close), Fact::Close { from, to }));
    }
    facts
}

/// Replaces every occurrence of `old` with `new`, which must have the same length.
pub(crate) fn replace(bytes: &mut [u8], old: &[u8], new: &[u8]) {
    for at in 0..bytes.len() {
        if bytes[at..].starts_with(old) {
            bytes[at..at + old.len()].copy_from_slice(new);
        }
    }
}
