//! Tests `quorate snapshot import` with a stored snapshot in Keeper's layout. `tests/clients/manual/keeper.py` covers
//! the format versions, the changelog and servers that start from an import.

use std::fs;

use crate::support::{TempDir, output_text, run_quorate};

const SAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors/keeper/snapshot_42.bin.zstd");

#[test]
fn an_import_keeps_data_and_never_overwrites() {
    let dir = TempDir::new("import");
    let data = dir.file("data");
    let imported = run_quorate(&["snapshot", "import", SAMPLE, &data]);
    assert!(imported.status.success(), "{}", output_text(&imported));
    let secret = || run_quorate(&["snapshot", &data, "--path", "/clickhouse/secret", "--data"]).stdout;
    assert_eq!(secret(), [0, 0xff]);

    let again = run_quorate(&["snapshot", "import", SAMPLE, &data]);
    assert_eq!(again.status.code(), Some(2), "{}", output_text(&again));
    assert_eq!(secret(), [0, 0xff]);
}

#[test]
fn a_damaged_file_is_refused_before_anything_is_written() {
    let dir = TempDir::new("import");
    let sample = fs::read(SAMPLE).unwrap();
    for at in (0..sample.len()).rev().step_by(41) {
        let mut changed = sample.clone();
        changed[at] ^= 0x10;
        for damaged in [&changed[..], &sample[..at]] {
            fs::write(dir.join("damaged"), damaged).unwrap();
            let refused = run_quorate(&["snapshot", "import", &dir.file("damaged"), &dir.file("data")]);
            assert_eq!(refused.status.code(), Some(1), "at byte {at}: {}", output_text(&refused));
            assert!(!dir.join("data").exists());
        }
    }
}

/// Builds an uncompressed snapshot of format version 6. Each znode is a path, its number of children and its counter.
fn snapshot(znodes: &[(&str, i32, i32)]) -> Vec<u8> {
    // The version; then no metadata, zxid 0, no digest, the next session id and no ACLs.
    let mut bytes = [&[6][..], &[0; 1 + 8 + 1 + 8 + 8], &(znodes.len() as u64).to_le_bytes()].concat();
    for (path, children, counter) in znodes {
        bytes.push(u8::try_from(path.len()).unwrap());
        bytes.extend(path.as_bytes());
        // No data, the open ACL, two zxids, two times, three versions and no owner.
        bytes.extend([0; 1 + 8 + 32 + 12 + 8]);
        bytes.extend([&children.to_le_bytes()[..], &[0; 8], &counter.to_le_bytes()].concat());
    }
    bytes.extend(0_u64.to_le_bytes());
    bytes
}

/// Imports a directory of these files. Returns the exit code and all output.
fn import(files: &[(&str, &[u8])], options: &[&str]) -> (i32, String) {
    let dir = TempDir::new("import");
    fs::create_dir(dir.join("keeper")).unwrap();
    files.iter().for_each(|(name, bytes)| fs::write(dir.join("keeper").join(name), bytes).unwrap());
    let output = run_quorate(&[&["snapshot", "import", &dir.file("keeper"), &dir.file("data")], options].concat());
    assert_eq!(dir.join("data").exists(), output.status.success());
    (output.status.code().unwrap(), output_text(&output))
}

#[test]
fn orphans_are_dropped_only_on_request() {
    let whole = [("/", 1, 0), ("/a", 1, 0), ("/a/b", 0, 0)];
    let file = snapshot(&[&whole[..], &[("/a/gone/x", 1, 0), ("/a/gone/x/y", 0, 0)]].concat());
    let (code, text) = import(&[("snapshot_1.bin", &file)], &[]);
    assert!(code == 1 && text.contains("/a/gone/x is missing") && text.contains("--drop-orphans"), "{text}");
    let (code, text) = import(&[("snapshot_1.bin", &file)], &["--drop-orphans"]);
    assert!(code == 0 && text.contains("dropped 2 orphaned znodes: /a/gone/x, /a/gone/x/y"), "{text}");
    let digest = |text: &str| text.split_once("digest ").unwrap().1.lines().next().unwrap().to_owned();
    assert_eq!(digest(&text), digest(&import(&[("snapshot_1.bin", &snapshot(&whole))], &[]).1));
}

#[test]
fn an_unfinished_snapshot_is_skipped() {
    let file = snapshot(&[("/", 0, 0)]);
    let files = [("snapshot_1.bin", &file[..]), ("snapshot_2.bin", &file[..9]), ("tmp_snapshot_2.bin", &[])];
    let (code, text) = import(&files, &[]);
    assert!(code == 0 && text.contains("snapshot_2.bin, which Keeper has not finished"), "{text}");
    assert_eq!((import(&files[..2], &[]).0, import(&files[1..], &[]).0), (1, 2));
}

#[test]
fn a_counter_near_its_end_is_reported() {
    let file = snapshot(&[("/", 2, 0), ("/high", 0, i32::MAX - 1), ("/low", 0, 1_000_000_000)]);
    let (code, text) = import(&[("snapshot_1.bin", &file)], &[]);
    assert!(code == 0 && text.contains("/high (1 left)") && !text.contains("/low"), "{text}");
}
