//! The situations of runs: which servers take part, what an operator does to them, and which faults are scripted.

use super::{initial, one_of, stream};
use crate::base::names::host_name;
use crate::base::rng::{Purpose, Stream};
use crate::spec::generate::boost_ops;
use crate::spec::generate::kinds::Kind;
use crate::spec::generate::scripts::{self, members};
use crate::spec::{Budget, FaultKind, Generator, HealedQuorum, RunSpec, Target, Timing};

/// What sets a run apart. Situations exclude each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::spec::generate) enum Situation {
    Plain,
    /// The quorum is hierarchical, sometimes with weights.
    Groups,
    ObserverMasters,
    /// One server has a wrong password, or none.
    Impostor,
    /// The servers start with histories that differ.
    InitialDisks,
    /// Some servers are ZooKeeper.
    Mixed,
    /// The observers behind observer masters are ZooKeeper.
    MixedObservers,
    /// An operator changes the size of the ensemble by editing its files.
    Scaling,
    /// The servers manage their own membership, while the desired size changes and disks are lost.
    Join,
    /// More disks are destroyed than the ensemble tolerates.
    LostDisks,
    /// An operator continues from one server with `quorate members force`.
    ForcedMembers,
    /// Clients reconfigure the ensemble at random, with this operation of the mix.
    Reconfig(&'static str),
    MixedReconfig,
    /// Listed faults bring about what random ones almost never do.
    Scripted(Script),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::spec::generate) enum Script {
    InterruptChange,
    ReplaceOne,
    NeedNewVoter,
    ChangeTwice,
    UnloggedActivation,
    ShrinkQuorum,
    NoisyElection,
    TransferWithPausedFollower,
    DivergedObserver,
    DivergedObserverMaster,
}

/// Each situation with the number of seeds that have it, of every [`CYCLE`] consecutive ones.
const SHARES: &[(Situation, u64)] = &[
    (Situation::Plain, 13),
    (Situation::Groups, 4),
    (Situation::ObserverMasters, 3),
    (Situation::Impostor, 2),
    (Situation::InitialDisks, 2),
    (Situation::Mixed, 2),
    (Situation::MixedObservers, 1),
    (Situation::Scaling, 2),
    (Situation::LostDisks, 1),
    (Situation::ForcedMembers, 1),
    (Situation::Reconfig("members"), 4),
    (Situation::Reconfig("joins"), 1),
    (Situation::Reconfig("weights"), 2),
    (Situation::Reconfig("ports"), 1),
    (Situation::MixedReconfig, 1),
    (Situation::Scripted(Script::InterruptChange), 2),
    (Situation::Scripted(Script::ReplaceOne), 3),
    (Situation::Scripted(Script::NeedNewVoter), 1),
    (Situation::Scripted(Script::ChangeTwice), 1),
    (Situation::Scripted(Script::UnloggedActivation), 1),
    (Situation::Scripted(Script::ShrinkQuorum), 1),
    (Situation::Scripted(Script::NoisyElection), 1),
    (Situation::Scripted(Script::TransferWithPausedFollower), 1),
    (Situation::Scripted(Script::DivergedObserver), 1),
    (Situation::Scripted(Script::DivergedObserverMaster), 1),
];
const CYCLE: u64 = 53;
/// The share of plain runs, per thousand, that become [`Situation::Join`].
const JOIN_PERMILLE: u64 = 200;
/// The share of the other plain runs with faults, per thousand, that an operator takes over.
const OPERATOR_PERMILLE: u64 = 250;
/// Neighbouring seeds are this far apart in the table, so that a short range of seeds is varied too.
const STRIDE: u64 = 20;

/// The fault period that a script needs.
const SCRIPT_TICKS: i64 = 40;
/// The session timeouts with which clients outlast the elections of a script.
const SCRIPT_SESSION_MS: [i64; 2] = [1000, 1500];
/// The fault period in which an isolated server enters read-only mode, and serves for a while.
const READ_ONLY_TICKS: i64 = 42;
/// The time that an operator takes for one size of the ensemble.
const SCALING_STEP_TICKS: i64 = 25;
/// The time for one desired size. The next one often comes before the ensemble has reached it.
const JOIN_STEP_TICKS: i64 = 12;

