//! The HTTP/1.1 server of all HTTP ports: hyper on one thread, and a thread for each request whose handler runs.
//!
//! Handlers may block. The number of connections ([`super::pool`]) bounds their threads.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener as StdListener};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Incoming;
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::http::Extensions;
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use quorate_config::tls::HttpTls;
use quorate_support::logging;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{self, Runtime};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::access::Caller;
use super::body::{CHUNK_BYTES, Chunks, Download, Sink, Upload};
use super::commands::error_response;
use super::lock;
use super::pool::{CONNECTIONS_MAX, Phase, Pool, Slot};
use super::request::{CommandResponse, Content, Request, Response, TEXT};
use super::route::{Router, Site};
use super::transport::Transport;
use crate::memory::Reservation;

/// The maximum size of a request line and its headers, in bytes. It allows for the large cookies that proxies pass on.
const HEAD_MAX: usize = 32 << 10;
/// The maximum number of headers in a request.
const HEADERS_MAX: usize = 100;
/// The responses that clients have not read yet may take this many bytes, and at most 1/N of the memory limit.
const UNSENT_MAX: usize = 64 << 20;
const UNSENT_DIVISOR: u64 = 32;
/// How long input is discarded after the last response. Closing with unread input would reset the connection and lose
/// that response.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after `accept` has failed, usually for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A listening port.
pub(super) struct Listener {
    pub(super) site: Site,
    /// The port's TLS settings, or `None` if it serves plain HTTP.
    pub(super) tls: Option<HttpTls>,
    pub(super) listener: StdListener,
}

/// A response, which stays in the account for memory until it has been sent.
struct Unsent<B> {
    bytes: B,
    _memory: Reservation,
}

impl<B: AsRef<[u8]>> AsRef<[u8]> for Unsent<B> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}

/// What all connections share.
struct Server {
    router: Router,
    pool: Arc<Pool>,
    next_id: AtomicU64,
    spellings: Extensions,
}

/// Builds a runtime that serves these ports for as long as a thread drives it.
pub(super) fn runtime(listeners: Vec<Listener>, router: Router) -> io::Result<Runtime> {
    let sid = router.config.peer.sid;
    let runtime = runtime::Builder::new_current_thread()
        .enable_io()
        .enable_time()
        .thread_name("http")
        // The handler of a closed connection may take a moment to notice.
        .max_blocking_threads(2 * CONNECTIONS_MAX)
        // Probes then keep a thread, and are answered even if the machine allows no new one.
        .thread_keep_alive(Duration::from_secs(600))
        .on_thread_start(move || logging::set_thread_id(sid))
        .build()?;
    runtime.block_on(async {
        let spellings = spellings().await?;
        let server = Arc::new(Server { router, pool: Arc::default(), next_id: AtomicU64::new(0), spellings });
        for Listener { site, tls, listener } in listeners {
            tokio::spawn(Arc::clone(&server).accept(site, tls, TcpListener::from_std(listener)?));
        }
        io::Result::Ok(())
    })?;
    Ok(runtime)
}

/// Returns the response extension that keeps the spelling of some header names; all others are sent in title case.
///
/// Backup scripts search for ZooKeeper's `last_zxid` as it is spelled. hyper takes spellings only from a message that
/// it has parsed.
async fn spellings() -> io::Result<Extensions> {
    const SAMPLE: &[u8] = b"GET / HTTP/1.0\r\nlast_zxid: 0\r\nsnapshot_size: 0\r\nWWW-Authenticate: 0\r\n\r\n";
    let found = Mutex::new(Extensions::new());
    let service = service_fn(|request: hyper::Request<Incoming>| {
        *lock(&found) = request.into_parts().0.extensions;
        async { Ok::<_, Infallible>(hyper::Response::new(String::new())) }
    });
    let io = TokioIo::new(tokio::io::join(SAMPLE, tokio::io::sink()));
    let served = http1::Builder::new().preserve_header_case(true).half_close(true).serve_connection(io, service);
    served.await.map_err(io::Error::other)?;
    Ok(std::mem::take(&mut *lock(&found)))
}

impl Server {
    async fn accept(self: Arc<Self>, site: Site, tls: Option<HttpTls>, listener: TcpListener) {
        loop {
            match listener.accept().await {
                Ok((socket, remote)) => {
                    let (server, tls) = (Arc::clone(&self), tls.clone());
                    let serve = move |slot| async move {
                        // A client that disconnects or times out is not worth a log line.
                        let _ = server.connection(site, tls, socket, remote, slot).await;
                    };
                    self.pool.admit(self.next_id.fetch_add(1, Ordering::Relaxed), serve).await;
                    // Lets the runtime close the socket of an evicted connection before the next one is accepted.
                    tokio::task::yield_now().await;
                }
                Err(e) if e.kind() == ErrorKind::ConnectionAborted => {}
                Err(_) => sleep(ACCEPT_PAUSE).await,
            }
        }
    }

