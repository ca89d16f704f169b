//! Checks which authentication schemes are configured and enforced, and whether any client can satisfy them
//! (docs/protocol/client.md 9.1).

use quorate_core::config::DigestAlgorithm;
use quorate_tls::ClientAuth;

use crate::build::ConfigBuilder;
use crate::settings::Settings;

/// The advice given when SASL is requested but has no users.
const NO_USERS: &str =
    "add a Server section to a JAAS file (java.security.auth.login.config), or set quorate.sasl.users=FILE";

const PACKAGE: &str = "org.apache.zookeeper.server.auth.";

/// Applies a value of `authProvider.*`.
pub(super) fn provider(s: &mut Settings, class: &str) -> Result<Option<String>, String> {
    match class.strip_prefix(PACKAGE) {
        // These two providers are built in.
        Some("DigestAuthenticationProvider" | "IPAuthenticationProvider") => {}
        Some("X509AuthenticationProvider") => s.x509_provider = true,
        Some("SASLAuthenticationProvider") => s.peer.features.auth.sasl = true,
        Some("EnsembleAuthenticationProvider") => {
            s.peer.features.auth.ensemble_names.get_or_insert_default();
        }
        _ => {
            let what = "no client can authenticate with its scheme, and ACL entries of that scheme match no client";
            return Ok(Some(format!("the Java class {class} cannot be loaded: {what}")));
        }
    }
    Ok(None)
}

/// Applies the value of `DigestAuthenticationProvider.digestAlg`.
pub(super) fn digest_algorithm(s: &mut Settings, name: &str) -> Result<Option<String>, String> {
    let algorithm = DigestAlgorithm::named(name).ok_or_else(|| {
        let names: Vec<&str> = DigestAlgorithm::names().collect();
        format!(
            "expected one of {}; stored digest ACLs match only with the algorithm that created them",
            names.join(", ")
        )
    })?;
    s.peer.features.auth.digest_algorithm = algorithm;
    Ok(None)
}

/// Splits a comma-separated list and drops empty items.
pub(super) fn list(text: &str) -> Vec<String> {
    text.split(',').map(crate::properties::trim).filter(|w| !w.is_empty()).map(str::to_owned).collect()
}

impl ConfigBuilder<'_> {
    /// Resolves and checks the authentication settings that depend on several keys.
    pub(super) fn authentication(&mut self) {
        let s = &mut self.settings;
        // A reconfiguration can add a secure port to this server's line.
        let may_get_tls_port = s.peer.features.reconfig && s.client_tls.key.location.is_some();
        let auth = &mut s.peer.features.auth;
        // In ZooKeeper a TLS port enables the x509 provider automatically.
        let tls = s.secure_client_port != 0 || s.client_port_unification;
        auth.x509 = s.x509_provider || tls || may_get_tls_port;
        let x509_without_tls = s.x509_provider && !tls;
        let (sasl, sasl_logins) = (auth.sasl, auth.sasl_logins);
        let names = std::mem::take(&mut self.settings.ensemble_names);
        match &mut self.settings.peer.features.auth.ensemble_names {
            Some(known) => *known = names,
            None if !names.is_empty() => {
                let what = format!(
                    "no effect without the ensemble provider; set \
                     authProvider.N={PACKAGE}EnsembleAuthenticationProvider"
                );
                self.warn("ensembleAuthName", what);
            }
            None => {}
        }
        if x509_without_tls {
            let what = "no client port uses TLS: x509 ACLs are accepted and enforced, but no client can authenticate \
                with x509 on this server; set secureClientPort";
            self.warn("authProvider.*", what);
        }
        match (sasl, sasl_logins) {
            (true, false) => {
                self.warn("authProvider.*", format!("no client can authenticate with the sasl scheme: {NO_USERS}"))
            }
            (false, true) => self.warnings.push(
                "clients can authenticate with SASL, but ACLs cannot use their identities; set \
                 authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
                    .to_owned(),
            ),
            _ => {}
        }
        if self.settings.logins.required {
            // As in ZooKeeper, this key overrides both `enforce.auth.*` keys.
            if !sasl_logins {
                let what = format!("every client will be rejected, because SASL has no users: {NO_USERS}");
                self.warn("sessionRequireClientSASLAuth", what);
            }
            self.settings.peer.features.auth.enforced = vec!["sasl".to_owned()];
        } else {
            self.enforcement();
        }
    }

    /// Checks `enforce.auth.*`. As in ZooKeeper, a scheme needs a provider; if no client can use it, the server starts
    /// and warns.
    fn enforcement(&mut self) {
        let schemes = self.settings.enforced_schemes.clone();
        if !self.settings.enforce_auth {
            if !schemes.is_empty() {
                self.warn("enforce.auth.schemes", "no effect without enforce.auth.enabled=true");
            }
            return;
        }
        let auth = &self.settings.peer.features.auth;
        let key = "enforce.auth.schemes";
        let unknown = schemes.iter().find(|s| *s != "ip" && !auth.proves(s)).cloned();
        let tls = self.settings.secure_client_port != 0 || self.settings.client_port_unification;
        let certificates = tls && self.settings.client_tls.client_auth != ClientAuth::None;
        let usable = schemes.iter().any(|s| match s.as_str() {
            "ip" | "digest" => true,
            "sasl" => auth.sasl_logins,
            "x509" => certificates,
            _ => false,
        });
        if schemes.is_empty() {
            let what = "enforce.auth.schemes is empty; expected at least one scheme, as in digest";
            self.problem("enforce.auth.enabled", what);
        } else if let Some(scheme) = unknown {
            let what = format!(
                "no provider for the scheme {scheme}; expected digest, ip, or one that authProvider.N configures"
            );
            self.problem(key, what);
        } else if !usable {
            let what = format!(
                "every client will be rejected, because none can authenticate by {} on this server; add digest to \
                 the list, configure a TLS port for x509, or for sasl {NO_USERS}",
                schemes.join(" or ")
            );
            self.warn(key, what);
        } else if schemes.iter().any(|s| s == "ip") {
            self.warn(key, "the list includes ip, so nothing is enforced: every connection has an ip identity");
        }
        self.settings.peer.features.auth.enforced = schemes;
    }
}
