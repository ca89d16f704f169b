//! Tests fast leader election exhaustively, on small sets of votes, against the rules of docs/protocol/quorum.md 2.4 to
//! 2.6.
//!
//! [`Model`] is a naive implementation of the rules that recounts a list of votes each time. After each notification,
//! the model and the real implementation must agree on which server would be elected if no more notifications arrived.

use alloc::vec::Vec;

use super::*;
use crate::config::{Ensemble, Member, MemberKind};
use crate::mutant::Mutants;

/// An ensemble. Each entry has the server id, its group (0 for majority quorums), its weight, and whether it is a
/// voter.
type Servers = &'static [(i64, i64, i64, bool)];

const THREE: Servers = &[(1, 0, 1, true), (2, 0, 1, true), (3, 0, 1, true), (4, 0, 1, false)];
const FIVE: Servers = &[(1, 0, 1, true), (2, 0, 1, true), (3, 0, 1, true), (4, 0, 1, true), (5, 0, 1, true)];
/// An ensemble in which the highest id has weight zero.
const WEIGHTED: Servers = &[(1, 1, 1, true), (2, 1, 1, true), (3, 1, 1, true), (4, 1, 0, true)];
const GROUPS: Servers = &[(1, 1, 1, true), (2, 1, 1, true), (3, 2, 2, true), (4, 2, 1, true), (5, 3, 1, true)];

const OBSERVER: i64 = 4;
const NON_MEMBER: i64 = 9;

fn ensemble(servers: Servers) -> Ensemble {
    let members = servers.iter().map(|(sid, group, weight, votes)| Member {
        sid: Sid(*sid),
        quorum: "h:1".into(),
        election: "h:2".into(),
        client: None,
        secure_client: None,
        alternates: Vec::new(),
        kind: if *votes { MemberKind::Participant } else { MemberKind::Observer },
        weight: *weight,
        group: (*group > 0).then_some(*group),
    });
    Ensemble { members: members.collect(), version: 0 }
}

fn verifier(servers: Servers) -> Verifier {
    Verifier::new(&ensemble(servers), Mutants::default())
}

fn is_voter(servers: Servers, sid: i64) -> bool {
    servers.iter().any(|(s, .., votes)| *s == sid && *votes)
}

fn weight(servers: Servers, sid: i64) -> i64 {
    servers.iter().find(|(s, ..)| *s == sid).map_or(0, |(_, _, weight, _)| *weight)
}

/// Returns whether `votes_for` is a majority of the voters or, with groups, holds most of the weight in most of the
/// groups that have any weight (docs/protocol/quorum.md 11).
fn is_quorum(servers: Servers, votes_for: &[i64]) -> bool {
    let voters: Vec<_> = servers.iter().filter(|(.., votes)| *votes).collect();
    let yes = |sid: i64| votes_for.contains(&sid);
    if voters.iter().all(|(_, group, ..)| *group == 0) {
        return 2 * voters.iter().filter(|(sid, ..)| yes(*sid)).count() > voters.len();
    }
    let mut groups: Vec<i64> =
        voters.iter().filter(|(_, _, weight, _)| *weight > 0).map(|(_, group, ..)| *group).collect();
    groups.sort_unstable();
    groups.dedup();
    let weight_of = |group: i64, only: &dyn Fn(i64) -> bool| -> i64 {
        voters.iter().filter(|(sid, g, ..)| *g == group && only(*sid)).map(|(_, _, weight, _)| weight).sum()
    };
    let won = groups.iter().filter(|g| 2 * weight_of(**g, &yes) > weight_of(**g, &|_| true)).count();
    2 * won > groups.len()
}

fn vote(leader: i64, zxid: i64, epoch: Epoch) -> Vote {
    Vote { leader: Sid(leader), zxid: Zxid(zxid), epoch }
}

/// Returns whether vote `new` beats vote `old` by (epoch, zxid, sid). A candidate with weight zero never does.
fn beats(servers: Servers, new: &Vote, old: &Vote) -> bool {
    weight(servers, new.leader.0) > 0
        && (new.epoch > old.epoch
            || (new.epoch == old.epoch
                && (new.zxid > old.zxid || (new.zxid == old.zxid && new.leader.0 > old.leader.0))))
}

