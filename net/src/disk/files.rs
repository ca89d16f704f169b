//! Executes the core's disk operations on real files.

use std::ffi::CString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::num::NonZeroU64;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_core::error::DiskError;
use quorate_core::event::{Dir, DiskOp, DiskReply, FileName};
use rustix::fs::{Access, access};
#[cfg(target_os = "linux")]
use rustix::fs::{Advice, fadvise};

use super::directories::{make_dir, parent_dir, sync_dir};
use super::ownership::{Ownership, is_at};
use super::snapshots::{CompressedReader, Compression};
use super::{DataDirs, kept, lock};

/// The maximum number of compressed snapshot readers that are kept open for sequential reads.
const COMPRESSED_READERS_MAX: usize = 8;
/// The name of the temporary file to which a snapshot is compressed.
pub(super) const COMPRESSION_TEMP_FILE: &str = "packing.tmp";

/// The maximum number of files that are kept open, unless all of them have unsynced writes.
const OPEN_MAX: usize = 8;
/// The maximum number of files that are kept open when all of them have unsynced writes.
const UNSYNCED_MAX: usize = 64;

type Result<T> = std::result::Result<T, DiskError>;

/// A cached file handle and its write state.
#[derive(Debug)]
struct OpenFile {
    name: FileName,
    path: CString,
    file: File,
    writable: bool,
    /// Whether the length may have been set since the last fsync. If so, the next one must also flush the metadata.
    resized: bool,
    /// Whether the file was written since the last successful fsync. Such a file must stay open, because the kernel
    /// reports a writeback error only to descriptors that were open when the error occurred. A new length does not
    /// count: a finished log is truncated, and never synced again.
    unsynced: bool,
    /// The highest offset written through this handle.
    written: u64,
    /// The offset up to which the kernel was asked to evict the file from the page cache.
    evicted_up_to: u64,
    /// The offset at which the last read ended.
    read_up_to: u64,
}

impl OpenFile {
    fn new(name: &FileName, path: &Path, file: File, writable: bool) -> Self {
        Self {
            name: name.clone(),
            path: c_path(path),
            file,
            writable,
            resized: true,
            unsynced: false,
            written: 0,
            evicted_up_to: 0,
            read_up_to: 0,
        }
    }

    fn write(&mut self, bytes: &[u8], at: u64) -> io::Result<()> {
        if self.written == 0 {
            self.evicted_up_to = at;
        }
        self.written = self.written.max(at + bytes.len() as u64);
        self.unsynced = true;
        self.file.write_all_at(bytes, at)
    }

    /// Evicts the synced part of a transaction log from the page cache. That data is read again only at the next start
    /// or for a learner that is far behind. Eviction lets a growing log reuse a few pages instead of allocating new
    /// ones. Snapshots stay cached, because a new snapshot may be sent to a learner.
    fn evict_synced_pages(&mut self) {
        if self.name.dir != Dir::Log {
            return;
        }
        // Skip the newest pages: they may not be on the kernel's LRU lists yet, so they cannot be evicted.
        let until = self.written.saturating_sub(CACHED_TAIL_BYTES) & !(PAGE - 1);
        if let Some(len) =
            NonZeroU64::new(until.saturating_sub(self.evicted_up_to)).filter(|len| len.get() >= EVICT_MIN_BYTES)
        {
            // This is only a hint, so a failure is harmless.
            #[cfg(target_os = "linux")]
            let _ = fadvise(&self.file, self.evicted_up_to, Some(len), Advice::DontNeed);
            self.evicted_up_to += len.get();
        }
    }

    /// Records that the file was truncated to `length` bytes.
    fn mark_truncated(&mut self, length: u64) {
        self.resized = true;
        self.written = self.written.min(length);
        self.evicted_up_to = self.evicted_up_to.min(length);
    }
}

/// The minimum number of synced log bytes that are evicted from the page cache at once.
const EVICT_MIN_BYTES: u64 = 256 << 10;
/// The number of bytes at the end of a log that are never evicted from the page cache.
const CACHED_TAIL_BYTES: u64 = 128 << 10;
const PAGE: u64 = 4096;

