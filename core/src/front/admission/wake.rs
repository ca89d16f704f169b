//! The inputs of the front end, and the one place where waiting connections are resumed.
//!
//! Any input may free what a connection waits for. Each therefore runs its handler and then looks at the lines, so a
//! handler only has to update the totals.

use core::net::SocketAddr;

use super::{Line, Wait};
use crate::error::ErrorCode;
use crate::failover::Fallback;
use crate::front::{Front, FrontCtx, ServeInfo};
use crate::ids::{LinkId, Millis, SessionId, Zxid};
use crate::sasl::Answer;
use crate::tree::Applied;
use crate::wire::txn::{Txn, TxnHeader};

macro_rules! inputs {
    ($($vis:vis fn $name:ident($($arg:ident: $type:ty),*) => $handler:ident;)*) => {
        impl Front {$(
            #[doc = concat!("Runs `", stringify!($handler), "`, and resumes the connections that need wait no longer.")]
            $vis fn $name(&mut self, $($arg: $type,)* ctx: &mut FrontCtx<'_>) {
                self.$handler($($arg,)* ctx);
                self.resume_blocked(ctx);
            }
        )*}
    };
}

inputs! {
    pub fn opened(link: LinkId, remote: SocketAddr) => on_opened;
    pub fn closed(link: LinkId) => on_closed;
    pub fn bytes(link: LinkId, bytes: &[u8]) => on_bytes;
    pub fn drained(link: LinkId, bytes: usize) => on_drained;
    pub fn proved(link: LinkId, scheme: &str, id: &str) => on_proved;
    pub fn login(link: LinkId, answer: Answer) => on_login;
    pub fn tick() => on_tick;
    pub fn give_turn() => on_give_turn;
    pub fn applied(header: &TxnHeader, txn: &Txn<'_>, applied: &Applied) => on_applied;
    pub fn synced(link: LinkId) => on_synced;
    pub fn synced_oldest() => on_synced_oldest;
    pub fn refused(link: LinkId, session: SessionId, cxid: i32, err: ErrorCode) => on_refused;
    pub fn dropped(link: LinkId, session: SessionId, cxid: i32) => on_dropped;
    pub fn revalidated(session: SessionId, before: Option<Zxid>) => on_revalidated;
    pub fn returned(session: SessionId) => on_returned;
    pub(crate) fn exempt_proposals(bytes: usize) => on_exempt_proposals;
    pub fn start_serving(info: ServeInfo) => on_start_serving;
    pub fn stop_serving() => on_stop_serving;
    pub(crate) fn abandon_connections(reason: Fallback) => on_abandon_connections;
    pub(crate) fn suspend(contact: Millis) => on_suspend;
    pub(crate) fn expire_hold() => on_expire_hold;
    pub(crate) fn resume(info: ServeInfo, is_same_epoch: bool) => on_resume;
    pub(crate) fn close_without_contact(silence: Millis) => on_close_without_contact;
    pub(crate) fn drain_all() => on_drain_all;
    pub(crate) fn shed(percent: u8) => on_shed;
}

impl Front {
    /// Records how far the history is committed, or `None` if the leader logs no moves. This input comes with every
    /// step and frees nothing else, so it looks at the lines only if a connection waits for its move record.
    pub(crate) fn commit_moves(&mut self, committed: Option<Zxid>, ctx: &mut FrontCtx<'_>) {
        self.moves_committed = committed;
        if !self.admission.is_empty(Line::MoveRecord) {
            self.resume_blocked(ctx);
        }
    }

    /// Removes the first connection from a line and returns its slot, if `may_go` allows that.
    #[inline]
    fn take_first(&mut self, line: Line, may_go: impl FnOnce(&mut Self, usize) -> bool) -> Option<usize> {
        let slot = self.first_in(line)?;
        may_go(self, slot).then(|| {
            self.leave(line);
            slot
        })
    }

    /// Enforces the limits on memory, and resumes the waiting connections as far as their limits allow.
    fn resume_blocked(&mut self, ctx: &mut FrontCtx<'_>) {
        loop {
            self.enforce_totals(ctx);
            let ready = self
                .take_first(Line::InFlight, |front, _| front.has_room_in_flight(ctx.cfg))
                .or_else(|| self.take_first(Line::MoveRecord, |front, slot| !front.awaits_move_record(slot)))
                .or_else(|| self.take_first(Line::Multis, |front, _| front.has_room_for_multis()))
                .or_else(|| self.take_first(Line::RequestMemory, Self::try_reserve_input));
            let Some(slot) = ready else { break };
            self.end_wait(slot, ctx);
        }
        // Large replies are much work, so their requests continue in turns.
        let mut promised = 0;
        while let Some(slot) = self
            .take_first(Line::OversizedReply, Self::try_become_oversized)
            .or_else(|| self.take_first(Line::ReplyMemory, |front, slot| front.promise_output(slot, &mut promised)))
        {
            self.set_wait(slot, Some(Wait::Turn), ctx.now.mono_ms);
        }
        self.watch_for_stalls(ctx);
    }
}
