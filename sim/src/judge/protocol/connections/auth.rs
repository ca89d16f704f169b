//! The rules of client authentication (docs/protocol/client.md 9.1, 9.3).

use core::net::IpAddr;
use std::collections::{BTreeMap, VecDeque};

use quorate_core::config::PeerConfig;
use quorate_core::error::ErrorCode;
use quorate_core::ids::{LinkId, Millis};
use quorate_core::jute::Reader;
use quorate_core::sasl::{Answer, Nonce, Side, Step, Token};
use quorate_core::wire::records::op;

use super::conn::{Conn, Request};
use super::{Ctx, Rule, Server};

/// The delays of the failures from one address in ms, after [`UNDELAYED_FAILURES`]. The last one repeats.
const FAILURE_DELAYS_MS: [Millis; 5] = [100, 200, 400, 800, 1000];
const UNDELAYED_FAILURES: usize = 10;
/// The time without a failure after which an address starts afresh, in ms.
const QUIET_MS: Millis = 60_000;
/// The most bytes of identities that a connection may have.
const MAX_IDENTITY_BYTES: usize = 64 << 10;
/// An upper bound on the bytes that an identity takes beyond its credentials.
const IDENTITY_OVERHEAD: usize = 128;

/// What a client has proved on its connection.
#[derive(Debug, Default)]
pub(super) struct Identity {
    /// The distinct credentials that were accepted for `digest`.
    digests: Vec<Box<[u8]>>,
    /// The other schemes, once for each identity.
    schemes: Vec<String>,
    exchange: Exchange,
    /// The replies that the driver has decided for the unanswered SASL steps, oldest first.
    outcomes: VecDeque<Outcome>,
    /// The end of the newest SASL step in the input, and the time until which nothing behind it may be handled.
    barrier: Option<(u64, Millis)>,
}

#[derive(Debug, Default)]
enum Exchange {
    #[default]
    NotBegun,
    /// The exchange has this nonce, and this was the client's last token.
    Running(Nonce, Token),
    Ended,
}

#[derive(Debug)]
enum Outcome {
    Token(Option<Token>),
    Proved(Option<Token>),
    /// The failure is due at this time.
    Failure(Millis),
}

/// The SASL exchanges of one server.
#[derive(Debug, Default)]
pub(super) struct Logins {
    last_nonce: Option<Nonce>,
    /// For each address, the time of its last failure and the number of failures in a row.
    failures: BTreeMap<IpAddr, (Millis, usize)>,
}

impl Identity {
    pub(super) fn prove(&mut self, scheme: &str) {
        self.schemes.push(scheme.to_owned());
    }

    fn has(&self, scheme: &str) -> bool {
        scheme == "ip" || (scheme == "digest" && !self.digests.is_empty()) || self.schemes.iter().any(|s| s == scheme)
    }

    pub(super) fn meets_enforced(&self, cfg: &PeerConfig) -> bool {
        let enforced = &cfg.features.auth.enforced;
        enforced.is_empty() || enforced.iter().any(|scheme| self.has(scheme))
    }

    /// Returns whether the reply to a SASL request may still be outstanding. `timers_at` is the time at which the
    /// timers have just run, if they have.
    pub(super) fn may_await_sasl(&self, timers_at: Option<Millis>) -> bool {
        match self.outcomes.front() {
            None => matches!(self.exchange, Exchange::Running(..)),
            Some(Outcome::Failure(due)) => timers_at.is_none_or(|now| now < *due),
            Some(_) => false,
        }
    }

    /// Returns whether new digest credentials must be accepted, or `None` if they may come close to a limit.
    fn has_room_for(&self, credentials: &[u8], cfg: &PeerConfig) -> Option<bool> {
        // The address is an identity, and the super user gets an extra one.
        let (count, limit) = (1 + self.digests.len() + self.schemes.len(), cfg.limits.bounds.identities);
        let bytes = self.digests.iter().map(|known| known.len()).sum::<usize>() + credentials.len();
        let is_small = bytes + (count + 2) * IDENTITY_OVERHEAD <= MAX_IDENTITY_BYTES.min(cfg.limits.frame_extra);
        match limit {
            1.. if count >= limit => Some(false),
            1.. if count + 1 == limit => None,
            _ => is_small.then_some(true),
        }
    }
}

impl Conn {
    /// Checks that the requests behind a SASL step wait for its result, which a failure may delay.
    pub(super) fn check_barrier(&self, ctx: &mut Ctx<'_>) {
        if let Some((end, _)) = self.identity.barrier.filter(|(_, until)| ctx.now < *until) {
            let is_discarding = || self.drained_from.is_some() || ctx.session(self).is_closing;
            let waits = self.parsed <= end || is_discarding();
            ctx.require(Rule::SaslBarrier, self, waits, || "has input parsed behind an unfinished SASL step".into());
        }
    }

    /// Checks the reply to a request against what the client has proved.
    pub(super) fn check_authentication(&mut self, request: &Request, err: ErrorCode, body: &[u8], ctx: &mut Ctx<'_>) {
        match request.op {
            op::AUTH => self.check_auth_reply(request, err, ctx),
            op::SASL => self.check_sasl_reply(err, body, ctx),
            _ if ctx.cfg.features.auth.enforced.is_empty() => {}
            code => {
                let is_right =
                    self.identity.meets_enforced(ctx.cfg) != (err == ErrorCode::SessionClosedRequireSaslAuth);
                let identity = &self.identity;
                ctx.require(Rule::EnforcedAuth, self, is_right, || format!("gets {err:?} for {code} as {identity:?}"));
            }
        }
    }

