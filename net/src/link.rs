//! The state and I/O of a single connection, called a link.

use std::io::{self, ErrorKind, Read};
use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use mio::net::TcpStream;
use quorate_core::event::Port;
use quorate_core::ids::{LinkId, Millis};
use socket2::SockRef;
use tracing::warn;

use crate::checked::Checked;
use crate::handshakes::HandshakeStep;
use crate::outqueue::{BufferPool, OutQueue};
use crate::tls::{Credentials, DecryptResult, HANDSHAKE_RECORD_TYPE, SendFailure, Session, TlsMode};

/// The number of bytes after which a link stops writing for the current loop iteration.
const WRITE_BYTES_PER_TURN: usize = 1 << 20;
/// The number of queued bytes from which a client has a backlog.
const BACKLOG_BYTES: usize = 4 << 10;

/// The lifecycle state of a link.
#[derive(Debug)]
pub(crate) enum Phase {
    /// The host name is being resolved.
    Resolving,
    /// The TCP connection is in progress. Holds the remaining addresses to try, in reverse order.
    Connecting { remaining: Vec<SocketAddr> },
    /// TCP is connected, but the core has not been notified yet. The link is in its TLS handshake or is waiting for the
    /// first byte.
    Securing,
    /// The link carries data and reports events to the core.
    Open,
    /// The core considers the link closed, and the send queue is draining.
    Closing,
    /// The write side is shut down and incoming data is discarded. Closing the socket now would reset the connection,
    /// and the peer would lose the data that it has not read yet.
    Lingering,
}

/// The transport of a connection: plaintext or TLS.
#[derive(Debug)]
pub(crate) enum Transport {
    /// The connection is plaintext.
    Plain,
    /// The connection is plaintext, and has checksums if the other server has them too.
    Checked(Box<Checked>),
    /// The first byte will show whether the connection is TLS or plaintext.
    Unknown(Arc<dyn Credentials>),
    /// The connection uses TLS.
    Tls(Box<Session>),
    /// The connection uses TLS, and a handshake thread currently owns the session. Nothing is read or written until it
    /// is returned.
    Handshaking,
}

impl Transport {
    /// Returns the initial transport of a connection accepted on a port with the given TLS mode.
    pub(crate) fn accepted(tls_mode: &TlsMode) -> Result<Self, rustls::Error> {
        Ok(match tls_mode {
            TlsMode::Plain => Self::Plain,
            TlsMode::Either(credentials) => Self::Unknown(credentials.clone()),
            TlsMode::Tls(credentials) => Self::Tls(Box::new(Session::server(credentials.clone())?)),
        })
    }
}

/// The outcome of one read from a link.
#[derive(Debug)]
pub(crate) enum ReadOutcome {
    /// There is nothing to report to the core.
    Nothing,
    /// This handshake step must be submitted to a handshake thread.
    Step(HandshakeStep),
    /// This number of bytes was received for the core.
    Bytes(usize),
    /// The handshake is complete or the connection is plaintext. The core must be notified of the link and of this
    /// number of received bytes.
    Secured(usize),
    /// Connection setup failed for this reason, and a queued TLS alert may still be sent. The reason is `None` if the
    /// peer sent nothing, as with a TCP health check.
    Refused(Option<String>),
    /// The link has closed and the core must be notified. Queued data may still be sent.
    Closed,
    /// The link must close because of a TLS error, such as an invalid record or an alert from the peer.
    TlsError(String),
    /// The link must close because its TLS 1.2 key has reached its usage limit.
    KeyExpired,
    /// The link can be dropped. The core already considers it closed.
    Drop,
}

/// The outcome of flushing a link.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FlushOutcome {
    /// The number of bytes sent.
    pub(crate) sent: usize,
    /// Whether the link can be dropped.
    pub(crate) finished: bool,
}

/// The destination of an outgoing link.
#[derive(Debug)]
pub(crate) struct Target {
    /// The configured address, as `host:port`.
    pub(crate) address: String,
    /// Why the latest connection attempt failed.
    pub(crate) error: Option<io::Error>,
    /// Whether its addresses are from an earlier lookup.
    pub(crate) is_remembered: bool,
}