/// The reference implementation. It keeps only the latest notification from each voter.
#[derive(Clone)]
struct Model {
    servers: Servers,
    me: i64,
    round: i64,
    initial: Vote,
    proposal: Vote,
    notifications: Vec<ReceivedNotification>,
    joined: Option<i64>,
}

const fn is_settled(n: &ReceivedNotification) -> bool {
    matches!(n.state, VoterState::Following | VoterState::Leading)
}

impl Model {
    fn new(servers: Servers, me: i64, own: Vote, round: i64) -> Self {
        Self { servers, me, round, initial: own, proposal: own, notifications: Vec::new(), joined: None }
    }

    fn receive(&mut self, n: &ReceivedNotification) {
        if !is_voter(self.servers, n.sid.0) || !is_voter(self.servers, n.vote.leader.0) {
            return;
        }
        let looking = n.state == VoterState::Looking;
        if (looking && n.round < self.round) || n.state == VoterState::Observing {
            return;
        }
        self.notifications.retain(|m| m.sid != n.sid);
        self.notifications.push(*n);
        if looking && n.round > self.round {
            // A server that has just started loses a tie against the sender.
            let yields = self.round == 1 && n.vote.leader == n.sid;
            let own = if yields { Vote { leader: NO_CANDIDATE, ..self.initial } } else { self.initial };
            self.round = n.round;
            self.proposal = if self.adopts(&n.vote, &own) { n.vote } else { self.initial };
        } else if looking && self.adopts(&n.vote, &self.proposal) {
            self.proposal = n.vote;
        } else if is_settled(n) {
            self.join(n);
        }
    }

    /// Returns whether vote `new` replaces vote `old`. A server votes for itself only with its actual history.
    fn adopts(&self, new: &Vote, old: &Vote) -> bool {
        (new.leader.0 != self.me || *new == self.initial) && beats(self.servers, new, old)
    }

    /// Joins a leader that reports LEADING and has a quorum that either agrees on its epoch or elected it in the
    /// current round.
    fn join(&mut self, n: &ReceivedNotification) {
        let leader = n.vote.leader;
        let leads = self.notifications.iter().any(|m| m.sid == leader && m.state == VoterState::Leading);
        let followers = || self.notifications.iter().filter(|m| is_settled(m) && m.vote.leader == leader);
        let is_quorum = |sids: Vec<i64>| is_quorum(self.servers, &sids);
        let of_epoch = is_quorum(followers().filter(|m| m.vote.epoch == n.vote.epoch).map(|m| m.sid.0).collect());
        let of_round = is_quorum(followers().filter(|m| m.round == self.round).map(|m| m.sid.0).collect());
        if leads && leader.0 != self.me && (of_epoch || (n.round == self.round && of_round)) {
            self.joined = Some(leader.0);
        }
    }

    /// Returns the server that is elected if no more notifications arrive.
    fn elected(&self) -> Option<i64> {
        let same = |m: &&ReceivedNotification| m.round == self.round && m.vote == self.proposal;
        let mut supporters: Vec<i64> = self.notifications.iter().filter(same).map(|m| m.sid.0).collect();
        supporters.push(self.me);
        self.joined.or_else(|| is_quorum(self.servers, &supporters).then_some(self.proposal.leader.0))
    }
}

/// The real implementation, and the leader that it has joined.
#[derive(Clone)]
struct Real {
    fle: FastLeaderElection,
    joined: Option<i64>,
}

/// A time in ms by which every finalise wait has ended.
const LATE: Millis = 1_000_000;

