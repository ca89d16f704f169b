//! Keeps the named settings in a [`RunSpec`], which gains no fields because callers can write it as a literal.
//!
//! They are in [`Topology::weights`], under names that no server has, where programs may read and change them.

use quorate_core::knob::Knob;

use super::{GENERATOR, RunSettings, Setting, values_of};
use crate::spec::{RunSpec, Topology};

/// Returns whether a key of [`Topology::weights`] names a setting, and not a server.
pub(crate) fn is_setting(name: &str) -> bool {
    values_of(name).is_some()
}

impl Topology {
    /// Returns the weights of servers, without the named settings.
    pub(crate) fn server_weights(&self) -> impl Iterator<Item = (&String, u64)> {
        self.weights.iter().filter(|(name, _)| !is_setting(name)).map(|(name, weight)| (name, *weight))
    }

    /// Replaces the weights of servers, and keeps the named settings.
    pub(crate) fn set_server_weights(&mut self, weights: impl IntoIterator<Item = (String, u64)>) {
        self.weights.retain(|name, _| is_setting(name));
        self.weights.extend(weights);
    }
}

impl RunSettings {
    pub(crate) fn of(spec: &RunSpec) -> Self {
        let named = &spec.topology.weights;
        let mut settings = Self::new(spec.generator());
        for setting in Setting::ALL {
            if let Some(value) = named.get(setting.name()) {
                settings.set(*setting, *value);
            }
        }
        settings.knobs = Knob::ALL.iter().copied().filter(|knob| named.get(knob.name()) == Some(&1)).collect();
        settings
    }

    /// Replaces the named settings of `spec`.
    pub(crate) fn store_in(&self, spec: &mut RunSpec) {
        let generator = Some((GENERATOR, self.generation.version.into())).filter(|(_, version)| *version > 1);
        let values = Setting::ALL.iter().filter_map(|setting| Some((setting.name(), self.get(*setting)? as u64)));
        let knobs = self.each_knob().map(|knob| (knob.name(), 1));
        let weights = &mut spec.topology.weights;
        weights.retain(|name, _| !is_setting(name));
        weights.extend(generator.into_iter().chain(values).chain(knobs).map(|(name, n)| (name.into(), n)));
    }
}

impl RunSpec {
    /// Returns the value of a named setting, if the run has one. The names are those of `settings` and `knobs` in a
    /// scenario file. A duration is in ms, and a flag or a knob is 1 if it is on.
    #[must_use]
    pub fn setting(&self, name: &str) -> Option<i64> {
        self.topology.weights.get(name).map(|value| *value as i64)
    }

    /// Gives a named setting a value. With the name `generator` and the value 3, the run follows the rules of
    /// the current generator. Without that setting it follows generator 1, whose files can hold no other setting.
    ///
    /// # Errors
    /// Fails if there is no such setting, or if it cannot have this value.
    pub fn set_setting(&mut self, name: &str, value: i64) -> Result<(), String> {
        match values_of(name) {
            None => Err(format!("unknown setting {name:?}")),
            Some(values) if !values.contains(value) => Err(format!("the setting {name} cannot be {value}")),
            Some(_) => {
                self.topology.weights.insert(name.into(), value.unsigned_abs());
                Ok(())
            }
        }
    }

    /// Returns the version of the generator that this run comes from, or whose rules it follows.
    #[must_use]
    pub fn generator(&self) -> u32 {
        self.topology.weights.get(GENERATOR).map_or(1, |version| *version as u32)
    }

    /// Returns the names of the run's settings and knobs, without the generator's version.
    pub(crate) fn setting_names(&self) -> impl Iterator<Item = &'static str> + use<> {
        let named = &self.topology.weights;
        let all = Setting::ALL.iter().map(|setting| setting.name()).chain(Knob::ALL.iter().map(|knob| knob.name()));
        let mut names: Vec<_> = all.filter(|name| named.contains_key(*name)).collect();
        names.sort_unstable();
        names.into_iter()
    }

    pub(crate) fn remove_setting(&mut self, name: &str) {
        self.topology.weights.remove(name);
    }
}
