//! The complete state of the ensemble as a value that is copied before each choice.

mod links;

use crate::spec::setup;
use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::hash::Hasher as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::config::Configuration;
use quorate_core::event::{Action, Dir, Event, FileName, Input, LinkEvent, Port, Role};
use quorate_core::ids::{LinkId, Millis, Now, Zxid};
use quorate_core::peer::Peer;

use super::change::Roles;
use super::client::Client;
use super::machine::{Conn, Machine, Queued, lane_number, number};
use super::memo::{Memo, RecordedAction, StateHasher, Step};
use super::{Bounds, Choice, MembershipChange};
use crate::check::Checks;
use crate::check::observe::{Check, Down, Obs, Observation, Violation};
use crate::spec::{RunSettings, RunSpec};

/// The wall-clock time at the start of a search, in ms since the Unix epoch.
const WALL_MS: Millis = 1_767_225_600_000;
/// The time after the last disruption within which every running server must be serving, in ms. It applies if a quorum
/// is up and all messages and writes complete before time advances.
const LIVENESS_TIMEOUT_MS: Millis = 60_000;
/// The maximum number of steps between two choices. More than that indicates a livelock.
const MAX_SETTLE_STEPS: usize = 100_000;

/// An event that is not a choice. These run immediately, in FIFO order.
#[derive(Clone, Debug)]
enum Immediate {
    /// A connection is accepted and opens.
    Open(u64),
    /// A connection is refused because no server listens at the address.
    Refused { node: usize, incarnation: u32, link: LinkId },
    /// Data arrives on an election connection.
    Arrive { conn: u64, end: usize },
    /// Sent bytes have left the send buffer.
    Drained { node: usize, incarnation: u32, link: LinkId, bytes: usize },
    /// The next operation in a disk queue completes, unless it is an fsync.
    Disk { node: usize, incarnation: u32, lane: usize },
    /// Bytes arrive at the client.
    Reply { node: usize, incarnation: u32, link: LinkId, bytes: Bytes },
}

/// The state of the planned reconfiguration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Members {
    /// No choice has been made yet, so a reconfiguration can still be planned.
    Open,
    Fixed,
    Planned(MembershipChange),
    Requested(MembershipChange),
}

/// The complete state of the ensemble, its client and the checks at one point of the search.
#[derive(Clone)]
pub struct State {
    spec: Rc<RunSpec>,
    settings: Rc<RunSettings>,
    ensemble: Arc<Configuration>,
    left: Bounds,
    members: Members,
    now: Millis,
    /// The time of the last disruption that may have cost a server its role.
    last_disruption: Millis,
    /// The cache of steps that all states on this thread share.
    memo: Rc<RefCell<Memo>>,
    machines: Vec<Rc<Machine>>,
    conns: Vec<Conn>,
    next_conn: u64,
    client: Client,
    checks: Checks,
    seq: u64,
    immediate: VecDeque<Immediate>,
    /// The last server that did something visible to another host or to a check.
    last_visible: Option<usize>,
    violation: Option<Violation>,
    /// The trace lines, if tracing is enabled.
    trace: Option<Vec<String>>,
}

impl State {
    /// Returns an idle ensemble with an established leader and one session, ready to be explored within these bounds.
    ///
    /// # Errors
    /// Returns a violation that occurs during startup.
    pub fn start(bounds: &Bounds, mutant: Option<&str>, trace: bool) -> Result<Self, Violation> {
        Self::begin(bounds, spec(bounds, mutant), None, trace)
    }

    /// Starts the ensemble again for a reconfiguration, because the servers read their settings when they start.
    fn plan(&mut self, change: MembershipChange) {
        match Self::begin(&self.left, RunSpec::clone(&self.spec), Some(change), false) {
            Ok(state) => *self = Self { trace: self.trace.take(), ..state },
            Err(violation) => self.violation = Some(violation),
        }
    }

