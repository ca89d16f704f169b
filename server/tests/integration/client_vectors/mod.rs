//! Replays client conversations recorded with ZooKeeper 3.9.5 (`core/tests/vectors/client`, `…/client-ensemble`)
//! against `quorate serve` and against simulated servers. Every response must match byte for byte, except where the
//! recording has a mask. Each script gets its own fresh, empty server or ensemble.
//!
//! | tests | servers | zxids |
//! | --- | --- | --- |
//! | `standalone` | one standalone process | equal |
//! | `follower` | the same scripts, on a follower among three processes | mapped in order |
//! | `ensemble` | scripts recorded with three servers, on three processes | mapped in order |
//! | `intended_differences` | simulated; no recordings, because Quorate differs deliberately | |
//! | `simulated_one` | single-server scripts: simulated standalone server, leader, follower, observer | equal if standalone, otherwise mapped in order |
//! | `simulated_ensemble` | three-server scripts, simulated, also with observers in place of followers | equal |
//! | `simulated_reconfig` | simulated, at the addresses that the recorded responses contain | equal |
//!
//! The recording `opcodes.json` is left out: it contains a request that ZooKeeper accepts from clients but should not
//! (deleteContainer). A build with the `mutants` feature refuses to serve.
#![cfg(not(feature = "mutants"))]

mod compare;
mod deviations;
mod intended_differences;
mod replay;
mod sasl;
mod script;
mod server;
mod simulated;
mod sockets;

use std::collections::BTreeSet;

use compare::Zxids;
use deviations::Deviation;
use script::{Profile, Script};
use server::Server;
use sockets::Sockets;

/// The names that the recordings use for the three servers of an ensemble.
const THREE: [&str; 3] = ["leader", "follower0", "follower1"];

/// Loads one script and the settings of its server.
fn load(file: &str, name: &str) -> (Script, Profile) {
    let name = name.trim_start_matches("r#");
    script::load(file).into_iter().find(|(script, _)| script.name == name).unwrap()
}

/// Returns the steps that are expected to differ from the recording with this number of servers.
fn deviations_for(servers: usize) -> &'static [Deviation] {
    if servers > 1 { deviations::LIST } else { &[deviations::WRONG_PASSWORD] }
}

/// Panics with the differences and the server logs if the replay found any difference.
fn assert_no_differences(script: &Script, findings: &[String], logs: &[String]) {
    assert!(
        findings.is_empty(),
        "at least {} of {} steps differ\n\n{}\n\n{}",
        findings.len(),
        script.steps.len(),
        findings.join("\n\n"),
        logs.join("\n\n")
    );
}

fn replay_over_sockets(servers: &[Server], names: &[&str], default_server: &str, script: &Script, zxids: Zxids) {
    let mut sockets = Sockets::new(names, servers, default_server);
    let findings = replay::replay(script, &mut sockets, zxids, deviations_for(servers.len()));
    let logs: Vec<String> =
        servers.iter().map(|server| format!("a server's log ends with\n{}", server.log_tail())).collect();
    assert_no_differences(script, &findings, &logs);
}

fn standalone(file: &str, name: &str) {
    let (script, profile) = load(file, name);
    replay_over_sockets(&[server::standalone(name, &profile)], &["alone"], "alone", &script, Zxids::Strict);
}

fn follower(file: &str, name: &str) {
    let (script, profile) = load(file, name);
    replay_over_sockets(&server::ensemble(name, &profile, 3, 0), &THREE, "follower0", &script, Zxids::Relaxed);
}

fn ensemble(file: &str, name: &str) {
    let (script, profile) = load(file, name);
    replay_over_sockets(&server::ensemble(name, &profile, 3, 0), &THREE, "leader", &script, Zxids::Relaxed);
}

/// The simulated servers that one script runs against.
struct Deployment {
    voters: usize,
    observers: usize,
    /// The server names, ordered leader, followers, observers.
    names: &'static [&'static str],
    default_server: &'static str,
    zxids: Zxids,
    /// The `server.N` lines. If empty, the servers use the simulator's default addresses.
    members: &'static [&'static str],
}

fn in_simulator(file: &str, name: &str, stages: &[Deployment]) {
    let (script, profile) = load(file, name);
    let mut all = Vec::new();
    for stage in stages {
        let at = format!("simulated servers {:?}, at {}: ", stage.names, stage.default_server);
        let findings = simulated::run_script(&script, &profile, stage, deviations_for(stage.voters));
        all.extend(findings.into_iter().map(|finding| at.clone() + &finding));
    }
    assert_no_differences(&script, &all, &[]);
}

const STANDALONE: Deployment = Deployment {
    voters: 1,
    observers: 0,
    names: &["alone"],
    default_server: "alone",
    zxids: Zxids::Strict,
    members: &[],
};

