//! The rules of sessions, their timers, and the changes of role.
//!
//! A server handles an input in a fixed order: the input itself, then the timers that are due, then the requests of its
//! clients, then the packets of other servers. The shadows in the submodules follow that order.

mod clients;
mod leader;
mod learner;
mod local;
mod reaper;
mod roles;
mod timer;
mod tree;

use std::collections::BTreeMap;

use quorate_core::Peer;
use quorate_core::error::CloseReason;
use quorate_core::event::{Action, Event, Input, LinkEvent, Port, Role};
use quorate_core::failover::Fallback;
use quorate_core::ids::{LinkId, Millis, Now, SessionId, Sid};
use quorate_core::jute::Reader;
use quorate_core::wire::packet::{LearnerInfo, kind};

use super::{Packet, Rulebook, Step, rules};
use crate::world::World;
use clients::{Answer, Clients};
use leader::Leader;
use learner::Learner;
use local::LocalSessions;
use roles::Roles;
use timer::Pause;
use tree::{Commits, Tree};

rules! { P5 Sessions;
    SessionId "session-id"
        "a new session id has the server's byte, and exceeds the server's earlier ids and its clock at recovery",
    SessionCreation "session-creation"
        "a leader creates a session exactly if its id is neither in use nor recently ended",
    SessionOwner "session-owner" "a write fails with SessionMoved exactly if another server owns its session",
    SessionAlive "session-alive"
        "a live session may write, and one that is closing, has ended or cannot be local may not",
    MovedAway "moved-away" "a leader does not answer its own client once the session is resumed on another server",
    RequestProposed "request-proposed"
        "a leader proposes one transaction for each forwarded write, at once and in order",
    MoveRecord "move-record"
        "a leader that logs moves proposes a move record for each resumed session that is live or may be local",
    Resumed "resumed"
        "a leader lets a session resume only if it was alive when asked, and its close is not proposed yet",
    NotResumed "not-resumed" "a leader reports a session as expired only if it is unknown or its close is committed",
    TrackedSessions "tracked-sessions" "a leader has a timer exactly for each session that is created and not closing",
    SessionTimer "session-timer"
        "a session expires in the tick after its timeout, counted without pauses from its last activity or a new leader",
    ExpiryDue "expiry-due"
        "a leader expires a session only when its timer is due, and not while it resumes or during a leader transfer",
    ExpiryPrompt "expiry-prompt"
        "a server with sessions checks their timers every half tick, and expires each one that is due",
    OwnClose "own-close"
        "a leader closes a session of its own accord exactly if it has expired or owns ephemerals without existing",
    LocalTimer "local-timer"
        "a local session expires in the tick after its timeout, counted from its last activity or a pause",
    LocalLifetime "local-lifetime"
        "a local session lasts until it expires, its client closes or upgrades it, or the server closes all connections",
    ActivityReported "activity-reported"
        "a learner's echo of a PING reports every global session that was active since the last one",
    ActivityReal "activity-real"
        "a learner reports only sessions that were connected since its last echo, with their timeouts",
    RevalidationSent "revalidation-sent"
        "a learner asks its leader about a resumed session at once, with the negotiated timeout",
    RefusalIsFinal "refusal-is-final"
        "a learner that refuses a session for lack of contact does not ask its leader about it",
    RevalidationObeyed "revalidation-obeyed"
        "a learner answers a resumed session when its leader's last response arrives, and as that says",
    Reaping "reaping"
        "a leader deletes a batch of the due container and TTL znodes at each check, once the last batch is applied",
    ReaperTimer "reaper-timer" "a leader asks for a timer no later than its next check for container and TTL znodes",
    TimersRun "timers-run" "a tick runs every timer that is due",
    ElectionDelay "election-delay"
        "a server backs off before an election after repeated failed syncs or a conflict",
    ElectionPrompt "election-prompt"
        "a server without a role starts an election once its backoff is over and its disk is idle",
    RoleAllowed "role-allowed" "a server that stops takes no role",
    RoleEnd "role-end" "a server closes all its quorum connections when its role ends",
    QuorumPort "quorum-port"
        "a leader listens on the quorum port, and a server that neither leads nor follows does not",
    SyncSource "sync-source"
        "a learner syncs from its leader, except that an observer first tries each observer master in turn",
    Transferee "transferee" "a server leaves its role for a named transferee at once, and joins it without an election",
    ReadOnly "read-only-mode"
        "a server enters read-only mode when an election has lasted a tick and 2 s, unless its tree is in doubt",
    ShutdownGoesOn "shutdown-goes-on"
        "after its drain, a server that shuts down waits only for one leader transfer and for its disk",
    ShutdownComplete "shutdown-complete"
        "a server exits cleanly only on request, and with no fsync of its log in flight",
    DigestCompared "digest-compared" "a server that serves compares its tree with the digest in each new record",
    DigestMismatch "digest-mismatch" "a member stops serving at its first digest mismatch",
    OwnSync "own-sync"
        "a server's own sync completes only when it has applied and logged all that was committed at its start",
}

