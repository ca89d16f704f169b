//! The limits that all HTTP connections share: their number, and the bytes that their clients have not read yet.
//!
//! When the pool is full, the connection that has waited longest for its client is closed, so that idle clients cannot
//! lock others out.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::task::AbortHandle;

use super::lock;

/// The maximum number of connections to all HTTP ports of a server, including the console's.
pub const CONNECTIONS_MAX: usize = 96;
/// A connection is not evicted until it has been idle for this long, so that a request that has already arrived is
/// read.
const EVICTION_GRACE: Duration = Duration::from_millis(20);

/// What a connection is doing. Earlier phases are evicted first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Phase {
    /// The last response is sent, and further input is discarded.
    Closing,
    /// The connection waits for a request.
    Reading,
    /// The last bytes of a response are waiting to be written to the socket.
    Flushing,
    /// A response is being sent.
    Writing,
    /// A handler runs. From here on a connection is never evicted: that would not free the handler's thread.
    Working,
    /// A handler sends events until the client disconnects.
    Streaming,
}

struct Entry {
    phase: Phase,
    /// When the phase began, or when the client last read bytes.
    since: Instant,
    unsent: usize,
    task: AbortHandle,
}

/// The open connections.
#[derive(Default)]
pub(super) struct Pool(Mutex<BTreeMap<u64, Entry>>);

impl Pool {
    /// Waits until the pool has capacity for one more connection, and runs `serve` for that connection.
    pub(super) async fn admit<F>(self: &Arc<Self>, id: u64, serve: impl FnOnce(Arc<Slot>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        while !self.make_room() {
            tokio::time::sleep(EVICTION_GRACE / 4).await;
        }
        // The runtime has one thread, so the task does not start before its entry exists.
        let task = tokio::spawn(serve(Arc::new(Slot { pool: Arc::clone(self), id }))).abort_handle();
        lock(&self.0).insert(id, Entry { phase: Phase::Reading, since: Instant::now(), unsent: 0, task });
    }

    fn make_room(&self) -> bool {
        let mut entries = lock(&self.0);
        if entries.len() < CONNECTIONS_MAX {
            return true;
        }
        let first = entries.iter().min_by_key(|(_, entry)| (entry.phase, entry.since));
        let first = first.filter(|(_, entry)| entry.phase < Phase::Working && entry.since.elapsed() >= EVICTION_GRACE);
        let evicted = first.map(|(id, _)| *id).and_then(|id| entries.remove(&id));
        drop(entries);
        evicted.map(|entry| entry.task.abort()).is_some()
    }
}

/// One connection's handle to its entry in the pool. Dropping it removes the entry.
pub(super) struct Slot {
    pool: Arc<Pool>,
    id: u64,
}

impl Slot {
    fn update(&self, change: impl FnOnce(&mut Entry)) {
        if let Some(entry) = lock(&self.pool.0).get_mut(&self.id) {
            change(entry);
            entry.since = Instant::now();
        }
    }

    pub(super) fn phase(&self) -> Phase {
        lock(&self.pool.0).get(&self.id).map_or(Phase::Closing, |entry| entry.phase)
    }

    /// Returns the number of connections that cannot be evicted.
    pub(super) fn busy_in_pool(&self) -> usize {
        lock(&self.pool.0).values().filter(|entry| entry.phase >= Phase::Working).count()
    }

    pub(super) fn enter(&self, phase: Phase) {
        self.update(|entry| entry.phase = phase);
    }

    /// Records that the whole response has been sent.
    pub(super) fn flushed(&self) {
        self.update(|entry| (entry.phase, entry.unsent) = (Phase::Reading, 0));
    }

    /// Records that this many bytes were written to the socket.
    pub(super) fn sent(&self, bytes: usize) {
        self.update(|entry| entry.unsent = entry.unsent.saturating_sub(bytes));
    }

    /// Records a response that is buffered in memory. While clients have not read more than `limit` bytes in total, the
    /// other connection with the largest backlog is closed.
    pub(super) fn queued(&self, bytes: usize, limit: usize) {
        self.update(|entry| entry.unsent += bytes);
        loop {
            let mut entries = lock(&self.pool.0);
            if entries.values().map(|entry| entry.unsent).sum::<usize>() <= limit {
                return;
            }
            let others = entries.iter().filter(|(id, entry)| **id != self.id && entry.unsent > 0);
            let slowest = others.max_by_key(|(_, entry)| entry.unsent).map(|(id, _)| *id);
            let Some(slowest) = slowest.and_then(|id| entries.remove(&id)) else { return };
            drop(entries);
            slowest.task.abort();
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let _entry = lock(&self.pool.0).remove(&self.id);
    }
}
