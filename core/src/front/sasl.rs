//! SASL authentication of clients, and its ordering among the other requests of a connection (docs/protocol/client.md
//! 9.3).
//!
//! Requests that follow a SASL step are not read until the driver has processed the step, because they may depend on
//! the resulting identity.

use serde::{Deserialize, Serialize};

use crate::config::Auth;
use crate::error::{CloseReason, ErrorCode};
use crate::event::Event;
use crate::front::conn::{Conn, RequestState};
use crate::front::{Front, FrontCtx, FrontEffect};
use crate::ids::{LinkId, Millis, Zxid};
use crate::jute::{Put, frame};
use crate::sasl::{Answer, Nonce, Side, Step, Token};
use crate::wire::client::{ReplyHeader, Request, Undecodable};
use crate::wire::opcode::Opcode;
use crate::wire::records::Id;

/// The progress of a connection's SASL authentication. A connection can attempt it only once.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) enum SaslState {
    /// The client has not started SASL authentication.
    #[default]
    None,
    /// The driver is processing a token. No further requests are read meanwhile.
    AwaitingDriver { nonce: Nonce, last_token: Token },
    /// The driver rejected the credentials, and the reply to the client is being delayed.
    Refused,
    /// Waiting for the client's next token. Holds the token that the client sent last.
    AwaitingClient { nonce: Nonce, last_token: Token },
    /// Authentication has finished, successfully or not.
    Finished,
}

impl SaslState {
    /// Returns whether the result of a SASL step is still pending, in which case later requests must wait.
    pub(super) const fn is_pending(&self) -> bool {
        matches!(self, Self::AwaitingDriver { .. } | Self::Refused)
    }
}

/// Returns the reply to a failed SASL authentication. If SASL is enforced, that takes precedence over the setting that
/// allows failed clients to stay connected.
fn failure_reply(auth: &Auth) -> RequestState {
    if auth.enforced.iter().any(|scheme| scheme == "sasl") {
        RequestState::LoginRefused(ErrorCode::SessionClosedRequireSaslAuth)
    } else if auth.sasl_may_fail {
        RequestState::Token(None)
    } else {
        RequestState::LoginRefused(ErrorCode::AuthFailed)
    }
}

impl Front {
    /// Handles a `sasl` request. Returns whether the connection is still open.
    pub(super) fn on_sasl(&mut self, slot: usize, xid: i32, body: &[u8], ctx: &mut FrontCtx<'_>) -> bool {
        let token = match Request::decode_as(Opcode::Sasl, body) {
            Ok(Request::Sasl { token }) => token,
            Ok(_) | Err(Undecodable::Opcode) => unreachable!("a sasl frame always decodes to a sasl request"),
            Err(Undecodable::Body(e)) => {
                return self.close_after_pending(slot, xid, None, CloseReason::Undecodable(e), ctx);
            }
        };
        if !ctx.cfg.features.auth.sasl_logins {
            // A null token tells the client that there is no SASL server here.
            return self.enqueue(slot, xid, RequestState::Token(None), ctx);
        }
        let Some(token) = token else {
            return self.close_after_pending(
                slot,
                xid,
                None,
                CloseReason::misbehaved("SASL request has no token"),
                ctx,
            );
        };
        let token = Token(bytes::Bytes::copy_from_slice(token));
        let (nonce, before) = match core::mem::take(&mut self.conns[slot].login) {
            SaslState::None => (self.nonces.next_one(), None),
            SaslState::AwaitingClient { nonce, last_token } => (nonce, Some(last_token)),
            SaslState::AwaitingDriver { .. } | SaslState::Refused => {
                unreachable!("no request is read while a SASL step is pending")
            }
            SaslState::Finished => {
                self.conns[slot].login = SaslState::Finished;
                return self.reject_repeated_sasl(slot, xid, ctx);
            }
        };
        let link = self.conns[slot].link;
        self.conns[slot].login = SaslState::AwaitingDriver { nonce, last_token: token.clone() };
        ctx.effects.list.push(FrontEffect::Login(Step { link, side: Side::Client, nonce, before, token }));
        self.enqueue(slot, xid, RequestState::Login, ctx)
    }

