//! Tests that `scenarios/schema.json` and the scenario parser accept the same keys and enumerated values.

#![allow(clippy::disallowed_methods)]

use std::collections::BTreeSet;
use std::path::Path;

use quorate_sim::effect::Effect;
use quorate_sim::scenario::{BOUNDS, Expect, INVARIANTS, SCHEMA, Scenario};
use quorate_sim::spec::{At, FaultKind, FaultSpec, Generator, InitialDisk, LeftBy, RunSpec, SCHEDULES, Target};
use serde_json::Value;

fn schema() -> Value {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios/schema.json");
    serde_json::from_str(&std::fs::read_to_string(path).expect("the schema file is readable"))
        .expect("the schema is valid JSON")
}

fn keys(object: &Value) -> BTreeSet<String> {
    object.as_object().expect("an object").keys().cloned().collect()
}

fn enum_values(schema: &Value, name: &str) -> BTreeSet<String> {
    let list = schema["$defs"][name]["enum"].as_array().expect("an enumeration");
    list.iter().map(|v| v.as_str().expect("a string").to_owned()).collect()
}

/// Returns a scenario that contains every optional key.
fn full_scenario() -> Value {
    let mut spec = RunSpec::default();
    let mut fault = FaultSpec::new(1, At::Us { us: 5 }, FaultKind::Schedule);
    fault.node = Some("s1".into());
    fault.from = Some("s1".into());
    fault.to = Some("s2".into());
    fault.hold_ms = Some(1);
    fault.value = Some(1);
    fault.effect = Some("fsync".into());
    fault.schedule = Some(SCHEDULES[0].0);
    spec.faults.explicit = vec![fault];
    let text = Scenario {
        name: "a".into(),
        note: "b".into(),
        version: "1".into(),
        binary: 1,
        spec,
        expect: Expect { verdict: "pass".into(), ..Expect::default() },
    }
    .to_json();
    serde_json::from_str(&text).expect("a written scenario is valid JSON")
}

const SECTIONS: [(&str, &str); 8] = [
    ("topology", "Topology"),
    ("timing", "Timing"),
    ("network", "Network"),
    ("disk", "DiskSpec"),
    ("limits", "Limits"),
    ("faults", "Faults"),
    ("workload", "Workload"),
    ("checks", "Checks"),
];

