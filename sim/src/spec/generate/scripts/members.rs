//! Scripted reconfigurations, with faults that are timed to hit in the middle of one.

use crate::base::names::{host_name, names};
use crate::base::rng::{Purpose, Stream};
use crate::spec::effect::Effect;
use crate::spec::generate::boost_ops;
use crate::spec::{At, Budget, Dist, ExplicitOp, FaultKind, FaultSpec, HealedQuorum, RunSpec, When};

/// Enables reconfiguration, and disables the features that assume a fixed set of voters.
fn enable_reconfiguration(s: &mut Stream, spec: &mut RunSpec) {
    let top = &mut spec.topology;
    top.reconfig = true;
    top.super_digest = true;
    top.forgetful_observers = false;
    top.groups.clear();
    top.weights.clear();
    top.initial.clear();
    top.voters = [3, 3, 3, 5][s.index(4)];
    top.observers = s.between(1, 3) as u32;
    spec.disk.budget = Budget::GoodQuorum;
    spec.faults.hostile = false;
    spec.checks.core = HealedQuorum::All;
}

/// Generates the most common operations under load: a new server replaces a voter, a voter is added, or a voter changes
/// its address. A server crashes in the middle of the reconfiguration.
pub(in crate::spec::generate) fn replace_one(s: &mut Stream, spec: &mut RunSpec) {
    let voters = spec.topology.voters as usize;
    let mut before: Vec<char> = (0..spec.servers()).map(|n| if n < voters { 'v' } else { '-' }).collect();
    let mut after = before.clone();
    let leaves = s.index(voters);
    after[voters] = 'v';
    let mut shape = Stream::new(spec.seed, Purpose::Spec, 68);
    let grows = shape.permille(500);
    if !grows {
        after[leaves] = '-';
    }
    let (was_member, moves) = [(true, false), (false, true), (false, false), (false, false)][shape.index(4)];
    if was_member {
        // The joining server starts as a voter with weight 0, and the leaving server stays as one.
        before[voters] = '0';
        after[leaves] = if grows { 'v' } else { '0' };
    } else if moves {
        // Prefer the lowest id, because all other servers connect back to it in an election.
        after.clone_from(&before);
        after[if shape.permille(600) { 0 } else { leaves }] = 'V';
    }
    request_reconfigs(s, spec, &[&String::from_iter(before), &String::from_iter(after)]);
    spec.checks.core = HealedQuorum::AllButOne;
    // Swarm faults usually change the leader before the listed faults trigger, so some runs omit them.
    spec.faults.swarm = shape.permille(600);
    if moves && shape.permille(700) {
        miss_change(s, spec, 2);
    } else if grows && voters == 3 && !was_member && shape.permille(300) {
        abandon_change(s, spec, 2);
    } else if (grows || was_member) && shape.permille(700) {
        stagger(s, spec, 2);
    } else {
        interrupt_change(s, spec, 2);
    }
}

/// Returns the point at which `node` logs reconfiguration number `change`.
fn logs_change(node: &str, change: u64) -> At {
    At::Effect { node: node.into(), effect: Effect::LogMembers.name().into(), n: change, when: When::After }
}

/// Returns a fault that kills `node` for `hold_ms`, or permanently if that is `None`.
fn kill(id: u32, at: At, node: &str, hold_ms: Option<u64>) -> FaultSpec {
    FaultSpec {
        node: Some(node.into()),
        hold_ms: hold_ms.map(|ms| ms as i64),
        ..FaultSpec::new(id, at, FaultKind::Kill)
    }
}

/// Makes the super user request the first configuration early in the run, and the others later, back to back.
fn request_reconfigs(s: &mut Stream, spec: &mut RunSpec, members: &[&str]) {
    // The last client is the super user.
    let (client, later) = (spec.topology.clients, s.between(12, 16) as i64);
    spec.workload.explicit.extend(members.iter().enumerate().map(|(i, roles)| ExplicitOp {
        client,
        at: At::Tick { tick: if i == 0 { 8 } else { later } },
        op: "reconfig".into(),
        path: (*roles).into(),
        data: String::new(),
        flags: String::new(),
        version: -1,
        parts: Vec::new(),
    }));
}

