//! The leader's side of fast failure detection: the timeout that its PINGs announce, and its doubt about the quorum
//! (docs/failover.md).
//!
//! Silence is counted in heartbeats that were sent, so a pause of this process does not count against its followers.

use serde::{Deserialize, Serialize};

use super::confirmed_contact::ping_interval;
use super::handler::{Handler, Stage};
use super::rounds::Round;
use super::slow_disk::SlowDisks;
use super::timeout::{Facts, LeaderTimeout, leader_timeout};
use super::{Leader, Mode};
use crate::event::Outbox;
use crate::ids::{Millis, Sid, Zxid};
use crate::suspicion::Suspicion;
use crate::zab::Ctx;

/// The longest recent round trip shrinks by 1/N with each echo.
const DECAY_DIVISOR: Millis = 64;

/// The failure detection of one leadership. Times are in ms.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Heartbeats {
    /// The round trip in these is that to a learner which has not echoed yet.
    facts: Facts,
    /// Whether learners may start pre-votes. A learner that cannot would go on serving after a fast election.
    is_active: bool,
    /// When the last periodic PINGs were sent.
    sent_ms: Millis,
    /// Since when no quorum has been heard for the timeout.
    doubts_since: Option<Millis>,
}

/// The failure detection of one learner.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Liveness {
    /// Whether both sides have pre-votes on.
    pub(super) pre_votes: bool,
    /// What the learner has last reported about its disk, and those of its observers.
    pub(super) disks: SlowDisks,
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
    pub(super) fn new(least_ms: Millis, now: Millis) -> Self {
        let facts = Facts { least_ms, round_trip_ms: least_ms, ..Facts::default() };
        Self { facts, is_active: least_ms > 0, sent_ms: now, doubts_since: None }
    }

    /// Adapts the timeout to the sessions. Runs once per tick.
    pub(super) fn review_sessions(&mut self, ctx: &Ctx<'_>) {
        if self.facts.least_ms > 0 {
            let halves = ctx.tree.sessions().values().map(|timeout| Millis::from(*timeout) / 2);
            self.facts.longest_wait_ms = halves.fold(ctx.cfg.timing.tick_ms * ctx.cfg.timing.sync_limit, Millis::min);
            self.facts.ephemerals = ctx.tree.most_ephemerals();
        }
    }

    fn timeout(&self, liveness: &Liveness) -> LeaderTimeout {
        leader_timeout(Facts {
            round_trip_ms: liveness.round_trip_ms.unwrap_or(self.facts.round_trip_ms),
            ..self.facts
        })
    }

    /// Queues the PING of a round of heartbeats, which announces the timeout.
    pub(super) fn send(&self, h: &mut Handler, round: Round, last_proposed: Zxid, out: &mut Outbox) {
        let timeout_ms = if self.is_active { self.timeout(&h.liveness).ms } else { 0 };
        let data = i32::try_from(timeout_ms).unwrap_or(i32::MAX).to_be_bytes();
        let announces = h.liveness.pre_votes && h.stage == Stage::Up;
        h.send_round(round, last_proposed, announces.then_some(&data[..]), out);
    }
}

impl Leader {
    /// Returns whether this leader would be replaced quickly if it fell silent.
    pub(crate) const fn has_fast_detection(&self) -> bool {
        self.heartbeats.is_active
    }

    /// Returns the longest timeout that this leader announces to a learner.
    pub(crate) fn timeout(&self) -> Option<LeaderTimeout> {
        let up = self.handlers.values().filter(|h| h.stage == Stage::Up);
        up.map(|h| self.heartbeats.timeout(&h.liveness)).max_by_key(|timeout| timeout.ms)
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

    /// Counts the silence of each learner before the periodic PINGs, which were due at `due`.
    pub(super) fn count_silence(&mut self, due: Millis, ctx: &Ctx<'_>) {
        let timeout_ms = ctx.cfg.timing.leader_timeout_ms;
        let (now, interval) = (ctx.now.mono_ms, ping_interval(ctx));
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
            let (own_ms, facts) = (ctx.disk.slow_fsync_ms(now), self.heartbeats.facts);
            let slowest_fsync_ms = self.slowest_fsync_ms().max(own_ms);
            let needed_fsync_ms = if slowest_fsync_ms > 0 { self.needed_fsync_ms(own_ms, ctx.verifier) } else { 0 };
            self.heartbeats.facts = Facts { needed_fsync_ms, slowest_fsync_ms, ..facts };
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
        let (heartbeats, interval) = (&self.heartbeats, ping_interval(ctx));
        // The learner was last heard during the interval before the first one that counts.
        let is_heard = |h: &Handler| {
            h.heard_ms >= heartbeats.sent_ms || h.liveness.silent_ms + interval < heartbeats.timeout(&h.liveness).ms
        };
        let applies = heartbeats.is_active && self.mode == Mode::Ensemble && self.established();
        if applies && !self.has_quorum(ctx.verifier, is_heard) {
            self.heartbeats.doubts_since.get_or_insert(ctx.now.mono_ms);
        } else {
            self.heartbeats.doubts_since = None;
        }
    }

    #[inline]
    pub(crate) fn suspicion(&self, timeout_ms: Millis) -> Option<Suspicion> {
        let (leader, epoch) = (self.me, self.epoch);
        self.heartbeats.doubts_since.map(|since| Suspicion { leader, epoch, since, timeout_ms })
    }
}
