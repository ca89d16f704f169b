//! A simulated client that speaks the real wire protocol, holds one session at a time and fails over between servers.
//!
//! Like a real client, it pings after a third of its session timeout and abandons a silent server after two thirds. It
//! carries its session, last seen zxid and watches to the next server, and starts a new session when the old one has
//! expired. It restarts its xids on each connection, as kazoo does, and gives up a session that
//! has been disconnected for its timeout, as Curator does. In production, its timing is that of the Java client.

mod conduct;
mod handshake;
mod keeper;
mod linger;
mod login;
mod observer;
mod pending;
mod receive;
mod steps;
mod timing;

pub(crate) use timing::JAVA_SLEEP_US;

use std::collections::{BTreeSet, VecDeque};

use quorate_core::ids::{SessionId, Zxid};
use quorate_core::wire::client::{Request, xid};

use crate::base::rng::{Purpose, Stream};
use crate::base::time::Micros;
use crate::base::time::NEVER;
use crate::check::answer::Answer;
use crate::check::assertion::{Assertion, Experience};
use crate::check::fact::Origin;
use crate::check::observe::Obs;
use crate::model::Settings;
use crate::spec::workload::{Announced, Create, Kind, Op, OpGenerator, credentials, settings};
use crate::spec::{At, ExplicitOp, RunSpec};
use crate::world::journal::Journal;
use crate::world::network::{ConnId, address_of};
use conduct::Conduct;
use keeper::{Dialect, first_wide_xid, short_xid};
use linger::{Abandoned, FIRST_ABANDONED_XID};
use login::SaslState;
pub(crate) use observer::{Observer, ObserverCtx, Relayed};
pub(crate) use pending::SentRequest;
pub(crate) use steps::DroppedReplies;

/// The initial capacity in bytes of a request frame, enough for most requests.
const FRAME_CAPACITY: usize = 96;
/// The probability, per thousand, that a client is an old version without read-only support.
const OLD_CLIENT_PERMILLE: u64 = 100;
/// The probability, per thousand, that a client tries to resume a read-only server's session on another server.
const RESUME_READ_ONLY_PERMILLE: u64 = 300;
/// The maximum number of requests that a greedy client has in flight.
const GREEDY_PIPELINE: usize = 128;

/// The connection state of a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    /// The client is disconnected until this time.
    Down(Micros),
    Connecting,
    Handshake,
    Attached,
    /// The client has finished and does nothing more.
    Gone,
}

/// A request in flight.
#[derive(Debug)]
struct PendingRequest {
    /// The request header and body, without the length prefix. The header has the [`short_xid`].
    frame: Vec<u8>,
    xid: i64,
    at: Micros,
    /// When the client wanted to send it, which is earlier than `at` if it waited for a connection or for its turn.
    due: Micros,
    /// The unanswered pings that were sent before it. Under a throttler, each of them waits for a turn.
    pings_ahead: u32,
    seq: u64,
    /// The index of the request in the scenario's list of operations.
    listed: Option<usize>,
}

/// The network actions that a client asks the world to perform.
#[derive(Debug, Default)]
pub(crate) struct ClientActions {
    /// The server to connect to.
    pub(crate) connect: Option<usize>,
    /// The bytes to send on the current connection.
    pub(crate) send: Vec<u8>,
    /// Whether to close the current connection after sending.
    pub(crate) close: bool,
    /// Whether the server learns nothing of that close.
    pub(crate) is_silent: bool,
    /// The bytes to send on the old connection that the client kept after moving its session.
    pub(crate) send_abandoned: Vec<u8>,
    pub(crate) close_abandoned: bool,
}

/// The parts of the world that a client can access during one step.
pub(crate) struct ClientCtx<'a, 'w> {
    pub(crate) now: Micros,
    pub(crate) journal: &'a mut Journal<'w>,
    pub(crate) actions: &'a mut ClientActions,
    /// The servers that the client may connect to.
    pub(crate) servers: &'a [usize],
    /// The number of operations left to generate, shared by all clients.
    pub(crate) ops_left: &'a mut u64,
    /// The time and the tick at which `ops_left` was last increased.
    pub(crate) refilled: (Micros, i64),
    /// The list of recorded operations, if the run is being recorded.
    pub(crate) ops: Option<&'a mut Vec<ExplicitOp>>,
    /// The active faults that drop replies.
    pub(crate) dropped: &'a mut [DroppedReplies],
}

