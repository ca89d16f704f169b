//! An in-memory cluster of Peers with one clock, and disks that acknowledge every operation but store nothing. Events
//! are delivered immediately in FIFO order, and time advances only on request.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;

use bytes::Bytes;
use quorate_core::config::{Configuration, Ensemble, Member, MemberKind, PeerConfig};
use quorate_core::error::{CloseReason, DiskError};
use quorate_core::event::{Action, DiskOp, DiskReply, Event, Input, LinkEvent, Outbox, Port, Role};
use quorate_core::ids::{DiskOpId, LinkId, Millis, Now, SessionId, Sid};
use quorate_core::peer::Peer;

use super::meter::allocated;

/// An event on a client connection of the server under test.
#[derive(Clone, Debug)]
pub enum ClientEvent {
    Sent(LinkId, Vec<u8>),
    Closed(LinkId, CloseReason),
    Pause(LinkId),
    Resume(LinkId),
    /// A four-letter word was passed to the driver, which now owns the link.
    Word(LinkId),
}

#[derive(Clone, Debug)]
struct Server {
    peer: Peer,
    out: Outbox,
    accepted: u64,
    listens: BTreeSet<u8>,
}

#[derive(Clone, Debug)]
enum PendingInput {
    Opened { server: usize, link: LinkId, port: Port },
    Bytes { server: usize, link: LinkId, bytes: Vec<u8> },
    Drained { server: usize, link: LinkId, n: usize },
    Closed { server: usize, link: LinkId },
    Disk { server: usize, op_id: DiskOpId, reply: Result<DiskReply, DiskError> },
}

/// An ensemble or a standalone server. All clients connect to the first server.
#[derive(Clone, Debug)]
pub struct Cluster {
    servers: Vec<Server>,
    now: Now,
    queue: VecDeque<PendingInput>,
    /// Maps each end of a connection between servers to its other end.
    pipes: BTreeMap<(usize, LinkId), (usize, LinkId)>,
    /// The disk completions and server-to-server messages that are delayed while `hold` is set.
    held: VecDeque<PendingInput>,
    hold: bool,
    pub events: Vec<ClientEvent>,
    /// The sessions that a leader has expired.
    pub expired: BTreeSet<SessionId>,
    /// The number of bytes that the Peers have allocated.
    pub allocated: usize,
    /// The number of inputs handled.
    pub steps: usize,
}

/// The number of consecutive inputs after which the cluster is considered to be in a livelock.
const LIVELOCK_STEPS: usize = 200_000;

fn port_number(port: Port) -> u8 {
    match port {
        Port::Client => 0,
        Port::Election => 1,
        Port::Quorum => 2,
    }
}

impl Cluster {
    /// Starts a standalone server, or three servers of which the first is a follower, and waits until they are serving.
    pub fn start(cfg: &PeerConfig, ensemble: bool) -> Self {
        let now = Now { mono_ms: 1_000_000, wall_ms: 1_700_000_000_000 };
        let sids = if ensemble { vec![1, 2, 3] } else { vec![1] };
        let members = sids.iter().map(|sid| Member {
            sid: Sid(*sid),
            quorum: format!("s{sid}:2888").into(),
            election: format!("s{sid}:3888").into(),
            client: None,
            secure_client: None,
            alternates: Vec::new(),
            kind: MemberKind::Participant,
            weight: 1,
            group: None,
        });
        let configuration = Configuration::new(Ensemble { members: members.collect(), version: 0 });
        let servers = sids.iter().map(|sid| {
            let ensemble = ensemble.then(|| configuration.clone());
            let mut cfg = PeerConfig { sid: Sid(*sid), ensemble, ..cfg.clone() };
            // This disk stores nothing.
            cfg.storage.file_check_interval_ms = 0;
            let peer = Peer::new(cfg, now);
            Server { peer, out: Outbox::new(), accepted: LinkId::ACCEPTED, listens: BTreeSet::new() }
        });
        let mut cluster = Self {
            servers: servers.collect(),
            now,
            queue: VecDeque::new(),
            pipes: BTreeMap::new(),
            held: VecDeque::new(),
            hold: false,
            events: Vec::new(),
            expired: BTreeSet::new(),
            allocated: 0,
            steps: 0,
        };
        for s in 0..cluster.servers.len() {
            let server = &mut cluster.servers[s];
            server.peer.start(now, &mut server.out);
            cluster.execute_actions(s);
        }
        cluster.advance(5000);
        assert!(cluster.serves(), "{:?}", cluster.peer().view(cluster.now));
        cluster
    }

