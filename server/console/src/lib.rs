//! The web console (docs/console.md): its static pages and its JSON API, served on the admin port.
//!
//! Each request runs on its own thread, because it may wait for other servers, for a write to commit or for the next
//! event. The console queries the server's thread as the admin server does: one query at a time, with pauses for client
//! requests. Reads are checked against the ACLs with the caller's identities. Writes go through a session that is
//! authenticated with those identities.
//!
//! The daemon does not depend on this crate, and calls it only through [`ConsoleHandler`]. This crate must not depend
//! on the shell or the simulator; it runs `quorate sim replay` as a child process to render diagrams.

mod admin;
mod assets;
mod caller;
mod children;
mod cluster_status;
mod deleted;
mod diagram;
mod download;
mod find;
mod live;
mod login;
mod members;
mod metrics_window;
mod permit;
mod recipe_kind;
mod recipe_stats;
mod recipes;
mod request;
mod response;
mod restore;
mod route;
mod seen;
mod sessions;
mod status;
mod top;
mod transfer;
mod tree;
mod versions;
mod watches;
mod write;
mod znode;

pub use route::api_routes;

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant};

use quorate_client::health::report::{DiskUsage, ServerStatus};
use quorate_config::ServerConfig;
use quorate_core::ids::{Millis, Sid};
use quorate_daemon::http::{ConsoleHandler, QueryClient, QueryError};
use quorate_daemon::memory::{Account, Budget, Reservation};
use quorate_daemon::status::peer::PeerStatusProvider;
use quorate_net::Remote;
use quorate_support::logging;

use self::children::ChildListCache;
use self::cluster_status::ClusterStatus;
use self::diagram::Diagram;
use self::metrics_window::{MetricsWindow, Sample};
use self::recipe_stats::RecipeStats;
use self::response::{ApiError, ApiResult};
use self::write::WriteSessions;

/// The maximum number of HTTP connections on which the console handles a request or streams events. The rest are
/// reserved for admin commands.
const CONNECTIONS_MAX: usize = 64;
/// How often the members are polled while a console page is open.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum number of polls in flight. A hung member holds up each for seconds, in which others may fail too.
const POLLS_MAX: usize = 10;
/// The maximum age of a cached cluster status that is used to answer a request while no page is open.
const REQUEST_STATUS_TTL: Duration = Duration::from_millis(1500);
/// The maximum age of a cached cluster status while a page is open.
const STREAM_STATUS_TTL: Duration = Duration::from_secs(5);

