//! The responses to the four-letter words of ClickHouse Keeper that describe the log and the dialect
//! (docs/four-letter-words.md#clickhouse-keepers-words). A zxid stands for Keeper's log index, and an epoch for its
//! term.

use std::fs;
use std::path::Path;

use quorate_config::data_dir::VERSION_DIR;
use quorate_core::disk::inspect::{log_zxid, snapshot_zxid};
use quorate_core::ids::Zxid;
use quorate_core::wire::client::keeper::API_VERSION;

use crate::status::peer::PeerStatusProvider;

/// Returns the response to one of Keeper's words, or `None` for any other word.
pub(crate) fn response(word: [u8; 4], source: &PeerStatusProvider<'_>) -> Option<String> {
    let peer = source.peer;
    Some(match &word {
        b"apiv" => API_VERSION.to_owned(),
        b"ftfl" => lines(peer.keeper_flags().list().map(|(name, is_set)| (name, is_set.into()))),
        b"csnp" if peer.serving() => peer.tree().last_zxid().0.to_string(),
        b"csnp" => "Failed to schedule snapshot creation task.".to_owned(),
        b"lgif" if peer.serving() => log_information(source),
        _ => return None,
    })
}

fn lines(values: impl IntoIterator<Item = (&'static str, i64)>) -> String {
    values.into_iter().flat_map(|(name, value)| [name.to_owned(), format!("\t{value}\n")]).collect()
}

/// Returns the zxids in the names of a directory's logs or snapshots.
fn zxids(dir: &Path, parse: fn(&str) -> Option<Zxid>) -> impl Iterator<Item = Zxid> {
    let files = fs::read_dir(dir.join(VERSION_DIR)).into_iter().flatten().flatten();
    files.filter_map(move |file| parse(file.file_name().to_str()?))
}

fn log_information(source: &PeerStatusProvider<'_>) -> String {
    let (peer, config, log) = (source.peer, source.config, source.peer.log_status());
    let first = zxids(&config.data_log_dir, log_zxid).min().unwrap_or(Zxid::ZERO);
    let snapshot =
        source.snapshot.into_iter().chain(zxids(&config.data_dir, snapshot_zxid)).max().unwrap_or(Zxid::ZERO);
    let count = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
    lines([
        ("first_log_idx", first.0),
        ("first_log_term", first.epoch()),
        ("last_log_idx", peer.logged_zxid().0),
        ("last_log_term", peer.logged_zxid().epoch()),
        ("last_committed_log_idx", peer.applied_zxid().0),
        ("leader_committed_log_idx", log.committed.0),
        ("target_committed_log_idx", log.committed.0),
        ("last_snapshot_idx", snapshot.0),
        ("latest_logs_cache_entries", count(log.tail_entries)),
        ("latest_logs_cache_size", count(log.tail_bytes)),
        ("commit_logs_cache_entries", count(log.window_entries)),
        ("commit_logs_cache_size", count(log.window_bytes)),
    ])
}
