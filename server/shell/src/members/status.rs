//! The status of an ensemble's members, now or after a proposed change: the mode of each one, and how many failures the
//! ensemble tolerates.

use std::collections::BTreeMap;
use std::thread;

use quorate_client::failure::{Failure, Outcome};
use quorate_client::four_letter::FourLetterClient;
use quorate_core::config::{Ensemble, Member, MemberKind};
use quorate_support::output::print_line;
use serde::Serialize;

use crate::screen::print_json;

/// The maximum number of members that are queried concurrently.
const CONCURRENT_QUERIES: usize = 32;

/// A member, and the mode that it reported.
#[derive(Serialize)]
struct MemberStatus {
    id: i64,
    /// The first of `addresses`.
    address: String,
    /// All quorum addresses.
    addresses: Vec<String>,
    role: &'static str,
    /// The mode from `srvr`. `leader`, `follower` and `observer` are in sync; `standalone` and `read-only` are not.
    /// `None` if the member is not serving or cannot be queried.
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<i64>,
    /// The member's weight within its group.
    #[serde(skip_serializing_if = "Option::is_none")]
    weight: Option<i64>,
    /// Whether the member's server line gives no address to query it at. Such a member counts as down.
    #[serde(skip)]
    is_unasked: bool,
}

impl MemberStatus {
    fn new(member: &Member, mode: Option<String>) -> Self {
        Self {
            id: member.sid.0,
            address: member.quorum.to_string(),
            addresses: member.quorum_addresses().map(str::to_owned).collect(),
            role: if member.kind == MemberKind::Participant { "participant" } else { "observer" },
            mode,
            group: member.group,
            weight: member.group.map(|_| member.weight),
            is_unasked: false,
        }
    }

    fn votes(&self) -> bool {
        self.role == "participant"
    }

    /// Returns whether the member currently acknowledges proposals, as the leader or a follower.
    fn acknowledges(&self) -> bool {
        matches!(self.mode.as_deref(), Some("leader" | "follower"))
    }

    fn is_in_sync(&self) -> bool {
        self.acknowledges() || self.mode.as_deref() == Some("observer")
    }
}

/// The status of an ensemble's members, and how many failures it tolerates.
#[derive(Serialize)]
pub(super) struct EnsembleStatus {
    version: String,
    members: Vec<MemberStatus>,
    voters: usize,
    in_step: usize,
    /// Whether the voters that are in sync form a quorum.
    quorum: bool,
    /// How many of the in-sync voters can fail without losing quorum, in the worst case.
    may_fail: usize,
    /// The ids of the members whose server lines give no address to query them at.
    unasked: Vec<i64>,
}

impl EnsembleStatus {
    /// Queries every member of `members`. A member whose server line changes is also tried at its address in the active
    /// configuration, where it listens until the change is committed.
    pub(super) fn of(members: &Ensemble, current: &Ensemble, four_letter: &FourLetterClient) -> Self {
        let ask = |member: &Member| {
            let at_current_address =
                || current.member(member.sid).filter(|is| *is != member).and_then(|is| four_letter.mode(current, is));
            let mode = four_letter.mode(members, member).or_else(at_current_address);
            MemberStatus {
                is_unasked: mode.is_none() && !FourLetterClient::can_find(members, member),
                ..MemberStatus::new(member, mode)
            }
        };
        let ask_together = |some: &[Member]| {
            thread::scope(|scope| {
                let asked: Vec<_> = some.iter().map(|member| scope.spawn(|| ask(member))).collect();
                asked.into_iter().map(|asked| asked.join().expect("a query does not panic")).collect::<Vec<_>>()
            })
        };
        let status =
            Self::new(members.version, members.members.chunks(CONCURRENT_QUERIES).flat_map(ask_together).collect());
        for id in &status.unasked {
            eprintln!("cannot query server {id}, so it counts as down: its server line has no client port");
        }
        status
    }

    fn new(version: i64, members: Vec<MemberStatus>) -> Self {
        let fatal = failures_to_lose_quorum(&members, MemberStatus::is_in_sync);
        Self {
            version: format!("{version:x}"),
            voters: members.iter().filter(|m| m.votes()).count(),
            in_step: members.iter().filter(|m| m.votes() && m.is_in_sync()).count(),
            quorum: fatal > 0,
            may_fail: fatal.saturating_sub(1),
            unasked: members.iter().filter(|m| m.is_unasked).map(|m| m.id).collect(),
            members,
        }
    }

    /// Fails if the leader would reject this configuration. The servers that acknowledge proposals now must form a
    /// quorum of it.
    pub(super) fn check_quorum(&self) -> Outcome {
        if failures_to_lose_quorum(&self.members, MemberStatus::acknowledges) > 0 {
            return Ok(());
        }
        let voters = |are: fn(&MemberStatus) -> bool| {
            let ids = self.members.iter().filter(|m| m.votes() && are(m)).map(|m| m.id.to_string());
            ids.collect::<Vec<_>>().join(", ")
        };
        if failures_to_lose_quorum(&self.members, |m| m.acknowledges() || m.is_unasked) > 0 {
            let text = format!(
                "cannot tell whether a quorum would remain; these voters cannot be queried: {}",
                voters(|m| m.is_unasked)
            );
            let hint = "add the client port (...;2181) to each of their server lines, all in one `quorate members add`";
            return Err(Failure::new(text).hint(hint));
        }
        if self.quorum {
            let observers = voters(|m| m.is_in_sync() && !m.acknowledges());
            let text = format!(
                "the new configuration has no quorum to commit the change, because these voters are still \
                 observers: {observers}"
            );
            return Err(
                Failure::new(text).hint("promote them to participants one at a time, before removing other voters")
            );
        }
        let text = format!(
            "the ensemble would lose quorum: {}/{} voters would be in sync; not in sync: {}",
            self.in_step,
            self.voters,
            voters(|m| !m.is_in_sync())
        );
        Err(Failure::new(text)
            .hint("start those servers first, with a configuration that lists the current members and themselves"))
    }

