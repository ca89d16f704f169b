//! The keys of the memory budget and of rate limits, and the bounds and counters of metrics. `tests/clients/overload/memory.py` fills servers.
//!
//! A build with the `mutants` feature refuses to serve.
#![cfg(not(feature = "mutants"))]

use std::fs;

use quorate_core::error::ErrorCode;
use rustix::process::Signal;

use crate::http::process::{Client, Server, create_request, exchange, get};
use crate::support::requests::{create_with_ttl, delete};
use crate::support::{TempDir, free_ports, output_text, run_quorate, wait_until};

/// The counters that ZooKeeper has from version 3.10, and that the recordings of 3.9 therefore lack.
pub(crate) fn is_newer_counter(name: &str) -> bool {
    name.starts_with("op_count_") || name.starts_with("ttl_node_")
}

/// Returns whether `quorate check` accepts a configuration with these lines, and what it prints.
fn check(lines: &str) -> (bool, String) {
    let dir = TempDir::new("memory-keys");
    let file = dir.file("zoo.cfg");
    fs::write(&file, format!("dataDir={}\nclientPort=2181\n{lines}\n", dir.file("data"))).unwrap();
    let output = run_quorate(&["check", &file]);
    (output.status.success(), output_text(&output))
}

#[test]
fn check_shows_the_budget_and_its_source() {
    let limit = "quorate.memory.limit=64Mi\n";
    for (budget, expected) in [
        ("", "budget is 16.0 MiB; the server can use 64.0 MiB (quorate.memory.limit)"),
        ("quorate.memory.budget=50%", "budget is 32.0 MiB"),
        ("quorate.memory.budget=1048576", "budget is 1.0 MiB"),
        ("quorate.memory.budget=off", "the tree has no memory budget"),
        (
            "quorate.memory.budget=17M",
            "warning: quorate.memory.budget: 17.0 MiB is more than the 16.0 MiB that are safe",
        ),
        ("quorate.memory.limit=256m", "budget is 160.0 MiB"),
        ("quorate.memory.limit=1000m\nquorate.memory.budget=auto", "budget is 700.0 MiB"),
        ("quorate.record=recording", "warning: the recording copies a tree of up to 16.0 MiB"),
        ("quorate.memory.limit=9000t", "warning: quorate.memory.limit: 9216000.0 GiB is more than"),
    ] {
        let (accepted, text) = check(&format!("{limit}{budget}"));
        assert!(accepted && text.contains(expected), "{budget}: {text}");
    }
    assert!(check("").1.contains("the tree's memory budget is "), "there is a budget by default");
}

#[test]
fn a_malformed_size_is_rejected() {
    for value in ["", "512", "-1", "0%", "101%", "1.5g", "2x", "g", "99999999999t", "é"] {
        for key in ["quorate.memory.budget", "quorate.memory.limit"] {
            let (accepted, text) = check(&format!("{key}={value}"));
            assert!(!accepted && text.contains(key) && text.contains("such as 512m"), "{key}={value}: {text}");
        }
    }
}

#[test]
fn a_key_chooses_the_error_at_the_budget_and_a_recording_replays_it() {
    for (line, expected) in
        [("", ErrorCode::BadArguments), ("quorate.memory.budgetError=QuotaExceeded", ErrorCode::QuotaExceeded)]
    {
        let dir = TempDir::new("budget-error");
        let recording = dir.file("recording");
        let lines = format!("quorate.memory.budget=64k\nquorate.record={recording}\n{line}\n");
        let mut server = Server::ready(&dir, 1, &lines);
        let mut client = Client::connect(server.client);
        assert_eq!(client.try_call(&create_request("/large", &vec![0; 64 << 10], 0)).0, expected);
        client.create("/small", b"", 0);
        client.close();
        server.child.signal(Signal::TERM);
        server.child.wait().unwrap();
        let replay = run_quorate(&["sim", "replay", &recording]);
        assert!(replay.status.success(), "{replay:?}");
    }
    for line in ["quorate.memory.budgetError=-102", "quorate.keeper.enabled=no"] {
        assert!(!check(line).0, "{line}");
    }
}

