//! The cases of crashes, failing disks and recovery.

use quorate_core::error::DiskError;
use quorate_core::event::{Dir, DiskOp, FileName, Health, Role};
use quorate_core::ids::{Epoch, Zxid};

use super::{Cases, Scene};
use crate::check::case::Case;
use crate::check::observe::Down;
use crate::disk::SimDisk;
use crate::disk::formats::{self, LOG_HEADER, incoming_log_zxid, log_zxid, snapshot_zxid};

const OWN_SNAPSHOT: &str = "own-snapshot.tmp";
const INCOMING_SNAPSHOT: &str = "incoming-snapshot.tmp";
const STATE: &str = "state";
const NEW_LINEAGE: &str = "lineage.tmp";
const NEW_INTENT: &str = "currentEpoch.tmp.new";

/// A change to the files that a crash can interrupt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Change {
    EpochFile,
    Intent,
    OwnSnapshot,
    /// The state record announces the installation of the first snapshot.
    FirstInstall,
    IncomingSnapshot,
}

/// What has happened to one server's disk.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The last change whose directory has not been synced yet.
    unfinished: Option<Change>,
    has_unsynced_log: bool,
    /// After a failed fsync of the log, whether the server has been synced since.
    failed_fsync: Option<bool>,
    has_lied: bool,
    pub(super) has_failed_snapshot: bool,
    /// Whether this recovery has found no history, and has begun to write.
    is_recreating: bool,
    undeleted: Vec<FileName>,
    /// Whether the state record has been read since a check last read a snapshot.
    has_read_state: bool,
    /// The accepted and the current epoch in the files when the process last stopped.
    epochs: Option<[Option<Epoch>; 2]>,
    /// The zxid of the snapshot that this recovery has loaded.
    snapshot: Zxid,
}

fn epoch_files(disk: &SimDisk) -> [Option<Epoch>; 2] {
    ["acceptedEpoch", "currentEpoch"].map(|name| formats::epoch(disk.bytes(&FileName::new(Dir::Data, name))?))
}

fn is_log(file: &FileName) -> bool {
    log_zxid(&file.name).is_some()
}

fn is_snapshot(file: &FileName) -> bool {
    snapshot_zxid(&file.name).is_some()
}

impl History {
    pub(super) fn on_sync(&mut self) {
        self.failed_fsync = self.failed_fsync.map(|_| true);
    }

    pub(super) fn note_epoch_files(&mut self, disk: &SimDisk) {
        self.epochs = Some(epoch_files(disk));
    }
}

impl Cases {
    pub(super) fn compare_epoch_files(&mut self, scene: &Scene<'_>, n: usize) {
        let Some([was_accepted, was_current]) = self.servers[n].disk.epochs else { return };
        let [accepted, current] = epoch_files(&scene.nodes[n].disk);
        let is_raised = was_current.is_some() && current > was_current;
        self.counts.reach_if(Case::RaisedAcceptedEpoch, was_accepted.is_some() && accepted > was_accepted);
        self.counts.reach_if(Case::RaisedCurrentEpoch, is_raised);
        self.counts.reach_if(Case::CurrentAboveAccepted, is_raised && current > accepted);
    }

    pub(super) fn on_crash(&mut self, n: usize, how: &Down<'_>) {
        let (server, counts) = (&mut self.servers[n], &mut self.counts);
        let (change, is_recreating) = (server.disk.unfinished.take(), std::mem::take(&mut server.disk.is_recreating));
        let is_ahead_of_epoch = server.logged.epoch() > server.current_epoch;
        match how {
            Down::PowerCut => {
                server.has_lost_power = true;
                let is_in_discovery = server.is_syncing() && server.term.is_connected && !server.term.has_acked_epoch;
                let is_after_install = server.term.receives_snapshot && server.term.has_installed_snapshot;
                counts.reach_if(Case::PowerLossBeforeFsync, std::mem::take(&mut server.disk.has_unsynced_log));
                counts.reach_if(Case::PowerLossAfterFailedFsync, server.disk.failed_fsync.take() == Some(true));
                counts.reach_if(Case::PowerLossInEpochWrite, change == Some(Change::EpochFile));
                counts.reach_if(Case::PowerLossInIntent, change == Some(Change::Intent) && is_ahead_of_epoch);
                counts.reach_if(Case::PowerLossInInstall, change == Some(Change::FirstInstall));
                counts.reach_if(Case::PowerLossAfterInstall, is_after_install);
                counts.reach_if(Case::PowerLossInDiscovery, is_in_discovery);
                counts.reach_if(Case::PowerLossInRecovery, server.is(Role::Recovering));
                counts.reach_if(Case::PowerLossInBatches, server.term.has_applied_in_sync);
            }
            Down::Kill => {
                let is_last =
                    server.logged.counter() == self.epoch_len && server.logged.epoch() >= server.current_epoch;
                counts.reach_if(Case::KillAfterSnapshot, change == Some(Change::OwnSnapshot));
                counts.reach_if(Case::KillInInstall, change == Some(Change::IncomingSnapshot));
                counts.reach_if(Case::KillInEmptyRecovery, is_recreating);
                counts.reach_if(Case::KillInNewEpoch, server.is(Role::Standalone) && (is_last || is_ahead_of_epoch));
            }
            Down::Halt(_) => {}
        }
    }

