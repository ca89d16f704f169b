//! `quorate sim attach`: gives the protocol of [`quorate_sim::simulation::attach`] its streams and files.

use std::io::{self, StdinLock};
use std::path::Path;

use quorate_sim::report::{Picture, plain_text};
use quorate_sim::scenario::Scenario;
use quorate_sim::simulation::Report;
use quorate_sim::simulation::attach::{Host, serve};
use quorate_support::exit::SimExit;
use quorate_support::input::{self, Limit};
use quorate_support::output::{self, usage};

use crate::picture::{self, DiagramInfo};
use crate::source;

struct Streams(StdinLock<'static>);

pub(crate) fn attach() -> SimExit {
    let served = serve(&mut Streams(io::stdin().lock()), crate::seed_run::binary);
    served.map_or_else(|why| usage(&plain_text(&why)), |()| SimExit::Clean)
}

impl Host for Streams {
    fn read_line(&mut self) -> Result<Option<Vec<u8>>, String> {
        input::read_line(&mut self.0, Limit::SHELL_LINE).map_err(|e| e.to_string())
    }

    fn write_line(&mut self, line: &str) -> Result<(), String> {
        let is_written = output::print_bytes(format!("{line}\n").as_bytes());
        is_written.then_some(()).ok_or_else(|| "cannot write the reply; did the application exit?".into())
    }

    fn read_scenario(&mut self, name: &str, text: Option<&str>) -> Result<Scenario, String> {
        let Some(text) = text else { return source::file(Path::new(name), None) };
        source::read(Path::new(name), text.as_bytes(), None).map(|(scenario, _)| scenario)
    }

    fn save(&mut self, file: &str, scenario: &Scenario) -> Result<(), String> {
        write(file, &scenario.to_text())
    }

    fn write_diagram(&mut self, file: &str, command: &str, report: &Report, facts: &mut Picture) -> Result<(), String> {
        write(file, &picture::page(&DiagramInfo::of_application(report, command), facts))
    }
}

fn write(file: &str, text: &str) -> Result<(), String> {
    let made = Path::new(file).parent().map_or(Ok(()), std::fs::create_dir_all);
    made.and_then(|()| std::fs::write(file, text)).map_err(|e| format!("cannot write {file}: {e}"))
}
