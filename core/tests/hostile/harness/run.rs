//! Runs a program against a server and checks that the server follows the protocol.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use quorate_core::config::PeerConfig;
use quorate_core::error::CloseReason;
use quorate_core::ids::{LinkId, SessionId, Zxid};
use quorate_core::wire::client::{ConnectRequest, Request, check_body};

use super::cluster::{ClientEvent, Cluster};
use super::conn::{Conn, Tally};
use super::expect::Expected;
use super::grammar::{self, Fields, RequestValues};
use super::meter::allocated;
use super::program::{Op, Profile, Program, SLOTS};

thread_local! {
    /// A started cluster for each profile. Every run begins with a clone of one.
    static STARTED: RefCell<BTreeMap<Profile, Cluster>> = const { RefCell::new(BTreeMap::new()) };
}

fn started(profile: Profile) -> Cluster {
    STARTED.with_borrow_mut(|all| {
        let start = || {
            let mut cluster = Cluster::start(&profile.config(), profile.is_ensemble());
            first_transaction(&mut cluster);
            cluster
        };
        all.entry(profile).or_insert_with(start).clone()
    })
}

/// Opens and closes a session, because an ensemble's last zxid enters the new epoch only with the first transaction.
fn first_transaction(cluster: &mut Cluster) {
    let link = cluster.open();
    let mut frames = Vec::new();
    let (seen, session) = (Zxid::ZERO, SessionId::NONE);
    let handshake =
        ConnectRequest { protocol: 0, last_zxid_seen: seen, timeout: 0, session, password: None, read_only: None };
    handshake.encode(&mut frames);
    let auth = Request::Auth { scheme: Some("digest".into()), auth: Some(b"u:p") };
    if cluster.peer().config().features.auth.digest {
        auth.encode(-4, &mut frames);
    }
    Request::CloseSession.encode(1, &mut frames);
    cluster.bytes(link, &frames);
    assert!(matches!(cluster.events.pop(), Some(ClientEvent::Closed(..))), "the session should be closed");
    cluster.events.clear();
}

/// Returns the number of bytes that a run may allocate. It is linear in the bytes received, the bytes sent and the
/// inputs handled, so a large count or length field alone does not raise it. The factors cover the requests that cost
/// the most memory per byte: watches on short paths, and new sessions.
fn allowance(run: &Run) -> usize {
    (1 << 20) + 96 * run.delivered + 8 * run.sent + 2048 * run.cluster.steps
}

/// The state of the client connection in one slot.
struct Slot {
    conn: Conn,
    /// The bytes that are waiting for the server to resume reading.
    backlog: Vec<u8>,
    paused: bool,
    stalled: bool,
    undrained: usize,
    xid: i32,
    /// Whether the requested session existed when the client sent its handshake.
    session_existed: Option<bool>,
}

struct Run {
    cfg: PeerConfig,
    ensemble: bool,
    cluster: Cluster,
    slots: [Option<Slot>; SLOTS],
    /// The most recent session of each slot.
    sessions: [SessionId; SLOTS],
    /// The sessions that a client has closed.
    closed: BTreeSet<SessionId>,
    chunk_size: usize,
    holding: bool,
    waited: bool,
    tally: Tally,
    /// The zxid, tree digest, totals and number of expired sessions at the last check.
    before: (Zxid, u64, Tally, usize),
    /// Whether a connection closed with requests that the server may not have read. The totals are then unreliable
    /// until the next check.
    totals_unreliable: bool,
    delivered: usize,
    sent: usize,
    largest: usize,
}

/// Runs a program, and panics if the server violates the protocol.
pub fn run(program: &Program) {
    let cfg = program.profile.config();
    let mut cluster = started(program.profile);
    cluster.allocated = 0;
    cluster.steps = 0;
    let mut run = Run {
        cfg,
        ensemble: program.profile.is_ensemble(),
        cluster,
        slots: [const { None }; SLOTS],
        sessions: [SessionId::NONE; SLOTS],
        closed: BTreeSet::new(),
        chunk_size: 0,
        holding: false,
        waited: false,
        tally: Tally::default(),
        before: (Zxid::ZERO, 0, Tally::default(), 0),
        totals_unreliable: true,
        delivered: 0,
        sent: 0,
        largest: 0,
    };
    run.check();
    for op in &program.ops {
        run.op(op);
        run.collect();
        run.check();
    }
    run.finish();
}

