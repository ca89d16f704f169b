//! Reads a scenario file for real servers, and refuses by name whatever they cannot honour.

use std::fs;
use std::time::Duration;

use quorate_core::ids::Sid;
use quorate_proxy::ClientFault;
use quorate_sim::scenario::{self, Call, Clients, Host, Problem, Script, Step};
use quorate_sim::spec::request::WriteFilter;
use quorate_sim::spec::{At, FaultKind, FaultSpec, Requests};
use quorate_support::input::{self, Limit};

use super::action::{Action, Change, Request, Separation, Target, Who};
use super::chaos;
use super::launch::check_size;
use crate::args::Dev;

const CHAOS_DURATION: Duration = Duration::from_secs(600);
const CHAOS_DURATION_MAX: Duration = Duration::from_secs(8 * 60 * 60);
/// The longest session timeout in ms, as with the default tick. A scenario's short tick would otherwise lower it.
const MAX_SESSION_TIMEOUT_MS: i64 = 40_000;
const MAX_SESSION_TICKS: i64 = 20;

/// The keys of a scenario file that real servers can honour, or that do not affect a run.
const SUPPORTED: [&str; 29] = [
    "$schema",
    "schema",
    "name",
    "note",
    "seed",
    "duration",
    "topology",
    "topology.servers",
    "topology.observers",
    "topology.clients",
    "timing",
    "timing.tick",
    "timing.session_timeout",
    "timing.initLimit",
    "timing.syncLimit",
    "limits",
    "limits.failover_hold_ms",
    "faults",
    "settings",
    "settings.leader_timeout",
    "operations",
    "expect",
    "expect.longest_outage",
    "expect.lost_writes",
    "expect.acknowledged_writes",
    "expect.sessions_expired",
    "expect.leader_changes",
    "expect.znodes",
    "expect.min_faults",
];

/// When a step is played.
#[derive(Clone, Copy)]
pub(super) enum Moment {
    Time(Duration),
    /// Before the n-th of these requests reaches a server.
    Request(Requests, u64),
}

pub(super) struct PlayableStep {
    /// The step's place in the file, such as `faults[2]`.
    pub(super) field: String,
    pub(super) name: &'static str,
    pub(super) at: Moment,
    pub(super) request: Request,
}

pub(super) struct Playable {
    pub(super) source: Script,
    pub(super) steps: Vec<PlayableStep>,
    /// The number of clients that `quorate dev` runs itself.
    pub(super) clients: u32,
    pub(super) has_expectations: bool,
}

impl Playable {
    /// Reads `--scenario` or generates `--chaos`, and puts the scenario's servers and timing into `options`. The error
    /// has one line for each problem.
    pub(super) fn load(options: &mut Dev) -> Result<Option<Self>, String> {
        let Some((file, text)) = scenario_text(options)? else { return Ok(None) };
        Self::parse(&file, &text, options).map(Some)
    }

    /// Like [`Playable::load`], for a given text.
    pub(super) fn parse(file: &str, text: &str, options: &mut Dev) -> Result<Self, String> {
        let source = Script::parse(file, text).map_err(|problems| problems.to_string())?;
        if !scenario::is_schema_2(text) {
            // In schema 1, a file also gets random faults and a workload that it does not mention.
            let what = "`quorate dev` plays only \"quorate-scenario/2\"; convert the file with `quorate sim convert`";
            return Err(source.problem("schema", what).to_string());
        }
        quorate_sim_cli::source::print_notes(file, text);
        let mut problems = unsupported_settings(&source);
        problems.extend(apply_topology(&source, options));
        apply_timing(&source, options);
        let mut steps = Vec::new();
        for (step, fault) in source.steps.iter().zip(&source.scenario.spec.faults.explicit) {
            match playable_step(step, fault) {
                Ok(step) => steps.push(step),
                Err((key, what)) => problems.push(source.problem(&format!("{}.{key}", step.field), what)),
            }
        }
        for operation in &source.operations {
            if matches!(operation.call, Call::SimulatorOnly) {
                let what = only_simulated(&format!("this form of the operation {:?}", operation.name));
                problems.push(source.problem(&operation.field, what));
            } else if operation.at.is_none() {
                problems.push(source.problem(&operation.field, only_simulated("an operation without a time")));
            }
        }
        if !problems.is_empty() {
            problems.sort_by_key(|problem| (problem.line, problem.column));
            // The repeats of a step have the same problem.
            problems.dedup();
            let lines: String = problems.iter().map(|problem| format!("{problem}\n")).collect();
            return Err(
                lines + "`quorate dev` cannot play this file; change these parts, or run it with `quorate sim replay`"
            );
        }
        let scripted = source.operations.iter().map(|operation| operation.client).max().unwrap_or(0);
        // Without a command, the clients to which the steps refer would not exist.
        let idle = if options.command.is_empty() && options.chaos.is_none() {
            source.scenario.spec.topology.clients
        } else {
            0
        };
        let clients = scripted.max(idle);
        let has_expectations = source.settings.iter().any(|key| key.starts_with("expect."))
            || source.operations.iter().any(|operation| operation.expect.is_some());
        Ok(Self { source, steps, clients, has_expectations })
    }
}

