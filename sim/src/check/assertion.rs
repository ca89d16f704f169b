//! The operations that send nothing, and check what a client has seen: its watch events and its latency.

use std::fmt;

use quorate_core::wire::client::EventKind;

use crate::base::time::Micros;
use crate::check::answer::Answer;
use crate::spec::ExplicitOp;

/// The names of the two operations.
pub(crate) const EVENTS: &str = "expect-events";
pub(crate) const LATENCY: &str = "expect-latency";

/// The kinds of watch events, with their names in scenario files.
pub(crate) const EVENT_NAMES: [(EventKind, &str); 4] = [
    (EventKind::Created, "created"),
    (EventKind::Deleted, "deleted"),
    (EventKind::DataChanged, "changed"),
    (EventKind::ChildrenChanged, "children-changed"),
];

/// The most events that the answer to a failed assertion lists.
const MAX_SHOWN: usize = 20;

/// What a client must have seen since its previous assertion of the same operation. `Display` gives the result of the
/// operation if it holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Assertion {
    /// These watch events in this order, each as in `changed /a`.
    Events(Vec<String>),
    EventCount(i32),
    Latency {
        max_ms: i32,
    },
}

impl Assertion {
    /// Returns the assertion that a listed operation holds, if it is one.
    pub(crate) fn of(op: &ExplicitOp) -> Option<Self> {
        match op.op.as_str() {
            EVENTS if op.version >= 0 => Some(Self::EventCount(op.version)),
            EVENTS => Some(Self::Events(op.parts.iter().map(|(event, _)| event.clone()).collect())),
            LATENCY => Some(Self::Latency { max_ms: op.version }),
            _ => None,
        }
    }

    /// Returns an operation with the client and the time of `op` that holds this assertion.
    pub(crate) fn stored_in(self, op: ExplicitOp) -> ExplicitOp {
        let (name, version, events) = match self {
            Self::Events(events) => (EVENTS, -1, events),
            Self::EventCount(count) => (EVENTS, count, Vec::new()),
            Self::Latency { max_ms } => (LATENCY, max_ms, Vec::new()),
        };
        ExplicitOp { op: name.into(), version, parts: events.into_iter().map(|event| (event, -1)).collect(), ..op }
    }
}

impl fmt::Display for Assertion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Events(events) => write!(f, "the watch events {events:?}"),
            Self::EventCount(1) => write!(f, "1 watch event"),
            Self::EventCount(count) => write!(f, "{count} watch events"),
            Self::Latency { max_ms } => write!(f, "a latency of at most {max_ms}ms"),
        }
    }
}

/// What a client has seen and no assertion has checked yet.
#[derive(Debug, Default)]
pub(crate) struct Experience {
    events: Vec<String>,
    slowest: Micros,
}

impl Experience {
    pub(crate) fn event(&mut self, kind: EventKind, path: &str) {
        let name = EVENT_NAMES.iter().find(|(known, _)| *known == kind);
        self.events.extend(name.map(|(_, name)| format!("{name} {path}")));
    }

    pub(crate) fn waited(&mut self, time: Micros) {
        self.slowest = self.slowest.max(time);
    }

    /// Checks an assertion, and forgets what it covers. `waiting` is the age of the oldest unanswered request.
    pub(crate) fn check(&mut self, assertion: &Assertion, waiting: Micros) -> Answer {
        let mut events = |holds: &dyn Fn(&[String]) -> bool| {
            let got = std::mem::take(&mut self.events);
            let more = if got.len() > MAX_SHOWN { " and more" } else { "" };
            (!holds(&got)).then(|| format!("{}: {:?}{more}", got.len(), &got[..got.len().min(MAX_SHOWN)]))
        };
        let instead = match assertion {
            Assertion::Events(expected) => events(&|got| got == expected),
            Assertion::EventCount(count) => events(&|got| got.len() == *count as usize),
            Assertion::Latency { max_ms } => {
                let ms = std::mem::take(&mut self.slowest).max(waiting).div_ceil(1000);
                (ms > *max_ms as u64).then(|| format!("{ms}ms"))
            }
        };
        Answer { result: instead.unwrap_or_else(|| assertion.to_string()), ..Answer::default() }
    }
}
