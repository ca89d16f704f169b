//! A scenario as a list of timed steps with their roles unresolved, for a driver that plays it against real servers.

use core::time::Duration;

use serde_json::Value;

use super::format::{self, Times};
use super::{ExpectedAnswer, Locator, Problem, Problems, Scenario};
use crate::spec::workload::{Create, Kind, Op, Part};
use crate::spec::{At, ExplicitOp, Fault, FaultSpec, Host};

/// A parsed scenario file.
#[derive(Clone, Debug)]
pub struct Script {
    /// The scenario, as the simulator runs it.
    pub scenario: Scenario,
    /// The time after which all faults are healed.
    pub duration: Duration,
    /// Whether the file holds only a seed, which generates the whole run.
    pub seed_only: bool,
    /// The keys that the file gives, down to the second level, such as `timing` and `timing.tick`.
    pub settings: Vec<String>,
    /// The faults, in the order of the file.
    pub steps: Vec<Step>,
    /// The client operations, in the order of the file.
    pub operations: Vec<Operation>,
    locator: Locator,
}

/// One fault of a script.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    /// The step's place in the file, for [`Script::problem`].
    pub field: String,
    /// The value of `do`.
    pub name: &'static str,
    /// The time since the start, or `None` if it depends on a request or on the effects of a simulated server.
    pub at: Option<Duration>,
    /// The time after which the fault is undone. Without it, the fault lasts until it is healed.
    pub lasts: Option<Duration>,
    /// What the step does.
    pub action: Action,
}

/// The clients that a step affects.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Clients {
    /// Every client.
    All,
    /// The clients with these numbers, counted from 1.
    Numbers(Vec<u32>),
    /// The clients whose sessions own the ephemeral znode at this path, or one of its children.
    Owner(String),
    /// The client whose request has triggered the step.
    Sender,
}

/// What a step does. The variants and their fields are named as in docs/scenarios.md.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Action {
    Crash {
        nodes: Vec<Host>,
        torn: bool,
    },
    Kill {
        nodes: Vec<Host>,
    },
    Stop {
        nodes: Vec<Host>,
    },
    Start {
        nodes: Vec<Host>,
    },
    Restart {
        nodes: Vec<Host>,
    },
    Pause {
        nodes: Vec<Host>,
    },
    Resume {
        nodes: Vec<Host>,
    },
    Partition {
        from: Vec<Host>,
        to: Vec<Host>,
    },
    OneWay {
        from: Vec<Host>,
        to: Vec<Host>,
    },
    Heal,
    TransferLeader {
        to: Option<Host>,
    },
    ExpireSession {
        clients: Clients,
    },
    DisconnectClient {
        clients: Clients,
    },
    BlackholeClient {
        clients: Clients,
    },
    DelayClient {
        clients: Clients,
        by: Duration,
    },
    /// Without `op`, any write matches.
    DropReply {
        clients: Clients,
        op: Option<String>,
        path: Option<String>,
        count: u32,
    },
    /// A fault that needs a simulated disk, clock or network.
    SimulatorOnly,
}

/// One client operation of a script.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Operation {
    /// The operation's place in the file, for [`Script::problem`].
    pub field: String,
    /// The value of `do`.
    pub name: String,
    /// The time since the start, or `None` if it depends on the effects of a simulated server.
    pub at: Option<Duration>,
    /// The number of the client, counted from 1.
    pub client: u32,
    /// The request.
    pub call: Call,
    /// The expected answer.
    pub expect: Option<ExpectedAnswer>,
}

/// A request. The variants and their fields are named as in docs/scenarios.md.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Call {
    Create {
        path: String,
        data: String,
        ephemeral: bool,
        sequential: bool,
    },
    Set {
        path: String,
        data: String,
        version: i32,
    },
    Delete {
        path: String,
        version: i32,
    },
    Get {
        path: String,
    },
    Exists {
        path: String,
    },
    Children {
        path: String,
    },
    Sync {
        path: String,
    },
    Close,
    /// Any other request, or one of the above with further options.
    SimulatorOnly,
    /// Its parts are `Create`, `Set`, `Delete` and `Check`.
    Multi(Vec<Self>),
    /// Only in a multi.
    Check {
        path: String,
        version: i32,
    },
    Connect {
        node: Host,
    },
}

impl Action {
    fn of(f: &FaultSpec) -> Self {
        let [nodes, from, to] = [&f.node, &f.from, &f.to].map(|names| Host::list(names.as_ref()).collect::<Vec<_>>());
        let numbers = nodes.iter().map(|host| if let Host::Client(n) = host { Some(*n) } else { None });
        let listed = numbers.collect::<Option<_>>().map_or(Clients::All, Clients::Numbers);
        let listed = if nodes == [Host::Sender] { Clients::Sender } else { listed };
        let clients = f.owner.clone().map_or(listed, Clients::Owner);
        match f.fault() {
            _ if f.holder.is_some() => Self::SimulatorOnly,
            Fault::PowerCut { aim: None } => Self::Crash { nodes, torn: false },
            Fault::TornWrite => Self::Crash { nodes, torn: true },
            Fault::PowerCutAll => Self::Crash { nodes: from, torn: false },
            Fault::Kill { aim: None } => Self::Kill { nodes },
            Fault::Shutdown => Self::Stop { nodes },
            Fault::Start => Self::Start { nodes },
            Fault::Restart | Fault::RestartIfRunning => Self::Restart { nodes },
            Fault::Pause => Self::Pause { nodes },
            Fault::Resume => Self::Resume { nodes },
            Fault::Partition => Self::Partition { from, to },
            Fault::OneWay | Fault::Clog => Self::OneWay { from, to },
            Fault::Heal => Self::Heal,
            Fault::TransferLeader => Self::TransferLeader { to: to.first().copied() },
            Fault::ExpireSession => Self::ExpireSession { clients },
            Fault::DisconnectClient => Self::DisconnectClient { clients },
            Fault::BlackholeClient => Self::BlackholeClient { clients },
            Fault::DelayClient { by_ms } => Self::DelayClient { clients, by: Duration::from_millis(by_ms) },
            Fault::DropReply { count } => Self::DropReply { clients, op: f.op.clone(), path: f.path.clone(), count },
            _ => Self::SimulatorOnly,
        }
    }
}

