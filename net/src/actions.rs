//! Executes the actions that the state machine emits.

use std::io::{self, ErrorKind};
use std::mem;
use std::net::SocketAddr;
use std::time::Duration;

use mio::net::TcpStream;
use quorate_core::checksums::Checksums;
use quorate_core::config::MAX_ADDRESSES;
use quorate_core::error::CloseReason;
use quorate_core::error::Timeout;
use quorate_core::event::{Action, Event, LinkEvent, Payload, Port};
use quorate_core::ids::{LinkId, Millis, Now};
use quorate_core::names::Resolved;
use socket2::SockRef;
use tracing::{debug, info, warn};

use crate::checked::Checked;
use crate::driver::{DeferredInput, Driver, Io, LAST_REPLIES_MS};
use crate::link::{Phase, Target, Transport};
use crate::listeners::{bind_error_message, wildcard_addresses};
use crate::machine::{ExitReason, Host, Machine};
use crate::race::{AfterFailure, is_attempt};
use crate::remote::LocalClient;
use crate::resolver::{Addresses, Requester};
use crate::settings::Bind;
use crate::sockets;
use crate::table::canonical;
use crate::timers::{PortKey, Timer};
use crate::tls::{Session, TlsMode};

/// The maximum number of connections accepted on one port in one loop iteration.
const MAX_ACCEPTS_PER_TURN: usize = 64;
/// How long a port stops accepting after the process runs out of file descriptors, in ms.
const ACCEPT_BACKOFF_MS: Millis = 100;
/// The minimum interval between two warnings of the same kind, in ms.
const WARNING_INTERVAL_MS: Millis = 1000;
/// The delay between two attempts to bind a port, in ms.
const BIND_RETRY_MS: Millis = 1000;
/// While a port has several addresses, only one in this many failures to bind one of them is logged.
const BIND_WARNING_PERIOD: u32 = 60;
/// The error codes that mean that the system is out of resources: ENOMEM, ENFILE, EMFILE and ENOBUFS.
const RESOURCE_ERRNOS: [i32; 4] = [12, 23, 24, 105];

impl<M: Machine, H: Host<M>> Driver<M, H> {
    /// Executes the actions of one step in order.
    pub(crate) fn execute_actions(&mut self, now: Now) {
        let Self { machine, host, out, io } = self;
        let (mut ports, mut moves) = (Vec::new(), Vec::new());
        for action in out.actions() {
            match action {
                Action::Send { link, payload } => match payload {
                    Payload::Inline(_) => {
                        let bytes = out.bytes_of(payload);
                        io.links.send(*link, |l, spares| l.out.copy(bytes, spares));
                    }
                    Payload::Shared(bytes) => io.links.send(*link, |l, spares| l.out.share(bytes, spares)),
                },
                Action::Disk { lane, ticket, op } => io.lanes.push(*lane, *ticket, op.clone()),
                Action::Close { link, why } => io.close(*link, why, now.mono_ms),
                Action::Pause(link) => io.pause(*link, true),
                Action::Resume(link) => io.pause(*link, false),
                Action::Connect { link, port, address } => {
                    // The host needs one name for Kerberos. ZooKeeper takes the last address, whichever one answers.
                    host.connecting(*link, address.rsplit('|').next().unwrap_or_default());
                    io.connect(*link, *port, address);
                }
                Action::Listen(port) => ports.extend(PortKey::all(*port)),
                Action::Unlisten(port) => {
                    for key in PortKey::all(*port) {
                        ports.retain(|other| *other != key);
                        io.listeners.close(key);
                        io.timers.cancel(Timer::Bind(key));
                    }
                }
                Action::Rebind { port, address } => moves.push((*port, address.clone())),
                Action::FourLetter { link, word } => {
                    let client = io.links.remote(*link);
                    if let Some(source) = host.four_letter_stream(now, machine, client, *word) {
                        io.links.send(*link, |l, _| l.out.end_with(source));
                    } else {
                        let reply = host.four_letter(now, machine, client, *word);
                        io.links.send(*link, |l, spares| l.out.copy(reply.text.as_bytes(), spares));
                        io.deferred.extend(reply.command.map(DeferredInput::Admin));
                    }
                    io.close(*link, &CloseReason::Done, now.mono_ms);
                }
                Action::Login(step) => {
                    io.deferred.extend(host.login(step).map(|answer| DeferredInput::Login(step.link, answer)));
                }
                Action::Event(event) => {
                    if let Event::MembersInForce { .. } = event {
                        io.resolver.on_new_members(now.mono_ms, &mut io.timers);
                    }
                    host.event(now, event);
                }
                Action::Halt(halt) => io.ended = Some(ExitReason::Halt(halt.clone())),
            }
        }
        out.clear();
        // All old addresses are released before any new one is bound, because two ports may swap addresses.
        for (port, addresses) in moves {
            ports.extend(io.move_port(port, &addresses));
        }
        ports.sort_unstable();
        ports.dedup();
        for key in ports {
            self.listen(key);
        }
    }

