//! Loads key stores and trust stores, validates certificates as Java does, and reloads stores that change
//! (docs/security.md).
//!
//! The caller supplies the settings. This package must not know about configuration files, the daemon or any command.

mod certificate;
mod client;
mod content;
mod crl;
mod der;
#[doc(hidden)]
pub mod fuzzing;
mod identity;
mod jks;
mod name;
mod path;
mod pbe;
mod pem;
mod pkcs12;
mod prediction;
mod private_key;
mod revocation;
mod settings;
mod signature;
mod store;
mod trust;
mod watch;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};

use quorate_core::ids::Millis;
use quorate_net::{Credentials, TlsPeer};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::NoServerSessionStorage;
use rustls::{ClientConfig, ServerConfig};

pub use certificate::Certificate;
pub use client::ClientTls;
pub use content::StoreProblem;
use identity::Identities;
use path::Role;
pub use prediction::{Match, is_known_only_by_own_line, predict};
pub use quorate_support::time_text::now_ms;
use revocation::Revocation;
pub use revocation::RevocationReport;
pub use settings::{ClientAuth, CrlSettings, PortGroup, TlsSettings, Version, provider};
pub use store::{Secret, StoreSettings};
use trust::{Guests, Trust};
pub use watch::watch;

/// An error in a TLS setting or in the file that it names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsConfigError {
    /// The configuration key without its prefix, such as `keyStore.location`.
    pub key: &'static str,
    /// The error message, which names the file if there is one.
    pub what: String,
}

/// The rules for hostname verification after a handshake.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HostRules {
    /// Whether the host names of peers that connect to this server are verified.
    pub accepted: bool,
    /// Whether the host names of peers that this server connects to are verified.
    pub dialled: bool,
    /// The hosts of the ensemble. The certificate of a connecting server may match any of them.
    pub members: Vec<String>,
    /// The hosts in this server's own line, which a reloaded certificate must still match.
    pub own: Vec<String>,
}

/// The reloadable key store and trust store of one group of ports.
#[derive(Debug)]
pub struct Keys {
    family: PortGroup,
    settings: TlsSettings,
    hosts: RwLock<HostRules>,
    loaded: RwLock<Arc<LoadedStores>>,
    /// The revocation lists, which are reloaded independently of the stores.
    revocation: Option<Arc<Revocation>>,
    /// The stores of other ports, whose clients may connect here too.
    guests: Option<Arc<Self>>,
}

/// The content of the key store and trust store when they were last read.
#[derive(Debug)]
pub struct LoadedStores {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    incoming: RoleStores,
    outgoing: RoleStores,
    /// The certificates that this server presents to those who connect to it, and their chains.
    pub accepting: Vec<Certificate>,
    /// The certificates that this server presents when it connects, and their chains.
    pub dialling: Vec<Certificate>,
    /// All of this server's certificates and their chains.
    pub own: Vec<Certificate>,
    /// The certificates in the trust stores.
    pub trusted: Vec<Certificate>,
}

/// What this server presents and trusts in one direction of connections.
#[derive(Clone, Debug)]
struct RoleStores {
    identities: Arc<Identities>,
    trust: Arc<Trust>,
}

impl Keys {
    /// Loads the key store and trust store of a group of ports.
    pub fn load(family: PortGroup, settings: TlsSettings, hosts: HostRules) -> Result<Self, TlsConfigError> {
        Self::load_with_guests(family, settings, hosts, None)
    }

