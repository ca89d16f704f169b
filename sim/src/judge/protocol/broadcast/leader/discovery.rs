//! The admission of learners, and the start of an epoch (docs/protocol/quorum.md 4 and 19).

use quorate_core::election::Election;
use quorate_core::event::{Health, Port};
use quorate_core::ids::{Epoch, LinkId, Millis, Zxid};
use quorate_core::lineage::Verdict;
use quorate_core::mutant::Mutants;
use quorate_core::quorum::Tally;
use quorate_core::wire::packet::kind;

use super::commit::Quorums;
use super::link::{Link, Stage};
use super::{Leader, Phase};
use crate::judge::protocol::broadcast::handshake::{LeaderInfo, LearnerInfo, flag_if, leader_flag, learner_flag};
use crate::judge::protocol::broadcast::{Context, require};
use crate::judge::protocol::packets::Packet;

/// How far one server has come with this leader, on any of its connections.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    has_connected: bool,
    has_promised: bool,
    /// Whether it has accepted the epoch with an intact history.
    is_sound: bool,
    /// Whether it has answered without a history.
    is_empty: bool,
    has_synced: bool,
}

#[derive(Debug)]
pub(super) struct Discovery {
    pub(super) highest_reported: Epoch,
    /// The epoch that LEADERINFO reports, if the leader logs moves.
    pub(super) previous_epoch: Option<Epoch>,
    pub(super) keeper_writes: bool,
    /// The leader's current epoch and last zxid at its election.
    summary: (Epoch, Zxid),
    is_intact: bool,
    /// Whether nothing suggests that empty voters have lost transactions.
    trusts_empty: bool,
    /// Whether other voters may have had later writes of the leader's history.
    may_be_shared: bool,
    servers: Vec<Progress>,
    /// The voters that had accepted this epoch before and cannot count, each with the time of its ACKEPOCH.
    uncounted: Vec<(LinkId, Millis)>,
}

impl Discovery {
    pub(super) fn new(cx: &Context<'_>) -> Self {
        let mut servers = vec![Progress::default(); cx.servers];
        servers[cx.n].has_connected = true;
        Self {
            highest_reported: cx.replica.highest_reported,
            previous_epoch: (cx.cfg.timing.failover_hold_ms > 0).then_some(cx.replica.current),
            keeper_writes: cx.cfg.features.keeper_writes,
            summary: (cx.replica.current, cx.replica.logged),
            is_intact: cx.peer.history_status().health == Health::Intact,
            trusts_empty: cx.peer.join_status().is_none()
                && !cx.peer.election().is_some_and(Election::has_heard_of_transactions),
            may_be_shared: cx.replica.logged.epoch() > 0 || cx.peer.join_status().is_some(),
            servers,
            uncounted: Vec::new(),
        }
    }

    /// Returns whether empty voters count, or `None` if that depends on what the election found out about all voters.
    fn counts_empty_voters(&self) -> Option<bool> {
        let (current, last) = self.summary;
        (last > Zxid::ZERO || current == 0 || self.is_intact).then_some(last == Zxid::ZERO)
    }

    pub(super) fn count_synced(&mut self, server: usize) {
        self.servers[server].has_synced = true;
    }
}

impl Leader {
    pub(super) fn on_learner_info(&mut self, id: LinkId, packet: Packet<'_>, cx: &Context<'_>) {
        let is_info = matches!(packet.kind, kind::FOLLOWERINFO | kind::OBSERVERINFO);
        let Some(info) = LearnerInfo::read(packet.data).filter(|_| is_info) else { return };
        let Some(server) = (0..cx.servers).find(|server| *server as i64 + 1 == info.sid.0) else { return };
        let mut link = Link::new(id, server, info, packet.zxid.epoch(), cx);
        let leads = self.master.is_none();
        let is_promoted = link.is_quorate() && link.is_voter && cx.cfg.features.reconfig && leads;
        link.is_observer = packet.kind == kind::OBSERVERINFO && !is_promoted;
        let leading = (self.phase == Phase::Established && leads).then_some(self.epoch);
        let check = |claim| cx.peer.history_status().lineage.check(&claim, leading, Mutants::none());
        link.by_epochs = info.claim.map(check);
        let version = cx.cfg.ensemble.as_ref().map_or(0, |own| own.version);
        link.may_be_refused = info.config_version > version
            || !(leads || link.is_observer)
            || crate::spec::setup::impostor(cx.spec) == Some(server)
            || self.may_lack_history(&link, cx);
        self.news.ends_leadership |= self.is_superseded_by(&link, cx);
        self.links.insert(self.links.partition_point(|other| other.id < id), link);
    }

