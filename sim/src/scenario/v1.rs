//! Reads and writes schema 1 (`scenarios/schema.json`), which is frozen.
//!
//! Its sections are those of [`RunSpec`] as serde names them, and omitted keys take their values from
//! [`RunSpec::default`]. Separate structs would make serde generate its code twice, so [`KEYS`] freezes the format.

mod brief;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::validate::FieldError;
use super::{Expect, FEATURES, Problem, SCHEMA, Scenario, bounds, fault_options, strict, validate};
use crate::check::assertion::Assertion;
use crate::spec::{
    Checks, DiskSpec, ExplicitOp, Faults, Generate, Limits, Network, RunSpec, Timing, Topology, Workload,
};

/// The keys of each object whose struct has more fields than schema 1. Never add one.
const KEYS: &[(&str, &str)] = &[
    (
        "topology",
        "voters observers clients attachable read_only local_sessions local_forever enforce_quota plain_types \
         super_digest enforced_auth sasl quorum_logins impostor forgetful_observers observer_masters reconfig \
         next_files groups weights initial",
    ),
    ("disk", "sector write fsync budget"),
    (
        "limits",
        "log_size prealloc purge_ticks retain chunk snapshot_log_permille snapshot_pace snap_chunk max_snap_syncs \
         max_diff_syncs diff_log_permille window_bytes learner_queue client_output outstanding max_connections \
         connections_of_address requests request_wait_ms drop_late connect_tokens connect_fill_ms connect_freeze_ms",
    ),
    ("faults", "swarm hostile generate explicit"),
    ("faults.explicit[]", "id at do node from to hold_ms value effect schedule"),
    ("workload.explicit[]", "client at op path data flags version"),
    ("checks", "safety liveness core skip twice operator"),
];

/// The JSON structure of a scenario file.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    schema: String,
    name: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    note: String,
    #[serde(default, with = "crate::spec::hex")]
    seed: u64,
    #[serde(default)]
    build: Build,
    #[serde(default)]
    topology: Topology,
    #[serde(default)]
    timing: Timing,
    #[serde(default)]
    network: Network,
    #[serde(default)]
    disk: DiskSpec,
    #[serde(default)]
    limits: Limits,
    #[serde(default)]
    faults: Faults,
    #[serde(default)]
    workload: Workload,
    #[serde(default)]
    checks: Checks,
    expect: Expect,
    /// Lets editors find `schema.json`. The value does not affect the run.
    #[serde(rename = "$schema", default, skip_serializing)]
    _editors: IgnoredAny,
}

/// The build that wrote a scenario file.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Build {
    #[serde(skip_serializing_if = "String::is_empty")]
    version: String,
    /// Informational only: the simulator neither uses nor writes this field.
    #[serde(skip_serializing_if = "String::is_empty")]
    commit: String,
    #[serde(with = "crate::spec::hex", skip_serializing_if = "is_unknown")]
    binary: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    features: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mutant: Option<String>,
}

#[allow(clippy::trivially_copy_pass_by_ref)]
const fn is_unknown(binary: &u64) -> bool {
    *binary == 0
}

impl From<File> for Scenario {
    fn from(f: File) -> Self {
        let spec = RunSpec {
            seed: f.seed,
            mutant: f.build.mutant,
            topology: f.topology,
            timing: f.timing,
            network: f.network,
            disk: f.disk,
            limits: f.limits,
            faults: f.faults,
            workload: f.workload,
            checks: f.checks,
        };
        let (version, binary) = (f.build.version, f.build.binary);
        Self { name: f.name, note: f.note, version, binary, spec, expect: f.expect }
    }
}

