//! One certificate revocation list (RFC 5280, section 5).

use std::sync::{Mutex, PoisonError};

use quorate_core::ids::Millis;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{DistributionPointName, IssuingDistributionPoint, ParsedExtension};
use x509_parser::prelude::FromDer;
use x509_parser::revocation_list::CertificateRevocationList;
use x509_parser::time::ASN1Time;

use crate::name::{self, Canonical};
use crate::path::extension;
use crate::signature::{Algorithm, PublicKey};

/// How far the CA's clock may differ from this machine's, in ms. Java allows the same 15 minutes.
const CLOCK_SKEW_MS: Millis = 900_000;
const DELTA_INDICATOR: &str = "2.5.29.27";
const ISSUING_DISTRIBUTION_POINT: &str = "2.5.29.28";
/// The most issuer keys for which a list remembers whether they signed it.
const SIGNERS_MAX: usize = 16;

/// A parsed list. Its signature is verified on use, because the issuer may be an intermediate CA that only peers have.
#[derive(Debug)]
pub(super) struct Crl {
    pub(super) issuer: Canonical,
    pub(super) issuer_text: String,
    /// When the list was issued, in ms since the Unix epoch.
    pub(super) from: Millis,
    /// When the next list is due, or `None` if the list does not say.
    pub(super) until: Option<Millis>,
    pub(super) scope: Scope,
    /// The serial number and the revocation time of each entry, sorted.
    revoked: Vec<(Vec<u8>, Millis)>,
    algorithm: Algorithm,
    signed: Vec<u8>,
    signature: Vec<u8>,
    /// Public keys, and whether each signed the list. Without this, every handshake would hash the whole list.
    signers: Mutex<Vec<(Vec<u8>, bool)>>,
}

/// The part of its issuer's certificates that a list covers. The default is all of them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct Scope {
    only_leaves: bool,
    only_cas: bool,
    /// If not empty, the list covers only certificates that name one of these distribution points.
    points: Vec<String>,
}

fn ms(time: ASN1Time) -> Millis {
    time.timestamp().saturating_mul(1000)
}

fn point_names(point: Option<&DistributionPointName<'_>>) -> Vec<String> {
    match point {
        Some(DistributionPointName::FullName(names)) => names.iter().map(ToString::to_string).collect(),
        Some(DistributionPointName::NameRelativeToCRLIssuer(name)) => vec![format!("{name:?}")],
        None => Vec::new(),
    }
}

impl Scope {
    fn of(point: &IssuingDistributionPoint<'_>) -> Result<Self, &'static str> {
        if point.indirect_crl || point.only_some_reasons.is_some() || point.only_contains_attribute_certs {
            return Err(
                "is indirect or covers only some reasons, which is not supported; use the CA's own, complete list",
            );
        }
        Ok(Self {
            only_leaves: point.only_contains_user_certs,
            only_cas: point.only_contains_ca_certs,
            points: point_names(point.distribution_point.as_ref()),
        })
    }

    pub(super) fn covers(&self, certificate: &X509Certificate<'_>) -> bool {
        let is_ca = extension!(certificate, BasicConstraints).is_some_and(|constraints| constraints.ca);
        let points = extension!(certificate, CRLDistributionPoints).into_iter().flat_map(|all| &all.points);
        let mut names = points.flat_map(|point| point_names(point.distribution_point.as_ref()));
        let is_excluded = if is_ca { self.only_leaves } else { self.only_cas };
        !is_excluded && (self.points.is_empty() || names.any(|name| self.points.contains(&name)))
    }
}

impl Crl {
    /// Parses a list in DER. It rejects a list that could leave a revoked certificate unnoticed.
    pub(super) fn read(der: &[u8]) -> Result<Self, String> {
        let Ok(([], list)) = CertificateRevocationList::from_der(der) else {
            return Err("is not a revocation list in PEM or DER format, or is corrupt".to_owned());
        };
        let issuer_text = name::text(list.issuer());
        let unusable = |predicate: &str| format!("the revocation list of {issuer_text:?} {predicate}");
        let mut scope = Scope::default();
        let of_entries = list.iter_revoked_certificates().flat_map(|entry| entry.extensions());
        for extension in list.extensions().iter().chain(of_entries.filter(|extension| extension.critical)) {
            let oid = extension.oid.to_id_string();
            match extension.parsed_extension() {
                ParsedExtension::IssuingDistributionPoint(point) => scope = Scope::of(point).map_err(unusable)?,
                _ if oid == DELTA_INDICATOR => {
                    return Err(unusable("is a delta list, which is not supported; use the CA's complete list"));
                }
                _ if extension.critical || oid == ISSUING_DISTRIBUTION_POINT => {
                    return Err(unusable(&format!("has the unsupported or malformed extension {oid}")));
                }
                _ => {}
            }
        }
        let algorithm =
            Algorithm::of(&list.tbs_cert_list.signature).map_err(|what| unusable(&format!("is signed with {what}")))?;
        let entries = list.iter_revoked_certificates();
        let mut revoked: Vec<_> =
            entries.map(|entry| (entry.serial().to_bytes_be(), ms(entry.revocation_date))).collect();
        revoked.sort_unstable();
        Ok(Self {
            issuer: name::canonical(list.issuer()),
            issuer_text,
            from: ms(list.last_update()),
            until: list.next_update().map(ms),
            scope,
            revoked,
            algorithm,
            signed: list.tbs_cert_list.as_ref().to_vec(),
            signature: list.signature_value.data.to_vec(),
            signers: Mutex::default(),
        })
    }

    pub(super) const fn revoked_count(&self) -> usize {
        self.revoked.len()
    }

    /// Returns when the list revoked the certificate with this one's serial number, if it did.
    pub(super) fn revocation_time(&self, certificate: &X509Certificate<'_>) -> Option<Millis> {
        let serial = certificate.serial.to_bytes_be();
        self.revoked.binary_search_by(|(other, _)| other.cmp(&serial)).ok().map(|at| self.revoked[at].1)
    }

    pub(super) fn is_current(&self, now: Millis) -> bool {
        self.from <= now + CLOCK_SKEW_MS && self.until.is_none_or(|until| now - CLOCK_SKEW_MS <= until)
    }

    /// Whether the key of `issuer` signed the list.
    pub(super) fn is_signed_by(&self, issuer: &X509Certificate<'_>) -> bool {
        let key = issuer.public_key();
        let mut signers = self.signers.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, is_signer)) = signers.iter().find(|(known, _)| known == key.raw) {
            return *is_signer;
        }
        let is_signer = PublicKey::of(key).is_ok_and(|key| key.verifies(self.algorithm, &self.signed, &self.signature));
        if signers.len() < SIGNERS_MAX {
            signers.push((key.raw.to_vec(), is_signer));
        }
        is_signer
    }
}
