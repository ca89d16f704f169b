//! The election connections, like ZooKeeper's `QuorumCnxManager` (docs/protocol/quorum.md 2.1, 2.2).
//!
//! Each pair of servers keeps one connection, the one that the server with the larger id opened. A server with a
//! smaller id connects only to send its handshake, which prompts the other server to connect back. Notifications are
//! not queued: a flag records that one is due, and the current state is sent once the connection is free.

mod affiliation;
mod greeting;
mod invariants;
mod pre_vote;
mod waiting;

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::SocketAddr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::by_sid::BySid;
use crate::config::{Configuration, MAX_ADDRESSES, Member, PeerConfig};
use crate::election::candidates::Candidates;
use crate::error::CloseReason;
use crate::error::ProtocolError;
use crate::event::{Event, LinkEvent, Outbox, Port};
use crate::hash::IdMap;
use crate::ids::{LinkId, Millis, Now, Sid};
use crate::jute::Reader;
use crate::lineage::{Greeting, Relation, Sighting};
use crate::mutant::{Mutants, plant};
use crate::quorum::Verifier;
use crate::wire::inbuf::InBuf;
use crate::wire::notification::{Affiliation, PreVote, WAITING};
use crate::wire::notification::{ElectionHandshake, FRAME_MAX, Notification, Vote, VoterState};

/// The contents of the notifications that this server sends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Announcement {
    /// This server's election state.
    pub state: VoterState,
    /// This server's vote.
    pub vote: Vote,
    /// This server's election round (ZooKeeper's logical clock).
    pub round: i64,
}

/// The context for handling one input on the election connections.
#[derive(Debug)]
pub struct Ctx<'a> {
    /// The time of this input.
    pub now: Now,
    /// This server's current state, which every outgoing notification carries.
    pub own: Announcement,
    /// The queue of actions for the driver.
    pub out: &'a mut Outbox,
}

/// A notification received from another server, without its configuration text.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub(crate) struct ReceivedNotification {
    pub sid: Sid,
    pub state: VoterState,
    pub vote: Vote,
    pub round: i64,
    pub version: i32,
}

/// The maximum number of accepted connections that have not sent their handshake yet.
const MAX_PENDING_HANDSHAKES: usize = 256;
/// The minimum time in ms to wait before reconnecting to a server with a larger id. That server reconnects by itself
/// after it drops a connection, and a handshake from here would make it drop the new connection too, in an endless
/// loop.
const CONNECT_BACK_MS: Millis = 50;
/// The number of round trips to wait before reconnecting to a server with a larger id. It needs two to connect back and
/// send its handshake, and the rest allows for a slower network.
const CONNECT_BACK_ROUND_TRIPS: Millis = 4;
/// The limit on that wait in ms. A measured round trip can include a name lookup and lost packets, and a server that has
/// a leader never connects back.
const MAX_CONNECT_BACK_MS: Millis = 1000;
/// After this many [`Remote::mute_closes`], a server is called only once in that time.
const MAX_MUTE_CLOSES: u32 = 5;
/// The maximum number of connected servers that are not in the configuration.
const UNKNOWN_MAX: usize = 16;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Remote {
    /// The established connection.
    channel: Option<LinkId>,
    dialing: Option<LinkId>,
    /// Whether a notification must be sent once the connection is free.
    dirty: bool,
    undrained: usize,
    heard_ms: Millis,
    /// The time in ms that the last connection to this server took to establish.
    round_trip: Millis,
    /// When to reconnect after the connection was lost while LOOKING, unless the other server does so first.
    redial_at: Option<Millis>,
    /// How many connections in a row the server has closed without a byte, as when it rejects this one's certificate.
    mute_closes: u32,
    /// Whether the last connection attempt failed and nothing has been received since.
    unreachable: bool,
    /// The number of consecutive connections that timed out without a message. Each one extends the next timeout.
    silences: u32,
    /// The address from the server's handshake, if the configuration has a different one or none. It is used for one
    /// connection.
    address: Option<Arc<str>>,
    /// The server's greeting on the established connection.
    affiliation: Option<Greeting>,
    /// What the server's last notification on that connection has shown.
    seen: Sighting,
    /// Whether the members in that notification have a quorum without most of this server's.
    has_own_quorum: bool,
    /// The last connection that went to an address which the name service had not confirmed.
    remembered: Option<LinkId>,
    /// Whether this server last called such an address, and has not heard the expected server since.
    is_unproved: bool,
    /// Whether the server shared no address with this one when it last spoke without that doubt.
    was_apart: bool,
    /// When the server last said that it waits for a leader.
    waiting_ms: Option<Millis>,
}

