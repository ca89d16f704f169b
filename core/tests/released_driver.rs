//! A custom driver that was written for the release e6cf843c, by the rules of docs/embedding.md.
//!
//! Never change this file. If it stops compiling or passing, so do the drivers of users. It matches every `Action` and
//! `DiskOp` without a wildcard, writes structs as literals, and has its own disk, which a power loss can roll back.

use std::collections::{BTreeMap, VecDeque};

use quorate_core::jute::Reader;
use quorate_core::wire::client::{ConnectRequest, ConnectResponse, Create, ReplyHeader, Request, Response, next_frame};
use quorate_core::wire::records::{Acl, op, perm};
use quorate_core::{
    Action, AdminCommand, DiskError, DiskOp, DiskReply, ErrorCode, Event, FileName, Halt, Input, Lane, LinkEvent,
    LinkId, Now, Outbox, Peer, PeerConfig, Port, Role, SessionId, Zxid,
};

const CLIENT: LinkId = LinkId(LinkId::ACCEPTED);

#[derive(Clone, Default)]
struct Disk {
    /// The current and the durable content of each file.
    files: BTreeMap<FileName, (Vec<u8>, Vec<u8>)>,
    kept: BTreeMap<String, Vec<u8>>,
}

impl Disk {
    fn file(&mut self, name: &FileName) -> Result<&mut (Vec<u8>, Vec<u8>), DiskError> {
        self.files.get_mut(name).ok_or(DiskError::NotFound)
    }

    fn execute(&mut self, op: &DiskOp) -> Result<DiskReply, DiskError> {
        match op {
            DiskOp::Create(name) => self.files.entry(name.clone()).or_default().0.clear(),
            DiskOp::WriteAt(name, at, data) => {
                let (bytes, end) = (&mut self.file(name)?.0, *at as usize + data.len());
                bytes.resize(bytes.len().max(end), 0);
                bytes[*at as usize..end].copy_from_slice(data);
            }
            DiskOp::Extend(name, length) => {
                let bytes = &mut self.file(name)?.0;
                bytes.resize(bytes.len().max(*length as usize), 0);
            }
            DiskOp::Truncate(name, length) => self.file(name)?.0.truncate(*length as usize),
            DiskOp::Fsync(name) => {
                let (bytes, durable) = self.file(name)?;
                durable.clone_from(bytes);
            }
            DiskOp::Rename(from, to) => {
                let file = self.files.remove(from).ok_or(DiskError::NotFound)?;
                self.files.insert(to.clone(), file);
            }
            DiskOp::Unlink(name) => _ = self.files.remove(name).ok_or(DiskError::NotFound)?,
            // Names are durable at once on this disk.
            DiskOp::FsyncDir(_) => {}
            DiskOp::ReadRange(name, at, length) => {
                let bytes = &self.file(name)?.0;
                let rest = bytes.get(*at as usize..).unwrap_or_default();
                return Ok(DiskReply::Data(rest[..rest.len().min(*length as usize)].to_vec().into()));
            }
            DiskOp::List(wanted) => {
                let here = self.files.iter().filter(|(FileName { dir, name: _ }, _)| dir == wanted);
                return Ok(DiskReply::Files(here.map(|(f, (b, _))| (f.name.to_string(), b.len() as u64)).collect()));
            }
            DiskOp::Preserve { file, set, copy: _ } => {
                let bytes = self.file(file)?.0.clone();
                self.kept.entry(format!("{set}/{}", file.name)).or_insert(bytes);
            }
        }
        Ok(DiskReply::Done)
    }

    fn after_power_loss(mut self) -> Self {
        self.files.values_mut().for_each(|(bytes, durable)| bytes.clone_from(durable));
        self
    }
}

struct Server {
    peer: Peer,
    out: Outbox,
    disk: Disk,
    now: Now,
    ports: Vec<Port>,
    is_paused: bool,
    received: Vec<u8>,
    words: Vec<[u8; 4]>,
    is_ready: bool,
    halt: Option<Halt>,
}

impl Server {
    fn start(disk: Disk) -> Self {
        let now = Now { mono_ms: 1, wall_ms: 1_700_000_000_000 };
        let mut config = PeerConfig { seed: 7, ..PeerConfig::default() };
        config.storage.prealloc_bytes = 4096;
        let mut server = Self {
            peer: Peer::new(config, now),
            out: Outbox::new(),
            disk,
            now,
            ports: Vec::new(),
            is_paused: false,
            received: Vec::new(),
            words: Vec::new(),
            is_ready: false,
            halt: None,
        };
        server.peer.start(now, &mut server.out);
        server.settle();
        server.wait_until(|server| server.is_ready && server.ports.contains(&Port::Client));
        server
    }

