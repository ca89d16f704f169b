//! Clients that send the Quorate server the requests that the recorded server received.

use std::collections::BTreeMap;

use quorate_core::event::Port;
use quorate_core::ids::{LinkId, SessionId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::client::{ConnectRequest, ReplyHeader, Request, next_frame, xid};
use quorate_core::wire::packet::ForwardedRequest;
use quorate_core::wire::records::op;

use crate::quorum_replay::capture::replace;
use crate::quorum_replay::server::Server;

#[derive(Default)]
pub(crate) struct Clients {
    /// The client links, by recorded session id.
    links: BTreeMap<SessionId, LinkId>,
    /// The recorded session for which the Quorate server's session id is not known yet.
    connecting: Option<SessionId>,
    /// Pairs of recorded and actual session ids. They differ because a server derives them from its clock.
    ids: Vec<([u8; 8], [u8; 8])>,
    /// The link and xid of each unanswered reconfig request.
    waiting: Vec<(LinkId, i32)>,
}

impl Clients {
    pub(crate) fn send_request(&mut self, server: &mut Server, request: &ForwardedRequest<'_>) {
        let mut bytes = Vec::new();
        if request.op == op::CREATE_SESSION {
            self.links.insert(request.session, server.accept(Port::Client));
            self.connecting = Some(request.session);
            let connect = ConnectRequest {
                protocol: 0,
                last_zxid_seen: Zxid::ZERO,
                timeout: Reader::new(request.body).i32().expect("a timeout"),
                session: SessionId::NONE,
                password: Some(&[0; 16]),
                read_only: Some(false),
            };
            connect.encode(&mut bytes);
        } else {
            if request.op == op::RECONFIG {
                let login = Request::Auth { scheme: Some("digest".into()), auth: Some(b"super:secret") };
                login.encode(xid::AUTH, &mut bytes);
                let link = self.links[&request.session];
                // Discard earlier output, so that the buffer holds only replies.
                server.sent(link).clear();
                self.waiting.push((link, request.cxid));
            }
            Request::decode(request.op, request.body).expect("a request").encode(request.cxid, &mut bytes);
        }
        server.bytes(self.links[&request.session], &bytes);
    }

    /// Learns the actual id of a new session from the data of a PROPOSAL or REQUEST that the Quorate server sent.
    pub(crate) fn learn_session_id(&mut self, data: &[u8]) {
        if let Some(recorded) = self.connecting.take() {
            let actual = *data.first_chunk::<8>().expect("a session");
            assert_eq!(i64::from(actual[0]), recorded.server_byte(), "a session id starts with the id of its server");
            self.ids.push((recorded.0.to_be_bytes(), actual));
        }
    }

    pub(crate) fn put_actual_ids(&self, bytes: &mut [u8]) {
        self.ids.iter().for_each(|(recorded, actual)| replace(bytes, recorded, actual));
    }

    pub(crate) fn put_recorded_ids(&self, bytes: &mut [u8]) {
        self.ids.iter().for_each(|(recorded, actual)| replace(bytes, actual, recorded));
    }

    /// Returns the error code of each pending reconfig request, or `None` for one that is still unanswered.
    pub(crate) fn answers(&mut self, server: &mut Server) -> Vec<Option<i64>> {
        let mut answers = Vec::new();
        self.waiting.retain(|(link, xid)| {
            let answer = answer(server.sent(*link), *xid);
            answers.push(answer);
            answer.is_none()
        });
        answers
    }
}

fn answer(mut replies: &[u8], xid: i32) -> Option<i64> {
    loop {
        let reply = next_frame(replies, 1 << 20).expect("a frame")?;
        let header = ReplyHeader::decode(&mut Reader::new(reply)).expect("a reply");
        if header.xid == xid {
            return Some(header.err.code().into());
        }
        replies = &replies[4 + reply.len()..];
    }
}