    // ----- listening ---------------------------------------------------------------------------------------------

    /// Opens a listening port unless it is already open.
    pub(crate) fn listen(&mut self, key: PortKey) {
        let listener = self.io.listeners.get(key);
        listener.wanted = true;
        if listener.socket.is_some() {
            return;
        }
        let Some(bind) = self.io.settings.ports.at(key).cloned() else { return };
        let answer = match &bind.host {
            None => Some(Resolved::Current(wildcard_addresses(bind.port).to_vec())),
            Some(_) => self.io.resolve(&bind.to_string(), Requester::Port(key)),
        };
        if let Some(answer) = answer {
            self.open_port(key, answer);
        }
    }

    /// Binds a listening port once its host name has been resolved.
    pub(crate) fn open_port(&mut self, key: PortKey, answer: Addresses) {
        let port = key.port();
        let Some(bind) = self.io.settings.ports.at(key).cloned() else { return };
        let listener = self.io.listeners.get(key);
        if !listener.wanted || listener.socket.is_some() {
            return;
        }
        let Io { listeners, settings, poll, .. } = &mut self.io;
        let opened = match answer {
            Resolved::Current(addresses) | Resolved::Remembered(addresses) => {
                listeners.open(key, &addresses, &settings.ports, poll.registry())
            }
            Resolved::Unknown(what) => Err(io::Error::other(what)),
        };
        let open = PortKey::all(port).filter(|key| listeners.get(*key).socket.is_some()).count();
        match opened {
            Ok(address) if open > 1 && port != Port::Client => info!("also listening on {address}"),
            Ok(address) => self.host.listening(port, address),
            Err(e) => self.on_bind_failed(key, &bind, &e),
        }
    }

    fn on_bind_failed(&mut self, key: PortKey, bind: &Bind, e: &io::Error) {
        let (what, setting) = match key.port() {
            _ if key == PortKey::SECURE => ("secure client", "secureClientPort (or secureClientPortAddress)"),
            Port::Client => ("client", "clientPort (or clientPortAddress)"),
            Port::Election => ("election", "the second port in the server.N line (or set quorumListenOnAllIPs=true)"),
            Port::Quorum => ("quorum", "the first port in the server.N line (or set quorumListenOnAllIPs=true)"),
        };
        let text = bind_error_message(what, setting, &bind.to_string(), e);
        if key.port() == Port::Client && !self.io.listeners.get(key).moving {
            self.io.ended = Some(ExitReason::ClientPort(text));
            return;
        }
        let Io { listeners, settings, .. } = &mut self.io;
        listeners.get(key).failed += 1;
        let failed = listeners.get(key).failed;
        let configured: Vec<_> = PortKey::all(key.port()).filter(|key| settings.ports.at(*key).is_some()).collect();
        // A network may be down while the server starts, so one working address is enough.
        let is_exhausted = |key: &PortKey| {
            let listener = listeners.get(*key);
            !listener.moving && settings.ports.election_bind_tries.is_some_and(|tries| listener.failed >= tries)
        };
        if key.port() == Port::Election && configured.iter().all(is_exhausted) {
            self.io.ended = Some(ExitReason::ElectionPort(text));
            return;
        }
        if key.port() == Port::Client || configured.len() == 1 {
            warn!("{text}; retrying in 1 second");
        } else if failed % BIND_WARNING_PERIOD == 1 {
            warn!("{text}; retrying every second, while the server's other addresses are in use");
        }
        self.io.timers.set(self.io.clock.now().mono_ms + BIND_RETRY_MS, Timer::Bind(key));
    }

