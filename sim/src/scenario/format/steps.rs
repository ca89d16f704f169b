//! Builds the lists of faults and operations, and checks their ids and times.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::duration::format;
use super::faults::KeyError;
use super::read::{Context, Reader};
use super::{MAX_FAULTS, MAX_ITEMS, faults, operations, repeat};
use crate::check::assertion::Assertion;
use crate::scenario::bounds::limit;
use crate::scenario::{Expect, ExpectedAnswer};
use crate::spec::{At, FaultSpec, RunSpec};

/// The shortest default duration in µs.
const MIN_DURATION_US: u64 = 10_000_000;
/// The time in µs for which a run continues by default after its last step.
const SETTLE_US: u64 = 5_000_000;
/// The default limit in ticks for the recovery after the fault period.
const RECOVERY_TICKS: i64 = 3000;

/// The most bytes that repeats and sizes may add to the operations.
const MAX_EXPANDED_BYTES: usize = 256 << 20;

/// The earliest time in µs of each fault, by id, and whether it is exact. A fault in a cycle has no time.
pub(in crate::scenario) struct Times {
    faults: BTreeMap<u32, (u64, bool)>,
    tick_us: u64,
}

impl Times {
    pub(in crate::scenario) fn new(spec: &RunSpec) -> Self {
        let mut times = Self { faults: BTreeMap::new(), tick_us: spec.timing.tick_ms.unsigned_abs() * 1000 };
        let mut waiting: BTreeMap<u32, Vec<&FaultSpec>> = BTreeMap::new();
        let mut ready = Vec::new();
        for fault in &spec.faults.explicit {
            match fault.at {
                At::After { after, .. } => waiting.entry(after).or_default().push(fault),
                _ => ready.push(fault),
            }
        }
        while let Some(fault) = ready.pop() {
            times.faults.extend(times.earliest(&fault.at).map(|time| (fault.id, time)));
            ready.extend(waiting.remove(&fault.id).unwrap_or_default());
        }
        times
    }

    /// Returns the earliest time in µs for `at`, and whether it is exact.
    pub(in crate::scenario) fn earliest(&self, at: &At) -> Option<(u64, bool)> {
        let of_ticks = |ticks: &i64| ticks.unsigned_abs().saturating_mul(self.tick_us);
        Some(match at {
            At::Tick { tick } => (of_ticks(tick), true),
            At::Us { us } => (*us, true),
            At::Effect { .. } | At::Request { .. } => (0, false),
            At::After { after, ticks } => {
                let (us, exact) = self.faults.get(after)?;
                (us.saturating_add(of_ticks(ticks)), *exact)
            }
        })
    }
}

/// Returns the default limit for the whole run.
pub(super) fn default_max_ticks(fault_ticks: i64) -> i64 {
    fault_ticks.saturating_add(RECOVERY_TICKS).max(RunSpec::default().timing.max_ticks).min(limit("max_ticks"))
}

/// Returns the valid entries of a list, each with its index.
fn valid(list: &Value) -> impl Iterator<Item = (usize, &Value)> {
    list.as_array().into_iter().flatten().enumerate().filter(|(_, step)| !step.is_null())
}

/// A valid entry: its field, the time of its last step, and that step's duration in µs.
type Timed = (String, At, u64);

/// Adds the steps of a lowered file to `spec`, and their expected answers to `expect`.
pub(super) fn lower(file: &Value, spec: &mut RunSpec, expect: &mut Expect, reader: &mut Reader) {
    let mut ids = BTreeSet::new();
    for (i, id) in valid(&file["faults"]).filter_map(|(i, step)| Some((i, step["id"].as_u64()? as u32))) {
        if !ids.insert(id) {
            reader.reject(&format!("faults[{i}].id"), format!("an earlier fault has the id {id} too"));
        }
    }
    let last_id = ids.last().copied().unwrap_or(0).max(file["faults"].as_array().map_or(0, Vec::len) as u32);
    let mut lists = Lists { spec, expect, context: reader.context, ids: &ids, last_id, bytes: 0 };
    let mut timed: Vec<Timed> = Vec::new();
    for list in ["faults", "operations"] {
        for (i, entry) in valid(&file[list]) {
            let field = format!("{list}[{i}]");
            match if list == "faults" { lists.add_faults(i, entry) } else { lists.add_operations(entry) } {
                Ok(last) => timed.extend(last.map(|(at, lasts)| (field, at, lasts))),
                Err((key, what)) => reader.reject(&format!("{field}.{key}"), what),
            }
        }
    }
    check_times(file, spec, &timed, &ids, reader);
}

