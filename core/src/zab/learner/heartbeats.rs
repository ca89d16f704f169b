//! The learner's side of fast failure detection (docs/failover.md). A learner that suspects its leader keeps following.
//!
//! The timeout passes in three steps, each measured from the last. After a pause of this process, it therefore reads
//! what has arrived and gives the leader, which may have been paused too, time to send more.

use serde::{Deserialize, Serialize};

use super::Learner;
use crate::ids::Millis;
use crate::jute::Reader;
use crate::suspicion::{Suspicion, heartbeat_interval};
use crate::wire::packet::Packet;
use crate::zab::extensions::LeaderExtension;

/// The steps of the timeout. The first takes half of it, so that no timer fires while heartbeats arrive.
const STEPS: u32 = 3;

/// How long the leader has been silent on one connection.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Silence {
    /// The timeout in ms that the leader has announced last. It is 0 while pre-votes are off.
    timeout_ms: Option<Millis>,
    /// The steps that have passed, and when the last one did.
    steps: u32,
    step_ms: Millis,
}

impl Learner {
    /// Takes the timeout from a PING after UPTODATE, if it has one.
    pub(super) fn read_timeout(&mut self, p: &Packet<'_>) {
        if let Ok(timeout_ms) = Reader::new(p.data.unwrap_or_default()).i32()
            && self.leader_sends_timeout()
            && self.options.leader_timeout_ms > 0
        {
            self.silence.timeout_ms = Some(timeout_ms.max(0).into());
            let is_active = self.has_fast_detection();
            self.observers_mut().into_iter().for_each(|zab| zab.relay_fast_detection(is_active));
        }
    }

    const fn leader_sends_timeout(&self) -> bool {
        matches!(self.extension, Some(LeaderExtension { sends_timeout: true, .. }))
    }

    /// Returns whether the leader would be replaced quickly if it fell silent.
    pub(crate) fn has_fast_detection(&self) -> bool {
        self.leader_sends_timeout() && self.silence.timeout_ms != Some(0)
    }

    /// Notes that the leader has shown that it is alive, or that its silence until now does not count.
    #[inline]
    pub(super) const fn hear(&mut self, now: Millis) {
        self.heard_ms = now;
        self.silence.steps = 0;
    }

    /// Returns when [`Learner::count_silence`] must be called.
    #[inline]
    pub(crate) fn silence_deadline(&self) -> Option<Millis> {
        let timeout_ms = self.silence.timeout_ms.filter(|ms| *ms > 0 && self.is_synced() && !self.is_paused())?;
        let interval = heartbeat_interval(timeout_ms);
        match self.silence.steps {
            0 => Some(self.heard_ms + timeout_ms - 2 * interval),
            STEPS => None,
            _ => Some(self.silence.step_ms + interval),
        }
    }

    pub(crate) const fn count_silence(&mut self, now: Millis) {
        self.silence.steps += 1;
        self.silence.step_ms = now;
    }

    #[inline]
    pub(crate) fn suspicion(&self) -> Option<Suspicion> {
        let Silence { timeout_ms, steps, step_ms: since } = self.silence;
        let timeout_ms = timeout_ms.filter(|_| steps == STEPS)?;
        Some(Suspicion { leader: self.leader, epoch: self.epoch, since, timeout_ms })
    }
}
