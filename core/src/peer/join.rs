//! Carries out the decisions of [`crate::join`] on a server with `--join`.
//!
//! Such a server has no server lines to fall back on, so it stores each configuration that becomes active in
//! `quorate/members`. Until it has one, it stays out of elections.

mod members;
mod status;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::{Configuration, Ensemble, JoinOptions, MAX_SIZE, Member, SizeSource};
use crate::event::{Event, JoinEvent, Outbox, Role};
use crate::ids::{LinkId, Millis, Now, Sid};
use crate::join::advice::Advice;
use crate::join::probes::Probes;
use crate::join::report::{Known, Report, Stage, checksum};
use crate::join::resize::{Applicant, Progress, Resize};
use crate::join::{FOUNDER, SIZE_NODE, desired, is_desired, leave, resize, start};
use crate::mutant::plant;
use crate::peer::consent::Doubt;
use crate::peer::membership::Fact;
use crate::peer::{Peer, Shutdown, State};
use crate::zab::leader::Leader;

/// Whether a server knows its ensemble.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Members {
    Unknown,
    /// The stored configuration of this version contradicts the list.
    Elsewhere {
        advice: Advice,
        version: i64,
    },
    Known,
}

/// Whether a server was asked to stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Leaving {
    No,
    Requested,
    Granted,
}

/// The state of a server's self-managed membership.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Joining {
    options: JoinOptions,
    members: Members,
    /// The last size that could be read.
    size: Option<u32>,
    /// Why the latest read has failed.
    size_error: Option<String>,
    leaving: Leaving,
    /// Above the size: the version of a configuration that is confirmed to do without this server.
    removed_in: Option<i64>,
    /// On a leader: the learners that want to become voters.
    applicants: BTreeMap<Sid, Applicant>,
    /// The servers of other ensembles that have probed this one: whether each has a leader, and when to forget it.
    foreign_callers: BTreeMap<Sid, (bool, Millis)>,
    /// When this server last had a leader, or began to look for one.
    served_ms: Millis,
    /// On a leader: the initial size that the founder has reported, with the connection on which it followed then.
    founder_size: Option<(Option<LinkId>, u32)>,
    /// On a leader: the connection on which the founder followed when it was probed.
    founder_link: Option<LinkId>,
    advice: Option<Advice>,
}

impl Joining {
    pub(super) fn new(options: JoinOptions, now: Now) -> Self {
        Self {
            options,
            members: Members::Unknown,
            size: None,
            size_error: None,
            leaving: Leaving::No,
            removed_in: None,
            applicants: BTreeMap::new(),
            foreign_callers: BTreeMap::new(),
            served_ms: now.mono_ms,
            founder_size: None,
            founder_link: None,
            advice: None,
        }
    }

    /// Returns whether the size comes from outside, and its first read has not ended.
    pub(super) const fn awaits_size(&self) -> bool {
        self.initial_size().is_none() && self.size.is_none() && self.size_error.is_none()
    }

    pub(super) const fn initial_size(&self) -> Option<u32> {
        if let SizeSource::Replicated { initial } = self.options.size { Some(initial) } else { None }
    }

    /// Returns the size with which the founder would found another ensemble, if it has said so.
    fn size_of_founder(&self, probes: &Probes) -> Option<u32> {
        if self.options.own.sid == FOUNDER { self.initial_size() } else { probes.report(FOUNDER)?.initial_size }
    }

    /// Returns the listed servers within the size that the operator has given. A size in the tree does not count, because
    /// the volume may be that of another ensemble.
    pub(super) fn desired(&self) -> impl Iterator<Item = &Member> {
        desired(self.initial_size().or(self.size).unwrap_or(0)).filter_map(|sid| self.options.list.entry(sid))
    }

    /// Returns the size by which members may be changed: none after a failed read, and never 0.
    fn usable_size(&self) -> Option<u32> {
        self.size.filter(|size| *size > 0 && self.size_error.is_none())
    }

