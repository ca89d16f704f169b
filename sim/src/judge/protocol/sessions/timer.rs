//! The bounds of a session's expiry time (docs/protocol/client.md 2.3).
//!
//! The monitor cannot see every touch, because a server also hears a client whose requests wait. A
//! touch that is certain sets both bounds, and one that is possible widens them.

use quorate_core::ids::Millis;

use super::{Context, Rule};

/// Whether a server takes the time before an input for a pause of its process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Pause {
    No,
    Possible,
    Certain,
}

impl Pause {
    /// Judges by the time since the last input, and since the server last had to run its timers. A pause is a timer
    /// of half a tick that is over half a tick late.
    pub(super) fn after(without_input: Millis, without_timers: Millis, tick_ms: Millis) -> Self {
        if without_input > 2 * half_tick(tick_ms) {
            Self::Certain
        } else if without_timers > half_tick(tick_ms) {
            Self::Possible
        } else {
            Self::No
        }
    }
}

fn half_tick(tick_ms: Millis) -> Millis {
    (tick_ms / 2).max(1)
}

/// Returns the first multiple of the tick after `at`.
pub(super) fn next_tick(at: Millis, cx: &Context<'_, '_>) -> Millis {
    at - at.rem_euclid(cx.tick_ms()) + cx.tick_ms()
}

/// Checks a server that has just run its timers, and whose next session expires at `first`.
pub(super) fn check_first_expiry(first: Option<Millis>, cx: &mut Context<'_, '_>) {
    let Some(first) = first else { return };
    let (now, next) = (cx.input.now, cx.peer.next_deadline().unwrap_or(Millis::MAX));
    let is_prompt = now < first && next <= first.min(now + half_tick(cx.tick_ms()));
    cx.rulebook.require(Rule::ExpiryPrompt, is_prompt, || {
        format!("at {now} ms by its clock, the server has a session that expires at {first}, and a timer for {next}")
    });
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Timer {
    pub(super) earliest: Millis,
    pub(super) latest: Millis,
    /// The shortest and the longest timeout that the server may have on record.
    timeouts: (Millis, Millis),
    /// When both bounds were last set.
    known_at: Millis,
}

impl Timer {
    /// Returns the timer of a session that is active now.
    pub(super) fn new(timeout: i32, cx: &Context<'_, '_>) -> Self {
        let mut timer = Self { earliest: 0, latest: 0, timeouts: (timeout.into(), timeout.into()), known_at: 0 };
        timer.restart(cx);
        timer
    }

    /// Grants the session its full timeout.
    pub(super) fn restart(&mut self, cx: &Context<'_, '_>) {
        self.known_at = cx.input.now;
        self.earliest = next_tick(self.known_at + self.timeouts.0, cx);
        self.latest = next_tick(self.known_at + self.timeouts.1, cx);
    }

    pub(super) fn may_restart(&mut self, cx: &Context<'_, '_>) {
        self.latest = self.latest.max(next_tick(cx.input.now + self.timeouts.1, cx));
    }

    /// Allows for silence under the previous leader, and for the timeout that it had on record.
    pub(super) fn may_resume(&mut self, cx: &Context<'_, '_>) {
        // A learner that has restarted may have granted more than this server would.
        let longest =
            cx.world.spec.settings.restart_session_timeout.unwrap_or(0).max(cx.world.spec.timing.session_ms[1]);
        self.timeouts.1 = self.timeouts.1.max(cx.peer.config().timing.max_session_ms).max(longest);
        self.earliest = self.earliest.min(next_tick(cx.input.now, cx));
        self.may_restart(cx);
    }

    pub(super) fn pause(&mut self, pause: Pause, cx: &Context<'_, '_>) {
        match pause {
            Pause::No => {}
            Pause::Possible => self.may_restart(cx),
            Pause::Certain => self.restart(cx),
        }
    }

    /// Like [`Timer::pause`], for a server that only leaves the pause out of the count. It has lasted from
    /// `least_ms` to `most_ms`.
    pub(super) fn postpone(&mut self, pause: Pause, (least_ms, most_ms): (Millis, Millis), cx: &Context<'_, '_>) {
        let mut full = *self;
        full.pause(pause, cx);
        if pause == Pause::Certain {
            self.earliest = full.earliest.min(next_tick(self.earliest - cx.tick_ms() + least_ms, cx));
        }
        // The pause began at some time after the last check, which may have been half a tick before the last timer.
        self.latest = full.latest.min(next_tick(self.latest + most_ms + half_tick(cx.tick_ms()), cx));
    }

    /// Allows for a connection with this timeout, which may have been active at any time since the bounds were set.
    pub(super) fn may_touch(&mut self, timeout: i32, cx: &Context<'_, '_>) {
        let timeout = Millis::from(timeout);
        self.timeouts = (self.timeouts.0.min(timeout), self.timeouts.1.max(timeout));
        self.earliest = self.earliest.min(next_tick(self.known_at + timeout, cx));
        self.may_restart(cx);
    }

    pub(super) fn allows(&self, expiry: Millis) -> bool {
        (self.earliest..=self.latest).contains(&expiry)
    }

    /// Requires the server's `expiry` time to be within the bounds, and continues from it.
    pub(super) fn check(&mut self, rule: Rule, session: super::SessionId, expiry: Millis, cx: &mut Context<'_, '_>) {
        let (now, Self { earliest, latest, .. }) = (cx.input.now, *self);
        cx.rulebook.require(rule, self.allows(expiry), || {
            format!(
                "at {now} ms by its clock, the server expects session {session} to expire at {expiry}, and not from \
                 {earliest} to {latest}"
            )
        });
        (self.earliest, self.latest, self.known_at) = (expiry, expiry, now);
    }
}