#[test]
fn check_compares_the_stored_tree_with_the_budget() {
    let (dir, mut server) = Server::in_new_dir("budget-stored", "");
    Client::connect(server.client).create("/data", &vec![0; 900 << 10], 0);
    let report = |budget: &str| check(&format!("dataDir={}\nquorate.memory.budget={budget}", dir.file("data1")));
    assert!(report("1m").1.contains("the server is running"));
    server.child.kill_and_wait();
    for (budget, expected) in [
        ("2m", "\nthe stored tree takes 901.1 KiB, 43% of the memory budget\n"),
        ("1m", "\nwarning: the stored tree takes 901.1 KiB, 87%"),
        ("512k", "175% of the memory budget, so as the leader this server would refuse every new znode"),
    ] {
        let (accepted, text) = report(budget);
        assert!(accepted && text.contains(expected), "{budget}: {text}");
    }
}

#[test]
fn check_shows_each_rate_limit_and_warns_about_one_that_would_limit_nothing() {
    for (scope, is_suspect) in [
        ("subtree /jobs", false),
        ("subtree /jobs # nightly", true),
        ("subtree /jobs per address", true),
        ("subtree /jobs/*", true),
        ("subtree /jobs,/tasks", true),
        ("identity sasl:batch # nightly", true),
        ("identity x509:CN=Batch Jobs,O=Example", false),
        ("identity x509:CN=batch for subtree /jobs", true),
    ] {
        let (accepted, text) = check(&format!("quorate.rateLimit.jobs=5 writes/s for {scope}"));
        let (kind, value) = scope.split_once(' ').unwrap();
        assert!(accepted && text.contains(&format!("rate limit: 5 writes/s for {kind} \"{value}\"\n")), "{text}");
        assert_eq!(text.contains("quorate.rateLimit.jobs: probably limits nothing"), is_suspect, "{text}");
    }
    let text = check("quorate.rateLimit.bob=5 writes/s for identity digest:bob:secret").1;
    assert!(text.contains("no valid hash") && !text.contains("secret"), "{text}");
}

#[test]
fn a_process_near_its_memory_limit_warns() {
    let dir = TempDir::new("resident");
    let server = Server::start(&dir, 1, free_ports(1), "quorate.memory.limit=1m\n");
    wait_until("the warning", || server.log().contains("the process uses 90% of its memory limit of 1.0 MiB"));
}

#[test]
fn metrics_keep_a_bounded_number_of_short_names() {
    let (_dir, server) = Server::in_new_dir("namespaces", "forceSync=no\n");
    let mut client = Client::connect(server.client);
    let (longest, too_long) = ("a".repeat(255), "b".repeat(256));
    for name in [longest.clone(), too_long.clone()].into_iter().chain((0..1100).map(|n| n.to_string())) {
        client.create(&format!("/{name}"), b"", 0);
    }
    let text = get(server.metrics(), "/metrics").1;
    assert!(text.contains(&longest) && !text.contains(&too_long));
    assert_eq!(text.matches("\nwrite_per_namespace_count{").count(), 1000);
}

#[test]
fn operations_and_ttl_znodes_are_counted() {
    let (_dir, server) = Server::in_new_dir("op-counts", "extendedTypesEnabled=true\n4lw.commands.whitelist=*\n");
    let mut client = Client::connect(server.client);
    client.create_and_watch("/plain");
    for path in ["/ttl1", "/ttl2"] {
        client.call(&create_with_ttl(path, 3_600_000));
    }
    client.call(&delete("/ttl1"));
    let (metrics, mntr) = (get(server.metrics(), "/metrics").1, exchange(server.client, b"mntr"));
    for (name, count) in [
        ("op_count_create_session", 1),
        ("op_count_create", 3),
        ("op_count_get_data", 1),
        ("op_count_delete", 1),
        ("op_count_set_data", 0),
        ("op_count_total", 6),
        ("ttl_node_created_count", 2),
        ("ttl_node_deleted_count", 1),
    ] {
        assert!(metrics.contains(&format!("\n{name} {count}\n")), "{name}: {metrics}");
        assert!(mntr.contains(&format!("\nzk_{name}\t{count}\n")), "{name}: {mntr}");
    }
    exchange(server.client, b"srst");
    let reset = "\nzk_op_count_total\t0\nzk_ttl_node_created_count\t0\n";
    wait_until("srst to reset the counters", || exchange(server.client, b"mntr").contains(reset));
}
