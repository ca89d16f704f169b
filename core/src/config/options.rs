//! The settings that are not fields of [`PeerConfig`](super::PeerConfig).

use serde::{Deserialize, Serialize};

use super::JoinOptions;
use crate::error::ErrorCode;
use crate::ids::Millis;
use crate::knob::Knobs;

/// Further settings of a `Peer`. Callers can write a [`PeerConfig`](super::PeerConfig) as a literal, so it gains no
/// fields, and new settings go here.
///
/// The defaults are those of `quorate serve`, except for [`PeerOptions::budget_error`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct PeerOptions {
    /// The error with which this server, as the leader, refuses a write over the memory budget
    /// (`quorate.memory.budgetError`). The default is QuotaExceeded, on which programs match. `quorate serve` chooses
    /// BadArguments.
    pub budget_error: BudgetError,
    /// The time in ms between two checks that the data files are still there. With 0, the server neither checks nor
    /// repairs them, and stops when a write finds one missing.
    pub file_check_interval_ms: Millis,
    /// How this server manages its own membership (`quorate.join`). It needs `reconfig` and `lone_voter`, and an
    /// `ensemble` with this server's addresses.
    #[doc(hidden)]
    pub join: Option<JoinOptions>,
    /// Whether clients may speak ClickHouse Keeper's dialect (`quorate.keeper.enabled`).
    pub keeper_dialect: bool,
    /// The poor choices that this server makes on purpose. They are for tests.
    pub knobs: Knobs,
    /// The time in ms after which a silent leader is replaced, if a quorum agrees (`quorate.leaderTimeout`). With 0, or
    /// without seamless failover, only `syncLimit` ends a leadership.
    pub leader_timeout_ms: Millis,
    /// The time in ms between two passes that read the data files to find corruption (`quorate.scrubInterval`). With
    /// 0, only [`AdminCommand::Scrub`](crate::event::AdminCommand::Scrub) starts one.
    pub scrub_interval_ms: Millis,
    /// Has no effect. Every server applies what is committed without waiting for its own disk, and overlaps the fsyncs
    /// of an election (docs/failover.md).
    pub tolerates_stalls: bool,
    /// Whether a leader transfers leadership before its slow disk stops the ensemble (`quorate.transferOnSlowDisk`).
    pub transfers_on_slow_disk: bool,
}

impl PeerOptions {
    /// The default of `quorate.leaderTimeout`, in ms.
    pub const LEADER_TIMEOUT_MS: Millis = 500;
    /// The default of [`PeerOptions::file_check_interval_ms`].
    pub const FILE_CHECK_INTERVAL_MS: Millis = 5000;
    /// The default of `quorate.scrubInterval`, in ms.
    pub const SCRUB_INTERVAL_MS: Millis = 3_600_000;
}

impl Default for PeerOptions {
    fn default() -> Self {
        Self {
            budget_error: BudgetError::default(),
            file_check_interval_ms: Self::FILE_CHECK_INTERVAL_MS,
            join: None,
            keeper_dialect: true,
            knobs: Knobs::default(),
            leader_timeout_ms: Self::LEADER_TIMEOUT_MS,
            scrub_interval_ms: Self::SCRUB_INTERVAL_MS,
            tolerates_stalls: true,
            transfers_on_slow_disk: true,
        }
    }
}

/// The error for a write over the memory budget (docs/memory.md).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub enum BudgetError {
    /// -8: the only code that all client libraries know and that says nothing about a znode, an ACL or the session.
    BadArguments,
    /// -125, which came with ZooKeeper 3.7. Some clients that do not know it crash.
    #[default]
    QuotaExceeded,
}

impl From<BudgetError> for ErrorCode {
    fn from(error: BudgetError) -> Self {
        match error {
            BudgetError::BadArguments => Self::BadArguments,
            BudgetError::QuotaExceeded => Self::QuotaExceeded,
        }
    }
}
