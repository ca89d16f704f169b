//! Tests the guarantees of the storage layer that the `Peer` relies on, one per test.

use bytes::Bytes;
use quorate_core::disk::{Disk, DiskEvent, SESSION_ID_RESERVATION_MS};
use quorate_core::error::DiskError;
use quorate_core::event::{Dir, DiskOp, Halt, Health};
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::jute::Put as _;
use quorate_core::wire::records::{Acl, Id, StatPersisted};
use quorate_core::wire::txn::{Txn, TxnHeader, encode_record};

use crate::disk::harness::{Rig, body, config, fatal, payload, with_history, z};
use crate::disk::store::Store;

fn kinds(ops: &[DiskOp]) -> Vec<String> {
    let name = |n: &quorate_core::event::FileName| n.name.to_string();
    ops.iter()
        .map(|op| match op {
            DiskOp::Create(n) => format!("create {}", name(n)),
            DiskOp::WriteAt(n, at, _) => format!("write {} {at}", name(n)),
            DiskOp::Extend(n, len) => format!("extend {} {len}", name(n)),
            DiskOp::Truncate(n, len) => format!("truncate {} {len}", name(n)),
            DiskOp::Fsync(n) => format!("fsync {}", name(n)),
            DiskOp::FsyncDir(d) => format!("fsync {d:?}"),
            other => format!("{other:?}"),
        })
        .filter(|t| !t.contains("watermark"))
        .collect()
}

// ----- the log ---------------------------------------------------------------------------------------------------------

#[test]
fn next_group_accumulates_while_one_is_in_flight() {
    let mut rig = with_history(&config(), 0);
    rig.append(&[z(1, 1), z(1, 2)]);
    rig.append(&[z(1, 3)]);
    rig.append(&[z(1, 4)]);
    rig.settle().expect("no power loss is scheduled");
    let one = payload(z(1, 1)).len() + 13;
    let (two, end) = (16 + one + payload(z(1, 2)).len() + 13, 2016);
    assert_eq!(
        kinds(&rig.ops),
        [
            "create log.100000001".to_string(),
            "write log.100000001 0".into(),
            format!("extend log.100000001 {end}"),
            "write log.100000001 16".into(),
            "fsync log.100000001".into(),
            "fsync Log".into(),
            format!("write log.100000001 {two}"),
            "fsync log.100000001".into(),
        ]
    );
    let durable: Vec<_> = rig.events.iter().filter(|e| matches!(e, DiskEvent::Durable(_))).collect();
    assert_eq!(durable, [&DiskEvent::Durable(z(1, 2)), &DiskEvent::Durable(z(1, 4))]);
}

#[test]
fn write_counts_as_durable_without_force_sync() {
    let mut cfg = config();
    cfg.storage.force_sync = false;
    let mut rig = with_history(&cfg, 0);
    rig.append(&[z(1, 1)]);
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(rig.disk.durable(), z(1, 1));
    assert!(!kinds(&rig.ops).iter().any(|op| op.contains("fsync log")));
}

#[test]
fn failed_log_or_epoch_write_stops_the_server() {
    let broken: [fn(&DiskOp) -> Option<DiskError>; 3] = [
        |op| matches!(op, DiskOp::WriteAt(n, ..) if n.name.starts_with("log.")).then_some(DiskError::Full),
        |op| matches!(op, DiskOp::Fsync(n) if n.name.starts_with("log.")).then(|| DiskError::Io("EIO".into())),
        |op| matches!(op, DiskOp::Rename(_, n) if &*n.name == "acceptedEpoch").then(|| DiskError::Io("EIO".into())),
    ];
    for fail in broken {
        let mut rig = with_history(&config(), 2);
        rig.fail = Some(fail);
        rig.append(&[z(1, 3)]);
        rig.call(|d, out| d.write_accepted(9, out));
        rig.settle().expect("no power loss is scheduled");
        assert!(matches!(fatal(&rig), Some(Halt::Disk(_))), "{:?}", rig.events);
        assert_eq!(rig.count(|e| matches!(e, DiskEvent::Fatal(_))), 1);
        assert!(rig.disk.durable() < z(1, 3) || rig.disk.accepted_epoch() < 9, "a failed write is not durable");
        rig.fail = None;
        let done = rig.done;
        rig.append(&[z(1, 4)]);
        rig.settle().expect("no power loss is scheduled");
        assert_eq!(rig.done, done, "no operation may be issued after a fatal error");
    }
}

