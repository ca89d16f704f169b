//! `quorate serve --join` with plain processes. A build with the `mutants` feature refuses to serve.
#![cfg(not(feature = "mutants"))]

mod bad_input;
mod large_writes;
mod one_ensemble;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_client::{Address, Client, CreateMode, Settings};
use quorate_core::config::DigestAlgorithm;
use quorate_core::join::SIZE_NODE;
use quorate_core::tree::acl::digest_id;
use quorate_core::wire::records::{Acl, perm};
use rustix::process::Signal;
use serde_json::json;

use crate::http::process::{Server, get};
use crate::support::{TIMEOUT, TempDir, eventually, free_ports, localhost, wait_until};

const SUPER: &[u8] = b"super:secret";
/// The number of servers that have ports.
const MACHINES: u16 = 5;

/// Servers on one host, of which each has a client port, a quorum port and an election port.
struct Cluster {
    running: BTreeMap<u16, Server>,
    first_port: u16,
    dir: TempDir,
    /// Further lines for the `zoo.cfg` of each server that starts.
    settings: String,
}

impl Cluster {
    fn new() -> Self {
        let (first_port, dir) = (free_ports(3 * MACHINES), TempDir::new("join"));
        Self { running: BTreeMap::new(), first_port, dir, settings: String::new() }
    }

    /// Returns an ensemble that has been founded with `size` servers.
    fn founded(size: u16) -> Self {
        let mut cluster = Self::new();
        (1..=size).for_each(|id| cluster.start(id, size));
        cluster.await_voters(size);
        cluster
    }

    fn client_port(&self, id: u16) -> u16 {
        self.first_port + 3 * (id - 1)
    }

    fn entry(&self, id: u16) -> String {
        format!("127.0.0.1:{}:{}", self.client_port(id) + 1, self.client_port(id) + 2)
    }

    fn list(&self, ids: impl IntoIterator<Item = u16>) -> String {
        ids.into_iter().map(|id| self.entry(id)).collect::<Vec<_>>().join(",")
    }

    /// Starts server `id` with a list of the first `listed` servers.
    fn start(&mut self, id: u16, listed: u16) {
        self.start_with(id, &["--join", &self.list(1..=listed), "--id", &id.to_string()]);
    }

    /// Restarts server `id` with a list of the first `listed` servers, and waits until it is ready.
    fn restart(&mut self, id: u16, listed: u16) {
        self.stop(&[id]);
        self.start(id, listed);
        self.running[&id].await_ready(200);
    }

    fn start_with(&mut self, id: u16, options: &[&str]) {
        let (port, digest) = (self.client_port(id), digest_id(SUPER, DigestAlgorithm::default()));
        let lines = format!(
            "clientPort={port}\nclientPortAddress=127.0.0.1\nDigestAuthenticationProvider.superDigest={digest}\n{}",
            self.settings
        );
        self.running.remove(&id);
        self.running.insert(id, Server::with_options(&self.dir, id, port, &lines, options));
    }

    /// Sends SIGTERM to these servers at once, and waits until each has exited with code 0.
    fn stop(&mut self, ids: &[u16]) {
        ids.iter().for_each(|id| self.running[id].child.signal(Signal::TERM));
        for id in ids {
            let mut server = self.running.remove(id).unwrap();
            assert!(eventually("the server to exit", || server.child.try_wait().unwrap()).success());
        }
    }

    fn lose_disk(&mut self, id: u16) {
        self.running.remove(&id);
        fs::remove_dir_all(self.dir.join(format!("data{id}"))).unwrap();
    }

    /// Waits until the first `size` servers are ready, and are the voters.
    fn await_voters(&self, size: u16) {
        for server in (1..=size).map(|id| &self.running[&id]) {
            let voters = json!((1..=size).collect::<Vec<_>>());
            wait_until("the desired voters", || server.command("membership").1["voters"] == voters);
            server.await_ready(200);
        }
    }

    /// Waits until the readiness of server `id` and its log give this cause.
    fn await_cause(&self, id: u16, cause: &str) {
        let server = &self.running[&id];
        let names_it =
            |(status, body): (u16, serde_json::Value)| status == 503 && body["error"].to_string().contains(cause);
        wait_until(cause, || names_it(server.command("ready")) && server.log().contains(cause));
    }

