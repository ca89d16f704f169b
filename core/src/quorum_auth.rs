//! SASL authentication between servers (docs/protocol/quorum.md 13, docs/logins.md).
//!
//! This layer sits below the election and ZAB. They learn of a link only after the peer has authenticated, or once it
//! is clear that the peer does not need to. In the diagram, `hello` is the election handshake and `login` is the SASL
//! exchange:
//!
//! ```text
//! election port   hello, login │ notifications
//! quorum port            login │ FOLLOWERINFO, ...
//! ```
//!
//! Each link has its own state and deadline, so a silent peer does not delay the others.

mod invariants;
#[cfg(feature = "mutants")]
mod planted;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::config::{PeerConfig, QuorumSaslConfig};
use crate::error::CloseReason;
use crate::event::{Action, Event, LinkEvent, Outbox, Port};
use crate::ids::{LinkId, Millis, Now};
use crate::mutant::{Mutants, plant};
use crate::sasl::{Answer, AuthFailures, Nonce, NonceGenerator, Side, Step, TOKEN_MAX, Token};
use crate::wire::notification::ElectionHandshake;
use crate::wire::quorum_auth::{MAGIC, QuorumAuthPacket, Status};

/// The maximum number of accepted links that may be authenticating at the same time.
const WAITING_MAX: usize = 256;
/// The time in ms after the election handshake at which a silent peer is assumed not to authenticate, if that is
/// optional. A server with a smaller id sends nothing more and waits for this one to connect back.
const SILENT_MS: Millis = 1000;
/// The maximum number of bytes that are buffered for a link during authentication.
const BUFFER_MAX: usize = 2 * TOKEN_MAX;
/// The maximum number of tokens in one SASL exchange, as in ZooKeeper.
const TOKENS_MAX: u32 = 6;

/// A link event that the authentication layer passes on to the rest of the server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AuthenticatedEvent {
    /// The link is ready for use.
    Opened(LinkId, Port, SocketAddr),
    /// Bytes have arrived that are not part of the SASL exchange.
    Bytes(LinkId, Vec<u8>),
    /// The link has closed.
    Closed(LinkId),
}

/// What a link is waiting for during authentication.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Stage {
    /// The link is waiting for the peer's election handshake.
    Hello,
    /// The link is waiting for the first bytes, which show whether the peer authenticates.
    First,
    /// The link is waiting for the peer's next token. `response` is the peer's previous token.
    Token { response: Option<Token> },
    /// The link is waiting for the driver to evaluate this token.
    Asked { token: Token },
    /// Authentication has failed, and the link is waiting out a delay before the peer is told.
    Refused,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Link {
    /// Whether the link belongs to the election port.
    election: bool,
    side: Side,
    #[serde(with = "crate::address")]
    remote: SocketAddr,
    stage: Stage,
    nonce: Nonce,
    tokens: u32,
    until: Millis,
    /// The peer's election handshake, if any, followed by the received bytes that are not processed yet.
    held: Vec<u8>,
    hello: usize,
    /// This server's election handshake, while it is held back to be sent together with the first token.
    unsaid: Vec<u8>,
}

impl Link {
    const fn port(&self) -> Port {
        if self.election { Port::Election } else { Port::Quorum }
    }
}

/// The authentication state of all links between servers that are still authenticating.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct QuorumAuth {
    rules: QuorumSaslConfig,
    limit: Millis,
    mutants: Mutants,
    links: BTreeMap<LinkId, Link>,
    nonces: NonceGenerator,
    failures: AuthFailures,
    refused: u64,
}

/// The context for handling one input during authentication.
#[derive(Debug)]
pub struct Ctx<'a> {
    /// The time of this input.
    pub now: Now,
    /// The queue of actions for the driver.
    pub out: &'a mut Outbox,
    /// The events for the rest of the server, in order.
    pub passed: &'a mut Vec<AuthenticatedEvent>,
}

