//! Checks for resources that a server leaks after all clients have left and all transactions are committed (L6).

use quorate_core::event::Dir;
use quorate_core::ids::Sid;

use crate::base::time::Micros;
use crate::check::durability;
use crate::check::observe::Violation;
use crate::disk::formats;
use crate::world::World;

/// The number of snapshots or log files beyond the retention limit that is still tolerated.
const FILE_SLACK: usize = 8;

/// The maximum number of queued disk operations, and of bytes queued for a learner, on an idle server.
const MAX_IDLE_DISK_OPS: usize = 32;
const MAX_IDLE_QUEUE_BYTES: usize = 4 << 10;

/// The time in µs allowed for retrying a failed snapshot. The server waits 10 s before it retries.
const SNAPSHOT_RETRY_US: Micros = 12_000_000;

/// Returns an L6 violation if a healed server still holds resources for departed clients, or files that should have
/// been purged.
pub(super) fn find_leak(world: &World<'_>) -> Option<Violation> {
    let violation = |node: usize, text: String| {
        let text = format!("{text}, although all clients have left and all transactions are committed");
        Some(Violation { invariant: "L6", at_ms: 0, node: Some(node), text, earlier: None })
    };
    world.progress.healed.iter().find_map(|n| {
        let peer = world.nodes[*n].server()?;
        let (requests, watches) = (peer.front().outstanding(), peer.watches().count());
        if requests > 0 || watches > 0 {
            return violation(*n, format!("server {} has {requests} requests in flight and {watches} watches", n + 1));
        }
        let lanes: usize = world.nodes[*n].lanes.iter().map(|lane| lane.ops.len()).sum();
        if lanes > MAX_IDLE_DISK_OPS {
            return violation(*n, format!("{lanes} disk operations are still queued on server {}", n + 1));
        }
        let view = peer.view(world.nodes[*n].clock.now(world.now));
        if view.pending_syncs > 0 {
            let text = format!("server {} has {} unanswered syncs or session revalidations", n + 1, view.pending_syncs);
            return violation(*n, text);
        }
        let is_healed =
            |sid: Option<Sid>| sid.is_some_and(|sid| world.progress.healed.iter().any(|m| *m as i64 + 1 == sid.0));
        let queued = view.learners.iter().filter(|l| is_healed(l.sid)).map(|l| l.queued_bytes).max().unwrap_or(0);
        if queued > MAX_IDLE_QUEUE_BYTES {
            return violation(*n, format!("server {} has {queued} unsent bytes queued for a learner", n + 1));
        }
        let (limits, disk) = (&world.spec.limits, &world.nodes[*n].disk);
        let snapshots: Vec<_> = disk.names(Dir::Data).filter_map(formats::snapshot_zxid).collect();
        let retain = peer.config().storage.retain_count.max(3);
        // With fewer snapshots than the retention count, the logs are kept as a fallback in case the snapshots
        // become corrupt.
        if limits.purge_ticks == 0 || world.has_damaged_disk(*n) || snapshots.len() < retain {
            return None;
        }
        let oldest = snapshots.iter().min().copied().unwrap_or_default();
        let logs = disk.names(Dir::Log).filter_map(formats::log_zxid);
        // A log file ends where the next one starts, so the last of these files is still needed.
        let old = logs.filter(|first| *first <= oldest).count().saturating_sub(1);
        if old > FILE_SLACK {
            return violation(*n, format!("server {} has {old} log files from before its oldest snapshot", n + 1));
        }
        if snapshots.len() > retain + FILE_SLACK {
            let there = snapshots.len();
            return violation(*n, format!("server {} has {there} snapshots but should retain only {retain}", n + 1));
        }
        None
    })
}

/// Returns an L6 violation if a healed server takes no snapshot despite a long log since the last one, which every
/// start would have to replay.
pub(super) fn find_overdue_snapshot(world: &World<'_>) -> Option<Violation> {
    let snap_count = crate::spec::setup::snap_count(world.spec);
    let (log_permille, small) = crate::spec::setup::snapshot_spacing(world.spec);
    world.progress.healed.iter().filter(|n| !world.has_damaged_disk(**n)).find_map(|n| {
        world.nodes[*n].server()?;
        let behind = durability::log_since_snapshot(&world.nodes[*n].disk)?;
        // Allow twice the snapshot interval, because one snapshot may have failed.
        let many = behind.records > 2 * snap_count + FILE_SLACK as u64;
        let long = behind.snapshot <= small || behind.bytes * 1000 > 3 * log_permille * behind.snapshot;
        let text = format!(
            "server {} has logged {} records ({} bytes) since its last snapshot ({} bytes), but a snapshot is \
             due after {snap_count} records",
            n + 1,
            behind.records,
            behind.bytes,
            behind.snapshot
        );
        (many && long).then_some(Violation { invariant: "L6", at_ms: 0, node: Some(*n), text, earlier: None })
    })
}

/// Returns the maximum time in µs that a due snapshot may take.
pub(super) fn longest_snapshot(world: &World<'_>) -> Micros {
    // The tree may have grown by the whole log since the last snapshot.
    let behind = |n: &usize| durability::log_since_snapshot(&world.nodes[*n].disk);
    let size = |n: &usize| behind(n).map_or(0, |behind| 4 * behind.snapshot + behind.bytes);
    let largest = world.progress.healed.iter().map(size).max().unwrap_or(0);
    SNAPSHOT_RETRY_US + 1_000 * largest / (world.spec.limits.snapshot_pace as u64).max(1)
}
