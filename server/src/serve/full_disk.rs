//! Frees space on a full disk before the server starts (docs/disk-and-recovery.md#purging-old-files).
//!
//! The server purges only after recovery, and recovery writes. Alone, it could never start on a full disk.

use std::path::Path;

use quorate_config::ServerConfig;
use quorate_inspect::purge_stopped_server;
use tracing::{info, warn};

use crate::member;

/// The bytes that a start needs beside a preallocated log file, with a wide margin.
const START_BYTES: u64 = 16 << 20;
/// The same, in files.
const START_FILES: u64 = 64;

/// Purges old files if autopurge is on and a disk is nearly full. That reads the files once more.
pub(super) fn make_room(config: &ServerConfig) {
    let storage = &config.peer.storage;
    if storage.purge_interval_ms <= 0 {
        return;
    }
    let needed = storage.prealloc_bytes.saturating_add(START_BYTES);
    let dirs = member::data_dirs(config);
    let Some(dir) = [&dirs.data, &dirs.log].into_iter().find(|dir| is_nearly_full(dir, needed)) else { return };
    info!("the disk of {} is nearly full; purging old snapshots and logs before the start", dir.display());
    match purge_stopped_server(&config.peer, dirs) {
        Ok(files) => info!("purged {files} old files"),
        Err(why) => warn!("cannot purge before the start: {why}"),
    }
}

fn is_nearly_full(dir: &Path, needed: u64) -> bool {
    rustix::fs::statvfs(dir).is_ok_and(|disk| {
        // A file system without a limit on files reports none.
        let lacks_files = disk.f_files > 0 && disk.f_favail < START_FILES;
        lacks_files || disk.f_bavail.saturating_mul(disk.f_frsize) < needed
    })
}
