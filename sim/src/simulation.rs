//! Runs an application against simulated servers, under faults that a seed or a scenario file determines.
//!
//! The application takes the place of the simulated clients `c1`, `c2` and so on. It exchanges bytes with the servers
//! through a [`Simulation`], or requests and replies through [`Clients`]. Quorate's guarantees are checked meanwhile.
//!
//! ```
//! use core::time::Duration;
//!
//! use quorate_core::ErrorCode;
//! use quorate_core::client::CallError;
//! use quorate_core::wire::client::{CreateMode, Request};
//! use quorate_sim::Options;
//! use quorate_sim::simulation::{Clients, Setup, Simulation};
//!
//! let report = Simulation::run(&Setup::default().scenario(7)?, Options::default(), |sim| {
//!     let mut clients = Clients::new(sim, Duration::from_secs(10));
//!     loop {
//!         match clients.call(sim, 1, &Request::create("/config", b"on", CreateMode::Persistent))? {
//!             // An earlier attempt may have created it.
//!             Ok(_) | Err(CallError::Refused(ErrorCode::NodeExists)) => return Ok(()),
//!             Err(CallError::Refused(code)) => return Err(code.into()),
//!             Err(_) => {}
//!         }
//!     }
//! })?;
//! assert!(report.passed(), "{report}");
//! # Ok::<(), quorate_sim::simulation::Error>(())
//! ```

#[doc(hidden)]
pub mod attach;
mod clients;
mod minimise;
mod nearby;
mod report;
mod setup;

use core::time::Duration;
use std::collections::BTreeSet;
use std::fmt;
use std::mem::take;
use std::panic::{AssertUnwindSafe, catch_unwind};

pub use clients::Clients;
pub use report::{Failure, Report};
pub use setup::Setup;

use crate::Options;
use crate::base::time::Micros;
use crate::check::Checks;
use crate::check::observe::Check;
use crate::judge::{Panel, has_recovered};
use crate::report::plain_text;
use crate::report::story::{StoryCheck, duration_text};
use crate::scenario::{Expect, Scenario, freeze::freeze_faults, quiet_run, read_fault};
use crate::spec::{Generate, RunSpec};
pub use crate::world::application::{Connection, Event};
use crate::world::{World, panic_text};

/// The time in µs at which the application starts. The first election is over by then.
const START_US: Micros = 1_000_000;

/// Why a call was not carried out.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Error {
    /// An argument or the scenario is not valid, for this reason.
    Invalid(String),
    /// The run cannot go on, so the application must return. The [`Report`] says why.
    Ended,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Invalid(why) => why,
            Self::Ended => "the simulation has ended",
        })
    }
}

impl std::error::Error for Error {}

/// A running ensemble, as an application sees it. Time passes only in [`Simulation::run_until`].
///
/// Servers and clients are numbered from 1. A client is a host that faults can name, and may have several connections.
pub struct Simulation<'a> {
    world: World<'a>,
    /// The ids of the faults that the application has injected. It injects them again in a replay.
    own_faults: Vec<u32>,
    is_out_of_time: bool,
}

