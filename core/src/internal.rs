//! What Quorate's own packages need, and what is not offered to users.

pub use crate::backup::contents::with_unlisted_files;
pub use crate::backup::kinship::{Kinship, kinship};
use crate::config::Limits;
pub use crate::disk::members::{MEMBERS_FILE, stored_members, with_forced_members};
pub use crate::disk::offline::{StoredMark, StoredState, stored_ensemble, stored_lineage};
pub use crate::join::advice::Advice;
pub use crate::join::resize::{founds_again, is_restored};
pub use crate::join::start::stored_elsewhere;
use crate::peer::Peer;
use crate::tree::DataTree;

/// Returns what a server with `--join` waits for.
#[must_use]
pub fn advice(peer: &Peer) -> Option<&Advice> {
    peer.advice()
}

/// Returns a tree that closes its gaps as that of a server with these limits does.
#[must_use]
pub fn tree_within(tree: DataTree, limits: &Limits) -> DataTree {
    tree.within(limits)
}
