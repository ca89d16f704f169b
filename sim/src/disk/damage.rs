//! Disk faults other than power loss: unreadable, stale and misdirected sectors, lost files, leftover files and
//! restored backups.

use super::{File, FileChange, Inode, SimDisk, formats, slot};
use crate::base::rng::Stream;
use quorate_core::error::DiskError;
use quorate_core::event::{Dir, FileName};
use quorate_core::ids::Zxid;

/// The way in which a byte range is damaged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum DamageKind {
    /// Reading the range fails with an I/O error.
    Unreadable,
    /// Reads return an older version, in which only this many leading bytes were written and the rest are zeros.
    Stale(usize),
    /// The stored bytes are corrupt, and reads return them without an error.
    Corrupt,
}

/// A damaged byte range of a file.
#[derive(Clone, Copy, Debug)]
pub(super) struct BadRange {
    inode: Inode,
    from: usize,
    to: usize,
    how: DamageKind,
    fault_id: u32,
}

/// The maximum number of bytes that a torn write loses. Log records are longer, so the tear is inside the last one.
const TORN_BYTES: usize = 16;

impl SimDisk {
    /// Makes a file durable up to a point inside its last write, in preparation for a power loss. Returns the number of
    /// bytes of that write that are kept, or `None` if there is no write to tear.
    pub(crate) fn tear_last_write(&mut self, name: &FileName) -> Option<usize> {
        let file = self.file(name).ok()?;
        let Some(FileChange::Write(_, bytes)) = file.unsynced.last_mut().filter(|_| file.lost.is_empty()) else {
            return None;
        };
        let kept = bytes.len().checked_sub(TORN_BYTES).filter(|kept| *kept > 0)?;
        bytes.truncate(kept);
        file.sync();
        Some(kept)
    }

    /// Returns the files in the data and log directories that have durable content and whose name satisfies `fits`.
    fn durable_files(&self, fits: impl Fn(&str) -> bool) -> Vec<(String, Dir, Inode)> {
        let mut list = Vec::new();
        for dir in [Dir::Data, Dir::Log] {
            let names = &self.directories[slot(dir)].durable;
            list.extend(names.iter().filter(|(n, _)| fits(n)).map(|(n, i)| (n.to_string(), dir, *i)));
        }
        list.retain(|(_, _, i)| self.files.get(i).is_some_and(|f| f.durable.iter().any(|b| *b != 0)));
        list
    }

    /// Picks a random file in `dirs` that has durable content and is not `spared`.
    pub(super) fn durable_file(
        &self,
        dirs: &[Dir],
        spared: impl Fn(&str) -> bool,
        stream: &mut Stream,
    ) -> Option<(String, Inode)> {
        let mut named: Vec<(String, Inode)> = Vec::new();
        for dir in dirs {
            named.extend(self.directories[slot(*dir)].durable.iter().map(|(n, i)| (n.to_string(), *i)));
        }
        named.retain(|(name, _)| !spared(name));
        named.retain(|(_, i)| self.files.get(i).is_some_and(|f| f.durable.iter().any(|b| *b != 0)));
        (!named.is_empty()).then(|| named.swap_remove(stream.index(named.len())))
    }

    /// Makes the first sector of a random file of any size unreadable, and returns the file's name.
    pub(crate) fn make_file_unreadable(
        &mut self,
        dirs: &[Dir],
        spared: impl Fn(&str) -> bool,
        fault_id: u32,
        stream: &mut Stream,
    ) -> Option<String> {
        let (name, inode) = self.durable_file(dirs, spared, stream)?;
        self.bad_ranges.push(BadRange { inode, from: 0, to: self.sector, how: DamageKind::Unreadable, fault_id });
        Some(name)
    }

    /// Picks a random sector of a log or snapshot file that is followed by more data. Damage to the last sector could
    /// pass for a torn write.
    fn pick_inner_sector(&self, stream: &mut Stream) -> Option<(String, Inode, usize, usize)> {
        let files = self.durable_files(|n| n.starts_with("log.") || n.starts_with("snapshot."));
        if files.is_empty() {
            return None;
        }
        let (name, _, inode) = files[stream.index(files.len())].clone();
        let used = self.files.get(&inode)?.durable.iter().rposition(|b| *b != 0)?;
        let whole = used / self.sector;
        let at = stream.index(whole.max(1)) * self.sector;
        (whole > 0).then_some((name, inode, at, at + self.sector))
    }

