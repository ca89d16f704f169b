//! `quorate sim replay` with several files or directories: finds the scenario files and replays them as a test suite.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::Instant;
use std::{fs, thread};

use quorate_sim::report::plain_text;
use quorate_support::exit::SimExit;
use quorate_support::output::{print, print_line, usage};
use quorate_support::signals::Stop;
use quorate_support::text::count;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::args::Replay;
use crate::campaign::{Settings, Summary};
use crate::ci::{Case, Results, Status};
use crate::scenario_run::ScenarioRun;
use crate::twins::Totals;
use crate::{recording, report};

/// What a worker made of one file.
enum Outcome {
    Ran(Box<ScenarioRun>),
    /// A file in a directory that is known not to be a scenario, with the reason.
    Skipped(&'static str),
    Invalid(String),
}

/// Adds the files below `directory` whose names end with `.json`, in order of name. Hidden entries are left out, and
/// links to directories are not followed, because they can form a cycle.
pub fn collect(directory: &Path, files: &mut Vec<PathBuf>) -> Result<(), String> {
    let failed = |e: std::io::Error| format!("{}: {e}", directory.display());
    let mut entries = fs::read_dir(directory).and_then(Iterator::collect::<Result<Vec<_>, _>>).map_err(failed)?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries.iter().filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b".")) {
        let path = entry.path();
        if entry.file_type().map_err(failed)?.is_dir() {
            collect(&path, files)?;
        } else if path.extension().is_some_and(|end| end.eq_ignore_ascii_case("json") || end == "jsonc") {
            files.push(path);
        }
    }
    Ok(())
}

/// Returns each file once, and whether it was named on the command line.
fn files_of(options: &Replay) -> Result<Vec<(PathBuf, bool)>, String> {
    let mut all = Vec::new();
    for path in [&options.file].into_iter().chain(&options.more) {
        if !path.is_dir() {
            all.push((path.clone(), true));
            continue;
        }
        let mut found = Vec::new();
        collect(path, &mut found)?;
        if found.is_empty() {
            return Err(format!("{}: the directory contains no scenario files (*.json)", path.display()));
        }
        all.extend(found.into_iter().map(|file| (file, false)));
    }
    let mut seen = BTreeSet::new();
    all.retain(|(file, _)| seen.insert(file.clone()));
    Ok(all)
}

/// Recognises the other JSON files that Quorate puts next to scenarios. Any other file must be a valid scenario, so
/// that a mistake in one cannot go unnoticed.
fn other_kind(bytes: &[u8]) -> Option<&'static str> {
    // Only these keys are kept, because a large scenario would take many times its size in memory.
    #[derive(Deserialize)]
    struct Heading {
        #[serde(rename = "$schema")]
        url: Option<String>,
        kind: Option<String>,
        schema: Option<IgnoredAny>,
    }
    let Heading { url, kind, schema } = serde_json::from_slice(bytes).ok()?;
    let is_schema = url.is_some_and(|url| url.contains("json-schema.org"));
    match kind.as_deref() {
        Some("campaign") => Some("a campaign report"),
        _ if is_schema && schema.is_none() => Some("a JSON Schema"),
        _ => None,
    }
}

fn replay_file(file: &Path, named: bool, options: &Replay) -> Outcome {
    let name = file.display();
    // Reading a pipe that happens to be in a directory would never end.
    if !named && fs::metadata(file).is_ok_and(|meta| !meta.is_file()) {
        return Outcome::Skipped("not a regular file");
    }
    let bytes = match crate::source::contents(file) {
        Ok(bytes) => bytes,
        Err(e) => return Outcome::Invalid(e),
    };
    if recording::replay::is_recording(&bytes) {
        return Outcome::Invalid(format!("{name}: a recording must be replayed by itself, without other files"));
    }
    if let Some(kind) = other_kind(&bytes).filter(|_| !named) {
        return Outcome::Skipped(kind);
    }
    ScenarioRun::new(file, &bytes, options).map_or_else(Outcome::Invalid, |run| Outcome::Ran(Box::new(run)))
}

/// The results of the files that have been replayed so far.
pub(crate) struct Suite<'a> {
    options: &'a Replay,
    began: Instant,
    cases: Vec<Case>,
    totals: Summary,
    exit: SimExit,
}

impl<'a> Suite<'a> {
    pub(crate) fn new(options: &'a Replay) -> Self {
        let totals = Summary::new(Settings { mutant: options.mutant.clone(), ..Settings::default() }, None);
        Self { options, began: Instant::now(), cases: Vec::new(), totals, exit: SimExit::Clean }
    }

    pub(crate) fn add_run(&mut self, run: &ScenarioRun) {
        self.totals.add(&run.ran, None);
        run.twins.iter().for_each(|twins| Totals::join(&mut self.totals.twins, &Totals::of(twins)));
        self.cases.push(run.case());
        self.exit = self.exit.worse(run.exit());
    }

