//! Lists a znode's children in pages, sorted by name. The names are read in batches between client requests, and are
//! cached while a user pages through them.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_client::paths;
use quorate_core::ids::Zxid;
use quorate_core::tree::NodeRef;
use quorate_daemon::memory;
use serde_json::{Value, json};

use crate::caller::Caller;
use crate::request::{Request, RequestExt as _};
use crate::response::{ApiError, ApiResponse, ApiResult};
use crate::tree::{PAGE_MAX, TreeView, path_of, summary};
use crate::{Shared, lock};

/// The maximum number of names in one batch, which takes about a millisecond on the server's thread.
const BATCH_SIZE: usize = 20_000;
/// The maximum total size of the names in one batch, in bytes.
const BATCH_BYTES: usize = 1 << 20;
/// The maximum total size of a znode's child names, in bytes. A larger list is not shown.
const NAMES_MAX: usize = 128 << 20;
/// The names of one list, and those of all cached lists, may take 1/N of the memory limit.
const NAMES_DIVISOR: u64 = 16;
/// The maximum number of cached lists.
const LISTS_MAX: usize = 4;
/// How long an unused list stays in the cache.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The minimum time for which a long list is served from the cache although it has changed. A list that is slow to read
/// is kept for ten times its read time.
const STALE_TTL: Duration = Duration::from_secs(1);
/// The maximum number of attempts to read a list. An attempt fails if the child at which a batch ended is deleted.
const ATTEMPTS_MAX: u32 = 5;

/// Identifies a version of a child list: the parent's czxid, pzxid and number of children.
type ListVersion = (Zxid, Zxid, u32);

fn state(node: &NodeRef<'_>) -> ListVersion {
    let stat = node.persisted();
    (stat.czxid, stat.pzxid, node.num_children())
}

/// The names of all children of a znode.
#[derive(Debug, Default)]
pub(super) struct Names {
    text: String,
    /// The range of each name in `text`. After `sort`, the ranges are ordered by name.
    ranges: Vec<Range<u32>>,
}

impl Names {
    fn push(&mut self, name: &str) {
        let start = self.text.len();
        self.text.push_str(name);
        self.ranges.push(to_offset(start)..to_offset(self.text.len()));
    }
    fn sort(&mut self) {
        let text = &self.text;
        let name = |range: &Range<u32>| &text[range.start as usize..range.end as usize];
        self.ranges.sort_by(|a, b| name(a).cmp(name(b)));
    }
    fn len(&self) -> usize {
        self.ranges.len()
    }
    fn get(&self, i: usize) -> &str {
        let range = &self.ranges[i];
        &self.text[range.start as usize..range.end as usize]
    }
    /// Returns the index of `name`, or the index at which it would be inserted.
    fn find(&self, name: &str) -> usize {
        self.ranges.partition_point(|range| &self.text[range.start as usize..range.end as usize] < name)
    }
}

fn to_offset(at: usize) -> u32 {
    u32::try_from(at).expect("NAMES_MAX keeps offsets within u32")
}

struct CachedList {
    path: String,
    state: ListVersion,
    names: Arc<Names>,
    took: Duration,
    read: Instant,
    used: Instant,
}

/// A cache of recently requested child lists.
#[derive(Default)]
pub(super) struct ChildListCache(Vec<CachedList>);

impl ChildListCache {
    /// Evicts the lists that have not been used recently.
    pub(super) fn evict_idle(&mut self) {
        self.0.retain(|cached| cached.used.elapsed() < IDLE_TIMEOUT);
    }
    fn find(&mut self, path: &str, state: ListVersion) -> Option<Arc<Names>> {
        let cached = self.0.iter_mut().find(|cached| cached.path == path && cached.state.0 == state.0)?;
        let fresh = cached.state == state
            || cached.names.len() > BATCH_SIZE && cached.read.elapsed() < STALE_TTL.max(cached.took * 10);
        cached.used = Instant::now();
        fresh.then(|| Arc::clone(&cached.names))
    }
    fn insert(&mut self, cached: CachedList, limit: usize) {
        self.0.retain(|other| other.path != cached.path);
        self.0.sort_by_key(|other| other.used);
        self.0.push(cached);
        let bytes = |lists: &[CachedList]| lists.iter().map(|list| list.names.text.len()).sum::<usize>();
        while self.0.len() > LISTS_MAX || bytes(&self.0) > limit {
            self.0.remove(0);
        }
    }
}

fn names_max(shared: &Shared) -> usize {
    NAMES_MAX.min(memory::share(&shared.config, NAMES_DIVISOR))
}

