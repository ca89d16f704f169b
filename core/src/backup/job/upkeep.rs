//! What a backup does once it has caught up: it takes snapshots, checks its files, applies retention and reports.

use alloc::boxed::Box;
use alloc::format;

use super::servers::CaughtUp;
use super::{Download, Exit, Failure, Request, Task, Turn};
use crate::backup::Settings;
use crate::ids::{Millis, Zxid};

/// The number of snapshots that a single run asks for before it gives up on a destination that keeps losing them.
const ATTEMPTS_MAX: u32 = 4;

#[derive(Clone, Debug)]
pub(super) struct Upkeep {
    /// Whether the operator has asked for a snapshot that has not been started yet.
    wants_snapshot: bool,
    snapshot_allowed_at: Millis,
    attempts: u32,
    /// A stored snapshot that the log has not reached yet.
    waiting: Option<Box<Download>>,
    chores_at: Millis,
    /// When the files of the newest point are read next.
    read_at: Millis,
    /// Until then, a following backup replays only for its chores or a snapshot, however often it changes servers.
    replay_allowed_at: Millis,
    /// The number of snapshots that a single run had added when it applied retention. It then only has obsolete files
    /// left to delete, unless a gap makes it add another.
    retained_after: Option<u64>,
}

impl Upkeep {
    pub(super) const fn new(settings: &Settings, now: Millis) -> Self {
        Self {
            wants_snapshot: settings.snapshot,
            snapshot_allowed_at: now,
            attempts: 0,
            waiting: None,
            chores_at: now,
            read_at: now,
            replay_allowed_at: now,
            retained_after: None,
        }
    }

    /// Forgets the work for a destination that has been closed while `task` was in flight.
    pub(super) fn restart(&mut self, now: Millis, has_damage: bool, task: Option<&Task>) {
        self.wants_snapshot |= self.waiting.take().is_some() || matches!(task, Some(Task::Snapshot));
        self.chores_at = now;
        self.retained_after = None;
        if has_damage {
            self.read_at = now;
        }
    }

    pub(super) fn downloaded(
        &mut self,
        turn: &mut Turn<'_>,
        result: Result<Option<Box<Download>>, Failure>,
    ) -> Result<(), Exit> {
        let why = match result {
            Ok(download) => {
                download.iter().for_each(|download| turn.destination.reserve(&download.snapshot));
                self.waiting = download;
                return Ok(());
            }
            Err(Failure::Destination(error)) => {
                self.wants_snapshot = true;
                return Err(error.into());
            }
            Err(Failure::Temporary(why) | Failure::Unavailable(why) | Failure::Refused(why)) => why,
        };
        let tuning = &turn.cx.settings.tuning;
        let pause = if turn.cx.settings.follow { tuning.chore_interval_ms } else { tuning.retry_pause_ms[1] };
        if !turn.cx.settings.follow && self.attempts >= ATTEMPTS_MAX {
            return Err(Exit::servers(format!("cannot take a snapshot: {why}")));
        }
        turn.notes.push(format!("warning: cannot take a snapshot: {why}; trying again in {} s", pause / 1000));
        self.wants_snapshot = true;
        self.snapshot_allowed_at = turn.now() + pause;
        Ok(())
    }

    /// Does the next piece of work. Returns [`Exit::Done`] once a single run has none left.
    pub(super) fn run(&mut self, turn: &mut Turn<'_>, feed: CaughtUp) -> Result<(), Exit> {
        let follows = turn.cx.settings.follow;
        // A snapshot would hide a transaction before it that a restore refuses.
        let may_replay = !follows || self.waiting.is_some() || turn.now() >= self.replay_allowed_at;
        if turn.destination.needs_replay() && may_replay {
            return self.replay(turn);
        }
        self.add_snapshot(turn)?;
        if turn.task.is_some() || self.waiting.is_some() {
            return Ok(());
        }
        if self.retained_after == Some(turn.summary.snapshots) {
            return if turn.destination.obsolete().is_empty() { Err(Exit::Done) } else { Ok(()) };
        }
        if follows && turn.now() >= self.chores_at {
            return self.do_chores(turn, feed);
        }
        // A single run takes at most one scheduled snapshot, however short the interval is.
        let is_due = (follows || turn.summary.snapshots == 0)
            && self.attempts_left(follows)
            && turn.destination.is_snapshot_due(turn.cx);
        if self.wants_snapshot || is_due || turn.destination.flaw().is_some() {
            if turn.now() >= self.snapshot_allowed_at { self.take_snapshot(turn, feed.server) } else { Ok(()) }
        } else if follows {
            Ok(())
        } else {
            self.do_chores(turn, feed)
        }
    }

