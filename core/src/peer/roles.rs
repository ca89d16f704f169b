//! Transitions between roles: recovery, LOOKING, LEADING, FOLLOWING, OBSERVING, standalone and read-only.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::config::{Member, MemberKind, PeerConfig};
use crate::disk::Recovered;
use crate::election::{Decision, OwnHistory};
use crate::event::{Event, Halt, Health, Outbox, Role};
use crate::failover::Fallback;
use crate::front::ServeInfo;
use crate::hash::nth_random;
use crate::ids::{Epoch, Millis, Now, Sid, Zxid};
use crate::mutant::plant;
use crate::peer::reaper::Reaper;
use crate::peer::{LeaderState, Peer, State};
use crate::request::prepare::Preparer;
use crate::session::{self, SessionIdGenerator, SessionTracker};
use crate::wire::client::keeper;
use crate::wire::notification::VoterState;
use crate::zab::leader::{Leader, Phase};
use crate::zab::learner::Learner;

/// Limits the backoff of a leader that repeatedly steps down without a quorum: it waits at most 2 to this power ticks.
const MAX_BACKOFF_EXPONENT: u32 = 3;

/// The number of failed syncs in a row that a learner retries at once. Races between elections cause a few.
const PROMPT_SYNC_RETRIES: u32 = 8;

/// The number of further failures over which the delay before a retry grows to one tick.
const SYNC_BACKOFF_STEPS: u32 = 8;

impl Peer {
    pub(super) fn on_recovered(&mut self, now: Now, recovered: &Recovered, out: &mut Outbox) {
        // The rest of the log is not applied until a leader commits it or the server starts standalone.
        self.history.commit_to(recovered.committed_hint);
        plant!(self.cfg.mutants, UncommittedTailAppliedAtRestart =>
            self.history.commit_to(recovered.last_logged.max(recovered.committed_hint)));
        self.apply_ready(now, out);
        self.history.recover_provenance(self.cfg.ensemble.is_none(), &self.tree, &mut self.disk, out);
        if let Some(active) = self.disk.unlogged_members().active {
            self.learn_configuration(active, out);
        }
        self.report_configuration(out);
        self.inherit_from_files(out);
        out.event(Event::Recovered {
            last_logged: recovered.last_logged,
            applied: self.history.applied(),
            accepted_epoch: recovered.accepted,
            current_epoch: recovered.current,
            health: recovered.health,
        });
        self.front.set_id_floor(
            SessionIdGenerator::newest(self.cfg.sid, self.tree.sessions()),
            recovered.ids_from.max(now.wall_ms),
        );
        if self.stopping {
            self.state = State::Settling;
        } else if self.cfg.ensemble.is_none() {
            self.start_standalone(now, recovered, out);
        } else if self.past.next_election_at.is_some()
            && (self.standoff.is_in_conflict() || self.past.failed_syncs > PROMPT_SYNC_RETRIES)
        {
            // Each attempt may transfer a snapshot, so the delay between attempts also holds across a reload.
            self.state = State::Settling;
        } else {
            plant!(self.cfg.mutants, UncommittedTailDroppedAtRestart => if self.drop_uncommitted_tail(recovered, out) {
                return;
            });
            self.start_election(now, out);
        }
        self.walk_wanted |= !recovered.has_snapshot;
    }

    // ----- LOOKING -----------------------------------------------------------------------------------------------

    pub(super) fn start_election_when_idle(&mut self, now: Now, out: &mut Outbox) {
        // A vote can name the end of the log only when all writes from the previous role have finished.
        let log_is_idle = !self.disk.is_busy();
        plant!(self.cfg.mutants, ElectionBeforeLogIsQuiet => let log_is_idle = true);
        if log_is_idle && self.past.next_election_at.is_none() && !self.stopping {
            self.start_election(now, out);
        }
        self.maybe_stop(out);
    }

