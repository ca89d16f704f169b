//! The state of one client connection.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::error::{CloseReason, ErrorCode};
use crate::event::Outbox;
use crate::front::activity::Meter;
use crate::front::audit::UnauditedWrite;
use crate::front::bytequeue::ByteQueue;
use crate::front::flow::{Account, Buffered, Load};
use crate::front::hold::Submission;
use crate::front::keeper::Dialect;
use crate::front::sasl::SaslState;
use crate::front::spool::{Sink, Spool};
use crate::front::view::ConnStats;
use crate::front::xids::Xids;
use crate::ids::{LinkId, Millis, SessionId, Zxid};
use crate::request::finish::KeeperWrite;
use crate::sasl::Token;
use crate::wire::client::{frame_len, words};
use crate::wire::opcode::{Opcode, ReadOp, WriteOp};
use crate::wire::records::Id;

/// The stage of a client connection's life cycle.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Stage {
    /// The first frame has not been fully received.
    AwaitingHandshake,
    /// A createSession request is in flight. Holds the connect request's readOnly flag, if it had one.
    Creating(Option<bool>),
    /// Waiting for the leader to confirm that the resumed session is still alive.
    Revalidating(Option<bool>),
    /// A local session was resumed; waiting for the leader to acknowledge that.
    ResumingLocal(Option<bool>),
    /// The handshake is complete and requests are being served.
    Live,
    /// The connection is closing: pending requests are still answered, but further input is ignored.
    Closing,
}

/// A request whose reply has not been sent yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PendingRequest {
    pub(super) xid: i32,
    /// When the request was read, in ms of the monotonic clock.
    pub(super) since: Millis,
    pub(super) state: RequestState,
}

/// What a pending request waits for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum RequestState {
    /// A write of `len` bytes waits for its transaction. `local_session` marks a local session that may not be
    /// upgraded: its client gets EphemeralOnLocalSession (-120) instead of SessionExpired (-112). `keeper` is set for
    /// a write of Keeper's dialect, and `submission` if the write may have to be sent to another leader.
    Write {
        op: Opcode,
        len: usize,
        local_session: bool,
        keeper: Option<Box<KeeperWrite>>,
        submission: Option<Box<Submission>>,
    },
    /// The connection's local session is being upgraded to a global one. The client gets no reply for this.
    Upgrade,
    /// A sync waits for the leader. Its `len` bytes of body (the path) are in the connection's body queue.
    Sync { len: usize },
    /// A completed sync waits for earlier requests. Its `len` bytes of body are still in the body queue.
    Synced { len: usize },
    /// A read waits for earlier requests. Its `len` bytes of body are in the body queue, and it runs with the
    /// connection's first `ids` identities. `expected` bytes are counted for its reply.
    Read { op: ReadKind, len: usize, ids: usize, expected: usize },
    /// The encoded reply is ready and waits for earlier requests.
    Done(Box<[u8]>),
    /// A reply with a header and no body waits for earlier requests.
    Header { zxid: HeaderZxid, err: ErrorCode },
    /// A SASL request waits for the driver to process its token.
    Login,
    /// A SASL reply waits for earlier requests. The token is null if SASL is not configured, if authentication failed
    /// and such clients are allowed, or if it succeeded without a final token.
    Token(Option<Token>),
    /// SASL authentication failed. After earlier requests, send this error with a null token and close the connection.
    LoginRefused(ErrorCode),
    /// After earlier requests, send this reply header, if any, and close the connection.
    End { reply: Option<(HeaderZxid, ErrorCode)>, why: CloseReason },
}

impl RequestState {
    pub(super) fn write(op: Opcode, body: &[u8], local_session: bool, keeper: Option<Box<KeeperWrite>>) -> Self {
        Self::Write { op, len: body.len(), local_session, keeper, submission: None }
    }
    /// Returns the request's opcode if the request is waiting for a transaction.
    pub(super) const fn awaited_opcode(&self) -> Option<Opcode> {
        match self {
            Self::Write { op, .. } => Some(*op),
            Self::Upgrade => Some(Opcode::CreateSession),
            _ => None,
        }
    }
    /// Returns whether the request is waiting for the ensemble.
    pub(super) const fn is_in_flight(&self) -> bool {
        matches!(self, Self::Write { .. } | Self::Upgrade | Self::Sync { .. })
    }
    /// Returns what the request adds to the requests in flight.
    pub(super) fn load(&self) -> Load {
        match *self {
            Self::Write { op, len, .. } => Load::of(len, op == Opcode::Write(WriteOp::Multi)),
            Self::Sync { len } => Load::of(len, false),
            Self::Upgrade => Load::of(0, false),
            _ => Load::default(),
        }
    }
}

/// The opcode of a read, and the dialect in which it is answered.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum ReadKind {
    ZooKeeper(ReadOp),
    Keeper(i32),
}

impl ReadKind {
    pub(super) const fn code(self) -> i32 {
        match self {
            Self::ZooKeeper(op) => op.code(),
            Self::Keeper(code) => code,
        }
    }
}

