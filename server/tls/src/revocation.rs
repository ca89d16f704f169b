//! Rejects revoked certificates with the revocation lists in local files (docs/security.md).
//!
//! As in Java, a certificate whose status is unknown is rejected too. Java downloads the lists during the handshake.
//! Reading files instead keeps a slow or unreachable web server from stalling elections.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use quorate_core::ids::Millis;
use quorate_support::time_text::Utc;
use quorate_support::{encoding, text};
use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Name;

use crate::crl::Crl;
use crate::path::{self, RevocationCheck, describe, extension, rejected};
use crate::settings::CrlSettings;
use crate::store::{Fingerprint, fingerprint, read_file};
use crate::{TlsConfigError, name, pem};

/// The maximum number of files in a directory of lists.
const FILES_MAX: usize = 1000;
/// The maximum size of those files together, in bytes.
const BYTES_MAX: usize = 64 << 20;

/// The state of the revocation lists of one group of ports, as sentences for people.
#[derive(Clone, Debug, Default)]
pub struct RevocationReport {
    /// A description of each list.
    pub lists: Vec<String>,
    /// What may cause rejections, now or soon.
    pub warnings: Vec<String>,
    /// What causes rejections now.
    pub problems: Vec<String>,
}

/// The reloadable lists of one group of ports.
#[derive(Debug)]
pub(super) struct Revocation {
    location: PathBuf,
    lists: RwLock<Arc<Lists>>,
    /// The state of the files when they were last read, and at the last poll.
    fingerprints: Mutex<[Vec<Fingerprint>; 2]>,
}

impl Revocation {
    /// Loads the lists, or returns `None` if the settings do not check revocation. They are in `trust_store` unless
    /// the settings name another place.
    pub(super) fn load(
        settings: &CrlSettings,
        trust_store: Option<&Path>,
    ) -> Result<Option<Arc<Self>>, TlsConfigError> {
        let location = settings.location.as_deref().or(trust_store);
        let Some(location) = location.filter(|_| settings.is_enabled()).map(Path::to_owned) else { return Ok(None) };
        let before = fingerprints(&location);
        let lists = Lists::read(&location).map_err(|what| match settings.location {
            Some(_) => TlsConfigError { key: "crl.location", what },
            None => TlsConfigError {
                key: "crl",
                what: format!(
                    "requires revocation lists, but the trust store has no usable one ({what}). Quorate does not \
                     download them: save each CA's list, and set crl.location (with the prefix of crl) to the file or \
                     directory"
                ),
            },
        })?;
        let fingerprints = Mutex::new([before.clone(), before]);
        Ok(Some(Arc::new(Self { location, lists: RwLock::new(Arc::new(lists)), fingerprints })))
    }

