//! Requests to the admin servers of an ensemble.

use std::fmt;
use std::io::{self, BufRead as _, BufReader, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_config::client_tls::security;
use quorate_core::backup::{self, Frame, Status};
use quorate_core::ids::Zxid;
use quorate_core::lineage::Evidence;
use quorate_tls::ClientTls;

use crate::args::Connection;
use crate::error::Error;

const DEFAULT_PORT: u16 = 8080;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a stream may be silent. A working server sends something at least twice a second.
pub(crate) const STREAM_TIMEOUT: Duration = Duration::from_secs(4);
/// The most bytes that are read of a response's headers, and of an error's body.
const HEAD_MAX: u64 = 64 << 10;
/// The content type of the command `transactions`.
const TRANSACTIONS: &str = "application/vnd.quorate.transactions.1";

/// Why a request failed.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    /// Another attempt will not help.
    Fatal(Error),
    /// The server's log does not have the transactions.
    Unavailable(String),
    /// The server is down or busy, or has no leader.
    Temporary(String),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Fatal(error)
    }
}

impl From<Failure> for backup::Failure {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Fatal(error) => Self::Refused(error.message),
            Failure::Unavailable(why) => Self::Unavailable(why),
            Failure::Temporary(why) => Self::Temporary(why),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fatal(error) => error.fmt(f),
            Self::Unavailable(why) | Self::Temporary(why) => f.write_str(why),
        }
    }
}

/// The admin server of one member.
#[derive(Clone)]
pub(crate) struct Server {
    host: String,
    port: u16,
    /// The path of the commands, without a trailing slash.
    path: String,
    authorization: String,
    tls: Option<Arc<ClientTls>>,
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// A successful response whose body has not been read yet.
pub(crate) struct Response {
    headers: Vec<(String, String)>,
    pub(crate) body: BufReader<Box<dyn Read + Send>>,
}

impl Response {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| &**value)
    }
}

fn split_address(address: &str) -> Option<(&str, u16)> {
    let (host, port) = match address.strip_prefix('[') {
        Some(rest) => rest.split_once(']')?,
        None => address.find(':').map_or((address, ""), |at| address.split_at(at)),
    };
    let port = if port.is_empty() { DEFAULT_PORT } else { port.strip_prefix(':')?.parse().ok()? };
    (!host.is_empty()).then_some((host, port))
}

/// Returns the servers that the options name.
pub(crate) fn servers(options: &Connection) -> Result<Vec<Server>, Error> {
    let Connection { target: options, credentials } = options;
    let authorization = match credentials.digest() {
        Some(login) if !login.contains(':') || login.contains(char::is_control) => {
            return Err(Error::usage("the credentials must be one line of the form USER:PASSWORD"));
        }
        Some(login) => format!("digest {login}"),
        // The connection's own identities: its address and its certificate.
        None => "ip".to_owned(),
    };
    let tls = security(&options.tls, None).map_err(Error::usage)?;
    let parse = |target: &str, has_admin_port: bool| {
        let target = target.trim();
        let (address, path) = target.split_once('/').unwrap_or((target, "commands"));
        let found = split_address(address).filter(|_| target.bytes().all(|byte| byte.is_ascii_graphic()));
        let (host, port) = found.ok_or_else(|| {
            Error::usage(format!(
                "invalid address {target:?}: expected HOST:PORT without http://; for HTTPS, pass --tls"
            ))
        })?;
        Ok(Server {
            host: host.to_owned(),
            port: if has_admin_port { port } else { DEFAULT_PORT },
            path: path.split('/').filter(|part| !part.is_empty()).flat_map(|part| ["/", part]).collect(),
            authorization: authorization.clone(),
            tls: tls.clone(),
        })
    };
    match options.connect_string() {
        server if server.contains('/') => {
            Err(Error::usage("--server takes no chroot here: the admin server always works on the whole tree"))
        }
        _ if !options.admin.is_empty() => options.admin.iter().map(|target| parse(target, true)).collect(),
        server => server.split(',').map(|target| parse(target, false)).collect(),
    }
}

impl Server {
    pub(crate) fn temporary(&self, why: impl fmt::Display) -> Failure {
        Failure::Temporary(format!("{self}: {why}"))
    }

    pub(crate) fn broken(&self, e: &io::Error) -> Failure {
        match (e.kind(), e.get_ref().and_then(|inner| inner.downcast_ref()).zip(self.tls.as_ref())) {
            (_, Some((inner, tls))) => self.temporary(tls.explain(inner)),
            (ErrorKind::WouldBlock | ErrorKind::TimedOut, _) => self.temporary("the server does not respond"),
            (ErrorKind::UnexpectedEof, _) => self.temporary("the server closed the connection"),
            _ => self.temporary(e),
        }
    }

    /// Converts the status and the message of an error response.
    pub(crate) fn refusal(&self, status: u64, why: &str) -> Failure {
        let fatal = |hint: &str| Failure::Fatal(format!("{self}: {why}{hint}").into());
        match status {
            401 | 403 if why.contains("uthoriz") || why.contains("uthenticat") => {
                fatal("; pass --login-file FILE or --login USER:PASSWORD, and check the password")
            }
            400 | 401 | 403 => fatal(""),
            410 => Failure::Unavailable(format!("{self}: {why}")),
            _ if why.starts_with("Unknown command") => fatal("; this needs a newer version of Quorate on the server"),
            _ => self.temporary(why),
        }
    }

