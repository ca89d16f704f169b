//! `quorate sim fuzz`: runs many seeds on several threads, and reports progress and totals.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use quorate_sim::scenario::{DETERMINISM, Locator, Scenario};
use quorate_sim::twins::Comparison;
use quorate_sim::{Options, RunSpec};
use quorate_support::exit::SimExit;
use quorate_support::input::{self, Limit};
use quorate_support::output;
use quorate_support::output::print;
use quorate_support::signals::Stop;

use crate::args::Fuzz;
use crate::campaign::{Ended, Failure, ScenarioFile, Settings, Span, Summary};
use crate::ci::Results;
use crate::corpus::{Corpus, CorpusBuilder};
use crate::minimise::{self, Bounds};
use crate::reach::Reach;
use crate::resume::{Checkpoint, first_unused};
use crate::seed_run::{self, RunResult, UNEXPECTED};
use crate::twins::Totals;
use crate::{findings, report, shown, source};

/// The interval between progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The wall-clock time limit for minimising one failure.
const MINIMISE_TIME_LIMIT: Duration = Duration::from_secs(60);

/// The runs of a campaign.
struct Plan<'a> {
    options: &'a Fuzz,
    /// The seeds, which are started in order. With a `list`, these are positions in it.
    seeds: Span,
    list: Option<&'a [u64]>,
    /// The seeds that have run before the campaign was resumed.
    used: &'a [Span],
    /// The deadline after which no new seed is started. A run that has started always finishes.
    until: Option<Instant>,
    /// The scenario to run under each seed. Without it, each seed generates its own.
    scenario: Option<&'a Scenario>,
}

/// Runs the seeds of a plan, and returns the range that has run.
///
/// `each` is called with every result as it arrives, and with `None` periodically while there is none. A result comes
/// with the comparison that `--zookeeper` asks for. `each` returns whether to continue.
fn run_seeds(
    plan: &Plan<'_>,
    stop: &Stop,
    mut each: impl FnMut(Option<(RunResult, Option<Comparison>)>) -> bool,
) -> Span {
    let Plan { options, list, used, .. } = *plan;
    let next = AtomicU64::new(plan.seeds.from);
    let ended = Stop::default();
    thread::scope(|scope| {
        let (send, results) = mpsc::channel();
        for _ in 0..options.jobs {
            let send = send.clone();
            let (next, ended) = (&next, &ended);
            scope.spawn(move || {
                while !stop.is_set() && !ended.is_set() && plan.until.is_none_or(|at| Instant::now() < at) {
                    // The counter never passes the end of the range, so its final value shows which seeds have run.
                    let claim = |at| (at < plan.seeds.to).then(|| first_unused(used, at).clamp(at + 1, plan.seeds.to));
                    let Ok(at) = next.try_update(Ordering::Relaxed, Ordering::Relaxed, claim) else { break };
                    if first_unused(used, at) != at {
                        continue;
                    }
                    let seed = list.map_or(at, |list| list[at as usize]);
                    if options.kind.as_ref().is_some_and(|kind| kind != RunSpec::from_seed(seed).kind().name()) {
                        continue;
                    }
                    let ran = run_seed(seed, plan);
                    let twins = options.zookeeper.then(|| ran.twins.clone().or_else(|| seed_run::twins_of(&ran.spec)));
                    if send.send((ran, twins.flatten())).is_err() {
                        break;
                    }
                }
            });
        }
        drop(send);
        loop {
            let result = match results.recv_timeout(PROGRESS_INTERVAL / 4) {
                Ok(ran) => Some(ran),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => break,
            };
            if !each(result) {
                ended.now();
            }
        }
    });
    Span { from: plan.seeds.from, to: next.into_inner() }
}

fn run_seed(seed: u64, plan: &Plan<'_>) -> RunResult {
    let (options, scenario) = (plan.options, plan.scenario.map(|scenario| scenario.with_seed(seed)));
    let generated = || seed_run::with_mutant(RunSpec::from_seed(seed), options.common.mutant.as_deref());
    let spec = scenario.as_ref().map_or_else(generated, |scenario| scenario.spec.clone());
    let reach = options.reach.is_some() || options.write_corpus.is_some();
    let mut ran = seed_run::run_with_options(&spec, Options { reach, ..Options::default() });
    if options.twice && ran.verdict != DETERMINISM {
        seed_run::compare(&mut ran, &seed_run::run(&spec, None, false));
    }
    if let Some(scenario) = &scenario {
        findings::check_expectations(scenario, &mut ran);
    }
    ran
}

