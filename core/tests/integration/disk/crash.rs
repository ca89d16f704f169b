//! Crash tests: the power fails after each disk operation in turn, and all, none or various subsets of the unsynced
//! changes survive.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::config::PeerConfig;
use quorate_core::disk::{Disk, DiskEvent};
use quorate_core::event::{Dir, DiskOp, FileName, Health};
use quorate_core::ids::{Epoch, Zxid};

use crate::disk::harness::{PowerLoss, Rig, config, payload, with_history, z};
use crate::disk::store::Store;

/// What has been requested from the storage layer so far, and what it has reported.
#[derive(Clone, Default, Debug)]
struct Expected {
    /// Every appended record that is not known to have been truncated.
    appended: BTreeMap<Zxid, Bytes>,
    durable: Zxid,
    accepted: Epoch,
    current: Epoch,
    /// The records that were appended before a snapshot installation was requested.
    old: BTreeMap<Zxid, Bytes>,
    /// The target of a requested truncation. Later records may be gone.
    truncate: Option<Zxid>,
    /// The zxid of a snapshot that was sent to replace the history.
    incoming: Option<Zxid>,
    installed: Option<Zxid>,
    requested_accepted: Epoch,
    requested_current: Epoch,
    snapshots: Vec<Zxid>,
}

struct Script {
    rig: Rig,
    expected: Expected,
    seen: usize,
}

impl Script {
    fn new(cfg: &PeerConfig, budget: usize, bulk_first: bool) -> Self {
        let mut rig = Rig::new(cfg, Store::default());
        rig.budget = budget;
        rig.bulk_first = bulk_first;
        Self { rig, expected: Expected::default(), seen: 0 }
    }

    fn process_events(&mut self) {
        for event in &self.rig.events[self.seen..] {
            match event {
                DiskEvent::Durable(zxid) => {
                    assert!(*zxid > self.expected.durable, "the durable zxid must increase");
                    self.expected.durable = *zxid;
                }
                DiskEvent::AcceptedDurable(e) => self.expected.accepted = *e,
                DiskEvent::CurrentDurable(e) => self.expected.current = *e,
                DiskEvent::Truncated { ok } => {
                    assert!(ok);
                    let to = self.expected.truncate.take().expect("a truncation must have been requested");
                    self.expected.appended.retain(|z, _| *z <= to);
                }
                DiskEvent::Installed(zxid) => {
                    self.expected.installed = Some(*zxid);
                    self.expected.durable = *zxid;
                }
                DiskEvent::SnapshotDone { zxid, .. } => self.expected.snapshots.push(*zxid),
                DiskEvent::Fatal(halt) => panic!("{halt:?}"),
                _ => {}
            }
        }
        self.seen = self.rig.events.len();
    }

    fn settle(&mut self) -> Result<(), PowerLoss> {
        loop {
            let more = self.rig.step();
            self.process_events();
            if !more? {
                return Ok(());
            }
        }
    }

    fn steps(&mut self, n: usize) -> Result<(), PowerLoss> {
        for _ in 0..n {
            let more = self.rig.step();
            self.process_events();
            more?;
        }
        Ok(())
    }

    fn append(&mut self, zxids: &[Zxid]) {
        for zxid in zxids {
            self.expected.appended.insert(*zxid, payload(*zxid));
        }
        // Advance the clock so that the watermark is written and synced after every append.
        self.rig.now.mono_ms += 1100;
        self.rig.append(zxids);
    }

    /// Installs a snapshot of a different history that ends at `zxid`. Later appends follow that snapshot.
    fn install(&mut self, zxid: Zxid) {
        self.expected.incoming = Some(zxid);
        self.expected.old = std::mem::take(&mut self.expected.appended);
        self.rig.incoming(zxid);
    }

    fn accept(&mut self, epoch: Epoch) {
        self.expected.requested_accepted = epoch;
        self.rig.call(|d, out| d.write_accepted(epoch, out));
    }

    fn current(&mut self, epoch: Epoch) {
        self.expected.requested_current = epoch;
        self.rig.call(|d, out| d.write_current(epoch, out));
    }

