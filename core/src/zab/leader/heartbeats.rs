//! The leader's side of fast failure detection: the timeout that its PINGs announce, and its doubt about the quorum
//! (docs/failover.md).
//!
//! Silence is counted in heartbeats that were sent, so a pause of this process does not count against its followers.

use serde::{Deserialize, Serialize};

use super::confirmed_contact::ping_interval;
use super::handler::{Handler, Stage};
use super::rounds::Round;
use super::{Leader, Mode};
use crate::event::Outbox;
use crate::ids::{Millis, Sid, Zxid};
use crate::suspicion::{LearntTimeout, Suspicion};
use crate::zab::{Ctx, RoleOptions};

/// A learner's timeout is `quorate.leaderTimeout` plus this many round trips.
const ROUND_TRIPS: Millis = 3;
/// Round trips make the timeout at most this many times `quorate.leaderTimeout`.
const MAX_TIMEOUT_FACTOR: Millis = 3;
/// The longest recent round trip shrinks by 1/N with each echo.
const DECAY_DIVISOR: Millis = 64;
/// The ephemeral znodes that even a busy server deletes in one ms, when their session ends.
const EPHEMERALS_PER_MS: usize = 100;

/// The failure detection of one leadership. Times are in ms.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Heartbeats {
    leader_timeout_ms: Millis,
    learnt_timeout: LearntTimeout,
    /// Whether this leader has already learnt that its election was needless.
    was_needless: bool,
    /// Half of the shortest session timeout, or `syncLimit`. From then on, waiting for a leader closes connections.
    longest_wait_ms: Millis,
    /// How long the end of the largest session keeps a server from sending.
    longest_step_ms: Millis,
    /// Whether any server has a slow disk, which would take seconds to join another leader.
    is_election_slow: bool,
    /// Whether learners may start pre-votes. A learner that cannot would go on serving after a fast election.
    is_active: bool,
    /// When the last periodic PINGs were sent.
    sent_ms: Millis,
    /// Since when no quorum has been heard for the timeout.
    doubts_since: Option<Millis>,
    /// When the last such doubt ended.
    reassured_ms: Option<Millis>,
}

/// The failure detection of one learner.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Liveness {
    /// Whether both sides have pre-votes on.
    pub(super) pre_votes: bool,
    /// What the learner has last reported about its disk, and those of its observers.
    pub(super) has_slow_disk: bool,
    /// The longest recent round trip in ms, including the delays of both processes. It is unknown until the first echo.
    round_trip_ms: Option<Millis>,
    silent_ms: Millis,
}

impl Liveness {
    pub(super) fn measure(&mut self, round_trip_ms: Millis, leader_timeout_ms: Millis) {
        let earlier = self.round_trip_ms.map_or(0, |ms| ms - ms / DECAY_DIVISOR - 1);
        self.round_trip_ms = Some(round_trip_ms.min(leader_timeout_ms).max(earlier));
    }

    pub(super) const fn has_missed_heartbeat(&self) -> bool {
        self.silent_ms > 0
    }
}

impl Heartbeats {
    pub(super) const fn new(options: RoleOptions, now: Millis) -> Self {
        Self {
            leader_timeout_ms: options.leader_timeout_ms,
            learnt_timeout: options.learnt_timeout,
            was_needless: false,
            longest_wait_ms: 0,
            longest_step_ms: 0,
            is_election_slow: false,
            is_active: options.leader_timeout_ms > 0,
            sent_ms: now,
            doubts_since: None,
            reassured_ms: None,
        }
    }

    /// Adapts the timeout to the sessions. Runs once per tick.
    pub(super) fn review_sessions(&mut self, ctx: &Ctx<'_>) {
        if self.leader_timeout_ms > 0 {
            let halves = ctx.tree.sessions().values().map(|timeout| Millis::from(*timeout) / 2);
            self.longest_wait_ms = halves.fold(ctx.cfg.timing.tick_ms * ctx.cfg.timing.sync_limit, Millis::min);
            self.longest_step_ms = (ctx.tree.most_ephemerals() / EPHEMERALS_PER_MS) as Millis;
        }
    }

    /// Returns the timeout that the network has proved to need, given its round trip. It leaves time for an election
    /// before connections are closed.
    fn learnt_ms(&self, round_trip_ms: Millis) -> Millis {
        let (least, most) = (self.leader_timeout_ms, MAX_TIMEOUT_FACTOR * self.leader_timeout_ms);
        let earlier = self.learnt_timeout.timeout_ms(self.sent_ms).min(most.max(self.longest_wait_ms / 2));
        (least + ROUND_TRIPS * round_trip_ms).min(most).max(earlier)
    }

    fn timeout_ms(&self, liveness: &Liveness) -> Millis {
        let longest = self.longest_wait_ms.max(MAX_TIMEOUT_FACTOR * self.leader_timeout_ms);
        let learnt = self.learnt_ms(liveness.round_trip_ms.unwrap_or(self.leader_timeout_ms));
        if self.is_election_slow { longest } else { longest.min(learnt + self.longest_step_ms) }
    }

    /// Queues the PING of a round of heartbeats. It announces the timeout, and what a later leader should start from.
    pub(super) fn send(&self, h: &mut Handler, round: Round, last_proposed: Zxid, out: &mut Outbox) {
        let timeout_ms = if self.is_active { self.timeout_ms(&h.liveness) } else { 0 };
        let learnt_ms = self.learnt_ms(h.liveness.round_trip_ms.unwrap_or(0));
        let data = [timeout_ms, learnt_ms].map(|ms| i32::try_from(ms).unwrap_or(i32::MAX).to_be_bytes());
        let announces = h.liveness.pre_votes && h.stage == Stage::Up;
        h.send_round(round, last_proposed, announces.then_some(data.as_flattened()), out);
    }
}

