//! The rules of a server's own snapshots (docs/protocol/storage.md 5).

use quorate_core::event::{Dir, DiskOp, Event, FileName, Role};
use quorate_core::ids::{DiskOpId, Millis, Zxid};

use super::{Kind, Rule, Scene, Shadow};
use crate::disk::formats;

/// The delay in ms before a failed snapshot is tried again.
const RETRY_DELAY_MS: Millis = 10_000;

#[derive(Clone, Copy, Debug)]
struct Writing {
    first_op: DiskOpId,
    zxid: Zxid,
    /// The number of records that no longer count once the snapshot is complete.
    covered: u64,
}

/// The server's counts of the log since its last snapshot depend on what was applied when, so the rules keep bounds.
#[derive(Debug, Default)]
pub(super) struct Snapshots {
    records_min: u64,
    records_max: u64,
    pub(super) bytes_min: u64,
    /// The zxid of the snapshot that was begun last. The log may still lack earlier records.
    pub(super) newest: Zxid,
    /// The length of the largest snapshot, in bytes.
    largest: u64,
    writing: Option<Writing>,
    /// When a snapshot may be tried again, if the last one has failed. The server may have waited from a later failure.
    retry_at: Option<Millis>,
    has_failed: bool,
    /// Whether an operator, a learner, a new configuration or the lack of any snapshot may be the reason for the next.
    pub(super) may_be_requested: bool,
    has_applied: bool,
}

fn largest(scene: &Scene<'_>) -> u64 {
    let lengths = scene.snapshots().filter_map(|(_, name)| scene.disk.length(&FileName::new(Dir::Data, name)));
    lengths.max().unwrap_or(0)
}

impl Snapshots {
    pub(super) fn recovered(&mut self, scene: &Scene<'_>, records: u64, has_snapshot: bool) {
        (self.records_min, self.bytes_min, self.writing, self.largest) = (records, 0, None, largest(scene));
        // A reload that cannot read the log keeps the count.
        self.records_max = self.records_max.max(records);
        self.may_be_requested |= !has_snapshot;
    }

    pub(super) fn installed(&mut self, scene: &Scene<'_>) {
        (self.records_min, self.records_max, self.bytes_min, self.largest) = (0, 0, 0, largest(scene));
    }

    pub(super) fn abandoned(&mut self) {
        // A server that already has a snapshot of this zxid removes the new one, and still completes it.
        self.writing.iter_mut().for_each(|writing| writing.first_op = DiskOpId(u64::MAX));
    }

    pub(super) fn failed(&mut self, scene: &Scene<'_>, ticket: DiskOpId, op: &DiskOp, kind: Kind) {
        self.has_failed |= kind == Kind::OwnSnapshot || *op == DiskOp::FsyncDir(Dir::Data);
        self.may_be_requested |= matches!(op, DiskOp::ReadRange(..));
        if kind == Kind::OwnSnapshot && self.writing.is_some_and(|writing| writing.first_op <= ticket) {
            self.retry_at = Some(scene.now() + RETRY_DELAY_MS);
        }
    }

    pub(super) fn on_event(&mut self, scene: &Scene<'_>, event: &Event) {
        match *event {
            Event::Logged { .. } => (self.records_min, self.records_max) = (self.records_min + 1, self.records_max + 1),
            Event::Applied { .. } => self.has_applied = true,
            Event::SnapshotTaken { bytes, .. } => {
                self.records_max = self.records_max.saturating_sub(self.writing.take().map_or(0, |w| w.covered));
                (self.largest, self.retry_at, self.has_failed) = (self.largest.max(bytes), None, false);
            }
            Event::Elected { leader, .. } => self.may_be_requested |= leader == scene.peer.config().sid,
            Event::MembersInForce { .. } => self.may_be_requested = true,
            _ => {}
        }
    }

    pub(super) fn renames(&self, scene: &mut Scene<'_>, contents: Option<&[u8]>, to: &FileName) {
        let Some(bytes) = contents else { return };
        let zxid = self.writing.map(|writing| writing.zxid);
        let is_right = formats::is_snapshot(bytes)
            && formats::snapshot_end(bytes) == zxid
            && formats::snapshot_zxid(&to.name) == zxid;
        scene.rulebook.require(Rule::SnapshotComplete, is_right, || format!("the snapshot of {zxid:?} is {}", to.name));
    }

    pub(super) fn check_due(&mut self, scene: &mut Scene<'_>) {
        if !std::mem::take(&mut self.has_applied) || self.has_failed {
            return;
        }
        let (peer, storage) = (scene.peer, &scene.peer.config().storage);
        // The server adds up to a quarter at random.
        let share = self.largest.saturating_mul(storage.snapshot_log_permille).div_ceil(800);
        let has_grown = self.largest <= storage.small_snapshot || self.bytes_min >= share;
        let is_due = (self.records_min > storage.snap_count && has_grown)
            || (storage.snap_size_bytes > 0 && self.bytes_min > storage.snap_size_bytes);
        if is_due && peer.serving() && peer.role() != Role::ReadOnly {
            let happened = || format!("the server takes no snapshot after {} records", self.records_min);
            scene.rulebook.require(Rule::SnapshotDue, peer.is_taking_snapshot(), happened);
        }
    }
}

impl Shadow {
    pub(super) fn begins_snapshot(&mut self, scene: &mut Scene<'_>, first_op: DiskOpId) {
        let (own, peer, config) = (&mut self.snapshots, scene.peer, scene.peer.config());
        let takes_requests = peer.role() == Role::Leading || config.observer_port.is_some() || config.features.reconfig;
        let may_be_requested = std::mem::replace(&mut own.may_be_requested, takes_requests) || takes_requests;
        if !may_be_requested
            && !scene.node.ground_truth.corrupt
            && scene.disk.is_intact()
            && config.storage.snap_size_bytes == 0
        {
            let has_none = scene.snapshots().next().is_none() || own.has_failed;
            let is_due = (has_none || own.records_max > config.storage.snap_count / 2)
                && own.retry_at.is_none_or(|at| at <= scene.now());
            let happened = || format!("the server begins a snapshot after {} records", own.records_max);
            scene.rulebook.require(Rule::SnapshotEarly, is_due, happened);
        }
        let covered = own.records_max.saturating_sub(peer.log_status().tail_entries as u64);
        own.writing = Some(Writing { first_op, zxid: peer.tree().last_zxid(), covered });
        (own.records_min, own.bytes_min, self.log.must_roll) = (0, 0, true);
        own.newest = peer.tree().last_zxid();
        self.lineage.check_stored(scene, peer.tree().last_zxid());
    }
}
