//! Reads the tree with the caller's identities. The ACLs apply exactly as they do to a client with those identities.

use std::sync::Arc;

use quorate_client::paths;
use quorate_core::config::Auth;
use quorate_core::error::ErrorCode;
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::tree::{DataTree, NodeRef, acl};
use quorate_core::wire::records::{Id, Owner, perm};
use quorate_daemon::status::peer::PeerStatusProvider;
use quorate_daemon::visibility::Viewer;
use serde_json::{Value, json};

use crate::Shared;
use crate::caller::Caller;
use crate::request::{Request, RequestExt as _};
use crate::response::{ApiError, ApiResult};

/// The maximum number of rows in one response.
pub(super) const PAGE_MAX: usize = 500;
/// The maximum number of bytes of a value that are shown as a preview next to a child's name.
const PREVIEW_BYTES: usize = 120;

/// The tree, together with the identities of the caller that reads it.
pub(super) struct TreeView<'a> {
    pub(super) source: &'a PeerStatusProvider<'a>,
    pub(super) tree: &'a DataTree,
    pub(super) ids: &'a [Id<'static>],
    pub(super) auth: &'a Auth,
}

impl<'a> TreeView<'a> {
    pub(super) fn permits(&self, node: &NodeRef<'_>, wanted: i32) -> bool {
        acl::check(node.acl(), wanted, self.ids, self.auth)
    }
    pub(super) fn zxid(&self) -> Zxid {
        self.source.peer.applied_zxid()
    }
    /// Returns a znode without checking its ACL. Use it only for facts that a client could learn from the parent or
    /// from an error code.
    pub(super) fn node(&self, path: &str) -> ApiResult<NodeRef<'a>> {
        self.tree.node(path).ok_or_else(|| ApiError::from_code(ErrorCode::NoNode, path))
    }
    /// Returns a znode if the caller may read it.
    pub(super) fn readable(&self, path: &str) -> ApiResult<NodeRef<'a>> {
        let node = self.node(path)?;
        self.require(&node, perm::READ, path).map(|()| node)
    }
    /// Fails unless the caller has one of the `wanted` permissions on the znode at `path`.
    pub(super) fn require(&self, node: &NodeRef<'_>, wanted: i32, path: &str) -> ApiResult<()> {
        if self.permits(node, wanted) { Ok(()) } else { Err(ApiError::from_code(ErrorCode::NoAuth, path)) }
    }
    /// Lists a subtree level by level, with siblings sorted by name. Returns `None` if it has more than `znodes_max`
    /// znodes, or `bytes_max` bytes of paths. As for a client, listing children requires the READ permission.
    pub(super) fn subtree(
        &self,
        path: &str,
        znodes_max: usize,
        bytes_max: usize,
    ) -> ApiResult<Option<Vec<(String, NodeRef<'a>)>>> {
        let root = self.node(path)?;
        let (mut found, mut listed, mut bytes) = (vec![(path.to_owned(), root)], 0, path.len());
        while let Some((parent, node)) = found.get(listed).cloned() {
            listed += 1;
            if node.num_children() > 0 {
                self.require(&node, perm::READ, &parent)?;
            }
            if node.below() as usize >= znodes_max {
                return Ok(None);
            }
            let mut children: Vec<_> = std::iter::successors(node.first_child(), NodeRef::younger).collect();
            children.sort_unstable_by(|a, b| a.name().cmp(b.name()));
            bytes += children.iter().map(|child| parent.len() + 1 + child.name().len()).sum::<usize>();
            if bytes > bytes_max {
                return Ok(None);
            }
            found.extend(children.into_iter().map(|child| (paths::child(&parent, child.name()), child)));
        }
        Ok(Some(found))
    }
}

