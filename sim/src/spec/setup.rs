//! Builds the configuration of the servers and of the model from a run's spec.

use std::sync::Arc;

use quorate_core::config::{
    Auth, BudgetError, Compression, Configuration, ConnectThrottle, DigestAlgorithm, Ensemble, Fairness, Features,
    JoinOptions, Limits, Member, MemberKind, MemoryBudget, PeerConfig, QuorumSaslConfig, RequestBounds,
    RequestThrottle, SizeSource, Storage, Timing,
};
use quorate_core::event::Port;
use quorate_core::ids::Millis;
use quorate_core::ids::Sid;
use quorate_core::mutant::Mutants;
use quorate_core::sasl::{Account, CredentialStore, Realm, Service};
use quorate_core::tree::acl::digest_id;

use crate::base::names::{host_name, port_number};
use crate::base::rng::{Purpose, Stream};
use crate::model::{LOGINS, Rules, SUPER};
use crate::spec::quorum::Quorum;
use crate::spec::{RunSettings, RunSpec};

/// The size in bytes up to which a tree is written after every `snap_count` transactions, unless a run says otherwise.
const SMALL_SNAPSHOT_BYTES: u64 = 128 << 10;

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
/// `switches` has the features that faults and operators change during a run.
///
/// This function and its parts name every field, so that a new setting does not compile until runs can vary it, or a
/// comment says why they cannot.
pub(crate) fn peer_config(
    spec: &RunSpec,
    ensemble: &Arc<Configuration>,
    node: usize,
    identity: usize,
    incarnation: u32,
    switches: Features,
) -> PeerConfig {
    let settings = &spec.settings;
    let authenticates =
        spec.topology.quorum_logins && !(spec.topology.anonymous_impostor && impostor(spec) == Some(node));
    PeerConfig {
        sid: Sid(identity as i64 + 1),
        ensemble: Some(ensemble.clone()),
        kind: if spec.is_voter(identity) { MemberKind::Participant } else { MemberKind::Observer },
        timing: timing(spec),
        limits: limits(spec, identity),
        storage: storage(spec),
        features: features(spec, switches),
        // An observer master listens on its quorum port.
        observer_port: spec.topology.observer_masters.then(|| port_number(Port::Quorum)),
        // The world sets this from the server's files.
        proposed: None,
        quorum_logins: authenticates.then(|| QuorumSaslConfig {
            learner_requires: node < number(settings.quorum_login_servers, usize::MAX),
            // Only Kerberos does, which is in the driver.
            speaks_first: false,
            server_requires: settings.quorum_server_requires.unwrap_or(true),
        }),
        // The world sets this, because operators change it.
        join: None,
        knobs: settings.knobs,
        entropy: [0; 16],
        seed: Stream::new(spec.seed, Purpose::Peer, ((u64::from(incarnation) + 1) << 32) | node as u64).any(),
        // The checks need these events.
        trace: true,
        audit: spec.checks.monitoring,
        slow_request_ms: number(settings.slow_request, 0),
        mutants: mutants(spec),
    }
}

/// Returns the value of a named setting, or `default` if the run has none.
fn number<T: TryFrom<i64>>(setting: Option<i64>, default: T) -> T {
    setting.and_then(|value| value.try_into().ok()).unwrap_or(default)
}

/// A simulated tick is short, so the other intervals are in proportion to it, except in production.
pub(crate) fn timing(spec: &RunSpec) -> Timing {
    let settings = &spec.settings;
    let (t, default) = (&spec.timing, Timing::default());
    let tick = t.tick_ms;
    let interval = |setting, real, scaled| number(setting, if settings.is_production() { real } else { scaled });
    Timing {
        tick_ms: tick,
        init_limit: t.init_limit,
        sync_limit: t.sync_limit,
        connect_limit: number(settings.connect_limit, default.connect_limit),
        min_session_ms: t.session_ms[0],
        max_session_ms: t.session_ms[1],
        cnx_timeout_ms: interval(settings.cnx_timeout, default.cnx_timeout_ms, tick * 3),
        min_notification_ms: interval(settings.min_notification, default.min_notification_ms, (tick / 5).max(1)),
        max_notification_ms: interval(settings.max_notification, default.max_notification_ms, tick * 300),
        leader_connect_retry_ms: interval(
            settings.leader_connect_retry,
            default.leader_connect_retry_ms,
            (tick / 10).max(1),
        ),
        observer_delay_ms: interval(settings.observer_delay, default.observer_delay_ms, (tick / 10).max(1)),
        sessionless_ms: interval(settings.sessionless, default.sessionless_ms, tick * 20),
        container_check_ms: interval(settings.container_check, default.container_check_ms, tick * 20),
        container_never_used_ms: rules(spec).never_used_ms,
        container_max_per_minute: number(settings.container_max_per_minute, default.container_max_per_minute),
        // The world sets this, because simulated ZooKeeper servers lack the feature.
        failover_hold_ms: 0,
        leader_timeout_ms: configured_leader_timeout_ms(spec),
    }
}

