//! Tests `readonlymode.enabled` on server processes: a client that accepts read-only mode can still read after the
//! quorum is lost (docs/protocol/client.md 14). A build with the `mutants` feature refuses to serve.
#![cfg(not(feature = "mutants"))]

use std::net::SocketAddr;

use quorate_core::error::ErrorCode;
use quorate_core::jute::Reader;
use quorate_core::wire::client::Request;

use crate::http::process::{Client, Server};
use crate::support::requests::{create, read_frame};
use crate::support::{LONG_SESSION_MS, STEADY_LEADER, TempDir, four_letter_word, free_ports, member_lines, wait_until};

fn wait_for(address: SocketAddr, word: &str, expected: &str) {
    wait_until(&format!("{word} to return {expected}"), || {
        four_letter_word(address, word).is_some_and(|response| response.contains(expected))
    });
}

/// Reads `path` with a watch, and returns its data or the error.
fn read(client: &mut Client, path: &str) -> Result<Vec<u8>, ErrorCode> {
    match client.try_call(&Request::GetData { path: Some(path.into()), watch: true }) {
        (ErrorCode::Ok, body) => Ok(Reader::new(&body).buffer().unwrap().unwrap().to_vec()),
        (err, _) => Err(err),
    }
}

#[test]
fn read_only_client_keeps_reading_without_a_quorum() {
    let dir = TempDir::new("read-only");
    let settings = "readonlymode.enabled=true\n4lw.commands.whitelist=srvr,isro\n";
    let (first, lines) = (free_ports(2), member_lines(3) + STEADY_LEADER + settings);
    let start_member = |id| Server::start(&dir, id, first + id - 1, &lines);
    let (one, two) = (start_member(1), start_member(2));
    let address = one.client;
    wait_for(address, "isro", "rw");
    let (mut client, response) = Client::open(address, true).unwrap();
    assert_eq!(response.read_only, Some(false));
    client.create("/a", b"kept", 0);

    drop(two);
    // The server closes the client's connection without sending anything.
    assert!(read_frame(&mut client.stream).is_err());
    wait_for(address, "isro", "ro");
    assert!(four_letter_word(address, "srvr").unwrap().contains("Mode: read-only"));
    assert!(Client::open(address, false).is_none(), "a client that needs write access must be refused");
    let (mut reader, response) = Client::open(address, true).unwrap();
    assert_eq!((response.read_only, response.timeout), (Some(true), LONG_SESSION_MS));
    assert_eq!(read(&mut reader, "/a"), Ok(b"kept".to_vec()));
    assert_eq!(reader.try_call(&create("/b", b"kept")), (ErrorCode::NotReadOnly, vec![]));
    assert_eq!(reader.try_call(&Request::Sync { path: Some("/a".into()) }), (ErrorCode::NotReadOnly, vec![]));
    assert_eq!(read(&mut reader, "/b"), Err(ErrorCode::NoNode));

    // When the quorum is restored, the read-only client must reconnect and can then write.
    let _two = start_member(2);
    assert!(read_frame(&mut reader.stream).is_err());
    wait_for(address, "isro", "rw");
    let (mut client, response) = Client::open(address, true).unwrap();
    assert_eq!(response.read_only, Some(false));
    client.create("/b", b"kept", 0);
    assert_eq!(read(&mut client, "/a"), Ok(b"kept".to_vec()));
}
