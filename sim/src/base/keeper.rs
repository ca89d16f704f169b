//! The client's side of ClickHouse Keeper's dialect: its requests and the encoding of their replies.
//!
//! The simulator has its own codec, so that a mistake in the server's codec cannot cancel itself out.

use quorate_core::error::{DecodeError, ErrorCode};
use quorate_core::jute::{JStr, Put, Reader};
use quorate_core::wire::client::{Create, MultiHeader, Request, Response};
use quorate_core::wire::records::{Stat, op};

/// The znode that a connection reads first in order to speak the dialect.
pub(crate) const FEATURE_FLAGS: &str = "/keeper/feature_flags";
/// The znode from which older clients learn what the server supports.
pub(crate) const API_VERSION: &str = "/keeper/api_version";
/// The znode that holds the size limit of a request.
pub(crate) const MAX_REQUEST_SIZE: &str = "/keeper/max_request_size";
/// The protocol version with which a handshake asks for 64-bit xids.
pub(crate) const XID_64_VERSION: i32 = 11;

const FILTERED_LIST: i32 = 500;
const CHECK_NOT_EXISTS: i32 = 501;
const CREATE_IF_NOT_EXISTS: i32 = 502;
const REMOVE_RECURSIVE: i32 = 503;
const CHECK_STAT: i32 = 504;
const TRY_REMOVE: i32 = 505;
const LIST_WITH_DATA: i32 = 506;
const LIST_RECURSIVE: i32 = 507;

/// Returns whether this opcode exists only in the dialect.
#[must_use]
pub(crate) const fn is_extension(op: i32) -> bool {
    matches!(op, FILTERED_LIST..=LIST_RECURSIVE)
}

/// Returns whether the data of [`FEATURE_FLAGS`] announces the opcodes 501 to 505. They come and go together.
#[must_use]
pub(crate) fn announces_writes(flags: &[u8]) -> bool {
    flags.first().is_some_and(|byte| byte & (0x80 >> 2) != 0)
}

/// The children that a list includes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Filter {
    /// All children.
    All,
    /// The children that are not ephemeral.
    Persistent,
    /// The ephemeral children.
    Ephemeral,
}

