//! Reads PKCS #12 stores (RFC 7292) as `keytool`, OpenSSL and Bouncy Castle write them.

use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use crate::content::{Content, KeyEntry, StoreError};
use crate::der::Value;
use crate::path::chain_of;
use crate::pbe::Password;

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const SHROUDED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
/// The attribute that links a key to its certificate.
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
/// The attribute with which Java marks a trusted certificate.
const TRUSTED: &str = "2.16.840.1.113894.746875.1.1";
const CORRUPT: &str = "the file is corrupt or truncated: it is not valid PKCS #12";

/// A key or a certificate, with its attributes.
struct Bag<T> {
    item: T,
    key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

#[derive(Default)]
struct Bags {
    keys: Vec<Bag<Result<PrivateKeyDer<'static>, StoreError>>>,
    certificates: Vec<Bag<CertificateDer<'static>>>,
}

/// Reads the keys and certificates of a PKCS #12 store.
pub(super) fn read(bytes: &[u8], password: &str) -> Result<Content, StoreError> {
    let Bags { keys, certificates } = bags(bytes, password)?;
    // Java trusts only the certificates that `keytool` has marked. OpenSSL marks none, so a store that holds nothing
    // but unmarked certificates, which Java could not use, is trusted as a whole.
    let trust_all = keys.is_empty() && !certificates.iter().any(|bag| bag.is_trusted);
    let trusted = certificates.iter().filter(|bag| trust_all || bag.is_trusted).map(|bag| bag.item.clone()).collect();
    let all: Vec<_> = certificates.iter().map(|bag| bag.item.clone()).collect();
    let entry = |key: Bag<_>| {
        let leaf = certificates.iter().find(|bag| bag.key_id.is_some() && bag.key_id == key.key_id);
        let certificates = leaf.map_or_else(|| all.clone(), |leaf| chain_of(&leaf.item, &all));
        KeyEntry { key: key.item, certificates }
    };
    Ok(Content::new(keys.into_iter().map(entry).collect(), trusted))
}

fn bags(bytes: &[u8], password: &str) -> Result<Bags, StoreError> {
    let mut password = Password::new(password);
    let pfx = Value::read(bytes).and_then(|pfx| pfx.children()).ok_or(CORRUPT)?;
    let (_, content) = pfx.get(1).and_then(typed).filter(|(kind, _)| kind == DATA).ok_or(CORRUPT)?;
    let content = content.octets().ok_or(CORRUPT)?;
    if let Some(mac_data) = pfx.get(2) {
        password.check_mac(*mac_data, &content)?;
    }
    let mut bags = Bags::default();
    for safe in Value::read(&content).and_then(|safes| safes.children()).ok_or(CORRUPT)? {
        let (kind, content) = typed(&safe).ok_or(CORRUPT)?;
        let (plain, failure) = match &*kind {
            DATA => (content.octets().ok_or(CORRUPT)?, CORRUPT.into()),
            ENCRYPTED_DATA => {
                let info = content.children().and_then(|fields| fields.get(1)?.fields());
                let [_, algorithm, data] = info.ok_or(CORRUPT)?;
                (password.decrypt(algorithm, &data.octets().ok_or(CORRUPT)?)?, StoreError::wrong_password())
            }
            _ => return Err("the store is encrypted with a public key; export it with a password".into()),
        };
        for bag in Value::read(&plain).and_then(|all| all.children()).ok_or(failure)? {
            bags.add(bag, &password).ok_or(CORRUPT)?;
        }
    }
    Ok(bags)
}

/// Splits a sequence that starts with a type and an explicitly tagged value.
fn typed<'a>(value: &Value<'a>) -> Option<(String, Value<'a>)> {
    let fields = value.children()?;
    let [content] = fields.get(1)?.fields()?;
    Some((fields.first()?.oid()?, content))
}

impl Bags {
    fn add(&mut self, bag: Value<'_>, password: &Password<'_>) -> Option<()> {
        let (kind, content) = typed(&bag)?;
        let (mut key_id, mut is_trusted) = (None, false);
        for attribute in bag.children()?.get(2).map_or(Some(Vec::new()), Value::children)? {
            let [name, values] = attribute.fields()?;
            match &*name.oid()? {
                LOCAL_KEY_ID => key_id = values.children()?.first().and_then(Value::octets),
                TRUSTED => is_trusted = true,
                _ => {}
            }
        }
        let item = match &*kind {
            KEY_BAG => Ok(PrivatePkcs8KeyDer::from(content.encoded.to_vec()).into()),
            SHROUDED_KEY_BAG => {
                password.decrypt_key(content.encoded).map_err(|why| why.within("cannot decrypt the key"))
            }
            CERTIFICATE_BAG => {
                let item = typed(&content)?.1.octets()?.into();
                self.certificates.push(Bag { item, key_id, is_trusted });
                return Some(());
            }
            // Ignore secret keys and revocation lists.
            _ => return Some(()),
        };
        self.keys.push(Bag { item, key_id, is_trusted });
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_cross_signed_cas() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/vectors/security/certificates/server-circle.p12");
        let content = read(&std::fs::read(file).unwrap(), "testpass").unwrap();
        assert_eq!((content.certificates.len(), content.entries[0].key.is_ok()), (3, true));
    }
}
