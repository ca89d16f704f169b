//! Handles the frames that a client receives: replies, watch events and ping responses.

use quorate_core::error::ErrorCode;
use quorate_core::jute::Reader;
use quorate_core::wire::client::{EventKind, ReplyHeader, Request, Response, Undecodable, WatcherEvent, xid};

use super::keeper::short_xid;
use super::steps::{DroppedReply, drop_reply};
use super::{Client, ClientCtx, PendingRequest, State};
use crate::check::answer::{Answer, error_of};
use crate::check::observe::Obs;

/// Returns the opcode, the body and the decoded request of a frame without its length prefix.
pub(super) fn decode_request(frame: &[u8]) -> (i32, &[u8], Result<Request<'_>, Undecodable>) {
    let mut op = [0; 4];
    op.copy_from_slice(&frame[4..8]);
    let (op, body) = (i32::from_be_bytes(op), &frame[8..]);
    (op, body, Request::decode(op, body))
}

/// Decodes a watch event, and checks that it is encoded exactly as ZooKeeper would.
pub(super) fn decode_event<'a>(header: &ReplyHeader, body: &'a [u8]) -> Result<WatcherEvent<'a>, String> {
    let event = WatcherEvent::decode(&mut Reader::new(body))
        .map_err(|_| format!("cannot decode a watch event: {body:02x?}"))?;
    // A watch event consists of its type, state 3 and the path (docs/protocol/client.md 7.2).
    let head = [[0, 0, 0, event.kind as u8], [0, 0, 0, 3], (event.path.len() as u32).to_be_bytes()].concat();
    if header.err != ErrorCode::Ok || *body != *[&head, event.path.as_bytes()].concat() {
        return Err(format!("{event:?} is encoded incorrectly: body {body:02x?}, error code {:?}", header.err));
    }
    Ok(event)
}

/// Decodes the body of a reply, if it has one.
pub(super) fn decode_response<'a>(
    request: &Request<'_>,
    err: ErrorCode,
    body: &'a [u8],
) -> Result<Option<Response<'a>>, String> {
    // A failed multiRead includes the results built before the error (docs/protocol/client.md 1.4), and a rejected
    // SASL step includes a null token.
    let has_body =
        err == ErrorCode::Ok || (matches!(request, Request::MultiRead(_) | Request::Sasl { .. }) && !body.is_empty());
    let response = has_body.then(|| Response::decode(request.op(), body)).transpose();
    response.map_err(|e| format!("cannot decode the response to {request:?}: {e}"))
}

impl Client {
    pub(super) fn frame(&mut self, frame: &[u8], ctx: &mut ClientCtx<'_, '_>) {
        let mut reader = Reader::new(frame);
        let upper = self.behaviour.wide_xids.then(|| reader.i32().unwrap_or_default());
        let Ok(header) = ReplyHeader::decode(&mut reader) else { return self.disconnect(ctx) };
        let body = reader.rest();
        let whole_xid = upper.map_or(header.xid.into(), |upper| i64::from(upper) << 32 | i64::from(header.xid as u32));
        let oldest = self.connection.pending.front().map(|pending| pending.xid);
        match i32::try_from(whole_xid) {
            Ok(xid::EVENT) => self.event(&header, body, ctx),
            Ok(xid::PING) if self.connection.pending.front().is_some_and(|pending| pending.pings_ahead == 0) => {
                self.report_malformed("C1", &format!("the reply to a ping overtakes that to xid {oldest:?}"), ctx);
            }
            Ok(xid::PING) => {
                self.connection.pings = self.connection.pings.saturating_sub(1);
                if self.connection.pending.front().is_some_and(|pending| pending.pings_ahead > 0) {
                    self.connection.last_reply = ctx.now;
                }
                for pending in &mut self.connection.pending {
                    pending.pings_ahead = pending.pings_ahead.saturating_sub(1);
                }
                if header.err != ErrorCode::Ok {
                    // The ping was rejected because the client has not authenticated.
                    return;
                }
                self.session.seen = self.session.seen.max(header.zxid);
                ctx.journal.observe(Obs::Ponged { conn: self.connection.name, client: self.number, zxid: header.zxid });
            }
            // The checks see only the short xid.
            _ if upper.is_some() && oldest != Some(whole_xid) => {
                let text = format!("a reply has the xid {whole_xid}, and the oldest unanswered request has {oldest:?}");
                self.report_malformed("C1", &text, ctx);
            }
            _ => self.reply(&ReplyHeader { xid: short_xid(whole_xid), ..header }, body, ctx),
        }
    }

    fn event(&mut self, header: &ReplyHeader, body: &[u8], ctx: &mut ClientCtx<'_, '_>) {
        let event = match decode_event(header, body) {
            Ok(event) => event,
            Err(text) => return self.report_malformed("C5", &text, ctx),
        };
        let (conn, client, zxid, kind) = (self.connection.name, self.number, header.zxid, event.kind);
        ctx.journal.observe(Obs::Watch { conn, client, zxid, kind, path: &event.path });
        self.experience.iter_mut().for_each(|experience| experience.event(kind, &event.path));
        self.session.seen = self.session.seen.max(zxid);
        let spent: &[usize] = match kind {
            EventKind::Created | EventKind::DataChanged => &[0, 1],
            EventKind::Deleted => &[0, 1, 2],
            EventKind::ChildrenChanged => &[2],
        };
        spent.iter().for_each(|i| {
            self.session.watches[*i].remove(&*event.path);
        });
    }

