//! Checks that a running server would find its files at a restart (docs/integrity.md). What is found goes to `repair`.
//!
//! A *check* reads the small files and the end of each large one, every few seconds. A *pass* reads all that recovery
//! would read, at a limited rate. Neither lists a directory, because that would create one that is missing.

mod pass;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::Storage;
use crate::disk::files::{LogFile, data, name, side};
use crate::disk::io::{Io, Job};
use crate::disk::owner::FileJob;
use crate::disk::repair::{Damage, Repair};
use crate::disk::state::StateRecord;
use crate::disk::stream::MAX_READ_ATTEMPTS;
use crate::disk::{Disk, UnloggedMembers, epochs, into_bytes, members, resolution, watermark};
use crate::error::DiskError;
use crate::event::{Dir, DiskOp, DiskReply, FileName, Health, Lane, Outbox};
use crate::ids::{DiskOpId, Millis, Now, earlier};
use crate::wire::txnlog;
use pass::Pass;

/// What a server knows about the state of its files.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FileStatus {
    /// The number of passes that have found nothing.
    pub passes: u64,
    /// When the last of them ended, or else when recovery read the files, in ms since 1970.
    pub verified_at_ms: Option<Millis>,
    /// The number of completed repairs.
    pub repairs: u64,
    /// The last of them.
    pub last_repair: Option<CompletedRepair>,
    /// What is being repaired, and why that fails if it does.
    pub problem: Option<String>,
    /// Whether the server acknowledges nothing until that is repaired.
    pub holds_writes: bool,
}

/// A repair that has ended.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CompletedRepair {
    /// When it ended, in ms since 1970.
    pub at_ms: Millis,
    /// What was wrong.
    pub what: String,
}

/// One read of a check.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Probe {
    file: FileName,
    at: u64,
    len: u64,
    attempts: u32,
}

/// The state of the checks and passes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Scrub {
    /// The time between two checks, and between two passes, in ms; 0 is never.
    check_interval: Millis,
    pass_interval: Millis,
    next_check: Option<Millis>,
    next_pass: Option<Millis>,
    probes: BTreeMap<DiskOpId, Probe>,
    /// The number of tasks that had been queued when the check began. Any later one may have changed a small file.
    tasks_before: u64,
    /// Whether the check leaves out the small files, because some were being written when it began.
    #[serde(default)]
    skips_small_files: bool,
    /// When the check began. It reads the small files past the page cache only if a pass was due by then.
    #[serde(default)]
    checked_at: Millis,
    pass: Option<Box<Pass>>,
    pub(super) status: FileStatus,
}

impl Scrub {
    pub(super) fn new(storage: &Storage) -> Self {
        let [check_interval, pass_interval] =
            [storage.file_check_interval_ms, storage.scrub_interval_ms].map(|ms| ms.clamp(0, Millis::MAX / 4));
        Self { check_interval, pass_interval, ..Self::default() }
    }

    pub(super) const fn is_on(&self) -> bool {
        self.check_interval > 0
    }

    pub(super) const fn is_in_pass(&self) -> bool {
        self.pass.is_some()
    }

    /// Starts the timers, now that recovery has read the files.
    pub(super) fn start(&mut self, now: Millis, wall: Millis, health: Health) {
        self.check_at(now + self.check_interval);
        self.schedule_pass(now);
        self.status.verified_at_ms = (health != Health::Damaged).then_some(wall);
    }

    fn schedule_pass(&mut self, now: Millis) {
        self.next_pass = (self.pass_interval > 0).then_some(now + self.pass_interval);
        // A pass begins after a check.
        self.next_check = self.next_check.and(earlier(self.next_check, self.next_pass));
    }

    fn is_pass_due(&self, now: Millis) -> bool {
        self.pass.is_none() && self.next_pass.is_some_and(|at| at <= now)
    }

    pub(super) fn check_at(&mut self, at: Millis) {
        self.next_check = self.is_on().then_some(at);
    }

    /// Ends the reads in progress, because the files are about to change. A pass starts again afterwards.
    pub(super) fn interrupt(&mut self, now: Millis) {
        self.probes.clear();
        self.interrupt_pass(now);
    }

