//! A simulated disk that models the page cache, durable storage and power loss.
//!
//! A write, a length change or a directory change stays in the page cache until an fsync covers it. After a power loss,
//! an arbitrary subset of the unsynced changes survives: each data sector and each directory operation is kept or lost
//! on its own.

mod damage;
mod durable;
pub(crate) mod formats;
mod kept;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_core::error::DiskError;
use quorate_core::event::{Dir, DiskOp, DiskReply, FileName};

use crate::base::rng::{Purpose, Stream};

/// An unsynced change to a file.
#[derive(Clone, Debug)]
enum FileChange {
    Write(u64, Bytes),
    /// Sets the file length, by truncating or by extending with zeros.
    Length(u64),
}

/// The cached and the durable contents of a file.
#[derive(Clone, Debug, Default)]
struct File {
    cache: Vec<u8>,
    durable: Vec<u8>,
    unsynced: Vec<FileChange>,
    /// Sectors that a failed fsync marked as clean, although their data is only in the page cache. No later fsync
    /// writes them unless they are modified again.
    lost: BTreeSet<u64>,
}

fn apply(bytes: &mut Vec<u8>, change: &FileChange) {
    match change {
        FileChange::Write(_, data) if data.is_empty() => {}
        FileChange::Write(at, data) => {
            let (start, end) = (*at as usize, *at as usize + data.len());
            if bytes.len() < end {
                bytes.resize(end, 0);
            }
            bytes[start..end].copy_from_slice(data);
        }
        FileChange::Length(n) => bytes.resize(*n as usize, 0),
    }
}

impl File {
    fn change(&mut self, change: FileChange, sector: usize) {
        apply(&mut self.cache, &change);
        let change = if self.lost.is_empty() { change } else { self.redirty_lost_sectors(change, sector as u64) };
        self.unsynced.push(change);
    }

    /// Widens a write to cover the lost sectors that it touches, because a write makes whole sectors dirty again.
    fn redirty_lost_sectors(&mut self, change: FileChange, sector: u64) -> FileChange {
        match change {
            FileChange::Length(n) => {
                self.lost.retain(|s| s * sector < n);
                change
            }
            FileChange::Write(at, ref data) if !data.is_empty() => {
                let (mut from, mut to) = (at, at + data.len() as u64);
                let (first, last) = (from / sector, (to - 1) / sector);
                if self.lost.contains(&first) {
                    from = first * sector;
                }
                if self.lost.contains(&last) {
                    to = ((last + 1) * sector).min(self.cache.len() as u64);
                }
                self.lost.retain(|s| !(first..=last).contains(s));
                FileChange::Write(from, Bytes::copy_from_slice(&self.cache[from as usize..to as usize]))
            }
            FileChange::Write(..) => change,
        }
    }

    /// Models a failed fsync, which marks dirty data as clean without writing it. Length changes are file system
    /// metadata and stay dirty.
    fn fail_fsync(&mut self, sector: u64) {
        let mut length = self.durable.len() as u64;
        for change in std::mem::take(&mut self.unsynced) {
            match change {
                FileChange::Length(n) => {
                    length = n;
                    self.unsynced.push(change);
                }
                FileChange::Write(at, data) if !data.is_empty() => {
                    let end = at + data.len() as u64;
                    self.lost.extend(at / sector..=(end - 1) / sector);
                    if end > length {
                        length = end;
                        self.unsynced.push(FileChange::Length(end));
                    }
                }
                FileChange::Write(..) => {}
            }
        }
    }

    /// Evicts clean pages from the cache, so that sectors lost by a failed fsync are read from durable storage again.
    fn evict(&mut self) {
        self.cache.clone_from(&self.durable);
        for change in &self.unsynced {
            apply(&mut self.cache, change);
        }
        self.lost.clear();
    }

    fn sync(&mut self) {
        for change in self.unsynced.drain(..) {
            apply(&mut self.durable, &change);
        }
    }