/// What the rules of this area remember.
#[derive(Debug)]
pub(super) struct Monitor {
    servers: Vec<Server>,
    commits: Commits,
}

/// How far the monitor has followed a server's current input.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Progress {
    #[default]
    Done,
    /// The server may still be in its state from before the input.
    Announced,
    Handled,
}

/// What the rules know about a server's current input.
#[derive(Clone, Copy, Debug, Default)]
struct InputFacts {
    now: Millis,
    wall_ms: Millis,
    /// Whether the server must run its timers. After a completed socket or disk write, it may skip them.
    runs_timers: bool,
    is_tick: bool,
    /// The role in which the server served before the input.
    served_as: Option<Role>,
}

/// The arguments that every rule needs.
struct Context<'a, 'w> {
    world: &'a World<'w>,
    n: usize,
    peer: &'a Peer,
    input: InputFacts,
    rulebook: &'a mut Rulebook,
}

impl Context<'_, '_> {
    fn tick_ms(&self) -> Millis {
        self.peer.config().timing.tick_ms
    }

    const fn clock(&self) -> Now {
        Now { mono_ms: self.input.now, wall_ms: self.input.wall_ms }
    }
}

/// A learner that has introduced itself to this server.
#[derive(Clone, Copy, Debug)]
struct Sender {
    sid: Sid,
    /// Whether it runs Quorate, and so names the observer that a request comes from.
    is_quorate: bool,
}

/// The shadow of one process.
#[derive(Debug, Default)]
struct Server {
    progress: Progress,
    input: InputFacts,
    /// When the server last had an input.
    input_at: Option<Millis>,
    /// When the server last had to run its timers.
    timers_at: Millis,
    /// Whether the current turn has had a tick.
    has_ticked: bool,
    /// A deadline that was still overdue after the latest ticks, and their number.
    overdue: (Millis, u32),
    senders: BTreeMap<LinkId, Sender>,
    clients: Clients,
    leader: Option<Box<Leader>>,
    learner: Learner,
    local: LocalSessions,
    roles: Roles,
    tree: Tree,
}

/// The number of ticks in a row after which the same deadline must not be overdue. A step can set a timer that is due
/// at once, after it has run its timers.
const OVERDUE_TICKS: u32 = 3;

impl Monitor {
    pub(super) fn new(servers: usize) -> Self {
        Self { servers: (0..servers).map(|_| Server::default()).collect(), commits: Commits::default() }
    }

    pub(super) fn observe(&mut self, world: &World<'_>, n: usize, step: &Step<'_>, rulebook: &mut Rulebook) {
        let server = &mut self.servers[n];
        let peer = world.nodes[n].server().filter(|_| !matches!(step, Step::Started | Step::Stopped));
        let Some(peer) = peer else { return *server = Server::default() };
        let cx = &mut Context { world, n, peer, input: server.input, rulebook };
        match *step {
            Step::Input(input) => {
                server.end_input(cx);
                server.begin_input(cx, input);
                server.tree.begin_input(input, &self.commits, cx);
            }
            Step::Received(link, packet) => server.received(cx, link, packet),
            Step::Action(action, bytes) => {
                server.handled(cx);
                server.act(cx, action, bytes);
                if let Action::Event(event) = action {
                    server.tree.event(event, &mut self.commits, cx);
                }
            }
            Step::Sent(link, packet) => server.sent(cx, link, packet),
            Step::TurnEnded => {
                server.end_input(cx);
                server.end_turn(cx);
            }
            Step::Started | Step::Stopped => {}
        }
    }
}

