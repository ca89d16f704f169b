//! Client port behaviour that the recording does not cover: port unification, large transfers and misbehaving clients.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use quorate_core::error::ErrorCode;
use quorate_core::wire::client::{Create, Request};
use quorate_core::wire::records::{Acl, Id, op, perm};

use crate::support::{TIMEOUT, free_address};
use crate::tls::client::{ClientOptions, call, connect, open_session, probe, who_am_i};
use crate::tls::server::{Server, certificates, stores};

const ALICE: &str = "x509:CN=alice,OU=People,O=Quorate Test,C=XX";

fn plain(server: &Server) -> TcpStream {
    let stream = TcpStream::connect(server.address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream
}

fn read_response(stream: &mut impl Read) -> String {
    let mut answer = String::new();
    let _ = stream.read_to_string(&mut answer);
    answer
}

#[test]
fn unified_port_accepts_tls_and_plain_text() {
    let server = Server::start(&format!("clientPort=PORT\nclient.portUnification=true\n{}", stores())).unwrap();
    assert_eq!(probe(server.address, ClientOptions::with_certificate("client-alice.pem")).identities, [ALICE]);
    let mut client = plain(&server);
    assert!(who_am_i(&mut client).unwrap().is_empty());
    // A single byte is enough to detect plain text.
    let mut word = plain(&server);
    word.write_all(b"s").unwrap();
    std::thread::sleep(Duration::from_millis(20));
    word.write_all(b"rvr").unwrap();
    assert!(read_response(&mut word).starts_with("Zookeeper version"));
    let mut nonsense = plain(&server);
    nonsense.write_all(&[0x16, 0, 0, 0, 0x2d, 0, 0, 0, 0]).unwrap();
    assert!(!read_response(&mut nonsense).contains("Zookeeper"));
}

#[test]
fn the_trust_store_for_callers_replaces_the_shared_one() {
    let own = format!("ssl.server.trustStore.location={}/other-ca.pem", certificates().display());
    let server = Server::start(&format!("secureClientPort=PORT\n{}{own}\n", stores())).unwrap();
    let gets_in = |name| open_session(&mut connect(server.address, ClientOptions::with_certificate(name))).is_ok();
    assert_eq!(["client-other-ca.pem", "client-alice.pem"].map(gets_in), [true, false]);
}

#[test]
fn separate_ports_accept_one_protocol_each() {
    let plain_port = free_address();
    let lines = format!("clientPort={}\nsecureClientPort=PORT\n{}", plain_port.port(), stores());
    let server = Server::start(&lines).unwrap();
    let mut word = connect(server.address, ClientOptions::with_certificate("client-alice.pem"));
    word.write_all(b"srvr").unwrap();
    assert!(read_response(&mut word).starts_with("Zookeeper version"));
    let mut secure = plain(&server);
    let _ = open_session(&mut secure).unwrap_err();
    let mut other = TcpStream::connect(plain_port).unwrap();
    assert!(who_am_i(&mut other).unwrap().is_empty());
    let mut conf = TcpStream::connect(plain_port).unwrap();
    conf.write_all(b"conf").unwrap();
    let conf = read_response(&mut conf);
    assert!(conf.contains(&format!("secureClientPort={}\n", server.address.port())), "{conf}");
}

#[test]
fn large_values_are_written_and_read() {
    let server = Server::start(&format!("secureClientPort=PORT\n{}", stores())).unwrap();
    let mut stream = connect(server.address, ClientOptions::with_certificate("client-alice.pem"));
    open_session(&mut stream).unwrap();
    let auth = vec![Acl { perms: perm::ALL, id: Id::new("auth", "") }];
    for i in 0..20 {
        let path = format!("/{i}");
        let data = vec![i; 900_000];
        let create = Create {
            op: op::CREATE,
            path: Some(path.as_str().into()),
            data: Some(&data),
            acl: Some(auth.clone()),
            flags: 0,
            ttl: -1,
        };
        assert_eq!(call(&mut stream, 1, &Request::Create(create)).unwrap().0, ErrorCode::Ok);
        let get = Request::GetData { path: Some(path.as_str().into()), watch: false };
        let (err, body) = call(&mut stream, 2, &get).unwrap();
        assert_eq!(err, ErrorCode::Ok);
        assert!(body[4..4 + data.len()] == data);
    }
    // A client with another certificate may not read the znodes.
    let mut other = connect(server.address, ClientOptions::with_certificate("client-san.pem"));
    open_session(&mut other).unwrap();
    let get = Request::GetData { path: Some("/1".into()), watch: false };
    assert_eq!(call(&mut other, 1, &get).unwrap().0, ErrorCode::NoAuth);
}

#[test]
fn stalled_handshakes_do_not_delay_other_clients() {
    let server = Server::start(&format!("secureClientPort=PORT\nmaxClientCnxns=0\n{}", stores())).unwrap();
    let mut stream = connect(server.address, ClientOptions::with_certificate("client-alice.pem"));
    open_session(&mut stream).unwrap();
    let begin = [0x16, 3, 1, 2, 0, 1, 0];
    quorate_net::raise_file_limit();
    let mut silent: Vec<TcpStream> = (0..500).map(|_| plain(&server)).collect();
    silent.iter_mut().enumerate().for_each(|(i, s)| s.write_all(&begin[..i % 8]).unwrap());
    for garbage in [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0x16; 4096], &[0x17, 3, 3, 0, 1, 0], &[0x16, 3, 3, 0xff, 0xff]] {
        let mut other = plain(&server);
        other.write_all(garbage).unwrap();
        other.shutdown(std::net::Shutdown::Write).unwrap();
        assert!(!read_response(&mut other).contains("Zookeeper"));
    }
    let began = Instant::now();
    for _ in 0..20 {
        assert_eq!(call(&mut stream, 1, &Request::Ping).unwrap().0, ErrorCode::Ok);
        assert_eq!(probe(server.address, ClientOptions::with_certificate("client-alice.pem")).identities, [ALICE]);
    }
    assert!(began.elapsed() < Duration::from_secs(8), "stalled handshakes delayed other clients");
    // The server eventually closes a stalled connection.
    let end = silent[3].read(&mut [0]).map_err(|e| e.kind());
    assert!(matches!(end, Ok(0) | Err(ErrorKind::ConnectionReset)), "{end:?}");
}

