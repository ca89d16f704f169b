//! `quorate repair` on generated histories with generated damage.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use quorate_core::config::TtlForms;
use quorate_core::disk::{Mark, StateRecord};
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::tree::{Applied, DataTree};
use quorate_core::wire::records::op;
use quorate_core::wire::snapshot::FileEncoder;
use quorate_core::wire::txn::{Txn, TxnHeader, encode_record};
use quorate_core::wire::txnlog::{self, HEADER_LEN};
use quorate_inspect::Backup;
use quorate_inspect::interrupt_repair;
use serde_json::Value;

use super::contents;
use crate::files::fixtures::{ALICE, Log, START, create};
use crate::support::{TempDir, assert_error, assert_exit, json_lines, quorate, run_quorate};

/// The seeds, unless `REPAIR_SEEDS` has another range.
const SEEDS: &str = "0..40";

/// A linear congruential generator, whose high bits are random enough here.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % limit
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }
}

/// A transaction, as a log holds it.
#[derive(Clone)]
struct Record {
    zxid: Zxid,
    payload: Vec<u8>,
}

fn tree_after(history: &[Record]) -> DataTree {
    let mut tree = DataTree::new(0, TtlForms::Extended);
    history.iter().for_each(|record| _ = tree.replay(&record.payload, &mut Applied::default()).unwrap());
    tree
}

/// Appends a transaction. Unless it `must_show`, it may be one that leaves the tree digest as it is.
fn append(history: &mut Vec<Record>, zxid: Zxid, must_show: bool, random: &mut Random) {
    let (path, data) = (format!("/{zxid}"), vec![b'v'; random.below(100)]);
    let (kind, txn) = if must_show || random.one_in(2) {
        (op::CREATE, create(&path, &data, false))
    } else {
        (op::CREATE_SESSION, Txn::CreateSession { timeout: 1000 })
    };
    let header = TxnHeader { session: SessionId(zxid.0), cxid: 1, zxid, time: START, kind };
    let (mut tree, mut payload) = (tree_after(history), Vec::new());
    tree.apply(&header, &txn, &mut Applied::default());
    encode_record(&header, &txn, Some(tree.digest()), &mut payload);
    history.push(Record { zxid, payload });
}

fn last(history: &[Record]) -> Zxid {
    history.last().map_or(Zxid::ZERO, |record| record.zxid)
}

fn snapshot_of(history: &[Record]) -> Vec<u8> {
    let (mut tree, mut body, (mut encoder, header)) = (tree_after(history), Vec::new(), FileEncoder::new());
    tree.begin_walk();
    while !tree.walk(1 << 20, &mut body) {}
    encoder.body(&body);
    [&header[..], &body, &encoder.finish(last(history), Some(tree.digest()))].concat()
}

fn log_of(records: &[Record]) -> Vec<u8> {
    let mut bytes = txnlog::file_header().to_vec();
    records.iter().for_each(|record| _ = txnlog::encode(&record.payload, &mut bytes));
    bytes
}

/// Writes a file with an old time, because the readers wait for a server to finish a recent one.
fn write(path: PathBuf, bytes: &[u8]) {
    fs::write(&path, bytes).unwrap();
    File::open(path).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
}

/// The damaged directories of three servers.
struct Case {
    root: TempDir,
    random: Random,
    history: Vec<Record>,
    /// The epoch of the last leader, which may have proposed nothing.
    epoch: i64,
    /// Whether bytes can vanish without a trace. Only the tree digest shows that at the end of an epoch.
    can_vanish: bool,
    /// Whether the directories store an ensemble id, which ZooKeeper's do not. Only shared records relate those.
    has_id: bool,
    /// The records of which a server with the whole history has an intact copy.
    intact: Vec<Zxid>,
}

