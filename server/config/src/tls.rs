//! Decides which ports use TLS and loads their key stores (docs/security.md). An invalid store stops startup.

use std::path::PathBuf;
use std::sync::Arc;

use quorate_core::config::{Ensemble, Member};
use quorate_core::ids::{Millis, Sid};
use quorate_net::is_any;
use quorate_tls::{ClientAuth, HostRules, Keys, PortGroup, TlsSettings};

use crate::ListenAddress;
use crate::build::ConfigBuilder;
use crate::settings::Settings;

/// The TLS configuration of an HTTP port.
#[derive(Clone, Debug)]
pub struct HttpTls {
    /// The port's key store and trust store.
    pub keys: Arc<Keys>,
    /// Whether plaintext connections are rejected.
    pub only: bool,
}

/// The TLS configuration of a server.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    /// The listen address of `secureClientPort`, if it is enabled.
    pub secure_client: Option<ListenAddress>,
    /// The stores for client connections, or `None` if no client port uses TLS.
    pub clients: Option<Arc<Keys>>,
    /// Whether `clientPort` also accepts TLS.
    pub client_port: bool,
    /// The stores for the quorum and election ports, or `None` if those use only plaintext.
    pub servers: Option<Arc<Keys>>,
    /// Whether outgoing connections to other servers use TLS.
    pub dials: bool,
    /// Whether plaintext connections from other servers are accepted.
    pub plain: bool,
    /// Whether the quorum stores are reloaded when they change.
    pub reload: bool,
    /// How long another server may take to complete the TLS handshake, in ms.
    pub handshake_ms: Millis,
    /// The TLS configuration of the admin server, if it uses TLS.
    pub admin: Option<HttpTls>,
    /// The TLS configuration of `metricsProvider.httpsPort`, if it is set.
    pub metrics: Option<HttpTls>,
    /// This server's id, if it is a member of an ensemble.
    sid: Option<Sid>,
}

impl Tls {
    /// Updates the hosts that may connect as servers from the text of a newly active configuration.
    pub fn members(&self, text: &[u8]) {
        if let (Some(keys), Some(ensemble)) = (&self.servers, Ensemble::read(&String::from_utf8_lossy(text))) {
            let own = self.sid.and_then(|sid| ensemble.member(sid));
            keys.set_members(hosts(&ensemble.members), own.map(|own| hosts([own])));
        }
    }

    /// Returns all loaded stores, each with a label for the ports that use it.
    pub fn keys(&self) -> impl Iterator<Item = (&'static str, &Arc<Keys>)> {
        let all = [
            ("clients", self.clients.as_ref()),
            ("servers", self.servers.as_ref()),
            ("admin", self.admin.as_ref().map(|tls| &tls.keys)),
            ("metrics", self.metrics.as_ref().map(|tls| &tls.keys)),
        ];
        all.into_iter().filter_map(|(whose, keys)| Some((whose, keys?)))
    }
}

/// Converts a value to a path. An empty value means no path.
pub(super) fn path(text: &str) -> Option<PathBuf> {
    (!text.is_empty()).then(|| text.into())
}

/// Parses `true` or `false`. An empty value means the default. A misspelling is an error, because it must not turn a
/// security check off.
pub(super) fn switch(text: &str) -> Result<Option<bool>, String> {
    let value = (!text.is_empty()).then(|| text.to_ascii_lowercase().parse());
    value.transpose().map_err(|_| "expected true or false".to_owned())
}

/// Validates a store type. The value is not stored, because the type is detected from the content.
pub(super) fn store_type(_: &mut Settings, text: &str) -> Result<Option<String>, String> {
    match text.to_ascii_uppercase().as_str() {
        "PEM" | "PKCS12" | "JKS" | "" => Ok(None),
        _ => Err("expected PEM, PKCS12 or JKS; convert other formats with `keytool -importkeystore -srckeystore OLD \
             -destkeystore NEW.p12 -deststoretype PKCS12`"
            .to_owned()),
    }
}

