//! How long a server waits before it tries again to join or to be a leader.

use serde::{Deserialize, Serialize};

use crate::config::PeerConfig;
use crate::hash::nth_random;
use crate::ids::{Millis, Now};
use crate::mutant::plant;

/// Limits the backoff of a leader that repeatedly steps down without a quorum: it waits at most 2 to this power ticks.
const MAX_BACKOFF_EXPONENT: u32 = 3;

/// The number of failed syncs in a row that a learner retries at once. Races between elections cause a few.
const PROMPT_SYNC_RETRIES: u32 = 8;

/// The number of further failures over which the delay before a retry grows to one tick.
const SYNC_BACKOFF_STEPS: u32 = 8;

/// A reason to delay the next election.
#[derive(Clone, Copy, Debug)]
pub(super) enum Delay {
    /// The elected leader is in a proposed configuration that this server has not seen, and that will be active soon.
    UnknownLeader,
    /// An observer has left its leader after this many elections. A random delay keeps all observers from repeatedly
    /// reconnecting at once to a leader that rejects them or is down.
    Observer { elections: u64 },
    /// Syncs keep failing. A leader may refuse them for minutes, for example while it replaces a file that it cannot
    /// read.
    FailedSyncs,
    /// A leader without a confirmed quorum has rejected this server's history again.
    SuspectedConflict,
    /// A confirmed leader has rejected this server's history. The delay is in ms.
    Conflict(Millis),
}

/// The delay before the next election, and the failures that lengthen it.
///
/// Of several delays, the longest holds. A leader transfer and an operator's decision end it, and an observer
/// that is not in a confirmed conflict starts it again when it leaves its leader.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
pub(super) struct Backoff {
    until: Option<Millis>,
    /// The number of times this server has stepped down for lack of a quorum since it last served clients.
    pub(super) step_downs: u32,
    /// The number of failed attempts to sync with a leader or an observer master since this server last served clients.
    pub(super) failed_syncs: u32,
}

impl Backoff {
    /// Returns the earliest time for the next election, in monotonic ms.
    pub(super) const fn until(&self) -> Option<Millis> {
        self.until
    }

    pub(super) fn delay(&mut self, reason: Delay, now: Now, cfg: &PeerConfig) {
        let timing = &cfg.timing;
        let ms = match reason {
            Delay::UnknownLeader => timing.tick_ms,
            Delay::Observer { elections } => {
                (nth_random(cfg.seed, elections) % (timing.observer_delay_ms as u64 + 1)) as Millis
            }
            Delay::FailedSyncs => {
                plant!(cfg.mutants, FailedSyncsAreRetriedAtOnce => return);
                // This bug is a livelock of elections that follow each other at once.
                plant!(cfg.mutants, NewRoundForgetsNewVoter => return);
                let steps = self.failed_syncs.saturating_sub(PROMPT_SYNC_RETRIES).min(SYNC_BACKOFF_STEPS);
                timing.tick_ms * Millis::from(steps) / Millis::from(SYNC_BACKOFF_STEPS)
            }
            Delay::SuspectedConflict => timing.tick_ms / 2,
            Delay::Conflict(ms) => ms,
        };
        if ms > 0 {
            self.until = self.until.max(Some(now.mono_ms + ms));
        }
    }

    /// Ends the delay, but remembers the failures.
    pub(super) const fn clear(&mut self) {
        self.until = None;
    }

    /// Forgets the failures, because the server serves clients again.
    pub(super) const fn forget_failures(&mut self) {
        self.step_downs = 0;
        self.failed_syncs = 0;
    }

    pub(super) const fn syncs_keep_failing(&self) -> bool {
        self.failed_syncs > PROMPT_SYNC_RETRIES
    }

    /// Returns the number of ticks for which an abandoned leader stays. Two elected leaders could take the same voters
    /// from each other indefinitely, so it grows with each attempt.
    pub(super) fn ticks_before_step_down(&self) -> Millis {
        self.step_downs.checked_sub(1).map_or(0, |earlier| 1 << earlier.min(MAX_BACKOFF_EXPONENT))
    }
}
