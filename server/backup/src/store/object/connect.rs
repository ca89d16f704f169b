//! Opens connections: directly or through a proxy, with or without TLS, and with a limit on silence.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper::Uri;
use hyper::header::HeaderValue;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::time::{Instant, Sleep, sleep, timeout};
use tokio_rustls::TlsConnector;
use tower_service::Service;

use super::environment::first_variable;
use super::failure::Failure;

/// How long a connection may make no progress. A request as a whole has no time limit.
pub(super) const SILENCE: Duration = Duration::from_secs(20);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const PROXY_RESPONSE_BYTES_MAX: usize = 16 << 10;

type BoxError = Box<dyn Error + Send + Sync>;

trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

/// A byte stream that fails when it has been waiting for [`SILENCE`] in both directions.
pub(super) struct Link {
    transport: Box<dyn Transport>,
    deadline: Pin<Box<Sleep>>,
    /// Whether the other end is a proxy that forwards plain HTTP requests.
    is_forwarded: bool,
}

impl Link {
    fn new(transport: impl Transport + 'static) -> Self {
        Self { transport: Box::new(transport), deadline: Box::pin(sleep(SILENCE)), is_forwarded: false }
    }

    fn watch<T>(&mut self, context: &mut Context<'_>, poll: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if poll.is_ready() {
            self.deadline.as_mut().reset(Instant::now() + SILENCE);
            return poll;
        }
        let silent = |()| Err(io::Error::new(io::ErrorKind::TimedOut, format!("silent for {} s", SILENCE.as_secs())));
        self.deadline.as_mut().poll(context).map(silent)
    }
}

impl AsyncRead for Link {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.transport).poll_read(cx, buffer);
        self.watch(cx, poll)
    }
}

impl AsyncWrite for Link {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.transport).poll_write(cx, bytes);
        self.watch(cx, poll)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // An empty flush does not count as progress.
        let poll = Pin::new(&mut self.transport).poll_flush(cx);
        if poll.is_ready() { poll } else { self.watch(cx, poll) }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.transport).poll_shutdown(cx);
        self.watch(cx, poll)
    }
}

impl Connection for Link {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_forwarded)
    }
}

/// Reads the proxy variables. As in curl, the lower-case name has precedence.
fn proxies() -> Result<Matcher, String> {
    let read = |name: &str| first_variable(&[&name.to_lowercase(), name]).unwrap_or_default();
    let exceptions = read("NO_PROXY");
    if exceptions == "*" {
        return Ok(Matcher::builder().build_lossy());
    }
    // An invalid URL must not bypass the proxy. Each is checked alone, so that the error names its variable.
    let proxy = |name: &str| {
        let url = read(name);
        let is_valid = Matcher::builder().all(url.as_str()).build_strict().is_ok();
        is_valid.then_some(url).ok_or_else(|| format!("invalid {name}: expected a URL such as http://proxy:3128"))
    };
    let builder = Matcher::builder().http(proxy("HTTP_PROXY")?).https(proxy("HTTPS_PROXY")?);
    Ok(builder.all(proxy("ALL_PROXY")?).no(exceptions).build_lossy())
}

fn is_secure(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

/// Names a proxy in messages. Its URL would include the end of a password that contains `@`.
fn name_of(proxy: &Intercept) -> &str {
    proxy.uri().authority().and_then(|authority| authority.as_str().rsplit('@').next()).unwrap_or_default()
}

/// Asks a proxy to connect the link to `target`.
async fn tunnel(link: &mut Link, proxy: &Intercept, target: &Uri) -> Result<(), BoxError> {
    let address = format!("{}:{}", target.host().unwrap_or_default(), target.port_u16().unwrap_or(443));
    let login = proxy.basic_auth().and_then(|login| login.to_str().ok());
    let login = login.map(|login| format!("Proxy-Authorization: {login}\r\n")).unwrap_or_default();
    link.write_all(format!("CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n{login}\r\n").as_bytes()).await?;
    link.flush().await?;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") && head.len() < PROXY_RESPONSE_BYTES_MAX {
        head.push(link.read_u8().await?);
    }
    let status = String::from_utf8_lossy(&head).split_whitespace().nth(1).and_then(|word| word.parse::<u16>().ok());
    let refusal = |status| format!("the proxy {} responded with {status} for {address}", name_of(proxy));
    Err(match status {
        Some(200..300) => return Ok(()),
        Some(status @ (408 | 429 | 500..)) => Failure::temporary(refusal(status)),
        Some(status) => Failure::permanent(refusal(status) + "; check HTTPS_PROXY and NO_PROXY"),
        None => Failure::permanent(format!("{} is not an HTTP proxy; check HTTPS_PROXY", name_of(proxy))),
    }
    .into())
}

#[derive(Clone)]
pub(super) struct Connector {
    tls: TlsConnector,
    proxies: Option<Arc<Matcher>>,
}

impl Connector {
    pub(super) fn new(tls: ClientConfig) -> Result<Self, String> {
        Ok(Self { tls: Arc::new(tls).into(), proxies: Some(Arc::new(proxies()?)) })
    }

    pub(super) fn without_proxies(&self) -> Self {
        Self { tls: self.tls.clone(), proxies: None }
    }

    fn proxy(&self, target: &Uri) -> Option<Intercept> {
        self.proxies.as_ref()?.intercept(target)
    }

    /// Returns the `Proxy-Authorization` that a request needs. A tunnel has its own, which the target must not see.
    pub(super) fn proxy_login(&self, target: &Uri) -> Option<HeaderValue> {
        self.proxy(target).filter(|_| !is_secure(target))?.basic_auth().cloned()
    }

    /// Adds TLS if the URL asks for it.
    async fn secure(&self, link: Link, uri: &Uri) -> Result<Link, BoxError> {
        if !is_secure(uri) {
            return Ok(link);
        }
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(|e| Failure::permanent(format!("{host}: {e}")))?;
        Ok(Link::new(self.tls.connect(name, link).await?))
    }

    async fn dial(&self, uri: &Uri) -> Result<Link, BoxError> {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        // This limit also covers the name lookup.
        let socket = timeout(SILENCE, tcp.call(uri.clone())).await.map_err(|_| "timed out")??.into_inner();
        // Otherwise the kernel accepts megabytes at once, and a slow upload looks like silence while they drain.
        #[cfg(target_os = "linux")]
        let _ = socket2::SockRef::from(&socket).set_tcp_notsent_lowat(64 << 10);
        self.secure(Link::new(socket), uri).await
    }

    async fn connect(self, target: Uri) -> Result<Link, BoxError> {
        let Some(proxy) = self.proxy(&target) else { return self.dial(&target).await };
        if !matches!(proxy.uri().scheme_str(), Some("http" | "https")) {
            let text = format!("{} is a SOCKS proxy: use an HTTP proxy, or add the host to NO_PROXY", name_of(&proxy));
            return Err(Failure::permanent(text).into());
        }
        let unreachable = |e: BoxError| Failure::of_connection(&format!("the proxy {}", name_of(&proxy)), &*e);
        let mut link = self.dial(proxy.uri()).await.map_err(unreachable)?;
        if !is_secure(&target) {
            return Ok(Link { is_forwarded: true, ..link });
        }
        tunnel(&mut link, &proxy, &target).await?;
        self.secure(link, &target).await
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Link>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, target: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move { connector.connect(target).await.map(TokioIo::new) })
    }
}
