//! Serves the reads of a connection that speaks Keeper's dialect (docs/protocol/keeper.md).

use alloc::collections::VecDeque;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use alloc::{format, vec};

use super::{ReadContext, ReadError, VISIT_WORK, non_null_path};
use crate::error::ErrorCode;
use crate::jute::{Put, frame};
use crate::tree::NodeRef;
use crate::watch::WatchMode;
use crate::wire::client::keeper::{self, Condition, Details, Filter, Flags, Operation};
use crate::wire::client::{MultiHeader, ReplyHeader, Request};
use crate::wire::records::{Stat, op, perm};

/// One request may visit every znode once, and this many more. A list that filters out what it visits has a short
/// result, so the limit on bytes alone would let a multiRead cost its length times the size of the tree.
const EXTRA_VISITS: usize = 1 << 20;
/// ClickHouse accepts no smaller limit on the size of a request, except 0 for none.
const MIN_ANNOUNCED_REQUEST_BYTES: usize = 1024;

/// The state of one read in the dialect.
struct KeeperRead<'c, 'a> {
    ctx: &'c mut ReadContext<'a>,
    flags: Flags,
    /// The value of `jute.maxbuffer`.
    frame_max: usize,
    /// The number of znodes that lists have visited.
    visited: usize,
}

impl ReadContext<'_> {
    /// Executes a read of Keeper's dialect and appends the reply frame. Returns the reply's error code and the number
    /// of znodes that its lists have visited.
    pub(crate) fn answer_keeper(
        &mut self,
        (xid, code): (i32, i32),
        body: &[u8],
        (flags, frame_max): (Flags, usize),
        out: &mut Vec<u8>,
    ) -> (ErrorCode, usize) {
        let (zxid, mut err) = (self.zxid, ErrorCode::Ok);
        let mut read = KeeperRead { ctx: self, flags, frame_max, visited: 0 };
        frame(out, |out| {
            let start = out.len();
            ReplyHeader { xid, zxid, err }.encode(out);
            if let Err(code) = read.request(code, body, out) {
                err = code;
                out.truncate(start);
                ReplyHeader { xid, zxid, err }.encode(out);
            }
        });
        (err, read.visited)
    }

    /// Appends the result of one operation of a multiRead, or returns the error with which the whole request fails.
    /// `visited` counts the znodes that the lists of the request have visited.
    pub(super) fn keeper_part(
        &mut self,
        part: &Operation<'_>,
        (flags, frame_max): (Flags, usize),
        visited: &mut usize,
        out: &mut Vec<u8>,
    ) -> Result<(), ReadError> {
        let mut read = KeeperRead { ctx: self, flags, frame_max, visited: *visited };
        let result = read.part(part, out);
        *visited = read.visited;
        result
    }
}

