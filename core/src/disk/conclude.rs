//! The last step of recovery: has `decide` judge what was read, and makes its plan durable before the server continues.

use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use crate::disk::decide::{Findings, Plan, decide};
use crate::disk::epochs::{write_epoch, write_state};
use crate::disk::files::{LogFile, LogPosition, incoming_log_name, name};
use crate::disk::io::{Io, Task, TaskOutcome};
use crate::disk::origin::Origin;
use crate::disk::preserve::keep_unreadable;
use crate::disk::reconcile::{EpochFiles, EpochValue};
use crate::disk::recover::{Recovery, Step};
use crate::disk::scan::Verdict;
use crate::disk::watermark::Mark;
use crate::disk::{Disk, DiskEvent, KEPT_DIR, KeptBecause, Recovered, SESSION_ID_RESERVATION_MS};
use crate::event::{Dir, DiskOp, Health};
use crate::ids::Zxid;
use crate::mutant::plant;

/// The result of reading the log.
struct LogRead {
    /// The highest zxid in the log and the loaded snapshot.
    last: Zxid,
    verdict: Verdict,
    /// The end of the data in each file that was read.
    ends: Vec<LogPosition>,
}

impl Disk {
    pub(super) fn is_standalone(&self) -> bool {
        self.cfg.ensemble.is_none()
    }

    /// Returns the highest zxid that the name or the contents of any snapshot refer to.
    pub(super) fn newest_known_snapshot(&self, r: &Recovery) -> Zxid {
        r.unread.iter().copied().chain(r.base.map(|i| self.files.snaps[i].end)).max().unwrap_or(Zxid::ZERO)
    }

    /// Returns the result of the log scan. `problem` is set if the log was not scanned because no usable snapshot
    /// precedes it.
    fn finish_log_scan(&mut self, r: &mut Recovery, problem: Option<String>) -> LogRead {
        let (base, newest) = (r.base.map(|i| &self.files.snaps[i]), self.newest_known_snapshot(r));
        let Some(scan) = &mut r.scan else {
            let last = base.map_or(Zxid::ZERO, |s| s.zxid);
            // The loaded snapshot is too old for the log, so the log cannot be used.
            let useless = base.map(|_| self.files.log_from(last)).filter(|file| *file < self.files.logs.len());
            let damaged = |what| Verdict::Damaged(what, useless.map(|file| LogPosition { file, at: 0 }));
            return LogRead { last, verdict: problem.map_or(Verdict::Whole, damaged), ends: Vec::new() };
        };
        let read = LogRead { last: scan.last, verdict: scan.finish(newest), ends: core::mem::take(&mut scan.ends) };
        self.late.extend(scan.warnings.drain(..).map(DiskEvent::Warning));
        for end in &read.ends {
            self.files.logs[end.file].end = end.at;
        }
        read
    }

    /// Concludes recovery after all files have been read. `problem` is set if no usable snapshot precedes the log.
    pub(super) fn conclude(&mut self, r: &mut Recovery, problem: Option<String>, io: &mut Io<'_>) {
        if self.search_log_end(r, &problem, io) {
            return;
        }
        let LogRead { last, verdict, ends } = self.finish_log_scan(r, problem);
        r.step = Step::Writing;
        plant!(self.cfg.mutants, PartialCopyPassesAsRestore =>
        if self.is_standalone() && matches!(verdict, Verdict::Damaged(..)) {
            return self.accept_history(r, &verdict, last, io);
        });
        if self.accepts_loss() {
            return self.accept_history(r, &verdict, last, io);
        }
        if !core::mem::replace(&mut r.reported, true) {
            self.late.push(DiskEvent::TreeLoaded { exact: r.exact });
        }
        let findings = Findings { read: r, files: &self.files, state: self.state, last, verdict: verdict.clone() };
        let Plan { health, state, truncate_at, damage, log_end, refusal, warnings } =
            decide(findings, &self.cfg, self.wall);
        self.late.extend(warnings.into_iter().map(DiskEvent::Warning));
        r.refusal = r.refusal.take().or(refusal);
        if r.refusal.is_none() {
            self.damage = damage;
        }
        (self.health, self.state, self.log_end) = (health, state, log_end);
        self.renew_provenance(io);
        let mut steps = vec![self.keep_unreadable_logs(r, &verdict, last)];
        let is_first_mark = r.mark.is_none() && !r.has_lost_watermark() && self.state.shows_history();
        // A process that was killed may have created the file, and not synced its name.
        self.mark.reset(r.mark, r.has(Dir::Side, name::WATERMARK) && !is_first_mark);
        if is_first_mark && health != Health::Damaged && r.refusal.is_none() {
            // Otherwise a crash would leave a state record beside a watermark that seems lost.
            steps.push(self.mark.lower(Mark::default()));
        }
        steps.extend(self.recovery_steps(r, truncate_at, &ends));
        steps.extend(self.recover_watermark(r, last));
        r.outcome = Some(self.outcome(r, last));
        self.files.chain = r.base.map_or(Zxid::ZERO, |i| self.files.snaps[i].zxid);
        self.files.holed = Zxid::ZERO;
        self.apply_log_damage(truncate_at, last);
        self.log.ends = r.scan.as_ref().map(|scan| scan.epoch_ends).unwrap_or_default();
        self.log.reset(last);
        self.first_start = health != Health::Damaged && self.files.is_empty();
        self.tasks.push(Task::new(TaskOutcome::Recovered).steps(steps), io);
    }