/// The state shared by all threads of the console.
struct Shared {
    config: Arc<ServerConfig>,
    memory: Arc<Account>,
    /// The shares of the request bodies and of the names of children.
    bodies: Arc<Budget>,
    names: Arc<Budget>,
    querier: Mutex<QueryClient>,
    /// Each health check gets a fork of this client, so that it does not queue behind the queries of pages.
    checker: QueryClient,
    /// Opens the connections of the console's sessions.
    remote: Remote,
    stopping: AtomicBool,
    connections: AtomicUsize,
    /// The number of open event streams. The members are polled only while there is one.
    viewers: AtomicUsize,
    /// The number of event streams that watch the tree.
    tree_subscribers: Arc<AtomicUsize>,
    /// Whether a diagram is being rendered.
    rendering: AtomicBool,
    background: OnceLock<Thread>,
    child_lists: Mutex<ChildListCache>,
    sessions: Mutex<WriteSessions>,
    remote_sessions: Mutex<sessions::RemoteSessionCache>,
    metrics: Mutex<MetricsWindow>,
    cluster: Mutex<Option<Arc<ClusterStatus>>>,
    /// The last status that each member reported, and when it was received.
    last_statuses: Mutex<BTreeMap<Sid, (Millis, ServerStatus)>>,
    disk: Mutex<Option<(Instant, DiskUsage)>>,
    stats: Mutex<RecipeStats>,
    recipes: Mutex<Option<recipes::ScanResult>>,
    /// The most recently rendered diagram.
    diagram: Mutex<Option<Diagram>>,
    /// Held while a snapshot or a deleted subtree is restored.
    restoring: Mutex<()>,
    /// Held while a long list of children, the sessions, or earlier versions are collected. These can be large, so that
    /// only one request at a time may collect each.
    collecting_children: Mutex<()>,
    collecting_sessions: Mutex<()>,
    collecting_versions: Mutex<()>,
    searching_logs: Mutex<()>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn unresponsive(_: QueryError) -> ApiError {
    ApiError::new(503, "the server’s main thread is not responding: it is overloaded or shutting down")
}

impl Shared {
    /// Runs `query` on the server's thread and returns its result.
    fn query<T: Send + 'static>(
        &self,
        query: impl FnOnce(&PeerStatusProvider<'_>) -> T + Send + 'static,
    ) -> ApiResult<T> {
        lock(&self.querier).ask(query).map_err(unresponsive)
    }
    /// Like [`Self::query`], for the short queries that decide whether a server may stop.
    fn check<T: Send + 'static>(
        &self,
        query: impl FnOnce(&PeerStatusProvider<'_>) -> T + Send + 'static,
    ) -> ApiResult<T> {
        self.checker.fork().ask(query).map_err(unresponsive)
    }
    /// Waits until the server has room for a second tree of this many bytes.
    fn make_room(&self, bytes: usize) -> ApiResult<Reservation> {
        self.memory.wait_for(bytes).ok_or_else(|| ApiError::new(503, "the server’s memory is in use: try again later"))
    }
    fn child_lists(&self) -> MutexGuard<'_, ChildListCache> {
        lock(&self.child_lists)
    }
    fn sessions(&self) -> MutexGuard<'_, WriteSessions> {
        lock(&self.sessions)
    }
    fn remote_sessions(&self) -> MutexGuard<'_, sessions::RemoteSessionCache> {
        lock(&self.remote_sessions)
    }
    fn metrics(&self) -> MutexGuard<'_, MetricsWindow> {
        lock(&self.metrics)
    }
    fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::SeqCst)
    }
    /// Wakes the background thread, so that it polls immediately.
    fn wake(&self) {
        self.background.get().map(Thread::unpark);
    }
    /// Returns the cached cluster status, if it is recent.
    fn cached_status(&self) -> Option<Arc<ClusterStatus>> {
        lock(&self.cluster).clone().filter(|cluster| cluster.taken.elapsed() < STREAM_STATUS_TTL)
    }
    /// Returns the current cluster status, polling the members unless the cached status is fresh.
    fn current_status(&self) -> ApiResult<Arc<ClusterStatus>> {
        match self.cached_status().filter(|cluster| self.is_watched() || cluster.taken.elapsed() < REQUEST_STATUS_TTL) {
            Some(cluster) => Ok(cluster),
            None => self.poll_members(),
        }
    }
    fn is_watched(&self) -> bool {
        self.viewers.load(Ordering::SeqCst) > 0
    }
    /// Polls the members, and caches their status unless a later poll has finished first. Returns the newer one.
    fn poll_members(&self) -> ApiResult<Arc<ClusterStatus>> {
        let polled = Arc::new(cluster_status::collect(self)?);
        let mut cached = lock(&self.cluster);
        cached.take_if(|cached| cached.began <= polled.began);
        Ok(Arc::clone(cached.get_or_insert(polled)))
    }

    /// The background thread's loop: samples metrics, expires caches and idle sessions, and polls the members while a
    /// page is open.
    fn run_background(self: &Arc<Self>) {
        let mut polls: Vec<JoinHandle<()>> = Vec::new();
        while !self.is_stopping() {
            if self.metrics().is_due()
                && let Ok(sample) = self.query(Sample::of)
            {
                self.metrics().add(sample);
            }
            self.child_lists().evict_idle();
            let idle = self.sessions().take_idle();
            idle.iter().for_each(|client| client.close());
            let is_watched = self.is_watched();
            polls.retain(|poll| !poll.is_finished());
            if is_watched && polls.len() < POLLS_MAX {
                let shared = Arc::clone(self);
                polls
                    .extend(thread::Builder::new().name("console".to_owned()).spawn(move || _ = shared.poll_members()));
            }
            thread::park_timeout(if is_watched { POLL_INTERVAL } else { metrics_window::SAMPLE_INTERVAL });
        }
        let left = self.sessions().take_all();
        left.iter().for_each(|client| client.close());
    }
}

/// The web console of one server. Its threads exit shortly after it is dropped.
pub struct Console(Arc<Shared>);

impl Console {
    /// Starts the console for the server that the given handles are connected to.
    pub fn new(config: Arc<ServerConfig>, querier: QueryClient, remote: Remote) -> io::Result<Self> {
        let memory = Arc::clone(querier.memory());
        let shared = Arc::new(Shared {
            config,
            bodies: Budget::new(&memory, 1, request::UPLOADS_MAX),
            // The cache keeps its own limit.
            names: Budget::new(&memory, 1, usize::MAX),
            memory,
            checker: querier.fork(),
            querier: Mutex::new(querier),
            remote,
            stopping: AtomicBool::new(false),
            connections: AtomicUsize::new(0),
            viewers: AtomicUsize::new(0),
            tree_subscribers: Arc::default(),
            rendering: AtomicBool::new(false),
            background: OnceLock::new(),
            child_lists: Mutex::default(),
            sessions: Mutex::default(),
            remote_sessions: Mutex::default(),
            metrics: Mutex::default(),
            cluster: Mutex::default(),
            last_statuses: Mutex::default(),
            disk: Mutex::default(),
            stats: Mutex::default(),
            recipes: Mutex::default(),
            diagram: Mutex::default(),
            restoring: Mutex::default(),
            collecting_children: Mutex::default(),
            collecting_sessions: Mutex::default(),
            collecting_versions: Mutex::default(),
            searching_logs: Mutex::default(),
        });
        let background = Arc::clone(&shared);
        let thread = thread::Builder::new().name("console".to_owned()).spawn(move || {
            logging::set_thread_id(background.config.peer.sid);
            background.run_background();
        })?;
        let _ = shared.background.set(thread.thread().clone());
        Ok(Self(shared))
    }

    /// Returns the handler that serves the console's HTTP requests.
    pub fn handler(&self) -> Box<dyn ConsoleHandler> {
        Box::new(route::Routes(Arc::clone(&self.0)))
    }
}

impl Drop for Console {
    fn drop(&mut self) {
        self.0.stopping.store(true, Ordering::SeqCst);
        self.0.wake();
    }
}
