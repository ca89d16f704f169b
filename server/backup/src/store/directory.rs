//! A backup in a directory.

use std::fmt;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions, TryLockError};
use std::io::{self, ErrorKind, Read, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use quorate_net::disk::{make_dir, sync_dir};

use super::{LOCK, MANIFEST, PART, Store, Versioned, read_manifest};

pub(super) struct Directory(pub(super) PathBuf);

/// The error for a file that is not as it was written.
#[derive(Debug)]
struct Damage(String);

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Damage {}

fn damage(why: &str) -> io::Error {
    io::Error::other(Damage(why.to_owned()))
}

/// Returns whether an error shows that a file's content is lost, as in a bad sector.
pub(crate) fn is_damage(error: &io::Error) -> bool {
    const EIO: i32 = 5;
    error.raw_os_error() == Some(EIO) || error.get_ref().is_some_and(|inner| inner.is::<Damage>())
}

fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

impl Directory {
    fn open_for_writing(&self, name: &str) -> io::Result<File> {
        OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(self.0.join(name))
    }

    /// Writes a file under a temporary name, so that it appears whole or not at all.
    fn replace(&self, name: &str, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
        let part = format!("{PART}{name}");
        self.remove(&part)?;
        let mut file = self.open_for_writing(&part)?;
        fill(&mut file).and_then(|()| file.sync_all()).inspect_err(|_| _ = self.remove(&part))?;
        fs::rename(self.0.join(&part), self.0.join(name))?;
        sync_dir(&self.0)
    }
}

impl Store for Directory {
    fn get(&self, name: &str, offset: u64) -> io::Result<Option<Box<dyn Read>>> {
        let path = self.0.join(name);
        // Opening a named pipe would block.
        if if_exists(fs::metadata(&path))?.is_some_and(|found| !found.is_file()) {
            return Err(damage(&format!("{name} is not a regular file")));
        }
        let Some(mut file) = if_exists(File::open(path))? else { return Ok(None) };
        file.seek(SeekFrom::Start(offset))?;
        Ok(Some(Box::new(file)))
    }

    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        let mut files = Vec::new();
        for entry in if_exists(fs::read_dir(&self.0))?.into_iter().flatten() {
            let entry = entry?;
            // A writer may have renamed or removed the file since it was listed.
            if let Some(found) = if_exists(fs::metadata(entry.path()))? {
                files.push((entry.file_name().to_string_lossy().into_owned(), found.len()));
            }
        }
        Ok(files)
    }

    fn put(&self, name: &str, bytes: &[u8], stored: usize) -> io::Result<()> {
        if stored == 0 {
            return self.replace(name, |file| file.write_all(bytes));
        }
        // The file is not created again: if someone has deleted it, its start is lost.
        let file = if_exists(OpenOptions::new().write(true).open(self.0.join(name)))?;
        let file = file.ok_or_else(|| damage("the file has been deleted"))?;
        if file.metadata()?.len() < stored as u64 {
            return Err(damage("the file has been truncated"));
        }
        // What a full disk has accepted would take the space that the manifest needs.
        file.write_all_at(&bytes[stored..], stored as u64).inspect_err(|_| _ = file.set_len(stored as u64))?;
        file.sync_data()
    }

    fn put_file(&self, name: &str, mut file: &File) -> io::Result<()> {
        file.rewind()?;
        self.replace(name, |copy| io::copy(&mut file, copy).map(drop))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        if_exists(fs::remove_file(self.0.join(name))).map(drop)
    }

    fn manifest(&self) -> io::Result<Option<Versioned>> {
        self.get(MANIFEST, 0)?.map(|file| Ok((read_manifest(file)?, String::new()))).transpose()
    }

    /// The lock excludes other writers, so the manifest needs no tag.
    fn replace_manifest(&self, bytes: &[u8], _: Option<&str>) -> io::Result<Option<String>> {
        self.put(MANIFEST, bytes, 0).map(|()| Some(String::new()))
    }

    fn lock(&self) -> io::Result<Option<File>> {
        if !self.0.is_dir() {
            let parent = self.0.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
            make_dir(parent)?;
            DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
            sync_dir(parent)?;
        } else if !self.0.join(MANIFEST).exists() {
            // A mounted volume may belong to another user. The files are private anyway.
            let _ = fs::set_permissions(&self.0, Permissions::from_mode(0o700));
        }
        let file = self.open_for_writing(LOCK)?;
        match file.try_lock() {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::WouldBlock) => Err(ErrorKind::ResourceBusy.into()),
            Err(TryLockError::Error(e)) => Err(io::Error::other(format!("cannot lock {LOCK}: {e}"))),
        }
    }

    fn scratch(&self) -> PathBuf {
        self.0.clone()
    }

    fn is_directory(&self) -> bool {
        true
    }
}
