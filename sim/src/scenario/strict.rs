//! Checks that deserialisation misses or reports poorly: duplicate keys, the schema version, malformed times, and
//! cyclic dependencies between faults.

use serde_json::{Map, Value};

use super::validate::{FieldError, invalid};
use super::{SCHEMA, SCHEMA_2, Scenario};
use crate::spec::At;

/// The required and optional keys of each form of a time.
const SHAPES: &[(&[&str], &[&str])] = &[
    (&["tick"], &[]),
    (&["ms"], &[]),
    (&["us"], &[]),
    (&["node", "effect", "n"], &["when"]),
    (&["after", "ticks"], &[]),
];

/// The valid forms of a time, for error messages.
const TIME_FORMS: &str = concat!(
    r#"{"tick": N}, {"ms": N}, {"us": N}, "#,
    r#"{"node": "s1", "effect": "fsync", "n": N, "when": "before" or "after"}, {"after": ID, "ticks": N}"#
);

/// Checks the schema version. This runs first, because other errors are meaningless in a file of another version.
pub(super) fn version(value: &Value) -> Result<(), FieldError> {
    let Value::Object(file) = value else { return invalid("", "a scenario must be a JSON object") };
    match file.get("schema") {
        None => invalid(
            "schema",
            format!("required field is missing; set it to {SCHEMA_2:?}, or to {SCHEMA:?} for the older format"),
        ),
        Some(Value::String(s)) if s == SCHEMA => Ok(()),
        Some(Value::String(s)) if s.starts_with("quorate-scenario/") => {
            invalid("schema", format!("unsupported version {s:?}; this build reads {SCHEMA:?} and {SCHEMA_2:?}"))
        }
        Some(other) => invalid("schema", format!("invalid schema {other}; expected {SCHEMA_2:?} or {SCHEMA:?}")),
    }
}

/// Checks the `at` fields. Their type accepts several forms, so its own error does not say what is wrong.
pub(super) fn check_times(value: &Value) -> Result<(), FieldError> {
    for section in ["faults", "workload"] {
        let list = value.get(section).and_then(|s| s.get("explicit")).and_then(Value::as_array);
        for (i, item) in list.into_iter().flatten().enumerate() {
            if let Some(at) = item.get("at") {
                check_time(at, &format!("{section}.explicit[{i}].at"))?;
            }
        }
    }
    Ok(())
}

fn check_time(at: &Value, field: &str) -> Result<(), FieldError> {
    let Value::Object(keys) = at else { return invalid(field, format!("invalid time {at}; use one of {TIME_FORMS}")) };
    let known =
        |key: &str| SHAPES.iter().any(|(required, optional)| required.contains(&key) || optional.contains(&key));
    if let Some(key) = keys.keys().find(|key| !known(key)) {
        return invalid(format!("{field}.{key}"), format!("unknown key in a time; use one of {TIME_FORMS}"));
    }
    let Some((required, optional)) = SHAPES.iter().find(|(required, _)| keys.contains_key(required[0])) else {
        return invalid(field, format!("incomplete time; use one of {TIME_FORMS}"));
    };
    if let Some(missing) = required.iter().find(|key| !keys.contains_key(**key)) {
        return invalid(field, format!("a time with {:?} also requires {missing:?}", required[0]));
    }
    if let Some(key) = keys.keys().find(|key| !required.contains(&key.as_str()) && !optional.contains(&key.as_str())) {
        return invalid(format!("{field}.{key}"), format!("a time with {:?} cannot also have {key:?}", required[0]));
    }
    types(keys, field)
}

