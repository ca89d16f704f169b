//! The two disk lanes. A lane is a thread that executes file operations in order.
//!
//! The operations from one event loop iteration are submitted to a lane as one batch. Completions also return in
//! batches, and each batch wakes the loop once. The loop can also borrow the idle log lane, and execute a short append
//! on its own thread.

mod dir_lock;
mod directories;
mod files;
mod kept;
mod ownership;
mod snapshots;

use std::fs;
use std::io;
use std::mem;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use mio::Waker;
use quorate_core::error::DiskError;
use quorate_core::event::{Dir, DiskOp, DiskReply, Lane};
use quorate_core::ids::DiskOpId;

use crate::thread::join_until;
pub use dir_lock::DirLock;
pub use directories::{make_dir, sync_dir};
pub use files::Files;
pub use snapshots::open_snapshot;

/// The paths of a server's data directories.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DataDirs {
    /// The snapshot directory, `dataDir/version-2`.
    pub data: PathBuf,
    /// The transaction log directory, `dataLogDir/version-2`.
    pub log: PathBuf,
    /// The directory for Quorate's own files, `dataDir/quorate`.
    pub side: PathBuf,
    /// The configured `dataDir` itself.
    pub base: PathBuf,
}

impl DataDirs {
    /// Returns the layout that `quorate serve` uses, with snapshots and logs in one directory under `data_dir`.
    #[must_use]
    pub fn under(data_dir: impl Into<PathBuf>) -> Self {
        let base = data_dir.into();
        let data = base.join("version-2");
        Self { log: data.clone(), data, side: base.join("quorate"), base }
    }

    /// Returns the path of the given directory.
    #[must_use]
    pub fn path(&self, dir: Dir) -> &PathBuf {
        match dir {
            Dir::Data => &self.data,
            Dir::Log => &self.log,
            Dir::Side => &self.side,
            Dir::Base => &self.base,
        }
    }
}

/// The id and result of a finished disk operation.
pub type Completion = (DiskOpId, Result<DiskReply, DiskError>);
type Job = (DiskOpId, DiskOp);

/// The maximum number of bytes in a short append. A larger one is worth the two wake-ups of a lane, and usually shows a
/// load under which the loop has other work.
const SHORT_APPEND_BYTES: usize = 2048;

/// The operations that are queued for a lane.
#[derive(Debug, Default)]
struct Inbox {
    jobs: Vec<Job>,
    closed: bool,
    /// The lane's open files, unless a batch is in progress. Only the thread that has taken them executes operations.
    files: Option<Files>,
}

/// The state shared between a lane and the event loop.
#[derive(Debug, Default)]
struct Shared {
    inbox: Mutex<Inbox>,
    filled: Condvar,
}

/// The completions from both lanes that the event loop has not collected yet.
#[derive(Debug)]
struct CompletionQueue {
    done: Mutex<Vec<Completion>>,
    broken: AtomicBool,
    waker: Arc<Waker>,
}