/// A client's session state, including the timeout that it requests.
#[derive(Debug)]
struct Session {
    id: SessionId,
    password: [u8; 16],
    wanted_ms: i32,
    timeout: Micros,
    /// The highest zxid that the client has seen from a server.
    seen: Zxid,
    /// The watched paths by kind: data, exist, child, persistent and recursive.
    watches: [BTreeSet<String>; 5],
    /// The time at which the session last lost a connection.
    detached_at: Micros,
    conduct: Conduct,
}

/// The state of a client's connection to one server.
#[derive(Debug, Default)]
struct Connection {
    /// The id of this connection in observations.
    name: u64,
    node: usize,
    pending: VecDeque<PendingRequest>,
    pings: u32,
    inbuf: Vec<u8>,
    last_received: Micros,
    last_sent: Micros,
    /// The time of the last reply to a request, or to a ping that the oldest request was queued behind.
    last_reply: Micros,
    /// Whether the client has not authenticated although servers require it.
    skips_authentication: bool,
    /// Whether the handshake deliberately uses a wrong password.
    wrong_password: bool,
    /// If the server is read-only, the time at which the client starts looking for another server.
    read_only: Option<Micros>,
    /// The time until which the client stays silent, or 0.
    silent_until: Micros,
    /// The progress of SASL authentication. The client sends no other requests until it completes.
    login: SaslState,
    dialect: Dialect,
    /// Whether closeSession is in flight.
    closing: bool,
    /// Whether the client starts a new session after closing this one.
    renewing: bool,
}

impl Connection {
    /// Returns whether the client waits for its authentication or for the feature flags.
    fn is_starting(&self) -> bool {
        self.login.is_in_progress() || self.dialect == Dialect::Discovering
    }
}

/// A client's upcoming operations and server assignments.
#[derive(Debug, Default)]
struct Agenda {
    /// The time at which the next operation is generated, if there is one.
    next_op: Micros,
    /// Scenario operations to send as soon as possible.
    given: VecDeque<(At, Op)>,
    /// Scenario operations that are due at a fixed time, in time order.
    listed: VecDeque<(Micros, Op)>,
    /// The server to connect to from each given time on, in time order.
    homes: VecDeque<(Micros, usize)>,
    home: Option<usize>,
    /// The server of the last connection attempt.
    recorded_home: Option<usize>,
    /// The attempts to connect since the last one that succeeded.
    attempts: u64,
    /// The server that a scenario has told the client to move to.
    next_server: Option<usize>,
    /// The server at which the client has just tried a wrong password. It tries the next one there too.
    guessed_at: Option<usize>,
    /// Whether a fault ends the session at the next opportunity.
    expiring: bool,
}

/// A client's fixed behaviour, determined by the seed.
#[derive(Debug)]
struct ClientBehaviour {
    /// The mean time between two operations, in µs.
    gap: Micros,
    /// The number of servers, if the client has the timing of the Java client.
    java_servers: Option<u64>,
    tick: Micros,
    /// The maximum number of requests in flight.
    pipeline: usize,
    /// The probability, per thousand, of leaving a server before it responds to the handshake.
    hasty: u64,
    haste: Stream,
    /// The probability, per thousand, of keeping the old connection when the session moves.
    lingering: u64,
    linger: Stream,
    /// Whether the client also leaves connections with requests in flight without the server noticing.
    vanishes: bool,
    /// The handshake's last byte, which says whether a read-only server is acceptable. Old clients omit it.
    takes_read_only: Option<bool>,
    /// The `user:password` credentials that the client sends for digest authentication.
    credentials: Vec<&'static str>,
    /// Whether servers require authentication.
    auth_required: bool,
    /// Whether the client authenticates with SASL.
    uses_sasl: bool,
    /// Whether the client sometimes sends a SASL response without a valid proof.
    forges_tokens: bool,
    /// The number of wrong passwords that the client still tries.
    guesses: u32,
    /// Whether the client speaks Keeper's dialect.
    keeper: bool,
    /// Whether the client asks for 64-bit xids.
    wide_xids: bool,
    /// The client's IP address as servers see it.
    address: String,
    /// Whether the client sometimes misbehaves ([`crate::spec::Faults::client_quirks`]).
    quirks: bool,
    /// The settings of the servers.
    servers: Settings,
    /// The random stream for all other behaviour choices.
    rng: Stream,
}

