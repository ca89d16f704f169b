//! Checks how a server shares its time among clients, using facts that only the simulator has: where its turns begin
//! and end, and when it reads a request.
//!
//! Computing takes no virtual time, so L9 counts work instead. No connection gets more than its budget in one turn, and
//! a bystander's read is answered in the turn in which it arrives. L10 covers rate limits. The checks run only if the
//! spec sets a budget or a rate limit.

use std::collections::{BTreeMap, VecDeque};

use quorate_core::error::{CloseReason, ErrorCode};
use quorate_core::event::{CloseCause, Port};
use quorate_core::ids::{LinkId, SessionId};
use quorate_core::jute::Reader;
use quorate_core::knob::Knob;
use quorate_core::wire::records::op;

use super::World;
use crate::base::keeper::Call;
use crate::base::time::Micros;
use crate::spec::{Limits, RunSettings, RunSpec};
use crate::world::client::SentRequest;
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
    is_checked: bool,
    /// The rate limits that delay requests.
    limits: Vec<RateLimit>,
    /// Whether no other limit makes a server hold requests.
    is_only_cause: bool,
    turns: Vec<Turn>,
    /// For each client and rate limit: its connection, and when it sent the requests that were answered there.
    answered: BTreeMap<(usize, usize), (ConnId, VecDeque<Micros>)>,
}

impl Fairness {
    pub(super) fn new(spec: &RunSpec, settings: &RunSettings) -> Self {
        let (l, default) = (&spec.limits, Limits::default());
        Self {
            is_checked: l.turn_work > 0 || !l.rate_limits.is_empty(),
            limits: l.rate_limits.iter().filter_map(|text| RateLimit::delaying(text)).collect(),
            is_only_cause: l.requests == 0
                && l.total_output == 0
                && !settings.knobs.has(Knob::TinyClientBuffers)
                && l.outstanding >= default.outstanding
                && l.client_output >= default.client_output,
            turns: (0..spec.servers()).map(|_| Turn::default()).collect(),
            answered: BTreeMap::new(),
        }
    }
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

impl World<'_> {
    /// Returns the client whose current connection is this link of server `n`.
    fn client_on(&mut self, n: usize, link: LinkId) -> Option<(usize, ConnId)> {
        let node = &self.nodes[n];
        let (id, _) =
            node.find(link).filter(|_| self.fairness.is_checked && node.port_of(link) == Some(Port::Client))?;
        let c = (self.net.get(id)?.ends[0].host as usize).checked_sub(self.nodes.len())?;
        self.clients.get(c).filter(|client| client.conn == Some(id) && client.is_attached()).map(|_| (c, id))
    }

    pub(super) fn count_timer(&mut self, n: usize) {
        self.fairness.turns[n].timers += 1;
    }

    /// Notes that server `n` is about to read `bytes` from a link, which may be all that a bystander waits for.
    pub(super) fn expect_prompt_reply(&mut self, n: usize, link: LinkId, bytes: &[u8]) {
        let Some((c, _)) = self.client_on(n, link).filter(|_| self.fairness.is_only_cause) else { return };
        let is_small_read = |request: &SentRequest<'_>| matches!(request.op, op::GET_DATA | op::EXISTS);
        let Some(request) = self.clients[c].only_request(bytes).filter(is_small_read) else { return };
        if self.hold_ms(n).is_some() && self.nodes[n].server().is_some_and(|peer| !peer.serving()) {
            return;
        }
        // The requests of an expired session get no reply.
        let is_alive = !self.expired.contains(&self.clients[c].session());
        let may_be_served = is_alive && !self.may_await_move(n, self.clients[c].session());
        if may_be_served && self.fairness.limits.iter().all(|limit| counts(limit, &request) == Some(false)) {
            self.fairness.turns[n].bystanders.push(c);
        }
    }

