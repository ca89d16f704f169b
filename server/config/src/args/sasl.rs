//! Command-line options for SASL authentication.

use clap::Args;

/// The SASL credentials of a client command.
#[derive(Clone, Debug, Default, Args)]
pub struct Sasl {
    /// Authenticate with SASL using the Client section of this JAAS file (default: the file set in CLIENT_JVMFLAGS)
    #[arg(long, value_name = "FILE")]
    pub jaas: Option<String>,
    /// Authenticate with SASL as the first user in this file of USER=PASSWORD lines
    #[arg(long, value_name = "FILE", conflicts_with = "jaas")]
    pub sasl_users: Option<String>,
    /// Authenticate with the Kerberos ticket obtained by `kinit`
    #[arg(long, conflicts_with_all = ["jaas", "sasl_users"])]
    pub kerberos: bool,
}
