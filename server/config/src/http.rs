//! The configuration of the HTTP ports (docs/http.md), and redaction of the configuration that they expose.

use std::time::Duration;

use quorate_net::Bind;

use crate::administrators::Administrators;
use crate::console::Console;
pub use crate::settings::http::{HttpSettings, PROMETHEUS};
use crate::{ServerConfig, properties, table};

/// The placeholder for a redacted value.
pub(crate) const REDACTED: &str = "***";
/// Substrings that mark a key as secret, whether or not the key is known.
const SECRET_MARKERS: [&str; 5] = ["passw", "secret", "superdigest", "credential", "token="];

/// The listen address of an HTTP port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpPort {
    /// The host and port to bind.
    pub bind: Bind,
    /// Whether the port was set explicitly, in which case failing to bind it is fatal. A default port may be in use by
    /// another server on the same machine.
    pub named: bool,
}

/// The resolved configuration of the admin server and the metrics ports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Http {
    /// The port of the admin server, if it is enabled.
    pub admin: Option<HttpPort>,
    /// Whether the admin server listens only on loopback because no key asks for more.
    pub is_local_by_default: bool,
    /// Who is an administrator besides the super user.
    pub administrators: Administrators,
    /// The HTTP port for Prometheus metrics, if enabled.
    pub metrics: Option<HttpPort>,
    /// The HTTPS port for Prometheus metrics, if enabled.
    pub secure_metrics: Option<HttpPort>,
    /// The URL path of the admin commands, without a trailing slash (`admin.commandURL`).
    pub commands: String,
    /// How long a connection may be idle (`admin.idleTimeout`).
    pub idle: Duration,
    /// Whether process metrics are exported (`metricsProvider.exportJvmInfo`).
    pub process: bool,
    /// Whether administrators may download a snapshot (`admin.snapshot.enabled`).
    pub snapshots: bool,
    /// Whether administrators may restore a snapshot (`admin.restore.enabled`).
    pub restore: bool,
    /// The minimum time between two snapshot commands (`admin.rateLimiterIntervalInMS`).
    pub snapshot_interval: Duration,
    /// Whether callers without a client certificate are limited to the health probes (`admin.needClientAuth`).
    pub need_certificate: bool,
    /// The configuration of the web console (`quorate.console.*`).
    pub console: Console,
}

impl HttpSettings {
    /// Whether the admin server is enabled and accepts TLS.
    #[must_use]
    pub const fn is_secure(&self) -> bool {
        self.enabled && (self.only_tls || self.both)
    }
    /// Whether one port serves the metrics over both HTTP and HTTPS.
    pub(crate) fn shares_metrics_port(&self) -> bool {
        self.secure_metrics_port.is_some_and(|port| port != 0 && self.metrics_port == Some(port))
    }
    /// Resolves the settings into the ports to open.
    #[must_use]
    pub fn finish(self) -> Http {
        let port = |host, port: Option<u16>, default| HttpPort {
            bind: Bind { host, port: port.unwrap_or(default) },
            named: port.is_some(),
        };
        // Without TLS no caller could present the required certificate.
        let admin = self.enabled && (!self.need_certificate || self.is_secure());
        // Setting a port enables the metrics. If only the HTTPS port is set, no HTTP port is opened.
        let ports = [self.metrics_port, self.secure_metrics_port];
        let exports = self.exporter.unwrap_or(ports != [None; 2]);
        let metrics = exports && (self.metrics_port.is_some() || self.secure_metrics_port.is_none());
        let metrics = metrics && !self.shares_metrics_port();
        let host = if self.is_requested { self.host } else { Some("127.0.0.1".to_owned()) };
        Http {
            admin: admin.then(|| port(host, self.port, 8080)),
            is_local_by_default: admin && !self.is_requested,
            administrators: self.administrators,
            metrics: metrics.then(|| port(self.metrics_host.clone(), self.metrics_port, 7000)),
            secure_metrics: self
                .secure_metrics_port
                .filter(|_| exports)
                .map(|named| port(self.metrics_host, Some(named), named)),
            commands: self.commands,
            idle: Duration::from_millis(self.idle_ms),
            process: self.process,
            snapshots: self.snapshots,
            restore: self.restore,
            snapshot_interval: Duration::from_micros(self.snapshot_interval_us),
            need_certificate: self.need_certificate,
            console: self.console,
        }
    }
}