/// Executes the file operations of one disk lane.
#[derive(Debug)]
pub struct Files {
    dirs: DataDirs,
    /// The open files, most recently used last.
    open: Vec<OpenFile>,
    /// Counts the renames and unlinks in both lanes. A change means that the other lane may have renamed or removed an
    /// open file.
    name_changes: Arc<AtomicU64>,
    seen_name_changes: u64,
    /// The readers of compressed snapshots, most recently used first. Several learners may read one snapshot at
    /// different offsets.
    compressed_readers: Vec<CompressedReader>,
    /// Both lanes of a running server share this.
    ownership: Option<Arc<Mutex<Ownership>>>,
}

impl Files {
    /// Creates an executor for `dirs`. All executors for the same directories must share the counter of renames and
    /// unlinks.
    #[must_use]
    pub fn new(dirs: DataDirs, name_changes: Arc<AtomicU64>) -> Self {
        Self {
            dirs,
            open: Vec::new(),
            name_changes,
            seen_name_changes: 0,
            compressed_readers: Vec::new(),
            ownership: None,
        }
    }

    pub(super) fn guarded_by(self, ownership: Arc<Mutex<Ownership>>) -> Self {
        Self { ownership: Some(ownership), ..self }
    }

    fn is_owned(&self, writes: bool) -> Result<bool> {
        let Some(ownership) = &self.ownership else { return Ok(true) };
        lock(ownership).check(&self.dirs, writes).map_err(|e| to_disk_error(&self.dirs.base, &e))
    }

    /// Fails if the operation would follow a path into directories that are not this server's.
    fn check_ownership(&self, op: &DiskOp) -> Result<()> {
        let writes = match op {
            DiskOp::WriteAt(name, ..) | DiskOp::Extend(name, _) | DiskOp::Truncate(name, _) | DiskOp::Fsync(name)
                if self.open.iter().any(|open| open.name == *name && open.writable) =>
            {
                return Ok(());
            }
            DiskOp::ReadRange(..) | DiskOp::Evict(_) | DiskOp::List(_) => false,
            _ => true,
        };
        let base = &self.dirs.base;
        match (self.is_owned(writes)?, op) {
            (true, _) => Ok(()),
            // Recovery would take a missing directory for an empty one.
            (false, DiskOp::List(_)) => {
                Err(DiskError::Io(format!("version-2 of {} has been replaced", base.display())))
            }
            (false, _) => Err(DiskError::NotFound),
        }
    }

    /// Executes one disk operation and returns its result.
    pub fn execute(&mut self, op: &DiskOp) -> Result<DiskReply> {
        let name_changes = self.name_changes.load(Ordering::Acquire);
        if name_changes != self.seen_name_changes {
            self.close_stale()?;
            self.seen_name_changes = name_changes;
            self.compressed_readers.clear();
        }
        self.check_ownership(op)?;
        match op {
            DiskOp::Create(name) => self.create(name),
            DiskOp::WriteAt(name, at, bytes) => {
                self.with_file(name, true, |open| open.write(bytes, *at)).map(|()| DiskReply::Done)
            }
            DiskOp::Extend(name, length) => self.extend(name, *length),
            DiskOp::Truncate(name, length) => self.truncate(name, *length),
            DiskOp::Fsync(name) => self.fsync(name),
            DiskOp::Rename(from, to) => self.rename(from, to),
            DiskOp::Unlink(name) => self.unlink(name),
            // A repair begins with this operation.
            DiskOp::FsyncDir(Dir::Base) => self.restore_id().and_then(|()| self.fsync_dir(Dir::Base)),
            DiskOp::FsyncDir(dir) => self.fsync_dir(*dir),
            DiskOp::ReadRange(name, at, length) => self.read(name, *at, *length),
            DiskOp::Evict(name) => self.evict(name),
            DiskOp::List(dir) => self.list(*dir),
            DiskOp::Preserve { file, set, copy } => {
                let path = self.path(file)?;
                kept::preserve(&path, set, *copy).map(|()| DiskReply::Done).map_err(|e| to_disk_error(&path, &e))
            }
        }
    }

