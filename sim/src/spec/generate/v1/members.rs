//! Generates runs with reconfiguration: the clients' reconfig requests, and faults timed to hit in the middle of one.

use quorate_core::event::Port;

use super::boost_ops;
use crate::base::rng::{Purpose, Stream};
use crate::spec::catalogue::{NEW_DRAWS, NEWER_DRAWS};
use crate::spec::generate::scripts::members::{
    change_twice, enable_reconfiguration, interrupt_change, need_new_voter, replace_one,
};
use crate::spec::{At, Fault, FaultSpec, HealedQuorum, RunSpec};

/// Returns whether the run of this seed uses reconfiguration, as a third of the newer seeds do.
pub(super) fn reconfigures(seed: u64) -> bool {
    seed >= NEW_DRAWS && Stream::new(seed, Purpose::Spec, 54).permille(333)
}

/// Makes clients reconfigure the ensemble, in many runs with faults timed to hit a reconfiguration.
pub(super) fn change_members(seed: u64, spec: &mut RunSpec) {
    let mut s = Stream::new(seed, Purpose::Spec, 55);
    enable_reconfiguration(seed, &mut s, spec);
    if seed >= NEWER_DRAWS && Stream::new(seed, Purpose::Spec, 71).permille(70) {
        return need_new_voter(&mut s, spec);
    }
    if spec.topology.next_files && Stream::new(seed, Purpose::Spec, 72).permille(60) {
        return change_twice(&mut s, spec);
    }
    if seed >= NEWER_DRAWS && Stream::new(seed, Purpose::Spec, 66).permille(200) {
        return replace_one(&mut s, spec);
    }
    boost_ops(seed, spec, &[("members", s.between(3, 9) as u32)]);
    if seed < NEWER_DRAWS {
        return;
    }
    if s.permille(600) {
        spec.checks.core = HealedQuorum::AllButOne;
        if s.permille(850) {
            let change = s.between(1, 4);
            interrupt_change(&mut s, spec, change);
        }
    }
    let mut shape = Stream::new(seed, Purpose::Spec, 69);
    if shape.permille(350) {
        boost_ops(seed, spec, &[("weights", shape.between(3, 12) as u32)]);
    }
    // Move ports only if all servers are healed. Otherwise a server that missed the move might not know any reachable
    // address.
    if spec.checks.core == HealedQuorum::All && shape.permille(500) {
        boost_ops(seed, spec, &[("ports", shape.between(2, 6) as u32)]);
    }
    if s.permille(200) {
        // Corrupt election traffic, which is how a server learns of a reconfiguration that it missed.
        let (from, to) = (Some("*".into()), Some("*".into()));
        let noise =
            FaultSpec::of(3, At::Us { us: s.between(500_000, 3_000_000) }, Fault::Corrupt { port: Port::Election });
        spec.faults.explicit.push(FaultSpec { from, to, hold_ms: Some(s.between(2000, 8000) as i64), ..noise });
    }
}
