//! The global view that only the simulator has: every proposal ever made, the commit order, and the state of each
//! server.
//!
//! Every server's log is a path in one tree of proposals, where a proposal's parent is the previous entry in its
//! leader's log. A whole log is therefore a single index, a containment test only has to reach the newest committed
//! ancestor, and no check compares two logs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use quorate_core::event::{Health, Role};
use quorate_core::ids::{Epoch, Millis, SessionId, Sid, Zxid};
use quorate_core::wire::txnlog::Record;

use super::inherited::{self, InheritedConfig};
use crate::base::bisect::partition_point_from_end;
use crate::check::trigger::{Exception, Exceptions};
use crate::spec::quorum::Quorum;

/// The index of a proposal in [`ProposalTree`]. [`ROOT`] precedes the first proposal.
pub(super) type ProposalId = u32;

/// The empty history.
pub(super) const ROOT: ProposalId = 0;

/// One proposal.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) zxid: Zxid,
    pub(super) hash: u64,
    pub(super) parent: ProposalId,
    pub(super) depth: u32,
    /// The number of voters on which this proposal is durable.
    pub(super) copies: u32,
    pub(super) committed: bool,
    /// Whether a snapshot left by another implementation contains this proposal, committed or not.
    pub(super) in_foreign_snapshot: bool,
    /// The model's tree digest just after this proposal. Valid once the proposal is committed.
    pub(super) digest: u64,
    /// The log record, kept only until the proposal is committed.
    pub(super) record: Bytes,
    /// The configuration that is active once this proposal commits, as an index into the tree's list of configurations.
    pub(super) members: u32,
}

/// The state of one server, as derived from its events.
#[derive(Clone, Debug)]
pub(super) struct Server {
    pub(super) sid: Sid,
    pub(super) voter: bool,
    /// The proposed configuration that the server found in a file left by ZooKeeper.
    pub(super) found: Option<InheritedConfig>,
    /// Whether the server runs without an ensemble.
    pub(super) is_standalone: bool,
    /// Whether it has been standalone since its last recovery as a member.
    pub(super) was_standalone: bool,
    /// Whether the server's next proposal must be the inherited configuration.
    pub(super) must_propose_inherited: bool,
    pub(super) role: Role,
    /// Newest entry in the log, durable or not.
    pub(super) logged: ProposalId,
    pub(super) durable: ProposalId,
    pub(super) applied: ProposalId,
    pub(super) accepted: Epoch,
    pub(super) current: Epoch,
    /// The highest epoch for which the server has sent ACKEPOCH since it started.
    pub(super) acked_epoch: Epoch,
    /// The newest epoch for which the server has sent ACK(NEWLEADER), including before a restart.
    pub(super) newleader: Epoch,
    /// The epoch in which the server may acknowledge proposals, or 0. Set when it sends ACK(NEWLEADER) or is
    /// established as leader.
    pub(super) synced_epoch: Epoch,
    /// Whether its last role was that of an observer.
    pub(super) has_observed: bool,
    /// The time at which the server was established as leader, if it currently leads.
    pub(super) leading_since: Option<Millis>,
    /// Whether it continues the session timers of the previous leader.
    pub(super) has_resumed_timers: bool,
    /// Set when a leader has ordered a truncation or snapshot, which may or may not be on disk if this server crashes.
    pub(super) resync: Option<Zxid>,
    /// The newest committed entry when a leader of a mixed ensemble ordered `resync`. Such a leader also truncates its
    /// own outstanding proposals, and then commits them without this server's acknowledgements.
    pub(super) resync_tip: Option<ProposalId>,
    /// Whether the server was an observer when `resync` was ordered, and therefore gets only what is committed.
    pub(super) resyncs_as_observer: bool,
    /// Whether a leader has truncated the log since currentEpoch was written. If so, that epoch implies nothing about
    /// the log until the next one is written.
    pub(super) cut: bool,
    /// Whether the server has a snapshot in memory that is not yet known to be installed on disk.
    pub(super) snapshot: bool,
    /// Whether a fault has lost or corrupted durable data on this disk, so recovery may find less than was durable.
    pub(super) corrupted: bool,
    /// Whether recovery has read a corrupt log with a gap. The server must report that when recovery ends, and its tree
    /// matches no valid state.
    pub(super) log_has_gap: bool,
    /// Whether the tree from the initial disk differs from the other servers' trees. This is undetectable until a
    /// transaction carries a digest.
    pub(super) diverged_undetected: bool,
    /// Whether the run began with a diverged tree on this server. It loads that tree again if it crashes before another
    /// is installed.
    pub(super) started_diverged: bool,
    /// The zxid at which the server reported a digest mismatch. It must not serve clients until the leader's tree has
    /// replaced its own.
    pub(super) diverged_at: Option<Zxid>,
    /// The zxid of a transaction whose digest mismatch the server has yet to report.
    pub(super) unreported_mismatch: Option<Zxid>,
    /// Whether the disk was corrupted since the process started, so data that the server has verified may no longer be
    /// valid.
    pub(super) corrupted_since_start: bool,
    /// Whether a disk operation has failed, which allows the server to halt.
    pub(super) failing: bool,
    /// Whether the server halted because it found corruption on its disk, and has not completed recovery since.
    pub(super) refuses_to_start: bool,
    /// The time of the first failed log write since the process started.
    pub(super) log_failed: Option<Millis>,
    /// The time since which the server has been waiting for logged entries to become durable or, if it leads, to
    /// commit.
    pub(super) writing: Option<Millis>,
    /// The disk health that recovery reported. Reset when a leader has synced the server.
    pub(super) health: Health,
    /// Whether a leader has repaired the server since it recovered: it was damaged, or needed a second sync, as after a
    /// truncation that it refused. The server records the repair only after ACK(NEWLEADER).
    pub(super) was_repaired: bool,
    /// Whether errors of its disk made the server Damaged. Its records are still there.
    pub(super) had_read_errors: bool,
    /// Whether the server has received UPTODATE in this epoch.
    pub(super) serves: bool,
    /// The zxid at which the tree last matched the model, or `None` if the tree has been replaced since.
    pub(super) compared: Option<Zxid>,
    /// The sessions that the server has declared expired in this epoch.
    pub(super) expired: BTreeSet<SessionId>,
}

