//! The rules for a leader: the quorums that it needs, and how it proposes and commits a reconfiguration.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use quorate_core::config::{Configuration, Ensemble, MemberKind, RequestBounds};
use quorate_core::error::ErrorCode;
use quorate_core::ids::{LinkId, SessionId, Sid, Zxid};
use quorate_core::wire::client::Request;
use quorate_core::wire::packet::{ForwardedRequest, kind};
use quorate_core::wire::records::op;
use quorate_core::wire::txn::{Txn, decode_record};

use super::Rule;
use crate::judge::protocol::Rulebook;
use crate::judge::protocol::packets::Packet;
use crate::spec::quorum::{Electorate, is_quorum_of, weight_in};

/// A set of servers with ids below 64.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sids(u64);

impl Sids {
    fn bit(sid: Sid) -> u64 {
        u32::try_from(sid.0).ok().and_then(|place| 1_u64.checked_shl(place)).unwrap_or(0)
    }

    fn add(&mut self, sid: Sid) {
        self.0 |= Self::bit(sid);
    }

    pub(super) fn has(self, sid: Sid) -> bool {
        self.0 & Self::bit(sid) != 0
    }
}

#[derive(Clone, Copy, Debug)]
struct Learner {
    sid: Sid,
    is_follower: bool,
    is_synced: bool,
    is_up_to_date: bool,
}

#[derive(Debug)]
struct Proposal {
    zxid: Zxid,
    /// The servers that have acknowledged the proposal.
    acks: Sids,
    /// Those of them that the leader must count: they were voters then, and have not connected again.
    counted: Sids,
}

/// A reconfiguration that the leader has committed in its current input.
#[derive(Clone, Copy, Debug)]
struct Commit {
    zxid: Zxid,
    /// The servers that may be named as the next leader.
    successors: Sids,
}

/// One attempt to lead.
#[derive(Debug)]
pub(super) struct Term {
    me: Sid,
    pub(super) members: Electorate,
    /// The zxid of the reconfiguration that this leader has proposed and not activated yet.
    change_at: Option<Zxid>,
    pub(super) is_established: bool,
    /// The servers that have connected as followers.
    pub(super) connected: Sids,
    /// The servers that have sent ACKEPOCH.
    pub(super) accepted: Sids,
    /// The servers that have acknowledged NEWLEADER.
    pub(super) synced: Sids,
    learners: BTreeMap<LinkId, Learner>,
    outstanding: VecDeque<Proposal>,
    commit: Option<Commit>,
    /// The bodies of the `reconfig` requests that learners have forwarded in the current input.
    requests: Vec<(SessionId, i32, Vec<u8>)>,
    /// Whether a committed reconfiguration has removed, demoted or moved this leader.
    is_displaced: bool,
    /// Whether it also had a successor to name.
    pub(super) is_deposed: bool,
}

impl Term {
    pub(super) fn new(me: Sid, members: Electorate) -> Self {
        let own = Sids(Sids::bit(me));
        Self {
            me,
            members,
            change_at: None,
            is_established: false,
            connected: own,
            accepted: own,
            synced: own,
            learners: BTreeMap::new(),
            outstanding: VecDeque::new(),
            commit: None,
            requests: Vec::new(),
            is_displaced: false,
            is_deposed: false,
        }
    }

    pub(super) fn begin_input(&mut self) {
        self.commit = None;
        self.requests.clear();
    }

    pub(super) fn closed(&mut self, link: LinkId) {
        self.learners.remove(&link);
    }

    pub(super) fn received(&mut self, link: LinkId, packet: Packet<'_>) {
        if let kind::FOLLOWERINFO | kind::OBSERVERINFO = packet.kind
            && let Some(sid) = named_server(packet)
        {
            // A Quorate server that does not know yet that it is a voter learns it from LEADERINFO.
            let is_quorate = packet.data.get(20..24) == Some(b"QRT1");
            let is_follower = packet.kind == kind::FOLLOWERINFO || (is_quorate && self.members.is_voter(sid));
            self.learners.insert(link, Learner { sid, is_follower, is_synced: false, is_up_to_date: false });
            if is_follower {
                self.connected.add(sid);
            }
        }
        let Some(learner) = self.learners.get_mut(&link) else { return };
        let Learner { sid, is_follower, is_synced, .. } = *learner;
        match packet.kind {
            kind::ACKEPOCH => {
                self.accepted.add(sid);
                self.outstanding.iter_mut().for_each(|proposal| proposal.counted.0 &= !Sids::bit(sid));
            }
            kind::ACK if packet.zxid.counter() == 0 => {
                learner.is_synced = true;
                self.synced.add(sid);
            }
            kind::ACK => self.acknowledge(sid, packet.zxid, is_follower && is_synced),
            kind::REQUEST => {
                let request = ForwardedRequest::decode(packet.data).ok().filter(|request| request.op == op::RECONFIG);
                self.requests.extend(request.map(|request| (request.session, request.cxid, request.body.to_vec())));
            }
            _ => {}
        }
    }

