//! Reads PEM files: certificates and private keys in any order, with any other text around them.

use base64::Engine as _;
use base64::engine::GeneralPurpose;
use base64::engine::general_purpose::{GeneralPurposeConfig, NO_PAD};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::content::{Content, KeyEntry, StoreError};
use crate::der::Value;
use crate::pbe::Password;

const BEGIN: &str = "-----BEGIN ";
/// The maximum number of private keys in one file. Each key is compared with every certificate.
const KEYS_MAX: usize = 64;
const HYPHENS: &str = "-----";
/// The Base64 decoder. Padding is removed from the text before decoding.
const BASE64: GeneralPurpose = GeneralPurpose::new(&base64::alphabet::STANDARD, NO_PAD_ANYWHERE);
const NO_PAD_ANYWHERE: GeneralPurposeConfig = NO_PAD.with_decode_allow_trailing_bits(true);

/// Whether the text contains a PEM block.
pub(super) fn is_pem(text: &str) -> bool {
    text.contains(BEGIN)
}

/// Reads all certificates and keys. `password` decrypts encrypted keys.
pub(super) fn read(text: &str, password: Option<&str>) -> Result<Content, StoreError> {
    let (mut keys, mut certificates) = (Vec::new(), Vec::new());
    for (label, body) in blocks(text)? {
        match label {
            "CERTIFICATE" | "X509 CERTIFICATE" | "X.509 CERTIFICATE" | "TRUSTED CERTIFICATE" => {
                // OpenSSL appends its own trust settings to a TRUSTED CERTIFICATE. Java ignores them.
                let der = decode(label, body)?;
                let certificate = Value::read(&der).ok_or_else(|| format!("the {label} block is corrupt"))?;
                certificates.push(CertificateDer::from(certificate.encoded.to_vec()));
            }
            _ if label.ends_with("PRIVATE KEY") => keys.push(private_key(label, body, password)),
            _ => {}
        }
    }
    if keys.len() > KEYS_MAX {
        return Err(format!("the file contains more than {KEYS_MAX} private keys").into());
    }
    let entries = keys.into_iter().map(|key| KeyEntry { key, certificates: certificates.clone() }).collect();
    Ok(Content { certificates: certificates.clone(), ..Content::new(entries, certificates) })
}

/// Returns the encoded revocation lists in the text.
pub(super) fn revocation_lists(text: &str) -> Result<Vec<Vec<u8>>, String> {
    blocks(text)?
        .into_iter()
        .filter(|(label, _)| *label == "X509 CRL")
        .map(|(label, body)| decode(label, body))
        .collect()
}

/// Returns the label and the body of each block.
fn blocks(text: &str) -> Result<Vec<(&str, &str)>, String> {
    let (mut blocks, mut rest) = (Vec::new(), text);
    while let Some(at) = rest.find(BEGIN) {
        let block = &rest[at + BEGIN.len()..];
        let (label, body) = block.split_once(HYPHENS).ok_or("a BEGIN line is not terminated by -----")?;
        let end = format!("-----END {label}-----");
        let (body, tail) =
            body.split_once(&end).ok_or_else(|| format!("the file is truncated: the line {end} is missing"))?;
        blocks.push((label, body));
        rest = tail;
    }
    Ok(blocks)
}

fn private_key(label: &str, body: &str, password: Option<&str>) -> Result<PrivateKeyDer<'static>, StoreError> {
    match label {
        _ if body.contains("Proc-Type:") => {
            Err("the key uses OpenSSL's legacy PEM encryption, which is not supported; convert it with `openssl pkcs8 \
             -topk8 -in KEY -out NEW`"
                .into())
        }
        "ENCRYPTED PRIVATE KEY" => {
            let password =
                password.ok_or_else(|| StoreError::password("the key is encrypted, and no password is configured"))?;
            let key = Password::new(password).decrypt_key(&decode(label, body)?);
            key.map_err(|why| why.within("cannot decrypt the key"))
        }
        "DSA PRIVATE KEY" | "OPENSSH PRIVATE KEY" => {
            Err(format!("{label} is not supported; use RSA, ECDSA or Ed25519 in PKCS #8").into())
        }
        _ => PrivateKeyDer::try_from(decode(label, body)?).map_err(|_| format!("the {label} cannot be read").into()),
    }
}

fn decode(label: &str, body: &str) -> Result<Vec<u8>, String> {
    let digits: String = body.chars().filter(|c| !c.is_whitespace() && *c != '=').collect();
    BASE64.decode(digits).map_err(|e| format!("the {label} block is corrupt: {e}"))
}
