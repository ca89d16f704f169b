//! Tests `quorate restore` on data directories and snapshots. tests/clients/manual restores backups.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::files::fixtures::{ALICE, DataDir, Log, json_lines, quorate, snapshot, vectors};
use crate::support;

#[cfg(not(feature = "mutants"))]
mod online;
#[cfg(not(feature = "mutants"))]
mod startup;

/// Runs `quorate restore` an hour east of UTC. Returns the exit code, standard output and standard error.
fn restore(source: &str, arguments: &[&str]) -> (i32, String, String) {
    let mut command = support::quorate();
    command.env("TZ", "CET-1").env_remove("QUORATE_LOGIN").args(["restore", "--from", source]).args(arguments);
    support::run_with_input(&mut command, "")
}

/// Returns the local time, plus 500 ms, of the transaction with this counter in a [`Log`].
fn after(counter: u32) -> String {
    format!("2026-11-21 03:38:{}.5", 40 + counter)
}

/// Returns a directory in which `/a` is set to "3", "4" and "5" by the transactions with those zxids.
fn history() -> DataDir {
    let dir = DataDir::new("history");
    dir.write("snapshot.2", &snapshot(2, &[("/a", b"2", 0)]));
    dir.write("log.3", &Log::from(3).set(ALICE, "/a", b"3", 1).set(ALICE, "/a", b"4", 2).bytes);
    let log = Log::from(5).set(ALICE, "/a", b"5", 3).create(ALICE, "/a/b", &[0xff], false);
    dir.write("log.5", &log.create(ALICE, "/a/lock", b"", true).create(ALICE, "/other", b"", false).bytes);
    dir
}

/// Asserts that the point is refused before anything is written, and that the suggested point works.
#[track_caller]
fn assert_refused(dir: &DataDir, at: &str, nearest: &str) {
    let target = format!("{}/target", dir.dir());
    let (code, _, err) = restore(dir.dir(), &["--at", at, "--data-dir", &target]);
    assert!(code == 1 && err.contains(&format!("pass --at {nearest}\n")), "{code}: {err}");
    let (code, _, err) = restore(dir.dir(), &["--at", nearest, "--data-dir", &target, "--dry-run"]);
    assert_eq!(code, 0, "{err}");
    assert!(!Path::new(&target).exists());
}

#[test]
fn a_znode_is_read_as_of_a_time_or_zxid() {
    let dir = history();
    let read = |at: &str| restore(dir.dir(), &["--at", at, "--path", "/a", "--data"]);
    for (at, value) in [(&*after(3), "3"), (&after(4), "4"), ("2026-11-21T02:38:45Z", "5"), ("0x2", "2"), ("0.4", "4")]
    {
        let (code, out, err) = read(at);
        assert_eq!((code, out.as_str()), (0, value), "{at}: {err}");
    }
    let err = read(&after(3)).2;
    assert!(
        err.contains("assuming this machine's time zone, CET") && err.contains("zxid 0x3 (2026-11-21 03:38:43"),
        "{err}"
    );
    let (code, _, err) = restore(dir.dir(), &["--at", "5", "--path", "/a/b", "--show"]);
    assert!(code == 1 && err.contains("/a/b did not exist"), "{err}");
}

#[test]
fn a_subtree_is_exported_and_two_times_are_compared() {
    let dir = history();
    let (_, out, err) = restore(dir.dir(), &["--path", "/a", "--export", "-"]);
    let export: Value = serde_json::from_str(&out).expect(&err);
    assert_eq!((&export["znodes"][0]["data"], &export["znodes"][1]["data_base64"]), (&"5".into(), &"/w==".into()));
    assert!(err.contains("exported 2 znodes; 1 ephemeral skipped"), "{err}");

    let compare = ["--at", &after(3), "--compare", "latest", "--path", "/a"];
    let out = restore(dir.dir(), &compare).1;
    assert!(out.contains("\"3\" -> \"5\"") && out.ends_with("2 added, 0 removed, 1 changed\n"), "{out}");
    let changes = json_lines(&restore(dir.dir(), &[&compare[..], &["--json"]].concat()).1);
    assert_eq!((&changes[0]["before"]["data"], &changes[1]["path"]), (&"3".into(), &"/a/b".into()));
}

#[test]
fn points_outside_the_source_are_refused_with_the_nearest_one() {
    let dir = history();
    assert_refused(&dir, &after(1), "0x3");
    assert_refused(&dir, "0x1", "0x2");
    assert_refused(&dir, &after(8), "0x8");
    assert_refused(&dir, "0x9", "0x8");
    // The server was sent a snapshot in place of transactions 9 to 11.
    dir.write("snapshot.b", &snapshot(11, &[("/a", b"11", 0)]));
    dir.write("log.c", &Log::from(12).up_to(13).bytes);
    assert_refused(&dir, &after(10), "0x8");
    assert_refused(&dir, "0xa", "0x8");
    assert_eq!(restore(dir.dir(), &["--at", &after(12), "--path", "/a", "--data"]).1, "v");

    let (code, _, err) = restore(dir.path("snapshot.b").to_str().unwrap(), &["--at", "5m ago", "--export", "-"]);
    assert!(code == 1 && err.contains("only one point in time") && err.contains("--at 0xb"), "{err}");
}

