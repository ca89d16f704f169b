//! Tests the durability checks: acknowledged writes, data lost from disks, and purging.

use quorate_core::error::ErrorCode;
use quorate_core::event::{Dir, Event, FileName, Health, Role};
use quorate_core::ids::Zxid;
use quorate_sim::Obs;
use quorate_sim::disk::SimDisk;
use quorate_sim::model::Model;
use quorate_sim::observe::DiskFault;
use quorate_sim::spec::{At, FaultKind, FaultSpec};

use crate::checks::history::{History, create, created, z};

#[test]
fn u1_restart_loses_a_write() {
    let mut h = History::with_session();
    h.observe(Obs::Stopped { node: 0, how: quorate_sim::observe::Down::PowerCut });
    h.recovered(0, Zxid::ZERO, 1, 1);
    h.assert_violates("U1");
}

#[test]
fn u1_reply_before_commit() {
    let mut h = History::with_client();
    h.request(2, &create("/a"));
    h.reply(2, &create("/a"), z(1), ErrorCode::Ok, Some(&created("/a")));
    h.assert_violates("U1");
}

/// Returns a history with one acknowledged write, which is stored on s1 and s3.
pub(crate) fn acknowledged() -> History {
    let mut h = History::with_client();
    h.commit_create(z(2), 2, "/a");
    h.reply(2, &create("/a"), z(2), ErrorCode::Ok, Some(&created("/a")));
    h.assert_no_violation();
    h
}

impl History {
    pub(crate) fn corrupt_disk(&mut self, node: usize) {
        self.observe(Obs::Disk { node, fault: DiskFault::Lasting, log: false });
    }
    pub(crate) fn restart(&mut self, n: usize, zxid: Zxid, health: Health) {
        self.observe(Obs::Stopped { node: n, how: quorate_sim::observe::Down::Kill });
        self.event(n, Event::TreeReplaced { zxid: Zxid::ZERO, digest: Model::new(false).digest() });
        let applied = Zxid::ZERO;
        self.event(n, Event::Recovered { last_logged: zxid, applied, accepted_epoch: 1, current_epoch: 1, health });
    }
}

#[test]
fn u1_acknowledged_write_is_lost_on_every_disk() {
    // One of the three disks may be lost, because another disk still has the write.
    let mut h = acknowledged();
    h.corrupt_disk(0);
    h.restart(0, Zxid::ZERO, Health::Damaged);
    h.assert_no_violation();
    // After the second disk is lost, no server has the write.
    h.corrupt_disk(2);
    h.restart(2, Zxid::ZERO, Health::Damaged);
    h.assert_violates("U1");
}

#[test]
fn u2_corruption_is_mistaken_for_the_end_of_the_log() {
    let mut h = acknowledged();
    h.corrupt_disk(0);
    h.restart(0, z(1), Health::Doubtful);
    h.assert_no_violation();
    let mut h = acknowledged();
    h.corrupt_disk(0);
    h.restart(0, z(1), Health::Intact);
    h.assert_violates("U2");
}

/// Returns the invariant that s1 violates, if any, by deleting the named file and leaving only these snapshots and
/// logs.
pub(crate) fn violation_after_deleting(snapshots: &[u32], logs: &[u32], deleted: &str) -> Option<&'static str> {
    let mut h = acknowledged();
    h.event(0, Event::RoleChanged { role: Role::Following, epoch: 1 });
    let mut disk = SimDisk::new(512);
    for counter in snapshots {
        disk.install(&FileName::new(Dir::Data, &format!("snapshot.{:x}", z(*counter).0)), b"whole");
    }
    for counter in logs {
        disk.install(&FileName::new(Dir::Log, &format!("log.{:x}", z(*counter).0)), b"log");
    }
    let dir = if deleted.starts_with("log") { Dir::Log } else { Dir::Data };
    h.observe(Obs::Unlinked { node: 0, name: &FileName::new(dir, deleted), disk: &disk });
    h.violated
}

#[test]
fn u4_purge_deletes_a_needed_file() {
    assert_eq!(violation_after_deleting(&[1], &[2], "log.100000001"), None);
    assert_eq!(violation_after_deleting(&[2], &[], "log.100000001"), None);
    assert_eq!(violation_after_deleting(&[0], &[2], "log.100000001"), Some("U4"));
    assert_eq!(violation_after_deleting(&[], &[2], "snapshot.100000001"), Some("U4"));
    assert_eq!(violation_after_deleting(&[], &[], "own-snapshot.tmp"), None);
}

#[test]
fn u5_server_continues_after_a_log_failure() {
    let acknowledged = || {
        let mut h = acknowledged();
        h.event(2, Event::RoleChanged { role: Role::Leading, epoch: 1 });
        h
    };
    let mut h = acknowledged();
    h.observe(Obs::Disk { node: 2, fault: DiskFault::Full, log: false });
    let r = h.create(z(3), 3, "/b");
    h.propose(z(3), &r);
    h.durable(2, z(3));
    h.assert_no_violation();
    let mut h = acknowledged();
    h.observe(Obs::Disk { node: 2, fault: DiskFault::Error, log: true });
    h.event(2, Event::Durable(z(2)));
    h.assert_violates("U5");
    // The server keeps leading after its log write has failed.
    let mut h = acknowledged();
    h.observe(Obs::Disk { node: 2, fault: DiskFault::Full, log: true });
    h.time = 10_000;
    h.event(2, Event::FsyncTook(1));
    h.assert_violates("U5");
}

#[test]
fn u5_disk_hangs_without_an_error() {
    // The leader keeps proposing, but none of the proposals becomes durable on its disk.
    let hangs = |fault: Option<FaultKind>| {
        let mut h = acknowledged();
        if let Some(kind) = fault {
            h.observe(Obs::Fault(&FaultSpec::new(1, At::Tick { tick: 1 }, kind)));
        }
        for (n, at) in [(3, 0), (4, 1000), (5, 10_000)] {
            h.time = at;
            h.request(n as i32, &create("/b"));
            let r = h.create(z(n), n as i32, &format!("/{n}"));
            h.propose(z(n), &r);
        }
        h.violated
    };
    assert_eq!(hangs(None), Some("U5"));
    assert_eq!(hangs(Some(FaultKind::Pause)), None, "a paused server cannot notice the hung disk");
}