    /// Returns whether the leader lacks, or may lack, a transaction that the learner's claim obliges it to have.
    fn may_lack_history(&self, link: &Link, cx: &Context<'_>) -> bool {
        let Some(claim) = link.info.claim else { return false };
        let has = |zxid| cx.ledger.contains(self.last, zxid);
        let may_be_rival = self.phase == Phase::Established && claim.logged.zxid.epoch() >= self.epoch;
        has(claim.committed.zxid) != Some(true) || has(claim.logged.zxid).is_none_or(|has| !has && may_be_rival)
    }

    /// Returns whether the learner may have voted for an epoch above the one that this leader has chosen.
    fn is_superseded_by(&self, link: &Link, cx: &Context<'_>) -> bool {
        let may_have_voted = link.is_voter || cx.cfg.features.reconfig;
        self.master.is_none() && self.phase > Phase::Gathering && link.accepted > self.epoch && may_have_voted
    }

    pub(super) fn on_leader_info(&mut self, i: usize, packet: Packet<'_>, cx: &mut Context<'_>) {
        let (link, zxid, epoch) = (&self.links[i], packet.zxid, self.epoch);
        let (sid, accepted) = (link.info.sid, link.accepted);
        let is_due = matches!(link.stage, Stage::Arrived | Stage::Admitted) && self.phase >= Phase::Promising;
        require!(cx, LeaderInfo, is_due && zxid == Zxid::new(epoch, 0), "it sends LEADERINFO {zxid} to server {sid}");
        require!(cx, NewerEpoch, !self.is_superseded_by(link, cx), "server {sid} has accepted epoch {accepted}");

        let (sent, discovery) = (LeaderInfo::read(packet.data), &self.discovery);
        let has_failover = cx.cfg.timing.failover_hold_ms > 0;
        let flags = leader_flag::PINGS
            | leader_flag::PASSWORDS
            | flag_if(link.is_voter && !link.is_observer && cx.cfg.features.reconfig, leader_flag::VOTES)
            | flag_if(discovery.keeper_writes, leader_flag::KEEPER_WRITES)
            | flag_if(discovery.previous_epoch.is_some(), leader_flag::LOGS_MOVES)
            | flag_if(discovery.previous_epoch.is_some() && cx.cfg.features.local_sessions, leader_flag::LOGS_REFUSALS)
            | flag_if(link.info.has(learner_flag::SAMPLES), leader_flag::PROVENANCE)
            | flag_if(link.info.has(learner_flag::PRE_VOTE) && cx.leader_timeout_ms() > 0, leader_flag::TIMEOUT)
            | flag_if(link.info.has(learner_flag::CONTACT) && has_failover, leader_flag::CONTACT);
        let may_inherit = self.phase < Phase::Established && cx.peer.verifier().is_joint();
        let open = leader_flag::VERDICT | flag_if(may_inherit, leader_flag::INHERITS);
        let expected = (link.info.flags.map(|_| flags), link.info.flags.and(discovery.previous_epoch));
        let actual = (sent.flags.map(|flags| flags & !open), sent.previous_epoch);
        require!(cx, LeaderFlags, actual == expected, "it announces {actual:?} to server {sid}, not {expected:?}");

        if let Some(claim) = link.info.claim {
            let (verdict, by_epochs) = (sent.verdict(), link.by_epochs);
            let is_true = match verdict {
                Some(Verdict::Proved) => cx.ledger.contains(self.last, claim.committed.zxid) != Some(false),
                Some(Verdict::Unknown) => claim.logged.zxid > Zxid::ZERO || by_epochs == verdict,
                _ => true,
            };
            // The contents may be unknown even if the epochs match.
            let fits = verdict == by_epochs || (verdict, by_epochs) == (Some(Verdict::Unknown), Some(Verdict::Proved));
            let holds = is_true && fits && sent.shares_epoch == Some(by_epochs == Some(Verdict::Proved));
            require!(cx, Verdict, holds, "it answers {claim:?} with {verdict:?}, and its lineage says {by_epochs:?}");
        }
        self.links[i].stage = Stage::Offered;
        self.news.changes_voters = true;
    }

