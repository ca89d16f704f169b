//! The settings for authentication and for the schemes that ACLs may use (docs/protocol/client.md 9.1).

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

/// The hash algorithm for digest authentication, named as in Java's `MessageDigest`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum DigestAlgorithm {
    #[default]
    Sha1,
    Sha224,
    Sha256,
    Sha384,
    Sha512,
    Sha512Over224,
    Sha512Over256,
    // New variants must go last, because recordings store the variant index.
    Md2,
    Md5,
    Sha3Over224,
    Sha3Over256,
    Sha3Over384,
    Sha3Over512,
}

/// The name and aliases of each algorithm in Java.
const NAMES: &[(&[&str], DigestAlgorithm)] = &[
    (&["MD2"], DigestAlgorithm::Md2),
    (&["MD5"], DigestAlgorithm::Md5),
    (&["SHA1", "SHA-1", "SHA", "1.3.14.3.2.26"], DigestAlgorithm::Sha1),
    (&["SHA-224", "SHA224", "2.16.840.1.101.3.4.2.4"], DigestAlgorithm::Sha224),
    (&["SHA-256", "SHA256", "2.16.840.1.101.3.4.2.1"], DigestAlgorithm::Sha256),
    (&["SHA-384", "SHA384", "2.16.840.1.101.3.4.2.2"], DigestAlgorithm::Sha384),
    (&["SHA-512", "SHA512", "2.16.840.1.101.3.4.2.3"], DigestAlgorithm::Sha512),
    (&["SHA-512/224", "SHA512/224", "2.16.840.1.101.3.4.2.5"], DigestAlgorithm::Sha512Over224),
    (&["SHA-512/256", "SHA512/256", "2.16.840.1.101.3.4.2.6"], DigestAlgorithm::Sha512Over256),
    (&["SHA3-224", "2.16.840.1.101.3.4.2.7"], DigestAlgorithm::Sha3Over224),
    (&["SHA3-256", "2.16.840.1.101.3.4.2.8"], DigestAlgorithm::Sha3Over256),
    (&["SHA3-384", "2.16.840.1.101.3.4.2.9"], DigestAlgorithm::Sha3Over384),
    (&["SHA3-512", "2.16.840.1.101.3.4.2.10"], DigestAlgorithm::Sha3Over512),
];

impl DigestAlgorithm {
    /// Returns the algorithm with this name. As in Java, the name is case-insensitive.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let name = name.strip_prefix("OID.").unwrap_or(name);
        NAMES
            .iter()
            .find(|(names, _)| names.iter().any(|n| n.eq_ignore_ascii_case(name)))
            .map(|(_, algorithm)| *algorithm)
    }
    /// Returns the primary name of each supported algorithm.
    pub fn names() -> impl Iterator<Item = &'static str> {
        NAMES.iter().filter_map(|(names, _)| names.first().copied())
    }
}

/// The enabled authentication schemes and the privileges that they grant.
///
/// The core does not authenticate `x509` clients itself. Their identities come from the driver's TLS layer, or are
/// forwarded by a learner.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Auth {
    /// Whether ACL checks are skipped (`skipACL`).
    pub skip_acl: bool,
    /// Whether digest authentication is enabled (`DigestAuthenticationProvider.enabled`).
    pub digest: bool,
    /// The hash algorithm for digest authentication (`DigestAuthenticationProvider.digestAlg`).
    pub digest_algorithm: DigestAlgorithm,
    /// The superuser's digest id, in the form `super:base64(hash)` (`DigestAuthenticationProvider.superDigest`).
    pub super_digest: Option<String>,
    /// Whether a provider for the `x509` scheme is configured.
    pub x509: bool,
    /// The name that matches every `x509` ACL entry (`X509AuthenticationProvider.superUser`).
    pub x509_super: Option<String>,
    /// Whether a provider for the `sasl` scheme is configured.
    pub sasl: bool,
    /// Whether clients can authenticate with SASL, in which case the driver must respond to
    /// [`Action::Login`](crate::event::Action::Login). Without a `sasl` provider, the resulting identities grant nothing.
    pub sasl_logins: bool,
    /// Whether a connection stays open after failed SASL authentication (`allowSaslFailedClients`).
    pub sasl_may_fail: bool,
    /// The SASL user names that become superusers (`superUser`).
    pub sasl_super: Vec<String>,
    /// The accepted ensemble names (`ensembleAuthName`), if that provider is configured. A client that names another
    /// ensemble is disconnected. An empty list accepts any name.
    pub ensemble_names: Option<Vec<String>>,
    /// A client must authenticate with one of these schemes (`enforce.auth.schemes`). If the list is empty,
    /// authentication is optional.
    pub enforced: Vec<String>,
    /// Whether a server checks ACLs before it forwards a client's write to the leader (`enableEagerACLCheck`).
    pub eager_check: bool,
}

impl Default for Auth {
    fn default() -> Self {
        Self {
            skip_acl: false,
            digest: true,
            digest_algorithm: DigestAlgorithm::Sha1,
            super_digest: None,
            x509: false,
            x509_super: None,
            sasl: false,
            sasl_logins: false,
            sasl_may_fail: false,
            sasl_super: Vec::new(),
            ensemble_names: None,
            enforced: Vec::new(),
            eager_check: false,
        }
    }
}

impl Auth {
    /// Returns whether the scheme has a provider that authenticates a user, unlike `ip`. The `auth` scheme in an ACL
    /// expands to identities of these schemes.
    #[must_use]
    pub fn proves(&self, scheme: &str) -> bool {
        match scheme {
            "digest" => self.digest,
            "x509" => self.x509,
            "sasl" => self.sasl,
            _ => false,
        }
    }
}

/// The settings for SASL authentication between servers (`quorum.auth.enableSasl`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "(u8, bool)", into = "(u8, bool)")]
pub struct QuorumSaslConfig {
    /// Whether this server authenticates on its outgoing connections (`quorum.auth.learnerRequireSasl`).
    pub learner_requires: bool,
    /// Whether the driver supplies an initial token, as it does for Kerberos. Password authentication waits for a
    /// challenge instead.
    pub speaks_first: bool,
    /// Whether servers that connect to this one must authenticate (`quorum.auth.serverRequireSasl`).
    pub server_requires: bool,
}

/// The recording format has only two bytes for these flags, so `speaks_first` is stored in a spare bit of the first
/// byte.
impl From<QuorumSaslConfig> for (u8, bool) {
    fn from(logins: QuorumSaslConfig) -> Self {
        (u8::from(logins.learner_requires) | u8::from(logins.speaks_first) << 1, logins.server_requires)
    }
}

impl From<(u8, bool)> for QuorumSaslConfig {
    fn from((learner, server_requires): (u8, bool)) -> Self {
        Self { learner_requires: learner & 1 != 0, speaks_first: learner & 2 != 0, server_requires }
    }
}
