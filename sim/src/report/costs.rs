//! What a run has cost its clients, by what they saw themselves (docs/production-runs.md, "Twins").

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_core::error::ErrorCode;
use quorate_core::event::{Event, Role};
use quorate_core::ids::Epoch;
use quorate_core::wire::client::{EventKind, Request};
use quorate_core::wire::opcode::Opcode;
use serde::{Deserialize, Serialize};

use super::contact::{Contacts, Flow, Gap, IsQuorum};
use crate::check::ancestry::Ancestry;
use crate::check::observe::Obs;
use crate::spec::workload::{Kind, Lifetime, Op};
use crate::spec::{FaultKind, Host, RunSpec};

/// The costs of all clients of a run. A client that is paused for good counts as dead, and has none.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Costs {
    /// The acknowledged writes that the last leader does not have. It is unknown without a leader.
    #[serde(default)]
    pub lost_writes: Option<u64>,
    /// The sessions that expired, or that their clients gave up.
    pub lost_sessions: u64,
    /// The replies with an error that says nothing about a znode.
    pub errors: u64,
    /// The acknowledged changes that a persistent watch did not report.
    pub lost_events: u64,
    /// The established connections that ended against the will of their clients.
    pub closed_connections: u64,
    /// The longest time that a client waited for a reply, or had no connection.
    pub longest_pause_ms: u64,
    /// The same for reads, without the time that they waited behind other requests. Version 0.3.0 did not measure it.
    #[serde(default)]
    pub longest_read_pause_ms: Option<u64>,
    /// The leaders that were established after the first one.
    pub leader_changes: u64,
    /// When each listed ephemeral, container or TTL znode was removed, if that was before the final healing.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", default)]
    pub removed_ms: BTreeMap<String, u64>,
    #[serde(skip)]
    pub(crate) clients: Vec<ClientCosts>,
    #[serde(skip)]
    pub(crate) first_leader: Option<usize>,
    /// When each of the later leaders was established.
    #[serde(skip)]
    pub(crate) elections_ms: Vec<u64>,
    /// The listed znodes that were still there at the final healing.
    #[serde(skip)]
    pub(crate) remaining: BTreeSet<String>,
    /// The client that creates each listed znode of those kinds.
    #[serde(skip)]
    pub(crate) owners: BTreeMap<String, usize>,
    /// The faults that have found a target, in order.
    #[serde(skip)]
    pub(crate) faults: Vec<FaultKind>,
    /// When each server lacked contact with a quorum.
    #[serde(skip)]
    pub(crate) gaps: Vec<Vec<Gap>>,
    /// From when to when a former leader has waited for the next one.
    #[serde(skip)]
    pub(crate) deposed: Vec<Gap>,
}

/// A connection that ended against the will of its client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Close {
    /// When the client noticed.
    pub(crate) at_ms: u64,
    pub(crate) server: usize,
    /// For how long that server had been without a leader.
    pub(crate) leaderless_ms: u64,
    /// For how long nothing that the client had sent had arrived, if it has had an event meanwhile.
    pub(crate) one_way_ms: u64,
    /// For how long a request had waited without any reply.
    pub(crate) unanswered_ms: u64,
}

impl Costs {
    /// Adds the counts of another run, and takes its pauses if they are longer.
    pub fn add(&mut self, more: &Self) {
        for (sum, more) in [
            (&mut self.lost_sessions, more.lost_sessions),
            (&mut self.errors, more.errors),
            (&mut self.lost_events, more.lost_events),
            (&mut self.closed_connections, more.closed_connections),
            (&mut self.leader_changes, more.leader_changes),
        ] {
            *sum = sum.saturating_add(more);
        }
        self.lost_writes = self.lost_writes.into_iter().chain(more.lost_writes).reduce(u64::saturating_add);
        self.longest_pause_ms = self.longest_pause_ms.max(more.longest_pause_ms);
        self.longest_read_pause_ms = self.longest_read_pause_ms.max(more.longest_read_pause_ms);
    }
}

/// The longest time that a client has waited.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Pause {
    pub(crate) ms: u64,
    /// The server on which it began.
    pub(crate) server: usize,
}

impl Pause {
    const fn raise(&mut self, ms: u64, server: usize) {
        if ms > self.ms {
            *self = Self { ms, server };
        }
    }
}

