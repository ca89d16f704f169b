//! The servers of `quorate dev`. Each runs on its own thread and is restarted after a panic, and all are stopped
//! together.

mod partition;
mod tap;

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use quorate_config::data_dir::DirLock;
use quorate_config::{Environment, ListenAddress, ServerConfig, load};
use quorate_core::config::Ensemble;
use quorate_core::event::{AdminCommand, Event, Role};
use quorate_core::ids::{Epoch, Sid};
use quorate_core::peer::Peer;
use quorate_daemon::host::Killed;
use quorate_net::{ExitReason, Remote};
use quorate_proxy::{Journal, Proxy, server_number};
use quorate_sim::report::story::StoryEvent;
use quorate_support::exit::Exit;
use quorate_support::logging;
use tracing::{error, warn};

use super::action::Separation;
use super::ledger::Ledger;
use super::plan::Site;
use crate::member;

/// The delay before a server that panicked is restarted.
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// How long to wait for the servers to stop before the process exits anyway.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a server's thread may take to run an inspection.
const INSPECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// The file descriptors of one client connection: one in the server and two in the proxy.
const FILES_PER_CONNECTION: usize = 3;

/// A function that reads a server's state on the server's thread.
type Inspection = Box<dyn FnOnce(&Peer) + Send>;

/// The role in which a server serves clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Service {
    pub(super) role: Role,
    pub(super) epoch: Epoch,
}

/// The state of one server that other threads can see and change.
#[derive(Debug, Default, Clone)]
pub(super) struct ServerSlot {
    pub(super) sid: Sid,
    /// The handle to the server's most recent run.
    pub(super) remote: Option<Remote>,
    inspections: Option<Sender<Inspection>>,
    /// Whether the user has stopped or killed the server and not started it again.
    pub(super) stopped: bool,
    /// Why the server stopped itself after the user had started it again.
    pub(super) start_error: Option<String>,
    /// Whether the server's event loop exists. It lags behind `stopped`.
    pub(super) running: bool,
    /// Whether the user has paused the server.
    pub(super) paused: bool,
    /// Whether the event loop is blocked. It lags behind `paused`.
    pub(super) frozen: bool,
    /// `None` while the server does not serve clients.
    pub(super) service: Option<Service>,
    /// The address to which clients connect, which belongs to the proxy.
    pub(super) client_port: u16,
    pub(super) admin_port: Option<u16>,
    /// Whether a requested stop has not completed yet. The user may start the server again before it does.
    stop_pending: bool,
    /// Set to make the server exit at once, without a graceful shutdown.
    killed: Arc<AtomicBool>,
    /// The addresses of the server's quorum and election ports.
    pub(super) addresses: Vec<SocketAddr>,
    /// The servers from which this one is partitioned, for each kind of [`Separation`].
    cut: BTreeSet<Sid>,
    silent: BTreeSet<Sid>,
    /// The faults that the server's most recent run applies to itself.
    faults: Arc<tap::Faults>,
    /// Whether that run has torn a write, and only waits to be killed.
    pub(super) torn: bool,
}

impl ServerSlot {
    /// Takes the ports from a configuration. A removed server has no ports there, and keeps its previous ones.
    fn configure(&mut self, config: &ServerConfig) {
        let ports = [&config.quorum, &config.election].into_iter().flatten().map(|bind| bind.port);
        let addresses: Vec<_> = ports.map(loopback).collect();
        if !addresses.is_empty() {
            self.addresses = addresses;
        }
        self.sid = config.peer.sid;
        self.client_port = config.client.as_ref().map_or(self.client_port, |bind| bind.port);
        self.admin_port = config.http.admin.as_ref().map(|admin| admin.bind.port);
    }

    const fn separated(&mut self, kind: Separation) -> &mut BTreeSet<Sid> {
        match kind {
            Separation::Cut => &mut self.cut,
            Separation::Silent => &mut self.silent,
        }
    }

    /// Returns the role of a server that serves clients and that the user has not stopped.
    pub(super) fn role(&self) -> Option<Role> {
        self.service.filter(|_| !self.stopped).map(|service| service.role)
    }
}

pub(super) fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