    /// Accepts a bounded number of pending connections on each port.
    pub(crate) fn accept(&mut self) {
        for key in (0..PortKey::COUNT).map(PortKey) {
            for _ in 0..MAX_ACCEPTS_PER_TURN {
                let listener = self.io.listeners.get(key);
                if !listener.ready || listener.suspended {
                    break;
                }
                let Some(socket) = &listener.socket else { break };
                // At the connection limit, drop a connection that has not finished its handshake to make space for the
                // new one.
                if self.io.links.len() >= self.io.settings.limits.links_at(key.port())
                    && !self.io.links.drop_unsecured()
                {
                    self.io.suspend_accepting(
                        key,
                        &"the number of connections has reached the maximum that the open file limit allows",
                    );
                    break;
                }
                match socket.accept() {
                    Ok((stream, remote)) => self.accepted(key, stream, remote),
                    Err(e) if e.kind() == ErrorKind::WouldBlock => listener.ready = false,
                    Err(e) if e.raw_os_error().is_some_and(|code| RESOURCE_ERRNOS.contains(&code)) => {
                        self.io.suspend_accepting(key, &e);
                    }
                    // The connection was closed before it could be accepted.
                    Err(_) => {}
                }
            }
        }
    }

    fn accepted(&mut self, key: PortKey, stream: TcpStream, remote: SocketAddr) {
        let port = key.port();
        sockets::configure(&stream, port, self.io.settings.ports.keep_alive(port), self.machine.memory_limit());
        // A dual-stack listener reports IPv4 clients as IPv4-mapped IPv6 addresses. Limits and access checks need the
        // IPv4 address.
        let remote = canonical(remote);
        let accepted = Transport::accepted(self.io.settings.ports.tls_mode(key))
            .map_err(io::Error::other)
            .and_then(|channel| self.io.links.accept(port, stream, channel, self.io.poll.registry()));
        match accepted {
            Ok(link) if self.io.links.is_open(link) => self.report_opened(link, port, remote),
            Ok(link) => self.io.await_handshake(link),
            Err(e) => warn!("dropped a connection from {remote}: {e}"),
        }
    }

    /// Accepts a connection of [`Remote::connect_as`](crate::Remote::connect_as).
    pub(crate) fn accept_local(&mut self, LocalClient { stream, remote, identities }: LocalClient) {
        let (stream, port, remote) = (TcpStream::from_std(stream), Port::Client, canonical(remote));
        sockets::configure(&stream, port, false, self.machine.memory_limit());
        let link = match self.io.links.accept(port, stream, Transport::Plain, self.io.poll.registry()) {
            Ok(link) => link,
            Err(e) => return warn!("dropped a connection from {remote}: {e}"),
        };
        self.link_event(link, LinkEvent::Opened { port, remote });
        self.report_identities(link, &identities);
    }

    fn report_identities(&mut self, link: LinkId, identities: &[(String, String)]) {
        for (scheme, id) in identities {
            if self.io.links.is_open(link) {
                self.link_event(link, LinkEvent::Proved { scheme, id });
            }
        }
    }

