//! Describes the section `expect`, and converts it to and from [`Expect`].

use quorate_core::mutant::Planted;
use serde_json::{Value, json};

use super::operations::path_error;
use super::read::Reader;
use super::shape::{Shape, Unit, key};
use crate::scenario::invariants::OTHERS;
use crate::scenario::reaches;
use crate::scenario::validate::VERDICTS;
use crate::scenario::{Expect, INVARIANTS, Range};

/// Selects the expectation about one figure.
type Field = fn(&mut Expect) -> &mut Option<Range>;

/// The keys of the story's figures, and their fields.
const FIGURES: [(&str, Field); 5] = [
    ("longest_outage", |expect| &mut expect.longest_outage_ms),
    ("lost_writes", |expect| &mut expect.lost_writes),
    ("acknowledged_writes", |expect| &mut expect.acknowledged_writes),
    ("sessions_expired", |expect| &mut expect.sessions_expired),
    ("leader_changes", |expect| &mut expect.leader_changes),
];

pub(super) fn planted_bug() -> Shape {
    Shape::words("planted bug", Planted::ALL.iter().map(|(id, _)| *id)).named("PlantedBug")
}

fn range(bound: &Shape) -> Shape {
    Shape::Object(vec![
        key("min", bound.clone(), "The smallest value."),
        key("max", bound.clone(), "The largest value."),
    ])
}

fn znode() -> Shape {
    let exists = Shape::Bool.mapped(
        |exists| json!({"absent": exists == false}),
        |znode| (znode["absent"] == true || *znode == json!({})).then(|| (znode["absent"] != true).into()),
    );
    let data = Shape::Text
        .mapped(|data| json!({"data": data}), |znode| (znode.as_object()?.len() == 1).then(|| znode["data"].clone()));
    exists.or(data).or(Shape::Object(vec![
        key("data", Shape::Text, "The znode's data."),
        key("version", Shape::Int(0, i32::MAX.into()), "The number of times that the data was set."),
        key("children", Shape::Text.list(), "The names of all children, in any order."),
        key("ephemeral", Shape::Bool, "Whether a session owns the znode."),
    ]))
}

pub(super) fn shape() -> Shape {
    let number = Shape::Int(0, i64::MAX);
    let exactly = |range: &Value| (range["min"] == range["max"]).then(|| range["min"].clone());
    let count = number.clone().mapped(|n| json!({"min": n, "max": n}), exactly).or(range(&number));
    let time = Shape::Duration(Unit::Ms, 0, i64::MAX);
    let at_most = |range: &Value| range["min"].is_null().then(|| range["max"].clone());
    let outage = time.clone().mapped(|ms| json!({"max": ms}), at_most).or(range(&time));
    let invariant = Shape::words("invariant", INVARIANTS.iter().chain(OTHERS).copied()).named("Invariant");
    let case = Shape::words("case", reaches::counters().map(|(name, _)| name)).named("Case");
    Shape::Object(vec![
        key("verdict", Shape::words("verdict", VERDICTS.iter().copied()), "How the run ends."),
        key("longest_outage", outage, "The longest outage: at most this duration, or between min and max."),
        key("lost_writes", count.clone(), "The number of writes that were acknowledged and then lost."),
        key("acknowledged_writes", count.clone(), "The number of writes that were acknowledged."),
        key("sessions_expired", count.clone(), "The number of sessions that expired."),
        key("leader_changes", count, "The number of leaders after the first one."),
        key("znodes", Shape::map(Shape::Text, znode()), "Znodes at the end: true, false, their data, or details."),
        key("invariant", invariant.clone(), "The invariant that must be violated."),
        key("before_tick", number.clone(), "The tick before which the run must end."),
        key("trace_hash", Shape::Text, "The run digest, as 0x and 16 digits."),
        key("min_commits", number.clone(), "The smallest number of committed transactions."),
        key("min_leader_changes", number.clone(), "The smallest number of leaders after the first one."),
        key("min_faults", number, "The smallest number of faults that have an effect."),
        key("reaches", case.list(), "The cases, protocol rules, knobs or exceptions that the run must reach."),
        key("mutants", Shape::map(planted_bug(), invariant.list()), "Planted bugs, with invariants that they violate."),
    ])
}

/// Builds the expectations from the lowered section, which may lack invalid keys.
pub(super) fn lower(section: &Value, reader: &mut Reader) -> Expect {
    let mut keys = section.as_object().cloned().unwrap_or_default();
    let figures =
        FIGURES.map(|(name, _)| keys.remove(name).and_then(|range| serde_json::from_value::<Range>(range).ok()));
    let znodes = keys.remove("znodes").and_then(|znodes| serde_json::from_value(znodes).ok());
    keys.entry("verdict").or_insert("pass".into());
    let mut expect =
        Expect { znodes: znodes.unwrap_or_default(), ..serde_json::from_value(keys.into()).unwrap_or_default() };
    let is_clean = reader.is_clean("expect");
    for ((name, field), range) in FIGURES.into_iter().zip(figures) {
        *field(&mut expect) = range;
        let what = match range {
            Some(Range { min: None, max: None }) if is_clean => r#"give "min", "max" or both"#,
            Some(Range { min: Some(min), max: Some(max) }) if min > max => "the minimum is greater than the maximum",
            _ => continue,
        };
        reader.reject(&format!("expect.{name}"), what);
    }
    if is_clean && section["reaches"].as_array().is_some_and(Vec::is_empty) {
        reader.reject("expect.reaches", "list at least one case, or remove the key");
    }
    for path in expect.znodes.keys() {
        if let Some(why) = path_error(path) {
            reader.reject(&format!("expect.znodes.{path}"), why);
        }
    }
    expect
}

/// Returns the lowered form of the expectations, which the writer turns into text.
pub(super) fn raise(expect: &Expect) -> Value {
    let mut expect = expect.clone();
    let mut section = json!(expect);
    for (name, field) in FIGURES {
        if let Some(range) = field(&mut expect) {
            section[name] = json!(range);
        }
    }
    section["verdict"] = json!(Some(&expect.verdict).filter(|verdict| !verdict.is_empty()));
    section["znodes"] = json!(Some(&expect.znodes).filter(|znodes| !znodes.is_empty()));
    section
}
