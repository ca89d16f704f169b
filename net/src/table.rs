//! The table of all connections. The poller identifies a link by its slot, and the core by its `LinkId`.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::mem;
use std::net::SocketAddr;

use mio::net::TcpStream;
use mio::{Interest, Registry, Token};
use quorate_core::event::Port;
use quorate_core::ids::LinkId;

use crate::handshakes::StepResult;
use crate::link::{FlushOutcome, Link, Phase, ReadOutcome, Target, Transport};
use crate::outqueue::BufferPool;
use crate::race::Races;
use crate::timers::PortKey;

/// The poll token of slot 0. Lower tokens belong to the listening ports and the waker.
pub(crate) const FIRST_TOKEN: usize = PortKey::COUNT + 1;
/// The number of low bits of an accepted link's id that hold its slot, so that no map lookup is needed. The higher bits
/// hold a counter.
const SLOT_BITS: u32 = 20;
/// The maximum number of simultaneous links.
const SLOTS_MAX: usize = 1 << SLOT_BITS;

/// The connections of one server.
#[derive(Debug, Default)]
pub(crate) struct Links {
    slots: Vec<Option<Link>>,
    free: Vec<usize>,
    /// The slots freed in this loop iteration. They are not reused before the next one, because pending events may
    /// still refer to them.
    freed: Vec<usize>,
    /// The slots of outgoing links, whose ids the core chooses.
    outgoing: HashMap<LinkId, usize>,
    /// The outgoing links that are still dialling several addresses. Each attempt has a slot, and the link has none.
    pub(crate) races: Races,
    accepted: u64,
    dirty: Vec<usize>,
    ready: Vec<usize>,
    /// The accepted links that may still be in their handshake, oldest first.
    securing: VecDeque<LinkId>,
    /// The links with handshake data that are waiting for handshake capacity: server links at index 0, client links at
    /// index 1.
    held: [Vec<LinkId>; 2],
    pool: BufferPool,
}

impl Links {
    // ----- adding and removing -----------------------------------------------------------------------------------

    /// Adds an accepted connection and returns its id.
    pub(crate) fn accept(
        &mut self,
        port: Port,
        stream: TcpStream,
        transport: Transport,
        registry: &Registry,
    ) -> io::Result<LinkId> {
        let slot = self.vacant().ok_or_else(|| io::Error::other("too many connections"))?;
        self.accepted += 1;
        let id = LinkId(LinkId::ACCEPTED | (self.accepted << SLOT_BITS) | slot as u64);
        let mut link = Link::accepted(id, port, stream, transport);
        if let Err(e) = register(&mut link, slot, registry) {
            self.free.push(slot);
            return Err(e);
        }
        if !link.is_open() {
            while self.securing.front().is_some_and(|id| !self.is_securing(*id)) {
                self.securing.pop_front();
            }
            self.securing.push_back(id);
        }
        self.slots[slot] = Some(link);
        Ok(id)
    }

    fn is_securing(&self, id: LinkId) -> bool {
        let link = self.slot(id).and_then(|slot| self.slots[slot].as_ref());
        link.is_some_and(|link| matches!(link.phase, Phase::Securing))
    }

    /// Drops the oldest accepted connection that has not finished its handshake. Returns false if there is none.
    pub(crate) fn drop_unsecured(&mut self) -> bool {
        while let Some(id) = self.securing.pop_front() {
            if let Some(slot) = self.slot(id).filter(|_| self.is_securing(id)) {
                self.remove(slot);
                return true;
            }
        }
        false
    }

    /// Adds an outgoing link that is not connected yet. Returns false if the table is full.
    pub(crate) fn add_outgoing(&mut self, id: LinkId, port: Port, address: &str) -> bool {
        let Some(slot) = self.vacant() else { return false };
        self.outgoing.insert(id, slot);
        self.slots[slot] = Some(Link::outgoing(id, port, address));
        true
    }

    /// Ends the race that the attempt `id` has won, and gives the attempt the core's id for the link. Returns the id
    /// under which the core knows the connection, which is `id` itself if there was no race.
    pub(crate) fn promote(&mut self, id: LinkId) -> LinkId {
        let Some(link) = self.races.won(id) else { return id };
        if let Some(slot) = self.outgoing.remove(&id) {
            self.outgoing.insert(link, slot);
            if let Some(winner) = self.at(slot) {
                winner.id = link;
            }
        }
        link
    }

    fn vacant(&mut self) -> Option<usize> {
        self.free.pop().or_else(|| {
            let slot = self.slots.len();
            (slot < SLOTS_MAX).then(|| {
                self.slots.push(None);
                slot
            })
        })
    }

    /// Removes a link and closes its socket.
    pub(crate) fn remove(&mut self, slot: usize) {
        let Some(mut link) = self.slots.get_mut(slot).and_then(Option::take) else { return };
        link.out.clear(&mut self.pool);
        if !link.id.is_accepted() {
            self.outgoing.remove(&link.id);
        }
        self.freed.push(slot);
    }

