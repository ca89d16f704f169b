//! The metrics for Prometheus, and the dashboard and alert rules in `packaging/monitoring` that use them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::SystemTime;

use quorate_core::wire::client::Request;
use regex::Regex;
use serde_json::Value;

use crate::http::process::{Client, Server, exchange, get};
use crate::support::{STEADY_LEADER, TempDir, free_ports, member_lines, run_quorate, wait_until};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
/// The words of PromQL that the queries use and that are not function names.
const OPERATORS: [&str; 2] = ["and", "or"];

/// The value of each series, by its name with labels.
fn scrape(server: &Server) -> BTreeMap<String, f64> {
    let text = get(server.metrics(), "/metrics").1;
    let samples = text.lines().filter(|line| !line.starts_with('#')).map(|line| line.rsplit_once(' ').unwrap());
    samples.map(|(series, value)| (series.to_owned(), value.parse().unwrap())).collect()
}

/// Settings for a client port that accepts both TLS and plain text.
fn tls() -> String {
    let certificates = format!("{ROOT}/tests/vectors/security/certificates");
    format!(
        "client.portUnification=true\nssl.keyStore.location={certificates}/server.pem\nssl.trustStore.location={certificates}/ca.pem\n"
    )
}

/// Every metric name in the queries of the dashboard and the alert rules.
fn used_metrics() -> BTreeSet<String> {
    let read = |name| fs::read_to_string(format!("{ROOT}/../packaging/monitoring/{name}")).unwrap();
    let dashboard: Value = serde_json::from_str(&read("dashboard.json")).unwrap();
    let targets =
        dashboard["panels"].as_array().unwrap().iter().filter_map(|panel| panel["targets"].as_array()).flatten();
    let rules = read("alerts.yml");
    let alerts = rules.lines().filter_map(|line| line.trim().strip_prefix("expr: "));
    // Label matchers, ranges, aggregations with their labels, and function names.
    let syntax = Regex::new(r"\{[^}]*\}|\[[^\]]*\]|[a-z]+ by \([^)]*\)|[a-z_]+\(").unwrap();
    let name = Regex::new(r"[a-z_]+").unwrap();
    let mut used = BTreeSet::new();
    for query in targets.map(|target| target["expr"].as_str().unwrap()).chain(alerts) {
        let query = syntax.replace_all(query, " ");
        used.extend(name.find_iter(&query).map(|word| word.as_str().to_owned()));
    }
    used.retain(|word| !OPERATORS.contains(&&**word));
    used
}

#[test]
fn every_metric_of_the_dashboard_and_the_alerts_has_a_value() {
    let (dir, members) = (TempDir::new("dashboard"), member_lines(2));
    let lines = format!("{members}{STEADY_LEADER}quorate.administrator=ip:127.0.0.1\n{}", tls());
    let servers = [1, 2].map(|i| Server::start(&dir, i, free_ports(1), &lines));
    let states = servers.each_ref().map(|server| server.await_ready(200));
    let leader = &servers[states.iter().position(|state| state["state"] == "leader").unwrap()];
    Client::connect(leader.client).create("/app", b"x", 0);
    let backup = run_quorate(&["backup", &dir.file("backup"), "--admin", &leader.admin().to_string()]);
    assert!(backup.status.success(), "{backup:?}");
    let scraped = scrape(leader);
    // Prometheus adds `up` itself.
    let exported: BTreeSet<String> =
        scraped.keys().map(|series| series.split('{').next().unwrap()).chain(["up"]).map(str::to_owned).collect();
    let used = used_metrics();
    assert!(used.len() > 30, "{used:?}");
    assert_eq!(used.difference(&exported).collect::<Vec<_>>(), Vec::<&String>::new());
    for series in ["quorate_leader", "quorate_serving", "synced_followers"] {
        assert_eq!(scraped[series], 1.0, "{series}");
    }
}

#[test]
fn unmeasured_metrics_are_not_exported() {
    let now = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
    let before = now();
    let (_dir, server) = Server::in_new_dir("false-zeros", &format!("4lw.commands.whitelist=*\n{}", tls()));
    Client::connect(server.client).create("/app", b"x", 0);
    let (scraped, mntr) = (scrape(&server), exchange(server.client, b"mntr"));
    for name in ["stale_replies", "non_mtls_local_conn_count", "outstanding_tls_handshake"] {
        assert!(!scraped.contains_key(name), "{name}");
        assert_eq!(mntr.matches(&format!("zk_{name}\t")).count(), 1, "collectors of mntr expect {name}");
    }
    // The kernel reports its boot time in whole seconds.
    assert!((before - 2.0..now() + 1.0).contains(&scraped["process_start_time_seconds"]), "{scraped:?}");
    let medians = [r#"updatelatency{quantile="0.5"}"#, r#"write_per_namespace{key="app",quantile="0.5"}"#];
    assert!(medians.iter().all(|series| scraped[*series] >= 0.0), "{scraped:?}");
    exchange(server.client, b"srst");
    assert!(scrape(&server)[medians[0]].is_nan());
}

#[test]
fn the_ensemble_scheme_is_counted() {
    let lines =
        "authProvider.1=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider\nensembleAuthName=ours\n";
    let (_dir, server) = Server::in_new_dir("ensemble-auth", lines);
    let auth = |name: &'static str| Request::Auth { scheme: Some("ensemble".into()), auth: Some(name.as_bytes()) };
    let mut client = Client::connect(server.client);
    ["ours", "", "ours", "ours", ""].into_iter().for_each(|name| _ = client.call(&auth(name)));
    client.send(&auth("theirs"));
    let counts = || {
        let monitor = server.command("monitor").1;
        ["fail", "skip", "success"].map(|outcome| monitor[format!("ensemble_auth_{outcome}")].as_u64().unwrap())
    };
    wait_until("the counts", || counts() == [1, 2, 3]);
    server.command("stat_reset");
    wait_until("the reset", || counts() == [0; 3]);
}
