//! Tests when recovery reports a disk as Intact, Empty, Doubtful or Damaged.

use crate::disk::harness::{Rig, config, fatal, obstacle, payload, standalone, with_history, z};
use crate::disk::store::Store;
use quorate_core::disk::{Disk, resolution_file};
use quorate_core::event::{Dir, Halt, Health, Resolution};
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::wire::txn::{Txn, TxnHeader, encode_record};
use quorate_core::wire::txnlog;

#[test]
fn unreadable_state_record_is_not_trusted() {
    for (config, health) in [(config(), Health::Damaged), (standalone(), Health::Intact)] {
        let mut rig = with_history(&config, 4);
        rig.store.edit(Dir::Side, "state", |b| b[9] ^= 1);
        let rig = Rig::recover(&config, rig.store);
        assert_eq!((rig.recovered().health, rig.recovered().last_logged), (health, z(1, 4)));
        let again = Rig::recover(&config, rig.store);
        assert_eq!(again.recovered().health, health, "the health must be persisted");
    }
    // After a downgrade the state record is intact, but its contents are unknown.
    let mut newer = with_history(&config(), 4).store;
    newer.edit(Dir::Side, "state", |b| {
        b[7] = 99;
        let end = b.len() - 4;
        let crc = crc32fast::hash(&b[..end]);
        b[end..].copy_from_slice(&crc.to_be_bytes());
    });
    assert_eq!(Rig::recover(&config(), newer).recovered().health, Health::Doubtful);
    let mut java = with_history(&config(), 4).store;
    java.remove(Dir::Side, "state");
    assert_eq!(
        Rig::recover(&config(), java).recovered().health,
        Health::Intact,
        "a ZooKeeper directory has no state record"
    );
}

#[test]
fn a_member_that_has_lost_its_watermark_is_doubtful() {
    let losses: [fn(&mut Store); 3] = [
        |store| store.remove(Dir::Side, "watermark"),
        |store| store.edit(Dir::Side, "watermark", Vec::clear),
        |store| store.edit(Dir::Side, "watermark", |bytes| bytes.fill(0)),
    ];
    for (config, health) in [(config(), Health::Doubtful), (standalone(), Health::Intact)] {
        for lose in losses {
            let mut store = with_history(&config, 4).store;
            lose(&mut store);
            let rig = Rig::recover(&config, store);
            assert_eq!((rig.recovered().health, rig.recovered().last_logged), (health, z(1, 4)));
            assert_eq!(Rig::recover(&config, rig.store).recovered().health, health, "the doubt must be persisted");
        }
    }
}

#[test]
fn corruption_is_damaged_below_the_watermark_and_doubtful_without_it() {
    let mut rig = with_history(&config(), 4);
    rig.now.mono_ms += 5000;
    rig.append(&[z(1, 5)]);
    rig.settle().expect("no power loss is scheduled");
    rig.call(|d, out| d.tick(quorate_core::ids::Now { mono_ms: 10_000, wall_ms: 0 }, out));
    rig.settle().expect("no power loss is scheduled");
    let at = |n: u32| 16 + (1..n).map(|c| payload(z(1, c)).len() + 13).sum::<usize>();
    let file = "log.100000001";
    // The watermark covers the last record, so its loss is damage even though it looks like a torn tail.
    let mut store = rig.store.clone();
    store.edit(Dir::Log, file, |b| b[at(5) + 20] ^= 1);
    let r = Rig::recover(&config(), store.clone()).recovered();
    assert_eq!((r.health, r.last_logged), (Health::Damaged, z(1, 4)));
    // Without a watermark, recovery cannot tell whether the record was durable.
    store.remove(Dir::Side, "watermark");
    let r = Rig::recover(&config(), store).recovered();
    assert_eq!((r.health, r.last_logged), (Health::Doubtful, z(1, 4)));
    // The log ends early, with no sign of corruption.
    let mut store = rig.store.clone();
    store.edit(Dir::Log, file, |b| b[at(4)..].fill(0));
    assert_eq!(Rig::recover(&config(), store).recovered().health, Health::Damaged);
    // A valid record has replaced the one that was written.
    let mut store = rig.store.clone();
    let header = TxnHeader { session: SessionId(9), cxid: 9, zxid: z(1, 5), time: 0, kind: 5 };
    let mut other = Vec::new();
    let data = z(1, 5).0.to_be_bytes().repeat(6);
    encode_record(&header, &Txn::SetData { path: "/a".into(), data: Some(&data), version: 1 }, None, &mut other);
    assert_eq!(other.len(), payload(z(1, 5)).len());
    let mut frame = Vec::new();
    txnlog::encode(&other, &mut frame);
    store.edit(Dir::Log, file, |b| b[at(5)..at(5) + frame.len()].copy_from_slice(&frame));
    assert_eq!(Rig::recover(&config(), store).recovered().health, Health::Damaged);
    // All log files are gone.
    let mut store = rig.store.clone();
    store.remove(Dir::Log, file);
    assert_eq!(Rig::recover(&config(), store).recovered().health, Health::Damaged);
    // ZooKeeper has run since and left a shorter log, so the watermark is ignored.
    let mut store = rig.store.clone();
    store.edit(Dir::Log, file, |b| b.truncate(at(4)));
    store.edit(Dir::Data, "currentEpoch", |b| *b = b"2".to_vec());
    store.edit(Dir::Data, "acceptedEpoch", |b| *b = b"2".to_vec());
    let rig = Rig::recover(&config(), store);
    assert_eq!((rig.recovered().health, rig.recovered().last_logged), (Health::Intact, z(1, 3)));
    assert_eq!(Rig::recover(&config(), rig.store).recovered().health, Health::Intact);
}

