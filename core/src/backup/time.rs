//! Finds the state that a time stands for, in a history whose clocks may have gone back.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::Point;
use crate::ids::{Millis, Zxid};

/// Two clocks agree if they differ by at most this many ms.
pub(super) const CLOCK_TOLERANCE_MS: Millis = 5000;
/// The most steps that a backup records. Beyond this, the smallest is forgotten.
const STEPS_MAX: usize = 64;
/// The most candidates that a message names.
const NAMED_MAX: usize = 8;

/// A transaction whose time is earlier than that of the transaction before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClockStep {
    /// The transaction before the step.
    pub after: Zxid,
    /// Its time.
    pub from: Millis,
    /// The first transaction after the step.
    pub zxid: Zxid,
    /// Its time.
    pub to: Millis,
}

impl ClockStep {
    /// Returns how far the clock went back, in ms.
    #[must_use]
    pub const fn size(&self) -> Millis {
        self.from.saturating_sub(self.to)
    }

    /// Appends the step between two consecutive transactions to `steps`, if there is one.
    pub(super) fn record(steps: &mut Vec<Self>, before: Point, next: Point) {
        if next.time < before.time {
            steps.push(Self { after: before.zxid, from: before.time, zxid: next.zxid, to: next.time });
            if steps.len() > STEPS_MAX {
                steps.remove((0..steps.len()).min_by_key(|at| steps[*at].size()).unwrap_or(0));
            }
        }
    }
}

/// Collects the states that a time can stand for. There is more than one if the clock passed that time twice.
#[derive(Clone, Debug)]
pub struct Candidates {
    time: Millis,
    previous: Option<Point>,
    /// The time of the transaction that ended the newest candidate.
    ended_at: Option<Millis>,
    found: Vec<Point>,
}

impl Candidates {
    /// Starts a search for this time, in ms since 1970.
    #[must_use]
    pub const fn new(time: Millis) -> Self {
        Self { time, previous: None, ended_at: None, found: Vec::new() }
    }

    /// Adds the next state of the history: its first snapshot, and then each transaction.
    pub fn push(&mut self, point: Point) {
        let Some(previous) = self.previous.replace(point) else { return };
        if previous.time <= self.time && self.time < point.time {
            self.found.push(previous);
            self.ended_at = Some(point.time);
        } else if point.time <= self.time {
            self.ended_at = None;
        } else {
            self.doubt(previous, point.time);
        }
    }

    /// Ends a gapless part of the history, which has every transaction up to the time `complete_at`.
    pub fn end(&mut self, complete_at: Millis) {
        let Some(last) = self.previous.take() else { return };
        if (last.time..=complete_at).contains(&self.time) {
            self.found.push(last);
        } else {
            self.doubt(last, complete_at);
        }
        self.ended_at = None;
    }

    /// If the transactions up to `last` are stamped later than a time that came after them, their clock was ahead.
    /// They may then have preceded the wanted time.
    fn doubt(&mut self, last: Point, later: Millis) {
        if self.ended_at.take_if(|stamp| stamp.saturating_sub(later) > CLOCK_TOLERANCE_MS).is_some() {
            self.found.push(last);
        }
    }

    /// Returns the candidates so far, oldest first.
    #[must_use]
    pub fn found(&self) -> &[Point] {
        &self.found
    }

    /// Explains why a time with these candidates is refused. `format` describes one candidate.
    #[must_use]
    pub fn explain(candidates: &[Point], format: &dyn Fn(Point) -> String) -> String {
        let mut named: Vec<String> = candidates.iter().take(NAMED_MAX).map(|point| format(*point)).collect();
        if candidates.len() > NAMED_MAX {
            named.push(format!("{} more", candidates.len() - NAMED_MAX));
        }
        format!("the time is ambiguous, because a clock went back: it can stand for {}", named.join(" or "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the candidates for a time in a history with these times, all in minutes. Zxids count from 0.
    fn search(times: &[i64], complete_at: i64, time: i64) -> Vec<i64> {
        let mut candidates = Candidates::new(time * 60_000);
        times.iter().zip(0..).for_each(|(time, zxid)| candidates.push(Point { zxid: Zxid(zxid), time: time * 60_000 }));
        candidates.end(complete_at * 60_000);
        candidates.found().iter().map(|point| point.zxid.0).collect()
    }

    #[test]
    fn a_steady_clock_gives_one_candidate_within_the_history() {
        let found: Vec<_> = [9, 10, 20, 25, 40, 41].map(|time| search(&[10, 20, 20, 30], 40, time)).into();
        assert_eq!(found, [&[][..], &[0], &[2], &[2], &[3], &[]]);
    }

    #[test]
    fn a_time_that_the_clock_passed_twice_is_ambiguous() {
        assert_eq!(search(&[10, 20, 30, 15, 35], 40, 25), [1, 3]);
        assert_eq!(search(&[10, 20, 30, 15, 35], 40, 32), [3]);
    }

    #[test]
    fn transactions_stamped_ahead_may_precede_the_time() {
        assert_eq!(search(&[10, 500, 501, 30], 40, 20), [0, 2]);
        assert_eq!(search(&[10, 500, 501, 30], 40, 35), [0, 3]);
        assert_eq!(search(&[10, 500], 40, 20), [0, 1]);
        assert_eq!(search(&[5, 10, 500, 30], 40, 7), [0]);
    }
}
