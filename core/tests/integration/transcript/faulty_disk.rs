//! One faulty disk of three loses nothing (docs/disk-and-recovery.md#one-faulty-disk).
//!
//! Each file of server 3 gets each kind of damage. That server wins ties, and shares the last writes only with server 2,
//! which starts late.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::event::{Dir, FileName};

use super::disk::Disk;
use super::script::Script;
use super::world::World;

/// The size of a damaged block in bytes. It is less than a sector, so that these short logs have several.
const BLOCK: usize = 128;
/// How long the others run without server 2, in ms. It is enough for several elections.
const ALONE_MS: i64 = 12_000;
const SERVERS: [&str; 3] = ["1", "2", "3"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stop {
    Clean,
    /// The power fails some seconds after the last write.
    Crash,
    /// The power fails before the watermark has the last write.
    CrashAtOnce,
}

struct Ensemble {
    world: World,
    script: Script,
    acknowledged: BTreeSet<String>,
    /// Every content that each file of server 3 has had, oldest first.
    versions: BTreeMap<FileName, Vec<Vec<u8>>>,
}

impl Ensemble {
    fn new() -> Self {
        let (mut world, mut script) = (World::new(), Script::default());
        world.quiet = true;
        script.command(&mut world, "ensemble 1 2 3");
        Self { world, script, acknowledged: BTreeSet::new(), versions: BTreeMap::new() }
    }

    fn run(&mut self, commands: &str) {
        for command in commands.split("; ") {
            self.script.command(&mut self.world, command);
            for (file, bytes) in self.world.server("3").disk.files(false) {
                let versions = self.versions.entry(file.clone()).or_default();
                if !versions.iter().any(|version| version == bytes) {
                    versions.push(bytes.to_vec());
                }
            }
        }
    }

    /// Returns the znodes of a server, if it serves.
    fn served(&self, server: &str) -> Option<BTreeSet<String>> {
        let peer = self.world.servers[server].peer.as_ref().filter(|peer| peer.view(self.world.now).serving)?;
        Some(peer.tree().node("/")?.children().filter(|name| *name != "zookeeper").map(String::from).collect())
    }

    fn await_service(&mut self, servers: &[&str], limit_ms: i64) -> bool {
        let end = self.world.now.mono_ms + limit_ms;
        while servers.iter().any(|server| self.served(server).is_none()) {
            if self.world.now.mono_ms >= end {
                return false;
            }
            self.world.advance(100);
        }
        true
    }

    fn start(&mut self, servers: &[&str]) {
        self.run(&format!("start {}", servers.join(" ")));
        assert!(self.await_service(servers, 10_000));
    }

    fn create(&mut self, server: &str, name: &str) {
        self.run(&format!("client {name} connect {server}; client {name} create /{name}"));
        if self.served(server).is_some_and(|znodes| znodes.contains(name)) {
            self.acknowledged.insert(name.into());
        }
    }
}

/// Writes a history of six epochs, in which server 3 has truncated a transaction, and stops all servers.
fn history(has_snapshots: bool, is_behind: bool, stop: Stop) -> Ensemble {
    let mut e = Ensemble::new();
    e.start(&SERVERS);
    e.create("3", "first");
    e.run("time 1100; hold 3 -> 1; hold 3 -> 2; client first create /abandoned; kill 1 2 3");
    e.run("release 3 -> 1; release 3 -> 2");
    e.start(&["1", "2"]);
    e.create("2", "second");
    e.start(&["3"]);
    for name in ["third", "fourth", "fifth", "sixth"] {
        e.run("time 1100; kill 1 2 3");
        e.start(&SERVERS);
        e.create("3", name);
        if has_snapshots && name != "sixth" {
            e.run("admin 3 snapshot");
        }
    }
    e.run(if is_behind { "time 1100; kill 1" } else { "time 1100" });
    e.create("3", "last");
    match stop {
        Stop::Clean => e.run("admin 3 shutdown; time 7000"),
        Stop::Crash => e.run("time 3000"),
        Stop::CrashAtOnce => {}
    }
    assert_eq!(e.world.server("3").peer.is_none(), stop == Stop::Clean);
    e.run("crash 1 2 3");
    assert_eq!(e.acknowledged.len(), 7);
    assert!(e.versions.values().flatten().any(|bytes| bytes.windows(10).any(|text| text == b"/abandoned")));
    e
}

/// Returns each damaged content of a file with its description. `None` is a file that is gone.
fn damages(bytes: &[u8], versions: &[Vec<u8>]) -> BTreeMap<Option<Vec<u8>>, String> {
    let mut all = BTreeMap::from([(None, "gone".to_owned())]);
    for length in (0..bytes.len()).step_by(BLOCK).chain(bytes.len().checked_sub(1)) {
        all.insert(Some(bytes[..length].to_vec()), format!("truncated to {length} bytes"));
    }
    for (n, old) in versions.iter().enumerate() {
        all.insert(Some(old.clone()), format!("back at version {n}"));
    }
    let zeros = Vec::new();
    for (n, old) in [&zeros].into_iter().chain(versions).enumerate() {
        for at in (0..bytes.len()).step_by(BLOCK) {
            let mut damaged = bytes.to_vec();
            for (i, byte) in damaged.iter_mut().enumerate().skip(at).take(BLOCK) {
                *byte = old.get(i).copied().unwrap_or(0);
            }
            let kind = n.checked_sub(1).map_or("zeroed".into(), |n| format!("back at version {n}"));
            all.entry(Some(damaged)).or_insert_with(|| format!("the block at {at} {kind}"));
        }
    }
    all.remove(&Some(bytes.to_vec()));
    all
}

/// Restarts the ensemble with this disk in server 3. Returns the znodes that some server lacks or should not have.
fn restart(stopped: &Ensemble, disk: Disk) -> Result<BTreeSet<String>, &'static str> {
    let mut e = Ensemble { acknowledged: stopped.acknowledged.clone(), ..Ensemble::new() };
    e.world.now = stopped.world.now;
    for server in ["1", "2"] {
        e.world.server(server).disk = stopped.world.servers[server].disk.clone();
    }
    e.world.server("3").disk = disk;
    e.run("start 1 3");
    let mut wrong = BTreeSet::new();
    if e.await_service(&["1", "3"], ALONE_MS) {
        e.create("1", "after");
        wrong.extend(&e.served("1").unwrap_or_default() ^ &e.acknowledged);
    }
    e.run("start 2");
    let serve = e.await_service(&SERVERS, 60_000);
    wrong.extend(SERVERS.iter().filter_map(|server| e.served(server)).flat_map(|znodes| &znodes ^ &e.acknowledged));
    if serve || !wrong.is_empty() { Ok(wrong) } else { Err("a server does not serve") }
}

