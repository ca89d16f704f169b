//! Keeps the session and the connection of a client alive while its next request waits (docs/overload.md).
//!
//! Reading pauses when a wait begins. If the wait lasts, it goes on, so that the session lives by what its client sends,
//! and a closed socket is noticed. The server renews a session itself only while it does not read. A rate limit or a
//! move record can delay a request for longer than the client waits for a frame, so pings then overtake it.

use crate::front::conn::{Conn, Stage};
use crate::front::spool::{Sink, Spool};
use crate::front::{Front, FrontCtx};
use crate::ids::Millis;
use crate::wire::client::next_frame;
use crate::wire::records::op;

impl Conn {
    /// Returns whether the server does not read from this client, so that its silence means nothing.
    pub(super) fn is_kept_waiting(&self) -> bool {
        self.stage == Stage::Live && self.paused
    }

    pub(super) fn needs_keep_alive(&self) -> bool {
        self.stage == Stage::Live && (self.paused || self.account.may_become_long_wait())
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
        if !conn.needs_keep_alive() {
            return;
        }
        // The least patient clients ping after 3/20 of their timeout, and give up after 8/20.
        let divisor = if conn.account.may_become_long_wait() { 12 } else { 3 };
        let at = ctx.now.mono_ms + (Millis::from(conn.timeout) / divisor).max(1);
        if conn.keep_alive_at.is_none_or(|scheduled| at < scheduled) {
            conn.keep_alive_at = Some(at);
            self.keep_alives.schedule(conn.link, at);
        }
    }

    /// Renews the sessions of the connections that are kept waiting, and reads on behind requests that have waited long.
    pub(super) fn keep_alive(&mut self, ctx: &mut FrontCtx<'_>) {
        let now = ctx.now.mono_ms;
        while let Some(links) = self.keep_alives.pop_due(now) {
            for link in links {
                let Some(slot) = self.slot(link) else { continue };
                let conn = &mut self.conns[slot];
                if conn.keep_alive_at.take_if(|at| *at <= now).is_none() || !conn.needs_keep_alive() {
                    continue;
                }
                let may_change = conn.account.may_become_long_wait();
                conn.account.note_long_wait(now - Millis::from(conn.timeout) / 24);
                if conn.is_kept_waiting() {
                    self.extend_idle_deadline(slot, ctx);
                    self.renew_waiting(slot, ctx);
                }
                if may_change { self.rescan(slot, ctx) } else { self.schedule_keep_alive(slot, ctx) }
            }
        }
    }

    /// Renews the session of a client that has sent bytes or closed its connection behind a request that waits.
    pub(super) fn note_sign_of_life(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        let conn = &self.conns[slot];
        if conn.stage == Stage::Live && conn.account.is_read_past() {
            self.renew_waiting(slot, ctx);
        }
    }

    /// Renews the session of a connection whose requests are not being handled.
    ///
    /// A client that does not consume its output is excluded. It shows that it is alive by reading its replies.
    fn renew_waiting(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        let conn = &self.conns[slot];
        let is_excused = conn.unsent() <= ctx.cfg.limits.client_output_bytes && !conn.moved;
        self.touch_if(is_excused, self.session_info(slot), ctx);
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
