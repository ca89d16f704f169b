//! Replaces missing or corrupt files of a running server by what it has in memory (docs/integrity.md).
//!
//! ```text
//! check ─► write the small files ─► take a snapshot ─► keep the old logs ─► replace them
//! ```
//!
//! The epochs and the watermark come first, so that a crash at any later point leaves a directory that is either whole
//! or known to be damaged. The steps after the small files run only if the damage needs them.
//!
//! A step that fails is tried again, because memory may hold the only copy. Only a request to stop ends that.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::disk::epochs::{write_epoch, write_small, write_state};
use crate::disk::files::{LogFile, incoming_log_name, log_name, name, side};
use crate::disk::io::{Io, Job, Task, TaskOutcome};
use crate::disk::owner::FileJob;
use crate::disk::scrub::CompletedRepair;
use crate::disk::{Disk, DiskEvent, KEPT_DIR, KeptBecause, members, resolution};
use crate::error::DiskError;
use crate::event::{Dir, DiskOp, FileName, Halt, Lane, Outbox};
use crate::ids::{Millis, Now, Zxid};
use crate::wire::txnlog::{self, Record};

/// The delay before a failed step is tried again, and the interval between two errors about it, in ms.
const RETRY_DELAY_MS: Millis = 1000;
const ERROR_INTERVAL_MS: Millis = 60_000;
/// How long failed steps are still tried again after a request to stop, in ms.
const STOP_RETRY_MS: Millis = 5000;
/// A repair within this many ms of the previous one counts as a repetition.
const REPEATED_MS: u64 = 2000;
/// The number of findings that a message names.
const FINDINGS_MAX: usize = 8;

/// What is wrong with a file that recovery needs.
#[derive(Clone, Debug)]
pub(super) enum Damage {
    Log {
        is_missing: bool,
    },
    Snapshot {
        file: FileName,
        is_missing: bool,
    },
    Small {
        file: FileName,
        is_missing: bool,
    },
    /// A task could not write one of the small files.
    Unwritable,
}

impl Damage {
    pub(super) fn of(file: &FileName, is_missing: bool) -> Self {
        match file.dir {
            Dir::Log => Self::Log { is_missing },
            _ if file.name.starts_with("snapshot.") => Self::Snapshot { file: file.clone(), is_missing },
            _ => Self::Small { file: file.clone(), is_missing },
        }
    }
}

/// What replaces the logs, once a snapshot has made most of them unnecessary.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Replacement {
    snapshot: Zxid,
    /// The last zxid in the old logs. Later records are in new files.
    last: Zxid,
    /// The first zxid and the contents of a log with the records between those two, if there are any.
    log: Option<(Zxid, Vec<u8>)>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Stage {
    /// A check will show what else is damaged.
    Check,
    SmallFiles,
    /// A snapshot is due. Once it has begun, its replacement of the logs is known.
    Snapshot(Option<Replacement>),
    /// The snapshot is durable. The old logs are kept from this time on, once their last write has completed.
    Waiting(Replacement, Millis),
    Keeping(Replacement),
    Replacing,
}

/// A repair in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Repair {
    stage: Stage,
    findings: Vec<String>,
    /// The number of findings that have been logged.
    logged: usize,
    set: Arc<str>,
    /// The corrupt files, other than logs, that are yet to be kept.
    corrupt: Vec<FileName>,
    needs_snapshot: bool,
    replaces_logs: bool,
    /// Since when the log is not written, because a restart could not use it without the missing files.
    holds_log_since: Option<Millis>,
    /// Why the last step has failed, and when that was last logged.
    failure: Option<(String, Millis)>,
    /// The number of the task that the stage waits for. An earlier attempt may have left another in the queue.
    task: u64,
}

impl Repair {
    pub(super) const fn awaits_check(&self) -> bool {
        matches!(self.stage, Stage::Check)
    }

    pub(super) const fn needs_snapshot(&self) -> bool {
        self.needs_snapshot
    }

    /// Returns whether a task is about to write both slots of the watermark.
    pub(super) const fn writes_watermark(&self) -> bool {
        matches!(self.stage, Stage::SmallFiles)
    }

    pub(super) const fn next_deadline(&self, durable: Zxid) -> Option<Millis> {
        match &self.stage {
            Stage::Waiting(replacement, from) if durable.0 >= replacement.last.0 => Some(*from),
            _ => None,
        }
    }
}

