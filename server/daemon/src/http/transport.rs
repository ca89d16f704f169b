//! The socket of an HTTP connection, with or without TLS, and the deadline for its writes.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use quorate_config::tls::HttpTls;
use quorate_net::Credentials as _;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::pool::{Phase, Slot};

/// The first byte of every TLS connection. No HTTP request begins with it.
const HANDSHAKE: u8 = 0x16;

enum Socket {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

trait Duplex: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Duplex for T {}

/// An accepted connection.
pub(super) struct Transport {
    socket: Socket,
    /// Bytes that were read ahead, and are returned before any others.
    ahead: Bytes,
    slot: Arc<Slot>,
    /// How long the client may leave a write blocked.
    timeout: Duration,
    stalled: Option<Pin<Box<Sleep>>>,
}

impl Transport {
    /// Completes the TLS handshake, if the port has keys and the client begins one.
    pub(super) async fn open(
        socket: TcpStream,
        tls: Option<&HttpTls>,
        slot: Arc<Slot>,
        timeout: Duration,
    ) -> io::Result<Self> {
        socket.set_nodelay(true)?;
        let mut first = [0];
        socket.peek(&mut first).await?;
        let socket = match tls.filter(|_| first == [HANDSHAKE]) {
            Some(tls) => Socket::Tls(Box::new(TlsAcceptor::from(tls.keys.accepts()).accept(socket).await?)),
            None => Socket::Plain(socket),
        };
        Ok(Self { socket, ahead: Bytes::new(), slot, timeout, stalled: None })
    }

    pub(super) const fn is_tls(&self) -> bool {
        matches!(self.socket, Socket::Tls(_))
    }

    /// The chain that the handshake has verified, which may be empty; `None` without TLS.
    pub(super) fn certificates(&self) -> Option<&[CertificateDer<'static>]> {
        let Socket::Tls(stream) = &self.socket else { return None };
        Some(stream.get_ref().1.peer_certificates().unwrap_or_default())
    }

    /// Returns whether the first line ends within `limit` bytes, without consuming it.
    pub(super) async fn has_line_within(&mut self, limit: usize) -> io::Result<bool> {
        let (mut bytes, mut chunk) = (Vec::new(), [0; 4096]);
        while bytes.len() < limit {
            let count = self.read(&mut chunk).await?;
            if count == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            bytes.extend_from_slice(&chunk[..count]);
            if chunk[..count].contains(&b'\n') {
                self.ahead = bytes.into();
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn socket(&mut self) -> Pin<&mut dyn Duplex> {
        let socket: &mut dyn Duplex = match &mut self.socket {
            Socket::Plain(socket) => socket,
            Socket::Tls(stream) => &mut **stream,
        };
        Pin::new(socket)
    }

    /// Turns a write that stays blocked for the whole timeout into an error.
    fn apply_write_timeout<T>(&mut self, cx: &mut Context<'_>, write: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if write.is_pending() {
            let timeout = self.timeout;
            ready!(self.stalled.get_or_insert_with(|| Box::pin(sleep(timeout))).as_mut().poll(cx));
            return Poll::Ready(Err(ErrorKind::TimedOut.into()));
        }
        write
    }

    /// Discards pending input, and fails if the client has closed the connection.
    fn check_client_connected(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let mut chunk = [0; 1024];
        loop {
            let mut buffer = ReadBuf::new(&mut chunk);
            match self.socket().poll_read(cx, &mut buffer)? {
                Poll::Pending => return Ok(()),
                Poll::Ready(()) if buffer.filled().is_empty() => return Err(ErrorKind::UnexpectedEof.into()),
                Poll::Ready(()) => {}
            }
        }
    }
}

impl AsyncRead for Transport {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.ahead.is_empty() {
            return self.socket().poll_read(cx, buffer);
        }
        let count = self.ahead.len().min(buffer.remaining());
        buffer.put_slice(&self.ahead.split_to(count));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Transport {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let write = self.socket().poll_write(cx, bytes);
        if let Poll::Ready(Ok(count)) = write {
            self.stalled = None;
            self.slot.sent(count);
        }
        self.apply_write_timeout(cx, write)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let phase = self.slot.phase();
        // hyper does not read during a response, because clients may half-close. An event stream must notice that its
        // client has gone.
        if phase == Phase::Streaming {
            self.check_client_connected(cx)?;
        }
        let flush = self.socket().poll_flush(cx);
        if flush.is_ready() {
            self.stalled = None;
            if phase == Phase::Flushing {
                self.slot.flushed();
            }
        }
        self.apply_write_timeout(cx, flush)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let shutdown = self.socket().poll_shutdown(cx);
        self.apply_write_timeout(cx, shutdown)
    }
}