/// The costs of one client.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ClientCosts {
    pub(crate) lost_sessions: u64,
    pub(crate) errors: u64,
    pub(crate) lost_events: u64,
    pub(crate) closes: Vec<Close>,
    pub(crate) pause: Pause,
    pub(crate) read_pause: Pause,
    pub(crate) timeout_ms: u64,
}

#[derive(Debug, Default)]
struct Account {
    costs: ClientCosts,
    is_dead: bool,
    /// Whether the client has a session that it means to keep.
    has_session: bool,
    /// Whether the client is about to leave its connection on purpose.
    is_leaving: bool,
    /// The server of its last connection.
    server: usize,
    /// The loss of that connection. It counts once the client tries again, because all clients leave at the end of a run.
    close: Option<Close>,
    /// While it has no connection, since when any request and since when a read has waited.
    waiting_ms: Option<[u64; 2]>,
    /// When each unanswered request was sent, and whether it is a read.
    requests: VecDeque<(u64, bool)>,
    replied_ms: u64,
    /// When the client first sent anything since the last of its bytes arrived.
    unheard_since_ms: Option<u64>,
    last_event_ms: u64,
    /// For each path with a persistent watch, the acknowledged changes less the events.
    events_due: BTreeMap<String, i64>,
}

impl Account {
    /// Takes the oldest unanswered request. Returns since when any request and since when a read has waited.
    fn take_request(&mut self, now_ms: u64) -> [u64; 2] {
        let (sent_ms, is_read) = self.requests.pop_front().unwrap_or((now_ms, false));
        let next_in_line_ms = std::mem::replace(&mut self.replied_ms, now_ms).max(sent_ms);
        [sent_ms, if is_read { next_in_line_ms } else { now_ms }]
    }

    const fn waited(&mut self, [any_ms, read_ms]: [u64; 2], now_ms: u64) {
        self.costs.pause.raise(now_ms - any_ms, self.server);
        self.costs.read_pause.raise(now_ms - read_ms, self.server);
    }

    fn end_session(&mut self) {
        self.costs.lost_sessions += u64::from(std::mem::take(&mut self.has_session));
        self.costs.lost_events += self.missing_events();
        self.events_due.clear();
    }

    fn missing_events(&self) -> u64 {
        self.events_due.values().map(|due| due.max(&0).unsigned_abs()).sum()
    }
}

/// Collects the [`Costs`] of a run from its observations.
#[derive(Debug)]
pub(crate) struct Ledger {
    accounts: Vec<Account>,
    ancestry: Ancestry,
    faults: Vec<FaultKind>,
    owners: BTreeMap<String, usize>,
    /// The listed znodes that a leader removes by itself, and whether each has been created.
    timed: BTreeMap<String, bool>,
    removed_ms: BTreeMap<String, u64>,
    /// The zxid of the newest tree. A server that is behind says nothing about those znodes.
    newest: i64,
    epoch: Option<Epoch>,
    first_leader: Option<usize>,
    elections_ms: Vec<u64>,
    is_healed: bool,
    pub(crate) contacts: Contacts,
    /// The last time for which each server did not serve.
    leaderless: Vec<Gap>,
    /// The servers that have led, and have not followed since.
    leaders: BTreeSet<usize>,
    deposed: Vec<Gap>,
}

impl Ledger {
    pub(crate) fn new(spec: &RunSpec) -> Self {
        let is_timed = |op: &Op| matches!(op.kind, Kind::Create(c) if c.ephemeral || c.life != Lifetime::Plain);
        let listed = spec.workload.explicit.iter().filter_map(|op| Some((Op::from_explicit(op)?, op.client as usize)));
        let timed = listed.filter(|(op, _)| is_timed(op));
        let owners: BTreeMap<_, _> = timed.map(|(op, client)| (op.path, client.wrapping_sub(1))).collect();
        Self {
            accounts: (0..spec.topology.clients).map(|_| Account::default()).collect(),
            ancestry: Ancestry::new(spec.servers()),
            faults: Vec::new(),
            timed: owners.keys().map(|path| (path.clone(), false)).collect(),
            owners,
            removed_ms: BTreeMap::new(),
            newest: 0,
            epoch: None,
            first_leader: None,
            elections_ms: Vec::new(),
            is_healed: false,
            contacts: Contacts::new(spec.servers()),
            leaderless: vec![Gap { since: 0, until: u64::MAX }; spec.servers()],
            leaders: BTreeSet::new(),
            deposed: Vec::new(),
        }
    }

