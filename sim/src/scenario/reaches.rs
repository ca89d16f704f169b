//! The cases that a scenario exists for (`expect.reaches`).

use quorate_core::knob::Knob;

use super::{Difference, Expect};
use crate::check::case::cases;
use crate::check::trigger::{Exception, Triggers};
use crate::judge::protocol::protocol_rules;

/// Returns each name that a run counts, with what it stands for.
pub(super) fn counters() -> impl Iterator<Item = (&'static str, &'static str)> {
    let rules = protocol_rules().map(|rule| (rule.name, "a step to which this protocol rule applies"));
    let knobs = Knob::ALL.iter().map(|knob| (knob.name(), "a server uses this knob"));
    let exceptions = Exception::ALL.iter().map(|exception| (exception.name(), "a check makes this exception"));
    cases().chain(rules).chain(knobs).chain(exceptions)
}

impl Expect {
    /// Returns a difference for each name in [`Expect::reaches`] that [`crate::run_counted`] has not counted.
    #[must_use]
    pub fn unreached(&self, triggers: &Triggers) -> Vec<Difference> {
        let reached = || triggers.iter().map(|(_, name, _)| name);
        let missed = self.reaches.iter().enumerate().filter(|(_, name)| reached().all(|other| other != *name));
        let describe = |(i, name): (usize, &String)| {
            let text = counters().find(|(known, _)| known == name).map_or("an unknown name", |(_, text)| text);
            Difference { field: format!("expect.reaches[{i}]"), what: format!("the run missed {name} ({text})") }
        };
        missed.map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn no_two_counters_share_a_name() {
        let mut names = BTreeSet::new();
        for (name, _) in super::counters() {
            assert!(names.insert(name), "{name}");
        }
    }
}
