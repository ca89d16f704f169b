//! Repeats a command on fresh ensembles under other faults each time, and saves the smallest scenario that fails it.
//!
//! A first run without faults shows that the command can pass, and which requests it sends. Faults are blamed for a
//! failure only if it recurs with them, and the command then passes without them again. The runs take turns, because
//! most test runners cannot share their working directory.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_support::exit::{Exit, SimExit};
use quorate_support::output::{check_writable, print, print_line};
use quorate_support::progress::note;
use quorate_support::text::{count, escape_controls, json};
use serde::Serialize;

use super::chaos::{self, Choices, Step};
use super::child::exit_code_for_signal;
use super::launch::fail;
use super::outcome::Outcome;
use super::run::{Interruptions, SERVER_FAILED, TempDir, refuse, run_once};
use super::script::Playable;
use crate::args::Dev;

const DEFAULT_FILE: &str = "quorate-failure.json";
/// A run with faults may take this many times as long as the one without, plus the faults and [`TIMEOUT_SLACK`].
const TIMEOUT_FACTOR: u32 = 5;
/// It covers a client library's own timeouts, which do not depend on the length of the test.
const TIMEOUT_SLACK: Duration = Duration::from_secs(60);
/// How often a failure is given the chance to recur. Real timing varies, so a real bug may pass a run.
const REPEATS: usize = 3;
/// How much of a failed command's output is shown.
const TAIL_BYTES: u64 = 4096;
const TAIL_LINES: usize = 20;

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Verdict {
    Passed,
    /// Faults make the command fail.
    Failed,
    FailedWithoutFaults,
    /// The command failed once under faults, but passed under the same faults again.
    NotReproduced,
    /// No fault met the application.
    Untested,
    QuorateFailed,
}

impl Verdict {
    fn has_scenario(self) -> bool {
        self != Self::FailedWithoutFaults
    }
}

/// The result of a search, as `--json` prints it.
#[derive(Serialize)]
struct Report {
    result: Verdict,
    exit_code: u8,
    message: String,
    runs: u64,
    /// The number of runs in which a fault met the application.
    runs_met: u64,
    /// The saved scenario, and the command line that plays it.
    scenario: Option<String>,
    replay: Option<String>,
    /// Whether the saved scenario has failed the command a second time.
    reproduced: Option<bool>,
    /// The file with the output of the failed run.
    log: Option<String>,
    failed_run: Option<Outcome>,
}

/// One run of the command.
struct Trial {
    scenario: String,
    timeout: Option<Duration>,
    outcome: Outcome,
}

/// Why a search ends early.
enum Stop {
    /// A signal, or an error that has been printed.
    Exit(u8),
    Verdict(Verdict, String, Box<Trial>),
}

struct Search<'a> {
    options: &'a Dev,
    interruptions: Interruptions,
    file: PathBuf,
    /// Holds the output of the latest run, and of the failure that will be reported.
    scratch: TempDir,
    /// How long the run without faults took.
    baseline: Option<Duration>,
    runs: u64,
    runs_met: u64,
    /// The number of replies that `--max-replies` has kept from being lost.
    spared_replies: usize,
    reproduced: Option<bool>,
}

/// Returns the exit code of the process.
pub(super) fn search(options: &Dev) -> Result<u8, Exit> {
    let choices = Choices::named(&options.faults, options).map_err(refuse)?;
    let file = options.save_scenario.clone().unwrap_or_else(|| DEFAULT_FILE.into());
    check_writable([&*file, &log_file(&file)]).map_err(refuse)?;
    let (interruptions, scratch) = (Interruptions::watch()?, TempDir::new()?);
    let mut search = Search {
        options,
        interruptions,
        file,
        scratch,
        baseline: None,
        runs: 0,
        runs_met: 0,
        spared_replies: 0,
        reproduced: None,
    };
    let report = match search.explore(&choices) {
        Ok(()) => search.conclude(),
        Err(Stop::Verdict(verdict, message, trial)) => match search.save(&trial, verdict.has_scenario()) {
            Ok(()) => search.report_failure(verdict, message, *trial),
            Err(code) => return Ok(code),
        },
        Err(Stop::Exit(code)) => return Ok(code),
    };
    if options.json {
        print_line(&json(&report))
    } else {
        print(&report.text())
    }
    Ok(report.exit_code)
}

