//! Keeps a server from leading on files that may be outdated, wrong or another ensemble's
//! (docs/recovery.md#when-a-server-waits).
//!
//! A shrunken ensemble and an old volume have the same files, and so do a clone and a server with an outdated template.
//! Only other servers or an operator can tell them apart. So the server asks in probes, and waits for the answers.

mod answers;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::{Configuration, Member, PeerConfig};
use crate::event::{Event, Health, Outbox, Resolution};
use crate::ids::{Millis, Now, Position, Sid};
use crate::join::report::{Report, Stage};
use crate::join::servers;
use crate::lineage::offer::Source;
use crate::lineage::{Identity, Relation};
use crate::mutant::plant;
use crate::peer::membership::Fact;
use crate::peer::{Peer, State};
use answers::{Answer, List};

/// Why a server with a readable disk takes no full part in elections.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Doubt {
    /// A stored member leads another ensemble, which has a quorum without this one.
    Rival,
    /// The server lines name none of the stored members, and have other quorums.
    Lines,
    /// The stored members have a quorum without most of the list, and too few of that have consented.
    List,
    /// The tree does not match the digests in the log.
    Tree,
}

impl Doubt {
    /// Returns whether the server still votes for another one that has all of its log.
    pub(super) const fn allows_support(self) -> bool {
        matches!(self, Self::List | Self::Tree)
    }
}

/// What a member has found out about its right to lead.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Consent {
    /// The server lines of the start, until the members change and the files follow. There are none with `--join`.
    pub(super) lines: Option<Arc<Configuration>>,
    /// Whether the members are beyond doubt, because the server has served with them or an operator has chosen them.
    is_given: bool,
    /// The stored members that were seen to lead another ensemble, and whether to serve too. They stay so while they
    /// are silent or restart, unless they were only elected.
    rivals: BTreeMap<Sid, bool>,
    /// The doubt with which the present election began, and whether the log has it.
    doubt: Option<Doubt>,
    report_at: Option<Millis>,
}

/// The time in ms after which a wait is logged, and after which that is repeated. Most end with the first answers.
const REPORT_AFTER_MS: [Millis; 2] = [2000, 60_000];

impl Consent {
    pub(super) fn new(cfg: &PeerConfig) -> Self {
        Self { lines: cfg.ensemble.clone().filter(|_| cfg.join.is_none()), ..Self::default() }
    }

    pub(super) fn give(&mut self) {
        (self.is_given, self.doubt, self.report_at) = (true, None, None);
        self.rivals.clear();
    }
}

impl Peer {
    /// Returns the voters that the operator's list asks for.
    fn listed_voters(&self) -> Vec<&Member> {
        match (&self.joining, &self.consent.lines) {
            (Some(joining), _) => joining.desired().collect(),
            (None, lines) => lines.iter().flat_map(|lines| lines.voters()).collect(),
        }
    }

    /// Returns the other listed servers, if this one can have a quorum without most of its list.
    #[doc(hidden)]
    pub fn bypassed(&self) -> Vec<&Member> {
        plant!(self.replica.cfg.mutants, RivalsAreIgnored => return Vec::new());
        let (me, mut listed) = (self.replica.cfg.sid, self.listed_voters());
        let is_bypassed = self.known_members().is_some_and(|active| active.bypasses(me, listed.iter().copied()));
        listed.retain(|member| is_bypassed && member.sid != me);
        listed
    }

    fn answers(&self) -> Vec<(Sid, Answer)> {
        let Some(active) = self.known_members() else { return Vec::new() };
        let answer = |sid: Sid| match self.probes.responses().get(&sid) {
            None => Answer::Awaited,
            Some(None) if self.probes.was_refused(sid) => Answer::NoServer,
            Some(None) => Answer::Silence,
            Some(Some(report)) => Answer::of(report, active, self.identity()),
        };
        self.bypassed().into_iter().map(|member| (member.sid, answer(member.sid))).collect()
    }

    fn lacks_consent_of_list(&self) -> bool {
        let list = match &self.joining {
            None => List::Lines,
            Some(joining) if joining.awaits_size() => return true,
            Some(joining) if joining.initial_size().is_none() => List::Replicas,
            Some(_) => List::Join,
        };
        plant!(self.replica.cfg.mutants, SilenceIsConsent => let list = List::Replicas);
        !list.consents(&self.answers().into_iter().map(|(_, answer)| answer).collect::<Vec<_>>())
    }

