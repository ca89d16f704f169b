//! Keeps the session and the connection of a client alive while its next request waits (docs/overload.md).
//!
//! The client's pings are behind that request, and it would take a long silence for a dead server. So the server renews
//! the session itself, and looks ahead in the input for pings. Some client libraries close the connection
//! at a reply that they did not ask for, but those ping regularly. Others send no ping while they wait, and get a reply
//! all the same just before they would give up.

use crate::front::conn::{Conn, Stage};
use crate::front::spool::{Sink, Spool};
use crate::front::{Front, FrontCtx};
use crate::ids::Millis;
use crate::wire::client::next_frame;
use crate::wire::records::op;

impl Conn {
    /// Returns whether the server holds back this client's requests, so that its silence means nothing.
    pub(super) fn is_kept_waiting(&self) -> bool {
        self.stage == Stage::Live && (self.paused || self.account.is_overtaken())
    }

    /// Returns whether the frame at this offset of the input is a ping that has already been answered.
    pub(super) fn is_answered_ping(&self, offset: usize, frame: &[u8]) -> bool {
        offset < self.searched && self.is_ping(frame)
    }

    /// Returns when a client that does not ping needs a frame. The C and Java clients give up after 2/3 of their
    /// timeout.
    pub(super) fn needs_frame_at(&self) -> Millis {
        let replied_at = self.held_pings.map_or(self.replied_at, |held| held.replied_at);
        replied_at + (Millis::from(self.timeout) * 11 / 20).max(1)
    }

    /// Returns how long a request waits before its client gets a ping reply unasked, in ms. The client may have been
    /// idle before, and its ping may be on its way.
    pub(super) fn wait_before_unasked_reply(&self) -> Millis {
        Millis::from(self.timeout) / 5
    }

    fn is_ping(&self, frame: &[u8]) -> bool {
        self.xids.split(frame).is_some_and(|(code, _)| code == op::PING)
    }
}

impl Front {
    /// Schedules the next keep-alive of a connection that is kept waiting, unless an earlier one is scheduled.
    pub(super) fn schedule_keep_alive(&mut self, slot: usize, ctx: &FrontCtx<'_>) {
        let conn = &mut self.conns[slot];
        if !conn.is_kept_waiting() {
            return;
        }
        // The least patient clients ping after 3/20 of their timeout, and give up after 8/20.
        let divisor = if conn.account.delayed_for(ctx.now.mono_ms).is_some() { 12 } else { 3 };
        let after = |divisor: Millis| ctx.now.mono_ms + (Millis::from(conn.timeout) / divisor).max(1);
        let at =
            if conn.account.is_overtaken() { conn.needs_frame_at().clamp(after(24), after(3)) } else { after(divisor) };
        if conn.keep_alive_at.is_none_or(|scheduled| at < scheduled) {
            conn.keep_alive_at = Some(at);
            self.keep_alives.schedule(conn.link, at);
        }
    }

    /// Renews the sessions of the connections that are kept waiting, and lets pings overtake a long wait.
    ///
    /// A client that does not consume its output is excluded. It shows that it is alive by reading its replies.
    pub(super) fn keep_alive(&mut self, ctx: &mut FrontCtx<'_>) {
        let now = ctx.now.mono_ms;
        while let Some(links) = self.keep_alives.pop_due(now) {
            for link in links {
                let Some(slot) = self.slot(link) else { continue };
                let conn = &mut self.conns[slot];
                if conn.keep_alive_at.take_if(|at| *at <= now).is_none() || !conn.is_kept_waiting() {
                    continue;
                }
                let is_excused = conn.unsent() <= ctx.cfg.limits.client_output_bytes && !conn.moved;
                let is_long = conn.account.delayed_for(now).is_some_and(|ms| ms >= Millis::from(conn.timeout) / 24);
                self.touch_if(is_excused, self.session_info(slot), ctx);
                if is_long {
                    self.conns[slot].account.overtake();
                    self.extend_idle_deadline(slot, ctx);
                    self.rescan(slot, ctx);
                } else {
                    self.schedule_keep_alive(slot, ctx);
                }
            }
        }
    }

    /// Answers the pings that have arrived behind a request that has waited for long, or during a hold.
    pub(super) fn answer_overtaking_pings(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        let conn = &self.conns[slot];
        let may_overtake = if conn.is_held() { conn.held_pings.is_some() } else { conn.account.is_overtaken() };
        if !may_overtake || conn.moved || self.lacks_enforced_auth(slot, ctx.cfg) {
            return;
        }
        loop {
            let conn = &mut self.conns[slot];
            if conn.unsent() > ctx.cfg.limits.client_output_bytes {
                return;
            }
            let Ok(Some(frame)) = next_frame(&conn.inbox.bytes()[conn.searched..], usize::MAX) else { break };
            let is_ping = conn.is_ping(frame);
            conn.searched += 4 + frame.len();
            if is_ping {
                self.stats.operations.add(op::PING);
                self.count_received(slot);
                self.send_early_ping(slot, ctx);
            }
        }
        let conn = &self.conns[slot];
        let has_waited =
            conn.account.delayed_for(ctx.now.mono_ms).is_some_and(|ms| ms > conn.wait_before_unasked_reply());
        if has_waited && conn.needs_frame_at() <= ctx.now.mono_ms {
            self.send_early_ping(slot, ctx);
        }
    }

    pub(super) fn send_early_ping(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        let conn = &mut self.conns[slot];
        let (spool, zxid) = match &mut conn.held_pings {
            Some(held) => {
                held.replied_at = ctx.now.mono_ms;
                (&mut Spool::default(), held.zxid)
            }
            None => (&mut conn.spool, conn.seen),
        };
        let bytes = conn.xids.send_early_ping(&mut Sink { link: conn.link, outbox: ctx.out, spool }, zxid);
        conn.replied_at = ctx.now.mono_ms;
        self.count_sent(slot, bytes, 1);
    }
}
