//! The rules of client connections: handshakes, holds, authentication and admission.
//!
//! Each connection is followed through the bytes that its server reads and writes. Where those leave a time or a count
//! open, the monitor keeps a bound on each side, so that a step is blamed only if it is certainly early or late.

mod admission;
mod auth;
mod closes;
mod conn;
mod handshake;
mod hold;
mod replies;
mod sync_memory;

use std::collections::BTreeMap;

use quorate_core::Peer;
use quorate_core::config::PeerConfig;
use quorate_core::event::{Action, AdminCommand, Event, Input, LinkEvent, Port};
use quorate_core::ids::{LinkId, Millis, SessionId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::packet::kind;
use quorate_core::wire::records::op;
use quorate_core::wire::txn::TxnHeader;

use super::{Packet, Rulebook, Step, rules};
use crate::check::trigger::Exceptions;
use crate::spec::RunSpec;
use crate::world::World;
use conn::Conn;

rules! { P6 Connections;
    ConnectionLimit "connection-limit" "a connection is refused exactly if maxCnxns or maxClientCnxns is reached",
    HandshakeVerdict "handshake-verdict"
        "a handshake is refused exactly without service, in a drain, for a newer zxid, or by read-only mode",
    HandshakeResponse "handshake-response"
        "a handshake's response has the session, its password, the negotiated timeout and the server's mode",
    ResumeIsConfirmed "resume-is-confirmed" "a learner answers a resumed session as its leader has decided",
    ConnectionThrottle "connection-throttle" "the connection throttle refuses a handshake that finds too few tokens",
    OneConnection "one-connection" "a session's new connection to a server replaces its old one, and nothing else does",
    CloseHasCause "close-has-cause" "a server closes a connection only for a cause that the run shows",
    TimeoutIsDue "timeout-is-due" "a connection times out only after its client has been silent for its timeout",
    IdleIsClosed "idle-is-closed" "a connection is closed when its client has been silent for its timeout",
    ReplyInOrder "reply-in-order" "a reply answers the oldest unanswered request",
    FinalReply "final-reply"
        "a connection is closed with the reply to closeSession, an unknown opcode or failed authentication",
    HeadIsHandled "head-is-handled" "the oldest request that a server has read is answered, or waits for the ensemble",
    ForwardOnce "forward-once" "a learner forwards writes in order and once per link, and an observer once per epoch",
    ActivityIsReported "activity-is-reported"
        "a learner reports the sessions whose requests have run, or whose clients were heard, in its next echo",
    EnforcedAuth "enforced-auth" "with enforced authentication, exactly the clients that have authenticated are served",
    AuthVerdict "auth-verdict" "an auth request succeeds if its scheme is enabled and the connection has room for it",
    SaslStep "sasl-step" "a SASL step has the client's tokens, and one new nonce for the connection's only exchange",
    SaslBarrier "sasl-barrier" "the requests behind a SASL step wait for its result, even if that is delayed",
    SaslReply "sasl-reply" "a SASL reply has the result of its step, and repeated failures are delayed",
    WaitHasCause "wait-has-cause" "a server stops reading from a connection only while something is in its way",
    ThrottledOp "throttled-op" "a request fails with ThrottledOp only after throttled_op_wait_time in the throttler",
    InFlightLimit "in-flight-limit" "the requests and bytes that a learner has in flight stay within their limits",
    InputLimit "input-limit" "a server reads beyond a waiting request only in a hold or behind unread output, and up to 16 MiB",
    OutputLimit "output-limit" "a server handles no request of a client whose unsent output exceeds the limit",
    OutputTotal "output-total" "a server counts all unsent output, which stays within twice its limit plus one reply",
    SyncMemory "sync-memory" "a learner logs the transactions of a sync whenever they fill a batch",
    HoldBegins "hold-begins"
        "a connection is held only if its leader logs moves, and its handshake and move record are complete",
    HoldIsSilent "hold-is-silent"
        "a held connection gets only the replies to its pings, under fast detection",
    KeepIsSafe "keep-is-safe"
        "a connection is kept only with the same, complete tree, under a leader whose history has every move since",
    FallbackHasCause "fallback-has-cause" "a connection that is not kept meets the condition that the server names",
    MovedIsClosed "moved-is-closed" "after a later move record, a connection is not held and gets no request through",
    PreviousEpoch "previous-epoch" "a leader that logs moves announces the current epoch that it was elected with",
    DrainInOrder "drain-in-order"
        "a drained connection is closed when the requests that were read are answered, and takes no others",
}

/// The cxid of a move record.
const MOVE_CXID: i32 = -2;

/// What the rules of this area remember.
#[derive(Debug)]
pub(super) struct Monitor {
    servers: Vec<Server>,
    ensemble: Ensemble,
}

/// What has happened to sessions on any server.
#[derive(Debug, Default)]
struct Ensemble {
    sessions: BTreeMap<SessionId, Session>,
    /// The session of each move record.
    moves: BTreeMap<Zxid, SessionId>,
    /// The highest zxid that may be committed: a leader has decided it, or inherited it.
    committed: Zxid,
}

#[derive(Clone, Copy, Debug, Default)]
struct Session {
    /// The number of handshakes that have tried to resume it, and of those that have succeeded.
    resumes: u32,
    resumed: u32,
    /// Whether a leader has proposed its close.
    is_closing: bool,
}

/// What the monitor knows about one process. Times are in ms of the server's own clock.
#[derive(Debug, Default)]
struct Server {
    conns: Vec<Conn>,
    /// Whether the actions of an input are being observed.
    has_input: bool,
    /// Whether an input of this turn has run the timers.
    has_run_timers: bool,
    /// Whether the server has echoed a PING in this turn.
    has_echoed: bool,
    service: hold::Service,
    throttle: handshake::Throttle,
    logins: auth::Logins,
    in_flight: admission::InFlight,
    sync: sync_memory::SyncMemory,
}

/// The surroundings of one step.
struct Ctx<'a> {
    peer: &'a Peer,
    cfg: &'a PeerConfig,
    now: Millis,
    ensemble: &'a mut Ensemble,
    exceptions: &'a Exceptions,
    rulebook: &'a mut Rulebook,
}

