//! The vote and the state that a server announces in an election.

use serde::{Deserialize, Serialize};

use crate::ids::{Epoch, Sid, Zxid};

/// The state of an election notification's sender. The discriminants are the wire codes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum VoterState {
    Looking = 0,
    Following = 1,
    Leading = 2,
    Observing = 3,
}

/// A vote in a leader election: a candidate and how recent its history is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
pub struct Vote {
    /// The candidate's server id.
    pub leader: Sid,
    /// The candidate's last logged zxid.
    pub zxid: Zxid,
    /// The candidate's current epoch.
    pub epoch: Epoch,
}

impl Vote {
    /// Returns the key by which votes are totally ordered: epoch, then zxid, then server id.
    #[must_use]
    pub fn key(&self) -> (Epoch, Zxid, Sid) {
        (self.epoch, self.zxid, self.leader)
    }
}