    pub(super) fn lists(&self) -> Arc<Lists> {
        self.lists.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Reloads the lists once their files have changed and then stayed the same for one poll. Returns `None` until
    /// then. On error, the previous lists stay active.
    pub(super) fn poll(&self) -> Option<Result<(), String>> {
        let [read, seen] = &mut *self.fingerprints.lock().unwrap_or_else(PoisonError::into_inner);
        let previous = std::mem::replace(seen, fingerprints(&self.location));
        if *seen != previous || seen == read {
            return None;
        }
        *read = previous;
        let replace = |lists| *self.lists.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(lists);
        Some(Lists::read(&self.location).map(replace))
    }
}

/// Returns the location itself, or the files in it. Hidden files are skipped, because downloads in progress and the
/// internals of a Kubernetes volume have such names.
fn files(location: &Path) -> Result<Vec<PathBuf>, String> {
    if !location.is_dir() {
        return Ok(vec![location.to_owned()]);
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(location).map_err(|e| format!("cannot be read: {e}"))? {
        let entry = entry.map_err(|e| format!("cannot be read: {e}"))?;
        if !entry.file_name().as_encoded_bytes().starts_with(b".") && !entry.path().is_dir() {
            files.push(entry.path());
        }
        if files.len() > FILES_MAX {
            return Err(format!("has more than {FILES_MAX} files"));
        }
    }
    files.sort();
    Ok(files)
}

fn fingerprints(location: &Path) -> Vec<Fingerprint> {
    files(location).unwrap_or_default().iter().map(|file| fingerprint(file)).collect()
}

fn time(ms: Millis) -> String {
    Utc::from_ms(ms).iso_text()
}

/// Says why a list is not current, in words that continue a sentence about the list.
fn why_not_current(list: &Crl, now: Millis) -> String {
    if list.until < now {
        format!("expired at {}", time(list.until))
    } else {
        format!("is not valid before {}", time(list.from))
    }
}

/// Rejects a certificate that one of the lists names.
fn check_unlisted<'a>(
    certificate: &X509Certificate<'_>,
    lists: impl IntoIterator<Item = &'a Crl>,
) -> Result<(), CertificateError> {
    let Some(at) = lists.into_iter().find_map(|list| list.revocation_time(certificate)) else { return Ok(()) };
    Err(rejected(certificate, &format!("(serial number {:X}) was revoked at {}", certificate.serial, time(at))))
}

/// The content of the files when they were last read.
#[derive(Debug)]
pub(super) struct Lists(Vec<Crl>);

impl Lists {
    fn read(location: &Path) -> Result<Self, String> {
        let at = |path: &Path, what: String| format!("{}: {what}", path.display());
        let (mut lists, mut total) = (Vec::new(), 0);
        for file in files(location).map_err(|what| at(location, what))? {
            let bytes = read_file(&file).map_err(|what| at(&file, what))?;
            total += bytes.len();
            if total > BYTES_MAX {
                return Err(at(location, format!("the files are too large (over {BYTES_MAX} bytes together)")));
            }
            let text = encoding::decode(&bytes).text;
            let encoded = if pem::is_pem(&text) { pem::revocation_lists(&text) } else { Ok(vec![bytes]) };
            for der in encoded.map_err(|what| at(&file, what))? {
                lists.push(Crl::read(&der).map_err(|what| at(&file, what))?);
            }
        }
        if lists.is_empty() { Err(at(location, "contains no revocation list".to_owned())) } else { Ok(Self(lists)) }
    }

