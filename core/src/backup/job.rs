//! The loop of `quorate backup DEST`, which brings a backup up to date, once or continuously.
//!
//! A [`Job`] calls the [`Store`] itself. Everything that waits for a server, or reads for long, is a [`Request`] to the
//! driver, whose result is a later [`Event`]. The job therefore commits on time, which also tells other writers that it
//! is alive.

mod invariants;
mod servers;
mod upkeep;

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use self::servers::Servers;
use self::upkeep::Upkeep;
use super::clock::Clock;
use super::contents::Stored;
use super::destination::{Context, Destination, busy, read_usable};
use super::maintenance::prune_open;
use super::name::{Kind, Naming};
use super::{Error, ErrorKind, Findings, Frame, Inspection, Point, Settings, Snapshot, Status, Store};
use crate::ids::{Millis, Now, Zxid};
use crate::lineage::Evidence;

/// The number of failures of the destination after which a single run gives up.
const FAILURES_MAX: u32 = 3;
/// The number of obsolete files that one step deletes. More would delay the next commit.
const DELETIONS_PER_STEP: usize = 16;

/// Why a request to a server failed. Each message names the server.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Failure {
    /// The server is down or busy, or has no leader.
    Temporary(String),
    /// The server's log does not have the transactions.
    Unavailable(String),
    /// The server does not allow this caller a backup, and another attempt will not help.
    Refused(String),
    /// The server's snapshot could not be stored.
    Destination(Error),
}

/// A snapshot that has been stored and read back.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Download {
    snapshot: Snapshot,
    status: Status,
    evidence: Option<Evidence>,
}

impl Download {
    /// Describes a download. `status` and `evidence` are from the same server, after it took the snapshot.
    #[must_use]
    pub const fn new(snapshot: Snapshot, status: Status, evidence: Option<Evidence>) -> Self {
        Self { snapshot, status, evidence }
    }
}

/// The request to copy a server's snapshot into the store.
#[derive(Clone, Debug)]
pub struct SnapshotRequest {
    /// The index of the server in the settings.
    pub server: usize,
    /// The lowest zxid that is of any use.
    from: Zxid,
    naming: Naming,
}

impl SnapshotRequest {
    /// Returns the name under which to store a snapshot with this zxid, or `None` if it is not wanted.
    #[must_use]
    pub fn name(&self, zxid: Zxid) -> Option<String> {
        (zxid >= self.from).then(|| self.naming.name(Kind::Snapshot, zxid))
    }
}

/// What a [`Job`] asks of its driver. At most one `Snapshot` or `Inspect` is in flight, and each must be answered.
#[derive(Clone, Debug)]
pub enum Request {
    /// Open the feed of a server, by its index in the settings, and pass on its frames. This ends any earlier feed.
    Feed {
        /// The index of the server.
        server: usize,
        /// The last transaction of the backup.
        after: Zxid,
    },
    /// End the feed. None of its frames may be passed on afterwards.
    Disconnect,
    /// Download, store and read back a snapshot.
    Snapshot(SnapshotRequest),
    /// Run the inspection.
    Inspect(Inspection),
    /// Tell all servers whether the backup is up to date and can be restored.
    Report(bool),
    /// Print a message.
    Note(String),
}

/// An input of a [`Job`].
#[derive(Clone, Debug)]
pub enum Event {
    /// Time has passed. The driver sends this whenever it has had nothing else for some milliseconds.
    Tick,
    /// The operator has asked the job to stop.
    Stop,
    /// The next frame of the feed, or the reason for its end.
    Frame(Result<Frame, Failure>),
    /// The result of [`Request::Snapshot`], which is `None` if the snapshot was not wanted.
    Snapshot(Result<Option<Box<Download>>, Failure>),
    /// The result of [`Request::Inspect`].
    Inspected(Result<Findings, Error>),
}

/// What a [`Job`] has done.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Summary {
    /// The newest point that can be restored.
    pub last: Option<Point>,
    /// The number of added transactions.
    pub transactions: u64,
    /// The number of added snapshots.
    pub snapshots: u64,
    /// The number of recorded gaps.
    pub gaps: u64,
    /// The number of snapshots that retention has removed.
    pub expired_snapshots: u64,
}

/// Why a step cannot go on with the open destination.
enum Exit {
    Done,
    /// The servers cannot be backed up. What has arrived can still be stored.
    Servers(Error),
    Destination(Error),
}

impl Exit {
    fn servers(why: impl Into<String>) -> Self {
        Self::Servers(Error::new(ErrorKind::Other, why))
    }
}

