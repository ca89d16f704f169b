//! `quorate may-stop` and the console's verdict, on ensembles with hung, stopped and hidden members.

use std::fs;
use std::process::Output;

use serde_json::Value;

use crate::http::process::{Server, exchange};
use crate::support::{STEADY_LEADER, TempDir, eventually, free_ports, quorate};

/// How the members of a test ensemble can query each other.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Visibility {
    /// The `server.N` lines have client ports.
    ClientPorts,
    /// They share a host and know only each other's quorum and election ports.
    Hidden,
}

/// Three servers. `servers[i]` has the id `i + 1`.
pub(crate) struct Ensemble {
    pub(crate) servers: Vec<Server>,
    pub(crate) dir: TempDir,
}

impl Ensemble {
    pub(crate) fn start(name: &str, visibility: Visibility, settings: &str) -> Self {
        let (dir, first) = (TempDir::new(name), free_ports(12));
        let line = |i: u16| {
            let client =
                if visibility == Visibility::Hidden { String::new() } else { format!(";127.0.0.1:{}", first + i) };
            format!("server.{}=127.0.0.1:{}:{}{client}\n", i + 1, first + 3 + i, first + 6 + i)
        };
        let members: String = (0..3).map(line).collect();
        let start = |i: u16| {
            let lines = format!("{members}initLimit=60\nsyncLimit=60\nadmin.serverPort={}\n{settings}", first + 9 + i);
            Server::start(&dir, i + 1, first + i, &lines)
        };
        let servers: Vec<Server> = (0..3).map(start).collect();
        servers.iter().for_each(|server| _ = server.await_ready(200));
        Self { servers, dir }
    }

    /// The indexes of the leader and of the two followers.
    pub(crate) fn roles(&self) -> [usize; 3] {
        let leader = self.servers.iter().position(|server| server.command("ready").1["state"] == "leader").unwrap();
        [leader, (leader + 1) % 3, (leader + 2) % 3]
    }

    fn may_stop(&self, index: usize) -> Output {
        let config = self.dir.join(format!("zoo{}.cfg", index + 1));
        quorate().args(["may-stop", "--config"]).arg(config).output().unwrap()
    }

    fn await_answer(&self, index: usize, code: i32, text: &str) {
        eventually(text, || {
            let output = self.may_stop(index);
            (output.status.code() == Some(code) && String::from_utf8_lossy(&output.stdout).contains(text)).then_some(())
        });
    }

    /// The console's view of the ensemble on one server.
    fn status(&self, index: usize) -> Value {
        let request = b"GET /console/api/ensemble HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        let response = exchange(self.servers[index].admin(), request);
        serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
    }

    fn await_status(&self, index: usize, what: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        eventually(what, || Some(self.status(index)).filter(&wanted))
    }

    pub(crate) fn kill(&mut self, index: usize) {
        self.servers[index].child.kill().unwrap();
        self.servers[index].child.wait().unwrap();
    }
}

#[test]
fn a_hung_or_stopped_member_may_stop_and_the_last_one_may_not() {
    let mut ensemble = Ensemble::start("hung", Visibility::ClientPorts, "");
    ensemble.await_answer(0, 0, "Yes");
    ensemble.kill(1);
    ensemble.await_answer(0, 1, "No");
    ensemble.await_answer(1, 0, "Hung or down");
    ensemble.servers[0].child.pause();
    let hung = ensemble.may_stop(0);
    assert!(hung.status.success(), "{hung:?}");
    ensemble.await_answer(2, 1, "No");
}

#[test]
fn a_removed_member_may_stop() {
    let dir = TempDir::new("removed");
    let members = "server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\n";
    fs::write(dir.join("zoo1.cfg"), format!("dataDir={}\ninitLimit=5\nsyncLimit=2\n{members}", dir.display())).unwrap();
    fs::write(dir.join("myid"), "3").unwrap();
    Ensemble { servers: Vec::new(), dir }.await_answer(0, 0, "not a member");
}

#[test]
fn may_stop_counts_weights() {
    let weights = "group.1=1:2:3\nweight.1=3\nweight.2=1\nweight.3=1\n";
    let mut ensemble = Ensemble::start("weights", Visibility::ClientPorts, weights);
    ensemble.await_answer(1, 0, "Yes");
    assert_eq!(ensemble.may_stop(0).status.code(), Some(1), "two of three servers, but not a quorum");
    ensemble.kill(2);
    ensemble.await_answer(1, 0, "Yes");
}

#[test]
fn a_running_member_without_an_admin_server_is_not_taken_for_hung() {
    let ensemble = Ensemble::start("no-admin", Visibility::ClientPorts, "");
    let file = ensemble.dir.join("zoo1.cfg");
    fs::write(&file, fs::read_to_string(&file).unwrap() + "admin.enableServer=false\n").unwrap();
    assert_eq!(ensemble.may_stop(0).status.code(), Some(2));
    let other = format!("quorate.console.servers=2={}\n", ensemble.servers[1].admin());
    fs::write(&file, fs::read_to_string(&file).unwrap() + &other).unwrap();
    ensemble.await_answer(0, 0, "s1: Yes");
}

#[test]
fn members_that_cannot_be_queried_are_not_reported_as_down() {
    let ensemble = Ensemble::start("hidden", Visibility::Hidden, STEADY_LEADER);
    let [leader, follower, other] = ensemble.roles();
    let all_in_sync = |status: &Value| (0..3).all(|i| status["servers"][i]["in_step"] == true);
    let status = ensemble.await_status(leader, "the leader's followers", all_in_sync);
    assert_eq!(status["servers"][follower]["evidence"], "indirect", "{status}");
    ensemble.await_answer(leader, 0, "Yes");
    let status = ensemble.await_status(follower, "its leader", |status| status["servers"][leader]["role"] == "leader");
    assert_eq!(status["verdict"]["level"], "attention", "{status}");
    assert_eq!(status["servers"][other]["evidence"], "none", "{status}");
    ensemble.await_answer(follower, 1, "Cannot tell");

    // The leader keeps this connection for 30 seconds, but must not count on it.
    ensemble.servers[other].child.pause();
    let hung = || ensemble.servers[leader].command(&format!("may_stop?server={}", other + 1)).1["answer"] == "down";
    eventually("the hung follower", || hung().then_some(()));
    assert_eq!(ensemble.may_stop(leader).status.code(), Some(1));
}

#[test]
fn quorate_peers_are_named_and_a_survivor_is_not_told_to_restore() {
    let mut ensemble = Ensemble::start("survivor", Visibility::ClientPorts, STEADY_LEADER);
    let is_quorate = |server: &Value| server["version"].as_str().is_some_and(|version| version.starts_with("Quorate "));
    ensemble.await_status(0, "three Quorate servers", |status| (0..3).all(|i| is_quorate(&status["servers"][i])));
    crate::http::process::Client::connect(ensemble.servers[0].client).create("/data", b"", 0);
    ensemble.kill(1);
    ensemble.kill(2);
    let status = ensemble.await_status(0, "no quorum", |status| {
        status["verdict"]["level"] == "bad" && status["findings"].to_string().contains("start s2 and s3")
    });
    let advice = status["findings"].to_string();
    assert!(advice.contains("members force") && !advice.contains("restore"), "{advice}");
}