impl Server {
    /// Returns whether the server's tree is known to differ from the model.
    pub(super) const fn has_diverged(&self) -> bool {
        self.log_has_gap || self.diverged_undetected || self.diverged_at.is_some()
    }
}

/// The tree of all proposals made in a run, with each server's position in it.
#[derive(Clone, Debug)]
pub(super) struct ProposalTree {
    pub(super) entries: Vec<Entry>,
    /// The newest entry with each zxid, ascending.
    by_zxid: VecDeque<(Zxid, ProposalId)>,
    /// The newest committed entry.
    pub(super) tip: ProposalId,
    /// The newest entry that was acknowledged to a client.
    pub(super) acknowledged: ProposalId,
    /// Whether an uncorrupted disk held that entry when it was acknowledged.
    pub(super) acknowledged_on_intact_disk: bool,
    pub(super) servers: Vec<Server>,
    pub(super) voters: u32,
    /// Every configuration ever proposed, starting with the initial one.
    members: Vec<Quorum>,
    /// The lists in the servers' files while an operator scales the ensemble. A quorum of either one counts.
    scaling: Option<[Quorum; 2]>,
    /// The version of the newest configuration that was committed or activated.
    active_version: i64,
    /// Whether reconfiguration is enabled. If so, copies are found by scanning the servers instead of using counters.
    pub(super) reconfig: bool,
    /// Whether the servers manage their own membership, so that a leader reconfigures without a request.
    pub(super) joins: bool,
    /// The number of copies that form a quorum, if the quorum is a simple majority.
    majority: Option<u32>,
    /// Established leaders, by epoch.
    pub(super) leaders: BTreeMap<Epoch, usize>,
    /// For each epoch, the first server that made it durable as currentEpoch, and the end of its log at that time.
    pub(super) opened: BTreeMap<Epoch, (usize, ProposalId)>,
    /// The highest zxid counter allowed in an epoch.
    pub(super) epoch_len: u32,
    /// Whether all servers write digests.
    pub(super) digests: bool,
    pub(super) exceptions: Exceptions,
}

