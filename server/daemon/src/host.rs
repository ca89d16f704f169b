//! Connects one `Peer` to the rest of the process: logs its events, updates its metrics, answers four-letter words and
//! runs queries from other threads.

use std::collections::BTreeMap;
use std::io::Read;
use std::net::SocketAddr;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use quorate_config::ServerConfig;
use quorate_config::data_dir::kept;
use quorate_core::config::Ensemble;
use quorate_core::event::{AdminCommand, Event, Port, Resolution, Role};
use quorate_core::ids::{LinkId, Millis, Now, Sid, Zxid};
use quorate_core::sasl::{Answer, Step};
use quorate_net::{FourLetterReply, Host};
use quorate_recording::Recorded;
use tracing::{info, warn};

use crate::advice::name_file_in;
use crate::audit;
use crate::events::EventLog;
use crate::kerberos::queue::GssapiQueue;
use crate::member_files::MemberFiles;
use crate::metrics::{Basic, Counter, Metrics, Windows};
use crate::status::StatusProvider as _;
use crate::status::four_letter;
use crate::status::history::History;
use crate::status::listing::{RunningQuery, WordResponder};
use crate::status::peer::PeerStatusProvider;

/// The interval between two progress messages while the server loads its data at startup.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// A callback that receives every event of a server, on the server's thread.
pub type EventListener = Box<dyn FnMut(&Event) + Send>;

/// A query that another thread sends to the server's thread. It runs between two steps of the state machine and sees
/// the same data as the four-letter words. Clients wait while it runs, so it must be fast.
pub type Query = Box<dyn FnOnce(&PeerStatusProvider<'_>) -> AdminAction + Send>;

/// The admin action that the server performs after it has run a query.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AdminAction {
    /// No action: the query only reads.
    Nothing,
    /// Resets the server's statistics, like `srst`.
    ResetStats,
    /// Resets the statistics of all connections, like `crst`.
    ResetConnections,
    /// Sets the trace mask, like `stmk`.
    TraceMask(i64),
    /// Takes a snapshot.
    Snapshot,
    /// Transfers leadership to the server with this id.
    HandOver(Sid),
    /// Adds 1 to this counter.
    Count(Counter),
    /// Resolves conflicting histories, for `quorate members resolve`.
    Resolve(Resolution),
    /// Prepares the session passwords for a rollback, or cancels that.
    PrepareRollback(bool),
    /// Drains and closes this percentage of the client connections.
    Shed(u8),
    /// Performs a `sync` on the server's own behalf.
    Sync,
    /// Starts a pass over the data files.
    Scrub,
}

/// The [`Host`] of a real server. It owns the server's event log, metrics and recent history.
pub struct ServerHost {
    config: Arc<ServerConfig>,
    log: EventLog,
    metrics: Metrics,
    windows: Mutex<Windows>,
    checksum_mismatches: u64,
    /// The monotonic time at which the server took its current role.
    role_since: Option<Millis>,
    /// The monotonic time at which the server stopped serving clients, or `None` while it serves them.
    unavailable_since: Option<Millis>,
    learners_since: BTreeMap<Sid, Millis>,
    started_at: Instant,
    /// When the next progress message is due during startup.
    next_progress_at: Instant,
    /// While this learner syncs with the leader: the metric that records the duration, and the start time.
    syncing: Option<(Basic, Millis)>,
    trace_mask: Option<i64>,
    history: History,
    /// The newest snapshot that this server has taken of its tree.
    snapshot: Option<Zxid>,
    listener: Option<EventListener>,
    on_listening: Option<Box<dyn FnMut(Port, SocketAddr) + Send>>,
    on_long_shutdown: Option<Box<dyn FnMut() + Send>>,
    member_files: Option<MemberFiles>,
    queries: Option<Receiver<Query>>,
    words: WordResponder,
    /// The queue to the Kerberos worker threads.
    gssapi_queue: Option<GssapiQueue>,
    killed: Arc<AtomicBool>,
}

/// The panic payload with which the thread of a killed server unwinds. It does not indicate a bug.
#[derive(Debug)]
pub struct Killed;

