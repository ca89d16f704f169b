//! Models quotas (docs/protocol/client.md 10). Limits and usage are stored as text in znodes under /zookeeper/quota.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use bytes::Bytes;
use quorate_core::ids::Zxid;

use super::{Model, Znode};

const ROOT: &str = "/zookeeper/quota";
const LIMITS: &str = "/zookeeper_limits";
const STATS: &str = "/zookeeper_stats";
/// The keys of each kind of usage, which are also those of its soft limit, and of its hard limit.
const KINDS: [(&str, &str); 2] = [("count", "countHardLimit"), ("bytes", "byteHardLimit")];

/// A subtree that has or had a limits or a stats znode.
#[derive(Clone, Debug)]
pub(super) struct Quota {
    pub(super) top: Rc<str>,
    limits: Rc<str>,
    pub(super) stats: Rc<str>,
    /// Whether the stats znode has counted every change in the subtree since it was created, and no client has
    /// written it. It misses the changes under a deeper quota, and those while there is no limits znode.
    pub(super) is_plain_count: bool,
}

/// The quotas of a model.
#[derive(Clone, Debug, Default)]
pub(super) struct Quotas {
    pub(super) all: Vec<Quota>,
    /// The zxids at which the text of a stats znode changed its length without an operation on it, with the change.
    pub(super) rewrites: VecDeque<(i64, i64)>,
    /// The zxid of the last transaction with an operation on a stats znode.
    last_edit: i64,
}

/// How a write relates to its quota, in ascending order of severity.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Excess {
    None,
    /// The leader logs a warning.
    Logged,
    /// The leader also refuses the write.
    Refused,
}

/// Returns the subtree whose limits or stats znode this is, and whether it is the stats znode. "/" has no quota.
pub(super) fn quota_znode(path: &str) -> Option<(&str, bool)> {
    let rest = path.strip_prefix(ROOT)?;
    let found = rest.strip_suffix(STATS).map(|top| (top, true)).or_else(|| Some((rest.strip_suffix(LIMITS)?, false)));
    found.filter(|(top, _)| top.starts_with('/'))
}

/// Returns whether this is a stats znode, whose data changes without an operation on it.
pub(super) fn is_usage(path: &str) -> bool {
    quota_znode(path).is_some_and(|(_, is_stats)| is_stats)
}