impl From<Error> for Exit {
    fn from(error: Error) -> Self {
        Self::Destination(error)
    }
}

/// The work that the driver does in the background.
#[derive(Clone, Debug)]
enum Task {
    /// A snapshot that begins a range.
    FirstSnapshot {
        began_at: Millis,
    },
    /// A snapshot within the newest range.
    Snapshot,
    Inspection,
    /// The work was for a destination that has been closed since.
    Abandoned,
}

#[derive(Clone, Debug)]
enum State {
    Closed {
        open_at: Millis,
    },
    /// Another writer has claimed the manifest with this tag, and may have been killed.
    Waiting {
        tag: String,
        until: Millis,
        poll_at: Millis,
    },
    Open(Box<Destination>),
}

/// What the parts of a job share during one step with an open destination.
struct Turn<'a> {
    cx: Context<'a>,
    destination: &'a mut Destination,
    task: &'a mut Option<Task>,
    summary: &'a mut Summary,
    requests: &'a mut Vec<Request>,
    notes: &'a mut Vec<String>,
}

impl Turn<'_> {
    const fn now(&self) -> Millis {
        self.cx.time.now.mono_ms
    }

    fn inspect(&mut self, inspection: Inspection) {
        *self.task = Some(Task::Inspection);
        self.requests.push(Request::Inspect(inspection));
    }

    /// Asks for a snapshot of at least this zxid.
    fn download(&mut self, task: Task, server: usize, from: Zxid) -> Result<(), Error> {
        // The commit gives the file a generation of its own.
        self.destination.commit(self.cx)?;
        *self.task = Some(task);
        let naming = self.destination.naming(self.cx.store);
        self.requests.push(Request::Snapshot(SnapshotRequest { server, from, naming }));
        Ok(())
    }
}

/// One run of `quorate backup`. The driver locks a directory before the first step.
#[derive(Clone, Debug)]
pub struct Job {
    settings: Settings,
    clock: Clock,
    state: State,
    was_open: bool,
    servers: Servers,
    upkeep: Upkeep,
    task: Option<Task>,
    summary: Summary,
    committed_at: Millis,
    /// The failures of the destination: their number, and the last one, until a write succeeds.
    failures: u32,
    failure: Option<Error>,
    /// When the open segment or a new file was last found damaged.
    damaged_at: Option<Millis>,
    /// When the servers were last told that the backup fails.
    alerted_at: Option<Millis>,
}

impl Job {
    /// Creates a job, which does nothing before its first step.
    #[must_use]
    pub fn new(settings: Settings, now: Now) -> Self {
        Self {
            clock: Clock::new(now),
            state: State::Closed { open_at: now.mono_ms },
            was_open: false,
            servers: Servers::new(&settings, now.mono_ms),
            upkeep: Upkeep::new(&settings, now.mono_ms),
            task: None,
            summary: Summary::default(),
            committed_at: now.mono_ms,
            failures: 0,
            failure: None,
            damaged_at: None,
            alerted_at: None,
            settings,
        }
    }

    /// Returns what the job has done so far. After `Report(true)`, its newest point is the one that was reported.
    #[must_use]
    pub const fn summary(&self) -> &Summary {
        &self.summary
    }

    /// Describes what the user is waiting for, if anything.
    #[must_use]
    pub fn progress(&self) -> Option<String> {
        match self.task {
            Some(Task::FirstSnapshot { .. }) => Some("copying a snapshot".into()),
            Some(Task::Snapshot) if !self.settings.follow => Some("copying a snapshot".into()),
            Some(Task::Inspection) if !self.settings.follow => Some("checking the stored files".into()),
            _ => self
                .servers
                .behind()
                .map(|goal| format!("transactions copied: {}; catching up with {goal}", self.summary.transactions)),
        }
    }

    /// Handles an event, and appends to `requests`. Returns the result once the job has ended. Success means that the
    /// newest point can be restored.
    pub fn step(
        &mut self,
        now: Now,
        store: &dyn Store,
        event: Event,
        requests: &mut Vec<Request>,
    ) -> Option<Result<Summary, Error>> {
        let mut notes = Vec::new();
        if let Some(step) = self.clock.read(now, &self.settings.tuning) {
            notes.push(format!("warning: this machine's clock has stepped by {:+} s", step / 1000));
        }
        let is_stopping = matches!(event, Event::Stop);
        let result = match self.advance(store, event, requests, &mut notes) {
            Ok(()) => None,
            Err(Exit::Done) => Some(Ok(self.summary)),
            Err(Exit::Servers(error)) => Some(Err(error)),
            Err(Exit::Destination(error)) if is_stopping => Some(Err(error)),
            Err(Exit::Destination(error)) => self.recover(store, error, requests, &mut notes).err().map(Err),
        };
        let is_failing = self.failure.is_some() || self.servers.is_failing(&self.settings, now.mono_ms);
        let may_alert = self.alerted_at.is_none_or(|at| now.mono_ms - at >= self.settings.tuning.chore_interval_ms);
        if result.is_none() && self.settings.follow && is_failing && may_alert {
            self.alerted_at = Some(now.mono_ms);
            requests.push(Request::Report(false));
        }
        requests.extend(notes.into_iter().map(Request::Note));
        result
    }

