//! Which certificates and stores are accepted, and why the others are not: the cases of `vectors/security/pki`, in memory.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_net::Credentials as _;
use quorate_tls::{Certificate, CrlSettings, HostRules, Keys, PortGroup, Secret, StoreSettings, TlsSettings};
use rcgen::GeneralSubtree::{DnsName, IpAddress};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, NameConstraints};
use rustls::client::ResolvesClientCert;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConnection, Connection, Error, ServerConnection};

use crate::support::TempDir;
use crate::tls::client::AcceptAnyServer;

pub(super) fn pki(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/security/pki").join(file)
}

fn store(file: &str) -> StoreSettings {
    let password = (!file.contains("no-password")).then(|| Secret("testpass".to_owned()));
    StoreSettings { location: Some(pki(file)), password, password_path: None }
}

fn load(family: PortGroup, keys: &str, trust: &str) -> Result<Keys, String> {
    let settings = TlsSettings { key: store(keys), trust: store(trust), ..TlsSettings::default() };
    Keys::load(family, settings, HostRules::default()).map_err(|error| error.what)
}

/// Returns the key in a PEM file with all its certificates, in the order of the file.
fn unsorted(file: &str) -> Arc<dyn ResolvesClientCert> {
    let keys = load(PortGroup::Clients, file, "trust/same-subject.pem").unwrap();
    let key = keys.dials().client_auth_cert_resolver.resolve(&[], &[]).unwrap().key.clone();
    let chain = CertificateDer::pem_file_iter(pki(file)).unwrap().map(Result::unwrap).collect();
    Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)))
}

/// Runs a handshake, and returns the subjects that the server and the client presented.
fn handshake(server: &Keys, client: rustls::ClientConfig) -> Result<[String; 2], String> {
    let mut sides: [Connection; 2] = [
        ClientConnection::new(Arc::new(client), "localhost".try_into().unwrap()).unwrap().into(),
        ServerConnection::new(server.accepts()).unwrap().into(),
    ];
    for turn in 0..6 {
        let mut bytes = Vec::new();
        while sides[turn % 2].wants_write() {
            sides[turn % 2].write_tls(&mut bytes).unwrap();
        }
        let (receiver, mut rest) = (&mut sides[1 - turn % 2], &bytes[..]);
        while !rest.is_empty() {
            receiver.read_tls(&mut rest).unwrap();
            receiver.process_new_packets().map_err(|error| match error {
                Error::InvalidCertificate(CertificateError::UnknownIssuer) => "unknown issuer".to_owned(),
                error => error.to_string(),
            })?;
        }
    }
    assert!(!sides.iter().any(|side| side.is_handshaking()));
    Ok(sides.map(|side| Certificate::read(&side.peer_certificates().unwrap()[0]).unwrap().subject))
}

/// Runs a handshake with the client of this name, which accepts any server.
fn verdict(server: &Keys, client: &str) -> Result<[String; 2], String> {
    let mut config = (*server.dials()).clone();
    config.dangerous().set_certificate_verifier(Arc::new(AcceptAnyServer));
    config.client_auth_cert_resolver = unsorted(&format!("clients/{client}.pem"));
    handshake(server, config)
}

