//! Tests that no client can take more than its share of a server's time and memory (docs/overload.md).
//!
//! The server is a `Peer` with a disk in memory and a clock that only the test advances, so no result depends on speed.

mod activity;
mod back_pressure;
mod crowds;
mod liveness;
mod rates;
mod totals;
mod turns;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;

use quorate_core::config::PeerConfig;
use quorate_core::error::{CloseReason, ErrorCode};
use quorate_core::event::{Action, Event, Input, LinkEvent, Outbox, Port};
use quorate_core::ids::{LinkId, Millis, Now};
use quorate_core::machine::Machine;
use quorate_core::memory::MemoryDisk;
use quorate_core::peer::Peer;
use quorate_core::wire::client::{Request, xid};

use crate::support::requests::{connect_request, create, create_request, get, read_reply, set};

/// The session timeout of every client, in ms.
const TIMEOUT_MS: i32 = 6000;

#[derive(Clone, PartialEq, Debug)]
struct Reply {
    xid: i32,
    err: ErrorCode,
    body: Vec<u8>,
}

/// A standalone server and the output of its client connections.
struct Server {
    peer: Peer,
    disk: MemoryDisk,
    out: Outbox,
    now: Now,
    links: u64,
    inputs: VecDeque<Input<'static>>,
    received: BTreeMap<LinkId, Vec<u8>>,
    /// The clients that do not read, with the number of bytes that they have left unread.
    stalled: BTreeMap<LinkId, usize>,
    paused: BTreeSet<LinkId>,
    closed: BTreeMap<LinkId, CloseReason>,
    events: Vec<Event>,
}

impl Server {
    fn new(configure: impl FnOnce(&mut PeerConfig)) -> Self {
        let mut cfg = PeerConfig::default();
        cfg.limits.max_client_cnxns = 0;
        configure(&mut cfg);
        let now = Now { mono_ms: 1000, wall_ms: 1_700_000_000_000 };
        let mut server = Self {
            peer: Peer::new(cfg, now),
            disk: MemoryDisk::new(),
            out: Outbox::new(),
            now,
            links: LinkId::ACCEPTED,
            inputs: VecDeque::new(),
            received: BTreeMap::new(),
            stalled: BTreeMap::new(),
            paused: BTreeSet::new(),
            closed: BTreeMap::new(),
            events: Vec::new(),
        };
        server.peer.start(now, &mut server.out);
        server.end_turn();
        server.sleep(0);
        server
    }

    fn execute_actions(&mut self) {
        for action in self.out.actions() {
            match action {
                Action::Send { link, payload } => {
                    let bytes = self.out.bytes_of(payload);
                    self.received.entry(*link).or_default().extend_from_slice(bytes);
                    match self.stalled.get_mut(link) {
                        Some(unread) => *unread += bytes.len(),
                        None => {
                            self.inputs.push_back(Input::Link { link: *link, event: LinkEvent::Drained(bytes.len()) })
                        }
                    }
                }
                Action::Disk { ticket, op, .. } => {
                    self.inputs.push_back(Input::Disk { ticket: *ticket, result: self.disk.execute(op) });
                }
                Action::Close { link, why } => _ = self.closed.insert(*link, why.clone()),
                Action::Pause(link) => _ = self.paused.insert(*link),
                Action::Resume(link) => _ = self.paused.remove(link),
                Action::Event(event) => self.events.push(event.clone()),
                _ => {}
            }
        }
        self.out.clear();
    }

    /// Passes one input to the server within the current turn.
    fn input(&mut self, input: Input<'_>) {
        self.peer.gather(self.now, input, &mut self.out);
        self.execute_actions();
    }

    /// Ends the turn, and completes all socket and disk writes. It delivers no tick.
    fn end_turn(&mut self) {
        loop {
            self.peer.flush(self.now, &mut self.out);
            self.execute_actions();
            let Some(input) = self.inputs.pop_front() else { break };
            self.input(input);
        }
    }

    fn tick(&mut self) {
        self.input(Input::Tick);
        self.end_turn();
    }

    /// Advances the clock by `ms`, with a tick at every deadline on the way.
    fn sleep(&mut self, ms: Millis) {
        let end = self.now.mono_ms + ms;
        self.end_turn();
        while let Some(at) = self.peer.next_deadline().filter(|at| *at <= end) {
            self.now.mono_ms = self.now.mono_ms.max(at);
            self.tick();
        }
        self.now.mono_ms = end;
    }

