//! An in-memory disk for examples and driver tests, and a starting point for custom disk implementations.

use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::error::DiskError;
use crate::event::{DiskOp, DiskReply, FileName};

/// The files of one server, held in memory until the process exits.
///
/// This type shows what [`DiskOp`] requires of every disk: a missing file is [`DiskError::NotFound`],
/// [`DiskOp::Create`] empties an existing file, [`DiskOp::Extend`] never shortens a file, [`DiskOp::Truncate`] never
/// lengthens one, a read stops at the end of the file, and listing a missing directory creates it. Only fsync is a
/// no-op here. A real disk must complete [`DiskOp::Fsync`] and [`DiskOp::FsyncDir`] only once the contents and
/// directory entries are durable, because the server then acknowledges writes.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {
    files: BTreeMap<FileName, File>,
    /// The files saved by [`DiskOp::Preserve`], keyed by set and file name.
    kept: BTreeMap<(Arc<str>, FileName), File>,
}

/// A sparse file. The range between the end of `bytes` and `length` reads as zeros, so a preallocated log uses no
/// memory.
#[derive(Clone, Debug, Default)]
struct File {
    bytes: Vec<u8>,
    length: u64,
}

impl File {
    fn write(&mut self, at: usize, data: &[u8]) {
        let end = at + data.len();
        if self.bytes.len() < end {
            self.bytes.resize(end, 0);
        }
        self.bytes[at..end].copy_from_slice(data);
        self.length = self.length.max(end as u64);
    }

    fn read(&self, at: u64, length: u64) -> Vec<u8> {
        let count = length.min(self.length.saturating_sub(at)) as usize;
        let written = self.bytes.get(at as usize..).unwrap_or_default();
        let mut data = vec![0; count];
        let known = count.min(written.len());
        data[..known].copy_from_slice(&written[..known]);
        data
    }

    fn truncate(&mut self, length: u64) {
        self.length = self.length.min(length);
        self.bytes.truncate(self.length as usize);
    }
}

impl MemoryDisk {
    /// Creates an empty disk.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Performs one operation. Pass the result to the server in [`Input::Disk`](crate::event::Input::Disk), with the
    /// operation's id.
    ///
    /// # Errors
    /// Returns [`DiskError::NotFound`] if the file does not exist.
    pub fn execute(&mut self, op: &DiskOp) -> Result<DiskReply, DiskError> {
        match op {
            DiskOp::Create(name) => {
                self.files.insert(name.clone(), File::default());
            }
            DiskOp::WriteAt(name, at, data) => self.file(name)?.write(*at as usize, data),
            DiskOp::Extend(name, length) => {
                let file = self.file(name)?;
                file.length = file.length.max(*length);
            }
            DiskOp::Truncate(name, length) => self.file(name)?.truncate(*length),
            DiskOp::Rename(from, to) => {
                let file = self.files.remove(from).ok_or(DiskError::NotFound)?;
                self.files.insert(to.clone(), file);
            }
            DiskOp::Unlink(name) => {
                self.files.remove(name).ok_or(DiskError::NotFound)?;
            }
            DiskOp::Fsync(name) | DiskOp::Evict(name) => {
                self.file(name)?;
            }
            DiskOp::FsyncDir(_) => {}
            DiskOp::ReadRange(name, at, length) => {
                return Ok(DiskReply::Data(Bytes::from(self.file(name)?.read(*at, *length))));
            }
            DiskOp::Preserve { file, set, .. } => {
                let content = self.file(file)?.clone();
                self.kept.entry((set.clone(), file.clone())).or_insert(content);
            }
            DiskOp::List(dir) => {
                let here = self.files.iter().filter(|(name, _)| name.dir == *dir);
                return Ok(DiskReply::Files(here.map(|(name, file)| (name.name.to_string(), file.length)).collect()));
            }
        }
        Ok(DiskReply::Done)
    }

    fn file(&mut self, name: &FileName) -> Result<&mut File, DiskError> {
        self.files.get_mut(name).ok_or(DiskError::NotFound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::Dir;

    #[test]
    fn a_preallocated_file_reads_as_zeros_and_keeps_its_length() {
        let (mut disk, log) = (MemoryDisk::new(), FileName::new(Dir::Log, "log.1"));
        assert_eq!(disk.execute(&DiskOp::Extend(log.clone(), 8)), Err(DiskError::NotFound));
        for op in [
            DiskOp::Create(log.clone()),
            DiskOp::Extend(log.clone(), 1 << 40),
            DiskOp::WriteAt(log.clone(), 2, Bytes::from_static(b"ab")),
            DiskOp::Extend(log.clone(), 3),
        ] {
            assert_eq!(disk.execute(&op), Ok(DiskReply::Done));
        }
        let read = DiskOp::ReadRange(log.clone(), 1, 5);
        assert_eq!(disk.execute(&read), Ok(DiskReply::Data(Bytes::from_static(b"\0ab\0\0"))));
        assert_eq!(disk.execute(&DiskOp::List(Dir::Log)), Ok(DiskReply::Files(vec![("log.1".to_string(), 1 << 40)])));

        assert_eq!(disk.execute(&DiskOp::Truncate(log.clone(), 3)), Ok(DiskReply::Done));
        assert_eq!(disk.execute(&DiskOp::Truncate(log, 9)), Ok(DiskReply::Done));
        assert_eq!(disk.execute(&read), Ok(DiskReply::Data(Bytes::from_static(b"\0a"))));
    }
}
