//! Decides which connections speak ClickHouse Keeper's dialect, and dispatches their requests
//! (docs/protocol/keeper.md).
//!
//! The dialect belongs to the connection, because Keeper's multiRead has ZooKeeper's opcode and another reply.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::PeerConfig;
use crate::error::{CloseReason, ErrorCode, LimitKind};
use crate::event::Event;
use crate::front::conn::{ReadKind, RequestState};
use crate::front::handshake::invalid_length_reason;
use crate::front::requests::creates_ephemeral;
use crate::front::xids::Xids;
use crate::front::{Front, FrontCtx};
use crate::request::finish::KeeperWrite;
use crate::wire::client::keeper::{self, Flags, Operation};
use crate::wire::client::{Request, frame_len};
use crate::wire::opcode::{Opcode, WriteOp};
use crate::wire::records::op;

/// The protocol that a connection speaks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Dialect {
    /// The client has sent nothing but authentication and pings.
    Undecided,
    ZooKeeper,
    Keeper,
}

/// What the server has told, or may tell, clients of the dialect.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct KeeperState {
    /// Whether the current leader prepares the dialect's writes. Connections end when that changes, so a client
    /// can rely on the flags for as long as its connection lasts.
    writes: bool,
    /// Whether the dialect is turned off, so that ClickHouse takes this server for ZooKeeper.
    is_off: bool,
    warned_of_compression: bool,
    warned_of_long_write: bool,
}

/// The length that ClickHouse gives its connect request. It does not count the bytes that its extensions add.
const CONNECT_REQUEST_LEN: usize = 45;

/// The length of a request's header with a 32-bit xid. The limit on a write does not depend on the width of its xid.
const REQUEST_HEADER_LEN: usize = 8;

/// The values of the connect request's protocol version by which ClickHouse asks for an extension.
mod version {
    pub(super) const COMPRESSION: i32 = 10;
    pub(super) const LONG_XIDS: i32 = 11;
    pub(super) const TRACING: i32 = 12;
}

const NO_COMPRESSION: &str = "a ClickHouse client asks for compression, which Quorate does not support; turn off \
                              use_compression in its <zookeeper> section";
const NO_LONG_XIDS: &str = "a ClickHouse client asks for 64-bit xids, which quorate.keeper.enabled=false turns off; \
                              turn off use_xid_64 in its <zookeeper> section";
const NO_TRACING: &str = "a ClickHouse client asks to send tracing contexts, which Quorate does not support; turn off \
     pass_opentelemetry_tracing_context in its <zookeeper> section";

/// The form of a connect request.
pub(super) enum Handshake {
    /// The request has ZooKeeper's layout.
    Standard,
    /// The request asks for 64-bit xids. It has one more byte after the protocol version, which asks for compression.
    LongXids,
    /// The request asks for an extension that is not supported.
    Refused(CloseReason),
}

impl KeeperState {
    pub(super) fn new(cfg: &PeerConfig) -> Self {
        Self { is_off: !cfg.features.keeper_dialect, ..Self::default() }
    }
}

impl Front {
    /// Sets whether the leader under which this server is about to serve prepares the dialect's writes.
    pub(crate) const fn offer_keeper_writes(&mut self, offered: bool) {
        self.keeper.writes = offered;
    }

    pub(super) const fn offers_keeper_writes(&self) -> bool {
        self.keeper.writes
    }

    /// Returns the features that this server announces to clients of the dialect.
    #[must_use]
    pub const fn keeper_flags(&self, cfg: &PeerConfig) -> Flags {
        if self.keeper.is_off {
            return Flags::NONE;
        }
        Flags::new(&cfg.features, self.keeper.writes && (self.serving.is_some() || self.is_holding()))
    }

    /// Returns what a connection of the dialect is told about this server.
    pub(super) fn keeper_offer(&self, cfg: &PeerConfig) -> Flags {
        self.keeper_flags(cfg).with_max_request(cfg.limits.max_keeper_request())
    }

    /// Classifies a connect request whose frame has this body.
    pub(super) fn classify_handshake(&mut self, body: &[u8], ctx: &mut FrontCtx<'_>) -> Handshake {
        let Some((asked, rest)) = body.split_first_chunk().filter(|_| body.len() == CONNECT_REQUEST_LEN) else {
            return Handshake::Standard;
        };
        match i32::from_be_bytes(*asked) {
            version::LONG_XIDS if self.keeper.is_off => Handshake::Refused(CloseReason::Refused(NO_LONG_XIDS)),
            version::LONG_XIDS if rest[0] == 0 => Handshake::LongXids,
            version::LONG_XIDS => Handshake::Refused(CloseReason::Refused(NO_COMPRESSION)),
            version::TRACING => Handshake::Refused(CloseReason::Refused(NO_TRACING)),
            // The response says version 0, so ClickHouse connects again without compression.
            version::COMPRESSION if !self.keeper.warned_of_compression => {
                self.keeper.warned_of_compression = true;
                ctx.out.event(Event::Warning(NO_COMPRESSION.into()));
                Handshake::Standard
            }
            _ => Handshake::Standard,
        }
    }

    /// Returns the length of the request at the start of `buf`, or `None` if its length prefix is incomplete. In the
    /// dialect it may exceed `jute.maxbuffer`.
    #[inline]
    pub(super) fn request_len(&self, slot: usize, buf: &[u8], cfg: &PeerConfig) -> Result<Option<usize>, CloseReason> {
        frame_len(buf, cfg.limits.frame_max).or_else(|e| {
            let limit = cfg.limits.max_keeper_request();
            match invalid_length_reason(buf, e, cfg) {
                CloseReason::Limit { asked, .. } if self.conns[slot].dialect == Dialect::Keeper => {
                    let kind = LimitKind::KeeperRequest;
                    if asked <= limit { Ok(Some(asked)) } else { Err(CloseReason::Limit { kind, limit, asked }) }
                }
                reason => Err(reason),
            }
        })
    }

