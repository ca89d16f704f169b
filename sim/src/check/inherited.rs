//! Z11 for members that only a file of ZooKeeper's proposes. They may be in force elsewhere, so a leader that has found them needs their
//! quorum, and proposes them before anything else. No other reconfig is of no session.
//!
//! When: as a server starts, is established, or proposes. O(servers).

use bytes::Bytes;
use quorate_core::config::Ensemble;
use quorate_core::ids::{Epoch, SessionId, Zxid};
use quorate_core::wire::txn::decode_record;
use quorate_core::wire::txnlog::Record;

use super::proposals::{ProposalTree, Server};
use super::{Checked, broken};
use crate::quorum::Quorum;

/// What a server has found at its start.
#[derive(Clone, Hash, Debug)]
pub(super) struct Found {
    version: Zxid,
    members: Quorum,
    text: Bytes,
    /// The version of the members that the server has had in force since.
    in_force: Zxid,
}

impl Found {
    pub(super) fn read(text: &[u8]) -> Option<Self> {
        let lines = std::str::from_utf8(text).ok()?;
        let version = Zxid(Ensemble::read(lines)?.version);
        Some(Self {
            version,
            members: Quorum::of_members(lines),
            text: Bytes::copy_from_slice(text),
            in_force: Zxid::ZERO,
        })
    }
}

/// The members that server `n` has found, while its log ends before them.
pub(super) fn members(g: &ProposalTree, n: usize) -> Option<&Quorum> {
    let s = &g.servers[n];
    s.found.as_ref().filter(|found| found.version > g.zxid(s.logged)).map(|found| &found.members)
}

/// The same, where the log proposes no others.
fn owed(g: &ProposalTree, n: usize) -> Option<&Quorum> {
    let s = &g.servers[n];
    let known = s.found.as_ref()?.in_force.max(g.zxid(s.applied));
    let mut decided = s.logged;
    while g.zxid(decided) > known {
        decided = g.entry(decided).parent;
    }
    members(g, n).filter(|_| g.entry(s.logged).members == g.entry(decided).members)
}

/// Server `n` has put the members of this version in force, maybe before it has applied their transaction.
pub(super) fn in_force(g: &mut ProposalTree, n: usize, version: Zxid) {
    known(g, n, version);
    if let Some(found) = &mut g.servers[n].found {
        found.in_force = version;
    }
}

/// Server `n` knows what has become of every proposal up to here.
pub(super) fn known(g: &mut ProposalTree, n: usize, up_to: Zxid) {
    g.servers[n].found.take_if(|found| found.version <= up_to);
}

pub(super) fn established(g: &mut ProposalTree, n: usize, epoch: Epoch) -> Checked {
    g.servers[n].owes_found = owed(g, n).is_some();
    let acked = |s: &Server| s.sid == g.servers[n].sid || s.newleader >= epoch;
    if owed(g, n).is_some_and(|members| !g.are_quorum(members, acked)) {
        let second = "no quorum of the members that its file proposes has sent ACK(NEWLEADER)".into();
        return broken("Z11", format!("established as leader of epoch {epoch}"), second);
    }
    Ok(())
}

pub(super) fn proposed(g: &mut ProposalTree, n: usize, zxid: Zxid, record: &Bytes) -> Checked {
    if !g.reconfig {
        return Ok(());
    }
    let s = &mut g.servers[n];
    let is_own = || decode_record(record).is_ok_and(|(header, ..)| header.session == SessionId::NONE);
    let own = Record { zxid, payload: record.clone() }.members().filter(|_| is_own());
    let found = s.found.as_ref().filter(|_| zxid.counter() == 1).map(|found| &found.text);
    if (std::mem::take(&mut s.owes_found) || own.is_some()) && own.as_ref() != found {
        return broken(
            "Z11",
            format!("it proposes {zxid}, with the members {own:?}"),
            format!("its file proposes {found:?}"),
        );
    }
    Ok(())
}
