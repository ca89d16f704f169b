//! The named settings of servers that change what a client is told. The defaults are those of docs/configuration.md.

use quorate_core::config::DigestAlgorithm;
use quorate_core::error::ErrorCode;

/// The SASL user who is a super user if `sasl_super` is set.
pub(crate) const SASL_SUPER: &str = "bob";
/// The subject of the certificate that makes a super user if `x509_super` is set.
pub(crate) const X509_SUPER: &str = "CN=admin";
/// The subjects of the certificates that clients take in turn.
pub(crate) const CERTIFICATES: [Option<&str>; 3] = [Some("CN=ann,O=Example"), None, Some(X509_SUPER)];

/// The settings that [`super::Rules`] has no field for. A limit of 0 on a request's shape is none.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    /// The most bytes in a request, without its length prefix.
    pub(crate) frame_max: usize,
    /// The bytes by which a transaction may exceed `frame_max`.
    pub(crate) frame_extra: usize,
    /// The most names in the path of a new znode.
    pub(crate) path_depth: usize,
    /// The most bytes in the path of a new znode, with its sequence number.
    pub(crate) path_bytes: usize,
    pub(crate) acl_entries: usize,
    pub(crate) identities: usize,
    /// The error for a write that the memory budget refuses.
    pub(crate) budget_error: ErrorCode,
    pub(crate) keeper_dialect: bool,
    pub(crate) skip_acl: bool,
    pub(crate) eager_acl_check: bool,
    pub(crate) digest_auth: bool,
    pub(crate) digest_algorithm: DigestAlgorithm,
    pub(crate) sasl_may_fail: bool,
    pub(crate) sasl_super: bool,
    /// The names that the `ensemble` scheme accepts, if it has a provider.
    pub(crate) ensemble_names: Option<&'static [&'static str]>,
    pub(crate) x509_super: bool,
    /// Whether clients have the [`CERTIFICATES`].
    pub(crate) certificates: bool,
    pub(crate) multi_address: bool,
    pub(crate) lone_voter: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self::read(|_| None)
    }
}

impl Settings {
    /// Reads the settings of a run by their names.
    pub(crate) fn read(setting: impl Fn(&str) -> Option<i64>) -> Self {
        let number = |name, default| setting(name).map_or(default, |value| value as usize);
        let flag = |name, default| setting(name).map_or(default, |value| value != 0);
        let algorithm = setting("digest_algorithm").and_then(|index| DigestAlgorithm::names().nth(index as usize));
        let has_plain_error = flag("budget_bad_arguments", false);
        Self {
            frame_max: number("max_buffer", 0xf_ffff),
            frame_extra: number("max_buffer_extra", 0xf_ffff),
            path_depth: number("path_depth", super::PATH_DEPTH),
            path_bytes: number("path_bytes", super::PATH_BYTES),
            acl_entries: number("acl_entries", 32 << 10),
            identities: number("identities", 256),
            budget_error: if has_plain_error { ErrorCode::BadArguments } else { ErrorCode::QuotaExceeded },
            keeper_dialect: flag("keeper_dialect", true),
            skip_acl: flag("skip_acl", false),
            eager_acl_check: flag("eager_acl_check", false),
            digest_auth: flag("digest_auth", true),
            digest_algorithm: algorithm.and_then(DigestAlgorithm::named).unwrap_or(DigestAlgorithm::Sha1),
            sasl_may_fail: flag("sasl_may_fail", false),
            sasl_super: flag("sasl_super", false),
            ensemble_names: setting("ensemble_names").map(|some| if some == 0 { &[][..] } else { &["east", "west"] }),
            x509_super: flag("x509_super", false),
            certificates: flag("certificates", false),
            multi_address: flag("multi_address", false),
            lone_voter: flag("lone_voter", false),
        }
    }

    /// Returns the most bytes in the record of a transaction.
    pub(crate) const fn record_max(&self) -> usize {
        self.frame_max + self.frame_extra
    }

    /// Returns the subject of a client's certificate, if it has one.
    pub(crate) fn certificate(&self, client: usize) -> Option<&'static str> {
        CERTIFICATES[client % CERTIFICATES.len()].filter(|_| self.certificates)
    }
}
