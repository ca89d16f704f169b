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
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            frame_max: 0xf_ffff,
            frame_extra: 0xf_ffff,
            path_depth: super::PATH_DEPTH,
            path_bytes: super::PATH_BYTES,
            acl_entries: 32 << 10,
            identities: 256,
            budget_error: ErrorCode::QuotaExceeded,
            keeper_dialect: true,
            skip_acl: false,
            eager_acl_check: false,
            digest_auth: true,
            digest_algorithm: DigestAlgorithm::Sha1,
            sasl_may_fail: false,
            sasl_super: false,
            ensemble_names: None,
            x509_super: false,
            certificates: false,
            multi_address: false,
        }
    }
}

impl Settings {
    /// Returns the most bytes in the record of a transaction.
    pub(crate) const fn record_max(&self) -> usize {
        self.frame_max + self.frame_extra
    }

    /// Returns the subject of a client's certificate, if it has one.
    pub(crate) fn certificate(&self, client: usize) -> Option<&'static str> {
        CERTIFICATES[client % CERTIFICATES.len()].filter(|_| self.certificates)
    }
}