#[test]
fn preallocation_may_fail_and_is_released_on_close() {
    let mut rig = with_history(&config(), 2);
    rig.fail = Some(|op| matches!(op, DiskOp::Extend(..)).then_some(DiskError::Full));
    rig.snapshot(z(1, 2));
    rig.append(&[z(1, 3)]);
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(fatal(&rig), None);
    assert_eq!(rig.disk.durable(), z(1, 3));
    let used: usize = 16 + [z(1, 1), z(1, 2)].iter().map(|x| payload(*x).len() + 13).sum::<usize>();
    assert_eq!(rig.store.get(Dir::Log, "log.100000001").map(<[u8]>::len), Some(used));
    assert!(rig.store.get(Dir::Log, "log.100000003").is_some());
}

#[test]
fn restart_never_appends_to_an_existing_log_file() {
    let mut rig = Rig::recover(&config(), with_history(&config(), 3).store);
    assert_eq!(rig.recovered().last_logged, z(1, 3));
    rig.append(&[z(1, 4)]);
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(rig.store.names(Dir::Log), ["log.100000001", "log.100000004"]);
}

// ----- epochs ----------------------------------------------------------------------------------------------------------

#[test]
fn session_ids_are_not_reused_across_restarts() {
    let mut store = Store::default();
    let mut from = 0;
    // The wall clock stands still, jumps back, jumps years ahead, and returns.
    for wall in [1_700_000_000_000, 1_700_000_000_000, 5, 2_000_000_000_000, 1_700_000_000_000] {
        let mut rig = Rig::new(&config(), store);
        rig.now.wall_ms = wall;
        rig.call(Disk::start);
        rig.settle().expect("no power loss is scheduled");
        let r = rig.recovered();
        assert!(
            r.ids_from >= wall && (from == 0 || r.ids_from >= from + SESSION_ID_RESERVATION_MS),
            "{from} {}",
            r.ids_from
        );
        from = r.ids_from;
        // Cut the power, losing everything that was not durable when recovery finished.
        store = rig.store.crash(|| 0);
    }
}

#[test]
fn epochs_are_written_to_zookeeper_files_and_never_decrease() {
    let mut rig = with_history(&config(), 1);
    assert_eq!(rig.store.get(Dir::Data, "acceptedEpoch"), Some(&b"1"[..]));
    assert_eq!(rig.store.get(Dir::Data, "currentEpoch"), Some(&b"1"[..]));
    rig.call(|d, out| d.write_accepted(7, out));
    assert_eq!(rig.disk.accepted_epoch(), 1, "the accepted epoch must not change until it is durable");
    rig.call(|d, out| d.write_accepted(5, out));
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(rig.store.get(Dir::Data, "acceptedEpoch"), Some(&b"7"[..]));
    assert_eq!(rig.disk.accepted_epoch(), 7);
}

#[test]
fn higher_epoch_copy_wins_and_losing_both_stops_the_server() {
    let base = with_history(&config(), 1).store;
    let mut java = base.clone();
    java.edit(Dir::Data, "acceptedEpoch", |b| *b = b"9".to_vec());
    assert_eq!(Rig::recover(&config(), java).recovered().accepted, 9);

    let mut torn = base.clone();
    torn.edit(Dir::Data, "acceptedEpoch", |b| *b = b"x".to_vec());
    let rig = Rig::recover(&config(), torn.clone());
    assert_eq!(rig.recovered().accepted, 1);
    assert_eq!(rig.store.get(Dir::Data, "acceptedEpoch"), Some(&b"1"[..]), "the file must be repaired");

    torn.edit(Dir::Side, "state", |b| b[9] ^= 1);
    let rig = Rig::recover(&config(), torn);
    let Some(Halt::BadData(text)) = fatal(&rig) else { panic!("{:?}", rig.events) };
    assert!(text.contains("acceptedEpoch"), "{text}");
}

#[test]
fn intent_raises_the_epoch_only_if_the_log_has_reached_it() {
    let mut rig = with_history(&config(), 1);
    rig.call(|d, out| d.write_intent(3, out));
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(Rig::recover(&config(), rig.store.clone()).recovered().current, 1);
    rig.append(&[z(3, 1)]);
    rig.settle().expect("no power loss is scheduled");
    let r = Rig::recover(&config(), rig.store.clone()).recovered();
    assert_eq!((r.current, r.accepted, r.last_logged, r.health), (3, 3, z(3, 1), Health::Intact));
    rig.store.remove(Dir::Data, "currentEpoch.tmp");
    let r = Rig::recover(&config(), rig.store).recovered();
    assert_eq!((r.current, r.health), (1, Health::Damaged), "the log is ahead of currentEpoch without an intent");
}

