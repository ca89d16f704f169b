//! Compares Quorate's dynamic configuration files with those recorded from ZooKeeper 3.9.5 after each reconfiguration
//! step (`core/tests/vectors/reconfig/files.json`).
//!
//! The differences are intentional (docs/membership.md#files). Quorate keeps the order and comments of `zoo.cfg`, and a
//! joining server keeps its initial files until it has been added, so that it can restart before then.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use quorate_config::dynamic::{COPY_OF_LOG, DynamicFiles};
use quorate_core::config::Ensemble;
use quorate_core::ids::Sid;
use serde_json::Value;

/// The configuration directory of the recorded servers.
const RECORDED: &str = "/srv/zk/N";
/// The start of a hand-written `zoo.cfg` in the recording.
const BY_HAND: &str = "# a comment";
const NEXT: &str = "zoo.cfg.dynamic.next";

/// A server's test directory and the recorded files to compare it with.
struct Server {
    directory: PathBuf,
    recorded: BTreeMap<String, String>,
    files: Option<DynamicFiles>,
    /// The configuration version that added this server to the ensemble.
    member_since: Option<i64>,
}

/// Returns the lines of a `zoo.cfg` as a set, ignoring comments and order.
fn settings(text: &str) -> BTreeSet<&str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')).collect()
}

fn version(name: &str) -> Option<i64> {
    i64::from_str_radix(name.strip_prefix("zoo.cfg.dynamic.")?, 16).ok()
}

impl Server {
    fn new(root: &Path, id: i64) -> Self {
        let directory = root.join(id.to_string());
        fs::create_dir_all(&directory).expect("create the server's directory");
        Self { directory, recorded: BTreeMap::new(), files: None, member_since: None }
    }

    fn with_local_paths(&self, text: &str) -> String {
        text.replace(RECORDED, &self.directory.to_string_lossy())
    }

    fn read(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.directory.join(name)).ok()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.directory.join(name), self.with_local_paths(text)).expect("write an initial file");
    }

    /// Starts the server from its hand-written files.
    fn start(&mut self, id: i64) {
        let config = self.read("zoo.cfg").expect("zoo.cfg");
        let listed = self.read("zoo.cfg.dynamic").unwrap_or(config);
        let lines: Vec<&str> = listed.lines().filter(|line| line.starts_with("server.")).collect();
        let members = Ensemble::read(&lines.join("\n")).expect("server lines");
        self.files = Some(DynamicFiles::new(&self.directory.join("zoo.cfg"), Sid(id), &members));
    }

    /// Replays the configuration changes that the recorded server wrote in this stage.
    fn replay(&mut self, id: i64, changed: &BTreeMap<String, Option<String>>) {
        let text = |text: &str, version: i64| format!("{text}\nversion={version:x}");
        for (name, content) in changed {
            let (Some(version), Some(content)) = (version(name), content) else { continue };
            if self.member_since.is_none() && content.contains(&format!("server.{id}=")) {
                self.member_since = Some(version);
            }
            let files = self.files.as_mut().expect("the server was started");
            files.activate(version, &text(content, version)).expect("write the active configuration");
        }
        if let Some(Some(next)) = changed.get(NEXT) {
            self.files
                .as_ref()
                .expect("the server was started")
                .proposed(next)
                .expect("write the proposed configuration");
        }
    }

    fn compare(&self, at: &str) {
        for (name, recorded) in &self.recorded {
            let (ours, recorded) = (self.read(name), self.with_local_paths(recorded));
            if version(name).is_some_and(|version| self.member_since.is_none_or(|since| version < since)) {
                assert_eq!(ours, None, "{at}: {name} predates this server's membership and must not exist");
            } else if name == "zoo.cfg" && self.member_since.is_none() {
                assert!(ours.is_some_and(|ours| ours.starts_with(BY_HAND)), "{at}: {name} must be unchanged");
            } else if name == "zoo.cfg" {
                let ours = ours.expect(name);
                assert_eq!(settings(&ours), settings(&recorded), "{at}: {name}");
                assert!(ours.starts_with(BY_HAND), "{at}: the comment must be kept");
            } else if name != NEXT {
                assert_eq!(ours.as_deref(), Some(&*recorded), "{at}: {name}");
            }
        }
        // Quorate's file starts with a comment (docs/differences.md).
        assert_eq!(self.read(NEXT), self.recorded.get(NEXT).map(|text| [COPY_OF_LOG, text].concat()), "{at}: {NEXT}");
    }
}

#[test]
fn files_match_zookeeper_after_each_step() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../core/tests/vectors/reconfig/files.json");
    let json: Value = serde_json::from_str(&fs::read_to_string(file).expect("a vector")).expect("JSON");
    let root = std::env::temp_dir().join(format!("quorate-member-files-{}", std::process::id()));
    let mut compared = 0;
    for (n, (group, stages)) in json["groups"].as_object().expect("groups").iter().enumerate() {
        if group == "reconfigEnabled=false" {
            // Without reconfiguration the server creates no writer (`MemberFiles::of`), so no files are written.
            continue;
        }
        let mut servers: BTreeMap<i64, Server> = BTreeMap::new();
        let mut first = String::new();
        for stage in stages.as_array().expect("stages") {
            for (ids, changed) in stage["files"].as_object().expect("files") {
                let changed: BTreeMap<String, Option<String>> =
                    serde_json::from_value(changed.clone()).expect("names and texts");
                for id in ids.split(',').map(|id| id.parse::<i64>().expect("an id")) {
                    let server = servers.entry(id).or_insert_with(|| Server::new(&root.join(n.to_string()), id));
                    let config = changed.get("zoo.cfg").and_then(Option::as_deref);
                    let listed = changed.get("zoo.cfg.dynamic").and_then(Option::as_deref);
                    if let Some(text) = config.filter(|text| text.starts_with(BY_HAND)) {
                        first = text.to_owned();
                    }
                    if config.is_some_and(|text| text.starts_with(BY_HAND)) || listed.is_some() {
                        // The server starts again with an empty directory.
                        *server = Server::new(&root.join(n.to_string()), id);
                        for old in fs::read_dir(&server.directory).expect("list the server's directory") {
                            fs::remove_file(old.expect("an entry").path()).expect("remove a file of the previous run");
                        }
                        server.write("zoo.cfg", &first);
                        if let Some(listed) = listed {
                            server.write("zoo.cfg.dynamic", listed);
                        }
                        server.start(id);
                    }
                    server.replay(id, &changed);
                    for (name, content) in changed.clone() {
                        match content {
                            Some(content) => _ = server.recorded.insert(name, content),
                            None => _ = server.recorded.remove(&name),
                        }
                    }
                    server.compare(&format!("{group}, {}, server {id}", stage["stage"]));
                    compared += 1;
                }
            }
        }
    }
    fs::remove_dir_all(&root).expect("remove the test directory");
    assert!(compared > 60, "{compared} directories were compared");
}
