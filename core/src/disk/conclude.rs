//! The last step of recovery: passes the evidence to the table in `health`, and plans what must be durable before the
//! server continues.

use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use crate::disk::epochs::{write_epoch, write_state};
use crate::disk::files::{LogFile, LogPosition, incoming_log_name, name};
use crate::disk::health::{Evidence, Holds, Loss, Row};
use crate::disk::io::{Io, Task, TaskOutcome};
use crate::disk::origin::Origin;
use crate::disk::preserve::keep_unreadable;
use crate::disk::reconcile::{EpochFiles, EpochValue};
use crate::disk::recover::{BASE, Recovery};
use crate::disk::scan::Verdict;
use crate::disk::state::Trust;
use crate::disk::watermark::Mark;
use crate::disk::{Disk, DiskEvent, KEPT_DIR, KeptBecause, RESTORE_ADVICE, Recovered, SESSION_ID_RESERVATION_MS};
use crate::event::{Dir, DiskOp, Health};
use crate::ids::{Millis, Zxid};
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
        let is_unexpected = matches!(verdict, Verdict::Damaged(..)) || self.is_beyond_current_epoch(r, last);
        if is_unexpected && r.has(2, name::REPLACED) && !r.origin.is_reset() {
            // `version-2` was replaced, so it may hold an intact history that merely differs from the recorded one.
            // Recover again without the recorded state.
            self.late.clear();
            *r = Self::list_directories(Origin::Replaced, io);
            return;
        }
        if self.accepts_loss() {
            self.accept_history(r, &verdict, last, io);
            Self::enter_writing_step(r);
            return;
        }
        if !core::mem::replace(&mut r.reported, true) {
            self.late.push(DiskEvent::TreeLoaded { exact: r.exact });
        }
        let untrusted = r.untrusted.take();
        let doubt = self.recover_epochs(r, last).or(untrusted);
        // After `version-2` was replaced, the watermark may describe another history.
        self.log_end = r.log_end.filter(|_| doubt.is_none() && !r.has(2, name::REPLACED));
        if r.base.is_some() && r.origin != Origin::Own {
            // ZooKeeper also purges logs, so assume that the log before the oldest snapshot is gone.
            self.state.behind = self.files.snaps.first().map_or(Zxid::ZERO, |s| s.zxid);
        }
        if r.scan.as_ref().is_some_and(|scan| !scan.has_seen(last)) {
            // The log does not reach this snapshot, as on an observer that keeps no log. Record that older snapshots
            // are unusable, because the zxids would not reveal the gap if a new epoch starts after it.
            self.state.behind = self.state.behind.max(last);
        }
        let evidence = self.evidence(r, &verdict, doubt.is_some(), last);
        let verdict = match (verdict, doubt) {
            (Verdict::Whole | Verdict::Torn(_), Some(what)) => Verdict::Damaged(what, None),
            (verdict, _) => verdict,
        };
        let (health, truncate_at) = (evidence.row().health(), verdict.valid_end());
        self.explain(r, evidence.row(), &verdict);
        if self.log_end.is_none() {
            self.state.trust = evidence.trust();
        }
        // A history written to an empty directory starts at zxid 0, so its log is valid before the first snapshot
        // exists.
        let starts_empty = self.has_no_files() || self.state.fresh;
        self.state.fresh = r.base.is_none() && evidence.trust() != Trust::Damaged && starts_empty;
        // Session ids must never be reused, even if the wall clock has gone backwards.
        let ids_from = self.wall.max(self.state.ids + 1);
        self.state.ids = ids_from + SESSION_ID_RESERVATION_MS;
        self.renew_provenance(io);
        let mut steps = vec![self.keep_unreadable_logs(r, &verdict, health, last)];
        let is_first_mark = r.mark.is_none() && !r.has_lost_watermark() && self.state.shows_history();
        // A process that was killed may have created the file, and not synced its name.
        self.mark.reset(r.mark, r.has(2, name::WATERMARK) && !is_first_mark);
        if is_first_mark && health != Health::Damaged && r.fatal.is_none() {
            // Otherwise a crash would leave a state record beside a watermark that seems lost.
            steps.push(self.mark.lower(Mark::default()));
        }
        steps.extend(self.recovery_steps(r, truncate_at, health, &ends));
        if let Some(step) = self.recover_watermark(r, health, last) {
            // With epoch files, a directory no longer looks emptied, and its old watermark would indicate damage.
            let is_urgent = r.origin.is_reset() && r.is_emptied();
            steps.insert(if is_urgent { 0 } else { steps.len() }, step);
        }
        r.outcome = Some(self.outcome(r, health, last, ids_from));
        self.files.chain = r.base.map_or(Zxid::ZERO, |i| self.files.snaps[i].zxid);
        self.files.holed = Zxid::ZERO;
        self.apply_log_damage(truncate_at, health, last);
        self.log.ends = r.scan.as_ref().map(|scan| scan.epoch_ends).unwrap_or_default();
        self.log.reset(last);
        self.health = health;
        self.first_start = health != Health::Damaged && self.has_no_files();
        Self::enter_writing_step(r);
        let task = steps.into_iter().fold(Task::new(TaskOutcome::Recovered), Task::step);
        self.tasks.push(task, io);
    }

    /// Returns the operations that keep the logs which could not be read, before anything removes or truncates them.
    fn keep_unreadable_logs(&mut self, r: &Recovery, verdict: &Verdict, health: Health, last: Zxid) -> Vec<DiskOp> {
        let Some(scan) = r.scan.as_ref().filter(|_| r.fatal.is_none()) else { return Vec::new() };
        let mut ops: Vec<DiskOp> = scan.foreign.iter().map(|i| keep_unreadable(&self.files.logs[*i].name)).collect();
        if let Verdict::Torn(tear) = verdict
            && !tear.interrupted
            && health != Health::Damaged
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
    fn outcome(&self, r: &Recovery, health: Health, last: Zxid, ids_from: Millis) -> Recovered {
        let base = r.base.map(|i| &self.files.snaps[i]);
        let known = r.mark.map_or(Zxid::ZERO, |slot| slot.mark.committed).min(last);
        Recovered {
            last_logged: last,
            snapshot: base.map_or(Zxid::ZERO, |s| s.zxid),
            has_snapshot: base.is_some(),
            accepted: self.state.accepted,
            current: self.state.current,
            health,
            committed_hint: known.max(base.map_or(Zxid::ZERO, |s| s.end.min(last))),
            exact: r.exact,
            ids_from,
        }
    }

    /// Returns a step that sets the watermark to the end of the recovered log, if it differs.
    fn recover_watermark(&mut self, r: &Recovery, health: Health, last: Zxid) -> Option<Vec<DiskOp>> {
        if health == Health::Damaged || r.fatal.is_some() {
            return None;
        }
        // The log is intact up to this position, and will be durable once the preceding recovery steps are done.
        let (file, offset, sum) = r.scan.as_ref().map_or((Zxid::ZERO, 0, 0), |scan| scan.end);
        let known = r.mark.map(|slot| slot.mark);
        let mark = Mark { file, zxid: last, offset, sum, committed: known.unwrap_or_default().committed };
        (known != Some(mark) || r.origin.is_reset()).then(|| self.mark.lower(mark))
    }

    /// Takes missing epochs from the log, and raises `currentEpoch` if an intent file allows it. Returns a problem
    /// description if the log contains an epoch that `currentEpoch` does not account for.
    fn recover_epochs(&mut self, r: &Recovery, last: Zxid) -> Option<String> {
        let epoch = last.epoch().max(0);
        let is_beyond = self.is_beyond_current_epoch(r, last);
        let state = &mut self.state;
        state.current = r.current.filter(|current| is_beyond || *current > epoch).unwrap_or(epoch);
        state.accepted = state.accepted.max(state.current).max(epoch);
        is_beyond.then(|| format!("the log reaches {last}, but currentEpoch is {}", state.current))
    }

    /// Returns whether a member's history reaches an epoch that neither `currentEpoch` nor an intent file accounts for.
    fn is_beyond_current_epoch(&self, r: &Recovery, last: Zxid) -> bool {
        let known = r.current.map(|current| EpochFiles::of(&r.small).intent.at_least(current));
        !self.is_standalone() && !r.origin.is_reset() && known.is_some_and(|known| last.epoch() > known)
    }

    fn has_no_files(&self) -> bool {
        self.files.snaps.is_empty() && self.files.logs.is_empty()
    }

    fn evidence(&self, r: &Recovery, verdict: &Verdict, has_contradiction: bool, last: Zxid) -> Evidence {
        let loss = match verdict {
            Verdict::Whole => Loss::None,
            Verdict::Torn(tear) if tear.interrupted => {
                plant!(self.cfg.mutants, InterruptedWriteIsDoubtful => return Evidence {
                    loss: Loss::Possible,
                    ..self.evidence(r, &Verdict::Whole, has_contradiction, last)
                });
                Loss::None
            }
            Verdict::Torn(_) => Loss::Possible,
            Verdict::Damaged(..) => Loss::Certain,
        };
        let holds = match last > Zxid::ZERO || self.state.current > 0 {
            true => Holds::History,
            false if self.has_no_files() => Holds::NoFiles,
            false => Holds::NoHistory,
        };
        Evidence {
            recorded: self.state.trust,
            has_contradiction,
            loss,
            has_lost_watermark: r.has_lost_watermark() && !self.is_standalone(),
            holds,
            is_initialised: r.has(BASE, name::INITIALIZE),
            may_create: self.cfg.storage.autocreate,
        }
    }

    /// Tells the operator what was found. A standalone server cannot start with damage.
    fn explain(&mut self, r: &mut Recovery, row: Row, verdict: &Verdict) {
        if r.has_lost_watermark() && row != Row::RecordedDamage {
            let text = "quorate/watermark is missing or corrupt, so this server cannot prove that its log is complete";
            self.late.push(DiskEvent::Warning(text.into()));
        }
        self.late.extend(
            match verdict {
                Verdict::Whole => None,
                Verdict::Torn(tear) if tear.interrupted => Some(format!(
                    "{}: the write was interrupted and never acknowledged; truncating the incomplete record",
                    tear.what
                )),
                Verdict::Torn(tear) => Some(format!(
                    "{}: truncating the end of the log; any acknowledged transactions in it are from the last second \
                 before the server stopped",
                    tear.what
                )),
                Verdict::Damaged(what, _) => {
                    let counts = match self.log_end {
                        Some(end) => format!("counts only for a leader that has everything up to {end}"),
                        None => "does not count towards a quorum".into(),
                    };
                    Some(format!(
                        "this server's data is damaged, and it {counts} until it has synced with a leader: {what}"
                    ))
                }
            }
            .map(DiskEvent::Warning),
        );
        r.fatal = match verdict {
            _ if !self.is_standalone() => return,
            Verdict::Damaged(what, _) => Some(format!(
                "the data directory is damaged: {what}. A standalone server has no peer to repair it from: restore a \
                 backup of version-2, or accept the loss with `quorate members resolve ZOO.CFG`. {RESTORE_ADVICE}"
            )),
            _ if row == Row::NotCreated => Some(
                "the data directory is empty: if that is intended, create the file initialize in dataDir or enable \
                 db.autocreate"
                    .into(),
            ),
            _ => return,
        };
    }

    /// Returns the steps that must be durable before the result of recovery is reported.
    fn recovery_steps(
        &self,
        r: &Recovery,
        truncate_at: Option<LogPosition>,
        health: Health,
        ends: &[LogPosition],
    ) -> Vec<Vec<DiskOp>> {
        if r.fatal.is_some() {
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
            let files = EpochFiles::of(&r.small);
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
        if health != Health::Damaged {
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
    fn apply_log_damage(&mut self, truncate_at: Option<LogPosition>, health: Health, last: Zxid) {
        self.stale = None;
        if health == Health::Damaged {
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
