//! Keys for the admin server, the web console and the Prometheus metrics.

use quorate_tls::Secret;

use super::no_effect;
use crate::console;
use crate::key::Property::{File, Zookeeper};
use crate::key::{Key, Rule};
use crate::settings::Settings;
use crate::settings::http::{HttpSettings, PROMETHEUS};
use crate::tls::{path, store_type};

const PORT: i64 = u16::MAX as i64;

fn port(v: i64) -> Option<u16> {
    u16::try_from(v).ok()
}

#[rustfmt::skip]
pub(super) static KEYS: &[Key] = &[
    Key::new("admin.enableServer", Zookeeper, "", "true",
        Rule::Flag(|s, v| { s.http.enabled = v; s.http.is_requested = true; }),
        "Enables the admin HTTP server. It listens only on 127.0.0.1 unless this key, admin.serverPort or \
         admin.serverAddress is set.")
        .java("Unless this key is set, ZooKeeper listens on all addresses up to 3.9, and on none from 3.10."),
    Key::new("admin.serverPort", Zookeeper, "port", "8080",
        Rule::Int { min: 0, max: PORT, set: |s, v| { s.http.port = port(v); s.http.is_requested = true; } },
        "The port of the admin server. 0 picks a free port and logs it. If this key is set and the port is in use, \
         the server exits with code 4. If the default port is in use, the server warns and starts without the \
         admin server."),
    Key::new("admin.serverAddress", Zookeeper, "host", "127.0.0.1",
        Rule::Text(|s, v| { s.http.host = host(v); s.http.is_requested |= !v.is_empty(); Ok(None) }),
        "The address on which the admin server listens. If admin.enableServer or admin.serverPort is set, the default \
         is any address. Anyone who can reach it can read sessions, znode paths and the configuration (without \
         secrets)."),
    Key::new("quorate.administrator*", File, "scheme:id", "none",
        Rule::Text(|s, v| s.http.administrators.add(v).map(|()| None)),
        "An identity that may take backups, read changes and act on servers through the admin port, like the super \
         user: digest:USER:HASH, x509:SUBJECT or ip:ADDRESS[/BITS]. Use quorate.administrator.NAME for each of \
         several.").secret(),
    Key::new("admin.commandURL", Zookeeper, "path", "/commands", Rule::Text(commands),
        "The URL path under which the admin commands are served."),
    Key::new("admin.idleTimeout", Zookeeper, "ms", "30000",
        Rule::Int { min: 1, max: i32::MAX as i64, set: |s, v| s.http.idle_ms = v.unsigned_abs() },
        "How long an HTTP connection may be idle, and how long a request may take to arrive.").low(30_000),
    Key::new("admin.forceHttps", Zookeeper, "", "false", Rule::Flag(|s, v| s.http.only_tls = v),
        "Makes the admin server accept only HTTPS. It uses the ssl.quorum.* key store and trust store."),
    Key::new("admin.portUnification", Zookeeper, "", "false", Rule::Flag(|s, v| s.http.both = v),
        "Makes the admin server accept both HTTP and HTTPS on the same port."),
    Key::new("admin.needClientAuth", Zookeeper, "", "false", Rule::Flag(|s, v| s.http.need_certificate = v),
        "Requires clients of the admin server to present a certificate that ssl.quorum.trustStore.* trusts. With \
         admin.portUnification, plain HTTP can reach only the health probes.")
        .java("If this key is true and the admin server has no TLS, the admin server stays off."),
    Key::new("admin.snapshot.enabled", Zookeeper, "", "true", Rule::Flag(|s, v| s.http.snapshots = v),
        "Enables the admin commands `snapshot`, `transactions` and `changes`, and so `quorate backup`."),
    Key::new("admin.rateLimiterIntervalInMS", Zookeeper, "µs", "300000",
        Rule::Int { min: 0, max: i64::MAX, set: |s, v| s.http.snapshot_interval_us = v.unsigned_abs() },
        "The minimum time between two `snapshot` commands. Despite the name, the unit is microseconds, as in \
         ZooKeeper 3.9.5.").low(0),
    Key::new("admin.restore.enabled", Zookeeper, "", "true", Rule::Flag(|s, v| s.http.restore = v),
        "Enables the admin command `restore`, which only an administrator may run.")
        .java("Quorate restores the tree of the whole ensemble through transactions. ZooKeeper replaces the tree of \
             one server."),
    Key::new("quorate.console", File, "", "true", Rule::Flag(|s, v| s.http.console.enabled = v),
        "Enables the web console at /console/ on the admin server."),
    Key::new("quorate.console.hosts", File, "names", "",
        Rule::Text(|s, v| { s.http.console.hosts = console::hosts(v)?; Ok(None) }),
        "Comma-separated host names or addresses under which browsers on other machines may open the console. If \
         empty, only browsers on this machine may. Admin commands that name znodes or change the server accept the \
         same names."),
    Key::new("quorate.console.writes", File, "", "login",
        Rule::Text(|s, v| { s.http.console.writes = console::writes(v)?; Ok(None) }),
        "Who may modify znodes from the console, subject to their ACLs: `login` (authenticated users), `anyone` or \
         `nobody`."),
    Key::new("quorate.console.servers", File, "N=host:port", "",
        Rule::Text(|s, v| { s.http.console.servers = console::servers(v)?; Ok(None) }),
        "Comma-separated addresses of the other members' admin servers. By default the console uses each member's \
         host with this server's admin port."),
    Key::new("metricsProvider.className", File, "class", "none", Rule::Text(provider),
        "Set this to ZooKeeper's PrometheusMetricsProvider class to serve metrics at /metrics. Setting \
         metricsProvider.httpPort without a class has the same effect.")
        .java("An unknown class causes a warning. ZooKeeper exits with code 2."),
    Key::new("metricsProvider.httpPort", File, "port", "7000",
        Rule::Int { min: 0, max: PORT, set: |s, v| s.http.metrics_port = port(v) },
        "The HTTP port for metrics. 0 picks a free port and logs it. As with admin.serverPort, the server does not \
         start if this key is set and the port is in use."),
    Key::new("metricsProvider.httpHost", File, "host", "any address",
        Rule::Text(|s, v| { s.http.metrics_host = host(v); Ok(None) }),
        "The address on which the metrics ports listen."),
    Key::new("metricsProvider.httpsPort", File, "port", "none",
        Rule::Int { min: 0, max: PORT, set: |s, v| s.http.secure_metrics_port = port(v) },
        "The HTTPS port for metrics. It can be used with or without metricsProvider.httpPort. If the two are equal, \
         that port accepts both HTTP and HTTPS."),
    Key::new("metricsProvider.ssl.keyStore.location", File, "path", "none",
        Rule::Text(|s, v| { s.http.metrics_tls.key.location = path(v); Ok(None) }),
        "The key store with the private key and certificate chain for metricsProvider.httpsPort."),
    Key::new("metricsProvider.ssl.keyStore.password", File, "text", "none",
        Rule::Text(|s, v| { s.http.metrics_tls.key.password = Some(Secret(v.to_owned())); Ok(None) }),
        "The password of the key store.").secret(),
    Key::new("metricsProvider.ssl.keyStore.type", File, "", "detected", Rule::Text(store_type),
        "The format of the key store: PEM, PKCS12 or JKS. Optional."),
    Key::new("metricsProvider.ssl.trustStore.location", File, "path", "none",
        Rule::Text(|s, v| { s.http.metrics_tls.trust.location = path(v); Ok(None) }),
        "The trust store that verifies client certificates on metricsProvider.httpsPort."),
    Key::new("metricsProvider.ssl.trustStore.password", File, "text", "none",
        Rule::Text(|s, v| { s.http.metrics_tls.trust.password = Some(Secret(v.to_owned())); Ok(None) }),
        "The password of the trust store.").secret(),
    Key::new("metricsProvider.ssl.trustStore.type", File, "", "detected", Rule::Text(store_type),
        "The format of the trust store: PEM, PKCS12 or JKS. Optional."),
    Key::new("metricsProvider.ssl.need.client.auth", File, "", "true",
        Rule::Flag(|s, v| s.http.metrics_certificates[0] = v),
        "Requires a client certificate on metricsProvider.httpsPort."),
    Key::new("metricsProvider.ssl.want.client.auth", File, "", "true",
        Rule::Flag(|s, v| s.http.metrics_certificates[1] = v),
        "Requests an optional client certificate on metricsProvider.httpsPort if need.client.auth is false."),
    Key::new("metricsProvider.ssl.ciphersuites", File, "", "AES-GCM and ChaCha20",
        Rule::Text(|s, v| s.http.metrics_tls.set_suites(v)),
        "The cipher suites of metricsProvider.httpsPort, in the format of ssl.ciphersuites."),
    Key::new("metricsProvider.ssl.enabledProtocols", File, "", "TLSv1.2,TLSv1.3",
        Rule::Text(|s, v| s.http.metrics_tls.set_versions(v)),
        "The TLS versions of metricsProvider.httpsPort, in the format of ssl.enabledProtocols."),
    Key::new("metricsProvider.exportJvmInfo", File, "", "true", Rule::Flag(|s, v| s.http.process = v),
        "Exports process metrics: CPU time, memory and open files.")
        .java("There are no jvm_* metrics."),
    Key::new("metricsProvider.*", File, "", "",
        no_effect(&[], "it tunes a ZooKeeper internal that Quorate does not have"),
        "Threads, queues and the window of quantiles of ZooKeeper's metrics exporter."),
    Key::new("admin.httpVersion", Zookeeper, "", "11", no_effect(&["11"], "the admin server speaks HTTP/1.1"),
        "The HTTP version of ZooKeeper's admin server."),
];