    /// Completes the setup of a connection after its TLS handshake or plaintext detection. Reports the connection, the
    /// peer's identities and the first bytes to the core.
    pub(crate) fn on_secured(&mut self, slot: usize, bytes: &[u8]) {
        let Some(link) = self.io.links.at(slot) else { return };
        let (id, port) = (link.id, link.port);
        let Some(remote) = link.stream.as_ref().and_then(|s| s.peer_addr().ok()).map(canonical) else {
            return self.reject(slot, Some("the connection failed"));
        };
        let identities = match &link.transport {
            Transport::Tls(session) => session.admit(remote, link.target.as_deref().map(Target::host)),
            _ => Ok(Vec::new()),
        };
        let identities = match identities {
            Ok(identities) => identities,
            Err(why) => return self.reject(slot, Some(&why)),
        };
        link.phase = Phase::Open;
        let id = self.io.links.promote(id);
        self.report_opened(id, port, remote);
        self.report_identities(id, &identities);
        if !bytes.is_empty() && self.io.links.is_open(id) {
            self.report_bytes(slot, id, bytes);
        }
    }

    /// Reports a new connection to the core. One between servers gets checksums, unless TLS protects it.
    fn report_opened(&mut self, id: LinkId, port: Port, remote: SocketAddr) {
        let is_wanted = port != Port::Client && self.machine.wants_checksums();
        let link = self.io.links.slot(id).filter(|_| is_wanted).and_then(|slot| self.io.links.at(slot));
        if let Some(link) = link.filter(|link| matches!(link.transport, Transport::Plain)) {
            link.transport = Transport::Checked(Box::new(Checked::new(Checksums::new(port, !id.is_accepted()))));
        }
        let target = self.io.links.slot(id).and_then(|slot| self.io.links.at(slot)?.target.as_ref());
        if target.is_some_and(|target| target.is_remembered) {
            self.link_event(id, LinkEvent::Remembered);
        }
        self.link_event(id, LinkEvent::Opened { port, remote });
    }

    /// Reports received bytes to the core. If some have changed on their way, closes the connection instead.
    pub(crate) fn report_bytes(&mut self, slot: usize, id: LinkId, bytes: &[u8]) {
        let Some(link) = self.io.links.at(slot) else { return };
        let Transport::Checked(checked) = &mut link.transport else {
            return self.link_event(id, LinkEvent::Bytes(bytes));
        };
        let mut buffer = mem::take(&mut self.io.verified);
        let (verified, result) = checked.checksums.receive(bytes, &mut buffer);
        // On a slow link, a part of a record must still show that the other server is alive.
        if !verified.is_empty() || (result.is_ok() && link.port == Port::Quorum) {
            self.link_event(id, LinkEvent::Bytes(verified));
        }
        self.io.verified = buffer;
        if result.is_err() {
            self.on_mismatch(slot, id);
        }
    }

    fn on_mismatch(&mut self, slot: usize, id: LinkId) {
        let (now, remote) = (self.io.clock.now(), self.io.links.remote(id));
        let Some(link) = self.io.links.at(slot).filter(|link| link.id == id) else { return };
        let (port, local) = (link.port, link.stream.as_ref().and_then(|stream| stream.local_addr().ok()));
        let [remote, local] = [remote, local.map(canonical)].map(|end| end.map_or("?".to_owned(), |at| at.to_string()));
        warn!(
            "checksum mismatch in data from {remote} to {local}: closing the connection, and using none of that data. \
             If this recurs, check the memory and network cards of both hosts and the network between them"
        );
        self.host.checksum_mismatch(now, port);
        // The bytes before the changed ones may have made the core close the link.
        if link.is_open() {
            link.phase = Phase::Closing;
            self.link_event(id, LinkEvent::Closed);
            self.io.release_link(slot);
        }
    }

    /// Closes a connection whose setup failed or whose peer was rejected. A queued TLS alert is still sent.
    pub(crate) fn reject(&mut self, slot: usize, why: Option<&str>) {
        let now = self.io.clock.now();
        let Some(link) = self.io.links.at(slot) else { return };
        link.phase = Phase::Closing;
        let (id, port) = (link.id, link.port);
        let remote = self.io.links.remote(id);
        if let Some(why) = why {
            self.host.refused(now, port, remote, why);
        }
        if is_attempt(id) {
            self.io.dial_failed(id, false);
        } else if !id.is_accepted() {
            self.link_event(id, LinkEvent::Closed);
        }
        self.io.release_link(slot);
    }

