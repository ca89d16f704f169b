//! Checks liveness after healing: L1 a leader is elected, L2 every server follows it, L3 writes commit, L4 the servers
//! converge, L5 abandoned sessions expire, and L7 there is no livelock.
//!
//! The run loop calls these checks after faults have stopped and the healed quorum is running and connected. Each costs
//! O(servers).

use quorate_core::event::Health;
use quorate_core::ids::SessionId;

use super::proposals::{ROOT, Server};
use super::{BrokenInvariant, Checks};
use crate::check::fact::EarlierFact;
use crate::check::fact::Kind;
use crate::check::trigger::Exception;
use crate::spec::FaultKind;

/// The counters at the time of healing, from which progress is measured.
#[derive(Clone, Debug, Default)]
pub(super) struct Healed {
    leaders_established: u64,
    writes: u64,
    commits: u64,
    /// For each server, the number of election rounds since it last had a leader.
    rounds: Vec<u32>,
    /// The number of reconfigurations before healing.
    reconfigs: u64,
    /// The number of leaders that a knob has made step down since healing.
    step_downs: u64,
    healed: bool,
}

/// The maximum number of leaders that may be established after healing (L7).
const MAX_LEADERS: u64 = 3;

/// The maximum number of consecutive election rounds without a leader on a healed server (L7). The highest count in
/// 1,500 seeds was 29, and the time limit of L1 allows about 100.
const MAX_ELECTION_ROUNDS: u32 = 80;

/// The election rounds of a learner that loses its leader: its own, and the later one that the others have reached.
const ROUNDS_PER_LEADER_CHANGE: u32 = 2;

impl Healed {
    pub(super) const fn stepped_down(&mut self) {
        self.step_downs += 1;
    }

    /// Records that a leader has used up its zxid counter. Simulated epochs can be shorter than a synchronisation, so a
    /// correct learner may need new elections after each of them.
    pub(super) fn epoch_exhausted(&mut self) {
        for rounds in &mut self.rounds {
            *rounds = rounds.saturating_sub(ROUNDS_PER_LEADER_CHANGE);
        }
    }
}

#[doc(hidden)]
impl Checks {
    /// Records that the fault period is over.
    pub fn healed(&mut self) {
        self.healed = Healed {
            leaders_established: self.leaders_established,
            writes: self.clients.writes,
            commits: self.commits,
            rounds: vec![0; self.proposals.servers.len()],
            reconfigs: self.reconfigs,
            step_downs: 0,
            healed: true,
        };
    }

    /// Records that server `n` starts an election round.
    pub(super) fn election(&mut self, n: usize) {
        if let Some(rounds) = self.healed.rounds.get_mut(n) {
            *rounds += 1;
        }
    }

    /// Records that server `n` leads or follows an established leader.
    pub(super) fn settled(&mut self, n: usize) {
        if let Some(rounds) = self.healed.rounds.get_mut(n) {
            *rounds = 0;
        }
    }

    /// Returns the first liveness property that the healed servers in `core` do not yet satisfy, if any. `writing`
    /// tells whether clients are still sending writes.
    #[must_use]
    pub fn owed(&self, core: &[usize], writing: bool) -> Option<BrokenInvariant> {
        let g = &self.proposals;
        let violation = |invariant, happened: String, known: String| {
            Some(BrokenInvariant { invariant, happened, known, earlier: Some(EarlierFact::any(Kind::Healed)) })
        };
        // Each exhausted zxid counter ends an epoch, and each reconfiguration may need a new leader.
        let enough = MAX_LEADERS + self.healed.step_downs + self.reconfigs - self.healed.reconfigs
            + (self.commits - self.healed.commits).div_ceil(u64::from(g.epoch_len.max(1)));
        let n = self.leaders_established - self.healed.leaders_established;
        if self.healed.healed && n > MAX_LEADERS && !g.exceptions.allow(Exception::PlannedElection, n <= enough) {
            return violation(
                "L7",
                format!("{n} leaders have been established since the faults were healed"),
                format!("at most {enough} should be needed"),
            );
        }
        let leader =
            core.iter().filter(|n| g.servers[**n].leading_since.is_some()).max_by_key(|n| g.servers[**n].synced_epoch);
        // A corrupted acceptedEpoch is still binding. An observer with such an epoch waits for a newer one, because no
        // leader steps down for an observer.
        let newest = leader.map_or(0, |n| g.servers[*n].synced_epoch);
        let locked_out = |s: &Server| !s.voter && s.corrupted && s.accepted > newest;
        // A server with a corrupt disk may exit on every start, as long as it reports the problem (U3).
        let is_excused = |s: &Server| g.exceptions.allow(Exception::CorruptDisk, s.refuses_to_start || locked_out(s));
        let rounds = |n: &usize| self.healed.rounds.get(*n).copied().unwrap_or(0);
        if let Some(n) = core.iter().find(|n| rounds(n) > MAX_ELECTION_ROUNDS && !is_excused(&g.servers[**n])) {
            let happened =
                format!("server {} has started {} election rounds without finding a leader", n + 1, rounds(n));
            return violation("L7", happened, format!("at most {MAX_ELECTION_ROUNDS} should be needed"));
        }
        let Some(leader) = leader else {
            let roles: Vec<String> =
                core.iter().map(|n| format!("s{} is still {}", g.servers[*n].sid, g.servers[*n].role.name())).collect();
            return violation("L1", "a leader should have been established by now".into(), roles.join(", "));
        };
        let (sid, epoch) = (g.servers[*leader].sid, g.servers[*leader].synced_epoch);
        for n in core.iter().filter(|n| *n != leader) {
            let s = &g.servers[*n];
            if (s.synced_epoch != epoch || !s.serves) && !is_excused(s) {
                let known = format!("it should be synced with server {sid}, the leader of epoch {epoch}");
                return violation(
                    "L2",
                    format!("server {} is {} in epoch {}", s.sid, s.role.name(), s.synced_epoch),
                    known,
                );
            }
        }
        if writing && self.healed.healed && self.clients.writes == self.healed.writes {
            let known = format!("server {sid} is the established leader of epoch {epoch}");
            return violation("L3", "no write has been answered since the faults were healed".into(), known);
        }
        for n in core {
            let s = &g.servers[*n];
            if s.applied != g.tip && !is_excused(s) {
                let known = format!("the last committed zxid is {}", g.zxid(g.tip));
                return violation(
                    "L4",
                    format!("server {} has only applied up to {}", s.sid, g.zxid(s.applied)),
                    known,
                );
            }
        }
        None
    }