    /// Applies a power loss, in which each sector of each unsynced write survives independently. Returns the number of
    /// changes that survived completely, whether any write was torn, and whether written data survived after a lost
    /// sector.
    fn power_cut(&mut self, survival: SurvivalRate, sector: usize, stream: &mut Stream) -> (usize, bool, bool) {
        let changes = std::mem::take(&mut self.unsynced);
        let (mut whole, mut torn, mut any_lost, mut hole) = (0, false, false, false);
        for change in changes {
            let (mut kept, mut lost) = (false, false);
            match &change {
                FileChange::Length(_) => {
                    kept = survival.keeps(stream);
                    if kept {
                        apply(&mut self.durable, &change);
                    }
                }
                FileChange::Write(at, data) => {
                    let mut from = 0;
                    while from < data.len() {
                        let to = (from + sector - (*at as usize + from) % sector).min(data.len());
                        if survival.keeps(stream) {
                            apply(&mut self.durable, &FileChange::Write(at + from as u64, data.slice(from..to)));
                            kept = true;
                            hole = any_lost;
                        } else {
                            lost = true;
                            any_lost = true;
                        }
                        from = to;
                    }
                }
            }
            whole += usize::from(kept && !lost);
            torn |= kept && lost;
        }
        self.evict();
        (whole, torn, hole)
    }
}

/// How much unsynced data survives a power loss.
#[derive(Clone, Copy, Debug)]
enum SurvivalRate {
    Nothing,
    Everything,
    /// Each sector or change survives with this probability, per thousand.
    Some(u64),
}

impl SurvivalRate {
    fn random(stream: &mut Stream) -> Self {
        match stream.below(4) {
            0 => Self::Nothing,
            1 => Self::Everything,
            _ => Self::Some(stream.between(50, 950)),
        }
    }
    fn keeps(self, stream: &mut Stream) -> bool {
        match self {
            Self::Nothing => false,
            Self::Everything => true,
            Self::Some(n) => stream.permille(n),
        }
    }
}

type Inode = u32;

/// An unsynced, atomic directory change: each name with the inode that it refers to afterwards.
type DirChange = Vec<(Box<str>, Option<Inode>)>;

#[derive(Clone, Debug, Default)]
struct Directory {
    /// Whether the directory exists. Listing a directory creates it.
    exists: bool,
    /// Whether the directory's entry in its parent is durable. If not, a power loss may remove the directory and its
    /// contents.
    entry_durable: bool,
    cache: BTreeMap<Box<str>, Inode>,
    durable: BTreeMap<Box<str>, Inode>,
    unsynced: Vec<DirChange>,
}

fn bind(names: &mut BTreeMap<Box<str>, Inode>, binding: &DirChange) {
    for (name, inode) in binding {
        match inode {
            Some(inode) => names.insert(name.clone(), *inode),
            None => names.remove(name),
        };
    }
}

impl Directory {
    fn change(&mut self, binding: DirChange) {
        bind(&mut self.cache, &binding);
        self.unsynced.push(binding);
    }
    fn may_vanish(&self) -> bool {
        self.exists && !self.entry_durable
    }
    /// Makes all pending changes durable, and returns the inodes that may have lost a name.
    fn sync(&mut self) -> Vec<Inode> {
        let mut renamed = Vec::new();
        for binding in self.unsynced.drain(..) {
            for (name, inode) in &binding {
                renamed.extend(self.durable.get(name).filter(|old| Some(**old) != *inode));
            }
            bind(&mut self.durable, &binding);
        }
        renamed
    }
    fn names(&self, inode: Inode) -> bool {
        // Search backwards, because the names of new files usually sort last.
        self.cache.values().rev().chain(self.durable.values().rev()).any(|i| *i == inode)
            || self.unsynced.iter().flatten().any(|(_, i)| *i == Some(inode))
    }
}

/// A summary of the unsynced changes that survived a power loss.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PowerLossSummary {
    /// The number of changes that no fsync had covered.
    pub at_stake: usize,
    /// The number of unsynced changes that survived completely.
    pub kept: usize,
    /// The files with a torn write, of which only some sectors survived.
    pub torn: Vec<String>,
    /// The number of files in which a sector survived although an earlier one was lost.
    pub holes: usize,
}

