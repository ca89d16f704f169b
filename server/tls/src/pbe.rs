//! Password-based encryption and integrity checks of PKCS #5 and PKCS #12, as Java and OpenSSL write them.

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, InnerIvInit, KeyInit, StreamCipher};
use hmac::{Hmac, Mac};
use md5::Md5;
use pkcs5::EncryptionScheme;
use pkcs5::pbes2::Kdf;
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use sha1::{Digest, Sha1};
use sha2::{Sha224, Sha256, Sha384, Sha512, Sha512_224, Sha512_256};

use crate::content::StoreError;
use crate::der::Value;

/// The maximum iteration count of a key derivation, as in Java.
const ITERATIONS_MAX: u32 = 5_000_000;
/// The maximum number of bytes that scrypt may process.
const SCRYPT_BYTES_MAX: u64 = 1 << 30;
const PBES2: &str = "1.2.840.113549.1.5.13";
const CORRUPT: &str = "the encryption parameters are corrupt";

/// A password in both encodings that the schemes use.
pub(super) struct Password<'a> {
    text: &'a str,
    /// UTF-16 with a terminating zero, for the key derivation of PKCS #12.
    wide: Vec<u8>,
}

impl<'a> Password<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { text, wide: text.encode_utf16().chain([0]).flat_map(u16::to_be_bytes).collect() }
    }

    /// Checks the `MacData` of a PKCS #12 file. Writers disagree on whether an empty password has a terminator, so this
    /// tries both forms and keeps the one that matches.
    pub(super) fn check_mac(&mut self, mac_data: Value<'_>, content: &[u8]) -> Result<(), StoreError> {
        let read = || {
            let fields = mac_data.children()?;
            let [algorithm, digest] = fields.first()?.fields()?;
            let iterations = fields.get(2).map_or(Some(1), Value::number)?;
            Some((algorithm.children()?.first()?.oid()?, digest.content, fields.get(1)?.content, iterations))
        };
        let (hash, expected, salt, iterations) = read().ok_or("the integrity check (MAC) is corrupt")?;
        let rounds = rounds(iterations)?;
        let matches = |password: &[u8]| {
            macro_rules! with {
                ($hash:ty) => {{
                    let key = derive_key::<$hash>(password, salt, Pkcs12KeyType::Mac, rounds, <$hash>::output_size());
                    let mac = Hmac::<$hash>::new_from_slice(&key.map_err(|_| CORRUPT)?);
                    Ok(mac.is_ok_and(|mac| mac.chain_update(content).verify_slice(expected).is_ok()))
                }};
            }
            match &*hash {
                "1.3.14.3.2.26" => with!(Sha1),
                "2.16.840.1.101.3.4.2.1" => with!(Sha256),
                "2.16.840.1.101.3.4.2.2" => with!(Sha384),
                "2.16.840.1.101.3.4.2.3" => with!(Sha512),
                "2.16.840.1.101.3.4.2.4" => with!(Sha224),
                "2.16.840.1.101.3.4.2.5" => with!(Sha512_224),
                "2.16.840.1.101.3.4.2.6" => with!(Sha512_256),
                other => {
                    Err(format!("the integrity check uses the unsupported algorithm {other}; export it with SHA-256"))
                }
            }
        };
        if matches(&self.wide)? {
            return Ok(());
        }
        if self.text.is_empty() && matches(&[])? {
            self.wide.clear();
            return Ok(());
        }
        Err(StoreError::wrong_password())
    }

    /// Decrypts an `EncryptedPrivateKeyInfo`.
    pub(super) fn decrypt_key(&self, encrypted: &[u8]) -> Result<PrivateKeyDer<'static>, StoreError> {
        let fields = Value::read(encrypted).and_then(|info| info.fields());
        let [algorithm, data] = fields.ok_or("the encrypted key is corrupt")?;
        let key = self.decrypt(algorithm, &data.octets().ok_or("the encrypted key is corrupt")?)?;
        // A wrong password sometimes yields valid padding, and RC4 has none.
        let is_intact = Value::read(&key).is_some_and(|key| key.children().is_some_and(|fields| fields.len() >= 3));
        if is_intact { Ok(PrivatePkcs8KeyDer::from(key).into()) } else { Err(StoreError::wrong_password()) }
    }

    /// Decrypts `data` with the scheme that the `AlgorithmIdentifier` names.
    pub(super) fn decrypt(&self, algorithm: Value<'_>, data: &[u8]) -> Result<Vec<u8>, StoreError> {
        let [oid, parameters] = algorithm.fields().ok_or(CORRUPT)?;
        let oid = oid.oid().ok_or(CORRUPT)?;
        if oid == PBES2 {
            return self.decrypt_pbes2(algorithm.encoded, data);
        }
        let [salt, iterations] = parameters.fields().ok_or_else(|| unsupported(&oid))?;
        let (salt, rounds) = (salt.content, rounds(iterations.number().ok_or(CORRUPT)?)?);
        let derive = |kind, len| derive_key::<Sha1>(&self.wide, salt, kind, rounds, len).map_err(|_| CORRUPT);
        let key = |len| derive(Pkcs12KeyType::EncryptionKey, len);
        let iv = || derive(Pkcs12KeyType::Iv, 8);
        let plain = match &*oid {
            "1.2.840.113549.1.12.1.1" => rc4(&key(16)?, data),
            "1.2.840.113549.1.12.1.2" => rc4(&key(5)?, data),
            "1.2.840.113549.1.12.1.3" => cbc::<des::TdesEde3>(&key(24)?, &iv()?, data),
            "1.2.840.113549.1.12.1.4" => cbc::<des::TdesEde2>(&key(16)?, &iv()?, data),
            "1.2.840.113549.1.12.1.5" => cbc::<rc2::Rc2>(&key(16)?, &iv()?, data),
            "1.2.840.113549.1.12.1.6" => cbc::<rc2::Rc2>(&key(5)?, &iv()?, data),
            // PBES1 with MD5 and DES, the default of `openssl pkcs8 -topk8` before OpenSSL 1.1.
            "1.2.840.113549.1.5.3" => {
                let first = Md5::new().chain_update(self.text).chain_update(salt).finalize();
                let derived = (1..rounds).fold(first, |hash, _| Md5::digest(hash));
                cbc::<des::Des>(&derived[..8], &derived[8..], data)
            }
            _ => return Err(unsupported(&oid)),
        };
        plain.ok_or_else(StoreError::wrong_password)
    }

    fn decrypt_pbes2(&self, algorithm: &[u8], data: &[u8]) -> Result<Vec<u8>, StoreError> {
        let Ok(EncryptionScheme::Pbes2(scheme)) = EncryptionScheme::try_from(algorithm) else {
            return Err(unsupported("PBES2 with this cipher or key derivation"));
        };
        match &scheme.kdf {
            Kdf::Pbkdf2(kdf) => {
                rounds(kdf.iteration_count)?;
            }
            Kdf::Scrypt(kdf) => {
                let lanes = 128 * u64::from(kdf.block_size) * u64::from(kdf.parallelization);
                if kdf.cost_parameter.saturating_mul(lanes) > SCRYPT_BYTES_MAX {
                    return Err("its scrypt parameters need more than 1 GiB".into());
                }
            }
            _ => return Err(unsupported("PBES2 with this key derivation")),
        }
        scheme.decrypt(self.text, data).map_err(|error| match error {
            pkcs5::Error::UnsupportedAlgorithm { oid } => unsupported(&oid.to_string()),
            _ => StoreError::wrong_password(),
        })
    }
}

fn unsupported(scheme: &str) -> StoreError {
    format!("the encryption scheme {scheme} is not supported; export the file again with AES-256-CBC").into()
}

fn rounds(iterations: u32) -> Result<i32, String> {
    let rounds = i32::try_from(iterations).ok().filter(|_| (1..=ITERATIONS_MAX).contains(&iterations));
    rounds.ok_or_else(|| format!("its key derivation has {iterations} iterations; expected 1 to {ITERATIONS_MAX}"))
}

fn cbc<C: BlockCipherDecrypt + KeyInit>(key: &[u8], iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let cipher = cbc::Decryptor::inner_iv_slice_init(C::new_from_slice(key).ok()?, iv).ok()?;
    cipher.decrypt_padded_vec::<Pkcs7>(data).ok()
}

fn rc4(key: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let mut plain = data.to_vec();
    rc4::Rc4::new_from_slice(key).ok()?.apply_keystream(&mut plain);
    Some(plain)
}
