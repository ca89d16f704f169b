//! The concluding phase of recovery: determines the epochs and the disk's health, where to truncate the log, and what
//! must be durable before the server continues.

use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use crate::disk::epoch_ends::EpochEnds;
use crate::disk::epochs::{write_epoch, write_state};
use crate::disk::files::{LogFile, LogPosition, incoming_log_name, name};
use crate::disk::io::{Io, Task, TaskOutcome};
use crate::disk::preserve::keep_unreadable;
use crate::disk::reconcile::{EpochDifference, EpochFiles, EpochValue, UnknownEpoch, reconcile};
use crate::disk::recover::{BASE, Recovery, SmallFile, small};
use crate::disk::resolution::Stored;
use crate::disk::scan::Verdict;
use crate::disk::state::{StateRecord, Trust};
use crate::disk::watermark::Mark;
use crate::disk::{Disk, DiskEvent, KEPT_DIR, KeptBecause, Recovered, SESSION_ID_RESERVATION_MS};
use crate::event::{Dir, DiskOp, Halt, Health, Resolution};
use crate::ids::{Epoch, Millis, Zxid};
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
    fn is_standalone(&self) -> bool {
        self.cfg.ensemble.is_none()
    }

    /// Returns the state record, or a substitute if it is missing or unreadable.
    fn read_record(&mut self, r: &mut Recovery) -> StateRecord {
        let file = &r.small[small::STATE];
        r.record = if let SmallFile::Bytes(bytes) = file { StateRecord::decode(bytes) } else { None };
        if let Some(record) = r.record {
            return record;
        }
        match file {
            SmallFile::Absent => StateRecord::default(),
            SmallFile::Bytes(bytes) if StateRecord::is_newer(bytes) => {
                let text = "quorate/state was written by a newer version of Quorate, so ZooKeeper's epoch files are used \
                     instead. Until it has synced with a leader, this server counts towards a quorum only if all \
                     voters are present";
                self.late.push(DiskEvent::Warning(text.into()));
                StateRecord {
                    trust: if self.is_standalone() { Trust::Unknown } else { Trust::Doubtful },
                    ..StateRecord::default()
                }
            }
            SmallFile::Bytes(_) | SmallFile::Unreadable => {
                self.late.push(DiskEvent::Warning(
                    "quorate/state is corrupt, so ZooKeeper's epoch files are used instead".into(),
                ));
                if !self.is_standalone() {
                    // The record may have stated that acknowledged transactions are missing, or from which zxid the log
                    // is complete.
                    let text = "quorate/state is unreadable, so this server cannot tell whether its history is complete. \
                         If so many servers report this that no leader is elected, remove that file to make a \
                         server trust its data; any transactions it has lost then stay lost";
                    r.untrusted = Some(text.into());
                    plant!(self.cfg.mutants, UnreadableTrustCountsAsTrust => r.untrusted = None);
                }
                StateRecord::default()
            }
        }
    }

    /// Determines one epoch from its file, its temporary file and the state record; see [`reconcile`].
    fn read_epoch(
        &mut self,
        name: &str,
        file: EpochValue,
        tmp: EpochValue,
        record: EpochValue,
    ) -> Result<Option<Epoch>, Halt> {
        if let (EpochValue::Bad, EpochValue::Good(recorded)) = (file, record) {
            let text = format!("{name} is corrupt; using the epoch {recorded} from quorate/state");
            self.late.push(DiskEvent::Warning(text));
        }
        reconcile(file, tmp, record, self.is_standalone()).map_err(|UnknownEpoch| {
            Halt::BadData(format!(
                "cannot determine {name}: neither the file in version-2 nor its copy in quorate/state is readable. \
                 Write the highest acceptedEpoch of the other servers into acceptedEpoch and currentEpoch, or give \
                 this server a new id and an empty data directory"
            ))
        })
    }

    /// Reads both epochs from the state record and ZooKeeper's epoch files. Fails if an epoch cannot be determined.
    pub(super) fn read_epochs(&mut self, r: &mut Recovery) -> Result<(), Halt> {
        let record = self.read_record(r);
        let recorded = |epoch: Epoch| match (r.record, &r.small[small::STATE]) {
            (Some(_), _) => EpochValue::Good(epoch),
            (None, SmallFile::Absent) => EpochValue::Absent,
            (None, _) => EpochValue::Bad,
        };
        let files = EpochFiles::of(&r.small);
        let accepted = recorded(record.accepted);
        let mut accepted = self.read_epoch(name::ACCEPTED, files.accepted, files.accepted_tmp, accepted)?;
        r.current = self.read_epoch(name::CURRENT, files.current, EpochValue::Absent, recorded(record.current))?;
        if r.record.is_some() {
            self.handle_newer_epoch_files(r, files.compare_with(&record), record.current);
        } else if let Some((promised, current)) = accepted.zip(r.current).filter(|(a, c)| c > a)
            && !self.is_standalone()
        {
            // Either file may be the corrupt one. Assume the most that the server may have promised, and the least that
            // it may have received.
            r.untrusted = Some(format!("currentEpoch {current} is higher than acceptedEpoch {promised}"));
            (accepted, r.current) = (Some(current), None);
        }
        let current = r.current.unwrap_or_default();
        self.state = StateRecord { accepted: accepted.unwrap_or_default(), current, ..record };
        if r.java_since {
            // ZooKeeper may have truncated the log.
            self.state.ends = EpochEnds::default();
        }
        Ok(())
    }

    /// Handles epoch files that are ahead of the state record. `recorded` is the `currentEpoch` in the state record.
    fn handle_newer_epoch_files(&mut self, r: &mut Recovery, difference: EpochDifference, recorded: Epoch) {
        match difference {
            EpochDifference::Nothing => {}
            EpochDifference::BothNewer => r.java_since = true,
            EpochDifference::AboveAccepted { current, accepted } => {
                let text = format!(
                    "currentEpoch {current} is higher than acceptedEpoch {accepted}; using the epoch \
                         {recorded} from quorate/state"
                );
                self.late.push(DiskEvent::Warning(text));
                r.current = Some(recorded);
            }
            EpochDifference::OnlyCurrentNewer(_) if self.is_standalone() => {}
            EpochDifference::OnlyCurrentNewer(current) => {
                // The file has no checksum and may be corrupt. A vote with a wrongly high epoch would beat complete
                // histories, so this server must get its history from a leader.
                r.untrusted = Some(format!(
                    "currentEpoch is {current}, but this server wrote {recorded} and has not accepted a newer epoch"
                ));
                r.current = Some(recorded);
            }
        }
    }

    /// Discards what the files in `quorate` say about the history if an operator has emptied or replaced `version-2`.
    /// The accepted epoch is kept, because other servers rely on it.
    pub(super) fn handle_replaced_directory(&mut self, r: &mut Recovery) {
        let Some(record) = r.record else { return };
        let emptied = r.is_emptied() && (record.shows_history() || r.mark.is_some_and(|m| m.mark.zxid > Zxid::ZERO));
        if !emptied && !r.foreign {
            return;
        }
        r.foreign = true;
        r.untrusted = None;
        if let Some(slot) = &mut r.mark {
            slot.mark = Mark::default();
        }
        let kept = StateRecord { accepted: record.accepted, ids: record.ids, ..StateRecord::default() };
        if emptied {
            let text = "version-2 was emptied, but the directory quorate still describes the previous history; discarding \
                 that description and starting as an empty server";
            self.late.push(DiskEvent::Warning(text.into()));
            self.state = StateRecord { fresh: true, ..kept };
            r.current = Some(kept.current);
            return;
        }
        let consequence = if self.is_standalone() {
            ""
        } else {
            ". Until it has synced with a leader, this server counts towards a quorum only if all voters are present"
        };
        let text = format!(
            "version-2 was replaced since this server last wrote to it, and the directory quorate describes a \
             different history; using the files in version-2{consequence}"
        );
        self.late.push(DiskEvent::Warning(text));
        let files = EpochFiles::of(&r.small);
        r.current = files.current.epoch();
        self.state = StateRecord {
            accepted: files.accepted.at_least(kept.accepted),
            current: r.current.unwrap_or_default(),
            trust: if self.is_standalone() { Trust::Unknown } else { Trust::Doubtful },
            ..kept
        };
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
        let LogRead { last, mut verdict, ends } = self.finish_log_scan(r, problem);
        let is_unexpected = matches!(verdict, Verdict::Damaged(..)) || self.is_beyond_current_epoch(r, last);
        if is_unexpected && r.has(2, name::REPLACED) && !r.foreign {
            // `version-2` was replaced, so it may hold an intact history that merely differs from the recorded one.
            // Recover again without the recorded state.
            self.late.clear();
            *r = Self::list_directories(true, io);
            return;
        }
        if self.resolution == Some(Stored::Pending(Resolution::Keep)) {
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
        if let Some(what) = doubt.filter(|_| !matches!(verdict, Verdict::Damaged(..))) {
            verdict = Verdict::Damaged(what, None);
        }
        if r.base.is_some() && (r.record.is_none() || r.java_since || r.foreign) {
            // ZooKeeper also purges logs, so assume that the log before the oldest snapshot is gone.
            self.state.behind = self.files.snaps.first().map_or(Zxid::ZERO, |s| s.zxid);
        }
        if r.scan.as_ref().is_some_and(|scan| !scan.has_seen(last)) {
            // The log does not reach this snapshot, as on an observer that keeps no log. Record that older snapshots
            // are unusable, because the zxids would not reveal the gap if a new epoch starts after it.
            self.state.behind = self.state.behind.max(last);
        }
        let (health, truncate_at) = self.determine_health(r, &verdict, last);
        if let (Verdict::Damaged(what, corrupt_at), true) = (&verdict, self.is_standalone()) {
            r.fatal = Some(format!(
                "the data directory is damaged: {what}. A standalone server has no peer to repair it from: restore \
                 a backup of version-2, or start this server as a member of an ensemble{}",
                self.other_remedy(r, last, corrupt_at.is_some())
            ));
        }
        // Session ids must never be reused, even if the wall clock has gone backwards.
        let ids_from = self.wall.max(self.state.ids + 1);
        self.state.ids = ids_from + SESSION_ID_RESERVATION_MS;
        self.renew_provenance(io);
        let mut steps = vec![self.keep_unreadable_logs(r, &verdict, health, last)];
        self.mark.reset(r.mark, r.has(2, name::WATERMARK));
        let is_first_mark = r.mark.is_none() && !r.has_lost_watermark() && self.state.shows_history();
        if is_first_mark && health != Health::Damaged && r.fatal.is_none() {
            // Otherwise a crash would leave a state record beside a watermark that seems lost.
            steps.push(self.mark.lower(Mark::default()));
        }
        steps.extend(self.recovery_steps(r, truncate_at, health, &ends));
        if let Some(step) = self.recover_watermark(r, health, last) {
            // With epoch files, a directory no longer looks emptied, and its old watermark would indicate damage.
            let is_urgent = r.foreign && r.is_emptied();
            steps.insert(if is_urgent { 0 } else { steps.len() }, step);
        }
        r.outcome = Some(self.outcome(r, health, last, ids_from));
        self.files.chain = r.base.map_or(Zxid::ZERO, |i| self.files.snaps[i].zxid);
        self.files.holed = Zxid::ZERO;
        self.apply_log_damage(truncate_at, health, last);
        self.log.ends = r.scan.as_ref().map(|scan| scan.epoch_ends).unwrap_or_default();
        self.log.reset(last);
        self.health = health;
        self.first_start = health != Health::Damaged && self.files.snaps.is_empty() && self.files.logs.is_empty();
        Self::enter_writing_step(r);
        let task = steps.into_iter().fold(Task::new(TaskOutcome::Recovered), Task::step);
        self.tasks.push(task, io);
    }

    /// Returns a further sentence for the operator of a damaged standalone server, if there is another way to start.
    fn other_remedy(&self, r: &Recovery, last: Zxid, is_corrupt: bool) -> String {
        let mut text = String::new();
        if let Some(snap) = r.base.map(|i| &self.files.snaps[i]).filter(|snap| snap.end > last && !is_corrupt) {
            text = format!(
                ". To serve {} without its log, rename it to {}; writes made while it was taken may then be partly \
                 missing",
                snap.name.name,
                snap.name_at_end().name
            );
        }
        if !r.foreign && (r.record.is_some() || r.mark.is_some()) {
            text += ". If version-2 is correct, for example after a restore from backup, remove the directory quorate \
                     next to it, which describes the previous contents";
        }
        text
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
        (known != Some(mark) || r.foreign).then(|| self.mark.lower(mark))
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
        !self.is_standalone() && !r.foreign && known.is_some_and(|known| last.epoch() > known)
    }

    fn determine_health(&mut self, r: &mut Recovery, verdict: &Verdict, last: Zxid) -> (Health, Option<LogPosition>) {
        let mut trust = if r.java_since { Trust::Unknown } else { self.state.trust };
        if r.has_lost_watermark() && trust != Trust::Damaged {
            let text = "quorate/watermark is missing or corrupt, so this server cannot prove that its log is complete";
            self.late.push(DiskEvent::Warning(text.into()));
            // A standalone server has nobody to ask, and an empty history has no end to lose.
            if !self.is_standalone() && (last > Zxid::ZERO || self.state.current > 0) {
                trust = Trust::Doubtful;
            }
        }
        if trust == Trust::Doubtful && last <= Zxid::ZERO && self.state.current <= 0 {
            // The server was about to receive a history but has none of it, so it is simply empty.
            trust = Trust::Unknown;
        }
        let mut truncate_at = None;
        match verdict {
            Verdict::Whole => {}
            Verdict::Torn(tear) => {
                // An incomplete record was being written when the power failed or the disk filled up.
                let consequence = if tear.interrupted {
                    "the write was interrupted and never acknowledged; truncating the incomplete record"
                } else {
                    "truncating the end of the log; any acknowledged transactions in it are from the last second \
                     before the server stopped"
                };
                self.late.push(DiskEvent::Warning(format!("{}: {consequence}", tear.what)));
                truncate_at = Some(tear.place);
                trust = if trust == Trust::Damaged || tear.interrupted { trust } else { Trust::Doubtful };
                plant!(self.cfg.mutants, InterruptedWriteIsDoubtful => if trust != Trust::Damaged {
                    trust = Trust::Doubtful;
                });
            }
            Verdict::Damaged(what, at) => {
                let counts = match self.log_end {
                    Some(end) => format!("counts only for a leader that has everything up to {end}"),
                    None => "does not count towards a quorum".into(),
                };
                let text =
                    format!("this server's data is damaged, and it {counts} until it has synced with a leader: {what}");
                self.late.push(DiskEvent::Warning(text));
                truncate_at = *at;
                trust = Trust::Damaged;
            }
        }
        let empty = last <= Zxid::ZERO && self.state.current <= 0 && trust == Trust::Unknown;
        let has_no_files = self.files.snaps.is_empty() && self.files.logs.is_empty();
        let initialize = r.has(BASE, name::INITIALIZE);
        if empty && initialize {
            trust = Trust::Trusted;
        }
        if self.log_end.is_none() {
            self.state.trust = trust;
        }
        // A history written to an empty directory starts at zxid 0, so its log is valid before the first snapshot
        // exists.
        self.state.fresh = r.base.is_none() && trust != Trust::Damaged && (has_no_files || self.state.fresh);
        let health = match trust {
            Trust::Damaged => Health::Damaged,
            Trust::Doubtful => Health::Doubtful,
            _ if empty && !initialize => {
                if has_no_files && !self.cfg.storage.autocreate {
                    if self.cfg.ensemble.is_none() {
                        r.fatal = Some(
                            "the data directory is empty: if that is intended, create the file initialize in \
                             dataDir or enable db.autocreate"
                                .into(),
                        );
                    }
                    Health::Damaged
                } else {
                    Health::Empty
                }
            }
            _ => Health::Intact,
        };
        (health, truncate_at)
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