    /// Like [`Self::load`]. The ports also accept a client of another CA if the ports of `guests` do.
    pub fn load_with_guests(
        family: PortGroup,
        settings: TlsSettings,
        hosts: HostRules,
        guests: Option<Arc<Self>>,
    ) -> Result<Self, TlsConfigError> {
        let incoming = settings.incoming_trust().0.location.as_deref();
        let outgoing = settings.trust.location.as_deref().filter(|_| family.dials());
        let crl = &settings.crl;
        if crl.is_enabled() && crl.location.is_none() && outgoing.is_some() && outgoing != incoming {
            let what = "needs crl.location (with the prefix of crl), because there are two trust stores".to_owned();
            return Err(TlsConfigError { key: "crl", what });
        }
        // Ports that only accept connections validate nothing without client certificates.
        let validates = incoming.is_some() && (family.dials() || settings.client_auth != ClientAuth::None);
        let revocation = if validates { Revocation::load(crl, incoming)? } else { None };
        let loaded = RwLock::new(Arc::new(load(family, &settings, revocation.clone(), guests.as_ref())?));
        Ok(Self { family, settings, hosts: RwLock::new(hosts), loaded, revocation, guests })
    }

    /// Returns the stores that are currently active.
    #[must_use]
    pub fn loaded(&self) -> Arc<LoadedStores> {
        self.loaded.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Replaces the hosts of the ensemble after a reconfiguration, and those of this server if it is a member.
    pub fn set_members(&self, members: Vec<String>, own: Option<Vec<String>>) {
        let hosts = &mut *self.hosts.write().unwrap_or_else(PoisonError::into_inner);
        hosts.members = members;
        if let Some(own) = own {
            hosts.own = own;
        }
    }

    /// Returns the present rules for host names.
    #[must_use]
    pub fn host_rules(&self) -> HostRules {
        self.hosts.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the files with private keys that every user of this machine can read.
    #[must_use]
    pub fn exposed_keys(&self) -> Vec<PathBuf> {
        [&self.settings.key, &self.settings.client_key].into_iter().filter_map(StoreSettings::exposed_key).collect()
    }

    /// Returns the group of ports that these stores are for.
    #[must_use]
    pub const fn family(&self) -> PortGroup {
        self.family
    }

    /// Whether peers must present a certificate.
    #[must_use]
    pub const fn client_auth(&self) -> ClientAuth {
        self.settings.client_auth
    }

    /// Returns the subject of a client's certificate if these ports would accept the chain from this address now. The
    /// caller must have verified that the client has the private key.
    pub fn client_subject(&self, chain: &[CertificateDer<'static>], remote: SocketAddr) -> Result<String, String> {
        let leaf = chain.first().ok_or("the client presented no certificate")?;
        self.loaded().incoming.trust.validate(chain, Role::Client)?;
        self.admit(&TlsPeer { certificates: chain, remote, host: None })?;
        Ok(Certificate::read(leaf)?.subject)
    }

    /// Checks that this server's own certificate would be accepted by a peer with the same trust stores.
    pub fn trusts_itself(&self) -> Result<(), String> {
        let loaded = self.loaded();
        let validate =
            |own: &RoleStores, other: &RoleStores, role| other.trust.validate(own.identities.preferred(role), role);
        validate(&loaded.incoming, &loaded.outgoing, Role::Server)?;
        // A server is also a TLS client of the others.
        let is_client = self.family == PortGroup::Servers && self.settings.client_auth != ClientAuth::None;
        if is_client { validate(&loaded.outgoing, &loaded.incoming, Role::Client) } else { Ok(()) }
    }

    /// Returns the seconds until the first certificate in either store expires. The result is negative if one has
    /// expired.
    #[must_use]
    pub fn seconds_left(&self) -> i64 {
        let loaded = self.loaded();
        let first = loaded.own.iter().chain(&loaded.trusted).map(|c| c.until).min().unwrap_or_default();
        (first - now_ms()) / 1000
    }

    /// Describes the revocation lists and what is wrong with them at `now`. It is empty if revocation is not checked.
    #[must_use]
    pub fn revocation_report(&self, now: Millis) -> RevocationReport {
        let Some(revocation) = &self.revocation else { return RevocationReport::default() };
        let loaded = self.loaded();
        let anchors = loaded.both(|stores| stores.trust.anchors.certificates());
        revocation.lists().report(&anchors, &loaded.both(|stores| stores.identities.in_use()), now)
    }

    /// Returns the seconds until the first CA has no current revocation list, or `None` if no list expires. The result
    /// is negative if that has happened.
    #[must_use]
    pub fn crl_seconds_left(&self) -> Option<i64> {
        Some((self.revocation.as_ref()?.lists().first_expiry()? - now_ms()) / 1000)
    }

    /// Reloads the stores. On error, the previous stores stay active.
    fn reload(&self) -> Result<(), TlsConfigError> {
        let loaded = Arc::new(load(self.family, &self.settings, self.revocation.clone(), self.guests.as_ref())?);
        let HostRules { dialled, own, .. } = self.host_rules();
        let fits = |stores: &LoadedStores| own.iter().any(|host| predict(&stores.accepting, host) != Match::No);
        // If the certificate in use does not fit either, keeping it gains nothing, and it would expire.
        if dialled && !fits(&loaded) && fits(&self.loaded()) {
            let (names, own) = (loaded.accepting[0].hosts_text(), own.join(", "));
            let what = format!(
                "the new certificate is for [{names}], but this server's line has the host {own}, so other servers \
                 would reject it and this server would not start with it"
            );
            return Err(TlsConfigError { key: "keyStore.location", what });
        }
        *self.loaded.write().unwrap_or_else(PoisonError::into_inner) = loaded;
        Ok(())
    }
}

impl LoadedStores {
    /// Returns the distinct items of both directions.
    fn both<'a, T: PartialEq>(&'a self, items: impl Fn(&'a RoleStores) -> Vec<T>) -> Vec<T> {
        union(items(&self.incoming), items(&self.outgoing))
    }

    /// Returns the own and trusted certificates that expire before `before`, in ms since the Unix epoch.
    fn ending(&self, before: Millis) -> impl Iterator<Item = &Certificate> {
        self.own.iter().chain(&self.trusted).filter(move |c| c.until < before)
    }
}

impl Credentials for Keys {
    fn accepts(&self) -> Arc<ServerConfig> {
        self.loaded().server.clone()
    }

    fn dials(&self) -> Arc<ClientConfig> {
        self.loaded().client.clone()
    }

    fn admit(&self, other: &TlsPeer<'_>) -> Result<Vec<(String, String)>, String> {
        let Some(certificate) = other.certificates.first() else { return Ok(Vec::new()) };
        let certificate = Certificate::read(certificate)?;
        let ip = other.remote.ip();
        let HostRules { accepted, dialled, members, .. } = &*self.hosts.read().unwrap_or_else(PoisonError::into_inner);
        let matches_host = match other.host {
            Some(host) => !dialled || certificate.is_for(ip, Some(host)),
            None => {
                !accepted || certificate.is_for(ip, None) || members.iter().any(|m| certificate.is_for(ip, Some(m)))
            }
        };
        if !matches_host {
            let (subject, hosts) = (&certificate.subject, certificate.hosts_text());
            let host = other.host.map_or_else(String::new, |host| format!("{host}, "));
            let hint = match (self.family, other.host) {
                (PortGroup::Servers, Some(_)) => " (ssl.quorum.hostnameVerification)",
                (PortGroup::Servers, None) => {
                    " or any member; a server that joins needs its address in its certificate \
                     (ssl.quorum.clientHostnameVerification)"
                }
                _ => "",
            };
            let ip = ip.to_canonical();
            return Err(format!("the certificate of {subject} is valid for [{hosts}], not for {host}{ip}{hint}"));
        }
        Ok(match self.family {
            PortGroup::Clients => vec![("x509".to_owned(), certificate.subject)],
            PortGroup::Servers | PortGroup::Admin | PortGroup::Metrics => Vec::new(),
        })
    }
}

fn union<T: PartialEq>(mut first: Vec<T>, mut second: Vec<T>) -> Vec<T> {
    second.retain(|item| !first.contains(item));
    first.append(&mut second);
    first
}

fn read_all(all: &[CertificateDer<'_>]) -> Result<Vec<Certificate>, String> {
    all.iter().map(|der| Certificate::read(der)).collect()
}

/// Loads a key store, and describes the certificates that are in use. `key` names its location.
fn load_keys(store: &StoreSettings, key: &'static str) -> Result<(Arc<Identities>, Vec<Certificate>), TlsConfigError> {
    let error = |what| TlsConfigError { key, what };
    let missing = "is not set; expected the file with this server's key and certificate (PEM, PKCS #12 or JKS)";
    let location = store.location.as_deref().ok_or_else(|| error(missing.to_owned()))?;
    let identities = Identities::load(store, location, store.separate_key().as_deref()).map_err(|e| error(e.what))?;
    let certificates = read_all(&identities.in_use()).map_err(error)?;
    Ok((Arc::new(identities), certificates))
}

fn load(
    family: PortGroup,
    settings: &TlsSettings,
    revocation: Option<Arc<Revocation>>,
    guests: Option<&Arc<Keys>>,
) -> Result<LoadedStores, TlsConfigError> {
    let mut cipher_suites = settings.cipher_suites();
    // These suites limit how much data one key may encrypt. Only the network driver enforces that limit, and it does
    // not serve the HTTP ports.
    if matches!(family, PortGroup::Clients | PortGroup::Servers) {
        cipher_suites = cipher_suites.into_iter().map(quorate_net::limit_by_bytes).collect();
    }
    let provider = CryptoProvider { cipher_suites, ..provider() };
    let provider = Arc::new(provider);
    let load_trust = |(store, key): (&StoreSettings, &'static str), is_required: bool, guests: Option<&Arc<Keys>>| {
        let error = |what| TlsConfigError { key, what };
        let is_http = matches!(family, PortGroup::Admin | PortGroup::Metrics);
        let trusted = match &store.location {
            Some(location) => store.read_trusted(location, is_http).map_err(error)?,
            None if is_required || family == PortGroup::Servers => {
                return Err(error(
                    "is not set; expected the file with the CA certificates that verify peers".to_owned(),
                ));
            }
            None => Vec::new(),
        };
        let certificates = read_all(&trusted).map_err(error)?;
        let trust = Trust::new(trusted, settings.client_auth, revocation.clone()).map_err(error)?;
        let guests = guests.cloned().map(|keys| -> Guests { Box::new(move || keys.loaded().incoming.trust.clone()) });
        Ok((Arc::new(trust.with_guests(guests)), certificates))
    };
    let (identities, accepting) = load_keys(&settings.key, "keyStore.location")?;
    let (trust, mut trusted) = load_trust(settings.incoming_trust(), settings.client_auth == ClientAuth::Need, guests)?;
    let incoming = RoleStores { identities, trust };
    let (mut outgoing, mut dialling) = (incoming.clone(), accepting.clone());
    if family.dials() && settings.client_key.location.is_some() {
        (outgoing.identities, dialling) = load_keys(&settings.client_key, "client.keyStore.location")?;
    }
    if family.dials() && settings.server_trust.location.is_some() {
        let (trust, certificates) = load_trust((&settings.trust, "trustStore.location"), false, None)?;
        (outgoing.trust, trusted) = (trust, union(trusted, certificates));
    }
    let versions = settings.protocol_versions();
    let no_suite = |e: rustls::Error| TlsConfigError { key: "ciphersuites", what: e.to_string() };
    let mut server = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&versions)
        .map_err(no_suite)?
        .with_client_cert_verifier(incoming.trust.clone())
        .with_cert_resolver(incoming.identities.clone());
    server.ignore_client_order = true;
    // Disable session resumption, so that every connection's certificate is validated. It may have expired, or its CA
    // may no longer be trusted.
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    let mut client = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)
        .map_err(no_suite)?
        .dangerous()
        .with_custom_certificate_verifier(outgoing.trust.clone())
        .with_client_cert_resolver(outgoing.identities.clone());
    client.resumption = Resumption::disabled();
    let (server, client, own) = (Arc::new(server), Arc::new(client), union(accepting.clone(), dialling.clone()));
    Ok(LoadedStores { server, client, incoming, outgoing, accepting, dialling, own, trusted })
}
