//! ZAB's discovery phase on the leader (docs/protocol/quorum.md 4).
//!
//! The leader chooses an epoch above the accepted epochs of a quorum, and sends it in LEADERINFO while it persists it.
//! Each voter's ACKEPOCH reports its history, which must not be newer than the leader's. The epoch starts once a quorum
//! has accepted it, the leader included.
//!
//! Unlike ZooKeeper, Quorate requires that quorum to consist of voters with intact disks, because a voter that has lost
//! data may have forgotten a transaction that it acknowledged. A damaged voter counts too if it knows how far its log
//! went, and the leader has that much. Without such a quorum, every voter must respond, and those that may
//! have lost writes must be too few to have acknowledged a write among themselves.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::error::CloseReason;
use crate::error::ProtocolError;
use crate::event::{Event, Health};
use crate::ids::{Epoch, LinkId, Sid, Zxid};
use crate::invariant::{Checked, invariant};
use crate::jute::Put;
use crate::mutant::plant;
use crate::quorum::{Census, LeaderData, Tally, Verifier, reaches};
use crate::wire::packet::kind;
use crate::zab::extensions::LeaderExtension;
use crate::zab::leader::handler::{Handler, Stage};
use crate::zab::leader::{Leader, Mode, Phase};
use crate::zab::{Ctx, Effect};

/// Explains why the leader `me` is not established although a quorum of voters has responded.
pub(crate) fn untrusted(me: Sid) -> String {
    format!(
        "a quorum of voters is running, but too few of them can trust their data: the `recovered` line in each log \
         says Empty, Doubtful or Damaged. The ensemble goes on when the other voters start with their own volumes. If \
         those are lost, run `quorate members resolve ZOO.CFG --keep {me}` here, which shows what may be lost"
    )
}

/// The voters' accepted epochs and histories, which a leader collects before its epoch starts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Discovery {
    /// The highest accepted epoch reported so far.
    pub(super) highest_accepted_epoch: Epoch,
    census: Census,
    /// The leader's own data. No voter may be ahead of it.
    own: LeaderData,
    /// The version of the proposed configuration; zero if there is none.
    proposed: Zxid,
    /// The voters that connected before the epoch was chosen, including the leader.
    heard: Tally,
    /// The voters that have accepted the new epoch.
    pub(super) promised: Tally,
    /// The voters that have accepted the new epoch and whose history is intact.
    sound: Tally,
    /// The empty voters that have sent ACKEPOCH. They count only towards the rule that every voter has responded.
    without: Tally,
    /// Whether the new epoch is durable on this server as the accepted epoch, and as the current one.
    is_accepted: bool,
    pub(super) is_current: bool,
}

impl Discovery {
    /// Starts discovery. [`Leader::elected`] describes the arguments.
    pub(super) fn new(max_accepted: Epoch, census: Census, ctx: &Ctx<'_>) -> Self {
        let (health, epoch) = (ctx.disk.health(), ctx.disk.current_epoch());
        let own = LeaderData { health, epoch, zxid: ctx.history.last(), was_shared: ctx.history.was_shared(ctx.tree) };
        let mut discovery = Self {
            highest_accepted_epoch: ctx.disk.accepted_epoch().max(max_accepted),
            census,
            own,
            proposed: Zxid::ZERO,
            heard: Tally::new(),
            promised: Tally::new(),
            sound: Tally::new(),
            without: Tally::new(),
            is_accepted: false,
            is_current: false,
        };
        discovery.heard.add(ctx.verifier, ctx.cfg.sid);
        discovery
    }

    /// Returns whether the learner may have committed transactions that this leader lacks.
    ///
    /// A new voter whose log ends before the reconfiguration is exempt. The voters of the active configuration alone
    /// determine what is committed up to that point, and whether a later epoch has started without the reconfiguration.
    /// The new voter may be ahead in both epoch and zxid, but can never be elected.
    fn is_behind(&self, sid: Sid, current: Epoch, last: Zxid, verifier: &Verifier) -> bool {
        let is_exempt = verifier.active().weight(sid) == 0 && last < self.proposed;
        plant!(verifier.mutants(), UnawareNewVoterHasASay => let is_exempt = false);
        (current, last) > (self.own.epoch, self.own.zxid) && !is_exempt
    }

    /// Counts a voter that has accepted the epoch. `intact` is whether its history can be trusted.
    fn promise(&mut self, sid: Sid, intact: bool, verifier: &Verifier) {
        self.promised.add(verifier, sid);
        if intact {
            self.sound.add(verifier, sid);
        }
    }