impl Real {
    fn new(servers: Servers, me: i64, own: Vote, round: i64) -> Self {
        let mut fle = FastLeaderElection::new(Sid(me), verifier(servers), &Timing::default());
        for _ in 0..round {
            fle.look(0, OwnHistory { zxid: own.zxid, epoch: own.epoch, damaged: false, empty: false });
        }
        Self { fle, joined: None }
    }
    fn receive(&mut self, n: &ReceivedNotification) -> Reaction {
        let reaction = self.fle.on_notification(0, n);
        if let Reaction::Join(d) = reaction {
            self.joined = Some(d.leader.0);
        }
        reaction
    }
    fn elected(&self) -> Option<i64> {
        self.joined.or_else(|| self.fle.clone().conclude(LATE, |_| false).map(|d| d.leader.0))
    }
}

fn arrival(sid: i64, state: VoterState, vote: Vote, round: i64) -> ReceivedNotification {
    ReceivedNotification { sid: Sid(sid), state, vote, round, version: 2 }
}

const STATES: [VoterState; 4] =
    [VoterState::Looking, VoterState::Following, VoterState::Leading, VoterState::Observing];

/// Returns every notification from server `sid` for all states, the given leaders, two epochs, two zxids and three
/// rounds.
fn notifications(sid: i64, leaders: &[i64]) -> Vec<ReceivedNotification> {
    let mut all = Vec::new();
    for state in STATES {
        for leader in leaders {
            for (epoch, zxid) in [(1, 1), (1, 2), (2, 1), (2, 2)] {
                all.extend((1..=3).map(|round| arrival(sid, state, vote(*leader, zxid, epoch), round)));
            }
        }
    }
    all
}

/// Feeds the same notifications to the model and the real implementation, and checks that they agree after each one.
fn compare(servers: Servers, me: i64, own: Vote, round: i64, received: &[ReceivedNotification]) -> Option<i64> {
    let mut model = Model::new(servers, me, own, round);
    let mut real = Real::new(servers, me, own, round);
    for (i, n) in received.iter().enumerate() {
        model.receive(n);
        real.receive(n);
        let (want, got) = (model.elected(), real.elected());
        assert_eq!(want, got, "server {me}, {own:?} in round {round}, received {:#?}", &received[..=i]);
        if model.joined.is_some() || real.joined.is_some() {
            return got;
        }
        let announced = real.fle.announcement();
        assert_eq!(
            (announced.round, announced.vote),
            (model.round, model.proposal),
            "server {me} received {:#?}",
            &received[..=i]
        );
    }
    real.elected()
}

#[test]
fn three_voters_match_model_for_every_pair_of_notifications() {
    let (mut cases, mut elections) = (0, 0);
    // Test the lowest and the highest id. The middle one adds no new case.
    for (me, a, b) in [(1, 2, 3), (3, 1, 2)] {
        let (first, second) = (notifications(a, &[1, 2, 3]), notifications(b, &[1, 2, 3]));
        for (own, round) in [(vote(me, 1, 1), 1), (vote(me, 2, 1), 2), (vote(me, 1, 2), 2)] {
            for x in &first {
                for y in &second {
                    for received in [[*x, *y], [*y, *x]] {
                        cases += 1;
                        elections += usize::from(compare(THREE, me, own, round, &received).is_some());
                    }
                }
            }
        }
    }
    assert_eq!(cases, 2 * 3 * 144 * 144 * 2);
    assert!(elections > cases / 10, "{elections} of {cases}");
}

#[test]
fn latest_notification_replaces_earlier_ones() {
    let few = |sid| {
        let kept = |n: &ReceivedNotification| n.round < 3 && n.vote.zxid.0 == n.vote.epoch && n.vote.leader.0 != 1;
        notifications(sid, &[1, 2, 3]).into_iter().filter(kept).collect::<Vec<_>>()
    };
    let mut cases = 0;
    for x in few(2) {
        for y in few(3) {
            for z in few(2) {
                cases += 1;
                compare(THREE, 1, vote(1, 1, 1), 1, &[x, y, z]);
            }
        }
    }
    assert_eq!(cases, 32 * 32 * 32);
}

