//! Transitions between roles: recovery, LOOKING, LEADING, FOLLOWING, OBSERVING, standalone and read-only.

use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::config::{Member, MemberKind, PeerConfig};
use crate::disk::{Disk, Recovered, UnloggedMembers};
use crate::election::{Circumstances, Decision, Election, OwnHistory};
use crate::event::{Event, Health, Outbox, Role};
use crate::failover::Fallback;
use crate::front::{Front, ServeInfo};
use crate::hash::nth_random;
use crate::ids::{Epoch, Now, Sid, Zxid};
use crate::lineage::RESOLVED_EPOCH_GAP;
use crate::lineage::offer::Source;
use crate::mutant::plant;
use crate::peer::backoff::Delay;
use crate::peer::consent::Doubt;
use crate::peer::failover::Step;
use crate::peer::handover::Handover;
use crate::peer::leading::LeaderState;
use crate::peer::membership::Fact;
use crate::peer::{Peer, Replica, Shutdown, State};
use crate::quorum::Census;
use crate::session::SessionIdGenerator;
use crate::tree::DataTree;
use crate::wire::notification::{Vote, VoterState};
use crate::zab::Listing;
use crate::zab::history::History;
use crate::zab::leader::{Leader, Mode, Phase};
use crate::zab::learner::Learner;

impl Peer {
    pub(super) fn on_recovered(&mut self, now: Now, recovered: &Recovered, out: &mut Outbox) {
        // The rest of the log is not applied until a leader commits it or the server starts standalone.
        self.replica.history.commit_to(recovered.committed_hint);
        plant!(self.replica.cfg.mutants, UncommittedTailAppliedAtRestart =>
            self.replica.history.commit_to(recovered.last_logged.max(recovered.committed_hint)));
        self.apply_ready(now, out);
        let Replica { cfg, disk, tree, history, .. } = &mut self.replica;
        let start = cfg.ensemble.is_none().then(|| standalone_start(history, tree, disk, now));
        history.recover_provenance(start, tree, disk, out);
        self.clients.front.passwords = disk.passwords();
        if let Some(active) = disk.unlogged_members().active.filter(|_| self.joining.is_none()) {
            self.observe(Fact::Committed(Source::Disk, active), out);
        }
        self.recover_joined_members(out);
        self.follow_resolution(now, out);
        if let Some(own) = self.membership.active().filter(|_| self.replica.cfg.features.reconfig) {
            out.event(Event::MembersInForce { version: own.version, text: own.text().clone() });
        }
        self.observe(Fact::Recovered, out);
        out.event(Event::Recovered {
            last_logged: recovered.last_logged,
            applied: self.replica.history.applied(),
            accepted_epoch: recovered.accepted,
            current_epoch: recovered.current,
            health: recovered.health,
        });
        let newest = SessionIdGenerator::newest(self.replica.cfg.sid, self.replica.tree.sessions());
        self.clients.front.set_id_floor(newest, recovered.ids_from.max(now.wall_ms));
        if self.is_flushing() || self.awaits_members() {
            self.state = State::Settling;
        } else if let Some(start) = start {
            let (listing, ctx) = (self.listing(), &mut self.replica.ctx(now, out));
            let zab = Leader::standalone(start, listing, ctx);
            self.state = State::Leading(Box::new(LeaderState::new(zab, ctx)));
        } else if self.backoff.until().is_some()
            && (self.standoff.is_in_conflict() || self.backoff.syncs_keep_failing())
        {
            // Each attempt may transfer a snapshot, so the delay between attempts also holds across a reload.
            self.state = State::Settling;
        } else {
            plant!(self.replica.cfg.mutants, UncommittedTailDroppedAtRestart =>
                if self.drop_uncommitted_tail(recovered, out) { return });
            self.start_election(now, out);
        }
        self.replica.is_snapshot_wanted |= !recovered.has_snapshot;
    }

    // ----- LOOKING -----------------------------------------------------------------------------------------------

    pub(super) fn start_election_when_idle(&mut self, now: Now, out: &mut Outbox) {
        // A vote can name the end of the log only when all writes from the previous role have finished.
        let log_is_idle = !self.replica.disk.is_busy();
        plant!(self.replica.cfg.mutants, ElectionBeforeLogIsQuiet => let log_is_idle = true);
        let waits = self.backoff.until().is_some() || self.awaits_members();
        if log_is_idle && !waits && !self.is_flushing() {
            self.start_election(now, out);
        }
        self.halt_if_flushed(out);
    }