    /// Closes an established connection after a TLS error, and reports the close to the core.
    pub(crate) fn on_tls_error(&mut self, slot: usize, why: &str) {
        let now = self.io.clock.now();
        let Some(link) = self.io.links.at(slot) else { return };
        let (id, port) = (link.id, link.port);
        let remote = self.io.links.remote(id);
        self.host.refused(now, port, remote, why);
        self.link_event(id, LinkEvent::Closed);
        self.io.release_link(slot);
    }

    /// Closes a TLS 1.2 link whose key is used up. Both sides see a normal close and reconnect at once.
    pub(crate) fn key_expired(&mut self, slot: usize, id: LinkId) {
        info!(
            "Closing the TLS 1.2 connection with {} so that it reconnects with a new key: the key has reached its \
             usage limit (TLS 1.3 replaces keys without reconnecting)",
            self.io.peer_name(id)
        );
        self.link_event(id, LinkEvent::Closed);
        self.io.release_link(slot);
    }

    /// Handles the handshake timeout of a link.
    pub(crate) fn on_handshake_timeout(&mut self, id: LinkId) {
        let Some(slot) = self.io.links.slot(id) else { return };
        match self.io.links.at(slot).map(|link| &mut link.transport) {
            // A TLS client always sends first, so a silent peer is treated as plaintext.
            Some(channel @ Transport::Unknown(_)) => {
                *channel = Transport::Plain;
                self.on_secured(slot, &[]);
            }
            _ => self.reject(slot, Some("the TLS handshake timed out")),
        }
    }

    // ----- connecting --------------------------------------------------------------------------------------------

    /// Handles a readiness event for an outgoing connection that is still connecting.
    pub(crate) fn on_connecting(&mut self, slot: usize) {
        let Some(link) = self.io.links.at(slot) else { return };
        let (id, port) = (link.id, link.port);
        match link.connected() {
            None => {}
            Some(Ok(remote)) => {
                if let Some(stream) = &link.stream {
                    sockets::configure(stream, port, self.io.settings.ports.keep_alive(port), None);
                }
                if let Some(target) = &link.target {
                    self.io.unreachable.connected(port, &target.address);
                }
                for rival in self.io.links.races.connected(id) {
                    if let Some(slot) = self.io.links.slot(rival) {
                        self.io.links.remove(slot);
                    }
                }
                let Some(link) = self.io.links.at(slot) else { return };
                let Some(credentials) = self.io.settings.ports.guards.dials.clone() else {
                    link.phase = Phase::Open;
                    let id = self.io.links.promote(id);
                    self.io.links.mark_ready(slot);
                    return self.report_opened(id, port, remote);
                };
                link.phase = Phase::Securing;
                match Session::client(credentials, remote, link.target.as_deref().map(Target::host)) {
                    Ok(session) => link.transport = Transport::Tls(Box::new(session)),
                    Err(e) => return self.reject(slot, Some(&e.to_string())),
                }
                self.io.links.mark_dirty(slot);
                self.io.links.mark_ready(slot);
                self.io.await_handshake(id);
            }
            Some(Err(e)) => {
                debug!("link {} failed to connect: {e}", id.0);
                link.on_connect_error(e);
                self.io.try_next(id, slot);
            }
        }
    }
}

impl Io {
    /// Gives a port new addresses, and returns the listeners that must be opened. Established connections stay open.
    /// An old address is released immediately, because another server on this host may be moving to it.
    fn move_port(&mut self, port: Port, addresses: &str) -> Vec<PortKey> {
        let ports = &mut self.settings.ports;
        let before: Vec<_> = PortKey::all(port).map(|key| (key, ports.at(key).cloned())).collect();
        ports.move_to(port, addresses);
        let moved = |(key, bind): (PortKey, Option<Bind>)| (ports.at(key) != bind.as_ref()).then_some(key);
        let mut keys: Vec<PortKey> = before.into_iter().filter_map(moved).collect();
        if keys.contains(&PortKey::SECURE)
            && matches!(ports.guards.secure_client, TlsMode::Plain)
            && let Some(bind) = ports.secure_client.take()
        {
            warn!(
                "cannot open the secure client port {bind} of the new configuration: no key store is loaded; set \
                 ssl.keyStore.location and restart this server"
            );
        }
        keys.retain(|key| self.listeners.get(*key).wanted);
        for key in &keys {
            let listener = self.listeners.get(*key);
            listener.moving = true;
            listener.failed = 0;
            listener.socket = None;
            self.timers.cancel(Timer::Bind(*key));
        }
        keys
    }

