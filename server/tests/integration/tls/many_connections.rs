//! Many simultaneous TLS handshakes must not disturb an established session or block new clients.

use std::io::{Read as _, Write as _};
use std::thread;
use std::time::Duration;

use quorate_core::error::ErrorCode;
use quorate_core::wire::client::Request;

use crate::tls::client::{ClientOptions, Stream, call, connect, open_session_for, probe};
use crate::tls::server::{Server, stores};

/// The timeout of the session that must survive, in ms.
const TIMEOUT_MS: i32 = 4000;

/// Returns 1,000, or fewer if the process may open few files. Other tests run in it too.
fn connections() -> i64 {
    (quorate_support::process::max_files() / 4).clamp(100, 1000)
}

/// Connects and sends a ClientHello without reading the response.
fn start_handshake(server: &Server) -> Stream {
    let mut stream = connect(server.address, ClientOptions::with_certificate("client-alice.pem"));
    stream.flush().unwrap();
    stream
}

/// Returns whether the server responds to `ruok`.
fn responds_to_ruok(stream: &mut Stream) -> bool {
    let mut answer = [0; 4];
    stream.write_all(b"ruok").and_then(|()| stream.read_exact(&mut answer)).is_ok_and(|()| answer == *b"imok")
}

fn server() -> Server {
    quorate_net::raise_file_limit();
    Server::start(&format!("secureClientPort=PORT\nmaxClientCnxns=0\ntickTime=1000\n{}", stores())).unwrap()
}

#[test]
fn many_handshakes_do_not_delay_heartbeats() {
    let server = server();
    let mut steady = connect(server.address, ClientOptions::with_certificate("client-alice.pem"));
    open_session_for(&mut steady, TIMEOUT_MS).unwrap();
    thread::scope(|scope| {
        let arrivals = scope.spawn(|| {
            let pending: Vec<Stream> = (0..connections()).map(|_| start_handshake(&server)).collect();
            // Like a real client, reconnect if the handshake timed out.
            pending
                .into_iter()
                .all(|mut stream| responds_to_ruok(&mut stream) || responds_to_ruok(&mut start_handshake(&server)))
        });
        while !arrivals.is_finished() {
            assert_eq!(call(&mut steady, -2, &Request::Ping).unwrap().0, ErrorCode::Ok);
            thread::sleep(Duration::from_millis(20));
        }
        assert!(arrivals.join().unwrap(), "a new connection got no response");
    });
    let exists = Request::Exists { path: Some("/".into()), watch: false };
    assert_eq!(call(&mut steady, 1, &exists).unwrap().0, ErrorCode::Ok);
}

#[test]
fn clients_stalled_after_client_hello_do_not_block_others() {
    let server = server();
    let silent: Vec<Stream> = (0..connections() / 2).map(|_| start_handshake(&server)).collect();
    for _ in 0..20 {
        assert_eq!(probe(server.address, ClientOptions::with_certificate("client-alice.pem")).later_error, None);
    }
    drop(silent);
}
