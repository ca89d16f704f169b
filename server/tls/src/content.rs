//! The keys and certificates that a store holds, whatever its file format.

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// A problem with a store that a command-line option can solve.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StoreProblem {
    /// The password is missing or wrong.
    Password,
    /// The store has no private key.
    NoPrivateKey,
}

/// Why a store, or a key in it, cannot be read.
#[derive(Debug)]
pub(super) struct StoreError {
    pub(super) problem: Option<StoreProblem>,
    pub(super) what: String,
}

impl StoreError {
    pub(super) fn password(what: &str) -> Self {
        Self { problem: Some(StoreProblem::Password), what: what.to_owned() }
    }

    pub(super) fn wrong_password() -> Self {
        Self::password("the password is wrong, or the file is corrupt")
    }

    /// Puts `context` before the message.
    pub(super) fn within(self, context: impl std::fmt::Display) -> Self {
        Self { what: format!("{context}: {}", self.what), ..self }
    }
}

impl<T: Into<String>> From<T> for StoreError {
    fn from(what: T) -> Self {
        Self { problem: None, what: what.into() }
    }
}

/// The keys and certificates in a store.
#[derive(Debug, Default)]
pub struct Content {
    /// The certificate chain of the first key. For a PEM file, all certificates in file order.
    pub certificates: Vec<CertificateDer<'static>>,
    /// The certificates that are trusted if this is a trust store. For a PEM file, all certificates.
    pub(super) trusted: Vec<CertificateDer<'static>>,
    /// All private keys.
    pub(super) entries: Vec<KeyEntry>,
}

/// A private key in a store.
#[derive(Debug)]
pub(super) struct KeyEntry {
    /// The key, or why it cannot be read. A trust store is usable either way.
    pub(super) key: Result<PrivateKeyDer<'static>, StoreError>,
    /// The certificates that may belong to its chain. If the store links one to the key, that one is first.
    pub(super) certificates: Vec<CertificateDer<'static>>,
}

impl Content {
    pub(super) fn new(entries: Vec<KeyEntry>, trusted: Vec<CertificateDer<'static>>) -> Self {
        let certificates = entries.first().map(|entry| entry.certificates.clone()).unwrap_or_default();
        Self { certificates, trusted, entries }
    }
}