impl std::fmt::Display for PowerLossSummary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { at_stake, kept, torn, .. } = self;
        write!(f, "{kept} of {at_stake} changes that were not synced survive")?;
        if torn.is_empty() { Ok(()) } else { write!(f, "; torn: {}", torn.join(", ")) }
    }
}

/// The simulated disk of one server.
#[derive(Clone, Debug)]
pub struct SimDisk {
    directories: [Directory; 4],
    files: BTreeMap<Inode, File>,
    next: Inode,
    sector: usize,
    /// Whether the disk is full, so that operations that need space fail.
    pub full: bool,
    /// Whether fsyncs report success without making data durable.
    pub lying: bool,
    /// Whether an fsync has reported success without making pending changes durable.
    lied: bool,
    /// Whether bit rot spares the page cache, and so shows only after an eviction or a power loss.
    pub(crate) hides_rot: bool,
    bad_ranges: Vec<damage::BadRange>,
    /// The zxid in the name of the newest log that a fault has deleted.
    lost_log: Option<quorate_core::ids::Zxid>,
    /// The ids of the faults that reads have hit, which the world marks as effective.
    pub(crate) faults_hit: Vec<u32>,
    /// The files in `quorate-kept`, oldest first. No server reads them.
    kept: Vec<kept::KeptFile>,
}

const fn slot(dir: Dir) -> usize {
    match dir {
        Dir::Data => 0,
        Dir::Log => 1,
        Dir::Side => 2,
        Dir::Base => 3,
    }
}

/// Returns the error for a file that does not exist or has an invalid name.
fn missing(name: &FileName) -> DiskError {
    if is_plain(name) {
        DiskError::NotFound
    } else {
        DiskError::Io(format!("{:?} is not a valid file name", name.name))
    }
}

fn is_plain(name: &FileName) -> bool {
    !matches!(&*name.name, "" | "." | "..") && !name.name.contains('/')
}

impl SimDisk {
    /// Creates an empty disk with a sector size of `sector` bytes.
    #[must_use]
    #[doc(hidden)]
    pub fn new(sector: usize) -> Self {
        Self {
            directories: Default::default(),
            files: BTreeMap::new(),
            next: 0,
            sector: sector.max(1),
            full: false,
            lying: false,
            lied: false,
            hides_rot: false,
            lost_log: None,
            bad_ranges: Vec::new(),
            faults_hit: Vec::new(),
            kept: Vec::new(),
        }
    }

    fn inode(&self, name: &FileName) -> Result<Inode, DiskError> {
        self.directories[slot(name.dir)].cache.get(&*name.name).copied().ok_or_else(|| missing(name))
    }

    /// Checks that `name` is a valid file name in an existing directory.
    fn check_name(&self, name: &FileName) -> Result<(), DiskError> {
        if is_plain(name) && self.directories[slot(name.dir)].exists { Ok(()) } else { Err(missing(name)) }
    }

    fn file(&mut self, name: &FileName) -> Result<&mut File, DiskError> {
        let inode = self.inode(name)?;
        self.files.get_mut(&inode).ok_or(DiskError::NotFound)
    }

    /// Returns whether a power loss could lose data that an fsync reported as durable.
    pub(crate) fn has_lied(&self) -> bool {
        self.lied && self.has_unsynced()
    }

