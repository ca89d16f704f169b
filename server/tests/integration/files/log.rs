use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use quorate_core::wire::records::op;
use quorate_core::wire::txn::Txn;

use crate::files::fixtures::{ALICE, BOB, DataDir, Log, create, json_lines, quorate, snapshot, vectors};

#[test]
fn every_record_is_read_as_zookeeper_reads_it() {
    for name in ["v380-standalone", "v395-standalone", "v395-container-ttl-expiry", "v395-quorum-multi-epoch"] {
        let (dir, expected) = vectors(name);
        let (code, out, err) = quorate(&["log", &dir, "--json"]);
        assert_eq!((code, err.as_str()), (0, ""), "{name}");
        let files = expected["logs"].as_array().unwrap();
        let expected: Vec<_> = files.iter().flat_map(|file| file["txns"].as_array().unwrap()).collect();
        let lines = json_lines(&out);
        assert!(lines.len() > 9 && lines.len() == expected.len(), "{name}: {}", lines.len());
        for (line, expected) in lines.iter().zip(expected) {
            for key in ["zxid", "session", "cxid", "digest"] {
                assert_eq!(line[key], expected[key], "{name}: {key} of {line}");
            }
            assert!(line["undecodable"].is_null(), "{line}");
        }
    }
}

/// The fields, their order and their names follow the output of ZooKeeper 3.9.5's TxnLogToolkit for the same
/// transactions.
#[test]
fn text_output_follows_txn_log_toolkit() {
    let scratch = DataDir::new("lines");
    let log = Log::from(0x1_0000_0001)
        .txn(ALICE, op::CREATE_SESSION, &Txn::CreateSession { timeout: 9000 })
        .create(ALICE, "/app", b"", false)
        .set(ALICE, "/app", b"hello", 1)
        .create(BOB, "/app/eph2", b"", true)
        .close(BOB, &["/app/eph2"]);
    let file = scratch.write("log.100000001", &log.bytes);
    let (code, out, _) = quorate(&["log", &file]);
    assert_eq!(code, 0);
    let lines = "\
2026-11-21T02:38:41.000Z session 0x100001a31ae0000 cxid 0x7 zxid 0x100000001 createSession timeout=9000
2026-11-21T02:38:42.000Z session 0x100001a31ae0000 cxid 0x7 zxid 0x100000002 create /app \"\"
2026-11-21T02:38:43.000Z session 0x100001a31ae0000 cxid 0x7 zxid 0x100000003 setData /app \"hello\" version=1
2026-11-21T02:38:44.000Z session 0x300001a31ca0000 cxid 0x7 zxid 0x100000004 create /app/eph2 \"\" ephemeral
2026-11-21T02:38:45.000Z session 0x300001a31ca0000 cxid 0x7 zxid 0x100000005 closeSession /app/eph2
";
    assert_eq!(out, lines);
}

#[test]
fn filters() {
    let scratch = DataDir::new("filters");
    let first = Log::from(1)
        .create(ALICE, "/a", b"", false)
        .create(BOB, "/ab", b"", false)
        .multi(BOB, &[(op::CREATE, create("/c", b"", false)), (op::CREATE, create("/a/b", b"", false))]);
    scratch.write("log.1", &first.bytes);
    scratch.write("log.4", &Log::from(4).delete(ALICE, "/a/b").close(BOB, &["/x", "/a/c"]).bytes);
    let zxids = |arguments: &[&str]| -> String {
        let (code, out, err) = quorate(&[&["log", scratch.dir(), "--json"], arguments].concat());
        assert_eq!((code, err.as_str()), (0, ""));
        json_lines(&out).iter().map(|line| line["zxid"].as_str().unwrap().replace("0x", "")).collect()
    };
    assert_eq!(zxids(&[]), "12345");
    assert_eq!(zxids(&["--path", "/a"]), "1345");
    assert_eq!(zxids(&["--path", "/"]), "12345");
    assert_eq!(zxids(&["--path", "/a/b"]), "34");
    assert_eq!(zxids(&["--session", "0x300001a31ca0000"]), "235");
    assert_eq!(zxids(&["--from", "0x2", "--to", "4"]), "234");
    assert_eq!(zxids(&["--from", "4"]), "45");
    assert_eq!(zxids(&["--since", "2026-11-21T02:38:43Z"]), "345");
    assert_eq!(zxids(&["--since", "1s"]), "");
}

#[test]
fn control_characters_are_escaped() {
    let scratch = DataDir::new("terminal");
    let log = Log::from(1).create(ALICE, "/\u{1b}]0;x\u{7}\u{9b}2J\n", b"\x1b[2J\xc2\x9b", false);
    scratch.write("log.1", &log.bytes);
    for arguments in [&["log", scratch.dir()][..], &["log", scratch.dir(), "--json"]] {
        let (_, out, _) = quorate(arguments);
        assert_eq!(out.lines().count(), 1);
        assert!(out.trim_end().chars().all(|c| !c.is_control()), "{out:?}");
    }
}