    /// Records and prints the outcome of one file.
    fn add(&mut self, file: &Path, outcome: Outcome) {
        let (name, as_json) = (file.display().to_string(), self.options.json);
        match outcome {
            Outcome::Ran(run) => {
                print(&if as_json { run.json() } else { run.brief_text() });
                self.add_run(&run);
            }
            Outcome::Skipped(why) => {
                let line = json!({"file": name, "skipped": why}).to_string();
                print_line(&if as_json { line } else { format!("{}: skipped, {why}", plain_text(&name)) });
                self.cases.push(Case { message: why.into(), ..Case::new(name, Status::Skipped, "skipped") });
            }
            Outcome::Invalid(message) => {
                if as_json {
                    print_line(&json!({"file": name, "error": message}).to_string());
                }
                self.add_invalid(file, message);
            }
        }
    }

    /// Records a file that cannot be replayed, and prints the reason.
    pub(crate) fn add_invalid(&mut self, file: &Path, message: String) {
        self.exit = self.exit.worse(usage(&report::plain_lines(&message)));
        self.cases.push(Case { message, ..Case::new(file.display().to_string(), Status::Error, "invalid") });
    }

    fn count(&self, status: Status) -> usize {
        self.cases.iter().filter(|case| case.status == status).count()
    }

    fn without_failure(&self) -> usize {
        self.count(Status::Passed) + self.count(Status::PartlyChecked)
    }

    fn headline(&self) -> String {
        let (files, passed) = (count(self.cases.len() as u64, "file"), self.count(Status::Passed));
        let mut line = format!("{files}: {passed} passed, {} failed", self.count(Status::Failed));
        for (status, what) in
            [(Status::PartlyChecked, "partly checked"), (Status::Error, "invalid"), (Status::Skipped, "skipped")]
        {
            if self.count(status) > 0 {
                line += &format!(", {} {what}", self.count(status));
            }
        }
        line
    }

    fn print_summary(&self) {
        if !self.options.json {
            print_line(&self.headline());
            for case in self.cases.iter().filter(|case| case.is_bad() || case.status == Status::PartlyChecked) {
                print_line(&format!("  {}: {}", plain_text(&case.name), case.result));
            }
            return;
        }
        let summary = json!({
            "kind": "replay",
            "files": self.cases.len(),
            "passed": self.without_failure(),
            "partly_checked": self.count(Status::PartlyChecked),
            "failed": self.count(Status::Failed),
            "invalid": self.count(Status::Error),
            "skipped": self.count(Status::Skipped),
            "exit": self.exit as u8,
        });
        print_line(&summary.to_string());
    }

    /// Writes the requested reports and returns the exit code.
    pub(crate) fn finish(mut self) -> SimExit {
        self.totals.seconds = self.began.elapsed().as_secs_f64();
        let (title, headline, exit) = ("quorate sim replay".into(), self.headline(), self.exit);
        let results = Results { title, headline, exit, cases: self.cases, of_files: true, totals: &self.totals };
        if results.write(&self.options.reports) { exit } else { exit.worse(SimExit::Usage) }
    }
}

/// Replays several files, and prints their results in order.
pub(crate) fn replay(options: &Replay) -> SimExit {
    if options.shown.trace || options.shown.html.is_some() {
        return usage("--trace and --html show one run: name one file, or use --html-report for a page about all");
    }
    let files = match files_of(options) {
        Ok(files) => files,
        Err(e) => return usage(&e),
    };
    let (stop, next) = (Stop::on_signals(), AtomicUsize::new(0));
    let mut suite = Suite::new(options);
    let mut reported = 0;
    thread::scope(|scope| {
        let (send, outcomes) = mpsc::channel();
        for _ in 0..options.jobs {
            let (send, files, stop, next) = (send.clone(), &files, &stop, &next);
            scope.spawn(move || {
                while !stop.is_set() {
                    let index = next.fetch_add(1, Ordering::Relaxed);
                    let Some((file, named)) = files.get(index) else { break };
                    let _ = send.send((index, replay_file(file, *named, options)));
                }
            });
        }
        drop(send);
        let mut early = BTreeMap::new();
        for (index, outcome) in outcomes {
            early.insert(index, outcome);
            while let Some(outcome) = early.remove(&reported) {
                suite.add(&files[reported].0, outcome);
                reported += 1;
            }
        }
    });
    for (file, _) in &files[reported..] {
        suite.exit = suite.exit.worse(SimExit::Stopped);
        let message = "a signal interrupted the replay".into();
        suite.cases.push(Case { message, ..Case::new(file.display().to_string(), Status::Skipped, "not run") });
    }
    if suite.exit == SimExit::Clean && suite.without_failure() == 0 {
        suite.exit = usage("none of the files is a scenario");
    }
    suite.print_summary();
    suite.finish()
}
