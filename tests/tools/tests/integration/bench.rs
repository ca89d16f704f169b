//! Runs `cargo tools bench` briefly, with its cheapest measurements, against real servers. `cargo test --workspace`
//! builds their program.

use crate::tool;

fn bench(arguments: &[&str]) -> std::process::Output {
    tool("bench").args(arguments).output().unwrap()
}

/// A build with the `mutants` feature refuses to serve.
#[test]
#[cfg(not(feature = "mutants"))]
fn short_run_reports_every_selected_measurement() {
    let output = bench(&["--rows", "set,latency,multi,visits,replicated", "--rounds", "1", "--seconds", "1", "--json"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let rows = report["rows"].as_array().unwrap();
    let names: Vec<&str> = rows.iter().map(|r| r["name"].as_str().unwrap()).collect();
    for name in [
        "set: rate",
        "set of 1 KiB: server CPU",
        "one set at a time: p50",
        "one set at a time, three servers, through a follower: server CPU",
        "multi of 10 sets: server CPU",
        "multi of 100 sets: server CPU",
        "connect, create an ephemeral, close: server CPU",
    ] {
        assert!(names.contains(&name), "{names:?}");
    }
    for row in rows {
        assert!(row["results"][0]["median"].as_f64().unwrap() > 0.0, "{row}");
    }
}

#[test]
fn a_missing_program_is_explained() {
    let output = bench(&["--program", "/nonexistent"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("cannot run /nonexistent"));
}

#[test]
fn a_missing_etcd_is_explained() {
    let output = tool("bench").args(["--against", "etcd"]).env("ETCD_BINARY", "/nonexistent").output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("set ETCD_BINARY to its binary"));
}

#[test]
fn invalid_arguments_exit_with_2() {
    for arguments in [
        &["--rows", "dance"] as &[&str],
        &["--rounds", "0"],
        &["--against", "consul"],
        &["--against", "etcd", "--rows", "get"],
        &["--only-other"],
    ] {
        assert_eq!(bench(arguments).status.code(), Some(2), "{arguments:?}");
    }
}