fn limits(spec: &RunSpec, identity: usize) -> Limits {
    let settings = &spec.settings;
    let (l, default) = (&spec.limits, Limits::default());
    Limits {
        frame_max: number(settings.max_buffer, default.frame_max),
        frame_extra: number(settings.max_buffer_extra, default.frame_extra),
        max_client_cnxns: l.connections_of_address,
        max_cnxns: l.max_connections,
        connects: ConnectThrottle {
            tokens: l.connect_tokens,
            fill_ms: l.connect_fill_ms,
            fill_count: number(settings.connect_fill_count, default.connects.fill_count),
            freeze_ms: l.connect_freeze_ms,
            drop_increase_ppm: number(settings.connect_drop_increase, default.connects.drop_increase_ppm),
            drop_decrease_ppm: number(settings.connect_drop_decrease, default.connects.drop_decrease_ppm),
            decrease_ppm: number(settings.connect_decrease_below, default.connects.decrease_ppm),
            global_weight: number(settings.connect_global_weight, default.connects.global_weight),
            local_weight: number(settings.connect_local_weight, default.connects.local_weight),
            renew_weight: number(settings.connect_renew_weight, default.connects.renew_weight),
        },
        outstanding: l.outstanding,
        epoch_len: epoch_len(spec),
        window_count: window(spec) as usize,
        window_bytes: l.window_bytes,
        learner_queue_bytes: l.learner_queue,
        client_output_bytes: l.client_output,
        snap_chunk_bytes: l.snap_chunk,
        max_snap_syncs: l.max_snap_syncs,
        max_diff_syncs: l.max_diff_syncs,
        requests: RequestThrottle { max_requests: l.requests, wait_ms: l.request_wait_ms, drop_late: l.drop_late },
        bounds: RequestBounds {
            path_depth: number(settings.path_depth, default.bounds.path_depth),
            path_bytes: number(settings.path_bytes, default.bounds.path_bytes),
            acl_entries: number(settings.acl_entries, default.bounds.acl_entries),
            identities: number(settings.identities, default.bounds.identities),
        },
        fairness: Fairness {
            turn_work: if l.turn_work > 0 { l.turn_work } else { default.fairness.turn_work },
            output_bytes: l.total_output,
            input_bytes: number(settings.input_bytes, default.fairness.input_bytes),
            watch_bytes: number(settings.watch_bytes, default.fairness.watch_bytes),
            // The reader of scenario files rejects a limit that cannot be parsed.
            rate_limits: l.rate_limits.iter().filter_map(|text| text.parse().ok()).collect(),
        },
        memory: MemoryBudget {
            tree_bytes: l.memory_budget_of(identity),
            process_bytes: number(settings.process_bytes, default.memory.process_bytes),
        },
    }
}

/// Returns the log that a snapshot needs, in thousandths of the last one, and the size up to which it needs none.
pub(crate) fn snapshot_spacing(spec: &RunSpec) -> (u64, u64) {
    match spec.limits.snapshot_log_permille {
        // Writing a large tree every few transactions would cost the square of its size.
        0 => (Storage::default().snapshot_log_permille, number(spec.settings.small_snapshot, SMALL_SNAPSHOT_BYTES)),
        // Nearly every simulated snapshot is below the server's default size.
        permille => (permille, number(spec.settings.small_snapshot, 0)),
    }
}

fn storage(spec: &RunSpec) -> Storage {
    let (l, (snapshot_log_permille, small_snapshot)) = (&spec.limits, snapshot_spacing(spec));
    Storage {
        snap_count: snap_count(spec),
        snapshot_log_permille,
        small_snapshot,
        snapshot_pace: l.snapshot_pace,
        snap_size_bytes: number(spec.settings.snap_size, Storage::default().snap_size_bytes),
        // Limit preallocation, so that a thousand simulated disks fit in memory.
        prealloc_bytes: if spec.servers() > 100 { l.prealloc.min(2 << 10) } else { l.prealloc },
        // Without it, a server loses acknowledged writes by definition.
        force_sync: true,
        log_size_limit: l.log_size,
        retain_count: l.retain,
        purge_interval_ms: spec.timing.tick_ms * l.purge_ticks,
        // Initial disks hold logs without snapshots.
        trust_empty: !spec.topology.initial.is_empty(),
        // Without it, a server with an empty disk only exits, until an operator creates a file.
        autocreate: true,
        compression: match spec.settings.compression {
            Some(1) => Compression::Gzip,
            Some(2) => Compression::Snappy,
            _ => Compression::None,
        },
        observer_sync: !spec.topology.forgetful_observers,
        snapshot_size_factor_permille: l.diff_log_permille,
        chunk_bytes: l.chunk,
        file_check_interval_ms: number(spec.settings.file_check, Storage::default().file_check_interval_ms),
        scrub_interval_ms: number(spec.settings.scrub_interval, Storage::default().scrub_interval_ms),
    }
}