    pub(super) fn start_election(&mut self, now: Now, out: &mut Outbox) {
        self.assert_vote_matches_disk();
        self.state = State::Looking { since: now.mono_ms, read_only: false };
        self.past.elections += 1;
        self.past.next_election_at = None;
        self.update_quorums_from_log(out);
        if self.join_successor(now, out) {
            return;
        }
        let (own, awaited) = (self.own_history(), self.awaited_server());
        let mut decision = None;
        if let Some(election) = &mut self.election {
            election.restrict_vote(awaited);
            election.look(now, own, out, &mut decision);
        }
        self.on_election_result(now, decision, out);
    }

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

    /// Returns the summary of this server's history that its vote is based on.
    pub(super) fn own_history(&self) -> OwnHistory {
        let health = self.disk.health();
        let zxid = self.history.last();
        plant!(self.cfg.mutants, VoteWithEpochThatNeverBegan =>
            let zxid = zxid.max(Zxid::new(self.past.highest_accepted_epoch, 0)));
        OwnHistory {
            zxid,
            epoch: self.disk.current_epoch(),
            damaged: health == Health::Damaged || self.is_superseded() || self.standoff.withholds_vote(),
            empty: health == Health::Empty,
        }
    }

    /// Returns whether read-only mode is allowed. A tree that conflicts with the ensemble's history, or that an
    /// operator has set aside, is never served to clients.
    pub(super) fn may_serve_read_only(&self) -> bool {
        self.cfg.features.read_only_mode && !self.standoff.is_in_conflict() && self.awaited_server().is_none()
    }

    pub(super) fn read_only_delay_ms(&self) -> Millis {
        self.cfg.timing.tick_ms.max(2000)
    }

    pub(super) fn serve_read_only(&mut self, now: Now, out: &mut Outbox) {
        if let State::Looking { read_only, .. } = &mut self.state {
            *read_only = true;
        }
        plant!(self.cfg.mutants, ReadOnlyPhaseKeepsWindowFloor => self.history.empty_window());
        if self.front.is_holding() {
            self.close_connections(Fallback::ReadOnly, now, out);
        }
        let info = ServeInfo { role: Role::ReadOnly, min_seen: self.history.applied() };
        let (front, mut ctx) = self.front_ctx(now, out);
        front.offer_keeper_writes(false);
        front.start_serving(info, &mut ctx);
    }

    /// Takes the role that the election result assigns to this server. Does nothing if there is no result yet.
    pub(super) fn on_election_result(&mut self, now: Now, decision: Option<Decision>, out: &mut Outbox) {
        let Some(result) = decision else { return };
        let State::Looking { since, read_only } = self.state else { return };
        if read_only {
            let (front, mut ctx) = self.front_ctx(now, out);
            front.stop_serving(&mut ctx);
        }
        self.past.last_election_ms = now.mono_ms - since;
        out.event(Event::Elected { leader: result.leader, took_ms: self.past.last_election_ms });
        let address = self.quorum_address(result.leader);
        if address.is_none() && result.leader != self.cfg.sid {
            // The leader belongs to a proposed configuration that this server has not seen, so its address is unknown.
            // That configuration will be active soon, so retry after a tick.
            self.state = State::Settling;
            self.past.next_election_at = Some(now.mono_ms + self.cfg.timing.tick_ms);
            return;
        }
        let observer = self.is_observer();
        let state = match (result.leader == self.cfg.sid, observer) {
            (true, _) => VoterState::Leading,
            (false, true) => VoterState::Observing,
            (false, false) => VoterState::Following,
        };
        if let Some(election) = &mut self.election {
            election.settle(state, result.vote);
        }
        let Some(address) = address.filter(|_| result.leader != self.cfg.sid) else {
            // The epoch that completes a reconfiguration must be higher than the epoch that proposed it.
            let highest_accepted = self.past.highest_accepted_epoch.max(self.inherited_version().epoch());
            let mut zab = Leader::elected(highest_accepted, result.nothing_anywhere, &mut self.zab_ctx(now, out));
            zab.set_proposed_version(
                self.logged_members().map_or_else(|| self.inherited_version(), |next| Zxid(next.version)),
            );
            zab.inherited = self.inherited_members().map(|next| next.text().clone());
            self.state = State::Leading(Box::new(self.new_leader_state(zab)));
            return;
        };
        // Only the zxid shows whether the leader is empty. The epoch in its vote may be its first one and not yet on
        // disk.
        let empty = result.vote.zxid <= Zxid::ZERO;
        let (master_id, address) =
            self.choose_observer_master(result.leader).filter(|_| observer).unwrap_or((result.leader, address));
        let mut learner = Learner::new(result.leader, address, observer, empty, &mut self.zab_ctx(now, out));
        learner.master = master_id;
        self.state = State::Following(Box::new(learner));
    }

