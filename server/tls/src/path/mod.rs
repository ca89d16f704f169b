//! Decides whether a peer's certificate is trusted, with the verdicts of Java, which ZooKeeper uses.
//!
//! A library finds and validates the path. This module adds what that leaves out: pinned certificates, key usage, which
//! trusted certificates may sign others, and revocation. OpenSSL's validator would add a system library or Perl to
//! every build. The cases in `server/tests/vectors/security/pki` run against both servers.

pub(super) mod library;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use rustls::{CertificateError, OtherError};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;
use x509_parser::x509::{SubjectPublicKeyInfo, X509Version};

use crate::name;
use crate::signature::{Algorithm, PublicKey};

/// The maximum number of certificates that a peer may send, as in Java.
pub(super) const CHAIN_MAX: usize = 10;
/// Key usage, policy constraints and extended key usage. If one were unreadable, it would restrict nothing.
const RESTRICTIONS: &[&str] = &["2.5.29.15", "2.5.29.36", "2.5.29.37"];
/// Server Gated Cryptography of Microsoft and Netscape, which Java accepts in place of serverAuth.
const GATED_SERVER: &[&str] = &["1.3.6.1.4.1.311.10.3.3", "2.16.840.1.113730.4.1"];

/// Returns the content of the certificate's extension that parses as `ParsedExtension::$variant`.
macro_rules! extension {
    ($certificate:expr, $variant:ident) => {
        $certificate.extensions().iter().find_map(|extension| match extension.parsed_extension() {
            x509_parser::extensions::ParsedExtension::$variant(content) => Some(content),
            _ => None,
        })
    };
}
pub(super) use extension;

/// The side of a TLS connection that presents a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    Client,
    Server,
}

/// The reason for a rejection. rustls prints it with `Debug`.
struct Reason(String);

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Reason {}

/// Builds the error for a rejected certificate. `predicate` completes the sentence "the certificate X ...".
pub(super) fn rejected(certificate: &X509Certificate<'_>, predicate: &str) -> CertificateError {
    other(format!("the certificate {:?} {predicate}", name::text(certificate.subject())))
}

fn other(reason: String) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(Reason(reason))))
}

/// Describes why a certificate was rejected. rustls prints most reasons as `Debug` text.
pub(super) fn describe(error: &CertificateError) -> String {
    match error {
        CertificateError::Other(reason) => reason.to_string(),
        CertificateError::UnknownIssuer => "unknown issuer: no certificate in the trust store signed it".to_owned(),
        CertificateError::BadEncoding => "the certificate is malformed or has no subject".to_owned(),
        CertificateError::BadSignature => "the handshake signature does not match the certificate's key".to_owned(),
        other => other.to_string(),
    }
}

/// Parses a certificate, and rejects what Java's parser rejects.
pub(super) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    let Ok(([], certificate)) = X509Certificate::from_der(der) else { return Err(CertificateError::BadEncoding) };
    if certificate.extensions_map().is_err() {
        return Err(rejected(&certificate, "has the same extension twice"));
    }
    if certificate.signature_algorithm.algorithm != certificate.signature.algorithm {
        return Err(rejected(&certificate, "names two different signature algorithms"));
    }
    Ok(certificate)
}

/// Decides whether certificates are revoked.
pub(super) trait RevocationCheck {
    /// Checks that `issuer`, which signed `certificate`, has a current list that does not revoke it.
    fn check_issued(
        &self,
        certificate: &X509Certificate<'_>,
        issuer: &X509Certificate<'_>,
        now: UnixTime,
    ) -> Result<(), CertificateError>;

    /// Checks that no list revokes a certificate of the trust store. It is trusted as it is, so it needs no list.
    /// `issuer` is `None` if the trust store lacks the issuer.
    fn check_trusted(
        &self,
        certificate: &X509Certificate<'_>,
        issuer: Option<&X509Certificate<'_>>,
    ) -> Result<(), CertificateError>;
}

/// The certificates of a trust store.
#[derive(Debug)]
pub(super) struct Anchors {
    certificates: Vec<CertificateDer<'static>>,
    /// The same, in the library's form.
    anchors: Vec<TrustAnchor<'static>>,
}

impl Anchors {
    pub(super) fn new(certificates: Vec<CertificateDer<'static>>) -> Result<Self, CertificateError> {
        let anchor = |der: &CertificateDer<'_>| parse(der).map(|it| library::anchor(it.subject(), it.public_key()));
        Ok(Self { anchors: certificates.iter().map(anchor).collect::<Result<_, _>>()?, certificates })
    }