/// Returns the current Unix time in ms, as a first seed that earlier campaigns are unlikely to have used.
fn fresh_base() -> u64 {
    SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(0))
}

/// Prints a progress line every two seconds.
struct Progress {
    began: Instant,
    last_report: Instant,
    /// The number of runs before this process resumed the campaign.
    earlier: u64,
    count: Option<u64>,
    until: Option<Instant>,
}

impl Progress {
    fn report(&mut self, totals: &Summary) {
        if self.last_report.elapsed() < PROGRESS_INTERVAL {
            return;
        }
        self.last_report = Instant::now();
        let rate = (totals.runs - self.earlier) as f64 / self.began.elapsed().as_secs_f64();
        let mut line = format!("{} runs", totals.runs);
        let mut left = self.until.map(|at| at.saturating_duration_since(Instant::now()).as_secs_f64());
        if let Some(count) = self.count {
            line = format!("{} of {count} runs", totals.runs);
            if rate > 0.0 {
                let by_count = count.saturating_sub(totals.runs) as f64 / rate;
                left = Some(left.map_or(by_count, |by_time| by_time.min(by_count)));
            }
        }
        let _ = write!(line, ", {rate:.1}/s");
        if let Some(left) = left {
            let _ = write!(line, ", {left:.0} s left");
        }
        eprintln!("{line}, {} failed", totals.failed());
    }
}

/// The duration of a campaign that is given neither `--seeds` nor `--for`.
const DEFAULT_DURATION: Duration = Duration::from_secs(60);

/// Returns the seeds of the whole campaign, unless it is open-ended, and the seeds that this process runs.
fn seeds_of(options: &Fuzz, checkpoint: Option<&Checkpoint<'_>>) -> Result<(Option<Span>, Span), String> {
    let from = options.base.or_else(|| checkpoint?.first_seed()).unwrap_or_else(fresh_base);
    let counted = options.runs.map(|runs| {
        let to = from.checked_add(runs).ok_or("--base plus --runs exceeds the largest 64-bit number");
        to.map(|to| Span { from, to })
    });
    let whole = options.seeds.as_ref().map(|s| Span { from: s.start, to: s.end }).or(counted.transpose()?);
    match (whole, options.shard) {
        (Some(whole), Some(shard)) if options.seeds.is_some() || options.base.is_some() => {
            Ok((Some(whole), shard.part(whole)))
        }
        (_, Some(_)) => {
            Err("--shard needs --seeds, or --base with --runs, so that all shards split the same seeds".into())
        }
        (whole, None) => Ok((whole, whole.unwrap_or(Span { from, to: u64::MAX }))),
    }
}

/// Identifies a campaign's scenario. The hash is compared only between reports of the same version.
fn identify(file: &Path, scenario: &Scenario) -> ScenarioFile {
    let mut hasher = DefaultHasher::new();
    scenario.to_text().hash(&mut hasher);
    ScenarioFile { file: file.display().to_string(), hash: format!("{:#018x}", hasher.finish()) }
}

fn read_corpus(file: &Path) -> Result<Corpus, String> {
    let name = file.display().to_string();
    Corpus::parse(&name, &input::read_text(file, Limit::SCENARIO).map_err(|e| format!("{name}: {e}"))?)
}

/// A scenario with the entries of its file's `faults`.
type Listed = (Scenario, Vec<(Vec<u32>, String)>);

fn read_scenario(file: &Path, mutant: Option<&str>) -> Result<Listed, String> {
    let bytes = source::contents(file)?;
    let (scenario, text) = source::read(file, &bytes, mutant)?;
    let entries = scenario.fault_entries(&Locator::new(&file.display().to_string(), text));
    Ok((scenario, entries))
}

