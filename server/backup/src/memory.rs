//! Keeps a backup from taking the memory of a server on its machine (docs/backup.md#memory).

use quorate_support::memory_limit::available;
use quorate_support::text::size;
use serde_json::Value;

use crate::admin::Server;
use crate::error::Error;

/// The bytes that a backup takes besides the znodes: a segment of the log, and the program.
const FIXED_BYTES: u64 = 24 << 20;

/// Returns the bytes that the znodes of this server take without their values, if it tells.
fn bytes_without_values(server: &Server) -> Option<u64> {
    let figures: Value = server.0.get("monitor").ok()?;
    figures["quorate_memory_backup_bytes"].as_u64()
}

/// Fails if this process cannot get the memory to verify a backup of the server.
pub(crate) fn check(server: &Server) -> Result<(), Error> {
    let Some((znodes, (free, source))) = bytes_without_values(server).zip(available()) else { return Ok(()) };
    let needed = znodes.saturating_add(FIXED_BYTES);
    if needed <= free {
        return Ok(());
    }
    Err(format!(
        "verifying the backup needs about {} of memory, but only {} is available ({source}), so nothing was backed up; \
         give this command more memory, or run it on another machine",
        size(needed),
        size(free)
    )
    .into())
}
