//! The two CAs of an ensemble. The servers have their own, so that no client can pose as a member.

use std::path::Path;
use std::time::Duration;

use quorate_support::time_text::now_ms;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};

use super::{Failure, Result, create, random, read};

const DAY: Duration = Duration::from_secs(86_400);
/// Replacing a CA involves every server and client, so it lasts as long as an ensemble may.
const CA_DAYS: u32 = 30 * 365;
/// With these names, commands and SSH tunnels reach a server on its own machine.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Who holds a certificate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Holder {
    Server,
    Client,
}

impl Holder {
    /// The name of the directory that has all such holders, and of that of their CA.
    pub(super) const fn plural(self) -> &'static str {
        match self {
            Self::Server => "servers",
            Self::Client => "clients",
        }
    }
}

/// A CA with its key.
pub(super) struct Authority {
    holder: Holder,
    issuer: Issuer<'static, KeyPair>,
    /// Its certificate, in PEM.
    pub(super) certificate: String,
}

/// Returns the fields that all certificates have. They are valid from yesterday, for clocks that are behind.
fn parameters(name: &str, hosts: Vec<String>, days: u32) -> Result<CertificateParams> {
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(now_ms().unsigned_abs());
    let mut parameters = CertificateParams::new(hosts)?;
    (parameters.not_before, parameters.not_after) = (now - DAY, now + DAY * days);
    parameters.serial_number = Some(random::<16>()?.to_vec().into());
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.use_authority_key_identifier_extension = true;
    Ok(parameters)
}

impl Authority {
    /// Writes a new CA below `root`. Its files have the names that the recipes of docs/security.md use.
    pub(super) fn create(root: &Path, holder: Holder) -> Result<()> {
        // A client may trust several ensembles, and finds a CA by its name.
        let name = format!("Quorate {} {:08x}", holder.plural(), u32::from_be_bytes(random()?));
        let (key, mut parameters) = (new_key()?, parameters(&name, Vec::new(), CA_DAYS)?);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let files = [("ca.key", &*key.serialize_pem()), ("ca.pem", &parameters.self_signed(&key)?.pem())];
        create(&root.join("ca").join(holder.plural()), &files)
    }

    pub(super) fn open(root: &Path, holder: Holder) -> Result<Self> {
        let dir = root.join("ca").join(holder.plural());
        let (file, key_file) = (dir.join("ca.pem"), dir.join("ca.key"));
        let (certificate, key) = (read(&file)?, read_key(&key_file)?);
        // Certificates that another key has signed would be rejected only once they are in use.
        let der = quorate_tls::StoreSettings::default().read(&file).map_err(Failure::unexpected)?.certificates;
        let public = key.public_key_raw();
        if !der.first().is_some_and(|der| der.windows(public.len()).any(|part| part == public)) {
            return Err(Failure::at(&key_file, "is not the key of ca.pem"));
        }
        let issuer = Issuer::from_ca_cert_der(&der[0], key).map_err(|e| Failure::at(&file, e))?;
        Ok(Self { holder, issuer, certificate })
    }

    /// Returns a certificate for the host of a server or the name of a client, in PEM.
    pub(super) fn issue(&self, name: &str, key: &KeyPair, days: u32) -> Result<String> {
        let (mut hosts, mut purposes) = (Vec::new(), vec![ExtendedKeyUsagePurpose::ClientAuth]);
        if self.holder == Holder::Server {
            hosts.extend([name].into_iter().chain(LOOPBACK.into_iter().filter(|own| *own != name)).map(String::from));
            purposes.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let mut parameters = parameters(name, hosts, days)?;
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = purposes;
        Ok(parameters.signed_by(key, &self.issuer)?.pem())
    }
}

/// Generates a P-256 key. The library's default, P-384, makes each handshake several times as costly.
pub(super) fn new_key() -> Result<KeyPair> {
    Ok(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)
}

pub(super) fn read_key(file: &Path) -> Result<KeyPair> {
    KeyPair::from_pem(&read(file)?).map_err(|_| Failure::at(file, "is not an unencrypted PKCS #8 key in PEM"))
}
