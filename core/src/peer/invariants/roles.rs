//! The self-checks of the role, its timers and the sessions.

use crate::event::Role;
use crate::ids::{Millis, Now, Zxid};
use crate::invariant::{Checked, invariant};
use crate::peer::leading::LeaderState;
use crate::peer::memory::MemoryWarning;
use crate::peer::replica::member_kind;
use crate::peer::{Peer, Shutdown, State};

impl Peer {
    pub(super) fn check_roles(&self) -> Checked {
        if self.state.is_stopped() {
            return Ok(());
        }
        self.check_role()?;
        self.check_service()?;
        self.check_applying()?;
        self.check_own_snapshot()?;
        self.check_timers()?;
        self.check_memory_warning()?;
        self.check_standoff()?;
        self.check_failover_state()?;
        match &self.state {
            State::Leading(p) => self.check_leader_state(p),
            _ => Ok(()),
        }
    }

    fn check_role(&self) -> Checked {
        let Self { replica, clients, .. } = self;
        let state = &self.state;
        invariant!(replica.effects.list.is_empty() && clients.effects.list.is_empty(), "a step handles all effects");
        invariant!(self.reported == (self.role(), self.epoch()), "every change of role or epoch is reported");
        let is_between_roles = matches!(state, State::Recovering | State::Settling);
        if !is_between_roles {
            let is_standalone = self.role() == Role::Standalone;
            invariant!(is_standalone == replica.cfg.ensemble.is_none(), "only a server without members is standalone");
            invariant!(self.role_history.transferee.is_none(), "a transferee replaces one election");
            invariant!(!self.is_flushing(), "a server that stops takes no role");
        }
        if self.is_flushing() {
            invariant!(replica.disk.delays_stop(), "a server that stops waits only for its disk");
        } else if self.shutdown == Shutdown::Transferring {
            invariant!(self.is_transferring_leadership(), "only a leader transfer delays the end of a role");
        } else if matches!(state, State::Settling) && !self.awaits_members() {
            invariant!(self.backoff.until().is_some() || replica.disk.is_busy(), "an election waits only for a reason");
        }
        if matches!(state, State::Looking { .. }) {
            invariant!(self.backoff.until().is_none(), "an election ends the delay before it");
        }
        if let State::Following(l) = state
            && l.is_up()
        {
            let transferee = l.transferee(replica.history.applied());
            invariant!(transferee.is_none_or(|next| next == l.leader), "a learner leaves for a transferee at once");
            let is_current = !replica.cfg.features.reconfig || l.kind() == member_kind(&replica.cfg, &replica.verifier);
            invariant!(is_current, "a learner rejoins when it becomes a voter or an observer");
        }
        Ok(())
    }

    fn check_service(&self) -> Checked {
        let Self { replica, clients, .. } = self;
        let role = self.role();
        let serves_clients = self.serving() && (role != Role::Leading || replica.cfg.features.leader_serves);
        let served_as = clients.front.serving().map(|info| info.role);
        invariant!(served_as == serves_clients.then_some(role), "clients are served in the server's role");
        if let Some(info) = clients.front.serving() {
            let epoch_start = Zxid::new(self.epoch(), 0);
            // A standalone server begins its next epoch without a change of role.
            let least = if role == Role::Standalone { Zxid::ZERO } else { epoch_start };
            let seen = least..=epoch_start.max(replica.history.applied());
            invariant!(seen.contains(&info.min_seen), "a client may have seen the start of the epoch, and no more");
        }
        if role == Role::ReadOnly {
            invariant!(replica.cfg.features.read_only_mode, "read-only mode needs its setting");
            invariant!(replica.awaited_server().is_none(), "a tree that is set aside is not served");
        }
        if self.serves_with_leader() {
            invariant!(self.backoff.step_downs == 0 && self.backoff.failed_syncs == 0, "service ends every backoff");
        }
        if !matches!(self.state, State::Leading(_) | State::Following(_)) {
            invariant!(clients.syncs.is_empty(), "confirmed syncs end with their role");
        }
        let is_waiting = clients.syncs.front().is_none_or(|(after, _)| *after > replica.history.applied());
        // A snapshot that repairs the tree passes zxids without applying them.
        let was_repaired = replica.digest_mismatches > 0;
        invariant!(is_waiting || was_repaired, "a confirmed sync is answered once its zxid is applied");
        invariant!(clients.own_syncs.completed <= clients.own_syncs.started, "only a sync that was started completes");
        Ok(())
    }

    fn check_applying(&self) -> Checked {
        let Self { replica, .. } = self;
        let history = &replica.history;
        invariant!(history.differs().is_none() || replica.digest_mismatches > 0, "every digest mismatch is counted");
        let learner = if let State::Following(l) = &self.state { Some(l) } else { None };
        let keeps_log = learner.is_none_or(|l| !l.keeps_no_log());
        if let Ok(status) = self.backup_status(Now { mono_ms: 0, wall_ms: 0 }) {
            let is_exact = history.differs().is_none() && replica.fuzzy_until <= history.applied();
            invariant!(self.serves_with_leader() && keeps_log && is_exact, "only a confirmed history is backed up");
            let logged = history.applied().min(replica.disk.durable());
            invariant!(status.committed == logged, "a backup gets the applied transactions that the log has");
        }
        if !self.serves_with_leader() {
            return Ok(());
        }
        let is_ready = history.tail().next().is_some_and(|record| record.zxid <= history.committed());
        invariant!(!is_ready, "a transaction is applied as soon as it may be");
        let is_repaired = history.differs().is_none() || self.role() == Role::Standalone;
        invariant!(is_repaired, "a member does not serve a tree that differs from the digests");
        let trusts_no_digest =
            learner.is_some_and(|l| l.has_tree_of_another_implementation() || replica.has_unchecked_digests);
        invariant!(
            replica.fuzzy_until <= history.last() || trusts_no_digest,
            "the digests of new records are compared"
        );
        Ok(())
    }

