//! The simulator's event loop, with one queue, one virtual clock and one seed. It executes each Peer's actions one
//! effect at a time.

pub(crate) mod application;
mod auth;
mod cases;
mod checksums;
pub(crate) mod client;
mod clients;
pub mod conversation;
mod disks;
mod external_conns;
mod faults;
pub(crate) mod healing;
pub(crate) mod hook;
mod journal;
mod lifecycle;
mod links;
pub(crate) mod machines;
mod member_files;
mod mixed;
mod name_service;
pub(crate) mod network;
pub(crate) mod node;
pub(crate) mod operators;
pub(crate) mod process;
mod queue;
mod resumption;

use crate::spec::setup;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use quorate_core::config::{Configuration, PeerConfig};
use quorate_core::error::CloseReason;
use quorate_core::event::{Action, Dir, Event, FileName, Input, Payload, Port, Role};
use quorate_core::ids::{Epoch, SessionId, Zxid};
use quorate_core::knob::Knob;
use quorate_core::sasl::CredentialStore;

use crate::Options;
use crate::base::time::Micros;
use crate::base::time::NEVER;
use crate::check::answer::Znode;
use crate::check::coverage::Recorder;
use crate::check::fact::Kind;
use crate::check::fact::Origin;
use crate::check::observe::{Check, Down, Obs, Outcome, Verdict, Violation};
use crate::check::trigger::{TriggerKind, Triggers};
use crate::report::costs::Ledger;
use crate::report::{Reporter, Wire};
use crate::spec::effect::Effect;
use crate::spec::quorum::Quorum;
use crate::spec::{At, ExplicitOp, RunSpec, When};
use crate::world::client::Client;
use crate::world::faults::FaultState;
use crate::world::healing::Progress;
use crate::world::hook::{Judges, Moment};
use crate::world::journal::Journal;
use crate::world::network::{ConnId, End, Network, Sent};
use crate::world::node::Node;
use crate::world::operators::Operators;
use crate::world::process::Process;
use crate::world::queue::{Queue, SimEvent};
pub(crate) use external_conns::ExternalConn;

/// Shared buffers above this size in bytes are hashed only once, because a configuration of a thousand servers is sent
/// to all of them.
const LARGE_BUFFER_BYTES: usize = 32 << 10;

/// The state of the generated workload.
#[derive(Debug)]
pub(crate) struct WorkloadState {
    /// The number of operations that remain to be generated.
    pub(crate) left: u64,
    /// The share of writes among generated operations, per thousand.
    pub(crate) writes_permille: u64,
    /// The time and the tick at which the remaining operations were last topped up.
    pub(crate) refilled: (Micros, i64),
    /// The operations sent so far, if the run is being recorded.
    pub(crate) recorded: Option<Vec<ExplicitOp>>,
}

/// Counters that are reported in the [`Outcome`].
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) messages: u64,
    pub(crate) client_messages: u64,
    pub(crate) commits: u64,
}

/// The history of leadership changes in a run.
#[derive(Debug)]
pub(crate) struct Leadership {
    /// The number of leaders that were established.
    pub(crate) count: u64,
    /// The maximum number of transactions per epoch.
    pub(crate) epoch_len: u32,
    /// The last time that a new election may have been needed without a fault: the leader exhausted the zxid counter,
    /// a knob made it step down, or the configuration changed.
    pub(crate) disrupted_at: Micros,
    /// The version of the newest active configuration, or -1 until one was reported.
    members: i64,
    /// The last time that a leader was established. All session timeouts restart then.
    pub(crate) established_at: Micros,
    /// When a leader was last asked to stop or to transfer leadership, and its epoch.
    pub(crate) transfer_at: Option<(Micros, Epoch)>,
}

/// The reasons for which some checks are relaxed.
#[derive(Debug, Default)]
pub(crate) struct Relaxations {
    /// Whether a fault outside the fault model has occurred.
    pub(crate) outside_fault_model: bool,
    /// Whether a server may have received corrupted bytes.
    pub(crate) bytes_corrupted: bool,
    /// Whether a server's clock has stood still or run at another rate.
    pub(crate) has_bad_clock: bool,
    /// Whether the healed quorum needed extra recovery; see [`Outcome::widened`].
    pub(crate) extra_recovery: bool,
}

