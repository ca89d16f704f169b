//! The event loop's own timers.

use std::collections::BTreeSet;

use quorate_core::config::MAX_ADDRESSES;
use quorate_core::event::Port;
use quorate_core::ids::{LinkId, Millis};

/// The purpose of a timer. A timer for a link that no longer exists has no effect.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Timer {
    /// A link's connect, handshake or linger timeout.
    Link(LinkId),
    /// The next attempt to bind a port.
    Bind(PortKey),
    /// The time to resume accepting on a port.
    Accept(PortKey),
    /// The time to look names up, or to stop waiting for a lookup.
    Names,
}

/// The index of a listener. The two client ports come first, then one listener for each address of the election port,
/// then those of the quorum port.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct PortKey(pub(crate) usize);

impl PortKey {
    /// The number of listeners.
    pub(crate) const COUNT: usize = Self::QUORUM + MAX_ADDRESSES;
    /// The secure client port. The core does not distinguish it from the plain client port.
    pub(crate) const SECURE: Self = Self(1);
    const ELECTION: usize = 2;
    const QUORUM: usize = Self::ELECTION + MAX_ADDRESSES;

    /// Returns the first listener of a port.
    pub(crate) const fn of(port: Port) -> Self {
        Self(match port {
            Port::Client => 0,
            Port::Election => Self::ELECTION,
            Port::Quorum => Self::QUORUM,
        })
    }
    /// Returns all listeners that the core treats as `port`.
    pub(crate) fn all(port: Port) -> impl Iterator<Item = Self> {
        (0..Self::COUNT).map(Self).filter(move |key| key.port() == port)
    }
    pub(crate) const fn port(self) -> Port {
        match self.0 {
            Self::QUORUM.. => Port::Quorum,
            Self::ELECTION.. => Port::Election,
            _ => Port::Client,
        }
    }
    /// Returns the listener's position among those of its port.
    pub(crate) const fn position(self) -> usize {
        self.0 - Self::of(self.port()).0
    }
}

/// The pending timers, ordered by deadline.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    due: BTreeSet<(Millis, Timer)>,
}

impl Timers {
    pub(crate) fn set(&mut self, at: Millis, timer: Timer) {
        self.due.insert((at, timer));
    }
    /// Cancels a timer, for example so that a pending bind retry does not reopen a closed port.
    pub(crate) fn cancel(&mut self, timer: Timer) {
        self.due.retain(|(_, other)| *other != timer);
    }
    pub(crate) fn next(&self) -> Option<Millis> {
        self.due.first().map(|(at, _)| *at)
    }
    pub(crate) fn pop(&mut self, now: Millis) -> Option<Timer> {
        if self.next()? > now {
            return None;
        }
        self.due.pop_first().map(|(_, timer)| timer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancelled_timer_does_not_fire() {
        let (gone, other) = (Timer::Bind(PortKey::of(Port::Quorum)), Timer::Bind(PortKey::of(Port::Election)));
        let mut timers = Timers::default();
        [(5, gone), (7, other), (9, gone)].into_iter().for_each(|(at, timer)| timers.set(at, timer));
        timers.cancel(gone);
        assert_eq!((timers.pop(10), timers.pop(10)), (Some(other), None));
    }
}
