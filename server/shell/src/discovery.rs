//! Finds the members of an ensemble and their ports, starting from any of them (docs/status.md#finding-the-members).

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use quorate_client::admin::{AdminClient, Cause};
use quorate_client::failure::{Failure, Outcome};
use quorate_client::four_letter::{first_reachable, parse_conf};
use quorate_client::health::report::parse_srvr;
use quorate_client::probe::{Probe, RESPONSE_MAX, Transport, in_parallel};
use quorate_client::{Address, Client, Settings};
use quorate_config::admin_address::{admin_address, host_of};
use quorate_config::client_tls::security;
use quorate_config::{Environment, ServerConfig, load};
use quorate_core::config::{Ensemble, Member};
use quorate_core::event::Role;
use quorate_core::ids::Sid;
use quorate_support::history_report::HistoryReport;
use quorate_support::progress;
use quorate_tls::ClientTls;
use serde_json::Value;

use crate::admin::{DEFAULT_ADDRESS, local_address, local_admin, member_admin};
use crate::args::status::Target;

/// How long a server may take to accept a connection, and to respond.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
const DEFAULT_CLIENT_PORT: u16 = 2181;
/// The maximum number of addresses on the command line, and of members. Each is queried on its own thread.
const SERVERS_MAX: usize = 256;

/// The known ports of one server.
#[derive(Clone, Default)]
pub(super) struct Endpoint {
    pub(super) admin: Option<AdminClient>,
    pub(super) client: Option<String>,
}

impl Endpoint {
    pub(super) fn address(&self) -> String {
        self.client.clone().or_else(|| Some(self.admin.as_ref()?.address.clone())).unwrap_or_default()
    }
}

/// Moves the admin servers of members with several addresses to a host that is reachable now.
fn on_reachable_hosts(ensemble: Ensemble, mut endpoints: BTreeMap<Sid, Endpoint>) -> Servers {
    let members: Vec<_> = ensemble.members.iter().filter(|member| member.has_multiple_addresses()).collect();
    let reachable = in_parallel(&members, |member| {
        let address = &endpoints.get(&member.sid)?.admin.as_ref()?.address;
        let port = port_of(address).filter(|_| member.hosts().any(|host| host == host_of(address)))?;
        Some((member.sid, first_reachable(member.hosts().map(|host| format!("{host}:{port}")).collect())?))
    });
    for (sid, address) in reachable.into_iter().flatten() {
        if let Some(admin) = endpoints.get_mut(&sid).and_then(|endpoint| endpoint.admin.as_mut()) {
            admin.address = address;
        }
    }
    Servers::Members(ensemble, endpoints)
}

/// The servers that were found.
pub(super) enum Servers {
    /// The members of an ensemble, and the ports that are known besides those in the server lines.
    Members(Ensemble, BTreeMap<Sid, Endpoint>),
    Standalone(Endpoint),
    /// Servers that respond but do not list their members, such as ZooKeeper without a quorum.
    Unlisted(Vec<Endpoint>),
}

/// What one server has revealed.
#[derive(Default)]
struct Response {
    endpoint: Endpoint,
    sid: Option<Sid>,
    ensemble: Option<Ensemble>,
    is_standalone: bool,
    is_serving: bool,
    /// The admin servers of the other members.
    others: BTreeMap<i64, String>,
}

/// The command line's choice of an ensemble, with the files that it names.
pub(super) struct Discovery<'a> {
    target: &'a Target,
    pub(super) security: Option<Arc<ClientTls>>,
    config: Option<ServerConfig>,
}

impl<'a> Discovery<'a> {
    pub(super) fn new(target: &'a Target) -> Outcome<Self> {
        if target.admins().count() + target.named.server.len() > SERVERS_MAX {
            return Err(Failure::new(format!("more than {SERVERS_MAX} addresses")).hint("one running member is enough"));
        }
        // A member's own TLS settings apply unless the command line has others.
        let security = if target.config.is_none() || target.named.tls.is_wanted() {
            security(&target.named.tls, None)?
        } else {
            None
        };
        let read = |file: &Path| load(file, &Environment::of_process()).map_err(|e| e.to_string());
        let config = target.config.as_deref().map(read).transpose()?;
        Ok(Self { target, security, config })
    }

