//! Queues GSSAPI steps for the Kerberos workers, together with the host names that they need to authenticate other
//! servers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Instant;

use quorate_config::ServerConfig;
use quorate_core::config::Ensemble;
use quorate_core::event::Event;
use quorate_core::ids::LinkId;
use quorate_core::sasl::{Side, Step};

/// The maximum number of outgoing connections whose host is remembered. Forgetting the oldest is safe, because a
/// connection authenticates only when it opens.
const OUTGOING_MAX: usize = 1024;

/// A shared set of host names.
pub type HostNames = Arc<BTreeSet<String>>;

/// One step of a Kerberos authentication, for a worker thread to process.
#[derive(Clone, Debug)]
pub struct GssapiRequest {
    /// The SASL step, with the token that the peer sent.
    pub step: Step,
    /// The host that this server connected to. It is empty for incoming connections.
    pub host: String,
    /// The hosts of the ensemble's members.
    pub members: HostNames,
    /// When the request was queued.
    pub asked: Instant,
}

/// The event loop's end of the queue to the Kerberos workers.
#[derive(Debug)]
pub struct GssapiQueue {
    requests: Sender<GssapiRequest>,
    members: HostNames,
    outgoing_hosts: BTreeMap<LinkId, String>,
}

fn host(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']'])
}

fn hosts(ensemble: &Ensemble) -> HostNames {
    Arc::new(
        ensemble
            .members
            .iter()
            .flat_map(|member| member.quorum_addresses())
            .map(|address| host(address).to_owned())
            .collect(),
    )
}

impl GssapiQueue {
    /// Creates a queue that sends its requests to the given channel, whose receiver belongs to the workers.
    #[must_use]
    pub fn new(config: &ServerConfig, requests: Sender<GssapiRequest>) -> Self {
        let members = config.peer.ensemble.as_ref().map_or_else(HostNames::default, |ensemble| hosts(ensemble));
        Self { requests, members, outgoing_hosts: BTreeMap::new() }
    }

    /// Updates the members' host names when a new configuration becomes active.
    pub fn event(&mut self, event: &Event) {
        if let Event::MembersInForce { text, .. } = event
            && let Some(ensemble) = Ensemble::read(&String::from_utf8_lossy(text))
        {
            self.members = hosts(&ensemble);
        }
    }

    /// Remembers the host of an outgoing connection to another server.
    pub fn connecting(&mut self, link: LinkId, address: &str) {
        self.outgoing_hosts.insert(link, host(address).to_owned());
        if self.outgoing_hosts.len() > OUTGOING_MAX {
            self.outgoing_hosts.pop_first();
        }
    }

    /// Queues a step for the workers. Returns `false` if no worker is running.
    pub fn ask(&self, step: &Step) -> bool {
        let remote_host = self.outgoing_hosts.get(&step.link).filter(|_| step.side == Side::Initiator);
        let request = GssapiRequest {
            step: step.clone(),
            host: remote_host.cloned().unwrap_or_default(),
            members: Arc::clone(&self.members),
            asked: Instant::now(),
        };
        self.requests.send(request).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_is_extracted_from_address() {
        assert_eq!(["zk1.example:2888", "[::1]:2888", "10.0.0.1:1"].map(host), ["zk1.example", "::1", "10.0.0.1"]);
    }
}
