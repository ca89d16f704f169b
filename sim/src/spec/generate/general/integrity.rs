//! Adds changed bytes between servers, and files that rot or vanish under running ones, to the other faults of a run.

use quorate_core::event::Port;

use super::stream;
use crate::base::names::host_name;
use crate::spec::{At, Choice, Fault, FaultKind, FaultSpec, Generator, Host, RunSpec};

/// The share of runs, per thousand, that get each of the three.
const PERMILLE: u64 = 90;
/// No fault comes before this tick, so that there is something to lose.
const FIRST_TICK: u64 = 6;

pub(super) fn add_faults(spec: &mut RunSpec) {
    let s = &mut stream(spec, "integrity");
    let (tick_ms, last_tick) = (spec.timing.tick_ms.unsigned_abs(), spec.timing.fault_ticks.unsigned_abs());
    if last_tick <= FIRST_TICK || !spec.topology.zookeeper.is_empty() {
        return;
    }
    let mut listed = Vec::new();
    let [changes_bytes, loses_files, rots] = [(); 3].map(|()| s.permille(PERMILLE));
    let [first, second] = [(); 2].map(|()| At::Us { us: s.between(FIRST_TICK, last_tick - 1) * tick_ms * 1000 });
    if changes_bytes && spec.servers() > 1 {
        let (all, port) = (Some(Host::All.to_string()), if s.permille(750) { Port::Quorum } else { Port::Election });
        let hold_ms = Some(s.log_between(tick_ms, 20 * tick_ms) as i64);
        listed.push(FaultSpec {
            from: all.clone(),
            to: all,
            hold_ms,
            ..FaultSpec::of(0, first, Fault::Corrupt { port })
        });
    }
    if loses_files {
        let (one, is_on_all) = (s.index(spec.servers()), s.permille(400));
        for n in (0..spec.servers()).filter(|n| is_on_all || *n == one) {
            let fault = Fault::LoseFiles { choice: Choice(s.below(1 << 20) as i64) };
            listed.push(FaultSpec { node: Some(host_name(n)), ..FaultSpec::of(0, second.clone(), fault) });
        }
    }
    if rots {
        let rate_per_h = s.between(1, 4) * 3_600_000 / (last_tick * tick_ms);
        spec.faults.generate.push(Generator::new(FaultKind::BitRot, rate_per_h));
    }
    let first_id = spec.faults.explicit.iter().map(|fault| fault.id + 1).max().unwrap_or(1);
    spec.faults.explicit.extend((first_id..).zip(listed).map(|(id, fault)| FaultSpec { id, ..fault }));
}