    /// Makes a random sector unreadable or, if `stale`, makes it return older contents. Returns a description of the
    /// damage.
    pub(crate) fn damage_sector(&mut self, stale: bool, fault_id: u32, stream: &mut Stream) -> Option<String> {
        let (name, inode, from, to) = self.pick_inner_sector(stream)?;
        let how = if stale { DamageKind::Stale(self.older_length(stream)) } else { DamageKind::Unreadable };
        self.bad_ranges.push(BadRange { inode, from, to, how, fault_id });
        let how = match how {
            DamageKind::Stale(there) => format!("stale read, only the first {there} bytes are present"),
            _ => "cannot be read".to_owned(),
        };
        Some(format!("{name} bytes {from} to {to}: {how}"))
    }

    /// Picks how many bytes an older version of a sector had. Files only grow, so that version is a prefix, possibly
    /// empty.
    fn older_length(&self, stream: &mut Stream) -> usize {
        if stream.permille(500) { 0 } else { stream.index(self.sector) }
    }

    /// Simulates a misdirected write by copying one sector over another. Half of the time, the source sector also
    /// reverts to older contents. Returns a description of the damage.
    pub(crate) fn misdirect(&mut self, stream: &mut Stream) -> Option<String> {
        let (name, inode, from, to) = self.pick_inner_sector(stream)?;
        let (other, source, at, end) = self.pick_inner_sector(stream)?;
        if (inode, from) == (source, at) {
            return None;
        }
        let bytes = self.files.get(&source)?.durable.get(at..end)?.to_vec();
        self.mark_corrupt(inode, from, to);
        let file = self.files.get_mut(&inode)?;
        for old in [&mut file.durable, &mut file.cache] {
            if let Some(place) = old.get_mut(from..to) {
                place.copy_from_slice(&bytes);
            }
        }
        let mut what = format!("{name} bytes {from} to {to} were overwritten with data from {other} at offset {at}");
        if stream.permille(500) {
            let there = self.older_length(stream);
            self.mark_corrupt(source, at + there, end);
            let file = self.files.get_mut(&source)?;
            for old in [&mut file.durable, &mut file.cache] {
                if let Some(place) = old.get_mut(at + there..end) {
                    place.fill(0);
                }
            }
            what += &format!(", where only {there} bytes of that sector remain");
        }
        Some(what)
    }

    /// Returns whether at least one snapshot would survive a power loss.
    pub(crate) fn has_snapshots(&self) -> bool {
        !self.durable_files(|n| n.starts_with("snapshot.")).is_empty()
    }

    /// Deletes the newest `count` snapshots (all if 0), or makes them unreadable. Returns a description of the damage.
    pub(crate) fn lose_snapshots(&mut self, count: usize, unreadable: bool) -> Option<String> {
        let mut snaps = self.durable_files(|n| n.starts_with("snapshot."));
        snaps.sort_by_key(|(n, ..)| std::cmp::Reverse(formats::snapshot_zxid(n)));
        snaps.truncate(if count == 0 { usize::MAX } else { count });
        for (name, dir, inode) in &snaps {
            if unreadable {
                self.mark_corrupt(*inode, 0, usize::MAX);
                if let Some(file) = self.files.get_mut(inode) {
                    let half = file.durable.len() / 2;
                    file.durable.truncate(half);
                    file.cache.truncate(half);
                    file.unsynced.clear();
                }
            } else {
                let directory = &mut self.directories[slot(*dir)];
                directory.durable.remove(name.as_str());
                directory.cache.remove(name.as_str());
            }
        }
        let names: Vec<&str> = snaps.iter().map(|(n, ..)| n.as_str()).collect();
        let how = if unreadable { "truncated to half length" } else { "deleted" };
        (!names.is_empty()).then(|| format!("{}: {how}", names.join(", ")))
    }