impl Case {
    fn new(seed: u64) -> Self {
        let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let (can_vanish, mut history, mut epoch) = (random.one_in(2), Vec::new(), 0);
        for _ in 0..=random.below(4) {
            epoch += 1 + random.below(2) as i64;
            let count = 1 + random.below(5) as u32;
            for counter in 1..=count {
                append(&mut history, Zxid::new(epoch, counter), can_vanish && counter == count, &mut random);
            }
        }
        epoch += i64::from(random.one_in(4));
        let mut case = Self {
            root: TempDir::new("generated"),
            random,
            history,
            epoch,
            can_vanish,
            has_id: !seed.is_multiple_of(3),
            intact: Vec::new(),
        };
        for dir in 0..3 {
            let is_whole = dir == 0 || !case.random.one_in(3);
            let shared = if is_whole { case.history.len() } else { 1 + case.random.below(case.history.len()) };
            let mut own = case.history[..shared].to_vec();
            // A server that stopped at the end of an epoch may have logged more than the next leader took over.
            if !is_whole && case.history.get(shared).map_or(epoch, |next| next.zxid.epoch()) > last(&own).epoch() {
                let mut tail = Random(seed ^ shared as u64);
                for _ in 0..case.random.below(4) {
                    let zxid = last(&own).next();
                    append(&mut own, zxid, false, &mut tail);
                }
            }
            case.write_server(&case.dirs()[dir], &own, shared, is_whole);
        }
        case
    }

    fn dirs(&self) -> Vec<PathBuf> {
        (0..3).map(|dir| self.root.join(dir.to_string())).collect()
    }

    /// Writes a server's files. The first `shared` of its records are in the true history.
    fn write_server(&mut self, dir: &Path, own: &[Record], shared: usize, is_whole: bool) {
        let (data, side) = (dir.join("version-2"), dir.join("quorate"));
        let epoch = if is_whole { self.epoch } else { last(own).epoch() };
        [&data, &side].iter().for_each(|dir| fs::create_dir_all(dir).unwrap());
        for length in 0..=own.len() {
            if length == 0 || self.random.one_in(10) {
                let mut bytes = snapshot_of(&own[..length]);
                if self.random.one_in(3) {
                    let at = self.random.below(bytes.len());
                    bytes[at] ^= 1;
                }
                write(data.join(format!("snapshot.{:x}", last(&own[..length]).0)), &bytes);
            }
        }
        let rolls: Vec<bool> =
            own.iter().map(|next| self.random.one_in(if next.zxid.counter() == 1 { 2 } else { 8 })).collect();
        let (mut rolls, mut mark) = (rolls.into_iter().skip(1), Mark::default());
        for records in own.chunk_by(|_, _| !rolls.next().unwrap()) {
            let (file, whole) = (records[0].zxid, log_of(records));
            let sum = txnlog::checksum(&records[records.len() - 1].payload);
            let committed = last(&own[..self.random.below(shared + 1)]);
            mark = Mark { file, zxid: last(records), offset: whole.len() as u64, sum, committed };
            let Some(mut bytes) = self.damage(whole.clone()) else { continue };
            for (at, record) in records.iter().enumerate().filter(|_| is_whole) {
                let range = log_of(&records[..at]).len()..log_of(&records[..=at]).len();
                self.intact.extend((bytes.get(range.clone()) == Some(&whole[range])).then_some(record.zxid));
            }
            bytes.resize(bytes.len() + 200 * self.random.below(2), 0);
            write(data.join(format!("log.{:x}", file.0)), &bytes);
        }
        if !contents(&data).keys().any(|file| is_log(file)) {
            // A directory without any log would have to be given by its zoo.cfg.
            write(data.join(format!("log.{:x}", mark.file.0)), b"");
        }
        let accepted = epoch + 10 * self.random.below(2) as i64;
        write(data.join("acceptedEpoch"), accepted.to_string().as_bytes());
        write(data.join("currentEpoch"), epoch.to_string().as_bytes());
        write(side.join("state"), &StateRecord::default().with_epochs(accepted, epoch).trusted().encode());
        write(side.join("watermark"), &mark.encode());
        if self.has_id {
            let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../core/tests/vectors/side-files");
            fs::copy(sample.join("lineage-provenance-1"), side.join("lineage-provenance")).unwrap();
        }
    }

