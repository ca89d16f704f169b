//! The single client of an exhaustive search. Its session outlives every leader, and it sends writes to whichever
//! leader the search chooses.

use std::collections::VecDeque;
use std::hash::Hasher as _;

use quorate_core::error::ErrorCode;
use quorate_core::ids::{LinkId, SessionId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::client::{ConnectRequest, ConnectResponse, ReplyHeader, Request, RequestHeader, Response, xid};
use quorate_core::wire::opcode::WriteOp;
use quorate_core::wire::records::{Acl, perm};

use super::change::Roles;
use super::memo::StateHasher;
use crate::check::observe::Obs;
use crate::spec::workload::members_text;

/// The client's IP address.
pub(super) const ADDRESS: &str = "10.0.0.0";

/// A request to send once the client is connected.
#[derive(Clone, Debug)]
enum QueuedRequest {
    Znode(String),
    /// Authenticate as the super user, who may reconfigure the ensemble.
    Authenticate,
    Members(Roles),
}

impl QueuedRequest {
    fn request(self) -> Request<'static> {
        match self {
            Self::Znode(path) => Request::Create(quorate_core::wire::client::Create {
                op: WriteOp::Create.code(),
                path: Some(path.into()),
                data: Some(b"x"),
                acl: Some(vec![Acl::world(perm::ALL)]),
                flags: 0,
                ttl: -1,
            }),
            Self::Authenticate => Request::Auth { scheme: Some("digest".into()), auth: Some(b"super:s") },
            Self::Members(roles) => {
                let new_members = Some(members_text(&roles.to_string()).into());
                Request::Reconfig { joining: None, leaving: None, new_members, config_id: -1 }
            }
        }
    }
}

/// A request that has no reply yet.
#[derive(Clone, Debug)]
struct SentRequest {
    /// The encoded header and body.
    frame: Vec<u8>,
    at_ms: i64,
}

/// The state of the search's client.
#[derive(Clone, Debug)]
pub(super) struct Client {
    session: SessionId,
    password: [u8; 16],
    seen: Zxid,
    next_xid: i32,
    /// The server that the client is connected to, and the link id on that server.
    pub(super) at: Option<(usize, LinkId)>,
    attached: bool,
    /// The number by which the checks identify the current connection.
    conn: u64,
    in_flight: VecDeque<SentRequest>,
    wanted: VecDeque<QueuedRequest>,
    /// Whether the client authenticates as the super user on each connection.
    is_super: bool,
    created: u32,
    inbuf: Vec<u8>,
    /// A hash of all inputs to the client. They determine the client's state and what the checks know about it.
    pub(super) input_hash: StateHasher,
}

