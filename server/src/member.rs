//! Builds and runs one server in this process.

use std::convert::identity;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use quorate_config::ServerConfig;
use quorate_config::data_dir::{SIDE_DIR, VERSION_DIR};
use quorate_config::tls::Tls;
use quorate_console::Console;
use quorate_core::event::{Halt, Port};
use quorate_daemon::host::{EventListener, ServerHost};
use quorate_daemon::http::QueryClient;
use quorate_daemon::notify::Readiness;
use quorate_daemon::{audit, http};
use quorate_net::disk::DataDirs;
use quorate_net::{Credentials, Driver, ExitReason, Host, Limits, Machine, Ports, Remote, Settings, TlsMode, TlsModes};
use quorate_recording::{RecordTo, Recorded};
use quorate_support::exit::Exit;
use quorate_support::process;
use quorate_tls::Keys;
use tracing::{error, info, warn};

/// A server that is fully built and ready to run.
pub struct Member(Assembled<Recorded, ServerHost>);

impl Member {
    /// Returns a handle through which other threads can control the server.
    #[must_use]
    pub fn remote(&self) -> Remote {
        self.0.remote()
    }
    pub(crate) fn query_client(&self) -> QueryClient {
        self.0.query_client.fork()
    }
    /// Runs the server on this thread until it stops.
    #[must_use]
    pub fn run(self) -> ExitReason {
        self.0.run()
    }
    /// Runs the only server of this process. If it stops while its disk hangs, `exit` must end the process.
    pub(crate) fn run_or_exit(self, exit: &(dyn Fn(&ExitReason) + Sync)) -> ExitReason {
        let is_audited = self.0.audit;
        let abandon = |ended: &ExitReason| {
            audit_stop(is_audited);
            exit(ended);
        };
        self.0.run_with(|driver| driver.run_with_standby(abandon))
    }
}

/// The parts of a server. The state machine and the host are generic so that `quorate dev` can wrap them.
pub(crate) struct Assembled<M, H> {
    driver: Driver<M, H>,
    http: Option<http::RunningServer>,
    console: Option<Console>,
    query_client: QueryClient,
    audit: bool,
}

impl<M: Machine, H: Host<M>> Assembled<M, H> {
    pub(crate) fn remote(&self) -> Remote {
        self.driver.remote()
    }
    pub(crate) fn run(self) -> ExitReason {
        self.run_with(Driver::run)
    }
    fn run_with(self, event_loop: impl FnOnce(Driver<M, H>) -> ExitReason) -> ExitReason {
        if self.audit {
            audit::server("serverStart", "success");
        }
        let ended = event_loop(self.driver);
        audit_stop(self.audit);
        drop((self.console, self.http));
        ended
    }
}

fn audit_stop(is_audited: bool) {
    if is_audited {
        audit::server("serverStop", "invoked");
    }
}

/// The number of file descriptors per server that are not available to clients. They are reserved for data files, the
/// poller, other servers, DNS lookups and HTTP.
const FILES_RESERVED: usize = 128 + http::CONNECTIONS_MAX;

/// Builds a server whose data directories are already prepared. `servers` is the number of servers that share this
/// process's file descriptors.
///
/// Only the HTTP ports are bound before the server runs. The error may contain a [`http::BindError`].
pub fn build(config: ServerConfig, servers: usize, listener: Option<EventListener>) -> io::Result<Member> {
    let settings = settings(&config, servers);
    assemble(config, settings, listener, Arc::default(), None, identity, identity).map(Member)
}

/// Builds the only server of this process, and notifies `readiness` of each port that it binds.
pub(crate) fn build_supervised(
    config: ServerConfig,
    listener: Option<EventListener>,
    readiness: Readiness,
) -> io::Result<Member> {
    let settings = settings(&config, 1);
    let member = assemble(config.clone(), settings, listener, Arc::default(), Some(readiness), identity, identity)?;
    quorate_daemon::requests::await_requests(&config, member.query_client.fork())?;
    Ok(Member(member))
}

