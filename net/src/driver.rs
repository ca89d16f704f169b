//! The event loop.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use mio::event::Event as Readiness;
use mio::{Events, Poll, Token, Waker};
use quorate_core::error::CloseReason;
use quorate_core::event::{Action, AdminCommand, Halt, Input, LinkEvent, Outbox, Port};
use quorate_core::ids::{LinkId, Millis, Now};
use quorate_core::sasl::Answer;
use socket2::SockRef;
use tracing::warn;

use crate::clock::Clock;
use crate::disk::{Completion, Lanes};
use crate::handshakes::Handshakes;
use crate::link::{Phase, ReadOutcome};
use crate::listeners::Listeners;
use crate::machine::{ExitReason, Host, Machine};
use crate::remote::Remote;
use crate::resolver::{Requester, Resolver};
use crate::settings::Settings;
use crate::sockets;
use crate::table::{FIRST_TOKEN, Links};
use crate::timers::{PortKey, Timer, Timers};
use crate::unreachable::Unreachable;

/// The poll token of the waker. It lies between the tokens of ports and those of links.
pub(crate) const WAKER: Token = Token(FIRST_TOKEN - 1);
/// The maximum number of bytes read from one link in one loop iteration.
const READ_BYTES_PER_TURN: usize = 128 << 10;
/// The maximum number of write rounds in one loop iteration. Draining a queue may make the state machine send more.
const WRITE_ROUNDS: usize = 4;
/// How long one loop iteration reads from clients, and how long it writes their backlogs and starts further write
/// rounds, in ms. The rest waits for the next iteration, which serves other servers, timers and health checks first.
const TIME_SLICE_MS: Millis = 4;
/// The number of client links that are read between two looks at the clock.
const LINKS_PER_CLOCK_CHECK: usize = 8;
/// The size of a write after which the loop looks at the clock, in bytes.
const CLOCK_CHECK_BYTES: usize = 4 << 10;
/// The unit in which the memory of sockets is reported, in bytes.
const SOCKET_MEMORY_UNIT: u64 = 1 << 20;
/// A closed client link may always keep this many bytes queued while it lingers.
const SMALL_QUEUE_BYTES: usize = 64 << 10;
/// The maximum number of readiness events handled in one loop iteration.
pub(crate) const MAX_EVENTS_PER_TURN: usize = 1024;
/// The maximum number of links that are written before an append starts. With more, it goes to the log lane first.
const LINKS_BEFORE_APPEND: usize = 8;
/// How long the send queues for other servers may drain after the state machine halts, in ms.
const DRAIN_TIMEOUT_MS: Millis = 500;
/// How long a client may take to read its last replies and close its end after an orderly close or a halt, in ms.
pub(crate) const LAST_REPLIES_MS: Millis = 2000;
/// The minimum interval between two retries of the writes to clients whose sockets were full, in ms.
const WRITE_RETRY_MS: Millis = 250;
/// How long a shutdown waits for one disk operation while memory may hold the only copy, in ms. One operation compresses
/// or syncs a whole snapshot.
const HUNG_DISK_MS: Millis = 30 * 60_000;
/// How long to wait for the disk lanes after the event loop exits.
const LANES_STOP_TIMEOUT: Duration = Duration::from_millis(500);

/// An input that arises during a step and is delivered to the state machine after that step.
pub(crate) enum DeferredInput {
    /// An outgoing connection failed.
    Closed(LinkId),
    /// The other machine has refused one, which fails next.
    Refused(LinkId),
    /// A four-letter word triggered this admin command.
    Admin(AdminCommand),
    /// The host has answered an authentication step.
    Login(LinkId, Answer),
}

