//! Runs Quorate servers and clients on real sockets, disks and clocks.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use quorate_core::wire::client::{CreateMode, Request};
//! use quorate_net::{ClientDriver, Server};
//!
//! let server = Server::start("data", 2181)?;
//! let mut client = ClientDriver::new(vec![server.address()], Duration::from_secs(10))?;
//! client.call(&Request::create("/greeting", b"hello", CreateMode::Ephemeral))?;
//! println!("{:?}", client.call(&Request::get_data("/greeting", false))?.result()?);
//! server.stop()?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! For other settings or an ensemble, use the [`Driver`], as `examples/ensemble.rs` does. It is the event loop of one
//! [`Machine`]. One thread owns the state machine. In each iteration it waits for I/O, passes everything that is ready to
//! the state machine as inputs, submits disk operations to the two disk threads, and flushes each link (connection).
//! This crate contains no protocol logic: it passes bytes on as they arrive. Between servers they go through TLS, or
//! else through the checksums of the core.

mod actions;
mod checked;
mod client;
mod clock;
#[doc(hidden)]
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only the standby thread borrows a lane"))]
pub mod disk;
mod driver;
mod files;
mod frame_ends;
mod handshakes;
mod key_limit;
mod link;
mod listeners;
mod machine;
mod outqueue;
mod race;
mod remote;
mod resolver;
mod server;
mod settings;
mod sockets;
#[cfg(target_os = "linux")]
mod standby;
mod table;
mod thread;
mod timers;
mod tls;
mod unreachable;

pub use client::ClientDriver;
pub use disk::{DataDirs, DirLock};
pub use driver::Driver;
pub use machine::{ExitReason, FourLetterReply, Host, Machine};
pub use remote::Remote;
pub use server::Server;
pub use settings::{Bind, Limits, Ports, Settings, TlsModes};
pub use tls::{Credentials, TlsMode, TlsPeer};

// These are public for Quorate's own packages.
#[doc(hidden)]
pub use {
    files::raise_limit as raise_file_limit,
    key_limit::limit_by_bytes,
    settings::{is_any, without_zone},
    thread::join_until,
};
