//! Commands that rebuild a tree from a directory: `quorate snapshot DIR` and `quorate restore --data-dir`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use serde_json::Value;

use crate::files::fixtures::{ALICE, DataDir, Log, json_lines, quorate, snapshot, vectors};

fn summary(arguments: &[&str]) -> Value {
    let (code, out, err) = quorate(&[&["snapshot", "--json"], arguments].concat());
    assert_eq!(code, 0, "{arguments:?}: {err}");
    json_lines(&out).remove(0)
}

/// Restores into a new directory. Returns the report, or the exit code and message of a refusal that wrote nothing.
fn restore(scratch: &DataDir, arguments: &[&str]) -> Result<Value, (i32, String)> {
    let target = format!("{}/target", scratch.dir());
    let _ = fs::remove_dir_all(&target);
    let (code, out, err) = quorate(&[&["restore", "--json", "--data-dir", &target, "--from"], arguments].concat());
    assert_eq!(Path::new(&target).exists(), code == 0, "{err}");
    if code == 0 { Ok(json_lines(&out).remove(0)) } else { Err((code, err)) }
}

/// Returns the snapshot that a restore has written.
fn snapshot_in(data_dir: &str) -> String {
    let files = fs::read_dir(format!("{data_dir}/version-2")).unwrap().map(|file| file.unwrap().path());
    files.map(|file| file.display().to_string()).find(|file| file.contains("/snapshot.")).unwrap()
}

fn copy_of_vectors(name: &str, case: &str) -> (DataDir, Value) {
    let (dir, expected) = vectors(name);
    let scratch = DataDir::new(case);
    for file in fs::read_dir(format!("{dir}/version-2")).unwrap().map(Result::unwrap) {
        scratch.write(file.file_name().to_str().unwrap(), &fs::read(file.path()).unwrap());
    }
    (scratch, expected)
}

#[test]
fn directories_of_zookeeper_yield_the_tree_that_it_recovers() {
    let scratch = DataDir::new("vectors");
    for name in [
        "v380-standalone",
        "v395-container-ttl-expiry",
        "v395-fuzzy-snapshot-crafted",
        "v395-quorum-multi-epoch",
        "v395-quorum-observer",
        "v395-quorum-reconfig",
        "v395-standalone",
    ] {
        let (dir, expected) = vectors(name);
        assert_eq!(summary(&[&dir])["digest"], expected["treeDigest"], "{name}");
        let report = restore(&scratch, &[&dir]).unwrap();
        assert_eq!(report["zxid"], expected["lastProcessedZxid"], "{name}");
        let owned = expected["ephemerals"].as_object().unwrap().values();
        let ephemerals: usize = owned.map(|paths| paths.as_array().unwrap().len()).sum();
        let restored = summary(&[&snapshot_in(report["data_dirs"][0].as_str().unwrap())]);
        assert_eq!(restored["znodes"], expected["nodes"].as_array().unwrap().len() - ephemerals, "{name}");
        assert_eq!((&restored["sessions"], &restored["ephemerals"]), (&0.into(), &0.into()), "{name}");
        assert_eq!(restored["sealed_digest"], report["digest"], "{name}");
    }
}

#[test]
fn separate_log_directory_is_required_and_replayed() {
    let (data, logs) = (DataDir::new("split-data"), DataDir::new("split-logs"));
    let file = data.write("snapshot.2", &snapshot(2, &[("/a", b"old", 0)]));
    logs.write("log.3", &Log::from(3).set(ALICE, "/a", b"new", 1).create(ALICE, "/b", b"", false).bytes);
    let (code, err) = restore(&data, &[data.dir()]).unwrap_err();
    assert!(code == 2 && err.contains("--log-dir") && err.contains(&file), "{err}");
    assert_eq!(restore(&data, &[&file]).unwrap()["zxid"], "0x2");
    assert_eq!(restore(&data, &[data.dir(), "--log-dir", logs.dir()]).unwrap()["zxid"], "0x4");

    let read = |more: &[&str]| quorate(&[&["snapshot", data.dir()], more].concat());
    let (_, out, err) = read(&["--path", "/a", "--data"]);
    assert!(out == "old" && err.contains("no transaction logs found"), "{err}");
    assert_eq!(read(&["--path", "/a", "--data", "--log-dir", logs.dir()]).1, "new");
    assert!(read(&["--tree", "--log-dir", logs.dir()]).1.contains("/b"));
    assert!(!read(&["--tree", "--log-dir", logs.dir(), "--at", "3"]).1.contains("/b"));
    assert!(read(&["--log-dir", logs.dir(), "--compare", &file]).1.contains("removed  /b"));
    assert!(read(&["--compare", data.dir(), "--compare-log-dir", logs.dir()]).1.contains("added    /b"));
}