/// ZooKeeper writes acceptedEpoch before currentEpoch, and neither file has a checksum.
#[test]
fn one_newer_epoch_file_does_not_mean_that_zookeeper_ran() {
    let mut store = with_history(&config(), 5).store;
    store.edit(Dir::Data, "acceptedEpoch", |b| *b = b"3".to_vec());
    let rig = Rig::recover(&config(), store);
    let r = rig.recovered();
    assert_eq!((r.accepted, r.current, r.health), (3, 1, Health::Intact));
    // The state record now has the accepted epoch 3. A vote in epoch 3 would wrongly beat more complete histories.
    let mut store = rig.store.clone();
    store.edit(Dir::Data, "currentEpoch", |b| *b = b"3".to_vec());
    let r = Rig::recover(&config(), store).recovered();
    assert_eq!((r.accepted, r.current, r.health), (3, 1, Health::Damaged));
    // A higher acceptedEpoch alone says nothing about the log, so the watermark still applies.
    let mut store = with_history(&config(), 5).store;
    store.edit(Dir::Data, "acceptedEpoch", |b| *b = b"3".to_vec());
    store.remove(Dir::Log, "log.100000001");
    assert_eq!(Rig::recover(&config(), store).recovered().health, Health::Damaged);
}

/// A power loss, a full disk or a killed process can cut off the last record at any byte.
#[test]
fn partially_written_record_leaves_the_disk_intact() {
    let mut rig = with_history(&config(), 4);
    rig.now.mono_ms += 5000;
    rig.append(&[z(1, 5)]);
    rig.settle().expect("no power loss is scheduled");
    rig.call(|d, out| d.tick(quorate_core::ids::Now { mono_ms: 10_000, wall_ms: 0 }, out));
    rig.settle().expect("no power loss is scheduled");
    let end = 16 + (1..=5).map(|c| payload(z(1, c)).len() + 13).sum::<usize>();
    let mut record = Vec::new();
    txnlog::encode(&payload(z(1, 6)), &mut record);
    for cfg in [config(), standalone()] {
        for written in 0..record.len() {
            for padded in [false, true] {
                let mut store = rig.store.clone();
                store.edit(Dir::Log, "log.100000001", |b| {
                    b[end..end + written].copy_from_slice(&record[..written]);
                    b.truncate(if padded { b.len() } else { end + written });
                });
                let found = Rig::recover(&cfg, store).recovered();
                assert_eq!((found.health, found.last_logged), (Health::Intact, z(1, 5)), "{written} bytes, {padded}");
            }
        }
        // A complete but corrupt record may have been acknowledged.
        for bit in 0..record.len() * 8 {
            let mut store = rig.store.clone();
            store.edit(Dir::Log, "log.100000001", |b| {
                b[end..end + record.len()].copy_from_slice(&record);
                b[end + bit / 8] ^= 1 << (bit % 8);
            });
            let found = Rig::recover(&cfg, store).recovered();
            assert_eq!((found.health, found.last_logged), (Health::Doubtful, z(1, 5)), "bit {bit}");
        }
    }
}

#[test]
fn doubtful_state_lasts_until_a_leader_syncs_the_server() {
    let mut store = with_history(&config(), 3).store;
    store.remove(Dir::Side, "watermark");
    let len = store.get(Dir::Log, "log.100000001").expect("a log").iter().rposition(|b| *b != 0).expect("data");
    store.edit(Dir::Log, "log.100000001", |b| b[len - 3] ^= 1);
    let rig = Rig::recover(&config(), store);
    assert_eq!(rig.recovered().health, Health::Doubtful);
    let mut rig = Rig::recover(&config(), rig.store);
    assert_eq!(rig.recovered().health, Health::Doubtful);
    rig.append(&[z(1, 3)]);
    rig.settle().expect("no power loss is scheduled");
    rig.call(|d, _| d.synchronised());
    assert!(rig.disk.is_busy(), "the new trust level is being written");
    rig.settle().expect("no power loss is scheduled");
    assert!(!rig.disk.is_busy());
    assert_eq!(Rig::recover(&config(), rig.store).recovered().health, Health::Intact);
}

