//! Recognises locks, leader elections, queues and service registries from the znode names that client libraries use.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_client::paths;
use quorate_core::tree::NodeRef;
use quorate_core::wire::records::{Id, Owner, perm};
use serde_json::{Value, json};

use crate::caller::Caller;
use crate::recipe_kind::{RecipeKind, kind, split_sequence};
use crate::recipe_stats::RecipeState;
use crate::request::Request;
use crate::response::{ApiResponse, ApiResult};
use crate::sessions::Owners;
use crate::tree::{TreeView, is_listed, summary};
use crate::{Shared, lock};

/// The number of znodes that are visited in one batch on the server's thread.
const BATCH_SIZE: usize = 2000;
/// The maximum number of recipes in a response.
const RECIPES_MAX: usize = 500;
/// The maximum number of members that are listed for one recipe.
const MEMBERS_MAX: usize = 30;
/// The maximum number of members that are sorted for one recipe. Later children are ignored.
const SORTED_MAX: usize = 5000;
/// The maximum number of children of one znode that are searched for nested recipes. Later children are ignored.
const CHILDREN_SCANNED_MAX: usize = 20_000;
const SCAN_TIMEOUT: Duration = Duration::from_secs(5);
/// The minimum time between two scans of the whole tree. In between, new recipes are discovered from the transaction
/// log.
const SCAN_INTERVAL: Duration = Duration::from_secs(15);
/// A scan is cached for at least this multiple of the time that it took.
const CACHE_TIME_FACTOR: u32 = 20;
/// The number of recipes that are described in one batch on the server's thread.
const DESCRIBE_BATCH_SIZE: usize = 50;

fn kind_of(node: &NodeRef<'_>) -> Option<RecipeKind> {
    kind(node.name(), matches!(node.owner(), Owner::Session(_)), node.data().unwrap_or_default())
}

/// Returns the kind of recipe that a znode's children form, based on the first child.
fn kind_of_children(view: &TreeView<'_>, node: &NodeRef<'_>) -> Option<RecipeKind> {
    if !view.permits(node, perm::READ) {
        return None;
    }
    kind_of(&node.first_child()?)
}

/// Returns a znode's children, ordered by sequence number.
fn members<'a>(node: &NodeRef<'a>) -> Vec<NodeRef<'a>> {
    let mut all = Vec::new();
    let mut next = node.first_child();
    while let Some(child) = next.filter(|_| all.len() < SORTED_MAX) {
        all.push(child);
        next = child.younger();
    }
    all.sort_by_key(|child| split_sequence(child.name()).map(|(_, number)| number));
    all
}

/// Describes the current state of the recipe at `path`. Returns `None` if the znode is not a recipe or the caller may
/// not read it.
fn recipe(view: &TreeView<'_>, path: &str) -> Option<(RecipeState, Value)> {
    let node = view.tree.node(path).filter(|_| is_listed(view, "/", path))?;
    let kind = kind_of_children(view, &node)?;
    let all = members(&node);
    let shown: Vec<Value> = all
        .iter()
        .take(MEMBERS_MAX)
        .map(|child| {
            let mut row = summary(view, child);
            if view.permits(child, perm::READ) {
                row["ctime"] = child.stat().ctime.into();
            }
            row
        })
        .collect();
    let first = all.first().filter(|child| view.permits(child, perm::READ));
    let first = first.map(|child| (split_sequence(child.name()).map(|(_, number)| number), child.stat().ctime));
    let now = RecipeState { kind, count: node.num_children(), first };
    Some((now, json!({ "kind": kind.name(), "path": path, "count": node.num_children(), "members": shown })))
}

/// Describes a znode's part in a recipe: the kind of recipe and, for a member, its position in line.
pub(super) fn role_in_recipe(view: &TreeView<'_>, path: &str, node: &NodeRef<'_>) -> Value {
    if let Some(kind) = kind_of_children(view, node) {
        return json!({ "kind": kind.name(), "of": path, "count": node.num_children() });
    }
    let Some((kind, parent)) = kind_of(node).zip(paths::parent(path)) else { return Value::Null };
    let Some(above) = view.tree.node(parent).filter(|above| view.permits(above, perm::READ)) else {
        return Value::Null;
    };
    let place = members(&above).iter().position(|child| child.name() == node.name());
    json!({ "kind": kind.name(), "of": parent, "count": above.num_children(), "place": place })
}

/// The state of a scan of the tree, which is kept between batches.
#[derive(Default)]
struct Scan {
    /// The roots of the subtrees that remain to be scanned.
    pending: VecDeque<String>,
    found: Vec<String>,
    /// Whether a znode had too many children to scan them all.
    is_cut: bool,
}

