//! What the application under test did, and which faults it met.

use quorate_sim::report::story::Encounter;
use serde::Serialize;

/// The traffic of the application. The clients that send a scenario's operations beside a command are not part of it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Application {
    /// The number of its sessions.
    pub sessions: u64,
    /// The number of its reads, writes and syncs.
    pub requests: u64,
    /// The number of its writes.
    pub writes: u64,
    /// All injected faults, in order.
    pub faults: Vec<Encounter>,
    /// The numbers of the writes that succeeded, as a step counts them.
    #[serde(skip)]
    pub successful_writes: Vec<u64>,
    /// The longest timeout of its sessions.
    #[serde(skip)]
    pub session_timeout_ms: u64,
}

impl Application {
    /// Returns the number of faults that met the application.
    #[must_use]
    pub fn faults_met(&self) -> u64 {
        self.faults.iter().filter(|fault| fault.met.is_some()).count() as u64
    }
}