impl QuorumAuth {
    /// Creates the state, or returns `None` if authentication between servers is not configured.
    #[must_use]
    pub fn new(cfg: &PeerConfig) -> Option<Self> {
        Some(Self {
            rules: cfg.quorum_logins?,
            limit: cfg.timing.tick_ms * cfg.timing.sync_limit,
            mutants: cfg.mutants,
            links: BTreeMap::new(),
            nonces: NonceGenerator::new(cfg.seed, 1),
            failures: AuthFailures::default(),
            refused: 0,
        })
    }

    /// Returns the number of incoming connections that were rejected because they did not authenticate.
    #[must_use]
    pub const fn refused(&self) -> u64 {
        self.refused
    }
    /// Resets the count of rejected connections.
    pub const fn reset_stats(&mut self) {
        self.refused = 0;
    }

    /// Returns whether authentication is in progress on `link`.
    #[must_use]
    pub fn holds(&self, link: LinkId) -> bool {
        self.links.contains_key(&link)
    }

    /// Starts authentication on a newly opened link. Returns false if the link needs none and can be used at once.
    pub fn opened(
        &mut self,
        link: LinkId,
        port: Port,
        remote: SocketAddr,
        hello: &ElectionHandshake,
        ctx: &mut Ctx<'_>,
    ) -> bool {
        let accepted = link.is_accepted();
        if !accepted && !self.rules.learner_requires {
            return false;
        }
        if accepted && self.links.keys().filter(|link| link.is_accepted()).count() >= WAITING_MAX {
            ctx.out.close(link, CloseReason::Refused("too many servers are authenticating at the same time"));
            return true;
        }
        let election = port == Port::Election;
        let stage = match (accepted, election) {
            (true, true) => Stage::Hello,
            (true, false) => Stage::First,
            (false, _) if self.rules.speaks_first => Stage::Asked { token: Token::default() },
            (false, _) => Stage::Token { response: None },
        };
        let side = if accepted { Side::Acceptor } else { Side::Initiator };
        let (nonce, until) = (self.nonces.next_one(), ctx.now.mono_ms + self.limit);
        let mut unsaid = Vec::new();
        if !accepted && election {
            hello.encode(&mut unsaid);
        }
        if let Stage::Asked { token } = &stage {
            // Hold back the handshake too, because the peer would take silence after it to mean that this server does
            // not authenticate.
            let step = Step { link, side, nonce, before: None, token: token.clone() };
            ctx.out.push(Action::Login(step));
        } else if !accepted {
            send_packet(link, &mut unsaid, QuorumAuthPacket { status: Status::InProgress, token: &[] }, ctx);
        }
        let (tokens, held, hello) = (0, Vec::new(), 0);
        self.links.insert(link, Link { election, side, remote, stage, nonce, tokens, until, held, hello, unsaid });
        true
    }

    /// Handles an event on a link for which [`QuorumAuth::holds`] returns true.
    pub fn on_link(&mut self, id: LinkId, event: &LinkEvent<'_>, ctx: &mut Ctx<'_>) {
        match event {
            LinkEvent::Bytes(bytes) => {
                let Some(link) = self.links.get_mut(&id) else { return };
                link.held.extend_from_slice(bytes);
                self.read(id, ctx);
                if self.links.get(&id).is_some_and(|link| link.held.len() > BUFFER_MAX) {
                    self.drop_link(
                        id,
                        CloseReason::misbehaved("the peer sent too much data during authentication"),
                        ctx,
                    );
                }
            }
            LinkEvent::Closed => {
                let Some(link) = self.links.remove(&id) else { return };
                if link.side == Side::Initiator {
                    ctx.passed.push(AuthenticatedEvent::Closed(id));
                } else if matches!(link.stage, Stage::First) && !self.rules.server_requires {
                    // A server with a smaller id has sent its handshake and closed the link, so that this server
                    // connects back.
                    release(id, link, ctx);
                    ctx.passed.push(AuthenticatedEvent::Closed(id));
                }
            }
            LinkEvent::Opened { .. }
            | LinkEvent::Proved { .. }
            | LinkEvent::Drained(_)
            | LinkEvent::Refused
            | LinkEvent::Remembered => {}
        }
    }