impl Server {
    fn begin_input(&mut self, cx: &mut Context<'_, '_>, input: &Input<'_>) {
        let Now { mono_ms: now, wall_ms } = cx.world.nodes[cx.n].clock.now(cx.world.now);
        self.input = InputFacts {
            now,
            wall_ms,
            runs_timers: !matches!(input, Input::Disk { .. } | Input::Link { event: LinkEvent::Drained(_), .. }),
            is_tick: matches!(input, Input::Tick),
            served_as: cx.peer.serving().then(|| cx.peer.role()),
        };
        (cx.input, self.progress) = (self.input, Progress::Announced);
        self.has_ticked |= self.input.is_tick;
        let pause_ms = (now - self.input_at.unwrap_or(now), now - self.timers_at);
        let pause = Pause::after(pause_ms.0, pause_ms.1, cx.tick_ms());
        self.input_at = Some(now);
        if self.input.runs_timers {
            self.timers_at = now;
        }
        self.local.begin_input(pause, cx);
        if let Some(leader) = &mut self.leader {
            leader.begin_input(pause, pause_ms, cx);
        }
        match input {
            Input::Link { link, event: LinkEvent::Closed } => self.closed(cx, *link),
            Input::Link { link, event } => self.clients.input(*link, event, cx),
            Input::Admin(command) => self.roles.command(command, cx),
            _ => {}
        }
    }

    /// Runs once for each input, when the server is in the state after it and before its first action.
    fn handled(&mut self, cx: &mut Context<'_, '_>) {
        if self.progress != Progress::Announced {
            return;
        }
        self.progress = Progress::Handled;
        if !(cx.peer.serving() && matches!(cx.peer.role(), Role::Leading | Role::Standalone)) {
            self.leader = None;
        } else if self.leader.is_none() {
            self.leader = Some(Box::new(Leader::new(cx)));
        }
        if let Some(resumption) = self.clients.resumption(cx) {
            self.local.resumed(resumption, cx);
            match &mut self.leader {
                Some(leader) => leader.resumed(resumption, cx),
                None => self.learner.resumed(resumption, cx),
            }
        }
    }

    fn end_input(&mut self, cx: &mut Context<'_, '_>) {
        if self.progress == Progress::Done {
            return;
        }
        self.handled(cx);
        self.progress = Progress::Done;
        if let Some(leader) = &mut self.leader {
            leader.end_input(cx);
        }
        while let Some((session, timeout)) = self.clients.take_active() {
            self.local.touched(session, timeout, cx);
            match &mut self.leader {
                Some(leader) => leader.served(session, timeout, cx),
                None => self.learner.touched(session, cx),
            }
        }
        self.learner.end_input(&self.clients, cx);
        self.local.end_input(cx);
        self.roles.end_input(cx);
        self.tree.end_input(cx);
    }

    fn end_turn(&mut self, cx: &mut Context<'_, '_>) {
        self.roles.end_turn(cx);
        let has_ticked = std::mem::take(&mut self.has_ticked);
        if self.input_at != Some(self.timers_at) {
            return;
        }
        if let Some(leader) = &mut self.leader {
            leader.check_timers(has_ticked, &self.clients, cx);
        }
        if has_ticked {
            self.local.check_timers(&self.clients, cx);
            self.check_tick(cx);
        }
    }

    fn check_tick(&mut self, cx: &mut Context<'_, '_>) {
        // Work that is spread over several ticks keeps its deadline.
        let has_work = cx.peer.front().needs_turn() || cx.peer.watches().has_retired();
        let overdue = cx.peer.next_deadline().filter(|at| *at < cx.input.now && !has_work);
        self.overdue = overdue.map_or((0, 0), |at| (at, if at == self.overdue.0 { self.overdue.1 + 1 } else { 1 }));
        let (at, ticks) = self.overdue;
        cx.rulebook.require(Rule::TimersRun, ticks < OVERDUE_TICKS, || {
            format!("the server's deadline of {at} ms is still due after {ticks} ticks")
        });
    }