/// Returns the newest established leader. A paused or partitioned leader keeps its role after it has been replaced.
pub(super) fn leader(slots: &[ServerSlot]) -> Option<Sid> {
    let newest = slots.iter().filter_map(|slot| slot.service).map(|service| service.epoch).max();
    let leads = |slot: &&ServerSlot| matches!(slot.role(), Some(Role::Leading | Role::Standalone));
    slots.iter().filter(leads).find(|slot| slot.service.map(|service| service.epoch) == newest).map(|slot| slot.sid)
}

/// Returns whether there is a leader, and every server that is not stopped serves clients in its epoch.
pub(super) fn is_settled(slots: &[ServerSlot]) -> bool {
    let Some(leader) = leader(slots).and_then(|sid| slots.iter().find(|slot| slot.sid == sid)) else { return false };
    let epoch = |slot: &ServerSlot| slot.service.map(|service| service.epoch);
    slots.iter().all(|slot| slot.stopped || (!slot.paused && epoch(slot) == epoch(leader)))
}

/// The state that the servers' threads and the control threads share.
#[derive(Debug)]
struct Shared {
    stopping: AtomicBool,
    panics: AtomicU32,
    slots: Mutex<Vec<ServerSlot>>,
    /// Signalled when a slot changes or the whole cluster is stopping.
    woken: Condvar,
    /// The newest configuration that any server has activated. It is empty for a standalone server.
    members: Mutex<Ensemble>,
    events: Sender<ClusterEvent>,
    proxy: Proxy,
    journal: Arc<Journal>,
    ledger: Ledger,
    site: OnceLock<Site>,
}

impl Shared {
    fn slots(&self) -> MutexGuard<'_, Vec<ServerSlot>> {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }
    fn update(&self, index: usize, change: impl FnOnce(&mut ServerSlot)) {
        change(&mut self.slots()[index]);
        self.woken.notify_all();
    }
    /// Records the role in which a server serves clients. `history` is the last zxid in its log.
    fn set_service(&self, index: usize, service: Option<Service>, history: Option<i64>) {
        let mut slots = self.slots();
        let led_before = leader(&slots);
        slots[index].service = service;
        self.journal.record(service_event(&slots[index], history));
        if let Some(sid) = leader(&slots).filter(|sid| Some(*sid) != led_before) {
            self.ledger.elected(sid);
        }
        self.woken.notify_all();
    }
    /// Records a configuration that a server has activated, unless a newer one is known.
    fn set_members(&self, text: &str) {
        let mut members = self.members.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(newer) = Ensemble::read(text).filter(|newer| newer.version > members.version) else { return };
        *members = newer.clone();
        drop(members);
        self.journal.record(StoryEvent::Configuration(text));
        let mut slots = self.slots();
        for slot in slots.iter_mut() {
            if let Some(member) = newer.member(slot.sid) {
                let address = |address: &str| loopback(ListenAddress::of(address).port);
                slot.addresses = vec![address(&member.quorum), address(&member.election)];
            }
        }
        apply_partitions(&slots);
    }
    fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::SeqCst)
    }
    /// Registers a starting server, so that [`ClusterControl::stop`] can reach it. If a stop was already requested, the
    /// server is shut down at once.
    fn register(&self, index: usize, remote: Remote, inspections: Sender<Inspection>) {
        let mut slots = self.slots();
        if self.is_stopping() || slots[index].stopped {
            remote.send(AdminCommand::Shutdown);
        }
        let slot = &mut slots[index];
        slot.remote = Some(remote);
        slot.inspections = Some(inspections);
        slot.running = true;
        apply_partitions(&slots);
        self.woken.notify_all();
    }
    /// Called after a server has exited. Waits while the user keeps it stopped, and returns whether it should run
    /// again.
    fn wait_for_restart(&self, index: usize) -> bool {
        let mut slots = self.slots();
        if !std::mem::take(&mut slots[index].stop_pending) {
            return false;
        }
        while slots[index].stopped && !self.is_stopping() {
            slots = self.woken.wait(slots).unwrap_or_else(PoisonError::into_inner);
        }
        !self.is_stopping()
    }
}

fn service_event(slot: &ServerSlot, history: Option<i64>) -> StoryEvent<'static> {
    let server = server_number(slot.sid);
    match slot.service {
        Some(Service { role: Role::Leading | Role::Standalone, epoch }) => {
            StoryEvent::Leading { server, epoch, history }
        }
        Some(Service { role: Role::Following | Role::Observing, epoch }) => StoryEvent::Following { server, epoch },
        _ => StoryEvent::NotServing { server },
    }
}

