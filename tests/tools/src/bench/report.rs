//! The benchmark report: results, ratios and thresholds, formatted as a table or as JSON.

use std::fmt::Write as _;

use serde::Serialize;

use crate::bench::BenchSettings;

/// The threshold that Quorate's result must meet.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Threshold {
    /// No threshold: the result is informational.
    None,
    /// The result must not exceed this multiple of ZooKeeper's result.
    OfOther(f64),
    /// The result must not exceed this absolute value.
    AtMost(f64),
    /// The result must be below this absolute value, and below etcd's result if that was measured.
    BelowEtcdAnd(f64),
}

/// One quantity, measured for every implementation.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Row {
    name: String,
    unit: &'static str,
    /// The samples of each implementation, one per round, in the order of the settings' `sides`.
    samples: Vec<Vec<f64>>,
    floor: Threshold,
    /// The name of the baseline, if the row measures a baseline instead of the implementations.
    by: Option<&'static str>,
}

impl Row {
    /// Creates a row. Each implementation's result is the median of its samples.
    #[must_use]
    pub(crate) fn new(name: String, unit: &'static str, samples: Vec<Vec<f64>>, floor: Threshold) -> Self {
        Self { name, unit, samples, floor, by: None }
    }

    /// Appends another implementation's samples of the same quantity.
    #[must_use]
    pub(crate) fn join(mut self, other: Self) -> Self {
        self.samples.extend(other.samples);
        self
    }

    /// Creates a row for a baseline named `by`, which is neither of the implementations.
    #[must_use]
    pub(crate) fn beside(by: &'static str, name: String, unit: &'static str, samples: Vec<f64>) -> Self {
        Self { name: format!("{by}, {name}"), unit, samples: vec![samples], floor: Threshold::None, by: Some(by) }
    }
}

/// The results of a whole benchmark run.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Report {
    sides: Vec<String>,
    rounds: usize,
    seconds: u64,
    /// The result rows, in the order in which they are printed.
    pub rows: Vec<Row>,
}

#[derive(Serialize)]
struct JsonReport<'a> {
    processors: usize,
    rounds: usize,
    seconds: u64,
    value_bytes: usize,
    rows: Vec<JsonRow<'a>>,
}

#[derive(Serialize)]
struct JsonRow<'a> {
    name: &'a str,
    unit: &'a str,
    results: Vec<JsonResult<'a>>,
    /// The first implementation's result divided by the second's.
    ratio: Option<f64>,
    floor: Option<String>,
    held: Option<bool>,
}

#[derive(Serialize)]
struct JsonResult<'a> {
    side: &'a str,
    median: f64,
    rounds: &'a [f64],
}

impl Report {
    /// Creates an empty report.
    #[must_use]
    pub(crate) fn new(setting: &BenchSettings) -> Self {
        let sides = setting.sides.iter().map(ToString::to_string).collect();
        Self { sides, rounds: setting.rounds, seconds: setting.round.as_secs(), rows: Vec::new() }
    }

    /// Returns the first implementation's result divided by that of the implementation at index `other`.
    fn ratio(row: &Row, other: usize) -> Option<f64> {
        Some(median(row.samples.first()?) / median(row.samples.get(other)?))
    }

    fn result_of(&self, row: &Row, side: &str) -> Option<f64> {
        self.sides.iter().zip(&row.samples).find(|(name, _)| *name == side).map(|(_, samples)| median(samples))
    }

    /// Returns whether the row meets its threshold, or `None` if it has none or a required result was not measured.
    fn held(&self, row: &Row) -> Option<bool> {
        let ours = self.result_of(row, "quorate")?;
        match row.floor {
            Threshold::None => None,
            Threshold::OfOther(limit) => self.result_of(row, "java").map(|java| ours / java <= limit),
            Threshold::AtMost(limit) => Some(ours <= limit),
            Threshold::BelowEtcdAnd(limit) => {
                Some(ours < self.result_of(row, "etcd").map_or(limit, |etcd| etcd.min(limit)))
            }
        }
    }