    /// Checks the replies that server `n` sends on a link against the budget of a turn and the rate limits.
    pub(super) fn check_replies(&mut self, n: usize, link: LinkId, bytes: &[u8]) {
        let Some((c, id)) = self.client_on(n, link) else { return };
        let (spec, now, fairness) = (self.spec, self.now, &mut self.fairness);
        let turn = &mut fairness.turns[n];
        let mut excess = None;
        for (request, err) in self.clients[c].answered_by(bytes) {
            turn.bystanders.retain(|bystander| *bystander != c);
            let reads = turn.reads.entry(c).or_default();
            let is_read = request.op == op::MULTI_READ || is_single_write(&request) == Some(false);
            *reads = if is_read { *reads + 1 } else { 0 };
            let most = (1 + turn.timers) * (spec.limits.turn_work / REQUEST_WORK + 1) + QUEUED_READS;
            if spec.limits.turn_work > 0 && fairness.is_only_cause && *reads > most {
                let happened = format!("the server answers {reads} reads of client {} in one turn", c + 1);
                excess = Some(("L9", happened, format!("other clients wait meanwhile, and its budget covers {most}")));
            }
            let was_executed = matches!(err, ErrorCode::Ok | ErrorCode::NoNode | ErrorCode::NodeExists);
            for (i, limit) in fairness.limits.iter().enumerate() {
                if !was_executed || counts(limit, &request) != Some(true) || crate::spec::workload::is_super(spec, c) {
                    continue;
                }
                let (conn, sent) = fairness.answered.entry((c, i)).or_insert((id, VecDeque::new()));
                sent.truncate(if std::mem::replace(conn, id) == id { RATE_WINDOW } else { 0 });
                sent.push_front(request.at);
                // A second's worth may come at once. The server's clock may run fast, though never twice as fast.
                let allowed = |since: Micros| u64::from(limit.per_second) * (2 * (now - since) + 1_000_000) / 1_000_000;
                if let Some((count, since)) = (0..).zip(sent.iter()).find(|(earlier, at)| *earlier > allowed(**at)) {
                    let ms = (now - since) / 1000;
                    let happened = format!("the server answers {} requests of client {} in {ms} ms", count + 1, c + 1);
                    let rule = format!("the rate limit is {} {} {}", limit.per_second, limit.unit, limit.scope);
                    excess = Some(("L10", happened, rule));
                }
            }
        }
        if let Some((invariant, happened, rule)) = excess {
            self.unjustified(n, invariant, &happened, &rule);
        }
    }

    /// Checks that server `n` does not close a client's connection for sending too much.
    pub(super) fn check_close(&mut self, n: usize, link: LinkId, why: &CloseReason) {
        let Some((c, _)) = self.client_on(n, link) else { return };
        self.fairness.turns[n].bystanders.retain(|bystander| *bystander != c);
        // These limits may close a connection although its client keeps to the protocol.
        let is_fixed = matches!(
            why.cause(),
            Some(CloseCause::ConnectionLimit | CloseCause::AddressLimit | CloseCause::FrameLimit)
        );
        // A limit on the memory for watches closes connections too, which P6 checks.
        if matches!(why, CloseReason::Limit { .. }) && !is_fixed && self.settings.watch_bytes.is_none() {
            let happened = format!("the server closes the connection of client {}: {why}", c + 1);
            self.unjustified(n, "L10", &happened, "a client that sends too much is only delayed");
        }
    }

    /// Checks that leader `n` does not expire the session of a client whose requests it is holding back.
    pub(super) fn check_expiry(&mut self, n: usize, session: SessionId) {
        if !self.fairness.is_checked || !self.fairness.is_only_cause {
            return;
        }
        let Some(c) = self.clients.iter().position(|client| client.session() == session) else { return };
        let conn = self.clients[c].conn.filter(|_| self.clients[c].waits_since().is_some());
        let Some(conn) = conn.and_then(|id| self.net.get(id)) else { return };
        if conn.ends[1].host as usize == n && conn.ends[1].alive && conn.dirs[0].read_paused {
            let happened = format!("session {session} expires while the server has stopped reading from its client");
            self.unjustified(n, "L10", &happened, "a client that sends too much is only delayed");
        }
    }

    /// Checks that server `n` has answered every bystander, and starts its next turn.
    pub(super) fn check_end_of_turn(&mut self, n: usize) {
        let turn = std::mem::take(&mut self.fairness.turns[n]);
        if let Some(c) = turn.bystanders.first().filter(|_| self.nodes[n].is_up()) {
            let happened = format!("the server ends a turn without answering the read of client {}", c + 1);
            self.unjustified(n, "L9", &happened, "that is the client's only request, and no rate limit applies to it");
        }
    }

    /// Forgets the turn of a server that has stopped.
    pub(super) fn abandon_turn(&mut self, n: usize) {
        self.fairness.turns[n] = Turn::default();
    }
}
