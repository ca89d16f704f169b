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
