//! The configuration of the event loop.

use std::fmt;
use std::net::IpAddr;

use std::sync::Arc;

use quorate_core::config::MAX_ADDRESSES;
use quorate_core::event::Port;
use quorate_core::ids::Millis;

use crate::disk::DataDirs;
use crate::timers::PortKey;
use crate::tls::{Credentials, TlsMode};

/// An address to listen on. The host name is resolved when the port is bound.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Bind {
    /// The host name or IP address, without brackets. `None` means all IPv4 and IPv6 addresses.
    pub host: Option<String>,
    /// The port number. With 0 the system picks a free port, which `Host::listening` reports.
    pub port: u16,
}

impl Bind {
    /// Parses a configured `host:port`. A wildcard host means all addresses.
    #[must_use]
    pub fn of(address: &str) -> Self {
        let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
        let host = host.trim_start_matches('[').trim_end_matches(']');
        Self { host: (!is_any(host)).then(|| host.to_owned()), port: port.parse().unwrap_or(0) }
    }

    /// Parses the addresses of one port, without repetitions. With `any_address`, only their port numbers count.
    pub fn all<'a>(addresses: impl Iterator<Item = &'a str>, any_address: bool) -> Vec<Self> {
        let mut binds = Vec::new();
        for mut bind in addresses.take(MAX_ADDRESSES).map(Self::of) {
            bind.host.take_if(|_| any_address);
            if !binds.contains(&bind) {
                binds.push(bind);
            }
        }
        binds
    }

    /// Returns the loopback address with this port. Pass 0 for a free port.
    #[must_use]
    pub fn loopback(port: u16) -> Self {
        Self { host: Some("127.0.0.1".to_owned()), port }
    }
}

/// Returns whether `host` is a wildcard address, such as `0.0.0.0` or `::`.
#[must_use]
pub fn is_any(host: &str) -> bool {
    without_zone(host).parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

/// Removes the zone from an IPv6 address: `::1%lo` becomes `::1`.
#[must_use]
pub fn without_zone(host: &str) -> &str {
    host.split_once('%').map_or(host, |(ip, _)| ip)
}

impl fmt::Display for Bind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            None => write!(f, "0.0.0.0:{}", self.port),
            Some(host) if host.contains(':') => write!(f, "[{host}]:{}", self.port),
            Some(host) => write!(f, "{host}:{}", self.port),
        }
    }
}

/// The listening ports and their socket options. A port that is `None` is not opened.
#[derive(Clone, Debug, Default)]
pub struct Ports {
    /// The address of the client port.
    pub client: Option<Bind>,
    /// The address of the secure (TLS) client port.
    pub secure_client: Option<Bind>,
    /// The address of the leader election port.
    pub election: Option<Bind>,
    /// The address of the quorum port, to which learners connect.
    pub quorum: Option<Bind>,
    /// The other addresses of the election port, if this server has several.
    pub election_alternates: Vec<Bind>,
    /// The other addresses of the quorum port, if this server has several.
    pub quorum_alternates: Vec<Bind>,
    /// The listen backlog of the client ports. `None` means 4096.
    pub client_backlog: Option<u32>,
    /// The number of attempts to bind the election port, one second apart. `None` means unlimited.
    pub election_bind_tries: Option<u32>,
    /// Whether to enable TCP keep-alive on client connections.
    pub client_keep_alive: bool,
    /// Whether to enable TCP keep-alive on connections between servers.
    pub quorum_keep_alive: bool,
    /// Whether the quorum and election ports listen on all addresses, regardless of the configured host
    /// (`quorumListenOnAllIPs`).
    pub any_address: bool,
    /// The TLS settings of the ports and of outgoing connections.
    pub guards: TlsModes,
}

/// The TLS mode of each listening port, and the TLS credentials for connecting to other servers.
#[derive(Clone, Debug, Default)]
pub struct TlsModes {
    /// The TLS mode of [`Ports::client`].
    pub client: TlsMode,
    /// The TLS mode of [`Ports::secure_client`].
    pub secure_client: TlsMode,
    /// The TLS mode of the quorum and election ports.
    pub servers: TlsMode,
    /// The TLS credentials for outgoing connections to other servers. `None` means plaintext.
    pub dials: Option<Arc<dyn Credentials>>,
}

impl TlsModes {
    /// Returns whether any connection may use TLS.
    pub(crate) fn any_tls(&self) -> bool {
        let ports = [&self.client, &self.secure_client, &self.servers];
        self.dials.is_some() || ports.iter().any(|mode| !matches!(mode, TlsMode::Plain))
    }
}