    /// Returns the client port that is assumed for a member whose server line has none.
    pub(super) fn client_port(&self) -> u16 {
        let own = self.config.as_ref().and_then(|config| Some(config.client.as_ref()?.port));
        own.or_else(|| port_of(self.target.named.server.first()?)).unwrap_or(DEFAULT_CLIENT_PORT)
    }

    /// Sends a four-letter word to a client port.
    pub(super) fn word(&self, address: &str, word: &str) -> io::Result<String> {
        let probe = Probe { response_max: RESPONSE_MAX, ..Probe::new(self.security.as_deref(), TIMEOUT) };
        probe.exchange(address, word.as_bytes())
    }

    fn admin(&self, text: &str) -> Result<AdminClient, String> {
        AdminClient::parse(text, Transport::of(self.security.as_deref()))
    }

    /// Queries the servers that the command line names, or the default ones.
    pub(super) fn servers(&self) -> Outcome<Servers> {
        if let Some(config) = &self.config {
            return Ok(self.configured(config));
        }
        let admin = |text: &str| self.admin(text).map(|admin| Endpoint { admin: Some(admin), client: None });
        let client = |text: &str| {
            // A connection string may end with a chroot.
            let address = with_port(text.split('/').next().unwrap_or_default(), DEFAULT_CLIENT_PORT);
            Endpoint { admin: None, client: Some(address) }
        };
        let mut named = self.target.admins().map(|text| admin(text)).collect::<Result<Vec<_>, _>>()?;
        named.extend(self.target.named.server.iter().map(|text| client(text)));
        let mut results = in_parallel(&named, |endpoint| self.ask(endpoint.clone()));
        if named.is_empty() {
            results.push(self.ask(admin(DEFAULT_ADDRESS)?));
            if results[0].is_err() {
                results.push(self.ask(client("127.0.0.1")));
            }
        }
        let errors: Vec<_> = results.iter().filter_map(|result| result.as_ref().err().cloned()).collect();
        let mut responses: Vec<_> = results.into_iter().flatten().collect();
        if responses.is_empty() {
            let hint = "name the admin server of a running member (--admin HOST:8080), its client port (--server \
                HOST:2181), or its configuration (--config zoo.cfg)";
            return Err(Failure::new(format!("no server responds: {}", errors.join("; "))).hint(hint));
        }
        if responses.iter().all(|response| response.ensemble.as_ref().is_some_and(lacks_voters)) {
            let Response { endpoint, others, .. } = &responses[0];
            let at = |address: &String| Some(AdminClient { address: address.clone(), ..endpoint.admin.clone()? });
            let joined = self.ask_members(&others.values().filter_map(at).take(SERVERS_MAX).collect::<Vec<_>>());
            responses.splice(0..0, joined);
        }
        combine(responses)
    }

    /// Asks the servers that one with `--join` lists, while it has no ensemble. Returns those that have one.
    fn ask_members(&self, admins: &[AdminClient]) -> Vec<Response> {
        let responses = in_parallel(admins, |admin| self.ask(Endpoint { admin: Some(admin.clone()), client: None }));
        responses.into_iter().flatten().filter(|it| it.ensemble.as_ref().is_some_and(|e| !lacks_voters(e))).collect()
    }

