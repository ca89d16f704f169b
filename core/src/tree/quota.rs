//! Quotas. Their limits and usage are stored as text in znodes below /zookeeper/quota (docs/protocol/client.md 10).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use core::fmt::Write;

use serde::{Deserialize, Serialize};

use super::DataTree;
use super::arena::NodeId;

const ROOT: &str = "/zookeeper/quota";
const LIMITS: &str = "zookeeper_limits";
const STATS: &str = "zookeeper_stats";
const COUNT: &str = "count";
const BYTES: &str = "bytes";

/// The values in a quota's limits or stats znode. `None` means that the value is not set, so there is no limit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct QuotaValues {
    /// The number of znodes (`count`): a soft limit, or the current usage.
    pub count: Option<i64>,
    /// The number of data bytes (`bytes`): a soft limit, or the current usage.
    pub bytes: Option<i64>,
    /// The hard limit on the number of znodes (`countHardLimit`).
    pub count_hard: Option<i64>,
    /// The hard limit on the number of data bytes (`byteHardLimit`).
    pub bytes_hard: Option<i64>,
    /// Unrecognised keys, which are preserved.
    other: BTreeMap<String, i64>,
}

impl QuotaValues {
    /// Parses `count=N,bytes=N=;byteHardLimit=N;countHardLimit=N`. Malformed entries are ignored, so parsing never
    /// fails.
    #[must_use]
    pub fn parse(data: Option<&[u8]>) -> Self {
        let mut numbers = Self::default();
        let text = core::str::from_utf8(data.unwrap_or_default()).unwrap_or_default();
        for pair in text.split([',', ';']) {
            let Some((key, value)) = pair.split_once('=') else { continue };
            let Ok(value) = value.trim_end_matches('=').parse::<i64>() else { continue };
            // In a limits znode, -1 means "no limit". It never occurs as a usage value.
            match key {
                COUNT => numbers.count = Some(value).filter(|n| *n != -1),
                BYTES => numbers.bytes = Some(value).filter(|n| *n != -1),
                "countHardLimit" => numbers.count_hard = Some(value).filter(|n| *n != -1),
                "byteHardLimit" => numbers.bytes_hard = Some(value).filter(|n| *n != -1),
                other => _ = numbers.other.insert(other.into(), value),
            }
        }
        numbers
    }

    /// Formats the values for a quota znode. An extra '=' precedes any further keys, so that ZooKeeper 3.4 can still
    /// parse the text.
    #[must_use]
    pub fn text(&self) -> String {
        let mut out = format!("{COUNT}={},{BYTES}={}", self.count.unwrap_or(-1), self.bytes.unwrap_or(-1));
        let mut more = self.other.clone();
        let hard = [("byteHardLimit", self.bytes_hard), ("countHardLimit", self.count_hard)];
        more.extend(hard.into_iter().filter_map(|(key, n)| n.map(|n| (key.into(), n))));
        if !more.is_empty() {
            out.push('=');
        }
        for (key, n) in more {
            // Writing to a String cannot fail.
            let _ = write!(out, ";{key}={n}");
        }
        out
    }
}

/// The quota that applies to a path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Quota<'a> {
    /// The root path of the subtree that the quota covers.
    pub prefix: &'a str,
    /// The configured limits.
    pub limit: QuotaValues,
    /// The current usage, counting only applied transactions.
    pub used: QuotaValues,
}

/// The root paths of the subtrees that have a quota.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Quotas {
    prefixes: BTreeSet<String>,
}

impl Quotas {
    /// Returns the root of the deepest subtree with a quota that contains `path`. This may be `path` itself.
    #[inline]
    fn deepest(&self, path: &str) -> Option<&str> {
        if self.prefixes.is_empty() { None } else { self.search(path) }
    }

    fn search(&self, path: &str) -> Option<&str> {
        let mut at = path;
        while !at.is_empty() {
            if let Some(found) = self.prefixes.get(at) {
                return Some(found);
            }
            at = &at[..at.rfind('/')?];
        }
        None
    }
}

/// Splits a path below /zookeeper/quota into the root of the subtree that it describes and the znode's name. A quota on
/// "/" is not supported.
fn quota_node(path: &str) -> Option<(&str, &str)> {
    let (prefix, name) = path.strip_prefix(ROOT)?.rsplit_once('/')?;
    if prefix.starts_with('/') { Some((prefix, name)) } else { None }
}