// ----- snapshots -------------------------------------------------------------------------------------------------------

#[test]
fn full_disk_fails_only_the_snapshot_and_it_is_retried() {
    let mut cfg = config();
    cfg.storage.snap_count = 4;
    let mut rig = with_history(&cfg, 5);
    assert!(rig.disk.snapshot_due());
    rig.fail = Some(|op| matches!(op, DiskOp::WriteAt(n, ..) if n.dir == Dir::Data).then_some(DiskError::Full));
    rig.snapshot(z(1, 5));
    rig.append(&[z(1, 6)]);
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(rig.count(|e| *e == DiskEvent::SnapshotFailed), 1);
    assert_eq!((fatal(&rig), rig.disk.durable()), (None, z(1, 6)));
    assert!(!rig.disk.snapshot_due(), "the retry must be delayed");
    assert_eq!(rig.store.names(Dir::Data), ["acceptedEpoch", "currentEpoch", "snapshot.0"]);
    rig.fail = None;
    let at = rig.disk.next_deadline().expect("a retry must be scheduled");
    rig.now.mono_ms = at.max(rig.now.mono_ms + 10_000);
    rig.call(|_, _| ());
    assert!(rig.disk.snapshot_due());
    rig.snapshot(z(1, 6));
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(rig.count(|e| matches!(e, DiskEvent::SnapshotDone { zxid, .. } if *zxid == z(1, 6))), 1);
}

#[test]
fn snapshot_waits_until_the_log_is_as_large_as_the_last_one() {
    let mut cfg = config();
    (cfg.storage.snap_count, cfg.storage.small_snapshot) = (2, 0);
    let mut rig = with_history(&cfg, 5);
    rig.snapshot(z(1, 5));
    rig.settle().expect("no power loss is scheduled");
    let (mut bytes, mut next) = (0, z(1, 6));
    while !rig.disk.snapshot_due() {
        rig.append(&[next]);
        bytes += payload(next).len() as u64;
        next = next.next();
    }
    let size = rig.disk.newest_snapshot_bytes();
    assert!((size..=size * 5 / 4 + 100).contains(&bytes), "{bytes} bytes of log, a snapshot of {size}");
}

#[test]
fn reload_waits_for_log_writes_and_aborts_the_snapshot() {
    let mut rig = with_history(&config(), 2);
    rig.call(|d, out| d.snapshot_begin(z(1, 1), 0, out));
    rig.append(&[z(1, 3)]);
    rig.call(Disk::reload);
    assert!(rig.disk.is_busy());
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(rig.count(|e| *e == DiskEvent::SnapshotFailed), 1);
    assert_eq!(rig.recovered().last_logged, z(1, 3), "in-flight writes must finish before the reload");
    assert!(!rig.disk.is_busy());
}

#[test]
fn snapshot_from_leader_replaces_the_history_and_clears_damage() {
    let mut rig = with_history(&config(), 5);
    rig.snapshot(z(1, 5));
    rig.settle().expect("no power loss is scheduled");
    rig.store.edit(Dir::Log, "log.100000001", |b| b[40] ^= 1);
    rig.store.edit(Dir::Data, "snapshot.100000005", |b| b[30] ^= 1);
    let mut rig = Rig::recover(&config(), rig.store);
    assert_eq!(rig.recovered().health, Health::Damaged);
    rig.incoming(z(1, 3));
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(rig.count(|e| *e == DiskEvent::Installed(z(1, 3))), 1);
    assert_eq!((rig.disk.last_logged(), rig.disk.durable()), (z(1, 3), z(1, 3)));
    assert_eq!(rig.store.names(Dir::Log), Vec::<String>::new());
    let r = Rig::recover(&config(), rig.store.clone()).recovered();
    assert_eq!((r.last_logged, r.health), (z(1, 3), Health::Damaged), "the sync has not completed yet");
    rig.call(|d, _| d.synchronised());
    rig.append(&[z(1, 4)]);
    rig.settle().expect("no power loss is scheduled");
    let r = Rig::recover(&config(), rig.store).recovered();
    assert_eq!((r.last_logged, r.snapshot, r.health), (z(1, 4), z(1, 3), Health::Intact));
}

