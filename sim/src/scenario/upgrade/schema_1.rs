//! Converts a file of schema 1.
//!
//! Apart from a few spellings, its sections are those of [`RunSpec`] as serde names them, with the defaults of that
//! type. So the writer can convert it. The checks here cover only what the writer would lose or overflow on; the reader
//! checks the rest.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{Note, take};
use crate::scenario::validate::{FieldError, invalid};
use crate::scenario::{Expect, Problem, SCHEMA, Scenario, bounds, format};
use crate::spec::{ExplicitOp, FaultKind, RunSpec, workload};

/// The keys that both schemas have in the same form.
const UNCHANGED: [&str; 4] = ["$schema", "name", "note", "build"];

#[derive(Deserialize)]
struct Expectations {
    #[serde(default)]
    expect: Expect,
}

pub(super) fn convert(mut old: Value, notes: &mut Vec<Note>) -> Result<Value, FieldError> {
    if old["faults"].is_array() || old["topology"].get("servers").is_some() {
        return invalid("schema", format!("this looks like schema 2, so set \"schema\" to {SCHEMA:?}"));
    }
    take(&mut old, "schema");
    let unchanged = UNCHANGED.map(|key| take(&mut old, key).map(|value| (key, value)));
    let Expectations { expect } =
        typed(&take(&mut old, "expect").map_or(json!({}), |expect| json!({"expect": expect})))?;
    respell(&mut old);
    let spec: RunSpec = typed(&old)?;
    check_range("timing.tick_ms", spec.timing.tick_ms, 1, bounds::limit("tick_ms"))?;
    for (i, fault) in spec.faults.explicit.iter().enumerate() {
        let (field, most) = (format!("faults.explicit[{i}]"), bounds::limit("value"));
        let (min, max) =
            if matches!(fault.kind, FaultKind::PortBlock | FaultKind::Corrupt) { (0, 2) } else { (-most, most) };
        check_range(&format!("{field}.value"), fault.value.unwrap_or(0), min, max)?;
        // Saved runs have a `value` on some faults that do not use it.
        let unused =
            format::unused_keys(fault).map_err(|missing| (field.clone(), format!("`{missing}` is missing")))?;
        let note =
            |key| (format!("{field}.{key}"), format!("this key has no effect on this {} fault", fault.kind.name()));
        notes.extend(unused.into_iter().map(note));
    }
    for (i, op) in spec.workload.explicit.iter().enumerate() {
        check_operation(op).map_err(|(key, what)| (format!("workload.explicit[{i}].{key}"), what))?;
    }
    let text = Scenario { version: String::new(), expect, ..Scenario::new("", spec) }.to_text();
    let mut file: Value = serde_json::from_str(&text).unwrap_or_default();
    if file["schema"] != SCHEMA {
        return invalid("", "the file has a value that is not valid in schema 1");
    }
    unchanged.into_iter().flatten().for_each(|(key, value)| file[key] = value);
    Ok(file)
}

/// Deserialises from text, because only then does an error say where it is.
fn typed<T: DeserializeOwned>(value: &Value) -> Result<T, FieldError> {
    let text = value.to_string();
    serde_json::from_str(&text).map_err(|e| Problem::unreadable("", &text, &e)).map_err(|p| (p.field, p.what))
}

fn items<'a>(file: &'a mut Value, pointer: &str) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    file.pointer_mut(pointer).and_then(Value::as_array_mut).into_iter().flatten()
}

/// Replaces the spellings that [`RunSpec`] does not have.
fn respell(file: &mut Value) {
    for (list, key) in [("/faults/explicit", "do"), ("/faults/generate", "kind")] {
        for fault in items(file, list).filter(|fault| fault[key] == "stop") {
            fault[key] = FaultKind::RestartIfRunning.name().into();
        }
    }
    for list in ["/faults/explicit", "/workload/explicit"] {
        for step in items(file, list) {
            if let Some(ms) = step["at"]["ms"].as_u64().filter(|_| step["at"].get("us").is_none()) {
                take(&mut step["at"], "ms");
                step["at"]["us"] = ms.saturating_mul(1000).into();
            }
        }
    }
    // A mix without any weight generated only sets.
    if let Some(Value::Object(mix)) = file.pointer_mut("/workload/generate/mix")
        && !mix.is_empty()
        && mix.values().all(|weight| *weight == 0)
    {
        mix.insert("set".into(), 1.into());
    }
    for (_, disk) in file.pointer_mut("/topology/initial").and_then(Value::as_object_mut).into_iter().flatten() {
        if (disk["snapshots"].get(0).is_none() || disk["snapshot"].is_null())
            && let Some(zxid) = take(disk, "snapshot").filter(|zxid| !zxid.is_null())
        {
            disk["snapshots"] = json!([zxid]);
        }
    }
}

fn check_range(field: &str, value: i64, min: i64, max: i64) -> Result<(), FieldError> {
    if (min..=max).contains(&value) {
        return Ok(());
    }
    invalid(field, format!("expected a whole number from {min} to {max}, but found {value}"))
}

fn check_operation(op: &ExplicitOp) -> Result<(), FieldError> {
    let Some(flags) = workload::flags_of(&op.op) else {
        let known = Vec::from_iter(workload::names()).join(", ");
        return invalid("op", format!("unknown operation {:?}; expected one of {known}", op.op));
    };
    if let Some(flag) = op.flags.chars().find(|flag| !flags.contains(*flag)) {
        return invalid("flags", format!("invalid flag {flag:?} for {:?}; the valid flags are {flags:?}", op.op));
    }
    let given = [("path", !op.path.is_empty()), ("data", !op.data.is_empty()), ("version", op.version != -1)];
    match given.into_iter().find(|(key, is_given)| *is_given && !workload::keys_of(&op.op).contains(key)) {
        Some((key, _)) => invalid(key, format!("the operation {:?} does not take this key", op.op)),
        None => Ok(()),
    }
}
