//! Writes results as one HTML page without scripts, with the coverage of faults and invariants.

use std::fmt::Write as _;
use std::path::{Component, Path};

use quorate_sim::report::story::duration_text;

use super::{Case, MAX_DESCRIBED, Results, Status, coverage, escape};
use crate::campaign::{OUTAGE_BOUNDS_MS, Summary, fault_label};
use crate::twins::{Figure, REFERENCE, Totals};

const STYLE: &str = include_str!("report.css");

/// Returns the page. `file` is where it will be written, which links to diagrams are relative to.
pub(super) fn document(results: &Results<'_>, file: &Path) -> String {
    let (title, verdict, totals) = (escape(&results.title), results.verdict(), results.totals);
    let mut out = format!(
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <title>{title}: {verdict}</title>\n<style>\n{STYLE}</style>\n</head>\n<body>\n\
         <header><h1>{title}</h1><span class=\"badge {verdict}\">{verdict}</span><span>{}</span></header>\n\
         <div class=\"columns\">\n",
        escape(&results.headline)
    );
    out += &section("summary", "Summary", &results.figures());
    out += &outages(totals);
    out.extend(totals.twins.as_ref().map(twins));
    out += "</div>\n";
    out += &failures(results, file);
    out += "<div class=\"columns\">\n";
    out += &faults(totals);
    out += &invariants(totals);
    out += "</div>\n";
    if !results.of_files {
        out += &section("triggers", "Rules, knobs and exceptions", &totals.trigger_rows());
    }
    if results.of_files {
        out += &files(&results.cases);
    }
    out + "</body>\n</html>\n"
}

fn section(id: &str, heading: &str, rows: &[(&str, String)]) -> String {
    let rows = rows.iter().map(|(label, text)| format!("<tr><th>{label}</th><td>{}</td></tr>\n", escape(text)));
    format!("<section id=\"{id}\"><h2>{heading}</h2><table>\n{}</table></section>\n", rows.collect::<String>())
}

/// Returns two table cells: a count, and a bar that shows it as a share of `whole`.
fn bar(count: u64, whole: u64) -> String {
    labelled_bar(&count.to_string(), count, whole)
}

fn labelled_bar(label: &str, count: u64, whole: u64) -> String {
    let percent = (100.0 * count as f64 / whole.max(1) as f64).min(100.0);
    let bar = if count == 0 { String::new() } else { format!("<div style=\"width:{percent:.1}%\"></div>") };
    format!("<td class=\"number\">{label}</td><td class=\"bar\">{bar}</td>")
}

fn outages(totals: &Summary) -> String {
    let counts = totals.service.outages;
    let most = counts.iter().copied().max().unwrap_or(0);
    let mut out = "<section id=\"outages\"><h2>Outages by length</h2><table>\n".to_owned();
    for (i, count) in counts.into_iter().enumerate() {
        let bound = |i: usize| OUTAGE_BOUNDS_MS.get(i).copied().map(duration_text);
        let label = match (i.checked_sub(1).and_then(bound), bound(i)) {
            (Some(from), Some(to)) => format!("{from} to {to}"),
            (Some(from), None) => format!("{from} or more"),
            (None, to) => format!("under {}", to.unwrap_or_default()),
        };
        let _ = writeln!(out, "<tr><th>{label}</th>{}</tr>", bar(count, most));
    }
    out + "</table></section>\n"
}

fn twins(totals: &Totals) -> String {
    let mut out = format!(
        "<section id=\"twins\"><h2>Costs to clients</h2>\n<p>ZooKeeper's own code did not run.</p><table>\n\
         <tr class=\"head\"><th></th><th colspan=\"2\">Quorate</th><th colspan=\"2\">{REFERENCE}</th></tr>\n"
    );
    for Figure { name, values, format } in totals.figures() {
        let cells = values.map(|value| labelled_bar(&format(value), value, values[0].max(values[1])));
        let _ = writeln!(out, "<tr><th>{name}</th>{}</tr>", cells.concat());
    }
    out + "</table></section>\n"
}

