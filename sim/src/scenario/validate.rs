//! Validates the meaning of a scenario: its nodes must exist, its times must be reachable, and its faults must have
//! targets.

use std::collections::BTreeSet;

use quorate_core::ids::Zxid;
use quorate_core::mutant::Planted;

use super::{Expect, Scenario, fault_options, invariants, is_mutant};
use crate::spec::effect::Effect;
use crate::spec::initial::{Histories, parse_zxid};
use crate::spec::quorum::Quorum;
use crate::spec::workload::{OPS, SCHEMA_2_OPS};
use crate::spec::{At, Dist, FaultKind, Generator, RunSpec, Target, is_setting};

/// The path of an invalid field and the error message.
pub(super) type FieldError = (String, String);

/// Verdicts that a run can end with.
pub(super) const VERDICTS: &[&str] = &["pass", "violation", "liveness-failure", "excused", "panic"];

pub(super) fn invalid<T>(field: impl Into<String>, what: impl Into<String>) -> Result<T, FieldError> {
    Err((field.into(), what.into()))
}

/// Checks the name, the planted bugs and the expectations.
pub(super) fn heading(scenario: &Scenario) -> Result<(), FieldError> {
    let spec = &scenario.spec;
    if scenario.name.is_empty() {
        return invalid("name", "the name must not be empty");
    }
    if !VERDICTS.contains(&scenario.expect.verdict.as_str()) {
        let what = format!("unknown verdict {:?}; expected one of {}", scenario.expect.verdict, VERDICTS.join(", "));
        return invalid("expect.verdict", what);
    }
    if let Some(id) = spec.mutant.as_deref().filter(|id| !is_mutant(id)) {
        return invalid("build.mutant", unknown_mutant(id));
    }
    for (id, broken) in &scenario.expect.mutants {
        let field = format!("expect.mutants.{id}");
        if spec.mutant.is_some() {
            return invalid(field, "cannot be combined with build.mutant, which already plants a bug");
        }
        if !is_mutant(id) {
            return invalid(field, unknown_mutant(id));
        }
        if broken.is_empty() {
            return invalid(field, "list at least one invariant that the planted bug violates");
        }
        for (i, invariant) in broken.iter().enumerate() {
            invariants::unknown(invariant, true).map_or(Ok(()), |what| invalid(format!("{field}[{i}]"), what))?;
        }
    }
    for (i, invariant) in spec.checks.skip.iter().enumerate() {
        invariants::unknown(invariant, false).map_or(Ok(()), |what| invalid(format!("checks.skip[{i}]"), what))?;
    }
    expect(&scenario.expect)
}

pub(super) fn validate(scenario: &Scenario) -> Result<(), FieldError> {
    let spec = &scenario.spec;
    heading(scenario)?;
    if let Some(name) = spec.topology.weights.keys().find(|name| is_setting(name)) {
        server(spec, name, &format!("topology.weights.{name}"))?;
    }
    numbers(spec)?;
    network(spec)?;
    let explicit = &spec.faults.explicit;
    let mut ids = BTreeSet::new();
    for (i, fault) in explicit.iter().enumerate() {
        let field = format!("faults.explicit[{i}]");
        if !ids.insert(fault.id) {
            return invalid(format!("{field}.id"), format!("duplicate fault id {}", fault.id));
        }
        fault_options::fault(spec, fault, &field)?;
    }
    for (i, fault) in explicit.iter().enumerate() {
        check_time(spec, &fault.at, &ids, Some(fault.id), &format!("faults.explicit[{i}].at"))?;
    }
    for (i, generator) in spec.faults.generate.iter().enumerate() {
        self::generator(spec, generator, &format!("faults.generate[{i}]"))?;
    }
    workload(spec, &ids)
}

