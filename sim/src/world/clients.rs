//! The client side of the event loop: executes the clients' actions and schedules their timers.

use quorate_core::event::{Input, LinkEvent};
use quorate_core::ids::LinkId;

use super::World;
use crate::base::time::Micros;
use crate::base::time::NEVER;
use crate::check::answer::{Results, Znode};
use crate::check::assertion::Assertion;
use crate::spec::workload::Op;
use crate::spec::{At, ExplicitOp};
use crate::world::client::{Client, ClientActions, ClientCtx};
use crate::world::hook::Moment;
use crate::world::network::ConnId;
use crate::world::node::Node;
use crate::world::queue::SimEvent;

impl World<'_> {
    fn with_client(&mut self, c: usize, f: impl FnOnce(&mut Client, &mut ClientCtx<'_, '_>)) {
        let mut actions = ClientActions::default();
        let client = &mut self.clients[c];
        let (conn, left) = (client.conn, client.abandoned_conn());
        let mut ctx = ClientCtx {
            now: self.now,
            journal: &mut self.journal,
            actions: &mut actions,
            servers: &self.attachable,
            ops_left: &mut self.work.left,
            refilled: self.work.refilled,
            ops: self.work.recorded.as_mut(),
            dropped: &mut self.faults.dropped,
        };
        f(client, &mut ctx);
        self.faults.mark_dropped_replies();
        if let Some(id) = conn {
            if !actions.send.is_empty() {
                self.send_as_client(id, &actions.send);
            }
            if actions.close {
                self.hang_up(id, 0, !actions.is_silent);
            }
        }
        if let Some(id) = left {
            if !actions.send_abandoned.is_empty() {
                self.send_as_client(id, &actions.send_abandoned);
            }
            if actions.close_abandoned {
                self.hang_up(id, 0, true);
            }
        }
        if let Some(node) = actions.connect {
            let id = self.dial_as_client(c, node);
            self.clients[c].conn = Some(id);
        }
        self.schedule_client(c);
    }

    /// Gives a client, in advance, the listed operation `i`, which is due at `at`.
    pub(super) fn list_operation(&mut self, at: Micros, i: usize) {
        let explicit = &self.spec.workload.explicit[i];
        if explicit.op == ExplicitOp::CONNECT || Assertion::of(explicit).is_some() {
            self.queue.push(at, SimEvent::Operation(i as u32));
        } else if let Some((client, op)) = self.named_operation(i) {
            client.list(at, op);
        }
    }

    /// Gives the listed operation `i` to its client, which sends it as soon as possible.
    pub(super) fn operation(&mut self, i: usize) {
        let explicit = &self.spec.workload.explicit[i];
        if explicit.op == ExplicitOp::CONNECT {
            return self.connect_client(i);
        }
        let at = match explicit.at {
            At::Tick { tick } => At::Tick { tick },
            _ => At::Us { us: self.now },
        };
        if let Some(assertion) = Assertion::of(explicit)
            && let Some(client) = self.clients.get_mut((explicit.client as usize).wrapping_sub(1))
        {
            client.check(i, &assertion, self.now);
            if let Some(ops) = &mut self.work.recorded {
                client.recorded.push((i, ops.len()));
                ops.push(ExplicitOp { at, ..explicit.clone() });
            }
        } else if let Some((client, op)) = self.named_operation(i) {
            client.give(at, op);
            self.schedule_client(explicit.client as usize - 1);
        }
    }

    fn named_operation(&mut self, i: usize) -> Option<(&mut Client, Op)> {
        let explicit = &self.spec.workload.explicit[i];
        let client = self.clients.get_mut((explicit.client as usize).checked_sub(1)?)?;
        Some((client, Op { listed: Some(i), ..Op::from_explicit(explicit)? }))
    }

    /// Reads the znodes that the scenario asks about from the newest tree. Only the first call counts, because
    /// ephemeral znodes disappear when the clients leave at the end of the run.
    pub(super) fn read_znodes(&mut self) {
        if self.znodes.is_some() {
            return;
        }
        let newest =
            self.nodes.iter().filter_map(Node::server).max_by_key(|peer| (peer.serving(), peer.applied_zxid()));
        let read = |path: &String| Some((path.clone(), Znode::read(newest?.tree(), path)?));
        self.znodes = Some(self.spec.checks.znodes.iter().filter_map(read).collect());
    }

    pub(super) fn take_results(&mut self) -> Results {
        self.read_znodes();
        let answers = self.clients.iter_mut().flat_map(|client| std::mem::take(&mut client.answers)).collect();
        let recorded = self.clients.iter().flat_map(|client| client.recorded.iter().copied()).collect();
        Results { answers, recorded, znodes: self.znodes.take().unwrap_or_default() }
    }

    /// Schedules a client's next timer.
    pub(crate) fn schedule_client(&mut self, c: usize) {
        let work = self.work.left > 0;
        let client = &mut self.clients[c];
        let at = client.deadline(work);
        if at == NEVER {
            return;
        }
        let at = at.max(self.now);
        if at < client.planned || client.planned < self.now {
            client.planned = at;
            client.turn += 1;
            self.queue.push(at, SimEvent::Client { client: c as u32, turn: client.turn });
        }
    }

    pub(super) fn client_turn(&mut self, c: usize, turn: u32) {
        if self.clients[c].turn != turn {
            return;
        }
        self.clients[c].planned = NEVER;
        let due = self.clients[c].deadline(self.work.left > 0);
        if due <= self.now {
            self.with_client(c, |client, ctx| client.wake(ctx));
        } else {
            self.schedule_client(c);
        }
    }

    pub(super) fn client_bytes(&mut self, c: usize, id: ConnId, bytes: &[u8]) {
        if let Some(external) = self.external_conns.get_mut(&id) {
            external.received.extend_from_slice(bytes);
        } else if self.application.has(id) {
            self.application_bytes(id, bytes);
        } else if self.clients[c].conn == Some(id) {
            self.with_client(c, |client, ctx| client.bytes(bytes, ctx));
        } else if self.clients[c].abandoned_conn() == Some(id) {
            self.with_client(c, |client, ctx| client.abandoned_bytes(bytes, ctx));
        }
    }

    /// Tells server `n` the subject of the certificate of the client at `host`, whose connection it has just accepted.
    pub(super) fn present_certificate(&mut self, n: usize, link: LinkId, host: u32) {
        let client = (host as usize).checked_sub(self.nodes.len()).and_then(|c| self.clients.get(c));
        if let Some(id) = client.and_then(Client::certificate)
            && self.nodes[n].server().is_some_and(|peer| peer.front().owns(link))
        {
            self.step(n, Input::Link { link, event: LinkEvent::Proved { scheme: "x509", id } });
        }
    }

    pub(super) fn client_opened(&mut self, c: usize, id: ConnId) {
        if self.external_conns.contains_key(&id) {
            return;
        }
        if self.application.has(id) {
            self.application_opened(id);
        } else if self.clients[c].conn == Some(id) {
            // Look up which server accepted the connection, because addresses can be swapped.
            let served_by = self.net.get(id).map(|conn| conn.ends[1].host as usize);
            self.with_client(c, |client, ctx| client.opened(served_by, ctx));
        } else {
            self.hang_up(id, 0, true);
        }
    }

    pub(crate) fn client_closed(&mut self, c: usize, id: ConnId) {
        if self.application.has(id) {
            return self.application_closed(id);
        }
        self.show(&Moment::EndOfStream { client: c, conn: id });
        let left = self.clients[c].abandoned_conn() == Some(id);
        self.with_client(c, |client, ctx| if left { client.abandoned_closed(ctx) } else { client.closed(ctx) });
    }
}