fn failures(results: &Results<'_>, page: &Path) -> String {
    let failed: Vec<&Case> = results.cases.iter().filter(|case| case.is_bad()).collect();
    if failed.is_empty() {
        return String::new();
    }
    let mut out = "<section id=\"failures\"><h2>Failures</h2>\n".to_owned();
    for (i, case) in failed.iter().take(MAX_DESCRIBED).enumerate() {
        let diagram = case.file.as_ref().map(|file| file.with_extension("html")).filter(|diagram| diagram != page);
        let links = [("diagram", diagram.as_deref()), ("scenario file", case.file.as_deref())];
        let links = links
            .into_iter()
            .filter_map(|(text, file)| Some(format!(" <a href=\"{}\">{text}</a>", link(page, file?)?)));
        let _ = writeln!(
            out,
            "<details{}><summary><b>{}</b> <span class=\"bad\">{}</span>{}</summary><pre>{}</pre></details>",
            if i == 0 { " open" } else { "" },
            escape(&case.name),
            escape(&case.result),
            links.collect::<String>(),
            escape(&case.full_text())
        );
    }
    if failed.len() > MAX_DESCRIBED {
        let _ = writeln!(out, "<p>{} more failures are not shown.</p>", failed.len() - MAX_DESCRIBED);
    }
    out + "</section>\n"
}

/// Returns the URL of `target` relative to `page`, or `None` if `target` does not exist.
fn link(page: &Path, target: &Path) -> Option<String> {
    let directory = std::path::absolute(page).ok()?.parent()?.canonicalize().ok()?;
    let target = target.canonicalize().ok()?;
    let shared = directory.components().zip(target.components()).take_while(|(a, b)| a == b).count();
    let up = directory.components().skip(shared).map(|_| Component::ParentDir);
    let encode = |byte: &u8| match byte {
        b'-' | b'.' | b'_' | b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' => char::from(*byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    let parts = up.chain(target.components().skip(shared));
    let parts: Vec<String> =
        parts.map(|part| part.as_os_str().as_encoded_bytes().iter().map(encode).collect()).collect();
    Some(parts.join("/"))
}

const fn row_class(runs: u64) -> &'static str {
    if runs == 0 { " class=\"missed\"" } else { "" }
}

fn faults(totals: &Summary) -> String {
    let mut rows: Vec<_> = coverage::faults(totals).into_iter().collect();
    rows.sort_by_key(|(_, count)| std::cmp::Reverse(count.runs));
    let hit = rows.iter().filter(|(_, count)| count.runs > 0).count();
    let mut out = format!(
        "<section id=\"faults\"><h2>Faults: {hit} of {} kinds took effect</h2>\n\
         <p>A fault counts only if it changed the run.</p><table>\n\
         <tr class=\"head\"><th>fault or schedule</th><th class=\"number\">runs</th><th></th>\
         <th class=\"number\">times</th></tr>\n",
        rows.len()
    );
    for (name, count) in rows {
        let (class, name, runs) = (row_class(count.runs), escape(&fault_label(name)), bar(count.runs, totals.runs));
        let _ = writeln!(out, "<tr{class}><td>{name}</td>{runs}<td class=\"number\">{}</td></tr>", count.effective);
    }
    out + "</table></section>\n"
}

fn invariants(totals: &Summary) -> String {
    let rows = coverage::invariants(totals);
    let hit = rows.iter().filter(|(_, count)| count.runs > 0).count();
    let mut out = format!(
        "<section id=\"invariants\"><h2>Invariants: {hit} of {} exercised</h2>\n\
         <p>A run exercises an invariant if the event that could violate it occurs. Point at a row to see which.</p>\
         <table>\n<tr class=\"head\"><th colspan=\"2\">invariant</th><th class=\"number\">runs</th><th></th>\
         <th class=\"number\">violations</th></tr>\n",
        rows.len()
    );
    for (rule, count) in rows {
        let class = if count.violations > 0 { " class=\"bad\"" } else { row_class(count.runs) };
        let _ = writeln!(
            out,
            "<tr{class} title=\"Exercised when {}\"><td>{}</td><td>{}</td>{}<td class=\"number\">{}</td></tr>",
            rule.exercised_when(),
            rule.id,
            rule.rule,
            bar(count.runs, totals.runs),
            count.violations
        );
    }
    out + "</table></section>\n"
}

fn files(cases: &[Case]) -> String {
    let mut out = "<section id=\"files\"><h2>Files</h2>\n".to_owned();
    for case in cases {
        let outage = case.longest_outage_ms.map(|ms| format!(", longest outage {}", duration_text(ms)));
        let _ = writeln!(
            out,
            "<details><summary>{} <span class=\"{}\">{}{}</span></summary><pre>{}</pre></details>",
            escape(&case.name),
            match case.status {
                Status::Failed | Status::Error => "bad",
                Status::PartlyChecked => "partly",
                Status::Passed | Status::Skipped => "dim",
            },
            escape(&case.result),
            outage.unwrap_or_default(),
            escape(&case.full_text())
        );
    }
    out + "</section>\n"
}
