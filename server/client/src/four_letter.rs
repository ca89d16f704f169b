//! Sends four-letter words to the members of an ensemble.

use std::io;
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use quorate_core::config::{Ensemble, Member};
use quorate_tls::ClientTls;

use crate::health::report::{NoStatus, ServerStatus, parse_srvr};
use crate::probe::{Probe, RESPONSE_MAX, split_address};

/// The timeout for connecting to a member, and for each read and write.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Sends four-letter words to members, at addresses derived from their server lines.
pub struct FourLetterClient {
    security: Option<Arc<ClientTls>>,
    /// The port from the connection string. It is tried on a member's host if the server line has no client port, or if
    /// TLS is configured and the plain-text attempt fails.
    port: u16,
}

impl FourLetterClient {
    /// Creates a client with the TLS settings and the port of the connection string.
    pub const fn new(security: Option<Arc<ClientTls>>, port: u16) -> Self {
        Self { security, port }
    }

    /// Returns whether an address is known at which this member can be queried.
    pub fn can_find(ensemble: &Ensemble, member: &Member) -> bool {
        member.has_client_port() || !unshared_hosts(ensemble, member).is_empty()
    }

    /// Sends a four-letter word to a member and returns the response. The client port of its server line is tried in
    /// plain text. The fallback is the secure port of its line, or else the port of the connection string, with the TLS
    /// settings of the connection string.
    pub fn ask(&self, ensemble: &Ensemble, member: &Member, word: &str) -> io::Result<String> {
        let plain = member.client.as_deref().map(|client| send_word(client_addresses(member, client), word, None));
        let fallback: Vec<String> = match member.secure_client.as_deref().filter(|_| self.security.is_some()) {
            Some(secure) => client_addresses(member, secure),
            None => unshared_hosts(ensemble, member).iter().map(|host| format!("{host}:{}", self.port)).collect(),
        };
        match plain {
            Some(response) if response.is_ok() || self.security.is_none() || fallback.is_empty() => response,
            None if fallback.is_empty() => Err(io::Error::other("its server line has no plaintext client port")),
            _ => send_word(fallback, word, self.security.as_deref()),
        }
    }

    /// Returns the status that a member reports in `srvr`.
    pub fn status(&self, ensemble: &Ensemble, member: &Member) -> Result<ServerStatus, NoStatus> {
        match self.ask(ensemble, member, "srvr") {
            Ok(text) => parse_srvr(member.sid, &text).ok_or(NoStatus::NotQueryable),
            Err(_) if Self::can_find(ensemble, member) => Err(NoStatus::Unreachable),
            Err(_) => Err(NoStatus::NotQueryable),
        }
    }

    /// Asks a member to take over the leadership. The inner error is the response of a member that refuses.
    pub fn request_leadership(&self, ensemble: &Ensemble, member: &Member) -> io::Result<Result<(), String>> {
        let response = self.ask(ensemble, member, "rqld")?;
        Ok(if response.starts_with("Sent") { Ok(()) } else { Err(response) })
    }
}

/// Returns the members' lines in a response to `conf`. A standalone server has none. Returns `None` if the server does
/// not serve or does not allow the word.
#[must_use]
pub fn parse_conf(response: &str) -> Option<&str> {
    let (_, rest) = response.split_once("serverId=")?;
    Some(rest.split_once("membership:").map_or("", |(_, lines)| lines))
}

/// Returns the hosts of a member that no other member shares. On a shared host, the default port could belong to any of
/// them.
fn unshared_hosts<'a>(ensemble: &Ensemble, member: &'a Member) -> Vec<&'a str> {
    let others = || ensemble.members.iter().filter(|other| other.sid != member.sid).flat_map(Member::hosts);
    member.hosts().filter(|host| others().all(|other| other != *host)).collect()
}

/// Returns each `host:port` at which clients reach the port `client` of a member's line. A wildcard address stands for
/// all of the member's hosts.
#[must_use]
pub fn client_addresses(member: &Member, client: &str) -> Vec<String> {
    match split_address(client) {
        Some((host, port)) if quorate_net::is_any(host) => {
            member.hosts().map(|host| format!("{host}:{port}")).collect()
        }
        _ => vec![client.to_owned()],
    }
}

/// Connects to all addresses of one server at once, and returns the first that accepts. A single address is returned
/// without a test.
#[must_use]
pub fn first_reachable(mut addresses: Vec<String>) -> Option<String> {
    if addresses.len() < 2 {
        return addresses.pop();
    }
    let (sender, accepted) = mpsc::channel();
    for address in addresses {
        let sender = sender.clone();
        // The thread of a silent address ends by itself after the timeout. Without a thread, the address is skipped.
        let _ = thread::Builder::new().name("reachability".into()).spawn(move || {
            let mut resolved = address.to_socket_addrs().into_iter().flatten();
            if resolved.any(|resolved| TcpStream::connect_timeout(&resolved, TIMEOUT).is_ok()) {
                let _ = sender.send(address);
            }
        });
    }
    drop(sender);
    accepted.recv_timeout(TIMEOUT).ok()
}

/// Sends a four-letter word to the first reachable of `addresses`, trying each IP address of its host in turn, and
/// returns the first complete response.
fn send_word(addresses: Vec<String>, word: &str, security: Option<&ClientTls>) -> io::Result<String> {
    let address = first_reachable(addresses);
    let (host, port) = address
        .as_deref()
        .and_then(split_address)
        .ok_or_else(|| io::Error::other("none of its addresses accepts connections"))?;
    let probe = Probe { response_max: RESPONSE_MAX, ..Probe::new(security, TIMEOUT) };
    let mut last = io::Error::other("the host name has no address");
    for address in (host, port).to_socket_addrs()? {
        match probe.send([address], host, word.as_bytes()).and_then(io::read_to_string) {
            Ok(response) => return Ok(response),
            Err(e) => last = e,
        }
    }
    Err(last)
}
