//! Tests which snapshots and logs a purge removes, and that it leaves those that are being read.

use quorate_core::disk::{Disk, DiskEvent, LogEnd};
use quorate_core::error::DiskError;
use quorate_core::event::{Dir, DiskOp, Health};

use crate::disk::harness::{Rig, body, config, with_history, z};
use crate::disk::readers::{read, read_snapshot, read_to_end};

#[test]
fn purge_keeps_three_valid_snapshots_and_their_logs() {
    let mut rig = with_history(&config(), 1);
    for c in 2..=6 {
        rig.snapshot(z(1, c - 1));
        rig.append(&[z(1, c)]);
        rig.settle().expect("no power loss is scheduled");
    }
    // After a restart the snapshots must be verified again. One of the newest three is corrupt.
    rig.store.edit(Dir::Data, "snapshot.100000004", |b| b[30] ^= 1);
    let mut rig = Rig::recover(&config(), rig.store);
    let (reader, _) = rig.call(|d, out| d.open_snapshot(out)).expect("a snapshot");
    rig.call(Disk::purge);
    rig.settle().expect("no power loss is scheduled");
    let snaps: Vec<String> = rig.store.names(Dir::Data).into_iter().filter(|n| n.starts_with("snapshot")).collect();
    assert_eq!(snaps, ["snapshot.100000002", "snapshot.100000003", "snapshot.100000004", "snapshot.100000005"]);
    assert_eq!(rig.store.names(Dir::Log).first().map(String::as_str), Some("log.100000003"));
    assert_eq!(read_snapshot(&mut rig, reader), Some(body(z(1, 5)).to_vec()));
    // Recovery from any retained snapshot must reach the end of the log.
    for bad in ["snapshot.100000005", "snapshot.100000003"] {
        rig.store.edit(Dir::Data, bad, |b| b[30] ^= 1);
        let r = Rig::recover(&config(), rig.store.clone()).recovered();
        assert_eq!((r.last_logged, r.health), (z(1, 6), Health::Intact), "without {bad}");
    }
}

/// A snapshot that starts while some records are logged but not applied needs the end of the previous log file.
#[test]
fn every_retained_snapshot_recovers_the_whole_log() {
    let mut rig = with_history(&config(), 2);
    for c in [3, 6, 9, 12, 15] {
        rig.append(&[z(1, c), z(1, c + 1), z(1, c + 2)]);
        rig.settle().expect("no power loss is scheduled");
        rig.snapshot(z(1, c));
        rig.settle().expect("no power loss is scheduled");
    }
    rig.call(Disk::purge);
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(rig.store.names(Dir::Log), ["log.100000009", "log.10000000c", "log.10000000f"]);
    let mut snaps: Vec<String> = rig.store.names(Dir::Data).into_iter().filter(|n| n.starts_with("snapshot")).collect();
    assert_eq!(snaps.len(), 3);
    while let Some(newest) = snaps.pop() {
        let r = Rig::recover(&config(), rig.store.clone()).recovered();
        assert_eq!((r.last_logged, r.health), (z(1, 17), Health::Intact), "from {newest}");
        rig.store.edit(Dir::Data, &newest, |b| b[30] ^= 1);
    }
}

/// The disk reports successful writes but later returns different data.
#[test]
fn purge_counts_only_snapshots_that_were_read_back() {
    let mut rig = with_history(&config(), 1);
    for c in 2..=6 {
        rig.snapshot(z(1, c - 1));
        rig.append(&[z(1, c)]);
        rig.settle().expect("no power loss is scheduled");
        if c > 3 {
            rig.store.edit(Dir::Data, &format!("snapshot.10000000{}", c - 1), |b| b[30] ^= 1);
        }
    }
    rig.call(Disk::purge);
    rig.settle().expect("no power loss is scheduled");
    let r = Rig::recover(&config(), rig.store).recovered();
    assert_eq!((r.last_logged, r.health), (z(1, 6), Health::Intact));
}

/// A server that restarts more often than the purge interval must still purge.
#[test]
fn purge_runs_at_startup() {
    let mut cfg = config();
    cfg.storage.purge_interval_ms = 24 * 3_600_000;
    let mut rig = with_history(&cfg, 1);
    for c in 2..=6 {
        rig.snapshot(z(1, c - 1));
        rig.append(&[z(1, c)]);
        rig.settle().expect("no power loss is scheduled");
    }
    let snapshots = |rig: &Rig| rig.store.names(Dir::Data).iter().filter(|n| n.starts_with("snapshot")).count();
    assert_eq!(snapshots(&rig), 6);
    let rig = Rig::recover(&cfg, rig.store);
    assert_eq!((snapshots(&rig), rig.recovered().last_logged), (3, z(1, 6)));
}

