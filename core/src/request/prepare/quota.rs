//! Quota checks, which either reject a write or only log a warning (docs/protocol/client.md 10).

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::MemoryBudget;
use crate::error::ErrorCode;
use crate::ids::Millis;
use crate::mutant::plant;
use crate::request::prepare::PrepareContext;

/// The minimum interval between two quota warnings, in ms.
const WARNING_INTERVAL_MS: Millis = 10_000;

/// Rate-limits quota warnings and counts the writes that quotas reject.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct QuotaViolations {
    /// The earliest time of the next warning, in ms of the monotonic clock.
    next: Millis,
    /// The number of warnings suppressed since the last one was logged.
    silent: u64,
    text: Option<String>,
    /// The number of rejected writes per top-level znode.
    refused: BTreeMap<String, u64>,
}

impl QuotaViolations {
    pub(super) fn warn(&mut self, now: Millis, text: impl FnOnce() -> String) {
        if now < self.next {
            self.silent += 1;
            return;
        }
        self.next = now.saturating_add(WARNING_INTERVAL_MS);
        let mut text = text();
        if self.silent > 0 {
            text.push_str(&format!(", and {} other writes since the last message", self.silent));
        }
        self.silent = 0;
        self.text = Some(text);
    }

    fn count_rejection(&mut self, path: &str) {
        let name = path.trim_start_matches('/').split('/').next().unwrap_or_default();
        if let Some(times) = self.refused.get_mut(name) {
            *times += 1;
        } else if self.refused.len() < MemoryBudget::NAMESPACES && name.len() <= MemoryBudget::NAMESPACE_BYTES {
            self.refused.insert(name.into(), 1);
        }
    }

    /// Returns each top-level znode with the number of writes under it that a quota rejected.
    pub(super) fn refusals(&self) -> Vec<(String, u64)> {
        self.refused.iter().map(|(name, times)| (name.clone(), *times)).collect()
    }

    /// Takes the warning that is waiting to be logged, if any.
    pub(super) fn take(&mut self) -> Option<String> {
        self.text.take()
    }
}

impl PrepareContext<'_> {
    /// Checks a write against the quota of the nearest enclosing path, using the usage in the applied tree.
    ///
    /// Exceeding a limit logs a warning. A hard limit also rejects the write if quotas are enforced. A soft limit is
    /// ignored if there is a hard limit of the same kind. The znode count is checked before the bytes.
    pub(super) fn check_quota(&mut self, path: &str, count: i64, bytes: i64) -> Result<(), ErrorCode> {
        let tree = self.tree;
        let Some(quota) = tree.quota(path) else { return Ok(()) };
        let (used, limit) = (&quota.used, &quota.limit);
        let kinds = [
            ("count", "Count", count, used.count, limit.count_hard, limit.count),
            ("bytes", "Bytes", bytes, used.bytes, limit.bytes_hard, limit.bytes),
        ];
        for (name, title, delta, used, hard, soft) in kinds {
            let is_limit = |limit: &i64| *limit > -1;
            let (hard, soft) = (hard.filter(is_limit), soft.filter(is_limit));
            let (Some(used), Some(limit), true) = (used, hard.or(soft), delta != 0) else { continue };
            let new = used.saturating_add(delta);
            plant!(self.rules.mutants, HardQuotaIgnoresTheRequest => let new = used);
            if new <= limit {
                continue;
            }
            let strength = if hard.is_some() { "hard" } else { "soft" };
            let prefix = quota.prefix;
            self.exceeded.warn(self.mono_ms, || {
                format!("Quota exceeded: {prefix} [current {name}={new}, {strength}{title}Limit={limit}]")
            });
            if hard.is_some() && self.rules.enforce_quota {
                self.exceeded.count_rejection(path);
                return Err(ErrorCode::QuotaExceeded);
            }
        }
        Ok(())
    }
}