    fn begin(
        bounds: &Bounds,
        mut spec: RunSpec,
        change: Option<MembershipChange>,
        trace: bool,
    ) -> Result<Self, Violation> {
        spec.topology.reconfig = change.is_some();
        spec.topology.super_digest = change.is_some();
        let spec = Rc::new(spec);
        let machines = (0..spec.servers()).map(|_| Rc::new(Machine::new(spec.disk.sector as usize)));
        let mut state = Self {
            settings: Rc::new(RunSettings::of(&spec)),
            ensemble: setup::ensemble(&spec),
            left: *bounds,
            members: change.map_or(Members::Open, Members::Planned),
            now: 1_000,
            last_disruption: 1_000,
            memo: Rc::default(),
            machines: machines.collect(),
            conns: Vec::new(),
            next_conn: 0,
            client: Client::new(change.is_some()),
            checks: Checks::new(&spec),
            seq: 0,
            immediate: VecDeque::new(),
            last_visible: None,
            violation: None,
            trace: trace.then(Vec::new),
            spec,
        };
        state.catching_panics(|s| {
            (0..s.machines.len()).for_each(|n| s.boot(n));
            s.rest();
            s.attach_to_leader();
            if let Some(change) = change.filter(|change| !change.from.all_vote()) {
                s.reconfigure(change.from);
                s.rest();
                s.attach_to_leader();
            }
            assert!(
                s.violation.is_some() || s.client.is_idle(),
                "the client should be connected and idle after startup"
            );
        });
        state.canonicalise();
        state.violation.take().map_or(Ok(state), Err)
    }

    fn attach_to_leader(&mut self) {
        if self.violation.is_none() {
            self.attach(self.machines.iter().position(|m| m.leads()).expect("a leader should be established"));
            self.rest();
        }
    }

    fn reconfigure(&mut self, roles: Roles) {
        let bytes = self.with_client(|client, now, tell| client.reconfigure(roles, now, tell));
        self.client_sends(&bytes);
    }

    /// Returns the possible next choices, in a deterministic order.
    #[must_use]
    pub fn choices(&self) -> Vec<Choice> {
        let mut all = Vec::new();
        self.work(&mut all);
        let quiet = all.is_empty();
        let machines = || self.machines.iter().enumerate();
        if self.left.writes > 0 {
            all.extend(machines().filter(|(_, m)| m.leads()).map(|(node, _)| Choice::Write { node }));
        }
        if let Members::Planned(_) = self.members {
            all.extend(machines().filter(|(_, m)| m.leads()).map(|(node, _)| Choice::Reconfig { node }));
        }
        all.extend(machines().filter(|(_, m)| !m.is_up()).map(|(node, _)| Choice::Restart { node }));
        if self.left.crashes > 0 {
            for (node, m) in machines().filter(|(_, m)| m.is_up()) {
                all.push(Choice::Crash { node, keep: false });
                if m.drive.disk.has_unsynced() {
                    all.push(Choice::Crash { node, keep: true });
                }
            }
        }
        if self.left.cuts > 0 {
            for c in self.conns.iter().filter(|c| c.port == Port::Quorum && c.ends.iter().all(|e| e.open)) {
                let (x, y) = (c.ends[0].node, c.ends[1].node);
                all.push(Choice::Cut { a: x.min(y), b: x.max(y) });
            }
        }
        if (quiet || self.left.lapses > 0) && self.waits() {
            all.push(Choice::Time);
        }
        all
    }

    /// Adds the choices for pending work: deliveries between leader and learners, and fsyncs.
    fn work(&self, all: &mut Vec<Choice>) {
        for c in self.conns.iter().filter(|c| c.port == Port::Quorum) {
            for e in 0..2 {
                let choice = Choice::Deliver { from: c.ends[1 - e].node, to: c.ends[e].node };
                if c.can_deliver(e) && !all.contains(&choice) {
                    all.push(choice);
                }
            }
        }
        for node in 0..self.machines.len() {
            let syncing = [0, 1].into_iter().filter(|lane| self.waits_for_choice(node, *lane));
            all.extend(syncing.map(|lane| Choice::Disk { node, bulk: lane == 1 }));
        }
    }