    /// Records that a client moves to another server on purpose.
    pub(crate) fn moves(&mut self, client: usize) {
        self.accounts[client].is_leaving = true;
    }

    /// Records that a client has sent bytes.
    pub(crate) fn client_sent(&mut self, client: usize, now_ms: u64) {
        self.accounts
            .get_mut(client)
            .into_iter()
            .for_each(|account| _ = account.unheard_since_ms.get_or_insert(now_ms));
    }

    /// Records that bytes of a client have arrived.
    pub(crate) fn client_heard(&mut self, client: usize) {
        self.accounts.get_mut(client).into_iter().for_each(|account| account.unheard_since_ms = None);
    }

    /// Records that a server has read from a quorum connection. That is no contact while it is still joining its leader.
    pub(crate) fn received(&mut self, now_ms: u64, flow: &Flow, is_quorum: IsQuorum<'_>) {
        if self.leaderless[flow.to].until < u64::MAX {
            self.contacts.received(now_ms, flow, is_quorum);
        }
    }

    fn observe_service(&mut self, now_ms: u64, node: usize, event: &Event) {
        let gap = &mut self.leaderless[node];
        if event.begins_service() {
            if gap.until == u64::MAX && self.leaders.remove(&node) {
                self.deposed.push(Gap { until: now_ms, ..*gap });
            }
            self.leaders.extend(matches!(event, Event::Established { .. }).then_some(node));
            gap.until = gap.until.min(now_ms);
        } else if gap.until < u64::MAX && matches!(event, Event::RoleChanged { role: Role::Looking, .. }) {
            *gap = Gap { since: now_ms, until: u64::MAX };
        }
    }

    pub(crate) fn observe(&mut self, now_ms: u64, what: &Obs<'_>) {
        self.ancestry.observe(what);
        match *what {
            Obs::Server { node, event } => self.observe_service(now_ms, node, event),
            Obs::Fault(fault) if !fault.is_on_clients() => self.faults.push(fault.kind),
            _ => {}
        }
        match *what {
            Obs::Server { node, event: Event::Established { epoch, .. } } if self.epoch < Some(*epoch) => {
                self.first_leader.get_or_insert(node);
                self.elections_ms.extend(self.epoch.replace(*epoch).map(|_| now_ms));
            }
            Obs::Tree { tree, at, .. } if at.0 > self.newest && !self.is_healed => {
                self.newest = at.0;
                for (path, seen) in &mut self.timed {
                    if tree.node(path).is_some() {
                        *seen = true;
                    } else if *seen && !self.removed_ms.contains_key(path) {
                        self.removed_ms.insert(path.clone(), now_ms);
                    }
                }
            }
            Obs::Healed { .. } => self.is_healed = true,
            Obs::Fault(fault) if fault.kind == FaultKind::Pause && fault.hold_ms.is_none() => {
                self.of(fault.node.as_ref(), |account| account.is_dead = true);
            }
            Obs::Fault(fault) if fault.kind == FaultKind::Resume => {
                self.of(fault.node.as_ref(), |account| account.is_dead = false);
            }
            Obs::Replied { client, request, err, .. } => self.replied(client, request, err, now_ms),
            _ => self.observe_client(now_ms, what),
        }
    }

    fn of(&mut self, hosts: Option<&String>, change: impl Fn(&mut Account)) {
        for host in Host::list(hosts) {
            if let Host::Client(number) = host {
                self.accounts.get_mut(number as usize - 1).into_iter().for_each(&change);
            }
        }
    }