/// All I/O state of the event loop: sockets, timers, disk lanes and helper threads.
pub(crate) struct Io {
    pub(crate) settings: Settings,
    pub(crate) poll: Poll,
    pub(crate) clock: Clock,
    pub(crate) links: Links,
    pub(crate) listeners: Listeners,
    pub(crate) timers: Timers,
    pub(crate) lanes: Lanes,
    pub(crate) resolver: Resolver,
    pub(crate) handshakes: Handshakes,
    pub(crate) deferred: VecDeque<DeferredInput>,
    pub(crate) ended: Option<ExitReason>,
    /// The number of links when accepting was suspended. Accepting resumes when there are fewer links, or after a
    /// timeout.
    pub(crate) links_at_suspend: Option<usize>,
    pub(crate) remote: Remote,
    pub(crate) unreachable: Unreachable,
    /// Closed links that outlived `linger_ms` because a client is still reading, and the bytes that each had queued
    /// then.
    pub(crate) draining: Vec<(LinkId, usize)>,
    /// The earliest time for the next warning about a truncated response.
    pub(crate) next_drain_warning: Millis,
    /// The closed client links that had more than [`SMALL_QUEUE_BYTES`] queued, with the number of bytes.
    closed_queues: Vec<(LinkId, usize)>,
    /// The slots of the client links that are ready to read, oldest first.
    ready_clients: VecDeque<usize>,
    /// Whether the last loop iteration had more client work than it could do.
    is_overloaded: bool,
    woken: bool,
    buffer: Vec<u8>,
    /// The bytes of one read whose checksums are correct.
    pub(crate) verified: Vec<u8>,
    slots: Vec<usize>,
    drained: Vec<(LinkId, usize)>,
    completions: Vec<Completion>,
    shutdown_at: Option<Millis>,
    /// When a disk operation last completed during a shutdown, or else when that began.
    disk_worked_at: Millis,
    /// The earliest time for the next tick. It keeps the loop from spinning if the state machine's deadline stays in
    /// the past.
    next_tick: Millis,
    next_write_retry: Millis,
    /// The memory of client sockets that was last reported, in bytes.
    socket_memory: u64,
}

/// The event loop that connects one state machine to real sockets and disks. It runs on the thread that calls
/// [`Driver::run`].
pub struct Driver<M, H> {
    pub(crate) machine: M,
    pub(crate) host: H,
    pub(crate) out: Outbox,
    pub(crate) io: Io,
}

impl Io {
    /// Resets a client link that has just been closed if its queued output must not linger, and returns whether it did.
    /// The state machine no longer counts that memory, so clients that reconnect could otherwise pile it up.
    pub(crate) fn discard_output(&mut self, slot: usize, why: Option<&CloseReason>) -> bool {
        let Some(link) = self.links.at(slot).filter(|link| link.port == Port::Client) else { return false };
        let (id, queued) = (link.id, link.out.len());
        if queued <= SMALL_QUEUE_BYTES {
            return false;
        }
        self.closed_queues.retain(|(other, _)| *other != id && self.links.slot(*other).is_some());
        let others: usize = self.closed_queues.iter().map(|(_, bytes)| bytes).sum();
        let fits = others == 0 || others + queued <= self.settings.limits.drain_bytes.saturating_mul(2);
        if why == Some(&CloseReason::Done) || (fits && why != Some(&CloseReason::TooSlow)) {
            self.closed_queues.push((id, queued));
            return false;
        }
        if let Some(stream) = self.links.at(slot).and_then(|link| link.stream.as_ref()) {
            // A reset tells the client that the response is incomplete.
            let _ = SockRef::from(stream).set_linger(Some(Duration::ZERO));
        }
        self.links.remove(slot);
        true
    }
}

