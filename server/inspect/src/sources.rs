//! Finds the log and snapshot files that a command reads.

use std::fs;
use std::io::{ErrorKind, Read as _};
use std::path::{Path, PathBuf};

use quorate_core::disk::inspect::{self, LogCheck, renamed_log, renamed_snapshot};
use quorate_core::disk::{Mark, StateRecord};
use quorate_core::ids::Zxid;
use quorate_core::wire::txnlog;
use quorate_net::DataDirs;
use quorate_support::input::{self, Limit};

use crate::Result;

/// A log or snapshot file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct DataFile {
    pub(super) path: PathBuf,
    /// The zxid in the file name, or `None` if the name is not of the form that servers use.
    pub(super) zxid: Option<Zxid>,
}

/// How the zxid is read from the names of one kind of file.
#[derive(Clone, Copy)]
struct Names {
    regular: fn(&str) -> Option<Zxid>,
    /// Parses a name to which an operator has added a suffix.
    renamed: fn(&str) -> Option<Zxid>,
}

const LOGS: Names = Names { regular: inspect::log_zxid, renamed: renamed_log };
const SNAPSHOTS: Names = Names { regular: inspect::snapshot_zxid, renamed: renamed_snapshot };

impl DataFile {
    fn new(path: &Path, names: Names) -> Self {
        let zxid = path.file_name().and_then(|name| (names.regular)(&name.to_string_lossy()));
        Self { path: path.to_path_buf(), zxid }
    }
    /// Returns whether the file was found in a directory in place of a missing original, with a suffix in its name.
    pub(super) fn is_renamed(&self) -> bool {
        self.zxid.is_some() && has_unknown_suffix(&self.name())
    }
    pub(super) fn shown(&self) -> String {
        quorate_support::text::path(&self.path.to_string_lossy())
    }
    /// Returns the file name without its directory.
    pub(super) fn name(&self) -> String {
        self.path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }
}

fn has_unknown_suffix(name: &str) -> bool {
    renamed_log(name).or(renamed_snapshot(name)).is_some()
}

/// Returns the logs and snapshots next to `file` that have a suffix in their names, sorted.
pub(super) fn renamed_siblings(file: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory(file)).into_iter().flatten().flatten();
    let renamed = entries.filter(|entry| has_unknown_suffix(&entry.file_name().to_string_lossy()));
    let mut paths: Vec<PathBuf> = renamed.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// Returns whether a file is no log at all, as opposed to a log with damage.
pub(super) fn is_foreign(log: &DataFile) -> bool {
    let mut start = Vec::new();
    let read = fs::File::open(&log.path).and_then(|file| file.take(txnlog::START_LEN as u64).read_to_end(&mut start));
    read.is_ok() && txnlog::is_foreign(&start)
}

/// Expands files and directories into log files. The logs of each directory are sorted by zxid.
pub(super) fn logs(given: &[PathBuf]) -> Result<Vec<DataFile>> {
    let mut found = Vec::new();
    for path in given {
        found.extend(files(path, LOGS, "transaction logs (log.ZXID)", "dataLogDir")?);
    }
    Ok(found)
}

/// Expands a file or directory into snapshot files, oldest first.
pub(super) fn snapshots(given: &Path) -> Result<Vec<DataFile>> {
    files(given, SNAPSHOTS, "snapshots (snapshot.ZXID)", "dataDir")
}

/// Returns the logs of a data directory. The list is empty if the directory has none or does not exist.
pub(super) fn logs_in(dir: &Path) -> Result<Vec<DataFile>> {
    find(dir, LOGS)
}

/// Returns the snapshots of a data directory. The list is empty if the directory has none or does not exist.
pub(super) fn snapshots_in(dir: &Path) -> Result<Vec<DataFile>> {
    find(dir, SNAPSHOTS)
}

/// Returns whether these snapshots are in a server's data directory, as opposed to a folder where an operator collects
/// snapshot files.
pub(super) fn are_in_data_dir(snapshots: &[DataFile]) -> bool {
    let Some(oldest) = snapshots.first() else { return false };
    let dir = fs::canonicalize(directory(&oldest.path)).unwrap_or_default();
    oldest.zxid == Some(Zxid::ZERO) || dir.ends_with("version-2") || dir.join("currentEpoch").exists()
}

/// Fails if a subdirectory of `dir` is a data directory with newer logs. `cp -a DATADIR DIR` puts every copy but the
/// first there, so `dir` itself has stale data.
pub(super) fn refuse_nested_copy(dir: &Path) -> Result<()> {
    let newest = |dir: &Path| {
        let log = logs_in(dir).ok()?.pop()?;
        Some((log.zxid, fs::metadata(&log.path).and_then(|meta| meta.modified()).ok()?))
    };
    let Some(own) = newest(dir) else { return Ok(()) };
    let mut children = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_newer = |child: &PathBuf| DataDirs::under(child).data.is_dir() && newest(child) > Some(own);
    children.find(is_newer).map_or(Ok(()), |copy| {
        Err(format!(
            "{0} has a newer copy of a data directory inside it, as `cp` leaves when its target exists; name {1} \
             instead, or move that out of {0}",
            dir.display(),
            copy.display()
        ))
    })
}

/// Returns the index of the first log that may hold a transaction after `zxid`.
pub(super) fn first_after(logs: &[DataFile], zxid: Zxid) -> usize {
    logs.partition_point(|log| log.zxid <= Some(Zxid(zxid.0.saturating_add(1)))).saturating_sub(1)
}