/// The maximum number of times that the timeout of a silent connection is doubled.
const MAX_TIMEOUT_DOUBLINGS: u32 = 6;
/// The same for a connection that may lead to the wrong machine. It may also lead to a member with other names for all.
const MAX_MISLED_DOUBLINGS: u32 = 1;

#[derive(Clone, Debug, Serialize, Deserialize)]
enum LinkState {
    /// The connection was accepted, and its handshake has not arrived yet.
    Greeting,
    /// This server is connecting to the given server.
    Dialing(Sid),
    /// The connection to the given server is established.
    Channel(Sid),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Link {
    kind: LinkState,
    inbuf: InBuf,
}

/// The configuration text that every notification carries, and a cache of the encoded notification.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct NotificationEncoder {
    config: Bytes,
    candidates: Candidates,
    /// Whether there are enough voters to make caching the encoded notification worthwhile.
    many: bool,
    /// The last notification with a large configuration, encoded once for all voters.
    frame: Option<(Announcement, Bytes)>,
}

/// The largest configuration text, in bytes, that is copied into each notification. Larger texts are shared.
const COPY_MAX: usize = 1024;
/// With more voters than this, a large notification is encoded once and shared between all connections.
const SHARED_FRAME_VOTERS: usize = 64;

impl NotificationEncoder {
    fn new(config: Bytes, many: bool) -> Self {
        Self { config, candidates: Candidates::default(), many, frame: None }
    }

    fn notification(&self, announcement: &Announcement) -> Notification<'_> {
        Notification {
            state: announcement.state,
            vote: announcement.vote,
            round: announcement.round,
            version: 2,
            config: Some(&self.config),
        }
    }

    fn encode(&self, announcement: &Announcement, buf: &mut Vec<u8>) {
        self.notification(announcement).encode(buf);
    }

    /// Sends a notification and returns its length in bytes.
    fn send(&mut self, link: LinkId, announcement: &Announcement, out: &mut Outbox) -> usize {
        if let Some(text) = self.candidates.introduce(announcement.vote.leader, &self.config) {
            let notification = Notification { config: Some(&text), ..self.notification(announcement) };
            return out.send_with(link, |buf| notification.encode(buf));
        }
        if self.config.len() <= COPY_MAX {
            return out.send_with(link, |buf| self.encode(announcement, buf));
        }
        if !self.many {
            let head = out.send_with(link, |buf| self.notification(announcement).encode_before_config(buf));
            out.send_shared(link, self.config.clone());
            return head + self.config.len();
        }
        let frame = match &self.frame {
            Some((same, frame)) if same == announcement => frame.clone(),
            _ => {
                let mut buf = Vec::with_capacity(self.config.len() + 48);
                self.encode(announcement, &mut buf);
                let frame = Bytes::from(buf);
                self.frame = Some((*announcement, frame.clone()));
                frame
            }
        };
        let sent = frame.len();
        out.send_shared(link, frame);
        sent
    }
}

/// Returns the length of the notification at the start of `buf`, including its length prefix, or `None` if it is
/// incomplete.
fn frame_len(buf: &[u8]) -> Result<Option<usize>, CloseReason> {
    if buf.len() < 4 {
        return Ok(None);
    }
    let len = Reader::new(buf).i32().map_err(CloseReason::Undecodable)?;
    let Some(len) = usize::try_from(len).ok().filter(|n| (1..=FRAME_MAX).contains(n)) else {
        return Err(CloseReason::Misbehaved(ProtocolError::NotificationLength));
    };
    Ok((buf.len() >= 4 + len).then_some(4 + len))
}

/// Returns whether `address` is empty or a wildcard. A server may use a wildcard in its own `server.N` line to listen
/// on all interfaces.
fn is_wildcard(address: &str) -> bool {
    address.is_empty() || address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified())
}