impl Call {
    fn of(explicit: &ExplicitOp) -> Self {
        if explicit.op == ExplicitOp::CONNECT {
            return Host::parse(&explicit.path).map_or(Self::SimulatorOnly, |node| Self::Connect { node });
        }
        let plain = Op::from_explicit(explicit).filter(|op| !op.watch && !op.null_data && !op.null_path);
        let Some(op) = plain else { return Self::SimulatorOnly };
        if let Kind::Multi(parts) = &op.kind {
            let parts = parts.iter().zip(op.path.split(',')).enumerate();
            let parts = parts.map(|(i, (part, path))| Self::of_part(*part, path.into(), op.arguments(i, *part)));
            return parts.collect::<Option<_>>().map_or(Self::SimulatorOnly, Self::Multi);
        }
        let Op { kind, path, data, version, .. } = op;
        match kind {
            Kind::Create(create) if Create { ephemeral: false, sequential: false, ..create } == Create::PLAIN => {
                Self::Create { path, data, ephemeral: create.ephemeral, sequential: create.sequential }
            }
            Kind::Set => Self::Set { path, data, version },
            Kind::Delete => Self::Delete { path, version },
            Kind::Get => Self::Get { path },
            Kind::Exists => Self::Exists { path },
            Kind::Children | Kind::List => Self::Children { path },
            Kind::Sync => Self::Sync { path },
            Kind::Close => Self::Close,
            _ => Self::SimulatorOnly,
        }
    }

    fn of_part(part: Part, path: String, (data, version): (&str, i32)) -> Option<Self> {
        let data = data.into();
        Some(match part {
            Part::Create | Part::Ephemeral | Part::Sequential | Part::EphemeralSequential => {
                let both = part == Part::EphemeralSequential;
                let (ephemeral, sequential) = (both || part == Part::Ephemeral, both || part == Part::Sequential);
                Self::Create { path, data, ephemeral, sequential }
            }
            Part::Set => Self::Set { path, data, version },
            Part::Delete => Self::Delete { path, version },
            Part::Check => Self::Check { path, version },
            _ => return None,
        })
    }
}

impl Script {
    /// Parses the text of a scenario file. `file` is used in error messages and as the default name.
    ///
    /// # Errors
    /// Returns the problems with their positions.
    pub fn parse(file: &str, text: &str) -> Result<Self, Problems> {
        let scenario = Scenario::parse_all(file, text)?;
        let value: Value =
            format::blank(text).ok().and_then(|plain| serde_json::from_str(&plain).ok()).unwrap_or_default();
        let is_first_schema = value["schema"] == super::SCHEMA_1;
        // A converted file would also have the keys that spell out the defaults of schema 1.
        let value = if is_first_schema { value } else { super::upgrade::upgrade(value).unwrap_or_default().0 };
        let mut settings = Vec::new();
        for (key, section) in value.as_object().into_iter().flatten().filter(|(key, _)| *key != "comment") {
            let inner = section.as_object().into_iter().flatten().filter(|(inner, _)| *inner != "comment");
            settings.push(key.clone());
            settings.extend(inner.map(|(inner, _)| format::rename(&format!("{key}.{inner}"))));
        }
        let (spec, times) = (&scenario.spec, Times::new(&scenario.spec));
        let at = |at: &At| times.earliest(at).filter(|(_, exact)| *exact).map(|(us, _)| Duration::from_micros(us));
        let (faults, operations) =
            if is_first_schema { ("faults.explicit", "workload.explicit") } else { ("faults", "operations") };
        let locator = Locator::new(file, text);
        let step = |(i, fault): (usize, &FaultSpec)| Step {
            field: locator.entry_of(format!("{faults}[{i}]")),
            name: format::fault_name(fault.kind),
            at: at(&fault.at),
            lasts: fault.hold_ms.map(|ms| Duration::from_millis(ms.unsigned_abs())),
            action: Action::of(fault),
        };
        let operation = |(i, op): (usize, &ExplicitOp)| Operation {
            field: locator.entry_of(format!("{operations}[{i}]")),
            name: format::operation_name(op).into(),
            at: at(&op.at),
            client: op.client,
            call: Call::of(op),
            expect: scenario.expect.answers.get(&i).cloned(),
        };
        Ok(Self {
            duration: Duration::from_millis((spec.timing.fault_ticks * spec.timing.tick_ms).unsigned_abs()),
            seed_only: !is_first_schema && format::is_seed_only(&value),
            settings,
            steps: spec.faults.explicit.iter().enumerate().map(step).collect(),
            operations: spec.workload.explicit.iter().enumerate().map(operation).collect(),
            locator,
            scenario,
        })
    }

    /// Says which keys of the file no longer have an effect.
    #[must_use]
    pub fn notes(&self) -> Vec<Problem> {
        self.locator.notes()
    }

    /// Creates an error at the position of a field, such as `faults[2].torn` or `timing.tick`.
    #[must_use]
    pub fn problem(&self, field: &str, what: impl Into<String>) -> Problem {
        self.locator.of_entry(field.into(), what)
    }
}
