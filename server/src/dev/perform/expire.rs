//! Expires a session at once, by taking it over and closing it. Its client then sees the same as after a timeout: the
//! connection closes, the ephemeral znodes are gone, and the next handshake is refused.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use quorate_core::error::ErrorCode;
use quorate_core::event::Role;
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::client::{ConnectRequest, ConnectResponse, ReplyHeader, Request};
use quorate_net::Remote;
use quorate_proxy::{ClientFault, Selection};
use quorate_sim::report::story::Disruption;

use super::membership::connect_as_super_user;
use super::{COMMAND_TIMEOUT, Done, Performer};
use crate::dev::action::Who;
use crate::dev::cluster::leader;

/// How long one server may take to respond before the request is repeated.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// The session timeout to request during the takeover, in ms.
const SESSION_TIMEOUT_MS: i32 = 10_000;

impl Performer<'_> {
    pub(super) fn expire(&self, who: &[Who]) -> Result<Done, String> {
        let sessions = self.sessions(who)?;
        let selection = Selection::Sessions(sessions.clone());
        let names = self.client_names(&selection);
        let clients = self.cluster.proxy().clients();
        let id = self.record("expire-session", &names, Disruption::Clients { lasts: false });
        clients.hit_sessions(id, &sessions, "lost its session");
        for session in &sessions {
            self.retry(COMMAND_TIMEOUT, || self.expire_one(*session))
                .map_err(|why| format!("cannot expire session {session}: {why}"))?;
            clients.expired(*session);
        }
        Ok(Done::sessions(format!("expired the session of {names}"), &sessions))
    }

    fn expire_one(&self, session: SessionId) -> Result<(), String> {
        let (clients, servers) = (self.cluster.proxy().clients(), self.cluster.servers());
        let leader = leader(&servers).ok_or("there is no leader")?;
        // A local session exists only on the client's server.
        let own = clients.sessions().into_iter().find(|known| known.id == session).map(|known| known.server);
        let usable = [own, Some(leader)].into_iter().flatten().filter_map(|sid| self.cluster.server(sid));
        let mut usable =
            usable.filter(|server| server.role().is_some_and(|role| role != Role::ReadOnly) && !server.paused);
        let (sid, remote) =
            usable.find_map(|server| Some((server.sid, server.remote?))).ok_or("the leader is paused")?;
        let password = self.cluster.inspect(sid, move |peer| peer.session_password(session));
        let password = password.ok_or("the server does not respond")?;
        // Without this, the client could reconnect and take its session back before it is closed.
        let hold = self.cluster.ledger().new_id();
        clients.begin_fault(hold, Selection::Sessions(vec![session]), ClientFault::BlackHole);
        let closed = take_over_and_close(&remote, session, password);
        clients.end_fault(hold);
        closed.map_err(|e| e.to_string())
    }
}

fn take_over_and_close(server: &Remote, session: SessionId, password: [u8; 16]) -> io::Result<()> {
    let mut stream = connect_as_super_user(server)?;
    stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
    let mut bytes = Vec::new();
    let (last_zxid_seen, timeout) = (Zxid::ZERO, SESSION_TIMEOUT_MS);
    ConnectRequest { protocol: 0, last_zxid_seen, timeout, session, password: Some(&password), read_only: None }
        .encode(&mut bytes);
    stream.write_all(&bytes)?;
    let malformed = |_| io::Error::other("the server's response is malformed");
    if ConnectResponse::decode(&read_frame(&mut stream)?).map_err(malformed)?.timeout <= 0 {
        // The session has already ended.
        return Ok(());
    }
    bytes.clear();
    Request::CloseSession.encode(1, &mut bytes);
    stream.write_all(&bytes)?;
    match ReplyHeader::decode(&mut Reader::new(&read_frame(&mut stream)?)).map_err(malformed)?.err {
        ErrorCode::Ok => Ok(()),
        code => Err(io::Error::other(format!("the server responded with {code:?}"))),
    }
}

fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = Vec::new();
    stream.take(u32::from_be_bytes(length).into()).read_to_end(&mut frame)?;
    Ok(frame)
}
