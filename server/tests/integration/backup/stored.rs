//! The kept samples of backup format 1: intact, damaged, repaired and continued.

use std::fs;

use quorate_backup::{At, Source};
use quorate_core::backup::Checksum;
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::wire::records::op;
use quorate_core::wire::txn::{Txn, TxnHeader, encode_record};
use quorate_core::wire::txnlog;

use super::{assert_fails, back_up, has, offline, standalone, tree_at, verified_ranges};
use crate::http::process::Client;
use crate::support::{TempDir, quorate};

/// Two ranges from a standalone server: zxids 2 to 8 with snapshots at 2 and 6, and, after a purge, 11 to 12.
/// Its first two segments were moved to an index, which a writer does only when there are many.
const SAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors/backup-format-1");
const POINTS: [i64; 9] = [2, 3, 4, 5, 6, 7, 8, 11, 12];

fn copy_of_sample() -> TempDir {
    let dir = TempDir::new("sample");
    for file in fs::read_dir(SAMPLE).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), dir.join(file.file_name())).unwrap();
    }
    dir
}

fn value_at(backup: &str, zxid: i64) -> Result<String, quorate_backup::Error> {
    let tree = tree_at(backup, At::Zxid(Zxid(zxid)))?;
    Ok(String::from_utf8(tree.node("/app").unwrap().data().unwrap().to_vec()).unwrap())
}

fn verify(backup: &str) -> std::process::Command {
    let mut command = quorate();
    command.args(["backup", "verify", backup]);
    command
}

#[test]
fn format_1_opens_whole() {
    let ranges = verified_ranges(SAMPLE);
    assert_eq!((ranges.len(), &ranges[0]["snapshots"], &ranges[1]["snapshots"]), (2, &2.into(), &1.into()));
    // The value of /app is the zxid that wrote it.
    for zxid in POINTS {
        assert_eq!(value_at(SAMPLE, zxid).unwrap(), zxid.to_string());
    }
    assert_eq!(value_at(SAMPLE, 9).unwrap_err().nearest.unwrap().zxid, Zxid(8));
}

#[test]
fn format_1_opens_with_its_optional_fields() {
    let backup = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors/releases/backup-1-optional");
    assert_eq!((verified_ranges(backup).len(), value_at(backup, 4).unwrap()), (1, "third".to_owned()));
    assert_eq!(offline(&["list", backup])["ensemble_id"], "102b89762086015a");
}

#[test]
fn format_1_opens_with_two_entries_for_one_segment() {
    let backup = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors/releases/backup-1-split");
    assert_eq!(verified_ranges(backup).len(), 2);
    assert_eq!([2, 3, 5].map(|zxid| value_at(backup, zxid).unwrap()), ["2", "3", "5"]);
    assert_eq!(value_at(backup, 4).unwrap_err().nearest.unwrap().zxid, Zxid(3));
}

#[test]
fn every_kind_of_damage_to_every_file_is_found() {
    let names = fs::read_dir(SAMPLE).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    for name in names {
        let dir = copy_of_sample();
        let (file, backup) = (dir.join(&name), dir.file(""));
        let intact = fs::read(&file).unwrap();
        let mut flipped = intact.clone();
        flipped[intact.len() / 2] ^= 1;
        for damaged in [&flipped[..], &intact[..intact.len() - 1], b"", b"something else"] {
            fs::write(&file, damaged).unwrap();
            assert_fails(verify(&backup), 1, &name);
        }
        fs::remove_file(&file).unwrap();
        assert_fails(verify(&backup), 1, "missing");
    }
}

#[test]
fn damage_costs_only_the_points_that_need_the_file() {
    let dir = copy_of_sample();
    let backup = dir.file("");
    fs::remove_file(dir.join("snapshot.6")).unwrap();
    assert_eq!(value_at(&backup, 8).unwrap(), "8", "an older snapshot and the log replace it");
    fs::remove_file(dir.join("log.5")).unwrap();
    let error = value_at(&backup, 8).unwrap_err();
    assert!(error.to_string().contains("log.5: the file is missing; the nearest point that can be restored is 0x4 ("));
    assert_eq!((value_at(&backup, 4).unwrap(), value_at(&backup, 12).unwrap()), ("4".to_owned(), "12".to_owned()));
}

#[test]
fn a_later_format_is_named() {
    let dir = TempDir::new("later-format");
    fs::write(dir.join("manifest"), "quorate-backup 2 0\n{}\n").unwrap();
    assert!(Source::open(&dir.file("")).is_err_and(|error| error.message.contains("has format 2")));
}

#[test]
fn every_point_survives_the_loss_of_the_manifest_or_an_index() {
    for (name, content) in [("manifest", None), ("manifest", Some("something else")), ("index.6", None)] {
        let dir = copy_of_sample();
        let backup = dir.file("");
        content.map_or_else(|| fs::remove_file(dir.join(name)), |text| fs::write(dir.join(name), text)).unwrap();
        let assert_whole = || POINTS.iter().for_each(|zxid| assert_eq!(value_at(&backup, *zxid), Ok(zxid.to_string())));
        assert_whole();
        assert_eq!(offline(&["repair", &backup, "--dry-run"])["changed"], true);
        assert_fails(verify(&backup), 1, "quorate backup repair");
        assert_eq!(offline(&["repair", &backup])["changed"], true);
        assert_eq!((verified_ranges(&backup).len(), &offline(&["repair", &backup])["changed"]), (2, &false.into()));
        assert_whole();
        let mut kept = fs::read_dir(&*dir).unwrap().map(|file| fs::read(file.unwrap().path()).unwrap());
        assert!(content.is_none_or(|text| kept.any(|bytes| bytes == text.as_bytes())), "the damaged manifest is kept");
    }
}

