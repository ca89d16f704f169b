//! Follows one connection of an application, and reports its requests and replies to the checks.
//!
//! The checks assume a client that keeps to the protocol. An application may not, and its mistakes must never count
//! against a server. So requests wait for the handshake, and one whose xid does not increase gets another on the wire.

use std::collections::{BTreeSet, VecDeque};

use quorate_core::error::ErrorCode;
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::client::{ConnectRequest, ConnectResponse, ReplyHeader, RequestHeader, next_frame, xid};
use quorate_core::wire::password::password;
use quorate_core::wire::records::op;

use super::keeper::Dialect;
use super::receive::{decode_event, decode_request, decode_response};
use super::steps::{DroppedReplies, drop_keeper_reply, drop_reply};
use crate::base::keeper::{XID_64_VERSION, first_error};
use crate::base::time::Micros;
use crate::check::answer::error_of;
use crate::check::observe::Obs;
use crate::model::Settings;
use crate::world::journal::Journal;
use crate::world::network::address_of;

/// The longest frame in bytes that is taken for a request. The first bytes of other protocols read as more.
const REQUEST_MAX: usize = 64 << 20;
/// The largest step between two xids that stays on the wire. The checks compare xids modulo 2^31.
const XID_STEP_MAX: i32 = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Connecting,
    /// The connection is established, and the application has not sent its first frame.
    Open,
    /// The application has sent a four-letter word.
    Word,
    Handshake {
        session: SessionId,
        has_password: bool,
        seen: Zxid,
    },
    Attached(SessionId),
    /// The server has refused the session, and will close the connection.
    Refused,
}

/// A request without a reply.
#[derive(Debug)]
struct Pending {
    /// The header and the body, as the server gets them.
    frame: Vec<u8>,
    /// The xid that the application gave it. The request that ends a session for a fault has none.
    own_xid: Option<i32>,
    at: Micros,
    seq: u64,
}

/// What the world must do after a step of an [`Observer`].
#[derive(Debug, Default)]
pub(crate) struct Relayed {
    pub(crate) to_server: Vec<u8>,
    pub(crate) to_application: Vec<u8>,
    /// Whether the connection must be reset after that.
    pub(crate) resets: bool,
    pub(crate) replies: u64,
    /// The session that the connection has begun to resume, or has been granted.
    pub(crate) claims: Option<SessionId>,
    /// The session that has been closed, and whether the application knows that.
    pub(crate) ended: Option<(SessionId, bool)>,
    /// The session timeouts that the application has asked for and has been granted, in ms.
    pub(crate) timeouts: Option<[i32; 2]>,
    /// Why the application's bytes cannot be followed.
    pub(crate) misuse: Option<&'static str>,
}

/// The parts of the world that an [`Observer`] can access during one step.
pub(crate) struct ObserverCtx<'a, 'w> {
    pub(crate) now: Micros,
    pub(crate) journal: &'a mut Journal<'w>,
    pub(crate) dropped: &'a mut [DroppedReplies],
    pub(crate) servers: &'a Settings,
    /// The passwords that applications have been given.
    pub(crate) passwords: &'a mut BTreeSet<(SessionId, Vec<u8>)>,
    pub(crate) out: Relayed,
}

/// The state of one connection of an application.
#[derive(Debug)]
pub(crate) struct Observer {
    /// The id of the connection in observations.
    name: u64,
    pub(crate) client: usize,
    /// The client's index among all hosts.
    host: u32,
    node: usize,
    phase: Phase,
    /// What the application has sent and the network has not been given yet.
    pub(crate) unsent: Vec<u8>,
    received: Vec<u8>,
    pending: VecDeque<Pending>,
    asked_ms: i32,
    last_xid: i32,
    last_reply: Micros,
    dialect: Dialect,
    /// Whether a fault has sent closeSession, which must stay the last request.
    is_expiring: bool,
}