    /// Returns the members of a configuration file, or those that the local server knows, if it runs.
    fn configured(&self, config: &ServerConfig) -> Servers {
        let security = self.security.as_deref();
        let own =
            Endpoint { admin: local_admin(config, security), client: config.client.as_ref().and_then(local_address) };
        let Some(in_file) = config.peer.ensemble.as_deref() else { return Servers::Standalone(own) };
        let active =
            own.admin.as_ref().and_then(|admin| Ensemble::read(&admin.get::<HistoryReport>("history").ok()?.members));
        let ensemble = active.unwrap_or_else(|| Ensemble::clone(in_file));
        let endpoint = |member: &Member| {
            let admin = admin_address(config, member).map(|address| member_admin(config, security, address));
            (member.sid, if member.sid == config.peer.sid { own.clone() } else { Endpoint { admin, client: None } })
        };
        let endpoints = ensemble.members.iter().map(endpoint).collect();
        on_reachable_hosts(ensemble, endpoints)
    }

    /// Asks one server for its id and its members. Only Quorate's admin server lists them without a quorum.
    fn ask(&self, mut endpoint: Endpoint) -> Result<Response, String> {
        if self.target.admins().next().is_none() && endpoint.admin.is_none() {
            endpoint.admin = endpoint.client.as_deref().and_then(|client| self.admin_next_to(client));
        }
        let mut response = Response::default();
        if let Some(admin) = &endpoint.admin {
            match admin.get("history") {
                Ok(HistoryReport { server, members, in_quorum, admin_servers, .. }) => {
                    let (sid, ensemble, is_standalone) = (Some(server), Ensemble::read(&members), members.is_empty());
                    return Ok(Response {
                        endpoint,
                        sid,
                        ensemble,
                        is_standalone,
                        is_serving: in_quorum,
                        others: admin_servers,
                    });
                }
                Err(e) if endpoint.client.is_none() && e.cause != Cause::UnknownCommand => return Err(e.to_string()),
                Err(_) => {}
            }
            let configuration = admin.get::<Value>("configuration").unwrap_or_default();
            response.sid = configuration["server_id"].as_i64().map(Sid);
            let port = configuration["client_port"].as_u64();
            endpoint.client = endpoint.client.or_else(|| Some(format!("{}:{}", host_of(&admin.address), port?)));
        }
        if let Some(client) = &endpoint.client {
            let srvr = self.word(client, "srvr").map_err(|e| e.to_string()).and_then(|text| {
                parse_srvr(Sid(0), &text).ok_or_else(|| "no valid response to srvr; is it a client port?".to_owned())
            });
            match srvr {
                Ok(status) if status.role == Role::Standalone.name() => response.is_standalone = true,
                Ok(status) if status.serving => {
                    response.is_serving = true;
                    response.ensemble = self.members_at(client);
                }
                Err(why) if endpoint.admin.is_none() => return Err(format!("{client}: {why}")),
                _ => {}
            }
        }
        Ok(Response { endpoint, ..response })
    }

    /// Returns the admin server on the default port of a client port's host, unless it belongs to another server.
    fn admin_next_to(&self, client: &str) -> Option<AdminClient> {
        let (admin, port) = (self.admin(host_of(client)).ok()?, port_of(client)?);
        let is_same = match admin.get::<Value>("configuration") {
            // A server that has only a secure client port reports -1.
            Ok(configuration) => [i64::from(port), -1].contains(&configuration["client_port"].as_i64()?),
            Err(error) if error.status.is_none() => false,
            // A server without a quorum does not report its port, but its server lines may.
            Err(_) => Ensemble::read(&admin.get::<HistoryReport>("history").ok()?.members)?
                .members
                .iter()
                .any(|member| member.client.as_deref().is_none_or(|client| port_of(client) == Some(port))),
        };
        is_same.then_some(admin)
    }

