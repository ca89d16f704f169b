//! The rules for removing logs and snapshots: purges, truncations, installations, and keeping the files first.

use quorate_core::event::{Dir, DiskOp, FileName, Health, Role};
use quorate_core::ids::Zxid;

use super::files::has_durable_snapshot;
use super::{Kind, Rule, Scene, Shadow, log_file, state_file};
use crate::disk::formats::{self, Install, LOG_HEADER, Mark, State};

/// The number of snapshots that a purge retains whatever the configuration says.
const RETAIN_MIN: usize = 3;

#[derive(Debug, Default)]
pub(super) struct Purge {
    /// The snapshots that the server has read to their end, and those that were corrupt when it began to.
    verified: Vec<Zxid>,
    corrupt: Vec<Zxid>,
    read_but_last_byte: Vec<Zxid>,
    /// The files whose removal has failed.
    strays: Vec<FileName>,
    /// Whether any operation on the bulk lane has failed, and whether one was an fsync of the snapshots' directory.
    has_failed: bool,
    may_have_unlisted_snapshot: bool,
    /// Whether the server has read snapshots for another purpose than a purge. Such a pass begins with an eviction.
    pub(super) has_other_reads: bool,
    /// Whether a sync has removed a snapshot. A later one with its zxid is then wrongly listed in `verified`.
    has_abandoned_snapshot: bool,
    /// The least zxid from which the state record may still promise the log.
    pub(super) log_start: Zxid,
}

impl Purge {
    pub(super) fn read(&mut self, scene: &Scene<'_>, file: &FileName, [at, length]: [u64; 2], bytes: &[u8]) {
        let Some(zxid) = formats::snapshot_zxid(&file.name) else { return };
        let contents = scene.disk.bytes(file).unwrap_or_default();
        // A check reads a single byte, and so may a purge that has read all the others.
        if length <= 1 && !(length == 1 && self.read_but_last_byte.contains(&zxid)) {
            return;
        }
        self.read_but_last_byte.extend((at as usize + bytes.len() + 1 == contents.len()).then_some(zxid));
        if at == 0 {
            self.corrupt.retain(|corrupt| *corrupt != zxid);
            self.corrupt.extend((!formats::is_snapshot(contents)).then_some(zxid));
        }
        if at as usize + bytes.len() >= contents.len()
            && !self.corrupt.contains(&zxid)
            && !self.verified.contains(&zxid)
        {
            self.verified.push(zxid);
        }
    }

    pub(super) fn failed(&mut self, op: &DiskOp) {
        self.has_failed = true;
        self.may_have_unlisted_snapshot |= *op == DiskOp::FsyncDir(Dir::Data);
        if let DiskOp::Unlink(file) = op {
            self.strays.push(file.clone());
        }
    }

    pub(super) fn is_stray(&self, file: &FileName) -> bool {
        self.strays.contains(file) || (self.may_have_unlisted_snapshot && file.dir == Dir::Data)
    }

    /// Forgets what the server forgets when it lists its directories. It still retries the removals that have failed.
    pub(super) fn restart(&mut self) {
        *self = Self { strays: std::mem::take(&mut self.strays), has_failed: self.has_failed, ..Self::default() };
    }

    /// Returns the oldest snapshot that a purge retains, if enough are verified.
    fn oldest_retained(&self, scene: &Scene<'_>) -> Option<Zxid> {
        let mut valid: Vec<Zxid> =
            scene.snapshots().map(|(zxid, _)| zxid).filter(|z| self.verified.contains(z)).collect();
        valid.sort_unstable();
        valid.dedup();
        valid.into_iter().nth_back(scene.peer.config().storage.retain_count.max(RETAIN_MIN) - 1)
    }
}

impl Shadow {
    /// Returns whether the server may have forgotten a file, because a purge is removing it or an operation has failed.
    pub(super) fn is_purged(&self, file: &FileName) -> bool {
        let removes = |op: &DiskOp| matches!(op, DiskOp::Unlink(removed) if removed == file);
        self.purge.is_stray(file) || self.lanes[1].iter().any(|pending| removes(&pending.op))
    }

