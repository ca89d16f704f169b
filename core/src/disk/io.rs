//! Tracks disk operations in flight, and runs sequences of operations that must complete in order.

mod invariants;

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::disk::{DiskEvent, ReaderId, RecoverySink};
use crate::error::DiskError;
use crate::event::Dir;
use crate::event::{DiskOp, Lane, Outbox};
use crate::ids::{DiskOpId, Epoch, Zxid};

/// The purpose of a disk operation, which determines who handles its completion.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Job {
    /// Recovery lists a directory.
    List(Dir),
    /// Recovery reads a small file. The value is an index into the list of small files.
    Small(usize),
    /// A read for the stream with this id.
    Stream(u64),
    /// An operation on the transaction log.
    Log(LogJob),
    /// An operation in the current step of the running task.
    Task {
        /// Whether the operation counts as successful if the file does not exist.
        absent_ok: bool,
    },
    /// A write or fsync of the watermark file.
    Watermark(MarkJob),
    /// An operation on the local snapshot: the writer's id, and the number of body bytes that the operation writes.
    Own(u64, usize),
    /// An operation on the incoming snapshot: the writer's id, and the number of body bytes that the operation writes.
    Incoming(u64, usize),
    /// A read for a log or snapshot reader.
    Reader(ReaderId),
    /// The removal of an old file by a purge.
    Removal,
    /// A read of a check or a pass.
    Scrub,
    /// The keeping of the unreadable snapshot with this zxid.
    Keep(Zxid),
    /// A best-effort operation whose result is ignored.
    Unawaited,
}

/// The kind of an operation on the transaction log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum LogJob {
    /// An intermediate operation of a group. Its failure stops the server, and its success does not make the group
    /// durable yet.
    Step,
    /// A preallocation. Its failure is ignored.
    Extend,
    /// The last operation of a group. When it succeeds, the whole group is durable.
    Group,
}

/// The kind of an operation on the watermark file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum MarkJob {
    /// An operation that creates the file or writes a slot.
    Write,
    /// An fsync that makes the slot with this index the stable one.
    Sync(usize),
}

/// The operations in flight, sorted by id. A queue suits them because most complete in the order in which they were
/// issued.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Jobs {
    queue: VecDeque<(DiskOpId, Job)>,
    /// The last operation that was issued on the bulk lane.
    last_bulk: Option<DiskOpId>,
}

impl Jobs {
    fn push(&mut self, ticket: DiskOpId, job: Job) {
        debug_assert!(self.queue.back().is_none_or(|(last, _)| *last < ticket), "disk operation ids must increase");
        self.queue.push_back((ticket, job));
    }
    fn find(&self, ticket: DiskOpId) -> Option<usize> {
        match self.queue.front() {
            Some((first, _)) if *first == ticket => Some(0),
            _ => self.queue.binary_search_by_key(&ticket, |(ticket, _)| *ticket).ok(),
        }
    }
    pub(super) fn get(&self, ticket: DiskOpId) -> Option<Job> {
        self.find(ticket).map(|i| self.queue[i].1)
    }
    pub(super) fn is_bulk_lane_idle(&self) -> bool {
        self.last_bulk.is_none_or(|ticket| self.find(ticket).is_none())
    }
    pub(super) fn remove(&mut self, ticket: DiskOpId) -> Option<Job> {
        self.find(ticket).and_then(|i| self.queue.remove(i)).map(|(_, job)| job)
    }
}

/// Issues disk operations and records the job of each.
pub(super) struct Io<'a> {
    pub(super) out: &'a mut Outbox,
    pub(super) jobs: &'a mut Jobs,
}

impl Io<'_> {
    pub(super) fn op(&mut self, lane: Lane, op: DiskOp, job: Job) -> DiskOpId {
        let ticket = self.out.disk(lane, op);
        self.jobs.push(ticket, job);
        if lane == Lane::Bulk {
            self.jobs.last_bulk = Some(ticket);
        }
        ticket
    }
}

/// The outputs available while a completed operation is handled.
pub(super) struct Ctx<'a> {
    /// The receiver of the data that recovery reads.
    pub(super) sink: &'a mut dyn RecoverySink,
    /// The events to report to the `Peer`.
    pub(super) events: &'a mut Vec<DiskEvent>,
    /// The handle for issuing further operations.
    pub(super) io: Io<'a>,
}

/// What a task has achieved once it completes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum TaskOutcome {
    Accepted(Epoch),
    Intent(Epoch),
    Current(Epoch),
    /// An update of a file in `quorate/` is durable. No further action is needed.
    Health,
    /// The writes that recovery must make before it reports its result are durable.
    Recovered,
    /// An interrupted installation or an operator's resolution is complete, and recovery starts again.
    Resumed,
    /// The corrupt data that recovery found has been removed.
    Cleaned,
    /// A truncation has finished, and the log now ends at `last`.
    Truncated {
        last: Zxid,
        ok: bool,
    },
    Installed(Zxid),
    /// The repair's task with this number has written or kept files. If it fails, other tasks go on.
    Rewritten(u64),
    /// The repair's task with this number has replaced the logs.
    Replaced(u64),
}