    /// Executes one operation against the page cache. An fsync makes the changes that it covers durable.
    ///
    /// # Errors
    /// Fails like a real disk, for example if the file does not exist or the disk is full.
    #[doc(hidden)]
    pub fn execute(&mut self, op: &DiskOp) -> Result<DiskReply, DiskError> {
        let sector = self.sector;
        match op {
            DiskOp::Create(name) => {
                if self.full {
                    return Err(DiskError::Full);
                }
                match self.file(name) {
                    Ok(file) => file.change(FileChange::Length(0), sector),
                    Err(_) => {
                        self.check_name(name)?;
                        self.next += 1;
                        self.files.insert(self.next, File::default());
                        let inode = self.next;
                        self.directories[slot(name.dir)].change(vec![((*name.name).into(), Some(inode))]);
                    }
                }
            }
            DiskOp::WriteAt(name, at, data) => {
                let full = self.full;
                if !self.bad_ranges.is_empty() {
                    let inode = self.inode(name)?;
                    self.clear_damage(inode, *at as usize, *at as usize + data.len());
                }
                let file = self.file(name)?;
                let end = at + data.len() as u64;
                if full && !data.is_empty() && end > file.cache.len() as u64 {
                    // Write the part that fits within the current file length.
                    let fits = (file.cache.len() as u64).saturating_sub(*at) as usize;
                    if fits > 0 {
                        file.change(FileChange::Write(*at, data.slice(..fits)), sector);
                    }
                    return Err(DiskError::Full);
                }
                file.change(FileChange::Write(*at, data.clone()), sector);
            }
            DiskOp::Extend(name, length) => {
                let full = self.full;
                let file = self.file(name)?;
                if *length > file.cache.len() as u64 {
                    if full {
                        return Err(DiskError::Full);
                    }
                    file.change(FileChange::Length(*length), sector);
                }
            }
            DiskOp::Truncate(name, length) => {
                let full = self.full;
                let file = self.file(name)?;
                if *length < file.cache.len() as u64 {
                    if full {
                        // On a copy-on-write file system, even truncation needs space.
                        return Err(DiskError::Full);
                    }
                    file.change(FileChange::Length(*length), sector);
                }
            }
            DiskOp::Fsync(name) => {
                let lying = self.lying;
                let file = self.file(name)?;
                if !lying {
                    file.sync();
                } else if !file.unsynced.is_empty() {
                    self.lied = true;
                }
            }
            DiskOp::Rename(from, to) => self.rename(from, to)?,
            DiskOp::Unlink(name) => {
                self.file(name)?;
                self.directories[slot(name.dir)].change(vec![((*name.name).into(), None)]);
            }
            DiskOp::FsyncDir(dir) if !self.directories[slot(*dir)].exists => return Err(DiskError::NotFound),
            DiskOp::FsyncDir(dir) if self.lying => {
                let entering = *dir == Dir::Base && self.directories.iter().any(Directory::may_vanish);
                self.lied |= entering || !self.directories[slot(*dir)].unsynced.is_empty();
            }
            DiskOp::FsyncDir(dir) => {
                if *dir == Dir::Base {
                    self.directories.iter_mut().for_each(|dir| dir.entry_durable = dir.exists);
                }
                for inode in self.directories[slot(*dir)].sync() {
                    if !self.directories.iter().any(|dir| dir.names(inode)) {
                        self.release(inode);
                    }
                }
            }
            DiskOp::Evict(name) if self.hides_rot => self.file(name)?.evict(),
            DiskOp::Evict(name) => _ = self.file(name)?,
            DiskOp::ReadRange(name, at, length) => {
                let file = self.file(name)?;
                let start = (*at as usize).min(file.cache.len());
                let end = (start as u64).saturating_add(*length).min(file.cache.len() as u64) as usize;
                if !self.bad_ranges.is_empty() {
                    let inode = self.inode(name)?;
                    if let Some(bytes) = self.read_bad(inode, start, end)? {
                        return Ok(DiskReply::Data(bytes.into()));
                    }
                }
                let file = self.file(name)?;
                return Ok(DiskReply::Data(Bytes::copy_from_slice(&file.cache[start..end])));
            }
            DiskOp::Preserve { file, set, copy } => self.preserve(file, set, *copy)?,
            DiskOp::List(dir) => {
                self.directories[slot(*dir)].exists = true;
                // The base directory is the parent of the data and side directories.
                self.directories[slot(Dir::Base)].exists |= matches!(dir, Dir::Data | Dir::Side);
                // The base directory was created durably when the machine was set up.
                self.directories[slot(Dir::Base)].entry_durable |= self.directories[slot(Dir::Base)].exists;
                let names = &self.directories[slot(*dir)].cache;
                let length = |inode| self.files.get(inode).map_or(0, |f| f.cache.len() as u64);
                return Ok(DiskReply::Files(names.iter().map(|(n, i)| (n.to_string(), length(i))).collect()));
            }
        }
        Ok(DiskReply::Done)
    }

