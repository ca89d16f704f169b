//! Ends the service of a server whose own list names another ensemble (docs/membership.md#two-ensembles).
//!
//! A server whose members are fewer than its operator's list may have a quorum without most of that list. It then probes
//! the listed servers. It *yields* if a majority of them serves as another ensemble, which has this server as a member.
//! Two sides with the same list therefore never both yield, and no visitor can stop an ensemble.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::{Configuration, Ensemble, Member, PeerConfig};
use crate::event::{Event, Outbox};
use crate::ids::{Millis, Now, Sid};
use crate::join::probes::Probes;
use crate::join::report::{Report, Stage};
use crate::join::servers;
use crate::lineage::{Identity, Relation};
use crate::mutant::plant;
use crate::peer::Peer;
use crate::peer::join::{LISTENING_ROUNDS, round_ms};
use crate::peer::membership::Fact;

/// What a server knows about the listed servers that could be another ensemble.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Rivals {
    pub(super) probes: Probes,
    /// The server lines of the start, until the members change and the files follow. There are none with `--join`.
    pub(super) lines: Option<Arc<Configuration>>,
    /// The servers that were last seen to serve in another ensemble.
    found: BTreeSet<Sid>,
    has_yielded: bool,
    /// The rounds of probes that precede the first vote.
    rounds_to_wait: i64,
    pub(super) next_round: Option<Millis>,
}

impl Rivals {
    /// Returns `None` for a server whose members cannot change.
    pub(super) fn new(cfg: &PeerConfig, joins_as: Option<&Member>) -> Option<Self> {
        let lines = cfg.ensemble.clone().filter(|_| cfg.features.reconfig)?;
        let probes = Probes::new(cfg, joins_as.or(lines.member(cfg.sid)));
        let lines = joins_as.is_none().then_some(lines);
        Some(Self { probes, lines, found: BTreeSet::new(), has_yielded: false, rounds_to_wait: 0, next_round: None })
    }
}

/// Returns the other `desired` servers, if `me` can have a quorum of `active` without a majority of them.
fn suspects<'a>(me: Sid, active: &Ensemble, desired: &[&'a Member]) -> Vec<&'a Member> {
    let listed = desired.iter().filter(|member| active.is_voter(member.sid)).count();
    let needed = listed.min(active.voters().count() / 2 + 1);
    let is_split = active.is_voter(me) && desired.len() - needed > desired.len() / 2;
    desired.iter().copied().filter(|member| is_split && member.sid != me).collect()
}

/// Returns whether the server `me` can have a quorum of its members `active` without a majority of its server `lines`.
pub fn bypasses(me: Sid, active: &Ensemble, lines: &Ensemble) -> bool {
    !suspects(me, active, &lines.voters().collect::<Vec<_>>()).is_empty()
}

/// Returns whether the report from the address of `listed` shows a rival of the server `me`, unless it shows neither.
/// A rival stays one while it is silent, restarts or elects.
fn is_rival(me: &Member, identity: Option<Identity>, listed: &Member, report: &Report) -> Option<bool> {
    let known = match &report.stage {
        Stage::Loading => return None,
        Stage::Unconfigured | Stage::Foreign => return Some(false),
        Stage::Configured(known) => known,
    };
    let is_other = report.identity.is_some() && report.relation(identity) != Relation::Kin;
    let is_listed = report.own.as_ref().is_some_and(|own| own.sid == listed.sid) && known.active.has_line_of(listed);
    if is_other && is_listed && known.active.has_line_of(me) { known.is_serving.then_some(true) } else { Some(false) }
}

impl Peer {
    /// Returns the voters that the operator's list asks for.
    fn desired_voters(&self) -> Vec<&Member> {
        match (&self.joining, self.rivals.as_ref().and_then(|rivals| rivals.lines.as_ref())) {
            (Some(joining), _) => joining.desired().collect(),
            (None, lines) => lines.into_iter().flat_map(|lines| lines.voters()).collect(),
        }
    }

    pub(super) fn suspects(&self) -> Vec<&Member> {
        plant!(self.replica.cfg.mutants, RivalsAreIgnored => return Vec::new());
        let active = self.known_members();
        active.map_or_else(Vec::new, |active| suspects(self.replica.cfg.sid, active, &self.desired_voters()))
    }