fn features(spec: &RunSpec, switches: Features) -> Features {
    let settings = &spec.settings;
    let top = &spec.topology;
    Features {
        keeper_dialect: settings.keeper_dialect.unwrap_or(true),
        transfers_on_slow_disk: settings.slow_disk_transfer.unwrap_or(true),
        budget_error: if settings.budget_bad_arguments.unwrap_or(false) {
            BudgetError::BadArguments
        } else {
            BudgetError::QuotaExceeded
        },
        extended_types: spec.has_ttl(),
        emulate_353: settings.emulate_353.unwrap_or(false),
        enforce_quota: top.enforce_quota,
        tree_digest: switches.tree_digest,
        read_only_mode: top.read_only,
        leader_serves: switches.leader_serves,
        local_sessions: top.local_sessions,
        local_sessions_upgrading: rules(spec).upgrading,
        four_letter_words: if settings.four_letter_words.unwrap_or(false) {
            vec!["*".into()]
        } else {
            switches.four_letter_words
        },
        auth: auth(spec),
        reconfig: top.reconfig,
        lone_voter: switches.lone_voter || settings.lone_voter.unwrap_or(false),
        keeper_writes: top.keeper_writes,
        multi_address: settings.multi_address.unwrap_or(false),
        // Only the driver reads these two.
        reachability_check: switches.reachability_check,
        reachability_check_ms: switches.reachability_check_ms,
    }
}

fn auth(spec: &RunSpec) -> Auth {
    let settings = &spec.settings;
    let top = &spec.topology;
    let scheme = if top.sasl { "sasl" } else { "digest" };
    let named = settings.digest_algorithm.and_then(|index| DigestAlgorithm::names().nth(index as usize));
    let algorithm = named.and_then(DigestAlgorithm::named);
    let super_digest = || algorithm.map_or_else(|| SUPER.to_owned(), |algorithm| digest_id(b"super:s", algorithm));
    let names = |count| ["east", "west"].into_iter().take(2 * count as usize).map(String::from).collect();
    Auth {
        skip_acl: settings.skip_acl.unwrap_or(false),
        digest: settings.digest_auth.unwrap_or(true),
        digest_algorithm: algorithm.unwrap_or_default(),
        super_digest: top.super_digest.then(super_digest),
        x509: top.sasl,
        x509_super: settings.x509_super.unwrap_or(false).then(|| "CN=admin".into()),
        sasl: top.sasl,
        sasl_logins: top.sasl,
        sasl_may_fail: settings.sasl_may_fail.unwrap_or(false),
        sasl_super: settings.sasl_super.unwrap_or(false).then(|| "bob".into()).into_iter().collect(),
        ensemble_names: settings.ensemble_names.map(names),
        enforced: top.enforced_auth.then(|| scheme.to_owned()).into_iter().collect(),
        eager_check: settings.eager_acl_check.unwrap_or(false),
    }
}

fn configured_leader_timeout_ms(spec: &RunSpec) -> Millis {
    let has_failover = spec.limits.failover_hold_ms > 0;
    if has_failover { number(spec.settings.leader_timeout, Timing::default().leader_timeout_ms) } else { 0 }
}

/// Applies the settings that a rolling restart changes.
pub(crate) fn change_at_restart(settings: &RunSettings, cfg: &mut PeerConfig) {
    if let Some(ms) = settings.restart_session_timeout {
        (cfg.timing.min_session_ms, cfg.timing.max_session_ms) = (ms, ms);
    }
    if cfg.timing.leader_timeout_ms > 0 {
        cfg.timing.leader_timeout_ms = settings.restart_leader_timeout.unwrap_or(cfg.timing.leader_timeout_ms);
    }
}

/// Returns the shortest time in ms after which a silent leader is replaced, if every server has fast detection.
pub(crate) fn leader_timeout_ms(spec: &RunSpec) -> Option<Millis> {
    Some(configured_leader_timeout_ms(spec)).filter(|ms| *ms > 0 && spec.topology.zookeeper.is_empty())
}

