//! Lets `rustls-webpki` find and validate a path: issuers, dates, basic constraints, path lengths, name constraints and
//! unknown critical extensions.
//!
//! That library has the rules of the public web, and cannot be told to accept what private CAs issue: version 1, a leaf
//! with `CA:TRUE`, an issuer's name in another encoding, SHA-1. So it gets a *stand-in* for each certificate, with the
//! same facts in the one form that it accepts. A stand-in's signature counts as valid if that of its certificate is.

use std::cell::Cell;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};

use rustls::CertificateError;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, TrustAnchor, UnixTime,
};
use webpki::{EndEntityCert, Error, ExtendedKeyUsageValidator, KeyPurposeIdIter, VerifiedPath};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{BasicConstraints, GeneralName, ParsedExtension, PolicyInformation, X509Extension};
use x509_parser::prelude::FromDer as _;
use x509_parser::x509::{SubjectPublicKeyInfo, X509Name};

use super::{check_dates, extension, rejected};
use crate::der::{BITS, CONTEXT_0, INTEGER, NULL, OCTETS, OID, SEQUENCE, Value, value};
use crate::name::{self, Canonical};

type Checked = Result<(), CertificateError>;

/// The most certificates that one search visits. With the library's own limit of 200,000, a peer whose certificates name
/// each other could keep a thread busy for seconds.
const VISITS_MAX: usize = 100;
/// The algorithm of every key and signature in stand-ins. Only [`Signatures`] implements it.
const ALGORITHM: &[u8] = &[NULL, 0];
const VERSION_3: &[u8] = &[CONTEXT_0, 3, INTEGER, 1, 2];
const TRUE: &[u8] = &[1, 1, 0xff];
const START_OF_1970: &[u8] = b"\x17\x0d700101000000Z";
const EXTENSIONS: u8 = 0xa3;
const ALTERNATIVE_NAME: &[u8] = &[0x55, 0x1d, 17];
const NAME_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 30];
/// The field `minimum` of a name constraint with its default value, which some CAs write out.
const MINIMUM_0: &[u8] = &[0x80, 1, 0];
const EMAIL_ADDRESS: u8 = 0x81;
const DNS_NAME: u8 = 0x82;
const DIRECTORY_NAME: u8 = 0xa4;
const IP_ADDRESS: u8 = 0x87;

/// Returns the stand-in for a trusted certificate. As in Java, its constraints do not apply.
pub(crate) fn anchor(subject: &X509Name<'_>, key: &SubjectPublicKeyInfo<'_>) -> TrustAnchor<'static> {
    let (subject, subject_public_key_info) = (name::canonical(subject).into(), wrapped(key).into());
    TrustAnchor { subject, subject_public_key_info, name_constraints: None }
}

