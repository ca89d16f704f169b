//! Tests of the summaries and reports of `quorate sim`.

mod ci;
mod results;
mod resume;
mod story;
mod summary;
mod twins;

use std::path::Path;
use std::process::Output;

use serde_json::{Value, json};

/// Writes a short scenario of three servers with the given faults, and returns its path.
fn write_scenario(file: &Path, clients: u32, faults: Value, expect: Value) -> String {
    let scenario = json!({
        "schema": "quorate-scenario/1", "name": "short", "topology": {"clients": clients},
        "timing": {"fault_ticks": 60}, "faults": {"swarm": false, "explicit": faults}, "checks": {"core": "all"},
        "workload": {"generate": {"ops": 200, "min_commits": 0, "mix": {"create": 2, "set": 2, "get": 1}}},
        "expect": expect,
    });
    write(file, &scenario.to_string())
}

fn write(file: &Path, text: &str) -> String {
    std::fs::create_dir_all(file.parent().expect("a directory")).expect("writable");
    std::fs::write(file, text).expect("writable");
    file.display().to_string()
}

fn json_lines(output: &Output) -> Vec<Value> {
    serde_json::Deserializer::from_slice(&output.stdout).into_iter().map(|value| value.expect("JSON")).collect()
}
