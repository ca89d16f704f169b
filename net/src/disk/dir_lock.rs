//! The lock that allows only one server per data directory.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use tracing::warn;

use super::{DataDirs, make_dir};

/// An exclusive lock on a data directory. Dropping the value releases the lock.
#[derive(Debug)]
#[must_use = "another server may use the directory as soon as this is dropped"]
pub struct DirLock {
    pub(super) file: File,
}

impl DataDirs {
    pub(super) fn lock_path(&self) -> PathBuf {
        self.side.join("lock")
    }

    /// Locks these directories against other servers, including `quorate serve`. Two servers in one directory would
    /// overwrite each other's acknowledged data. Take the lock before [`Driver::new`](crate::Driver::new) and hold it
    /// until the event loop has exited.
    ///
    /// # Errors
    ///
    /// Fails if another server holds the lock, or if the lock file cannot be created or opened for writing.
    pub fn claim(&self) -> io::Result<DirLock> {
        let path = self.lock_path();
        let base_dir = self.base.display();
        let with_path = |e: io::Error| io::Error::new(e.kind(), format!("Cannot open {}: {e}", path.display()));
        make_dir(&self.side).map_err(with_path)?;
        let lock = OpenOptions::new().write(true).create(true).truncate(false).open(&path).map_err(with_path)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let text = format!(
                    "{base_dir} is in use by another running server: stop that server, or give this one its own dataDir"
                );
                return Err(io::Error::new(ErrorKind::ResourceBusy, text));
            }
            // The file system does not support locks. The server can still run, without this protection.
            Err(TryLockError::Error(e)) => {
                warn!("cannot lock {base_dir} ({e}): make sure that only one server uses this directory")
            }
        }
        Ok(DirLock { file: lock })
    }
}
