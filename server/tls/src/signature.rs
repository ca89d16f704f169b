//! Public keys and the verification of signatures, on certificates and in handshakes.

use p256::ecdsa::signature::hazmat::PrehashVerifier as _;
use ring::signature::{self as fast, UnparsedPublicKey, VerificationAlgorithm};
use rsa::BoxedUint;
use rustls::SignatureScheme;
use sha2::Digest as _;
use x509_parser::signature_algorithm::RsaSsaPssParams;
use x509_parser::x509::{AlgorithmIdentifier, SubjectPublicKeyInfo};

use crate::der::{INTEGER, NULL, OCTETS, OID, SEQUENCE, take, value};

pub(super) const RSA: &str = "1.2.840.113549.1.1.1";
pub(super) const RSA_PSS: &str = "1.2.840.113549.1.1.10";
pub(super) const EC: &str = "1.2.840.10045.2.1";
pub(super) const ED25519: &str = "1.3.101.112";
/// Java's limits on the size of an RSA modulus.
const RSA_BITS: std::ops::RangeInclusive<usize> = 1024..=16384;

/// A hash function that a signature may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Hash {
    Sha1,
    Sha224,
    Sha256,
    Sha384,
    Sha512,
}

/// Evaluates an expression in which `$name` is the type that implements a [`Hash`].
macro_rules! with_hash {
    ($hash:expr, $name:ident => $body:expr) => {
        with_hash!($hash, $name => $body; Sha1 sha1, Sha224 sha2, Sha256 sha2, Sha384 sha2, Sha512 sha2)
    };
    ($hash:expr, $name:ident => $body:expr; $($variant:ident $library:ident),*) => {
        match $hash {
            $(Hash::$variant => {
                type $name = $library::$variant;
                $body
            })*
        }
    };
}
pub(super) use with_hash;

impl Hash {
    /// Hashes a message.
    pub(super) fn of(self, message: &[u8]) -> Vec<u8> {
        with_hash!(self, H => H::digest(message).to_vec())
    }

    /// Returns the `DigestInfo` of a message, which PKCS #1 v1.5 signs (RFC 8017, section 9.2).
    pub(super) fn digest_info(self, message: &[u8]) -> Vec<u8> {
        let sha2 = |number| value(OID, &[&[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, number]]);
        let oid = match self {
            Self::Sha1 => value(OID, &[&[0x2b, 0x0e, 3, 2, 0x1a]]),
            Self::Sha224 => sha2(4),
            Self::Sha256 => sha2(1),
            Self::Sha384 => sha2(2),
            Self::Sha512 => sha2(3),
        };
        value(SEQUENCE, &[&value(SEQUENCE, &[&oid, &[NULL, 0]]), &value(OCTETS, &[&self.of(message)])])
    }

    fn from_oid(oid: &str) -> Option<Self> {
        Some(match oid {
            "1.3.14.3.2.26" => Self::Sha1,
            "2.16.840.1.101.3.4.2.4" => Self::Sha224,
            "2.16.840.1.101.3.4.2.1" => Self::Sha256,
            "2.16.840.1.101.3.4.2.2" => Self::Sha384,
            "2.16.840.1.101.3.4.2.3" => Self::Sha512,
            _ => return None,
        })
    }
}

/// A signature algorithm.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Algorithm {
    Rsa(Hash),
    /// RSASSA-PSS, with the length of the salt in bytes.
    RsaPss(Hash, usize),
    Ecdsa(Hash),
    Ed25519,
}

/// The TLS signature schemes for keys of type RSASSA-PSS, for which rustls has no names.
const PSS_PSS_SHA256: SignatureScheme = SignatureScheme::Unknown(0x0809);
const PSS_PSS_SHA384: SignatureScheme = SignatureScheme::Unknown(0x080a);
const PSS_PSS_SHA512: SignatureScheme = SignatureScheme::Unknown(0x080b);