/// Returns the steps that fail if a `version-2` is gone, and otherwise create `quorate` if it is. A directory that has
/// gone with the history may be an unmounted volume, and a new one in its place would hide the old files.
fn require_directories() -> [Vec<DiskOp>; 2] {
    [[Dir::Data, Dir::Log].map(DiskOp::FsyncDir).into(), vec![DiskOp::List(Dir::Side), DiskOp::FsyncDir(Dir::Base)]]
}

impl Disk {
    /// Returns whether a restart might not recover what this server has in memory.
    pub(crate) const fn needs_repair(&self) -> bool {
        self.repair.is_some()
    }

    /// Checks the files for the last time, and limits the attempts to repair them.
    pub(crate) fn prepare_stop(&mut self, now: Now, out: &mut Outbox) {
        self.retries_until.get_or_insert(now.mono_ms + STOP_RETRY_MS);
        self.check_files(now, out);
    }

    pub(super) fn repair_holds_log_since(&self) -> Option<Millis> {
        self.repair.as_ref()?.holds_log_since
    }

    /// Returns whether the log is not written until the repair is complete.
    pub(crate) fn repair_holds_log(&self) -> bool {
        self.repair_holds_log_since().is_some()
    }

    /// Returns whether the repair waits for a snapshot to begin, or to end.
    pub(crate) fn repair_awaits_snapshot(&self) -> bool {
        self.repair.as_ref().is_some_and(|repair| matches!(repair.stage, Stage::Snapshot(_)))
    }

    pub(super) fn repair_problem(&self) -> Option<String> {
        let repair = self.repair.as_ref()?;
        let failure = repair.failure.as_ref().map(|(why, _)| format!(". The repair fails: {why}"));
        Some(repair.findings.join("; ") + &failure.unwrap_or_default())
    }

    /// Adds a finding to the repair, which starts or starts again after the next check.
    pub(super) fn report_damage(&mut self, damage: Damage, what: String) {
        self.cancel_readers_for(FileJob::Repair);
        let repair = self.repair.get_or_insert_with(|| Repair {
            stage: Stage::Check,
            findings: Vec::new(),
            logged: 0,
            set: KeptBecause::Repaired.set_name(self.wall, self.log.durable),
            corrupt: Vec::new(),
            needs_snapshot: false,
            replaces_logs: false,
            holds_log_since: None,
            failure: None,
            task: 0,
        });
        repair.stage = Stage::Check;
        if !repair.findings.contains(&what) && repair.findings.len() < FINDINGS_MAX {
            repair.findings.push(what);
        }
        let (is_missing, file) = match damage {
            Damage::Log { is_missing } => {
                (repair.needs_snapshot, repair.replaces_logs) = (true, true);
                (is_missing, None)
            }
            Damage::Snapshot { file, is_missing } => {
                repair.needs_snapshot = true;
                self.files.distrust(&file);
                (is_missing, Some(file))
            }
            Damage::Small { file, is_missing } => {
                self.mark.is_lost |= file == side(name::WATERMARK);
                (is_missing, Some(file))
            }
            Damage::Unwritable => (true, None),
        };
        repair.corrupt.extend(file.filter(|file| !is_missing && !repair.corrupt.contains(file)));
        if is_missing {
            repair.holds_log_since.get_or_insert(self.now);
        }
    }

    /// Returns whether the server survives this failure of a write that it relies on. A file that has lost its name
    /// can be written again, and during a repair a restart would lose what is in memory.
    pub(super) fn survives(&self, error: &DiskError) -> bool {
        self.repair.is_some() || (*error == DiskError::NotFound && self.may_check())
    }

    /// Starts a repair because a write has failed, or delays the one in progress.
    pub(super) fn on_write_failed(&mut self, damage: Damage, what: &str, error: &DiskError) {
        let is_retry = self.repair.is_some() && !matches!((&damage, error), (Damage::Log { .. }, DiskError::NotFound));
        let cause =
            if *error == DiskError::NotFound { "is missing".into() } else { format!("is unwritable ({error})") };
        self.scrub.interrupt(self.now);
        self.report_damage(damage, format!("{what} {cause}"));
        self.scrub.check_at(self.now + if is_retry { RETRY_DELAY_MS } else { 0 });
        if is_retry {
            self.report_failure(error);
        }
    }

    /// Gives up the repair, because the leader's history or a reload replaces what is in memory.
    pub(super) fn abandon_repair(&mut self, io: &mut Io<'_>) {
        if self.repair.take().is_some() {
            self.tasks.resume(require_directories().into(), io);
            self.scrub.check_at(self.now);
        }
    }