#[test]
fn a_time_that_the_clock_passed_twice_is_refused_with_its_candidates() {
    let dir = history();
    // The clock of the next leader is seven seconds behind.
    let log = Log::from(0x1_0000_0001).set(ALICE, "/a", b"new", 4).up_to(0x1_0000_0004);
    dir.write("log.100000001", &log.bytes);
    let read = |at: &str| restore(dir.dir(), &["--at", at, "--path", "/a", "--data"]);
    for (counter, candidates) in [(3, ["0x3", "0x100000003"]), (6, ["0x6", "0x100000004"])] {
        let (code, _, err) = read(&after(counter));
        assert!(code == 1 && err.contains("ambiguous"), "{err}");
        for zxid in candidates {
            assert!(err.contains(&format!("zxid {zxid} (")) && read(zxid).0 == 0, "{err}");
        }
    }
}

#[test]
fn a_second_copy_inside_the_first_is_refused() {
    let (first, second) = (history(), history());
    second.write("log.9", &Log::from(9).set(ALICE, "/a", b"9", 4).bytes);
    let nested = format!("{}/data", first.dir());
    fs::create_dir(&nested).unwrap();
    fs::rename(second.path(""), format!("{nested}/version-2")).unwrap();
    let (read, target) = (["--path", "/a", "--data"], format!("{}/target", second.dir()));
    for (code, _, err) in [
        restore(first.dir(), &read),
        quorate(&["snapshot", first.dir()]),
        restore(first.dir(), &["--data-dir", &target]),
    ] {
        assert!(code == 2 && err.contains(&format!("name {nested} instead")), "{err}");
    }
    assert_eq!(restore(&nested, &read).1, "9");
    // Older data that was moved aside is no such copy.
    fs::remove_file(format!("{nested}/version-2/log.9")).unwrap();
    fs::remove_file(format!("{nested}/version-2/log.5")).unwrap();
    assert_eq!(restore(first.dir(), &read).1, "5");
}

#[test]
fn damage_is_refused_only_where_it_matters() {
    let dir = history();
    let mut log = fs::read(dir.path("log.3")).unwrap();
    *log.iter_mut().nth_back(3).unwrap() ^= 1;
    dir.write("log.3", &log);
    assert_refused(&dir, "latest", "0x3");
    assert_refused(&dir, &after(4), "0x3");
    assert_refused(&dir, &after(6), "0x3");

    let foreign = dir.write("notes.txt", b"not a snapshot");
    assert_eq!(restore(&foreign, &["--export", "-"]).0, 1);
    for source in [dir.path("log.5"), dir.path("missing")] {
        assert_eq!(restore(source.to_str().unwrap(), &["--export", "-"]).0, 2);
    }
}

#[test]
fn options_that_would_be_ignored_are_usage_errors() {
    let dir = history();
    let target = format!("{}/target", dir.dir());
    for arguments in [
        &["--data-dir", &target, "--path", "/a"][..],
        &["--data-dir", &target, "--as", "/b"],
        &["--data-dir", &target, "--data-dir", &target],
        &["--data-dir", dir.dir()],
        &["--export", "-", "--as", "/b"],
        &["--export", "-", "--epoch", "9"],
        &["--export", "-", "--show", "--path", "/a"],
        &["--export", "-", "--at", "teatime"],
        &["--export", "-", "--path", "/a//b"],
        &["--compare", "latest"],
        &["--show"],
    ] {
        assert_eq!(restore(dir.dir(), arguments).0, 2, "{arguments:?}");
    }
}

#[test]
fn the_times_in_directories_of_zookeeper_lead_to_its_own_digests() {
    for name in ["v380-standalone", "v395-quorum-multi-epoch"] {
        let (dir, expected) = vectors(name);
        let scratch = DataDir::new("zookeeper");
        let log = json_lines(&quorate(&["log", &dir, "--json"]).1);
        let epoch = |txn: &Value| i64::from_str_radix(&txn["zxid"].as_str().unwrap()[2..], 16).unwrap() >> 32;
        let mut checked = 0;
        for (index, pair) in log.windows(2).enumerate() {
            let is_sampled = index % 10 == 0 || epoch(&pair[0]) != epoch(&pair[1]);
            if !is_sampled || pair[0]["time"] == pair[1]["time"] {
                continue;
            }
            let at = pair[0]["time"].as_str().unwrap();
            let (_, out, err) = restore(&dir, &["--at", at, "--data-dir", scratch.dir(), "--dry-run", "--json"]);
            let report: Value = serde_json::from_str(&out).expect(&err);
            assert_eq!(report["zxid"], pair[0]["zxid"], "{name} at {at}");
            if report["dropped_ephemerals"] == 0 {
                assert_eq!(report["digest"], pair[0]["digest"], "{name} at {at}");
                checked += 1;
            }
            // Clients have seen the epochs after the restored point too.
            assert!(report["epoch"].as_i64().unwrap() >= epoch(log.last().unwrap()) + 65536, "{report}");
        }
        assert!(checked > 0, "{name}");

        let targets = ["one", "two"].map(|target| format!("{}/{target}", scratch.dir()));
        let report = json_lines(&restore(&dir, &["--data-dir", &targets[0], "--data-dir", &targets[1], "--json"]).1);
        assert_eq!(report[0]["zxid"], expected["lastProcessedZxid"]);
        let file = format!("version-2/snapshot.{}", &report[0]["start_zxid"].as_str().unwrap()[2..]);
        let [one, two] = targets.map(|target| fs::read(Path::new(&target).join(&file)).unwrap());
        assert!(one == two);
    }
}