/// The lists of a run while they are being built. Adding an entry returns the time and duration of its last step.
struct Lists<'a> {
    spec: &'a mut RunSpec,
    expect: &'a mut Expect,
    context: Context,
    /// The ids that the file gives.
    ids: &'a BTreeSet<u32>,
    /// The ids above this one are free.
    last_id: u32,
    /// The bytes that repeats and sizes have added to the operations.
    bytes: usize,
}

impl Lists<'_> {
    fn require_clients(&self) -> Result<(), KeyError> {
        if self.spec.topology.clients > 0 {
            Ok(())
        } else {
            Err(("", "there are no clients; raise topology.clients".into()))
        }
    }

    fn add_faults(&mut self, index: usize, entry: &Value) -> Result<Option<(At, u64)>, KeyError> {
        if self.spec.faults.explicit.len() + repeat::count(entry, self.context) > MAX_FAULTS {
            return Err(("repeat", format!("with their repeats, there may be at most {MAX_FAULTS} faults")));
        }
        let position = Some(index as u32 + 1).filter(|position| !self.ids.contains(position));
        // Only the first of the repeats has the entry's id, so a step that follows the entry runs once.
        let mut id = entry["id"].as_u64().map(|id| id as u32).or(position);
        for step in repeat::expand(entry, self.context)? {
            let spare = self.last_id.saturating_add(self.spec.faults.explicit.len() as u32 + 1);
            let fault = faults::lower(&step, id.take().unwrap_or(spare))?;
            if fault.kind.is_on_clients() {
                self.require_clients()?;
            }
            self.spec.faults.explicit.push(fault);
        }
        let last = self.spec.faults.explicit.last();
        Ok(last.map(|fault| (fault.at.clone(), fault.hold_ms.unwrap_or(0).unsigned_abs() * 1000)))
    }

    fn add_operations(&mut self, entry: &Value) -> Result<Option<(At, u64)>, KeyError> {
        let (count, size) = (repeat::count(entry, self.context), entry["size"].as_u64().unwrap_or(0) as usize);
        if self.spec.workload.explicit.len().saturating_add(count) > MAX_ITEMS {
            return Err(("", format!("with their repeats and clients, there may be at most {MAX_ITEMS} operations")));
        }
        let bytes = self.bytes + size * count + if count > 1 { entry.to_string().len() * count } else { 0 };
        if bytes > MAX_EXPANDED_BYTES {
            let limit = MAX_EXPANDED_BYTES >> 20;
            return Err(("", format!("with their repeats, clients and sizes, the operations exceed {limit} MiB")));
        }
        self.bytes = bytes;
        for step in repeat::expand(entry, self.context)? {
            let op = operations::lower(&step)?;
            self.require_clients()?;
            let answer = match Assertion::of(&op) {
                Some(assertion) => Some(ExpectedAnswer { result: vec![assertion.to_string()], ..Default::default() }),
                None => expected_answer(&step["expect"])?,
            };
            self.expect.answers.extend(answer.map(|answer| (self.spec.workload.explicit.len(), answer)));
            self.spec.workload.explicit.push(op);
        }
        Ok(self.spec.workload.explicit.last().map(|op| (op.at.clone(), 0)))
    }
}