impl Observer {
    pub(crate) fn new(name: u64, client: usize, host: u32) -> Self {
        Self {
            name,
            client,
            host,
            node: 0,
            phase: Phase::Connecting,
            unsent: Vec::new(),
            received: Vec::new(),
            pending: VecDeque::new(),
            asked_ms: 0,
            last_xid: 0,
            last_reply: 0,
            dialect: Dialect::Undecided,
            is_expiring: false,
        }
    }

    /// Returns the session that the server has granted on this connection.
    pub(crate) const fn session(&self) -> Option<SessionId> {
        if let Phase::Attached(session) = self.phase { Some(session) } else { None }
    }

    /// Returns whether the connection has this session, or is resuming it.
    pub(crate) fn claims(&self, id: SessionId) -> bool {
        self.session() == Some(id)
            || matches!(self.phase, Phase::Handshake { session, has_password: true, .. } if session == id)
    }

    /// Returns since when the oldest unanswered request has been next in line.
    pub(crate) fn waits_since(&self) -> Option<Micros> {
        self.pending.front().map(|pending| pending.at.max(self.last_reply))
    }

    pub(crate) const fn opened(&mut self, node: usize) {
        self.node = node;
        self.phase = Phase::Open;
    }

    pub(crate) fn closed(self, journal: &mut Journal<'_>) {
        if self.session().is_some() {
            journal.observe(Obs::Detached { conn: self.name, client: self.client });
        }
        journal.observe(Obs::HungUp { conn: self.name });
    }

    /// Closes the session behind the application's back, so that it is told of the expiry when it reconnects.
    pub(crate) fn expire(&mut self, ctx: &mut ObserverCtx<'_, '_>) {
        if let Some(session) = self.session().filter(|_| !self.is_expiring) {
            self.is_expiring = true;
            let mut frame = Vec::new();
            RequestHeader { xid: 0, op: op::CLOSE_SESSION }.encode(&mut frame);
            self.request(session, frame, None, ctx);
        }
    }

    /// Passes on the complete frames that the application has sent, as far as the handshake allows.
    pub(crate) fn forward(&mut self, ctx: &mut ObserverCtx<'_, '_>) {
        let unsent = std::mem::take(&mut self.unsent);
        let mut rest = &unsent[..];
        if self.phase == Phase::Open && rest.get(..4).is_some_and(|word| word.iter().all(u8::is_ascii_lowercase)) {
            self.phase = Phase::Word;
            ctx.out.to_server.extend_from_slice(&rest[..4]);
        }
        while matches!(self.phase, Phase::Open | Phase::Attached(_)) && !self.is_expiring && ctx.out.misuse.is_none() {
            let Ok(frame) = next_frame(rest, REQUEST_MAX) else {
                ctx.out.misuse = Some("a frame whose length is negative or above 64 MiB (a simulation has no TLS)");
                break;
            };
            let Some(frame) = frame else { break };
            rest = &rest[4 + frame.len()..];
            match (self.session(), RequestHeader::decode(&mut Reader::new(frame))) {
                (None, _) => self.handshake(frame, ctx),
                (Some(session), Ok(header)) => self.request(session, frame.to_vec(), Some(header.xid), ctx),
                (Some(_), Err(_)) => ctx.out.misuse = Some("a request that is shorter than its header"),
            }
        }
        self.unsent = rest.to_vec();
    }

    fn handshake(&mut self, frame: &[u8], ctx: &mut ObserverCtx<'_, '_>) {
        if frame.starts_with(&XID_64_VERSION.to_be_bytes()) {
            ctx.out.misuse = Some("a handshake for 64-bit xids, which a simulation does not offer to applications");
            return;
        }
        let Ok(request) = ConnectRequest::decode(frame) else {
            ctx.out.misuse = Some("a first frame that is not a handshake");
            return;
        };
        let (session, seen) = (request.session, request.last_zxid_seen);
        let has_password = request.password.is_some_and(|given| ctx.passwords.contains(&(session, given.to_vec())));
        (self.phase, self.asked_ms) = (Phase::Handshake { session, has_password, seen }, request.timeout);
        ctx.out.claims = Some(session).filter(|session| has_password && *session != SessionId::NONE);
        put_frame(frame, &mut ctx.out.to_server);
    }