    fn execute_actions(&mut self, inputs: &mut VecDeque<Input<'static>>) {
        for action in self.out.actions() {
            match action {
                Action::Listen(port) => self.ports.push(*port),
                Action::Unlisten(port) => self.ports.retain(|open| open != port),
                Action::Connect { link, port: _, address: _ } => {
                    inputs.push_back(Input::Link { link: *link, event: LinkEvent::Closed });
                }
                Action::Send { link, payload } => {
                    let bytes = self.out.bytes_of(payload);
                    self.received.extend_from_slice(bytes);
                    inputs.push_back(Input::Link { link: *link, event: LinkEvent::Drained(bytes.len()) });
                }
                Action::Close { link: closed, why: _ } => {
                    inputs.retain(|input| !matches!(input, Input::Link { link, event: _ } if link == closed));
                }
                Action::Pause(_) => self.is_paused = true,
                Action::Resume(_) => self.is_paused = false,
                Action::Disk { lane: Lane::Log | Lane::Bulk, ticket, op } => {
                    inputs.push_back(Input::Disk { ticket: *ticket, result: self.disk.execute(op) });
                }
                Action::FourLetter { link: _, word } => self.words.push(*word),
                Action::Event(Event::RoleChanged { role, .. }) => self.is_ready = *role == Role::Standalone,
                Action::Event(_) => {}
                Action::Halt(why) => self.halt = Some(why.clone()),
            }
        }
        self.out.clear();
    }

    /// Executes actions, and passes their results back in batches, until nothing is left to do.
    fn settle(&mut self) {
        let mut inputs = VecDeque::new();
        self.execute_actions(&mut inputs);
        while !inputs.is_empty() && self.halt.is_none() {
            for _ in 0..inputs.len() {
                let Some(input) = inputs.pop_front().filter(|_| self.halt.is_none()) else { break };
                self.peer.gather(self.now, input, &mut self.out);
                self.execute_actions(&mut inputs);
            }
            if self.halt.is_none() {
                self.peer.flush(self.now, &mut self.out);
                self.execute_actions(&mut inputs);
            }
        }
    }

    fn handle(&mut self, input: Input<'_>) {
        self.peer.step(self.now, input, &mut self.out);
        self.settle();
    }

    /// Advances the clocks from one deadline to the next until the condition holds.
    fn wait_until(&mut self, condition: impl Fn(&Self) -> bool) {
        for _ in 0..1000 {
            if condition(self) {
                return;
            }
            assert_eq!(self.halt, None);
            let wait = (self.peer.next_deadline().expect("the server must have work left") - self.now.mono_ms).max(0);
            self.now = Now { mono_ms: self.now.mono_ms + wait, wall_ms: self.now.wall_ms + wait };
            self.handle(Input::Tick);
        }
        panic!("the server makes no progress");
    }

    fn accept(&mut self, link: LinkId) {
        let remote = ([127, 0, 0, 1], 40_000).into();
        self.handle(Input::Link { link, event: LinkEvent::Opened { port: Port::Client, remote } });
    }

    /// Sends the client's bytes in small chunks, and returns the frame that answers them.
    fn exchange(&mut self, bytes: &[u8]) -> &[u8] {
        self.received.clear();
        for chunk in bytes.chunks(7) {
            self.wait_until(|server| !server.is_paused);
            self.handle(Input::Link { link: CLIENT, event: LinkEvent::Bytes(chunk) });
        }
        self.wait_until(|server| matches!(next_frame(&server.received, 1 << 20), Ok(Some(_))));
        next_frame(&self.received, 1 << 20).expect("a valid length").expect("a whole frame")
    }

    fn connect(&mut self) {
        self.accept(CLIENT);
        let mut bytes = Vec::new();
        let handshake = ConnectRequest {
            protocol: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout: 10_000,
            session: SessionId::NONE,
            password: None,
            read_only: Some(false),
        };
        handshake.encode(&mut bytes);
        assert_ne!(ConnectResponse::decode(self.exchange(&bytes)).expect("a response").session, SessionId::NONE);
    }

    fn call(&mut self, request: &Request<'_>) -> Response<'_> {
        let mut bytes = Vec::new();
        request.encode(1, &mut bytes);
        let mut reply = Reader::new(self.exchange(&bytes));
        assert_eq!(ReplyHeader::decode(&mut reply).expect("a header").err, ErrorCode::Ok, "{request:?}");
        Response::decode(request.op(), reply.rest()).expect("a body")
    }

    fn create(&mut self, path: &str) {
        let (data, acl) = (Some(path.as_bytes()), Some(vec![Acl::world(perm::ALL)]));
        self.call(&Request::Create(Create { op: op::CREATE, path: Some(path.into()), data, acl, flags: 0, ttl: -1 }));
    }
}

#[test]
fn acknowledged_writes_survive_a_power_loss() {
    let mut server = Server::start(Disk::default());
    server.connect();
    server.create("/before");
    server.handle(Input::Admin(AdminCommand::Snapshot));
    server.create("/after");

    let mut server = Server::start(server.disk.after_power_loss());
    server.connect();
    for path in ["/before", "/after"] {
        let response = server.call(&Request::GetData { path: Some(path.into()), watch: false });
        assert!(matches!(response, Response::Data { data, stat: _ } if data == Some(path.as_bytes())), "{response:?}");
    }
    assert!(server.disk.kept.is_empty(), "nothing was damaged");
}

#[test]
fn four_letter_words_reach_the_driver_and_a_shutdown_halts() {
    let mut server = Server::start(Disk::default());
    server.accept(CLIENT);
    server.handle(Input::Link { link: CLIENT, event: LinkEvent::Bytes(b"srvr") });
    assert_eq!(server.words, [*b"srvr"]);
    server.handle(Input::Admin(AdminCommand::Shutdown));
    server.wait_until(|server| server.halt.is_some());
    assert_eq!(server.halt, Some(Halt::Shutdown));
}
