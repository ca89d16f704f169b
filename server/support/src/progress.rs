//! Progress messages of long-running commands, on standard error.

use std::time::{Duration, Instant};

use crate::logging::print_error;
use crate::text;

/// The time before the first progress message, and between two of them.
pub const INTERVAL: Duration = Duration::from_secs(2);

/// Prints a message that may quote a server or a file name.
pub fn note(message: &str) {
    print_error(&text::escape_controls(message, &[]));
}

/// Limits how often progress is reported.
#[derive(Debug)]
pub struct Progress {
    last_output: Instant,
    /// The last message of [`Self::report_once`].
    reported: String,
}

impl Progress {
    /// Starts the first interval.
    #[must_use]
    pub fn start() -> Self {
        Self { last_output: Instant::now(), reported: String::new() }
    }

    /// Starts another interval, because the user has just seen output.
    pub fn reset(&mut self) {
        self.last_output = Instant::now();
    }

    /// Returns whether a message is due. If so, the next one is due an interval later.
    pub fn is_due(&mut self) -> bool {
        let is_due = self.last_output.elapsed() >= INTERVAL;
        if is_due {
            self.reset();
        }
        is_due
    }

    /// Prints a message if one is due, unless it repeats the previous one.
    pub fn report_once(&mut self, message: String) {
        if message != self.reported && self.is_due() {
            note(&message);
            self.reported = message;
        }
    }
}
