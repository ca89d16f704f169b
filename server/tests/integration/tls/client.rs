//! A TLS test client that implements just enough of the ZooKeeper protocol to open a session and send requests.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_core::error::ErrorCode;
use quorate_core::wire::client::{Request, Response};
use quorate_core::wire::records::op;
use quorate_tls::provider;
use rustls::client::ResolvesClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{ActiveKeyExchange, SharedSecret, SupportedKxGroup};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{
    AlertDescription, CipherSuite, ClientConfig, ClientConnection, DigitallySignedStruct, Error, NamedGroup,
    SignatureScheme, SupportedProtocolVersion,
};
use socket2::{Domain, Socket, Type};
use x509_parser::prelude::FromDer as _;
use x509_parser::x509::X509Name;

use crate::support::requests::{connect_request, read_frame, read_reply, write_request};
use crate::support::{LONG_SESSION_MS, TIMEOUT};
use crate::tls::server::certificates;

/// Accepts any server certificate, because these tests check the server's behaviour.
#[derive(Debug)]
pub(crate) struct AcceptAnyServer;

impl ServerCertVerifier for AcceptAnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }
    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }
    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        // P-521, and keys of type RSASSA-PSS.
        let more = vec![SignatureScheme::ECDSA_NISTP521_SHA512, SignatureScheme::Unknown(0x0809)];
        [provider().signature_verification_algorithms.supported_schemes(), more].concat()
    }
}

/// The TLS options of a client connection.
#[derive(Clone, Copy)]
pub(crate) struct ClientOptions<'a> {
    pub(crate) version: &'static SupportedProtocolVersion,
    /// The file name of a test certificate, or `None` to present no certificate.
    pub(crate) certificate: Option<&'a str>,
    /// The cipher suites to offer, in order, by their OpenSSL names. Unsupported ones are omitted. `None` offers all.
    pub(crate) suites: Option<&'a [&'a str]>,
    /// The only key exchange group to offer, even if this client does not implement it. `None` offers all.
    pub(crate) group: Option<NamedGroup>,
}

impl<'a> ClientOptions<'a> {
    /// Returns options for TLS 1.3 with this certificate.
    pub(crate) fn with_certificate(certificate: &'a str) -> Self {
        Self::new(&rustls::version::TLS13, Some(certificate))
    }
    pub(crate) fn new(version: &'static SupportedProtocolVersion, certificate: Option<&'a str>) -> Self {
        Self { version, certificate, suites: None, group: None }
    }
}

/// A key exchange group that the client can offer but does not implement.
#[derive(Debug)]
struct OfferOnlyGroup(NamedGroup);

static P521: OfferOnlyGroup = OfferOnlyGroup(NamedGroup::secp521r1);
static X448: OfferOnlyGroup = OfferOnlyGroup(NamedGroup::X448);

impl SupportedKxGroup for OfferOnlyGroup {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        Ok(Box::new(Self(self.0)))
    }
    fn name(&self) -> NamedGroup {
        self.0
    }
}

impl ActiveKeyExchange for OfferOnlyGroup {
    fn complete(self: Box<Self>, _: &[u8]) -> Result<SharedSecret, Error> {
        Err(Error::General("the server selected a group that this client does not implement".to_owned()))
    }
    fn pub_key(&self) -> &[u8] {
        &[4; 56]
    }
    fn group(&self) -> NamedGroup {
        self.0
    }
}

/// Returns the OpenSSL name of a cipher suite.
pub(crate) fn suite_name(suite: CipherSuite) -> String {
    let name = format!("{suite:?}");
    match name.strip_prefix("TLS_") {
        Some(name) => name.replace("_WITH", "").replace("AES_", "AES").replace('_', "-"),
        None => name.replace("TLS13_", "TLS_"),
    }
}

/// What the client observed on one connection.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Observation {
    /// The negotiated version and cipher suite, or the handshake error.
    pub(crate) handshake: String,
    /// The error that occurred after the handshake, if any.
    pub(crate) later_error: Option<String>,
    /// The identities that whoAmI returned, except the IP address.
    pub(crate) identities: Vec<String>,
    /// The negotiated key exchange group.
    pub(crate) group: Option<NamedGroup>,
    /// The subject of the server's certificate.
    pub(crate) server: Option<String>,
    /// The CA names in the server's certificate request.
    pub(crate) authorities: Vec<String>,
    /// The signature schemes in the server's certificate request.
    pub(crate) signatures: Vec<SignatureScheme>,
}

