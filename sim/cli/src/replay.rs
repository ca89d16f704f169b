//! `quorate sim run` and `quorate sim replay`.

use quorate_recording::parts;
use quorate_sim::Options;
use quorate_sim::exhaust::Choices;
use quorate_sim::generate::Version;
use quorate_sim::report::{Picture, plain_text};
use quorate_support::exit::SimExit;
use quorate_support::input::{self, Limit};
use quorate_support::output::print;
use quorate_support::output::print_line;
use quorate_support::output::{self, usage};

use crate::args::{Replay, Run};
pub use crate::findings::{differences, file_of, save_failure};
use crate::scenario_run::ScenarioRun;
use crate::seed_run;
use crate::shown::run_with_output;
pub use crate::shown::write_diagram;
use crate::suite::{self, Suite};
use crate::{exhaust, picture, report, source};

/// Runs `quorate sim run`.
#[must_use]
pub fn run(options: &Run) -> SimExit {
    run_with(options, Version::default())
}

pub(crate) fn run_with(options: &Run, generator: Version) -> SimExit {
    let mutant = options.common.mutant.as_deref();
    let spec = match seed_run::generate(generator, options.seed, mutant) {
        Ok(spec) => spec,
        Err(e) => return usage(&e),
    };
    let files = [&options.shown.html, &options.save].into_iter().filter_map(|file| file.as_deref());
    if let Err(e) = output::check_writable(files) {
        return usage(&e);
    }
    let connections = options.common.connections;
    let (ran, diagram_written) =
        run_with_output(&spec, &format!("seed {}", options.seed), None, &options.shown, |shown| {
            seed_run::run_in_modes(&spec, connections, false, Options { reach: options.reach, ..shown })
        });
    let file = save_failure(&ran, &ran.spec, &options.common.out);
    let mut written = diagram_written && (file.is_some() || !ran.failed());
    if let Some(save) = &options.save {
        written &= report::save(&ran.scenario(&format!("seed-{}", options.seed), &ran.spec), save);
    }
    if options.common.json {
        print(&report::json(&ran, mutant, file.as_deref(), None));
    } else {
        print(&report::text(&ran, file.as_deref()));
    }
    written_or(written, SimExit::of(ran.verdict))
}

/// Returns `exit`, or at least the usage exit code if an output file could not be written.
fn written_or(written: bool, exit: SimExit) -> SimExit {
    if written { exit } else { exit.worse(SimExit::Usage) }
}

/// Runs `quorate sim replay`.
#[must_use]
pub fn replay(options: &Replay) -> SimExit {
    replay_with(options, false)
}

/// Like [`replay`]. With `compares`, each scenario also runs on the model of ZooKeeper.
pub(crate) fn replay_with(options: &Replay, compares: bool) -> SimExit {
    if let Err(e) = output::check_writable(options.reports.files().chain(options.shown.html.as_deref())) {
        return usage(&e);
    }
    if !options.more.is_empty() || options.file.is_dir() {
        return suite::replay(options, compares);
    }
    let name = options.file.display();
    let mut suite = Suite::new(options);
    let bytes = match source::contents(&options.file) {
        Ok(bytes) => bytes,
        Err(e) => {
            suite.add_invalid(&options.file, e);
            return suite.finish();
        }
    };
    let wants_reports = options.reports.files().next().is_some();
    if crate::recording::replay::is_recording(&bytes) {
        if wants_reports {
            return usage(&format!("{name}: --junit, --markdown and --html-report do not apply to server recordings"));
        }
        if compares {
            return usage(&format!("{name}: --zookeeper does not apply to server recordings"));
        }
        return replay_recording(options, &bytes);
    }
    if let Some(text) = std::str::from_utf8(&bytes).ok().filter(|text| Choices::claims(text)) {
        return if wants_reports || compares {
            suite::replay(options, compares)
        } else {
            exhaust::replay(options, text)
        };
    }
    match ScenarioRun::new(&options.file, &bytes, options, compares) {
        Ok(run) => {
            print(&if options.json { run.json() } else { run.text() });
            suite.add_run(&run);
        }
        Err(e) => suite.add_invalid(&options.file, e),
    }
    suite.finish()
}

/// Replays a recording made by `quorate serve --record`.
fn replay_recording(options: &Replay, bytes: &[u8]) -> SimExit {
    let name = options.file.display();
    if options.shown.messages {
        return usage(&format!(
            "{name}: --messages applies only to simulated runs; use --trace to see the inputs of a recorded server"
        ));
    }
    if options.mutant.is_some() {
        return usage(&format!("{name}: --mutant applies only to simulated runs, not to server recordings"));
    }
    let mut line = |text: &str| print_line(&plain_text(text));
    let trace = options.shown.trace.then_some(&mut line as &mut dyn FnMut(&str));
    let mut facts = options.shown.html.as_ref().map(|_| Picture::default());
    let (build, parts) = (quorate_recording::build_id(), parts::all(&options.file));
    let first = parts::replay_start(&parts, &options.file, build);
    let next = |steps| {
        let part = parts.iter().find(|part| part.header.steps_before == steps && part.file != first)?;
        Some((part.file.display().to_string(), input::read(&part.file, Limit::RECORDING).ok()?))
    };
    let before = if first == options.file { None } else { input::read(first, Limit::RECORDING).ok() };
    let bytes = before.as_deref().unwrap_or(bytes);
    let mut replayed = match crate::recording::replay::replay(bytes, next, build, trace, facts.as_mut()) {
        Ok(replayed) => replayed,
        Err(e) => return usage(&format!("{name}: {e}")),
    };
    if before.is_some() {
        replayed.notes.push(format!("the replay started in {}, where the server's state is known", first.display()));
    }
    // Report newer parts that the replay could not reach because the steps in between were overwritten.
    let newest = parts.last().filter(|part| part.header.steps_before > replayed.steps_before + replayed.steps);
    replayed.notes.extend(newest.map(|part| {
        let (file, step) = (part.file.display(), part.header.steps_before + 1);
        format!("the recording continues after a gap: the newest steps are in {file}, from step {step}")
    }));
    if options.json {
        print(&format!("{}\n", serde_json::to_string(&replayed).unwrap_or_default()));
    } else {
        print(&replayed.words(&options.file));
    }
    let diagram_written = facts.zip(options.shown.html.as_ref()).is_none_or(|(mut facts, file)| {
        picture::write(file, &picture::DiagramInfo::of_recording(&options.file, &replayed), &mut facts)
    });
    let exit = match replayed.verdict {
        "diverged" => SimExit::Determinism,
        "read" if options.strict => SimExit::Determinism,
        "panic" => SimExit::Panic,
        _ if replayed.flaw.is_some_and(|f| f.contains("corrupt")) => SimExit::Usage,
        _ => SimExit::Clean,
    };
    written_or(diagram_written, exit)
}