impl ServerConfig {
    /// Whether the TLS port is the only client port.
    pub const fn clients_need_tls(&self) -> bool {
        self.client.is_none() && self.tls.secure_client.is_some()
    }

    /// Whether the client ports reject some clients, regardless of ACLs.
    pub fn restricts_clients(&self) -> bool {
        self.clients_need_tls() || !self.peer.features.auth.enforced.is_empty()
    }
}

/// Whether the value of a key must be redacted.
#[must_use]
pub fn is_secret(written: &str) -> bool {
    table::find(written).is_some_and(|key| key.secret) || mentions_secret(written)
}

fn mentions_secret(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    SECRET_MARKERS.iter().any(|part| lower.contains(part))
}

/// Returns the text of a configuration file with comments removed and secrets redacted.
///
/// Only the values of known keys are shown, because a mistyped line may hold a password. An unknown key is shown only
/// if it looks like a key name.
#[must_use]
pub(crate) fn without_secrets(text: &str) -> String {
    let mut out = Vec::new();
    let mut lines = properties::natural_lines(text);
    while let Some(line) = lines.next() {
        let mut logical = line.trim_start_matches(properties::is_blank).to_owned();
        if logical.starts_with(['#', '!']) {
            continue;
        }
        let mut raw = vec![line];
        while raw.last().is_some_and(|last| properties::continues(last)) {
            logical.pop();
            let Some(next) = lines.next() else { break };
            logical.push_str(next.trim_start_matches(properties::is_blank));
            raw.push(next);
        }
        // Omit lines that cannot be parsed. A server does not start with such a file anyway.
        let Ok((key, value)) = properties::split(&logical) else { continue };
        let is_known =
            table::find(&key).is_some() || ["server.", "group.", "weight."].iter().any(|p| key.starts_with(p));
        // In this format a trailing comment or an accidentally continued line is part of the value, and may hold a
        // secret.
        let hides_more =
            value.contains([' ', '\t']) && value.contains('#') || mentions_secret(&value) && value.contains('=');
        if logical.is_empty() || is_known && !is_secret(&key) && !hides_more {
            out.extend(raw.into_iter().map(str::to_owned));
        } else if is_known || !value.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)) {
            out.push(format!("{key}={REDACTED}"));
        }
    }
    out.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_redacted() {
        let text = "tickTime=2000\r\n# ssl.keyStore.password=hunter2\nssl.quorum.keyStore.password : hun\\\n  ter2\n\
                    DigestAuthenticationProvider.superDigest=super:hunter2\nmy.Password hunter2\n# a comment\n\
                    dataDir=/a\\\n  b\n! super:hunter2\nssl.keyStore.pwd=hunter2\nhunter2\nserver.1=a:1:2\n\
                    dataLogDir=/c # hunter2\nssl.keyStore.location=/k\\\nssl.keyStore.password=hunter2\n";
        let want = "tickTime=2000\nssl.quorum.keyStore.password=***\nDigestAuthenticationProvider.superDigest=***\n\
                    my.Password=***\ndataDir=/a\\\n  b\nssl.keyStore.pwd=***\nserver.1=a:1:2\ndataLogDir=***\n\
                    ssl.keyStore.location=***\n";
        assert_eq!(without_secrets(text), want);
    }

    #[test]
    fn ports() {
        let http = HttpSettings::default().finish();
        assert_eq!(
            http.admin,
            Some(HttpPort { bind: Bind { host: Some("127.0.0.1".into()), port: 8080 }, named: false })
        );
        assert_eq!(http.metrics, None);
        let named = HttpSettings { metrics_port: Some(9), port: Some(0), ..HttpSettings::default() }.finish();
        assert!(named.metrics.is_some_and(|m| m.named && m.bind.port == 9) && named.admin.is_some_and(|a| a.named));
        let class = HttpSettings { exporter: Some(true), need_certificate: true, ..HttpSettings::default() }.finish();
        assert!(class.metrics.is_some_and(|m| !m.named && m.bind.port == 7000) && class.admin.is_none());
        let other = HttpSettings { exporter: Some(false), metrics_port: Some(9), ..HttpSettings::default() }.finish();
        assert_eq!(other.metrics, None);
        let secure = HttpSettings { secure_metrics_port: Some(9), ..HttpSettings::default() }.finish();
        assert!(secure.metrics.is_none() && secure.secure_metrics.is_some_and(|m| m.named && m.bind.port == 9));
    }
}
