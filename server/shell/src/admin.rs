//! Sends commands to the admin server of a Quorate or ZooKeeper server.

use std::io;
use std::thread;
use std::time::Duration;

use quorate_client::probe::{Probe, Transport};
use quorate_config::{ListenAddress, ServerConfig};
use quorate_net::is_any;
use quorate_tls::ClientTls;
use serde_json::Value;

/// The port of an admin server whose address is not known.
pub(super) const DEFAULT_PORT: u16 = 8080;
/// The admin server that is queried if the command line names none.
pub(super) const DEFAULT_ADDRESS: &str = "127.0.0.1:8080";
/// The configuration of the first server of `quorate dev`, in that command's default directory.
pub const DEV_CONFIG: &str = "quorate-data/server-1/zoo.cfg";
/// The environment variable that holds the digest credentials if `--login` is not given.
pub(super) const LOGIN_VARIABLE: &str = "QUORATE_LOGIN";
/// The maximum size of a response, in bytes.
pub(super) const RESPONSE_MAX: u64 = 4 << 20;

/// The address and transport of an admin server.
#[derive(Clone)]
pub(super) struct Admin<'a> {
    pub(super) address: String,
    /// The URL path of the admin commands, without a leading or trailing slash.
    pub(super) path: String,
    pub(super) transport: Transport<'a>,
}

/// Why an admin command has no result.
#[derive(Debug)]
pub(super) struct CommandError {
    /// The HTTP status, or `None` if no admin server responded.
    pub(super) status: Option<u16>,
    /// The message, which starts with the server's address.
    pub(super) text: String,
}

impl CommandError {
    /// Returns whether the server is ZooKeeper, or a version of Quorate, that lacks the command.
    pub(super) fn is_unknown_command(&self) -> bool {
        self.text.contains("Unknown command")
    }
}

impl<'a> Admin<'a> {
    /// Parses `HOST:PORT[/PATH]`.
    pub(super) fn parse(text: &str, transport: Transport<'a>) -> Self {
        let (address, path) = text.split_once('/').unwrap_or((text, "commands"));
        Self { address: address.to_owned(), path: path.trim_matches('/').to_owned(), transport }
    }

    /// Returns the admin server of a member of the ensemble that `config` describes. The TLS settings of the command
    /// line take precedence over those of the configuration.
    pub(super) fn of_member(config: &'a ServerConfig, security: Option<&'a ClientTls>, address: String) -> Self {
        let transport = match (security, &config.tls.admin) {
            (Some(security), _) => Transport::Client(security),
            (None, Some(tls)) => Transport::Member(&tls.keys),
            (None, None) => Transport::Plain,
        };
        Self { address, path: config.http.commands.trim_matches('/').to_owned(), transport }
    }

    /// Returns the admin server of the local server that runs with `config`, if it is enabled and has a fixed port.
    pub(super) fn local(config: &'a ServerConfig, security: Option<&'a ClientTls>) -> Option<Self> {
        Some(Self::of_member(config, security, local_address(&config.http.admin.as_ref()?.bind)?))
    }

    /// Sends an admin command and returns the raw HTTP response, including its headers.
    pub(super) fn get(&self, command: &str, timeout: Duration) -> io::Result<String> {
        self.send("GET", command, None, timeout)
    }

    fn send(&self, method: &str, command: &str, login: Option<&str>, timeout: Duration) -> io::Result<String> {
        let Self { address, path, transport } = self;
        let is_broken = |text: &str| text.contains(|c: char| c.is_control() || c == ' ');
        if is_broken(address) || is_broken(path) || login.is_some_and(|login| login.contains(char::is_control)) {
            let why = "the address or the credentials contain a character that is not allowed in an HTTP request";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
        }
        let path: String = path.split('/').filter(|part| !part.is_empty()).flat_map(|part| ["/", part]).collect();
        let login = login.map(|login| format!("Authorization: digest {login}\r\n")).unwrap_or_default();
        let request = format!(
            "{method} {path}/{command} HTTP/1.1\r\nHost: {address}\r\n{login}Content-Length: 0\r\nConnection: close\r\n\r\n"
        );
        let probe = Probe { transport: *transport, connect_timeout: timeout, timeout, response_max: RESPONSE_MAX };
        probe.exchange(address, request.as_bytes())
    }

    /// Runs an admin command and returns its JSON result. `login` holds digest credentials, as `user:password`.
    pub(super) fn call(
        &self,
        method: &str,
        command: &str,
        login: Option<&str>,
        timeout: Duration,
    ) -> Result<Value, CommandError> {
        let error = |status, why: &str| CommandError { status, text: format!("{}: {why}", self.address) };
        let response = self.send(method, command, login, timeout).map_err(|e| match e.kind() {
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => error(None, "timed out"),
            _ => error(None, &e.to_string()),
        })?;
        let body = response.split_once("\r\n\r\n").map_or("", |(_, body)| body);
        let body: Value = serde_json::from_str(body)
            .map_err(|_| error(None, "the response is not from an admin server; if it uses TLS, pass --tls"))?;
        let status = response.split(' ').nth(1).and_then(|status| status.parse().ok());
        body["error"].as_str().map(|why| error(status, why)).map_or(Ok(body), Err)
    }
}

/// Returns the digest credentials from `--login`, or else from the environment.
pub(super) fn login(option: Option<&String>) -> Option<String> {
    option.cloned().or_else(|| std::env::var(LOGIN_VARIABLE).ok())
}

/// Returns the address at which a process on the same machine reaches a listener, or `None` if the system chooses the
/// port.
pub(super) fn local_address(listener: &ListenAddress) -> Option<String> {
    let port = Some(listener.port).filter(|port| *port > 0)?;
    Some(match listener.host.as_deref().filter(|host| !is_any(host)) {
        None => format!("127.0.0.1:{port}"),
        Some(host) if host.contains(':') => format!("[{host}]:{port}"),
        Some(host) => format!("{host}:{port}"),
    })
}

/// Runs `request` for all servers at once, and returns the results in the same order.
pub(super) fn in_parallel<S: Sync, T: Send>(servers: &[S], request: impl Fn(&S) -> T + Sync) -> Vec<T> {
    thread::scope(|scope| {
        let threads: Vec<_> = servers.iter().map(|server| scope.spawn(|| request(server))).collect();
        threads.into_iter().map(|thread| thread.join().expect("a request does not panic")).collect()
    })
}
