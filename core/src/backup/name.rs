//! The names of a backup's files (docs/protocol/backup.md 1).

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;

use crate::ids::Zxid;

/// The name of the file that a writer locks in a directory.
pub const LOCK: &str = "backup.lock";
/// The prefix of files in a directory that are still being written.
pub const PART: &str = "part.";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Snapshot,
    Log,
    Index,
}

impl Kind {
    const fn prefix(self) -> &'static str {
        match self {
            Self::Snapshot => "snapshot",
            Self::Log => "log",
            Self::Index => "index",
        }
    }
}

/// The parts of the name of a snapshot, a segment or an index.
#[derive(Clone, Copy, Debug)]
pub(super) struct Name {
    pub(super) kind: Kind,
    pub(super) zxid: Zxid,
    /// The generation of the manifest after which the file was written, or 0 if the name has none.
    pub(super) generation: u64,
}

impl Name {
    pub(super) fn parse(name: &str) -> Option<Self> {
        let (prefix, rest) = name.split_once('.')?;
        let (zxid, generation) = rest.split_once('.').unwrap_or((rest, "0"));
        let kind = [Kind::Snapshot, Kind::Log, Kind::Index].into_iter().find(|kind| kind.prefix() == prefix)?;
        let zxid = i64::try_from(u64::from_str_radix(zxid, 16).ok()?).ok()?;
        Some(Self { kind, zxid: Zxid(zxid), generation: generation.parse().ok()? })
    }
}

/// Chooses names that no other file has.
#[derive(Clone, Debug)]
pub(super) struct Naming {
    /// The generation of the manifest that this writer stored last. No other writer uses it.
    pub(super) generation: u64,
    /// In a directory, the names that are taken by files outside the manifest. The other names get no generation, so
    /// that tools for ZooKeeper's files accept them.
    pub(super) taken: Option<BTreeSet<String>>,
}

impl Naming {
    pub(super) fn name(&self, kind: Kind, zxid: Zxid) -> String {
        let plain = format!("{}.{:x}", kind.prefix(), zxid.0);
        match &self.taken {
            Some(taken) if !taken.contains(&plain) => plain,
            _ => format!("{plain}.{}", self.generation),
        }
    }
}