    fn observe_client(&mut self, now_ms: u64, what: &Obs<'_>) {
        match *what {
            Obs::Attached { client, node, timeout_ms, .. } => {
                let account = &mut self.accounts[client];
                (account.has_session, account.costs.timeout_ms) = (true, timeout_ms.unsigned_abs());
                account.waiting_ms.take().into_iter().for_each(|since| account.waited(since, now_ms));
                account.server = node;
            }
            Obs::Detached { client, .. } => {
                let account = &mut self.accounts[client];
                let unanswered_ms = account.requests.front().map_or(0, |(at, _)| now_ms - account.replied_ms.max(*at));
                let since_ms = account.take_request(now_ms);
                account.requests.clear();
                if !std::mem::take(&mut account.is_leaving) {
                    let (server, timeout_ms) = (account.server, account.costs.timeout_ms);
                    let Gap { since, until } = self.leaderless[server];
                    // The client may notice the close only when it gives up.
                    let is_recent = until.saturating_add(timeout_ms * 2 / 3) >= now_ms;
                    let leaderless_ms = if is_recent { until.min(now_ms) - since } else { 0 };
                    let unheard_since_ms = account.unheard_since_ms.filter(|since| *since < account.last_event_ms);
                    let one_way_ms = unheard_since_ms.map_or(0, |since| now_ms - since);
                    account.close = Some(Close { at_ms: now_ms, server, leaderless_ms, one_way_ms, unanswered_ms });
                    account.waiting_ms = Some(since_ms);
                }
            }
            Obs::Connecting { client, resuming } => {
                let account = &mut self.accounts[client];
                account.costs.closes.extend(account.close.take());
                if !resuming {
                    account.end_session();
                }
            }
            Obs::Asked { client, request: Request::CloseSession, .. } => {
                let account = &mut self.accounts[client];
                (account.has_session, account.is_leaving) = (false, true);
            }
            Obs::Asked { client, request, .. } => {
                let is_read = matches!(Opcode::of(request.op()), Some(Opcode::Read(_)));
                self.accounts[client].requests.push_back((now_ms, is_read));
            }
            Obs::Watch { client, kind: EventKind::DataChanged, path, .. } => {
                self.accounts[client].last_event_ms = now_ms;
                self.accounts[client].events_due.get_mut(path).into_iter().for_each(|due| *due -= 1);
            }
            _ => {}
        }
    }

    fn replied(&mut self, client: usize, request: &Request<'_>, err: ErrorCode, now_ms: u64) {
        use ErrorCode as E;
        let account = &mut self.accounts[client];
        if *request != Request::CloseSession {
            let since_ms = account.take_request(now_ms);
            account.waited(since_ms, now_ms);
        }
        match (err, request) {
            (E::RuntimeInconsistency | E::UnknownSession | E::SessionMoved | E::NotReadOnly | E::ThrottledOp, _) => {
                account.costs.errors += 1;
            }
            (E::Ok, Request::AddWatch { path: Some(path), .. }) => {
                account.events_due.entry(path.to_string()).or_default();
            }
            (E::Ok, Request::RemoveWatches { path: Some(path), .. }) => _ = account.events_due.remove(&**path),
            (E::Ok, Request::SetData { path: Some(path), .. }) => {
                let watches = self.accounts.iter_mut().filter_map(|account| account.events_due.get_mut(&**path));
                watches.for_each(|due| *due += 1);
            }
            _ => {}
        }
    }

    pub(crate) fn costs(&self) -> Costs {
        let of = |account: &Account| match account.is_dead {
            true => ClientCosts::default(),
            false => {
                let lost_events = account.costs.lost_events + account.missing_events();
                ClientCosts { lost_events, ..account.costs.clone() }
            }
        };
        let clients: Vec<ClientCosts> = self.accounts.iter().map(of).collect();
        let sum = |count: fn(&ClientCosts) -> u64| clients.iter().map(count).sum();
        let created = self.timed.iter().filter(|(_, seen)| **seen).map(|(path, _)| path);
        let waiting = self.leaders.iter().map(|n| self.leaderless[*n]);
        Costs {
            lost_writes: self.ancestry.lost_writes(),
            lost_sessions: sum(|client| client.lost_sessions),
            errors: sum(|client| client.errors),
            lost_events: sum(|client| client.lost_events),
            closed_connections: sum(|client| client.closes.len() as u64),
            longest_pause_ms: clients.iter().map(|client| client.pause.ms).max().unwrap_or(0),
            longest_read_pause_ms: clients.iter().map(|client| client.read_pause.ms).max(),
            owners: self.owners.clone(),
            faults: self.faults.clone(),
            leader_changes: self.elections_ms.len() as u64,
            removed_ms: self.removed_ms.clone(),
            first_leader: self.first_leader,
            elections_ms: self.elections_ms.clone(),
            remaining: created.filter(|path| !self.removed_ms.contains_key(*path)).cloned().collect(),
            gaps: self.contacts.gaps(),
            deposed: self.deposed.iter().copied().chain(waiting.filter(|gap| gap.until == u64::MAX)).collect(),
            clients,
        }
    }
}