/// The complete state of a simulation run.
pub(crate) struct World<'a> {
    pub(crate) spec: &'a RunSpec,
    /// See [`RunSpec::has_checksums`].
    has_checksums: bool,
    pub(crate) ensemble: Arc<Configuration>,
    pub(crate) now: Micros,
    pub(crate) queue: Queue,
    pub(crate) nodes: Vec<Node>,
    pub(crate) net: Network,
    /// One for each server, from the first fault on names.
    resolvers: Vec<name_service::Resolver>,
    pub(crate) clients: Vec<Client>,
    pub(crate) journal: Journal<'a>,
    pub(crate) faults: FaultState,
    pub(crate) progress: Progress,
    /// The servers that clients may connect to.
    pub(crate) attachable: Vec<usize>,
    pub(crate) work: WorkloadState,
    pub(crate) counters: Counters,
    pub(crate) leadership: Leadership,
    /// The quorum rule of the newest active configuration.
    pub(crate) voters: Quorum,
    pub(crate) operators: Operators,
    pub(crate) mixed: mixed::Mixed,
    /// The judges change their own state while they read the world.
    judges: RefCell<Box<dyn Judges>>,
    /// The knobs that servers have used, and the cases that operators have reached.
    triggers: Triggers,
    /// When a leader first declared each session expired.
    pub(crate) expired: BTreeMap<SessionId, Micros>,
    /// The server whose code is running, so that a panic can be attributed to it.
    running: Option<usize>,
    between: Option<crate::StepCallback<'a>>,
    pub(crate) over: Option<Verdict>,
    pub(crate) relaxations: Relaxations,
    /// Present if the checks can resume after an operator's step.
    resumption: Option<Box<resumption::Resumption>>,
    /// The closed ends of half-open connections.
    pub(crate) lost: Vec<End>,
    /// Connections opened from outside the simulation.
    pub(crate) external_conns: BTreeMap<ConnId, ExternalConn>,
    pub(crate) application: application::Application,
    /// Server configurations that override those derived from the spec.
    pub(crate) config_overrides: Vec<PeerConfig>,
    /// The credentials of every server. Without them, each derives its own from the spec.
    pub(crate) credentials: Option<CredentialStore>,
    /// The znodes that the scenario asks about, once they have been read.
    znodes: Option<BTreeMap<String, Znode>>,
}

