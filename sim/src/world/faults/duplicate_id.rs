//! Duplicate server ids: a machine restarts with another server's id, and with a copy of that server's disk or an empty
//! one.
//!
//! The machine's own server stays down meanwhile. The clone makes and accepts connections at the machine's own address.

use crate::base::names::server;
use crate::check::observe::{Down, Obs};
use crate::spec::FaultSpec;
use crate::world::World;

impl World<'_> {
    /// Restarts machine `n` as a clone of the server named in `f.to`.
    pub(super) fn start_clone(&mut self, f: &FaultSpec, n: usize, empty: bool) -> bool {
        let original = |o: &usize| *o < self.nodes.len() && *o != n && self.nodes[*o].original_disk.is_none();
        let Some(other) = f.to.as_deref().and_then(server).filter(original) else { return false };
        if self.nodes[n].original_disk.is_some() {
            return false;
        }
        self.down(n, Down::Kill);
        let copy = self.nodes[other].disk.copy();
        let node = &mut self.nodes[n];
        node.original_disk = Some(node.disk.copy());
        if empty {
            node.disk.wipe();
        } else {
            node.disk.restore(copy);
        }
        node.identity = other;
        self.journal.observe(Obs::Cloned { node: n, of: other });
        self.leave_fault_model("two servers have one id");
        self.boot_after(n, 0);
        true
    }

    /// Stops a clone and restores the machine's own id and disk. The server stays down.
    pub(crate) fn end_clone(&mut self, n: usize) {
        let Some(own) = self.nodes[n].original_disk.take() else { return };
        self.stop(n, Down::Kill);
        let node = &mut self.nodes[n];
        node.booting = false;
        node.disk.restore(own);
        node.identity = n;
        self.journal.observe(Obs::Cloned { node: n, of: n });
    }
}
