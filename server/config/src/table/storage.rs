//! Keys for data directories, the transaction log, snapshots, autopurge and learner sync.

use quorate_core::config::Compression;
use quorate_support::duration;

use super::{MAX, int};
use crate::key::Property::{File, Named, Zookeeper};
use crate::key::{Key, Rule};
use crate::settings::Settings;

/// Converts KiB to bytes. Zero and negative values give 0, which disables the setting.
fn kib(v: i64) -> u64 {
    u64::try_from(v).unwrap_or(0).saturating_mul(1024)
}

#[rustfmt::skip]
pub(super) static KEYS: &[Key] = &[
    Key::new("dataDir", File, "path", "none: required", Rule::Text(|s, v| { s.data_dir = Some(path(v)?); Ok(None) }),
        "The directory for myid and snapshots, and for the transaction log unless dataLogDir is set. Snapshots and \
         logs are in its subdirectory version-2.")
        .show(|c| c.data_dir.join("version-2").display().to_string()),
    Key::new("dataLogDir", File, "path", "dataDir", Rule::Text(|s, v| { s.data_log_dir = Some(path(v)?); Ok(None) }),
        "The directory for the transaction log. A dedicated device keeps write latency low.")
        .show(|c| c.data_log_dir.join("version-2").display().to_string()),
    Key::new("datadir.autocreate", Zookeeper, "", "true", Rule::Flag(|s, v| s.datadir_autocreate = v),
        "Creates missing data directories. If false, a missing directory makes the server exit with code 3."),
    Key::new("db.autocreate", Zookeeper, "", "true", Rule::Flag(|s, v| s.peer.storage.autocreate = v),
        "If false, a server with no data joins the ensemble without voting in the election, unless a file named \
         `initialize` exists next to myid."),
    Key::new("snapCount", Zookeeper, "txns", "100000",
        int(2, MAX, |s, v| s.peer.storage.snap_count = u64::try_from(v).unwrap_or(2)),
        "The number of transactions between snapshots. The server takes a snapshot and starts a new log file at a \
         random point between half of this number and all of it. If the last snapshot is larger than 4 MiB, it \
         also waits until the log is as large as that snapshot.").low(2),
    Key::new("snapSizeLimitInKb", Zookeeper, "KiB", "4194304",
        int(i64::MIN, i64::MAX, |s, v| s.peer.storage.snap_size_bytes = kib(v)),
        "The amount of transaction log between snapshots. It works like snapCount, but ignores the size of the \
         last snapshot. 0 or less disables it."),
    Key::new("preAllocSize", Zookeeper, "KiB", "65536", int(0, MAX, |s, v| s.peer.storage.prealloc_bytes = kib(v)),
        "The step in which transaction log files are preallocated. 0 disables preallocation.").low(0),
    Key::new("txnLogSizeLimitInKb", Zookeeper, "KiB", "-1",
        int(i64::MIN, i64::MAX, |s, v| s.peer.storage.log_size_limit = kib(v)),
        "The size at which the server starts a new transaction log file. 0 or less means no limit."),
    Key::new("forceSync", Zookeeper, "", "yes", Rule::YesNo(|s, v| s.peer.storage.force_sync = v),
        "Whether the transaction log is fsynced before a write is acknowledged. With no, a power failure can lose \
         acknowledged writes."),
    Key::new("quorate.slowRequest", File, "ms", "1000", int(0, MAX, |s, v| s.peer.slow_request_ms = v),
        "Logs a warning for a request that takes longer than this. 0 disables the warning."),
    Key::new("fsync.warningthresholdms", Named("fsync.warningthresholdms"), "ms", "1000",
        int(0, MAX, |s, v| s.fsync_warning_ms = v),
        "Logs and counts each fsync of the transaction log that takes longer than this.").low(0),
    Key::new("quorate.record", File, "", "",
        Rule::Text(|s, v| { s.record = Some(v.to_owned()).filter(|v| !v.is_empty()); Ok(None) }),
        "Records all inputs of the server's state machine in this file, for `quorate sim replay`. The recording \
         continues in `FILE.1` and `FILE.2`. It contains everything that clients send, including passwords, so \
         only the file's owner can read it.")
        .java("ZooKeeper does not have this key."),
    Key::new("quorate.recordSize", File, "MiB", "64", int(8, 1 << 20, |s, v| s.record_mib = v),
        "The maximum size of a `quorate.record` recording. A quarter holds the start of the run and the rest holds \
         the latest steps. The recordings of the previous three runs are kept as well.")
        .java("ZooKeeper does not have this key."),
    Key::new("autopurge.snapRetainCount", File, "snapshots", "3", int(i32::MIN as i64, MAX, |s, v| s.retain_count = v),
        "The number of snapshots that autopurge keeps. Values below 3 are raised to 3."),
    Key::new("autopurge.purgeInterval", File, "hours", "0", Rule::Text(interval),
        "How often old snapshots and transaction logs are deleted. 0 or less disables autopurge.")
        .java("Durations such as 30m or 1d are accepted, as in ZooKeeper 3.10."),
    Key::new("snapshot.trust.empty", Zookeeper, "", "false", Rule::Flag(|s, v| s.peer.storage.trust_empty = v),
        "Allows the server to start from transaction logs without a snapshot, as needed after an upgrade from \
         ZooKeeper 3.4."),
    Key::new("snapshot.compression.method", Zookeeper, "", "\"\"", Rule::Text(compression),
        "How new snapshots are compressed: gz, snappy, or empty for no compression. The server reads all three \
         formats."),
    Key::new("digest.enabled", Zookeeper, "", "true", Rule::Flag(|s, v| s.peer.features.tree_digest = v),
        "Stores the tree digest in transactions and snapshots. Each server compares it with the digest of its own \
         tree to detect divergence."),
    Key::new("syncEnabled", Named("zookeeper.observer.syncEnabled"), "", "true",
        Rule::Flag(|s, v| s.peer.storage.observer_sync = v),
        "Whether observers write a transaction log. If false, an observer fetches the missing transactions from \
         the leader after each restart.").strict(),
    Key::new("commitLogCount", Zookeeper, "txns", "500",
        int(1, MAX, |s, v| s.peer.limits.window_count = usize::try_from(v).unwrap_or(1)),
        "The number of committed transactions kept in memory for syncing followers and observers.").low(500),
    Key::new("snapshotSizeFactor", Zookeeper, "fraction", "0.33", Rule::Text(size_factor),
        "The maximum amount of transaction log read from disk to sync a follower or observer, as a fraction of the \
         latest snapshot's size. A negative value disables syncing from the log on disk."),
    Key::new("maxConcurrentSnapSyncs", Named("zookeeper.leader.maxConcurrentSnapSyncs"), "learners", "10",
        int(1, MAX, |s, v| s.peer.limits.max_snap_syncs = usize::try_from(v).unwrap_or(1)),
        "The maximum number of followers and observers that are synced with a snapshot at the same time.").low(1),
    Key::new("maxConcurrentDiffSyncs", Named("zookeeper.leader.maxConcurrentDiffSyncs"), "learners", "100",
        int(1, MAX, |s, v| s.peer.limits.max_diff_syncs = usize::try_from(v).unwrap_or(1)),
        "The maximum number of followers and observers that are synced from the transaction log at the same \
         time.").low(1),
    Key::new("flushDelay", Zookeeper, "ms", "0",
        Rule::NoEffect { same: &["0"],
            why: "Quorate collects the next batch while an fsync runs, so it needs no delay" },
        "How long ZooKeeper delays an fsync to batch more writes."),
    Key::new("maxBatchSize", Zookeeper, "txns", "1000",
        Rule::NoEffect { same: &["1000"],
            why: "Quorate batches all writes that arrive during an fsync, without a limit" },
        "The maximum number of transactions per fsync."),
    Key::new("maxWriteQueuePollTime", Zookeeper, "ms", "flushDelay / 3",
        Rule::NoEffect { same: &["0"],
            why: "Quorate collects the next batch while an fsync runs, so it does not poll" },
        "How long ZooKeeper waits for more writes before an fsync."),
    Key::new("serializeLastProcessedZxid.enabled", Zookeeper, "", "true",
        Rule::NoEffect { same: &["true"], why: "snapshots always end with the last processed zxid" },
        "Stores the last processed zxid in snapshots."),
    Key::new("closeSessionTxn.enabled", Zookeeper, "", "true",
        Rule::NoEffect { same: &["true"],
            why: "a closeSession transaction always lists the session's ephemeral znodes" },
        "Lists the session's ephemeral znodes in closeSession transactions."),
];