#[test]
fn five_voters_and_groups_match_model() {
    let mut cases = 0;
    for servers in [FIVE, GROUPS, WEIGHTED] {
        let others: Vec<i64> = servers.iter().map(|s| s.0).filter(|sid| *sid != 2).collect();
        // Each server is silent, votes for the best candidate or itself, or has left LOOKING, in this round or the
        // previous one.
        let kinds = |sid: i64, best: i64| {
            let settled = if sid == best { VoterState::Leading } else { VoterState::Following };
            [
                None,
                Some(arrival(sid, VoterState::Looking, vote(best, 2, 2), 2)),
                Some(arrival(sid, VoterState::Looking, vote(sid, 1, 2), 2)),
                Some(arrival(sid, VoterState::Looking, vote(best, 2, 2), 1)),
                Some(arrival(sid, settled, vote(best, 2, 2), 2)),
                Some(arrival(sid, settled, vote(best, 1, 3), 1)),
            ]
        };
        for best in servers.iter().map(|s| s.0) {
            for number in 0..6_usize.pow(others.len() as u32) {
                let chosen =
                    others.iter().enumerate().map(|(i, sid)| kinds(*sid, best)[number / 6_usize.pow(i as u32) % 6]);
                let received: Vec<ReceivedNotification> = chosen.flatten().collect();
                let backwards: Vec<ReceivedNotification> = received.iter().rev().copied().collect();
                for received in [received, backwards] {
                    cases += 1;
                    compare(servers, 2, vote(2, 1, 2), 2, &received);
                }
            }
        }
    }
    assert_eq!(cases, 2 * (5 * 6_usize.pow(4) * 2 + 4 * 6_usize.pow(3)));
}

/// Non-voters get a response, but their votes have no effect, and they are never elected.
#[test]
fn observers_and_non_members_do_not_count() {
    let mut cases = 0;
    let mut all: Vec<ReceivedNotification> =
        [OBSERVER, NON_MEMBER].iter().flat_map(|sid| notifications(*sid, &[1, 3, 4, 9])).collect();
    all.extend([2, 3].iter().flat_map(|sid| notifications(*sid, &[OBSERVER, NON_MEMBER])));
    for n in &all {
        for voter in notifications(3, &[3]) {
            let own = vote(1, 1, 1);
            let (mut with, mut without) = (Real::new(THREE, 1, own, 1), Real::new(THREE, 1, own, 1));
            without.receive(&voter);
            let reaction = with.receive(n);
            let asks = n.state == VoterState::Looking && [OBSERVER, NON_MEMBER].contains(&n.sid.0);
            assert_eq!(reaction, if asks { Reaction::Answer(n.sid) } else { Reaction::Nothing }, "{n:?}");
            with.receive(&voter);
            with.receive(n);
            assert_eq!(with.elected(), without.elected(), "{n:?} with {voter:?}");
            assert_eq!(with.fle.announcement().vote, without.fle.announcement().vote);
            assert!(with.elected().is_none_or(|leader| is_voter(THREE, leader)));
            cases += 1;
        }
    }
    assert_eq!(cases, (2 * 192 + 2 * 96) * 48);
}

/// A voter counts once, however many notifications it sends and whatever they contain.
#[test]
fn each_voter_counts_once() {
    let mut cases = 0;
    for first in notifications(2, &[1, 2, 3]) {
        for again in notifications(2, &[1, 2, 3]) {
            let mut real = Real::new(FIVE, 1, vote(1, 1, 1), 1);
            for n in [first, again, first, again] {
                real.receive(&n);
                assert_eq!(real.elected(), None, "two of five: {first:?} {again:?}");
            }
            cases += 1;
        }
    }
    assert_eq!(cases, 144 * 144);
}

