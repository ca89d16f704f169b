//! Lists and restores deleted subtrees, from this server's snapshots and logs.

use std::time::{Duration, Instant};

use quorate_client::failure::Failure;
use quorate_client::paths;
use quorate_client::restore::{Goal, Plan, Restored, apply};
use quorate_core::ids::Zxid;
use quorate_core::tree::{DataTree, acl};
use quorate_core::wire::records::{Id, perm};
use quorate_inspect::deleted::{Deletion, deleted_children};
use quorate_inspect::point::{Point, Refusal, state_at};
use serde_json::{Value, json};

use crate::caller::Caller;
use crate::request::{Request, RequestExt as _};
use crate::response::{ApiError, ApiResponse, ApiResult};
use crate::tree::path_of;
use crate::{Shared, admin, lock, write};

/// How long the logs are searched for the deleted children of a znode.
const LIST_TIMEOUT: Duration = Duration::from_secs(4);
/// How long the logs are searched for the deletion of one znode.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);
/// The memory of a search besides one record, in bytes.
const SEARCH_BYTES: usize = 2 << 20;
/// The largest tree, in znodes and in bytes of paths and values, of which the server builds a second copy in its own
/// memory.
const TREE_MAX: (usize, usize) = (1_000_000, 256 << 20);
/// That copy may take 1/N of the memory limit.
const TREE_DIVISOR: u64 = 8;
/// The memory that a znode takes besides its path and value, in bytes (docs/memory.md#the-estimate).
const ZNODE_BYTES: usize = 160;
/// The number of paths that a preview lists.
const PREVIEW_MAX: usize = 20;

fn describe(deletion: &Deletion) -> Value {
    let Deletion { path, before, began, session, .. } = deletion;
    json!({ "path": path, "zxid": before.0, "time": began, "session": session.to_string() })
}

/// Runs [`deleted_children`] within the server's account for memory. The wait for other searches counts as its time.
fn search(
    shared: &Shared,
    parent: &str,
    only: Option<&str>,
    to: Zxid,
    timeout: Duration,
) -> ApiResult<(Vec<Deletion>, bool)> {
    let began = Instant::now();
    let _searching = lock(&shared.searching_logs);
    let _memory = shared.make_room(SEARCH_BYTES + shared.config.peer.limits.frame_max)?;
    deleted_children(&shared.config.data_log_dir, parent, only, to, timeout.saturating_sub(began.elapsed()))
        .map_err(|why| ApiError::new(503, why))
}

/// Handles `GET deleted`: lists the recently deleted children of a znode, newest first.
pub(super) fn list(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    caller.check_administrator(&shared.config)?;
    let path = path_of(request)?;
    let parent = path.clone();
    let applied = shared.view(caller, move |view| view.readable(&parent).map(|_| view.zxid()))?;
    let (found, complete) = search(shared, &path, None, applied, LIST_TIMEOUT)?;
    let found: Vec<Value> = found.iter().map(describe).collect();
    Ok(ApiResponse::json(&json!({ "path": path, "deleted": found, "complete": complete })))
}

/// Handles `GET undelete`: shows what restoring a deleted znode would create.
pub(super) fn preview(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    with_subtree(shared, caller, &path_of(request)?, |deletion, _, znodes| {
        let mut answer = describe(deletion);
        answer["znodes"] = znodes.len().into();
        answer["paths"] = znodes[..znodes.len().min(PREVIEW_MAX)].into();
        Ok(ApiResponse::json(&answer))
    })
}

/// Handles `POST undelete`: creates the subtree that the preview showed.
pub(super) fn restore(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let path = path_of(request)?;
    let zxid = request.number("zxid")?.map(Zxid);
    let zxid = zxid.ok_or_else(|| ApiError::new(400, "the parameter zxid is missing: pass that of GET undelete"))?;
    let done = with_subtree(shared, caller, &path, |deletion, goal, znodes| {
        let changed = || ApiError::new(409, format!("{path} has changed since the preview: nothing was restored"));
        if (&deletion.path, deletion.before) != (&path, zxid) {
            return Err(changed());
        }
        let client = write::open_as(shared, caller, false, Box::new(|_| {}))?;
        let restored = Plan::new(&client, goal).and_then(|mut plan| {
            // Never overwrite a znode that a client has just created there.
            if plan.sum() != (Restored { created: znodes.len(), ..Restored::default() }) {
                return Ok(None);
            }
            plan.check(&client)?;
            let approval = plan.approval();
            let (journal, applied) = apply(&client, goal, plan, &|_| {}, &mut |plan| {
                let is_previewed = plan.steps_beyond(&approval).is_empty();
                is_previewed.then_some(plan).ok_or_else(|| Failure::new(format!("another client writes in {path}")))
            });
            applied.map(|()| Some(journal.sum().created))
        });
        client.close();
        match restored {
            Ok(Some(created)) => Ok(ApiResponse::json(&json!({ "path": path, "created": created }))),
            Ok(None) => Err(changed()),
            Err(failure) => Err(ApiError::new(500, format!("{}. {}", failure.text, advice(&path, Some(zxid))))),
        }
    });
    shared.audit_znode(caller, "restore", &path, done)
}

