//! The shares of the memory limit that responses of the admin port and the four-letter words may take (docs/limits.md).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_config::ServerConfig;

/// The memory limit that is assumed if the real one is unknown, in bytes.
const ASSUMED_LIMIT: u64 = 2 << 30;
/// This many bytes can always be reserved. The number of connections bounds their total.
const ALWAYS_GRANTED: usize = 128 << 10;

/// Returns the server's memory limit divided by `divisor`, in bytes.
#[must_use]
pub fn share(config: &ServerConfig, divisor: u64) -> usize {
    let limit = Some(config.peer.limits.memory.process_bytes).filter(|bytes| *bytes > 0).unwrap_or(ASSUMED_LIMIT);
    usize::try_from(limit / divisor).unwrap_or(usize::MAX)
}

/// A number of bytes that several threads reserve from. A single reservation may exceed it, so that no size is refused
/// for ever.
pub(crate) struct Budget {
    limit: usize,
    reserved: AtomicUsize,
}

impl Budget {
    pub(crate) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { limit, reserved: AtomicUsize::new(0) })
    }
}

/// A part of a [`Budget`], which is returned on drop.
pub(crate) struct Reservation {
    budget: Arc<Budget>,
    bytes: usize,
}

impl Reservation {
    /// Creates an empty reservation.
    pub(crate) fn of(budget: &Arc<Budget>) -> Self {
        Self { budget: Arc::clone(budget), bytes: 0 }
    }

    /// Changes the size, and returns whether the budget allows that.
    pub(crate) fn resize(&mut self, bytes: usize) -> bool {
        let bytes = if bytes <= ALWAYS_GRANTED { 0 } else { bytes };
        let update = |reserved: usize| {
            let others = reserved - self.bytes;
            (bytes <= self.bytes || others == 0 || others + bytes <= self.budget.limit).then_some(others + bytes)
        };
        let is_granted = self.budget.reserved.fetch_update(Ordering::SeqCst, Ordering::SeqCst, update).is_ok();
        if is_granted {
            self.bytes = bytes;
        }
        is_granted
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_reservation_exceeds_the_budget() {
        let budget = Budget::new(4 << 20);
        let (mut first, mut second) = (Reservation::of(&budget), Reservation::of(&budget));
        assert!(first.resize(9 << 20) && second.resize(ALWAYS_GRANTED) && !second.resize(1 << 20));
        assert!(first.resize(3 << 20) && second.resize(1 << 20) && !second.resize(2 << 20));
        drop(first);
        assert!(second.resize(9 << 20));
    }
}
