//! States that only an operator can end: conflicting histories, and too few trusted disks for a quorum.
//!
//! This module reports them, keeps a server in conflict out of elections, and carries out `quorate members resolve`.

mod invariants;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::disk::standalone_obstacle;
use crate::election::{Election, REPAIR_ADVICE};
use crate::event::{Event, Health, Outbox, Resolution};
use crate::failover::Fallback;
use crate::ids::{Epoch, Millis, Now, Sid};
use crate::join::Advice;
use crate::lineage::{Claim, EnsembleId, Evidence, Identity, Lineage};
use crate::peer::backoff::{Backoff, Delay};
use crate::peer::{Peer, Replica, Shutdown, State};
use crate::wire::notification::VoterState;
use crate::zab::leader::{Leader, untrusted};
use crate::zab::{Conflict, Ctx};

/// The minimum interval between two log messages about a conflict, in ms.
const LOG_INTERVAL_MS: Millis = 60_000;
/// The retry delay starts at two ticks and doubles at most this many times.
const MAX_DOUBLINGS: u32 = 3;
/// The number of ticks for which a reported conflict stays current. This exceeds the longest retry delay.
const REPORT_TICKS: Millis = 40;
/// An election that takes this many ticks is explained.
pub(super) const STALLED_TICKS: Millis = 2;
/// The maximum number of conflicting learners that a leader remembers.
const MAX_LEARNERS: usize = 64;

/// What a server remembers about conflicts and other reasons why no leader can be established.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Standoff {
    /// The conflict with a confirmed leader that lacks this server's committed transactions. This server neither votes
    /// nor serves until a leader has them.
    conflict: Option<Conflict>,
    /// The time until which this server does not join that leader, if it is foreign. This server votes meanwhile,
    /// because its own ensemble may need that.
    avoids_until: Millis,
    /// The latest unconfirmed reason why no leader is established, and when it was seen.
    suspicion: Option<(String, Millis)>,
    /// Whether this server has rejected a voter during its current attempt to lead.
    rejected_voter: bool,
    /// The time until which this server abstains from voting, so that the voters it rejected can elect one of
    /// themselves.
    pub(super) abstains_until: Option<Millis>,
    /// The number of consecutive failures, which determines the retry delay.
    failures: u32,
    /// The earliest times at which the next unconfirmed (index 0) and confirmed (index 1) conflict may be logged.
    quiet_until: [Option<Millis>; 2],
    /// Learners in conflict with this leader, and when each last connected.
    learners: BTreeMap<Sid, Millis>,
}

impl Standoff {
    pub(super) const fn is_in_conflict(&self) -> bool {
        self.conflict.is_some()
    }

    pub(super) fn avoided_leader(&self) -> Option<(Sid, Millis)> {
        self.conflict.filter(|conflict| conflict.is_foreign).map(|conflict| (conflict.leader, self.avoids_until))
    }

    pub(super) fn withholds_vote(&self) -> bool {
        self.conflict.is_some_and(|conflict| !conflict.is_foreign) || self.abstains_until.is_some()
    }

    /// Clears all conflict state, for example because this server now leads a quorum or a leader has accepted its
    /// history.
    pub(super) fn end(&mut self) {
        *self = Self::default();
    }

    /// Handles a history conflict in which this server rejected a learner or was rejected by a leader.
    pub(super) fn on_conflict(&mut self, conflict: Conflict, backoff: &mut Backoff, ctx: &mut Ctx<'_>) {
        let (at, timing) = (ctx.now.mono_ms, &ctx.cfg.timing);
        let is_leader = conflict.leader == ctx.cfg.sid;
        match (is_leader, conflict.confirmed) {
            (true, true) => {
                self.learners.retain(|_, seen| at - *seen < REPORT_TICKS * timing.tick_ms);
                if self.learners.len() < MAX_LEARNERS && self.learners.insert(conflict.learner, at).is_none() {
                    self.quiet_until = [None; 2];
                }
            }
            (true, false) => self.rejected_voter |= ctx.verifier.is_voter(conflict.learner),
            (false, true) => {
                // Another history has a quorum, and goes on.
                ctx.disk.end_keeping();
                self.conflict = Some(conflict);
                let delay_ms = self.next_delay(timing.tick_ms);
                if conflict.is_foreign {
                    self.avoids_until = at + delay_ms;
                } else {
                    backoff.delay(Delay::Conflict(delay_ms), ctx.now, ctx.cfg);
                }
            }
            // The first retry is prompt: in a healthy ensemble this was a race between two elections.
            (false, false) if self.suspicion.is_none() => {}
            (false, false) => backoff.delay(Delay::SuspectedConflict, ctx.now, ctx.cfg),
        }
        let text = describe(&conflict);
        if conflict.confirmed {
            ctx.out.event(Event::Conflict { leader: conflict.leader, learner: conflict.learner });
        } else {
            self.suspicion = Some((text.clone(), at));
        }
        let quiet_until = &mut self.quiet_until[usize::from(conflict.confirmed)];
        if quiet_until.is_none_or(|until| until <= at) {
            *quiet_until = Some(at + LOG_INTERVAL_MS);
            ctx.out.event(if conflict.confirmed { Event::Error(text) } else { Event::Warning(text) });
        }
    }