impl ServerHost {
    /// Creates the host for the server that `config` describes. `listener` receives all of the server's events.
    #[must_use]
    pub fn new(config: Arc<ServerConfig>, listener: Option<EventListener>) -> Self {
        let log = EventLog::new(config.peer.sid, config.fsync_warning_ms);
        let member_files = MemberFiles::of(&config);
        Self {
            config,
            log,
            metrics: Metrics::default(),
            windows: Mutex::default(),
            checksum_mismatches: 0,
            role_since: None,
            unavailable_since: None,
            learners_since: BTreeMap::new(),
            started_at: Instant::now(),
            next_progress_at: Instant::now() + PROGRESS_INTERVAL,
            syncing: None,
            trace_mask: None,
            history: History::default(),
            snapshot: None,
            listener,
            on_listening: None,
            on_long_shutdown: None,
            member_files,
            queries: None,
            words: WordResponder::default(),
            gssapi_queue: None,
            killed: Arc::default(),
        }
    }

    /// Makes the host run the queries from this channel whenever the event loop is woken.
    #[must_use]
    pub fn answering(mut self, queries: Receiver<Query>) -> Self {
        self.queries = Some(queries);
        self
    }

    /// Makes the host set this marker while it builds a long response to a four-letter word.
    #[must_use]
    pub fn marking(mut self, running: RunningQuery) -> Self {
        self.words.running = running;
        self
    }

    /// Calls `callback` whenever a port has been bound.
    #[must_use]
    pub fn on_listening(mut self, callback: impl FnMut(Port, SocketAddr) + Send + 'static) -> Self {
        self.on_listening = Some(Box::new(callback));
        self
    }

    /// Calls `callback` every few seconds while a shutdown repairs the data files.
    pub(crate) fn on_long_shutdown(mut self, callback: impl FnMut() + Send + 'static) -> Self {
        self.on_long_shutdown = Some(Box::new(callback));
        self
    }

    /// Makes the host send Kerberos authentication steps to this queue.
    #[must_use]
    pub fn sending(mut self, gssapi_queue: GssapiQueue) -> Self {
        self.gssapi_queue = Some(gssapi_queue);
        self
    }

    /// Makes the server killable: if `killed` is set when the event loop is woken, the thread unwinds at once with
    /// [`Killed`].
    #[must_use]
    pub fn killed_by(mut self, killed: Arc<AtomicBool>) -> Self {
        self.killed = killed;
        self
    }