/// The TLS signature schemes that are offered, in order of preference. A Java client also uses this list to decide
/// whether it may send its certificate, so the list includes the hashes that only certificates still use.
pub(super) const SCHEMES: &[(SignatureScheme, Algorithm)] = &[
    (SignatureScheme::ECDSA_NISTP256_SHA256, Algorithm::Ecdsa(Hash::Sha256)),
    (SignatureScheme::ECDSA_NISTP384_SHA384, Algorithm::Ecdsa(Hash::Sha384)),
    (SignatureScheme::ECDSA_NISTP521_SHA512, Algorithm::Ecdsa(Hash::Sha512)),
    (SignatureScheme::ED25519, Algorithm::Ed25519),
    (SignatureScheme::RSA_PSS_SHA256, Algorithm::RsaPss(Hash::Sha256, 32)),
    (SignatureScheme::RSA_PSS_SHA384, Algorithm::RsaPss(Hash::Sha384, 48)),
    (SignatureScheme::RSA_PSS_SHA512, Algorithm::RsaPss(Hash::Sha512, 64)),
    (PSS_PSS_SHA256, Algorithm::RsaPss(Hash::Sha256, 32)),
    (PSS_PSS_SHA384, Algorithm::RsaPss(Hash::Sha384, 48)),
    (PSS_PSS_SHA512, Algorithm::RsaPss(Hash::Sha512, 64)),
    (SignatureScheme::RSA_PKCS1_SHA256, Algorithm::Rsa(Hash::Sha256)),
    (SignatureScheme::RSA_PKCS1_SHA384, Algorithm::Rsa(Hash::Sha384)),
    (SignatureScheme::RSA_PKCS1_SHA512, Algorithm::Rsa(Hash::Sha512)),
    (SignatureScheme::Unknown(0x0303), Algorithm::Ecdsa(Hash::Sha224)),
    (SignatureScheme::Unknown(0x0301), Algorithm::Rsa(Hash::Sha224)),
    (SignatureScheme::ECDSA_SHA1_Legacy, Algorithm::Ecdsa(Hash::Sha1)),
    (SignatureScheme::RSA_PKCS1_SHA1, Algorithm::Rsa(Hash::Sha1)),
];

impl Algorithm {
    /// Returns the algorithm of a certificate's signature, or the reason why it is not accepted.
    pub(super) fn of(identifier: &AlgorithmIdentifier<'_>) -> Result<Self, String> {
        Ok(match &*identifier.algorithm.to_id_string() {
            "1.2.840.113549.1.1.5" | "1.3.14.3.2.29" => Self::Rsa(Hash::Sha1),
            "1.2.840.113549.1.1.14" => Self::Rsa(Hash::Sha224),
            "1.2.840.113549.1.1.11" => Self::Rsa(Hash::Sha256),
            "1.2.840.113549.1.1.12" => Self::Rsa(Hash::Sha384),
            "1.2.840.113549.1.1.13" => Self::Rsa(Hash::Sha512),
            "1.2.840.10045.4.1" => Self::Ecdsa(Hash::Sha1),
            "1.2.840.10045.4.3.1" => Self::Ecdsa(Hash::Sha224),
            "1.2.840.10045.4.3.2" => Self::Ecdsa(Hash::Sha256),
            "1.2.840.10045.4.3.3" => Self::Ecdsa(Hash::Sha384),
            "1.2.840.10045.4.3.4" => Self::Ecdsa(Hash::Sha512),
            ED25519 => Self::Ed25519,
            RSA_PSS => {
                let (hash, salt) = pss_parameters(identifier).ok_or("RSASSA-PSS with unsupported parameters")?;
                Self::RsaPss(hash, salt)
            }
            "1.2.840.113549.1.1.2" | "1.2.840.113549.1.1.4" => return Err("MD2 or MD5, which is insecure".to_owned()),
            other => return Err(unsupported(other)),
        })
    }
}

/// Describes an unsupported algorithm for an error message.
pub(super) fn unsupported(oid: &str) -> String {
    let name = match oid {
        "1.2.840.10040.4.1" | "1.2.840.10040.4.3" | "2.16.840.1.101.3.4.3.1" | "2.16.840.1.101.3.4.3.2" => "DSA",
        "1.3.101.113" => "Ed448",
        other => other,
    };
    format!("the unsupported algorithm {name}")
}

/// Returns the hash and the salt length of RSASSA-PSS, if the mask uses the same hash.
fn pss_parameters(identifier: &AlgorithmIdentifier<'_>) -> Option<(Hash, usize)> {
    let parameters = RsaSsaPssParams::try_from(identifier.parameters.as_ref()?).ok()?;
    let hash = Hash::from_oid(&parameters.hash_algorithm_oid().to_id_string())?;
    let mask = Hash::from_oid(&parameters.mask_gen_algorithm().ok()?.hash.to_id_string())?;
    let salt = usize::try_from(parameters.salt_length()).ok().filter(|salt| *salt <= RSA_BITS.end() / 8)?;
    (hash == mask).then_some((hash, salt))
}

/// An elliptic curve that Java supports in certificates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Curve {
    P256,
    P384,
    P521,
}