    pub(super) fn start_election(&mut self, now: Now, out: &mut Outbox) {
        self.replica.assert_vote_matches_disk();
        self.state = State::Looking { since: now.mono_ms, read_only: false };
        self.role_history.elections += 1;
        self.backoff.clear();
        self.observe(Fact::Voting, out);
        self.brief_election(out);
        self.begin_doubt(now);
        if self.join_successor(now, out) {
            return;
        }
        let has_slow_disk = self.replica.disk.is_slow(now.mono_ms);
        plant!(self.replica.cfg.mutants, SlowDiskWinsTie => let has_slow_disk = false);
        let circumstances = Circumstances {
            restricted_to: self.replica.awaited_server(),
            damaged_log_end: self.damaged_log_end().filter(|_| !self.must_abstain()),
            reports_history: self.health() != Health::Damaged,
            avoided_leader: self.standoff.avoided_leader(),
            accepted_epoch: self.replica.disk.accepted_epoch(),
            has_slow_disk,
        };
        let (own, mut decision) = (self.own_history(), None);
        if let Some(election) = &mut self.election {
            election.look_in(now, own, circumstances, out, &mut decision);
        }
        self.on_election_result(now, decision, out);
    }

    /// Returns the summary of this server's history that its vote is based on.
    pub(super) fn own_history(&self) -> OwnHistory {
        let health = self.replica.disk.health();
        let zxid = self.replica.history.last();
        plant!(self.replica.cfg.mutants, VoteWithEpochThatNeverBegan =>
            let zxid = zxid.max(Zxid::new(self.role_history.highest_accepted_epoch, 0)));
        OwnHistory {
            zxid,
            epoch: self.replica.disk.current_epoch(),
            damaged: health == Health::Damaged || self.must_abstain() || self.doubt().is_some(),
            empty: health == Health::Empty,
        }
    }

    /// Returns whether this server must not vote, whatever the state of its disk.
    fn must_abstain(&self) -> bool {
        self.membership.is_superseded(&self.replica.log())
            || self.standoff.withholds_vote()
            || self.doubt().is_some_and(|doubt| !doubt.allows_support())
    }

    /// Returns the newest epoch and zxid that this server can have acknowledged, if it votes only for a server that has
    /// as much.
    #[doc(hidden)]
    pub fn damaged_log_end(&self) -> Option<(Epoch, Zxid)> {
        let Replica { disk, history, .. } = &self.replica;
        let end = self.doubt().is_some_and(Doubt::allows_support).then(|| history.end(disk.current_epoch()));
        if disk.health() == Health::Damaged { disk.damaged_log_end() } else { end }
    }

    #[doc(hidden)]
    pub const fn has_wrong_tree(&self) -> bool {
        self.replica.history.differs().is_some()
    }

    /// Returns how far this server trusts its data. A member whose tree fails its digests is damaged too.
    pub(super) fn health(&self) -> Health {
        if self.has_wrong_tree() && self.election.is_some() { Health::Damaged } else { self.replica.disk.health() }
    }

    /// Returns whether read-only mode is allowed. A tree that is damaged, in doubt or in conflict, or that an
    /// operator has set aside, is never served to clients. Nor is the empty tree of a server that joins.
    pub(super) fn may_serve_read_only(&self) -> bool {
        self.replica.cfg.features.read_only_mode
            && !self.standoff.is_in_conflict()
            && self.replica.awaited_server().is_none()
            && self.doubt().is_none()
            && self.health() != Health::Damaged
            && (self.joining.is_none() || self.replica.disk.health() != Health::Empty)
    }

    pub(super) fn serve_read_only(&mut self, now: Now, out: &mut Outbox) {
        if let State::Looking { read_only, .. } = &mut self.state {
            *read_only = true;
        }
        let ctx = &mut self.replica.ctx(now, out);
        plant!(ctx.cfg.mutants, ReadOnlyPhaseKeepsWindowFloor => ctx.history.empty_window());
        if self.clients.front.is_holding() {
            self.clients.close_connections(Fallback::ReadOnly, ctx);
        }
        let info = ServeInfo { role: Role::ReadOnly, min_seen: ctx.history.applied() };
        self.clients.front.offer_keeper_writes(false);
        self.clients.with(ctx, |front, ctx| front.start_serving(info, ctx));
    }