impl Run {
    fn op(&mut self, op: &Op) {
        match op {
            Op::Hello { slot, flag } => self.handshake(*slot, SessionId::NONE, flag.then_some(false)),
            Op::Resume { slot, of } => {
                let guess = i64::from(*of >= SLOTS);
                let session = SessionId(self.sessions[*of % SLOTS].0.wrapping_add(guess));
                self.handshake(*slot, session, Some(true));
            }
            Op::Request { slot, op, body } => {
                self.ensure_connected(*slot);
                let Some(s) = &mut self.slots[*slot] else { return };
                s.xid += 1;
                let frame = [&s.xid.to_be_bytes()[..], &op.to_be_bytes(), body].concat();
                self.send(*slot, &framed(&frame));
            }
            Op::Frame { slot, bytes } => {
                self.ensure_connected(*slot);
                self.send(*slot, &framed(bytes));
            }
            Op::Raw { slot, bytes } => self.send(*slot, bytes),
            Op::Cut(n) => self.chunk_size = usize::from(*n),
            Op::Wait(n) => {
                self.hold(false);
                self.waited = true;
                self.cluster.advance(i64::from(*n) * 100);
            }
            Op::HangUp { slot } => self.hang_up(*slot),
            Op::Stall { slot, stalled } => self.stall(*slot, *stalled),
            Op::Hold(hold) => self.hold(*hold),
        }
    }

    fn handshake(&mut self, slot: usize, session: SessionId, read_only: Option<bool>) {
        self.hang_up(slot);
        self.open(slot);
        let secret = self.cluster.peer().session_password(session);
        let request = ConnectRequest {
            protocol: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout: 10_000,
            session,
            password: Some(&secret),
            read_only,
        };
        let mut frame = Vec::new();
        request.encode(&mut frame);
        self.send(slot, &frame);
    }

    /// Connects the slot and sends a handshake, unless it is already connected.
    fn ensure_connected(&mut self, slot: usize) {
        if self.slots[slot].is_none() {
            self.handshake(slot, SessionId::NONE, Some(false));
        }
    }

    fn open(&mut self, slot: usize) {
        let link = self.cluster.open();
        let conn = Conn::new(link);
        self.slots[slot] = Some(Slot {
            conn,
            backlog: Vec::new(),
            paused: false,
            stalled: false,
            undrained: 0,
            xid: 0,
            session_existed: None,
        });
    }

    fn hang_up(&mut self, slot: usize) {
        if let Some(closed_conn) = self.slots[slot].take() {
            self.cluster.hang_up(closed_conn.conn.link);
            self.forget(&closed_conn.conn);
            self.collect();
        }
    }

    fn stall(&mut self, slot: usize, stalled: bool) {
        let Some(s) = &mut self.slots[slot] else { return };
        s.stalled = stalled;
        if !stalled && s.undrained > 0 {
            let (link, n) = (s.conn.link, std::mem::take(&mut s.undrained));
            self.cluster.drained(link, n);
        }
    }

    fn hold(&mut self, hold: bool) {
        self.holding = hold;
        self.cluster.hold(hold);
        self.collect();
    }

    fn send(&mut self, slot: usize, bytes: &[u8]) {
        if self.slots[slot].is_none() {
            self.open(slot);
        }
        if let Some(s) = &mut self.slots[slot] {
            s.backlog.extend_from_slice(bytes);
        }
        self.pump(slot);
        self.collect();
    }

    /// Delivers the backlog of a slot for as long as the server reads. Returns whether anything was delivered.
    fn pump(&mut self, slot: usize) -> bool {
        let mut any = false;
        while let Some(s) = &mut self.slots[slot]
            && !s.paused
            && !s.backlog.is_empty()
        {
            let n = if self.chunk_size == 0 { s.backlog.len() } else { s.backlog.len().min(self.chunk_size) };
            let chunk: Vec<u8> = s.backlog.drain(..n).collect();
            self.delivered += n;
            let front = self.cluster.peer().front();
            let newest =
                front.serving().expect("the server is serving").min_seen.max(self.cluster.peer().tree().last_zxid());
            s.conn.delivered(&chunk, newest.0, &self.cfg, &mut self.tally);
            if let Some(Expected::Handshake { session, .. }) = s.conn.due.front() {
                let sessions = self.cluster.peer().tree().sessions();
                s.session_existed.get_or_insert_with(|| sessions.contains_key(&SessionId(*session)));
            }
            let link = s.conn.link;
            self.cluster.bytes(link, &chunk);
            any = true;
            self.take_events();
        }
        any
    }

    /// Processes server output and delivers backlogs until there is nothing left to do.
    fn collect(&mut self) {
        loop {
            let mut any = !self.cluster.events.is_empty();
            self.take_events();
            for slot in 0..SLOTS {
                any |= self.pump(slot);
            }
            if !any {
                return;
            }
        }
    }

    fn take_events(&mut self) {
        while !self.cluster.events.is_empty() {
            for event in std::mem::take(&mut self.cluster.events) {
                self.event(event);
            }
        }
    }