    fn check_own_snapshot(&self) -> Checked {
        let Self { replica, .. } = self;
        let is_serialising = replica.snapshot.is_some_and(|job| !job.complete);
        invariant!(
            is_serialising == replica.tree.is_walking(),
            "the tree is serialised while a snapshot is incomplete"
        );
        if is_serialising {
            let is_applied = replica.snapshot.is_some_and(|job| job.zxid <= replica.history.applied());
            invariant!(is_applied, "a snapshot is named after an applied transaction");
            let storage = &replica.cfg.storage;
            let waits_for_disk = replica.disk.snapshot_backlog() >= storage.chunk_bytes * 2;
            invariant!(waits_for_disk || storage.snapshot_pace > 0, "a snapshot waits only for the disk or its pace");
        }
        if replica.snapshot.is_none() && self.serves_with_leader() {
            invariant!(!replica.is_snapshot_wanted, "a server that serves starts a requested snapshot at once");
        }
        Ok(())
    }

    fn check_timers(&self) -> Checked {
        let Self { replica, clients, .. } = self;
        let next = self.next_deadline().unwrap_or(Millis::MAX);
        let covers = |at: Option<Millis>| at.is_none_or(|at| next <= at);
        invariant!(covers(clients.front.next_deadline()), "the next deadline covers the timers of the clients");
        let turn = clients.front.needs_turn().then(|| clients.front.paused_until().unwrap_or(self.started_ms));
        invariant!(covers(turn), "the next deadline covers the client work that was put off");
        let retired = clients.watches.has_retired().then_some(self.started_ms);
        invariant!(covers(retired), "the next deadline covers the removal of watches");
        invariant!(covers(replica.disk.next_deadline()), "the next deadline covers the timers of the disk");
        let storage = &replica.cfg.storage;
        let has_capacity = replica.disk.snapshot_backlog() < storage.chunk_bytes * 2;
        let chunk = replica.snapshot.filter(|job| !job.complete && has_capacity).map(|job| job.next);
        invariant!(covers(chunk), "the next deadline covers the next chunk of a snapshot");
        let purge = (storage.purge_interval_ms > 0).then_some(self.next_purge);
        invariant!(covers(purge), "the next deadline covers the next purge");
        invariant!(covers(self.standoff.abstains_until), "the next deadline covers the end of an abstention");
        let election =
            self.election.as_ref().filter(|_| !self.is_flushing()).and_then(|election| election.next_deadline());
        invariant!(covers(election), "the next deadline covers the timers of the election");
        let auth = self.quorum_auth.as_ref().and_then(|auth| auth.next_deadline());
        invariant!(covers(auth), "the next deadline covers the authentication of other servers");
        if let Shutdown::Draining { until } = self.shutdown {
            invariant!(covers(Some(until)), "the next deadline covers the end of a drain");
        }
        let of_role = match &self.state {
            State::Leading(p) if self.role() == Role::Leading => [Some(p.zab.next_deadline()), None],
            State::Following(l) => [Some(l.next_deadline(&replica.cfg)), l.observers_deadline()],
            State::Looking { since, read_only: false } if self.may_serve_read_only() => {
                [Some(since + replica.cfg.timing.tick_ms.max(2000)), None]
            }
            State::Settling => [self.backoff.until(), None],
            _ => [None; 2],
        };
        invariant!(of_role.into_iter().all(covers), "the next deadline covers the timers of the role");
        Ok(())
    }

    fn check_memory_warning(&self) -> Checked {
        let Self { replica, .. } = self;
        // The thresholds are those of docs/memory.md.
        let (used, budget) =
            (u128::from(replica.tree.memory_estimate()), u128::from(replica.cfg.limits.memory.tree_bytes));
        let allowed = match used * 100 {
            percent if budget == 0 || percent < budget * 70 => MemoryWarning::None..=MemoryWarning::None,
            percent if percent < budget * 80 => MemoryWarning::None..=MemoryWarning::Above,
            _ if used <= budget => MemoryWarning::Near..=MemoryWarning::Above,
            _ => MemoryWarning::Above..=MemoryWarning::Above,
        };
        let is_current = allowed.contains(&replica.memory_warning) || self.state.is_recovering();
        invariant!(is_current, "the last warning about memory fits the size of the tree");
        Ok(())
    }

    fn check_leader_state(&self, p: &LeaderState) -> Checked {
        let Self { replica, .. } = self;
        if !p.zab.established() {
            invariant!(p.tracker.is_empty() && p.moves.is_empty(), "only an established leader tracks sessions");
            return Ok(());
        }
        p.tracker.check_invariants(replica.cfg.timing.tick_ms, replica.tree.sessions().keys().copied())?;
        let outlasts_writes = p.tracker.retention_ms() >= replica.cfg.timing.max_session_ms;
        invariant!(
            outlasts_writes || !replica.cfg.features.local_sessions,
            "an ended session is not taken for a local one"
        );
        invariant!(!p.zab.is_leaving() || p.next_expiry().is_none(), "no session expires during a transfer");
        let known = replica.tree.sessions().len() + replica.history.tail_len();
        invariant!(p.tracker.len() <= known, "a tracked session is in the tree or in a proposal");
        invariant!(p.moves.len() <= p.zab.pending_syncs(), "a move record is forgotten when its client is answered");
        if p.zab.logs_moves_since.is_some() {
            invariant!(p.zab.resuming().count() <= p.moves.len(), "each resumed session has a move record");
        }
        Ok(())
    }
}
