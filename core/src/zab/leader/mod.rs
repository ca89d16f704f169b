//! The LEADING role: discovery of a new epoch, synchronisation of learners, and broadcast (see [`crate::zab`]).
//! A standalone server is a leader without learners. An observer master also uses this type to serve observers.

mod admission;
pub mod confirm;
mod confirmed_contact;
mod contact;
mod discovery;
pub mod handler;
mod heartbeats;
mod inbound;
mod invariants;
mod lag;
mod learner_sync;
mod passwords;
#[cfg(feature = "mutants")]
mod planted;
pub(crate) mod reconfig;
mod rounds;
mod slow_disk;
mod timeout;
mod transfer;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use crate::config::PeerConfig;
use crate::error::CloseReason;
use crate::error::Timeout;
use crate::event::{Action, Event, LinkEvent, Port};
use crate::hash::nth_random;
use crate::ids::{Epoch, LinkId, Millis, SessionId, Sid, Zxid};
use crate::knob::Knob;
use crate::mutant::plant;
use crate::quorum::{Census, Tally};
use crate::wire::txnlog::Record;
use crate::zab::{Ctx, Effect, Listing, disk_is_behind, log, payload_hash};
use confirm::{ConfirmationQueue, SyncOrigin};
use confirmed_contact::ping_interval;
use contact::Contact;
use discovery::Discovery;
pub(crate) use discovery::untrusted;
use handler::{Handler, Stage, SyncSource};
pub(crate) use lag::Response;
use reconfig::PendingReconfig;
use rounds::Round;
pub(crate) use slow_disk::SlowDisks;
use transfer::Transferee;

/// The most proposals that a leader makes before [`Knob::EarlyStepDown`] ends its epoch.
const EARLY_STEP_DOWN_PROPOSALS: u64 = 64;

/// The protocol phase of a leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Phase {
    /// The leader collects accepted epochs until it has a quorum and can choose the new epoch.
    Gathering,
    /// Never occurs: the leader persists its accepted epoch during [`Phase::Promising`].
    Fixing,
    /// The leader has sent LEADERINFO and collects ACKEPOCH packets.
    Promising,
    /// Never occurs: the leader persists its current epoch during [`Phase::Syncing`].
    Opening,
    /// The leader syncs the learners and collects their ACKs of NEWLEADER.
    Syncing,
    /// The leader is established and proposes transactions.
    Broadcast,
}

/// What a [`Leader`] leads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Mode {
    /// An ensemble has elected this server.
    Ensemble,
    /// The server has no learners and no timers.
    Standalone,
    /// A follower acts as the leader towards observers. It proposes nothing and needs no quorum.
    ObserverMaster,
}

/// The sizes of one leader's proposals (header and body) in bytes. All are -1 before the first proposal.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ProposalSizes {
    /// The size of the latest proposal.
    pub last: i64,
    /// The size of the smallest proposal.
    pub min: i64,
    /// The size of the largest proposal.
    pub max: i64,
}

impl ProposalSizes {
    /// The value before the first proposal.
    pub const NONE: Self = Self { last: -1, min: -1, max: -1 };

    fn add(&mut self, bytes: usize) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.last = bytes;
        self.min = if self.min < 0 { bytes } else { self.min.min(bytes) };
        self.max = self.max.max(bytes);
    }
}

/// A proposal that is not committed yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Outstanding {
    zxid: Zxid,
    /// When the transaction was proposed.
    since: Millis,
    acks: Tally,
}

/// The state of a leader for one epoch.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Leader {
    me: Sid,
    pub(crate) listing: Listing,
    pub(crate) mode: Mode,
    /// Whether learners may forward the writes of Keeper's dialect.
    pub(crate) keeper_writes: bool,
    /// If this leader logs session moves, its current epoch at the time of its election.
    pub(crate) logs_moves_since: Option<Epoch>,
    /// Whether this leader also logs a move record for a session that it refuses, which may be local to another server.
    pub(crate) logs_refusals: bool,
    pub(crate) phase: Phase,
    pub(crate) epoch: Epoch,
    /// The last zxid of the history that this leader started with.
    initial: Zxid,
    /// The leader steps down if the current phase has not ended by this time.
    deadline: Millis,
    discovery: Discovery,
    /// The voters that have acknowledged NEWLEADER.
    newleader: Tally,
    pub(crate) handlers: BTreeMap<LinkId, Box<Handler>>,
    outstanding: VecDeque<Outstanding>,
    last_proposed: Zxid,
    /// The proposal sizes that `srvr` reports.
    pub(crate) sizes: ProposalSizes,
    confirm: ConfirmationQueue,
    /// The newest round of PINGs, and the one that the requests in `confirm` wait for.
    round: Round,
    confirming_round: Round,
    next_ping: Millis,
    next_check: Millis,
    contact: Contact,
    heartbeats: heartbeats::Heartbeats,
    /// The reconfiguration in progress.
    change: Option<PendingReconfig>,
    /// The text of the inherited configuration that this leader was elected with.
    pub(crate) inherited: Option<bytes::Bytes>,
    /// The leader transfer in progress.
    successor: Option<Transferee>,
}