    /// Returns the id and address of the observer master to sync from, or `None` to sync from the leader. An observer
    /// tries each follower in turn and falls back to the leader after all of them have failed.
    fn choose_observer_master(&self, leader: Sid) -> Option<(Sid, Arc<str>)> {
        let (port, own) = (self.cfg.observer_port?, self.cfg.ensemble.as_ref()?);
        let followers: Vec<&Member> = own.voters().filter(|m| m.sid != leader).collect();
        let attempt = self.past.failed_syncs as usize % (followers.len() + 1);
        if attempt == followers.len() {
            return None;
        }
        let first = nth_random(self.cfg.seed, 0) as usize % followers.len();
        let next = followers[(first + attempt) % followers.len()];
        Some((next.sid, next.list_with_port(port)))
    }

    pub(super) fn is_observer(&self) -> bool {
        self.member_kind() == MemberKind::Observer
    }

    fn new_leader_state(&self, zab: Leader) -> LeaderState {
        LeaderState {
            zab,
            prepare: Preparer::with_options(&self.cfg, &self.options, &self.tree),
            tracker: new_tracker(&self.cfg),
            reaper: Reaper::new(),
            moves: BTreeSet::new(),
        }
    }

    // ----- serving -----------------------------------------------------------------------------------------------

    fn start_standalone(&mut self, now: Now, r: &Recovered, out: &mut Outbox) {
        if matches!(r.health, Health::Damaged) {
            let message = "the transaction log or the snapshots are corrupt, and a standalone server has no peer to repair \
                 them from: restore a backup of the data directory, or start this server as a member of an ensemble";
            self.halt(Halt::BadData(message.to_string()), out);
            return;
        }
        let zab = Leader::standalone(&mut self.zab_ctx(now, out));
        self.state = State::Standalone(Box::new(self.new_leader_state(zab)));
    }

    /// Applies the initial history and starts serving clients. Called when a leader has established its quorum or a
    /// standalone server is ready.
    pub(super) fn on_established(&mut self, now: Now, out: &mut Outbox) {
        plant!(self.cfg.mutants, SessionsOfInitialHistoryUntracked =>
            self.bugs.old_sessions.clone_from(self.tree.sessions()));
        self.fuzzy_until = self.fuzzy_until.min(self.history.last());
        // Capture the inherited configuration whose quorum established this leader, because applying the history may
        // drop it.
        let inherited = self.inherited_members().cloned();
        self.check_history_for_hold(now, out);
        self.apply_ready(now, out);
        if inherited.is_none() {
            self.version_initial_configuration(out);
        }
        let cfg = self.cfg.clone();
        let tree = &self.tree;
        if let State::Leading(p) | State::Standalone(p) = &mut self.state {
            p.prepare = Preparer::with_options(&cfg, &self.options, tree);
            // Start the reaper only now: in the step that establishes the leader, the tree did not yet contain the
            // quorum's history.
            p.reaper.start(now.mono_ms, &cfg.timing);
            p.tracker = new_tracker(&cfg);
            for (session, timeout) in tree.sessions() {
                p.tracker.add(session::clock(now, cfg.mutants), *session, *timeout, None);
            }
        }
        plant!(cfg.mutants, SessionsOfInitialHistoryUntracked => self.track_only_old_sessions(now));
        if let Some(next) = inherited {
            self.propose_inherited(&next, now, out);
        }
        self.close_orphans(now, out);
        self.begin_serving(now, out);
    }