impl ConfigBuilder<'_> {
    /// Loads the stores of all ports that use TLS.
    pub(super) fn tls(&mut self, ensemble: Option<&Ensemble>, me: Option<&Member>) -> Tls {
        let s = &self.settings;
        let (secure_port, both) = (s.secure_client_port, s.client_port_unification);
        let host = self.settings.secure_client_address.take();
        if secure_port == 0 && host.is_some() {
            let what = "secureClientPortAddress is set but secureClientPort is not set";
            self.missing("secureClientPort", "secureClientPortAddress", what);
        }
        let secure_client =
            (secure_port != 0).then(|| ListenAddress { host: host.filter(|h| !is_any(h)), port: secure_port });
        let s = &self.settings;
        // A reconfiguration can add a secure port to this server's line. Until then, an invalid store is harmless.
        let on_standby = secure_port == 0 && !both && s.peer.features.reconfig && s.client_tls.key.location.is_some();
        let clients =
            self.family(PortGroup::Clients, s.client_tls.clone(), secure_port != 0, both || on_standby, || HostRules {
                accepted: s.client_tls.client_host_names == Some(true) && s.client_tls.host_names != Some(false),
                ..HostRules::default()
            });
        let clients = match clients {
            LoadResult::Failed(key, what) if on_standby => {
                self.warn(&key, format!("{what}; a secure port that a reconfiguration adds will not open"));
                None
            }
            loaded => self.take(loaded),
        };
        let s = &self.settings;
        let (ssl_quorum, unification) = (s.ssl_quorum, s.port_unification);
        let servers = self.family(PortGroup::Servers, s.quorum_tls.clone(), ssl_quorum, unification, || {
            let checked = s.quorum_tls.host_names != Some(false);
            HostRules {
                dialled: checked,
                accepted: checked && s.quorum_tls.client_host_names != Some(false),
                members: hosts(ensemble.iter().flat_map(|ensemble| &ensemble.members)),
                own: hosts(me),
            }
        });
        // The admin server shares the quorum's key store.
        let servers =
            if self.settings.http.is_secure() { self.take(servers) } else { self.for_ensemble(|it| it.take(servers)) };
        let (admin, metrics) = (self.admin_keys(clients.as_ref()), self.metrics_keys());
        self.warn_about_unchecked_revocation(clients.is_some(), metrics.as_ref());
        Tls {
            secure_client: secure_client.filter(|_| clients.is_some()),
            client_port: both && clients.is_some(),
            clients,
            dials: ssl_quorum,
            plain: unification || !ssl_quorum,
            servers: servers.filter(|_| ensemble.is_some()),
            reload: self.settings.quorum_cert_reload,
            handshake_ms: self.settings.quorum_handshake_ms,
            admin,
            metrics,
            sid: me.map(|me| me.sid),
        }
    }

    /// Warns where the settings suggest that revoked certificates are rejected, but a port would accept them.
    fn warn_about_unchecked_revocation(&mut self, has_client_tls: bool, metrics: Option<&HttpTls>) {
        let s = &self.settings;
        let (client, quorum) = (s.client_tls.crl.clone(), s.quorum_tls.crl.clone());
        let metrics_are_unchecked = !s.http.metrics_tls.crl.is_enabled()
            && metrics.is_some_and(|tls| tls.keys.client_auth() != ClientAuth::None);
        let admin_is_unchecked = s.http.need_certificate && s.http.is_secure() && !quorum.is_enabled();
        if client.is_enabled() && !has_client_tls {
            self.warn("ssl.crl", "ignored because client TLS is off");
        }
        if admin_is_unchecked && client.is_enabled() && has_client_tls {
            let what = "a revoked certificate gives no identity on the admin port, but can still connect and read \
                        statistics if the servers' own trust store has its CA; set ssl.quorum.crl.location";
            self.warn("admin.needClientAuth", what);
        }
        if metrics_are_unchecked && (client.is_enabled() || quorum.is_enabled()) {
            let what = "revoked certificates are accepted on this port; set metricsProvider.ssl.crl.location";
            self.warn("metricsProvider.httpsPort", what);
        }
        for (prefix, crl) in [("ssl.", client), ("ssl.quorum.", quorum)] {
            if crl.location.is_some() && !crl.is_enabled() {
                self.warn(&format!("{prefix}crl.location"), format!("no effect, because {prefix}crl is false"));
            }
        }
    }

    /// Loads the admin server's stores. As in ZooKeeper, it uses the `ssl.quorum.*` settings.
    fn admin_keys(&mut self, clients: Option<&Arc<Keys>>) -> Option<HttpTls> {
        let (http, only) = (&self.settings.http, self.settings.http.only_tls);
        if !http.is_secure() {
            if http.enabled && http.need_certificate {
                let what =
                    "the admin server is disabled because client certificates require TLS; set admin.forceHttps=true";
                self.warn("admin.needClientAuth", what);
            }
            return None;
        }
        let client_auth = if http.need_certificate { ClientAuth::Need } else { ClientAuth::None };
        let settings = TlsSettings { client_auth, ..self.settings.quorum_tls.clone() };
        // The console and a restore need one certificate that both this port and the client ports accept, also if the
        // servers have a CA of their own. A trust store that is named for callers is the only one for them.
        let has_own_callers = settings.server_trust.location.is_some();
        let guests = clients.filter(|keys| keys.client_auth() != ClientAuth::None && !has_own_callers);
        self.http_keys(PortGroup::Admin, settings, only, guests.cloned())
    }

    fn metrics_keys(&mut self) -> Option<HttpTls> {
        let http = &self.settings.http;
        http.secure_metrics_port?;
        let client_auth = match http.metrics_certificates {
            [true, _] => ClientAuth::Need,
            [false, true] => ClientAuth::Want,
            [false, false] => ClientAuth::None,
        };
        let settings = TlsSettings { client_auth, ..http.metrics_tls.clone() };
        self.http_keys(PortGroup::Metrics, settings, !http.shares_metrics_port(), None)
    }

    fn http_keys(
        &mut self,
        family: PortGroup,
        settings: TlsSettings,
        only: bool,
        guests: Option<Arc<Keys>>,
    ) -> Option<HttpTls> {
        let loading = match Keys::load_with_guests(family, settings, HostRules::default(), guests) {
            Ok(keys) => LoadResult::Loaded(Arc::new(keys)),
            Err(error) => LoadResult::Failed(format!("{}{}", family.prefix(), error.key), error.what),
        };
        self.take(loading).map(|keys| HttpTls { keys, only })
    }

    /// Loads the stores of one group of ports if they use TLS. With port unification a missing key store is only a
    /// warning, because that is the first step of a migration to TLS.
    fn family(
        &self,
        family: PortGroup,
        settings: TlsSettings,
        only: bool,
        unified: bool,
        hosts: impl FnOnce() -> HostRules,
    ) -> LoadResult {
        let prefix = family.prefix();
        let location = format!("{prefix}keyStore.location");
        if !only && !unified {
            let what = match family {
                PortGroup::Clients => "no effect without secureClientPort or client.portUnification=true",
                _ if self.settings.http.is_secure() => return LoadResult::Unused(None),
                _ => "no effect without sslQuorum=true or portUnification=true",
            };
            return LoadResult::Unused(settings.key.location.map(|_| (location, what)));
        }
        if settings.key.location.is_none() && (!only || family == PortGroup::Clients) {
            let (key, what) = match family {
                // Earlier releases had no TLS and started with such a configuration, so this stays a warning.
                PortGroup::Clients if only => {
                    ("secureClientPort", "nothing listens on this port: ssl.keyStore.location is not set")
                }
                PortGroup::Clients => {
                    ("client.portUnification", "TLS connections are not accepted yet: no key store is configured")
                }
                _ => ("portUnification", "TLS connections are not accepted yet: no key store is configured"),
            };
            return LoadResult::Unused(Some((key.to_owned(), what)));
        }
        match Keys::load(family, settings, hosts()) {
            Ok(keys) => LoadResult::Loaded(Arc::new(keys)),
            Err(error) => LoadResult::Failed(format!("{prefix}{}", error.key), error.what),
        }
    }

    fn take(&mut self, loading: LoadResult) -> Option<Arc<Keys>> {
        match loading {
            LoadResult::Loaded(keys) => return Some(keys),
            LoadResult::Unused(Some((key, what))) => self.warn(&key, what),
            LoadResult::Unused(None) => {}
            LoadResult::Failed(key, what) if self.origins.contains_key(&*key) => self.problem(&key, what),
            LoadResult::Failed(key, what) => self.problem("", format!("{key} {what}")),
        }
        None
    }
}

/// The result of loading the stores of one group of ports.
enum LoadResult {
    Loaded(Arc<Keys>),
    /// The stores are not used. Holds a key and a warning about it, if there is one.
    Unused(Option<(String, &'static str)>),
    Failed(String, String),
}

/// Returns the distinct hosts in the server lines.
fn hosts<'a>(members: impl IntoIterator<Item = &'a Member>) -> Vec<String> {
    let addresses = members.into_iter().flat_map(|m| m.quorum_addresses());
    let mut hosts: Vec<String> = addresses
        .filter_map(|address| address.rsplit_once(':'))
        .map(|(host, _)| host.trim_matches(['[', ']']).to_owned())
        .collect();
    hosts.sort();
    hosts.dedup();
    hosts
}
