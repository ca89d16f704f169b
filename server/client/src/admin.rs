//! The HTTP client of the admin server, for Quorate and ZooKeeper (docs/http.md).

mod error;
mod exchange;
pub mod kubernetes;

use std::io::{self, Read};
use std::time::Duration;

pub use hyper::Method;
use hyper::header::{AUTHORIZATION, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, HOST};
use hyper::http::response::Parts;
use quorate_config::ServerConfig;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub use self::error::{AdminError, Cause};
use self::exchange::Download;
use crate::probe::{Probe, RESPONSE_MAX, Transport, split_address};

/// The port of an admin server whose address names none.
pub const DEFAULT_PORT: u16 = 8080;
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends commands to one admin server, each on a connection of its own. Its fields hold no connection, so callers may
/// change them.
#[derive(Clone)]
pub struct AdminClient {
    /// The server's address, as `HOST:PORT`.
    pub address: String,
    /// The URL path of the commands: empty, or with a leading slash and without a trailing one.
    pub path: String,
    /// The value of the header `Authorization`.
    pub authorization: Option<String>,
    /// The transport and the limits. Those on size and total time do not apply to a body that is read as a stream.
    pub probe: Probe,
}

impl AdminClient {
    /// Returns a client of the server at `HOST:PORT`, whose commands are below `path`.
    #[must_use]
    pub fn new(address: String, path: &str, transport: Transport) -> Self {
        let path = path.split('/').filter(|part| !part.is_empty()).flat_map(|part| ["/", part]).collect();
        let probe = Probe { transport, response_max: RESPONSE_MAX, ..Probe::new(None, DEFAULT_TIMEOUT) };
        Self { address, path, authorization: None, probe }
    }

    /// Parses `[http://]HOST[:PORT][/PATH]`.
    pub fn parse(text: &str, transport: Transport) -> Result<Self, String> {
        let target = text.trim();
        let target = target.strip_prefix("http://").unwrap_or(target);
        let (address, path) = target.split_once('/').unwrap_or((target, "commands"));
        let has_port = address.contains(':') && !address.ends_with(']');
        let address = if has_port { address.to_owned() } else { format!("{address}:{DEFAULT_PORT}") };
        if split_address(&address).is_none() || !target.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(format!("invalid address {text:?}: expected HOST:PORT[/PATH]; for HTTPS, pass --tls"));
        }
        Ok(Self::new(address, path, transport))
    }

    /// Returns a client of a member of the ensemble that `config` describes, with that configuration's TLS settings.
    #[must_use]
    pub fn of_member(config: &ServerConfig, address: String) -> Self {
        let transport = config.tls.admin.as_ref().map_or(Transport::Plain, |tls| Transport::Member(tls.keys.clone()));
        Self::new(address, &config.http.commands, transport)
    }

    /// Returns a copy that authenticates with the digest credentials `USER:PASSWORD`, if there are any.
    #[must_use]
    pub fn with_login(&self, login: Option<&str>) -> Self {
        Self { authorization: login.map(|login| format!("digest {login}")), ..self.clone() }
    }

    /// Returns a copy that waits this long for each read and write.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { probe: Probe { timeout, ..self.probe.clone() }, ..self.clone() }
    }

    /// Runs a command with `GET`, and returns its result.
    pub fn get<T: DeserializeOwned>(&self, command: &str) -> Result<T, AdminError> {
        self.send(Method::GET, command)?.result()
    }

    /// Runs a command whose result is a stream with this content type.
    pub fn stream(&self, command: &str, content_type: &str) -> Result<Response, AdminError> {
        let mut response = self.send(Method::GET, command)?;
        let has_type = response.header(CONTENT_TYPE.as_str()).is_some_and(|found| found.starts_with(content_type));
        if response.status() == 200 && has_type {
            return Ok(response);
        }
        response.result::<Value>()?;
        Err(self.error(Cause::Foreign, format!("unexpected response to {}: not {content_type}", response.target)))
    }

    /// Sends a command, and returns the response whatever its status.
    pub fn send(&self, method: Method, command: &str) -> Result<Response, AdminError> {
        let target = format!("{}/{command}", self.path);
        let mut request =
            hyper::Request::builder().uri(&target).header(HOST, &self.address).header(CONNECTION, "close");
        // No web page can send this header, so the server accepts any of its host names.
        request = request.header("Sec-Quorate", "1");
        if method == Method::POST {
            request = request.header(CONTENT_LENGTH, 0);
        }
        if let Some(authorization) = &self.authorization {
            // As text, a header could hold only ASCII.
            request = request.header(AUTHORIZATION, authorization.as_bytes());
        }
        let request = request.method(method).body(String::new()).map_err(|_| {
            let why = "the address or the credentials contain a character that is not allowed in an HTTP request";
            self.error(Cause::Other, why)
        })?;
        let stream = self.probe.connect(&self.address).map_err(|e| self.cannot_connect(&e))?;
        let (head, body) = exchange::send(stream, request, self.probe.timeout).map_err(|e| self.no_response(&e))?;
        Ok(Response { client: self.clone(), target, head, body })
    }
}

/// A response whose body has not been read yet. Reading it as a stream fails if the body is truncated.
pub struct Response {
    client: AdminClient,
    /// The path and the query of the request.
    target: String,
    head: Parts,
    body: Download,
}

impl Response {
    /// Returns the HTTP status.
    #[must_use]
    pub fn status(&self) -> u16 {
        self.head.status.as_u16()
    }

    /// Returns the value of a header.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    /// Reads the body as JSON, even if that reports an error.
    pub fn json<T: DeserializeOwned>(&mut self) -> Result<T, AdminError> {
        let max = self.client.probe.response_max;
        let body = self.body.read_up_to(max.saturating_add(1)).map_err(|e| self.client.broken(&e))?;
        if body.len() as u64 > max {
            let why = format!("the response to {} is larger than the limit of {max} bytes", self.target);
            return Err(self.client.error(Cause::Other, why));
        }
        serde_json::from_slice(&body).map_err(|_| self.foreign(&body))
    }

    /// Reads the result of the command, or the error that the server reports.
    pub fn result<T: DeserializeOwned>(&mut self) -> Result<T, AdminError> {
        let body: Value = self.json()?;
        if let Some(why) = body["error"].as_str() {
            return Err(self.client.refusal(self.status(), why));
        }
        if !self.head.status.is_success() {
            return Err(self.foreign(&[]));
        }
        serde_json::from_value(body)
            .map_err(|e| self.client.error(Cause::Foreign, format!("unexpected response to {}: {e}", self.target)))
    }
}

impl Read for Response {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.body.read(buffer)
    }
}

#[cfg(test)]
mod tests;