/// A seeded xorshift random number generator.
struct Rng(u64);

impl Rng {
    fn below(&mut self, n: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        usize::try_from(self.0 % n as u64).unwrap()
    }
    /// Overwrites a few bytes, and sometimes truncates the data or repeats a chunk.
    fn corrupt(&mut self, bytes: &mut Vec<u8>) {
        for _ in 0..=self.below(4) {
            let at = self.below(bytes.len());
            bytes[at] = u8::try_from(self.below(256)).unwrap();
        }
        let (from, to) = (self.below(bytes.len()), self.below(bytes.len()));
        match self.below(4) {
            0 => bytes.truncate(from.max(1)),
            1 => bytes.extend_from_within(from.min(to)..from.max(to)),
            _ => {}
        }
    }
}

#[test]
fn corrupt_records_close_only_their_own_connection() {
    let server = Server::start(&format!("secureClientPort=PORT\nmaxClientCnxns=0\n{}", stores())).unwrap();
    let mut steady = connect(server.address, ClientOptions::with_certificate("client-alice.pem"));
    open_session(&mut steady).unwrap();
    for seed in 1..=300 {
        let mut rng = Rng(seed * 0x9e37_79b9);
        let mut stream = connect(server.address, ClientOptions::with_certificate("client-alice.pem"));
        // Half of the clients complete the handshake first.
        if seed % 2 == 0 {
            open_session(&mut stream).unwrap();
            stream.conn.writer().write_all(&vec![7; 1 + rng.below(40_000)]).unwrap();
        }
        let mut records = Vec::new();
        while stream.conn.wants_write() {
            stream.conn.write_tls(&mut records).unwrap();
        }
        rng.corrupt(&mut records);
        let (first, second) = records.split_at(rng.below(records.len()));
        let mut socket = stream.into_socket();
        // The server may already have closed the connection.
        let _ = socket.write_all(first).and_then(|()| socket.write_all(second));
        let _ = socket.shutdown(std::net::Shutdown::Write);
        let _ = socket.read_to_end(&mut Vec::new());
        assert_eq!(call(&mut steady, 1, &Request::Ping).unwrap().0, ErrorCode::Ok);
    }
}
