//! Command-line options for connecting with TLS.

use std::path::PathBuf;

use clap::Args;

/// The TLS options of a client command. Each file may be PEM, PKCS #12 or JKS.
#[derive(Clone, Debug, Default, Args)]
pub struct Tls {
    /// Connect with TLS (implied by --ca, --cert and --crl)
    #[arg(long)]
    pub tls: bool,
    /// CA certificate to verify the server, or the server's own certificate
    #[arg(long, value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// Client certificate, with its private key unless --key is given
    #[arg(long, value_name = "FILE")]
    pub cert: Option<PathBuf>,
    /// Private key of the client certificate, if it is in a separate file
    #[arg(long, value_name = "FILE", requires = "cert")]
    pub key: Option<PathBuf>,
    /// Revocation lists (a PEM or DER file, or a directory) to check the server's certificate against
    #[arg(long, value_name = "FILE")]
    pub crl: Option<PathBuf>,
}

impl Tls {
    /// Whether any option requests TLS.
    #[must_use]
    pub const fn is_wanted(&self) -> bool {
        self.tls || self.ca.is_some() || self.cert.is_some() || self.crl.is_some()
    }
}
