//! The listening ports.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use std::sync::atomic::{AtomicUsize, Ordering};

use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Registry, Token};
use quorate_core::event::Port;
use quorate_core::ids::Millis;
use socket2::{Domain, Protocol, Socket, Type};
use tracing::info;

use crate::settings::{Bind, Ports};
use crate::timers::PortKey;

/// The listen backlog if none is configured. It is large because all clients reconnect at once after an election.
const BACKLOG: u32 = 4096;

/// The listening sockets of one port. There is one for each address of the host name, because peers may use any of
/// them.
#[derive(Debug)]
pub(crate) struct Sockets {
    list: Vec<TcpListener>,
    /// The index of the socket to try next. Round-robin order keeps a busy address from starving the others.
    next_index: AtomicUsize,
}

impl Sockets {
    /// Accepts a pending connection on any of the addresses. Returns `WouldBlock` if there is none.
    pub(crate) fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        for _ in 0..self.list.len() {
            let next_index = self.next_index.fetch_add(1, Ordering::Relaxed) % self.list.len();
            match self.list[next_index].accept() {
                Err(e) if e.kind() == ErrorKind::WouldBlock => {}
                taken => return taken,
            }
        }
        Err(ErrorKind::WouldBlock.into())
    }
}

/// The state of one listening port.
#[derive(Debug, Default)]
pub(crate) struct Listener {
    /// Whether the core wants the port open.
    pub(crate) wanted: bool,
    pub(crate) socket: Option<Sockets>,
    /// Whether the port is moving from another address. If binding the new address fails, the server keeps running and
    /// retries.
    pub(crate) moving: bool,
    /// The number of failed attempts to bind the port.
    pub(crate) failed: u32,
    /// Whether connections may be pending.
    pub(crate) ready: bool,
    /// Whether accepting is suspended because the process is out of file descriptors.
    pub(crate) suspended: bool,
    /// The time of the last warning about suspended accepting, in ms on the monotonic clock.
    pub(crate) warned_at: Millis,
}

/// The state of all listening ports.
#[derive(Debug, Default)]
pub(crate) struct Listeners {
    list: [Listener; PortKey::COUNT],
}

impl Listeners {
    pub(crate) fn get(&mut self, key: PortKey) -> &mut Listener {
        &mut self.list[key.0]
    }

    /// Returns whether any port may have a connection that can be accepted now.
    pub(crate) fn any_ready(&self) -> bool {
        self.list.iter().any(|l| l.socket.is_some() && l.ready && !l.suspended)
    }

    /// Binds a port as [`listen_on_all`] does, and returns the first bound address.
    pub(crate) fn open(
        &mut self,
        key: PortKey,
        addresses: &[SocketAddr],
        ports: &Ports,
        registry: &Registry,
    ) -> io::Result<SocketAddr> {
        let backlog = match key.port() {
            Port::Client => ports.client_backlog.unwrap_or(BACKLOG),
            Port::Election | Port::Quorum => BACKLOG,
        };
        let mut list: Vec<_> = listen_on_all(addresses, backlog)?.into_iter().map(TcpListener::from_std).collect();
        let local = list[0].local_addr()?;
        for socket in &mut list {
            registry.register(socket, Token(key.0), Interest::READABLE)?;
        }
        for socket in &list[1..] {
            info!("also listening on {}", socket.local_addr()?);
        }
        let socket = Some(Sockets { list, next_index: AtomicUsize::new(0) });
        *self.get(key) = Listener { wanted: true, socket, ready: true, ..Listener::default() };
        Ok(local)
    }

    pub(crate) fn close(&mut self, key: PortKey) {
        *self.get(key) = Listener::default();
    }
}

impl Bind {
    /// Opens non-blocking listening sockets at this address, by the rules of the event loop's own ports. The result is
    /// never empty. This blocks while the host name is resolved.
    pub fn listen(&self) -> io::Result<Vec<std::net::TcpListener>> {
        let addresses = match &self.host {
            Some(host) => (host.trim_matches(['[', ']']), self.port).to_socket_addrs()?.collect(),
            None => wildcard_addresses(self.port).to_vec(),
        };
        listen_on_all(&addresses, BACKLOG)
    }
}

/// Binds all of `addresses`. An address that this host does not have is skipped if another one works. An address that
/// is in use is an error, because peers that connect to it would reach the wrong process.
fn listen_on_all(addresses: &[SocketAddr], backlog: u32) -> io::Result<Vec<std::net::TcpListener>> {
    let (mut list, mut open) = (Vec::new(), Vec::<SocketAddr>::new());
    let mut last = io::Error::other("the host name resolves to no address");
    for address in addresses {
        let mut address = *address;
        if let Some(first) = open.first() {
            // With port 0, all addresses must use the port that the first one was assigned.
            address.set_port(first.port());
        }
        if open.contains(&address) {
            continue;
        }
        match listen(address, backlog) {
            Ok(socket) => {
                open.push(socket.local_addr()?);
                list.push(socket);
                // The IPv6 wildcard address also serves IPv4.
                if address.ip().is_unspecified() {
                    break;
                }
            }
            // The caller names what was configured, which does not say which of several addresses is in use.
            Err(e) if e.kind() == ErrorKind::AddrInUse && !address.ip().is_unspecified() && addresses.len() > 1 => {
                return Err(io::Error::new(e.kind(), format!("{address}: {e}")));
            }
            Err(e) => last = e,
        }
    }
    if list.is_empty() { Err(last) } else { Ok(list) }
}

