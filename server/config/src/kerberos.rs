//! Reads the options of Java's `Krb5LoginModule` that select a principal, keytab or ticket cache.

use std::path::PathBuf;

use crate::jaas::Module;

/// The unqualified class name of the Kerberos login module.
pub(super) const MODULE: &str = "Krb5LoginModule";

/// The Kerberos identity with which a server accepts tickets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Kerberos {
    /// The service principal, such as `zookeeper/host@REALM`.
    pub principal: String,
    /// The keytab that holds the principal's key.
    pub keytab: PathBuf,
    /// The file that records authenticators to detect replays; `None` leaves the choice to the Kerberos library.
    pub(crate) replay_cache: Option<PathBuf>,
}

/// The Kerberos identity with which this process authenticates to a server.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Tickets {
    /// The client principal. `None` uses the ticket cache's principal or the first key in the keytab.
    pub principal: Option<String>,
    /// Where the tickets come from.
    pub source: Source,
}

/// The source of a client's Kerberos tickets.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Source {
    /// The default ticket cache, filled by `kinit`.
    #[default]
    Usual,
    /// The named ticket cache.
    Cache(String),
    /// A keytab, with which tickets are obtained and renewed automatically.
    Keytab(PathBuf),
}

/// Returns an error if this binary was built without Kerberos support.
pub fn check_feature() -> Result<(), String> {
    if cfg!(feature = "kerberos") {
        return Ok(());
    }
    Err("this binary was built without Kerberos support; rebuild it with `cargo build --release --features kerberos`"
        .into())
}

fn is_set(module: &Module, name: &str) -> bool {
    module.option(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

fn keytab(named: &str) -> Result<PathBuf, String> {
    let keytab =
        ["FILE:", "file:", "WRFILE:", "ANY:"].iter().find_map(|kind| named.strip_prefix(kind)).unwrap_or(named);
    std::fs::File::open(keytab).map_err(|e| format!("{MODULE}: the keytab {keytab} cannot be read: {e}"))?;
    Ok(keytab.into())
}

impl Kerberos {
    /// Reads a server's Kerberos identity from a login module.
    pub(super) fn read(module: &Module) -> Result<Self, String> {
        let needed = |name: &str| {
            let value = module.option(name).filter(|value| !value.is_empty());
            value.ok_or_else(|| {
                format!("{MODULE}: expected useKeyTab=true, keyTab=\"…\" and principal=\"…\"; {name} is missing")
            })
        };
        let (table, principal) = (needed("keyTab")?, needed("principal")?);
        if !principal.contains('/') {
            return Err(format!(
                "{MODULE}: the principal {principal} has no host part; expected the form zookeeper/host.example@REALM"
            ));
        }
        check_feature()?;
        Ok(Self { principal: principal.to_owned(), keytab: keytab(table)?, replay_cache: None })
    }
}

impl Tickets {
    /// Reads a client's Kerberos identity from a login module.
    pub fn read(module: &Module) -> Result<Self, String> {
        let value = |name: &str| module.option(name).filter(|value| !value.is_empty());
        check_feature()?;
        let source = match (value("keyTab"), value("ticketCache")) {
            (Some(table), _) if is_set(module, "useKeyTab") => Source::Keytab(keytab(table)?),
            (_, Some(cache)) if is_set(module, "useTicketCache") => Source::Cache(cache.to_owned()),
            _ if is_set(module, "useTicketCache") => Source::Usual,
            _ => {
                return Err(format!(
                    "{MODULE}: expected useKeyTab=true keyTab=\"…\" principal=\"…\", or useTicketCache=true"
                ));
            }
        };
        Ok(Self { principal: value("principal").map(str::to_owned), source })
    }
}
