//! The inputs of the front end, and the one place where waiting connections are resumed.
//!
//! Any input may free what a connection waits for. Each therefore runs its handler and then looks at the lines, so a
//! handler only has to update the totals.

use core::net::SocketAddr;

use crate::account::Rooms;
use crate::config::PeerConfig;
use crate::error::ErrorCode;
use crate::failover::Fallback;
use crate::front::flow::Line;
use crate::front::{Front, FrontCtx, Loss, Proposals, ServeInfo};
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
    pub(crate) fn give_turn() => on_give_turn;
    pub fn applied(header: &TxnHeader, txn: &Txn<'_>, applied: &Applied) => on_applied;
    pub fn batch_applied() => on_batch_applied;
    pub fn synced(link: LinkId) => on_synced;
    pub(crate) fn synced_oldest() => on_synced_oldest;
    pub fn refused(link: LinkId, session: SessionId, cxid: i32, err: ErrorCode) => on_refused;
    pub fn dropped(link: LinkId, session: SessionId, cxid: i32) => on_dropped;
    pub fn revalidated(session: SessionId, before: Option<Zxid>) => on_revalidated;
    pub fn returned(session: SessionId) => on_returned;
    pub(crate) fn exempt_proposals(bytes: usize) => on_exempt_proposals;
    pub(crate) fn set_rooms(rooms: &Rooms) => on_rooms;
    pub(crate) fn resize() => on_resize;
    pub fn start_serving(info: ServeInfo) => on_start_serving;
    pub(crate) fn stop_serving() => on_stop_serving;
    pub(crate) fn abandon_connections(reason: Fallback) => on_abandon_connections;
    pub(crate) fn suspend(loss: Loss, holds_local: bool) => on_suspend;
    pub(crate) fn expire_hold() => on_expire_hold;
    pub(crate) fn resume(info: ServeInfo, proposals: Option<&Proposals>) => on_resume;
    pub(crate) fn close_without_contact(silence: Millis) => on_close_without_contact;
    pub(crate) fn drain_all() => on_drain_all;
    pub(crate) fn shed(percent: u8) => on_shed;
    pub(crate) fn renew_passwords() => on_renew_passwords;
}

impl Front {
    /// Records how far the history is committed, or `None` if the leader logs no moves. This input comes with every
    /// step and frees nothing else, so it looks at the lines only if a connection waits for its move record.
    pub(crate) fn commit_moves(&mut self, committed: Option<Zxid>, ctx: &mut FrontCtx<'_>) {
        self.moves_committed = committed;
        if !self.flow.lines.is_empty(Line::MoveRecord) {
            self.resume_blocked(ctx);
        }
    }

    /// Records the time of an input, which begins a turn unless one has begun.
    #[inline]
    pub fn begin_turn(&mut self, now: Millis) {
        self.flow.turns.begin(now);
    }

    /// Ends a turn, which renews the budget of every connection that is not waiting for a turn.
    pub fn end_turn(&mut self, now: Millis, cfg: &PeerConfig) {
        self.flow.turns.end(&self.flow.lines, &mut self.conns, now, cfg);
    }

    /// Returns whether a connection waits for [`Front::give_turn`].
    #[must_use]
    pub fn needs_turn(&self) -> bool {
        !self.flow.lines.is_empty(Line::Turn)
    }

    /// Returns the time in ms until which the queue of waiting connections is paused, if it is.
    #[must_use]
    pub const fn paused_until(&self) -> Option<Millis> {
        self.flow.turns.paused_until()
    }

    /// Gives a new budget to the connection that has waited longest for one, and serves it.
    fn on_give_turn(&mut self, ctx: &mut FrontCtx<'_>) {
        if let Some(slot) = self.flow.turns.give(&mut self.flow.lines, &mut self.conns, ctx.now.mono_ms) {
            self.end_wait(slot, ctx);
            self.flow.turns.note_served();
        }
    }

    /// Resumes the connections whose delay under a rate limit is over.
    pub(in crate::front) fn resume_delayed(&mut self, ctx: &mut FrontCtx<'_>) {
        while let Some(link) = self.flow.rates.pop_due(ctx.now.mono_ms) {
            if let Some(slot) = self.slot(link) {
                self.end_wait(slot, ctx);
            }
        }
    }

    /// Enforces the limits on memory, and resumes the waiting connections as far as their limits allow.
    fn resume_blocked(&mut self, ctx: &mut FrontCtx<'_>) {
        self.enforce_totals(ctx);
        if self.flow.lines.are_all_empty() {
            return;
        }
        while let Some(slot) =
            self.flow.next_ready(&mut self.conns, |conn| conn.awaits_move_record(self.moves_committed), ctx.cfg)
        {
            self.end_wait(slot, ctx);
            self.enforce_totals(ctx);
        }
        self.flow.promise_output(&mut self.conns, ctx.now.mono_ms);
        self.flow.watch_for_stalls(&mut self.conns, ctx.now.mono_ms);
    }
}