impl CompletionQueue {
    fn publish(&self, batch: &mut Vec<Completion>) {
        // If the list was not empty, the loop will take it anyway.
        if !batch.is_empty() && self.append(batch) {
            self.wake();
        }
    }
    /// Adds completions without waking the loop, and returns whether the list was empty.
    fn append(&self, batch: &mut Vec<Completion>) -> bool {
        let mut done = lock(&self.done);
        let was_empty = done.is_empty();
        done.append(batch);
        was_empty
    }
    fn wake(&self) {
        // Waking fails only if the event loop has exited.
        let _ = self.waker.wake();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The event loop's handle to one disk lane.
#[derive(Debug)]
struct LaneHandle {
    pending: Vec<Job>,
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl LaneHandle {
    fn submit(&mut self) {
        if self.pending.is_empty() {
            return;
        }
        let mut inbox = lock(&self.shared.inbox);
        if inbox.jobs.is_empty() {
            mem::swap(&mut inbox.jobs, &mut self.pending);
        } else {
            inbox.jobs.append(&mut self.pending);
        }
        // A thread that has the files looks for more operations when it returns them.
        let is_idle = inbox.files.is_some();
        drop(inbox);
        if is_idle {
            self.shared.filled.notify_one();
        }
    }
}

/// A lane's files and its next operations, in the hands of another thread. Later operations wait until this is dropped.
#[derive(Debug)]
pub(crate) struct BorrowedLane {
    jobs: Vec<Job>,
    files: Option<Files>,
    shared: Arc<Shared>,
    completions: Arc<CompletionQueue>,
}

impl BorrowedLane {
    /// Executes the operations. This does not wake the loop, so the caller must see to [`Lanes::take`].
    pub(crate) fn execute(&mut self) {
        let Some(files) = &mut self.files else { return };
        let mut done = self.jobs.drain(..).map(|(op_id, op)| (op_id, files.execute(&op))).collect();
        self.completions.append(&mut done);
    }
}

impl Drop for BorrowedLane {
    /// Returns the files to the lane, with any operations that were not executed.
    fn drop(&mut self) {
        let mut inbox = lock(&self.shared.inbox);
        inbox.files = self.files.take();
        inbox.jobs.splice(..0, self.jobs.drain(..));
        let has_work = inbox.closed || !inbox.jobs.is_empty();
        drop(inbox);
        if has_work {
            self.shared.filled.notify_one();
        }
    }
}

/// The event loop's handle to both disk lanes.
#[derive(Debug)]
pub struct Lanes {
    log: LaneHandle,
    bulk: LaneHandle,
    completions: Arc<CompletionQueue>,
}

impl Lanes {
    /// Starts both lane threads. They wake `waker` when completions are ready for [`Lanes::take`].
    pub fn start(dirs: &DataDirs, waker: Arc<Waker>) -> io::Result<Self> {
        let completions = Arc::new(CompletionQueue { done: Mutex::default(), broken: AtomicBool::new(false), waker });
        // Remove the temporary file that is left if the process exited while compressing a snapshot.
        let _ = fs::remove_file(dirs.path(Dir::Data).join(files::COMPRESSION_TEMP_FILE));
        let name_changes = Arc::default();
        let ownership = Arc::new(Mutex::new(ownership::Ownership::of(dirs)));
        let start = |name: &str| -> io::Result<LaneHandle> {
            let shared = Arc::<Shared>::default();
            let files = Files::new(dirs.clone(), Arc::clone(&name_changes)).guarded_by(Arc::clone(&ownership));
            lock(&shared.inbox).files = Some(files);
            let worker = Worker { shared: shared.clone(), completions: completions.clone() };
            let thread = thread::Builder::new().name(name.into()).spawn(move || worker.run())?;
            Ok(LaneHandle { pending: Vec::new(), shared, thread: Some(thread) })
        };
        Ok(Self { log: start("log-lane")?, bulk: start("bulk-lane")?, completions })
    }

    /// Queues an operation. The lane receives it at the next [`Lanes::submit`].
    pub fn push(&mut self, lane: Lane, op_id: DiskOpId, op: DiskOp) {
        match lane {
            Lane::Log => self.log.pending.push((op_id, op)),
            Lane::Bulk => self.bulk.pending.push((op_id, op)),
        }
    }

    /// Submits the queued operations to their lanes.
    pub fn submit(&mut self) {
        self.log.submit();
        self.bulk.submit();
    }

    /// Submits only the bulk lane's operations.
    pub(crate) fn submit_bulk(&mut self) {
        self.bulk.submit();
    }

    /// Returns whether the log lane's queued operations are a few small writes, and at most one fsync after them. No
    /// completion of such a batch is urgent before its end.
    pub(crate) fn has_short_append(&self) -> bool {
        let writes = match &self.log.pending[..] {
            [] => return false,
            [writes @ .., (_, DiskOp::Fsync(_))] | writes => writes,
        };
        let bytes = |(_, op): &Job| if let DiskOp::WriteAt(_, _, bytes) = op { Some(bytes.len()) } else { None };
        writes.iter().map(bytes).sum::<Option<usize>>().is_some_and(|total| total <= SHORT_APPEND_BYTES)
    }

    /// Takes the log lane's queued operations, to execute them on this thread. Returns `None` if the lane is busy.
    pub(crate) fn borrow_log(&mut self) -> Option<BorrowedLane> {
        let mut inbox = lock(&self.log.shared.inbox);
        let files = if inbox.jobs.is_empty() { inbox.files.take()? } else { return None };
        Some(BorrowedLane {
            jobs: mem::take(&mut self.log.pending),
            files: Some(files),
            shared: Arc::clone(&self.log.shared),
            completions: Arc::clone(&self.completions),
        })
    }

    /// Moves the completed operations into `into`, preserving the order within each lane.
    pub fn take(&self, into: &mut Vec<Completion>) {
        let mut done = lock(&self.completions.done);
        if into.is_empty() { mem::swap(&mut *done, into) } else { into.append(&mut done) }
    }

    /// Returns whether a lane thread has panicked, after which writes can no longer be made durable.
    #[must_use]
    pub fn is_broken(&self) -> bool {
        self.completions.broken.load(Ordering::Acquire)
    }

    /// Stops both lanes after their submitted operations. Waits at most `limit`, because a disk may hang.
    pub fn stop(&mut self, limit: Duration) {
        let until = Instant::now() + limit;
        for lane in [&mut self.log, &mut self.bulk] {
            lock(&lane.shared.inbox).closed = true;
            lane.shared.filled.notify_one();
        }
        for lane in [&mut self.log, &mut self.bulk] {
            // Joining ignores a panic, which `is_broken` reports.
            lane.thread.take().into_iter().for_each(|thread| join_until(thread, until));
        }
    }
}

/// How long to wait for a hung disk before abandoning its lane thread.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

impl Drop for Lanes {
    /// Waits for pending writes, so that they cannot race with the next user of these files.
    fn drop(&mut self) {
        self.stop(STOP_TIMEOUT);
    }
}

/// The state of a lane thread.
struct Worker {
    shared: Arc<Shared>,
    completions: Arc<CompletionQueue>,
}

impl Worker {
    fn run(self) {
        let mut jobs = Vec::new();
        let mut done = Vec::new();
        while let Some(mut files) = self.next_batch(&mut jobs) {
            for (op_id, op) in jobs.drain(..) {
                let result = files.execute(&op);
                let urgent = op.is_urgent(result.is_err());
                done.push((op_id, result));
                if urgent || done.len() >= DiskOp::HELD_BACK {
                    self.completions.publish(&mut done);
                }
            }
            self.completions.publish(&mut done);
            lock(&self.shared.inbox).files = Some(files);
        }
    }

    /// Waits for operations and for the files, which the loop may have borrowed. Returns `None` once it is closed.
    fn next_batch(&self, jobs: &mut Vec<Job>) -> Option<Files> {
        let must_wait = |inbox: &mut Inbox| inbox.files.is_none() || (inbox.jobs.is_empty() && !inbox.closed);
        let inbox = self.shared.filled.wait_while(lock(&self.shared.inbox), must_wait);
        let mut inbox = inbox.unwrap_or_else(PoisonError::into_inner);
        mem::swap(&mut inbox.jobs, jobs);
        let files = inbox.files.take();
        // Closing the files may block, so the lock is released first.
        drop(inbox);
        files.filter(|_| !jobs.is_empty())
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        if thread::panicking() {
            self.completions.broken.store(true, Ordering::Release);
            self.completions.wake();
        }
    }
}
