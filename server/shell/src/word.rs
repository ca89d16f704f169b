//! `quorate word`: sends a four-letter word and prints the response. Unlike `nc`, it supports TLS with ZooKeeper's key
//! stores.

use std::io::{self, Read as _};
use std::net::ToSocketAddrs as _;
use std::time::Duration;

use quorate_client::probe::Probe;
use quorate_config::admin_address::host_of;
use quorate_config::args::DEFAULT_SERVER;
use quorate_config::client_tls::security;
use quorate_support::exit::Exit;
use quorate_support::logging::print_error;
use quorate_support::output::print_bytes;
use quorate_tls::ClientTls;

use crate::args::Word;

/// The timeout for connecting and for each read and write.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Runs `quorate word`.
#[must_use]
pub fn word(options: &Word) -> Exit {
    let server = options.server.as_deref().unwrap_or(DEFAULT_SERVER);
    let (exit, message) = match security(&options.tls, options.client_configuration.as_deref()) {
        Err(message) => (Exit::Invalid, message),
        Ok(security) => match send(&options.word, server, security.as_deref()) {
            Ok(()) => return Exit::Clean,
            Err(e) => (Exit::Unexpected, format!("cannot send {} to {server}: {e}", options.word)),
        },
    };
    print_error(&message);
    exit
}

/// Sends the word and prints the response as it arrives.
fn send(word: &str, server: &str, security: Option<&ClientTls>) -> io::Result<()> {
    let (addresses, host) = (server.to_socket_addrs()?, host_of(server));
    let mut stream = Probe::new(security, TIMEOUT).send(addresses, host, word.as_bytes())?;
    let (mut buffer, mut responded) = ([0; 8192], false);
    loop {
        match stream.read(&mut buffer)? {
            0 if responded => return Ok(()),
            0 => return Err(io::Error::other("the server closed the connection; if the port requires TLS, use --ca")),
            length if print_bytes(&buffer[..length]) => responded = true,
            // Standard output is closed.
            _ => return Ok(()),
        }
    }
}
