//! Stale lists and old volumes never give a second ensemble, and what the servers advise then works.

use std::fs;

use serde_json::json;

use super::{Cluster, Writer};
use crate::support::{eventually, localhost, output_text, run_quorate, server_mode, wait_until};

impl Cluster {
    /// Runs `quorate members` with the admin servers of all running servers. Returns its exit code and its output.
    pub(super) fn members(&self, words: &[&str]) -> (Option<i32>, String) {
        let admins: Vec<String> = self.running.values().map(|server| server.admin().to_string()).collect();
        let server = format!("127.0.0.1:{}", self.client_port(*self.running.keys().next().unwrap()));
        let target = ["--admin", &admins.join(","), "--server", &server, "--login", "super:secret"];
        let output = run_quorate(&[&["members"], words, &target].concat());
        (output.status.code(), output_text(&output))
    }

    /// Waits until server `id` reports that it waits for this.
    fn await_advice(&self, id: u16, advice: &str) {
        wait_until(advice, || self.running[&id].command("membership").1["waiting_for"].to_string().contains(advice));
    }

    /// Returns an ensemble of three that has been shrunk to one, and a client that has written to all three.
    fn shrunk() -> (Self, Writer) {
        let mut cluster = Self::founded(3);
        let writer = Writer::start(&cluster);
        writer.verify(&cluster, 3);
        cluster.resize(1);
        cluster.await_voters(1);
        (2..=3).for_each(|id| cluster.await_advice(id, "has no vote"));
        cluster.stop(&[2, 3]);
        (cluster, writer)
    }
}

#[test]
fn an_ensemble_grows_only_once_its_founder_lists_the_others() {
    let mut cluster = Cluster::founded(1);
    let writer = Writer::start(&cluster);
    (2..=3).for_each(|id| cluster.start(id, 3));
    let (code, output) = cluster.members(&["resize", "3"]);
    assert!(code == Some(1) && output.contains("Restart it with all 3 servers in --join"), "{output}");
    cluster.resize(3);
    cluster.await_advice(1, "could found a second ensemble");
    assert_eq!(cluster.running[&1].command("membership").1["voters"], json!([1]));
    cluster.restart(1, 3);
    cluster.await_voters(3);

    // Even with its first list, the founder hears of the ensemble from the others.
    cluster.lose_disk(1);
    writer.verify(&cluster, 0);
    cluster.start(1, 1);
    cluster.await_voters(3);
    cluster.await_advice(1, "could found a second ensemble");
    writer.verify(&cluster, 3);
}

#[test]
fn the_volumes_of_an_earlier_installation_change_nothing_until_an_operator_chooses() {
    for keep in ["1", "2"] {
        let (mut cluster, writer) = Cluster::shrunk();
        drop(writer);
        cluster.lose_disk(1);
        cluster.start(1, 1);
        cluster.await_voters(1);
        let ensemble_of = |cluster: &Cluster, id| cluster.running[&id].command("history").1["ensemble_id"].clone();
        let new = ensemble_of(&cluster, 1);
        (2..=3).for_each(|id| cluster.start(id, 3));
        (2..=3).for_each(|id| cluster.await_advice(id, "belongs to another ensemble than that of server 1"));
        let old = ensemble_of(&cluster, 2);
        assert!(old.is_string() && new.is_string() && old != new, "{old} {new}");

        // Without a leader, server 1 would take a newer configuration of its own ensemble.
        let members = cluster.running[&1].command("history").1["members"].clone();
        cluster.restart(1, 3);
        cluster.await_advice(1, "the data of servers 2, 3 belongs to another ensemble");
        assert_eq!(cluster.running[&1].command("history").1["members"], members);
        cluster.running[&1].await_ready(200);
        (2..=3).for_each(|id| cluster.await_advice(id, "belongs to another ensemble than that of server 1"));

        assert_eq!(cluster.members(&["resolve", "--yes"]).0, Some(2), "it must not choose by itself");
        let (code, output) = cluster.members(&["resolve", "--yes", "--keep", keep]);
        assert_eq!(code, Some(0), "{output}");
        cluster.resize(3);
        cluster.await_voters(3);
        let kept = if keep == "1" { new } else { old };
        assert!((1..=3).all(|id| ensemble_of(&cluster, id) == kept));
        Writer::start(&cluster).verify(&cluster, 3);
    }
}

