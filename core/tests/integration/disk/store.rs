//! An in-memory disk model. It tracks what a process reads, what is durable, and what a power loss may or may not keep.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::error::DiskError;
use quorate_core::event::{Dir, DiskOp, DiskReply, FileName};

/// An unsynced change to a file's contents.
#[derive(Clone, Debug)]
enum FileChange {
    Write(u64, Bytes),
    Length(u64),
}

#[derive(Clone, Default, Debug)]
struct Inode {
    bytes: Vec<u8>,
    durable: Vec<u8>,
    pending: Vec<FileChange>,
}

/// An unsynced change to a directory.
#[derive(Clone, Debug)]
enum DirChange {
    Link(FileName, usize),
    Unlink(FileName),
    Rename(FileName, FileName),
}

impl DirChange {
    fn dir(&self) -> Dir {
        match self {
            Self::Link(name, _) | Self::Unlink(name) | Self::Rename(_, name) => name.dir,
        }
    }
}

#[derive(Clone, Default, Debug)]
pub(crate) struct Store {
    inodes: Vec<Inode>,
    names: BTreeMap<FileName, usize>,
    durable: BTreeMap<FileName, usize>,
    pending: Vec<DirChange>,
}

fn change(bytes: &mut Vec<u8>, change: &FileChange) {
    match change {
        FileChange::Length(len) => bytes.resize(*len as usize, 0),
        FileChange::Write(at, data) => {
            let (at, end) = (*at as usize, *at as usize + data.len());
            if bytes.len() < end {
                bytes.resize(end, 0);
            }
            bytes[at..end].copy_from_slice(data);
        }
    }
}

fn sectors(change: FileChange, sector: usize) -> Vec<FileChange> {
    let FileChange::Write(at, data) = &change else { return vec![change] };
    let mut parts = Vec::new();
    let mut from = 0;
    while from < data.len() {
        let to = (from + sector - (*at as usize + from) % sector).min(data.len());
        parts.push(FileChange::Write(at + from as u64, data.slice(from..to)));
        from = to;
    }
    parts
}

fn relink(names: &mut BTreeMap<FileName, usize>, entry: &DirChange) {
    match entry {
        DirChange::Link(name, inode) => {
            names.insert(name.clone(), *inode);
        }
        DirChange::Unlink(name) => {
            names.remove(name);
        }
        DirChange::Rename(from, to) => {
            if let Some(inode) = names.remove(from) {
                names.insert(to.clone(), inode);
            }
        }
    }
}

impl Store {
    /// Creates a durable file with these contents.
    pub(crate) fn put(&mut self, dir: Dir, name: &str, bytes: &[u8]) {
        let name = FileName::new(dir, name);
        self.inodes.push(Inode { bytes: bytes.to_vec(), durable: bytes.to_vec(), pending: Vec::new() });
        self.names.insert(name.clone(), self.inodes.len() - 1);
        self.durable.insert(name, self.inodes.len() - 1);
    }

    pub(crate) fn get(&self, dir: Dir, name: &str) -> Option<&[u8]> {
        self.names.get(&FileName::new(dir, name)).map(|i| &self.inodes[*i].bytes[..])
    }

    pub(crate) fn remove(&mut self, dir: Dir, name: &str) {
        self.names.remove(&FileName::new(dir, name)).expect("the file must exist");
        self.durable.remove(&FileName::new(dir, name));
    }

    pub(crate) fn names(&self, dir: Dir) -> Vec<String> {
        self.names.keys().filter(|n| n.dir == dir).map(|n| n.name.to_string()).collect()
    }

    /// Modifies a file directly on durable storage.
    pub(crate) fn edit(&mut self, dir: Dir, name: &str, edit: impl FnOnce(&mut Vec<u8>)) {
        let i = self.names[&FileName::new(dir, name)];
        let inode = &mut self.inodes[i];
        edit(&mut inode.bytes);
        inode.durable = inode.bytes.clone();
    }

    fn inode(&mut self, name: &FileName) -> Result<&mut Inode, DiskError> {
        let i = *self.names.get(name).ok_or(DiskError::NotFound)?;
        Ok(&mut self.inodes[i])
    }

    fn change(&mut self, name: &FileName, what: FileChange) -> Result<DiskReply, DiskError> {
        let inode = self.inode(name)?;
        change(&mut inode.bytes, &what);
        inode.pending.push(what);
        Ok(DiskReply::Done)
    }

    fn entry(&mut self, entry: DirChange) {
        relink(&mut self.names, &entry);
        self.pending.push(entry);
    }