    /// Returns whether a quorum is up and some running server is not yet serving, so that time needs to advance.
    fn waits(&self) -> bool {
        let up = self.machines.iter().filter(|m| m.is_up());
        let most_up = |roles: Roles| roles.majority_satisfies(|n| self.machines[n].is_up());
        let quorum = match self.members {
            Members::Open | Members::Fixed => up.clone().count() > self.machines.len() / 2,
            Members::Planned(change) => most_up(change.from),
            Members::Requested(change) => most_up(change.from) && most_up(change.to),
        };
        quorum && up.into_iter().any(|m| !m.serves)
    }

    /// Returns whether this choice is possible now.
    #[must_use]
    pub fn allows(&self, choice: Choice) -> bool {
        match choice {
            Choice::Failover => self.members == Members::Open,
            Choice::Plan(change) => self.members == Members::Open && change.servers() == self.left.servers,
            _ => self.choices().contains(&choice),
        }
    }

    /// Makes a choice.
    ///
    /// # Errors
    /// Returns the violation that the choice causes.
    pub fn take(&mut self, choice: Choice) -> Result<(), Violation> {
        self.log(|| format!("== {choice}"));
        if self.members == Members::Open {
            self.members = Members::Fixed;
        }
        self.catching_panics(|s| s.apply_choice(choice));
        self.canonicalise();
        self.violation.take().map_or(Ok(()), Err)
    }

    /// Runs `f` and records a panic as a violation.
    fn catching_panics(&mut self, f: impl FnOnce(&mut Self)) {
        let ran = catch_unwind(AssertUnwindSafe(|| f(self)));
        if let Err(panic) = ran {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("panic without a message");
            let text = text.to_owned();
            self.violation = Some(Violation { invariant: "panic", at_ms: self.now, node: None, text, earlier: None });
        }
    }

    fn apply_choice(&mut self, choice: Choice) {
        if let Choice::Crash { .. } | Choice::Restart { .. } | Choice::Cut { .. } | Choice::Reconfig { .. } = choice {
            self.last_disruption = self.now;
        }
        match choice {
            Choice::Deliver { from, to } => {
                let fits = |c: &Conn, e: usize| c.ends[e].node == to && c.ends[1 - e].node == from && c.can_deliver(e);
                let found = self.conns.iter().filter(|c| c.port == Port::Quorum);
                let found = found.flat_map(|c| [(c, 0), (c, 1)]).find(|(c, e)| fits(c, *e));
                if let Some((id, e)) = found.map(|(c, e)| (c.id, e)) {
                    self.arrive(id, e);
                }
            }
            Choice::Disk { node, bulk } => self.sync(node, usize::from(bulk)),
            Choice::Write { node } => {
                self.left.writes -= 1;
                self.attach(node);
                let bytes = self.with_client(|client, now, tell| client.write(now, tell));
                self.client_sends(&bytes);
            }
            Choice::Failover => {}
            Choice::Plan(change) => self.plan(change),
            Choice::Reconfig { node } => {
                if let Members::Planned(change) = self.members {
                    self.members = Members::Requested(change);
                    self.attach(node);
                    self.reconfigure(change.to);
                }
            }
            Choice::Crash { node, keep } => {
                self.left.crashes -= 1;
                let left = self.memo.borrow_mut().power_cut(&self.machines[node].drive, keep);
                self.machine(node).drive = left;
                self.stop(node, Down::PowerCut);
            }
            Choice::Restart { node } => self.boot(node),
            Choice::Cut { a, b } => {
                self.left.cuts -= 1;
                self.cut(a, b);
            }
            Choice::Time => {
                let mut work = Vec::new();
                self.work(&mut work);
                if work.is_empty() {
                    self.wait();
                } else {
                    self.left.lapses -= 1;
                    self.last_disruption = self.now;
                    self.advance();
                }
            }
        }
        self.settle();
    }