fn verdict(target: &str) -> (i32, serde_json::Value) {
    let (code, out, _) = quorate(&["log", target, "--verify", "--json"]);
    (code, json_lines(&out).remove(0))
}

#[test]
fn corruption_is_distinguished_from_a_torn_tail() {
    let scratch = DataDir::new("damage");
    let log = Log::from(1).up_to(9);
    let next = Log::from(10).up_to(19);
    let last = *next.starts.last().unwrap();
    scratch.write("log.1", &log.bytes);

    // A partial record, followed by zeros as in ZooKeeper's preallocated logs.
    let mut torn = next.bytes[..last + 30].to_vec();
    torn.resize(torn.len() + 5000, 0);
    scratch.write("log.a", &torn);
    let (code, report) = verdict(scratch.dir());
    assert_eq!((code, &report["verdict"], &report["last_zxid"]), (0, &"torn".into(), &"0x12".into()), "{report}");
    assert_eq!(report["offset"], last);
    assert!(report["server"].as_str().unwrap().contains("it was never acknowledged"), "{report}");
    let (code, out, err) = quorate(&["log", scratch.dir()]);
    assert_eq!((code, out.lines().count()), (0, 18));
    assert!(err.contains(&format!("at byte {last}, after 0x12")), "{err}");

    // A flipped bit in the middle of the log. The later records are printed, and the gap is reported.
    let (flipped, mut bytes) = (next.starts[3], next.bytes.clone());
    bytes[flipped + 40] ^= 1;
    scratch.write("log.a", &bytes);
    let (code, report) = verdict(scratch.dir());
    assert_eq!((code, &report["verdict"], &report["last_zxid"]), (1, &"damaged".into(), &"0xc".into()), "{report}");
    assert_eq!(report["offset"], flipped);
    assert!(report["server"].as_str().unwrap().contains("a standalone server would not serve"), "{report}");
    let (code, out, err) = quorate(&["log", scratch.dir()]);
    assert_eq!((code, out.lines().count()), (1, 18));
    assert!(err.contains("the log resumes with 0xe"), "{err}");

    // A partial record before a newer log is corruption, because the record had been durable.
    scratch.write("log.1", &log.bytes[..log.bytes.len() - 5]);
    scratch.write("log.a", &next.bytes);
    let file = scratch.path("log.1");
    let (code, report) = verdict(file.to_str().unwrap());
    assert_eq!((code, &report["verdict"], &report["last_zxid"]), (1, &"damaged".into(), &"0x8".into()), "{report}");
    assert!(report["server"].as_str().unwrap().contains("a standalone server would not serve"), "{report}");

    // A server never reads corruption that precedes its newest snapshot.
    scratch.write("snapshot.9", &snapshot(9, &[("/a", b"v", 9)]));
    let (code, report) = verdict(scratch.dir());
    assert_eq!(code, 1);
    assert!(report["server"].as_str().unwrap().starts_with("would start from snapshot 0x9"), "{report}");
}

#[test]
fn gap_is_corruption_unless_a_snapshot_covers_it() {
    let scratch = DataDir::new("gap");
    scratch.write("log.1", &Log::from(1).up_to(5).bytes);
    scratch.write("log.9", &Log::from(9).up_to(12).bytes);
    let (code, report) = verdict(scratch.dir());
    assert_eq!((code, &report["last_zxid"]), (1, &"0x5".into()), "{report}");
    assert!(report["what"].as_str().unwrap().contains("the records between them are missing"), "{report}");
    // The leader sent this snapshot, and the log continues after it.
    scratch.write("snapshot.8", &snapshot(8, &[]));
    let (code, report) = verdict(scratch.dir());
    assert_eq!((code, &report["verdict"], &report["last_zxid"]), (0, &"whole".into(), &"0xc".into()), "{report}");
    assert_eq!(report["files"][1]["transactions"], 4);
}