impl Ports {
    /// Returns the configured address of a port.
    #[must_use]
    pub fn bind(&self, port: Port) -> Option<&Bind> {
        match port {
            Port::Client => self.client.as_ref(),
            Port::Election => self.election.as_ref(),
            Port::Quorum => self.quorum.as_ref(),
        }
    }
    /// Replaces the addresses of a port with those of an [`Action::Rebind`](quorate_core::Action::Rebind).
    pub(crate) fn move_to(&mut self, port: Port, addresses: &str) {
        let (first, alternates) = match port {
            Port::Client => {
                let (bind, address) = match addresses.strip_prefix(';') {
                    Some(secure) => (&mut self.secure_client, secure),
                    None => (&mut self.client, addresses),
                };
                *bind = (!address.is_empty()).then(|| Bind::of(address));
                return;
            }
            Port::Election => (&mut self.election, &mut self.election_alternates),
            Port::Quorum => (&mut self.quorum, &mut self.quorum_alternates),
        };
        let mut binds = Bind::all(addresses.split('|'), self.any_address).into_iter();
        *first = binds.next();
        *alternates = binds.collect();
    }
    /// Returns the configured address of a listener.
    pub(crate) fn at(&self, key: PortKey) -> Option<&Bind> {
        match (key.port(), key.position()) {
            (port, 0) => self.bind(port),
            (Port::Client, _) => self.secure_client.as_ref(),
            (Port::Election, position) => self.election_alternates.get(position - 1),
            (Port::Quorum, position) => self.quorum_alternates.get(position - 1),
        }
    }
    pub(crate) fn tls_mode(&self, key: PortKey) -> &TlsMode {
        match key.port() {
            _ if key == PortKey::SECURE => &self.guards.secure_client,
            Port::Client => &self.guards.client,
            Port::Election | Port::Quorum => &self.guards.servers,
        }
    }
    pub(crate) fn keep_alive(&self, port: Port) -> bool {
        if port == Port::Client { self.client_keep_alive } else { self.quorum_keep_alive }
    }
}

/// The timeouts and resource limits of the event loop.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of links at which the server stops accepting clients. Files and other servers also need file
    /// descriptors, and a server that cannot open its log exits.
    pub links: usize,
    /// The timeout for connecting to one address, in ms.
    pub connect_ms: Millis,
    /// How long a server's other addresses may still take once one has refused the connection, in ms. With `None`,
    /// they have all of `connect_ms`.
    pub reachability_ms: Option<Millis>,
    /// The timeout for a TLS handshake with a client, in ms.
    pub handshake_ms: Millis,
    /// The timeout for a TLS handshake with another server, in ms. On a server port that also accepts plaintext, it
    /// also limits the wait for the first byte.
    pub server_handshake_ms: Millis,
    /// How long a closed link may take to drain its send queue, in ms.
    pub linger_ms: Millis,
    /// How long a client may stop reading the last responses on a closed link before it is reset.
    pub drain_stall_ms: Millis,
    /// The total bytes that may wait for such clients beyond `linger_ms`. A single link may exceed it.
    pub drain_bytes: usize,
    /// The maximum time from the shutdown command until the event loop exits, in ms.
    pub shutdown_ms: Millis,
}

/// The range of the number of links that only other servers can open. With a limit of 128 files or more, they leave 48
/// descriptors: about 20 for the ports, the poller and the locks, 16 for the lanes' open files, and some for a moment.
const SERVER_LINKS: (usize, usize) = (16, 80);

impl Limits {
    /// Returns the number of links at which a port stops accepting. Clients cannot keep other servers out, and idle
    /// connections to the ports for servers cannot take the file descriptors that the log needs.
    pub(crate) fn links_at(&self, port: Port) -> usize {
        let more = if port == Port::Client { 0 } else { (self.links / 4).clamp(SERVER_LINKS.0, SERVER_LINKS.1) };
        self.links.saturating_add(more)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            links: usize::MAX,
            connect_ms: 5000,
            reachability_ms: Some(1000),
            handshake_ms: 10_000,
            server_handshake_ms: 5000,
            linger_ms: 1000,
            drain_stall_ms: 30_000,
            drain_bytes: 128 << 20,
            shutdown_ms: 6000,
        }
    }
}

/// The complete configuration of the event loop.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The ports to listen on.
    pub ports: Ports,
    /// The data directories.
    pub dirs: DataDirs,
    /// The timeouts and resource limits.
    pub limits: Limits,
}

impl Settings {
    /// Returns the settings for a standalone server with this client port, these directories and the default limits.
    #[must_use]
    pub fn standalone(client: Bind, dirs: DataDirs) -> Self {
        Self { ports: Ports { client: Some(client), ..Ports::default() }, dirs, limits: Limits::default() }
    }
}