/// The zxid to put in the header of a reply that has no transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum HeaderZxid {
    /// The last zxid applied at the time the reply is sent.
    Last,
    /// The given value.
    Fixed(i64),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Conn {
    pub(super) link: LinkId,
    #[serde(with = "crate::address")]
    pub(super) remote: SocketAddr,
    pub(super) stage: Stage,
    pub(super) session: SessionId,
    /// The negotiated session timeout in ms, or 0 before the handshake.
    pub(super) timeout: i32,
    /// The timeout with which a resumed session was created, if that is shorter. A new leader knows only this one, until
    /// it hears of this connection.
    #[serde(default)]
    pub(super) shorter_timeout: Option<i32>,
    /// Whether the handshake has given the client the secret password.
    #[serde(default)]
    pub(super) has_secret: bool,
    /// Whether the session is local, that is, known only to this server.
    pub(super) local: bool,
    /// Whether the session has moved to another server. If so, the next request closes this connection.
    pub(super) moved: bool,
    pub(super) login: SaslState,
    pub(super) dialect: Dialect,
    pub(super) xids: Xids,
    /// The authenticated identities, in the order they were added. Shared with the requests in flight.
    pub(super) ids: Arc<[Id<'static>]>,
    pub(super) inbox: ByteQueue,
    /// The bodies of pending reads and syncs, in request order.
    pub(super) bodies: ByteQueue,
    pub(super) pending: VecDeque<PendingRequest>,
    /// The number of pending requests that are reads.
    pub(super) reads: usize,
    /// The highest zxid sent in a reply. Later replies must not carry a lower one, because clients adopt the zxid of
    /// the latest reply (docs/protocol/client.md 16, quirk 6).
    pub(super) seen: Zxid,
    /// The last zxid proposed before the session moved to this connection. Transactions up to it came from an earlier
    /// connection, possibly with the same xids, because clients may restart xid numbering (docs/protocol/client.md
    /// 1.3).
    pub(super) since: Zxid,
    /// The newest move record of the session that was applied while this connection existed.
    pub(super) last_move: Zxid,
    /// When the last reply was sent, in ms of the monotonic clock.
    pub(super) replied_at: Millis,
    /// When the client last sent anything, in ms of the monotonic clock.
    pub(super) heard_at: Millis,
    pub(super) spool: Spool,
    /// While the connection is held and its pings are answered, the zxid of the last reply before the hold.
    pub(super) held_pings: Option<Zxid>,
    /// Whether the driver was told to stop reading from this connection.
    pub(super) paused: bool,
    /// Whether the idle deadline had passed at the last check. If the client is still silent at the next check, the
    /// connection is closed.
    pub(super) idle_overdue: bool,
    /// When the connection times out if it stays idle, in ms of the monotonic clock.
    pub(super) idle_at: Millis,
    pub(super) account: Account,
    /// The expected size of the reply to the read that has just been admitted, in bytes, if that will be queued.
    pub(super) expected_bytes: usize,
    /// Whether the connection has had unsent output ever since its last reply.
    pub(super) is_replying: bool,
    pub(super) meter: Meter,
    pub(super) stats: ConnStats,
    /// The writes that have no result yet, kept for the audit log.
    #[serde(skip)]
    pub(super) unaudited: VecDeque<UnauditedWrite>,
}

impl Conn {
    pub(super) fn new(slot: usize, link: LinkId, remote: SocketAddr, now: Millis, idle_at: Millis) -> Self {
        let ip = super::identity::of_address(remote.ip());
        Self {
            link,
            remote,
            stage: Stage::AwaitingHandshake,
            session: SessionId::NONE,
            timeout: 0,
            shorter_timeout: None,
            has_secret: false,
            local: false,
            moved: false,
            login: SaslState::None,
            dialect: Dialect::Undecided,
            xids: Xids::Short,
            ids: Arc::new([ip]),
            inbox: ByteQueue::default(),
            bodies: ByteQueue::default(),
            pending: VecDeque::new(),
            reads: 0,
            seen: Zxid::ZERO,
            since: Zxid::ZERO,
            last_move: Zxid::ZERO,
            replied_at: now,
            heard_at: now,
            spool: Spool::default(),
            held_pings: None,
            paused: false,
            idle_overdue: false,
            idle_at,
            account: Account::new(slot, link),
            expected_bytes: 0,
            is_replying: false,
            meter: Meter::default(),
            stats: ConnStats::new(now),
            unaudited: VecDeque::new(),
        }
    }

    /// Sends the replies and watch events that `fill` encodes, and returns the number of bytes sent.
    pub(super) fn send(&mut self, out: &mut Outbox, fill: impl FnOnce(&mut Vec<u8>)) -> usize {
        self.xids.send(&mut Sink { link: self.link, outbox: out, spool: &mut self.spool }, fill)
    }

    /// Returns the bytes of replies and events that have not been written to the socket.
    pub(super) const fn unsent(&self) -> usize {
        self.account.undrained() + self.spool.event_bytes + self.spool.rest_bytes
    }

    /// Returns the sizes of the buffered input.
    pub(super) fn buffered(&self) -> Buffered {
        let input = self.inbox.bytes();
        let is_word = input.first_chunk().is_some_and(|head| self.timeout == 0 && words::is_word(*head));
        let first_frame = frame_len(input, usize::MAX).ok().flatten().filter(|_| !is_word).map_or(0, |len| 4 + len);
        Buffered { unparsed: input.len(), first_frame, queued: self.bodies.len() }
    }

    /// Adds an identity unless the connection already has it.
    pub(super) fn add_identity(&mut self, id: Id<'static>) {
        if !self.ids.contains(&id) {
            self.ids = self.ids.iter().cloned().chain([id]).collect();
        }
    }
}

impl AsMut<Account> for Conn {
    fn as_mut(&mut self) -> &mut Account {
        &mut self.account
    }
}

/// Formats an address as Java does: IPv6 as eight groups without `::`, and IPv4-mapped addresses as IPv4.
pub(super) fn format_address(ip: IpAddr) -> alloc::string::String {
    match ip.to_canonical() {
        IpAddr::V4(v4) => alloc::format!("{v4}"),
        IpAddr::V6(v6) => {
            let groups: Vec<_> = v6.segments().iter().map(|g| alloc::format!("{g:x}")).collect();
            groups.join(":")
        }
    }
}
