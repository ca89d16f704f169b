//! Writes results as JUnit XML, in the form that Jenkins, GitLab and GitHub's test reporters read.

use std::fmt::Write as _;

use super::{Results, Status, escape};

pub(super) fn document(results: &Results<'_>) -> String {
    let count = |status| results.cases.iter().filter(|case| case.status == status).count();
    let title = attribute(&results.title);
    let totals = format!(
        r#"name="{title}" tests="{}" failures="{}" errors="{}" time="{:.3}""#,
        results.cases.len(),
        count(Status::Failed),
        count(Status::Error),
        results.totals.seconds
    );
    let mut out = format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites {totals}>\n");
    let _ =
        writeln!(out, "  <testsuite {totals} skipped=\"{}\">", count(Status::Skipped) + count(Status::PartlyChecked));
    let class = if results.of_files { "quorate.sim.replay" } else { "quorate.sim.fuzz" };
    for case in &results.cases {
        let (name, seconds) = (attribute(&case.name), case.seconds);
        let _ = writeln!(out, r#"    <testcase classname="{class}" name="{name}" time="{seconds:.3}">"#);
        let (message, kind, text) = (attribute(&case.message), attribute(&case.result), escape(&case.full_text()));
        let _ = match case.status {
            Status::Passed => writeln!(out, "      <system-out>{text}</system-out>"),
            // JUnit has no such status. Readers show a skipped case as neither passed nor failed.
            Status::PartlyChecked => {
                writeln!(out, "      <skipped message=\"{kind}: {message}\"/>\n      <system-out>{text}</system-out>")
            }
            Status::Failed => writeln!(out, r#"      <failure type="{kind}" message="{message}">{text}</failure>"#),
            Status::Error => writeln!(out, r#"      <error type="{kind}" message="{message}">{text}</error>"#),
            Status::Skipped => writeln!(out, r#"      <skipped message="{message}"/>"#),
        };
        out.push_str("    </testcase>\n");
    }
    out + "  </testsuite>\n</testsuites>\n"
}

/// Escapes the value of an attribute, in which a parser would turn a literal line break into a space.
fn attribute(text: &str) -> String {
    escape(text).replace('\n', "&#10;")
}
