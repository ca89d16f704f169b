//! Follows the memory limit, which changes when a container or a unit is resized in place (docs/memory.md).

use std::time::{Duration, Instant};

use quorate_config::ServerConfig;
use quorate_config::settings::memory::rereader;
use quorate_core::event::AdminCommand;
use quorate_net::Remote;
use quorate_support::text::size;
use tracing::info;

/// The shortest time between two readings, each of which opens several files.
const INTERVAL: Duration = Duration::from_secs(1);

/// Returns a function that gives the limit in bytes, and tells the server of each new one. A configured one stays.
pub(super) fn follower(config: &ServerConfig, remote: Remote) -> impl FnMut() -> u64 + use<> {
    let (mut limit, mut read_at) = (config.peer.limits.memory.process_bytes, Instant::now());
    let read = rereader(config).filter(|_| limit > 0);
    move || {
        let Some(read) = read.as_ref().filter(|_| read_at.elapsed() >= INTERVAL) else { return limit };
        read_at = Instant::now();
        if let Some(memory) = read().filter(|memory| memory.process_bytes != limit) {
            let budget = if memory.tree_bytes == 0 { "off".into() } else { size(memory.tree_bytes) };
            let (before, now) = (size(limit), size(memory.process_bytes));
            info!("the memory limit has changed from {before} to {now}; the tree's memory budget is {budget}");
            limit = memory.process_bytes;
            remote.send(AdminCommand::MemoryLimit { tree_bytes: memory.tree_bytes, process_bytes: limit });
        }
        limit
    }
}
