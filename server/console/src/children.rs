//! Lists a znode's children in pages, sorted by name. The names are read in batches between client requests, and are
//! cached while a user pages through them. Names that do not fit in memory stay in the tree's order, and are read again for
//! each page.

use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_client::paths;
use quorate_core::ids::Zxid;
use quorate_core::tree::NodeRef;
use quorate_daemon::memory::Reservation;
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
/// The maximum total size of a znode's child names, in bytes. A larger list is not sorted.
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
    memory: Option<Reservation>,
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
        self.ranges.sort_unstable_by(|a, b| name(a).cmp(name(b)));
    }
    fn bytes(&self) -> usize {
        self.text.len() + size_of_val(&self.ranges[..])
    }
    fn iter(&self) -> impl Iterator<Item = &str> {
        (0..self.len()).map(|i| self.get(i))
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
    /// Returns the names, and for how long they may have been outdated.
    fn find(&mut self, path: &str, state: ListVersion) -> Option<(Arc<Names>, Duration)> {
        let cached = self.0.iter_mut().find(|cached| cached.path == path && cached.state.0 == state.0)?;
        let fresh = cached.state == state
            || cached.names.len() > BATCH_SIZE && cached.read.elapsed() < STALE_TTL.max(cached.took * 10);
        cached.used = Instant::now();
        let age = if cached.state == state { Duration::ZERO } else { cached.read.elapsed() };
        fresh.then(|| (Arc::clone(&cached.names), age))
    }
    fn insert(&mut self, cached: CachedList, limit: usize) {
        self.0.retain(|other| other.path != cached.path);
        self.0.sort_by_key(|other| other.used);
        self.0.push(cached);
        let bytes = |lists: &[CachedList]| lists.iter().map(|list| list.names.bytes()).sum::<usize>();
        while self.0.len() > LISTS_MAX || bytes(&self.0) > limit {
            self.0.remove(0);
        }
    }
}

fn names_max(shared: &Shared) -> usize {
    NAMES_MAX.min(shared.memory.share(NAMES_DIVISOR))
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

/// Passes the names of a znode's children to `take` in batches, until it breaks. It begins again with `start` if it loses
/// its position. Returns the version of the list, and whether all names were taken.
fn scan<T>(
    (shared, caller, path): (&Shared, &Caller, &str),
    start: impl Fn() -> T,
    take: impl Fn(&mut T, &Names) -> ControlFlow<()>,
) -> ApiResult<(T, ListVersion, bool)> {
    let mut collecting = None;
    for _ in 0..ATTEMPTS_MAX {
        let (mut result, mut last) = (start(), None::<String>);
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
            let goes_on = take(&mut result, &more).is_continue();
            if !goes_on || !has_more {
                return Ok((result, state, goes_on));
            }
            last = Some(more.get(more.len() - 1).to_owned());
            collecting.get_or_insert_with(|| lock(&shared.collecting_children));
        }
    }
    Err(ApiError::new(503, format!("the children of {path} change too fast to be listed")))
}

/// Returns the sorted names of a znode's children, if they fit in memory. A long list that changes constantly may be
/// out of date, by at most the returned time.
fn sorted_names(shared: &Shared, caller: &Caller, path: &str) -> ApiResult<Option<(Arc<Names>, Duration)>> {
    let (wanted, max) = (path.to_owned(), names_max(shared));
    let now = shared.view(caller, move |view| Ok(state(&view.readable(&wanted)?)))?;
    if let Some(names) = shared.child_lists().find(path, now) {
        return Ok(Some(names));
    }
    let began = Instant::now();
    let start = || Names { memory: Some(Reservation::of(&shared.names)), ..Names::default() };
    let (mut names, state, is_whole) = scan((shared, caller, path), start, |names, more| {
        // The names so far predict the rest, which spares reading most of a list that is far too long.
        let (bytes, count) = (names.bytes() + more.bytes(), (names.len() + more.len()).max(1));
        let fits = bytes <= max && (bytes / count).saturating_mul(now.2 as usize) / 2 <= max;
        if !fits || !names.memory.as_mut().is_some_and(|memory| memory.resize(bytes)) {
            return ControlFlow::Break(());
        }
        more.iter().for_each(|name| names.push(name));
        ControlFlow::Continue(())
    })?;
    if !is_whole {
        return Ok(None);
    }
    names.sort();
    let (names, took, now) = (Arc::new(names), began.elapsed(), Instant::now());
    let cached = CachedList { path: path.to_owned(), state, names: Arc::clone(&names), took, read: now, used: now };
    shared.child_lists().insert(cached, max);
    Ok(Some((names, Duration::ZERO)))
}

