//! The client side of TLS, for `quorate cli` and other commands that connect to a server.

use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription as Alert, CertificateError, ClientConfig, ClientConnection, Error, StreamOwned};

use crate::identity::Identities;
use crate::path::{Role, describe};
use crate::revocation::Revocation;
use crate::settings::{ClientAuth, TlsSettings, provider};
use crate::trust::Trust;
use crate::{Certificate, StoreProblem, TlsConfigError};

/// A client's TLS configuration: the CAs that it trusts and the certificate that it presents.
#[derive(Clone, Debug)]
pub struct ClientTls {
    config: Arc<ClientConfig>,
    /// Whether the server's certificate must match the host name.
    verify_host_name: bool,
    /// The subject of the client certificate, if there is one.
    client_subject: Option<String>,
}

/// A client connection that uses TLS.
type TlsStream = StreamOwned<ClientConnection, TcpStream>;

impl ClientTls {
    /// Loads the trust store and the client certificate. `key` names the private key file if the certificate file has
    /// no key.
    pub fn new(settings: &TlsSettings, key: Option<&Path>) -> Result<Self, TlsConfigError> {
        Self::load(settings, key, &mut None)
    }

    /// Like [`Self::new`]. On a failure, it also sets `problem` if the key store has one of those problems.
    pub fn load(
        settings: &TlsSettings,
        key: Option<&Path>,
        problem: &mut Option<StoreProblem>,
    ) -> Result<Self, TlsConfigError> {
        let error_for = |key| move |what| TlsConfigError { key, what };
        let provider =
            Arc::new(rustls::crypto::CryptoProvider { cipher_suites: settings.cipher_suites(), ..provider() });
        let location = settings.trust.location.as_deref().ok_or_else(|| TlsConfigError {
            key: "trustStore.location",
            what: "no CA certificate is configured; pass --ca FILE with the server's certificate or its CA (--ca \
                 /etc/ssl/certs/ca-certificates.crt uses the system's CAs)"
                .to_owned(),
        })?;
        let trusted = settings.trust.read_trusted(location, false).map_err(error_for("trustStore.location"))?;
        let trust = Trust::new(trusted, ClientAuth::None, Revocation::load(&settings.crl, Some(location))?)
            .map_err(error_for("trustStore.location"))?;
        let verifier: Arc<dyn ServerCertVerifier> = Arc::new(trust);
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&settings.protocol_versions())
            .map_err(|e| TlsConfigError { key: "ciphersuites", what: e.to_string() })?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let (mut config, client_subject) = match settings.key.location.as_deref() {
            None => (builder.with_no_client_auth(), None),
            Some(location) => {
                let identities = Identities::load(&settings.key, location, key).map_err(|error| {
                    *problem = error.problem;
                    error_for("keyStore.location")(error.what)
                })?;
                let leaf = &identities.preferred(Role::Client)[0];
                let subject = Certificate::read(leaf).map_err(error_for("keyStore.location"))?.subject;
                (builder.with_client_cert_resolver(Arc::new(identities)), Some(subject))
            }
        };
        config.resumption = Resumption::disabled();
        Ok(Self { config: Arc::new(config), verify_host_name: settings.host_names != Some(false), client_subject })
    }

    /// Performs the TLS handshake and verifies that the server's certificate matches `host`. The stream's timeouts
    /// apply.
    pub fn secure(&self, mut stream: TcpStream, host: &str) -> Result<TlsStream, String> {
        let bare = quorate_net::without_zone(host);
        // A host that is not a valid SNI name is replaced with `localhost`. The real name is still verified below.
        let name = ServerName::try_from(bare.to_owned()).or_else(|_| ServerName::try_from("localhost"));
        let name = name.map_err(|e| e.to_string())?;
        let mut conn = ClientConnection::new(Arc::clone(&self.config), name).map_err(|e| e.to_string())?;
        while conn.is_handshaking() {
            conn.complete_io(&mut stream).map_err(|e| match e.get_ref().and_then(|e| e.downcast_ref()) {
                Some(e) => self.explain(e),
                None => {
                    format!("TLS handshake failed ({e}); check that this is the server's TLS port (secureClientPort)")
                }
            })?;
        }
        let certificate =
            conn.peer_certificates().and_then(|all| all.first()).ok_or("the server presented no certificate")?;
        if self.verify_host_name && !Certificate::is_for_server(certificate, bare) {
            let certificate = Certificate::read(certificate)?;
            let (subject, hosts) = (&certificate.subject, certificate.hosts_text());
            return Err(format!(
                "the certificate of {subject} is not valid for {host}, only for [{hosts}]; connect to one of those \
                 hosts, or issue a new server certificate. An address counts only as an alternative name, and a \
                 wildcard only before a dot"
            ));
        }
        Ok(StreamOwned::new(conn, stream))
    }

    /// Describes a TLS error and how to fix it.
    #[must_use]
    pub fn explain(&self, e: &Error) -> String {
        match e {
            Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
                "the server's certificate is not signed by a trusted CA; pass its CA with --ca FILE".to_owned()
            }
            Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
                "the server's certificate has expired".to_owned()
            }
            Error::InvalidCertificate(why) => format!("the server's certificate was rejected: {}", describe(why)),
            Error::AlertReceived(
                Alert::CertificateRequired | Alert::BadCertificate | Alert::UnknownCA | Alert::CertificateUnknown,
            ) => match &self.client_subject {
                None => {
                    "the server requires a client certificate; pass --cert FILE, and --key FILE if the key is in a \
                     separate file"
                        .to_owned()
                }
                Some(subject) => format!(
                    "the server does not accept the certificate of {subject}: its trust store must contain that \
                     certificate or its CA, which must not have revoked it; see the server's log for the reason"
                ),
            },
            Error::AlertReceived(Alert::CertificateRevoked) => {
                format!("the certificate of {} is revoked", self.client_subject.as_deref().unwrap_or("this client"))
            }
            Error::AlertReceived(Alert::CertificateExpired) => {
                format!("the certificate of {} has expired", self.client_subject.as_deref().unwrap_or("this client"))
            }
            Error::AlertReceived(Alert::ProtocolVersion | Alert::HandshakeFailure) => {
                "the server and this client have no TLS version or cipher suite in common".to_owned()
            }
            Error::InvalidMessage(_) => {
                "this port uses plaintext; connect to the TLS port, or connect without TLS".to_owned()
            }
            e => e.to_string(),
        }
    }
}