    /// Returns the operations that keep the logs which could not be read, before anything removes or truncates them.
    fn keep_unreadable_logs(&mut self, r: &Recovery, verdict: &Verdict, last: Zxid) -> Vec<DiskOp> {
        let Some(scan) = r.scan.as_ref().filter(|_| r.refusal.is_none()) else { return Vec::new() };
        let mut ops: Vec<DiskOp> = scan.foreign.iter().map(|i| keep_unreadable(&self.files.logs[*i].name)).collect();
        if let Verdict::Torn(tear) = verdict
            && !tear.interrupted
            && self.health != Health::Damaged
        {
            let set = KeptBecause::Torn.set_name(self.wall, last);
            self.late.push(DiskEvent::Warning(format!("the log is kept as it was in {KEPT_DIR}/{set}")));
            ops.extend(self.files.logs.iter().enumerate().skip(tear.place.file).map(|(i, log)| {
                let copy = i == tear.place.file && keeps_records(tear.place.at);
                DiskOp::Preserve { file: log.name.clone(), set: set.clone(), copy }
            }));
        }
        ops
    }

    /// Builds the result to report in [`DiskEvent::Recovered`].
    fn outcome(&self, r: &Recovery, last: Zxid) -> Recovered {
        let base = r.base.map(|i| &self.files.snaps[i]);
        let known = r.mark.map_or(Zxid::ZERO, |slot| slot.mark.committed).min(last);
        Recovered {
            last_logged: last,
            snapshot: base.map_or(Zxid::ZERO, |s| s.zxid),
            has_snapshot: base.is_some(),
            accepted: self.state.accepted,
            current: self.state.current,
            health: self.health,
            committed_hint: known.max(base.map_or(Zxid::ZERO, |s| s.end.min(last))),
            exact: r.exact,
            ids_from: self.state.ids - SESSION_ID_RESERVATION_MS,
        }
    }

    /// Returns a step that sets the watermark to the end of the recovered log, unless it is durably there.
    fn recover_watermark(&mut self, r: &Recovery, last: Zxid) -> Option<Vec<DiskOp>> {
        if self.health == Health::Damaged || r.refusal.is_some() {
            return None;
        }
        // The log is intact up to this position, and will be durable once the preceding recovery steps are done.
        let (file, offset, sum) = r.scan.as_ref().map_or((Zxid::ZERO, 0, 0), |scan| scan.end);
        let known = r.mark.map(|slot| slot.mark);
        let mark = Mark { file, zxid: last, offset, sum, committed: known.unwrap_or_default().committed };
        let may_be_lost = r.mark.is_some_and(|slot| slot.is_first());
        (known != Some(mark) || may_be_lost || r.origin == Origin::Reset).then(|| self.mark.lower(mark))
    }