/// Requests two reconfigurations back to back, and kills the followers when they receive the second, possibly before
/// the first is in their files. The followers restart before their leader.
pub(in crate::spec::generate) fn change_twice(s: &mut Stream, spec: &mut RunSpec) {
    spec.topology.voters = 3;
    spec.topology.observers = 1;
    spec.faults.swarm = s.permille(250);
    spec.workload.generate.pipeline = 1;
    request_reconfigs(s, spec, &["vvv-", "vvvo", "vvvv"]);
    spec.faults.explicit.extend([
        kill(11, logs_change("s1", 3), "s1", Some(s.log_between(100, 1000))),
        kill(12, logs_change("s2", 3), "s2", Some(s.log_between(100, 1000))),
        kill(10, At::After { after: 12, ticks: 1 }, "s3", Some(s.between(2000, 4000))),
    ]);
}

/// Adds a voter to three, and kills the leader permanently during the reconfiguration, so that no election can finish
/// without the new voter. Unconstrained runs rarely reach this state.
pub(in crate::spec::generate) fn need_new_voter(s: &mut Stream, spec: &mut RunSpec) {
    let with_weightless_voter = s.permille(300);
    spec.topology.voters = 3;
    spec.topology.observers = if with_weightless_voter { 2 } else { 1 };
    spec.checks.core = HealedQuorum::AllButOne;
    spec.faults.swarm = s.permille(250);
    if with_weightless_voter {
        request_reconfigs(s, spec, &["vvv0o", "vvv0v"]);
        strand_weightless(s, spec, 2);
    } else {
        request_reconfigs(s, spec, &["vvv-", "vvvv"]);
        stagger(s, spec, 2);
        spec.network.delay = Dist::Const { us: s.log_between(500, 4000) };
    }
}

/// Kills the leader permanently during reconfiguration number `change`, which s5 misses. Then s5 restarts while s4,
/// which has weight 0, is the only other running server.
fn strand_weightless(s: &mut Stream, spec: &mut RunSpec, change: u64) {
    const DEAF: u32 = 4;
    let at = logs_change("s3", change);
    let after = |ticks| At::After { after: DEAF, ticks };
    let (from, to) = (Some("s1,s2".into()), Some("s3".into()));
    spec.faults.explicit.extend([
        FaultSpec { from, to, hold_ms: Some(500), ..FaultSpec::new(DEAF, at, FaultKind::OneWay) },
        kill(10, after(3), "s3", None),
        kill(11, after(2), "s1", Some(s.between(1000, 3000))),
        kill(12, after(2), "s2", Some(s.between(1000, 3000))),
        kill(13, after(0), "s5", Some(s.between(300, 1500))),
    ]);
}

/// Kills the leader permanently during reconfiguration number `change`, and leaves three log lengths: one voter lacks
/// the reconfiguration, the other voters lack what follows it, and the non-voters have the most.
fn stagger(s: &mut Stream, spec: &mut RunSpec, change: u64) {
    const DEAF: u32 = 4;
    let followers: Vec<usize> = (0..spec.topology.voters as usize - 1).collect();
    let (leader, unaware) = (names(&[followers.len()]), s.index(followers.len()));
    for n in &followers {
        let node = names(&[*n]);
        let at_once = kill(11 + *n as u32, logs_change(&node, change), &node, Some(s.log_between(500, 2000)));
        let once_logged = FaultSpec { effect: Some(Effect::Ack.name().into()), value: Some(1), ..at_once.clone() };
        spec.faults.explicit.push(if *n == unaware { at_once } else { once_logged });
    }
    if s.permille(700) {
        // With a nearly constant delay, a race between votes has the same outcome in every round.
        spec.network.delay = Dist::Exp { min_us: s.log_between(500, 8000), mean_us: 50 };
    }
    let (from, to) = (Some(names(&followers)), Some(leader.clone()));
    spec.faults.explicit.extend([
        FaultSpec {
            from,
            to,
            hold_ms: Some(500),
            ..FaultSpec::new(DEAF, logs_change(&leader, change), FaultKind::OneWay)
        },
        kill(10, At::After { after: DEAF, ticks: 4 }, &leader, None),
    ]);
}

