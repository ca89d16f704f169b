//! Compares a server's data directory with its memory budget, with `jute.maxbuffer` and with its server lines.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use quorate_config::ServerConfig;
use quorate_config::data_dir::{SIDE_DIR, VERSION_DIR};
use quorate_core::config::Ensemble;
use quorate_core::disk::inspect::snapshot_zxid;
use quorate_core::peer::{above_max_buffer, stored_members_warning};
use quorate_inspect::point::{Point, Refusal, state_at};
use quorate_support::text::size;

/// The share of the budget from which a server warns too, in percent.
const WARNING_PERCENT: u64 = 80;
const REMEDY: &str = "Give the server more memory, raise quorate.memory.budget, or delete znodes";

/// Returns the lines of the report, and the newest members that are stored.
pub(super) fn describe(config: &ServerConfig) -> (Vec<String>, Option<Ensemble>) {
    let (mut lines, in_tree) = describe_tree(config);
    let in_file = quorate_config::stored::members_of_any_run(config).ok().flatten();
    let members = in_file.into_iter().chain(in_tree).max_by_key(|members| members.version);
    let judged = members.as_ref().filter(|_| !config.joins());
    lines.extend(judged.and_then(|it| stored_members_warning(&config.peer, it)).map(|text| format!("warning: {text}")));
    (lines, members)
}

/// Returns the lines on the tree, which are none if there is no budget or no data, and its members if it was loaded.
fn describe_tree(config: &ServerConfig) -> (Vec<String>, Option<Ensemble>) {
    let budget = config.peer.limits.memory.tree_bytes;
    let Some(snapshot) = newest_snapshot_bytes(config).filter(|_| budget > 0) else { return Default::default() };
    // A tree takes more than its snapshot. One that is this large might not fit in memory, so it is not loaded.
    if snapshot > budget {
        return (vec![compare(snapshot, "at least ", budget)], None);
    }
    // A second copy of the tree would count towards the memory limit of a container.
    if is_running(config) {
        let line = "the server is running; `quorate status` shows how much of the budget its tree takes";
        return (vec![line.to_owned()], None);
    }
    match state_at(&config.data_dir, Some(&config.data_log_dir), Point::Latest) {
        Ok(state) => {
            let too_long = above_max_buffer(&state.tree, 0, config.peer.limits.frame_max);
            let takes = compare(state.tree.memory_estimate(), "", budget);
            let lines = [takes].into_iter().chain(too_long.map(|warning| format!("warning: {warning}")));
            (lines.collect(), state.tree.members())
        }
        Err(Refusal::Unreadable(why) | Refusal::Unavailable { what: why, .. }) => {
            (vec![format!("the stored tree was not compared with the budget: {why}")], None)
        }
    }
}

fn compare(bytes: u64, at_least: &str, budget: u64) -> String {
    let percent = bytes.saturating_mul(100) / budget;
    let takes = format!("the stored tree takes {at_least}{}, {percent}% of the memory budget", size(bytes));
    if bytes > budget {
        format!("warning: {takes}, so as the leader this server would refuse every new znode, even a lock. {REMEDY}")
    } else if percent >= WARNING_PERCENT {
        format!("warning: {takes}, beyond which a leader refuses writes that grow the tree. {REMEDY}")
    } else {
        takes
    }
}

fn newest_snapshot_bytes(config: &ServerConfig) -> Option<u64> {
    let entries = fs::read_dir(config.data_dir.join(VERSION_DIR)).ok()?.flatten();
    let snapshots = entries.filter_map(|e| Some((snapshot_zxid(e.file_name().to_str()?)?, e.metadata().ok()?.len())));
    snapshots.max().map(|(_, bytes)| bytes)
}

/// Returns whether a server has locked the data directory. Trying the lock could keep a server from starting.
fn is_running(config: &ServerConfig) -> bool {
    let Ok(lock) = fs::metadata(config.data_dir.join(SIDE_DIR).join("lock")) else { return false };
    // The file lists MAJOR:MINOR:INODE, but on some file systems not with the device that `stat` reports.
    fs::read_to_string("/proc/locks").is_ok_and(|locks| locks.contains(&format!(":{} ", lock.ino())))
}