/// Presents the client's certificate and records the server's certificate request.
#[derive(Debug)]
struct CertResolver {
    key: Option<Arc<CertifiedKey>>,
    request: Mutex<(Vec<String>, Vec<SignatureScheme>)>,
}

impl ResolvesClientCert for CertResolver {
    fn resolve(&self, authorities: &[&[u8]], signatures: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let names = authorities.iter().map(|der| X509Name::from_der(der).unwrap().1.to_string()).collect();
        *self.request.lock().unwrap() = (names, signatures.to_vec());
        self.key.clone()
    }
    fn has_certs(&self) -> bool {
        self.key.is_some()
    }
}

/// A TLS connection. The stream type of rustls is not used, because it loses an alert that arrives during a write.
pub(crate) struct Stream {
    pub(crate) conn: ClientConnection,
    sock: TcpStream,
    resolver: Arc<CertResolver>,
}

impl Stream {
    /// Returns the underlying socket, for sending raw bytes.
    pub(crate) fn into_socket(self) -> TcpStream {
        self.sock
    }
    /// Sets the read timeout.
    pub(crate) fn set_read_timeout(&self, timeout: Duration) {
        self.sock.set_read_timeout(Some(timeout)).unwrap();
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.conn.reader().read(buffer) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                done => return done,
            }
            if self.conn.read_tls(&mut self.sock)? == 0 {
                return Ok(0);
            }
            self.conn.process_new_packets().map_err(io::Error::other)?;
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        while self.conn.is_handshaking() {
            self.conn.complete_io(&mut self.sock)?;
        }
        let written = self.conn.writer().write(bytes)?;
        self.flush()?;
        Ok(written)
    }
    fn flush(&mut self) -> io::Result<()> {
        while self.conn.wants_write() {
            self.conn.write_tls(&mut self.sock)?;
        }
        Ok(())
    }
}

/// Opens a TCP connection without starting the TLS handshake.
pub(crate) fn connect(address: SocketAddr, options: ClientOptions<'_>) -> Stream {
    wrap(TcpStream::connect(address).unwrap(), options)
}

/// Like `connect`, but binds the socket to the local address `from`.
pub(crate) fn connect_from(from: IpAddr, address: SocketAddr, options: ClientOptions<'_>) -> Stream {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::new(from, 0).into()).unwrap();
    socket.connect(&address.into()).unwrap();
    wrap(socket.into(), options)
}

fn wrap(sock: TcpStream, options: ClientOptions<'_>) -> Stream {
    let mut provider = provider();
    if let Some(names) = options.suites {
        let known = std::mem::take(&mut provider.cipher_suites);
        let suite = |name: &&str| known.iter().find(|s| suite_name(s.suite()) == **name).copied();
        provider.cipher_suites = names.iter().filter_map(suite).collect();
    }
    match options.group {
        None => {}
        Some(NamedGroup::secp521r1) => provider.kx_groups = vec![&P521],
        Some(NamedGroup::X448) => provider.kx_groups = vec![&X448],
        Some(group) => provider.kx_groups.retain(|known| known.name() == group),
    }
    let key = options.certificate.map(|name| {
        let file = fs::read(certificates().join(name)).unwrap();
        let chain: Vec<_> = CertificateDer::pem_slice_iter(&file).map(Result::unwrap).collect();
        let key = PrivateKeyDer::from_pem_slice(&file)
            .or_else(|_| PrivateKeyDer::from_pem_file(certificates().join("client.key")));
        Arc::new(CertifiedKey::from_der(chain, key.unwrap(), &provider).unwrap())
    });
    let resolver = Arc::new(CertResolver { key, request: Mutex::default() });
    let config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&[options.version])
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AcceptAnyServer))
        .with_client_cert_resolver(resolver.clone());
    sock.set_read_timeout(Some(TIMEOUT)).unwrap();
    sock.set_nodelay(true).unwrap();
    let name = ServerName::try_from("zk.example.test").unwrap();
    Stream { conn: ClientConnection::new(Arc::new(config), name).unwrap(), sock, resolver }
}

