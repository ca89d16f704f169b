//! The TLS layer between a socket and the core. An idle connection owns no buffer.

use std::fmt;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::sync::Arc;

use quorate_core::event::Port;
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, EncryptError, UnbufferedStatus, WriteTraffic};
use rustls::{ClientConfig, CommonState, ServerConfig};

use crate::frame_ends::FrameEnds;
use crate::key_limit::{KeyBudget, RECORD};
use crate::outqueue::{BufferPool, OutQueue};

/// The first byte of every TLS connection. No ZooKeeper frame starts with it, because such a frame would be over 350 MB
/// long.
pub(crate) const HANDSHAKE_RECORD_TYPE: u8 = 0x16;
/// The number of encrypted bytes to collect for one write.
const WRITE_BATCH_BYTES: usize = 64 << 10;
/// An upper bound on the number of bytes that TLS adds to a record.
const OVERHEAD: usize = 64;
/// The maximum number of bytes buffered for an incomplete TLS message. Certificate chains are the longest messages.
const PARTIAL_MAX: usize = 32 << 10;

/// Provides the TLS configuration of a port and authorises its peers. It is queried for every connection, so
/// certificates can change while the server runs.
pub trait Credentials: fmt::Debug + Send + Sync {
    /// Returns the TLS configuration for an accepted connection.
    fn accepts(&self) -> Arc<ServerConfig>;
    /// Returns the TLS configuration for an outgoing connection.
    fn dials(&self) -> Arc<ClientConfig>;
    /// Checks the peer after the handshake. Returns its identities as (scheme, id) pairs, or the reason for rejecting
    /// it.
    fn admit(&self, peer: &TlsPeer<'_>) -> Result<Vec<(String, String)>, String>;
}

/// The peer of a completed TLS handshake.
#[derive(Clone, Copy, Debug)]
pub struct TlsPeer<'a> {
    /// The certificate chain that the peer presented, leaf first. It is empty if the peer presented none.
    pub certificates: &'a [CertificateDer<'static>],
    /// The peer's socket address.
    pub remote: SocketAddr,
    /// The configured host name of an outgoing connection, or `None` for an accepted connection.
    pub host: Option<&'a str>,
}

/// Whether a port accepts plaintext, TLS or both.
#[derive(Clone, Debug, Default)]
pub enum TlsMode {
    /// The port accepts only plaintext.
    #[default]
    Plain,
    /// The port accepts TLS and plaintext, and detects the protocol from the first byte.
    Either(Arc<dyn Credentials>),
    /// The port accepts only TLS.
    Tls(Arc<dyn Credentials>),
}

/// The result of processing received TLS records.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum DecryptResult {
    /// This number of plaintext bytes was decrypted.
    Bytes(usize),
    /// The handshake failed or a record was invalid.
    Broken(String),
}

/// Why a session can encrypt no more data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum SendFailure {
    /// A TLS 1.2 key has encrypted as much as is safe.
    KeyExpired,
    /// rustls reported this error.
    Error(String),
}

/// The TLS state of one connection.
pub(crate) struct Session {
    conn: Conn,
    credentials: Arc<dyn Credentials>,
    /// The start of an incomplete TLS message. rustls keeps offsets into these bytes, so they must stay exactly as
    /// rustls last saw them.
    partial: Vec<u8>,
    /// The encrypted records that are waiting to be sent.
    ciphertext: Vec<u8>,
    /// The number of bytes of the pending records that have been sent.
    sent: usize,
    /// The number of plaintext bytes that the pending records contain.
    plaintext_len: usize,
    /// Whether the peer has sent close_notify.
    pub(crate) peer_closed: bool,
    /// Whether this side has closed the session, with close_notify if possible.
    close_sent: bool,
    /// Whether the session has failed. No record may follow the final alert.
    broken: bool,
    /// The position among the frames for a client.
    frame_ends: FrameEnds,
    /// Set when the first data is encrypted.
    budget: Option<KeyBudget>,
    /// Encryption has failed, and the link has not acted on it yet.
    pub(crate) failure: Option<SendFailure>,
}

enum Conn {
    Server(UnbufferedServerConnection),
    Client(UnbufferedClientConnection),
}

