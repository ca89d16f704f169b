//! Checks Z13 against the simulated disk: data that a server reports as durable must survive a power loss. The `check`
//! module, in contrast, trusts the server's reports.
//!
//! The check runs whenever a server reports durability or sends an acknowledgement that depends on it. Each log record
//! is parsed once, and a report is checked at the end of the range that it covers. Recovery checks every log file once.

use std::collections::VecDeque;

use quorate_core::event::{Dir, DiskOp, Event, FileName, Health};
use quorate_core::ids::{Epoch, Zxid};

use crate::disk::{SimDisk, formats};

/// Sizes in bytes: a log file's header, the checksum and length before a payload, and those two plus the end marker.
const HEADER: usize = 16;
const PREFIX: usize = 12;
const FRAME: usize = 13;
/// The start and end offsets of the zxid in a payload.
const ZXID: usize = 12;
const ZXID_END: usize = 20;

/// A record that was written to the page cache, with its file and end offset.
#[derive(Debug)]
struct Written {
    zxid: Zxid,
    file: FileName,
    end: u64,
}

/// Tracks the records that one process has written but not yet reported as durable.
#[derive(Debug, Default)]
pub(crate) struct Durability {
    /// The unreported records, in zxid order.
    written: VecDeque<Written>,
    /// Whether recovery has finished. Writes during recovery are file chunks, not records.
    recovered: bool,
    /// The last written zxid at the time a leader's snapshot replaced the tree. Writes up to it may still become
    /// durable.
    before: Option<Zxid>,
    /// The zxid of a leader's snapshot that this process has loaded, until the process acknowledges it or takes a newer
    /// one.
    loaded: Option<Zxid>,
    /// Whether a leader's snapshot has replaced the tree, in a sync that has not ended yet.
    is_installing: bool,
    /// Whether this process has taken part in an election, and so is not a standalone server.
    is_member: bool,
}

fn number<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..at + N)?.try_into().ok()
}

/// Returns the zxid and end offset of each complete record.
fn records(bytes: &[u8]) -> impl Iterator<Item = (Zxid, usize)> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let length = usize::try_from(i32::from_be_bytes(number(bytes, at + PREFIX - 4)?)).ok()?;
        let zxid = Zxid(i64::from_be_bytes(number(bytes, at + PREFIX + ZXID)?));
        at += length + FRAME;
        (length >= ZXID_END && at <= bytes.len()).then_some((zxid, at))
    })
}

fn log_file(first: Zxid) -> FileName {
    FileName::new(Dir::Log, &format!("log.{:x}", first.0))
}

impl Durability {
    /// Records a disk operation that the process has completed.
    pub(crate) fn done(&mut self, op: &DiskOp) {
        let DiskOp::WriteAt(name, at, bytes) = op else { return };
        // A log that comes with a snapshot is reported once it has its final name. That of a repair has nothing new.
        let installed = formats::incoming_log_zxid(&name.name).filter(|_| self.is_installing).map(log_file);
        let name = installed.as_ref().unwrap_or(name);
        if !self.recovered || name.dir != Dir::Log || !name.name.starts_with("log.") {
            return;
        }
        let header = if *at == 0 { HEADER } else { 0 };
        for (zxid, end) in records(bytes.get(header..).unwrap_or_default()) {
            while self.written.back().is_some_and(|w| w.zxid >= zxid) {
                self.written.pop_back();
            }
            self.written.push_back(Written { zxid, file: name.clone(), end: at + (header + end) as u64 });
        }
    }

    /// Checks a server's event against its disk, and describes the data that should be durable but is not.
    pub(crate) fn check_event(&mut self, event: &Event, disk: &SimDisk) -> Option<String> {
        match event {
            Event::Recovered { health, .. } => {
                (self.recovered, self.is_installing) = (true, false);
                // A reload starts from the empty tree if the disk has a log but no snapshot.
                self.loaded.take_if(|loaded| *loaded == Zxid::ZERO && check_snapshot(*loaded, disk).is_some());
                if *health == Health::Damaged { None } else { disk.unsynced_log() }
            }
            Event::Truncated(to) => {
                self.written.retain(|w| w.zxid <= *to);
                None
            }
            Event::TreeReplaced { zxid, .. } if self.recovered => {
                self.before = self.written.back().map(|w| w.zxid);
                self.written.clear();
                (self.loaded, self.is_installing) = (Some(*zxid), true);
                None
            }
            Event::Durable(zxid) => {
                let there = self.written.iter().any(|w| w.zxid == *zxid) || self.before.is_some_and(|end| *zxid <= end);
                let lost = self.check_log(*zxid, disk);
                lost.or_else(|| (!there).then(|| format!("no log record with zxid {zxid} was written")))
            }
            Event::Acked(zxid) => self.check_log(*zxid, disk),
            Event::ElectionStarted { zxid, .. } => {
                self.is_member = true;
                self.check_log(*zxid, disk)
            }
            Event::EpochAccepted(epoch) if !self.is_member => check_state(*epoch, |state| state.accepted, disk),
            Event::EpochCurrent(epoch) if !self.is_member => check_state(*epoch, |state| state.current, disk),
            Event::EpochAccepted(epoch) => check_epoch("acceptedEpoch", *epoch, disk),
            Event::EpochCurrent(epoch) => check_epoch("currentEpoch", *epoch, disk),
            Event::NewLeaderAcked { last_logged, .. } | Event::Established { last_logged, .. } => {
                self.is_installing = false;
                let lost = self.check_log(*last_logged, disk);
                lost.or_else(|| self.loaded.take().and_then(|loaded| check_snapshot(loaded, disk)))
            }
            Event::SnapshotTaken { zxid, .. } => {
                // An older loaded snapshot is no longer needed and may be purged.
                self.loaded = self.loaded.filter(|loaded| loaded > zxid);
                check_snapshot(*zxid, disk)
            }
            _ => None,
        }
    }