fn try_all_damage(has_snapshots: bool, stop: Stop) {
    let (mut cases, mut undetected, mut problems) = (0, 0, Vec::new());
    for is_behind in [true, false] {
        let stopped = history(has_snapshots, is_behind, stop);
        let whole = &stopped.world.servers["3"].disk;
        let newest_log = whole.files(true).map(|(file, _)| file).filter(|file| file.dir == Dir::Log).max();
        for (file, bytes) in whole.files(true) {
            for (content, how) in damages(bytes, &stopped.versions[file]) {
                let mut disk = whole.clone();
                match content {
                    Some(content) => disk.put(file.clone(), content),
                    None => disk.remove(file),
                }
                cases += 1;
                // The manual lists this case: the watermark does not know of the last second before a crash.
                let is_undetectable = stop == Stop::CrashAtOnce && is_behind && Some(file) == newest_log;
                match restart(&stopped, disk) {
                    Ok(wrong) if wrong.is_empty() => {}
                    Ok(wrong) if is_undetectable && wrong.iter().eq(["last"]) => undetected += 1,
                    other => problems.push(format!("{} {how}, server 1 behind: {is_behind}: {other:?}", file.name)),
                }
            }
        }
    }
    assert!(cases > 200, "only {cases} cases");
    assert_eq!(undetected > 0, stop == Stop::CrashAtOnce);
    assert!(problems.is_empty(), "{} of {cases} cases:\n{}", problems.len(), problems.join("\n"));
}

#[test]
fn after_a_clean_stop() {
    try_all_damage(false, Stop::Clean);
    try_all_damage(true, Stop::Clean);
}

#[test]
fn after_a_crash() {
    try_all_damage(false, Stop::Crash);
    try_all_damage(true, Stop::Crash);
}

#[test]
fn after_a_crash_just_after_a_write() {
    try_all_damage(false, Stop::CrashAtOnce);
    try_all_damage(true, Stop::CrashAtOnce);
}
