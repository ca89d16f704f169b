//! Scripted state machines that record their inputs and actions.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, Sender, channel};

use quorate_core::error::DiskError;
use quorate_core::event::{Action, DiskReply, Input, LinkEvent, Outbox, Port};
use quorate_core::ids::{DiskOpId, LinkId, Millis, Now};
use quorate_core::machine::Machine;

/// The silence after which a close may be a reset. The real driver resets a quorum link after twice as long, but reads
/// its clock at other moments.
const SILENT_MS: Millis = 200;

/// Addresses for a test case to connect to.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Addresses {
    /// The quorum port of the machine that started first.
    pub(crate) quorum: String,
    /// The election port of the machine that started first.
    pub(crate) election: String,
    /// Unreachable addresses: a closed port, an unknown host and a malformed address.
    pub(crate) unreachable: Vec<String>,
}

/// An input that a machine received, or an action that it took.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Fact {
    // Inputs.
    Started(Addresses),
    Opened(LinkId, Port, SocketAddr),
    Bytes(LinkId, Vec<u8>),
    Closed(LinkId),
    Drained(LinkId, usize),
    Disk(DiskOpId, Result<DiskReply, DiskError>),
    Tick,
    // Actions.
    Connect(LinkId),
    Send(LinkId, Vec<u8>),
    Close(LinkId),
    /// A close of a link on which the other end has fallen silent. It may discard the bytes that are still queued.
    CloseSilent(LinkId),
    Pause(LinkId),
    Resume(LinkId),
    Halt,
}

impl Fact {
    /// Returns the link that this fact concerns, if any.
    pub(crate) fn link(&self) -> Option<LinkId> {
        match self {
            Self::Opened(link, ..)
            | Self::Bytes(link, _)
            | Self::Closed(link)
            | Self::Drained(link, _)
            | Self::Connect(link)
            | Self::Send(link, _)
            | Self::Close(link)
            | Self::CloseSilent(link)
            | Self::Pause(link)
            | Self::Resume(link) => Some(*link),
            Self::Started(_) | Self::Disk(..) | Self::Tick | Self::Halt => None,
        }
    }
}

/// Decides how a machine reacts to each input. A test case ends when every machine has halted.
pub(crate) type Rule = Box<dyn FnMut(&Fact, &mut Outbox) + Send>;

/// A machine that follows a rule and reports all facts.
pub(crate) struct Scripted {
    rule: Rule,
    addresses: Addresses,
    facts: Sender<Fact>,
    /// When each link last received bytes.
    heard: BTreeMap<LinkId, Millis>,
}

impl Scripted {
    pub(crate) fn new(rule: Rule, addresses: Addresses) -> (Self, Receiver<Fact>) {
        let (facts, all) = channel();
        (Self { rule, addresses, facts, heard: BTreeMap::new() }, all)
    }

    fn handle(&mut self, now: Now, fact: Fact, out: &mut Outbox) {
        if let Fact::Bytes(link, _) = fact {
            self.heard.insert(link, now.mono_ms);
        }
        let is_silent = |link| self.heard.get(link).is_some_and(|at| now.mono_ms - at >= SILENT_MS);
        (self.rule)(&fact, out);
        let actions = out.actions().iter().filter_map(|action| match action {
            Action::Connect { link, .. } => Some(Fact::Connect(*link)),
            Action::Send { link, payload } => Some(Fact::Send(*link, out.bytes_of(payload).to_vec())),
            Action::Close { link, .. } if is_silent(link) => Some(Fact::CloseSilent(*link)),
            Action::Close { link, .. } => Some(Fact::Close(*link)),
            Action::Pause(link) => Some(Fact::Pause(*link)),
            Action::Resume(link) => Some(Fact::Resume(*link)),
            Action::Halt(_) => Some(Fact::Halt),
            _ => None,
        });
        for fact in [fact].into_iter().chain(actions) {
            self.facts.send(fact).unwrap();
        }
    }
}

impl Machine for Scripted {
    fn start(&mut self, now: Now, out: &mut Outbox) {
        self.handle(now, Fact::Started(self.addresses.clone()), out);
    }
    fn step(&mut self, now: Now, input: Input<'_>, out: &mut Outbox) {
        let fact = match input {
            Input::Tick => Fact::Tick,
            Input::Link { link, event: LinkEvent::Opened { port, remote } } => Fact::Opened(link, port, remote),
            Input::Link { link, event: LinkEvent::Bytes(bytes) } => Fact::Bytes(link, bytes.to_vec()),
            Input::Link { event: LinkEvent::Proved { .. } | LinkEvent::Refused | LinkEvent::Remembered, .. } => return,
            Input::Link { link, event: LinkEvent::Closed } => Fact::Closed(link),
            Input::Link { link, event: LinkEvent::Drained(n) } => Fact::Drained(link, n),
            Input::Disk { ticket, result } => Fact::Disk(ticket, result),
            Input::Admin(command) => panic!("unexpected admin command {command:?}"),
            Input::Login { link, .. } => panic!("unexpected authentication result on {link:?}"),
        };
        self.handle(now, fact, out);
    }
    fn next_deadline(&self) -> Option<Millis> {
        None
    }
}