    /// Returns whether the epoch may start. A quorum of intact voters must have accepted it, or else every voter.
    ///
    /// In the second case, the volume of an empty voter may only be missing, with writes that no other has. So the intact
    /// voters must then include one of every quorum. Doubtful voters alone have no better files to wait for.
    fn has_enough_acks(&self, verifier: &Verifier) -> bool {
        let heard = |sid: &Sid| self.promised.contains(verifier, *sid) || self.without.contains(verifier, *sid);
        let may_lose_writes = || {
            plant!(verifier.mutants(), EmptyMajorityGoesOn => return false);
            let unsound = Tally::of(verifier, |sid| !self.sound.contains(verifier, sid));
            !self.without.is_empty() && self.census.may_lack_writes(self.own) && unsound.is_quorum_of_either(verifier)
        };
        self.is_accepted
            && (self.sound.is_quorum(verifier) || (verifier.voters().iter().all(heard) && !may_lose_writes()))
    }

    /// Converts the connected voters to new quorum rules. A transferee may apply a reconfiguration just after it has
    /// taken over, before any learner connects.
    pub(super) fn recount(&mut self, old: &Verifier, new: &Verifier) {
        self.heard = self.heard.under(old, new);
    }

    /// Clears the tallies at the end of a phase, so that servers that differ only in who responded have equal states.
    fn clear_tallies(&mut self) {
        self.heard = Tally::new();
        self.promised = Tally::new();
        self.sound = Tally::new();
        self.without = Tally::new();
    }
}

impl Leader {
    /// Records that this leader was elected with an uncommitted configuration of this version.
    pub(crate) const fn set_proposed_version(&mut self, version: Zxid) {
        self.discovery.proposed = version;
    }

    pub(super) fn choose_epoch(&mut self, ctx: &mut Ctx<'_>) {
        if self.phase != Phase::Gathering || !self.discovery.heard.is_quorum(ctx.verifier) {
            return;
        }
        let least = ctx.history.lineage().least_epoch(ctx.tree.digest(), ctx.now.wall_ms);
        self.epoch = least.max(self.discovery.highest_accepted_epoch + 1);
        plant!(ctx.cfg.mutants, NewEpochFromOwnPromiseOnly => self.epoch = ctx.disk.accepted_epoch() + 1);
        if self.epoch >= i64::from(i32::MAX) {
            ctx.out.event(Event::Warning("cannot lead: the epoch number has reached its maximum".into()));
            ctx.effects.push(Effect::StepDown("the epoch number has reached its maximum"));
            return;
        }
        self.discovery.clear_tallies();
        ctx.disk.write_accepted(self.epoch, ctx.out);
        // A voter counts an epoch only once, so it is safe to offer one that a crash could make this server forget.
        ctx.out.event(Event::EpochChosen(self.epoch));
        self.offer_epoch(ctx);
        plant!(ctx.cfg.mutants, AckEpochBeforeAcceptedEpochIsDurable => self.epoch_accepted(ctx));
    }

    /// Counts the leader's own acceptance of the new epoch, now that it is durable.
    pub(crate) fn epoch_accepted(&mut self, ctx: &mut Ctx<'_>) {
        if self.phase != Phase::Promising || self.discovery.is_accepted {
            return;
        }
        let intact = self.discovery.census.counts_leader(self.discovery.own);
        self.discovery.promise(self.me, intact, ctx.verifier);
        self.discovery.is_accepted = true;
        ctx.effects.push(Effect::EpochKnown(self.epoch));
        self.try_start_epoch(ctx);
    }

    /// Sends LEADERINFO to the waiting learners.
    fn offer_epoch(&mut self, ctx: &mut Ctx<'_>) {
        self.phase = Phase::Promising;
        self.deadline = ctx.now.mono_ms + ctx.cfg.timing.tick_ms * ctx.cfg.timing.init_limit;
        let epoch = self.epoch;
        let extension = self.extension();
        for h in self.handlers.values_mut().filter(|h| h.stage == Stage::EpochPending) {
            Self::send_leader_info(h, epoch, &extension, ctx);
        }
    }

    /// Returns the part of LEADERINFO's extension that is the same for every learner.
    fn extension(&self) -> LeaderExtension {
        LeaderExtension {
            pings: true,
            sends_passwords: true,
            keeper_writes: self.keeper_writes,
            inherits: self.inherited.is_some() && !self.established(),
            logs_moves_since: self.logs_moves_since,
            logs_refusals: self.logs_refusals,
            ..LeaderExtension::default()
        }
    }