    /// Resumes accepting as soon as a connection has closed, if accepting was suspended for lack of file descriptors.
    pub(crate) fn resume_accepting(&mut self) {
        if self.links_at_suspend.is_some_and(|then| self.links.len() < then) {
            self.links_at_suspend = None;
            for key in (0..PortKey::COUNT).map(PortKey) {
                self.listeners.get(key).suspended = false;
            }
        }
    }

    /// Suspends accepting on a port for a short time. Pending connections stay in the listen backlog.
    fn suspend_accepting(&mut self, key: PortKey, why: &dyn std::fmt::Display) {
        let now = self.clock.now().mono_ms;
        self.links_at_suspend = Some(self.links.len());
        let listener = self.listeners.get(key);
        listener.suspended = true;
        if now - listener.warned_at >= WARNING_INTERVAL_MS {
            listener.warned_at = now;
            warn!("cannot accept a connection: {why}; raise the open file limit (ulimit -n)");
        }
        self.timers.set(now + ACCEPT_BACKOFF_MS, Timer::Accept(key));
    }

    /// Closes a link at the core's request.
    fn close(&mut self, id: LinkId, why: &CloseReason, now: Millis) {
        for attempt in self.links.races.cancel(id) {
            self.close(attempt, why, now);
        }
        let Some(slot) = self.links.slot(id) else {
            // The link has already failed, and the core no longer needs to be notified.
            self.deferred.retain(
                |late| !matches!(late, DeferredInput::Closed(failed) | DeferredInput::Refused(failed) if *failed == id),
            );
            return;
        };
        let Some(link) = self.links.at(slot) else { return };
        let timed_out = matches!(why, CloseReason::Timeout(_));
        match link.phase {
            Phase::Resolving if timed_out => {
                link.on_connect_error(io::Error::other("cannot resolve the host name: the lookup timed out"));
                self.connect_failed(slot);
            }
            Phase::Connecting { .. } if timed_out => {
                link.on_connect_error(ErrorKind::TimedOut.into());
                self.connect_failed(slot);
            }
            Phase::Resolving | Phase::Connecting { .. } | Phase::Securing => self.links.remove(slot),
            Phase::Closing | Phase::Lingering => {}
            Phase::Open => {
                debug!("closing link {}: {why}", id.0);
                link.phase = Phase::Closing;
                if timed_out && link.port == Port::Quorum {
                    link.end_with_reset();
                }
                if self.discard_output(slot, Some(why)) {
                    return;
                }
                if *why == CloseReason::Done {
                    self.allow_draining(slot);
                }
                self.linger(slot, now);
            }
        }
    }

    /// Lets a client read the rest of its responses at its own pace after an orderly close.
    pub(crate) fn allow_draining(&mut self, slot: usize) {
        if let Some(link) = self.links.at(slot).filter(|link| link.port == Port::Client) {
            link.stalled_ms = Some(0);
        }
    }