impl<M: Machine, H: Host<M>> Driver<M, H> {
    /// Starts the disk lanes and calls `make` with the loop's current time to create the state machine. No port is
    /// opened before [`Driver::run`].
    pub fn new(make: impl FnOnce(Now) -> io::Result<M>, host: H, settings: Settings) -> io::Result<Self> {
        let poll = Poll::new()?;
        let waker = Arc::new(Waker::new(poll.registry(), WAKER)?);
        let io = Io {
            lanes: Lanes::start(&settings.dirs, Arc::clone(&waker))?,
            resolver: Resolver::new(Arc::clone(&waker)),
            handshakes: Handshakes::start(settings.ports.guards.any_tls(), Arc::clone(&waker))?,
            remote: Remote::new(waker),
            settings,
            poll,
            clock: Clock::new(),
            links: Links::default(),
            listeners: Listeners::default(),
            timers: Timers::default(),
            deferred: VecDeque::new(),
            ended: None,
            links_at_suspend: None,
            unreachable: Unreachable::default(),
            draining: Vec::new(),
            next_drain_warning: Millis::MIN,
            closed_queues: Vec::new(),
            ready_clients: VecDeque::new(),
            is_overloaded: false,
            woken: true,
            buffer: vec![0; READ_BYTES_PER_TURN],
            verified: Vec::new(),
            slots: Vec::new(),
            drained: Vec::new(),
            completions: Vec::new(),
            shutdown_at: None,
            disk_worked_at: 0,
            next_tick: 0,
            next_write_retry: 0,
            socket_memory: 0,
        };
        Ok(Self { machine: make(io.clock.now())?, host, out: Outbox::new(), io })
    }

    /// Returns a handle through which other threads can control the event loop.
    #[must_use]
    pub fn remote(&self) -> Remote {
        self.io.remote.clone()
    }

    /// Runs the event loop until the state machine halts or a fatal error occurs, and returns the reason.
    #[must_use]
    pub fn run(mut self) -> ExitReason {
        let mut events = Events::with_capacity(MAX_EVENTS_PER_TURN);
        self.start();
        loop {
            self.end_batch(false);
            if self.io.ended.is_some() {
                return self.finish(&mut events);
            }
            self.poll_inputs(&mut events, self.timeout());
        }
    }

    /// The same as [`Driver::run`]: only Linux has a standby thread.
    #[cfg(not(target_os = "linux"))]
    #[doc(hidden)]
    #[must_use]
    pub fn run_with_standby(self, _abandon: impl FnOnce(&ExitReason) + Send) -> ExitReason {
        self.run()
    }

    pub(crate) fn start(&mut self) {
        let now = self.io.clock.now();
        self.machine.start(now, &mut self.out);
        self.execute_actions(now);
    }

    /// Sends what is left and stops the disk lanes, after the loop has ended.
    pub(crate) fn finish(mut self, events: &mut Events) -> ExitReason {
        // Flush only after a halt. A server that failed to start must not modify its disk.
        if let Some(ExitReason::Halt(_)) = self.io.ended {
            self.drain(events);
        }
        self.io.lanes.stop(LANES_STOP_TIMEOUT);
        self.io.ended.unwrap_or(ExitReason::ShutdownTimeout)
    }

    /// Waits for at most `timeout`, and passes everything that is ready to the state machine.
    pub(crate) fn poll_inputs(&mut self, events: &mut Events, timeout: Option<Duration>) {
        self.wait(events, timeout);
        self.io.clock.refresh_wall_clock();
        self.io.links.begin_turn();
        for event in events.iter() {
            self.on_ready(event);
        }
        // Handle disk completions first: they release responses to requests that are older than those about to be read.
        self.take_completions();
        if mem::take(&mut self.io.woken) {
            self.on_woken();
        }
        self.run_timers();
        self.retry_client_writes();
        self.accept();
        self.read();
        self.tick();
    }

    /// Passes one input to the state machine and executes the resulting actions.
    pub(crate) fn step(&mut self, input: Input<'_>) {
        if self.io.ended.is_some() {
            return;
        }
        let now = self.io.clock.now();
        self.machine.step(now, input, &mut self.out);
        self.execute_actions(now);
    }

    pub(crate) fn link_event(&mut self, link: LinkId, event: LinkEvent<'_>) {
        self.step(Input::Link { link, event });
    }

    // ----- waiting -----------------------------------------------------------------------------------------------