    fn send_leader_info(h: &mut Handler, epoch: Epoch, common: &LeaderExtension, ctx: &mut Ctx<'_>) {
        h.stage = Stage::AckEpoch;
        let mut data = Vec::with_capacity(8);
        data.put_i32(crate::wire::packet::LearnerInfo::PROTOCOL);
        if h.ours {
            let votes = !h.observer && h.sid.is_some_and(|sid| ctx.verifier.is_voter(sid));
            let extension = LeaderExtension {
                votes: votes && ctx.cfg.features.reconfig,
                confirms_contact: h.confirms_contact,
                sends_timeout: h.liveness.pre_votes,
                verdict: h.verdict,
                provenance: h.shares_epoch.map(|shares_epoch| (shares_epoch, ctx.history.provenance().clone())),
                ..*common
            };
            extension.encode(&mut data);
        }
        h.send(ctx.out, kind::LEADERINFO, Zxid::new(epoch, 0), Some(&data));
    }

    pub(crate) fn learner_info(&mut self, h: &mut Handler, ctx: &mut Ctx<'_>) {
        if let Some(sid) = h.sid
            && self.phase == Phase::Gathering
        {
            self.record_accepted_epoch(h.accepted);
            if !h.observer {
                self.discovery.heard.add(ctx.verifier, sid);
            }
        }
        h.stage = Stage::EpochPending;
        if self.phase != Phase::Gathering
            && self.mode == Mode::Ensemble
            && h.accepted > self.epoch
            && h.sid.is_some_and(|sid| Self::may_have_voted(sid, ctx))
        {
            // The learner can never follow this epoch. Only a new epoch lets it rejoin (docs/protocol/quorum.md 4, step
            // 2).
            self.record_accepted_epoch(h.accepted);
            ctx.effects.push(Effect::StepDown("a voter has accepted a newer epoch"));
            return;
        }
        self.choose_epoch(ctx);
        if self.phase != Phase::Gathering {
            Self::send_leader_info(h, self.epoch, &self.extension(), ctx);
        }
    }

    /// Returns whether server `sid` may have accepted an epoch as a voter, before a quorum did. With reconfiguration
    /// enabled, any server may have: it may have lost its vote since, or the reconfiguration that made it a voter may
    /// have been discarded.
    fn may_have_voted(sid: Sid, ctx: &Ctx<'_>) -> bool {
        plant!(ctx.cfg.mutants, EpochOfNonVoterIsIgnored => return ctx.verifier.is_voter(sid));
        ctx.verifier.is_voter(sid) || ctx.cfg.features.reconfig
    }

    fn record_accepted_epoch(&mut self, epoch: Epoch) {
        self.discovery.highest_accepted_epoch = self.discovery.highest_accepted_epoch.max(epoch);
    }

    /// Returns the highest accepted epoch that this leader knows of.
    #[must_use]
    pub(crate) const fn highest_accepted_epoch(&self) -> Epoch {
        self.discovery.highest_accepted_epoch
    }

    /// Handles an ACKEPOCH, which carries the learner's current epoch and last zxid. `Err` closes the link.
    pub(crate) fn ack_epoch(
        &mut self,
        h: &mut Handler,
        current: Epoch,
        last: Zxid,
        ctx: &mut Ctx<'_>,
    ) -> Result<(), CloseReason> {
        h.peer_last = last;
        h.stage = Stage::Waiting;
        h.promised_before = current == -1 && last != Zxid::NONE;
        // An empty server may have lost data that it acknowledged, so it counts only if the leader is empty too. A
        // Quorate learner does not report itself as empty if an operator has created the `initialize` file.
        let empty = if h.ours { h.empty } else { last == Zxid::ZERO && current == 0 };
        if self.phase == Phase::Promising
            && let Some(sid) = h.sid.filter(|_| !h.observer && empty)
        {
            self.discovery.without.add(ctx.verifier, sid);
        }
        if self.phase == Phase::Promising
            && let Some(sid) = h.sid.filter(|_| !h.observer)
            && current != -1
            && last != Zxid::NONE
        {
            if self.discovery.is_behind(sid, current, last, ctx.verifier) {
                if self.discovery.own.health != Health::Intact || !self.discovery.without.is_empty() {
                    // This leader is waiting for every voter. That voter cannot follow it, but could lead.
                    ctx.effects.push(Effect::StepDown(
                        "a voter has a newer history than this leader, whose own data may be incomplete",
                    ));
                }
                return Err(CloseReason::Misbehaved(ProtocolError::NewerHistory));
            }
            if !empty || self.discovery.census.counts_empty_voters(self.discovery.own) {
                self.discovery.promise(sid, !h.doubtful, ctx.verifier);
            }
        }
        let own = (self.discovery.own.epoch, self.discovery.own.zxid);
        if self.phase == Phase::Promising
            && let Some(sid) = h.sid.filter(|_| !h.observer)
            && current != -1
            && h.damaged_log_end.is_some_and(|end| reaches(own, end))
        {
            self.discovery.promise(sid, true, ctx.verifier);
        }
        self.try_start_epoch(ctx);
        Ok(())
    }

