//! Tells each server up to which time a quorum has confirmed its contact with the leader (docs/failover.md).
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

use super::heartbeats::Heartbeats;
use crate::ids::{Millis, Sid, Zxid};
use crate::invariant::{Checked, invariant};
use crate::mutant::plant;
use crate::quorum::{Tally, Verifier};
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
pub(super) fn ping_interval(leader_timeout_ms: Millis, ctx: &Ctx<'_>) -> Millis {
    let timing = &ctx.cfg.timing;
    let interval = (timing.tick_ms / if timing.failover_hold_ms > 0 { 4 } else { 2 }).max(1);
    match leader_timeout_ms {
        0 => interval,
        timeout_ms => interval.min(heartbeat_interval(timeout_ms)),
    }
}

/// The times in one learner's exchange of PINGs, in ms of the leader's clock.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Echoes {
    /// The sequence number and time of each timed PING that has no echo yet, oldest first.
    awaited: VecDeque<(u64, Millis)>,
    /// When the newest PING that has an echo was sent.
    confirmed: Option<Millis>,
    /// The arrival time and value of each clock reading that has not been returned, oldest first.
    readings: VecDeque<(Millis, Millis)>,
}

impl Handler {
    /// Queues a PING whose echo will confirm the leader's contact as of now.
    pub(super) fn ping_for_contact(&mut self, last_proposed: Zxid, heartbeats: &Heartbeats, ctx: &mut Ctx<'_>) {
        let timeout = heartbeats.announcement(self);
        self.pings.0 += 1;
        self.send(ctx.out, kind::PING, last_proposed, timeout.as_ref().map(|bytes| &bytes[..]));
        if self.stage == Stage::Up && ctx.cfg.timing.failover_hold_ms > 0 {
            self.echoes.awaited.push_back((self.pings.0, ctx.now.mono_ms));
        }
    }

    /// Sends back the newest clock reading that arrived by the time `confirmed`.
    fn return_reading(&mut self, confirmed: Millis, ctx: &mut Ctx<'_>) {
        let readings = &mut self.echoes.readings;
        let due = readings.partition_point(|(arrived, _)| *arrived <= confirmed);
        let newest = readings.drain(..due).next_back();
        if let Some((_, reading)) = newest {
            self.send(ctx.out, kind::CONTACT, Zxid(reading), None);
        }
    }
}

impl Leader {
    /// Records an echo that has been counted in `h.pings`. `reading` is the learner's clock, if it sends that.
    pub(super) fn note_echo(&mut self, h: &mut Handler, reading: Millis, ctx: &mut Ctx<'_>) {
        let Some(&(_, sent)) = h.echoes.awaited.front().filter(|(ping, _)| *ping <= h.pings.1) else { return };
        h.echoes.awaited.pop_front();
        h.echoes.confirmed = Some(sent);
        h.liveness.measure(ctx.now.mono_ms - sent, self.options.leader_timeout_ms);
        self.contact.has_news = true;
        if !h.confirms_contact {
            return;
        }
        // The first echo may precede the activity of the sessions that the learner has held.
        if h.pings.1 > 1 {
            h.echoes.readings.push_back((ctx.now.mono_ms, reading));
        }
        if h.pings.1 <= PROMPT_ECHOES {
            h.ping_for_contact(self.last_proposed, &self.heartbeats, ctx);
        }
        if h.pings.1 == PROMPT_ECHOES {
            for voter in self.handlers.values_mut().filter(|other| other.stage == Stage::Up && !other.observer) {
                voter.ping_for_contact(self.last_proposed, &self.heartbeats, ctx);
            }
        }
    }

    /// Returns the followers with the time that each has confirmed, newest first.
    fn confirmations(&self) -> Vec<(Sid, Millis)> {
        let followers = self.handlers.values().filter(|h| !h.observer);
        let mut confirmed: Vec<(Sid, Millis)> = followers.filter_map(|h| h.sid.zip(h.echoes.confirmed)).collect();
        confirmed.sort_unstable_by_key(|(_, at)| core::cmp::Reverse(*at));
        confirmed
    }

    /// Returns the latest time at which no newer leader existed, according to a quorum.
    pub(crate) fn quorum_contact(&self, now: Millis, verifier: &Verifier) -> Millis {
        let own = [(self.me, now)].into_iter();
        confirmed_by_quorum(own.chain(self.confirmations()), verifier).max(self.contact.quorum_ms)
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
        let (me, now, confirmations) = (self.me, ctx.now.mono_ms, self.confirmations());
        for h in self.handlers.values_mut().filter(|h| !h.echoes.readings.is_empty()) {
            // A follower counts for itself: it uses the reading only if it still follows this leader.
            let present = [Some(me), h.sid.filter(|_| !h.observer)].into_iter().flatten().map(|sid| (sid, now));
            let confirmed = confirmed_by_quorum(present.chain(confirmations.iter().copied()), ctx.verifier);
            plant!(ctx.cfg.mutants, ContactIsNotConfirmed => let confirmed = now);
            h.return_reading(confirmed, ctx);
        }
    }

    /// Sends back the observers' clock readings that arrived by the time of this observer master's own contact.
    pub(crate) fn relay_contact(&mut self, contact: Millis, ctx: &mut Ctx<'_>) {
        self.handlers.values_mut().for_each(|h| h.return_reading(contact, ctx));
    }
}

/// Returns the time of the confirmation that completes a quorum, given the newest first, or `Millis::MIN`.
fn confirmed_by_quorum(mut confirmations: impl Iterator<Item = (Sid, Millis)>, verifier: &Verifier) -> Millis {
    let mut tally = Tally::new();
    let completes_quorum = |(sid, _): &(Sid, Millis)| {
        tally.add(verifier, *sid);
        tally.is_quorum(verifier)
    };
    confirmations.find(completes_quorum).map_or(Millis::MIN, |(_, at)| at)
}

/// The self-check.
impl Leader {
    /// Checks that no clock reading waits although a quorum has confirmed it. The quorum rules must not have changed.
    pub(super) fn check_readings(&self, verifier: &Verifier) -> Checked {
        for h in self.handlers.values() {
            let Echoes { awaited, readings, .. } = &h.echoes;
            invariant!(awaited.iter().is_sorted_by(|a, b| a.0 < b.0), "timed PINGs are in the order of their numbers");
            invariant!(h.confirms_contact || readings.is_empty(), "only learners that want them get readings back");
            let Some(&(arrived, _)) = readings.front() else { continue };
            let confirms = |other: &Handler| other.link == h.link || other.echoes.confirmed >= Some(arrived);
            invariant!(!self.has_quorum(verifier, confirms), "a reading is returned once a quorum has confirmed it");
        }
        Ok(())
    }
}
