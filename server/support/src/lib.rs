//! Utilities that all commands share: exit codes, logging, standard output, signals, durations, times and text.
//!
//! This package is the lowest layer of the binary. It must not know about configuration, connections or any single
//! command.

pub mod duration;
pub mod encoding;
pub mod exit;
pub mod history_report;
pub mod input;
pub mod load_report;
pub mod logging;
pub mod memory_limit;
pub mod output;
pub mod position;
pub mod process;
pub mod progress;
pub mod server_history;
pub mod signals;
pub mod text;
pub mod time;
pub mod time_text;
pub mod version;
