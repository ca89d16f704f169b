//! Runs the rounds of probes, whose responses both [`super::join`] and [`super::consent`] decide by.

use crate::event::{LinkEvent, Outbox};
use crate::ids::{LinkId, Millis, Now};
use crate::join::probes::is_probe;
use crate::peer::Peer;

/// The longest time in ms between two rounds. With short ticks it is half a tick.
const MAX_ROUND_MS: Millis = 500;

impl Peer {
    fn round_ms(&self) -> Millis {
        (self.replica.cfg.timing.tick_ms / 2).clamp(1, MAX_ROUND_MS)
    }

    /// Takes the decisions that are due, and probes the servers that they depend on.
    pub(super) fn run_round(&mut self, now: Now, out: &mut Outbox) {
        self.review_membership(now, out);
        let mut targets = self.questioned();
        targets.append(&mut self.probe_targets());
        self.probes.run(&targets, now.mono_ms, out);
        let is_open = self.report_doubt(now, out) || self.joining.is_some() || !self.probes.is_idle();
        self.next_round = is_open.then(|| now.mono_ms + self.round_ms());
        self.review_answers(now, out);
    }

    /// Handles a link event if it belongs to a probe. Returns whether it did.
    pub(super) fn on_probe_link(&mut self, now: Now, link: LinkId, event: &LinkEvent<'_>, out: &mut Outbox) -> bool {
        if let (Some(election), LinkEvent::Bytes(bytes)) = (&mut self.election, event)
            && let Some(earlier) = election.release(link, |earlier| is_probe(earlier, bytes))
        {
            self.probes.accept(link, earlier, now.mono_ms, out);
            self.next_round = self.next_round.or(Some(now.mono_ms + self.round_ms()));
        } else if !self.probes.owns(link) {
            return false;
        }
        if let Some(report) = self.probes.on_link(link, event, &self.own_report(), out) {
            self.on_question(now, &report, out);
            self.on_probed(now, report, out);
        }
        self.review_answers(now, out);
        self.act_on_responses(now, out);
        true
    }
}