/// One operation, alone or as a part of a multi or multiRead.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Part<'a> {
    /// An operation that ZooKeeper has too.
    ZooKeeper(Request<'a>),
    FilteredList {
        path: JStr<'a>,
        watch: bool,
        filter: Filter,
    },
    CheckNotExists {
        path: JStr<'a>,
        version: i32,
    },
    /// The opcode in the create is that of a plain create.
    CreateIfNotExists(Create<'a>),
    RemoveRecursive {
        path: JStr<'a>,
        limit: u32,
    },
    /// A field of `stat` that is -1 is not compared.
    CheckStat {
        path: JStr<'a>,
        version: i32,
        stat: Stat,
    },
    TryRemove {
        path: JStr<'a>,
        version: i32,
    },
    ListWithData {
        path: JStr<'a>,
        watch: bool,
        filter: Filter,
        stats: bool,
        data: bool,
    },
    ListRecursive {
        path: JStr<'a>,
        limit: u32,
    },
}

/// A request in the dialect.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Call<'a> {
    /// A single operation.
    Alone(Part<'a>),
    /// A multi.
    Multi(Vec<Part<'a>>),
    /// A multiRead.
    MultiRead(Vec<Part<'a>>),
}

/// What a successful operation returns.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Body<'a> {
    /// The result in ZooKeeper's terms.
    pub response: Response<'a>,
    /// The stats of the listed children, if they were asked for.
    pub stats: Vec<Stat>,
    /// The data of the listed children, if it was asked for.
    pub data: Vec<Option<&'a [u8]>>,
}

/// The result of one operation. In a failed multi, the operations before the failing one have the error `Ok`.
pub type PartResult<'a> = Result<Body<'a>, ErrorCode>;

#[doc(hidden)]
impl<'a> Part<'a> {
    /// Returns the opcode.
    #[must_use]
    pub const fn op(&self) -> i32 {
        match self {
            Self::ZooKeeper(request) => request.op(),
            Self::FilteredList { .. } => FILTERED_LIST,
            Self::CheckNotExists { .. } => CHECK_NOT_EXISTS,
            Self::CreateIfNotExists(_) => CREATE_IF_NOT_EXISTS,
            Self::RemoveRecursive { .. } => REMOVE_RECURSIVE,
            Self::CheckStat { .. } => CHECK_STAT,
            Self::TryRemove { .. } => TRY_REMOVE,
            Self::ListWithData { .. } => LIST_WITH_DATA,
            Self::ListRecursive { .. } => LIST_RECURSIVE,
        }
    }

    /// Returns the name of an operation that exists only in the dialect, or an empty string.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::ZooKeeper(_) => "",
            Self::FilteredList { .. } => "filteredList",
            Self::CheckNotExists { .. } => "checkNotExists",
            Self::CreateIfNotExists(_) => "createIfNotExists",
            Self::RemoveRecursive { .. } => "removeRecursive",
            Self::CheckStat { .. } => "checkStat",
            Self::TryRemove { .. } => "tryRemove",
            Self::ListWithData { .. } => "listWithData",
            Self::ListRecursive { .. } => "listRecursive",
        }
    }

    /// Returns the path of an operation that exists only in the dialect.
    #[must_use]
    pub(crate) fn extension_path(&self) -> Option<&str> {
        match self {
            Self::ZooKeeper(_) => None,
            Self::CreateIfNotExists(create) => create.path.as_deref(),
            Self::FilteredList { path, .. }
            | Self::CheckNotExists { path, .. }
            | Self::RemoveRecursive { path, .. }
            | Self::CheckStat { path, .. }
            | Self::TryRemove { path, .. }
            | Self::ListWithData { path, .. }
            | Self::ListRecursive { path, .. } => Some(path),
        }
    }

    /// Returns the request of ZooKeeper that sets the same watch as this operation, if there is one.
    #[must_use]
    pub(crate) fn watch_equivalent(&self) -> Option<Request<'a>> {
        match self {
            Self::ZooKeeper(request) => Some(request.clone()),
            Self::FilteredList { path, watch, .. } | Self::ListWithData { path, watch, .. } => {
                Some(Request::GetChildren2 { path: Some(path.clone()), watch: *watch })
            }
            _ => None,
        }
    }

    /// Returns whether this is one of the opcodes that a server accepts only if it [`announces_writes`].
    #[must_use]
    pub(crate) const fn needs_writes(op: i32) -> bool {
        matches!(op, CHECK_NOT_EXISTS..=TRY_REMOVE)
    }

    /// Returns whether this opcode of the dialect changes the tree.
    pub(crate) const fn is_write(op: i32) -> bool {
        matches!(op, CREATE_IF_NOT_EXISTS | REMOVE_RECURSIVE | TRY_REMOVE)
    }

    /// Returns the path if this operation reads one of the znodes that the server answers from its configuration.
    #[must_use]
    pub fn setting(&self) -> Option<&str> {
        let Self::ZooKeeper(Request::GetData { path, .. } | Request::Exists { path, .. }) = self else { return None };
        path.as_deref().filter(|path| [FEATURE_FLAGS, API_VERSION, MAX_REQUEST_SIZE].contains(path))
    }

    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::ZooKeeper(request) => request.encode_body(out),
            Self::CreateIfNotExists(create) => Request::Create(create.clone()).encode_body(out),
            Self::FilteredList { path, watch, filter } => {
                out.put_string(path);
                out.extend([u8::from(*watch), *filter as u8]);
            }
            Self::ListWithData { path, watch, filter, stats, data } => {
                out.put_string(path);
                out.extend([u8::from(*watch), *filter as u8, u8::from(*stats), u8::from(*data)]);
            }
            Self::CheckNotExists { path, version } | Self::TryRemove { path, version } => {
                out.put_string(path);
                out.put_i32(*version);
            }
            Self::RemoveRecursive { path, limit } | Self::ListRecursive { path, limit } => {
                out.put_string(path);
                out.put_i32(*limit as i32);
            }
            Self::CheckStat { path, version, stat } => {
                out.put_string(path);
                out.put_i32(*version);
                stat.encode(out);
            }
        }
    }

    fn decode(op: i32, r: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(match op {
            FILTERED_LIST => Self::FilteredList { path: text(r)?, watch: r.bool()?, filter: filter(r)? },
            CHECK_NOT_EXISTS => Self::CheckNotExists { path: text(r)?, version: r.i32()? },
            CREATE_IF_NOT_EXISTS => Self::CreateIfNotExists(Create::decode(op::CREATE, r)?),
            REMOVE_RECURSIVE => Self::RemoveRecursive { path: text(r)?, limit: r.i32()? as u32 },
            CHECK_STAT => Self::CheckStat { path: text(r)?, version: r.i32()?, stat: Stat::decode(r)? },
            TRY_REMOVE => Self::TryRemove { path: text(r)?, version: r.i32()? },
            LIST_WITH_DATA => Self::ListWithData {
                path: text(r)?,
                watch: r.bool()?,
                filter: filter(r)?,
                stats: r.bool()?,
                data: r.bool()?,
            },
            LIST_RECURSIVE => Self::ListRecursive { path: text(r)?, limit: r.i32()? as u32 },
            _ => {
                let request = Request::decode(op, r.rest()).map_err(|_| r.error("invalid operation"))?;
                // The decoder does not say how much it has read.
                let mut encoded = Vec::new();
                request.encode_body(&mut encoded);
                r.take(encoded.len())?;
                Self::ZooKeeper(request)
            }
        })
    }

    /// Returns whether the header of a successful result may have this type.
    const fn has_result_type(&self, kind: i32) -> bool {
        match self {
            Self::ZooKeeper(Request::Create(_)) => matches!(kind, op::CREATE | op::CREATE2),
            other => kind == other.op(),
        }
    }
}