impl Search<'_> {
    fn explore(&mut self, choices: &Choices) -> Result<(), Stop> {
        let Outcome { application, story, .. } = self.run("without faults", &[])?.outcome;
        self.baseline = Some(Duration::from_millis(story.duration_ms));
        let writes = &application.successful_writes;
        match self.options.seeds.clone() {
            _ if application.requests == 0 => Ok(()),
            Some(mut seeds) => {
                seeds.try_for_each(|seed| self.attempt(&format!("seed {seed}"), choices.steps(seed, &application)))
            }
            None => {
                let count = self.options.max_replies.map_or(writes.len(), |max| writes.len().min(max as usize));
                self.spared_replies = writes.len() - count;
                let mut chosen = (0..count).map(|i| writes[i * writes.len() / count]);
                chosen.try_for_each(|n| self.attempt(&format!("lost reply to write {n}"), vec![Step::drop_reply(n)]))
            }
        }
    }

    /// Runs the command under these steps. A failure ends the search.
    fn attempt(&mut self, label: &str, mut steps: Vec<Step>) -> Result<(), Stop> {
        let mut smallest = self.run(label, &steps)?;
        if smallest.outcome.exit_code == 0 {
            return Ok(());
        }
        self.keep_output()?;
        match self.investigate(label, &mut steps, &mut smallest) {
            Ok((verdict, message)) => Err(Stop::Verdict(verdict, message, Box::new(smallest))),
            // An interrupted search keeps what it has found.
            Err(stop @ Stop::Exit(_)) => Err(self.save(&smallest, true).map_or_else(Stop::Exit, |()| stop)),
            Err(stop) => Err(stop),
        }
    }

    /// Removes each step without which the command fails in the same way, and tests whether the others are the cause.
    fn investigate(
        &mut self,
        label: &str,
        steps: &mut Vec<Step>,
        smallest: &mut Trial,
    ) -> Result<(Verdict, String), Stop> {
        // Real timing varies, so a step that is not needed may seem so once.
        for index in (0..steps.len()).rev().chain((0..steps.len()).rev()) {
            if index >= steps.len() {
                continue;
            }
            let fewer = [&steps[..index], &steps[index + 1..]].concat();
            if fewer.is_empty() {
                break;
            }
            let trial = self.run(&format!("{label} with {}", count(fewer.len() as u64, "fault")), &fewer)?;
            if trial.outcome.exit_code == smallest.outcome.exit_code {
                self.keep_output()?;
                (*smallest, *steps) = (trial, fewer);
            }
        }
        let mut has_recurred = false;
        for _ in 0..REPEATS {
            has_recurred = self.run(&format!("{label} again"), steps)?.outcome.exit_code == smallest.outcome.exit_code;
            if has_recurred {
                break;
            }
        }
        self.reproduced = Some(has_recurred);
        if !has_recurred {
            let message = "no fault is blamed, because the failure did not recur under the same faults: the command is \
                           flaky, or its bug depends on timing";
            return Ok((Verdict::NotReproduced, message.to_owned()));
        }
        // It comes last, because any earlier run may have left something behind that fails all later ones.
        self.run("without faults again", &[])?;
        let faults = count(steps.len() as u64, "fault");
        let message =
            format!("the command fails under {faults} ({label}); the failure recurs, and vanishes without faults");
        Ok((Verdict::Failed, message))
    }

    /// Runs the command once. A failure that the faults cannot have caused stops the search.
    fn run(&mut self, label: &str, steps: &[Step]) -> Result<Trial, Stop> {
        let faults: Duration = steps.iter().map(|step| step.lasts).sum();
        let allowed = self.baseline.map(|baseline| baseline * TIMEOUT_FACTOR + faults + TIMEOUT_SLACK);
        let timeout = self.options.timeout.or(allowed.map(|allowed| Duration::from_secs(allowed.as_secs())));
        let scenario = chaos::scenario(label, self.options, timeout.unwrap_or(TIMEOUT_SLACK), steps);
        let mut options = Dev { timeout, ..self.options.clone() };
        let script = Playable::parse(label, &scenario, &mut options).map_err(|why| Stop::Exit(refuse(why).code()))?;
        let output = File::create(self.output()).map_err(|e| Stop::Exit(cannot_write(&self.output(), &e)))?;

        self.runs += 1;
        note(&format!("quorate dev: run {}: {label}", self.runs));
        let outcome = run_once(options, Some(script), Some(output), &self.interruptions);
        if let Some(signal) = self.interruptions.signal() {
            return Err(Stop::Exit(exit_code_for_signal(signal)));
        }
        let trial = Trial { scenario, timeout, outcome: outcome.map_err(Stop::Exit)? };
        let is_met = trial.outcome.application.faults_met() > 0;
        // The faults that the command injects itself are no search.
        self.runs_met += u64::from(is_met && !steps.is_empty());
        let (verdict, message) = match trial.outcome.server_failure() {
            Some(failure) => (Verdict::QuorateFailed, failure),
            None if trial.outcome.exit_code == 0 => return Ok(trial),
            None if self.runs == 1 => (Verdict::FailedWithoutFaults, "the command fails without faults".to_owned()),
            None if steps.is_empty() => {
                let message = "no fault is blamed, because the command now fails without faults too; look for \
                               state that outlives a run";
                (Verdict::FailedWithoutFaults, message.to_owned())
            }
            None if is_met => return Ok(trial),
            None => {
                (Verdict::FailedWithoutFaults, "the command is flaky: it failed before any fault met it".to_owned())
            }
        };
        self.keep_output()?;
        Err(Stop::Verdict(verdict, message, Box::new(trial)))
    }

    fn output(&self) -> PathBuf {
        self.scratch.path.join("output")
    }

    fn kept_output(&self) -> PathBuf {
        self.scratch.path.join("failure")
    }

    /// Makes the latest run's output the one that [`Self::save`] saves.
    fn keep_output(&self) -> Result<(), Stop> {
        fs::rename(self.output(), self.kept_output()).map_err(|e| Stop::Exit(cannot_write(&self.kept_output(), &e)))
    }

    fn save(&self, trial: &Trial, with_scenario: bool) -> Result<(), u8> {
        let log = log_file(&self.file);
        fs::copy(self.kept_output(), &log).map_err(|e| cannot_write(&log, &e))?;
        if with_scenario {
            fs::write(&self.file, &trial.scenario).map_err(|e| cannot_write(&self.file, &e))?;
        }
        Ok(())
    }

    fn report(&self, result: Verdict, exit_code: u8, message: String) -> Report {
        let Self { runs, runs_met, reproduced, .. } = *self;
        let (scenario, replay, log, failed_run) = (None, None, None, None);
        Report { result, exit_code, message, runs, runs_met, scenario, replay, reproduced, log, failed_run }
    }

    fn conclude(&self) -> Report {
        if self.runs_met > 0 {
            let mut message =
                format!("passed {}; faults met the command in {}", count(self.runs, "run"), self.runs_met);
            if self.spared_replies > 0 {
                message += &format!("; {} not tried", count(self.spared_replies as u64, "write"));
            }
            return self.report(Verdict::Passed, 0, message);
        }
        let why = match (self.runs, &self.options.seeds) {
            (1, Some(_)) => "it sent no request to $QUORATE_CONNECT without TLS",
            (1, None) => "it made no successful write to $QUORATE_CONNECT without TLS",
            _ => "try more seeds or other faults",
        };
        let message = format!("nothing was tested, because no fault met the command: {why}");
        self.report(Verdict::Untested, SimExit::Unexpected as u8, message)
    }

    fn report_failure(&self, verdict: Verdict, message: String, trial: Trial) -> Report {
        let exit_code = if verdict == Verdict::QuorateFailed { SERVER_FAILED } else { trial.outcome.exit_code };
        Report {
            scenario: verdict.has_scenario().then(|| self.file.display().to_string()),
            replay: matches!(verdict, Verdict::Failed | Verdict::QuorateFailed).then(|| self.replay_command(&trial)),
            log: Some(log_file(&self.file).display().to_string()),
            failed_run: Some(trial.outcome),
            ..self.report(verdict, exit_code, message)
        }
    }

    fn replay_command(&self, trial: &Trial) -> String {
        let mut words = vec!["--scenario".to_owned(), self.file.display().to_string()];
        words.extend(self.options.config.iter().flat_map(|(key, value)| ["--set".into(), format!("{key}={value}")]));
        let timeout = trial.timeout.filter(|_| trial.outcome.timed_out);
        words.extend(timeout.into_iter().flat_map(|time| ["--timeout".into(), format!("{}ms", time.as_millis())]));
        words.push("--".to_owned());
        words.extend(self.options.command.iter().map(|word| word.to_string_lossy().into_owned()));
        words.iter().fold("quorate dev".to_owned(), |line, word| format!("{line} {}", shell_word(word)))
    }
}

