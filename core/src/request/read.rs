//! Serves read requests from the local tree of the server that the client is connected to (docs/protocol/client.md 4.1,
//! 5.5, 7).

mod estimate;
mod keeper;
mod long_list;
mod parts;
pub(crate) mod set_watches;
mod staged;
mod virtual_znodes;

use alloc::vec::Vec;
use core::cell::Cell;

use crate::config::{Auth, JoinOptions};
use crate::error::ErrorCode;
use crate::ids::{LinkId, SessionId, Zxid};
use crate::jute::{JStr, Put, frame};
use crate::mutant::{Mutants, plant};
use crate::request::lists::ChildListCache;
use crate::tree::{CONFIG_NODE, DataTree, NodeRef, acl};
use crate::watch::{WatchManager, WatchMode, WatcherType};
use crate::wire::client::{EventKind, MultiHeader, ReplyHeader, Request, Undecodable, encode_event};
use crate::wire::opcode::{Opcode, ReadOp};
use crate::wire::records::{Acl, Id, Stat, op, perm};
pub(crate) use long_list::LongList;
pub(crate) use parts::{Parts, paths};
pub(crate) use staged::{Dialect as ReadDialect, StagedRead};

/// The context of one read: the server state that it can access and the client that sent it.
pub struct ReadContext<'a> {
    /// The data tree to read from.
    pub tree: &'a DataTree,
    /// The last zxid applied to the tree, which is sent in the reply.
    pub zxid: Zxid,
    /// The cache of the most recently requested large child list.
    pub lists: &'a mut ChildListCache,
    /// The watch manager in which the read may register a watch.
    pub watches: &'a mut WatchManager,
    /// The requesting connection, which owns any watch that the read sets.
    pub link: LinkId,
    /// The session of the requesting connection.
    pub session: SessionId,
    /// The client's authenticated identities.
    pub ids: &'a [Id<'static>],
    /// The authentication settings used for ACL checks.
    pub auth: &'a Auth,
    /// The options of a server with `--join`, which decide what clients are told about the members.
    pub join: Option<&'a JoinOptions>,
    /// The planted bugs that are enabled.
    pub mutants: Mutants,
    /// The maximum size of the results of a multiRead or getEphemerals, in bytes. A small request can name a large
    /// znode many times, so without a limit one request could exhaust memory.
    pub max_results: usize,
    /// Accumulates the work that the size of the reply does not show, in the units of
    /// [`Fairness::turn_work`](crate::config::Fairness::turn_work).
    pub work: Cell<usize>,
}

/// The work of comparing one ACL entry with one identity.
const ACL_WORK: usize = 32;
/// A longer ACL has an index, and costs no more to check than this many entries.
const INDEXED_ACL_ENTRIES: usize = 8;
/// The work of visiting one znode in a search.
const VISIT_WORK: usize = 64;
/// The maximum size of one list in a reply, in bytes. A frame's length must fit in an `i32`.
const MAX_LIST_BYTES: usize = i32::MAX as usize - 1024;

/// The error code of a failed read. The reply then has no body, except for the partial results of a multiRead.
type ReadError = ErrorCode;

/// Returns whether this opcode is a read.
#[must_use]
pub const fn is_read(op: i32) -> bool {
    matches!(Opcode::of(op), Some(Opcode::Read(_)))
}

impl<'a> ReadContext<'a> {
    /// Executes a read and appends the reply frame, preceded by any events that setWatches triggers. Returns the
    /// reply's error code and the number of frames appended.
    pub fn answer(&mut self, xid: i32, op: i32, body: &[u8], out: &mut Vec<u8>) -> (ErrorCode, u64) {
        self.reply(xid, Request::decode(op, body), out)
    }

    /// Like [`ReadContext::answer`], but takes the result of decoding the request.
    pub fn reply(
        &mut self,
        xid: i32,
        request: Result<Request<'_>, Undecodable>,
        out: &mut Vec<u8>,
    ) -> (ErrorCode, u64) {
        let zxid = self.zxid;
        let mut frames = 1;
        if let Ok(Request::SetWatches { .. } | Request::SetWatches2 { .. }) = &request {
            frames += self.restore_watches(request.as_ref().expect("just matched"), out);
        }
        let start = out.len();
        let mut err = ErrorCode::Ok;
        frame(out, |out| {
            let head = out.len();
            ReplyHeader { xid, zxid, err }.encode(out);
            let body_start = out.len();
            err = match request {
                Ok(Request::MultiRead(parts)) => self.multi(&parts, out),
                Ok(request) => {
                    let result = self.single(&request, MAX_LIST_BYTES, out);
                    if result.is_err() {
                        // An error reply has no body (docs/protocol/client.md 1.4).
                        out.truncate(body_start);
                    }
                    result.err().unwrap_or_default()
                }
                Err(_) => ErrorCode::MarshallingError,
            };
            out[head + 12..head + 16].copy_from_slice(&err.code().to_be_bytes());
        });
        debug_assert!(out.len() >= start + 4 + ReplyHeader::LEN);
        (err, frames)
    }