    fn advance(
        &mut self,
        store: &dyn Store,
        event: Event,
        requests: &mut Vec<Request>,
        notes: &mut Vec<String>,
    ) -> Result<(), Exit> {
        let finished = if matches!(event, Event::Snapshot(_) | Event::Inspected(_)) { self.task.take() } else { None };
        if !matches!(self.state, State::Open(_)) {
            if matches!(event, Event::Stop) {
                let why = self.failure.take().map(|error| error.about("stopped while the destination was failing"));
                return Err(why.unwrap_or(Error::new(ErrorKind::Other, "stopped before the backup began")).into());
            }
            self.open(store, notes)?;
        }
        let State::Open(destination) = &mut self.state else { return Ok(()) };
        let cx = Context { store, settings: &self.settings, time: self.clock.time() };
        let turn = &mut Turn { cx, destination, task: &mut self.task, summary: &mut self.summary, requests, notes };
        let is_transaction = matches!(event, Event::Frame(Ok(Frame::Transaction(_))));
        let mut handled = match (event, finished) {
            (Event::Stop, _) => return Err(Self::stop(turn)),
            (Event::Frame(frame), _) => self.servers.receive(turn, frame),
            (Event::Snapshot(result), Some(Task::FirstSnapshot { began_at })) => {
                self.servers.begin_range(turn, result, began_at)
            }
            (Event::Snapshot(result), Some(Task::Snapshot)) => self.upkeep.downloaded(turn, result),
            (Event::Inspected(result), Some(Task::Inspection)) => {
                Ok(turn.destination.inspected(cx, result?, turn.notes)?)
            }
            _ => Ok(()),
        };
        if !is_transaction {
            handled = handled.and_then(|()| self.servers.connect(turn));
            if let (Ok(()), Some(feed)) = (&handled, self.servers.caught_up(turn)) {
                handled = self.upkeep.run(turn, feed);
            }
        }
        match handled {
            Ok(()) => {}
            Err(exit @ (Exit::Done | Exit::Servers(_))) => return Err(Self::stop_with(turn, exit)),
            Err(exit) => return Err(exit),
        }
        // A destination is left as it is until a server has proved that it has the same history.
        if self.servers.is_proved() && turn.destination.is_commit_due(cx, self.committed_at) {
            self.committed_at = turn.now();
            turn.destination.commit(cx)?;
        }
        if turn.destination.is_claimed() {
            if self.failure.take().is_some() {
                turn.notes.push("the destination works again".into());
            }
            turn.destination.renew_lease(cx)?;
            turn.destination.delete_obsolete(cx, DELETIONS_PER_STEP, turn.notes)?;
        }
        Ok(())
    }

    /// Keeps what has arrived, even after a failure. A success stands only if the newest point is then restored.
    fn stop_with(turn: &mut Turn<'_>, exit: Exit) -> Exit {
        let has_work = turn.destination.is_claimed() || turn.destination.recorder.unsaved().is_some();
        let released = if has_work { turn.destination.release(turn.cx) } else { Ok(()) };
        turn.summary.last = turn.destination.end();
        match exit {
            // The destination is released first, because the replay may take longer than a lease.
            Exit::Done => released.and_then(|()| turn.destination.confirm(turn.cx)).map_or_else(Exit::from, |()| exit),
            exit => exit,
        }
    }

    fn stop(turn: &mut Turn<'_>) -> Exit {
        if !turn.cx.settings.follow {
            return Self::stop_with(turn, Exit::servers("interrupted; run the command again to continue"));
        }
        if let Err(error) = turn.destination.survey(turn.cx, turn.notes) {
            return error.into();
        }
        let why: String = match (turn.destination.end(), turn.destination.flaw()) {
            (None, _) => "stopped before the first snapshot was complete".into(),
            (_, Some(flaw)) => format!("{flaw}; run the command again"),
            _ => return Self::stop_with(turn, Exit::Done),
        };
        Self::stop_with(turn, Exit::servers(why))
    }

