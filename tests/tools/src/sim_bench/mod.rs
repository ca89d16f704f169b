//! `cargo tools sim-bench`: measures the simulator's speed and scalability.
//!
//! All runs have their checks enabled and use one thread, whose CPU time is reported. Each measurement is a function
//! that returns rows and is listed in `MEASUREMENTS`.

mod history;
mod measure;

use std::fmt::Write as _;

use clap::Args;
use quorate_support::exit::SimExit;
use quorate_support::output::print;
use serde::Serialize;

/// The arguments of `cargo tools sim-bench`.
#[derive(Debug, Args)]
pub struct SimBench {
    /// Run only these measurements (comma-separated): `servers`, `start`, `ratio`, `idle`, `rate`, `observers`,
    /// `history`, `scale`
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    pub only: Vec<String>,
    /// Number of voters in the `scale` measurement
    #[arg(long, value_name = "N", default_value_t = 1001, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub voters: u32,
    /// Number of servers in the `servers` measurement; five are voters and the rest are observers
    #[arg(long, value_name = "N", default_value_t = 5000, value_parser = clap::value_parser!(u32).range(6..=50_000))]
    pub servers: u32,
    /// Print the result as a JSON object
    #[arg(long)]
    pub json: bool,
    /// Exit with 1 if a threshold is missed; they are goals for a build with profile-guided optimisation
    #[arg(long)]
    pub check: bool,
}

type Measurement = fn(&SimBench) -> Result<Vec<Row>, String>;

/// The measurements by name. Memory is measured first, while the process is still small.
const MEASUREMENTS: &[(&str, Measurement)] = &[
    ("servers", measure::servers),
    ("start", measure::start),
    ("ratio", measure::ratio),
    ("idle", measure::idle),
    ("rate", measure::rate),
    ("observers", measure::observers),
    ("history", measure::history),
    ("scale", measure::scale),
];

/// The threshold that a measured value must meet.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum Threshold {
    AtLeast(f64),
    AtMost(f64),
}

/// One measured quantity.
#[derive(Clone, PartialEq, Debug, Serialize)]
struct Row {
    name: String,
    value: f64,
    unit: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    floor: Option<Threshold>,
    #[serde(skip_serializing_if = "Option::is_none")]
    held: Option<bool>,
}

impl Row {
    fn new(name: impl Into<String>, value: f64, unit: &'static str) -> Self {
        Self { name: name.into(), value, unit, floor: None, held: None }
    }
    fn floor(mut self, floor: Threshold) -> Self {
        self.floor = Some(floor);
        self.held = Some(match floor {
            Threshold::AtLeast(least) => self.value >= least,
            Threshold::AtMost(most) => self.value <= most,
        });
        self
    }
}

fn table(rows: &[Row]) -> String {
    let width = rows.iter().map(|r| r.name.len()).max().unwrap_or(0);
    let mut out = String::new();
    for row in rows {
        let _ = write!(out, "{:width$}  {:>12}  {:9}", row.name, number(row.value), row.unit);
        let floor = match row.floor {
            Some(Threshold::AtLeast(n)) => format!("  at least {}", number(n)),
            Some(Threshold::AtMost(n)) => format!("  at most {}", number(n)),
            None => String::new(),
        };
        let verdict = match row.held {
            Some(true) => "  met",
            Some(false) => "  MISSED",
            None => "",
        };
        out.truncate(out.trim_end().len());
        let _ = writeln!(out, "{floor}{verdict}");
    }
    out
}

fn number(value: f64) -> String {
    if value.abs() >= 100.0 { format!("{value:.0}") } else { format!("{value:.2}") }
}

/// Runs `cargo tools sim-bench`.
pub(crate) fn run(options: &SimBench) -> SimExit {
    let known = |name: &String| MEASUREMENTS.iter().any(|(known, _)| known == name);
    if let Some(name) = options.only.iter().find(|name| !known(name)) {
        let names: Vec<&str> = MEASUREMENTS.iter().map(|(name, _)| *name).collect();
        eprintln!("error: unknown measurement {name:?}; valid names: {}", names.join(" "));
        return SimExit::Usage;
    }
    let mut rows = Vec::new();
    for (name, measure) in MEASUREMENTS {
        if !options.only.is_empty() && !options.only.iter().any(|only| only == name) {
            continue;
        }
        match measure(options) {
            Ok(more) => rows.extend(more),
            Err(why) => {
                eprintln!("error: {why}");
                return SimExit::Violation;
            }
        }
    }
    if options.json {
        let text = serde_json::to_string_pretty(&serde_json::json!({ "rows": rows }));
        print(&text.map_or_else(|e| e.to_string(), |text| text + "\n"));
    } else {
        print(&table(&rows));
    }
    let broken = rows.iter().any(|row| row.held == Some(false));
    if options.check && broken { SimExit::Violation } else { SimExit::Clean }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thresholds_are_checked_and_shown() {
        let row = |value, floor| Row::new("x", value, "s").floor(floor);
        assert_eq!(row(2.0, Threshold::AtLeast(2.0)).held, Some(true));
        assert_eq!(row(1.9, Threshold::AtLeast(2.0)).held, Some(false));
        assert_eq!(row(2.1, Threshold::AtMost(2.0)).held, Some(false));
        let text = table(&[row(181.0, Threshold::AtMost(180.0)), Row::new("longer", 0.5, "s")]);
        assert_eq!(text, "x                181  s  at most 180  MISSED\nlonger          0.50  s\n");
    }

    #[test]
    fn a_small_ensemble_is_measured() {
        let many = measure::servers(&SimBench { only: Vec::new(), voters: 3, servers: 300, json: false, check: false });
        assert!(many.unwrap()[0].name.starts_with("300 servers"), "server ids above 255 must work");
        // With 31 voters the configuration text is large enough to be shared between election notifications.
        let options = SimBench { only: Vec::new(), voters: 31, servers: 50, json: false, check: false };
        let rows = measure::scale(&options).unwrap();
        assert!(rows[0].name.starts_with("31 voters"), "{rows:?}");
        assert!(rows.iter().all(|r| r.value > 0.0 && r.held != Some(false)), "{rows:?}");
    }
}
