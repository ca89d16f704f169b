//! What Quorate's own packages need, and what is not offered to users.

pub use crate::backup::contents::with_unlisted_files;
pub use crate::backup::kinship::{Kinship, kinship};
pub use crate::disk::members::{MEMBERS_FILE, stored_members, with_forced_members};
pub use crate::join::advice::Advice;
pub use crate::join::resize::{founds_again, is_restored};
pub use crate::join::start::stored_elsewhere;
use crate::peer::Peer;

/// Returns what a server with `--join` waits for.
#[must_use]
pub fn advice(peer: &Peer) -> Option<&Advice> {
    peer.advice()
}