pub(crate) fn assemble<M: Machine, H: Host<M>>(
    config: ServerConfig,
    settings: Settings,
    listener: Option<EventListener>,
    killed: Arc<AtomicBool>,
    readiness: Option<Readiness>,
    wrap_machine: impl FnOnce(Recorded) -> M,
    wrap_host: impl FnOnce(ServerHost) -> H,
) -> io::Result<Assembled<M, H>> {
    let peer_config = config.peer.clone();
    let record = config.record.clone().map(|file| RecordTo { file, size: config.record_mib << 20 });
    let (listeners, queries) = http::open(&config)?;
    let audit = config.peer.audit;
    for (family, keys) in config.tls.keys() {
        quorate_tls::watch(keys, family != "servers" || config.tls.reload)?;
    }
    let config = Arc::new(config);
    let host = ServerHost::new(Arc::clone(&config), listener).answering(queries).killed_by(killed);
    let host = host.marking(listeners.running_query());
    let host = readiness.iter().fold(host, |host, readiness| readiness.extending_stops_of(host));
    let client_ports = Arc::new(http::BoundPorts::default());
    let bound = Arc::clone(&client_ports);
    let host = host.on_listening(move |port, address| {
        if port == Port::Client {
            bound.add(address.port());
        }
        readiness.iter().for_each(|readiness| readiness.bound(port));
    });
    #[cfg(feature = "kerberos")]
    let (host, gssapi_requests) = {
        let (sender, queries) = std::sync::mpsc::channel();
        (host.sending(quorate_daemon::kerberos::queue::GssapiQueue::new(&config, sender)), queries)
    };
    let machine = |now| Recorded::new(peer_config, now, record.as_ref()).map(wrap_machine);
    let driver = Driver::new(machine, wrap_host(host), settings)?;
    #[cfg(feature = "kerberos")]
    quorate_daemon::kerberos::worker::start(&config.logins, gssapi_requests, driver.remote())?;
    let remote = driver.remote();
    let query_client = listeners.query_client(remote.clone());
    let start_console = || Console::new(Arc::clone(&config), query_client.fork(), remote.clone());
    let console = listeners.has_admin().then(start_console).transpose()?;
    let http = listeners.answer(config, remote, console.as_ref().map(Console::handler), client_ports)?;
    Ok(Assembled { driver, http, console, query_client, audit })
}

/// Returns the settings of the event loop for a server that may use one in `servers` of the file descriptors.
pub(crate) fn settings(config: &ServerConfig, servers: usize) -> Settings {
    // If the file descriptor limit is unknown, connections are not limited.
    let links = match usize::try_from(process::max_files()) {
        Ok(0) | Err(_) => usize::MAX,
        // Under a low limit, clients still get half of the descriptors.
        Ok(files) => files.saturating_sub(FILES_RESERVED * servers).max(files / 2).max(servers),
    };
    let features = &config.peer.features;
    Settings {
        ports: Ports {
            client: config.client.clone(),
            secure_client: config.tls.secure_client.clone(),
            election: config.election.clone(),
            quorum: config.quorum.clone(),
            election_alternates: config.election_alternates(),
            quorum_alternates: config.quorum_alternates(),
            client_backlog: config.backlog,
            election_bind_tries: config.election_bind_tries,
            client_keep_alive: config.client_keep_alive,
            quorum_keep_alive: config.quorum_keep_alive,
            any_address: config.any_address,
            guards: tls_modes(&config.tls),
        },
        dirs: data_dirs(config),
        limits: Limits {
            links: links / servers,
            connect_ms: config.peer.timing.cnx_timeout_ms,
            reachability_ms: features.reachability_check.then_some(features.reachability_check_ms),
            server_handshake_ms: config.tls.handshake_ms,
            // The account for memory does not know closed connections, so their output must fit into its reserve.
            drain_bytes: match config.peer.limits.memory.process_bytes / 128 {
                0 => Limits::default().drain_bytes,
                share => Limits::default().drain_bytes.min(usize::try_from(share).unwrap_or(usize::MAX)),
            },
            ..Limits::default()
        },
    }
}

pub(crate) fn data_dirs(config: &ServerConfig) -> DataDirs {
    DataDirs {
        data: config.data_dir.join(VERSION_DIR),
        log: config.data_log_dir.join(VERSION_DIR),
        side: config.data_dir.join(SIDE_DIR),
        base: config.data_dir.clone(),
    }
}

/// Returns the TLS mode of each port.
fn tls_modes(tls: &Tls) -> TlsModes {
    let credentials = |keys: &Option<Arc<Keys>>| keys.clone().map(|keys| keys as Arc<dyn Credentials>);
    let guard = |keys: Option<Arc<dyn Credentials>>, plain: bool| match keys {
        None => TlsMode::Plain,
        Some(keys) if plain => TlsMode::Either(keys),
        Some(keys) => TlsMode::Tls(keys),
    };
    TlsModes {
        client: guard(credentials(&tls.clients).filter(|_| tls.client_port), true),
        secure_client: guard(credentials(&tls.clients), false),
        servers: guard(credentials(&tls.servers), tls.plain),
        dials: credentials(&tls.servers).filter(|_| tls.dials),
    }
}

/// Logs why a server stopped, and returns the matching exit code.
#[must_use]
pub fn report(ended: &ExitReason) -> Exit {
    match ended {
        ExitReason::Halt(Halt::Shutdown) => {
            info!("shutdown of this server is complete");
            Exit::Clean
        }
        ExitReason::ShutdownTimeout => {
            warn!("graceful shutdown timed out; exiting anyway. All acknowledged writes are on disk");
            Exit::Clean
        }
        ExitReason::Halt(Halt::Disk(what)) => {
            error!("shutting down after a disk failure: {what}; fix the disk, then restart the server");
            Exit::TxnLog
        }
        ExitReason::Halt(Halt::BadData(what)) => {
            error!("cannot use the data directory: {what}");
            Exit::TxnLog
        }
        ExitReason::ClientPort(what) | ExitReason::System(what) => {
            error!("{what}");
            Exit::Unexpected
        }
        ExitReason::ElectionPort(what) => {
            error!("{what}");
            Exit::ElectionPort
        }
    }
}
