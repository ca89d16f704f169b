//! Queries the other members of the ensemble on demand, through their admin and client ports.

use std::time::Duration;

use quorate_client::admin::{AdminClient, Method};
use quorate_client::four_letter::{client_addresses, first_reachable};
use quorate_client::health::report::{NoStatus, ServerStatus, parse_srvr};
use quorate_client::probe::{Probe, Transport, in_parallel};
use quorate_config::admin_address::{admin_addresses, host_of};
use quorate_core::config::{Ensemble, Member};
use quorate_core::ids::Sid;
use serde::de::DeserializeOwned;

use crate::Shared;
use crate::caller::Caller;
use crate::response::ApiResult;

/// How long a server may take to accept a connection before it counts as unreachable.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(400);
/// How long a server may take to respond before it counts as unreachable.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(800);
/// The maximum size of a status response, in bytes.
const RESPONSE_MAX: u64 = 1 << 20;

/// Returns the limits of a query of another member.
fn probe(transport: Transport, response_max: u64) -> Probe {
    Probe { transport, connect_timeout: CONNECT_TIMEOUT, timeout: RESPONSE_TIMEOUT, response_max }
}

impl Shared {
    /// Queries another member's status. Tries its admin server first, and falls back to `srvr` on its client port,
    /// which ZooKeeper supports too.
    pub(super) fn query_member(&self, member: &Member, members: &[Member]) -> Result<ServerStatus, NoStatus> {
        let host = host_of(&member.quorum);
        let shares_host = match self.command_of::<ServerStatus>(member, "condition", None, RESPONSE_MAX) {
            Some(condition) if condition.role.is_empty() => false,
            Some(condition) if condition.sid == member.sid.0 => return Ok(condition),
            // Another member answered at that host.
            Some(_) => true,
            None => false,
        } || members.iter().any(|m| m.sid != member.sid && host_of(&m.quorum) == host);
        let client = match (&member.client, &self.config.client) {
            (Some(client), _) => first_reachable(client_addresses(member, client)).ok_or(NoStatus::Unreachable)?,
            // Guess that the member uses the same client port as this server. That is unsafe on a shared host, because
            // `srvr` does not identify the server that responds.
            (None, Some(own)) if !shares_host => {
                first_reachable(member.hosts().map(|host| format!("{host}:{}", own.port)).collect())
                    .ok_or(NoStatus::Unreachable)?
            }
            (None, _) if self.config.http.console.servers.contains_key(&member.sid) => {
                return Err(NoStatus::Unreachable);
            }
            (None, _) => return Err(NoStatus::NotQueryable),
        };
        let text =
            probe(Transport::Plain, RESPONSE_MAX).exchange(&client, b"srvr").map_err(|_| NoStatus::Unreachable)?;
        parse_srvr(member.sid, &text).ok_or(NoStatus::NotQueryable)
    }

    /// Returns the configured or guessed address of a member's admin server.
    fn admin(&self, member: &Member) -> Option<String> {
        first_reachable(admin_addresses(&self.config, member))
    }

    /// Returns a client of the admin server at `address`.
    pub(super) fn admin_client(&self, address: String) -> AdminClient {
        let client = AdminClient::of_member(&self.config, address);
        AdminClient { probe: probe(client.probe.transport, RESPONSE_MAX), ..client }
    }

    fn command_of<T: DeserializeOwned>(
        &self,
        member: &Member,
        command: &str,
        login: Option<&str>,
        response_max: u64,
    ) -> Option<T> {
        let mut client = self.admin_client(self.admin(member)?).with_login(login);
        client.probe.response_max = response_max;
        let mut response = client.send(Method::GET, command);
        // During a migration to TLS, other members may not support it yet. A password must not fall back to plaintext.
        if response.is_err() && login.is_none() && self.config.tls.admin.as_ref().is_some_and(|tls| !tls.only) {
            client.probe.transport = Transport::Plain;
            response = client.send(Method::GET, command);
        }
        response.ok()?.json().ok()
    }

    /// Returns all members of the ensemble except this server.
    fn others(&self) -> ApiResult<Vec<Member>> {
        let own = self.config.peer.sid;
        let ensemble = self.query(|source| source.peer.config().ensemble.as_deref().map(|now| Ensemble::clone(now)))?;
        Ok(ensemble.into_iter().flat_map(|e| e.members).filter(|m| m.sid != own).collect())
    }

    /// Returns the address of the admin server of member `sid`, if it is known.
    pub(super) fn admin_of(&self, sid: Sid) -> ApiResult<Option<String>> {
        Ok(self.others()?.iter().find(|member| member.sid == sid).and_then(|member| self.admin(member)))
    }

    /// Runs a command on all other members in parallel, with the caller's password. Returns `None` for a member that
    /// refuses or does not respond.
    pub(super) fn forward_to_others<T: DeserializeOwned + Send>(
        &self,
        caller: &Caller,
        command: &str,
        response_max: u64,
    ) -> ApiResult<Vec<(Sid, Option<T>)>> {
        let login = caller.login.as_ref().map(|login| &*login.auth);
        let ask = |member: &Member| (member.sid, self.command_of(member, command, login, response_max));
        Ok(in_parallel(&self.others()?, ask))
    }

    /// Runs a command on all other members in parallel. Each member is sent the `commands` in order, until one
    /// succeeds.
    pub(super) fn command_of_others<T: DeserializeOwned + Send>(
        &self,
        commands: &[&str],
        login: Option<&str>,
        response_max: u64,
    ) -> ApiResult<Vec<(Sid, T)>> {
        let ask = |member: &Member| {
            let ask = |login| commands.iter().find_map(|name| self.command_of(member, name, login, response_max));
            // A member without TLS gets no password, and still reports what anyone may see.
            Some((member.sid, ask(login).or_else(|| login.and_then(|_| ask(None)))?))
        };
        Ok(in_parallel(&self.others()?, ask).into_iter().flatten().collect())
    }
}