/// Returns one batch of names, starting after the child `after` or else at the first child, and whether more names
/// follow.
fn read_batch(node: &NodeRef<'_>, after: Option<NodeRef<'_>>) -> (Names, bool) {
    let mut next = after.map_or_else(|| node.first_child(), |child| child.younger());
    let mut names = Names::default();
    while let Some(child) = next.filter(|_| names.len() < BATCH_SIZE && names.text.len() < BATCH_BYTES) {
        names.push(child.name());
        next = child.younger();
    }
    (names, next.is_some())
}

/// Reads the names of all children of a znode, in batches.
fn read(shared: &Shared, caller: &Caller, path: &str) -> ApiResult<(ListVersion, Names)> {
    let mut collecting = None;
    for _ in 0..ATTEMPTS_MAX {
        let (mut names, mut last): (Names, Option<String>) = Default::default();
        loop {
            let (parent, from) = (path.to_owned(), last.take());
            let found = shared.view(caller, move |view| {
                let node = view.readable(&parent)?;
                let from = match &from {
                    None => None,
                    Some(name) => match view.tree.node(&paths::child(&parent, name)) {
                        None => return Ok(None),
                        found => found,
                    },
                };
                Ok(Some((state(&node), read_batch(&node, from))))
            })?;
            // The child at which the last batch ended was deleted, so the position is lost. Start again.
            let Some((state, (more, has_more))) = found else { break };
            (0..more.len()).for_each(|i| names.push(more.get(i)));
            if names.text.len() > names_max(shared) {
                let what = format!(
                    "{path} has too many children to list in the console: their names exceed {} MiB",
                    names_max(shared) >> 20
                );
                return Err(ApiError::new(413, what));
            }
            last = has_more.then(|| more.get(more.len() - 1).to_owned());
            if last.is_none() {
                names.sort();
                return Ok((state, names));
            }
            collecting.get_or_insert_with(|| lock(&shared.collecting_children));
        }
    }
    Err(ApiError::new(503, format!("the children of {path} change too fast to be listed")))
}

/// Returns the sorted names of a znode's children. A long list that changes constantly may be slightly out of date.
fn names(shared: &Shared, caller: &Caller, path: &str) -> ApiResult<Arc<Names>> {
    let wanted = path.to_owned();
    let now = shared.view(caller, move |view| Ok(state(&view.readable(&wanted)?)))?;
    if let Some(names) = shared.child_lists().find(path, now) {
        return Ok(names);
    }
    let began = Instant::now();
    let (state, names) = read(shared, caller, path)?;
    let (names, took, now) = (Arc::new(names), began.elapsed(), Instant::now());
    let cached = CachedList { path: path.to_owned(), state, names: Arc::clone(&names), took, read: now, used: now };
    shared.child_lists().insert(cached, names_max(shared));
    Ok(names)
}

/// Handles `GET children`: returns one page of children, each with a preview of its value.
pub(super) fn children(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let path = path_of(request)?;
    let limit = request.number("limit")?.unwrap_or(100).min(PAGE_MAX);
    let names = names(shared, caller, &path)?;
    let filter = request.parameter("filter").unwrap_or_default().to_lowercase();
    let hits: Option<Vec<usize>> = (!filter.is_empty())
        .then(|| (0..names.len()).filter(|i| names.get(*i).to_lowercase().contains(&filter)).collect());
    let count = hits.as_ref().map_or(names.len(), Vec::len);
    // With `near`, the page is centred on that name.
    let at = request.parameter("near").map(|name| names.find(name));
    let from = match (request.number("from")?, at) {
        (Some(from), _) => from,
        (None, Some(at)) => at.saturating_sub(limit / 2),
        (None, None) => 0,
    };
    let wanted = (from..count.min(from.saturating_add(limit))).map(|i| hits.as_ref().map_or(i, |hits| hits[i]));
    let wanted: Vec<String> = wanted.map(|i| names.get(i).to_owned()).collect();
    let total = names.len();
    let found = shared.view(caller, move |view: &TreeView<'_>| {
        let node = view.readable(&path)?;
        let row = |name: &String| match view.tree.node(&paths::child(&path, name)) {
            Some(child) => summary(view, &child),
            None => json!({ "name": name, "gone": true }),
        };
        let rows: Vec<Value> = wanted.iter().map(row).collect();
        Ok(json!({
            "path": path,
            "zxid": view.zxid().0,
            "total": total,
            "now": node.num_children(),
            "count": count,
            "from": from,
            "at": at,
            "children": rows,
        }))
    })?;
    Ok(ApiResponse::json(&found))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_sorted_and_searchable() {
        let mut names = Names::default();
        ["b", "ä", "a-10", "a-9", ""].iter().for_each(|name| names.push(name));
        names.sort();
        let all: Vec<&str> = (0..names.len()).map(|i| names.get(i)).collect();
        assert_eq!(all, ["", "a-10", "a-9", "b", "ä"]);
        assert_eq!((names.find("a-9"), names.find("a"), names.find("zz")), (2, 1, 4));
    }
}