impl Conn {
    fn common(&self) -> &CommonState {
        match self {
            Self::Server(conn) => conn,
            Self::Client(conn) => conn,
        }
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("sealed", &self.ciphertext.len()).finish_non_exhaustive()
    }
}

/// The outcome of one step of the rustls state machine, for a client or a server.
enum Step {
    Continue,
    Stop,
    Broken(rustls::Error),
}

/// The buffers and flags that a step of the rustls state machine updates.
struct StepContext<'a> {
    plain: &'a mut [u8],
    filled: usize,
    ciphertext: &'a mut Vec<u8>,
    peer_closed: &'a mut bool,
}

impl StepContext<'_> {
    /// Handles one rustls state. Returns the number of input bytes consumed and whether to continue.
    fn step<D>(&mut self, UnbufferedStatus { mut discard, state }: UnbufferedStatus<'_, '_, D>) -> (usize, Step) {
        let step = match state {
            Ok(ConnectionState::ReadTraffic(mut traffic)) => loop {
                match traffic.next_record() {
                    None => break Step::Continue,
                    Some(Err(e)) => break Step::Broken(e),
                    Some(Ok(record)) => {
                        discard += record.discard;
                        let end = self.filled + record.payload.len();
                        self.plain[self.filled..end].copy_from_slice(record.payload);
                        self.filled = end;
                    }
                }
            },
            Ok(ConnectionState::EncodeTlsData(data)) => {
                encode(data, self.ciphertext);
                Step::Continue
            }
            Ok(ConnectionState::TransmitTlsData(data)) => {
                data.done();
                Step::Continue
            }
            Ok(ConnectionState::PeerClosed) => {
                *self.peer_closed = true;
                Step::Continue
            }
            // Early data cannot occur, because the server configuration disables it.
            Ok(_) => Step::Stop,
            Err(e) => Step::Broken(e),
        };
        (discard, step)
    }
}

impl Session {
    /// Creates the session for an accepted connection.
    pub(crate) fn server(credentials: Arc<dyn Credentials>) -> Result<Self, rustls::Error> {
        let conn = UnbufferedServerConnection::new(credentials.accepts())?;
        Ok(Self::new(Conn::Server(conn), credentials))
    }

    /// Creates the session for an outgoing connection and queues its ClientHello.
    pub(crate) fn client(
        credentials: Arc<dyn Credentials>,
        remote: SocketAddr,
        host: Option<&str>,
    ) -> Result<Self, rustls::Error> {
        // rustls sends a DNS name as SNI. Java aborts the handshake if that name has an underscore, as container names
        // often do.
        let name = host.filter(|host| !host.contains('_')).and_then(|host| ServerName::try_from(host.to_owned()).ok());
        let name = name.unwrap_or_else(|| ServerName::IpAddress(remote.ip().into()));
        let conn = UnbufferedClientConnection::new(credentials.dials(), name)?;
        let mut session = Self::new(Conn::Client(conn), credentials);
        session.decrypt(&mut [], 0, &mut []);
        Ok(session)
    }

    fn new(conn: Conn, credentials: Arc<dyn Credentials>) -> Self {
        Self {
            conn,
            credentials,
            partial: Vec::new(),
            ciphertext: Vec::new(),
            sent: 0,
            plaintext_len: 0,
            peer_closed: false,
            close_sent: false,
            broken: false,
            frame_ends: FrameEnds::default(),
            budget: None,
            failure: None,
        }
    }

    /// Returns whether the TLS handshake is still in progress.
    pub(crate) fn is_handshaking(&self) -> bool {
        self.conn.common().is_handshaking()
    }

    /// Returns the peer's identities, or the reason for rejecting the peer.
    pub(crate) fn admit(&self, remote: SocketAddr, host: Option<&str>) -> Result<Vec<(String, String)>, String> {
        let certificates = self.conn.common().peer_certificates().unwrap_or_default();
        self.credentials.admit(&TlsPeer { certificates, remote, host })
    }

    // ----- receiving ---------------------------------------------------------------------------------------------