    /// Returns the server to which the clients connect.
    pub fn peer(&self) -> &Peer {
        &self.servers[0].peer
    }
    /// Returns the server that orders transactions: the leader or the standalone server.
    pub fn leader(&self) -> &Peer {
        &self.servers[self.servers.len() - 1].peer
    }
    /// Returns whether every server is serving and still has its initial role.
    pub fn serves(&self) -> bool {
        let last = self.servers.len() - 1;
        let role = |s: usize| match (last, s == last) {
            (0, _) => Role::Standalone,
            (_, true) => Role::Leading,
            (_, false) => Role::Following,
        };
        self.servers.iter().enumerate().all(|(s, server)| server.peer.serving() && server.peer.role() == role(s))
    }

    // ----- client actions ----------------------------------------------------------------------------------------

    pub fn open(&mut self) -> LinkId {
        let link = self.accept(0);
        self.deliver_now(PendingInput::Opened { server: 0, link, port: Port::Client });
        link
    }
    pub fn bytes(&mut self, link: LinkId, bytes: &[u8]) {
        self.deliver_now(PendingInput::Bytes { server: 0, link, bytes: bytes.to_vec() });
    }
    pub fn drained(&mut self, link: LinkId, n: usize) {
        self.deliver_now(PendingInput::Drained { server: 0, link, n });
    }
    pub fn hang_up(&mut self, link: LinkId) {
        self.deliver_now(PendingInput::Closed { server: 0, link });
    }
    /// Starts delaying disk completions and server-to-server messages, or stops delaying and delivers them.
    pub fn hold(&mut self, hold: bool) {
        self.hold = hold;
        if !hold {
            self.queue.append(&mut self.held);
            self.run();
        }
    }

    /// Advances the clock by `ms` and fires every deadline on the way.
    pub fn advance(&mut self, ms: Millis) {
        let target = self.now.mono_ms + ms;
        loop {
            self.run();
            let next = self.servers.iter().filter_map(|s| s.peer.next_deadline()).min();
            let at = next.unwrap_or(target).clamp(self.now.mono_ms, target);
            let due: Vec<usize> = (0..self.servers.len())
                .filter(|s| self.servers[*s].peer.next_deadline().is_some_and(|d| d <= at))
                .collect();
            self.now = Now { mono_ms: at, wall_ms: self.now.wall_ms + at - self.now.mono_ms };
            if due.is_empty() {
                break;
            }
            for s in due {
                self.step(s, Input::Tick);
            }
        }
        self.run();
    }

    // ----- event delivery ----------------------------------------------------------------------------------------

    fn deliver_now(&mut self, pending: PendingInput) {
        self.queue.push_back(pending);
        self.run();
    }

    fn enqueue(&mut self, pending: PendingInput) {
        if self.hold { self.held.push_back(pending) } else { self.queue.push_back(pending) }
    }

    fn run(&mut self) {
        let last = self.steps + LIVELOCK_STEPS;
        while let Some(pending) = self.queue.pop_front() {
            assert!(self.steps < last, "the cluster is still busy after {LIVELOCK_STEPS} inputs: {pending:?}");
            self.dispatch(pending);
            while self.queue.is_empty() && self.peer().front().needs_turn() {
                self.step(0, Input::Tick);
            }
        }
    }

    fn dispatch(&mut self, pending: PendingInput) {
        let remote: SocketAddr = "10.0.0.9:40000".parse().expect("an address");
        let (s, input) = match &pending {
            PendingInput::Opened { server, link, port } => {
                (*server, Input::Link { link: *link, event: LinkEvent::Opened { port: *port, remote } })
            }
            PendingInput::Bytes { server, link, bytes } => {
                (*server, Input::Link { link: *link, event: LinkEvent::Bytes(bytes) })
            }
            PendingInput::Drained { server, link, n } => {
                (*server, Input::Link { link: *link, event: LinkEvent::Drained(*n) })
            }
            PendingInput::Closed { server, link } => {
                self.pipes.remove(&(*server, *link));
                (*server, Input::Link { link: *link, event: LinkEvent::Closed })
            }
            PendingInput::Disk { server, op_id, reply } => {
                (*server, Input::Disk { ticket: *op_id, result: reply.clone() })
            }
        };
        self.step(s, input);
    }

