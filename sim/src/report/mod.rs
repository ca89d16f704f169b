//! Reports a run as a text trace with one line per transition, and as the facts of a space-time diagram.
//!
//! | file | contents |
//! | --- | --- |
//! | `fact` | one event: its host, kind, numbers and text |
//! | `server_state` | each server's role, epochs and zxids |
//! | `describe` | the text for server and client events |
//! | `wire` | labelled messages on connections: sent, received or lost |
//! | `picture` | a bounded list of a run's facts, written as JSON |
//! | `story` | the summary of a run: leaders, faults, outages, writes and expired sessions |
//! | `costs` | what a run has cost its clients |
//! | `contact` | when each server was in contact with a quorum |
//! | `exercised` | which invariants a run put to the test |
//!
//! Reporting is only active if the run's [`crate::Options`] request it, and it never affects the run.

pub(crate) mod contact;
pub mod costs;
mod describe;
pub mod exercised;
mod picture;
mod server_state;
pub mod story;
mod wire;

use std::borrow::Cow;
use std::collections::VecDeque;
use std::fmt::Arguments;

use quorate_core::error::DiskError;
use quorate_core::event::{DiskOp, Event};

pub use crate::check::fact::{Class, EarlierFact, Fact, Kind, Origin, zxid_text};
pub use picture::Picture;
pub use server_state::{HEADER, ServerState};
pub use wire::{SendOutcome, Wire};

use crate::base::time::Micros;
use crate::check::observe::{Obs, Violation};

/// Escapes the characters that would make text binary for `grep`, split a line, or be interpreted by a terminal.
/// Simulated clients put them into paths on purpose.
#[must_use]
pub fn plain_text(text: &str) -> Cow<'_, str> {
    let is_special = |c: char| {
        c.is_control()
            || matches!(c, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
            || matches!(c, '\u{feff}' | '\u{fffe}' | '\u{ffff}')
    };
    if !text.contains(is_special) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.chars().map(|c| if is_special(c) { c.escape_default().to_string() } else { c.into() }).collect())
}

/// Turns the events of a run into trace lines and diagram facts.
pub struct Reporter<'a> {
    trace: Option<&'a mut dyn FnMut(&str)>,
    /// Whether the trace includes network messages.
    messages: bool,
    keep: usize,
    tail: VecDeque<String>,
    picture: Option<&'a mut Picture>,
    servers: Vec<ServerState>,
}

impl<'a> Reporter<'a> {
    /// Creates a reporter, or returns `None` if no output is requested. `keep` is the number of final trace lines to
    /// keep for [`Self::take_tail`].
    #[must_use]
    pub fn new(
        trace: Option<&'a mut dyn FnMut(&str)>,
        messages: bool,
        keep: usize,
        picture: Option<&'a mut Picture>,
        servers: usize,
    ) -> Option<Self> {
        let wanted = trace.is_some() || keep > 0 || picture.is_some();
        let servers = vec![ServerState::default(); if wanted { servers } else { 0 }];
        wanted.then_some(Self { trace, messages, keep, tail: VecDeque::new(), picture, servers })
    }

    /// Returns whether network messages should be reported.
    #[must_use]
    pub(crate) const fn wants_messages(&self) -> bool {
        self.picture.is_some() || self.messages
    }

    /// Adds a fact to the trace and the diagram.
    pub fn fact(&mut self, fact: &Fact) {
        if let Origin::Server(n) = fact.who
            && let Some(state) = self.servers.get_mut(n as usize)
        {
            state.take(fact);
        }
        if let Some(picture) = &mut self.picture {
            picture.add(fact);
        }
        if (self.trace.is_none() && self.keep == 0) || (fact.kind.is_message() && !self.messages) {
            return;
        }
        let state = match fact.who {
            Origin::Server(n) => self.servers.get(n as usize),
            _ => None,
        };
        let what = describe::message(fact, self.servers.len());
        let line = server_state::line(fact, state, &plain_text(&what));
        if let Some(trace) = &mut self.trace {
            trace(&line);
        }
        if self.keep > 0 {
            if self.tail.len() == self.keep {
                self.tail.pop_front();
            }
            self.tail.push_back(line);
        }
    }

    /// Builds a fact from its parts and reports it.
    pub fn note(&mut self, at: Micros, who: Origin, kind: Kind, numbers: [i64; 4], what: Arguments<'_>) {
        self.fact(&Fact { at, who, kind, numbers, text: what.to_string() });
    }

    /// Reports a server's event.
    pub fn event(&mut self, at: Micros, node: usize, event: &Event) {
        if let Some(fact) = describe::event(at, node, event) {
            self.fact(&fact);
        }
    }

    /// Reports an observation that is also sent to the checks.
    pub(crate) fn observe(&mut self, at: Micros, what: &Obs<'_>) {
        match what {
            Obs::Server { node, event } => self.event(at, *node, event),
            Obs::Fault(fault) => {
                if let Some(picture) = &mut self.picture {
                    picture.injected(at, fault);
                }
                self.fact(&describe::fault(at, fault));
            }
            what => {
                if let Some(fact) = describe::observation(at, what) {
                    self.fact(&fact);
                }
            }
        }
    }

    /// Reports the completion of a disk operation that started at `began`.
    pub fn disk(&mut self, at: Micros, began: Micros, node: usize, op: &DiskOp, error: Option<&DiskError>) {
        self.fact(&describe::disk(at, began, node, op, error));
    }

    /// Reports that a disk operation that started at `began` was interrupted.
    pub(crate) fn disk_interrupted(&mut self, at: Micros, began: Micros, node: usize, op: &DiskOp) {
        let mut fact = describe::disk(at, began, node, op, None);
        fact.numbers[2] = 2;
        fact.text += ", interrupted";
        self.fact(&fact);
    }

    /// Reports the end of a fault that had a duration.
    pub(crate) fn fault_ended(&mut self, at: Micros, id: u32) {
        if let Some(picture) = &mut self.picture {
            picture.ended(at, id);
        }
        let text = format!("fault {id} ends");
        self.fact(&Fact { at, who: Origin::World, kind: Kind::FaultEnds, numbers: [i64::from(id), 0, 0, 0], text });
    }

    /// Marks these faults as having had an effect.
    pub(crate) fn mark_effective(&mut self, ids: impl Iterator<Item = u32>) {
        if let Some(picture) = &mut self.picture {
            picture.took(ids);
        }
    }

    /// Reports a violation caused by the most recent fact.
    pub fn violation(&mut self, at: Micros, violation: &Violation) {
        let text = format!("{}: {}", violation.invariant, violation.text);
        let who = violation.node.map_or(Origin::World, |n| Origin::Server(n as u32));
        if let Some(picture) = &mut self.picture {
            picture.violated(at, violation);
        }
        self.fact(&Fact { at, who, kind: Kind::Violation, numbers: [0; 4], text });
    }

    /// The last lines of the trace.
    pub(crate) fn take_tail(&mut self) -> Vec<String> {
        std::mem::take(&mut self.tail).into()
    }
}