    /// Handles the linger timeout of a closing link: extends it for a client that is still reading, and drops the link
    /// otherwise.
    fn on_linger_timeout(&mut self, id: LinkId, slot: usize, now: Millis) {
        let limits = self.settings.limits;
        self.draining.retain(|(other, _)| self.links.slot(*other).is_some());
        let Some(link) = self.links.at(slot) else { return };
        let Some(stalled_ms) = link.stalled_ms.filter(|_| link.has_queued()) else { return self.links.remove(slot) };
        let queued = link.out.len();
        let mut admitted = self.draining.iter().any(|(other, _)| *other == id);
        if !admitted {
            let others: usize = self.draining.iter().map(|(_, bytes)| bytes).sum();
            admitted = others == 0 || others + queued <= limits.drain_bytes;
            self.draining.extend(admitted.then_some((id, queued)));
        }
        if admitted && stalled_ms < limits.drain_stall_ms {
            link.stalled_ms = Some(stalled_ms + limits.linger_ms);
            // The poller reports a socket as writable only when much of its buffer is free. A write detects slower
            // progress.
            link.on_writable();
            return self.linger(slot, now);
        }
        // A reset tells the client that the response is incomplete.
        if let Some(stream) = &link.stream {
            let _ = SockRef::from(stream).set_linger(Some(Duration::ZERO));
        }
        if now >= self.next_drain_warning {
            self.next_drain_warning = now + WARNING_INTERVAL_MS;
            let why = if admitted { "it stopped reading" } else { "too much data is queued for slow clients" };
            warn!("Resetting the connection with {} with {queued} bytes unsent: {why}", self.peer_name(id));
        }
        self.links.remove(slot);
    }

    /// Returns the remote address of a link, formatted for the log.
    fn peer_name(&self, id: LinkId) -> String {
        self.links.remote(id).map_or_else(|| "a disconnected peer".to_owned(), |remote| format!("/{remote}"))
    }

    /// Releases a link that the core already considers closed. Queued data is still sent if the socket allows it.
    pub(crate) fn release_link(&mut self, slot: usize) {
        match self.links.at(slot) {
            Some(link) if link.is_dead() => self.links.remove(slot),
            Some(_) => {
                let now = self.clock.now().mono_ms;
                self.linger(slot, now);
            }
            None => {}
        }
    }

    fn linger(&mut self, slot: usize, now: Millis) {
        let Some(link) = self.links.at(slot) else { return };
        link.deadline = now + self.settings.limits.linger_ms;
        self.timers.set(link.deadline, Timer::Link(link.id));
        self.links.mark_dirty(slot);
    }

    /// Starts the handshake timeout of a link.
    fn await_handshake(&mut self, id: LinkId) {
        let now = self.clock.now().mono_ms;
        let limits = self.settings.limits;
        let Some(link) = self.links.slot(id).and_then(|slot| self.links.at(slot)) else { return };
        let timeout_ms = if link.port == Port::Client { limits.handshake_ms } else { limits.server_handshake_ms };
        link.deadline = now + timeout_ms;
        self.timers.set(link.deadline, Timer::Link(id));
    }

    fn pause(&mut self, id: LinkId, paused: bool) {
        let Some(slot) = self.links.slot(id) else { return };
        if let Some(link) = self.links.at(slot) {
            link.paused = paused;
        }
        if !paused {
            self.links.mark_ready(slot);
        }
    }

    /// Connects a link to an address, or to the first that answers of several separated by `|`.
    fn connect(&mut self, id: LinkId, port: Port, addresses: &str) {
        if addresses.contains('|') {
            self.race(id, port, addresses.split('|').take(MAX_ADDRESSES).map(str::to_owned).collect());
        } else {
            self.dial(id, port, addresses);
        }
    }

    fn race(&mut self, id: LinkId, port: Port, addresses: Vec<String>) {
        for (attempt, address) in self.links.races.start(id, port, addresses) {
            self.dial(attempt, port, &address);
        }
    }

    /// Handles the failure of an outgoing link, or of one attempt of a race.
    fn dial_failed(&mut self, id: LinkId, refused: bool) {
        // A refusal shows that the server's host is up. Waiting for an address on a failed network would only delay
        // the core's next try.
        let timeout = self.settings.limits.reachability_ms.filter(|_| refused);
        match self.links.races.failed(id, timeout.map(|ms| self.clock.now().mono_ms + ms)) {
            AfterFailure::Wait => {}
            AfterFailure::WaitUntil(link, deadline) => self.timers.set(deadline, Timer::Link(link)),
            AfterFailure::Redial(link, port, addresses) => self.race(link, port, addresses),
            AfterFailure::Report(link) => {
                self.deferred.extend(refused.then_some(DeferredInput::Refused(link)));
                self.deferred.push_back(DeferredInput::Closed(link));
            }
        }
    }