    /// Returns what is left of a log.
    fn damage(&mut self, mut bytes: Vec<u8>) -> Option<Vec<u8>> {
        for _ in 0..self.random.below(2 + bytes.len() / 300) {
            let at = self.random.below(bytes.len().max(1));
            let end = bytes.len().min(at + self.random.below(300));
            match if self.can_vanish { self.random.below(8) } else { 7 } {
                0 => return None,
                1 => bytes.truncate(at),
                2 => bytes[at..end].fill(0),
                3 => bytes[at..end].fill_with(|| self.random.below(256) as u8),
                _ => bytes.get_mut(at).into_iter().for_each(|byte| *byte ^= 1 << self.random.below(8)),
            }
        }
        Some(bytes)
    }

    fn repair(&self, options: &[&str]) -> (i32, Value) {
        let output = quorate().args(["repair", "--json"]).args(options).args(self.dirs()).output().unwrap();
        (output.status.code().unwrap(), json_lines(&output.stdout).pop().unwrap_or_else(|| panic!("{output:?}")))
    }

    /// Returns the directories that a report calls damaged.
    fn damaged(&self, report: &Value) -> Vec<PathBuf> {
        let dirs = self.dirs().into_iter().zip(report["directories"].as_array().unwrap());
        dirs.filter(|(_, found)| !found["damage"].is_null()).map(|(dir, _)| dir).collect()
    }

    /// Returns whether a directory has exactly one snapshot of the true history, and the true log after it.
    fn is_exact(&self, dir: &Path) -> bool {
        let mut files = contents(&dir.join("version-2"));
        files.retain(|path, _| !path.to_string_lossy().ends_with("Epoch"));
        let files: Vec<Vec<u8>> = files.into_values().collect();
        (0..=self.history.len()).any(|base| {
            let log = Some(log_of(&self.history[base..])).filter(|log| log.len() > HEADER_LEN);
            files.split_last().is_some_and(|(_, logs)| logs == log.as_slice()) && self.is_whole(dir)
        })
    }

    fn is_whole(&self, dir: &Path) -> bool {
        let summary = |tree: DataTree| (tree.last_zxid(), tree.digest(), tree.sessions().len());
        let files: Vec<PathBuf> = contents(&dir.join("version-2")).into_keys().collect();
        // A snapshot without logs must be named itself.
        let path = if files.iter().any(|file| is_log(file)) { dir } else { &files[files.len() - 1] };
        let replay = |to| quorate_inspect::backup_tree(&Backup { path, log_dir: None, to });
        // Unlike a restore, a server accepts a torn log that its snapshot makes unnecessary.
        let tree = replay(None).or_else(|_| replay(Some(last(&self.history))));
        tree.map(summary) == Ok(summary(tree_after(&self.history)))
    }
}

fn is_log(file: &Path) -> bool {
    file.file_stem().is_some_and(|stem| stem == "log")
}

fn epoch_in(bytes: &[u8]) -> i64 {
    str::from_utf8(bytes).unwrap().parse().unwrap()
}

#[test]
fn every_repair_gives_the_original_history_and_every_refusal_changes_nothing() {
    let seeds = std::env::var("REPAIR_SEEDS").unwrap_or(SEEDS.to_owned());
    let [from, to]: [u64; 2] = <[&str; 2]>::from(seeds.split_once("..").unwrap()).map(|seed| seed.parse().unwrap());
    let (mut repaired, mut refused) = (0, 0);
    for seed in from..to {
        let case = Case::new(seed);
        let before = contents(&case.root);
        let (code, report) = case.repair(&[]);
        let after = contents(&case.root);
        if code != 0 {
            let is_recoverable =
                case.has_id && !case.can_vanish && case.history.iter().all(|record| case.intact.contains(&record.zxid));
            assert!(code == 1 && after == before && !is_recoverable, "seed {seed}: {report}");
            refused += 1;
            continue;
        }
        let damaged = case.damaged(&report);
        for dir in &damaged {
            assert!(case.is_exact(dir), "seed {seed}: {report}");
            let [accepted, current] = ["acceptedEpoch", "currentEpoch"].map(|name| dir.join("version-2").join(name));
            assert_eq!(epoch_in(&after[&current]), case.epoch, "seed {seed}");
            assert!(epoch_in(&after[&accepted]) >= epoch_in(&before[&accepted]), "seed {seed}");
        }
        for (path, bytes) in &before {
            let is_kept = |dir: &PathBuf| contents(&dir.join("quorate-kept")).values().any(|kept| kept == bytes);
            let dir = damaged.iter().find(|dir| path.starts_with(dir));
            assert!(after.get(path) == Some(bytes) || dir.is_some_and(is_kept), "seed {seed}: {}", path.display());
        }
        repaired += u64::from(!damaged.is_empty());
        check_interruption(seed, &report);
    }
    assert!(repaired >= (to - from) / 3 && refused >= (to - from) / 20, "{repaired} repaired, {refused} refused");
}