    pub(super) fn acknowledge(&mut self, sid: Sid, zxid: Zxid, must_count: bool) {
        let Ok(at) = self.outstanding.binary_search_by_key(&zxid, |proposal| proposal.zxid) else { return };
        let is_voter = if self.is_joint(zxid) { self.members.is_voter(sid) } else { self.members.active.is_voter(sid) };
        self.outstanding[at].acks.add(sid);
        if must_count && is_voter {
            self.outstanding[at].counted.add(sid);
        }
    }

    fn is_joint(&self, zxid: Zxid) -> bool {
        self.change_at.is_some_and(|at| zxid >= at)
    }

    fn has_quorum(&self, zxid: Zxid, acks: Sids) -> bool {
        let has_acked = |sid| acks.has(sid);
        if self.is_joint(zxid) {
            self.members.is_quorum(has_acked)
        } else {
            is_quorum_of(&self.members.active, has_acked)
        }
    }

    fn is_synced_follower(&self, sid: Sid) -> bool {
        self.learners.values().any(|learner| learner.sid == sid && learner.is_follower && learner.is_synced)
    }

    fn is_synced_with(&self, next: &Ensemble) -> bool {
        let observes = |sid| self.members.active.member(sid).is_some_and(|m| m.kind == MemberKind::Observer);
        is_quorum_of(next, |sid| sid == self.me || (self.is_synced_follower(sid) && !observes(sid)))
    }

    /// Checks a proposal. `next` is its configuration, if it is a reconfiguration.
    pub(super) fn propose(
        &mut self,
        zxid: Zxid,
        record: &[u8],
        next: Option<&Arc<Configuration>>,
        rulebook: &mut Rulebook,
    ) {
        self.outstanding.push_back(Proposal { zxid, acks: Sids::default(), counted: Sids::default() });
        let Ok((header, txn, _)) = decode_record(record) else { return };
        let refusal = if let Txn::Error(code) = txn { Some(code) } else { None };
        let is_request = |(session, cxid, _): &(_, _, _)| (*session, *cxid) == (header.session, header.cxid);
        let request = self.requests.iter().position(is_request).map(|at| self.requests.remove(at));
        if let Some((code, (.., body))) = refusal.zip(request) {
            self.check_refusal(code, &body, rulebook);
        }
        if next.is_some() || refusal == Some(ErrorCode::ReconfigInProgress) {
            rulebook.require(Rule::OneAtATime, next.is_some() == self.change_at.is_none(), || {
                format!("the leader proposes {zxid} while the pending reconfiguration is {:?}", self.change_at)
            });
        }
        let Some(next) = next else { return };
        if header.session != SessionId::NONE {
            rulebook.require(Rule::SyncedQuorum, self.is_synced_with(next), || {
                format!("the leader proposes {zxid} with {:?}", String::from_utf8_lossy(next.text()))
            });
        }
        (self.change_at, self.members.proposed) = (Some(zxid), Some(next.clone()));
    }

    /// Only the permission for a short request is checked after the quorum.
    fn check_refusal(&self, code: ErrorCode, body: &[u8], rulebook: &mut Rulebook) {
        let had_quorum = code == ErrorCode::NoAuth && body.len() <= RequestBounds::UNCHECKED_RECONFIG_BYTES;
        if (had_quorum || code == ErrorCode::NewConfigNoQuorum)
            && let Some(next) = requested_members(body, &self.members.active)
        {
            rulebook.require(Rule::SyncedQuorum, self.is_synced_with(&next) == had_quorum, || {
                format!("the leader refuses {:?} with {code:?}", next.text())
            });
        }
    }