#[test]
fn gaps_and_corruption_are_refused_with_a_recovery_hint() {
    let scratch = DataDir::new("gaps");
    scratch.write("snapshot.1", &snapshot(1, &[("/a", b"", 0)]));
    let refused = |good: &str| {
        let (code, err) = restore(&scratch, &[scratch.dir()]).unwrap_err();
        assert!(code == 1 && err.contains(&format!("--at {good}\n")), "{err}");
        assert_eq!(restore(&scratch, &[scratch.dir(), "--at", good]).unwrap()["zxid"], good);
        let (code, out, _) = quorate(&["snapshot", scratch.dir(), "--path", "/a"]);
        assert_eq!((code, out.as_str()), (1, ""));
    };
    let log = Log::from(2).up_to(6);
    for (record, good) in [(2, "0x3"), (4, "0x5")] {
        let mut flipped = log.bytes.clone();
        flipped[log.starts[record] + 40] ^= 1;
        scratch.write("log.2", &flipped);
        refused(good);
    }
    // A crash interrupted the last record, so no client was told about it.
    scratch.write("log.2", &log.bytes[..log.starts[4] + 20]);
    assert_eq!(restore(&scratch, &[scratch.dir()]).unwrap()["zxid"], "0x5");

    scratch.write("log.2", &log.bytes);
    assert!(restore(&scratch, &[scratch.dir(), "--at", "0x9"]).unwrap_err().1.contains("no transaction 0x9"));
    scratch.write("snapshot.8", b"ZKSN");
    refused("0x6");
    scratch.write("log.9", &Log::from(9).up_to(9).bytes);
    refused("0x6");
    let (code, _, err) = quorate(&["history", "/a", "--data-dir", scratch.path("").to_str().unwrap()]);
    assert!(err.contains("between 0x6 and 0x9"), "{code}: {err}");
    // If no log is missing, the corrupt snapshot is not needed.
    scratch.write("log.7", &Log::from(7).up_to(8).bytes);
    assert_eq!(restore(&scratch, &[scratch.dir()]).unwrap()["zxid"], "0x9");
}

#[test]
fn a_missing_epoch_is_found_by_the_digest() {
    let (scratch, _) = copy_of_vectors("v395-quorum-multi-epoch", "epochs");
    for name in ["snapshot.200000009", "snapshot.300000001", "log.200000001"] {
        fs::remove_file(scratch.path(name)).unwrap();
    }
    let (code, err) = restore(&scratch, &[scratch.dir()]).unwrap_err();
    assert!(code == 1 && err.contains("a log is missing after 0x10000001a"), "{err}");
}

#[test]
fn a_missing_newest_log_is_found_by_the_watermark() {
    let scratch = DataDir::new("watermark");
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/format-1/alone/.");
    assert!(std::process::Command::new("cp").args(["-R", sample, scratch.dir()]).status().unwrap().success());
    restore(&scratch, &[scratch.dir()]).unwrap();
    fs::remove_file(scratch.path("log.6a")).unwrap();
    let (code, err) = restore(&scratch, &[scratch.dir()]).unwrap_err();
    assert!(code == 1 && err.contains("it was durable up to"), "{err}");
}

#[test]
fn the_epoch_jumps_and_every_member_gets_the_same_file() {
    let scratch = DataDir::new("jump");
    scratch.write("snapshot.300000001", &snapshot(0x3_0000_0001, &[("/a", b"", 0)]));
    scratch.write("log.300000002", &Log::from(0x3_0000_0002).create(ALICE, "/a/lock", b"", true).bytes);
    let written = || {
        let report = restore(&scratch, &[scratch.dir()]).unwrap();
        assert_eq!((&report["start_zxid"], &report["dropped_ephemerals"]), (&"0x1000300000002".into(), &1.into()));
        fs::read(snapshot_in(report["data_dirs"][0].as_str().unwrap())).unwrap()
    };
    assert_eq!(written(), written());
    assert_eq!(restore(&scratch, &[scratch.dir(), "--epoch", "9"]).unwrap()["start_zxid"], "0x900000002");
    assert!(restore(&scratch, &[scratch.dir(), "--epoch", "3"]).unwrap_err().1.contains("must be above"));
    let (code, _, err) =
        quorate(&["restore", "--from", scratch.dir(), "--data-dir", &format!("{}/new/version-2", scratch.dir())]);
    assert!(code == 2 && err.contains("name its parent, the dataDir"), "{err}");
}

#[test]
fn restored_data_is_private_and_an_existing_directory_keeps_its_mode() {
    let scratch = DataDir::new("mode");
    let file = scratch.write("snapshot.5", &snapshot(5, &[("/secret", b"x", 0)]));
    let mode = |path: &str| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let (new, existing) = (format!("{}/new", scratch.dir()), format!("{}/existing", scratch.dir()));
    fs::create_dir(&existing).unwrap();
    fs::set_permissions(&existing, fs::Permissions::from_mode(0o750)).unwrap();
    for (target, expected) in [(new, 0o700), (existing, 0o750)] {
        let (code, _, err) = quorate(&["restore", "--from", &file, "--data-dir", &target]);
        assert_eq!(code, 0, "{err}");
        let written = mode(&snapshot_in(&target));
        assert_eq!((mode(&target), mode(&format!("{target}/version-2")), written), (expected, 0o700, 0o600));
    }
}
