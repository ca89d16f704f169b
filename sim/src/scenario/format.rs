//! Reads and writes the format of scenario files (docs/scenarios.md).
//!
//! [`FILE`] describes the format once. The reader checks a file against it and lowers it to a [`RunSpec`], the writer
//! does the reverse, and the JSON Schema is generated from it.

mod comments;
mod duration;
mod expect;
mod faults;
mod json_schema;
mod keeper;
mod named;
mod operations;
mod read;
mod repeat;
mod settings;
mod shape;
mod steps;
mod suggest;
mod write;

use std::sync::LazyLock;

use quorate_core::config::Fairness;
use serde_json::{Value, json};

pub(super) use comments::blank;
pub(super) use duration::format as format_duration;
pub(super) use faults::{name_of as fault_name, unused_keys};
pub(super) use operations::name_of as operation_name;
pub(super) use read::shown;
pub(super) use shape::MAX_ITEMS;
pub(super) use steps::Times;

use super::bounds::limit;
use super::{FEATURES, Problem, Problems, SCHEMA, Scenario, duplicates, validate};
use crate::scenario::json_position::{self, Step, offset_of};
use crate::spec::{FaultSpec, Generate, RunSpec};
use read::{Context, Reader};
use shape::{COMMENT, Key, Shape, Unit, key};
use write::Writer;

/// The maximum number of faults, with their repeats.
const MAX_FAULTS: usize = 10_000;
/// The maximum number of errors that are listed for one file.
const MAX_ERRORS: usize = 100;
/// The sections that hold settings of the [`RunSpec`] section with the same name.
const SECTIONS: [&str; 6] = ["topology", "timing", "network", "disk", "limits", "checks"];
/// The keys that say nothing about the run. A file with only these is the run of its seed.
const BESIDE_THE_RUN: [&str; 8] = ["$schema", "schema", "name", "note", COMMENT, "seed", "build", "expect"];

/// The fields of [`RunSpec`] and of schema 1 that have another name in a file.
const RENAMED: &[(&str, &str)] = &[
    ("faults.explicit", "faults"),
    ("faults.generate", "random_faults.generate"),
    ("workload.explicit", "operations"),
    ("topology.voters", "topology.servers"),
    ("timing.tick_ms", "timing.tick"),
    ("timing.session_ms", "timing.session_timeout"),
    ("timing.fault_ticks", "duration"),
    (".acc", ".accepted_epoch"),
];

/// The keys of a file.
static FILE: LazyLock<Vec<Key>> = LazyLock::new(|| {
    let build = vec![
        key("version", Shape::Text, "The version of Quorate that wrote the file."),
        key("commit", Shape::Text, "Its commit, for information."),
        key("binary", Shape::Seed, "The hash of the binary that wrote the file."),
        key(
            "features",
            Shape::words("feature", FEATURES.iter().copied()).list(),
            "The build features that are needed.",
        ),
        key("mutant", expect::planted_bug(), "A planted bug to enable in every server."),
    ];
    let duration = Shape::Duration(Unit::Ticks, 0, limit("fault_ticks"));
    vec![
        key("$schema", Shape::Text, "Where an editor finds the JSON Schema. Quorate ignores it."),
        key("schema", Shape::words("schema", [SCHEMA]), "The version of the format."),
        key("name", Shape::Text, "The name in reports; the file's name by default."),
        key("note", Shape::Text, "What the scenario shows."),
        key("seed", Shape::Seed, "Determines delays and every other random choice."),
        key("build", Shape::Object(build), "The build that wrote the file."),
        key("duration", duration, "When everything is healed; by default 5s after the last step, and at least 10s."),
        key("topology", settings::topology(), "The servers and clients, and the features that are enabled."),
        key("timing", settings::timing(), "Timeouts and intervals."),
        key("network", settings::network(), "The network without faults."),
        key("disk", settings::disk(), "The disks without faults."),
        key("limits", settings::limits(), "The servers' size limits and throttles."),
        key("settings", named::settings(), "Further settings of all servers."),
        key("knobs", named::knobs(), "Legal but poor choices that the servers make on purpose."),
        key("random_faults", settings::random_faults(), "Faults that the seed chooses; none by default."),
        key("faults", Shape::List(Box::new(faults::shape()), MAX_FAULTS), "The faults, each with its time."),
        key("workload", settings::workload(), "Generated operations; on by default if there are no `operations`."),
        key("operations", operations::shape().list(), "Client operations, each with its time."),
        key("checks", settings::checks(), "What the simulator checks by itself."),
        key("expect", expect::shape(), "What must be true at the end."),
    ]
});