impl Simulation<'_> {
    /// Runs `application` under the faults of `scenario`, from the simulated time of one second on. The same scenario
    /// gives the same run, if the application takes its time and its randomness from the simulation.
    ///
    /// The application fails by returning an error or by panicking.
    ///
    /// # Errors
    /// Fails if the scenario has no clients, or says what the simulated clients do.
    pub fn run(
        scenario: &Scenario,
        options: Options<'_>,
        application: impl FnOnce(&mut Simulation<'_>) -> Result<(), Failure>,
    ) -> Result<Report, Error> {
        let mut application = Some(application);
        run(scenario, options, &mut |sim| application.take().map_or(Ok(()), |application| application(sim)))
    }

    /// Returns the seed, from which the application must derive all of its random choices.
    #[must_use]
    pub const fn seed(&self) -> u64 {
        self.world.spec.seed
    }

    /// Returns the number of servers.
    #[must_use]
    pub const fn servers(&self) -> u32 {
        self.world.spec.servers() as u32
    }

    /// Returns the number of clients.
    #[must_use]
    pub const fn clients(&self) -> u32 {
        self.world.spec.topology.clients
    }

    /// Returns the simulated time.
    #[must_use]
    pub const fn now(&self) -> Duration {
        Duration::from_micros(self.world.now)
    }

    /// Returns the time at which all faults end, unless the application heals them earlier.
    #[must_use]
    pub fn heals_at(&self) -> Duration {
        Duration::from_micros(self.world.ticks(self.world.spec.timing.fault_ticks))
    }

    /// Begins to connect a client to a server. [`Event::Opened`] or [`Event::Closed`] follows.
    ///
    /// # Errors
    /// Fails if there is no such client or server.
    pub fn connect(&mut self, client: u32, server: u32) -> Result<Connection, Error> {
        let (client, server) = (index("client", client, self.clients())?, index("server", server, self.servers())?);
        Ok(self.world.connect_application(client, server))
    }

    /// Sends bytes in pieces of any size. They are lost if the connection is closed.
    pub fn send(&mut self, connection: Connection, bytes: &[u8]) {
        self.world.on_behalf(|world| world.send_for_application(connection, bytes));
    }

    /// Closes a connection. No event follows for it.
    pub fn close(&mut self, connection: Connection) {
        self.world.on_behalf(|world| world.close_for_application(connection));
    }

    /// Adds a note to the trace, the diagram and the run digest, in the lane of a client if there is one.
    ///
    /// # Errors
    /// Fails if there is no such client.
    pub fn note(&mut self, client: Option<u32>, text: &str) -> Result<(), Error> {
        let client = client.map(|client| index("client", client, self.clients())).transpose()?;
        self.world.note_for_application(client, text);
        Ok(())
    }

    /// Injects a fault now. It is written as in a scenario file, without `at`: `{"do": "kill", "node": "leader"}`.
    /// Returns whether it found a target.
    ///
    /// # Errors
    /// Fails if the fault is not valid, or if the fault period is over.
    pub fn inject(&mut self, fault: &str) -> Result<bool, Error> {
        let fault = read_fault(self.world.spec, fault).map_err(Error::Invalid)?;
        if self.world.faults.over {
            return Err(Error::Invalid(
                "cannot inject a fault after healing; raise the duration, or heal later".into(),
            ));
        }
        let mut ids = Vec::new();
        self.world.on_behalf(|world| ids = world.inject_unlisted(fault));
        self.own_faults.extend(&ids);
        Ok(!ids.is_empty())
    }

    /// Ends the fault period now. [`Event::Healed`] follows, unless it was over.
    pub fn heal(&mut self) {
        self.world.heal_for_application();
    }

    /// Lets time pass until something happens to the application, or until `time`. Returns what happened.
    ///
    /// # Errors
    /// Returns [`Error::Ended`] if a server has broken a guarantee, if the application has sent something other than
    /// ZooKeeper's protocol, or at the scenario's `timing.max_duration`.
    pub fn run_until(&mut self, time: Duration) -> Result<Vec<Event>, Error> {
        let limit = self.world.ticks(self.world.spec.timing.max_ticks);
        let until = Micros::try_from(time.as_micros()).unwrap_or(Micros::MAX);
        self.world.advance(until.min(limit), |world| !world.application.events.is_empty());
        self.is_out_of_time |= !self.world.has_ended() && until > limit && self.world.application.events.is_empty();
        if self.world.has_ended() || self.is_out_of_time {
            return Err(Error::Ended);
        }
        Ok(take(&mut self.world.application.events))
    }

    /// Returns the failure that counts against the application, which has returned `result`.
    fn blame(&mut self, result: Result<(), Failure>) -> Option<Failure> {
        if let Some(misuse) = self.world.application.misuse.take() {
            return Some(Failure::new("protocol", misuse));
        }
        if self.world.has_ended() {
            // What the application did after a server's failure proves nothing.
            return None;
        }
        if self.is_out_of_time {
            let (limit, more) = (duration_text(self.world.now / 1000), result.err().map(|failure| failure.text));
            let more = more.map(|text| format!(": {text}")).unwrap_or_default();
            return Some(Failure::new("stuck", format!("still running after {limit} (timing.max_duration){more}")));
        }
        result.err()
    }
}

fn index(what: &str, number: u32, count: u32) -> Result<usize, Error> {
    let missing = || Error::Invalid(format!("there is no {what} {number}; the {what}s are numbered from 1 to {count}"));
    (1..=count).contains(&number).then(|| number as usize - 1).ok_or_else(missing)
}

/// Returns the run of a scenario without its workload.
fn without_workload(scenario: &Scenario) -> Result<RunSpec, Error> {
    let mut spec = scenario.spec.clone();
    let topology = &spec.topology;
    let of_simulated_clients = [
        ("operations", !spec.workload.explicit.is_empty()),
        ("topology.keeper_clients", topology.keeper_clients > 0),
        ("topology.xid64_clients", topology.xid64_clients > 0),
        ("topology.greedy_clients", topology.greedy_clients > 0),
        ("checks.twice", spec.checks.twice),
    ];
    let problem = match of_simulated_clients.into_iter().find(|(_, is_set)| *is_set) {
        Some((key, _)) => format!("{key} needs the simulated clients, whose place the application takes; remove it"),
        None if topology.clients == 0 => "the application needs a client; raise topology.clients".into(),
        None => {
            spec.workload.generate.ops = 0;
            spec.workload.generate.min_commits = 0;
            spec.workload.unfinished = false;
            return Ok(spec);
        }
    };
    Err(Error::Invalid(format!("{}: {problem}", scenario.name)))
}