impl<'a> KeeperRead<'_, 'a> {
    fn request(&mut self, code: i32, body: &[u8], out: &mut Vec<u8>) -> Result<(), ReadError> {
        if code == op::MULTI_READ {
            return self.multi(&Operation::decode_parts(body).or(Err(ErrorCode::MarshallingError))?, out);
        }
        match Operation::decode(code, body).or(Err(ErrorCode::MarshallingError))? {
            Operation::Check { path, condition } => self.check(&path, &condition),
            Operation::Standard(Request::Check { path, version }) => {
                self.check(non_null_path(&path)?, &Condition::Matches(version, None))
            }
            other => self.operation(&other, out),
        }
    }

    /// Executes a multiRead. Unlike ZooKeeper's, a failed part keeps its opcode and has no body, and parts set watches.
    fn multi(&mut self, parts: &[Operation<'_>], out: &mut Vec<u8>) -> Result<(), ReadError> {
        let first = out.len();
        for part in parts {
            self.part(part, out)?;
            if out.len() - first > self.ctx.max_results {
                return Err(ErrorCode::MarshallingError);
            }
        }
        MultiHeader::END.encode(out);
        Ok(())
    }

    fn part(&mut self, part: &Operation<'_>, out: &mut Vec<u8>) -> Result<(), ReadError> {
        let start = out.len();
        MultiHeader { op: part.op(), done: false, err: 0 }.encode(out);
        if let Err(code) = self.operation(part, out) {
            out.truncate(start);
            if code == ErrorCode::MarshallingError {
                return Err(code);
            }
            MultiHeader { op: part.op(), done: false, err: code.code() }.encode(out);
        }
        Ok(())
    }

    /// Executes an operation that may come alone or in a multiRead.
    fn operation(&mut self, operation: &Operation<'_>, out: &mut Vec<u8>) -> Result<(), ReadError> {
        match operation {
            Operation::Standard(request @ (Request::GetData { path, .. } | Request::Exists { path, .. })) => {
                let Some(value) = self.announcement(non_null_path(path)?) else {
                    return self.ctx.single(request, self.ctx.max_results, out);
                };
                if matches!(request, Request::GetData { .. }) {
                    out.put_buffer(Some(&value));
                }
                Stat { data_length: value.len() as i32, ..Stat::default() }.encode(out);
                Ok(())
            }
            Operation::Standard(request @ (Request::GetChildren { .. } | Request::GetChildren2 { .. })) => {
                self.ctx.single(request, self.ctx.max_results, out)
            }
            Operation::List { path, watch, filter, details } => {
                self.list(path, *filter, *details, out)?;
                if *watch {
                    self.ctx.watches.add(path, self.ctx.link, WatchMode::Child);
                }
                Ok(())
            }
            Operation::ListRecursive { path, limit } => self.list_recursive(path, *limit as usize, out),
            Operation::Standard(_)
            | Operation::Check { .. }
            | Operation::CreateIfNotExists(_)
            | Operation::TryRemove { .. }
            | Operation::RemoveRecursive { .. } => Err(ErrorCode::MarshallingError),
        }
    }

    /// Returns the value of a znode through which the server describes itself. It hides a stored znode of that name,
    /// which may have been copied from a Keeper with other features.
    fn announcement(&self, path: &str) -> Option<Vec<u8>> {
        match path {
            keeper::FEATURE_FLAGS_PATH => Some(self.flags.bytes().into()),
            keeper::API_VERSION_PATH => Some(keeper::API_VERSION.into()),
            keeper::MAX_REQUEST_SIZE_PATH if self.flags.max_request < MIN_ANNOUNCED_REQUEST_BYTES => Some(vec![b'0']),
            keeper::MAX_REQUEST_SIZE_PATH => Some(self.flags.max_request.to_string().into_bytes()),
            _ => None,
        }
    }

    fn check(&self, path: &str, condition: &Condition) -> Result<(), ReadError> {
        let node = self.ctx.tree.node(path);
        if let Some(node) = &node {
            self.ctx.require(node, perm::READ)?;
        }
        condition.check(node.map(|node| node.stat()).as_ref())
    }

    fn list(
        &mut self,
        path: &str,
        filter: Filter,
        details: Option<Details>,
        out: &mut Vec<u8>,
    ) -> Result<(), ReadError> {
        let wanted = details.unwrap_or(Details { stats: false, data: false });
        let (mut listed, max) = (Vec::new(), self.ctx.max_results);
        let end = out.len().saturating_add(max);
        let parent = if filter == Filter::All && !wanted.stats && !wanted.data {
            self.ctx.children(path, max, out)?
        } else {
            let parent = self.readable(path)?;
            for child in children(parent) {
                self.visit()?;
                // The filter reveals something about every child, also about those that it leaves out.
                self.ctx.require(&child, perm::READ)?;
                if filter == Filter::All || self.ctx.tree.is_ephemeral(&child) == (filter == Filter::Ephemeral) {
                    listed.push(child);
                }
            }
            put_list(&listed, end, out, |child, out| out.put_string(child.name()))?;
            parent
        };
        parent.stat().encode(out);
        if details.is_some() {
            put_list(if wanted.stats { &listed } else { &[] }, end, out, |child, out| child.stat().encode(out))?;
            // ClickHouse has no null data.
            let put_data = |child: &NodeRef<'_>, out: &mut Vec<u8>| out.put_buffer(child.data().or(Some(&[])));
            put_list(if wanted.data { &listed } else { &[] }, end, out, put_data)?;
        }
        Ok(())
    }

    /// Appends the paths of the readable descendants, breadth first. The list ends silently at `limit`, which the
    /// client can see. A list that would not fit in a frame fails, because the client would take it for complete.
    fn list_recursive(&mut self, path: &str, limit: usize, out: &mut Vec<u8>) -> Result<(), ReadError> {
        let top = self.readable(path)?;
        let start = out.len();
        out.put_len(0);
        let mut count = 0;
        let mut parents = VecDeque::from([(String::from(path.trim_end_matches('/')), top)]);
        'search: while let Some((prefix, parent)) = parents.pop_front() {
            for child in children(parent) {
                if count == limit {
                    break 'search;
                }
                self.visit()?;
                if !self.ctx.allowed(&child, perm::READ) {
                    continue;
                }
                let path = format!("{prefix}/{}", child.name());
                out.put_string(&path);
                count += 1;
                if ReplyHeader::LEN + out.len() - start > self.frame_max {
                    return Err(ErrorCode::MarshallingError);
                }
                if child.num_children() > 0 {
                    parents.push_back((path, child));
                }
            }
        }
        out[start..start + 4].copy_from_slice(&(count as i32).to_be_bytes());
        Ok(())
    }

    fn readable(&self, path: &str) -> Result<NodeRef<'a>, ReadError> {
        let node = self.ctx.tree.node(path).ok_or(ErrorCode::NoNode)?;
        self.ctx.require(&node, perm::READ)?;
        Ok(node)
    }

    fn visit(&mut self) -> Result<(), ReadError> {
        self.visited += 1;
        self.ctx.charge(VISIT_WORK);
        if self.visited > self.ctx.tree.node_count() + EXTRA_VISITS { Err(ErrorCode::MarshallingError) } else { Ok(()) }
    }
}

fn children(parent: NodeRef<'_>) -> impl Iterator<Item = NodeRef<'_>> {
    core::iter::successors(parent.first_child(), NodeRef::younger)
}

/// Appends a vector with one item for each znode. Fails once `out` is longer than `end`.
fn put_list(
    nodes: &[NodeRef<'_>],
    end: usize,
    out: &mut Vec<u8>,
    put: impl Fn(&NodeRef<'_>, &mut Vec<u8>),
) -> Result<(), ReadError> {
    out.put_len(nodes.len());
    for node in nodes {
        put(node, out);
        if out.len() > end {
            return Err(ErrorCode::MarshallingError);
        }
    }
    Ok(())
}

/// Returns whether the server answers a read of this path in Keeper's dialect itself.
pub(super) fn is_announcement(path: &str) -> bool {
    matches!(path, keeper::FEATURE_FLAGS_PATH | keeper::API_VERSION_PATH | keeper::MAX_REQUEST_SIZE_PATH)
}
