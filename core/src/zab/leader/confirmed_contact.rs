//! Tells each server up to which time a quorum has confirmed its contact with the leader (docs/failover-safety.md).
//!
//! Bytes from a leader prove little, because a majority may have replaced it. The echo of a PING proves that the voter
//! still followed this leader when the PING was sent. Echoes from a quorum therefore prove that no newer leader existed
//! at that time.
//!
//! A learner's echo also carries its session activity and a reading of its own clock. The leader returns the reading in
//! CONTACT once a quorum has confirmed a later time. No two clocks are ever compared.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::rounds::{Round, Wait};
use crate::ids::{Millis, Zxid};
use crate::invariant::{Checked, invariant};
use crate::mutant::plant;
use crate::quorum::Verifier;
use crate::suspicion::heartbeat_interval;
use crate::wire::packet::kind;
use crate::zab::Ctx;
use crate::zab::leader::handler::{Handler, Stage};
use crate::zab::leader::{Leader, Mode};

/// The number of a learner's first echoes that are followed by another PING at once. Connections that it has held
/// through a leader change cannot wait for the periodic ones.
const PROMPT_ECHOES: u64 = 2;

/// Returns the time between two PINGs, in ms. A learner's confirmed contact is up to two of them old, three behind an
/// observer master, and the shortest sessions need contact within a tick.
pub(super) fn ping_interval(ctx: &Ctx<'_>) -> Millis {
    let timing = &ctx.cfg.timing;
    let interval = (timing.tick_ms / if timing.failover_hold_ms > 0 { 4 } else { 2 }).max(1);
    match timing.leader_timeout_ms {
        0 => interval,
        timeout_ms => interval.min(heartbeat_interval(timeout_ms)),
    }
}

/// The arrival time and value of each clock reading of a learner that has not been returned, oldest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Readings(VecDeque<(Millis, Millis)>);

impl Handler {
    /// Returns what the oldest clock reading waits for.
    fn oldest_wait(&self) -> Option<Wait> {
        let &(since_ms, _) = self.readings.0.front()?;
        Some(Wait { link: self.link, since_ms, follower: self.sid.filter(|_| !self.observer) })
    }

    /// Sends back the newest clock reading that arrived by the time `confirmed`.
    fn return_reading(&mut self, confirmed: Millis, ctx: &mut Ctx<'_>) {
        let readings = &mut self.readings.0;
        let due = readings.partition_point(|(arrived, _)| *arrived <= confirmed);
        let newest = readings.drain(..due).next_back();
        if let Some((_, reading)) = newest {
            self.send(ctx.out, kind::CONTACT, Zxid(reading), None);
        }
    }
}

impl Leader {
    /// Handles the echo of `round`. `reading` is the learner's clock, if it sends that.
    pub(super) fn note_reading(&mut self, h: &mut Handler, round: Round, reading: Millis, ctx: &mut Ctx<'_>) {
        self.contact.has_news = true;
        if !h.confirms_contact {
            return;
        }
        // The first echo may precede the activity of the sessions that the learner has held.
        if round.is_heartbeat && h.pings.1 > 1 {
            h.readings.0.push_back((ctx.now.mono_ms, reading));
        }
        if h.pings.1 > PROMPT_ECHOES {
            return;
        }
        let next = self.round.advance(ctx.now.mono_ms, true);
        self.heartbeats.send(h, next, self.last_proposed, ctx.out);
        if h.pings.1 == PROMPT_ECHOES {
            for voter in self.handlers.values_mut().filter(|other| other.stage == Stage::Up && !other.observer) {
                self.heartbeats.send(voter, next, self.last_proposed, ctx.out);
            }
        }
    }

    /// Returns the latest time at which no newer leader existed, according to a quorum.
    pub(crate) fn quorum_contact(&self, now: Millis, verifier: &Verifier) -> Millis {
        self.echoed_rounds().by_quorum([self.me], now, verifier).max(self.contact.quorum_ms)
    }

    /// Records the contact with the quorum, before a follower is forgotten.
    pub(super) fn remember_contact(&mut self, ctx: &Ctx<'_>) {
        if ctx.cfg.timing.failover_hold_ms > 0 && self.mode == Mode::Ensemble {
            self.contact.quorum_ms = self.quorum_contact(ctx.now.mono_ms, ctx.verifier);
        }
    }

    /// Sends back the clock readings that the latest echoes have confirmed.
    pub(super) fn confirm_contacts(&mut self, ctx: &mut Ctx<'_>) {
        if !core::mem::take(&mut self.contact.has_news) || self.mode == Mode::ObserverMaster {
            return;
        }
        let mut waits: Vec<Wait> = self.handlers.values().filter_map(|h| h.oldest_wait()).collect();
        if waits.is_empty() {
            return;
        }
        let (me, now, echoed) = (self.me, ctx.now.mono_ms, self.echoed_rounds());
        plant!(ctx.cfg.mutants, ContactIsNotConfirmed => return self.relay_contact(now, ctx));
        echoed.retain_confirmed(&mut waits, me, ctx.verifier);
        waits.sort_unstable_by_key(|wait| wait.link);
        for wait in waits {
            // A follower counts for itself: it uses the reading only if it still follows this leader.
            let confirmed = echoed.by_quorum([me].into_iter().chain(wait.follower), now, ctx.verifier);
            if let Some(h) = self.handlers.get_mut(&wait.link) {
                h.return_reading(confirmed, ctx);
            }
        }
    }

    /// Sends back the observers' clock readings that arrived by the time of this observer master's own contact.
    pub(crate) fn relay_contact(&mut self, contact: Millis, ctx: &mut Ctx<'_>) {
        self.handlers.values_mut().for_each(|h| h.return_reading(contact, ctx));
    }
}

/// The self-check.
impl Leader {
    /// Checks that no clock reading waits although a quorum has confirmed it. The quorum rules must not have changed.
    pub(super) fn check_readings(&self, verifier: &Verifier) -> Checked {
        for h in self.handlers.values() {
            let Some(&(arrived, _)) = h.readings.0.front() else { continue };
            invariant!(h.confirms_contact, "only learners that want them get readings back");
            let confirms =
                |other: &Handler| other.link == h.link || other.echoed().is_some_and(|round| round.sent_ms >= arrived);
            invariant!(!self.has_quorum(verifier, confirms), "a reading is returned once a quorum has confirmed it");
        }
        Ok(())
    }
}
