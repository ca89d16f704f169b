//! File names, and the in-memory inventory of log and snapshot files (docs/protocol/storage.md 1).

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::Compression;
use crate::event::{Dir, FileName};
use crate::ids::Zxid;
use crate::wire::snapshot::Trailer;

/// The names of the files in `version-2`, in `quorate` and in `dataDir` itself.
pub(super) mod name {
    pub(in crate::disk) const ACCEPTED: &str = "acceptedEpoch";
    pub(in crate::disk) const ACCEPTED_TMP: &str = "acceptedEpoch.tmp";
    pub(in crate::disk) const CURRENT: &str = "currentEpoch";
    /// Records the intent to raise `currentEpoch`, under the name that ZooKeeper looks for.
    pub(in crate::disk) const CURRENT_TMP: &str = "currentEpoch.tmp";
    /// The temporary file for a new intent. Any older intent stays in place until the rename.
    pub(in crate::disk) const INTENT_NEW: &str = "currentEpoch.tmp.new";
    /// The temporary file for a new `currentEpoch`. The intent stays in place until the rename.
    pub(in crate::disk) const CURRENT_NEW: &str = "currentEpoch.new";
    /// The state record: the epochs, the trust level and any unfinished snapshot installation, with a checksum.
    pub(in crate::disk) const STATE: &str = "state";
    pub(in crate::disk) const STATE_TMP: &str = "state.tmp";
    pub(in crate::disk) const WATERMARK: &str = "watermark";
    pub(in crate::disk) const LINEAGE: &str = "lineage";
    pub(in crate::disk) const LINEAGE_TMP: &str = "lineage.tmp";
    pub(in crate::disk) const PROVENANCE: &str = "lineage-provenance";
    pub(in crate::disk) const PROVENANCE_TMP: &str = "lineage-provenance.tmp";
    pub(in crate::disk) const MEMBERS: &str = "members";
    pub(in crate::disk) const MEMBERS_TMP: &str = "members.tmp";
    pub(in crate::disk) const RESOLUTION: &str = "resolution";
    pub(in crate::disk) const RESOLUTION_TMP: &str = "resolution.tmp";
    /// A marker that the operator creates to confirm that an empty data directory is intentional.
    pub(in crate::disk) const INITIALIZE: &str = "initialize";
    /// The temporary file for a local snapshot. Temporary names must not start with `snapshot.`, because ZooKeeper
    /// treats every such file as a snapshot.
    pub(in crate::disk) const OWN_TMP: &str = "own-snapshot.tmp";
    pub(in crate::disk) const INCOMING_TMP: &str = "incoming-snapshot.tmp";
}

pub(super) fn data(name: &str) -> FileName {
    FileName::new(Dir::Data, name)
}

pub(super) fn side(name: &str) -> FileName {
    FileName::new(Dir::Side, name)
}

pub(super) fn log_name(first: Zxid) -> FileName {
    FileName::new(Dir::Log, &format!("log.{:x}", first.0))
}

/// Returns the temporary name of the log that is installed with a snapshot. ZooKeeper would read one that starts with
/// `log.`.
pub(super) fn incoming_log_name(first: Zxid) -> FileName {
    FileName::new(Dir::Log, &format!("incoming-log.{:x}.tmp", first.0))
}

pub(super) fn parse_incoming_log_name(name: &str) -> Option<Zxid> {
    parse_hex_zxid(name.strip_prefix("incoming-log.")?.strip_suffix(".tmp")?)
}

pub(super) fn snapshot_name(zxid: Zxid, compression: Compression) -> FileName {
    data(&format!("snapshot.{:x}{}", zxid.0, compression.suffix()))
}

fn parse_hex_zxid(text: &str) -> Option<Zxid> {
    let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_hexdigit());
    i64::from_str_radix(text, 16).ok().filter(|_| digits).map(Zxid)
}

/// The problem with a file for which [`renamed_log`] or [`renamed_snapshot`] returns a zxid.
pub const RENAMED: &str = "the name has an unknown suffix, so the file is not read. Give it its original name and \
                           content, or move it out of version-2";

/// Returns the zxid in a name of the form `log.ZXID.SUFFIX`, which ZooKeeper takes for a log. No server writes such a
/// file, but an operator may have compressed or renamed one.
#[must_use]
pub fn renamed_log(name: &str) -> Option<Zxid> {
    parse_hex_zxid(name.strip_prefix("log.")?.split_once('.')?.0)
}

