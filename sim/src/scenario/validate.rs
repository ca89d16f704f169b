//! Checks the rules that involve several keys of a scenario. The reader has checked each value by itself.

use std::collections::BTreeSet;

use quorate_core::ids::Zxid;

use super::Scenario;
use crate::base::names::{hosts, server};
use crate::spec::initial::{Histories, parse_zxid};
use crate::spec::quorum::Quorum;
use crate::spec::{Dist, FaultKind, Generator, RunSpec, Target};

/// The path of an invalid field and the error message.
pub(super) type FieldError = (String, String);

/// Verdicts that a run can end with.
pub(super) const VERDICTS: &[&str] = &["pass", "violation", "liveness-failure", "inconclusive", "panic"];

pub(super) fn invalid<T>(field: impl Into<String>, what: impl Into<String>) -> Result<T, FieldError> {
    Err((field.into(), what.into()))
}

/// Checks the name, the planted bugs and the expectations.
pub(super) fn heading(scenario: &Scenario) -> Result<(), FieldError> {
    let spec = &scenario.spec;
    if scenario.name.is_empty() {
        return invalid("name", "the name must not be empty");
    }
    for (id, broken) in &scenario.expect.mutants {
        let field = format!("expect.mutants.{id}");
        if spec.mutant.is_some() {
            return invalid(field, "cannot be combined with build.mutant, which already plants a bug");
        }
        if broken.is_empty() {
            return invalid(field, "list at least one invariant that the planted bug violates");
        }
    }
    match &scenario.expect.trace_hash {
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

pub(super) fn topology(spec: &RunSpec) -> Result<(), FieldError> {
    if spec.servers() > 10_000 {
        return invalid("topology", "too many servers; the maximum is 10000");
    }
    groups(spec)?;
    initial(spec)
}

/// Checks that, if groups are used, every voter is in exactly one group and at least one voter has a non-zero weight.
fn groups(spec: &RunSpec) -> Result<(), FieldError> {
    let top = &spec.topology;
    let voter = |name: &str, field: String| match server(name) {
        Some(n) if n < top.voters as usize => Ok(n + 1),
        _ => invalid(field, format!("unknown voter {name:?}; the voters are s1 to s{}", top.voters)),
    };
    let mut seen = BTreeSet::new();
    for (i, group) in top.groups.iter().enumerate() {
        let field = format!("topology.groups[{i}]");
        for name in group.split(',').map(str::trim) {
            if !seen.insert(voter(name, field.clone())?) {
                return invalid(field, format!("{name} is already in a group"));
            }
        }
    }
    if let Some(n) = (1..=top.voters as usize).find(|n| !top.groups.is_empty() && !seen.contains(n)) {
        return invalid("topology.groups", format!("s{n} is not in any group; every voter must be in one"));
    }
    for name in top.weights.keys() {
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
        let newest = ascending(&disk.log, |i| format!("{field}.log[{i}]"))?;
        let newest = newest.max(ascending(&disk.snapshots, |i| format!("{field}.snapshots[{i}]"))?);
        if disk.cur > disk.acc || newest.epoch() > disk.acc {
            return invalid(
                format!("{field}.accepted_epoch"),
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
        let (servers, all) = (spec.servers(), spec.servers() + spec.topology.clients as usize);
        let [from, to] = [&link.from, &link.to].map(|names| hosts(names, servers, all));
        if from == to && to.iter().filter(|is_named| **is_named).count() == 1 {
            let what = format!("{:?} is the same host as `from`; a host has no network link to itself", link.to);
            return invalid(format!("network.links[{i}].to"), what);
        }
        dist(&link.delay, &format!("network.links[{i}].delay"))?;
    }
    Ok(())
}

fn dist(d: &Dist, field: &str) -> Result<(), FieldError> {
    match d {
        Dist::Uniform { min_us, max_us } if min_us > max_us => invalid(field, "min must not be greater than max"),
        _ => Ok(()),
    }
}

pub(super) fn generator(spec: &RunSpec, g: &Generator, field: &str) -> Result<(), FieldError> {
    if (g.kind == FaultKind::Schedule) != g.schedule.is_some() {
        return invalid(
            field,
            "the key `schedule` is required for faults of kind schedule, and not allowed for other kinds",
        );
    }
    if g.effect.is_some() && !matches!(g.kind, FaultKind::PowerCut | FaultKind::Kill) {
        return invalid(format!("{field}.effect"), "only crashes and kills can be triggered by an effect");
    }
    if g.on == Target::Observers && spec.topology.observers == 0 {
        return invalid(format!("{field}.on"), "the topology has no observers");
    }
    if g.mode.is_some() && g.kind != FaultKind::Partition {
        return invalid(format!("{field}.mode"), "only partitions have a mode");
    }
    Ok(())
}