/// A simulated ZooKeeper client.
#[derive(Debug)]
pub(crate) struct Client {
    number: usize,
    state: State,
    pub(crate) conn: Option<ConnId>,
    /// The number of connections on which a session was established or resumed.
    attached: u64,
    session: Session,
    connection: Connection,
    agenda: Agenda,
    behaviour: ClientBehaviour,
    next_xid: i64,
    /// The last xid on a connection that the session has left, if xids restart on each connection.
    abandoned_xid: i64,
    chooser: OpGenerator,
    stream: Stream,
    /// The generation of the client's timer. Timer events from older generations are ignored.
    pub(crate) turn: u32,
    pub(crate) planned: Micros,
    pub(crate) replies: u64,
    /// Set if the client must leave at the next opportunity; `true` means that it sends closeSession first.
    leaving: Option<bool>,
    /// Whether the client's process is paused.
    pub(crate) paused: bool,
    abandoned: Option<Abandoned>,
    /// The answers to listed operations, each with the index of its operation.
    pub(crate) answers: Vec<(usize, Answer)>,
    /// The index of each listed operation that was recorded, with its index in the record.
    pub(crate) recorded: Vec<(usize, usize)>,
    /// Present if the scenario has assertions.
    experience: Option<Experience>,
}

impl Client {
    pub(crate) fn new(spec: &RunSpec, number: usize) -> Self {
        let run = &spec.settings;
        let mut stream = Stream::new(spec.seed, Purpose::Client, number as u64);
        let g = &spec.workload.generate;
        let [low, high] = spec.timing.session_ms;
        let mut rng = Stream::new(spec.seed, Purpose::Manner, number as u64);
        let takes_read_only = match (rng.permille(OLD_CLIENT_PERMILLE), rng.permille(600)) {
            _ if !spec.faults.client_quirks => Some(spec.topology.read_only),
            (true, _) => None,
            (false, actions) => Some(actions && spec.topology.read_only),
        };
        let is_among = |count: u32| number < count as usize;
        let (keeper, wide_xids) = (is_among(spec.topology.keeper_clients), is_among(spec.topology.xid64_clients));
        // No client with 64-bit xids is so old that it omits the last byte of the handshake.
        let takes_read_only = takes_read_only.or(wide_xids.then_some(false));
        let least_pipeline = if is_among(spec.topology.greedy_clients) { GREEDY_PIPELINE } else { 1 };
        let host = (spec.servers() + number) as u32;
        let (worker, workers) = spec.worker(number);
        let gap = 1_000_000 * workers.max(1) as u64 / u64::from(g.rate.max(1));
        let start = if run.is_production() { timing::PRODUCTION_START_US } else { 0 };
        let state = State::Down(start + stream.below(50_000));
        let session = Session {
            id: SessionId::NONE,
            password: [0; 16],
            wanted_ms: stream.between(low.max(1) as u64, high.max(1) as u64) as i32,
            timeout: high as u64 * 1000,
            seen: Zxid::ZERO,
            watches: Default::default(),
            detached_at: 0,
            conduct: Conduct::default(),
        };
        let behaviour = ClientBehaviour {
            gap,
            java_servers: run.is_production().then_some(spec.servers() as u64),
            tick: spec.timing.tick_ms.unsigned_abs() * 1000,
            pipeline: least_pipeline.max(g.pipeline as usize),
            hasty: u64::from(g.hasty),
            haste: Stream::new(spec.seed, Purpose::Haste, number as u64),
            // Local sessions cannot move between servers, and an old connection speaks only ZooKeeper's protocol.
            lingering: if spec.topology.local_sessions || keeper || wide_xids { 0 } else { u64::from(g.lingering) },
            linger: Stream::new(spec.seed, Purpose::Linger, number as u64),
            vanishes: spec.limits.failover_hold_ms > 0,
            takes_read_only,
            credentials: credentials(spec, number),
            auth_required: spec.topology.enforced_auth,
            uses_sasl: spec.topology.sasl,
            forges_tokens: spec.topology.forged_tokens,
            guesses: login::guesses(spec, number),
            keeper,
            wide_xids,
            address: address_of(host, 0).to_string(),
            quirks: spec.faults.client_quirks,
            servers: settings(run),
            rng,
        };
        Self {
            number,
            state,
            conn: None,
            attached: 0,
            session,
            connection: Connection::default(),
            agenda: Agenda { next_op: worker.map_or(NEVER, |_| 0), ..Agenda::default() },
            behaviour,
            next_xid: if wide_xids { first_wide_xid(spec.seed, number) } else { 0 },
            abandoned_xid: FIRST_ABANDONED_XID,
            chooser: OpGenerator::new(spec, number),
            stream,
            turn: 0,
            planned: NEVER,
            replies: 0,
            leaving: None,
            paused: false,
            abandoned: None,
            answers: Vec::new(),
            recorded: Vec::new(),
            experience: spec.workload.explicit.iter().find_map(Assertion::of).map(|_| Experience::default()),
        }
    }