    fn truncate(&mut self, to: Zxid) {
        self.expected.truncate = Some(to);
        self.expected.durable = self.expected.durable.min(to);
        self.rig.call(|d, out| d.truncate(to, out));
    }
}

/// A full scenario: first start, epoch updates, group commits, a snapshot with a log roll, a truncation across files, a
/// snapshot from a leader, and more writes.
fn scenario(s: &mut Script) -> Result<(), PowerLoss> {
    s.rig.call(Disk::start);
    s.settle()?;
    s.rig.snapshot(z(0, 0));
    s.accept(1);
    s.settle()?;
    s.current(1);
    s.settle()?;
    s.append(&[z(1, 1), z(1, 2)]);
    s.steps(2)?;
    s.append(&[z(1, 3)]);
    s.append(&[z(1, 4), z(1, 5)]);
    s.settle()?;
    s.rig.now.mono_ms += 2000;
    s.rig.snapshot(z(1, 4));
    s.append(&[z(1, 6)]);
    s.steps(3)?;
    s.append(&[z(1, 7), z(1, 8)]);
    s.settle()?;
    s.truncate(z(1, 4));
    s.settle()?;
    s.accept(2);
    s.settle()?;
    s.rig.call(|d, out| d.write_intent(2, out));
    s.settle()?;
    s.append(&[z(2, 1), z(2, 2)]);
    s.settle()?;
    s.current(2);
    s.settle()?;
    s.accept(4);
    s.rig.call(|d, out| d.write_intent(4, out));
    s.settle()?;
    s.install(z(4, 3));
    s.settle()?;
    s.append(&[z(4, 4)]);
    s.append(&[z(4, 5)]);
    s.settle()?;
    s.current(4);
    s.settle()?;
    s.rig.call(|d, _| d.synchronised());
    s.append(&[z(4, 6)]);
    s.settle()
}

/// A scenario in which the leader's history is shorter than the local one, so the log's tail and a newer snapshot must
/// be removed.
fn shortened(s: &mut Script) -> Result<(), PowerLoss> {
    s.rig.call(Disk::start);
    s.settle()?;
    s.rig.snapshot(z(0, 0));
    s.accept(1);
    s.current(1);
    s.settle()?;
    for c in 1..=6 {
        s.append(&[z(1, c)]);
        s.settle()?;
    }
    s.rig.snapshot(z(1, 5));
    s.settle()?;
    s.append(&[z(1, 7)]);
    s.settle()?;
    s.install(z(1, 4));
    s.settle()?;
    s.append(&[z(1, 5), z(1, 6)]);
    s.settle()?;
    s.truncate(z(1, 5));
    s.settle()
}

/// A scenario in which syncs are interrupted after the log has reached the new epoch. The log depends on the intent
/// file until a sync completes.
fn interrupted(s: &mut Script) -> Result<(), PowerLoss> {
    s.rig.call(Disk::start);
    s.settle()?;
    s.rig.snapshot(z(0, 0));
    s.current(1);
    s.settle()?;
    s.append(&[z(1, 1)]);
    s.settle()?;
    s.accept(2);
    s.rig.call(|d, out| d.write_intent(2, out));
    s.settle()?;
    s.append(&[z(2, 1)]);
    s.settle()?;
    s.accept(4);
    s.rig.call(|d, out| d.write_intent(3, out));
    s.settle()?;
    s.append(&[z(3, 1), z(3, 2)]);
    s.settle()?;
    // The next leader does not have epoch 3, and its snapshot has not arrived yet.
    s.accept(5);
    s.rig.call(|d, out| d.write_intent(2, out));
    s.settle()?;
    s.install(z(2, 3));
    s.settle()?;
    s.current(5);
    s.settle()?;
    s.append(&[z(5, 1)]);
    s.settle()
}

/// A scenario in which the leader's snapshot is the server's first, because it could not write its own.
fn first_snapshot_from_the_leader(s: &mut Script) -> Result<(), PowerLoss> {
    s.rig.call(Disk::start);
    s.settle()?;
    s.accept(1);
    s.current(1);
    s.settle()?;
    s.append(&[z(1, 1), z(1, 2)]);
    s.settle()?;
    s.install(z(1, 5));
    s.settle()
}

