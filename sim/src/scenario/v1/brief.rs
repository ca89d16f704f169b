//! Formats a scenario for human readers: default values are omitted, and each fault and operation gets its own line.

use std::fmt::Write as _;

use serde_json::{Map, Value, json};

/// The lists that are written with one entry per line.
const MULTILINE_LISTS: &[&str] = &["explicit", "generate", "links"];

/// The keys that are written first within an object, in this order.
const KEY_ORDER: &[&str] = &[
    "schema",
    "name",
    "note",
    "seed",
    "build",
    "topology",
    "timing",
    "network",
    "disk",
    "limits",
    "faults",
    "workload",
    "checks",
    "expect",
    "voters",
    "observers",
    "swarm",
    "id",
    "client",
    "at",
    "node",
    "effect",
    "n",
    "when",
    "after",
    "do",
    "op",
    "path",
    "from",
    "to",
    "verdict",
    "dist",
    "generate",
    "explicit",
];

/// Returns the parts of `value` that differ from `default`, comparing objects recursively.
fn differing(value: &Value, default: &Value) -> Option<Value> {
    match (value, default) {
        (value, default) if value == default => None,
        // A distribution is kept in full, because its kind determines its other keys.
        (Value::Object(value), Value::Object(default)) if !value.contains_key("dist") => {
            let part = |(key, value): (&String, &Value)| {
                let default = default.get(key).unwrap_or(&Value::Null);
                Some((key.clone(), differing(value, default)?))
            };
            Some(Value::Object(value.iter().filter_map(part).collect::<Map<_, _>>()))
        }
        (Value::Array(list), _) => {
            // The defaults of a list entry, which is a fault or an operation.
            let defaults = json!({"path": "", "data": "", "flags": "", "version": -1, "at": {"when": "after"}});
            let entry = |value: &Value| differing(value, &defaults).unwrap_or_default();
            Some(list.iter().map(|v| if v.is_object() { entry(v) } else { v.clone() }).collect())
        }
        (value, _) => Some(value.clone()),
    }
}

/// Formats a scenario file. `default` is a scenario in which every field has its default value.
pub(super) fn text(file: &Value, default: &Value) -> String {
    let mut out = String::from("{");
    let mut first = true;
    for (key, own) in ordered(file) {
        let kept = ["schema", "name", "expect"].contains(&key);
        let Some(value) = differing(own, &default[key]).or_else(|| kept.then(|| own.clone())) else { continue };
        let _ = write!(out, "{}\n  \"{key}\": ", if first { "" } else { "," });
        first = false;
        write(&mut out, &value, key);
    }
    out.push_str("\n}\n");
    out
}

fn ordered(object: &Value) -> Vec<(&str, &Value)> {
    let mut list: Vec<(&str, &Value)> =
        object.as_object().into_iter().flatten().map(|(key, value)| (key.as_str(), value)).collect();
    list.sort_by_key(|(key, _)| KEY_ORDER.iter().position(|first| first == key).unwrap_or(KEY_ORDER.len()));
    list
}

fn write(out: &mut String, value: &Value, key: &str) {
    match value {
        Value::Object(_) => {
            out.push('{');
            for (i, (key, value)) in ordered(value).into_iter().enumerate() {
                let _ = write!(out, "{}\"{key}\": ", if i == 0 { "" } else { ", " });
                write(out, value, key);
            }
            out.push('}');
        }
        Value::Array(list) => {
            let lines = MULTILINE_LISTS.contains(&key) && !list.is_empty();
            out.push('[');
            for (i, value) in list.iter().enumerate() {
                out.push_str(match (lines, i) {
                    (true, 0) => "\n    ",
                    (true, _) => ",\n    ",
                    (false, 0) => "",
                    (false, _) => ", ",
                });
                write(out, value, "");
            }
            out.push(']');
        }
        other => out.push_str(&other.to_string()),
    }
}