impl Curve {
    /// Returns the curve that the parameters of a key name.
    pub(super) fn from_oid(oid: Option<&str>) -> Result<Self, String> {
        match oid {
            Some("1.2.840.10045.3.1.7") => Ok(Self::P256),
            Some("1.3.132.0.34") => Ok(Self::P384),
            Some("1.3.132.0.35") => Ok(Self::P521),
            Some(other) => Err(format!("the unsupported curve {other}; use P-256, P-384 or P-521")),
            None => Err("explicit curve parameters; use the named curve P-256, P-384 or P-521".to_owned()),
        }
    }

    /// Returns the only hash that TLS 1.3 uses with this curve.
    const fn hash(self) -> Hash {
        match self {
            Self::P256 => Hash::Sha256,
            Self::P384 => Hash::Sha384,
            Self::P521 => Hash::Sha512,
        }
    }
}

/// The type of a public key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum KeyType {
    Rsa,
    /// An RSA key that is restricted to RSASSA-PSS, and perhaps to one hash.
    RsaPss(Option<Hash>),
    Ec(Curve),
    Ed25519,
}

impl KeyType {
    /// Returns the algorithm of a TLS signature scheme, if a key of this type may use it in a handshake.
    pub(super) fn algorithm(self, scheme: SignatureScheme, tls13: bool) -> Option<Algorithm> {
        let (_, algorithm) = *SCHEMES.iter().find(|(known, _)| *known == scheme)?;
        let for_pss_keys = [PSS_PSS_SHA256, PSS_PSS_SHA384, PSS_PSS_SHA512].contains(&scheme);
        let allowed = match (self, algorithm) {
            (Self::Rsa, Algorithm::Rsa(_)) => !tls13,
            (Self::Rsa, Algorithm::RsaPss(..)) => !for_pss_keys,
            (Self::RsaPss(only), Algorithm::RsaPss(hash, _)) => for_pss_keys && only.is_none_or(|only| only == hash),
            (Self::Ec(curve), Algorithm::Ecdsa(hash)) => !tls13 || hash == curve.hash(),
            (Self::Ed25519, Algorithm::Ed25519) => true,
            _ => false,
        };
        allowed.then_some(algorithm)
    }
}

/// The public key of a certificate.
#[derive(Clone, Copy, Debug)]
pub(super) struct PublicKey<'a> {
    pub(super) key_type: KeyType,
    bytes: &'a [u8],
}

impl<'a> PublicKey<'a> {
    /// Reads a key. The error completes the sentence "the key uses ...".
    pub(super) fn of(info: &'a SubjectPublicKeyInfo<'_>) -> Result<Self, String> {
        let bytes = &*info.subject_public_key.data;
        let parameters = info.algorithm.parameters.as_ref();
        let key_type = match &*info.algorithm.algorithm.to_id_string() {
            RSA => KeyType::Rsa,
            RSA_PSS => KeyType::RsaPss(pss_parameters(&info.algorithm).map(|(hash, _)| hash)),
            EC => {
                let oid = parameters.and_then(|any| any.as_oid().ok()).map(|oid| oid.to_id_string());
                KeyType::Ec(Curve::from_oid(oid.as_deref())?)
            }
            ED25519 => KeyType::Ed25519,
            other => return Err(unsupported(other)),
        };
        if matches!(key_type, KeyType::Rsa | KeyType::RsaPss(_)) {
            let (modulus, _) = rsa_numbers(bytes).ok_or("a malformed RSA encoding")?;
            let bits = modulus.len() * 8 - modulus.first().map_or(0, |byte| byte.leading_zeros() as usize);
            if !RSA_BITS.contains(&bits) {
                return Err(format!("RSA with {bits} bits; expected {} to {}", RSA_BITS.start(), RSA_BITS.end()));
            }
        }
        Ok(Self { key_type, bytes })
    }

    /// Whether this key made `signature` over `message`.
    pub(super) fn verifies(&self, algorithm: Algorithm, message: &[u8], signature: &[u8]) -> bool {
        match self.ring_algorithm(algorithm) {
            Some(ring) => UnparsedPublicKey::new(ring, self.bytes).verify(message, signature).is_ok(),
            None => self.verify_without_ring(algorithm, message, signature).is_some(),
        }
    }

