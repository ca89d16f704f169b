//! Tests of snapshots that operators restore without a log, under any name.

use quorate_core::disk::resolution_file;
use quorate_core::event::{Dir, Health, Resolution};
use quorate_core::ids::Zxid;

use crate::disk::harness::{Rig, body, config, obstacle, standalone, with_history, z};
use crate::disk::store::Store;

const PROPER_NAME: &str = "snapshot.500000003";

/// Returns a snapshot of the tree at 5.3. If `is_exact` is false, the tree differs from the recorded digest, as in a
/// fuzzy snapshot of ZooKeeper.
fn snapshot(is_exact: bool) -> Vec<u8> {
    let written = |digest| {
        let mut rig = Rig::recover(&standalone(), Store::default());
        rig.call(|disk, out| {
            disk.incoming_begin(z(5, 3), out);
            disk.incoming_bytes(body(z(5, 3)), out);
            disk.incoming_finish(Some(digest), out);
        });
        rig.settle().expect("no power loss is scheduled");
        rig.store
    };
    let digest = Rig::recover(&standalone(), written(0)).memory.tree.digest();
    written(if is_exact { digest } else { !digest }).get(Dir::Data, PROPER_NAME).expect("a snapshot").to_vec()
}

fn restored(name: &str, is_exact: bool) -> Store {
    let mut store = Store::default();
    store.put(Dir::Data, name, &snapshot(is_exact));
    store
}

fn outcome(rig: &Rig) -> (Health, Zxid) {
    assert!(rig.memory.tree.node("/a").is_some());
    (rig.recovered().health, rig.recovered().last_logged)
}

#[test]
fn snapshot_is_served_at_the_zxid_that_it_contains() {
    for (name, is_exact) in [("snapshot.0", true), ("snapshot.0", false), ("snapshot.1", true)] {
        for cfg in [config(), standalone()] {
            let rig = Rig::recover(&cfg, restored(name, is_exact));
            assert_eq!(outcome(&rig), (Health::Intact, z(5, 3)), "{name}");
            assert!(rig.store.get(Dir::Data, name).is_none() && rig.store.get(Dir::Data, PROPER_NAME).is_some());
        }
    }
}

#[test]
fn older_epoch_files_of_zookeeper_may_remain() {
    let mut store = restored("snapshot.0", true);
    ["acceptedEpoch", "currentEpoch"].into_iter().for_each(|name| store.put(Dir::Data, name, b"1"));
    let rig = Rig::recover(&config(), store);
    assert_eq!((outcome(&rig), rig.recovered().current), ((Health::Intact, z(5, 3)), 5));
}

#[test]
fn snapshot_of_a_later_epoch_replaces_a_members_history_only_with_the_command() {
    for name in ["snapshot.0", PROPER_NAME] {
        let mut store = with_history(&config(), 3).store;
        for dir in [Dir::Data, Dir::Log] {
            store.names(dir).iter().for_each(|name| store.remove(dir, name));
        }
        store.put(Dir::Data, name, &snapshot(true));
        let mut rig = Rig::recover(&config(), store);
        assert_eq!(outcome(&rig), (Health::Damaged, z(5, 3)), "{name}");
        let (file, content) = resolution_file(Resolution::Keep);
        rig.store.put(Dir::Side, file, &content);
        assert_eq!(outcome(&Rig::recover(&config(), rig.store)), (Health::Intact, z(5, 3)), "{name}");
    }
}

#[test]
fn member_that_lost_its_log_is_damaged() {
    for is_exact in [true, false] {
        let mut store = restored("snapshot.500000001", is_exact);
        ["acceptedEpoch", "currentEpoch"].into_iter().for_each(|name| store.put(Dir::Data, name, b"5"));
        assert_eq!(outcome(&Rig::recover(&config(), store)), (Health::Damaged, z(5, 1)));
    }
}

#[test]
fn each_remedy_for_a_fuzzy_snapshot_without_its_log_works() {
    let store = restored("snapshot.500000001", false);
    assert!(obstacle(&Rig::recover(&standalone(), store.clone())).contains("quorate members resolve"));
    assert_eq!(outcome(&Rig::recover(&standalone(), restored(PROPER_NAME, false))), (Health::Intact, z(5, 3)));

    for cfg in [config(), standalone()] {
        let mut store = Rig::recover(&cfg, store.clone()).store;
        let (name, content) = resolution_file(Resolution::Keep);
        store.put(Dir::Side, name, &content);
        let kept = Rig::recover(&cfg, store);
        assert_eq!(outcome(&kept), (Health::Intact, z(5, 3)));
        assert_eq!(outcome(&Rig::recover(&cfg, kept.store)), (Health::Intact, z(5, 3)));
    }
}

#[test]
fn accepting_a_loss_replays_a_whole_log_and_sets_unreadable_snapshots_aside() {
    for (cfg, other) in [config(), standalone()]
        .into_iter()
        .flat_map(|cfg| [(cfg.clone(), "snapshot.0"), (cfg, "snapshot.200000001.xz")])
    {
        let mut store = with_history(&cfg, 3).store;
        store.remove(Dir::Data, "snapshot.0");
        store.put(Dir::Data, other, b"unreadable");
        let (name, content) = resolution_file(Resolution::Keep);
        store.put(Dir::Side, name, &content);
        let kept = Rig::recover(&cfg, store);
        for found in [kept.recovered(), Rig::recover(&cfg, kept.store).recovered()] {
            assert_eq!((found.health, found.last_logged), (Health::Intact, z(1, 3)), "{other}");
        }
    }
}
