//! The reference model of authentication between servers (docs/protocol/quorum.md 13).

use std::collections::BTreeMap;

use core::net::{IpAddr, SocketAddr};

use quorate_core::config::{PeerConfig, QuorumSaslConfig};
use quorate_core::event::{LinkEvent, Port};
use quorate_core::ids::{LinkId, Millis};
use quorate_core::sasl::{Answer, TOKEN_MAX};

use super::wire::{self, Status, Unread};
use super::{Expected, Output, Rule};

/// The time after which an address's failures are forgotten, in ms.
const FAILURE_MEMORY_MS: Millis = 60_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Awaits {
    Handshake,
    /// The first bytes show whether the other server authenticates.
    FirstBytes,
    Token,
    Verdict,
    EndOfDelay,
}

/// A link that is still authenticating.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) port: Port,
    pub(super) remote: SocketAddr,
    /// The received election handshake, and then the bytes that are not processed yet.
    pub(super) held: Vec<u8>,
    handshake_len: usize,
    /// The server's own handshake, until it is sent with the first token.
    unsent: Vec<u8>,
    awaits: Awaits,
    until: Millis,
    tokens: u32,
    last_token: Option<Vec<u8>>,
    /// Whether the server has closed the link because it no longer needs it.
    is_abandoned: bool,
}

/// What the rest of the server learns about a link.
#[derive(Debug)]
pub(super) enum Passed {
    Opened(LinkId, Link),
    Closed(LinkId),
}

#[derive(Debug)]
pub(super) struct Auth {
    rules: QuorumSaslConfig,
    limit_ms: Millis,
    links: BTreeMap<LinkId, Link>,
    /// The time of each address's last failure, and the number of its failures in a row.
    failures: BTreeMap<IpAddr, (Millis, u32)>,
    pub(super) passed: Vec<Passed>,
}

impl Auth {
    pub(super) fn new(cfg: &PeerConfig) -> Option<Self> {
        Some(Self {
            rules: cfg.quorum_logins?,
            limit_ms: cfg.timing.tick_ms * cfg.timing.sync_limit,
            links: BTreeMap::new(),
            failures: BTreeMap::new(),
            passed: Vec::new(),
        })
    }

    pub(super) fn holds(&self, id: LinkId) -> bool {
        self.links.contains_key(&id)
    }

    pub(super) fn is_due(&self, id: LinkId, now: Millis) -> bool {
        self.links.get(&id).is_some_and(|link| link.until <= now && !link.is_abandoned)
    }

    pub(super) fn abandon(&mut self, id: LinkId) {
        self.links.entry(id).and_modify(|link| link.is_abandoned = true);
    }

    pub(super) fn deadline(&self) -> Option<Millis> {
        self.links.values().map(|link| link.until).min()
    }

    /// Like [`Self::deadline`], but without the links that the server has closed. It may forget those at any time.
    pub(super) fn open_deadline(&self) -> Option<Millis> {
        self.links.values().filter(|link| !link.is_abandoned).map(|link| link.until).min()
    }

    /// Handles an event. Returns `false` if it is not about authentication. `handshake` returns the server's own.
    pub(super) fn on_event(
        &mut self,
        now: Millis,
        id: LinkId,
        event: &LinkEvent<'_>,
        handshake: impl FnOnce() -> Vec<u8>,
        out: &mut Expected,
    ) -> bool {
        match *event {
            LinkEvent::Opened { port, remote } if port != Port::Client => {
                if !id.is_accepted() && !self.rules.learner_requires {
                    return false;
                }
                let unsent = if port == Port::Election && !id.is_accepted() { handshake() } else { Vec::new() };
                let link = Link {
                    port,
                    remote,
                    held: Vec::new(),
                    handshake_len: 0,
                    unsent,
                    awaits: if port == Port::Election { Awaits::Handshake } else { Awaits::FirstBytes },
                    until: now + self.limit_ms,
                    tokens: 0,
                    last_token: None,
                    is_abandoned: false,
                };
                self.open(id, link, out);
            }
            _ if !self.holds(id) => return false,
            LinkEvent::Bytes(bytes) | LinkEvent::Messages { bytes, .. } => {
                self.links.entry(id).and_modify(|link| link.held.extend_from_slice(bytes));
                self.read(now, id, out);
                if self.links.get(&id).is_some_and(|link| link.held.len() > 2 * TOKEN_MAX) {
                    self.close(id, out);
                }
            }
            LinkEvent::Closed => {
                if !self.rules.server_requires && self.links[&id].awaits == Awaits::FirstBytes {
                    self.release(id);
                }
                self.links.remove(&id);
                self.passed.push(Passed::Closed(id));
            }
            _ => {}
        }
        true
    }

    fn open(&mut self, id: LinkId, mut link: Link, out: &mut Expected) {
        if id.is_accepted() {
            if self.links.keys().filter(|id| id.is_accepted()).count() >= 256 {
                return out.push_back((Rule::AuthRefusal, Output::Close(id)));
            }
        } else if self.rules.speaks_first {
            (link.awaits, link.last_token) = (Awaits::Verdict, Some(Vec::new()));
            out.push_back((Rule::AuthStart, Output::Verify(id, None, Vec::new())));
        } else {
            link.awaits = Awaits::Token;
            out.push_back((Rule::AuthStart, link.packet(id, Status::InProgress, &[])));
        }
        self.links.insert(id, link);
    }

