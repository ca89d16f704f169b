//! Searches znode names and values. The tree is traversed in batches, so that client requests can run in between.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use quorate_client::paths;
use quorate_core::tree::NodeRef;
use quorate_core::wire::records::perm;
use serde_json::{Value, json};

use crate::Shared;
use crate::caller::Caller;
use crate::request::{Request, RequestExt as _};
use crate::response::{ApiError, ApiResponse, ApiResult};
use crate::tree::{TreeView, is_listed};

/// The amount of work in one batch, in znodes. Every 64 bytes of a searched value count as one more znode.
const BATCH_SIZE: usize = 10_000;
/// The maximum number of bytes that are searched in one value.
const VALUE_MAX: usize = 64 << 10;
/// The maximum number of path matches in a response, and also of value matches.
const HITS_MAX: usize = 20;
/// How long one request searches before it returns partial results.
const TIMEOUT: Duration = Duration::from_secs(4);
/// The number of checkpoints that are kept. If znodes are deleted between batches, the search resumes at the newest
/// checkpoint that still exists.
const CHECKPOINTS_MAX: usize = 64;
/// The number of znodes between two checkpoints.
const CHECKPOINT_INTERVAL: usize = 500;
/// The minimum length in bytes of a query that is also matched against values. Shorter queries match only names.
const VALUE_QUERY_MIN: usize = 3;
/// The maximum size of the cursor that resumes a search, in bytes. The cursor must fit in a query string.
const CURSOR_MAX: usize = 4096;
/// The number of bytes of context shown after a match in a value. Half as many are shown before it.
const CONTEXT_BYTES: usize = 32;

/// Converts to lower case each letter that keeps its length in bytes, so that offsets stay valid in the original.
fn fold(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let lower = |c: char| c.to_lowercase().next().filter(|lower| lower.len_utf8() == c.len_utf8()).unwrap_or(c);
    text.chars().map(lower).collect()
}

/// Returns the offset of the folded `needle` in `text`, ignoring case. The time is linear in the length of `text`.
fn position(text: &str, needle: &str) -> Option<usize> {
    if text.len() < needle.len() { None } else { fold(text).find(needle) }
}

/// The results and the position of a search in progress.
#[derive(Clone, Debug, Default)]
struct Search {
    paths: Vec<Value>,
    values: Vec<Value>,
    looked: usize,
    /// The number of values that are longer than the part that was searched.
    cut: usize,
    checkpoints: VecDeque<String>,
    done: bool,
}

/// Appends a child's name to `path`.
fn enter(path: &mut String, name: &str) {
    if path.len() > 1 {
        path.push('/');
    }
    path.push_str(name);
}

/// Removes the last component of `path`. Returns `false` if `path` is the root.
fn leave(path: &mut String) -> bool {
    let Some(at) = path.rfind('/').filter(|_| path.len() > 1) else { return false };
    path.truncate(at.max(1));
    true
}

/// Returns the next znode in depth-first order and updates `path`. Skips the descendants of znodes that the caller may
/// not read.
fn next_node<'a>(view: &TreeView<'a>, node: NodeRef<'a>, path: &mut String) -> Option<NodeRef<'a>> {
    if let Some(child) = node.first_child().filter(|_| view.permits(&node, perm::READ)) {
        enter(path, child.name());
        return Some(child);
    }
    let mut at = node;
    while leave(path) {
        if let Some(next) = at.younger() {
            enter(path, next.name());
            return Some(next);
        }
        at = view.tree.node(path)?;
    }
    None
}

fn hit(view: &TreeView<'_>, node: &NodeRef<'_>, path: &str) -> Value {
    let below = if view.permits(node, perm::READ) { node.below() } else { 0 };
    json!({ "path": path, "below": below })
}

/// Returns whether `path` is already among the matches. A resumed search may visit a znode twice.
fn contains_path(hits: &[Value], path: &str) -> bool {
    hits.iter().any(|hit| hit["path"] == path)
}

impl Search {
    /// Resumes a search from the cursor that an earlier response returned.
    fn resume(marks: &str) -> Self {
        let checkpoints = marks.lines().filter(|path| paths::check(path).is_ok()).map(str::to_owned).collect();
        Self { checkpoints, ..Self::default() }
    }

    /// Returns the cursor that resumes the search: the znode paths of the latest checkpoints, newest last, one per line
    /// (paths cannot contain line breaks). The ancestors of the newest path come first, so that the search can resume
    /// at one of them if the znodes at all checkpoints have been deleted.
    fn cursor(&self) -> String {
        let newest = self.checkpoints.back().map_or("/", String::as_str);
        let parents = std::iter::successors(paths::parent(newest), |path| paths::parent(path));
        let mut remaining = CURSOR_MAX;
        let fits = |path: &&str| {
            let rest = remaining.checked_sub(path.len() + 1);
            remaining = rest.unwrap_or(remaining);
            rest.is_some()
        };
        let latest = self.checkpoints.iter().rev().take(CHECKPOINTS_MAX / 4).map(String::as_str);
        let mut kept: Vec<&str> = latest.chain(parents).filter(fits).collect();
        kept.reverse();
        kept.join("\n")
    }