impl Situation {
    /// Situations take turns, because chance would leave a rare one out of a short campaign.
    pub(super) fn of(seed: u64, kind: Kind) -> Self {
        let mut turns = SHARES.iter().flat_map(|(situation, share)| (0..*share).map(|_| *situation));
        match turns.nth((seed % CYCLE * STRIDE % CYCLE) as usize).expect("the shares add up to the cycle") {
            calm @ (Self::Groups | Self::ObserverMasters) => calm,
            _ if kind == Kind::Service => Self::Plain,
            Self::Plain if Stream::new(seed, Purpose::Join, 1).permille(JOIN_PERMILLE) => Self::Join,
            situation => situation,
        }
    }

    /// Returns whether the run of `seed` is left to an operator instead.
    pub(super) fn has_operator(self, seed: u64) -> bool {
        let is_drawn = Stream::new(seed, Purpose::Join, 3).permille(OPERATOR_PERMILLE);
        self == Self::Plain && Kind::of(seed) != Kind::Service && is_drawn
    }

    /// Returns whether the number of servers and their roles are free for features to change.
    pub(super) const fn is_open(self) -> bool {
        matches!(self, Self::Plain | Self::Groups | Self::InitialDisks | Self::Reconfig(_))
    }

    pub(super) const fn is_scripted(self) -> bool {
        matches!(self, Self::Scripted(_))
    }

    /// Chooses the servers, and the operations and faults that depend on them.
    pub(super) fn choose_servers(self, spec: &mut RunSpec) {
        let s = &mut stream(spec, "servers");
        match self {
            Self::Plain => {}
            Self::Groups => groups(s, spec),
            Self::ObserverMasters => observer_masters(s, spec),
            Self::Impostor => impostor(s, spec),
            Self::InitialDisks => initial::draw(s, spec),
            Self::Mixed => mixed(s, spec),
            Self::MixedObservers => {
                observer_masters(s, spec);
                spec.topology.zookeeper = (spec.topology.voters as usize..spec.servers()).map(host_name).collect();
                boost_ops(spec.seed, spec, &[("sync", 30), ("set", 20)]);
                spec.faults.hostile = false;
            }
            Self::Scaling => scaling(s, spec),
            Self::Join => join(s, spec),
            Self::LostDisks => lost_disks(s, spec),
            Self::ForcedMembers => {
                enable_reconfiguration(s, spec);
                spec.topology.forced_members = true;
                spec.topology.next_files = false;
            }
            Self::Reconfig(op) => reconfigure(s, spec, op),
            Self::MixedReconfig => {
                reconfigure(s, spec, "joins");
                mixed(s, spec);
            }
            Self::Scripted(Script::InterruptChange) => reconfigure(s, spec, "members"),
            Self::Scripted(
                Script::ReplaceOne
                | Script::NeedNewVoter
                | Script::ChangeTwice
                | Script::UnloggedActivation
                | Script::ShrinkQuorum,
            ) => enable_reconfiguration(s, spec),
            Self::Scripted(_) => (spec.topology.voters, spec.faults.hostile) = (3, false),
        }
    }

    /// Adapts the faults and the length that the run's kind has chosen.
    pub(super) fn stage(self, spec: &mut RunSpec) {
        let s = &mut stream(spec, "stage");
        match self {
            Self::Scaling => {
                // The operator waits until all servers serve.
                lengthen(spec, SCALING_STEP_TICKS * spec.topology.scaling.len() as i64);
                spec.faults.generate.truncate(s.index(3));
                spec.faults.generate.iter_mut().for_each(|random| random.rate_per_h = random.rate_per_h.div_ceil(3));
            }
            Self::Join => {
                lengthen(spec, JOIN_STEP_TICKS * spec.topology.scaling.len() as i64);
                // This fault may set leaderServes=no, and the leader may be the only server.
                spec.faults.generate.retain(|random| random.kind != FaultKind::Reconfigure);
                spec.faults.generate.iter_mut().for_each(|random| random.rate_per_h = random.rate_per_h.div_ceil(2));
            }
            Self::Scripted(script) => script.stage(s, spec),
            _ if spec.topology.read_only && spec.kind() != Kind::Service => lengthen(spec, READ_ONLY_TICKS),
            _ => {}
        }
    }
}