    pub(super) fn interrupt_pass(&mut self, now: Millis) {
        if self.pass.take().is_some() {
            self.next_pass = Some(now);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Millis> {
        earlier(self.next_check, self.pass.as_ref().and_then(|pass| pass.next_read))
    }
}

impl Disk {
    /// Returns when the files were last verified, and what has been repaired.
    pub(crate) fn file_status(&self) -> FileStatus {
        FileStatus {
            problem: self.repair_problem(),
            holds_writes: self.repair_holds_log(),
            ..self.scrub.status.clone()
        }
    }

    /// Starts a check now.
    pub(crate) fn check_files(&mut self, now: Now, out: &mut Outbox) {
        self.scrub.check_at(now.mono_ms);
        self.tick(now, out);
    }

    /// Starts a pass after a check, in place of one in progress.
    pub(crate) fn scrub_files(&mut self, now: Now, out: &mut Outbox) {
        (self.scrub.pass, self.scrub.next_pass) = (None, Some(now.mono_ms));
        self.check_files(now, out);
    }

    /// Ends all checks and repairs for good, because the tree in memory is no longer that of the files.
    pub(crate) fn stop_checks(&mut self, out: &mut Outbox) {
        self.with_io(out, Self::abandon_repair);
        self.scrub = Scrub { status: core::mem::take(&mut self.scrub.status), ..Scrub::default() };
    }

    /// Returns whether a check is in progress.
    pub(crate) fn is_checking(&self) -> bool {
        !self.scrub.probes.is_empty()
    }

    /// Returns whether the files are meant to hold what is in memory. A damaged server waits for a leader's.
    pub(super) fn may_check(&self) -> bool {
        let is_damaged = self.health == Health::Damaged || self.stale.is_some() || self.cleaning;
        self.scrub.is_on() && !is_damaged && self.may_run(FileJob::Check)
    }

    /// Starts the check and the read of a pass, if they are due.
    pub(super) fn run_scrub(&mut self, io: &mut Io<'_>) {
        self.continue_pass(io);
        if self.scrub.next_check.is_none_or(|at| at > self.now) {
            return;
        }
        let next = self.now + self.scrub.check_interval;
        self.scrub.next_check = earlier(Some(next), self.scrub.next_pass.filter(|at| *at > self.now));
        if self.may_check() && !self.is_checking() && self.repair.as_ref().is_none_or(|repair| repair.awaits_check()) {
            self.retry_keeping(io);
            self.begin_check(io);
        }
    }

    /// Returns the logs that recovery would read, as far as they have durable records.
    fn needed_logs(&self) -> impl Iterator<Item = &LogFile> {
        let first = self.newest_snapshot().map_or(0, |base| self.files.log_from(base));
        self.files.logs[first..].iter().filter(|log| log.first <= self.log.durable)
    }

    fn begin_check(&mut self, io: &mut Io<'_>) {
        let is_settled = self.tasks.is_idle() && !self.trust_dirty;
        let is_member = self.cfg.ensemble.is_some();
        let small = [
            (side(name::STATE), true),
            (data(name::ACCEPTED), is_member),
            (data(name::CURRENT), is_member),
            (data(name::CURRENT_TMP), self.needed_intent().is_some()),
            (side(name::MEMBERS), self.members.is_some()),
            (side(name::RESOLUTION), self.awaited_history().is_some()),
            (side(name::WATERMARK), self.mark.is_stored()),
        ];
        let small: Vec<_> = small.into_iter().filter(|(_, exists)| *exists && is_settled).collect();
        self.scrub.checked_at = self.now;
        if self.scrub.is_pass_due(self.now) {
            small.iter().for_each(|(file, _)| pass::evict(file.clone(), io));
        }
        let small = small.into_iter().map(|(file, _)| (file, 0, members::FILE_MAX));
        let logs = self.needed_logs().filter(|log| log.end > 0).map(|log| (log.name.clone(), log.end - 1, 1));
        let mut logs: Vec<_> = logs.collect();
        // If the open log is cut short, the next write restores its length, and leaves a hole before itself.
        let earlier = logs.last().and_then(|(file, at, _)| {
            self.log.note_check(file, *at).filter(|before| before < at).map(|before| (file.clone(), before, 1))
        });
        logs.extend(earlier);
        let probe = |(file, at, len)| Probe { file, at, len, attempts: 0 };
        let probes = small.map(probe).chain(self.snapshot_probe()).chain(logs.into_iter().map(probe));
        self.scrub.probes = probes.map(|probe| send(probe, io)).collect();
        (self.scrub.tasks_before, self.scrub.skips_small_files) = (self.tasks.count(), !is_settled);
        self.end_check_if_complete(io);
    }

    fn snapshot_probe(&self) -> Option<Probe> {
        let snapshot = self.files.newest_trusted()?;
        // The end of a compressed snapshot can be reached only by decompressing all of it.
        let at = if snapshot.packed { 0 } else { snapshot.bytes - 1 };
        Some(Probe { file: snapshot.name.clone(), at, len: 1, attempts: 0 })
    }

    /// Handles a completed read of a check or a pass.
    pub(super) fn on_scrub_read(&mut self, ticket: DiskOpId, result: Result<DiskReply, DiskError>, io: &mut Io<'_>) {
        let result = into_bytes(result);
        let Some(probe) = self.scrub.probes.remove(&ticket) else { return self.on_pass_read(ticket, result, io) };
        let problem = match result {
            Err(DiskError::Io(_)) if probe.attempts < MAX_READ_ATTEMPTS => {
                self.scrub.probes.extend([send(probe, io)]);
                return;
            }
            Err(DiskError::NotFound) => Some(("is missing".into(), true)),
            Err(e) => Some((format!("cannot be read ({e})"), false)),
            Ok(bytes) if self.is_as_written(&probe, &bytes) => None,
            Ok(bytes) => Some(("is not what this server wrote".into(), bytes.is_empty())),
        };
        match problem {
            Some((what, is_missing)) if self.is_still_needed(&probe.file) => {
                self.report_damage(Damage::of(&probe.file, is_missing), format!("{} {what}", probe.file.name));
            }
            // The snapshot that has taken its place may have met the same fate.
            Some(_) if probe.file.name.starts_with("snapshot.") => {
                let next = self.snapshot_probe().map(|probe| send(probe, io));
                self.scrub.probes.extend(next);
            }
            _ => {}
        }
        self.end_check_if_complete(io);
    }

    fn is_as_written(&self, probe: &Probe, bytes: &[u8]) -> bool {
        let state = &self.state;
        match &*probe.file.name {
            name::STATE => StateRecord::decode(bytes)
                .is_some_and(|r| (r.accepted, r.current, r.ids) == (state.accepted, state.current, state.ids)),
            name::ACCEPTED => epochs::parse(bytes) == Some(state.accepted),
            name::CURRENT => epochs::parse(bytes) == Some(state.current),
            name::CURRENT_TMP => epochs::parse(bytes) == Some(self.intent),
            name::MEMBERS => UnloggedMembers::decode(bytes) == self.members,
            name::RESOLUTION => resolution::decode(bytes) == self.resolution,
            name::WATERMARK => watermark::read(bytes).is_some(),
            _ if self.log.is_open(&probe.file) && probe.at == 0 => bytes == &txnlog::file_header()[..1],
            // An older copy of the open log has padding there. The other logs may end with padding anyway.
            _ if self.log.is_open(&probe.file) => bytes == [txnlog::END],
            _ => !bytes.is_empty(),
        }
    }

    /// Returns whether recovery needs the file as it was when the check began.
    fn is_still_needed(&self, file: &FileName) -> bool {
        if file.dir == Dir::Log {
            self.needed_logs().any(|log| log.name == *file)
        } else if file.name.starts_with("snapshot.") {
            self.files.newest_trusted().is_some_and(|snap| snap.name == *file)
        } else {
            self.covers_small_files()
        }
    }

    /// Returns whether the check reads the small files, and none has been written since it began.
    fn covers_small_files(&self) -> bool {
        !self.scrub.skips_small_files && self.tasks.count() == self.scrub.tasks_before && !self.trust_dirty
    }

    fn end_check_if_complete(&mut self, io: &mut Io<'_>) {
        if self.is_checking() {
            return;
        }
        if self.mark.is_lost {
            self.report_damage(Damage::of(&side(name::WATERMARK), true), format!("{} is missing", name::WATERMARK));
        }
        // A learner's sync or a purge has found the newest snapshot unreadable, and the older ones are of no use.
        let has_no_base = self.newest_snapshot().is_none_or(|zxid| zxid < self.state.behind);
        let is_unreadable =
            has_no_base && !self.repair.as_ref().is_some_and(Repair::needs_snapshot) && !self.own.is_renaming();
        if let Some(snap) = self.files.snaps.last().filter(|_| is_unreadable) {
            self.report_damage(Damage::of(&snap.name, false), format!("{} cannot be read", snap.name.name));
        }
        if self.repair.is_some() {
            self.begin_repair(io);
        } else if self.scrub.is_pass_due(self.scrub.checked_at)
            && self.covers_small_files()
            && self.may_run(FileJob::Pass)
        {
            // A pass reports all files as verified, but reads only the large ones itself.
            self.begin_pass(io);
        }
    }
}

fn send(probe: Probe, io: &mut Io<'_>) -> (DiskOpId, Probe) {
    let ticket = io.op(Lane::Bulk, DiskOp::ReadRange(probe.file.clone(), probe.at, probe.len), Job::Scrub);
    (ticket, Probe { attempts: probe.attempts + 1, ..probe })
}
