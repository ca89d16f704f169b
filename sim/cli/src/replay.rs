//! `quorate sim run` and `quorate sim replay`.

use quorate_recording::parts;
use quorate_sim::report::{Picture, plain_text};
use quorate_support::exit::SimExit;
use quorate_support::input::{self, Limit};
use quorate_support::output::print;
use quorate_support::output::print_line;
use quorate_support::output::{self, usage};

use crate::args::{Replay, Run};
use crate::findings::save_failure;
use crate::scenario_run::ScenarioRun;
use crate::seed_run;
use crate::shown::run_with_output;
use crate::suite::{self, Suite};
use crate::{picture, report, source};

/// Runs `quorate sim run`.
pub(crate) fn run(options: &Run) -> SimExit {
    let seed = options.seed();
    let spec = match seed_run::spec_of(seed, options.common.mutant.as_deref()) {
        Ok(spec) => spec,
        Err(e) => return usage(&e),
    };
    let files = [&options.shown.html, &options.save].into_iter().filter_map(|file| file.as_deref());
    if let Err(e) = output::check_writable(files) {
        return usage(&e);
    }
    let (ran, diagram_written) =
        run_with_output(&spec, &format!("seed {seed}"), None, &options.shown, options.reach, |_| Vec::new(), None);
    let file = save_failure(&ran, &options.common.out);
    let mut written = diagram_written && (file.is_some() || !ran.failed());
    if let Some(save) = &options.save {
        written &= report::save(&ran.scenario(&format!("seed-{seed}")), save);
    }
    if options.common.json {
        print(&report::json(&ran, file.as_deref(), None, None));
    } else {
        print(&report::text(None, &ran, false, file.as_deref()));
    }
    written_or(written, SimExit::of(ran.verdict))
}

/// Returns `exit`, or at least the usage exit code if an output file could not be written.
fn written_or(written: bool, exit: SimExit) -> SimExit {
    if written { exit } else { exit.worse(SimExit::Usage) }
}

/// Runs `quorate sim replay`.
pub(crate) fn replay(options: &Replay) -> SimExit {
    if let Err(e) = output::check_writable(options.reports.files().chain(options.shown.html.as_deref())) {
        return usage(&e);
    }
    if !options.more.is_empty() || options.file.is_dir() {
        return suite::replay(options);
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
        if options.zookeeper {
            return usage(&format!("{name}: --zookeeper does not apply to server recordings"));
        }
        return replay_recording(options, &bytes);
    }
    match ScenarioRun::new(&options.file, &bytes, options) {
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