    /// Takes the role that the election result assigns to this server. Does nothing if there is no result yet.
    pub(super) fn on_election_result(&mut self, now: Now, decision: Option<Decision>, out: &mut Outbox) {
        let Some(decision @ Decision { leader, vote, .. }) = decision else { return };
        let (State::Looking { since, read_only }, Some(election)) = (&self.state, &mut self.election) else { return };
        if *read_only {
            self.clients.with(&mut self.replica.ctx(now, out), Front::stop_serving);
        }
        self.role_history.last_election_ms = now.mono_ms - since;
        out.event(Event::Elected { leader, took_ms: self.role_history.last_election_ms });
        if leader == self.replica.cfg.sid {
            election.settle(VoterState::Leading, vote);
            let census = election.census(&decision);
            return self.start_leading(now, census, out);
        }
        // A leader that was elected under a proposed configuration may not be in the active one.
        let listed = self.membership.active().and_then(|own| own.member(leader)).map(Member::quorum_list);
        let address = listed.or_else(|| election.candidate(leader).cloned());
        let observer = self.replica.is_observer();
        election.settle(if observer { VoterState::Observing } else { VoterState::Following }, vote);
        let Some(address) = address else {
            self.state = State::Settling;
            return self.backoff.delay(Delay::UnknownLeader, now, &self.replica.cfg);
        };
        let master = choose_observer_master(leader, self.backoff.failed_syncs, &self.replica.cfg).filter(|_| observer);
        let (master, address) = master.unwrap_or((leader, address));
        // Only the zxid shows whether the leader is empty. The epoch in its vote may be its first one and not yet on
        // disk.
        let empty = vote.zxid <= Zxid::ZERO;
        let (listing, ctx) = (self.listing(), &mut self.replica.ctx(now, out));
        let mut learner = Learner::new(leader, address, observer, empty, listing, ctx);
        learner.master = master;
        learner.holds_clients = self.clients.front.holds_any();
        self.state = State::Following(Box::new(learner));
    }

    fn listing(&self) -> Listing {
        Listing {
            address: self.listed_address,
            bypasses_list: !self.bypassed().is_empty(),
            has_foreign_disk: self.membership.has_foreign_disk(),
        }
    }

    fn start_leading(&mut self, now: Now, census: Census, out: &mut Outbox) {
        let log = self.replica.log();
        let (pending, inherited) = (self.membership.pending(&log), self.membership.inherited(&log));
        // The epoch that completes a reconfiguration must be higher than the epoch that proposed it.
        let proposed_in = inherited.as_ref().map_or(0, |next| Zxid(next.version).epoch());
        let (listing, ctx) = (self.listing(), &mut self.replica.ctx(now, out));
        let max_accepted = self.role_history.highest_accepted_epoch.max(proposed_in);
        let mut zab = Leader::elected(max_accepted, census, listing, ctx);
        zab.set_proposed_version(pending.map_or(Zxid::ZERO, |next| Zxid(next.version)));
        zab.inherited = inherited.map(|next| next.text().clone());
        self.state = State::Leading(Box::new(LeaderState::new(zab, ctx)));
    }

    // ----- serving -----------------------------------------------------------------------------------------------

