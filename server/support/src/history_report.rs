//! The response to the admin command `history`, which `quorate members resolve` reads (docs/recovery.md).

use std::collections::BTreeMap;

use quorate_core::ids::Sid;
use quorate_core::join::JoinStatus;
use quorate_core::lineage::{EnsembleId, Evidence};
use quorate_core::peer::HistoryStatus;
use serde::{Deserialize, Serialize};

/// A server's transaction history and its part in a history conflict.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HistoryReport {
    /// The id of the reporting server.
    pub server: Sid,
    /// The name of the server's current role.
    pub role: String,
    /// Whether the server leads a quorum or is in sync with a leader.
    pub in_quorum: bool,
    /// The reason why the server cannot serve until an operator acts, if there is one.
    pub cause: Option<String>,
    /// The servers known to conflict with their leader: this server itself, or the learners that it has rejected.
    pub conflicts: Vec<Sid>,
    /// The number of znodes in the server's tree. After a restart, the tree lacks transactions that are not known to be
    /// committed.
    pub znodes: usize,
    /// The text of the server's active configuration.
    pub members: String,
    /// The known admin server addresses of the other members, by server id.
    pub admin_servers: BTreeMap<i64, String>,
    /// The state of the server's transaction history.
    pub history: HistoryStatus,
    /// The identity of the ensemble that the history belongs to, once it has one.
    #[serde(default)]
    pub ensemble_id: Option<EnsembleId>,
    /// What the server knows about the contents of its history. Earlier versions do not report it.
    #[serde(default)]
    pub evidence: Option<Evidence>,
    /// The state of the server's membership, if it runs with `--join`. Earlier versions do not report it.
    #[serde(default)]
    pub join: Option<JoinStatus>,
    /// With `--join`, the size with which the server would found an ensemble, unless it reads that from outside.
    #[serde(default)]
    pub initial_size: Option<u32>,
}

impl HistoryReport {
    /// Whether the two servers are known to have different transactions at the same zxid of a common epoch.
    pub fn forks_from(&self, other: &Self) -> bool {
        let evidence = self.evidence.as_ref().zip(other.evidence.as_ref());
        evidence.is_some_and(|(ours, theirs)| ours.forks_from(&self.history.lineage, theirs))
    }

    /// Whether the server refuses to follow a leader that lacks its transactions.
    pub fn is_in_conflict(&self) -> bool {
        self.conflicts.contains(&self.server)
    }
}
