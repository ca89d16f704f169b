//! Writes the space-time diagram of a run as a self-contained HTML file.

use std::path::Path;

use quorate_sim::RunSpec;
use quorate_sim::report::Picture;
use quorate_sim::report::exercised::rule_of;
use quorate_sim::report::story::{Story, Timeline};
use quorate_sim::scenario::freeze::freeze_faults;
use quorate_sim::scenario::verdict_of;
use quorate_sim::simulation::Report;
use quorate_support::version;
use serde::Serialize;
use serde_json::Value;

use crate::conclusion::{Conclusion, unchecked};
use crate::recording::lane::LANES;
use crate::recording::replay::Replayed;
use crate::seed_run::{RunResult, with_mutant};

const PAGE: &str = include_str!("picture/page.html");
const STYLE: &str = include_str!("picture/style.css");
/// The scripts in page order. Later scripts depend on earlier ones.
const SCRIPTS: [&str; 7] = [
    include_str!("picture/model.js"),
    include_str!("picture/layout.js"),
    include_str!("picture/draw.js"),
    include_str!("picture/marks.js"),
    include_str!("picture/panel.js"),
    include_str!("picture/story.js"),
    include_str!("picture/main.js"),
];

/// A horizontal lane of the diagram that represents a server or a group of remote peers.
#[derive(Debug, Serialize)]
struct Lane {
    name: String,
    /// `voter`, `observer`, or `outside` for the peers connected to one port of a recorded server.
    kind: &'static str,
}

/// The metadata shown above the diagram, including what a reader needs to reproduce the run.
#[derive(Debug, Serialize)]
pub(crate) struct DiagramInfo {
    title: String,
    version: &'static str,
    verdict: String,
    /// The badge of a simulated run, and what could not be checked in it.
    pub(crate) result: Option<Conclusion>,
    unchecked: Option<String>,
    /// The missed expectations, or the lines of the application's failure.
    pub(crate) failures: Vec<String>,
    /// Whether the clients are an application under test. Their lanes then come first.
    is_application: bool,
    digest: String,
    summary: String,
    /// The command that reproduces the run.
    command: String,
    servers: Vec<Lane>,
    clients: u32,
    tick_ms: i64,
    /// The run as a scenario with every fault listed, so that a reader can remove some faults and run it again.
    scenario: Option<Value>,
    /// A short statement of the violated invariant.
    rule: Option<&'static str>,
    /// The story of a simulated run, as data and as text. A recording has none, because it covers one server.
    story: Option<Story>,
    pub(crate) story_sections: Vec<(&'static str, Vec<String>)>,
    timeline: Timeline,
}

impl DiagramInfo {
    /// Describes a simulated run. `file` is its scenario file, or `None` for a plain seed.
    #[must_use]
    pub(crate) fn of_run(name: &str, file: Option<&Path>, ran: &RunResult) -> Self {
        let spec = &ran.spec;
        let voters = (1..=spec.topology.voters).map(|n| Lane { name: format!("s{n}"), kind: "voter" });
        let last = spec.topology.voters;
        let observers =
            (1..=spec.topology.observers).map(|n| Lane { name: format!("s{}", last + n), kind: "observer" });
        let mutant = spec.mutant.as_ref().map(|id| format!(" --mutant {id}")).unwrap_or_default();
        let outcome = ran.outcome.as_ref();
        let summary = outcome.map(|o| {
            let ms = o.end_ms;
            let (commits, changes, faults) = (o.commits, o.leader_changes, o.faults_effective);
            format!("{commits} commits, {changes} leader changes, {faults} faults, {ms} virtual ms")
        });
        let seeded = with_mutant(RunSpec::from_seed(spec.seed), spec.mutant.as_deref());
        let command = match file.filter(|_| *spec != seeded) {
            Some(file) => format!("quorate sim replay {}{mutant}", crate::report::shell_word(file)),
            None => format!("quorate sim run --seed {}{mutant}", spec.seed),
        };
        let scenario = outcome.map(|outcome| {
            let mut frozen = ran.scenario(name);
            freeze_faults(&mut frozen.spec, outcome);
            frozen.expect.trace_hash = None;
            let mut file = serde_json::from_str(&frozen.to_text()).unwrap_or(Value::Null);
            // The page removes faults by their ids, which schema 2 leaves out if they are the positions.
            let steps = file.get_mut("faults").and_then(Value::as_array_mut).into_iter().flatten();
            steps.zip(&outcome.faults).for_each(|(step, fault)| step["id"] = fault.id.into());
            file
        });
        Self {
            title: name.into(),
            version: version::QUORATE,
            verdict: ran.verdict.into(),
            result: Some(Conclusion::of(ran, false)),
            unchecked: unchecked(ran),
            failures: Vec::new(),
            is_application: false,
            digest: outcome.map(|o| format!("{:#018x}", o.digest)).unwrap_or_default(),
            summary: summary.unwrap_or_default(),
            command,
            servers: voters.chain(observers).collect(),
            clients: spec.topology.clients,
            tick_ms: spec.timing.tick_ms,
            scenario: scenario.filter(|scenario: &Value| !scenario["faults"].is_null()),
            rule: ran.violation.as_ref().and_then(|violation| rule_of(violation.invariant)),
            story: outcome.map(|_| ran.story.clone()),
            story_sections: ran.story.sections(),
            timeline: ran.story.timeline.clone(),
        }
    }

