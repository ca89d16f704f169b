//! The self-check of turns.

use crate::front::Front;
use crate::invariant::{Checked, invariant};

impl Front {
    pub(in crate::front) fn check_turns(&self) -> Checked {
        let turns = &self.turns;
        let multis: usize = self.all().flat_map(|conn| &conn.pending).map(|p| p.state.multi_len()).sum();
        invariant!(turns.multi_bytes == multis, "the multis in flight are counted");
        invariant!(turns.current.is_none(), "a connection is served from the queue within one input");
        if turns.began.is_none() {
            invariant!(turns.spent == 0 && turns.spenders.is_empty(), "a turn begins without work");
            invariant!(self.all().all(|conn| conn.spent == 0), "the end of a turn renews every budget");
        }
        Ok(())
    }
}
