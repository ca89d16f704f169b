//! An old connection that a client keeps after its session moves to another server (docs/protocol/client.md 2.4).
//!
//! Once the session is attached to the new server, the client occasionally uses the old connection. Reads, syncs and
//! pings may still succeed. A write must close the old connection without a response and without taking effect. The new
//! connection must not be affected.

use std::collections::VecDeque;

use quorate_core::error::ErrorCode;
use quorate_core::ids::SessionId;
use quorate_core::jute::{JStr, Reader};
use quorate_core::wire::client::{EventKind, ReplyHeader, Request, Response, WatcherEvent, xid};
use quorate_core::wire::opcode::Opcode;

use super::keeper::Dialect;
use super::receive::decode_request;
use super::{Client, ClientCtx, PendingRequest, State};
use crate::base::time::Micros;
use crate::base::time::NEVER;
use crate::check::case::Case;
use crate::check::fact::Origin;
use crate::check::observe::Obs;
use crate::world::network::ConnId;

/// Where the xids on old connections start if xids restart on each connection. No new connection gets that far, so the
/// checks know the transaction of such a write.
pub(super) const FIRST_ABANDONED_XID: i64 = 1 << 20;

/// A connection that the client keeps open after moving its session to another server.
#[derive(Debug)]
pub(super) struct Abandoned {
    conn: ConnId,
    /// The id of this connection in observations.
    name: u64,
    pending: VecDeque<PendingRequest>,
    inbuf: Vec<u8>,
    /// The time of the next request on this connection, once the session is attached to another server.
    next: Micros,
    /// The time at which the client closes this connection.
    until: Micros,
}

impl Client {
    /// Returns the old connection that the client has kept, if any.
    pub(crate) fn abandoned_conn(&self) -> Option<ConnId> {
        self.abandoned.as_ref().map(|left| left.conn)
    }

    /// Randomly decides whether to move to another server while keeping the current connection. Returns whether the
    /// client did so.
    pub(super) fn linger(&mut self, ctx: &mut ClientCtx<'_, '_>) -> bool {
        let free = self.state == State::Attached
            && self.connection.pending.is_empty()
            && self.connection.pings == 0
            && self.abandoned.is_none()
            && !matches!(self.connection.dialect, Dialect::Keeper { .. });
        if self.behaviour.lingering == 0 || !free || self.connection.read_only.is_some() || self.leaving.is_some() {
            return false;
        }
        let (Some(conn), true) = (self.conn, self.behaviour.linger.permille(self.behaviour.lingering)) else {
            return false;
        };
        ctx.journal.note(
            Origin::Client(self.number as u32),
            format_args!("keeps its connection to s{}", self.connection.node + 1),
        );
        ctx.journal.observe(Obs::Left { conn: self.connection.name, client: self.number });
        let until = ctx.now + self.behaviour.linger.between(500_000, 5_000_000);
        let (pending, inbuf) = (VecDeque::new(), std::mem::take(&mut self.connection.inbuf));
        self.abandoned = Some(Abandoned { conn, name: self.connection.name, pending, inbuf, next: 0, until });
        self.conn = None;
        self.session.detached_at = ctx.now;
        self.connection.dialect = Dialect::Undecided;
        self.state = State::Down(ctx.now + self.behaviour.linger.below(20_000));
        true
    }

    /// Returns the time at which the old connection is next used or closed.
    pub(super) fn abandoned_due(&self) -> Micros {
        self.abandoned.as_ref().map_or(NEVER, |left| left.next.min(left.until))
    }

    /// Sends a request on the old connection, or closes it, if that is due.
    pub(super) fn use_abandoned(&mut self, ctx: &mut ClientCtx<'_, '_>) {
        if self.abandoned_due() > ctx.now {
            return;
        }
        let roll = self.behaviour.linger.below(100);
        let Some(left) = &mut self.abandoned else { return };
        if ctx.now >= left.until {
            return self.drop_abandoned(ctx);
        }
        left.next = ctx.now + self.behaviour.linger.between(10_000, 600_000);
        let path = || Some(JStr::Borrowed("/e"));
        let request = match roll {
            0..20 => return Request::Ping.encode(xid::PING, &mut ctx.actions.send_abandoned),
            20..50 => Request::GetData { path: path(), watch: false },
            50..65 => Request::Sync { path: path() },
            _ => Request::SetData { path: path(), data: Some(b"moved"), version: -1 },
        };
        self.abandoned_xid += 1;
        let xid = self.abandoned_xid as i32;
        let mut frame = Vec::from(xid.to_be_bytes());
        frame.extend_from_slice(&request.op().to_be_bytes());
        request.encode_body(&mut frame);
        ctx.actions.send_abandoned.extend_from_slice(&(frame.len() as i32).to_be_bytes());
        ctx.actions.send_abandoned.extend_from_slice(&frame);
        let (conn, client, session) = (left.name, self.number, self.session.id);
        let seq = ctx.journal.observe(Obs::Asked { conn, client, session, xid, request: &request });
        left.pending.push_back(PendingRequest {
            frame,
            xid: xid.into(),
            at: ctx.now,
            pings_ahead: 0,
            due: ctx.now,
            seq,
            listed: None,
        });
    }

