//! Reads the stored report of a campaign, which is merged or resumed.

use std::path::Path;

use quorate_sim::scenario::Problem;
use quorate_support::input::{self, Limit};
use serde_json::Value;

use super::{SCHEMA, Settings, Summary};

/// Reads a report. A file holds either the summary alone or the output of `fuzz --json`, which ends with the summary.
pub(crate) fn read(file: &Path) -> Result<Summary, String> {
    let name = file.display().to_string();
    parse(&name, &input::read_text(file, Limit::REPORT).map_err(|e| format!("{name}: {e}"))?)
}

/// Returns the offset of the last JSON value, or of the last line if `text` also contains something other than JSON.
fn last_value(text: &str) -> usize {
    // A value can span several lines if another tool has pretty-printed it.
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<serde::de::IgnoredAny>();
    let (mut last, mut at) = (0, 0);
    while let Some(value) = values.next() {
        if value.is_err() {
            return text.trim_end().rfind('\n').map_or(0, |at| at + 1);
        }
        last = at;
        at = values.byte_offset();
    }
    last
}

fn parse(name: &str, text: &str) -> Result<Summary, String> {
    const EXPECTED: &str = "expected a report written by `quorate sim fuzz --report FILE`";
    if text.trim().is_empty() {
        return Err(format!("{name}: the file is empty; {EXPECTED}"));
    }
    let begins = last_value(text);
    // Replace the preceding lines with blank ones, so that errors report the correct line number.
    let own = "\n".repeat(text[..begins].matches('\n').count()) + &text[begins..];
    let unreadable = |e| Problem::unreadable(name, &own, &e).to_string();
    let invalid = |field: &str, what: String| Problem::at(name, &own, field, what).to_string();
    let value: Value = serde_json::from_str(&own).map_err(unreadable)?;
    if value["kind"] != "campaign" {
        return Err(invalid("kind", format!("not a campaign summary; {EXPECTED}")));
    }
    let summary: Summary = if value["schema"] == SCHEMA {
        serde_json::from_str(&own).map_err(unreadable)?
    } else if value["schema"] == 1 {
        serde_json::from_value(upgrade(value)).map_err(|e| format!("{name}: {e}"))?
    } else {
        let what = format!("version {} is not supported; this build reads versions 1 to {SCHEMA}", value["schema"]);
        return Err(invalid("schema", what));
    };
    summary.consistent().map_err(|(field, what)| invalid(field, what))?;
    Ok(summary)
}

/// Upgrades a report of schema 1. Its generator decided what its seeds mean, as the version does now, so it becomes a
/// part of the version.
fn upgrade(mut report: Value) -> Value {
    report["schema"] = SCHEMA.into();
    let generator = report.as_object_mut().and_then(|fields| fields.remove("generator")).unwrap_or(1.into());
    rename(&mut report, "excused", "inconclusive");
    rename(&mut report["faults"], "stop", "restart-if-running");
    if let Some(settings) = report["settings"].as_object_mut() {
        settings.remove("connections");
        if let Some(Value::String(version)) = settings.get_mut("version") {
            *version += &format!(" (generator {generator})");
        }
    }
    report
}

fn rename(object: &mut Value, old: &str, new: &str) {
    if let Some(value) = object.as_object_mut().and_then(|fields| fields.remove(old)) {
        object[new] = value;
    }
}

/// Returns a setting that shows two reports to be of different campaigns. Shards must also split the same seeds.
pub(crate) fn differing_setting(a: &Settings, b: &Settings, is_split: bool) -> Option<&'static str> {
    let differs = [
        ("version", a.version != b.version),
        ("mutant", a.mutant != b.mutant),
        ("twice", a.twice != b.twice),
        ("scenario", a.scenario.as_ref().map(|s| &s.hash) != b.scenario.as_ref().map(|s| &s.hash)),
        ("floors", a.floors != b.floors),
        ("whole", is_split && a.whole != b.whole),
    ];
    differs.into_iter().find_map(|(field, differs)| differs.then_some(field))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::campaign::{Shard, Span};

    #[test]
    fn reports_are_parsed_in_any_layout_and_validated() {
        let mut report = Summary::new(Settings::default(), Some(Shard { index: 0, of: 2 }));
        (report.seeds, report.runs, report.pass) = (vec![Span { from: 0, to: 50 }], 50, 50);
        report.finish();
        let line = report.json();
        let value: Value = serde_json::from_str(&line).unwrap();
        let pretty = serde_json::to_string_pretty(&value).unwrap();
        let (noisy, several) = (format!("5 of 7 runs\n{line}\n"), format!("{{\n\"seed\":7\n}}\n{pretty}\n"));
        for text in [line.clone(), format!("{{\"seed\":7}}\n{line}\n"), pretty.clone(), noisy, several] {
            assert_eq!(parse("r", &text), Ok(report.clone()), "{text}");
        }
        for (from, to, expected) in [
            ("\"commits\": {", "\"commits\": {\"more\": 1,", "commits"),
            ("\"runs\": 50", "\"runs\": -1", "runs: "),
            ("\"runs\": 50", "\"runs\": 18446744073709551615", "runs: 18446744073709551615 is implausibly large"),
            ("\"runs\": 50", "\"runs\": 51", "runs: 51 runs are reported, but the seed ranges contain 50 seeds"),
            ("\"pass\": 50", "\"pass\": 18446744073709551615", "pass: "),
            ("\"index\": 0", "\"index\": 2", "shard.index: index 2"),
            ("\"schema\": 2", "\"schema\": 3", "schema: version 3 is not supported"),
            ("\"schema\": 2", "\"schema\": 2, \"more\": 1", "more: unknown field"),
            ("\"campaign\"", "\"run\"", "kind: not a campaign summary"),
        ] {
            let bad = pretty.replacen(from, to, 1);
            assert_ne!(bad, pretty, "{from}");
            let refused = parse("r", &bad).unwrap_err();
            assert!(refused.starts_with("r:") && refused.contains(expected), "{refused}");
        }
        assert!(parse("r", " \n").unwrap_err().contains("empty"));
    }
}