    pub(super) fn on_conflict(&self, i: usize, packet: Packet<'_>, cx: &mut Context<'_>) {
        let link = &self.links[i];
        let is_confirmed = self.phase == Phase::Established && self.is_confirmed(link.arrived, cx);
        let holds = link.stage <= Stage::Rejected
            && self.may_lack_history(link, cx)
            && packet.zxid == self.last
            && matches!((packet.data, is_confirmed), ([0], false) | ([1 | 2], true))
            && is_confirmed == (self.phase == Phase::Established);
        let (claim, last, data) = (link.info.claim, self.last, packet.data);
        require!(cx, Admission, holds, "its history ends at {last}, and it answers {claim:?} with CONFLICT {data:?}");
    }

    pub(super) fn on_ack_epoch(&mut self, i: usize, packet: Packet<'_>, cx: &Context<'_>) {
        let link = &mut self.links[i];
        link.is_below_window = Zxid::ZERO <= packet.zxid && packet.zxid < cx.peer.window_floor();
        (link.stage, link.peer_last, link.pinged_ms) = (Stage::Waiting, packet.zxid, cx.now);
        self.news.ack_epoch = packet.data.first_chunk().map(|epoch| i32::from_be_bytes(*epoch).into());
        // The sync may truncate what the learner has acknowledged on an earlier connection.
        self.acked[link.server] = Zxid::ZERO;
    }

    /// Returns whether an ACKEPOCH with this current epoch shows a newer history than the leader's, when that matters.
    pub(super) fn is_ahead(&self, link: &Link, current: Epoch) -> bool {
        let is_compared = self.phase == Phase::Promising && !link.is_observer && link.peer_last != Zxid::NONE;
        is_compared && (current, link.peer_last) > self.discovery.summary
    }

    /// Takes note of a learner whose introduction or ACKEPOCH has not closed its connection.
    pub(super) fn settle_handshake(&mut self, i: usize, ack_epoch: Option<Epoch>, cx: &mut Context<'_>) {
        if let Some(current) = ack_epoch {
            return self.settle_ack_epoch(i, current, cx);
        }
        let link = &self.links[i];
        if link.stage != Stage::Arrived {
            return;
        }
        let sid = link.info.sid;
        if self.phase == Phase::Established {
            let holds = self.master.is_none() && self.may_lack_history(link, cx);
            require!(cx, Admission, holds, "it does not answer server {sid}");
            self.links[i].stage = Stage::Rejected;
            return;
        }
        require!(cx, Verdict, link.by_epochs != Some(Verdict::Missing), "it admits server {sid}");
        require!(cx, NewerEpoch, !self.is_superseded_by(link, cx), "it keeps leading after server {sid} has connected");
        if self.phase == Phase::Gathering {
            self.discovery.highest_reported = self.discovery.highest_reported.max(link.accepted);
            self.discovery.servers[link.server].has_connected |= !link.is_observer;
        }
        self.links[i].stage = Stage::Admitted;
    }

    fn settle_ack_epoch(&mut self, i: usize, current: Epoch, cx: &mut Context<'_>) {
        let (link, sid) = (&self.links[i], self.links[i].info.sid);
        let twins = self.links.iter().filter(|other| other.server == link.server && other.stage > Stage::Rejected);
        require!(cx, OneLink, twins.count() == 1, "it keeps several connections of server {sid}");
        self.count_ack_epoch(i, current, cx);
    }

