//! The wire format of ClickHouse Keeper's dialect: feature flags and the operations 500 to 507
//! (docs/protocol/keeper.md).
//!
//! These operations are kept apart from [`Request`], because only a connection that has asked for the dialect may use
//! them, and because they never appear in a transaction.

use alloc::vec::Vec;

use crate::config::Features;
use crate::error::{DecodeError, ErrorCode};
use crate::jute::{JStr, Reader};
use crate::wire::client::{Create, MultiHeader, Request, Undecodable};
use crate::wire::opcode::{Opcode, ReadOp};
use crate::wire::records::{self, Stat};

/// The opcodes of the dialect.
#[allow(missing_docs)]
pub mod op {
    pub const FILTERED_LIST: i32 = 500;
    pub const CHECK_NOT_EXISTS: i32 = 501;
    pub const CREATE_IF_NOT_EXISTS: i32 = 502;
    pub const REMOVE_RECURSIVE: i32 = 503;
    pub const CHECK_STAT: i32 = 504;
    pub const TRY_REMOVE: i32 = 505;
    pub const LIST_WITH_STATS_AND_DATA: i32 = 506;
    pub const LIST_RECURSIVE: i32 = 507;
    /// A multi that contains operations of the dialect. Only servers send it, to a leader that has announced support.
    /// In an ordinary multi those operations stay invalid.
    pub const FORWARDED_MULTI: i32 = 514;
}

/// The znode that lists the feature flags. A connection that reads it first speaks the dialect.
pub const FEATURE_FLAGS_PATH: &str = "/keeper/feature_flags";
/// The znode that holds [`API_VERSION`].
pub const API_VERSION_PATH: &str = "/keeper/api_version";
/// The znode that holds the size limit of a request in bytes.
pub const MAX_REQUEST_SIZE_PATH: &str = "/keeper/max_request_size";
/// What clients from before the feature flags read instead of them. It stands for filtered lists and multiRead.
pub const API_VERSION: &str = "2";

/// When a server that speaks the dialect offers a feature.
#[derive(Clone, Copy)]
enum Offered {
    Always,
    WithWrites,
    WithTtl,
}

/// The feature flags in the order of their bits.
const FLAGS: [(&str, Offered); 15] = [
    ("filtered_list", Offered::Always),
    ("multi_read", Offered::Always),
    ("check_not_exists", Offered::WithWrites),
    ("create_if_not_exists", Offered::WithWrites),
    ("remove_recursive", Offered::WithWrites),
    ("multi_watches", Offered::Always),
    ("check_stat", Offered::WithWrites),
    ("persistent_watches", Offered::Always),
    ("create_with_stats", Offered::Always),
    ("try_remove", Offered::WithWrites),
    ("list_with_stat_and_data", Offered::Always),
    ("get_children_recursive", Offered::Always),
    ("create_ttl", Offered::WithTtl),
    ("create_container", Offered::Always),
    ("max_request_size", Offered::Always),
];

/// The features that a server announces.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Flags {
    reads: bool,
    writes: bool,
    ttl: bool,
    /// The value of [`MAX_REQUEST_SIZE_PATH`], in bytes; 0 means no limit.
    pub(crate) max_request: usize,
}

impl Flags {
    /// The flags of a server whose dialect is turned off.
    pub(crate) const NONE: Self = Self { reads: false, writes: false, ttl: false, max_request: 0 };

    /// Returns the flags of a server with these features. `writes` says whether its leader prepares the operations 501
    /// to 505.
    #[must_use]
    pub const fn new(features: &Features, writes: bool) -> Self {
        Self { reads: true, writes, ttl: features.extended_types, max_request: 0 }
    }

    pub(crate) const fn with_max_request(self, max_request: usize) -> Self {
        Self { max_request, ..self }
    }

    /// Returns the name of each feature, and whether it is offered.
    pub fn list(self) -> impl Iterator<Item = (&'static str, bool)> {
        FLAGS.into_iter().map(move |(name, offered)| match offered {
            Offered::Always => (name, self.reads),
            Offered::WithWrites => (name, self.writes),
            Offered::WithTtl => (name, self.ttl),
        })
    }

