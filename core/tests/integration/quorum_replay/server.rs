//! A `Peer` with simulated links, a clock, and an in-memory disk that is instantaneous and never loses data.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use quorate_core::config::{Auth, Configuration, Ensemble, Features, PeerConfig, Storage, Timing};
use quorate_core::event::{Action, Event, Input, LinkEvent, Outbox, Port};
use quorate_core::ids::{LinkId, Now, Sid};
use quorate_core::memory::MemoryDisk;
use quorate_core::peer::Peer;

/// An outgoing connection that the server has requested.
pub(crate) struct Dial {
    pub(crate) link: LinkId,
    pub(crate) port: Port,
    pub(crate) address: Arc<str>,
}

impl Dial {
    /// Returns the id of the target server, which is the last digit of every port in the recordings.
    pub(crate) fn sid(&self) -> i64 {
        i64::from(self.address.as_bytes().last().expect("host:port") - b'0')
    }
}

pub(crate) struct Server {
    pub(crate) peer: Peer,
    pub(crate) disk: MemoryDisk,
    /// The active configuration, as it appears in the dynamic configuration file.
    pub(crate) members: String,
    pub(crate) now: Now,
    pub(crate) dials: Vec<Dial>,
    /// While the server is frozen, the input that waits in its sockets. `None` is a closed connection.
    frozen: Option<Vec<(LinkId, Option<Vec<u8>>)>>,
    out: Outbox,
    accepted: u64,
    open: BTreeSet<LinkId>,
    sent: BTreeMap<LinkId, Vec<u8>>,
}

impl Server {
    /// Starts a server with the settings of the recorded servers.
    pub(crate) fn start(sid: i64, members: String, disk: MemoryDisk, now: Now) -> Self {
        let auth = Auth { super_digest: Some("super:lK75jTNcA+U9vtVEw5vB51mj/w4=".into()), ..Auth::default() };
        let cfg = PeerConfig {
            sid: Sid(sid),
            ensemble: Some(Configuration::new(Ensemble::read(&members).expect("server lines"))),
            features: Features { reconfig: true, auth, ..Features::default() },
            timing: Timing { tick_ms: 1000, min_session_ms: 2000, max_session_ms: 20_000, ..Timing::default() },
            // Keep the preallocation small, because a restart reads all of the padding.
            storage: Storage { prealloc_bytes: 64 << 10, ..Storage::default() },
            ..PeerConfig::default()
        };
        let mut server = Self {
            peer: Peer::new(cfg, now),
            disk,
            members,
            now,
            dials: Vec::new(),
            frozen: None,
            out: Outbox::new(),
            accepted: LinkId::ACCEPTED,
            open: BTreeSet::new(),
            sent: BTreeMap::new(),
        };
        server.peer.start(now, &mut server.out);
        server.execute_actions();
        server
    }

    fn step(&mut self, input: Input<'_>) {
        self.peer.step(self.now, input, &mut self.out);
        self.execute_actions();
    }

    fn execute_actions(&mut self) {
        let mut due = VecDeque::new();
        loop {
            let mut out = std::mem::take(&mut self.out);
            for action in out.actions() {
                due.extend(self.act(action, &out));
            }
            // Reuse the outbox, because it allocates the ids of links and disk operations.
            out.clear();
            self.out = out;
            let Some(input) = due.pop_front() else { return };
            self.peer.step(self.now, input, &mut self.out);
        }
    }

    fn act(&mut self, action: &Action, out: &Outbox) -> Option<Input<'static>> {
        match action {
            Action::Disk { ticket, op, .. } => {
                return Some(Input::Disk { ticket: *ticket, result: self.disk.execute(op) });
            }
            Action::Send { link, payload } => {
                let bytes = out.bytes_of(payload);
                self.sent(*link).extend_from_slice(bytes);
                return Some(Input::Link { link: *link, event: LinkEvent::Drained(bytes.len()) });
            }
            Action::Connect { link, port, address } => {
                self.dials.push(Dial { link: *link, port: *port, address: address.clone() });
            }
            Action::Close { link, .. } => {
                self.open.remove(link);
                self.dials.retain(|dial| dial.link != *link);
            }
            Action::Event(Event::MembersInForce { text, .. }) => self.members = String::from_utf8_lossy(text).into(),
            Action::Event(event @ Event::DigestMismatch { .. }) => panic!("{event:?}"),
            Action::Halt(halt) => panic!("the server halted: {halt:?}"),
            _ => {}
        }
        None
    }

    /// Returns the bytes that the server has sent on `link` and the test has not consumed yet.
    pub(crate) fn sent(&mut self, link: LinkId) -> &mut Vec<u8> {
        self.sent.entry(link).or_default()
    }

    pub(crate) fn has_sent(&self, link: LinkId) -> bool {
        self.sent.get(&link).is_some_and(|bytes| !bytes.is_empty())
    }

    pub(crate) fn is_open(&self, link: LinkId) -> bool {
        self.open.contains(&link)
    }

    pub(crate) fn take_dial(&mut self, which: impl Fn(&Dial) -> bool) -> Option<Dial> {
        self.dials.iter().position(which).map(|at| self.dials.remove(at))
    }

    pub(crate) fn opened(&mut self, link: LinkId, port: Port) -> LinkId {
        self.open.insert(link);
        let remote = "127.0.0.1:40000".parse().expect("an address");
        self.step(Input::Link { link, event: LinkEvent::Opened { port, remote } });
        link
    }

    pub(crate) fn accept(&mut self, port: Port) -> LinkId {
        self.accepted += 1;
        self.opened(LinkId(self.accepted), port)
    }

    pub(crate) fn bytes(&mut self, link: LinkId, bytes: &[u8]) {
        if self.is_open(link) {
            self.arrives(link, Some(bytes));
        }
    }

    pub(crate) fn closed(&mut self, link: LinkId) {
        if self.open.remove(&link) {
            self.arrives(link, None);
        }
    }

    fn arrives(&mut self, link: LinkId, bytes: Option<&[u8]>) {
        match &mut self.frozen {
            Some(waiting) => waiting.push((link, bytes.map(<[u8]>::to_vec))),
            None => self.step(arrival(link, bytes)),
        }
    }

    pub(crate) fn freeze(&mut self) {
        self.frozen = Some(Vec::new());
    }

    /// Resumes a frozen server. It reads all waiting input before any disk operation completes.
    pub(crate) fn thaw(&mut self) {
        for (link, bytes) in self.frozen.take().expect("the server is frozen") {
            self.peer.step(self.now, arrival(link, bytes.as_deref()), &mut self.out);
        }
        self.execute_actions();
    }

    /// Advances time for up to 5 s until `condition` is true, and returns whether it is. Outgoing election connections
    /// are refused meanwhile.
    pub(crate) fn wait_until(&mut self, condition: impl Fn(&Self) -> bool) -> bool {
        let until = self.now.mono_ms + 5000;
        while !condition(self) && self.now.mono_ms < until {
            if let Some(dial) = self.take_dial(|dial| dial.port == Port::Election) {
                self.step(arrival(dial.link, None));
                continue;
            }
            let next = self.peer.next_deadline().unwrap_or(until).clamp(self.now.mono_ms + 1, until);
            self.now = Now { mono_ms: next, wall_ms: self.now.wall_ms + next - self.now.mono_ms };
            self.step(Input::Tick);
        }
        condition(self)
    }
}

fn arrival(link: LinkId, bytes: Option<&[u8]>) -> Input<'_> {
    Input::Link { link, event: bytes.map_or(LinkEvent::Closed, LinkEvent::Bytes) }
}
