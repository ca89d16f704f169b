//! The operations of Keeper's dialect in a workload, and how an [`super::Op`] holds their arguments.

use quorate_core::ids::Zxid;
use quorate_core::wire::client::Create;
use quorate_core::wire::records::{Acl, Stat, op, perm};

use crate::base::keeper::{Filter, Part, STAT_FIELDS};

/// An operation that exists only in Keeper's dialect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Extension {
    /// The version holds [`options`].
    FilteredList,
    CheckNotExists,
    /// The version holds [`options`].
    CreateIfNotExists,
    /// The version is the limit; -1 means none.
    RemoveRecursive,
    /// The data holds the fields to compare, as [`stat_text`] writes them.
    CheckStat,
    TryRemove,
    /// The version holds [`options`].
    ListWithData,
    /// The version is the limit; -1 means none.
    ListRecursive,
}

/// The bits of the version of an operation that has options instead. A version of -1 has none of them.
pub(crate) mod options {
    /// Creates an ephemeral znode, or lists only ephemeral children.
    pub(crate) const EPHEMERAL: i32 = 1;
    pub(crate) const SEQUENTIAL: i32 = 2;
    /// Lists only children that are not ephemeral.
    pub(crate) const PERSISTENT: i32 = 4;
    pub(crate) const STATS: i32 = 8;
    pub(crate) const DATA: i32 = 16;

    /// Returns whether a version has this option.
    pub(crate) const fn has(version: i32, option: i32) -> bool {
        version > 0 && version & option != 0
    }
}

impl Extension {
    pub(crate) const fn is_write(self) -> bool {
        matches!(self, Self::CreateIfNotExists | Self::RemoveRecursive | Self::TryRemove)
    }

    /// Builds the operation from its arguments.
    pub(super) fn part<'a>(self, path: &'a str, data: &'a str, version: i32, watch: bool) -> Part<'a> {
        let has = |option| options::has(version, option);
        let filter = match (has(options::EPHEMERAL), has(options::PERSISTENT)) {
            (true, _) => Filter::Ephemeral,
            (_, true) => Filter::Persistent,
            _ => Filter::All,
        };
        let (path, limit) = (path.into(), version as u32);
        match self {
            Self::FilteredList => Part::FilteredList { path, watch, filter },
            Self::CheckNotExists => Part::CheckNotExists { path, version },
            Self::CreateIfNotExists => Part::CreateIfNotExists(Create {
                op: op::CREATE,
                path: Some(path),
                data: Some(data.as_bytes()),
                acl: Some(vec![Acl::world(perm::ALL)]),
                flags: i32::from(has(options::EPHEMERAL)) + 2 * i32::from(has(options::SEQUENTIAL)),
                ttl: -1,
            }),
            Self::RemoveRecursive => Part::RemoveRecursive { path, limit },
            Self::CheckStat => Part::CheckStat { path, version, stat: stat_of(data) },
            Self::TryRemove => Part::TryRemove { path, version },
            Self::ListWithData => {
                Part::ListWithData { path, watch, filter, stats: has(options::STATS), data: has(options::DATA) }
            }
            Self::ListRecursive => Part::ListRecursive { path, limit },
        }
    }
}

/// Writes fields of a stat as `name=value`, separated by spaces.
pub(crate) fn stat_text<'a>(fields: impl Iterator<Item = (&'a str, i64)>) -> String {
    fields.map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
}

/// Reads what [`stat_text`] wrote.
pub(crate) fn parse_stat_text(text: &str) -> impl Iterator<Item = (&str, i64)> {
    text.split(' ')
        .filter_map(|pair| pair.split_once('='))
        .filter_map(|(name, value)| Some((name, value.parse().ok()?)))
}

/// Returns the stat with the fields in `text`, and -1 in all others.
fn stat_of(text: &str) -> Stat {
    let field = |name| parse_stat_text(text).find(|(given, _)| *given == name).map_or(-1, |(_, value)| value);
    let [czxid, mzxid, ctime, mtime, version, cversion, aversion, ephemeral_owner, length, children, pzxid] =
        STAT_FIELDS.map(field);
    Stat {
        czxid: Zxid(czxid),
        mzxid: Zxid(mzxid),
        ctime,
        mtime,
        version: version as i32,
        cversion: cversion as i32,
        aversion: aversion as i32,
        ephemeral_owner,
        data_length: length as i32,
        num_children: children as i32,
        pzxid: Zxid(pzxid),
    }
}