#[test]
fn votes_are_totally_ordered() {
    let mut cases = 0;
    for servers in [THREE, WEIGHTED] {
        let real = FastLeaderElection::new(Sid(1), verifier(servers), &Timing::default());
        let mut votes = Vec::new();
        for leader in servers.iter().filter(|s| s.3).map(|s| s.0) {
            for epoch in 0..3 {
                votes.extend((0..3).map(|zxid| vote(leader, zxid, epoch)));
            }
        }
        for a in &votes {
            for b in &votes {
                assert_eq!(real.is_better(a, b), beats(servers, a, b), "{a:?} {b:?}");
                assert!(!(real.is_better(a, b) && real.is_better(b, a)), "antisymmetric: {a:?} {b:?}");
                let weighted = weight(servers, a.leader.0) > 0 && weight(servers, b.leader.0) > 0;
                assert!(!weighted || a == b || real.is_better(a, b) || real.is_better(b, a), "total: {a:?} {b:?}");
                for c in &votes {
                    cases += 1;
                    let chain = real.is_better(a, b) && real.is_better(b, c);
                    assert!(!chain || real.is_better(a, c), "transitive: {a:?} {b:?} {c:?}");
                }
            }
        }
    }
    assert_eq!(cases, 27_usize.pow(3) + 36_usize.pow(3));
}

/// Any two quorums share a voter, so with one vote each, at most one leader is elected.
#[test]
fn any_two_quorums_intersect() {
    for servers in [THREE, FIVE, WEIGHTED, GROUPS] {
        let v = verifier(servers);
        let sets: Vec<u32> = (0..1 << servers.len()).collect();
        let members = |set: u32| servers.iter().enumerate().filter(move |(i, _)| set >> i & 1 == 1).map(|(_, s)| s.0);
        let quorum = |set: u32| {
            let mut tally = Tally::new();
            members(set).for_each(|sid| {
                tally.add(&v, Sid(sid));
                tally.add(&v, Sid(sid));
            });
            assert_eq!(tally.is_quorum(&v), is_quorum(servers, &members(set).collect::<Vec<_>>()), "{set:b}");
            tally.is_quorum(&v)
        };
        let quorums: Vec<u32> = sets.iter().copied().filter(|set| quorum(*set)).collect();
        assert!(!quorums.is_empty());
        for a in &quorums {
            for b in &quorums {
                assert!(members(a & b).any(|sid| is_voter(servers, sid)), "{a:b} and {b:b}");
            }
            assert!(sets.iter().all(|more| quorums.contains(&(a | more))), "a superset of a quorum is a quorum");
        }
    }
}

/// Runs a whole election among the servers in `up`.
fn elect(servers: Servers, up: &[i64], own: &[Vote], rounds: &[i64]) -> Vec<Option<i64>> {
    let mut all: Vec<Real> =
        up.iter().zip(own).zip(rounds).map(|((sid, own), round)| Real::new(servers, *sid, *own, *round)).collect();
    exchange(&mut all);
    all.iter().map(Real::elected).collect()
}

/// Lets each server send its vote, and delivers notifications in FIFO order until none are left.
fn exchange(all: &mut [Real]) {
    let up: Vec<i64> = all.iter().map(|real| real.fle.me.0).collect();
    let announced = |r: &Real| {
        let a = r.fle.announcement();
        arrival(r.fle.me.0, a.state, a.vote, a.round)
    };
    let mut queue: alloc::collections::VecDeque<(usize, ReceivedNotification)> = alloc::collections::VecDeque::new();
    for (i, r) in all.iter().enumerate() {
        queue.extend((0..up.len()).filter(|j| *j != i).map(|j| (j, announced(r))));
    }
    while let Some((to, n)) = queue.pop_front() {
        match all[to].receive(&n) {
            Reaction::Broadcast => {
                let announced = announced(&all[to]);
                queue.extend((0..up.len()).filter(|j| *j != to).map(|j| (j, announced)));
            }
            Reaction::Answer(sid) => {
                let at = up.iter().position(|s| *s == sid.0).expect("the sender is up");
                queue.push_back((at, announced(&all[to])));
            }
            Reaction::Nothing | Reaction::Join(_) => {}
        }
    }
}

