//! The parsed values of the `ssl.*`, `ssl.quorum.*` and `metricsProvider.ssl.*` keys.

use std::path::PathBuf;

use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, cipher_suite as suites};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use crate::store::StoreSettings;

/// A group of ports that share one set of TLS settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PortGroup {
    /// The client ports, configured by `ssl.*`.
    Clients,
    /// The quorum and election ports, configured by `ssl.quorum.*`.
    Servers,
    /// The admin server, which also uses `ssl.quorum.*`.
    Admin,
    /// The HTTPS metrics port, configured by `metricsProvider.ssl.*`.
    Metrics,
}

impl PortGroup {
    /// Returns the prefix of the group's configuration keys.
    #[must_use]
    pub const fn prefix(self) -> &'static str {
        match self {
            Self::Clients => "ssl.",
            Self::Servers | Self::Admin => "ssl.quorum.",
            Self::Metrics => "metricsProvider.ssl.",
        }
    }

    /// Whether the server also connects to such ports of other servers.
    pub(crate) const fn dials(self) -> bool {
        matches!(self, Self::Servers | Self::Admin)
    }

    /// Returns the group's name for log messages.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Clients => "ssl.*",
            Self::Servers => "ssl.quorum.*",
            Self::Admin => "ssl.quorum.* (admin server)",
            Self::Metrics => "metricsProvider.ssl.*",
        }
    }
}

/// Whether a connecting peer must present a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ClientAuth {
    /// A certificate is required.
    #[default]
    Need,
    /// A certificate is requested but optional.
    Want,
    /// No certificate is requested.
    None,
}

/// The TLS settings of one group of ports.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct TlsSettings {
    /// The key store (`keyStore.*`).
    pub key: StoreSettings,
    /// The trust store (`trustStore.*`).
    pub trust: StoreSettings,
    /// The key store for outgoing connections (`client.keyStore.*`). Without a location, `key` is used.
    pub client_key: StoreSettings,
    /// The trust store for incoming connections (`server.trustStore.*`). Without a location, `trust` is used.
    pub server_trust: StoreSettings,
    /// The TLS versions in `enabledProtocols`. Empty if the key is not set.
    pub versions: Vec<Version>,
    /// The highest TLS version (`protocol`). It applies only if `enabledProtocols` is not set.
    pub version: Option<Version>,
    /// The cipher suites in `ciphersuites`. Empty means the default suites.
    pub suites: Vec<SupportedCipherSuite>,
    /// Whether connecting peers must present a certificate (`clientAuth`).
    pub client_auth: ClientAuth,
    /// The value of `hostnameVerification`, if it is set.
    pub host_names: Option<bool>,
    /// The value of `clientHostnameVerification`, if it is set.
    pub client_host_names: Option<bool>,
    /// The certificate revocation lists (`crl`, `crl.location`).
    pub crl: CrlSettings,
}

/// Whether revocation is checked, and with which lists.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CrlSettings {
    /// The value of `crl`, if it is set.
    pub enabled: Option<bool>,
    /// The file or directory with the lists. Without it, they are read from the trust store.
    pub location: Option<PathBuf>,
}

impl CrlSettings {
    /// Whether revocation is checked. A location turns the check on unless `crl` turns it off.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.enabled.unwrap_or(self.location.is_some())
    }
}

/// A supported TLS version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Version {
    /// TLS version 1.2.
    Tls12,
    /// TLS version 1.3.
    Tls13,
}

impl Version {
    /// Parses Java's name of a version, such as `TLSv1.3`.
    #[must_use]
    fn named(name: &str) -> Option<Self> {
        match name {
            "TLSv1.2" => Some(Self::Tls12),
            // In Java, `TLS` means the latest version.
            "TLSv1.3" | "TLS" => Some(Self::Tls13),
            _ => None,
        }
    }
}

/// The supported cipher suites by Java name, in order of preference. TLS 1.3 prefers AES-256, and TLS 1.2 prefers
/// AES-128.
const SUITES: &[(&str, SupportedCipherSuite)] = &[
    ("TLS_AES_256_GCM_SHA384", suites::TLS13_AES_256_GCM_SHA384),
    ("TLS_AES_128_GCM_SHA256", suites::TLS13_AES_128_GCM_SHA256),
    ("TLS_CHACHA20_POLY1305_SHA256", suites::TLS13_CHACHA20_POLY1305_SHA256),
    ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", suites::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256),
    ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", suites::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256),
    ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", suites::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384),
    ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", suites::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384),
    ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", suites::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256),
    ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", suites::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256),
];
/// The number of leading entries of `SUITES` that are offered by default.
const DEFAULT_SUITE_COUNT: usize = 7;