    /// Returns whether there is a leader, and every member that was in sync before the change is in sync again in its
    /// new role.
    pub(super) fn has_converged(&self, expected: &Self) -> bool {
        let was_there = |m: &&MemberStatus| expected.members.iter().any(|was| was.id == m.id && was.is_in_sync());
        let has_its_role = |m: &MemberStatus| m.is_in_sync() && m.acknowledges() == m.votes();
        let is_led = |status: &Self| status.members.iter().any(|m| m.mode.as_deref() == Some("leader"));
        self.members.iter().filter(was_there).all(has_its_role) && is_led(self)
    }

    pub(super) fn all_serve(&self) -> bool {
        self.members.iter().all(MemberStatus::is_in_sync)
    }

    pub(super) fn show(&self, json: bool) {
        if json {
            print_json(self);
            return;
        }
        for m in &self.members {
            let place = m.group.zip(m.weight).map(|(group, weight)| format!("  group {group}, weight {weight}"));
            let silent = if m.is_unasked { "unknown" } else { "down" };
            let (mode, place) = (m.mode.as_deref().unwrap_or(silent), place.unwrap_or_default());
            print_line(&format!("{:>4}  {:<12} {mode:<10} {}{place}", m.id, m.role, m.addresses.join("|")));
        }
        let verdict = match (self.quorum, self.may_fail) {
            (false, _) if !self.unasked.is_empty() => "some members could not be queried".to_owned(),
            (false, _) => "no quorum".to_owned(),
            (true, 0) => "one more failure loses quorum".to_owned(),
            (true, 1) => "tolerates 1 failure".to_owned(),
            (true, n) => format!("tolerates {n} failures"),
        };
        print_line(&format!("{}/{} voters in sync; {verdict}", self.in_step, self.voters));
    }
}

/// Returns the smallest number of available voters whose failure loses quorum, or 0 if the available voters are not a
/// quorum. Without groups, all voters count as one group with weight 1 each.
fn failures_to_lose_quorum(members: &[MemberStatus], is_available: fn(&MemberStatus) -> bool) -> usize {
    let mut groups: BTreeMap<Option<i64>, (i128, Vec<i128>)> = BTreeMap::new();
    for m in members.iter().filter(|m| m.votes()) {
        let ((all, present), weight) = (groups.entry(m.group).or_default(), i128::from(m.weight.unwrap_or(1)));
        *all += weight;
        present.extend(is_available(m).then_some(weight));
    }
    // In the worst case, a group loses its heaviest members first, and the ensemble loses the groups that need the
    // fewest failures.
    let lost_with = |(all, mut present): (i128, Vec<i128>)| {
        present.sort_unstable();
        let sums = present.iter().scan(0, |sum, weight| {
            *sum += weight;
            Some(*sum)
        });
        sums.filter(|sum| 2 * sum > all).count()
    };
    let mut losses: Vec<usize> = groups.into_values().filter(|(all, _)| *all > 0).map(lost_with).collect();
    losses.sort_unstable();
    losses[..losses.len().div_ceil(2)].iter().sum()
}

#[cfg(test)]
mod tests {
    use quorate_core::mutant::Mutants;
    use quorate_core::quorum::{Tally, Verifier};

    use super::*;

    /// Compares the computed fault tolerance with a brute-force search over all sets of failed servers, using the
    /// servers' own quorum verifier.
    #[test]
    fn fault_tolerance_matches_brute_force() {
        for (voters, groups) in [
            (4, ""),
            (5, ""),
            (5, "group.1=1:2:3:4:5\nweight.1=3\nweight.2=0"),
            (4, "group.1=1:2\ngroup.2=3:4"),
            (6, "group.1=1:2:3\ngroup.2=4:5\ngroup.3=6\nweight.6=0\nweight.4=2"),
            (9, "group.1=1:2:3\ngroup.2=4:5:6\ngroup.3=7:8:9"),
        ] {
            let lines: String = (1..=voters).map(|id| format!("server.{id}=h:1:2\n")).collect();
            let ensemble = Ensemble::read(&(lines + groups)).expect("members");
            let quorums = Verifier::new(&ensemble, Mutants::none());
            let has = |set: u32, m: &Member| set >> (m.sid.0 - 1) & 1 == 1;
            let is_quorum = |set: u32| {
                let mut tally = Tally::new();
                ensemble.voters().filter(|m| has(set, m)).for_each(|m| _ = tally.add(&quorums, m.sid));
                tally.is_quorum(&quorums)
            };
            for up in 0..1_u32 << voters {
                let member_status = |m| MemberStatus::new(m, has(up, m).then(|| "follower".to_owned()));
                let status = EnsembleStatus::new(1, ensemble.members.iter().map(member_status).collect());
                let fatal =
                    (0..=up).filter(|lost| lost & !up == 0 && !is_quorum(up & !lost)).map(u32::count_ones).min();
                let may_fail = fatal.expect("the empty set is not a quorum").saturating_sub(1) as usize;
                assert_eq!((status.quorum, status.may_fail), (is_quorum(up), may_fail), "{up:b} of {groups:?}");
            }
        }
    }
}
