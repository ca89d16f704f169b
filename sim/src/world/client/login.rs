//! Client-side SASL authentication. As a rule, the client sends no other requests until authentication completes.

mod response;

use quorate_core::error::ErrorCode;
use quorate_core::wire::client::Request;

use super::{Client, ClientCtx};
use crate::model::{LOGINS, sasl};
use crate::spec::RunSpec;
use response::Response;

/// The probability, per thousand, that a client that forges tokens does so.
const FORGED_TOKEN_PERMILLE: u64 = 200;
/// The probability, per thousand, that a client with quirks sends a valid response in an unusual form.
const UNUSUAL_TOKEN_PERMILLE: u64 = 500;
/// The number of [`LOGINS`] that clients use as a rule.
const USUAL_LOGINS: usize = 3;
/// The probability, per thousand, that a client with quirks sends a request right behind its response.
const PIPELINED_PERMILLE: u64 = 300;
/// The number of wrong passwords that a client tries in a row. A server delays the last refusals by 100 and 200 ms.
const GUESSES: u32 = 12;
/// The shortest session timeout that those delays do not endanger, in µs.
const GUESSER_TIMEOUT: u64 = 600_000;
/// The number of ticks at the start of a run in which a client tries wrong passwords.
const GUESSING_TICKS: u64 = 35;

/// Returns how many wrong passwords a client tries before its own. Runs that check delays have no such client.
pub(super) fn guesses(spec: &RunSpec, number: usize) -> u32 {
    let is_timed = spec.checks.service || spec.limits.turn_work > 0 || !spec.limits.rate_limits.is_empty();
    let may_guess = spec.topology.forged_tokens && spec.faults.client_quirks;
    if may_guess && !is_timed && number == 1 { GUESSES } else { 0 }
}

/// The progress of a client's SASL authentication.
#[derive(Debug, Default)]
pub(super) enum SaslState {
    /// Authentication has not started, or has finished.
    #[default]
    None,
    /// The client is waiting for the server's challenge.
    Begun,
    /// The client has responded to the challenge and is waiting for the result.
    Answered,
}

impl SaslState {
    pub(super) const fn is_in_progress(&self) -> bool {
        !matches!(self, Self::None)
    }
}

impl Client {
    pub(super) fn start_sasl(&mut self, ctx: &mut ClientCtx<'_, '_>) {
        // Stored runs depend on the number of draws.
        self.behaviour.rng.any();
        self.connection.login = SaslState::Begun;
        self.send_token(&[], ctx);
    }

    fn send_token(&mut self, token: &[u8], ctx: &mut ClientCtx<'_, '_>) {
        let xid = self.take_xid();
        self.send_request(xid, &Request::Sasl { token: Some(token) }, ctx);
    }

    /// Handles a SASL token from the server. `None` means that authentication was rejected.
    pub(super) fn on_sasl_token(&mut self, token: Option<&[u8]>, err: ErrorCode, ctx: &mut ClientCtx<'_, '_>) {
        let login = std::mem::take(&mut self.connection.login);
        let (SaslState::Begun, Some(challenge)) = (&login, token) else {
            if self.agenda.guessed_at.is_some() {
                // A connection has only one attempt, even if it stays open.
                return self.disconnect(ctx);
            }
            if login.is_in_progress() && err == ErrorCode::Ok {
                if self.behaviour.credentials.contains(&"super:s") {
                    self.send_digest("super:s", ctx);
                }
                self.on_authenticated(ctx);
            }
            return;
        };
        let credential = self.behaviour.credentials.first().copied().unwrap_or("guest");
        let name = credential.split(':').next().unwrap_or_default();
        let login = LOGINS[..USUAL_LOGINS].iter().find(|(known, _)| *known == name);
        self.respond(challenge, login.copied().unwrap_or(("guest", "")), ctx);
    }

    /// Responds to a challenge without the core's help, so that the two check each other.
    fn respond(&mut self, challenge: &[u8], login: (&'static str, &'static str), ctx: &mut ClientCtx<'_, '_>) {
        let Some(nonce) = sasl::nonce_of(challenge) else {
            return self.report_malformed("C3", "the server sent an invalid SASL challenge", ctx);
        };
        let behaviour = &mut self.behaviour;
        let (rng, may_be_long) = (&mut behaviour.rng, behaviour.servers.frame_max > 2 * sasl::RESPONSE_MAX);
        let is_unusual = behaviour.quirks && rng.permille(UNUSUAL_TOKEN_PERMILLE);
        let other = rng.pick(&LOGINS[USUAL_LOGINS..]).filter(|_| is_unusual && rng.permille(500));
        let is_guess = behaviour.guesses > 0
            && self.session.timeout >= GUESSER_TIMEOUT
            && ctx.now < GUESSING_TICKS * behaviour.tick;
        let mut response = Response::new(if is_guess { (login.0, "wrong") } else { other.unwrap_or(login) }, nonce);
        if is_guess {
            // Any further failure would be delayed for longer.
            behaviour.guesses -= 1;
            behaviour.forges_tokens = false;
            self.agenda.guessed_at = Some(self.connection.node);
        }
        if is_unusual {
            response.vary(rng, may_be_long);
        }
        if behaviour.forges_tokens && rng.permille(FORGED_TOKEN_PERMILLE) {
            response.forge(rng, may_be_long);
        }
        let is_hasty = is_guess || (behaviour.quirks && rng.permille(PIPELINED_PERMILLE));
        self.connection.login = SaslState::Answered;
        self.send_token(&response.token(), ctx);
        // Nothing may precede the request that restores the watches, or the one that selects Keeper's dialect.
        if is_hasty && !self.behaviour.keeper && self.session.watches.iter().all(|paths| paths.is_empty()) {
            let xid = self.take_xid();
            self.send_request(xid, &Request::WhoAmI, ctx);
        }
    }
}
