//! Follows the memory limit, which changes when a container or a unit is resized in place (docs/memory.md).

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use quorate_config::ServerConfig;
use quorate_config::settings::memory::internal::rereader;
use quorate_core::event::AdminCommand;
use quorate_net::Remote;
use quorate_support::text::size;
use tracing::info;

use super::allocator;

const INTERVAL: Duration = Duration::from_secs(2);

/// Starts the thread that tells the server of each new limit, and stores that in `limit`. A configured one stays.
pub(super) fn follow(config: &ServerConfig, limit: Arc<AtomicU64>, remote: Remote) -> io::Result<()> {
    let Some(read) = rereader(config).filter(|_| config.peer.limits.memory.process_bytes > 0) else { return Ok(()) };
    allocator::small_thread("memory limit").spawn(move || {
        loop {
            thread::sleep(INTERVAL);
            let Some(memory) = read() else { continue };
            let before = limit.swap(memory.process_bytes, Ordering::Relaxed);
            if before != memory.process_bytes {
                let budget = if memory.tree_bytes == 0 { "off".into() } else { size(memory.tree_bytes) };
                let (before, now) = (size(before), size(memory.process_bytes));
                info!("the memory limit has changed from {before} to {now}; the tree's memory budget is {budget}");
                remote.send(AdminCommand::MemoryLimit {
                    tree_bytes: memory.tree_bytes,
                    process_bytes: memory.process_bytes,
                });
            }
        }
    })?;
    Ok(())
}