    /// Returns the lines of the servers to which this one has yielded.
    #[doc(hidden)]
    pub fn rivals(&self) -> Vec<&Member> {
        let is_found = |sid| self.rivals.as_ref().is_some_and(|it| it.has_yielded && it.found.contains(&sid));
        self.suspects().into_iter().filter(|member| is_found(member.sid)).collect()
    }

    pub(super) fn has_yielded(&self) -> bool {
        self.rivals.as_ref().is_some_and(|rivals| rivals.has_yielded)
    }

    /// Returns whether this server abstains until the first responses are due. It must not be silent meanwhile: servers
    /// that it has removed learn that from its notifications, and would otherwise elect one of themselves.
    pub(super) fn awaits_rivals(&self) -> bool {
        self.rivals.as_ref().is_some_and(|rivals| rivals.rounds_to_wait > 0)
    }

    /// Compares the members that recovery has found with the server lines.
    pub(super) fn compare_with_lines(&mut self, now: Now, out: &mut Outbox) {
        let Some(lines) = self.rivals.as_ref().and_then(|rivals| rivals.lines.clone()) else { return };
        if self.has_yielded() && self.replica.awaited_server().is_some() {
            // The stored members were set aside with their history.
            self.observe(Fact::Joined(lines), out);
        }
        let is_lacking = |sid: &Sid| self.known_members().is_some_and(|active| !active.is_voter(*sid));
        let lacking: Vec<Sid> = self.suspects().iter().map(|member| member.sid).filter(is_lacking).collect();
        let Some(rivals) = self.rivals.as_mut().filter(|_| !lacking.is_empty()) else { return };
        rivals.next_round = Some(now.mono_ms);
        if self.role_history.elections == 0 {
            rivals.rounds_to_wait = LISTENING_ROUNDS + 1;
            out.event(Event::Warning(format!(
                "the members in the data directory lack {} of the server lines, so this server first asks whether those \
                 are another ensemble. If they were removed, remove their lines too",
                servers(&lacking)
            )));
        }
    }

    /// Probes the listed servers for as long as they could be another ensemble.
    pub(super) fn run_rival_round(&mut self, now: Now, out: &mut Outbox) {
        let targets: BTreeMap<_, _> = self.suspects().iter().map(|m| (m.sid, m.election_list())).collect();
        let Some(rivals) = &mut self.rivals else { return };
        rivals.probes.run(&targets, now.mono_ms, out);
        rivals.next_round =
            (!targets.is_empty() || !rivals.probes.is_idle()).then(|| now.mono_ms + round_ms(&self.replica.cfg));
        let ends_wait = rivals.rounds_to_wait == 1 || (rivals.rounds_to_wait > 1 && targets.is_empty());
        rivals.rounds_to_wait = if ends_wait { 0 } else { (rivals.rounds_to_wait - 1).max(0) };
        self.review_rivals(now, out);
        if ends_wait && self.state.is_looking() {
            self.restart_election(now, out);
        }
    }

    /// Yields, or takes part again, by the latest responses.
    pub(super) fn review_rivals(&mut self, now: Now, out: &mut Outbox) {
        let (Some(rivals), false) = (&self.rivals, self.state.is_recovering()) else { return };
        let me = self.known_members().and_then(|active| active.member(self.replica.cfg.sid));
        let is_found = |listed: &&Member| {
            let shown =
                || is_rival(me?, self.identity(), listed, rivals.probes.responses().get(&listed.sid)?.as_ref()?);
            shown().unwrap_or(rivals.found.contains(&listed.sid))
        };
        let found: BTreeSet<Sid> = self.suspects().into_iter().filter(is_found).map(|m| m.sid).collect();
        let yields = found.len() > self.desired_voters().len() / 2;
        let Some(rivals) = &mut self.rivals else { return };
        rivals.found = found;
        if core::mem::replace(&mut rivals.has_yielded, yields) == yields {
            return;
        }
        if let Some(text) = self.rival_obstacle() {
            out.event(Event::Error(text));
            self.withdraw(now, out);
        } else if self.state.is_settling() {
            self.start_election_when_idle(now, out);
        }
    }

    /// Forgets the rivals, because an operator has chosen this server's history.
    pub(super) fn forget_rivals(&mut self, out: &mut Outbox) {
        if let Some(rivals) = &mut self.rivals {
            rivals.probes.forget(|_| true, out);
            (rivals.found, rivals.has_yielded) = Default::default();
        }
    }