impl ProposalTree {
    /// Creates an empty tree. `servers` must list the voters first.
    pub(super) fn new(servers: impl Iterator<Item = (Sid, bool)>, quorum: Quorum, digest: u64) -> Self {
        let servers: Vec<Server> = servers
            .map(|(sid, voter)| Server {
                sid,
                voter,
                role: Role::Recovering,
                logged: ROOT,
                durable: ROOT,
                applied: ROOT,
                accepted: 0,
                current: 0,
                acked_epoch: 0,
                newleader: 0,
                synced_epoch: 0,
                has_observed: false,
                leading_since: None,
                has_resumed_timers: false,
                resync: None,
                resync_tip: None,
                resyncs_as_observer: false,
                cut: false,
                snapshot: false,
                is_standalone: false,
                was_standalone: false,
                found: None,
                must_propose_inherited: false,
                corrupted: false,
                log_has_gap: false,
                diverged_undetected: false,
                started_diverged: false,
                diverged_at: None,
                unreported_mismatch: None,
                corrupted_since_start: false,
                failing: false,
                refuses_to_start: false,
                log_failed: None,
                writing: None,
                health: Health::Intact,
                was_repaired: false,
                had_read_errors: false,
                serves: false,
                compared: None,
                expired: BTreeSet::new(),
            })
            .collect();
        let voters = servers.iter().filter(|s| s.voter).count() as u32;
        let root = Entry {
            zxid: Zxid::ZERO,
            hash: 0,
            parent: ROOT,
            depth: 0,
            copies: voters,
            committed: true,
            in_foreign_snapshot: false,
            digest,
            record: Bytes::new(),
            members: 0,
        };
        Self {
            entries: vec![root],
            by_zxid: VecDeque::from([(Zxid::ZERO, ROOT)]),
            tip: ROOT,
            acknowledged: ROOT,
            acknowledged_on_intact_disk: true,
            servers,
            voters,
            majority: quorum.majority_size().map(|majority| majority as u32),
            members: vec![quorum],
            scaling: None,
            active_version: 0,
            reconfig: false,
            joins: false,
            leaders: BTreeMap::new(),
            opened: BTreeMap::new(),
            epoch_len: u32::MAX - 1,
            digests: true,
            exceptions: Exceptions::default(),
        }
    }

