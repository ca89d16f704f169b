//! A plain-text or TLS connection to a server. One thread reads from it, and any thread may write.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_tls::ClientTls;
use rustls::ClientConnection;

use crate::address::Server;

/// A connection to a server. Clones share the connection.
#[derive(Clone)]
pub(super) struct Wire {
    socket: Arc<TcpStream>,
    tls: Option<Arc<Tls>>,
}

struct Tls {
    conn: Mutex<ClientConnection>,
    /// The bytes that were received but not yet decrypted.
    records: Mutex<Vec<u8>>,
    /// Writers hold this lock so that TLS records are sent in order. The reader does not take it, because a server may
    /// stop accepting requests until its responses are read.
    write_lock: Mutex<()>,
    security: Arc<ClientTls>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Wire {
    /// Connects to a server. The timeout applies to connecting and to each read of the TLS handshake.
    pub(super) fn open(
        address: SocketAddr,
        server: &Server,
        security: Option<&Arc<ClientTls>>,
        timeout: Duration,
    ) -> Result<Self, String> {
        let socket =
            server.connector().map_or_else(|| TcpStream::connect_timeout(&address, timeout), |connect| connect.0());
        let socket = socket.map_err(|e| match e.kind() {
            ErrorKind::ConnectionRefused => "connection refused: nothing is listening on this port".to_owned(),
            ErrorKind::TimedOut => "connection timed out".to_owned(),
            _ => e.to_string(),
        })?;
        let prepared = socket.set_nodelay(true).and_then(|()| socket.set_read_timeout(Some(timeout)));
        prepared.map_err(|e| e.to_string())?;
        let Some(security) = security else { return Ok(Self { socket: Arc::new(socket), tls: None }) };
        let secured = security.secure(socket, server.host())?;
        let conn = Mutex::new(secured.conn);
        let tls = Tls { conn, records: Mutex::default(), write_lock: Mutex::default(), security: Arc::clone(security) };
        Ok(Self { socket: Arc::new(secured.sock), tls: Some(Arc::new(tls)) })
    }

    pub(super) fn set_read_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.socket.set_read_timeout(Some(timeout))
    }

    pub(super) fn set_write_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.socket.set_write_timeout(Some(timeout))
    }

    /// Shuts the socket down, which also wakes the reading thread.
    pub(super) fn shutdown(&self) {
        let _ = self.socket.shutdown(Shutdown::Both);
    }

    pub(super) fn write_all(&self, bytes: &[u8]) -> io::Result<()> {
        let Some(tls) = &self.tls else { return (&*self.socket).write_all(bytes) };
        let _write_guard = lock(&tls.write_lock);
        let mut records = Vec::with_capacity(bytes.len() + 64);
        let mut conn = lock(&tls.conn);
        conn.set_buffer_limit(None);
        conn.writer().write_all(bytes)?;
        while conn.wants_write() {
            conn.write_tls(&mut records)?;
        }
        drop(conn);
        (&*self.socket).write_all(&records)
    }

    /// Blocks until data is available and reads it. Returns 0 at the end of the stream.
    pub(super) fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &self.tls else { return (&*self.socket).read(buffer) };
        let mut records = lock(&tls.records);
        loop {
            let mut conn = lock(&tls.conn);
            match conn.reader().read(buffer) {
                Err(e) if e.kind() == ErrorKind::WouldBlock => {}
                done => return done,
            }
            if !records.is_empty() {
                // rustls takes only as many bytes as it can buffer, and their plaintext is read before it gets more.
                let taken = conn.read_tls(&mut &records[..])?;
                records.drain(..taken);
                let decrypted = conn.process_new_packets();
                decrypted.map_err(|e| io::Error::new(ErrorKind::InvalidData, tls.security.explain(&e)))?;
                continue;
            }
            drop(conn);
            let mut chunk = [0; 16 << 10];
            match (&*self.socket).read(&mut chunk)? {
                0 => return Ok(0),
                n => records.extend_from_slice(&chunk[..n]),
            }
        }
    }
}