    fn replay(&mut self, turn: &mut Turn<'_>) -> Result<(), Exit> {
        if turn.task.is_none() {
            turn.destination.commit(turn.cx)?;
            let inspection = turn.destination.replay(turn.cx);
            turn.inspect(inspection);
            self.replay_allowed_at = turn.now() + turn.cx.settings.tuning.chore_interval_ms;
        }
        Ok(())
    }

    const fn attempts_left(&self, follows: bool) -> bool {
        follows || self.attempts < ATTEMPTS_MAX
    }

    fn take_snapshot(&mut self, turn: &mut Turn<'_>, server: usize) -> Result<(), Exit> {
        let Some(newest) = turn.destination.recorder.catalog().snapshots().next_back() else { return Ok(()) };
        // The newest snapshot is replaced only if it is damaged, because the manifest cannot change with its file.
        let from = Zxid(newest.zxid.0.saturating_add(i64::from(!turn.destination.is_damaged(&newest.file))));
        if let Some(flaw) = turn.destination.flaw() {
            if !self.attempts_left(turn.cx.settings.follow) {
                return Err(Exit::servers(flaw));
            }
            turn.notes.push(format!("taking a new snapshot, because {flaw}"));
            if turn.cx.settings.follow {
                self.snapshot_allowed_at = turn.now() + turn.cx.settings.tuning.gap_interval_ms;
            }
        }
        self.attempts = self.attempts.saturating_add(1);
        turn.download(Task::Snapshot, server, from)?;
        self.wants_snapshot = false;
        Ok(())
    }

    fn add_snapshot(&mut self, turn: &mut Turn<'_>) -> Result<(), Exit> {
        let end = turn.destination.end().map(|end| end.zxid);
        if self.waiting.as_ref().is_none_or(|download| Some(download.snapshot.zxid) > end) {
            return Ok(());
        }
        // Retention can then remove almost all of the log before the snapshot.
        turn.destination.close_segment(turn.cx)?;
        let Some(Download { snapshot, status, .. }) = self.waiting.take().map(|download| *download) else {
            return Ok(());
        };
        let newest = turn.destination.recorder.catalog().snapshots().next_back().map(|newest| newest.file.name.clone());
        if turn.destination.recorder.add_snapshot(snapshot.clone(), &status).is_ok() {
            let gap = turn.destination.end_range_at_refusal(turn.cx, &snapshot);
            let gap = gap.inspect_err(|_| self.wants_snapshot = true)?;
            turn.destination.snapshot_added(turn.cx, &snapshot);
            turn.destination.commit(turn.cx).inspect_err(|_| self.wants_snapshot = true)?;
            if let Some(why) = gap {
                turn.summary.gaps += 1;
                turn.notes.push(format!("warning: {why}; recorded a gap and took a new snapshot"));
            }
            newest.into_iter().for_each(|replaced| turn.destination.discard(replaced));
            turn.summary.snapshots += 1;
            self.chores_at = turn.now();
        } else {
            // A later range has begun, or the server's history was replaced.
            turn.destination.discard(snapshot.file.name);
        }
        Ok(())
    }

    /// Checks the files. If that leaves nothing to read, it applies retention and reports.
    fn do_chores(&mut self, turn: &mut Turn<'_>, feed: CaughtUp) -> Result<(), Exit> {
        let (cx, now, tuning) = (turn.cx, turn.now(), &turn.cx.settings.tuning);
        turn.destination.commit(cx)?;
        turn.destination.survey(cx, turn.notes)?;
        let reads_newest = !cx.settings.follow || now >= self.read_at;
        if let Some(inspection) = turn.destination.inspection(cx, reads_newest) {
            turn.inspect(inspection);
            return Ok(());
        }
        let is_restorable = turn.destination.flaw().is_none();
        if is_restorable {
            turn.summary.expired_snapshots += turn.destination.expire(cx, turn.notes)? as u64;
        }
        self.chores_at = now + tuning.chore_interval_ms;
        if reads_newest && is_restorable {
            self.read_at = now + tuning.read_interval_ms;
        }
        self.retained_after = (is_restorable && !cx.settings.follow).then_some(turn.summary.snapshots);
        if cx.settings.follow {
            turn.summary.last = turn.destination.end();
            turn.requests.push(Request::Report(is_restorable && feed.is_up_to_date));
        }
        Ok(())
    }
}