impl Scan {
    fn run_batch(&mut self, view: &TreeView<'_>) {
        let mut work = 0;
        while work < BATCH_SIZE && self.found.len() < RECIPES_MAX {
            let Some(path) = self.pending.pop_front() else { return };
            let Some(node) = view.tree.node(&path) else { continue };
            work += 1;
            if kind_of_children(view, &node).is_some() {
                self.found.push(path);
                continue;
            }
            // A znode without grandchildren has no recipe further down, so its children need not be visited.
            if node.below() == node.num_children() || !view.permits(&node, perm::READ) {
                continue;
            }
            let mut next = node.first_child();
            let end = work + CHILDREN_SCANNED_MAX;
            while let Some(child) = next.filter(|_| work < end) {
                work += 1;
                if child.num_children() > 0 {
                    self.pending.push_back(paths::child(&path, child.name()));
                }
                next = child.younger();
            }
            self.is_cut |= next.is_some();
        }
    }
}

/// The cached result of a scan, which is valid only for the identities that it ran with.
pub(super) struct ScanResult {
    ids: Arc<[Id<'static>]>,
    paths: Vec<String>,
    /// Whether the scan covered the whole tree.
    done: bool,
    at: Instant,
    took: Duration,
}

/// Returns the paths of all recipes and whether the scan was complete. Reuses a recent scan that ran with the same
/// identities.
fn find(shared: &Shared, caller: &Caller) -> ApiResult<(Vec<String>, bool)> {
    let is_fresh = |found: &&ScanResult| {
        found.ids == caller.ids && found.at.elapsed() < SCAN_INTERVAL.max(found.took * CACHE_TIME_FACTOR)
    };
    if let Some(found) = lock(&shared.recipes).as_ref().filter(is_fresh) {
        return Ok((found.paths.clone(), found.done));
    }
    let began = Instant::now();
    let mut scan = Scan { pending: VecDeque::from(["/".to_owned()]), ..Scan::default() };
    let done = loop {
        scan = shared.view(caller, move |view| {
            scan.run_batch(view);
            Ok(scan)
        })?;
        let done = scan.pending.is_empty();
        if done || scan.found.len() >= RECIPES_MAX || began.elapsed() > SCAN_TIMEOUT || shared.is_stopping() {
            break done && !scan.is_cut;
        }
    };
    let (ids, paths) = (Arc::clone(&caller.ids), scan.found);
    let found = ScanResult { ids, paths: paths.clone(), done, at: Instant::now(), took: began.elapsed() };
    *lock(&shared.recipes) = Some(found);
    Ok((paths, done))
}

/// Handles `GET recipes`: returns the current state of every recognised recipe, with statistics from the transaction
/// log.
pub(super) fn recipes(shared: &Shared, caller: &Caller, _: &Request) -> ApiResult {
    let (mut paths, done) = find(shared, caller)?;
    let (applied, at) = shared.view(caller, |view| Ok((view.zxid(), view.source.now.wall_ms)))?;
    let mut stats = lock(&shared.stats);
    stats.read_log(&shared.config.data_log_dir, applied);
    // Add the recipes that were created since the last scan.
    paths.extend(stats.paths().cloned());
    paths.sort_unstable();
    paths.dedup();
    let owners = Owners::new(shared, caller)?;
    let mut all = Vec::new();
    for some in paths.chunks(DESCRIBE_BATCH_SIZE) {
        let some = some.to_vec();
        let found = shared.view(caller, move |view| {
            Ok(some.iter().filter_map(|path| Some((path.clone(), recipe(view, path)?))).collect::<Vec<_>>())
        })?;
        all.extend(found.into_iter().map(|(path, (now, mut description))| {
            if let (Value::Object(description), Value::Object(more)) = (&mut description, stats.report(&path, &now, at))
            {
                description.extend(more);
            }
            let members = description["members"].as_array_mut().into_iter().flatten();
            members.for_each(|member| owners.annotate(&mut member["owner"]));
            description
        }));
        if all.len() > RECIPES_MAX {
            break;
        }
    }
    let done = done && all.len() <= RECIPES_MAX;
    all.truncate(RECIPES_MAX);
    Ok(ApiResponse::json(&json!({ "recipes": all, "done": done, "at": at, "zxid": applied.0 })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_library_names_are_recognised() {
        for (name, ephemeral, data, want) in [
            ("_c_7d1e0c1a-lock-0000000418", true, "", Some(RecipeKind::Lock)),
            ("6f1c__lock__0000000001", true, "", Some(RecipeKind::Lock)),
            ("_c_a0174b-latch-0000000012", true, "ingest-1", Some(RecipeKind::Election)),
            ("n_0000000003", true, "", Some(RecipeKind::Election)),
            ("qn-0008120344", false, "x", Some(RecipeKind::Queue)),
            ("entry-100-0000000007", false, "x", None),
            ("8f21-0fa0", true, r#"{"name":"search","address":"10.0.0.7","port":8400}"#, Some(RecipeKind::Service)),
            ("worker-1", true, "10.0.0.7:9000", Some(RecipeKind::Service)),
            ("worker-1", true, "busy", None),
            ("job-0000000001", false, "", None),
            ("limits", false, r#"{"address":1}"#, None),
        ] {
            assert_eq!(kind(name, ephemeral, data.as_bytes()), want, "{name}");
        }
        assert_eq!((split_sequence("ü0000000001"), split_sequence("000000001")), (Some(("ü", 1)), None));
    }
}