#[test]
fn compressed_or_renamed_log_is_damage() {
    let newest = Log::from(10).up_to(19).bytes;
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    packed.write_all(&newest).unwrap();
    let packed = packed.finish().unwrap();
    for (name, bytes) in [("log.a", &packed), ("log.a.gz", &packed), ("log.a.bak", &newest)] {
        let scratch = DataDir::new("foreign");
        scratch.write("log.1", &Log::from(1).up_to(9).bytes);
        scratch.write("snapshot.9", &snapshot(9, &[]));
        let file = scratch.write(name, bytes);
        let (code, report) = verdict(scratch.dir());
        assert_eq!((code, &report["verdict"], &report["file"]), (1, &"damaged".into(), &file.clone().into()));
        assert!(report["server"].as_str().unwrap().contains("a standalone server would not serve"), "{report}");
        assert_eq!(quorate(&["snapshot", scratch.dir()]).0, 1, "{name}");
        // A file that is named is judged by its content.
        let expected = i32::from(*bytes == packed);
        assert_eq!((verdict(&file).0, quorate(&["log", &file]).0), (expected, expected), "{name}");
    }
}

#[test]
fn copy_next_to_its_original_is_only_reported() {
    let scratch = DataDir::new("copy");
    scratch.write("log.1", &Log::from(1).up_to(9).bytes);
    scratch.write("log.1.gz", b"\x1f\x8b");
    let (code, _, err) = quorate(&["log", scratch.dir(), "--verify"]);
    assert!(code == 0 && err.contains("log.1.gz: the name has an unknown suffix"), "{code} {err}");
}

#[test]
fn unreadable_snapshot_is_damage_unless_the_log_covers_it() {
    for name in ["snapshot.c", "snapshot.c.xz"] {
        let scratch = DataDir::new("snapshot");
        scratch.write("snapshot.0", &snapshot(0, &[]));
        scratch.write(name, b"ZKSN");
        for (last, expected) in [(9, 1), (12, 0)] {
            scratch.write("log.1", &Log::from(1).up_to(last).bytes);
            let (code, out, err) = quorate(&["log", scratch.dir(), "--verify"]);
            assert!(code == expected && err.contains(name), "{code} {out} {err}");
        }
    }
}

/// The stray log is of another ensemble, with zxids far beyond every snapshot's.
#[test]
fn prediction_starts_from_the_snapshot_that_a_server_loads() {
    let scratch = DataDir::new("stray");
    scratch.write("log.1", &Log::from(1).up_to(5).bytes);
    scratch.write("log.3", &Log::from(0x3_0000_0001).up_to(0x3_0000_0004).bytes);
    scratch.write("log.6", &Log::from(6).up_to(12).bytes);
    scratch.write("snapshot.7", &snapshot(7, &[]));
    scratch.write("snapshot.c", b"ZKSN");
    let server = || verdict(scratch.dir()).1["server"].as_str().unwrap().to_owned();
    assert!(server().starts_with("would start from snapshot 0x7"), "{}", server());
    scratch.write("snapshot.7", b"ZKSN");
    assert!(server().contains("a standalone server would not serve"), "{}", server());
}

#[test]
fn format_1_samples_are_intact() {
    for name in ["alone", "member"] {
        let dir = format!("{}/tests/data/format-1/{name}", env!("CARGO_MANIFEST_DIR"));
        let (code, report) = verdict(&dir);
        assert_eq!((code, &report["verdict"]), (0, &"whole".into()), "{report}");
        assert_eq!(quorate(&["snapshot", &dir, "--verify"]).0, 0);
    }
}

/// The writer appends each record in two halves, so the reader may see a partial record.
#[test]
fn log_being_written_is_not_reported_as_corrupt() {
    let scratch = DataDir::new("written");
    let log = Log::from(1).up_to(4000);
    let file = scratch.write("log.1", &log.bytes[..log.starts[1]]);
    let ended = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut out = OpenOptions::new().append(true).open(&file).unwrap();
            for record in log.starts[1..].windows(2) {
                let half = record[0] + 20;
                out.write_all(&log.bytes[record[0]..half]).unwrap();
                out.write_all(&log.bytes[half..record[1]]).unwrap();
                if ended.load(Ordering::Relaxed) {
                    break;
                }
            }
        });
        for _ in 0..5 {
            let (code, report) = verdict(scratch.dir());
            assert_eq!(code, 0, "{report}");
            assert_eq!(quorate(&["log", scratch.dir(), "--path", "/none"]).0, 0);
        }
        ended.store(true, Ordering::Relaxed);
    });
}

