//! The rules for what a server does with a request: its reply, and what a learner tells the leader about it.

use quorate_core::error::ErrorCode;
use quorate_core::ids::{LinkId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::client::xid;
use quorate_core::wire::packet::ForwardedRequest;
use quorate_core::wire::records::op;

use super::conn::{Conn, Request, Stage};
use super::{Ctx, Packet, Rule, Server};
use crate::check::trigger::Exception;

/// The bytes that an echo takes for one session: its id and its timeout.
const TOUCH_BYTES: usize = 12;

impl Server {
    /// Checks the frames that begin in bytes sent to a client. The rest of a long one may follow in other buffers.
    pub(super) fn on_frames(&mut self, link: LinkId, mut bytes: &[u8], ctx: &mut Ctx<'_>) {
        let Some(at) = self.conns.iter().position(|conn| conn.link == link && conn.has_session()) else { return };
        // A hold may have begun with the current input.
        let is_held = !self.service.has_begun && (self.conns[at].is_held || ctx.peer.front().is_holding());
        while !bytes.is_empty() {
            let conn = &mut self.conns[at];
            if conn.frame_left == 0 {
                let Some((head, rest)) = bytes.split_first_chunk() else { return };
                let len = u32::from_be_bytes(*head) as usize;
                conn.frame_left = head.len() + len;
                let frame = &rest[..len.min(rest.len())];
                if matches!(conn.stage, Stage::Handshake(_)) {
                    self.on_response(at, frame, ctx);
                } else {
                    let is_ping = conn.read_xid(&mut Reader::new(frame)) == Some(xid::PING.into());
                    if is_held && conn.is_held {
                        let may_send = is_ping && ctx.may_answer_held_pings();
                        ctx.require(Rule::HoldIsSilent, conn, may_send, || "gets a frame".into());
                    }
                    conn.on_frame(frame, self.service.is_draining, ctx);
                }
            }
            let conn = &mut self.conns[at];
            let sent = conn.frame_left.min(bytes.len());
            (conn.frame_left, conn.undrained, bytes) = (conn.frame_left - sent, conn.undrained + sent, &bytes[sent..]);
        }
    }

    /// Checks a request that a learner forwards for one of its own clients.
    pub(super) fn on_forward(&mut self, packet: Packet<'_>, ctx: &mut Ctx<'_>) {
        let Ok(ForwardedRequest { session, cxid, op, body }) = ForwardedRequest::decode(packet.data) else { return };
        let (epoch, is_draining) = (self.service.epoch, self.service.is_draining);
        let is_observer = self.service.joined_as_observer;
        let is_the_clients = !matches!(op, op::CREATE_SESSION | op::PING);
        let Some(conn) = self.conn_of(session).filter(|conn| conn.is_open() && is_the_clients) else { return };
        let mask = if conn.has_long_xids { i32::MAX } else { -1 };
        let later = conn.requests.iter().rposition(|request| request.is_forwarded).map_or(0, |last| last + 1);
        let is_it = |request: &Request| request.is_ordered() && request.xid as i32 & mask == cxid;
        let found = conn.requests.iter().skip(later).position(is_it).map(|i| later + i);
        // A learner sends its forwards at the end of an input. Unless the leader logs moves, a transaction from the
        // session's next connection can answer the same xid before then (docs/protocol/client.md 12).
        let may_be_answered = conn.answered_unforwarded_at == Some(ctx.now) && ctx.may_have_moved(conn);
        if found.is_none() && ctx.exceptions.allow(Exception::UnseenOrder, may_be_answered) {
            return;
        }
        let is_right = found.map(|i| &conn.requests[i]).is_some_and(|request| {
            let is_repeated = request.may_be_proposed(epoch) && is_observer;
            !is_repeated && (request.len == body.len() || op == op::CLOSE_SESSION)
        });
        ctx.require(Rule::ForwardOnce, conn, is_right, || format!("has its xid {cxid} forwarded in epoch {epoch}"));
        let Some(i) = found else { return };
        conn.check_is_admitted(&conn.requests[i], is_draining, ctx);
        (conn.requests[i].is_forwarded, conn.requests[i].forwarded_in) = (true, Some(epoch));
        self.in_flight.has_grown = true;
    }

    /// Checks that a learner's echo of a PING names the sessions that it must.
    pub(super) fn on_echo(&mut self, packet: Packet<'_>, ctx: &mut Ctx<'_>) {
        self.has_echoed = true;
        for conn in &mut self.conns {
            let is_named =
                packet.data.chunks(TOUCH_BYTES).any(|touch| touch.starts_with(&conn.session.0.to_be_bytes()));
            if std::mem::take(&mut conn.is_report_due) {
                ctx.require(Rule::ActivityIsReported, conn, is_named, || "is missing from an echo".into());
            }
        }
    }
}

impl Conn {
    fn on_frame(&mut self, frame: &[u8], is_draining: bool, ctx: &mut Ctx<'_>) {
        if self.is_finished {
            ctx.require(Rule::FinalReply, self, false, || "gets a frame after its last reply".into());
        }
        let mut r = Reader::new(frame);
        let (Some(xid), Ok(zxid), Ok(err)) = (self.read_xid(&mut r), r.i64(), r.i32()) else { return };
        let (err, is_ping) = (ErrorCode::from_code(err), xid == i64::from(xid::PING));
        if xid == i64::from(xid::EVENT) {
            self.sent_only_reads = false;
            return;
        }
        let request = self.requests.pop_front();
        let is_next = request.as_ref().is_some_and(|r| if is_ping { r.op == op::PING } else { r.xid == xid });
        ctx.require(Rule::ReplyInOrder, self, is_next, || format!("gets a reply with xid {xid} for {request:?}"));
        let Some(request) = request else { return };
        self.check_authentication(&request, err, r.rest(), ctx);
        self.is_finished = request.op == op::CLOSE_SESSION
            || (err == ErrorCode::Unimplemented && zxid == Zxid::NONE.0)
            || matches!(err, ErrorCode::AuthFailed | ErrorCode::SessionClosedRequireSaslAuth);
        if is_ping {
            return;
        }
        if request.is_write() && !request.is_forwarded {
            self.answered_unforwarded_at = Some(ctx.now);
        }
        self.check_is_admitted(&request, is_draining, ctx);
        self.check_limits_at_reply(&request, err, ctx);
        // The server has read on, so it did not choose this connection to shed.
        self.drained_from.take_if(|from| request.end > from.high);
        if !request.authenticates() {
            self.idle.touched_at = request.arrived;
        }
    }

    /// Checks that a request which is answered or forwarded did not follow a drain or a move of the session.
    fn check_is_admitted(&self, request: &Request, is_draining: bool, ctx: &mut Ctx<'_>) {
        let xid = request.xid;
        if let Some(from) = self.drained_from.filter(|_| is_draining) {
            ctx.require(Rule::DrainInOrder, self, request.end <= from.high, || format!("gets xid {xid} through"));
        }
        if self.has_moved() {
            let (zxid, received) = self.last_move;
            let is_earlier = request.end <= received;
            ctx.require(Rule::MovedIsClosed, self, is_earlier, || format!("gets xid {xid} through after {zxid}"));
        }
    }
}
