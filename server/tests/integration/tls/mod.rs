//! Tests TLS on real sockets: every row recorded from ZooKeeper 3.9.5 (`server/tests/vectors/security`), and the
//! further guarantees of docs/security.md.
//!
//! A build with the `mutants` feature refuses to serve.
#![cfg(not(feature = "mutants"))]

mod cli;
mod client;
mod clients;
mod fuzz;
mod http;
mod init;
mod many_connections;
mod pki;
mod recorded;
mod recorded_clients;
mod recorded_servers;
mod seeds;
pub(crate) mod server;
pub(crate) mod servers;
