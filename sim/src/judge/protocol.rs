//! The protocol monitor, which does for servers what the model does for clients.
//!
//! The other checks wait for harm, which a second guard usually prevents. The monitor checks the precondition of each
//! step that a server takes, and that it takes each step that is required. It judges by packets, events and the
//! contents of disks, and has no deadlines. Each area has a table of rules, and is one invariant of docs/guarantees.md.

mod broadcast;
mod connections;
mod election;
mod membership;
mod packets;
mod sessions;
mod storage;

use quorate_core::event::{Action, Input, LinkEvent, Port};
use quorate_core::ids::LinkId;
use quorate_core::knob::Knob;

use super::Findings;
use crate::check::trigger::{Exceptions, TriggerKind, Triggers};
use crate::spec::RunSpec;
use crate::world::World;
use crate::world::hook::Moment;
use packets::{Packet, Packets};

/// The invariant that a failed self-check of a server violates.
const SELF_CHECK: &str = "P1";
/// A server checks itself after one in this many turns. Broken state lasts, and a check costs as much as many turns.
const TURNS_PER_SELF_CHECK: u64 = 16;

/// A rule of the protocol monitor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ProtocolRule {
    /// The name by which reports refer to the rule.
    pub name: &'static str,
    /// The id of the invariant that the rule is part of.
    pub invariant: &'static str,
    /// What must hold.
    pub text: &'static str,
}

#[derive(Clone, Copy)]
enum Area {
    Election,
    Membership,
    Broadcast,
    Sessions,
    Connections,
    Storage,
}

/// The table of each [`Area`].
const TABLES: [&[ProtocolRule]; 6] =
    [election::RULES, membership::RULES, broadcast::RULES, sessions::RULES, connections::RULES, storage::RULES];

/// Returns every rule of the protocol monitor.
pub fn protocol_rules() -> impl Iterator<Item = &'static ProtocolRule> {
    TABLES.into_iter().flatten()
}

/// Defines an area's `Rule` and its table.
macro_rules! rules {
    ($invariant:ident $area:ident; $($variant:ident $name:literal $text:literal,)*) => {
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        enum Rule { $($variant,)* }

        pub(super) const RULES: &[super::ProtocolRule] =
            &[$(super::ProtocolRule { name: $name, invariant: stringify!($invariant), text: $text },)*];

        impl super::Row for Rule {
            const AREA: super::Area = super::Area::$area;

            fn index(self) -> usize {
                self as usize
            }
        }
    };
}
use rules;

/// A row in an area's table.
trait Row: Copy {
    const AREA: Area;

    fn index(self) -> usize;
}