/// Returns the IPv6 and IPv4 wildcard addresses, in the order in which to try them.
pub(crate) fn wildcard_addresses(port: u16) -> [SocketAddr; 2] {
    [(Ipv6Addr::UNSPECIFIED, port).into(), (Ipv4Addr::UNSPECIFIED, port).into()]
}

fn listen(address: SocketAddr, backlog: u32) -> io::Result<std::net::TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_nonblocking(true)?;
    // Connections of a previous process may still be in TIME_WAIT. SO_REUSEADDR still does not allow two listeners.
    socket.set_reuse_address(true)?;
    if let SocketAddr::V6(v6) = address {
        socket.set_only_v6(!v6.ip().is_unspecified())?;
    }
    socket.bind(&address.into())?;
    socket.listen(i32::try_from(backlog).unwrap_or(i32::MAX))?;
    Ok(socket.into())
}

/// Builds the error message for a port that cannot be bound, including advice for the operator.
pub(crate) fn bind_error_message(what: &str, key: &str, address: &str, e: &io::Error) -> String {
    let port = address.rsplit_once(':').map_or("", |(_, port)| port);
    let help = match e.kind() {
        ErrorKind::AddrInUse => {
            format!(
                "another process is listening on this port (find it with ss -ltnp 'sport = :{port}'); stop it or \
                 change {key}"
            )
        }
        ErrorKind::PermissionDenied => format!("ports below 1024 require elevated privileges; change {key}"),
        ErrorKind::AddrNotAvailable if what == "client" => {
            format!("this machine does not have that address; change {key}")
        }
        // The most common cause is a myid file with another server's id. Changing the address instead would start two
        // servers with the same id.
        ErrorKind::AddrNotAvailable => format!(
            "this machine does not have that address. Check that the myid file in dataDir matches this machine's \
             server.N line. If it does, change {key}"
        ),
        _ => format!("check {key}"),
    };
    format!("cannot open the {what} port {address}: {e}: {help}")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::net::TcpStream;

    use mio::Poll;

    use super::*;

    fn local(ip: &str) -> SocketAddr {
        SocketAddr::new(ip.parse().unwrap(), 0)
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "other systems have only one loopback address")]
    fn binds_every_address_of_a_host_name() {
        let poll = Poll::new().unwrap();
        let mut listeners = Listeners::default();
        let key = PortKey::of(Port::Client);
        // The list has a duplicate, an address that no host has, and two distinct local addresses.
        let addresses = ["127.0.0.1", "192.0.2.1", "127.0.0.1", "127.0.0.2"].map(local);
        let first = listeners.open(key, &addresses, &Ports::default(), poll.registry()).unwrap();
        let sockets = listeners.get(key).socket.as_ref().unwrap();
        assert_eq!(sockets.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
        for ip in ["127.0.0.2", "127.0.0.1", "127.0.0.2"] {
            let client = TcpStream::connect((ip, first.port())).unwrap();
            let (_, remote) = sockets.accept().unwrap();
            assert_eq!(remote, client.local_addr().unwrap());
        }
        let taken = listeners.open(PortKey::of(Port::Quorum), &[first], &Ports::default(), poll.registry());
        assert_eq!(taken.unwrap_err().kind(), ErrorKind::AddrInUse);
        assert!(listeners.open(key, &[local("192.0.2.1")], &Ports::default(), poll.registry()).is_err());
    }

    #[test]
    fn port_in_use_error_names_the_taken_address_once() {
        let other = std::net::TcpListener::bind(local("127.0.0.1")).unwrap();
        let taken = other.local_addr().unwrap();
        let free = SocketAddr::new(local("127.0.0.2").ip(), taken.port());
        for (configured, addresses) in
            [(taken.to_string(), &[taken][..]), (format!("host:{}", taken.port()), &[taken, free])]
        {
            let e = listen_on_all(addresses, BACKLOG).unwrap_err();
            let text = bind_error_message("client", "clientPort", &configured, &e);
            assert_eq!(text.matches(&taken.to_string()).count(), 1, "{text}");
        }
    }

    #[test]
    fn unavailable_address_error_mentions_myid_first() {
        let e = io::Error::from(ErrorKind::AddrNotAvailable);
        let text = bind_error_message("election", "the server line", "a:1", &e);
        assert!(text.find("myid").unwrap() < text.find("change the server line").unwrap(), "{text}");
        assert!(!bind_error_message("client", "clientPort", "a:1", &e).contains("myid"));
    }
}