/// Returns the name in a file of a field of [`RunSpec`].
pub(super) fn rename(field: &str) -> String {
    let is_whole = |old: &&(&str, &str)| {
        field.split_once(old.0).is_some_and(|(_, rest)| rest.is_empty() || rest.starts_with(['.', '[']))
    };
    RENAMED.iter().find(is_whole).map_or_else(|| field.to_owned(), |(old, new)| field.replacen(old, new, 1))
}

/// The reverse of [`rename`], for the sections and their keys.
fn name_in_schema_1(field: &str) -> String {
    let renamed = |(old, new): &(&str, &str)| Some(format!("{old}{}", field.strip_prefix(new)?));
    RENAMED.iter().find_map(renamed).unwrap_or_else(|| field.replacen("workload.", "workload.generate.", 1))
}

/// Returns whether a file is the run of its seed.
pub(super) fn is_seed_only(file: &Value) -> bool {
    file.get("seed").is_some()
        && file.as_object().into_iter().flatten().all(|(key, _)| BESIDE_THE_RUN.contains(&&**key))
}

/// Says where a word belongs that is not valid where it was found.
fn elsewhere(word: &str) -> Option<String> {
    let has_key =
        |section: &&Key| matches!(&section.shape, Shape::Object(keys) if keys.iter().any(|key| key.name == word));
    Some(match FILE.iter().find(has_key) {
        _ if faults::is_fault(word) => r#"it is a fault, which belongs in "faults""#.into(),
        _ if operations::is_operation(word) => r#"it is a client operation, which belongs in "operations""#.into(),
        Some(section) => format!("it belongs in {:?}", section.name),
        None if FILE.iter().any(|key| key.name == word) => "it belongs at the top level of the file".into(),
        None if word == "fault_ticks" => r#"did you mean "duration", at the top level of the file?"#.into(),
        None => return None,
    })
}

/// Reads the settings that the other values of a file depend on.
fn context(file: &Value) -> Context {
    let defaults = settings::defaults();
    let count = |name: &str, default: u32, min: u64| match file["topology"].get(name) {
        Some(value) => read::integer(value).and_then(|n| u32::try_from(n).ok()).map(u64::from).filter(|n| *n >= min),
        // A key that is misspelled or misplaced may hold the count.
        None if file.get(name).is_some() => None,
        None => {
            let mut keys = file["topology"].as_object().into_iter().flatten();
            keys.all(|(key, _)| {
                suggest::closest(key, [name].into_iter()).is_none() || key == "observers" || key == "servers"
            })
            .then_some(default.into())
        }
    };
    let observers = count("observers", defaults.topology.observers, 0);
    let tick = file["timing"]["tick"].as_str().and_then(|text| duration::parse(text, 0).ok());
    let tick_ms = tick.and_then(|tick| i64::try_from(tick.us / 1000).ok());
    Context {
        tick_ms: tick_ms.filter(|ms| (1..=limit("tick_ms")).contains(ms)).unwrap_or(defaults.timing.tick_ms),
        servers: count("servers", defaults.topology.voters, 1).zip(observers).map(|(voters, others)| voters + others),
        clients: count("clients", defaults.topology.clients, 0),
        observers,
    }
}

