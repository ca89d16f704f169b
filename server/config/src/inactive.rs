//! Keys of features that are switched off. ZooKeeper never reads them, so an invalid value there is a warning, not an
//! error.

use crate::settings::Settings;

/// The reason why the `ssl.*` keys have no effect.
pub(super) const CLIENT_TLS_OFF: &str = "client TLS is off";

/// Returns why the key `name` has no effect with these settings, or `None` if it may have one.
pub(super) fn reason(name: &str, s: &Settings) -> Option<&'static str> {
    let (is_active, reason) = match name {
        _ if name.starts_with("ssl.quorum.") => {
            (s.ssl_quorum || s.port_unification || s.http.is_secure(), "quorum TLS is off")
        }
        _ if name.starts_with("ssl.") => (s.secure_client_port != 0 || s.client_port_unification, CLIENT_TLS_OFF),
        _ if name.starts_with("admin.") => (s.http.enabled, "the admin server is off"),
        _ if name.starts_with("metricsProvider.ssl.") => (s.http.secure_metrics_port.is_some(), "metrics TLS is off"),
        "metricsProvider.httpPort" | "metricsProvider.exportJvmInfo" => {
            (s.http.exporter == Some(true), "metricsProvider.className does not name the Prometheus provider")
        }
        "security.auth_to_local" => (s.logins.jaas.is_some() || s.logins.users.is_some(), "SASL is off"),
        _ => return None,
    };
    (!is_active).then_some(reason)
}
