//! Replays the recorded tables about client ports.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::thread::sleep;
use std::time::Duration;

use quorate_core::error::ErrorCode;
use quorate_core::wire::client::{Create, Request, Response};
use quorate_core::wire::records::{Acl, Id, op, perm};
use quorate_tls::Certificate;
use rustls::version::{TLS12, TLS13};
use rustls::{NamedGroup, SignatureScheme};
use serde_json::Value;

use crate::support::requests::{connect_request, set};
use crate::support::{TIMEOUT, TempDir, eventually, free_address, quorate};
use crate::tls::client::{
    ClientOptions, Observation, Stream, call, connect, connect_from, open_session, probe, probe_stream, who_am_i,
};
use crate::tls::recorded::{Table, certificate_path};
use crate::tls::server::{Server, certificates};

/// How long to wait before concluding that the server sends nothing.
const QUIET: Duration = Duration::from_millis(300);
/// The pause between two chunks of a message.
const PAUSE: Duration = Duration::from_millis(50);

fn start(table: &Table) -> Server {
    Server::start(&table.lines()).unwrap_or_else(|log| panic!("{}: {log}", table.name))
}

fn text<'a>(row: &'a Value, name: &str) -> &'a str {
    row[name].as_str().unwrap_or_else(|| panic!("{row} has no {name}"))
}

// ----- versions, suites, certificates --------------------------------------------------------------------------------

pub(crate) fn clients(table: &Table) {
    let server = match Server::start(&table.lines()) {
        Ok(server) => server,
        // Quorate refuses to start with settings that no client could connect with.
        Err(log) => {
            let reasons = ["ssl.trustStore.location is not set", "\"maybe\" is not valid: expected need, want or none"];
            assert!(reasons.iter().any(|reason| log.contains(reason)), "{}: {log}", table.name);
            for row in table.rows("rows") {
                assert!(row["identities"].is_null(), "{row}");
                table.compare(&row, "closes connections", "ends");
            }
            return;
        }
    };
    for row in table.rows("rows") {
        compare(table, &row, &observe(&server, text(&row, "client")));
    }
}

/// ZooKeeper ignores these keys, and so gives clients other identities than the operator meant.
pub(crate) fn unknown_keys(table: &Table) {
    let log = Server::start(&table.lines()).err().expect("the server must not start");
    assert!(log.contains("clientCertIdType: unknown key"), "{log}");
}

/// Summarises a connection as its error or its authenticated identities.
fn outcome(then: Option<&str>, identities: &[&str]) -> String {
    let known: Vec<&str> = identities.iter().copied().filter(|id| !id.starts_with("ip:")).collect();
    then.map_or_else(|| if known.is_empty() { "nobody".to_owned() } else { known.join(" ") }, str::to_owned)
}

fn compare(table: &Table, row: &Value, seen: &Observation) {
    // 3.9.5 rejects TLS 1.2 by default (ZOOKEEPER-5053). Like 3.8 and 3.9.6, Quorate accepts it.
    if text(row, "handshake") == "alert protocol version"
        && ["TLSv1.2", "TLS 1.2 with one"].contains(&text(row, "client"))
    {
        assert!(seen.handshake.starts_with("TLSv1.2 ") && seen.identities.len() == 1, "{row}: {seen:?}");
        return;
    }
    table.compare(row, text(row, "handshake"), &seen.handshake);
    if seen.handshake.starts_with("TLS") {
        let recorded: Vec<&str> =
            row["identities"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        let actual: Vec<&str> = seen.identities.iter().map(String::as_str).collect();
        table.compare(row, &outcome(row["then"].as_str(), &recorded), &outcome(seen.later_error.as_deref(), &actual));
    }
}

/// Returns the client options that a row describes, or `None` for a TLS version that rustls does not support.
fn options_for(client: &str) -> Option<ClientOptions<'_>> {
    if client.ends_with(".pem") {
        return Some(ClientOptions::with_certificate(client));
    }
    let (version, certificate) = client.split_once(", ").unwrap_or((client, "a good one"));
    let version = match version {
        "TLSv1.2" => &TLS12,
        "TLSv1.3" => &TLS13,
        _ => return None,
    };
    let certificate = match certificate {
        "no certificate" => None,
        "a good one" => Some("client-alice.pem"),
        "one of another CA" => Some("client-other-ca.pem"),
        "an expired one" => Some("client-expired.pem"),
        "one without a subject" => Some("client-no-subject.pem"),
        // A server that connects to another server.
        file if file.ends_with(".pem") => Some(file),
        other => panic!("{other}"),
    };
    Some(ClientOptions::new(version, certificate))
}