impl Ctx<'_> {
    fn session(&self, conn: &Conn) -> Session {
        self.ensemble.sessions.get(&conn.session).copied().unwrap_or_default()
    }

    /// Returns whether the server may have had fast detection, under which it answers the pings of held connections.
    const fn may_answer_held_pings(&self) -> bool {
        self.peer.config().timing.leader_timeout_ms > 0
    }

    /// Returns whether the leader may have handled another handshake of the session after this connection's.
    fn may_have_moved(&self, conn: &Conn) -> bool {
        self.session(conn).resumes > conn.earlier_resumes + u32::from(conn.is_resumed)
    }

    /// Checks a rule about a connection. `happened` completes a sentence about it.
    fn require(&mut self, rule: Rule, conn: &Conn, holds: bool, happened: impl FnOnce() -> String) {
        self.rulebook.require(rule, holds, || format!("the connection of session {} {}", conn.session, happened()));
    }
}

impl Monitor {
    pub(super) fn new(spec: &RunSpec) -> Self {
        Self { servers: (0..spec.servers()).map(|_| Server::default()).collect(), ensemble: Ensemble::default() }
    }

    pub(super) fn observe(
        &mut self,
        world: &World<'_>,
        n: usize,
        step: &Step<'_>,
        exceptions: &Exceptions,
        rulebook: &mut Rulebook,
    ) {
        let is_ignored = match step {
            Step::Received(_, packet) | Step::Sent(_, packet) => matches!(packet.kind, kind::ACK | kind::COMMIT),
            Step::Action(action, _) => matches!(action, Action::Disk { .. }),
            _ => false,
        };
        if is_ignored {
            return;
        }
        let (node, server) = (&world.nodes[n], &mut self.servers[n]);
        let Some(peer) = node.server() else { return };
        let now = node.clock.now(world.now).mono_ms;
        let ctx = &mut Ctx { peer, cfg: peer.config(), now, ensemble: &mut self.ensemble, exceptions, rulebook };
        match *step {
            Step::Started => {
                let (throttle, in_flight) = (handshake::Throttle::new(ctx), admission::InFlight::new(ctx.cfg));
                *server = Server { throttle, in_flight, ..Server::default() };
            }
            Step::Stopped => {}
            Step::Input(input) => {
                server.end_input(ctx);
                server.has_input = true;
                if let Input::Link { link, event } = input {
                    server.on_link(*link, node.port_of(*link), event, ctx);
                } else {
                    server.on_input(input, ctx);
                }
            }
            Step::Received(link, packet) => server.on_received(link, packet, ctx),
            Step::Action(action, bytes) => server.on_action(action, bytes, ctx),
            Step::Sent(link, packet) => server.on_sent(link, packet, ctx),
            Step::TurnEnded => {
                server.end_input(ctx);
                server.end_turn(ctx);
            }
        }
    }
}

impl Server {
    fn conn(&mut self, link: LinkId) -> Option<&mut Conn> {
        self.conns.iter_mut().find(|conn| conn.link == link)
    }

    fn conn_of(&mut self, session: SessionId) -> Option<&mut Conn> {
        self.conns.iter_mut().rev().find(|conn| conn.session == session && conn.has_session())
    }

    fn remove(&mut self, link: LinkId) -> Option<Conn> {
        self.conns.iter().position(|conn| conn.link == link).map(|at| self.conns.remove(at))
    }

    fn on_input(&mut self, input: &Input<'_>, ctx: &mut Ctx<'_>) {
        match input {
            Input::Tick => self.has_run_timers = true,
            Input::Admin(AdminCommand::Shutdown) => self.on_shutdown(ctx),
            Input::Admin(AdminCommand::Shed(percent)) => self.on_shed(*percent, ctx),
            Input::Admin(AdminCommand::Resolve(_)) => self.service.may_replace_tree = true,
            Input::Login { link, answer } => self.on_login_result(*link, answer, ctx),
            _ => {}
        }
    }