    /// Checks that all records written up to `upto` are durable.
    fn check_log(&mut self, upto: Zxid, disk: &SimDisk) -> Option<String> {
        let mut lost = None;
        while self.written.front().is_some_and(|w| w.zxid <= upto)
            && let Some(w) = self.written.pop_front()
        {
            // Checking a later record in the same file also covers this one.
            let covered = self.written.front().is_some_and(|next| next.zxid <= upto && next.file == w.file);
            // A missing file was deliberately moved away by the server.
            if !covered && lost.is_none() && !disk.is_durable_up_to(&w.file, w.end) && disk.length(&w.file).is_some() {
                lost =
                    Some(format!("{} is not synced up to offset {}, where record {} ends", w.file.name, w.end, w.zxid));
            }
        }
        lost
    }
}

fn named(name: &str, prefix: &str) -> Option<Zxid> {
    let digits = name.strip_prefix(prefix)?.split('.').next()?;
    i64::from_str_radix(digits, 16).ok().map(Zxid)
}

/// Describes a gap between log records after the newest snapshot, if there is one. It takes O(log length) and runs once
/// per intact recovery.
pub(crate) fn find_gap(disk: &SimDisk) -> Option<String> {
    let newest = disk.names(Dir::Data).filter_map(|name| named(name, "snapshot.")).max().unwrap_or(Zxid::ZERO);
    let mut files: Vec<Zxid> = disk.names(Dir::Log).filter_map(|name| named(name, "log.")).collect();
    files.sort_unstable();
    let mut last = newest;
    for file in files {
        let name = log_file(file);
        for (zxid, _) in records(disk.bytes(&name)?.get(HEADER..).unwrap_or_default()) {
            if zxid <= newest {
                continue;
            }
            if zxid != last.next() && !(zxid.epoch() > last.epoch() && zxid.counter() == 1) {
                return Some(format!("{} has a gap: {zxid} follows {last}", name.name));
            }
            last = zxid;
        }
    }
    None
}

/// The amount of log after the newest snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogSinceSnapshot {
    pub(crate) records: u64,
    pub(crate) bytes: u64,
    /// The size of the newest snapshot in bytes.
    pub(crate) snapshot: u64,
}

/// Measures the log that a restart would replay after the newest snapshot. Returns `None` without a snapshot. It takes
/// O(log length).
pub(crate) fn log_since_snapshot(disk: &SimDisk) -> Option<LogSinceSnapshot> {
    let snapshots = disk.names(Dir::Data).filter_map(|name| Some((named(name, "snapshot.")?, name)));
    let (newest, name) = snapshots.max()?;
    let mut since = LogSinceSnapshot {
        records: 0,
        bytes: 0,
        snapshot: disk.length(&FileName::new(Dir::Data, name)).unwrap_or_default(),
    };
    for first in disk.names(Dir::Log).filter_map(|name| named(name, "log.")) {
        let mut start = 0;
        for (zxid, end) in records(disk.bytes(&log_file(first))?.get(HEADER..).unwrap_or_default()) {
            if zxid > newest {
                since.records += 1;
                since.bytes += (end - start) as u64;
            }
            start = end;
        }
    }
    Some(since)
}

fn check_epoch(file: &str, epoch: Epoch, disk: &SimDisk) -> Option<String> {
    let name = FileName::new(Dir::Data, file);
    let text = epoch.to_string();
    // On a corrupt disk the contents are unreliable, so check only that the file was synced.
    let is_durable = |name: &FileName| disk.length(name).is_some_and(|length| disk.is_durable_up_to(name, length));
    let there = if disk.is_intact() { disk.durable_bytes(&name) == Some(text.as_bytes()) } else { is_durable(&name) };
    if !there {
        let there = disk.durable_bytes(&name).map_or_else(|| "nothing".into(), String::from_utf8_lossy);
        return Some(format!("{file} would contain {there:?} after a power loss"));
    }
    let record = FileName::new(Dir::Side, "state");
    (!is_durable(&record)).then(|| "the state file with the epochs is not synced".into())
}

