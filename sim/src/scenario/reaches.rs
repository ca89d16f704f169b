//! The cases that a scenario exists for (`expect.reaches`).

use quorate_core::knob::Knob;

use super::{Difference, Expect};
use crate::check::case::cases;
use crate::check::trigger::{Exception, Triggers};
use crate::judge::protocol::protocol_rules;

/// The rules of version 0.3.0 that no longer exist. A file may still name them, and no run misses them.
const RETIRED: &str = "\
    own-history first-vote election-restart no-vote-while-loading non-voter-answered settled-answer older-round \
    newer-round better-vote other-vote ineligible-candidate abstention new-voter withdrawal resend-votes \
    election-result first-leader pre-vote pre-vote-answer leader-address epoch-in-vote leader-support \
    election-handshake larger-id-connects call-back one-election-link vote-on-new-link deferred-vote redial \
    silent-election-link bad-election-link hang-up election-timer election-only-as-required quorum-auth-start \
    quorum-auth-token quorum-auth-verdict quorum-auth-refusal hold-ends contact-deadline contact-is-confirmed \
    echo-has-clock";

/// Returns each name that a run counts, with what it stands for.
pub(super) fn counters() -> impl Iterator<Item = (&'static str, &'static str)> {
    let rules = protocol_rules().map(|rule| (rule.name, "a step to which this protocol rule applies"));
    let knobs = Knob::ALL.iter().map(|knob| (knob.name(), "a server uses this knob"));
    let exceptions = Exception::ALL.iter().map(|exception| (exception.name(), "a check makes this exception"));
    let retired = RETIRED.split(' ').map(|name| (name, "a rule of an earlier version, which every run reaches"));
    cases().chain(rules).chain(knobs).chain(exceptions).chain(retired)
}

impl Expect {
    /// Returns the names of the cases, rules, knobs and exceptions that the run must reach.
    #[must_use]
    pub fn reaches(&self) -> &[String] {
        &self.reaches
    }

    /// Replaces [`Expect::reaches`].
    pub fn set_reaches(&mut self, names: impl IntoIterator<Item = String>) {
        self.reaches = names.into_iter().collect();
    }

    /// Returns the ids of the planted bugs that the run must detect.
    pub fn planted_bugs(&self) -> impl Iterator<Item = &str> {
        self.mutants.keys().map(String::as_str)
    }

    /// Returns a difference for each name in [`Expect::reaches`] that [`crate::run_counted`] has not counted.
    #[must_use]
    pub fn unreached(&self, triggers: &Triggers) -> Vec<Difference> {
        let reached = || triggers.iter().map(|(_, name, _)| name).chain(RETIRED.split(' '));
        let missed = self.reaches().iter().enumerate().filter(|(_, name)| reached().all(|other| other != *name));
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