#[test]
fn only_a_repair_lists_a_file_again_that_is_due_for_deletion() {
    let dir = copy_of_sample();
    let (backup, text) = (dir.file(""), fs::read_to_string(dir.join("manifest")).unwrap());
    // Retention has expired the first snapshot, and its deletion has not taken effect yet.
    let mut manifest: serde_json::Value = serde_json::from_str(text.split_once('\n').unwrap().1).unwrap();
    manifest["chains"][0]["snapshots"].as_array_mut().unwrap().remove(0);
    manifest["obsolete"] = ["snapshot.2"].into();
    let body = format!("{manifest}\n");
    let sum = Checksum::of(body.as_bytes()).file(String::new()).sha256;
    fs::write(dir.join("manifest"), format!("quorate-backup 1 {sum}\n{body}")).unwrap();
    fs::remove_file(dir.join("index.6")).unwrap();

    let listed = quorate().args(["backup", "list", &backup, "--json"]).output().unwrap();
    assert_eq!(crate::support::json_lines(&listed.stdout)[0]["ranges"][0]["first"]["zxid"], "0x6");
    assert_eq!(offline(&["repair", &backup])["ranges"][0]["first"]["zxid"], "0x2");
}

#[test]
fn a_repair_lists_what_is_left_of_a_truncated_segment() {
    let dir = copy_of_sample();
    let (backup, whole) = (dir.file(""), fs::read(dir.join("log.3")).unwrap());
    fs::write(dir.join("log.3"), &whole[..whole.len() - 5]).unwrap();
    assert_eq!(value_at(&backup, 3).unwrap(), "3");
    assert_eq!(value_at(&backup, 4).unwrap_err().nearest.unwrap().zxid, Zxid(3));
    assert!(offline(&["repair", &backup])["problems"][0].as_str().unwrap().starts_with("log.3: only its first"));
    let ends =
        |range: &serde_json::Value| format!("{} {}", range["first"]["zxid"], range["last"]["zxid"]).replace('"', "");
    assert_eq!(Vec::from_iter(verified_ranges(&backup).iter().map(ends)), ["0x2 0x3", "0x6 0x8", "0xb 0xc"]);

    fs::write(dir.join("log.3"), whole).unwrap();
    assert_eq!(offline(&["repair", &backup])["ranges"].as_array().unwrap().len(), 2, "no file was deleted");
}

#[test]
fn a_data_directory_is_not_repaired_into_a_backup() {
    let dir = copy_of_sample();
    ["manifest", "index.6"].iter().for_each(|name| fs::remove_file(dir.join(name)).unwrap());
    let mut repair = quorate();
    repair.args(["backup", "repair", &dir.file("")]);
    assert_fails(repair, 2, "backup.lock");
    assert!(!dir.join("backup.lock").exists());
}

#[test]
fn a_time_that_the_clock_passed_twice_is_refused_with_its_candidates() {
    let dir = TempDir::new("clock");
    let (backup, mut log) = (dir.file(""), txnlog::file_header().to_vec());
    // The minutes after 2020-01-01T00:00Z at which sessions were opened.
    for (zxid, minute) in (3..).zip([10, 20, 40, 15, 50]) {
        let (time, mut payload) = (1_577_836_800_000 + minute * 60_000, Vec::new());
        let header = TxnHeader { session: SessionId(zxid), cxid: 0, zxid: Zxid(zxid), time, kind: op::CREATE_SESSION };
        encode_record(&header, &Txn::CreateSession { timeout: 1 }, None, &mut payload);
        txnlog::encode(&payload, &mut log);
    }
    fs::copy(format!("{SAMPLE}/snapshot.2"), dir.join("snapshot.2")).unwrap();
    [("log.3", log), ("backup.lock", Vec::new())]
        .iter()
        .for_each(|(name, bytes)| fs::write(dir.join(name), bytes).unwrap());
    offline(&["repair", &backup]);
    let step = offline(&["list", &backup])["clock_steps"][0].clone();
    assert_eq!((&step["from"]["zxid"], &step["to"]["zxid"]), (&"0x5".into(), &"0x6".into()));

    let restore = |time: &str| {
        let mut command = quorate();
        command.args(["restore", "--from", &backup, "--path", "/app", "--data", "--at", time]).env("TZ", "UTC");
        command
    };
    assert_fails(restore("2020-01-01T00:30Z"), 1, "can stand for zxid 0x4 (2020-01-01 00:20:00");
    assert_fails(restore("2020-01-01T00:30Z"), 1, " or zxid 0x6 (");
    assert_fails(restore("2020-01-01T00:45Z"), 0, "up to zxid 0x6");
}

#[test]
fn a_backup_of_the_last_release_can_be_continued() {
    let (dir, release) =
        (TempDir::new("continued"), concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors/releases/e6cf843c"));
    for (from, to) in [("backup", "backup"), ("backed-up-data", "data1")] {
        let copied =
            std::process::Command::new("cp").arg("-r").arg(format!("{release}/{from}")).arg(dir.join(to)).status();
        assert!(copied.unwrap().success());
    }
    let (server, backup) = (standalone(&dir, 1, ""), dir.file("backup"));
    Client::connect(server.client).create("/new", b"", 0);
    assert_eq!(back_up(&server, &backup, &[])["gaps"], 0);
    assert!(verified_ranges(&backup).len() == 1 && has(&backup, "/new"));
    assert_eq!((value_at(&backup, 2).unwrap(), value_at(&backup, 3).unwrap()), ("first".into(), "second".into()));
    assert!(offline(&["list", &backup])["ensemble_id"].is_string());
}