/// Checks the epoch of a standalone server, which has no epoch files.
fn check_state(epoch: Epoch, of: fn(formats::State) -> Epoch, disk: &SimDisk) -> Option<String> {
    let name = FileName::new(Dir::Side, "state");
    let there = if disk.is_intact() {
        disk.durable_bytes(&name).and_then(formats::State::read).map(of) == Some(epoch)
    } else {
        disk.length(&name).is_some_and(|length| disk.is_durable_up_to(&name, length))
    };
    (!there).then(|| format!("the state file would not contain epoch {epoch} after a power loss"))
}

fn check_snapshot(zxid: Zxid, disk: &SimDisk) -> Option<String> {
    let plain = format!("snapshot.{:x}", zxid.0);
    // A compressed snapshot has a file extension.
    let matches_name =
        |name: &str| name.strip_prefix(&*plain).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    let is_durable = |name: &str| {
        let name = FileName::new(Dir::Data, name);
        disk.length(&name).is_some_and(|length| disk.is_durable_up_to(&name, length))
    };
    let kept = disk.names(Dir::Data).any(|name| matches_name(name) && is_durable(name));
    (!kept).then(|| format!("{plain} is not completely synced"))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn z(counter: u32) -> Zxid {
        Zxid::new(1, counter)
    }
    fn log() -> FileName {
        log_file(z(1))
    }

    /// Encodes a batch of log records with these zxid counters and 40-byte payloads.
    fn group(zxids: &[u32]) -> Bytes {
        let mut bytes = Vec::new();
        for n in zxids {
            let mut payload = vec![0; 40];
            payload[ZXID..ZXID_END].copy_from_slice(&z(*n).0.to_be_bytes());
            bytes.extend([7; 8]);
            bytes.extend((payload.len() as i32).to_be_bytes());
            bytes.extend(payload);
            bytes.push(b'B');
        }
        bytes.into()
    }

    struct Machine {
        disk: SimDisk,
        durability: Durability,
    }

    impl Machine {
        fn new() -> Self {
            let mut m = Self { disk: SimDisk::new(512), durability: Durability::default() };
            [Dir::Data, Dir::Log, Dir::Side].into_iter().for_each(|dir| m.op(DiskOp::List(dir)));
            m.op(DiskOp::FsyncDir(Dir::Base));
            let recovered = Event::Recovered {
                last_logged: Zxid::ZERO,
                applied: Zxid::ZERO,
                accepted_epoch: 0,
                current_epoch: 0,
                health: Health::Intact,
            };
            assert_eq!(m.report(recovered), None);
            m.op(DiskOp::Create(log()));
            m.op(DiskOp::WriteAt(log(), 0, Bytes::from(vec![0; HEADER])));
            m
        }
        fn op(&mut self, op: DiskOp) {
            self.disk.execute(&op).unwrap();
            self.durability.done(&op);
        }
        fn report(&mut self, event: Event) -> Option<String> {
            self.durability.check_event(&event, &self.disk)
        }
        fn write(&mut self, at: u64, zxids: &[u32]) {
            self.op(DiskOp::WriteAt(log(), at, group(zxids)));
        }
        fn sync(&mut self) {
            self.op(DiskOp::Fsync(log()));
            self.op(DiskOp::FsyncDir(Dir::Log));
        }
        fn small(&mut self, file: &FileName, text: &str) {
            self.op(DiskOp::Create(file.clone()));
            self.op(DiskOp::WriteAt(file.clone(), 0, Bytes::from(text.as_bytes().to_vec())));
        }
    }

    #[test]
    fn synced_records_may_be_acked_during_later_writes() {
        let mut m = Machine::new();
        m.write(16, &[1, 2]);
        m.sync();
        m.write(16 + 2 * 53, &[3]);
        assert_eq!(m.report(Event::Durable(z(2))), None);
        assert_eq!(m.report(Event::Acked(z(1))), None);
        assert!(m.report(Event::Durable(z(3))).is_some(), "written, not synced");
        assert!(m.report(Event::Durable(z(4))).is_some(), "never written");
    }

    #[test]
    fn premature_durability_claims_are_detected() {
        let early: [fn(Zxid) -> Event; 4] = [
            Event::Durable,
            Event::Acked,
            |zxid| Event::ElectionStarted { round: 1, zxid, epoch: 1 },
            |last_logged| Event::NewLeaderAcked { epoch: 1, last_logged },
        ];
        for event in early {
            let mut m = Machine::new();
            m.write(16, &[1]);
            m.op(DiskOp::Fsync(log()));
            assert!(m.report(event(z(1))).is_some(), "the file's directory entry is not durable");
        }
    }

    #[test]
    fn retried_fsync_does_not_restore_lost_writes() {
        let mut m = Machine::new();
        m.sync();
        m.write(16, &[1]);
        m.disk.lose_writes(&log(), false);
        m.sync();
        assert!(m.report(Event::Durable(z(1))).is_some());
    }

    #[test]
    fn truncation_discards_written_records() {
        let mut m = Machine::new();
        m.write(16, &[1, 2]);
        m.sync();
        assert_eq!(m.report(Event::Truncated(z(1))), None);
        m.write(16 + 53, &[2]);
        assert!(m.report(Event::Durable(z(2))).is_some(), "the record was rewritten but not synced");
        m.write(16 + 53, &[2]);
        m.sync();
        assert_eq!(m.report(Event::Durable(z(2))), None);
    }

    #[test]
    fn epochs_and_snapshots() {
        let mut m = Machine::new();
        assert!(m.report(Event::EpochCurrent(5)).is_some(), "a standalone server has no state file");
        m.durability.is_member = true;
        let data = |name: &str| FileName::new(Dir::Data, name);
        let (tmp, file, state) = (data("tmp"), data("acceptedEpoch"), FileName::new(Dir::Side, "state"));
        m.small(&tmp, "5");
        m.op(DiskOp::Fsync(tmp.clone()));
        m.op(DiskOp::Rename(tmp, file));
        assert!(m.report(Event::EpochAccepted(5)).is_some(), "the rename may be lost");
        m.op(DiskOp::FsyncDir(Dir::Data));
        m.small(&state, "the record");
        assert!(m.report(Event::EpochAccepted(5)).is_some(), "the state file is not durable");
        m.op(DiskOp::Fsync(state));
        m.op(DiskOp::FsyncDir(Dir::Side));
        assert_eq!(m.report(Event::EpochAccepted(5)), None);
        assert!(m.report(Event::EpochAccepted(6)).is_some(), "a different epoch was written");
        assert!(m.report(Event::EpochCurrent(5)).is_some(), "currentEpoch was not written");

        let snapshot = data("snapshot.100000009");
        m.small(&snapshot, "a tree");
        m.op(DiskOp::FsyncDir(Dir::Data));
        assert!(
            m.report(Event::SnapshotTaken { zxid: z(9), bytes: 6, took_ms: 1 }).is_some(),
            "the snapshot's data is not durable"
        );
        assert_eq!(m.report(Event::TreeReplaced { zxid: z(9), digest: 1 }), None);
        assert!(m.report(Event::NewLeaderAcked { epoch: 1, last_logged: z(9) }).is_some());
        m.op(DiskOp::Fsync(snapshot.clone()));
        assert_eq!(m.report(Event::TreeReplaced { zxid: z(9), digest: 1 }), None);
        assert_eq!(m.report(Event::NewLeaderAcked { epoch: 1, last_logged: z(9) }), None);

        // A loaded snapshot may be purged after a newer one is taken, even before any sync completes.
        assert_eq!(m.report(Event::TreeReplaced { zxid: z(9), digest: 1 }), None);
        let newer = data("snapshot.10000000b");
        m.small(&newer, "a tree");
        m.op(DiskOp::Fsync(newer));
        m.op(DiskOp::FsyncDir(Dir::Data));
        assert_eq!(m.report(Event::SnapshotTaken { zxid: z(11), bytes: 6, took_ms: 1 }), None);
        m.op(DiskOp::Unlink(snapshot));
        m.op(DiskOp::FsyncDir(Dir::Data));
        assert_eq!(m.report(Event::NewLeaderAcked { epoch: 2, last_logged: z(11) }), None);
    }

    #[test]
    fn only_gaps_after_newest_snapshot_are_reported() {
        let mut m = Machine::new();
        m.write(16, &[1, 2]);
        assert_eq!(find_gap(&m.disk), None);
        m.write(16 + 2 * 53, &[4]);
        assert!(find_gap(&m.disk).is_some());
        m.small(&FileName::new(Dir::Data, "snapshot.100000003"), "a tree");
        assert_eq!(find_gap(&m.disk), None);
    }

    #[test]
    fn recovery_must_sync_the_log() {
        let mut m = Machine::new();
        m.write(16, &[1]);
        let recovered =
            |health| Event::Recovered { last_logged: z(1), applied: z(1), accepted_epoch: 1, current_epoch: 1, health };
        assert!(m.report(recovered(Health::Intact)).is_some());
        m.sync();
        assert_eq!(m.report(recovered(Health::Intact)), None);
    }
}
