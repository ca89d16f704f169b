//! Tries the servers in turn, and copies the feed of one. Only when none continues the backup does a new range begin.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{Download, Exit, Failure, Request, Task, Turn};
use crate::backup::{Copier, Error, ErrorKind, Frame, Mismatch, Relation, Settings};
use crate::ids::{Millis, Zxid};

/// A backup counts as up to date if it has what was committed this many ms ago.
const LAG_MAX_MS: Millis = 5000;

/// The feed that is being copied.
#[derive(Clone, Debug)]
struct Feed {
    server: usize,
    copier: Copier,
    /// The oldest status whose last transaction has not arrived, and when the status did.
    target: Option<(Zxid, Millis)>,
    is_announced: bool,
    is_clock_wrong: bool,
}

/// A feed that has delivered what was committed when it began.
#[derive(Clone, Copy)]
pub(super) struct CaughtUp {
    pub(super) server: usize,
    /// Whether the backup still keeps up with it.
    pub(super) is_up_to_date: bool,
}

/// A range that is about to begin with a server's snapshot.
#[derive(Clone, Debug)]
struct Start {
    server: usize,
    /// Why the range does not continue the one before it.
    gap: Option<String>,
    is_new_history: bool,
    is_requested: bool,
}

/// What the servers have said since the first of them was last tried.
#[derive(Clone, Debug, Default)]
struct Round {
    /// The index of the next server to try.
    next: usize,
    failures: Vec<String>,
    refusals: Vec<String>,
    /// A server that has the backup's history, but not the next transaction.
    purged: Option<usize>,
    foreign: Option<(usize, Mismatch)>,
    /// Whether that server's zxids are too low for a range after the backup's end.
    is_foreign_behind: bool,
    is_served: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Servers {
    feed: Option<Feed>,
    start: Option<Start>,
    round: Round,
    resume_at: Millis,
    /// When a server last delivered a transaction or confirmed that there is none.
    served_at: Millis,
    gap_allowed_at: Millis,
    /// Whether a server has had the history of the open destination, or the operator has allowed another.
    is_proved: bool,
    may_change_history: bool,
    /// The problem that was printed last, and the servers whose refusal was.
    reported: String,
    refusing: Vec<usize>,
}

impl Servers {
    pub(super) fn new(settings: &Settings, now: Millis) -> Self {
        Self {
            feed: None,
            start: None,
            round: Round::default(),
            resume_at: now,
            served_at: now,
            gap_allowed_at: now,
            is_proved: false,
            may_change_history: settings.new_history,
            reported: String::new(),
            refusing: Vec::new(),
        }
    }

    /// Begins again with a destination that another process may have changed.
    pub(super) fn restart(&mut self, now: Millis) {
        self.feed = None;
        self.start = None;
        self.round = Round::default();
        self.resume_at = now;
        self.served_at = now;
        self.is_proved = false;
    }

    pub(super) const fn is_proved(&self) -> bool {
        self.is_proved
    }

    pub(super) fn is_failing(&self, settings: &Settings, now: Millis) -> bool {
        !self.reported.is_empty() && now - self.served_at >= settings.tuning.retry_timeout_ms
    }

    /// Returns the transaction that the backup is catching up with, if it has not yet since the feed began.
    pub(super) fn behind(&self) -> Option<Zxid> {
        self.feed.as_ref().filter(|feed| !feed.is_announced)?.target.map(|(zxid, _)| zxid)
    }

    pub(super) fn caught_up(&self, turn: &Turn<'_>) -> Option<CaughtUp> {
        let feed = self.feed.as_ref().filter(|feed| feed.is_announced)?;
        let is_up_to_date = feed.target.is_none_or(|(_, since)| turn.now() - since <= LAG_MAX_MS);
        Some(CaughtUp { server: feed.server, is_up_to_date })
    }

    fn served(&mut self, now: Millis) {
        self.served_at = now;
        self.round.is_served = true;
        self.reported.clear();
    }