/// Returns the command that restores what the console cannot.
fn advice(path: &str, at: Option<Zxid>) -> String {
    let at = at.map_or_else(|| "TIME".to_owned(), |zxid| zxid.to_string());
    format!("Use `quorate restore --from BACKUP_OR_DATADIR --at {at}` with --path {path}")
}

/// Rebuilds the deleted subtree that held `path`, and passes it to `act` with the paths of its znodes. The subtree
/// begins at the topmost ancestor of `path` that no longer exists.
fn with_subtree(
    shared: &Shared,
    caller: &Caller,
    path: &str,
    act: impl FnOnce(&Deletion, &Goal<'_>, &[String]) -> ApiResult,
) -> ApiResult {
    let wanted = path.to_owned();
    let (parent, root, applied, znodes, bytes) = admin::authorize(shared, caller, move |view| {
        let lineage = std::iter::successors(Some(wanted.as_str()), |path| paths::parent(path));
        let root = lineage.take_while(|path| view.tree.node(path).is_none()).last();
        let root = root.ok_or_else(|| ApiError::new(409, format!("{wanted} exists")))?;
        let parent = paths::parent(root).unwrap_or("/");
        view.readable(parent)?;
        Ok((parent.to_owned(), root.to_owned(), view.zxid(), view.tree.node_count(), view.tree.data_size()))
    })?;
    let Ok(_guard) = shared.restoring.try_lock() else {
        return Err(ApiError::new(429, "another restore is running on this server: try again later"));
    };
    let config = &shared.config;
    let (found, complete) = search(shared, &parent, Some(&root), applied, SEARCH_TIMEOUT)?;
    if !complete {
        return Err(ApiError::new(503, format!("Searching the logs takes too long. {}", advice(&root, None))));
    }
    let Some(deletion) = found.first() else {
        let what = format!("This server’s logs do not show a client deleting a persistent znode {root}");
        return Err(ApiError::new(404, format!("{what}. {}", advice(&root, None))));
    };
    let elsewhere =
        |status, what: &str| ApiError::new(status, format!("{what}. {}", advice(&root, Some(deletion.before))));
    let znodes = znodes + deletion.znodes;
    if znodes > TREE_MAX.0 || bytes > TREE_MAX.1 || bytes + znodes * ZNODE_BYTES > shared.memory.share(TREE_DIVISOR) {
        return Err(elsewhere(413, "The tree is too large to rebuild in the server’s memory"));
    }
    let _memory = shared.make_room(bytes + znodes * ZNODE_BYTES)?;
    let state = state_at(&config.data_dir, Some(&config.data_log_dir), Point::Zxid(deletion.before)).map_err(
        |(Refusal::Unreadable(what) | Refusal::Unavailable { what, .. })| {
            elsewhere(404, &format!("This server’s files do not reach back to the deletion ({what})"))
        },
    )?;
    let goal = Goal::subtree(&state.tree, &root, &root, true).map_err(|why| ApiError::new(404, why))?;
    act(deletion, &goal, &permitted_paths(shared, &state.tree, &root, &caller.ids)?)
}

/// Lists the znodes that a restore of `root` creates, parents first. Fails unless their old ACLs let the caller read
/// them and create their children, so that the console reveals nothing and does not stop halfway.
fn permitted_paths(shared: &Shared, tree: &DataTree, root: &str, ids: &[Id<'_>]) -> ApiResult<Vec<String>> {
    let (mut found, mut open) = (Vec::new(), Vec::from_iter(tree.node(root)));
    while let Some(node) = open.pop() {
        // Raising the sequence counter of a parent also deletes children.
        let needed: &[i32] =
            if node.persisted().cversion == 0 { &[perm::READ] } else { &[perm::READ, perm::CREATE, perm::DELETE] };
        if !needed.iter().all(|wanted| acl::check(node.acl(), *wanted, ids, &shared.config.peer.features.auth)) {
            let what =
                format!("The ACLs in {root} did not grant you the permissions to restore it: log in as the super user");
            return Err(ApiError::new(403, what));
        }
        found.push(node.path());
        let children = std::iter::successors(node.first_child(), |child| child.younger());
        open.extend(children.filter(|child| !tree.is_ephemeral(child)));
    }
    found.sort_unstable();
    Ok(found)
}