/// Returns the directory that holds a file.
pub(super) fn directory(file: &Path) -> &Path {
    file.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Returns the logs and the snapshots in the same directory as `file`.
pub(super) fn siblings(file: &Path) -> Result<(Vec<DataFile>, Vec<DataFile>)> {
    Ok((list(directory(file), LOGS)?, list(directory(file), SNAPSHOTS)?))
}

/// What `quorate/` says about how far the log was durable. The default says nothing.
#[derive(Debug, Default)]
pub(super) struct Durable {
    mark: Option<Mark>,
    state: StateRecord,
}

impl Durable {
    /// Reads the records of the data directory that holds this file.
    pub(super) fn read(file: &Path) -> Result<Self> {
        let Some(side) = side_dir(file) else { return Ok(Self::default()) };
        let read = |name: &str| match input::read(side.join(name), Limit::VALUE) {
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(|e| format!("{}: {e}", side.join(name).display())),
        };
        let state = read("state")?.as_deref().and_then(StateRecord::decode).unwrap_or_default();
        Ok(Self { mark: read("watermark")?.as_deref().and_then(Mark::decode), state })
    }

    /// Returns a check of the records after `base`, which must also cover the `unreadable` snapshots.
    pub(super) fn log_check(&self, base: Zxid, unreadable: &[Zxid]) -> LogCheck {
        LogCheck::new(base, unreadable, self.mark, self.state)
    }
}

/// Returns whether this is the newest log in its directory. Only the newest log may end in a torn record.
pub(super) fn is_newest_log(log: &DataFile) -> bool {
    log.zxid.is_none() || siblings(&log.path).is_ok_and(|(logs, _)| logs.iter().all(|other| other.zxid <= log.zxid))
}

/// Returns Quorate's metadata directory (`quorate/`) for the `version-2` directory that holds this file, if it exists.
pub(super) fn side_dir(file: &Path) -> Option<PathBuf> {
    let dir = fs::canonicalize(directory(file)).ok()?;
    let dirs = DataDirs::under(dir.parent()?);
    (dirs.data == dir && dirs.side.is_dir()).then_some(dirs.side)
}

/// Fails with a pointer to `quorate snapshot` if a file given as a log is a snapshot.
pub(super) fn refuse_snapshot(log: &DataFile) -> Result<()> {
    let mut magic = [0; 4];
    let read = fs::File::open(&log.path).and_then(|mut file| file.read_exact(&mut magic));
    match magic {
        [b'Z', b'K', b'S', b'N'] if read.is_ok() => {
            Err(format!("{}: this is a snapshot, not a transaction log; see `quorate snapshot --help`", log.shown()))
        }
        _ => Ok(()),
    }
}

fn files(given: &Path, names: Names, what: &str, key: &str) -> Result<Vec<DataFile>> {
    let shown = given.display();
    let meta = fs::metadata(given).map_err(|e| format!("{shown}: {e}"))?;
    if !meta.is_dir() {
        return Ok(vec![DataFile::new(given, names)]);
    }
    let found = find(given, names)?;
    if found.is_empty() {
        return Err(format!(
            "{shown}: no {what} found in this directory or its version-2; pass the server's {key}, or a file"
        ));
    }
    Ok(found)
}

/// Lists the matching files in a directory's `version-2`, or, if it has none, those in the directory itself.
fn find(given: &Path, names: Names) -> Result<Vec<DataFile>> {
    for dir in [DataDirs::under(given).data, given.to_path_buf()] {
        let exists = dir.try_exists().map_err(|e| format!("{}: {e}", dir.display()))?;
        let found = if exists { list(&dir, names)? } else { Vec::new() };
        if !found.is_empty() {
            return Ok(found);
        }
    }
    Ok(Vec::new())
}

/// Lists the matching files of one directory, sorted by zxid. A file that cannot be examined is an error, because
/// skipping it would silently lose its transactions. For the same reason, a renamed file stands in for its missing
/// original.
fn list(dir: &Path, names: Names) -> Result<Vec<DataFile>> {
    let unreadable = |e| format!("{}: {e}", dir.display());
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).map_err(unreadable)? {
        let mut source = DataFile::new(&entry.map_err(unreadable)?.path(), names);
        source.zxid = source.zxid.or_else(|| (names.renamed)(&source.name()));
        if source.zxid.is_none() {
            continue;
        }
        match fs::metadata(&source.path) {
            Ok(meta) if meta.is_file() => found.push(source),
            Ok(_) => {}
            // The file was purged after the directory was listed.
            Err(e) if e.kind() == ErrorKind::NotFound && !source.path.is_symlink() => {}
            Err(e) => return Err(format!("{}: {e}", source.shown())),
        }
    }
    // Of two snapshots with the same zxid, the uncompressed one counts as newer, as in a server's recovery.
    let is_compressed = |source: &DataFile| source.name().matches('.').count() > 1;
    found.sort_by_key(|source| (source.zxid, source.is_renamed(), !is_compressed(source), source.path.clone()));
    found.dedup_by(|later, earlier| later.zxid == earlier.zxid && later.is_renamed());
    Ok(found)
}

/// Returns the id of a process that has a log in this directory open, among those that `/proc` shows to this user.
pub(super) fn process_using(dir: &Path) -> Option<u32> {
    let dir = fs::canonicalize(dir).ok()?;
    let is_log = |file: PathBuf| {
        file.parent() == Some(&dir)
            && file.file_name().is_some_and(|name| inspect::log_zxid(&name.to_string_lossy()).is_some())
    };
    fs::read_dir("/proc").ok()?.flatten().find_map(|process| {
        let pid = process.file_name().to_str()?.parse().ok()?;
        let mut open = fs::read_dir(process.path().join("fd")).ok()?.flatten();
        open.any(|fd| fs::read_link(fd.path()).is_ok_and(is_log)).then_some(pid)
    })
}