#[test]
fn empty_state_lasts_until_initialize_or_a_sync() {
    let mut rig = Rig::recover(&config(), Store::default());
    assert_eq!(rig.recovered().health, Health::Empty);
    assert!(rig.disk.is_first_start());
    rig.snapshot(z(0, 0));
    rig.settle().expect("no power loss is scheduled");
    assert!(!rig.disk.is_first_start());
    let mut again = Rig::recover(&config(), rig.store);
    assert_eq!(again.recovered().health, Health::Empty, "a snapshot of the empty tree must not change the health");
    again.call(|d, out| d.write_current(1, out));
    again.settle().expect("no power loss is scheduled");
    assert_eq!(again.disk.health(), Health::Intact);

    let mut initialised = Store::default();
    initialised.put(Dir::Base, "initialize", b"");
    let rig = Rig::recover(&config(), initialised);
    assert_eq!(rig.recovered().health, Health::Intact);
    assert!(rig.store.names(Dir::Base).is_empty(), "the initialize file must be removed");
    assert_eq!(Rig::recover(&config(), rig.store).recovered().health, Health::Intact);

    let mut strict = config();
    strict.storage.autocreate = false;
    assert_eq!(Rig::recover(&strict, Store::default()).recovered().health, Health::Damaged);
    strict.ensemble = None;
    assert!(matches!(fatal(&Rig::recover(&strict, Store::default())), Some(Halt::BadData(_))));
}

#[test]
fn observer_without_a_log_is_damaged_if_its_snapshot_is_lost() {
    let mut cfg = config();
    (cfg.storage.observer_sync, cfg.storage.snap_count, cfg.storage.small_snapshot) = (false, 2, u64::MAX);
    let mut rig = with_history(&cfg, 3);
    assert!(rig.disk.snapshot_due());
    rig.call(|d, out| d.write_accepted(2, out));
    rig.settle().expect("no power loss is scheduled");
    rig.call(|d, out| d.write_current(2, out));
    rig.settle().expect("no power loss is scheduled");
    rig.snapshot(z(2, 5));
    rig.settle().expect("no power loss is scheduled");
    assert!(!rig.disk.snapshot_due(), "the snapshot covers the whole log");

    // The snapshot is still needed if the observer starts keeping a log.
    cfg.storage.observer_sync = true;
    let mut rig = Rig::recover(&cfg, rig.store);
    assert_eq!((rig.recovered().health, rig.recovered().last_logged), (Health::Intact, z(2, 5)));
    rig.call(|d, out| d.write_accepted(3, out));
    rig.settle().expect("no power loss is scheduled");
    rig.call(|d, out| d.write_current(3, out));
    rig.settle().expect("no power loss is scheduled");
    rig.append(&[z(3, 1)]);
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(Rig::recover(&cfg, rig.store.clone()).recovered().health, Health::Intact);
    rig.store.remove(Dir::Data, "snapshot.200000005");
    assert_eq!(Rig::recover(&cfg, rig.store).recovered().health, Health::Damaged);
}

#[test]
fn zookeeper_directory_with_current_epoch_above_accepted_is_damaged() {
    let mut store = with_history(&config(), 3).store;
    for name in store.names(Dir::Side) {
        store.remove(Dir::Side, &name);
    }
    assert_eq!(Rig::recover(&config(), store.clone()).recovered().health, Health::Intact);
    store.put(Dir::Data, "currentEpoch", b"9");
    assert_eq!(Rig::recover(&standalone(), store.clone()).recovered().health, Health::Intact);
    for start in ["first", "second"] {
        let rig = Rig::recover(&config(), store);
        let r = rig.recovered();
        assert_eq!((r.health, r.accepted, r.current), (Health::Damaged, 9, 1), "{start} start");
        store = rig.store;
    }
}

#[test]
fn an_emptied_version_2_is_a_reset_only_with_the_file_initialize() {
    let mut store = with_history(&config(), 3).store;
    for name in store.names(Dir::Data) {
        store.remove(Dir::Data, &name);
    }
    let mut emptied = store.clone();
    emptied.remove(Dir::Log, "log.100000001");
    let mut rig = Rig::recover(&config(), emptied);
    assert_eq!(rig.recovered().health, Health::Damaged);
    rig.store.put(Dir::Base, "initialize", b"");
    for start in ["first", "second"] {
        rig = Rig::recover(&config(), rig.store);
        let r = rig.recovered();
        assert_eq!((r.health, r.last_logged, r.accepted, r.current), (Health::Intact, Zxid::ZERO, 1, 0), "{start}");
    }
    store.put(Dir::Base, "initialize", b"");
    // If the log remains, the missing snapshots count as damage and not as an emptied directory.
    assert_eq!(Rig::recover(&config(), store).recovered().health, Health::Damaged);
}