fn observe(server: &Server, client: &str) -> Observation {
    match options_for(client) {
        Some(hello) => probe(server.address, hello),
        None => Observation { handshake: old_client(server.address, client), ..Observation::default() },
    }
}

/// Returns the server's response to a ClientHello that offers at most TLS 1.0 or 1.1.
pub(crate) fn old_client(address: SocketAddr, version: &str) -> String {
    let mut body = vec![3, if version.starts_with("TLSv1.1") { 2 } else { 1 }];
    body.extend([7; 32]);
    // No session, two suites, no compression, no extension.
    body.extend([0, 0, 4, 0xc0, 0x09, 0xc0, 0x13, 1, 0]);
    let len = u8::try_from(body.len()).unwrap();
    refusal(address, &[&[0x16, 3, 1, 0, len + 4, 1, 0, 0, len][..], &body].concat())
}

/// Sends a first message. Returns the name of the alert in response, or the first bytes of any other response.
fn refusal(address: SocketAddr, message: &[u8]) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(message).unwrap();
    let mut answer = [0; 7];
    let _ = stream.read_exact(&mut answer);
    match answer {
        [0x15, _, _, 0, 2, 2, 40] => "alert handshake failure".to_owned(),
        [0x15, _, _, 0, 2, 2, 70] => "alert protocol version".to_owned(),
        _ => format!("{answer:02x?}"),
    }
}

/// Returns whether the server accepts a cipher suite that this client does not implement, by patching the suite's
/// number into a valid ClientHello.
fn accepts_suite(server: &Server, hello: ClientOptions<'_>, suite: u16) -> bool {
    let known =
        if hello.version.version == TLS13.version { "TLS_AES_128_GCM_SHA256" } else { "ECDHE-RSA-AES128-GCM-SHA256" };
    let mut message = Vec::new();
    connect(server.address, ClientOptions { suites: Some(&[known]), ..hello }).conn.write_tls(&mut message).unwrap();
    // The session id and the cipher suites, each with a length prefix, follow the headers, the version and 32 random
    // bytes.
    let at = 44 + usize::from(message[43]) + 2;
    message[at..at + 2].copy_from_slice(&suite.to_be_bytes());
    refusal(server.address, &message) != "alert handshake failure"
}

const fn taken(is_taken: bool) -> &'static str {
    if is_taken { "taken" } else { "refused" }
}

pub(crate) fn groups_and_suites(table: &Table) {
    let server = start(table);
    let alice = ClientOptions::with_certificate("client-alice.pem");
    for row in table.rows("rows") {
        let words: Vec<&str> = text(&row, "client").split(' ').collect();
        match words[..] {
            [.., "-ciphersuites", "TLS_AES_128_CCM_SHA256"] => {
                assert_eq!(row["handshake"], "New, (NONE), Cipher is (NONE)");
                table.compare(&row, "refused", taken(accepts_suite(&server, alice, 0x1304)));
            }
            [.., "-ciphersuites", names] => {
                let names: Vec<&str> = names.split(':').collect();
                let seen = probe(server.address, ClientOptions { suites: Some(&names), ..alice });
                let actual = seen.handshake.replace("TLSv1.3 ", "New, TLSv1.3, Cipher is ");
                table.compare(&row, text(&row, "handshake"), &actual);
            }
            [.., "-groups", name] => {
                let group = match name {
                    "X25519" => NamedGroup::X25519,
                    "P-256" => NamedGroup::secp256r1,
                    "P-384" => NamedGroup::secp384r1,
                    "P-521" => NamedGroup::secp521r1,
                    "X448" => NamedGroup::X448,
                    other => panic!("{other}"),
                };
                let seen = probe(server.address, ClientOptions { group: Some(group), ..alice });
                table.compare(&row, "taken", taken(seen.group == Some(group)));
            }
            [.., "-showcerts"] => compare_server_parameters(table, &row, &probe(server.address, alice)),
            _ => compare(table, &row, &probe(server.address, alice)),
        }
    }
}