#[doc(hidden)]
impl<'a> Call<'a> {
    /// Decodes a request that means something else than in ZooKeeper, or nothing there. Returns `None` for any other
    /// request and for a malformed one. `dialect` says whether the connection speaks the dialect.
    #[must_use]
    pub fn decode(op: i32, body: &'a [u8], dialect: bool) -> Option<Self> {
        let r = &mut Reader::new(body);
        match op {
            op::MULTI => parts(r).ok().filter(|parts| parts.iter().any(|p| is_extension(p.op()))).map(Self::Multi),
            op::MULTI_READ if dialect => parts(r).ok().map(Self::MultiRead),
            op::CHECK if dialect => Part::decode(op, r).ok().map(Self::Alone),
            op::GET_DATA | op::EXISTS if dialect => {
                Part::decode(op, r).ok().filter(|p| p.setting().is_some()).map(Self::Alone)
            }
            _ if is_extension(op) => Part::decode(op, r).ok().map(Self::Alone),
            _ => None,
        }
    }

    /// Returns the opcode.
    #[must_use]
    pub const fn op(&self) -> i32 {
        match self {
            Self::Alone(part) => part.op(),
            Self::Multi(_) => op::MULTI,
            Self::MultiRead(_) => op::MULTI_READ,
        }
    }

    /// Returns the operations in order.
    #[must_use]
    pub fn parts(&self) -> &[Part<'a>] {
        match self {
            Self::Alone(part) => std::slice::from_ref(part),
            Self::Multi(parts) | Self::MultiRead(parts) => parts,
        }
    }

    /// Returns whether the request becomes a transaction. A check that comes alone is a read.
    #[must_use]
    pub const fn is_write(&self) -> bool {
        self.op() == op::MULTI || Part::is_write(self.op())
    }

