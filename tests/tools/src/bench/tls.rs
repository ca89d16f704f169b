//! TLS 1.3 connections for the load generator.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{self, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use mio::net::TcpStream;
use quorate_tls::provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore};

use crate::bench::client::read_frame;
use crate::bench::request::{connect_request, expect_session};

/// A publicly known test key with its certificate, only for short-lived servers on loopback.
const KEY: &str = include_str!("tls/server.pem");
/// The CA certificate that signed the test server certificate.
const AUTHORITY: &str = include_str!("tls/ca.pem");

/// Writes the key store and trust store to `dir`, and returns the `zoo.cfg` lines that enable TLS on `port`. Set
/// `needs_netty` for ZooKeeper, whose default network layer has no TLS.
pub(super) fn settings(dir: &Path, port: u16, needs_netty: bool) -> io::Result<String> {
    let (key, trust) = (dir.join("key.pem"), dir.join("trust.pem"));
    fs::write(&key, KEY)?;
    fs::write(&trust, AUTHORITY)?;
    let factory =
        if needs_netty { "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n" } else { "" };
    Ok(format!(
        "secureClientPort={port}\nsecureClientPortAddress=127.0.0.1\nssl.clientAuth=none\nssl.keyStore.location={}\n\
         ssl.trustStore.location={}\nssl.ciphersuites=TLS_AES_256_GCM_SHA384\nssl.enabledProtocols=TLSv1.3\n{factory}",
        key.display(),
        trust.display()
    ))
}

/// Returns a TLS client configuration that trusts the test CA.
pub(super) fn client() -> io::Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    for authority in CertificateDer::pem_slice_iter(AUTHORITY.as_bytes()) {
        roots.add(authority.map_err(io::Error::other)?).map_err(io::Error::other)?;
    }
    let config = ClientConfig::builder_with_provider(Arc::new(provider()))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(io::Error::other)?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(Arc::new(config))
}

/// Creates the client's TLS state for a connection that is not yet open.
pub(super) fn new_connection(client: &Arc<ClientConfig>) -> io::Result<ClientConnection> {
    let name = ServerName::try_from("localhost").map_err(io::Error::other)?;
    ClientConnection::new(Arc::clone(client), name).map_err(io::Error::other)
}

/// A non-blocking plaintext or TLS connection of the load generator.
#[derive(Debug)]
pub(super) enum Transport {
    Plain(TcpStream),
    Tls(Box<ClientConnection>, TcpStream),
}

impl Transport {
    /// Wraps a plaintext connection that already has a session.
    pub(super) fn plain(stream: net::TcpStream) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        Ok(Self::Plain(TcpStream::from_std(stream)))
    }

    /// Connects with TLS and opens a session.
    pub(super) fn tls(server: SocketAddr) -> io::Result<Self> {
        let mut conn = new_connection(&client()?)?;
        let mut socket = net::TcpStream::connect(server)?;
        socket.set_nodelay(true)?;
        let mut stream = rustls::Stream::new(&mut conn, &mut socket);
        let mut buffer = Vec::new();
        connect_request(&mut buffer);
        stream.write_all(&buffer)?;
        read_frame(&mut stream, &mut buffer)?;
        expect_session(&buffer)?;
        socket.set_nonblocking(true)?;
        Ok(Self::Tls(Box::new(conn), TcpStream::from_std(socket)))
    }

    /// Returns the socket, for registration with the poller.
    pub(super) fn socket(&mut self) -> &mut TcpStream {
        let (Self::Plain(socket) | Self::Tls(_, socket)) = self;
        socket
    }

    fn encrypt(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Self::Tls(conn, _) = self { conn.writer().write(bytes) } else { Ok(0) }
    }

    /// Returns whether a short read means that no more data is available.
    pub(super) const fn short_read_means_drained(&self) -> bool {
        matches!(self, Self::Plain(_))
    }
}

impl Read for Transport {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (conn, socket) = match self {
            Self::Plain(socket) => return socket.read(buffer),
            Self::Tls(conn, socket) => (conn, socket),
        };
        loop {
            match conn.reader().read(buffer) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                done => return done,
            }
            if conn.read_tls(socket)? == 0 {
                return Ok(0);
            }
            conn.process_new_packets().map_err(io::Error::other)?;
        }
    }
}

impl Write for Transport {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write(bytes),
            Self::Tls(conn, _) => match conn.writer().write(bytes)? {
                // The TLS buffer is full, so the encrypted data must be sent first.
                0 => match self.flush().and_then(|()| self.encrypt(bytes))? {
                    0 => Err(io::ErrorKind::WouldBlock.into()),
                    n => Ok(n),
                },
                n => Ok(n),
            },
        }
    }

    /// Sends as much buffered TLS data as the socket accepts. The next call sends the rest.
    fn flush(&mut self) -> io::Result<()> {
        let Self::Tls(conn, socket) = self else { return Ok(()) };
        while conn.wants_write() {
            match conn.write_tls(socket) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                sent => _ = sent?,
            }
        }
        Ok(())
    }
}