/// Connects, sends whoAmI, and returns what the client observed.
pub(crate) fn probe(address: SocketAddr, options: ClientOptions<'_>) -> Observation {
    probe_stream(connect(address, options))
}

/// Runs the handshake and whoAmI on an open connection, and returns what the client observed.
pub(crate) fn probe_stream(mut stream: Stream) -> Observation {
    let mut observation = Observation::default();
    handshake(&mut stream, &mut observation);
    if !stream.conn.is_handshaking() {
        match who_am_i(&mut stream) {
            Ok(identities) => observation.identities = identities,
            Err(e) => observation.later_error = Some(describe_error(&e)),
        }
    }
    observation
}

/// Runs the TLS handshake and records its result or error in `observation`.
pub(crate) fn handshake(stream: &mut Stream, observation: &mut Observation) {
    while stream.conn.is_handshaking() {
        if let Err(e) = stream.conn.complete_io(&mut stream.sock) {
            observation.handshake = describe_error(&e);
            return;
        }
    }
    let version = if stream.conn.protocol_version() == Some(rustls::ProtocolVersion::TLSv1_3) { "1.3" } else { "1.2" };
    let suite = suite_name(stream.conn.negotiated_cipher_suite().unwrap().suite());
    observation.handshake = format!("TLSv{version} {suite}");
    observation.group = stream.conn.negotiated_key_exchange_group().map(|group| group.name());
    let certificate = stream.conn.peer_certificates().and_then(|all| all.first());
    observation.server = certificate.map(|der| quorate_tls::Certificate::read(der).unwrap().subject);
    (observation.authorities, observation.signatures) = stream.resolver.request.lock().unwrap().clone();
}

/// Describes an error in the words that the recording uses.
pub(crate) fn describe_error(e: &io::Error) -> String {
    match e.get_ref().and_then(|e| e.downcast_ref::<Error>()) {
        Some(Error::AlertReceived(alert)) => alert_text(*alert),
        Some(other) => other.to_string(),
        None if e.kind() == io::ErrorKind::ConnectionReset => "connection reset".to_owned(),
        None => "closed without an alert".to_owned(),
    }
}

fn alert_text(alert: AlertDescription) -> String {
    let mut text = "alert".to_owned();
    for c in format!("{alert:?}").replace("CA", "Ca").chars() {
        if c.is_uppercase() {
            text.push(' ');
        }
        text.push(c.to_ascii_lowercase());
    }
    text
}

/// Opens a session and returns its identities, except the IP address.
pub(crate) fn who_am_i(stream: &mut (impl Read + Write)) -> io::Result<Vec<String>> {
    open_session(stream)?;
    let (err, body) = call(stream, 1, &Request::WhoAmI)?;
    assert_eq!(err, ErrorCode::Ok);
    let Ok(Response::Ids(ids)) = Response::decode(op::WHO_AM_I, &body) else { panic!("{body:?}") };
    Ok(ids.iter().filter(|id| id.scheme() != "ip").map(|id| format!("{}:{}", id.scheme(), id.id())).collect())
}

/// Opens a session with the longest timeout that the server allows.
pub(crate) fn open_session(stream: &mut (impl Read + Write)) -> io::Result<()> {
    open_session_for(stream, LONG_SESSION_MS)
}

/// Opens a session with this timeout in ms.
pub(crate) fn open_session_for(stream: &mut (impl Read + Write), timeout: i32) -> io::Result<()> {
    stream.write_all(&connect_request(timeout, false))?;
    read_frame(stream).map(drop)
}

/// Sends one request. Returns the reply's error code and body.
pub(crate) fn call(
    stream: &mut (impl Read + Write),
    xid: i32,
    request: &Request<'_>,
) -> io::Result<(ErrorCode, Vec<u8>)> {
    write_request(stream, xid, request)?;
    read_reply(stream).map(|(_, err, body)| (err, body))
}
