//! Loads the input of a command, which is a seed or a scenario file, and optionally enables a planted bug in it.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Mutex;

use quorate_sim::report::plain_text;
use quorate_sim::scenario::{self, Expect, Locator, Problem, Scenario};
use quorate_support::encoding::as_utf8;
use quorate_support::input::{self, Limit};

use crate::args;
use crate::seed_run;

/// Reads a scenario file. If `mutant` is given, it replaces any planted bug that the file enables.
///
/// # Errors
/// Fails if the file is unreadable or invalid, or if this build cannot enable the planted bug.
pub fn file(path: &Path, mutant: Option<&str>) -> Result<Scenario, String> {
    read(path, &contents(path)?, mutant).map(|(scenario, _)| scenario)
}

/// Reads a scenario file or a recording, and converts text to UTF-8.
pub(crate) fn contents(path: &Path) -> Result<Vec<u8>, String> {
    let limit_of =
        |start: &[u8]| if crate::recording::replay::is_recording(start) { Limit::RECORDING } else { Limit::SCENARIO };
    input::read_by_start(path, limit_of).map(as_utf8).map_err(|e| format!("{}: {e}", path.display()))
}

/// Parses the contents of a scenario file, and returns the scenario with its text.
///
/// # Errors
/// Fails for the same reasons as [`file()`].
pub fn read<'a>(path: &Path, bytes: &'a [u8], mutant: Option<&str>) -> Result<(Scenario, &'a str), String> {
    let (mut scenario, text) = parse(path, bytes)?;
    if let Some(Err(e)) = scenario.spec.mutant.as_deref().map(seed_run::can_plant) {
        return Err(Problem::at(&path.display().to_string(), text, "build.mutant", e).to_string());
    }
    if let Some(id) = mutant {
        seed_run::can_plant(id)?;
        scenario.spec = scenario.planted(id);
    }
    Ok((scenario, text))
}

/// Like [`read`], but also accepts a scenario that this build cannot run.
pub(crate) fn parse<'a>(path: &Path, bytes: &'a [u8]) -> Result<(Scenario, &'a str), String> {
    let name = path.display().to_string();
    if crate::recording::replay::is_recording(bytes) {
        return Err(format!("{name}: this is a server recording, not a scenario; use `quorate sim replay`"));
    }
    let text = scenario::text(&name, bytes).map_err(|problem| problem.to_string())?;
    // Callers start the message with "error: ", so the further lines get that prefix here.
    let scenario =
        Scenario::parse_all(&name, text).map_err(|problems| problems.to_string().replace('\n', "\nerror: "))?;
    print_notes(&name, text);
    Ok((scenario, text))
}

/// Says which keys of a scenario file no longer have an effect. Each is named once, because `sim attach` reads a file
/// for every run.
pub fn print_notes(name: &str, text: &str) {
    static PRINTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    for note in Locator::new(name, text).notes().iter().map(ToString::to_string) {
        if PRINTED.lock().is_ok_and(|mut printed| printed.insert(note.clone())) {
            eprintln!("note: {}", plain_text(&note));
        }
    }
}

/// Interprets `text` as a seed (decimal or 0x…) or, failing that, as the path of a scenario file.
///
/// # Errors
/// Fails for the same reasons as [`file()`].
pub fn seed_or_file(text: &str, mutant: Option<&str>) -> Result<Scenario, String> {
    // A file takes precedence over a commit hash of the same spelling.
    let commit = || args::seed_or_commit(text).ok().filter(|_| !Path::new(text).exists());
    let Some(seed) = args::seed(text).ok().or_else(commit) else {
        let path = Path::new(text);
        if matches!(path.try_exists(), Ok(false)) && !text.contains(['.', '/']) {
            return Err(format!("{text:?} is neither a seed (such as 7 or 0x7) nor an existing file"));
        }
        return file(path, mutant);
    };
    let spec = seed_run::spec_of(seed, mutant)?;
    let name = mutant.map_or_else(|| format!("seed-{seed}"), |id| format!("{id}-seed-{seed}"));
    let mut scenario = Scenario::new(name, spec);
    scenario.expect = Expect::default();
    Ok(scenario)
}
