//! The admin server and the Prometheus endpoint, which run on their own threads (docs/http.md).
//!
//! No code here is on the path of a client request. Handlers send queries to the server's thread (`query`), which
//! answers them like four-letter words. One HTTP server (`serve`) receives all requests, including the console's, and
//! one layer authorises them (`access`).

mod access;
mod backup_reports;
mod body;
mod commands;
mod disk_space;
mod feed;
mod handlers;
mod json;
mod listings;
mod logins;
mod origin;
mod pool;
mod query;
mod request;
mod resolve;
mod route;
mod serve;
mod shed;
mod snapshot;
mod transport;

use std::fmt;
use std::io;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use quorate_config::ServerConfig;
use quorate_config::http::HttpPort;
use quorate_net::{Bind, Remote};
use quorate_support::logging;
use tokio::sync::oneshot;
use tracing::{info, warn};

pub use self::access::{Access, Caller, Denial};
pub use self::body::{Sink, Upload};
pub use self::commands::format_response;
pub use self::logins::{Login, token};
pub use self::pool::CONNECTIONS_MAX;
pub use self::query::{QueryClient, QueryError};
pub use self::request::{Content, Request, Response};
pub use self::route::{ConsoleHandler, Exchange};
use self::route::{Router, Site};
use self::serve::Listener;
use crate::host::Query;
use crate::status::listing::RunningQuery;

/// The capacity of the query queue. It holds one query from each connection, plus queries that timed out and are still
/// queued.
const QUERY_QUEUE_CAPACITY: usize = 2 * CONNECTIONS_MAX;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The numbers of the client ports that the server has bound.
#[derive(Debug, Default)]
pub struct BoundPorts(Mutex<Vec<u16>>);

impl BoundPorts {
    /// Records that the server has bound this client port.
    pub fn add(&self, port: u16) {
        let mut ports = lock(&self.0);
        if !ports.contains(&port) {
            ports.push(port);
        }
    }

    /// Returns whether this port is bound. Port 0 matches any bound port.
    fn has(&self, port: u16) -> bool {
        lock(&self.0).iter().any(|bound| port == 0 || *bound == port)
    }
}

/// The error for an explicitly configured HTTP port that cannot be bound.
#[derive(Debug)]
pub struct BindError(String);

impl fmt::Display for BindError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for BindError {}

/// The HTTP ports of a server, after they are bound and before they are served.
pub struct Listeners {
    listeners: Vec<Listener>,
    queries: SyncSender<Query>,
    running: RunningQuery,
}

/// Binds the HTTP ports of a configuration, and creates the queue for queries to the server's thread.
///
/// If a default port cannot be bound, this only logs a warning, because another server on this machine may own it. If
/// an explicitly configured port cannot be bound, the error contains a [`BindError`].
pub fn open(config: &ServerConfig) -> io::Result<(Listeners, Receiver<Query>)> {
    let http = &config.http;
    let sites = [
        (Site::Admin, &http.admin, &config.tls.admin, "admin.serverPort", "set admin.enableServer=false"),
        (Site::Metrics, &http.metrics, &None, "metricsProvider.httpPort", "remove all metricsProvider.* settings"),
        (Site::Metrics, &http.secure_metrics, &config.tls.metrics, "metricsProvider.httpsPort", "remove this setting"),
    ];
    let mut listeners = Vec::new();
    for (site, port, tls, key, how_to_disable) in sites {
        let Some(HttpPort { bind, named }) = port else { continue };
        match bind.listen() {
            Ok(sockets) => {
                let port = sockets[0].local_addr()?.port();
                let address = Bind { host: bind.host.clone(), port };
                match site {
                    Site::Admin => info!(
                        "Started AdminServer on address {}, port {port} and command URL {}",
                        bind.host.as_deref().unwrap_or("0.0.0.0"),
                        http.commands
                    ),
                    Site::Metrics => info!("serving Prometheus metrics at {address}/metrics"),
                }
                listeners.extend(sockets.into_iter().map(|listener| Listener { site, tls: tls.clone(), listener }));
            }
            Err(e) => {
                let what = format!("{key}: cannot listen on {bind}: {e}; choose a free port, or {how_to_disable}");
                if *named {
                    return Err(io::Error::new(e.kind(), BindError(what)));
                }
                warn!("{what}; starting without this port");
            }
        }
    }
    let (queries, receiver) = sync_channel(QUERY_QUEUE_CAPACITY);
    Ok((Listeners { listeners, queries, running: RunningQuery::default() }, receiver))
}

/// A handle to the running HTTP server. Dropping it stops the server's thread and releases the ports.
pub struct RunningServer {
    /// The thread ends when this is dropped.
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Listeners {
    /// Returns whether the admin server's port is bound.
    pub fn has_admin(&self) -> bool {
        self.listeners.iter().any(|listener| listener.site == Site::Admin)
    }

    /// Creates a client for sending queries to the server that `remote` controls.
    pub fn query_client(&self, remote: Remote) -> QueryClient {
        self.running.memory.attach(&remote);
        QueryClient {
            queries: self.queries.clone(),
            remote,
            running: self.running.clone(),
            next_query_at: Instant::now(),
        }
    }

    /// Returns the marker that lets the probes answer while the server's thread builds a long response.
    pub fn running_query(&self) -> RunningQuery {
        self.running.clone()
    }

    /// Starts serving HTTP requests about the server that `remote` controls. `ports` tells `/commands/ready` which
    /// client ports are open. Returns `None` if no HTTP port is bound.
    pub fn answer(
        self,
        config: Arc<ServerConfig>,
        remote: Remote,
        console: Option<Box<dyn ConsoleHandler>>,
        ports: Arc<BoundPorts>,
    ) -> io::Result<Option<RunningServer>> {
        if self.listeners.is_empty() {
            return Ok(None);
        }
        let sid = config.peer.sid;
        let router = Router::new(config, self.query_client(remote), console, ports);
        let (stop, stopped) = oneshot::channel();
        let (report, started) = sync_channel(1);
        // The runtime lives on its own thread only, because the caller may be inside another one.
        let thread = thread::Builder::new().name("http".to_owned()).spawn(move || {
            logging::set_thread_id(sid);
            match serve::runtime(self.listeners, router) {
                Ok(runtime) => {
                    let _ = report.send(Ok(()));
                    let _ = runtime.block_on(stopped);
                    // Closes all sockets. Handlers that still run end by themselves.
                    runtime.shutdown_background();
                }
                Err(e) => _ = report.send(Err(e)),
            }
        })?;
        started.recv().map_err(io::Error::other)??;
        Ok(Some(RunningServer { stop: Some(stop), thread: Some(thread) }))
    }
}

impl Drop for RunningServer {
    fn drop(&mut self) {
        self.stop = None;
        // If the thread panicked, the panic is already in the log.
        self.thread.take().map(JoinHandle::join);
    }
}
