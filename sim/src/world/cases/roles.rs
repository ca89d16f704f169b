//! The cases of elections, quorums and synchronisation.

use quorate_core::Peer;
use quorate_core::event::{Event, Health, Port, Role, SyncKind};
use quorate_core::ids::{Epoch, Millis, Zxid};

use super::{Cases, Process, Scene, Server, Term, index};
use crate::base::time::Micros;
use crate::check::case::Case;

const LONG_ELECTION_MS: Millis = 60_000;
const LONG_WAIT_US: Micros = 1_000_000;

impl Cases {
    /// Returns whether the running voters are a quorum only together with server `n`.
    fn needs(scene: &Scene<'_>, n: usize) -> bool {
        let without = |other: usize| other != n && scene.nodes.get(other).is_some_and(|node| node.is_up());
        scene.nodes[n].is_up() && !scene.voters.is_quorum(without)
    }

    fn is_quorum(&self, scene: &Scene<'_>, includes: impl Fn(&Server) -> bool) -> bool {
        scene.voters.is_quorum(|n| self.servers.get(n).is_some_and(&includes))
    }

    pub(in crate::world) fn on_start(&mut self, scene: &Scene<'_>, n: usize) {
        let waits = |Server { process, .. }: &Server| {
            process.role.is_some() && !process.has_served && scene.now - process.started_at >= LONG_WAIT_US
        };
        self.counts.reach_if(Case::QuorumWaits, self.is_quorum(scene, waits));
        self.counts.reach_if(Case::NonMemberRestarts, self.servers[n].recoveries > 0 && self.members.lacks(n));
        let server = &mut self.servers[n];
        (server.process.role, server.process.started_at, server.has_lost_power) =
            (Some(Role::Recovering), scene.now, false);
        self.compare_epoch_files(scene, n);
    }

    pub(in crate::world) fn on_stop(&mut self, scene: &Scene<'_>, n: usize) {
        if self.servers[n].is(Role::Leading) {
            for learner in self.servers.iter().filter(|s| s.is_syncing() && s.process.leader == Some(n)) {
                self.counts.reach_if(Case::LeaderLostInSnapshot, learner.term.receives_snapshot);
                self.counts.reach_if(Case::LeaderLostInBatches, learner.term.has_applied_in_sync);
            }
        }
        (self.servers[n].process, self.servers[n].term) = (Process::default(), Term::default());
        self.servers[n].disk.note_epoch_files(&scene.nodes[n].disk);
        if self.leader.is_some() && !self.is_quorum(scene, |server| server.process.role.is_some()) {
            let running = scene.nodes.iter().filter(|node| node.is_up()).count();
            self.counts.reach_if(Case::ObserversOutnumber, 2 * running > scene.nodes.len());
            self.counts.reach_if(
                Case::AllLosePower,
                self.has_history && self.servers.iter().all(|server| server.has_lost_power),
            );
            self.has_lacked_quorum = true;
        }
    }

