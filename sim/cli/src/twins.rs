//! `--zookeeper`: what runs cost their clients on Quorate, and on the simulator's model of ZooKeeper.

use std::collections::BTreeSet;

use quorate_sim::report::costs::Costs;
use quorate_sim::report::story::duration_text;
use quorate_sim::twins::Comparison;
pub(crate) use quorate_sim::twins::REFERENCE;
use serde::{Deserialize, Serialize};

/// One figure on Quorate and on the reference.
pub(crate) struct Figure {
    pub(crate) name: &'static str,
    pub(crate) values: [u64; 2],
    pub(crate) format: fn(u64) -> String,
}

/// The sums of the costs of one or more runs, and their longest pause.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Totals {
    /// Always `model`.
    reference: String,
    runs: u64,
    /// The runs in which Quorate's clients fared worse, and the others in which only an exception excuses a cost.
    worse_runs: u64,
    #[serde(default)]
    excused_runs: u64,
    quorate: Costs,
    zookeeper: Costs,
    /// The faults that the model survives as Quorate does.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    unmodelled: BTreeSet<String>,
}

impl Totals {
    pub(crate) fn of(comparison: &Comparison) -> Self {
        let Comparison { quorate, zookeeper, findings, by_chance, unmodelled, .. } = comparison;
        let unmodelled = unmodelled.iter().map(|fault| (*fault).into()).collect();
        let worse_runs = u64::from(findings.iter().any(|cost| cost.exception.is_none()));
        let excused_runs = u64::from(worse_runs == 0 && findings.len() + by_chance.len() > 0);
        Self {
            reference: "model".into(),
            runs: 1,
            worse_runs,
            excused_runs,
            quorate: quorate.clone(),
            zookeeper: zookeeper.clone(),
            unmodelled,
        }
    }

    /// Adds `more` to `sum`, which is absent before the first comparison.
    pub(crate) fn join(sum: &mut Option<Self>, more: &Self) {
        let sum = sum.get_or_insert_with(|| Self { reference: more.reference.clone(), ..Self::default() });
        sum.runs = sum.runs.saturating_add(more.runs);
        sum.worse_runs = sum.worse_runs.saturating_add(more.worse_runs);
        sum.excused_runs = sum.excused_runs.saturating_add(more.excused_runs);
        sum.unmodelled.extend(more.unmodelled.iter().cloned());
        sum.quorate.add(&more.quorate);
        sum.zookeeper.add(&more.zookeeper);
    }

    /// Returns the figures that are known for both kinds of server.
    pub(crate) fn figures(&self) -> impl Iterator<Item = Figure> {
        let figure = |name, of: fn(&Costs) -> Option<u64>, format| {
            Some(Figure { name, values: [of(&self.quorate)?, of(&self.zookeeper)?], format })
        };
        let plain: fn(u64) -> String = |count| count.to_string();
        let all = [
            figure("lost writes", |costs| costs.lost_writes, plain),
            figure("lost sessions", |costs| Some(costs.lost_sessions), plain),
            figure("closed connections", |costs| Some(costs.closed_connections), plain),
            figure("errors", |costs| Some(costs.errors), plain),
            figure("lost events", |costs| Some(costs.lost_events), plain),
            figure("longest pause", |costs| Some(costs.longest_pause_ms), duration_text),
            figure("longest read pause", |costs| costs.longest_read_pause_ms, duration_text),
            figure("new leaders", |costs| Some(costs.leader_changes), plain),
        ];
        all.into_iter().flatten()
    }

    fn headline(&self) -> String {
        let Self { runs, worse_runs, excused_runs, .. } = self;
        let excused = if *excused_runs > 0 { format!(", and with an excuse in {excused_runs}") } else { String::new() };
        format!("clients fare worse than on {REFERENCE} in {worse_runs} of {runs} runs{excused}")
    }

    /// Returns the headline and the figures as labels and texts.
    pub(crate) fn summary(&self) -> impl Iterator<Item = (&'static str, String)> {
        [("twins", self.headline())].into_iter().chain(self.rows())
    }

    fn rows(&self) -> impl Iterator<Item = (&'static str, String)> {
        let figures = self.figures().map(|Figure { name, values: [own, other], format }| {
            (name, format!("{} on Quorate, {} on {REFERENCE}", format(own), format(other)))
        });
        let is_known = self.quorate.lost_writes.and(self.zookeeper.lost_writes).is_some();
        let unknown = (!is_known).then(|| ("lost writes", "not counted on both kinds of server".into()));
        unknown.into_iter().chain(figures).chain(self.caveat().map(|caveat| ("note", caveat)))
    }

    fn caveat(&self) -> Option<String> {
        let faults = self.unmodelled.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        let text =
            format!("the model does not cover {faults}: it has Quorate's protections, and ZooKeeper may lose more");
        (!faults.is_empty()).then_some(text)
    }
}

/// Returns the lines that describe the comparison of one run.
pub(crate) fn lines(comparison: &Comparison) -> Vec<String> {
    let totals = Totals::of(comparison);
    let figures = totals.rows().map(|(name, text)| format!("{name}: {text}"));
    let worse = comparison.findings.iter().chain(&comparison.by_chance).map(|cost| match cost.exception {
        Some(exception) => format!("worse, but excused by {exception}: {}", cost.text),
        None => format!("worse: {}", cost.text),
    });
    figures.chain(worse).collect()
}

/// Returns the same as an indented section of a run's story.
pub(crate) fn text(comparison: &Comparison) -> String {
    let line = |(i, line)| format!("  {:<9} {line}\n", if i == 0 { "twins" } else { "" });
    lines(comparison).iter().map(|text| quorate_sim::report::plain_text(text)).enumerate().map(line).collect()
}
