//! Wraps a server's state machine and host, so that `quorate dev` can observe the server, inject faults into it and
//! keep the proxy in front of its client port. `quorate serve` runs none of this.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_config::ListenAddress;
use quorate_core::config::Member;
use quorate_core::event::{Action, AdminCommand, DiskOp, Event, Input, Outbox, Payload, Port};
use quorate_core::ids::{DiskOpId, LinkId, Millis, Now};
use quorate_core::sasl::{Answer, Step};
use quorate_daemon::host::ServerHost;
use quorate_net::{FourLetterReply, Host, Machine};
use quorate_proxy::ClientPort;
use quorate_recording::Recorded;
use tracing::warn;

use super::partition::Partition;
use super::{Inspection, Service, Shared, loopback};

/// What the two wrappers of one run of a server share. The client port closes when the last copy is dropped.
#[derive(Clone)]
pub(super) struct Tap {
    shared: Arc<Shared>,
    index: usize,
    port: Rc<RefCell<ClientPort>>,
}

impl Tap {
    pub(super) fn new(shared: Arc<Shared>, index: usize, port: ClientPort) -> Self {
        Self { shared, index, port: Rc::new(RefCell::new(port)) }
    }
    pub(super) fn machine(&self, inner: Recorded, connect_timeout_ms: Millis) -> TappedMachine {
        let (faults, partition) = (self.shared.slots()[self.index].faults.clone(), Partition::new(connect_timeout_ms));
        TappedMachine { inner, tap: self.clone(), service: None, faults, partition, torn: None }
    }
    pub(super) fn host(&self, inner: ServerHost, inspections: Receiver<Inspection>) -> TappedHost {
        TappedHost { inner, tap: self.clone(), inspections, announced_port: None }
    }
}

/// The faults that other threads ask one run of a server to apply to its inputs and actions.
#[derive(Debug, Default)]
pub(super) struct Faults {
    unreachable: Mutex<BTreeSet<u16>>,
    /// Whether the next write to the log is torn.
    pub(super) tears: AtomicBool,
}

impl Faults {
    /// Returns the ports of the servers beyond a silent partition.
    pub(super) fn unreachable(&self) -> MutexGuard<'_, BTreeSet<u16>> {
        self.unreachable.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) struct TappedMachine {
    inner: Recorded,
    tap: Tap,
    service: Option<Service>,
    faults: Arc<Faults>,
    partition: Partition,
    /// The write that was torn. The state machine gets no input after it.
    torn: Option<DiskOpId>,
}

impl TappedMachine {
    /// Lets the state machine take a step, and applies the faults to its actions.
    fn run(&mut self, now: Now, out: &mut Outbox, step: impl FnOnce(&mut Self, &mut Outbox)) {
        if self.torn.is_some() {
            return;
        }
        self.partition.unreachable.clone_from(&self.faults.unreachable());
        step(self, out);
        let peer = &self.inner.peer;
        let service = peer.serving().then(|| Service { role: peer.role(), epoch: peer.epoch() });
        if service != self.service {
            self.service = service;
            self.tap.shared.set_service(self.tap.index, service, Some(peer.logged_zxid().0));
        }
        if out.actions().is_empty() {
            return self.partition.release_actions(out);
        }
        let all = std::mem::replace(out, out.successor());
        self.partition.release_actions(out);
        for action in all.actions() {
            if let Some(address) = new_client_address(action) {
                self.move_client_port(address);
                continue;
            }
            match action {
                _ if self.partition.hold_action(now.mono_ms, action, &all) => {}
                Action::Disk { lane, ticket, op: DiskOp::WriteAt(file, offset, bytes) }
                    if file.name.starts_with("log.") && self.faults.tears.load(Ordering::SeqCst) =>
                {
                    let op = DiskOp::WriteAt(file.clone(), *offset, bytes.slice(..bytes.len() / 2));
                    self.torn = Some(*ticket);
                    out.push(Action::Disk { lane: *lane, ticket: *ticket, op });
                    // A lane reports a write only together with an urgent operation.
                    out.disk(*lane, DiskOp::Fsync(file.clone()));
                    return;
                }
                Action::Send { link, payload: payload @ Payload::Inline(_) } => out.send(*link, all.bytes_of(payload)),
                _ => out.push(action.clone()),
            }
        }
    }

    /// Moves the proxy's port where a reconfiguration would move the server's. The event loop does not see the move.
    fn move_client_port(&self, address: &str) {
        let port = ListenAddress::of(address).port;
        match self.tap.port.borrow_mut().move_to(port) {
            Ok(()) => self.tap.shared.update(self.tap.index, |slot| slot.client_port = port),
            Err(e) => warn!("cannot move the client port to {address}: {e}; keeping the old port"),
        }
    }
}