/// All election connections of a server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Links {
    me: Sid,
    /// This server's election addresses, separated by `|`.
    own_address: Arc<str>,
    /// Whether this server authenticates on the connections that it opens.
    logs_in: bool,
    handshake_timeout_ms: Millis,
    voters: Vec<Sid>,
    ensemble: Arc<Configuration>,
    /// The proposed configuration, during a reconfiguration.
    proposed: Option<Arc<Configuration>>,
    /// Whether `reconfigEnabled` is set. If so, this server connects back to joining servers that no configuration
    /// lists yet.
    reconfig: bool,
    mutants: Mutants,
    /// The state per server, created on demand: in an ensemble of thousands, most members never talk to each other.
    remotes: BySid<Remote>,
    links: IdMap<LinkId, Link>,
    text: NotificationEncoder,
    /// The accepted connections that have not sent a handshake, and the deadline for each.
    greeting: BTreeMap<LinkId, Millis>,
    /// A lower bound on the next deadline. It is cached because it is read after every input.
    next: Option<Millis>,
    /// The pre-votes that the current input has brought.
    pre_votes: Vec<(Sid, PreVote)>,
    /// This server's greeting. It has one if it may take members from others, once it knows its own.
    affiliation: Option<Greeting>,
}

impl Links {
    /// Creates the state without any connections.
    #[must_use]
    pub fn new(cfg: &PeerConfig, ensemble: Arc<Configuration>) -> Self {
        Self {
            me: cfg.sid,
            own_address: ensemble.member(cfg.sid).map_or_else(|| "".into(), Member::election_list),
            logs_in: cfg.quorum_logins.is_some_and(|logins| logins.learner_requires),
            handshake_timeout_ms: cfg.timing.tick_ms * cfg.timing.sync_limit,
            voters: ensemble.voters().map(|m| m.sid).filter(|s| *s != cfg.sid).collect(),
            remotes: BySid::default(),
            links: IdMap::default(),
            text: NotificationEncoder::new(ensemble.text().clone(), ensemble.voters().count() > SHARED_FRAME_VOTERS),
            ensemble,
            proposed: None,
            reconfig: cfg.features.reconfig,
            mutants: cfg.mutants,
            greeting: BTreeMap::new(),
            next: None,
            pre_votes: Vec::new(),
            affiliation: None,
        }
    }

    /// Returns the text of the active configuration.
    #[must_use]
    pub fn words(&self) -> Bytes {
        self.text.config.clone()
    }
    /// Sets the active configuration and the voters that receive broadcasts.
    pub fn reconfigure(&mut self, members: &Arc<Configuration>, quorums: &Verifier) {
        if let Some(me) = members.member(self.me) {
            self.own_address = me.election_list();
        }
        self.voters = quorums.voters().iter().copied().filter(|sid| *sid != self.me).collect();
        self.text = NotificationEncoder::new(members.text().clone(), self.voters.len() >= SHARED_FRAME_VOTERS);
        self.ensemble = members.clone();
        self.proposed = None;
    }
    /// Records a proposed configuration, so that its new members can be contacted too.
    pub(crate) fn may_call(&mut self, proposed: &Arc<Configuration>, quorums: &Verifier) {
        self.proposed = Some(proposed.clone());
        self.text.candidates = Candidates::of(proposed, quorums);
    }
    /// Returns the candidates that are eligible although they have no vote in the active configuration.
    pub(super) const fn candidates(&self) -> &Candidates {
        &self.text.candidates
    }
    /// Adds a candidate that a voter has introduced.
    pub(super) fn add_candidate(&mut self, sid: Sid, address: Arc<str>) {
        self.text.candidates.insert(sid, address);
    }
    /// Returns the proposed configuration, during a reconfiguration.
    pub(super) const fn proposed(&self) -> Option<&Arc<Configuration>> {
        self.proposed.as_ref()
    }
    fn member(&self, sid: Sid) -> Option<&Member> {
        self.ensemble.member(sid).or_else(|| self.proposed.as_ref()?.member(sid))
    }
    /// Returns the handshake that this server sends on the connections that it opens.
    #[must_use]
    pub fn handshake(&self) -> ElectionHandshake {
        ElectionHandshake { sid: self.me, addresses: self.own_address.split('|').map(Into::into).collect() }
    }

