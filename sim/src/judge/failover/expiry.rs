//! Checks that no connection is answered after its session has expired elsewhere (C17). Otherwise two clients that are
//! both connected could hold the same lock.
//!
//! The promise is to a client that pings. One that was silent for most of its timeout has already given up on the
//! connection, and may lose its session just as it speaks again.

use std::collections::BTreeMap;

use quorate_core::event::Event;
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::opcode::Opcode;
use quorate_core::wire::txn::TxnHeader;

use crate::base::time::Micros;
use crate::check::trigger::Exception;
use crate::judge::Findings;
use crate::world::World;
use crate::world::network::ConnId;

/// How a server has heard from a client on its current connection.
#[derive(Clone, Copy, Debug)]
struct Pinging {
    conn: ConnId,
    /// When the server last read from the client.
    last: Micros,
    /// Whether the server has never waited for the client longer than a ping may take.
    is_regular: bool,
    /// When the last longer wait ended.
    since: Micros,
}

#[derive(Debug, Default)]
pub(super) struct Expiries {
    clients: BTreeMap<usize, Pinging>,
    /// The proposals that close a session that a leader has declared expired.
    closing: BTreeMap<Zxid, SessionId>,
    /// The zxid at which each of those was committed.
    closed: BTreeMap<SessionId, Zxid>,
}

impl Expiries {
    pub(super) fn observe(&mut self, world: &World<'_>, event: &Event) {
        match event {
            Event::Proposed { zxid, record, .. } if !world.expired.is_empty() => {
                let header = TxnHeader::decode(&mut Reader::new(record)).ok();
                let close = header.filter(|header| header.kind == Opcode::CloseSession.code());
                // A standalone server uses the zxid of a lost proposal again.
                self.closing.remove(zxid);
                self.closing.extend(close.map(|header| (*zxid, header.session)));
            }
            Event::Decided(zxid) => self.closed.extend(self.closing.remove(zxid).map(|session| (session, *zxid))),
            _ => {}
        }
    }

    /// Records that a server reads from the client connection `id`.
    pub(super) fn observe_client_bytes(&mut self, world: &World<'_>, id: ConnId) {
        let Some(c) = world.clients.iter().position(|client| client.conn == Some(id)) else { return };
        let (now, longest_gap) = (world.now, world.clients[c].ping_interval() * 5 / 4);
        let first = Pinging { conn: id, last: now, is_regular: true, since: now };
        let pinging = self.clients.entry(c).or_insert(first);
        if pinging.conn != id || !world.clients[c].is_attached() {
            *pinging = first;
        } else if now - pinging.last > longest_gap {
            pinging.is_regular = false;
            pinging.since = now;
        }
        pinging.last = now;
    }

    /// Returns when a server last read from client `c`, and since when it has done so regularly on this connection.
    pub(super) fn reads_from(&self, world: &World<'_>, c: usize) -> Option<(Micros, Micros)> {
        let pinging = self.clients.get(&c).filter(|pinging| world.clients[c].conn == Some(pinging.conn))?;
        Some((pinging.last, pinging.since))
    }

    /// Checks a frame that server `n` sends to client `c`.
    pub(super) fn check_session_lives(&self, world: &World<'_>, n: usize, c: usize, findings: &mut Findings) {
        let client = &world.clients[c];
        let Some(declared) = world.expired.get(&client.session()).copied() else { return };
        let timeout = client.ping_interval() * 3;
        let pings = self.clients.get(&c).is_some_and(|pinging| {
            (pinging.is_regular || pinging.since + timeout <= declared) && world.now - pinging.last <= timeout / 2
        });
        let Some(closed) = self.closed.get(&client.session()) else { return };
        // Half of a timeout below two ticks is shorter than a PING takes.
        if pings
            && timeout + 3 >= world.ticks(2)
            && !findings.exceptions.allow(Exception::UnsettledSession, client.may_have_ended())
            && !findings.exceptions.allow(Exception::ZooKeeperServer, !world.mixed.zookeepers.is_empty())
            && !findings.exceptions.allow(Exception::ClockRate, world.relaxations.has_bad_clock)
        {
            let happened = format!("the server sends a frame to client {}", c + 1);
            let rule = format!("the client has kept pinging, and its session expired at {closed}");
            findings.unjustified(n, "C17", &happened, &rule);
        }
    }
}
