//! What the runs of a campaign reached: kinds of run, rules, knobs, exceptions, and the faults that its file lists.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::knob::Knob;
use quorate_sim::generate::Version;
use quorate_sim::internal::ByFault;
use quorate_sim::trigger::{Exception, TriggerKind, Triggers};
use serde::{Deserialize, Serialize};

use crate::seed_run::RunResult;
use crate::twins::Totals;

type Counts = BTreeMap<String, u64>;

/// The fields of a report that [`super::Summary`] lacks, because callers can write it as a literal. The default is what
/// a report without them means.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Coverage {
    pub(crate) generator: Version,
    kinds: Counts,
    rules: Counts,
    knobs: Counts,
    exceptions: Counts,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) twins: Option<Totals>,
    #[serde(rename = "twins_by_fault", skip_serializing_if = "ByFault::is_empty")]
    pub(crate) by_fault: ByFault,
    /// The entries of the file's `faults` that have had no effect in any run. `None` if that is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) idle_steps: Option<Vec<IdleStep>>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct IdleStep {
    /// The ids of the entry's repeats.
    ids: Vec<u32>,
    pub(super) text: String,
}

impl Default for Coverage {
    fn default() -> Self {
        let [kinds, rules, knobs, exceptions] = Default::default();
        Self {
            generator: Version::V1,
            kinds,
            rules,
            knobs,
            exceptions,
            twins: None,
            by_fault: ByFault::default(),
            idle_steps: None,
        }
    }
}

fn add(counts: &mut Counts, name: &str, count: u64) {
    let sum = counts.entry(name.to_owned()).or_default();
    *sum = sum.saturating_add(count);
}

impl Coverage {
    /// Lists every rule, knob and exception with a count of 0. `entries` are those of the file's `faults`.
    pub(crate) fn new(generator: Version, entries: Vec<(Vec<u32>, String)>) -> Self {
        let idle: Vec<_> = entries.into_iter().map(|(ids, text)| IdleStep { ids, text }).collect();
        let idle_steps = (!idle.is_empty()).then_some(idle);
        let rules = quorate_sim::protocol_rules().map(|rule| (rule.name.into(), 0)).collect();
        let knobs = Knob::ALL.iter().map(|knob| (knob.name().into(), 0)).collect();
        let exceptions = Exception::ALL.iter().map(|exception| (exception.name().into(), 0)).collect();
        Self {
            generator,
            kinds: Counts::new(),
            rules,
            knobs,
            exceptions,
            twins: None,
            by_fault: ByFault::default(),
            idle_steps,
        }
    }

    pub(crate) fn add(&mut self, ran: &RunResult, triggers: &Triggers) {
        if let Some((idle, outcome)) = self.idle_steps.as_mut().zip(ran.outcome.as_ref()) {
            idle.retain(|step| !step.ids.iter().any(|id| outcome.took.contains(id)));
        }
        add(&mut self.kinds, ran.spec.kind().name(), 1);
        for (kind, name, count) in triggers.iter() {
            match kind {
                TriggerKind::Rule => add(&mut self.rules, name, count),
                TriggerKind::Knob => add(&mut self.knobs, name, count),
                TriggerKind::Exception => add(&mut self.exceptions, name, count),
                _ => {}
            }
        }
    }

    pub(crate) fn join(&mut self, other: &Self) {
        let mine = [&mut self.kinds, &mut self.rules, &mut self.knobs, &mut self.exceptions];
        for (mine, theirs) in mine.into_iter().zip([&other.kinds, &other.rules, &other.knobs, &other.exceptions]) {
            theirs.iter().for_each(|(name, count)| add(mine, name, *count));
        }
        self.by_fault.join(&other.by_fault);
        other.twins.iter().for_each(|twins| Totals::join(&mut self.twins, twins));
        self.idle_steps = self.idle_steps.take().zip(other.idle_steps.as_ref()).map(|(mine, theirs)| {
            let theirs: BTreeSet<_> = theirs.iter().map(|step| &step.ids).collect();
            mine.into_iter().filter(|step| theirs.contains(&step.ids)).collect()
        });
    }

    /// Returns the figures as labels and texts.
    pub(crate) fn rows(&self) -> Vec<(&'static str, String)> {
        let kinds: Vec<String> = self.kinds.iter().map(|(kind, runs)| format!("{runs} {kind}")).collect();
        let mut rows = vec![("kinds of run", kinds.join(", "))];
        for (label, counts) in [("rules", &self.rules), ("knobs", &self.knobs), ("exceptions", &self.exceptions)] {
            let never: Vec<&str> = counts.iter().filter(|(_, count)| **count == 0).map(|(name, _)| &**name).collect();
            let list = if never.is_empty() { String::new() } else { format!("; never: {}", never.join(", ")) };
            let text = format!("{} of {} triggered{list}", counts.len() - never.len(), counts.len());
            rows.extend((!counts.is_empty()).then_some((label, text)));
        }
        rows.retain(|(_, text)| !text.is_empty());
        rows
    }
}

/// Names a key of [`super::Summary::faults`]. Two variants of a fault are counted separately, so they get their key too.
pub(crate) fn fault_label(kind: &str) -> String {
    let variant = match kind {
        "torn-write" => " (torn)",
        "stop" => " (if_running)",
        _ => "",
    };
    format!("{}{variant}", quorate_sim::internal::fault_name(kind))
}
