//! `quorate status` on ensembles that lose their members one by one (docs/status.md).

use serde_json::Value;

use super::await_json;
use crate::http::process::{Client, Server};
use crate::operations::status::{Ensemble, Visibility};
use crate::support::{STEADY_LEADER, TempDir, eventually, free_ports, output_text, run_quorate};

fn column<'a>(status: &'a Value, name: &str) -> Vec<&'a Value> {
    status["members"].as_array().unwrap().iter().map(|member| &member[name]).collect()
}

fn count(status: &Value, role: &str) -> usize {
    column(status, "role").into_iter().filter(|is| *is == role).count()
}

#[test]
fn all_members_are_listed_with_and_without_a_quorum() {
    let mut ensemble = Ensemble::start("status", Visibility::ClientPorts, STEADY_LEADER);
    Client::connect(ensemble.servers[0].client).create("/data", b"", 0);
    let admins: Vec<String> = ensemble.servers.iter().map(|server| server.admin().to_string()).collect();
    let (all, first) = (admins.join(","), &*admins[0]);

    let is_complete = |member: &Value| {
        let sizes = [&member["memory"]["used_bytes"], &member["memory"]["tree_bytes"], &member["disk"]["used_bytes"]];
        member["lag"] == 0 && member["in_sync"] == true && sizes.iter().all(|size| size.as_u64() > Some(0))
    };
    let (status, code) = await_json("three complete rows", &["status", &all], |status| {
        (0..3).all(|i| is_complete(&status["members"][i]))
    });
    assert_eq!(column(&status, "id"), [1, 2, 3]);
    // A slow or full disk is a problem of the test's machine.
    assert_eq!(code, i32::from(status["findings"] != Value::Array(Vec::new())), "{status}");

    // The other admin servers are not known, so `srvr` stands in.
    await_json("versions from srvr", &["status", first], |status| {
        column(status, "version").iter().all(|version| version.as_str().is_some_and(|v| v.starts_with("Quorate ")))
    });

    ensemble.kill(2);
    let (status, code) =
        await_json("one member down", &["status", &all], |s| count(s, "down") == 1 && s["quorum"] == true);
    assert_eq!((code, &status["findings"].to_string().contains("s3 is not responding")), (1, &true), "{status}");

    ensemble.kill(1);
    let (status, code) =
        await_json("no quorum", &["status", first], |s| count(s, "looking") == 1 && count(s, "down") == 2);
    assert_eq!((code, &status["quorum"]), (3, &Value::Bool(false)), "{status}");
    let zxid = status["members"][0]["zxid"].as_str().unwrap();
    assert_ne!(zxid, "0x0");
    let text = eventually("the table", || {
        Some(output_text(&run_quorate(&["status", first]))).filter(|text| text.contains("looking"))
    });
    let row: Vec<_> = text.lines().nth(1).unwrap().split_whitespace().take(5).collect();
    assert_eq!(row, ["s1", &ensemble.servers[0].client.to_string(), "looking", zxid, "0"], "{text}");
    assert!(text.contains("No quorum") && text.contains("What to do: start s2 and s3"), "{text}");

    ensemble.kill(0);
    let output = run_quorate(&["status", first]);
    assert!(output.status.code() == Some(2) && output_text(&output).contains("--config"), "{output:?}");
    let (_, code) =
        await_json("all down", &["status", "--config", &ensemble.dir.file("zoo1.cfg")], |s| count(s, "down") == 3);
    assert_eq!(code, 3);
}

#[test]
fn a_member_that_cannot_be_queried_is_not_shown_as_down() {
    let ensemble = Ensemble::start("status-hidden", Visibility::Hidden, STEADY_LEADER);
    let follower = ensemble.servers[ensemble.roles()[1]].admin().to_string();
    let (status, code) = await_json("the leader by hearsay", &["status", &follower], |status| {
        ["leader", "follower", "unknown"].map(|role| count(status, role)) == [1, 1, 1]
    });
    assert_eq!(code, 1, "{status}");
}

#[test]
fn a_standalone_server_is_one_row() {
    let dir = TempDir::new("status-standalone");
    let server = Server::start(&dir, 1, free_ports(1), "");
    let (status, _) = await_json("a serving server", &["status", &server.admin().to_string()], |s| s["quorum"] == true);
    assert_eq!(column(&status, "role"), ["standalone"]);
    server.await_ready(200);
    let output = run_quorate(&["status", &server.client.to_string()]);
    assert!(output.status.code() == Some(2) && output_text(&output).contains("--server"), "{output:?}");
}

#[test]
fn a_new_standalone_server_has_no_data_fault() {
    let (_dir, server) = Server::in_new_dir("status-new", "");
    let (status, _) = await_json("the row", &["status", &server.admin().to_string()], |s| count(s, "standalone") == 1);
    assert_eq!(column(&status, "data_fault"), [&Value::Null]);
}

#[test]
fn a_long_leader_timeout_is_shown_with_its_cause() {
    let ensemble = Ensemble::start("status-timeout", Visibility::ClientPorts, "quorate.leaderTimeout=60000\n");
    let admins: Vec<String> = ensemble.servers.iter().map(|server| server.admin().to_string()).collect();
    let all = admins.join(",");
    await_json("the leader's timeout", &["status", &all], |status| {
        column(status, "leader_timeout").iter().filter(|timeout| timeout["cause"] == "key").count() == 1
    });
    eventually("the line", || {
        let text = output_text(&run_quorate(&["status", &all]));
        (text.contains("A silent leader is replaced after 6") && text.contains("as quorate.leaderTimeout sets"))
            .then_some(())
    });
}
