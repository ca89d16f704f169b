//! Handles the signals that operators and their tools send to a running ZooKeeper. By default, each would end the
//! process without draining it, and after SIGHUP systemd would leave it down.

use std::sync::{Arc, Mutex, PoisonError};
use std::{fs, io};

use quorate_daemon::http::QueryClient;
use quorate_daemon::status::StatusProvider as _;
use quorate_daemon::status::peer::PeerStatusProvider;
use signal_hook::consts::{SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, SIGXFSZ};
use signal_hook::iterator::Signals;
use signal_hook::low_level::signal_name;
use tracing::info;

/// Logs the state of the server at SIGQUIT, with which a JVM is asked for a thread dump.
#[derive(Clone, Default)]
pub(super) struct Reporter(Arc<Mutex<Option<QueryClient>>>);

/// Starts the thread that handles the signals.
pub(super) fn handle() -> io::Result<Reporter> {
    let mut signals = Signals::new([SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, SIGXFSZ])?;
    let reporter = Reporter::default();
    let own = reporter.clone();
    super::allocator::small_thread("other-signals").spawn(move || {
        for signal in signals.forever() {
            match signal {
                SIGHUP => info!("SIGHUP: ignored; changes to zoo.cfg need a restart"),
                SIGQUIT => own.log_state(),
                // The write that exceeded the limit on file sizes fails, and is reported as a disk error.
                SIGXFSZ => {}
                _ => info!("{}: ignored", signal_name(signal).unwrap_or("signal")),
            }
        }
    })?;
    Ok(reporter)
}

impl Reporter {
    pub(super) fn attach(&self, query_client: QueryClient) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(query_client);
    }

    fn log_state(&self) {
        // The threads come first, because they show where an event loop hangs.
        threads().for_each(|thread| info!("SIGQUIT: thread {thread}"));
        let query_client = self.0.lock().unwrap_or_else(PoisonError::into_inner).as_ref().map(QueryClient::fork);
        let state = match query_client.map(|mut query_client| query_client.ask(describe)) {
            None => "the server is starting".to_owned(),
            Some(Err(_)) => "the server's event loop is not responding".to_owned(),
            Some(Ok(state)) => state,
        };
        info!("SIGQUIT: {state}");
    }
}

fn describe(status: &PeerStatusProvider<'_>) -> String {
    let (overview, view) = (status.overview(), status.view());
    format!(
        "role {}, {}, logged {}, applied {}, connections {}, outstanding requests {}, uncommitted proposals {}, \
         learners {}",
        overview.role.name(),
        if overview.serving { "serving" } else { "not serving" },
        view.logged,
        view.applied,
        overview.connections,
        overview.outstanding,
        view.outstanding_proposals,
        view.learners.len()
    )
}

/// Describes each thread of this process: its name, its state and the kernel function in which it waits.
fn threads() -> impl Iterator<Item = String> {
    fs::read_dir("/proc/self/task").into_iter().flatten().flatten().map(|task| {
        let read = |name| fs::read_to_string(task.path().join(name)).unwrap_or_default();
        let (status, function) = (read("status"), read("wchan"));
        let field = |name| status.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default().trim();
        let place = if matches!(function.as_str(), "" | "0") { String::new() } else { format!(" in {function}") };
        format!("{} {}: {}{place}", task.file_name().display(), field("Name:"), field("State:"))
    })
}
