//! Checks that still apply when faults exceed the fault model. U6: a server stops or reports an error, and never
//! diverges silently. U2: a server never applies a transaction that no leader proposed.
//!
//! These checks start with the first fault beyond the model. On every apply, across restarts, the same record must
//! produce the same tree on every server, or one of the servers must report a mismatch. This costs O(log applied). Only
//! records that carry a tree digest count, because a server cannot detect divergence otherwise. Records are identified
//! by zxid and hash: servers that have forgotten an epoch, or whose ensemble has split, may use an epoch twice. Under
//! one leader a zxid is enough, so the final trees of servers that have synced with the same leader are compared too.
//!
//! The only other check applies when two servers share an id: no leader may be established by counting both.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::event::{Event, Health, Port, Role};
use quorate_core::ids::{Epoch, Sid, Zxid};

use super::proposals::{ProposalTree, Server};
use super::{Checked, broken, broken_by};
use crate::check::fact::EarlierFact;
use crate::check::fact::Kind;
use crate::check::observe::Obs;
use crate::spec::Fault;
use crate::spec::quorum::Quorum;

/// A server's reported state after the last record that carried a tree digest.
#[derive(Clone, Copy, Debug, Default)]
struct ServerState {
    zxid: Zxid,
    digest: u64,
    /// The number of records with a tree digest applied since the server started or its tree was replaced.
    compared: u32,
    /// Whether the server has ever reported damage or a digest mismatch, including before a restart.
    reported: bool,
    /// Whether the server is in recovery. It reports on its log only after it has read all of it.
    recovering: bool,
    /// The leader that the server has last elected since it started.
    leader: Option<Sid>,
    /// Whether the server has that leader's history.
    is_synced: bool,
    /// Set if a record produced a different tree on another server. One of the two servers must report it.
    divergence: Option<Divergence>,
}

/// A record that produced different trees on two servers.
#[derive(Clone, Copy, Debug)]
struct Divergence {
    zxid: Zxid,
    digest: u64,
    other: usize,
    others: u64,
    /// The number of records with a tree digest that this server has applied since, including the diverging one.
    compared: u32,
}

/// The maximum number of applied records to remember. Runs beyond the fault model are short.
const MAX_REMEMBERED_RECORDS: usize = 10_000;

/// The number of records with a tree digest within which a divergence must be reported. The first one already reveals
/// it.
const REPORT_WITHIN_RECORDS: u32 = 3;

/// The state of the checks that apply beyond the fault model.
#[derive(Clone, Debug)]
pub(super) struct BeyondModel {
    servers: BTreeMap<usize, ServerState>,
    /// Maps each machine that runs with another server's id to that server.
    identities: BTreeMap<usize, usize>,
    /// The quorum rule, over server ids.
    quorum: Quorum,
    /// For each epoch above `floor`, the ids that have acknowledged NEWLEADER.
    joined: BTreeMap<Epoch, BTreeSet<usize>>,
    /// The highest epoch that began while the regular checks were active.
    floor: Epoch,
    /// Whether a duplicate server id is the only fault beyond the model, so no message to a leader was lost or
    /// fabricated.
    check_distinct_ids: bool,
    /// Whether a clone has just started, which is the reason of the next [`Obs::Outside`].
    is_cloning: bool,
    /// Whether every transaction carries a tree digest. Without digests, a log cannot reveal a gap between two epochs.
    pub(super) digests: bool,
    /// For each record (zxid and hash), the resulting tree digest and the first server that applied it.
    trees: BTreeMap<(Zxid, u64), (u64, usize)>,
    /// The zxid and hash of every proposed record.
    proposed: BTreeSet<(Zxid, u64)>,
    /// Whether the network still delivers bytes unchanged, so that a server logs only what its leader sent.
    network_reliable: bool,
}

impl BeyondModel {
    pub(super) fn new(proposals: &ProposalTree, identities: &BTreeMap<usize, usize>, network_reliable: bool) -> Self {
        let leaders = proposals.servers.iter().filter(|s| s.role == Role::Leading && !s.is_standalone);
        let leader = leaders.max_by_key(|s| s.current).map(|s| s.sid);
        let state = |s: &Server| {
            let (recovering, reported) = (s.role == Role::Recovering, s.health != Health::Intact);
            ServerState { recovering, reported, leader, is_synced: !s.is_standalone, ..ServerState::default() }
        };
        Self {
            servers: proposals.servers.iter().map(state).enumerate().collect(),
            identities: identities.clone(),
            quorum: proposals.quorum().clone(),
            joined: BTreeMap::new(),
            floor: proposals.servers.iter().map(|s| s.accepted.max(s.acked_epoch)).max().unwrap_or(0),
            // A clone leaves the fault model at once, so it is the first fault beyond it.
            check_distinct_ids: identities.iter().any(|(node, of)| node != of),
            is_cloning: false,
            digests: proposals.digests,
            trees: BTreeMap::new(),
            proposed: proposals.entries.iter().map(|e| (e.zxid, e.hash)).collect(),
            network_reliable,
        }
    }