    /// Writes the small files, now that a check has ended.
    pub(super) fn begin_repair(&mut self, io: &mut Io<'_>) {
        self.scrub.interrupt(self.now);
        let Some(repair) = &mut self.repair else { return };
        if core::mem::replace(&mut repair.logged, repair.findings.len()) < repair.findings.len() {
            let text = format!("repairing the data files from memory: {}", repair.findings.join("; "));
            self.late.push(DiskEvent::Warning(text));
        }
        // Memory has all that these files should hold, so the repair goes on even if they cannot be kept.
        for file in repair.corrupt.drain(..) {
            let lane = if file.name.starts_with("snapshot.") { Lane::Bulk } else { Lane::Log };
            io.op(lane, DiskOp::Preserve { file, set: repair.set.clone(), copy: lane == Lane::Log }, Job::Unawaited);
        }
        repair.stage = Stage::SmallFiles;
        self.tasks.resume(require_directories().into(), io);
        let mut steps = Vec::from(require_directories());
        let intent = self.needed_intent().into_iter();
        steps.extend(intent.flat_map(|epoch| write_epoch(name::INTENT_NEW, name::CURRENT_TMP, epoch)));
        steps.extend(self.write_epochs());
        steps.extend(self.members.iter().flat_map(members::write));
        let awaiting = self.resolution.filter(|_| self.awaited_history().is_some());
        steps.extend(awaiting.into_iter().flat_map(resolution::write));
        steps.push(self.mark.rewrite());
        self.push_repair_task(TaskOutcome::Rewritten, steps, io);
    }

    fn push_repair_task(&mut self, outcome: fn(u64) -> TaskOutcome, steps: Vec<Vec<DiskOp>>, io: &mut Io<'_>) {
        let number = self.tasks.count();
        self.repair.iter_mut().for_each(|repair| repair.task = number);
        self.tasks.push(Task::new(outcome(number)).steps(steps), io);
    }

    /// Continues after the repair's task with this number has succeeded.
    pub(super) fn on_repair_task_done(&mut self, number: u64, io: &mut Io<'_>) {
        let Some(repair) = self.repair.as_mut().filter(|repair| repair.task == number) else { return };
        match core::mem::replace(&mut repair.stage, Stage::Check) {
            Stage::SmallFiles if repair.needs_snapshot => {
                repair.stage = Stage::Snapshot(None);
                self.rewrite_provenance(io);
                // A snapshot that began earlier may be waiting for the log, or have lost its file.
                self.fail_local_snapshot(io);
                self.own.retry_at = None;
            }
            Stage::SmallFiles => {
                self.rewrite_provenance(io);
                self.end_repair();
            }
            Stage::Keeping(replacement) => {
                repair.stage = Stage::Replacing;
                self.replace_logs(replacement, io);
            }
            Stage::Replacing => self.end_repair(),
            stage => repair.stage = stage,
        }
    }

    /// Schedules another attempt after a task that the repair can do without has failed.
    pub(super) fn on_repair_task_failed(&mut self, number: u64, error: &DiskError) {
        let retry_at = self.now + RETRY_DELAY_MS;
        let Some(repair) = self.repair.as_mut().filter(|repair| repair.task == number) else { return };
        match core::mem::replace(&mut repair.stage, Stage::Check) {
            Stage::Keeping(replacement) => repair.stage = Stage::Waiting(replacement, retry_at),
            _ => {
                self.mark.is_lost = true;
                self.scrub.check_at(retry_at);
            }
        }
        self.report_failure(error);
    }

    pub(super) fn report_failure(&mut self, error: &DiskError) {
        let Some(repair) = &mut self.repair else { return };
        let why = match error {
            DiskError::NotFound => {
                "the directory version-2 in dataDir or dataLogDir is gone, has been replaced, or is in use by another \
                 server. Bring it back, or create an empty one, and the server stores its data there"
                    .into()
            }
            error => format!("{error}. Free or repair the disk, and the server stores its data there"),
        };
        if self.retries_until.is_some_and(|until| self.now >= until) {
            self.dead = true;
            return self.late.push(DiskEvent::Fatal(Halt::Disk(format!(
                "the server was told to stop, and could not repair its data files ({}). They may lack writes that it \
                 has acknowledged",
                repair.findings.join("; ")
            ))));
        }
        let logged_at = repair.failure.take().map(|(_, at)| at).filter(|at| self.now < at + ERROR_INTERVAL_MS);
        if logged_at.is_none() {
            let writes = if repair.holds_log_since.is_some() { "acknowledges no writes and " } else { "" };
            self.late.push(DiskEvent::Error(format!(
                "cannot repair the data files: {why}. Until then it {writes}must not be stopped, because its memory may \
                 hold the only copy"
            )));
        }
        repair.failure = Some((why, logged_at.unwrap_or(self.now)));
    }