#[test]
fn cut() {
    let scratch = DataDir::new("cut");
    let log = Log::from(1).up_to(9);
    let file = scratch.write("log.1", &log.bytes);
    let new = scratch.path("new");
    let new = new.to_str().unwrap();
    let (code, out, _) = quorate(&["log", "cut", &file, "--after", "0x6", "-o", new]);
    assert_eq!(code, 0, "{out}");
    assert!(out.contains("6 transactions, up to 0x6"), "{out}");
    assert!(out.contains("lost: 3 transactions, 0x7 (2026-11-21T02:38:47.000Z) to 0x9"), "{out}");
    assert_eq!(fs::read(new).unwrap(), log.bytes[..log.starts[6]]);
    assert_eq!(fs::read(&file).unwrap(), log.bytes, "the original log must be unchanged");

    // An existing output file is not overwritten, and in-place truncation needs an explicit flag.
    let (code, _, err) = quorate(&["log", "cut", &file, "--after", "1", "-o", new]);
    assert!(code == 2 && err.contains("exists"), "{err}");
    assert_eq!(quorate(&["log", "cut", &file, "--after", "1"]).0, 2);

    scratch.write("log.a", &Log::from(10).up_to(12).bytes);
    scratch.write("snapshot.9", &snapshot(9, &[]));
    let (code, out, _) = quorate(&["log", "cut", &file, "--after", "0x6", "--in-place", "--json"]);
    let report = json_lines(&out).remove(0);
    assert_eq!((code, &report["kept"], &report["lost"]), (0, &6.into(), &3.into()));
    let also: Vec<_> = report["also"].as_array().unwrap().iter().map(|file| file.as_str().unwrap()).collect();
    assert!(also.len() == 2 && also[0].ends_with("log.a") && also[1].ends_with("snapshot.9"), "{also:?}");
    assert_eq!(fs::read(&file).unwrap(), log.bytes[..log.starts[6]]);
}

#[test]
fn corrupt_log_is_truncated_at_the_corruption() {
    let scratch = DataDir::new("cut-damaged");
    let mut log = Log::from(1).up_to(9);
    log.bytes[log.starts[4] + 40] ^= 1;
    let file = scratch.write("log.1", &log.bytes);
    let new = scratch.path("new");
    let (code, out, _) = quorate(&["log", "cut", &file, "--after", "0x7", "-o", new.to_str().unwrap()]);
    assert_eq!(code, 1, "{out}");
    assert!(out.contains("up to 0x4") && out.contains("lost: 4 transactions, 0x6"), "{out}");
    assert_eq!(fs::read(new).unwrap(), log.bytes[..log.starts[4]]);
}

#[test]
fn in_place_truncation_removes_no_more_than_requested() {
    let (logs, data) = (DataDir::new("cut-more"), DataDir::new("cut-more-data"));
    let mut log = Log::from(0x1_0000_0001).up_to(0x1_0000_0009);
    log.bytes[log.starts[4] + 40] ^= 1;
    let file = logs.write("log.100000001", &log.bytes);
    let newer = data.write("snapshot.100000008", &snapshot(0x1_0000_0008, &[]));
    let cut = |after: &str| quorate(&["log", "cut", &file, "--after", after, "--in-place", "--data-dir", data.dir()]);
    let refused = |after: &str, why: &str| {
        let (code, _, err) = cut(after);
        assert!(code == 2 && err.contains(why), "{err}");
        assert_eq!(fs::read(&file).unwrap(), log.bytes);
    };
    refused("0x3", "would remove all of it");
    refused("1.7", "pass --after 0x100000004");
    if cfg!(target_os = "linux") {
        let _server = fs::File::open(&file).unwrap();
        refused("1.4", "stop the server first");
    }
    let (code, out, err) = cut("1.4");
    assert!(code == 0 && out.contains(&newer), "{out}{err}");
    assert_eq!(fs::read(&file).unwrap(), log.bytes[..log.starts[4]]);
}

#[test]
fn log_of_a_running_server_is_not_truncated() {
    let scratch = DataDir::new("claimed");
    let file = scratch.write("log.1", &Log::from(1).up_to(9).bytes);
    fs::create_dir_all(format!("{}/quorate", scratch.dir())).unwrap();
    let lock = fs::File::create(format!("{}/quorate/lock", scratch.dir())).unwrap();
    lock.lock().unwrap();
    let (code, _, err) = quorate(&["log", "cut", &file, "--after", "0x6", "--in-place"]);
    assert!(code == 2 && err.contains("is in use by another running server"), "{err}");
    assert_eq!(quorate(&["log", scratch.dir()]).0, 0, "reading takes no lock");
}

#[test]
fn errors_name_the_file_and_what_to_do() {
    let scratch = DataDir::new("errors");
    let snap = scratch.write("snapshot.1", &snapshot(1, &[]));
    for (arguments, text) in [
        (&["log", "no/such/log"][..], "no/such/log: No such file"),
        (&["log", scratch.dir()], "no transaction logs (log.ZXID) found in this directory"),
        (&["log", &snap], "see `quorate snapshot"),
        (&["log", &snap, "--from", "x"], "a zxid such as"),
        (&["log"], "Usage"),
        (&["history", "a", "--data-dir", "x"], "begins with /"),
    ] {
        let (code, _, err) = quorate(arguments);
        assert!(code == 2 && err.contains(text), "{arguments:?}: {err}");
    }
}
