//! What Quorate's own packages need, and what is not offered to users.

use alloc::vec::Vec;

pub use crate::backup::contents::with_unlisted_files;
pub use crate::backup::kinship::{Kinship, kinship};
pub use crate::checksums::{Checksums, Mismatch};
use crate::config::{Ensemble, Limits, Member, MemoryBudget};
pub use crate::disk::members::{MEMBERS_FILE, stored_members, with_forced_members};
pub use crate::disk::offline::{StoredMark, StoredState, stored_ensemble, stored_lineage};
pub use crate::disk::scrub::{CompletedRepair, FileStatus};
use crate::election::Election;
use crate::ids::{Epoch, Millis, Sid, Zxid};
pub use crate::join::advice::Advice;
pub use crate::join::resize::{founds_again, is_restored};
pub use crate::join::start::stored_elsewhere;
pub use crate::names::{Lookup, NameAction, Names, Resolved};
use crate::peer::Peer;
pub use crate::peer::account::MemoryAccount;
pub use crate::peer::long_requests::above_max_buffer;
pub use crate::peer::membership::stored_members_warning;
use crate::tree::DataTree;
pub use crate::tree::replay::{Replay, ReplayError, Replayed};

/// Returns what a server with `--join` waits for.
#[must_use]
pub fn advice(peer: &Peer) -> Option<&Advice> {
    peer.advice()
}

/// Returns when a server has last verified its files, and what it has repaired.
#[must_use]
pub fn file_status(peer: &Peer) -> FileStatus {
    peer.disk().file_status()
}

/// Returns whether a restart might not recover what a server has in memory.
#[must_use]
pub fn needs_repair(peer: &Peer) -> bool {
    peer.disk().needs_repair()
}

/// Returns the newest epoch and zxid that a damaged server can have acknowledged, if it knows them.
#[must_use]
pub fn damaged_log_end(peer: &Peer) -> Option<(Epoch, Zxid)> {
    peer.damaged_log_end()
}

/// Returns whether a server knows that its tree does not match the digests in its log.
#[must_use]
pub const fn has_wrong_tree(peer: &Peer) -> bool {
    peer.has_wrong_tree()
}

/// Returns the listed servers to whose ensemble a server has yielded.
#[must_use]
pub fn rivals(peer: &Peer) -> Vec<&Member> {
    peer.rivals()
}

/// Returns whether a server lets others win its current election, because its disk is slow.
#[must_use]
pub fn defers_for_slow_disk(peer: &Peer) -> bool {
    peer.election().is_some_and(Election::has_slow_disk)
}

/// Returns the silence in ms after which a server's leader is suspected, if fast detection is in use.
#[must_use]
pub fn leader_timeout_ms(peer: &Peer) -> Option<Millis> {
    peer.leader_timeout_ms()
}

/// Returns a leader's timeout in ms, and what lengthens it most: `key`, `network`, `session` or `disk`.
#[must_use]
pub fn leader_timeout(peer: &Peer) -> Option<(Millis, &'static str)> {
    let timeout = peer.leader_timeout()?;
    let shares = [(timeout.network_ms, "network"), (timeout.session_ms, "session"), (timeout.disk_ms, "disk")];
    let (ms, cause) = shares.into_iter().max()?;
    // A few ms of round trips are not why a timeout is long.
    Some((timeout.ms, if 4 * ms < peer.options().leader_timeout_ms { "key" } else { cause }))
}

/// Returns whether a server's disk is slow at the time `now`, in ms of the monotonic clock.
#[must_use]
pub fn has_slow_disk(peer: &Peer, now: Millis) -> bool {
    peer.disk().is_slow(now)
}

/// Returns a tree that closes its gaps as that of a server with these limits does.
#[must_use]
pub fn tree_within(tree: DataTree, limits: &Limits) -> DataTree {
    tree.within(limits)
}

/// Sets the budget and the memory limit, and fits the buffers for replication to them.
pub fn set_memory(limits: &mut Limits, memory: &MemoryBudget) {
    limits.set_memory(memory);
}

/// Returns the state of a server's account for memory, unless its memory limit is unknown.
#[must_use]
pub fn memory_account(peer: &Peer) -> Option<MemoryAccount> {
    peer.memory_account()
}

/// Returns about how many bytes a backup needs to verify this tree.
#[must_use]
pub fn backup_memory(tree: &DataTree) -> u64 {
    tree.estimate_without_values()
}

/// Returns whether the server `me` can have a quorum of the configuration `active` without most of its server `lines`.
#[must_use]
pub fn bypasses(me: Sid, active: &str, lines: &Ensemble) -> bool {
    Ensemble::read(active).is_some_and(|active| crate::peer::rivals::bypasses(me, &active, lines))
}

/// Returns the members that a reconfiguration or a leader has left in the tree.
#[must_use]
pub fn members_in_tree(tree: &DataTree) -> Option<Ensemble> {
    Ensemble::read(core::str::from_utf8(tree.committed_config()?).ok()?)
}