    /// Notes that a snapshot of `zxid` has begun, and has rolled the log. `later` are the records after it.
    pub(crate) fn note_snapshot_for_repair<'a>(&mut self, zxid: Zxid, later: impl Iterator<Item = &'a Record>) {
        let Some(Repair { stage: Stage::Snapshot(replacement), .. }) = &mut self.repair else { return };
        let (last, mut log) = (self.log.written(), None);
        for record in later.take_while(|record| record.zxid <= last) {
            let (_, bytes) = log.get_or_insert_with(|| (record.zxid, txnlog::file_header().to_vec()));
            txnlog::encode(&record.payload, bytes);
        }
        *replacement = Some(Replacement { snapshot: zxid, last, log });
    }

    /// Continues after a snapshot has become durable.
    pub(super) fn on_snapshot_for_repair(&mut self) {
        let Some(repair) = &mut self.repair else { return };
        let Stage::Snapshot(begun) = &mut repair.stage else { return };
        match begun.take() {
            Some(replacement) if repair.replaces_logs => repair.stage = Stage::Waiting(replacement, self.now),
            Some(_) => self.end_repair(),
            None => {}
        }
    }

    /// Keeps the old logs, if that is due.
    pub(super) fn continue_repair(&mut self, io: &mut Io<'_>) {
        let (now, durable) = (self.now, self.log.durable);
        let Some(repair) = self.repair.as_mut().filter(|r| r.next_deadline(durable).is_some_and(|at| at <= now)) else {
            return;
        };
        let Stage::Waiting(replacement, _) = core::mem::replace(&mut repair.stage, Stage::Check) else { return };
        let old = self.files.logs.iter().filter(|log| log.first <= replacement.last);
        let keep = old.map(|log| DiskOp::Preserve { file: log.name.clone(), set: repair.set.clone(), copy: false });
        let step = keep.chain([DiskOp::FsyncDir(Dir::Log)]).collect();
        repair.stage = Stage::Keeping(replacement);
        self.push_repair_task(TaskOutcome::Rewritten, vec![step], io);
    }

    /// Removes every old log, so that no reader finds a log with a hole in it.
    fn replace_logs(&mut self, Replacement { snapshot, last, log }: Replacement, io: &mut Io<'_>) {
        self.log.forget_file_up_to(last);
        let count = self.files.logs.partition_point(|log| log.first <= last);
        let mut old: Vec<FileName> = self.files.logs.drain(..count).map(|log| log.name).collect();
        self.readers.end_logs_up_to(last);
        self.files.chain = self.files.chain.max(snapshot.min(self.log.last));
        self.state.behind = self.state.behind.max(snapshot);
        let mut steps = Vec::from(write_state(&self.state));
        if let Some((first, bytes)) = log {
            let (tmp, name) = (incoming_log_name(first), log_name(first));
            old.retain(|file| *file != name);
            self.files.logs.insert(0, LogFile { name: name.clone(), first, end: bytes.len() as u64 });
            steps.push(write_small(&tmp, bytes));
            steps.push(vec![DiskOp::Rename(tmp, name), DiskOp::FsyncDir(Dir::Log)]);
        }
        steps.push(old.into_iter().map(DiskOp::Unlink).chain([DiskOp::FsyncDir(Dir::Log)]).collect());
        self.push_repair_task(TaskOutcome::Replaced, steps, io);
    }

    fn end_repair(&mut self) {
        let Some(repair) = self.repair.take() else { return };
        let text =
            format!("the data files are repaired; what was left of the old ones is in {KEPT_DIR}/{}", repair.set);
        self.late.push(DiskEvent::Warning(text));
        self.scrub.status.repairs += 1;
        let completed = CompletedRepair { at_ms: self.wall, what: repair.findings.join("; ") };
        let previous = self.scrub.status.last_repair.replace(completed);
        // Whatever removed the files may have removed the new ones too. If it keeps doing so, repairs must pause.
        let is_repeated = previous.is_some_and(|previous| previous.at_ms.abs_diff(self.wall) <= REPEATED_MS);
        self.scrub.check_at(self.now + if is_repeated { RETRY_DELAY_MS } else { 0 });
    }
}