/// Makes a server manage its own membership among `all` servers, by a size that the world tells it.
pub(crate) fn join(all: &Ensemble, cfg: &mut PeerConfig) {
    let hosts: Vec<&str> = all.members.iter().flat_map(Member::hosts).collect();
    let list = hosts.join(",").parse().expect("a run that joins has few enough servers");
    cfg.join = all.member(cfg.sid).map(|own| JoinOptions { list, own: own.clone(), size: SizeSource::External });
    let members = all.members.iter().map(|member| Member { kind: MemberKind::Observer, ..member.clone() }).collect();
    cfg.ensemble = Some(Configuration::new(Ensemble { members, version: 0 }));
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
    if spec.timing.snap_count > 0 { spec.timing.snap_count } else { crate::spec::generate::snap_count(spec.seed) }
}

/// Returns the number of committed proposals that are kept in memory.
pub(crate) fn window(spec: &RunSpec) -> u64 {
    if spec.timing.window > 0 { spec.timing.window } else { crate::spec::generate::window(spec.seed) }
}

/// Returns the maximum number of transactions per epoch.
pub(crate) fn epoch_len(spec: &RunSpec) -> u32 {
    let len =
        if spec.timing.epoch_len > 0 { spec.timing.epoch_len } else { crate::spec::generate::epoch_len(spec.seed) };
    u32::try_from(len).unwrap_or(u32::MAX).clamp(1, u32::MAX - 1)
}

#[cfg(feature = "mutants")]
pub(crate) fn mutants(spec: &RunSpec) -> Mutants {
    let planted = spec.mutant.as_deref().and_then(quorate_core::mutant::Planted::by_id);
    planted.map_or_else(Mutants::default, Mutants::planted)
}

#[cfg(not(feature = "mutants"))]
pub(crate) fn mutants(_spec: &RunSpec) -> Mutants {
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

/// Returns the ids of the servers that behave as ZooKeeper's.
pub(crate) fn zookeepers(spec: &RunSpec) -> Vec<Sid> {
    let is_zookeeper = |n: &usize| spec.topology.zookeeper.contains(&host_name(*n));
    (0..spec.servers()).filter(is_zookeeper).map(|n| Sid(n as i64 + 1)).collect()
}

/// Returns the server that has a wrong quorum password or none, if any.
pub(crate) fn impostor(spec: &RunSpec) -> Option<usize> {
    let last = spec.servers() - 1;
    (spec.topology.impostor && spec.topology.quorum_logins).then_some(last)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::scenario::Scenario;

    /// The settings in which the servers of a scenario may differ from the defaults, each group with its reason.
    const DIFFERENCES: [&str; 5] = [
        // Every server has its own, and the checks need the trace.
        "sid ensemble seed trace",
        // A simulated tick is short, and these are in proportion to it.
        "tick_ms min_session_ms max_session_ms cnx_timeout_ms min_notification_ms max_notification_ms \
         leader_connect_retry_ms observer_delay_ms sessionless_ms container_check_ms purge_interval_ms",
        // A simulated history is small, and would never reach the server's sizes.
        "epoch_len window_count window_bytes learner_queue_bytes client_output_bytes snap_chunk_bytes snap_count \
         snapshot_log_permille small_snapshot snapshot_pace prealloc_bytes chunk_bytes",
        // A scenario need not ask for TTL znodes, or for many clients.
        "extended_types max_client_cnxns",
        // Stored scenarios expect quota-exceeded unless they have `budget_bad_arguments`.
        "budget_error",
    ];

    /// Returns the names of the innermost fields that differ.
    fn differing(name: &str, own: &Value, default: &Value) -> Vec<String> {
        match (own, default) {
            (Value::Object(own), Value::Object(_)) => {
                own.iter().flat_map(|(name, value)| differing(name, value, &default[name])).collect()
            }
            _ => (own != default).then(|| name.to_owned()).into_iter().collect(),
        }
    }

    #[test]
    fn a_scenario_runs_the_default_server() {
        for text in [
            r#"{"schema": "quorate-scenario/1", "name": "plain", "expect": {"verdict": "pass"}}"#,
            r#"{"schema": "quorate-scenario/2"}"#,
        ] {
            let spec = Scenario::parse("plain.json", text).expect("a valid scenario").spec;
            let mut config = peer_config(&spec, &ensemble(&spec), 0, 0, 0, Features::default());
            config.timing.failover_hold_ms = spec.limits.failover_hold_ms;
            let mut fields = differing("", &json!(config), &json!(PeerConfig::default()));
            fields.retain(|field| !DIFFERENCES.iter().flat_map(|group| group.split(' ')).any(|known| known == field));
            assert!(fields.is_empty(), "{text} changes {fields:?}");
        }
    }
}