/// Returns the new address of the plaintext client port. The proxy does not front a secure port.
fn new_client_address(action: &Action) -> Option<&str> {
    match action {
        Action::Rebind { port: Port::Client, address } => {
            Some(&**address).filter(|address| !address.is_empty() && !address.starts_with(';'))
        }
        _ => None,
    }
}

impl Machine for TappedMachine {
    fn start(&mut self, now: Now, out: &mut Outbox) {
        self.run(now, out, |this, out| this.inner.start(now, out));
    }
    fn step(&mut self, now: Now, input: Input<'_>, out: &mut Outbox) {
        if matches!(input, Input::Disk { ticket, .. } if Some(ticket) == self.torn) {
            self.tap.shared.update(self.tap.index, |slot| slot.torn = true);
        }
        self.run(now, out, |this, out| {
            // A held event takes the place of a tick, which the event loop repeats while a deadline is due.
            if matches!(input, Input::Tick)
                && let Some((link, event)) = this.partition.release_input(now.mono_ms)
            {
                this.inner.step(now, Input::Link { link, event: event.as_event() }, out);
            } else if !this.partition.hold_input(&input) {
                this.inner.step(now, input, out);
            }
        });
    }
    fn batch_end(&mut self, now: Now, out: &mut Outbox) {
        self.run(now, out, |this, out| this.inner.batch_end(now, out));
    }
    fn next_deadline(&self) -> Option<Millis> {
        let deadlines = [self.inner.next_deadline(), self.partition.next_deadline()];
        deadlines.into_iter().flatten().min().filter(|_| self.torn.is_none())
    }
    fn read_limit(&self, link: LinkId) -> usize {
        self.inner.read_limit(link)
    }
    fn memory_limit(&self) -> Option<u64> {
        self.inner.memory_limit()
    }
    fn wants_checksums(&self) -> bool {
        self.inner.wants_checksums()
    }
    fn holds_only_copy(&self) -> bool {
        self.inner.holds_only_copy()
    }
    fn members(&self) -> &[Member] {
        self.inner.members()
    }
}

pub(super) struct TappedHost {
    inner: ServerHost,
    tap: Tap,
    inspections: Receiver<Inspection>,
    /// The proxy's port as the inner host knows it, or `None` until the server listens.
    announced_port: Option<u16>,
}

impl TappedHost {
    fn block_while_paused(&self) {
        let Tap { shared, index, .. } = &self.tap;
        let mut slots = shared.slots();
        if !slots[*index].paused {
            return;
        }
        slots[*index].frozen = true;
        shared.woken.notify_all();
        while slots[*index].paused && !shared.is_stopping() {
            slots = shared.woken.wait(slots).unwrap_or_else(PoisonError::into_inner);
        }
        slots[*index].frozen = false;
        shared.woken.notify_all();
    }

    /// Reports the proxy's port as the client port, because `/commands/ready` waits for the configured port.
    fn announce_port(&mut self) {
        let port = self.tap.port.borrow().number();
        if self.announced_port.replace(port) != Some(port) {
            self.inner.listening(Port::Client, loopback(port));
        }
    }
}

impl Host<TappedMachine> for TappedHost {
    fn event(&mut self, now: Now, event: &Event) {
        match event {
            Event::MembersInForce { text, .. } => {
                self.tap.shared.set_members(&String::from_utf8_lossy(text));
                if self.announced_port.is_some() {
                    self.announce_port();
                }
            }
            Event::SessionExpired { session, .. } => self.tap.shared.proxy.clients().expired(*session),
            _ => {}
        }
        self.inner.event(now, event);
    }
    fn four_letter(
        &mut self,
        now: Now,
        machine: &TappedMachine,
        client: Option<SocketAddr>,
        word: [u8; 4],
    ) -> FourLetterReply {
        self.inner.four_letter(now, &machine.inner, client, word)
    }
    fn woken(&mut self, now: Now, machine: &TappedMachine) -> Vec<AdminCommand> {
        self.block_while_paused();
        self.inspections.try_iter().for_each(|inspect| inspect(&machine.inner.peer));
        self.inner.woken(now, &machine.inner)
    }
    fn connecting(&mut self, link: LinkId, address: &str) {
        self.inner.connecting(link, address);
    }
    fn login(&mut self, step: &Step) -> Option<Answer> {
        self.inner.login(step)
    }
    fn refused(&mut self, now: Now, port: Port, remote: Option<SocketAddr>, why: &str) {
        self.inner.refused(now, port, remote, why);
    }
    fn checksum_mismatch(&mut self, now: Now, port: Port) {
        self.inner.checksum_mismatch(now, port);
    }
    fn listening(&mut self, port: Port, address: SocketAddr) {
        // The server's own client port is the first to be reported. A later one is the secure client port.
        if port == Port::Client && self.announced_port.is_none() {
            self.tap.port.borrow().forward_to(address);
            self.announce_port();
        } else {
            self.inner.listening(port, address);
        }
    }
}
