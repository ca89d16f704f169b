//! `quorate restore`: restores a ZooKeeper-compatible ensemble to a point in time (docs/restore.md).
//!
//! The command rebuilds the tree of that point in memory, so a bad source is refused before anything changes. It then
//! prints from the tree, or hands it to the client's online restore or to the offline restore of `quorate-inspect`.

pub mod args;
mod look;
mod offline;
mod online;
mod source;

use quorate_client::failure::Outcome;
use quorate_client::terminal::print_failure;
use quorate_support::exit::Exit;

use crate::args::Restore;
use crate::source::Source;

/// Runs `quorate restore`.
#[must_use]
pub fn restore(options: &Restore) -> Exit {
    match run(options) {
        Ok(()) => Exit::Clean,
        Err(failure) => {
            print_failure(&failure);
            if failure.code == 2 { Exit::Invalid } else { Exit::Unexpected }
        }
    }
}

fn run(options: &Restore) -> Outcome {
    let source = Source::open(options)?;
    if let Some(other) = &options.compare {
        look::compare(options, &source, other)
    } else if let Some(file) = &options.export {
        look::export(options, &source, file)
    } else if options.show || options.data {
        look::show(options, &source)
    } else if options.data_dir.is_empty() {
        online::restore(options, &source)
    } else {
        offline::restore(options, &source)
    }
}