    /// Returns whether a quorum has responded, and the epoch is blocked only because too few of their disks can be
    /// trusted.
    pub(crate) fn waits_for_trusted_disks(&self, verifier: &Verifier) -> bool {
        self.phase == Phase::Promising
            && self.discovery.is_accepted
            && self.has_quorum(verifier, |h| h.stage == Stage::Waiting && !h.promised_before)
    }

    pub(super) fn give_up_on_disks(&self, ctx: &mut Ctx<'_>) {
        ctx.out.event(Event::Error(untrusted(self.me)));
        ctx.effects.push(Effect::StepDown("too few voters can trust their data"));
    }

    /// Returns whether this leader needs only time, as long as a quorum stays connected.
    pub(crate) fn is_making_progress(&self, verifier: &Verifier) -> bool {
        self.phase != Phase::Gathering && !self.waits_for_trusted_disks(verifier)
    }

    /// Once enough voters have accepted the new epoch, persists it as the current epoch and syncs the learners meanwhile.
    fn try_start_epoch(&mut self, ctx: &mut Ctx<'_>) {
        if self.phase != Phase::Promising || !self.discovery.has_enough_acks(ctx.verifier) {
            return;
        }
        self.discovery.clear_tallies();
        ctx.disk.write_current(self.epoch, ctx.out);
        ctx.out.event(Event::EpochStarted(self.epoch));
        self.start_syncs(ctx);
    }

    /// Counts the leader's own ACK of NEWLEADER, now that the current epoch is durable.
    pub(crate) fn epoch_current(&mut self, ctx: &mut Ctx<'_>) {
        if self.phase != Phase::Syncing {
            return;
        }
        self.newleader.add(ctx.verifier, self.me);
        self.discovery.is_current = true;
        self.establish(ctx);
    }

    fn start_syncs(&mut self, ctx: &mut Ctx<'_>) {
        assert_eq!(ctx.disk.durable(), self.initial, "the initial history is durable before the epoch starts");
        self.phase = Phase::Syncing;
        self.deadline = ctx.now.mono_ms + ctx.cfg.timing.tick_ms * ctx.cfg.timing.init_limit;
        self.last_proposed = Zxid::new(self.epoch, 0);
        plant!(ctx.cfg.mutants, NewLeaderExtendsOldEpoch => self.last_proposed = self.initial);
        let links: Vec<LinkId> =
            self.handlers.iter().filter(|(_, h)| h.stage == Stage::Waiting).map(|(l, _)| *l).collect();
        for link in links {
            self.with_handler(link, ctx, |leader, h, ctx| {
                leader.start_sync(h, ctx);
                Ok(())
            });
        }
    }
}

/// The self-check.
impl Discovery {
    pub(super) fn check_invariants(&self, phase: Phase, verifier: &Verifier) -> Checked {
        if phase == Phase::Gathering {
            invariant!(!self.heard.is_quorum(verifier), "the epoch is chosen as soon as a quorum has connected");
        }
        if phase == Phase::Promising {
            invariant!(!self.has_enough_acks(verifier), "the epoch starts as soon as enough voters have accepted it");
            let is_counted = |sid: &Sid| !self.sound.contains(verifier, *sid) || self.promised.contains(verifier, *sid);
            invariant!(verifier.voters().iter().all(is_counted), "an intact voter counts only with its acceptance");
        } else {
            let tallies = [&self.promised, &self.sound, &self.without];
            invariant!(tallies.iter().all(|tally| tally.is_empty()), "ACKEPOCH counts only while the leader waits");
        }
        Ok(())
    }
}
