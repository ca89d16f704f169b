//! Builds the TLS configuration of client commands from their options and the Java client's properties
//! (docs/cli.md#tls).

use std::path::Path;
use std::sync::Arc;

use quorate_tls::{ClientTls, CrlSettings, Secret, StoreProblem};

use crate::args::Tls;
use crate::client::{ClientSettings, Properties};

/// The environment variable with the password for `--cert`. It is not an option because other users can see command
/// lines.
const PASSWORD_VARIABLE: &str = "QUORATE_KEY_PASSWORD";

/// Returns the client's TLS configuration, or `None` for plaintext. `configuration` is a Java client properties file.
pub fn security(options: &Tls, configuration: Option<&Path>) -> Result<Option<Arc<ClientTls>>, String> {
    let properties = Properties::of(configuration)?;
    let ClientSettings { secure, mut tls } = ClientSettings::of(&properties)?;
    if !secure && !options.is_wanted() {
        return Ok(None);
    }
    if let Some(file) = &options.ca {
        tls.trust.location = Some(file.clone());
        tls.trust.password = None;
        tls.trust.password_path = None;
    }
    if let Some(file) = &options.cert {
        let password = std::env::var(PASSWORD_VARIABLE).ok().map(Secret);
        tls.key.location = Some(file.clone());
        tls.key.password = password;
        tls.key.password_path = None;
    }
    if let Some(file) = &options.crl {
        tls.crl = CrlSettings { enabled: Some(true), location: Some(file.clone()) };
    } else if properties.get("com.sun.net.ssl.checkRevocation").is_some_and(|value| value.eq_ignore_ascii_case("true"))
    {
        tls.crl.enabled.get_or_insert(true);
    }
    let mut problem = None;
    let security = ClientTls::load(&tls, options.key.as_deref(), &mut problem).map_err(|error| {
        let hint = if error.key == "crl" {
            ", or pass --crl FILE".to_owned()
        } else if problem == Some(StoreProblem::NoPrivateKey) {
            "; if the key is in a separate file, pass --key FILE".to_owned()
        } else if problem == Some(StoreProblem::Password) {
            format!("; set the password of --cert in the environment variable {PASSWORD_VARIABLE}")
        } else {
            String::new()
        };
        error.what + &hint
    })?;
    Ok(Some(Arc::new(security)))
}