    fn step(&mut self, s: usize, input: Input<'_>) {
        self.steps += 1;
        let now = self.now;
        let server = &mut self.servers[s];
        let ((), bytes) = allocated(|| server.peer.step(now, input, &mut server.out));
        self.allocated += bytes;
        self.execute_actions(s);
    }

    fn execute_actions(&mut self, s: usize) {
        let mut out = std::mem::take(&mut self.servers[s].out);
        for action in out.actions() {
            self.act(s, action, &out);
        }
        out.clear();
        self.servers[s].out = out;
    }

    fn accept(&mut self, s: usize) -> LinkId {
        self.servers[s].accepted += 1;
        LinkId(self.servers[s].accepted)
    }

    fn act(&mut self, s: usize, action: &Action, out: &Outbox) {
        match action {
            Action::Listen(port) => _ = self.servers[s].listens.insert(port_number(*port)),
            Action::Unlisten(port) => _ = self.servers[s].listens.remove(&port_number(*port)),
            Action::Connect { link, port, address } => self.connect(s, *link, *port, address),
            Action::Send { link, payload } => {
                let bytes = out.bytes_of(payload).to_vec();
                if let Some((server, far)) = self.pipes.get(&(s, *link)).copied() {
                    let n = bytes.len();
                    self.enqueue(PendingInput::Bytes { server, link: far, bytes });
                    self.enqueue(PendingInput::Drained { server: s, link: *link, n });
                } else {
                    self.client(s, ClientEvent::Sent(*link, bytes));
                }
            }
            Action::Close { link, why } => {
                if let Some((server, far)) = self.pipes.remove(&(s, *link)) {
                    self.queue.push_back(PendingInput::Closed { server, link: far });
                } else {
                    self.client(s, ClientEvent::Closed(*link, why.clone()));
                }
            }
            // Connections between servers never apply backpressure in this harness.
            Action::Pause(link) if !self.pipes.contains_key(&(s, *link)) => self.client(s, ClientEvent::Pause(*link)),
            Action::Resume(link) if !self.pipes.contains_key(&(s, *link)) => self.client(s, ClientEvent::Resume(*link)),
            Action::Pause(_) | Action::Resume(_) => {}
            Action::Disk { ticket: op_id, op, .. } => {
                self.enqueue(PendingInput::Disk { server: s, op_id: *op_id, reply: disk_reply(op) });
            }
            Action::FourLetter { link, .. } => self.client(s, ClientEvent::Word(*link)),
            Action::Event(Event::SessionExpired { session, .. }) => _ = self.expired.insert(*session),
            Action::Event(Event::DigestMismatch { .. }) => panic!("server {s}: {action:?}"),
            Action::Login(_) | Action::Rebind { .. } => {
                unreachable!("SASL and reconfiguration are not configured")
            }
            Action::Event(_) => {}
            Action::Halt(halt) => panic!("server {s} halted: {halt:?}"),
        }
    }

    fn client(&mut self, s: usize, event: ClientEvent) {
        if s == 0 {
            self.events.push(event);
        }
    }

    fn connect(&mut self, s: usize, link: LinkId, port: Port, address: &str) {
        let to: usize = address[1..address.find(':').expect("host:port")].parse().expect("a server id");
        let to = to - 1;
        if self.servers[to].listens.contains(&port_number(port)) {
            let far = self.accept(to);
            self.pipes.insert((s, link), (to, far));
            self.pipes.insert((to, far), (s, link));
            self.queue.push_back(PendingInput::Opened { server: to, link: far, port });
            self.queue.push_back(PendingInput::Opened { server: s, link, port });
        } else {
            self.queue.push_back(PendingInput::Closed { server: s, link });
        }
    }
}

/// Returns the reply of a disk that stores nothing, which is sufficient for a server's first start.
fn disk_reply(op: &DiskOp) -> Result<DiskReply, DiskError> {
    match op {
        DiskOp::List(_) => Ok(DiskReply::Files(Vec::new())),
        DiskOp::ReadRange(..) => Ok(DiskReply::Data(Bytes::new())),
        _ => Ok(DiskReply::Done),
    }
}