fn path(text: &str) -> Result<String, String> {
    if text.is_empty() { Err("expected the path of a directory".to_owned()) } else { Ok(text.to_owned()) }
}

fn compression(s: &mut Settings, text: &str) -> Result<Option<String>, String> {
    s.peer.storage.compression = match text.to_ascii_lowercase().as_str() {
        "" => Compression::None,
        "gz" => Compression::Gzip,
        "snappy" => Compression::Snappy,
        _ => {
            s.peer.storage.compression = Compression::None;
            let what = "snapshots are not compressed, as in ZooKeeper; expected gz, snappy or an empty value";
            return Ok(Some(format!("\"{text}\" is not a known compression method: {what}")));
        }
    };
    Ok(None)
}

fn interval(s: &mut Settings, text: &str) -> Result<Option<String>, String> {
    let magnitude = text.strip_prefix('-');
    let interval = duration::parse(magnitude.unwrap_or(text), Some("hours"), ..="2147483647d")?;
    let is_negative = magnitude.is_some() && !interval.is_zero();
    s.peer.storage.purge_interval_ms = if is_negative { 0 } else { interval.as_millis() as i64 };
    Ok(is_negative.then(|| format!("{text} is treated as 0: autopurge is disabled")))
}

fn size_factor(s: &mut Settings, text: &str) -> Result<Option<String>, String> {
    let factor: f64 = text.parse().unwrap_or(f64::NAN);
    if factor.is_nan() || factor > 1.0 {
        return Ok(Some(format!("\"{text}\" is treated as 0.33; expected a number of at most 1")));
    }
    #[allow(clippy::cast_possible_truncation)] // The value is clamped before the cast.
    let permille = (factor * 1000.0).round().clamp(-1.0, 1000.0) as i64;
    s.peer.storage.snapshot_size_factor_permille = permille;
    Ok(None)
}