    /// Returns the quorum rule of the active configuration.
    pub(super) fn quorum(&self) -> &Quorum {
        &self.members[self.entry(self.tip).members as usize]
    }
    pub(super) fn are_quorum(&self, quorum: &Quorum, includes: impl Fn(&Server) -> bool) -> bool {
        let holds = |quorum: &Quorum| quorum.is_quorum(|n| self.servers.get(n).is_some_and(&includes));
        self.scaling.as_ref().map_or_else(|| holds(quorum), |lists| lists.iter().any(holds))
    }
    /// Records the size of the initial configuration, which the founding server has chosen.
    pub(super) fn found(&mut self, size: usize) {
        self.members[0] = Quorum::plain(size);
    }
    pub(super) fn scale(&mut self, sizes: [usize; 2]) {
        (self.scaling, self.majority) = (Some(sizes.map(Quorum::plain)), None);
    }
    /// Records that a server has activated a configuration. If no committed transaction carries it, ZooKeeper activated it
    /// with NEWLEADER, and it applies to everything after the committed history.
    pub(super) fn activate(&mut self, version: i64, text: &str) {
        if version > self.active_version {
            self.impose(version, text);
        }
    }
    /// Makes a configuration apply to everything after the committed history.
    pub(super) fn impose(&mut self, version: i64, text: &str) {
        self.active_version = version;
        let members = Quorum::of_members(text);
        if members != *self.quorum() {
            self.entries[self.tip as usize].members = self.members.len() as u32;
            self.members.push(members);
        }
    }
    /// Returns whether the servers that satisfy the predicate form a quorum of the active configuration.
    pub(super) fn is_quorum(&self, includes: impl Fn(&Server) -> bool) -> bool {
        self.are_quorum(self.quorum(), includes)
    }
    /// Returns whether the servers that satisfy the predicate can commit this entry. They must form a quorum of the
    /// active configuration, and of every configuration proposed by this entry or its uncommitted ancestors.
    pub(super) fn can_commit(&self, at: ProposalId, includes: impl Fn(&Server) -> bool) -> bool {
        let (mut at, mut last) = (at, u32::MAX);
        loop {
            let e = self.entry(at);
            if e.members != last && !self.are_quorum(&self.members[e.members as usize], &includes) {
                return false;
            }
            if e.committed {
                return true;
            }
            (at, last) = (e.parent, e.members);
        }
    }
    /// Returns whether this entry is durable on a quorum.
    pub(super) fn is_safe(&self, at: ProposalId) -> bool {
        let counted = |majority| self.entry(at).copies >= majority;
        let looked_for = || self.is_quorum(|s| self.contains(s.durable, at));
        self.majority.filter(|_| !self.reconfig).map_or_else(looked_for, counted)
    }
    /// Returns the number of voters on which this entry is durable.
    pub(super) fn copies(&self, at: ProposalId) -> u32 {
        if !self.reconfig {
            return self.entry(at).copies;
        }
        let has = |(n, s): &(usize, &Server)| self.counts(*n) && self.contains(s.durable, at);
        self.servers.iter().enumerate().filter(has).count() as u32
    }
    /// Returns whether server `n` is a voter with a non-zero weight. A voter with weight 0 never leads either.
    pub(super) fn counts(&self, n: usize) -> bool {
        self.quorum().group_and_weight(n).is_some_and(|(_, weight)| weight > 0)
    }
    /// Returns whether server `n` is a voter in its active configuration or in one that its log proposes. Other servers
    /// may know more, so a server that relies on its log needs quorums of all these configurations.
    pub(super) fn may_lead(&self, n: usize) -> bool {
        self.members_in_log(n).any(|members| members.group_and_weight(n).is_some_and(|(_, weight)| weight > 0))
    }
    /// Returns the configuration after each entry in server `n`'s log, from the newest entry back to the last applied
    /// one. An inherited configuration comes first.
    pub(super) fn members_in_log(&self, n: usize) -> impl Iterator<Item = &Quorum> {
        let s = &self.servers[n];
        let before = move |at: &ProposalId| (*at != s.applied && *at != ROOT).then(|| self.entry(*at).parent);
        let logged =
            std::iter::successors(Some(s.logged), before).map(|at| &self.members[self.entry(at).members as usize]);
        inherited::members(self, n).into_iter().chain(logged)
    }
    /// Records whether server `n` is a voter in the configuration `text`, which it has just activated.
    pub(super) fn update_voter(&mut self, n: usize, text: &str) {
        self.servers[n].voter = Quorum::of_members(text).group_and_weight(n).is_some();
    }
    pub(super) fn entry(&self, at: ProposalId) -> &Entry {
        &self.entries[at as usize]
    }
    pub(super) fn zxid(&self, at: ProposalId) -> Zxid {
        self.entry(at).zxid
    }

    /// Returns the proposal with this zxid. `near` is a hint: the entry that probably precedes it.
    pub(super) fn find(&self, zxid: Zxid, near: ProposalId) -> Option<ProposalId> {
        for at in [near + 1, near] {
            if self.entries.get(at as usize).is_some_and(|e| e.zxid == zxid) {
                return Some(at);
            }
        }
        let (found, at) = self.by_zxid[partition_point_from_end(&self.by_zxid, |(z, _)| *z <= zxid).checked_sub(1)?];
        (found == zxid).then_some(at)
    }

