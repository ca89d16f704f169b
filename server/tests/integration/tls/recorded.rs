//! Replays the tables of TLS behaviour recorded from ZooKeeper, row by row. Quorate must match each row, or the
//! difference must be listed in `DIFFERENCES` and documented in docs/differences.md.

use std::fmt::Write as _;
use std::path::Path;

use serde_json::Value;

use crate::tls::recorded_clients::{
    cli_and_names, client_certificates, clients, groups_and_suites, ids_in_acls, key_stores, one_port, reloads,
    subjects, suites_of_tls12, super_users, two_ports, unknown_keys, without_netty,
};
use crate::tls::recorded_servers::{ensemble, reloads_of_servers};
use crate::tls::server::certificates;

const CLIENT: &str = "x509:CN=client,O=Quorate Test,C=XX";
const CLOSED: &str = "closed without an alert";

/// The known differences. Each entry holds a substring of the table's name, ZooKeeper's outcome (`*` matches any),
/// Quorate's outcome, and the start of the row in docs/differences.md.
const DIFFERENCES: &[(&str, &str, &str, &str)] = &[
    ("", "alert certificate unknown", "alert unknown ca", "why a certificate is refused"),
    ("", "alert certificate unknown", "alert certificate expired", "why a certificate is refused"),
    ("", "alert bad certificate", "alert certificate required", "why a certificate is refused"),
    ("", "alert protocol version", "alert handshake failure", "a client that offers TLS 1.1 at most"),
    ("suites", "taken", "refused", "TLS suites with CBC, groups P-521 and X448"),
    ("groups", "taken", "refused", "TLS suites with CBC, groups P-521 and X448"),
    (
        "groups",
        "keys are exchanged by secp384r1",
        "keys are exchanged by X25519",
        "the group of a client that offers several",
    ),
    ("groups", "signatures by Ed448", "no signatures by Ed448", "signatures of clients by Ed448"),
    ("host names of clients", CLIENT, CLOSED, "`ssl.clientHostnameVerification=true`"),
    ("host names of clients", "alert certificate unknown", CLOSED, "`ssl.clientHostnameVerification=true`"),
    ("host names of clients", "alert certificate unknown", CLIENT, "`ssl.clientHostnameVerification=true`"),
    ("which address is checked", "served", CLOSED, "`ssl.clientHostnameVerification=true`"),
    ("which address is checked", "alert certificate unknown", CLOSED, "`ssl.clientHostnameVerification=true`"),
    ("names of the server", "refuses", "served", "the name of a server, as its clients check it"),
    ("names of the server", "served", "refuses", "the name of a server, as its clients check it"),
    ("two ports", "stays open, no answer", "an alert", "a four-letter word in plain text at a port for TLS"),
    ("serverCnxnFactory", "ended, exit code 1", "starts", "`secureClientPort` without `serverCnxnFactory`"),
    ("key stores", "closes connections", "ends", "a wrong key store, trust store or password"),
    ("key stores", "closes connections", "does not listen", "`secureClientPort` without a key store"),
    ("key stores", "closes connections", "serves", "encrypted keys as OpenSSL writes them"),
    ("no trust store", "closes connections", "ends", "a wrong key store, trust store or password"),
    ("bad value", "closes connections", "ends", "a wrong key store, trust store or password"),
    ("certReload", "refused until the restart", "served", "a changed trust store, without `client.certReload`"),
    ("certReload", "closes connections", "the last good one", "a changed key store that cannot be read"),
    ("x509 identities", "*", "CN=Jürgen 日本,O=Quorate Test,C=XX", "a subject in BMPString"),
    ("x509 identities", "eda0bdedb491", "f09f9491", "a subject with letters beyond U+FFFF"),
    ("DNS SAN localhost only, configured by address", "serves", "no leader", "host names of servers"),
    ("no SAN, CN=localhost", "serves", "no leader", "host names of servers"),
    (
        "names that do not match, fips-mode by default",
        "serves",
        "ends",
        "a server's own certificate is for another host",
    ),
    (
        "sslQuorumReload",
        "nobody else gets a handshake",
        "others get theirs",
        "a silent connection to a port for servers with TLS",
    ),
    ("rolling change, step 2", "stays open", "closed", "a connection between servers that says nothing"),
];