/// Keeps one follower down while reconfiguration number `change` commits, and then kills the leader permanently.
fn miss_change(s: &mut Stream, spec: &mut RunSpec, change: u64) {
    const MISSES: u32 = 4;
    let followers = spec.topology.voters as usize - 1;
    let (leader, unaware) =
        (names(&[followers]), names(&[if s.permille(600) { followers - 1 } else { s.index(followers) }]));
    let at = logs_change(&leader, change);
    let (later, hold_ms) = (At::After { after: MISSES, ticks: s.between(2, 6) as i64 }, Some(s.between(700, 3000)));
    spec.faults.explicit.extend([kill(MISSES, at, &unaware, hold_ms), kill(10, later, &leader, None)]);
}

/// Of three voters, only the leader logs reconfiguration number `change`; it crashes and restarts later. The next
/// leader is killed permanently after the new server, but not the third voter, has adopted its epoch.
fn abandon_change(s: &mut Stream, spec: &mut RunSpec, change: u64) {
    const MUTE: u32 = 4;
    let at =
        |node: &str, effect: Effect, n, when| At::Effect { node: node.into(), effect: effect.name().into(), n, when };
    let mute = |id, at, from: &str, to: String| FaultSpec {
        from: Some(from.into()),
        to: Some(to),
        hold_ms: Some(2000),
        ..FaultSpec::new(id, at, FaultKind::OneWay)
    };
    let others: Vec<usize> = (0..spec.servers()).filter(|n| *n != 2).collect();
    let (soon, hold_ms) = (At::After { after: MUTE, ticks: 1 }, Some(s.between(2000, 4000) as i64));
    // The new server has already synced twice: first as an observer, and again after it was removed.
    let has_epoch = at("s4", Effect::AckNewLeader, 3, When::After);
    spec.faults.explicit.extend([
        mute(MUTE, at("s3", Effect::LogMembers, change, When::Before), "s3", names(&others)),
        FaultSpec { node: Some("s3".into()), hold_ms, ..FaultSpec::new(10, soon, FaultKind::PowerCut) },
        mute(11, at("s1", Effect::AckEpoch, 2, When::After), "s2", "s1".into()),
        kill(12, has_epoch, "s2", None),
    ]);
}

/// Kills one server permanently while reconfiguration number `change` is in flight. Some of the others miss the
/// reconfiguration, and some miss what follows it.
pub(in crate::spec::generate) fn interrupt_change(s: &mut Stream, spec: &mut RunSpec, change: u64) {
    const DEAF: u32 = 4;
    // The last voter is the first leader.
    let lost = if s.permille(800) { spec.topology.voters as usize } else { 1 + s.index(spec.servers()) };
    let deaf = s.permille(600);
    let others: Vec<usize> = (0..spec.servers()).filter(|n| n + 1 != lost).collect();
    for sid in 1..=spec.servers() {
        let node = format!("s{sid}");
        let at = logs_change(&node, change);
        let at_once = kill(10 + sid as u32, at.clone(), &node, None);
        let soon = FaultSpec {
            effect: Some(Effect::Any.name().into()),
            value: Some(s.log_between(2, 40) as i64),
            ..at_once.clone()
        };
        let hold_ms = Some(s.log_between(50, 2000) as i64);
        let faults = if sid != lost {
            match s.below(if sid <= spec.topology.voters as usize { 5 } else { 10 }) {
                0 | 1 => vec![FaultSpec { hold_ms, ..at_once }],
                2 | 3 => vec![FaultSpec { hold_ms, ..soon }],
                _ => Vec::new(),
            }
        } else if deaf {
            // A leader that receives no acknowledgements keeps proposing after the reconfiguration.
            let (from, to) = (Some(names(&others)), Some(node));
            let later = At::After { after: DEAF, ticks: s.between(1, 4) as i64 };
            vec![
                FaultSpec { from, to, hold_ms: Some(500), ..FaultSpec::new(DEAF, at, FaultKind::OneWay) },
                FaultSpec { at: later, ..at_once },
            ]
        } else {
            vec![soon]
        };
        spec.faults.explicit.extend(faults);
    }
}