impl Leader {
    /// Creates the leader after an election win, and listens for learners (docs/protocol/quorum.md 4, step 1).
    ///
    /// `max_accepted` is the highest known accepted epoch of any voter; the new epoch will be higher.
    #[must_use]
    pub(crate) fn elected(max_accepted: Epoch, census: Census, listing: Listing, ctx: &mut Ctx<'_>) -> Self {
        if let Some(own) = ctx.cfg.ensemble.as_ref().and_then(|own| own.member(ctx.cfg.sid))
            && ctx.cfg.observer_port.is_some()
        {
            // As an observer master, this server may have used another address for the quorum port.
            ctx.out.push(Action::Rebind { port: Port::Quorum, address: own.quorum_list() });
        }
        ctx.out.push(Action::Listen(Port::Quorum));
        let mut leader = Self::new(listing, ctx, Phase::Gathering, Discovery::new(max_accepted, census, ctx));
        // Servers that elected this one connect immediately, and only this timeout reveals that they follow another.
        let timing = &ctx.cfg.timing;
        leader.deadline = ctx.now.mono_ms + timing.tick_ms * timing.sync_limit.min(timing.init_limit);
        plant!(ctx.cfg.mutants, AbandonedLeaderWaitsForever => leader.deadline = Millis::MAX);
        leader.logs_moves_since = (ctx.cfg.timing.failover_hold_ms > 0).then(|| ctx.disk.current_epoch());
        leader.logs_refusals = leader.logs_moves_since.is_some() && ctx.cfg.features.local_sessions;
        leader.choose_epoch(ctx);
        leader
    }

    /// Creates the leader of a standalone server. It is established at once, and proposes after `start`.
    #[must_use]
    pub(crate) fn standalone(start: Zxid, listing: Listing, ctx: &mut Ctx<'_>) -> Self {
        let mut leader = Self::new(listing, ctx, Phase::Broadcast, Discovery::new(0, Census::default(), ctx));
        (leader.epoch, leader.last_proposed) = (start.epoch(), start);
        if start > leader.initial {
            ctx.disk.write_current(leader.epoch, ctx.out);
        }
        ctx.history.commit_to(leader.initial);
        ctx.effects.push(Effect::Established);
        leader
    }

    /// Creates the leader side of an observer master, which proposes nothing and needs no quorum.
    #[must_use]
    pub(crate) fn observer_master(epoch: Epoch, keeper_writes: bool, listing: Listing, ctx: &Ctx<'_>) -> Self {
        let mut leader = Self::new(listing, ctx, Phase::Broadcast, Discovery::new(0, Census::default(), ctx));
        leader.mode = Mode::ObserverMaster;
        leader.epoch = epoch;
        leader.last_proposed = ctx.history.committed();
        leader.keeper_writes &= keeper_writes;
        leader
    }

    fn new(listing: Listing, ctx: &Ctx<'_>, phase: Phase, discovery: Discovery) -> Self {
        let initial = ctx.history.last();
        Self {
            me: ctx.cfg.sid,
            listing,
            mode: if ctx.cfg.ensemble.is_some() { Mode::Ensemble } else { Mode::Standalone },
            keeper_writes: ctx.cfg.features.keeper_writes,
            logs_moves_since: None,
            logs_refusals: false,
            phase,
            epoch: 0,
            initial,
            deadline: 0,
            discovery,
            newleader: Tally::new(),
            handlers: BTreeMap::new(),
            outstanding: VecDeque::new(),
            last_proposed: Zxid::ZERO,
            sizes: ProposalSizes::NONE,
            confirm: ConfirmationQueue::default(),
            round: Round::default(),
            confirming_round: Round::default(),
            next_ping: ctx.now.mono_ms + ping_interval(ctx),
            next_check: ctx.now.mono_ms + ctx.cfg.timing.tick_ms,
            contact: Contact::new(ctx.now.mono_ms),
            heartbeats: heartbeats::Heartbeats::new(ctx.cfg.timing.leader_timeout_ms, ctx.now.mono_ms),
            change: None,
            inherited: None,
            successor: None,
        }
    }

