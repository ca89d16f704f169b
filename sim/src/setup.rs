//! Builds the configuration of the servers and of the model from a run's spec.

use std::sync::Arc;

use quorate_core::config::{
    Auth, Configuration, ConnectThrottle, Ensemble, Fairness, Features, Limits, Member, MemberKind, MemoryBudget,
    PeerConfig, PeerOptions, QuorumSaslConfig, RequestThrottle, Storage, Timing,
};
use quorate_core::event::Port;
use quorate_core::ids::Sid;
use quorate_core::knob::Knob;
use quorate_core::mutant::Mutants;
use quorate_core::sasl::{Account, CredentialStore, Realm, Service};

use crate::model::{LOGINS, Rules, SUPER};
use crate::names::{host_name, port_number};
use crate::quorum::Quorum;
use crate::rng::{Purpose, Stream};
use crate::spec::RunSpec;

/// Returns the initial ensemble configuration.
pub(crate) fn ensemble(spec: &RunSpec) -> Arc<Configuration> {
    let quorum = (!spec.topology.groups.is_empty()).then(|| Quorum::of(&spec.topology));
    let place = |node| quorum.as_ref().and_then(|quorum| quorum.group_and_weight(node));
    let address = |node, port| format!("{}:{}", host_name(node), port_number(port)).into();
    let members = (0..spec.servers()).map(|node| Member {
        kind: if spec.is_voter(node) { MemberKind::Participant } else { MemberKind::Observer },
        weight: place(node).map_or(1, |(_, weight)| weight as i64),
        group: place(node).map(|(group, _)| group as i64 + 1),
        ..Member::new(Sid(node as i64 + 1), address(node, Port::Quorum), address(node, Port::Election))
    });
    Configuration::new(Ensemble { members: members.collect(), version: 0 })
}

/// Returns the configuration for the server `identity` when it starts on machine `node` in the given incarnation.
pub(crate) fn peer_config(
    spec: &RunSpec,
    ensemble: &Arc<Configuration>,
    node: usize,
    identity: usize,
    incarnation: u32,
    features: Features,
) -> PeerConfig {
    let t = &spec.timing;
    let l = &spec.limits;
    let tick = t.tick_ms;
    let scheme = if spec.topology.sasl { "sasl" } else { "digest" };
    let auth = Auth {
        super_digest: spec.topology.super_digest.then(|| SUPER.to_owned()),
        enforced: spec.topology.enforced_auth.then(|| scheme.to_owned()).into_iter().collect(),
        // No client has a certificate, so this provider only decides which ACLs are valid.
        x509: spec.topology.sasl,
        sasl: spec.topology.sasl,
        sasl_logins: spec.topology.sasl,
        ..Auth::default()
    };
    let authenticates =
        spec.topology.quorum_logins && !(spec.topology.anonymous_impostor && impostor(spec) == Some(node));
    PeerConfig {
        sid: Sid(identity as i64 + 1),
        ensemble: Some(ensemble.clone()),
        kind: if spec.is_voter(identity) { MemberKind::Participant } else { MemberKind::Observer },
        timing: Timing {
            tick_ms: tick,
            init_limit: t.init_limit,
            sync_limit: t.sync_limit,
            connect_limit: 0,
            min_session_ms: t.session_ms[0],
            max_session_ms: t.session_ms[1],
            cnx_timeout_ms: tick * 3,
            min_notification_ms: (tick / 5).max(1),
            max_notification_ms: tick * 300,
            leader_connect_retry_ms: (tick / 10).max(1),
            observer_delay_ms: (tick / 10).max(1),
            sessionless_ms: tick * 20,
            container_check_ms: tick * 20,
            container_never_used_ms: rules(spec).never_used_ms,
            container_max_per_minute: 10_000,
            // The world sets this, because simulated ZooKeeper servers lack the feature.
            failover_hold_ms: 0,
        },
        limits: Limits {
            window_count: window(spec) as usize,
            window_bytes: l.window_bytes,
            max_client_cnxns: l.connections_of_address,
            epoch_len: epoch_len(spec),
            max_cnxns: l.max_connections,
            outstanding: l.outstanding,
            learner_queue_bytes: l.learner_queue,
            client_output_bytes: l.client_output,
            snap_chunk_bytes: l.snap_chunk,
            max_snap_syncs: l.max_snap_syncs,
            max_diff_syncs: l.max_diff_syncs,
            requests: RequestThrottle { max_requests: l.requests, wait_ms: l.request_wait_ms, drop_late: l.drop_late },
            connects: ConnectThrottle {
                tokens: l.connect_tokens,
                fill_ms: l.connect_fill_ms,
                freeze_ms: l.connect_freeze_ms,
                ..ConnectThrottle::OFF
            },
            memory: MemoryBudget { tree_bytes: l.memory_budget_of(identity), ..MemoryBudget::default() },
            fairness: Fairness {
                turn_work: if l.turn_work > 0 { l.turn_work } else { Fairness::default().turn_work },
                output_bytes: l.total_output,
                // The reader of scenario files rejects a limit that cannot be parsed.
                rate_limits: l.rate_limits.iter().filter_map(|text| text.parse().ok()).collect(),
                ..Fairness::default()
            },
            ..Limits::default()
        },
        storage: Storage {
            snap_count: snap_count(spec),
            snapshot_log_permille: l.snapshot_log_permille,
            small_snapshot: 0,
            snapshot_pace: l.snapshot_pace,
            // Limit preallocation, so that a thousand simulated disks fit in memory.
            prealloc_bytes: if spec.servers() > 100 { l.prealloc.min(2 << 10) } else { l.prealloc },
            log_size_limit: l.log_size,
            retain_count: l.retain,
            purge_interval_ms: tick * l.purge_ticks,
            chunk_bytes: l.chunk,
            snapshot_size_factor_permille: l.diff_log_permille,
            // Initial disks hold logs without snapshots.
            trust_empty: !spec.topology.initial.is_empty(),
            observer_sync: !spec.topology.forgetful_observers,
            ..Storage::default()
        },
        features: Features {
            extended_types: spec.has_ttl(),
            read_only_mode: spec.topology.read_only,
            local_sessions: spec.topology.local_sessions,
            local_sessions_upgrading: rules(spec).upgrading,
            enforce_quota: spec.topology.enforce_quota,
            reconfig: spec.topology.reconfig,
            keeper_writes: spec.topology.keeper_writes,
            auth,
            ..features
        },
        // An observer master listens on its quorum port.
        observer_port: spec.topology.observer_masters.then(|| port_number(Port::Quorum)),
        proposed: None,
        quorum_logins: authenticates.then_some(QuorumSaslConfig {
            learner_requires: true,
            speaks_first: false,
            server_requires: true,
        }),
        seed: Stream::new(spec.seed, Purpose::Peer, ((u64::from(incarnation) + 1) << 32) | node as u64).any(),
        trace: true,
        audit: spec.checks.monitoring,
        slow_request_ms: 0,
        mutants: mutants(spec),
    }
}