    pub(super) fn on_recovery(&mut self, scene: &Scene<'_>, n: usize, last: Zxid, health: Health) {
        let (server, counts, truth) = (&mut self.servers[n], &mut self.counts, &scene.nodes[n].ground_truth);
        let snapshot = std::mem::take(&mut server.disk.snapshot);
        counts.reach_if(Case::SnapshotAndLog, snapshot.counter() > 0 && last > snapshot);
        let has_no_log = scene.spec.topology.forgetful_observers && !scene.spec.is_voter(n);
        counts.reach_if(Case::ObserverForgets, has_no_log && last == Zxid::ZERO && server.has_applied);
        match health {
            Health::Damaged => counts.reach(Case::RecoversDamaged),
            Health::Doubtful => {
                counts.reach(Case::RecoversDoubtful);
                counts.reach_if(Case::DoubtedLoss, last < truth.durable);
            }
            Health::Empty if truth.wiped => {
                counts.reach_if(Case::EmptyAfterEpoch, truth.accepted > 0 && server.logged.counter() == 0);
            }
            Health::Empty => {}
            Health::Intact => counts.reach_if(Case::UnnoticedLoss, truth.has_corrupt_log_end && last < truth.durable),
        }
        (server.health, server.disk.is_recreating) = (Some(health), false);
        server.recoveries += 1;
    }

    pub(super) fn on_snapshot_loaded(&mut self, scene: &Scene<'_>, n: usize, zxid: Zxid) {
        let (server, disk) = (&mut self.servers[n], &scene.nodes[n].disk);
        if server.is(Role::Recovering) {
            let newest = disk.names(Dir::Log).filter(|name| log_zxid(name).is_some()).max_by_key(|name| log_zxid(name));
            let log = newest.and_then(|name| disk.bytes(&FileName::new(Dir::Log, name)));
            let last = log.and_then(|bytes| formats::records(bytes, LOG_HEADER).last());
            self.counts.reach_if(Case::SnapshotBeyondLog, last.is_some_and(|record| record.zxid < zxid));
            server.disk.snapshot = zxid;
        }
    }

    pub(super) fn on_disk_request(&mut self, scene: &Scene<'_>, n: usize, op: &DiskOp) {
        let (server, node) = (&mut self.servers[n], &scene.nodes[n]);
        self.counts.reach_if(Case::RepairsFiles, matches!(op, DiskOp::Create(_)) && node.is_repairing());
        match op {
            DiskOp::ReadRange(file, ..) if &*file.name == STATE => server.disk.has_read_state = true,
            DiskOp::ReadRange(file, _, 1) if is_snapshot(file) => {
                self.counts.reach_if(Case::PartialCheck, !std::mem::take(&mut server.disk.has_read_state));
            }
            DiskOp::Create(file) if &*file.name == INCOMING_SNAPSHOT => server.term.receives_snapshot = true,
            DiskOp::Create(file) if &*file.name == NEW_LINEAGE => {
                server.term.has_installed_snapshot = server.term.receives_snapshot;
            }
            DiskOp::Create(file) if &*file.name == NEW_INTENT && node.is_repairing() => {
                self.counts.reach(Case::IntentRewritten)
            }
            DiskOp::Create(file) if incoming_log_zxid(&file.name).is_some() => self.counts.reach(Case::OlderSnapshot),
            DiskOp::Create(_) if server.is(Role::Recovering) => server.disk.is_recreating = node.ground_truth.wiped,
            DiskOp::Truncate(file, length) if server.is(Role::Recovering) && is_log(file) => {
                let tail = node.disk.bytes(file).and_then(|bytes| bytes.get(*length as usize..));
                let is_torn = tail.is_some_and(|tail| tail.iter().any(|byte| *byte != 0));
                self.counts.reach_if(Case::TornTail, is_torn);
                server.process.has_cut_tail |= is_torn;
            }
            DiskOp::Rename(from, to) if &*from.name == INCOMING_SNAPSHOT => {
                let is_twin = |name: &str| name != &*to.name && snapshot_zxid(name) == snapshot_zxid(&to.name);
                self.counts.reach_if(Case::SnapshotTwin, node.disk.names(Dir::Data).any(is_twin));
            }
            DiskOp::Rename(_, file) if is_snapshot(file) => {
                let (exists, is_damaged) = (node.disk.bytes(file).is_some(), node.disk.is_damaged(file));
                self.counts.reach_if(Case::SnapshotRewritten, is_damaged && server.is(Role::Leading));
                self.counts.reach_if(Case::SnapshotReplaced, exists && !is_damaged);
            }
            _ => {}
        }
    }

