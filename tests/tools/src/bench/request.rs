//! The requests that the benchmarks send, and the checks on their replies. The wire format comes from `quorate-core`.

use std::io;

use quorate_core::ids::{SessionId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::client::{self as wire, ConnectRequest, Create};
use quorate_core::wire::records::{Acl, op, perm};

/// The session timeout in ms. It is long because one implementation's sessions send no pings while the other is
/// measured.
pub(crate) const SESSION_TIMEOUT_MS: i32 = 600_000;

/// A ZooKeeper client request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Request<'a> {
    /// Creates a persistent znode with an open ACL.
    Create(&'a str, &'a [u8]),
    /// Creates an ephemeral znode with an open ACL.
    CreateEphemeral(&'a str, &'a [u8]),
    /// Creates a persistent sequential znode with an open ACL.
    CreateSequential(&'a str, &'a [u8]),
    /// Deletes a znode, whatever its version.
    Delete(&'a str),
    /// Calls `getData` without a watch.
    Get(&'a str),
    /// Calls `getData` and sets a one-shot watch.
    GetWatched(&'a str),
    /// Calls `getChildren` without a watch.
    Children(&'a str),
    /// Calls `setData` without a version check.
    Set(&'a str, &'a [u8]),
    /// Calls `multi` with one `setData` of the same value per path.
    MultiSet(&'a [String], &'a [u8]),
    /// Calls `addWatch` to set a persistent watch, which is recursive if the flag is set.
    AddWatch(&'a str, bool),
    /// Calls `setWatches2` with one-shot data watches (first list) and persistent watches (second list). It claims the
    /// highest zxid, so no watch fires immediately.
    SetWatches(&'a [String], &'a [String]),
    /// Closes the session.
    CloseSession,
}

impl<'a> Request<'a> {
    /// Appends the request to `out` as a length-prefixed frame.
    pub(crate) fn encode(&self, xid: i32, out: &mut Vec<u8>) {
        self.to_wire().encode(xid, out);
    }

    fn to_wire(self) -> wire::Request<'a> {
        let list = |paths: &'a [String]| paths.iter().map(|path| path.as_str().into()).collect();
        match self {
            Self::Create(path, value) => create(path, value, 0),
            Self::CreateEphemeral(path, value) => create(path, value, 1),
            Self::CreateSequential(path, value) => create(path, value, 2),
            Self::Delete(path) => wire::Request::Delete { path: Some(path.into()), version: -1 },
            Self::Get(path) => wire::Request::GetData { path: Some(path.into()), watch: false },
            Self::GetWatched(path) => wire::Request::GetData { path: Some(path.into()), watch: true },
            Self::Children(path) => wire::Request::GetChildren { path: Some(path.into()), watch: false },
            Self::Set(path, value) => set(path, value),
            Self::MultiSet(paths, value) => wire::Request::Multi(paths.iter().map(|path| set(path, value)).collect()),
            Self::AddWatch(path, recursive) => {
                wire::Request::AddWatch { path: Some(path.into()), mode: i32::from(recursive) }
            }
            Self::SetWatches(data, persistent) => wire::Request::SetWatches2 {
                seen: i64::MAX,
                data: list(data),
                exist: Vec::new(),
                child: Vec::new(),
                persistent: list(persistent),
                recursive: Vec::new(),
            },
            Self::CloseSession => wire::Request::CloseSession,
        }
    }
}

fn create<'a>(path: &'a str, value: &'a [u8], flags: i32) -> wire::Request<'a> {
    let acl = Some(vec![Acl::world(perm::ALL)]);
    wire::Request::Create(Create { op: op::CREATE, path: Some(path.into()), data: Some(value), acl, flags, ttl: -1 })
}

fn set<'a>(path: &'a str, value: &'a [u8]) -> wire::Request<'a> {
    wire::Request::SetData { path: Some(path.into()), data: Some(value), version: -1 }
}

/// Appends a connect request for a new session, which is the first frame of a connection.
pub(crate) fn connect_request(out: &mut Vec<u8>) {
    let request = ConnectRequest {
        protocol: 0,
        last_zxid_seen: Zxid::ZERO,
        timeout: SESSION_TIMEOUT_MS,
        session: SessionId(0),
        password: Some(&[0; 16]),
        read_only: Some(false),
    };
    request.encode(out);
}

/// Fails unless `body` is a response to [`connect_request`] that grants a session.
pub(crate) fn expect_session(body: &[u8]) -> io::Result<()> {
    let timeout = body.get(4..8).map_or(0, |b| i32::from_be_bytes([b[0], b[1], b[2], b[3]]));
    if timeout > 0 { Ok(()) } else { Err(io::Error::other("the server refused a new session")) }
}

/// The fields of a reply header that the benchmark checks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ReplyHeader {
    /// The xid of the request that the reply belongs to.
    pub xid: i32,
    /// The error code, or 0 for success.
    pub err: i32,
}

impl ReplyHeader {
    /// The xid that marks a frame as a watch event instead of a reply.
    pub(crate) const EVENT: i32 = -1;

    /// Parses the header from a frame that has no length prefix.
    pub(crate) fn of(body: &[u8]) -> io::Result<Self> {
        let header = wire::ReplyHeader::decode(&mut Reader::new(body))
            .map_err(|_| io::Error::other("the server's reply is too short to contain a header"))?;
        Ok(Self { xid: header.xid, err: header.err.code() })
    }

    /// Fails unless this header is a successful reply to `xid`.
    pub(crate) fn expect(self, xid: i32) -> io::Result<()> {
        if self == (Self { xid, err: 0 }) {
            return Ok(());
        }
        Err(io::Error::other(format!("expected a successful reply to request {xid}, got {self:?}")))
    }
}