/// Checks the server's certificate, key exchange group and certificate request against the recording.
fn compare_server_parameters(table: &Table, row: &Value, seen: &Observation) {
    let recorded = text(row, "handshake").replace(" = ", "=");
    assert!(recorded.starts_with("0 s:O=Quorate Test, CN=server | i:") && recorded.contains("secp384r1"), "{row}");
    assert_eq!(seen.server.as_deref(), Some("CN=server,O=Quorate Test"));
    for authority in &seen.authorities {
        assert!(recorded.contains(&format!("Acceptable client certificate CA names | {authority} | ")), "{authority}");
    }
    assert_eq!(seen.authorities.len(), 1);
    table.compare(row, "keys are exchanged by secp384r1", &format!("keys are exchanged by {:?}", seen.group.unwrap()));
    assert!(recorded.contains(":ed448:"), "{row}");
    assert!(!seen.signatures.contains(&SignatureScheme::ED448), "{:?}", seen.signatures);
    table.compare(row, "signatures by Ed448", "no signatures by Ed448");
}

pub(crate) fn suites_of_tls12(table: &Table) {
    let server = start(table);
    let alice = ClientOptions::new(&TLS12, Some("client-alice.pem"));
    for row in table.rows("rows") {
        let Some(accepted) = row["accepted"].as_array() else {
            let names: Vec<&str> = text(&row, "client").split(' ').skip(1).collect();
            compare(table, &row, &probe(server.address, ClientOptions { suites: Some(&names), ..alice }));
            continue;
        };
        for name in accepted.iter().map(|name| name.as_str().unwrap()) {
            let number = match name.split_once("-AES").unwrap() {
                (_, "256-GCM-SHA384" | "128-GCM-SHA256") => {
                    let seen = probe(server.address, ClientOptions { suites: Some(&[name]), ..alice });
                    assert_eq!(seen.handshake, format!("TLSv1.2 {name}"));
                    continue;
                }
                ("ECDHE-ECDSA", "256-SHA384") => 0xc024,
                ("ECDHE-ECDSA", "128-SHA256") => 0xc023,
                ("ECDHE-ECDSA", "256-SHA") => 0xc00a,
                ("ECDHE-ECDSA", "128-SHA") => 0xc009,
                ("ECDHE-RSA", "256-SHA384") => 0xc028,
                ("ECDHE-RSA", "128-SHA256") => 0xc027,
                ("ECDHE-RSA", "256-SHA") => 0xc014,
                ("ECDHE-RSA", "128-SHA") => 0xc013,
                other => panic!("{other:?}"),
            };
            table.compare(&row, "taken", taken(accepts_suite(&server, alice, number)));
        }
    }
}

// ----- names ---------------------------------------------------------------------------------------------------------

/// Checks how `quorate cli` verifies the server's host name.
pub(crate) fn cli_and_names(table: &Table) {
    for row in table.rows("rows") {
        let lines = table.lines().replace("server.pem", text(&row, "server certificate"));
        let server = Server::start(&lines).unwrap();
        let done = quorate()
            .args([
                "cli",
                "--tls",
                "--ca",
                &certificate_path("ca.pem"),
                "--cert",
                &certificate_path("client-alice.pem"),
            ])
            .args(["--key", &certificate_path("client.key"), "-timeout", "2000"])
            .args(["-server", &format!("{}:{}", text(&row, "connects to"), server.address.port()), "ls", "/"])
            .output()
            .unwrap();
        let actual = if done.status.success() { "served" } else { "refuses" };
        let stderr = String::from_utf8_lossy(&done.stderr);
        assert!(done.status.success() || stderr.contains("is not valid for"), "{row}: {stderr}");
        let recorded = text(&row, "observed").split(' ').next().unwrap_or_default();
        table.compare(&row, recorded, actual);
    }
}