    /// Returns the size if this server is above it. A size of 0 stops all servers and removes none.
    fn exceeded_size(&self) -> Option<u32> {
        self.size.filter(|size| *size > 0 && !is_desired(self.options.own.sid, *size))
    }

    /// Returns whether this server wants the leader to add it, or to correct its line.
    fn has_application(&self, active: &Ensemble) -> bool {
        let own = &self.options.own;
        self.exceeded_size().is_none() && (!active.is_voter(own.sid) || resize::is_outdated(active, own))
    }

    /// Records a read of the size. `Ok(None)` means that none is set.
    fn set_size(&mut self, read: Result<Option<u32>, String>, probes: &mut Probes, out: &mut Outbox) {
        let was_above = self.exceeded_size().is_some();
        let error = match read {
            Ok(Some(size)) if size > MAX_SIZE => Some(format!("{size} is too large; expected at most {MAX_SIZE}")),
            Ok(size) => {
                self.size = size;
                None
            }
            Err(why) => Some(why),
        };
        if let Some(why) = error.as_ref().filter(|_| error != self.size_error) {
            out.event(Event::Warning(format!("cannot read the desired size, so the members stay as they are: {why}")));
        }
        self.size_error = error;
        if was_above != self.exceeded_size().is_some() {
            // Only a response that follows this server's own report can confirm its removal.
            probes.forget(|_| true, out);
            self.removed_in = None;
        }
    }
}

impl Peer {
    pub(super) fn own_report(&self) -> Report {
        let joining = self.joining.as_deref();
        let stage = match (joining.map(|joining| &joining.members), self.known_members()) {
            _ if self.state.is_recovering() => Stage::Loading,
            (Some(Members::Elsewhere { .. }), _) => Stage::Foreign,
            _ if self.doubt() == Some(Doubt::Rival) => Stage::Foreign,
            (_, None) => Stage::Unconfigured,
            (_, Some(active)) => Stage::Configured(Known {
                active: active.clone(),
                is_serving: self.serves_with_leader(),
                is_final: self.may_resize(),
                is_durable: self.replica.disk.are_members_durable(),
            }),
        };
        let me = self.replica.cfg.sid;
        let is_voter = self.known_members().is_some_and(|active| active.is_voter(me));
        let is_available = |joining: &Joining| {
            let is_staying = joining.leaving == Leaving::No && self.shutdown == Shutdown::No;
            is_staying && joining.size.map_or(is_voter, |size| is_desired(me, size))
        };
        Report {
            own: joining.map(|joining| &joining.options.own).or_else(|| self.known_members()?.member(me)).cloned(),
            settings: joining.map_or(0, |joining| checksum(&joining.options)),
            is_available: joining.is_some_and(is_available),
            has_history: self.has_history() || joining.is_none(),
            stage,
            identity: self.identity(),
            initial_size: joining.and_then(Joining::initial_size),
            is_kept: self.replica.disk.is_kept(),
            digest_error: self.digest_error(),
        }
    }

    /// Takes note of the report of a server that has probed this one.
    pub(super) fn on_probed(&mut self, now: Now, report: Report, out: &mut Outbox) {
        let (is_leader, timing) = (self.role() == Role::Leading, &self.replica.cfg.timing);
        let (is_foreign, until) =
            (report.is_foreign_to(self.identity()), now.mono_ms + timing.tick_ms * timing.sync_limit);
        let (Some(joining), Some(line)) = (&mut self.joining, report.own.clone()) else { return };
        let sid = line.sid;
        if sid == self.replica.cfg.sid
            || !is_desired(sid, MAX_SIZE)
            || joining.options.list.conflict_with(&line).is_some()
        {
            return;
        }
        let is_call = report.known().is_some() && !self.probes.responses().contains_key(&sid);
        // A probe may be older than this server's own report, so it must not confirm a removal.
        let withdraws = !report.is_available && joining.exceeded_size().is_none();
        let earlier = joining.applicants.remove(&sid).filter(|earlier| earlier.line == line);
        joining.foreign_callers.remove(&sid);
        if is_foreign {
            joining.foreign_callers.insert(sid, (report.is_serving(), until));
        }
        if is_leader && report.is_available && report.is_serving() && !is_foreign {
            joining
                .applicants
                .insert(sid, Applicant { line, until, synced_since: earlier.and_then(|a| a.synced_since) });
        } else if joining.members == Members::Unknown && (withdraws || (is_call && report.has_history)) {
            // The sender may stop on this server's response, so its earlier offer must not found an ensemble. Or it
            // belongs to an ensemble that this server's list does not cover.
            self.probes.replace(sid, report, out);
        }
    }