    pub(super) fn certificates(&self) -> Vec<X509Certificate<'_>> {
        self.certificates.iter().filter_map(|der| parse(der).ok()).collect()
    }

    /// Checks that neither a trust anchor nor one of its issuers in the trust store is revoked. Java skips this, but
    /// trust stores often hold a CA's whole chain, and a revoked intermediate CA must not stay trusted for that reason.
    fn check_not_revoked(
        &self,
        anchor: &X509Certificate<'_>,
        revocation: &dyn RevocationCheck,
    ) -> Result<(), CertificateError> {
        let mut certificate = anchor.clone();
        for _ in 0..CHAIN_MAX {
            let name = name::canonical(certificate.issuer());
            if name == name::canonical(certificate.subject()) {
                break;
            }
            let named = self.anchors.iter().zip(&self.certificates).filter(|(anchor, _)| *anchor.subject == name);
            let issuer = named
                .filter_map(|(_, der)| parse(der).ok())
                .find(|issuer| check_signature(&certificate, issuer.public_key()).is_ok());
            revocation.check_trusted(&certificate, issuer.as_ref())?;
            let Some(issuer) = issuer else { break };
            certificate = issuer;
        }
        Ok(())
    }

    /// Returns the encoded subjects, without duplicates.
    pub(super) fn subjects(&self) -> Vec<Vec<u8>> {
        let mut subjects: Vec<_> =
            self.certificates().iter().map(|certificate| certificate.subject().as_raw().to_vec()).collect();
        subjects.sort();
        subjects.dedup();
        subjects
    }

    /// Validates the certificate of a peer. `others` are the other certificates that it sent, in any order.
    pub(super) fn validate(
        &self,
        leaf_der: &[u8],
        others: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
        revocation: Option<&dyn RevocationCheck>,
    ) -> Result<(), CertificateError> {
        if others.len() >= CHAIN_MAX {
            return Err(other(format!("the chain has {} certificates; the limit is {CHAIN_MAX}", others.len() + 1)));
        }
        let leaf = parse(leaf_der)?;
        // RFC 5280, section 4.1.2.6: only a critical alternative name can replace the subject.
        let alternative = leaf.subject_alternative_name().ok().flatten();
        if leaf.subject().iter_rdn().next().is_none() && !alternative.is_some_and(|names| names.critical) {
            return Err(CertificateError::BadEncoding);
        }
        PublicKey::of(leaf.public_key()).map_err(|what| rejected(&leaf, &format!("has a key that uses {what}")))?;
        // A pinned certificate is a trust anchor: it needs no path, and neither its dates nor its usage are checked.
        if self.certificates.iter().any(|anchor| anchor.as_ref() == leaf_der) {
            return revocation.map_or(Ok(()), |revocation| self.check_not_revoked(&leaf, revocation));
        }
        let chain: Vec<_> =
            [Ok(leaf)].into_iter().chain(others.iter().map(|der| parse(der))).collect::<Result<_, _>>()?;
        library::find_path(&chain, &self.anchors, now, check_signature, |path, anchor| {
            let anchor = parse(&self.certificates[anchor])?;
            check_anchor(&anchor)?;
            check_key_id(path[path.len() - 1], &anchor)?;
            path.iter().try_for_each(|certificate| check_restrictions(certificate))?;
            path[1..].iter().try_for_each(|issuer| check_issuer(issuer))?;
            let Some(revocation) = revocation else { return Ok(()) };
            // From the anchor down, so that a revoked CA is named as the cause.
            self.check_not_revoked(&anchor, revocation)?;
            let issuer = |at: usize| path.get(at + 1).copied().unwrap_or(&anchor);
            (0..path.len()).rev().try_for_each(|at| revocation.check_issued(path[at], issuer(at), now))
        })?;
        check_usage(&chain[0], role).map_err(|predicate| rejected(&chain[0], &predicate))
    }
}

/// Checks that `key`, which is that of an issuer with the right name, signed `certificate`.
pub(super) fn check_signature(
    certificate: &X509Certificate<'_>,
    key: &SubjectPublicKeyInfo<'_>,
) -> Result<(), CertificateError> {
    let algorithm = Algorithm::of(&certificate.signature)
        .map_err(|what| rejected(certificate, &format!("is signed with {what}")))?;
    let key =
        PublicKey::of(key).map_err(|what| rejected(certificate, &format!("is signed by a key that uses {what}")))?;
    if key.verifies(algorithm, certificate.tbs_certificate.as_ref(), &certificate.signature_value.data) {
        return Ok(());
    }
    let issuer = name::text(certificate.issuer());
    Err(rejected(certificate, &format!("was not signed by the key of {issuer:?}; another CA may have the same name")))
}

/// Checks that a trust anchor may issue certificates. As in Java, its dates and its other constraints do not apply.
pub(super) fn check_anchor(anchor: &X509Certificate<'_>) -> Result<(), CertificateError> {
    // Before version 3 a certificate has no way to say that it is a CA.
    if anchor.version() == X509Version::V3 { check_issuer(anchor) } else { Ok(()) }
}