/// Looks for a valid path from the first certificate of `chain`, through others, to one of `anchors`. `accept` has the
/// last word on each path. It gets the certificates from the leaf up, and the position of the anchor.
pub(crate) fn find_path(
    chain: &[X509Certificate<'_>],
    anchors: &[TrustAnchor<'_>],
    now: UnixTime,
    check_signature: fn(&X509Certificate<'_>, &SubjectPublicKeyInfo<'_>) -> Checked,
    accept: impl Fn(&[&X509Certificate<'_>], usize) -> Checked,
) -> Checked {
    let stand_ins: Vec<_> = (0..).zip(chain).map(|(index, each)| stand_in(each, index)).collect::<Result<_, _>>()?;
    let signatures = Signatures { chain, check_signature, failure: Mutex::default() };
    let refusal = Cell::new(None);
    let verify_path = |found: &VerifiedPath<'_>| {
        let issuers = found.intermediate_certificates().map(|issuer| &chain[usize::from(issuer.serial()[0])]);
        let path: Vec<_> = [&chain[0]].into_iter().chain(issuers).collect();
        let anchor = anchors.iter().position(|each| std::ptr::eq(each, found.anchor())).ok_or(Error::UnknownIssuer)?;
        check_subjects(&path).and_then(|()| accept(&path, anchor)).map_err(|why| {
            refusal.set(Some(why));
            Error::UnknownIssuer
        })
    };
    let found = EndEntityCert::try_from(&stand_ins[0]).and_then(|leaf| {
        leaf.verify_for_usage(
            &[&signatures],
            anchors,
            &stand_ins[1..],
            now,
            Visits::default(),
            None,
            Some(&verify_path),
        )
        .map(drop)
    });
    found.map_err(|error| {
        let forgery = signatures.failure.into_inner().unwrap_or_else(PoisonError::into_inner);
        let forgery = forgery.filter(|_| error == Error::InvalidSignatureForPublicKey);
        refusal.take().or(forgery).unwrap_or_else(|| explain(&error, &chain[0], now))
    })
}

fn explain(error: &Error, leaf: &X509Certificate<'_>, now: UnixTime) -> CertificateError {
    let predicate = match error {
        Error::UnknownIssuer => return CertificateError::UnknownIssuer,
        Error::CertExpired { .. } | Error::CertNotValidYet { .. } => match check_dates(leaf, now) {
            Err(own) => return own,
            Ok(()) => "has a chain in which an intermediate CA is not valid now",
        },
        Error::EndEntityUsedAsCa => "has an issuer that is not a CA: it lacks basicConstraints CA:TRUE",
        Error::PathLenConstraintViolated => "has more issuers than the path length constraint of one of them allows",
        Error::NameConstraintViolation => {
            "violates the name constraints of an intermediate CA, or has a type of name that they restrict in an \
             unsupported way"
        }
        Error::UnsupportedCriticalExtension => {
            "or an intermediate CA has an unsupported critical extension, or requires a certificate policy"
        }
        other => &format!("or an intermediate CA has a malformed field or constraint, or there are too many ({other})"),
    };
    rejected(leaf, predicate)
}

/// Returns the content of a stand-in's `SubjectPublicKeyInfo`, whose key is the whole original.
fn wrapped(key: &SubjectPublicKeyInfo<'_>) -> Vec<u8> {
    [value(SEQUENCE, &[ALGORITHM]), value(BITS, &[&[0], key.raw])].concat()
}

/// Encodes the stand-in for the certificate at `index` of a chain. The index is its serial number and its signature.
fn stand_in(certificate: &X509Certificate<'_>, index: u8) -> Result<CertificateDer<'static>, CertificateError> {
    let mut implied = if index == 0 { host_in_common_name(certificate) } else { Vec::new() };
    let mut extensions = Vec::new();
    for extension in certificate.extensions() {
        let (oid, Some(is_critical)) = (extension.oid.as_bytes(), criticality(extension, index == 0)) else { continue };
        let mut content = extension.value.to_vec();
        if oid == ALTERNATIVE_NAME && !implied.is_empty() {
            let names = Value::read(extension.value).ok_or(CertificateError::BadEncoding)?;
            content = value(SEQUENCE, &[names.content, &std::mem::take(&mut implied)]);
        } else if let Some((rest, _)) = split_constraints(extension) {
            content = rest;
        } else if let ParsedExtension::BasicConstraints(BasicConstraints {
            ca: true,
            path_len_constraint: Some(256..),
        }) = extension.parsed_extension()
        {
            // The library reads one byte, and no path is that long.
            content = value(SEQUENCE, &[TRUE]);
        }
        extensions.extend(encode_extension(oid, is_critical, &content));
    }
    if extension!(certificate, SubjectAlternativeName).is_none() {
        // Constraints on e-mail addresses then apply to those in the subject (RFC 5280, 4.2.1.10).
        let addresses = certificate.subject().iter_email().map(|email| value(EMAIL_ADDRESS, &[email.as_slice()]));
        implied.extend(addresses.flatten());
    }
    if !implied.is_empty() {
        extensions.extend(encode_extension(ALTERNATIVE_NAME, false, &value(SEQUENCE, &[&implied])));
    }
    let algorithm = value(SEQUENCE, &[ALGORITHM]);
    let signed: [&[u8]; _] = [
        VERSION_3,
        &[INTEGER, 1, index],
        &algorithm,
        &value(SEQUENCE, &[&name::canonical(certificate.issuer())]),
        &validity(certificate).ok_or(CertificateError::BadEncoding)?,
        &value(SEQUENCE, &[&name::canonical(certificate.subject())]),
        &value(SEQUENCE, &[&wrapped(certificate.public_key())]),
        &value(EXTENSIONS, &[&value(SEQUENCE, &[&extensions])]),
    ];
    Ok(value(SEQUENCE, &[&value(SEQUENCE, &signed), &algorithm, &[BITS, 2, 0, index]]).into())
}

/// Returns the encoded period of validity. It begins in 1970 at the earliest, because the library knows no earlier time.
fn validity(certificate: &X509Certificate<'_>) -> Option<Vec<u8>> {
    let fields = Value::read(certificate.tbs_certificate.as_ref())?.children()?;
    // After the serial number come the algorithm, the issuer and the validity.
    let times = fields.into_iter().skip_while(|field| field.tag != INTEGER).nth(3)?.children()?;
    let start = if certificate.validity().not_before.timestamp() < 0 { START_OF_1970 } else { times.first()?.encoded };
    Some(value(SEQUENCE, &[start, times.get(1)?.encoded]))
}

fn encode_extension(oid: &[u8], is_critical: bool, content: &[u8]) -> Vec<u8> {
    value(SEQUENCE, &[&value(OID, &[oid]), if is_critical { TRUE } else { &[] }, &value(OCTETS, &[content])])
}

/// Returns whether an extension is critical in a stand-in, or `None` if it is left out. The library knows no policies,
/// and so rejects those that are critical here. The others make no difference unless a CA requires a policy.
fn criticality(extension: &X509Extension<'_>, is_leaf: bool) -> Option<bool> {
    match extension.parsed_extension() {
        ParsedExtension::BasicConstraints(_) if is_leaf => None,
        ParsedExtension::PolicyMappings(_) | ParsedExtension::InhibitAnyPolicy(_) => None,
        ParsedExtension::PolicyConstraints(constraints) => constraints.require_explicit_policy.map(|_| true),
        ParsedExtension::CertificatePolicies(all) => {
            let is_qualified = |policy: &&PolicyInformation<'_>| {
                policy.policy_qualifiers.is_some() && policy.policy_id.to_id_string() != "2.5.29.32.0"
            };
            all.iter().find(is_qualified).map(|_| extension.critical)
        }
        _ => Some(extension.critical),
    }
}

/// Splits name constraints into those for the library, and the permitted subjects, all of which it would reject. Returns
/// `None` for another extension, and for one that is malformed, which the library then gets as it is.
fn split_constraints(extension: &X509Extension<'_>) -> Option<(Vec<u8>, Vec<Canonical>)> {
    let whole = Value::read(extension.value).filter(|whole| whole.encoded == extension.value)?;
    let (mut lists, mut subjects) = (Vec::new(), Vec::new());
    for list in whole.children().filter(|_| extension.oid.as_bytes() == NAME_CONSTRAINTS)? {
        let mut kept = Vec::new();
        for subtree in list.children()? {
            let fields = subtree.children()?;
            let (base, _) = fields.split_first().filter(|(_, rest)| rest.iter().all(|it| it.encoded == MINIMUM_0))?;
            if list.tag == CONTEXT_0 && base.tag == DIRECTORY_NAME {
                subjects.push(name::canonical(&X509Name::from_der(base.content).ok()?.1));
            } else {
                kept.extend(value(subtree.tag, &[base.encoded]));
            }
        }
        lists.extend(value(list.tag, &[&kept]));
    }
    Some((value(whole.tag, &[&lists]), subjects))
}

/// Checks the subjects of a path, which starts with the leaf, against those that its CAs permit.
fn check_subjects(path: &[&X509Certificate<'_>]) -> Checked {
    for (index, issuer) in path.iter().enumerate() {
        let (_, permitted) = issuer.extensions().iter().find_map(split_constraints).unwrap_or_default();
        for below in &path[..index] {
            let subject = name::canonical(below.subject());
            if !(permitted.is_empty() || subject.is_empty() || permitted.iter().any(|base| subject.starts_with(base))) {
                return Err(rejected(
                    below,
                    &format!("violates the name constraints of {:?}", name::text(issuer.subject())),
                ));
            }
        }
    }
    Ok(())
}

/// Host name verification falls back to the common name, so name constraints must apply to it. Returns it as an encoded
/// alternative name if it can match a host, and the certificate has no alternative name of that type.
fn host_in_common_name(leaf: &X509Certificate<'_>) -> Vec<u8> {
    let common = leaf.subject().iter_common_name().last().and_then(name::string).unwrap_or_default();
    // The last label of a host name is neither empty nor a number.
    let is_number =
        common.trim_end_matches('.').rsplit('.').next().is_some_and(|last| last.bytes().all(|b| b.is_ascii_digit()));
    let is_host = !is_number && common.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.*".contains(&b));
    let mut names = extension!(leaf, SubjectAlternativeName).into_iter().flat_map(|all| &all.general_names);
    match common.parse::<IpAddr>() {
        Ok(ip) if !names.any(|name| matches!(name, GeneralName::IPAddress(ip) if [4, 16].contains(&ip.len()))) => {
            match ip.to_canonical() {
                IpAddr::V4(ip) => value(IP_ADDRESS, &[&ip.octets()]),
                IpAddr::V6(ip) => value(IP_ADDRESS, &[&ip.octets()]),
            }
        }
        Err(_) if is_host && !names.any(|name| matches!(name, GeneralName::DNSName(_))) => {
            value(DNS_NAME, &[common.as_bytes()])
        }
        _ => Vec::new(),
    }
}

/// Answers the library's question about a stand-in's signature by verifying that of its certificate.
#[derive(Debug)]
struct Signatures<'a> {
    chain: &'a [X509Certificate<'a>],
    check_signature: fn(&X509Certificate<'_>, &SubjectPublicKeyInfo<'_>) -> Checked,
    /// Why the first invalid signature is so.
    failure: Mutex<Option<CertificateError>>,
}

impl SignatureVerificationAlgorithm for Signatures<'_> {
    fn verify_signature(&self, key: &[u8], _: &[u8], index: &[u8]) -> Result<(), InvalidSignature> {
        let (_, key) = SubjectPublicKeyInfo::from_der(key).map_err(|_| InvalidSignature)?;
        (self.check_signature)(&self.chain[usize::from(index[0])], &key).map_err(|why| {
            self.failure.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(why);
            InvalidSignature
        })
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        AlgorithmIdentifier::from_slice(ALGORITHM)
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        AlgorithmIdentifier::from_slice(ALGORITHM)
    }
}

/// Is asked about the purposes of each certificate that a search visits, and accepts all: the library would apply one to
/// the CAs too, which Java does not. That of the leaf is checked with its usage.
#[derive(Default)]
struct Visits(Cell<usize>);

impl ExtendedKeyUsageValidator for Visits {
    fn validate(&self, mut purposes: KeyPurposeIdIter<'_, '_>) -> Result<(), Error> {
        if self.0.replace(self.0.get() + 1) >= VISITS_MAX {
            return Err(Error::MaximumPathBuildCallsExceeded);
        }
        purposes.try_for_each(|purpose| purpose.map(drop))
    }
}