    /// Returns whether a quorum has synced with this leader, so that it may serve clients.
    #[must_use]
    pub fn established(&self) -> bool {
        self.phase == Phase::Broadcast
    }
    /// Returns the last zxid of the history that this leader started with.
    #[must_use]
    pub const fn initial(&self) -> Zxid {
        self.initial
    }
    /// Returns the last zxid that this leader proposed, or the zxid at which its epoch started.
    #[must_use]
    pub fn last_proposed(&self) -> Zxid {
        self.last_proposed
    }
    /// Returns the zxid of the last transaction that this leader has proposed or inherited.
    #[must_use]
    pub(crate) fn last_known(&self) -> Zxid {
        if self.last_proposed.counter() == 0 || self.last_proposed < self.initial {
            self.initial
        } else {
            self.last_proposed
        }
    }

    // ----- broadcast ---------------------------------------------------------------------------------------------

    /// Returns the zxid of the next proposal, or `None` if the counter is exhausted and a new epoch is needed (Z17). A
    /// standalone server needs no election and simply moves to the next epoch.
    #[must_use]
    pub(crate) fn next_zxid(&self, cfg: &PeerConfig) -> Option<Zxid> {
        let epoch_len = cfg.limits.epoch_len;
        plant!(cfg.mutants, EpochHasOneTxnTooMany => let epoch_len = epoch_len.saturating_add(1));
        plant!(cfg.mutants, EpochGoesOnBehindCounterEnd => return Some(self.last_proposed.next()));
        if self.last_proposed.counter() < epoch_len {
            return Some(self.last_proposed.next());
        }
        (self.mode == Mode::Standalone).then(|| Zxid::new(self.last_proposed.epoch() + 1, 1))
    }

    /// Logs and broadcasts a transaction, which must have the zxid returned by [`Leader::next_zxid`].
    pub fn propose(&mut self, record: Record, ctx: &mut Ctx<'_>) {
        assert!(self.established(), "only an established leader proposes");
        assert_eq!(Some(record.zxid), self.next_zxid(ctx.cfg), "ZAB: local primary order");
        self.last_proposed = record.zxid;
        self.sizes.add(record.payload.len());
        plant!(ctx.cfg.mutants, StandaloneEpochIsNotRecorded => self.epoch = record.zxid.epoch());
        if record.zxid.epoch() > self.epoch {
            // If this standalone server next starts in an ensemble, a log ahead of its recorded epoch looks corrupt.
            ctx.disk.write_accepted(record.zxid.epoch(), ctx.out);
            ctx.disk.write_current(record.zxid.epoch(), ctx.out);
        }
        self.epoch = record.zxid.epoch();
        if ctx.cfg.trace {
            let hash = payload_hash(&record.payload);
            ctx.out.event(Event::Proposed { zxid: record.zxid, hash, record: record.payload.clone() });
        }
        log(&record, ctx.cfg, ctx.disk, ctx.out);
        self.forward(&record, ctx);
        ctx.effects.broadcast.proposals += 1;
        // Not even the leader has the proposal on disk yet.
        let acks = Tally::new();
        plant!(ctx.cfg.mutants, LeaderCountsItselfBeforeFsync => let acks = self.own_ack(ctx));
        self.outstanding.push_back(Outstanding { zxid: record.zxid, since: ctx.now.mono_ms, acks });
        ctx.history.push(record);
        if ctx.cfg.knobs.has(Knob::EarlyStepDown) && self.is_early_end(ctx.cfg) {
            ctx.out.event(Event::KnobUsed(Knob::EarlyStepDown));
            ctx.effects.push(Effect::StepDown("stepping down early, as a test has requested"));
        }
    }