    pub(super) fn doubt(&self) -> Option<Doubt> {
        self.known_members()?;
        let is_open = !self.consent.is_given && !self.replica.disk.is_kept();
        if is_open && !self.consent.rivals.is_empty() {
            Some(Doubt::Rival)
        } else if is_open && self.membership.contradicted().is_some() {
            Some(Doubt::Lines)
        } else if self.has_wrong_tree() {
            Some(Doubt::Tree)
        } else {
            (is_open && self.lacks_consent_of_list()).then_some(Doubt::List)
        }
    }

    /// Notes the doubt with which an election begins, and starts to ask the servers that could end it.
    pub(super) fn begin_doubt(&mut self, now: Now) {
        let doubt = self.doubt();
        if core::mem::replace(&mut self.consent.doubt, doubt) != doubt {
            self.consent.report_at = doubt.map(|_| now.mono_ms + REPORT_AFTER_MS[0]);
        }
        if doubt.is_some() || !self.questioned().is_empty() {
            self.next_round.get_or_insert(now.mono_ms);
        }
    }

    /// Returns the election addresses of the servers whose answers this one needs, or that need its report.
    pub(super) fn questioned(&self) -> BTreeMap<Sid, Arc<str>> {
        let Some(active) = self.known_members() else { return BTreeMap::new() };
        let asks_all = self.replica.disk.is_kept() || (self.has_wrong_tree() && self.state.is_looking());
        let voters = active.voters().filter(|voter| asks_all || self.consent.rivals.contains_key(&voter.sid));
        let others = voters.chain(self.bypassed()).filter(|member| member.sid != self.replica.cfg.sid);
        others.map(|member| (member.sid, member.election_list())).collect()
    }

    /// Logs a wait that has lasted. Returns whether there is one.
    pub(super) fn report_doubt(&mut self, now: Now, out: &mut Outbox) -> bool {
        if let Some(at) = self.consent.report_at.as_mut().filter(|at| **at <= now.mono_ms) {
            *at = now.mono_ms + REPORT_AFTER_MS[1];
            self.doubt_obstacle().into_iter().for_each(|text| out.event(Event::Error(text)));
        }
        self.consent.doubt.is_some()
    }

    /// Notes the rivals that the election has met. Returns whether that has ended the election.
    pub(super) fn note_rivals(&mut self, now: Now, out: &mut Outbox) -> bool {
        plant!(self.replica.cfg.mutants, OldVolumesVoteBesideALeader => return false);
        let (consent, Some(election)) = (&mut self.consent, &self.election) else { return false };
        let known = consent.rivals.len();
        election.rivals().filter(|_| !consent.is_given).for_each(|sid| _ = consent.rivals.entry(sid).or_default());
        consent.rivals.len() > known && self.review_doubt(now, out)
    }

    /// Acts on the latest answers.
    pub(super) fn review_answers(&mut self, now: Now, out: &mut Outbox) {
        let (identity, Some(active)) = (self.identity(), self.known_members().cloned()) else { return };
        if self.state.is_recovering() {
            return;
        }
        let is_harmless = |report: &Report| match &report.stage {
            Stage::Loading => false,
            Stage::Unconfigured | Stage::Foreign => true,
            Stage::Configured(_) => !report.is_foreign_to(identity),
        };
        let probes = &self.probes;
        let leads = |sid: Sid| self.election.as_ref().is_some_and(|election| election.rivals().any(|it| it == sid));
        self.consent.rivals.retain(|sid, has_served| {
            let report = probes.report(*sid);
            *has_served |= report.is_some_and(Report::is_serving);
            let has_failed = !*has_served && !leads(*sid) && report.and_then(Report::known).is_some();
            active.is_voter(*sid) && !has_failed && !report.is_some_and(is_harmless)
        });
        let kin = probes.responses().values().flatten().filter(|report| report.relation(identity) == Relation::Kin);
        let newest = kin.filter_map(|report| Some(report.known()?.active.clone())).max_by_key(|it| it.version);
        if let Some(newer) = newest.filter(|newest| newest.version > active.version) {
            self.adopt_newer_members(&newer, now, out);
        }
        if self.state.is_looking() && self.all_voters_compute_this_tree() {
            let text = "the tree does not match the digests in the log, but all voters compute the same one, so the \
                 digests are taken to be wrong. Compare the tree with a backup";
            out.event(Event::Warning(text.into()));
            self.replica.accept_tree();
        }
        self.review_doubt(now, out);
    }