/// Returns the settings of every server that are not part of its configuration.
pub(crate) fn peer_options(spec: &RunSpec) -> PeerOptions {
    let mut options = PeerOptions::default();
    options.knobs = Knob::ALL.iter().copied().filter(|knob| spec.setting(knob.name()) == Some(1)).collect();
    options
}

/// Returns the server settings that affect request handling, for use by the model.
pub(crate) fn rules(spec: &RunSpec) -> Rules {
    let t = &spec.topology;
    Rules {
        extended_types: spec.has_ttl(),
        enforce_quota: t.enforce_quota,
        local_sessions: t.local_sessions,
        upgrading: t.local_sessions && !t.local_forever,
        never_used_ms: spec.timing.never_used_ticks * spec.timing.tick_ms,
        super_digest: t.super_digest,
        enforced_auth: t.enforced_auth,
        reconfig: t.reconfig,
        sasl: t.sasl,
        keeper_writes: t.keeper_writes,
    }
}

/// Returns the number of transactions between two snapshots of a server.
pub(crate) fn snap_count(spec: &RunSpec) -> u64 {
    if spec.timing.snap_count > 0 { spec.timing.snap_count } else { crate::generate::snap_count(spec.seed) }
}

/// Returns the number of committed proposals that are kept in memory.
pub(crate) fn window(spec: &RunSpec) -> u64 {
    if spec.timing.window > 0 { spec.timing.window } else { crate::generate::window(spec.seed) }
}

/// Returns the maximum number of transactions per epoch.
pub(crate) fn epoch_len(spec: &RunSpec) -> u32 {
    let len = if spec.timing.epoch_len > 0 { spec.timing.epoch_len } else { crate::generate::epoch_len(spec.seed) };
    u32::try_from(len).unwrap_or(u32::MAX).clamp(1, u32::MAX - 1)
}

#[cfg(feature = "mutants")]
fn mutants(spec: &RunSpec) -> Mutants {
    let planted = spec.mutant.as_deref().and_then(quorate_core::mutant::Planted::by_id);
    planted.map_or_else(Mutants::default, Mutants::planted)
}

#[cfg(not(feature = "mutants"))]
fn mutants(_spec: &RunSpec) -> Mutants {
    Mutants::default()
}

/// The user name and password that all servers use for quorum authentication.
const SERVER: (&str, &str) = ("server", "p");

/// Returns the credential store of server `node`.
pub(crate) fn credential_store(spec: &RunSpec, node: usize) -> CredentialStore {
    let clients = LOGINS.iter().fold(Service::new(Realm::CLIENT), |all, (user, password)| all.user(user, password));
    let (user, password) = SERVER;
    let own = if impostor(spec) == Some(node) { "wrong" } else { password };
    CredentialStore {
        clients: spec.topology.sasl.then_some(clients),
        servers: Some(Service::new(Realm::QUORUM).user(user, password)),
        own: Some(Account::new(Realm::QUORUM, user, own)),
    }
}

/// Returns the server that has a wrong quorum password or none, if any.
pub(crate) fn impostor(spec: &RunSpec) -> Option<usize> {
    let last = spec.servers() - 1;
    (spec.topology.impostor && spec.topology.quorum_logins).then_some(last)
}