    /// Handles [`AdminCommand::DesiredSize`](crate::event::AdminCommand::DesiredSize).
    pub(super) fn on_desired_size(&mut self, now: Now, read: Result<u32, String>, out: &mut Outbox) {
        if let Some(joining) = self.joining.as_mut().filter(|joining| joining.options.size == SizeSource::External) {
            joining.set_size(read.map(Some), &mut self.probes, out);
            self.review_answers(now, out);
            self.act_on_responses(now, out);
        }
    }

    /// Handles [`AdminCommand::Leave`](crate::event::AdminCommand::Leave).
    pub(super) fn on_leave(&mut self, now: Now, out: &mut Outbox) {
        let Some(joining) = &mut self.joining else { return out.event(Event::Join(JoinEvent::MayStop)) };
        joining.leaving = Leaving::Requested;
        plant!(self.replica.cfg.mutants, RemovalOnStop => if self.may_resize() {
            self.remove_itself(now, out);
        });
        self.run_round(now, out);
    }

    /// Reads the replicated size, and takes the decisions that are due.
    pub(super) fn review_membership(&mut self, now: Now, out: &mut Outbox) {
        let is_serving = self.serves_with_leader();
        let Some(joining) = &mut self.joining else { return };
        joining.foreign_callers.retain(|_, (_, until)| *until > now.mono_ms);
        if is_serving || self.state.is_recovering() {
            joining.served_ms = now.mono_ms;
        }
        if let (SizeSource::Replicated { initial }, false) = (joining.options.size, self.state.is_recovering()) {
            let stored = self.replica.tree.node(SIZE_NODE).map(|node| parse_size(node.data().unwrap_or_default()));
            let read = if joining.members == Members::Known { stored.unwrap_or(Ok(None)) } else { Ok(Some(initial)) };
            joining.set_size(read, &mut self.probes, out);
        }
        if let Some(active) = self.known_members().filter(|_| is_serving) {
            // The identity may have come from the leader, or from the first znode.
            self.replica.store_active_members(active.text().clone(), out);
            self.brief_election(out);
        }
        let of_start = self.act_on_responses(now, out);
        let of_resize = self.resize(now, out);
        let advice = self.current_advice(now, of_start.or(of_resize));
        let Some(joining) = &mut self.joining else { return };
        if let Some(advice) = advice.as_ref().filter(|_| advice != joining.advice) {
            out.event(Event::Join(JoinEvent::Waiting(advice.to_string())));
        }
        joining.advice = advice;
    }