impl Leader {
    /// Returns whether this leader would be replaced quickly if it fell silent.
    pub(crate) const fn has_fast_detection(&self) -> bool {
        self.heartbeats.is_active
    }

    /// Returns the longest timeout in ms that this leader announces to a learner.
    pub(crate) fn timeout_ms(&self) -> Option<Millis> {
        self.handlers.values().filter(|h| h.stage == Stage::Up).map(|h| self.heartbeats.timeout_ms(&h.liveness)).max()
    }

    /// Tells an observer master whether its own leader has pre-votes on.
    pub(crate) const fn relay_fast_detection(&mut self, is_active: bool) {
        self.heartbeats.is_active = is_active;
    }

    /// Turns pre-votes off for a learner that has none. The followers learn that before it can serve a session, because
    /// that takes a quorum's response to a later packet.
    pub(super) fn stop_pre_votes(&mut self, ctx: &mut Ctx<'_>) {
        if self.mode == Mode::Ensemble && core::mem::take(&mut self.heartbeats.is_active) {
            self.heartbeats.doubts_since = None;
            let round = self.round.advance(ctx.now.mono_ms, true);
            for h in self.handlers.values_mut().filter(|h| h.stage == Stage::Up) {
                self.heartbeats.send(h, round, self.last_proposed, ctx.out);
            }
        }
    }

    /// Returns what this leader has learnt about the network.
    pub(crate) const fn learnt_timeout(&self) -> LearntTimeout {
        self.heartbeats.learnt_timeout
    }

    /// Doubles the timeout, because the previous leader has only stalled.
    pub(crate) fn note_needless_election(&mut self, now: Millis) {
        let heartbeats = &mut self.heartbeats;
        if !core::mem::replace(&mut heartbeats.was_needless, true) {
            heartbeats.learnt_timeout = LearntTimeout::new(2 * heartbeats.learnt_ms(0), now);
        }
    }

    /// Returns whether any learner has reported a slow disk.
    pub(crate) fn has_slow_learner(&self) -> bool {
        self.handlers.values().any(|h| h.liveness.has_slow_disk)
    }

    /// Counts the silence of each learner before the periodic PINGs, which were due at `due`.
    pub(super) fn count_silence(&mut self, due: Millis, ctx: &Ctx<'_>) {
        let timeout_ms = self.options.leader_timeout_ms;
        let (now, interval) = (ctx.now.mono_ms, ping_interval(timeout_ms, ctx));
        let previous = core::mem::replace(&mut self.heartbeats.sent_ms, now);
        if timeout_ms == 0 {
            return;
        }
        for h in self.handlers.values_mut() {
            let liveness = &mut h.liveness;
            let Some(round_trip_ms) = &mut liveness.round_trip_ms else { continue };
            // A process that runs late may do so again.
            *round_trip_ms = (now - due).min(timeout_ms).max(*round_trip_ms);
            liveness.silent_ms = if h.heard_ms >= previous { 0 } else { liveness.silent_ms + interval };
        }
        if self.mode == Mode::Ensemble {
            self.heartbeats.is_election_slow = ctx.disk.is_slow(now) || self.has_slow_learner();
            self.heartbeats.is_active = self.handlers.values().all(|h| h.sid.is_none() || h.liveness.pre_votes);
            self.check_quorum(ctx);
        }
    }

    /// Notes that a follower has answered on its election connection. It may be silent only because its link is busy.
    pub(crate) fn heard_from(&mut self, sid: Sid, ctx: &Ctx<'_>) {
        self.handlers.values_mut().filter(|h| h.sid == Some(sid)).for_each(|h| h.liveness.silent_ms = 0);
        self.check_quorum(ctx);
    }

    /// Starts or ends the doubt about the quorum. The followers decide whether an election would help.
    ///
    /// Nothing is sent on the election connections before the timeout has passed, because TCP would back off there too.
    pub(super) fn check_quorum(&mut self, ctx: &Ctx<'_>) {
        let (heartbeats, interval) = (&self.heartbeats, ping_interval(self.options.leader_timeout_ms, ctx));
        // The learner was last heard during the interval before the first one that counts.
        let is_heard = |h: &Handler| {
            h.heard_ms >= heartbeats.sent_ms || h.liveness.silent_ms + interval < heartbeats.timeout_ms(&h.liveness)
        };
        let applies = heartbeats.is_active && self.mode == Mode::Ensemble && self.established();
        if applies && !self.has_quorum(ctx.verifier, is_heard) {
            self.heartbeats.doubts_since.get_or_insert(ctx.now.mono_ms);
        } else if self.heartbeats.doubts_since.take().is_some() {
            self.heartbeats.reassured_ms = Some(ctx.now.mono_ms);
        }
    }

    /// Returns whether this leader has missed its quorum within the last timeout. The echoes that a stall has delayed
    /// arrive just before the news that the followers have left.
    pub(crate) fn has_just_stalled(&self, now: Millis) -> bool {
        let Heartbeats { doubts_since, reassured_ms, leader_timeout_ms, .. } = self.heartbeats;
        doubts_since.is_some() || reassured_ms.is_some_and(|at| now - at <= leader_timeout_ms)
    }

    #[inline]
    pub(crate) fn suspicion(&self) -> Option<Suspicion> {
        let (leader, epoch, timeout_ms) = (self.me, self.epoch, self.options.leader_timeout_ms);
        self.heartbeats.doubts_since.map(|since| Suspicion { leader, epoch, since, timeout_ms })
    }
}