/// Returns the zxid in a name of the form `snapshot.ZXID.SUFFIX`, unless a server writes that suffix. ZooKeeper leaves
/// a file that ends with `.tmp` if it stops while it receives a snapshot.
#[must_use]
pub fn renamed_snapshot(name: &str) -> Option<Zxid> {
    let zxid = parse_hex_zxid(name.strip_prefix("snapshot.")?.split_once('.')?.0)?;
    (SnapFile::parse(name, 0).is_none() && !name.ends_with(".tmp")).then_some(zxid)
}

/// A log file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct LogFile {
    pub(super) name: FileName,
    /// The zxid in the file's name, which is that of its first record.
    pub(super) first: Zxid,
    /// The offset at which the file's data ends, or the file's length if it has not been read.
    pub(super) end: u64,
}

impl LogFile {
    pub(super) fn parse(name: &str, len: u64) -> Option<Self> {
        let first = parse_hex_zxid(name.strip_prefix("log.")?)?;
        Some(Self { name: FileName::new(Dir::Log, name), first, end: len })
    }
    pub(super) fn is_renamed(&self) -> bool {
        renamed_log(&self.name.name).is_some()
    }
}

/// A byte position in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogPosition {
    /// The index of the log file.
    pub file: usize,
    /// The byte offset within that file.
    pub at: u64,
}

impl LogPosition {
    /// The start of the log.
    pub(super) const START: Self = Self { file: 0, at: 0 };
}

/// Whether an unreadable snapshot is yet to be kept in `quorate-kept`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(super) enum Keeping {
    Unnecessary,
    Pending,
    Failed,
}

/// A snapshot file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SnapFile {
    pub(super) name: FileName,
    pub(super) zxid: Zxid,
    /// The length in bytes. Once the file has been read, this is the uncompressed length.
    pub(super) bytes: u64,
    /// Whether the file is compressed. The driver decompresses it, so the uncompressed length is known only after
    /// reading.
    pub(super) packed: bool,
    /// Whether this server has written or verified the file since it started, so that its checksums are believed to be
    /// valid.
    pub(super) trusted: bool,
    /// Whether the file has been read back and verified to its last checksum. Only such a snapshot lets a purge remove
    /// older files.
    pub(super) read: bool,
    /// The highest zxid whose effects the snapshot may contain, as far as is known.
    pub(super) end: Zxid,
    /// Whether the file records `end`. One from an older ZooKeeper does not, and may contain any transaction that was
    /// logged while it was written. Valid only if the file has been written or read.
    pub(super) bounded: bool,
    /// The offset at which the body ends. Valid only if the file is `trusted`.
    pub(super) body_end: u64,
    /// The tree digest, if the file is known to be the exact tree at its zxid and to say so. ZooKeeper's may not be.
    #[serde(default)]
    pub(super) exact_digest: Option<u64>,
    pub(super) keeping: Keeping,
}

impl SnapFile {
    pub(super) fn parse(name: &str, len: u64) -> Option<Self> {
        let text = name.strip_prefix("snapshot.")?;
        let (digits, packed) = match text.split_once('.') {
            None => (text, false),
            Some((digits, "gz" | "snappy")) => (digits, true),
            Some(_) => return None,
        };
        let zxid = parse_hex_zxid(digits)?;
        Some(Self {
            name: data(name),
            zxid,
            bytes: len,
            packed,
            trusted: false,
            read: false,
            end: zxid,
            bounded: false,
            body_end: 0,
            exact_digest: None,
            keeping: Keeping::Unnecessary,
        })
    }
    /// Records what the file says after its body.
    pub(super) fn note_trailer(&mut self, trailer: &Trailer) {
        self.end = trailer.end(self.zxid);
        self.bounded = trailer.bounded;
        self.body_end = trailer.body_end;
    }
    /// Returns the name under which the snapshot needs no log: that of the newest zxid that it may contain.
    pub(super) fn name_at_end(&self) -> FileName {
        let suffix = [".gz", ".snappy"].into_iter().find(|suffix| self.name.name.ends_with(suffix));
        data(&format!("snapshot.{:x}{}", self.end.0, suffix.unwrap_or_default()))
    }
    /// Returns the number of bytes to read, unless the file is compressed and its uncompressed length is unknown.
    pub(super) fn length(&self) -> Option<u64> {
        (!self.packed || self.trusted).then_some(self.bytes)
    }
}

