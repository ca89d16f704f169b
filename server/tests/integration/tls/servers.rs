//! Ensembles that use TLS between their members.

use std::io::Read;
use std::net::SocketAddr;

use crate::support::{eventually, free_address, send};
use crate::tls::server::{Server, certificates};

/// The addresses of an ensemble's members and their shared configuration lines.
pub(crate) struct Plan {
    clients: Vec<SocketAddr>,
    pub(crate) elections: Vec<SocketAddr>,
    pub(crate) quorums: Vec<SocketAddr>,
    members: String,
}

impl Plan {
    fn new() -> Self {
        Self::of(3)
    }

    pub(crate) fn of(count: usize) -> Self {
        let addresses = || (0..count).map(|_| free_address()).collect::<Vec<_>>();
        let (clients, elections, quorums) = (addresses(), addresses(), addresses());
        let mut members = "tickTime=500\ninitLimit=20\nsyncLimit=10\n".to_owned();
        for (id, (quorum, election)) in (1..).zip(quorums.iter().zip(&elections)) {
            members += &format!("server.{id}={quorum}:{}\n", election.port());
        }
        Self { clients, elections, quorums, members }
    }

    pub(crate) fn start(&self, at: usize, settings: &str) -> Server {
        let lines = format!("clientPort=PORT\n{}{settings}", self.members);
        Server::spawn(&lines, self.clients[at], Some(at + 1))
    }
}

fn stores(key: &str, trust: &str) -> String {
    let dir = certificates().display().to_string();
    format!("ssl.quorum.keyStore.location={dir}/{key}\nssl.quorum.trustStore.location={dir}/{trust}\n")
}

pub(crate) fn secured(key: &str) -> String {
    format!("sslQuorum=true\n{}", stores(key, "ca.pem"))
}

/// Waits until all servers are serving.
fn wait_until_serving(servers: &[Server]) {
    for server in servers {
        eventually("the server to serve", || server.mode());
    }
}

#[test]
fn tls_ensemble_rejects_untrusted_peers() {
    let plan = Plan::new();
    let mut servers: Vec<Server> = (0..2).map(|at| plan.start(at, &secured("server.pem"))).collect();
    wait_until_serving(&servers);
    // The server closes a plain-text connection, with at most an alert in response.
    let mut answer = Vec::new();
    let _ = send(plan.elections[0], [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0]).read_to_end(&mut answer);
    assert!(answer.is_empty() || answer[0] == 0x15, "{answer:?}");
    // A server cannot join with a certificate from another CA or with an expired one.
    for key in ["server-other-ca.pem", "server-expired.pem"] {
        let untrusted = plan.start(2, &secured(key));
        eventually("the rejection", || untrusted.log().contains("TLS handshake failed with server").then_some(()));
        assert_eq!(untrusted.mode(), None, "{key}");
    }
    servers.push(plan.start(2, &secured("server-chain.pem")));
    wait_until_serving(&servers);
}

#[test]
fn each_direction_can_have_its_own_stores() {
    let (plan, dir) = (Plan::new(), certificates().display().to_string());
    let outgoing = format!("ssl.quorum.client.keyStore.location={dir}/server-other-ca.pem\n");
    let shared = format!("{}ssl.quorum.server.trustStore.location={dir}/other-ca.pem\n", secured("server.pem"));
    let servers: Vec<Server> = (0..2).map(|at| plan.start(at, &format!("{shared}{outgoing}"))).collect();
    wait_until_serving(&servers);
    // This one connects with the certificate that is trusted only for accepting.
    let outsider = plan.start(2, &shared);
    eventually("the rejection", || servers[0].log().contains("TLS handshake").then_some(()));
    assert_eq!(outsider.mode(), None);
}

#[test]
fn certificate_of_another_host_does_not_join() {
    let (plan, foreign, key) = (Plan::new(), secured("server-other-name.pem"), "ssl.quorum.hostnameVerification");
    let servers: Vec<Server> = (0..2).map(|at| plan.start(at, &secured("server.pem"))).collect();
    wait_until_serving(&servers);
    let intruder = plan.start(2, &format!("{foreign}{key}=false\n"));
    let has_rejected = |server: &Server| server.log().contains("not for 127.0.0.1 or any member");
    eventually("the rejections", || servers.iter().all(has_rejected).then_some(()));
    assert_eq!(intruder.mode(), None);
}

#[test]
fn rolling_upgrade_from_plain_text_to_tls() {
    let plan = Plan::new();
    let stores = stores("server.pem", "ca.pem");
    let mut servers: Vec<Server> = (0..3).map(|at| plan.start(at, "")).collect();
    wait_until_serving(&servers);
    for step in ["portUnification=true\n", "portUnification=true\nsslQuorum=true\n", "sslQuorum=true\n"] {
        for at in 0..3 {
            servers[at].kill();
            servers[at] = plan.start(at, &format!("{step}{stores}"));
            wait_until_serving(&servers);
        }
    }
}
