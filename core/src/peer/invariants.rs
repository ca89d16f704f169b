//! The self-check of a whole server.

mod disk;
mod election;
mod front;
mod roles;
mod tree;
mod zab;

use super::Peer;
use crate::invariant::BrokenInvariant;

#[doc(hidden)]
impl Peer {
    /// Recounts the counters and indexes of every component, and compares the components with each other. Call it
    /// between two turns, in tests only: it takes time in proportion to the server's state.
    ///
    /// # Errors
    /// Returns the first invariant that does not hold. No input can cause that, except through a bug in Quorate.
    pub fn check_invariants(&self) -> Result<(), BrokenInvariant> {
        self.check_election()?;
        self.check_zab()?;
        self.check_roles()?;
        self.check_front()?;
        self.check_tree()?;
        self.check_disk()?;
        Ok(())
    }
}
