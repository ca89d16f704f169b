//! Writes the tree of a backup into an empty data directory, for `quorate restore --data-dir`.
//!
//! Clients of the old ensemble may still be running. They must not resume their sessions on a tree that went back in
//! time, and a server refuses a client that has seen a newer zxid than its own. So the restored snapshot has no
//! sessions and a much higher epoch. Both depend only on the backup, so every member writes the same file.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_core::disk::inspect::{log_zxid, snapshot_zxid};
use quorate_core::ids::{Epoch, SessionId, Zxid};
use quorate_core::join::is_restored;
use quorate_core::mutant::Mutants;
use quorate_core::tree::{Applied, DataTree, NodeRef};
use quorate_core::wire::opcode::{Opcode, WriteOp};
use quorate_core::wire::records::Owner;
use quorate_core::wire::txn::{Txn, TxnHeader};
use quorate_support::input::{self, Limit};
use quorate_support::text;

use crate::Result;
use crate::args::snapshot::EPOCH_MAX;
use crate::replay;
use crate::target;
pub use crate::target::{Target, check_empty, is_unfinished};

/// How many elections the old ensemble may have held since the backup.
const EPOCH_JUMP: Epoch = 0x1_0000;
/// No ensemble reaches this epoch but by the clock.
const CLOCK_EPOCHS_FROM: Epoch = 1 << 24;

/// The tree of a backup as a new ensemble starts from it: without sessions, ephemeral znodes and members.
#[derive(Debug)]
pub struct InitialState {
    tree: DataTree,
    /// The zxid that the servers start from.
    pub start: Zxid,
    /// The number of sessions that were closed.
    pub dropped_sessions: u64,
    /// The number of ephemeral znodes that were deleted.
    pub dropped_ephemerals: u64,
}

impl InitialState {
    /// Prepares `tree` for servers that start at `epoch`, which [`new_epoch`] has chosen.
    #[must_use]
    pub fn new(mut tree: DataTree, epoch: Epoch) -> Self {
        // The counter stays, so that members restored from different points have different zxids and the leader syncs
        // them.
        let start = Zxid::new(epoch, tree.last_zxid().counter());
        let (sessions, znodes) = (tree.sessions().len(), tree.node_count());
        close_sessions(&mut tree, start);
        let dropped_ephemerals = (znodes - tree.node_count()) as u64;
        // The configuration files name the members. A server would otherwise adopt those of the backup, or its size.
        delete_znodes(&mut tree, start, |_, node| !is_restored(&node.path(), Mutants::none()));
        tree.set_config_text(Bytes::new(), 0, 0);
        Self { start, dropped_sessions: sessions as u64, dropped_ephemerals, tree }
    }

    /// Returns the tree that the servers will load.
    #[must_use]
    pub const fn tree(&self) -> &DataTree {
        &self.tree
    }

    /// Returns what the operator must configure before the servers start.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        ttl_warning(znodes(&self.tree).filter(|node| matches!(node.owner(), Owner::Ttl(_))).count() as u64)
    }

    /// Returns whether an earlier run has already restored this state into `data_dir`.
    #[must_use]
    pub fn is_in(&self, data_dir: &Path) -> bool {
        target::holds(data_dir, self.start, self.tree.digest())
    }

    /// Writes the state into a data directory. Returns the snapshot's path, and its length in bytes.
    pub fn write_to(&mut self, target: Target) -> Result<(PathBuf, u64)> {
        target.finish(self.start, self.tree.digest(), |file| replay::write_snapshot(&mut self.tree, self.start, file))
    }
}

/// The reason why a snapshot without a zxid cannot be restored into a data directory.
pub const ZXID_UNKNOWN: &str =
    "cannot determine the snapshot's zxid: the file does not record it; rename the file to snapshot.ZXID";

/// Chooses the epoch of the restored snapshot. `backup` is the highest epoch in the backup.
///
/// The first leader goes on to an epoch from the clock, so this one matters only to ZooKeeper and to a wrong clock. A
/// backup that has such an epoch gets no gap, which would put it ahead of the clock.
pub fn new_epoch(backup: Epoch, chosen: Option<Epoch>) -> Result<Epoch> {
    let epoch = chosen.unwrap_or(backup.max(0) + if backup < CLOCK_EPOCHS_FROM { EPOCH_JUMP } else { 1 });
    if epoch > EPOCH_MAX {
        return Err(format!("the epoch {epoch} is too high; the highest is {EPOCH_MAX}"));
    }
    if epoch <= backup {
        return Err(format!("--epoch {epoch} must be above the backup's epoch, which is {backup}"));
    }
    Ok(epoch)
}

/// Returns the highest epoch in a server's files, up to `depth` levels down. Unreadable entries such as `lost+found` are
/// skipped.
pub(super) fn highest_epoch_below(dir: &Path, depth: usize) -> Option<Epoch> {
    let epoch_of = |path: PathBuf| {
        if path.is_dir() {
            return highest_epoch_below(&path, depth.checked_sub(1)?);
        }
        Some(match path.file_name()?.to_str()? {
            "currentEpoch" => input::read_text(&path, Limit::VALUE).ok()?.trim().parse::<i32>().ok()?.into(),
            name => log_zxid(name).or(snapshot_zxid(name))?.epoch(),
        })
    };
    fs::read_dir(dir).ok()?.flatten().filter_map(|entry| epoch_of(entry.path())).max()
}

fn znodes(tree: &DataTree) -> impl Iterator<Item = NodeRef<'_>> {
    let mut open: Vec<_> = tree.node("/").into_iter().collect();
    std::iter::from_fn(move || {
        let node = open.pop()?;
        open.extend(node.younger());
        open.extend(node.first_child());
        Some(node)
    })
}

fn header(session: SessionId, zxid: Zxid, kind: i32) -> TxnHeader {
    TxnHeader { session, cxid: 0, zxid, time: 0, kind }
}

/// Deletes the `unwanted` znodes, children first, as if that had happened at `zxid`.
fn delete_znodes(tree: &mut DataTree, zxid: Zxid, unwanted: impl Fn(&DataTree, &NodeRef<'_>) -> bool) {
    let paths: Vec<_> = znodes(tree).filter(|node| unwanted(tree, node)).map(|node| node.path()).collect();
    let (header, mut applied) = (header(SessionId::NONE, zxid, WriteOp::Delete.code()), Applied::default());
    for path in paths.into_iter().rev() {
        tree.apply(&header, &Txn::Delete { path: path.into() }, &mut applied);
    }
}

/// Closes every session, which deletes its ephemeral znodes, as if that had happened at `zxid`.
fn close_sessions(tree: &mut DataTree, zxid: Zxid) {
    delete_znodes(tree, zxid, |tree, node| tree.is_ephemeral(node));
    let mut applied = Applied::default();
    for session in tree.sessions().keys().copied().collect::<Vec<_>>() {
        tree.apply(
            &header(session, zxid, Opcode::CloseSession.code()),
            &Txn::CloseSession { paths: None },
            &mut applied,
        );
    }
}

/// Returns the warning for a restored tree with this many TTL znodes, if it has any.
pub(super) fn ttl_warning(ttl_znodes: u64) -> Option<String> {
    let count = text::count(ttl_znodes, "TTL znode");
    (ttl_znodes > 0).then(|| format!("the tree has {count}; set extendedTypesEnabled=true on every server"))
}
