//! Runs a spec while printing its trace or writing its space-time diagram.

use std::path::Path;

use quorate_sim::report::{HEADER, Picture};
use quorate_sim::twins::Comparison;
use quorate_sim::{Options, RunSpec};
use quorate_support::output::print_line;

use crate::args::TraceOptions;
use crate::conclusion::Conclusion;
use crate::picture;
use crate::seed_run::{self, RunResult};

/// Runs `spec` with the requested trace and diagram. Returns the result, and `false` if the diagram could not be
/// written.
///
/// `file` is the scenario file that `spec` came from, or `None` for a plain seed. `misses` tells the diagram which
/// expectations the run misses, and `twins` what it costs on ZooKeeper.
pub(crate) fn run_with_output(
    spec: &RunSpec,
    name: &str,
    file: Option<&Path>,
    shown: &TraceOptions,
    reach: bool,
    misses: impl FnOnce(&RunResult) -> Vec<String>,
    twins: Option<&Comparison>,
) -> (RunResult, bool) {
    let mut line = print_line;
    if shown.trace {
        line(HEADER);
    }
    let mut picture = shown.html.as_ref().map(|_| Picture::default());
    let trace = shown.trace.then_some(&mut line as &mut dyn FnMut(&str));
    let options = Options { trace, reach, messages: shown.messages, picture: picture.as_mut(), ..Options::default() };
    let ran = seed_run::run_with_options(spec, options);
    let written = picture.zip(shown.html.as_ref()).is_none_or(|(mut picture, html)| {
        let mut about = picture::DiagramInfo::of_run(name, file, &ran);
        about.story_sections.extend(twins.map(|twins| ("twins", crate::twins::lines(twins))));
        about.failures = misses(&ran);
        about.result = Some(Conclusion::of(&ran, !about.failures.is_empty()));
        picture::write(html, &about, &mut picture)
    });
    (ran, written)
}

/// Runs `spec` again and writes its diagram next to the scenario `file`. Returns `false` if the write failed.
/// `missed` names the expectations of the file that the run misses.
pub(crate) fn write_diagram(spec: &RunSpec, file: &Path, missed: Option<&str>) -> bool {
    let name = file.file_stem().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default();
    let only = TraceOptions { trace: false, messages: false, html: Some(file.with_extension("html")) };
    let misses = |_: &RunResult| missed.into_iter().map(String::from).collect();
    run_with_output(spec, &name, Some(file), &only, false, misses, None).1
}