#[test]
fn files_being_read_are_not_purged() {
    let mut rig = with_history(&config(), 1);
    for c in 2..=6 {
        rig.snapshot(z(1, c - 1));
        rig.append(&[z(1, c)]);
        rig.settle().expect("no power loss is scheduled");
    }
    let reader = rig.call(|d, out| d.open_log(z(0, 0), out));
    rig.call(Disk::purge);
    rig.settle().expect("no power loss is scheduled");
    // The reader has already finished the first file.
    assert_eq!(rig.store.names(Dir::Log).first().map(String::as_str), Some("log.100000002"));
    rig.call(|d, _| d.close_reader(reader));
    rig.call(Disk::purge);
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(rig.store.names(Dir::Log).first().map(String::as_str), Some("log.100000004"));
    assert!(read(&mut rig, z(1, 1)).1 == LogEnd::Gap, "it was purged");
}

#[test]
fn purge_does_not_make_a_reader_take_a_new_epoch_for_a_gap() {
    let mut rig = with_history(&config(), 1);
    let all = [z(1, 1), z(1, 2), z(1, 3), z(2, 1), z(2, 2), z(2, 3), z(2, 4)];
    for pair in all.windows(2) {
        rig.snapshot(pair[0]);
        rig.append(&[pair[1]]);
        rig.settle().expect("no power loss is scheduled");
    }
    let reader = rig.call(|d, out| d.open_log(z(0, 0), out));
    rig.call(Disk::purge);
    rig.settle().expect("no power loss is scheduled");
    assert!(!rig.store.names(Dir::Data).contains(&"snapshot.100000003".to_owned()), "the purge must have run");
    assert_eq!(read_to_end(&mut rig, reader), (all.to_vec(), LogEnd::Last));
}

/// A learner that cannot decode a snapshot disconnects before the reader reaches the checksum at the end of the file.
#[test]
fn snapshot_abandoned_by_a_learner_is_verified_to_its_end() {
    for damaged in [false, true] {
        let mut cfg = config();
        cfg.storage.chunk_bytes = 20;
        let mut rig = with_history(&cfg, 3);
        rig.snapshot(z(1, 3));
        rig.settle().expect("no power loss is scheduled");
        if damaged {
            rig.store.edit(Dir::Data, "snapshot.100000003", |b| b[60] ^= 1);
        }
        let open = |rig: &mut Rig| rig.call(|d, out| d.open_snapshot(out)).expect("a snapshot");
        let (first, second) = (open(&mut rig).0, open(&mut rig).0);
        rig.events.clear();
        rig.call(|d, out| d.finish_snapshot(first, out));
        rig.call(|d, out| d.finish_snapshot(second, out));
        rig.settle().expect("no power loss is scheduled");
        let failed = rig.events.iter().filter(|e| matches!(e, DiskEvent::ReaderFailed { reader } if *reader == first));
        assert_eq!(
            (failed.count(), rig.events.len()),
            (usize::from(damaged), usize::from(damaged)),
            "{:?}",
            rig.events
        );
        assert_eq!(open(&mut rig).1 == z(1, 3), !damaged, "a corrupt snapshot must not be sent again");
    }
}

/// A learner that receives a snapshot needs the log after it next.
#[test]
fn log_after_a_snapshot_in_transfer_is_not_purged() {
    let mut rig = with_history(&config(), 1);
    rig.snapshot(z(1, 1));
    rig.settle().expect("no power loss is scheduled");
    let (reader, sent) = rig.call(|d, out| d.open_snapshot(out)).expect("a snapshot");
    for c in 2..=6 {
        rig.append(&[z(1, c)]);
        rig.settle().expect("no power loss is scheduled");
        rig.snapshot(z(1, c));
        rig.settle().expect("no power loss is scheduled");
    }
    rig.call(Disk::purge);
    rig.settle().expect("no power loss is scheduled");
    assert!(read(&mut rig, sent).1 != LogEnd::Gap, "the log after the snapshot must be kept");
    rig.call(|d, _| d.close_reader(reader));
    rig.call(Disk::purge);
    rig.settle().expect("no power loss is scheduled");
    assert!(read(&mut rig, sent).1 == LogEnd::Gap, "it was purged");
}

/// The next purge retries a failed removal, even if it has nothing else to remove.
#[test]
fn failed_removals_are_retried() {
    let mut rig = with_history(&config(), 1);
    for c in 2..=6 {
        rig.snapshot(z(1, c - 1));
        rig.append(&[z(1, c)]);
        rig.settle().expect("no power loss is scheduled");
    }
    let old = |rig: &Rig| {
        let names = rig.store.names(Dir::Log).into_iter().chain(rig.store.names(Dir::Data));
        names.filter(|n| ["log.100000001", "snapshot.100000001", "snapshot.100000002"].contains(&n.as_str())).count()
    };
    rig.fail = Some(|op| matches!(op, DiskOp::Unlink(_)).then(|| DiskError::Io("error 5".into())));
    for _ in 0..2 {
        rig.call(Disk::purge);
        rig.settle().expect("no power loss is scheduled");
        assert_eq!(old(&rig), 3);
    }
    rig.fail = None;
    rig.call(Disk::purge);
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(old(&rig), 0);
    rig.ops.clear();
    rig.call(Disk::purge);
    rig.settle().expect("no power loss is scheduled");
    assert!(!rig.ops.iter().any(|op| matches!(op, DiskOp::Unlink(_))), "nothing to retry: {:?}", rig.ops);
}
