//! Formats the results of `cargo tools-planted mutants` as text, JSON or a Markdown table.

use std::path::PathBuf;

use quorate_sim_cli::seed_run::RunResult;
use serde::{Deserialize, Serialize};

use super::{Cost, SearchResult};
use crate::catalogue::{self, Applies, Row};

/// The accepted probability that a bug which is still present passes all the seeds run to confirm its fix.
const MISS_PROBABILITY: f64 = 0.01;

/// The result of the search for one planted bug. The field names are those of the JSON rows.
#[derive(Clone, PartialEq, Default, Debug, Serialize, Deserialize)]
pub(super) struct Kill {
    /// The invariant that the first failing seed violated.
    invariant: Option<String>,
    /// The first failing seed.
    seed: Option<u64>,
    /// The virtual time of the violation within that run, in ms.
    #[serde(skip_serializing_if = "Option::is_none")]
    at_ms: Option<i64>,
    /// The description of the violation.
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
    /// The CPU seconds until the first detection, or of the whole search if the bug went undetected.
    cpu_s: f64,
    /// The number of seeds up to and including the first failing one, or of the whole search if none failed.
    runs: u64,
    /// The simulated time of the seeds counted in `runs`, in ms.
    virtual_ms: u64,
    /// The number of seeds over which the failure rate was measured.
    trials: u64,
    /// The number of sampled seeds that failed.
    failures: u64,
    /// All invariants that the sampled seeds violated.
    invariants: Vec<String>,
    /// Whether the scenario file of the first failing seed reproduces the failure.
    replays: bool,
    /// The path of that scenario file, if `--out` was given.
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<PathBuf>,
}

impl Kill {
    /// Creates the result of a search that did not detect the bug.
    pub(super) fn survived(found: &SearchResult) -> Self {
        let Cost { runs, cpu, virtual_ms } = found.total;
        Self { cpu_s: cpu.as_secs_f64(), runs, virtual_ms, trials: runs, ..Self::default() }
    }
    /// Creates a partial result from the first failing run, before the failure rate is known.
    pub(super) fn first(ran: &RunResult, cost: &Cost) -> Self {
        let violation = ran.violation.as_ref();
        Self {
            invariant: violation.map(|v| v.invariant.to_owned()),
            seed: Some(ran.seed),
            at_ms: violation.map(|v| v.at_ms),
            text: violation.map(|v| v.text.clone()),
            cpu_s: cost.cpu.as_secs_f64(),
            runs: cost.runs,
            virtual_ms: cost.virtual_ms,
            ..Self::default()
        }
    }
    /// Creates the result of a finished search whose first failing run is `ran`.
    pub(super) fn new(
        found: &SearchResult,
        ran: &RunResult,
        cost: &Cost,
        replays: bool,
        file: Option<PathBuf>,
    ) -> Self {
        Self {
            trials: found.total.runs,
            failures: found.failures,
            invariants: found.invariants.iter().map(|i| (*i).to_owned()).collect(),
            replays,
            file,
            ..Self::first(ran, cost)
        }
    }
    fn rate(&self) -> f64 {
        self.failures as f64 / self.trials.max(1) as f64
    }
}

/// Returns the number of passing seeds needed to confirm a fix: the smallest n with (1 - rate)^n below 1 %.
fn seeds_to_confirm_fix(rate: f64) -> Option<u64> {
    match rate {
        r if r <= 0.0 => None,
        r if r >= 1.0 => Some(1),
        r => Some((MISS_PROBABILITY.ln() / (1.0 - r).ln()).ceil() as u64),
    }
}

/// A catalogue row and the result of the search for its bug.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    row: &'static Row,
    kill: Option<Kill>,
}

#[derive(Serialize)]
struct EntryJson<'a> {
    id: &'a str,
    source: &'a str,
    mutation: &'a str,
    applies: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
    violates: &'a [String],
    killed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    expected: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rate: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    green_seeds: Option<u64>,
    /// The search result, with default values if no seed was tried.
    #[serde(flatten)]
    kill: Kill,
}

/// Returns the JSON value of `applies` and, if the bug is not planted, the reason.
fn applies(applies: &Applies) -> (&'static str, Option<&str>) {
    match applies {
        Applies::AsIs => ("as is", None),
        Applies::Variant => ("variant", None),
        Applies::Absent(reason) => ("absent", Some(reason)),
    }
}

