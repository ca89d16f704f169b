//! The leader's side of fast failure detection: the timeout that its PINGs announce, and check-quorum
//! (docs/failover.md).
//!
//! Silence is counted in heartbeats that were sent, so a pause of this process does not count against its followers.

use serde::{Deserialize, Serialize};

use super::confirmed_contact::ping_interval;
use super::handler::{Handler, Stage};
use super::{Leader, Mode};
use crate::ids::{Millis, Sid};
use crate::suspicion::Suspicion;
use crate::zab::{Ctx, Effect};

/// A learner's timeout is `quorate.leaderTimeout` plus this many round trips.
const ROUND_TRIPS: Millis = 3;
/// The timeout grows to at most this many times `quorate.leaderTimeout`, so that short sessions outlast an election.
const MAX_TIMEOUT_FACTOR: Millis = 3;
/// The longest recent round trip shrinks by 1/N with each echo.
const DECAY_DIVISOR: Millis = 64;

/// The failure detection of one leadership.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Heartbeats {
    leader_timeout_ms: Millis,
    /// Whether learners may start pre-votes. A learner that cannot would go on serving after a fast election.
    is_active: bool,
    /// When the last periodic PINGs were sent.
    sent_ms: Millis,
    /// Since when no quorum has been heard for half of the timeout, and that timeout.
    doubt: Option<(Millis, Millis)>,
}

impl Heartbeats {
    pub(super) const fn new(leader_timeout_ms: Millis, now: Millis) -> Self {
        Self { leader_timeout_ms, is_active: leader_timeout_ms > 0, sent_ms: now, doubt: None }
    }
}

/// The failure detection of one learner.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Liveness {
    /// Whether both sides have pre-votes on.
    pub(super) pre_votes: bool,
    /// The longest recent round trip in ms, including the delays of both processes. It is unknown until the first echo.
    round_trip_ms: Option<Millis>,
    silent_ms: Millis,
}

impl Liveness {
    pub(super) fn measure(&mut self, round_trip_ms: Millis, leader_timeout_ms: Millis) {
        let earlier = self.round_trip_ms.map_or(0, |ms| ms - ms / DECAY_DIVISOR - 1);
        self.round_trip_ms = Some(round_trip_ms.min(leader_timeout_ms).max(earlier));
    }

    fn timeout_ms(&self, least: Millis) -> Millis {
        (least + ROUND_TRIPS * self.round_trip_ms.unwrap_or(least)).min(MAX_TIMEOUT_FACTOR * least)
    }
}

impl Heartbeats {
    /// Returns the data of a periodic PING for this learner.
    pub(super) fn announcement(&self, h: &Handler) -> Option<[u8; 4]> {
        let timeout_ms = if self.is_active { h.liveness.timeout_ms(self.leader_timeout_ms) } else { 0 };
        (h.liveness.pre_votes && h.stage == Stage::Up)
            .then(|| i32::try_from(timeout_ms).unwrap_or(i32::MAX).to_be_bytes())
    }
}

impl Leader {
    /// Returns whether this leader would be replaced quickly if it fell silent.
    pub(crate) const fn has_fast_detection(&self) -> bool {
        self.heartbeats.is_active
    }

    /// Tells an observer master whether its own leader has pre-votes on.
    pub(crate) const fn relay_fast_detection(&mut self, is_active: bool) {
        self.heartbeats.is_active = is_active;
    }

    /// Turns pre-votes off for a learner that has none. The followers learn that before it can serve a session, because
    /// that takes a quorum's response to a later packet.
    pub(super) fn stop_pre_votes(&mut self, ctx: &mut Ctx<'_>) {
        if self.mode == Mode::Ensemble && core::mem::take(&mut self.heartbeats.is_active) {
            self.heartbeats.doubt = None;
            for h in self.handlers.values_mut().filter(|h| h.stage == Stage::Up) {
                h.ping_for_contact(self.last_proposed, &self.heartbeats, ctx);
            }
        }
    }

    /// Counts the silence of each learner before the periodic PINGs, which were due at `due`.
    pub(super) fn count_silence(&mut self, due: Millis, ctx: &mut Ctx<'_>) {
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
            self.heartbeats.is_active = self.handlers.values().all(|h| h.sid.is_none() || h.liveness.pre_votes);
            self.check_quorum(ctx);
        }
    }

    /// Notes that a follower has answered on its election connection. It may be silent only because its link is busy.
    pub(crate) fn heard_from(&mut self, sid: Sid, ctx: &mut Ctx<'_>) {
        self.handlers.values_mut().filter(|h| h.sid == Some(sid)).for_each(|h| h.liveness.silent_ms = 0);
        self.check_quorum(ctx);
    }

    /// Starts or ends the doubt about the quorum, and steps down if that has been silent for the whole timeout.
    pub(super) fn check_quorum(&mut self, ctx: &mut Ctx<'_>) {
        let timeout_ms = self.options.leader_timeout_ms;
        let hears = |parts: Millis| {
            self.has_quorum(ctx.verifier, |h| {
                h.heard_ms >= self.heartbeats.sent_ms
                    || h.liveness.silent_ms * parts < h.liveness.timeout_ms(timeout_ms)
            })
        };
        let applies = self.heartbeats.is_active && self.mode == Mode::Ensemble && self.established();
        if !applies || hears(2) {
            self.heartbeats.doubt = None;
        } else if hears(1) || !self.has_quorum(ctx.verifier, |_| true) {
            // A follower that has only lost its connection has until the next check of liveness to come back.
            self.heartbeats.doubt.get_or_insert((ctx.now.mono_ms, timeout_ms));
        } else {
            self.contact.silence = true;
            ctx.effects.push(Effect::StepDown("no quorum has answered within quorate.leaderTimeout"));
        }
    }

    #[inline]
    pub(crate) fn suspicion(&self) -> Option<Suspicion> {
        self.heartbeats.doubt.map(|(since, timeout_ms)| Suspicion {
            leader: self.me,
            epoch: self.epoch,
            since,
            timeout_ms,
        })
    }
}
