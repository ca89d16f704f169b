//! The learner's side of a leader transfer, in which the leader names its successor and no election is held.

use crate::ids::{Millis, Sid, Zxid};
use crate::wire::packet::kind;
use crate::zab::Ctx;
use crate::zab::learner::Learner;

/// The base delay in ms before reconnecting to a transferee. The delay doubles with each attempt.
const TRANSFER_RETRY_MS: Millis = 4;
/// The number of extra connection attempts for a transferee, compared with an elected leader.
const TRANSFER_EXTRA_TRIES: u32 = 4;

impl Learner {
    /// Marks the leader as a transferee. It learns of the transfer at the same time as this learner, so it may not be
    /// listening yet.
    pub(crate) const fn expect_transferee(&mut self) {
        self.retries_quickly = true;
    }

    /// Returns the delay in ms before the next connection attempt: `usual`, or less after a leader transfer.
    pub(super) fn retry_delay(&self, usual: Millis) -> Millis {
        if self.retries_quickly { usual.min(TRANSFER_RETRY_MS << self.tries.min(8)) } else { usual }
    }

    /// Returns the number of extra connection attempts that are allowed.
    pub(super) const fn extra_tries(&self) -> u32 {
        if self.retries_quickly { TRANSFER_EXTRA_TRIES } else { 0 }
    }

    /// Returns the next leader, which may be this server, once the leader has named one and all earlier commits are
    /// applied.
    #[must_use]
    pub fn transferee(&self, applied: Zxid) -> Option<Sid> {
        let (after, leader) = self.successor?;
        (self.is_synced() && after <= applied).then_some(leader)
    }

    /// Checks that a leader transfer can be requested from the leader.
    pub(crate) fn can_request_leadership(&self) -> Result<(), &'static str> {
        if !self.is_synced() {
            return Err("this server is not in sync with the leader");
        }
        if !self.leader_runs_quorate() {
            return Err("the leader is not a Quorate server and does not support leader transfer");
        }
        Ok(())
    }

    /// Asks the leader to transfer leadership to server `to`.
    pub fn request_leadership(&mut self, to: Sid, ctx: &mut Ctx<'_>) -> Result<(), &'static str> {
        self.can_request_leadership()?;
        self.send(ctx, kind::TAKE_OVER, Zxid::NONE, Some(&to.0.to_be_bytes()));
        Ok(())
    }
}