    /// Starts a loop iteration, which makes the slots freed in the previous one reusable.
    pub(crate) fn begin_turn(&mut self) {
        self.free.append(&mut self.freed);
    }

    /// Returns the number of links.
    pub(crate) fn len(&self) -> usize {
        self.slots.len() - self.free.len() - self.freed.len()
    }

    // ----- lookup ------------------------------------------------------------------------------------------------

    pub(crate) fn slot(&self, id: LinkId) -> Option<usize> {
        let slot = if id.is_accepted() {
            usize::try_from(id.0 & (SLOTS_MAX as u64 - 1)).ok()?
        } else {
            *self.outgoing.get(&id)?
        };
        self.slots.get(slot)?.as_ref().is_some_and(|l| l.id == id).then_some(slot)
    }
    pub(crate) fn at(&mut self, slot: usize) -> Option<&mut Link> {
        self.slots.get_mut(slot)?.as_mut()
    }
    pub(crate) fn is_open(&self, id: LinkId) -> bool {
        self.slot(id).and_then(|slot| self.slots[slot].as_ref()).is_some_and(Link::is_open)
    }
    /// Returns the ids of all outgoing links, sorted.
    pub(crate) fn outgoing(&self) -> Vec<LinkId> {
        let mut all: Vec<_> = self.outgoing.keys().copied().collect();
        all.sort_unstable();
        all
    }
    /// Returns the outgoing links whose TCP connection is in progress.
    pub(crate) fn connecting(&self) -> impl Iterator<Item = (LinkId, &Target)> {
        let links = self.slots.iter().flatten().filter(|link| matches!(link.phase, Phase::Connecting { .. }));
        links.filter_map(|link| Some((link.id, link.target.as_deref()?)))
    }
    /// Returns the remote address of a link.
    pub(crate) fn remote(&self, id: LinkId) -> Option<SocketAddr> {
        let stream = self.slots[self.slot(id)?].as_ref()?.stream.as_ref()?;
        stream.peer_addr().ok().map(canonical)
    }
    /// Returns whether any link has data to send, including links that the core considers closed.
    pub(crate) fn any_queued(&self) -> bool {
        self.slots.iter().flatten().any(Link::has_queued)
    }

    /// Returns whether a client has yet to read its output, or to close a connection that this server has closed.
    pub(crate) fn any_lingering_client(&self) -> bool {
        let lingers = |link: &Link| matches!(link.phase, Phase::Lingering) || link.has_queued();
        self.slots.iter().flatten().any(|link| link.port == Port::Client && lingers(link))
    }

    // ----- reading and writing -----------------------------------------------------------------------------------

    /// Calls `fill` to queue data on a link, if the link can still send.
    pub(crate) fn send(&mut self, id: LinkId, fill: impl FnOnce(&mut Link, &mut BufferPool)) {
        let Some(slot) = self.slot(id) else { return };
        let Some(link) = self.slots[slot].as_mut().filter(|l| l.can_send()) else { return };
        fill(link, &mut self.pool);
        self.mark_dirty(slot);
    }

    pub(crate) fn mark_dirty(&mut self, slot: usize) {
        if let Some(link) = self.slots[slot].as_mut()
            && !link.dirty
            && link.wants_write()
        {
            link.dirty = true;
            self.dirty.push(slot);
        }
    }

    /// Returns the bytes that the kernel holds for clients: `full` for each full socket, and the input of paused links.
    pub(crate) fn kernel_bytes(&self, full: u64) -> u64 {
        let clients = self.slots.iter().flatten().filter(|link| link.port == Port::Client);
        clients.map(|link| link.kernel_bytes(full)).sum()
    }

    /// Tries to write again to the clients whose sockets were full. The poller reports a socket as writable only when
    /// much of its buffer is free, so a client that reads slowly would otherwise seem to have stalled.
    pub(crate) fn retry_client_writes(&mut self) {
        for slot in 0..self.slots.len() {
            if let Some(link) = self.at(slot).filter(|link| link.port == Port::Client && link.is_open()) {
                link.on_writable();
                self.mark_dirty(slot);
            }
        }
    }

    pub(crate) fn mark_ready(&mut self, slot: usize) {
        if let Some(link) = self.slots[slot].as_mut()
            && !link.ready
        {
            link.ready = true;
            self.ready.push(slot);
        }
    }

    /// Returns whether no link is waiting to be read or flushed.
    pub(crate) fn is_idle(&self) -> bool {
        self.dirty.is_empty() && self.ready.is_empty()
    }

    /// Returns the number of links that are waiting to be flushed.
    pub(crate) fn dirty_count(&self) -> usize {
        self.dirty.len()
    }

