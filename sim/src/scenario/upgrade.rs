//! Brings a stored file of any release to today's form, so that there is only one reader.

mod schema_1;

use serde_json::Value;

use super::validate::{FieldError, invalid};
use super::{SCHEMA, SCHEMA_1};

/// The flags that no longer have an effect: their section, their key, and the reason.
const IDLE_FLAGS: [(&str, &str, &str); 2] = [
    ("network", "typed", "servers always decode the bytes that they receive"),
    ("settings", "tolerates_stalls", "every server applies commits ahead of its own disk"),
];

/// The protocol rules of 0.3.0 that no longer exist.
const RETIRED_RULES: &str = "\
    own-history first-vote election-restart no-vote-while-loading non-voter-answered settled-answer older-round \
    newer-round better-vote other-vote ineligible-candidate abstention new-voter withdrawal resend-votes \
    election-result first-leader pre-vote pre-vote-answer leader-address epoch-in-vote leader-support \
    election-handshake larger-id-connects call-back one-election-link vote-on-new-link deferred-vote redial \
    silent-election-link bad-election-link hang-up election-timer election-only-as-required quorum-auth-start \
    quorum-auth-token quorum-auth-verdict quorum-auth-refusal hold-ends contact-deadline contact-is-confirmed \
    echo-has-clock";

/// A field that was dropped, and why.
pub(super) type Note = (String, String);

/// Returns the file in today's form, and a note on each key that no longer has an effect. What no release has accepted
/// is left for the reader to refuse.
pub(super) fn upgrade(mut file: Value) -> Result<(Value, Vec<Note>), FieldError> {
    check_schema(&file)?;
    let mut notes = Vec::new();
    if let Some(generator @ 1..=3) = file["generator"].as_u64() {
        take(&mut file, "generator");
        let what = format!("generator {generator} no longer exists; the run has today's clients, faults and checks");
        notes.extend((generator < 3).then(|| ("generator".into(), what)));
    }
    for (section, key, why) in IDLE_FLAGS {
        if file[section][key].is_boolean() {
            take(&mut file[section], key);
            notes.push((format!("{section}.{key}"), format!("this key has no effect, because {why}")));
        }
    }
    if let Some(expect) = file.get_mut("expect") {
        if expect["verdict"] == "excused" {
            expect["verdict"] = "inconclusive".into();
        }
        notes.extend(drop_retired_rules(expect));
    }
    if file["schema"] == SCHEMA_1 {
        file = schema_1::convert(file, &mut notes)?;
    }
    Ok((file, notes))
}

fn take(object: &mut Value, key: &str) -> Option<Value> {
    object.as_object_mut()?.remove(key)
}

/// Runs first, because other errors are meaningless in a file of an unknown schema.
fn check_schema(file: &Value) -> Result<(), FieldError> {
    let Value::Object(keys) = file else { return invalid("", "a scenario must be a JSON object") };
    match keys.get("schema") {
        None if keys.contains_key("seed") && keys.keys().all(|key| key == "seed" || key == "generator") => Ok(()),
        None => invalid("schema", format!("required field is missing; set it to {SCHEMA:?}")),
        Some(schema) if schema == SCHEMA || schema == SCHEMA_1 => Ok(()),
        Some(Value::String(schema)) if schema.starts_with("quorate-scenario/") => {
            invalid("schema", format!("unsupported version {schema:?}; this build reads {SCHEMA_1:?} and {SCHEMA:?}"))
        }
        Some(other) => invalid("schema", format!("invalid schema {other}; expected {SCHEMA:?}")),
    }
}

fn drop_retired_rules(expect: &mut Value) -> Option<Note> {
    let names = expect.get_mut("reaches")?.as_array_mut()?;
    let is_retired = |name: &mut Value| RETIRED_RULES.split(' ').any(|rule| name == rule);
    let retired: Vec<String> = names.extract_if(.., is_retired).map(|name| name.to_string()).collect();
    if retired.is_empty() {
        return None;
    }
    if names.is_empty() {
        take(expect, "reaches");
    }
    Some((
        "expect.reaches".into(),
        format!("no rule is named {} any more, so that is not required", retired.join(" or ")),
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn keys_without_an_effect_are_dropped_with_a_note() {
        let stored = json!({
            "schema": SCHEMA, "generator": 2, "network": {"typed": true}, "settings": {"tolerates_stalls": false},
            "expect": {"verdict": "excused", "reaches": ["redial", "torn-tail"]},
        });
        let (file, notes) = upgrade(stored).expect("a valid file");
        let expect = json!({"verdict": "inconclusive", "reaches": ["torn-tail"]});
        assert_eq!(file, json!({"schema": SCHEMA, "network": {}, "settings": {}, "expect": expect}));
        let fields: Vec<&str> = notes.iter().map(|(field, _)| field.as_str()).collect();
        assert_eq!(fields, ["generator", "network.typed", "settings.tolerates_stalls", "expect.reaches"]);
        assert_eq!(upgrade(file.clone()), Ok((file, Vec::new())));
    }

    #[test]
    fn the_last_generator_needs_no_note() {
        assert_eq!(upgrade(json!({"seed": 7, "generator": 3})), Ok((json!({"seed": 7}), Vec::new())));
    }
}