    fn on_link(&mut self, link: LinkId, port: Option<Port>, event: &LinkEvent<'_>, ctx: &mut Ctx<'_>) {
        self.has_run_timers |= matches!(event, LinkEvent::Bytes(_));
        match (port, event) {
            (Some(Port::Client), LinkEvent::Opened { remote, .. }) => {
                self.conns.push(Conn::new(link, remote.ip(), ctx))
            }
            (Some(Port::Client), LinkEvent::Bytes(bytes)) => {
                self.on_client_bytes(link, bytes, ctx);
            }
            (Some(Port::Client), LinkEvent::Drained(bytes)) => {
                self.conn(link).into_iter().for_each(|c| c.drain(*bytes))
            }
            (Some(Port::Client), LinkEvent::Proved { scheme, .. }) => {
                self.conn(link).into_iter().for_each(|conn| conn.identity.prove(scheme));
            }
            (Some(Port::Client), LinkEvent::Closed) => _ = self.remove(link),
            (Some(Port::Quorum), LinkEvent::Closed) => self.sync.end(link),
            _ => {}
        }
    }

    fn on_received(&mut self, link: LinkId, packet: Packet<'_>, ctx: &mut Ctx<'_>) {
        if link.is_accepted() {
            return;
        }
        match packet.kind {
            kind::LEADERINFO => self.on_leader_info(packet, ctx),
            kind::SNAP => self.service.may_replace_tree = true,
            kind::REVALIDATE => self.on_revalidated(packet),
            _ => {}
        }
        self.sync.on_packet(link, packet, &self.service, ctx);
    }

    fn on_sent(&mut self, link: LinkId, packet: Packet<'_>, ctx: &mut Ctx<'_>) {
        match (link.is_accepted(), packet.kind) {
            (true, kind::LEADERINFO) => self.service.check_leader_info(packet, ctx),
            (false, kind::REQUEST) if packet.zxid == Zxid::NONE => self.on_forward(packet, ctx),
            // Before UPTODATE, a learner's PINGs are heartbeats.
            (false, kind::PING) if packet.zxid != Zxid::NONE => self.on_echo(packet, ctx),
            _ => {}
        }
    }

    fn on_action(&mut self, action: &Action, bytes: &[u8], ctx: &mut Ctx<'_>) {
        match action {
            Action::Send { link, .. } if link.is_accepted() => self.on_frames(*link, bytes, ctx),
            Action::Close { link, why } => self.on_close(*link, why, ctx),
            Action::FourLetter { link, .. } => _ = self.remove(*link),
            Action::Pause(link) | Action::Resume(link) => {
                self.conn(*link).into_iter().for_each(|conn| conn.is_paused = matches!(action, Action::Pause(_)));
            }
            Action::Login(step) => self.on_login_step(step, ctx),
            Action::Event(event) => self.on_event(event, ctx),
            _ => {}
        }
    }

    fn on_event(&mut self, event: &Event, ctx: &mut Ctx<'_>) {
        match event {
            Event::Proposed { zxid, record, .. } => self.on_proposed(*zxid, record, ctx),
            Event::Decided(zxid) | Event::Established { last_logged: zxid, .. } => {
                ctx.ensemble.committed = ctx.ensemble.committed.max(*zxid);
            }
            Event::Applied { zxid, .. } if !self.conns.is_empty() => {
                let conn = ctx.ensemble.moves.get(zxid).and_then(|session| self.conn_of(*session));
                conn.into_iter().for_each(|conn| conn.apply_move(*zxid));
            }
            Event::FsyncTook(ms) => self.in_flight.note_fsync(*ms),
            _ => {}
        }
        self.sync.on_event(event);
        self.on_service_event(event, ctx);
    }

    fn on_proposed(&mut self, zxid: Zxid, record: &[u8], ctx: &mut Ctx<'_>) {
        let Ok(header) = TxnHeader::decode(&mut Reader::new(record)) else { return };
        if (header.kind, header.cxid) == (op::ERROR, MOVE_CXID) {
            ctx.ensemble.moves.insert(zxid, header.session);
            let own = self.conn_of(header.session).filter(|conn| conn.is_new);
            own.into_iter().for_each(|conn| conn.note_own_move(zxid));
        } else {
            // A zxid can be used again after disks were lost.
            ctx.ensemble.moves.remove(&zxid);
        }
        if header.kind == op::CLOSE_SESSION {
            ctx.ensemble.sessions.entry(header.session).or_default().is_closing = true;
        }
    }

    /// Checks what the server must have done by the end of its last input.
    fn end_input(&mut self, ctx: &mut Ctx<'_>) {
        self.note_password_change(ctx);
        if !std::mem::take(&mut self.has_input) {
            return;
        }
        self.end_handshakes(ctx);
        self.end_service_input(ctx);
        for conn in &mut self.conns {
            conn.end_input(ctx);
        }
    }

    fn end_turn(&mut self, ctx: &mut Ctx<'_>) {
        if !self.conns.is_empty() {
            self.check_admission(ctx);
            self.check_idle(ctx);
        }
        self.sync.check(ctx);
        (self.has_run_timers, self.has_echoed) = (false, false);
    }
}
