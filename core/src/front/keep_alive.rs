//! Keeps the session and the connection of a client alive while its next request waits (docs/overload.md).
//!
//! The client's pings are behind that request, so the server renews the session itself. A rate limit or a move record
//! can delay a request for longer than the client waits for a frame, so the server then looks ahead for pings.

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
        let is_delayed = conn.account.delayed_for(ctx.now.mono_ms).is_some() && !conn.account.is_overtaken();
        let divisor = if is_delayed { 12 } else { 3 };
        let at = ctx.now.mono_ms + (Millis::from(conn.timeout) / divisor).max(1);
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

    /// Answers the pings behind a request that has been delayed for long, and in a hold those before any request.
    pub(super) fn answer_early_pings(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        let conn = &self.conns[slot];
        let may_answer = if conn.is_held() { conn.held_pings.is_some() } else { conn.account.is_overtaken() };
        if !may_answer || conn.moved || self.lacks_enforced_auth(slot, ctx.cfg) {
            return;
        }
        loop {
            let conn = &mut self.conns[slot];
            if conn.unsent() > ctx.cfg.limits.client_output_bytes {
                return;
            }
            let Ok(Some(frame)) = next_frame(&conn.inbox.bytes()[conn.searched..], usize::MAX) else { break };
            let is_ping = conn.is_ping(frame);
            if conn.is_held() && !is_ping {
                return;
            }
            conn.searched += 4 + frame.len();
            if is_ping {
                self.stats.operations.add(op::PING);
                self.count_received(slot);
                self.send_early_ping(slot, ctx);
            }
        }
    }

    fn send_early_ping(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        let conn = &mut self.conns[slot];
        // Watch events wait in the spool of a held connection.
        let (spool, zxid) = match conn.held_pings {
            Some(zxid) => (&mut Spool::default(), zxid),
            None => (&mut conn.spool, conn.seen),
        };
        let bytes = conn.xids.send_early_ping(&mut Sink { link: conn.link, outbox: ctx.out, spool }, zxid);
        conn.replied_at = ctx.now.mono_ms;
        self.count_sent(slot, bytes, 1);
    }
}