    /// Copies the leftover bytes of earlier reads to the start of `raw`. Returns the offset at which the next read must
    /// continue.
    pub(crate) fn restore_partial(&self, raw: &mut [u8]) -> usize {
        raw[..self.partial.len()].copy_from_slice(&self.partial);
        self.partial.len()
    }

    /// Decrypts the first `len` bytes of `raw` into `plain`, and buffers any incomplete message.
    pub(crate) fn decrypt(&mut self, raw: &mut [u8], len: usize, plain: &mut [u8]) -> DecryptResult {
        let Self { conn, ciphertext, peer_closed, .. } = self;
        let mut context = StepContext { plain, filled: 0, ciphertext, peer_closed };
        let (mut start, mut broken) = (0, None);
        // After an error, continue only to fetch the alert for the peer. The remaining input is ignored.
        while broken.is_none() || conn.common().wants_write() {
            // rustls keeps offsets into these bytes, so it must always see all input that it has not discarded.
            let incoming = &mut raw[start..len];
            let (discard, step) = match conn {
                Conn::Server(conn) => context.step(conn.process_tls_records(incoming)),
                Conn::Client(conn) => context.step(conn.process_tls_records(incoming)),
            };
            start += discard;
            match step {
                Step::Continue => {}
                Step::Stop => break,
                Step::Broken(e) => broken = Some(e),
            }
        }
        let filled = context.filled;
        self.broken |= broken.is_some() || len - start > PARTIAL_MAX;
        match broken {
            Some(e) => DecryptResult::Broken(describe(&e)),
            None if self.broken => DecryptResult::Broken("a TLS handshake message is too long".to_owned()),
            None => {
                self.partial = raw[start..len].to_vec();
                DecryptResult::Bytes(filled)
            }
        }
    }

    // ----- sending -----------------------------------------------------------------------------------------------

    /// Discards the records that have not been sent.
    pub(crate) fn clear(&mut self) {
        self.ciphertext = Vec::new();
        self.sent = 0;
        self.plaintext_len = 0;
    }

    /// Returns whether encrypted records are waiting to be sent.
    pub(crate) fn has_ciphertext(&self) -> bool {
        !self.ciphertext.is_empty()
    }

    /// Encrypts queued data and writes once. Returns the number of plaintext bytes sent, which is 0 until all pending
    /// records have been written.
    pub(crate) fn write(
        &mut self,
        to: &mut impl Write,
        out: &mut OutQueue,
        pool: &mut BufferPool,
        port: Port,
    ) -> io::Result<usize> {
        if self.ciphertext.len() < WRITE_BATCH_BYTES
            && self.sent == 0
            && let Err(failure) = self.encrypt_records(out, pool, port)
        {
            // The records that are already encrypted are still sent, followed by close_notify.
            out.clear(pool);
            self.send_close_notify();
            self.broken = true;
            self.failure = Some(failure);
        }
        if self.ciphertext.is_empty() {
            return Ok(0);
        }
        match to.write(&self.ciphertext[self.sent..])? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            n => self.sent += n,
        }
        if self.sent < self.ciphertext.len() {
            return Ok(0);
        }
        self.sent = 0;
        pool.put(std::mem::take(&mut self.ciphertext));
        Ok(std::mem::take(&mut self.plaintext_len))
    }

    /// Queues close_notify, at most once. Without it the peer could mistake the close for a truncation attack.
    pub(crate) fn send_close_notify(&mut self) {
        if !std::mem::replace(&mut self.close_sent, true) && !self.broken && !self.is_handshaking() {
            // The connection closes even if close_notify cannot be sent.
            let _ = self.encrypt(&[]);
        }
    }

    fn encrypt_records(&mut self, out: &mut OutQueue, pool: &mut BufferPool, port: Port) -> Result<(), SendFailure> {
        if self.broken {
            out.clear(pool);
        }
        while self.ciphertext.len() < WRITE_BATCH_BYTES
            && let Some(bytes) = out.front()
        {
            if self.ciphertext.capacity() == 0 {
                self.ciphertext = pool.take();
            }
            let chunk = &bytes[..bytes.len().min(WRITE_BATCH_BYTES)];
            let chunk = if port == Port::Client { &chunk[..self.frame_ends.advance(chunk)] } else { chunk };
            let budget = self.budget.get_or_insert_with(|| KeyBudget::of(self.conn.common().negotiated_cipher_suite()));
            if !budget.spend(chunk.len()) {
                return Err(SendFailure::KeyExpired);
            }
            self.encrypt(chunk).map_err(|e| SendFailure::Error(format!("cannot encrypt: {e}")))?;
            let len = chunk.len();
            self.plaintext_len += len;
            out.advance(len, pool);
        }
        Ok(())
    }

    /// Encrypts `bytes` and appends the records. If `bytes` is empty, appends close_notify instead.
    fn encrypt(&mut self, bytes: &[u8]) -> io::Result<()> {
        loop {
            let kept = &mut self.partial[..];
            let (discard, done) = match &mut self.conn {
                Conn::Server(conn) => try_encrypt(conn.process_tls_records(kept), bytes, &mut self.ciphertext),
                Conn::Client(conn) => try_encrypt(conn.process_tls_records(kept), bytes, &mut self.ciphertext),
            };
            self.partial.drain(..discard);
            if done? {
                return Ok(());
            }
        }
    }
}

