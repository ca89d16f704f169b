//! The self-check of admission: a connection waits only with cause, and is in line for what it waits for.

use alloc::vec::Vec;

use super::{MAX_PENDING_REQUESTS, MAX_QUEUED_READS};
use crate::config::PeerConfig;
use crate::front::Front;
use crate::front::conn::{Conn, Stage};
use crate::front::flow::Wait;
use crate::invariant::{Checked, invariant};
use crate::wire::client::next_frame;

impl Front {
    pub(in crate::front) fn check_admission(&self, cfg: &PeerConfig) -> Checked {
        for conn in self.all() {
            invariant!(conn.account.buffered() == conn.buffered(), "the input of a connection is counted");
            invariant!(
                !conn.account.is_charged() || !conn.inbox.is_empty() || conn.stage == Stage::Closing,
                "a payment covers one request"
            );
            // An upgrade and the end of the connection come on top.
            let most = MAX_PENDING_REQUESTS.get(self.knobs) + 2;
            invariant!(conn.pending.len() <= most, "the pending requests of a connection are bounded");
            invariant!(conn.reads <= MAX_QUEUED_READS.get(self.knobs), "the queued reads of a connection are bounded");
            match conn.stage {
                Stage::Live if conn.is_held() => {
                    invariant!(!conn.paused || !conn.inbox.is_empty(), "a held connection is watched for its close");
                }
                Stage::Live => self.check_wait(conn, cfg)?,
                Stage::AwaitingHandshake => {
                    invariant!(conn.paused == conn.account.wait().is_some(), "a handshake is read unless it waits");
                }
                Stage::Creating(_) | Stage::Revalidating(_) | Stage::ResumingLocal(_) => {
                    invariant!(conn.paused != conn.inbox.is_empty(), "requests behind a handshake pause reading");
                }
                Stage::Closing => {}
            }
        }
        let accounts: Vec<_> = self.all().map(|conn| &conn.account).collect();
        if self.serving.is_some() && !self.is_draining {
            let awaits_move_record = |slot: usize| self.conns[slot].awaits_move_record(self.moves_committed);
            self.flow.check_waiters(&accounts, awaits_move_record, cfg)?;
        }
        self.flow.check_invariants(&accounts, self.log.counted_bytes(self.rooms()))
    }

    fn check_wait(&self, conn: &Conn, cfg: &PeerConfig) -> Checked {
        let has_request = next_frame(conn.inbox.bytes(), usize::MAX).is_ok_and(|frame| frame.is_some());
        let has_cause = match conn.account.wait() {
            None => !has_request,
            Some(Wait::Output) => conn.unsent() > 0,
            Some(Wait::Pending) => {
                conn.pending.len() >= MAX_PENDING_REQUESTS.get(self.knobs)
                    || conn.reads >= MAX_QUEUED_READS.get(self.knobs)
                    || conn.bodies.len() > cfg.limits.frame_max
                    || conn.awaits_sync()
                    || conn.login.is_pending()
            }
            Some(Wait::InFlight) => !conn.pending.is_empty() || !conn.inbox.is_empty(),
            Some(Wait::Throttler) => cfg.limits.requests.max_requests > 0 && !conn.inbox.is_empty(),
            Some(Wait::RequestMemory) => !conn.inbox.is_empty(),
            Some(Wait::Replies) => has_request && !conn.pending.is_empty(),
            Some(_) => has_request,
        };
        invariant!(has_cause, "a request is handled unless something keeps it waiting");
        let reads_ahead = conn.account.wait() == Some(Wait::Output) && !conn.paused;
        invariant!(conn.paused == conn.account.wait().is_some() || reads_ahead, "reading pauses while a request waits");
        Ok(())
    }
}
