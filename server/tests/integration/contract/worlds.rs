//! Runs scripted machines in the simulator or on the real driver.

use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use quorate_core::event::{Event, Outbox, Port};
use quorate_core::ids::Now;
use quorate_net::{Bind, Driver, ExitReason, FourLetterReply, Host, Limits, Ports, Settings};
use quorate_sim::RunSpec;
use quorate_sim::machine::{Machine, run_machines};
use quorate_sim::spec::Dist;

use crate::contract::machines::{Addresses, Fact, Rule, Scripted};
use crate::contract::properties::show;
use crate::contract::{TIMEOUT, data_dirs};
use crate::support::{TempDir, free_address};

/// The inputs and actions of each machine, in order.
pub(crate) type Facts = Vec<Vec<Fact>>;

/// An environment that runs scripted machines.
pub(crate) trait World {
    /// The number of seeds to run each case with. Each seed orders events differently.
    const SEEDS: u64;

    /// Runs the machines until they halt. The first machine must listen as soon as it starts, and the second starts
    /// after that.
    fn run(&mut self, seed: u64, machines: Vec<Rule>) -> Facts;
}

#[derive(Default)]
pub(crate) struct Simulated;

impl World for Simulated {
    const SEEDS: u64 = 12;

    fn run(&mut self, seed: u64, machines: Vec<Rule>) -> Facts {
        let mut spec = RunSpec::default();
        spec.seed = seed;
        spec.topology.voters = machines.len() as u32;
        spec.topology.clients = 0;
        // The delays range from negligible to longer than a whole burst takes to send.
        let mean_us = [20, 300, 4000][seed as usize % 3];
        spec.network.delay = Dist::Exp { min_us: 10, mean_us };
        let addresses = Addresses {
            quorum: "s1:2888".into(),
            election: "s1:3888".into(),
            unreachable: ["s1:2181", "s99:2888", "not an address"].map(str::to_owned).into(),
        };
        let mut boxes: Vec<Box<dyn Machine>> = Vec::new();
        let mut facts = Vec::new();
        for rule in machines {
            let (machine, all) = Scripted::new(rule, addresses.clone());
            boxes.push(Box::new(machine));
            facts.push(all);
        }
        run_machines(&spec, boxes);
        collect_facts(facts)
    }
}

/// Collects the facts of all machines, and checks that each one halted by itself.
fn collect_facts(facts: Vec<Receiver<Fact>>) -> Facts {
    let facts: Facts = facts.into_iter().map(|all| all.try_iter().collect()).collect();
    for (i, all) in facts.iter().enumerate() {
        assert!(all.contains(&Fact::Halt), "machine {i} did not halt: {}", show(all));
    }
    facts
}

#[derive(Default)]
pub(crate) struct Real;

/// A host that only reports the addresses that the driver listens on.
struct AddressReporter(Sender<(Port, SocketAddr)>);

impl Host<Scripted> for AddressReporter {
    fn event(&mut self, _: Now, _: &Event) {}
    fn four_letter(&mut self, _: Now, _: &Scripted, _: Option<SocketAddr>, word: [u8; 4]) -> FourLetterReply {
        panic!("unexpected four-letter word {word:?}");
    }
    fn listening(&mut self, port: Port, address: SocketAddr) {
        // Only the first machine's addresses are read, so the receiver may be gone.
        let _ = self.0.send((port, address));
    }
}

impl World for Real {
    const SEEDS: u64 = 1;

    fn run(&mut self, _: u64, machines: Vec<Rule>) -> Facts {
        // A DNS label has at most 63 bytes, so this lookup fails without waiting for a name server.
        let unknown_host = format!("{}.invalid:1", "x".repeat(70));
        let unreachable = [free_address().to_string(), unknown_host, "not an address".into()];
        let mut addresses = Addresses { unreachable: unreachable.into(), ..Addresses::default() };
        let (mut threads, mut facts) = (Vec::new(), Vec::new());
        let count = machines.len();
        for rule in machines {
            let folder = TempDir::new("machine");
            let any = || Some(Bind { host: Some("127.0.0.1".into()), port: 0 });
            let ports = Ports { client: any(), quorum: any(), election: any(), ..Ports::default() };
            // A long linger time keeps a loaded machine from dropping bytes that are still queued at a close.
            let limits = Limits { linger_ms: 60_000, ..Limits::default() };
            let (sender, listening) = channel();
            let (machine, all) = Scripted::new(rule, addresses.clone());
            let settings = Settings { ports, dirs: data_dirs(&folder), limits };
            let driver = Driver::new(|_| Ok(machine), AddressReporter(sender), settings).unwrap();
            threads.push(thread::spawn(move || {
                let ended = driver.run();
                drop(folder);
                ended
            }));
            if threads.len() < count {
                for _ in 0..2 {
                    match listening.recv_timeout(TIMEOUT).unwrap() {
                        (Port::Quorum, address) => addresses.quorum = address.to_string(),
                        (_, address) => addresses.election = address.to_string(),
                    }
                }
            }
            facts.push(all);
        }
        let until = Instant::now() + TIMEOUT;
        while threads.iter().any(|t| !t.is_finished()) {
            if Instant::now() > until {
                facts.iter().for_each(|all| println!("{}", show(&all.try_iter().collect::<Vec<_>>())));
                panic!("the test case did not finish in time");
            }
            thread::park_timeout(Duration::from_millis(1));
        }
        for thread in threads {
            assert!(matches!(thread.join().unwrap(), ExitReason::Halt(_)));
        }
        collect_facts(facts)
    }
}

/// Boxes a closure as a rule.
pub(crate) fn rule(f: impl FnMut(&Fact, &mut Outbox) + Send + 'static) -> Rule {
    Box::new(f)
}
