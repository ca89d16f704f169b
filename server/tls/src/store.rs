//! Reads key stores and trust stores in PEM, PKCS #12 or JKS format. The format is detected from the content.

use std::fmt;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use quorate_support::encoding;
use quorate_support::input::{self, Limit};
use rustls::pki_types::CertificateDer;

use crate::content::{Content, StoreError};
use crate::der::{INTEGER, SEQUENCE, Value};
use crate::{jks, pem, pkcs12};

/// The first bytes of a JCEKS store.
const JCEKS: [u8; 4] = [0xce; 4];

/// A password that `Debug` hides.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// The location and password of a store.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StoreSettings {
    /// The path of the store (`.location`).
    pub location: Option<PathBuf>,
    /// The password of the store (`.password`).
    pub password: Option<Secret>,
    /// A file that contains the password (`.passwordPath`). It takes precedence over `password`.
    pub password_path: Option<PathBuf>,
}

impl StoreSettings {
    /// Reads the store at `location`.
    pub fn read(&self, location: &Path) -> Result<Content, String> {
        self.open(location).map_err(|error| error.what)
    }

    pub(super) fn open(&self, location: &Path) -> Result<Content, StoreError> {
        let at = |path: &Path, what: String| format!("{}: {what}", path.display());
        let bytes = read_file(location).map_err(|what| at(location, what))?;
        let password = match &self.password_path {
            Some(path) => {
                let text = encoding::decode(&read_bytes(path).map_err(|what| at(path, what))?).text;
                let line = text.strip_suffix('\n').unwrap_or(&text);
                Some(line.strip_suffix('\r').unwrap_or(line).to_owned())
            }
            None => self.password.as_ref().map(|secret| secret.0.clone()),
        };
        content(&bytes, password.as_deref()).map_err(|error| error.within(location.display()))
    }

    /// Reads the trusted certificates of the store at `location`. With `with_own`, the certificate of each private key
    /// is trusted too, as in ZooKeeper's HTTP servers; its issuers never are.
    pub(super) fn read_trusted(&self, location: &Path, with_own: bool) -> Result<Vec<CertificateDer<'static>>, String> {
        let Content { mut trusted, entries, .. } = self.read(location)?;
        let own: Vec<_> = entries.iter().filter_map(|entry| entry.certificates.first()).collect();
        for certificate in own.iter().filter(|_| with_own) {
            if !trusted.contains(certificate) {
                trusted.push((*certificate).clone());
            }
        }
        let why = match (trusted.is_empty(), own.is_empty()) {
            (false, _) => return Ok(trusted),
            (true, true) => "the file contains no certificate",
            (true, false) => {
                "the store has no trusted certificate, only a private key with its chain; add the CA with `keytool \
                 -importcert -file ca.pem -keystore STORE`, or use the CA's PEM file as the trust store"
            }
        };
        Err(format!("{}: {why}", location.display()))
    }

    /// Returns the file with the private key, if the store is the `tls.crt` of a Kubernetes Secret and has none itself.
    /// Kubernetes replaces both files at once, so watching the store is enough.
    pub(super) fn separate_key(&self) -> Option<PathBuf> {
        let location = self.location.as_deref().filter(|location| location.ends_with("tls.crt"))?;
        self.open(location).ok()?.entries.is_empty().then(|| location.with_file_name("tls.key"))
    }

    /// Returns the file with the private key, if its mode and those of its directories let every user read it.
    pub(super) fn exposed_key(&self) -> Option<PathBuf> {
        let file = self.separate_key().or_else(|| self.location.clone())?;
        let allows = |path: &Path, bit: u32| fs::metadata(path).is_ok_and(|metadata| metadata.mode() & bit != 0);
        let real = fs::canonicalize(&file).ok()?;
        (allows(&real, 0o004) && real.ancestors().skip(1).all(|directory| allows(directory, 0o001))).then_some(file)
    }

    /// Returns the paths of the store and its password file.
    pub(crate) fn files(&self) -> impl Iterator<Item = &Path> {
        [&self.location, &self.password_path].into_iter().flatten().map(PathBuf::as_path)
    }
}

/// Reads a file that must not be empty.
pub(super) fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    Some(read_bytes(path)?).filter(|bytes| !bytes.is_empty()).ok_or_else(|| "is empty".to_owned())
}

fn read_bytes(path: &Path) -> Result<Vec<u8>, String> {
    match input::read(path, Limit::KEY_STORE) {
        Err(e) if e.kind() == ErrorKind::FileTooLarge => Err(format!("is {e}")),
        Err(e) => Err(format!("cannot be read: {e}")),
        Ok(bytes) => Ok(bytes),
    }
}

/// Metadata that changes when a file's content changes: inode, size and modification time.
pub(super) type Fingerprint = Option<(u64, u64, i64, i64)>;

pub(super) fn fingerprint(path: &Path) -> Fingerprint {
    fs::metadata(path).ok().map(|m| (m.ino(), m.len(), m.mtime(), m.mtime_nsec()))
}

/// Detects the format of a store and parses it.
pub(super) fn content(bytes: &[u8], password: Option<&str>) -> Result<Content, StoreError> {
    let no_password = password.unwrap_or_default();
    if bytes.starts_with(&jks::MAGIC) {
        return jks::read(bytes, no_password);
    }
    let convert = |format: &str, options: &str| {
        StoreError::from(format!(
            "is a {format} store, which is not supported; convert it with `keytool -importkeystore -srckeystore OLD \
             -srcstoretype {format}{options} -destkeystore NEW.p12 -deststoretype PKCS12`"
        ))
    };
    if bytes.starts_with(&JCEKS) {
        return Err(convert("JCEKS", ""));
    }
    let text = encoding::decode(bytes).text;
    if pem::is_pem(&text) {
        return pem::read(&text, password.filter(|p| !p.is_empty()));
    }
    if !bytes.starts_with(&[SEQUENCE]) {
        return Err(
            "is not a PEM, PKCS #12 or JKS file; convert other formats with `keytool -importkeystore -srckeystore \
             OLD -destkeystore NEW.p12 -deststoretype PKCS12`"
                .into(),
        );
    }
    match Value::read(bytes).and_then(|value| value.children()).as_deref() {
        Some([first, _, _]) if first.tag == SEQUENCE => {
            Err("is a certificate in DER; convert it to PEM with `openssl x509 -inform DER -in OLD -out NEW.pem`"
                .into())
        }
        Some([first, second]) if first.tag == SEQUENCE && second.tag == SEQUENCE => Err(convert(
            "BCFKS",
            " -providerpath bc-fips.jar -providerclass org.bouncycastle.jcajce.provider.BouncyCastleFipsProvider",
        )),
        Some([version, ..]) if version.tag == INTEGER && version.number() != Some(3) => {
            Err("is a private key in DER; convert it to PEM with `openssl pkey -inform DER -in OLD -out NEW.pem`"
                .into())
        }
        _ => pkcs12::read(bytes, no_password),
    }
}
