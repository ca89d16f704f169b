//! `quorate snapshot import`, which converts a snapshot of ClickHouse Keeper (docs/migrating-from-keeper.md).
//!
//! Everything is read and checked before the first write. The result depends only on the snapshot, so every member
//! writes the same file.

mod changelog;
mod input;
mod snapshot;

use std::fs;
use std::path::{Path, PathBuf};

use quorate_core::ids::Epoch;
use quorate_support::text;
use serde::Serialize;

use crate::args::snapshot::Import;
use crate::out::Out;
use crate::restore::{InitialState, Target, new_epoch, ttl_warning};
use input::{Error, Input, Result};
use snapshot::Snapshot;

/// The default of `jute.maxbuffer` in bytes, less room for the rest of a request.
const DEFAULT_DATA_MAX: usize = (1 << 20) - 1024;
/// The number of paths that a warning names.
const NAMED_MAX: usize = 10;

/// The result of the command in JSON.
#[derive(Debug, Serialize)]
struct Report {
    file: String,
    source: String,
    format_version: u8,
    log_index: Option<u64>,
    /// Keeper's last transaction.
    zxid: String,
    znodes: u64,
    bytes: u64,
    digest: String,
    start_zxid: String,
    epoch: Epoch,
    dropped_sessions: u64,
    dropped_ephemerals: u64,
    dropped_orphans: Vec<String>,
    changelog_checked: bool,
    warnings: Vec<String>,
}

/// A snapshot that has passed all checks.
struct Checked {
    source: PathBuf,
    snapshot: Snapshot,
    changelog_checked: bool,
    warnings: Vec<String>,
}

pub(super) fn run(options: &Import) -> crate::Result<bool> {
    let target = Target::claim(&options.data_dir)?;
    let mut out = Out::new();
    let Checked { source, snapshot, changelog_checked, warnings } = match read(options, &mut out) {
        Ok(checked) => checked,
        Err(Error::Unreadable(what)) => return Err(what),
        Err(Error::Refused(refusal)) => {
            out.note(&format!("{refusal}; nothing was written"));
            return Ok(false);
        }
    };
    let zxid = snapshot.tree.last_zxid();
    let mut state = InitialState::new(snapshot.tree, new_epoch(zxid.epoch(), options.epoch)?);
    let (file, bytes) = state.write_to(target)?;
    let report = Report {
        file: text::path(&file.to_string_lossy()),
        source: text::path(&source.to_string_lossy()),
        format_version: snapshot.version,
        log_index: snapshot.log_index,
        zxid: zxid.to_string(),
        znodes: state.tree().node_count() as u64,
        bytes,
        digest: format!("{:#x}", state.tree().digest()),
        start_zxid: state.start.to_string(),
        epoch: state.start.epoch(),
        dropped_sessions: snapshot.sessions,
        dropped_ephemerals: snapshot.ephemerals,
        dropped_orphans: snapshot.orphans,
        changelog_checked,
        warnings,
    };
    for warning in &report.warnings {
        out.note(&format!("warning: {warning}"));
    }
    if options.json {
        out.object(&report);
    } else {
        report.print(&mut out);
    }
    Ok(true)
}

impl Report {
    fn print(&self, out: &mut Out) {
        let Self { file, source, format_version, zxid, digest, start_zxid, .. } = self;
        out.line(&format!("{file}: {}, digest {digest}", text::count(self.znodes, "znode")));
        let changelog = if self.changelog_checked { "; the changelog has no later write" } else { "" };
        out.line(&format!("read {source} (Keeper's format {format_version}, zxid {zxid}){changelog}"));
        let sessions = text::count(self.dropped_sessions, "session");
        let ephemerals = text::count(self.dropped_ephemerals, "ephemeral znode");
        out.line(&format!("dropped {sessions} and {ephemerals}; the server starts at zxid {start_zxid}"));
        out.line("import the same snapshot on every member of the ensemble, then start them");
    }
}

fn read(options: &Import, out: &mut Out) -> Result<Checked> {
    let mut warnings = Vec::new();
    let source = find_snapshot(&options.file, &mut warnings)?;
    let mut input = Input::open(&source, options.max_size, false).map_err(|error| error.at(&source))?;
    let mut snapshot = Snapshot::read(&mut input, options.drop_orphans, out).map_err(|error| error.at(&source))?;
    snapshot.log_index = snapshot.log_index.or_else(|| numbers_in_name(&source, "snapshot_").map(|[index]| index));
    warnings.extend(warnings_about(&snapshot));
    if !input.has_checksum {
        warnings.push("the file has no checksum, so damage within a value would go unnoticed".to_owned());
    }
    let changelog =
        if options.ignore_changelog { Vec::new() } else { find_changelog(&source, options.log_dir.as_deref())? };
    if !changelog.is_empty() {
        changelog::check(&changelog, snapshot.log_index.unwrap_or(0), options.max_size, out)?;
    } else if !options.ignore_changelog {
        let what =
            "Keeper's changelog was not found, so any write after the snapshot is lost unnoticed; --log-dir names it";
        warnings.push(what.to_owned());
    }
    Ok(Checked { source, snapshot, changelog_checked: !changelog.is_empty(), warnings })
}

