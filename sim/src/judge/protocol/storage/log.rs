//! The rules of the log writer (docs/protocol/storage.md 2).

use std::collections::VecDeque;

use quorate_core::event::{Dir, DiskOp, FileName};
use quorate_core::ids::{DiskOpId, Epoch, Zxid};

use super::{Rule, Scene, Shadow};
use crate::disk::formats::{self, LOG_HEADER, LOG_START, Place};

#[derive(Debug)]
struct OpenFile {
    name: FileName,
    first: Zxid,
    end: usize,
    allocated: usize,
}

/// The records of one write.
#[derive(Debug)]
struct Group {
    start: usize,
    first: Zxid,
    last: Place,
    /// The newest operation of the group, and whether it has succeeded.
    ticket: DiskOpId,
    is_done: bool,
    lacks_sync: bool,
    lacks_directory_sync: bool,
}

#[derive(Debug, Default)]
pub(super) struct Log {
    /// The last logged zxid.
    pub(super) last: Zxid,
    /// The end of the last group that has become durable since the log was reset.
    pub(super) end: Option<Place>,
    /// The durable current epoch.
    pub(super) epoch: Epoch,
    /// Whether a snapshot has begun since the last group.
    pub(super) must_roll: bool,
    unwritten: VecDeque<Zxid>,
    open: Option<OpenFile>,
    group: Option<Group>,
}

impl Log {
    pub(super) fn reset(&mut self, last: Zxid) {
        (self.last, self.end, self.open) = (last, None, None);
        self.group.take_if(|group| group.is_done);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.group.as_ref().is_none_or(|group| group.is_done) && self.unwritten.is_empty()
    }

    pub(super) fn first_undurable(&self) -> Option<Zxid> {
        self.group.as_ref().filter(|group| !group.is_done).map(|group| group.first).or(self.unwritten.front().copied())
    }

    /// Returns the zxid in the name of the open file, which the disk may not have created yet.
    pub(super) fn open_file(&self) -> Option<Zxid> {
        self.open.as_ref().map(|open| open.first)
    }

    pub(super) fn logged(&mut self, zxid: Zxid) {
        self.last = zxid;
        self.unwritten.push_back(zxid);
    }

    /// Returns whether this operation has made a group durable. The server acts on that before it reports it.
    pub(super) fn succeeded(&mut self, ticket: DiskOpId) -> bool {
        let Some(group) = self.group.as_mut().filter(|group| group.ticket == ticket) else { return false };
        (group.is_done, self.end) = (true, Some(group.last));
        true
    }

    fn is_full(&self, scene: &Scene<'_>) -> bool {
        let limit = scene.peer.config().storage.log_size_limit as usize;
        self.must_roll || self.open.as_ref().is_none_or(|open| limit > 0 && open.end > limit)
    }
}

impl Shadow {
    /// Returns whether this operation only cuts off the padding of the open file, or a group whose write has failed.
    pub(super) fn is_ending_log(&self, op: &DiskOp) -> bool {
        let DiskOp::Truncate(name, at) = op else { return false };
        let is_padding = |open: &OpenFile| open.name == *name && open.end == *at as usize;
        self.must_halt || (!self.log.unwritten.is_empty() && self.log.open.as_ref().is_some_and(is_padding))
    }

    pub(super) fn writes_log(&mut self, scene: &mut Scene<'_>, ticket: DiskOpId, op: &DiskOp) {
        let log = &mut self.log;
        match (op, &mut log.open, &mut log.group) {
            (DiskOp::Create(name), ..) => self.opens_log(scene, name),
            (DiskOp::WriteAt(_, 0, bytes), ..) => {
                let is_header = bytes.strip_prefix(LOG_START) == Some(&[0; 8]);
                scene.rulebook.require(Rule::GroupContents, is_header, || format!("a log begins with {bytes:?}"));
            }
            (DiskOp::WriteAt(name, at, bytes), ..) => self.writes_group(scene, ticket, name, *at as usize, bytes),
            (DiskOp::Extend(_, length), Some(open), _) => open.allocated = *length as usize,
            (DiskOp::Truncate(_, at), _, Some(group)) => {
                let happened = || format!("the server discards a failed group from byte {at}");
                scene.rulebook.require(Rule::LogAllocated, *at as usize == group.start, happened);
            }
            (DiskOp::Truncate(..), Some(open), None) => open.allocated = open.end,
            (DiskOp::Fsync(name), Some(open), Some(group)) if group.lacks_sync && *name == open.name => {
                (group.lacks_sync, group.ticket) = (false, ticket);
            }
            (DiskOp::FsyncDir(_), _, Some(group)) if group.lacks_directory_sync => {
                (group.lacks_directory_sync, group.ticket) = (false, ticket);
            }
            _ => {}
        }
    }

