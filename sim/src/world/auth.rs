//! Simulates the credential store: a server submits an authentication step and receives the result shortly after.

use quorate_core::event::Input;
use quorate_core::sasl::Step;

use super::World;
use crate::base::time::Micros;
use crate::world::queue::SimEvent;

/// The latency of an authentication step in µs. It lets other events happen before the result arrives.
const AUTH_LATENCY_US: Micros = 200;
/// The delay in µs before delivery to a paused process is retried.
const PAUSED_RETRY_US: Micros = 10_000;

impl World<'_> {
    /// Processes an authentication step of server `n`, and schedules the delivery of its result.
    pub(super) fn start_auth_step(&mut self, n: usize, step: &Step) {
        let answer = match &self.credentials {
            Some(store) => store.answer(step),
            None => crate::spec::setup::credential_store(self.spec, n).answer(step),
        };
        let node = &mut self.nodes[n];
        node.auth_results.push_back((step.link, answer));
        self.queue.push(self.now + AUTH_LATENCY_US, SimEvent::Auth { node: n as u32, incarnation: node.incarnation });
    }

    /// Delivers the oldest pending authentication result.
    pub(super) fn deliver_auth_result(&mut self, n: usize, incarnation: u32) {
        let node = &mut self.nodes[n];
        if node.incarnation != incarnation {
            return;
        }
        if node.paused {
            self.queue.push(self.now + PAUSED_RETRY_US, SimEvent::Auth { node: n as u32, incarnation });
            return;
        }
        if let Some((link, answer)) = node.auth_results.pop_front() {
            self.journal.digest.number(self.now ^ link.0 ^ ((n as u64) << 48));
            self.step(n, Input::Login { link, answer });
        }
    }
}