fn expect(e: &Expect) -> Result<(), FieldError> {
    if let Some(what) = e.invariant.as_deref().and_then(|id| invariants::unknown(id, true)) {
        return invalid("expect.invariant", what);
    }
    if let Some(tick) = e.before_tick.filter(|tick| *tick < 0) {
        return invalid("expect.before_tick", format!("must not be negative, but is {tick}"));
    }
    match &e.trace_hash {
        Some(text) if hash(text).is_none() => invalid(
            "expect.trace_hash",
            format!("invalid run digest {text:?}; expected 0x followed by 16 hexadecimal digits"),
        ),
        _ => Ok(()),
    }
}

/// Parses a run digest as written in scenario files.
pub(super) fn hash(text: &str) -> Option<u64> {
    let digits = text.strip_prefix("0x").filter(|d| d.len() == 16 && d.bytes().all(|b| b.is_ascii_hexdigit()))?;
    u64::from_str_radix(digits, 16).ok()
}

fn unknown_mutant(id: &str) -> String {
    let known: Vec<&str> = Planted::ALL.iter().map(|(id, _)| *id).collect();
    format!("unknown planted bug {id:?}; expected one of {}", known.join(" "))
}

pub(super) fn numbers(spec: &RunSpec) -> Result<(), FieldError> {
    let (top, time) = (&spec.topology, &spec.timing);
    if top.voters == 0 {
        return invalid("topology.voters", "at least one voter is required");
    }
    if top.attachable == 0 {
        return invalid("topology.attachable", "must be at least 1, or clients have no server to connect to");
    }
    if spec.servers() > 10_000 {
        return invalid("topology", "too many servers; the maximum is 10000");
    }
    for (field, value) in [
        ("timing.tick_ms", time.tick_ms),
        ("timing.initLimit", time.init_limit),
        ("timing.syncLimit", time.sync_limit),
        ("timing.max_ticks", time.max_ticks),
        ("timing.session_ms[0]", time.session_ms[0]),
    ] {
        if value <= 0 {
            return invalid(field, format!("must be positive, but is {value}"));
        }
    }
    if time.session_ms[1] < time.session_ms[0] {
        return invalid("timing.session_ms", "the maximum is less than the minimum");
    }
    if time.fault_ticks < 0 || time.fault_ticks > time.max_ticks {
        return invalid(
            "timing.fault_ticks",
            format!("must be between 0 and timing.max_ticks, but is {}", time.fault_ticks),
        );
    }
    if time.never_used_ticks < 0 {
        return invalid("timing.never_used_ticks", format!("must not be negative, but is {}", time.never_used_ticks));
    }
    let l = &spec.limits;
    for (field, value) in [
        ("limits.chunk", l.chunk),
        ("limits.snap_chunk", l.snap_chunk),
        ("limits.max_snap_syncs", l.max_snap_syncs),
        ("limits.max_diff_syncs", l.max_diff_syncs),
        ("limits.outstanding", l.outstanding),
    ] {
        if value == 0 {
            return invalid(field, "must be positive, but is 0");
        }
    }
    if l.purge_ticks < 0 {
        return invalid("limits.purge_ticks", format!("must not be negative, but is {}", l.purge_ticks));
    }
    for (field, value) in [("limits.request_wait_ms", l.request_wait_ms), ("limits.connect_fill_ms", l.connect_fill_ms)]
    {
        if value < 0 {
            return invalid(field, format!("must not be negative, but is {value}"));
        }
    }
    if spec.disk.sector == 0 {
        return invalid("disk.sector", "must be positive, but is 0");
    }
    groups(spec)?;
    initial(spec)
}

