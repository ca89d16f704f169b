//! The command-line options of the file tools.

pub mod history;
pub mod log;
pub mod repair;
pub mod snapshot;

pub use history::History;
pub use log::Log;
pub use repair::Repair;
pub use snapshot::Snapshot;