/// Checks how the server verifies a client's address against its certificate.
pub(crate) fn client_certificates(table: &Table) {
    let server = start(table);
    for row in table.rows("rows") {
        let (certificate, from) = text(&row, "client").split_once(" from ").unwrap();
        let from: IpAddr = from.parse().unwrap();
        let seen = probe_stream(connect_from(from, server.address, ClientOptions::with_certificate(certificate)));
        table.compare(&row, text(&row, "observed"), seen.later_error.as_deref().unwrap_or("served"));
    }
}

// ----- ports ---------------------------------------------------------------------------------------------------------

/// Sends the chunks with pauses between them, and classifies the response by its first bytes.
fn send_chunks(address: SocketAddr, chunks: &[&[u8]], timeout: Duration) -> &'static str {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_nodelay(true).unwrap();
    stream.set_read_timeout(Some(timeout)).unwrap();
    for (n, chunk) in chunks.iter().enumerate() {
        if n > 0 {
            sleep(PAUSE);
        }
        // The server may already have closed the connection.
        let _ = stream.write_all(chunk);
    }
    let mut answer = [0; 4];
    match stream.read(&mut answer) {
        Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => "stays open, no answer",
        Ok(0) | Err(_) => "closed",
        Ok(_) => kind(&answer),
    }
}

fn kind(answer: &[u8]) -> &'static str {
    match answer {
        [0x16, ..] => "a hello",
        [0x15, ..] => "an alert",
        [b'Z', ..] => "the answer to srvr",
        [0, 0, 0, 0x25] => "a session",
        other => panic!("{other:02x?}"),
    }
}

/// Classifies a recorded response in the same way as a live one.
fn recorded_kind(observed: &str) -> &str {
    let Some((_, digits)) = observed.split_once(" bytes: ") else { return observed };
    let bytes: Vec<u8> = (0..8).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect();
    kind(&bytes)
}

fn compare_response(table: &Table, row: &Value, address: SocketAddr, chunks: &[&[u8]]) {
    let recorded = recorded_kind(text(row, "observed"));
    let timeout = if recorded.starts_with("stays open") { QUIET } else { TIMEOUT };
    match (recorded, send_chunks(address, chunks, timeout)) {
        // It does not matter whether the server sends an alert before it closes.
        ("closed", "an alert") | ("an alert", "closed") => {}
        (recorded, actual) => table.compare(row, recorded, actual),
    }
}

fn client_hello(address: SocketAddr) -> Vec<u8> {
    let mut message = Vec::new();
    connect(address, ClientOptions::with_certificate("client-alice.pem")).conn.write_tls(&mut message).unwrap();
    message
}

pub(crate) fn one_port(table: &Table) {
    let server = Server::start(&format!("clientPort=PORT\n{}", table.lines())).unwrap();
    let (hello, request) = (client_hello(server.address), connect_request(10_000, false));
    for row in table.rows("rows") {
        let chunks: &[&[u8]] = match text(&row, "client") {
            "TLS with a certificate" => {
                compare(table, &row, &observe(&server, "TLSv1.3"));
                continue;
            }
            "TLS without one" => {
                compare(table, &row, &observe(&server, "TLSv1.3, no certificate"));
                continue;
            }
            "TLS 1.2 with one" => {
                compare(table, &row, &observe(&server, "TLSv1.2"));
                continue;
            }
            "plain, whoAmI" => {
                let mut stream = TcpStream::connect(server.address).unwrap();
                assert!(who_am_i(&mut stream).unwrap().is_empty());
                continue;
            }
            "plain connect request" => &[&request],
            "plain connect request, one byte, a pause of 1 s, the rest" => &[&request[..1], &request[1..]],
            "plain srvr" => &[b"srvr"],
            "plain: s, pause, rvr" => &[b"s", b"rvr"],
            "a ClientHello in one piece" => &[&hello],
            "a ClientHello, 1 byte, pause, the rest" => &[&hello[..1], &hello[1..]],
            "a ClientHello, 5 bytes, pause, the rest" => &[&hello[..5], &hello[5..]],
            "0x16 and then no TLS (16 00 00 00 2d ...)" => &[&[0x16, 0, 0, 0, 0x2d, 0, 0, 0, 0, 0, 0, 0, 0]],
            "0x16 03 01 and nonsense" => &[&[0x16, 3, 1, 0, 5, 9, 9, 9, 9, 9]],
            "silence" => &[],
            other => panic!("{other}"),
        };
        compare_response(table, &row, server.address, chunks);
    }
}