    pub(super) fn observe(&mut self, what: &Obs<'_>) -> Checked {
        match what {
            Obs::Server { node, event } => {
                self.event(*node, event)?;
                return self.count(*node, event);
            }
            Obs::Stopped { node, .. } => {
                // A report stays valid across restarts, because a snapshot of a diverged tree does not record the
                // divergence.
                let reported = self.servers.get(node).is_some_and(|s| s.reported);
                self.servers.insert(*node, ServerState { reported, recovering: true, ..ServerState::default() });
            }
            Obs::Started { digests, .. } => self.digests &= *digests,
            Obs::Cloned { node, of } => {
                self.identities.insert(*node, *of);
                self.is_cloning = node != of;
            }
            Obs::Outside { .. } => self.check_distinct_ids &= std::mem::take(&mut self.is_cloning),
            Obs::Fault(fault) => {
                self.network_reliable &= match fault.fault() {
                    Fault::Corrupt { port } => port == Port::Election,
                    other => !matches!(other, Fault::Lose { .. } | Fault::Duplicate { .. } | Fault::Replay),
                };
            }
            Obs::End => return self.check_final_state(),
            _ => {}
        }
        Ok(())
    }

    /// Checks that a leader is established by a quorum of distinct ids, however many servers share them.
    fn count(&mut self, n: usize, event: &Event) -> Checked {
        let (Event::NewLeaderAcked { epoch, .. } | Event::Established { epoch, .. }) = event else { return Ok(()) };
        let id = self.identities.get(&n).copied().unwrap_or(n);
        if *epoch <= self.floor || !self.check_distinct_ids || self.quorum.group_and_weight(id).is_none() {
            return Ok(());
        }
        let joined = self.joined.entry(*epoch).or_default();
        joined.insert(id);
        if matches!(event, Event::Established { .. }) && !self.quorum.is_quorum(|id| joined.contains(&id)) {
            let ids: Vec<usize> = joined.iter().map(|id| id + 1).collect();
            let first = format!("server {} is established as leader of epoch {epoch}", id + 1);
            return broken(
                "Z1",
                first,
                format!("only the server ids {ids:?} have acknowledged it, which is not a quorum"),
            );
        }
        Ok(())
    }

    fn event(&mut self, n: usize, event: &Event) -> Checked {
        let s = self.servers.entry(n).or_default();
        match event {
            Event::Proposed { zxid, hash, .. } => _ = self.proposed.insert((*zxid, *hash)),
            Event::Applied { zxid, hash, digest, compared } => {
                if *compared {
                    (s.zxid, s.digest) = (*zxid, *digest);
                    s.compared += 1;
                }
                if self.network_reliable && !self.proposed.contains(&(*zxid, *hash)) {
                    let first = format!("server {} applies {zxid} with hash {hash:#x}", n + 1);
                    return broken("U2", first, "no leader proposed that transaction".into());
                }
                if self.digests && *compared {
                    self.compare(n, (*zxid, *hash), *digest);
                    return self.overdue(n, REPORT_WITHIN_RECORDS);
                }
            }
            Event::TreeReplaced { zxid, digest } => {
                (s.zxid, s.digest, s.compared) = (*zxid, *digest, 0);
                s.divergence = None;
            }
            Event::DigestMismatch { .. } => s.reported = true,
            Event::Elected { leader, .. } => (s.leader, s.is_synced) = (Some(*leader), false),
            Event::NewLeaderAcked { .. } | Event::Established { .. } => s.is_synced = s.leader.is_some(),
            Event::Recovered { health, .. } => {
                s.recovering = false;
                s.reported |= *health != Health::Intact;
            }
            _ => {}
        }
        Ok(())
    }

    /// Records whether the same record produced a different tree on another server, and counts the records that server
    /// `n` has applied since.
    fn compare(&mut self, n: usize, record: (Zxid, u64), digest: u64) {
        let (others, other) = *self.trees.entry(record).or_insert((digest, n));
        if self.trees.len() > MAX_REMEMBERED_RECORDS {
            self.trees.pop_first();
        }
        let Some(s) = self.servers.get_mut(&n) else { return };
        if others != digest && s.divergence.is_none() {
            s.divergence = Some(Divergence { zxid: record.0, digest, other, others, compared: 0 });
        }
        if let Some(divergence) = &mut s.divergence {
            divergence.compared += 1;
        }
    }