    /// Returns whether `link` is an election connection.
    #[must_use]
    pub fn owns(&self, link: LinkId) -> bool {
        self.links.contains_key(&link)
    }
    /// Returns each established connection and the buffered bytes of its incomplete message.
    pub fn open(&self) -> impl Iterator<Item = (LinkId, &[u8])> {
        self.remotes.iter().filter_map(|(_, r)| Some((r.channel?, self.links.get(&r.channel?)?.inbuf.held())))
    }
    /// Returns whether server `sid` is unreachable: there is no connection, and the last attempt to connect failed.
    #[must_use]
    pub fn unreachable(&self, sid: Sid) -> bool {
        self.remotes.get(sid).is_some_and(|r| r.channel.is_none() && r.unreachable)
    }
    /// Returns whether server `sid` accepts connections, even if it is currently being reconnected because it was
    /// silent.
    pub(super) fn is_listening(&self, sid: Sid) -> bool {
        self.remotes.get(sid).is_some_and(|r| r.channel.is_some() || (r.silences > 0 && !r.unreachable))
    }
    /// Frees the cached notification. Few notifications are sent once the election is over.
    pub(crate) fn forget_frame(&mut self) {
        self.text.frame = None;
    }
    /// Forgets which servers were unreachable, so that a new election checks again.
    pub(crate) fn forget_unreachable(&mut self) {
        self.remotes.values_mut().for_each(|r| r.unreachable = false);
    }
    /// Resets the timeout backoff of every connection. Used by the planted bug `SlowElectionLinksGetNoMoreTime`.
    #[cfg(feature = "mutants")]
    pub(crate) fn forget_silences(&mut self) {
        self.remotes.values_mut().for_each(|r| r.silences = 0);
    }
    /// Forgets the measured round-trip times. Used by the planted bug `ElectionCallsCross`.
    #[cfg(feature = "mutants")]
    pub(crate) fn forget_round_trips(&mut self) {
        self.remotes.values_mut().for_each(|r| r.round_trip = 0);
    }
    /// Returns the ids of the servers with an established connection, in ascending order.
    pub fn connected(&self) -> impl Iterator<Item = Sid> {
        self.remotes.iter().filter(|(_, r)| r.channel.is_some()).map(|(s, _)| s)
    }

    /// Sends a notification to every voter, and to an introduced candidate that it supports.
    pub fn broadcast(&mut self, ctx: &mut Ctx<'_>) {
        for i in 0..self.voters.len() {
            self.send(self.voters[i], ctx);
        }
        let leader = ctx.own.vote.leader;
        if leader != self.me && self.candidates().address(leader).is_some() && !self.voters.contains(&leader) {
            self.send(leader, ctx);
        }
    }

    /// Sends a notification to one server, immediately if its connection is free and otherwise as soon as it is.
    pub fn send(&mut self, sid: Sid, ctx: &mut Ctx<'_>) {
        let remote = self.remotes.or_default(sid);
        remote.dirty = true;
        match remote.channel {
            Some(link) if remote.undrained == 0 => Self::flush(remote, link, &mut self.text, ctx),
            Some(_) => {}
            None => self.dial(sid, ctx),
        }
    }

    fn flush(remote: &mut Remote, link: LinkId, text: &mut NotificationEncoder, ctx: &mut Ctx<'_>) {
        // Nothing is sent before the first round, because the database must be loaded before voting
        // (docs/protocol/quorum.md 2.4).
        remote.dirty = ctx.own.round == 0;
        if !remote.dirty {
            let send =
                if remote.is_unproved { NotificationEncoder::send_unversioned } else { NotificationEncoder::send };
            remote.undrained += send(text, link, &ctx.own, ctx.out);
        }
    }