/// The inventory of log and snapshot files.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Files {
    /// The log files, in ascending zxid order.
    pub(super) logs: Vec<LogFile>,
    /// The snapshots, in ascending zxid order. For equal zxids, the uncompressed file comes last.
    pub(super) snaps: Vec<SnapFile>,
    /// The zxid from which the log is known to have no gaps.
    pub(super) chain: Zxid,
    /// Learners that are behind this zxid cannot be synced from the log, because a reader found records missing or
    /// unreadable.
    pub(super) holed: Zxid,
    /// The id of the most recently created stream or snapshot writer.
    pub(super) streams: u64,
}

impl Files {
    pub(super) const fn is_empty(&self) -> bool {
        self.snaps.is_empty() && self.logs.is_empty()
    }

    /// Sets the logs. A renamed log stands in for its missing original, so that recovery does not skip over it.
    pub(super) fn set_logs(&mut self, list: &[(String, u64)]) {
        self.logs = list.iter().filter_map(|(name, len)| LogFile::parse(name, *len)).collect();
        for (name, len) in list {
            if let Some(first) = renamed_log(name).filter(|first| self.logs.iter().all(|f| f.first != *first)) {
                self.logs.push(LogFile { name: FileName::new(Dir::Log, name), first, end: *len });
            }
        }
        self.logs.sort_by(|a, b| (a.first, &a.name).cmp(&(b.first, &b.name)));
    }
    /// Forgets the renamed logs that a snapshot at `zxid` does not need. They then stay where they are. If the snapshot
    /// `replaces_logs`, none that begins before it goes on after it.
    pub(super) fn forget_renamed_logs(&mut self, zxid: Zxid, replaces_logs: bool) {
        let first = self.logs.get(self.log_from(zxid)).map_or(Zxid::ZERO, |f| f.first);
        let needed = if replaces_logs { Zxid(zxid.0.saturating_add(1)) } else { first };
        self.logs.retain(|f| f.first >= needed || !f.is_renamed());
    }
    pub(super) fn set_snaps(&mut self, list: &[(String, u64)]) {
        self.snaps = list.iter().filter_map(|(name, len)| SnapFile::parse(name, *len)).collect();
        self.snaps.sort_by(|a, b| (a.zxid, !a.packed, &a.name).cmp(&(b.zxid, !b.packed, &b.name)));
    }
    pub(super) fn next_stream(&mut self) -> u64 {
        self.streams += 1;
        self.streams
    }
    /// Returns the index of the first log file that may contain a record after `zxid`.
    pub(super) fn log_from(&self, zxid: Zxid) -> usize {
        self.logs.partition_point(|f| f.first.0 <= zxid.0.saturating_add(1)).saturating_sub(1)
    }
    pub(super) fn newest_trusted(&self) -> Option<&SnapFile> {
        self.snaps.iter().rev().find(|s| s.trusted)
    }
    /// Returns whether the inventory contains this file. A name that was scheduled for removal may have been reused
    /// since.
    pub(super) fn contains(&self, name: &FileName) -> bool {
        self.logs.iter().any(|f| f.name == *name) || self.snaps.iter().any(|s| s.name == *name)
    }
    /// Marks a snapshot as unreadable. Learners are sent an older one until a new snapshot is written, possibly under
    /// the same name.
    pub(super) fn distrust(&mut self, name: &FileName) {
        for snap in self.snaps.iter_mut().filter(|s| s.name == *name) {
            snap.trusted = false;
        }
    }
    /// Adds a newly written snapshot, replacing any entry with the same name.
    pub(super) fn add_snap(&mut self, snap: SnapFile) {
        self.snaps.retain(|s| s.name != snap.name);
        let at = self.snaps.partition_point(|s| (s.zxid, !s.packed) <= (snap.zxid, !snap.packed));
        self.snaps.insert(at, snap);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_log_and_snapshot_names() {
        assert_eq!(LogFile::parse("log.1f", 5).map(|f| f.first), Some(Zxid(0x1f)));
        assert_eq!(&*log_name(Zxid::new(2, 1)).name, "log.200000001");
        for bad in ["log.", "log.x", "log.1.tmp", "log.-1", "log.+1", "log", "snapshot.1", "log.11111111111111111"] {
            assert!(LogFile::parse(bad, 5).is_none(), "{bad}");
        }
        let zxid = |n: &str| SnapFile::parse(n, 5).map(|f| (f.zxid.0, f.packed));
        assert_eq!(zxid("snapshot.24"), Some((0x24, false)));
        assert_eq!(zxid("snapshot.24.gz"), Some((0x24, true)));
        assert_eq!(zxid("snapshot.24.snappy"), Some((0x24, true)));
        assert_eq!(zxid("snapshot.24.tmp"), None);
        assert_eq!(zxid("snapshot."), None);
    }
}