    /// Fails if server `n` has applied `limit` records since its tree diverged and neither server has reported it.
    fn overdue(&self, n: usize, limit: u32) -> Checked {
        let Some(s) = self.servers.get(&n) else { return Ok(()) };
        let (exempt, Some(divergence)) = (s.reported || s.recovering, s.divergence) else { return Ok(()) };
        if exempt
            || divergence.compared < limit
            || self.servers.get(&divergence.other).is_some_and(|other| other.reported)
        {
            return Ok(());
        }
        let Divergence { zxid, digest, other, others, .. } = divergence;
        let first = format!("server {} has tree digest {digest:#x} after {zxid}", n + 1);
        let second =
            format!("server {} has {others:#x} after the same record, and neither reports a mismatch", other + 1);
        broken_by("U6", first, second, EarlierFact::about(Kind::Applied, zxid.0).at(other))
    }

    fn check_final_state(&self) -> Checked {
        if !self.digests {
            return Ok(());
        }
        for n in self.servers.keys().copied() {
            self.overdue(n, 1)?;
        }
        let is_comparable = |s: &ServerState| s.compared >= REPORT_WITHIN_RECORDS && !s.reported && s.is_synced;
        let candidates: Vec<(&usize, &ServerState)> = self.servers.iter().filter(|(_, s)| is_comparable(s)).collect();
        for (i, (a, x)) in candidates.iter().enumerate() {
            for (b, y) in &candidates[i + 1..] {
                if (x.leader, x.zxid) == (y.leader, y.zxid) && x.digest != y.digest {
                    let first = format!("server {} has tree digest {:#x} at {}", *a + 1, x.digest, x.zxid);
                    let second = format!("server {} has {:#x}, and neither reports a mismatch", *b + 1, y.digest);
                    return broken_by("U6", first, second, EarlierFact::about(Kind::Applied, y.zxid.0).at(**b));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::{At, FaultSpec};

    fn five() -> BeyondModel {
        let proposals = ProposalTree::new((1..=5).map(|n| (Sid(n), true)), Quorum::plain(5), 0);
        BeyondModel::new(&proposals, &BTreeMap::from([(2, 1)]), true)
    }
    fn establish(outside: &mut BeyondModel, followers: &[usize]) -> Checked {
        let last_logged = Zxid::new(1, 1);
        for node in followers {
            let event = Event::NewLeaderAcked { epoch: 2, last_logged };
            outside.observe(&Obs::Server { node: *node, event: &event })?;
        }
        outside.observe(&Obs::Server { node: 0, event: &Event::Established { epoch: 2, last_logged } })
    }

    #[test]
    fn duplicate_id_counts_once() {
        assert!(establish(&mut five(), &[1, 3]).is_ok());
        assert_eq!(
            establish(&mut five(), &[1, 2]).map_err(|b| b.invariant),
            Err("Z1"),
            "both machines have server id 2"
        );
        let mut own = five();
        assert!(own.observe(&Obs::Cloned { node: 2, of: 2 }).is_ok());
        assert!(establish(&mut own, &[1, 2]).is_ok(), "the machine has its own id again");
    }

    fn disk() -> BeyondModel {
        let mut proposals = ProposalTree::new((1..=3).map(|n| (Sid(n), true)), Quorum::plain(3), 0);
        proposals.servers.iter_mut().for_each(|s| s.role = Role::Following);
        BeyondModel::new(&proposals, &BTreeMap::new(), true)
    }
    fn sees(outside: &mut BeyondModel, node: usize, event: Event) -> Option<&'static str> {
        outside.observe(&Obs::Server { node, event: &event }).err().map(|b| b.invariant)
    }
    /// Makes server `node` apply the record with this counter, resulting in this tree digest.
    fn apply(outside: &mut BeyondModel, node: usize, counter: u32, digest: u64) -> Option<&'static str> {
        sees(
            outside,
            node,
            Event::Applied { zxid: Zxid::new(1, counter), hash: counter.into(), digest, compared: true },
        )
    }
    /// Returns checks in which server 0 has proposed and applied five records.
    fn history() -> BeyondModel {
        let mut outside = disk();
        for n in 1..=5 {
            let event = Event::Proposed { zxid: Zxid::new(1, n), hash: n.into(), record: bytes::Bytes::new() };
            assert_eq!(sees(&mut outside, 0, event), None);
            assert_eq!(apply(&mut outside, 0, n, 100 + u64::from(n)), None);
        }
        outside
    }
    const MISMATCH: Event = Event::DigestMismatch { zxid: Zxid(1), ours: 1, theirs: 2 };

    #[test]
    fn unreported_divergence_violates_u6() {
        let mut silent = history();
        let found: Vec<_> = (1..=5).map(|n| apply(&mut silent, 1, n, 200 + u64::from(n))).collect();
        assert_eq!(
            found[..3],
            [None, None, Some("U6")],
            "divergence is detected even though server 0 is further ahead"
        );

        for reporter in [0, 1] {
            let mut reported = history();
            assert_eq!(apply(&mut reported, 1, 1, 201), None);
            assert_eq!(sees(&mut reported, reporter, MISMATCH), None);
            assert!(
                (2..=5).all(|n| apply(&mut reported, 1, n, 200).is_none()),
                "server {reporter} reported the mismatch"
            );
        }
        let mut same = history();
        assert!((1..=5).all(|n| apply(&mut same, 1, n, 100 + u64::from(n)).is_none()));
        assert!(same.observe(&Obs::End).is_ok());
    }

    #[test]
    fn divergence_is_undetectable_until_a_record_carries_a_digest() {
        let mut outside = history();
        assert!((1..=3).all(|n| apply(&mut outside, 1, n, 100 + u64::from(n)).is_none()));
        let event = Event::Applied { zxid: Zxid::new(1, 4), hash: 4, digest: 200, compared: false };
        assert_eq!(sees(&mut outside, 1, event), None);
        assert!(outside.clone().observe(&Obs::End).is_ok());
        assert_eq!(apply(&mut outside, 1, 5, 200), None, "the server can still report the mismatch in this step");
        assert!(outside.observe(&Obs::End).is_err());
    }

    #[test]
    fn divergence_may_be_reported_after_a_restart() {
        let mut outside = history();
        assert_eq!(apply(&mut outside, 1, 1, 201), None);
        let how = crate::check::observe::Down::Kill;
        assert!(outside.observe(&Obs::Stopped { node: 1, how }).is_ok());
        assert!((1..=5).all(|n| apply(&mut outside, 1, n, 200).is_none()), "the server is still recovering");
        let (zxid, health) = (Zxid::new(1, 5), Health::Damaged);
        let event = Event::Recovered { last_logged: zxid, applied: zxid, accepted_epoch: 1, current_epoch: 1, health };
        assert_eq!(sees(&mut outside, 1, event), None);
        assert!(outside.observe(&Obs::End).is_ok());
    }

    #[test]
    fn a_fork_violates_u6_once_it_has_synced_with_the_same_leader() {
        let mut outside = history();
        let sync = Event::NewLeaderAcked { epoch: 2, last_logged: Zxid::new(1, 5) };
        let elect = |leader| Event::Elected { leader: Sid(leader), took_ms: 0 };
        let mut end_after = |node, event| {
            assert_eq!(sees(&mut outside, node, event), None);
            outside.observe(&Obs::End).map_err(|b| b.invariant)
        };
        assert_eq!((end_after(0, elect(1)), end_after(0, sync.clone())), (Ok(()), Ok(())));
        assert_eq!((end_after(1, elect(3)), end_after(1, sync.clone())), (Ok(()), Ok(())));
        for n in 3..=5 {
            let (zxid, hash) = (Zxid::new(1, n), u64::from(n) + 10);
            assert_eq!(end_after(2, Event::Proposed { zxid, hash, record: bytes::Bytes::new() }), Ok(()));
            assert_eq!(end_after(1, Event::Applied { zxid, hash, digest: 200, compared: true }), Ok(()));
        }
        assert_eq!(end_after(1, elect(1)), Ok(()), "the leader can still refuse it");
        assert_eq!(end_after(1, sync), Err("U6"));
    }

    #[test]
    fn applying_an_unproposed_record_violates_u2() {
        let mut outside = history();
        assert_eq!(apply(&mut outside, 1, 6, 106), Some("U2"));
        let repeats = FaultSpec::of(1, At::Us { us: 0 }, Fault::Duplicate { permille: 1 });
        assert!(outside.observe(&Obs::Fault(&repeats)).is_ok());
        assert_eq!(apply(&mut outside, 1, 6, 106), None, "a faulty network can deliver anything");
    }

    #[test]
    fn ids_are_not_counted_after_other_faults() {
        let mut outside = five();
        assert!(outside.observe(&Obs::Outside { why: "bytes were lost" }).is_ok());
        assert!(establish(&mut outside, &[1, 2]).is_ok());
    }
}