    // ----- time --------------------------------------------------------------------------------------------------

    /// Advances time to the earliest deadline of any server.
    fn advance(&mut self) {
        let next = self.machines.iter().filter_map(|m| m.next_deadline()).min();
        self.now = next.unwrap_or(self.now + 1).max(self.now + 1);
        self.settle();
    }

    /// Advances time until work is pending or every server is serving. The time limit spans all waits since the last
    /// disruption, so a leader that keeps pinging one follower cannot hide a third server that never joins.
    fn wait(&mut self) {
        let mut work = Vec::new();
        while work.is_empty() && self.waits() && self.violation.is_none() {
            if self.now > self.last_disruption + LIVENESS_TIMEOUT_MS {
                let roles: Vec<String> = self.machines.iter().map(|m| m.role.name().to_owned()).collect();
                let text = format!(
                    "a quorum is up and nothing is in flight, but not all servers are serving after \
                     {LIVENESS_TIMEOUT_MS} ms without a fault (roles: {})",
                    roles.join(", ")
                );
                self.violation = Some(Violation { invariant: "L1", at_ms: self.now, node: None, text, earlier: None });
                return;
            }
            self.advance();
            self.work(&mut work);
        }
    }

    /// Runs all pending work in order until every server is serving.
    fn rest(&mut self) {
        self.settle();
        while self.violation.is_none() {
            let mut work = Vec::new();
            self.work(&mut work);
            match work.first() {
                Some(choice) => self.apply_choice(*choice),
                None if self.waits() => self.wait(),
                None => return,
            }
        }
    }

    /// Runs all events that are not choices.
    fn settle(&mut self) {
        for _ in 0..MAX_SETTLE_STEPS {
            if self.violation.is_some() {
                self.immediate.clear();
                return;
            }
            if let Some(immediate) = self.immediate.pop_front() {
                self.immediate(immediate);
                continue;
            }
            let now = self.now;
            let due = self.machines.iter().position(|m| m.next_deadline().is_some_and(|at| at <= now));
            let Some(due) = due else {
                self.conns.retain(|c| !c.is_over());
                return;
            };
            self.step(due, Input::Tick);
        }
        panic!("livelock: the servers are still busy after {MAX_SETTLE_STEPS} steps");
    }

    fn immediate(&mut self, immediate: Immediate) {
        let alive = |s: &Self, node: usize, incarnation: u32| {
            s.machines[node].incarnation == incarnation && s.machines[node].is_up()
        };
        match immediate {
            Immediate::Open(id) => {
                let Some(c) = self.conns.iter().find(|c| c.id == id) else { return };
                let (port, ends) = (c.port, [1, 0].map(|e| (c.ends[e].node, c.ends[e].link, c.ends[e].open)));
                for (node, link, open) in ends {
                    if open && self.machines[node].is_up() {
                        self.step(node, Input::Link { link, event: LinkEvent::Opened { port, remote: remote(node) } });
                    }
                }
            }
            Immediate::Refused { node, incarnation, link } if alive(self, node, incarnation) => {
                self.step(node, Input::Link { link, event: LinkEvent::Closed });
            }
            Immediate::Arrive { conn, end } => self.arrive(conn, end),
            Immediate::Drained { node, incarnation, link, bytes } if alive(self, node, incarnation) => {
                self.step(node, Input::Link { link, event: LinkEvent::Drained(bytes) });
            }
            Immediate::Disk { node, incarnation, lane }
                if alive(self, node, incarnation) && !self.waits_for_choice(node, lane) =>
            {
                self.disk(node, lane);
            }
            Immediate::Reply { node, incarnation, link, bytes } if alive(self, node, incarnation) => {
                if self.client.at != Some((node, link)) {
                    return;
                }
                let answer = self.with_client(|client, now, tell| client.bytes(node, now, &bytes, tell));
                match answer {
                    Some(bytes) => self.client_sends(&bytes),
                    None => self.detach(),
                }
            }
            _ => {}
        }
    }