/// Returns the survival patterns to try for `n` unsynced changes: every subset if `n` is small, otherwise all and none,
/// plus some random patterns.
fn choices(n: usize, seed: u64) -> Vec<Vec<u32>> {
    let mut all = Vec::new();
    if n <= 6 {
        for set in 0..1_u32 << n {
            all.push((0..n).map(|i| set >> i & 1).collect());
        }
    } else {
        all.push(vec![0; n]);
        all.push(vec![1; n]);
    }
    let mut x = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    for _ in 0..if n == 0 { 0 } else { 12 } {
        all.push(
            (0..n)
                .map(|_| {
                    x ^= x << 13;
                    x ^= x >> 7;
                    x ^= x << 17;
                    (x >> 33) as u32 % 4
                })
                .collect(),
        );
    }
    all
}

fn check_recovery(expected: &Expected, rig: &Rig, what: &str) {
    let r = rig.recovered();
    let context = || format!("{what}\n{expected:?}\n{:?}\n{:?}", rig.events, rig.store.names(Dir::Log));
    assert_ne!(r.health, Health::Damaged, "a power loss must not count as damage: {}", context());
    assert!(r.accepted >= expected.accepted, "a durable accepted epoch must survive: {}", context());
    assert!(
        r.accepted <= expected.requested_accepted.max(expected.requested_current),
        "the accepted epoch must have been requested: {}",
        context()
    );
    assert!(r.current >= expected.current && r.accepted >= r.current, "{}", context());
    assert!(r.last_logged.epoch() <= r.current, "the current epoch must cover the history: {}", context());
    let memory = &rig.memory;
    let fresh = expected.incoming.filter(|s| memory.base == *s);
    let history = if expected.incoming.is_some() && fresh.is_none() { &expected.old } else { &expected.appended };
    for (zxid, bytes) in &memory.records {
        assert_eq!(
            Some(bytes),
            history.get(zxid),
            "every record must belong to the expected history: {zxid} {}",
            context()
        );
    }
    if let Some(installed) = expected.installed {
        assert_eq!(fresh, Some(installed), "the installed snapshot must be loaded: {}", context());
    }
    // There must be no gaps: every appended record between the snapshot and the end is present.
    let between = history.keys().filter(|z| **z > memory.base && **z <= r.last_logged).count();
    assert_eq!(memory.records.len(), between, "the log must have no gaps: {}", context());
    if fresh.is_none() || expected.installed.is_some() {
        assert!(r.last_logged >= expected.durable, "no durable record may be lost: {}", context());
        let used = |s: &Zxid| memory.base >= *s || expected.truncate.is_some() || expected.installed.is_some();
        assert!(expected.snapshots.iter().all(used), "a finished snapshot must be used: {}", context());
    }
}

/// Checks that ZooKeeper would find the durable epochs in its own files.
fn check_epoch_files(expected: &Expected, store: &Store) {
    for (file, durable) in [("acceptedEpoch", expected.accepted), ("currentEpoch", expected.current)] {
        let text = store.get(Dir::Data, file).map(|b| String::from_utf8_lossy(b).parse::<Epoch>());
        assert!(durable == 0 || text.is_some_and(|t| t.is_ok_and(|e| e >= durable)), "{file} {durable}");
    }
}

/// Returns the sequence number of the newest valid watermark slot.
fn newest_mark(store: &Store) -> Option<i64> {
    const SLOT: usize = 512;
    let file = store.get(Dir::Side, "watermark")?;
    let slots = [0, SLOT].into_iter().filter_map(|at| file.get(at..at + 60));
    let valid = slots.filter(|slot| crc32fast::hash(&slot[..56]).to_be_bytes() == slot[56..]);
    valid.map(|slot| i64::from_be_bytes(slot[4..12].try_into().expect("eight bytes"))).max()
}