    /// Deletes one file, those of one directory, or all. Returns a description of the damage.
    pub(crate) fn lose_files(&mut self, stream: &mut Stream, is_one_log: bool) -> Option<String> {
        let dirs = [Dir::Data, Dir::Log, Dir::Side];
        let files = dirs.into_iter().flat_map(|dir| self.names(dir).map(move |name| FileName::new(dir, name)));
        let mut files: Vec<FileName> =
            files.filter(|file| !is_one_log || formats::log_zxid(&file.name).is_some()).collect();
        let one = files.get(stream.index(files.len().max(1)))?.clone();
        match if is_one_log { 0 } else { stream.below(6) } {
            0..3 => files = vec![one],
            3 => files.retain(|file| file.dir == one.dir),
            4 => files.retain(|file| file.dir != Dir::Side),
            _ => {}
        }
        for FileName { dir, name } in &files {
            let directory = &mut self.directories[slot(*dir)];
            directory.durable.remove(&**name);
            directory.cache.remove(&**name);
            directory.unsynced.iter_mut().for_each(|change| change.retain(|(other, _)| **other != **name));
        }
        let names: Vec<&str> = files.iter().map(|file| &*file.name).collect();
        self.lost_log = names.iter().copied().filter_map(formats::log_zxid).max().or(self.lost_log);
        (!names.is_empty()).then(|| format!("{}: deleted", names.join(", ")))
    }

    /// Returns whether a fault has deleted a log that a reader of the records from `zxid` on would open.
    pub(crate) fn has_lost_log_from(&self, zxid: Zxid) -> bool {
        let mut logs = self.names(Dir::Log).filter_map(formats::log_zxid);
        self.lost_log.is_some_and(|lost| !logs.any(|log| lost < log && log <= zxid))
    }

    /// Returns the ends of the log that the watermark and the state record name.
    fn recorded_ends(&self) -> impl Iterator<Item = Zxid> {
        let durable = |name| self.durable_bytes(&FileName::new(Dir::Side, name));
        let mark = durable("watermark").and_then(formats::Mark::newest);
        let ends = durable("state").and_then(formats::State::read).unwrap_or_default().epoch_ends;
        mark.map(|mark| mark.place.zxid).into_iter().chain(ends)
    }

    /// Returns whether no zxid shows the gap of a lost log. The first record of an epoch can follow any other.
    pub(crate) fn hides_gap(&self) -> bool {
        let later = self.names(Dir::Log).filter_map(formats::log_zxid).filter(|log| Some(*log) > self.lost_log);
        let after_gap = self.lost_log.and(later.min()).filter(|next| next.counter() == 1);
        let is_lost = |at: Zxid| Some(at) >= self.lost_log && Some(at) > self.newest_snapshot();
        after_gap.is_some_and(|next| !self.recorded_ends().any(|at| is_lost(at) && at < next))
    }

    /// Returns whether a later snapshot makes the lost log unnecessary.
    pub(crate) fn covers_lost_log(&self) -> bool {
        let next = self.names(Dir::Log).filter_map(formats::log_zxid).filter(|log| Some(*log) > self.lost_log).min();
        next.is_some() && self.newest_snapshot() >= next
    }

    fn newest_snapshot(&self) -> Option<Zxid> {
        self.names(Dir::Data).filter_map(formats::snapshot_zxid).max()
    }

    /// Returns whether the server's own files show that its history has been longer than its logs and snapshots are.
    pub(crate) fn shows_lost_end(&self) -> bool {
        let logs = self.names(Dir::Log).filter_map(|name| self.bytes(&FileName::new(Dir::Log, name)));
        let logged = logs.flat_map(|bytes| formats::records(bytes, formats::LOG_HEADER)).map(|record| record.zxid);
        let last = logged.chain(self.newest_snapshot()).max().unwrap_or_default();
        self.recorded_ends().any(|at| at > last)
    }

