//! The live quotas, and whether they let a restore's writes pass (docs/protocol/client.md 10).

use std::collections::HashMap;

use quorate_core::error::ErrorCode;
use quorate_core::tree::quota::QuotaValues;
use quorate_support::text::name;

use super::change::{Action, Change};
use crate::failure::{At as _, Failure, Outcome};
use crate::subtree::Subtree;
use crate::{Client, Error, Write, paths};

const ROOT: &str = "/zookeeper/quota";
const LIMITS: &str = "/zookeeper_limits";
const STATS: &str = "/zookeeper_stats";
const UNITS: [&str; 2] = ["znodes", "bytes"];

/// A number for each of [`UNITS`].
type Amounts = [Option<i64>; 2];

/// The hard limits and the usage of one subtree.
#[derive(Clone, Copy, Debug, Default)]
struct Quota {
    limits: Amounts,
    used: Amounts,
}

/// The quotas by the roots of their subtrees.
#[derive(Clone, Debug, Default)]
pub(super) struct Quotas(HashMap<String, Quota>);

/// Returns whether the path is below `/zookeeper/quota`.
pub(super) fn is_quota(path: &str) -> bool {
    path.strip_prefix(ROOT).is_some_and(|rest| rest.starts_with('/'))
}

/// Returns the root of the subtree that the znode `path` holds the `values` of.
fn subject<'a>(path: &'a str, values: &str) -> Option<&'a str> {
    path.strip_prefix(ROOT)?.strip_suffix(values).filter(|root| root.starts_with('/'))
}

fn hard_limits(data: Option<&[u8]>) -> Amounts {
    let values = QuotaValues::parse(data);
    [values.count_hard, values.bytes_hard].map(|limit| limit.filter(|limit| *limit >= 0))
}

impl Quotas {
    /// Reads all quotas. Returns `None` if an ACL hides some.
    pub(super) fn read(client: &Client) -> Outcome<Option<Self>> {
        match client.children(ROOT, false) {
            Err(Error::Refused(ErrorCode::NoNode)) => return Ok(Some(Self::default())),
            Err(Error::Refused(_)) => return Ok(None),
            listed => _ = listed.at(ROOT)?,
        }
        let Ok(subtree) = Subtree::read(client, ROOT, false, usize::MAX)?.require_complete() else { return Ok(None) };
        let mut quotas: HashMap<String, Quota> = HashMap::new();
        for values in [LIMITS, STATS] {
            let paths = subtree.nodes.iter().map(|node| node.path.as_str());
            let read = client.values_of_each(paths.filter(|path| subject(path, values).is_some()), |path, value| {
                let (root, data) = match value {
                    Err(Error::Refused(ErrorCode::NoNode)) => return Ok(()),
                    value => (subject(path, values).unwrap_or_default(), value?.0),
                };
                if values == LIMITS {
                    quotas.entry(root.to_owned()).or_default().limits = hard_limits(data.as_deref());
                } else if let Some(quota) = quotas.get_mut(root) {
                    let used = QuotaValues::parse(data.as_deref());
                    quota.used = [used.count, used.bytes];
                }
                Ok(())
            });
            read.at(ROOT)?;
        }
        Ok(Some(Self(quotas)))
    }

    pub(super) fn has_hard_limits(&self) -> bool {
        self.0.values().any(|quota| quota.limits != [None; 2])
    }

    /// Returns the root of the quota that applies to `path`, which is the deepest one.
    pub(super) fn root_of<'a>(&self, path: &'a str) -> Option<&'a str> {
        std::iter::successors(Some(path), |path| paths::parent(path)).find(|root| self.0.contains_key(*root))
    }

    /// Returns whether this value for the znode `path` raises or removes a hard limit.
    pub(super) fn is_lifted_by(&self, path: &str, data: Option<&[u8]>) -> bool {
        let Some(quota) = subject(path, LIMITS).and_then(|root| self.0.get(root)) else { return false };
        let mut limits = quota.limits.into_iter().zip(hard_limits(data));
        limits.any(|(old, new)| old.unwrap_or(i64::MAX) < new.unwrap_or(i64::MAX))
    }

    /// Fails if a hard quota would refuse one of the changes. New quotas do not count, because they are created last.
    pub(super) fn check(mut self, changes: &[Change<'_>]) -> Outcome {
        for change in changes {
            let ((path, write), (znodes, bytes)) = (change.write(), change.growth());
            match (subject(path, LIMITS), write) {
                (Some(root), Write::Delete) => _ = self.0.remove(root),
                (Some(root), Write::Set(data)) => self.0.entry(root.to_owned()).or_default().limits = hard_limits(data),
                _ => {}
            }
            let Some((root, quota)) = self.root_of(path).and_then(|root| Some((root, self.0.get_mut(root)?))) else {
                continue;
            };
            for (kind, growth) in [znodes, bytes].into_iter().enumerate().filter(|(_, growth)| *growth != 0) {
                let Some(needed) = quota.used[kind].map(|used| used.saturating_add(growth)) else { continue };
                if let Some(limit) = quota.limits[kind].filter(|limit| needed > *limit)
                    && change.action() != Action::Delete
                {
                    return Err(exceeded(change, root, &format!("{limit} {}", UNITS[kind])));
                }
                if change.action() != Action::Counter {
                    quota.used[kind] = Some(needed);
                }
            }
        }
        Ok(())
    }
}

fn exceeded(change: &Change<'_>, root: &str, limit: &str) -> Failure {
    let (path, root) = (name(&change.path), name(root));
    let hint = "raise the quota with `setquota` in `quorate cli`, or remove it with `delquota`";
    if change.action() == Action::Counter {
        let what = format!("raising the sequence counter of {path} needs a temporary child");
        return Failure::new(format!("{what}, which would exceed the hard quota of {limit} on {root}"))
            .hint(format!("{hint}, or pass --skip-counters if sequential names may repeat"));
    }
    Failure::new(format!("restoring {path} would exceed the hard quota of {limit} on {root}")).hint(hint)
}