    /// Notes a probe from a member that can lead without this server's quorum, with the data of another ensemble.
    pub(super) fn note_rival_caller(&mut self, now: Now, report: &Report, out: &mut Outbox) {
        let (Some(line), Some(known), Some(active)) = (&report.own, report.known(), self.known_members()) else {
            return;
        };
        if active.has_line_of(line)
            && bypasses(line.sid, &known.active, active)
            && report.is_foreign_to(self.identity())
            && self.state.elected_leader().is_some()
        {
            self.standoff.on_rival(line.sid, &mut self.replica.ctx(now, out));
        }
    }

    pub(super) fn rival_obstacle(&self) -> Option<String> {
        let found: Vec<Sid> = self.rivals.as_ref().filter(|rivals| rivals.has_yielded)?.found.iter().copied().collect();
        Some(format!(
            "two ensembles: {} of this server's own list serve without it, with other data. This server keeps its \
             files, and neither votes nor serves. Run `quorate members resolve` to compare the histories and choose one",
            servers(&found)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Zxid;
    use crate::join::report::Known;

    const SERVERS: i64 = 5;

    /// Returns the ensemble of the servers in a set of bits.
    fn ensemble(set: u32, host: &str) -> Arc<Configuration> {
        let lines = (1..=SERVERS).filter(|n| set >> (n - 1) & 1 == 1).map(|n| format!("server.{n}={host}{n}:1:2\n"));
        Configuration::read(lines.collect::<String>().into()).expect("valid lines")
    }

    fn report(own: &Member, active: &Arc<Configuration>, identity: Option<Identity>, is_serving: bool) -> Report {
        let stage = Stage::Configured(Known { active: active.clone(), is_serving, is_final: true, is_durable: true });
        let own = Some(own.clone());
        Report { own, settings: 0, is_available: true, has_history: true, stage, identity, initial_size: None }
    }

    fn identity(n: Millis) -> Option<Identity> {
        (n > 0).then(|| Identity::of_znode(Zxid(1), n))
    }

    /// Each listed server runs with the members `sides[1]` if it is in the set `first`, and otherwise with `sides[0]`.
    #[test]
    fn of_two_sides_with_one_list_the_minority_yields_and_never_both() {
        let (all, mut splits) = ((0..1 << SERVERS).map(|set| ensemble(set.max(1), "s")).collect::<Vec<_>>(), 0);
        let desired: Vec<&Member> = all[all.len() - 1].voters().collect();
        for (first, a, b) in (0..1 << (3 * SERVERS)).map(|n: usize| (n >> 10, n >> 5 & 31, n & 31)) {
            let (sides, side) = ([&all[a], &all[b]], |member: &Member| first >> (member.sid.0 - 1) & 1);
            let yields = |me: &Member| {
                let is_found = |other: &&&Member| {
                    let theirs = report(other, sides[side(other)], identity(side(other) as Millis + 1), true);
                    is_rival(me, identity(side(me) as Millis + 1), other, &theirs) == Some(true)
                };
                suspects(me.sid, sides[side(me)], &desired).iter().filter(is_found).count() > desired.len() / 2
            };
            let yielding: BTreeSet<usize> = desired.iter().filter(|me| yields(me)).map(|me| side(me)).collect();
            assert!(yielding.len() < 2, "{first:b} {a:b} {b:b}");
            let has_quorum = b > 0 && (b & first).count_ones() > b.count_ones() / 2;
            let is_outnumbered = a == all.len() - 1 && first.count_ones() <= 2;
            assert!(!(has_quorum && is_outnumbered) || yielding.contains(&1), "{first:b} {b:b}");
            splits += yielding.len();
        }
        assert!(splits > 0);
    }

    #[test]
    fn a_rival_serves_at_its_own_address_in_another_ensemble_that_lists_this_server() {
        let list = ensemble(0b111, "s");
        let (me, listed) = (&list.members[0], &list.members[1]);
        let others = [(list.clone(), true), (ensemble(0b110, "s"), false), (ensemble(0b111, "elsewhere"), false)];
        for ((active, lists_both), n) in others.iter().flat_map(|other| (0..12).map(move |n| (other, n))) {
            let (is_serving, is_itself, theirs) = (n & 1 > 0, n & 2 > 0, n / 4);
            let own = if is_itself { listed } else { &list.members[2] };
            let shown = is_rival(me, identity(1), listed, &report(own, active, identity(theirs), is_serving));
            let is_other = *lists_both && is_itself && theirs == 2;
            assert_eq!(shown, if is_other { is_serving.then_some(true) } else { Some(false) }, "{n}");
        }
    }
}
