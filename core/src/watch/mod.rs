//! Watches: which connections are notified of which events when a znode changes (docs/protocol/client.md 7).

mod list;
mod manager;
mod mode;
mod table;
#[cfg(test)]
mod tests;

pub use list::WatchTotals;
pub use manager::{Crowd, Fired, WatchManager};
pub use mode::{WatchMode, WatcherType};