    /// Returns whether the client has no scenario operations left and no outstanding requests.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_gone()
            || (self.connection.pending.is_empty() && self.agenda.given.is_empty() && self.agenda.listed.is_empty())
    }
    /// Returns whether a scenario write that was due by `then` has not been sent yet.
    pub(crate) fn has_overdue_write(&self, then: Micros) -> bool {
        self.unsent().any(|(due, op)| due <= then && op.kind.is_write())
    }
    /// Returns since when the oldest outstanding request has been next in line, if the client is connected and awake.
    pub(crate) fn waits_since(&self) -> Option<Micros> {
        self.connection
            .pending
            .front()
            .filter(|_| self.is_attentive())
            .map(|pending| pending.at.max(self.connection.last_reply))
    }
    /// Returns whether the client has finished.
    pub(crate) fn is_gone(&self) -> bool {
        self.state == State::Gone
    }
    /// Keeps the client from ever connecting, because an application uses its host.
    pub(crate) const fn retire(&mut self) {
        self.state = State::Gone;
    }
    /// Tells the client to leave, either with closeSession or by just disconnecting.
    pub(crate) fn leave(&mut self, with_close: bool) {
        self.leaving = Some(with_close);
    }
    /// Queues a scenario operation to be sent as soon as possible.
    pub(crate) fn give(&mut self, at: At, op: Op) {
        match op.kind {
            Kind::Attach => self.agenda.home = op.server(),
            _ => self.agenda.given.push_back((at, op)),
        }
    }
    /// Queues a scenario operation that is due at `at`.
    pub(crate) fn list(&mut self, at: Micros, op: Op) {
        if op.kind == Kind::Attach {
            let index = self.agenda.homes.partition_point(|(other, _)| *other <= at);
            op.server().into_iter().for_each(|server| self.agenda.homes.insert(index, (at, server)));
        } else {
            let index = self.agenda.listed.partition_point(|(other, _)| *other <= at);
            self.agenda.listed.insert(index, (at, op));
        }
    }

    /// Returns the next time at which the client must act if no data arrives.
    pub(crate) fn deadline(&self, work: bool) -> Micros {
        match self.state {
            _ if self.paused => NEVER,
            State::Gone => NEVER,
            State::Down(until) => until,
            State::Connecting | State::Handshake => self.connection.last_received + self.connect_timeout(),
            State::Attached => {
                if self.connection.silent_until > 0 {
                    return self.connection.silent_until;
                }
                let keep = (self.connection.last_received + self.session.timeout * 2 / 3)
                    .min(self.connection.last_sent + self.ping_interval());
                let keep = keep.min(self.connection.read_only.unwrap_or(NEVER)).min(self.abandoned_due());
                let can_send = !self.connection.closing && !self.connection.is_starting();
                let has_capacity = self.connection.pending.len() < self.behaviour.pipeline && can_send;
                let generated = if work { self.agenda.next_op } else { NEVER };
                let listed = self.agenda.listed.front().map_or(NEVER, |(at, _)| *at);
                let op = if has_capacity { generated.min(listed) } else { NEVER };
                let is_asked = !self.agenda.given.is_empty() || self.agenda.next_server.is_some();
                if (has_capacity && is_asked) || ((self.leaving.is_some() || self.agenda.expiring) && can_send) {
                    0
                } else {
                    keep.min(op)
                }
            }
        }
    }

    /// Performs all actions that are due.
    pub(crate) fn wake(&mut self, ctx: &mut ClientCtx<'_, '_>) {
        let now = ctx.now;
        if let Some(with_close) = self.leaving
            && (self.state != State::Attached || !with_close)
        {
            self.lost(ctx);
            self.drop_abandoned(ctx);
            ctx.actions.close = true;
            self.state = State::Gone;
            return;
        }
        match self.state {
            State::Gone => {}
            State::Down(until) => {
                if now >= until {
                    self.connect(ctx);
                }
            }
            State::Connecting | State::Handshake => {
                if now >= self.connection.last_received + self.connect_timeout() {
                    self.disconnect(ctx);
                }
            }
            State::Attached => {
                if now < self.connection.silent_until {
                    return;
                }
                if self.connection.silent_until > 0 {
                    self.connection.silent_until = 0;
                    self.connection.last_received = now;
                    self.connection.last_sent = 0;
                }
                if now >= self.connection.last_received + self.session.timeout * 2 / 3
                    || self.connection.read_only.is_some_and(|until| now >= until)
                {
                    self.disconnect(ctx);
                    return;
                }
                self.use_abandoned(ctx);
                if self.leaving.is_some() && !self.connection.closing && !self.connection.is_starting() {
                    self.connection.closing = true;
                    self.send_op(&Op::new(Kind::Close, ""), ctx);
                }
                self.send_expiry(ctx);
                if !self.connection.closing {
                    self.work(ctx);
                }
                if self.state == State::Attached && now >= self.connection.last_sent + self.ping_interval() {
                    self.put_frame(xid::PING.into(), &Request::Ping.op().to_be_bytes(), ctx);
                    self.connection.pings += 1;
                    self.connection.last_sent = now;
                }
            }
        }
    }

    fn work(&mut self, ctx: &mut ClientCtx<'_, '_>) {
        while self.connection.pending.len() < self.behaviour.pipeline
            && self.connection.silent_until == 0
            && !self.connection.closing
            && !self.connection.is_starting()
            && self.state == State::Attached
        {
            if let Some((at, op)) = self.next_of_scenario(ctx.now) {
                // Consume a random number here too, so that later choices are the same whether operations are generated
                // or listed.
                self.stream.any();
                self.start(&op, at, ctx);
                continue;
            }
            if ctx.now < self.agenda.next_op || *ctx.ops_left == 0 {
                break;
            }
            // A burst counts as one operation.
            *ctx.ops_left -= u64::from(!self.chooser.is_in_burst());
            let (refilled, tick) = ctx.refilled;
            let due =
                if self.agenda.next_op > refilled { At::Us { us: self.agenda.next_op } } else { At::Tick { tick } };
            self.agenda.next_op = ctx.now + self.stream.exponential(self.behaviour.gap).max(1);
            let op = self.chooser.next(match self.connection.dialect {
                Dialect::Keeper { writes: true } => Announced::ReadsAndWrites,
                Dialect::Keeper { writes: false } => Announced::Reads,
                _ => Announced::Nothing,
            });
            if self.chooser.is_in_burst() {
                self.agenda.next_op = ctx.now;
            }
            self.start(&op, due, ctx);
        }
    }

    /// Records and sends an operation that was due at the given time.
    fn start(&mut self, op: &Op, due: At, ctx: &mut ClientCtx<'_, '_>) {
        let (time, position) = (self.time_of(&due), self.connection.pending.len());
        self.record(op, due, ctx);
        self.send_op(op, ctx);
        if let Some(sent) = self.connection.pending.get_mut(position) {
            sent.due = time.min(ctx.now);
        }
    }

    const fn time_of(&self, at: &At) -> Micros {
        match at {
            At::Tick { tick } => tick.unsigned_abs() * self.behaviour.tick,
            At::Us { us } => *us,
            At::Effect { .. } | At::After { .. } | At::Request { .. } => NEVER,
        }
    }

    /// Returns each scenario operation that has not been sent, with the time at which it is due.
    fn unsent(&self) -> impl Iterator<Item = (Micros, &Op)> {
        let given = self.agenda.given.iter().map(|(at, op)| (self.time_of(at), op));
        given.chain(self.agenda.listed.iter().map(|(due, op)| (*due, op))).filter(|_| !self.is_gone())
    }

    /// Takes the next scenario operation that is due, together with its due time.
    fn next_of_scenario(&mut self, now: Micros) -> Option<(At, Op)> {
        self.agenda.next_server.take_if(|node| *node == self.connection.node);
        if self.agenda.next_server.is_some() {
            return Some((At::Us { us: now }, Op::new(Kind::Move, "")));
        }
        if let Some(given) = self.agenda.given.pop_front() {
            return Some(given);
        }
        self.agenda.listed.front().filter(|(at, _)| *at <= now)?;
        self.agenda.listed.pop_front().map(|(us, op)| (At::Us { us }, op))
    }

    /// Records an operation, so that the run can be replayed without the generator.
    fn record(&mut self, op: &Op, due: At, ctx: &mut ClientCtx<'_, '_>) {
        if let Some(ops) = &mut ctx.ops {
            self.recorded.extend(op.listed.map(|i| (i, ops.len())));
            ops.push(op.explicit(self.number, due));
        }
    }

    fn send_op(&mut self, op: &Op, ctx: &mut ClientCtx<'_, '_>) {
        match op.kind {
            Kind::Move => {
                ctx.journal.ledger.iter_mut().for_each(|ledger| ledger.moves(self.number));
                if self.linger(ctx) {
                    self.session.conduct.may_have_moved = true;
                    return;
                }
                ctx.actions.is_silent =
                    self.behaviour.vanishes && self.behaviour.linger.permille(self.behaviour.lingering);
                let who = Origin::Client(self.number as u32);
                ctx.journal.note(who, format_args!("leaves s{}", self.connection.node + 1));
                return self.disconnect(ctx);
            }
            // Stay silent for about one session timeout, so that the session expires before the next request, at the
            // same time, or not at all.
            Kind::Nap => {
                self.connection.silent_until =
                    ctx.now + self.stream.between(self.session.timeout * 8 / 10, self.session.timeout * 14 / 10);
                return;
            }
            Kind::Renew => (self.connection.closing, self.connection.renewing) = (true, true),
            _ => {}
        }
        let closes = matches!(op.kind, Kind::Close | Kind::Renew);
        self.session.conduct.may_have_ended |= closes;
        let xid = if closes { self.take_closing_xid() } else { self.take_xid() };
        self.send(xid, |out| op.encode(out), ctx);
        if let Some(sent) = self.connection.pending.back_mut() {
            sent.listed = op.listed;
        }
        if op.kind == Kind::Renew && self.behaviour.quirks && self.stream.permille(500) {
            // This create follows closeSession, so it must have no effect.
            let xid = self.take_xid();
            let late = Op::new(Kind::Create(Create::EPHEMERAL), "/e/late");
            self.send(xid, |out| late.encode(out), ctx);
        }
    }

    fn send_request(&mut self, xid: i64, request: &Request<'_>, ctx: &mut ClientCtx<'_, '_>) {
        let encode = |out: &mut Vec<u8>| {
            out.extend_from_slice(&request.op().to_be_bytes());
            request.encode_body(out);
        };
        self.send(xid, encode, ctx);
    }

    /// Sends a request frame. `encode` writes the opcode and the body.
    fn send(&mut self, whole_xid: i64, encode: impl FnOnce(&mut Vec<u8>), ctx: &mut ClientCtx<'_, '_>) {
        let xid = short_xid(whole_xid);
        let mut frame = Vec::with_capacity(FRAME_CAPACITY);
        frame.extend_from_slice(&xid.to_be_bytes());
        encode(&mut frame);
        self.put_frame(whole_xid, &frame[4..], ctx);
        let sender = (self.connection.name, self.number, self.session.id);
        let seq = self.connection.dialect.observe_request(sender, &frame, &self.behaviour.servers, ctx.journal);
        let (at, pings_ahead) = (ctx.now, self.connection.pings);
        self.connection.pending.push_back(PendingRequest {
            frame,
            xid: whole_xid,
            at,
            due: at,
            pings_ahead,
            seq,
            listed: None,
        });
        self.connection.last_sent = ctx.now;
    }

    /// Queues a frame that consists of the xid, in the width that the client uses, and `rest`.
    fn put_frame(&self, xid: i64, rest: &[u8], ctx: &mut ClientCtx<'_, '_>) {
        let xid = &xid.to_be_bytes()[if self.behaviour.wide_xids { 0 } else { 4 }..];
        let length = (xid.len() + rest.len()) as i32;
        ctx.actions.send.reserve(4 + xid.len() + rest.len());
        [&length.to_be_bytes(), xid, rest].into_iter().for_each(|bytes| ctx.actions.send.extend_from_slice(bytes));
    }

    /// Handles a closed connection and schedules a reconnect.
    pub(crate) fn closed(&mut self, ctx: &mut ClientCtx<'_, '_>) {
        self.lost(ctx);
        if self.state != State::Gone {
            self.state = State::Down(ctx.now + self.reconnect_delay());
        }
    }

    fn disconnect(&mut self, ctx: &mut ClientCtx<'_, '_>) {
        ctx.actions.close = true;
        self.closed(ctx);
    }

    /// Clears the connection state. Outstanding requests get no response.
    fn lost(&mut self, ctx: &mut ClientCtx<'_, '_>) {
        if self.state == State::Attached {
            self.session.detached_at = ctx.now;
            ctx.journal.observe(Obs::Detached { conn: self.connection.name, client: self.number });
        }
        self.session.conduct.may_have_moved |= self.state == State::Handshake && self.session.id != SessionId::NONE;
        if self.connection.read_only.take().is_some()
            && !(self.behaviour.quirks && self.behaviour.rng.permille(RESUME_READ_ONLY_PERMILLE))
        {
            // The session is known only to a read-only server, so start a new one on the next server.
            self.session.id = SessionId::NONE;
            self.session.password = [0; 16];
        }
        if let Some(experience) = &mut self.experience {
            self.connection.pending.iter().for_each(|request| experience.waited(ctx.now - request.due));
        }
        let unanswered = self.connection.pending.drain(..).filter_map(|request| request.listed);
        self.answers.extend(unanswered.map(|i| (i, Answer::connection_loss())));
        self.connection.closing = false;
        self.connection.skips_authentication = false;
        self.connection.login = SaslState::default();
        self.connection.dialect = Dialect::Undecided;
        self.connection.silent_until = 0;
        self.connection.renewing = false;
        self.connection.pings = 0;
        self.conn = None;
    }

    /// Handles bytes received on the current connection.
    pub(crate) fn bytes(&mut self, bytes: &[u8], ctx: &mut ClientCtx<'_, '_>) {
        self.connection.last_received = ctx.now;
        self.connection.inbuf.extend_from_slice(bytes);
        let mut start = 0;
        let inbuf = std::mem::take(&mut self.connection.inbuf);
        while self.conn.is_some() && !ctx.actions.close {
            let Some(head) = inbuf.get(start..start + 4) else { break };
            let length = u32::from_be_bytes(head.try_into().expect("the length prefix has four bytes")) as usize;
            let Some(frame) = inbuf.get(start + 4..start + 4 + length) else { break };
            start += 4 + length;
            if self.state == State::Handshake {
                self.on_connect_response(frame, ctx);
            } else {
                self.frame(frame, ctx);
            }
        }
        self.connection.inbuf = inbuf;
        self.connection.inbuf.drain(..start);
        if self.state == State::Attached && !ctx.actions.close {
            self.work(ctx);
        }
    }

    /// Discards all state of the ended session.
    fn reset_session(&mut self) {
        self.session.id = SessionId::NONE;
        self.session.password = [0; 16];
        self.session.seen = Zxid::ZERO;
        self.session.watches = Default::default();
        self.agenda.expiring = false;
    }
}
