//! Builds the space-time diagram of a recorded server: one lane for the server, and one for the peers on each of its
//! three ports.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::event::{Action, DiskOp, Input, LinkEvent, Outbox, Port};
use quorate_core::ids::{DiskOpId, LinkId};
use quorate_core::peer::Peer;
use quorate_recording::format::Call;
use quorate_sim::report::{Kind, Origin, Picture, Reporter, SendOutcome, Wire};

/// The lane names: the recorded server first, then its peers grouped by port.
pub(crate) const LANES: [&str; 4] = ["this server", "elections", "leader, learners", "clients"];

/// The spacing in the diagram between steps recorded in the same ms, in µs.
const STEP_US: u64 = 20;

const fn lane_of(port: Port) -> u32 {
    match port {
        Port::Election => 1,
        Port::Quorum => 2,
        Port::Client => 3,
    }
}

/// Converts the inputs and actions of a recorded server into diagram events.
pub(crate) struct Lane<'p> {
    reporter: Option<Reporter<'p>>,
    wire: Wire,
    at: u64,
    disk: BTreeMap<DiskOpId, (u64, DiskOp)>,
    /// The open links whose port is known, so that their messages can be decoded.
    links: BTreeSet<LinkId>,
}

impl<'p> Lane<'p> {
    /// Creates a lane that writes to `picture`. With `None`, all events are discarded.
    pub(crate) fn new(picture: Option<&'p mut Picture>) -> Self {
        let reporter = Reporter::new(None, false, 0, picture, LANES.len());
        Self { reporter, wire: Wire::new(LANES.len()), at: 0, disk: BTreeMap::new(), links: BTreeSet::new() }
    }

    /// Returns whether a diagram is being produced.
    pub(crate) const fn is_seen(&self) -> bool {
        self.reporter.is_some()
    }

    /// Adds the initial state and open links of a server whose recording starts while it is already running.
    pub(crate) fn goes_on(&mut self, peer: &Peer) {
        self.note(Kind::Started, "is already running");
        for event in peer.standing() {
            if let Some(reporter) = &mut self.reporter {
                reporter.event(self.at, 0, &event);
            }
        }
        for (link, port, held) in peer.open_links() {
            self.links.insert(link);
            let (this, other) = (0, lane_of(port));
            let (from, to) = if link.is_accepted() { (other, this) } else { (this, other) };
            self.wire.goes_on(link.0, port, from, to, usize::from(!link.is_accepted()), held);
        }
    }

    fn flush_messages(&mut self) {
        if let Some(reporter) = &mut self.reporter {
            self.wire.take().iter().for_each(|fact| reporter.fact(fact));
        }
    }

    fn note(&mut self, kind: Kind, text: &str) {
        if let Some(reporter) = &mut self.reporter {
            reporter.note(self.at, Origin::Server(0), kind, [0; 4], format_args!("{text}"));
        }
    }

    /// Marks the step from which only the recorded inputs are shown.
    pub(super) fn stops_stepping(&mut self) {
        self.note(
            Kind::Note,
            "this build acts differently from the one that made the recording; only inputs are shown from here",
        );
    }

    /// Adds an input that the server received `ms` milliseconds after the recording started.
    pub(crate) fn call(&mut self, ms: i64, call: &Call<'_>) {
        if self.reporter.is_none() {
            return;
        }
        let ms = ms.unsigned_abs() * 1000;
        // Diagram time never decreases. It moves into the next ms only after 50 steps in the same ms.
        self.at = if self.at < ms { ms } else { (self.at + STEP_US).min(ms.max(self.at) + 999) };
        self.wire.now = self.at;
        match call {
            Call::Start => self.note(Kind::Started, "starts"),
            Call::Input(Input::Link { link, event }) => {
                let dir = usize::from(!link.is_accepted());
                match event {
                    LinkEvent::Opened { port, .. } => {
                        self.links.insert(*link);
                        let (from, to) = if link.is_accepted() { (lane_of(*port), 0) } else { (0, lane_of(*port)) };
                        self.wire.opened(link.0, *port, from, to);
                    }
                    // The link was opened before this part of the recording.
                    LinkEvent::Bytes(bytes) if !self.links.contains(link) => {
                        self.note(Kind::Note, &format!("receives {} bytes on link {:#x}", bytes.len(), link.0));
                    }
                    LinkEvent::Bytes(bytes) => {
                        self.wire.sent(link.0, dir, bytes, SendOutcome::whole(bytes));
                        self.wire.delivered(link.0, dir, bytes.len());
                    }
                    LinkEvent::Closed => {
                        self.links.remove(link);
                        self.wire.released(link.0);
                    }
                    LinkEvent::Proved { .. } | LinkEvent::Drained(_) | LinkEvent::Refused | LinkEvent::Remembered => {}
                }
                self.flush_messages();
            }
            Call::Input(Input::Disk { ticket, result }) => {
                if let (Some((began, op)), Some(reporter)) = (self.disk.remove(ticket), &mut self.reporter) {
                    reporter.disk(self.at, began, 0, &op, result.as_ref().err());
                }
            }
            Call::Flush | Call::Input(Input::Tick | Input::Admin(_) | Input::Login { .. }) => {}
        }
    }

    /// Adds an action that the server emitted.
    pub(crate) fn action(&mut self, action: &Action, out: &Outbox) {
        let Some(reporter) = &mut self.reporter else { return };
        match action {
            Action::Event(event) => reporter.event(self.at, 0, event),
            Action::Send { link, payload } => {
                let (dir, bytes) = (usize::from(link.is_accepted()), out.bytes_of(payload));
                self.wire.sent(link.0, dir, bytes, SendOutcome::whole(bytes));
                self.wire.delivered(link.0, dir, bytes.len());
            }
            Action::Close { link, why } => {
                self.links.remove(link);
                self.wire.released(link.0);
                let text = format!("closes a connection: {why}");
                self.note(Kind::Closed, &text);
            }
            Action::Disk { ticket, op, .. } => {
                self.disk.insert(*ticket, (self.at, op.clone()));
            }
            Action::Halt(halt) => {
                let text = format!("halts: {halt}");
                self.note(Kind::Stopped, &text);
            }
            _ => {}
        }
        self.flush_messages();
    }
}
