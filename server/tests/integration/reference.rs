//! The manual's generated pages match the binary. `UPDATE_DOCS=1` rewrites them.

use std::fmt::Write as _;
use std::path::Path;

use crate::support::run_quorate;

fn stdout(arguments: &[&str]) -> String {
    let output = run_quorate(arguments);
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn check(page: &str, body: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(page);
    let update = "UPDATE_DOCS=1 cargo test -p quorate --test integration reference";
    let expected = format!("<!-- Generated. To update, run: {update} -->\n{body}");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, &expected).unwrap();
    }
    assert!(std::fs::read_to_string(path).unwrap() == expected, "docs/{page} is out of date; run {update}");
}

/// Appends the help of a command, and then that of each subcommand that it lists.
fn describe(command: &[&str], page: &mut String) {
    let help = stdout(&[command, &["--help"]].concat());
    let name = [&["quorate"], command].concat().join(" ");
    let lines: Vec<&str> = help.lines().map(str::trim_end).collect();
    write!(page, "\n## {name}\n\n```text\n{}\n```\n", lines.join("\n")).unwrap();
    let sections = lines.split(|line| line.is_empty()).filter_map(<[&str]>::split_first);
    let listed =
        sections.filter(|(heading, _)| heading.to_lowercase().ends_with("commands:")).flat_map(|(_, rest)| rest);
    let names = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    // The shell's own commands are not subcommands; docs/cli.md describes them.
    for subcommand in names.filter(|name| !["", "help"].contains(name) && command != ["cli"]) {
        describe(&[command, &[subcommand]].concat(), page);
    }
}

#[test]
fn command_reference_is_current() {
    let mut page = "# Commands\n\nThis page is the output of `--help` for every command.\n".to_owned();
    describe(&[], &mut page);
    assert!(page.contains("\n## quorate sim fuzz\n"), "subcommands were not found");
    check("commands.md", &page);
}

#[test]
fn configuration_reference_is_current() {
    check("configuration.md", &stdout(&["config-reference"]));
}

#[test]
fn protocol_rules_are_current() {
    let mut page =
        "# Protocol rules\n\nThe simulator's protocol monitor checks these rules at every step of every server. Outside \
        the fault model, only P7 is checked. Each table is one invariant of [the guarantees](guarantees.md). A \
        campaign names the rules that it never triggered.\n"
            .to_owned();
    let mut invariant = "";
    for rule in quorate_sim::protocol_rules() {
        if rule.invariant != invariant {
            invariant = rule.invariant;
            let title = quorate_sim::report::exercised::rule_of(invariant).unwrap();
            write!(page, "\n## {invariant}: {title}\n\n| rule | what must hold |\n| --- | --- |\n").unwrap();
        }
        writeln!(page, "| `{}` | {} |", rule.name, rule.text).unwrap();
    }
    page += "\n## Cases\n\nA case is a situation that the simulator only counts. A scenario file names the cases \
        that it exists for in [`expect.reaches`](scenarios.md#expectations).\n\n| case | situation |\n| --- | --- |\n";
    quorate_sim::check::cases().for_each(|(name, text)| writeln!(page, "| `{name}` | {text} |").unwrap());
    check("protocol-rules.md", &page);
}
