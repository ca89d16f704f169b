//! The self-check of the memory for input.

use crate::front::Front;
use crate::front::admission::Line;
use crate::invariant::{Checked, invariant};

impl Front {
    pub(in crate::front) fn check_input(&self) -> Checked {
        for conn in self.all() {
            let bytes = conn.inbox.len().max(conn.reserved) + conn.bodies.len();
            invariant!(conn.input == bytes, "the input of a connection is counted");
            invariant!(
                conn.reserved == 0 || conn.reserved == conn.first_frame_bytes(),
                "a reservation is for one frame"
            );
            invariant!(conn.searched <= conn.inbox.len(), "only buffered input has been searched for pings");
        }
        let input = &self.input;
        invariant!(input.bytes == self.all().map(|conn| conn.input).sum::<usize>(), "the input of all is counted");
        let reservations = self.all().filter(|conn| conn.reserved > 0).count();
        invariant!(input.reservations == reservations, "the reservations are counted");
        if let Some((_, conn)) = self.first_waiter(Line::RequestMemory) {
            invariant!(
                reservations > 0 && input.bytes + conn.missing_bytes(self.knobs) > input.limit,
                "a request is read when there is memory for it"
            );
        }
        Ok(())
    }
}