    /// Takes members that the ensemble has committed without this server, whose files are thus outdated.
    fn adopt_newer_members(&mut self, newer: &Configuration, now: Now, out: &mut Outbox) {
        // A learner gets them from its leader, and a leader that is changing the members may only be late to apply them.
        let is_deposed = self.state.elected_leader().is_some() && !self.replica.verifier.is_joint();
        if self.replica.cfg.features.reconfig && (is_deposed || self.state.is_looking()) {
            self.withdraw(now, out);
            self.observe(Fact::Committed(Source::Peer, newer.text().clone()), out);
            self.replica.disk.flush(now, out);
            self.start_election_when_idle(now, out);
        }
    }

    /// Returns whether every voter's tree fails its digests in the same way. ZooKeeper does log wrong digests, and no
    /// disk is left that could have a better tree. A server that agrees only with itself has no such evidence.
    fn all_voters_compute_this_tree(&self) -> bool {
        let Some(own) = self.digest_error() else { return false };
        let agrees = |sid: &Sid| {
            plant!(self.replica.cfg.mutants, WrongTreeLeads => return true);
            *sid == self.replica.cfg.sid || self.probes.report(*sid).is_some_and(|it| it.digest_error == Some(own))
        };
        let voters = self.replica.verifier.voters();
        self.has_wrong_tree() && voters.len() > 1 && voters.iter().all(agrees)
    }

    /// See [`Report::digest_error`]. Files that are known to be damaged prove nothing about the digests.
    pub(super) fn digest_error(&self) -> Option<u64> {
        let is_whole = !self.state.is_recovering() && self.replica.disk.health() != Health::Damaged;
        self.replica.history.digest_error().filter(|_| is_whole)
    }

    /// Begins the election again if the doubt has changed. Returns whether it does.
    fn review_doubt(&mut self, now: Now, out: &mut Outbox) -> bool {
        let doubt = self.doubt();
        if self.consent.doubt == doubt {
            false
        } else if self.state.is_looking() {
            self.restart_election(now, out);
            true
        } else if doubt == Some(Doubt::Rival) && self.state.elected_leader().is_some() {
            self.step_down(now, "a member leads another ensemble", out);
            true
        } else {
            false
        }
    }

    /// Takes note of the report of a server that has probed this one.
    pub(super) fn on_question(&mut self, now: Now, report: &Report, out: &mut Outbox) {
        let (Some(line), Some(known), false) = (&report.own, report.known(), self.state.is_recovering()) else {
            return;
        };
        let is_member = self.membership.active().is_some_and(|active| active.has_line_of(line));
        let is_foreign = report.is_foreign_to(self.identity());
        let bypasses = |active: &Arc<Configuration>| known.active.bypasses(line.sid, active.voters());
        if is_member
            && is_foreign
            && self.state.elected_leader().is_some()
            && self.known_members().is_some_and(bypasses)
        {
            self.standoff.on_rival(line.sid, &mut self.replica.ctx(now, out));
        }
        // An operator has accepted a loss on that server, which ends the wait of those that cannot know better.
        let is_listed =
            is_member || self.listed_voters().iter().any(|it| (it.sid, &it.quorum) == (line.sid, &line.quorum));
        let has_decided = self.replica.disk.is_kept() || self.replica.awaited_server() == Some(line.sid);
        if !(report.is_kept && is_listed) || has_decided || self.serves_with_leader() {
            return;
        }
        if self.health() != Health::Intact || self.doubt() == Some(Doubt::Lines) {
            self.resolve(now, Resolution::Follow { server: line.sid, committed: Position::default() }, out);
        } else if !is_foreign {
            self.consent.is_given = true;
        }
    }