    /// Returns the steps that must be durable before the result of recovery is reported.
    fn recovery_steps(&self, r: &Recovery, truncate_at: Option<LogPosition>, ends: &[LogPosition]) -> Vec<Vec<DiskOp>> {
        if r.refusal.is_some() {
            return vec![vec![DiskOp::FsyncDir(Dir::Log)]];
        }
        // The directories themselves may have just been created.
        let mut steps = vec![vec![DiskOp::FsyncDir(Dir::Base)]];
        if r.record != Some(self.state) {
            if let Some(i) = r.base
                && r.record.is_some_and(|before| before.fresh && !self.state.fresh)
            {
                // The new state record implies that a snapshot exists. Sync the snapshot first, or a power loss could
                // keep the record and lose the snapshot.
                if !self.files.snaps[i].packed {
                    steps.push(vec![DiskOp::Fsync(self.files.snaps[i].name.clone())]);
                }
                steps.push(vec![DiskOp::FsyncDir(Dir::Data)]);
            }
            steps.extend(write_state(&self.state));
        }
        if self.cfg.ensemble.is_some() {
            let files = EpochFiles::of(r);
            let accepted_differs = files.accepted != EpochValue::Good(self.state.accepted);
            let current_differs = files.current != EpochValue::Good(self.state.current);
            if accepted_differs || current_differs {
                // The rename of the state record may only be in the page cache. It must be durable before ZooKeeper's
                // epoch files change.
                steps.push(vec![DiskOp::FsyncDir(Dir::Side)]);
            }
            if accepted_differs {
                steps.extend(write_epoch(name::ACCEPTED_TMP, name::ACCEPTED, self.state.accepted));
            }
            if current_differs {
                steps.extend(write_epoch(name::CURRENT_NEW, name::CURRENT, self.state.current));
            }
        }
        if self.health != Health::Damaged {
            if let Some(place) = truncate_at {
                steps.extend(truncation_steps(&self.files.logs, place));
            }
            // The data that was read may only be in the page cache, but a vote must describe what survives a power
            // loss. Records after the watermark were already rewritten during the scan.
            let kept = ends.iter().filter(|end| truncate_at.is_none_or(|truncate_at| end.file < truncate_at.file));
            let mut sync: Vec<DiskOp> = kept.map(|end| DiskOp::Fsync(self.files.logs[end.file].name.clone())).collect();
            if let Some(i) = r.base
                && !self.files.snaps[i].packed
            {
                sync.push(DiskOp::Fsync(self.files.snaps[i].name.clone()));
            }
            steps.push(sync);
        }
        // No installation is on record, and a later one must not find the log of one that never began.
        let unused = r.incoming_logs().map(|first| DiskOp::Unlink(incoming_log_name(first)));
        steps.push(unused.chain([Dir::Log, Dir::Data].map(DiskOp::FsyncDir)).collect());
        steps
    }

    /// Updates the file inventory after a truncation. A damaged log is left untouched while it might still be useful,
    /// and is removed only just before the next write to the log.
    fn apply_log_damage(&mut self, truncate_at: Option<LogPosition>, last: Zxid) {
        self.stale = None;
        if self.health == Health::Damaged {
            let truncate_at = truncate_at.or((last <= Zxid::ZERO).then_some(LogPosition::START));
            let keep = self.preserve_ops(&KeptBecause::Unverified.set_name(self.wall, last), truncate_at);
            self.stale = Some([keep].into_iter().chain(self.clear_damage(truncate_at, last)).collect());
        } else if let Some(place) = truncate_at {
            record_truncation(&mut self.files.logs, place);
        }
    }

    /// Returns the steps that remove everything after `last` from a damaged history, including the unreadable part of
    /// the log.
    pub(super) fn clear_damage(&self, truncate_at: Option<LogPosition>, last: Zxid) -> Vec<Vec<DiskOp>> {
        let snaps = self.files.snaps.iter().filter(|s| s.zxid > last || !s.trusted && last <= Zxid::ZERO);
        let mut steps = vec![snaps.map(|s| DiskOp::Unlink(s.name.clone())).collect()];
        steps.extend(truncate_at.into_iter().flat_map(|place| truncation_steps(&self.files.logs, place)));
        steps
    }
}

fn keeps_records(at: u64) -> bool {
    at > crate::wire::txnlog::HEADER_LEN as u64
}

/// Updates the list of log files after a truncation at the given position.
pub(super) fn record_truncation(logs: &mut Vec<LogFile>, LogPosition { file, at }: LogPosition) {
    if let Some(f) = logs.get_mut(file) {
        f.end = at;
    }
    logs.truncate(file + usize::from(keeps_records(at)));
}

/// Returns the steps that durably truncate the log at the given position. Files are removed newest first, so that a
/// crash cannot leave a gap.
pub(super) fn truncation_steps(logs: &[LogFile], LogPosition { file, at }: LogPosition) -> Vec<Vec<DiskOp>> {
    // A file that would be left without records is removed entirely.
    let keep = keeps_records(at);
    let removed = logs.iter().skip(file + usize::from(keep)).rev();
    let mut steps: Vec<Vec<DiskOp>> =
        removed.map(|f| vec![DiskOp::Unlink(f.name.clone()), DiskOp::FsyncDir(Dir::Log)]).collect();
    if let (Some(first), true) = (logs.get(file), keep) {
        steps.push(vec![DiskOp::Truncate(first.name.clone(), at), DiskOp::Fsync(first.name.clone())]);
    }
    steps
}
