//! Describes the keys `settings` and `knobs`.

use quorate_core::config::DigestAlgorithm;
use quorate_core::knob::Knob;
use serde_json::{Value, json};

use super::shape::{Shape, Unit, key};
use crate::spec::{RunSettings, Setting, Values};

pub(super) fn settings() -> Shape {
    let shape = |values| match values {
        Values::Flag => Shape::Bool.mapped(|on| u8::from(on == true).into(), |n| Some((n.as_i64()? != 0).into())),
        Values::Number(min, max) => Shape::Int(min, max),
        Values::Millis(min) => Shape::Duration(Unit::Ms, min, Values::LONGEST_MS),
        Values::Algorithm => {
            Shape::Choice("algorithm", DigestAlgorithm::names().enumerate().map(|(i, name)| (name, i.into())).collect())
        }
    };
    Shape::Object(Setting::ALL.iter().map(|one| key(one.name(), shape(one.values()), one.doc())).collect())
}

pub(super) fn knobs() -> Shape {
    Shape::words("knob", Knob::ALL.iter().map(|knob| knob.name())).list()
}

/// Returns the settings and knobs of a lowered file.
pub(super) fn lower(file: &Value) -> RunSettings {
    let mut settings = RunSettings::default();
    for setting in Setting::ALL {
        if let Some(value) = file["settings"][setting.name()].as_u64() {
            settings.set(*setting, value);
        }
    }
    let is_listed = |knob: &&Knob| file["knobs"].as_array().into_iter().flatten().any(|name| name == knob.name());
    settings.knobs = Knob::ALL.iter().filter(is_listed).copied().collect();
    settings
}

/// Adds the settings and knobs to a lowered file.
pub(super) fn raise(settings: &RunSettings, file: &mut Value) {
    file["settings"] = Setting::ALL.iter().filter_map(|one| Some((one.name(), settings.get(*one)?))).collect();
    file["knobs"] = json!(settings.each_knob().map(Knob::name).collect::<Vec<_>>());
}