    fn connect(&self, request: &str, timeout: Duration) -> Result<Box<dyn Read + Send>, Failure> {
        let mut connected = Err(io::Error::other("the host name has no address"));
        for address in (&*self.host, self.port).to_socket_addrs().map_err(|e| self.broken(&e))? {
            connected = connected.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT));
        }
        let socket = connected.map_err(|e| self.temporary(format!("cannot connect to the admin server: {e}")))?;
        let limited = socket.set_read_timeout(Some(timeout)).and_then(|()| socket.set_write_timeout(Some(timeout)));
        limited.map_err(|e| self.broken(&e))?;
        fn send(mut stream: impl Read + Write + Send + 'static, request: &str) -> io::Result<Box<dyn Read + Send>> {
            stream.write_all(request.as_bytes())?;
            stream.flush()?;
            Ok(Box::new(stream))
        }
        let sent = match &self.tls {
            Some(tls) => send(tls.secure(socket, &self.host).map_err(|why| self.temporary(why))?, request),
            None => send(socket, request),
        };
        sent.map_err(|e| self.broken(&e))
    }

    /// Runs a command whose result has this content type. `timeout` limits each silence of the server.
    pub(crate) fn request(
        &self,
        method: &str,
        command: &str,
        expected: &str,
        timeout: Duration,
    ) -> Result<Response, Failure> {
        let Self { path, authorization, .. } = self;
        // HTTP/1.0 has no chunked encoding: the body is everything up to the end of the connection.
        let request = format!(
            "{method} {path}/{command} HTTP/1.0\r\nHost: {self}\r\nAuthorization: {authorization}\r\nContent-Length: 0\r\n\r\n"
        );
        let mut body = BufReader::with_capacity(64 << 10, self.connect(&request, timeout)?);
        let foreign =
            || self.temporary("this is not an admin server; pass its port with --admin, and --tls if it uses TLS");
        let mut lines = (&mut body).take(HEAD_MAX).lines();
        let first = match lines.next() {
            Some(Err(e)) if e.kind() != ErrorKind::InvalidData || self.tls.is_some() => return Err(self.broken(&e)),
            line => line.and_then(Result::ok).unwrap_or_default(),
        };
        let status =
            first.strip_prefix("HTTP/").and_then(|rest| rest.split(' ').nth(1)?.parse().ok()).ok_or_else(foreign)?;
        let headers =
            lines.map_while(|line| line.ok()?.split_once(':').map(|(a, b)| (a.to_owned(), b.trim().to_owned())));
        let mut response = Response { headers: headers.collect(), body };
        if status == 200 && response.header("content-type").is_some_and(|found| found.starts_with(expected)) {
            return Ok(response);
        }
        let mut text = String::new();
        // What has arrived is the best description, even if the connection then fails.
        let _ = (&mut response.body).take(HEAD_MAX).read_to_string(&mut text);
        let json: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
        Err(match json["error"].as_str() {
            Some(why) => self.refusal(status, why),
            None if text.contains("requires TLS") => Failure::Fatal(format!("{self} requires TLS: pass --tls").into()),
            None => self.temporary(format!("unexpected response to {path}/{command}: {first}")),
        })
    }

    /// Reads the next frame of the command `transactions`.
    fn frame(&self, body: &mut impl Read) -> Result<Frame, Failure> {
        let (mut length, mut bytes) = ([0; 4], Vec::new());
        body.read_exact(&mut length).map_err(|e| self.broken(&e))?;
        let length = u64::from(u32::from_be_bytes(length));
        // Memory is used only for bytes that arrive.
        bytes.reserve(length.min(2 << 20) as usize);
        body.take(length).read_to_end(&mut bytes).map_err(|e| self.broken(&e))?;
        match Frame::decode(&Bytes::from(bytes)) {
            None => Err(self.temporary("the stream is truncated or corrupt")),
            Some(Frame::Unavailable(why)) => Err(self.refusal(410, &why)),
            Some(Frame::Interrupted(why)) => Err(self.refusal(503, &why)),
            Some(Frame::Denied(why)) => Err(self.refusal(403, &why)),
            Some(frame) => Ok(frame),
        }
    }

    /// Returns the frames of the command `transactions` with these parameters. The last item is a failure.
    fn frames(&self, parameters: &str) -> impl Iterator<Item = Result<Frame, Failure>> + use<'_> {
        let command = format!("transactions?evidence=true{parameters}");
        let mut response = Some(self.request("GET", &command, TRANSACTIONS, STREAM_TIMEOUT));
        std::iter::from_fn(move || {
            Some(
                response.take()?.and_then(|mut open| self.frame(&mut open.body).inspect(|_| response = Some(Ok(open)))),
            )
        })
    }

    /// Returns the server's feed of the transactions after `after`, which ends with a failure.
    pub(crate) fn feed(&self, after: Zxid) -> impl Iterator<Item = Result<Frame, Failure>> {
        self.frames(&format!("&after={after}"))
    }

    /// Returns the server's committed history. This also checks the permission to take backups.
    pub(crate) fn status(&self) -> Result<(Status, Option<Evidence>), Failure> {
        let mut evidence = None;
        for frame in self.frames("").take(2) {
            match frame? {
                Frame::Evidence(sent) => evidence = Some(sent),
                Frame::Status(status) => return Ok((status, evidence)),
                _ => break,
            }
        }
        Err(self.temporary("the stream does not begin with a status"))
    }
}
