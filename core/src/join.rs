//! Self-managed membership (`quorate serve --join`, docs/membership.md): servers found, join, resize and leave an
//! ensemble without an operator. Consensus is unchanged, because every resize is an ordinary reconfiguration.
//!
//! Servers exchange a `Report` of their state in *probes*. The three decisions are pure functions of such facts:
//!
//! | module | decides |
//! | --- | --- |
//! | `start` | whether a server without a configuration takes another's, founds an ensemble, or waits |
//! | `resize` | which reconfiguration a leader proposes |
//! | `leave` | whether a server above the desired size has been removed for good |

pub(crate) mod advice;
pub(crate) mod leave;
pub(crate) mod probes;
pub(crate) mod report;
pub(crate) mod resize;
pub(crate) mod start;

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

pub use crate::config::MAX_SIZE;
use crate::config::{Ensemble, Member};
use crate::ids::Sid;
pub use advice::Advice;
pub use resize::{founds_again, is_restored};
pub use start::stored_elsewhere;

/// The only server that founds an ensemble, so that servers which read different sizes cannot found two.
pub(crate) const FOUNDER: Sid = Sid(1);

/// The znode that holds the replicated size as a decimal number. Creating it needs a permission on its parent, which
/// initially only the super user has.
pub const SIZE_NODE: &str = "/zookeeper/config/size";

/// The state of a server's self-managed membership, as `/commands/membership` reports it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JoinStatus {
    /// The id of the reporting server.
    pub server: Sid,
    /// `external` or `replicated`.
    pub size_source: String,
    /// The last known desired size.
    pub desired_voters: Option<u32>,
    /// Why the size cannot be read at present.
    pub size_error: Option<String>,
    /// The voters of the active configuration. There are none until the server has one.
    pub voters: Vec<Sid>,
    /// Whether the server was asked to stop.
    pub leaving: bool,
    /// What the server waits for, and what an operator can do about it.
    pub waiting_for: Option<String>,
}

/// Returns the line `server.N=…` of a member.
pub(crate) fn server_line(member: &Member) -> String {
    let text = Ensemble { members: alloc::vec![member.clone()], version: 0 }.text();
    text.lines().next().unwrap_or_default().into()
}

/// Returns the ids of the servers that an ensemble of this size consists of.
pub(crate) fn desired(size: u32) -> impl Iterator<Item = Sid> {
    (1..=i64::from(size)).map(Sid)
}

/// Returns whether an ensemble of this size includes the server.
pub(crate) fn is_desired(sid: Sid, size: u32) -> bool {
    (1..=i64::from(size)).contains(&sid.0)
}

/// Names servers in a message: `server 2`, or `servers 2, 3`.
#[must_use]
pub fn servers(sids: &[Sid]) -> String {
    let ids: Vec<String> = sids.iter().map(Sid::to_string).collect();
    alloc::format!("server{} {}", if ids.len() == 1 { "" } else { "s" }, ids.join(", "))
}

#[cfg(test)]
mod tests;
