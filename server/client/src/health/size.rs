//! The desired size of an ensemble that manages its own membership, and what its servers wait for.

use std::collections::BTreeMap;

use quorate_core::ids::Sid;
use quorate_core::join::JoinStatus;

use super::cluster::Cluster;
use super::{Finding, Severity, StopAdvice, StopDecision, advice, server_list};

/// The size of an ensemble that runs with `--join`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Size {
    /// The number of voters that the ensemble should have, if a server knows it.
    pub desired: Option<u32>,
    /// The number of voters in the active configuration.
    pub voters: usize,
    /// `external` for the replicas of a StatefulSet, or `replicated` for the size that `quorate members resize` sets.
    pub source: String,
}

impl Size {
    /// Returns the size that one server reports, for an ensemble with this many voters.
    #[must_use]
    pub fn of(report: &JoinStatus, voters: usize) -> Self {
        Self { desired: report.desired_voters, voters, source: report.size_source.clone() }
    }
}

impl Cluster {
    fn join_reports(&self) -> impl Iterator<Item = &JoinStatus> {
        self.rows.iter().filter_map(|row| row.status.as_ref()?.join.as_ref())
    }

    /// Returns the size, or `None` if no responding member runs with `--join`. A size that can still be read counts
    /// before one that is only remembered.
    #[must_use]
    pub fn size(&self) -> Option<Size> {
        let report =
            self.join_reports().min_by_key(|join| (join.desired_voters.is_none(), join.size_error.is_some()))?;
        let voters = self.rows.iter().filter(|row| row.votes()).count();
        Some(Size::of(report, voters))
    }

    /// Returns the advice for a server that no quorum needs, whatever the state of the others.
    pub(super) fn may_stop_regardless(&self, sid: Sid) -> Option<StopAdvice> {
        let own = self.join_reports().find(|join| join.server == sid)?;
        let why = match own.desired_voters {
            _ if own.voters.is_empty() => "The server has not joined an ensemble.",
            Some(0) if own.size_error.is_none() => "The desired size is 0, so the whole ensemble stops.",
            _ => return None,
        };
        Some(advice(StopDecision::Yes, "Yes", why))
    }

    /// Reports a size that differs from the desired one or cannot be read, and the members that wait.
    pub(super) fn size_findings(&self) -> Vec<Finding> {
        let mut found = Vec::new();
        if let Some(Size { desired: Some(desired @ 1..), voters: voters @ 1.., .. }) = self.size()
            && desired as usize != voters
        {
            found.push(attention(
                format!("The number of voters is {voters}, but should be {desired}"),
                "The leader adds a server once it is in sync, and removes servers once the others form a quorum.",
                "wait if the size has just changed. Otherwise check that all desired servers are running.",
            ));
        }
        for (why, sids) in by_reason(self.join_reports(), |join| &join.size_error) {
            let title = format!("{} cannot read the desired size", server_list(&sids));
            found.push(attention(title, why, "remove that cause. Until then, the ensemble may not grow or shrink."));
        }
        found.extend(waiting(self.join_reports()));
        found
    }
}

/// Reports what these servers wait for, with one finding for each reason.
pub fn waiting<'a>(reports: impl Iterator<Item = &'a JoinStatus>) -> Vec<Finding> {
    let finding = |(why, sids): (&str, Vec<Sid>)| {
        let title = format!("{} {} waiting", server_list(&sids), if sids.len() == 1 { "is" } else { "are" });
        attention(title, why, "wait if servers are starting or stopping. Otherwise remove that cause.")
    };
    by_reason(reports, |join| &join.waiting_for).into_iter().map(finding).collect()
}

fn by_reason<'a>(
    reports: impl Iterator<Item = &'a JoinStatus>,
    reason: fn(&JoinStatus) -> &Option<String>,
) -> BTreeMap<&'a str, Vec<Sid>> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (why, sid) in reports.filter_map(|join| Some((reason(join).as_deref()?, join.server))) {
        groups.entry(why).or_default().push(sid);
    }
    groups
}

pub(super) fn attention(title: String, why: &str, remedy: &str) -> Finding {
    // A server's reason is a clause of a log line.
    let mut letters = why.trim_end_matches('.').chars();
    let first = letters.next().map(|letter| letter.to_ascii_uppercase());
    let why = first.into_iter().chain(letters).chain(['.']).collect();
    Finding { level: Severity::Attention, title, why, remedy: remedy.to_owned(), shown_by: Vec::new() }
}

#[cfg(test)]
mod tests {
    use quorate_core::config::Ensemble;

    use super::super::report::{NoStatus, ServerStatus};
    use super::*;

    /// Returns three members, of which the first `running` respond. With `voters`, server 1 leads.
    fn cluster(voters: bool, running: i64, change: fn(&mut JoinStatus)) -> Cluster {
        let kind = if voters { "participant" } else { "observer" };
        let lines: String = (1..=3).map(|id| format!("server.{id}=h{id}:1:2:{kind}\n")).collect();
        Cluster::collect(&Ensemble::read(&lines).unwrap(), &|member| {
            let mut join = JoinStatus {
                server: member.sid,
                size_source: "external".into(),
                desired_voters: Some(3),
                size_error: None,
                voters: (1..=3).filter(|_| voters).map(Sid).collect(),
                leaving: false,
                waiting_for: None,
            };
            change(&mut join);
            let role = if !voters {
                "looking"
            } else if member.sid.0 == 1 {
                "leader"
            } else {
                "follower"
            };
            let status = ServerStatus { role: role.into(), serving: voters, join: Some(join), ..Default::default() };
            (member.sid.0 <= running).then_some(status).ok_or(NoStatus::Unreachable)
        })
    }

    fn titles(cluster: &Cluster) -> Vec<String> {
        cluster.assess().1.into_iter().map(|finding| finding.title).collect()
    }

    #[test]
    fn a_size_that_differs_or_cannot_be_read_is_a_problem() {
        assert_eq!(titles(&cluster(true, 3, |_| {})), [""; 0]);
        let grown = cluster(true, 3, |join| match join.server.0 {
            1 => join.size_error = Some("expired".into()),
            _ => join.desired_voters = Some(5),
        });
        assert_eq!(titles(&grown), ["The number of voters is 3, but should be 5", "s1 cannot read the desired size"]);
    }

    #[test]
    fn servers_without_an_ensemble_say_what_they_wait_for_and_may_stop() {
        let waiting = cluster(false, 2, |join| join.waiting_for = Some("server 3 is silent".into()));
        let (verdict, findings) = waiting.assess();
        assert_eq!((verdict.level, titles(&waiting)), (Severity::Bad, vec!["s1 and s2 are waiting".to_owned()]));
        assert_eq!(findings[0].why, "Server 3 is silent.");
        assert_eq!(waiting.may_stop(Sid(2)).may, StopDecision::Yes);
    }

    #[test]
    fn only_a_current_size_of_zero_lets_a_quorum_stop() {
        let may = |change| cluster(true, 2, change).may_stop(Sid(2)).may;
        assert_eq!(may(|join| join.desired_voters = Some(0)), StopDecision::Yes);
        assert_eq!(may(|join| join.desired_voters = Some(1)), StopDecision::No);
        assert_eq!(
            may(|join| (join.desired_voters, join.size_error) = (Some(0), Some("403".into()))),
            StopDecision::No
        );
    }
}