/// Checks that, if groups are used, every voter is in exactly one group and at least one voter has a non-zero weight.
fn groups(spec: &RunSpec) -> Result<(), FieldError> {
    let top = &spec.topology;
    let voter = |name: &str, field: String| match host_number(name, 's') {
        Some(n) if n <= top.voters as usize => Ok(n),
        _ => invalid(field, format!("unknown voter {name:?}; the voters are s1 to s{}", top.voters)),
    };
    let mut seen = BTreeSet::new();
    for (i, group) in top.groups.iter().enumerate() {
        let field = format!("topology.groups[{i}]");
        if group.trim().is_empty() {
            return invalid(field, "a group must have at least one member");
        }
        for name in group.split(',').map(str::trim) {
            if !seen.insert(voter(name, field.clone())?) {
                return invalid(field, format!("{name} is already in a group"));
            }
        }
    }
    if let Some(n) = (1..=top.voters as usize).find(|n| !top.groups.is_empty() && !seen.contains(n)) {
        return invalid("topology.groups", format!("s{n} is not in any group; every voter must be in one"));
    }
    for (name, _) in top.server_weights() {
        let field = format!("topology.weights.{name}");
        voter(name, field.clone())?;
        if top.groups.is_empty() {
            return invalid(field, "weights require topology.groups");
        }
    }
    if !top.groups.is_empty() && (1..=top.voters).all(|n| top.weights.get(&format!("s{n}")) == Some(&0)) {
        return invalid("topology.weights", "at least one voter must have a weight above 0");
    }
    Ok(())
}

/// Checks that the initial disks are in a state that a real ensemble could have produced.
fn initial(spec: &RunSpec) -> Result<(), FieldError> {
    for (name, disk) in &spec.topology.initial {
        let field = format!("topology.initial.{name}");
        server(spec, name, &field)?;
        if disk.snapshot.is_some() && !disk.snapshots.is_empty() {
            return invalid(format!("{field}.snapshot"), "use either `snapshot` or `snapshots`, not both");
        }
        let list = if disk.snapshot.is_some() { "snapshot" } else { "snapshots" };
        let newest = ascending(&disk.log, |i| format!("{field}.log[{i}]"))?;
        let snapshots: Vec<String> = disk.snapshots.iter().chain(&disk.snapshot).cloned().collect();
        let newest = newest.max(ascending(&snapshots, |i| match list {
            "snapshot" => format!("{field}.snapshot"),
            _ => format!("{field}.snapshots[{i}]"),
        })?);
        for (key, epoch) in [("acc", disk.acc), ("cur", disk.cur)] {
            if epoch < 0 {
                return invalid(format!("{field}.{key}"), format!("must not be negative, but is {epoch}"));
            }
        }
        if disk.cur > disk.acc || newest.epoch() > disk.acc {
            return invalid(
                format!("{field}.acc"),
                "acceptedEpoch must be at least currentEpoch and at least the epoch of the newest entry",
            );
        }
    }
    let histories = Histories::new(&spec.topology);
    let tip = histories.tip();
    for (name, zxid, history) in histories.snapshots() {
        let field = format!("topology.initial.{name}");
        if histories.is_left(name) {
            if spec.topology.read_only && !tip.starts_with(&history) {
                return invalid(
                    field,
                    "a read-only server would serve uncommitted data from this snapshot; turn off topology.read_only",
                );
            }
            continue;
        }
        if !tip.starts_with(&history) {
            let newest = tip.last().copied().unwrap_or_default();
            return invalid(
                field,
                format!("the snapshot at {zxid} is not part of the history that leads to the snapshot at {newest}"),
            );
        }
    }
    let holds = |n: usize| histories.holds(&crate::base::names::host_name(n), &tip);
    if !tip.is_empty() && !Quorum::of(&spec.topology).is_quorum(holds) {
        let holders = (0..spec.topology.voters as usize).filter(|n| holds(*n)).count();
        let newest = tip.last().copied().unwrap_or_default();
        let what = format!(
            "a snapshot may contain only committed transactions, but only {holders} of {} voters have {newest}, \
             which is not a quorum",
            spec.topology.voters
        );
        return invalid("topology.initial", what);
    }
    Ok(())
}

/// Checks that the zxids are strictly increasing and returns the last one.
fn ascending(zxids: &[String], field: impl Fn(usize) -> String) -> Result<Zxid, FieldError> {
    let mut last = Zxid::ZERO;
    for (i, text) in zxids.iter().enumerate() {
        let Some(zxid) = parse_zxid(text) else {
            return invalid(field(i), format!("invalid zxid {text:?}; expected EPOCH.COUNTER"));
        };
        if zxid <= last {
            return invalid(field(i), format!("zxid {text:?} must be greater than the previous one"));
        }
        last = zxid;
    }
    Ok(last)
}