/// Returns the name and the text of the scenario.
fn scenario_text(options: &Dev) -> Result<Option<(String, String)>, String> {
    if let Some(path) = &options.scenario {
        let file = path.display().to_string();
        let bytes = input::read(path, Limit::SCENARIO).map_err(|e| format!("cannot read {file}: {e}"))?;
        let text = scenario::text(&file, &bytes).map_err(|problem| problem.to_string())?.to_owned();
        return Ok(Some((file, text)));
    }
    let Some(seed) = options.chaos else { return Ok(None) };
    if options.duration.is_some_and(|duration| duration > CHAOS_DURATION_MAX) {
        return Err("--duration: the limit is 8h, because a scenario has at most 10,000 faults".to_owned());
    }
    let text = chaos::chaos(seed, options, options.duration.unwrap_or(CHAOS_DURATION));
    if let Some(path) = &options.save_scenario {
        fs::write(path, &text).map_err(|e| format!("cannot write {}: {e}", path.display()))?;
    }
    Ok(Some((format!("--chaos {seed}"), text)))
}

fn only_simulated(what: &str) -> String {
    format!("{what} exists only in the simulator")
}

fn unsupported_settings(script: &Script) -> Vec<Problem> {
    if script.seed_only {
        let what =
            "a file with only a seed is a run of the simulator; `quorate dev --chaos SEED` generates real faults";
        return vec![script.problem("seed", what)];
    }
    let (faults, workload) = (&script.scenario.spec.faults, &script.scenario.spec.workload);
    let is_random = faults.swarm || faults.restart_after_healing || faults.client_quirks || !faults.generate.is_empty();
    let is_unsupported = |key: &str| match key {
        // A file may say that it does not want these.
        "random_faults" => is_random,
        "workload" => workload.generate.ops > 0,
        key => !SUPPORTED.contains(&key),
    };
    // It is enough to name a section once.
    let is_covered = |key: &str| key.split_once('.').is_some_and(|(section, _)| is_unsupported(section));
    let keys = script.settings.iter().filter(|key| is_unsupported(key) && !is_covered(key));
    keys.map(|key| script.problem(key, only_simulated(&format!("{key:?}")))).collect()
}

fn apply_topology(script: &Script, options: &mut Dev) -> Vec<Problem> {
    let topology = &script.scenario.spec.topology;
    let mut problems = Vec::new();
    for (name, count, is_given, option) in [
        ("servers", topology.voters, options.given.servers, &mut options.servers),
        ("observers", topology.observers, options.given.observers, &mut options.observers),
    ] {
        let count = u16::try_from(count).unwrap_or(u16::MAX / 2);
        if is_given && *option != count {
            let what = format!("the scenario has {count} {name}, but --{name} is {option}; leave the option out");
            problems.push(script.problem(&format!("topology.{name}"), what));
        }
        *option = count;
    }
    problems.extend(check_size(options).err().map(|what| script.problem("topology", what)));
    problems
}

/// Gives the servers the scenario's timing, so that a fault is noticed as soon as in the simulator.
fn apply_timing(script: &Script, options: &mut Dev) {
    let timing = &script.scenario.spec.timing;
    let mut lines =
        vec![("tickTime", timing.tick_ms), ("initLimit", timing.init_limit), ("syncLimit", timing.sync_limit)];
    if script.settings.iter().any(|key| key == "timing.session_timeout") {
        lines.extend([("minSessionTimeout", timing.session_ms[0]), ("maxSessionTimeout", timing.session_ms[1])]);
    } else {
        lines.push(("maxSessionTimeout", MAX_SESSION_TIMEOUT_MS.max(MAX_SESSION_TICKS * timing.tick_ms)));
    }
    if script.settings.iter().any(|key| key == "limits.failover_hold_ms") {
        lines.push(("quorate.failoverHold", script.scenario.spec.limits.failover_hold_ms));
    }
    lines.extend(script.scenario.spec.setting("leader_timeout").map(|ms| ("quorate.leaderTimeout", ms)));
    // The lines of --set come later, so they win.
    options.config.splice(..0, lines.into_iter().map(|(key, value)| (key.to_owned(), value.to_string())));
}