    async fn connection(
        self: Arc<Self>,
        site: Site,
        tls: Option<HttpTls>,
        socket: TcpStream,
        remote: SocketAddr,
        slot: Arc<Slot>,
    ) -> io::Result<()> {
        let (idle, local) = (self.router.config.http.idle, socket.local_addr()?);
        let opening = async {
            let mut transport = Transport::open(socket, tls.as_ref(), Arc::clone(&slot), idle).await?;
            let has_line = transport.has_line_within(HEAD_MAX).await?;
            io::Result::Ok((transport, has_line))
        };
        let (mut transport, has_line) = timeout(idle, opening).await??;
        let lacks_tls = tls.is_some_and(|tls| tls.only) && !transport.is_tls();
        if has_line {
            let caller = Caller::new(remote, local, transport.certificates(), &self.router.config);
            let service = service_fn(|request| {
                Arc::clone(&self).respond(site, lacks_tls, request, caller.clone(), Arc::clone(&slot))
            });
            // hyper has already answered a malformed request when it returns that error.
            let _ = self.protocol().serve_connection(TokioIo::new(&mut transport), service).await;
        } else {
            // hyper would report a long request line as 431.
            transport.write_all(b"HTTP/1.1 414 URI Too Long\r\nContent-Length: 0\r\nConnection: close\r\n\r\n").await?;
        }
        slot.enter(Phase::Closing);
        let drain = async {
            let _ = transport.shutdown().await;
            tokio::io::copy(&mut transport, &mut tokio::io::sink()).await
        };
        timeout(DRAIN_TIMEOUT, drain).await?.map(drop)
    }

    fn protocol(&self) -> http1::Builder {
        let mut builder = http1::Builder::new();
        builder
            .timer(TokioTimer::new())
            .header_read_timeout(self.router.config.http.idle)
            .max_header_size(HEAD_MAX)
            .max_buf_size(CHUNK_BYTES)
            .max_headers(HEADERS_MAX)
            .half_close(true)
            .title_case_headers(true)
            // Queues large bodies in place of copying them.
            .writev(true);
        builder
    }

    /// Runs the handler of a request on a thread where it may block. The same thread then produces a streamed body.
    async fn respond(
        self: Arc<Self>,
        site: Site,
        lacks_tls: bool,
        request: hyper::Request<Incoming>,
        caller: Caller,
        slot: Arc<Slot>,
    ) -> io::Result<hyper::Response<Download>> {
        slot.enter(Phase::Working);
        let (busy, (head, body)) = (slot.busy_in_pool(), request.into_parts());
        let (sender, receiver) = oneshot::channel();
        let server = Arc::clone(&self);
        tokio::task::spawn_blocking(move || {
            let Response { status, headers, content } =
                server.handle(site, lacks_tls, busy, head, Upload::new(body), caller);
            match content {
                Content::Bytes(bytes) => {
                    let bytes = Bytes::from_owner(Unsent { _memory: server.router.memory.charge(bytes.len()), bytes });
                    let _ = sender.send((status, headers, Some(bytes.len() as u64), Chunks::Whole(Some(bytes))));
                }
                Content::Stream { length, produce } => {
                    let (sink, chunks) = mpsc::channel(1);
                    if sender.send((status, headers, length, Chunks::Streamed(chunks))).is_ok() {
                        produce(&Sink(sink));
                    }
                }
            }
        });
        // A handler that panics has logged why.
        let (status, headers, length, chunks) = receiver.await.map_err(io::Error::other)?;
        slot.enter(if length.is_some() { Phase::Writing } else { Phase::Streaming });
        if let Chunks::Whole(Some(bytes)) = &chunks {
            let memory = &self.router.memory;
            slot.queued(bytes.len(), UNSENT_MAX.min(memory.share(UNSENT_DIVISOR)).min(memory.most()));
        }
        let mut response = hyper::Response::new(Download { chunks, slot });
        *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
        *response.extensions_mut() = self.spellings.clone();
        let map = response.headers_mut();
        for (name, value) in headers.lines().filter_map(|line| line.split_once(": ")) {
            let name = HeaderName::try_from(name).map_err(io::Error::other)?;
            map.insert(name, HeaderValue::try_from(value).map_err(io::Error::other)?);
        }
        map.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        map.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        match length {
            Some(length) => map.insert(header::CONTENT_LENGTH, length.into()),
            None => map.insert(header::CONNECTION, HeaderValue::from_static("close")),
        };
        if status == 401 {
            // A challenge for `digest` would be mistaken for HTTP Digest authentication.
            map.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"Quorate\""));
        }
        Ok(response)
    }

    fn handle(
        &self,
        site: Site,
        lacks_tls: bool,
        busy: usize,
        head: Parts,
        mut upload: Upload,
        caller: Caller,
    ) -> Response {
        let request = if lacks_tls { Err("this port requires TLS: use https://") } else { Request::new(head) };
        let mut response = match request {
            Ok(request) if busy > self.router.busy_max(site, &request) => {
                let why = "too many HTTP requests are in progress; try again later";
                let headers = "Retry-After: 1\r\nConnection: close\r\n".to_owned();
                CommandResponse {
                    headers,
                    ..error_response(503, request.path.rsplit('/').next().unwrap_or_default(), why)
                }
                .into()
            }
            Ok(request) => self.router.route(site, request, caller, &mut upload),
            Err(why) => CommandResponse::new(400, TEXT, format!("{why}\n")).into(),
        };
        // The connection cannot be reused if the request's body was not read to its end.
        if lacks_tls || !upload.is_read() {
            response.headers.push_str("Connection: close\r\n");
        }
        response
    }
}
