//! The remote ends of the Quorate server's election connections. Each is opened when a recorded notification needs it.

use std::collections::BTreeMap;

use quorate_core::event::Port;
use quorate_core::ids::{LinkId, Sid};
use quorate_core::wire::client::next_frame;
use quorate_core::wire::notification::{ElectionHandshake, FRAME_MAX, Notification, VoterState};

use crate::quorum_replay::capture::Message;
use crate::quorum_replay::server::{Dial, Server};
use crate::quorum_replay::shown;

#[derive(Default)]
pub(crate) struct Voters {
    links: BTreeMap<i64, LinkId>,
    /// The last notification that the Quorate server sent to each voter.
    last: BTreeMap<i64, String>,
    /// The Quorate server's election round.
    round: i64,
}

pub(crate) fn decode(payload: &[u8]) -> Notification<'_> {
    Notification::decode(payload).expect("a notification").expect("of a known form")
}

impl Voters {
    pub(crate) fn deliver(&mut self, server: &mut Server, m: &Message) {
        let link = self.connect(server, m.from);
        let mut notification = decode(&m.bytes[4..]);
        if notification.state == VoterState::Looking {
            // A real LOOKING server would move to a higher round (docs/protocol/quorum.md 2.6), so adjust the
            // recording.
            notification.round = notification.round.max(self.round);
        }
        let mut bytes = Vec::new();
        notification.encode(&mut bytes);
        server.bytes(link, &bytes);
        self.listen(server);
    }

    /// Advances time until the Quorate server sends something to server `sid`, and returns whether it did.
    pub(crate) fn is_asked_again(&self, server: &mut Server, sid: i64) -> bool {
        server.wait_until(|server| server.has_sent(self.links[&sid]))
    }

    /// Returns the last notification that the Quorate server sent to server `to`.
    pub(crate) fn last_notification(&mut self, server: &mut Server, to: i64) -> Option<&String> {
        self.connect(server, to);
        self.last.get(&to)
    }

    /// Closes the connection of server `sid`, which was killed.
    pub(crate) fn disconnect(&mut self, server: &mut Server, sid: i64) {
        self.last.remove(&sid);
        if let Some(link) = self.links.remove(&sid) {
            server.closed(link);
        }
    }

    fn listen(&mut self, server: &mut Server) {
        for (sid, link) in &self.links {
            let sent = std::mem::take(server.sent(*link));
            let mut rest = &sent[..];
            while let Some(payload) = next_frame(rest, FRAME_MAX).expect("a frame") {
                // ZooKeeper skips a greeting too, because its state is unknown.
                if !payload.starts_with(b"QRI1") {
                    let notification = decode(payload);
                    self.round = notification.round;
                    self.last.insert(*sid, shown::notification(&notification));
                }
                rest = &rest[4 + payload.len()..];
            }
        }
    }

    fn connect(&mut self, server: &mut Server, sid: i64) -> LinkId {
        if !self.links.get(&sid).is_some_and(|link| server.is_open(*link)) {
            self.links.insert(sid, open(server, sid));
        }
        self.listen(server);
        self.links[&sid]
    }
}

/// Opens an election connection. Only one from the larger id is kept; one from the smaller id prompts the other server
/// to connect back (docs/protocol/quorum.md 2.1).
fn open(server: &mut Server, sid: i64) -> LinkId {
    let link = server.accept(Port::Election);
    let mut hello = Vec::new();
    ElectionHandshake { sid: Sid(sid), addresses: vec![format!("127.0.0.1:3212{sid}")] }.encode(&mut hello);
    server.bytes(link, &hello);
    if sid > server.peer.config().sid.0 {
        return link;
    }
    let back = |dial: &Dial| dial.port == Port::Election && dial.sid() == sid;
    server.wait_until(|server| server.dials.iter().any(back));
    let link = server.take_dial(back).expect("the server connects back").link;
    server.opened(link, Port::Election);
    let (_, used) =
        ElectionHandshake::decode(server.sent(link)).expect("a valid handshake").expect("a complete handshake");
    server.sent(link).drain(..used);
    link
}