pub(crate) fn two_ports(table: &Table) {
    let plain = free_address();
    let server = Server::start(&format!("clientPort={}\n{}", plain.port(), table.lines())).unwrap();
    let secure = server.address;
    let (hello, request) = (client_hello(secure), connect_request(10_000, false));
    for row in table.rows("rows") {
        match text(&row, "client") {
            "plain srvr on the secure port" => compare_response(table, &row, secure, &[b"srvr"]),
            "plain connect request on the secure port" => compare_response(table, &row, secure, &[&request]),
            "a ClientHello on the plain port" => compare_response(table, &row, plain, &[&hello]),
            "silence on the secure port" => compare_response(table, &row, secure, &[]),
            "srvr inside TLS" => {
                let mut stream = connect(secure, ClientOptions::with_certificate("client-alice.pem"));
                stream.write_all(b"srvr").unwrap();
                let mut answer = [0; 18];
                stream.read_exact(&mut answer).unwrap();
                assert_eq!(&answer, b"Zookeeper version:");
            }
            other => panic!("{other}"),
        }
    }
}

pub(crate) fn without_netty(table: &Table) {
    let _server = start(table);
    for row in table.rows("rows") {
        table.compare(&row, text(&row, "server"), "starts");
    }
}

// ----- stores --------------------------------------------------------------------------------------------------------

/// The recorded `server.pfx` and `server.crt` are copies of other test files. Quorate detects a store's type from its
/// content, so the originals are used.
pub(crate) fn key_stores(table: &Table) {
    for row in table.rows("rows") {
        let store = text(&row, "store");
        let recorded = if text(&row, "handshake").starts_with("TLS") { "serves" } else { "closes connections" };
        if store == "none" {
            let (plain, secure) = (free_address(), free_address());
            let lines = format!("clientPort={}\nsecureClientPort={}\n", plain.port(), secure.port());
            let server = Server::start(&lines).unwrap();
            assert!(server.log().contains("ssl.keyStore.location is not set"), "{}", server.log());
            assert!(TcpStream::connect(secure).is_err());
            table.compare(&row, recorded, "does not listen");
            continue;
        }
        let lines = lines_of_store(store);
        // The stores that must prevent startup, each with its expected error.
        let refusal = match store {
            "server.p12 keyStore.password=wrong" | "server.p12" => "server.p12: the password is wrong",
            "server-pbes2.pem" => "server-pbes2.pem: the key is encrypted, and no password is configured",
            "trust.jks without a password" => "trust.jks: the password is wrong",
            "no such file" => "none.pem: cannot be read",
            _ => "",
        };
        match Server::start(&lines) {
            Ok(server) => {
                assert!(refusal.is_empty(), "{store}");
                let seen = probe(server.address, ClientOptions::with_certificate("client-alice.pem"));
                assert_eq!(seen.identities, ["x509:CN=alice,OU=People,O=Quorate Test,C=XX"], "{store}: {seen:?}");
                table.compare(&row, recorded, "serves");
            }
            Err(log) => {
                assert!(!refusal.is_empty() && log.contains(refusal), "{store}\n{log}");
                table.compare(&row, recorded, "ends");
            }
        }
    }
}

fn lines_of_store(store: &str) -> String {
    let mut words = store.split(' ');
    let file = words.next().unwrap();
    let mut settings = vec![("ssl.trustStore.location".to_owned(), certificate_path("ca.pem"))];
    let mut set = |key: &str, value: String| {
        settings.retain(|(known, _)| known != key);
        settings.push((key.to_owned(), value));
    };
    set("ssl.keyStore.location", certificate_path("server.pem"));
    match file {
        "trust.jks" | "trust.p12" | "both-cas.pem" => {
            set("ssl.trustStore.location", certificate_path(file));
            if !store.contains("without") {
                set("ssl.trustStore.password", "testpass".to_owned());
            }
        }
        "server.pfx" => {
            set("ssl.keyStore.location", certificate_path("server.p12"));
            set("ssl.keyStore.password", "testpass".to_owned());
        }
        "server.crt" => {}
        "no" => set("ssl.keyStore.location", certificate_path("none.pem")),
        file => set("ssl.keyStore.location", certificate_path(file)),
    }
    for (key, value) in words.filter_map(|word| word.split_once('=')) {
        let value = if key.ends_with("Path") { certificate_path(value) } else { value.to_owned() };
        set(&format!("ssl.{key}"), value);
    }
    settings.iter().map(|(key, value)| format!("{key}={value}\n")).collect::<String>() + "secureClientPort=PORT\n"
}

