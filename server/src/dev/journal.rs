//! Collects the events of the servers, the proxy and the faults into the story of a run.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use quorate_core::ids::Sid;
use quorate_sim::report::story::{Story, StoryBuilder, StoryEvent};

/// A client that connects within this many ms after a quorum returns, or after its last attempt, is taken to have been
/// waiting.
const RECONNECT_MS: u64 = 3000;

/// Events are discarded until [`Journal::begin`], so a cluster that runs for weeks does not accumulate them.
#[derive(Debug, Default)]
pub(super) struct Journal(Mutex<Option<(Instant, StoryBuilder)>>);

impl Journal {
    fn lock(&self) -> MutexGuard<'_, Option<(Instant, StoryBuilder)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
    pub(super) fn begin(&self, voters: usize) {
        *self.lock() = Some((Instant::now(), StoryBuilder::new(voters, RECONNECT_MS)));
    }
    pub(super) fn record(&self, event: StoryEvent<'_>) {
        if let Some((start, builder)) = &mut *self.lock() {
            builder.record(elapsed_ms(*start), event);
        }
    }
    /// Returns the story so far.
    pub(super) fn story(&self) -> Story {
        self.lock().as_ref().map(|(start, builder)| builder.story(elapsed_ms(*start))).unwrap_or_default()
    }
}

fn elapsed_ms(start: Instant) -> u64 {
    u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// Returns a server id as stories spell it.
pub(super) fn server_number(sid: Sid) -> u32 {
    u32::try_from(sid.0).unwrap_or(u32::MAX)
}