impl Target {
    /// The host name or IP address, without brackets.
    pub(crate) fn host(&self) -> &str {
        self.address.rsplit_once(':').map_or(&*self.address, |(host, _)| host).trim_matches(['[', ']'])
    }
}

/// A connection and its send queue.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) id: LinkId,
    pub(crate) port: Port,
    /// The destination of an outgoing link, or `None` for an accepted link.
    pub(crate) target: Option<Box<Target>>,
    pub(crate) phase: Phase,
    pub(crate) transport: Transport,
    pub(crate) stream: Option<TcpStream>,
    pub(crate) out: OutQueue,
    pub(crate) paused: bool,
    /// The deadline of the current phase. A timer that fires earlier belongs to a previous phase and is ignored.
    pub(crate) deadline: Millis,
    /// The link is closing, and stays open while the client keeps reading: the time since a write last succeeded, in
    /// ms.
    pub(crate) stalled_ms: Option<Millis>,
    /// Whether the link is in the table's list of links to flush.
    pub(crate) dirty: bool,
    /// Whether the link is in the table's list of links to read.
    pub(crate) ready: bool,
    /// Whether the socket's send buffer is full, so that writing must wait for a writable event.
    blocked: bool,
    /// Whether any bytes have been received.
    has_received: bool,
    /// Whether the link ends with a reset once its queue is written.
    resets: bool,
    /// Whether the poller has reported that the peer closed its write side. Reading must continue until EOF, because no
    /// further readiness event will arrive.
    peer_closing: bool,
    /// Whether EOF has been read.
    eof: bool,
    /// Whether a write has failed. Outgoing data is then discarded until a read reports the close.
    broken: bool,
}

impl Link {
    /// Creates a link for an accepted connection.
    pub(crate) fn accepted(id: LinkId, port: Port, stream: TcpStream, transport: Transport) -> Self {
        let phase = if let Transport::Plain = transport { Phase::Open } else { Phase::Securing };
        Self { stream: Some(stream), transport, ..Self::new(id, port, phase) }
    }

    /// Creates a link for an outgoing connection that is not established yet.
    pub(crate) fn outgoing(id: LinkId, port: Port, address: &str) -> Self {
        let target = Target { address: address.to_owned(), error: None, is_remembered: false };
        Self { target: Some(Box::new(target)), ..Self::new(id, port, Phase::Resolving) }
    }

    fn new(id: LinkId, port: Port, phase: Phase) -> Self {
        Self {
            id,
            port,
            target: None,
            phase,
            transport: Transport::Plain,
            stream: None,
            out: OutQueue::default(),
            paused: false,
            deadline: 0,
            stalled_ms: None,
            dirty: false,
            ready: false,
            blocked: false,
            has_received: false,
            resets: false,
            peer_closing: false,
            eof: false,
            broken: false,
        }
    }

    /// Makes a closing link end with a reset.
    ///
    /// If only the other's packets are lost, TCP holds back the FIN behind the data that it has not seen acknowledged.
    /// A reset is sent at once, so that the followers of a leader that hears nothing learn when it steps down.
    pub(crate) fn end_with_reset(&mut self) {
        if let Some(stream) = &self.stream {
            self.resets = SockRef::from(stream).set_linger(Some(Duration::ZERO)).is_ok();
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Open)
    }
    /// Returns whether the next bytes to be read belong to a TLS handshake.
    pub(crate) fn is_handshaking(&self) -> bool {
        matches!((&self.phase, &self.transport), (Phase::Securing, Transport::Tls(_)))
    }
    /// Returns whether the link accepts data to send.
    pub(crate) fn can_send(&self) -> bool {
        self.is_open() && !self.broken
    }
    /// Returns whether any data is waiting to be sent.
    pub(crate) fn has_queued(&self) -> bool {
        !self.out.is_empty()
            || self.out.has_rest()
            || matches!(&self.transport, Transport::Tls(session) if session.has_ciphertext())
            || matches!(&self.transport, Transport::Checked(checked) if checked.has_records())
    }
    pub(crate) fn is_client_with_backlog(&self) -> bool {
        self.port == Port::Client && self.out.len() >= BACKLOG_BYTES
    }
    /// Returns the bytes that wait in the kernel, where a full socket has `full`.
    pub(crate) fn kernel_bytes(&self, full: u64) -> u64 {
        let unread = self.stream.as_ref().filter(|_| self.paused).and_then(|it| rustix::io::ioctl_fionread(it).ok());
        unread.unwrap_or(0) + if self.blocked { full } else { 0 }
    }
    pub(crate) fn wants_write(&self) -> bool {
        !self.blocked && (self.has_queued() || matches!(self.phase, Phase::Closing))
    }
    pub(crate) fn on_writable(&mut self) {
        self.blocked = false;
    }
    pub(crate) fn on_peer_closing(&mut self) {
        self.peer_closing = true;
    }
    /// Records why a connection attempt failed.
    pub(crate) fn on_connect_error(&mut self, error: io::Error) {
        if let Some(target) = &mut self.target {
            target.error = Some(error);
        }
    }