    /// Returns the part of the key that its private key determines: the RSA modulus, or the point.
    pub(super) fn number(&self) -> &'a [u8] {
        match self.key_type {
            KeyType::Rsa | KeyType::RsaPss(_) => rsa_numbers(self.bytes).map_or(&[], |(modulus, _)| modulus),
            KeyType::Ec(_) | KeyType::Ed25519 => self.bytes,
        }
    }

    fn verify_without_ring(&self, algorithm: Algorithm, message: &[u8], signature: &[u8]) -> Option<()> {
        let rsa = || {
            let (modulus, exponent) =
                rsa_numbers(self.bytes).filter(|(_, exponent)| (1..=8).contains(&exponent.len()))?;
            let [n, e] = [modulus, exponent].map(BoxedUint::from_be_slice_vartime);
            let key = rsa::PublicKey::new_with_size_limits(n, e, RSA_BITS).ok();
            key.filter(|_| signature.len() == modulus.len())
        };
        macro_rules! ecdsa {
            ($curve:ident, $hash:expr) => {{
                let key = $curve::ecdsa::VerifyingKey::from_sec1_bytes(self.bytes).ok()?;
                key.verify_prehash(&$hash.of(message), &$curve::ecdsa::Signature::from_der(signature).ok()?).ok()
            }};
        }
        match (self.key_type, algorithm) {
            (KeyType::Ec(Curve::P256), Algorithm::Ecdsa(hash)) => ecdsa!(p256, hash),
            (KeyType::Ec(Curve::P384), Algorithm::Ecdsa(hash)) => ecdsa!(p384, hash),
            (KeyType::Ec(Curve::P521), Algorithm::Ecdsa(hash)) => ecdsa!(p521, hash),
            (KeyType::Rsa, Algorithm::Rsa(hash)) => {
                rsa()?.verify(rsa::Pkcs1v15Sign::new_unprefixed(), &hash.digest_info(message), signature).ok()
            }
            (KeyType::Rsa | KeyType::RsaPss(_), Algorithm::RsaPss(hash, salt)) => {
                let (key, digest) = (rsa()?, hash.of(message));
                with_hash!(hash, H => key.verify(rsa::Pss::<H>::new_with_salt(salt), &digest, signature).ok())
            }
            _ => None,
        }
    }

    /// Returns ring's implementation of an algorithm for this key, if it has one.
    fn ring_algorithm(&self, algorithm: Algorithm) -> Option<&'static dyn VerificationAlgorithm> {
        use {Algorithm as A, KeyType as K};
        Some(match (self.key_type, algorithm) {
            (K::Ed25519, A::Ed25519) => &fast::ED25519,
            (K::Ec(Curve::P256), A::Ecdsa(Hash::Sha256)) => &fast::ECDSA_P256_SHA256_ASN1,
            (K::Ec(Curve::P256), A::Ecdsa(Hash::Sha384)) => &fast::ECDSA_P256_SHA384_ASN1,
            (K::Ec(Curve::P384), A::Ecdsa(Hash::Sha256)) => &fast::ECDSA_P384_SHA256_ASN1,
            (K::Ec(Curve::P384), A::Ecdsa(Hash::Sha384)) => &fast::ECDSA_P384_SHA384_ASN1,
            _ if !rsa_numbers(self.bytes).is_some_and(|(modulus, _)| (256..=1024).contains(&modulus.len())) => {
                return None;
            }
            (K::Rsa, A::Rsa(Hash::Sha1)) => &fast::RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY,
            (K::Rsa, A::Rsa(Hash::Sha256)) => &fast::RSA_PKCS1_2048_8192_SHA256,
            (K::Rsa, A::Rsa(Hash::Sha384)) => &fast::RSA_PKCS1_2048_8192_SHA384,
            (K::Rsa, A::Rsa(Hash::Sha512)) => &fast::RSA_PKCS1_2048_8192_SHA512,
            (K::Rsa | K::RsaPss(_), A::RsaPss(Hash::Sha256, 32)) => &fast::RSA_PSS_2048_8192_SHA256,
            (K::Rsa | K::RsaPss(_), A::RsaPss(Hash::Sha384, 48)) => &fast::RSA_PSS_2048_8192_SHA384,
            (K::Rsa | K::RsaPss(_), A::RsaPss(Hash::Sha512, 64)) => &fast::RSA_PSS_2048_8192_SHA512,
            _ => return None,
        })
    }
}

/// Returns the modulus, without a sign byte, and the exponent of an RSA public key.
fn rsa_numbers(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let (numbers, _) = take(SEQUENCE, key)?;
    let (modulus, rest) = take(INTEGER, numbers)?;
    let (exponent, _) = take(INTEGER, rest)?;
    Some((modulus.strip_prefix(&[0]).unwrap_or(modulus), exponent))
}
