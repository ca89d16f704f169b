//! Runs the client of `quorate-core` over a blocking socket.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use quorate_core::client::{Action, CallError, Client, Event, Input, Reply};
use quorate_core::ids::Millis;
use quorate_core::wire::client::Request;

/// A [`Client`] with a plain-text TCP connection. It has no thread, so the session stays alive only while the program
/// keeps calling [`ClientDriver::call`] or [`ClientDriver::next_event`].
#[derive(Debug)]
pub struct ClientDriver {
    client: Client,
    servers: Vec<SocketAddr>,
    stream: Option<TcpStream>,
    began: Instant,
    session_timeout: Duration,
    /// The events that have come during a call, and were not its result.
    held: VecDeque<Event>,
}

impl ClientDriver {
    /// Creates a client that starts on a random one of `servers`.
    ///
    /// # Errors
    /// Fails if `servers` is empty.
    pub fn new(servers: Vec<SocketAddr>, session_timeout: Duration) -> io::Result<Self> {
        if servers.is_empty() {
            return Err(io::Error::new(ErrorKind::InvalidInput, "a client needs the address of at least one server"));
        }
        let client = Client::new(servers.len(), RandomState::new().hash_one(0) as usize, session_timeout);
        Ok(Self { client, servers, stream: None, began: Instant::now(), session_timeout, held: VecDeque::new() })
    }

    /// Returns the client. Its requests are sent in the next call of [`ClientDriver::next_event`].
    pub const fn client(&mut self) -> &mut Client {
        &mut self.client
    }

    /// Waits for a connection, sends a request, and waits for its reply. Other events are kept for
    /// [`ClientDriver::next_event`].
    ///
    /// # Errors
    /// Fails without a successful reply. `ConnectionLoss` is also the error if the session is closed, or if no server
    /// accepts the client within the session timeout.
    ///
    /// # Panics
    /// Panics if [`Client::submit`] does.
    pub fn call(&mut self, request: &Request<'_>) -> Result<Reply, CallError> {
        let (called, mut xid, mut timeout) = (Instant::now(), None, Duration::ZERO);
        loop {
            // The events so far come first, because the connection may not have outlasted the time since the last call.
            while let Some(event) = self.receive(std::mem::take(&mut timeout)) {
                let outcome = event.outcome_of(xid);
                self.held.extend((outcome.is_none() || xid.is_none()).then_some(event));
                if let Some(outcome) = outcome {
                    return outcome;
                }
            }
            xid = xid.or_else(|| self.client.submit(request));
            timeout =
                self.session_timeout.saturating_sub(if xid.is_some() { Duration::ZERO } else { called.elapsed() });
            if (xid.is_none() && timeout.is_zero()) || self.client.next_deadline().is_none() {
                return Err(CallError::ConnectionLoss);
            }
        }
    }

    /// Waits for the next event. Returns `None` after `timeout`, or if the session is closed. An attempt to connect or
    /// to send can take a third of the session timeout longer.
    pub fn next_event(&mut self, timeout: Duration) -> Option<Event> {
        self.held.pop_front().or_else(|| self.receive(timeout))
    }

    fn receive(&mut self, timeout: Duration) -> Option<Event> {
        let called = Instant::now();
        let mut has_waited = false;
        loop {
            self.handle(Input::Tick);
            while let Some(action) = self.client.poll_action() {
                if self.act(action).is_err() {
                    self.handle(Input::Closed);
                }
            }
            let (event, left) = (self.client.poll_event(), timeout.saturating_sub(called.elapsed()));
            if event.is_some() || (has_waited && left.is_zero()) {
                return event;
            }
            self.read(left.min(self.until_deadline()?));
            has_waited = true;
        }
    }

    fn now(&self) -> Millis {
        self.began.elapsed().as_millis() as Millis
    }

    fn handle(&mut self, input: Input<'_>) {
        self.client.handle(self.now(), input);
    }

    fn until_deadline(&self) -> Option<Duration> {
        Some(Duration::from_millis((self.client.next_deadline()? - self.now()).max(1).unsigned_abs()))
    }

    fn act(&mut self, action: Action) -> io::Result<()> {
        match (action, &mut self.stream) {
            (Action::Connect(server), _) => {
                let timeout = self.until_deadline().ok_or(ErrorKind::NotConnected)?;
                let stream = TcpStream::connect_timeout(&self.servers[server], timeout)?;
                stream.set_nodelay(true)?;
                stream.set_write_timeout(Some(timeout))?;
                self.stream = Some(stream);
                self.handle(Input::Opened);
            }
            (Action::Send(bytes), Some(stream)) => {
                // Nothing may follow a request that was sent in part.
                stream.write_all(&bytes).inspect_err(|_| self.stream = None)?;
            }
            (Action::Send(_), None) => {}
            (Action::Close, _) => self.stream = None,
        }
        Ok(())
    }

    fn read(&mut self, timeout: Duration) {
        let Some(stream) = &mut self.stream else { return std::thread::sleep(timeout) };
        let mut buffer = [0; 16 << 10];
        // A socket takes a timeout of zero for none.
        let timeout = Some(timeout.max(Duration::from_micros(1)));
        match stream.set_read_timeout(timeout).and_then(|()| stream.read(&mut buffer)) {
            Ok(length @ 1..) => self.handle(Input::Bytes(&buffer[..length])),
            Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted) => {}
            Ok(0) | Err(_) => self.handle(Input::Closed),
        }
    }
}
