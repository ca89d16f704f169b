//! Measures the size of a run.

use serde::Serialize;

use crate::check::observe::Outcome;
use crate::spec::workload::is_write;
use crate::spec::{FaultKind, RunSpec};

/// The size of a run, as reported by the minimiser.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Size {
    /// The number of servers.
    pub servers: usize,
    /// The number of clients.
    pub clients: u32,
    /// The number of faults, excluding those that only end or prepare other faults.
    pub faults: usize,
    /// The number of faults that stop or isolate a server.
    pub cuts: usize,
    /// The number of client operations, excluding `attach`.
    pub operations: usize,
    /// The number of operations that are writes.
    pub writes: usize,
    /// The virtual time until the failure, in ms.
    pub ms: i64,
}

impl Size {
    /// Returns whether the run is as small as a typical published bug trace: at most 3 servers, 3 faults and 3
    /// operations.
    #[must_use]
    pub(crate) const fn is_small(&self) -> bool {
        self.servers <= 3 && self.faults <= 3 && self.operations <= 3
    }
    /// Measures a run that has no generators.
    #[must_use]
    pub fn of(spec: &RunSpec, outcome: &Outcome) -> Self {
        let real = |kind: &FaultKind| !matches!(kind, FaultKind::Heal | FaultKind::Start | FaultKind::Backup);
        let kinds = || spec.faults.explicit.iter().map(|f| f.kind).filter(real);
        let ops = || spec.workload.explicit.iter().filter(|op| op.op != "attach");
        Self {
            servers: spec.servers(),
            clients: spec.topology.clients,
            faults: kinds().count(),
            cuts: kinds().filter(|kind| cuts(*kind)).count(),
            operations: ops().count(),
            writes: ops().filter(|op| is_write(&op.op)).count(),
            ms: outcome.violation.as_ref().map_or(outcome.end_ms, |v| v.at_ms),
        }
    }
}

/// Returns whether a fault of this kind stops or isolates a server.
const fn cuts(kind: FaultKind) -> bool {
    use FaultKind as K;
    matches!(
        kind,
        K::PowerCut
            | K::TornWrite
            | K::Kill
            | K::PowerCutAll
            | K::Pause
            | K::Suspend
            | K::Partition
            | K::OneWay
            | K::Cut
            | K::Clog
            | K::PortBlock
            | K::HalfOpen
            | K::AddressChange
            | K::Wipe
            | K::Standalone
            | K::Reconfigure
            | K::Leftovers
            | K::Restore
            | K::LoseSnapshots
    )
}