/// The `server.N` lines of the recorded ensemble, which appear in the responses.
const MEMBERS: &[&str] = &[
    "server.1=127.0.0.1:32111:32121:participant;127.0.0.1:32131",
    "server.2=127.0.0.1:32112:32122:participant;127.0.0.1:32132",
    "server.3=127.0.0.1:32113:32123:participant;127.0.0.1:32133",
];

/// Returns three voters and one observer. Clients connect to the named server by default.
const fn ensemble_via(default_server: &'static str) -> Deployment {
    let names = &["leader", "follower0", "follower1", "observer"];
    Deployment { voters: 3, observers: 1, names, default_server, zxids: Zxids::Relaxed, members: &[] }
}

fn simulated_one(file: &str, name: &str) {
    in_simulator(
        file,
        name,
        &[STANDALONE, ensemble_via("leader"), ensemble_via("follower0"), ensemble_via("observer")],
    );
}

fn simulated_ensemble(file: &str, name: &str) {
    let deployment = |observers, names| Deployment {
        voters: 3,
        observers,
        names,
        default_server: "leader",
        zxids: Zxids::Strict,
        members: &[],
    };
    in_simulator(
        file,
        name,
        &[
            deployment(0, &THREE),
            deployment(1, &["leader", "", "follower1", "follower0"]),
            deployment(2, &["leader", "", "", "follower0", "follower1"]),
        ],
    );
}

fn simulated_reconfig(file: &str, name: &str) {
    let (voters, observers, zxids) = (3, 0, Zxids::Strict);
    in_simulator(
        file,
        name,
        &[Deployment { voters, observers, names: &THREE, default_server: "leader", zxids, members: MEMBERS }],
    );
}

