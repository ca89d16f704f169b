//! Checks recovery against each kind of corruption that was measured on ZooKeeper (docs/protocol/storage.md 9).

use quorate_core::disk::{DiskEvent, resolution_file};
use quorate_core::event::{Dir, Health, Resolution};
use quorate_core::ids::Zxid;
use serde_json::Value;

use crate::disk::harness::{Rig, config, standalone};
use crate::disk::recorded::{directory, vectors};
use crate::disk::store::Store;

/// The expected result for each case: the health, the last zxid, and the zxid of the loaded snapshot.
const EXPECTED: &[(&str, Health, i64, i64)] = &[
    // An incomplete record was still being written, so it was never acknowledged.
    ("torn-tail-cut", Health::Intact, 0x34, 0x24),
    ("torn-tail-zero-filled", Health::Intact, 0x34, 0x24),
    ("torn-tail-half-header", Health::Intact, 0x34, 0x24),
    ("flip-payload-mid", Health::Damaged, 0x2c, 0x24),
    ("flip-payload-last", Health::Doubtful, 0x34, 0x24),
    // A file that the snapshot covers is not needed, so it is not read.
    ("flip-payload-old-log", Health::Intact, 0x35, 0x24),
    ("flip-crc-field", Health::Damaged, 0x2c, 0x24),
    ("flip-length-high", Health::Damaged, 0x2c, 0x24),
    ("flip-length-negative", Health::Damaged, 0x2c, 0x24),
    ("flip-length-low-longer", Health::Damaged, 0x2c, 0x24),
    ("flip-length-low-shorter", Health::Damaged, 0x2c, 0x24),
    ("flip-end-marker", Health::Damaged, 0x2c, 0x24),
    ("zeroed-record-mid", Health::Damaged, 0x2c, 0x24),
    ("zeroed-length-mid", Health::Damaged, 0x2c, 0x24),
    ("record-removed-mid", Health::Damaged, 0x2c, 0x24),
    ("record-duplicated", Health::Intact, 0x35, 0x24),
    ("no-newest-snapshot", Health::Intact, 0x35, 0),
    ("old-log-cut-and-no-snap", Health::Damaged, 0x14, 0),
    ("old-log-zeroed-and-no-snap", Health::Damaged, 0x14, 0),
    ("old-log-missing-and-no-snap", Health::Damaged, 0, 0),
    ("old-log-empty-and-no-snap", Health::Damaged, 0, 0),
    ("snap-body-flip", Health::Intact, 0x35, 0),
    ("snap-seal-cut", Health::Intact, 0x35, 0),
    ("snap-body-cut", Health::Intact, 0x35, 0),
    ("snap-no-trailers", Health::Intact, 0x35, 0x24),
    ("snap-digest-flip", Health::Intact, 0x35, 0),
    ("snap-lastzxid-flip", Health::Intact, 0x35, 0),
    ("snap-lastzxid-cut", Health::Intact, 0x35, 0x24),
    ("snaps-all-bad", Health::Damaged, 0, 0),
    ("snaps-all-missing", Health::Damaged, 0, 0),
    ("snap-bad-and-log1-missing", Health::Damaged, 0, 0),
    ("log-magic-flip", Health::Damaged, 0x24, 0x24),
    ("log-version-flip", Health::Intact, 0x35, 0x24),
    ("log-dbid-flip", Health::Intact, 0x35, 0x24),
    ("tail-log-0-bytes", Health::Intact, 0x24, 0x24),
    ("tail-log-8-bytes", Health::Intact, 0x24, 0x24),
    ("tail-log-header-only", Health::Intact, 0x24, 0x24),
    ("old-log-missing", Health::Intact, 0x35, 0x24),
    ("everything-missing", Health::Empty, 0, 0),
    ("digest-toggle-on", Health::Intact, 0x35, 0x24),
    ("digest-toggle-off", Health::Intact, 0x35, 0x24),
    ("serializeLastZxid-off", Health::Intact, 0x35, 0x24),
];

fn cases() -> Vec<Value> {
    let text = std::fs::read(vectors().join("corruption-matrix.json")).expect("matrix");
    serde_json::from_slice(&text).expect("JSON")
}