    /// Reads from the socket once, at most `limit` bytes. Sets `ready` if more data may be available.
    pub(crate) fn read(&mut self, buffer: &mut [u8], limit: usize) -> ReadOutcome {
        if let Transport::Tls(session) = &mut self.transport
            && let Some(failure) = session.failure.take()
        {
            // The socket may be readable too.
            self.ready = true;
            if self.is_open() {
                self.phase = Phase::Closing;
                return match failure {
                    SendFailure::KeyExpired => ReadOutcome::KeyExpired,
                    SendFailure::Error(why) => ReadOutcome::TlsError(why),
                };
            }
            if let SendFailure::Error(why) = failure {
                warn!("TLS failed on a connection that was closing: {why}");
            }
        }
        match self.phase {
            // A paused link is not read, so a write failure must be reported here.
            Phase::Open if self.paused && self.broken => self.fail(),
            Phase::Open if self.paused => ReadOutcome::Nothing,
            Phase::Open | Phase::Securing => self.read_open(buffer, limit),
            Phase::Closing | Phase::Lingering => match self.receive(buffer, limit) {
                Ok(Some(0)) => self.on_eof(),
                Ok(_) => ReadOutcome::Nothing,
                Err(_) => self.fail(),
            },
            Phase::Resolving | Phase::Connecting { .. } => ReadOutcome::Nothing,
        }
    }

    /// Reads from the socket once. Returns `Some(0)` at EOF, and `None` if no data is available yet.
    fn receive(&mut self, buffer: &mut [u8], limit: usize) -> io::Result<Option<usize>> {
        let Some(stream) = &mut self.stream else { return Ok(None) };
        let len = buffer.len().min(limit.max(1));
        match stream.read(&mut buffer[..len]) {
            Ok(n) => {
                // After a short read the socket is empty, and the poller will report new data.
                self.ready = n > 0 && (n == len || self.peer_closing);
                self.has_received |= n > 0;
                Ok(Some(n))
            }
            Err(e) if e.kind() == ErrorKind::WouldBlock => Ok(None),
            Err(e) if e.kind() == ErrorKind::Interrupted => {
                self.ready = true;
                Ok(None)
            }
            Err(e) => Err(e),
        }
    }