/// Returns the lowered form of a run's settings: what the reader produces, and what the writer starts from.
fn sections(spec: &RunSpec) -> Value {
    let mut file = json!({
        "seed": spec.seed,
        "topology": spec.topology,
        "timing": spec.timing,
        "network": spec.network,
        "disk": spec.disk,
        "limits": spec.limits,
        "checks": spec.checks,
        "workload": spec.workload.generate,
        "random_faults": {
            "swarm": spec.faults.swarm,
            "hostile": spec.faults.hostile && spec.faults.swarm,
            "generate": spec.faults.generate,
            "restart_after_healing": spec.faults.restart_after_healing,
            "client_quirks": spec.faults.client_quirks,
        },
        "expect": {"verdict": "pass"},
    });
    file["limits"]["failover_hold_ms"] = spec.limits.failover_hold_ms.into();
    file["workload"]["unfinished"] = spec.workload.unfinished.into();
    file["checks"]["beyond_fault_model"] = spec.checks.beyond_fault_model.into();
    named::raise(&spec.settings, &mut file);
    file
}

/// Builds a run's settings from a lowered file. A section with errors keeps its defaults.
fn lower_settings(file: &Value, reader: &Reader) -> Result<RunSpec, serde_json::Error> {
    let mut all = sections(&settings::defaults());
    for name in SECTIONS.into_iter().chain(["workload", "random_faults"]).filter(|name| reader.is_clean(name)) {
        for (key, value) in file[name].as_object().into_iter().flatten() {
            all[name][key] = value.clone();
        }
    }
    let unfinished = all["workload"].as_object_mut().and_then(|keys| keys.remove("unfinished"));
    let mut run: Value = SECTIONS.into_iter().map(|name| (name, all[name].take())).collect();
    run["workload"] = json!({"generate": all["workload"], "unfinished": unfinished});
    run["faults"] = all["random_faults"].take();
    // The upgrade deserialises text too, and a second kind of deserialiser would double the code that serde generates.
    let mut spec: RunSpec = serde_json::from_str(&run.to_string())?;
    spec.timing.tick_ms = reader.context.tick_ms;
    if file["operations"].get(0).is_some() && file.get("workload").is_none() {
        spec.workload.generate.ops = 0;
    }
    Ok(spec)
}

