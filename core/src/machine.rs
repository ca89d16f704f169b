//! The interface between a driver and the state machine that it runs: a [`Peer`], or a script that tests the driver.

use crate::config::Member;
use crate::event::{Input, Outbox};
use crate::ids::{LinkId, Millis, Now};
use crate::peer::Peer;

/// A state machine that turns inputs into actions. Drivers depend only on this trait, so tests can replace the server
/// with a script and check the driver's behaviour.
pub trait Machine {
    /// Starts the state machine. The driver calls this once, before any other method.
    fn start(&mut self, now: Now, out: &mut Outbox);
    /// Handles one input.
    fn step(&mut self, now: Now, input: Input<'_>, out: &mut Outbox);
    /// Signals that the driver has delivered all ready inputs, so batched writes may now be sent to the disk.
    fn batch_end(&mut self, now: Now, out: &mut Outbox) {
        let (_, _) = (now, out);
    }
    /// Returns the time at which [`Machine::step`] next needs an [`Input::Tick`], in ms on the monotonic clock.
    fn next_deadline(&self) -> Option<Millis>;
    /// Returns the most bytes that the driver should read from a link at once, which is at least 1. A driver that
    /// reads more only makes the state machine use more memory.
    fn read_limit(&self, link: LinkId) -> usize {
        let _ = link;
        usize::MAX
    }
    /// Returns the memory limit of the process in bytes, to which the driver fits the buffers of client sockets.
    fn memory_limit(&self) -> Option<u64> {
        None
    }
    /// Returns whether the connections to other servers carry the protocols of a [`Peer`], so that the driver can add
    /// checksums to them.
    fn wants_checksums(&self) -> bool {
        false
    }
    /// Returns whether an exit now could lose data. The driver then lets a shutdown go on for as long as the disk works.
    fn holds_only_copy(&self) -> bool {
        false
    }
    /// Returns the servers that the state machine may connect to, so that the driver can look their names up in advance.
    fn members(&self) -> &[Member] {
        &[]
    }
}

impl Machine for Peer {
    fn start(&mut self, now: Now, out: &mut Outbox) {
        Self::start(self, now, out);
    }
    fn step(&mut self, now: Now, input: Input<'_>, out: &mut Outbox) {
        self.gather(now, input, out);
    }
    fn batch_end(&mut self, now: Now, out: &mut Outbox) {
        self.flush(now, out);
    }
    fn next_deadline(&self) -> Option<Millis> {
        Self::next_deadline(self)
    }
    fn read_limit(&self, link: LinkId) -> usize {
        self.front().read_limit(link)
    }
    fn memory_limit(&self) -> Option<u64> {
        Some(self.config().limits.memory.process_bytes).filter(|bytes| *bytes > 0)
    }
    fn wants_checksums(&self) -> bool {
        true
    }
    fn holds_only_copy(&self) -> bool {
        self.needs_repair()
    }
    fn members(&self) -> &[Member] {
        self.config().ensemble.as_ref().map_or(&[], |ensemble| &ensemble.members)
    }
}