#[test]
fn each_case_gets_its_verdict() {
    let cases = fs::read_to_string(pki("cases.txt")).unwrap();
    let mut failures = Vec::new();
    for case in cases.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let words: Vec<_> = case.split_whitespace().collect();
        let server = load(PortGroup::Clients, &format!("keys/{}", words[0]), &format!("trust/{}", words[1]));
        let verdict = server.and_then(|server| verdict(&server, words[2]));
        match (&verdict, &*words[4..].join(" ")) {
            (Ok([server, _]), "accepts" | "TLSv1_3") if server == "CN=server" => {}
            (Err(reason), expected) if expected != "accepts" && reason.contains(expected) => {}
            _ => failures.push(format!("{case}: {verdict:?}")),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn servers_validate_each_other_in_both_roles() {
    let between = |file: &str| {
        let keys = load(PortGroup::Servers, &format!("clients/{file}.pem"), "trust/all.pem").unwrap();
        let verdict = handshake(&keys, (*keys.dials()).clone());
        // `quorate check` predicts the verdict.
        assert_eq!(keys.trusts_itself().is_ok(), verdict.is_ok(), "{file}");
        verdict
    };
    for file in ["version-1", "ca-true", "p-521", "rsa-1024", "rsa-5120", "rsa-pss-2048", "unordered", "pinned"] {
        assert_eq!(between(file), Ok([format!("CN={file}"), format!("CN={file}")]));
    }
    for (file, reason) in
        [("client-purpose", "lacks serverAuth"), ("server-purpose", "lacks clientAuth"), ("by-pinned", "not a CA")]
    {
        assert!(between(file).is_err_and(|error| error.contains(reason)), "{file}");
    }
}

/// The cases of `cases.txt` were made once, by OpenSSL. These vary the names below one CA that is constrained.
#[test]
fn name_constraints_apply_to_every_name_that_can_match_a_host() {
    let new = |common: &str, alternatives: &str, is_ca: bool| {
        let mut new =
            CertificateParams::new(alternatives.split_whitespace().map(String::from).collect::<Vec<_>>()).unwrap();
        new.distinguished_name.push(DnType::CommonName, common);
        new.is_ca = if is_ca { IsCa::Ca(BasicConstraints::Unconstrained) } else { IsCa::NoCa };
        new
    };
    let root = CertifiedIssuer::self_signed(new("root", "", true), KeyPair::generate().unwrap()).unwrap();
    let mut team = new("team", "", true);
    team.name_constraints = Some(NameConstraints {
        permitted_subtrees: vec![DnsName("team.test".into()), IpAddress("10.0.0.0/8".parse().unwrap())],
        excluded_subtrees: vec![DnsName("a.closed.team.test".into())],
    });
    let team = CertifiedIssuer::signed_by(team, KeyPair::generate().unwrap(), &root).unwrap();
    let dir = TempDir::new("constraints");
    fs::write(dir.join("root.pem"), root.pem()).unwrap();
    let keys = load(PortGroup::Clients, "keys/server.pem", &dir.file("root.pem")).unwrap();
    for (common, alternatives, expected) in [
        ("a.team.test", "", true),
        ("*.team.test", "", true),
        ("10.0.0.1", "", true),
        ("Alice Smith", "", true),
        ("a.zk.test", "a.team.test 10.0.0.1", true),
        ("*.zk.test", "", false),
        ("*.zk.test", "10.0.0.1", false),
        ("z*.zk.test", "", false),
        ("a_b.zk.test", "", false),
        ("11.0.0.1", "", false),
        ("::ffff:11.0.0.1", "", false),
        ("Alice Smith", "a.zk.test", false),
        ("Alice Smith", "a.team.test 11.0.0.1", false),
        ("Alice Smith", "*.closed.team.test", false),
    ] {
        let leaf = new(common, alternatives, false).signed_by(&KeyPair::generate().unwrap(), &team).unwrap();
        let found = keys.client_subject(&[leaf.der().clone(), team.der().clone()], ([127, 0, 0, 1], 1).into());
        assert_eq!(found.is_ok(), expected, "{common} [{alternatives}]: {found:?}");
    }
}

#[test]
fn the_search_among_certificates_that_name_each_other_ends_early() {
    let mut ca = CertificateParams::default();
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let chain: Vec<_> = (0..7).map(|_| ca.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()).collect();
    let keys = load(PortGroup::Clients, "keys/server.pem", "trust/all.pem").unwrap();
    let found = keys.client_subject(&chain, ([127, 0, 0, 1], 1).into());
    assert!(found.as_ref().is_err_and(|why| why.contains("MaximumPathBuildCallsExceeded")), "{found:?}");
}

#[test]
fn a_change_to_any_signed_byte_of_a_chain_is_rejected() {
    let keys = load(PortGroup::Clients, "keys/server.pem", "trust/all.pem").unwrap();
    let accepts = |chain: &[Vec<u8>]| {
        let chain: Vec<_> = chain.iter().cloned().map(CertificateDer::from).collect();
        keys.client_subject(&chain, ([127, 0, 0, 1], 1).into()).is_ok()
    };
    for client in ["version-1", "intermediate"] {
        let chain = CertificateDer::pem_file_iter(pki(&format!("clients/{client}.pem"))).unwrap();
        let chain: Vec<_> = chain.map(|der| der.unwrap().to_vec()).collect();
        assert!(accepts(&chain));
        for (index, der) in chain.iter().enumerate() {
            let (_, parsed) = x509_parser::parse_x509_certificate(der).unwrap();
            // The signed part follows the header of the certificate.
            let header = 2 + usize::from(der[1] & 0x7f);
            for at in header..header + parsed.tbs_certificate.as_ref().len() {
                let mut changed = chain.clone();
                changed[index][at] ^= 1 << (at % 8);
                assert!(!accepts(&changed), "{client}: byte {at} of certificate {index}");
            }
        }
    }
}

#[test]
fn a_store_with_several_keys_presents_the_valid_one_for_each_role() {
    for file in ["keys/three-keys.p12", "keys/three-keys.jks"] {
        // The admin server trusts the certificates of the keys in its trust store.
        let keys = load(PortGroup::Admin, file, file).unwrap();
        assert_eq!(handshake(&keys, (*keys.dials()).clone()).unwrap(), ["CN=server", "CN=b-client"]);
        assert!(keys.loaded().own.iter().all(|certificate| certificate.subject != "CN=a-expired"));
    }
}

#[test]
fn a_certificate_without_its_private_key_is_rejected() {
    let server = load(PortGroup::Clients, "keys/server.pem", "trust/all.pem").unwrap();
    for (certificate, key) in [("pinned", "plain"), ("rsa-1024", "rsa-2048"), ("rsa-2048", "rsa-5120")] {
        let [certificate, key] =
            [certificate, key].map(|file| unsorted(&format!("clients/{file}.pem")).resolve(&[], &[]).unwrap());
        let mut client = (*server.dials()).clone();
        let stolen = CertifiedKey::new(certificate.cert.clone(), key.key.clone());
        client.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(stolen));
        assert!(handshake(&server, client).is_err_and(|error| error.contains("BadSignature")));
    }
}

#[test]
fn a_truncated_store_is_an_error() {
    let dir = TempDir::new("truncated-store");
    let path = dir.join("store");
    for file in ["keys/openssl.p12", "keys/bouncy-castle.p12", "keys/three-keys.jks"] {
        let bytes = fs::read(pki(file)).unwrap();
        for len in (0..bytes.len()).step_by(7) {
            fs::write(&path, &bytes[..len]).unwrap();
            assert!(store(file).read(&path).is_err(), "{file} at {len}");
        }
    }
}

#[test]
fn a_revocation_list_must_expire_and_cover_all_reasons() {
    let verdict = |list: &str, client: &str| {
        let crl = CrlSettings { enabled: None, location: Some(pki(&format!("lists/{list}.crl"))) };
        let (key, trust) = (store("keys/server.pem"), store("trust/strict.pem"));
        let settings = TlsSettings { key, trust, crl, ..TlsSettings::default() };
        let keys = Keys::load(PortGroup::Clients, settings, HostRules::default()).map_err(|error| error.what)?;
        let chain = CertificateDer::from_pem_file(pki(&format!("clients/{client}.pem"))).unwrap();
        keys.client_subject(&[chain], ([127, 0, 0, 1], 1).into())
    };
    for (list, client, want) in [
        ("complete", "all-reasons", "CN=all-reasons"),
        ("point", "all-reasons", "CN=all-reasons"),
        ("point", "revoked", "was revoked"),
        ("complete", "some-reasons", "not all reasons"),
        ("point", "some-reasons", "not all reasons"),
        ("no-next-update", "all-reasons", "has no nextUpdate"),
        ("swapped-fields", "all-reasons", "malformed"),
    ] {
        let found = verdict(list, client);
        let is_expected =
            found.as_ref().map_or_else(|why| !want.starts_with("CN=") && why.contains(want), |s| s == want);
        assert!(is_expected, "{list}, {client}: {found:?}");
    }
}

#[test]
fn a_revoked_certificate_does_not_get_in_as_a_guest() {
    let (key, trust) = (store("keys/server.pem"), store("trust/strict.pem"));
    let crl = CrlSettings { enabled: None, location: Some(pki("lists/point.crl")) };
    let guests = Arc::new(load(PortGroup::Clients, "keys/server.pem", "trust/strict.pem").unwrap());
    let settings = TlsSettings { key, trust, crl, ..TlsSettings::default() };
    let admin = Keys::load_with_guests(PortGroup::Admin, settings, HostRules::default(), Some(guests)).unwrap();
    assert!(verdict(&admin, "revoked").is_err_and(|why| why.contains("was revoked")));
    assert!(verdict(&admin, "all-reasons").is_ok());
}

#[test]
fn an_empty_password_file_is_the_empty_password() {
    let dir = TempDir::new("empty-password");
    fs::write(dir.join("password"), "").unwrap();
    let settings = StoreSettings { password_path: Some(dir.join("password")), ..store("keys/openssl.p12") };
    assert!(!settings.read(&pki("keys/no-password.p12")).unwrap().certificates.is_empty());
    assert!(settings.read(&pki("keys/openssl.p12")).unwrap_err().contains("password"));
}