    /// Returns whether the request has an operation that a server accepts only if it [`announces_writes`].
    #[must_use]
    pub(crate) fn needs_writes(&self) -> bool {
        let is_needed = |part: &Part<'_>| match self {
            Self::Alone(_) => Part::needs_writes(part.op()),
            Self::Multi(_) => is_extension(part.op()),
            Self::MultiRead(_) => false,
        };
        self.parts().iter().any(is_needed)
    }

    /// Returns whether this request makes a connection speak the dialect if it comes first.
    #[must_use]
    pub(crate) fn is_discovery(&self) -> bool {
        let Self::Alone(Part::ZooKeeper(Request::GetData { path, watch: false })) = self else { return false };
        path.as_deref() == Some(FEATURE_FLAGS)
    }

    /// Appends the body of the request.
    pub fn encode_body(&self, out: &mut Vec<u8>) {
        if let Self::Alone(part) = self {
            return part.encode(out);
        }
        for part in self.parts() {
            MultiHeader { op: part.op(), done: false, err: -1 }.encode(out);
            part.encode(out);
        }
        MultiHeader::END.encode(out);
    }

    /// Decodes a reply into one result for each operation. A list of operations that failed as a whole has no results.
    ///
    /// # Errors
    /// Fails unless the bytes are exactly what the dialect prescribes for this request.
    pub(crate) fn decode_reply<'r>(&self, err: ErrorCode, bytes: &'r [u8]) -> Result<Vec<PartResult<'r>>, DecodeError> {
        let r = &mut Reader::new(bytes);
        let results = match self {
            Self::Alone(part) if err == ErrorCode::Ok => vec![Ok(body(part.op(), r)?)],
            Self::Alone(_) => vec![Err(err)],
            _ if err != ErrorCode::Ok => Vec::new(),
            Self::Multi(parts) | Self::MultiRead(parts) => {
                let results = parts.iter().map(|part| result(part, self.is_write(), r)).collect::<Result<_, _>>()?;
                if MultiHeader::decode(r)? != MultiHeader::END {
                    return Err(r.error("the results do not end after the last operation"));
                }
                results
            }
        };
        if r.remaining() > 0 { Err(r.error("bytes follow the reply")) } else { Ok(results) }
    }
}

/// Returns the error of a reply: that of its first failed operation, or else that of its header.
#[must_use]
pub(crate) fn first_error(header: ErrorCode, results: &[PartResult<'_>]) -> ErrorCode {
    let mut errors = results.iter().filter_map(|result| result.as_ref().err().copied());
    errors.find(|err| *err != ErrorCode::Ok).unwrap_or(header)
}

fn text<'a>(r: &mut Reader<'a>) -> Result<JStr<'a>, DecodeError> {
    r.string()?.ok_or(r.error("a string is null"))
}

fn filter(r: &mut Reader<'_>) -> Result<Filter, DecodeError> {
    let number = usize::from(r.take(1)?[0]);
    [Filter::All, Filter::Persistent, Filter::Ephemeral].get(number).copied().ok_or(r.error("unknown filter"))
}

fn vector<'a, T>(
    r: &mut Reader<'a>,
    item: impl Fn(&mut Reader<'a>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let count = usize::try_from(r.i32()?).map_err(|_| r.error("a vector is null"))?;
    (0..count).map(|_| item(r)).collect()
}

fn parts<'a>(r: &mut Reader<'a>) -> Result<Vec<Part<'a>>, DecodeError> {
    let mut parts = Vec::new();
    loop {
        let header = MultiHeader::decode(r)?;
        if header.done {
            return Ok(parts);
        }
        parts.push(Part::decode(header.op, r)?);
    }
}