    fn request(&mut self, session: SessionId, mut frame: Vec<u8>, own_xid: Option<i32>, ctx: &mut ObserverCtx<'_, '_>) {
        let xid = match (decode_request(&frame).0, own_xid.unwrap_or(0)) {
            (op::PING, _) => xid::PING,
            (op::AUTH, own @ xid::AUTH) | (op::SET_WATCHES | op::SET_WATCHES2, own @ xid::SET_WATCHES) => own,
            (_, own) => {
                let is_increasing = own > self.last_xid && own - self.last_xid <= XID_STEP_MAX;
                self.last_xid = if is_increasing { own } else { self.last_xid.wrapping_add(1) };
                self.last_xid
            }
        };
        frame[..4].copy_from_slice(&xid.to_be_bytes());
        put_frame(&frame, &mut ctx.out.to_server);
        if xid == xid::PING {
            return;
        }
        let seq = self.dialect.observe_request((self.name, self.client, session), &frame, ctx.servers, ctx.journal);
        self.pending.push_back(Pending { frame, own_xid, at: ctx.now, seq });
    }

    /// Handles bytes from the server.
    pub(crate) fn receive(&mut self, bytes: &[u8], ctx: &mut ObserverCtx<'_, '_>) {
        if self.phase == Phase::Word {
            return ctx.out.to_application.extend_from_slice(bytes);
        }
        let mut received = std::mem::take(&mut self.received);
        received.extend_from_slice(bytes);
        let mut start = 0;
        while !ctx.out.resets
            && let Ok(Some(frame)) = next_frame(&received[start..], usize::MAX)
        {
            start += 4 + frame.len();
            let passed = match self.phase {
                Phase::Handshake { session, has_password, seen } => {
                    self.connect_response(frame, (session, has_password, seen), ctx)
                }
                Phase::Attached(session) => self.frame(session, frame, ctx),
                _ => Err(("C10", "a frame arrives on a connection without a session".into())),
            };
            if let Err((invariant, text)) = passed {
                ctx.journal.observe(Obs::Malformed { client: self.client, node: self.node, invariant, text: &text });
                ctx.out.resets = true;
            }
        }
        received.drain(..start);
        self.received = received;
    }

    fn connect_response(
        &mut self,
        frame: &[u8],
        (asked, has_password, seen): (SessionId, bool, Zxid),
        ctx: &mut ObserverCtx<'_, '_>,
    ) -> Result<(), Malformed> {
        let response = ConnectResponse::decode(frame).map_err(|e| ("C10", format!("malformed handshake: {e}")))?;
        put_frame(frame, &mut ctx.out.to_application);
        let (client, node, session, fresh) = (self.client, self.node, response.session, asked == SessionId::NONE);
        if session == SessionId::NONE {
            self.phase = Phase::Refused;
            if has_password {
                let is_secret = !ctx.passwords.contains(&(asked, password(asked).to_vec()));
                ctx.journal.observe(Obs::Refused { client, node, session: asked, is_secret });
                ctx.out.ended = Some((asked, true));
            }
            return Ok(());
        }
        if !fresh && !has_password {
            ctx.journal.observe(Obs::Intruded { client, node, session });
        }
        self.phase = Phase::Attached(session);
        ctx.passwords.insert((session, response.password.to_vec()));
        (ctx.out.claims, ctx.out.timeouts) = (Some(session), Some([self.asked_ms, response.timeout]));
        ctx.journal.observe(Obs::Attached {
            conn: self.name,
            client,
            node,
            session,
            timeout_ms: response.timeout.into(),
            fresh,
            seen,
            address: &address_of(self.host, 0).to_string(),
            read_only: response.read_only == Some(true),
        });
        Ok(())
    }