    pub(super) fn propose(&mut self, zxid: Zxid, hash: u64, parent: ProposalId, record: Bytes) -> ProposalId {
        let at = self.entries.len() as ProposalId;
        let depth = self.entry(parent).depth + 1;
        let mut members = self.entry(parent).members;
        if let Some(text) = (Record { zxid, payload: record.clone() }).members().filter(|_| self.reconfig) {
            members = self.members.len() as u32;
            self.members.push(Quorum::of_members(&String::from_utf8_lossy(&text)));
        }
        self.entries.push(Entry {
            zxid,
            hash,
            parent,
            depth,
            copies: 0,
            committed: false,
            in_foreign_snapshot: false,
            digest: 0,
            record,
            members,
        });
        let i = partition_point_from_end(&self.by_zxid, |(z, _)| *z <= zxid);
        match i.checked_sub(1).map(|i| &mut self.by_zxid[i]) {
            Some((there, newer)) if *there == zxid => *newer = at,
            _ => self.by_zxid.insert(i, (zxid, at)),
        }
        at
    }

    /// Forgets the proposals after `end`. A standalone server reuses the zxids that it lost in a crash, which no other
    /// process has seen.
    pub(super) fn forget_after(&mut self, end: ProposalId) {
        let last = self.zxid(end);
        let kept = self.by_zxid.partition_point(|(zxid, _)| *zxid <= last);
        for (_, lost) in self.by_zxid.drain(kept..) {
            self.entries[lost as usize].zxid = Zxid::NONE;
        }
    }

    /// Whether the history that ends at `end` contains `at`.
    pub(super) fn contains(&self, end: ProposalId, at: ProposalId) -> bool {
        let depth = self.entry(at).depth;
        let mut end = end;
        while self.entry(end).depth > depth {
            // The committed entries form a single path, so a committed entry contains every committed entry of lower
            // depth.
            if self.entry(end).committed && self.entry(at).committed {
                return true;
            }
            end = self.entry(end).parent;
        }
        end == at
    }

    /// Returns the newest entry at or below `zxid` in the history that ends at `end`.
    pub(super) fn entry_at_or_before(&self, end: ProposalId, zxid: Zxid) -> ProposalId {
        let mut end = end;
        while self.zxid(end) > zxid {
            end = self.entry(end).parent;
        }
        end
    }

    /// Returns the newest committed entry in the history that ends at `end`.
    pub(super) fn last_committed(&self, end: ProposalId) -> ProposalId {
        let mut end = end;
        while !self.entry(end).committed {
            end = self.entry(end).parent;
        }
        end
    }

    /// Returns whether server `n` loses a committed entry if its history ends at `to` instead of `end`.
    pub(super) fn loses_committed(&self, n: usize, end: ProposalId, to: ProposalId) -> bool {
        let (s, had) = (&self.servers[n], self.last_committed(end));
        let keeps = |at| self.entry(self.last_committed(to)).depth >= self.entry(at).depth;
        let before_sync = || s.resync.and(s.resync_tip).map(|tip| self.entry_at_or_before(had, self.zxid(tip)));
        !keeps(had) && !self.exceptions.allow(Exception::ZooKeeperServer, before_sync().is_some_and(keeps))
    }

    /// Returns whether the history that ends at `end` contains every committed transaction.
    pub(super) fn complete(&self, end: ProposalId) -> bool {
        self.last_committed(end) == self.tip
    }

    /// Returns whether this history is committed and all later commits are from epochs above `epoch`. The leader of
    /// `epoch` then had its quorum first but learned of it late, and can commit nothing more.
    pub(super) fn overtaken(&self, end: ProposalId, epoch: Epoch) -> bool {
        let mut at = self.tip;
        while at != end && at != ROOT && self.zxid(at).epoch() > epoch {
            at = self.entry(at).parent;
        }
        at == end
    }

    /// Records that a snapshot left by another implementation contains everything up to `at`.
    pub(super) fn mark_foreign_snapshot(&mut self, mut at: ProposalId) {
        while !self.entry(at).committed {
            self.entries[at as usize].in_foreign_snapshot = true;
            at = self.entry(at).parent;
        }
    }

