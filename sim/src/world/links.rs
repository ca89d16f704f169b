//! Advances connections through connecting, accepting, delivering, draining and closing.

use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use quorate_core::event::{Input, LinkEvent, Port};
use quorate_core::ids::{LinkId, Sid};
use quorate_core::names::Resolved;

use super::World;
use crate::base::names::{is_moved, resolve};
use crate::base::time::Micros;
use crate::check::ballot::own_votes;
use crate::check::case::Case;
use crate::check::observe::Obs;
use crate::report::contact::Flow;
use crate::world::hook::Moment;
use crate::world::name_service::{Address, Dial};
use crate::world::network::Direction;
use crate::world::network::{Chunk, ConnId, End, Sent, address_of, next_retransmission};
use crate::world::queue::SimEvent;

/// The connect timeout in µs.
const SYN_TIMEOUT_US: Micros = 5_000_000;
/// The delay in µs before a sender is notified of bytes that had to wait for window space. One notification covers all
/// bytes drained by then.
const DRAIN_DELAY_US: Micros = 300;
/// The interval in µs between two reads of a slow receiver.
const SLOW_READ_INTERVAL_US: Micros = 20_000;
/// The probability, per thousand, that a chunk is split in two on arrival.
const SPLIT_PERMILLE: u64 = 8;
/// The link id of a connection end that no simulated server owns.
const NO_LINK: LinkId = LinkId(0);
/// The time in µs for which an injected external connection stays open.
const EXTERNAL_CONN_LIFETIME_US: Micros = 3_000_000;

