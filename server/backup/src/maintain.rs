//! `quorate backup prune` and `quorate backup repair`.

use std::fs::File;

use quorate_core::backup::{self, Contents, FORMAT};
use quorate_core::ids::Now;
use quorate_support::output::print_line;
use quorate_support::text;
use quorate_support::time_text::now_ms;
use serde_json::json;

use crate::args::{Prune, Repair};
use crate::error::Error;
use crate::files::Files;
use crate::report::{describe, print_ranges};
use crate::take::settings;

fn now() -> Now {
    Now { mono_ms: 0, wall_ms: now_ms() }
}

/// Opens a backup, and locks it unless nothing will be changed.
fn open(location: &str, is_dry_run: bool) -> Result<(Files, Option<File>), Error> {
    let files = Files::open(location)?.with_progress();
    // The lock would make any directory look like a backup.
    Contents::check_exists(&files).map_err(|error| files.error(error))?;
    let lock = if is_dry_run { None } else { files.lock()? };
    Ok((files, lock))
}

pub(crate) fn prune(options: &Prune) -> Result<(), Error> {
    let ((files, _lock), mut notes) = (open(&options.stored.destination, options.dry_run)?, Vec::new());
    let pruned = backup::prune(&files, &settings(Some(&options.keep)), now(), options.dry_run, &mut notes);
    notes.iter().for_each(|message| files.note(message));
    let pruned = pruned.map_err(|error| files.error(error))?;
    let (bytes, ranges) = (pruned.files.iter().map(|(_, bytes)| bytes).sum(), describe(&pruned.catalog));
    if options.stored.json {
        let names: Vec<_> = pruned.files.iter().map(|(name, _)| name).collect();
        print_line(&text::json(&json!({
            "format": FORMAT, "dry_run": options.dry_run, "expired_snapshots": pruned.snapshots, "files": names,
            "bytes": bytes, "ranges": ranges,
        })));
        return Ok(());
    }
    print_ranges(&ranges);
    print_line(&format!(
        "{} {} ({}, {})",
        if options.dry_run { "would remove" } else { "removed" },
        text::count(pruned.snapshots as u64, "old snapshot"),
        text::count(pruned.files.len() as u64, "file"),
        text::size(bytes)
    ));
    Ok(())
}

pub(crate) fn repair(options: &Repair) -> Result<(), Error> {
    let (files, _lock) = open(&options.stored.destination, options.dry_run)?;
    let repaired =
        backup::repair(&files, &settings(None), now(), options.dry_run).map_err(|error| files.error(error))?;
    let ranges = describe(&repaired.catalog);
    if options.stored.json {
        print_line(&text::json(&json!({
            "format": FORMAT, "dry_run": options.dry_run, "changed": repaired.is_changed, "problems": repaired.problems,
            "ranges": ranges,
        })));
        return Ok(());
    }
    repaired.problems.iter().for_each(|problem| files.note(&format!("warning: {problem}")));
    print_ranges(&ranges);
    print_line(match (repaired.is_changed, options.dry_run) {
        (false, _) => "the manifest already lists everything that is intact",
        (true, true) => "would write a manifest with these ranges",
        (true, false) => "wrote a manifest with these ranges; no file was deleted",
    });
    Ok(())
}