    /// Returns whether server `n`'s tree may be at an uncommitted entry. That requires that a snapshot left by another
    /// implementation contains the entry, no client can see it, and the log does not end before it.
    pub(super) fn may_load_uncommitted(&self, n: usize, at: ProposalId) -> bool {
        let s = &self.servers[n];
        let held = s.role != Role::Recovering || s.durable == ROOT || self.contains(s.durable, at);
        self.entry(at).in_foreign_snapshot && !s.serves && s.leading_since.is_none() && held
    }

    /// Records that an epoch found on an initial disk began with the empty history.
    pub(super) fn open_before(&mut self, n: usize, epoch: Epoch) {
        self.opened.insert(epoch, (n, ROOT));
    }

    /// Records that server `n`'s durable log ends at `to`, and updates the copy counts.
    pub(super) fn set_durable(&mut self, n: usize, to: ProposalId) {
        let (mut a, mut b) = (self.servers[n].durable, to);
        self.servers[n].durable = to;
        if !self.servers[n].voter || self.reconfig {
            return;
        }
        while a != b {
            if self.entry(a).depth > self.entry(b).depth {
                self.entries[a as usize].copies -= 1;
                a = self.entry(a).parent;
            } else if self.entry(b).depth > self.entry(a).depth {
                self.entries[b as usize].copies += 1;
                b = self.entry(b).parent;
            } else {
                self.entries[a as usize].copies -= 1;
                self.entries[b as usize].copies += 1;
                (a, b) = (self.entry(a).parent, self.entry(b).parent);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::Topology;

    fn tree() -> ProposalTree {
        let servers = [(Sid(1), true), (Sid(2), true), (Sid(3), true), (Sid(4), false)];
        ProposalTree::new(servers.into_iter(), Quorum::plain(3), 7)
    }
    fn z(epoch: Epoch, counter: u32) -> Zxid {
        Zxid::new(epoch, counter)
    }

    #[test]
    fn logs_are_paths() {
        let mut g = tree();
        let a = g.propose(z(1, 1), 1, ROOT, Bytes::new());
        let b = g.propose(z(1, 2), 2, a, Bytes::new());
        let c = g.propose(z(2, 1), 3, a, Bytes::new());
        assert!(g.contains(b, a) && g.contains(c, a) && !g.contains(c, b) && !g.contains(a, b));
        assert_eq!(g.entry_at_or_before(c, z(1, 7)), a);
        assert_eq!(g.find(z(2, 1), ROOT), Some(c));
        g.entries[a as usize].committed = true;
        g.tip = a;
        assert!(g.complete(b) && g.complete(c) && !g.complete(ROOT));
    }

    #[test]
    fn copies_follow_durable_logs_of_voters() {
        let mut g = tree();
        let a = g.propose(z(1, 1), 1, ROOT, Bytes::new());
        let b = g.propose(z(1, 2), 2, a, Bytes::new());
        let c = g.propose(z(2, 1), 3, a, Bytes::new());
        g.set_durable(0, b);
        g.set_durable(1, a);
        g.set_durable(3, b);
        assert_eq!((g.entry(a).copies, g.entry(b).copies), (2, 1));
        g.set_durable(0, c);
        assert_eq!((g.entry(a).copies, g.entry(b).copies, g.entry(c).copies), (2, 0, 1));
        g.set_durable(0, ROOT);
        assert_eq!((g.entry(a).copies, g.entry(c).copies), (1, 0));
    }

    #[test]
    fn hierarchical_quorum_counts_groups_not_servers() {
        let topology =
            Topology { voters: 6, groups: vec!["s1".into(), "s2".into(), "s3,s4,s5,s6".into()], ..Topology::default() };
        let mut g = ProposalTree::new((1..=6).map(|n| (Sid(n), true)), Quorum::of(&topology), 7);
        let a = g.propose(z(1, 1), 1, ROOT, Bytes::new());
        (2..6).for_each(|n| g.set_durable(n, a));
        assert!(!g.is_safe(a), "four of six voters, but only one group");
        g.set_durable(0, a);
        assert!(g.is_safe(a));
        (2..6).for_each(|n| g.set_durable(n, ROOT));
        g.set_durable(1, a);
        assert!(g.is_safe(a), "only two of six voters, but two groups");
    }
}
