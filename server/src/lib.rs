//! The `quorate` binary: its command line, and the commands that start servers.
//!
//! This package joins the other packages together. Nothing depends on it, and code that another package could own does
//! not belong here.

pub mod args;
pub mod check;
pub mod dev;
pub mod init;
pub mod member;
pub mod profile;
pub mod serve;

/// Compiles the examples in docs/embedding.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/embedding.md")]
struct Embedding;