impl Shared {
    /// Runs `read` against this server's tree, on the server's thread. Fails if the server is not serving clients.
    pub(super) fn view<T: Send + 'static>(
        &self,
        caller: &Caller,
        read: impl FnOnce(&TreeView<'_>) -> ApiResult<T> + Send + 'static,
    ) -> ApiResult<T> {
        caller.check_as_client(&self.config)?;
        let ids = Arc::clone(&caller.ids);
        self.query(move |source| {
            let peer = source.peer;
            if !peer.serving() {
                let what = "this server is not serving clients (no quorum, or still syncing)";
                return Err(ApiError::new(503, what).with_details(json!({ "state": peer.role().name() })));
            }
            read(&TreeView { source, tree: peer.tree(), ids: &ids, auth: &peer.config().features.auth })
        })?
    }
}

/// Returns the request's `path` parameter, after validating it.
pub(super) fn path_of(request: &Request) -> ApiResult<String> {
    let path = request.required("path")?;
    paths::check(path).map_err(|why| ApiError::new(400, why))?;
    Ok(path.to_owned())
}

/// Describes the session that owns a znode, or its container or TTL status. Returns null for a persistent znode.
pub(super) fn owner(node: &NodeRef<'_>) -> Value {
    match node.owner() {
        Owner::None => Value::Null,
        Owner::Session(session) => json!({ "session": session.to_string() }),
        Owner::Container => json!({ "container": true }),
        Owner::Ttl(ms) => json!({ "ttl": ms }),
    }
}

/// Returns the first characters of a value for a list row, or null if the value is null or is not UTF-8.
fn preview(data: Option<&[u8]>) -> Value {
    let Some(data) = data else { return Value::Null };
    let prefix = &data[..data.len().min(PREVIEW_BYTES)];
    match std::str::from_utf8(prefix) {
        Ok(text) => text.into(),
        // Truncation may have split a multi-byte character.
        Err(e) if e.error_len().is_none() && data.len() > prefix.len() => {
            String::from_utf8_lossy(&prefix[..e.valid_up_to()]).into()
        }
        Err(_) => Value::Null,
    }
}

/// Returns the fields that a list row shows for a znode.
pub(super) fn summary(view: &TreeView<'_>, node: &NodeRef<'_>) -> Value {
    let stat = node.stat();
    if !view.permits(node, perm::READ) {
        return json!({ "name": node.name(), "closed": true });
    }
    json!({
        "name": node.name(),
        "children": stat.num_children,
        "length": stat.data_length,
        "text": preview(node.data()),
        "version": stat.version,
        "mtime": stat.mtime,
        "mzxid": stat.mzxid.0,
        "owner": owner(node),
    })
}

/// Whether a client that starts at `from` finds this path by listing children. The console reveals only such paths.
pub(super) fn is_listed(view: &TreeView<'_>, from: &str, path: &str) -> bool {
    Viewer::new(view.source.peer, view.ids).is_listed(from, path)
}

/// Returns the session that the parameter `id` names, if there is that parameter.
pub(super) fn session_of(request: &Request) -> ApiResult<Option<SessionId>> {
    let invalid = |text| format!("invalid session id {text:?}: expected a hexadecimal number such as 0x1000…");
    request.parameter("id").map(|text| session_id(text).ok_or_else(|| ApiError::new(400, invalid(text)))).transpose()
}

/// Parses a hexadecimal session id, with or without the prefix `0x`.
pub(super) fn session_id(text: &str) -> Option<SessionId> {
    let digits = text.strip_prefix("0x").unwrap_or(text);
    u64::from_str_radix(digits, 16).ok().map(|id| SessionId(id.cast_signed()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preview_is_truncated_at_a_character_boundary() {
        assert_eq!(preview(Some("ü".repeat(100).as_bytes())), Value::from("ü".repeat(60)));
        assert_eq!(
            preview(Some(&[&b"x"[..], "ü".repeat(100).as_bytes()].concat())),
            Value::from("x".to_owned() + &"ü".repeat(59))
        );
        assert_eq!((preview(Some(&[0xff, 1])), preview(None)), (Value::Null, Value::Null));
        assert_eq!(preview(Some(b"")), Value::from(""));
    }
}