    /// Returns whether the search has as many matches as a response can hold. Going on would drop some.
    fn is_full(&self) -> bool {
        self.paths.len().max(self.values.len()) >= HITS_MAX
    }

    fn visit(&mut self, view: &TreeView<'_>, node: &NodeRef<'_>, path: &str, needle: &str) -> usize {
        self.looked += 1;
        let place = if needle.contains('/') { path } else { node.name() };
        if position(place, needle).is_some() && !contains_path(&self.paths, path) {
            self.paths.push(hit(view, node, path));
        }
        let data = node.data().unwrap_or_default();
        let data = &data[..data.len().min(VALUE_MAX)];
        if data.is_empty() || needle.len() < VALUE_QUERY_MIN || !view.permits(node, perm::READ) {
            return 1;
        }
        self.cut += usize::from(node.data().is_some_and(|all| all.len() > VALUE_MAX));
        let text = String::from_utf8_lossy(data);
        if let Some(at) = position(&text, needle).filter(|_| !contains_path(&self.values, path)) {
            let from = text.floor_char_boundary(at.saturating_sub(CONTEXT_BYTES / 2));
            let to = text.floor_char_boundary(at + needle.len() + CONTEXT_BYTES);
            self.values.push(json!({ "path": path, "text": text[from..to] }));
        }
        1 + data.len() / 64
    }

    /// Records `path` as a checkpoint.
    fn checkpoint(&mut self, path: &str) {
        if self.checkpoints.len() == CHECKPOINTS_MAX {
            self.checkpoints.pop_front();
        }
        self.checkpoints.push_back(path.to_owned());
    }

    /// Searches one batch of znodes.
    fn run_batch(&mut self, view: &TreeView<'_>, needle: &str) {
        let there =
            self.checkpoints.iter().rev().find(|path| view.tree.node(path).is_some() && is_listed(view, "/", path));
        let mut path = there.cloned().unwrap_or_else(|| "/".to_owned());
        let Some(mut node) = view.tree.node(&path) else { return };
        let mut work = 0;
        while work < BATCH_SIZE {
            let Some(next) = next_node(view, node, &mut path) else {
                self.done = true;
                return;
            };
            node = next;
            work += self.visit(view, &node, &path, needle);
            if self.looked.is_multiple_of(CHECKPOINT_INTERVAL) {
                self.checkpoint(&path);
            }
            if self.is_full() {
                break;
            }
        }
        self.checkpoint(&path);
    }
}

/// Handles `GET find`: returns the znodes whose name or value contains `q`. To resume a search, pass the `next` field
/// of the previous response as `from`.
pub(super) fn find(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let exact = request.required("q")?.trim().to_owned();
    let needle = fold(&exact);
    if needle.is_empty() {
        return Err(ApiError::new(400, "the parameter q is empty: pass the text to search for in names and values"));
    }
    let deadline = Instant::now() + TIMEOUT;
    let mut found = request.parameter("from").map(Search::resume).unwrap_or_default();
    let (zxid, exact) = shared.view(caller, move |view| {
        let is_visible = |(): &()| is_listed(view, paths::parent(&exact).unwrap_or("/"), &exact);
        let there = paths::check(&exact).ok().filter(is_visible).and_then(|()| view.tree.node(&exact));
        Ok((view.zxid(), there.map(|node| hit(view, &node, &exact))))
    })?;
    loop {
        let (part, mut next) = (needle.clone(), found);
        found = shared.view(caller, move |view| {
            next.run_batch(view, &part);
            Ok(next)
        })?;
        if found.done || found.is_full() || Instant::now() > deadline || shared.is_stopping() {
            break;
        }
    }
    let next = (!found.done).then(|| found.cursor());
    let Search { paths, values, looked, cut, done, .. } = found;
    let body = json!({
        "zxid": zxid.0, "exact": exact, "paths": paths, "values": values, "looked": looked, "cut": cut,
        "done": done, "next": next,
    });
    Ok(ApiResponse::json(&body))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_resumes_from_its_cursor() {
        let mut found = Search::default();
        (0..100).for_each(|n| found.checkpoint(&format!("/a/b/{n}")));
        let marks = found.cursor();
        assert!(marks.starts_with("/\n/a\n/a/b\n/a/b/84\n") && marks.ends_with("/a/b/98\n/a/b/99"), "{marks}");
        assert_eq!(Search::resume(&marks).checkpoints.back().unwrap(), "/a/b/99");
        // A checkpoint that is too long for the cursor is left out, and the others are kept.
        found.checkpoint(&format!("/a/{}", "x".repeat(CURSOR_MAX)));
        assert!(found.cursor().ends_with("/a/b/99"));
        assert!(Search::resume("no path\n/..\n").checkpoints.is_empty());
    }

    #[test]
    fn matching_ignores_case() {
        assert_eq!(position("İ Привет", &fold("пРИВЕТ")), Some(3));
        assert_eq!(
            (position("a Lock-1", "lock"), position("lock", "locks"), position("lo-lock", "lock")),
            (Some(2), None, Some(3))
        );
        assert_eq!((position("größe", "sse"), position("größe", "ß"), position("", "a")), (None, Some(4), None));
    }
}