    fn next_log(&self, scene: &Scene<'_>, first: Zxid) -> Option<Zxid> {
        scene.logs().chain(self.log.open_file()).filter(|next| *next > first).min()
    }

    pub(super) fn purges(&mut self, scene: &mut Scene<'_>, file: &FileName) {
        let happened = || format!("the server purges {}", file.name);
        let may_purge = self.receiving.is_none() && self.recovery.is_none() && self.health != Some(Health::Damaged);
        scene.rulebook.require(Rule::PurgeWaits, may_purge, happened);
        if self.purge.strays.contains(file) {
            return;
        }
        // The zxid of the oldest snapshot that can do without the file.
        let needed = match formats::log_zxid(&file.name) {
            Some(first) => self.next_log(scene, first).map(|next| Zxid(next.0 - 1)),
            None => formats::snapshot_zxid(&file.name).map(Zxid::next),
        };
        let is_safe = needed.is_some() && needed <= self.purge.oldest_retained(scene);
        scene.rulebook.require(Rule::PurgeSafe, is_safe, happened);
        self.purge.log_start = self.purge.log_start.max(needed.unwrap_or_default());
    }

    pub(super) fn ends_purge(&self, scene: &mut Scene<'_>) {
        let has_no_readers = scene.peer.config().observer_port.is_none() && !self.lineage.has_sent_snapshot;
        let has_no_readers = has_no_readers && scene.peer.role() != Role::Leading;
        if !has_no_readers || self.purge.has_failed || self.purge.has_other_reads || !scene.disk.is_intact() {
            return;
        }
        let Some(oldest) = self.purge.oldest_retained(scene).filter(|_| !self.purge.has_abandoned_snapshot) else {
            return;
        };
        let snapshots = scene.snapshots().filter(|(zxid, _)| *zxid < oldest).map(|(_, n)| FileName::new(Dir::Data, n));
        let logs = scene.logs().filter(|first| self.next_log(scene, *first).is_some_and(|next| next <= oldest.next()));
        let left = snapshots.chain(logs.map(log_file)).find(|file| !self.is_purged(file));
        scene.rulebook.require(Rule::PurgeComplete, left.is_none(), || format!("a purge to {oldest} leaves {left:?}"));
    }

    /// Judges a removal that is not a purge. The file is cut at the offset `at`, or removed if that is 0.
    pub(super) fn removes(&mut self, scene: &mut Scene<'_>, file: &FileName, at: usize) {
        if scene.disk.length(file).is_none() {
            return;
        }
        if self.recovery.is_some() {
            return self.recovery_removes(scene, file, at);
        }
        self.purge.has_abandoned_snapshot |= formats::snapshot_zxid(&file.name).is_some();
        let happened = || format!("the server removes {} from byte {at}", file.name);
        if let Some(first) = formats::log_zxid(&file.name) {
            let is_below = |bytes: &[u8]| {
                let place = Mark::newest(bytes).unwrap_or_default().place;
                place.zxid < first || (place.file, place.offset) <= (first, at.max(LOG_HEADER))
            };
            scene.require_durable(Rule::MarkLowered, &FileName::new(Dir::Side, "watermark"), is_below, "cuts its log");
        }
        let holds_history = formats::snapshot_zxid(&file.name) != Some(Zxid::ZERO);
        let install = self.files.state.and_then(|state| state.install);
        if holds_history && ((self.has_corrupt_data && install.is_none()) || self.lineage.must_keep == Some(true)) {
            scene.rulebook.require(Rule::FilesKept, scene.disk.is_kept(file, at > 0), happened);
        }
        if let Some(install) = install {
            return check_superseded(scene, file, install);
        }
        self.check_newest_first(scene, file);
        if !self.has_corrupt_data && !scene.disk.is_damaged(file) {
            let is_right =
                self.truncation.is_some_and(|to| self.lineage.may_end_at(to) && follows(scene, file, at, to));
            scene.rulebook.require(Rule::TruncationExact, is_right, happened);
        }
    }