fn every_crash(
    cfg: &PeerConfig,
    bulk_first: bool,
    scenario: fn(&mut Script) -> Result<(), PowerLoss>,
) -> (usize, usize) {
    let mut full_run = Script::new(cfg, usize::MAX, bulk_first);
    scenario(&mut full_run).expect("no power loss is scheduled");
    let total = full_run.rig.done;
    let mut recoveries = 0;
    for budget in 0..=total {
        let mut s = Script::new(cfg, budget, bulk_first);
        assert_eq!(scenario(&mut s).is_err(), budget < total);
        let n = s.rig.store.unsynced();
        // The synced watermark slot must survive, whatever happens to the slot that is being written.
        let mark = newest_mark(&s.rig.store.crash(|| 0));
        for choice in choices(n, budget as u64) {
            let mut kept = choice.iter().copied();
            let store = s.rig.store.crash(|| kept.next().unwrap_or(0));
            check_epoch_files(&s.expected, &store);
            assert!(
                newest_mark(&store) >= mark,
                "after {budget} of {total}, kept {choice:?}: the synced watermark slot was lost"
            );
            let rig = Rig::recover(cfg, store);
            recoveries += 1;
            let what = format!("after {budget} of {total} operations, kept {choice:?}, last {:?}", s.rig.ops.last());
            check_recovery(&s.expected, &rig, &what);
            // The result of recovery must be durable, so cut the power again and lose everything unsynced.
            let again = Rig::recover(cfg, rig.store.crash(|| 0));
            check_recovery(&s.expected, &again, &format!("{what}, and again"));
            assert_eq!(rig.recovered().last_logged, again.recovered().last_logged, "{what}");
            assert_eq!(rig.recovered().health, again.recovered().health, "{what}");
        }
        // Only the process crashes, so its unsynced writes stay visible. Recovery must make whatever it reports
        // durable.
        let rig = Rig::recover(cfg, s.rig.store.clone());
        let again = Rig::recover(cfg, rig.store.crash(|| 0));
        check_recovery(&s.expected, &again, "after a restart and a power failure");
        assert_eq!(
            rig.recovered().last_logged,
            again.recovered().last_logged,
            "after {budget}: the zxid to vote with must be durable"
        );
    }
    (total, recoveries)
}

#[test]
fn power_loss_at_any_point_keeps_exactly_the_durable_data() {
    let (total, recoveries) = every_crash(&config(), false, scenario);
    assert!(total > 120 && recoveries > 1000, "{total} operations, {recoveries} recoveries");
}

#[test]
fn power_loss_is_safe_when_the_bulk_lane_runs_first() {
    let mut cfg = config();
    cfg.storage.prealloc_bytes = 0;
    cfg.storage.log_size_limit = 100;
    every_crash(&cfg, true, scenario);
}

#[test]
fn shorter_history_from_the_leader_replaces_a_longer_one() {
    let mut cfg = config();
    every_crash(&cfg, false, shortened);
    cfg.storage.log_size_limit = 100;
    every_crash(&cfg, true, shortened);
}

#[test]
fn sync_can_restart_after_an_interrupted_sync() {
    let mut cfg = config();
    every_crash(&cfg, false, interrupted);
    cfg.storage.log_size_limit = 100;
    every_crash(&cfg, true, interrupted);
}

#[test]
fn server_without_a_snapshot_survives_a_crash_during_an_installation() {
    for bulk_first in [false, true] {
        every_crash(&config(), bulk_first, first_snapshot_from_the_leader);
    }
}

#[test]
fn emptied_server_stays_damaged_after_a_crash_during_recovery() {
    let mut emptied = with_history(&config(), 3).store;
    for dir in [Dir::Data, Dir::Log] {
        for name in emptied.names(dir) {
            emptied.remove(dir, &name);
        }
    }
    for budget in 0..=Rig::recover(&config(), emptied.clone()).done {
        let mut rig = Rig::new(&config(), emptied.clone());
        rig.budget = budget;
        rig.call(Disk::start);
        _ = rig.settle();
        for choice in choices(rig.store.unsynced(), budget as u64) {
            let mut kept = choice.iter().copied();
            let r = Rig::recover(&config(), rig.store.crash(|| kept.next().unwrap_or(0))).recovered();
            assert_eq!((r.health, r.accepted), (Health::Damaged, 1), "after {:?}, kept {choice:?}", rig.ops.last());
        }
    }
}