#[test]
fn aborted_incoming_snapshot_leaves_no_files() {
    let mut rig = with_history(&config(), 2);
    rig.call(|d, out| {
        d.incoming_begin(z(5, 1), out);
        d.incoming_bytes(body(z(5, 1)), out);
        assert!(d.incoming_backlog() > 0);
        d.incoming_abort(out);
    });
    rig.settle().expect("no power loss is scheduled");
    assert!(!rig.disk.is_busy());
    assert_eq!(rig.store.names(Dir::Data), ["acceptedEpoch", "currentEpoch", "snapshot.0"]);
    assert_eq!(Rig::recover(&config(), rig.store).recovered().last_logged, z(1, 2));
}

// ----- truncation ----------------------------------------------------------------------------------------------------

fn truncate(rig: &mut Rig, to: Zxid) -> bool {
    rig.events.clear();
    rig.call(|d, out| d.truncate(to, out));
    rig.settle().expect("no power loss is scheduled");
    let ok = rig.events.iter().find_map(|e| if let DiskEvent::Truncated { ok } = e { Some(*ok) } else { None });
    ok.unwrap_or_else(|| panic!("{:?}", rig.events))
}

#[test]
fn truncation_removes_newer_snapshots() {
    let mut rig = with_history(&config(), 5);
    rig.snapshot(z(1, 5));
    rig.append(&[z(1, 6)]);
    rig.settle().expect("no power loss is scheduled");
    assert!(truncate(&mut rig, z(1, 3)));
    assert_eq!((rig.disk.last_logged(), rig.disk.durable()), (z(1, 3), z(1, 3)));
    assert_eq!(rig.store.names(Dir::Log), ["log.100000001"]);
    assert!(!rig.store.names(Dir::Data).contains(&"snapshot.100000005".to_string()));
    let r = Rig::recover(&config(), rig.store.clone()).recovered();
    assert_eq!((r.last_logged, r.snapshot, r.health), (z(1, 3), z(0, 0), Health::Intact));
    rig.append(&[z(2, 1)]);
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(rig.store.names(Dir::Log), ["log.100000001", "log.200000001"]);
}

#[test]
fn truncation_to_an_absent_zxid_is_reported() {
    let mut rig = with_history(&config(), 3);
    rig.append(&[z(2, 1), z(2, 2)]);
    rig.settle().expect("no power loss is scheduled");
    assert!(!truncate(&mut rig, z(1, 7)), "the log ends at a different zxid");
    assert_eq!(rig.disk.last_logged(), z(1, 3));
    let mut rig = with_history(&config(), 3);
    assert!(truncate(&mut rig, z(1, 3)), "there is nothing to truncate");
    assert!(truncate(&mut rig, z(1, 0)), "the target is the start of a known epoch, whose records are all removed");
    assert_eq!(rig.disk.last_logged(), z(0, 0));
    let mut rig = with_history(&config(), 3);
    assert!(!truncate(&mut rig, z(2, 0)), "the target is the start of an unknown epoch");
}

#[test]
fn truncation_below_the_only_snapshot_is_refused_and_marks_damage() {
    let mut rig = with_history(&config(), 3);
    rig.snapshot(z(1, 2));
    rig.settle().expect("no power loss is scheduled");
    rig.store.remove(Dir::Data, "snapshot.0");
    let mut rig = Rig::recover(&config(), rig.store);
    let before = rig.store.names(Dir::Log);
    assert!(!truncate(&mut rig, z(1, 1)));
    assert_eq!(rig.store.names(Dir::Log), before);
    assert_eq!(rig.disk.health(), Health::Damaged);
    let r = Rig::recover(&config(), rig.store).recovered();
    assert_eq!((r.health, r.last_logged), (Health::Damaged, z(1, 3)));
}

#[test]
fn truncation_does_not_rest_on_a_loaded_snapshot_without_an_upper_bound() {
    /// The bytes of the digest and the last zxid, which ZooKeeper 3.5 does not write.
    const BOUNDS: usize = 54;
    let mut rig = with_history(&config(), 5);
    rig.snapshot(z(1, 2));
    rig.settle().expect("no power loss is scheduled");
    rig.store.edit(Dir::Data, "snapshot.100000002", |bytes| bytes.truncate(bytes.len() - BOUNDS));
    let mut rig = Rig::recover(&config(), rig.store);
    assert_eq!(rig.recovered().snapshot, z(1, 2));
    assert!(truncate(&mut rig, z(1, 3)));
    let r = Rig::recover(&config(), rig.store).recovered();
    assert_eq!((r.last_logged, r.snapshot, r.health), (z(1, 3), z(0, 0), Health::Intact));
}

