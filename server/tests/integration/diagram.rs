//! The HTML diagram of a simulator run is a single self-contained file that makes no network requests.

use std::path::Path;

use serde_json::Value;

use crate::support::{TempDir, assert_error, run_sim, sim_succeeds};

fn json_block(page: &str, id: &str) -> Value {
    let mark = format!("<script type=\"application/json\" id=\"{id}\">");
    let (_, rest) = page.split_once(&mark).unwrap_or_else(|| panic!("no block {id}"));
    let (json, _) = rest.split_once("</script>").expect("the script element is closed");
    serde_json::from_str(json).unwrap_or_else(|e| panic!("{id}: {e}"))
}

fn assert_self_contained(page: &str) {
    for reference in ["http://", "https://", "src=", "@import", "url(", "fetch(", "XMLHttpRequest", "import("] {
        assert!(!page.contains(reference), "{reference} in the page");
    }
    assert!(!page.contains("{{"), "a template placeholder was not replaced");
    assert_eq!(page.matches("<script").count(), 3);
    assert_eq!(page.matches("</script>").count(), 3);
}

fn read(file: &Path) -> String {
    std::fs::read_to_string(file).expect("the file was written")
}

#[test]
fn diagram_is_self_contained() {
    let dir = TempDir::new("run");
    let file = dir.join("seven.html");
    let name = file.display().to_string();
    let run = |options: &[&str]| run_sim(&[&["run", "--seed", "7"], options].concat());
    let out = run(&["--json", "--html", &name]);
    assert_eq!(out.status.code(), Some(0), "{out:?}");
    let line: Value = serde_json::from_slice(&out.stdout).expect("a line of JSON");
    let page = read(&file);
    assert_self_contained(&page);
    let (about, facts) = (json_block(&page, "about"), json_block(&page, "facts"));
    assert_eq!((&about["digest"], &about["verdict"]), (&line["digest"], &line["verdict"]));
    let servers: Vec<&str> =
        about["servers"].as_array().expect("lanes").iter().filter_map(|s| s["name"].as_str()).collect();
    assert!(servers.starts_with(&["s1", "s2", "s3"]), "{servers:?}");
    assert!(facts["facts"].as_array().is_some_and(|f| f.len() > 1000));
    assert_eq!(about["command"], "quorate sim run --seed 7");
    // The embedded scenario lists the same faults, and still replays after they are removed.
    let ids = |list: &Value, key: &str| -> Vec<u64> {
        list.as_array().expect("faults").iter().filter_map(|f| f.pointer(key).and_then(Value::as_u64)).collect()
    };
    let listed = &about["scenario"]["faults"];
    assert_eq!(ids(&facts["faults"], "/fault/id"), ids(listed, "/id"));
    assert!(!ids(listed, "/id").is_empty());
    let again = dir.join("again.json");
    let mut scenario = about["scenario"].clone();
    scenario["faults"] = serde_json::json!([]);
    scenario["expect"] = serde_json::json!({"verdict": "pass"});
    std::fs::write(&again, scenario.to_string()).expect("writable");
    sim_succeeds(&["replay", &again.display().to_string(), "--html", &name]);
    let page = read(&file);
    assert_eq!(json_block(&page, "facts")["faults"].as_array().map(Vec::len), Some(0));
    assert_eq!(json_block(&page, "about")["command"], format!("quorate sim replay {}", again.display()));
}

#[test]
fn faults_can_be_removed_from_a_generated_run() {
    let dir = TempDir::new("steps");
    let (page, again) = (dir.file("run.html"), dir.file("again.json"));
    sim_succeeds(&["run", "--seed", "0", "--html", &page]);
    let mut scenario = json_block(&read(page.as_ref()), "about")["scenario"].take();
    let faults = scenario["faults"].as_array_mut().expect("faults");
    assert!(faults.len() > 1 && faults.iter().all(|fault| fault["id"].is_u64()), "{faults:?}");
    faults.remove(0);
    scenario["expect"] = serde_json::json!({"verdict": "pass"});
    std::fs::write(&again, scenario.to_string()).expect("writable");
    sim_succeeds(&["replay", &again]);
}

#[test]
fn unwritable_output_is_reported() {
    let dir = TempDir::new("unwritable");
    assert_error(
        &run_sim(&["run", "--seed", "7", "--html", &dir.display().to_string()]),
        2,
        &dir.display().to_string(),
    );
    assert_eq!(run_sim(&["run", "--seed", "7", "--messages"]).status.code(), Some(2), "without --trace");
}

#[cfg(feature = "mutants")]
const FAILING_SEED: &[&str] = &["fuzz", "--seeds", "0..1", "--mutant", "K01"];

#[cfg(feature = "mutants")]
#[test]
fn failing_seed_writes_a_diagram_next_to_its_scenario() {
    let dir = TempDir::new("fuzz");
    let folder = dir.display().to_string();
    assert_eq!(run_sim(&[FAILING_SEED, &["--html", "--out", &folder]].concat()).status.code(), Some(1));
    assert!(dir.join("quorate-K01-seed-0.json").is_file());
    let page = read(&dir.join("quorate-K01-seed-0.html"));
    assert_self_contained(&page);
    let violation = &json_block(&page, "facts")["violation"];
    assert_eq!(violation["invariant"], "Z13");
    assert!(violation["first"].is_u64() && violation["second"].is_u64(), "{violation}");
    assert!(violation["happened"].as_str().is_some_and(|t| t.contains("acknowledges")), "{violation}");
}

#[cfg(feature = "mutants")]
#[test]
fn diagram_of_a_minimised_scenario_shows_its_replay_command() {
    let dir = TempDir::new("small");
    let folder = dir.display().to_string();
    assert_eq!(run_sim(&[FAILING_SEED, &["--minimise", "--html", "--out", &folder]].concat()).status.code(), Some(1));
    let page = read(&dir.join("quorate-K01-seed-0-min.html"));
    assert_eq!(json_block(&page, "facts")["violation"]["invariant"], "Z13");
    let command = json_block(&page, "about")["command"].as_str().expect("a command").to_owned();
    let arguments: Vec<&str> = command.split(' ').skip(2).collect();
    let again = run_sim(&arguments);
    assert_eq!(again.status.code(), Some(1), "{command}: {again:?}");
    assert!(String::from_utf8_lossy(&again.stdout).contains("  as expected"), "{again:?}");
}
