//! Boundary tests for the limits on requests and responses (docs/protocol/client.md 2.3, 2.7, 12).

use quorate_core::config::PeerConfig;
use quorate_core::error::CloseReason;
use quorate_core::error::LimitKind;
use quorate_core::ids::{LinkId, SessionId, Zxid};
use quorate_core::wire::client::{ConnectRequest, Create, Request};
use quorate_core::wire::records::{Acl, Id, op, perm};

use crate::harness::{ClientEvent, Cluster, Profile};

/// The default of `jute.maxbuffer`, in bytes.
const FRAME_MAX: usize = 1_048_575;

/// The clients of one server. They read their responses while `reading` is set.
struct Clients {
    cluster: Cluster,
    seen: Vec<ClientEvent>,
    reading: bool,
}

impl Clients {
    fn of(cfg: &PeerConfig) -> Self {
        Self { cluster: Cluster::start(cfg, false), seen: Vec::new(), reading: true }
    }
    /// Creates clients that connect to a follower in an ensemble.
    fn of_ensemble(cfg: &PeerConfig) -> Self {
        Self { cluster: Cluster::start(cfg, true), seen: Vec::new(), reading: true }
    }
    fn new() -> Self {
        Self::of(&Profile::new(0).config())
    }

    fn settle(&mut self) {
        while !self.cluster.events.is_empty() {
            for event in std::mem::take(&mut self.cluster.events) {
                if let (ClientEvent::Sent(link, bytes), true) = (&event, self.reading) {
                    self.cluster.drained(*link, bytes.len());
                }
                self.seen.push(event);
            }
        }
    }

    fn open(&mut self) -> LinkId {
        let link = self.cluster.open();
        self.settle();
        link
    }
    fn send(&mut self, link: LinkId, bytes: &[u8]) {
        self.cluster.bytes(link, bytes);
        self.settle();
    }
    fn request(&mut self, link: LinkId, request: &Request<'_>) -> Vec<u8> {
        self.send(link, &encoded(request));
        self.received(link)
    }
    /// Authenticates as digest user `n`, and returns whether the server accepted the identity.
    fn authenticate(&mut self, link: LinkId, n: usize) -> bool {
        let auth = format!("{n}:x");
        let auth = Request::Auth { scheme: Some("digest".into()), auth: Some(auth.as_bytes()) };
        err(&self.request(link, &auth)) == 0
    }
    fn connect(&mut self) -> LinkId {
        let link = self.open();
        self.send(link, &connect_frame());
        assert_eq!(self.received(link).len(), 41, "expected a ConnectResponse");
        link
    }
    /// Returns the bytes sent to this client since the last call.
    fn received(&mut self, link: LinkId) -> Vec<u8> {
        let mut received = Vec::new();
        self.seen.retain(|event| match event {
            ClientEvent::Sent(l, bytes) if *l == link => {
                received.extend_from_slice(bytes);
                false
            }
            _ => true,
        });
        received
    }
    fn closed(&self, link: LinkId) -> Option<CloseReason> {
        self.seen.iter().find_map(|event| match event {
            ClientEvent::Closed(l, why) if *l == link => Some(why.clone()),
            _ => None,
        })
    }
    fn paused(&self, link: LinkId) -> bool {
        let last = self.seen.iter().rev().find_map(|event| match event {
            ClientEvent::Pause(l) if *l == link => Some(true),
            ClientEvent::Resume(l) if *l == link => Some(false),
            _ => None,
        });
        last == Some(true)
    }
    fn view(&self, link: LinkId) -> quorate_core::front::ConnectionView {
        self.cluster.peer().front().connections().find(|c| c.link == link).expect("the connection is open")
    }
}

fn connect_frame() -> Vec<u8> {
    let request = ConnectRequest {
        protocol: 0,
        last_zxid_seen: Zxid::ZERO,
        timeout: 30_000,
        session: SessionId::NONE,
        password: Some(&[0; 16]),
        read_only: Some(false),
    };
    let mut frame = Vec::new();
    request.encode(&mut frame);
    frame
}

fn create<'a>(path: &'a str, data: &'a [u8]) -> Request<'a> {
    let acl = Some(vec![Acl::world(perm::ALL)]);
    Request::Create(Create { op: op::CREATE, path: Some(path.into()), data: Some(data), acl, flags: 0, ttl: -1 })
}

fn encoded(request: &Request<'_>) -> Vec<u8> {
    let mut frame = Vec::new();
    request.encode(1, &mut frame);
    frame
}