    fn named(&self, issuer: &X509Name<'_>) -> impl Iterator<Item = &Crl> + use<'_> {
        let issuer = name::canonical(issuer);
        self.0.iter().filter(move |list| list.issuer == issuer)
    }

    /// Returns the lists that a CA has signed. The error says why there is none.
    fn issued_by(&self, issuer: &X509Certificate<'_>) -> Result<Vec<&Crl>, String> {
        let signed: Vec<_> = self.named(issuer.subject()).filter(|list| list.is_signed_by(issuer)).collect();
        let subject = || name::text(issuer.subject());
        if extension!(issuer, KeyUsage).is_some_and(|usage| !usage.crl_sign()) {
            Err(format!("the key usage of {:?} lacks cRLSign", subject()))
        } else if !signed.is_empty() {
            Ok(signed)
        } else if self.named(issuer.subject()).next().is_some() {
            Err(format!("the revocation list of {:?} is corrupt, or was signed by another CA of that name", subject()))
        } else {
            Err(format!("there is no revocation list of {:?}", subject()))
        }
    }

    /// Returns the list that lasts longest for each issuer and scope. At a given `now`, a current one is preferred.
    fn best(&self, now: Option<Millis>) -> Vec<&Crl> {
        let mut lists: Vec<_> = self.0.iter().collect();
        lists.sort_by_key(|list| (now.is_some_and(|now| list.is_current(now)), list.until));
        let best: BTreeMap<_, _> = lists.into_iter().map(|list| ((&list.issuer, &list.scope), list)).collect();
        best.into_values().collect()
    }

    /// Returns the time at which the first issuer is left without a current list.
    pub(super) fn first_expiry(&self) -> Option<Millis> {
        self.best(None).into_iter().map(|list| list.until).min()
    }

    /// Describes the lists, and checks them against the trusted certificates and this server's `own`.
    pub(super) fn report(
        &self,
        trusted: &[X509Certificate<'_>],
        own: &[CertificateDer<'_>],
        now: Millis,
    ) -> RevocationReport {
        let mut report = RevocationReport::default();
        for list in &self.0 {
            let until = time(list.until);
            let revoked = text::count(list.revoked_count() as u64, "certificate");
            report.lists.push(format!("the revocation list of {:?} names {revoked}, until {until}", list.issuer_text));
        }
        for list in self.best(Some(now)) {
            let subject = format!("the revocation list of {:?}", list.issuer_text);
            if !list.is_current(now) {
                let why = why_not_current(list, now);
                report.problems.push(format!("{subject} {why}, so that CA's certificates are rejected; replace it"));
            } else if list.until - now < (list.until - list.from) / 4 {
                report.warnings.push(format!("{subject} expires at {}; replace it before then", time(list.until)));
            }
        }
        let cas = trusted.iter().filter(|certificate| path::check_anchor(certificate).is_ok());
        let (unlisted, listed): (Vec<_>, Vec<_>) = cas.map(|ca| self.issued_by(ca).err()).partition(Option::is_some);
        // A root needs no list if it signs only intermediate CAs that are trusted themselves.
        let findings = if listed.is_empty() { &mut report.problems } else { &mut report.warnings };
        findings.extend(
            unlisted.iter().flatten().map(|why| format!("{why}, so the certificates that it signed are rejected")),
        );
        let own: Vec<_> = own.iter().filter_map(|der| path::parse(der).ok()).collect();
        let revoked = |certificate: &X509Certificate<'_>| {
            let is_issuer = |ca: &&X509Certificate<'_>| {
                ca.subject().as_raw() == certificate.issuer().as_raw()
                    && path::check_signature(certificate, ca.public_key()).is_ok()
            };
            let checked = match (trusted.iter().find(is_issuer), own.iter().find(is_issuer)) {
                (Some(issuer), _) | (_, Some(issuer)) => self.check_trusted(certificate, Some(issuer)),
                (None, None) => self.check_trusted(certificate, None),
            };
            checked.err().map(|error| describe(&error))
        };
        report.problems.extend(own.iter().filter_map(revoked).map(|what| format!("in the key store, {what}")));
        report.warnings.extend(trusted.iter().filter_map(revoked).map(|what| format!("in the trust store, {what}")));
        report
    }
}

impl RevocationCheck for Lists {
    fn check_issued(
        &self,
        certificate: &X509Certificate<'_>,
        issuer: &X509Certificate<'_>,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let now = Millis::try_from(now.as_secs()).unwrap_or_default().saturating_mul(1000);
        let unknown = |why: String| rejected(certificate, &format!("cannot be checked for revocation: {why}"));
        let mut lists = self.issued_by(issuer).map_err(unknown)?;
        check_unlisted(certificate, lists.iter().copied())?;
        lists.retain(|list| list.scope.covers(certificate));
        let why = match lists.iter().max_by_key(|list| (list.is_current(now), list.from)) {
            Some(list) if list.is_current(now) => return Ok(()),
            Some(list) => why_not_current(list, now),
            None => {
                "covers only other kinds of certificates or other distribution points, or not all reasons".to_owned()
            }
        };
        Err(unknown(format!("the revocation list of {:?} {why}", name::text(issuer.subject()))))
    }

    fn check_trusted(
        &self,
        certificate: &X509Certificate<'_>,
        issuer: Option<&X509Certificate<'_>>,
    ) -> Result<(), CertificateError> {
        // Without the issuer's key a list cannot be verified. It comes from the operator, and can only cause a
        // rejection.
        let lists = self.named(certificate.issuer());
        check_unlisted(certificate, lists.filter(|list| issuer.is_none_or(|issuer| list.is_signed_by(issuer))))
    }
}