fn minutes(ms: u64) -> String {
    format!("{:.1}", ms as f64 / 60_000.0)
}

impl Entry {
    /// Creates an entry. `kill` is `None` if no seed was tried.
    pub(super) const fn new(row: &'static Row, kill: Option<Kill>) -> Self {
        Self { row, kill }
    }
    /// Returns whether a seed detected the bug.
    pub(super) fn killed(&self) -> bool {
        self.kill.as_ref().is_some_and(|k| k.seed.is_some())
    }
    /// Returns whether seeds were tried and none detected the bug.
    pub(super) fn survived(&self) -> bool {
        self.kill.is_some() && !self.killed()
    }
    /// Returns whether the bug is planted but was skipped, because a scenario file covers it instead.
    pub(super) fn is_left_out(&self) -> bool {
        self.kill.is_none() && self.row.is_planted()
    }
    /// Returns whether the first violated invariant is one that the catalogue expects, or `None` if no seed failed.
    fn expected(&self) -> Option<bool> {
        let invariant = self.kill.as_ref()?.invariant.as_deref()?;
        Some(self.row.expects(invariant))
    }

    /// Returns whether any sampled seed violated an invariant that the catalogue expects.
    fn named(&self) -> bool {
        self.kill.as_ref().is_some_and(|k| k.invariants.iter().any(|i| self.row.expects(i)))
    }

    /// Parses a JSON row. Returns `None` unless its `id` and `applies` match a planted bug in the catalogue.
    ///
    /// The description is not compared, because its wording differs between versions.
    pub(super) fn parse(line: &str) -> Option<Self> {
        let value: serde_json::Value = serde_json::from_str(line).ok()?;
        let row = catalogue::rows().find(|row| row.is_planted() && value["id"] == row.id)?;
        let same = value["applies"] == applies(&row.applies).0;
        same.then(|| Some(Self::new(row, Some(serde_json::from_value(value).ok()?)))).flatten()
    }

    /// Returns the id of the planted bug.
    pub(super) fn id(&self) -> &'static str {
        &self.row.id
    }

    /// Returns the entry as one line of JSON, including the newline.
    pub(super) fn json(&self) -> String {
        let (applies, reason) = applies(&self.row.applies);
        let rate = self.kill.as_ref().map(Kill::rate);
        let line = EntryJson {
            id: &self.row.id,
            source: &self.row.source,
            mutation: &self.row.mutation,
            applies,
            reason,
            violates: &self.row.violates,
            killed: self.killed(),
            expected: self.expected(),
            rate,
            green_seeds: rate.and_then(seeds_to_confirm_fix),
            kill: self.kill.clone().unwrap_or_default(),
        };
        let mut text = serde_json::to_string(&line).unwrap_or_default();
        text.push('\n');
        text
    }

    /// Returns the whole entry as human-readable text.
    pub(super) fn words(&self) -> String {
        self.planted() + &self.killed_by() + &self.rate()
    }

    /// Returns two lines that identify and describe the bug.
    pub(super) fn planted(&self) -> String {
        let Row { id, source, mutation, .. } = self.row;
        format!("{id}  {source}, {}\n     {mutation}\n", applies(&self.row.applies).0)
    }

    /// Returns a line about the first failing seed, or an empty string if no seed failed.
    pub(super) fn killed_by(&self) -> String {
        let Some((kill, invariant, seed)) = self.first() else { return String::new() };
        let note = if self.expected() == Some(true) { "" } else { " (not an expected invariant)" };
        let (cpu_s, simulated) = (kill.cpu_s, minutes(kill.virtual_ms));
        format!("     killed by {invariant}{note} after {cpu_s:.2} CPU s, {simulated} simulated min: seed {seed}\n")
    }

    /// Returns a line with the failure rate, or with the reason why there is none.
    pub(super) fn rate(&self) -> String {
        let Some(kill) = &self.kill else {
            let (file, reason) = (self.row.rare.as_ref(), applies(&self.row.applies).1.unwrap_or_default());
            let left_out = |file| {
                format!("skipped: seeds rarely detect it, but scenarios/{file} does (use --ids {} to try)", self.row.id)
            };
            return format!("     {}\n", file.map_or_else(|| reason.into(), left_out));
        };
        let Kill { failures, trials, runs, cpu_s, .. } = kill;
        if !self.killed() {
            return format!("     ALIVE: not detected after {runs} seeds, {cpu_s:.1} CPU s\n");
        }
        let green = seeds_to_confirm_fix(kill.rate()).unwrap_or_default();
        let again = if kill.replays { "" } else { "; its scenario file DOES NOT REPRODUCE the failure" };
        format!("     {failures} of {trials} seeds fail; passing seeds needed to confirm a fix: {green}{again}\n")
    }

    fn first(&self) -> Option<(&Kill, &str, u64)> {
        let kill = self.kill.as_ref()?;
        Some((kill, kill.invariant.as_deref()?, kill.seed?))
    }

    fn markdown(&self) -> String {
        let (word, reason) = applies(&self.row.applies);
        let Row { id, source, mutation, violates, .. } = self.row;
        let head = format!("| {id} | {source} | {mutation} | {word} | {} |", violates.join(" "));
        let Some(kill) = &self.kill else {
            let file = self
                .row
                .rare
                .as_ref()
                .map(|file| format!("[scenario file](../scenarios/{file}); seeds rarely detect it"));
            return format!("{head} {} | | | | | | |\n", file.as_deref().or(reason).unwrap_or_default());
        };
        let Some((_, invariant, seed)) = self.first() else {
            return format!(
                "{head} **alive** | | {:.1} | {} | 0 of {} | | |\n",
                kill.cpu_s,
                minutes(kill.virtual_ms),
                kill.trials
            );
        };
        let others: Vec<&str> = kill.invariants.iter().map(String::as_str).filter(|i| *i != invariant).collect();
        let note = if self.expected() == Some(true) { "" } else { " (unexpected)" };
        format!(
            "{head} {invariant}{note} | {seed} | {:.2} | {} | {} of {} | {} | {} |\n",
            kill.cpu_s,
            minutes(kill.virtual_ms),
            kill.failures,
            kill.trials,
            seeds_to_confirm_fix(kill.rate()).unwrap_or_default(),
            others.join(" "),
        )
    }
}