pub(super) fn network(spec: &RunSpec) -> Result<(), FieldError> {
    dist(&spec.network.delay, "network.delay")?;
    dist(&spec.disk.write, "disk.write")?;
    dist(&spec.disk.fsync, "disk.fsync")?;
    for (i, link) in spec.network.links.iter().enumerate() {
        side(spec, &link.from, &format!("network.links[{i}].from"))?;
        side(spec, &link.to, &format!("network.links[{i}].to"))?;
        fault_options::check_distinct_hosts(spec, &link.from, &link.to, &format!("network.links[{i}].to"))?;
        dist(&link.delay, &format!("network.links[{i}].delay"))?;
    }
    Ok(())
}

fn dist(d: &Dist, field: &str) -> Result<(), FieldError> {
    match d {
        Dist::Uniform { min_us, max_us } if min_us > max_us => invalid(field, "min_us must not be greater than max_us"),
        _ => Ok(()),
    }
}

pub(super) fn host_number(name: &str, prefix: char) -> Option<usize> {
    let digits = name.strip_prefix(prefix)?;
    digits.parse().ok().filter(|n: &usize| *n > 0 && n.to_string() == digits)
}

pub(super) fn server(spec: &RunSpec, name: &str, field: &str) -> Result<(), FieldError> {
    match host_number(name, 's') {
        Some(n) if n <= spec.servers() => Ok(()),
        _ => invalid(field, format!("unknown server {name:?}; the servers are s1 to s{}", spec.servers())),
    }
}

/// Validates one side of a network fault: comma-separated host names, or `*`.
pub(super) fn side(spec: &RunSpec, text: &str, field: &str) -> Result<(), FieldError> {
    for name in text.split(',') {
        let client = host_number(name, 'c').is_some_and(|n| n <= spec.topology.clients as usize);
        let named = host_number(name, 's').is_some_and(|n| n <= spec.servers());
        if name != "*" && !client && !named {
            let (servers, clients) = (spec.servers(), spec.topology.clients);
            return invalid(field, format!("unknown host {name:?}; expected s1 to s{servers}, c1 to c{clients}, or *"));
        }
    }
    Ok(())
}

fn check_time(spec: &RunSpec, at: &At, ids: &BTreeSet<u32>, own: Option<u32>, field: &str) -> Result<(), FieldError> {
    match at {
        At::Tick { tick } if *tick < 0 => invalid(field, format!("tick {tick} is before the start of the run")),
        At::Tick { tick } if *tick >= spec.timing.max_ticks => invalid(
            field,
            format!("tick {tick} is not before the end of the run (timing.max_ticks is {})", spec.timing.max_ticks),
        ),
        At::Us { us } if us / 1000 >= (spec.timing.max_ticks * spec.timing.tick_ms) as u64 => invalid(
            field,
            format!("{us} us is not before the end of the run; use an earlier time or raise timing.max_ticks"),
        ),
        At::Effect { node, effect, n, .. } => {
            server(spec, node, field)?;
            self::effect(effect, field)?;
            if *n == 0 { invalid(field, "`n` must be at least 1, because effects are counted from 1") } else { Ok(()) }
        }
        At::After { after, .. } if !ids.contains(after) || own == Some(*after) => {
            let others: Vec<String> = ids.iter().filter(|id| own != Some(**id)).map(u32::to_string).collect();
            let others = if others.is_empty() {
                "are no other faults".into()
            } else {
                format!("are faults with the ids {}", others.join(", "))
            };
            invalid(field, format!("`after` must be the id of another fault, not {after}; there {others}"))
        }
        At::After { ticks, .. } if *ticks > spec.timing.max_ticks => invalid(
            field,
            format!(
                "a delay of {ticks} ticks goes past the end of the run (timing.max_ticks is {})",
                spec.timing.max_ticks
            ),
        ),
        At::After { ticks, .. } if *ticks < 0 => {
            invalid(field, format!("`ticks` must not be negative, but is {ticks}"))
        }
        _ => Ok(()),
    }
}