impl Script {
    fn stage(self, s: &mut Stream, spec: &mut RunSpec) {
        let default = Timing::default();
        lengthen(spec, SCRIPT_TICKS);
        spec.timing.sync_limit = default.sync_limit;
        spec.timing.session_ms = SCRIPT_SESSION_MS;
        spec.timing.init_limit = spec.timing.init_limit.max(default.init_limit);
        spec.faults.explicit.clear();
        // Random faults usually change the leader before the script needs it. A script says here whether it bears them.
        spec.faults.swarm = s.permille(250);
        match self {
            Self::InterruptChange => {
                spec.checks.core = HealedQuorum::AllButOne;
                let change = s.between(1, 3);
                members::interrupt_change(s, spec, change);
            }
            Self::ReplaceOne => members::replace_one(s, spec),
            Self::NeedNewVoter => members::need_new_voter(s, spec),
            Self::ChangeTwice => {
                spec.topology.next_files = true;
                members::change_twice(s, spec);
            }
            Self::UnloggedActivation => members::unlogged_activation(s, spec),
            Self::ShrinkQuorum => members::shrink_quorum_during_sync(s, spec),
            Self::NoisyElection => scripts::noisy_election(spec),
            Self::TransferWithPausedFollower => scripts::transfer_with_paused_follower(s, spec),
            Self::DivergedObserver => scripts::diverge_observer(s, spec),
            Self::DivergedObserverMaster => scripts::diverge_observer_master(s, spec),
        }
        spec.faults.generate.truncate(usize::from(spec.faults.swarm));
    }
}

/// Makes the fault period at least `ticks` long, for about the same number of operations.
pub(in crate::spec::generate) fn lengthen(spec: &mut RunSpec, ticks: i64) {
    let (timing, load) = (&mut spec.timing, &mut spec.workload.generate);
    let ticks = ticks.max(timing.fault_ticks);
    load.rate = (i64::from(load.rate) * timing.fault_ticks / ticks).max(1) as u32;
    timing.max_ticks += ticks - timing.fault_ticks;
    timing.fault_ticks = ticks;
}

/// Deals the voters into groups, and gives some of them a weight other than 1. The first of a group keeps its weight.
fn groups(s: &mut Stream, spec: &mut RunSpec) {
    let small = [(3, 1), (4, 1), (5, 1), (4, 2), (4, 3), (5, 3), (5, 3), (6, 3)];
    let (voters, count) = if s.permille(60) { (9, 3) } else { one_of(s, &small) };
    let mut order: Vec<usize> = (0..voters).collect();
    s.shuffle(&mut order);
    let topology = &mut spec.topology;
    topology.voters = voters as u32;
    topology.observers = u32::from(voters < 5 && s.permille(300));
    for group in 0..count {
        let names: Vec<String> = order.iter().skip(group).step_by(count).map(|n| host_name(*n)).collect();
        for name in &names[1..] {
            topology.weights.extend(s.permille(400).then(|| (name.clone(), one_of(s, &[0, 0, 2, 3]))));
        }
        topology.groups.push(names.join(","));
    }
}

fn observer_masters(s: &mut Stream, spec: &mut RunSpec) {
    let topology = &mut spec.topology;
    topology.voters = 3;
    topology.observers = one_of(s, &[1, 1, 2, 2, 3]);
    topology.observer_masters = true;
}

/// The impostor is the last server: an observer, or else a voter that the quorum can spare.
fn impostor(s: &mut Stream, spec: &mut RunSpec) {
    let topology = &mut spec.topology;
    topology.quorum_logins = true;
    topology.impostor = true;
    topology.anonymous_impostor = s.permille(500);
    (topology.voters, topology.observers) = one_of(s, &[(3, 0), (5, 0), (3, 1), (3, 1), (3, 2)]);
    spec.disk.budget = Budget::GoodQuorum;
}

