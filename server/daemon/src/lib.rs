//! What a running server needs besides the consensus core: the admin server, metrics, four-letter words, the audit log
//! and Kerberos.
//!
//! This package must not depend on the simulator, the console or the command-line tools.

mod advice;
pub mod audit;
pub mod events;
pub mod host;
pub mod http;
pub mod kerberos;
pub mod member_files;
pub mod memory;
pub mod notify;
pub mod requests;
pub mod status;
pub mod visibility;

pub use quorate_metrics as metrics;