/// Tells each server which addresses it is partitioned from.
fn apply_partitions(slots: &[ServerSlot]) {
    for slot in slots {
        let cut = slots.iter().filter(|other| slot.cut.contains(&other.sid)).flat_map(|other| other.addresses.clone());
        let silent = slots.iter().filter(|other| slot.silent.contains(&other.sid)).flat_map(|other| &other.addresses);
        *slot.faults.unreachable() = silent.map(SocketAddr::port).collect();
        // This also wakes the server, which then sends what it has held back.
        if let Some(remote) = &slot.remote {
            remote.cut_off(cut.collect());
        }
    }
}

/// A handle for stopping, starting and partitioning the servers of a dev cluster.
#[derive(Clone, Debug)]
pub(crate) struct ClusterControl(Arc<Shared>);

impl ClusterControl {
    /// Asks all servers to shut down.
    pub(crate) fn stop(&self) {
        let slots = self.0.slots();
        self.0.stopping.store(true, Ordering::SeqCst);
        slots.iter().filter_map(|p| p.remote.as_ref()).for_each(|r| r.send(AdminCommand::Shutdown));
        self.0.woken.notify_all();
    }
    /// Shuts down one server until [`ClusterControl::start_one`] is called. Returns `false` if no running server has
    /// this id.
    #[must_use]
    pub(crate) fn stop_one(&self, sid: Sid) -> bool {
        self.end_one(sid, false)
    }
    /// Kills one server without a graceful shutdown, like `kill -9`. Returns `false` if no running server has this id.
    #[must_use]
    pub(crate) fn kill_one(&self, sid: Sid) -> bool {
        self.end_one(sid, true)
    }
    fn end_one(&self, sid: Sid, is_kill: bool) -> bool {
        let mut slots = self.0.slots();
        let Some(slot) = slots.iter_mut().find(|p| p.sid == sid && !p.stopped) else { return false };
        slot.stopped = true;
        slot.stop_pending = true;
        slot.paused = false;
        slot.killed.fetch_or(is_kill, Ordering::SeqCst);
        if let Some(remote) = &slot.remote {
            if is_kill { remote.wake() } else { remote.send(AdminCommand::Shutdown) }
        }
        self.0.woken.notify_all();
        true
    }
    /// Partitions two servers from each other. Returns `false` unless the ids name two different ensemble members.
    pub(super) fn separate(&self, one: Sid, other: Sid, kind: Separation) -> bool {
        let mut slots = self.0.slots();
        let is_there = |sid| slots.iter().any(|p| p.sid == sid && !p.addresses.is_empty());
        if one == other || !is_there(one) || !is_there(other) {
            return false;
        }
        for (sid, from) in [(one, other), (other, one)] {
            slots.iter_mut().filter(|p| p.sid == sid).for_each(|p| _ = p.separated(kind).insert(from));
        }
        apply_partitions(&slots);
        true
    }
    /// Removes all partitions.
    pub(crate) fn heal(&self) {
        let mut slots = self.0.slots();
        slots.iter_mut().for_each(|p| (p.cut, p.silent) = Default::default());
        apply_partitions(&slots);
    }
    /// Restarts a stopped or killed server. Returns `false` if no stopped server has this id.
    #[must_use]
    pub(crate) fn start_one(&self, sid: Sid) -> bool {
        let mut slots = self.0.slots();
        let Some(slot) = slots.iter_mut().find(|p| p.sid == sid && p.stopped) else { return false };
        (slot.stopped, slot.start_error) = (false, None);
        self.0.woken.notify_all();
        true
    }
}