fn get_data(path: &str) -> Request<'_> {
    Request::GetData { path: Some(path.into()), watch: false }
}
fn err(reply: &[u8]) -> i32 {
    i32::from_be_bytes(reply[16..20].try_into().expect("a header"))
}
/// Returns the xids of the frames in `bytes`.
fn xids(mut bytes: &[u8]) -> Vec<i32> {
    let mut xids = Vec::new();
    while let Some((head, rest)) = bytes.split_first_chunk::<4>() {
        let len = i32::from_be_bytes(*head) as usize;
        xids.push(i32::from_be_bytes(rest[..4].try_into().expect("an xid")));
        bytes = &rest[len..];
    }
    xids
}

/// Returns whether the close reason reports an invalid frame length. For an oversized frame it must name the length and
/// the limit.
fn is_length_error(why: Option<CloseReason>, len: i32) -> bool {
    match why {
        Some(CloseReason::Limit { kind, limit, asked }) => {
            (kind, limit, asked as i64) == (LimitKind::Request, FRAME_MAX, i64::from(len))
        }
        Some(CloseReason::Undecodable(_)) => len < 0,
        _ => false,
    }
}

// ----- jute.maxbuffer ------------------------------------------------------------------------------------------------

#[test]
fn maximum_size_frame_is_accepted_and_its_znode_is_readable() {
    let _serial = crate::run_serially();
    let mut clients = Clients::new();
    let link = clients.connect();
    let empty = encoded(&create("/max", &[]));
    let data = vec![7; FRAME_MAX - (empty.len() - 4)];
    let reply = clients.request(link, &create("/max", &data));
    assert_eq!(err(&reply), 0);
    // As recorded from ZooKeeper, the reply is larger than any request may be, and larger than many clients accept.
    assert_eq!(clients.request(link, &get_data("/max")).len(), 4 + 1_048_612);
    assert_eq!(clients.closed(link), None);
}

#[test]
fn oversized_frame_closes_the_connection_immediately() {
    let _serial = crate::run_serially();
    for len in [FRAME_MAX as i32 + 1, i32::MAX, -1, i32::MIN] {
        let mut clients = Clients::new();
        let link = clients.connect();
        let before = clients.cluster.allocated;
        // Send the length as a request, after a ping that must still be answered.
        let mut bytes = Vec::new();
        Request::Ping.encode(-2, &mut bytes);
        bytes.extend(len.to_be_bytes());
        clients.send(link, &bytes);
        assert_eq!(xids(&clients.received(link)), [-2]);
        assert!(is_length_error(clients.closed(link), len), "{len}");
        // Send the length as the first frame.
        let link = clients.open();
        clients.send(link, &len.to_be_bytes());
        assert!(clients.received(link).is_empty());
        assert!(is_length_error(clients.closed(link), len), "{len}");
        assert!(clients.cluster.allocated - before < 20_000, "{} bytes", clients.cluster.allocated - before);
    }
}

#[test]
fn incomplete_frame_allocates_only_for_received_bytes() {
    let _serial = crate::run_serially();
    let mut clients = Clients::new();
    let link = clients.connect();
    let before = clients.cluster.allocated;
    clients.send(link, &(FRAME_MAX as i32).to_be_bytes());
    for _ in 0..1000 {
        clients.send(link, &[0]);
    }
    assert!(clients.cluster.allocated - before < 20_000, "{} bytes", clients.cluster.allocated - before);
    assert!(clients.received(link).is_empty());
}

/// A packet between servers may exceed the longest request by `jute.maxbuffer.extrasize`. The identities that are
/// forwarded with a request, and those that replace an "auth" ACL entry, must fit in that space. Otherwise the packet
/// would break the connection between the two servers.
#[test]
fn the_longest_request_with_all_identities_passes_between_servers() {
    let _serial = crate::run_serially();
    for extra in [1024, 20_000, 70_000] {
        let mut cfg = Profile::new(0).config();
        cfg.limits.frame_max = 100_000;
        cfg.limits.frame_extra = extra;
        let mut clients = Clients::of_ensemble(&cfg);
        // Find the maximum number of identities on a separate connection, because exceeding it closes the connection.
        let probe = clients.connect();
        let max_identities =
            (0..).find(|n| !clients.authenticate(probe, *n)).expect("the number of identities is limited");
        let link = clients.connect();
        assert!(max_identities > 0 && (0..max_identities).all(|n| clients.authenticate(link, n)));
        let empty = encoded(&create("/max", &[]));
        let data = vec![7; 100_000 - (empty.len() - 4)];
        assert_eq!(err(&clients.request(link, &create("/max", &data))), 0, "{extra}");
        // Repeat with ACLs that grow when their "auth" entries are expanded.
        let auth = Acl { perms: perm::ALL, id: Id::new("auth", "") };
        for n in 1..200 {
            let acl = (0..n).map(|i| Acl { perms: i, ..auth.clone() }).collect();
            let data = Some(&data[..data.len() - 19 * n as usize]);
            let request =
                Create { op: op::CREATE, path: Some("/grown".into()), data, acl: Some(acl), flags: 2, ttl: -1 };
            let code = err(&clients.request(link, &Request::Create(request)));
            assert!(matches!(code, 0 | -114), "{code}");
            assert!(clients.cluster.serves(), "{extra}: {n} entries");
        }
    }
}