/// Checks that a certificate does not name another key than that of the trust anchor. As in Java, this does not apply
/// to intermediate CAs.
fn check_key_id(certificate: &X509Certificate<'_>, anchor: &X509Certificate<'_>) -> Result<(), CertificateError> {
    let named = extension!(certificate, AuthorityKeyIdentifier).and_then(|id| id.key_identifier.as_ref());
    if named.zip(extension!(anchor, SubjectKeyIdentifier)).is_some_and(|(named, own)| named != own) {
        let anchor = name::text(anchor.subject());
        return Err(rejected(certificate, &format!("has an authority key identifier that is not that of {anchor:?}")));
    }
    Ok(())
}

fn check_issuer(issuer: &X509Certificate<'_>) -> Result<(), CertificateError> {
    if !extension!(issuer, BasicConstraints).is_some_and(|constraints| constraints.ca) {
        return Err(rejected(issuer, "signed another certificate but is not a CA: it lacks basicConstraints CA:TRUE"));
    }
    if extension!(issuer, KeyUsage).is_some_and(|usage| !usage.key_cert_sign()) {
        return Err(rejected(issuer, "signed another certificate but its key usage lacks keyCertSign"));
    }
    Ok(())
}

/// Checks that a certificate is within its validity period.
pub(super) fn check_dates(certificate: &X509Certificate<'_>, time: UnixTime) -> Result<(), CertificateError> {
    let unix = |seconds: i64| UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)));
    let validity = certificate.validity();
    let (not_before, not_after) = (unix(validity.not_before.timestamp()), unix(validity.not_after.timestamp()));
    if time < not_before {
        Err(CertificateError::NotValidYetContext { time, not_before })
    } else if time > not_after {
        Err(CertificateError::ExpiredContext { time, not_after })
    } else {
        Ok(())
    }
}

fn check_restrictions(certificate: &X509Certificate<'_>) -> Result<(), CertificateError> {
    let unreadable = certificate.extensions().iter().filter(|extension| extension.parsed_extension().error().is_some());
    let oid = unreadable.map(|extension| extension.oid.to_id_string()).find(|oid| RESTRICTIONS.contains(&&**oid));
    oid.map_or(Ok(()), |oid| Err(rejected(certificate, &format!("has the malformed extension {oid}"))))
}

/// Checks that a leaf certificate may be used in this role. The error continues a sentence that names the certificate.
pub(super) fn check_usage(leaf: &X509Certificate<'_>, role: Role) -> Result<(), String> {
    let (side, purpose) = if role == Role::Client { ("client", "clientAuth") } else { ("server", "serverAuth") };
    let unfit = |why: &str| Err(format!("cannot authenticate a TLS {side}: {why}"));
    if extension!(leaf, KeyUsage).is_some_and(|usage| !usage.digital_signature()) {
        return unfit("its key usage lacks digitalSignature");
    }
    if let Some(usage) = extension!(leaf, ExtendedKeyUsage) {
        let gated = || usage.other.iter().any(|oid| GATED_SERVER.contains(&&*oid.to_id_string()));
        if !(usage.any || if role == Role::Client { usage.client_auth } else { usage.server_auth || gated() }) {
            return unfit(&format!("its extended key usage lacks {purpose}"));
        }
    }
    if extension!(leaf, NSCertType).is_some_and(|t| !if role == Role::Client { t.ssl_client() } else { t.ssl_server() })
    {
        return unfit(&format!("its Netscape certificate type lacks SSL {side}"));
    }
    Ok(())
}

/// Returns `leaf`, followed by the certificates of `pool` that issued it, directly or through each other. A CA may have
/// several certificates, for example a renewed or a cross-signed one; the peer picks the ones that it needs.
pub(super) fn chain_of(
    leaf: &CertificateDer<'static>,
    pool: &[CertificateDer<'static>],
) -> Vec<CertificateDer<'static>> {
    let pool: Vec<_> = pool.iter().filter_map(|der| Some((der, parse(der).ok()?))).collect();
    let mut chain = vec![leaf.clone()];
    let mut next = 0;
    while let Some(der) = chain.get(next).cloned() {
        next += 1;
        let Ok(certificate) = parse(&der) else { continue };
        let issuer = name::canonical(certificate.issuer());
        let named: Vec<_> = pool.iter().filter(|(_, other)| name::canonical(other.subject()) == issuer).collect();
        for (der, other) in &named {
            // Signatures are checked only to distinguish CAs with the same name, because the peer may support
            // algorithms that this server does not.
            let is_issuer = || named.len() == 1 || check_signature(&certificate, other.public_key()).is_ok();
            if chain.len() < CHAIN_MAX && !chain.contains(der) && is_issuer() {
                chain.push((*der).clone());
            }
        }
    }
    chain
}
