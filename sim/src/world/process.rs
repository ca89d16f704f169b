//! The process on a simulated machine: a server, or a state machine written by a test.

use quorate_core::event::{Input, Outbox};
use quorate_core::ids::{Millis, Now};
pub use quorate_core::machine::Machine;
use quorate_core::peer::Peer;

/// The process that runs on a simulated machine.
pub(crate) enum Process {
    Server(Box<Peer>),
    Script(Box<dyn Machine>),
}

impl Process {
    pub(crate) fn start(&mut self, now: Now, out: &mut Outbox) {
        match self {
            Self::Server(peer) => peer.start(now, out),
            Self::Script(machine) => machine.start(now, out),
        }
    }
    /// Passes one input to the process. More inputs may follow before [`Process::flush`].
    pub(crate) fn gather(&mut self, now: Now, input: Input<'_>, out: &mut Outbox) {
        match self {
            Self::Server(peer) => peer.gather(now, input, out),
            Self::Script(machine) => machine.step(now, input, out),
        }
    }
    pub(crate) fn flush(&mut self, now: Now, out: &mut Outbox) {
        match self {
            Self::Server(peer) => peer.flush(now, out),
            Self::Script(machine) => machine.batch_end(now, out),
        }
    }
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        match self {
            Self::Server(peer) => peer.next_deadline(),
            Self::Script(machine) => machine.next_deadline(),
        }
    }
    pub(crate) const fn server(&self) -> Option<&Peer> {
        match self {
            Self::Server(peer) => Some(peer),
            Self::Script(_) => None,
        }
    }
}

impl core::fmt::Debug for Process {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(if self.server().is_some() { "a server" } else { "a script" })
    }
}