impl From<&Scenario> for File {
    fn from(scenario: &Scenario) -> Self {
        let spec = scenario.spec.clone();
        let features = if spec.mutant.is_some() { vec!["mutants".to_string()] } else { Vec::new() };
        Self {
            schema: SCHEMA.into(),
            name: scenario.name.clone(),
            note: scenario.note.clone(),
            seed: spec.seed,
            build: Build {
                version: scenario.version.clone(),
                commit: String::new(),
                binary: scenario.binary,
                features,
                mutant: spec.mutant,
            },
            topology: spec.topology,
            timing: spec.timing,
            network: spec.network,
            disk: spec.disk,
            limits: spec.limits,
            faults: spec.faults,
            workload: spec.workload,
            checks: spec.checks,
            expect: scenario.expect.clone(),
            _editors: IgnoredAny,
        }
    }
}

/// Returns an error for the first key that is not in [`KEYS`].
fn check_keys(file: &Value) -> Result<(), FieldError> {
    KEYS.iter().try_for_each(|(place, keys)| {
        bounds::each(file, &place.split('.').collect::<Vec<_>>(), String::new(), &mut |object, path| {
            let mut written = object.as_object().into_iter().flatten().map(|(key, _)| key);
            let Some(key) = written.find(|key| !keys.split(' ').any(|known| known == *key)) else { return Ok(()) };
            let (key, known) = (key.escape_debug(), keys.replace(' ', "`, `"));
            Err((format!("{path}.{key}"), format!("unknown field `{key}`, expected one of `{known}`")))
        })
    })
}

/// Reads a file of schema 1.
pub(super) fn parse(file: &str, text: &str) -> Result<Scenario, Problem> {
    let unreadable = |e: serde_json::Error| Problem::unreadable(file, text, &e);
    let problem = |(field, what): (String, String)| Problem::at(file, text, field, what);
    let value: Value = serde_json::from_str(text).map_err(unreadable)?;
    if let Some((byte, field)) = strict::duplicate_keys(text, 1).pop() {
        return Err(Problem::byte(file, text, byte, field, "duplicate key".into()));
    }
    strict::version(&value).map_err(problem)?;
    strict::check_times(&value).map_err(problem)?;
    bounds::check(&value).map_err(problem)?;
    check_keys(&value).map_err(problem)?;
    let parsed: File = serde_json::from_str(text).map_err(unreadable)?;
    if let Some(i) = parsed.build.features.iter().position(|name| !FEATURES.contains(&name.as_str())) {
        let what =
            format!("unknown build feature {:?}; the only supported feature is mutants", parsed.build.features[i]);
        return Err(problem((format!("build.features[{i}]"), what)));
    }
    let scenario = Scenario::from(parsed);
    validate::validate(&scenario).map_err(problem)?;
    strict::check_cycles(&scenario).map_err(problem)?;
    fault_options::check_fault_period(&scenario.spec).map_err(problem)?;
    Ok(scenario)
}

/// Returns the file of a scenario, or `None` if schema 1 cannot express one of its keys or values.
fn expressed(scenario: &Scenario) -> Option<File> {
    let RunSpec { faults, workload, .. } = &scenario.spec;
    let has_newer_value = scenario.expect.needs_schema_2()
        || scenario.spec.generator() > 1
        || workload.generate.ops == Generate::UNTIL_HEALED
        || faults.explicit.iter().any(|fault| fault.kind.is_step() || fault.needs_resolving())
        || workload.explicit.iter().any(|op| op.op == ExplicitOp::CONNECT || Assertion::of(op).is_some());
    // A field that schema 1 lacks is serialised only if it differs from its default.
    (!has_newer_value).then(|| File::from(scenario)).filter(|file| check_keys(&json!(file)).is_ok())
}

/// Returns the text of a scenario with all default values written out, if schema 1 can express it.
pub(super) fn text(scenario: &Scenario) -> Option<String> {
    Some(serde_json::to_string_pretty(&expressed(scenario)?).ok()? + "\n")
}

/// Like [`text`], but with only the values that differ from the defaults.
pub(super) fn brief_text(scenario: &Scenario) -> Option<String> {
    let defaults = Scenario {
        name: String::new(),
        note: String::new(),
        version: String::new(),
        binary: 0,
        spec: RunSpec::default(),
        expect: Expect::default(),
    };
    Some(brief::text(&json!(expressed(scenario)?), &json!(File::from(&defaults))))
}
