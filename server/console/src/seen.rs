//! Ties a write to the znode that the user saw. A version is not enough, because a recreated znode starts at 0 again.

use quorate_core::error::ErrorCode;
use quorate_core::ids::Zxid;
use quorate_core::tree::NodeRef;
use quorate_core::wire::client::Request as Operation;
use quorate_core::wire::client::virtual_znodes::mzxid_path;
use quorate_core::wire::records::{Stat, perm};

use crate::Shared;
use crate::caller::Caller;
use crate::request::{Request, RequestExt as _};
use crate::response::{ApiError, ApiResult};
use crate::tree::TreeView;

/// An operation of a multi, after the path that its error names.
pub(super) type Part<'a> = (&'a str, Operation<'a>);

/// A znode as a request names it. Without `czxid`, any znode at the path is meant.
#[derive(Clone)]
pub(super) struct Seen {
    path: String,
    czxid: Option<Zxid>,
    aversion: Option<i32>,
}

impl Seen {
    pub(super) fn of(request: &Request, path: &str) -> ApiResult<Self> {
        let (czxid, aversion) = (request.number("czxid")?.map(Zxid), request.number("aversion")?);
        Ok(Self { path: path.to_owned(), czxid, aversion })
    }

    /// Returns the znode, unless another client has replaced it or its ACL.
    pub(super) fn node<'a>(&self, view: &TreeView<'a>) -> ApiResult<NodeRef<'a>> {
        let (path, node) = (&self.path, view.node(&self.path)?);
        let Some(czxid) = self.czxid else { return Ok(node) };
        view.require(&node, perm::READ | perm::ADMIN, path)?;
        if node.stat().czxid != czxid {
            return Err(ApiError::new(409, format!("another client has deleted {path} and created it again")));
        }
        if self.aversion.is_some_and(|aversion| aversion != node.stat().aversion) {
            return Err(ApiError::new(409, format!("another client has changed the ACL of {path}")));
        }
        Ok(node)
    }

    /// Compares the znode once this server has caught up with the leader, and returns its mzxid. Returns `None` if
    /// there is nothing to compare.
    pub(super) fn confirm(&self, shared: &Shared, caller: &Caller) -> ApiResult<Option<Zxid>> {
        if self.czxid.is_none() {
            return Ok(None);
        }
        shared.with_session(caller, &self.path, |client| client.sync(&self.path))?;
        let seen = self.clone();
        shared.view(caller, move |view| Ok(Some(seen.node(view)?.stat().mzxid)))
    }

    /// Sends a multi in which the leader first checks that the znode is unchanged, and returns its result.
    ///
    /// Returns `None` if the caller must write without that check: it does not fit into the request, or the leader is a
    /// ZooKeeper server. The znode has then just been compared.
    pub(super) fn write_if_unchanged(
        &self,
        shared: &Shared,
        caller: &Caller,
        parts: &[Part<'_>],
    ) -> ApiResult<Option<Option<Stat>>> {
        let Some(mzxid) = self.confirm(shared, caller)? else { return Ok(None) };
        let check = Operation::Check { path: Some(mzxid_path(&self.path, mzxid).into()), version: -1 };
        let checked = [&[(&*self.path, check)], parts].concat();
        if !shared.fits(&checked) {
            return Ok(None);
        }
        match shared.send_multi(caller, &checked)? {
            Ok(stat) => Ok(Some(stat)),
            // ZooKeeper does not know the check's path. If the znode is missing instead, the comparison fails.
            Err((0, ErrorCode::NoNode)) => self.confirm(shared, caller).map(|_| None),
            Err(failed) => Err(refusal(&checked, failed)),
        }
    }
}

fn operations<'a>(parts: &[Part<'a>]) -> Vec<Operation<'a>> {
    parts.iter().map(|(_, operation)| operation.clone()).collect()
}

fn refusal(parts: &[Part<'_>], (at, code): (usize, ErrorCode)) -> ApiError {
    let mut why = ApiError::from_code(code, parts.get(at).map_or("/", |(path, _)| path));
    why.error.push_str(": nothing was changed");
    why
}

impl Shared {
    /// Returns whether a multi is within `jute.maxbuffer`.
    pub(super) fn fits(&self, parts: &[Part<'_>]) -> bool {
        let mut frame = Vec::new();
        Operation::Multi(operations(parts)).encode(0, &mut frame);
        frame.len() - size_of::<u32>() <= self.config.peer.limits.frame_max
    }

    fn send_multi(&self, caller: &Caller, parts: &[Part<'_>]) -> ApiResult<Result<Option<Stat>, (usize, ErrorCode)>> {
        self.with_session(caller, "/", |client| client.transact(operations(parts)))
    }

    /// Applies all parts or none.
    pub(super) fn write_together(&self, caller: &Caller, parts: &[Part<'_>]) -> ApiResult<()> {
        self.send_multi(caller, parts)?.map(|_| ()).map_err(|failed| refusal(parts, failed))
    }
}