    fn status_provider<'a>(
        &'a self,
        now: Now,
        machine: &'a Recorded,
        caller: Option<SocketAddr>,
    ) -> PeerStatusProvider<'a> {
        PeerStatusProvider {
            peer: &machine.peer,
            now,
            caller,
            config: &self.config,
            metrics: &self.metrics,
            leading_since: self.role_since.unwrap_or(now.mono_ms),
            trace_mask: self.trace_mask,
            snapshot: self.snapshot,
            learners_since: &self.learners_since,
            past: &self.history,
            checksum_mismatches: self.checksum_mismatches,
            windows: &self.windows,
            listings: &self.words.listings,
            memory: &self.words.running.memory,
        }
    }

    /// Keeps the windows of the summaries current between scrapes, so that old values do not count as recent ones.
    fn sample_metrics(&self, now: Now, machine: &Recorded) {
        let http = &self.config.http;
        let is_due = self.windows.lock().unwrap_or_else(PoisonError::into_inner).is_sample_due(now.mono_ms);
        if is_due && (http.metrics.is_some() || http.secure_metrics.is_some()) {
            self.status_provider(now, machine, None).gauges();
        }
    }

    /// Lets the hosts of the active configuration authenticate as servers, and also those that `--join` lists.
    fn admit_hosts(&mut self, version: i64, active: &[u8]) {
        let listed = self.config.peer.join.clone().map(|join| join.list.entries().to_vec()).unwrap_or_default();
        let text = [Ensemble { members: listed, version }.text().as_bytes(), b"\n", active].concat();
        self.config.tls.members(&text);
        if let Some(gssapi_queue) = &mut self.gssapi_queue {
            gssapi_queue.event(&Event::MembersInForce { version, text: text.into() });
        }
    }

    fn reset_metrics(&mut self) {
        self.metrics.reset();
        self.windows = Mutex::default();
    }

    /// Logs the progress of recovery at intervals, because loading a large snapshot or a long log takes a while.
    fn log_recovery_progress(&mut self, machine: &Recorded) {
        if self.next_progress_at > Instant::now() {
            return;
        }
        if let Some((file, read, all)) = machine.peer.recovering() {
            self.next_progress_at = Instant::now() + PROGRESS_INTERVAL;
            let of = all.map_or_else(String::new, |all| format!(" of {}", all >> 20));
            info!("reading {file}: {}{of} MiB", read >> 20);
        }
    }

    /// Records how long the server took to load its data, and how long a learner took to sync with the leader.
    fn record_startup_and_sync_time(&mut self, now: Now, event: &Event) {
        match event {
            Event::Recovered { .. } => {
                let took = i64::try_from(self.started_at.elapsed().as_millis()).unwrap_or(i64::MAX);
                self.metrics.record(Basic::Dbinittime, took);
            }
            Event::RoleChanged { role, .. } => {
                let kind = match role {
                    Role::Following => Some(Basic::FollowerSyncTime),
                    Role::Observing => Some(Basic::ObserverSyncTime),
                    _ => None,
                };
                self.syncing = kind.map(|kind| (kind, now.mono_ms));
            }
            Event::UpToDate { .. } => {
                if let Some((kind, since)) = self.syncing.take() {
                    self.metrics.record(kind, now.mono_ms - since);
                }
            }
            _ => {}
        }
    }

    /// Records how long the server was unavailable. As in ZooKeeper, that is from the start of an election until it
    /// serves clients again.
    fn record_unavailable_time(&mut self, now: Now, event: &Event) {
        if let Event::RoleChanged { role: Role::Looking, .. } = event {
            self.unavailable_since.get_or_insert(now.mono_ms);
        } else if event.begins_service()
            && let Some(since) = self.unavailable_since.take()
        {
            self.metrics.record(Basic::UnavailableTime, now.mono_ms - since);
            if let Event::Established { .. } = event {
                self.metrics.record(Basic::LeaderUnavailableTime, now.mono_ms - since);
            }
        }
    }
}

impl Host<Recorded> for ServerHost {
    fn event(&mut self, now: Now, event: &Event) {
        self.metrics.observe(event);
        let named = name_file_in(event, &self.config);
        self.log.write(now.mono_ms, named.as_ref().unwrap_or(event));
        self.history.observe(now, event);
        self.record_unavailable_time(now, event);
        self.record_startup_and_sync_time(now, event);
        match event {
            Event::RoleChanged { .. } => {
                self.learners_since.clear();
                self.role_since = Some(now.mono_ms);
            }
            Event::SyncChosen { learner, .. } => _ = self.learners_since.insert(*learner, now.wall_ms),
            Event::Recovered { .. } => kept::purge(&self.config, now.wall_ms),
            // The leader's snapshot may have replaced that file.
            Event::TreeReplaced { .. } => self.snapshot = None,
            Event::SnapshotTaken { zxid, .. } => {
                self.snapshot = Some(*zxid);
                kept::purge(&self.config, now.wall_ms);
            }
            Event::FsyncTook(ms) if *ms > self.config.fsync_warning_ms => self.metrics.slow_fsyncs += 1,
            Event::MembersInForce { version, text } => self.admit_hosts(*version, text),
            _ => {}
        }
        if let Some(files) = &self.member_files {
            files.event(event);
        }
        if let Some(listener) = &mut self.listener {
            listener(event);
        }
    }

    fn four_letter(
        &mut self,
        now: Now,
        machine: &Recorded,
        caller: Option<SocketAddr>,
        word: [u8; 4],
    ) -> FourLetterReply {
        let refused = four_letter::needs_explicit_entry(word, &self.config.peer.features);
        if four_letter::changes_state(word) {
            audit::four_letter(self.config.peer.audit, word, caller.map(|caller| caller.ip()), !refused);
        }
        if refused {
            let name = String::from_utf8_lossy(&word);
            warn!(
                "refused {name}: authentication is enforced, so 4lw.commands.whitelist must name {name}; * does not include it"
            );
            return FourLetterReply { text: four_letter::refusal(word), command: None };
        }
        if word == *b"stmk" {
            self.trace_mask = None;
        }
        let text = self.words.response(word, &self.status_provider(now, machine, caller));
        let command = match &word {
            _ if !machine.peer.serving() => None,
            b"srst" => {
                self.reset_metrics();
                Some(AdminCommand::ResetStats)
            }
            b"crst" => Some(AdminCommand::ResetConnectionStats),
            b"csnp" if self.snapshot != Some(machine.peer.tree().last_zxid()) => Some(AdminCommand::Snapshot),
            b"rqld" => Some(AdminCommand::HandOver(Some(machine.peer.config().sid))),
            b"ydld" if machine.peer.role() == Role::Leading => Some(AdminCommand::HandOver(None)),
            _ => None,
        };
        FourLetterReply { text, command }
    }