/// Something that happens on one server.
#[derive(Clone, Copy, Debug)]
enum Step<'a> {
    /// The process has started.
    Started,
    /// The process has stopped, perhaps between two actions.
    Stopped,
    /// The server is about to handle this input. It is still in the state from before.
    Input(&'a Input<'a>),
    /// The preceding input completes this packet on a quorum link. The server may leave it in a buffer.
    Received(LinkId, Packet<'a>),
    /// This action is about to be executed, and sends these bytes. The server is in the state after the whole input.
    Action(&'a Action, &'a [u8]),
    /// The preceding action completes this packet on a quorum link.
    Sent(LinkId, Packet<'a>),
    /// The turn has ended, and all its actions have been executed.
    TurnEnded,
}

/// Counts the triggered rules, and keeps the first violation.
#[derive(Debug)]
struct Rulebook {
    counts: [Vec<u64>; TABLES.len()],
    /// The cases that only the monitor can recognise.
    cases: Triggers,
    violation: Option<(&'static ProtocolRule, String)>,
}

impl Rulebook {
    /// Triggers `rule`, which is violated unless it `holds`. `happened` describes what the server did.
    fn require<R: Row>(&mut self, rule: R, holds: bool, happened: impl FnOnce() -> String) {
        self.counts[R::AREA as usize][rule.index()] += 1;
        if !holds && self.violation.is_none() {
            self.violation = Some((&TABLES[R::AREA as usize][rule.index()], happened()));
        }
    }
}

/// The state of the monitor.
#[derive(Debug)]
pub(super) struct Protocol {
    areas: Areas,
    packets: Packets,
    turns: u64,
    /// Whether the rules apply, beside the self-checks. They take the limits on buffers for constants.
    has_rules: bool,
}

#[derive(Debug)]
struct Areas {
    rulebook: Rulebook,
    election: election::Monitor,
    membership: membership::Monitor,
    broadcast: broadcast::Monitor,
    sessions: sessions::Monitor,
    connections: connections::Monitor,
    storage: storage::Monitor,
}

impl Areas {
    fn observe(&mut self, world: &World<'_>, n: usize, step: &Step<'_>, exceptions: &Exceptions) {
        // The rules of storage concern only one server and its disk, so they hold outside the fault model too.
        self.storage.observe(world, n, step, exceptions, &mut self.rulebook);
        if world.relaxations.outside_fault_model {
            return;
        }
        self.election.observe(world, n, step, exceptions, &mut self.rulebook);
        self.membership.observe(world, n, step, &mut self.rulebook);
        self.broadcast.observe(world, n, step, &mut self.rulebook);
        self.sessions.observe(world, n, step, &mut self.rulebook);
        self.connections.observe(world, n, step, exceptions, &mut self.rulebook);
    }
}

impl Protocol {
    /// Returns the monitor for a run, unless that skips all its invariants. An older run with a planted bug has none,
    /// because it names the invariant that must catch the bug, and the monitor would be earlier.
    pub(super) fn new(spec: &RunSpec) -> Option<Self> {
        let servers = spec.servers();
        let areas = Areas {
            rulebook: Rulebook {
                counts: TABLES.map(|table| vec![0; table.len()]),
                cases: Triggers::default(),
                violation: None,
            },
            election: election::Monitor::new(servers),
            membership: membership::Monitor::new(servers),
            broadcast: broadcast::Monitor::new(servers),
            sessions: sessions::Monitor::new(servers),
            connections: connections::Monitor::new(spec),
            storage: storage::Monitor::new(servers),
        };
        let is_checked = |id: &str| !spec.checks.skip.iter().any(|skipped| skipped == id);
        let has_work = is_checked(SELF_CHECK) || protocol_rules().any(|rule| is_checked(rule.invariant));
        let is_wanted = has_work && spec.settings.outcomes_only != Some(true);
        let has_rules = !spec.settings.knobs.has(Knob::TinyMemory);
        is_wanted.then(|| Self { areas, packets: Packets::new(servers), turns: 0, has_rules })
    }

    /// Adds the counts of the rules to `triggers`.
    pub(super) fn count(&self, triggers: &mut Triggers) {
        for (rule, count) in protocol_rules().zip(self.areas.rulebook.counts.iter().flatten()) {
            triggers.add(TriggerKind::Rule, rule.name, *count);
        }
        triggers.merge(&self.areas.rulebook.cases);
    }

    /// Checks a step of server `n`, and the packets that it completes. A test's own state machine has no rules.
    fn check_step(&mut self, world: &World<'_>, n: usize, step: &Step<'_>, findings: &mut Findings) {
        if !self.has_rules || (!matches!(step, Step::Stopped) && world.nodes[n].server().is_none()) {
            return;
        }
        let Self { areas, packets, .. } = self;
        let mut observe = |step: &Step<'_>| areas.observe(world, n, step, &findings.exceptions);
        observe(step);
        let is_quorum = |link| world.nodes[n].port_of(link) == Some(Port::Quorum);
        match *step {
            Step::Input(&Input::Link { link, event: LinkEvent::Bytes(bytes) }) if is_quorum(link) => {
                packets.received(n, link).read(bytes, |packet| observe(&Step::Received(link, packet)));
            }
            Step::Action(&Action::Send { link, .. }, bytes) if is_quorum(link) => {
                packets.sent(n, link).read(bytes, |packet| observe(&Step::Sent(link, packet)));
            }
            Step::Input(&Input::Link { link, event: LinkEvent::Closed }) => packets.closed(n, link),
            Step::Started => packets.restarted(n),
            _ => {}
        }
        if let Some((rule, happened)) = areas.rulebook.violation.take() {
            findings.unjustified(n, rule.invariant, &happened, &format!("{} (rule {})", rule.text, rule.name));
        }
    }

    /// Lets server `n` check itself after some of its turns.
    fn self_check(&mut self, world: &World<'_>, n: usize, findings: &mut Findings) {
        self.turns += 1;
        if self.turns.is_multiple_of(TURNS_PER_SELF_CHECK)
            && let Some(Err(broken)) = world.nodes[n].server().map(quorate_core::Peer::check_invariants)
        {
            findings.unjustified(n, SELF_CHECK, "the server's state is inconsistent", &broken.to_string());
        }
    }
}

impl super::Judge for Protocol {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        match *moment {
            Moment::Started(n) => self.check_step(world, n, &Step::Started, findings),
            Moment::Stopped(n) => self.check_step(world, n, &Step::Stopped, findings),
            Moment::Input(n, input) => self.check_step(world, n, &Step::Input(input), findings),
            Moment::Action(n, action, bytes) => self.check_step(world, n, &Step::Action(action, bytes), findings),
            Moment::TurnEnded(n) => {
                self.check_step(world, n, &Step::TurnEnded, findings);
                self.self_check(world, n, findings);
            }
            _ => {}
        }
    }
}
