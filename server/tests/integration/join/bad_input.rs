//! Wrong lists, volumes and credentials change nothing, and readiness or the error names the cause.

use std::fs;

use serde_json::json;

use super::{Cluster, Writer};
use crate::support::{output_text, run_quorate, wait_until};
use crate::tls::servers::secured;

#[test]
fn invalid_options_are_refused_with_the_way_out() {
    let cluster = Cluster::new();
    // Both entries have an address of this machine, so neither identifies it.
    let (dir, list) = (&cluster.dir, &*cluster.list(1..=2));
    let (pattern, gap) = (cluster.entry(1).replace("0.0.1", "0.0.{id}"), list.replace(',', ",,"));
    let (other_line, conflict) = (format!("server.1={}\n", cluster.entry(3)), "in the server lines, server 1 is at");
    for (lines, options, expected) in [
        ("", &["--join", list][..], "add it to the list, or give its position with --id"),
        ("", &["--join", list, "--id", "3"], "the list has no server 3"),
        ("", &["--join", list, "--id", "one"], "expected a whole number from 1 to 15"),
        ("", &["--join", list, "--id", "1", "--size", "3"], "the size is 3, but the list has only 2 servers"),
        ("", &["--join", list, "--id", "1", "--size", "0"], "expected a number from 1 to 15, kubernetes"),
        ("", &["--join", &pattern, "--id", "1"], "a pattern needs --size"),
        ("", &["--join", &gap], "cannot parse the entry \"\""),
        ("", &["--size", "3"], "needs --join"),
        ("reconfigEnabled=false\n", &["--join", list, "--id", "1"], "contradicts --join"),
        (&other_line, &["--join", list, "--id", "1"], conflict),
    ] {
        fs::write(dir.join("zoo.cfg"), format!("dataDir={}\n{lines}", dir.file("data"))).unwrap();
        let output = run_quorate(&[&["serve", &dir.file("zoo.cfg")], options].concat());
        assert!(output.status.code() == Some(2) && output_text(&output).contains(expected), "{}", output_text(&output));
        assert!(!dir.join("data").exists());
    }
}

#[test]
fn lists_that_disagree_found_and_join_nothing() {
    let mut cluster = Cluster::new();
    cluster.start(1, 2);
    cluster.start_with(2, &["--join", &cluster.list([2, 1]), "--id", "1"]);
    cluster.await_cause(1, "disagrees with server 2: it calls itself server 1");
    cluster.await_cause(2, "disagrees with server 2: it calls itself server 1");
    cluster.start(2, 3);
    cluster.await_cause(1, "disagrees with server 2: it has another list or another size");
    cluster.start(2, 2);
    cluster.await_voters(2);
    cluster.start_with(3, &["--join", &cluster.list([1, 3]), "--id", "2"]);
    cluster.await_cause(3, "disagrees with server 1: server 2 is at");
    cluster.await_voters(2);
}

#[test]
fn a_volume_from_elsewhere_is_kept_and_not_served() {
    let (mut ours, mut theirs) = (Cluster::founded(3), Cluster::founded(3));
    let (writer, their_writer) = (Writer::start(&ours), Writer::start(&theirs));
    their_writer.verify(&theirs, 3);
    theirs.stop(&[3]);
    ours.lose_disk(3);
    fs::rename(theirs.dir.join("data3"), ours.dir.join("data3")).unwrap();
    ours.start(3, 3);
    ours.await_cause(3, "the data directory belongs to another ensemble");
    writer.verify(&ours, 2);
    ours.stop(&[3]);

    let output = run_quorate(&["serve", &ours.dir.file("zoo3.cfg"), "--join", &ours.list(1..=4), "--id", "4"]);
    assert!(output_text(&output).contains("the data directory belongs to server 3"), "{}", output_text(&output));

    fs::rename(ours.dir.join("data3"), theirs.dir.join("data3")).unwrap();
    theirs.start(3, 3);
    theirs.await_voters(3);
    wait_until("the intact volume", || theirs.running[&3].log().contains(", Intact"));
    their_writer.verify(&theirs, 3);
}

#[test]
fn a_server_joins_only_with_the_certificate_and_the_password() {
    let mut cluster = Cluster::new();
    let settings = |key: &str, password: &str| {
        let users = cluster.dir.file(password);
        fs::write(&users, format!("zk={password}\n")).unwrap();
        let required =
            ["enableSasl", "learnerRequireSasl", "serverRequireSasl"].map(|key| format!("quorum.auth.{key}=true\n"));
        format!("{}{}quorate.quorum.sasl.users={users}\n", secured(key), required.concat())
    };
    let right = settings("server.pem", "right");
    let wrong = [
        (settings("server-other-ca.pem", "right"), "TLS handshake failed"),
        (settings("server.pem", "wrong"), "cannot authenticate"),
    ];
    cluster.settings.clone_from(&right);
    (1..=2).for_each(|id| cluster.start(id, 2));
    cluster.await_voters(2);
    cluster.restart(1, 3);
    cluster.resize(3);
    for (settings, logged) in wrong {
        cluster.settings = settings;
        cluster.start(3, 3);
        cluster.await_cause(3, "accepts this server's certificate or password");
        wait_until(logged, || cluster.running[&3].log().contains(logged));
        assert_eq!(cluster.running[&3].command("membership").1["voters"], json!([]));
    }
    cluster.settings = right;
    cluster.start(3, 3);
    cluster.await_voters(3);
}
