//! What a run tells its user: the clients' outages, the first word, and the cause of a missed expectation.

use std::fs::read_to_string;

use serde_json::{Value, json};

use super::{json_lines, write};
use crate::support::{TempDir, output_text, run_sim};

fn write_file(dir: &TempDir, mut keys: Value) -> String {
    keys["schema"] = "quorate-scenario/2".into();
    write(&dir.join("s.json"), &keys.to_string())
}

fn replay(keys: Value) -> Value {
    let dir = TempDir::new("result");
    json_lines(&run_sim(&["replay", &write_file(&dir, keys), "--json"])).remove(0)
}

#[test]
fn an_outage_lasts_while_clients_cannot_write() {
    let cut = json!([{"at": "3s", "do": "partition", "from": "clients", "to": "all", "for": "8s"}]);
    for (keys, reason, recovered) in [
        (json!({"faults": cut}), "no-connection", true),
        (json!({"faults": cut, "workload": false}), "no-connection", true),
        (json!({"limits": {"memory_budget": 960}}), "writes-refused", false),
    ] {
        let story = &replay(keys.clone())["story"];
        let [outage] = &story["outages"].as_array().expect("a list")[..] else { panic!("{keys}: {story}") };
        assert_eq!((&outage["reason"], &outage["recovered"]), (&json!(reason), &json!(recovered)), "{keys}: {story}");
        assert!(outage["length_ms"].as_u64() > Some(7800), "{keys}: {story}");
    }
}

#[test]
fn clients_that_have_left_or_reconnect_at_once_have_no_outage() {
    let fault = |what: &str| json!([{"at": "2s", "do": what}]);
    let create = |at: &str| json!({"at": at, "do": "create", "path": "/a"});
    for (faults, operations) in [
        (json!([]), json!([{"at": "1s", "do": "close"}])),
        (fault("disconnect-client"), json!([create("6s")])),
        (fault("expire-session"), json!([create("6s")])),
        (fault("drop-reply"), json!([create("3s"), create("4s"), create("6s")])),
    ] {
        let result = replay(json!({"topology": {"clients": 1}, "faults": faults, "operations": operations}));
        assert_eq!(result["story"]["outages"], json!([]), "{result}");
    }
}