fn mixed(s: &mut Stream, spec: &mut RunSpec) {
    spec.topology.voters = spec.topology.voters.max(3);
    let mut order: Vec<usize> = (0..spec.servers()).collect();
    s.shuffle(&mut order);
    order.truncate(s.between(1, order.len() as u64 - 1) as usize);
    order.sort_unstable();
    spec.topology.zookeeper = order.into_iter().map(host_name).collect();
    spec.topology.next_files = false;
    spec.faults.hostile = false;
    boost_ops(spec.seed, spec, &[("sync", 10)]);
}

/// The ensemble grows, often from a standalone server, and sometimes shrinks again. A clumsy operator adds several
/// servers at once.
fn scaling(s: &mut Stream, spec: &mut RunSpec) {
    let sizes: [&[u32]; 9] =
        [&[1, 2, 3], &[1, 2, 3], &[1, 2], &[2, 3, 4], &[3, 4, 5], &[3, 4, 3], &[5, 4, 3], &[1, 3], &[3, 5]];
    let topology = &mut spec.topology;
    topology.scaling = one_of(s, &sizes).to_vec();
    topology.voters = topology.scaling.iter().copied().fold(0, u32::max);
    topology.observers = 0;
    spec.faults.hostile = false;
    spec.checks.core = HealedQuorum::All;
}

/// Half of the runs keep three servers or more, so that two of them can lose their disks.
fn join(s: &mut Stream, spec: &mut RunSpec) {
    let sizes: &[u32] = if s.permille(500) { &[3, 3, 4, 5, 5] } else { &[1, 1, 2, 3, 3, 5] };
    let topology = &mut spec.topology;
    topology.reconfig = true;
    topology.scaling = (0..s.between(2, 5)).map(|_| one_of(s, sizes)).collect();
    topology.voters = topology.scaling.iter().copied().fold(3, u32::max);
    topology.observers = 0;
    spec.disk.budget = Budget::OneGoodCopy;
    spec.faults.hostile = false;
    spec.checks.core = HealedQuorum::All;
    spec.checks.operator = false;
}

fn lost_disks(s: &mut Stream, spec: &mut RunSpec) {
    spec.disk.budget = Budget::Unlimited;
    spec.faults.hostile = false;
    for kind in [FaultKind::Wipe, FaultKind::BitRot, FaultKind::LoseSnapshots, FaultKind::PowerCutAll] {
        let random = Generator::new(kind, s.log_between(500, 4000));
        spec.faults.generate.push(Generator { on: Target::Voters, hold_ticks: [1, 8], ..random });
    }
}

/// Every configuration keeps three voters or more, so it tolerates the loss of one disk.
fn enable_reconfiguration(s: &mut Stream, spec: &mut RunSpec) {
    let topology = &mut spec.topology;
    topology.reconfig = true;
    topology.next_files = s.permille(250);
    (topology.voters, topology.observers) =
        one_of(s, &[(3, 1), (3, 1), (3, 1), (3, 1), (3, 1), (3, 2), (3, 2), (3, 2), (3, 3), (5, 1)]);
    spec.disk.budget = Budget::GoodQuorum;
    spec.faults.hostile = false;
    spec.checks.core = HealedQuorum::All;
}

/// Only one client is the super user, so the weights are high.
fn reconfigure(s: &mut Stream, spec: &mut RunSpec, op: &'static str) {
    enable_reconfiguration(s, spec);
    spec.topology.clients = spec.topology.clients.min(3);
    boost_ops(spec.seed, spec, &[(op, s.between(6, 24) as u32), ("edge", 4)]);
    // `joins` relies on the first three servers, which `members` may remove.
    if op != "joins" {
        boost_ops(spec.seed, spec, &[("members", 4)]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_fill_the_cycle() {
        assert_eq!(SHARES.iter().map(|(_, share)| share).sum::<u64>(), CYCLE);
    }

    #[test]
    fn the_first_seeds_have_every_situation() {
        for (situation, _) in SHARES {
            assert!((0..130).any(|seed| Situation::of(seed, Kind::of(seed)) == *situation), "{situation:?}");
        }
    }
}