/// Says what a scenario asks of the simulated clients without being refused, because older files always have it.
fn left_out(scenario: &Scenario) -> Vec<String> {
    let (spec, plain) = (&scenario.spec, quiet_run(Duration::ZERO, None).workload.generate);
    let workload = &spec.workload.generate;
    let has_workload = workload.ops > 0 && (Generate { ops: 0, ..workload.clone() }) != plain;
    let keys = [
        ("workload", has_workload),
        ("random_faults.client_quirks", spec.faults.client_quirks),
        ("expect", is_saved_run(scenario)),
    ];
    let note =
        |(key, _)| format!("{key} has no effect, because the application takes the place of the simulated clients");
    keys.into_iter().filter(|(_, is_set)| *is_set).map(note).collect()
}

/// Returns whether the file has a run of the simulated clients, whose result it expects.
fn is_saved_run(scenario: &Scenario) -> bool {
    scenario.expect.trace_hash.is_some()
}

/// Says what clients can notice of these servers, and would not on default ones.
fn differences(spec: &RunSpec, timeouts: &BTreeSet<[i32; 2]>) -> Vec<String> {
    let (real, text) = (setup::usual_timing(), |ms: i64| duration_text(ms.unsigned_abs()));
    let mut lines = Vec::new();
    for [asked, granted] in timeouts.iter().map(|pair| pair.map(i64::from)) {
        let usual = asked.clamp(real.min_session_ms, real.max_session_ms);
        if granted != usual {
            let (asked, granted, usual) = (text(asked), text(granted), text(usual));
            lines.push(format!(
                "granted {granted} (session_timeout) where {asked} were asked for; the default is {usual}"
            ));
        }
    }
    if spec.timing.tick_ms != real.tick_ms {
        lines.push(format!("have a tick of {}; the default is {}", text(spec.timing.tick_ms), text(real.tick_ms)));
    }
    if spec.limits.failover_hold_ms == 0 {
        lines.push("have no seamless failover, like ZooKeeper".into());
    }
    lines
}

type Application<'a> = &'a mut dyn FnMut(&mut Simulation<'_>) -> Result<(), Failure>;

fn run(scenario: &Scenario, options: Options<'_>, application: Application<'_>) -> Result<Report, Error> {
    let mut spec = without_workload(scenario)?;
    // The liveness phase would otherwise end the run as soon as the ensemble has recovered.
    let mut running = spec.clone();
    running.workload.unfinished = true;
    // The story comes first, so that it also sees the event that violates an invariant.
    let mut checks = (StoryCheck::new(&running), Checks::new(&running));
    let check: &mut dyn Check = if running.checks.safety { &mut checks } else { &mut checks.0 };
    // These casts shorten the lifetimes of the callbacks to that of the checks.
    let trace = options.trace.map(|trace| trace as &mut dyn FnMut(&str));
    let between = options.between.map(|between| between as crate::StepCallback<'_>);
    let Options { record, reach, tail, messages, picture, .. } = options;
    let judges = Box::new(Panel::new(&running));
    let world = World::new(&running, check, judges, Options { trace, record, reach, tail, messages, picture, between });
    let mut sim = Simulation { world, own_faults: Vec::new(), is_out_of_time: false };
    sim.world.prepare_for_application();
    sim.world.advance(START_US, |_| false);

    let result = catch_unwind(AssertUnwindSafe(|| application(&mut sim)));
    let failure = sim.blame(result.unwrap_or_else(|panic| Err(Failure::new("panic", panic_text(&*panic)))));
    if let Some(failure) = &failure {
        let first_line = failure.text.lines().next().unwrap_or_default();
        sim.world.journal.note(crate::report::Origin::World, format_args!("the application fails: {first_line}"));
    }
    let Simulation { mut world, own_faults, .. } = sim;
    let (hits, differences) = (take(&mut world.application.hits), differences(&spec, &world.application.timeouts));
    let (outcome, triggers) = world.conclude(has_recovered);
    if spec.faults.swarm || !spec.faults.generate.is_empty() {
        freeze_faults(&mut spec, &outcome);
        spec.faults.explicit.retain(|fault| !own_faults.contains(&fault.id));
    }
    let passes = || Expect { verdict: "pass".into(), ..Expect::default() };
    let expect = if is_saved_run(scenario) { passes() } else { scenario.expect.clone() };
    let mut report = Report::new(Scenario { spec, expect, ..scenario.clone() }, failure, outcome, &triggers, &checks.0);
    (report.notes, report.differences, report.hits) = (left_out(scenario), differences, hits);
    if report.passed() && scenario.other_version().is_some() && !is_saved_run(scenario) {
        let version = plain_text(&scenario.version);
        report.notes.push(format!("build.version is {version}: a failure that it saved may now need other timing"));
    }
    Ok(report)
}