    fn connect(&mut self) -> LinkId {
        self.connect_from("10.0.0.1")
    }

    fn connect_from(&mut self, address: &str) -> LinkId {
        self.links += 1;
        let (link, remote) = (LinkId(self.links), SocketAddr::new(address.parse().unwrap(), 40_000));
        self.input(Input::Link { link, event: LinkEvent::Opened { port: Port::Client, remote } });
        self.input(Input::Link { link, event: LinkEvent::Bytes(&connect_request(TIMEOUT_MS, false)) });
        self.sleep(0);
        assert!(self.received.remove(&link).is_some(), "no session: {:?}", self.events);
        link
    }

    /// Sends requests with the xids 1, 2, … within the current turn.
    fn send(&mut self, link: LinkId, requests: &[Request<'_>]) {
        let mut frames = Vec::new();
        requests.iter().zip(1..).for_each(|(request, xid)| request.encode(xid, &mut frames));
        self.input(Input::Link { link, event: LinkEvent::Bytes(&frames) });
    }

    /// Sends a ping. As in the driver, a paused connection only shows that bytes have arrived.
    fn ping(&mut self, link: LinkId) {
        if self.paused.contains(&link) {
            self.input(Input::Link { link, event: LinkEvent::Bytes(&[]) });
        } else {
            self.send(link, &[Request::Ping]);
        }
    }

    /// Delivers the start of `unsent` as the driver would in one read, unless the connection is paused or closed.
    fn read_from(&mut self, link: LinkId, unsent: &mut &[u8]) {
        if !self.paused.contains(&link) && !self.closed.contains_key(&link) && !unsent.is_empty() {
            let (now, later) = unsent.split_at(unsent.len().min(128 << 10).min(self.peer.read_limit(link)));
            *unsent = later;
            self.input(Input::Link { link, event: LinkEvent::Bytes(now) });
        }
    }

    /// Returns the frames that a client has received since the last call.
    fn frames(&mut self, link: LinkId) -> Vec<Reply> {
        let bytes = self.received.remove(&link).unwrap_or_default();
        let (mut rest, mut all) = (&bytes[..], Vec::new());
        while !rest.is_empty() {
            let (xid, err, body) = read_reply(&mut rest).unwrap();
            all.push(Reply { xid, err, body });
        }
        all
    }

    /// Like [`Server::frames`], without pings.
    fn replies(&mut self, link: LinkId) -> Vec<Reply> {
        self.frames(link).into_iter().filter(|reply| reply.xid != xid::PING).collect()
    }

    /// Sends a request, gives the server all the turns that it asks for, and returns the reply.
    fn call(&mut self, link: LinkId, request: Request<'_>) -> Reply {
        self.send(link, &[request]);
        self.sleep(0);
        self.replies(link).pop().expect("a reply")
    }

    fn ok(&mut self, link: LinkId, request: Request<'_>) -> Vec<u8> {
        let reply = self.call(link, request);
        assert_eq!(reply.err, ErrorCode::Ok);
        reply.body
    }

    /// Returns a client that reads nothing until [`Server::resume`].
    fn connect_stalled(&mut self) -> LinkId {
        let link = self.connect();
        self.stalled.insert(link, 0);
        link
    }

    /// Lets a client from [`Server::connect_stalled`] read at most `bytes` bytes.
    fn read_slowly(&mut self, link: LinkId, bytes: usize) {
        let unread = self.stalled.get_mut(&link).unwrap();
        let read = bytes.min(*unread);
        *unread -= read;
        self.input(Input::Link { link, event: LinkEvent::Drained(read) });
    }

    fn resume(&mut self, link: LinkId) {
        let unread = self.stalled.remove(&link).unwrap();
        self.input(Input::Link { link, event: LinkEvent::Drained(unread) });
        self.sleep(0);
    }

    fn disconnect(&mut self, link: LinkId) {
        self.input(Input::Link { link, event: LinkEvent::Closed });
        self.end_turn();
    }
}

fn children(path: &str) -> Request<'_> {
    Request::GetChildren { path: Some(path.into()), watch: false }
}

/// Asserts that the replies are the successful ones to the first `count` requests, in order.
#[track_caller]
fn assert_all_answered(replies: &[Reply], count: i32) {
    let outcomes: Vec<_> = replies.iter().map(|reply| (reply.xid, reply.err)).collect();
    assert_eq!(outcomes, (1..=count).map(|xid| (xid, ErrorCode::Ok)).collect::<Vec<_>>());
}
