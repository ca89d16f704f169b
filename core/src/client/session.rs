//! What a client remembers of its session from one connection to the next, and how it pairs replies with requests.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::watches::{WatchKind, Watches};
use crate::error::ErrorCode;
use crate::ids::{SessionId, Zxid};
use crate::jute::Reader;
use crate::wire::client::{ConnectRequest, ConnectResponse, EventKind, ReplyHeader, Request, WatcherEvent, xid};

/// A request that is waiting for its reply.
#[derive(Debug)]
struct Pending<T> {
    xid: i32,
    tag: T,
    /// The kind and path of the watch that the request sets, if any.
    watch: Option<(WatchKind, String)>,
}

/// The meaning of a frame from the server.
#[derive(Debug)]
pub enum Incoming<T> {
    /// Nothing that the user of the session waits for.
    Nothing,
    /// The result of [`Session::authenticate`].
    Auth(ErrorCode),
    /// A watch has fired.
    Watch(EventKind, String, Zxid),
    /// The reply to the request with this tag. Its body follows the header in the frame.
    Reply(T, ReplyHeader),
}

/// The client's side of a session, without connections or time. Each request has a tag of type `T`.
#[derive(Debug)]
pub struct Session<T> {
    id: SessionId,
    password: [u8; 16],
    seen: Zxid,
    xid: i32,
    pending: VecDeque<Pending<T>>,
    /// The schemes and credentials that are sent again on every connection, because servers do not share them.
    pub identities: Vec<(String, Vec<u8>)>,
    /// The watches, which are set again on every connection.
    pub watches: Watches,
}

impl<T> Session<T> {
    /// Creates a session that resumes `id`, or a new one for [`SessionId::NONE`].
    #[must_use]
    pub fn new(id: SessionId, password: [u8; 16]) -> Self {
        Self {
            id,
            password,
            seen: Zxid::ZERO,
            xid: 0,
            pending: VecDeque::new(),
            identities: Vec::new(),
            watches: Watches::default(),
        }
    }

    /// Returns the id, or [`SessionId::NONE`] before a server has granted one.
    pub const fn id(&self) -> SessionId {
        self.id
    }

    /// Returns the last zxid that a server has reported.
    pub const fn seen(&self) -> Zxid {
        self.seen
    }

    /// Forgets a session that has expired. The next one has the same identities, and never sees an older tree.
    pub(super) fn restart(&mut self) {
        (self.id, self.password, self.watches) = (SessionId::NONE, [0; 16], Watches::default());
    }

    /// Appends the first frame of a connection (docs/protocol/client.md 2.1).
    pub fn handshake(&self, timeout_ms: i32, read_only: bool, out: &mut Vec<u8>) {
        let (last_zxid_seen, session, password) = (self.seen, self.id, Some(&self.password[..]));
        let read_only = Some(read_only);
        ConnectRequest { protocol: 0, last_zxid_seen, timeout: timeout_ms, session, password, read_only }.encode(out);
    }

    /// Takes the session that a server has granted, and appends the credentials and watches, which must precede any
    /// other request. Returns whether there were watches.
    pub fn on_granted(&mut self, response: &ConnectResponse, out: &mut Vec<u8>) -> bool {
        // A session created by a read-only server is unknown to other servers, so it cannot be resumed.
        if response.read_only != Some(true) {
            (self.id, self.password) = (response.session, response.password);
        }
        self.identities.iter().for_each(|(scheme, auth)| Self::authenticate(scheme, auth, out));
        let watches = self.watches.requests(self.seen);
        watches.iter().for_each(|request| request.encode(xid::SET_WATCHES, out));
        !watches.is_empty()
    }

    /// Appends an `addauth` request.
    pub fn authenticate(scheme: &str, auth: &[u8], out: &mut Vec<u8>) {
        Request::Auth { scheme: Some(scheme.into()), auth: Some(auth) }.encode(xid::AUTH, out);
    }

    /// Records a request that the caller is about to send, and returns the xid that it must have.
    pub fn submit(&mut self, tag: T, watch: Option<(WatchKind, String)>) -> i32 {
        // Negative xids are reserved for pings, events and other special messages.
        self.xid = self.xid.checked_add(1).unwrap_or(1);
        self.pending.push_back(Pending { xid: self.xid, tag, watch });
        self.xid
    }

    /// Handles a frame that follows the handshake. After an error, the caller must close the connection.
    pub fn on_frame(&mut self, frame: &[u8]) -> Result<Incoming<T>, String> {
        let mut r = Reader::new(frame);
        let header = ReplyHeader::decode(&mut r).map_err(|e| format!("malformed response: {e}"))?;
        Ok(match header.xid {
            xid::PING | xid::SET_WATCHES => Incoming::Nothing,
            xid::AUTH => Incoming::Auth(header.err),
            xid::EVENT => {
                let event = WatcherEvent::decode(&mut r).map_err(|e| format!("malformed watch event: {e}"))?;
                let is_wanted = self.watches.fire(event.kind, &event.path);
                if is_wanted { Incoming::Watch(event.kind, event.path.into(), header.zxid) } else { Incoming::Nothing }
            }
            _ => {
                if header.zxid > Zxid::ZERO {
                    self.seen = header.zxid;
                }
                let is_next = self.pending.front().is_some_and(|pending| pending.xid == header.xid);
                let pending = is_next.then(|| self.pending.pop_front()).flatten();
                let pending = pending.ok_or("received a response that matches no pending request")?;
                if let Some((kind, path)) = pending.watch {
                    self.watches.set(kind, path, header.err);
                }
                Incoming::Reply(pending.tag, header)
            }
        })
    }

    /// Returns the xids and tags of the requests whose replies were lost with the connection.
    pub fn on_disconnect(&mut self) -> impl Iterator<Item = (i32, T)> {
        self.pending.drain(..).map(|pending| (pending.xid, pending.tag))
    }
}
