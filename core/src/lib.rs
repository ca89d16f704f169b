//! The pure state machine of Quorate.
//!
//! A [`Peer`] is one server. It takes [`Input`]s (received bytes, completed disk operations, the passing of time) and
//! returns [`Action`]s through an [`Outbox`] (bytes to send, disk operations, [`Event`]s). This crate has no sockets,
//! files, clocks, threads or hidden randomness, which `no_std` enforces. The code that calls a `Peer` is its *driver*:
//! `quorate_net::Driver` uses real sockets and files, and `quorate_sim` drives whole ensembles in virtual time.
//!
//! The following minimal driver runs a server on an in-memory disk until it is ready for clients:
//!
//! ```
//! use quorate_core::{Action, Input, MemoryDisk, Now, Outbox, Peer, PeerConfig};
//!
//! let now = Now { mono_ms: 1, wall_ms: 1_700_000_000_000 };
//! let mut peer = Peer::new(PeerConfig::default(), now);
//! let mut out = Outbox::new(); // Use one outbox for the lifetime of the Peer.
//! let mut disk = MemoryDisk::new();
//!
//! peer.start(now, &mut out);
//! while !peer.serving() {
//!     let mut completed = Vec::new();
//!     for action in out.actions() {
//!         if let Action::Disk { ticket, op, .. } = action {
//!             completed.push((*ticket, disk.execute(op)));
//!         }
//!     }
//!     out.clear();
//!     assert!(!completed.is_empty(), "a starting server always has a disk operation pending");
//!     for (ticket, result) in completed {
//!         peer.step(now, Input::Disk { ticket, result }, &mut out);
//!     }
//! }
//! ```
//!
//! `examples/one_server.rs` extends this example with a client. `docs/embedding.md` in the repository lists what a
//! driver must do.
//!
//! This documentation shows the supported API. The hidden modules are public for Quorate's own packages and tests.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod account;
mod address;
#[doc(hidden)]
pub mod backup;
mod cache;
#[doc(hidden)]
pub mod checksums;
pub mod client;
pub mod config;
#[doc(hidden)]
pub mod disk;
#[doc(hidden)]
pub mod election;
pub mod error;
pub mod event;
#[doc(hidden)]
pub mod failover;
#[doc(hidden)]
pub mod front;
mod hash;
#[doc(hidden)]
pub mod histogram;
pub mod ids;
mod invariant;
#[doc(hidden)]
pub mod join;
pub mod jute;
pub mod knob;
#[doc(hidden)]
pub mod lineage;
#[doc(hidden)]
pub mod machine;
#[doc(hidden)]
pub mod memory;
#[doc(hidden)]
pub mod message;
#[doc(hidden)]
pub mod mutant;
#[doc(hidden)]
pub mod names;
#[doc(hidden)]
pub mod peer;
#[doc(hidden)]
pub mod quorum;
#[doc(hidden)]
pub mod quorum_auth;
#[doc(hidden)]
pub mod request;
pub mod sasl;
#[doc(hidden)]
pub mod session;
mod slots;
mod suspicion;
#[doc(hidden)]
pub mod tree;
#[doc(hidden)]
pub mod watch;
pub mod wire;
#[doc(hidden)]
pub mod zab;

pub use config::{BudgetError, Configuration, Ensemble, Member, MemberKind, PeerConfig};
pub use error::{CloseReason, DiskError, ErrorCode};
pub use event::{
    Action, AdminCommand, Dir, DiskOp, DiskReply, Event, FileName, Halt, Input, Lane, LinkEvent, Outbox, Payload, Port,
    Role,
};
pub use failover::Fallback;
pub use ids::{DiskOpId, Epoch, LinkId, Millis, Now, SessionId, Sid, Zxid};
#[doc(hidden)]
pub use invariant::BrokenInvariant;
pub use machine::Machine;
pub use memory::MemoryDisk;
pub use peer::Peer;
pub use peer::feed::{Change, ChangeKind, FeedError};