impl Report {
    fn text(&self) -> String {
        let mut text = String::new();
        if let (Some(log), Some(outcome)) = (&self.log, &self.failed_run) {
            let tail = tail(Path::new(log)).unwrap_or_default();
            if !tail.is_empty() {
                text += &format!("\nThe end of the command's output ({log} has all of it):\n{tail}");
            }
            text += &outcome.text();
        }
        text += &format!("\nquorate dev: {}\n", self.message);
        match (&self.scenario, &self.replay) {
            (Some(scenario), Some(replay)) => text += &format!("Saved {scenario}. To repeat the run:\n  {replay}\n"),
            (Some(scenario), None) => text += &format!("The faults of that run are in {scenario}.\n"),
            (None, _) => {}
        }
        escape_controls(&text, &['\n', '\t']).into_owned()
    }
}

fn log_file(scenario: &Path) -> PathBuf {
    scenario.with_added_extension("log")
}

/// Prints the error, and returns the exit code.
fn cannot_write(path: &Path, e: &io::Error) -> u8 {
    fail(Exit::Unexpected, format!("cannot write {}: {e}", path.display())).code()
}

/// Returns the last lines of a file, indented.
fn tail(path: &Path) -> io::Result<String> {
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(TAIL_BYTES)))?;
    file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    Ok(lines[lines.len().saturating_sub(TAIL_LINES)..].iter().flat_map(|line| ["  | ", line, "\n"]).collect())
}

fn shell_word(word: &str) -> String {
    let is_plain = !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "_-+=/.,:@%".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