    /// Returns the election addresses of the servers whose reports this server needs, or that need its report.
    pub(super) fn probe_targets(&self) -> BTreeMap<Sid, Arc<str>> {
        let (me, mut targets) = (self.replica.cfg.sid, BTreeMap::new());
        let Some(joining) = self.joining.as_ref().filter(|_| self.takes_decisions()) else { return targets };
        let active = self.known_members();
        if active.is_none() || (joining.exceeded_size().is_some() && joining.removed_in.is_none()) {
            let reported = self.probes.responses().values().flatten().filter_map(|r| Some(&r.known()?.active));
            let voters = reported.chain(active).flat_map(|members| members.voters());
            targets.extend(voters.filter(|voter| voter.sid != me).map(|voter| (voter.sid, voter.election_list())));
        }
        match (active, self.state.learner()) {
            (None, _) => targets.extend(start::targets(&joining.options, joining.size, self.probes.responses())),
            (Some(active), Some(learner)) if joining.has_application(active) => {
                targets.extend(active.member(learner.leader).map(|leader| (leader.sid, leader.election_list())));
            }
            _ => {}
        }
        let called = active
            .map_or(self.replica.awaited_server(), |active| self.calls_founder(joining, active).then_some(FOUNDER));
        let member =
            called.and_then(|sid| joining.options.list.entry(sid).or_else(|| self.membership.active()?.member(sid)));
        targets.extend(member.map(|member| (member.sid, member.election_list())));
        targets
    }

    /// Returns whether this server must probe the founder. One that has lost its disk may not have this server in its
    /// list, and must hear of the ensemble before it founds another. Before a resize, its initial size is needed too.
    fn calls_founder(&self, joining: &Joining, active: &Ensemble) -> bool {
        plant!(self.replica.cfg.mutants, FounderIsForgotten => return false);
        let grows = joining.usable_size().is_some_and(|size| desired(size).any(|sid| !active.is_voter(sid)));
        let needs_call = match self.state.elected_leader() {
            Some(zab) => {
                let link = founder_link(zab);
                grows || link.is_none() || joining.founder_size.is_none_or(|(known, _)| known != link)
            }
            None => self.state.is_looking(),
        };
        needs_call && self.replica.cfg.sid != FOUNDER && joining.initial_size().is_some()
    }

    /// Keeps a leader's clients from growing the ensemble further than [`resize::founds_again`] allows. Until the founder
    /// has reported its initial size, this server's own stands in for it.
    pub(super) fn limit_voters(&mut self, out: &mut Outbox) {
        let (Some(joining), State::Leading(leader)) = (&mut self.joining, &mut self.state) else { return };
        let link = founder_link(&leader.zab);
        if core::mem::replace(&mut joining.founder_link, link) != link && link.is_some() {
            // The founder may have restarted with another list.
            self.probes.forget(|sid| sid == FOUNDER, out);
        }
        if let Some(initial) = joining.size_of_founder(&self.probes) {
            joining.founder_size = Some((link, initial));
        }
        let initial = joining.initial_size().map(|own| joining.founder_size.map_or(own, |(_, initial)| initial));
        plant!(self.replica.cfg.mutants, EnsembleOutgrowsFounder => let initial = initial.map(|size| 2 * size - 1));
        leader.prepare.limit_voters(initial.map(|initial| (FOUNDER, initial)));
    }

    fn takes_decisions(&self) -> bool {
        !self.state.is_recovering() && self.shutdown == Shutdown::No
    }

    /// Takes the decisions that depend on probes. Returns why the server still has no configuration, if it waits.
    pub(super) fn act_on_responses(&mut self, now: Now, out: &mut Outbox) -> Option<Advice> {
        self.limit_voters(out);
        self.review_removal(out);
        self.find_members(now, out)
    }

    /// Updates whether this server's removal is confirmed, and lets it stop once the ensemble does not need it.
    fn review_removal(&mut self, out: &mut Outbox) {
        let (me, mutants, active) = (self.replica.cfg.sid, self.replica.cfg.mutants, self.known_members().cloned());
        let (identity, is_outsider) = (self.identity(), self.is_outsider());
        let Some(joining) = &mut self.joining else { return };
        let is_added_after =
            |version: &mut i64| active.as_ref().is_some_and(|a| a.version > *version && a.is_voter(me));
        joining.removed_in.take_if(is_added_after);
        let above =
            joining.exceeded_size().filter(|_| !is_outsider && !matches!(joining.members, Members::Elsewhere { .. }));
        if let Some(size) = above.filter(|_| joining.removed_in.is_none() && !self.state.is_recovering()) {
            let own = active.as_ref().map(|active| active.version);
            joining.removed_in = leave::confirmed_removal(me, own, identity, size, self.probes.responses(), mutants);
        }
        if joining.leaving == Leaving::Requested && (above.is_none() || joining.removed_in.is_some()) {
            joining.leaving = Leaving::Granted;
            out.event(Event::Join(JoinEvent::MayStop));
        }
    }