    fn opens_log(&mut self, scene: &mut Scene<'_>, name: &FileName) {
        let (log, first) = (&mut self.log, formats::log_zxid(&name.name).unwrap_or_default());
        let overwrites = scene.disk.bytes(name).and_then(|old| formats::record_at(old, LOG_HEADER)).is_some()
            && !scene.disk.is_damaged(name)
            && !self.purge.is_stray(name);
        let is_due = log.is_full(scene) && log.unwritten.front() == Some(&first) && !overwrites;
        scene.rulebook.require(Rule::LogRolled, is_due, || format!("the server creates {}", name.name));
        if let Some(old) = &log.open {
            let happened = || format!("the server leaves the padding of {}", old.name.name);
            scene.rulebook.require(Rule::LogAllocated, old.allocated <= old.end, happened);
        }
        log.open = Some(OpenFile { name: name.clone(), first, end: LOG_HEADER, allocated: LOG_HEADER });
        (log.must_roll, self.has_corrupt_data) = (false, false);
    }

    fn writes_group(&mut self, scene: &mut Scene<'_>, ticket: DiskOpId, name: &FileName, at: usize, bytes: &[u8]) {
        let (log, storage) = (&mut self.log, &scene.peer.config().storage);
        let happened = || format!("the server writes {} bytes to {} at byte {at}", bytes.len(), name.name);
        let is_new = at == LOG_HEADER;
        let has_room = is_new || !log.is_full(scene);
        scene.rulebook.require(Rule::LogRolled, has_room, happened);
        let Some(open) = &mut log.open else { return };
        let mut is_right = log.group.is_none() && open.name == *name && open.end == at;
        let (first, mut last) = (log.unwritten.front().copied().unwrap_or_default(), Place::default());
        for record in formats::records(bytes, 0) {
            is_right &= log.unwritten.pop_front() == Some(record.zxid);
            last = Place { file: open.first, zxid: record.zxid, offset: at + record.end, sum: record.sum };
            self.lineage.written(record.zxid, record.payload);
        }
        open.end = at + bytes.len();
        scene.rulebook.require(
            Rule::GroupContents,
            is_right && log.unwritten.is_empty() && last.offset == open.end,
            happened,
        );
        if storage.prealloc_bytes > 0 {
            scene.rulebook.require(Rule::LogAllocated, open.end <= open.allocated, happened);
        }
        let (lacks_sync, lacks_directory_sync) = (storage.force_sync, storage.force_sync && is_new);
        log.group = Some(Group { start: at, first, last, ticket, is_done: false, lacks_sync, lacks_directory_sync });
        if first > self.snapshots.newest {
            self.snapshots.bytes_min += bytes.len() as u64;
        }
        self.stores_epoch(scene, last.zxid);
    }

    /// Checks that recovery would accept the transaction `zxid`, which is about to be stored.
    pub(super) fn stores_epoch(&self, scene: &mut Scene<'_>, zxid: Zxid) {
        if !scene.is_member() {
            // A standalone server records no intent, and may next start as a member.
            let happened = || format!("a standalone server logs {zxid} in epoch {}", self.log.epoch);
            scene.rulebook.require(Rule::EpochBeforeLog, zxid.epoch() <= self.log.epoch, happened);
        } else if zxid.epoch() > self.log.epoch {
            let covers = |bytes: &[u8]| formats::epoch(bytes) >= Some(zxid.epoch());
            let intent = FileName::new(Dir::Data, "currentEpoch.tmp");
            scene.require_durable(Rule::EpochBeforeLog, &intent, covers, "stores a transaction of a new epoch");
        }
    }

    pub(super) fn reports_durable(&mut self, scene: &mut Scene<'_>, zxid: Zxid) {
        let group = self.log.group.take().filter(|group| group.is_done && group.last.zxid == zxid);
        scene
            .rulebook
            .require(Rule::GroupReported, group.is_some(), || format!("the server reports {zxid} as durable"));
    }

    pub(super) fn check_log(&self, scene: &mut Scene<'_>) {
        if let Some(group) = &self.log.group {
            let (is_synced, zxid) = (!group.lacks_sync && !group.lacks_directory_sync, group.last.zxid);
            scene.rulebook.require(Rule::GroupSynced, is_synced, || format!("an fsync is missing after {zxid}"));
            scene
                .rulebook
                .require(Rule::GroupReported, !group.is_done, || format!("{zxid} is not reported as durable"));
        }
        if let Some(zxid) = self.log.unwritten.front() {
            // A truncation reads on the bulk lane.
            let is_busy = !self.is_log_lane_free() || (self.truncation.is_some() && !self.lanes[1].is_empty());
            scene.rulebook.require(Rule::GroupStarted, is_busy, || format!("the server does not write {zxid}"));
        }
    }
}
