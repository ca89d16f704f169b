//! A corpus: a short list of seeds that reaches everything that a long campaign has reached.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::fmt;

use quorate_sim::check::coverage::{Reached, Tuple};
use quorate_sim::check::trigger::TriggerKind;

use crate::seed_run::RunResult;

/// A list of seeds. Its text has one seed on each line, and a `#` begins a comment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Corpus {
    /// The seeds, ascending and distinct.
    pub seeds: Vec<u64>,
    /// Says that the seeds were chosen for other runs than they give now.
    pub(crate) note: Option<String>,
}

impl Corpus {
    /// Parses the text of a corpus. `file` is used in messages.
    ///
    /// # Errors
    /// Fails at the first line that is invalid, or if there is no seed.
    pub fn parse(file: &str, text: &str) -> Result<Self, String> {
        let (mut seeds, mut note) = (BTreeSet::new(), None);
        for (line, number) in text.lines().zip(1..) {
            match line.split('#').next().unwrap_or_default().split_whitespace().collect::<Vec<_>>()[..] {
                [] => {}
                // Up to version 0.4.0, a corpus named the generator of its seeds.
                ["generator", "1" | "2" | "3"] => {
                    note = Some(format!(
                        "{file}:{number}: an earlier version chose these seeds, and they may give other runs now; \
                         --write-corpus chooses them again"
                    ));
                }
                ref words => {
                    let seed = words[0].parse::<u64>().ok().filter(|seed| words.len() == 1 && *seed < u64::MAX);
                    seeds.insert(seed.ok_or_else(|| format!("{file}:{number}: expected one decimal seed"))?);
                }
            }
        }
        if seeds.is_empty() {
            return Err(format!("{file}: there are no seeds"));
        }
        Ok(Self { seeds: seeds.into_iter().collect(), note })
    }
}

impl fmt::Display for Corpus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "# Run these seeds with `quorate sim fuzz --corpus FILE`.")?;
        self.seeds.iter().try_for_each(|seed| writeln!(f, "{seed}"))
    }
}

/// Something that a run can reach.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Goal {
    Trigger(TriggerKind, &'static str),
    Invariant(&'static str),
    Fault(&'static str),
    State(Tuple),
}

/// Collects what runs reach, and chooses a corpus from them.
#[derive(Debug, Default)]
pub struct CorpusBuilder {
    /// The number of each goal.
    goals: BTreeMap<Goal, u32>,
    /// The cost and the goals of each seed.
    runs: BTreeMap<u64, (u64, Vec<u32>)>,
}

impl CorpusBuilder {
    /// Adds a run, unless it has failed. Its states count if [`quorate_sim::Options::reach`] was set.
    pub fn add(&mut self, ran: &RunResult) {
        let Some(outcome) = ran.outcome.as_ref().filter(|_| !ran.failed()) else { return };
        let goals = ran.triggers.iter().map(|(kind, name, _)| Goal::Trigger(kind, name));
        let goals = goals.chain(ran.exercised.iter().copied().map(Goal::Invariant));
        let goals = goals.chain(outcome.effective.keys().copied().map(Goal::Fault));
        let goals = goals.chain(outcome.reached.iter().flat_map(Reached::tuples).map(Goal::State));
        // Unlike the time that a run takes, its messages are the same in every campaign.
        self.insert(outcome.seed, outcome.messages + outcome.client_messages, goals);
    }

    fn insert(&mut self, seed: u64, cost: u64, goals: impl Iterator<Item = Goal>) {
        let numbers = goals.map(|goal| {
            let next = self.goals.len() as u32;
            *self.goals.entry(goal).or_insert(next)
        });
        let numbers = numbers.collect();
        self.runs.insert(seed, (cost.max(1), numbers));
    }

    /// Chooses seeds that together reach every goal: again and again, the one with the most new goals per cost. The
    /// result does not depend on the order in which the runs were added.
    #[must_use]
    pub fn build(&self) -> Corpus {
        let mut is_open = vec![true; self.goals.len()];
        let mut queue: BinaryHeap<_> = self.runs.keys().map(|seed| (u64::MAX, Reverse(*seed))).collect();
        let mut seeds = Vec::new();
        // The worth of a seed only falls, so one whose worth is up to date at the head of the queue is the best.
        while let Some((before, Reverse(seed))) = queue.pop() {
            let (cost, goals) = &self.runs[&seed];
            let new = goals.iter().filter(|goal| is_open[**goal as usize]).count() as u64;
            let worth = (new << 32).div_ceil(*cost);
            if worth == before {
                goals.iter().for_each(|goal| is_open[*goal as usize] = false);
                seeds.push(seed);
            } else if new > 0 {
                queue.push((worth, Reverse(seed)));
            }
        }
        seeds.sort_unstable();
        Corpus { seeds, note: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cheap_seeds_are_chosen_until_everything_is_covered() {
        let mut builder = CorpusBuilder::default();
        for (seed, cost, goals) in [(1, 100, "a b c"), (2, 10, "a b"), (3, 10, "b"), (4, 20, "c"), (5, 900, "a d")] {
            builder.insert(seed, cost, goals.split(' ').map(Goal::Invariant));
        }
        let corpus = builder.build();
        assert_eq!(corpus.seeds, [2, 4, 5]);
        assert_eq!(Corpus::parse("c", &corpus.to_string()), Ok(corpus));
    }

    #[test]
    fn errors_name_the_line() {
        for (text, error) in [
            ("7 # fine\n8 9", "c:2: expected one decimal seed"),
            ("18446744073709551615", "c:1: expected one decimal seed"),
            ("# 7", "c: there are no seeds"),
        ] {
            let got = Corpus::parse("c", text).expect_err(text);
            assert!(got.starts_with(error), "{got}");
        }
    }
}
