//! One certificate revocation list (RFC 5280, section 5).

use std::sync::{Mutex, PoisonError};

use quorate_core::ids::Millis;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{DistributionPointName, IssuingDistributionPoint, ParsedExtension};
use x509_parser::prelude::FromDer;
use x509_parser::revocation_list::CertificateRevocationList;
use x509_parser::time::ASN1Time;

use crate::der::{CONTEXT_0, Value};
use crate::name::{self, Canonical};
use crate::path::extension;
use crate::signature::{Algorithm, PublicKey};

/// How far the CA's clock may differ from this machine's, in ms. Java allows the same 15 minutes.
const CLOCK_SKEW_MS: Millis = 900_000;
const DELTA_INDICATOR: &str = "2.5.29.27";
const ISSUING_DISTRIBUTION_POINT: &str = "2.5.29.28";
/// The flags of all reasons for a revocation.
const ALL_REASONS: u16 = 0x1fe;
/// The most issuer keys for which a list remembers whether they signed it.
const SIGNERS_MAX: usize = 16;

/// A parsed list. Its signature is verified on use, because the issuer may be an intermediate CA that only peers have.
#[derive(Debug)]
pub(super) struct Crl {
    pub(super) issuer: Canonical,
    pub(super) issuer_text: String,
    /// When the list was issued, in ms since the Unix epoch.
    pub(super) from: Millis,
    /// When the next list is due.
    pub(super) until: Millis,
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
    fn of(point: &IssuingDistributionPoint<'_>, encoded: &[u8]) -> Result<Self, &'static str> {
        // The parser stops at the first field that it cannot read, and ignores the rest.
        let is_parsed = |field: &Value<'_>| match field.tag {
            CONTEXT_0 => point.distribution_point.is_some(),
            0x81 => point.only_contains_user_certs || field.content == [0],
            0x82 => point.only_contains_ca_certs || field.content == [0],
            0x83 => point.only_some_reasons.is_some(),
            0x84 => point.indirect_crl || field.content == [0],
            0x85 => point.only_contains_attribute_certs || field.content == [0],
            _ => false,
        };
        if !Value::read(encoded).and_then(|value| value.children()).is_some_and(|all| all.iter().all(is_parsed)) {
            return Err("has a malformed issuing distribution point");
        }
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
        let points = extension!(certificate, CRLDistributionPoints).map_or(&[][..], |all| &all.points);
        // The lists of a point with its own issuer are indirect, so this one is none of them.
        let served = points.iter().filter(|point| point.crl_issuer.is_none()).filter(|point| {
            let names = point_names(point.distribution_point.as_ref());
            self.points.is_empty() || names.iter().any(|name| self.points.contains(name))
        });
        let reasons = served.fold(0, |all, point| all | point.reasons.as_ref().map_or(ALL_REASONS, |some| some.flags));
        let is_excluded = if is_ca { self.only_leaves } else { self.only_cas };
        !is_excluded && ((points.is_empty() && self.points.is_empty()) || reasons & ALL_REASONS == ALL_REASONS)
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
                ParsedExtension::IssuingDistributionPoint(point) => {
                    scope = Scope::of(point, extension.value).map_err(unusable)?;
                }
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
        let until = list.next_update().map(ms).ok_or_else(|| {
            unusable("has no nextUpdate, so an outdated copy would go unnoticed; have the CA issue one with that date")
        })?;
        let entries = list.iter_revoked_certificates();
        let mut revoked: Vec<_> =
            entries.map(|entry| (entry.serial().to_bytes_be(), ms(entry.revocation_date))).collect();
        revoked.sort_unstable();
        Ok(Self {
            issuer: name::canonical(list.issuer()),
            issuer_text,
            from: ms(list.last_update()),
            until,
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
        self.from <= now + CLOCK_SKEW_MS && now - CLOCK_SKEW_MS <= self.until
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
