//! Checks how a server shares its time among clients, using facts that only the simulator has: where its turns begin
//! and end, and when it reads a request.
//!
//! Computing takes no virtual time, so L9 counts work instead. No connection gets more than its budget in one turn, and
//! a bystander's read is answered in the turn in which it arrives, whatever memory others hold. L10 covers rate limits.
//! The checks run only if the spec sets a budget, a rate limit or little memory.

use std::collections::{BTreeMap, VecDeque};

use quorate_core::error::LimitKind;
use quorate_core::error::{CloseReason, ErrorCode};
use quorate_core::event::{Event, Input, Port};
use quorate_core::ids::{LinkId, SessionId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::knob::Knob;
use quorate_core::peer::Peer;
use quorate_core::wire::records::op;
use quorate_core::wire::txn::{decode_record, is_move_record};

use super::{Findings, Judge};
use crate::base::keeper::Call;
use crate::base::time::Micros;
use crate::spec::{Limits, RunSpec};
use crate::world::World;
use crate::world::client::SentRequest;
use crate::world::hook::Moment;
use crate::world::network::ConnId;

/// The least work that a request costs.
const REQUEST_WORK: usize = 256;
/// The number of reads that may wait behind a write or a sync. They were charged to an earlier turn.
const QUEUED_READS: usize = 16;
/// The number of a connection's latest requests over which its rate is measured.
const RATE_WINDOW: usize = 256;

/// A rate limit that delays requests, read from its text independently of the server.
#[derive(Debug)]
struct RateLimit {
    per_second: u32,
    unit: String,
    scope: String,
}

impl RateLimit {
    /// Returns `None` for a limit that only counts, whose text does not begin with its rate.
    fn delaying(text: &str) -> Option<Self> {
        let mut words = text.split_whitespace();
        let (per_second, unit) = (words.next()?.parse().ok()?, words.next()?.to_owned());
        Some(Self { per_second, unit, scope: words.collect::<Vec<_>>().join(" ") })
    }
}

/// What a server has done since it last ended a turn.
#[derive(Debug, Default)]
struct Turn {
    /// Each timer gives one connection another budget.
    timers: usize,
    /// For each client, the number of reads answered since the last reply of another kind.
    reads: BTreeMap<usize, usize>,
    /// The clients whose only request has arrived and must be answered in this turn.
    bystanders: Vec<usize>,
}

/// The state of the fairness checks.
#[derive(Debug)]
pub(super) struct Fairness {
    /// The rate limits that delay requests.
    limits: Vec<RateLimit>,
    /// Whether no other limit makes a server hold requests.
    is_only_cause: bool,
    /// Whether no limit on the requests in flight does.
    admits_freely: bool,
    turns: Vec<Turn>,
    /// For each client and rate limit: its connection, and when it sent the requests that were answered there.
    answered: BTreeMap<(usize, usize), (ConnId, VecDeque<Micros>)>,
    /// The newest move record of each session.
    moves: BTreeMap<SessionId, Zxid>,
}

/// Returns whether a request is a write, if it is one operation on one znode.
fn is_single_write(request: &SentRequest<'_>) -> Option<bool> {
    match request.op {
        op::GET_DATA | op::EXISTS | op::GET_CHILDREN | op::GET_CHILDREN2 => Some(false),
        op::CREATE | op::CREATE2 | op::SET_DATA | op::DELETE => Some(true),
        op::MULTI => None,
        other => Call::decode(other, request.body, false).map(|call| call.is_write()),
    }
}

/// Returns whether a rate limit counts a request, or `None` if the simulator cannot tell.
fn counts(limit: &RateLimit, request: &SentRequest<'_>) -> Option<bool> {
    match (limit.unit.as_str(), is_single_write(request)?, limit.scope.as_str()) {
        ("reads/s", true, _) | ("writes/s", false, _) => Some(false),
        (.., "per address") => Some(true),
        (.., scope) => {
            let root = scope.strip_prefix("for subtree ")?;
            let path = Reader::new(request.body).string().ok()?.filter(|path| path.starts_with('/'))?;
            let rest = path.strip_prefix(root.trim_end_matches('/'));
            Some(rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/')))
        }
    }
}

/// Returns the client whose current connection is this link of server `n`.
fn client_on(world: &World<'_>, n: usize, link: LinkId) -> Option<(usize, ConnId)> {
    let node = &world.nodes[n];
    let (id, _) = node.find(link).filter(|_| node.port_of(link) == Some(Port::Client))?;
    let c = (world.net.peek(id)?.ends[0].host as usize).checked_sub(world.nodes.len())?;
    world.clients.get(c).filter(|client| client.conn == Some(id) && client.is_attached()).map(|_| (c, id))
}

impl Judge for Fairness {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        match *moment {
            Moment::Input(n, Input::Tick) => self.turns[n].timers += 1,
            Moment::ClientBytes(n, link, bytes) => self.expect_prompt_reply(world, n, link, bytes),
            Moment::Frames(n, link, bytes) => self.check_replies(world, n, link, bytes, findings),
            Moment::Close(n, link, why) => self.check_close(world, n, link, why, findings),
            Moment::Expiry(n, session) => Self::check_expiry(world, n, session, findings),
            Moment::Event(_, Event::Proposed { zxid, record, .. }) if world.spec.limits.failover_hold_ms > 0 => {
                self.note_proposal(*zxid, record);
            }
            Moment::TurnEnded(n) => self.check_end_of_turn(world, n, findings),
            Moment::Stopped(n) => self.turns[n] = Turn::default(),
            _ => {}
        }
    }
}

impl Fairness {
    pub(super) fn new(spec: &RunSpec) -> Option<Self> {
        let (l, default) = (&spec.limits, Limits::default());
        let has_tiny = |knob| spec.settings.knobs.has(knob);
        let has_little_memory = l.total_output > 0 || has_tiny(Knob::TinyClientBuffers) || has_tiny(Knob::TinyMemory);
        let admits_freely = l.requests == 0 && l.outstanding >= default.outstanding;
        (l.turn_work > 0 || !l.rate_limits.is_empty() || has_little_memory).then(|| Self {
            limits: l.rate_limits.iter().filter_map(|text| RateLimit::delaying(text)).collect(),
            is_only_cause: admits_freely && !has_little_memory && l.client_output >= default.client_output,
            admits_freely,
            turns: (0..spec.servers()).map(|_| Turn::default()).collect(),
            answered: BTreeMap::new(),
            moves: BTreeMap::new(),
        })
    }

    fn note_proposal(&mut self, zxid: Zxid, record: &[u8]) {
        if let Some((header, ..)) = decode_record(record).ok().filter(|(header, txn, _)| is_move_record(header, txn)) {
            let newest = self.moves.entry(header.session).or_default();
            *newest = (*newest).max(zxid);
        }
    }

    /// Returns whether server `n` may still be waiting for the move record of this session to commit.
    fn may_await_move(&self, world: &World<'_>, n: usize, session: SessionId) -> bool {
        self.moves.get(&session).copied() > world.nodes[n].server().map(Peer::applied_zxid)
    }

    /// Notes that server `n` is about to read `bytes` from a link, which may be all that a bystander waits for.
    fn expect_prompt_reply(&mut self, world: &World<'_>, n: usize, link: LinkId, bytes: &[u8]) {
        let Some((c, _)) = client_on(world, n, link).filter(|_| self.admits_freely) else { return };
        let is_small_read = |request: &SentRequest<'_>| matches!(request.op, op::GET_DATA | op::EXISTS);
        let Some(request) = world.clients[c].only_request(bytes).filter(is_small_read) else { return };
        if world.hold_ms(n).is_some() && world.nodes[n].server().is_some_and(|peer| !peer.serving()) {
            return;
        }
        let is_behind = |peer: &Peer| peer.front().connections().any(|it| it.link == link && it.undrained > 0);
        if world.nodes[n].server().is_some_and(is_behind) {
            return;
        }
        // The requests of an expired session get no reply.
        let is_alive = !world.expired.contains_key(&world.clients[c].session());
        let may_be_served = is_alive && !self.may_await_move(world, n, world.clients[c].session());
        if may_be_served && self.limits.iter().all(|limit| counts(limit, &request) == Some(false)) {
            self.turns[n].bystanders.push(c);
        }
    }

    /// Checks the replies that server `n` sends on a link against the budget of a turn and the rate limits.
    fn check_replies(&mut self, world: &World<'_>, n: usize, link: LinkId, bytes: &[u8], findings: &mut Findings) {
        let Some((c, id)) = client_on(world, n, link) else { return };
        let (spec, now) = (world.spec, world.now);
        let turn = &mut self.turns[n];
        let mut excess = None;
        for (request, err) in world.clients[c].answered_by(bytes) {
            turn.bystanders.retain(|bystander| *bystander != c);
            let reads = turn.reads.entry(c).or_default();
            let is_read = request.op == op::MULTI_READ || is_single_write(&request) == Some(false);
            *reads = if is_read { *reads + 1 } else { 0 };
            let most = (1 + turn.timers) * (spec.limits.turn_work / REQUEST_WORK + 1) + QUEUED_READS;
            if spec.limits.turn_work > 0 && self.is_only_cause && *reads > most {
                let happened = format!("the server answers {reads} reads of client {} in one turn", c + 1);
                excess = Some(("L9", happened, format!("other clients wait meanwhile, and its budget covers {most}")));
            }
            let was_executed = matches!(err, ErrorCode::Ok | ErrorCode::NoNode | ErrorCode::NodeExists);
            for (i, limit) in self.limits.iter().enumerate() {
                if !was_executed || counts(limit, &request) != Some(true) || crate::spec::workload::is_super(spec, c) {
                    continue;
                }
                let (conn, sent) = self.answered.entry((c, i)).or_insert((id, VecDeque::new()));
                sent.truncate(if std::mem::replace(conn, id) == id { RATE_WINDOW } else { 0 });
                sent.push_front(request.at);
                // A second's worth may come at once. The server's clock may run fast, though never twice as fast.
                // No delay exceeds a quarter of the session's timeout.
                let per_second =
                    u64::from(limit.per_second).max(4000 / world.clients[c].timeout_ms().max(4) as u64 + 1);
                let allowed = |since: Micros| per_second * (2 * (now - since) + 1_000_000) / 1_000_000;
                if let Some((count, since)) = (0..).zip(sent.iter()).find(|(earlier, at)| *earlier > allowed(**at)) {
                    let ms = (now - since) / 1000;
                    let happened = format!("the server answers {} requests of client {} in {ms} ms", count + 1, c + 1);
                    let rule = format!("the rate limit is {} {} {}", limit.per_second, limit.unit, limit.scope);
                    excess = Some(("L10", happened, rule));
                }
            }
        }
        if let Some((invariant, happened, rule)) = excess {
            findings.unjustified(n, invariant, &happened, &rule);
        }
    }

    /// Checks that server `n` does not close a client's connection for sending too much.
    fn check_close(&mut self, world: &World<'_>, n: usize, link: LinkId, why: &CloseReason, findings: &mut Findings) {
        let Some((c, _)) = client_on(world, n, link) else { return };
        self.turns[n].bystanders.retain(|bystander| *bystander != c);
        // These limits may close a connection although its client keeps to the protocol.
        let is_fixed = matches!(
            why,
            CloseReason::Limit {
                kind: LimitKind::Connections | LimitKind::ConnectionsPerAddress | LimitKind::Request,
                ..
            }
        );
        // A limit on the memory for watches closes connections too, which P6 checks.
        if matches!(why, CloseReason::Limit { .. }) && !is_fixed && world.spec.settings.watch_bytes.is_none() {
            let happened = format!("the server closes the connection of client {}: {why}", c + 1);
            findings.unjustified(n, "L10", &happened, "a client that sends too much is only delayed");
        }
    }

    /// Checks that leader `n` does not expire the session of a client whose requests it is holding back.
    fn check_expiry(world: &World<'_>, n: usize, session: SessionId, findings: &mut Findings) {
        let Some(c) = world.clients.iter().position(|client| client.session() == session) else { return };
        let conn = world.clients[c].conn.filter(|_| world.clients[c].waits_since().is_some());
        let Some(conn) = conn.and_then(|id| world.net.peek(id)) else { return };
        let is_heard = world.now - conn.dirs[0].announced_at < world.clients[c].timeout_ms() as Micros * 500;
        let may_be_ending = world.clients[c].may_have_moved() || world.clients[c].has_provoked_close();
        if conn.ends[1].host as usize == n
            && conn.ends[1].alive
            && conn.dirs[0].read_paused
            && is_heard
            && !may_be_ending
        {
            let happened = format!("session {session} expires although its client pings behind a request that waits");
            findings.unjustified(n, "L10", &happened, "a client that sends too much is only delayed");
        }
    }

    /// Checks that server `n` has answered every bystander, and starts its next turn.
    fn check_end_of_turn(&mut self, world: &World<'_>, n: usize, findings: &mut Findings) {
        let turn = std::mem::take(&mut self.turns[n]);
        if let Some(c) = turn.bystanders.first().filter(|_| world.nodes[n].is_up()) {
            let happened = format!("the server ends a turn without answering the read of client {}", c + 1);
            let rule = "that is the client's only request, and no rate limit applies to it";
            findings.unjustified(n, "L9", &happened, rule);
        }
    }
}
