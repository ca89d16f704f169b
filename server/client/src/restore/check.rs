//! Finds what would stop a restore halfway, before it writes.

use std::collections::HashSet;

use quorate_core::error::ErrorCode;
use quorate_core::tree::memory::{EPHEMERAL_BYTES, ZNODE_BYTES, acl_bytes};
use quorate_core::wire::client::virtual_znodes::WriteLimits;
use quorate_core::wire::records::{Acl, perm};
use quorate_support::text::{name, size};

use super::change::{Action, Change};
use super::plan::Plan;
use crate::failure::{Failure, Outcome};
use crate::{Client, Error, Write, counters, frame_limit};

impl Plan<'_> {
    /// Fails if the servers would refuse one of the changes. It adds a warning for what it cannot find out.
    pub fn check(&mut self, client: &Client) -> Outcome {
        self.check_remaining(client)
            .map_err(|failure| Failure { text: format!("{}; nothing was written", failure.text), ..failure })
    }

    /// Like [`Plan::check`], for a restore that may have written already.
    pub fn check_remaining(&mut self, client: &Client) -> Outcome {
        self.check_counters()?;
        let mut body = Vec::new();
        let longest = self.changes.iter().max_by_key(|change| {
            body.clear();
            change.encode(&mut body);
            body.len()
        });
        frame_limit::check_lengths(client, longest.map(Change::write))?;
        self.check_ttls(client)?;
        if let Some(path) = self.permissions.check(client)? {
            let path = name(path);
            self.warnings
                .push(format!("cannot check whether the restored ACL of {path} lets this session create its children"));
        }
        if self.quotas.has_hard_limits() {
            self.quotas.clone().check(&self.changes)?;
        }
        self.limits.map_or(Ok(()), |limits| self.check_paths(&limits).and_then(|()| self.check_budget(&limits)))
    }

    fn check_counters(&self) -> Outcome {
        let counters = || self.changes.iter().filter(|change| change.action() == Action::Counter);
        if counters().map(|change| change.times() as u64).sum::<u64>() > counters::TOTAL_MAX
            && let Some(most) = counters().max_by_key(|change| change.times())
        {
            let what = format!(
                "the sequence counter of {} would have to be raised by {}, and the total is over the limit for an \
                 online restore",
                name(&most.path),
                most.times()
            );
            return Err(Failure::new(what).hint(
                "restore offline with `quorate restore --data-dir`, which keeps the counters, or pass --skip-counters \
                 if sequential names may repeat",
            ));
        }
        Ok(())
    }

    fn check_ttls(&self, client: &Client) -> Outcome {
        let with_ttl = self.changes.iter().find_map(|change| match change.write() {
            (path, Write::Create { mode, .. }) if mode.ttl.is_some() => Some((path, mode)),
            _ => None,
        });
        // This znode always exists, so nothing is created. A server checks its support for TTLs first.
        if let Some((path, mode)) = with_ttl
            && client.create("/zookeeper", None, vec![Acl::world(perm::ALL)], mode)
                == Err(Error::Refused(ErrorCode::Unimplemented))
        {
            return Err(Failure::new(format!("{} has a TTL, which the server does not support", name(path)))
                .hint("set extendedTypesEnabled=true on every server"));
        }
        Ok(())
    }

    fn check_paths(&self, limits: &WriteLimits) -> Outcome {
        for (path, _) in
            self.changes.iter().map(Change::write).filter(|(_, write)| matches!(write, Write::Create { .. }))
        {
            let depth = || path.bytes().filter(|byte| *byte == b'/').count() as u64;
            let key = if (1..path.len() as u64).contains(&limits.path_bytes) {
                "quorate.limits.pathBytes"
            } else if (1..path.len() as u64).contains(&limits.path_depth) && depth() > limits.path_depth {
                "quorate.limits.pathDepth"
            } else {
                continue;
            };
            return Err(Failure::new(format!("the path {} exceeds the server's {key}", name(path)))
                .hint(format!("raise {key} on every server, or restore offline")));
        }
        Ok(())
    }

    /// Follows the server's estimate (docs/memory.md) through the changes. ACLs that they free are not subtracted,
    /// because znodes elsewhere may use them.
    fn check_budget(&self, limits: &WriteLimits) -> Outcome {
        let (open, mut counted, mut latest) = ([Acl::world(perm::ALL)], HashSet::new(), std::ptr::null());
        let (mut estimate, mut peak) = (limits.tree_bytes, 0);
        for change in self.changes.iter().filter(|change| change.action() != Action::Counter) {
            let (znodes, bytes) = change.growth();
            let ephemeral = if change.seen().is_some_and(|seen| seen.is_ephemeral) { EPHEMERAL_BYTES } else { 0 };
            let mut growth = znodes * (ZNODE_BYTES + change.path.len() as u64 + ephemeral) as i64 + bytes;
            if let (_, Write::Create { acl, .. } | Write::SetAcl(acl)) = change.write()
                && std::mem::replace(&mut latest, acl.as_ptr()) != acl.as_ptr()
                && counted.insert(acl.as_ptr())
                && acl != open
                && !self.live_acls.contains(&*acl.iter().map(|entry| entry.clone().into_owned()).collect::<Vec<_>>())
            {
                growth += acl_bytes(acl) as i64;
            }
            estimate = estimate.saturating_add_signed(growth);
            if growth > 0 {
                peak = peak.max(estimate);
            }
        }
        if (1..peak).contains(&limits.budget_bytes) {
            let (needed, budget) = (size(peak), size(limits.budget_bytes));
            return Err(Failure::new(format!(
                "the restored tree needs {needed}, but the server's memory budget is {budget}"
            ))
            .hint("raise quorate.memory.budget on every server, delete other znodes, or restore less with --path"));
        }
        Ok(())
    }
}
