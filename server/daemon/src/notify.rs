//! Reports the server's state to a service manager such as systemd, by sending `sd_notify(3)` datagrams to
//! `$NOTIFY_SOCKET`.
//!
//! A server is READY once its ports are bound and its data is loaded. At that point a standalone server serves clients,
//! and an ensemble member starts to vote. Readiness does not wait for a quorum: the service manager may start the
//! second member only after the first is ready, and would then block on the first or restart it. Use `/commands/ready`
//! to find out whether clients are served.

use std::ffi::OsStr;
use std::io;
#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use quorate_config::ServerConfig;
use quorate_core::event::{Event, Port, Role};
use tracing::warn;

use crate::host::ServerHost;

use crate::host::EventListener;

/// The interval between two attempts to send what the service manager has not accepted.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// A connection to the service manager. It does nothing if the process has no service manager.
#[derive(Clone, Debug, Default)]
pub struct ServiceManager(Option<Arc<Channel>>);

#[derive(Debug)]
struct Channel {
    socket: UnixDatagram,
    address: SocketAddr,
    unsent: Mutex<Unsent>,
}

/// What the service manager has yet to accept. Its queue may be full, and its socket is gone while it restarts.
#[derive(Debug, Default)]
struct Unsent {
    /// The lines of the next datagram, of which at most the last one is a status.
    lines: Vec<String>,
    is_retrying: bool,
}

impl Channel {
    /// Sends the lines, unless there are none, and forgets them if they are accepted.
    fn send(&self, unsent: &mut Unsent) -> io::Result<()> {
        if !unsent.lines.is_empty() {
            self.socket.send_to_addr(unsent.lines.join("\n").as_bytes(), &self.address)?;
            unsent.lines.clear();
        }
        Ok(())
    }

    fn retry(&self) {
        loop {
            thread::sleep(RETRY_INTERVAL);
            let mut unsent = self.unsent.lock().unwrap_or_else(PoisonError::into_inner);
            if self.send(&mut unsent).is_ok() {
                unsent.is_retrying = false;
                return;
            }
        }
    }
}

impl ServiceManager {
    /// Connects to the service manager that `$NOTIFY_SOCKET` names, if the variable is set.
    #[must_use]
    pub fn of_process() -> Self {
        let Some(name) = std::env::var_os("NOTIFY_SOCKET") else { return Self::default() };
        match open(&name) {
            Ok((socket, address)) => Self(Some(Arc::new(Channel { socket, address, unsent: Mutex::default() }))),
            Err(e) => {
                warn!(
                    "cannot open NOTIFY_SOCKET={}: {e}; the service manager will not receive readiness notifications",
                    name.display()
                );
                Self::default()
            }
        }
    }

    /// Sends a state, which ends with a status, without blocking. What is not accepted is sent again, with the newest
    /// status.
    fn notify(&self, state: &str) {
        let Some(channel) = &self.0 else { return };
        let mut unsent = channel.unsent.lock().unwrap_or_else(PoisonError::into_inner);
        unsent.lines.pop();
        unsent.lines.retain(|unsent| !state.lines().any(|line| line == unsent));
        unsent.lines.extend(state.lines().map(str::to_owned));
        if let Err(e) = channel.send(&mut unsent)
            && !unsent.is_retrying
        {
            warn!("cannot notify the service manager: {e}; trying again until it accepts");
            let channel = Arc::clone(channel);
            unsent.is_retrying = thread::Builder::new().name("notify".into()).spawn(move || channel.retry()).is_ok();
        }
    }

    /// Reports that the server is shutting down.
    pub fn stopping(&self) {
        self.notify("STOPPING=1\nSTATUS=shutting down");
    }

    /// Returns an event listener that reports each role of the server, or `None` without a service manager. It reports
    /// READY with the first role, without waiting for the ports.
    #[must_use]
    pub fn listener(&self) -> Option<EventListener> {
        self.readiness(0).listener()
    }

    /// Returns a tracker that reports READY once this server has a role and has bound its client and election ports.
    pub fn awaiting(&self, config: &ServerConfig) -> Readiness {
        self.readiness([&config.client, &config.tls.secure_client, &config.election].into_iter().flatten().count())
    }

    fn readiness(&self, unbound: usize) -> Readiness {
        Readiness {
            service_manager: self.clone(),
            state: Arc::new(Mutex::new(StartupState { unbound, role: None, is_ready: false })),
        }
    }
}

/// The progress of a server's startup.
struct StartupState {
    /// Ports that are still to be bound. Binding may wait for a name lookup, or be retried.
    unbound: usize,
    role: Option<Role>,
    is_ready: bool,
}

/// Reports a server's readiness and roles to the service manager.
#[derive(Clone)]
pub struct Readiness {
    service_manager: ServiceManager,
    state: Arc<Mutex<StartupState>>,
}

impl Readiness {
    /// Returns an event listener that reports the server's role changes, or `None` without a service manager.
    pub fn listener(&self) -> Option<EventListener> {
        self.service_manager.0.as_ref()?;
        let readiness = self.clone();
        Some(Box::new(move |event| {
            match event {
                Event::RoleChanged { role, .. } if *role != Role::Recovering => {
                    readiness.update(|start| start.role = Some(*role));
                }
                // A damaged standalone server waits for its files, and must not be killed for a slow start.
                Event::Error(_) => readiness.update(|start| _ = start.role.get_or_insert(Role::Recovering)),
                _ => {}
            }
        }))
    }

    /// Makes `host` ask for 30 s more to stop, for as long as its shutdown repairs the data files.
    #[must_use]
    pub fn extending_stops_of(&self, host: ServerHost) -> ServerHost {
        let manager = self.service_manager.clone();
        host.on_long_shutdown(move || {
            manager.notify("EXTEND_TIMEOUT_USEC=30000000\nSTATUS=repairing the data files before it stops");
        })
    }

    /// Records that a port is bound. The quorum port does not count: only a leader or an observer master has one.
    pub fn bound(&self, port: Port) {
        if port != Port::Quorum {
            self.update(|start| start.unbound = start.unbound.saturating_sub(1));
        }
    }

    fn update(&self, change: impl FnOnce(&mut StartupState)) {
        let mut start = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut start);
        if let Some(role) = start.role.filter(|_| start.unbound == 0) {
            let ready = if std::mem::replace(&mut start.is_ready, true) { "" } else { "READY=1\n" };
            self.service_manager.notify(&format!("{ready}STATUS={}", role.name()));
        }
    }
}

/// Opens a socket for sending to `name`, which is a path or, after a leading `@`, a name in the abstract namespace.
fn open(name: &OsStr) -> io::Result<(UnixDatagram, SocketAddr)> {
    let address = match name.as_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(name)?,
    };
    let socket = UnixDatagram::unbound()?;
    // The event loop must never block on the service manager.
    socket.set_nonblocking(true)?;
    Ok((socket, address))
}