/// Runs `quorate sim fuzz`.
pub(crate) fn run(options: &Fuzz) -> SimExit {
    let mutant = options.common.mutant.as_deref();
    let prepare = || -> Result<_, String> {
        mutant.map_or(Ok(()), seed_run::can_plant)?;
        let corpus = options.corpus.as_deref().map(read_corpus).transpose()?;
        let positions = corpus.as_ref().map(|corpus| (None, Span { from: 0, to: corpus.seeds.len() as u64 }));
        let checkpoint = options.resume.as_deref().map(Checkpoint::open).transpose()?;
        let seeds = positions.map_or_else(|| seeds_of(options, checkpoint.as_ref()), Ok)?;
        let scenario = options.file.as_ref().map(|file| read_scenario(file, mutant)).transpose()?;
        let files = [&options.report, &options.digests, &options.reach, &options.write_corpus, &options.resume];
        output::check_writable(files.into_iter().filter_map(Option::as_deref).chain(options.reports.files()))?;
        output::check_dir_writable(&options.common.out)?;
        Ok((seeds, scenario, corpus, checkpoint))
    };
    let ((whole, seeds), scenario, corpus, mut checkpoint) = match prepare() {
        Ok(prepared) => prepared,
        Err(e) => return output::usage(&e),
    };
    let (scenario, entries) = scenario.unzip();
    let (scenario, list) = (scenario.as_ref(), corpus.as_ref().map(|corpus| &corpus.seeds[..]));
    let of_corpus = corpus.as_ref().and_then(|corpus| corpus.note.clone());
    if let Some(note) = scenario.and_then(findings::unchecked_under_seeds).or(of_corpus) {
        eprintln!("note: {note}");
    }
    let count = (whole.is_some() || list.is_some()).then_some(seeds.to - seeds.from);
    let stop = Stop::on_signals();
    let began = Instant::now();
    let duration = options.duration.or_else(|| count.is_none().then_some(DEFAULT_DURATION));
    let until = duration.map(|d| began + d);
    // A saved or frozen run lists whatever its seed drew, so a fault without an effect is no mistake there.
    let is_saved = scenario.is_some_and(|scenario| !scenario.version.is_empty());
    let floors = !options.no_floors && mutant.is_none() && list.is_none() && options.kind.is_none() && !is_saved;
    let settings = Settings {
        mutant: options.common.mutant.clone(),
        twice: options.twice,
        floors,
        whole: whole.filter(|_| options.kind.is_none()),
        scenario: options.file.as_deref().zip(scenario).map(|(file, scenario)| identify(file, scenario)),
        ..Settings::default()
    };
    let mut totals = Summary::new(settings, options.shard);
    totals.watch_faults(entries.unwrap_or_default());
    if let Some(Err(e)) = checkpoint.as_mut().map(|checkpoint| checkpoint.restore(&mut totals)) {
        return output::usage(&e);
    }
    let (used, earlier_failures, earlier_seconds) = (totals.seeds.clone(), totals.failures.len(), totals.seconds);
    if options.seeds.is_none() && list.is_none() {
        eprintln!("starting at seed {}", first_unused(&used, seeds.from));
    }
    let mut digests = options.digests.as_ref().map(|_| BTreeMap::new());
    let count = count.filter(|_| options.kind.is_none());
    let mut progress = Progress { began, last_report: began, earlier: totals.runs, count, until };
    let (mut first, mut noted_rate, mut written) = (false, false, true);
    let plan = Plan { options, seeds, list, used: &used, until, scenario };
    let (mut reached, mut chosen) = (Reach::default(), CorpusBuilder::default());
    let span = run_seeds(&plan, &stop, |ran| {
        if let Some((ran, twins)) = ran {
            totals.add_seed(ran.seed);
            ran.twins.iter().for_each(|twins| totals.twins_by_fault.add(twins));
            twins.iter().for_each(|twins| Totals::join(&mut totals.twins, &Totals::of(twins)));
            if options.write_corpus.is_some() {
                chosen.add(&ran);
            }
            first |= options.first && ran.failed();
            record_run(&ran, twins.as_ref(), scenario, options, &mut totals);
            // Only the author of a file can act on this note.
            let note = scenario.and_then(|_| findings::unreached_rate(&ran));
            if let Some(note) = note.filter(|_| !std::mem::replace(&mut noted_rate, true)) {
                eprintln!("note: seed {}: {note}", ran.seed);
            }
            if options.reach.is_some() {
                reached.add(&ran);
            }
            if let Some(digests) = &mut digests {
                digests.insert(ran.seed, ran.outcome.as_ref().map(|o| o.digest));
            }
        }
        totals.seconds = earlier_seconds + began.elapsed().as_secs_f64();
        progress.report(&totals);
        written &= checkpoint.as_mut().is_none_or(|checkpoint| checkpoint.save_if_due(&totals));
        !first && written
    });
    totals.ended = match span.to == seeds.to {
        true => Ended::Complete,
        false if first => Ended::First,
        false if stop.is_set() || !written => Ended::Stopped,
        false => Ended::Time,
    };
    if options.kind.is_some() && totals.runs == 0 && totals.ended == Ended::Complete {
        return output::usage("none of these seeds is a run of that kind; give more seeds");
    }
    if totals.seeds.is_empty() && list.is_none() && options.kind.is_none() {
        totals.seeds = Vec::from([span]);
    }
    if options.minimise {
        minimise_findings(&totals.failures[earlier_failures..], options, &stop);
    }
    written &= digests.is_none_or(|d| write_digests(options.digests.as_deref(), &d));
    written &= options.write_corpus.as_ref().is_none_or(|file| write(file, &chosen.build().to_string()));
    if let Some(file) = &options.reach {
        eprintln!("{}", reached.words(span.from));
        written &= write(file, &reached.lines());
    }
    let exit = conclude(&mut totals, options.coverage, options.common.json, options.report.as_deref());
    written &= checkpoint.as_mut().is_none_or(|checkpoint| checkpoint.save(&totals));
    written &= Results::of_campaign(&totals, exit).write(&options.reports);
    if options.operations {
        print_text(&totals.operations_table(), options.common.json);
    }
    if totals.ended != Ended::Complete {
        let why = if totals.ended == Ended::Time { "time limit reached" } else { "stopped early" };
        let range = format!("--seeds {}..{}", span.from, span.to);
        let arguments = match (&options.file, &options.corpus) {
            (Some(file), _) => format!("{} {range}", report::shell_word(file)),
            (_, Some(file)) => format!("--corpus {}", report::shell_word(file)),
            _ => range,
        };
        let kind = options.kind.as_ref().map(|kind| format!(" --kind {kind}")).unwrap_or_default();
        let resume = if checkpoint.is_some() { "to continue, run the same command again; " } else { "" };
        eprintln!("{why}; {resume}to repeat: quorate sim fuzz {arguments}{kind}");
    }
    if written { exit } else { exit.worse(SimExit::Usage) }
}

