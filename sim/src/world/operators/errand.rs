//! One request of an operator, on a session of its own with one server.

use core::time::Duration;

use quorate_core::client::{Action, Client, Event, Input};
use quorate_core::join::SIZE_NODE;
use quorate_core::peer::Peer;
use quorate_core::wire::client::{Create, Request};
use quorate_core::wire::records::{Acl, op, perm};

use crate::base::time::Micros;
use crate::world::network::ConnId;
use crate::world::{ExternalConn, World};

/// The ticks after which the operator gives a request up.
const TIMEOUT_TICKS: i64 = 6;

pub(crate) fn write_path(number: u64) -> String {
    format!("/operator-{number}")
}

pub(crate) fn has_write(peer: &Peer, number: u64) -> bool {
    peer.tree().node(&write_path(number)).is_some()
}

#[derive(Clone, Debug)]
pub(super) enum Task {
    /// Creates a znode, after this many earlier ones were acknowledged.
    Write { number: u64, after: usize },
    /// Writes the size's znode if it still has this version, so that a delayed request cannot undo a later one.
    SetSize { size: usize, version: Option<i32> },
    /// Replaces the members by these server lines, if the configuration still has this version.
    Reconfigure { lines: String, version: i64 },
}

#[derive(Debug)]
pub(super) struct Errand {
    pub(super) server: usize,
    pub(super) task: Task,
    client: Client,
    conn: ConnId,
    /// The xid of the request, once it has been sent.
    xid: Option<i32>,
    until: Micros,
}

impl Errand {
    fn submit(&mut self) {
        self.client.submit(&Request::Auth { scheme: Some("digest".into()), auth: Some(b"super:s") });
        let (path, data, version) = match self.task {
            Task::Write { number, .. } => (write_path(number), String::new(), None),
            Task::SetSize { size, version } => (SIZE_NODE.to_owned(), size.to_string(), version),
            Task::Reconfigure { ref lines, version } => {
                let new_members = Some(lines.as_str().into());
                let request = Request::Reconfig { joining: None, leaving: None, new_members, config_id: version };
                return self.xid = self.client.submit(&request);
            }
        };
        let (path, data) = (Some(path.as_str().into()), Some(data.as_bytes()));
        self.xid = self.client.submit(&match version {
            Some(version) => Request::SetData { path, data, version },
            None => {
                let acl = Some(vec![Acl::world(perm::READ)]);
                Request::Create(Create { op: op::CREATE, path, data, acl, flags: 0, ttl: -1 })
            }
        });
    }
}

impl World<'_> {
    /// Connects to `server` from the machine of the first client.
    pub(super) fn start_errand(&mut self, server: usize, task: Task) -> Errand {
        let (conn, timeout) = (self.dial_from(self.nodes.len() as u32, server), self.ticks(TIMEOUT_TICKS));
        self.external_conns.insert(conn, ExternalConn::default());
        let mut client = Client::new(1, 0, Duration::from_micros(timeout));
        client.handle(self.journal.ms(), Input::Tick);
        client.handle(self.journal.ms(), Input::Opened);
        let mut errand = Errand { server, task, client, conn, xid: None, until: self.now + timeout };
        self.send_errand(&mut errand);
        errand
    }

    fn send_errand(&mut self, errand: &mut Errand) {
        while let Some(action) = errand.client.poll_action() {
            if let Action::Send(bytes) = action {
                self.send_as_client(errand.conn, &bytes);
            }
        }
    }

    /// Continues an errand. Once it has ended, returns whether its request was acknowledged.
    pub(super) fn poll_errand(&mut self, errand: &mut Errand) -> Option<bool> {
        let conn = self.external_conns.entry(errand.conn).or_default();
        errand.client.handle(self.journal.ms(), Input::Bytes(&std::mem::take(&mut conn.received)));
        let mut result = (conn.closed || self.now > errand.until).then_some(false);
        while let Some(event) = errand.client.poll_event() {
            match event {
                Event::Connected { .. } => errand.submit(),
                Event::Reply(reply) if Some(reply.xid()) == errand.xid => result = Some(reply.result().is_ok()),
                Event::Reply(_) => {}
                _ => result = result.or(Some(false)),
            }
        }
        if result.is_some() {
            self.hang_up(errand.conn, 0, true);
        } else {
            self.send_errand(errand);
        }
        result
    }

    /// Gives up requests in flight, whose replies would be those of a history that the operator discards.
    pub(super) fn drop_errands(&mut self, errands: Vec<Errand>) {
        for errand in errands {
            self.hang_up(errand.conn, 0, true);
        }
    }
}
