//! Checks Z11 for a configuration that is proposed only in a file left by ZooKeeper. That configuration may already be
//! active on other servers, so a leader that finds it needs a quorum of it and must propose it before anything else.
//! Without `--join`, this is the only reconfig without a session.
//!
//! These checks run when a server starts, is established as leader, or proposes. Each costs O(servers).

use bytes::Bytes;
use quorate_core::config::Ensemble;
use quorate_core::event::Role;
use quorate_core::ids::{Epoch, SessionId, Zxid};
use quorate_core::wire::txn::decode_record;
use quorate_core::wire::txnlog::Record;

use super::proposals::{ProposalTree, Server};
use super::{Checked, broken};
use crate::spec::quorum::Quorum;

/// A proposed configuration that a server found on disk at startup.
#[derive(Clone, Debug)]
pub(super) struct InheritedConfig {
    version: Zxid,
    members: Quorum,
    text: Bytes,
    /// The version of the latest configuration that the server has activated since startup.
    active: Zxid,
    /// Whether a leader sent it with NEWLEADER. The server's log then says nothing about its outcome.
    is_from_leader: bool,
}

impl InheritedConfig {
    pub(super) fn read(text: &[u8]) -> Option<Self> {
        let lines = std::str::from_utf8(text).ok()?;
        let version = Zxid(Ensemble::read(lines)?.version);
        Some(Self {
            version,
            members: Quorum::of_members(lines),
            text: Bytes::copy_from_slice(text),
            active: Zxid::ZERO,
            is_from_leader: false,
        })
    }
}

/// Returns the configuration that server `n` inherited, as long as its log ends before that configuration's version.
pub(super) fn members(g: &ProposalTree, n: usize) -> Option<&Quorum> {
    let s = &g.servers[n];
    s.found
        .as_ref()
        .filter(|found| found.is_from_leader || found.version > g.zxid(s.logged))
        .map(|found| &found.members)
}

/// Returns the inherited configuration that server `n` must propose, unless its log has another pending
/// reconfiguration.
fn must_propose(g: &ProposalTree, n: usize) -> Option<&Quorum> {
    let s = &g.servers[n];
    let known = s.found.as_ref()?.active.max(g.zxid(s.applied));
    let mut committed = s.logged;
    while g.zxid(committed) > known {
        committed = g.entry(committed).parent;
    }
    members(g, n).filter(|_| g.entry(s.logged).members == g.entry(committed).members)
}

/// Records a configuration that server `n` has from a leader. If the server forgets it too early, the quorum checks fail.
pub(super) fn reported(g: &mut ProposalTree, n: usize, text: Option<&[u8]>) {
    let s = &mut g.servers[n];
    let Some(next) = text.and_then(InheritedConfig::read) else {
        s.found.take_if(|found| found.is_from_leader);
        return;
    };
    if s.role != Role::Recovering || s.found.as_ref().is_none_or(|found| found.version != next.version) {
        s.found = Some(InheritedConfig { is_from_leader: true, ..next });
    }
}

/// Records that server `n` has activated this configuration version, possibly before applying its transaction.
pub(super) fn config_activated(g: &mut ProposalTree, n: usize, version: Zxid) {
    g.servers[n].found.take_if(|found| found.version <= version);
    if let Some(found) = &mut g.servers[n].found {
        found.active = version;
    }
}

/// Records that server `n` knows the outcome of every proposal up to `up_to`.
pub(super) fn known(g: &mut ProposalTree, n: usize, up_to: Zxid) {
    g.servers[n].found.take_if(|found| !found.is_from_leader && found.version <= up_to);
}

pub(super) fn established(g: &mut ProposalTree, n: usize, epoch: Epoch) -> Checked {
    g.servers[n].must_propose_inherited = must_propose(g, n).is_some();
    let acked = |s: &Server| s.sid == g.servers[n].sid || s.newleader >= epoch;
    if must_propose(g, n).is_some_and(|members| !g.are_quorum(members, acked)) {
        let second = "no quorum of the configuration proposed in its file has sent ACK(NEWLEADER)".into();
        return broken("Z11", format!("the server is established as leader of epoch {epoch}"), second);
    }
    Ok(())
}

pub(super) fn proposed(g: &mut ProposalTree, n: usize, zxid: Zxid, record: &Bytes) -> Checked {
    if !g.reconfig || g.joins {
        return Ok(());
    }
    let s = &mut g.servers[n];
    let is_own = || decode_record(record).is_ok_and(|(header, ..)| header.session == SessionId::NONE);
    let own = Record { zxid, payload: record.clone() }.members().filter(|_| is_own());
    let found = s.found.as_ref().filter(|_| zxid.counter() == 1).map(|found| &found.text);
    if (std::mem::take(&mut s.must_propose_inherited) || own.is_some()) && own.as_ref() != found {
        return broken(
            "Z11",
            format!("the server proposes {zxid} with configuration {own:?}"),
            format!("the configuration proposed in its file is {found:?}"),
        );
    }
    Ok(())
}
