//! Writes results as a Markdown summary, for a CI job's page or a comment on a pull request.

use std::fmt::Write as _;

use quorate_sim::report::plain_text;
use quorate_sim::report::story::duration_text;

use super::{Case, MAX_DESCRIBED, Results};

/// The most scenario files that the table lists.
const MAX_LISTED: usize = 1000;
/// The most characters of a case's description. A violation can quote a large znode.
const MAX_TEXT_CHARS: usize = 4000;

pub(super) fn document(results: &Results<'_>) -> String {
    let mut out = format!("## {}: {}\n\n**{}**\n\n", inline(&results.title), results.verdict(), results.headline);
    for (label, text) in results.figures() {
        let _ = writeln!(out, "- {label}: {}", inline(&text));
    }
    let is_only = results.of_files && results.cases.len() == 1;
    let described: Vec<&Case> = results.cases.iter().filter(|case| case.is_bad() || is_only).collect();
    for case in described.iter().take(MAX_DESCRIBED) {
        let _ = write!(out, "\n### {}: {}\n\n", inline(&case.name), inline(&case.result));
        let text = case.full_text();
        // Indented code has no closing fence that the text could imitate.
        for line in text.lines() {
            let _ = writeln!(out, "    {}", line.chars().take(MAX_TEXT_CHARS).collect::<String>());
        }
    }
    if described.len() > MAX_DESCRIBED {
        let _ = writeln!(out, "\n{} more failures are not shown.", described.len() - MAX_DESCRIBED);
    }
    if results.of_files && !is_only {
        out += "\n<details><summary>All files</summary>\n\n| file | result | longest outage |\n| --- | --- | --- |\n";
        for case in results.cases.iter().take(MAX_LISTED) {
            let outage = case.longest_outage_ms.map(duration_text).unwrap_or_default();
            let _ = writeln!(out, "| {} | {} | {outage} |", inline(&case.name), inline(&case.result));
        }
        if results.cases.len() > MAX_LISTED {
            let _ = writeln!(out, "| {} more | | |", results.cases.len() - MAX_LISTED);
        }
        out += "\n</details>\n";
    }
    out
}

/// Escapes text so that it stays literal in a heading, a list item or a table cell.
fn inline(text: &str) -> String {
    let mut out = String::new();
    for c in plain_text(text).chars() {
        if "\\`*_[]<>|&#~$!@".contains(c) {
            out.push('\\');
        }
        out.push(c);
    }
    out
}