fn damaged(case: &Value) -> Store {
    let on = case["case"] == "digest-toggle-on";
    let mut store = directory(if on { "v395-digest-disabled" } else { "v395-standalone" });
    for op in case["ops"].as_array().expect("operations") {
        let file = op["file"].as_str().expect("file");
        let dir = if file.starts_with("log") { Dir::Log } else { Dir::Data };
        let n = |key: &str| op[key].as_u64().unwrap_or_else(|| panic!("{key} of {op}")) as usize;
        match op["op"].as_str().expect("operation") {
            "xor" => store.edit(dir, file, |b| b[n("offset")] ^= n("mask") as u8),
            "zero" => store.edit(dir, file, |b| b[n("offset")..n("offset") + n("length")].fill(0)),
            "truncate" => store.edit(dir, file, |b| b.truncate(n("length"))),
            "cut" => store.edit(dir, file, |b| drop(b.drain(n("offset")..n("offset") + n("length")))),
            "insert_copy" => store.edit(dir, file, |b| {
                let copy = b[n("from")..n("from") + n("length")].to_vec();
                let rest = b.split_off(n("offset"));
                b.extend(copy);
                b.extend(rest);
            }),
            "delete" => store.remove(dir, file),
            other => panic!("unknown operation {other}"),
        }
    }
    store
}

#[test]
fn every_corruption_case_is_recovered_safely() {
    let cases = cases();
    assert_eq!(cases.len(), EXPECTED.len());
    for case in &cases {
        let name = case["case"].as_str().expect("case");
        let (_, health, last, snapshot) =
            EXPECTED.iter().find(|e| e.0 == name).expect("every case must have an entry in EXPECTED");
        let mut rig = Rig::recover(&config(), damaged(case));
        let r = rig.recovered();
        assert_eq!((r.health, r.last_logged, r.snapshot), (*health, Zxid(*last), Zxid(*snapshot)), "{name}");
        let warned = rig.count(|e| matches!(e, DiskEvent::Warning(_))) > 0;
        assert!(warned || matches!(health, Health::Intact | Health::Empty), "{name}: a warning must be logged");
        assert_eq!(rig.memory.replay(), 0, "{name}: the loaded data must be a prefix of the history");
        if *last == 0x35 && name != "digest-toggle-on" {
            assert_eq!(rig.memory.tree.digest(), 0x11_5b78_fc81, "{name}");
        }
        // The next start must reach the same result.
        let again = Rig::recover(&config(), rig.store.clone());
        assert_eq!(again.recovered().health, *health, "{name}: after another start");
        assert_eq!(again.recovered().last_logged, r.last_logged, "{name}: after another start");
    }
}

#[test]
fn standalone_server_refuses_damage_and_reports_its_location() {
    for case in &cases() {
        let name = case["case"].as_str().expect("case");
        let health = EXPECTED.iter().find(|e| e.0 == name).expect("every case must have an entry in EXPECTED").1;
        let before = damaged(case);
        let rig = Rig::recover(&standalone(), before.clone());
        let text = rig.events.iter().find_map(|e| match e {
            DiskEvent::Error(text) => Some(text.clone()),
            _ => None,
        });
        assert_eq!(text.is_some(), health == Health::Damaged, "{name}: {:?}", rig.events);
        if let Some(text) = text {
            assert!(text.contains("members resolve"), "{name}: {text}");
            assert!(text.contains("log.") || text.contains("snapshot") || text.contains("ends at"), "{name}: {text}");
            assert_eq!(before.names(Dir::Log), rig.store.names(Dir::Log), "{name}: no log file may be removed");
            let (mut store, (file, content)) = (rig.store, resolution_file(Resolution::Keep));
            store.put(Dir::Side, file, &content);
            let mut accepted = Rig::recover(&standalone(), store);
            assert_eq!(accepted.memory.replay(), 0, "{name}: what is left must be a prefix of the history");
            assert_eq!(Rig::recover(&standalone(), accepted.store).recovered().health, Health::Intact, "{name}");
        }
    }
}

#[test]
fn torn_tail_is_truncated_before_the_next_append() {
    for case in cases().iter().filter(|c| c["case"].as_str().is_some_and(|n| n.starts_with("torn-tail"))) {
        let mut rig = Rig::recover(&config(), damaged(case));
        assert_eq!(rig.store.get(Dir::Log, "log.25").map(<[u8]>::len), Some(1549));
        rig.append(&[Zxid(0x35), Zxid(0x36)]);
        rig.settle().expect("no power loss is scheduled");
        let again = Rig::recover(&config(), rig.store);
        assert_eq!(again.recovered().last_logged, Zxid(0x36));
        assert_eq!(again.recovered().health, Health::Intact);
    }
}

#[cfg(feature = "mutants")]
#[test]
fn planted_bug_mistakes_corruption_for_the_end_of_the_log() {
    use quorate_core::mutant::{Mutants, Planted};
    let cases = cases();
    let case = cases.iter().find(|c| c["case"] == "flip-payload-mid").expect("the case");
    let cfg = quorate_core::config::PeerConfig { mutants: Mutants::planted(Planted::DamagedRecordEndsLog), ..config() };
    let r = Rig::recover(&cfg, damaged(case)).recovered();
    assert_eq!((r.health, r.last_logged), (Health::Intact, Zxid(0x2c)), "nine transactions are lost silently");
}
