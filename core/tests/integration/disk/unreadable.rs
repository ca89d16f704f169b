//! Tests that a log or snapshot which cannot be read is neither ignored nor lost.

use quorate_core::disk::{Disk, DiskEvent};
use quorate_core::event::{Dir, DiskOp, Health};
use quorate_core::wire::txnlog::{HEADER_LEN, file_header};

use crate::disk::harness::{Rig, config, obstacle, standalone, with_history, z};
use crate::disk::store::Store;

const NEWEST: &str = "log.100000004";

/// Returns only ZooKeeper's files: snapshots at 0 and 1.3, and logs from 1.1 and from 1.4 to 1.6.
fn directory() -> Store {
    let mut rig = with_history(&config(), 3);
    rig.snapshot(z(1, 3));
    rig.append(&[z(1, 4), z(1, 5), z(1, 6)]);
    rig.settle().expect("no power loss is scheduled");
    for name in rig.store.names(Dir::Side) {
        rig.store.remove(Dir::Side, &name);
    }
    rig.store
}

fn noise() -> Vec<u8> {
    (0..5000_u32).map(|i| (i.wrapping_mul(2_654_435_761) >> 24) as u8 | 0x81).collect()
}

fn rename(store: &mut Store, dir: Dir, from: &str, to: &str) {
    let bytes = store.get(dir, from).expect("the file must exist").to_vec();
    store.remove(dir, from);
    store.put(dir, to, &bytes);
}

fn warns_of(rig: &Rig, name: &str) -> bool {
    rig.count(|e| matches!(e, DiskEvent::Warning(text) if text.contains(name))) > 0
}

/// Returns the set in which the file was kept before anything else changed it.
fn kept_in(rig: &Rig, name: &str) -> Option<String> {
    let first = rig.ops.iter().find_map(|op| match op {
        DiskOp::Preserve { file, set, .. } if &*file.name == name => Some(Some(set.to_string())),
        DiskOp::Unlink(file) | DiskOp::Truncate(file, _) if &*file.name == name => Some(None),
        _ => None,
    });
    first.flatten()
}

/// Checks that a standalone server refuses to start, and that a member keeps the log when a leader repairs it.
fn assert_damage(store: &Store, name: &str) {
    let alone = Rig::recover(&standalone(), store.clone());
    assert!(obstacle(&alone).contains(name), "{:?}", alone.events);
    assert_eq!(alone.store.get(Dir::Log, name), store.get(Dir::Log, name));

    let mut member = Rig::recover(&config(), store.clone());
    assert_eq!((member.recovered().health, member.recovered().last_logged), (Health::Damaged, z(1, 3)));
    member.incoming(z(1, 9));
    member.settle().expect("no power loss is scheduled");
    assert_eq!(kept_in(&member, name).as_deref(), Some("unreadable"));
    assert_eq!(member.store.get(Dir::Log, name), None, "the next start must not find the damage again");
}

#[test]
fn file_that_is_no_log_is_damage() {
    let after = |start: &[u8]| [start, &noise()].concat();
    for content in [noise(), b"\x1f\x8b".to_vec(), after(&file_header()), after(&[0; HEADER_LEN])] {
        let mut store = directory();
        store.put(Dir::Log, NEWEST, &content);
        assert_damage(&store, NEWEST);
    }
}

#[test]
fn file_that_is_no_log_is_damage_after_a_torn_log_too() {
    let mut store = directory();
    store.edit(Dir::Log, NEWEST, |bytes| bytes.truncate(HEADER_LEN + 20));
    store.put(Dir::Log, "log.100000007", &noise());
    let rig = Rig::recover(&config(), store);
    assert_eq!(rig.recovered().health, Health::Damaged);
    assert_eq!(kept_in(&rig, "log.100000007").as_deref(), Some("unreadable"));
}

#[test]
fn every_part_of_a_header_is_an_interrupted_write() {
    for (written, length) in (0..=255_u8).flat_map(|written| [0, 3, 8, 16, 2000].map(|length| (written, length))) {
        let mut content = file_header().to_vec();
        (0..8).filter(|i| written & (1 << i) == 0).for_each(|i| content[i] = 0);
        content.resize(length, 0);
        let mut store = directory();
        store.put(Dir::Log, "log.100000007", &content);
        let rig = Rig::recover(&standalone(), store);
        assert_eq!((rig.recovered().health, rig.recovered().last_logged), (Health::Intact, z(1, 6)), "{content:?}");
        assert_eq!(kept_in(&rig, "log.100000007"), None);
    }
}

