//! Reads JKS, Java's proprietary key store format.
//!
//! A magic number and a version are followed by the entries: private keys with their chains, and trusted certificates.
//! Integers are big-endian. The file ends with a SHA-1 checksum over the password and the content. Each key is
//! encrypted with a SHA-1 keystream and followed by its own checksum.

use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use sha1::{Digest, Sha1};

use crate::content::{Content, KeyEntry, StoreError};
use crate::der::{OCTETS, SEQUENCE, take};

/// The magic number at the start of a JKS file.
pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
/// The fixed text that Java hashes between the password and the content.
const SALT: &[u8] = b"Mighty Aphrodite";
const HASH_LEN: usize = 20;
const KEY: u32 = 1;
const TRUSTED: u32 = 2;
const OTHER_PASSWORD: &str =
    "the key password differs from the store password; make them equal with `keytool -keypasswd`";

/// Reads the keys and certificates of a JKS store.
pub(super) fn read(bytes: &[u8], password: &str) -> Result<Content, StoreError> {
    let password: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let at = bytes.len().checked_sub(HASH_LEN).ok_or("the file is truncated")?;
    let (body, checksum) = bytes.split_at(at);
    if hash(&[&password, SALT, body]) != checksum {
        return Err(StoreError::wrong_password());
    }
    entries(body, &password).ok_or_else(|| "the file is corrupt".into())
}

/// Parses a store without its checksum. The password is in UTF-16.
pub(super) fn entries(body: &[u8], password: &[u8]) -> Option<Content> {
    let (mut keys, mut trusted) = (Vec::new(), Vec::new());
    let mut r = Bytes(body.strip_prefix(&MAGIC)?);
    let version = r.number()?;
    for _ in 0..r.number()? {
        let tag = r.number()?;
        let alias = usize::from(u16::from_be_bytes(r.take(2)?.try_into().ok()?));
        // Skip the alias and the creation time.
        r.take(alias + 8)?;
        match tag {
            KEY => {
                let encrypted = r.block()?;
                let chain: Vec<_> = (0..r.number()?).map(|_| r.certificate(version)).collect::<Option<_>>()?;
                let key = decrypt_key(encrypted, password).map(|key| PrivatePkcs8KeyDer::from(key).into());
                keys.push(KeyEntry {
                    key: key.ok_or_else(|| StoreError::password(OTHER_PASSWORD)),
                    certificates: chain,
                });
            }
            TRUSTED => trusted.push(r.certificate(version)?),
            _ => return None,
        }
    }
    Some(Content::new(keys, trusted))
}

/// Decrypts a key entry, which consists of a salt, the encrypted key and a checksum. Returns `None` if the password is
/// wrong.
fn decrypt_key(entry: &[u8], password: &[u8]) -> Option<Vec<u8>> {
    let (info, _) = take(SEQUENCE, entry)?;
    let (_, rest) = take(SEQUENCE, info)?;
    let (protected, _) = take(OCTETS, rest)?;
    let (salt, rest) = protected.split_at_checked(HASH_LEN)?;
    let (encrypted, check) = rest.split_at_checked(rest.len().checked_sub(HASH_LEN)?)?;
    let mut stream = salt.to_vec();
    let mut key = Vec::with_capacity(encrypted.len());
    for chunk in encrypted.chunks(HASH_LEN) {
        stream = hash(&[password, &stream]);
        key.extend(chunk.iter().zip(&stream).map(|(a, b)| a ^ b));
    }
    (hash(&[password, &key]) == check).then_some(key)
}

fn hash(parts: &[&[u8]]) -> Vec<u8> {
    let mut hash = Sha1::new();
    parts.iter().for_each(|part| hash.update(part));
    hash.finalize().to_vec()
}

struct Bytes<'a>(&'a [u8]);

impl<'a> Bytes<'a> {
    fn take(&mut self, n: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(n)?;
        self.0 = rest;
        Some(taken)
    }
    fn number(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }
    fn block(&mut self) -> Option<&'a [u8]> {
        let len = usize::try_from(self.number()?).ok()?;
        self.take(len)
    }
    fn certificate(&mut self, version: u32) -> Option<CertificateDer<'static>> {
        if version > 1 {
            // Skip the certificate type, which is always X.509.
            let len = usize::from(u16::from_be_bytes(self.take(2)?.try_into().ok()?));
            self.take(len)?;
        }
        Some(self.block()?.to_vec().into())
    }
}
