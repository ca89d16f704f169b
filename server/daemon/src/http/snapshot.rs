//! The admin command `snapshot`. The server writes a snapshot to its disk in the usual way, in slices between client
//! requests, and that file is then sent to the caller (docs/http.md#snapshots).

use std::fs::File;
use std::io::{self, Read as _};
use std::time::{Duration, Instant};

use quorate_config::ServerConfig;
use quorate_config::data_dir::VERSION_DIR;
use quorate_core::config::Compression;
use quorate_core::ids::Zxid;
use tracing::{info, warn};

use super::body::CHUNK_BYTES;
use super::commands::{Context, error_response, json};
use super::handlers::CommandError;
use super::json::Json;
use super::query::QueryClient;
use super::request::CommandResponse;
use crate::host::AdminAction;
use crate::metrics::Counter;

/// The shortest and longest interval between two checks of whether the snapshot is finished.
const POLL_INTERVAL_RANGE: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(500)];

/// The rate limit on snapshot requests. It holds the time of the last accepted request.
#[derive(Default)]
pub(super) struct SnapshotRateLimit {
    last: Option<Instant>,
}

/// A snapshot that an HTTP caller is waiting for.
pub(super) struct PendingSnapshot {
    /// The snapshot must contain at least this zxid, which was the last applied one when the request arrived.
    min_zxid: Zxid,
    streaming: bool,
    began: Instant,
    pub(super) next_poll_at: Instant,
    /// Whether no snapshot was in progress at the previous check. The server may not have started yet, so only a second
    /// such check means failure.
    idle: bool,
}

/// The result of checking on a pending snapshot.
pub(super) enum Progress {
    Pending,
    Done(CommandResponse, Option<SnapshotFile>),
}

/// The part of a snapshot file that is still to be sent.
pub(super) struct SnapshotFile {
    file: File,
    left: u64,
}

impl SnapshotFile {
    /// Reads the next chunk into `out`. Returns `false` at the end of the file.
    pub(super) fn next(&mut self, out: &mut Vec<u8>) -> io::Result<bool> {
        let chunk_len = usize::try_from(self.left).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
        out.resize(chunk_len, 0);
        self.file.read_exact(out)?;
        self.left -= chunk_len as u64;
        Ok(chunk_len > 0)
    }
}

/// Asks the server to take a snapshot, unless its newest snapshot is still up to date.
pub(super) fn begin(c: &mut Context<'_>) -> Result<PendingSnapshot, CommandError> {
    if !c.config.http.snapshots {
        return Err(CommandError::Refused(503, "Snapshot command is disabled".to_owned()));
    }
    let now = Instant::now();
    if c.snapshot_limit.last.is_some_and(|last| now < last + c.config.http.snapshot_interval) {
        c.query_client.ask_and_do(AdminAction::Count(Counter::SnapshotRateLimitedCount), |_| ())?;
        return Err(CommandError::Refused(
            429,
            "rate limit exceeded: another snapshot was requested too recently; try again later".to_owned(),
        ));
    }
    c.snapshot_limit.last = Some(now);
    let streaming = c.request.parameter("streaming").is_none_or(|v| v.eq_ignore_ascii_case("true"));
    let (min_zxid, newest) = c.query_client.query_if_serving(|s| (s.peer.tree().last_zxid(), s.snapshot))?;
    if newest.is_none_or(|newest| newest < min_zxid) {
        c.query_client.ask_and_do(AdminAction::Snapshot, |_| ())?;
    }
    Ok(PendingSnapshot { min_zxid, streaming, began: now, next_poll_at: now, idle: false })
}

impl PendingSnapshot {
    /// Checks whether the snapshot has been written, and builds the response if it has or if it failed.
    pub(super) fn poll(&mut self, config: &ServerConfig, query_client: &mut QueryClient) -> Progress {
        let now = Instant::now();
        if now < self.next_poll_at {
            return Progress::Pending;
        }
        let Ok((newest, taking)) = query_client.ask(|s| (s.snapshot, s.peer.is_taking_snapshot())) else {
            return failed(query_client, "the server's event loop is not responding");
        };
        if let Some(zxid) = newest.filter(|newest| *newest >= self.min_zxid) {
            return match open(config, zxid) {
                Ok((file, left)) => self.done(zxid, file, left),
                Err(e) => failed(query_client, &format!("cannot read snapshot {zxid}: {e}")),
            };
        }
        if !taking && self.idle {
            return failed(query_client, "cannot write the snapshot; see the server log for the cause");
        }
        self.idle = !taking;
        self.next_poll_at = now + (self.began.elapsed() / 4).clamp(POLL_INTERVAL_RANGE[0], POLL_INTERVAL_RANGE[1]);
        Progress::Pending
    }

    fn done(&self, zxid: Zxid, file: File, left: u64) -> Progress {
        info!(
            "snapshot {zxid} requested over HTTP is ready: {left} bytes, took {} ms",
            self.began.elapsed().as_millis()
        );
        let headers = format!("last_zxid: {zxid}\r\nsnapshot_size: {left}\r\n");
        let answer = json(200, "snapshot", Vec::new(), Json::Null);
        if self.streaming {
            let answer =
                CommandResponse { headers, content_type: "application/octet-stream", body: String::new(), ..answer };
            Progress::Done(CommandResponse { file_len: left, ..answer }, Some(SnapshotFile { file, left }))
        } else {
            Progress::Done(CommandResponse { headers, ..answer }, None)
        }
    }
}

fn failed(query_client: &mut QueryClient, why: &str) -> Progress {
    warn!("snapshot requested over HTTP failed: {why}");
    let _ = query_client.ask_and_do(AdminAction::Count(Counter::SnapshotErrorCount), |_| ());
    Progress::Done(error_response(500, "snapshot", why), None)
}

/// Opens the snapshot file of this zxid and returns it with its length. The open file stays readable even if it is
/// purged.
fn open(config: &ServerConfig, zxid: Zxid) -> io::Result<(File, u64)> {
    let suffix = match config.peer.storage.compression {
        Compression::None => "",
        Compression::Gzip => ".gz",
        Compression::Snappy => ".snappy",
    };
    let open = |suffix| File::open(config.data_dir.join(VERSION_DIR).join(format!("snapshot.{:x}{suffix}", zxid.0)));
    // A restored snapshot, or one from before the setting was changed, is compressed differently.
    let file =
        open(suffix).or_else(|e| ["", ".gz", ".snappy"].into_iter().find_map(|other| open(other).ok()).ok_or(e))?;
    let len = file.metadata()?.len();
    Ok((file, len))
}