    // ----- servers -----------------------------------------------------------------------------------------------

    fn clocks(&self) -> Now {
        Now { mono_ms: self.now, wall_ms: WALL_MS + self.now }
    }

    fn machine(&mut self, n: usize) -> &mut Machine {
        Rc::make_mut(&mut self.machines[n])
    }

    fn boot(&mut self, n: usize) {
        let now = self.clocks();
        self.observe(Obs::Started { node: n, digests: true });
        let incarnation = self.machines[n].incarnation;
        let make = || {
            let mut cfg =
                setup::peer_config(&self.spec, &self.settings, &self.ensemble, n, n, incarnation, Default::default());
            cfg.timing.failover_hold_ms = self.spec.limits.failover_hold_ms;
            Peer::new(cfg, now)
        };
        let step = self.memo.borrow_mut().start(n, incarnation, now, make);
        self.carry_out(n, &step);
    }

    fn step(&mut self, n: usize, input: Input<'_>) {
        self.step_marked(n, (input, 0));
    }

    /// Feeds an input to server `n`, together with the hash of its disk result, if any.
    fn step_marked(&mut self, n: usize, hashed_input: (Input<'_>, u64)) {
        let now = self.clocks();
        let Some(process) = &self.machines[n].process else { return };
        let step = self.memo.borrow_mut().step(process, now, hashed_input);
        self.carry_out(n, &step);
    }

    fn carry_out(&mut self, n: usize, step: &Step) {
        let machine = self.machine(n);
        machine.process = Some(step.process.clone());
        let incarnation = machine.incarnation;
        for recorded in &step.actions {
            self.act(n, recorded);
            if self.machines[n].incarnation != incarnation || self.violation.is_some() {
                return;
            }
        }
        self.show_tree(n);
    }

    /// Replaces each server's process with the canonical equal one. This runs between choices, when no event is due.
    fn canonicalise(&mut self) {
        for n in 0..self.machines.len() {
            if let Some(process) = self.machines[n].process.as_ref().filter(|p| !p.rests) {
                let at_rest = self.memo.borrow_mut().rest(process);
                self.machine(n).process = Some(at_rest);
            }
        }
        self.memo.borrow_mut().evict_if_full();
    }

    /// Sets the maximum number of cached Peer steps and disk operations. The default is 50,000, and 0 clears the cache
    /// after each choice.
    pub fn remember(&self, most: usize) {
        self.memo.borrow_mut().max_entries = most;
    }

    fn show_tree(&mut self, n: usize) {
        let Some((at, replaced)) = self.machines[n].moved else { return };
        self.machine(n).moved = None;
        let machine = self.machines[n].clone();
        if let Some(process) = &machine.process {
            self.observe(Obs::Tree { node: n, tree: process.peer.tree(), at, replaced });
        }
    }

    fn act(&mut self, n: usize, recorded: &RecordedAction) {
        let RecordedAction { action, bytes, mark } = recorded;
        let incarnation = self.machines[n].incarnation;
        if !matches!(action, Action::Disk { .. } | Action::Event(Event::FsyncTook(_))) {
            self.last_visible = Some(n);
        }
        match action {
            Action::Listen(port) => self.machine(n).listening[number(*port)] = true,
            Action::Unlisten(port) => self.machine(n).listening[number(*port)] = false,
            // Simulated servers never move: their addresses identify them.
            Action::Rebind { .. } => {}
            Action::Connect { link, address, .. } => self.dial(n, *link, address),
            Action::Send { link, .. } => self.send(n, *link, bytes),
            Action::Close { link, .. } | Action::FourLetter { link, .. } => self.close(n, *link),
            Action::Pause(link) | Action::Resume(link) => {
                let paused = matches!(action, Action::Pause(_));
                let Some((at, e)) = self.find(n, *link) else { return };
                self.conns[at].ends[e].paused = paused;
                let (conn, waiting) = (self.conns[at].id, self.conns[at].ends[e].inbound.len());
                if !paused && self.conns[at].port == Port::Election {
                    self.immediate.extend((0..waiting).map(|_| Immediate::Arrive { conn, end: e }));
                }
            }
            Action::Disk { lane, ticket, op } => {
                let lane = lane_number(*lane);
                let queued = Queued { ticket: *ticket, op: op.clone(), mark: *mark };
                self.machine(n).lanes[lane].push_back(Rc::new(queued));
                if self.machines[n].lanes[lane].len() == 1 {
                    self.immediate.push_back(Immediate::Disk { node: n, incarnation, lane });
                }
            }
            Action::Login(_) => unreachable!("authentication is not configured"),
            Action::Event(event) => self.event(n, event),
            Action::Halt(halt) => self.stop(n, Down::Halt(halt)),
        }
    }

    fn event(&mut self, n: usize, event: &Event) {
        self.log(|| format!("s{} {event:?}", n + 1));
        self.machine(n).note(event);
        if let Event::RoleChanged { role: Role::Recovering, .. } = event {
            // Fsyncs complete immediately during recovery, including any that were waiting to be chosen.
            let incarnation = self.machines[n].incarnation;
            self.immediate.extend((0..2).map(|lane| Immediate::Disk { node: n, incarnation, lane }));
        }
        if let Event::SnapshotTaken { zxid, .. } = event {
            self.show_snapshot(n, *zxid);
        }
        self.observe(Obs::Server { node: n, event });
    }

    fn show_snapshot(&mut self, n: usize, zxid: Zxid) {
        let name = FileName::new(Dir::Data, &format!("snapshot.{:x}", zxid.0));
        let machine = self.machines[n].clone();
        if let Some(file) = machine.drive.disk.bytes(&name) {
            self.observe(Obs::Snapshot { node: n, zxid, file });
        }
    }

    /// Stops a server's process. All data in flight to or from it is lost.
    fn stop(&mut self, n: usize, how: Down<'_>) {
        self.log(|| format!("s{} stops: {how:?}", n + 1));
        self.machine(n).end();
        for i in 0..self.conns.len() {
            for e in 0..2 {
                if self.conns[i].ends[e].node == n {
                    self.conns[i].close(e, true);
                    self.announce(i, 1 - e);
                }
            }
        }
        if self.client.at.is_some_and(|(at, _)| at == n) {
            self.with_client(|client, _, tell| client.lost(tell));
        }
        self.observe(Obs::Stopped { node: n, how });
    }

    /// Completes the fsync at the head of this queue. The fsyncs that directly follow belong to the same choice, as
    /// long as the server has done nothing visible in between. `core/tests/integration/disk` covers a power loss
    /// between any two of them.
    fn sync(&mut self, n: usize, lane: usize) {
        let incarnation = self.machines[n].incarnation;
        self.last_visible = None;
        loop {
            self.disk(n, lane);
            self.settle();
            let more = self.violation.is_none()
                && self.machines[n].incarnation == incarnation
                && self.waits_for_choice(n, lane);
            if !more || self.last_visible == Some(n) {
                return;
            }
        }
    }

    fn disk(&mut self, n: usize, lane: usize) {
        let Some(queued) = self.machine(n).lanes[lane].pop_front() else { return };
        let (drive, outcome) = self.memo.borrow_mut().execute(&self.machines[n].drive, &queued.op, queued.mark);
        self.machine(n).drive = drive;
        let incarnation = self.machines[n].incarnation;
        self.log(|| {
            let text = format!("s{} disk {:?}", n + 1, queued.op);
            text.chars().take(160).collect()
        });
        let (result, mark) = &*outcome;
        self.step_marked(n, (Input::Disk { ticket: queued.ticket, result: result.clone() }, *mark));
        if self.machines[n].incarnation == incarnation && !self.machines[n].lanes[lane].is_empty() {
            self.immediate.push_back(Immediate::Disk { node: n, incarnation, lane });
        }
    }

    /// Returns whether the next operation in this queue completes only when the search chooses it. A recovering server
    /// does not communicate, so its fsyncs complete immediately.
    fn waits_for_choice(&self, n: usize, lane: usize) -> bool {
        self.machines[n].syncs(lane) && self.machines[n].role != Role::Recovering
    }

    // ----- checks and trace --------------------------------------------------------------------------------------

    fn observe(&mut self, what: Obs<'_>) {
        self.seq += 1;
        if self.trace.is_some()
            && let Obs::Asked { .. } | Obs::Replied { .. } | Obs::Attached { .. } = what
        {
            self.log(|| format!("client {what:?}"));
        }
        if self.violation.is_none()
            && let Err(violation) = self.checks.observe(&Observation { time_ms: self.now, seq: self.seq, what })
        {
            self.violation = Some(violation);
        }
    }

    fn log(&mut self, line: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace.push(line());
        }
    }