/// A reconfiguration makes the leader a quorum by itself while clients sync. The other voter dies right after
/// acknowledging it.
pub(in crate::spec::generate) fn shrink_quorum_during_sync(s: &mut Stream, spec: &mut RunSpec) {
    spec.topology.voters = 2;
    spec.topology.observers = 0;
    spec.topology.next_files = false;
    spec.faults.swarm = false;
    spec.checks.core = HealedQuorum::AllButOne;
    spec.network.delay = Dist::Const { us: s.log_between(2000, 10_000) };
    spec.workload.explicit.clear();
    spec.workload.generate.mix.clear();
    boost_ops(spec.seed, spec, &[("sync", 100)]);
    request_reconfigs(s, spec, &["v3"]);
    let dies = kill(10, logs_change("s1", 1), "s1", None);
    spec.faults.explicit = vec![FaultSpec { effect: Some(Effect::Ack.name().into()), value: Some(1), ..dies }];
}

/// A ZooKeeper leader dies with a reconfiguration in its files but in no log. It is elected again, activates it without
/// a transaction, and dies again. The old voters crash before they learn of the activation.
pub(in crate::spec::generate) fn unlogged_activation(s: &mut Stream, spec: &mut RunSpec) {
    const PROPOSES: u32 = 10;
    enable_reconfiguration(s, spec);
    let topology = &mut spec.topology;
    topology.voters = 3;
    topology.observers = 2;
    topology.next_files = true;
    topology.zookeeper = vec![host_name(2)];
    topology.local_sessions = false;
    topology.keeper_writes = false;
    spec.faults.swarm = false;
    spec.workload.generate.pipeline = 1;
    spec.network.delay = Dist::Const { us: s.log_between(500, 4000) };
    request_reconfigs(s, spec, &["vvv--", "vvvvv"]);
    let at = |node, effect: Effect, n| At::Effect { node, effect: effect.name().into(), n, when: When::After };
    let (soon, hold_ms) = (At::After { after: PROPOSES, ticks: 0 }, s.between(200, 400));
    let acks = |n: usize| at(host_name(n), Effect::AckNewLeader, 2);
    let after = |effect: Effect, fault| FaultSpec { effect: Some(effect.name().into()), value: Some(1), ..fault };
    let split = FaultSpec::new(20, at(host_name(2), Effect::Established, 2), FaultKind::Partition);
    spec.faults.explicit = vec![
        kill(PROPOSES, logs_change("s3", 2), "s3", Some(50)),
        kill(11, soon.clone(), "s1", Some(hold_ms)),
        kill(12, soon, "s2", Some(hold_ms)),
        after(Effect::SendQuorum, kill(13, acks(0), "s1", Some(s.between(100, 500)))),
        after(Effect::SendQuorum, kill(14, acks(1), "s2", Some(s.between(100, 500)))),
        after(Effect::Propose, kill(15, at(host_name(2), Effect::Established, 2), "s3", Some(s.between(100, 3000)))),
        FaultSpec { from: Some("s1,s2".into()), to: Some("s3,s4,s5".into()), hold_ms: Some(2000), ..split },
    ];
}
