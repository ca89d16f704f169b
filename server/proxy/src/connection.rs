//! Relays one client connection. Four-letter words, TLS and malformed input pass unchanged and are exempt from faults.

use std::collections::VecDeque;
use std::future::{pending, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;

use quorate_core::error::ErrorCode;
use quorate_core::ids::{SessionId, Sid};
use quorate_core::jute::Reader;
use quorate_core::wire::client::{ConnectRequest, ConnectResponse, ReplyHeader, RequestHeader, Response, next_frame};
use quorate_core::wire::records::op;
use quorate_sim::check::answer::error_of;
use quorate_sim::report::story::StoryEvent;
use quorate_sim::spec::request::is_write;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, timeout_at};

use crate::clients::{Clients, Write};
use crate::triggers::fire;

/// The longest request in bytes that is parsed. The first bytes of a four-letter word or a TLS record read as more.
const REQUEST_MAX: usize = 256 << 20;
const REPLY_MAX: usize = i32::MAX as usize;
const LENGTH_BYTES: usize = 4;
const READ_BYTES: usize = 16 << 10;
/// The number of reads that may wait in each direction before the proxy stops reading.
const QUEUE_LEN: usize = 256;

/// Bytes on their way, with the time at which they arrived. No bytes mark the end of the stream.
struct Chunk {
    bytes: Vec<u8>,
    arrived: Instant,
}

#[derive(Default)]
struct Progress {
    /// The proxy's id for the connection, once the client has sent a handshake.
    id: Option<u64>,
    session: SessionId,
    /// Whether the server has answered the handshake.
    established: bool,
    pending: VecDeque<(RequestHeader, Write)>,
}

struct Connection {
    client: SocketAddr,
    server: Sid,
    clients: Arc<Clients>,
    close: Arc<Notify>,
    progress: Mutex<Progress>,
}

pub(crate) async fn relay(mut client: TcpStream, server: Sid, backend: SocketAddr, clients: Arc<Clients>) {
    let Ok(mut backend) = connect(&client, backend).await else { return };
    let Ok(address) = client.peer_addr() else { return };
    let connection = Connection { client: address, server, clients, close: Arc::default(), progress: Mutex::default() };
    let ((from_client, to_client), (from_server, to_server)) = (client.split(), backend.split());
    let ((requests, request_queue), (replies, reply_queue)) = (mpsc::channel(QUEUE_LEN), mpsc::channel(QUEUE_LEN));
    // The server decides when a connection ends, so only the last of these four finishes.
    let upstream = first(
        forever(connection.read_requests(from_client, requests)),
        forever(connection.write_requests(request_queue, to_server)),
    );
    let downstream =
        first(forever(connection.read_replies(from_server, replies)), connection.write_replies(reply_queue, to_client));
    first(connection.close.notified(), first(upstream, downstream)).await;
    let id = connection.progress().id;
    if let Some(id) = id {
        connection.clients.disconnected(id);
    }
}

/// Connects from the client's own address, on which `ip` ACLs and connection limits depend.
async fn connect(client: &TcpStream, backend: SocketAddr) -> io::Result<TcpStream> {
    let (socket, source) = (TcpSocket::new_v4()?, client.peer_addr()?.ip());
    if source != backend.ip() {
        socket.bind((source, 0).into())?;
    }
    let backend = socket.connect(backend).await?;
    client.set_nodelay(true)?;
    backend.set_nodelay(true)?;
    Ok(backend)
}

/// Runs two futures until one of them finishes.
async fn first(one: impl Future<Output = ()>, other: impl Future<Output = ()>) {
    let (mut one, mut other) = (pin!(one), pin!(other));
    poll_fn(|cx| if one.as_mut().poll(cx).is_ready() { Poll::Ready(()) } else { other.as_mut().poll(cx) }).await;
}

async fn forever(work: impl Future<Output = ()>) {
    work.await;
    pending::<()>().await;
}

