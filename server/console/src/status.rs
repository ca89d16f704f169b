//! The admin command `condition`, with which a server reports its own status to the consoles of all members.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use quorate_client::health::report::{Contact, DiskUsage, LeaderTimeout, LoadProgress, MemoryUsage, ServerStatus};
use quorate_config::data_dir::VERSION_DIR;
use quorate_core::disk::inspect::{log_zxid, snapshot_zxid};
use quorate_core::event::{Health, Role};
use quorate_core::ids::Millis;
use quorate_core::peer::View;
use quorate_daemon::http::format_response;
use quorate_daemon::status::peer::PeerStatusProvider;
use quorate_support::{process, version};

use crate::response::{ApiResponse, ApiResult, JSON};
use crate::{Shared, lock};

/// How long the disk usage is cached before the data directories are read again.
const DISK_CACHE_TTL: Duration = Duration::from_secs(10);
/// A log that is this many ms behind the quorum counts as an fsync of that length.
const HUNG_FSYNC_MS: Millis = 1000;

fn contacts(view: &View, all_packets: u64) -> Vec<Contact> {
    let learners = view.learners.iter().filter_map(|learner| {
        let role = if learner.observer { Role::Observing } else { Role::Following }.name().to_owned();
        Some(Contact { sid: learner.sid?, role, synced: learner.synced, packets: learner.packets.received })
    });
    let leader = view.leader.filter(|_| view.role != Role::Leading).map(|sid| {
        let packets = all_packets.saturating_sub(view.learners.iter().map(|learner| learner.packets.received).sum());
        Contact { sid, role: Role::Leading.name().to_owned(), synced: true, packets }
    });
    learners.chain(leader).collect()
}

/// Returns the free space in percent and the capacity in bytes of the disk that holds `dir`.
fn disk_space(dir: &Path) -> Option<(u8, u64)> {
    let disk = rustix::fs::statvfs(dir).ok()?;
    let percent = (disk.f_bavail * 100).checked_div(disk.f_blocks)?;
    Some((u8::try_from(percent).ok()?, disk.f_blocks * disk.f_frsize))
}

/// Lists the name and metadata of each file in `dir`.
fn files(dir: &Path) -> impl Iterator<Item = (String, fs::Metadata)> + use<> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(|entry| Some((entry.file_name().into_string().ok()?, entry.metadata().ok()?)))
}

fn disk_usage(shared: &Shared) -> DiskUsage {
    if let Some((at, disk)) = *lock(&shared.disk)
        && at.elapsed() < DISK_CACHE_TTL
    {
        return disk;
    }
    let config = &shared.config;
    let newest = files(&config.data_dir.join(VERSION_DIR))
        .filter_map(|(name, meta)| Some((snapshot_zxid(&name)?, meta)))
        .max_by_key(|(zxid, _)| *zxid)
        .map(|(_, meta)| meta);
    let written = newest.as_ref().and_then(|meta| meta.modified().ok()?.duration_since(SystemTime::UNIX_EPOCH).ok());
    let logs = files(&config.data_log_dir.join(VERSION_DIR)).filter(|(name, _)| log_zxid(name).is_some());
    let disk = DiskUsage {
        snapshot_at: written.and_then(|at| Millis::try_from(at.as_millis()).ok()),
        snapshot_bytes: newest.map(|meta| meta.len()),
        log_bytes: Some(logs.map(|(_, meta)| meta.len()).sum()),
        size_bytes: disk_space(&config.data_log_dir).map(|(_, size)| size),
    };
    *lock(&shared.disk) = Some((Instant::now(), disk));
    disk
}

/// Returns the status of this server.
pub(super) fn local_status(shared: &Shared) -> ApiResult<ServerStatus> {
    let read_status = |source: &PeerStatusProvider<'_>| {
        let (peer, view) = (source.peer, source.view());
        let reading = peer.recovering().map(|(file, read, of)| LoadProgress { file: file.to_owned(), read, of });
        ServerStatus {
            sid: peer.config().sid.0,
            role: view.role.name().to_owned(),
            serving: view.serving && view.role != Role::ReadOnly,
            epoch: view.epoch,
            applied: peer.applied_zxid().0,
            logged: view.logged.0,
            clients: Some(peer.front().connection_count() as u64),
            znodes: Some(peer.tree().node_count() as u64),
            sessions: Some(view.global_sessions as u64),
            reading,
            uptime_ms: Some(view.uptime_ms),
            past: source.past.clone(),
            contacts: Some(contacts(&view, peer.quorum_packets())),
            data_fault: if peer.conflicts(source.now).contains(&peer.config().sid) {
                Some(quorate_client::health::IN_CONFLICT.to_owned())
            } else {
                (view.health != Health::Intact && view.role != Role::Recovering)
                    .then(|| format!("{:?}", view.health).to_lowercase())
            },
            waiting_for: source.obstacle(),
            session_passwords: peer.password_stage(),
            awaited_after_restart: peer.awaited_after_restart(),
            now: source.now.wall_ms,
            memory: MemoryUsage {
                used_bytes: None,
                limit_bytes: Some(peer.config().limits.memory.process_bytes).filter(|bytes| *bytes > 0),
                tree_bytes: Some(peer.tree().memory_estimate()),
                budget_bytes: Some(peer.config().limits.memory.tree_bytes).filter(|bytes| *bytes > 0),
            },
            tick_ms: Some(peer.config().timing.tick_ms),
            leader_timeout: peer
                .leader_timeout_and_cause()
                .map(|(ms, cause)| LeaderTimeout { ms, cause: cause.to_owned() }),
            // An fsync that hangs is in no percentile yet.
            fsync_ms: Some(peer.log_lag_ms(source.now)).filter(|ms| *ms >= HUNG_FSYNC_MS),
            files: Some(peer.file_status()),
            join: peer.join_status(),
            ..ServerStatus::default()
        }
    };
    let status = shared.check(read_status)?;
    let hour = shared.metrics();
    let ((p99_ms, fsync_ms), rate, gone) = (hour.last_minute_p99(), hour.rate(), hour.lost_learners());
    drop(hour);
    Ok(ServerStatus {
        rate: Some(rate),
        gone,
        p99_ms,
        fsync_ms: fsync_ms.max(status.fsync_ms),
        free_percent: disk_space(&shared.config.data_log_dir).map(|(percent, _)| percent),
        disk: disk_usage(shared),
        memory: MemoryUsage {
            used_bytes: Some(process::memory().resident).filter(|bytes| *bytes > 0),
            ..status.memory
        },
        version: format!("Quorate {}", version::QUORATE),
        ..status
    })
}

/// Handles `GET /commands/condition`.
pub(super) fn condition(shared: &Shared) -> ApiResult {
    let fields = serde_json::to_value(local_status(shared)?).unwrap_or_default();
    Ok(ApiResponse::new(JSON, format_response("condition", &fields, None).into_bytes()))
}