    /// Processes the buffered bytes of a link.
    fn read(&mut self, id: LinkId, ctx: &mut Ctx<'_>) {
        let Some(link) = self.links.get_mut(&id) else { return };
        if let Stage::Hello = link.stage {
            match ElectionHandshake::decode(&link.held) {
                Ok(None) => return,
                Ok(Some((_, len))) => {
                    link.hello = len;
                    link.stage = Stage::First;
                    if !self.rules.server_requires {
                        link.until = link.until.min(ctx.now.mono_ms + SILENT_MS);
                    }
                }
                Err(e) => return self.drop_link(id, CloseReason::Undecodable(e), ctx),
            }
        }
        let received = &link.held[link.hello..];
        if let Stage::First = link.stage {
            let known = received.len().min(MAGIC.len());
            if received[..known] != MAGIC[..known] {
                return self.on_unauthenticated(
                    id,
                    "the peer did not authenticate, but quorum.auth.serverRequireSasl is true",
                    ctx,
                );
            }
            if known < MAGIC.len() {
                return;
            }
            link.until = ctx.now.mono_ms + self.limit;
            link.stage = Stage::Token { response: None };
        }
        if !matches!(link.stage, Stage::Token { .. }) {
            return;
        }
        match QuorumAuthPacket::decode(received) {
            Ok(None) => {}
            Ok(Some((packet, len))) => {
                let (status, token) = (packet.status, Token(bytes::Bytes::copy_from_slice(packet.token)));
                let hello = link.hello;
                link.held.drain(hello..hello + len);
                self.on_token(id, status, token, ctx);
            }
            Err(e) => self.drop_link(id, CloseReason::Undecodable(e), ctx),
        }
    }

    /// Handles a SASL packet from the peer by asking the driver to evaluate its token.
    fn on_token(&mut self, id: LinkId, status: Status, token: Token, ctx: &mut Ctx<'_>) {
        let Some(link) = self.links.get_mut(&id) else { return };
        link.tokens += 1;
        if status == Status::Error || link.tokens > TOKENS_MAX {
            let why = if status == Status::Error {
                "the peer rejected this server's credentials"
            } else {
                "the peer sent too many SASL tokens"
            };
            return self.refuse(id, why.into(), ctx);
        }
        let Stage::Token { response } = &mut link.stage else { return };
        let before = response.take();
        let step = Step { link: id, side: link.side, nonce: link.nonce, before, token: token.clone() };
        link.stage = Stage::Asked { token };
        ctx.out.push(Action::Login(step));
    }

    /// Continues the exchange with the driver's result for the last token.
    pub fn login(&mut self, id: LinkId, answer: Answer, ctx: &mut Ctx<'_>) {
        let Some(link) = self.links.get_mut(&id) else { return };
        let Stage::Asked { token: response } = &link.stage else { return };
        let response = Some(response.clone());
        plant!(self.mutants, RefusedServerJoins => let answer = planted::admit(answer, true));
        plant!(self.mutants, RefusedServerVotes => let answer = planted::admit(answer, link.election));
        let (status, token) = match answer {
            Answer::Continue(token) => {
                link.stage = Stage::Token { response };
                (Status::InProgress, token)
            }
            Answer::Proved { token, .. } => (Status::Success, token),
            Answer::Refused(why) => return self.refuse(id, why, ctx),
        };
        if link.side == Side::Acceptor || status == Status::InProgress {
            send_packet(id, &mut link.unsaid, QuorumAuthPacket { status, token: &token.0 }, ctx);
        }
        if status == Status::Success {
            self.links.remove(&id).into_iter().for_each(|link| release(id, link, ctx));
        } else {
            self.read(id, ctx);
        }
    }

    /// Handles an authentication failure. It is logged, and the response may be delayed to slow down password guessing.
    fn refuse(&mut self, id: LinkId, why: alloc::string::String, ctx: &mut Ctx<'_>) {
        let Some(link) = self.links.get_mut(&id) else { return };
        let (remote, now) = (link.remote, ctx.now.mono_ms);
        let consequence = self.failures.add(remote.ip().to_canonical(), now);
        self.refused += u64::from(link.side == Side::Acceptor);
        if let Some(count) = consequence.log_count {
            ctx.out.event(Event::LoginRefused { remote, why, count });
        }
        if link.side == Side::Initiator {
            return self.close(id, CloseReason::Refused("could not authenticate with the other server"), ctx);
        }
        link.stage = Stage::Refused;
        link.until = now + consequence.wait;
        if consequence.wait == 0 {
            self.send_rejection(id, ctx);
        }
    }

