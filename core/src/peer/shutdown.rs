//! A graceful shutdown: drain the clients, transfer leadership, finish the disk's writes, and halt.

use serde::{Deserialize, Serialize};

use crate::event::{Action, Halt, Outbox};
use crate::front::Front;
use crate::ids::{Millis, Now};
use crate::mutant::plant;
use crate::peer::failover::holds_connections;
use crate::peer::{Peer, State};

/// How long a shutdown waits for the pending requests of its clients, in ms.
const MAX_DRAIN_MS: Millis = 2000;

/// The stages of a shutdown, in order. A stage that does not apply is skipped, and a further request ends the current
/// one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(super) enum Shutdown {
    No,
    /// The server accepts no sessions, and answers the pending requests until this time (docs/failover.md).
    Draining {
        until: Millis,
    },
    /// The leader names a successor, so that writes stall for one round trip instead of an election.
    Transferring,
    /// The server has left its role and waits for its disk.
    Flushing,
}

impl Peer {
    /// Handles a request to stop. The server first makes sure that its files are there, and waits for their repair.
    pub(super) fn on_shutdown(&mut self, now: Now, out: &mut Outbox) {
        self.replica.disk.prepare_stop(now, out);
        self.advance_shutdown(now, out);
    }

    /// Moves the shutdown to its next stage.
    pub(super) fn advance_shutdown(&mut self, now: Now, out: &mut Outbox) {
        let ctx = &mut self.replica.ctx(now, out);
        let drains = self.shutdown == Shutdown::No && holds_connections(ctx.cfg);
        plant!(ctx.cfg.mutants, ShutdownDoesNotDrain => let drains = false);
        if drains {
            self.shutdown = Shutdown::Draining { until: now.mono_ms + MAX_DRAIN_MS };
            self.clients.with(ctx, Front::drain_all);
        } else if self.shutdown < Shutdown::Transferring
            && self.state.leader_mut().is_some_and(|p| p.zab.is_leaving() || p.zab.yield_to(None, ctx).is_ok())
        {
            self.shutdown = Shutdown::Transferring;
        } else {
            self.shutdown = Shutdown::Flushing;
            self.leave_role(now, out);
            self.halt_if_flushed(out);
        }
    }

    pub(super) fn halt_if_flushed(&mut self, out: &mut Outbox) {
        if self.is_flushing() && !self.state.is_stopped() {
            self.replica.disk.finish(out);
            if !self.replica.disk.delays_stop() {
                self.halt(Halt::Shutdown, out);
            }
        }
    }

    pub(super) const fn is_flushing(&self) -> bool {
        matches!(self.shutdown, Shutdown::Flushing)
    }

    pub(super) fn halt(&mut self, halt: Halt, out: &mut Outbox) {
        if !self.state.is_stopped() {
            self.state = State::Stopped;
            out.push(Action::Halt(halt));
        }
    }
}
