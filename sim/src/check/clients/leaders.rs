//! Remembers the state in which a leader has prepared each proposal, until the proposal is committed.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::event::Event;
use quorate_core::ids::Zxid;
use quorate_core::jute::Reader;
use quorate_core::wire::opcode::WriteOp;
use quorate_core::wire::txn::TxnHeader;

use super::{Clients, Proposer};
use crate::model::{ActiveMembers, Rules};

/// What a transaction depends on besides the transactions before it.
#[derive(Clone, Debug, Default)]
pub(in crate::check) struct Proposal {
    pub(in crate::check) proposer: Proposer,
    /// Whether the leader has logged no warning since it was established, so that no rate limit holds one back.
    pub(super) is_silent: bool,
    /// The leader's frame limit, which bounds the record too.
    pub(in crate::check) frame_max: Option<usize>,
    /// The leader's configuration, if reconfiguration is enabled.
    pub(super) members: Option<ActiveMembers>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Server {
    pub(super) frame_max: Option<usize>,
    pub(super) lone_voter: bool,
    is_silent: bool,
    /// The version and the text of the active configuration.
    members: Option<(i64, Bytes)>,
    /// The last reconfiguration that the server has proposed since it was established, before its newest proposal.
    reconfig: Zxid,
    /// The same, including its newest proposal.
    newest_reconfig: Zxid,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Leaders {
    servers: BTreeMap<usize, Server>,
    /// The server that has proposed last.
    proposing: usize,
    proposals: BTreeMap<Zxid, Proposal>,
}

impl Leaders {
    pub(super) fn started(&mut self, node: usize) {
        self.servers.remove(&node);
    }

    pub(super) fn note(&mut self, node: usize, event: &Event) {
        match event {
            Event::Established { .. } => {
                let server = self.server(node);
                (server.is_silent, server.newest_reconfig) = (true, Zxid::ZERO);
            }
            Event::Warning(_) => self.server(node).is_silent = false,
            Event::MembersInForce { version, text } => self.server(node).members = Some((*version, text.clone())),
            Event::Proposed { zxid, record, .. } => {
                self.proposing = node;
                let server = self.server(node);
                server.reconfig = server.newest_reconfig;
                if TxnHeader::decode(&mut Reader::new(record)).is_ok_and(|h| h.kind == WriteOp::Reconfig.code()) {
                    server.newest_reconfig = *zxid;
                }
            }
            _ => {}
        }
    }

    pub(super) fn server(&mut self, node: usize) -> &mut Server {
        self.servers.entry(node).or_default()
    }
}

impl Clients {
    /// Records the state in which a leader proposes `zxid`.
    pub(in crate::check) fn proposed(&mut self, zxid: Zxid, proposer: Proposer, rules: &Rules) {
        let server = self.leaders.server(self.leaders.proposing);
        let (is_changing, lone_voter) = (server.reconfig > proposer.applied, server.lone_voter);
        let members = server.members.clone().filter(|_| rules.reconfig);
        let members = members.map(|(version, text)| ActiveMembers { version, text, is_changing, lone_voter });
        let proposal = Proposal { proposer, is_silent: server.is_silent, frame_max: server.frame_max, members };
        self.leaders.proposals.insert(zxid, proposal);
    }

    /// Returns and forgets the state in which a leader proposed `zxid`.
    pub(in crate::check) fn take_proposal(&mut self, zxid: Zxid) -> Proposal {
        self.leaders.proposals.remove(&zxid).unwrap_or_default()
    }
}
