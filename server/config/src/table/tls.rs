//! Keys for TLS: ports, key stores, trust stores and protocol options (docs/security.md).

use quorate_tls::Secret;

use crate::key::Property::{File, Named, Zookeeper};
use crate::key::{Key, Rule};
use crate::tls::{path, store_type, switch};

const JAVA_TLS: &str = "Quorate does not use Java's TLS implementation";
const NO_OCSP: &str = "Quorate does not query OCSP responders; to reject revoked certificates, replace this key with \
                       crl=true and crl.location under the same prefix";

/// Expands to the same set of keys for each prefix (`ssl.` and `ssl.quorum.`), followed by the other TLS keys.
macro_rules! keys {
    (families { $($prefix:literal, $tls:ident, $ports:literal, $names:literal, $outgoing:literal;)* } others { $($rest:expr,)* }) => {
        &[
            $(
                Key::new(concat!($prefix, "keyStore.location"), Zookeeper, "path", "none",
                    Rule::Text(|s, v| { s.$tls.key.location = path(v); Ok(None) }),
                    concat!("The key store with this server's private key and certificate chain for ", $ports,
                        ", in PEM, PKCS #12 or JKS format."))
                    .java("The format is detected from the content, and all private key formats that OpenSSL writes \
                         are supported."),
                Key::new(concat!($prefix, "keyStore.password"), Zookeeper, "text", "none",
                    Rule::Text(|s, v| { s.$tls.key.password = Some(Secret(v.to_owned())); Ok(None) }),
                    "The password of the key store.").secret(),
                Key::new(concat!($prefix, "keyStore.passwordPath"), Zookeeper, "path", "none",
                    Rule::Text(|s, v| { s.$tls.key.password_path = path(v); Ok(None) }),
                    "A file that contains the key store password. Takes precedence over keyStore.password."),
                Key::new(concat!($prefix, "keyStore.type"), Zookeeper, "", "detected", Rule::Text(store_type),
                    "The format of the key store: PEM, PKCS12 or JKS. Optional."),
                Key::new(concat!($prefix, "trustStore.location"), Zookeeper, "path", "none",
                    Rule::Text(|s, v| { s.$tls.trust.location = path(v); Ok(None) }),
                    concat!("The trust store that verifies peer certificates on ", $ports,
                        ". It holds CA certificates or the peers' own certificates."))
                    .java("Required if peer certificates are verified. ZooKeeper falls back to the JVM's public CAs."),
                Key::new(concat!($prefix, "trustStore.password"), Zookeeper, "text", "none",
                    Rule::Text(|s, v| { s.$tls.trust.password = Some(Secret(v.to_owned())); Ok(None) }),
                    "The password of the trust store.").secret(),
                Key::new(concat!($prefix, "trustStore.passwordPath"), Zookeeper, "path", "none",
                    Rule::Text(|s, v| { s.$tls.trust.password_path = path(v); Ok(None) }),
                    "A file that contains the trust store password. Takes precedence over trustStore.password."),
                Key::new(concat!($prefix, "trustStore.type"), Zookeeper, "", "detected", Rule::Text(store_type),
                    "The format of the trust store: PEM, PKCS12 or JKS. Optional."),
                Key::new(concat!($prefix, "client.keyStore.location"), Zookeeper, "path", "see keyStore",
                    Rule::Text(|s, v| { s.$tls.client_key.location = path(v); Ok(None) }),
                    $outgoing),
                Key::new(concat!($prefix, "client.keyStore.password"), Zookeeper, "text", "none",
                    Rule::Text(|s, v| { s.$tls.client_key.password = Some(Secret(v.to_owned())); Ok(None) }),
                    "The password of that key store.").secret(),
                Key::new(concat!($prefix, "client.keyStore.passwordPath"), Zookeeper, "path", "none",
                    Rule::Text(|s, v| { s.$tls.client_key.password_path = path(v); Ok(None) }),
                    "A file that contains that password. Takes precedence over client.keyStore.password."),
                Key::new(concat!($prefix, "client.keyStore.type"), Zookeeper, "", "detected", Rule::Text(store_type),
                    "The format of that key store: PEM, PKCS12 or JKS. Optional."),
                Key::new(concat!($prefix, "server.trustStore.location"), Zookeeper, "path", "see trustStore",
                    Rule::Text(|s, v| { s.$tls.server_trust.location = path(v); Ok(None) }),
                    concat!("The trust store that verifies those who connect to ", $ports,
                        ". If it is set, trustStore verifies only the servers of outgoing connections.")),
                Key::new(concat!($prefix, "server.trustStore.password"), Zookeeper, "text", "none",
                    Rule::Text(|s, v| { s.$tls.server_trust.password = Some(Secret(v.to_owned())); Ok(None) }),
                    "The password of that trust store.").secret(),
                Key::new(concat!($prefix, "server.trustStore.passwordPath"), Zookeeper, "path", "none",
                    Rule::Text(|s, v| { s.$tls.server_trust.password_path = path(v); Ok(None) }),
                    "A file that contains that password. Takes precedence over server.trustStore.password."),
                Key::new(concat!($prefix, "server.trustStore.type"), Zookeeper, "", "detected", Rule::Text(store_type),
                    "The format of that trust store: PEM, PKCS12 or JKS. Optional."),
                Key::new(concat!($prefix, "protocol"), Zookeeper, "", "see enabledProtocols",
                    Rule::Text(|s, v| s.$tls.set_version(v)),
                    "The highest TLS version to offer if enabledProtocols is not set: TLSv1.2 or TLSv1.3.").strict(),
                Key::new(concat!($prefix, "enabledProtocols"), Zookeeper, "", "TLSv1.2,TLSv1.3",
                    Rule::Text(|s, v| s.$tls.set_versions(v)),
                    "Comma-separated TLS versions to offer: TLSv1.2, TLSv1.3 or both.").strict(),
                Key::new(concat!($prefix, "ciphersuites"), Zookeeper, "", "AES-GCM and ChaCha20",
                    Rule::Text(|s, v| s.$tls.set_suites(v)),
                    "Comma-separated Java names of the cipher suites to offer, in order of preference. The list \
                     covers both TLS versions.").strict()
                    .java("CBC suites are not supported and are skipped."),
                Key::new(concat!($prefix, "clientAuth"), Zookeeper, "", "need",
                    Rule::Text(|s, v| s.$tls.set_client_auth(v)),
                    concat!("Whether peers that connect to ", $ports,
                        " must present a certificate: need (required), want (optional) or none.")).strict(),
                Key::new(concat!($prefix, "hostnameVerification"), Zookeeper, "", "true",
                    Rule::Flag(|s, v| s.$tls.host_names = Some(v)),
                    $names),
                Key::new(concat!($prefix, "clientHostnameVerification"), Zookeeper, "", "see hostnameVerification",
                    Rule::Flag(|s, v| s.$tls.client_host_names = Some(v)),
                    "Whether the certificate of a connecting peer must match the address that it connects \
                     from.").strict()
                    .java("ZooKeeper 3.9.5 compares the certificates of all clients with 127.0.0.1 and localhost."),
                Key::new(concat!($prefix, "allowReverseDnsLookup"), Zookeeper, "", "false",
                    Rule::NoEffect { same: &["false"],
                        why: "Quorate takes host names from the configuration and from certificates, never from \
                         reverse DNS" },
                    "Allows reverse DNS lookups during hostname verification."),
                Key::new(concat!($prefix, "crl"), Zookeeper, "", "false",
                    Rule::Text(|s, v| { s.$tls.crl.enabled = switch(v)?; Ok(None) }),
                    concat!("If true, a certificate is rejected on ", $ports,
                        " unless its CA has a current revocation list (CRL) that does not name it.")).strict()
                    .java("The lists are read from files. ZooKeeper downloads them from the distribution points in \
                     each certificate."),
                Key::new(concat!($prefix, "crl.location"), Zookeeper, "path", "the trust store",
                    Rule::Text(|s, v| { s.$tls.crl.location = path(v); Ok(None) }),
                    "A file or directory with the revocation lists, in PEM or DER format. They are reloaded when they \
                     change. Setting it makes crl true by default.")
                    .java("ZooKeeper ignores this key."),
                Key::new(concat!($prefix, "ocsp"), Zookeeper, "", "false",
                    Rule::Only { values: &["false", ""], why: NO_OCSP },
                    "Checks certificate revocation with OCSP."),
                Key::new(concat!($prefix, "context.supplier.class"), Zookeeper, "class", "none",
                    Rule::Only { values: &[""],
                        why: "Quorate cannot load Java classes; set keyStore.location and trustStore.location \
                         instead" },
                    "A Java class that supplies the SSLContext."),
            )*
            $($rest,)*
        ]
    };
}

