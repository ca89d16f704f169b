//! Prepares the data directories at startup: creates them, checks that they are writable and not swapped, and locks
//! them.

pub mod kept;

use std::fs::{self, DirEntry, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use quorate_core::disk::KEPT_DIR;
pub use quorate_net::disk::DirLock;
use quorate_net::disk::{DataDirs, make_dir};
use quorate_support::exit::Exit;
use tracing::warn;

pub use crate::paths::VERSION_DIR;
use crate::problem::{ConfigError, Problem};
use crate::{ServerConfig, is_same_file};

/// The subdirectory of `dataDir` for Quorate's own files.
pub const SIDE_DIR: &str = "quorate";
/// The file in [`VERSION_DIR`] that an offline restore creates first, and renames to its snapshot last.
pub const RESTORE_PART: &str = "restore.part";

/// Explains why no server may start in `data_dir`, if a restore into it has not finished.
#[must_use]
pub fn unfinished_restore(data_dir: &Path) -> Option<String> {
    let data = data_dir.join(VERSION_DIR);
    let part = data.join(RESTORE_PART);
    // Earlier versions started regardless, so a server with data of its own may still have the file.
    (part.exists() && has_file_with_prefix(&data, "snapshot.") != Ok(true)).then(|| {
        format!(
            "a restore into {} has not finished; wait for it, or run it again if it was interrupted. To start without \
             its data, delete {}",
            data_dir.display(),
            part.display()
        )
    })
}

/// Creates the data directories if that is allowed, checks that they are usable, and locks them against other servers.
pub fn prepare(config: &ServerConfig) -> Result<DirLock, ConfigError> {
    let (data, log) = (config.data_dir.join(VERSION_DIR), config.data_log_dir.join(VERSION_DIR));
    ensure_writable(&data, config.datadir_autocreate).map_err(|what| data_dir_error("dataDir", what))?;
    if log != data {
        ensure_writable(&log, config.datadir_autocreate).map_err(|what| data_dir_error("dataLogDir", what))?;
    }
    if log != data && !is_same_file(&data, &log) {
        if has_file_with_prefix(&log, "snapshot.").map_err(|what| data_dir_error("dataLogDir", what))? {
            let what = "Log directory has snapshot files. Check if dataLogDir and dataDir configuration is correct.";
            return Err(data_dir_error("dataLogDir", format!("{}: {what}", log.display())));
        }
        if has_file_with_prefix(&data, "log.").map_err(|what| data_dir_error("dataDir", what))? {
            let what = "Snapshot directory has log files. Check if dataLogDir and dataDir configuration is correct.";
            return Err(data_dir_error("dataDir", format!("{}: {what}", data.display())));
        }
    }
    if let Some(what) = unfinished_restore(&config.data_dir) {
        return Err(data_dir_error("dataDir", what));
    }
    lock(&config.data_dir).map_err(|what| data_dir_error("dataDir", what))
}

/// Returns whether a server runs on this data directory.
#[must_use]
pub fn is_in_use(data_dir: &Path) -> bool {
    data_dir.join(SIDE_DIR).exists()
        && DataDirs::under(data_dir).claim().is_err_and(|e| e.kind() == io::ErrorKind::ResourceBusy)
}

/// Locks the data directory. Two servers that shared it would overwrite each other's acknowledged data.
fn lock(data_dir: &Path) -> Result<DirLock, String> {
    let side = data_dir.join(SIDE_DIR);
    ensure_writable(&side, true)?;
    DataDirs::under(data_dir).claim().map_err(|e| e.to_string())
}

fn data_dir_error(key: &str, what: String) -> ConfigError {
    ConfigError { problems: vec![Problem::new(what).key(key)], exit: Exit::DataDir }
}

fn ensure_writable(dir: &Path, create: bool) -> Result<(), String> {
    let shown = dir.display();
    if !dir.try_exists().map_err(|e| format!("Cannot access data directory {shown}: {e}"))? {
        if !create {
            return Err(format!(
                "Missing data directory {shown}, automatic data directory creation is disabled \
                 (zookeeper.datadir.autocreate is false). Please create this directory manually."
            ));
        }
        make_dir(dir).map_err(|e| format!("Unable to create data directory {shown}: {e}"))?;
    }
    if !dir.is_dir() {
        return Err(format!("{shown} is not a directory"));
    }
    // Create a file, because checking permission bits would miss a read-only file system. A container that was killed
    // may have left it.
    let probe = dir.join(format!("quorate-probe.{}.tmp", std::process::id()));
    let probed = fs::write(&probe, "").and_then(|()| fs::remove_file(&probe));
    probed.map_err(|e| format!("Cannot write to data directory {shown}: {e}"))?;
    [dir, &dir.with_file_name(KEPT_DIR)].into_iter().for_each(close_to_others);
    Ok(())
}

/// ZooKeeper leaves its files open to every user. Only the owner of a directory can change that.
fn close_to_others(dir: &Path) {
    if let Some(mode) = dir.metadata().ok().map(|found| found.mode()).filter(|mode| mode & 0o007 != 0)
        && let Err(e) = fs::set_permissions(dir, Permissions::from_mode(mode & !0o007))
    {
        warn!("other users can read {0}, and this server cannot change that ({e}); run `chmod o= {0}`", dir.display());
    }
}

fn has_file_with_prefix(dir: &Path, prefix: &str) -> Result<bool, String> {
    let entries = entries(dir).map_err(|e| format!("Cannot read data directory {}: {e}", dir.display()))?;
    Ok(entries.iter().any(|e| e.file_name().to_string_lossy().starts_with(prefix)))
}

fn entries(dir: &Path) -> io::Result<Vec<DirEntry>> {
    fs::read_dir(dir)?.collect()
}
