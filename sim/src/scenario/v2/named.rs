//! Describes the keys `generator`, `settings` and `knobs`, which hold a run's named settings.

use quorate_core::config::DigestAlgorithm;
use quorate_core::knob::Knob;
use serde_json::{Value, json};

use super::read::{Reader, integer};
use super::shape::{Shape, Unit, key};
use crate::spec::generate::Version;
use crate::spec::{RunSettings, RunSpec, Setting, Values};

/// The settings that came with generator 3.
const OF_GENERATOR_3: [Setting; 3] = [Setting::Production, Setting::IdleClients, Setting::OutcomesOnly];

pub(super) fn generator() -> Shape {
    Shape::Int(1, u32::from(Version::default()).into())
}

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

/// Returns the version that a file names. An unknown one is the file's only error, because a later version of Quorate
/// may know its other keys too.
pub(super) fn version(file: &Value, reader: &mut Reader) -> Version {
    let Some(written) = file.get("generator") else { return Version::V1 };
    let Some(number) = integer(written) else { return Version::default() };
    number.to_string().parse().unwrap_or_else(|unknown: String| {
        reader.errors.clear();
        reader.reject("generator", unknown);
        Version::default()
    })
}

/// Adds the named settings of a lowered file to `spec`.
pub(super) fn lower(file: &Value, version: Version, spec: &mut RunSpec, reader: &mut Reader) {
    let mut settings = RunSettings::new(version.into());
    for section in ["settings", "knobs"].into_iter().filter(|name| version == Version::V1 && !file[name].is_null()) {
        reader.reject(section, r#"needs "generator": 3"#);
    }
    for setting in Setting::ALL {
        if let Some(value) = file["settings"][setting.name()].as_u64() {
            if version == Version::V2 && OF_GENERATOR_3.contains(setting) {
                reader.reject(&format!("settings.{}", setting.name()), r#"needs "generator": 3"#);
            }
            settings.set(*setting, value);
        }
    }
    let is_listed = |knob: &&Knob| file["knobs"].as_array().into_iter().flatten().any(|name| name == knob.name());
    settings.knobs = Knob::ALL.iter().filter(is_listed).copied().collect();
    settings.store_in(spec);
}

/// Adds the named settings of `spec` to a lowered file.
pub(super) fn raise(spec: &RunSpec, file: &mut Value) {
    file["generator"] = spec.generator().into();
    let settings = RunSettings::of(spec);
    file["settings"] = Setting::ALL.iter().filter_map(|one| Some((one.name(), settings.get(*one)?))).collect();
    file["knobs"] = json!(settings.each_knob().map(Knob::name).collect::<Vec<_>>());
}
