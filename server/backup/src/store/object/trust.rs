//! Decides which servers' certificates are trusted.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use quorate_support::input::{self, Limit};
use quorate_tls::{Certificate, now_ms};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};

use super::environment::variable;

/// Where Debian, Red Hat, SUSE, and Alpine or macOS keep their CA certificates.
const SYSTEM_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

type Certificates = Vec<CertificateDer<'static>>;

fn read_bundle(file: impl AsRef<Path>) -> Result<Certificates, String> {
    let name = file.as_ref().display();
    let pem = input::read(&file, Limit::KEY_STORE).map_err(|e| format!("cannot read the CA bundle {name}: {e}"))?;
    let certificates: Vec<_> = CertificateDer::pem_slice_iter(&pem).flatten().collect();
    if certificates.is_empty() {
        return Err(format!("the CA bundle {name} has no PEM certificate"));
    }
    Ok(certificates)
}

/// Returns the TLS settings of a client. It trusts only `bundle` if there is one. Otherwise it trusts the system's CAs,
/// or Mozilla's if the system has none, and those that OpenSSL's variables name.
pub(super) fn configuration(bundle: Option<&str>) -> Result<ClientConfig, String> {
    let (mut roots, mut trusted) = (RootCertStore::empty(), Vec::new());
    if let Some(file) = bundle {
        trusted = read_bundle(file)?;
    } else {
        match SYSTEM_BUNDLES.into_iter().find_map(|file| read_bundle(file).ok()) {
            Some(system) => trusted = system,
            None => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
        }
        if let Some(file) = variable("SSL_CERT_FILE") {
            trusted.extend(read_bundle(file).map_err(|e| format!("SSL_CERT_FILE: {e}"))?);
        }
        // As in OpenSSL, a directory may be missing and may hold other files.
        let directories = variable("SSL_CERT_DIR").unwrap_or_default();
        let files = directories.split(':').flat_map(fs::read_dir).flatten().flatten().map(|entry| entry.path());
        trusted.extend(files.filter(|file| file.is_file()).flat_map(read_bundle).flatten());
    }
    roots.add_parsable_certificates(trusted.iter().cloned());
    let provider = Arc::new(quorate_tls::provider());
    let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build();
    let chains = chains.map_err(|e| format!("the CA bundle has no usable certificate: {e}"))?;
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(|e| e.to_string())?.dangerous();
    Ok(builder.with_custom_certificate_verifier(Arc::new(Verifier { chains, trusted })).with_no_client_auth())
}

/// Also accepts a server whose own certificate is trusted. `openssl req -x509` marks such a certificate as a CA, which
/// the standard verifier rejects for a server.
#[derive(Debug)]
struct Verifier {
    chains: Arc<WebPkiServerVerifier>,
    trusted: Certificates,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if !self.trusted.iter().any(|trusted| trusted == own) {
            return self.chains.verify_server_cert(own, intermediates, name, ocsp, now);
        }
        let certificate = Certificate::read(own).map_err(|_| CertificateError::BadEncoding)?;
        let is_for_host = match name {
            ServerName::IpAddress(ip) => certificate.is_for((*ip).into(), None),
            _ => certificate.is_for_name(&name.to_str()),
        };
        match (certificate.is_valid_at(now_ms()), is_for_host) {
            (true, true) => Ok(ServerCertVerified::assertion()),
            (true, false) => Err(CertificateError::NotValidForName.into()),
            (false, _) if now_ms() < certificate.from => Err(CertificateError::NotValidYet.into()),
            (false, _) => Err(CertificateError::Expired.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}
