//! A deterministic simulator for Quorate ensembles. It runs the real `Peer`s of `quorate-core` in one thread, with a
//! simulated network, disks, clocks, clients and faults, all determined by one seed.
//!
//! ```
//! use quorate_sim::{Checks, Options, RunSpec, Verdict, run};
//!
//! let spec = RunSpec::from_seed(7);
//! let outcome = run(&spec, &mut Checks::new(&spec), Options::default());
//! assert_eq!(outcome.verdict, Verdict::Pass, "{:?}", outcome.violation);
//! ```
//!
//! [`Checks`] verifies the guarantees of Quorate. To add your own invariant, implement [`Check`] and pass
//! `(Checks::new(&spec), rule)`, as `examples/own_check.rs` shows. To test your own application under faults, use a
//! [`Simulation`].
//!
//! These pages show the supported API. Hidden items serve Quorate's own commands, and can change in any release.

#![forbid(unsafe_code)]

mod base;
#[doc(hidden)]
pub mod check;
#[doc(hidden)]
pub mod disk;
mod judge;
#[doc(hidden)]
pub mod model;
#[doc(hidden)]
pub mod report;
pub mod scenario;
#[doc(hidden)]
pub mod search;
pub mod simulation;
pub mod spec;
mod world;

/// Compares a run with its twin on a model of ZooKeeper (docs/production-runs.md).
#[doc(hidden)]
pub mod twins {
    pub use crate::judge::{
        ByFault, Comparison, REFERENCE, Shortfall, compare_with_zookeeper, is_about_twins, run_compared,
    };
}

/// Runs custom state machines in place of servers.
#[doc(hidden)]
pub mod machine {
    pub use crate::world::machines::run_machines;
    pub use crate::world::process::Machine;
}

use quorate_core::event::Outbox;
use quorate_core::peer::Peer;

pub use base::keeper;
pub use check::observe::{Check, Obs, Observation, Outcome, Verdict, Violation};
pub use check::survivors::Survivors;
pub use check::{Checks, observe};
pub use judge::{run, run_counted};
pub use report::{HEADER, Picture};
pub use simulation::Simulation;
pub use spec::RunSpec;

#[doc(hidden)]
pub use crate::{
    base::rng,
    judge::protocol::{ProtocolRule, protocol_rules},
    world::conversation,
};

/// The type of the callback in [`Options::between`].
pub type StepCallback<'a> = &'a mut dyn FnMut(&mut Peer, &mut Outbox);

/// Options for observing a run. None of them changes what happens in the run.
#[derive(Default)]
pub struct Options<'a> {
    /// A callback for each line of the trace. [`HEADER`] names the columns.
    pub trace: Option<&'a mut dyn FnMut(&str)>,
    /// Whether to record what is needed to freeze the run: [`Outcome::ops`] and [`Outcome::struck`].
    pub record: bool,
    /// Whether to record state coverage in [`Outcome::reached`].
    pub reach: bool,
    /// The number of final trace lines to keep in [`Outcome::tail`].
    pub tail: usize,
    /// Whether the trace includes network messages.
    pub messages: bool,
    /// The diagram that collects the events of the run.
    pub picture: Option<&'a mut Picture>,
    /// A callback that runs after each step of a server. It receives the server and the outbox that allocates its link
    /// and disk operation ids.
    pub between: Option<StepCallback<'a>>,
}
