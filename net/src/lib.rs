//! Connects one [`Machine`] to real sockets, disks and clocks.
//!
//! [`Driver`] is the event loop. One thread owns the state machine. In each iteration it waits for I/O, passes
//! everything that is ready to the state machine as inputs, submits disk operations to the two disk threads,
//! and flushes each link (connection). This crate contains no protocol logic: it passes bytes on as they arrive.
//! Between servers they go through TLS, or else through the checksums of the core.
//!
//! This example runs a standalone server:
//!
//! ```no_run
//! use std::hash::{BuildHasher, RandomState};
//! use std::net::SocketAddr;
//!
//! use quorate_core::{Event, Now, Peer, PeerConfig, Sid};
//! use quorate_net::{Bind, DataDirs, Driver, FourLetterReply, Host, Settings};
//!
//! struct Log;
//!
//! impl Host<Peer> for Log {
//!     fn event(&mut self, now: Now, event: &Event) {
//!         println!("{} {event:?}", now.wall_ms);
//!     }
//!     fn four_letter(&mut self, _: Now, _: &Peer, _: Option<SocketAddr>, _: [u8; 4]) -> FourLetterReply {
//!         FourLetterReply::default()
//!     }
//! }
//!
//! let dirs = DataDirs::under("data");
//! let _lock = dirs.claim()?; // Keeps other servers out of this directory.
//! let settings = Settings::standalone(Bind::loopback(2181), dirs);
//! // Hash keys and session ids depend on the seed, so each start needs a new, unpredictable one.
//! let config = PeerConfig { sid: Sid(1), seed: RandomState::new().hash_one(0), ..PeerConfig::default() };
//! let driver = Driver::new(|now| Ok(Peer::new(config, now)), Log, settings)?;
//! let ended = driver.run();
//! println!("{ended:?}");
//! # Ok::<(), std::io::Error>(())
//! ```
//!
//! `examples/serve.rs` also waits until the server is ready, connects a client and shuts the server down.

mod actions;
mod checked;
mod client;
mod clock;
mod compat;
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
mod settings;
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

#[doc(hidden)]
pub use crate::compat::root::*;