/// Returns the message of a panic.
pub(crate) fn panic_text(panic: &(dyn std::any::Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("panic without a message")
}

impl<'a> World<'a> {
    pub(crate) fn new(
        spec: &'a RunSpec,
        check: &'a mut dyn Check,
        judges: Box<dyn Judges>,
        options: Options<'a>,
    ) -> Self {
        let hosts = spec.servers() + spec.topology.clients as usize;
        let names = |text: &str| crate::base::names::hosts(text, spec.servers(), hosts);
        let Options { trace, messages, tail, picture, between, .. } = options;
        let reporter = Reporter::new(trace, messages, tail, picture, spec.servers());
        let wire = reporter.as_ref().filter(|r| r.wants_messages()).map(|_| Box::new(Wire::new(spec.servers())));
        let mut world = Self {
            spec,
            ensemble: setup::ensemble(spec),
            now: 0,
            queue: Queue::new(spec.servers()),
            nodes: (0..spec.servers()).map(|n| Node::new(spec, n)).collect(),
            net: Network::new(&spec.network, spec.seed, &names, wire).sized(&spec.limits),
            clients: (0..spec.topology.clients as usize).map(|n| Client::new(spec, n)).collect(),
            journal: Journal::new(check, reporter, spec),
            faults: FaultState::new(spec),
            progress: Progress::default(),
            attachable: (0..spec.servers().min(spec.topology.attachable as usize)).collect(),
            work: WorkloadState {
                // Without clients that work, no operations can be performed.
                left: if spec.worker(0).1 == 0 { 0 } else { u64::from(spec.workload.generate.ops) },
                writes_permille: crate::spec::workload::writes_permille(spec),
                refilled: (0, 0),
                recorded: options.record.then(Vec::new),
            },
            counters: Counters::default(),
            voters: Quorum::of(&spec.topology),
            operators: Operators::new(spec),
            mixed: mixed::Mixed::new(spec),
            judges: RefCell::new(judges),
            triggers: Triggers::default(),
            expired: BTreeMap::new(),
            leadership: Leadership {
                count: 0,
                epoch_len: setup::epoch_len(spec),
                disrupted_at: 0,
                members: -1,
                established_at: 0,
                transfer_at: None,
            },
            running: None,
            between,
            over: None,
            relaxations: Relaxations::default(),
            resumption: (spec.settings.resumes_checks == Some(true))
                .then(|| resumption::Resumption::new(spec.servers())),
            lost: Vec::new(),
            resolvers: Vec::new(),
            external_conns: BTreeMap::new(),
            application: application::Application::default(),
            config_overrides: Vec::new(),
            // Building a store is costly, and only an impostor's differs from the others.
            credentials: ((spec.topology.sasl || spec.topology.quorum_logins) && setup::impostor(spec).is_none())
                .then(|| setup::credential_store(spec, 0)),
            znodes: None,
            has_checksums: spec.has_checksums(),
        };
        world.journal.coverage = options.reach.then(|| Recorder::new(spec.servers()));
        world.journal.ledger = world.spec.settings.is_production().then(|| Ledger::new(spec));
        world
    }

    /// Runs the simulation to its end. Also returns how often it triggered each rule, knob, exception and case.
    pub(crate) fn run(mut self) -> (Outcome, Triggers) {
        self.play();
        let triggers = self.take_triggers();
        (self.outcome(), triggers)
    }

    /// Executes all events of the run.
    pub(crate) fn play(&mut self) {
        self.prepare();
        self.catch_panic(Self::execute_all);
    }

    /// Installs the initial disks and schedules the start of every server.
    pub(crate) fn boot_all(&mut self) {
        for n in 0..self.nodes.len() {
            crate::spec::initial::install(self.spec, n, &mut self.nodes[n].disk);
            self.nodes[n].booting = true;
            // Stagger the starts, because real machines do not boot simultaneously.
            let at = self.nodes[n].crash_stream.below(20_000);
            self.queue.push(at, SimEvent::Boot { node: n as u32, incarnation: 0 });
        }
    }

    fn prepare(&mut self) {
        self.boot_all();
        self.schedule_faults();
        self.schedule_procedures();
        for c in 0..self.clients.len() {
            self.schedule_client(c);
        }
        for (i, op) in self.spec.workload.explicit.iter().enumerate() {
            match op.at {
                At::Us { us } => self.list_operation(us, i),
                At::Tick { tick } => self.queue.push(self.ticks(tick), SimEvent::Operation(i as u32)),
                At::Effect { .. } | At::After { .. } | At::Request { .. } => {}
            }
        }
        self.queue.push(self.ticks(self.spec.timing.fault_ticks), SimEvent::Heal);
    }

    /// Converts `n` ticks to microseconds.
    pub(crate) fn ticks(&self, n: i64) -> Micros {
        u64::try_from(n.saturating_mul(self.spec.timing.tick_ms)).unwrap_or(0).saturating_mul(1000)
    }

    /// Calls `act`, and turns a panic in it into a violation.
    fn catch_panic(&mut self, act: impl FnOnce(&mut Self)) {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| act(self))) {
            let (at_ms, node, text) = (self.journal.ms(), self.running, panic_text(&*panic).to_owned());
            self.journal.violated(Violation { invariant: "panic", at_ms, node, text, earlier: None });
        }
    }

    fn execute_all(&mut self) {
        let end = self.ticks(self.spec.timing.max_ticks);
        while self.over.is_none() && self.journal.violation.is_none() {
            let Some((at, plan)) = self.queue.pop() else { break };
            if at > end {
                self.out_of_time();
                break;
            }
            self.at(at, plan);
        }
    }

    /// Passes the message events since the last call to the reporter.
    pub(crate) fn report_messages(&mut self) {
        if let (Some(wire), Some(reporter)) = (&mut self.net.messages, &mut self.journal.reporter)
            && wire.has_news()
        {
            wire.take().iter().for_each(|fact| reporter.fact(fact));
        }
    }

    /// Advances the virtual time to `at` and executes one event.
    pub(crate) fn at(&mut self, at: Micros, plan: SimEvent) {
        self.now = at;
        self.journal.now = at;
        if let Some(wire) = &mut self.net.messages {
            wire.now = at;
        }
        self.show(&Moment::Time);
        self.execute(plan);
        self.inject_at_requests();
        if self.resumption.is_some() {
            self.try_to_resume();
        }
        self.report_messages();
    }

    /// Injects the steps whose request was sent in the current event, and so has not reached a server yet.
    fn inject_at_requests(&mut self) {
        for (i, sender) in std::mem::take(&mut self.journal.requests.due) {
            self.journal.requests.sender = sender;
            self.execute(SimEvent::Inject(i as u32));
        }
    }

    fn execute(&mut self, plan: SimEvent) {
        match plan {
            SimEvent::Wake { node, incarnation } => self.wake(node as usize, incarnation),
            SimEvent::Boot { node, incarnation } => self.boot(node as usize, incarnation),
            SimEvent::Resume { node, incarnation } => self.resume(node as usize, incarnation),
            SimEvent::Disk { node, incarnation, lane } => self.disk_done(node as usize, incarnation, usize::from(lane)),
            SimEvent::Auth { node, incarnation } => self.deliver_auth_result(node as usize, incarnation),
            SimEvent::Command { node, incarnation, stop } => self.command(node as usize, incarnation, stop),
            SimEvent::Drain { host, incarnation } => self.drain(host as usize, incarnation),
            SimEvent::Syn(conn) => self.syn(conn),
            SimEvent::Refuse(conn) => self.refuse(conn, false),
            SimEvent::Reset(conn) => self.refuse(conn, true),
            SimEvent::Deliver { conn, dir } => self.deliver(conn, usize::from(dir)),
            SimEvent::Announce(conn) => self.announce(conn),
            SimEvent::Client { client, turn } => self.client_turn(client as usize, turn),
            SimEvent::Generate(i) => self.generate(i as usize),
            // A fault after the fault period could hit the healed quorum, so it is skipped.
            SimEvent::Inject(_) if self.faults.over => {}
            SimEvent::Inject(i) => self.inject_listed(i as usize),
            SimEvent::Release(id) => self.release(id),
            SimEvent::TearOverdue(id) => self.tear_overdue(id),
            SimEvent::Stage(i) => self.stage(i as usize),
            SimEvent::Flap { node, on } => self.flap(node as usize, on),
            SimEvent::Lost(i) => self.notify_lost(i),
            SimEvent::Gone(conn) => self.hang_up(conn, 0, true),
            SimEvent::Operation(i) => self.operation(i as usize),
            SimEvent::Scale if self.operators.orchestrator.is_some() => self.orchestrate(),
            SimEvent::Scale if self.operators.site.is_some() => self.operate(),
            SimEvent::Scale if self.operators.fleet.is_some() => self.run_fleet(),
            SimEvent::Scale => self.continue_scaling(),
            SimEvent::Poll => self.poll_server(),
            SimEvent::ForceMembers => self.force_members(),
            SimEvent::Heal => self.heal(),
            SimEvent::CheckLiveness => self.follow_recovery(),
        }
    }

    fn take_triggers(&mut self) -> Triggers {
        let mut triggers = std::mem::take(&mut self.triggers);
        triggers.merge(self.journal.cases.finish());
        self.judges.borrow().count(&mut triggers);
        self.journal.check().count_exceptions(&mut triggers);
        triggers
    }

    fn outcome(mut self) -> Outcome {
        let violation = self.journal.violation.take();
        let verdict = match (&violation, self.over) {
            (_, Some(verdict)) => verdict,
            (Some(_), None) => Verdict::Violation,
            (None, None) => Verdict::Pass,
        };
        for id in std::mem::take(&mut self.net.faults_hit) {
            self.faults.mark_effective(id);
        }
        self.report_messages();
        (0..self.nodes.len()).for_each(|n| self.report_unfinished_disk_ops(n));
        if let Some(reporter) = &mut self.journal.reporter {
            reporter.mark_effective(self.faults.all_effective());
        }
        let (results, outside) = (self.take_results(), self.are_checks_suspended());
        Outcome {
            results,
            seed: self.spec.seed,
            verdict,
            digest: self.journal.digest.value(),
            commits: self.counters.commits,
            leader_changes: self.leadership.count.saturating_sub(1),
            faults_effective: self.faults.count(),
            effective: self.faults.effective(),
            outside,
            widened: self.relaxations.extra_recovery,
            messages: self.counters.messages,
            packets: self.nodes.iter().map(Node::packets).sum(),
            typed: 0,
            client_messages: self.counters.client_messages,
            replies: self.clients.iter().map(|c| c.replies).sum(),
            end_ms: (self.now / 1000) as i64,
            violation,
            took: self.faults.all_effective().collect(),
            faults: self.faults.injected,
            struck: self.faults.injected_at,
            unfinished: (self.faults.over && self.work.left > 0) || self.spec.workload.unfinished,
            ops: self.work.recorded.unwrap_or_default(),
            reached: self.journal.coverage.take().map(|r| r.reached),
            tail: self.journal.take_tail(),
        }
    }

    /// Passes one input to a server and executes the resulting actions.
    pub(crate) fn step(&mut self, n: usize, input: Input<'_>) {
        self.push_input(n, input);
        self.end_turn(n);
    }

    /// Passes one input of a batch to a server, as the real event loop does with all ready inputs. The resulting
    /// actions are executed, except for log writes, which the server buffers until the batch ends.
    pub(crate) fn push_input(&mut self, n: usize, input: Input<'_>) {
        self.show(&Moment::Input(n, &input));
        let node = &mut self.nodes[n];
        let Some(process) = &mut node.process else { return };
        let now = node.clock.now(self.now);
        if let Some(slow) = node.active_faults.slow_steps {
            node.busy_until = node.busy_until.max(self.now) + slow.value;
        }
        self.running = Some(n);
        process.gather(now, input, &mut node.out);
        self.running = None;
        self.execute_actions(n);
        self.show(&Moment::InputHandled(n));
    }

    /// Ends a batch of inputs and flushes the buffered log writes. Sent bytes drain if the window has space, and the
    /// server is notified of that before any other input.
    pub(crate) fn end_turn(&mut self, n: usize) {
        self.flush(n);
        if self.report_drained(n) {
            self.flush(n);
            self.schedule_drain(n);
        }
        self.schedule_wake(n);
        let node = &mut self.nodes[n];
        if let (Some(between), Some(Process::Server(peer))) = (&mut self.between, &mut node.process) {
            between(peer, &mut node.out);
        }
    }

    fn flush(&mut self, n: usize) {
        let node = &mut self.nodes[n];
        let Some(process) = &mut node.process else { return };
        self.running = Some(n);
        process.flush(node.clock.now(self.now), &mut node.out);
        self.running = None;
        self.execute_actions(n);
        self.show(&Moment::TurnEnded(n));
    }

    fn execute_actions(&mut self, n: usize) {
        if self.nodes[n].out.actions().is_empty() {
            return;
        }
        let mut out = std::mem::take(&mut self.nodes[n].out);
        let incarnation = self.nodes[n].incarnation;
        for action in out.actions() {
            let effect = match action {
                Action::Send { link, payload } => self.nodes[n]
                    .port_of(*link)
                    .map(|port| Effect::of_send(port, if port == Port::Client { out.bytes_of(payload) } else { &[] })),
                action => Effect::of_action(action),
            };
            if effect.is_some_and(|e| self.effect(n, e, When::Before)) {
                break;
            }
            let sent = match action {
                Action::Send { payload, .. } => {
                    let shared = if let Payload::Shared(b) = payload { Some(b) } else { None };
                    Sent { bytes: out.bytes_of(payload), shared, payload: None }
                }
                _ => Sent::bytes(&[]),
            };
            self.show(&Moment::Action(n, action, sent.bytes));
            self.act(n, action, &sent);
            if self.nodes[n].incarnation != incarnation || effect.is_some_and(|e| self.effect(n, e, When::After)) {
                break;
            }
        }
        let node = &mut self.nodes[n];
        if node.incarnation != incarnation {
            return;
        }
        out.clear();
        node.out = out;
        self.show_tree(n);
    }

    /// Passes the server's tree to the checks if it has changed.
    fn show_tree(&mut self, n: usize) {
        let Some((at, replaced)) = self.nodes[n].moved.take() else { return };
        if let Some(peer) = self.nodes[n].server() {
            self.journal.observe(Obs::Tree { node: n, tree: peer.tree(), at, replaced });
            self.journal.inspect(n, peer, &self.nodes[n].disk);
        }
    }

    /// Passes a completed snapshot to the checks.
    fn show_snapshot(&mut self, n: usize, zxid: Zxid) {
        // The driver compresses a file by its suffix, so the simulated disk has the plain bytes under any name.
        let disk = &self.nodes[n].disk;
        let name = disk.names(Dir::Data).find(|name| crate::disk::formats::snapshot_zxid(name) == Some(zxid));
        if let Some(file) = name.and_then(|name| disk.bytes(&FileName::new(Dir::Data, name))) {
            self.journal.observe(Obs::Snapshot { node: n, zxid, file });
        }
    }

    /// Schedules the server's next timer.
    pub(crate) fn schedule_wake(&mut self, n: usize) {
        let of_names = self.names_deadline(n);
        let node = &mut self.nodes[n];
        let Some(process) = &node.process else { return };
        let Some(deadline) = process.next_deadline().into_iter().chain(of_names).min() else { return };
        let mut at = node.clock.when(self.now, deadline).max(self.now + 50);
        if let Some(late) = node.active_faults.late_timers {
            at = at.div_ceil(late.value) * late.value;
        }
        if at < node.wake_at && !node.paused {
            node.wake_at = at;
            let incarnation = node.incarnation;
            if self.effect(n, Effect::SetTimer, When::Before) {
                return;
            }
            self.queue.push(at, SimEvent::Wake { node: n as u32, incarnation });
            self.effect(n, Effect::SetTimer, When::After);
        }
    }

    fn wake(&mut self, n: usize, incarnation: u32) {
        let node = &mut self.nodes[n];
        if node.incarnation != incarnation || node.wake_at != self.now {
            return;
        }
        node.wake_at = NEVER;
        if node.paused {
            return;
        }
        if let Some(slow) = node.active_faults.slow_steps
            && node.busy_until > self.now
        {
            node.wake_at = node.busy_until;
            self.queue.push(node.busy_until, SimEvent::Wake { node: n as u32, incarnation });
            self.faults.mark_effective(slow.fault_id);
            return;
        }
        if let Some(late) = node.active_faults.late_timers {
            self.faults.mark_effective(late.fault_id);
        }
        self.serve_names(n);
        let node = &self.nodes[n];
        let due = node.process.as_ref().and_then(Process::next_deadline);
        if due.is_some_and(|ms| ms <= node.clock.now(self.now).mono_ms) {
            self.journal.digest.number(self.now ^ ((n as u64) << 48));
            self.step(n, Input::Tick);
        } else {
            self.schedule_wake(n);
        }
    }

    fn act(&mut self, n: usize, action: &Action, sent: &Sent<'_>) {
        let digest = &mut self.journal.digest;
        digest.number(self.now ^ ((n as u64) << 48));
        match action {
            Action::Listen(port) => self.nodes[n].listen(*port, true),
            Action::Unlisten(port) => self.nodes[n].listen(*port, false),
            Action::Rebind { port, address } => self.nodes[n].bind(*port, address),
            Action::Connect { link, port, address } => {
                digest.number(link.0);
                self.dial(n, *link, *port, address);
            }
            Action::Send { link, .. } => {
                digest.number(link.0);
                match sent.shared {
                    Some(b) if b.len() > LARGE_BUFFER_BYTES => digest.number(self.nodes[n].hash_of(b)),
                    _ => digest.bytes(sent.bytes),
                }
                if self.nodes[n].port_of(*link) == Some(Port::Client) {
                    self.show(&Moment::Frames(n, *link, sent.bytes));
                }
                self.send(n, *link, sent);
            }
            Action::Close { link, why } => {
                digest.number(link.0 ^ 1);
                if let Some(reporter) = &mut self.journal.reporter {
                    let who = Origin::Server(n as u32);
                    reporter.note(self.now, who, Kind::Closed, [0; 4], format_args!("closes a connection: {why}"));
                }
                self.show(&Moment::Close(n, *link, why));
                self.close(n, *link, matches!(why, CloseReason::Timeout(_)));
            }
            Action::FourLetter { link, .. } => self.close(n, *link, false),
            Action::Pause(link) => self.read(n, *link, false),
            Action::Resume(link) => self.read(n, *link, true),
            Action::Disk { lane, ticket, op } => {
                digest.number(ticket.0 ^ 2);
                self.queue_disk(n, *lane, *ticket, op.clone());
            }
            Action::Login(step) => self.start_auth_step(n, step),
            Action::Event(event) => self.event(n, event),
            Action::Halt(halt) => self.stop_and_restart(n, Down::Halt(halt)),
        }
    }

    fn event(&mut self, n: usize, event: &Event) {
        match event {
            Event::KnobUsed(knob) => {
                self.triggers.add(TriggerKind::Knob, knob.name(), 1);
                if *knob == Knob::EarlyStepDown {
                    self.leadership.disrupted_at = self.now;
                }
            }
            Event::Decided(_) => self.counters.commits += 1,
            Event::SessionExpired { session, .. } => {
                self.expired.entry(*session).or_insert(self.now);
                self.show(&Moment::Expiry(n, *session));
            }
            Event::Elected { .. } => self.nodes[n].elected_at = self.now,
            Event::Proposed { zxid, .. } if zxid.counter() == self.leadership.epoch_len => {
                self.leadership.disrupted_at = self.now;
            }
            // Once such a member is back, the role `leader` must mean that of the ensemble again.
            Event::RoleChanged { role: Role::Standalone, .. }
                if self.nodes[n].active_faults.standalone && self.spec.settings.resumes_checks == Some(true) => {}
            Event::RoleChanged { role: Role::Standalone, .. } => self.faults.roles.established(n, Epoch::MAX),
            Event::Established { epoch, .. } => {
                self.faults.roles.established(n, *epoch);
                self.leadership.count += 1;
                self.leadership.established_at = self.now;
                self.record_diverged_leader(n);
            }
            Event::RoleChanged { role: Role::Recovering, .. } => self.record_lost_memory(n),
            Event::Recovered { last_logged, health, .. } => self.record_recovery(n, *last_logged, *health),
            Event::NewLeaderAcked { .. } => self.record_sync(n),
            Event::Durable(zxid) => self.nodes[n].ground_truth.durable = *zxid,
            Event::EpochAccepted(epoch) => self.nodes[n].ground_truth.accepted = *epoch,
            Event::Applied { zxid, .. } => {
                let replaced = self.nodes[n].moved.is_some_and(|(_, replaced)| replaced);
                self.nodes[n].moved = Some((*zxid, replaced));
            }
            Event::TreeReplaced { zxid, .. } => self.nodes[n].moved = Some((*zxid, true)),
            Event::SnapshotTaken { zxid, .. } => self.show_snapshot(n, *zxid),
            Event::MembersInForce { version, text } => {
                self.on_new_members(n);
                if *version > self.leadership.members {
                    self.leadership.members = *version;
                    self.voters = Quorum::of_members(&String::from_utf8_lossy(text));
                    if *version > 0 {
                        self.leadership.disrupted_at = self.now;
                    }
                }
                self.write_members(n, text);
            }
            _ => {}
        }
        self.follow_history(n, event);
        self.operators.rescuer.observe(event);
        self.mixed.observe(n, event);
        if self.spec.topology.next_files {
            self.write_proposed(n, event);
        }
        self.journal.observe(Obs::Server { node: n, event });
        self.observe_join(n, event);
        self.operators.site.iter_mut().for_each(|site| site.observe(n, event));
        self.operators.fleet.iter_mut().for_each(|fleet| fleet.observe(n, event));
        self.show(&Moment::Event(n, event));
    }

    /// Ends the run with this verdict and violation.
    fn fail(&mut self, verdict: Verdict, violation: Violation) {
        self.journal.violated(violation);
        self.over = Some(verdict);
    }
}
