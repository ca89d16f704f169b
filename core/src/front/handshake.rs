//! Handles the first frame of a connection: a four-letter word, a new session or a resumed session
//! (docs/protocol/client.md 2.1, 2.6, 13, 14).

use alloc::borrow::Cow;
use alloc::boxed::Box;

use crate::config::{Features, PeerConfig};
use crate::error::LimitKind;
use crate::error::{CloseReason, DecodeError};
use crate::event::Role;
use crate::front::conn::Stage;
use crate::front::keeper::{Handshake, without_compression_flag};
use crate::front::xids::Xids;
use crate::front::{Front, FrontCtx, FrontEffect, ServeInfo};
use crate::ids::{SessionId, Zxid};
use crate::mutant::plant;
use crate::wire::client::{ConnectRequest, ConnectResponse, frame_len, words};
use crate::wire::opcode::Opcode;
use crate::wire::password::password as derived_password;

/// The result of processing the first bytes of a connection.
pub(super) enum FirstFrame {
    /// More bytes are needed.
    Incomplete,
    /// The frame was handled, and this many bytes were consumed.
    Consumed(usize),
    /// The connection was closed, or handed over as a four-letter word.
    Closed,
}

impl Front {
    pub(super) fn first_frame(&mut self, slot: usize, buf: &[u8], ctx: &mut FrontCtx<'_>) -> FirstFrame {
        let Some(head) = buf.first_chunk::<4>() else { return FirstFrame::Incomplete };
        if words::is_word(*head) {
            if *head == *b"stmk" && is_allowed(*head, &ctx.cfg.features) {
                // The `stmk` command is followed by an 8-byte trace mask.
                let Some(mask) = buf.get(4..).and_then(<[u8]>::first_chunk) else { return FirstFrame::Incomplete };
                self.trace_mask = i64::from_be_bytes(*mask);
            }
            self.four_letter(slot, *head, ctx);
            return FirstFrame::Closed;
        }
        let len = match frame_len(buf, ctx.cfg.limits.frame_max) {
            Ok(Some(len)) => len,
            Ok(None) => return FirstFrame::Incomplete,
            Err(e) => {
                let reason = words::detect_foreign_protocol(buf)
                    .map_or_else(|| invalid_length_reason(buf, e, ctx.cfg), CloseReason::misbehaved);
                return self.refuse(slot, reason, ctx);
            }
        };
        let Some(info) = self.serving else {
            return self.refuse(slot, CloseReason::Refused("not serving clients (no quorum, or still syncing)"), ctx);
        };
        if self.is_draining {
            return self.refuse(slot, CloseReason::Refused("this server is shutting down"), ctx);
        }
        let Some(frame) = buf.get(4..4 + len) else { return FirstFrame::Incomplete };
        let (len, frame) = match self.classify_handshake(frame, ctx) {
            Handshake::Standard => (len, Cow::Borrowed(frame)),
            Handshake::LongXids => {
                let Some(frame) = buf.get(4..4 + len + 1) else { return FirstFrame::Incomplete };
                self.conns[slot].xids = Xids::Long(Box::default());
                (frame.len(), Cow::Owned(without_compression_flag(frame)))
            }
            Handshake::Refused(reason) => return self.refuse(slot, reason, ctx),
        };
        self.count_received(slot);
        match ConnectRequest::decode(&frame) {
            Ok(request) => {
                if self.connect(slot, &request, info, ctx) {
                    FirstFrame::Consumed(4 + len)
                } else {
                    FirstFrame::Closed
                }
            }
            Err(e) => self.refuse(slot, CloseReason::Undecodable(e), ctx),
        }
    }

    fn refuse(&mut self, slot: usize, reason: CloseReason, ctx: &mut FrontCtx<'_>) -> FirstFrame {
        self.drop_conn(slot, reason, ctx);
        FirstFrame::Closed
    }

    fn four_letter(&mut self, slot: usize, word: [u8; 4], ctx: &mut FrontCtx<'_>) {
        self.count_received(slot);
        if is_allowed(word, &ctx.cfg.features) {
            let link = self.remove_conn(slot, ctx);
            ctx.effects.list.push(FrontEffect::FourLetter { link, word });
        } else {
            ctx.out.send_with(self.conns[slot].link, |out| {
                out.extend_from_slice(&word);
                out.extend_from_slice(words::REFUSAL.as_bytes());
            });
            self.drop_conn(slot, CloseReason::Done, ctx);
        }
    }