#[test]
fn running_purge_does_not_disturb_a_truncation() {
    let mut rig = with_history(&config(), 1);
    for c in 2..=6 {
        rig.snapshot(z(1, c - 1));
        rig.append(&[z(1, c)]);
        rig.settle().expect("no power loss is scheduled");
    }
    rig.append(&(7..=60).map(|c| z(1, c)).collect::<Vec<_>>());
    rig.settle().expect("no power loss is scheduled");
    // After a restart the purge must verify the snapshots again. A truncation is requested while it does.
    let mut rig = Rig::recover(&config(), rig.store);
    rig.call(Disk::purge);
    rig.call(|d, out| d.truncate(z(1, 40), out));
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(rig.count(|e| *e == DiskEvent::Truncated { ok: true }), 1);
    let r = Rig::recover(&config(), rig.store).recovered();
    assert_eq!((r.last_logged, r.health), (z(1, 40), Health::Intact));
}

#[test]
fn installing_an_older_snapshot_is_doubtful_until_the_rest_is_logged() {
    let mut rig = with_history(&config(), 5);
    rig.incoming(z(1, 3));
    rig.settle().expect("no power loss is scheduled");
    // Transactions 4 and 5 were acknowledged, and the power fails before they are logged again.
    let r = Rig::recover(&config(), rig.store.clone()).recovered();
    assert_eq!((r.last_logged, r.health), (z(1, 3), Health::Doubtful));
    rig.append(&[z(1, 4), z(1, 5)]);
    rig.call(|d, _| d.synchronised());
    rig.settle().expect("no power loss is scheduled");
    let r = Rig::recover(&config(), rig.store).recovered();
    assert_eq!((r.last_logged, r.health), (z(1, 5), Health::Intact));
}

#[test]
fn snapshot_is_due_when_none_exists() {
    let mut rig = Rig::recover(&config(), Store::default());
    assert!(rig.disk.snapshot_due());
    rig.fail = Some(|op| matches!(op, DiskOp::WriteAt(n, ..) if n.name.contains("own-")).then_some(DiskError::Full));
    rig.snapshot(z(0, 0));
    rig.settle().expect("no power loss is scheduled");
    assert!(!rig.disk.snapshot_due(), "the retry must be delayed");
    rig.fail = None;
    rig.now.mono_ms += 10_000;
    rig.call(|_, _| ());
    assert!(rig.disk.next_deadline().is_some_and(|at| at <= rig.now.mono_ms), "the retry needs a deadline");
    assert!(rig.disk.snapshot_due(), "an empty learner cannot be synced without a snapshot");
    rig.snapshot(z(0, 0));
    rig.settle().expect("no power loss is scheduled");
    assert!(!rig.disk.snapshot_due());
}

#[test]
fn corrupt_epoch_file_does_not_disable_the_watermark() {
    let mut rig = with_history(&config(), 4);
    rig.now.mono_ms += 5000;
    rig.append(&[z(1, 5)]);
    rig.settle().expect("no power loss is scheduled");
    rig.call(|d, out| d.tick(quorate_core::ids::Now { mono_ms: 10_000, wall_ms: 0 }, out));
    rig.settle().expect("no power loss is scheduled");
    rig.store.edit(Dir::Data, "currentEpoch", |b| *b = b"9".to_vec());
    rig.store.edit(Dir::Log, "log.100000001", |b| {
        let end = 16 + (1..=5).map(|c| payload(z(1, c)).len() + 13).sum::<usize>();
        b.truncate(end - 3);
    });
    let r = Rig::recover(&config(), rig.store).recovered();
    assert_eq!((r.current, r.health), (1, Health::Damaged), "the last record was durable");
}

// ----- recovery --------------------------------------------------------------------------------------------------------