impl TaskOutcome {
    /// Returns whether the task can start again from its first step, if one has failed.
    pub(super) const fn is_repeatable(self) -> bool {
        matches!(self, Self::Accepted(_) | Self::Intent(_) | Self::Current(_) | Self::Health | Self::Replaced(_))
    }
}

/// A sequence of steps. The operations of one step are issued together, and the next step starts when all of them have
/// succeeded.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Task {
    steps: Vec<Vec<DiskOp>>,
    /// The index of the next step.
    next: usize,
    pub(super) done: TaskOutcome,
    /// In this many of the first steps, the operations in [`Dir::Data`] run on the bulk lane, beside the others.
    pub(super) split_steps: usize,
}

impl Task {
    pub(super) fn new(done: TaskOutcome) -> Self {
        Self { steps: Vec::new(), next: 0, done, split_steps: 0 }
    }
    /// Appends a step, unless `ops` is empty.
    pub(super) fn step(mut self, ops: Vec<DiskOp>) -> Self {
        if !ops.is_empty() {
            self.steps.push(ops);
        }
        self
    }
    pub(super) fn steps(self, steps: impl IntoIterator<Item = Vec<DiskOp>>) -> Self {
        steps.into_iter().fold(self, Self::step)
    }
}

fn is_in_data(op: &DiskOp) -> bool {
    match op {
        DiskOp::Create(file) | DiskOp::WriteAt(file, ..) | DiskOp::Fsync(file) | DiskOp::Rename(file, _) => {
            file.dir == Dir::Data
        }
        _ => *op == DiskOp::FsyncDir(Dir::Data),
    }
}

/// The queue of tasks on the log lane. Tasks run one at a time in FIFO order, so epochs are never written out of order.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Tasks {
    queue: VecDeque<Task>,
    pending: usize,
    /// The number of tasks that have ever been queued.
    count: u64,
    /// The first error in the running step.
    error: Option<DiskError>,
    /// Whether the first task has failed, and nothing runs until [`Tasks::resume`].
    is_paused: bool,
}

impl Tasks {
    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }

    pub(super) fn push(&mut self, task: Task, io: &mut Io<'_>) {
        assert!(!task.steps.is_empty(), "a task needs at least one step, or it would never complete");
        self.queue.push_back(task);
        self.count += 1;
        if self.pending == 0 && !self.is_paused {
            self.start_next_step(io);
        }
    }

    pub(super) const fn count(&self) -> u64 {
        self.count
    }

    /// Returns what the first task is to achieve.
    pub(super) fn running(&self) -> Option<TaskOutcome> {
        self.queue.front().map(|task| task.done)
    }

    /// Starts the task that has failed again, after these steps. Does nothing if none has.
    pub(super) fn resume(&mut self, steps: Vec<Vec<DiskOp>>, io: &mut Io<'_>) {
        if core::mem::take(&mut self.is_paused) {
            if let Some(task) = self.queue.front_mut().filter(|task| !task.steps.starts_with(&steps)) {
                task.split_steps = 0;
                task.steps.splice(..0, steps);
            }
            self.start_next_step(io);
        }
    }

    /// Drops the task that has failed, and starts the next.
    pub(super) fn skip(&mut self, io: &mut Io<'_>) {
        self.queue.pop_front();
        self.resume(Vec::new(), io);
    }

    fn start_next_step(&mut self, io: &mut Io<'_>) {
        let Some(task) = self.queue.front_mut() else { return };
        let Some(ops) = task.steps.get(task.next).cloned() else { return };
        let is_split = task.next < task.split_steps;
        task.next += 1;
        self.pending = ops.len();
        for op in ops {
            let absent_ok = matches!(op, DiskOp::Unlink(_) | DiskOp::Preserve { .. });
            let lane = if is_split && is_in_data(&op) { Lane::Bulk } else { Lane::Log };
            io.op(lane, op, Job::Task { absent_ok });
        }
    }

    /// Handles the completion of one operation of the running task. Returns the task's outcome if the task has
    /// finished, or the error of a step that has ended with one. The queue then pauses.
    pub(super) fn on_op_done(
        &mut self,
        error: Option<DiskError>,
        io: &mut Io<'_>,
    ) -> Result<Option<TaskOutcome>, DiskError> {
        assert!(self.pending > 0, "a completed operation must belong to the running step");
        self.pending -= 1;
        self.error = self.error.take().or(error);
        if self.pending > 0 {
            return Ok(None);
        }
        if let Some(error) = self.error.take() {
            self.queue.front_mut().into_iter().for_each(|task| task.next = 0);
            self.is_paused = true;
            return Err(error);
        }
        let is_finished = self.queue.front().is_some_and(|task| task.next == task.steps.len());
        let done = if is_finished { self.queue.pop_front().map(|task| task.done) } else { None };
        self.start_next_step(io);
        Ok(done)
    }
}