    pub(super) fn on_event(&mut self, scene: &Scene<'_>, n: usize, event: &Event) {
        let (server, counts) = (&mut self.servers[n], &mut self.counts);
        match *event {
            Event::Recovered { last_logged, applied, current_epoch, health, .. } => {
                self.on_recovery(scene, n, last_logged, health);
                let server = &mut self.servers[n];
                (server.logged, server.applied, server.current_epoch) = (last_logged, applied, current_epoch);
            }
            Event::RoleChanged { role, .. } => self.on_role(n, role),
            Event::ElectionStarted { .. } => counts.reach_if(Case::StandaloneReturns, server.has_own_writes),
            Event::Elected { leader, took_ms } => self.on_elected(scene, n, index(leader), took_ms),
            Event::LinkClosed { link, remote: None, .. } if !link.is_accepted() => server.term.has_closed = true,
            Event::EpochAcked(_) => (server.term.has_acked_epoch, server.term.has_closed) = (true, false),
            Event::EpochCurrent(epoch) => server.current_epoch = epoch,
            Event::EpochStarted(epoch) => {
                server.term.started = Some(epoch);
                let has_intact_quorum = self.is_quorum(scene, |server| server.health == Some(Health::Intact));
                self.servers[n].term.lacked_intact_quorum = !has_intact_quorum;
            }
            Event::Established { epoch, last_logged } => self.on_established(scene, n, epoch, last_logged),
            Event::SyncChosen { learner, kind, .. } => self.on_sync(n, index(learner), kind),
            Event::NewLeaderAcked { last_logged, .. } => {
                counts.reach_if(Case::DamagedSynced, server.health == Some(Health::Damaged));
                (server.health, server.logged, server.sync) = (Some(Health::Intact), last_logged, None);
                (server.term.receives_snapshot, server.term.has_applied_in_sync) = (false, false);
                server.disk.on_sync();
            }
            Event::UpToDate { epoch, .. } => self.on_up_to_date(scene, n, epoch),
            Event::Proposed { ref record, .. } => self.clients.on_proposal(scene.now, record, &self.servers, counts),
            Event::Logged { zxid, .. } => {
                (server.logged, server.term.has_logged, self.has_history) = (zxid, true, true);
                server.has_own_writes |= server.is(Role::Standalone) && scene.nodes[n].active_faults.standalone;
            }
            Event::Decided(zxid) => self.on_commit(scene, n, zxid),
            Event::Applied { zxid, .. } => {
                (server.applied, server.has_applied) = (zxid, true);
                counts.reach_if(Case::FollowerReassured, server.is(Role::Following) && server.term.doubts);
                server.term.has_applied_in_sync |=
                    server.is_syncing() && server.sync.is_some() && server.term.has_logged;
            }
            Event::TreeReplaced { zxid, .. } => {
                counts.reach_if(Case::QuotaChildLoaded, self.clients.quota_child.is_some_and(|child| child <= zxid));
                server.applied = zxid;
                self.on_snapshot_loaded(scene, n, zxid);
            }
            Event::Truncated(zxid) if server.is_learner() => {
                let was_leader = server.led == Some(server.logged.epoch());
                counts.reach_if(Case::LogTruncated, zxid < server.logged);
                counts.reach_if(Case::TailDropped, zxid < server.logged && was_leader);
                server.logged = zxid;
            }
            Event::SnapshotTaken { .. } => {
                counts.reach_if(Case::SnapshotAfterFailure, std::mem::take(&mut server.disk.has_failed_snapshot));
                server.term.has_fresh_snapshot = server.term.has_read_bad_file;
            }
            Event::SessionExpired { session, .. } => self.clients.on_expiry(scene.now, session),
            Event::DigestMismatch { .. } => counts.reach(Case::DigestMismatch),
            Event::Conflict { .. } => counts.reach(Case::Conflict),
            Event::PreVote { .. } => server.term.doubts = true,
            Event::PreVoteWon(_) => counts.reach_if(Case::FollowersGiveUp, server.is(Role::Following)),
            Event::TimersResumed { sessions, .. } => counts.reach_if(Case::TimersResumed, sessions > 0),
            Event::ConnectionsKept { pause_ms, resent, .. } => {
                counts.reach_if(Case::ResentInEpoch, server.term.has_rejoined && resent > 0);
                counts.reach(Case::ConnectionsKept);
                counts.reach_if(Case::LongHold, pause_ms > scene.spec.limits.failover_hold_ms);
            }
            _ => {}
        }
    }

    fn on_role(&mut self, n: usize, role: Role) {
        let (server, counts) = (&mut self.servers[n], &mut self.counts);
        if server.is(role) {
            return;
        }
        if server.is(Role::Leading) {
            let Term { serves, doubts, started, .. } = server.term;
            let is_replaced = self.leader.is_some_and(|(other, epoch)| other != n && Some(epoch) > started);
            counts.reach_if(Case::DeposedLeaderLeaves, serves && is_replaced);
            counts.reach_if(Case::LeaderGivesUp, serves && doubts);
            counts.reach_if(Case::LeaderUnfollowed, !serves);
            counts.reach_if(Case::LeaderUnfollowedTwice, !serves && server.process.was_unfollowed);
            counts.reach_if(Case::LeaderAbandoned, !serves && started.is_some() && is_replaced);
            server.process.was_unfollowed = !serves;
        }
        server.process.role = Some(role);
        server.term = Term::default();
    }

    fn on_elected(&mut self, scene: &Scene<'_>, n: usize, leader: usize, took_ms: Millis) {
        let is_first = self.servers[n].process.leader.replace(leader).is_none();
        let (Some(winner), own, counts) = (self.servers.get(leader), &self.servers[n], &mut self.counts) else {
            return;
        };
        let is_longer = own.logged.epoch() < winner.logged.epoch() && own.logged.counter() > winner.logged.counter();
        let is_slow = scene.nodes[n].server().is_some_and(Peer::defers_for_slow_disk);
        counts.reach_if(Case::SlowDiskLoses, is_slow && leader < n && own.logged == winner.logged);
        let is_tie = leader < n && own.logged == winner.logged && own.logged > Zxid::ZERO && !winner.term.serves;
        counts.reach_if(Case::RestartedServerLoses, is_first && is_tie);
        counts.reach_if(Case::LongElection, took_ms > LONG_ELECTION_MS);
        counts.reach_if(Case::OlderEpochLoses, is_longer && !winner.term.serves);
        counts.reach_if(Case::EmptyServerLoses, own.is_empty() && leader < n && winner.logged > Zxid::ZERO);
        if winner.logged.counter() == 0 && winner.current_epoch > 0 && own.is_empty() {
            let has_epoch = |server: &&Server| server.current_epoch > 0;
            let is_first = !self.has_history && self.servers.iter().filter(has_epoch).count() == 1;
            counts.reach_if(Case::FirstEpochInterrupted, is_first && winner.recoveries > 1);
            counts.reach_if(Case::HistoryLeftOut, self.committed > Zxid::ZERO);
        }
    }