/// Returns what the operator must know or configure before the servers start.
fn warnings_about(snapshot: &Snapshot) -> Vec<String> {
    let mut warnings = Vec::from_iter(ttl_warning(snapshot.ttl_znodes));
    if snapshot.largest_data > DEFAULT_DATA_MAX {
        let bytes = snapshot.largest_data;
        warnings
            .push(format!("the largest znode has {bytes} bytes; set jute.maxbuffer well above that on every server"));
    }
    if let Some(path) = &snapshot.miscounted {
        warnings.push(format!("Keeper had miscounted the children of {path}; all that it stored are imported"));
    }
    if !snapshot.orphans.is_empty() {
        let count = text::count(snapshot.orphans.len() as u64, "orphaned znode");
        warnings.push(format!("dropped {count}: {}", name_some(snapshot.orphans.iter().map(|path| text::path(path)))));
    }
    if !snapshot.high_counters.is_empty() {
        let left = snapshot.high_counters.iter().map(|(counter, path)| format!("{path} ({} left)", i32::MAX - counter));
        warnings.push(format!(
            "sequence counters end at {}, after which sequential creates fail; recreate the tables or other objects \
             that own {}",
            i32::MAX,
            name_some(left)
        ));
    }
    warnings
}

/// Lists the first few items, and counts the others.
fn name_some(items: impl ExactSizeIterator<Item = String>) -> String {
    let more = items.len().saturating_sub(NAMED_MAX);
    let named = items.take(NAMED_MAX).collect::<Vec<_>>().join(", ");
    if more == 0 { named } else { format!("{named} and {more} more") }
}

/// Parses the numbers in a file name such as `changelog_1_100000.bin.zstd`.
fn numbers_in_name<const N: usize>(file: &Path, prefix: &str) -> Option<[u64; N]> {
    let name = file.file_name()?.to_str()?.strip_prefix(prefix)?;
    let numbers = name.strip_suffix(".zstd").unwrap_or(name).strip_suffix(".bin")?;
    // Some releases append a unique suffix to the numbers.
    numbers.split('_').take(N).map(|number| number.parse().ok()).collect::<Option<Vec<_>>>()?.try_into().ok()
}

/// Returns Keeper's files of one kind in a directory, sorted by the numbers in their names.
fn numbered_files<const N: usize>(dir: &Path, prefix: &str) -> Result<Vec<([u64; N], PathBuf)>> {
    let list = || fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>();
    let files = list().map_err(|error| Error::from(error).at(dir))?;
    let mut files: Vec<_> =
        files.into_iter().filter_map(|file| Some((numbers_in_name(&file, prefix)?, file))).collect();
    files.sort();
    Ok(files)
}

/// Returns `path` itself, or the newest complete snapshot in that directory.
fn find_snapshot(path: &Path, warnings: &mut Vec<String>) -> Result<PathBuf> {
    if !path.is_dir() {
        return Ok(path.to_owned());
    }
    let dir = Some(path.join("snapshots")).filter(|dir| dir.is_dir()).unwrap_or_else(|| path.to_owned());
    for (_, file) in numbered_files::<1>(&dir, "snapshot_")?.into_iter().rev() {
        // Keeper creates this marker before it writes a snapshot, and removes it afterwards.
        let marker = format!("tmp_{}", file.file_name().unwrap_or_default().to_string_lossy());
        if !dir.join(&marker).exists() {
            return Ok(file);
        }
        let (file, marker) = (text::path(&file.to_string_lossy()), text::path(&marker));
        warnings.push(format!("skipped {file}, which Keeper has not finished, as {marker} shows"));
    }
    let what =
        "has no file snapshot_INDEX.bin.zstd that is complete; send Keeper csnp, and name its snapshot_storage_path";
    Err(Error::Unreadable(what.to_owned()).at(&dir))
}

/// Returns the changelog files in `log_dir`, or else in the places where Keeper's usual configurations put them.
fn find_changelog(snapshot: &Path, log_dir: Option<&Path>) -> Result<Vec<([u64; 2], PathBuf)>> {
    if let Some(dir) = log_dir {
        let what = "has no file changelog_FROM_TO.bin; --log-dir must name Keeper's log_storage_path";
        let files = Some(changelog::files(dir)?).filter(|files| !files.is_empty());
        return files.ok_or_else(|| Error::Unreadable(what.to_owned()).at(dir));
    }
    let beside = snapshot.parent().unwrap_or(snapshot);
    // Another program's log directory may be unreadable. The caller warns if no changelog is found.
    let mut found = [".", "../log", "../logs"].into_iter().filter_map(|dir| changelog::files(&beside.join(dir)).ok());
    Ok(found.find(|files| !files.is_empty()).unwrap_or_default())
}
