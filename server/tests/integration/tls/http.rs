//! The admin server, the console and the metrics with TLS.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::SocketAddr;

use crate::http::protocol::read_until;
use crate::support::{eventually, free_address, quorate, send};
use crate::tls::client::{ClientOptions, connect};
use crate::tls::recorded::certificate_path;
use crate::tls::server::{Server, stores};

const ALICE_ADMINISTERS: &str = "quorate.administrator=x509:CN=alice,OU=People,O=Quorate Test,C=XX\n";

fn request(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: ip\r\nConnection: close\r\n\r\n")
}

/// Sends a GET over TLS. Returns the response or the error.
fn fetch(address: SocketAddr, path: &str, certificate: Option<&str>) -> Result<String, String> {
    let mut stream = connect(address, ClientOptions::new(&rustls::version::TLS13, certificate));
    let mut answer = Vec::new();
    let done = stream.write_all(request(path).as_bytes()).and_then(|()| stream.read_to_end(&mut answer));
    match done {
        Err(e) if e.kind() != ErrorKind::UnexpectedEof => Err(e.to_string()),
        _ => Ok(String::from_utf8_lossy(&answer).into_owned()),
    }
}

fn fetch_plain(address: SocketAddr, path: &str) -> String {
    let mut answer = String::new();
    let _ = send(address, request(path)).read_to_string(&mut answer);
    answer
}

/// Starts a server with these configuration lines. Returns the server and its admin address.
fn start(lines: &str) -> (Server, SocketAddr) {
    start_with(&format!("clientPort=PORT\n{lines}"))
}

/// Like `start`, but with only the client ports that `lines` configures.
fn start_with(lines: &str) -> (Server, SocketAddr) {
    let admin = free_address();
    let stores = ["keyStore", "trustStore"].map(|store| {
        let file = certificate_path(if store == "keyStore" { "server.pem" } else { "ca.pem" });
        format!("ssl.quorum.{store}.location={file}\nmetricsProvider.ssl.{store}.location={file}\n")
    });
    let port = admin.port();
    let lines = format!(
        "admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={port}\n{}{lines}",
        stores.concat()
    );
    (Server::start(&lines).unwrap(), admin)
}

#[test]
fn every_admin_route_works_over_tls() {
    let (_server, admin) = start("admin.forceHttps=true\n");
    let ready = eventually("the server to be ready", || {
        fetch(admin, "/commands/ready", None).ok().filter(|response| response.contains(" 200 "))
    });
    assert!(ready.contains("\"command\""), "{ready}");
    assert!(fetch(admin, "/commands/monitor", None).unwrap().contains("znode_count"));
    // The console's page and its event stream.
    assert!(fetch(admin, "/console/", None).unwrap().contains("<html"));
    let mut live = connect(admin, ClientOptions::new(&rustls::version::TLS13, None));
    live.write_all(request("/console/api/live?path=/").as_bytes()).unwrap();
    read_until(&mut live, "event: ensemble");
    // A plain-text request gets an error that explains the problem.
    let plain = fetch_plain(admin, "/commands/ready");
    assert!(plain.starts_with("HTTP/1.1 400 ") && plain.contains("this port requires TLS"), "{plain}");
    let may_stop = |options: &[&str]| {
        let address = format!("localhost:{}", admin.port());
        quorate().arg("may-stop").args(options).args(["--admin", &address]).output().unwrap()
    };
    let output = may_stop(&["--ca", &certificate_path("ca.pem")]);
    assert!(output.status.success(), "{output:?}");
    let output = may_stop(&[]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("--tls --ca FILE"), "{output:?}");
}

#[test]
fn unified_admin_port_can_require_client_certificates() {
    let (_server, admin) =
        start(&format!("{ALICE_ADMINISTERS}admin.portUnification=true\nadmin.needClientAuth=true\n"));
    eventually("the server to be ready", || fetch_plain(admin, "/commands/ready").contains(" 200 ").then_some(()));
    let refused = fetch(admin, "/commands/ready", None).unwrap_err();
    assert!(refused.contains("CertificateRequired"), "{refused}");
    assert!(fetch(admin, "/commands/ready", Some("client-alice.pem")).unwrap().contains(" 200 "));
    assert!(fetch(admin, "/commands/watches", Some("client-alice.pem")).unwrap().ends_with("null\n}"));
    for path in ["/commands/snapshot", "/commands/monitor", "/commands/dump", "/console/", "/console/api/node?path=/"] {
        let plain = fetch_plain(admin, path);
        assert!(plain.starts_with("HTTP/1.1 403 ") && plain.contains("admin.needClientAuth"), "{path}: {plain}");
        let certified = fetch(admin, path, Some("client-alice.pem")).unwrap();
        assert!(certified.starts_with("HTTP/1.1 200 "), "{path}: {certified}");
    }
    let other = fetch(admin, "/commands/snapshot", Some("client-super.pem")).unwrap();
    assert!(other.starts_with("HTTP/1.1 403 ") && other.contains("the caller is x509:CN="), "{other}");
}