/// Minimises the lowest failing seed of each violated invariant, missed expectation and panic location.
fn minimise_findings(failures: &[Failure], options: &Fuzz, stop: &Stop) {
    for failure in first_of_each(failures) {
        if stop.is_set() {
            break;
        }
        let Some(file) = failure.file.as_ref().map(PathBuf::from) else { continue };
        let bounds = Bounds { budget: MINIMISE_TIME_LIMIT, jobs: options.jobs, tell: true };
        let small_file = minimise::minimised_path(&file);
        let name = minimise::name_of(&small_file);
        let small = source::file(&file, None).and_then(|from| minimise::minimise(&from, &name, &bounds, stop));
        match small {
            Ok(small) => {
                if report::save_text(&small.scenario.to_text(), &small_file) {
                    eprint!("{}", small.words(&small_file));
                }
                if options.html {
                    write_diagram(
                        &small.failing(),
                        &small_file,
                        (failure.verdict == UNEXPECTED).then_some(failure.text.as_str()),
                    );
                }
            }
            Err(e) => eprintln!("cannot minimise {}: {e}", file.display()),
        }
    }
}

/// Writes a diagram next to a scenario file, and prints an error if that fails.
fn write_diagram(spec: &RunSpec, file: &Path, missed: Option<&str>) {
    if !shown::write_diagram(spec, file, missed) {
        eprintln!("cannot write the diagram for {}", file.display());
    }
}

