//! The addresses of a member, and the one parser for the value of a `server.N` line:
//!
//! ```text
//! host:quorumPort:electionPort[:role][|host:quorumPort:electionPort[:role]]...[;[[host:]clientPort][;[host:]securePort]]
//! ```

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt::{self, Write as _};
use core::iter::once;

use serde::{Deserialize, Serialize};

use super::{Member, MemberKind};
use crate::config::java_trim;
use crate::ids::Sid;

/// The maximum number of members in a configuration file or a reconfiguration.
pub const MAX_MEMBERS: usize = 10_000;
/// The maximum number of addresses of one member.
pub const MAX_ADDRESSES: usize = 8;
/// The maximum length of a member's election addresses in bytes, with separators. Servers refuse a longer handshake.
const MAX_LIST_BYTES: usize = 2048;

/// One of the addresses at which other servers reach a member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PeerAddress {
    /// The `host:port` of the quorum port.
    pub quorum: Arc<str>,
    /// The `host:port` of the election port, on the same host.
    pub election: Arc<str>,
}

/// The reason why a server line is invalid.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LineError {
    /// The line does not follow the grammar.
    Malformed,
    /// A port is a number outside 0 to 65535.
    PortOutOfRange,
    /// The role is this text instead of `participant` or `observer`.
    UnknownRole(String),
    /// The addresses name different roles.
    MixedRoles,
    /// Two quorum or election ports have this `host:port`.
    RepeatedAddress(String),
    /// The line has more than [`MAX_ADDRESSES`] addresses.
    TooManyAddresses,
    /// The host names do not fit into an election handshake.
    TooLong,
}

impl fmt::Display for LineError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The first three messages begin like ZooKeeper's, because operators search for those words.
        match self {
            Self::Malformed | Self::PortOutOfRange => f.write_str(
                "does not have the form server_config or server_config;client_config where server_config is the pipe \
                 separated list of host:port:port or host:port:port:type and client_config is port or host:port",
            ),
            Self::UnknownRole(role) => write!(f, "Unrecognised peertype: {role}; expected participant or observer"),
            Self::MixedRoles => {
                f.write_str("Multiple addresses should have similar roles; name the role once, at the end")
            }
            Self::RepeatedAddress(address) => {
                write!(f, "{address} is used twice; every quorum port and election port must be different")
            }
            Self::TooManyAddresses => write!(f, "too many addresses; a server can have at most {MAX_ADDRESSES}"),
            Self::TooLong => write!(f, "the addresses are too long; together they can have {MAX_LIST_BYTES} bytes"),
        }
    }
}

impl core::error::Error for LineError {}

impl Member {
    /// Creates a participant with one address, no client port and no group.
    #[must_use]
    pub const fn new(sid: Sid, quorum: Arc<str>, election: Arc<str>) -> Self {
        Self {
            sid,
            quorum,
            election,
            client: None,
            kind: MemberKind::Participant,
            weight: 1,
            group: None,
            alternates: Vec::new(),
            secure_client: None,
        }
    }

    /// Parses the value of a `server.N` line. The addresses are sorted by host, as ZooKeeper prints them, so that
    /// their order in the line means nothing.
    ///
    /// This checks only the syntax, because a server must understand whatever the ensemble has committed. Call
    /// [`Member::validate`] for a line from an operator.
    pub fn parse(sid: Sid, line: &str) -> Result<Self, LineError> {
        let mut parts = line.split(';').map(java_trim);
        let servers = parts.next().unwrap_or_default();
        let (mut addresses, mut kind) = (Vec::new(), None);
        for text in servers.trim_end_matches('|').split('|') {
            let (address, role) = peer_address(java_trim(text))?;
            if role.is_some_and(|role| *kind.get_or_insert(role) != role) {
                return Err(LineError::MixedRoles);
            }
            addresses.push(address);
        }
        // As in ZooKeeper, an empty part counts as absent.
        let mut next_client = || parts.next().filter(|part| !part.is_empty()).map(client_address).transpose();
        let (client, secure_client) = (next_client()?, next_client()?);
        if parts.any(|part| !part.is_empty()) {
            return Err(LineError::Malformed);
        }
        addresses.sort_unstable_by_key(|&(host, quorum, election)| (without_brackets(host), quorum, election));
        addresses.dedup();
        let mut addresses = addresses.into_iter().map(|(host, quorum, election)| PeerAddress {
            quorum: format!("{host}:{quorum}").into(),
            election: format!("{host}:{election}").into(),
        });
        let first = addresses.next().ok_or(LineError::Malformed)?;
        Ok(Self {
            client,
            secure_client,
            kind: kind.unwrap_or_default(),
            alternates: addresses.collect(),
            ..Self::new(sid, first.quorum, first.election)
        })
    }

    /// Checks that the member's addresses are distinct and within the limits.
    pub fn validate(&self) -> Result<(), LineError> {
        if self.alternates.len() >= MAX_ADDRESSES {
            return Err(LineError::TooManyAddresses);
        }
        if self.election_list().len() > MAX_LIST_BYTES {
            return Err(LineError::TooLong);
        }
        let mut seen = BTreeSet::new();
        let repeated = self.quorum_addresses().chain(self.election_addresses()).find(|address| !seen.insert(*address));
        repeated.map_or(Ok(()), |address| Err(LineError::RepeatedAddress(address.into())))
    }

    /// Returns every `host:port` of the member's quorum port.
    pub fn quorum_addresses(&self) -> impl Iterator<Item = &str> {
        once(&*self.quorum).chain(self.alternates.iter().map(|address| &*address.quorum))
    }