    /// Records that a member of this leader runs another ensemble.
    pub(super) fn on_rival(&mut self, sid: Sid, ctx: &mut Ctx<'_>) {
        if self.learners.len() < MAX_LEARNERS && self.learners.insert(sid, ctx.now.mono_ms).is_none() {
            ctx.out.event(Event::Error(format!(
                "two ensembles: server {sid} has other data and other members. Run `quorate members \
                 resolve` to compare the histories and choose one"
            )));
        }
    }

    /// Updates the conflict state when this server stops leading or gives up its attempt to lead.
    pub(super) fn leadership_ended(&mut self, leader: &Leader, ctx: &Ctx<'_>) {
        self.learners.clear();
        if core::mem::take(&mut self.rejected_voter) && !leader.established() {
            self.abstains_until = Some(ctx.now.mono_ms + self.next_delay(ctx.cfg.timing.tick_ms));
        }
        if leader.waits_for_trusted_disks(ctx.verifier) {
            self.suspicion = Some((untrusted(ctx.cfg.sid), ctx.now.mono_ms));
        }
    }

    fn next_delay(&mut self, tick_ms: Millis) -> Millis {
        self.failures = self.failures.saturating_add(1);
        (2 * tick_ms) << (self.failures - 1).min(MAX_DOUBLINGS)
    }
}

/// What `quorate members resolve` needs to know about a server's history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HistoryStatus {
    /// How far the server trusts the data on its disk.
    pub health: Health,
    /// The epoch of the last leader that synchronised this server.
    pub current_epoch: Epoch,
    /// The server's newest committed and newest logged transactions.
    pub claim: Claim,
    /// The epochs that make up the server's history.
    pub lineage: Lineage,
    /// When the server's newest transaction was proposed, in ms since 1970, if that transaction is in memory.
    pub last_write_ms: Option<Millis>,
    /// The server whose history this server is waiting for after an earlier `quorate members resolve`.
    pub awaits: Option<Sid>,
    /// Whether the server does not lead, because its members or its tree may be wrong.
    #[serde(default)]
    pub is_in_doubt: bool,
}

fn describe(conflict: &Conflict) -> String {
    let Conflict { leader, leader_last, learner, learner_last, confirmed, is_foreign } = conflict;
    let histories = format!(
        "server {learner} (last zxid {learner_last}) has committed transactions that server {leader} \
         (last zxid {leader_last}) lacks"
    );
    if *is_foreign {
        format!(
            "conflicting histories: {histories}. Server {leader} leads another ensemble. No files were changed. \
             If a name leads to the wrong machine, correct it. Otherwise run `quorate members resolve` to compare the \
             histories and choose one"
        )
    } else if *confirmed {
        format!(
            "conflicting histories: {histories}. Server {leader} leads a quorum, so server {learner} keeps its files \
             and neither votes nor serves. Run `quorate members resolve` to compare the histories and choose one"
        )
    } else {
        format!(
            "{histories}, so it cannot follow that server. If this repeats, run `quorate members resolve` to compare \
             the histories and choose one"
        )
    }
}

#[doc(hidden)]
impl Peer {
    /// Carries out the decision that an operator made with `quorate members resolve`.
    pub(super) fn resolve(&mut self, now: Now, resolution: Resolution, out: &mut Outbox) {
        let awaits_files = self.replica.cfg.ensemble.is_none() && self.replica.disk.damage().is_some();
        let is_busy = self.shutdown >= Shutdown::Transferring || (self.state.is_recovering() && !awaits_files);
        if is_busy || (self.replica.cfg.ensemble.is_none() && !(awaits_files && resolution == Resolution::Keep)) {
            let text = "members resolve is ignored: this server is starting or stopping, or is standalone and intact";
            return out.event(Event::Warning(text.into()));
        }
        out.event(Event::Warning(match resolution {
            Resolution::Keep => "members resolve: continuing with this server's history".into(),
            Resolution::Follow { server, .. } => format!("members resolve: taking the history of server {server}"),
        }));
        self.standoff.end();
        self.backoff.clear();
        if resolution == Resolution::Keep {
            if self.serves_with_leader() {
                return;
            }
            self.take_over(out);
        }
        self.replica.disk.resolve(resolution, out);
        if !awaits_files {
            self.withdraw(now, out);
            self.clients.close_connections(Fallback::Snapshot, &mut self.replica.ctx(now, out));
        }
        if !self.state.is_recovering() {
            self.reload(out);
        }
    }

    /// Leaves the role and the election.
    pub(super) fn withdraw(&mut self, now: Now, out: &mut Outbox) {
        self.leave_role(now, out);
        if let Some(election) = self.election.as_mut().filter(|election| election.announcement().round > 0) {
            // The vote for the old history must not count any longer.
            election.settle(VoterState::Following, election.current());
        }
    }

