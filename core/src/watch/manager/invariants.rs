//! The self-check of the watch manager.

use super::{Lasting, WatchManager};
use crate::ids::LinkId;
use crate::invariant::{Checked, invariant};
use crate::watch::mode::Modes;

impl WatchManager {
    /// Recounts the watches, and checks that each belongs to a connection that `is_open` or is being cleared.
    pub(crate) fn check_invariants(&self, is_open: impl Fn(LinkId) -> bool) -> Checked {
        self.table.check_invariants()?;
        let count = |modes| self.table.watches.iter().filter(|(_, watch)| watch.modes.has(modes)).count();
        invariant!(count(Modes::DATA_TABLE) == self.data_watches, "the number of data watches equals a recount");
        invariant!(count(Modes::CHILD_TABLE) == self.child_watches, "the number of child watches equals a recount");
        invariant!(count(Modes::RECURSIVE) == self.recursive, "the number of recursive watches equals a recount");
        for (at, Lasting { persistent, recursive, one_shot }) in &self.lasting {
            let count = |modes| self.table.on_path(*at).filter(|watch| watch.modes.has(modes)).count() as u32;
            let counts = [Modes::PERSISTENT, Modes::RECURSIVE].map(count);
            invariant!(counts == [*persistent, *recursive], "lasting watches are counted");
            let unknown = Modes::ONE_SHOT.without(*one_shot);
            invariant!(count(unknown) == 0, "the one-shot watches beside lasting ones are known");
        }
        for (_, conn) in self.table.conns.iter() {
            invariant!(is_open(conn.link) || self.retired.contains(&conn.link), "a closed connection leaves no watch");
            invariant!(conn.last_event <= self.event, "no connection is marked for an event that is yet to come");
        }
        Ok(())
    }
}