    /// Returns every `host:port` of the member's election port.
    pub fn election_addresses(&self) -> impl Iterator<Item = &str> {
        once(&*self.election).chain(self.alternates.iter().map(|address| &*address.election))
    }

    /// Returns the host of each address. An IPv6 address keeps its brackets.
    pub fn hosts(&self) -> impl Iterator<Item = &str> {
        self.quorum_addresses().map(|address| split_port(address).0)
    }

    /// Returns whether the line names no machine, as a server's own line may.
    pub(crate) fn is_wildcard(&self) -> bool {
        self.hosts().all(|host| matches!(host, "0.0.0.0" | "::" | "[::]"))
    }

    /// Returns the number by which a learner tells its leader where it is.
    pub(crate) fn address_checksum(&self) -> Option<u32> {
        (!self.is_wildcard()).then(|| crc32fast::hash(self.quorum.to_ascii_lowercase().as_bytes()))
    }

    /// Returns whether the member's line lists more than one address.
    #[must_use]
    pub fn has_multiple_addresses(&self) -> bool {
        !self.alternates.is_empty()
    }

    /// Returns whether the member's line has a plaintext or a secure client port.
    #[must_use]
    pub const fn has_client_port(&self) -> bool {
        self.client.is_some() || self.secure_client.is_some()
    }

    /// Returns the quorum addresses separated by `|`, the form in which drivers listen on them and dial them.
    #[must_use]
    pub fn quorum_list(&self) -> Arc<str> {
        if self.alternates.is_empty() { self.quorum.clone() } else { join(self.quorum_addresses()) }
    }

    /// Returns the election addresses separated by `|`.
    #[must_use]
    pub fn election_list(&self) -> Arc<str> {
        if self.alternates.is_empty() { self.election.clone() } else { join(self.election_addresses()) }
    }

    /// Returns `port` on each of the member's hosts, separated by `|`.
    pub(crate) fn list_with_port(&self, port: u16) -> Arc<str> {
        let mut addresses: Vec<String> = self.hosts().map(|host| format!("{host}:{port}")).collect();
        addresses.dedup();
        addresses.join("|").into()
    }

    /// Appends the member's `server.N` line, as ZooKeeper prints it.
    pub(super) fn write_line(&self, out: &mut String) {
        let _ = write!(out, "server.{}", self.sid);
        for (index, (quorum, election)) in self.quorum_addresses().zip(self.election_addresses()).enumerate() {
            let _ = write!(out, "{}{quorum}:{}", if index == 0 { '=' } else { '|' }, split_port(election).1);
        }
        out.push_str(if self.kind == MemberKind::Participant { ":participant" } else { ":observer" });
        if self.has_client_port() {
            let _ = write!(out, ";{}", self.client.as_deref().unwrap_or_default());
        }
        if let Some(secure) = &self.secure_client {
            let _ = write!(out, ";{secure}");
        }
        out.push('\n');
    }
}

fn join<'a>(addresses: impl Iterator<Item = &'a str>) -> Arc<str> {
    addresses.collect::<Vec<_>>().join("|").into()
}

fn split_port(address: &str) -> (&str, &str) {
    address.rsplit_once(':').unwrap_or((address, ""))
}

fn without_brackets(host: &str) -> &str {
    host.trim_matches(['[', ']'])
}

/// A host with its quorum port and its election port.
type HostAndPorts<'a> = (&'a str, u16, u16);

/// Parses `host:port:port[:role]`.
fn peer_address(text: &str) -> Result<(HostAndPorts<'_>, Option<MemberKind>), LineError> {
    let (host, rest) = split_host(text)?;
    let mut parts = rest.split(':');
    let (Some(quorum), Some(election), role, None) = (parts.next(), parts.next(), parts.next(), parts.next()) else {
        return Err(LineError::Malformed);
    };
    let role = match role.map(java_trim) {
        None => None,
        Some(role) if role.eq_ignore_ascii_case("participant") => Some(MemberKind::Participant),
        Some(role) if role.eq_ignore_ascii_case("observer") => Some(MemberKind::Observer),
        Some(role) => return Err(LineError::UnknownRole(role.into())),
    };
    Ok(((host, port(quorum)?, port(election)?), role))
}

/// Normalises `2181` or `host:2181` to `host:port`.
fn client_address(text: &str) -> Result<Arc<str>, LineError> {
    let (host, number) = if text.contains(':') { split_host(text)? } else { ("0.0.0.0", text) };
    Ok(format!("{host}:{}", port(number)?).into())
}

/// Splits an address into the host and the text after the following colon. An IPv6 host must be in brackets.
fn split_host(text: &str) -> Result<(&str, &str), LineError> {
    let end = if text.starts_with('[') { text.find(']').map(|at| at + 1) } else { text.find(':') };
    let (host, rest) = text.split_at(end.ok_or(LineError::Malformed)?);
    let is_invalid = |c: char| c.is_whitespace() || c.is_control() || "=,|".contains(c);
    if without_brackets(host).is_empty() || host.contains(is_invalid) {
        return Err(LineError::Malformed);
    }
    Ok((host, rest.strip_prefix(':').ok_or(LineError::Malformed)?))
}

fn port(text: &str) -> Result<u16, LineError> {
    let number: i32 = text.parse().ok().filter(|_| !text.starts_with('+')).ok_or(LineError::Malformed)?;
    u16::try_from(number).map_err(|_| LineError::PortOutOfRange)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_java_trims_is_white_space() {
        assert!(Member::parse(Sid(1), "a:1:2 ;\t3").is_ok());
        assert!(Member::parse(Sid(1), "a:1:2\u{a0};3").is_err());
    }
}