#[test]
fn torn_tail_is_kept_and_doubted_unless_it_is_one_incomplete_record() {
    let end = |bytes: &[u8]| bytes.iter().rposition(|byte| *byte != 0).expect("the log has records") + 1;
    let recover = |edit: &dyn Fn(&mut Vec<u8>)| {
        let mut store = directory();
        store.edit(Dir::Log, NEWEST, edit);
        let rig = Rig::recover(&config(), store);
        let is_kept = kept_in(&rig, NEWEST).is_some_and(|set| set.ends_with("-torn"));
        assert_eq!(rig.recovered().health, if is_kept { Health::Doubtful } else { Health::Intact });
        (rig.recovered().last_logged, is_kept)
    };
    assert_eq!(recover(&|bytes| bytes.truncate(end(bytes) - 5)), (z(1, 5), false));
    assert_eq!(recover(&|bytes| drop(bytes.splice(end(bytes).., noise()))), (z(1, 6), true));
    assert_eq!(recover(&|bytes| *bytes = [vec![0; 512], noise()].concat()), (z(1, 3), true));
    let lengthen_and_unmark = |bytes: &mut Vec<u8>| {
        let end = end(bytes);
        // The three records are equally long, and the length follows a checksum of 8 bytes.
        bytes[end - (end - HEADER_LEN) / 3 + 10] ^= 1;
        bytes[end - 1] ^= 1;
    };
    assert_eq!(recover(&lengthen_and_unmark), (z(1, 5), true));
}

#[test]
fn needed_log_with_a_suffix_is_damage() {
    let mut store = directory();
    rename(&mut store, Dir::Log, NEWEST, "log.100000004.gz");
    assert_damage(&store, "log.100000004.gz");
}

#[test]
fn other_files_with_a_suffix_are_reported_and_stay() {
    let mut store = directory();
    rename(&mut store, Dir::Log, "log.100000001", "log.100000001.gz");
    let names = [(Dir::Log, "log.100000001.gz"), (Dir::Log, "log.100000004.bak"), (Dir::Data, "snapshot.100000005.xz")];
    names.iter().for_each(|(dir, name)| store.put(*dir, name, &noise()));
    // ZooKeeper leaves this file if it is killed while it receives a snapshot.
    store.put(Dir::Data, "snapshot.200000009.tmp", &noise());
    let mut rig = Rig::recover(&config(), store);
    assert_eq!((rig.recovered().health, rig.recovered().last_logged), (Health::Intact, z(1, 6)));
    for c in 7..=10 {
        rig.snapshot(z(1, c - 1));
        rig.append(&[z(1, c)]);
        rig.settle().expect("no power loss is scheduled");
    }
    rig.call(Disk::purge);
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(rig.store.get(Dir::Log, NEWEST), None, "the purge must have run");
    for (dir, name) in names {
        assert!(warns_of(&rig, name) && rig.store.get(dir, name).is_some(), "{name}");
    }
}

#[test]
fn snapshot_with_a_suffix_is_damage_unless_the_log_covers_it() {
    let mut store = directory();
    store.put(Dir::Data, "snapshot.100000009.xz", &noise());
    assert_eq!(Rig::recover(&config(), store).recovered().health, Health::Damaged);
    let mut only = Store::default();
    only.put(Dir::Data, "snapshot.9.xz", &noise());
    assert!(obstacle(&Rig::recover(&standalone(), only)).contains("damaged"));
}

#[test]
fn corrupt_snapshots_are_kept_before_a_purge_removes_them() {
    let mut store = directory();
    store.edit(Dir::Data, "snapshot.100000003", |bytes| bytes[30] ^= 1);
    let mut rig = Rig::recover(&config(), store);
    for c in 7..=12 {
        rig.snapshot(z(1, c - 1));
        rig.append(&[z(1, c)]);
        rig.settle().expect("no power loss is scheduled");
        if c == 8 {
            rig.store.edit(Dir::Data, "snapshot.100000007", |bytes| bytes[30] ^= 1);
        }
        rig.call(Disk::purge);
        rig.settle().expect("no power loss is scheduled");
    }
    for name in ["snapshot.100000003", "snapshot.100000007"] {
        assert_eq!((kept_in(&rig, name).as_deref(), rig.store.get(Dir::Data, name)), (Some("unreadable"), None));
    }
}
