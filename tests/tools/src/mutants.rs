//! `cargo tools-planted mutants`: checks that the fuzzer detects each planted bug without knowing which one is enabled, and
//! measures how long that takes.

pub(crate) mod args;
mod table;

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::{ErrorKind, Write as _};
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use quorate_sim::scenario::Scenario;
use quorate_sim_cli::findings;
use quorate_sim_cli::seed_run::{self, RunResult};
use quorate_support::exit::SimExit;
use quorate_support::input::{self, Limit};
use quorate_support::output::print;
use quorate_support::output::{self, usage};
use quorate_support::process;
use quorate_support::signals::Stop;

use crate::catalogue::{self, Row};
use args::Mutants;
use table::{Entry, Kill};

/// The interval between progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// The CPU time allowed for measuring the failure rate after the first detection. If that detection took longer, its
/// time is the limit instead.
const SAMPLE_CPU: Duration = Duration::from_secs(20);

/// The options of a search for one planted bug.
#[derive(Clone, Debug)]
pub struct SearchOptions {
    /// The seeds, in the order in which they are tried.
    pub seeds: Range<u64>,
    /// The total CPU time of all workers after which the bug counts as undetected.
    pub budget: Duration,
    /// The minimum number of seeds over which the failure rate is measured, unless the CPU time runs out first.
    pub trials: u64,
    /// The number of worker threads.
    pub jobs: u16,
}

/// The result of a search for one planted bug.
#[derive(Debug)]
pub struct SearchResult {
    /// The failing run with the lowest seed, and the cost of all runs up to and including it.
    pub kill: Option<(RunResult, Cost)>,
    /// The cost of all runs.
    pub total: Cost,
    /// The number of seeds that failed with the planted bug but not without it.
    pub failures: u64,
    /// The invariants that those seeds violated.
    pub invariants: BTreeSet<&'static str>,
}

/// The total cost of a set of runs.
#[derive(Clone, Copy, Default, Debug)]
pub struct Cost {
    /// The number of seeds run.
    pub runs: u64,
    /// The CPU time of the workers, including the control runs without the planted bug.
    pub cpu: Duration,
    /// The simulated time, in ms.
    pub virtual_ms: u64,
}

impl Cost {
    fn add(&mut self, other: Self) {
        self.runs += other.runs;
        self.cpu += other.cpu;
        self.virtual_ms += other.virtual_ms;
    }
}

/// The result of one seed. `killed` is set if the seed failed because of the planted bug.
struct Trial {
    ran: RunResult,
    killed: bool,
    cost: Cost,
}

/// Runs one seed with the planted bug. If it fails, runs it again without the bug, because a seed that fails anyway
/// proves nothing.
fn trial(id: &str, seed: u64, cpu_before: &mut Duration) -> Result<Trial, String> {
    let ran = seed_run::run(&seed_run::spec_of(seed, Some(id))?, None, false);
    let killed = ran.failed() && !seed_run::run(&seed_run::spec_of(seed, None)?, None, false).failed();
    let cpu = process::thread_cpu();
    let virtual_ms = ran.outcome.as_ref().map_or(0, |o| o.end_ms.unsigned_abs());
    let cost = Cost { runs: 1, cpu: cpu.saturating_sub(*cpu_before), virtual_ms };
    *cpu_before = cpu;
    Ok(Trial { ran, killed, cost })
}

/// A progress event of the search for a planted bug.
#[derive(Clone, Copy, Debug)]
pub enum SearchEvent<'a> {
    /// Another seed was tried. Holds the cost of all runs so far and the number that failed.
    Tried(&'a Cost, u64),
    /// The first failing seed is known. Holds its run and the cost of finding it; the failure rate is not yet measured.
    Killed(&'a RunResult, &'a Cost),
}