// ----- replies -------------------------------------------------------------------------------------------------------

#[test]
fn multi_read_uses_bounded_memory() {
    let _serial = crate::run_serially();
    let mut clients = Clients::new();
    let link = clients.connect();
    let data = vec![7; 1 << 20 >> 1];
    clients.request(link, &create("/half", &data));
    let before = clients.cluster.allocated;
    // The reply would be 2 GiB, which a frame length cannot express.
    let reply = clients.request(link, &Request::MultiRead(vec![get_data("/half"); 4096]));
    assert_eq!((reply.len(), err(&reply)), (20, -5));
    assert!(clients.cluster.allocated - before < 300 << 20, "{} bytes", clients.cluster.allocated - before);
    let reply = clients.request(link, &Request::MultiRead(vec![get_data("/half"); 100]));
    assert_eq!(err(&reply), 0);
    assert!(reply.len() > 50 << 20);
}

#[test]
fn a_client_that_does_not_read_is_not_read_from() {
    let _serial = crate::run_serially();
    let mut clients = Clients::new();
    let limit = clients.cluster.peer().config().limits.client_output_bytes;
    let link = clients.connect();
    clients.request(link, &create("/big", &vec![7; 500_000]));
    clients.reading = false;
    let mut frames = Vec::new();
    (1..=200).for_each(|xid| get_data("/big").encode(xid, &mut frames));
    clients.send(link, &frames);
    // A client may have to finish its writes before it can read.
    let mut count = 200;
    while !clients.paused(link) {
        frames.clear();
        count += 1;
        Request::SetData { path: Some("/".into()), data: Some(&[7; 500_000]), version: -1 }.encode(count, &mut frames);
        clients.send(link, &frames);
    }
    let view = clients.view(link);
    assert!((230..238).contains(&count) && !view.reading && view.undrained < limit, "{count} requests, {view:?}");
    // Once the client reads again, it receives every reply.
    clients.reading = true;
    let mut received = clients.received(link);
    clients.cluster.drained(link, received.len());
    clients.settle();
    received.extend(clients.received(link));
    assert_eq!(xids(&received), (1..=count).collect::<Vec<i32>>());
    assert!(clients.view(link).reading);
}

/// The drained notification is the only input that the server gets afterwards, because all clients are waiting. It
/// alone must resume the queued write.
#[test]
fn write_after_a_large_reply_runs_once_the_reply_has_drained() {
    let _serial = crate::run_serially();
    let mut cfg = Profile::new(0).config();
    cfg.limits.client_output_bytes = 1000;
    for ensemble in [false, true] {
        let mut clients = if ensemble { Clients::of_ensemble(&cfg) } else { Clients::of(&cfg) };
        let link = clients.connect();
        clients.request(link, &create("/long", &[7; 2000]));
        clients.reading = false;
        let mut frames = Vec::new();
        get_data("/long").encode(1, &mut frames);
        Request::SetData { path: Some("/long".into()), data: None, version: -1 }.encode(2, &mut frames);
        clients.send(link, &frames);
        let mut received = clients.received(link);
        assert_eq!(clients.view(link).stats.last_cxid, 1, "the write must wait until the reply has drained");
        clients.reading = true;
        clients.cluster.drained(link, received.len());
        clients.settle();
        received.extend(clients.received(link));
        assert_eq!(xids(&received), [1, 2], "ensemble: {ensemble}");
    }
}

#[test]
fn a_client_that_reads_no_events_is_closed() {
    let _serial = crate::run_serially();
    let mut cfg = Profile::new(0).config();
    cfg.limits.client_output_bytes = 1000;
    cfg.limits.fairness.output_bytes = 8000;
    let mut clients = Clients::of(&cfg);
    let (slow, busy) = (clients.connect(), clients.connect());
    clients.request(slow, &Request::AddWatch { path: Some("/".into()), mode: 1 });
    clients.request(busy, &create("/a", b""));
    // The slow client never reads, and receives only the watch events for the writes below.
    let mut events = 0;
    while clients.closed(slow).is_none() {
        clients.cluster.bytes(busy, &encoded(&Request::SetData { path: Some("/a".into()), data: None, version: -1 }));
        for event in std::mem::take(&mut clients.cluster.events) {
            if let ClientEvent::Sent(link, bytes) = &event
                && *link == busy
            {
                clients.cluster.drained(busy, bytes.len());
            }
            clients.seen.push(event);
        }
        events += 32 + "/a".len();
        assert!(events < 20_000, "{events} bytes of events are queued");
    }
    assert_eq!(clients.closed(slow), Some(CloseReason::TooSlow));
    assert!(events > 14_000, "{events} bytes of events");
}

