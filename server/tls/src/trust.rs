//! Connects path validation and signature verification to rustls.

use std::fmt;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, PeerMisbehaved, SignatureScheme};

use crate::path::{self, Anchors, Role, describe};
use crate::revocation::Revocation;
use crate::settings::ClientAuth;
use crate::signature::{PublicKey, SCHEMES};

/// The maximum size of the CA names in a certificate request, in bytes. Java rejects handshake messages over 32 KiB.
const HINTS_MAX: usize = 24 << 10;

/// Returns the present trust store of another group of ports.
pub(super) type Guests = Box<dyn Fn() -> Arc<Trust> + Send + Sync>;

/// The trust store of one group of ports. Host names are verified after the handshake, when the address is known.
pub(super) struct Trust {
    pub(super) anchors: Anchors,
    revocation: Option<Arc<Revocation>>,
    /// The subjects of the anchors, by which a client chooses its certificate. An empty list allows any.
    hints: Vec<DistinguishedName>,
    auth: ClientAuth,
    guests: Option<Guests>,
}

impl fmt::Debug for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.anchors.fmt(f)
    }
}

impl Trust {
    pub(super) fn new(
        certificates: Vec<CertificateDer<'static>>,
        auth: ClientAuth,
        revocation: Option<Arc<Revocation>>,
    ) -> Result<Self, String> {
        let anchors = Anchors::new(certificates).map_err(|e| describe(&e))?;
        let mut subjects = anchors.subjects();
        if subjects.iter().map(|subject| subject.len() + 2).sum::<usize>() > HINTS_MAX {
            subjects.clear();
        }
        let hints = subjects.into_iter().map(DistinguishedName::from).collect();
        Ok(Self { anchors, revocation, hints, auth, guests: None })
    }

    /// Also accepts the clients of another trust store. That one is reloaded by itself, so no CAs are named to clients.
    pub(super) fn with_guests(self, guests: Option<Guests>) -> Self {
        if guests.is_some() { Self { guests, hints: Vec::new(), ..self } } else { self }
    }

    /// Validates a chain that starts with the leaf, as a handshake would.
    pub(super) fn validate(&self, chain: &[CertificateDer<'_>], role: Role) -> Result<(), String> {
        let Some((leaf, others)) = chain.split_first() else { return Ok(()) };
        self.check(leaf, others, role, UnixTime::now()).map_err(|e| describe(&e))
    }

    fn check(
        &self,
        leaf: &[u8],
        others: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let lists = self.revocation.as_ref().map(|revocation| revocation.lists());
        let status = lists.as_deref().map(|lists| lists as &dyn path::RevocationCheck);
        self.anchors.validate(leaf, others, role, now, status)
    }
}

fn verify_handshake(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
    tls13: bool,
) -> Result<HandshakeSignatureValid, Error> {
    let certificate = path::parse(certificate)?;
    let key = PublicKey::of(certificate.public_key()).map_err(|_| CertificateError::BadEncoding)?;
    let algorithm =
        key.key_type.algorithm(signed.scheme, tls13).ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    if key.verifies(algorithm, message, signed.signature()) {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}

impl ClientCertVerifier for Trust {
    fn offer_client_auth(&self) -> bool {
        self.auth != ClientAuth::None
    }
    fn client_auth_mandatory(&self) -> bool {
        self.auth == ClientAuth::Need
    }
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }
    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(end_entity, intermediates, Role::Client, now).or_else(|own| {
            // A certificate that the lists of this store reject must not get in as a guest.
            let is_foreign = || self.anchors.validate(end_entity, intermediates, Role::Client, now, None).is_err();
            let Some(guests) = self.guests.as_ref().filter(|_| is_foreign()) else { return Err(own) };
            let checked = guests().check(end_entity, intermediates, Role::Client, now);
            checked.map_err(|theirs| if own == CertificateError::UnknownIssuer { theirs } else { own })
        })?;
        Ok(ClientCertVerified::assertion())
    }
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_handshake(message, cert, dss, false)
    }
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_handshake(message, cert, dss, true)
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        SCHEMES.iter().map(|(scheme, _)| *scheme).collect()
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(end_entity, intermediates, Role::Server, now)?;
        Ok(ServerCertVerified::assertion())
    }
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_handshake(message, cert, dss, false)
    }
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_handshake(message, cert, dss, true)
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        SCHEMES.iter().map(|(scheme, _)| *scheme).collect()
    }
}