    /// Draws the consequences of `quorate members resolve`, which recovery has just carried out.
    pub(super) fn follow_resolution(&mut self, now: Now, out: &mut Outbox) {
        if self.replica.disk.is_kept() {
            self.replica.accept_tree();
            if self.membership.contradicted().is_some() {
                // The original ensemble may go on beside this one.
                let Self { replica, .. } = self;
                replica.history.rename(Identity::of_founding(now.wall_ms, self.listed_address.unwrap_or_default()));
                replica.history.store_provenance(&replica.tree, &mut replica.disk, out);
            }
        } else if let Some(kept) = self.replica.awaited_server() {
            let lacks_kept = self.membership.active().is_some_and(|own| !own.is_voter(kept));
            let had_other_members = lacks_kept || self.doubt().is_some() || !self.bypassed().is_empty();
            self.consent.rivals.clear();
            // The stored members were set aside with their history, and so was the version of any list.
            let own = self.membership.active().filter(|own| own.version > 0 && self.joining.is_none());
            plant!(self.replica.cfg.mutants, AbandonedVersionStays => let own = None);
            if let Some(list) = self.consent.lines.as_ref().filter(|_| had_other_members).or(own) {
                self.observe(Fact::Joined(list.with_version(0)), out);
            }
        }
    }

    /// Returns whether the data of this server is known to be of another ensemble than that of a listed one.
    pub(super) fn meets_another_ensemble(&self) -> bool {
        let serves_another = |report: &Report| report.is_serving() && report.is_foreign_to(self.identity());
        // An answer is up to a round old, and its server may have taken this history since.
        let apart = self.bypassed().into_iter().filter(|member| !self.has_synced(member.sid));
        let mut listed = apart.filter_map(|member| self.probes.report(member.sid));
        !self.consent.rivals.is_empty() || listed.any(serves_another)
    }

    fn has_synced(&self, learner: Sid) -> bool {
        matches!(&self.state, State::Leading(p) if p.zab.handlers.values().any(|h| h.sid == Some(learner) && h.synced()))
    }

    /// Returns the listed servers for which this one would wait after a restart, although it serves now.
    #[must_use]
    pub fn awaited_after_restart(&self) -> Vec<Sid> {
        if self.serving() && self.lacks_consent_of_list() { self.unconsenting() } else { Vec::new() }
    }

    fn unconsenting(&self) -> Vec<Sid> {
        self.answers().into_iter().filter(|(_, answer)| *answer != Answer::Consent).map(|(sid, _)| sid).collect()
    }

    /// Says what this server waits for, what would end the wait, and which command does.
    pub(super) fn doubt_obstacle(&self) -> Option<String> {
        let (me, doubt) = (self.replica.cfg.sid, self.doubt()?);
        let ids = |members: &Configuration| servers(&members.voters().map(|voter| voter.sid).collect::<Vec<_>>());
        let cause = match doubt {
            Doubt::Rival => format!(
                "two ensembles: the data directory has {} as a member, but there it leads another ensemble. If this \
                 volume is left from an earlier installation, start this server with an empty one. If that volume is, \
                 start that server with its own or an empty one",
                servers(&self.consent.rivals.keys().copied().collect::<Vec<_>>())
            ),
            Doubt::Lines => format!(
                "the voters in the data directory are {}, none at an address of the server lines, which have {}. \
                 This server goes on when it reaches one of its members, or when its lines are up to date",
                ids(self.membership.contradicted()?),
                ids(self.known_members()?)
            ),
            Doubt::Tree => format!(
                "the tree does not match the digests in the log from {} on, so an older log may be missing. This \
                 server goes on when a voter with a right tree leads, or when it restarts with the missing file",
                self.replica.history.differs()?
            ),
            Doubt::List => {
                let missing = self.unconsenting();
                if missing.is_empty() {
                    return Some("waiting for the desired size, before this server may lead".into());
                }
                let state = if self.meets_another_ensemble() { "two ensembles: " } else { "" };
                format!(
                    "{state}the voters in the data directory, {}, have a quorum without most of this server's list, so \
                     the volume may be an old one. This server goes on when most of its list agrees, as an empty or \
                     removed server does. It has no agreement from {}: start them, or shorten the list",
                    ids(self.known_members()?),
                    servers(&missing)
                )
            }
        };
        Some(format!(
            "{cause}. No files were changed. To go on with this server's data, and give up what only others have, run \
             `quorate members resolve ZOO.CFG --keep {me}`"
        ))
    }
}