    /// Returns whether this server leads, and no change of the members or of the leader is in progress.
    pub(super) fn may_resize(&self) -> bool {
        let is_free = |zab: &Leader| zab.established() && !zab.is_leaving() && !zab.changes_members();
        self.state.elected_leader().is_some_and(is_free) && !self.replica.verifier.is_joint()
    }

    /// On a leader, proposes the next step towards the desired voters. Returns why it cannot, if one is due.
    fn resize(&mut self, now: Now, out: &mut Outbox) -> Option<Advice> {
        let may_resize = self.may_resize() && self.takes_decisions();
        let (joining, active) = (self.joining.as_mut()?, self.membership.active()?);
        let Some(zab) = self.state.elected_leader() else {
            joining.applicants.clear();
            return None;
        };
        joining.applicants.retain(|sid, applicant| {
            let is_synced = zab.handlers.values().any(|h| h.sid == Some(*sid) && h.synced() && !h.observer);
            applicant.synced_since = applicant.synced_since.or(Some(now.mono_ms)).filter(|_| is_synced);
            applicant.until > now.mono_ms
        });
        if !may_resize {
            return None;
        }
        let lines = joining.applicants.values().map(|applicant| &applicant.line).chain([&joining.options.own]);
        if let Some(members) = resize::with_client_ports(active, lines) {
            self.propose_members(now, members, out);
            return None;
        }
        let size = joining.usable_size()?;
        let initial = joining.size_of_founder(&self.probes);
        plant!(self.replica.cfg.mutants, EnsembleOutgrowsFounder => let initial = initial.map(|size| 2 * size - 1));
        let danger = initial.map_or(Some(Advice::FounderSilent), |initial| resize::founds_again(initial, size));
        plant!(self.replica.cfg.mutants, FounderIsForgotten => let danger = None);
        let ctx = &self.replica.ctx(now, out);
        let progress = Progress {
            now: now.mono_ms,
            tick_ms: ctx.cfg.timing.tick_ms,
            applicants: &joining.applicants,
            has_quorum: &|members| zab.is_synced_with(members, ctx),
            danger: danger.filter(|_| joining.initial_size().is_some()),
        };
        match resize::decide(active, size, &progress) {
            Resize::Done => {}
            Resize::Wait(advice) => return Some(advice),
            Resize::Propose(members) => self.propose_members(now, members, out),
        }
        None
    }

    pub(super) fn propose_members(&mut self, now: Now, members: Vec<Member>, out: &mut Outbox) {
        let (State::Leading(leader), ctx) = (&mut self.state, &mut self.replica.ctx(now, out)) else { return };
        let Some(zxid) = leader.next_zxid(ctx) else { return };
        let next = Configuration::new(Ensemble { members, version: zxid.0 });
        ctx.out.event(Event::Join(JoinEvent::Resizing(next.voters().map(|voter| voter.sid).collect())));
        if leader.propose_configuration(&next, ctx) {
            self.observe(Fact::Proposed(next), out);
        }
    }
}

fn founder_link(zab: &Leader) -> Option<LinkId> {
    zab.handlers.iter().find(|(_, handler)| handler.sid == Some(FOUNDER)).map(|(link, _)| *link)
}

fn parse_size(data: &[u8]) -> Result<Option<u32>, String> {
    let size = core::str::from_utf8(data).ok().and_then(|text| text.trim().parse().ok());
    size.map(Some).ok_or_else(|| format!("{SIZE_NODE} holds no number; set it with `quorate members resize`"))
}