    /// Handles a connect request, with the checks in the order of docs/protocol/client.md 2.1. Returns whether the
    /// connection is still open.
    fn connect(&mut self, slot: usize, request: &ConnectRequest<'_>, info: ServeInfo, ctx: &mut FrontCtx<'_>) -> bool {
        let read_only = info.role == Role::ReadOnly;
        self.stats.handshakes += 1;
        let limit = &ctx.cfg.limits.connects;
        let cost = match request.session {
            SessionId::NONE if read_only || ctx.cfg.features.local_sessions => limit.local_weight,
            SessionId::NONE => limit.global_weight,
            _ => limit.renew_weight,
        };
        if !self.throttle.admit(cost, ctx.now.mono_ms, limit) {
            self.stats.rejected += 1;
            self.drop_conn(
                slot,
                CloseReason::Refused("connection rate limit exceeded (connection_throttle_tokens)"),
                ctx,
            );
            return false;
        }
        if read_only && request.read_only != Some(true) {
            self.drop_conn(
                slot,
                CloseReason::Refused("this server is read-only, and the client does not allow read-only mode"),
                ctx,
            );
            return false;
        }
        let newest = info.min_seen.max(ctx.tree.last_zxid());
        plant!(ctx.cfg.mutants, ClientAheadOfServerIsAccepted => let newest = Zxid(i64::MAX));
        if request.last_zxid_seen > newest {
            self.drop_conn(slot, CloseReason::Refused("the client has seen a newer zxid than this server"), ctx);
            return false;
        }
        let timing = &ctx.cfg.timing;
        let timeout = i64::from(request.timeout).min(timing.max_session_ms).max(timing.min_session_ms);
        let timeout = i32::try_from(timeout).unwrap_or(i32::MAX);
        self.conns[slot].timeout = timeout;
        self.note_silence_limit(slot, ctx.cfg);
        if request.session == SessionId::NONE {
            return self.create_session(slot, timeout, request.read_only, ctx);
        }
        let session = request.session;
        plant!(ctx.cfg.mutants, IdentitySurvivesConnection => self.inherit_identities(slot, session));
        // ZooKeeper closes the session's connection first, so that anyone can disconnect any client.
        let has_password = request.password.is_some_and(|password| self.passwords.accepts(session, password));
        if has_password {
            self.end_session(session, CloseReason::Replaced, ctx);
        }
        // A server without a leader may also lack the key of the password.
        if read_only && (!has_password || ctx.tree.sessions().contains_key(&session)) {
            self.drop_conn(slot, CloseReason::Refused("a read-only server cannot resume a global session"), ctx);
            return false;
        }
        // Other members may be preparing a rollback that this one has not heard of. Nor may it have heard of the
        // session, unless it is the leader or has created it.
        let is_derived = request.password == Some(&derived_password(session));
        let may_lag = self.is_learner() && session.server_byte() != ctx.cfg.sid.0 & 0xff;
        if !has_password && is_derived && (may_lag || ctx.tree.sessions().contains_key(&session)) {
            self.drop_conn(
                slot,
                CloseReason::Refused("the client has a derived password, and its session may live"),
                ctx,
            );
            return false;
        }
        if !has_password {
            return self.reject_expired(slot, request.read_only, ctx);
        }
        self.register(slot, session);
        if self.local.resume(session, timeout, ctx.now.mono_ms) {
            self.conns[slot].local = true;
            if read_only {
                self.serve(slot, request.read_only, ctx);
            } else {
                self.conns[slot].stage = Stage::ResumingLocal(request.read_only);
                ctx.effects.list.push(FrontEffect::ResumedAtHome(session));
            }
            return true;
        }
        // The session may be newer than the client's last seen zxid, so it can exist without being in this tree. A
        // server without a quorum therefore cannot declare it expired.
        if read_only {
            let reason = "this server has no quorum and cannot check whether the session is still valid";
            self.drop_conn(slot, CloseReason::Refused(reason), ctx);
            return false;
        }
        self.ids.pass(session);
        self.conns[slot].stage = Stage::Revalidating(request.read_only);
        let link = self.conns[slot].link;
        ctx.effects.list.push(FrontEffect::Revalidate { link, session, timeout });
        true
    }

    fn create_session(&mut self, slot: usize, timeout: i32, read_only: Option<bool>, ctx: &mut FrontCtx<'_>) -> bool {
        self.stats.operations.add(Opcode::CreateSession.code());
        let mut session = self.ids.next_id();
        // Skip an id that a client has tried to resume and that the leader has not yet reported as unknown.
        while self.by_session.contains_key(&session.0) {
            session = self.ids.next_id();
        }
        self.register(slot, session);
        if self.is_read_only() || ctx.cfg.features.local_sessions {
            self.local.add(session, timeout, ctx.now.mono_ms);
            self.conns[slot].local = true;
            self.serve(slot, read_only, ctx);
        } else {
            self.conns[slot].stage = Stage::Creating(read_only);
            self.submit(slot, 0, Opcode::CreateSession.code(), &timeout.to_be_bytes(), ctx);
        }
        true
    }