pub(super) fn effect(name: &str, field: &str) -> Result<(), FieldError> {
    if Effect::by_name(name).is_some() {
        return Ok(());
    }
    let known: Vec<&str> = Effect::names().collect();
    invalid(field, format!("unknown effect {name:?}; expected one of {}", known.join(", ")))
}

pub(super) fn generator(spec: &RunSpec, g: &Generator, field: &str) -> Result<(), FieldError> {
    if g.hold_ticks[0] < 0 || g.hold_ticks[1] < g.hold_ticks[0] {
        return invalid(format!("{field}.hold_ticks"), "invalid range; expected [min, max] with 0 <= min <= max");
    }
    if (g.kind == FaultKind::Schedule) != g.schedule.is_some() {
        return invalid(
            field,
            "the key `schedule` is required for faults of kind schedule, and not allowed for other kinds",
        );
    }
    if let Some(effect) = &g.effect {
        if !matches!(g.kind, FaultKind::PowerCut | FaultKind::Kill) {
            return invalid(format!("{field}.effect"), "only power cuts and kills can be triggered by an effect");
        }
        self::effect(effect, &format!("{field}.effect"))?;
    }
    if g.on == Target::Observers && spec.topology.observers == 0 {
        return invalid(format!("{field}.on"), "the topology has no observers");
    }
    if g.rate_per_h == 0 {
        return invalid(format!("{field}.rate_per_h"), "must be positive, but is 0");
    }
    if g.mode.is_some() && g.kind != FaultKind::Partition {
        return invalid(format!("{field}.mode"), "only partitions have a mode");
    }
    Ok(())
}

fn workload(spec: &RunSpec, ids: &BTreeSet<u32>) -> Result<(), FieldError> {
    let known: Vec<&str> = OPS.iter().copied().filter(|op| !SCHEMA_2_OPS.contains(op)).collect();
    for op in spec.workload.generate.mix.keys() {
        if !known.contains(&op.as_str()) {
            return invalid(
                format!("workload.generate.mix.{op}"),
                format!("unknown operation {op:?}; expected one of {}", known.join(", ")),
            );
        }
    }
    for (i, op) in spec.workload.explicit.iter().enumerate() {
        let field = format!("workload.explicit[{i}]");
        if op.client == 0 || op.client > spec.topology.clients {
            return invalid(
                format!("{field}.client"),
                format!("unknown client; the clients are 1 to {}", spec.topology.clients),
            );
        }
        let Some(flags) = crate::spec::workload::flags_of(&op.op) else {
            let known: Vec<&str> = crate::spec::workload::names().collect();
            return invalid(
                format!("{field}.op"),
                format!("unknown operation {:?}; expected one of {}", op.op, known.join(", ")),
            );
        };
        if let Some(flag) = op.flags.chars().find(|c| !flags.contains(*c)) {
            let what = format!("invalid flag {flag:?} for operation {:?}; the valid flags are {flags:?}", op.op);
            return invalid(format!("{field}.flags"), what);
        }
        let takes = crate::spec::workload::keys_of(&op.op);
        let given = [("path", !op.path.is_empty()), ("data", !op.data.is_empty()), ("version", op.version != -1)];
        if let Some((key, _)) = given.iter().find(|(key, is_there)| *is_there && !takes.contains(key)) {
            let known = if takes.is_empty() { "no arguments".into() } else { format!("`{}`", takes.join("`, `")) };
            return invalid(
                format!("{field}.{key}"),
                format!("not valid for operation {:?}, which takes {known}", op.op),
            );
        }
        if op.op == "attach" {
            server(spec, &op.path, &format!("{field}.path"))?;
        }
        check_time(spec, &op.at, ids, None, &format!("{field}.at"))?;
    }
    Ok(())
}