    /// Applies the initial history and starts serving clients. Called when a leader has established its quorum or a
    /// standalone server is ready.
    pub(super) fn on_established(&mut self, now: Now, out: &mut Outbox) {
        plant!(self.replica.cfg.mutants, SessionsOfInitialHistoryUntracked =>
            self.bugs.old_sessions.clone_from(self.replica.tree.sessions()));
        self.replica.resume_digests(false);
        // Capture the inherited configuration whose quorum established this leader, because applying the history may
        // drop it.
        let inherited = self.membership.inherited(&self.replica.log());
        self.clients.check_hold(Step::Applying, &self.state, &mut self.replica.ctx(now, out));
        self.apply_ready(now, out);
        if inherited.is_none() {
            self.observe(Fact::Established(self.epoch()), out);
        }
        if let State::Leading(leader) = &mut self.state {
            let ctx = &mut self.replica.ctx(now, out);
            leader.start(ctx);
            plant!(ctx.cfg.mutants, SessionsOfInitialHistoryUntracked =>
                self.bugs.track_only_old_sessions(leader, ctx));
            if let Some(next) = inherited.filter(|next| leader.propose_configuration(next, ctx)) {
                self.observe(Fact::Proposed(next), out);
            }
        }
        self.limit_voters(out);
        // A leader that steps down for its tree may have missed the creation of a session.
        let steps_down = self.has_wrong_tree() && self.replica.cfg.ensemble.is_some();
        if let Some(leader) = self.state.leader_mut().filter(|_| !steps_down) {
            leader.close_orphans(&mut self.clients, &mut self.replica.ctx(now, out));
        }
        self.begin_serving(now, out);
        self.serve_passwords(now, out);
    }

    /// Applies the history that a learner has received, and starts serving clients and observers.
    pub(super) fn on_up_to_date(&mut self, now: Now, out: &mut Outbox) {
        // The history now includes every transaction whose effects the leader's fuzzy snapshot may contain.
        self.replica.resume_digests(self.state.learner().is_some_and(Learner::took_snapshot));
        self.clients.check_hold(Step::Applying, &self.state, &mut self.replica.ctx(now, out));
        self.apply_ready(now, out);
        if !self.serving() {
            // Applying the history revealed a tree digest mismatch with the leader.
            return;
        }
        out.event(Event::UpToDate { epoch: self.epoch(), applied: self.replica.history.applied() });
        if self.state.learner().is_some_and(|learner| learner.has_deposed_leader(&self.replica.cfg)) {
            return self.step_down(now, "reconfiguration removed or moved the leader; starting an election", out);
        }
        self.begin_serving(now, out);
        self.serve_passwords(now, out);
        if let State::Following(learner) = &mut self.state {
            learner.serve_observers(&mut self.replica.ctx(now, out));
        }
    }

    fn begin_serving(&mut self, now: Now, out: &mut Outbox) {
        if self.membership.has_foreign_disk() {
            // The next start must not find the members of the other ensemble.
            self.replica.disk.write_unlogged_members(UnloggedMembers::default(), out);
            self.replica.is_snapshot_wanted = true;
        }
        self.observe(Fact::Serving, out);
        self.consent.give();
        let (state, clients, ctx) = (&mut self.state, &mut self.clients, &mut self.replica.ctx(now, out));
        if let Some(mut handover) = self.handover.take() {
            // Clients that have lost their connections are looking for a server, and need a new leader's full timeout.
            if ctx.cfg.features.leader_serves && !clients.front.has_advancing_hold() {
                handover.forget_sessions();
            }
            handover.deliver(state, ctx);
        }
        self.backoff.forget_failures();
        self.standoff.end();
        ctx.history.confirm();
        if let Some(election) = &mut self.election {
            election.settled();
        }
        clients.check_hold(Step::Serving, state, ctx);
        if let Some(active) = self.membership.active() {
            ctx.tree.set_config_text(active.text().clone(), active.version, now.wall_ms);
        }
        let role = state.role();
        if role == Role::Leading && !ctx.cfg.features.leader_serves {
            return;
        }
        // A client may have seen the zxid `epoch << 32` on a ZooKeeper leader (docs/protocol/client.md 1.4).
        let min_seen = Zxid::new(state.epoch(), 0).max(ctx.history.applied());
        let leader_supports = state.learner().is_none_or(Learner::leader_prepares_keeper_writes);
        clients.front.offer_keeper_writes(ctx.cfg.features.keeper_writes && leader_supports);
        clients.serve(ServeInfo { role, min_seen }, state, ctx);
    }