    /// Returns whether [`Knob::EarlyStepDown`] ends the epoch with the last proposal. Every other epoch is spared, so
    /// that the ensemble still settles.
    fn is_early_end(&self, cfg: &PeerConfig) -> bool {
        let last = 1 + nth_random(cfg.seed, self.epoch.unsigned_abs()) % EARLY_STEP_DOWN_PROPOSALS;
        self.mode == Mode::Ensemble && self.epoch % 2 == 1 && u64::from(self.last_proposed.counter()) == last
    }

    /// Sends a proposal to the learners in link order, so that equal inputs produce equal actions.
    fn forward(&mut self, record: &Record, ctx: &mut Ctx<'_>) {
        plant!(ctx.cfg.mutants, OrderFromRandomHasher => return self.forward_in_any_order(record, ctx));
        for h in self.handlers.values_mut().filter(|h| h.forwarding()) {
            h.offer_proposal(record, ctx);
        }
    }

    /// Counts the leader's own ACK for all proposals up to `zxid`, which are now durable in its log.
    pub fn durable(&mut self, zxid: Zxid, ctx: &mut Ctx<'_>) {
        let me = self.me;
        let change = self.change.as_ref();
        for o in self.outstanding.iter_mut().take_while(|o| o.zxid <= zxid) {
            if o.acks.add(reconfig::verifier_for(change, o.zxid, ctx), me) && ctx.cfg.trace {
                ctx.out.event(Event::Acked(o.zxid));
            }
        }
        self.try_commit(ctx);
    }

    /// Records a learner's ACK. Proposals are committed later, after all of the received packets are processed.
    pub(crate) fn acked(&mut self, h: &mut Handler, zxid: Zxid, ctx: &mut Ctx<'_>) {
        if zxid >= h.owes {
            h.owes = Zxid::ZERO;
        }
        if zxid >= h.unacknowledged {
            h.unacknowledged = Zxid::ZERO;
        }
        let (Some(sid), Some(first)) = (h.sid, self.outstanding.front().map(|o| o.zxid)) else { return };
        plant!(ctx.cfg.mutants, AckOfOldEpochCounts => let zxid = Zxid::new(self.epoch, zxid.counter()));
        // An ACK from an earlier epoch refers to another transaction with the same counter.
        if zxid.counter() == 0 || zxid.epoch() != self.epoch {
            return;
        }
        let Some(i) = zxid.counter().checked_sub(first.counter()) else { return };
        if let Some(o) = self.outstanding.get_mut(i as usize) {
            o.acks.add(reconfig::verifier_for(self.change.as_ref(), o.zxid, ctx), sid);
            h.acks.add(ctx.now.mono_ms - o.since);
        }
    }

    /// Commits what has waited for a snapshot.
    pub(crate) fn resume_commits(&mut self, ctx: &mut Ctx<'_>) {
        if self.phase == Phase::Broadcast {
            self.try_commit(ctx);
        }
    }

    fn try_commit(&mut self, ctx: &mut Ctx<'_>) {
        let committed = ctx.history.committed();
        while self.outstanding.front().is_some_and(|o| o.acks.is_quorum(self.quorums_of(o.zxid, ctx)))
            && !self.is_deposed(ctx)
            && !disk_is_behind(ctx)
        {
            let o = self.outstanding.pop_front().expect("the queue is not empty");
            ctx.effects.broadcast.quorum_ack.add(ctx.now.mono_ms - o.since);
            self.designate_successor(&o, ctx);
            self.commit(o.zxid, ctx);
            plant!(ctx.cfg.mutants, LaterQuorumCommitsEarlierProposal => self.commit_all(ctx));
        }
        ctx.history.prefetch_committed(committed, ctx.tree);
        self.finish_syncs(ctx);
    }

    fn commit(&mut self, zxid: Zxid, ctx: &mut Ctx<'_>) {
        ctx.effects.broadcast.commits += 1;
        if ctx.cfg.trace {
            ctx.out.event(Event::Decided(zxid));
        }
        if self.handlers.is_empty() {
            ctx.history.commit_to(zxid);
            return;
        }
        let (before, new_leader) = (ctx.history.committed(), self.leader_after_reconfig(zxid));
        ctx.history.commit_to(zxid);
        self.broadcast_commit(before, zxid, new_leader, ctx);
    }