    fn dial(&mut self, sid: Sid, ctx: &mut Ctx<'_>) {
        let advertised = self.remotes.get(sid).and_then(|remote| remote.address.clone());
        let Some(address) = advertised.or_else(|| Some(self.member(sid)?.election_list())) else { return };
        let remote = self.remotes.or_default(sid);
        if remote.channel.is_none() && remote.dialing.is_none() {
            let link = ctx.out.connect(Port::Election, &address);
            remote.dialing = Some(link);
            remote.heard_ms = ctx.now.mono_ms;
            self.links.insert(link, Link { kind: LinkState::Dialing(sid), inbuf: InBuf::default() });
        }
    }

    /// Resends the notification to every voter, connecting where necessary. A connection that has been silent for
    /// `quiet` ms may be half-open and is replaced. The timeout doubles each time, to allow for a slow network.
    pub fn refresh(&mut self, quiet: Millis, ctx: &mut Ctx<'_>) {
        for i in 0..self.voters.len() {
            let sid = self.voters[i];
            self.drop_if_silent(sid, |remote| remote.channel, Millis::MIN, quiet, ctx);
            // A handshake would make the other server drop the connection that it is opening.
            if self.remotes.get(sid).is_none_or(|remote| remote.redial_at.is_none()) {
                self.send(sid, ctx);
            }
        }
    }

    /// Closes a link to `sid` if it has been silent for too long. The time before `since` does not count.
    fn drop_if_silent(
        &mut self,
        sid: Sid,
        link: fn(&Remote) -> Option<LinkId>,
        since: Millis,
        quiet: Millis,
        ctx: &mut Ctx<'_>,
    ) {
        let remote = self.remotes.or_default(sid);
        if let Some(link) = link(remote)
            && remote.heard_ms.max(since) < ctx.now.mono_ms - (quiet << remote.silences)
        {
            remote.silences = (remote.silences + 1).min(MAX_TIMEOUT_DOUBLINGS);
            self.drop_link(
                link,
                CloseReason::timeout("received nothing on this connection during an election"),
                ctx.out,
            );
        }
    }

    /// Closes all established connections.
    pub fn hang_up(&mut self, out: &mut Outbox) {
        let channels: Vec<LinkId> = self.remotes.iter().filter_map(|(_, r)| r.channel).collect();
        for link in channels {
            self.drop_link(link, CloseReason::timeout("received nothing from the other servers for too long"), out);
        }
    }

    fn drop_link(&mut self, link: LinkId, why: CloseReason, out: &mut Outbox) {
        self.forget(link);
        out.close(link, why);
    }

    /// Removes a link from all tables and returns the id of the server that it belonged to.
    fn forget(&mut self, link: LinkId) -> Option<Sid> {
        let sid = match self.links.remove(&link)?.kind {
            LinkState::Greeting => {
                self.greeting.remove(&link);
                return None;
            }
            LinkState::Dialing(sid) | LinkState::Channel(sid) => sid,
        };
        let remote = self.remotes.get_mut(sid)?;
        if remote.dialing == Some(link) {
            remote.dialing = None;
            if remote.address.is_some() && remote.channel.is_none() {
                self.remotes.remove(sid);
                return Some(sid);
            }
        }
        if remote.channel == Some(link) {
            remote.channel = None;
            remote.undrained = 0;
            remote.address = None;
            if self.member(sid).is_none() {
                self.remotes.remove(sid);
            }
        }
        Some(sid)
    }