/// Data that a server once accepted must stay readable, whatever limits are configured later.
#[test]
fn oversized_records_and_snapshots_are_recovered() {
    let mut cfg = config();
    cfg.storage.chunk_bytes = 1 << 20;
    let path = format!("/{}", "p".repeat(1_200_000));
    let entry =
        |n: usize| Acl { perms: 31, id: Id { scheme: Some("digest".into()), id: Some(format!("u{n}:x").into()) } };
    let acl: Vec<Acl<'_>> = (0..70_000).map(entry).collect();
    let mut body = Vec::new();
    body.put_i32(0);
    body.put_i32(1);
    body.put_i64(7);
    Acl::encode_list(&acl, &mut body);
    for (path, acl) in [("", -1), (&*path, 7)] {
        body.put_string(path);
        body.put_buffer(Some(b"x"));
        body.put_i64(acl);
        StatPersisted::default().encode(&mut body);
    }
    body.put_string("/");
    let mut rig = with_history(&cfg, 1);
    rig.call(|disk, out| {
        disk.snapshot_begin(z(1, 1), 0, out);
        disk.snapshot_bytes(body.into(), out);
        disk.snapshot_finish(out);
    });
    // This transaction exceeds all of this server's size limits.
    let data = vec![b'd'; 20 << 20];
    let header = TxnHeader { session: SessionId(1), cxid: 1, zxid: z(1, 2), time: 0, kind: 5 };
    let mut record = Vec::new();
    encode_record(&header, &Txn::SetData { path: "/a".into(), data: Some(&data), version: 1 }, None, &mut record);
    rig.call(|disk, _| disk.append(z(1, 2), record.into()));
    rig.settle().expect("no power loss is scheduled");
    let rig = Rig::recover(&cfg, rig.store);
    let r = rig.recovered();
    assert_eq!((r.snapshot, r.last_logged, r.health), (z(1, 1), z(1, 2), Health::Intact), "{:?}", rig.events);
}

#[test]
fn reports_log_and_snapshot_sizes() {
    let mut rig = with_history(&config(), 3);
    let log: usize = 16 + (1..=3).map(|c| payload(z(1, c)).len() + 13).sum::<usize>();
    assert_eq!(rig.disk.log_bytes_since(z(1, 1)), log as u64, "data, not preallocation");
    rig.snapshot(z(1, 3));
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(rig.disk.newest_snapshot_bytes(), (16 + body(z(1, 3)).len() + 67) as u64);
    let _ = Bytes::new();
}

/// The snapshot from the leader is lost and only an older one remains. A new epoch starts after the gap, so the zxids
/// do not reveal it.
#[test]
fn losing_the_installed_snapshot_is_damage() {
    for later in [&[][..], &[z(2, 1), z(2, 2)]] {
        let mut rig = with_history(&config(), 3);
        rig.incoming(z(1, 9));
        rig.settle().expect("no power loss is scheduled");
        rig.call(|d, out| d.write_accepted(2, out));
        rig.settle().expect("no power loss is scheduled");
        rig.call(|d, out| d.write_current(2, out));
        rig.settle().expect("no power loss is scheduled");
        rig.append(later);
        rig.settle().expect("no power loss is scheduled");
        rig.call(|d, _| d.synchronised());
        rig.settle().expect("no power loss is scheduled");
        let intact = Rig::recover(&config(), rig.store.clone()).recovered();
        assert_eq!((intact.health, intact.last_logged), (Health::Intact, *later.last().unwrap_or(&z(1, 9))));

        rig.store.remove(Dir::Data, "snapshot.100000009");
        let without = Rig::recover(&config(), rig.store.clone()).recovered();
        assert_eq!((without.health, without.last_logged), (Health::Damaged, Zxid::ZERO));
    }
}

/// In a directory that ZooKeeper has purged, only the state record written at the first start shows that the log needs
/// a snapshot.
#[test]
fn losing_the_snapshot_of_a_zookeeper_directory_is_damage() {
    let mut rig = with_history(&config(), 3);
    rig.incoming(z(1, 9));
    rig.call(|d, out| d.write_accepted(2, out));
    rig.call(|d, out| d.write_current(2, out));
    rig.settle().expect("no power loss is scheduled");
    rig.append(&[z(2, 1)]);
    rig.settle().expect("no power loss is scheduled");
    rig.store.remove(Dir::Side, "state");
    rig.store.remove(Dir::Side, "watermark");
    rig.store.remove(Dir::Data, "snapshot.0");
    let mut trusting = config();
    trusting.storage.trust_empty = true;
    let mut rig = Rig::recover(&trusting, rig.store);
    assert_eq!((rig.recovered().health, rig.recovered().last_logged), (Health::Intact, z(2, 1)));
    for name in rig.store.names(Dir::Data).into_iter().filter(|n| n.starts_with("snapshot.")) {
        rig.store.remove(Dir::Data, &name);
    }
    assert_eq!(Rig::recover(&trusting, rig.store).recovered().health, Health::Damaged);
}
