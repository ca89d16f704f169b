//! The parts of the server's account for memory that transactions take.

use super::History;
use crate::account::{Held, Holder, Rooms};
use crate::config::Limits;

impl History {
    /// Returns the bytes of the transactions that are not applied, or not durable.
    const fn waiting_bytes(&self) -> usize {
        self.tail_bytes + self.ahead.bytes
    }

    pub(crate) fn enter(&self, held: &mut Held) {
        held[Holder::Log] = 2 * self.waiting_bytes();
        held[Holder::Window] = self.window_bytes - self.ahead.bytes;
    }

    pub(crate) fn set_rooms(&mut self, rooms: &Rooms) {
        (self.log_room, self.may_keep_for_learners) = (rooms.log, rooms.may_keep_for_learners);
        self.max_bytes = rooms.window;
        self.trim_window();
    }

    pub(in crate::zab) const fn may_keep_for_learners(&self) -> bool {
        self.may_keep_for_learners
    }

    /// Returns whether more transactions wait than may.
    pub(in crate::zab) fn is_backlog_full(&self, limits: &Limits) -> bool {
        self.waiting_bytes() > self.log_room.min(limits.log_backlog_bytes())
    }

    /// Returns the most bytes of transactions that clients may have waiting for slow disks. It shrinks with the room.
    pub(crate) fn slow_log_bytes(&self, limits: &Limits) -> usize {
        let is_short = self.log_room < limits.log_backlog_bytes();
        if is_short { limits.slow_log_bytes().min(self.log_room / 3 * 2) } else { limits.slow_log_bytes() }
    }
}