/// Returns the median, or 0 if there are no values.
fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    let half = values.len() / 2;
    match values.len() {
        0 => 0.0,
        n if n % 2 == 1 => values[half],
        _ => f64::midpoint(values[half - 1], values[half]),
    }
}

/// Returns a one-line summary: how many bugs were detected, how long that took, and which do not apply.
pub(super) fn totals(entries: &[Entry]) -> String {
    let planted: Vec<&Entry> = entries.iter().filter(|e| e.kill.is_some()).collect();
    let killed: Vec<&Kill> = planted.iter().filter(|e| e.killed()).filter_map(|e| e.kill.as_ref()).collect();
    let seconds: Vec<f64> = killed.iter().map(|k| k.cpu_s).collect();
    let simulated: Vec<f64> = killed.iter().map(|k| k.virtual_ms as f64 / 60_000.0).collect();
    let most = seconds.iter().copied().fold(0.0, f64::max);
    let count = |what: &str| entries.iter().filter(|e| applies(&e.row.applies).0 == what).count();
    let alive: Vec<&str> = planted.iter().filter(|e| e.survived()).map(|e| e.id()).collect();
    let left_out: Vec<&str> = entries.iter().filter(|e| e.is_left_out()).map(Entry::id).collect();
    let named = planted.iter().filter(|e| e.named()).count();
    let at_once = planted.iter().filter(|e| e.expected() == Some(true)).count();
    let otherwise: Vec<&str> = planted.iter().filter(|e| e.killed() && !e.named()).map(|e| e.id()).collect();
    let mut out = format!(
        "{} of {} killed, {named} of them by an expected invariant ({at_once} by the first failing seed), median \
         {:.2} CPU s and {:.1} simulated min to the first kill, at most {most:.1} CPU s; {} as is, {} variants, {} \
         absent",
        killed.len(),
        planted.len(),
        median(seconds),
        median(simulated),
        count("as is"),
        count("variant"),
        count("absent"),
    );
    for (what, ids) in
        [("killed only by unexpected invariants", otherwise), ("alive", alive), ("covered by scenario files", left_out)]
    {
        if !ids.is_empty() {
            out.push_str(&format!("; {what}: {}", ids.join(" ")));
        }
    }
    out
}