/// Interrupts the repair that gave this report, twice. Each directory must be damaged or whole, and end up whole.
fn check_interruption(seed: u64, report: &Value) {
    let mut case = Case::new(seed);
    let damaged = case.damaged(report);
    for _ in 0..2 {
        let changes = case.random.below(1 + 10 * damaged.len());
        if !interrupt_repair(&case.dirs(), changes) {
            break;
        }
        let (code, report) = case.repair(&["--dry-run"]);
        let is_safe = |dir: &PathBuf| case.damaged(&report).contains(dir) || case.is_whole(dir);
        assert!(code == 0 && damaged.iter().all(is_safe), "seed {seed}, {changes} changes: {report}");
    }
    let (code, report) = case.repair(&[]);
    assert!(code == 0 && damaged.iter().all(|dir| case.is_whole(dir)), "seed {seed}: {report}");
}

/// Writes a member of ZooKeeper that has this log, and returns its `dataDir`. The record at `corrupt` is damaged.
fn member(root: &TempDir, name: &str, mut log: Log, corrupt: Option<usize>) -> String {
    let data = root.join(name).join("version-2");
    fs::create_dir_all(&data).unwrap();
    corrupt.into_iter().for_each(|record| log.bytes[log.starts[record] + 20] ^= 1);
    write(data.join("log.1"), &log.bytes);
    write(data.join("snapshot.0"), &snapshot_of(&[]));
    ["acceptedEpoch", "currentEpoch"].iter().for_each(|name| write(data.join(name), b"0"));
    root.file(name)
}

#[test]
fn what_no_checksum_shows_is_refused() {
    let root = TempDir::new("refusals");
    let log = |value: &[u8]| Log::from(1).create(ALICE, "/a", value, false).up_to(4);
    let damaged = member(&root, "damaged", log(b"one"), Some(1));
    let repair = |other: &str| run_quorate(&["repair", "--dry-run", &damaged, other]);
    assert_exit(&repair(&member(&root, "same", log(b"one"), Some(2))), 0, "up to 0x4");
    assert_error(&repair(&member(&root, "fork", log(b"two"), None)), 1, "different transactions with the zxid 0x1");
    assert_error(&repair(&member(&root, "longer", log(b"one").up_to(5), Some(4))), 1, "has room for more");

    // A client can store a value that looks like the next record.
    let forged = &Log::from(6).delete(ALICE, "/a").bytes[HEADER_LEN..];
    let with_forged = || log(b"one").set(ALICE, "/a", forged, 5);
    let dirs = [("inside", 4), ("outside", 1)].map(|(name, record)| member(&root, name, with_forged(), Some(record)));
    assert_exit(&run_quorate(&["repair", "--dry-run", &dirs[0], &dirs[1]]), 0, "up to 0x5");

    // This server has begun to replace its damaged log, and no longer knows how long that was.
    let forgetful = member(&root, "forgetful", log(b"one").up_to(5), None);
    fs::create_dir(root.join("forgetful/quorate")).unwrap();
    write(root.join("forgetful/quorate/state"), &StateRecord::default().damaged().encode());
    assert_error(&repair(&forgetful), 1, "cannot tell where it ended");
}