    /// Closes the old connection, if there is one.
    pub(super) fn drop_abandoned(&mut self, ctx: &mut ClientCtx<'_, '_>) {
        ctx.actions.close_abandoned |= self.abandoned.is_some();
        self.abandoned_closed(ctx);
    }

    /// Handles the closing of the old connection.
    pub(crate) fn abandoned_closed(&mut self, ctx: &mut ClientCtx<'_, '_>) {
        if let Some(left) = self.abandoned.take() {
            ctx.journal.observe(Obs::Detached { conn: left.name, client: self.number });
        }
    }

    /// Handles bytes received on the old connection.
    pub(crate) fn abandoned_bytes(&mut self, bytes: &[u8], ctx: &mut ClientCtx<'_, '_>) {
        let Some(mut left) = self.abandoned.take() else { return };
        left.inbuf.extend_from_slice(bytes);
        let (mut start, mut sane) = (0, true);
        while let Some(head) = left.inbuf.get(start..start + 4).filter(|_| sane) {
            let length = u32::from_be_bytes([head[0], head[1], head[2], head[3]]) as usize;
            let Some(frame) = left.inbuf.get(start + 4..start + 4 + length) else { break };
            start += 4 + length;
            sane = observe_frame(frame, (left.name, self.number, self.session.id), &mut left.pending, ctx);
        }
        left.inbuf.drain(..start);
        self.abandoned = Some(left);
        if !sane {
            self.drop_abandoned(ctx);
        }
    }
}

/// Reports a frame from the old connection to the checks. Watch events do not update the client's watches, because the
/// new connection receives them too. Returns `false` if the frame is malformed or unexpected.
fn observe_frame(
    frame: &[u8],
    (conn, client, session): (u64, usize, SessionId),
    pending: &mut VecDeque<PendingRequest>,
    ctx: &mut ClientCtx<'_, '_>,
) -> bool {
    let mut reader = Reader::new(frame);
    let Ok(ReplyHeader { xid, zxid, err }) = ReplyHeader::decode(&mut reader) else { return false };
    let body = &frame[ReplyHeader::LEN..];
    match xid {
        xid::EVENT => {
            let Ok(WatcherEvent { kind, path, .. }) = WatcherEvent::decode(&mut Reader::new(body)) else {
                return false;
            };
            let kind: EventKind = kind;
            ctx.journal.observe(Obs::Watch { conn, client, zxid, kind, path: &path });
            return true;
        }
        xid::PING => {
            // An error means that the client had not authenticated although that is required.
            if err == ErrorCode::Ok {
                ctx.journal.observe(Obs::Ponged { conn, client, zxid });
            }
            ctx.journal.cases.counts.reach_if(Case::PingRejected, err != ErrorCode::Ok);
            return true;
        }
        _ => {}
    }
    let Some(pending) = pending.pop_front() else { return false };
    let (code, _, Ok(request)) = decode_request(&pending.frame) else { return false };
    debug_assert!(code != Opcode::CloseSession.code(), "closeSession is never sent on the old connection");
    let response = (err == ErrorCode::Ok).then(|| Response::decode(code, body));
    let response = match &response {
        Some(Ok(response)) => Some(response),
        Some(Err(_)) => return false,
        None => None,
    };
    ctx.journal.observe(Obs::Replied {
        conn,
        client,
        session,
        xid,
        request: &request,
        zxid,
        err,
        body: response,
        bytes: Some(body),
        asked_ms: (pending.at / 1000) as i64,
        asked_seq: pending.seq,
    });
    true
}
