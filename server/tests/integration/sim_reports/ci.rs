//! Directories of scenarios, one scenario under many seeds, and the reports for continuous integration.

use std::fs::read_to_string;
use std::process::Command;

use serde_json::json;

use super::{json_lines, write, write_scenario};
use crate::support::{TempDir, output_text, run_sim};

/// The scenario of docs/tutorial.md, whose disks lie.
fn lying_disks() -> &'static str {
    let (_, rest) = include_str!("../../../../docs/tutorial.md").split_once("```json\n").expect("a scenario");
    rest.split_once("```").expect("the block is closed").0
}

/// Runs `quorate sim` with all three reports. Returns its exit code and output, then the XML, Markdown and HTML.
fn with_reports(dir: &TempDir, arguments: &[&str]) -> (Option<i32>, String, [String; 3]) {
    let files = ["reports/r.xml", "reports/r.md", "reports/r.html"].map(|name| dir.file(name));
    let reports = ["--junit", &files[0], "--markdown", &files[1], "--html-report", &files[2]];
    let out = run_sim(&[arguments, &reports].concat());
    (out.status.code(), output_text(&out), files.map(|file| read_to_string(file).unwrap_or_else(|_| panic!("{out:?}"))))
}

#[test]
fn a_directory_is_replayed_as_a_test_suite() {
    let dir = TempDir::new("suite");
    let suite = dir.file("suite");
    write_scenario(&dir.join("suite/a.json"), 1, json!([]), json!({"verdict": "pass"}));
    write(&dir.join("suite/schema.json"), &quorate_sim::scenario::json_schema());
    write(&dir.join("suite/README.md"), "not a scenario");
    let (exit, text, [xml, ..]) = with_reports(&dir, &["replay", &suite]);
    assert_eq!(exit, Some(0), "{text}");
    assert!(text.contains("2 files: 1 passed, 0 failed, 1 skipped"), "{text}");
    assert!(xml.contains(r#"tests="2" failures="0" errors="0""#), "{xml}");

    let odd = dir.join("suite/deep/<b>&|\u{1}.json");
    write_scenario(&odd, 1, json!([]), json!({"verdict": "pass", "min_commits": 99_999}));
    let (exit, text, [xml, markdown, html]) = with_reports(&dir, &["replay", &suite, "--jobs", "2"]);
    assert_eq!(exit, Some(7), "{text}");
    assert!(xml.contains(r#"<failure type="unexpected""#) && xml.contains("expected 99999"), "{xml}");
    assert!(xml.contains(r"&lt;b&gt;&amp;|\u{1}.json") && html.contains(r"&lt;b&gt;&amp;|\u{1}.json"), "{xml}");
    assert!(markdown.contains(r"\<b\>\&\|\\u{1}.json | unexpected |"), "{markdown}");
    assert!([&text, &xml, &markdown, &html].iter().all(|text| !text.contains('\u{1}')));

    write(&dir.join("suite/0-broken.json"), "{");
    let out = run_sim(&["replay", &suite, "--json"]);
    assert_eq!(out.status.code(), Some(2), "{out:?}");
    let lines = json_lines(&out);
    assert!(lines[0]["error"].is_string() && lines[1]["verdict"] == "pass", "later files still run: {lines:?}");
    let summary = json!({"kind": "replay", "files": 4, "passed": 1, "partly_checked": 0, "failed": 1, "invalid": 1,
        "skipped": 1, "exit": 2});
    assert_eq!(lines.last(), Some(&summary));
}

#[test]
fn a_replay_that_would_test_nothing_is_refused() {
    let dir = TempDir::new("empty");
    let name = dir.display().to_string();
    assert!(output_text(&run_sim(&["replay", &name])).contains("no scenario files"));
    write(&dir.join("schema.json"), &quorate_sim::scenario::json_schema());
    assert_eq!(run_sim(&["replay", &name]).status.code(), Some(2));
    assert!(output_text(&run_sim(&["replay", &name, "--trace"])).contains("name one file"));
}

#[test]
fn a_scenario_is_fuzzed_against_its_expectations() {
    let dir = TempDir::new("fuzz-file");
    let scenario = |name: &str, longest: &str| {
        let faults = json!([{"at": "1s", "do": "kill", "node": "all", "for": "2s"}]);
        let expect = json!({"longest_outage": longest});
        let text = json!({"schema": "quorate-scenario/2", "duration": "5s", "faults": faults, "expect": expect});
        write(&dir.join(name), &text.to_string())
    };
    let (loose, tight, out_dir) = (scenario("loose.json", "8s"), scenario("tight.json", "1s"), dir.file("out"));
    let out = run_sim(&["fuzz", &loose, "--seeds", "1..4", "--json", "--out", &out_dir]);
    assert_eq!(out.status.code(), Some(0), "{out:?}");
    let lines = json_lines(&out);
    assert_ne!(lines[0]["digest"], lines[1]["digest"]);
    assert!(lines[..3].iter().all(|line| line["story"]["outages"][0]["from_ms"] == 1000), "{lines:?}");

    let (exit, text, [xml, ..]) = with_reports(&dir, &["fuzz", &tight, "--seeds", "1..3", "--out", &out_dir]);
    assert_eq!(exit, Some(7), "{text}");
    assert!(xml.contains(r#"failures="2""#) && xml.contains("expect.longest_outage"), "{xml}");
    assert_eq!(run_sim(&["replay", &dir.file("out/quorate-seed-2.json")]).status.code(), Some(7));

    let reports = [(&loose, "1..2", dir.file("a")), (&tight, "2..3", dir.file("b"))];
    for (file, seeds, report) in &reports {
        run_sim(&["fuzz", file, "--seeds", seeds, "--report", report, "--out", &out_dir]);
    }
    assert!(output_text(&run_sim(&["merge", &reports[0].2, &reports[1].2])).contains("settings.scenario differs"));
}

#[test]
fn a_violation_reaches_every_report() {
    let dir = TempDir::new("violation");
    let (file, out_dir, report) = (write(&dir.join("lie.json"), lying_disks()), dir.file("out"), dir.file("r.json"));
    let fuzz = ["fuzz", &file, "--seeds", "0..2", "--html", "--out", &out_dir, "--report", &report];
    for arguments in [&fuzz[..], &["merge", &report]] {
        let (exit, text, [xml, markdown, html]) = with_reports(&dir, arguments);
        assert_eq!(exit, Some(1), "{text}");
        assert!(xml.contains(r#"<failure type="violation "#) && xml.contains("quorate-seed-0.json"), "{xml}");
        assert!(markdown.contains("### seed 0: violation ") && markdown.contains("lying-disk"), "{markdown}");
        assert!(html.contains(r#"<a href="../out/quorate-seed-0.html">diagram</a>"#), "{html}");
        assert!(html.contains(r#"<tr><td>power-cut-all</td><td class="number">2</td>"#), "{html}");
        assert!(
            html.contains(r#"<tr class="missed"><td>bit-rot</td>"#) && html.contains(r#"<tr class="bad""#),
            "{html}"
        );
    }
    let again = run_sim(&["replay", &dir.file("out/quorate-seed-0.json")]);
    assert!(again.status.code() == Some(1) && output_text(&again).contains("  as expected"), "{again:?}");
    assert!(output_text(&again).contains(" acknowledged, unknown how many lost"), "{again:?}");
}

/// Depending on the seed, a server finds its log intact, or damaged because its watermark is ahead.
#[test]
fn lying_disks_are_reported_as_lost_records() {
    let dir = TempDir::new("lost-records");
    let file = write(&dir.join("lie.json"), lying_disks());
    let runs = json_lines(&run_sim(&["fuzz", &file, "--seeds", "0..20", "--json", "--out", &dir.file("out")]));
    let texts: Vec<String> = runs.iter().map(|run| format!("{} {}", run["invariant"], run["text"])).collect();
    assert!(texts.iter().all(|text| !text.contains("no fault has")), "{texts:#?}");
    let names_the_loss =
        |text: &String| text.starts_with(r#""U1""#) && text.contains("(Damaged); but the log was durable");
    assert!(texts.iter().any(names_the_loss), "{texts:#?}");
}

#[test]
fn coverage_counts_only_the_invariants_that_a_run_could_violate() {
    let dir = TempDir::new("coverage");
    let file = write_scenario(&dir.join("idle.json"), 0, json!([]), json!({"verdict": "pass"}));
    let summary = json_lines(&run_sim(&["fuzz", &file, "--seeds", "1..3", "--json"])).pop().expect("a summary");
    assert_eq!(summary["invariants"]["Z1"], json!({"runs": 2, "violations": 0}));
    assert!(summary["invariants"].get("C2").is_none(), "no client wrote anything: {summary}");
}

#[test]
fn a_commit_hash_is_a_seed() {
    let hash = "7b0beb5f0c1d2e3f4a5b6c7d8e9f00112233aabb";
    let run = json_lines(&run_sim(&["run", "--seed", &hash[..8], "--json"])).remove(0);
    assert_eq!(run["seed"], 0x17b0_beb5_u64);
    let campaign = json_lines(&run_sim(&["fuzz", "--base", hash, "--runs", "2", "--shard", "0/2", "--json"]));
    assert_eq!((campaign.len(), &campaign[0]), (2, &run));
    for seed in ["abc", "99999999999999999999", "7b0beb5g"] {
        assert!(output_text(&run_sim(&["run", "--seed", seed])).contains("or a commit hash"), "{seed}");
    }
    assert_eq!(run_sim(&["fuzz", "--runs", "2", "--shard", "0/2"]).status.code(), Some(2));
}

#[test]
fn honest_disks_survive_the_tutorials_power_cut() {
    let dir = TempDir::new("honest");
    let honest: Vec<&str> = lying_disks().lines().filter(|line| !line.contains("lying-disk")).collect();
    let out = run_sim(&["replay", &write(&dir.join("honest.json"), &honest.join("\n"))]);
    assert!(out.status.success() && output_text(&out).contains(" acknowledged, 0 lost"), "{out:?}");
}

/// Returns the arguments of each `quorate sim` command in a page or a pipeline, with small numbers of seeds.
fn commands(text: &str) -> Vec<String> {
    let joined = text.replace("\n          --", " --").replace("\n      --", " --");
    let commands = joined.lines().filter(|line| line.starts_with("    "));
    let commands = commands.filter_map(|line| line.trim_start().strip_prefix("quorate sim "));
    let smaller =
        [("--runs 1000", "--runs 1"), ("0..200", "0..2"), ("0..1000", "0..2"), ("--for 20m", "--for 1s --base 0")];
    commands.map(|command| smaller.iter().fold(command.to_owned(), |text, (a, b)| text.replace(a, b))).collect()
}

const TEMPLATES: [&str; 2] =
    [include_str!("../../../../docs/ci/quorate-fuzz.yml"), include_str!("../../../../docs/ci/gitlab-ci.yml")];

#[test]
fn the_templates_run_no_unused_seeds() {
    for command in TEMPLATES.into_iter().flat_map(commands).filter(|command| command.starts_with("fuzz")) {
        assert!(command.starts_with("fuzz scenarios/") && command.contains(" --seeds 0.."), "{command}");
    }
}

#[test]
fn the_commands_of_the_manual_and_its_pipelines_run() {
    let dir = TempDir::new("pipelines");
    write_scenario(&dir.join("scenarios/failover.json"), 1, json!([]), json!({"verdict": "pass"}));
    write(&dir.join("findings/quorate-seed-N.json"), lying_disks());
    let hash = "7b0beb5f0c1d2e3f4a5b6c7d8e9f00112233aabb";
    for page in [include_str!("../../../../docs/fuzzing-in-ci.md")].into_iter().chain(TEMPLATES) {
        assert!(commands(page).len() >= 2, "{page}");
        for command in commands(page) {
            let out = Command::new("sh")
                .args(["-c", &format!("git() {{ echo {hash}; }}; \"$0\" sim {command}"), env!("CARGO_BIN_EXE_quorate")])
                .env("GITHUB_STEP_SUMMARY", "summary.md")
                .current_dir(&*dir)
                .output()
                .expect("sh starts");
            assert_eq!(
                out.status.code(),
                Some(i32::from(command.starts_with("replay findings"))),
                "{command}: {out:?}"
            );
        }
    }
    for file in ["reports/campaign.html", "findings/index.html", "findings/fuzz.xml", "summary.md", "frozen.json"] {
        assert!(dir.join(file).is_file(), "{file}");
    }
}