    /// Opens the destination, once no other writer is at work.
    fn open(&mut self, store: &dyn Store, notes: &mut Vec<String>) -> Result<(), Exit> {
        let (now, tuning) = (self.clock.time().now.mono_ms, &self.settings.tuning);
        if matches!(self.state, State::Closed { open_at: at } | State::Waiting { poll_at: at, .. } if now < at) {
            return Ok(());
        }
        let stored = read_usable(store)?;
        if let Some(Stored { tag, decoded: Ok(manifest), .. }) = &stored
            && let Some(writer) = manifest.writer.as_ref().filter(|writer| writer.id != Some(self.settings.writer_id))
            && !store.is_directory()
        {
            let until = match &self.state {
                State::Waiting { tag: first, .. } if first != tag => return Err(Exit::Servers(busy(Some(writer)))),
                State::Waiting { until, .. } => *until,
                _ => {
                    let lease = Millis::try_from(writer.lease_ms).unwrap_or(Millis::MAX);
                    let lease = lease.clamp(tuning.lease_ms[0], tuning.lease_ms[1]);
                    notes.push(format!("waiting up to {} s to see whether {} still writes", lease / 1000, writer.name));
                    now + lease
                }
            };
            if now < until {
                self.state = State::Waiting { tag: tag.clone(), until, poll_at: now + 2 * tuning.retry_pause_ms[0] };
                return Ok(());
            }
        }
        let (destination, damage) = Destination::open(store, stored)?;
        notes.extend(damage.map(|damage| format!("warning: {damage}; using the other files instead")));
        if let Some(previous) = destination.previous_time().filter(|_| !self.was_open) {
            self.clock.continue_after(previous, tuning);
        }
        self.state = State::Open(Box::new(destination));
        self.was_open = true;
        self.committed_at = now;
        self.servers.restart(now);
        Ok(())
    }

    /// Closes the destination after an error, and decides whether to open it again.
    fn recover(
        &mut self,
        store: &dyn Store,
        error: Error,
        requests: &mut Vec<Request>,
        notes: &mut Vec<String>,
    ) -> Result<(), Error> {
        let (now, tuning) = (self.clock.time().now.mono_ms, &self.settings.tuning);
        let open_at = now + tuning.retry_pause_ms[usize::from(self.failure.is_some())];
        let closed = core::mem::replace(&mut self.state, State::Closed { open_at });
        let has_damage = matches!(&closed, State::Open(destination) if destination.flaw().is_some());
        self.upkeep.restart(now, has_damage || error.kind == ErrorKind::Damaged, self.task.as_ref());
        let was_proved = self.servers.is_proved();
        self.servers.restart(now);
        self.task = self.task.take().map(|_| Task::Abandoned);
        requests.push(Request::Disconnect);
        self.failures += 1;
        let is_temporary = match error.kind {
            ErrorKind::Unreachable | ErrorKind::Superseded => true,
            // The next attempt begins a new file. If that is damaged too, the store is at fault.
            ErrorKind::Damaged => self.damaged_at.replace(now).is_none_or(|at| now - at >= tuning.chore_interval_ms),
            ErrorKind::Full => return self.make_room(store, error, was_proved, notes),
            _ => false,
        };
        if !is_temporary || (!self.settings.follow && self.failures >= FAILURES_MAX) {
            return Err(error);
        }
        if self.failure.as_ref().is_none_or(|last| last.kind != error.kind) {
            notes.push(format!("warning: {error}; retrying"));
        }
        self.failure = Some(error);
        Ok(())
    }

    /// Applies retention to a full destination. Returns the error unless that removes a snapshot.
    fn make_room(
        &mut self,
        store: &dyn Store,
        full: Error,
        is_proved: bool,
        notes: &mut Vec<String>,
    ) -> Result<(), Error> {
        if is_proved && self.settings.has_retention() {
            let (mut destination, _) = Destination::open(store, read_usable(store)?)?;
            let cx = Context { store, settings: &self.settings, time: self.clock.time() };
            let removed = prune_open(&mut destination, cx, false, notes)?.snapshots;
            self.summary.expired_snapshots += removed as u64;
            if removed > 0 {
                notes.push(format!("warning: {full}; applied retention first, and retrying"));
                return Ok(());
            }
        }
        let why = format!("{full}; make room, or keep less with --keep, --keep-for or `quorate backup prune`");
        Err(Error::new(ErrorKind::Full, why))
    }
}