    /// Sends the commit of `zxid` to the learners. `before` is the previously committed zxid. For a reconfiguration,
    /// `new_leader` is the leader of the new configuration.
    pub(crate) fn broadcast_commit(&mut self, before: Zxid, zxid: Zxid, new_leader: Option<Sid>, ctx: &mut Ctx<'_>) {
        if self.mode == Mode::ObserverMaster {
            self.last_proposed = zxid;
        }
        if let Some(record) = ctx.history.after(before.max(ctx.history.floor())).find(|r| r.zxid == zxid) {
            for h in self.handlers.values_mut().filter(|h| h.forwarding()) {
                plant!(ctx.cfg.mutants, ObserverMissesCommitsBeforeUpToDate => if h.observer && h.stage != Stage::Up {
                    continue;
                });
                h.offer_commit(before, record, new_leader, ctx.history.may_keep_for_learners(), ctx.cfg, ctx.out);
            }
        }
    }

    // ----- sync --------------------------------------------------------------------------------------------------

    /// Queues a `sync` or a session revalidation, which is answered once a quorum has confirmed this leader.
    pub fn sync(&mut self, origin: SyncOrigin, ctx: &mut Ctx<'_>) {
        if let SyncOrigin::Learner(link) = origin
            && let Some(h) = self.handlers.get_mut(&link)
        {
            h.sync_arrived(self.last_proposed);
        }
        plant!(ctx.cfg.mutants, DeposedLeaderAnswersSync => if self.answers_unconfirmed(origin, ctx) { return });
        self.confirm.add(origin, if self.can_skip_commit_wait(origin, ctx) { Zxid::ZERO } else { self.last_proposed });
        self.finish_syncs(ctx);
    }

    /// Returns whether the response need not wait for outstanding proposals. "Session is valid" need not, or a stalled
    /// disk could delay the client until it expires. It must not overtake an earlier "not valid", though: a local
    /// session becomes valid when it is upgraded. If there is a move record, either the client's server or the response
    /// waits for that.
    fn can_skip_commit_wait(&self, origin: SyncOrigin, ctx: &Ctx<'_>) -> bool {
        match origin {
            SyncOrigin::Resumed(_, _, valid) => valid,
            SyncOrigin::ResumedAt(link, session, true) => {
                let awaits_moves = self.handlers.get(&link).is_some_and(|h| h.awaits_moves);
                let follows_refusal =
                    ctx.cfg.features.local_sessions && self.confirm.awaits(SyncOrigin::ResumedAt(link, session, false));
                (self.logs_moves_since.is_none() || awaits_moves) && !follows_refusal
            }
            _ => false,
        }
    }

    /// Returns the valid sessions whose revalidation has not been answered yet.
    pub(crate) fn resuming(&self) -> impl Iterator<Item = SessionId> {
        self.confirm.resuming()
    }

    fn start_round(&mut self, ctx: &mut Ctx<'_>) {
        self.confirm.start(ctx.verifier, self.me);
        if !self.confirm.in_round() {
            return;
        }
        self.confirming_round = self.round.advance(ctx.now.mono_ms, false);
        for h in self.handlers.values_mut().filter(|h| h.stage == Stage::Up && !h.observer) {
            h.send_round(self.round, self.last_proposed, None, ctx.out);
        }
    }

    /// Handles the echo of a PING. `reading` is the learner's clock, if it sends that.
    fn on_echo(&mut self, h: &mut Handler, reading: Millis, ctx: &mut Ctx<'_>) {
        let Some(round) = h.receive_echo() else { return };
        if let Some(sid) = h.sid.filter(|_| !h.observer && round >= self.confirming_round && self.confirm.in_round()) {
            self.confirm.echo(ctx.verifier, sid);
        }
        if round.is_heartbeat {
            h.liveness.measure(ctx.now.mono_ms - round.sent_ms, ctx.cfg.timing.leader_timeout_ms);
        }
        self.note_reading(h, round, reading, ctx);
    }

    fn runs_quorate(&self, link: LinkId) -> bool {
        self.handlers.get(&link).is_some_and(|h| h.ours)
    }

