//! The health assessment as `quorate members` shows it, for the active configuration or a proposed one.

use quorate_client::failure::{Failure, Outcome};
use quorate_client::four_letter::FourLetterClient;
use quorate_client::health::cluster::{self, Cluster};
use quorate_client::health::report::{ServerStatus, parse_role};
use quorate_client::health::{describe_tolerance, synced_voters};
use quorate_core::config::{Ensemble, Member};
use quorate_core::event::Role;
use quorate_core::ids::Sid;
use quorate_support::output::print_line;
use serde::Serialize;

use crate::screen::print_json;

/// A member, and the mode that it reported.
#[derive(Serialize)]
struct MemberStatus {
    id: i64,
    /// The first of `addresses`.
    address: String,
    /// All quorum addresses.
    addresses: Vec<String>,
    role: &'static str,
    /// The mode from `srvr`, or `None` if the member is not serving or cannot be queried.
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
    #[serde(skip)]
    votes: bool,
    #[serde(skip)]
    is_in_sync: bool,
}

impl MemberStatus {
    fn new(row: &cluster::MemberStatus, ensemble: &Ensemble, member: &Member) -> Self {
        let mode = row.role().filter(|role| *role != Role::Looking.name()).map(str::to_owned);
        Self {
            id: member.sid.0,
            address: member.quorum.to_string(),
            addresses: member.quorum_addresses().map(str::to_owned).collect(),
            role: if row.votes() { "participant" } else { "observer" },
            group: member.group,
            weight: member.group.map(|_| member.weight),
            is_unasked: mode.is_none() && !FourLetterClient::can_find(ensemble, member),
            mode,
            votes: row.votes(),
            is_in_sync: row.synced,
        }
    }

    fn is(&self, role: Role) -> bool {
        self.mode.as_deref() == Some(role.name())
    }

    /// Returns whether the member currently acknowledges proposals, as the leader or a follower.
    fn acknowledges(&self) -> bool {
        self.is(Role::Leading) || self.is(Role::Following)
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
    #[serde(skip)]
    cluster: Cluster,
}

impl EnsembleStatus {
    /// Queries every member of `members`. A member whose server line changes is also tried at its address in the active
    /// configuration, where it listens until the change is committed.
    pub(super) fn of(members: &Ensemble, current: &Ensemble, four_letter: &FourLetterClient) -> Self {
        let cluster = Cluster::collect(members, &|member| {
            let moved = current.member(member.sid).filter(|is| *is != member);
            let status = match (four_letter.status(members, member), moved) {
                (Ok(status), _) if status.serving => status,
                (status, Some(is)) => four_letter.status(current, is).or(status)?,
                (status, None) => status?,
            };
            // A standalone server has a history of its own, against which the members must not be measured.
            let serving = status.serving && parse_role(&status.role) != Some(Role::Standalone);
            Ok(ServerStatus { serving, ..status })
        });
        let rows = cluster.rows.iter().zip(&members.members);
        let rows: Vec<_> = rows.map(|(row, member)| MemberStatus::new(row, members, member)).collect();
        let unasked: Vec<_> = rows.iter().filter(|m| m.is_unasked).map(|m| m.id).collect();
        for id in &unasked {
            eprintln!("cannot query server {id}, so it counts as down: its server line has no client port");
        }
        let synced = cluster.evaluate(|all, _| synced_voters(all));
        let fatal = cluster.evaluate(|_, quorum| quorum.failures_to_lose(&synced));
        Self {
            version: format!("{:x}", members.version),
            voters: members.voters().count(),
            members: rows,
            in_step: synced.len(),
            quorum: fatal > 0,
            may_fail: fatal.saturating_sub(1),
            unasked,
            cluster,
        }
    }

    fn is_quorum(&self, is_available: fn(&MemberStatus) -> bool) -> bool {
        let available: Vec<_> = self.members.iter().filter(|m| is_available(m)).map(|m| Sid(m.id)).collect();
        self.cluster.evaluate(|_, quorum| (quorum.is)(&available))
    }

    /// Fails if the leader would reject this configuration. The servers that acknowledge proposals now must form a
    /// quorum of it.
    pub(super) fn check_quorum(&self) -> Outcome {
        if self.is_quorum(MemberStatus::acknowledges) {
            return Ok(());
        }
        let voters = |are: fn(&MemberStatus) -> bool| {
            let ids = self.members.iter().filter(|m| m.votes && are(m)).map(|m| m.id.to_string());
            ids.collect::<Vec<_>>().join(", ")
        };
        if self.is_quorum(|m| m.acknowledges() || m.is_unasked) {
            let text = format!(
                "cannot tell whether a quorum would remain; these voters cannot be queried: {}",
                voters(|m| m.is_unasked)
            );
            let hint = "add the client port (...;2181) to each of their server lines, all in one `quorate members add`";
            return Err(Failure::new(text).hint(hint));
        }
        if self.quorum {
            let observers = voters(|m| m.is_in_sync && !m.acknowledges());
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
            voters(|m| !m.is_in_sync)
        );
        Err(Failure::new(text)
            .hint("start those servers first, with a configuration that lists the current members and themselves"))
    }

    /// Returns whether there is a leader, and every member that was in sync before the change is in sync again in its
    /// new role.
    pub(super) fn has_converged(&self, expected: &Self) -> bool {
        let was_there = |m: &&MemberStatus| expected.members.iter().any(|was| was.id == m.id && was.is_in_sync);
        let has_its_role = |m: &MemberStatus| m.is_in_sync && m.acknowledges() == m.votes;
        self.members.iter().filter(was_there).all(has_its_role) && self.members.iter().any(|m| m.is(Role::Leading))
    }

    pub(super) fn all_serve(&self) -> bool {
        self.members.iter().all(|m| m.is_in_sync)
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
            (true, n) => describe_tolerance(n),
        };
        print_line(&format!("{}/{} voters in sync; {verdict}", self.in_step, self.voters));
    }
}