/// Returns `history` with more transactions of a standalone server, up to this zxid. Each seed gives others.
fn continued(history: &[Record], end: i64, seed: u64) -> Vec<Record> {
    let (mut history, mut random) = (history.to_vec(), Random(seed));
    (last(&history).0 + 1..=end).for_each(|zxid| append(&mut history, Zxid(zxid), true, &mut random));
    history
}

/// Writes a standalone server that has a snapshot after `base` transactions, and a log without the first `purged`.
fn standalone(root: &TempDir, name: &str, history: &[Record], base: usize, purged: usize) -> String {
    let (data, side) = (root.join(name).join("version-2"), root.join(name).join("quorate"));
    [&data, &side].iter().for_each(|dir| fs::create_dir_all(dir).unwrap());
    write(data.join(format!("snapshot.{base:x}")), &snapshot_of(&history[..base]));
    let (log, file, zxid) = (log_of(&history[purged..]), Zxid(purged as i64 + 1), last(history));
    write(data.join(format!("log.{:x}", file.0)), &log);
    let sum = txnlog::checksum(&history[history.len() - 1].payload);
    write(side.join("watermark"), &Mark { file, zxid, offset: log.len() as u64, sum, committed: zxid }.encode());
    write(side.join("state"), &StateRecord::default().trusted().encode());
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../core/tests/vectors/side-files/lineage-provenance-1");
    fs::copy(sample, side.join("lineage-provenance")).unwrap();
    root.file(name)
}

fn cut_log(dir: &str, kept: &[Record]) {
    write(Path::new(dir).join("version-2/log.1"), &log_of(kept));
}

#[test]
fn a_standalone_server_takes_only_a_history_that_continues_its_own() {
    let common = continued(&[], 3, 1);
    let own = continued(&common, 8, 2);
    for (kept, purged, is_fork) in [0, 2, 6].into_iter().flat_map(|kept| {
        [0, 5, 12].into_iter().flat_map(move |purged| [false, true].map(|is_fork| (kept, purged, is_fork)))
    }) {
        let root = TempDir::new("fork");
        let server = standalone(&root, "server", &own, 0, 0);
        cut_log(&server, &own[..kept]);
        let copy = standalone(&root, "copy", &continued(if is_fork { &common } else { &own }, 14, 3), 12, purged);
        let output = run_quorate(&["repair", "--dry-run", &server, &copy]);
        let is_proved = !is_fork && purged < own.len();
        assert_eq!(output.status.code(), Some(i32::from(!is_proved)), "{kept} {purged} {is_fork}: {output:?}");
    }
}

#[test]
fn a_longer_copy_shows_what_a_server_without_a_watermark_has_lost() {
    let (root, history) = (TempDir::new("longer"), continued(&[], 8, 1));
    let (server, copy) = (standalone(&root, "server", &history[..5], 0, 0), standalone(&root, "copy", &history, 0, 0));
    assert_exit(&run_quorate(&["repair", &server, &copy]), 0, "nothing to repair");
    fs::remove_dir_all(root.join("server/quorate")).unwrap();
    assert_error(&run_quorate(&["repair", &server, &copy]), 1, "goes on to 0x8");
    assert_exit(&run_quorate(&["repair", &copy, &server]), 0, "nothing to repair");
}

#[test]
fn a_damaged_copy_that_is_given_with_from_is_only_read() {
    let (root, history) = (TempDir::new("from"), continued(&[], 8, 1));
    let [server, copy] = ["server", "copy"].map(|name| standalone(&root, name, &history, 0, 0));
    let log = |dir: &str| Path::new(dir).join("version-2/log.1");
    let mut bytes = fs::read(log(&server)).unwrap();
    bytes[HEADER_LEN + 20] ^= 1;
    write(log(&server), &bytes);
    cut_log(&copy, &history[..6]);
    let before = contents(Path::new(&copy));
    assert_exit(&run_quorate(&["repair", &server, "--from", &copy]), 0, "assembled the history up to 0x8");
    assert_exit(&run_quorate(&["repair", &server, "--from", &copy]), 0, "nothing to repair");
    assert!(contents(Path::new(&copy)) == before);
}
