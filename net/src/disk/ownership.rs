//! Keeps a running server out of directories that only have the same paths as those that it has locked.
//!
//! A path can come to lead elsewhere: a volume is unmounted, a restore is moved into place, or the data is removed and
//! another server starts there. A repair that followed the path would overwrite that history, or hide its own.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::iter;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use super::DataDirs;

const MY_ID: &str = "myid";

/// The directories that a server may write to.
#[derive(Debug)]
pub(super) struct Ownership {
    /// Each `version-2` that the server has used. While it is open, no other directory can get its inode.
    directories: Vec<File>,
    /// The lock files, of which the first is locked by the caller. Without one, nothing is locked.
    locks: Vec<File>,
    /// The content of `myid`, if the server has found that file.
    id: Option<Vec<u8>>,
}

impl Ownership {
    /// Takes the directories that exist now, which the caller has locked.
    pub(super) fn of(dirs: &DataDirs) -> Self {
        let directories = version_dirs(dirs).flat_map(File::open).collect();
        let (locks, id) = (File::open(dirs.lock_path()).into_iter().collect(), fs::read(dirs.base.join(MY_ID)).ok());
        Self { directories, locks, id }
    }

    /// Writes `myid` again if it is gone, because the server could not restart without it.
    pub(super) fn restore_id(&self, dirs: &DataDirs) -> io::Result<()> {
        let (path, new) = (dirs.base.join(MY_ID), dirs.base.join("myid.repair"));
        let Some(id) = self.id.as_ref().filter(|_| fs::symlink_metadata(&path).is_err()) else { return Ok(()) };
        fs::write(&new, id)?;
        File::open(&new)?.sync_all()?;
        fs::rename(new, path)
    }

    /// Returns whether the paths lead only to this server's directories, to ones without a history, or nowhere. Before
    /// a write, it takes over those without a history, with their lock.
    pub(super) fn check(&mut self, dirs: &DataDirs, writes: bool) -> io::Result<bool> {
        let mut new = Vec::new();
        for path in version_dirs(dirs) {
            if !is_any_at(&self.directories, path)? && path.try_exists()? {
                new.push(File::open(path)?);
                if has_history(path)? {
                    return Ok(false);
                }
            }
        }
        if !writes {
            return Ok(true);
        }
        // Taking the lock creates its directory, which must not bring back a dataDir that has been removed.
        let needs_lock = !self.locks.is_empty() && (!new.is_empty() || dirs.side.try_exists()?);
        if needs_lock && !is_any_at(&self.locks, &dirs.lock_path())? {
            match dirs.claim() {
                Ok(lock) => add(&mut self.locks, lock.file),
                Err(e) if e.kind() == ErrorKind::ResourceBusy => {
                    // What the other server writes must be safe after it has stopped too.
                    let is_shared = |dir: &File| version_dirs(dirs).any(|at| is_at(dir, at).unwrap_or(true));
                    self.directories.retain(|dir| !is_shared(dir));
                    return Ok(false);
                }
                Err(e) => return Err(e),
            }
        }
        new.into_iter().for_each(|dir| add(&mut self.directories, dir));
        Ok(true)
    }
}

/// Returns each path of a `version-2` once, because every fsync of the log looks them up.
fn version_dirs(dirs: &DataDirs) -> impl Iterator<Item = &Path> {
    iter::once(dirs.data.as_path()).chain((dirs.log != dirs.data).then_some(dirs.log.as_path()))
}

/// Adds a file, and closes those that have been removed.
fn add(files: &mut Vec<File>, file: File) {
    files.retain(|old| old.metadata().is_ok_and(|old| old.nlink() > 0));
    files.push(file);
}

fn is_history(name: &OsStr) -> bool {
    ["log.", "snapshot."].iter().any(|prefix| name.as_encoded_bytes().starts_with(prefix.as_bytes()))
}

fn has_history(directory: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(directory)? {
        if is_history(&entry?.file_name()) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_any_at(files: &[File], path: &Path) -> io::Result<bool> {
    files.iter().try_fold(false, |is_found, file| Ok(is_found || is_at(file, path)?))
}

/// Returns whether `path` leads to this open file.
pub(super) fn is_at(file: &File, path: &Path) -> io::Result<bool> {
    let named = match fs::metadata(path) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(false),
        other => other?,
    };
    // On NFS, a file that another machine has removed has no metadata.
    Ok(file.metadata().is_ok_and(|open| (open.dev(), open.ino()) == (named.dev(), named.ino())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_server(test: impl FnOnce(&DataDirs, &mut Ownership, &Path)) {
        let root =
            std::env::temp_dir().join(format!("ownership-{}-{:?}", std::process::id(), std::thread::current().id()));
        let dirs = DataDirs::under(root.join("data"));
        write_history(&dirs);
        let _lock = dirs.claim().unwrap();
        test(&dirs, &mut Ownership::of(&dirs), &root.join("aside"));
        fs::remove_dir_all(root).unwrap();
    }

    fn write_history(dirs: &DataDirs) {
        fs::create_dir_all(&dirs.data).unwrap();
        fs::write(dirs.data.join("log.1"), "").unwrap();
    }

    #[test]
    fn another_history_is_refused_until_the_own_one_is_back() {
        with_server(|dirs, ownership, aside| {
            fs::rename(&dirs.base, aside).unwrap();
            write_history(dirs);
            assert!(!ownership.check(dirs, false).unwrap() && !ownership.check(dirs, true).unwrap());
            assert!(!dirs.side.exists());
            fs::remove_dir_all(&dirs.base).unwrap();
            assert!(ownership.check(dirs, true).unwrap() && !dirs.base.exists());
            fs::rename(aside, &dirs.base).unwrap();
            assert!(ownership.check(dirs, true).unwrap());
        });
    }

    #[test]
    fn another_history_in_a_separate_log_directory_is_refused() {
        with_server(|dirs, _, aside| {
            let dirs = DataDirs { log: dirs.base.join("logs"), ..dirs.clone() };
            fs::create_dir(&dirs.log).unwrap();
            let mut ownership = Ownership::of(&dirs);
            fs::write(dirs.log.join("log.1"), "").unwrap();
            assert!(ownership.check(&dirs, false).unwrap());
            fs::rename(&dirs.log, aside).unwrap();
            fs::create_dir(&dirs.log).unwrap();
            fs::copy(aside.join("log.1"), dirs.log.join("log.1")).unwrap();
            assert!(!ownership.check(&dirs, false).unwrap());
        });
    }

    #[test]
    fn an_empty_directory_is_taken_over_with_its_lock() {
        with_server(|dirs, ownership, _| {
            fs::remove_dir_all(&dirs.base).unwrap();
            fs::create_dir_all(&dirs.data).unwrap();
            assert!(ownership.check(dirs, true).unwrap());
            assert_eq!(dirs.claim().unwrap_err().kind(), ErrorKind::ResourceBusy);
            write_history(dirs);
            assert!(ownership.check(dirs, true).unwrap());
        });
    }

    #[test]
    fn a_directory_that_another_server_has_locked_is_given_up() {
        with_server(|dirs, ownership, _| {
            fs::remove_dir_all(&dirs.side).unwrap();
            let other = dirs.claim().unwrap();
            assert!(!ownership.check(dirs, true).unwrap());
            drop(other);
            assert!(!ownership.check(dirs, true).unwrap());
        });
    }
}