/// Applies the rules that involve several settings.
fn check_settings(scenario: &Scenario, mix: &Value, reader: &mut Reader) {
    let spec = &scenario.spec;
    let mut results = Vec::new();
    if reader.is_clean("expect") {
        results.push(validate::heading(scenario));
    }
    if reader.is_clean("topology") {
        results.extend([validate::topology(spec), validate::network(spec)]);
        let generators = spec.faults.generate.iter().enumerate();
        results.extend(generators.map(|(i, g)| validate::generator(spec, g, &format!("random_faults.generate[{i}]"))));
    }
    for (field, what) in results.into_iter().filter_map(Result::err) {
        reader.reject(&field, what);
    }
    let top = &spec.topology;
    let kinds = [("keeper", top.keeper_clients), ("xid64", top.xid64_clients), ("greedy", top.greedy_clients)];
    for (kind, _) in kinds.into_iter().filter(|(_, count)| *count > top.clients) {
        reader.reject(&format!("topology.{kind}_clients"), format!("there are only {} clients", top.clients));
    }
    if top.scaling.iter().any(|size| *size > top.voters) {
        reader.reject("topology.scaling", format!("there are only {} servers", top.voters));
    } else if !spec.joins() && top.scaling.iter().skip(1).any(|size| *size == 1) {
        reader.reject("topology.scaling", "only the first size can be 1");
    } else if !top.scaling.is_empty() && (top.observers > 0 || !top.groups.is_empty()) {
        reader.reject("topology.scaling", r#"cannot be combined with "observers" or "groups""#);
    } else if top.reconfig && !top.scaling.is_empty() && !spec.joins() {
        reader.reject("topology.scaling", r#"with "reconfig", needs at most 15 servers"#);
    }
    if spec.settings.operator_steps.is_some() && !spec.suits_operator(5) {
        let needs = r#"needs five servers, a client, "reconfig" and "super_digest", and no other change of members"#;
        reader.reject("settings.operator_steps", needs);
    }
    if spec.settings.operator_mishaps.is_some() {
        let has_faults = spec.faults.swarm || !spec.faults.generate.is_empty() || !spec.faults.explicit.is_empty();
        if !spec.suits_operator(8) || has_faults || spec.workload.generate.ops > 0 {
            let needs = r#"needs eight servers, a client, "reconfig" and "super_digest", and no faults or workload"#;
            reader.reject("settings.operator_mishaps", needs);
        }
    }
    if spec.settings.episodes == Some(true) && !spec.settings.is_production() {
        reader.reject("settings.episodes", r#"needs the setting "production""#);
    }
    if spec.settings.idle_clients > Some(top.clients.into()) {
        reader.reject("settings.idle_clients", format!("there are only {} clients", top.clients));
    }
    if top.forced_members && !top.reconfig {
        reader.reject("topology.forced_members", r#"needs "reconfig": true"#);
    }
    let mut limits = Fairness::default().rate_limits;
    for (i, text) in spec.limits.rate_limits.iter().enumerate() {
        match text.parse() {
            Ok(limit) => limits.push(limit),
            Err(expected) => reader.reject(&format!("limits.rate_limits[{i}]"), expected),
        }
    }
    if spec.faults.hostile && !spec.faults.swarm {
        reader.reject("random_faults.hostile", r#"has no effect without "swarm": true"#);
    }
    if mix.as_object().is_some_and(|weights| weights.values().all(|weight| *weight == 0)) {
        reader.reject(
            "workload.mix",
            r#"no operation has a weight above 0; for no generated operations, write "workload": false"#,
        );
    }
}

/// Reads an upgraded file. `plain` is its stored text without comments, which `is_converted` from schema 1 or not.
pub(super) fn parse(name: &str, plain: &str, value: &Value, is_converted: bool) -> Result<Scenario, Problems> {
    let mut reader = Reader::new(context(value), elsewhere);
    let file = reader.file(&FILE, value);
    if let Some(error) = reader.errors.iter_mut().find(|error| error.path == [Step::Key("faults".into())])
        && value["faults"].is_object()
    {
        error.what +=
            r#"; random faults are in "random_faults", and `quorate sim convert` converts a file of schema 1"#;
    }
    let mut expect = expect::lower(&file["expect"], &mut reader);
    let seed = file["seed"].as_u64().unwrap_or(0);
    let mut spec = if is_seed_only(value) {
        RunSpec::from_seed(seed)
    } else {
        let mut spec = lower_settings(&file, &reader).unwrap_or_else(|e| {
            reader.reject("", e.to_string());
            settings::defaults()
        });
        spec.settings = named::lower(&file);
        steps::lower(&file, &mut spec, &mut expect, &mut reader);
        RunSpec { seed, ..spec }
    };
    let text = |value: &Value| value.as_str().map(String::from);
    spec.mutant = text(&file["build"]["mutant"]);
    spec.checks.znodes = expect.znodes.keys().cloned().collect();
    let stem = std::path::Path::new(name).file_stem().map(|stem| stem.to_string_lossy().into_owned());
    let scenario = Scenario {
        name: text(&file["name"]).or(stem).unwrap_or_else(|| "scenario".into()),
        note: text(&file["note"]).unwrap_or_default(),
        version: text(&file["build"]["version"]).unwrap_or_default(),
        binary: file["build"]["binary"].as_u64().unwrap_or(0),
        spec,
        expect,
    };
    check_settings(&scenario, &value["workload"]["mix"], &mut reader);
    let problems = problems(name, plain, &reader, is_converted);
    if problems.is_empty() { Ok(scenario) } else { Err(Problems(problems)) }
}

/// Returns the run of a file that gives only its duration and perhaps its tick, with the servers' defaults.
pub(crate) fn quiet_run(duration: core::time::Duration, tick_ms: Option<i64>) -> RunSpec {
    let mut spec = settings::defaults();
    spec.timing.tick_ms = tick_ms.unwrap_or(spec.timing.tick_ms);
    spec.timing.fault_ticks = duration.as_millis().div_ceil(spec.timing.tick_ms as u128) as i64;
    spec.timing.max_ticks = steps::default_max_ticks(spec.timing.fault_ticks);
    spec.workload.generate.ops = 0;
    spec
}

/// Reads one entry of `faults` that has no time, for a run of `spec`.
pub(crate) fn read_fault(spec: &RunSpec, text: &str) -> Result<FaultSpec, String> {
    let mut step: Value = serde_json::from_str(text).map_err(|e| format!("the fault is not JSON: {e}"))?;
    let keys = step.as_object_mut().ok_or(r#"expected a fault such as {"do": "kill", "node": "leader"}"#)?;
    if let Some(key) = ["at", "id", "repeat"].into_iter().find(|key| keys.contains_key(*key)) {
        return Err(format!("the fault is injected now and once, so remove {key:?}"));
    }
    keys.insert("at".into(), "0s".into());
    let [servers, clients, observers] =
        [spec.servers() as u32, spec.topology.clients, spec.topology.observers].map(|count| Some(count.into()));
    let mut reader = Reader::new(Context { tick_ms: spec.timing.tick_ms, servers, clients, observers }, elsewhere);
    let file = reader.file(&FILE, &json!({"faults": [step]}));
    let invalid =
        |key: &str, what: &str| format!("invalid fault: {key}{}{what}", if key.is_empty() { "" } else { ": " });
    match reader.errors.first() {
        Some(error) => Err(invalid(if let Some(Step::Key(key)) = error.path.get(2) { key } else { "" }, &error.what)),
        None => faults::lower(&file["faults"][0], 0).map_err(|(key, what)| invalid(key, &what)),
    }
}

/// For `faults` and for `operations` in a valid file, returns the index of the entry that each step comes from.
pub(super) fn origins(value: &Value) -> [Vec<usize>; 2] {
    let context = context(value);
    let file = Reader::new(context, elsewhere).file(&FILE, value);
    ["faults", "operations"].map(|list| {
        let entries = file[list].as_array().into_iter().flatten().enumerate();
        entries.flat_map(|(i, entry)| std::iter::repeat_n(i, repeat::count(entry, context))).take(MAX_ITEMS).collect()
    })
}

/// Returns the reader's errors and the duplicate keys, in the order of the file.
fn problems(name: &str, plain: &str, reader: &Reader, is_converted: bool) -> Vec<Problem> {
    let located = reader.errors.iter().take(MAX_ERRORS).map(|error| {
        let steps = error.path.iter().map(|step| match step {
            Step::Key(key) => format!(".{}", key.chars().take(60).collect::<String>().escape_debug()),
            Step::Index(i) => format!("[{i}]"),
        });
        let field = steps.collect::<String>().trim_start_matches('.').to_owned();
        if is_converted {
            let byte = offset_of(plain, &json_position::steps(&name_in_schema_1(&field)), false);
            return Problem::byte(name, plain, byte, field, format!("{} (in the terms of schema 2)", error.what));
        }
        Problem::byte(name, plain, offset_of(plain, &error.path, error.at_key), field, error.what.clone())
    });
    let duplicates = duplicates::duplicate_keys(plain, MAX_ERRORS).into_iter().map(|(byte, field)| {
        Problem::byte(name, plain, byte, field, "duplicate key; remove one, or merge their values".into())
    });
    let mut problems: Vec<Problem> = located.chain(duplicates).collect();
    problems.sort_by_key(|problem| (problem.line, problem.column));
    if let Some(last) = problems.last().filter(|_| reader.errors.len() > MAX_ERRORS) {
        let what = format!("{} more errors are not shown", reader.errors.len() - MAX_ERRORS);
        problems.push(Problem { field: String::new(), what, ..last.clone() });
    }
    problems
}

/// Explains why a text is not JSON.
pub(super) fn syntax_error(name: &str, plain: &str, e: &serde_json::Error) -> Problem {
    let mut problem = Problem::unreadable(name, plain, e);
    let line = plain.lines().nth(problem.line - 1).unwrap_or_default();
    let found = line.char_indices().take_while(|(at, _)| *at < problem.column).last().map(|(_, c)| c);
    let hint = match found {
        _ if plain.trim().is_empty() => "the file is empty; `quorate sim new` writes an example",
        _ if e.is_eof() => "a closing bracket or quote is missing",
        Some('\'' | '“' | '”' | '‘' | '’' | '„') => "use straight double quotes",
        Some('`') => "remove the Markdown fence around the JSON",
        Some('#') => "comments start with //",
        Some('\u{a0}') => "this is a non-breaking space; use a plain one",
        Some('"' | '{') if problem.what.starts_with("expected `,`") => "a comma is missing before this",
        _ if problem.what == "trailing characters" => "a file holds exactly one object",
        Some(c) if c.is_alphabetic() => r#"keys, words and durations need double quotes, as in "at": "3s""#,
        _ => "the file must be JSON, with or without comments",
    };
    problem.what = format!("{}; {hint}", problem.what);
    problem
}

/// Returns the text of a scenario, with only the values that differ from the defaults.
pub(super) fn text(scenario: &Scenario) -> String {
    let spec = &scenario.spec;
    let mut defaults = settings::defaults();
    defaults.timing.max_ticks = steps::default_max_ticks(spec.timing.fault_ticks);
    let (mut file, mut omitted) = (sections(spec), sections(&defaults));
    let load = &spec.workload.generate;
    // A run treats 0 as 1 for these.
    for (name, value) in [("rate", load.rate), ("paths", load.paths), ("pipeline", load.pipeline)] {
        file["workload"][name] = value.max(1).into();
    }
    if load.ops == 0 && load.min_commits == 0 && !spec.workload.unfinished {
        let Generate { pipeline, hasty, lingering, .. } = defaults.workload.generate;
        for name in ["mix", "rate", "paths", "data_max"] {
            file["workload"][name] = omitted["workload"][name].clone();
        }
        if (load.pipeline, load.hasty, load.lingering) == (pipeline, hasty, lingering) {
            file["workload"] = if spec.workload.explicit.is_empty() { false.into() } else { Value::Null };
        }
    } else if !spec.workload.explicit.is_empty() && file["workload"] == omitted["workload"] {
        file["workload"] = true.into();
    }
    omitted["timing"]["fault_ticks"] = spec.timing.fault_ticks.into();
    let filled = |text: &String| json!(Some(text).filter(|text| !text.is_empty()));
    let [faults, operations] = steps::raise(spec, &scenario.expect);
    let build = json!({
        "version": filled(&scenario.version),
        "binary": Some(scenario.binary).filter(|binary| *binary != 0),
        "features": spec.mutant.as_ref().map(|_| FEATURES),
        "mutant": spec.mutant,
    });
    omitted["build"] = json!({"version": null, "binary": null, "features": null, "mutant": null});
    omitted["operations"] = json!([]);
    omitted["expect"] = Value::Null;
    for (name, value) in [
        ("schema", SCHEMA.into()),
        ("name", filled(&scenario.name)),
        ("note", filled(&scenario.note)),
        ("build", build),
        ("duration", spec.timing.fault_ticks.into()),
        ("faults", faults.into()),
        ("operations", operations.into()),
        ("expect", expect::raise(&scenario.expect)),
    ] {
        file[name] = value;
    }
    // Every value of a valid run can be written. Anything else leaves the file without keys.
    let entries = Writer { tick_ms: spec.timing.tick_ms }.entries(&FILE, &file, &omitted).unwrap_or_default();
    format!("{{\n  {}\n}}\n", entries.join(",\n  ").replace(r#", "when": "after"}"#, "}"))
}

/// Returns the JSON Schema of the format.
#[must_use]
#[doc(hidden)]
pub fn json_schema() -> String {
    let defaults = settings::defaults();
    let schema = json_schema::document(&FILE, &sections(&defaults), Writer { tick_ms: defaults.timing.tick_ms });
    format!("{schema:#}\n")
}