    fn on_established(&mut self, scene: &Scene<'_>, n: usize, epoch: Epoch, last_logged: Zxid) {
        let counts = &mut self.counts;
        if let Some((former, _)) = self.leader.replace((n, epoch)).filter(|(former, _)| *former != n) {
            let former = &self.servers[former];
            counts.reach_if(Case::LeaderRunsOn, former.process.has_served);
            counts.reach_if(Case::LongerLogLeftOut, former.process.has_served && former.logged > last_logged);
        }
        counts.reach_if(Case::SharedEpoch, self.servers.iter().any(|server| server.led == Some(epoch)));
        counts.reach_if(Case::QuorumReturns, std::mem::take(&mut self.has_lacked_quorum));
        counts.reach_if(Case::NewVoterNeeded, self.members.added.iter().any(|voter| Self::needs(scene, *voter)));
        let server = &mut self.servers[n];
        counts.reach_if(Case::NoIntactQuorum, server.term.lacked_intact_quorum && server.logged.counter() > 0);
        (server.led, server.health) = (Some(epoch), Some(Health::Intact));
        (server.term.serves, server.process.has_served) = (true, true);
        server.disk.on_sync();
    }

    fn on_sync(&mut self, n: usize, learner: usize, kind: SyncKind) {
        let (Some(other), own, counts) = (self.servers.get(learner), &self.servers[n], &mut self.counts) else {
            return;
        };
        let is_behind = other.logged.max(other.applied) < self.committed;
        if kind == SyncKind::Snap {
            let has_history = other.health == Some(Health::Intact) && other.logged > Zxid::ZERO;
            counts.reach_if(Case::TruncationRefused, other.sync == Some(SyncKind::Trunc));
            counts.reach_if(Case::SnapForLag, has_history && is_behind);
            counts.reach_if(Case::FreshSnapshot, own.term.has_fresh_snapshot);
            counts.reach_if(Case::MasterSendsSnapshot, own.is(Role::Following));
        }
        counts.reach_if(Case::RestartedCatchesUp, is_behind && other.recoveries > 1 && !other.process.has_served);
        counts.reach_if(Case::ObserverCatchesUp, is_behind && other.is(Role::Observing) && other.process.has_served);
        counts.reach_if(Case::MixedDigests, own.process.has_digests != other.process.has_digests);
        (self.servers[learner].sync, self.servers[learner].term.has_begun_sync) = (Some(kind), true);
    }

    fn on_up_to_date(&mut self, scene: &Scene<'_>, n: usize, epoch: Epoch) {
        let is_cut_off = |other: usize| scene.net.blocked_by(other as u32, n as u32, Port::Election).is_some();
        let server = &mut self.servers[n];
        self.counts.reach_if(Case::ClosedAtUpToDate, server.term.has_closed);
        self.counts.reach_if(Case::CloneSyncs, server.is_clone);
        server.term.joined_alone = server.is(Role::Following) && (0..scene.nodes.len()).any(is_cut_off);
        server.term.has_rejoined = server.process.followed_in.replace(epoch) == Some(epoch);
        (server.term.serves, server.process.has_served) = (true, true);
    }

    fn on_commit(&mut self, scene: &Scene<'_>, n: usize, zxid: Zxid) {
        self.committed = self.committed.max(zxid);
        let node = &scene.nodes[n];
        let is_slow = node.server().is_some_and(|peer| peer.has_slow_disk(node.clock.now(scene.now).mono_ms));
        self.counts.reach_if(Case::SlowLeaderCommits, is_slow);
        self.counts.reach_if(Case::LeaderReassured, std::mem::take(&mut self.servers[n].term.doubts));
        for (other, server) in self.servers.iter().enumerate() {
            self.counts.reach_if(Case::RejoinedVoterNeeded, server.term.joined_alone && Self::needs(scene, other));
            self.counts.reach_if(Case::TornVoterNeeded, server.process.has_cut_tail && Self::needs(scene, other));
        }
    }
}
