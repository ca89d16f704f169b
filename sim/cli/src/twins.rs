//! `--zookeeper`: what runs cost their clients on Quorate, and on the simulator's model of ZooKeeper.

use quorate_sim::internal::{Comparison, Costs};
use quorate_sim::report::story::duration_text;
use serde::{Deserialize, Serialize};

/// What every report calls the reference.
pub(crate) const REFERENCE: &str = "the model of ZooKeeper";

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
    /// The runs in which Quorate's clients fared worse.
    worse_runs: u64,
    quorate: Costs,
    zookeeper: Costs,
}

fn add(sum: &mut Costs, more: &Costs) {
    for (sum, more) in [
        (&mut sum.lost_sessions, more.lost_sessions),
        (&mut sum.errors, more.errors),
        (&mut sum.lost_events, more.lost_events),
        (&mut sum.closed_connections, more.closed_connections),
        (&mut sum.leader_changes, more.leader_changes),
    ] {
        *sum = sum.saturating_add(more);
    }
    sum.longest_pause_ms = sum.longest_pause_ms.max(more.longest_pause_ms);
}

impl Totals {
    pub(crate) fn of(comparison: &Comparison) -> Self {
        let Comparison { quorate, zookeeper, findings, .. } = comparison;
        let worse_runs = u64::from(!findings.is_empty());
        Self { reference: "model".into(), runs: 1, worse_runs, quorate: quorate.clone(), zookeeper: zookeeper.clone() }
    }

    /// Adds `more` to `sum`, which is absent before the first comparison.
    pub(crate) fn join(sum: &mut Option<Self>, more: &Self) {
        let sum = sum.get_or_insert_with(|| Self { reference: more.reference.clone(), ..Self::default() });
        sum.runs = sum.runs.saturating_add(more.runs);
        sum.worse_runs = sum.worse_runs.saturating_add(more.worse_runs);
        add(&mut sum.quorate, &more.quorate);
        add(&mut sum.zookeeper, &more.zookeeper);
    }

    pub(crate) fn figures(&self) -> [Figure; 6] {
        let figure = |name, of: fn(&Costs) -> u64, format| Figure {
            name,
            values: [of(&self.quorate), of(&self.zookeeper)],
            format,
        };
        let plain: fn(u64) -> String = |count| count.to_string();
        [
            figure("lost sessions", |costs| costs.lost_sessions, plain),
            figure("closed connections", |costs| costs.closed_connections, plain),
            figure("errors", |costs| costs.errors, plain),
            figure("lost events", |costs| costs.lost_events, plain),
            figure("longest pause", |costs| costs.longest_pause_ms, duration_text),
            figure("new leaders", |costs| costs.leader_changes, plain),
        ]
    }

    fn headline(&self) -> String {
        format!("clients fare worse than on {REFERENCE} in {} of {} runs", self.worse_runs, self.runs)
    }

    /// Returns the headline and the figures as labels and texts.
    pub(crate) fn summary(&self) -> impl Iterator<Item = (&'static str, String)> {
        [("twins", self.headline())].into_iter().chain(self.rows())
    }

    fn rows(&self) -> impl Iterator<Item = (&'static str, String)> {
        self.figures().into_iter().map(|Figure { name, values: [own, other], format }| {
            (name, format!("{} on Quorate, {} on {REFERENCE}", format(own), format(other)))
        })
    }
}

/// Returns the lines that describe the comparison of one run.
pub(crate) fn lines(comparison: &Comparison) -> Vec<String> {
    let totals = Totals::of(comparison);
    let figures = totals.rows().map(|(name, text)| format!("{name}: {text}"));
    figures.chain(comparison.findings.iter().map(|finding| format!("worse: {}", finding.text))).collect()
}

/// Returns the same as an indented section of a run's story.
pub(crate) fn text(comparison: &Comparison) -> String {
    let line = |(i, line)| format!("  {:<9} {line}\n", if i == 0 { "twins" } else { "" });
    lines(comparison).iter().map(|text| quorate_sim::report::plain_text(text)).enumerate().map(line).collect()
}
