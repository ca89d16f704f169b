//! The keys that become a server's [`PeerOptions`].
//!
//! Callers can write a [`ServerConfig`] as a literal, so it gains no fields. The table only validates these keys, and
//! their values are read from [`ServerConfig::properties`].

use quorate_core::config::{BudgetError, PeerOptions};

use crate::ServerConfig;

pub(crate) const BUDGET_ERROR: &str = "quorate.memory.budgetError";
pub(crate) const KEEPER_ENABLED: &str = "quorate.keeper.enabled";
pub(crate) const LEADER_TIMEOUT: &str = "quorate.leaderTimeout";

/// Parses the value of [`BUDGET_ERROR`]. The error says what was expected.
pub(crate) fn budget_error(text: &str) -> Result<BudgetError, String> {
    match text.to_ascii_lowercase().as_str() {
        "badarguments" | "-8" => Ok(BudgetError::BadArguments),
        "quotaexceeded" | "-125" => Ok(BudgetError::QuotaExceeded),
        _ => Err("expected BadArguments or QuotaExceeded".to_owned()),
    }
}

impl ServerConfig {
    pub(crate) fn warn_of_unused_options(&mut self) {
        let is_set = self.properties.contains_key(&format!("zookeeper.{LEADER_TIMEOUT}"));
        if is_set && self.peer_options().leader_timeout_ms > 0 && self.peer.timing.failover_hold_ms == 0 {
            self.warnings.push(format!("{LEADER_TIMEOUT}: has no effect, because quorate.failoverHold is 0"));
        }
    }

    /// Returns the settings of the state machine that are not in [`ServerConfig::peer`].
    #[must_use]
    pub fn peer_options(&self) -> PeerOptions {
        let value = |key: &str| self.properties.get(&format!("zookeeper.{key}"));
        let mut options = PeerOptions::default();
        options.budget_error =
            value(BUDGET_ERROR).and_then(|text| budget_error(text).ok()).unwrap_or(BudgetError::BadArguments);
        options.leader_timeout_ms =
            value(LEADER_TIMEOUT).and_then(|text| text.parse().ok()).unwrap_or(PeerOptions::LEADER_TIMEOUT_MS);
        options.keeper_dialect = value(KEEPER_ENABLED).is_none_or(|text| text.eq_ignore_ascii_case("true"));
        options.join = self.join_options();
        options
    }
}