    fn slot(&mut self, link: LinkId) -> Option<usize> {
        self.slots.iter().position(|s| s.as_ref().is_some_and(|s| s.conn.link == link))
    }

    fn event(&mut self, event: ClientEvent) {
        let (ClientEvent::Sent(link, _)
        | ClientEvent::Closed(link, _)
        | ClientEvent::Pause(link)
        | ClientEvent::Resume(link)
        | ClientEvent::Word(link)) = event;
        let Some(slot) = self.slot(link) else { panic!("{event:?} on a closed link") };
        let s = self.slots[slot].as_mut().expect("just found");
        match event {
            ClientEvent::Sent(_, bytes) => {
                self.sent += bytes.len();
                let reached = self.cluster.peer().tree().last_zxid();
                let resumes = matches!(s.conn.due.front(), Some(Expected::Handshake { session, .. }) if *session != 0);
                s.conn.sent(&bytes, reached.0, &self.cfg, &mut self.tally);
                let logs_moves = self.ensemble && self.cfg.timing.failover_hold_ms > 0;
                self.tally.zxids += i64::from(logs_moves && resumes && s.conn.session.is_some());
                self.largest = self.largest.max(s.conn.largest);
                if let Some(session) = s.conn.session {
                    self.sessions[slot] = session;
                }
                if s.stalled {
                    s.undrained += bytes.len();
                } else {
                    self.cluster.drained(link, bytes.len());
                }
            }
            ClientEvent::Pause(_) => s.paused = true,
            ClientEvent::Resume(_) => s.paused = false,
            ClientEvent::Closed(_, why) => {
                let closed_conn = self.slots[slot].take().expect("just found");
                if closed_conn.conn.ending {
                    self.closed.extend(closed_conn.conn.session);
                }
                if !closed_conn.conn.closed(&why) {
                    self.assert_close_is_justified(&closed_conn, &why);
                }
                self.forget(&closed_conn.conn);
            }
            ClientEvent::Word(_) => {
                let closed_conn = self.slots[slot].take().expect("just found");
                assert!(closed_conn.conn.closed(&CloseReason::Done), "the client did not send a four-letter word");
            }
        }
    }

    /// Asserts that a close which no frame on this connection required has a legitimate reason.
    fn assert_close_is_justified(&self, closed_conn: &Slot, why: &CloseReason) {
        let ended = |s: &SessionId| self.cluster.expired.contains(s) || self.closed.contains(s);
        let justified = match why {
            CloseReason::Timeout(_) => self.waited,
            CloseReason::Replaced => self.tally.resumed > 0,
            CloseReason::TooSlow => closed_conn.stalled,
            // This includes a session that ended while the leader was validating it: the resuming connection is closed
            // too.
            CloseReason::Done => match closed_conn.conn.due.front() {
                Some(Expected::Handshake { session, .. }) => {
                    closed_conn.session_existed == Some(true) && ended(&SessionId(*session))
                }
                _ => closed_conn.conn.session.as_ref().is_some_and(ended),
            },
            _ => false,
        };
        assert!(justified, "closed ({why}) while {:?} was expected", closed_conn.conn.due);
    }

    fn forget(&mut self, closed_conn: &Conn) {
        if closed_conn.ending {
            self.closed.extend(closed_conn.session);
        }
        self.totals_unreliable |= !closed_conn.due.is_empty();
    }

    // ----- invariants --------------------------------------------------------------------------------------------

    fn check(&mut self) {
        assert!(self.cluster.serves(), "client input must not cause a role change or stop a server from serving");
        self.cluster.peer().check_invariants().unwrap_or_else(|broken| panic!("{broken}"));
        let (used, allowed) = (self.cluster.allocated, allowance(self));
        assert!(
            used <= allowed,
            "{used} bytes allocated, but only {allowed} are allowed for {} bytes received",
            self.delivered
        );
        let limits = &self.cfg.limits;
        for c in self.cluster.peer().front().connections() {
            assert!(c.queued <= 4097, "{c:?}");
            // The server holds back reads while the client is not reading. It still sends watch events and the replies
            // that were queued after a write.
            let bound = 17 * limits.client_output_bytes + (c.queued + 20) * self.largest.max(64);
            assert!(c.undrained <= bound, "{bound} < {c:?}");
        }
        let stalled = self.slots.iter().flatten().any(|s| s.stalled);
        if self.holding || stalled {
            return;
        }
        for s in self.slots.iter().flatten() {
            assert!(
                !s.paused && s.backlog.is_empty(),
                "{}: the server is not reading although no request is in flight",
                s.conn.link.0
            );
            assert!(s.conn.is_settled(), "{}: still waiting for {:?}", s.conn.link.0, s.conn.due);
        }
        let tree = self.cluster.leader().tree();
        if self.ensemble {
            let own = self.cluster.peer().tree();
            assert_eq!(
                (own.last_zxid(), own.digest()),
                (tree.last_zxid(), tree.digest()),
                "the follower's tree differs from the leader's"
            );
        }
        let now = (tree.last_zxid(), tree.digest(), self.tally, self.cluster.expired.len());
        let (zxid, digest, tally, expired) = std::mem::replace(&mut self.before, now);
        if std::mem::take(&mut self.totals_unreliable) {
            return;
        }
        if !self.cfg.features.local_sessions {
            let spent = now.2.zxids - tally.zxids + (now.3 - expired) as i64;
            assert_eq!(now.0.0 - zxid.0, spent, "wrong number of zxids consumed by the requests");
        }
        if now.2.changes == tally.changes && now.3 == expired && !self.cfg.features.local_sessions {
            assert_eq!(now.1, digest, "rejected requests must not change the tree");
        }
    }

