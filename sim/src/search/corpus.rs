//! A corpus: a short list of seeds that reaches everything that a long campaign has reached.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::fmt;

use crate::check::coverage::{Reached, Tuple};
use crate::check::observe::Outcome;
use crate::check::trigger::{TriggerKind, Triggers};
use crate::spec::generate::Version;

/// A list of seeds of one generator.
///
/// Its text has the line `generator N`, and one seed on each other line. A `#` begins a comment.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Corpus {
    /// The generator that the seeds are for.
    pub version: Version,
    /// The seeds, ascending and distinct.
    pub seeds: Vec<u64>,
    /// Says so if the seeds were chosen with an older generator.
    pub note: Option<String>,
}

impl Corpus {
    /// Parses the text of a corpus. `file` is used in error messages.
    ///
    /// # Errors
    /// Fails at the first line that is invalid, or if there is no generator or no seed.
    pub fn parse(file: &str, text: &str) -> Result<Self, String> {
        let (mut version, mut seeds) = (None, BTreeSet::new());
        for (line, number) in text.lines().zip(1..) {
            let invalid = |what: String| format!("{file}:{number}: {what}");
            match line.split('#').next().unwrap_or_default().split_whitespace().collect::<Vec<_>>()[..] {
                [] => {}
                ["generator", _] if version.is_some() => return Err(invalid("the generator is named twice".into())),
                ["generator", name] => version = Some(name.parse().map_err(invalid)?),
                ref words => {
                    let seed = words[0].parse::<u64>().ok().filter(|seed| words.len() == 1 && *seed < u64::MAX);
                    seeds.insert(seed.ok_or_else(|| invalid("expected one decimal seed, or `generator N`".into()))?);
                }
            }
        }
        let missing = || format!("{file}: the generator is not named; add a line such as `generator 3`");
        let version = version.ok_or_else(missing)?;
        if seeds.is_empty() {
            return Err(format!("{file}: there are no seeds"));
        }
        Ok(Self { version, seeds: seeds.into_iter().collect(), note: None })
    }
}

impl fmt::Display for Corpus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "# Run these seeds with `quorate sim fuzz --corpus FILE`.\ngenerator {}", self.version)?;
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
    /// Adds a run, with the invariants that it has exercised. Its states count if [`crate::Options::reach`] was set.
    pub fn add(&mut self, outcome: &Outcome, triggers: &Triggers, invariants: &[&'static str]) {
        let goals = triggers.iter().map(|(kind, name, _)| Goal::Trigger(kind, name));
        let goals = goals.chain(invariants.iter().copied().map(Goal::Invariant));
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

    /// Chooses the corpus.
    #[must_use]
    pub fn corpus(&self) -> Corpus {
        self.build(Version::V3)
    }

    /// Chooses seeds that together reach every goal: again and again, the one with the most new goals per cost. The
    /// result does not depend on the order in which the runs were added.
    #[must_use]
    pub fn build(&self, version: Version) -> Corpus {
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
        Corpus { version, seeds, note: None }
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
        let corpus = builder.build(Version::V3);
        assert_eq!(corpus.seeds, [2, 4, 5]);
        assert_eq!(Corpus::parse("c", &corpus.to_string()), Ok(corpus));
    }

    #[test]
    fn errors_name_the_line() {
        for (text, error) in [
            ("generator 4\n7", "c:1: unknown generator 4"),
            ("generator 2\n7 # fine\n8 9", "c:3: expected one decimal seed"),
            ("generator 2\n18446744073709551615", "c:2: expected one decimal seed"),
            ("generator 1\ngenerator 2", "c:2: the generator is named twice"),
            ("7", "c: the generator is not named"),
            ("generator 2\n# 7", "c: there are no seeds"),
        ] {
            let got = Corpus::parse("c", text).expect_err(text);
            assert!(got.starts_with(error), "{got}");
        }
    }
}