    fn wait(&mut self, events: &mut Events, timeout: Option<Duration>) {
        match self.io.poll.poll(events, timeout) {
            Ok(()) => {}
            Err(e) if e.kind() == ErrorKind::Interrupted => events.clear(),
            Err(e) => {
                events.clear();
                self.io.ended = Some(ExitReason::System(format!("cannot poll sockets: {e}")));
            }
        }
    }

    /// Returns how long the loop may wait.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        let io = &self.io;
        if !io.links.is_idle() || io.listeners.any_ready() || !io.deferred.is_empty() || !io.ready_clients.is_empty() {
            return Some(Duration::ZERO);
        }
        self.next_deadline().map(|at| io.clock.until(at))
    }

    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        let tick = self.machine.next_deadline().map(|at| at.max(self.io.next_tick));
        // Memory that sockets have freed may be what a request waits for.
        let recount = (self.io.socket_memory > 0).then_some(self.io.next_write_retry);
        [tick, recount, self.io.timers.next(), self.io.shutdown_at].into_iter().flatten().min()
    }

    fn on_ready(&mut self, event: &Readiness) {
        let token = event.token();
        if token == WAKER {
            self.io.woken = true;
            return;
        }
        if token.0 < PortKey::COUNT {
            self.io.listeners.get(PortKey(token.0)).ready = true;
            return;
        }
        let slot = token.0 - FIRST_TOKEN;
        let Some(link) = self.io.links.at(slot) else { return };
        if let Phase::Connecting { .. } = link.phase {
            self.on_connecting(slot);
            return;
        }
        if event.is_read_closed() {
            link.on_peer_closing();
        }
        let id = link.id;
        if link.paused && link.is_open() && (event.is_error() || event.is_write_closed()) {
            // A paused link is not read, so the failure must be detected here.
            self.io.links.remove(slot);
            self.link_event(id, LinkEvent::Closed);
            return;
        }
        let is_unread = link.paused && link.is_open() && link.port == Port::Client;
        if event.is_writable() {
            link.on_writable();
            self.io.links.mark_dirty(slot);
        }
        if event.is_readable() || event.is_read_closed() || event.is_error() {
            self.io.links.mark_ready(slot);
        }
        if is_unread && event.is_readable() && !event.is_read_closed() {
            self.link_event(id, LinkEvent::Bytes(&[]));
        }
    }

    fn on_woken(&mut self) {
        if self.io.remote.take_blocked_changed() {
            self.io.close_blocked_links();
        }
        for command in self.io.remote.take() {
            if command == AdminCommand::Shutdown && self.io.shutdown_at.is_none() {
                self.io.disk_worked_at = self.io.clock.now().mono_ms;
                self.io.shutdown_at = Some(self.io.disk_worked_at + self.io.settings.limits.shutdown_ms);
            }
            self.step(Input::Admin(command));
        }
        for (link, answer) in self.io.remote.take_logins() {
            self.step(Input::Login { link, answer });
        }
        for client in self.io.remote.take_clients() {
            self.accept_local(client);
        }
        for command in self.host.woken(self.io.clock.now(), &self.machine) {
            self.step(Input::Admin(command));
        }
        self.serve_names();
        self.finish_handshake_steps();
        if self.io.lanes.is_broken() {
            self.io.ended = Some(ExitReason::System("a disk I/O thread panicked".to_owned()));
        }
        if self.io.handshakes.is_broken() {
            self.io.ended = Some(ExitReason::System("a TLS handshake thread panicked".to_owned()));
        }
    }

    fn serve_names(&mut self) {
        let now = self.io.clock.now().mono_ms;
        let Io { resolver, links, timers, .. } = &mut self.io;
        for (requester, addresses) in resolver.poll(now, self.machine.members(), links, timers) {
            match requester {
                Requester::Link(link) => self.io.connect_to(link, addresses),
                Requester::Port(key) => self.open_port(key, addresses),
            }
        }
    }

    // ----- inputs ------------------------------------------------------------------------------------------------

    pub(crate) fn take_completions(&mut self) {
        let mut completions = mem::take(&mut self.io.completions);
        self.io.lanes.take(&mut completions);
        if self.io.shutdown_at.is_some() && !completions.is_empty() {
            self.io.disk_worked_at = self.io.clock.now().mono_ms;
        }
        for (op_id, result) in completions.drain(..) {
            self.step(Input::Disk { ticket: op_id, result });
        }
        self.io.completions = completions;
    }

    /// Reads from the links to other servers, and then from clients until the time slice is used up.
    fn read(&mut self) {
        let mut slots = mem::take(&mut self.io.slots);
        let mut buffer = mem::take(&mut self.io.buffer);
        self.io.links.take_ready(&mut slots);
        for slot in slots.drain(..) {
            if self.io.links.at(slot).is_some_and(|link| link.port == Port::Client) {
                self.io.ready_clients.push_back(slot);
            } else {
                self.read_link(slot, &mut buffer);
            }
        }
        self.io.slots = slots;
        if mem::take(&mut self.io.is_overloaded) {
            // Acknowledgements, commits and votes leave before the clients get their time.
            let now = self.submit(false);
            self.flush(now);
        }
        let (mut count, mut start) = (0, None);
        while let Some(slot) = self.io.ready_clients.pop_front() {
            self.read_link(slot, &mut buffer);
            count += 1;
            if count % LINKS_PER_CLOCK_CHECK == 0 {
                let now = self.io.clock.now().mono_ms;
                if now - *start.get_or_insert(now) >= TIME_SLICE_MS {
                    self.io.is_overloaded = true;
                    break;
                }
            }
        }
        self.io.buffer = buffer;
    }

    fn read_link(&mut self, slot: usize, buffer: &mut [u8]) {
        let Some(link) = self.io.links.at(slot) else { return };
        let limit = self.machine.read_limit(link.id);
        if self.io.handshakes.capacity() == 0 && link.is_handshaking() {
            self.io.links.hold(slot);
        } else if let Some((link, result)) = self.io.links.read(slot, buffer, limit) {
            self.on_read(slot, link, result, buffer);
        }
    }

    /// Processes the completed handshake steps, and resumes links that were waiting for handshake capacity.
    fn finish_handshake_steps(&mut self) {
        for mut done in self.io.handshakes.take() {
            let (link, bytes) = (done.link, mem::take(&mut done.plain));
            if let Some((slot, result)) = self.io.links.resume(done) {
                self.on_read(slot, link, result, &bytes);
            }
        }
        self.io.links.release(self.io.handshakes.capacity());
    }

    /// Handles the result of a read. Any received data is at the start of `bytes`.
    fn on_read(&mut self, slot: usize, link: LinkId, result: ReadOutcome, bytes: &[u8]) {
        match result {
            ReadOutcome::Nothing => {}
            ReadOutcome::Step(step) => self.io.handshakes.submit(step),
            ReadOutcome::Bytes(n) => self.report_bytes(slot, link, &bytes[..n]),
            ReadOutcome::Closed => {
                self.link_event(link, LinkEvent::Closed);
                if !self.io.discard_output(slot, None) {
                    self.io.allow_draining(slot);
                    self.io.release_link(slot);
                }
            }
            ReadOutcome::KeyExpired => self.key_expired(slot, link),
            ReadOutcome::TlsError(why) => self.on_tls_error(slot, &why),
            ReadOutcome::Secured(n) => self.on_secured(slot, &bytes[..n]),
            ReadOutcome::Refused(why) => self.reject(slot, why.as_deref()),
            ReadOutcome::Drop => self.io.links.remove(slot),
        }
    }

    fn run_timers(&mut self) {
        let now = self.io.clock.now().mono_ms;
        while let Some(timer) = self.io.timers.pop(now) {
            match timer {
                Timer::Link(link) => {
                    if self.io.link_timer(link, now) {
                        self.on_handshake_timeout(link);
                    }
                }
                Timer::Bind(key) => self.listen(key),
                Timer::Accept(key) => self.io.listeners.get(key).suspended = false,
                Timer::Names => self.serve_names(),
            }
        }
        self.limit_shutdown(now);
    }

    fn limit_shutdown(&mut self, now: Millis) {
        let Some(at) = self.io.shutdown_at.filter(|_| self.io.ended.is_none()) else { return };
        if self.machine.holds_only_copy() {
            let later = now + self.io.settings.limits.shutdown_ms.max(1);
            self.io.shutdown_at = Some(later);
            if later / 1000 > at / 1000 {
                self.host.shutdown_goes_on();
            }
            if now >= self.io.disk_worked_at + HUNG_DISK_MS {
                let why = "the server was told to stop, and its disk hangs during a repair of its data files. They may \
                           lack writes that it has acknowledged";
                self.io.ended = Some(ExitReason::Halt(Halt::Disk(why.to_owned())));
            }
        } else if at <= now {
            warn!("shutdown timed out; exiting without completing it");
            self.io.ended = Some(ExitReason::ShutdownTimeout);
        }
    }

    fn retry_client_writes(&mut self) {
        let now = self.io.clock.now().mono_ms;
        if now >= self.io.next_write_retry {
            self.io.next_write_retry = now + WRITE_RETRY_MS;
            let bytes = self.io.links.kernel_bytes(sockets::full_socket_bytes(self.machine.memory_limit()));
            let bytes = bytes - bytes % SOCKET_MEMORY_UNIT;
            if mem::replace(&mut self.io.socket_memory, bytes) != bytes && self.machine.memory_limit().is_some() {
                self.step(Input::Admin(AdminCommand::SocketMemory(bytes)));
            }
            self.io.links.retry_client_writes();
        }
    }

    fn tick(&mut self) {
        while let Some(deferred) = self.io.deferred.pop_front() {
            match deferred {
                DeferredInput::Closed(link) => self.link_event(link, LinkEvent::Closed),
                DeferredInput::Refused(link) => self.link_event(link, LinkEvent::Refused),
                DeferredInput::Admin(command) => self.step(Input::Admin(command)),
                DeferredInput::Login(link, answer) => self.step(Input::Login { link, answer }),
            }
        }
        let now = self.io.clock.now();
        let is_due = |machine: &M| machine.next_deadline().is_some_and(|at| at <= now.mono_ms);
        if now.mono_ms >= self.io.next_tick && is_due(&self.machine) && self.io.ended.is_none() {
            self.machine.step(now, Input::Tick, &mut self.out);
            // A tick that serves a client makes progress, so the next one may follow without a pause.
            let serves = |action: &Action| matches!(action, Action::Send { .. } | Action::Resume(_));
            self.io.next_tick = now.mono_ms + Millis::from(!self.out.actions().iter().any(serves));
            self.io.is_overloaded |= is_due(&self.machine);
            self.execute_actions(now);
        }
    }

    // ----- outputs -----------------------------------------------------------------------------------------------

    /// Ends a batch of inputs. Submits disk operations first, so that the disk works while each link is flushed.
    ///
    /// With `keep_append`, a short append may stay queued, and the caller must execute or submit it.
    pub(crate) fn end_batch(&mut self, keep_append: bool) {
        let until = self.submit(keep_append) + TIME_SLICE_MS;
        for _ in 0..WRITE_ROUNDS {
            if !self.flush(until) || self.submit(keep_append) >= until {
                break;
            }
        }
        self.io.resume_accepting();
    }

    /// Lets the state machine end its batch, and submits the disk operations. Returns the time in ms.
    fn submit(&mut self, keep_append: bool) -> Millis {
        let now = self.io.clock.now();
        if self.io.ended.is_none() {
            self.machine.batch_end(now, &mut self.out);
            self.execute_actions(now);
        }
        if keep_append && self.io.lanes.has_short_append() && self.io.links.dirty_count() <= LINKS_BEFORE_APPEND {
            self.io.lanes.submit_bulk();
        } else {
            self.io.lanes.submit();
        }
        now.mono_ms
    }

    /// Writes queued data and reports the sent byte counts to the state machine. Returns whether anything was sent.
    ///
    /// Once a long write has ended at `until` or later, clients with a backlog wait. They come first the next time.
    fn flush(&mut self, until: Millis) -> bool {
        let mut slots = mem::take(&mut self.io.slots);
        let mut drained = mem::take(&mut self.io.drained);
        self.io.links.take_dirty(&mut slots);
        let (mut is_late, mut postponed) = (false, Vec::new());
        for slot in slots.drain(..) {
            if is_late && self.io.links.at(slot).is_some_and(|link| link.is_client_with_backlog()) {
                postponed.push(slot);
                continue;
            }
            let Some((link, flush)) = self.io.links.flush(slot) else { continue };
            is_late |= flush.sent >= CLOCK_CHECK_BYTES && self.io.clock.now().mono_ms >= until;
            if flush.sent > 0 {
                drained.push((link, flush.sent));
            }
            if flush.finished {
                self.io.links.remove(slot);
            }
        }
        self.io.links.postpone(postponed);
        self.io.slots = slots;
        let any = !drained.is_empty();
        for (link, bytes) in drained.drain(..) {
            if self.io.links.is_open(link) {
                self.link_event(link, LinkEvent::Drained(bytes));
            }
        }
        self.io.drained = drained;
        any
    }

    /// Flushes the send queues for a limited time after a halt. Input from clients is discarded until they close their
    /// end, because exiting with unread input resets the connection, which can destroy the last replies.
    fn drain(&mut self, events: &mut Events) {
        let start = self.io.clock.now().mono_ms;
        // A client that connects meanwhile is refused at once, and can try another server.
        (0..PortKey::COUNT).for_each(|key| self.io.listeners.close(PortKey(key)));
        self.io.lanes.submit();
        self.flush(Millis::MAX);
        loop {
            let has_input = self.discard_input();
            let has_clients = self.io.links.any_lingering_client();
            let until = start + if has_clients { LAST_REPLIES_MS } else { DRAIN_TIMEOUT_MS };
            let is_done = !has_clients && !self.io.links.any_queued();
            if is_done || self.io.clock.now().mono_ms >= until {
                return;
            }
            // A link that has used up its write budget gets no event, because its socket still has room.
            let has_work = has_input || self.io.links.dirty_count() > 0;
            let timeout = if has_work { Duration::ZERO } else { self.io.clock.until(until) };
            if self.io.poll.poll(events, Some(timeout)).is_err() {
                return;
            }
            for event in events.iter().filter(|e| e.token().0 >= FIRST_TOKEN) {
                let slot = event.token().0 - FIRST_TOKEN;
                let Some(link) = self.io.links.at(slot) else { continue };
                if event.is_read_closed() {
                    link.on_peer_closing();
                }
                if event.is_writable() {
                    link.on_writable();
                    self.io.links.mark_dirty(slot);
                }
                self.io.links.mark_ready(slot);
            }
            self.flush(Millis::MAX);
        }
    }

    /// Reads once from each closed link that has input. Returns whether there was such a link.
    fn discard_input(&mut self) -> bool {
        let (mut slots, mut buffer) = (Vec::new(), mem::take(&mut self.io.buffer));
        self.io.links.take_ready(&mut slots);
        slots.extend(self.io.ready_clients.drain(..));
        slots.retain(|slot| {
            self.io.links.at(*slot).is_some_and(|link| matches!(link.phase, Phase::Closing | Phase::Lingering))
        });
        slots.iter().for_each(|slot| self.read_link(*slot, &mut buffer));
        self.io.buffer = buffer;
        !slots.is_empty()
    }
}