    fn connect(&self, ids: impl IntoIterator<Item = u16>) -> Client {
        let all: Vec<String> = ids.into_iter().map(|id| localhost(self.client_port(id)).to_string()).collect();
        let address = Address::parse(&all.join(",")).unwrap();
        let settings = Settings { address, timeout: TIMEOUT, read_only: false, login: None, security: None };
        Client::connect(settings, Box::new(|_| {})).unwrap()
    }

    /// Sets the size without waiting for its effect, unlike `quorate members resize`.
    fn resize(&self, size: u16) {
        let (client, text) = (self.connect([1]), size.to_string());
        wait_until("the login", || client.login("digest", SUPER).is_ok());
        let set = || client.set(SIZE_NODE, Some(text.as_bytes()), -1).is_ok();
        let create =
            || client.create(SIZE_NODE, Some(text.as_bytes()), vec![Acl::world(perm::READ)], CreateMode::default());
        wait_until("the size to be set", || set() || create().is_ok());
        client.close();
    }
}

/// A client that creates znodes until it is dropped, and remembers those that were acknowledged.
struct Writer {
    acknowledged: Arc<Mutex<BTreeSet<String>>>,
    is_stopped: Arc<AtomicBool>,
}

impl Writer {
    fn start(cluster: &Cluster) -> Self {
        let writer = Self { acknowledged: Arc::default(), is_stopped: Arc::default() };
        let (acknowledged, is_stopped) = (Arc::clone(&writer.acknowledged), Arc::clone(&writer.is_stopped));
        let client = cluster.connect(1..=MACHINES);
        std::thread::spawn(move || {
            while !is_stopped.load(Ordering::Relaxed) {
                let mode = CreateMode { sequential: true, ..CreateMode::default() };
                let created = client.create("/w", None, vec![Acl::world(perm::ALL)], mode);
                acknowledged.lock().unwrap().extend(created.ok());
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        writer
    }

    /// Waits for a further write, and checks that each of the first `size` servers has all acknowledged ones.
    fn verify(&self, cluster: &Cluster, size: u16) {
        let before = self.acknowledged.lock().unwrap().len();
        let written =
            eventually("a write", || Some(self.acknowledged.lock().unwrap().clone()).filter(|w| w.len() > before));
        for id in 1..=size {
            let client = cluster.connect([id]);
            let (names, _) = eventually("a read", || client.sync("/").and_then(|()| client.children("/", false)).ok());
            let found: BTreeSet<String> = names.iter().map(|name| format!("/{name}")).collect();
            assert_eq!(written.difference(&found).next(), None, "server {id} lacks an acknowledged write");
            client.close();
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }
}

#[test]
fn an_ensemble_grows_and_shrinks_under_a_writing_client() {
    let mut cluster = Cluster::founded(1);
    let writer = Writer::start(&cluster);
    cluster.restart(1, 5);
    for (from, to) in [(1, 3), (3, 5), (5, 3), (3, 5), (5, 1), (1, 3)] {
        // The other running servers keep their shorter lists.
        (from + 1..=to).for_each(|id| cluster.start(id, to));
        cluster.resize(to);
        for id in to + 1..=from {
            wait_until("the new size", || cluster.running[&id].command("membership").1["desired_voters"] == to);
        }
        cluster.stop(&(to + 1..=from).collect::<Vec<_>>());
        if to == 1 {
            // The others have left on its word, so it must come back alone.
            cluster.start(1, 5);
        }
        cluster.await_voters(to);
        writer.verify(&cluster, to);
    }
    let metrics = get(cluster.running[&2].metrics(), "/metrics").1;
    assert!(metrics.contains("\nquorate_desired_voters 3") && metrics.contains("\nquorate_voters 3"), "{metrics}");
}

#[test]
fn only_the_super_user_makes_a_follower_a_voter() {
    let mut cluster = Cluster::founded(1);
    cluster.start(2, 2);
    cluster.await_cause(2, "run `quorate members resize 2`");
    let open = vec![Acl::world(perm::ALL)];
    assert!(cluster.connect([1]).create(SIZE_NODE, Some(b"2"), open, CreateMode::default()).is_err());
    cluster.restart(1, 2);
    cluster.resize(2);
    cluster.await_voters(2);
}

#[test]
fn a_server_that_stops_or_loses_its_disk_stays_a_voter() {
    let mut cluster = Cluster::founded(3);
    let writer = Writer::start(&cluster);
    cluster.resize(3);
    cluster.stop(&[3]);
    writer.verify(&cluster, 2);
    assert_eq!(cluster.running[&1].command("membership").1["voters"], json!([1, 2, 3]));
    cluster.start(3, 3);
    cluster.await_voters(3);
    cluster.lose_disk(1);
    cluster.start(1, 3);
    cluster.await_voters(3);
    writer.verify(&cluster, 3);
}

#[test]
fn two_empty_servers_wait_for_the_third_and_for_an_operator() {
    let mut cluster = Cluster::new();
    cluster.settings = "readonlymode.enabled=true\n".into();
    (1..=3).for_each(|id| cluster.start(id, 3));
    cluster.await_voters(3);
    let writer = Writer::start(&cluster);
    // With server 2 down, server 3 has every acknowledged write.
    cluster.lose_disk(2);
    writer.verify(&cluster, 1);
    cluster.running.clear();
    cluster.lose_disk(1);
    (1..=2).for_each(|id| cluster.start(id, 3));
    for id in 1..=2 {
        cluster.await_cause(id, "waiting for a response from server 3,");
    }
    cluster.start(3, 3);
    cluster.await_cause(3, "--keep 3");
    let (code, output) = cluster.members(&["resolve", "--yes", "--keep", "3"]);
    assert_eq!(code, Some(0), "{output}");
    cluster.await_voters(3);
    writer.verify(&cluster, 3);
    assert!(cluster.running.values().all(|server| !server.log().contains("founding")));
}

#[test]
fn an_ensemble_with_server_lines_adopts_join_in_a_rolling_restart() {
    for (reconfig, keeps_lines) in [(false, false), (false, true), (true, false)] {
        let mut cluster = Cluster::new();
        let line = |id| format!("server.{id}={};127.0.0.1:{}\n", cluster.entry(id), cluster.client_port(id));
        let lines: String = (1..=3).map(line).collect();
        cluster.settings = format!("initLimit=10\nsyncLimit=5\nreconfigEnabled={reconfig}\n{lines}");
        for id in 1..=3 {
            fs::create_dir(cluster.dir.join(format!("data{id}"))).unwrap();
            fs::write(cluster.dir.join(format!("data{id}/myid")), id.to_string()).unwrap();
            cluster.start_with(id, &[]);
        }
        let writer = Writer::start(&cluster);
        cluster.running.values().for_each(|server| _ = server.await_ready(200));
        writer.verify(&cluster, 3);
        cluster.settings = if keeps_lines { lines } else { String::new() };
        for id in 1..=3 {
            cluster.stop(&[id]);
            cluster.start_with(id, &["--join", &cluster.list(1..=3)]);
            cluster.running.values().for_each(|server| _ = server.await_ready(200));
        }
        cluster.restart(1, 4);
        cluster.start(4, 4);
        cluster.resize(4);
        cluster.await_voters(4);
        writer.verify(&cluster, 4);
    }
}

#[test]
fn a_standalone_server_founds_an_ensemble_with_its_data() {
    let mut cluster = Cluster::new();
    cluster.start_with(1, &[]);
    let writer = Writer::start(&cluster);
    cluster.running[&1].await_ready(200);
    writer.verify(&cluster, 1);
    cluster.stop(&[1]);
    (1..=3).for_each(|id| cluster.start(id, 3));
    cluster.await_voters(3);
    writer.verify(&cluster, 3);
}

#[test]
fn the_configuration_follows_a_new_client_port() {
    let mut cluster = Cluster::founded(2);
    let port = free_ports(1);
    cluster.stop(&[1]);
    cluster.settings = format!("clientPort={port}\n");
    cluster.start(1, 2);
    cluster.await_voters(2);
    let client = cluster.connect([2]);
    let lists_it = |data: &[u8]| String::from_utf8_lossy(data).contains(&format!(";127.0.0.1:{port}\n"));
    wait_until("the new line", || client.members().is_ok_and(|data| lists_it(&data.unwrap())));
    // Curator would take any client address from this znode.
    let (published, stat) = client.get("/zookeeper/config", false).unwrap();
    let published = String::from_utf8(published.unwrap()).unwrap();
    assert!(published.matches(":participant\n").count() == 2 && !published.contains(';'), "{published}");
    assert_eq!(published.len(), stat.data_length as usize);
    for path in ["/zookeeper/quorate", "/zookeeper/quorate/members"] {
        let forged = || client.create(path, Some(b"forged"), vec![Acl::world(perm::ALL)], CreateMode::default());
        wait_until("the stored znode", || forged().is_ok());
    }
    assert_eq!(client.members().unwrap(), Some(published.into_bytes()));
    eventually("the new port to serve", || crate::support::server_mode(localhost(port)));
}