#[test]
fn znode_access_needs_the_same_tls_as_the_client_port() {
    let clients =
        format!("secureClientPort=PORT\nsecureClientPortAddress=127.0.0.1\n{}admin.portUnification=true\n", stores());
    let (_server, admin) = start_with(&clients);
    eventually("the server to be ready", || fetch_plain(admin, "/commands/ready").contains(" 200 ").then_some(()));
    assert!(fetch_plain(admin, "/commands/monitor").contains("znode_count"));
    for path in ["/commands/snapshot", "/commands/wchp", "/console/api/node?path=/", "/console/api/live?path=/"] {
        let (plain, anonymous) = (fetch_plain(admin, path), fetch(admin, path, None).unwrap());
        assert!(plain.starts_with("HTTP/1.1 403 ") && plain.contains("requires TLS for clients"), "{path}: {plain}");
        assert!(
            anonymous.starts_with("HTTP/1.1 403 ") && anonymous.contains("requires a client certificate"),
            "{path}: {anonymous}"
        );
    }

    // A certificate is an identity, also for the console's sessions.
    let (_server, admin) = start_with(&format!(
        "{clients}{ALICE_ADMINISTERS}admin.needClientAuth=true\nenforce.auth.enabled=true\nenforce.auth.schemes=x509\n"
    ));
    eventually("the server to be ready", || fetch_plain(admin, "/commands/ready").contains(" 200 ").then_some(()));
    let mut stream = connect(admin, ClientOptions::new(&rustls::version::TLS13, Some("client-alice.pem")));
    stream.write_all(request("/console/api/node?path=/new").replace("GET", "POST").as_bytes()).unwrap();
    let mut created = String::new();
    stream.read_to_string(&mut created).unwrap();
    assert!(created.starts_with("HTTP/1.1 201 "), "{created}");
    assert!(fetch(admin, "/commands/snapshot", Some("client-alice.pem")).unwrap().contains("ZKSN"));
}

#[test]
fn a_certificate_that_the_client_port_rejects_gives_no_identity() {
    // Both certificates have this subject. Only the admin port trusts the second CA.
    let (_server, admin) = start(&format!(
        "client.portUnification=true\n{}admin.forceHttps=true\nadmin.needClientAuth=true\n\
         ssl.quorum.trustStore.location={}\nX509AuthenticationProvider.superUser=CN=alice,OU=People,O=Quorate Test,C=XX\n\
         enforce.auth.enabled=true\nenforce.auth.schemes=x509\n",
        stores(),
        certificate_path("both-cas.pem")
    ));
    let get = |path: &str, who: &str| fetch(admin, path, Some(who)).unwrap_or_default();
    eventually("the server to be ready", || get("/commands/ready", "client-alice.pem").contains(" 200 ").then_some(()));
    for path in ["/commands/changes", "/commands/snapshot", "/commands/top", "/console/api/node?path=/"] {
        let (trusted, foreign) = (get(path, "client-alice.pem"), get(path, "client-other-ca.pem"));
        assert!(trusted.starts_with("HTTP/1.1 200 "), "{path}: {trusted}");
        assert!(foreign.starts_with("HTTP/1.1 403 ") && foreign.contains("unknown issuer"), "{path}: {foreign}");
    }
    // The other servers' consoles read the status with certificates of their own CA.
    assert!(get("/commands/condition", "client-other-ca.pem").starts_with("HTTP/1.1 200 "));
}

#[test]
fn the_admin_port_accepts_the_clients_of_another_ca_than_the_servers() {
    let of_servers = certificate_path("other-ca.pem");
    let lines = format!(
        "client.portUnification=true\n{}admin.portUnification=true\nadmin.needClientAuth=true\n{ALICE_ADMINISTERS}\
         ssl.quorum.trustStore.location={of_servers}\n",
        stores()
    );
    let only_servers = format!("{lines}ssl.quorum.server.trustStore.location={of_servers}\n");
    for (lines, accepts_clients) in [(&lines, true), (&only_servers, false)] {
        let (_server, admin) = start(lines);
        eventually("the server to be ready", || fetch_plain(admin, "/commands/ready").contains(" 200 ").then_some(()));
        let serves =
            |path: &str, who: &str| fetch(admin, path, Some(who)).is_ok_and(|it| it.starts_with("HTTP/1.1 200"));
        assert_eq!(serves("/commands/changes", "client-alice.pem"), accepts_clients);
        assert!(serves("/commands/condition", "client-other-ca.pem"));
        assert!(!serves("/commands/condition", "client-expired.pem"));
    }
}

#[test]
fn metrics_with_tls() {
    let metrics = free_address();
    let port = metrics.port();
    let (_server, _) = start(&format!("metricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpsPort={port}\n"));
    let response = eventually("the metrics port", || fetch(metrics, "/metrics", Some("client-alice.pem")).ok());
    assert!(
        response.contains("\nznode_count ") && response.contains("quorate_certificate_valid_seconds{"),
        "{response}"
    );
    assert!(fetch(metrics, "/metrics", None).is_err());
}

#[test]
fn one_port_serves_metrics_with_and_without_tls() {
    let metrics = free_address();
    let ports = ["httpPort", "httpsPort"].map(|key| format!("metricsProvider.{key}={}\n", metrics.port())).concat();
    let (_server, _) = start(&format!("metricsProvider.httpHost=127.0.0.1\n{ports}"));
    let secure = eventually("the metrics port", || fetch(metrics, "/metrics", Some("client-alice.pem")).ok());
    assert!(secure.contains("\nznode_count ") && fetch_plain(metrics, "/metrics").contains("\nznode_count "));
}
