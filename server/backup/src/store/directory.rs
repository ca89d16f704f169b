//! A backup in a directory.

use std::fmt;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions, TryLockError};
use std::io::{self, ErrorKind, Read, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{
    DirBuilderExt as _, FileExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown,
};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use quorate_inspect::place;
use quorate_net::disk::{make_dir, sync_dir};

use super::{LOCK, MANIFEST, PART, Store, Versioned, read_manifest};

/// A manifest's first line has its checksum, and is shorter than this many bytes.
const TAG_BYTES_MAX: u64 = 128;

pub(super) struct Directory {
    path: PathBuf,
    /// The inode of the file that this process has locked.
    locked: OnceLock<u64>,
}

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

/// Returns the first line of a manifest, or nothing if these bytes are not the start of one.
fn tag_of(bytes: &[u8]) -> String {
    let start = bytes.iter().take(TAG_BYTES_MAX as usize).take_while(|byte| **byte != b'\n');
    Some(start.map(|byte| char::from(*byte)).collect())
        .filter(|line: &String| line.starts_with("quorate-backup "))
        .unwrap_or_default()
}

impl Directory {
    pub(super) const fn new(path: PathBuf) -> Self {
        Self { path, locked: OnceLock::new() }
    }

    /// Opens a file that exists. If it is another user's, the error says so.
    fn open(&self, name: &str, options: &OpenOptions) -> io::Result<File> {
        let path = self.path.join(name);
        options.open(&path).map_err(|e| self.explain(&path, e))
    }

    /// Adds the owner of a file, or of the directory above it, to an error that denies access.
    fn explain(&self, path: &Path, error: io::Error) -> io::Error {
        let found = path.ancestors().find_map(|path| Some((path, fs::metadata(path).ok()?.uid())));
        let Some((path, user)) = found.filter(|_| error.kind() == ErrorKind::PermissionDenied) else { return error };
        let user = if user == 0 { "root".to_owned() } else { format!("user {user}") };
        let why = format!(
            "{error}: {} belongs to {user}; run the command as the backup's owner, or change that with `chown -R USER {}`",
            place::shown(path),
            place::shown(&self.path)
        );
        io::Error::new(error.kind(), why)
    }

    /// Creates a private file. Root gives it to the backup's owner, whose next run would fail otherwise.
    fn create(&self, name: &str) -> io::Result<File> {
        let file = self.open(name, OpenOptions::new().write(true).create_new(true).mode(0o600))?;
        // A mounted volume may belong to root, and the backup in it to a user.
        let of_manifest = place::other_owner(&self.path.join(MANIFEST));
        if let Some((user, group)) = of_manifest.or_else(|| place::other_owner(&self.path))
            && file.metadata()?.uid() == 0
            && let Err(e) = fchown(&file, Some(user), Some(group))
            && of_manifest.is_some()
        {
            fs::remove_file(self.path.join(name))?;
            let why =
                format!("cannot give {name} to user {user}, who owns the backup ({e}); run the command as that user");
            return Err(io::Error::other(why));
        }
        Ok(file)
    }

    /// Fails if the file that this process has locked is no longer the lock, so that another writer may have started.
    fn check_lock(&self) -> io::Result<()> {
        let Some(locked) = self.locked.get() else { return Ok(()) };
        if if_exists(fs::metadata(self.path.join(LOCK)))?.is_some_and(|found| found.ino() == *locked) {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "{LOCK} was removed, so another `quorate backup` may have written here; run the command again, and leave \
             that file in place: it blocks nothing once its process has ended"
        )))
    }

    /// Writes a file under a temporary name, so that it appears whole or not at all.
    fn replace(&self, name: &str, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
        let part = format!("{PART}{name}");
        self.remove(&part)?;
        let mut file = self.create(&part)?;
        fill(&mut file).and_then(|()| file.sync_all()).inspect_err(|_| _ = self.remove(&part))?;
        self.check_lock()?;
        fs::rename(self.path.join(&part), self.path.join(name))?;
        sync_dir(&self.path)
    }
}

impl Store for Directory {
    fn get(&self, name: &str, offset: u64) -> io::Result<Option<Box<dyn Read>>> {
        let path = self.path.join(name);
        // Opening a named pipe would block.
        if if_exists(fs::metadata(&path)).map_err(|e| self.explain(&path, e))?.is_some_and(|found| !found.is_file()) {
            return Err(damage(&format!("{name} is not a regular file")));
        }
        let Some(mut file) = if_exists(self.open(name, OpenOptions::new().read(true)))? else { return Ok(None) };
        file.seek(SeekFrom::Start(offset))?;
        Ok(Some(Box::new(file)))
    }

    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        let mut files = Vec::new();
        for entry in if_exists(fs::read_dir(&self.path))?.into_iter().flatten() {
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
        self.check_lock()?;
        let file = if_exists(self.open(name, OpenOptions::new().write(true)))?;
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
        self.check_lock()?;
        if_exists(fs::remove_file(self.path.join(name))).map(drop)
    }

    fn manifest(&self) -> io::Result<Option<Versioned>> {
        let bytes = self.get(MANIFEST, 0)?.map(read_manifest).transpose()?;
        Ok(bytes.map(|bytes| (tag_of(&bytes), bytes)).map(|(tag, bytes)| (bytes, tag)))
    }

    /// The tag finds what the lock cannot exclude: a copied manifest, or a writer on another machine if the file system
    /// locks only locally. A manifest that is missing or unreadable has nothing to lose.
    fn replace_manifest(&self, bytes: &[u8], expected: Option<&str>) -> io::Result<Option<String>> {
        self.check_lock()?;
        let mut start = Vec::new();
        if let Ok(Some(file)) = self.get(MANIFEST, 0) {
            let _ = file.take(TAG_BYTES_MAX).read_to_end(&mut start);
        }
        let current = tag_of(&start);
        if !current.is_empty() && Some(&*current) != expected {
            return Ok(None);
        }
        self.put(MANIFEST, bytes, 0).map(|()| Some(tag_of(bytes)))
    }

    fn lock(&self) -> io::Result<Option<File>> {
        if !self.path.is_dir() {
            let parent = self.path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
            make_dir(parent)?;
            DirBuilder::new().recursive(true).mode(0o700).create(&self.path)?;
            sync_dir(parent)?;
        } else if !self.path.join(MANIFEST).exists() {
            // A mounted volume may belong to another user. The files are private anyway.
            let _ = fs::set_permissions(&self.path, Permissions::from_mode(0o700));
        }
        let file = match self.create(LOCK) {
            Err(e) if e.kind() == ErrorKind::AlreadyExists => self.open(LOCK, OpenOptions::new().write(true))?,
            created => created?,
        };
        match file.try_lock() {
            Ok(()) => {
                let inode = file.metadata()?.ino();
                self.locked.get_or_init(|| inode);
                Ok(Some(file))
            }
            Err(TryLockError::WouldBlock) => Err(ErrorKind::ResourceBusy.into()),
            Err(TryLockError::Error(e)) => Err(io::Error::other(format!("cannot lock {LOCK}: {e}"))),
        }
    }

    fn scratch(&self) -> Vec<PathBuf> {
        vec![self.path.clone()]
    }

    fn is_directory(&self) -> bool {
        true
    }
}