    fn dial(&mut self, id: LinkId, port: Port, address: &str) {
        if !self.links.add_outgoing(id, port, address) {
            return self.dial_failed(id, false);
        }
        if let Some(answer) = self.resolve(address, Requester::Link(id)) {
            self.connect_to(id, answer);
        }
    }

    fn resolve(&mut self, address: &str, requester: Requester) -> Option<Addresses> {
        self.resolver.resolve(self.clock.now().mono_ms, address, requester, &mut self.timers)
    }

    /// Starts connecting a link once its host name has been resolved.
    pub(crate) fn connect_to(&mut self, id: LinkId, answer: Addresses) {
        let Some(slot) = self.links.slot(id) else { return };
        let Some(target) = self.links.at(slot).and_then(|link| link.target.as_mut()) else { return };
        target.is_remembered = matches!(answer, Resolved::Remembered(_));
        let mut addresses = match answer {
            Resolved::Current(addresses) | Resolved::Remembered(addresses) => addresses,
            Resolved::Unknown(what) => {
                target.error = Some(io::Error::other(what));
                Vec::new()
            }
        };
        addresses.retain(|address| !self.remote.is_blocked(*address));
        self.links.set_addresses(slot, addresses);
        self.try_next(id, slot);
    }

    /// Tries the next address of a link, or reports the link as closed if none is left.
    pub(crate) fn try_next(&mut self, id: LinkId, slot: usize) {
        if self.links.connect_next(slot, self.poll.registry()) {
            let Some(link) = self.links.at(slot) else { return };
            link.deadline = self.clock.now().mono_ms + self.settings.limits.connect_ms;
            self.timers.set(link.deadline, Timer::Link(id));
        } else {
            let error = self.links.at(slot).and_then(|link| link.target.as_ref()?.error.as_ref());
            let refused = error.is_some_and(|error| error.kind() == ErrorKind::ConnectionRefused);
            self.connect_failed(slot);
            self.dial_failed(id, refused);
        }
    }

    /// Logs why an outgoing link could not be connected, and drops it.
    fn connect_failed(&mut self, slot: usize) {
        if let Some(link) = self.links.at(slot)
            && let Some(Target { address, error: Some(error), .. }) = link.target.as_deref()
        {
            self.unreachable.failed(self.clock.now().mono_ms, link.port, address, error);
        }
        self.links.remove(slot);
    }

    /// Closes the outgoing connections to addresses that are now blocked.
    pub(crate) fn close_blocked_links(&mut self) {
        for id in self.links.outgoing() {
            if let (Some(to), Some(slot)) = (self.links.remote(id), self.links.slot(id))
                && self.remote.is_blocked(to)
            {
                self.links.remove(slot);
                self.dial_failed(id, false);
            }
        }
    }

    /// Handles the timer of a link. Returns true if the link's handshake has timed out.
    pub(crate) fn link_timer(&mut self, id: LinkId, now: Millis) -> bool {
        if self.links.races.is_overdue(id, now) {
            self.close(
                id,
                &CloseReason::Timeout(Timeout::Other("one address refused the connection, and the others are silent")),
                now,
            );
            self.deferred.push_back(DeferredInput::Closed(id));
            return false;
        }
        let Some(slot) = self.links.slot(id) else { return false };
        let Some(link) = self.links.at(slot) else { return false };
        if link.deadline > now {
            return false;
        }
        match link.phase {
            Phase::Securing => return true,
            Phase::Connecting { .. } => {
                link.on_connect_error(ErrorKind::TimedOut.into());
                self.try_next(id, slot);
            }
            Phase::Closing => self.on_linger_timeout(id, slot, now),
            Phase::Lingering => match &mut link.stalled_ms {
                Some(ms) if *ms + self.settings.limits.linger_ms < LAST_REPLIES_MS => {
                    *ms += self.settings.limits.linger_ms.max(1);
                    self.linger(slot, now);
                }
                _ => self.links.remove(slot),
            },
            Phase::Resolving | Phase::Open => {}
        }
        false
    }
}