    /// Rejects a second SASL authentication attempt on the same connection. The reply is sent in request order.
    fn reject_repeated_sasl(&mut self, slot: usize, xid: i32, ctx: &mut FrontCtx<'_>) -> bool {
        let state = failure_reply(&ctx.cfg.features.auth);
        if matches!(state, RequestState::LoginRefused(_)) {
            self.stats.auth_failed += 1;
            self.conns[slot].stage = super::conn::Stage::Closing;
        }
        self.enqueue(slot, xid, state, ctx)
    }

    /// Handles the driver's result for one step of a client's SASL authentication.
    pub(super) fn on_login(&mut self, link: LinkId, answer: Answer, ctx: &mut FrontCtx<'_>) {
        let Some(slot) = self.slot(link) else { return };
        let conn = &mut self.conns[slot];
        let SaslState::AwaitingDriver { nonce, last_token } = core::mem::take(&mut conn.login) else {
            unreachable!("the driver must answer each SASL step exactly once")
        };
        let token = match answer {
            Answer::Continue(token) => {
                conn.login = SaslState::AwaitingClient { nonce, last_token };
                Some(token)
            }
            Answer::Proved { name, token } => {
                conn.login = SaslState::Finished;
                conn.add_sasl_identity(name, &ctx.cfg.features.auth);
                // Send an empty final token as null, which is what a Kerberos client expects.
                Some(token).filter(|token| !token.0.is_empty())
            }
            Answer::Refused(why) => return self.on_sasl_failure(slot, why, ctx),
        };
        self.complete_sasl_step(slot, RequestState::Token(token), ctx);
    }

    fn on_sasl_failure(&mut self, slot: usize, why: alloc::string::String, ctx: &mut FrontCtx<'_>) {
        self.stats.auth_failed += 1;
        let conn = &mut self.conns[slot];
        conn.login = SaslState::Refused;
        let action = self.failures.add(conn.remote.ip().to_canonical(), ctx.now.mono_ms);
        if let Some(count) = action.log_count {
            ctx.out.event(Event::LoginRefused { remote: conn.remote, why, count });
        }
        if action.wait == 0 {
            self.send_sasl_failure(slot, ctx);
        } else {
            self.refusals.schedule(conn.link, ctx.now.mono_ms + action.wait);
        }
    }

    fn send_sasl_failure(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        self.conns[slot].login = SaslState::Finished;
        let state = failure_reply(&ctx.cfg.features.auth);
        if matches!(state, RequestState::LoginRefused(_)) {
            self.conns[slot].stage = super::conn::Stage::Closing;
        }
        self.complete_sasl_step(slot, state, ctx);
    }

    /// Sends the authentication failures that were delayed to slow down password guessing and are now due.
    pub(super) fn send_delayed_sasl_failures(&mut self, ctx: &mut FrontCtx<'_>) {
        while let Some(links) = self.refusals.pop_due(ctx.now.mono_ms) {
            for link in links {
                if let Some(slot) = self.slot(link).filter(|slot| self.conns[*slot].login == SaslState::Refused) {
                    self.send_sasl_failure(slot, ctx);
                }
            }
        }
    }

    fn complete_sasl_step(&mut self, slot: usize, state: RequestState, ctx: &mut FrontCtx<'_>) {
        let request = self.conns[slot].pending.iter_mut().find(|p| matches!(p.state, RequestState::Login));
        request.expect("a SASL step in progress must have a pending request").state = state;
        self.progress(slot, ctx);
    }

    pub(super) fn reply_token(
        &mut self,
        slot: usize,
        (xid, err): (i32, ErrorCode),
        token: Option<&Token>,
        since: Millis,
        ctx: &mut FrontCtx<'_>,
    ) {
        let bytes = self.conns[slot].send(ctx.out, |out| {
            frame(out, |out| {
                ReplyHeader { xid, zxid: Zxid::ZERO, err }.encode(out);
                out.put_buffer(token.map(|token| &*token.0));
            });
        });
        self.record_reply(slot, Zxid::ZERO, since, bytes, ctx);
    }
}

impl Conn {
    fn add_sasl_identity(&mut self, name: alloc::string::String, auth: &Auth) {
        let is_super = auth.sasl_super.contains(&name);
        self.add_identity(Id { scheme: Some("sasl".into()), id: Some(name.into()) });
        if is_super {
            self.add_identity(Id::new("super", ""));
        }
    }
}