impl ClusterControl {
    pub(super) fn proxy(&self) -> &Proxy {
        &self.0.proxy
    }
    pub(super) fn journal(&self) -> &Journal {
        &self.0.journal
    }
    pub(super) fn ledger(&self) -> &Ledger {
        &self.0.ledger
    }
    /// Returns where the cluster is. It is unknown if another program has started the cluster from its own files.
    pub(super) fn site(&self) -> Option<&Site> {
        self.0.site.get()
    }
    pub(super) fn set_site(&self, site: Site) {
        self.0.site.get_or_init(|| site);
    }
    /// Returns the current state of all servers, in ascending order of id.
    pub(super) fn servers(&self) -> Vec<ServerSlot> {
        let mut slots = self.0.slots().clone();
        slots.sort_by_key(|slot| slot.sid);
        slots
    }
    pub(super) fn server(&self, sid: Sid) -> Option<ServerSlot> {
        self.0.slots().iter().find(|slot| slot.sid == sid).cloned()
    }
    pub(super) fn members(&self) -> Ensemble {
        self.0.members.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
    /// Returns how often a server has panicked.
    pub(super) fn panics(&self) -> u32 {
        self.0.panics.load(Ordering::SeqCst)
    }
    pub(super) fn is_stopping(&self) -> bool {
        self.0.is_stopping()
    }

    /// Waits until the servers meet the condition. Returns `false` after the timeout, or if the cluster is stopping.
    pub(super) fn wait_until(&self, timeout: Duration, condition: impl Fn(&[ServerSlot]) -> bool) -> bool {
        let waiting = |slots: &mut Vec<ServerSlot>| !condition(slots) && !self.0.is_stopping();
        let waited = self.0.woken.wait_timeout_while(self.0.slots(), timeout, waiting);
        condition(&waited.unwrap_or_else(PoisonError::into_inner).0)
    }
    /// Like [`ClusterControl::wait_until`], for one server.
    pub(super) fn wait_for(&self, sid: Sid, timeout: Duration, condition: impl Fn(&ServerSlot) -> bool) -> bool {
        self.wait_until(timeout, |slots| slots.iter().any(|slot| slot.sid == sid && condition(slot)))
    }

    /// Blocks or unblocks a server's event loop. Returns `false` if the server is stopped or already in that state.
    pub(super) fn set_paused(&self, sid: Sid, paused: bool) -> bool {
        let mut slots = self.0.slots();
        let Some(slot) = slots.iter_mut().find(|p| p.sid == sid && !p.stopped && p.paused != paused) else {
            return false;
        };
        slot.paused = paused;
        slot.remote.iter().for_each(Remote::wake);
        self.0.woken.notify_all();
        true
    }
    /// Makes a server store only half of its next write to the log, and do nothing afterwards. Returns `false` if it is
    /// stopped.
    pub(super) fn tear_next_write(&self, sid: Sid) -> bool {
        let server = self.server(sid).filter(|server| !server.stopped);
        server.inspect(|server| server.faults.tears.store(true, Ordering::SeqCst)).is_some()
    }
    /// Removes the partition between two servers.
    pub(super) fn reconnect(&self, one: Sid, other: Sid, kind: Separation) {
        let mut slots = self.0.slots();
        for (sid, from) in [(one, other), (other, one)] {
            slots.iter_mut().filter(|p| p.sid == sid).for_each(|p| _ = p.separated(kind).remove(&from));
        }
        apply_partitions(&slots);
    }

    /// Runs `read` on the thread of a server. Returns `None` if the server is down or does not respond.
    pub(super) fn inspect<T: Send + 'static>(
        &self,
        sid: Sid,
        read: impl FnOnce(&Peer) -> T + Send + 'static,
    ) -> Option<T> {
        let slot = self.server(sid).filter(|slot| slot.running && !slot.paused)?;
        let (sender, result) = channel();
        slot.inspections?.send(Box::new(move |peer| _ = sender.send(read(peer)))).ok()?;
        slot.remote?.wake();
        result.recv_timeout(INSPECTION_TIMEOUT).ok()
    }

    /// Starts the story at the current state of the servers.
    pub(super) fn begin_story(&self, reconnect_ms: u64) {
        let members = self.members();
        let slots = self.0.slots();
        self.0.journal.begin(slots.len(), reconnect_ms);
        if !members.members.is_empty() {
            self.0.journal.record(StoryEvent::Configuration(&members.text()));
        }
        slots.iter().for_each(|slot| self.0.journal.record(service_event(slot, None)));
    }

    /// Runs one more server.
    pub(super) fn add_server(&self, config: ServerConfig, lock: DirLock) -> io::Result<()> {
        let mut slots = self.0.slots();
        let thread = spawn_server(&self.0, slots.len(), config.clone(), Some(lock))?;
        // The thread waits for the slots, so it cannot end before it is counted.
        let _ = self.0.events.send(ClusterEvent::Added(thread));
        slots.push(new_slot(&config));
        Ok(())
    }
}