    /// Returns the reason why the healed quorum cannot recover, if it needs data or servers that are unavailable to it.
    pub(super) fn inconclusive_reason(&self, core: &[usize]) -> Option<String> {
        let g = &self.proposals;
        let tip = g.zxid(g.tip);
        if !core.iter().any(|n| g.counts(*n) && g.contains(g.servers[*n].durable, g.tip)) {
            return Some(format!("no voter in the healed quorum has the committed transaction {tip}"));
        }
        // An empty server counts only if no server has data. A corrupted vote can announce data that does not exist,
        // and an empty server remembers that. An epoch without proposals is not data, unless a damaged server cannot
        // tell what it had. With `--join`, any damaged server may have had data.
        let data = g.entries.len() > 1
            || self.injected.contains(&FaultKind::Corrupt)
            || (g.joins && g.servers.iter().any(|s| s.health == Health::Damaged))
            || g.servers.iter().any(|s| s.current > 0 && (s.corrupted || s.health == Health::Damaged));
        // A server that refuses to start because of its disk does not take part in elections.
        let available = |s: &Server| !s.refuses_to_start && core.iter().any(|n| g.servers[*n].sid == s.sid);
        // ZooKeeper cannot tell its leader of the file `initialize`, so without a history it always looks empty.
        let health = |s: &Server| {
            let is_blank = self.zookeepers.contains(&s.sid) && s.current == 0 && s.durable == ROOT;
            if is_blank && s.health == Health::Intact { Health::Empty } else { s.health }
        };
        let trustworthy = |s: &Server| match health(s) {
            Health::Intact => available(s),
            Health::Empty => !data && available(s),
            Health::Damaged | Health::Doubtful => false,
        };
        // A damaged server's former contents are unknown. An empty server waits for a leader if other servers have
        // data.
        let usable = |s: &Server| match health(s) {
            Health::Intact => available(s),
            // A ZooKeeper leader never counts a doubtful server (docs/protocol/storage.md 10).
            Health::Doubtful => available(s) && self.zookeepers.is_empty(),
            Health::Empty => !data && available(s),
            Health::Damaged => false,
        };
        let trusted = g.servers.iter().filter(|s| s.voter && trustworthy(s)).count();
        if !g.is_quorum(trustworthy) && !g.servers.iter().filter(|s| s.voter).all(usable) {
            return Some(format!(
                "only {trusted} voters in the healed quorum can trust their disks, and not all voters are available"
            ));
        }
        // The server with the newest history needs quorums of both the old and the new configuration, unless it knows
        // that the reconfiguration has completed.
        let history = |n: &usize| (g.servers[*n].current, g.zxid(g.servers[*n].logged));
        let able = || core.iter().filter(|n| g.reconfig && usable(&g.servers[**n]) && g.may_lead(**n));
        let newest = able().map(history).max()?;
        let sides = || able().filter(|n| history(n) == newest).flat_map(|n| g.members_in_log(*n));
        let votes = |n: usize| sides().any(|members| members.group_and_weight(n).is_some());
        let voter_missing = || g.servers.iter().enumerate().any(|(n, s)| votes(n) && !usable(s));
        // An observer does not learn of a proposal that makes it a voter, and ZooKeeper does not ask for its vote.
        let counts = |s: &Server| trustworthy(s) && (s.voter || !s.has_observed || self.zookeepers.is_empty());
        (sides().any(|members| !g.are_quorum(members, counts)) && voter_missing()).then(|| {
            "the old or new configuration of a pending reconfiguration has too few voters that can trust their \
             disks, and not all voters are available"
                .to_owned()
        })
    }

    /// Checks L5: returns a violation for a session that is still alive although it should have expired. The caller
    /// decides which sessions are `in_use`.
    #[must_use]
    pub(crate) fn undying(&self, in_use: impl Fn(SessionId) -> bool) -> Option<BrokenInvariant> {
        let session = self.model.sessions().find(|s| !in_use(*s))?;
        Some(BrokenInvariant {
            invariant: "L5",
            happened: format!(
                "session {session} (timeout {} ms) is still alive",
                self.model.timeout(session).unwrap_or(0)
            ),
            known: "it has been idle for longer than its timeout plus two expiry intervals".into(),
            earlier: Some(EarlierFact::any(Kind::Healed)),
        })
    }
}