    fn rename(&mut self, from: &FileName, to: &FileName) -> Result<(), DiskError> {
        if !is_plain(to) {
            return Err(missing(to));
        }
        let inode = self.inode(from)?;
        self.check_name(to)?;
        if self.full && !self.directories[slot(to.dir)].cache.contains_key(&*to.name) {
            return Err(DiskError::Full);
        }
        let (gone, there): (DirChange, DirChange) =
            (vec![((*from.name).into(), None)], vec![((*to.name).into(), Some(inode))]);
        if from.dir == to.dir {
            self.directories[slot(from.dir)].change(gone.into_iter().chain(there).collect());
        } else {
            self.directories[slot(to.dir)].change(there);
            self.directories[slot(from.dir)].change(gone);
        }
        Ok(())
    }

    /// Removes files that no directory entry refers to.
    fn remove_unlinked_files(&mut self) {
        let mut named: Vec<Inode> = Vec::new();
        for dir in &self.directories {
            named.extend(dir.cache.values().chain(dir.durable.values()));
            named.extend(dir.unsynced.iter().flatten().filter_map(|(_, inode)| *inode));
        }
        named.sort_unstable();
        let unnamed: Vec<Inode> = self.files.keys().copied().filter(|i| named.binary_search(i).is_err()).collect();
        unnamed.into_iter().for_each(|inode| self.release(inode));
    }

    /// Simulates a power loss in which a random subset of the unsynced changes survives.
    #[doc(hidden)]
    pub fn power_cut(&mut self, stream: &mut Stream) -> PowerLossSummary {
        self.apply_power_loss(SurvivalRate::random, stream)
    }

    /// Simulates a power loss in which either all or none of the unsynced changes survive.
    #[doc(hidden)]
    pub fn power_cut_whole(&mut self, survives: bool) {
        let survival = if survives { SurvivalRate::Everything } else { SurvivalRate::Nothing };
        // The random stream is unused, because both survival rates are deterministic.
        self.apply_power_loss(|_| survival, &mut Stream::new(0, Purpose::Crash, 0));
    }

    /// Returns whether the disk has unsynced changes that a power loss could lose.
    #[must_use]
    pub(crate) fn has_unsynced(&self) -> bool {
        self.files.values().any(|f| !f.unsynced.is_empty())
            || self.directories.iter().any(|d| d.may_vanish() || !d.unsynced.is_empty())
    }

    fn apply_power_loss(
        &mut self,
        random: impl Fn(&mut Stream) -> SurvivalRate,
        stream: &mut Stream,
    ) -> PowerLossSummary {
        let mut survived = PowerLossSummary::default();
        for dir in &mut self.directories {
            let survival = random(stream);
            survived.at_stake += dir.unsynced.len();
            for binding in std::mem::take(&mut dir.unsynced) {
                if survival.keeps(stream) {
                    survived.kept += 1;
                    bind(&mut dir.durable, &binding);
                }
            }
            dir.cache.clone_from(&dir.durable);
            if dir.may_vanish() {
                survived.at_stake += 1;
                if survival.keeps(stream) {
                    survived.kept += 1;
                    dir.entry_durable = true;
                } else {
                    *dir = Directory::default();
                }
            }
        }
        let survival = random(stream);
        let sector = self.sector;
        let mut torn = Vec::new();
        for (inode, file) in &mut self.files {
            survived.at_stake += file.unsynced.len();
            let (whole, is_torn, has_hole) = file.power_cut(survival, sector, stream);
            survived.holes += usize::from(has_hole);
            survived.kept += whole;
            if is_torn {
                torn.push(*inode);
            }
        }
        for dir in &self.directories {
            let named = dir.durable.iter().filter(|(_, inode)| torn.contains(inode));
            survived.torn.extend(named.map(|(name, _)| name.to_string()));
        }
        self.remove_unlinked_files();
        survived
    }