    /// Returns the value of [`FEATURE_FLAGS_PATH`].
    #[must_use]
    pub fn bytes(self) -> [u8; 2] {
        let bits = self.list().enumerate().filter(|(_, (_, offered))| *offered).map(|(bit, _)| 0x8000_u16 >> bit);
        bits.sum::<u16>().to_be_bytes()
    }
}

/// Which children a list contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Filter {
    All,
    NotEphemeral,
    Ephemeral,
}

/// What a list with stats and data (506) adds for each child.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct Details {
    pub stats: bool,
    pub data: bool,
}

/// A condition on one znode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    /// The znode is missing, or has another version than this one. With -1 it must be missing.
    NotExists(i32),
    /// The znode has this version, and every field of this stat. -1 matches any value.
    Matches(i32, Option<Stat>),
}

impl Condition {
    /// Checks the condition against the stat of the znode, which is `None` if the znode is missing.
    pub fn check(&self, found: Option<&Stat>) -> Result<(), ErrorCode> {
        match (self, found) {
            (Self::NotExists(version), Some(found)) if [-1, found.version].contains(version) => {
                Err(ErrorCode::NodeExists)
            }
            (Self::NotExists(_), _) => Ok(()),
            (Self::Matches(..), None) => Err(ErrorCode::NoNode),
            (Self::Matches(version, stat), Some(found)) => {
                let pairs = stat.iter().flat_map(fields).zip(fields(found));
                let mut pairs = pairs.chain([(i64::from(*version), i64::from(found.version))]);
                if pairs.all(|(wanted, found)| wanted == -1 || wanted == found) {
                    Ok(())
                } else {
                    Err(ErrorCode::BadVersion)
                }
            }
        }
    }
}

fn fields(stat: &Stat) -> [i64; 11] {
    [
        stat.czxid.0,
        stat.mzxid.0,
        stat.ctime,
        stat.mtime,
        stat.version.into(),
        stat.cversion.into(),
        stat.aversion.into(),
        stat.ephemeral_owner,
        stat.data_length.into(),
        stat.num_children.into(),
        stat.pzxid.0,
    ]
}