fn types(keys: &Map<String, Value>, field: &str) -> Result<(), FieldError> {
    for (key, value) in keys {
        let (valid, allowed) = match key.as_str() {
            "node" | "effect" => (value.is_string(), "a string"),
            "when" => (matches!(value.as_str(), Some("before" | "after")), r#""before" or "after""#),
            "tick" | "ticks" => (value.is_i64(), "an integer"),
            "after" => (value.as_u64().is_some_and(|n| u32::try_from(n).is_ok()), "the id of a fault"),
            _ => (value.is_u64(), "a non-negative integer"),
        };
        if !valid {
            let past = if value.as_i64().is_some_and(|n| n < 0) { " (a negative time is in the past)" } else { "" };
            return invalid(format!("{field}.{key}"), format!("invalid value {value}; expected {allowed}{past}"));
        }
    }
    Ok(())
}

/// Rejects faults that wait for each other in a cycle, because they would never be injected.
pub(super) fn check_cycles(scenario: &Scenario) -> Result<(), FieldError> {
    let faults = &scenario.spec.faults.explicit;
    let before = |id: u32| {
        faults
            .iter()
            .find(|f| f.id == id)
            .and_then(|f| if let At::After { after, .. } = f.at { Some(after) } else { None })
    };
    for (i, fault) in faults.iter().enumerate() {
        let (mut at, mut chain) = (fault.id, vec![fault.id.to_string()]);
        while let Some(next) = before(at).filter(|_| chain.len() <= faults.len()) {
            chain.push(next.to_string());
            if next == fault.id {
                let what =
                    format!("these faults wait for each other and would never be injected: {}", chain.join(" after "));
                return invalid(format!("faults.explicit[{i}].at"), what);
            }
            at = next;
        }
    }
    Ok(())
}

/// Returns the byte offsets and paths of the first `limit` duplicate keys. `text` must be valid JSON.
pub(super) fn duplicate_keys(text: &str, limit: usize) -> Vec<(usize, String)> {
    let mut scan = KeyScanner { text, at: 0, path: String::new(), limit, found: Vec::new() };
    scan.value();
    scan.found
}

/// Scans valid JSON for duplicate keys.
struct KeyScanner<'a> {
    text: &'a str,
    at: usize,
    /// The path of the current value.
    path: String,
    limit: usize,
    found: Vec<(usize, String)>,
}

impl KeyScanner<'_> {
    fn peek(&mut self) -> u8 {
        let bytes = self.text.as_bytes();
        while bytes.get(self.at).is_some_and(u8::is_ascii_whitespace) {
            self.at += 1;
        }
        bytes.get(self.at).copied().unwrap_or(b'}')
    }

    /// Returns a string as it is written, with its quotes.
    fn string(&mut self) -> &str {
        let bytes = self.text.as_bytes();
        let start = self.at + 1;
        let mut end = start;
        while bytes.get(end).is_some_and(|b| *b != b'"') {
            end += if bytes[end] == b'\\' { 2 } else { 1 };
        }
        self.at = end + 1;
        self.text.get(start - 1..=end).unwrap_or("")
    }

    fn value(&mut self) {
        let parent = self.path.len();
        match self.peek() {
            b'{' => {
                let mut seen = std::collections::BTreeSet::new();
                self.at += 1;
                while self.peek() != b'}' {
                    let begins = self.at;
                    let key: String = serde_json::from_str(self.string()).unwrap_or_default();
                    self.path.truncate(parent);
                    self.path += &format!("{}{}", if parent == 0 { "" } else { "." }, key.escape_debug());
                    if !seen.insert(key) && self.found.len() < self.limit {
                        self.found.push((begins, self.path.clone()));
                    }
                    self.peek();
                    self.at += 1;
                    self.value();
                    if self.peek() == b',' {
                        self.at += 1;
                        self.peek();
                    }
                }
                self.at += 1;
            }
            b'[' => {
                self.at += 1;
                let mut i = 0;
                while self.peek() != b']' {
                    self.path.truncate(parent);
                    self.path += &format!("[{i}]");
                    self.value();
                    if self.peek() == b',' {
                        self.at += 1;
                    }
                    i += 1;
                }
                self.at += 1;
            }
            b'"' => drop(self.string().len()),
            _ => {
                let rest = &self.text[self.at..];
                self.at += rest.find([',', '}', ']']).unwrap_or(rest.len()).max(1);
            }
        }
    }
}