    /// Explains why this server cannot serve until an operator acts or another server returns, and what to do about it.
    #[must_use]
    pub fn obstacle(&self, now: Now) -> Option<String> {
        if let Some(conflict) = &self.standoff.conflict {
            return Some(describe(conflict));
        }
        match &self.state {
            State::Recovering if self.election.is_none() => return self.replica.disk.damage().map(standalone_obstacle),
            State::Leading(p) if p.zab.waits_for_trusted_disks(&self.replica.verifier) => {
                return Some(untrusted(self.replica.cfg.sid));
            }
            State::Looking { .. } | State::Settling => {}
            State::Leading(_) | State::Following(_) if !self.serving() => {}
            _ => return None,
        }
        if let Some(text) = self.doubt_obstacle() {
            return Some(text);
        }
        let is_recent = |(_, at): &&(String, Millis)| now.mono_ms - at < REPORT_TICKS * self.replica.cfg.timing.tick_ms;
        let suspicion = self.standoff.suspicion.as_ref().filter(is_recent).map(|(text, _)| text.clone());
        let election = || self.election.as_ref().filter(|e| e.looking()).and_then(Election::stall_reason);
        let membership = || if self.joining.is_some() { self.join_obstacle() } else { self.foreign_obstacle(now) };
        let cause = suspicion.or_else(membership).or_else(election).or_else(|| self.replica.own_obstacle())?;
        Some(self.replica.disk.damage().map(|what| format!("{cause}. The damage here: {what}")).unwrap_or(cause))
    }

    pub(super) fn is_stalled(&self, now: Now) -> bool {
        let stalled_ms = STALLED_TICKS * self.replica.cfg.timing.tick_ms;
        matches!(self.state, State::Looking { since, .. } if now.mono_ms - since >= stalled_ms)
    }

    /// Names the servers that have a leader in another ensemble, once this server's election has stalled.
    fn foreign_obstacle(&self, now: Now) -> Option<String> {
        let foreigners = self.foreigners().into_iter().filter(|(_, has_leader)| *has_leader && self.is_stalled(now));
        let sids: Vec<Sid> = foreigners.map(|(sid, _)| sid).collect();
        (!sids.is_empty()).then(|| Advice::Foreigners(sids).to_string())
    }

    /// Returns the servers whose histories are known to conflict with the leader's: this server itself, or the learners
    /// that it rejected.
    #[must_use]
    pub fn conflicts(&self, now: Now) -> Vec<Sid> {
        let is_recent = |seen: Millis| now.mono_ms - seen < REPORT_TICKS * self.replica.cfg.timing.tick_ms;
        let has_joined =
            |sid: Sid| matches!(&self.state, State::Leading(p) if p.zab.handlers.values().any(|h| h.sid == Some(sid)));
        let learners = self.standoff.learners.iter().filter(|(sid, seen)| is_recent(**seen) && !has_joined(**sid));
        let own = (self.standoff.is_in_conflict() || self.is_outsider() || self.meets_another_ensemble())
            .then_some(self.replica.cfg.sid);
        learners.map(|(sid, _)| *sid).chain(own).collect()
    }

    /// Describes this server's history for `quorate members resolve`.
    #[must_use]
    pub fn history_status(&self) -> HistoryStatus {
        HistoryStatus {
            health: self.health(),
            current_epoch: self.replica.disk.current_epoch(),
            claim: self.replica.history.claim(),
            lineage: self.replica.history.lineage().clone(),
            last_write_ms: self.replica.history.last_write_ms(),
            awaits: self.replica.awaited_server(),
            is_in_doubt: self.doubt().is_some(),
        }
    }

    /// Describes the contents of this server's history, by which `quorate members resolve` finds a fork within an
    /// epoch.
    #[must_use]
    pub fn history_evidence(&self) -> Evidence {
        self.replica.history.evidence()
    }

    /// Returns the identity of the ensemble whose history this server has. There is none during recovery. Unless
    /// the ensemble was founded with `--join`, there is none before the first znode is created either.
    #[must_use]
    pub fn ensemble_id(&self) -> Option<EnsembleId> {
        self.identity().map(|identity| identity.id)
    }

    pub(super) fn identity(&self) -> Option<Identity> {
        self.replica.history.provenance().identity.filter(|_| !self.state.is_recovering())
    }
}

impl Replica {
    fn own_obstacle(&self) -> Option<String> {
        let state = match (self.awaited_server(), self.disk.health()) {
            (Some(server), _) => format!("this server waits for the history of server {server}"),
            (None, Health::Damaged) => "this server's data is damaged, so it waits for a leader".into(),
            (None, Health::Doubtful) => "this server's data is doubtful, so it waits for a leader or all voters".into(),
            (None, Health::Intact | Health::Empty) => return None,
        };
        let repair = if self.disk.health() == Health::Damaged { format!(". {REPAIR_ADVICE}") } else { String::new() };
        Some(format!(
            "{state}. If no leader is elected, start all voters with their own files, or run `quorate members resolve \
             ZOO.CFG --keep ID` on the one with the newest data{repair}"
        ))
    }
}