impl World<'_> {
    fn servers(&self) -> usize {
        self.nodes.len()
    }

    fn remote(&self, end: End) -> SocketAddr {
        let port = 40_000 + (end.link.0 % 20_000) as u16;
        SocketAddr::new(self.address(end.host), port)
    }

    /// Returns a host's current IP address, which changes with each address change fault.
    fn address(&self, host: u32) -> IpAddr {
        if host as usize == self.external_host() {
            return IpAddr::V4(Ipv4Addr::LOCALHOST);
        }
        address_of(host, self.nodes.get(host as usize).map_or(0, |n| n.moves))
    }

    /// Opens a connection from server `n` to `address`.
    pub(super) fn dial(&mut self, n: usize, link: LinkId, port: Port, address: &str) {
        let dial = Dial { link, port, is_moved: is_moved(address) };
        match resolve(address).or_else(|| self.resolve_override(address)) {
            Some((name, there)) if there == port => self.dial_name(n, dial, name),
            // The address is not the configured one for this kind of port.
            _ => self.connect(n, dial, &Resolved::Unknown(String::new())),
        }
    }

    /// Sends the request of a connection whose name has been resolved.
    pub(super) fn connect(&mut self, n: usize, dial: Dial, resolved: &Resolved<Address>) {
        let address = match resolved {
            Resolved::Current(address) | Resolved::Remembered(address) => Some(address),
            Resolved::Unknown(_) => None,
        };
        let is_remembered = matches!(resolved, Resolved::Remembered(_));
        if is_remembered {
            self.triggers.reach(Case::RememberedAddress);
        }
        // Nothing answers at an address that a machine has left.
        let is_vacant = address.is_some_and(|address| self.nodes[address.host].moves != address.moves);
        let host = address.map(|address| address.host).filter(|_| !is_vacant);
        let target = host.filter(|host| self.nodes[*host].has_moved(dial.port) == dial.is_moved);
        let to = target.unwrap_or(n);
        let Some(id) = self.connection_of(n, dial, to) else { return };
        if let Some(conn) = self.net.get(id) {
            (conn.ends[1].host, conn.is_remembered) = (to as u32, is_remembered);
        }
        if is_vacant {
            self.queue.push(self.now + SYN_TIMEOUT_US, SimEvent::Refuse(id));
        } else {
            let delay = self.net.delay(n as u32, to as u32, self.now);
            self.queue.push(self.now + delay, if target.is_some() { SimEvent::Syn(id) } else { SimEvent::Refuse(id) });
        }
    }

    /// Returns the connection of a link that server `n` dials. If it has none yet, one to the host `to` is made.
    pub(super) fn connection_of(&mut self, n: usize, Dial { link, port, .. }: Dial, to: usize) -> Option<ConnId> {
        if self.nodes[n].find(link).is_none() {
            let from = End { host: n as u32, incarnation: self.nodes[n].incarnation, link, alive: true, opened: false };
            let conn = self.net.open(port, from, to as u32);
            self.nodes[n].dialed(link, conn, port);
            self.add_checksums(conn, 0);
        }
        Some(self.nodes[n].find(link)?.0)
    }

    /// Resolves an address using the overridden server configurations.
    fn resolve_override(&self, address: &str) -> Option<(usize, Port)> {
        self.config_overrides.iter().enumerate().find_map(|(n, config)| {
            let own = config.ensemble.as_ref()?.member(config.sid)?;
            let ports = [(&own.quorum, Port::Quorum), (&own.election, Port::Election)];
            ports.into_iter().find(|(there, _)| &***there == address).map(|(_, port)| (n, port))
        })
    }

    /// Opens a connection from a client to the server `name`.
    pub(super) fn dial_as_client(&mut self, client: usize, name: usize) -> ConnId {
        let node = self.net.host_of(name);
        let node = if node < self.servers() { node } else { name };
        self.dial_from((self.servers() + client) as u32, node)
    }

    /// Opens a connection from a host that is not a server to the client port of `node`.
    pub(super) fn dial_from(&mut self, host: u32, node: usize) -> ConnId {
        let from = End { host, incarnation: 0, link: LinkId(0), alive: true, opened: false };
        let conn = self.net.open(Port::Client, from, node as u32);
        let delay = self.net.delay(host, node as u32, self.now);
        self.queue.push(self.now + delay, SimEvent::Syn(conn));
        conn
    }

    /// Opens an external connection from host `from` to server `to`, and sends `bytes` on it.
    pub(crate) fn send_external(&mut self, from: usize, to: usize, port: Port, bytes: &[u8]) {
        let end = End { host: from as u32, incarnation: u32::MAX, link: NO_LINK, alive: true, opened: true };
        let id = self.net.open(port, end, to as u32);
        self.net.send(id, 0, self.now, &Sent::bytes(bytes));
        let delay = self.net.delay(from as u32, to as u32, self.now);
        self.queue.push(self.now + delay, SimEvent::Syn(id));
        // Close the connection later, unless the server closes it first.
        self.queue.push(self.now + EXTERNAL_CONN_LIFETIME_US, SimEvent::Gone(id));
    }

    /// Returns whether a host is unresponsive because it is powered off or paused.
    fn is_unresponsive(&self, host: u32) -> bool {
        match self.nodes.get(host as usize) {
            Some(n) => !n.power || n.paused,
            None => self.clients.get(host as usize - self.servers()).is_some_and(|c| c.paused),
        }
    }

    /// Returns whether TCP must send a segment again. The kernel of a paused process still accepts it.
    fn is_lost(&self, from: u32, to: u32, port: Port) -> bool {
        let is_off = || self.nodes.get(to as usize).is_some_and(|node| !node.power);
        self.spec.settings.is_production() && (self.net.blocked_by(from, to, port).is_some() || is_off())
    }

    /// Returns whether a slow-receiver fault stops the host from reading entirely.
    fn is_not_reading(&mut self, host: u32) -> bool {
        let Some(slow) = self.nodes.get(host as usize).and_then(|n| n.active_faults.slow_receiver) else {
            return false;
        };
        if slow.value == 0 {
            self.faults.mark_effective(slow.fault_id);
        }
        slow.value == 0
    }

    /// Returns whether this end is on a server's host but not owned by the server.
    fn is_external(&self, end: End) -> bool {
        end.link == NO_LINK && (end.host as usize) < self.servers()
    }

    /// Returns the time until which a slow process is busy with earlier inputs, if it is busy.
    fn busy(&mut self, host: usize) -> Option<Micros> {
        let node = self.nodes.get(host)?;
        let slow = node.active_faults.slow_steps?;
        let until = node.busy_until;
        (until > self.now).then(|| {
            self.faults.mark_effective(slow.fault_id);
            until
        })
    }

    pub(super) fn syn(&mut self, id: ConnId) {
        let Some(conn) = self.net.get(id) else { return };
        let (from, to, port) = (conn.ends[0].host, conn.ends[1].host, conn.port);
        if self.net.blocked(from, to, port) || self.net.blocked(to, from, port) || self.is_unresponsive(to) {
            let is_lost = self.is_lost(from, to, port) || self.is_lost(to, from, port);
            let Some(conn) = self.net.get(id) else { return };
            conn.dirs[0].lost_at = is_lost.then(|| conn.dirs[0].lost_at.unwrap_or(self.now));
            if !conn.dirs[0].draining {
                // Reuse `draining` to mark that the timeout is scheduled; a connection that is not established has
                // nothing to drain.
                conn.dirs[0].draining = true;
                self.queue.push(self.now + SYN_TIMEOUT_US, SimEvent::Refuse(id));
            }
            conn.dirs[0].stalled = true;
            self.net.stalls = true;
            return;
        }
        let delay = self.net.delay(to, from, self.now);
        let node = &mut self.nodes[to as usize];
        if !node.is_up() || !node.listens(port) {
            self.queue.push(self.now + delay, SimEvent::Reset(id));
            return;
        }
        let link = node.accept(id, port);
        let incarnation = node.incarnation;
        let Some(conn) = self.net.get(id) else { return };
        conn.connecting = false;
        conn.ends[1] = End { host: to, incarnation, link, alive: true, opened: true };
        (conn.dirs[0].draining, conn.dirs[0].lost_at) = (false, None);
        conn.dirs[1].last = self.now + delay;
        conn.dirs[1].armed = true;
        conn.dirs[0].armed = !conn.dirs[0].chunks.is_empty();
        let (remote, waiting) = (conn.ends[0], conn.dirs[0].armed);
        if waiting {
            self.queue.push(self.now, SimEvent::Deliver { conn: id, dir: 0 });
        }
        self.queue.push(self.now + delay, SimEvent::Deliver { conn: id, dir: 1 });
        self.add_checksums(id, 1);
        let event = LinkEvent::Opened { port, remote: self.remote(remote) };
        self.step(to as usize, Input::Link { link, event });
        self.present_certificate(to as usize, link, remote.host);
    }

    /// Fails a connection attempt. `is_reset` is whether the other machine has answered that nothing listens.
    pub(super) fn refuse(&mut self, id: ConnId, is_reset: bool) {
        let Some(conn) = self.net.get(id) else { return };
        let end = conn.ends[0];
        if !conn.connecting && (end.opened || !end.alive) {
            return;
        }
        if !self.is_external(end) && self.is_unresponsive(end.host) {
            // Notify a paused process later.
            self.queue.push(self.now + 10_000, SimEvent::Refuse(id));
            return;
        }
        // The other side may have accepted the connection without its response getting through.
        self.hang_up(id, 0, true);
        self.net.release(id);
        let host = end.host as usize;
        if is_reset
            && !self.is_external(end)
            && self.nodes.get(host).is_some_and(|it| it.incarnation == end.incarnation)
        {
            self.step(host, Input::Link { link: end.link, event: LinkEvent::Refused });
        }
        self.notify_closed(id, end);
    }

    fn notify_closed(&mut self, id: ConnId, end: End) {
        let host = end.host as usize;
        if host < self.servers() {
            if !self.is_external(end) && self.nodes[host].incarnation == end.incarnation {
                self.step(host, Input::Link { link: end.link, event: LinkEvent::Closed });
            }
        } else if let Some(external) = self.external_conns.get_mut(&id) {
            external.closed = true;
        } else {
            self.client_closed(host - self.servers(), id);
        }
    }

    fn arm(&mut self, id: ConnId, dir: usize, at: Option<Micros>) {
        if let Some(at) = at {
            self.queue.push(at.max(self.now), SimEvent::Deliver { conn: id, dir: dir as u8 });
        }
    }

    /// Sends bytes from server `n` on a link.
    pub(super) fn send(&mut self, n: usize, link: LinkId, sent: &Sent<'_>) {
        let Some((id, side)) = self.nodes[n].find(link) else { return };
        if self.net.get(id).is_some_and(|c| !c.ends[side].opened) {
            return;
        }
        if self.nodes[n].port_of(link) == Some(Port::Election) {
            for (zxid, epoch) in own_votes(sent.bytes, Sid(self.nodes[n].identity as i64 + 1)) {
                self.journal.observe(Obs::Voted { node: n, zxid, epoch });
            }
        }
        let at = match self.rewrite_for_zookeeper(n, id, side, sent.bytes) {
            Some(bytes) if bytes.is_empty() => return,
            Some(bytes) => self.send_checked(id, side, &Sent::bytes(&bytes)),
            None => self.send_checked(id, side, sent),
        };
        self.report_messages();
        self.arm(id, side, at);
        self.queue_drain(n, id, side);
        if let Some(full) = self.net.overflowed.take() {
            self.cut(full, self.now);
        }
    }

    /// Queues a server's bytes with their checksums, if it has any. Returns the time of a delivery to schedule.
    fn send_checked(&mut self, id: ConnId, side: usize, sent: &Sent<'_>) -> Option<Micros> {
        let conn = self.net.get(id)?;
        let at = if let Some(end) = &mut conn.checked[side] {
            let wire = end.send(sent.bytes);
            conn.dirs[side].overhead += wire.len().saturating_sub(sent.bytes.len()) as u64;
            self.net.send(id, side as u8, self.now, &Sent { payload: Some(sent.bytes), ..Sent::bytes(&wire) })
        } else {
            self.net.send(id, side as u8, self.now, sent)
        };
        if let (Some(flow), Some(ledger)) = (self.measured_flow(id, side, |dir| dir.sent), &mut self.journal.ledger) {
            ledger.contacts.sent(self.now / 1000, &flow, &|includes| self.voters.is_quorum(includes));
        }
        at
    }

    /// Returns a direction of a quorum connection, if the run's costs are measured.
    fn measured_flow(&self, id: ConnId, side: usize, bytes: fn(&Direction) -> u64) -> Option<Flow> {
        let conn = self.journal.ledger.as_ref().and_then(|_| self.net.peek(id))?;
        let [from, to] = [side, 1 - side].map(|end| conn.ends[end].host as usize);
        let flow = Flow { direction: (id.number(), side), from, to, bytes: bytes(&conn.dirs[side]) };
        (conn.port == Port::Quorum && from.max(to) < self.servers()).then_some(flow)
    }

    /// Returns the client at this end of a connection, if the run's costs are measured.
    fn measured_client(&self, id: ConnId, side: usize) -> Option<usize> {
        let conn = self.journal.ledger.as_ref().and_then(|_| self.net.peek(id))?;
        (conn.ends[side].host as usize).checked_sub(self.servers())
    }

    /// Sends bytes from a client or on an external connection.
    pub(crate) fn send_as_client(&mut self, id: ConnId, bytes: &[u8]) {
        if let (Some(client), Some(ledger)) = (self.measured_client(id, 0), &mut self.journal.ledger) {
            ledger.client_sent(client, self.now / 1000);
        }
        let at = self.net.send(id, 0, self.now, &Sent::bytes(bytes));
        self.report_messages();
        self.arm(id, 0, at);
        self.schedule_announcement(id);
    }

    /// Schedules the arrival of a client's next bytes, if its server has paused reading.
    fn schedule_announcement(&mut self, id: ConnId) {
        let Some(dir) = self.net.get(id).filter(|conn| conn.port == Port::Client).map(|conn| &mut conn.dirs[0]) else {
            return;
        };
        let known = dir.announced_at.max(dir.received_at);
        if dir.read_paused
            && !dir.is_announcing
            && let Some(&(at, _)) = dir.chunks.iter().find(|(at, _)| *at > known)
        {
            dir.is_announcing = true;
            self.queue.push(at.max(self.now), SimEvent::Announce(id));
        }
    }

    /// Tells a server that bytes have arrived on a connection that it does not read, as `quorate-net` does.
    pub(super) fn announce(&mut self, id: ConnId) {
        let Some(conn) = self.net.get(id) else { return };
        let ([client, server], dir) = (conn.ends, &mut conn.dirs[0]);
        dir.is_announcing = false;
        if !dir.read_paused || !server.alive || self.nodes[server.host as usize].incarnation != server.incarnation {
            return;
        }
        let is_late = self.net.blocked(client.host, server.host, Port::Client) || self.is_unresponsive(server.host);
        let Some(dir) = self.net.get(id).map(|conn| &mut conn.dirs[0]) else { return };
        if is_late {
            dir.is_announcing = true;
            return self.queue.push(self.now + SLOW_READ_INTERVAL_US, SimEvent::Announce(id));
        }
        dir.announced_at = self.now;
        self.step(server.host as usize, Input::Link { link: server.link, event: LinkEvent::Bytes(&[]) });
        self.schedule_announcement(id);
    }

    /// Queues a notification of newly drained bytes. The server receives it at the end of its batch or at the next
    /// [`SimEvent::Drain`].
    fn queue_drain(&mut self, n: usize, id: ConnId, side: usize) {
        let Some(conn) = self.net.get(id) else { return };
        if conn.ends[side].link == NO_LINK {
            return;
        }
        let dir = &mut conn.dirs[side];
        if dir.draining || conn.connecting || dir.to_report() == 0 {
            return;
        }
        dir.draining = true;
        self.nodes[n].drains.push((id, side as u8));
    }

    /// Schedules the delivery of a server's pending `Drained` notifications.
    pub(crate) fn schedule_drain(&mut self, n: usize) {
        let node = &mut self.nodes[n];
        if !node.drains.is_empty() && !node.drain_planned {
            node.drain_planned = true;
            self.queue
                .push(self.now + DRAIN_DELAY_US, SimEvent::Drain { host: n as u32, incarnation: node.incarnation });
        }
    }

    pub(crate) fn drain(&mut self, n: usize, incarnation: u32) {
        let node = &mut self.nodes[n];
        if node.incarnation != incarnation || !node.drain_planned {
            return;
        }
        node.drain_planned = false;
        if self.report_drained(n) {
            self.end_turn(n);
        }
    }

    /// Delivers a server's pending `Drained` notifications. Returns `false` if there were none or the server is paused.
    pub(crate) fn report_drained(&mut self, n: usize) -> bool {
        let node = &mut self.nodes[n];
        if node.paused || node.drains.is_empty() {
            return false;
        }
        let mut list = std::mem::take(&mut node.drains);
        for (id, side) in list.drain(..) {
            let Some(conn) = self.net.get(id) else { continue };
            let side = usize::from(side);
            let (end, dir) = (conn.ends[side], &mut conn.dirs[side]);
            dir.draining = false;
            let gone = dir.to_report();
            dir.drained += gone;
            let overhead = dir.overhead.min(gone);
            let gone = gone - overhead;
            dir.overhead -= overhead;
            if gone > 0 && end.alive {
                self.push_input(n, Input::Link { link: end.link, event: LinkEvent::Drained(gone as usize) });
            }
        }
        // Reuse the list's allocation, unless the notifications caused new sends that were queued meanwhile.
        let drains = &mut self.nodes[n].drains;
        if drains.is_empty() {
            *drains = list;
        }
        true
    }

    /// Closes a link of server `n`. As in `quorate-net`, a quorum connection that has timed out is reset.
    pub(super) fn close(&mut self, n: usize, link: LinkId, has_timed_out: bool) {
        let Some((id, side)) = self.nodes[n].find(link) else { return };
        let may_reset = has_timed_out && self.spec.settings.is_production() && !self.mixed.zookeepers.contains(&n);
        let resets = may_reset && self.net.peek(id).is_some_and(|conn| conn.port == Port::Quorum);
        self.hang_up(id, side, !resets);
        if resets {
            self.send_reset(id, side);
        }
    }

    /// Sends a reset from a closed end. It overtakes what that end could not deliver, and is never sent again.
    fn send_reset(&mut self, id: ConnId, side: usize) {
        let Some(conn) = self.net.get(id) else { return };
        let (from, to, port, dir) = (conn.ends[side].host, conn.ends[1 - side].host, conn.port, &mut conn.dirs[side]);
        if dir.lost_at.take().is_some() {
            dir.chunks.clear();
            (dir.armed, dir.stalled, dir.fin, dir.last) = (false, false, None, self.now);
            self.net.cut(id, side, 0);
        }
        if !self.is_lost(from, to, port) {
            let delay = self.net.delay(from, to, self.now);
            let at = self.net.end_direction(id, side, self.now + delay);
            self.arm(id, side, at);
        }
    }

    /// Closes one end of a connection. The other end is notified only if `notify` is set.
    pub(crate) fn hang_up(&mut self, id: ConnId, side: usize, notify: bool) {
        let at = self.net.close(id, side, self.now, notify);
        self.report_messages();
        self.arm(id, side, at);
    }

    /// Resumes (`on`) or pauses a server's reading from a link.
    pub(super) fn read(&mut self, n: usize, link: LinkId, on: bool) {
        let Some((id, side)) = self.nodes[n].find(link) else { return };
        let Some(conn) = self.net.get(id) else { return };
        let dir = &mut conn.dirs[1 - side];
        dir.read_paused = !on;
        if on && !dir.armed && !dir.stalled && (!dir.chunks.is_empty() || dir.fin.is_some()) {
            dir.armed = true;
            let at = dir.chunks.front().map_or(dir.last, |(t, _)| *t);
            self.arm(id, 1 - side, Some(at));
        }
        self.schedule_announcement(id);
    }

    /// Retries the deliveries that were stalled by a partition, a pause or a powered-off machine.
    pub(crate) fn retry_stalled(&mut self) {
        if !std::mem::take(&mut self.net.stalls) {
            return;
        }
        let stalled: Vec<(ConnId, usize)> = self
            .net
            .all()
            .flat_map(|(id, c)| [0, 1].into_iter().filter(|d| c.dirs[*d].stalled).map(move |d| (id, d)))
            .collect();
        for (id, d) in stalled {
            let Some(conn) = self.net.get(id) else { continue };
            conn.dirs[d].stalled = false;
            let (connecting, from, to) = (conn.connecting, conn.ends[d].host, conn.ends[1 - d].host);
            let lost_at = conn.dirs[d].lost_at;
            let delay = self.net.delay(from, to, self.now);
            let round_trip = (!connecting).then_some(2 * delay);
            let at = lost_at.map_or(self.now + delay, |lost_at| next_retransmission(lost_at, round_trip, self.now));
            if connecting {
                self.queue.push(at, SimEvent::Syn(id));
            } else if let Some(conn) = self.net.get(id)
                && !conn.dirs[d].armed
            {
                conn.dirs[d].armed = true;
                self.arm(id, d, Some(at));
            }
        }
    }

    pub(super) fn deliver(&mut self, id: ConnId, d: usize) {
        let Some(conn) = self.net.get(id) else { return };
        conn.dirs[d].armed = false;
        let (from, to, port) = (conn.ends[d].host, conn.ends[1 - d].host, conn.port);
        if self.net.blocked(from, to, port) || self.is_unresponsive(to) || self.is_not_reading(to) {
            let is_lost = self.is_lost(from, to, port);
            if let Some(conn) = self.net.get(id) {
                conn.dirs[d].lost_at = is_lost.then(|| conn.dirs[d].lost_at.unwrap_or(self.now));
                conn.dirs[d].stalled = true;
                let unanswered = d == 1 && !conn.ends[0].opened;
                self.net.stalls = true;
                if unanswered {
                    self.queue.push(self.now + SYN_TIMEOUT_US, SimEvent::Refuse(id));
                }
            }
            return;
        }
        if let Some(conn) = self.net.get(id).filter(|conn| conn.ends[1 - d].alive) {
            conn.dirs[d].lost_at = None;
        }
        while self.deliver_next(id, d) {
            if self.over.is_some() || self.journal.violation.is_some() || self.is_unresponsive(to) {
                break;
            }
        }
    }

    /// Delivers the next handshake, chunk or FIN in one direction. Returns `false` if nothing more can be delivered
    /// now.
    fn deliver_next(&mut self, id: ConnId, d: usize) -> bool {
        let now = self.now;
        let Some(conn) = self.net.get(id) else { return false };
        let (sender, receiver) = (conn.ends[d], conn.ends[1 - d]);
        let dir = &mut conn.dirs[d];
        if dir.armed || dir.stalled {
            return false;
        }
        if !receiver.alive {
            self.reset(id, d, sender);
            return false;
        }
        if !receiver.opened {
            conn.ends[1 - d].opened = true;
            let port = conn.port;
            self.notify_opened(id, receiver, port);
            return true;
        }
        if dir.read_paused {
            return false;
        }
        if let Some(until) = self.busy(receiver.host as usize) {
            let dir = &mut self.net.get(id).expect("the connection was looked up just above").dirs[d];
            dir.armed = true;
            self.arm(id, d, Some(until));
            return false;
        }
        let Some(conn) = self.net.get(id) else { return false };
        let dir = &mut conn.dirs[d];
        let Some((at, _)) = dir.chunks.front() else { return self.deliver_end(id, d, receiver) };
        if *at > now {
            dir.armed = true;
            let at = *at;
            self.arm(id, d, Some(at));
            return false;
        }
        let slow = self.nodes.get(receiver.host as usize).and_then(|n| n.active_faults.slow_receiver);
        let most = slow.map_or(usize::MAX, |s| ((s.value * SLOW_READ_INTERVAL_US / 1_000_000) as usize).max(1));
        let Some((at, mut chunk)) = self.net.get(id).and_then(|c| c.dirs[d].chunks.pop_front()) else { return false };
        if let Some(slow) = slow
            && chunk.bytes().len() > most
        {
            self.faults.mark_effective(slow.fault_id);
            let (first, rest) = chunk.split(most);
            chunk = first;
            if let Some(conn) = self.net.get(id) {
                conn.dirs[d].chunks.push_front((at, rest));
            }
        }
        let more = self.take(id, d, sender, receiver, chunk);
        if slow.is_some()
            && more
            && let Some(conn) = self.net.get(id)
            && !conn.dirs[d].armed
            && !conn.dirs[d].stalled
        {
            conn.dirs[d].armed = true;
            self.arm(id, d, Some(now + SLOW_READ_INTERVAL_US));
            return false;
        }
        more
    }

    /// Delivers a chunk to the receiving process.
    fn take(&mut self, id: ConnId, d: usize, sender: End, receiver: End, chunk: Chunk) -> bool {
        // A power loss can leave an empty chunk.
        if let Some(conn) = self.net.get(id).filter(|_| !chunk.bytes().is_empty()) {
            conn.dirs[d].received += chunk.bytes().len() as u64;
            conn.dirs[d].received_at = self.now;
        }
        if let (Some(flow), Some(ledger)) = (self.measured_flow(id, d, |dir| dir.received), &mut self.journal.ledger) {
            ledger.received(self.now / 1000, &flow, &|includes| self.voters.is_quorum(includes));
        }
        if let (Some(client), Some(ledger)) = (self.measured_client(id, d), &mut self.journal.ledger) {
            ledger.client_heard(client);
        }
        if (sender.host as usize) < self.servers() && sender.alive {
            self.queue_drain(sender.host as usize, id, d);
            self.schedule_drain(sender.host as usize);
        }
        let host = receiver.host as usize;
        if self.is_external(receiver) {
            // No process reads at this end, so the bytes are discarded.
            self.arrived(id, d, chunk.bytes());
        } else if host >= self.servers() {
            self.counters.client_messages += 1;
            self.arrived(id, d, chunk.bytes());
            self.client_bytes(host - self.servers(), id, chunk.bytes());
        } else {
            if (sender.host as usize) < self.servers() {
                self.counters.messages += 1;
            } else {
                self.counters.client_messages += 1;
            }
            let bytes = chunk.bytes();
            let cut = if bytes.len() > 1 && self.net.chance(SPLIT_PERMILLE) { bytes.len() / 2 } else { 0 };
            if cut > 0 {
                let (first, rest) = chunk.split(cut);
                self.deliver_to_server(id, d, receiver, &first);
                match self.net.get(id).map(|c| &mut c.dirs[d]).filter(|dir| dir.read_paused) {
                    Some(dir) => {
                        // The server paused reading in response to the first part.
                        dir.received -= rest.bytes().len() as u64;
                        dir.chunks.push_front((self.now, rest));
                    }
                    None => self.deliver_to_server(id, d, receiver, &rest),
                }
            } else {
                if sender.host as usize >= self.servers() {
                    self.show(&Moment::ClientBytes(host, receiver.link, bytes));
                }
                self.deliver_to_server(id, d, receiver, &chunk);
            }
        }
        self.net.recycle(chunk);
        true
    }

    /// Reports the arrival of bytes to the message tracker.
    fn arrived(&mut self, id: ConnId, d: usize, bytes: &[u8]) {
        if let Some(messages) = &mut self.net.messages {
            messages.delivered(id.number(), d, bytes.len());
            self.report_messages();
        }
    }

    /// Passes a chunk to a server, if the server still has the connection open.
    fn deliver_to_server(&mut self, id: ConnId, d: usize, receiver: End, chunk: &Chunk) {
        let host = receiver.host as usize;
        let same = self.nodes[host].incarnation == receiver.incarnation;
        let port = self.net.get(id).filter(|c| c.ends[1 - d].alive && same).map(|c| c.port);
        let verified = port.and_then(|_| self.verify(id, d, chunk.bytes()));
        let bytes = verified.as_ref().map_or(chunk.bytes(), |(bytes, _)| bytes);
        self.arrived(id, d, bytes);
        self.mixed.arrived(id, d, bytes.len());
        // As in `quorate-net`, a part of a record shows that the other server is alive.
        let is_partial = matches!(verified, Some((_, Ok(())))) && !chunk.bytes().is_empty();
        if let Some(port) = port.filter(|port| !bytes.is_empty() || (is_partial && *port == Port::Quorum)) {
            if let Some(coverage) = &mut self.journal.coverage {
                coverage.read(host, port, bytes);
            }
            self.step(host, Input::Link { link: receiver.link, event: LinkEvent::Bytes(bytes) });
        }
        if matches!(verified, Some((_, Err(_)))) && self.net.get(id).is_some_and(|c| c.ends[1 - d].alive) {
            self.journal.note_of(host, format_args!("checksum mismatch: closing the connection"));
            self.hang_up(id, 1 - d, true);
            self.notify_closed(id, receiver);
        }
    }

    /// Handles data that arrives at a closed end, by sending a reset to the sender.
    fn reset(&mut self, id: ConnId, d: usize, sender: End) {
        let Some(conn) = self.net.get(id) else { return };
        let dir = &mut conn.dirs[d];
        let had = dir.lost_at.take().is_some() || !dir.chunks.is_empty() || dir.fin.is_some();
        dir.chunks.clear();
        let silent = conn.silent;
        if let Some(messages) = &mut self.net.messages {
            messages.cut(id.number(), d, 0);
        }
        if sender.alive && had && !silent {
            self.send_reset(id, 1 - d);
        }
        self.net.release(id);
    }

    fn deliver_end(&mut self, id: ConnId, d: usize, receiver: End) -> bool {
        let Some(conn) = self.net.get(id) else { return false };
        let Some(at) = conn.dirs[d].fin else { return false };
        if at > self.now {
            conn.dirs[d].armed = true;
            self.arm(id, d, Some(at));
            return false;
        }
        conn.ends[1 - d].alive = false;
        // A reset ends both ways.
        let other_alive = conn.ends[d].alive;
        if !other_alive {
            self.net.release(id);
        } else {
            let (from, to) = (receiver.host, conn.ends[d].host);
            let delay = self.net.delay(from, to, self.now);
            let at = self.net.end_direction(id, 1 - d, self.now + delay);
            self.arm(id, 1 - d, at);
        }
        self.notify_closed(id, receiver);
        false
    }

    fn notify_opened(&mut self, id: ConnId, end: End, port: Port) {
        let host = end.host as usize;
        if host >= self.servers() {
            self.client_opened(host - self.servers(), id);
            return;
        }
        let Some((other, is_remembered)) = self.net.get(id).map(|c| (c.ends[1], c.is_remembered)) else { return };
        if !self.is_external(end) && self.nodes[host].incarnation == end.incarnation {
            let remote = SocketAddr::new(self.address(other.host), crate::base::names::port_number(port));
            if is_remembered {
                self.step(host, Input::Link { link: end.link, event: LinkEvent::Remembered });
            }
            self.step(host, Input::Link { link: end.link, event: LinkEvent::Opened { port, remote } });
            self.queue_drain(host, id, 0);
            self.schedule_drain(host);
        }
    }
}
