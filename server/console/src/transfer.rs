//! Exports and imports a subtree in the shell's format (docs/cli.md#export-and-import).

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_client::export::ExportText;
use quorate_client::import::{Document, PlannedZnode};
use quorate_client::{CreateMode, Write, counters, paths};
use quorate_core::tree::acl;
use quorate_core::wire::records::{Acl, Owner, perm};
use quorate_daemon::memory::Reservation;
use serde_json::json;

use crate::Shared;
use crate::caller::Caller;
use crate::request::Request;
use crate::response::{ApiError, ApiResponse, ApiResult, JSON};
use crate::seen::Part;
use crate::tree::{TreeView, is_listed, path_of};

/// The limits of an export, for which clients wait, in znodes and in bytes of text.
const EXPORT_ZNODES_MAX: usize = 20_000;
const EXPORT_BYTES_MAX: usize = 8 << 20;
/// The maximum number of new paths, and also of existing ones, that the result of an import lists.
const LISTED_MAX: usize = 20;

/// Handles `GET export`: returns a subtree as it is at one zxid. `acl=false` leaves out the ACLs.
pub(super) fn export(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let (root, with_acl) = (path_of(request)?, request.parameter("acl") != Some("false"));
    let mut memory = Reservation::of(&shared.bodies);
    if !memory.resize(EXPORT_BYTES_MAX) {
        return Err(ApiError::new(503, "the server’s memory is in use: try again later"));
    }
    shared.view(caller, move |view| {
        let too_large = || {
            let what = format!(
                "{root} is too large for the console, which exports {EXPORT_ZNODES_MAX} znodes and {} MiB: use \
                 `quorate cli export {root} FILE`",
                EXPORT_BYTES_MAX >> 20
            );
            ApiError::new(413, what)
        };
        let (mut export, mut ephemerals) = (ExportText::new(&root), 0);
        for (path, node) in view.subtree(&root, EXPORT_ZNODES_MAX, EXPORT_BYTES_MAX)?.ok_or_else(too_large)? {
            // Every server creates /zookeeper itself.
            if root == "/" && paths::is_system(&path) {
                continue;
            }
            view.require(&node, perm::READ, &path)?;
            if matches!(node.owner(), Owner::Session(_)) {
                ephemerals += 1;
                continue;
            }
            if with_acl && !view.permits(&node, perm::ADMIN) && acl::masked(node.acl()) != node.acl() {
                let what = format!("the ACL of {path} has password hashes that you may not see: export without ACLs");
                return Err(ApiError::new(403, what));
            }
            export.add(&path, node.data(), with_acl.then(|| node.acl()));
            if export.text.len() > EXPORT_BYTES_MAX {
                return Err(too_large());
            }
        }
        let znodes = export.finish();
        let headers = format!("Content-Disposition: attachment\r\nZnodes: {znodes}\r\nEphemerals: {ephemerals}\r\n");
        Ok(ApiResponse { headers, ..ApiResponse::new(JSON, export.text.into_bytes()) })
    })
}

/// What an import does.
#[derive(Default)]
struct Plan {
    /// The znodes to create, each with its ACL.
    new: Vec<(PlannedZnode, Arc<[Acl<'static>]>)>,
    /// The paths that exist, and stay unchanged.
    existing: Vec<String>,
}

impl Plan {
    /// A znode without an ACL gets that of its parent, like every znode that the console creates.
    fn of(view: &TreeView<'_>, root: &str, znodes: Vec<PlannedZnode>) -> ApiResult<Self> {
        let (mut plan, mut acls) = (Self::default(), BTreeMap::new());
        for mut znode in znodes {
            let parent = paths::parent(&znode.path).unwrap_or("/");
            let inherited = if let Some(acl) = acls.get(parent) {
                Arc::clone(acl)
            } else {
                // Otherwise the result would reveal names that the caller may not list.
                let node = view.node(parent)?;
                if !is_listed(view, root, &znode.path) {
                    return Err(ApiError::new(403, format!("you may not list {parent}: nothing was changed")));
                }
                if view.tree.node(&znode.path).is_some() {
                    plan.existing.push(znode.path);
                    continue;
                }
                view.require(&node, perm::CREATE, parent)?;
                Arc::clone(node.shared_acl())
            };
            let acl = znode.acl.take().map_or(inherited, Arc::from);
            acls.insert(znode.path.clone(), Arc::clone(&acl));
            plan.new.push((znode, acl));
        }
        Ok(plan)
    }

    /// Returns the operations of the import's transaction, if they fit into one.
    fn parts(&self, shared: &Shared) -> ApiResult<Vec<Part<'_>>> {
        let frame_max = shared.config.peer.limits.frame_max;
        let too_large = || {
            let what = format!(
                "the import needs more than the {frame_max} bytes of one transaction: use `quorate cli import`"
            );
            ApiError::new(413, what)
        };
        // Inherited ACLs are not bounded by the length of the file, so they are measured before they are copied.
        let mut entries = self.new.iter().flat_map(|(_, acl)| acl.iter());
        entries.try_fold(frame_max, |left, entry| left.checked_sub(1 + entry.id.id().len())).ok_or_else(too_large)?;
        let parts = self.new.iter().map(|(znode, acl)| {
            let data = znode.data.as_ref().and_then(Option::as_deref);
            let create = Write::Create { data, acl, mode: CreateMode::default() };
            (&*znode.path, create.request(Some(znode.path.as_str().into())))
        });
        Some(parts.collect::<Vec<_>>()).filter(|parts| shared.fits(parts)).ok_or_else(too_large)
    }
}

/// Handles `POST import`: creates the missing znodes of an export in one transaction, and changes no existing one.
/// `dry_run=true` only reports what it would do.
pub(super) fn import(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let root = path_of(request)?;
    let is_dry_run = request.parameter("dry_run") == Some("true");
    let done = create_missing(shared, caller, &root, &request.body, is_dry_run);
    if is_dry_run { done } else { shared.audit_znode(caller, "import", &root, done) }
}

fn create_missing(shared: &Shared, caller: &Caller, root: &str, file: &[u8], is_dry_run: bool) -> ApiResult {
    let invalid = |why| ApiError::new(400, why);
    let document = Document::parse(file.to_vec()).map_err(invalid)?;
    if document.count().saturating_mul(root.len()) > EXPORT_BYTES_MAX {
        return Err(ApiError::new(413, "the paths are too long for one transaction: use `quorate cli import`"));
    }
    let (znodes, top) = (document.plan(root).map_err(invalid)?, root.to_owned());
    let plan = shared.authorize_write(caller, move |view| Plan::of(view, &top, znodes))?;
    let parts = plan.parts(shared)?;
    let new = || parts.iter().map(|(path, _)| *path);
    let mut warnings = Vec::new();
    if !is_dry_run && !parts.is_empty() {
        shared.write_together(caller, &parts)?;
        warnings = shared.with_session(caller, root, |client| {
            let mut warnings = Vec::new();
            let raised = counters::raise_above(client, &counters::highest_numbers(new()), |what| warnings.push(what));
            warnings.extend(raised.err().map(|why| format!("the sequence counters were not raised: {}", why.text)));
            Ok(warnings)
        })?;
    }
    Ok(ApiResponse::json(&json!({
        "created": parts.len(),
        "created_paths": new().take(LISTED_MAX).collect::<Vec<_>>(),
        "existing": plan.existing.len(),
        "existing_paths": plan.existing[..plan.existing.len().min(LISTED_MAX)],
        "warnings": warnings,
    })))
}
