//! Adds servers to the running ensemble and removes them, through dynamic reconfiguration.

use std::io;
use std::net::TcpStream;
use std::time::Duration;

use quorate_client::failure::At as _;
use quorate_client::{Address, Client, Error, Settings};
use quorate_config::data_dir;
use quorate_config::{Environment, load};
use quorate_core::error::ErrorCode;
use quorate_core::ids::Sid;
use quorate_net::Remote;
use quorate_proxy::server_number;
use quorate_sim::report::story::Disruption;

use super::{COMMAND_TIMEOUT, Done, Performer};
use crate::dev::action::{Change, Target};
use crate::dev::cluster::{leader, loopback};
use crate::dev::plan::MAX_SERVERS;

const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// Opens a client connection that bypasses the proxy and all ACLs.
pub(super) fn connect_as_super_user(server: &Remote) -> io::Result<TcpStream> {
    server.connect_as(loopback(0), vec![("super".to_owned(), String::new())])
}

impl Performer<'_> {
    pub(super) fn add(&self, server: Option<Target>, observer: bool) -> Result<Done, String> {
        self.check_reconfigurable()?;
        let servers = self.cluster.servers();
        let next = Sid(servers.last().map_or(0, |server| server.sid.0) + 1);
        let sid = server.map_or(Ok(next), |target| self.one_server(target))?;
        match self.cluster.server(sid) {
            Some(server) if server.stopped => self.change_server(Change::Start, sid, Target::Server(sid)),
            Some(_) => {}
            None => self.start_new_server(sid, observer)?,
        }
        // A server that has not synced yet would count against the quorum.
        let synced = self.cluster.wait_for(sid, COMMAND_TIMEOUT, |server| server.role().is_some());
        let server = self.cluster.server(sid).filter(|_| synced);
        let server = server.ok_or_else(|| format!("cannot add server {sid}: it does not follow a leader"))?;
        let [quorum, election] = server.addresses[..] else {
            return Err(format!("cannot add server {sid}: its zoo.cfg has no server.{sid} line"));
        };
        let role = if observer { "observer" } else { "participant" };
        let line = format!("server.{sid}={quorum}:{}:{role};{}", election.port(), loopback(server.client_port));
        let is_added = || {
            let members = self.cluster.members();
            members.member(sid).is_some() && members.is_voter(sid) != observer
        };
        self.reconfigure(Some(&line), None, is_added).map_err(|why| format!("cannot add server {sid}: {why}"))?;
        self.record("add", &format!("s{sid}"), Disruption::Instant);
        Ok(Done::servers(format!("added {line}"), [sid]))
    }

    pub(super) fn remove(&self, target: Target) -> Result<Done, String> {
        self.check_reconfigurable()?;
        let sid = self.one_server(target)?;
        let is_removed = || self.cluster.members().member(sid).is_none();
        if is_removed() {
            return Err(format!("cannot remove server {sid}: it is not a member"));
        }
        self.reconfigure(None, Some(&sid.to_string()), is_removed)
            .map_err(|why| format!("cannot remove server {sid}: {why}"))?;
        self.record("remove", &format!("s{sid}"), Disruption::Interruption(server_number(sid)));
        // A leader that has removed itself must first hand over.
        self.cluster.wait_until(COMMAND_TIMEOUT, |servers| leader(servers).is_some_and(|leader| leader != sid));
        if self.cluster.stop_one(sid) {
            self.cluster.wait_for(sid, COMMAND_TIMEOUT, |server| !server.running);
        }
        Ok(Done::servers(format!("removed and stopped server {sid}; `add {sid}` brings it back"), [sid]))
    }

    fn check_reconfigurable(&self) -> Result<(), String> {
        if self.cluster.members().members.is_empty() {
            return Err("a standalone server cannot be reconfigured; start with --servers 2 or more".to_owned());
        }
        let leader = self.current_leader()?;
        match self.cluster.inspect(leader, |peer| peer.config().features.reconfig) {
            Some(false) => Err("reconfiguration is disabled; restart with --set reconfigEnabled=true".to_owned()),
            _ => Ok(()),
        }
    }

    /// Waits for a leader, without making it the one for which `old-leader` stands.
    fn current_leader(&self) -> Result<Sid, String> {
        self.retry(self.role_timeout, || leader(&self.cluster.servers()).ok_or_else(|| "there is no leader".to_owned()))
    }

    fn start_new_server(&self, sid: Sid, observer: bool) -> Result<(), String> {
        if !(1..=i64::from(MAX_SERVERS)).contains(&sid.0) {
            return Err(format!("cannot add server {sid}: the ids of a dev cluster go from 1 to {MAX_SERVERS}"));
        }
        let site = self.cluster.site().ok_or("only `quorate dev` can create servers")?;
        let member = site.write_new_server(sid, observer, &self.cluster.members())?;
        let problems = |e: quorate_config::problem::ConfigError| {
            let problems: Vec<String> = e.problems.iter().map(ToString::to_string).collect();
            format!("cannot add server {sid}: {}", problems.join("; "))
        };
        let config = load(&member.config_file(), &Environment::default()).map_err(problems)?;
        let lock = data_dir::prepare(&config).map_err(problems)?;
        self.cluster.add_server(config, lock).map_err(|e| format!("cannot start server {sid}: {e}"))
    }

    /// Sends a reconfiguration to the leader until `is_done` holds or the leader refuses it for good.
    fn reconfigure(
        &self,
        joining: Option<&str>,
        leaving: Option<&str>,
        is_done: impl Fn() -> bool,
    ) -> Result<(), String> {
        self.retry(COMMAND_TIMEOUT, || {
            // The reply is lost if the change closes the connection.
            if is_done() {
                return Ok(Ok(()));
            }
            let remote = self.cluster.server(self.current_leader()?).and_then(|server| server.remote);
            let remote = remote.ok_or("there is no leader")?;
            let address = Address::in_process(move || connect_as_super_user(&remote));
            let settings =
                Settings { address, timeout: SESSION_TIMEOUT, read_only: false, login: None, security: None };
            let client = Client::connect(settings, Box::new(|_| {}))?;
            let result = client.reconfigure(joining, leaving, None, -1).map(drop);
            client.close();
            let text = |result: Result<(), Error>| result.at("").map_err(|failure| failure.text);
            match result {
                Err(Error::Refused(ErrorCode::BadArguments)) => {
                    Ok(Err("at least two voters must remain, unless standaloneEnabled is false".to_owned()))
                }
                Err(Error::Refused(ErrorCode::NewConfigNoQuorum | ErrorCode::ReconfigInProgress) | Error::Lost(_)) => {
                    text(result).map(Ok)
                }
                _ => Ok(text(result)),
            }
        })?
    }
}