/// Returns the failure with the lowest seed for each violated invariant, missed expectation and panic location.
fn first_of_each(failures: &[Failure]) -> Vec<&Failure> {
    let mut seen = BTreeSet::new();
    let mut list: Vec<&Failure> = failures.iter().filter(|f| f.verdict != DETERMINISM).collect();
    list.sort_by_key(|f| f.seed);
    list.retain(|f| seen.insert((&f.invariant, f.expectation().or(minimise::panic_location(&f.invariant, &f.text)))));
    list
}

/// Reports one run and adds it to the totals.
fn record_run(
    ran: &RunResult,
    twins: Option<&Comparison>,
    scenario: Option<&Scenario>,
    options: &Fuzz,
    totals: &mut Summary,
) {
    let mutant = ran.spec.mutant.as_deref();
    let file = findings::save_failure_of(scenario, ran, &options.common.out);
    if options.html && ran.failed() {
        let missed = ran.violation.as_ref().filter(|_| ran.verdict == UNEXPECTED).map(|missed| missed.text.as_str());
        write_diagram(&ran.spec, &findings::file_of(&options.common.out, ran.seed, mutant), missed);
    }
    totals.add(ran, file.as_ref().map(|f| f.display().to_string()));
    if options.common.json {
        print(&report::json(ran, file.as_deref(), None, twins));
    } else if ran.failed() {
        print(&(report::text(None, ran, false, file.as_deref()) + &twins.map(crate::twins::text).unwrap_or_default()));
    }
}

/// Finishes a campaign or a merge: prints the result, writes the report file and returns the exit code.
pub(crate) fn conclude(totals: &mut Summary, shows_coverage: bool, as_json: bool, report: Option<&Path>) -> SimExit {
    let exit = totals.finish();
    let colour = if as_json { std::io::stderr().is_terminal() } else { std::io::stdout().is_terminal() };
    print_text(&totals.result_text(colour), as_json);
    if shows_coverage {
        print_text(&totals.coverage_table(), as_json);
    }
    if as_json {
        print(&totals.json());
    }
    if report.is_none_or(|file| write(file, &totals.json())) { exit } else { exit.worse(SimExit::Usage) }
}

/// Prints text for people. With `--json`, standard output has only JSON.
fn print_text(text: &str, as_json: bool) {
    if as_json { eprint!("{text}") } else { print(text) }
}

/// Writes one line per seed, sorted, so that `diff` shows where two builds differ.
fn write_digests(file: Option<&Path>, digests: &BTreeMap<u64, Option<u64>>) -> bool {
    let Some(file) = file else { return true };
    let mut text = String::new();
    for (seed, digest) in digests {
        let _ = match digest {
            Some(digest) => writeln!(text, "{seed} {digest:#018x}"),
            None => writeln!(text, "{seed} panic"),
        };
    }
    write(file, &text)
}

fn write(file: &Path, text: &str) -> bool {
    let written = std::fs::write(file, text);
    if let Err(e) = &written {
        eprintln!("error: cannot write {}: {e}", file.display());
    }
    written.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panics_at_different_locations_are_separate_findings() {
        let failure = |seed, verdict: &str, invariant: &str, text: &str| Failure {
            seed,
            verdict: verdict.into(),
            invariant: invariant.into(),
            at_ms: 0,
            text: text.into(),
            file: None,
            story: String::new(),
        };
        let failures = [
            failure(5, "panic", "panic", "panicked at a.rs:1:1:\nindex 3"),
            failure(4, "panic", "panic", "panicked at b.rs:2:1:\nindex 3"),
            failure(3, "panic", "panic", "panicked at a.rs:1:1:\nindex 7"),
            failure(2, "violation", "Z5", "two texts of one property"),
            failure(1, "violation", "Z5", "are one finding"),
            failure(0, DETERMINISM, DETERMINISM, "nothing to minimise"),
        ];
        assert_eq!(first_of_each(&failures).iter().map(|f| f.seed).collect::<Vec<_>>(), [1, 3, 4]);
    }
}