#[test]
fn omitted_keys_get_the_schema_defaults() {
    let schema = schema();
    let minimal = format!(r#"{{"schema": "{SCHEMA}", "name": "a", "expect": {{"verdict": "pass"}}}}"#);
    let written = Scenario::parse("a", &minimal).expect("no other key is required").to_json();
    let file: Value = serde_json::from_str(&written).expect("a written scenario is valid JSON");
    assert_eq!(schema["properties"]["seed"]["default"], file["seed"]);
    for (section, name) in SECTIONS {
        for (key, property) in schema["$defs"][name]["properties"].as_object().expect("keys") {
            // `workload.generate` has its own definition, which is checked below.
            if (section, key.as_str()) != ("workload", "generate") {
                assert_eq!(property["default"], file[section][key], "{section}.{key}");
            }
        }
    }
    for (key, property) in schema["$defs"]["Generate"]["properties"].as_object().expect("keys") {
        assert_eq!(property["default"], file["workload"]["generate"][key], "workload.generate.{key}");
    }
}

#[test]
fn every_section_has_the_same_keys() {
    let (schema, file) = (schema(), full_scenario());
    for (section, name) in SECTIONS {
        assert_eq!(keys(&file[section]), keys(&schema["$defs"][name]["properties"]), "{section}");
        assert_eq!(schema["$defs"][name]["additionalProperties"], false, "{name}: an unknown key is an error");
    }
    assert_eq!(keys(&file["faults"]["explicit"][0]), keys(&schema["$defs"]["Explicit"]["properties"]));
    assert_eq!(keys(&file["workload"]["generate"]), keys(&schema["$defs"]["Generate"]["properties"]));
    // `$schema` is accepted for the benefit of editors, but never written.
    let mut known = keys(&schema["properties"]);
    assert!(known.remove("$schema"));
    assert_eq!(keys(&file), known);
    assert!(keys(&file["build"]).is_subset(&keys(&schema["$defs"]["Build"]["properties"])));
    assert_eq!(file["schema"], SCHEMA);
}

#[test]
fn initial_disk_has_the_same_keys_and_values() {
    let schema = schema();
    let properties = &schema["$defs"]["InitialDisk"]["properties"];
    let disk = InitialDisk {
        snapshots: vec!["1.1".into()],
        snapshot: Some("1.1".into()),
        left_by: Some(LeftBy::Java),
        strays: true,
        ..InitialDisk::default()
    };
    assert_eq!(keys(&serde_json::to_value(disk).expect("JSON")), keys(properties));
    let enum_values = properties["left_by"]["enum"].as_array().expect("an enumeration");
    for word in enum_values {
        serde_json::from_value::<Option<LeftBy>>(word.clone()).expect("known");
    }
    let refused = serde_json::from_str::<LeftBy>("\"?\"").expect_err("no such implementation").to_string();
    assert_eq!(refused.matches('`').count() / 2 - 1, enum_values.len() - 1, "{refused}");
}

#[test]
fn schema_and_parser_have_the_same_enum_values() {
    let schema = schema();
    let kinds: BTreeSet<String> = enum_values(&schema, "FaultKind");
    for kind in &kinds {
        let text = format!(r#"{{"kind": "{kind}", "rate_per_h": 1}}"#);
        let generator: Generator = serde_json::from_str(&text).unwrap_or_else(|e| panic!("{kind}: {e}"));
        assert_eq!((generator.kind.name(), generator.on), (kind.as_str(), Target::Servers));
    }
    let refused = serde_json::from_str::<Generator>(r#"{"kind": "?", "rate_per_h": 1}"#).expect_err("no such kind");
    assert_eq!(refused.to_string().matches('`').count() / 2 - 1, kinds.len(), "{refused}");
    assert_eq!(enum_values(&schema, "Schedule").len(), SCHEDULES.len());
    for name in enum_values(&schema, "Effect") {
        assert!(Effect::by_name(&name).is_some(), "{name}");
    }
}

/// The schema and the parser must have exactly the same upper bounds.
#[test]
fn every_number_has_its_bound() {
    let schema = schema();
    let mut bounded = 0;
    for (name, _, keys) in BOUNDS {
        let def = &schema["$defs"][name];
        let variants = def["oneOf"].as_array().cloned().unwrap_or_else(|| vec![def.clone()]);
        for (key, max) in *keys {
            let mut found = 0;
            for property in variants.iter().map(|v| &v["properties"][key]).filter(|p| !p.is_null()) {
                let inner = [property, &property["items"], &property["additionalProperties"]];
                let maxima: Vec<i64> = inner.iter().filter_map(|p| p["maximum"].as_i64()).collect();
                assert_eq!(maxima, [*max], "{name}.{key}");
                found += 1;
            }
            assert!(found > 0, "the schema has no {name}.{key}");
            bounded += found;
        }
    }
    let text = serde_json::to_string(&schema).expect("the schema serialises");
    assert_eq!(text.matches("\"maximum\":").count(), bounded, "the schema has bounds that the parser lacks");
}

#[test]
fn schema_and_parser_have_the_same_invariants() {
    let schema = schema();
    let known: BTreeSet<String> = INVARIANTS.iter().map(|id| (*id).to_owned()).collect();
    assert_eq!(enum_values(&schema, "Invariant"), known);
    let others: Vec<String> = enum_values(&schema, "Broken").difference(&known).cloned().collect();
    assert_eq!(others, ["determinism", "panic"]);
}
