//! `quorate sim new`, `schema` and `convert`: the commands for people who write scenario files.

use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use quorate_sim::scenario::{self, Scenario};
use quorate_support::exit::SimExit;
use quorate_support::output::{print, usage};

use crate::args::{Convert, New};
use crate::report::replace;
use crate::source;

/// The file that `quorate sim new` writes.
const EXAMPLE: &str = include_str!("example.jsonc");

/// Runs `quorate sim new`.
#[must_use]
pub(crate) fn new(options: &New) -> SimExit {
    let Some(file) = options.file.as_ref().filter(|file| file.as_os_str() != "-") else {
        print(EXAMPLE);
        return SimExit::Clean;
    };
    let name = file.display();
    let created = file.parent().map_or(Ok(()), std::fs::create_dir_all).and_then(|()| std::fs::File::create_new(file));
    match created.and_then(|mut created| created.write_all(EXAMPLE.as_bytes())) {
        Ok(()) => {
            print(&format!("wrote {name}; run it with `quorate sim replay {name}`\n"));
            SimExit::Clean
        }
        Err(e) if e.kind() == ErrorKind::AlreadyExists => {
            usage(&format!("{name} exists; choose another name or remove it"))
        }
        Err(e) => usage(&format!("cannot write {name}: {e}")),
    }
}

/// Runs `quorate sim schema`.
#[must_use]
pub(crate) fn schema() -> SimExit {
    print(&scenario::json_schema());
    SimExit::Clean
}

/// Runs `quorate sim convert`.
#[must_use]
pub(crate) fn convert(options: &Convert) -> SimExit {
    if options.files.len() > 1 && !options.in_place {
        return usage("several files can be converted only with --in-place");
    }
    let convert_one = |file: &PathBuf| {
        let (text, is_changed) = converted(file)?;
        match options.out.as_ref().or(options.in_place.then_some(file)) {
            None => print(&text),
            Some(out) if out == file && !is_changed => print(&format!("{}: already uses schema 2\n", file.display())),
            Some(out) => {
                replace(out, &text).map_err(|e| format!("cannot write {}: {e}", out.display()))?;
                print(&format!("wrote {}\n", out.display()));
            }
        }
        Ok(())
    };
    let errors = options.files.iter().filter_map(|file| convert_one(file).err());
    errors.fold(SimExit::Clean, |exit, e: String| exit.worse(usage(&e)))
}

/// Returns the text of a file in schema 2, and whether it had to be converted.
fn converted(file: &Path) -> Result<(String, bool), String> {
    let name = file.display().to_string();
    let bytes = source::contents(file)?;
    let (scenario, text) = source::parse(file, &bytes)?;
    if scenario::is_schema_2(text) {
        return Ok((text.to_owned(), false));
    }
    let text = scenario.to_text();
    match Scenario::parse(&name, &text) {
        Ok(_) => Ok((text, true)),
        Err(problem) => {
            Err(format!("{name}: schema 2 does not accept this scenario: {}: {}", problem.field, problem.what))
        }
    }
}