/// Decodes the result of one operation of a multi or, unless `in_multi` is set, of a multiRead.
fn result<'r>(part: &Part<'_>, in_multi: bool, r: &mut Reader<'r>) -> Result<PartResult<'r>, DecodeError> {
    let MultiHeader { op, done, err } = MultiHeader::decode(r)?;
    match (op, done, err) {
        (_, true, _) => Err(r.error("the results end before the last operation")),
        (-1, ..) if in_multi && r.i32()? == err => Ok(Err(ErrorCode::from_code(err))),
        _ if !part.has_result_type(op) => Err(r.error("the type of a result does not match its operation")),
        (.., 0) => body(op, r).map(Ok),
        _ if in_multi => Err(r.error("a failed operation of a multi does not have the type -1")),
        // Unlike in ZooKeeper, a failed read keeps its type and has no body.
        _ => Ok(Err(ErrorCode::from_code(err))),
    }
}

/// Decodes the body of a successful result of this type.
fn body<'r>(kind: i32, r: &mut Reader<'r>) -> Result<Body<'r>, DecodeError> {
    let response = match kind {
        op::CREATE | CREATE_IF_NOT_EXISTS => Response::Created { path: text(r)?, stat: None },
        op::CREATE2 => Response::Created { path: text(r)?, stat: Some(Stat::decode(r)?) },
        op::EXISTS | op::SET_DATA => Response::Stat(Stat::decode(r)?),
        op::GET_DATA => Response::Data { data: r.buffer()?, stat: Stat::decode(r)? },
        op::GET_CHILDREN | LIST_RECURSIVE => Response::Names { names: vector(r, text)?, stat: None },
        op::GET_CHILDREN2 | FILTERED_LIST | LIST_WITH_DATA => {
            Response::Names { names: vector(r, text)?, stat: Some(Stat::decode(r)?) }
        }
        _ => Response::Empty,
    };
    if kind == LIST_WITH_DATA {
        return Ok(Body { response, stats: vector(r, Stat::decode)?, data: vector(r, Reader::buffer)? });
    }
    Ok(Body { response, stats: Vec::new(), data: Vec::new() })
}

/// The names of a stat's fields in scenario files, in their order on the wire.
pub(crate) const STAT_FIELDS: [&str; 11] = [
    "czxid",
    "mzxid",
    "ctime",
    "mtime",
    "version",
    "cversion",
    "aversion",
    "ephemeral_owner",
    "data_length",
    "num_children",
    "pzxid",
];

/// Returns the values of a stat's fields, in the order of [`STAT_FIELDS`].
pub(crate) fn stat_fields(s: &Stat) -> [i64; 11] {
    let [version, cversion, aversion, length, children] =
        [s.version, s.cversion, s.aversion, s.data_length, s.num_children].map(i64::from);
    [
        s.czxid.0,
        s.mzxid.0,
        s.ctime,
        s.mtime,
        version,
        cversion,
        aversion,
        s.ephemeral_owner,
        length,
        children,
        s.pzxid.0,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// ClickHouse 26.9 sent these bytes.
    #[test]
    fn recursive_remove_is_encoded_as_clickhouse_does() {
        let call = Call::Alone(Part::RemoveRecursive { path: "/c/t/lightweight_updates".into(), limit: 1000 });
        let mut body = Vec::new();
        call.encode_body(&mut body);
        assert_eq!(body, b"\0\0\0\x18/c/t/lightweight_updates\0\0\x03\xe8");
        assert_eq!(Call::decode(503, &body, true), Some(call));
    }

    /// ClickHouse fails on ZooKeeper's form of a failed read.
    #[test]
    fn only_keepers_form_of_a_failed_read_is_accepted() {
        let call = Call::MultiRead(vec![Part::ZooKeeper(Request::Exists { path: Some("/a".into()), watch: false })]);
        let reply = |result: &[u8]| [result, b"\xff\xff\xff\xff\x01\xff\xff\xff\xff"].concat();
        let keeper = reply(b"\0\0\0\x03\0\xff\xff\xff\x9b");
        assert_eq!(call.decode_reply(ErrorCode::Ok, &keeper), Ok(vec![Err(ErrorCode::NoNode)]));
        let zookeeper = reply(b"\xff\xff\xff\xff\0\xff\xff\xff\x9b\xff\xff\xff\x9b");
        assert!(call.decode_reply(ErrorCode::Ok, &zookeeper).is_err());
    }
}