    /// Appends the result of one read, in which a list of children may take `max_list` bytes.
    fn single(&mut self, request: &Request<'_>, max_list: usize, out: &mut Vec<u8>) -> Result<(), ReadError> {
        match request {
            Request::Exists { path, watch } => {
                let path = non_null_path(path)?;
                if path.contains('\0') {
                    return Err(ErrorCode::BadArguments);
                }
                let node = self.tree.node(path);
                if let Some(node) = &node {
                    self.require(node, perm::READ)?;
                }
                if *watch {
                    self.watches.add(path, self.link, WatchMode::Data);
                }
                node.ok_or(ErrorCode::NoNode)?.stat().encode(out);
            }
            Request::GetData { path, watch } => {
                let path = non_null_path(path)?;
                self.data(path, out)?;
                if *watch {
                    self.watches.add(path, self.link, WatchMode::Data);
                }
            }
            Request::GetChildren { path, watch } | Request::GetChildren2 { path, watch } => {
                let path = non_null_path(path)?;
                let node = self.children(path, max_list, out)?;
                if matches!(request, Request::GetChildren2 { .. }) {
                    node.stat().encode(out);
                }
                if *watch {
                    self.watches.add(path, self.link, WatchMode::Child);
                }
            }
            Request::GetAcl { path } => self.acl(non_null_path(path)?, out)?,
            Request::GetAllChildrenNumber { path } => {
                let path = non_null_path(path)?;
                let node = self.tree.node(path).ok_or(ErrorCode::NoNode)?;
                self.require(&node, perm::READ)?;
                out.put_i32(i32::try_from(self.tree.all_children_number(path)).unwrap_or(i32::MAX));
            }
            Request::GetEphemerals { prefix } => self.ephemerals(prefix.as_deref(), out)?,
            Request::WhoAmI => {
                out.put_len(self.ids.len());
                for id in self.ids {
                    let user = match id.scheme() {
                        "digest" => id.id().split(':').next().unwrap_or_default(),
                        "super" => "",
                        // A user name is reported only for a scheme whose authentication provider is enabled.
                        scheme @ ("sasl" | "x509") if !self.auth.proves(scheme) => "",
                        _ => id.id(),
                    };
                    out.put_string(id.scheme());
                    out.put_string(user);
                }
            }
            Request::AddWatch { path, mode } => {
                let mode = match mode {
                    0 => WatchMode::Persistent,
                    1 => WatchMode::Recursive,
                    _ => return Err(ErrorCode::MarshallingError),
                };
                self.watches.add(non_null_path(path)?, self.link, mode);
                out.put_i32(0);
            }
            Request::CheckWatches { path, kind } => {
                let (path, kind) = (non_null_path(path)?, watcher_type(*kind)?);
                if !self.watches.contains(path, self.link, kind) {
                    return Err(ErrorCode::NoWatcher);
                }
            }
            Request::RemoveWatches { path, kind } => {
                let (path, kind) = (non_null_path(path)?, watcher_type(*kind)?);
                if !self.watches.remove(path, self.link, kind) {
                    return Err(ErrorCode::NoWatcher);
                }
            }
            Request::SetWatches { .. } | Request::SetWatches2 { .. } => {}
            Request::Create(_)
            | Request::Delete { .. }
            | Request::DeleteContainer { .. }
            | Request::SetData { .. }
            | Request::SetAcl { .. }
            | Request::Sync { .. }
            | Request::Ping
            | Request::Check { .. }
            | Request::Multi(_)
            | Request::MultiRead(_)
            | Request::Reconfig { .. }
            | Request::Auth { .. }
            | Request::Sasl { .. }
            | Request::CreateSession { .. }
            | Request::CloseSession => unreachable!("opcode {} is not a single read operation", request.op()),
        }
        Ok(())
    }

