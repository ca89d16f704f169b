//! Collects a bounded number of facts for a run's space-time diagram and writes them as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::rc::Rc;

use super::server_state::ROLES;
use crate::base::time::Micros;
use crate::check::fact::{Fact, Kind, Origin};
use crate::check::observe::Violation;
use crate::spec::FaultSpec;

/// A fact whose text is stored as an index into the text table.
#[derive(Clone, Copy, Debug)]
struct StoredFact {
    at: Micros,
    who: Origin,
    kind: Kind,
    text: u32,
    numbers: [i64; 4],
}

#[derive(Clone, Debug)]
struct FaultSpan {
    at: Micros,
    until: Option<Micros>,
    took: bool,
    fault: FaultSpec,
}

#[derive(Clone, Debug)]
struct LocatedViolation {
    at: Micros,
    violation: Violation,
    /// The sequence number of the fact that caused the violation, counted from the start of the run.
    first: Option<u64>,
    /// The sequence number of the earlier fact that is contradicted.
    second: Option<u64>,
}

/// The data of a run's space-time diagram. If a run has too many facts, the oldest messages and disk operations are
/// dropped first.
#[derive(Clone, Debug)]
pub struct Picture {
    limit: usize,
    texts: Vec<Rc<str>>,
    numbers: BTreeMap<Rc<str>, u32>,
    /// The retained facts, with their sequence numbers in the run.
    facts: Vec<(u64, StoredFact)>,
    next_number: u64,
    left_out: u64,
    /// The time since which no fact has been dropped.
    complete_since: Micros,
    faults: Vec<FaultSpan>,
    broken: Option<LocatedViolation>,
}

/// The default maximum number of facts, which produces a file of a few megabytes.
const DEFAULT_LIMIT: usize = 200_000;

impl Default for Picture {
    fn default() -> Self {
        Self::new(DEFAULT_LIMIT)
    }
}

impl Picture {
    /// Creates a diagram that keeps at most `limit` facts. The minimum limit is 100.
    #[must_use]
    pub fn new(limit: usize) -> Self {
        Self {
            limit: limit.max(100),
            texts: Vec::new(),
            numbers: BTreeMap::new(),
            facts: Vec::new(),
            next_number: 0,
            left_out: 0,
            complete_since: 0,
            faults: Vec::new(),
            broken: None,
        }
    }

    /// Adds a fact.
    #[doc(hidden)]
    pub fn add(&mut self, fact: &Fact) {
        // A message's label is stored only with its `Sent` fact.
        let text = if matches!(fact.kind, Kind::Received | Kind::Lost) { "" } else { fact.text.as_str() };
        let text = match self.numbers.get(text) {
            Some(number) => *number,
            None => {
                let (number, text) = (self.texts.len() as u32, Rc::<str>::from(text));
                self.texts.push(text.clone());
                self.numbers.insert(text, number);
                number
            }
        };
        let stored = StoredFact { at: fact.at, who: fact.who, kind: fact.kind, text, numbers: fact.numbers };
        self.facts.push((self.next_number, stored));
        self.next_number += 1;
        if self.facts.len() > self.limit + self.limit / 4 {
            self.shrink();
        }
    }

    /// Drops the oldest facts of the lowest weight until the limit is met.
    fn shrink(&mut self) {
        for weight in 0..=2 {
            let mut excess = self.facts.len().saturating_sub(self.limit);
            if excess == 0 {
                return;
            }
            let before = self.facts.len();
            // Keep each server's last logged, durable and applied marks, so its state is known where the complete
            // record begins.
            let mut marks: BTreeMap<(u32, Kind), u64> = BTreeMap::new();
            let light = self.facts.iter().filter(|(_, f)| f.kind.weight() == weight);
            for (number, fact) in light.clone().take(excess) {
                if let (Origin::Server(n), Kind::Logged | Kind::Durable | Kind::Applied) = (fact.who, fact.kind) {
                    marks.insert((n, fact.kind), *number);
                }
            }
            let kept: BTreeSet<u64> = marks.into_values().collect();
            if let Some((_, last)) = light.take(excess).last() {
                self.complete_since = self.complete_since.max(last.at + 1);
            }
            self.facts.retain(|(number, fact)| {
                let goes = excess > 0 && fact.kind.weight() == weight;
                excess -= usize::from(goes);
                !goes || kept.contains(number)
            });
            self.left_out += (before - self.facts.len()) as u64;
        }
    }

    pub(super) fn injected(&mut self, at: Micros, fault: &FaultSpec) {
        self.faults.push(FaultSpan { at, until: None, took: false, fault: fault.clone() });
    }

    pub(super) fn ended(&mut self, at: Micros, id: u32) {
        if let Some(injected) = self.faults.iter_mut().rev().find(|s| s.fault.id == id) {
            injected.until = Some(at);
        }
    }

    pub(super) fn took(&mut self, ids: impl Iterator<Item = u32>) {
        let ids: BTreeSet<u32> = ids.collect();
        for injected in &mut self.faults {
            injected.took |= ids.contains(&injected.fault.id);
        }
    }

