//! Models the validation of a reconfig, and the configuration that results (docs/membership.md;
//! docs/protocol/client.md 4.1).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_core::error::ErrorCode::{self, BadArguments, MarshallingError};
use quorate_core::ids::Zxid;
use quorate_core::wire::client::Request;
use quorate_core::wire::records::{Id, perm};
use quorate_core::wire::txn::Txn;

use super::{Model, Settings, permits};

const CONFIG: &str = "/zookeeper/config";
/// The most bytes in a request that is parsed before its permission is checked.
const UNCHECKED_BYTES: usize = 4096;

/// The configuration under which a leader prepares a reconfig.
#[derive(Clone, Debug)]
pub(crate) struct ActiveMembers {
    pub(crate) version: i64,
    pub(crate) text: Bytes,
    /// Whether the leader has proposed another reconfiguration and not applied it yet.
    pub(crate) is_changing: bool,
    /// Whether its settings allow a single voter.
    pub(crate) lone_voter: bool,
}

/// The value of a `server.N` line.
#[derive(Debug)]
struct Server<'a> {
    /// Each host with its quorum and election port.
    addresses: Vec<(&'a str, u16, u16)>,
    is_observer: bool,
    /// The plaintext and the secure client address.
    clients: [Option<(&'a str, u16)>; 2],
}

/// The servers by id, and the group and the weight of those that have one.
#[derive(Debug, Default)]
struct Members<'a> {
    servers: BTreeMap<i64, Server<'a>>,
    groups: BTreeMap<i64, i64>,
    weights: BTreeMap<i64, i64>,
}

const fn require(holds: bool) -> Result<(), ErrorCode> {
    if holds { Ok(()) } else { Err(BadArguments) }
}

/// ZooKeeper fails with an unchecked exception on a malformed id or weight, and on a port out of range.
fn number(text: &str) -> Result<i64, ErrorCode> {
    text.parse().or(Err(MarshallingError))
}

fn port(text: &str) -> Result<u16, ErrorCode> {
    require(!text.starts_with('+'))?;
    u16::try_from(text.parse::<i32>().or(Err(BadArguments))?).or(Err(MarshallingError))
}

/// Splits `host:rest`. An IPv6 host is in brackets.
fn host(text: &str) -> Result<(&str, &str), ErrorCode> {
    let colon = if text.starts_with('[') { text.find("]:").map(|at| at + 1) } else { text.find(':') };
    let (host, rest) = text.split_at(colon.ok_or(BadArguments)?);
    require(!host.trim_matches(['[', ']']).is_empty() && !host.contains(['=', '|']))?;
    Ok((host, &rest[1..]))
}

fn list<'a>(text: Option<&'a str>, separators: &'a [char]) -> impl Iterator<Item = &'a str> {
    text.unwrap_or_default().split(separators).map(str::trim).filter(|entry| !entry.is_empty())
}

impl<'a> Server<'a> {
    fn parse(line: &'a str) -> Result<Self, ErrorCode> {
        require(!line.contains(char::is_whitespace))?;
        let mut parts = line.split(';');
        let (mut addresses, mut roles) = (Vec::new(), BTreeSet::default());
        for address in parts.next().unwrap_or_default().trim_end_matches('|').split('|') {
            let (host, rest) = host(address)?;
            let fields: Vec<&str> = rest.split(':').collect();
            let role = fields.get(2).map(|role| role.to_ascii_lowercase());
            require(
                matches!(fields.len(), 2 | 3) && matches!(role.as_deref(), None | Some("participant" | "observer")),
            )?;
            addresses.push((host, port(fields[0])?, port(fields[1])?));
            roles.extend(role);
            require(roles.len() <= 1)?;
        }
        let mut clients = [None; 2];
        for (client, text) in clients.iter_mut().zip(&mut parts).filter(|(_, text)| !text.is_empty()) {
            let (host, number) = if text.contains(':') { host(text)? } else { ("0.0.0.0", text) };
            *client = Some((host, port(number)?));
        }
        require(parts.all(str::is_empty))?;
        addresses.sort_unstable_by_key(|&(host, quorum, election)| (host.trim_matches(['[', ']']), quorum, election));
        addresses.dedup();
        let server = Self { addresses, is_observer: roles.contains("observer"), clients };
        let distinct: BTreeSet<_> = server.peer_ports().collect();
        let handshake: usize = server.addresses.iter().map(|(host, _, port)| format!("{host}:{port}|").len()).sum();
        require(server.addresses.len() <= 8 && handshake <= 2048 + 1 && distinct.len() == 2 * server.addresses.len())?;
        Ok(server)
    }

    fn peer_ports(&self) -> impl Iterator<Item = (&'a str, u16)> {
        self.addresses.iter().flat_map(|&(host, quorum, election)| [(host, quorum), (host, election)])
    }

    /// Returns the addresses that no other server may have.
    fn own_ports(&self) -> impl Iterator<Item = (&'a str, u16)> {
        let is_shared =
            |host: &str| ["localhost", "0.0.0.0", "[::]", "[::1]"].contains(&host) || host.starts_with("127.");
        self.peer_ports().chain(self.clients.into_iter().flatten()).filter(move |(host, _)| !is_shared(host))
    }

    fn serves_clients(&self) -> bool {
        self.clients != [None; 2]
    }

    fn text(&self) -> String {
        let addresses: Vec<_> = self.addresses.iter().map(|(host, a, b)| format!("{host}:{a}:{b}")).collect();
        let role = if self.is_observer { "observer" } else { "participant" };
        let [plain, secure] =
            self.clients.map(|at| at.map(|(host, port)| format!("{host}:{port}")).unwrap_or_default());
        format!("{}:{role};{plain};{secure}", addresses.join("|")).trim_end_matches(';').to_owned()
    }
}

impl<'a> Members<'a> {
    /// Parses a whole configuration. A server needs a client port, unless it has none in `active` either.
    fn parse(text: &'a str, active: Option<&Self>) -> Result<Self, ErrorCode> {
        let mut members = Self::default();
        for line in list(Some(text), &['\n', '\r', ',']) {
            let (key, value) = line.split_once('=').ok_or(BadArguments)?;
            let (key, value) = (key.trim(), value.trim());
            if let Some(id) = key.strip_prefix("server.") {
                let (id, server) = (number(id)?, Server::parse(value)?);
                let had_none = |active: &Self| active.servers.get(&id).is_some_and(|old| !old.serves_clients());
                require(server.serves_clients() || active.is_none_or(had_none))?;
                members.servers.insert(id, server);
            } else if let Some(group) = key.strip_prefix("group.") {
                let group = number(group)?;
                for id in value.split(':') {
                    require(members.groups.insert(number(id.trim())?, group).is_none())?;
                }
            } else if let Some(id) = key.strip_prefix("weight.") {
                members.weights.insert(number(id)?, number(value)?);
            } else {
                require(key == "version")?;
            }
        }
        Ok(members)
    }

    fn voters(&self) -> impl Iterator<Item = i64> {
        self.servers.iter().filter(|(_, server)| !server.is_observer).map(|(id, _)| *id)
    }

    fn replaced(&self, text: &'a str, least_voters: usize) -> Result<Self, ErrorCode> {
        let next = Self::parse(text, Some(self))?;
        let voters = next.voters().count();
        if voters < least_voters && voters < next.servers.len() {
            return Err(MarshallingError);
        }
        if !next.groups.is_empty() || !next.weights.is_empty() {
            require(next.voters().all(|id| next.groups.contains_key(&id)))?;
            require(next.groups.keys().chain(next.weights.keys()).all(|id| next.servers.contains_key(id)))?;
            require(next.weights.values().all(|weight| u32::try_from(*weight).is_ok()))?;
        }
        Ok(next)
    }

    fn incremented(mut self, joining: Option<&'a str>, leaving: Option<&'a str>) -> Result<Self, ErrorCode> {
        require(self.groups.is_empty())?;
        for id in list(leaving, &[',']) {
            self.servers.remove(&number(id)?);
        }
        for entry in list(joining, &[',']) {
            let [key, line] = list(Some(entry), &['=']).collect::<Vec<_>>()[..] else { return Err(BadArguments) };
            let (id, server) = (number(key.rsplit('.').next().unwrap_or_default())?, Server::parse(line)?);
            self.servers.remove(&id);
            let taken: BTreeSet<_> = self.servers.values().flat_map(Server::own_ports).collect();
            require(server.serves_clients() && !server.own_ports().any(|address| taken.contains(&address)))?;
            self.servers.insert(id, server);
        }
        Ok(self)
    }

    fn text(&self, version: Zxid) -> String {
        let mut lines: Vec<_> =
            self.servers.iter().map(|(id, server)| format!("server.{id}={}", server.text())).collect();
        for group in self.groups.values().collect::<BTreeSet<_>>().iter().copied() {
            let ids: Vec<_> = self.groups.iter().filter(|(_, of)| *of == group).map(|(id, _)| id.to_string()).collect();
            lines.push(format!("group.{group}={}", ids.join(":")));
        }
        let weight = |id| format!("weight.{id}={}", self.weights.get(id).unwrap_or(&1));
        lines.extend(self.servers.keys().filter(|_| !self.groups.is_empty()).map(weight));
        lines.push(format!("version={:x}", version.0));
        lines.join("\n")
    }
}

impl Settings {
    /// Returns the text of the configuration that a request asks for, if it is valid.
    fn reconfigured(
        &self,
        active: Members<'_>,
        request: &Request<'_>,
        zxid: Zxid,
        least_voters: usize,
    ) -> Result<String, ErrorCode> {
        let Request::Reconfig { joining, leaving, new_members, .. } = request else { return Err(MarshallingError) };
        let next = match new_members {
            Some(text) => active.replaced(text, least_voters)?,
            None => active.incremented(joining.as_deref(), leaving.as_deref())?,
        };
        require(next.voters().count() >= least_voters)?;
        require(self.multi_address || next.servers.values().all(|server| server.addresses.len() == 1))?;
        let text = next.text(zxid);
        require(text.len() <= (self.record_max() / 2).min(256 << 10))?;
        Ok(text)
    }
}

impl Model {
    fn may_reconfigure(&self, ids: &[Id<'_>]) -> bool {
        self.state(CONFIG).is_some_and(|config| permits(&config.acl, perm::WRITE, ids))
    }

    /// Checks the part of a reconfig's result that follows from the tree alone: the permission.
    pub(super) fn explain_reconfig_permission(&self, ids: &[Id<'_>], txn: &Txn<'_>) -> Result<(), String> {
        let is_explained = match txn {
            Txn::Error(code) => *code != ErrorCode::NoAuth || !self.may_reconfigure(ids),
            Txn::SetData { path, version: -1, .. } => path == CONFIG && self.may_reconfigure(ids),
            _ => false,
        };
        if is_explained { Ok(()) } else { Err(format!("a reconfig by {ids:?} produced {txn:?}")) }
    }

    /// Checks the transaction `zxid` of a reconfig whose body has `bytes`. Whether the synced servers are a quorum of
    /// a valid configuration is a rule of the protocol monitor.
    pub(crate) fn explain_reconfig(
        &self,
        zxid: Zxid,
        ids: &[Id<'_>],
        (request, bytes): (&Request<'_>, usize),
        txn: &Txn<'_>,
        active: &ActiveMembers,
    ) -> Result<(), String> {
        let text = String::from_utf8_lossy(&active.text);
        let members =
            Members::parse(&text, None).map_err(|_| format!("the active configuration is invalid: {text}"))?;
        let is_authorised = self.may_reconfigure(ids);
        let valid = match request {
            _ if active.is_changing => Err(ErrorCode::ReconfigInProgress),
            Request::Reconfig { config_id, .. } if ![-1, active.version].contains(config_id) => {
                Err(ErrorCode::BadVersion)
            }
            _ if bytes > UNCHECKED_BYTES && !is_authorised => Err(ErrorCode::NoAuth),
            _ => self.settings.reconfigured(members, request, zxid, if active.lone_voter { 1 } else { 2 }),
        };
        let is_explained = match (&valid, txn) {
            (Err(want), Txn::Error(got)) => want == got,
            (Ok(_), Txn::Error(ErrorCode::NewConfigNoQuorum)) => true,
            (Ok(_), Txn::Error(ErrorCode::NoAuth)) => !is_authorised,
            (Ok(want), Txn::SetData { data, .. }) => *data == Some(want.as_bytes()),
            _ => false,
        };
        if is_explained {
            return Ok(());
        }
        Err(format!("under {text:?}, {request:?} should give {valid:?}, and the transaction is {txn:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joined(line: &str) -> Result<String, ErrorCode> {
        let active = Members::parse("server.1=a:1:2:participant\nserver.2=b:1:2:participant\nversion=0", None)?;
        let request = Request::Reconfig { joining: Some(line.into()), leaving: None, new_members: None, config_id: -1 };
        Settings::default().reconfigured(active, &request, Zxid(31), 2)
    }

    #[test]
    fn a_joining_server_is_completed_or_refused() {
        let all = "server.1=a:1:2:participant\nserver.2=b:1:2:participant\nserver.3=c:1:2:participant;0.0.0.0:3";
        assert_eq!(joined("server.3=c:1:2;3"), Ok(format!("{all}\nversion=1f")));
        for line in ["server.3=c:1:2", "server.3=a:2:4;3", "server.2=b:1:2:observer;3", "server.3=c:1:2|d:1:2;3"] {
            assert_eq!(joined(line), Err(BadArguments), "{line}");
        }
        assert_eq!(joined("server.3=c:1:65536;3"), Err(MarshallingError));
    }
}
