//! Wraps a server's state machine and host, so that `quorate dev` can observe and pause the server and keep the proxy
//! in front of its client port. `quorate serve` runs none of this.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::mpsc::Receiver;
use std::sync::{Arc, PoisonError};

use quorate_config::ListenAddress;
use quorate_core::event::{Action, AdminCommand, Event, Input, Outbox, Port};
use quorate_core::ids::{LinkId, Millis, Now};
use quorate_core::sasl::{Answer, Step};
use quorate_daemon::host::ServerHost;
use quorate_net::{FourLetterReply, Host, Machine};
use quorate_recording::Recorded;
use tracing::warn;

use super::{Inspection, LOG_TARGET, Service, Shared, loopback};
use crate::dev::proxy::ClientPort;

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
    pub(super) fn machine(&self, inner: Recorded) -> TappedMachine {
        TappedMachine { inner, tap: self.clone(), service: None }
    }
    pub(super) fn host(&self, inner: ServerHost, inspections: Receiver<Inspection>) -> TappedHost {
        TappedHost { inner, tap: self.clone(), inspections, announced_port: None }
    }
}

pub(super) struct TappedMachine {
    inner: Recorded,
    tap: Tap,
    service: Option<Service>,
}

impl TappedMachine {
    fn after_step(&mut self, out: &mut Outbox) {
        let peer = &self.inner.peer;
        let service = peer.serving().then(|| Service { role: peer.role(), epoch: peer.epoch() });
        if service != self.service {
            self.service = service;
            self.tap.shared.set_service(self.tap.index, service, Some(peer.logged_zxid().0));
        }
        if out.actions().iter().any(|action| new_client_address(action).is_some()) {
            self.move_client_port(out);
        }
    }

    /// Moves the proxy's port where a reconfiguration would move the server's, and hides the move from the event loop.
    fn move_client_port(&self, out: &mut Outbox) {
        let all = std::mem::replace(out, out.successor());
        for action in all.actions() {
            if let Some(address) = new_client_address(action) {
                let port = ListenAddress::of(address).port;
                match self.tap.port.borrow_mut().move_to(port) {
                    Ok(()) => self.tap.shared.update(self.tap.index, |slot| slot.client_port = port),
                    Err(e) => {
                        warn!(target: LOG_TARGET, "cannot move the client port to {address}: {e}; keeping the old port")
                    }
                }
            } else if let Action::Send { link, payload } = action {
                out.send(*link, all.bytes_of(payload));
            } else {
                out.push(action.clone());
            }
        }
    }
}

/// Returns the new address of the plaintext client port. The proxy does not front a secure port.
fn new_client_address(action: &Action) -> Option<&str> {
    match action {
        Action::Event(Event::PortMoves { port: Port::Client, address }) => {
            Some(&**address).filter(|address| !address.is_empty() && !address.starts_with(';'))
        }
        _ => None,
    }
}

impl Machine for TappedMachine {
    fn start(&mut self, now: Now, out: &mut Outbox) {
        self.inner.start(now, out);
        self.after_step(out);
    }
    fn step(&mut self, now: Now, input: Input<'_>, out: &mut Outbox) {
        self.inner.step(now, input, out);
        self.after_step(out);
    }
    fn batch_end(&mut self, now: Now, out: &mut Outbox) {
        self.inner.batch_end(now, out);
        self.after_step(out);
    }
    fn next_deadline(&self) -> Option<Millis> {
        self.inner.next_deadline()
    }
    fn read_limit(&self, link: LinkId) -> usize {
        self.inner.read_limit(link)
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