    fn read_open(&mut self, buffer: &mut [u8], limit: usize) -> ReadOutcome {
        if let Transport::Unknown(credentials) = &self.transport {
            let mut first = [0];
            // Only peek, so that TLS data stays in the socket buffer until a handshake thread has capacity.
            let seen = self.stream.as_ref().map_or(Err(ErrorKind::WouldBlock.into()), |stream| stream.peek(&mut first));
            match seen {
                Ok(0) => return self.on_eof(),
                Ok(_) if first[0] == HANDSHAKE_RECORD_TYPE => {
                    match Session::server(credentials.clone()) {
                        Ok(session) => self.transport = Transport::Tls(Box::new(session)),
                        Err(e) => return self.refuse(e.to_string()),
                    }
                    self.ready = true;
                    return ReadOutcome::Nothing;
                }
                Ok(_) => self.transport = Transport::Plain,
                Err(e) if e.kind() == ErrorKind::WouldBlock => return ReadOutcome::Nothing,
                Err(e) if e.kind() == ErrorKind::Interrupted => {
                    self.ready = true;
                    return ReadOutcome::Nothing;
                }
                Err(_) => return self.fail(),
            }
        }
        if let Transport::Plain | Transport::Checked(_) = self.transport {
            return match self.receive(buffer, limit) {
                Ok(None) => ReadOutcome::Nothing,
                Ok(Some(0)) => self.on_eof(),
                Ok(Some(n)) if self.is_open() => ReadOutcome::Bytes(n),
                Ok(Some(n)) => ReadOutcome::Secured(n),
                Err(_) => self.fail(),
            };
        }
        let Transport::Tls(session) = &mut self.transport else { return ReadOutcome::Nothing };
        if session.peer_closed {
            return self.on_eof();
        }
        // TLS records are read into the upper half of the buffer and decrypted into the lower half.
        let (plain, raw) = buffer.split_at_mut(buffer.len() / 2);
        let kept = session.restore_partial(raw);
        match self.receive(&mut raw[kept..], limit) {
            Ok(None) => ReadOutcome::Nothing,
            Ok(Some(0)) => self.on_eof(),
            Ok(Some(n)) if self.is_open() => self.decrypt(raw, kept + n, plain),
            Ok(Some(n)) => self.step(&raw[..kept + n]),
            Err(_) => self.fail(),
        }
    }

    /// Moves the TLS session out of the link and into a step for a handshake thread.
    fn step(&mut self, raw: &[u8]) -> ReadOutcome {
        match std::mem::replace(&mut self.transport, Transport::Handshaking) {
            Transport::Tls(session) => ReadOutcome::Step(HandshakeStep { link: self.id, session, raw: raw.to_vec() }),
            other => {
                self.transport = other;
                ReadOutcome::Nothing
            }
        }
    }

    /// Takes the TLS session back after a handshake step, and processes the step's result.
    pub(crate) fn resume(&mut self, session: Box<Session>, decrypted: DecryptResult) -> ReadOutcome {
        // The handshake may have timed out while the step was running.
        if !matches!(self.phase, Phase::Securing) {
            return ReadOutcome::Nothing;
        }
        self.transport = Transport::Tls(session);
        self.decrypted(decrypted)
    }

    /// Decrypts received TLS records.
    fn decrypt(&mut self, raw: &mut [u8], len: usize, plain: &mut [u8]) -> ReadOutcome {
        let Transport::Tls(session) = &mut self.transport else { return ReadOutcome::Nothing };
        let decrypted = session.decrypt(raw, len, plain);
        self.decrypted(decrypted)
    }

    /// Updates the link after TLS records were processed, and returns the outcome of the read.
    fn decrypted(&mut self, decrypted: DecryptResult) -> ReadOutcome {
        let Transport::Tls(session) = &self.transport else { return ReadOutcome::Nothing };
        match decrypted {
            DecryptResult::Broken(why) if self.is_open() => {
                self.phase = Phase::Closing;
                ReadOutcome::TlsError(why)
            }
            DecryptResult::Broken(why) => self.refuse(why),
            DecryptResult::Bytes(n) => {
                // If the peer sent close_notify, the next read reports the close.
                self.ready |= session.peer_closed;
                match self.phase {
                    Phase::Securing if session.is_handshaking() => ReadOutcome::Nothing,
                    Phase::Securing => ReadOutcome::Secured(n),
                    _ if n == 0 => ReadOutcome::Nothing,
                    _ => ReadOutcome::Bytes(n),
                }
            }
        }
    }

    /// Aborts the setup of the connection.
    fn refuse(&mut self, why: String) -> ReadOutcome {
        self.phase = Phase::Closing;
        ReadOutcome::Refused(self.has_received.then_some(why))
    }

    /// Handles EOF from the peer.
    fn on_eof(&mut self) -> ReadOutcome {
        self.eof = true;
        match self.phase {
            Phase::Open => {
                self.phase = Phase::Closing;
                ReadOutcome::Closed
            }
            Phase::Securing => self.refuse("the peer closed the connection".to_owned()),
            Phase::Closing if self.has_queued() => ReadOutcome::Nothing,
            _ => ReadOutcome::Drop,
        }
    }

