//! Offline tools for transaction logs and snapshots: `quorate log`, `quorate snapshot`, `quorate history` and
//! `quorate repair`.
//!
//! Inspection opens files read-only and takes no lock, so a server may be writing to them. Files are streamed unless a
//! command needs the whole tree. This package never talks to a server, and must not depend on the daemon or the client.

pub mod args;
mod changes;
mod compare;
mod cut;
pub mod deleted;
mod dry_run;
mod history;
mod import;
mod log;
mod newest;
mod node;
mod out;
pub mod place;
pub mod point;
mod purge;
mod reader;
mod repair;
mod replay;
pub mod restore;
mod snapshot;
mod snapshot_file;
mod sources;
pub mod tail;
mod target;
mod tree;
mod verify;
pub mod versions;

use std::path::Path;

use quorate_core::ids::Zxid;
use quorate_core::tree::DataTree;
use quorate_support::exit::Exit;
use quorate_support::logging::print_error;

use crate::args::log::LogCommand;
use crate::args::snapshot::SnapshotCommand;
use crate::args::{History, Log, Repair, Snapshot};
pub use compare::print_differences;
pub use node::print_znode;
pub use purge::purge_stopped_server;
pub use repair::interrupt_repair;
pub use replay::Backup;

/// The result of a command. An error means that the command could not run; damage that it finds is not an error.
type Result<T> = std::result::Result<T, String>;
/// The result that a snapshot sink returns for each entry.
type SinkResult = std::result::Result<(), &'static str>;

/// Rebuilds the tree that a backup holds. Fails if the backup is damaged or incomplete.
pub fn backup_tree(backup: &Backup<'_>) -> Result<DataTree> {
    Ok(backup.replay_for_restore(&mut out::Out::new())?.map_err(|incomplete| incomplete.to_string())?.tree)
}

/// Loads the tree of a snapshot file.
pub fn snapshot_tree(file: &Path) -> Result<DataTree> {
    backup_tree(&Backup::at(file))
}

/// Returns the last zxid that a server with these directories would recover, and a description of any damage in its
/// log.
pub fn last_recoverable_zxid(data_dir: &Path, log_dir: &Path) -> Result<(Zxid, Option<String>)> {
    verify::newest(data_dir, log_dir)
}

/// Runs `quorate log`.
#[must_use]
pub fn log(options: &Log) -> Exit {
    exit(match &options.command {
        Some(LogCommand::Cut(cut)) => cut::run(cut),
        None if options.verify => verify::run(&options.files, options.json),
        None => log::run(options),
    })
}

/// Runs `quorate snapshot`.
#[must_use]
pub fn snapshot(options: &Snapshot) -> Exit {
    exit(match &options.command {
        Some(SnapshotCommand::Import(import)) => import::run(import),
        None => snapshot::run(options),
    })
}

/// Runs `quorate history`.
#[must_use]
pub fn history(options: &History) -> Exit {
    exit(history::run(options))
}

/// Runs `quorate repair`.
#[must_use]
pub fn repair(options: &Repair) -> Exit {
    exit(repair::run(options))
}

/// Converts a command's result to an exit code, and prints its error, if any. `Ok(true)` means that no problem was
/// found.
fn exit(found: Result<bool>) -> Exit {
    match found {
        Ok(true) => Exit::Clean,
        Ok(false) => Exit::Unexpected,
        Err(what) => {
            print_error(&format!("error: {what}"));
            Exit::Invalid
        }
    }
}