    pub(super) fn begin_serving(&mut self, now: Now, out: &mut Outbox) {
        (self.past.step_downs, self.past.failed_syncs) = (0, 0);
        self.standoff.end();
        self.history.confirm();
        if let Some(election) = &mut self.election {
            election.settled();
        }
        self.check_tree_for_hold(now, out);
        if let Some(ensemble) = &self.cfg.ensemble {
            self.tree.set_config_text(ensemble.text().clone(), ensemble.version, now.wall_ms);
        }
        let role = self.role();
        if role == Role::Leading && !self.cfg.features.leader_serves {
            return;
        }
        // A client may have seen the zxid `epoch << 32` on a ZooKeeper leader (docs/protocol/client.md 1.4).
        let min_seen = Zxid::new(self.epoch(), 0).max(self.history.applied());
        let min_seen = if role == Role::Standalone { self.history.applied() } else { min_seen };
        let leader_supports = !matches!(&self.state, State::Following(l) if !l.leader_prepares_keeper_writes());
        self.front.offer_keeper_writes(self.cfg.features.keeper_writes && leader_supports);
        self.serve_clients(ServeInfo { role, min_seen }, now, out);
    }

    /// Returns the features that this server announces to clients of Keeper's dialect.
    #[must_use]
    pub fn keeper_flags(&self) -> keeper::Flags {
        self.front.keeper_flags(&self.cfg)
    }

    /// Leaves the current role. The server enters LOOKING once its pending disk writes have finished.
    pub(super) fn leave_role(&mut self, now: Now, out: &mut Outbox) {
        self.stopping |= self.retires;
        let contact = self.before_leaving_role(now, out);
        let state = core::mem::replace(&mut self.state, State::Settling);
        let mut reload = false;
        match state {
            State::Leading(mut p) => {
                self.past.highest_accepted_epoch = p.zab.highest_accepted_epoch();
                self.leadership_ended(now, &p.zab);
                p.zab.stop(&mut self.zab_ctx(now, out));
                if let Some(election) = &mut self.election {
                    election.leadership_ended(p.zab.phase != Phase::Gathering);
                    if p.zab.heard_nothing() {
                        election.hang_up(out);
                    }
                    // Pending writes may take a long time, and this server cannot vote until they finish. It must stop
                    // announcing LEADING now, or LOOKING servers would try to join it.
                    election.settle(VoterState::Following, election.current());
                }
            }
            State::Standalone(_) => {}
            State::Following(mut l) => {
                if l.is_up()
                    && l.next_deadline(&self.cfg) <= now.mono_ms
                    && let Some(election) = &mut self.election
                {
                    election.hang_up(out);
                }
                self.past.failed_syncs = self.past.failed_syncs.saturating_add(u32::from(!l.is_up()));
                reload = l.stop(&mut self.zab_ctx(now, out));
                if self.is_observer() && !self.standoff.is_in_conflict() {
                    // A random delay keeps all observers from repeatedly reconnecting at once to a leader that rejects
                    // them or is down.
                    let max_delay = self.cfg.timing.observer_delay_ms;
                    let delay = nth_random(self.cfg.seed, self.past.elections) % (max_delay as u64 + 1);
                    self.past.next_election_at = Some(now.mono_ms + delay as Millis).filter(|_| delay > 0);
                }
                self.back_off_after_failed_syncs(now);
            }
            State::Looking { .. } | State::Settling => {}
            other @ (State::Recovering | State::Stopped) => {
                self.state = other;
                return;
            }
        }
        self.hold_or_close(contact, reload, now, out);
        self.effects.clear();
        self.syncs.clear();
        if reload {
            // Reloading a large tree would only delay a shutdown.
            if !self.stopping {
                self.reload(out);
            }
        } else {
            plant!(self.cfg.mutants, SnapshotOfFailedSyncKeepsOldMembers => return);
            // A sync that ended after its snapshot has left a tree whose reconfigurations are not in the log.
            self.adopt_configuration_of_tree(out);
        }
    }