    fn restore_id(&self) -> Result<()> {
        let restored = self.ownership.iter().try_for_each(|ownership| lock(ownership).restore_id(&self.dirs));
        restored.map_err(|e| to_disk_error(&self.dirs.base, &e))
    }

    /// Closes the files that another lane may have renamed or removed. An unsynced file stays open unless it is known
    /// to have lost its name, because closing it would discard a pending write error.
    fn close_stale(&mut self) -> Result<()> {
        self.open.retain(|o| o.unsynced);
        for i in (0..self.open.len()).rev() {
            let path = self.path(&self.open[i].name)?;
            if !is_at(&self.open[i].file, &path).map_err(|e| to_disk_error(&path, &e))? {
                self.open.remove(i);
            }
        }
        Ok(())
    }

    fn path(&self, name: &FileName) -> Result<PathBuf> {
        let plain = Path::new(&*name.name).file_name().is_some_and(|n| n == &*name.name);
        if !plain {
            return Err(DiskError::Io(format!("{:?} is not a valid file name", name.name)));
        }
        Ok(self.dirs.path(name.dir).join(&*name.name))
    }

    /// Calls `f` with the named file, opening the file first if necessary.
    fn with_file<T>(
        &mut self,
        name: &FileName,
        write: bool,
        f: impl FnOnce(&mut OpenFile) -> io::Result<T>,
    ) -> Result<T> {
        let path = |files: &Self| files.path(name);
        if let Some(i) = self.open.iter().position(|o| o.name == *name && (o.writable || !write)) {
            if i + 1 != self.open.len() {
                let open = self.open.remove(i);
                self.open.push(open);
            }
        } else {
            let path = path(self)?;
            let file = OpenOptions::new().read(true).write(write).open(&path).map_err(|e| to_disk_error(&path, &e))?;
            self.cache_file(OpenFile::new(name, &path, file, write));
        }
        let Some(open) = self.open.last_mut() else { return Err(DiskError::NotFound) };
        f(open).map_err(|e| match path(self) {
            Ok(path) => to_disk_error(&path, &e),
            Err(e) => e,
        })
    }

    fn cache_file(&mut self, open: OpenFile) {
        self.open.retain(|o| o.name != open.name);
        let spare = self.open.iter().position(|o| !o.unsynced);
        // With forceSync=no, files are never synced and write errors are never checked, so an unsynced file may be
        // closed.
        let spare = spare.or((self.open.len() >= UNSYNCED_MAX).then_some(0));
        if let Some(spare) = spare.filter(|_| self.open.len() >= OPEN_MAX) {
            self.open.remove(spare);
        }
        self.open.push(open);
    }

    fn forget(&mut self, name: &FileName) {
        self.open.retain(|o| o.name != *name);
        self.compressed_readers.clear();
        // Make the other lane revalidate its open files. This lane is already up to date.
        self.seen_name_changes = self.name_changes.fetch_add(1, Ordering::AcqRel) + 1;
    }

    fn create(&mut self, name: &FileName) -> Result<DiskReply> {
        let path = self.path(name)?;
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(true).open(&path);
        let file = file.map_err(|e| to_disk_error(&path, &e))?;
        self.compressed_readers.clear();
        self.cache_file(OpenFile::new(name, &path, file, true));
        Ok(DiskReply::Done)
    }

    /// Extends a file with a sparse hole. Measured on ext4, a small write plus fdatasync takes as long in a hole as in
    /// allocated or zeroed space, and 60% of the time that it takes at the end of a growing file.
    fn extend(&mut self, name: &FileName, length: u64) -> Result<DiskReply> {
        self.with_file(name, true, |open| {
            if open.file.metadata()?.len() < length {
                open.file.set_len(length)?;
                open.resized = true;
            }
            Ok(DiskReply::Done)
        })
    }

    fn truncate(&mut self, name: &FileName, length: u64) -> Result<DiskReply> {
        self.with_file(name, true, |open| {
            if open.file.metadata()?.len() > length {
                open.file.set_len(length)?;
                open.mark_truncated(length);
            }
            Ok(DiskReply::Done)
        })
    }