    /// Leaves the current role. The server enters LOOKING once its pending disk writes have finished.
    pub(super) fn leave_role(&mut self, now: Now, out: &mut Outbox) {
        if self.shutdown == Shutdown::Transferring {
            self.shutdown = Shutdown::Flushing;
        }
        let (is_observer, is_flushing) = (self.replica.is_observer(), self.is_flushing());
        let ctx = &mut self.replica.ctx(now, out);
        let loss = self.clients.before_leaving_role(&self.state, ctx);
        let mut reload = false;
        match &mut self.state {
            State::Leading(leader) if leader.zab.mode == Mode::Ensemble => {
                if loss.is_fast && leader.zab.established() && !leader.zab.is_leaving() {
                    self.handover = Some(Handover::of(leader, loss.contact, ctx));
                }
                let zab = &mut leader.zab;
                self.role_history.highest_accepted_epoch = zab.highest_accepted_epoch();
                self.standoff.leadership_ended(zab, ctx);
                zab.stop(ctx);
                if let Some(election) = &mut self.election {
                    election.leadership_ended(zab.phase != Phase::Gathering);
                    if zab.heard_nothing() {
                        election.hang_up(ctx.out);
                    }
                    // Pending writes may take a long time, and this server cannot vote until they finish. It must stop
                    // announcing LEADING now, or LOOKING servers would try to join it.
                    election.settle(VoterState::Following, election.current());
                }
            }
            State::Following(learner) => {
                if learner.is_up()
                    && learner.next_deadline(ctx.cfg) <= now.mono_ms
                    && let Some(election) = &mut self.election
                {
                    election.hang_up(ctx.out);
                }
                self.backoff.failed_syncs = self.backoff.failed_syncs.saturating_add(u32::from(!learner.is_up()));
                reload = learner.stop(ctx);
                if is_observer && !self.standoff.is_in_conflict() {
                    self.backoff.clear();
                    self.backoff.delay(Delay::Observer { elections: self.role_history.elections }, now, ctx.cfg);
                }
                self.backoff.delay(Delay::FailedSyncs, now, ctx.cfg);
            }
            State::Leading(_) | State::Looking { .. } | State::Settling => {}
            State::Recovering | State::Stopped => return,
        }
        self.state = State::Settling;
        if is_flushing {
            self.clients.with(ctx, Front::stop_serving);
        } else {
            self.clients.hold_or_close(loss, reload, ctx);
        }
        ctx.effects.clear();
        self.clients.syncs.clear();
        if reload {
            // Reloading a large tree would only delay a shutdown.
            if is_flushing {
                self.replica.disk.stop_checks(out);
            } else {
                self.reload(out);
            }
        } else {
            plant!(self.replica.cfg.mutants, SnapshotOfFailedSyncKeepsOldMembers => return);
            // A sync that ended after its snapshot has left a tree whose reconfigurations are not in the log.
            self.adopt_configuration_of_tree(out);
        }
    }

    /// Restarts recovery, which reloads the tree from disk.
    pub(super) fn reload(&mut self, out: &mut Outbox) {
        self.replica.forget_snapshot();
        self.state = State::Recovering;
        self.replica.disk.reload(out);
    }

    pub(super) fn step_down(&mut self, now: Now, reason: &'static str, out: &mut Outbox) {
        if self.state.elected_leader().is_some() || self.state.learner().is_some() {
            out.event(Event::Warning(format!("{}: {reason}", self.role().name())));
            self.leave_role(now, out);
            if self.state.is_settling() {
                self.replica.disk.flush(now, out);
                self.start_election_when_idle(now, out);
            }
        }
    }