/// One recorded table: a server configuration and the outcomes observed with it.
pub(crate) struct Table {
    pub(crate) name: String,
    value: Value,
}

type Replay = fn(&Table);

/// The function that replays each table about client ports.
const CLIENT_PORT: &[(&str, Replay)] = &[
    ("versions by default", clients),
    ("versions with ssl.protocol=TLSv1.2", clients),
    ("versions with ssl.enabledProtocols=TLSv1.2,TLSv1.3", clients),
    ("versions with ssl.enabledProtocols=TLSv1,TLSv1.1,TLSv1.2", clients),
    ("TLS 1.3 suites, groups, what the server shows", groups_and_suites),
    ("TLS 1.2 suites, EC key", suites_of_tls12),
    ("TLS 1.2 suites, RSA key", suites_of_tls12),
    ("ssl.ciphersuites", clients),
    ("ssl.clientAuth=need", clients),
    ("ssl.clientAuth=want", clients),
    ("ssl.clientAuth=none", clients),
    ("ssl.clientAuth=want with ssl.authProvider=x509", clients),
    ("no trust store", clients),
    ("bad value of ssl.clientAuth", clients),
    ("host names of clients: default", clients),
    ("host names of clients: ssl.clientHostnameVerification=true", clients),
    ("host names of clients: ssl.clientHostnameVerification=true, fips-mode off", clients),
    ("host names of clients: the same with reverse look-up", clients),
    ("clientHostnameVerification=true, hostnameVerification=false", clients),
    ("Java's client and the names of the server", cli_and_names),
    ("ssl.clientHostnameVerification=true, fips-mode off: which address is checked?", client_certificates),
    ("one client port for both: client.portUnification=true", one_port),
    ("two ports", two_ports),
    ("secureClientPort without serverCnxnFactory=Netty", without_netty),
    ("key stores", key_stores),
    ("client.certReload=false", reloads),
    ("client.certReload=true", reloads),
    ("x509 identities", subjects),
    ("x509 ids in ACLs", ids_in_acls),
    ("no authProvider.x509 in zoo.cfg, a secure port", super_users),
    ("X509AuthenticationProvider.superUser", super_users),
    ("superUser with blanks after the commas", super_users),
    ("clientCertIdType=SAN (a setting of other distributions)", unknown_keys),
];

/// The function that replays each table about quorum and election ports.
const QUORUM_PORTS: &[(&str, Replay)] = &[
    ("TLS on quorum and election ports", ensemble),
    ("names that do not match, fips-mode by default", ensemble),
    ("names that do not match, fips-mode off", ensemble),
    ("names that do not match, fips-mode off, hostnameVerification=false", ensemble),
    ("IP SAN only, fips-mode off", ensemble),
    ("DNS SAN localhost only, configured by address, fips-mode off", ensemble),
    ("DNS SAN localhost only, fips-mode off, allowReverseDnsLookup=false", ensemble),
    ("no SAN, CN=127.0.0.1, fips-mode off", ensemble),
    ("no SAN, CN=localhost, fips-mode off", ensemble),
    ("server 1 has a certificate of another CA", ensemble),
    ("server 1 has an expired certificate", ensemble),
    ("rolling change, step 1: portUnification=true on 2 only, all speak plain text", ensemble),
    ("rolling change, step 2: both accept both; 2 speaks TLS already", ensemble),
    ("rolling change, too early: 2 speaks TLS, 1 has neither", ensemble),
    ("ssl.quorum.clientAuth=none", ensemble),
    ("sslQuorumReloadCertFiles=false", reloads_of_servers),
    ("sslQuorumReloadCertFiles=true", reloads_of_servers),
];

