//! `quorate may-stop --config`: asks about the member on this machine, which may be hung or down.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use quorate_client::admin::{AdminClient, Cause, Method};
use quorate_client::health::{self, StopDecision};
use quorate_client::probe::{Probe, RESPONSE_MAX, in_parallel};
use quorate_config::admin_address::admin_addresses;
use quorate_config::{Environment, ServerConfig, load};
use quorate_core::config::{Member, MemberKind};
use quorate_tls::ClientTls;

use super::{MayStopResponse, ask_admin};
use crate::admin::{local_address, local_admin, member_admin};

/// A member that responds on none of its ports for this long is hung.
const HUNG_TIMEOUT: Duration = Duration::from_secs(4);
/// The delay between the turns of members that ask at the same moment.
const TURN: Duration = Duration::from_secs(2);

/// The result of a liveness check on one port.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Liveness {
    Alive,
    /// The port is closed or the server does not respond.
    Silent,
    /// The port is not configured, or the check failed for another reason.
    Unknown,
}

pub(super) struct LocalMember {
    config: ServerConfig,
    /// The TLS settings from the command line, if any.
    security: Option<Arc<ClientTls>>,
}

impl LocalMember {
    /// Reads the configuration. Returns `None` if it does not list this server as a member, as after `quorate members
    /// remove`.
    pub(super) fn load(file: &Path, security: Option<Arc<ClientTls>>) -> Result<Option<Self>, String> {
        match load(file, &Environment::of_process()) {
            Ok(config) => Ok(Some(Self { config, security })),
            Err(e) if e.is_not_a_member() => Ok(None),
            Err(e) => Err(e.to_string()),
        }
    }

    /// Returns the member's own admin server, if it is enabled and has a fixed port.
    fn admin(&self) -> Option<AdminClient> {
        local_admin(&self.config, self.security.as_deref())
    }

    fn admin_at(&self, address: String) -> AdminClient {
        member_admin(&self.config, self.security.as_deref(), address)
    }

    fn others(&self) -> impl Iterator<Item = &Member> {
        self.config.peer.ensemble.iter().flat_map(|e| &e.members).filter(|m| m.sid != self.config.peer.sid)
    }

    /// Like [`Self::ask`], but confirms a yes after a delay that grows with the member's id. If several members are
    /// told to stop at once, each sees that the ones before it have stopped.
    pub(super) fn ask_in_turn(&self) -> Result<MayStopResponse, String> {
        let response = self.ask()?;
        // With `--join`, the configuration lists the possible voters as observers.
        let voters = self.others().filter(|other| other.kind == MemberKind::Participant || self.config.joins());
        let delay: Duration = voters.filter(|voter| voter.sid < self.config.peer.sid).map(|_| TURN).sum();
        if !response.is(StopDecision::Yes) || delay.is_zero() {
            return Ok(response);
        }
        thread::sleep(delay);
        self.ask()
    }

    /// Asks the member, or the other members if its admin server cannot answer.
    pub(super) fn ask(&self) -> Result<MayStopResponse, String> {
        // With `--join`, the ensemble may have grown beyond the list.
        if self.others().next().is_none() && !self.config.joins() {
            return Ok(self.yes(health::only_voter()));
        }
        let sid = self.config.peer.sid.0;
        let (admin, client) = thread::scope(|scope| {
            let client = scope.spawn(|| self.check_client_port());
            (self.check_admin_port(), client.join().unwrap_or(Liveness::Unknown))
        });
        if admin != Liveness::Alive && client == Liveness::Silent {
            return Ok(self.yes(health::unresponsive()));
        }
        let own = match self.admin() {
            None => Err("the admin server is disabled or has no fixed port".to_owned()),
            Some(own) if admin == Liveness::Silent => Err(format!("{} does not respond", own.address)),
            Some(own) => ask_admin(&own, Some(sid)),
        };
        own.or_else(|why| match self.ask_others() {
            Some(response) => Ok(response),
            None if admin == Liveness::Silent && client != Liveness::Alive => Ok(self.yes(health::unresponsive())),
            None => Err(format!(
                "cannot tell whether s{sid} may stop: {why}. No other member's admin server could tell either; check \
                 admin.serverAddress, admin.serverPort and quorate.console.servers"
            )),
        })
    }

    fn yes(&self, answer: health::StopAdvice) -> MayStopResponse {
        let (server, short, why) = (Some(self.config.peer.sid.0), Some(answer.short), Some(answer.why));
        MayStopResponse { server, answer: answer.may.name().to_owned(), short, why, error: None }
    }

    fn check_admin_port(&self) -> Liveness {
        let Some(admin) = self.admin() else { return Liveness::Unknown };
        match admin.with_timeout(HUNG_TIMEOUT).send(Method::GET, "health").map(|response| response.status()) {
            Ok(200) => Liveness::Alive,
            // The HTTP thread answers, but the server's thread does not.
            Ok(503) => Liveness::Silent,
            Err(e) if e.cause == Cause::Silent => Liveness::Silent,
            _ => Liveness::Unknown,
        }
    }

    fn check_client_port(&self) -> Liveness {
        let Some(address) = self.config.client.as_ref().and_then(local_address) else { return Liveness::Unknown };
        let probe = Probe { response_max: RESPONSE_MAX, ..Probe::new(None, HUNG_TIMEOUT) };
        match probe.exchange(&address, b"srvr").map_err(|e| e.kind()) {
            // Only the server's thread answers, or closes a connection that is over the limit.
            Ok(_) | Err(ErrorKind::ConnectionReset) => Liveness::Alive,
            Err(ErrorKind::ConnectionRefused | ErrorKind::TimedOut | ErrorKind::WouldBlock) => Liveness::Silent,
            Err(_) => Liveness::Unknown,
        }
    }

    /// Queries the other members and returns the most conclusive answer. A member that cannot reach this one may itself
    /// be partitioned, so its answer is ignored.
    fn ask_others(&self) -> Option<MayStopResponse> {
        let sid = Some(self.config.peer.sid.0);
        let admins: Vec<_> = self.others().flat_map(|other| admin_addresses(&self.config, other)).collect();
        let answers = in_parallel(&admins, |address| ask_admin(&self.admin_at(address.clone()), sid));
        // Prefer a yes: it is based on members that were seen in sync, whereas a no may only mean that they were
        // unreachable.
        answers
            .into_iter()
            .flatten()
            .filter(|response| !response.is(StopDecision::Down))
            .max_by_key(|response| (response.error.is_none(), !response.is(StopDecision::Unknown)))
    }
}
