//! How runs differ by the version of their generator, apart from what that draws.
//!
//! Generators 1 and 2 are frozen, so their runs keep the clients, disks, faults and checks that their files were
//! written for.

/// The behaviour of the simulator in the runs of one generator.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Generation {
    /// The version of the generator.
    pub(crate) version: u32,

    /// Whether operations also try the bounds of the servers' settings.
    pub(crate) tries_boundaries: bool,
    /// Whether a client gives up its session when it has had no connection for the session's timeout.
    pub(crate) gives_up_sessions: bool,
    /// Whether each connection numbers its requests from the start.
    pub(crate) has_xids_per_connection: bool,
    /// Whether clients compute their SASL responses themselves, and may guess passwords.
    pub(crate) has_own_sasl_client: bool,
    /// Whether the super user sends its digest after a SASL login.
    pub(crate) sends_digest_after_sasl: bool,
    /// The number of operations with which a workload without an end shows that the healed ensemble serves.
    pub(crate) operations_after_healing: u64,

    /// Whether every disk operation takes time, and can be the moment of a crash.
    pub(crate) times_all_disk_operations: bool,
    /// Whether corruption can hit the lineage file.
    pub(crate) corrupts_lineage: bool,
    /// Whether disks are also damaged beside ZooKeeper servers and while files change the size of the ensemble, and
    /// erased while it can be reconfigured.
    pub(crate) damages_any_ensemble: bool,
    /// Whether the fault budget counts a voter without any transaction as lost, once another has lost its disk.
    pub(crate) counts_empty_voters: bool,
    /// Whether lost files leave the fault model only if no server could detect the loss.
    pub(crate) trusts_recovery: bool,
    /// Whether leftover files leave alone a snapshot that is being installed.
    pub(crate) spares_installs: bool,
    /// Whether the swarm of every seed can include the actions of an operator.
    pub(crate) always_draws_operator_actions: bool,
    /// The factor by which the undisturbed waits of a schedule are shortened.
    pub(crate) schedule_pause_divisor: i64,
    /// Whether the stages of a schedule keep pace with a syncLimit below five ticks.
    pub(crate) paces_schedules: bool,

    /// Whether servers manage their own membership in a run that has both scaling and reconfiguration.
    pub(crate) may_join: bool,
    /// Whether the operator goes on to the next size soon after all servers serve.
    pub(crate) scales_promptly: bool,
    /// One poll in this many is followed by each kind of command.
    pub(crate) polls_per_command: u64,
    /// Whether those commands include `sync`.
    pub(crate) sends_sync_commands: bool,

    /// Whether every run verifies the claims and timeouts of servers, and not only one with `checks.service`.
    pub(crate) always_verifies_claims: bool,
    /// Whether the protocol monitor also watches a run with a planted bug.
    pub(crate) monitors_planted_bugs: bool,
    /// Whether the monitor tries power losses on copies of the disks.
    pub(crate) tries_power_losses: bool,
    /// Whether backups are audited.
    pub(crate) audits_backups: bool,
    /// Whether a run with monitoring ends by checking the files of the healed servers.
    pub(crate) checks_healed_files: bool,
    /// Whether a needless warning in a service run is a violation.
    pub(crate) forbids_warnings: bool,
    /// Whether a service run has the wider bounds on recovery and on replies.
    pub(crate) has_wide_service_bounds: bool,
    /// Whether L1 and L2 have earlier deadlines, after which even a run with fast links may get extra recovery.
    pub(crate) has_early_deadlines: bool,
    /// The number of ticks without a commit after which a run outside the fault model ends.
    pub(crate) stuck_ticks: i64,
}

impl Generation {
    pub(crate) const fn of(version: u32) -> &'static Self {
        match version {
            ..=1 => &FIRST,
            2 => &SECOND,
            _ => &THIRD,
        }
    }
}

const FIRST: Generation = Generation {
    version: 1,
    tries_boundaries: false,
    gives_up_sessions: false,
    has_xids_per_connection: false,
    has_own_sasl_client: false,
    sends_digest_after_sasl: false,
    operations_after_healing: 16,
    times_all_disk_operations: false,
    corrupts_lineage: false,
    damages_any_ensemble: false,
    counts_empty_voters: false,
    trusts_recovery: false,
    spares_installs: false,
    always_draws_operator_actions: false,
    schedule_pause_divisor: 1,
    paces_schedules: false,
    may_join: false,
    scales_promptly: false,
    polls_per_command: 40,
    sends_sync_commands: false,
    always_verifies_claims: false,
    monitors_planted_bugs: false,
    tries_power_losses: false,
    audits_backups: false,
    checks_healed_files: false,
    forbids_warnings: false,
    has_wide_service_bounds: true,
    has_early_deadlines: true,
    stuck_ticks: 300,
};

const SECOND: Generation = Generation {
    version: 2,
    tries_boundaries: true,
    gives_up_sessions: true,
    has_xids_per_connection: true,
    has_own_sasl_client: true,
    sends_digest_after_sasl: true,
    operations_after_healing: 6,
    times_all_disk_operations: true,
    corrupts_lineage: true,
    damages_any_ensemble: false,
    counts_empty_voters: false,
    trusts_recovery: false,
    spares_installs: true,
    always_draws_operator_actions: true,
    schedule_pause_divisor: 4,
    paces_schedules: true,
    may_join: true,
    scales_promptly: true,
    polls_per_command: 20,
    sends_sync_commands: true,
    always_verifies_claims: true,
    monitors_planted_bugs: true,
    tries_power_losses: true,
    audits_backups: true,
    checks_healed_files: true,
    forbids_warnings: true,
    has_wide_service_bounds: false,
    has_early_deadlines: false,
    stuck_ticks: 30,
};

const THIRD: Generation =
    Generation { version: 3, damages_any_ensemble: true, counts_empty_voters: true, trusts_recovery: true, ..SECOND };
