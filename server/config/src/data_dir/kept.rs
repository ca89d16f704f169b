//! Removes old sets of files from `quorate-kept` (docs/recovery.md#kept-files).

use std::fs;
use std::path::Path;
use std::thread;

use quorate_core::disk::{KEPT_DIR, purgeable_since};
use quorate_core::ids::Millis;
use tracing::{info, warn};

use crate::ServerConfig;

/// How long a purgeable set of files is kept, in ms (seven days).
const RETENTION_MS: Millis = 7 * 24 * 3600 * 1000;

/// If autopurge is on, removes expired sets on another thread.
pub fn purge(config: &ServerConfig, wall_ms: Millis) {
    if config.peer.storage.purge_interval_ms <= 0 {
        return;
    }
    let dirs = [&config.data_dir, &config.data_log_dir].map(|dir| dir.join(KEPT_DIR));
    let work = move || dirs.iter().for_each(|dir| remove_expired(dir, wall_ms));
    if let Err(e) = thread::Builder::new().name("purge-kept".to_owned()).spawn(work) {
        warn!("cannot purge {KEPT_DIR}: {e}");
    }
}

fn remove_expired(dir: &Path, wall_ms: Millis) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let made = entry.file_name().to_str().and_then(purgeable_since);
        if made.is_some_and(|made| wall_ms.saturating_sub(made) > RETENTION_MS) {
            match fs::remove_dir_all(entry.path()) {
                Ok(()) => {
                    info!("removed {}, which was kept for seven days", entry.path().display())
                }
                Err(e) => warn!("cannot remove {}: {e}", entry.path().display()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_old_unverified_sets_expire() {
        let dir = std::env::temp_dir().join(format!("quorate-kept-{}", std::process::id()));
        let young = format!("{RETENTION_MS}-5-unverified");
        let staying = ["1-5-diverged", "1-5-forced", "1-5-resolved", "1-5-unrelated", &young, "notes"];
        for set in staying.into_iter().chain(["1-5-unverified"]) {
            fs::create_dir_all(dir.join(set)).unwrap();
            fs::write(dir.join(set).join("log.1"), "data").unwrap();
        }
        remove_expired(&dir, RETENTION_MS + 2);
        let mut left: Vec<_> = fs::read_dir(&dir).unwrap().map(|e| e.unwrap().file_name()).collect();
        left.sort();
        fs::remove_dir_all(&dir).unwrap();
        assert_eq!(left, staying);
    }
}