/// Returns the subject of the server's certificate, or `None` if no session can be opened.
pub(crate) fn server_subject(address: SocketAddr, certificate: &str) -> Option<String> {
    let mut stream = connect(address, ClientOptions::with_certificate(certificate));
    open_session(&mut stream).ok()?;
    let certificate = stream.conn.peer_certificates()?.first()?.clone();
    Some(Certificate::read(&certificate).unwrap().subject)
}

/// Returns the subject of the certificate that a row calls old or new.
pub(crate) fn expected_subject(recorded: &str) -> &'static str {
    if recorded.starts_with("new") { "CN=server after the reload,O=Quorate Test" } else { "CN=server,O=Quorate Test" }
}

pub(crate) fn reloads(table: &Table) {
    let dir = TempDir::new("stores");
    let (key, trust) = (dir.join("server.pem"), dir.join("ca.pem"));
    let put = |from: &str, to: &std::path::Path| _ = fs::copy(certificates().join(from), to).unwrap();
    put("server.pem", &key);
    put("ca.pem", &trust);
    let server = Server::start(&table.lines().replace("/srv/zk", &dir.display().to_string())).unwrap();
    let mut steady = connect(server.address, ClientOptions::with_certificate("client-alice.pem"));
    open_session(&mut steady).unwrap();
    let mut trusted = "client-alice.pem";
    for row in table.rows("rows") {
        match text(&row, "step") {
            "before" | "trust store is ca.pem" => {}
            "key store overwritten in place" => put("server-second.pem", &key),
            "key store replaced by rename" => {
                put("server.pem", &dir.join("new"));
                fs::rename(dir.join("new"), &key).unwrap();
            }
            "trust store overwritten with other-ca.pem" => {
                put("other-ca.pem", &trust);
                trusted = "client-other-ca.pem";
            }
            "key store overwritten with nonsense" => {
                fs::write(&key, "nonsense").unwrap();
                eventually("the failed reload", || {
                    server.log().contains("the previous stores stay in use").then_some(())
                });
                assert!(server_subject(server.address, trusted).is_some());
                table.compare(&row, "closes connections", "the last good one");
                continue;
            }
            "and repaired" => put("server.pem", &key),
            other => panic!("{other}"),
        }
        for (what, recorded) in row.as_object().unwrap().iter().filter(|(what, _)| *what != "step") {
            let recorded = recorded.as_str().unwrap();
            if what == "server certificate" {
                eventually("the expected server certificate", || {
                    (server_subject(server.address, trusted)? == expected_subject(recorded)).then_some(())
                });
                continue;
            }
            let is_served = what == trusted;
            eventually("the trust store reload", || {
                (probe(server.address, ClientOptions::with_certificate(what)).later_error.is_none() == is_served)
                    .then_some(())
            });
            let recorded = match recorded {
                _ if recorded.starts_with("served") => "served",
                _ if recorded.starts_with("still closed") => "refused until the restart",
                _ => "refused",
            };
            table.compare(&row, recorded, if is_served { "served" } else { "refused" });
        }
    }
    // The reloads did not affect the existing connection.
    assert_eq!(call(&mut steady, 9, &Request::Ping).unwrap().0, ErrorCode::Ok);
}

// ----- identities ----------------------------------------------------------------------------------------------------

fn session(server: &Server, certificate: &str) -> Stream {
    let mut stream = connect(server.address, ClientOptions::with_certificate(certificate));
    open_session(&mut stream).unwrap();
    stream
}

/// Creates a znode that only this identity may access. Returns the error code.
fn create(stream: &mut Stream, path: &str, scheme: &str, id: &str) -> i32 {
    let create = Create {
        op: op::CREATE,
        path: Some(path.into()),
        data: Some(b""),
        acl: Some(vec![Acl { perms: perm::ALL, id: Id::new(scheme, id) }]),
        flags: 0,
        ttl: -1,
    };
    call(stream, 1, &Request::Create(create)).unwrap().0.code()
}