    fn register(&mut self, slot: usize, session: SessionId) {
        self.conns[slot].session = session;
        let before = self.by_session.insert(session.0, slot as u32);
        assert!(before.is_none(), "a session must have at most one connection per server");
    }

    /// Completes the handshake of a resumed session after the leader (or this server's own tracker) has checked it.
    ///
    /// `before` is `None` if the session has expired. Otherwise it is the last zxid proposed before the session moved
    /// here; transactions up to it were requested on other connections.
    pub(super) fn on_revalidated(&mut self, session: SessionId, before: Option<Zxid>, ctx: &mut FrontCtx<'_>) {
        let Some(slot) = self.by_session.get(&session.0).map(|slot| *slot as usize) else { return };
        let Stage::Revalidating(read_only) = self.conns[slot].stage else { return };
        if let Some(before) = before {
            let conn = &mut self.conns[slot];
            conn.since = before;
            conn.moved |= conn.last_move > before;
            self.note_logged_timeout(slot, ctx);
            self.serve(slot, read_only, ctx);
            self.rescan(slot, ctx);
        } else {
            self.reject_expired(slot, read_only, ctx);
        }
    }

    /// Completes the handshake of a resumed local session after the leader has acknowledged the resumption.
    pub(super) fn on_returned(&mut self, session: SessionId, ctx: &mut FrontCtx<'_>) {
        let Some(slot) = self.by_session.get(&session.0).map(|slot| *slot as usize) else { return };
        let Stage::ResumingLocal(read_only) = self.conns[slot].stage else { return };
        self.serve(slot, read_only, ctx);
        self.rescan(slot, ctx);
    }

    /// Completes the handshake of a new session after its createSession transaction was applied.
    pub(super) fn session_created(&mut self, slot: usize, zxid: Zxid, ctx: &mut FrontCtx<'_>) {
        let Stage::Creating(read_only) = self.conns[slot].stage else { return };
        let stats = &mut self.conns[slot].stats;
        stats.last_op = Some(Opcode::CreateSession.code());
        stats.last_cxid = 0;
        stats.last_zxid = zxid;
        self.serve(slot, read_only, ctx);
        self.rescan(slot, ctx);
    }

    /// Sends the connect response and starts serving requests.
    fn serve(&mut self, slot: usize, read_only: Option<bool>, ctx: &mut FrontCtx<'_>) {
        let conn = &mut self.conns[slot];
        conn.stage = Stage::Live;
        conn.has_secret = self.passwords.stage.gives_secret();
        conn.seen = ctx.tree.last_zxid();
        conn.replied_at = ctx.now.mono_ms;
        let response = ConnectResponse {
            timeout: conn.timeout,
            session: conn.session,
            password: self.passwords.of(conn.session),
            read_only: read_only.map(|_| self.serving.is_some_and(|s| s.role == Role::ReadOnly)),
        };
        let bytes = ctx.out.send_with(conn.link, |out| response.encode_version(conn.xids.protocol_version(), out));
        self.count_sent(slot, bytes, 1);
        self.extend_idle_deadline(slot, ctx);
    }

    /// Tells the client that its session has expired and closes the connection. Always returns `false`.
    fn reject_expired(&mut self, slot: usize, read_only: Option<bool>, ctx: &mut FrontCtx<'_>) -> bool {
        let flag = read_only.map(|_| self.is_read_only());
        let (response, conn) = (ConnectResponse::expired(flag), &self.conns[slot]);
        let bytes = ctx.out.send_with(conn.link, |out| response.encode_version(conn.xids.protocol_version(), out));
        self.count_sent(slot, bytes, 1);
        self.drop_conn(slot, CloseReason::Done, ctx);
        false
    }
}

/// Returns the close reason for an invalid frame length: over `jute.maxbuffer`, or negative.
pub(super) fn invalid_length_reason(buf: &[u8], e: DecodeError, cfg: &PeerConfig) -> CloseReason {
    match buf.first_chunk().map(|head| usize::try_from(i32::from_be_bytes(*head))) {
        Some(Ok(asked)) => CloseReason::Limit { kind: LimitKind::Request, limit: cfg.limits.frame_max, asked },
        _ => CloseReason::Undecodable(e),
    }
}

/// Returns whether the whitelist allows this four-letter word (docs/four-letter-words.md).
fn is_allowed(word: [u8; 4], features: &Features) -> bool {
    word == *b"srvr"
        || (word == *b"isro" && features.read_only_mode)
        || features.four_letter_words.iter().any(|w| w == "*" || w.as_bytes() == word)
}
