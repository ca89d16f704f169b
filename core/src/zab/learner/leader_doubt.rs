//! What a learner makes of a leader that hears no quorum (docs/failover.md).
//!
//! Such a leader cannot tell whether only it is cut off or the whole network has stalled, and an election helps only in
//! the first case. It therefore stays and asks. A learner that has itself been receiving without a gap knows more.

use serde::{Deserialize, Serialize};

use crate::ids::Millis;

/// The leader's questions on the election connection. Times are in ms.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct LeaderDoubt {
    /// When the first and the latest question of the current series arrived.
    questions: Option<(Millis, Millis)>,
    /// Since when they make this learner suspect the leader.
    pub(super) suspected_since: Option<Millis>,
    /// Until when questions may be due to a stall that has ended.
    ignored_until: Option<Millis>,
}

impl LeaderDoubt {
    /// Notes bytes on the quorum connection, after `gap_ms` without any.
    #[inline]
    pub(super) fn hear(&mut self, now: Millis, gap_ms: Millis, timeout_ms: Millis) {
        if 2 * gap_ms >= timeout_ms {
            // If the delay has grown by the gap, the leader has missed answers for twice as long.
            self.ignored_until = self.ignored_until.max(Some(now + 2 * gap_ms + timeout_ms));
        }
        let is_over = self.questions.is_some_and(|(_, latest)| now > latest + timeout_ms / 2);
        if is_over || self.is_ignored(now) {
            (self.questions, self.suspected_since) = (None, None);
        }
    }

    fn is_ignored(&self, now: Millis) -> bool {
        self.ignored_until.is_some_and(|until| now < until)
    }

    pub(super) fn note_question(&mut self, now: Millis) {
        if !self.is_ignored(now) {
            self.questions = Some((self.questions.map_or(now, |(first, _)| first), now));
            // The answer must leave the connection first, because a pre-vote skips a busy one.
            self.suspected_since.get_or_insert(now + 1);
        }
    }

    /// Notes that the leader has answered this learner. One that goes on asking for a whole timeout hears too few.
    pub(super) fn note_answer(&mut self, timeout_ms: Millis) {
        if self.questions.is_none_or(|(first, latest)| latest < first + timeout_ms) {
            self.suspected_since = None;
        }
    }
}