#[test]
fn the_first_word_the_badges_and_the_test_case_agree() {
    let dir = TempDir::new("first-word");
    let [xml, report, diagram] = ["r.xml", "r.html", "d.html"].map(|name| dir.file(name));
    let wipe = json!([{"at": "1s", "do": "wipe", "node": "all", "for": "500ms"}]);
    for (faults, expect, exit, words, case) in [
        (&json!([]), json!({}), 0, "passed", r#"failures="0" errors="0""#),
        (&wipe, json!({}), 0, "partly checked", r#"<skipped message="partly checked: outside the fault model"#),
        (&wipe, json!({"lost_writes": 0}), 7, "failed", "<failure "),
    ] {
        let file = write_file(&dir, json!({"duration": "3s", "faults": faults, "expect": expect}));
        let out = run_sim(&["replay", &file, "--junit", &xml, "--html-report", &report, "--html", &diagram]);
        let (text, result) = (output_text(&out), words.replace(' ', "-"));
        assert!(out.status.code() == Some(exit) && text.starts_with(&format!("{words}: s, seed 0")), "{text}");
        assert_eq!(text.contains("  as expected"), words == "passed", "{text}");
        assert!(read_to_string(&xml).unwrap().contains(case), "{words}");
        assert!(read_to_string(&report).unwrap().contains(&format!(r#"class="badge {words}""#)), "{words}");
        assert!(read_to_string(&diagram).unwrap().contains(&format!(r#""result":"{result}""#)), "{words}");
        let line = &json_lines(&run_sim(&["replay", &file, "--json"]))[0];
        assert_eq!((&line["verdict"], &line["result"]), (&json!("pass"), &json!(result)));

        let out = run_sim(&["fuzz", &file, "--seeds", "0..1", "--out", &dir.file("out"), "--html-report", &report]);
        assert!(output_text(&out).contains(&format!("{words}: 1 run,")), "{out:?}");
        assert!(read_to_string(&report).unwrap().contains(&format!(r#"class="badge {words}""#)), "{words}");
    }
}

#[test]
fn packet_loss_delays_writes_and_leaves_every_check_on() {
    let lossy =
        |what: &str| json!({"faults": [{"at": "1s", "do": what, "from": "leader", "permille": 200, "for": "3s"}]});
    let result = replay(lossy("packet-loss"));
    assert_eq!((&result["result"], &result["faults_effective"]), (&json!("passed"), &json!(1)), "{result}");
    assert!(result["story"]["writes"]["max_latency_ms"].as_u64() >= Some(200), "{result}");
    let result = replay(lossy("lose"));
    assert!(result["result"] == "partly-checked" && result["note"].to_string().contains("packet-loss"), "{result}");
}

#[test]
fn a_rate_that_is_not_reached_is_reported() {
    let note = |rate: u32| replay(json!({"duration": "3s", "workload": {"rate": rate}}))["note"].clone();
    assert!(note(5000).to_string().contains("workload.rate: the clients reached only "));
    assert_eq!(note(200), Value::Null);
}

/// Returns the minimised file, which must miss the same expectation.
fn minimised(keys: Value, field: &str) -> Value {
    let dir = TempDir::new("minimise-expectation");
    let (file, small) = (write_file(&dir, keys), dir.file("small.json"));
    let out = run_sim(&["minimise", &file, "-o", &small, "--json", "--jobs", "1"]);
    assert!(out.status.success() && json_lines(&out)[0]["invariant"] == field, "{out:?}");
    assert_eq!(run_sim(&["replay", &small]).status.code(), Some(7));
    serde_json::from_str(&read_to_string(small).unwrap()).unwrap()
}

fn kinds(steps: &Value) -> Vec<&str> {
    steps.as_array().into_iter().flatten().filter_map(|step| step["do"].as_str()).collect()
}

#[test]
fn a_long_outage_is_reduced_to_its_cause() {
    let faults = json!([
        {"at": "1s", "do": "disconnect-client", "repeat": {"times": 3, "every": "100ms"}},
        {"at": "2s", "do": "kill", "node": "all"},
        {"at": "2.2s", "do": "start"},
        {"at": "4s", "do": "pause", "node": "all"},
        {"at": "7s", "do": "resume"},
    ]);
    let keys = json!({"duration": "9s", "workload": {"rate": 5}, "faults": faults,
        "expect": {"longest_outage": "2s", "lost_writes": 0}});
    let small = minimised(keys, "expect.longest_outage");
    assert_eq!(kinds(&small["faults"]), ["pause", "resume"], "{small}");
    assert_eq!(small["expect"], json!({"verdict": "pass", "longest_outage": "2s"}));
}

#[test]
fn a_wrong_answer_keeps_the_operations_that_would_make_it_right() {
    let keys = json!({
        "faults": [{"at": "2s", "do": "kill", "node": "follower"}, {"at": "3s", "do": "expire-session", "client": 1}],
        "operations": [
            {"at": "1s", "client": "all", "do": "create", "path": "/n-", "sequential": true, "expect": "ok"},
            {"at": "1s", "do": "create", "path": "/lock", "ephemeral": true},
            {"at": "4s", "client": 2, "do": "get", "path": "/lock", "expect": "ok"},
        ],
    });
    let small = minimised(keys, "operations[1].expect");
    assert_eq!((kinds(&small["faults"]), kinds(&small["operations"])), (vec!["expire-session"], vec!["create", "get"]));
}

#[test]
fn a_campaign_minimises_a_missed_expectation_among_random_faults() {
    let dir = TempDir::new("fuzz-minimise");
    let random = json!({"generate": [{"do": "kill", "on": "leader", "per_hour": 3600, "for": "300ms"}]});
    let keys = json!({"duration": "6s", "workload": false, "random_faults": random, "expect": {"leader_changes": 0}});
    let (file, out_dir) = (write_file(&dir, keys), dir.file("out"));
    let out = run_sim(&["fuzz", &file, "--seeds", "1..2", "--minimise", "--html", "--out", &out_dir]);
    assert_eq!(out.status.code(), Some(7), "{out:?}");
    let read = |name: &str| read_to_string(dir.join("out").join(name)).unwrap_or_else(|_| panic!("{name}: {out:?}"));
    let small: Value = serde_json::from_str(&read("quorate-seed-1-min.json")).unwrap();
    assert_eq!(kinds(&small["faults"]), ["kill"], "{small}");
    assert!(
        ["quorate-seed-1.html", "quorate-seed-1-min.html"]
            .iter()
            .all(|name| read(name).contains(r#""result":"failed""#))
    );
}