// ----- requests in flight --------------------------------------------------------------------------------------------

#[test]
fn requests_over_the_outstanding_limit_are_queued() {
    let _serial = crate::run_serially();
    let mut cfg = Profile::new(0).config();
    cfg.limits.outstanding = 100;
    let mut clients = Clients::of(&cfg);
    let links = [clients.connect(), clients.connect()];
    clients.request(links[0], &create("/a", b""));
    clients.cluster.hold(true);
    let mut frames = Vec::new();
    (1..=3000).for_each(|xid| match xid % 3 {
        0 => get_data("/a").encode(xid, &mut frames),
        1 => Request::SetData { path: Some("/a".into()), data: None, version: -1 }.encode(xid, &mut frames),
        _ => Request::Sync { path: Some("/a".into()) }.encode(xid, &mut frames),
    });
    for link in links {
        clients.send(link, &frames);
    }
    // globalOutstandingLimit: reading pauses where requests are outstanding.
    let outstanding = clients.cluster.peer().front().outstanding();
    assert!(outstanding <= 101, "{outstanding} in flight");
    for link in links {
        assert!(clients.paused(link), "the server must stop reading");
    }
    // The server still reads from a client that has no request in flight.
    let third = clients.connect_held();
    assert_eq!(third, None, "creating a session must wait for the disk, like every write");
    clients.cluster.hold(false);
    clients.settle();
    for link in links {
        assert_eq!(xids(&clients.received(link)), (1..=3000).collect::<Vec<i32>>());
        assert!(!clients.paused(link));
    }
    assert_eq!(clients.cluster.peer().front().outstanding(), 0);
}

#[test]
fn writes_of_disconnected_clients_stay_outstanding_until_committed() {
    let _serial = crate::run_serially();
    let mut cfg = Profile::new(0).config();
    cfg.limits.outstanding = 50;
    let mut clients = Clients::of(&cfg);
    let links: Vec<LinkId> = (0..20).map(|_| clients.connect()).collect();
    clients.request(links[0], &create("/a", b""));
    clients.cluster.hold(true);
    let mut frames = Vec::new();
    let set = Request::SetData { path: Some("/a".into()), data: None, version: -1 };
    (1..=100).for_each(|xid| set.encode(xid, &mut frames));
    for link in &links {
        clients.send(*link, &frames);
        clients.cluster.hang_up(*link);
    }
    let outstanding = clients.cluster.peer().front().outstanding();
    // The first client reaches the limit, and the server reads one request from each of the others before pausing it.
    assert!(outstanding <= 50 + links.len(), "{outstanding} in flight");
    clients.cluster.hold(false);
    clients.settle();
    assert_eq!(clients.cluster.peer().front().outstanding(), 0);
    let link = clients.connect();
    assert_eq!(err(&clients.request(link, &set)), 0);
}

impl Clients {
    /// Sends a handshake while disk completions are delayed, and returns the response, if any.
    fn connect_held(&mut self) -> Option<Vec<u8>> {
        let link = self.open();
        self.send(link, &connect_frame());
        Some(self.received(link)).filter(|received| !received.is_empty())
    }
}

// ----- idle connections ----------------------------------------------------------------------------------------------

#[test]
fn connection_without_a_handshake_times_out() {
    let _serial = crate::run_serially();
    let mut clients = Clients::new();
    let (silent, slow) = (clients.open(), clients.open());
    // Occasional single bytes do not keep a connection alive if its handshake never completes.
    for byte in [0, 0, 0, 45, 0, 0, 0, 0, 0] {
        clients.send(slow, &[byte]);
        clients.cluster.advance(1000);
        clients.settle();
        assert_eq!((clients.closed(silent), clients.closed(slow)), (None, None));
    }
    // The timeout is 10 s, rounded up to the next 10 s expiry bucket.
    clients.cluster.advance(11_000);
    clients.settle();
    for link in [silent, slow] {
        assert!(matches!(clients.closed(link), Some(CloseReason::Timeout(_))));
        assert!(clients.received(link).is_empty());
    }
    assert_eq!(clients.cluster.peer().front().connection_count(), 0);
}