    /// Reports a protocol violation by the server, and disconnects.
    pub(super) fn report_malformed(&mut self, invariant: &'static str, text: &str, ctx: &mut ClientCtx<'_, '_>) {
        ctx.journal.observe(Obs::Malformed { client: self.number, node: self.connection.node, invariant, text });
        self.disconnect(ctx);
    }

    fn reply(&mut self, header: &ReplyHeader, body: &[u8], ctx: &mut ClientCtx<'_, '_>) {
        let Some(pending) = self.connection.pending.pop_front() else { return self.disconnect(ctx) };
        let (op, request_body, request) = decode_request(&pending.frame);
        let (conn, client, session) = (self.connection.name, self.number, self.session.id);
        let (xid, zxid, err, asked_ms, asked_seq) =
            (header.xid, header.zxid, header.err, (pending.at / 1000) as i64, pending.seq);
        self.replies += 1;
        self.experience.iter_mut().for_each(|experience| experience.waited(ctx.now - pending.due));
        self.connection.last_reply = ctx.now;
        if let Some(call) = self.connection.dialect.decode(op, request_body) {
            return self.keeper_reply(&pending, &call, header, body, ctx);
        }
        let Ok(request) = request else {
            self.answers.extend(pending.listed.map(|i| (i, Answer::of(err, None))));
            ctx.journal.observe(Obs::RepliedNonsense { conn, client, xid, zxid, err, bytes: body, asked_ms });
            self.session.seen = self.session.seen.max(zxid);
            return;
        };
        let response = match decode_response(&request, err, body) {
            Ok(response) => response,
            Err(text) => return self.report_malformed("C3", &text, ctx),
        };
        let response = response.as_ref();
        if error_of(err, response) == ErrorCode::Ok
            && let Some(dropped) = drop_reply(ctx.dropped, self.number, &request)
        {
            return self.lose_reply(&pending, xid, &dropped, ctx);
        }
        self.answers.extend(pending.listed.map(|i| (i, Answer::of(err, response))));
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
            asked_ms,
            asked_seq,
        });
        self.session.seen = self.session.seen.max(zxid);
        self.note(&request, err);
        // Generated operations delete the znodes that they know, so a scenario's own znodes are kept from them.
        if let Some(Response::Created { path, .. }) =
            response.filter(|_| pending.listed.is_none() || self.behaviour.quirks)
        {
            self.chooser.created(path);
        }
        if let (Request::GetData { path: Some(path), .. }, Some(Response::Data { stat, .. })) = (&request, response) {
            self.chooser.saw(path, stat);
        }
        if let (Request::Sasl { .. }, Some(Response::Token(token))) = (&request, response) {
            self.on_sasl_token(*token, err, ctx);
        }
        if matches!(request, Request::CloseSession) {
            self.drop_abandoned(ctx);
            if self.agenda.expiring && !self.connection.renewing && self.leaving.is_none() {
                // The client keeps the session's id, so that the next server tells it of the expiry.
                return self.disconnect(ctx);
            }
            if self.connection.renewing && self.leaving.is_none() {
                self.reset_session();
                return self.disconnect(ctx);
            }
            self.lost(ctx);
            ctx.actions.close = true;
            self.state = State::Gone;
        }
    }

    /// Closes the connection as if a reply had not arrived.
    pub(super) fn lose_reply(
        &mut self,
        pending: &PendingRequest,
        xid: i32,
        dropped: &DroppedReply,
        ctx: &mut ClientCtx<'_, '_>,
    ) {
        self.replies -= 1;
        self.answers.extend(pending.listed.map(|i| (i, Answer::connection_loss())));
        dropped.report(self.number, xid, ctx.journal);
        self.disconnect(ctx);
    }

    /// Records the watches that a request set or removed.
    pub(super) fn note(&mut self, request: &Request<'_>, err: ErrorCode) {
        let ok = err == ErrorCode::Ok;
        let (list, path) = match request {
            Request::GetData { path: Some(path), watch: true } if ok => (0, path),
            Request::Exists { path: Some(path), watch: true } if ok => (0, path),
            Request::Exists { path: Some(path), watch: true } if err == ErrorCode::NoNode => (1, path),
            Request::GetChildren { path: Some(path), watch: true }
            | Request::GetChildren2 { path: Some(path), watch: true }
                if ok =>
            {
                (2, path)
            }
            Request::AddWatch { path: Some(path), mode } if ok => (if *mode == 1 { 4 } else { 3 }, path),
            Request::RemoveWatches { path: Some(path), kind } if ok => {
                let lists: &[usize] = match kind {
                    1 => &[2],
                    2 => &[0, 1],
                    4 => &[3],
                    5 => &[4],
                    _ => &[0, 1, 2, 3, 4],
                };
                lists.iter().for_each(|i| _ = self.session.watches[*i].remove(&**path));
                return;
            }
            _ => return,
        };
        self.session.watches[list].insert(path.to_string());
    }
}