    /// Returns the trace lines recorded since the last call. The list is empty if tracing is disabled.
    pub fn take_trace(&mut self) -> Vec<String> {
        self.trace.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Returns a hash of the servers, the client's inputs, the data in flight, the state of the checks and the
    /// remaining bounds. States with the same hash behave identically from here on.
    #[must_use]
    pub fn digest(&self) -> u64 {
        debug_assert!(self.immediate.is_empty(), "no event should be pending between choices");
        let mut mark = StateHasher::default();
        for machine in &self.machines {
            machine.mark(&mut mark);
        }
        for c in &self.conns {
            for end in &c.ends {
                mark.write_u64(end.node as u64 | u64::from(end.open) << 8 | u64::from(end.paused) << 9);
                mark.write_u64(end.link.0 ^ (number(c.port) as u64) << 48);
                mark.write_usize(end.inbound.len());
                for item in &end.inbound {
                    mark.write(item.as_deref().unwrap_or_default());
                }
            }
        }
        mark.write_i64(self.now);
        mark.write_i64(self.last_disruption);
        mark.write_u64(self.client.input_hash.finish());
        for left in [self.left.writes, self.left.crashes, self.left.cuts, self.left.lapses] {
            mark.write_u32(left);
        }
        self.checks.hash_state(&mut mark);
        mark.finish()
    }
}

fn remote(node: usize) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, node as u8)), 40_000)
}