    /// Syncs a file, using fdatasync unless its length was set explicitly. fdatasync also persists a length that grew
    /// through writes, because the data could not be read back without it.
    ///
    /// Fails if something else has removed or moved the file, because a restart would not find what it has synced.
    fn fsync(&mut self, name: &FileName) -> Result<DiskReply> {
        let synced = self.with_file(name, true, |open| {
            if open.resized {
                open.file.sync_all()?
            } else {
                open.file.sync_data()?
            }
            open.resized = false;
            open.unsynced = false;
            open.evict_synced_pages();
            // Unlike `stat`, this does not make the next write update the file's times, which would slow down its sync.
            access(&open.path, Access::EXISTS)?;
            Ok(DiskReply::Done)
        });
        // A copy of the directory has a log of the same name.
        let is_found = synced.is_err() || name.dir != Dir::Log || self.is_owned(false)?;
        let synced = if is_found { synced } else { Err(DiskError::NotFound) };
        if synced == Err(DiskError::NotFound) {
            self.forget(name);
        }
        synced
    }

    fn rename(&mut self, from: &FileName, to: &FileName) -> Result<DiskReply> {
        let (old, new) = (self.path(from)?, self.path(to)?);
        match Compression::of(to).filter(|_| Compression::of(from).is_none()) {
            None => fs::rename(&old, &new).map_err(|e| to_disk_error(&old, &e))?,
            // Renaming an uncompressed snapshot to a compressed file name compresses it.
            Some(kind) => {
                let temp_path = self.dirs.path(to.dir).join(COMPRESSION_TEMP_FILE);
                kind.compress(&old, &temp_path).and_then(|()| fs::rename(&temp_path, &new)).map_err(|e| {
                    // The core does not know about the temporary file, so remove it here.
                    let _ = fs::remove_file(&temp_path);
                    to_disk_error(&temp_path, &e)
                })?;
                fs::remove_file(&old).map_err(|e| to_disk_error(&old, &e))?;
                self.open.retain(|o| o.name != *from);
            }
        }
        self.forget(to);
        for open in self.open.iter_mut().filter(|o| o.name == *from) {
            (open.name, open.path) = (to.clone(), c_path(&new));
        }
        Ok(DiskReply::Done)
    }

    fn unlink(&mut self, name: &FileName) -> Result<DiskReply> {
        let path = self.path(name)?;
        fs::remove_file(&path).map_err(|e| to_disk_error(&path, &e))?;
        self.forget(name);
        Ok(DiskReply::Done)
    }

    fn fsync_dir(&self, dir: Dir) -> Result<DiskReply> {
        let path = self.dirs.path(dir);
        sync_dir(path).map_err(|e| to_disk_error(path, &e))?;
        // dataLogDir may differ from dataDir, in which case it needs its own fsync.
        let logs = parent_dir(&self.dirs.log);
        if dir == Dir::Base && logs != path {
            match sync_dir(logs) {
                // dataLogDir has not been created yet.
                Err(e) if e.kind() == ErrorKind::NotFound => {}
                synced => synced.map_err(|e| to_disk_error(logs, &e))?,
            }
        }
        Ok(DiskReply::Done)
    }

    fn read(&mut self, name: &FileName, at: u64, length: u64) -> Result<DiskReply> {
        if let Some(kind) = Compression::of(name) {
            return self.read_compressed(name, kind, at, length);
        }
        // Something else may have removed or replaced the file since it was opened.
        if let Some(i) =
            self.open.iter().position(|o| o.name == *name && (at == 0 || o.read_up_to != at || length == 1))
        {
            let path = self.path(name)?;
            if !is_at(&self.open[i].file, &path).map_err(|e| to_disk_error(&path, &e))? {
                self.open.remove(i);
            }
        }
        self.with_file(name, false, |open| {
            let available = open.file.metadata()?.len().saturating_sub(at);
            let mut bytes = vec![0; usize::try_from(length.min(available)).unwrap_or(usize::MAX)];
            let mut filled = 0;
            while filled < bytes.len() {
                match open.file.read_at(&mut bytes[filled..], at + filled as u64) {
                    Ok(0) => break,
                    Ok(n) => filled += n,
                    Err(e) if e.kind() == ErrorKind::Interrupted => {}
                    Err(e) => return Err(e),
                }
            }
            bytes.truncate(filled);
            open.read_up_to = at + filled as u64;
            Ok(DiskReply::Data(Bytes::from(bytes)))
        })
    }