fn new_slot(config: &ServerConfig) -> ServerSlot {
    let mut slot = ServerSlot::default();
    slot.configure(config);
    slot
}

fn spawn_server(
    shared: &Arc<Shared>,
    index: usize,
    config: ServerConfig,
    lock: Option<DirLock>,
) -> io::Result<JoinHandle<()>> {
    let shared = Arc::clone(shared);
    thread::Builder::new().name(format!("server-{}", config.peer.sid)).spawn(move || {
        let exit = keep_running(&shared, index, config);
        drop(lock);
        let _ = shared.events.send(ClusterEvent::Ended(exit));
    })
}

/// An event that a server's thread reports to the main thread.
#[derive(Debug)]
enum ClusterEvent {
    /// A server has joined the running cluster.
    Added(JoinHandle<()>),
    /// A server has become the leader, or is serving in standalone mode.
    Ready,
    /// A server has exited and will not be restarted.
    Ended(Exit),
}

/// A dev cluster: all servers that run in this process.
#[derive(Debug)]
pub(crate) struct DevCluster {
    shared: Arc<Shared>,
    events: Receiver<ClusterEvent>,
    threads: Vec<JoinHandle<()>>,
}

impl DevCluster {
    /// Starts a thread for each configuration.
    pub(crate) fn start(configs: Vec<ServerConfig>) -> io::Result<Self> {
        let (sender, events) = channel();
        let journal = Arc::new(Journal::default());
        let ensembles = configs.iter().filter_map(|config| config.peer.ensemble.as_deref());
        let members = ensembles.max_by_key(|members| members.version).map(|members| Ensemble::clone(members));
        let shared = Arc::new(Shared {
            stopping: AtomicBool::new(false),
            panics: AtomicU32::new(0),
            slots: Mutex::new(configs.iter().map(new_slot).collect()),
            woken: Condvar::new(),
            members: Mutex::new(members.unwrap_or_default()),
            events: sender,
            proxy: Proxy::start(Arc::clone(&journal))?,
            journal,
            ledger: Ledger::default(),
            site: OnceLock::new(),
        });
        let threads = configs.into_iter().enumerate().map(|(index, config)| spawn_server(&shared, index, config, None));
        let threads = threads.collect::<io::Result<_>>()?;
        Ok(Self { shared, events, threads })
    }

    /// Returns a handle for controlling the servers from other threads.
    #[must_use]
    pub(crate) fn stopper(&self) -> ClusterControl {
        ClusterControl(self.shared.clone())
    }

    /// Waits until all servers have exited, and returns the exit code of the first one that failed. If one server
    /// fails, all are stopped. Calls `ready` when the cluster can serve clients for the first time.
    #[must_use]
    pub(crate) fn wait(mut self, mut ready: impl FnMut()) -> Exit {
        let (mut exit, mut left, mut was_ready) = (Exit::Clean, self.threads.len(), false);
        let mut until: Option<Instant> = None;
        while left > 0 {
            let event = match until {
                None if self.shared.is_stopping() => {
                    until = Some(Instant::now() + STOP_TIMEOUT);
                    continue;
                }
                None => self.events.recv_timeout(Duration::from_millis(200)).ok(),
                Some(until) => match self.events.recv_timeout(until.saturating_duration_since(Instant::now())) {
                    Ok(event) => Some(event),
                    Err(_) => {
                        warn!("{left} servers did not stop in time; exiting anyway");
                        return exit;
                    }
                },
            };
            match event {
                Some(ClusterEvent::Ready) if !was_ready => {
                    was_ready = true;
                    ready();
                }
                Some(ClusterEvent::Ended(how)) => {
                    left -= 1;
                    if exit == Exit::Clean {
                        exit = how;
                    }
                    self.stopper().stop();
                }
                Some(ClusterEvent::Added(thread)) => {
                    left += 1;
                    self.threads.push(thread);
                }
                Some(ClusterEvent::Ready) | None => {}
            }
        }
        self.threads.into_iter().for_each(|t| drop(t.join()));
        exit
    }
}