/// Encrypts `bytes`, unless rustls must send a message of its own first. Returns the number of buffered input bytes
/// consumed, and whether `bytes` was encrypted.
fn try_encrypt<D>(
    status: UnbufferedStatus<'_, '_, D>,
    bytes: &[u8],
    ciphertext: &mut Vec<u8>,
) -> (usize, io::Result<bool>) {
    let done = match status.state {
        Ok(ConnectionState::WriteTraffic(traffic)) => encrypt_records(traffic, bytes, ciphertext).map(|()| true),
        Ok(ConnectionState::EncodeTlsData(data)) => {
            encode(data, ciphertext);
            Ok(false)
        }
        Ok(ConnectionState::TransmitTlsData(data)) => {
            data.done();
            Ok(false)
        }
        Ok(_) => Err(io::Error::other("the peer closed the connection")),
        Err(e) => Err(io::Error::other(e)),
    };
    (status.discard, done)
}

fn encrypt_records<D>(mut traffic: WriteTraffic<'_, D>, bytes: &[u8], ciphertext: &mut Vec<u8>) -> io::Result<()> {
    let start = ciphertext.len();
    let mut write = |capacity: usize| {
        ciphertext.resize(start + capacity, 0);
        let to = &mut ciphertext[start..];
        if bytes.is_empty() { traffic.queue_close_notify(to) } else { traffic.encrypt(bytes, to) }
    };
    let written = match write(bytes.len() + OVERHEAD * (bytes.len() / RECORD + 1)) {
        // Pending KeyUpdate messages precede the data and need space too.
        Err(EncryptError::InsufficientSize(e)) => write(e.required_size),
        written => written,
    };
    ciphertext.truncate(start + written.as_ref().map_or(0, |n| *n));
    written.map(drop).map_err(io::Error::other)
}

/// Describes a TLS error for the log. rustls prints most certificate errors as `Debug` text.
fn describe(error: &rustls::Error) -> String {
    use rustls::CertificateError::{BadEncoding, BadSignature, Other, UnknownIssuer};
    let rustls::Error::InvalidCertificate(invalid) = error else { return error.to_string() };
    let reason = match invalid {
        Other(reason) => reason.to_string(),
        UnknownIssuer => "unknown issuer: no certificate in the trust store signed it".to_owned(),
        BadSignature => "the handshake signature does not match its public key".to_owned(),
        BadEncoding => "it is malformed or has no subject".to_owned(),
        _ => return error.to_string(),
    };
    format!("invalid peer certificate: {reason}")
}

/// Appends a TLS protocol message, such as a handshake message or an alert.
fn encode<D>(mut data: EncodeTlsData<'_, D>, ciphertext: &mut Vec<u8>) {
    let start = ciphertext.len();
    if let Err(EncodeError::InsufficientSize(e)) = data.encode(&mut []) {
        ciphertext.resize(start + e.required_size, 0);
        let written = data.encode(&mut ciphertext[start..]).unwrap_or(0);
        ciphertext.truncate(start + written);
    }
}