    /// Executes a getData except for its reply, if it succeeds and only a transaction on its path can change it.
    #[inline]
    pub(crate) fn stored_value<'b>(&mut self, code: i32, body: &'b [u8]) -> Option<(JStr<'b>, NodeRef<'a>)> {
        let request = (code == op::GET_DATA).then(|| Request::decode_as(Opcode::Read(ReadOp::GetData), body))?;
        let Ok(Request::GetData { path: Some(path), watch }) = request else { return None };
        // No transaction names these paths when their values change. The empty one is another name of the root.
        let is_unnamed = path.is_empty() || *path == *CONFIG_NODE || path.starts_with("/zookeeper/quota/");
        if is_unnamed || keeper::is_announcement(&path) {
            return None;
        }
        let node = self.tree.node(&path).filter(|node| self.allowed(node, perm::READ))?;
        if watch {
            self.watches.add(&path, self.link, WatchMode::Data);
        }
        Some((path, node))
    }

    fn data(&self, path: &str, out: &mut Vec<u8>) -> Result<(), ReadError> {
        let node = self.tree.node(path).ok_or(ErrorCode::NoNode)?;
        self.require(&node, perm::READ)?;
        let published = self.join.filter(|_| path == CONFIG_NODE).and_then(|join| join.published(node.data()?));
        let data = published.as_deref().or_else(|| node.data());
        out.put_buffer(data);
        Stat { data_length: data.unwrap_or_default().len() as i32, ..node.stat() }.encode(out);
        Ok(())
    }

    fn children(&mut self, path: &str, max: usize, out: &mut Vec<u8>) -> Result<NodeRef<'a>, ReadError> {
        let tree: &'a DataTree = self.tree;
        let node = tree.node(path).ok_or(ErrorCode::NoNode)?;
        self.require(&node, perm::READ)?;
        if node.most_list_bytes() > max && node.list_bytes() > max {
            self.charge(node.num_children() as usize * VISIT_WORK);
            return Err(ErrorCode::MarshallingError);
        }
        self.lists.append(path, &node, out);
        Ok(node)
    }

    fn acl(&self, path: &str, out: &mut Vec<u8>) -> Result<(), ReadError> {
        let node = self.tree.node(path).ok_or(ErrorCode::NoNode)?;
        self.require(&node, perm::READ | perm::ADMIN)?;
        let is_admin = self.allowed(&node, perm::ADMIN);
        plant!(self.mutants, GetAclShowsSecrets => let is_admin = true);
        if is_admin {
            Acl::encode_list(node.acl(), out);
        } else {
            Acl::encode_list(&acl::masked(node.acl()), out);
        }
        node.stat().encode(out);
        Ok(())
    }

    fn ephemerals(&self, prefix: Option<&str>, out: &mut Vec<u8>) -> Result<(), ReadError> {
        let prefix = match prefix.map(str::trim) {
            None | Some("" | "/") => "",
            Some(_) => prefix.expect("just matched"),
        };
        let at = out.len();
        out.put_len(0);
        self.charge(self.tree.ephemeral_count_of(self.session) * VISIT_WORK);
        let n = put_names(self.tree.ephemerals_with_prefix(self.session, prefix), self.max_results, out);
        let n = n.inspect_err(|_| self.charge(self.max_results))?;
        out[at..at + 4].copy_from_slice(&i32::to_be_bytes(n));
        Ok(())
    }

    /// Executes a multiRead. A failed operation does not stop the others. An unsupported operation does, and the
    /// results so far stay in the reply (docs/protocol/client.md 1.4, 6).
    fn multi(&mut self, parts: &[Request<'_>], out: &mut Vec<u8>) -> ErrorCode {
        let reads = parts.iter().filter(|p| is_read(p.op())).count();
        if reads != 0 && reads != parts.len() {
            // ZooKeeper cannot decode a multi that mixes reads and writes.
            return ErrorCode::MarshallingError;
        }
        let mut err = ErrorCode::Ok;
        let first = out.len();
        for part in parts {
            if out.len() - first > self.max_results {
                out.truncate(first);
                return ErrorCode::MarshallingError;
            }
            if let Err(code) = self.part(part, out) {
                err = code;
                break;
            }
        }
        MultiHeader::END.encode(out);
        err
    }

    /// Appends the result of one operation of a multiRead. If the operation ends the multiRead, appends nothing and
    /// returns the error.
    fn part(&mut self, part: &Request<'_>, out: &mut Vec<u8>) -> Result<(), ReadError> {
        let start = out.len();
        MultiHeader { op: part.op(), done: false, err: 0 }.encode(out);
        let result = match part {
            Request::GetData { path, .. } => non_null_path(path).and_then(|path| self.data(path, out)),
            Request::GetChildren { path, .. } => {
                non_null_path(path).and_then(|path| self.children(path, self.max_results, out).map(|_| ()))
            }
            _ => Err(ErrorCode::MarshallingError),
        };
        if let Err(code) = result {
            out.truncate(start);
            if code == ErrorCode::MarshallingError {
                return result;
            }
            MultiHeader { op: Opcode::Error.code(), done: false, err: code.code() }.encode(out);
            out.put_i32(code.code());
        }
        Ok(())
    }

    /// Handles setWatches and setWatches2 (docs/protocol/client.md 7.4). Sends the events that the client missed,
    /// and registers the remaining watches again. Returns the number of events sent.
    fn restore_watches(&mut self, request: &Request<'_>, out: &mut Vec<u8>) -> u64 {
        let (Request::SetWatches { seen, data, exist, child } | Request::SetWatches2 { seen, data, exist, child, .. }) =
            request
        else {
            return 0;
        };
        plant!(self.mutants, WatchesSetWithoutCatchUp => let seen = &i64::MAX);
        let mut sent = 0;
        let lists = [(data, EventKind::DataChanged), (exist, EventKind::Created), (child, EventKind::ChildrenChanged)];
        for (path, kind) in lists.into_iter().flat_map(|(list, kind)| list.iter().map(move |path| (path, kind))) {
            let node = self.tree.node(path);
            let missed = match (&node, kind) {
                (None, EventKind::Created) => None,
                (None, _) => Some(EventKind::Deleted),
                (Some(_), EventKind::Created) => Some(kind),
                (Some(node), EventKind::DataChanged) => (node.stat().mzxid.0 > *seen).then_some(kind),
                (Some(node), _) => (node.stat().pzxid.0 > *seen).then_some(kind),
            };
            match missed {
                // As with any other event, a watch that the client may not see is used up. A deleted znode has no ACL.
                Some(_) if node.is_some_and(|node| !self.allowed(&node, perm::READ)) => {}
                Some(missed) => {
                    encode_event(missed, path, Zxid::NONE, out);
                    sent += 1;
                }
                None if kind == EventKind::ChildrenChanged => self.watches.add(path, self.link, WatchMode::Child),
                None => self.watches.add(path, self.link, WatchMode::Data),
            }
        }
        if let Request::SetWatches2 { persistent, recursive, .. } = request {
            persistent.iter().for_each(|path| self.watches.add(path, self.link, WatchMode::Persistent));
            recursive.iter().for_each(|path| self.watches.add(path, self.link, WatchMode::Recursive));
        }
        sent
    }

    fn charge(&self, work: usize) {
        self.work.set(self.work.get() + work);
    }

    fn allowed(&self, node: &NodeRef<'_>, wanted: i32) -> bool {
        self.charge(acl_work(node, self.ids));
        node.permits(wanted, self.ids, self.auth)
    }

    fn require(&self, node: &NodeRef<'_>, wanted: i32) -> Result<(), ReadError> {
        if self.allowed(node, wanted) { Ok(()) } else { Err(ErrorCode::NoAuth) }
    }
}

/// Returns the work of checking a znode's ACL against these identities.
fn acl_work(node: &NodeRef<'_>, ids: &[Id<'_>]) -> usize {
    node.acl().len().min(INDEXED_ACL_ENTRIES) * ids.len() * ACL_WORK
}

/// Appends the encoded names, which may take `max` bytes, and returns how many there were.
fn put_names(names: impl Iterator<Item = impl AsRef<str>>, max: usize, out: &mut Vec<u8>) -> Result<i32, ReadError> {
    let (start, mut n) = (out.len(), 0);
    for name in names {
        out.put_string(name.as_ref());
        n += 1;
        if out.len() - start > max {
            return Err(ErrorCode::MarshallingError);
        }
    }
    Ok(n)
}

/// Returns the path, or MarshallingError (-5) for a null path, as ZooKeeper does (docs/protocol/client.md 4).
fn non_null_path<'a>(path: &'a Option<JStr<'_>>) -> Result<&'a str, ReadError> {
    path.as_deref().ok_or(ErrorCode::MarshallingError)
}

fn watcher_type(code: i32) -> Result<WatcherType, ReadError> {
    WatcherType::from_code(code).ok_or(ErrorCode::MarshallingError)
}