/// `version-2` is restored from a backup that is older than the state record and the watermark.
#[test]
fn an_older_version_2_is_damage_until_the_files_return_or_the_loss_is_accepted() {
    for cfg in [config(), standalone()] {
        let rig = with_history(&cfg, 3);
        let backup = rig.store.clone();
        let mut rig = Rig::recover(&cfg, rig.store);
        rig.append(&[z(1, 4), z(1, 5)]);
        for at in 3..=5 {
            rig.snapshot(z(1, at));
            rig.settle().expect("no power loss is scheduled");
        }
        rig.now.mono_ms += 5000;
        rig.append(&[z(1, 6)]);
        rig.settle().expect("no power loss is scheduled");
        rig.call(Disk::purge);
        rig.settle().expect("no power loss is scheduled");
        let mut store = backup;
        for name in ["state", "watermark"] {
            let bytes = rig.store.get(Dir::Side, name).expect("written").to_vec();
            store.edit(Dir::Side, name, |b| *b = bytes);
        }
        let mut store = Rig::recover(&cfg, store).store;
        let found = Rig::recover(&cfg, store.clone());
        if cfg.ensemble.is_some() {
            assert_eq!(found.recovered().health, Health::Damaged);
        } else {
            assert!(obstacle(&found).contains("quorate members resolve"));
        }
        let mut completed = store.clone();
        for dir in [Dir::Data, Dir::Log] {
            rig.store.names(dir).iter().for_each(|name| completed.put(dir, name, rig.store.get(dir, name).unwrap()));
        }
        let r = Rig::recover(&cfg, completed).recovered();
        assert_eq!((r.health, r.last_logged), (Health::Intact, z(1, 6)));

        let (name, content) = resolution_file(Resolution::Keep);
        store.put(Dir::Side, name, &content);
        for start in ["first", "second"] {
            let rig = Rig::recover(&cfg, store);
            let r = rig.recovered();
            assert_eq!((r.health, r.last_logged, r.accepted), (Health::Intact, z(1, 3), 257), "{start}");
            store = rig.store;
        }
    }
}

#[test]
fn writes_before_the_first_snapshot_are_not_lost() {
    let mut rig = Rig::recover(&standalone(), Store::default());
    rig.append(&[z(0, 1), z(0, 2)]);
    rig.settle().expect("no power loss is scheduled");
    let r = Rig::recover(&standalone(), rig.store).recovered();
    assert_eq!((r.last_logged, r.has_snapshot, r.health), (z(0, 2), false, Health::Intact));
}

#[test]
fn logs_without_a_snapshot_need_snapshot_trust_empty() {
    let mut store = with_history(&config(), 3).store;
    store.remove(Dir::Data, "snapshot.0");
    assert_eq!(Rig::recover(&config(), store.clone()).recovered().health, Health::Damaged);
    let mut trusting = config();
    trusting.storage.trust_empty = true;
    let r = Rig::recover(&trusting, store).recovered();
    assert_eq!((r.health, r.last_logged), (Health::Intact, z(1, 3)));
}

#[test]
fn error_record_that_repeats_the_previous_zxid_is_ignored() {
    let mut store = with_history(&config(), 0).store;
    let mut log = txnlog::file_header().to_vec();
    txnlog::encode(&payload(z(1, 1)), &mut log);
    let header = TxnHeader { session: SessionId(9), cxid: 9, zxid: z(1, 1), time: 0, kind: -1 };
    let mut duplicate = Vec::new();
    let code = quorate_core::error::ErrorCode::MarshallingError;
    encode_record(&header, &Txn::Error(code), None, &mut duplicate);
    txnlog::encode(&duplicate, &mut log);
    txnlog::encode(&payload(z(1, 2)), &mut log);
    store.put(Dir::Log, "log.100000001", &log);
    let rig = Rig::recover(&config(), store.clone());
    assert_eq!((rig.recovered().last_logged, rig.recovered().health), (z(1, 2), Health::Intact));
    assert_eq!(rig.memory.records[0].1, payload(z(1, 1)));
    // Any other record that repeats a zxid with different contents means that two histories are mixed in one log.
    let mut other = Vec::new();
    encode_record(&TxnHeader { kind: 2, ..header }, &Txn::Delete { path: "/a".into() }, None, &mut other);
    let mut log = txnlog::file_header().to_vec();
    txnlog::encode(&payload(z(1, 1)), &mut log);
    txnlog::encode(&other, &mut log);
    store.put(Dir::Log, "log.100000001", &log);
    assert_eq!(Rig::recover(&config(), store).recovered().health, Health::Damaged);
}
