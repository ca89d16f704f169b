//! Writes results to standard output, and progress messages to standard error.

use quorate_support::logging::print_error;
use quorate_support::output;
use quorate_support::progress::Progress;
use quorate_support::text;
use serde::Serialize;

/// The number of buffered bytes at which the output is flushed.
const BUFFER: usize = 64 << 10;

/// A buffered writer for result lines.
#[derive(Debug)]
pub(super) struct Out {
    buffer: String,
    progress: Progress,
    closed: bool,
}

impl Out {
    pub(super) fn new() -> Self {
        Self { buffer: String::new(), progress: Progress::start(), closed: false }
    }

    pub(super) fn line(&mut self, line: &str) {
        self.buffer.push_str(line);
        self.buffer.push('\n');
        if self.buffer.len() >= BUFFER {
            self.flush();
        }
    }

    pub(super) fn object(&mut self, object: &impl Serialize) {
        self.line(&text::json(object));
    }

    /// Returns whether standard output has been closed, as by `head` in a pipeline.
    pub(super) fn is_closed(&self) -> bool {
        self.closed
    }

    pub(super) fn flush(&mut self) {
        if !self.buffer.is_empty() {
            self.closed |= !output::print_bytes(self.buffer.as_bytes());
            self.buffer.clear();
            self.progress.reset();
        }
    }

    /// Prints a message to standard error, after flushing the buffered result lines.
    pub(super) fn note(&mut self, note: &str) {
        self.flush();
        print_error(&note);
        self.progress.reset();
    }

    /// If there has been no output for a while, flushes the buffered lines or else prints a progress message. Long
    /// reads call this regularly.
    pub(super) fn progress(&mut self, message: impl FnOnce() -> String) {
        if self.progress.is_due() {
            if self.buffer.is_empty() {
                print_error(&message());
            }
            self.flush();
            self.progress.reset();
        }
    }
}

impl Drop for Out {
    fn drop(&mut self) {
        self.flush();
    }
}
