//! The data directory that an offline restore writes.
//!
//! The directory has the file [`RESTORE_PART`] from before the source is read until the last step, which renames that
//! file to the snapshot. A server refuses to start in between, wherever the restore is killed.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use quorate_config::data_dir::RESTORE_PART;
use quorate_config::dynamic;
use quorate_core::disk::inspect::{log_zxid, snapshot_zxid};
use quorate_core::disk::lineage_of_restored;
use quorate_core::event::Dir;
use quorate_core::ids::Zxid;
use quorate_net::disk::{DataDirs, DirLock, make_dir, sync_dir};
use quorate_support::input::{self, Limit};
use quorate_support::text;

use crate::{Result, place};

/// A locked `dataDir` that is marked as being restored. Unless [`Target::keep`] was called, dropping it removes what it
/// has created, so a refused restore changes nothing.
#[derive(Debug)]
pub struct Target {
    dirs: DataDirs,
    /// The directories and files that did not exist before, parents first.
    created: Vec<PathBuf>,
    lock: Option<DirLock>,
}

impl Target {
    /// Claims a `dataDir` that passes [`check_empty`]. New directories are private, because the snapshot holds every
    /// znode, whatever its ACL.
    pub fn claim(data_dir: &Path) -> Result<Self> {
        check_empty(data_dir)?;
        let failed = |e: io::Error| format!("{}: {e}", data_dir.display());
        let mut target = Self { dirs: DataDirs::under(data_dir), created: Vec::new(), lock: None };
        target.create_and_lock().map_err(failed)?;
        // A server may have started there before the lock was taken.
        refuse_history(&target.dirs)?;
        target.created.extend(Some(part(&target.dirs)).filter(|part| !part.exists()));
        target.open_part().and_then(|_| sync_dir(&target.dirs.data)).map_err(failed)?;
        Ok(target)
    }

    fn create_and_lock(&mut self) -> io::Result<()> {
        for dir in [Dir::Base, Dir::Data, Dir::Side].map(|dir| self.dirs.path(dir)) {
            if !dir.is_dir() {
                let missing = dir.ancestors().take_while(|dir| !dir.exists()).map(Path::to_path_buf);
                self.created.extend(missing.collect::<Vec<_>>().into_iter().rev());
                make_dir(dir)?;
                fs::set_permissions(dir, Permissions::from_mode(0o700))?;
            }
        }
        let new_lock = Some(self.dirs.side.join("lock")).filter(|lock| !lock.exists());
        self.lock = Some(self.dirs.claim()?);
        self.created.extend(new_lock);
        Ok(())
    }

    fn open_part(&self) -> io::Result<File> {
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(part(&self.dirs))
    }

    /// Leaves the directory marked as unfinished if the restore fails from here on.
    pub fn keep(&mut self) {
        self.created.clear();
    }

    /// Finishes the restore with the snapshot that `fill` writes. Returns its path, and its length in bytes.
    pub(super) fn finish(
        mut self,
        zxid: Zxid,
        digest: u64,
        fill: impl FnOnce(&mut File) -> io::Result<()>,
    ) -> Result<(PathBuf, u64)> {
        self.keep();
        let to = snapshot(&self.dirs, zxid);
        let write = || {
            // Members that still have the old history then refuse to follow, instead of replacing it.
            let (name, lineage) = lineage_of_restored(zxid, digest);
            dynamic::replace(&self.dirs.side.join(name), &lineage)?;
            let mut file = self.open_part()?;
            // The disk may be full, so a partial snapshot gives its space back.
            fill(&mut file).and_then(|()| file.sync_all()).inspect_err(|_| _ = file.set_len(0))?;
            let bytes = file.metadata()?.len();
            let DataDirs { base, data, side, .. } = &self.dirs;
            let created = [&part(&self.dirs), &side.join(name), &side.join("lock"), side, data];
            created.into_iter().try_for_each(|path| place::hand_over(path, base)).map_err(io::Error::other)?;
            fs::rename(part(&self.dirs), &to)?;
            sync_dir(&self.dirs.data).map(|()| bytes)
        };
        let bytes = write().map_err(|e| format!("{}: {e}", to.display()))?;
        Ok((to, bytes))
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        for path in self.created.iter().rev() {
            // What cannot be removed holds no data.
            let _ = fs::remove_dir(path).or_else(|_| fs::remove_file(path));
        }
    }
}

fn part(dirs: &DataDirs) -> PathBuf {
    dirs.data.join(RESTORE_PART)
}

fn snapshot(dirs: &DataDirs, zxid: Zxid) -> PathBuf {
    dirs.data.join(format!("snapshot.{:x}", zxid.0))
}

/// Returns whether a restore into `data_dir` was begun and has not finished.
#[must_use]
pub fn is_unfinished(data_dir: &Path) -> bool {
    quorate_config::data_dir::unfinished_restore(data_dir).is_some()
}

/// Returns whether a restore has finished in `data_dir` with this zxid and tree digest.
pub(super) fn holds(data_dir: &Path, zxid: Zxid, digest: u64) -> bool {
    let (dirs, (name, lineage)) = (DataDirs::under(data_dir), lineage_of_restored(zxid, digest));
    snapshot(&dirs, zxid).exists() && input::read(dirs.side.join(name), Limit::VALUE).is_ok_and(|read| read == lineage)
}

/// Fails unless `data_dir` is a `dataDir` without a server's data, or does not exist yet.
pub fn check_empty(data_dir: &Path) -> Result<()> {
    place::check_new(data_dir)?;
    let dirs = DataDirs::under(data_dir);
    if data_dir.file_name() == dirs.path(Dir::Data).file_name() {
        return Err(format!(
            "{}: cannot restore into version-2 itself; name its parent, the dataDir",
            data_dir.display()
        ));
    }
    refuse_history(&dirs)
}

/// Fails if the directory already holds a server's data. A restore never overwrites or mixes with such files.
fn refuse_history(dirs: &DataDirs) -> Result<()> {
    let is_history = |name: &str| log_zxid(name).or(snapshot_zxid(name)).is_some() || name.contains("Epoch");
    // An unfinished restore may have written its lineage.
    let is_resumed = part(dirs).exists();
    let is_ours = |name: &str| name != "lock" && !(is_resumed && matches!(name, "lineage" | "lineage.tmp"));
    for (dir, is_there) in [(Dir::Data, &is_history as &dyn Fn(&str) -> bool), (Dir::Side, &is_ours)] {
        let unreadable = |e: io::Error| format!("cannot read {}: {e}", dirs.path(dir).display());
        let entries = match fs::read_dir(dirs.path(dir)) {
            Err(e) if e.kind() == ErrorKind::NotFound => continue,
            entries => entries.map_err(unreadable)?,
        };
        for entry in entries {
            let entry = entry.map_err(unreadable)?;
            if is_there(&entry.file_name().to_string_lossy()) {
                return Err(format!(
                    "{} already exists, but a restore needs an empty data directory; move {} and {} away first",
                    text::path(&entry.path().to_string_lossy()),
                    dirs.path(Dir::Data).display(),
                    dirs.path(Dir::Side).display()
                ));
            }
        }
    }
    Ok(())
}