/// Appends to the buffer, and returns `false` at the end of the stream.
async fn read_more(from: &mut ReadHalf<'_>, buffer: &mut Vec<u8>) -> bool {
    buffer.reserve(READ_BYTES);
    matches!(from.read_buf(buffer).await, Ok(1..))
}

/// Moves the first `length` bytes of the buffer to the queue.
async fn pass_on(buffer: &mut Vec<u8>, length: usize, queue: &mpsc::Sender<Chunk>) {
    if length > 0 {
        let rest = buffer.split_off(length);
        let _ = queue.send(Chunk { bytes: std::mem::replace(buffer, rest), arrived: Instant::now() }).await;
    }
}

/// Queues the rest of a stream, and then its end.
async fn finish(mut buffer: Vec<u8>, queue: &mpsc::Sender<Chunk>) {
    let length = buffer.len();
    pass_on(&mut buffer, length, queue).await;
    let _ = queue.send(Chunk { bytes: Vec::new(), arrived: Instant::now() }).await;
}

impl Connection {
    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the session, which is `SessionId::NONE` while a new one is being created. Returns `None` if the client
    /// has sent no handshake.
    fn session(&self) -> Option<SessionId> {
        let progress = self.progress();
        progress.id.map(|_| progress.session)
    }

    /// Waits until the faults let a chunk pass.
    async fn hold(&self, chunk: &Chunk) {
        let Progress { id: Some(connection), session, .. } = *self.progress() else { return };
        let mut changes = self.clients.faults_changed.subscribe();
        loop {
            let due = self.clients.latency(session).map(|latency| chunk.arrived + latency);
            if due.is_some_and(|due| due <= Instant::now()) {
                return;
            }
            if !chunk.bytes.is_empty() {
                self.clients.held(connection);
            }
            match due {
                Some(due) => _ = timeout_at(due, changes.changed()).await,
                None => _ = changes.changed().await,
            }
        }
    }

    async fn read_requests(&self, mut from: ReadHalf<'_>, queue: mpsc::Sender<Chunk>) {
        let (mut buffer, mut is_opaque) = (Vec::new(), false);
        while read_more(&mut from, &mut buffer).await {
            let mut length = 0;
            while !is_opaque {
                match next_frame(&buffer[length..], REQUEST_MAX) {
                    Ok(Some(frame)) => {
                        length += LENGTH_BYTES + frame.len();
                        is_opaque = !self.on_request(frame).await;
                    }
                    Ok(None) => break,
                    Err(_) => is_opaque = true,
                }
            }
            let length = if is_opaque { buffer.len() } else { length };
            pass_on(&mut buffer, length, &queue).await;
        }
        finish(buffer, &queue).await;
        // A handshake that the client has abandoned must not arrive later and take the session from a newer connection.
        let is_impaired =
            self.session().is_some_and(|id| self.clients.latency(id).is_none_or(|delay| !delay.is_zero()));
        if is_impaired && !self.progress().established {
            self.close.notify_one();
        }
        // The fault holds back the close, but the client has lost its connection now.
        if let Some(connection) = self.progress().id.filter(|_| is_impaired) {
            self.clients.journal.record(StoryEvent::Disconnected { connection });
        }
    }

    /// Takes note of a request, after the steps that it triggers have run. Returns `false` if it is malformed.
    async fn on_request(&self, frame: &[u8]) -> bool {
        let Progress { id, session, .. } = *self.progress();
        let Some(connection) = id else {
            let Ok(ConnectRequest { session, .. }) = ConnectRequest::decode(frame) else { return false };
            let id = self.clients.connecting(session, self.client, self.server, Arc::clone(&self.close));
            let mut progress = self.progress();
            (progress.id, progress.session) = (Some(id), session);
            return true;
        };
        let Ok(header) = RequestHeader::decode(&mut Reader::new(frame)) else { return false };
        let (number, triggers) = self.clients.count_request(connection, header.op);
        if is_write(header.op) {
            self.clients.journal.record(StoryEvent::WriteSent { connection });
        }
        if !triggers.is_empty() {
            fire(triggers, session).await;
        }
        if is_write(header.op) {
            let write = self.clients.begin_write(session, number, header.op, &frame[RequestHeader::LEN..]);
            self.progress().pending.push_back((header, write));
        } else if header.op == op::CLOSE_SESSION {
            // Many clients do not wait for the reply.
            self.clients.closed(session);
        }
        true
    }