/// Returns the run specification for a search: small files, no random faults, and no snapshots except those that a
/// leader sends.
fn spec(bounds: &Bounds, mutant: Option<&str>) -> RunSpec {
    let mut spec = RunSpec { seed: 1, mutant: mutant.map(str::to_owned), ..RunSpec::default() };
    spec.topology.voters = bounds.servers;
    spec.topology.clients = 1;
    spec.timing.session_ms = [1_000_000, 1_000_000];
    spec.timing.snap_count = 1_000;
    spec.timing.window = 100;
    spec.timing.epoch_len = 1_000;
    spec.limits.prealloc = 0;
    spec.limits.purge_ticks = 0;
    spec
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The leader and the server exchange pings forever, and that traffic must not postpone the L1 time limit.
    #[test]
    fn server_that_never_serves_violates_l1_despite_pings() {
        let bounds = Bounds { servers: 3, writes: 0, crashes: 0, cuts: 0, lapses: 0 };
        let mut state = State::start(&bounds, None, false).expect("the ensemble should start");
        state.machine(0).serves = false;
        let found = (0..50_000).find_map(|n| {
            let choice = *state.choices().first().unwrap_or_else(|| panic!("no choice is left after {n} choices"));
            state.take(choice).err()
        });
        let found = found.expect("the time limit should be reached");
        assert_eq!(found.invariant, "L1");
        assert!((60_000..62_000).contains(&(found.at_ms - 1_000)), "{found:?}");
    }
}