    fn received(&mut self, cx: &mut Context<'_, '_>, link: LinkId, packet: Packet<'_>) {
        if !link.is_accepted() {
            self.roles.received(packet, cx);
            return self.learner.received(packet);
        }
        if matches!(packet.kind, kind::FOLLOWERINFO | kind::OBSERVERINFO) {
            // Quorate's marker follows the 20 bytes that ZooKeeper sends.
            let is_quorate = int_at(packet.data, 20).is_some_and(|marker| marker != 0);
            self.senders.extend(LearnerInfo::decode(packet.data).map(|i| (link, Sender { sid: i.sid, is_quorate })));
        } else if packet.kind != kind::ACK {
            match (&mut self.leader, self.senders.get(&link)) {
                (Some(leader), Some(sender)) => leader.received(link, *sender, packet),
                _ => self.learner.received_from_observer(packet),
            }
        }
    }

    fn sent(&mut self, cx: &mut Context<'_, '_>, link: LinkId, packet: Packet<'_>) {
        self.roles.sent(link, packet);
        match &mut self.leader {
            Some(leader) => leader.sent(link, packet, cx),
            None if !link.is_accepted() => self.learner.sent(packet, &self.clients, cx),
            None => {}
        }
    }

    fn act(&mut self, cx: &mut Context<'_, '_>, action: &Action, bytes: &[u8]) {
        self.roles.act(action, cx);
        if let Action::Close { link, why: CloseReason::Failover(Fallback::NoContact) } = action {
            self.learner.closed_without_contact(*link);
        }
        match action {
            Action::Send { link, .. } => match self.clients.sent(*link, bytes, cx) {
                Some(Answer::Created { session, timeout }) => self.local.created(session, timeout, cx),
                Some(Answer::Resumed { session, is_valid }) => match &mut self.leader {
                    Some(leader) => leader.answered(*link, session, is_valid, cx),
                    None => self.learner.answered(session, is_valid, cx),
                },
                None => {}
            },
            Action::Connect { port: Port::Quorum, .. } => self.learner.dialed(),
            Action::Close { link, .. } | Action::FourLetter { link, .. } => self.closed(cx, *link),
            Action::Event(event @ (Event::Recovered { .. } | Event::ConnectionsKept { .. })) => {
                self.clients.event(event, cx);
            }
            Action::Event(event) => {
                if let Some(leader) = &mut self.leader {
                    leader.event(event, &self.clients, cx);
                }
            }
            _ => {}
        }
    }

    fn closed(&mut self, cx: &Context<'_, '_>, link: LinkId) {
        self.senders.remove(&link);
        self.roles.closed(link);
        let connected = self.clients.closed(link);
        if let Some(leader) = &mut self.leader {
            leader.closed(link, connected, cx);
        }
        if let Some((session, timeout)) = connected {
            self.local.was_connected(session, timeout, cx);
            self.learner.was_connected(session, timeout, cx);
        }
    }
}

fn int_at(bytes: &[u8], at: usize) -> Option<i32> {
    Reader::new(bytes.get(at..)?).i32().ok()
}

fn long_at(bytes: &[u8], at: usize) -> Option<i64> {
    Reader::new(bytes.get(at..)?).i64().ok()
}

/// Returns the sessions and timeouts in the data of a PING or of a learner's REVALIDATE.
fn sessions_in(data: &[u8]) -> impl Iterator<Item = (SessionId, i32)> {
    data.as_chunks::<12>().0.iter().filter_map(|entry| long_at(entry, 0).map(SessionId).zip(int_at(entry, 8)))
}

/// Returns the session and the verdict in the data of a leader's REVALIDATE.
fn verdict_in(data: &[u8]) -> Option<(SessionId, bool)> {
    long_at(data, 0).map(SessionId).zip(data.get(8).map(|byte| *byte != 0))
}