/// A callback through which the client reports observations to the checks.
pub(super) type ObserveFn<'a> = &'a mut dyn FnMut(Obs<'_>);

impl Client {
    pub(super) fn new(is_super: bool) -> Self {
        Self {
            is_super,
            session: SessionId::NONE,
            password: [0; 16],
            seen: Zxid::ZERO,
            next_xid: 0,
            at: None,
            attached: false,
            conn: 0,
            in_flight: VecDeque::new(),
            wanted: VecDeque::new(),
            created: 0,
            inbuf: Vec::new(),
            input_hash: StateHasher::default(),
        }
    }

    /// Whether it has a session and no request in flight.
    pub(super) fn is_idle(&self) -> bool {
        self.attached && self.in_flight.is_empty() && self.wanted.is_empty()
    }

    /// Handles the loss of the connection.
    pub(super) fn lost(&mut self, tell: ObserveFn<'_>) {
        self.input_hash.write_u8(0);
        if self.at.take().is_some() && self.attached {
            tell(Obs::Detached { conn: self.conn, client: 0 });
        }
        self.attached = false;
        self.in_flight.clear();
        self.wanted.clear();
        self.inbuf.clear();
    }

    /// Handles a new connection to this server and returns the handshake to send.
    pub(super) fn connected(&mut self, node: usize, link: LinkId) -> Vec<u8> {
        self.at = Some((node, link));
        self.input_hash.write_usize(node);
        self.conn += 1;
        self.wanted.extend(self.is_super.then_some(QueuedRequest::Authenticate));
        let mut out = Vec::new();
        ConnectRequest {
            protocol: 0,
            last_zxid_seen: self.seen,
            timeout: 1_000_000,
            session: self.session,
            password: Some(&self.password),
            read_only: Some(false),
        }
        .encode(&mut out);
        out
    }

    /// Queues the creation of a new znode and returns the bytes to send.
    pub(super) fn write(&mut self, now: i64, tell: ObserveFn<'_>) -> Vec<u8> {
        self.created += 1;
        self.input_hash.write_u8(1);
        self.wanted.push_back(QueuedRequest::Znode(format!("/{}", self.created)));
        self.send_queued(now, tell)
    }

    /// Queues a reconfiguration and returns the bytes to send.
    pub(super) fn reconfigure(&mut self, roles: Roles, now: i64, tell: ObserveFn<'_>) -> Vec<u8> {
        self.input_hash.write_u8(2);
        self.wanted.push_back(QueuedRequest::Members(roles));
        self.send_queued(now, tell)
    }

    fn send_queued(&mut self, now: i64, tell: ObserveFn<'_>) -> Vec<u8> {
        let mut out = Vec::new();
        while self.attached
            && let Some(wanted) = self.wanted.pop_front()
        {
            self.next_xid += 1;
            let xid = if matches!(wanted, QueuedRequest::Authenticate) { xid::AUTH } else { self.next_xid };
            let request = wanted.request();
            let start = out.len();
            request.encode(xid, &mut out);
            self.in_flight.push_back(SentRequest { frame: out[start + 4..].to_vec(), at_ms: now });
            let (conn, session) = (self.conn, self.session);
            tell(Obs::Asked { conn, client: 0, session, xid, request: &request });
        }
        out
    }

    /// Handles bytes from the server. Returns the bytes to send back, or `None` if the client closes the connection.
    pub(super) fn bytes(&mut self, node: usize, now: i64, bytes: &[u8], tell: ObserveFn<'_>) -> Option<Vec<u8>> {
        self.inbuf.extend_from_slice(bytes);
        self.input_hash.write(bytes);
        let mut out = Vec::new();
        while let Some(head) = self.inbuf.first_chunk::<4>() {
            let end = 4 + u32::from_be_bytes(*head) as usize;
            let Some(frame) = self.inbuf.get(4..end).map(<[u8]>::to_vec) else { break };
            self.inbuf.drain(..end);
            if self.attached {
                self.reply(&frame, tell)?;
            } else {
                self.on_connect_response(node, &frame, tell)?;
                out.extend(self.send_queued(now, tell));
            }
        }
        Some(out)
    }

    fn on_connect_response(&mut self, node: usize, frame: &[u8], tell: ObserveFn<'_>) -> Option<()> {
        let response = ConnectResponse::decode(frame).ok()?;
        if response.session == SessionId::NONE {
            tell(Obs::Refused { client: 0, node, session: self.session });
            return None;
        }
        let fresh = self.session == SessionId::NONE;
        self.session = response.session;
        self.password = response.password;
        self.attached = true;
        let (conn, session, timeout_ms, seen) = (self.conn, self.session, i64::from(response.timeout), self.seen);
        let (address, read_only) = (ADDRESS, response.read_only == Some(true));
        tell(Obs::Attached { conn, client: 0, node, session, timeout_ms, fresh, seen, address, read_only });
        Some(())
    }

    fn reply(&mut self, frame: &[u8], tell: ObserveFn<'_>) -> Option<()> {
        let header = ReplyHeader::decode(&mut Reader::new(frame)).ok()?;
        let in_flight = self.in_flight.pop_front()?;
        let head = RequestHeader::decode(&mut Reader::new(&in_flight.frame)).ok()?;
        let request = Request::decode(head.op, &in_flight.frame[RequestHeader::LEN..]).ok()?;
        let body = &frame[ReplyHeader::LEN..];
        let response = if header.err == ErrorCode::Ok { Some(Response::decode(head.op, body).ok()?) } else { None };
        self.seen = self.seen.max(header.zxid);
        tell(Obs::Replied {
            conn: self.conn,
            client: 0,
            session: self.session,
            xid: header.xid,
            request: &request,
            zxid: header.zxid,
            err: header.err,
            body: response.as_ref(),
            bytes: Some(body),
            asked_ms: in_flight.at_ms,
            asked_seq: 0,
        });
        Some(())
    }
}