    pub(crate) fn finish_syncs(&mut self, ctx: &mut Ctx<'_>) {
        if self.confirm.wants_round() {
            self.start_round(ctx);
        }
        // With nothing outstanding, everything is committed, even if the last commit is from an earlier epoch.
        let decided = if self.outstanding.is_empty() { self.last_proposed } else { ctx.history.committed() };
        while let Some(origin) = self.confirm.pop(decided) {
            match origin {
                SyncOrigin::Client(link) => ctx.effects.push(Effect::SyncDone(link)),
                SyncOrigin::Own(number) => ctx.effects.push(Effect::OwnSyncDone(number)),
                // A ZooKeeper learner acts on the first response, but the local session may have been upgraded since.
                SyncOrigin::ResumedAt(link, session, false)
                    if ctx.cfg.features.local_sessions
                        && !self.runs_quorate(link)
                        && self.confirm.awaits(SyncOrigin::ResumedAt(link, session, true)) => {}
                SyncOrigin::Resumed(..) | SyncOrigin::ResumedAt(..) => ctx.effects.push(Effect::Resumed(origin)),
                SyncOrigin::Rejected(link) => self.conflict_confirmed(link, ctx),
                SyncOrigin::Learner(link) => {
                    if let Some(h) = self.handlers.get_mut(&link) {
                        h.respond(ctx.out, ctx.history.committed(), Response::Sync);
                    }
                }
            }
        }
    }

    // ----- links and time ----------------------------------------------------------------------------------------