    /// Disconnects all clients and checks that the server releases all their state.
    fn finish(mut self) {
        self.hold(false);
        for slot in 0..SLOTS {
            self.stall(slot, false);
            self.collect();
        }
        self.check();
        for slot in 0..SLOTS {
            self.hang_up(slot);
        }
        let peer = self.cluster.peer();
        let front = peer.front();
        assert_eq!((front.connection_count(), front.outstanding(), peer.watches().count()), (0, 0, 0));
        if self.ensemble {
            return;
        }
        self.cluster.advance(100_000);
        let peer = self.cluster.peer();
        let tree = peer.tree();
        assert_eq!((tree.sessions().len(), tree.ephemeral_count(), peer.front().local_session_count()), (0, 0, 0));
    }
}

fn framed(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as i32).to_be_bytes()[..], bytes].concat()
}

/// Checks one request against both the decoder and a server. The input is a profile byte, an opcode byte and the
/// request body.
pub fn request(bytes: &[u8]) {
    let [profile, op, body @ ..] = bytes else { return };
    let op = i32::from(*op as i8);
    decoders_agree(op, body);
    let request = Op::Request { slot: 0, op, body: body.to_vec() };
    let set_up = [
        (1, "/a", &b"\0\0\0\x01d\0\0\0\x01\0\0\0\x1f\0\0\0\x05world\0\0\0\x06anyone\0\0\0\0"[..]),
        (1, "/a/b", &b"\0\0\0\x01d\0\0\0\x01\0\0\0\x1f\0\0\0\x05world\0\0\0\x06anyone\0\0\0\0"[..]),
        (106, "/a", &b"\0\0\0\x01"[..]),
    ];
    let set_up = set_up.map(|(op, path, rest)| {
        let body = [&(path.len() as i32).to_be_bytes()[..], path.as_bytes(), rest].concat();
        Op::Request { slot: 0, op, body }
    });
    let auth = Op::Request { slot: 0, op: 100, body: b"\0\0\0\0\0\0\0\x06digest\0\0\0\x03u:p".to_vec() };
    let profile = Profile::new(*profile);
    let ops = if profile.config().features.auth.digest { vec![auth] } else { Vec::new() };
    run(&Program { profile, ops: ops.into_iter().chain(set_up).chain([request.clone(), request]).collect() });
}

/// Checks that the decoder in `core` and the documented grammar accept the same bodies, and that decoded requests
/// survive a round trip.
fn decoders_agree(op: i32, body: &[u8]) {
    let (decoded, used) = allocated(|| Request::decode(op, body).ok());
    assert!(used <= 1024 + 64 * body.len(), "{used} bytes allocated for a {}-byte body with opcode {op}", body.len());
    let agreed = match op {
        14 | 22 => grammar::multi(body).is_some(),
        // These opcodes occur only inside a multi or in requests that a server generates itself.
        13 => Fields::new(body).read("si", &mut RequestValues::default()).is_some(),
        20 => Fields::new(body).read("s", &mut RequestValues::default()).is_some(),
        -10 => Fields::new(body).read("i", &mut RequestValues::default()).is_some(),
        _ => grammar::request_shape(op)
            .is_some_and(|shape| Fields::new(body).read(shape, &mut RequestValues::default()).is_some()),
    };
    assert_eq!(decoded.is_some(), agreed, "opcode {op}: {body:?}");
    let Some(request) = decoded else { return };
    assert!(check_body(op, body).is_ok(), "a body that decodes must pass check_body: opcode {op}, {body:?}");
    let mut again = Vec::new();
    request.encode_body(&mut again);
    assert_eq!(Request::decode(op, &again).as_ref(), Ok(&request), "opcode {op}: {body:?}");
}
