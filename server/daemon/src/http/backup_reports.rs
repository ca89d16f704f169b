//! The admin commands `backup_completed` and `backup_failed`, and the metrics that they set.
//!
//! Each kind of report has an empty marker file, whose modification time survives restarts.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_config::ServerConfig;
use quorate_config::data_dir::SIDE_DIR;

use super::commands::Context;
use super::handlers::{CommandError, CommandResult};
use crate::metrics::{MetricValue, family};

/// Returns the markers of the last success, and of the first failure since then.
fn markers(config: &ServerConfig) -> [PathBuf; 2] {
    ["last-backup", "backup-failed"].map(|name| config.data_dir.join(SIDE_DIR).join(name))
}

fn touch(marker: io::Result<File>) -> io::Result<()> {
    marker?.set_modified(SystemTime::now())
}

fn except(harmless: ErrorKind, result: io::Result<()>) -> io::Result<()> {
    result.or_else(|e| if e.kind() == harmless { Ok(()) } else { Err(e) })
}

fn reply(result: io::Result<()>) -> CommandResult {
    result.map(|()| Vec::new()).map_err(|e| CommandError::Refused(500, format!("cannot record the backup: {e}")))
}

/// Handles the command with which a backup reports that it is up to date.
pub(super) fn completed(c: &mut Context<'_>) -> CommandResult {
    let [success, failure] = markers(c.config);
    reply(touch(File::create(success)).and_then(|()| except(ErrorKind::NotFound, fs::remove_file(failure))))
}

/// Handles the command with which a backup reports that it has failed, or is retrying.
pub(super) fn failed(c: &mut Context<'_>) -> CommandResult {
    let [_, failure] = markers(c.config);
    reply(except(ErrorKind::AlreadyExists, touch(File::create_new(failure))))
}

/// Returns the age of a marker, if it exists. A marker from the future, which a step of the clock leaves, is moved to
/// the present, because its age would otherwise not grow until the clock has caught up.
fn age(marker: &Path) -> Option<Duration> {
    Some(fs::metadata(marker).ok()?.modified().ok()?.elapsed().unwrap_or_else(|ahead| {
        touch(File::options().write(true).open(marker)).map_or(ahead.duration(), |()| Duration::ZERO)
    }))
}

/// Appends the metrics, unless no backup has reported to this server yet.
pub(super) fn print_metrics(config: &ServerConfig, text: &mut String) {
    let [success, failure] = markers(config).map(|marker| age(&marker));
    if let Some(age) = success.or(failure) {
        family(text, "quorate_backup_age_seconds", "gauge", MetricValue::Fraction(age.as_secs_f64()));
        family(text, "quorate_backup_failing", "gauge", MetricValue::Whole(failure.is_some().into()));
    }
}