    /// Calls `f` with a handler removed from the map, so that `f` can also borrow the leader. `Err` closes the link.
    pub(crate) fn with_handler(
        &mut self,
        link: LinkId,
        ctx: &mut Ctx<'_>,
        f: impl FnOnce(&mut Self, &mut Handler, &mut Ctx<'_>) -> Result<(), CloseReason>,
    ) {
        let Some(mut h) = self.handlers.remove(&link) else { return };
        let result = f(self, &mut h, ctx);
        match result {
            Err(why) => {
                ctx.out.event(Event::LinkClosed { link, remote: Some(h.remote), sid: h.sid, why: why.clone() });
                Self::drop_handler(&mut h, why, ctx);
            }
            Ok(()) if h.closed => {}
            Ok(()) => {
                self.handlers.insert(link, h);
            }
        }
    }

    fn drop_handler(h: &mut Handler, why: CloseReason, ctx: &mut Ctx<'_>) {
        if let Some(reader) = h.reader() {
            ctx.disk.close_reader(reader);
        }
        h.closed = true;
        ctx.out.close(h.link, why);
    }

    /// Handles an event on a link of the quorum port.
    pub fn on_link(&mut self, link: LinkId, event: LinkEvent<'_>, ctx: &mut Ctx<'_>) {
        match event {
            LinkEvent::Opened { remote, .. } => {
                let mut h = Handler::new(link, remote, ctx.now.mono_ms);
                h.has_tiny_queue = ctx.cfg.knobs.has(Knob::TinyLearnerQueues);
                self.handlers.insert(link, Box::new(h));
            }
            LinkEvent::Proved { .. } | LinkEvent::Refused | LinkEvent::Remembered => {}
            LinkEvent::Bytes(bytes) => {
                self.with_handler(link, ctx, |leader, h, ctx| leader.on_bytes(h, bytes, ctx));
                self.after_bytes(link, ctx);
            }
            LinkEvent::Closed => {
                self.remember_contact(ctx);
                match self.handlers.remove(&link).map(|h| (h.stage, h.reader())) {
                    Some((Stage::Feeding(SyncSource::Snapshot(r, _)), _)) => ctx.disk.finish_snapshot(r, ctx.out),
                    Some((_, Some(reader))) => ctx.disk.close_reader(reader),
                    _ => {}
                }
                self.contact.short = self.established() && !self.has_quorum(ctx.verifier, Handler::synced);
                self.check_quorum(ctx);
                // A first proposal could not commit now, and would stop empty voters from counting in the next
                // election.
                let is_unused = self.mode == Mode::Ensemble && ctx.history.last() == Zxid::ZERO;
                let gives_up = self.contact.short && is_unused;
                plant!(ctx.cfg.mutants, LeaderServesWithoutQuorum => return);
                plant!(ctx.cfg.mutants, LeaderLeavesWithAnyLearner => let gives_up = self.established());
                if gives_up {
                    ctx.effects.push(Effect::StepDown("the quorum was lost before the first transaction"));
                }
            }
            LinkEvent::Drained(n) => {
                if let Some(h) = self.handlers.get_mut(&link) {
                    let before = h.undrained;
                    h.drained(n, ctx.now.mono_ms, ctx.cfg);
                    if h.lag.is_some() {
                        return self.continue_lagging(link, ctx);
                    }
                    let Stage::Feeding(source) = h.stage else { return };
                    h.advances(ctx.now.mono_ms);
                    let low_water = ctx.cfg.limits.snap_chunk_bytes * 2;
                    if let SyncSource::Snapshot(r, _) | SyncSource::Log(r) = source
                        && before >= low_water
                        && h.undrained < low_water
                    {
                        ctx.disk.read_next(r, ctx.out);
                    }
                }
            }
        }
    }

    /// Commits what a learner's packets allow. Also sends it UPTODATE if due: its handler was out of the map until now.
    fn after_bytes(&mut self, link: LinkId, ctx: &mut Ctx<'_>) {
        if self.phase == Phase::Broadcast {
            self.try_commit(ctx);
            if let Some(h) = self.handlers.get_mut(&link).filter(|h| h.stage == Stage::Acked) {
                let round = self.round.advance(ctx.now.mono_ms, true);
                Self::admit_to_broadcast(h, round, self.last_proposed, &self.heartbeats, ctx);
            }
            self.confirm_contacts(ctx);
        }
    }

    /// Sends UPTODATE. A server that has held connections needs confirmed contact soon, so a PING follows.
    fn admit_to_broadcast(
        h: &mut Handler,
        round: Round,
        last_proposed: Zxid,
        heartbeats: &heartbeats::Heartbeats,
        ctx: &mut Ctx<'_>,
    ) {
        h.up_to_date(ctx.out);
        if ctx.cfg.timing.failover_hold_ms > 0 {
            heartbeats.send(h, round, last_proposed, ctx.out);
        }
    }

    /// Runs the timers that are due: phase and transfer deadlines, PINGs and liveness checks.
    pub fn tick(&mut self, ctx: &mut Ctx<'_>) {
        let now = ctx.now.mono_ms;
        let timing = &ctx.cfg.timing;
        if self.mode == Mode::Standalone {
            return;
        }
        if self.phase != Phase::Broadcast && now >= self.deadline {
            let why = match self.phase {
                Phase::Gathering | Phase::Fixing => "no quorum of voters connected within syncLimit",
                Phase::Promising if self.waits_for_trusted_disks(ctx.verifier) => {
                    return self.give_up_on_disks(ctx);
                }
                Phase::Promising | Phase::Opening => "no quorum of voters acknowledged the epoch within initLimit",
                Phase::Syncing | Phase::Broadcast => "no quorum of voters synced within initLimit",
            };
            ctx.effects.push(Effect::StepDown(why));
            return;
        }
        if now >= self.step_down_deadline() {
            let why = "leader transfer timed out; starting an election";
            ctx.effects.push(Effect::StepDown(why));
            return;
        }
        self.review_transfer(ctx);
        if now >= self.next_ping {
            self.count_silence(self.next_ping, ctx);
            self.next_ping = now + ping_interval(ctx);
            self.ping_waiting(ctx);
            let round = self.round.advance(now, true);
            for h in self.handlers.values_mut().filter(|h| h.forwarding()) {
                self.heartbeats.send(h, round, self.last_proposed, ctx.out);
            }
        }
        if now >= self.next_check {
            self.next_check = now + timing.tick_ms;
            if self.mode == Mode::Ensemble {
                self.transfer_if_not_voter(ctx);
                self.review_disk(ctx);
                self.heartbeats.review_sessions(ctx);
            }
            self.check_liveness(ctx);
        }
    }

    /// Returns when [`Leader::tick`] must next be called.
    #[must_use]
    pub fn next_deadline(&self) -> Millis {
        let periodic = self.next_ping.min(self.next_check).min(self.transfer_deadline());
        if self.phase == Phase::Broadcast { periodic } else { periodic.min(self.deadline) }
    }

    /// Stops leading: closes all learner connections and the quorum port.
    pub fn stop(&mut self, ctx: &mut Ctx<'_>) {
        for (_, mut h) in core::mem::take(&mut self.handlers) {
            let is_silent = self.contact.silence && h.liveness.has_missed_heartbeat();
            let why = if is_silent { CloseReason::Timeout(Timeout::SilentQuorum) } else { CloseReason::Done };
            Self::drop_handler(&mut h, why, ctx);
        }
        if self.mode != Mode::Standalone {
            ctx.out.push(Action::Unlisten(Port::Quorum));
        }
    }
}