fn tables(ports: &str) -> serde_json::Map<String, Value> {
    let file = std::fs::read_to_string(certificates().join("../tls.json")).unwrap();
    let tables: Value = serde_json::from_str(&file).unwrap();
    tables[ports].as_object().unwrap().clone()
}

fn replay(ports: &str, replays: &[(&str, Replay)]) {
    let tables = tables(ports);
    for (name, replay) in replays {
        replay(&Table { name: (*name).to_owned(), value: tables[*name].clone() });
    }
}

#[test]
fn no_table_is_left_out() {
    for (ports, replays) in [("client port", CLIENT_PORT), ("quorum ports", QUORUM_PORTS)] {
        let mut known: Vec<&str> = replays.iter().map(|(name, _)| *name).collect();
        known.sort_unstable();
        assert_eq!(tables(ports).keys().collect::<Vec<_>>(), known);
    }
}

#[test]
fn differences_are_documented() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/differences.md");
    let text = std::fs::read_to_string(file).unwrap();
    for (table, recorded, actual, words) in DIFFERENCES {
        assert!(text.contains(&format!("| {words}")), "{table}: {recorded} -> {actual}: no row begins with {words:?}");
    }
}

#[test]
fn versions_and_suites() {
    replay("client port", &CLIENT_PORT[..8]);
}

#[test]
fn certificates_of_clients() {
    replay("client port", &CLIENT_PORT[8..19]);
}

#[test]
fn names_of_servers_and_clients() {
    replay("client port", &CLIENT_PORT[19..21]);
}

#[test]
fn ports_of_clients() {
    replay("client port", &CLIENT_PORT[21..24]);
}

#[test]
fn stores_and_identities() {
    replay("client port", &CLIENT_PORT[24..]);
}

#[test]
fn hostname_verification_between_servers() {
    replay("quorum ports", &QUORUM_PORTS[1..9]);
}

#[test]
fn tls_between_servers() {
    replay("quorum ports", &QUORUM_PORTS[..1]);
    replay("quorum ports", &QUORUM_PORTS[9..]);
}

impl Table {
    pub(crate) fn rows(&self, name: &str) -> Vec<Value> {
        self.value[name].as_array().cloned().unwrap_or_default()
    }

    pub(crate) fn get(&self, name: &str) -> &Value {
        &self.value[name]
    }

    /// Returns the table's client port settings as `zoo.cfg` lines.
    pub(crate) fn lines(&self) -> String {
        let mut settings = serde_json::Map::new();
        for (key, value) in [
            ("secureClientPort", "PORT"),
            ("ssl.keyStore.location", "server.pem"),
            ("ssl.trustStore.location", "ca.pem"),
        ] {
            settings.insert(key.to_owned(), value.into());
        }
        settings.extend(self.value["settings"].as_object().unwrap().clone());
        lines(&settings)
    }

    /// Asserts that Quorate's outcome equals the recorded one or is a known difference. `what` identifies the row.
    pub(crate) fn compare(&self, what: &Value, recorded: &str, actual: &str) {
        let named = |(table, then, now, _): &&(&str, &str, &str, &str)| {
            self.name.contains(*table) && ["*", recorded].contains(then) && *now == actual
        };
        assert!(
            recorded == actual || DIFFERENCES.iter().any(|entry| named(&entry)),
            "{}: {what}\nrecorded: {recorded:?}\nhere:     {actual:?}",
            self.name
        );
    }
}

/// Formats settings as `zoo.cfg` lines, and expands certificate file names to full paths.
pub(crate) fn lines(settings: &serde_json::Map<String, Value>) -> String {
    let mut lines = String::new();
    for (key, value) in settings {
        if let Some(value) = value.as_str() {
            let is_name = key.ends_with(".location") && !value.contains('/');
            let value = if is_name { certificate_path(value) } else { value.to_owned() };
            let _ = writeln!(lines, "{key}={value}");
        }
    }
    lines
}

pub(crate) fn certificate_path(file: &str) -> String {
    certificates().join(file).display().to_string()
}