#[test]
fn force_continues_from_a_former_member_and_leaves_the_configuration_file_alone() {
    let (mut cluster, _) = Cluster::shrunk();
    cluster.lose_disk(1);
    let file = cluster.dir.file("zoo2.cfg");
    let before = fs::read_to_string(&file).unwrap() + &format!("quorate.join={}\n", cluster.list(1..=3));
    fs::write(&file, &before).unwrap();
    let output = run_quorate(&["members", "force", &file, "--yes"]);
    assert!(output.status.success() && output_text(&output).contains("members resize"), "{}", output_text(&output));
    assert_eq!(fs::read_to_string(&file).unwrap(), before);
    (1..=3).for_each(|id| cluster.start(id, 3));
    cluster.await_voters(1);
    let client = cluster.connect([1]);
    assert!(eventually("a read", || client.children("/", false).ok()).0.len() > 1);
}

#[test]
fn check_says_what_the_stored_members_would_do_to_the_server_lines() {
    let (mut cluster, writer) = Cluster::shrunk();
    drop(writer);
    cluster.stop(&[1]);
    let (file, own) = (cluster.dir.file("zoo1.cfg"), cluster.entry(1));
    fs::write(cluster.dir.join("data1/myid"), "1").unwrap();
    let settings = fs::read_to_string(&file).unwrap() + "initLimit=10\nsyncLimit=5\nstandaloneEnabled=false\n";
    let warning = |reconfig: bool, ids: &[u16]| {
        let lines: String = (1..).zip(ids).map(|(sid, id)| format!("server.{sid}={}\n", cluster.entry(*id))).collect();
        fs::write(&file, format!("{settings}reconfigEnabled={reconfig}\n{lines}")).unwrap();
        let output = run_quorate(&["check", &file]);
        assert!(output.status.success(), "{}", output_text(&output));
        let start = format!("the data directory has the members 1={}. ", own.rsplit_once(':').unwrap().0);
        output_text(&output).lines().find_map(|line| Some(line.split_once(&start)?.1.to_owned()))
    };
    for reconfig in [false, true] {
        assert_eq!(warning(reconfig, &[1]), None);
        assert!(warning(reconfig, &[3, 4, 5]).unwrap().starts_with("None is in the server lines"));
    }
    assert!(warning(false, &[1, 2, 3]).unwrap().contains("will neither vote nor lead"));
    assert!(warning(true, &[1, 2, 3]).unwrap().contains("have a quorum without most of them"));
}

#[test]
fn old_server_lines_in_another_spelling_lead_back_to_the_ensemble() {
    let mut cluster = Cluster::new();
    let start = |cluster: &mut Cluster, id: u16, listed: &[u16], host: &str| {
        let line = |sid: &u16| format!("server.{sid}={}\n", cluster.entry(*sid).replace("127.0.0.1", host));
        let lines: String = listed.iter().map(line).collect();
        cluster.settings = format!("initLimit=10\nsyncLimit=5\nreconfigEnabled=true\n{lines}");
        let data = cluster.dir.join(format!("data{id}"));
        fs::create_dir_all(&data).and_then(|()| fs::write(data.join("myid"), id.to_string())).unwrap();
        cluster.start_with(id, &[]);
    };
    (1..=3).for_each(|id| start(&mut cluster, id, &[1, 2, 3], "localhost"));
    let writer = Writer::start(&cluster);
    writer.verify(&cluster, 3);
    for is_empty in [false, true] {
        // The lines lack the leader, so only the other follower can say where it is.
        let follows = |id: &u16| server_mode(localhost(cluster.client_port(*id))).as_deref() == Some("follower");
        let followers =
            eventually("two followers", || <[u16; 2]>::try_from(Vec::from_iter((1..=3).filter(follows))).ok());
        if is_empty {
            cluster.lose_disk(followers[0])
        } else {
            cluster.stop(&followers[..1])
        }
        start(&mut cluster, followers[0], &followers, "127.0.0.1");
        writer.verify(&cluster, 3);
    }
}