    fn floor(&self, row: &Row) -> Option<String> {
        let has_etcd = self.sides.iter().any(|side| side == "etcd");
        match row.floor {
            Threshold::None => None,
            // Limits such as 1/6 have no finite decimal form, so they are rounded.
            Threshold::OfOther(limit) if has_etcd => Some(format!("at most {} of java", thousandths(limit))),
            Threshold::OfOther(limit) => Some(format!("at most {} of the other", thousandths(limit))),
            Threshold::AtMost(limit) => Some(format!("at most {} {}", thousandths(limit), row.unit)),
            Threshold::BelowEtcdAnd(limit) => {
                Some(format!("below {} {}{}", thousandths(limit), row.unit, if has_etcd { " and etcd" } else { "" }))
            }
        }
    }

    /// Returns `true` unless a row misses its threshold.
    #[must_use]
    pub(crate) fn floors_hold(&self) -> bool {
        self.rows.iter().all(|r| self.held(r) != Some(false))
    }

    /// Returns the report as a human-readable table.
    #[must_use]
    pub(crate) fn table(&self) -> String {
        let width = self.rows.iter().map(|r| r.name.chars().count()).max().unwrap_or(0);
        let mut out = format!("{:width$}  unit ", "");
        for side in &self.sides {
            let _ = write!(out, "  {side:>10}");
        }
        let others = 1..self.sides.len().max(2);
        for other in others.clone() {
            let heading = if others.len() == 1 { "ratio".to_owned() } else { format!("/ {}", self.sides[other]) };
            let _ = write!(out, "  {heading:>7}");
        }
        let _ = writeln!(out, "  threshold");
        for row in &self.rows {
            let _ = write!(out, "{:width$}  {:5}", row.name, row.unit);
            for at in 0..self.sides.len() {
                let result = row.samples.get(at).map_or_else(|| "-".to_owned(), |s| number(median(s), row.unit));
                let _ = write!(out, "  {result:>10}");
            }
            for other in others.clone() {
                let ratio = Self::ratio(row, other).filter(|ratio| ratio.is_finite());
                let _ = write!(out, "  {:>7}", ratio.map_or_else(|| "-".to_owned(), |r| format!("{r:.3}")));
            }
            let verdict = match self.held(row) {
                Some(true) => "  met",
                Some(false) => "  MISSED",
                None => "",
            };
            let line = format!("  {}{verdict}", self.floor(row).unwrap_or_default());
            let _ = writeln!(out, "{}", line.trim_end());
        }
        let _ = writeln!(
            out,
            "\nMedians of {} rounds of {} s on {} CPUs; values of {} bytes, fsync on, loopback.",
            self.rounds,
            self.seconds,
            cpu_count(),
            crate::bench::VALUE.len()
        );
        out
    }

    /// Returns the report as JSON.
    #[must_use]
    pub(crate) fn json(&self) -> String {
        let rows = self.rows.iter().map(|row| JsonRow {
            name: &row.name,
            unit: row.unit,
            results: self
                .sides
                .iter()
                .zip(&row.samples)
                .map(|(side, rounds)| JsonResult { side: row.by.unwrap_or(side), median: median(rounds), rounds })
                .collect(),
            ratio: Self::ratio(row, 1),
            floor: self.floor(row),
            held: self.held(row),
        });
        let report = JsonReport {
            processors: cpu_count(),
            rounds: self.rounds,
            seconds: self.seconds,
            value_bytes: crate::bench::VALUE.len(),
            rows: rows.collect(),
        };
        serde_json::to_string_pretty(&report).map_or_else(|e| e.to_string(), |text| text + "\n")
    }
}

pub(crate) fn cpu_count() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

