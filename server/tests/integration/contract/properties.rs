//! Properties that must hold in every test case, whatever the machines do.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use quorate_core::ids::LinkId;

use crate::contract::machines::Fact;

/// The history of one link, as one machine saw it.
#[derive(Debug, Default)]
pub(crate) struct LinkHistory {
    dialled: bool,
    pub(crate) opened: bool,
    paused: bool,
    /// Whether the machine was notified that the link closed.
    pub(crate) close_reported: bool,
    /// Whether the machine closed the link itself.
    pub(crate) closed: bool,
    /// Whether that close was a [`Fact::CloseSilent`].
    may_reset: bool,
    /// The bytes queued while the link was open.
    pub(crate) sent: Vec<u8>,
    pub(crate) received: Vec<u8>,
    pub(crate) drained: usize,
}

impl LinkHistory {
    fn is_over(&self) -> bool {
        self.close_reported || self.closed
    }
    fn is_open(&self) -> bool {
        self.opened && !self.is_over()
    }
}

/// Formats the facts one per line, with lengths in place of payloads.
pub(crate) fn show(facts: &[Fact]) -> String {
    let mut text = String::new();
    for fact in facts {
        let _ = match fact {
            Fact::Bytes(link, bytes) => writeln!(text, "Bytes {} {}", link.0, bytes.len()),
            Fact::Send(link, bytes) => writeln!(text, "Send {} {}", link.0, bytes.len()),
            other => writeln!(text, "{other:?}"),
        };
    }
    text
}

/// Checks that a machine's inputs are consistent with its actions, and returns the history of each link.
pub(crate) fn check_links(facts: &[Fact]) -> BTreeMap<LinkId, LinkHistory> {
    let mut histories: BTreeMap<LinkId, LinkHistory> = BTreeMap::new();
    for (i, fact) in facts.iter().enumerate() {
        let Some(link) = fact.link() else { continue };
        let new = !histories.contains_key(&link);
        let history = histories.entry(link).or_default();
        let fail = |what: &str| panic!("{what}: fact {i} of\n{}", show(&facts[..=i]));
        match fact {
            Fact::Connect(_) => {
                if !new || link.is_accepted() {
                    fail("a link id must not be reused");
                }
                history.dialled = true;
            }
            Fact::Opened(..) => {
                if history.opened
                    || history.is_over()
                    || history.dialled == link.is_accepted()
                    || new != link.is_accepted()
                {
                    fail("a link must open only once, and an accepted link must have a new id");
                }
                history.opened = true;
            }
            Fact::Bytes(_, bytes) => {
                if !history.is_open() || bytes.is_empty() {
                    fail("received bytes must be non-empty and on an open link");
                }
                if history.paused {
                    fail("a paused link must not be read");
                }
                history.received.extend_from_slice(bytes);
            }
            Fact::Drained(_, n) => {
                history.drained += n;
                if !history.is_open() || *n == 0 || history.drained > history.sent.len() {
                    fail("drained bytes must have been sent, and the link must be open");
                }
            }
            Fact::Closed(_) => {
                if history.is_over() || !(history.opened || history.dialled) {
                    fail("a link must be reported closed only once");
                }
                history.close_reported = true;
            }
            Fact::Send(_, bytes) if history.is_open() => history.sent.extend_from_slice(bytes),
            Fact::Close(_) => history.closed |= !history.is_over(),
            Fact::CloseSilent(_) if !history.is_over() => (history.closed, history.may_reset) = (true, true),
            Fact::Pause(_) => history.paused = true,
            Fact::Resume(_) => history.paused = false,
            _ => {}
        }
    }
    histories
}

/// Checks both ends of one link against each other.
pub(crate) fn check_both_ends(one: &LinkHistory, other: &LinkHistory) {
    for (from, to) in [(one, other), (other, one)] {
        let n = to.received.len();
        assert!(
            n <= from.sent.len() && to.received == from.sent[..n],
            "the {n} received bytes must be a prefix of the sent bytes"
        );
        if from.closed && !from.may_reset && to.close_reported {
            assert_eq!(n, from.sent.len(), "a close must arrive after all sent bytes");
        }
        assert!(!(from.closed && to.opened && !to.is_over()), "the other end must be notified of a close");
    }
}