    pub(super) fn violated(&mut self, at: Micros, violation: &Violation) {
        let earlier = violation.earlier;
        let fits = |f: &StoredFact| {
            earlier.is_some_and(|e| {
                let server = e.node.is_none_or(|n| f.who == Origin::Server(n as u32));
                f.kind == e.kind && server && e.number.is_none_or(|n| f.numbers[0] == n)
            })
        };
        let is_checked = |f: &StoredFact| !matches!(f.kind, Kind::Sent | Kind::Lost);
        // If the violation is that something did not happen, there is no fact at this time to point to.
        let first = self.facts.last().filter(|(_, f)| f.at == at && is_checked(f)).map(|(number, _)| *number);
        let before = self.facts.iter().rev().filter(|(number, _)| first.is_none_or(|first| *number < first));
        let found = before.clone().find(|(_, f)| fits(f));
        // A new leader commits its initial history without a fact for each transaction, so point to the proposal.
        let proposed = || {
            let zxid = earlier.filter(|e| e.kind == Kind::Decided)?.number?;
            before.clone().find(|(_, f)| f.kind == Kind::Proposed && f.numbers[0] == zxid)
        };
        // State that was durable before the run first appears in the server's recovery.
        let recovered = || {
            let node = earlier.filter(|e| matches!(e.kind, Kind::Durable | Kind::Logged | Kind::EpochCurrent))?.node?;
            before.clone().find(|(_, f)| f.kind == Kind::Recovered && f.who == Origin::Server(node as u32))
        };
        let second = found.or_else(proposed).or_else(recovered).map(|(number, _)| *number);
        self.broken = Some(LocatedViolation { at, violation: violation.clone(), first, second });
    }

    /// Returns the number of retained facts.
    #[must_use]
    pub fn len(&self) -> usize {
        self.facts.len()
    }
    /// Returns whether the diagram has no facts.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.facts.is_empty()
    }
    /// Returns the number of facts dropped to stay within the limit.
    #[must_use]
    pub const fn left_out(&self) -> u64 {
        self.left_out
    }

    /// Serialises the diagram as a JSON object. `servers` is the number of lanes before the first client's lane.
    ///
    /// The keys are:
    /// - `kinds`, `roles` and `texts`: names and texts by index.
    /// - `facts`: one array per fact, with the µs since the previous fact, the lane or -1, the kind, the text, and the
    ///   numbers without trailing zeros.
    /// - `violation`: its `first` and `second` are indexes into `facts`.
    /// - `faults`, `left_out` and `complete_since`.
    #[must_use]
    pub fn json(&mut self, servers: usize) -> String {
        self.shrink();
        let mut out = String::with_capacity(self.facts.len() * 28);
        out.push_str("{\"kinds\":");
        push_json(&mut out, &Kind::NAMES[..]);
        out.push_str(",\"roles\":");
        push_json(&mut out, &ROLES);
        let mut used: BTreeMap<u32, usize> = BTreeMap::new();
        out.push_str(",\n\"facts\":[");
        let mut last = 0;
        let mut texts: Vec<&str> = Vec::new();
        for (i, (_, f)) in self.facts.iter().enumerate() {
            let text = *used.entry(f.text).or_insert_with(|| {
                texts.push(&self.texts[f.text as usize]);
                texts.len() - 1
            });
            let lane = match f.who {
                Origin::Server(n) => i64::from(n),
                Origin::Client(n) => servers as i64 + i64::from(n),
                Origin::World => -1,
            };
            let comma = if i > 0 { "," } else { "" };
            let _ = write!(out, "{comma}[{},{lane},{},{text}", f.at - last, f.kind as u8);
            last = f.at;
            let numbers = f.numbers.len() - f.numbers.iter().rev().take_while(|n| **n == 0).count();
            for number in &f.numbers[..numbers] {
                let _ = write!(out, ",{number}");
            }
            out.push(']');
        }
        out.push_str("],\n\"texts\":");
        push_json(&mut out, &texts);
        out.push_str(",\n\"faults\":[");
        for (i, s) in self.faults.iter().enumerate() {
            let comma = if i > 0 { ",\n" } else { "" };
            let until = s.until.map_or("null".to_owned(), |at| at.to_string());
            let _ = write!(out, "{comma}{{\"at\":{},\"until\":{until},\"took\":{},\"fault\":", s.at, s.took);
            push_json(&mut out, &s.fault);
            out.push('}');
        }
        out.push_str("],\n\"violation\":");
        match &self.broken {
            None => out.push_str("null"),
            Some(b) => self.push_violation(&mut out, b),
        }
        let _ = write!(out, ",\n\"left_out\":{},\"whole_since\":{}}}", self.left_out, self.complete_since);
        out
    }

    fn push_violation(&self, out: &mut String, b: &LocatedViolation) {
        let place = |number: Option<u64>| {
            let found = number.and_then(|n| self.facts.binary_search_by_key(&n, |(number, _)| *number).ok());
            found.map_or("null".to_owned(), |i| i.to_string())
        };
        let v = &b.violation;
        let (happened, known) = v.text.split_once("; but ").unwrap_or((&v.text, ""));
        let node = v.node.map_or("null".to_owned(), |n| n.to_string());
        let _ = write!(out, "{{\"invariant\":\"{}\",\"at\":{},\"node\":{node},", v.invariant, b.at);
        let _ = write!(out, "\"first\":{},\"second\":{},\"happened\":", place(b.first), place(b.second));
        push_json(out, happened);
        out.push_str(",\"known\":");
        push_json(out, known);
        out.push('}');
    }
}

fn push_json<T: serde::Serialize + ?Sized>(out: &mut String, value: &T) {
    // Serialising strings and plain structs cannot fail.
    out.push_str(&serde_json::to_string(value).unwrap_or_else(|_| "null".into()));
}
