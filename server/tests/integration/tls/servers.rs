//! Ensembles that use TLS between their members.

use std::fs;
use std::io::Read;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;

use crate::support::{TempDir, eventually, free_address, output_text, run_quorate, send};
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

#[test]
fn a_renewal_for_another_host_is_not_taken() {
    let (plan, dir) = (Plan::of(2), TempDir::new("renewal"));
    let install = |file: &str| fs::copy(certificates().join(file), dir.join("own.pem")).unwrap();
    install("server.pem");
    let own = format!("ssl.quorum.keyStore.location={}\nsslQuorumReloadCertFiles=true\n", dir.file("own.pem"));
    let first = plan.start(0, &format!("{}{own}", secured("server.pem")));
    eventually("the start", || first.log().contains("New election").then_some(()));
    install("server-other-name.pem");
    eventually("the refusal", || first.log().contains("this server's line has the host 127.0.0.1").then_some(()));
    let servers = [first, plan.start(1, &secured("server.pem"))];
    wait_until_serving(&servers);
    install("server-second.pem");
    eventually("the reload", || servers[0].log().contains("reloaded the changed stores").then_some(()));
}

/// Returns what `quorate check` says about server 1 with these lines.
fn check(dir: &TempDir, lines: &str) -> String {
    fs::write(dir.join("myid"), "1").unwrap();
    fs::write(dir.join("zoo.cfg"), format!("dataDir={}\ninitLimit=5\nsyncLimit=5\n{lines}", dir.display())).unwrap();
    let output = run_quorate(&["check", &dir.file("zoo.cfg")]);
    assert!(output.status.success(), "{output:?}");
    output_text(&output)
}

#[test]
fn check_foretells_that_a_new_server_with_only_a_name_is_rejected() {
    let dir = TempDir::new("newcomer");
    let warns = |other: &str, more: &str| {
        let members = format!("server.1=localhost:1:2\nserver.2={other}:3:4\nreconfigEnabled=true\n");
        check(&dir, &format!("{members}{}{more}", secured("server-dns-only.pem")))
            .contains("address in its certificate")
    };
    assert!(warns("10.0.0.2", ""));
    assert!(!warns("localhost", "") && !warns("10.0.0.2", "ssl.quorum.clientHostnameVerification=false\n"));
    fs::create_dir(dir.join("version-2")).unwrap();
    fs::write(dir.join("version-2/log.1"), "").unwrap();
    assert!(!warns("10.0.0.2", ""), "a member is known to the others");
}

#[test]
fn check_warns_of_a_key_that_others_can_read() {
    let dir = TempDir::new("open-key");
    fs::copy(certificates().join("server.pem"), dir.join("key.pem")).unwrap();
    let lines = format!("secureClientPort=1\nssl.clientAuth=none\nssl.keyStore.location={}\n", dir.file("key.pem"));
    // The temporary directory of the machine may itself be closed.
    let is_reachable = dir.ancestors().skip(1).all(|up| up.metadata().unwrap().permissions().mode() & 1 == 1);
    for (of_dir, of_file, expected) in [(0o755, 0o644, is_reachable), (0o755, 0o640, false), (0o750, 0o644, false)] {
        fs::set_permissions(&*dir, fs::Permissions::from_mode(of_dir)).unwrap();
        fs::set_permissions(dir.join("key.pem"), fs::Permissions::from_mode(of_file)).unwrap();
        assert_eq!(check(&dir, &lines).contains("key.pem holds a private key"), expected, "{of_dir:o} {of_file:o}");
    }
}