/// A request on a connection that speaks the dialect, or one part of its multi or multiRead.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Operation<'a> {
    /// An operation that ZooKeeper has too.
    Standard(Request<'a>),
    /// Lists the children (500), or lists them with `details` (506).
    List {
        path: JStr<'a>,
        watch: bool,
        filter: Filter,
        details: Option<Details>,
    },
    /// Lists the paths of at most `limit` descendants.
    ListRecursive {
        path: JStr<'a>,
        limit: u32,
    },
    /// Checks that a znode is missing (501), or checks its stat (504).
    Check {
        path: JStr<'a>,
        condition: Condition,
    },
    CreateIfNotExists(Create<'a>),
    TryRemove {
        path: JStr<'a>,
        version: i32,
    },
    /// Deletes a subtree of at most `limit` znodes.
    RemoveRecursive {
        path: JStr<'a>,
        limit: u32,
    },
}

impl<'a> Operation<'a> {
    /// Decodes the body of a request that has this opcode and no parts. Trailing bytes are ignored.
    pub fn decode(code: i32, body: &'a [u8]) -> Result<Self, DecodeError> {
        Self::read(code, &mut Reader::new(body))
    }

    /// Decodes the body of a multi or multiRead. The caller checks which operations it allows.
    pub fn decode_parts(body: &'a [u8]) -> Result<Vec<Self>, DecodeError> {
        let (r, mut parts) = (&mut Reader::new(body), Vec::new());
        loop {
            let header = MultiHeader::decode(r)?;
            if header.done {
                return Ok(parts);
            }
            parts.push(Self::read(header.op, r)?);
        }
    }

    /// Decodes a write as the leader receives it: a single operation, or the parts of a [`op::FORWARDED_MULTI`].
    pub fn decode_write(code: i32, body: &'a [u8]) -> Result<Vec<Self>, DecodeError> {
        if code == op::FORWARDED_MULTI { Self::decode_parts(body) } else { Ok(alloc::vec![Self::decode(code, body)?]) }
    }

    pub(crate) fn read(code: i32, r: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let path = |r: &mut Reader<'a>| r.string()?.ok_or(r.error("path is null"));
        Ok(match code {
            op::FILTERED_LIST | op::LIST_WITH_STATS_AND_DATA => {
                let (path, watch) = (path(r)?, r.bool()?);
                let filter = match r.take(1)? {
                    [0] => Filter::All,
                    [1] => Filter::NotEphemeral,
                    [2] => Filter::Ephemeral,
                    _ => return Err(r.error("unknown list filter")),
                };
                let has_details = code == op::LIST_WITH_STATS_AND_DATA;
                let details = if has_details { Some(Details { stats: r.bool()?, data: r.bool()? }) } else { None };
                Self::List { path, watch, filter, details }
            }
            op::LIST_RECURSIVE => Self::ListRecursive { path: path(r)?, limit: r.i32()?.cast_unsigned() },
            op::CHECK_NOT_EXISTS => Self::Check { path: path(r)?, condition: Condition::NotExists(r.i32()?) },
            op::CHECK_STAT => {
                Self::Check { path: path(r)?, condition: Condition::Matches(r.i32()?, Some(Stat::decode(r)?)) }
            }
            op::CREATE_IF_NOT_EXISTS => Self::CreateIfNotExists(Create::decode(records::op::CREATE, r)?),
            op::TRY_REMOVE => Self::TryRemove { path: path(r)?, version: r.i32()? },
            op::REMOVE_RECURSIVE => Self::RemoveRecursive { path: path(r)?, limit: r.i32()?.cast_unsigned() },
            _ => {
                let is_part =
                    |op: &Opcode| op.is_part() || matches!(op, Opcode::Read(ReadOp::Exists | ReadOp::GetChildren2));
                let part = Opcode::of(code).filter(is_part).ok_or(Undecodable::Opcode);
                match part.and_then(|op| Request::read(op, r)) {
                    Ok(request) => Self::Standard(request),
                    Err(Undecodable::Body(e)) => return Err(e),
                    Err(Undecodable::Opcode) => return Err(r.error("operation is not allowed in a multi")),
                }
            }
        })
    }

    /// Returns the opcode of the operation.
    #[must_use]
    pub const fn op(&self) -> i32 {
        match self {
            Self::Standard(request) => request.op(),
            Self::List { details: None, .. } => op::FILTERED_LIST,
            Self::List { details: Some(_), .. } => op::LIST_WITH_STATS_AND_DATA,
            Self::ListRecursive { .. } => op::LIST_RECURSIVE,
            Self::Check { condition: Condition::NotExists(_), .. } => op::CHECK_NOT_EXISTS,
            Self::Check { condition: Condition::Matches(..), .. } => op::CHECK_STAT,
            Self::CreateIfNotExists(_) => op::CREATE_IF_NOT_EXISTS,
            Self::TryRemove { .. } => op::TRY_REMOVE,
            Self::RemoveRecursive { .. } => op::REMOVE_RECURSIVE,
        }
    }
}

/// Returns whether a request with this opcode is a read that only the dialect has.
#[must_use]
pub const fn is_read(code: i32) -> bool {
    matches!(code, op::FILTERED_LIST..=op::LIST_RECURSIVE | records::op::CHECK) && !is_write(code)
}

/// Returns whether a request with this opcode is a write of the dialect, which only some leaders can prepare.
#[must_use]
pub const fn is_write(code: i32) -> bool {
    matches!(code, op::CREATE_IF_NOT_EXISTS | op::REMOVE_RECURSIVE | op::TRY_REMOVE | op::FORWARDED_MULTI)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_have_the_bits_that_clickhouse_reads() {
        let with_ttl = Features { extended_types: true, ..Features::default() };
        assert_eq!(Flags::new(&Features::default(), false).bytes(), [0xc5, 0xb6]);
        assert_eq!(Flags::new(&Features::default(), true).bytes(), [0xff, 0xf6]);
        assert_eq!(Flags::new(&with_ttl, true).bytes(), [0xff, 0xfe]);
    }
}