#[test]
fn running_server_with_newest_history_wins() {
    const HISTORIES: [(Epoch, i64); 4] = [(1, 1), (1, 2), (2, 1), (2, 2)];
    let mut cases = 0;
    for servers in [THREE, FIVE, WEIGHTED, GROUPS] {
        let voters: Vec<i64> = servers.iter().filter(|s| s.3).map(|s| s.0).collect();
        for set in 1..1_u32 << voters.len() {
            let up: Vec<i64> = (0..voters.len()).filter(|i| set >> i & 1 == 1).map(|i| voters[i]).collect();
            for number in 0..4_usize.pow(up.len() as u32) {
                let history = |i: usize| HISTORIES[number / 4_usize.pow(i as u32) % 4];
                let own: Vec<Vote> = up.iter().enumerate().map(|(i, s)| vote(*s, history(i).1, history(i).0)).collect();
                let mut best: Option<&Vote> = None;
                for v in own.iter().filter(|v| weight(servers, v.leader.0) > 0) {
                    best = best.filter(|b| beats(servers, b, v)).or(Some(v));
                }
                let winner = best.filter(|_| is_quorum(servers, &up)).map(|v| v.leader.0);
                for skew in 0..2 {
                    let rounds: Vec<i64> = (0..up.len()).map(|i| 1 + (i as i64 * skew) % 3).collect();
                    let got = elect(servers, &up, &own, &rounds);
                    for (sid, got) in up.iter().zip(got) {
                        assert_eq!(got, winner, "{own:?} in {rounds:?}: s{sid}");
                    }
                    cases += 1;
                }
            }
        }
    }
    assert_eq!(cases, 2 * (124 + 3124 + 624 + 3124));
}

/// What lowers a voter in [`every_standing_elects_a_leader_with_all_that_its_quorum_has`].
#[derive(Clone, Copy, PartialEq, Debug)]
enum Condition {
    Healthy,
    Restarted,
    SlowDisk,
    WasSilent,
    FailedTerms,
    /// It is empty, and waits for the history of server 1.
    SetAside,
    Empty,
    Damaged,
    DamagedWithLogEnd,
}

impl Condition {
    const ALL: [Self; 9] = [
        Self::Healthy,
        Self::Restarted,
        Self::SlowDisk,
        Self::WasSilent,
        Self::FailedTerms,
        Self::SetAside,
        Self::Empty,
        Self::Damaged,
        Self::DamagedWithLogEnd,
    ];

    const fn is_intact(self) -> bool {
        !matches!(self, Self::SetAside | Self::Empty | Self::Damaged | Self::DamagedWithLogEnd)
    }

    fn look(self, me: i64, zxid: Zxid) -> Real {
        let mut real = Real::new(THREE, me, vote(me, zxid.0, 1), i64::from(self != Self::Restarted));
        let (fle, empty) = (&mut real.fle, matches!(self, Self::SetAside | Self::Empty));
        fle.circumstances = Circumstances {
            restricted_to: (self == Self::SetAside).then_some(Sid(1)),
            damaged_log_end: (self == Self::DamagedWithLogEnd).then_some((1, zxid)),
            reports_history: false,
            avoided_leader: None,
            accepted_epoch: 1,
            has_slow_disk: self == Self::SlowDisk,
        };
        match self {
            Self::WasSilent => fle.note_silent_term(),
            Self::FailedTerms => (0..2).for_each(|_| fle.count_failed_term()),
            _ => {}
        }
        let (zxid, epoch) = if empty { (Zxid::ZERO, 0) } else { (zxid, 1) };
        fle.look(0, OwnHistory { zxid, epoch, damaged: !self.is_intact() && !empty, empty });
        real
    }
}