    /// Reads the members from a client port: with `conf` if that word is allowed, or else from `/zookeeper/config`.
    fn members_at(&self, client: &str) -> Option<Ensemble> {
        let conf = self.word(client, "conf").unwrap_or_default();
        if let Some(members) = parse_conf(&conf).filter(|lines| !lines.is_empty()) {
            return Ensemble::read(members);
        }
        let (address, security) = (Address::parse(client).ok()?, self.security.clone());
        let settings = Settings { address, timeout: 5 * TIMEOUT, read_only: true, login: None, security };
        let session = Client::connect(settings, Box::new(|_| {})).ok()?;
        let data = session.wait_for_connection(TIMEOUT).ok().and_then(|()| session.members().ok());
        session.close();
        Ensemble::read(&String::from_utf8_lossy(&data??))
    }
}

/// Returns whether these members only stand in, on a server with `--join` that has not found its ensemble.
fn lacks_voters(members: &Ensemble) -> bool {
    members.voters().next().is_none()
}

/// Merges the responses. The newest configuration wins, and among equal versions that of a serving member.
fn combine(responses: Vec<Response>) -> Outcome<Servers> {
    let listed = responses.iter().filter_map(|response| Some((response.ensemble.as_ref()?, response.is_serving)));
    let Some((ensemble, _)) = listed.max_by_key(|(ensemble, is_serving)| (ensemble.version, *is_serving)) else {
        return Ok(match &responses[..] {
            [only] if only.is_standalone => Servers::Standalone(only.endpoint.clone()),
            _ => Servers::Unlisted(responses.into_iter().map(|response| response.endpoint).collect()),
        });
    };
    if ensemble.members.len() > SERVERS_MAX {
        return Err(Failure::new(format!("the ensemble has more than {SERVERS_MAX} members")));
    }
    let overlaps = |other: &Ensemble| {
        // Each member may name its own host 0.0.0.0, so only the ports are compared.
        other.members.iter().any(|m| ensemble.member(m.sid).is_some_and(|is| port_of(&is.quorum) == port_of(&m.quorum)))
    };
    if let Some(other) = responses.iter().find(|r| r.is_standalone || r.ensemble.as_ref().is_some_and(|e| !overlaps(e)))
    {
        let text = format!("{} does not belong to the same ensemble as the other servers", other.endpoint.address());
        return Err(Failure::new(text).hint("name the servers of one ensemble"));
    }
    let mut endpoints: BTreeMap<Sid, Endpoint> =
        responses.iter().filter_map(|response| Some((response.sid?, response.endpoint.clone()))).collect();
    for (response, admin) in responses.iter().filter_map(|response| Some((response, response.endpoint.admin.as_ref()?)))
    {
        for member in &ensemble.members {
            // ZooKeeper does not know the other admin servers. A member on a host of its own probably uses the same
            // port.
            let host = host_of(&member.quorum);
            let is_alone = ensemble.members.iter().filter(|m| host_of(&m.quorum) == host).count() == 1;
            let guess = port_of(&admin.address).filter(|_| is_alone).map(|port| format!("{host}:{port}"));
            if let Some(address) = response.others.get(&member.sid.0).cloned().or(guess) {
                endpoints.entry(member.sid).or_default().admin.get_or_insert(AdminClient { address, ..admin.clone() });
            }
        }
    }
    Ok(on_reachable_hosts(ensemble.clone(), endpoints))
}

/// Runs `queries`, and tells the user if that takes a while.
pub(super) fn with_progress<T>(queries: impl FnOnce() -> T) -> T {
    let (done, waiting) = channel::<()>();
    thread::scope(|scope| {
        scope.spawn(move || {
            if waiting.recv_timeout(progress::INTERVAL) == Err(RecvTimeoutError::Timeout) {
                eprintln!("waiting for servers that are slow to respond ...");
            }
        });
        let _done = done;
        queries()
    })
}

/// Returns the port of `host:port`, or of a bare port number.
pub(super) fn port_of(address: &str) -> Option<u16> {
    address.rsplit(':').next()?.parse().ok()
}

fn with_port(address: &str, default: u16) -> String {
    let address = address.trim();
    if address.contains(':') && !address.ends_with(']') { address.to_owned() } else { format!("{address}:{default}") }
}