    fn count_ack_epoch(&mut self, i: usize, current: Epoch, cx: &mut Context<'_>) {
        let link = &self.links[i];
        let (sid, last) = (link.info.sid, link.peer_last);
        if self.phase != Phase::Promising || link.is_observer {
            return;
        }
        let verifier = cx.peer.verifier();
        // The log of a new voter may end before the reconfiguration, and then its history is irrelevant.
        let may_be_new = verifier.is_joint() && verifier.active().weight(sid) == 0;
        let holds = !self.is_ahead(link, current) || may_be_new || self.discovery.counts_empty_voters().is_none();
        require!(cx, NewerHistory, holds, "it accepts server {sid} with epoch {current} and zxid {last}");
        let is_empty =
            if link.is_quorate() { link.info.has(learner_flag::EMPTY) } else { (current, last) == (0, Zxid::ZERO) };
        let counts = !is_empty || (self.discovery.trusts_empty && self.discovery.counts_empty_voters() == Some(true));
        let is_covered =
            link.info.log_end.is_some_and(|end| end <= self.discovery.summary || end.1 == self.discovery.summary.1);
        let progress = &mut self.discovery.servers[link.server];
        progress.is_empty |= is_empty;
        if (last != Zxid::NONE || is_covered) && current >= 0 && counts {
            progress.has_promised = true;
            progress.is_sound |= !link.info.has(learner_flag::DOUBTFUL);
        } else if last != Zxid::NONE && current < 0 && link.is_voter {
            self.discovery.uncounted.push((link.id, cx.now));
        }
    }

    /// Checks the refusal of a voter at ACKEPOCH. A leader whose own history is in doubt must step down too.
    pub(super) fn check_newer_history(&mut self, i: usize, cx: &mut Context<'_>) {
        let link = &self.links[i];
        let is_ahead = self.news.ack_epoch.is_some_and(|current| self.is_ahead(link, current));
        let has_left = cx.peer.epoch() != self.epoch;
        let (sid, last) = (link.info.sid, link.peer_last);
        let holds = is_ahead && (self.discovery.is_intact || has_left);
        require!(cx, NewerHistory, holds, "it refuses server {sid} with zxid {last}, and goes on");
    }

    /// Returns since when a connected voter has been unable to count, because it had accepted this epoch before.
    pub(super) fn blocked_since(&self) -> Option<Millis> {
        let is_blocked =
            |link| self.find(link).is_some_and(|i| !self.discovery.servers[self.links[i].server].has_promised);
        let blocked = self.discovery.uncounted.iter().filter(|(link, _)| is_blocked(*link));
        blocked.map(|(_, since)| *since).min().filter(|_| self.phase == Phase::Promising)
    }

    pub(super) fn settle_phase(&mut self, cx: &mut Context<'_>) {
        let servers = &self.discovery.servers;
        match self.phase {
            Phase::Gathering => {
                let has_port = cx.node.listens(Port::Quorum);
                require!(cx, EpochChoice, has_port, "it does not listen for learners");
                self.check_choice(cx.peer.epoch(), cx);
            }
            Phase::Promising => {
                let answered = (0..cx.servers).filter(|n| servers[*n].has_promised || servers[*n].is_empty);
                let has_everyone =
                    answered.filter(|n| self.quorums.is_voter(*n)).count() == cx.peer.verifier().voters().len();
                let may_lose_writes = || self.may_lose_writes(cx);
                if servers[cx.n].has_promised
                    && (self.is_quorum(|n| servers[n].is_sound) || (has_everyone && !may_lose_writes()))
                {
                    self.phase = Phase::Opening;
                }
            }
            Phase::Syncing => {
                require!(
                    cx,
                    Establishment,
                    !self.has_synced_quorum(cx),
                    "a quorum has acknowledged NEWLEADER without effect"
                );
            }
            Phase::Opening | Phase::Established => {}
        }
    }

    /// Returns whether some voters are empty, and those that may have lost writes are a quorum.
    fn may_lose_writes(&self, cx: &Context<'_>) -> bool {
        let (servers, verifier) = (&self.discovery.servers, cx.peer.verifier());
        let unsound = Tally::of(verifier, |sid| servers.get(sid.0 as usize - 1).is_none_or(|it| !it.is_sound));
        let has_empty_voter = (0..cx.servers).any(|n| servers[n].is_empty && self.quorums.is_voter(n));
        self.discovery.may_be_shared && has_empty_voter && unsound.is_quorum_of_either(verifier)
    }