    /// Handles the next frame of the feed, or its end.
    pub(super) fn receive(&mut self, turn: &mut Turn<'_>, frame: Result<Frame, Failure>) -> Result<(), Exit> {
        let Some(feed) = &mut self.feed else { return Ok(()) };
        let (server, name, now) = (feed.server, &turn.cx.settings.servers[feed.server], turn.cx.time.now);
        let frame = match frame {
            Ok(frame) => frame,
            Err(failure) => return self.failed(turn, server, failure),
        };
        let status = if let Frame::Status(status) = &frame { Some((status.committed, status.time)) } else { None };
        let recorder = &mut turn.destination.recorder;
        let before = recorder.cursor().map(|cursor| cursor.zxid);
        if let Err(mismatch) = feed.copier.receive(recorder, frame, now.wall_ms) {
            let why = match mismatch {
                Mismatch::Lagging(zxid) => {
                    format!("{name}: it is at {zxid}, behind the backup; a rebuilt ensemble needs a new destination")
                }
                Mismatch::OutOfOrder => format!("{name}: its transactions are out of order"),
                Mismatch::Diverged | Mismatch::Unproved => {
                    self.round.is_foreign_behind = status.is_some_and(|(committed, _)| Some(committed) <= before);
                    self.round.foreign = Some((server, mismatch));
                    self.disconnect(turn);
                    return Ok(());
                }
            };
            return self.failed(turn, server, Failure::Temporary(why));
        }
        self.is_proved |= feed.copier.is_proved();
        let end = recorder.cursor().map(|cursor| cursor.zxid);
        turn.summary.transactions += u64::from(end != before);
        // A server ends the feed at a digest that its tree lacks, but checks only what it applies while it serves.
        let is_checked = feed.is_announced && end.map(Zxid::epoch) == before.map(Zxid::epoch);
        let doubted = end.filter(|_| end != before && !is_checked);
        if let Some((committed, time)) = status {
            feed.target.get_or_insert((committed, now.mono_ms));
            // A status that was queued makes the server's clock look slow, so that needs a wider margin.
            let (ahead, tuning) = (time.saturating_sub(now.wall_ms), &turn.cx.settings.tuning);
            let is_wrong = ahead > tuning.clock_tolerance_ms || ahead < -tuning.chore_interval_ms;
            if !core::mem::replace(&mut feed.is_clock_wrong, is_wrong) && is_wrong {
                turn.notes.push(format!("warning: the clock of {name} differs from this one by {:+} s", ahead / 1000));
            }
            if feed.copier.has_caught_up(recorder) && !core::mem::replace(&mut feed.is_announced, true) {
                let from = end.filter(|_| turn.cx.settings.follow);
                turn.notes.extend(from.map(|from| format!("following {name} from {from}")));
            }
        }
        feed.target.take_if(|(zxid, _)| Some(*zxid) <= end);
        doubted.into_iter().for_each(|zxid| turn.destination.doubt(zxid));
        // A server that is ahead may still turn out to lack the next transaction.
        if end != before || (status.is_some() && feed.target.is_none()) {
            self.served(now.mono_ms);
        }
        Ok(())
    }

    fn disconnect(&mut self, turn: &mut Turn<'_>) {
        if self.feed.take().is_some() {
            turn.destination.recorder.disconnect();
            turn.requests.push(Request::Disconnect);
        }
    }

    fn failed(&mut self, turn: &mut Turn<'_>, server: usize, failure: Failure) -> Result<(), Exit> {
        let feed = self.feed.as_ref();
        let (is_proved, was_following) =
            feed.map_or((false, false), |feed| (feed.copier.is_proved(), feed.is_announced));
        self.disconnect(turn);
        match failure {
            Failure::Destination(error) => return Err(error.into()),
            Failure::Unavailable(_) if !is_proved => {
                self.round.foreign = Some((server, Mismatch::Unproved));
                self.round.is_foreign_behind = false;
            }
            Failure::Unavailable(_) if turn.now() >= self.gap_allowed_at => self.round.purged = Some(server),
            Failure::Unavailable(why) | Failure::Temporary(why) => {
                turn.notes.extend(was_following.then(|| format!("{why}; reconnecting")));
                self.round.failures.push(why);
            }
            Failure::Refused(why) => {
                if turn.cx.settings.servers.len() > 1 && !self.refusing.contains(&server) {
                    self.refusing.push(server);
                    turn.notes.push(format!("warning: {why}; trying the other servers"));
                }
                self.round.refusals.push(why);
            }
        }
        Ok(())
    }

    fn open_feed(&mut self, turn: &mut Turn<'_>, server: usize, after: Zxid) {
        let copier = Copier::default();
        self.feed = Some(Feed { server, copier, target: None, is_announced: false, is_clock_wrong: false });
        turn.requests.push(Request::Feed { server, after });
    }

    /// Goes on to the next server, unless one is being used.
    pub(super) fn connect(&mut self, turn: &mut Turn<'_>) -> Result<(), Exit> {
        if self.feed.is_none() && self.start.is_none() && turn.now() >= self.resume_at {
            let server = self.round.next;
            self.round.next += 1;
            match turn.destination.end() {
                _ if server >= turn.cx.settings.servers.len() => self.end_round(turn)?,
                Some(end) => self.open_feed(turn, server, end.zxid),
                None => self.start = Some(Start { server, gap: None, is_new_history: false, is_requested: false }),
            }
        }
        if let Some(start) = self.start.as_mut().filter(|start| !start.is_requested && turn.task.is_none()) {
            let from = turn.destination.end().map_or(Zxid::ZERO, |end| Zxid(end.zxid.0.saturating_add(1)));
            start.is_requested = true;
            self.is_proved = true;
            turn.download(Task::FirstSnapshot { began_at: turn.cx.time.now.wall_ms }, start.server, from)?;
        }
        Ok(())
    }