/// Returns the Markdown page with the full table. `command` is the command line that generated it.
pub(super) fn markdown(entries: &[Entry], command: &str) -> String {
    let mut out = format!(
        "# Planted bugs\n\n\
         Generated by `{command}`; do not edit.\n\n\
         Each catalogue bug that can exist in this design is planted behind a switch. The fuzzer runs seeds \
         without knowing which bug is enabled. A bug is killed (detected) by the first seed that \
         fails with it and does not fail without it. CPU seconds and simulated minutes are counted up to that seed. \
         \"Failing seeds\" is measured over a sample. \"Seeds to confirm a fix\" is the number of seeds that a bug \
         with this failure rate would pass with a probability of 1 %. Any violation ends a run, so the first one may \
         not be among the expected invariants; it is then marked as unexpected. The self-checks and the protocol \
         monitor (P1 to P7) are expected for every bug.\n\n\
         {}.\n\n\
         | id | origin | planted bug, or the original mistake | applies | expected invariants | killed by, or why \
         not tested | seed | CPU s | simulated min | failing seeds | seeds to confirm a fix | also violated |\n\
         |---|---|---|---|---|---|---|---|---|---|---|---|\n",
        totals(entries)
    );
    entries.iter().for_each(|e| out.push_str(&e.markdown()));
    out
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use super::*;

    static PLANTED: LazyLock<Row> = LazyLock::new(|| Row {
        id: "K01".into(),
        source: "textbook".into(),
        mutation: "ACK before fsync".into(),
        violates: vec!["Z13".into()],
        ..Row::default()
    });
    static ABSENT: LazyLock<Row> =
        LazyLock::new(|| Row { id: "B40".into(), applies: Applies::Absent("no threads".into()), ..PLANTED.clone() });

    fn killed(invariant: &'static str, cpu_s: f64) -> Entry {
        let kill = Kill {
            invariant: Some(invariant.into()),
            seed: Some(7),
            cpu_s,
            runs: 8,
            virtual_ms: 90_000,
            trials: 200,
            failures: 20,
            invariants: vec![invariant.into()],
            replays: true,
            ..Kill::default()
        };
        Entry::new(&PLANTED, Some(kill))
    }

    fn alive() -> Entry {
        Entry::new(&PLANTED, Some(Kill { runs: 300, trials: 300, cpu_s: 600.0, ..Kill::default() }))
    }

    #[test]
    fn green_seeds_for_a_rate() {
        // 0.99^458 = 0.01003, 0.99^459 = 0.0099.
        assert_eq!(seeds_to_confirm_fix(0.01), Some(459));
        assert_eq!(seeds_to_confirm_fix(0.5), Some(7));
        assert_eq!((seeds_to_confirm_fix(1.0), seeds_to_confirm_fix(0.0)), (Some(1), None));
    }

    #[test]
    fn json_row_has_the_documented_fields() {
        let row: serde_json::Value = serde_json::from_str(&killed("Z13", 0.5).json()).expect("JSON");
        let expected = [("id", "K01"), ("applies", "as is"), ("invariant", "Z13")];
        assert!(expected.iter().all(|(key, value)| row[*key] == *value), "{row}");
        assert_eq!((&row["killed"], &row["expected"]), (&true.into(), &true.into()));
        assert_eq!((&row["seed"], &row["cpu_s"], &row["rate"]), (&7.into(), &0.5.into(), &0.1.into()));
        assert_eq!(row["green_seeds"], 44);
        let row: serde_json::Value = serde_json::from_str(&Entry::new(&ABSENT, None).json()).expect("JSON");
        assert_eq!((&row["applies"], &row["reason"]), (&"absent".into(), &"no threads".into()));
        assert_eq!((&row["killed"], row.get("seed")), (&false.into(), Some(&serde_json::Value::Null)));
        let row: serde_json::Value = serde_json::from_str(&alive().json()).expect("JSON");
        assert_eq!((&row["killed"], &row["runs"], row.get("green_seeds")), (&false.into(), &300.into(), None));
    }

    #[test]
    fn json_row_is_parsed_back() {
        let row = catalogue::rows().find(|r| r.is_planted()).expect("the catalogue has a planted bug");
        let entry = Entry::new(row, killed("Z13", 0.5).kill);
        let again = Entry::parse(&entry.json()).expect("the entry's own JSON parses");
        assert_eq!((again.id(), again.json()), (&*row.id, entry.json()));
        // Rows saved by a version that words the description differently are still accepted.
        assert!(Entry::parse(&entry.json().replace(&row.mutation, "something else")).is_some());
        assert!(Entry::parse(&Entry::new(&ABSENT, None).json()).is_none() && Entry::parse("{").is_none());
    }

    #[test]
    fn unexpected_invariant_is_marked() {
        assert!(killed("Z5", 1.0).words().contains("killed by Z5 (not an expected invariant) after"));
        assert!(killed("Z5", 1.0).markdown().contains("| Z13 | Z5 (unexpected) | 7 |"));
        assert!(killed("Z13", 1.0).markdown().contains("| Z13 | Z13 | 7 |"));
    }

    #[test]
    fn text_describes_the_bug_and_its_result() {
        let words = killed("Z13", 1.0).words();
        let lines: Vec<&str> = words.lines().collect();
        assert_eq!(lines[..2], ["K01  textbook, as is", "     ACK before fsync"]);
        assert_eq!(lines[2], "     killed by Z13 after 1.00 CPU s, 1.5 simulated min: seed 7");
        assert_eq!(lines[3..], ["     20 of 200 seeds fail; passing seeds needed to confirm a fix: 44"]);
        assert!(alive().words().ends_with("ACK before fsync\n     ALIVE: not detected after 300 seeds, 600.0 CPU s\n"));
        assert!(Entry::new(&ABSENT, None).words().ends_with("\n     no threads\n"));
    }

    #[test]
    fn skipped_bug_names_its_scenario_file() {
        let row = catalogue::rows().find(|r| r.rare.is_some()).expect("the catalogue has a rarely detected bug");
        let (entry, file) = (Entry::new(row, None), row.rare.as_ref().expect("the row has a scenario file"));
        let line =
            format!("     skipped: seeds rarely detect it, but scenarios/{file} does (use --ids {} to try)", row.id);
        assert_eq!(entry.words().lines().last(), Some(line.as_str()));
        assert!(entry.markdown().contains(&format!("[scenario file](../scenarios/{file})")));
        assert!(totals(&[entry]).ends_with(&format!("0 absent; covered by scenario files: {}", row.id)));
    }

    #[test]
    fn totals_line_counts_the_results() {
        let entries = [killed("Z13", 1.0), killed("Z13", 4.0), alive(), Entry::new(&ABSENT, None)];
        let line = totals(&entries);
        assert!(line.starts_with("2 of 3 killed, 2 of them by an expected invariant (2 by the first"), "{line}");
        assert!(line.contains("failing seed), median 2.50 CPU s and 1.5 simulated min"), "{line}");
        assert!(line.contains("at most 4.0 CPU s; 3 as is, 0 variants, 1 absent; alive: K01"), "{line}");
        assert!(totals(&[]).starts_with("0 of 0 killed, 0 of them"));
        // In one entry a later seed violates the expected invariant; in another no seed does.
        let mut late = killed("Z5", 1.0);
        late.kill.iter_mut().for_each(|k| k.invariants.push("Z13".into()));
        let line = totals(&[late, killed("Z5", 1.0), killed("Z13", 1.0)]);
        assert!(line.starts_with("3 of 3 killed, 2 of them by an expected invariant (1 by"), "{line}");
        assert!(line.ends_with("0 absent; killed only by unexpected invariants: K01"), "{line}");
    }

    #[test]
    fn table_has_one_row_per_entry_and_equal_column_counts() {
        let entries = [killed("Z13", 1.0), alive(), Entry::new(&ABSENT, None)];
        let text = markdown(&entries, "cargo tools-planted mutants");
        assert!(text.contains("Generated by `cargo tools-planted mutants`;"), "{text}");
        let rows: Vec<&str> = text.lines().filter(|l| l.starts_with('|')).collect();
        assert_eq!(rows.len(), 2 + entries.len());
        assert!(rows.iter().all(|r| r.matches('|').count() == 13), "{text}");
    }
}