/// Starts a server and gives it its first epoch.
fn started(s: &mut Script) -> Result<(), PowerLoss> {
    s.rig.call(Disk::start);
    s.settle()?;
    s.rig.snapshot(z(0, 0));
    s.settle()?;
    s.accept(1);
    s.current(1);
    s.settle()
}

/// A short scenario: a few writes, a truncation, and a new epoch.
fn short(s: &mut Script) -> Result<(), PowerLoss> {
    started(s)?;
    s.append(&[z(1, 1)]);
    s.steps(1)?;
    s.append(&[z(1, 2), z(1, 3)]);
    s.settle()?;
    s.append(&[z(1, 4)]);
    s.settle()?;
    s.truncate(z(1, 2));
    s.settle()?;
    s.accept(2);
    s.rig.call(|d, out| d.write_intent(2, out));
    s.settle()?;
    s.append(&[z(2, 1)]);
    s.settle()?;
    s.current(2);
    s.settle()
}

/// The sector size in bytes. It is smaller than a record, so that records are torn at many points.
const SECTOR: usize = 32;
/// The maximum number of unsynced changes at a time. The test tries every subset, so more would take too long.
const MAX_UNSYNCED: usize = 14;

/// Tries every subset of the unsynced sectors, length changes and directory operations, after each operation of a short
/// scenario.
#[test]
fn every_subset_of_unsynced_changes_recovers() {
    let mut recoveries = 0;
    for (prealloc, log_size) in [(0, 0), (0, 100), (256, 0)] {
        let mut cfg = config();
        (cfg.storage.prealloc_bytes, cfg.storage.log_size_limit) = (prealloc, log_size);
        let before = |scenario: fn(&mut Script) -> Result<(), PowerLoss>| {
            let mut s = Script::new(&cfg, usize::MAX, false);
            scenario(&mut s).expect("no power loss is scheduled");
            s.rig.done
        };
        let mut most = 0;
        for budget in before(started)..=before(short) {
            let mut s = Script::new(&cfg, budget, false);
            let _ = short(&mut s);
            let by_sector = s.rig.store.in_sectors(SECTOR);
            let n = by_sector.unsynced();
            most = most.max(n);
            assert!(n <= MAX_UNSYNCED, "{n} unsynced changes after {budget} operations: {:?}", s.rig.ops.last());
            for set in 0..1_u32 << n {
                let mut index = 0;
                let store = by_sector.crash(|| {
                    index += 1;
                    set >> (index - 1) & 1
                });
                check_epoch_files(&s.expected, &store);
                let rig = Rig::recover(&cfg, store);
                recoveries += 1;
                check_recovery(
                    &s.expected,
                    &rig,
                    &format!("after {budget} operations, subset {set:#b} of {n} changes"),
                );
            }
        }
        assert!(most >= 3, "there were at most {most} unsynced changes");
    }
    assert!(recoveries > 500, "{recoveries} recoveries");
}

/// Fails each fsync in turn, as in "fsyncgate": the unwritten pages then count as clean. The restarted process reads
/// them and its own fsync succeeds, but what it reports must still survive a later power loss.
fn every_failed_fsync(cfg: &PeerConfig, bulk_first: bool, scenario: fn(&mut Script) -> Result<(), PowerLoss>) -> usize {
    let mut full_run = Script::new(cfg, usize::MAX, bulk_first);
    scenario(&mut full_run).expect("no power loss is scheduled");
    let syncs = (0..full_run.rig.done).filter(|n| matches!(full_run.rig.ops[*n], DiskOp::Fsync(_)));
    let mut tails = 0;
    for n in syncs {
        let mut s = Script::new(cfg, usize::MAX, bulk_first);
        s.rig.failing_fsync = Some(n);
        assert!(scenario(&mut s).is_err());
        let what = format!("{:?}, operation {n}, failed", full_run.rig.ops[n]);
        let rig = Rig::recover(cfg, s.rig.store.clone());
        check_recovery(&s.expected, &rig, &what);
        tails += usize::from(rig.recovered().last_logged > s.expected.durable);
        let again = Rig::recover(cfg, rig.store.crash(|| 0));
        check_recovery(&s.expected, &again, &format!("{what}, then a power loss after the restart"));
        assert_eq!(
            rig.recovered().last_logged,
            again.recovered().last_logged,
            "{what}: the zxid to vote with must be durable"
        );
        assert_eq!(rig.recovered().health, again.recovered().health, "{what}");
    }
    tails
}

