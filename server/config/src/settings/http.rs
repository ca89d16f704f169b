//! The parsed values of the `admin.*` and `metricsProvider.*` keys.

use quorate_tls::TlsSettings;

use crate::administrators::Administrators;
use crate::console::Console;

/// The name of ZooKeeper's Prometheus metrics provider class.
pub const PROMETHEUS: &str = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";

/// The HTTP settings as parsed, before defaults that depend on other keys are resolved.
#[derive(Clone, Debug)]
pub struct HttpSettings {
    /// The value of `admin.enableServer`.
    pub enabled: bool,
    /// Whether `admin.serverAddress`, `admin.serverPort` or `admin.enableServer` is set. Otherwise the admin server
    /// stays on loopback.
    pub is_requested: bool,
    /// The values of `quorate.administrator*`.
    pub administrators: Administrators,
    /// The value of `admin.serverPort`.
    pub port: Option<u16>,
    /// The value of `admin.serverAddress`.
    pub host: Option<String>,
    /// The value of `admin.commandURL`.
    pub commands: String,
    /// The value of `admin.idleTimeout`, in ms.
    pub idle_ms: u64,
    /// Whether the admin server accepts only HTTPS (`admin.forceHttps`).
    pub(crate) only_tls: bool,
    /// Whether the admin server accepts both HTTP and HTTPS (`admin.portUnification`).
    pub both: bool,
    /// Whether HTTPS callers must present a certificate (`admin.needClientAuth`).
    pub need_certificate: bool,
    /// Whether `metricsProvider.className` is the Prometheus provider, or `None` if it is unset.
    pub(crate) exporter: Option<bool>,
    /// The value of `metricsProvider.httpPort`.
    pub(crate) metrics_port: Option<u16>,
    /// The value of `metricsProvider.httpHost`.
    pub(crate) metrics_host: Option<String>,
    /// The value of `metricsProvider.httpsPort`.
    pub(crate) secure_metrics_port: Option<u16>,
    /// The values of `metricsProvider.ssl.*`.
    pub(crate) metrics_tls: TlsSettings,
    /// The values of `metricsProvider.ssl.need.client.auth` and `metricsProvider.ssl.want.client.auth`.
    pub(crate) metrics_certificates: [bool; 2],
    /// The value of `metricsProvider.exportJvmInfo`.
    pub process: bool,
    /// The value of `admin.snapshot.enabled`.
    pub snapshots: bool,
    /// The value of `admin.restore.enabled`.
    pub restore: bool,
    /// The value of `admin.rateLimiterIntervalInMS`, which ZooKeeper 3.9.5 treats as microseconds for snapshots.
    pub(crate) snapshot_interval_us: u64,
    /// The values of `quorate.console.*`.
    pub console: Console,
}

impl Default for HttpSettings {
    fn default() -> Self {
        Self {
            enabled: true,
            is_requested: false,
            administrators: Administrators::default(),
            port: None,
            host: None,
            commands: "/commands".to_owned(),
            idle_ms: 30_000,
            only_tls: false,
            both: false,
            need_certificate: false,
            exporter: None,
            metrics_port: None,
            metrics_host: None,
            secure_metrics_port: None,
            metrics_tls: TlsSettings::default(),
            metrics_certificates: [true; 2],
            process: true,
            snapshots: true,
            restore: true,
            snapshot_interval_us: 300_000,
            console: Console::default(),
        }
    }
}
