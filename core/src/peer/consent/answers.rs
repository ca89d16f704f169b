//! Whether the servers of a list consent to members that have a quorum without most of them.

use crate::config::Ensemble;
use crate::join::report::{Known, Report, Stage};
use crate::lineage::Identity;

/// What a listed server has answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Answer {
    /// It is empty, has been removed, has the same members, or stays out itself.
    Consent,
    /// Its machine has refused the connection, so no server runs there.
    NoServer,
    Silence,
    /// The first probe has not ended, or the server is reading its disk.
    Awaited,
    /// It has newer members, serves with others, or has another ensemble's data.
    Objection,
}

impl Answer {
    /// Judges a report, for a server with these members and this identity.
    pub(super) fn of(report: &Report, active: &Ensemble, identity: Option<Identity>) -> Self {
        let is_foreign = report.is_foreign_to(identity) || (identity.is_none() && report.identity.is_some());
        let is_removed = |known: &Known| report.own.as_ref().is_some_and(|own| !known.active.is_voter(own.sid));
        let consents = match &report.stage {
            Stage::Loading => return Self::Awaited,
            Stage::Foreign => true,
            Stage::Unconfigured => !is_foreign,
            Stage::Configured(known) if is_foreign && is_removed(known) => !known.is_serving,
            Stage::Configured(known) if known.active.version == active.version => known.active.has_quorums_of(active),
            Stage::Configured(known) => known.active.version < active.version && !known.is_serving && !is_foreign,
        };
        if consents { Self::Consent } else { Self::Objection }
    }
}

/// What a list says about the servers in it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum List {
    /// They are members.
    Lines,
    /// They may be yet to start, as when the ensemble grows.
    Join,
    /// They may be yet to exist, like pending pods.
    Replicas,
}

impl List {
    /// Returns whether a server may lead, given the answers of all others in the list.
    pub(super) fn consents(self, answers: &[Answer]) -> bool {
        let absent: &[Answer] = match self {
            Self::Lines => &[],
            Self::Join => &[Answer::NoServer],
            Self::Replicas => &[Answer::NoServer, Answer::Silence],
        };
        let is_open = answers.iter().any(|answer| matches!(answer, Answer::Awaited | Answer::Objection));
        let counts = |answer: &&Answer| **answer == Answer::Consent || (!is_open && absent.contains(answer));
        2 * (answers.iter().filter(counts).count() + 1) > answers.len() + 1
    }
}

#[cfg(test)]
mod tests {
    use super::Answer::{Awaited, Consent, NoServer, Objection, Silence};
    use super::*;

    #[test]
    fn absence_counts_only_for_servers_that_may_be_new_and_only_if_nobody_objects() {
        for (answers, expected) in [
            (&[][..], [true; 3]),
            (&[Consent, Objection], [true; 3]),
            (&[NoServer, Silence], [false, true, true]),
            (&[Silence, Silence], [false, false, true]),
            (&[NoServer, Awaited], [false; 3]),
            (&[NoServer, Objection], [false; 3]),
            (&[Consent, Silence, Silence], [false, false, true]),
            (&[Consent, Consent, Objection, Objection], [true; 3]),
        ] {
            assert_eq!(
                [List::Lines, List::Join, List::Replicas].map(|list| list.consents(answers)),
                expected,
                "{answers:?}"
            );
        }
    }
}