#[test]
fn data_read_after_a_failed_fsync_is_rewritten() {
    let mut cfg = config();
    assert!(every_failed_fsync(&cfg, false, scenario) > 3);
    cfg.storage.prealloc_bytes = 0;
    cfg.storage.log_size_limit = 100;
    assert!(every_failed_fsync(&cfg, true, scenario) > 3);
    assert!(every_failed_fsync(&cfg, true, shortened) > 3);
}

#[test]
fn newest_log_file_is_rewritten_without_a_watermark() {
    let cfg = config();
    let mut rig = Rig::recover(&cfg, Store::default());
    rig.snapshot(z(0, 0));
    rig.call(|d, out| d.write_current(1, out));
    rig.append(&[z(1, 1), z(1, 2)]);
    rig.settle().expect("no power loss is scheduled");
    rig.store.remove(Dir::Side, "watermark");
    let rewritten = |rig: &Rig| {
        let bytes = rig.ops.iter().map(|op| match op {
            DiskOp::WriteAt(name, 0, bytes) if name.dir == Dir::Log => bytes.len(),
            _ => 0,
        });
        bytes.sum::<usize>()
    };
    let again = Rig::recover(&cfg, rig.store.clone());
    assert_eq!(rewritten(&again), 16 + 2 * 13 + payload(z(1, 1)).len() + payload(z(1, 2)).len());
    // The first recovery wrote a watermark that covers the whole log.
    let third = Rig::recover(&cfg, again.store);
    assert_eq!(rewritten(&third), 0);
    assert_eq!(third.recovered().last_logged, z(1, 2));
}

#[test]
fn recovery_can_be_interrupted_at_any_point() {
    let cfg = config();
    // The crashes leave recovery with torn tails, epochs to raise and installations to complete.
    let mut full_run = Script::new(&cfg, usize::MAX, false);
    scenario(&mut full_run).expect("no power loss is scheduled");
    let total = full_run.rig.done;
    for budget in (0..total).step_by(3) {
        let mut s = Script::new(&cfg, budget, false);
        assert!(scenario(&mut s).is_err());
        let mut keep = 0_u32;
        let store = s.rig.store.crash(|| {
            keep += 1;
            keep * 7 % 4
        });
        for inner in 0..60 {
            let mut rig = Rig::new(&cfg, store.clone());
            rig.budget = inner;
            rig.call(Disk::start);
            let over = rig.settle().is_ok();
            let second = Rig::recover(&cfg, rig.store.crash(|| u32::from(inner % 2 == 0)));
            check_recovery(&s.expected, &second, &format!("after {budget}, recovery interrupted after {inner}"));
            if over {
                break;
            }
        }
    }
}

#[test]
fn leftover_temporary_files_are_removed() {
    let mut rig = Rig::recover(&config(), Store::default());
    rig.call(|d, out| {
        d.snapshot_begin(z(0, 0), 0, out);
        d.incoming_begin(z(5, 5), out);
    });
    rig.settle().expect("no power loss is scheduled");
    let store = rig.store.crash(|| 1);
    assert!(!store.names(Dir::Data).is_empty());
    let rig = Rig::recover(&config(), store);
    let left = rig.store.names(Dir::Data);
    assert!(left.iter().all(|n| !n.contains("snapshot")), "{left:?}");
    let _ = FileName::new(Dir::Data, "x");
}
