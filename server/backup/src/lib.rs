//! Continuous backup of a ZooKeeper-compatible ensemble, and its change stream.
//!
//! `quorate_core::backup` makes every decision. This package adds the connections to the admin servers, the directories
//! and buckets, and the commands.

mod admin;
pub mod args;
mod changes;
mod download;
mod error;
mod files;
mod maintain;
mod memory;
mod report;
mod source;
mod store;
mod tail;
mod take;

pub use quorate_core::backup::At;
use quorate_support::exit::Exit;
use quorate_support::logging::print_error;
use quorate_support::output;

use crate::args::BackupCommand;
pub use crate::error::{Cause, Error, Point};
pub use crate::source::{Range, Source};

type Result<T> = std::result::Result<T, Error>;

/// Runs `quorate backup`.
#[must_use]
pub fn backup(options: &args::Backup) -> Exit {
    exit(match &options.command {
        None => take::run(options),
        Some(_) if options.connection.target.tls.is_wanted() => Err(Error::usage(
            "this command connects to no server, so it takes no TLS options; for S3, set AWS_CA_BUNDLE",
        )),
        Some(BackupCommand::List(stored)) => report::list(stored),
        Some(BackupCommand::Verify(stored)) => report::verify(stored),
        Some(BackupCommand::Prune(options)) => maintain::prune(options),
        Some(BackupCommand::Repair(options)) => maintain::repair(options),
    })
}

/// Runs `quorate changes`.
#[must_use]
pub fn changes(options: &args::Changes) -> Exit {
    exit(changes::run(options))
}

fn exit(result: Result<()>) -> Exit {
    match result {
        Ok(()) if output::is_output_lost() => Exit::Unexpected,
        Ok(()) => Exit::Clean,
        Err(error) => {
            print_error(&format!("error: {error}"));
            if error.is_usage { Exit::Invalid } else { Exit::Unexpected }
        }
    }
}