    fn four_letter_stream(
        &mut self,
        now: Now,
        machine: &Recorded,
        caller: Option<SocketAddr>,
        word: [u8; 4],
    ) -> Option<Box<dyn Read + Send + Sync>> {
        Some(Box::new(self.words.listing(word, &self.status_provider(now, machine, caller))?))
    }

    fn woken(&mut self, now: Now, machine: &Recorded) -> Vec<AdminCommand> {
        if self.killed.load(Ordering::SeqCst) {
            resume_unwind(Box::new(Killed));
        }
        self.log_recovery_progress(machine);
        self.sample_metrics(now, machine);
        self.words.expire();
        self.words.running.memory.update(&machine.peer);
        let mut commands = Vec::new();
        // Run only the queries that are already queued. A caller that sends a second query expects the action of its
        // first to have taken effect, so the second must wait for the next wake-up.
        let waiting: Vec<Query> = self.queries.iter().flat_map(Receiver::try_iter).collect();
        for query in waiting {
            match query(&self.status_provider(now, machine, None)) {
                AdminAction::Nothing => {}
                AdminAction::ResetStats => {
                    self.reset_metrics();
                    commands.push(AdminCommand::ResetStats);
                }
                AdminAction::ResetConnections => commands.push(AdminCommand::ResetConnectionStats),
                AdminAction::Snapshot => commands.push(AdminCommand::Snapshot),
                AdminAction::HandOver(to) => commands.push(AdminCommand::HandOver(Some(to))),
                AdminAction::Resolve(resolution) => commands.push(AdminCommand::Resolve(resolution)),
                AdminAction::PrepareRollback(is_planned) => commands.push(AdminCommand::PrepareRollback(is_planned)),
                AdminAction::Shed(percent) => commands.push(AdminCommand::Shed(percent)),
                AdminAction::Sync => commands.push(AdminCommand::Sync),
                AdminAction::Scrub => commands.push(AdminCommand::Scrub),
                AdminAction::Count(counter) => self.metrics.add(counter, 1),
                AdminAction::TraceMask(mask) => self.trace_mask = Some(mask),
            }
        }
        commands.extend(self.words.running.memory.report());
        commands
    }

    fn connecting(&mut self, link: LinkId, address: &str) {
        if let Some(gssapi_queue) = &mut self.gssapi_queue {
            gssapi_queue.connecting(link, address);
        }
    }

    fn login(&mut self, step: &Step) -> Option<Answer> {
        let answer = self.config.logins.answer(step);
        if answer.is_none() && self.gssapi_queue.as_ref().is_none_or(|gssapi_queue| !gssapi_queue.ask(step)) {
            return Some(Answer::Refused("no Kerberos worker thread is running".to_owned()));
        }
        answer
    }

    fn refused(&mut self, now: Now, port: Port, remote: Option<SocketAddr>, why: &str) {
        self.metrics.add(Counter::UnsuccessfulHandshake, 1);
        self.log.refused(now.mono_ms, port, remote, why);
    }

    fn checksum_mismatch(&mut self, _: Now, _: Port) {
        self.checksum_mismatches += 1;
    }

    fn shutdown_goes_on(&mut self) {
        self.on_long_shutdown.iter_mut().for_each(|callback| callback());
    }

    fn listening(&mut self, port: Port, address: SocketAddr) {
        match port {
            Port::Client => info!("binding to port {address}"),
            Port::Election => info!("Election port bind: {address}"),
            Port::Quorum => info!("Listening for learners on {address}"),
        }
        if let Some(callback) = &mut self.on_listening {
            callback(port, address);
        }
    }
}
