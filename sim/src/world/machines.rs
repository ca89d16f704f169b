//! Runs state machines written by a test in the simulated world.

use crate::check::observe::NoCheck;
use crate::world::World;
use crate::world::hook::Unjudged;
use crate::world::process::Machine;
use crate::world::queue::SimEvent;
use crate::{Options, RunSpec};

/// Runs `machines` in the world described by `spec`, without its faults and clients, until no events remain or
/// `max_ticks` is reached. Machine `i` has the host name `s(i+1)`, as in `s1:2888`, and starts one second after the
/// previous machine.
///
/// # Panics
/// Panics if a machine panics, or if the number of machines differs from the number of servers.
pub fn run_machines(spec: &RunSpec, machines: Vec<Box<dyn Machine>>) {
    assert_eq!(machines.len(), spec.servers(), "exactly one machine is required per server");
    let mut check = NoCheck;
    let mut world = World::new(spec, &mut check, Box::new(Unjudged), Options::default());
    for (n, machine) in machines.into_iter().enumerate() {
        world.nodes[n].script = Some(machine);
        world.nodes[n].booting = true;
        world.queue.push(n as u64 * 1_000_000, SimEvent::Boot { node: n as u32, incarnation: 0 });
    }
    let end = world.ticks(spec.timing.max_ticks);
    while let Some((at, plan)) = world.queue.pop().filter(|(at, _)| *at <= end) {
        world.at(at, plan);
    }
}
