//! Checks session expiry (C6): no session expires early, and only a leader closes a session that its client has not
//! closed.
//!
//! These checks run when a leader declares a session expired and when it proposes to close a session. Each costs O(log
//! n).

use quorate_core::ids::{Millis, SessionId};
use quorate_core::jute::Reader;
use quorate_core::wire::opcode::Opcode;
use quorate_core::wire::txn::TxnHeader;

use super::clients::Clients;
use super::proposals::ProposalTree;
use super::{Checked, broken, broken_by};
use crate::check::fact::EarlierFact;
use crate::check::fact::Kind;
use crate::model::Model;

/// Checks a server's report that a session expired after `idle` ms with a timeout of `timeout` ms. `now` is the virtual
/// time in ms. It measures the leader's clock only unless that `drifts`; the protocol monitor reads the clock itself.
pub(super) fn expired(
    g: &mut ProposalTree,
    n: usize,
    session: SessionId,
    (idle, timeout): (Millis, Millis),
    last_contact: Option<Millis>,
    now: Millis,
    drifts: bool,
) -> Checked {
    let s = &mut g.servers[n];
    let what = || format!("session {session} expires after {idle} ms idle (timeout {timeout} ms)");
    let Some(since) = s.leading_since else {
        return broken("C6", what(), format!("server {} is {} and is not an established leader", s.sid, s.role.name()));
    };
    if idle < timeout {
        return broken("C6", what(), "it was idle for less than its timeout".into());
    }
    s.expired.insert(session);
    if drifts {
        return Ok(());
    }
    // Each of the two clock readings can be off by less than 1 ms. A stopped clock only delays expiry.
    let least = timeout - 2;
    if now - since < least && !s.has_resumed_timers {
        let second = format!(
            "the leader was established only {} ms ago and must give every session its full timeout",
            now - since
        );
        return broken_by("C6", what(), second, EarlierFact::of(Kind::Established, n));
    }
    if let Some(at) = last_contact.filter(|at| now - at < least) {
        return broken(
            "C6",
            what(),
            format!("a leader answered a request that the client sent only {} ms ago", now - at),
        );
    }
    Ok(())
}

/// Returns when the client sent the last request that server `n` has answered in its current leadership.
pub(super) fn last_contact(g: &ProposalTree, n: usize, session: SessionId, clients: &Clients) -> Option<Millis> {
    let since = g.servers[n].leading_since?;
    clients.last_contact(session, g.servers[n].sid, since).filter(|at| *at >= since)
}

/// Checks that a leader proposes to close a session only if it has expired or its client requested the close.
pub(super) fn proposed(g: &ProposalTree, n: usize, record: &[u8], clients: &mut Clients, model: &Model) -> Checked {
    let Ok(header) = TxnHeader::decode(&mut Reader::new(record)) else {
        return broken("Z4", "the server proposes a record".into(), "the record's header cannot be decoded".into());
    };
    let s = &g.servers[n];
    if header.kind == Opcode::Error.code() {
        clients.note_move(record);
    }
    if header.kind != Opcode::CloseSession.code() {
        return Ok(());
    }
    clients.on_close_proposed(header.session);
    if s.expired.contains(&header.session) {
        return Ok(());
    }
    if clients.is_closing(header.session) || clients.is_from_before(header.session) || !model.is_alive(header.session) {
        return Ok(());
    }
    let first = format!("the server proposes {} to close session {}", header.zxid, header.session);
    broken("C6", first, "the client did not request that, and this leader has not declared the session expired".into())
}
