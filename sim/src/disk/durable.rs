//! Queries about what would survive a power loss now, used to check a server's claims of durability.

use quorate_core::event::{Dir, FileName};

use super::{Directory, File, FileChange, SimDisk, slot};

impl File {
    /// Returns whether the first `upto` bytes of the file are durable.
    fn is_durable_up_to(&self, upto: u64, sector: u64) -> bool {
        let touches = |change: &FileChange| match change {
            FileChange::Write(at, data) => *at < upto && !data.is_empty(),
            FileChange::Length(n) => *n < upto,
        };
        let lost = self.lost.first().is_some_and(|s| s * sector < upto);
        self.durable.len() as u64 >= upto && !lost && !self.unsynced.iter().any(touches)
    }

    /// Returns whether all readable data of the file is durable, ignoring length changes.
    fn is_synced(&self, sector: usize) -> bool {
        let same = |from: usize, to: usize| {
            let read = self.cache.get(from..to.min(self.cache.len())).unwrap_or_default();
            let there = self.durable.get(from..).unwrap_or_default();
            read.iter().zip(there.iter().chain(std::iter::repeat(&0))).all(|(a, b)| a == b)
        };
        let written = self.unsynced.iter().all(|change| match change {
            FileChange::Write(at, data) => same(*at as usize, *at as usize + data.len()),
            FileChange::Length(_) => true,
        });
        written && self.lost.iter().all(|s| same(*s as usize * sector, (*s as usize + 1) * sector))
    }
}

impl SimDisk {
    /// Returns whether the file's name and its first `upto` bytes would survive a power loss unchanged. Always true
    /// after a lying fsync, which the server cannot detect.
    #[must_use]
    pub(crate) fn is_durable_up_to(&self, name: &FileName, upto: u64) -> bool {
        let Directory { entry_durable: entered, cache, durable, .. } = &self.directories[slot(name.dir)];
        let inode = durable.get(&*name.name).filter(|inode| *entered && cache.get(&*name.name) == Some(*inode));
        self.lied
            || inode
                .and_then(|inode| self.files.get(inode))
                .is_some_and(|file| file.is_durable_up_to(upto, self.sector as u64))
    }

    /// Returns the contents of a file that would survive a power loss. After a lying fsync, returns the cached contents
    /// instead.
    pub(crate) fn durable_bytes(&self, name: &FileName) -> Option<&[u8]> {
        if self.lied {
            return self.bytes(name);
        }
        let directory = Some(&self.directories[slot(name.dir)]).filter(|directory| directory.entry_durable)?;
        let inode = directory.durable.get(&*name.name)?;
        self.files.get(inode).map(|f| f.durable.as_slice())
    }

    /// Returns whether the contents of a file are durable, although its name may not be.
    pub(crate) fn is_synced(&self, name: &FileName) -> bool {
        let file = self.inode(name).ok().and_then(|inode| self.files.get(&inode));
        self.lied || file.is_some_and(|file| file.unsynced.is_empty() && file.lost.is_empty())
    }

    /// Returns the names in `dir` that would survive a power loss, like [`SimDisk::durable_bytes`].
    pub(crate) fn durable_names(&self, dir: Dir) -> impl Iterator<Item = &str> {
        let directory = &self.directories[slot(dir)];
        if self.lied { &directory.cache } else { &directory.durable }.keys().map(|name| &**name)
    }

    /// Describes a log file whose name or data, other than padding, is readable but not yet durable, if there is one.
    pub(crate) fn unsynced_log(&self) -> Option<String> {
        let Directory { entry_durable: entered, cache, durable, .. } = &self.directories[slot(Dir::Log)];
        let logs = cache.iter().filter(|(name, _)| name.starts_with("log.") && !self.lied);
        logs.filter(|(name, inode)| {
            let file = self.files.get(inode);
            !entered || durable.get(*name) != Some(inode) || file.is_some_and(|file| !file.is_synced(self.sector))
        })
        .map(|(name, _)| format!("{name} was read but is not durable"))
        .next()
    }
}