    pub(crate) fn execute(&mut self, op: &DiskOp) -> Result<DiskReply, DiskError> {
        match op {
            DiskOp::Create(name) => {
                if self.names.contains_key(name) {
                    return self.change(name, FileChange::Length(0));
                }
                self.inodes.push(Inode::default());
                let inode = self.inodes.len() - 1;
                self.entry(DirChange::Link(name.clone(), inode));
                Ok(DiskReply::Done)
            }
            DiskOp::WriteAt(name, at, bytes) => self.change(name, FileChange::Write(*at, bytes.clone())),
            DiskOp::Extend(name, len) => {
                let len = (*len).max(self.inode(name)?.bytes.len() as u64);
                self.change(name, FileChange::Length(len))
            }
            DiskOp::Truncate(name, len) => self.change(name, FileChange::Length(*len)),
            DiskOp::Fsync(name) => {
                let inode = self.inode(name)?;
                for pending in inode.pending.drain(..) {
                    change(&mut inode.durable, &pending);
                }
                Ok(DiskReply::Done)
            }
            DiskOp::Rename(from, to) => {
                self.inode(from)?;
                self.entry(DirChange::Rename(from.clone(), to.clone()));
                Ok(DiskReply::Done)
            }
            DiskOp::Unlink(name) => {
                self.inode(name)?;
                self.entry(DirChange::Unlink(name.clone()));
                Ok(DiskReply::Done)
            }
            DiskOp::FsyncDir(dir) => {
                let (synced, rest) = std::mem::take(&mut self.pending).into_iter().partition(|e| e.dir() == *dir);
                self.pending = rest;
                let synced: Vec<DirChange> = synced;
                synced.iter().for_each(|e| relink(&mut self.durable, e));
                Ok(DiskReply::Done)
            }
            DiskOp::Evict(name) => self.inode(name).map(|_| DiskReply::Done),
            DiskOp::ReadRange(name, at, len) => {
                let bytes = &self.inode(name)?.bytes;
                let from = (*at as usize).min(bytes.len());
                let to = (*at + *len).min(bytes.len() as u64) as usize;
                Ok(DiskReply::Data(Bytes::copy_from_slice(&bytes[from..to])))
            }
            DiskOp::Preserve { file, .. } => self.inode(file).map(|_| DiskReply::Done),
            DiskOp::List(dir) => {
                let here = self.names.iter().filter(|(n, _)| n.dir == *dir);
                let list = here.map(|(n, i)| (n.name.to_string(), self.inodes[*i].bytes.len() as u64));
                Ok(DiskReply::Files(list.collect()))
            }
        }
    }

    /// Simulates a failed fsync after which the kernel marks the unwritten pages as clean. The data stays readable
    /// until a power loss, and only rewriting it makes it durable. Length changes are file system metadata and stay
    /// pending.
    pub(crate) fn fail_fsync(&mut self, name: &FileName) {
        let Ok(inode) = self.inode(name) else { return };
        let mut length = inode.durable.len() as u64;
        for pending in std::mem::take(&mut inode.pending) {
            let longer = match &pending {
                FileChange::Length(n) => *n,
                FileChange::Write(at, data) => length.max(at + data.len() as u64),
            };
            if longer != length {
                length = longer;
                inode.pending.push(FileChange::Length(length));
            }
        }
    }

    /// Returns a copy of this disk in which every unsynced write is split into one write per sector.
    pub(crate) fn in_sectors(&self, sector: usize) -> Self {
        let mut out = self.clone();
        for inode in &mut out.inodes {
            let whole = std::mem::take(&mut inode.pending);
            inode.pending = whole.into_iter().flat_map(|change| sectors(change, sector)).collect();
        }
        out
    }

    /// Returns the number of unsynced changes, each of which a power loss may keep or lose.
    pub(crate) fn unsynced(&self) -> usize {
        self.pending.len() + self.inodes.iter().map(|i| i.pending.len()).sum::<usize>()
    }

    /// Returns the disk after a power loss. `keep` is called once for each unsynced change: 0 loses it and 1 keeps it.
    /// For a write, 2 keeps only the first half and 3 only the second.
    pub(crate) fn crash(&self, mut keep: impl FnMut() -> u32) -> Self {
        let mut names = self.durable.clone();
        for entry in &self.pending {
            if keep() > 0 {
                relink(&mut names, entry);
            }
        }
        let mut after = Self::default();
        for (name, i) in names {
            let inode = &self.inodes[i];
            let mut bytes = inode.durable.clone();
            for pending in &inode.pending {
                let kept = keep();
                match pending {
                    _ if kept == 0 => {}
                    FileChange::Write(at, data) if kept > 1 => {
                        let half = data.len() / 2;
                        let part = if kept == 2 {
                            FileChange::Write(*at, data.slice(..half))
                        } else {
                            FileChange::Write(*at + half as u64, data.slice(half..))
                        };
                        change(&mut bytes, &part);
                    }
                    whole => change(&mut bytes, whole),
                }
            }
            after.put(name.dir, &name.name, &bytes);
        }
        after
    }
}
