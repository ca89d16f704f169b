//! A client's use of Keeper's dialect: discovery, replies in the dialect, and 64-bit xids.

use quorate_core::error::ErrorCode;
use quorate_core::ids::SessionId;
use quorate_core::jute::Reader;
use quorate_core::wire::client::{ReplyHeader, Request, Response};
use quorate_core::wire::opcode::Opcode;

use super::receive::decode_request;
use super::steps::drop_keeper_reply;
use super::{Client, ClientCtx, PendingRequest};
use crate::base::keeper::{Call, FEATURE_FLAGS, announces_writes, first_error};
use crate::base::rng::{Purpose, Stream};
use crate::check::answer::Answer;
use crate::check::observe::Obs;
use crate::model::Settings;
use crate::world::journal::Journal;

/// The number of 64-bit xids after which the cxid in their transactions starts again.
const XID_WRAP: i64 = 1 << 31;

/// Returns the xid under which the checks know a request, which is also the cxid of its transaction.
pub(super) const fn short_xid(xid: i64) -> i32 {
    (xid % XID_WRAP) as i32
}

/// What a connection has agreed on with its server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Dialect {
    /// The client has sent nothing but credentials.
    #[default]
    Undecided,
    ZooKeeper,
    /// The client has asked for the feature flags, and sends nothing else until it has them.
    Discovering,
    /// The connection speaks Keeper's dialect, with or without its writes.
    Keeper {
        writes: bool,
    },
}

impl Dialect {
    /// Reports a request that is about to be sent by this connection, client and session. `frame` has its header and
    /// its body. Returns the sequence number of the observation.
    pub(super) fn observe_request(
        &mut self,
        (conn, client, session): (u64, usize, SessionId),
        frame: &[u8],
        servers: &Settings,
        journal: &mut Journal<'_>,
    ) -> u64 {
        let xid = Reader::new(frame).i32().unwrap_or_default();
        let (op, body, request) = decode_request(frame);
        match (self.classify(op, body, servers), request) {
            (Some(call), _) => journal.observe(Obs::AskedKeeper { conn, client, xid, call: &call }),
            (None, Ok(request)) => journal.observe(Obs::Asked { conn, client, session, xid, request: &request }),
            (None, Err(_)) => journal.observe(Obs::AskedNonsense { conn, client, xid, op, body }),
        }
    }

    /// Decodes a request that is about to be sent if it belongs to Keeper's dialect. The first request decides the
    /// dialect of the connection.
    fn classify<'a>(&mut self, op: i32, body: &'a [u8], servers: &Settings) -> Option<Call<'a>> {
        if *self == Self::Undecided && !matches!(Opcode::of(op), Some(Opcode::Auth | Opcode::Sasl | Opcode::Ping)) {
            let discovers =
                servers.keeper_dialect && Call::decode(op, body, true).is_some_and(|call| call.is_discovery());
            *self = if discovers { Self::Discovering } else { Self::ZooKeeper };
        }
        self.decode(op, body)
    }

    /// Decodes a request on this connection if it belongs to Keeper's dialect.
    pub(super) fn decode(self, op: i32, body: &[u8]) -> Option<Call<'_>> {
        Call::decode(op, body, matches!(self, Self::Discovering | Self::Keeper { .. }))
    }
}

/// Returns the xid after which a client with 64-bit xids begins. Most soon cross a multiple of 2^31.
pub(super) fn first_wide_xid(seed: u64, client: usize) -> i64 {
    let mut s = Stream::new(seed, Purpose::Manner, 1 << 32 | client as u64);
    let boundary = [100, XID_WRAP, 2 * XID_WRAP, 15 * XID_WRAP + 1000][s.index(4)];
    boundary - s.between(5, 100) as i64
}

impl Client {
    /// Returns the xid of the next request. A cxid of 0 is skipped, because it marks a server's own transactions.
    pub(super) const fn take_xid(&mut self) -> i64 {
        self.next_xid += if (self.next_xid + 1) % XID_WRAP == 0 { 2 } else { 1 };
        self.next_xid
    }

    /// Returns the xid of a closeSession. With 64-bit xids it is the largest one, unless another request of this client
    /// may have had the same cxid: the checks could not tell their transactions apart.
    pub(super) fn take_closing_xid(&mut self) -> i64 {
        let is_near_wrap = (XID_WRAP / 2..XID_WRAP * 3).contains(&self.next_xid);
        if self.behaviour.wide_xids && !is_near_wrap { i64::MAX } else { self.take_xid() }
    }

    /// Sends what follows authentication on a new connection.
    pub(super) fn on_authenticated(&mut self, ctx: &mut ClientCtx<'_, '_>) {
        if self.behaviour.keeper {
            let xid = self.take_xid();
            self.send_request(xid, &Request::GetData { path: Some(FEATURE_FLAGS.into()), watch: false }, ctx);
        }
        if self.connection.dialect != Dialect::Discovering {
            self.restore_watches(ctx);
        }
    }

    /// Handles the reply to a request in Keeper's dialect.
    pub(super) fn keeper_reply(
        &mut self,
        pending: &PendingRequest,
        call: &Call<'_>,
        header: &ReplyHeader,
        bytes: &[u8],
        ctx: &mut ClientCtx<'_, '_>,
    ) {
        let ReplyHeader { xid, zxid, err } = *header;
        let results = match call.decode_reply(err, bytes) {
            Ok(results) => results,
            Err(e) => {
                let text = format!("cannot decode the response to {call:?}: {e}; it is {err:?} {bytes:02x?}");
                return self.report_malformed("C3", &text, ctx);
            }
        };
        let failure = first_error(err, &results);
        if failure == ErrorCode::Ok
            && let Some(dropped) = drop_keeper_reply(ctx.dropped, self.number, call)
        {
            return self.lose_reply(pending, xid, &dropped, ctx);
        }
        let alone = results.first().filter(|_| matches!(call, Call::Alone(_)));
        let response = alone.and_then(|result| result.as_ref().ok()).map(|body| &body.response);
        self.answers.extend(pending.listed.map(|i| (i, Answer::of(failure, response))));
        let (conn, client, asked_ms) = (self.connection.name, self.number, (pending.at / 1000) as i64);
        ctx.journal.observe(Obs::RepliedKeeper { conn, client, xid, call, zxid, err, results: &results, asked_ms });
        self.session.seen = self.session.seen.max(zxid);
        for (part, result) in call.parts().iter().zip(&results).filter(|(part, _)| part.setting().is_none()) {
            if let Some(request) = part.watch_equivalent() {
                self.note(&request, result.as_ref().err().copied().unwrap_or(ErrorCode::Ok));
            }
        }
        if self.connection.dialect == Dialect::Discovering && call.is_discovery() {
            // Like ClickHouse, give up a connection whose feature flags cannot be read.
            let Some(Response::Data { data, .. }) = response else { return self.disconnect(ctx) };
            self.connection.dialect = Dialect::Keeper { writes: announces_writes(data.unwrap_or_default()) };
            if self.behaviour.keeper {
                self.restore_watches(ctx);
            }
        }
    }
}