    fn end_round(&mut self, turn: &mut Turn<'_>) -> Result<(), Exit> {
        let (settings, now) = (turn.cx.settings, turn.now());
        let (silence, tuning) = (now - self.served_at, &settings.tuning);
        let end = turn.destination.end().map(|end| end.zxid).unwrap_or_default();
        if self.round.is_served {
            // What the earlier servers said is out of date.
            self.round = Round::default();
            self.resume_at = now + tuning.retry_pause_ms[0] / 10;
            return Ok(());
        }
        let start = |server, gap, is_new_history| Start { server, gap: Some(gap), is_new_history, is_requested: false };
        match (self.round.purged.take(), self.round.foreign.take()) {
            (Some(server), _) => {
                self.start =
                    Some(start(server, format!("no server had the transactions after {end} in its log"), false));
                return Ok(());
            }
            (None, Some((server, _))) if self.may_change_history && self.round.is_foreign_behind => {
                let name = &settings.servers[server];
                let why = format!("the zxids of {name} are not above the backup's; choose a new destination");
                return Err(Exit::servers(why));
            }
            (None, Some((server, _))) if self.may_change_history => {
                self.start = Some(start(server, "the ensemble has a new history".into(), true));
                return Ok(());
            }
            // A server that is down may still be able to prove it.
            (None, Some((_, Mismatch::Unproved)))
                if !self.round.failures.is_empty() && silence < tuning.retry_timeout_ms => {}
            (None, Some((server, mismatch))) => return Err(refusal(&settings.servers[server], end, mismatch)),
            (None, None) => {}
        }
        let Round { failures, refusals, .. } = core::mem::take(&mut self.round);
        if failures.is_empty() && !refusals.is_empty() {
            return Err(Exit::servers(refusals[0].clone()));
        }
        let problem = format!("no server can be backed up: {}", [failures, refusals].concat().join("; "));
        if !settings.follow && silence >= tuning.retry_timeout_ms {
            return Err(Exit::servers(problem));
        }
        self.resume_at = now + (silence / 8).clamp(tuning.retry_pause_ms[0], tuning.retry_pause_ms[1]);
        if problem != self.reported && silence >= tuning.retry_pause_ms[1] {
            turn.notes.push(format!("{problem}; retrying"));
            self.reported = problem;
        }
        Ok(())
    }

    /// Begins a range with the snapshot that was requested at the wall time `began_at`.
    pub(super) fn begin_range(
        &mut self,
        turn: &mut Turn<'_>,
        result: Result<Option<Box<Download>>, Failure>,
        began_at: Millis,
    ) -> Result<(), Exit> {
        let Some(Start { server, gap, is_new_history, .. }) = self.start.take() else { return Ok(()) };
        let (name, tuning) = (&turn.cx.settings.servers[server], &turn.cx.settings.tuning);
        let Download { mut snapshot, status, evidence } = match result {
            Ok(Some(download)) => *download,
            Ok(None) => {
                return self.failed(turn, server, Failure::Temporary(format!("{name}: it is behind the backup")));
            }
            Err(Failure::Unavailable(why)) => return self.failed(turn, server, Failure::Temporary(why)),
            Err(failure) => return self.failed(turn, server, failure),
        };
        // A server whose clock is behind must not make the range cover times before the snapshot.
        snapshot.time = snapshot.time.max(began_at.saturating_sub(tuning.clock_tolerance_ms));
        turn.destination.close_segment(turn.cx)?;
        let recorder = &mut turn.destination.recorder;
        let continues =
            recorder.relation(&status) == Relation::Continues && !recorder.is_foreign(&status, evidence.as_ref());
        if !(is_new_history || continues) || recorder.begin_chain(snapshot.clone(), &status, gap.clone()).is_err() {
            turn.destination.discard(snapshot.file.name);
            let why = format!("{name}: its history changed while it took a snapshot");
            return self.failed(turn, server, Failure::Temporary(why));
        }
        evidence.iter().for_each(|evidence| recorder.identify(evidence));
        turn.destination.snapshot_added(turn.cx, &snapshot);
        turn.destination.commit(turn.cx)?;
        turn.summary.snapshots += 1;
        if let Some(why) = gap {
            turn.summary.gaps += 1;
            turn.notes.push(format!("warning: {why}; recorded a gap and took a new snapshot"));
            self.may_change_history = false;
            self.gap_allowed_at = turn.now() + tuning.gap_interval_ms;
        }
        self.served(turn.now());
        self.open_feed(turn, server, snapshot.zxid);
        Ok(())
    }
}

fn refusal(server: &str, end: Zxid, mismatch: Mismatch) -> Exit {
    Exit::Servers(if mismatch == Mismatch::Unproved {
        let why = format!(
            "the backup ends at {end}, and nothing shows that {server} has the same history. If it is another \
             ensemble, choose a new destination; if it is the same one, --new-history continues here after a gap"
        );
        Error::new(ErrorKind::Unproved, why)
    } else {
        let why = format!(
            "the backup ends at {end}, and {server} has another history: it belongs to another ensemble, or was \
             restored. Choose a new destination; after a restore, --new-history continues in this one"
        );
        Error::new(ErrorKind::Diverged, why)
    })
}