    /// Delays the next election of a learner whose syncs keep failing. A leader may refuse them for minutes, for example
    /// while it replaces a file that it cannot read.
    fn back_off_after_failed_syncs(&mut self, now: Now) {
        let steps = self.past.failed_syncs.saturating_sub(PROMPT_SYNC_RETRIES).min(SYNC_BACKOFF_STEPS);
        let delay = self.cfg.timing.tick_ms * Millis::from(steps) / Millis::from(SYNC_BACKOFF_STEPS);
        plant!(self.cfg.mutants, FailedSyncsAreRetriedAtOnce => return);
        // This bug is a livelock of elections that follow each other at once.
        plant!(self.cfg.mutants, NewRoundForgetsNewVoter => return);
        if delay > 0 {
            self.past.next_election_at = self.past.next_election_at.max(Some(now.mono_ms + delay));
        }
    }

    /// Restarts recovery, which reloads the tree from disk.
    pub(super) fn reload(&mut self, out: &mut Outbox) {
        self.walk = None;
        self.tree.cancel_walk();
        self.state = State::Recovering;
        self.disk.reload(out);
    }

    pub(super) fn step_down(&mut self, now: Now, reason: &'static str, out: &mut Outbox) {
        if matches!(self.state, State::Leading(_) | State::Following(_)) {
            out.event(Event::Warning(format!("{}: {reason}", self.role().name())));
            self.leave_role(now, out);
            if matches!(self.state, State::Settling) {
                self.disk.flush(now, out);
                self.start_election_when_idle(now, out);
            }
        }
    }

    /// Steps down early, instead of waiting for `initLimit`, if this leader cannot gather a quorum. That is the case
    /// when the voters that elected it have restarted or chosen another leader, or when enough voters are LOOKING,
    /// because they never join a leader that has no quorum.
    ///
    /// Two elected leaders could take the same voters from each other indefinitely, so the wait grows with each
    /// attempt.
    pub(super) fn step_down_if_abandoned(&mut self, now: Now, out: &mut Outbox) {
        let (State::Leading(p), Some(election)) = (&self.state, &self.election) else { return };
        if !p.zab.lacks_quorum() {
            return;
        }
        plant!(self.cfg.mutants, LeaderServesWithoutQuorum => if p.zab.established() { return });
        plant!(self.cfg.mutants, AbandonedLeaderWaitsForever => if !p.zab.established() { return });
        let waited_ticks = p.zab.waits_for(now.mono_ms) / self.cfg.timing.tick_ms;
        let backoff_ticks =
            if self.past.step_downs == 0 { 0 } else { 1 << (self.past.step_downs - 1).min(MAX_BACKOFF_EXPONENT) };
        // During the first tick, other voters may be LOOKING only because they have not yet learned the election
        // result.
        let abandoned = (waited_ticks >= backoff_ticks && !p.zab.established() && election.outvoted(p.zab.connected()))
            || (waited_ticks >= backoff_ticks.max(1) && election.others_look(now, p.zab.connected()));
        if abandoned {
            self.past.step_downs += 1;
            self.step_down(
                now,
                "stepping down: the voters have withdrawn their votes or are electing another leader",
                out,
            );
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
                election.settle(state, crate::wire::notification::Vote { epoch, ..vote });
            }
        }
    }
}

/// Creates the session tracker for a new leader.
pub(super) fn new_tracker(cfg: &PeerConfig) -> SessionTracker {
    // With local sessions, a session that the leader does not know may write, so closed sessions must be remembered.
    // A server that lags by more than the maximum session timeout has lost its clients. The close and the write can each
    // take up to `syncLimit` more between the servers.
    let timing = &cfg.timing;
    let longest_delay_ms = timing.max_session_ms + 2 * timing.tick_ms * timing.sync_limit;
    let retention_ms = if cfg.features.local_sessions { longest_delay_ms } else { 0 };
    plant!(cfg.mutants, EndedSessionWrites => let retention_ms = 0);
    SessionTracker::new(cfg.timing.tick_ms).planted(cfg.mutants).remembering(retention_ms)
}