/// Returns whether `path` is the limits or stats znode of a quota.
pub(crate) fn holds_quota_values(path: &str) -> bool {
    matches!(quota_node(path), Some((_, LIMITS | STATS)))
}

impl DataTree {
    /// Returns the quota that a write to `path` is checked against. If quotas are nested, only the deepest applies.
    #[must_use]
    pub fn quota(&self, path: &str) -> Option<Quota<'_>> {
        let prefix = self.quotas.deepest(path)?;
        let numbers = |name| QuotaValues::parse(self.node(&format!("{ROOT}{prefix}/{name}")).and_then(|n| n.data()));
        Some(Quota { prefix, limit: numbers(LIMITS), used: numbers(STATS) })
    }

    /// Updates the quotas after a znode was created.
    pub(super) fn quota_created(&mut self, path: &str, bytes: usize) {
        match quota_node(path) {
            Some((prefix, LIMITS)) => _ = self.quotas.prefixes.insert(prefix.into()),
            Some((prefix, STATS)) => self.recompute_usage(prefix),
            _ => {}
        }
        self.add_quota_usage(path, bytes as i64, 1);
    }

    /// Updates the quotas after a znode was deleted.
    pub(super) fn quota_deleted(&mut self, path: &str, bytes: usize) {
        if let Some((prefix, LIMITS)) = quota_node(path) {
            self.quotas.prefixes.remove(prefix);
        }
        self.add_quota_usage(path, -(bytes as i64), -1);
    }

    /// Adds to the usage of the deepest quota that covers `path`. The data of the stats znode changes, but its stat
    /// does not.
    #[inline]
    pub(super) fn add_quota_usage(&mut self, path: &str, bytes: i64, count: i64) {
        if self.has_quotas() {
            self.update_usage(path, bytes, count);
        }
    }

    /// Returns whether any subtree has a quota.
    pub(crate) fn has_quotas(&self) -> bool {
        !self.quotas.prefixes.is_empty()
    }

    fn update_usage(&mut self, path: &str, bytes: i64, count: i64) {
        let Some(prefix) = self.quotas.deepest(path) else { return };
        let Some(id) = self.find(&format!("{ROOT}{prefix}/{STATS}")) else { return };
        let mut numbers = QuotaValues::parse(self.nodes.data(id));
        if let (Some(old_count), Some(old_bytes)) = (numbers.count, numbers.bytes) {
            numbers.count = Some(old_count.wrapping_add(count));
            numbers.bytes = Some(old_bytes.wrapping_add(bytes));
        } else {
            // The stats znode was overwritten with invalid text, so the usage is counted again.
            let prefix = String::from(prefix);
            self.count_usage(&prefix, &mut numbers);
        }
        self.write_usage(id, &numbers);
    }

    /// Recounts the usage of a subtree, if the subtree has a stats znode.
    pub(super) fn recompute_usage(&mut self, prefix: &str) {
        let Some(id) = self.find(&format!("{ROOT}{prefix}/{STATS}")) else { return };
        let mut numbers = QuotaValues::default();
        self.count_usage(prefix, &mut numbers);
        self.write_usage(id, &numbers);
    }

    fn count_usage(&mut self, prefix: &str, numbers: &mut QuotaValues) {
        let top = self.find(prefix);
        numbers.count = Some(top.map_or(0, |top| i64::from(self.nodes.get(top).below) + 1));
        numbers.bytes = Some(top.map_or(0, |top| self.subtree_bytes(top)));
    }

    fn write_usage(&mut self, id: NodeId, numbers: &QuotaValues) {
        // The path can be empty, because znodes below /zookeeper/ are excluded from the tree digest.
        self.set_data(id, "", Some(numbers.text().as_bytes()), |_| {});
    }

    /// Finds the quotas in a freshly loaded tree. The usage in a fuzzy snapshot is unreliable and is recomputed. The
    /// usage in an exact snapshot is kept: with nested quotas it is not a plain count, and it must match that of
    /// servers that did not restart.
    pub(super) fn load_quotas(&mut self, exact: bool) {
        let Some(top) = self.find(ROOT) else { return };
        let limits = self.subtree(top).filter(|(_, node)| self.nodes.name(node) == LIMITS);
        let paths: BTreeSet<String> = limits.map(|(id, _)| super::node_ref::path_text(&self.nodes, id)).collect();
        for path in paths {
            if let Some((prefix, _)) = quota_node(&path) {
                if !exact {
                    self.recompute_usage(prefix);
                }
                self.quotas.prefixes.insert(prefix.into());
            }
        }
    }
}
