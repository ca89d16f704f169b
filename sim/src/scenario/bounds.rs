//! Upper limits for the numbers in a scenario file. Larger values would exhaust time or memory, or overflow the clock.

/// The maximum duration, in µs (about 11.5 days).
const MAX_US: i64 = 1_000_000_000_000;
/// The maximum number of ticks.
const MAX_TICKS: i64 = 10_000_000;
/// The maximum size of data held in memory, in bytes.
const MAX_BYTES: i64 = 1 << 30;

/// The maximum absolute value of each field of [`crate::RunSpec`]. For a list or map, it applies to each element.
const BOUNDS: &[(&str, i64)] = &[
    ("voters", 10_000),
    ("observers", 10_000),
    ("clients", 10_000),
    ("attachable", 254),
    ("weights", 1000),
    ("acc", 2_000_000_000),
    ("cur", 2_000_000_000),
    ("tick_ms", 60_000),
    ("initLimit", 100_000),
    ("syncLimit", 100_000),
    ("session_ms", 1_000_000_000),
    ("fault_ticks", MAX_TICKS),
    ("max_ticks", MAX_TICKS),
    ("snap_count", 1_000_000_000),
    ("window", 1_000_000_000),
    ("epoch_len", u32::MAX as i64 - 1),
    ("never_used_ticks", MAX_TICKS),
    ("us", MAX_US),
    ("min_us", MAX_US),
    ("max_us", MAX_US),
    ("mean_us", MAX_US),
    ("sector", 1 << 20),
    ("log_size", MAX_BYTES),
    ("prealloc", 64 << 20),
    ("purge_ticks", MAX_TICKS),
    ("retain", 1_000_000),
    ("chunk", MAX_BYTES),
    ("snapshot_log_permille", 1_000_000_000),
    ("snapshot_pace", MAX_BYTES),
    ("snap_chunk", MAX_BYTES),
    ("max_snap_syncs", 1_000_000),
    ("max_diff_syncs", 1_000_000),
    ("diff_log_permille", 1_000_000_000),
    ("window_bytes", MAX_BYTES),
    ("learner_queue", MAX_BYTES),
    ("client_output", MAX_BYTES),
    ("outstanding", 1_000_000),
    ("max_connections", 1_000_000),
    ("connections_of_address", 1_000_000),
    ("requests", 1_000_000),
    ("request_wait_ms", 1_000_000),
    ("connect_tokens", 1_000_000),
    ("connect_fill_ms", 1_000_000),
    ("connect_freeze_ms", 1_000_000),
    ("rate_per_h", 10_000_000),
    ("hold_ticks", MAX_TICKS),
    ("id", 1_000_000_000),
    ("hold_ms", 1_000_000_000_000),
    ("value", 1_000_000_000_000),
    ("mix", 1_000_000),
    ("paths", 100_000),
    ("rate", 1_000_000),
    ("ops", 100_000_000),
    ("data_max", 1 << 20),
    ("pipeline", 10_000),
    ("min_commits", 1_000_000_000),
    ("hasty", 1000),
    ("lingering", 1000),
];

/// Returns the upper limit of the field with this name.
pub(super) fn limit(field: &str) -> i64 {
    BOUNDS.iter().find(|(name, _)| *name == field).map_or(i64::MAX, |(_, max)| *max)
}