    async fn write_requests(&self, mut queue: mpsc::Receiver<Chunk>, mut to: WriteHalf<'_>) {
        while let Some(chunk) = queue.recv().await {
            self.hold(&chunk).await;
            if chunk.bytes.is_empty() || to.write_all(&chunk.bytes).await.is_err() {
                break;
            }
        }
        let _ = to.shutdown().await;
    }

    async fn read_replies(&self, mut from: ReadHalf<'_>, queue: mpsc::Sender<Chunk>) {
        let mut buffer = Vec::new();
        while read_more(&mut from, &mut buffer).await {
            let mut length = if self.session().is_none() { buffer.len() } else { 0 };
            while let Ok(Some(frame)) = next_frame(&buffer[length..], REPLY_MAX) {
                length += LENGTH_BYTES + frame.len();
            }
            pass_on(&mut buffer, length, &queue).await;
        }
        finish(buffer, &queue).await;
    }

    async fn write_replies(&self, mut queue: mpsc::Receiver<Chunk>, mut to: WriteHalf<'_>) {
        while let Some(chunk) = queue.recv().await {
            self.hold(&chunk).await;
            let dropped_at = self.dropped_reply(&chunk.bytes);
            let written = to.write_all(&chunk.bytes[..dropped_at.unwrap_or(chunk.bytes.len())]).await;
            if chunk.bytes.is_empty() || dropped_at.is_some() || written.is_err() {
                break;
            }
        }
    }

    /// Takes note of the replies in a chunk, and returns the offset of the first one that must not be delivered.
    fn dropped_reply(&self, bytes: &[u8]) -> Option<usize> {
        let mut offset = 0;
        while let Ok(Some(frame)) = next_frame(&bytes[offset..], REPLY_MAX) {
            if !self.on_reply(frame) {
                return Some(offset);
            }
            offset += LENGTH_BYTES + frame.len();
        }
        None
    }

    /// Returns `false` if the reply must be dropped.
    fn on_reply(&self, frame: &[u8]) -> bool {
        let mut progress = self.progress();
        let Some(connection) = progress.id else { return true };
        if !std::mem::replace(&mut progress.established, true) {
            // A timeout of 0 means that the server has refused the session.
            if let Ok(response @ ConnectResponse { timeout: 1.., .. }) = ConnectResponse::decode(frame) {
                progress.session = response.session;
                self.clients.connected(connection, self.client, self.server, &response);
            }
            return true;
        }
        let mut reader = Reader::new(frame);
        let Ok(reply) = ReplyHeader::decode(&mut reader) else { return true };
        let answers_write = progress.pending.front().is_some_and(|(request, _)| request.xid == reply.xid);
        let Some((request, write)) = answers_write.then(|| progress.pending.pop_front()).flatten() else {
            self.clients.journal.record(StoryEvent::Heard);
            return true;
        };
        let result = error_of(reply.err, Response::decode(request.op, reader.rest()).ok().as_ref());
        let succeeded = result == ErrorCode::Ok;
        if succeeded && self.clients.drops_reply(connection, &write) {
            return false;
        }
        // By default, a write over the memory budget gets BadArguments.
        if matches!(result, ErrorCode::BadArguments | ErrorCode::QuotaExceeded | ErrorCode::ThrottledOp) {
            self.clients.journal.record(StoryEvent::WriteRefused);
        }
        self.clients.journal.record(StoryEvent::WriteAnswered { connection, zxid: reply.zxid.0, succeeded });
        true
    }
}