    /// Checks the epoch of a leader that has been waiting for a quorum to connect. It is 0 until one is chosen.
    fn check_choice(&mut self, epoch: Epoch, cx: &mut Context<'_>) {
        let has_quorum = self.is_quorum(|n| self.discovery.servers[n].has_connected);
        let highest = self.discovery.highest_reported.max(cx.replica.accepted);
        let holds = if has_quorum { epoch > highest } else { epoch == 0 };
        require!(cx, EpochChoice, holds, "it has epoch {epoch} after {highest}; quorum connected: {has_quorum}");
        if has_quorum {
            (self.phase, self.epoch) = (Phase::Promising, epoch);
        }
    }

    fn has_synced_quorum(&self, cx: &Context<'_>) -> bool {
        let servers = &self.discovery.servers;
        servers[cx.n].has_synced && self.is_quorum(|n| servers[n].has_synced)
    }

    /// Returns whether the leader's own acceptedEpoch or currentEpoch has yet to become durable.
    pub(super) fn is_writing_epoch(&self, cx: &Context<'_>) -> bool {
        let own = self.discovery.servers[cx.n];
        match self.phase {
            Phase::Gathering | Phase::Established => false,
            Phase::Promising => !own.has_promised,
            Phase::Opening | Phase::Syncing => !own.has_synced,
        }
    }

    /// Follows the choice of an epoch, which the leader offers before it is durable.
    pub(super) fn on_epoch_chosen(&mut self, epoch: Epoch, cx: &mut Context<'_>) {
        if let Some(i) = self.news.link.and_then(|link| self.find(link)) {
            self.settle_handshake(i, None, cx);
        }
        self.check_choice(epoch, cx);
        self.begin_phase(Phase::Promising, cx);
    }

    /// Follows the start of an epoch. The syncs begin before the leader's current epoch is durable.
    pub(super) fn on_epoch_started(&mut self, epoch: Epoch, cx: &mut Context<'_>) {
        if let Some((i, current)) = self.news.link.and_then(|link| self.find(link)).zip(self.news.ack_epoch) {
            self.count_ack_epoch(i, current, cx);
        }
        self.settle_phase(cx);
        // A founding, a restore and a standalone server have shared their history with nobody.
        let is_unshared = self.discovery.summary.1.counter() == 0;
        if self.discovery.counts_empty_voters().is_some() && !(is_unshared && self.may_lose_writes(cx)) {
            require!(cx, EpochStart, self.phase == Phase::Opening && epoch == self.epoch, "it starts epoch {epoch}");
        }
        self.begin_phase(Phase::Syncing, cx);
    }

    pub(super) fn on_epoch_accepted(&mut self, epoch: Epoch, cx: &mut Context<'_>) {
        require!(cx, EpochChoice, self.phase == Phase::Promising && epoch == self.epoch, "it accepts epoch {epoch}");
        let discovery = &mut self.discovery;
        let is_sound = discovery.is_intact || discovery.summary == (0, Zxid::ZERO);
        discovery.servers[cx.n] = Progress { has_promised: true, is_sound, ..discovery.servers[cx.n] };
    }

    pub(super) fn on_epoch_current(&mut self, epoch: Epoch, cx: &mut Context<'_>) {
        let has_started = self.phase == Phase::Syncing && epoch == self.epoch;
        require!(cx, EpochStart, has_started, "it has persisted epoch {epoch} without starting it");
        self.discovery.count_synced(cx.n);
    }

    pub(super) fn on_established(&mut self, epoch: Epoch, last: Zxid, cx: &mut Context<'_>) {
        let has_quorum = self.phase == Phase::Syncing && self.has_synced_quorum(cx);
        let holds = has_quorum && (epoch, last) == (self.epoch, self.last);
        require!(cx, Establishment, holds, "it is established in epoch {epoch} at {last}");
        // The proposal of an inherited configuration may fail.
        self.news.ends_leadership |= matches!(&self.quorums, Quorums::Elected(verifier) if verifier.is_joint());
        if let Some(own) = &cx.cfg.ensemble {
            self.activate(own.text());
        }
        self.begin_phase(Phase::Established, cx);
    }
}