    /// Steps down early, instead of waiting for `initLimit`, if this leader cannot gather a quorum. That is the case
    /// when the voters that elected it have restarted or chosen another leader, or when enough voters are LOOKING,
    /// because they never join a leader that has no quorum.
    pub(super) fn step_down_if_abandoned(&mut self, now: Now, out: &mut Outbox) {
        let (State::Leading(p), Some(election)) = (&self.state, &self.election) else { return };
        // Followers that are still joining will count soon, and an election would make them start again.
        let is_joined = || p.zab.is_making_progress(&self.replica.verifier) && election.is_followed(p.zab.connected());
        if !p.zab.lacks_quorum() || is_joined() {
            return;
        }
        plant!(self.replica.cfg.mutants, LeaderServesWithoutQuorum => if p.zab.established() { return });
        plant!(self.replica.cfg.mutants, AbandonedLeaderWaitsForever => if !p.zab.established() { return });
        let waited_ticks = p.zab.waits_for(now.mono_ms) / self.replica.cfg.timing.tick_ms;
        let backoff_ticks = self.backoff.ticks_before_step_down();
        // During the first tick, other voters may be LOOKING only because they have not yet learned the election
        // result.
        let abandoned = (waited_ticks >= backoff_ticks && !p.zab.established() && election.outvoted(p.zab.connected()))
            || (waited_ticks >= backoff_ticks.max(1) && election.others_are_looking(now, p.zab.connected()));
        if abandoned {
            let (zab, Replica { cfg, verifier, .. }) = (&p.zab, &self.replica);
            let silent_ms = now.mono_ms - zab.quorum_contact(now.mono_ms, verifier);
            if zab.established() && zab.has_fast_detection() && silent_ms >= cfg.timing.tick_ms * cfg.timing.sync_limit
            {
                self.election.iter_mut().for_each(Election::note_silent_term);
            }
            self.backoff.step_downs += 1;
            self.step_down(
                now,
                "stepping down: the voters have withdrawn their votes or are electing another leader",
                out,
            );
        }
    }

    /// Stops waiting for an elected server that has meanwhile heard a better vote, and so will not open its port.
    #[inline]
    pub(super) fn leave_if_declined(&mut self, now: Now, out: &mut Outbox) {
        if self.election.as_mut().is_some_and(Election::take_leader_declined)
            && self.state.learner().is_some_and(|learner| learner.epoch == 0)
        {
            self.step_down(now, "the elected server has voted for another; starting an election", out);
        }
    }

    /// Adds the leader's epoch to the vote that this server announces to servers that join late. A server that has just
    /// learned that it is a voter also announces FOLLOWING, or LOOKING servers would not count it as a follower.
    pub(super) fn on_epoch_known(&mut self, epoch: Epoch) {
        let is_voter = matches!(&self.state, State::Following(l) if l.kind() == MemberKind::Participant);
        if let Some(election) = &mut self.election {
            let vote = election.current();
            let state = if is_voter { VoterState::Following } else { election.state() };
            if state != VoterState::Looking {
                election.settle(state, Vote { epoch, ..vote });
            }
        }
    }
}

impl Replica {
    fn assert_vote_matches_disk(&self) {
        plant!(self.cfg.mutants, UninstalledSnapshotStaysInMemory => return);
        plant!(self.cfg.mutants, ElectionBeforeLogIsQuiet => return);
        plant!(self.cfg.mutants, UnloggedHistorySurvivesInterruptedSync => return);
        let last_logged = self.disk.last_logged();
        assert!(self.disk.durable() == last_logged, "the whole log must be durable before the server votes");
        assert!(
            self.history.last() == last_logged,
            "the in-memory history and the log must end at the same zxid when the server votes"
        );
    }
}

/// Returns the zxid after which a standalone server proposes. It continues its last epoch, as ZooKeeper does, unless a
/// restore or an accepted loss has given up zxids that clients may have seen.
fn standalone_start(history: &History, tree: &DataTree, disk: &Disk, now: Now) -> Zxid {
    let (last, accepted) = (history.last(), disk.accepted_epoch());
    let least = history.lineage().least_epoch(tree.digest(), now.wall_ms);
    let has_lost_zxids = least > last.epoch() || accepted >= last.epoch() + RESOLVED_EPOCH_GAP;
    if has_lost_zxids { Zxid::new(least.max(accepted), 0) } else { last }
}

/// Returns the id and address of the observer master to sync from, or `None` to sync from the leader. An observer
/// tries each follower in turn and falls back to the leader after all of them have failed.
fn choose_observer_master(leader: Sid, failed_syncs: u32, cfg: &PeerConfig) -> Option<(Sid, Arc<str>)> {
    let (port, own) = (cfg.observer_port?, cfg.ensemble.as_ref()?);
    let followers: Vec<&Member> = own.voters().filter(|m| m.sid != leader).collect();
    let attempt = failed_syncs as usize % (followers.len() + 1);
    if attempt == followers.len() {
        return None;
    }
    let first = (nth_random(cfg.seed, 0) % followers.len() as u64) as usize;
    let next = followers[(first + attempt) % followers.len()];
    Some((next.sid, next.list_with_port(port)))
}
