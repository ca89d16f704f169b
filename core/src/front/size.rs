//! The fixed sizes of buffers and queues, which the knob `tiny-client-buffers` shrinks.

use crate::event::{Event, Outbox};
use crate::knob::{Knob, Knobs};

/// A fixed size, and the one that lets small tests reach it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Size {
    pub(super) usual: usize,
    pub(super) tiny: usize,
}

impl Size {
    /// Returns the size for a server with these knobs.
    pub(super) const fn get(self, knobs: Knobs) -> usize {
        if knobs.has(Knob::TinyClientBuffers) { self.tiny } else { self.usual }
    }

    /// Reports the use of the knob if `amount` has reached this size only because it is tiny.
    #[inline]
    pub(super) fn report_if_tiny(self, amount: usize, knobs: Knobs, out: &mut Outbox) {
        if (self.get(knobs)..self.usual).contains(&amount) {
            out.event(Event::KnobUsed(Knob::TinyClientBuffers));
        }
    }
}