    /// Server `n`'s disk has executed `op`, or has failed to with `error`.
    pub(in crate::world) fn on_disk_result(
        &mut self,
        n: usize,
        disk: &SimDisk,
        op: &DiskOp,
        error: Option<&DiskError>,
    ) {
        match op {
            // A check of the files reads a single byte.
            DiskOp::ReadRange(_, _, 1) | DiskOp::Evict(_) => return,
            DiskOp::ReadRange(file, ..) => return self.on_read(n, disk, file, matches!(error, Some(DiskError::Io(_)))),
            _ => {}
        }
        let (server, counts) = (&mut self.servers[n], &mut self.counts);
        let (role, history) = (server.process.role, &mut server.disk);
        match (op, error) {
            (
                DiskOp::Create(file) | DiskOp::WriteAt(file, ..) | DiskOp::Fsync(file) | DiskOp::Rename(file, _),
                Some(_),
            ) if &*file.name == OWN_SNAPSHOT => {
                counts.reach_if(Case::FullInSnapshot, error == Some(&DiskError::Full));
                history.has_failed_snapshot = true;
            }
            (_, Some(DiskError::Full)) => {
                counts.reach_if(Case::FullOnFollower, role == Some(Role::Following));
                counts.reach_if(Case::FullOnLeader, role == Some(Role::Leading));
            }
            (DiskOp::Fsync(file), Some(_)) if is_log(file) => {
                counts.reach_if(Case::FailedAfterFalseFsync, history.has_lied);
                history.failed_fsync = Some(false);
            }
            (DiskOp::Unlink(file), Some(DiskError::Io(_))) => history.undeleted.push(file.clone()),
            (_, Some(_)) => {}
            (DiskOp::Unlink(file), None) => counts.reach_if(Case::DeleteRetried, history.undeleted.contains(file)),
            (DiskOp::WriteAt(file, ..), None) if file.dir == Dir::Log => history.has_unsynced_log = true,
            (DiskOp::Fsync(file), None) if file.dir == Dir::Log => {
                (history.has_unsynced_log, history.has_lied) = (false, disk.has_lied());
            }
            (DiskOp::Create(file), None) if &*file.name == NEW_INTENT => history.unfinished = Some(Change::Intent),
            (DiskOp::Rename(from, to), None) => match &*from.name {
                OWN_SNAPSHOT => history.unfinished = Some(Change::OwnSnapshot),
                INCOMING_SNAPSHOT => history.unfinished = Some(Change::IncomingSnapshot),
                _ if to.name.ends_with("Epoch") => history.unfinished = Some(Change::EpochFile),
                _ => {}
            },
            (DiskOp::FsyncDir(Dir::Side), None) if server.term.receives_snapshot && !disk.has_snapshots() => {
                history.unfinished = Some(Change::FirstInstall);
            }
            (DiskOp::FsyncDir(Dir::Data), None) => history.unfinished = None,
            _ => {}
        }
    }

    fn on_read(&mut self, n: usize, disk: &SimDisk, file: &FileName, has_failed: bool) {
        let (server, counts) = (&self.servers[n], &mut self.counts);
        if server.is(Role::Recovering) {
            counts.reach_if(Case::UnreadableLog, has_failed && is_log(file));
            counts.reach_if(Case::UnreadableState, has_failed && &*file.name == "state");
        }
        counts.reach_if(Case::PurgeInInstall, server.term.receives_snapshot && is_snapshot(file));
        if server.is(Role::Leading) {
            let is_bad = has_failed || disk.is_damaged(file);
            counts.reach_if(Case::LeaderReadsBadLog, is_bad && is_log(file));
            counts.reach_if(Case::LeaderReadsBadSnapshot, is_bad && is_snapshot(file));
            counts.reach_if(Case::ServedFromLog, is_log(file) && self.servers.iter().all(|server| server.term.serves));
            self.servers[n].term.has_read_bad_file |= is_bad;
        }
    }
}