    fn read(&mut self, now: Millis, id: LinkId, out: &mut Expected) {
        let Some(link) = self.links.get_mut(&id) else { return };
        if link.awaits == Awaits::Handshake {
            let mut rest = &link.held[..];
            match wire::take_handshake(&mut rest) {
                Ok(_) => (link.handshake_len, link.awaits) = (link.held.len() - rest.len(), Awaits::FirstBytes),
                Err(Unread::Incomplete) => return,
                Err(Unread::Malformed) => return self.close(id, out),
            }
            if !self.rules.server_requires {
                link.until = link.until.min(now + 1000);
            }
        }
        let mut rest = &link.held[link.handshake_len..];
        if link.awaits == Awaits::FirstBytes {
            if !wire::may_be_auth_packet(rest) {
                if !self.rules.server_requires {
                    return self.release(id);
                }
                self.count_failure(now, id);
                return self.close(id, out);
            }
            if rest.len() >= wire::AUTH_MAGIC.len() {
                (link.awaits, link.until) = (Awaits::Token, now + self.limit_ms);
            }
        }
        if link.awaits != Awaits::Token {
            return;
        }
        let (status, token) = match wire::take_auth_packet(&mut rest) {
            Ok((status, token)) => (status, token.to_vec()),
            Err(Unread::Incomplete) => return,
            Err(Unread::Malformed) => return self.close(id, out),
        };
        let end = link.held.len() - rest.len();
        link.held.drain(link.handshake_len..end);
        link.tokens += 1;
        if status == Status::Error || link.tokens > 6 {
            return self.refuse(now, id, out);
        }
        link.awaits = Awaits::Verdict;
        out.push_back((Rule::AuthToken, Output::Verify(id, link.last_token.replace(token.clone()), token)));
    }

    /// Handles the driver's verdict on the last token.
    pub(super) fn on_verdict(&mut self, now: Millis, id: LinkId, answer: &Answer, out: &mut Expected) {
        let Some(link) = self.links.get_mut(&id).filter(|link| link.awaits == Awaits::Verdict) else { return };
        match answer {
            Answer::Continue(token) => {
                link.awaits = Awaits::Token;
                out.push_back((Rule::AuthVerdict, link.packet(id, Status::InProgress, &token.0)));
                self.read(now, id, out);
            }
            Answer::Proved { token, .. } => {
                out.extend(id.is_accepted().then(|| (Rule::AuthVerdict, link.packet(id, Status::Success, &token.0))));
                self.release(id);
            }
            Answer::Refused(_) => self.refuse(now, id, out),
        }
    }

    /// Returns the delay before the rejection, which grows after ten failures in a row from one address.
    fn count_failure(&mut self, now: Millis, id: LinkId) -> Millis {
        let (at, count) = self.failures.entry(self.links[&id].remote.ip()).or_insert((now, 0));
        *count = if now - *at < FAILURE_MEMORY_MS { *count + 1 } else { 1 };
        *at = now;
        count.checked_sub(11).map_or(0, |doublings| 1000.min(100 << doublings.min(4)))
    }

    fn refuse(&mut self, now: Millis, id: LinkId, out: &mut Expected) {
        match self.count_failure(now, id) {
            _ if !id.is_accepted() => self.close(id, out),
            0 => self.reject(id, out),
            delay => {
                self.links.entry(id).and_modify(|link| (link.awaits, link.until) = (Awaits::EndOfDelay, now + delay));
            }
        }
    }

    fn reject(&mut self, id: LinkId, out: &mut Expected) {
        out.push_back((Rule::AuthRefusal, Output::Send(id, wire::auth_packet(Status::Error, &[]))));
        if self.rules.server_requires { self.close(id, out) } else { self.release(id) }
    }

    fn close(&mut self, id: LinkId, out: &mut Expected) {
        self.links.remove(&id);
        self.passed.push(Passed::Closed(id));
        out.push_back((Rule::AuthRefusal, Output::Close(id)));
    }

    fn release(&mut self, id: LinkId) {
        self.passed.extend(self.links.remove(&id).map(|link| Passed::Opened(id, link)));
    }

    /// Runs the timers that are due.
    pub(super) fn tick(&mut self, now: Millis, out: &mut Expected) {
        if self.deadline().is_none_or(|at| at > now) {
            return;
        }
        self.links.retain(|_, link| !link.is_abandoned);
        let due = self.links.iter().filter(|(_, link)| link.until <= now).map(|(id, link)| (*id, link.awaits));
        for (id, awaits) in due.collect::<Vec<_>>() {
            match awaits {
                Awaits::EndOfDelay => self.reject(id, out),
                Awaits::FirstBytes if !self.rules.server_requires => self.release(id),
                _ => self.close(id, out),
            }
        }
    }
}

impl Link {
    fn packet(&mut self, id: LinkId, status: Status, token: &[u8]) -> Output {
        Output::Send(id, [std::mem::take(&mut self.unsent), wire::auth_packet(status, token)].concat())
    }
}
