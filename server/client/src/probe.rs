//! Connects to an admin server or a client port for one request, such as a four-letter word.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use quorate_net::Credentials as _;
use quorate_tls::{ClientTls, Keys};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};

/// How many addresses of one host name are tried.
const ADDRESSES_MAX: usize = 4;
/// The usual limit on the size of a response, in bytes.
pub const RESPONSE_MAX: u64 = 4 << 20;

/// An open connection, with or without TLS.
pub(crate) trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

/// Splits `HOST:PORT`, and removes the brackets of an IPv6 address.
pub(crate) fn split_address(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':').filter(|(host, _)| !host.is_empty())?;
    Some((host.trim_matches(['[', ']']), port.parse().ok()?))
}

/// Runs `request` for all servers at once, and returns the results in the same order.
pub fn in_parallel<S: Sync, T: Send>(servers: &[S], request: impl Fn(&S) -> T + Sync) -> Vec<T> {
    thread::scope(|scope| {
        let threads: Vec<_> = servers.iter().map(|server| scope.spawn(|| request(server))).collect();
        threads.into_iter().map(|thread| thread.join().expect("a request does not panic")).collect()
    })
}

/// How a connection is secured.
#[derive(Clone)]
pub enum Transport {
    /// Plain text, without TLS.
    Plain,
    /// TLS with the settings from the command line.
    Client(ClientTls),
    /// TLS with a member's own key store and trust store.
    Member(Arc<Keys>),
}

impl Transport {
    /// Returns TLS with the settings from the command line if there are any, and otherwise plain text.
    #[must_use]
    pub fn of(security: Option<&ClientTls>) -> Self {
        security.cloned().map_or(Self::Plain, Self::Client)
    }
}

/// The settings of a request.
#[derive(Clone)]
pub struct Probe {
    /// Whether the connection uses TLS, and with which certificates.
    pub transport: Transport,
    /// The timeout for connecting to each address.
    pub connect_timeout: Duration,
    /// The timeout of each read and write.
    pub timeout: Duration,
    /// The response is truncated after this many bytes.
    pub response_max: u64,
}

impl Probe {
    /// Returns settings with one timeout for every step and no limit on the size of the response. The connection uses
    /// TLS if `security` is set.
    #[must_use]
    pub fn new(security: Option<&ClientTls>, timeout: Duration) -> Self {
        let transport = Transport::of(security);
        Self { transport, connect_timeout: timeout, timeout, response_max: u64::MAX }
    }

    /// Sends the request to the first address of `host:port` that accepts a connection, and reads until the server
    /// closes it.
    pub fn exchange(&self, address: &str, request: &[u8]) -> io::Result<String> {
        let mut stream = self.write_request(self.connect(address)?, request)?;
        let mut response = Vec::new();
        match stream.read_to_end(&mut response) {
            Err(e) if response.is_empty() => Err(e),
            // The response may be complete although the connection was not closed cleanly.
            _ => Ok(String::from_utf8_lossy(&response).into_owned()),
        }
    }

    /// Sends the request to the first of `addresses` that accepts a connection, and returns a reader of the response.
    /// Only [`Transport::Client`] uses `host`, as the name that the server's certificate must match.
    pub fn send(
        &self,
        addresses: impl IntoIterator<Item = SocketAddr>,
        host: &str,
        request: &[u8],
    ) -> io::Result<Box<dyn Read>> {
        self.write_request(self.open(addresses, host)?, request)
    }

    /// Connects to the first address of `host:port` that accepts.
    pub(crate) fn connect(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        let invalid = || io::Error::new(ErrorKind::InvalidInput, "invalid address: expected HOST:PORT");
        let (host, port) = split_address(address).ok_or_else(invalid)?;
        self.open((host, port).to_socket_addrs()?.take(ADDRESSES_MAX), host)
    }

    fn open(&self, addresses: impl IntoIterator<Item = SocketAddr>, host: &str) -> io::Result<Box<dyn Stream>> {
        let mut stream = Err(io::Error::new(ErrorKind::NotFound, "the host name has no address"));
        for address in addresses {
            stream = stream.or_else(|_| TcpStream::connect_timeout(&address, self.connect_timeout));
        }
        let stream = stream?;
        stream.set_read_timeout(Some(self.timeout))?;
        stream.set_write_timeout(Some(self.timeout))?;
        Ok(match &self.transport {
            Transport::Plain => Box::new(stream),
            Transport::Client(security) => {
                Box::new(security.secure(stream, host.trim_matches(['[', ']'])).map_err(io::Error::other)?)
            }
            Transport::Member(keys) => {
                let name = ServerName::IpAddress(stream.peer_addr()?.ip().into());
                let connection = ClientConnection::new(keys.dials(), name).map_err(io::Error::other)?;
                Box::new(StreamOwned::new(connection, stream))
            }
        })
    }

    fn write_request(&self, mut stream: Box<dyn Stream>, request: &[u8]) -> io::Result<Box<dyn Read>> {
        stream.write_all(request)?;
        Ok(Box::new(stream.take(self.response_max)))
    }
}
