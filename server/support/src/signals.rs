//! Handles SIGTERM and SIGINT (Ctrl-C).

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use tracing::{info, warn};

/// The exit code when a second signal forces an immediate exit.
const SECOND_SIGNAL_EXIT_CODE: i32 = 130;

/// Calls `stop` on the first SIGTERM or SIGINT. A second signal exits the process immediately.
pub fn on_stop(mut stop: impl FnMut() + Send + 'static) -> io::Result<()> {
    let mut signals = Signals::new([SIGTERM, SIGINT])?;
    thread::Builder::new().name("signals".into()).spawn(move || {
        for (count, signal) in signals.forever().enumerate() {
            let name = if signal == SIGTERM { "SIGTERM" } else { "SIGINT" };
            if count == 0 {
                info!("{name}: shutting down");
                stop();
            } else {
                warn!("received a second signal ({name}): exiting immediately");
                std::process::exit(SECOND_SIGNAL_EXIT_CODE);
            }
        }
    })?;
    Ok(())
}

/// A shared flag that asks a long-running job to stop and report its results so far.
#[derive(Clone, Debug, Default)]
pub struct Stop(Arc<AtomicBool>);

impl Stop {
    /// Returns a flag that SIGINT or SIGTERM sets. A second signal exits the process.
    #[must_use]
    pub fn on_signals() -> Self {
        let stop = Self::default();
        for signal in [SIGINT, SIGTERM] {
            let _ = signal_hook::flag::register_conditional_shutdown(signal, 130, Arc::clone(&stop.0));
            let _ = signal_hook::flag::register(signal, Arc::clone(&stop.0));
        }
        stop
    }
    /// Sets the flag, which asks the job to stop.
    pub fn now(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
    /// Whether a stop has been requested.
    #[must_use]
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