fn expected_answer(expect: &Value) -> Result<Option<ExpectedAnswer>, KeyError> {
    let Ok(answer) = serde_json::from_value::<ExpectedAnswer>(expect.clone()) else { return Ok(None) };
    let has_details = answer != ExpectedAnswer { result: answer.result.clone(), ..Default::default() };
    if has_details && !answer.result.is_empty() && !answer.result.iter().any(|result| result == "ok") {
        return Err(("expect", r#"only an answer with the result "ok" has details"#.into()));
    }
    if expect["result"].as_array().is_some_and(Vec::is_empty) {
        return Err(("expect", "the list is empty; name at least one result".into()));
    }
    Ok(Some(answer))
}

/// Sets the length of the run, and rejects steps that would never run.
fn check_times(file: &Value, spec: &mut RunSpec, steps: &[Timed], ids: &BTreeSet<u32>, reader: &mut Reader) {
    let times = Times::new(spec);
    let ends = steps.iter().filter_map(|(_, at, lasts)| Some(times.earliest(at)?.0.saturating_add(*lasts)));
    let default_us = ends.max().unwrap_or(0).saturating_add(SETTLE_US).max(MIN_DURATION_US);
    let default_ticks = default_us.div_ceil(times.tick_us).min(limit("fault_ticks") as u64) as i64;
    let fault_ticks = file["duration"].as_i64().unwrap_or(default_ticks);
    let max_ticks = file["timing"]["max_ticks"].as_i64().unwrap_or_else(|| default_max_ticks(fault_ticks));
    spec.timing.fault_ticks = fault_ticks.min(max_ticks);
    spec.timing.max_ticks = max_ticks;
    let [duration_us, max_us] = [fault_ticks, max_ticks].map(|ticks| ticks.unsigned_abs() * times.tick_us);
    if fault_ticks > max_ticks {
        reader.reject("timing.max_duration", format!("must be at least the duration, {}", format(duration_us.into())));
    }
    // A fault that is invalid may be the one that another step waits for.
    let all_faults_known = reader.is_clean("faults");
    for (field, at, _) in steps {
        let what = match (at, times.earliest(at)) {
            (At::After { after, .. }, _) if !ids.contains(after) && all_faults_known => {
                format!(r#"no fault has the id {after}; add "id": {after} to the fault that this step follows"#)
            }
            (_, None) if all_faults_known => "this step waits for faults that wait for each other".into(),
            (_, Some((us, _))) if us > duration_us && field.starts_with("faults") => {
                let (at, end) = (format(us.into()), format(duration_us.into()));
                format!(r#"{at} is after the end of the scenario at {end}; raise "duration""#)
            }
            (_, Some((us, _))) if us >= max_us => {
                let (at, end) = (format(us.into()), format(max_us.into()));
                format!("{at} is not before the end of the run at {end}; raise timing.max_duration")
            }
            _ => continue,
        };
        reader.reject(&format!("{field}.at"), what);
    }
}

/// Returns the lowered lists of faults and of operations, which the writer turns into text.
pub(super) fn raise(spec: &RunSpec, expect: &Expect) -> [Vec<Value>; 2] {
    let (listed, ops) = (&spec.faults.explicit, &spec.workload.explicit);
    let times = listed.iter().map(|fault| &fault.at).chain(ops.iter().map(|op| &op.at));
    let followed: BTreeSet<u32> =
        times.filter_map(|at| if let At::After { after, .. } = at { Some(*after) } else { None }).collect();
    // Ids seed some random choices, so they can be left out only if they are the ones that the reader would assign.
    let by_position = listed.iter().zip(1..).all(|(fault, position)| fault.id == position);
    let fault = |fault: &FaultSpec| {
        let mut step = faults::raise(fault);
        if by_position && !followed.contains(&fault.id) {
            step["id"] = Value::Null;
        }
        step
    };
    let operation = |(i, op)| {
        let mut step = operations::raise(op);
        if let Some(answer) = expect.answers.get(&i) {
            step["expect"] = serde_json::json!(answer);
        }
        step
    };
    [listed.iter().map(fault).collect(), ops.iter().enumerate().map(operation).collect()]
}
