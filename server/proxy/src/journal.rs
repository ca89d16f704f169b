//! Collects the events of the servers, the proxy and the faults into the story of a run.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use quorate_core::ids::Sid;
use quorate_sim::report::story::encounters;
use quorate_sim::report::story::{Story, StoryBuilder, StoryEvent};

use crate::application::Application;

#[derive(Debug)]
struct Run {
    start: Instant,
    builder: StoryBuilder,
    application: Application,
    application_has_exited: bool,
}

/// The record of a run. Events are discarded until [`Journal::begin`], so a cluster that runs for weeks does not
/// accumulate them.
#[derive(Debug, Default)]
pub struct Journal(Mutex<Option<Run>>);

impl Journal {
    fn lock(&self) -> MutexGuard<'_, Option<Run>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts the record. The arguments are those of [`StoryBuilder::new`].
    pub fn begin(&self, voters: usize, reconnect_ms: u64) {
        let (builder, application) = (StoryBuilder::new(voters, reconnect_ms), Application::default());
        *self.lock() = Some(Run { start: Instant::now(), builder, application, application_has_exited: false });
    }

    /// Records an event that happens now.
    pub fn record(&self, event: StoryEvent<'_>) {
        let Some(run) = &mut *self.lock() else { return };
        run.builder.record(elapsed_ms(run.start), event);
    }

    /// Returns the story so far.
    #[must_use]
    pub fn story(&self) -> Story {
        self.lock().as_ref().map(|run| run.builder.story(elapsed_ms(run.start))).unwrap_or_default()
    }

    /// Returns what the application has done and met so far.
    #[must_use]
    pub fn application(&self) -> Application {
        let of = |run: &Run| Application { faults: encounters(&run.builder).to_vec(), ..run.application.clone() };
        self.lock().as_ref().map(of).unwrap_or_default()
    }

    /// Records that the application has exited. Its sessions may live on, but no later fault meets it.
    pub fn application_exited(&self) {
        self.lock().iter_mut().for_each(|run| run.application_has_exited = true);
        self.record(StoryEvent::ApplicationEnded);
    }

    pub(crate) fn update_application(&self, change: impl FnOnce(&mut Application)) {
        if let Some(run) = self.lock().as_mut().filter(|run| !run.application_has_exited) {
            change(&mut run.application);
        }
    }
}

fn elapsed_ms(start: Instant) -> u64 {
    u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// Returns a server id as stories spell it.
#[must_use]
pub fn server_number(sid: Sid) -> u32 {
    u32::try_from(sid.0).unwrap_or(u32::MAX)
}