    /// Describes an application's run, which only `command` can repeat.
    pub(crate) fn of_application(report: &Report, command: &str) -> Self {
        let (scenario, outcome) = (report.scenario(), report.outcome());
        let ran = RunResult {
            verdict: verdict_of(outcome),
            outcome: Some(outcome.clone()),
            violation: outcome.violation.clone(),
            story: report.story().clone(),
            ..RunResult::empty(&scenario.spec)
        };
        let mut about = Self::of_run(&scenario.name, None, &ran);
        (about.command, about.scenario, about.is_application) = (command.into(), None, true);
        if let Some(failure) = report.failure().filter(|_| outcome.violation.is_none()) {
            (about.verdict, about.result) = ("application".into(), Some(Conclusion::Failed));
            about.failures = failure.text.lines().map(String::from).collect();
        }
        about
    }

    /// Describes a recording made by `quorate serve --record`.
    #[must_use]
    pub(crate) fn of_recording(file: &Path, replayed: &Replayed) -> Self {
        let outside = LANES[1..].iter().map(|name| Lane { name: (*name).into(), kind: "outside" });
        let this = Lane { name: format!("s{}", replayed.sid), kind: "voter" };
        let writer = if replayed.same_build {
            String::new()
        } else {
            format!(", recorded by another build ({}, {})", replayed.version, replayed.build)
        };
        Self {
            title: format!("recording of server {}", replayed.sid),
            version: version::QUORATE,
            verdict: replayed.verdict.into(),
            result: None,
            unchecked: None,
            failures: Vec::new(),
            is_application: false,
            digest: replayed.digest.clone(),
            summary: format!("{} steps, {} ms{writer}", replayed.steps, replayed.took_ms),
            command: format!("quorate sim replay {}", file.display()),
            servers: std::iter::once(this).chain(outside).collect(),
            clients: 0,
            tick_ms: 0,
            scenario: None,
            rule: rule_of(replayed.verdict),
            story: None,
            story_sections: Vec::new(),
            timeline: Timeline::default(),
        }
    }
}

/// Returns the complete HTML page.
#[must_use]
pub(crate) fn page(about: &DiagramInfo, facts: &mut Picture) -> String {
    // Escape the JSON so that no text in it can close the enclosing script element.
    let safe = |json: String| json.replace("</", "<\\/").replace("<!--", "<\\u0021--");
    let about_json = safe(serde_json::to_string(about).unwrap_or_default());
    let facts = safe(facts.json(about.servers.len()));
    let parts = [("STYLE", STYLE), ("ABOUT", &about_json), ("FACTS", &facts), ("SCRIPT", &SCRIPTS.concat())];
    let mut out = String::with_capacity(PAGE.len() + facts.len() + 100_000);
    let mut rest = PAGE;
    for (name, text) in parts {
        let mark = format!("{{{{{name}}}}}");
        let (before, after) = rest.split_once(&mark).unwrap_or((rest, ""));
        out.push_str(before);
        out.push_str(text);
        rest = after;
    }
    out + rest
}

/// Writes the page. On failure, prints an error and returns `false`.
#[must_use]
pub(crate) fn write(file: &Path, about: &DiagramInfo, facts: &mut Picture) -> bool {
    let made = file.parent().map_or(Ok(()), std::fs::create_dir_all);
    match made.and_then(|()| std::fs::write(file, page(about, facts))) {
        Ok(()) => true,
        Err(e) => {
            eprintln!("error: cannot write {}: {e}", file.display());
            false
        }
    }
}