/// Returns the cryptography provider, ring.
///
/// rustls discourages ring because it lacks post-quantum key exchange, but no ZooKeeper client uses that. The
/// alternative provider takes minutes to build and needs more tools than a C compiler.
#[allow(deprecated)]
#[must_use]
pub fn provider() -> CryptoProvider {
    ring::default_provider()
}

impl TlsSettings {
    /// Returns the trust store that verifies incoming connections, and the key of its location.
    pub(crate) const fn incoming_trust(&self) -> (&StoreSettings, &'static str) {
        match self.server_trust.location {
            Some(_) => (&self.server_trust, "server.trustStore.location"),
            None => (&self.trust, "trustStore.location"),
        }
    }

    /// Returns the cipher suites to offer, in order of preference.
    #[must_use]
    pub(crate) fn cipher_suites(&self) -> Vec<SupportedCipherSuite> {
        if self.suites.is_empty() {
            SUITES[..DEFAULT_SUITE_COUNT].iter().map(|(_, suite)| *suite).collect()
        } else {
            self.suites.clone()
        }
    }

    /// Returns the TLS versions to offer. The default is TLS 1.2 and 1.3.
    #[must_use]
    pub(crate) fn protocol_versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        let versions = match (&self.versions[..], self.version) {
            // As in Java, `protocol` is the highest version to offer.
            ([], Some(Version::Tls12)) => vec![Version::Tls12],
            ([], _) => vec![Version::Tls12, Version::Tls13],
            (versions, _) => versions.to_vec(),
        };
        let of = |version| if version == Version::Tls12 { &rustls::version::TLS12 } else { &rustls::version::TLS13 };
        versions.into_iter().map(of).collect()
    }

    /// Applies the value of `ciphersuites`. Returns a warning if some suites are unsupported.
    pub fn set_suites(&mut self, names: &str) -> Result<Option<String>, String> {
        let names: Vec<&str> = names.split(',').map(str::trim).filter(|n| !n.is_empty()).collect();
        let suite = |name: &&str| SUITES.iter().find(|(known, _)| known == name).map(|(_, suite)| *suite);
        self.suites = names.iter().filter_map(suite).collect();
        let unsupported: Vec<&str> = names.iter().copied().filter(|name| suite(name).is_none()).collect();
        let known = || SUITES.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
        match (self.suites.is_empty(), unsupported.is_empty()) {
            (_, true) => Ok(None),
            (true, false) => Err(format!("expected at least one of {}", known())),
            (false, false) => {
                Ok(Some(format!("ignoring unsupported or obsolete cipher suites: {}", unsupported.join(", "))))
            }
        }
    }

    /// Applies the value of `enabledProtocols`. Returns a warning if some versions are unsupported.
    pub fn set_versions(&mut self, names: &str) -> Result<Option<String>, String> {
        let names: Vec<&str> = names.split(',').map(str::trim).filter(|n| !n.is_empty()).collect();
        self.versions = names.iter().filter_map(|name| Version::named(name)).collect();
        let unsupported: Vec<&str> = names.iter().copied().filter(|name| Version::named(name).is_none()).collect();
        match (self.versions.is_empty(), unsupported.is_empty()) {
            (_, true) => Ok(None),
            (true, false) => Err("expected TLSv1.2, TLSv1.3 or both".to_owned()),
            (false, false) => {
                Ok(Some(format!("ignoring unsupported or obsolete protocol versions: {}", unsupported.join(", "))))
            }
        }
    }

    /// Applies the value of `protocol`.
    pub fn set_version(&mut self, name: &str) -> Result<Option<String>, String> {
        self.version = Some(Version::named(name).ok_or("expected TLSv1.2 or TLSv1.3")?);
        Ok(None)
    }

    /// Applies the value of `clientAuth`.
    pub fn set_client_auth(&mut self, name: &str) -> Result<Option<String>, String> {
        self.client_auth = match name.to_ascii_lowercase().as_str() {
            "need" | "" => ClientAuth::Need,
            "want" => ClientAuth::Want,
            "none" => ClientAuth::None,
            _ => return Err("expected need, want or none".to_owned()),
        };
        Ok(None)
    }
}
