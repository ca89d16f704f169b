//! A simulated operator who polls one server per tick, and sends harmless commands.

use quorate_core::event::{AdminCommand, Input, Port};

use crate::base::rng::{Purpose, Stream};
use crate::spec::RunSpec;
use crate::world::World;
use crate::world::hook::Moment;
use crate::world::queue::SimEvent;

/// A word that is always allowed, one that is refused, and the one that has an argument.
const WORDS: [&[u8]; 3] = [b"srvr", b"dump", b"stmk\0\0\0\0\0\0\0\x01"];

/// One poll in this many is followed by each kind of command.
const POLLS_PER_COMMAND: u64 = 20;

/// The state of the operator.
#[derive(Debug)]
pub(super) struct Poller {
    stream: Stream,
}

impl Poller {
    pub(super) fn new(spec: &RunSpec) -> Self {
        Self { stream: Stream::new(spec.seed, Purpose::Spec, 103) }
    }
}

impl World<'_> {
    /// Polls a random server, and sometimes sends it a command.
    pub(in crate::world) fn poll_server(&mut self) {
        self.queue.push(self.now + self.ticks(1), SimEvent::Poll);
        let n = self.operators.poller.stream.index(self.nodes.len());
        if self.nodes[n].paused || self.nodes[n].server().is_none() {
            return;
        }
        self.show(&Moment::Polled(n));
        // The checks at the end of a run wait until the servers are idle.
        if !self.faults.over {
            self.send_harmless_command(n);
        }
    }

    fn send_harmless_command(&mut self, n: usize) {
        let command = match self.operators.poller.stream.below(POLLS_PER_COMMAND) {
            0 => AdminCommand::Snapshot,
            1 => AdminCommand::ResetStats,
            2 => AdminCommand::ResetConnectionStats,
            3 if self.hold_ms(n).is_some() && self.spec.seed.is_multiple_of(2) => AdminCommand::Shed(50),
            3 => {
                let word = WORDS[self.operators.poller.stream.index(WORDS.len())];
                return self.send_external(n, n, Port::Client, word);
            }
            4 => return self.show(&Moment::Inspected(n)),
            5 | 6 if !self.mixed.zookeepers.contains(&n) => AdminCommand::Sync,
            7 if self.hold_ms(n).is_some() && self.spec.seed.is_multiple_of(3) => {
                AdminCommand::PrepareRollback(self.operators.poller.stream.permille(600))
            }
            _ => return,
        };
        self.step(n, Input::Admin(command.clone()));
        self.show(&Moment::Commanded(n, &command));
    }
}