    /// Makes the next reads of a file come from the disk, as far as the system allows.
    fn evict(&mut self, name: &FileName) -> Result<DiskReply> {
        let path = self.path(name)?;
        let _file = File::open(&path).map_err(|e| to_disk_error(&path, &e))?;
        // This is only a hint, so a failure is harmless.
        #[cfg(target_os = "linux")]
        let _ = fadvise(&_file, 0, None, Advice::DontNeed);
        Ok(DiskReply::Done)
    }

    /// Reads from a compressed snapshot. Continues with the nearest reader at or before offset `at`, or decompresses
    /// from the start if there is none.
    fn read_compressed(&mut self, name: &FileName, kind: Compression, at: u64, length: u64) -> Result<DiskReply> {
        let path = self.path(name)?;
        let before = self.compressed_readers.iter().enumerate().filter(|(_, p)| p.is(name) && p.position() <= at);
        let mut reader = match before.max_by_key(|(_, p)| p.position()).map(|(i, _)| i) {
            Some(nearest) => self.compressed_readers.remove(nearest),
            None => CompressedReader::open(name, kind, &path).map_err(|e| to_disk_error(&path, &e))?,
        };
        let bytes = reader.read(at, length).map_err(|e| to_disk_error(&path, &e))?;
        self.compressed_readers.truncate(COMPRESSED_READERS_MAX - 1);
        self.compressed_readers.insert(0, reader);
        Ok(DiskReply::Data(bytes))
    }

    fn list(&self, dir: Dir) -> Result<DiskReply> {
        let path = self.dirs.path(dir);
        let entries = match fs::read_dir(path) {
            Err(e) if e.kind() == ErrorKind::NotFound => {
                make_dir(path).map_err(|e| to_disk_error(path, &e))?;
                return Ok(DiskReply::Files(Vec::new()));
            }
            other => other.map_err(|e| to_disk_error(path, &e))?,
        };
        let mut files = Vec::new();
        for entry in entries {
            let entry = entry.map_err(|e| to_disk_error(path, &e))?;
            // The server never creates a file whose name is not UTF-8.
            let Ok(name) = entry.file_name().into_string() else { continue };
            let is_link = || entry.file_type().is_ok_and(|kind| kind.is_symlink());
            match fs::metadata(entry.path()) {
                Ok(meta) if meta.is_file() => files.push((name, meta.len())),
                Ok(_) => {}
                // The file was removed after the directory was read.
                Err(e) if e.kind() == ErrorKind::NotFound && !is_link() => {}
                // Operators keep their own links in dataDir, and it holds no history.
                Err(_) if dir == Dir::Base && is_link() => {}
                // The file may hold data, even behind a broken link to an unmounted volume. Omitting it would let the
                // core overwrite it.
                Err(e) => {
                    let what = if is_link() { "follow the symbolic link" } else { "stat" };
                    return Err(DiskError::Io(format!("cannot {what} {}: {e}", entry.path().display())));
                }
            }
        }
        Ok(DiskReply::Files(files))
    }
}

/// Returns a path in the form of a system call. No file has been opened under a path with a NUL in it.
fn c_path(path: &Path) -> CString {
    CString::new(path.as_os_str().as_bytes()).unwrap_or_default()
}

/// Converts an I/O error to a `DiskError`, adding the path for the operator where the variant carries text.
fn to_disk_error(path: &Path, e: &io::Error) -> DiskError {
    match e.kind() {
        ErrorKind::NotFound => DiskError::NotFound,
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => DiskError::Full,
        _ => DiskError::Io(format!("{}: {e}", path.display())),
    }
}
