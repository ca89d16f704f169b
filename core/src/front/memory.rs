//! Enters the client connections in the server's account for memory, and gives them their rooms.

use crate::account::{Held, Holder, Rooms};
use crate::front::{Front, FrontCtx};

impl Front {
    /// Enters what the connections keep, however long a large reply waits for room.
    pub(crate) fn enter_lasting(&self, held: &mut Held) {
        held[Holder::Requests] = self.flow.input.bytes();
        held[Holder::Replies] = self.log.bytes() + self.flow.output.waiting_results();
    }

    /// Enters all that the connections hold.
    pub(crate) fn enter(&self, held: &mut Held) {
        held[Holder::Requests] = self.flow.input.bytes();
        held[Holder::Replies] = self.log.bytes();
        held[Holder::ListCache] = self.lists.bytes();
        self.flow.output.enter(held);
    }

    /// Returns the bytes to which the one large reply may still grow.
    pub(crate) fn expected_reply(&self) -> usize {
        self.flow.output.expected()
    }

    pub(crate) const fn rooms(&self) -> &Rooms {
        self.flow.output.rooms()
    }

    /// Returns whether a connection waits for memory.
    pub(crate) fn is_memory_needed(&self) -> bool {
        self.flow.is_memory_needed()
    }

    pub(super) fn on_rooms(&mut self, rooms: &Rooms, _: &mut FrontCtx<'_>) {
        self.flow.set_rooms(rooms);
        self.lists.set_room(rooms.list_cache);
    }

    /// Follows a change of the memory limit.
    pub(super) fn on_resize(&mut self, ctx: &mut FrontCtx<'_>) {
        self.flow.in_flight.resize(ctx.cfg);
        self.flow.output.resize(&ctx.cfg.limits);
    }
}