    fn frame(&mut self, session: SessionId, frame: &[u8], ctx: &mut ObserverCtx<'_, '_>) -> Result<(), Malformed> {
        let mut reader = Reader::new(frame);
        let header = ReplyHeader::decode(&mut reader).map_err(|e| ("C3", format!("malformed reply: {e}")))?;
        let (conn, client, zxid, body) = (self.name, self.client, header.zxid, reader.rest());
        match header.xid {
            xid::EVENT => {
                let event = decode_event(&header, body).map_err(|text| ("C5", text))?;
                ctx.journal.observe(Obs::Watch { conn, client, zxid, kind: event.kind, path: &event.path });
            }
            // A ping is rejected if the client has not authenticated.
            xid::PING if header.err != ErrorCode::Ok => {}
            xid::PING => _ = ctx.journal.observe(Obs::Ponged { conn, client, zxid }),
            _ => return self.reply(session, &header, body, ctx),
        }
        put_frame(frame, &mut ctx.out.to_application);
        Ok(())
    }

    fn reply(
        &mut self,
        session: SessionId,
        header: &ReplyHeader,
        body: &[u8],
        ctx: &mut ObserverCtx<'_, '_>,
    ) -> Result<(), Malformed> {
        let unrequested = || ("C1", format!("a reply with xid {} arrives, and no request waits for one", header.xid));
        let pending = self.pending.pop_front().ok_or_else(unrequested)?;
        self.last_reply = ctx.now;
        if !self.observe_reply(session, &pending, header, body, ctx)? {
            ctx.out.resets = true;
            return Ok(());
        }
        if decode_request(&pending.frame).0 == op::CLOSE_SESSION {
            ctx.out.ended = Some((session, pending.own_xid.is_some()));
        }
        let Some(xid) = pending.own_xid else {
            ctx.out.resets = true;
            return Ok(());
        };
        ctx.out.replies += 1;
        quorate_core::jute::frame(&mut ctx.out.to_application, |out| {
            ReplyHeader { xid, ..*header }.encode(out);
            out.extend_from_slice(body);
        });
        Ok(())
    }

    /// Reports a reply to the checks. Returns `false` instead if a fault drops it.
    fn observe_reply(
        &self,
        session: SessionId,
        pending: &Pending,
        header: &ReplyHeader,
        bytes: &[u8],
        ctx: &mut ObserverCtx<'_, '_>,
    ) -> Result<bool, Malformed> {
        let (conn, client, asked_ms) = (self.name, self.client, (pending.at / 1000) as i64);
        let ReplyHeader { xid, zxid, err } = *header;
        let (op, body, request) = decode_request(&pending.frame);
        if let Some(call) = &self.dialect.decode(op, body) {
            let undecodable = |e| ("C3", format!("cannot decode the response to {call:?}: {e}"));
            let results = &call.decode_reply(err, bytes).map_err(undecodable)?;
            if first_error(err, results) == ErrorCode::Ok
                && let Some(dropped) = drop_keeper_reply(ctx.dropped, client, call)
            {
                dropped.report(client, xid, ctx.journal);
                return Ok(false);
            }
            ctx.journal.observe(Obs::RepliedKeeper { conn, client, xid, call, zxid, err, results, asked_ms });
        } else if let Ok(request) = &request {
            let response = decode_response(request, err, bytes).map_err(|text| ("C3", text))?;
            let (body, bytes, asked_seq) = (response.as_ref(), Some(bytes), pending.seq);
            if error_of(err, body) == ErrorCode::Ok
                && let Some(dropped) = drop_reply(ctx.dropped, client, request)
            {
                dropped.report(client, xid, ctx.journal);
                return Ok(false);
            }
            let replied =
                Obs::Replied { conn, client, session, xid, request, zxid, err, body, bytes, asked_ms, asked_seq };
            ctx.journal.observe(replied);
        } else {
            ctx.journal.observe(Obs::RepliedNonsense { conn, client, xid, zxid, err, bytes, asked_ms });
        }
        Ok(true)
    }
}

/// The invariant that a server's frame violates, and how.
type Malformed = (&'static str, String);

fn put_frame(body: &[u8], out: &mut Vec<u8>) {
    quorate_core::jute::frame(out, |out| out.extend_from_slice(body));
}
