//! The keys of a key store with their certificate chains, and the choice among them in each handshake.

use std::path::Path;
use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::Certificate;
use crate::content::{KeyEntry, StoreError, StoreProblem};
use crate::path::{self, Role, describe};
use crate::private_key::PrivateKey;
use crate::signature::PublicKey;
use crate::store::StoreSettings;

/// The error message for a key store without a private key.
const NO_PRIVATE_KEY: &str = "the file contains no private key";

/// The usable entries of a key store. There is at least one.
#[derive(Debug)]
pub(super) struct Identities(Vec<Arc<CertifiedKey>>);

/// The certificate requirements that a peer states in a handshake.
#[derive(Clone, Copy, Default)]
struct Request<'a> {
    /// The peer's signature schemes, in order of preference.
    schemes: &'a [SignatureScheme],
    /// The names of the CAs that the peer trusts. Empty if it names none.
    issuers: &'a [&'a [u8]],
    /// The host name that the peer sent with SNI.
    host: Option<&'a str>,
}

impl Identities {
    /// Reads a key store. `key_file` holds the private key if the store does not. As in Java, an entry that cannot be
    /// used is an error only if there is no other.
    pub(super) fn load(settings: &StoreSettings, location: &Path, key_file: Option<&Path>) -> Result<Self, StoreError> {
        let mut store = settings.open(location)?;
        if let Some(path) = key_file {
            store.entries = settings.open(path)?.entries;
            store.entries.iter_mut().for_each(|entry| entry.certificates.clone_from(&store.certificates));
        }
        let (mut usable, mut failure) = (Vec::new(), None);
        for entry in store.entries {
            match certify(entry) {
                Ok(keys) => usable.extend(keys.into_iter().map(Arc::new)),
                Err(why) => failure = failure.or(Some(why)),
            }
        }
        if usable.is_empty() {
            let why =
                failure.unwrap_or(StoreError { problem: Some(StoreProblem::NoPrivateKey), ..NO_PRIVATE_KEY.into() });
            let key_file = key_file.map_or_else(String::new, |path| format!(" with {}", path.display()));
            return Err(why.within(format!("{}{key_file}", location.display())));
        }
        Ok(Self(usable))
    }

    /// Returns the chain presented to a peer that states no preferences.
    pub(super) fn preferred(&self, role: Role) -> &[CertificateDer<'static>] {
        &self.choose(role, Request::default()).cert
    }

    /// Returns the certificates that are in use. Expired entries are included only if they would still be presented.
    pub(super) fn in_use(&self) -> Vec<CertificateDer<'static>> {
        let is_expired = |key: &CertifiedKey| Certificate::read(&key.cert[0]).is_ok_and(|c| c.until < crate::now_ms());
        let mut all = self.preferred(Role::Server).to_vec();
        for certificate in self.0.iter().filter(|key| !is_expired(key)).flat_map(|key| &key.cert) {
            if !all.contains(certificate) {
                all.push(certificate.clone());
            }
        }
        all
    }

    /// Returns the best entry by the criteria of Java's key manager.
    fn choose(&self, role: Role, request: Request<'_>) -> &Arc<CertifiedKey> {
        if let [only] = &self.0[..] {
            return only;
        }
        let now = UnixTime::now();
        let drawbacks = |key: &&Arc<CertifiedKey>| {
            let chain: Vec<_> = key.cert.iter().filter_map(|der| path::parse(der).ok()).collect();
            let scheme = request.schemes.iter().position(|scheme| key.key.choose_scheme(&[*scheme]).is_some());
            let is_for = |host| Certificate::read(&key.cert[0]).is_ok_and(|facts| facts.is_for_name(host));
            (
                scheme.is_none(),
                !chain.iter().any(|certificate| request.issuers.contains(&certificate.issuer().as_raw())),
                chain.first().is_none_or(|leaf| path::check_usage(leaf, role).is_err()),
                chain.first().is_none_or(|leaf| path::check_dates(leaf, now).is_err()),
                !request.host.is_some_and(is_for),
                scheme,
            )
        };
        self.0.iter().min_by_key(drawbacks).unwrap_or(&self.0[0])
    }
}

impl ResolvesServerCert for Identities {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let request = Request { schemes: hello.signature_schemes(), issuers: &[], host: hello.server_name() };
        Some(Arc::clone(self.choose(Role::Server, request)))
    }
}

impl ResolvesClientCert for Identities {
    fn resolve(&self, issuers: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(self.choose(Role::Client, Request { schemes, issuers, host: None })))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Pairs a key with each of its certificates; a renewed certificate may have the key of the old one.
pub(super) fn certify(KeyEntry { key, certificates }: KeyEntry) -> Result<Vec<CertifiedKey>, StoreError> {
    let key = Arc::new(PrivateKey::load(&key?).map_err(|what| format!("the private key uses {what}"))?);
    if certificates.is_empty() {
        return Err("the file contains no certificate".into());
    }
    let mut certified = Vec::new();
    for der in &certificates {
        let certificate = path::parse(der).map_err(|e| describe(&e))?;
        if let Some(key) = PublicKey::of(certificate.public_key()).ok().and_then(|public| key.paired_with(&public)) {
            certified.push(CertifiedKey::new(path::chain_of(der, &certificates), key));
        }
    }
    if certified.is_empty() {
        return Err("the private key does not match any of the certificates".into());
    }
    Ok(certified)
}