    fn send_rejection(&mut self, id: LinkId, ctx: &mut Ctx<'_>) {
        ctx.out.send_with(id, |out| QuorumAuthPacket { status: Status::Error, token: &[] }.encode(out));
        if self.rules.server_requires {
            self.close(id, CloseReason::Refused("authentication failed"), ctx);
        } else {
            // Authentication is optional, so keep the link, as ZooKeeper does. The peer closes it by itself.
            self.links.remove(&id).into_iter().for_each(|link| release(id, link, ctx));
        }
    }

    /// Handles a peer that does not attempt to authenticate.
    fn on_unauthenticated(&mut self, id: LinkId, why: &'static str, ctx: &mut Ctx<'_>) {
        if self.rules.server_requires {
            self.refuse_silently(id, why, ctx);
        } else {
            self.links.remove(&id).into_iter().for_each(|link| release(id, link, ctx));
        }
    }

    fn refuse_silently(&mut self, id: LinkId, why: &'static str, ctx: &mut Ctx<'_>) {
        self.refused += 1;
        if let Some(link) = self.links.get(&id)
            && let Some(count) = self.failures.add(link.remote.ip().to_canonical(), ctx.now.mono_ms).log_count
        {
            ctx.out.event(Event::LoginRefused { remote: link.remote, why: why.into(), count });
        }
        self.close(id, CloseReason::Refused(why), ctx);
    }

    fn drop_link(&mut self, id: LinkId, why: CloseReason, ctx: &mut Ctx<'_>) {
        if let Some(link) = self.links.get(&id) {
            ctx.out.event(Event::LinkClosed { link: id, remote: Some(link.remote), sid: None, why: why.clone() });
        }
        self.close(id, why, ctx);
    }

    fn close(&mut self, id: LinkId, why: CloseReason, ctx: &mut Ctx<'_>) {
        let Some(link) = self.links.remove(&id) else { return };
        ctx.out.close(id, why);
        if link.side == Side::Initiator {
            ctx.passed.push(AuthenticatedEvent::Closed(id));
        }
    }

    /// Sends delayed rejections, and handles peers that have not authenticated in time.
    pub fn tick(&mut self, ctx: &mut Ctx<'_>) {
        let due: Vec<LinkId> =
            self.links.iter().filter(|(_, link)| link.until <= ctx.now.mono_ms).map(|(id, _)| *id).collect();
        for id in due {
            match self.links.get(&id).map(|link| &link.stage) {
                Some(Stage::Refused) => self.send_rejection(id, ctx),
                Some(Stage::First) if !self.rules.server_requires => self.on_unauthenticated(id, "", ctx),
                _ => self.drop_link(
                    id,
                    CloseReason::timeout("authentication between servers did not complete in time"),
                    ctx,
                ),
            }
        }
    }

    /// Returns when [`QuorumAuth::tick`] must next be called.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Millis> {
        self.links.values().map(|link| link.until).min()
    }

    /// Drops the state of outgoing links that this server has closed in the meantime.
    pub fn retain(&mut self, is_wanted: impl Fn(LinkId) -> bool) {
        self.links.retain(|id, _| id.is_accepted() || is_wanted(*id));
    }
}

/// Sends a SASL packet, preceded by the held-back handshake, if any.
fn send_packet(link: LinkId, pending: &mut Vec<u8>, packet: QuorumAuthPacket<'_>, ctx: &mut Ctx<'_>) {
    ctx.out.send_with(link, |out| {
        out.append(pending);
        packet.encode(out);
    });
}

/// Hands a link over to the rest of the server, as if it had just been opened.
fn release(id: LinkId, link: Link, ctx: &mut Ctx<'_>) {
    ctx.passed.push(AuthenticatedEvent::Opened(id, link.port(), link.remote));
    if !link.held.is_empty() {
        ctx.passed.push(AuthenticatedEvent::Bytes(id, link.held));
    }
}