    /// Checks a commit. Returns the version that it makes final, if it is a reconfiguration.
    pub(super) fn decide(&mut self, zxid: Zxid, rulebook: &mut Rulebook) -> Option<i64> {
        let proposal = self.outstanding.pop_front().filter(|proposal| proposal.zxid == zxid)?;
        let rule = if self.is_joint(zxid) { Rule::JointCommit } else { Rule::ActiveCommit };
        rulebook.require(rule, self.has_quorum(zxid, proposal.acks) && !self.is_deposed, || {
            format!("the leader commits {zxid} with the ACKs of servers {:#b}", proposal.acks.0)
        });
        let next = self.members.proposed.clone().filter(|_| self.change_at == Some(zxid))?;
        let address = |of: &Ensemble| {
            of.voters().find(|m| m.sid == self.me).map(|m| m.quorum_list().replace("localhost:", "127.0.0.1:"))
        };
        let stays = address(&next).is_some_and(|new| address(&self.members.active).is_none_or(|old| old == new));
        let mut successors = Sids::default();
        let candidates = || {
            let voters = next.voters().map(|m| m.sid).filter(|_| !stays);
            voters.filter(|sid| weight_in(&next, *sid) > 0 && self.is_synced_follower(*sid))
        };
        // The length of a server's run of ACKs from the reconfiguration on, at least and at most.
        let run = |sid, of: fn(&Proposal) -> Sids| {
            std::iter::once(&proposal).chain(&self.outstanding).take_while(|later| of(later).has(sid)).count()
        };
        let longest = candidates().map(|sid| run(sid, |proposal| proposal.counted)).max().unwrap_or(0);
        candidates()
            .filter(|sid| run(*sid, |proposal| proposal.acks) >= longest.max(1))
            .for_each(|sid| successors.add(sid));
        if longest == 0 {
            successors.add(self.me);
        }
        self.commit = Some(Commit { zxid, successors });
        (self.is_displaced, self.is_deposed) = (self.is_displaced || !stays, longest > 0);
        Some(next.version)
    }

    pub(super) fn sent(&mut self, link: LinkId, packet: Packet<'_>, rulebook: &mut Rulebook) {
        let Some(learner) = self.learners.get_mut(&link) else { return };
        learner.is_up_to_date |= packet.kind == kind::UPTODATE;
        let activates = matches!(packet.kind, kind::COMMIT_AND_ACTIVATE | kind::INFORM_AND_ACTIVATE);
        let commits = activates || matches!(packet.kind, kind::COMMIT | kind::INFORM);
        if let Some(commit) =
            self.commit.filter(|commit| commits && learner.is_up_to_date && commit.zxid == packet.zxid)
        {
            let named = named_server(packet).filter(|_| activates);
            rulebook.require(Rule::Successor, named.is_some_and(|sid| commit.successors.has(sid)), || {
                format!("the leader commits reconfiguration {} and names {named:?} as the leader", commit.zxid)
            });
        }
    }

    pub(super) fn activate(&mut self, active: Arc<Configuration>) {
        if self.members.proposed.take_if(|next| next.version <= active.version).is_some() {
            self.change_at = None;
            let voters = active.voters().fold(0, |all, m| all | Sids::bit(m.sid));
            self.outstanding.iter_mut().for_each(|proposal| proposal.counted.0 &= voters);
        }
        self.members.active = active;
    }

    /// Checks that the first outstanding proposal lacks a quorum. The leader's own log must have no backlog.
    pub(super) fn require_commits(&self, rulebook: &mut Rulebook) {
        if let Some(first) = self.outstanding.front().filter(|_| !self.is_displaced) {
            rulebook.require(Rule::PromptCommit, !self.has_quorum(first.zxid, first.counted), || {
                format!("the leader does not commit {} with the ACKs of servers {:#b}", first.zxid, first.counted.0)
            });
        }
    }
}

/// Returns the members that a valid `reconfig` request asks for, if its lines have the form of a configuration file.
fn requested_members(body: &[u8], active: &Ensemble) -> Option<Ensemble> {
    let Request::Reconfig { joining, leaving, new_members, .. } = Request::decode(op::RECONFIG, body).ok()? else {
        return None;
    };
    let read = |lines: &str| Ensemble::read(&lines.replace([',', '\r'], "\n"));
    if let Some(lines) = new_members {
        return read(&lines);
    }
    let mut members: BTreeMap<Sid, _> = active.members.iter().map(|m| (m.sid, m.clone())).collect();
    for id in leaving.iter().flat_map(|ids| ids.split(',')) {
        members.remove(&Sid(id.trim().parse().ok()?));
    }
    if let Some(lines) = joining {
        members.extend(read(&lines)?.members.into_iter().map(|m| (m.sid, m)));
    }
    Some(Ensemble { members: members.into_values().collect(), version: 0 })
}

/// Returns the server id at the start of a packet's data.
fn named_server(packet: Packet<'_>) -> Option<Sid> {
    Some(Sid(i64::from_be_bytes(*packet.data.first_chunk()?)))
}