    /// Handles an event on an election connection, and calls `deliver` for each notification received.
    pub fn on_link(
        &mut self,
        link: LinkId,
        event: LinkEvent<'_>,
        ctx: &mut Ctx<'_>,
        deliver: &mut dyn FnMut(Sid, &Notification<'_>),
    ) {
        match event {
            LinkEvent::Opened { .. } if link.is_accepted() => {
                if self.greeting.len() >= MAX_PENDING_HANDSHAKES {
                    ctx.out
                        .close(link, CloseReason::Refused("too many election connections have not sent a handshake"));
                    return;
                }
                let until = ctx.now.mono_ms + self.handshake_timeout_ms;
                self.greeting.insert(link, until);
                self.links.insert(link, Link { kind: LinkState::Greeting, inbuf: InBuf::default() });
                self.next = Some(self.next.map_or(until, |at| at.min(until)));
            }
            LinkEvent::Opened { .. } => self.on_connected(link, ctx),
            LinkEvent::Remembered => self.distrust(link),
            LinkEvent::Proved { .. } | LinkEvent::Refused => {}
            LinkEvent::Closed => {
                let failed = matches!(self.links.get(&link), Some(Link { kind: LinkState::Dialing(_), .. }));
                if let Some(sid) = self.forget(link)
                    && let Some(remote) = self.remotes.get_mut(sid)
                {
                    remote.unreachable = failed;
                    // While LOOKING, reconnect to find out whether the server is down or only the connection was lost.
                    if ctx.own.state == VoterState::Looking && !failed {
                        remote.mute_closes = remote.mute_closes.saturating_add(u32::from(sid < self.me));
                        if remote.mute_closes == MAX_MUTE_CLOSES {
                            let text = alloc::format!("server {sid} closes each election connection; its log says why");
                            ctx.out.event(Event::Warning(text));
                        }
                        let is_refused = remote.mute_closes >= MAX_MUTE_CLOSES;
                        if sid > self.me || is_refused {
                            let wait =
                                if is_refused { Millis::MAX } else { CONNECT_BACK_ROUND_TRIPS * remote.round_trip };
                            let at = ctx.now.mono_ms + wait.clamp(CONNECT_BACK_MS, MAX_CONNECT_BACK_MS);
                            remote.redial_at = Some(at);
                            self.next = Some(self.next.map_or(at, |next| next.min(at)));
                        } else {
                            self.send(sid, ctx);
                        }
                    }
                }
            }
            LinkEvent::Drained(n) => {
                if let Some(Link { kind: LinkState::Channel(sid), .. }) = self.links.get(&link)
                    && let Some(remote) = self.remotes.get_mut(*sid)
                {
                    remote.undrained = remote.undrained.saturating_sub(n);
                    if remote.undrained == 0 && remote.dirty {
                        Self::flush(remote, link, &mut self.text, ctx);
                    }
                }
            }
            LinkEvent::Bytes(bytes) => self.on_bytes(link, bytes, ctx, deliver),
        }
    }

    /// Sends the handshake on a connection that this server opened. The connection is kept only if this server has the
    /// larger id.
    fn on_connected(&mut self, link: LinkId, ctx: &mut Ctx<'_>) {
        let Some(Link { kind: LinkState::Dialing(sid), .. }) = self.links.get(&link) else { return };
        let sid = *sid;
        if let Some(remote) = self.remotes.get_mut(sid) {
            remote.round_trip = ctx.now.mono_ms - remote.heard_ms;
        }
        if self.remotes.get(sid).is_some_and(|r| r.channel.is_some()) {
            // The other server has connected in the meantime, and a handshake would make it drop that connection
            // (docs/protocol/quorum.md 2.1).
            self.drop_link(link, CloseReason::Done, ctx.out);
            return;
        }
        self.remotes.get_mut(sid).into_iter().for_each(|remote| remote.is_unproved = remote.remembered == Some(link));
        // With authentication, the handshake has already been sent ahead of the SASL exchange.
        let sent = if self.logs_in { 0 } else { ctx.out.send_with(link, |buf| self.handshake().encode(buf)) };
        if sid > self.me {
            self.drop_link(link, CloseReason::Done, ctx.out);
            if let Some(remote) = self.remotes.get_mut(sid) {
                remote.unreachable = false;
            }
            return;
        }
        self.adopt(sid, link, ctx);
        if let Some(remote) = self.remotes.get_mut(sid) {
            remote.undrained += sent;
        }
    }

    /// Makes `link` the established connection to `sid`, replacing any earlier one.
    fn adopt(&mut self, sid: Sid, link: LinkId, ctx: &mut Ctx<'_>) {
        if let Some(old) = self.remotes.get(sid).and_then(|r| r.channel) {
            self.drop_link(old, CloseReason::Replaced, ctx.out);
        }
        let sent = self.introduce(link, ctx.out);
        let remote = self.remotes.or_default(sid);
        remote.dialing = remote.dialing.filter(|d| *d != link);
        remote.channel = Some(link);
        (remote.affiliation, remote.seen) = Default::default();
        remote.undrained = sent;
        remote.heard_ms = ctx.now.mono_ms;
        remote.redial_at = None;
        remote.unreachable = false;
        if let Some(l) = self.links.get_mut(&link) {
            l.kind = LinkState::Channel(sid);
        }
        Self::flush(remote, link, &mut self.text, ctx);
    }

    fn on_bytes(
        &mut self,
        link: LinkId,
        bytes: &[u8],
        ctx: &mut Ctx<'_>,
        deliver: &mut dyn FnMut(Sid, &Notification<'_>),
    ) {
        let Some(l) = self.links.get_mut(&link) else { return };
        let mut inbuf = core::mem::take(&mut l.inbuf);
        let result = inbuf.process(bytes, |slice| {
            let mut used = 0;
            loop {
                match self.on_frame(link, &slice[used..], ctx, deliver) {
                    Ok(0) => return (used, Ok(())),
                    Ok(n) => used += n,
                    Err(why) => return (used, Err(why)),
                }
            }
        });
        if let Some(l) = self.links.get_mut(&link) {
            l.inbuf = inbuf;
        }
        if let Err(why) = result
            && self.links.contains_key(&link)
        {
            ctx.out.event(Event::LinkClosed { link, remote: None, sid: self.sid_of(link), why: why.clone() });
            self.drop_link(link, why, ctx.out);
        }
    }

    fn sid_of(&self, link: LinkId) -> Option<Sid> {
        match self.links.get(&link)?.kind {
            LinkState::Greeting => None,
            LinkState::Dialing(sid) | LinkState::Channel(sid) => Some(sid),
        }
    }

    /// Processes one handshake or notification. Returns its length, or 0 if it is incomplete or the link is closed.
    fn on_frame(
        &mut self,
        link: LinkId,
        buf: &[u8],
        ctx: &mut Ctx<'_>,
        deliver: &mut dyn FnMut(Sid, &Notification<'_>),
    ) -> Result<usize, CloseReason> {
        let Some(l) = self.links.get(&link) else { return Ok(0) };
        match l.kind {
            LinkState::Dialing(_) => {
                Err(CloseReason::misbehaved("received data before the connection was established"))
            }
            LinkState::Greeting => {
                let Some((handshake, n)) = ElectionHandshake::decode(buf).map_err(CloseReason::Undecodable)? else {
                    return Ok(0);
                };
                self.on_handshake(link, &handshake, ctx)?;
                Ok(n)
            }
            LinkState::Channel(sid) => {
                let Some(len) = frame_len(buf)? else { return Ok(0) };
                // A frame that is ignored counts as silence: after a corrupted length, every later frame may be one.
                if let Some(n) = Notification::decode(&buf[4..len]).map_err(CloseReason::Undecodable)? {
                    let relation = self.note_affiliation(sid, &n, ctx);
                    if relation != Relation::Foreign {
                        deliver(sid, &Notification { config: n.config.filter(|_| relation.gives_members()), ..n });
                    }
                    if self.may_mislead(sid) {
                        // The connection counts as silent, so it is replaced, which looks the server's name up again.
                        let remote = self.remotes.or_default(sid);
                        remote.silences = remote.silences.min(MAX_MISLED_DOUBLINGS);
                        return Ok(len);
                    }
                } else if let Some(Affiliation(greeting)) = Affiliation::decode(&buf[4..len]) {
                    self.remotes.or_default(sid).affiliation = Some(greeting);
                    return Ok(len);
                } else if let Some(pre_vote) =
                    PreVote::decode(&buf[4..len]).filter(|_| self.relation(sid) != Relation::Foreign)
                {
                    self.pre_votes.push((sid, pre_vote));
                } else {
                    if buf[..len] == *WAITING && self.relation(sid) != Relation::Foreign {
                        self.remotes.or_default(sid).waiting_ms = Some(ctx.now.mono_ms);
                    }
                    return Ok(len);
                }
                if let Some(remote) = self.remotes.get_mut(sid) {
                    (remote.heard_ms, remote.mute_closes) = (ctx.now.mono_ms, 0);
                    remote.unreachable = false;
                    remote.silences = 0;
                }
                Ok(len)
            }
        }
    }

    fn on_handshake(
        &mut self,
        link: LinkId,
        handshake: &ElectionHandshake,
        ctx: &mut Ctx<'_>,
    ) -> Result<(), CloseReason> {
        let sid = handshake.sid;
        if sid == self.me {
            return Err(CloseReason::Misbehaved(ProtocolError::DuplicateId));
        }
        if self.member(sid).is_none() && self.remotes.get(sid).is_none() {
            let unknown = self.remotes.iter().filter(|(s, _)| self.member(*s).is_none()).count();
            if unknown >= UNKNOWN_MAX || (sid < self.me && !self.reconfig) {
                return Err(CloseReason::Refused("the server is not in the configuration"));
            }
        }
        if sid < self.me {
            // The server with the larger id must open the connection, so close both the old and the new one and connect
            // back.
            if let Some(old) = self.remotes.get(sid).and_then(|r| r.channel) {
                self.drop_link(old, CloseReason::Replaced, ctx.out);
            }
            self.drop_link(link, CloseReason::Done, ctx.out);
            self.note_address(handshake, ctx);
            self.remotes.or_default(sid).dirty = true;
            self.dial(sid, ctx);
            return Ok(());
        }
        self.greeting.remove(&link);
        if let Some(l) = self.links.get_mut(&link) {
            l.kind = LinkState::Channel(sid);
        }
        self.adopt(sid, link, ctx);
        Ok(())
    }

    /// Records the addresses in a handshake as the ones to connect back to, if the sender is not a member or has moved.
    /// This server may have missed the reconfiguration that moved the member, and learns of it over that connection.
    fn note_address(&mut self, handshake: &ElectionHandshake, ctx: &mut Ctx<'_>) {
        let Some(first) = handshake.addresses.first() else { return };
        let advertised: Vec<&str> = handshake
            .addresses
            .iter()
            .map(|address| &**address)
            .filter(|a| !is_wildcard(a))
            .take(MAX_ADDRESSES)
            .collect();
        let has_moved = |member: &Member| {
            self.reconfig && advertised.iter().any(|address| member.election_addresses().all(|known| known != *address))
        };
        let is_known = self.member(handshake.sid).is_some_and(|member| !has_moved(member));
        plant!(self.mutants, MovedMemberIsCalledWhereItWas => let is_known = self.member(handshake.sid).is_some());
        if is_known {
            return;
        }
        let remote = self.remotes.or_default(handshake.sid);
        if let Some(attempt) = remote.dialing.filter(|_| remote.address.is_none()) {
            // A connection attempt to the old address may hang, because a machine that is gone does not refuse it.
            self.drop_link(attempt, CloseReason::Replaced, ctx.out);
        }
        let address = if advertised.is_empty() { first.as_str().into() } else { advertised.join("|").into() };
        self.remotes.or_default(handshake.sid).address = Some(address);
    }

    /// Reconnects to servers that have not connected back, and closes connections whose handshake has timed out.
    pub fn tick(&mut self, ctx: &mut Ctx<'_>) {
        let now = ctx.now;
        if self.next.is_none_or(|at| at > now.mono_ms) {
            return;
        }
        let due = |r: &Remote| r.redial_at.is_some_and(|at| at <= now.mono_ms);
        let lost: Vec<Sid> = self.remotes.iter().filter(|(_, r)| due(r)).map(|(sid, _)| sid).collect();
        for sid in lost {
            if let Some(remote) = self.remotes.get_mut(sid) {
                remote.redial_at = None;
            }
            if ctx.own.state == VoterState::Looking {
                self.send(sid, ctx);
            }
        }
        let late: Vec<LinkId> =
            self.greeting.iter().filter(|(_, until)| **until <= now.mono_ms).map(|(id, _)| *id).collect();
        for link in late {
            self.drop_link(link, CloseReason::timeout("no handshake arrived on an election connection"), ctx.out);
        }
        self.next = self.first_deadline();
    }

    /// Returns when [`Links::tick`] must next be called. The time may be earlier than necessary.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Millis> {
        self.next
    }

    fn first_deadline(&self) -> Option<Millis> {
        let redial = self.remotes.iter().filter_map(|(_, r)| r.redial_at).min();
        self.greeting.values().copied().chain(redial).min()
    }
}
