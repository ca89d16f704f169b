//! Tests that recovery notices the loss of records that were durable when `currentEpoch` was written.

use quorate_core::config::PeerConfig;
use quorate_core::event::{Dir, Health};
use quorate_core::ids::Zxid;
use quorate_core::wire::txnlog::{FRAME_LEN, HEADER_LEN};

use crate::disk::harness::{Rig, config, obstacle, payload, standalone, with_history, z};
use crate::disk::store::Store;

fn begin_epoch(rig: &mut Rig, epoch: i64) {
    rig.call(|d, out| d.write_accepted(epoch, out));
    rig.call(|d, out| d.write_current(epoch, out));
    rig.settle().expect("no power loss is scheduled");
}

/// Returns a disk with one log of two records for each of four epochs.
fn four_epochs(cfg: &PeerConfig) -> Store {
    (2..=4).fold(with_history(cfg, 2).store, |store, epoch| {
        let mut rig = Rig::recover(cfg, store);
        begin_epoch(&mut rig, epoch);
        rig.append(&[z(epoch, 1), z(epoch, 2)]);
        rig.settle().expect("no power loss is scheduled");
        Rig::recover(cfg, rig.store).store
    })
}

fn recovered(store: Store) -> (Health, Zxid) {
    let recovered = Rig::recover(&config(), store).recovered();
    (recovered.health, recovered.last_logged)
}

#[test]
fn an_erased_record_from_before_the_current_epoch_is_damage() {
    for has_intent in [false, true] {
        let mut rig = with_history(&config(), 3);
        begin_epoch(&mut rig, 2);
        if has_intent {
            rig.call(|d, out| d.write_intent(3, out));
            rig.settle().expect("no power loss is scheduled");
        }
        rig.store.remove(Dir::Side, "watermark");
        assert_eq!(recovered(rig.store.clone()), (Health::Doubtful, z(1, 3)));
        let start = HEADER_LEN + (1..3).map(|counter| payload(z(1, counter)).len() + FRAME_LEN).sum::<usize>();
        for kept in [0, 12, 30] {
            let mut store = rig.store.clone();
            store.edit(Dir::Log, "log.100000001", |log| log[start + kept..].fill(0));
            assert_eq!(recovered(store), (Health::Damaged, z(1, 2)), "{kept} bytes are left");
        }
    }
}

#[test]
fn a_missing_log_that_ended_an_epoch_is_damage() {
    let whole = four_epochs(&config());
    assert_eq!(recovered(whole.clone()), (Health::Intact, z(4, 2)));
    for (log, last) in [("log.100000001", Zxid::ZERO), ("log.200000001", z(1, 2)), ("log.300000001", z(2, 2))] {
        let mut store = whole.clone();
        store.remove(Dir::Log, log);
        assert_eq!(recovered(store), (Health::Damaged, last), "{log}");
    }
    let mut store = four_epochs(&standalone());
    store.remove(Dir::Log, "log.200000001");
    assert!(obstacle(&Rig::recover(&standalone(), store)).contains("durable up to 0x200000002"));
}

#[test]
fn a_power_loss_during_a_truncation_below_the_current_epoch_is_no_damage() {
    for operations in 0.. {
        let mut rig = Rig::recover(&config(), four_epochs(&config()));
        rig.budget = rig.done + operations;
        rig.call(|d, out| d.truncate(z(2, 1), out));
        let is_complete = rig.settle().is_ok();
        for kept in [0, 1] {
            let (health, last) = recovered(rig.store.crash(|| kept));
            assert!(health == Health::Intact && last >= z(2, 1), "{health:?} at {last} after {operations} operations");
            assert!(!is_complete || last == z(2, 1));
        }
        if is_complete {
            break;
        }
    }
}

#[test]
fn zookeeper_may_truncate_below_the_recorded_ends() {
    let mut store = four_epochs(&config());
    for log in ["log.300000001", "log.400000001"] {
        store.remove(Dir::Log, log);
    }
    for file in ["acceptedEpoch", "currentEpoch"] {
        store.put(Dir::Data, file, b"5");
    }
    let first = Rig::recover(&config(), store);
    assert_eq!(first.recovered().health, Health::Intact);
    assert_eq!(recovered(first.store), (Health::Intact, z(2, 2)));
}