    /// Refuses a request of the dialect that exceeds `jute.maxbuffer` and is not a multiRead. Returns whether the
    /// connection is still open.
    fn refuse_long_request(
        &mut self,
        slot: usize,
        (xid, code): (i32, i32),
        asked: usize,
        ctx: &mut FrontCtx<'_>,
    ) -> bool {
        self.take_staged(slot);
        if keeper::is_write(code) || matches!(Opcode::of(code), Some(Opcode::Write(_))) {
            // ClickHouse compares its writes with the announced limit too, and would lose its session with the
            // connection.
            let limit = ctx.cfg.limits.frame_max;
            if !core::mem::replace(&mut self.keeper.warned_of_long_write, true) {
                ctx.out.event(Event::Warning(format!(
                    "refused a write of {asked} bytes from session 0x{:x} with BadArguments, because it exceeds \
                     jute.maxbuffer={limit}; raise that on every server. Further ones are not logged",
                    self.conns[slot].session.0
                )));
            }
            return self.answer(slot, xid, ErrorCode::BadArguments, ctx);
        }
        let (kind, limit) = (LimitKind::Request, ctx.cfg.limits.frame_max);
        self.close_after_pending(slot, 0, None, CloseReason::Limit { kind, limit, asked }, ctx)
    }

    /// Handles a request if it needs the dialect. Returns whether the connection is still open, or `None` if the
    /// request is to be handled as ZooKeeper does.
    #[inline]
    pub(super) fn on_keeper_request(
        &mut self,
        slot: usize,
        (xid, code): (i32, i32),
        body: &[u8],
        ctx: &mut FrontCtx<'_>,
    ) -> Option<bool> {
        let dialect = &mut self.conns[slot].dialect;
        if *dialect == Dialect::Undecided && !matches!(code, op::AUTH | op::SASL | op::PING) {
            *dialect =
                if !self.keeper.is_off && asks_for_flags(code, body) { Dialect::Keeper } else { Dialect::ZooKeeper };
        }
        if *dialect != Dialect::Keeper {
            return None;
        }
        let len = REQUEST_HEADER_LEN + body.len();
        match code {
            _ if len > ctx.cfg.limits.frame_max && code != op::MULTI_READ => {
                Some(self.refuse_long_request(slot, (xid, code), len, ctx))
            }
            keeper::op::CHECK_NOT_EXISTS..=keeper::op::TRY_REMOVE if !self.keeper.writes => None,
            op::GET_DATA
            | op::EXISTS
            | op::CHECK
            | op::MULTI_READ
            | keeper::op::FILTERED_LIST
            | keeper::op::CHECK_NOT_EXISTS
            | keeper::op::CHECK_STAT
            | keeper::op::LIST_WITH_STATS_AND_DATA
            | keeper::op::LIST_RECURSIVE => Some(self.on_read(slot, xid, ReadKind::Keeper(code), body, ctx)),
            keeper::op::CREATE_IF_NOT_EXISTS | keeper::op::REMOVE_RECURSIVE | keeper::op::TRY_REMOVE => {
                Some(self.on_keeper_write(slot, (xid, code), body, ctx))
            }
            op::MULTI if has_keeper_parts(body) => {
                Some(self.on_keeper_write(slot, (xid, keeper::op::FORWARDED_MULTI), body, ctx))
            }
            _ => None,
        }
    }

    fn on_keeper_write(&mut self, slot: usize, (xid, code): (i32, i32), body: &[u8], ctx: &mut FrontCtx<'_>) -> bool {
        let Some(parts) = Operation::decode_write(code, body).ok().filter(|_| self.keeper.writes) else {
            return self.answer(slot, xid, ErrorCode::MarshallingError, ctx);
        };
        let local_session = self.conns[slot].local && creates_ephemeral(code, body) && !self.try_upgrade(slot, ctx);
        let asked = if code == keeper::op::FORWARDED_MULTI {
            KeeperWrite::Multi(parts.iter().map(Operation::op).collect())
        } else {
            KeeperWrite::Single(code)
        };
        // The transaction is always a multi, or an error.
        let state = RequestState::write(Opcode::Write(WriteOp::Multi), body, local_session, Some(Box::new(asked)));
        self.submit_and_queue(slot, xid, code, body, state, ctx)
    }
}

impl Xids {
    /// Returns the protocol version of the connect response, which confirms the width of the xids.
    pub(super) const fn protocol_version(&self) -> i32 {
        match self {
            Self::Short => 0,
            Self::Long(_) => version::LONG_XIDS,
        }
    }
}

/// Returns the body of a connect request that asks for 64-bit xids in ZooKeeper's layout.
pub(super) fn without_compression_flag(body: &[u8]) -> Vec<u8> {
    [&body[..4], &body[5..]].concat()
}

fn asks_for_flags(code: i32, body: &[u8]) -> bool {
    code == op::GET_DATA
        && matches!(Request::decode(code, body),
            Ok(Request::GetData { path: Some(path), watch: false }) if path == keeper::FEATURE_FLAGS_PATH)
}

/// Returns whether a multi needs the dialect. Any leader can prepare one that does not.
fn has_keeper_parts(body: &[u8]) -> bool {
    Operation::decode_parts(body).is_ok_and(|parts| parts.iter().any(|part| !matches!(part, Operation::Standard(_))))
}