impl SearchResult {
    /// Computes the cost of finding the first failing seed and reports it, once no lower seed is still running.
    fn settle(&mut self, costs: &[(u64, Cost)], from: u64, over: bool, event: &mut impl FnMut(SearchEvent<'_>)) {
        let Some((ran, cost)) = self.kill.as_mut().filter(|(_, cost)| cost.runs == 0) else { return };
        let before: Vec<&Cost> = costs.iter().filter(|(seed, _)| *seed <= ran.seed).map(|(_, cost)| cost).collect();
        if over || before.len() as u64 > ran.seed - from {
            before.into_iter().for_each(|c| cost.add(*c));
            event(SearchEvent::Killed(ran, cost));
        }
    }
}

/// Runs seeds with the planted bug `id` until one fails, then runs more seeds to measure the failure rate.
///
/// # Errors
/// Fails if this build cannot enable that bug.
pub fn search(
    id: &str,
    how: &SearchOptions,
    stop: &Stop,
    mut event: impl FnMut(SearchEvent<'_>),
) -> Result<SearchResult, String> {
    seed_run::can_plant(id)?;
    // Seeds at or above `end` are not started. It is lowered once the bug has been detected.
    let end = AtomicU64::new(how.seeds.end);
    let next = AtomicU64::new(how.seeds.start);
    let mut result = SearchResult { kill: None, total: Cost::default(), failures: 0, invariants: BTreeSet::new() };
    let mut costs: Vec<(u64, Cost)> = Vec::new();
    thread::scope(|scope| {
        let (send, results) = mpsc::channel();
        for _ in 0..how.jobs {
            let (send, next, end) = (send.clone(), &next, &end);
            scope.spawn(move || {
                let mut cpu = process::thread_cpu();
                while !stop.is_set() {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= end.load(Ordering::Relaxed) {
                        break;
                    }
                    let Ok(trial) = trial(id, seed, &mut cpu) else { break };
                    if send.send(trial).is_err() {
                        break;
                    }
                }
            });
        }
        drop(send);
        let mut first_cpu = None;
        for Trial { ran, killed, cost } in results {
            result.total.add(cost);
            costs.push((ran.seed, cost));
            if killed {
                result.failures += 1;
                result.invariants.extend(ran.violation.as_ref().map(|v| v.invariant));
                first_cpu.get_or_insert(result.total.cpu);
                let tried = ran.seed - how.seeds.start + 1;
                if result.kill.as_ref().is_none_or(|(k, _)| k.seed > ran.seed) {
                    // Run at least twice as many seeds as the first detection took, because a single failure is a poor
                    // estimate of the rate.
                    end.fetch_min(how.seeds.start + how.trials.max(2 * tried), Ordering::Relaxed);
                    result.kill = Some((ran, Cost::default()));
                }
            }
            let limit = first_cpu.map_or(how.budget, |cpu| cpu + cpu.max(SAMPLE_CPU).min(how.budget));
            if result.total.cpu >= limit {
                end.store(0, Ordering::Relaxed);
            }
            result.settle(&costs, how.seeds.start, false, &mut event);
            event(SearchEvent::Tried(&result.total, result.failures));
        }
    });
    result.settle(&costs, how.seeds.start, true, &mut event);
    Ok(result)
}

/// Runs `cargo tools-planted mutants`. Exits with 1 if a planted bug goes undetected, and with 130 if interrupted before all
/// were tested.
pub(crate) fn run(options: &Mutants) -> SimExit {
    let chosen = match select_rows(&options.ids) {
        Ok(rows) => rows,
        Err(e) => return usage(&e),
    };
    let how = SearchOptions {
        seeds: options.seeds.clone(),
        budget: options.budget,
        trials: options.trials,
        jobs: options.jobs,
    };
    let known = match options.resume.as_deref().map(read_saved_entries).transpose() {
        Ok(known) => known.unwrap_or_default(),
        Err(e) => return usage(&e),
    };
    let files = [&options.table, &options.resume].into_iter().filter_map(|file| file.as_deref());
    if let Err(e) =
        output::check_writable(files).and_then(|()| options.out.as_deref().map_or(Ok(()), output::check_dir_writable))
    {
        return usage(&e);
    }
    let stop = Stop::on_signals();
    // Bugs that seeds rarely detect would use up their whole budget, so they are tested only when `--ids` names them.
    let is_tried = |row: &Row| row.is_planted() && (row.rare.is_none() || !options.ids.is_empty());
    let (planted, rows) = (chosen.iter().filter(|r| is_tried(r)).count(), chosen.len());
    let (mut entries, mut searched) = (Vec::new(), 0);
    for row in chosen {
        if stop.is_set() {
            break;
        }
        searched += usize::from(is_tried(row));
        let entry = if let Some(entry) = known.iter().find(|e| e.id() == row.id && (is_tried(row) || e.killed())) {
            print_text(options, &entry.words());
            entry.clone()
        } else if is_tried(row) {
            let progress = progress_printer(&row.id, searched, planted, how.budget);
            match test_planted_bug(options, row, &how, &stop, progress) {
                Ok(Some(entry)) => entry,
                Ok(None) => break,
                Err(e) => return usage(&e),
            }
        } else {
            let entry = Entry::new(row, None);
            print_text(options, &entry.words());
            entry
        };
        match (options.json, entry.is_left_out()) {
            (true, true) => eprint!("{}", entry.words()),
            (true, false) => print(&entry.json()),
            (false, _) => {}
        }
        entries.push(entry);
    }
    let is_complete = entries.len() == rows;
    if !is_complete {
        eprintln!("interrupted: the results are incomplete");
    }
    let totals = table::totals(&entries);
    if options.json {
        eprintln!("{totals}");
    } else {
        print(&format!("{totals}\n"));
    }
    if let Some(file) = options.table.as_ref().filter(|_| !is_complete) {
        eprintln!(
            "{}: not written because some planted bugs are untested; use --resume to test them over several calls",
            file.display()
        );
    } else if let Some(file) = &options.table
        && let Err(e) = std::fs::write(file, table::markdown(&entries, &options.command()))
    {
        return usage(&format!("cannot write {}: {e}", file.display()));
    }
    let exit = if is_complete { SimExit::Clean } else { SimExit::Stopped };
    if entries.iter().any(Entry::survived) { exit.worse(SimExit::Violation) } else { exit }
}

/// Searches for one planted bug and prints results as they arrive. Returns `None` if a signal interrupted the search
/// before it had a result.
fn test_planted_bug(
    options: &Mutants,
    row: &'static Row,
    how: &SearchOptions,
    stop: &Stop,
    mut progress: impl FnMut(&Cost, u64),
) -> Result<Option<Entry>, String> {
    print_text(options, &Entry::new(row, None).planted());
    let found = search(&row.id, how, stop, |event| match event {
        SearchEvent::Tried(cost, failures) => progress(cost, failures),
        SearchEvent::Killed(ran, cost) => {
            print_text(options, &Entry::new(row, Some(Kill::first(ran, cost))).killed_by())
        }
    })?;
    if found.kill.is_none() && stop.is_set() {
        return Ok(None);
    }
    let entry = Entry::new(row, Some(kill(options, &found)));
    print_text(options, &entry.rate());
    options.resume.as_deref().map_or(Ok(()), |file| append(file, &entry.json()))?;
    Ok(Some(entry))
}

/// Prints human-readable text, unless `--json` was given.
fn print_text(options: &Mutants, text: &str) {
    if !options.json {
        print(text);
    }
}

/// Reads the results that an earlier call saved for `--resume`. Returns no entries if the file does not exist yet.
fn read_saved_entries(file: &Path) -> Result<Vec<Entry>, String> {
    match input::read_text(file, Limit::REPORT) {
        Ok(text) => {
            let mut entries = Vec::new();
            for (n, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
                // A valid row that no longer matches a planted bug in the catalogue is ignored.
                let is_row =
                    serde_json::from_str::<serde_json::Value>(line).is_ok_and(|row| row["killed"].is_boolean());
                if !is_row {
                    let what = "not a result line of `cargo tools-planted mutants --json`; remove this line or use another file";
                    return Err(format!("{}:{}: {what}", file.display(), n + 1));
                }
                entries.extend(Entry::parse(line));
            }
            Ok(entries)
        }
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(e) => Err(format!("{}: {e}", file.display())),
    }
}

fn append(file: &Path, line: &str) -> Result<(), String> {
    let opened = OpenOptions::new().create(true).append(true).open(file);
    opened.and_then(|mut f| f.write_all(line.as_bytes())).map_err(|e| format!("{}: {e}", file.display()))
}

/// Returns the catalogue rows with the given ids, or all rows if `ids` is empty.
fn select_rows(ids: &[String]) -> Result<Vec<&'static Row>, String> {
    if let Some(id) = ids.iter().find(|id| !catalogue::rows().any(|r| r.id == **id)) {
        let known: Vec<&str> = catalogue::rows().map(|r| &*r.id).collect();
        return Err(format!("unknown planted bug {id:?}; valid ids: {}", known.join(" ")));
    }
    Ok(catalogue::rows().filter(|r| ids.is_empty() || ids.contains(&r.id)).collect())
}

/// Returns a callback that prints the progress of a search to standard error.
fn progress_printer(id: &'static str, n: usize, of: usize, budget: Duration) -> impl FnMut(&Cost, u64) {
    let mut last_report = Instant::now();
    move |cost, failures| {
        if last_report.elapsed() >= PROGRESS_INTERVAL {
            last_report = Instant::now();
            let (cpu, most) = (cost.cpu.as_secs_f64(), budget.as_secs_f64());
            eprintln!("{id} ({n} of {of}): {} seeds, {failures} failed, {cpu:.0} of {most} CPU s", cost.runs);
        }
    }
}

fn kill(options: &Mutants, found: &SearchResult) -> Kill {
    let Some((ran, cost)) = &found.kill else { return Kill::survived(found) };
    let file = options.out.as_ref().and_then(|out| findings::save_failure(ran, out));
    Kill::new(found, ran, cost, replays(ran), file)
}

/// Returns whether the run's scenario, serialised and parsed again, reproduces the same result.
#[must_use]
pub fn replays(ran: &RunResult) -> bool {
    let text = ran.scenario("again").to_text();
    let Ok(scenario) = Scenario::parse("again", &text) else { return false };
    findings::differences(&scenario, &seed_run::run(&scenario.spec, None, false)).is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `--resume` appends to its file, so accepting an unrelated file would corrupt it.
    #[test]
    fn resume_rejects_an_unrelated_file() {
        let file = std::env::temp_dir().join(format!("quorate-resume-{}", std::process::id()));
        let row = catalogue::rows().find(|row| row.is_planted()).expect("the catalogue has planted bugs");
        std::fs::write(&file, Entry::new(row, Some(Kill::default())).json()).expect("writable");
        assert_eq!(read_saved_entries(&file).map(|rows| rows.len()), Ok(1));
        std::fs::write(&file, "\n{\"schema\": \"quorate-scenario/1\"}\n").expect("writable");
        let refused = read_saved_entries(&file).map(|rows| rows.len());
        std::fs::remove_file(&file).expect("the test created the file");
        assert!(refused.is_err_and(|e| e.contains(":2: not a result line")));
    }
}
