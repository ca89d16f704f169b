//! The kinds of run, which differ in the checks that observe them (docs/guarantees.md, "Kinds of run").

use quorate_core::knob::Knobs;

use crate::spec::latency::is_within;
use crate::spec::{FaultKind, FaultSpec, HealedQuorum, Host, Limits, RunSpec, Setting};

/// The operations of a mix that may make a server warn: of an exceeded quota, or of a request that is too long.
pub(crate) const WARNING_OPS: [&str; 5] = ["quota", "hard-quota", "odd", "edge", "long-acl"];

/// The settings that can delay a recovery or refuse a client.
const DISTURBING_SETTINGS: &[Setting] = &[
    Setting::ConnectLimit,
    Setting::CnxTimeout,
    Setting::MinNotification,
    Setting::MaxNotification,
    Setting::LeaderConnectRetry,
    Setting::ObserverDelay,
    Setting::Sessionless,
    Setting::MaxBuffer,
    Setting::PathDepth,
    Setting::PathBytes,
    Setting::AclEntries,
    Setting::Identities,
    Setting::InputBytes,
    Setting::WatchBytes,
    Setting::DigestAuth,
    Setting::EnsembleNames,
];

/// What a run is judged by. The last two kinds have the checks of the first two.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum RunKind {
    /// There is no deadline.
    Safety,
    /// A healed quorum must recover by a deadline, and must leak nothing.
    Convergence,
    /// There is at most one fault or command, so delays, closed connections and errors have exact bounds.
    Service,
    /// The run has the conditions of production, and its clients must fare no worse than on a model of ZooKeeper.
    Production,
}

impl RunKind {
    /// Returns the name used in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Safety => "safety",
            Self::Convergence => "convergence",
            Self::Service => "service",
            Self::Production => "production",
        }
    }
}

#[doc(hidden)]
impl RunSpec {
    /// Returns whether this is a production run that is judged by its twin. After a first episode, the two would have
    /// other leaders and clients, and the next fault would not be the same in both.
    #[must_use]
    pub(crate) fn has_twin(&self) -> bool {
        self.kind() == RunKind::Production && self.settings.episodes != Some(true) && self.checks.safety
    }

    /// Returns whether the run lists or generates faults of this kind.
    pub(crate) fn has_fault(&self, kind: FaultKind) -> bool {
        let listed = self.faults.explicit.iter().map(|fault| fault.kind);
        listed.chain(self.faults.generate.iter().map(|generator| generator.kind)).any(|other| other == kind)
    }

    /// Returns whether an operator installs the servers, and has the only workload.
    pub(crate) fn has_operator(&self) -> bool {
        self.settings.operator_steps.or(self.settings.operator_mishaps).is_some()
    }

    /// Returns the kind of this run. One that sets `checks.service` is a service run only if it has that shape.
    #[must_use]
    pub fn kind(&self) -> RunKind {
        if !self.checks.liveness {
            RunKind::Safety
        } else if self.settings.is_production() {
            RunKind::Production
        } else if self.checks.service && is_within(self, 1) && has_one_fault(self) && is_undisturbed(self) {
            RunKind::Service
        } else {
            RunKind::Convergence
        }
    }
}

impl FaultSpec {
    /// Returns whether the fault leaves the servers, and the network between them, alone.
    pub(crate) fn is_on_clients(&self) -> bool {
        self.kind.is_on_clients() || self.node.as_ref().is_some_and(|node| node.starts_with('c'))
    }
}

/// Returns whether the run has at most one fault, of a kind whose consequences are known in advance.
fn has_one_fault(spec: &RunSpec) -> bool {
    use FaultKind as K;
    let is_simple = |fault: &FaultSpec| {
        let is_command =
            matches!(fault.kind, K::RestartIfRunning | K::Shutdown | K::Restart | K::HandOver | K::TransferLeader);
        let is_failure = matches!(fault.kind, K::Kill | K::PowerCut | K::Pause | K::SlowReceiver | K::SlowDisk);
        let targets: Vec<Host> = Host::list(fault.node.as_ref()).collect();
        let is_on_one_server = matches!(targets[..], [] | [Host::Server(_) | Host::Leader | Host::Follower]);
        (is_command || is_failure) && is_on_one_server && fault.effect.is_none()
    };
    let faults = &spec.faults;
    let is_listed = !faults.swarm && faults.generate.is_empty() && !faults.restart_after_healing;
    is_listed
        && spec.checks.core == HealedQuorum::All
        && faults.explicit.len() <= 1
        && faults.explicit.iter().all(is_simple)
}

/// Returns whether nothing but the fault may delay a request or change the leader.
pub(crate) fn is_undisturbed(spec: &RunSpec) -> bool {
    let (topology, limits, default) = (&spec.topology, &spec.limits, Limits::default());
    let has_fixed_members = !topology.reconfig && topology.scaling.is_empty();
    let are_servers_alike = topology.zookeeper.is_empty() && topology.initial.is_empty() && !topology.impostor;
    let throttles = [limits.requests, limits.total_output, limits.max_connections, limits.connections_of_address];
    let is_throttled = throttles != [0; 4]
        || limits.connect_tokens > 0
        || !limits.rate_limits.is_empty()
        || limits.outstanding < default.outstanding
        || limits.client_output < default.client_output;
    let has_knob = spec.settings.knobs != Knobs::default();
    let has_setting = DISTURBING_SETTINGS.iter().any(|setting| spec.settings.get(*setting).is_some());
    has_fixed_members && are_servers_alike && !is_throttled && !has_knob && !has_setting
}