pub(crate) fn median(samples: &[f64]) -> f64 {
    let mut sorted = samples.to_vec();
    sorted.sort_by(f64::total_cmp);
    match sorted.len() {
        0 => f64::NAN,
        n if n % 2 == 1 => sorted[n / 2],
        n => f64::midpoint(sorted[n / 2 - 1], sorted[n / 2]),
    }
}

/// Rounds to three decimal places.
fn thousandths(value: f64) -> f64 {
    (value * 1000.0).round() / 1000.0
}

fn number(value: f64, unit: &str) -> String {
    match value.abs() {
        v if v >= 100.0 || unit == "total" => format!("{value:.0}"),
        v if v >= 10.0 => format!("{value:.1}"),
        v if v >= 1.0 => format!("{value:.2}"),
        _ => format!("{value:.3}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(ours: f64, other: f64, floor: Threshold) -> Report {
        let samples = vec![vec![ours, 9999.0, 0.0], vec![other]];
        let rows = vec![Row::new("get".into(), "µs/op", samples, floor)];
        Report { sides: vec!["quorate".into(), "java".into()], rounds: 3, seconds: 1, rows }
    }

    #[test]
    fn thresholds_are_checked() {
        assert!(report(2.0, 10.0, Threshold::OfOther(0.2)).floors_hold());
        assert!(!report(2.1, 10.0, Threshold::OfOther(0.2)).floors_hold());
        assert!(report(20.0, 1.0, Threshold::AtMost(20.0)).floors_hold());
        assert!(!report(20.1, 1.0, Threshold::AtMost(20.0)).floors_hold());
        assert!(report(2000.0, 1.0, Threshold::None).floors_hold());
    }

    #[test]
    fn each_threshold_refers_to_its_own_implementation() {
        let held = |results: [f64; 3], floor| {
            let rows = vec![Row::new("pause".into(), "s", results.map(|result| vec![result]).into(), floor)];
            Report { sides: ["quorate", "java", "etcd"].map(Into::into).into(), rounds: 1, seconds: 1, rows }
                .floors_hold()
        };
        assert!(held([0.7, 0.1, 1.2], Threshold::BelowEtcdAnd(1.0)));
        assert!(!held([0.7, 9.0, 0.6], Threshold::BelowEtcdAnd(1.0)));
        assert!(!held([1.1, 9.0, 1.2], Threshold::BelowEtcdAnd(1.0)));
        assert!(held([1.0, 2.0, 0.1], Threshold::OfOther(0.5)));
        assert!(!held([1.0, 1.9, 9.0], Threshold::OfOther(0.5)));
    }

    #[test]
    fn table_and_json_show_a_missed_threshold() {
        let broken = report(3.0, 10.0, Threshold::OfOther(0.2));
        assert!(broken.table().contains("0.300  at most 0.2 of the other  MISSED"), "{}", broken.table());
        let json: serde_json::Value = serde_json::from_str(&broken.json()).unwrap();
        assert_eq!(json["rows"][0]["held"], false);
        assert_eq!(json["rows"][0]["results"][1]["median"], 10.0);
    }

    #[test]
    fn baseline_row_has_no_ratio() {
        let mut report = report(3.0, 10.0, Threshold::None);
        report.rows.push(Row::beside("a bare loop", "sends".into(), "µs/op", vec![4.5]));
        assert!(
            report.table().contains("a bare loop, sends  µs/op        4.50           -        -\n"),
            "{}",
            report.table()
        );
        let json: serde_json::Value = serde_json::from_str(&report.json()).unwrap();
        assert_eq!(
            (&json["rows"][1]["results"][0]["side"], &json["rows"][1]["ratio"]),
            (&"a bare loop".into(), &serde_json::Value::Null)
        );
    }

    #[test]
    fn medians() {
        assert_eq!(median(&[3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(&[4.0, 1.0, 2.0, 3.0]), 2.5);
        assert!(median(&[]).is_nan());
    }
}
