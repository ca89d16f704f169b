//! `cargo tools-planted renew`: brings the scenario files, the corpus and the table of planted bugs up to date.

pub(crate) mod args;
mod files;
mod seeds;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, mpsc};
use std::thread;

use quorate_sim_cli::report;
use quorate_sim_cli::seed_run::{self, RunResult};
use quorate_support::exit::SimExit;
use quorate_support::output::{self, print_line, usage};
use quorate_support::progress::{self, Progress};
use quorate_support::signals::Stop;
use serde_json::json;

use crate::catalogue;
use args::Renew;
pub use files::flaw;

const SCENARIOS: &str = "scenarios";

/// The state that the threads of the command share.
struct Renewal<'a> {
    options: &'a Renew,
    stop: Stop,
    exit: Mutex<SimExit>,
}

impl Renewal<'_> {
    /// Prints what has become of a file, and keeps the worst exit code.
    fn tell(&self, file: &Path, result: &str, reason: &str, exit: SimExit) {
        let line = json!({"file": file.display().to_string(), "result": result, "reason": reason});
        print_line(&if self.options.json {
            line.to_string()
        } else {
            format!("{result}: {}: {reason}", file.display())
        });
        self.exit.lock().into_iter().for_each(|mut worst| *worst = worst.worse(exit));
    }

    fn write(&self, file: &Path, text: &str, result: &str, reason: &str) {
        if std::fs::read(file).is_ok_and(|old| old == text.as_bytes()) {
            return;
        }
        match report::save_text(text, file) {
            true => self.tell(file, result, reason, SimExit::Clean),
            false => self.tell(file, "stale", "it cannot be written", SimExit::Usage),
        }
    }

    /// Saves a run that has failed without a planted bug.
    fn save_failure(&self, ran: &RunResult, name: &str) {
        let file = self.options.out.join(format!("quorate-{name}-seed-{}.json", ran.seed));
        let is_saved = report::save(&ran.scenario(name), &file);
        let reason = ran.violation.as_ref().map(|v| format!("{}: {}", v.invariant, v.text)).unwrap_or_default();
        self.tell(
            &file,
            "failed",
            &reason,
            SimExit::of(ran.verdict).worse(if is_saved { SimExit::Clean } else { SimExit::Usage }),
        );
    }

    /// Applies `work` to the items on all threads, and returns the results in order. A signal leaves some out.
    fn map<T: Sync, R: Send>(&self, what: &str, items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
        let (next, mut done, mut progress) = (AtomicUsize::new(0), Vec::new(), Progress::start());
        thread::scope(|scope| {
            let (send, results) = mpsc::channel();
            for send in vec![send; self.options.jobs.into()] {
                let (next, work) = (&next, &work);
                scope.spawn(move || {
                    let claimed = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
                    let mut claimed = claimed.take_while(|at| *at < items.len() && !self.stop.is_set());
                    claimed.try_for_each(|at| send.send((at, work(&items[at]))).ok())
                });
            }
            loop {
                match results.recv_timeout(progress::INTERVAL) {
                    Err(mpsc::RecvTimeoutError::Disconnected) => break,
                    result => done.extend(result),
                }
                progress.report_once(format!("{} of {} {what}", done.len(), items.len()));
            }
        });
        done.sort_by_key(|(at, _)| *at);
        done.into_iter().map(|(_, result)| result).collect()
    }

    fn run(&self) -> Result<(), String> {
        let is_whole = self.options.paths.is_empty();
        if is_whole && !(Path::new(SCENARIOS).is_dir() && Path::new("sim").is_dir()) {
            return Err("there are no directories scenarios and sim here; go to the root of a checkout".into());
        }
        output::check_dir_writable(&self.options.out)?;
        let all = [PathBuf::from(SCENARIOS)];
        let list = files::read(if is_whole { &all } else { &self.options.paths })?;
        let is_named = |id: &str| list.iter().any(|(_, scenario)| scenario.expect.mutants.contains_key(id));
        let needed = catalogue::rows().find(|row| row.is_planted() && (is_whole || is_named(&row.id)));
        needed.map_or(Ok(()), |row| seed_run::can_plant(&row.id))?;
        self.map("scenario files", &list, |(file, scenario)| self.renew_file(file, scenario));
        if is_whole {
            let new: Vec<_> = catalogue::rows().filter(|row| row.is_planted() && !is_named(&row.id)).collect();
            self.map("new planted bugs", &new, |row| self.add_file(row));
            let has_changed = self.renew_corpus();
            self.renew_table(&files::read(&all)?, has_changed);
        }
        Ok(())
    }
}

/// Runs `cargo tools-planted renew`.
pub(crate) fn run(options: &Renew) -> SimExit {
    let renewal = Renewal { options, stop: Stop::on_signals(), exit: Mutex::new(SimExit::Clean) };
    let result = renewal.run().map_or_else(|e| usage(&e), |()| SimExit::Clean);
    let stopped = if renewal.stop.is_set() { SimExit::Stopped } else { SimExit::Clean };
    let exit = renewal.exit.into_inner().unwrap_or(SimExit::Panic).worse(result).worse(stopped);
    if exit == SimExit::Clean {
        eprintln!("everything is up to date");
    }
    exit
}