/// A key of a step, and why real servers cannot honour it.
type Refusal = (&'static str, String);

fn playable_step(step: &Step, fault: &FaultSpec) -> Result<PlayableStep, Refusal> {
    use scenario::Action as Do;
    let kind = fault.kind;
    let servers = |change, nodes: &[Host]| targets("node", nodes).map(|targets| Action::Servers(change, targets));
    let action = match &step.action {
        Do::Crash { torn: true, nodes } => Action::TornCrash(targets("node", nodes)?),
        Do::Start { .. } if step.lasts.is_some() => return Err(("hold", only_simulated("\"hold\""))),
        Do::Restart { .. } if kind == FaultKind::RestartIfRunning => {
            return Err(("if_running", only_simulated("\"if_running\"")));
        }
        Do::Crash { nodes, .. } | Do::Kill { nodes } => servers(Change::Kill, nodes)?,
        Do::Stop { nodes } => servers(Change::Stop, nodes)?,
        Do::Start { nodes } => servers(Change::Start, nodes)?,
        Do::Restart { nodes } => servers(Change::Restart, nodes)?,
        Do::Pause { nodes } => servers(Change::Pause, nodes)?,
        Do::Resume { nodes } => servers(Change::Resume, nodes)?,
        Do::Partition { from, to } => {
            Action::Partition { from: targets("from", from)?, to: targets("to", to)?, kind: Separation::Silent }
        }
        Do::Heal => Action::Heal { starts_servers: true },
        Do::TransferLeader { to } => {
            Action::TransferLeader(to.as_ref().map_or(Ok(Target::Follower), |to| target("to", to))?)
        }
        Do::ExpireSession { clients } => Action::ExpireSession(who(clients)),
        Do::DisconnectClient { clients } => Action::Disconnect(who(clients)),
        Do::BlackholeClient { clients } => Action::Impair(who(clients), ClientFault::BlackHole),
        Do::DelayClient { clients, by } => Action::Impair(who(clients), ClientFault::Delay(*by)),
        Do::DropReply { clients, op, path, count } => {
            let filter = WriteFilter { op: op.clone(), prefix: path.clone() };
            Action::Impair(who(clients), ClientFault::DropReply { filter, count: *count })
        }
        Do::SimulatorOnly if matches!(kind, FaultKind::Kill | FaultKind::PowerCut) => {
            return Err(("effect", only_simulated("waiting for an effect of a server")));
        }
        Do::SimulatorOnly if fault.owner.is_some() => {
            return Err(("holder", only_simulated("\"holder\"") + "; use \"owner\" or \"client\""));
        }
        Do::SimulatorOnly if kind == FaultKind::MaxBuffer => {
            return Err(("do", only_simulated("this step") + "; use --set jute.maxbuffer=BYTES"));
        }
        Do::OneWay { .. } | Do::SimulatorOnly => {
            return Err(("do", only_simulated(&format!("the step {:?}", step.name))));
        }
    };
    let at = match fault.at {
        At::Request { request, n } => Moment::Request(request, n),
        _ => Moment::Time(step.at.ok_or_else(|| {
            ("at", only_simulated("waiting for an effect of a server, or for a step without a time"))
        })?),
    };
    Ok(PlayableStep { field: step.field.clone(), name: step.name, at, request: Request { action, lasts: step.lasts } })
}

fn targets(key: &'static str, hosts: &[Host]) -> Result<Vec<Target>, Refusal> {
    hosts.iter().map(|host| target(key, host)).collect()
}

pub(super) fn target(key: &'static str, host: &Host) -> Result<Target, Refusal> {
    Ok(match host {
        Host::Server(number) => Target::Server(Sid(i64::from(*number))),
        Host::Leader => Target::Leader,
        Host::Follower => Target::Follower,
        Host::OldLeader => Target::OldLeader,
        Host::Followers => Target::Followers,
        Host::Observers => Target::Observers,
        Host::Rest => Target::Rest,
        Host::All => Target::All,
        Host::Client(_) | Host::Clients | Host::Sender | Host::Everything => {
            return Err((
                key,
                format!("\"{host}\" includes a client, and real clients are cut off with \"blackhole-client\""),
            ));
        }
    })
}

fn who(clients: &Clients) -> Vec<Who> {
    match clients {
        Clients::All => vec![Who::All],
        Clients::Sender => vec![Who::Sender],
        Clients::Numbers(numbers) => numbers.iter().copied().map(Who::Number).collect(),
        Clients::Owner(path) => vec![Who::Owner(path.clone())],
    }
}