/// Parses a listen address. Returns `None` for an empty or wildcard address.
fn host(text: &str) -> Option<String> {
    let bare = text.trim_start_matches('[').trim_end_matches(']');
    let any = bare.is_empty() || bare.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_unspecified());
    (!any).then(|| bare.to_owned())
}

fn commands(s: &mut Settings, text: &str) -> Result<Option<String>, String> {
    let path = text.trim_end_matches(['/', '*']);
    if !text.starts_with('/') || text.contains(['?', '#', ' ']) {
        s.http.commands = HttpSettings::default().commands;
        return Ok(Some(format!(
            "\"{text}\" is treated as {}; expected a URL path that starts with a slash",
            s.http.commands
        )));
    }
    path.clone_into(&mut s.http.commands);
    Ok(None)
}

fn provider(s: &mut Settings, class: &str) -> Result<Option<String>, String> {
    // Some products ship the class in a package of their own.
    let is_prometheus = class.ends_with(".PrometheusMetricsProvider");
    s.http.exporter = Some(is_prometheus);
    let is_known = is_prometheus || class.starts_with("org.apache.zookeeper.metrics.impl.");
    Ok((!is_known).then(|| {
        format!(
            "accepted, no effect: Quorate cannot load the Java class {class}; for Prometheus metrics use {PROMETHEUS}"
        )
    }))
}