#[rustfmt::skip]
pub(super) static KEYS: &[Key] = keys! { families {
    "ssl.", client_tls, "the client ports",
        "Enables hostname verification. If false, clientHostnameVerification has no effect.",
        "The key store that Quorate's commands present in place of keyStore. A server does not use it.";
    "ssl.quorum.", quorum_tls, "the quorum and election ports",
        "Whether a server's certificate must match its host name or address.",
        "The key store that this server presents when it connects to another, in place of keyStore.";
} others {
    Key::new("secureClientPort", File, "port", "none",
        Rule::Int { min: -1, max: 65535, set: |s, v| s.secure_client_port = u16::try_from(v).unwrap_or(0) },
        "The port for TLS client connections. Setting it also enables the `x509` ACL scheme.")
        .java("serverCnxnFactory does not have to be set.")
        .show(|c| c.tls.secure_client.as_ref().map_or("-1".into(), |a| a.port.to_string())),
    Key::new("secureClientPortAddress", File, "host", "any address",
        Rule::Text(|s, v| { s.secure_client_address = super::ensemble::host(v)?; Ok(None) }),
        "The address on which secureClientPort listens."),
    Key::new("client.portUnification", Zookeeper, "", "false", Rule::Flag(|s, v| s.client_port_unification = v),
        "Makes clientPort accept both TLS and plaintext connections."),
    Key::new("sslQuorum", File, "", "false", Rule::Flag(|s, v| s.ssl_quorum = v),
        "Uses TLS for connections to other servers, and requires TLS on connections from them."),
    Key::new("portUnification", File, "", "false", Rule::Flag(|s, v| s.port_unification = v),
        "Makes the quorum and election ports accept both TLS and plaintext, regardless of sslQuorum. Use it during \
         a rolling migration to or from TLS."),
    Key::new("client.certReload", Zookeeper, "", "false", Rule::NoEffect { same: &["true", "false"], why: "" },
        "Reloads the key store and trust store of the client ports when they change. Quorate always does this, \
         regardless of the value."),
    Key::new("sslQuorumReloadCertFiles", File, "", "false", Rule::Flag(|s, v| s.quorum_cert_reload = v),
        "Reloads the quorum key store and trust store when they change."),
    Key::new("metricsProvider.ssl.crl.location", File, "path", "none",
        Rule::Text(|s, v| { s.http.metrics_tls.crl.location = path(v); Ok(None) }),
        "Like ssl.crl.location, for the client certificates on metricsProvider.httpsPort.")
        .java("ZooKeeper ignores this key."),
    Key::new("com.sun.net.ssl.checkRevocation", Named("com.sun.net.ssl.checkRevocation"), "", "false",
        Rule::Text(|s, v| {
            if v.eq_ignore_ascii_case("true") {
                s.client_tls.crl.enabled.get_or_insert(true);
                s.quorum_tls.crl.enabled.get_or_insert(true);
            }
            Ok(None)
        }),
        "Java's switch for revocation checks. If true, ssl.crl and ssl.quorum.crl are true by default."),
    Key::new("fips-mode", Zookeeper, "", "true", Rule::Flag(|s, v| s.fips_mode = v),
        "If set to true, a server does not start with DIGEST-MD5 between servers.")
        .java("ZooKeeper refuses every login with DIGEST-MD5 unless this is false. Quorate accepts those of \
             clients, and warns if the key is set to true."),
    Key::new("ssl.quorum.handshakeDetectionTimeoutMillis", Zookeeper, "ms", "5000",
        Rule::Int { min: 1, max: i32::MAX as i64, set: |s, v| s.quorum_handshake_ms = v },
        "How long another server may take to send its first byte or to complete the TLS handshake."),
    Key::new("ssl.handshakeDetectionTimeoutMillis", Zookeeper, "ms", "5000",
        Rule::NoEffect { same: &["5000"], why: "the timeout for clients is always 10 seconds" },
        "How long a client may take to send its first byte or to complete the TLS handshake."),
    Key::new("ssl.authProvider", Zookeeper, "", "x509",
        Rule::Only { values: &["x509", ""],
            why: "client certificates always authenticate with the x509 scheme; remove this key or set it to x509" },
        "The authentication scheme for client certificates."),
    Key::new("ssl.sslProvider", Zookeeper, "", "JDK", Rule::NoEffect { same: &["JDK"], why: JAVA_TLS },
        "The TLS implementation of ZooKeeper's Netty layer."),
} };
