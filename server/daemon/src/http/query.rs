//! Sends queries to the server's thread. Each sender runs one query at a time, with a timeout, and pauses between
//! queries so that clients are not starved.

use std::sync::mpsc::{RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use quorate_net::Remote;

use crate::host::{AdminAction, Query};
use crate::memory::Account;
use crate::status::StatusProvider as _;
use crate::status::listing::{PAUSE_FACTOR, RunningQuery, Vitals};
use crate::status::peer::PeerStatusProvider;

/// How long to wait for the result of a query before the server's thread is reported as unresponsive. The time during
/// which that thread runs queries does not count.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a waiting caller checks whether the server's thread is running a query.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The longest pause between two queries, unless the first one took longer than this.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The reason why a query has no result.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QueryError {
    /// The server's thread did not respond in time: it is blocked, or has exited.
    Silent,
    /// The server is not currently serving clients.
    NotServing,
}

/// A client that runs queries on the server's thread.
pub struct QueryClient {
    pub(super) queries: SyncSender<Query>,
    pub(super) remote: Remote,
    pub(super) running: RunningQuery,
    /// The earliest time at which the next query may be sent.
    pub(super) next_query_at: Instant,
}

impl QueryClient {
    /// Returns a client whose queries and pauses are independent of this one's.
    #[must_use]
    pub fn fork(&self) -> Self {
        let (queries, remote, running) = (self.queries.clone(), self.remote.clone(), self.running.clone());
        Self { queries, remote, running, next_query_at: Instant::now() }
    }

    /// Returns the account in which responses reserve their memory.
    pub const fn memory(&self) -> &Arc<Account> {
        &self.running.memory
    }

    /// Returns the state that the probes report. It never waits for another query to end.
    pub(super) fn vitals(&mut self) -> Result<Vitals, QueryError> {
        self.running.vitals().map_or_else(|| self.exchange(AdminAction::Nothing, Vitals::of, Some), Ok)
    }

    /// Runs a query on the server's thread and waits for its result.
    pub fn ask<T: Send + 'static>(
        &mut self,
        query: impl FnOnce(&PeerStatusProvider<'_>) -> T + Send + 'static,
    ) -> Result<T, QueryError> {
        self.ask_and_do(AdminAction::Nothing, query)
    }

    /// Runs a query on the server's thread, but fails if the server is not serving clients.
    pub(super) fn query_if_serving<T: Send + 'static>(
        &mut self,
        query: impl FnOnce(&PeerStatusProvider<'_>) -> T + Send + 'static,
    ) -> Result<T, QueryError> {
        self.ask(|source| source.overview().serving.then(|| query(source)))?.ok_or(QueryError::NotServing)
    }

    /// Runs a query on the server's thread and waits for its result. The server performs the admin action after the
    /// query.
    pub fn ask_and_do<T: Send + 'static>(
        &mut self,
        action: AdminAction,
        query: impl FnOnce(&PeerStatusProvider<'_>) -> T + Send + 'static,
    ) -> Result<T, QueryError> {
        self.exchange(action, query, |_| None)
    }

    /// `instead` may derive the result from the server's state while the server's thread is running a query.
    fn exchange<T: Send + 'static>(
        &mut self,
        action: AdminAction,
        query: impl FnOnce(&PeerStatusProvider<'_>) -> T + Send + 'static,
        instead: fn(Vitals) -> Option<T>,
    ) -> Result<T, QueryError> {
        thread::sleep(self.next_query_at.saturating_duration_since(Instant::now()));
        let (sender, receiver) = sync_channel(1);
        // The server's thread skips a query whose sender has timed out.
        let waiting = Arc::new(());
        let wanted: Weak<()> = Arc::downgrade(&waiting);
        let running = self.running.clone();
        let query: Query = Box::new(move |source| {
            if wanted.strong_count() == 0 {
                return AdminAction::Nothing;
            }
            let began = Instant::now();
            let result = running.during(source, || query(source));
            let _ = sender.send((result, began.elapsed()));
            action
        });
        match self.queries.try_send(query) {
            Ok(()) => self.remote.wake(),
            // The queue is full of earlier queries, or the server's thread has exited.
            Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => return Err(QueryError::Silent),
        }
        let mut deadline = Instant::now() + QUERY_TIMEOUT;
        loop {
            // The deadline is checked before the channel, so that a pause of this thread is not blamed on the server's.
            let is_late = Instant::now() >= deadline;
            match receiver.recv_timeout(POLL_INTERVAL) {
                Ok((result, took)) => {
                    self.next_query_at = Instant::now() + (took * PAUSE_FACTOR).min(PAUSE_MAX.max(took));
                    return Ok(result);
                }
                Err(RecvTimeoutError::Disconnected) => return Err(QueryError::Silent),
                Err(RecvTimeoutError::Timeout) => match self.running.vitals().map(instead) {
                    Some(Some(result)) => return Ok(result),
                    Some(None) => deadline = Instant::now() + QUERY_TIMEOUT,
                    None if is_late => return Err(QueryError::Silent),
                    None => {}
                },
            }
        }
    }
}