fn read(stream: &mut Stream, path: &str) -> i32 {
    call(stream, 2, &Request::GetData { path: Some(path.into()), watch: false }).unwrap().0.code()
}

/// Returns the id in the only entry of a znode's ACL.
fn owner(stream: &mut Stream, path: &str) -> String {
    let (_, body) = call(stream, 3, &Request::GetAcl { path: Some(path.into()) }).unwrap();
    let Ok(Response::Acl { acl, .. }) = Response::decode(op::GET_ACL, &body) else { panic!("{body:?}") };
    acl[0].id.id().to_owned()
}

fn hexadecimal(text: &str) -> String {
    text.bytes().map(|byte| format!("{byte:02x}")).collect()
}

pub(crate) fn subjects(table: &Table) {
    let server = start(table);
    for (n, row) in table.rows("rows").iter().enumerate() {
        let client = text(row, "client");
        let seen = probe(server.address, ClientOptions::with_certificate(client));
        if let Some(refusal) = row["refused"].as_str() {
            table.compare(row, refusal, seen.later_error.as_deref().unwrap_or_default());
            continue;
        }
        let name = seen.identities[0].strip_prefix("x509:").unwrap();
        table.compare(row, text(row, "whoAmI"), name);
        // ZooKeeper encodes characters above U+FFFF as surrogate pairs, whereas Quorate uses standard UTF-8.
        if let Some(surrogates) =
            row["bytes"].as_str().and_then(|bytes| bytes.find("eda0").map(|at| &bytes[at..at + 12]))
        {
            let actual = hexadecimal(name);
            table.compare(row, surrogates, &actual[actual.find("f09f").unwrap()..][..8]);
        }
        let mut stream = session(&server, client);
        let (own, named) = (format!("/own-{n}"), format!("/named-{n}"));
        assert_eq!([create(&mut stream, &own, "auth", ""), create(&mut stream, &named, "x509", name)], [0, 0], "{row}");
        assert_eq!([owner(&mut stream, &own), owner(&mut stream, &named)], [name, name]);
        assert_eq!([read(&mut stream, &own), read(&mut stream, &named)], [0, 0], "{row}");
    }
}

pub(crate) fn ids_in_acls(table: &Table) {
    let server = start(table);
    let mut alice = session(&server, "client-alice.pem");
    for (n, row) in table.rows("rows").iter().enumerate() {
        let path = format!("/{n}");
        let created = create(&mut alice, &path, "x509", text(row, "ACL id"));
        assert_eq!(row["create"], created, "{row}");
        if created == 0 {
            assert_eq!(row["alice may read"], read(&mut alice, &path) == 0, "{row}");
        }
    }
}

pub(crate) fn super_users(table: &Table) {
    let server = start(table);
    for row in table.rows("rows") {
        let client = text(&row, "client");
        let mut stream = session(&server, client);
        for (what, recorded) in row.as_object().unwrap() {
            let actual = match &**what {
                "client" | "handshake" => continue,
                "identities" => {
                    let seen = probe(server.address, ClientOptions::with_certificate(client));
                    compare(table, &serde_json::json!({"handshake": seen.handshake, "identities": recorded}), &seen);
                    continue;
                }
                "getACL" => {
                    assert!(recorded.as_str().unwrap().contains(&owner(&mut stream, "/own")));
                    continue;
                }
                "node of digest x:y, create" => create(&mut stream, "/other", "digest", "x:y"),
                "setData" => call(&mut stream, 4, &set("/other", b"")).unwrap().0.code(),
                "create with auth" => create(&mut stream, "/own", "auth", ""),
                "create with x509:..." => {
                    create(&mut stream, "/named", "x509", "CN=alice,OU=People,O=Quorate Test,C=XX")
                }
                "reads a node of x509:CN=nobody" => {
                    assert_eq!(create(&mut stream, "/nobody", "x509", "CN=nobody"), 0);
                    read(&mut stream, "/nobody")
                }
                other => panic!("{other}"),
            };
            assert_eq!(*recorded, actual, "{what}: {row}");
        }
    }
}
