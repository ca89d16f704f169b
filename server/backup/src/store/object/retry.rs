//! Runs asynchronous operations from blocking code, and repeats them after temporary failures.

use std::sync::LazyLock;
use std::time::{Duration, Instant};
use std::{io, thread};

use object_store::RetryConfig;
use ring::rand::{SystemRandom, generate};
use tokio::runtime::{Builder, Runtime};

use super::failure::Failure;

/// How long after its first failure an operation is still repeated.
const RETRY_TIMEOUT: Duration = Duration::from_secs(12);
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(3);

/// Has no thread of its own: whichever caller waits drives all connections. It is never dropped, because that would
/// wait for a name lookup that hangs.
static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| Builder::new_current_thread().enable_all().build());

/// Turns the library's retries off.
pub(super) fn never() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

/// The pauses between the attempts at one operation.
#[derive(Default)]
pub(super) struct Backoff {
    first_failure: Option<Instant>,
    longest: Duration,
}

impl Backoff {
    /// Waits until the next attempt is due, or returns the failure if there should be none.
    pub(super) fn pause(&mut self, failure: Failure) -> Result<(), Failure> {
        let left = RETRY_TIMEOUT.saturating_sub(self.first_failure.get_or_insert_with(Instant::now).elapsed());
        if !failure.is_temporary() || left.is_zero() {
            return Err(failure);
        }
        self.longest = (self.longest * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE);
        // Jitter keeps the clients of an overloaded service from returning together.
        let [random] = generate(&SystemRandom::new()).map_or([u8::MAX], |random| random.expose());
        thread::sleep(left.min(self.longest * (256 + u32::from(random)) / 512));
        Ok(())
    }
}

/// Runs an operation once.
pub(super) fn attempt<T>(operation: impl Future<Output = object_store::Result<T>>) -> Result<T, Failure> {
    let runtime = RUNTIME.as_ref().map_err(|e| Failure::permanent(format!("cannot start the HTTP client: {e}")))?;
    Ok(runtime.block_on(operation)?)
}

/// Runs an operation until it succeeds, fails permanently, or has failed for too long.
pub(super) fn repeat<T, F: Future<Output = object_store::Result<T>>>(operation: impl Fn() -> F) -> Result<T, Failure> {
    let mut backoff = Backoff::default();
    loop {
        match attempt(operation()) {
            Ok(value) => return Ok(value),
            Err(failure) => backoff.pause(failure)?,
        }
    }
}