impl Quota {
    fn covers(&self, path: &str) -> bool {
        path.strip_prefix(&*self.top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

/// Parses a text like `count=5,bytes=100=;byteHardLimit=200`. The last number for a key counts, and -1 unsets the keys
/// in [`KINDS`].
fn parse(text: Option<&[u8]>) -> BTreeMap<&str, i64> {
    let text = text.and_then(|text| std::str::from_utf8(text).ok()).unwrap_or_default();
    let pairs = text.split([',', ';']).filter_map(|pair| pair.split_once('='));
    let mut values = BTreeMap::new();
    values.extend(pairs.filter_map(|(key, value)| Some((key, value.trim_end_matches('=').parse::<i64>().ok()?))));
    values.retain(|key, value| *value != -1 || !KINDS.iter().any(|(soft, hard)| key == soft || key == hard));
    values
}

/// Writes the text of a stats znode, which keeps the `other` keys that a client has put there.
fn stats_text((count, bytes): (i64, i64), other: &BTreeMap<&str, i64>) -> String {
    let other: Vec<String> = other.iter().map(|(key, value)| format!(";{key}={value}")).collect();
    format!("count={count},bytes={bytes}{}{}", if other.is_empty() { "" } else { "=" }, other.concat())
}

impl Model {
    /// Returns the index of the deepest quota that covers `path` and has a limits znode at this zxid.
    fn deepest_quota(&self, path: &str, at: i64) -> Option<usize> {
        let has_limits = |quota: &Quota| self.znodes.get(&quota.limits).is_some_and(|node| node.at(at).is_some());
        let covering = self.quotas.all.iter().enumerate().filter(|(_, quota)| quota.covers(path) && has_limits(quota));
        covering.max_by_key(|(_, quota)| quota.top.len()).map(|(i, _)| i)
    }

    fn values_at(&self, path: &str, at: i64) -> BTreeMap<&str, i64> {
        parse(self.znodes.get(path).and_then(|node| node.at(at)?.data.as_deref()))
    }

    /// Compares a write with the limits and the usage at the leader's last applied zxid `at`. Transactions in flight
    /// count for neither.
    pub(super) fn quota_excess(&self, at: i64, path: &str, count: i64, bytes: i64) -> Excess {
        let Some(quota) = self.deepest_quota(path, at).map(|i| &self.quotas.all[i]) else { return Excess::None };
        let (limits, usage) = (self.values_at(&quota.limits, at), self.values_at(&quota.stats, at));
        let limit = |key: &str| limits.get(key).copied().filter(|limit| *limit >= 0);
        let excess = |((key, hard), more): ((&str, &str), i64)| {
            let Some(after) = usage.get(key).filter(|_| more != 0).map(|used| used.saturating_add(more)) else {
                return Excess::None;
            };
            match (limit(hard), limit(key)) {
                (Some(hard), _) if after > hard && self.rules.enforce_quota => Excess::Refused,
                (Some(limit), _) | (None, Some(limit)) if after > limit => Excess::Logged,
                _ => Excess::None,
            }
        };
        KINDS.into_iter().zip([count, bytes]).map(excess).max().unwrap_or(Excess::None)
    }

    /// Updates the quotas after a znode was created (`count` is 1), deleted (-1) or given new data (0).
    pub(super) fn account(&mut self, zxid: i64, path: &str, count: i64, bytes: i64) {
        if let Some((top, is_stats)) = quota_znode(path) {
            let i = self.quotas.all.iter().position(|quota| *quota.top == *top).unwrap_or_else(|| {
                let [limits, stats] = [LIMITS, STATS].map(|name| format!("{ROOT}{top}{name}").into());
                self.quotas.all.push(Quota { top: top.into(), limits, stats, is_plain_count: false });
                self.quotas.all.len() - 1
            });
            if is_stats {
                self.quotas.last_edit = zxid;
                self.quotas.all[i].is_plain_count = count > 0;
            }
            if is_stats && count > 0 {
                self.write_usage(zxid, i, stats_text(self.usage(top), &BTreeMap::new()));
            }
        }
        let deepest = self.deepest_quota(path, zxid);
        for (i, quota) in self.quotas.all.iter_mut().enumerate() {
            quota.is_plain_count &= deepest == Some(i) || !quota.covers(path);
        }
        let Some(i) = deepest else { return };
        let mut values = self.values_at(&self.quotas.all[i].stats, zxid);
        let usage = match (values.remove("count"), values.remove("bytes")) {
            (Some(old_count), Some(old_bytes)) => (old_count.wrapping_add(count), old_bytes.wrapping_add(bytes)),
            _ => self.usage(&self.quotas.all[i].top),
        };
        self.write_usage(zxid, i, stats_text(usage, &values));
    }

    /// Replaces the data of a quota's stats znode, if it exists. Its stat does not change.
    fn write_usage(&mut self, zxid: i64, quota: usize, text: String) {
        let path = &self.quotas.all[quota].stats;
        let Some(node) = self.znodes.get_mut(path) else { return };
        let Some(old) = node.now() else { return };
        let mut new = old.clone();
        new.data = Some(Bytes::from(text));
        self.footprint.replace(path, Some(old), Some(&new));
        let growth = i64::from(new.stat().data_length - old.stat().data_length);
        self.quotas.rewrites.extend((growth != 0).then_some((zxid, growth)));
        node.put(zxid, Some(new));
        self.aging.push_back((zxid, path.clone()));
    }

    /// Returns the bytes by which stats znodes have grown since `applied`, which a leader at that zxid cannot know.
    /// Returns `None` if an operation has written one since, because the leader then has a length of its own for it.
    pub(crate) fn unforeseen_bytes(&self, applied: Zxid) -> Option<i64> {
        let later = self.quotas.rewrites.iter().rev().take_while(|(zxid, _)| *zxid > applied.0);
        (self.quotas.last_edit <= applied.0).then(|| later.map(|(_, growth)| growth).sum())
    }

    /// Returns the number of znodes and data bytes in a subtree, including its root.
    pub(super) fn usage(&self, top: &str) -> (i64, i64) {
        let below = format!("{top}/");
        let own = self.znodes.get(top).into_iter();
        let range = self.znodes.range((std::ops::Bound::Excluded(below.as_str()), std::ops::Bound::Unbounded));
        let rest = range.take_while(|(p, _)| p.starts_with(&below)).map(|(_, node)| node);
        let lengths = own.chain(rest).filter_map(Znode::now).map(|state| i64::from(state.stat().data_length));
        lengths.fold((0, 0), |(count, bytes), length| (count + 1, bytes + length))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stats_keep_unknown_keys_and_drop_unset_limits() {
        let mut values = parse(Some(b"count=9,count=2,bytes=x,bytes=3=;z=-1;countHardLimit=-1;byteHardLimit=7"));
        assert_eq!((values.remove("count"), values.remove("bytes")), (Some(2), Some(3)));
        assert_eq!(stats_text((4, 5), &values), "count=4,bytes=5=;byteHardLimit=7;z=-1");
    }

    #[test]
    fn the_root_has_no_quota() {
        assert_eq!(quota_znode("/zookeeper/quota/a/b/zookeeper_stats"), Some(("/a/b", true)));
        assert_eq!(quota_znode("/zookeeper/quota/zookeeper_limits"), None);
    }
}