/// Selects one page from names that pass in their order.
#[derive(Clone, Default)]
struct Page<'a> {
    /// Only the names that contain this, in lower case, count.
    filter: &'a str,
    /// The name on which the page is centred, unless `from` is given.
    near: Option<&'a str>,
    limit: usize,
    from: Option<usize>,
    /// The number of names that have counted.
    count: usize,
    /// The position of `near`.
    at: Option<usize>,
    /// The names of the page, or the last half of a page while `from` is unknown.
    names: VecDeque<String>,
}

impl Page<'_> {
    fn take(&mut self, name: &str) {
        if !self.filter.is_empty() && !name.to_lowercase().contains(self.filter) {
            return;
        }
        if self.near == Some(name) {
            self.at = Some(self.count);
            self.from.get_or_insert(self.count - self.names.len());
        }
        if self.from.is_none_or(|from| from <= self.count && self.names.len() < self.limit) {
            self.names.push_back(name.to_owned());
        }
        if self.from.is_none() && self.names.len() > self.limit / 2 {
            self.names.pop_front();
        }
        self.count += 1;
    }

    /// Returns whether later names cannot change the page. With a filter, they must all be counted.
    fn is_complete(&self) -> bool {
        let is_placed = self.from.is_some() && self.near.is_some() == self.at.is_some();
        is_placed && self.filter.is_empty() && self.names.len() == self.limit
    }

    fn of_sorted(mut self, names: &Names) -> Self {
        self.at = self.near.take().map(|name| names.find(name));
        let from = *self.from.get_or_insert(self.at.unwrap_or(0).saturating_sub(self.limit / 2));
        if self.filter.is_empty() {
            self.names = (from..names.len()).take(self.limit).map(|i| names.get(i).to_owned()).collect();
            self.count = names.len();
        } else {
            names.iter().for_each(|name| self.take(name));
        }
        self
    }
}

/// Handles `GET children`: returns one page of children, each with a preview of its value.
pub(super) fn children(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let path = path_of(request)?;
    let limit = request.number("limit")?.unwrap_or(100).min(PAGE_MAX);
    let (filter, near) = (&request.parameter("filter").unwrap_or_default().to_lowercase(), request.parameter("near"));
    let from = request.number("from")?.or_else(|| near.is_none().then_some(0));
    let empty = Page { filter, near, limit, from, ..Page::default() };
    let (page, total, is_sorted, age) = if let Some((names, age)) = sorted_names(shared, caller, &path)? {
        (empty.of_sorted(&names), names.len(), true, age)
    } else {
        let take = |page: &mut Page<'_>, more: &Names| {
            more.iter().for_each(|name| page.take(name));
            if page.is_complete() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        let (page, (.., total), _) = scan((shared, caller, &path), || empty.clone(), take)?;
        (page, total as usize, false, Duration::ZERO)
    };
    let Page { count, at, from, names: wanted, .. } = page;
    let (from, count) =
        (from.unwrap_or(count - wanted.len().min(count)), if filter.is_empty() { total } else { count });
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
            "sorted": is_sorted,
            "names_age_ms": age.as_millis() as u64,
            "children": rows,
        }))
    })?;
    Ok(ApiResponse::json(&found))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_of_passing_names_is_the_one_that_the_whole_list_gives() {
        let mut names = Names::default();
        (10..40).for_each(|n| names.push(&format!("N{n}")));
        let places = (0..32).map(|from| (Some(from), None)).chain(names.iter().map(|name| (None, Some(name))));
        for ((from, near), limit) in places.flat_map(|place| [0, 1, 2, 5, 50].map(|limit| (place, limit))) {
            for filter in if near.is_some() { &[""][..] } else { &["", "n2", "x"] } {
                let mut page = Page { filter, near, limit, from, ..Page::default() };
                let whole = page.clone().of_sorted(&names);
                let _ = names.iter().any(|name| {
                    page.take(name);
                    page.is_complete()
                });
                assert_eq!((page.from, page.at, page.names), (whole.from, whole.at, whole.names));
            }
        }
    }

    #[test]
    fn names_are_sorted_and_searchable() {
        let mut names = Names::default();
        ["b", "ä", "a-10", "a-9", ""].iter().for_each(|name| names.push(name));
        names.sort();
        let all: Vec<&str> = names.iter().collect();
        assert_eq!(all, ["", "a-10", "a-9", "b", "ä"]);
        assert_eq!((names.find("a-9"), names.find("a"), names.find("zz")), (2, 1, 4));
    }
}