    pub(crate) fn has_history(&self) -> bool {
        self.names(Dir::Log).any(|name| formats::log_zxid(name).is_some())
            || self.names(Dir::Data).any(|name| formats::snapshot_zxid(name).is_some())
    }

    /// Returns whether the lost files of a history up to `zxid` are a case that no server can detect
    /// (docs/disk-and-recovery.md): only logs after the watermark, or its own records too.
    pub(crate) fn hides_loss(&self, zxid: Zxid) -> bool {
        let durable = |name| self.durable_bytes(&FileName::new(Dir::Side, name));
        let Some(watermark) = durable("watermark") else { return durable("state").is_none() };
        let mark = formats::Mark::newest(watermark).map_or(Zxid::ZERO, |mark| mark.place.zxid);
        let has_marked_log = self.names(Dir::Log).filter_map(formats::log_zxid).any(|log| log <= mark);
        let has_mark = has_marked_log || self.newest_snapshot().unwrap_or_default() >= mark;
        mark < zxid && self.lost_log > Some(mark) && has_mark
    }

    /// Returns whether the state record says that the server is damaged, or would after a power loss.
    pub(crate) fn is_marked_damaged(&self) -> bool {
        let file = FileName::new(Dir::Side, "state");
        let records = [self.durable_bytes(&file), self.bytes(&file)].into_iter().flatten();
        records.filter_map(formats::State::read).any(|state| state.trust == formats::Trust::Damaged)
    }

    /// Creates files that an interrupted process may leave behind: incomplete temporary files and an empty newest log
    /// file. No incoming snapshot appears while `quorate/state` records an installation: a
    /// server records that only for a complete file, and starts no other before it has finished.
    pub(crate) fn create_leftovers(&mut self, after: i64, stream: &mut Stream) -> String {
        let state = self.bytes(&FileName::new(Dir::Side, "state")).and_then(formats::State::read);
        let is_installing = state.is_some_and(|state| state.install.is_some());
        let mut done = Vec::new();
        for (name, bytes) in [
            ("acceptedEpoch.tmp", &b""[..]),
            ("currentEpoch.tmp", b""),
            ("currentEpoch.new", b"9"),
            ("own-snapshot.tmp", b"ZKSN"),
            ("incoming-snapshot.tmp", b"ZKSN\0\0\0\x02"),
        ] {
            let file = FileName::new(Dir::Data, name);
            let is_spared = is_installing && name == "incoming-snapshot.tmp";
            if stream.permille(500) && self.length(&file).is_none() && !is_spared {
                self.install(&file, bytes);
                done.push(name.to_owned());
            }
        }
        // The name of the next log file would have been above every logged zxid.
        let names = self.directories[slot(Dir::Log)].cache.keys();
        let newest = names.filter_map(|n| i64::from_str_radix(n.strip_prefix("log.")?, 16).ok()).max();
        // A crash leaves at most one empty log file, because the next start removes it.
        if newest.is_none_or(|first| self.length(&FileName::new(Dir::Log, &format!("log.{first:x}"))) != Some(0)) {
            let name = format!("log.{:x}", newest.unwrap_or(0).max(after) + 1000 + stream.below(1000) as i64);
            self.install(&FileName::new(Dir::Log, &name), b"");
            done.push(name);
        }
        done.join(", ")
    }

    /// Erases the disk.
    pub(crate) fn wipe(&mut self) {
        let (sector, full, lying) = (self.sector, self.full, self.lying);
        *self = Self { full, lying, next: self.next, hides_rot: self.hides_rot, ..Self::new(sector) };
    }

    /// Replaces the files in the directory `quorate` with those on another disk.
    pub(crate) fn copy_own_files(&mut self, from: &Self) {
        let directory = &mut self.directories[slot(Dir::Side)];
        directory.cache.clear();
        directory.durable.clear();
        for name in from.names(Dir::Side).map(|name| FileName::new(Dir::Side, name)) {
            self.install(&name, from.bytes(&name).unwrap_or_default());
        }
    }

    /// Returns a backup of the disk's current contents.
    pub(crate) fn copy(&self) -> Self {
        self.clone()
    }