/// Runs one server and restarts it after each panic, so that a panic does not take down the whole ensemble.
fn keep_running(shared: &Arc<Shared>, index: usize, mut config: ServerConfig) -> Exit {
    logging::set_thread_id(config.peer.sid);
    let mut is_restart = false;
    loop {
        let run = AssertUnwindSafe(|| run_once(shared, index, &config));
        let ended = catch_unwind(run);
        shared.set_service(index, None, None);
        shared.update(index, |slot| (slot.running, slot.frozen) = (false, false));
        let was_restart = std::mem::replace(&mut is_restart, true);
        match ended {
            // While a server is down, any outgoing connection can take one of its ports in the ephemeral range.
            Ok(ExitReason::ClientPort(why) | ExitReason::ElectionPort(why)) if was_restart => {
                error!("{why}. The other servers keep running, and `start {}` tries again", config.peer.sid);
                shared.update(index, |slot| {
                    (slot.stopped, slot.stop_pending, slot.paused, slot.start_error) = (true, true, false, Some(why));
                });
                if !shared.wait_for_restart(index) {
                    return Exit::Clean;
                }
                reload(&mut config);
                continue;
            }
            Ok(ended) => {
                let exit = member::report(&ended);
                if exit != Exit::Clean || !shared.wait_for_restart(index) {
                    return exit;
                }
                reload(&mut config);
                continue;
            }
            Err(why) if why.is::<Killed>() => {
                if !shared.wait_for_restart(index) {
                    return Exit::Clean;
                }
                reload(&mut config);
                continue;
            }
            Err(_) if shared.is_stopping() => return Exit::Unexpected,
            Err(_) => {
                shared.panics.fetch_add(1, Ordering::SeqCst);
                log_panic(config.peer.sid);
            }
        }
        thread::sleep(RESTART_PAUSE);
    }
}

/// Reloads the configuration file before a restart, as a new process would.
fn reload(config: &mut ServerConfig) {
    let Some(file) = &config.file else { return };
    match load(file, &Environment::default()) {
        Ok(new) if (&new.data_dir, &new.data_log_dir) == (&config.data_dir, &config.data_log_dir) => {
            new.warnings.iter().filter(|w| !config.warnings.contains(w)).for_each(|warning| warn!("{warning}"));
            *config = new;
        }
        Ok(_) => {
            warn!("{}: a data directory has changed; starting with the previous configuration", file.display())
        }
        Err(e) => warn!("{e}; starting with the previous configuration"),
    }
}

fn log_panic(sid: Sid) {
    error!("server {sid} panicked, which is a bug in Quorate; restarting it from its data on disk");
}

fn run_once(shared: &Arc<Shared>, index: usize, config: &ServerConfig) -> ExitReason {
    let ready = shared.events.clone();
    let listener = move |event: &Event| {
        if let Event::Established { .. } | Event::RoleChanged { role: Role::Standalone, .. } = event {
            let _ = ready.send(ClusterEvent::Ready);
        }
    };
    let (servers, killed, client_port) = {
        let mut slots = shared.slots();
        // If the server was killed before it started, `register` shuts it down.
        slots[index].killed = Arc::default();
        (slots[index].faults, slots[index].torn) = Default::default();
        slots[index].configure(config);
        (slots.len(), slots[index].killed.clone(), slots[index].client_port)
    };
    let sid = config.peer.sid;
    let port = match shared.proxy.open(sid, client_port) {
        Ok(port) => port,
        Err(e) => {
            return ExitReason::ClientPort(format!(
                "cannot open the client port 127.0.0.1:{client_port} of server {sid}: {e}; stop the process that uses \
                 it, or choose other ports with --client-port"
            ));
        }
    };
    let mut settings = member::settings(config, servers);
    settings.ports.client = Some(ListenAddress::loopback(0));
    settings.limits.links /= FILES_PER_CONNECTION;
    let (inspections, queue) = channel();
    let tap = tap::Tap::new(Arc::clone(shared), index, port);
    let connect_ms = settings.limits.connect_ms;
    let (machine, host) = (|machine| tap.machine(machine, connect_ms), |host| tap.host(host, queue));
    match member::assemble(config.clone(), settings, Some(Box::new(listener)), killed, None, machine, host) {
        Ok(member) => {
            shared.register(index, member.remote(), inspections);
            member.run()
        }
        Err(e) => ExitReason::System(format!("cannot start server {sid}: {e}")),
    }
}
