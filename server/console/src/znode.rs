//! The handlers that describe one znode, summarise its subtree and return its value.

use quorate_client::paths;
use quorate_core::tree::{NodeRef, acl};
use quorate_core::wire::records::{Acl, Owner, Stat, perm};
use quorate_support::text;
use serde_json::{Value, json};

use crate::caller::Caller;
use crate::download::bytes;
use crate::request::{Request, RequestExt as _};
use crate::response::{ApiResponse, ApiResult};
use crate::tree::{owner, path_of};
use crate::{Shared, recipes, versions, write};

/// Handles `GET node`: returns everything about a znode except its value.
pub(super) fn node(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let path = path_of(request)?;
    let found = shared.view(caller, move |view| {
        let node = view.node(&path)?;
        let may = |node: &NodeRef<'_>, wanted| view.permits(node, wanted);
        let (read, admin) = (may(&node, perm::READ), may(&node, perm::ADMIN));
        let parent = paths::parent(&path).and_then(|parent| view.tree.node(parent));
        let permissions = json!({
            "read": read,
            "write": may(&node, perm::WRITE),
            "create": may(&node, perm::CREATE) && !matches!(node.owner(), Owner::Session(_)),
            "delete": parent.is_some_and(|parent| may(&parent, perm::DELETE)),
            "admin": admin,
        });
        if !read && !admin {
            return Ok(json!({ "path": path, "zxid": view.zxid().0, "closed": true, "may": permissions }));
        }
        let list = if admin { entries(node.acl()) } else { entries(&acl::masked(node.acl())) };
        let stat = node.stat();
        let mut body = json!({
            "path": path, "zxid": view.zxid().0, "may": permissions, "acl": list, "aversion": stat.aversion,
            "czxid": stat.czxid.0,
        });
        if let (true, Value::Object(body)) = (read, &mut body) {
            let rest = json!({
                "mzxid": stat.mzxid.0,
                "pzxid": stat.pzxid.0,
                "ctime": stat.ctime,
                "mtime": stat.mtime,
                "version": stat.version,
                "cversion": stat.cversion,
                "length": node.data().map(<[u8]>::len),
                "children": stat.num_children,
                "below": node.below(),
                "owner": owner(&node),
                "watchers": view.source.peer.watches().watchers_of(&path),
                "recipe": recipes::role_in_recipe(view, &path, &node),
            });
            if let Value::Object(rest) = rest {
                body.extend(rest);
            }
        }
        Ok(body)
    })?;
    Ok(ApiResponse::json(&found))
}

/// Handles `GET below`: summarises what a recursive deletion of the znode would remove, or why it would be refused.
pub(super) fn below(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let path = path_of(request)?;
    let found = shared.view(caller, move |view| {
        let node = view.readable(&path)?;
        let all = write::deletable(view, &path);
        let is_ephemeral = |(_, node): &&(String, NodeRef<'_>)| matches!(node.owner(), Owner::Session(_));
        Ok(json!({
            "path": path,
            "zxid": view.zxid().0,
            "refusal": all.as_ref().err().map(|why| &why.error),
            "version": node.stat().version,
            "below": node.below(),
            "ephemerals": all.as_ref().ok().map(|all| all.iter().filter(is_ephemeral).count()),
            "watchers": view.source.peer.watches().watchers_of(&path),
        }))
    })?;
    Ok(ApiResponse::json(&found))
}

/// Handles `GET value`: returns a znode's value, with its version in the headers.
pub(super) fn value(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let path = path_of(request)?;
    if let Some(version) = request.number("version")? {
        return versions::value(shared, caller, request, &path, version);
    }
    let (data, stat) = shared.view(caller, move |view| {
        let node = view.readable(&path)?;
        Ok((node.data().unwrap_or_default().to_vec(), node.stat()))
    })?;
    let Stat { version, czxid, mzxid, mtime, .. } = stat;
    bytes(
        request,
        data,
        format!("Version: {version}\r\nCzxid: {}\r\nMzxid: {}\r\nMtime: {mtime}\r\n", czxid.0, mzxid.0),
    )
}

fn entries(list: &[Acl<'_>]) -> Value {
    let entry = |acl: &Acl<'_>| json!({ "scheme": acl.id.scheme(), "id": acl.id.id(), "may": text::perms(acl.perms) });
    list.iter().map(entry).collect()
}