    fn check_auth_reply(&mut self, request: &Request, err: ErrorCode, ctx: &mut Ctx<'_>) {
        let (mut r, auth) = (Reader::new(&request.body), &ctx.cfg.features.auth);
        let (Ok(_), Ok(scheme), Ok(credentials)) = (r.i32(), r.buffer(), r.buffer()) else { return };
        let is_known = self.identity.digests.iter().any(|known| Some(&**known) == credentials);
        let succeeds = match (scheme.unwrap_or_default(), credentials) {
            (b"digest", Some(_)) if is_known => Some(true),
            (b"digest", Some(credentials)) if auth.digest => self.identity.has_room_for(credentials, ctx.cfg),
            (b"ip", _) => Some(true),
            (b"x509", _) => Some(self.identity.has("x509")),
            (b"ensemble", name) => Some(auth.ensemble_names.as_ref().is_some_and(|names| {
                let is_named = |name: &[u8]| name.is_empty() || names.iter().any(|known| known.as_bytes() == name);
                names.is_empty() || name.is_none_or(is_named)
            })),
            _ => Some(false),
        };
        if let Some(succeeds) = succeeds {
            let expected = if succeeds { ErrorCode::Ok } else { ErrorCode::AuthFailed };
            ctx.require(Rule::AuthVerdict, self, err == expected, || format!("gets {err:?} and not {expected:?}"));
        }
        if err == ErrorCode::Ok && scheme == Some(b"digest") && !is_known {
            self.identity.digests.extend(credentials.map(Box::from));
        }
    }

    fn check_sasl_reply(&mut self, err: ErrorCode, body: &[u8], ctx: &mut Ctx<'_>) {
        let (auth, outcome) = (&ctx.cfg.features.auth, self.identity.outcomes.pop_front());
        let failure = if auth.enforced.iter().any(|scheme| scheme == "sasl") {
            ErrorCode::SessionClosedRequireSaslAuth
        } else if auth.sasl_may_fail {
            ErrorCode::Ok
        } else {
            ErrorCode::AuthFailed
        };
        let expected = match &outcome {
            Some(Outcome::Token(token) | Outcome::Proved(token)) => {
                Some((ErrorCode::Ok, token.as_ref().map(|t| &*t.0)))
            }
            Some(Outcome::Failure(due)) => (*due <= ctx.now).then_some((failure, None)),
            None if !auth.sasl_logins => Some((ErrorCode::Ok, None)),
            None => matches!(self.identity.exchange, Exchange::Ended).then_some((failure, None)),
        };
        let is_right = Reader::new(body).buffer().is_ok_and(|token| expected == Some((err, token)));
        ctx.require(Rule::SaslReply, self, is_right, || format!("gets {err:?} after {outcome:?}"));
        if matches!(outcome, Some(Outcome::Proved(_))) {
            self.identity.prove("sasl");
        }
    }
}

impl Server {
    pub(super) fn on_login_step(&mut self, step: &Step, ctx: &mut Ctx<'_>) {
        let conn = self.conns.iter_mut().find(|conn| conn.link == step.link && conn.is_open());
        let Some(conn) = conn else { return };
        let request = conn.requests.iter().filter(|request| request.op == op::SASL).nth(conn.identity.outcomes.len());
        let is_sent = request.is_some_and(|request| request.body.get(4..) == Some(&*step.token.0));
        conn.identity.barrier = request.map(|request| (request.end, Millis::MAX));
        let continues = match &conn.identity.exchange {
            Exchange::NotBegun => {
                step.before.is_none() && self.logins.last_nonce.replace(step.nonce) != Some(step.nonce)
            }
            Exchange::Running(nonce, token) => *nonce == step.nonce && step.before.as_ref() == Some(token),
            Exchange::Ended => false,
        };
        let is_right = step.side == Side::Client && continues && is_sent;
        let exchange = &conn.identity.exchange;
        ctx.require(Rule::SaslStep, conn, is_right, || format!("takes {step:?} after {exchange:?}"));
        conn.identity.exchange = Exchange::Running(step.nonce, step.token.clone());
    }

    pub(super) fn on_login_result(&mut self, link: LinkId, answer: &Answer, ctx: &Ctx<'_>) {
        let Some(conn) = self.conns.iter_mut().find(|conn| conn.link == link) else { return };
        let outcome = match answer {
            Answer::Continue(token) => Outcome::Token(Some(token.clone())),
            Answer::Proved { token, .. } => Outcome::Proved(Some(token.clone()).filter(|token| !token.0.is_empty())),
            Answer::Refused(_) => {
                let (last, count) = self.logins.failures.entry(conn.address).or_insert((ctx.now, 0));
                *count = if ctx.now - std::mem::replace(last, ctx.now) >= QUIET_MS { 1 } else { *count + 1 };
                let delayed = count.checked_sub(UNDELAYED_FAILURES + 1);
                Outcome::Failure(ctx.now + delayed.map_or(0, |n| FAILURE_DELAYS_MS[n.min(FAILURE_DELAYS_MS.len() - 1)]))
            }
        };
        if !matches!(outcome, Outcome::Token(_)) {
            conn.identity.exchange = Exchange::Ended;
        }
        let until = if let Outcome::Failure(due) = outcome { due } else { ctx.now };
        conn.identity.barrier = conn.identity.barrier.map(|(end, _)| (end, until));
        conn.identity.outcomes.push_back(outcome);
    }
}