/// Each of three voters is down, or has any condition and one of two histories. The first result is checked, and then
/// the result after every withdrawal has ended.
#[test]
fn every_standing_elects_a_leader_with_all_that_its_quorum_has() {
    let states = || Condition::ALL.into_iter().flat_map(|it| [1, 2].map(|zxid| Some((it, Zxid(zxid))))).chain([None]);
    let mut cases = 0;
    for states in states().flat_map(|a| states().flat_map(move |b| states().map(move |c| [a, b, c]))) {
        let up = || (1..).zip(states).filter_map(|(sid, state)| Some((sid, state?.0, state?.1)));
        let intact = || up().filter(|(_, condition, _)| condition.is_intact());
        let Some(newest) = intact().map(|(.., zxid)| zxid).max() else { continue };
        let mut all: Vec<Real> = up().map(|(sid, condition, zxid)| condition.look(sid, zxid)).collect();
        for now in [0, LATE / 2] {
            all.iter_mut().for_each(|real| _ = real.fle.resend_due(now));
            (0..2).for_each(|_| exchange(&mut all));
            let winners: Vec<i64> = all.iter().filter_map(Real::elected).collect();
            assert!(winners.iter().all(|winner| *winner == winners[0]), "{states:?} elect {winners:?}");
            let Some(&winner) = winners.first() else {
                assert!(now == 0 || intact().count() < 2, "{states:?} elect no leader");
                continue;
            };
            let (condition, zxid) = states[winner as usize - 1].expect("the winner is up");
            if condition == Condition::Empty && now == 0 {
                // All voters with data have withdrawn. The winner knows of that data, so it starts no epoch (`Census`).
                let has_heard = all.iter().any(|it| it.fle.me.0 == winner && it.fle.has_heard_of_transactions());
                let stands = |(_, it, _): (_, _, _)| matches!(it, Condition::Healthy | Condition::Restarted);
                assert!(has_heard && !up().any(stands), "{states:?} elect {winner}");
                continue;
            }
            assert!(condition.is_intact(), "{states:?} elect {winner}");
            // An empty voter counts only if no absent one can have more.
            let is_covered = |(_, condition, own): &(i64, Condition, Zxid)| match condition {
                Condition::Damaged => false,
                Condition::Empty | Condition::SetAside => up().count() == 3,
                _ => *own <= zxid,
            };
            assert!(up().filter(is_covered).count() >= 2, "{states:?} elect {winner}");
            let has_eager_equal = up().any(|(_, it, own)| it == Condition::Healthy && own == newest);
            assert!(!has_eager_equal || now > 0 || zxid == newest, "{states:?} elect {winner}");
            let has_withdrawn = !matches!(condition, Condition::Healthy | Condition::Restarted);
            let is_awaited = winner == 1 && up().any(|(_, it, _)| it == Condition::SetAside);
            assert!(!has_withdrawn || is_awaited || (now > 0 && !has_eager_equal), "{states:?} elect {winner}");
            cases += 1;
        }
    }
    assert!(cases > 5000, "{cases}");
}

/// The same comparison detects the planted bugs in the election rules.
#[test]
#[cfg(feature = "mutants")]
fn planted_election_bugs_are_detected() {
    use crate::mutant::Planted;

    let diverges = |servers: Servers, mutant: Planted, own: Vote, received: &[ReceivedNotification]| {
        let mut real = Real::new(servers, 1, own, 1);
        real.fle.verifier = Verifier::new(&ensemble(servers), Mutants::planted(mutant));
        real.fle.look(0, OwnHistory { zxid: own.zxid, epoch: own.epoch, damaged: false, empty: false });
        let mut model = Model::new(servers, 1, own, 2);
        received.iter().any(|n| {
            model.receive(n);
            real.receive(n);
            model.elected() != real.elected() || model.proposal != real.fle.announcement().vote
        })
    };
    let mut all = notifications(2, &[1, 2, 3]);
    all.extend(notifications(OBSERVER, &[1, 2, 3, OBSERVER]));
    for (servers, mutant) in [
        (THREE, Planted::HalfOfTheVotersIsAQuorum),
        (FIVE, Planted::DuplicateAcksCount),
        (THREE, Planted::VotesOrderedByIdAcrossEpochs),
        (THREE, Planted::LateJoinerCountsOwnRoundOnly),
        (THREE, Planted::ObserverIsElected),
    ] {
        let detected = all.iter().any(|x| {
            notifications(3, &[3]).iter().any(|y| {
                let own = [vote(1, 1, 1), vote(1, 1, 2)];
                own.iter()
                    .any(|own| diverges(servers, mutant, *own, &[*x, *y]) || diverges(servers, mutant, *own, &[*x, *x]))
            })
        });
        assert!(detected, "{mutant:?}");
    }
}
