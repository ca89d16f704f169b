//! A depth-first search over all choices that visits each state once.

use std::collections::VecDeque;

use super::{Bounds, Choice, State};
use crate::check::observe::Violation;

/// Tracks the visited states and the progress of a search.
pub trait VisitedStates {
    /// Marks a state's hash as visited, and returns whether it was new.
    fn is_new(&self, digest: u64) -> bool;
    /// Called periodically with the progress since the previous call. Returns whether the search should continue.
    fn go_on(&self, done: &Progress) -> bool;
}

/// The progress of a search over some interval.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Progress {
    /// The number of new states.
    pub states: u64,
    /// The number of choices made.
    pub steps: u64,
    /// The number of final states, which have no further choices.
    pub ends: u64,
    /// The length of the longest sequence of choices.
    pub depth: u64,
    /// The explored fraction of the choice tree, from 0 to 1, assuming that all choices of a state lead to equally
    /// large subtrees.
    pub covered: f64,
}

impl Progress {
    /// Returns the combined progress of both intervals.
    #[must_use]
    pub fn and(self, other: &Self) -> Self {
        Self {
            states: self.states + other.states,
            steps: self.steps + other.steps,
            ends: self.ends + other.ends,
            depth: self.depth.max(other.depth),
            covered: self.covered + other.covered,
        }
    }
}

/// A violation and the choices that lead to it.
#[derive(Clone, Debug)]
pub struct Counterexample {
    /// The choices from the initial state.
    pub choices: Vec<Choice>,
    /// The violation that the last choice causes.
    pub violation: Box<Violation>,
}

/// The number of choices between two progress reports.
const REPORT_INTERVAL: u64 = 256;

/// The root of a part of the state space.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Root {
    /// The choices that lead here from the initial state.
    pub path: Vec<Choice>,
    /// The fraction of the whole state space that lies below this root.
    pub weight: f64,
}

impl Root {
    /// Returns the root of the whole state space.
    #[must_use]
    pub const fn whole() -> Self {
        Self { path: Vec::new(), weight: 1.0 }
    }
}

/// Splits the state space into at least `least` parts, if it is large enough, by exploring its top levels breadth
/// first.
///
/// # Errors
/// Returns a violation found in those top levels.
pub fn roots(start: &State, least: usize, seen: &dyn VisitedStates) -> Result<Vec<Root>, Counterexample> {
    let mut done = Progress::default();
    let mut queue = VecDeque::from([(start.clone(), Root::whole())]);
    while queue.len() < least
        && let Some((state, Root { path, weight })) = queue.pop_front()
    {
        let mut level = level(state, weight, &mut done);
        while let Some((choice, mut next)) = level.next() {
            let mut path = path.clone();
            path.push(choice);
            done.steps += 1;
            if let Err(violation) = next.take(choice) {
                seen.go_on(&done);
                return Err(Counterexample { choices: path, violation: violation.into() });
            }
            if seen.is_new(next.digest()) {
                done.states += 1;
                done.depth = done.depth.max(path.len() as u64);
                queue.push_back((next, Root { path, weight: level.weight }));
            } else {
                done.covered += level.weight;
            }
        }
    }
    seen.go_on(&done);
    Ok(queue.into_iter().map(|(_, root)| root).collect())
}

struct Level {
    /// The state at this level. The last choice takes it instead of cloning it.
    state: Option<State>,
    left: Vec<Choice>,
    /// The fraction of the state space below each choice.
    weight: f64,
}

/// Explores every state below `root`. Returns `None` if there is no violation or the search was stopped.
pub fn search(start: &State, root: &Root, seen: &dyn VisitedStates) -> Option<Counterexample> {
    let mut state = start.clone();
    for (i, choice) in root.path.iter().enumerate() {
        if let Err(violation) = state.take(*choice) {
            return Some(Counterexample { choices: root.path[..=i].to_vec(), violation: violation.into() });
        }
    }
    let mut made = root.path.clone();
    let mut done = Progress::default();
    let mut levels = vec![level(state, root.weight, &mut done)];
    while let Some(top) = levels.last_mut() {
        let Some((choice, mut next)) = top.next() else {
            levels.pop();
            if !levels.is_empty() {
                made.pop();
            }
            continue;
        };
        let weight = top.weight;
        made.push(choice);
        done.steps += 1;
        if let Err(violation) = next.take(choice) {
            seen.go_on(&done);
            return Some(Counterexample { choices: made, violation: violation.into() });
        }
        if seen.is_new(next.digest()) {
            done.states += 1;
            done.depth = done.depth.max(made.len() as u64);
            levels.push(level(next, weight, &mut done));
        } else {
            made.pop();
            done.covered += weight;
        }
        if done.steps >= REPORT_INTERVAL && !seen.go_on(&std::mem::take(&mut done)) {
            return None;
        }
    }
    seen.go_on(&done);
    None
}

fn level(state: State, weight: f64, done: &mut Progress) -> Level {
    let mut left = state.choices();
    left.reverse();
    if left.is_empty() {
        done.ends += 1;
        done.covered += weight;
    }
    let weight = weight / left.len().max(1) as f64;
    Level { state: Some(state), left, weight }
}

impl Level {
    /// Returns the next choice and the state in which to make it.
    fn next(&mut self) -> Option<(Choice, State)> {
        let choice = self.left.pop()?;
        let state = if self.left.is_empty() { self.state.take() } else { self.state.clone() };
        Some((choice, state?))
    }
}

/// Shortens a counterexample by removing single choices for as long as the same invariant is violated. Choices that
/// become impossible are skipped.
#[must_use]
pub fn shorten(bounds: &Bounds, mutant: Option<&str>, found: Counterexample) -> Counterexample {
    let mut best = found;
    let Ok(start) = State::start(bounds, mutant, false) else { return best };
    loop {
        let before = best.choices.len();
        let mut at = before;
        while at > 0 {
            at -= 1;
            let mut fewer = best.choices.clone();
            if at >= fewer.len() {
                continue;
            }
            fewer.remove(at);
            if let Some(found) = follow(&start, &fewer)
                && found.violation.invariant == best.violation.invariant
            {
                best = found;
            }
        }
        if best.choices.len() == before {
            return best;
        }
    }
}

/// Makes these choices, skipping impossible ones, and returns the first violation.
fn follow(start: &State, choices: &[Choice]) -> Option<Counterexample> {
    let mut state = start.clone();
    let mut made = Vec::new();
    for choice in choices {
        if !state.allows(*choice) {
            continue;
        }
        made.push(*choice);
        if let Err(violation) = state.take(*choice) {
            return Some(Counterexample { choices: made, violation: violation.into() });
        }
    }
    None
}