    pub(super) fn check_newest_first(&self, scene: &mut Scene<'_>, file: &FileName) {
        let Some(first) = formats::log_zxid(&file.name) else { return };
        let later = scene.disk.durable_names(Dir::Log).filter_map(formats::log_zxid).filter(|next| *next > first);
        let has_record = |file: &FileName| {
            let bytes = scene.disk.durable_bytes(file).unwrap_or_default();
            formats::record_at(bytes, LOG_HEADER).is_some() && !self.is_purged(file)
        };
        let later = later.map(log_file).find(has_record);
        scene
            .rulebook
            .require(Rule::NewestFirst, later.is_none(), || format!("it cuts {} before {later:?}", file.name));
    }

    pub(super) fn preserves(&self, scene: &mut Scene<'_>, file: &FileName) {
        if self.recovery.is_none() && !self.has_corrupt_data {
            let happened = || format!("the server keeps {} although the leader has proved its history", file.name);
            scene.rulebook.require(Rule::FilesKept, self.lineage.must_keep != Some(false), happened);
        }
    }

    pub(super) fn truncated(&mut self, scene: &mut Scene<'_>, to: Zxid) {
        let last = self.lineage.truncated(to).unwrap_or_default();
        self.log.reset(last.min(to));
        (self.truncation, self.purge.has_other_reads) = (None, true);
        if self.health == Some(Health::Damaged) || !scene.disk.is_intact() {
            return;
        }
        let logs = scene.disk.durable_names(Dir::Log).filter_map(formats::log_zxid).map(log_file);
        let is_left = |file: &FileName| {
            let mut records = formats::records(scene.disk.durable_bytes(file).unwrap_or_default(), LOG_HEADER);
            !self.is_purged(file) && records.any(|record| record.zxid > to)
        };
        let is_gone = logs.filter(is_left).count() == 0 && self.newest_snapshot(scene) <= Some(to);
        scene.rulebook.require(Rule::TruncationExact, is_gone, || format!("transactions after {to} are left"));
        let is_lowered =
            |bytes: &[u8]| Mark::newest(bytes).is_some_and(|mark| mark.committed.max(mark.place.zxid) <= to);
        scene.require_durable(Rule::MarkLowered, &FileName::new(Dir::Side, "watermark"), is_lowered, "cuts its log");
        let is_lowered = |bytes: &[u8]| State::read(bytes).is_some_and(|state| state.epoch_ends[0] <= to);
        scene.require_durable(Rule::MarkLowered, &state_file(), is_lowered, "cuts its log");
    }
}

/// Returns whether the part of a file from the offset `at` on has, or may have, only transactions after `to`.
fn follows(scene: &Scene<'_>, file: &FileName, at: usize, to: Zxid) -> bool {
    let bytes = scene.disk.bytes(file).unwrap_or_default();
    if Kind::of(file) == Kind::Snapshot {
        return formats::snapshot_end(bytes).is_none_or(|end| end > to);
    }
    let kept = formats::records(bytes, LOG_HEADER).take_while(|record| record.zxid <= to).last();
    kept.map_or(0, |record| record.end) == at
}

/// Judges the removal of a file during an installation.
pub(super) fn check_superseded(scene: &mut Scene<'_>, file: &FileName, install: Install) {
    let has_twin = scene.snapshots().any(|(zxid, name)| zxid == install.zxid && name != &*file.name);
    let is_replaced = has_durable_snapshot(scene, install.zxid)
        && formats::snapshot_zxid(&file.name)
            .is_none_or(|zxid| zxid > install.zxid || (zxid == install.zxid && has_twin));
    scene.rulebook.require(Rule::InstallOrder, is_replaced, || format!("{install:?} removes {}", file.name));
    let is_announced = |bytes: &[u8]| State::read(bytes).is_some_and(|state| state.install == Some(install));
    scene.require_durable(Rule::InstallOrder, &state_file(), is_announced, "replaces its log");
}