/// Generates a module with one test per script, and a table of those scripts.
macro_rules! scripts {
    ($module:ident, $check:path; $($file:literal: $($name:ident)*;)*) => {
        mod $module {
            $($(#[test] fn $name() { $check($file, stringify!($name)); })*)*
            pub(super) const ALL: &[(&str, &[&str])] = &[$(($file, &[$(stringify!($name)),*])),*];
        }
    };
}

/// Lists the single-server scripts except the four-letter words. Their output describes the host, so the daemon
/// produces it and the core does not.
macro_rules! scripts_of_one_server {
    ($module:ident, $check:path; $($more:tt)*) => {
        scripts! { $module, $check;
            "client/handshake.json": handshake resume;
            "client/create.json": create_modes ttl;
            "client/reads.json": reads;
            "client/versions.json": versions;
            "client/special.json": reserved paths;
            "client/multi.json": multi multiread;
            "client/watches.json": watch_oneshot watch_persistent check_remove;
            "client/setwatches.json": setwatches;
            "client/acl.json": acl_auth;
            "client/quota.json": quota;
            "client/session.json": session_ops pipelining expiry;
            "client/malformed.json": malformed badconnect;
            "security/sasl-client.json": sasl_login sasl_refused sasl_variants sasl_super sasl_enforced sasl_session_required
                sasl_allow_failed jaas_only;
            $($more)*
        }
    };
}

macro_rules! scripts_of_three_servers {
    ($module:ident, $check:path) => {
        scripts! { $module, $check;
            "client-ensemble/follower.json": follower_basic;
            "client-ensemble/sessions.json": r#move expiry local_sessions;
            "client-ensemble/multi.json": multi_flags;
            "client-ensemble/auth.json": enforced_auth;
        }
    };
}

scripts_of_one_server! { standalone, super::standalone; "client/fourletter.json": fourletter fourletter_disabled; }
scripts_of_one_server! { follower, super::follower; "client/fourletter.json": fourletter fourletter_disabled; }
scripts_of_three_servers! { ensemble, super::ensemble }
scripts_of_one_server! { simulated_one, super::simulated_one; }
scripts_of_three_servers! { simulated_ensemble, super::simulated_ensemble }

scripts! { simulated_reconfig, super::simulated_reconfig;
    "reconfig/client.json": rights incremental members pipelined skip_acl alone_allowed disabled;
}

/// Every listed deviation names a step of its script and is necessary: removing the entry causes a difference, and so
/// does applying it to a standalone server. Entries for four-letter words are checked when their scripts are replayed.
#[test]
fn every_listed_deviation_is_necessary() {
    for listed in deviations::LIST.iter().filter(|listed| !listed.needs_reconfig()) {
        let (file, _) = standalone::ALL.iter().find(|(_, names)| names.contains(&listed.script)).unwrap();
        let (script, profile) = load(file, listed.script);
        assert_eq!(script.steps.iter().filter(|step| step.name == listed.step).count(), 1, "{}", listed.step);
        if *file == "client/fourletter.json" {
            continue;
        }
        let others: Vec<Deviation> =
            deviations::LIST.iter().filter(|o| (o.script, o.step) != (listed.script, listed.step)).copied().collect();
        let findings = simulated::run_script(&script, &profile, &ensemble_via("follower0"), &others);
        // A wait for an open connection to close ends with its session, which the later steps miss.
        let is_late = matches!(listed.kind, deviations::DeviationKind::StaysOpen);
        assert!(findings.iter().any(|f| is_late || f.contains(listed.step)), "{}: {}", listed.step, listed.reason);
        let findings = simulated::run_script(&script, &profile, &STANDALONE, &[*listed]);
        assert_eq!(
            findings.iter().any(|f| f.contains("as recorded")),
            matches!(listed.kind, deviations::DeviationKind::ResponseMatches(_)),
            "{}: {findings:?}",
            listed.step
        );
    }
}

/// The tables list every recorded script.
#[test]
fn every_recorded_script_is_replayed() {
    let tables = [
        ("client", standalone::ALL, ""),
        ("client", follower::ALL, ""),
        ("client", simulated_one::ALL, "client/fourletter.json"),
        ("client-ensemble", ensemble::ALL, ""),
        ("security", standalone::ALL, ""),
        ("client-ensemble", simulated_ensemble::ALL, ""),
        ("reconfig", simulated_reconfig::ALL, ""),
    ];
    for (directory, listed, excluded) in tables {
        let mut on_disk = BTreeSet::new();
        for entry in std::fs::read_dir(script::vectors().join(directory)).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            if name.ends_with(".json") {
                let file = format!("{directory}/{name}");
                // The other files in these directories are not client conversations.
                let only = match directory {
                    "security" => "sasl-client.json",
                    "reconfig" => "client.json",
                    _ => &name,
                };
                if file == excluded || name != only {
                    continue;
                }
                on_disk.extend(script::load(&file).into_iter().map(|(script, _)| (file.clone(), script.name)));
            }
        }
        let of_directory = listed.iter().filter(|(file, _)| file.split('/').next() == Some(directory));
        let listed = of_directory.flat_map(|(file, names)| {
            names.iter().map(|name| ((*file).to_owned(), name.trim_start_matches("r#").to_owned()))
        });
        assert_eq!(on_disk, listed.collect());
    }
}

/// The comparison detects a change to any unmasked byte, and any change in length.
#[test]
fn comparison_detects_differences() {
    use compare::Bindings;
    use script::{Frame, Mask};
    let bytes: Vec<u8> = (0..40).collect();
    let expected = Frame { bytes: bytes.clone(), mask: vec![Mask(8, 8, "any".into()), Mask(16, 8, "zxid".into())] };
    for at in 0..bytes.len() {
        let mut got = bytes.clone();
        got[at] ^= 0x40;
        let allowed = |zxids, also: bool| {
            assert_eq!(Bindings::new(zxids).check(&expected, &got).is_ok(), (8..16).contains(&at) || also, "byte {at}");
            assert!(Bindings::new(zxids).check(&expected, &bytes[..at]).is_err());
        };
        allowed(Zxids::Strict, false);
        allowed(Zxids::Relaxed, (16..24).contains(&at));
    }
    assert!(Bindings::new(Zxids::Strict).check(&expected, &bytes).is_ok());
}

/// Zxids may differ from the recorded ones, but the mapping must be one-to-one and preserve order.
#[test]
fn zxids_are_mapped_in_order() {
    use compare::Bindings;
    use script::{Frame, Mask};
    let zxid = |zxid: i64| Frame { bytes: zxid.to_be_bytes().to_vec(), mask: vec![Mask(0, 8, "zxid".into())] };
    let mut known = Bindings::new(Zxids::Relaxed);
    let mut is = |recorded: i64, got: i64| known.check(&zxid(recorded), &got.to_be_bytes()).is_ok();
    assert!(is(5, 50) && is(9, 90) && is(7, 60) && is(5, 50));
    assert!(!is(5, 51), "a zxid must keep its mapping");
    assert!(!is(6, 50) && !is(6, 60) && !is(6, 61), "the mapping must be one-to-one and ordered");
    assert!(is(6, 55) && is(10, 91) && is(1, 1));
    assert!(is(0, 0) && is(-1, -1) && !is(0, 3) && !is(-1, 0) && !is(20, 0));
    let request = [[0; 8], 9_i64.to_be_bytes(), 8_i64.to_be_bytes()].concat();
    let subst = [Mask(8, 8, "zxid".into()), Mask(16, 8, "zxid".into())];
    assert_eq!(known.substitute(&request, &subst), [[0; 8], 90_i64.to_be_bytes(), 8_i64.to_be_bytes()].concat());
}