    /// Handles a socket error.
    pub(crate) fn fail(&mut self) -> ReadOutcome {
        self.broken = true;
        self.eof = true;
        match std::mem::replace(&mut self.phase, Phase::Closing) {
            Phase::Open => ReadOutcome::Closed,
            Phase::Securing => self.refuse("the connection failed".to_owned()),
            _ => ReadOutcome::Drop,
        }
    }

    /// Returns whether the link can neither send nor receive any more.
    pub(crate) fn is_dead(&self) -> bool {
        self.broken && self.eof
    }

    /// Writes as much as the socket accepts. Sets `dirty` if the write budget for this loop iteration is used up, and
    /// `ready` if the next read will report a close.
    pub(crate) fn flush(&mut self, spares: &mut BufferPool) -> FlushOutcome {
        let mut sent = 0;
        loop {
            while self.has_queued() && !self.blocked {
                if sent >= WRITE_BYTES_PER_TURN {
                    self.dirty = true;
                    return FlushOutcome { sent, finished: false };
                }
                let Some(stream) = &mut self.stream else { return FlushOutcome { sent, finished: false } };
                if self.out.has_rest() {
                    if self.out.refill(spares).is_err() {
                        // A reset tells the client that the response is incomplete.
                        let _ = SockRef::from(&*stream).set_linger(Some(Duration::ZERO));
                        return FlushOutcome { sent, finished: true };
                    }
                    if self.out.is_empty() {
                        continue;
                    }
                }
                let written = match &mut self.transport {
                    Transport::Tls(session) => {
                        let written = session.write(stream, &mut self.out, spares, self.port);
                        // The socket is healthy and will report nothing, so the next read reports the failure.
                        self.ready |= session.failure.is_some();
                        written
                    }
                    Transport::Checked(checked) => checked.write(stream, &mut self.out, spares),
                    _ => match self.out.write(stream, WRITE_BYTES_PER_TURN - sent, spares) {
                        Ok(0) => Err(ErrorKind::WriteZero.into()),
                        written => written,
                    },
                };
                match written {
                    Ok(n) => {
                        sent += n;
                        self.stalled_ms = self.stalled_ms.and(Some(0));
                    }
                    Err(e) if e.kind() == ErrorKind::WouldBlock => self.blocked = true,
                    Err(e) if e.kind() == ErrorKind::Interrupted => {}
                    Err(_) => {
                        self.broken = true;
                        self.out.clear(spares);
                        match &mut self.transport {
                            Transport::Tls(session) => session.clear(),
                            Transport::Checked(checked) => checked.clear(),
                            _ => {}
                        }
                        self.ready = true;
                        return FlushOutcome { sent, finished: matches!(self.phase, Phase::Closing) };
                    }
                }
            }
            if self.has_queued() || !matches!(self.phase, Phase::Closing) {
                return FlushOutcome { sent, finished: false };
            }
            // This also answers the other side's close_notify.
            if let Transport::Tls(session) = &mut self.transport {
                session.send_close_notify();
                if session.has_ciphertext() {
                    continue;
                }
            }
            break;
        }
        let Some(stream) = &mut self.stream else { return FlushOutcome { sent, finished: true } };
        if self.eof || self.resets || stream.shutdown(Shutdown::Write).is_err() {
            return FlushOutcome { sent, finished: true };
        }
        self.phase = Phase::Lingering;
        self.ready = true;
        FlushOutcome { sent, finished: false }
    }

    /// Returns the result of an outgoing connection attempt, or `None` if it is still in progress.
    pub(crate) fn connected(&self) -> Option<io::Result<SocketAddr>> {
        let stream = self.stream.as_ref()?;
        match stream.take_error() {
            Ok(None) => {}
            Ok(Some(e)) | Err(e) => return Some(Err(e)),
        }
        match stream.peer_addr() {
            // Connecting to an unused local port in the ephemeral range can connect the socket to itself.
            Ok(peer) if stream.local_addr().is_ok_and(|own| own == peer) => {
                Some(Err(ErrorKind::ConnectionRefused.into()))
            }
            Ok(peer) => Some(Ok(peer)),
            Err(e) if e.kind() == ErrorKind::NotConnected => None,
            Err(e) => Some(Err(e)),
        }
    }
}