    /// Moves the slots of the links that are ready to read into `list`.
    pub(crate) fn take_ready(&mut self, list: &mut Vec<usize>) {
        mem::swap(&mut self.ready, list);
    }
    pub(crate) fn take_dirty(&mut self, list: &mut Vec<usize>) {
        mem::swap(&mut self.dirty, list);
    }

    /// Returns links that were taken from the dirty list, and not flushed, to its front.
    pub(crate) fn postpone(&mut self, slots: Vec<usize>) {
        self.dirty.splice(..0, slots);
    }

    /// Keeps a link out of the ready list until [`Links::release`]. The link stays marked as ready, so that it is not
    /// held twice.
    pub(crate) fn hold(&mut self, slot: usize) {
        let Some(link) = self.slots[slot].as_ref() else { return };
        let (id, kind) = (link.id, usize::from(link.port == Port::Client));
        if self.held[kind].len() > 2 * self.len() {
            // Most of the held links have closed, so remove their ids.
            let mut held = mem::take(&mut self.held[kind]);
            held.retain(|id| self.slot(*id).is_some());
            self.held[kind] = held;
        }
        self.held[kind].push(id);
    }

    /// Returns up to the given number of held links to the ready list. Server links go first. Within each group the
    /// newest goes first: a handshake in progress finishes soon, and a peer that has waited long may have given up.
    pub(crate) fn release(&mut self, mut capacity: usize) {
        while capacity > 0
            && let Some(id) = self.held.iter_mut().find_map(Vec::pop)
        {
            if let Some(slot) = self.slot(id) {
                self.ready.push(slot);
                capacity -= 1;
            }
        }
    }

    /// Returns the TLS session to its link after a handshake step.
    pub(crate) fn resume(&mut self, done: StepResult) -> Option<(usize, ReadOutcome)> {
        let slot = self.slot(done.link)?;
        let link = self.slots[slot].as_mut()?;
        let is_listed = link.ready;
        let result = link.resume(done.session, done.opened);
        link.ready = is_listed;
        // More data may have arrived during the step, and the step may have produced a response.
        self.mark_ready(slot);
        self.mark_dirty(slot);
        Some((slot, result))
    }

    /// Reads at most `limit` bytes from the socket of a link that was taken from the ready list.
    pub(crate) fn read(&mut self, slot: usize, buffer: &mut [u8], limit: usize) -> Option<(LinkId, ReadOutcome)> {
        let link = self.slots[slot].as_mut()?;
        if !mem::take(&mut link.ready) {
            return None;
        }
        let result = link.read(buffer, limit);
        let id = link.id;
        if link.ready {
            self.ready.push(slot);
        }
        // Reading may have made the TLS layer queue a message of its own.
        self.mark_dirty(slot);
        Some((id, result))
    }

    /// Flushes a link that was taken from the dirty list.
    pub(crate) fn flush(&mut self, slot: usize) -> Option<(LinkId, FlushOutcome)> {
        let link = self.slots[slot].as_mut()?;
        if !mem::take(&mut link.dirty) {
            return None;
        }
        let was_ready = link.ready;
        let result = link.flush(&mut self.pool);
        let id = link.id;
        if link.dirty {
            self.dirty.push(slot);
        }
        if link.ready && !was_ready {
            self.ready.push(slot);
        }
        Some((id, result))
    }

    // ----- connecting --------------------------------------------------------------------------------------------

    /// Starts connecting to the next address of a link. Returns false if no address is left to try.
    pub(crate) fn connect_next(&mut self, slot: usize, registry: &Registry) -> bool {
        let Some(link) = self.slots[slot].as_mut() else { return true };
        link.stream = None;
        loop {
            let Phase::Connecting { remaining: rest } = &mut link.phase else { return true };
            let Some(address) = rest.pop() else { return false };
            match TcpStream::connect(address) {
                Ok(stream) => {
                    link.stream = Some(stream);
                    let Err(e) = register(link, slot, registry) else { return true };
                    link.stream = None;
                    link.on_connect_error(e);
                    return false;
                }
                Err(e) => link.on_connect_error(e),
            }
        }
    }

    /// Sets the addresses that a link will try, in order.
    pub(crate) fn set_addresses(&mut self, slot: usize, mut addresses: Vec<SocketAddr>) {
        addresses.reverse();
        if let Some(link) = self.slots[slot].as_mut() {
            link.phase = Phase::Connecting { remaining: addresses };
        }
    }
}

/// Registers a socket for both read and write events, so that no system call is needed when its queue fills or drains.
fn register(link: &mut Link, slot: usize, registry: &Registry) -> io::Result<()> {
    match &mut link.stream {
        Some(stream) => registry.register(stream, Token(slot + FIRST_TOKEN), Interest::READABLE | Interest::WRITABLE),
        None => Ok(()),
    }
}

/// Converts an IPv4-mapped IPv6 address from a dual-stack socket to a plain IPv4 address.
pub(crate) fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