    /// Replaces the disk's contents with a backup, and makes them durable.
    pub(crate) fn restore(&mut self, copy: Self) {
        let (full, lying) = (self.full, self.lying);
        *self = Self { full, lying, ..copy };
        for file in self.files.values_mut() {
            file.durable.clone_from(&file.cache);
            file.unsynced.clear();
        }
        for dir in &mut self.directories {
            dir.durable.clone_from(&dir.cache);
            dir.unsynced.clear();
            dir.entry_durable = dir.exists;
        }
    }

    /// Applies stale and unreadable sectors to a read, and records which faults it hit. Returns `Ok(None)` if the read
    /// is unaffected.
    pub(super) fn read_bad(&mut self, inode: Inode, start: usize, end: usize) -> Result<Option<Vec<u8>>, DiskError> {
        let mut bytes: Option<Vec<u8>> = None;
        for bad in self.bad_ranges.iter().filter(|b| b.inode == inode && b.from < end && start < b.to) {
            if bad.how == DamageKind::Corrupt {
                continue;
            }
            self.faults_hit.push(bad.fault_id);
            let DamageKind::Stale(there) = bad.how else {
                return Err(DiskError::Io(format!("cannot read the sector at byte {}", bad.from)));
            };
            let file: &File = self.files.get(&inode).ok_or(DiskError::NotFound)?;
            let read = bytes.get_or_insert_with(|| file.cache[start..end].to_vec());
            let from = (bad.from + there).clamp(start, end);
            read[from - start..bad.to.clamp(from, end) - start].fill(0);
        }
        Ok(bytes)
    }

    /// Clears the damage of every range that this write overwrites completely.
    pub(super) fn clear_damage(&mut self, inode: Inode, from: usize, to: usize) {
        self.bad_ranges.retain(|b| b.inode != inode || b.from < from || b.to > to);
    }

    /// Records that a byte range is corrupt.
    pub(super) fn mark_corrupt(&mut self, inode: Inode, from: usize, to: usize) {
        self.bad_ranges.push(BadRange { inode, from, to, how: DamageKind::Corrupt, fault_id: 0 });
    }

    pub(super) fn has_damage(&self, inode: Inode) -> bool {
        self.bad_ranges.iter().any(|bad| bad.inode == inode)
    }

    /// Returns whether a fault has damaged the file that has this name, or that would have it after a power loss.
    pub(crate) fn is_damaged(&self, name: &FileName) -> bool {
        let directory = &self.directories[slot(name.dir)];
        let is_hit = |inode: Option<&Inode>| inode.is_some_and(|inode| self.has_damage(*inode));
        !self.bad_ranges.is_empty()
            && (is_hit(directory.cache.get(&*name.name)) || is_hit(directory.durable.get(&*name.name)))
    }

    /// Returns whether a log is corrupt both in the end marker of its last record and in that record's length.
    pub(crate) fn has_corrupt_log_end(&self) -> bool {
        let logs =
            self.directories.iter().flat_map(|dir| dir.durable.iter()).filter(|(name, _)| name.starts_with("log."));
        logs.filter_map(|(_, inode)| Some((*inode, self.files.get(inode)?))).any(|(inode, file)| {
            let used = file.durable.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
            let valid = formats::records(&file.durable, formats::LOG_HEADER).last();
            // The length follows a checksum of 8 bytes.
            let length = valid.map_or(formats::LOG_HEADER, |record| record.end) + 8;
            let ranges = || self.bad_ranges.iter().filter(|bad| bad.inode == inode);
            ranges().any(|bad| bad.to >= used) && ranges().any(|bad| bad.from < length + 4 && length < bad.to)
        })
    }

    /// Returns whether no existing file still contains damaged bytes. A file that a fault deleted leaves no trace here;
    /// only the server can notice that it is missing.
    pub(crate) fn is_intact(&self) -> bool {
        let inside =
            |bad: &&BadRange| self.files.get(&bad.inode).is_some_and(|f| bad.from < f.cache.len().max(f.durable.len()));
        !self.bad_ranges.iter().any(|bad| inside(&bad))
    }
}