    /// Simulates a failed fsync that marks the file's dirty data as clean without writing it ("fsyncgate").
    ///
    /// A process that restarts without a power loss still reads the data, unless the cache has `evicted` it, and its
    /// own fsync succeeds. The data becomes durable only if it is written again.
    #[doc(hidden)]
    pub fn lose_writes(&mut self, name: &FileName, evicted: bool) {
        let sector = self.sector as u64;
        if let Ok(file) = self.file(name) {
            file.fail_fsync(sector);
            if evicted {
                file.evict();
            }
        }
    }

    /// Returns whether this operation writes to the log, which acknowledgements depend on. Truncation does not count,
    /// because it may remove only padding.
    pub(crate) fn is_log_path(op: &DiskOp) -> bool {
        match op {
            DiskOp::Create(name) | DiskOp::WriteAt(name, ..) | DiskOp::Fsync(name) => {
                name.dir == Dir::Log && name.name.starts_with("log.")
            }
            DiskOp::FsyncDir(dir) => *dir == Dir::Log,
            _ => false,
        }
    }

    /// Returns the names of the files in `dir`, sorted.
    pub fn names(&self, dir: Dir) -> impl Iterator<Item = &str> {
        self.directories[slot(dir)].cache.keys().map(|name| &**name)
    }

    /// Returns the length of a file in bytes, or `None` if it does not exist.
    #[must_use]
    pub fn length(&self, name: &FileName) -> Option<u64> {
        let inode = self.directories[slot(name.dir)].cache.get(&*name.name)?;
        self.files.get(inode).map(|f| f.cache.len() as u64)
    }

    /// Returns the contents of a file as a process would read them.
    #[must_use]
    pub fn bytes(&self, name: &FileName) -> Option<&[u8]> {
        let inode = self.directories[slot(name.dir)].cache.get(&*name.name)?;
        self.files.get(inode).map(|f| f.cache.as_slice())
    }

    /// Flips bits, usually one, in a random durable file in `dirs` that is neither all zeros nor `spared`. Returns a
    /// description of the location, or `None` if there is no such file.
    pub(crate) fn rot(&mut self, dirs: &[Dir], spared: impl Fn(&str) -> bool, stream: &mut Stream) -> Option<String> {
        let (name, inode) = self.durable_file(dirs, spared, stream)?;
        let file = self.files.get_mut(&inode)?;
        // Skip the preallocated zeros after the last used byte.
        let used = file.durable.iter().rposition(|b| *b != 0)? + 1;
        let bits = if stream.permille(700) { 1 } else { stream.log_between(2, 64) };
        let mut places = Vec::new();
        for _ in 0..bits {
            let (at, bit) = (stream.index(used), 1 << stream.below(8));
            file.durable[at] ^= bit;
            if let Some(byte) = file.cache.get_mut(at).filter(|_| !self.hides_rot) {
                *byte ^= bit;
            }
            places.push(at);
        }
        places.iter().for_each(|at| self.mark_corrupt(inode, *at, at + 1));
        let places: Vec<String> = places.iter().map(usize::to_string).collect();
        Some(format!("{name} byte {}", places.join(", ")))
    }

    /// Creates a file that is already durable.
    #[doc(hidden)]
    pub fn install(&mut self, name: &FileName, bytes: &[u8]) {
        self.next += 1;
        let file = File { cache: bytes.to_vec(), durable: bytes.to_vec(), ..File::default() };
        self.files.insert(self.next, file);
        let dir = &mut self.directories[slot(name.dir)];
        dir.exists = true;
        dir.entry_durable = true;
        dir.cache.insert((*name.name).into(), self.next);
        dir.durable.insert((*name.name).into(), self.next);
    }
}
