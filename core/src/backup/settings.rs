//! The settings of a process that writes a backup.

use alloc::string::String;
use alloc::vec::Vec;

use super::time::CLOCK_TOLERANCE_MS;
use crate::ids::Millis;
use crate::mutant::Mutants;

/// What the operator asks of a [`Job`](super::Job). The default takes one backup and keeps everything.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Settings {
    /// The host and the process, for the messages of other writers.
    pub writer_name: String,
    /// A number that no other writer has.
    pub writer_id: u64,
    /// The names of the servers, in the order in which they are tried.
    pub servers: Vec<String>,
    /// Whether to go on copying until stopped.
    pub follow: bool,
    /// How often to store the transactions that have arrived.
    pub interval_ms: Millis,
    /// Whether to take a snapshot even if none is due.
    pub snapshot: bool,
    /// The age of the newest snapshot from which another is due.
    pub snapshot_every_ms: Option<Millis>,
    /// The number of newest snapshots that retention keeps.
    pub keep: Option<usize>,
    /// The period of which retention keeps every point.
    pub keep_for_ms: Option<Millis>,
    /// Whether a server with another history may begin a new range, once.
    pub new_history: bool,
    /// The periods and sizes that have no option.
    pub tuning: Tuning,
    /// The planted bug, if any.
    pub mutants: Mutants,
}

impl Settings {
    pub(super) const fn has_retention(&self) -> bool {
        self.keep.is_some() || self.keep_for_ms.is_some()
    }

    /// Returns the time within which a writer of object storage shows that it is alive.
    pub(super) fn lease_ms(&self) -> Millis {
        self.interval_ms.saturating_mul(3).clamp(self.tuning.lease_ms[0], self.tuning.lease_ms[1])
    }
}

/// Periods and sizes that only a simulation changes, so that a short run reaches them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Tuning {
    /// How long a single run tries servers that fail. This covers an election.
    pub retry_timeout_ms: Millis,
    /// The shortest and the longest pause after a failure.
    pub retry_pause_ms: [Millis; 2],
    /// The shortest time between two gaps, so that a server whose log is never readable cannot flood the backup.
    pub gap_interval_ms: Millis,
    /// The shortest time between two commits that only advance the time.
    pub idle_interval_ms: Millis,
    /// The interval at which a following backup lists its files, applies retention and reports to the servers.
    pub chore_interval_ms: Millis,
    /// The interval at which a following backup reads the files that its newest point needs.
    pub read_interval_ms: Millis,
    /// The shortest and the longest time for which a silent writer is awaited.
    pub lease_ms: [Millis; 2],
    /// How long a merged segment's parts stay, for readers that have an earlier manifest.
    pub reader_grace_ms: Millis,
    /// The largest difference between two clocks that agree.
    pub clock_tolerance_ms: Millis,
    /// How long a step of the writer's clock must last before it is believed.
    pub clock_window_ms: Millis,
    /// The size from which a segment in a directory is full.
    pub segment_bytes: usize,
    /// The size from which a segment in object storage is full.
    pub object_bytes: usize,
    /// The number of small objects that are merged into one.
    pub parts_max: usize,
    /// The number of segments in an index.
    pub index_segments: usize,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            retry_timeout_ms: 10_000,
            retry_pause_ms: [250, 2000],
            gap_interval_ms: 5000,
            idle_interval_ms: 1000,
            chore_interval_ms: 60_000,
            read_interval_ms: 3_600_000,
            lease_ms: [10_000, 60_000],
            reader_grace_ms: 600_000,
            clock_tolerance_ms: CLOCK_TOLERANCE_MS,
            clock_window_ms: 3_600_000,
            segment_bytes: 16 << 20,
            object_bytes: 1 << 20,
            parts_max: 32,
            index_segments: 128,
        }
    }
}
