//! Counts how often runs trigger each rule of the protocol monitor, each knob and each exception to a check.

use std::collections::BTreeMap;

/// What a count is about.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum TriggerKind {
    /// A step to which a rule of the protocol monitor applies.
    Rule,
    /// A poor choice that a server made because of a knob.
    Knob,
    /// An exception that kept a check from failing.
    Exception,
}

/// The counts of one or more runs. What was never triggered is absent.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Triggers(BTreeMap<(TriggerKind, &'static str), u64>);

impl Triggers {
    /// Adds `count` to the count of `name`.
    pub fn add(&mut self, kind: TriggerKind, name: &'static str, count: u64) {
        if count > 0 {
            *self.0.entry((kind, name)).or_default() += count;
        }
    }

    /// Adds all counts of `other`.
    pub fn merge(&mut self, other: &Self) {
        other.iter().for_each(|(kind, name, count)| self.add(kind, name, count));
    }

    /// Returns the count of `name`.
    #[must_use]
    pub fn count(&self, kind: TriggerKind, name: &'static str) -> u64 {
        self.0.get(&(kind, name)).copied().unwrap_or(0)
    }

    /// Returns the counts, sorted by kind and name.
    pub fn iter(&self) -> impl Iterator<Item = (TriggerKind, &'static str, u64)> + '_ {
        self.0.iter().map(|((kind, name), count)| (*kind, *name, *count))
    }
}
