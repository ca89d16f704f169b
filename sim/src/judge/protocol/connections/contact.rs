//! The rules of confirmed contact (docs/failover-safety.md), followed through PINGs, their echoes and CONTACT.

use std::collections::{BTreeMap, VecDeque};

use quorate_core::config::Ensemble;
use quorate_core::event::Event;
use quorate_core::ids::{LinkId, Millis, Sid, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::packet::kind;

use super::conn::Bounds;
use super::hold::Service;
use super::{Ctx, Packet, Rule};
use crate::spec::quorum::Quorum;

/// A server's last confirmed contact.
#[derive(Debug, Default)]
pub(super) struct Contact {
    /// The contact as a learner, or as of the last time that a leader's was worked out.
    known: Bounds<Millis>,
    /// The lower bound after the current input. A server checks its deadlines before it handles an input.
    next_low: Millis,
    leadership: Option<Leadership>,
    learners: BTreeMap<LinkId, Learner>,
    /// The link on which the current input has brought an echo.
    echoed: Option<LinkId>,
}

#[derive(Debug)]
struct Leadership {
    elected_at: Millis,
    /// The quorums of each configuration that has been active or proposed.
    quorums: Vec<Quorum>,
    /// For each server, when the newest PING that it has echoed was sent.
    confirmed: BTreeMap<usize, Millis>,
}

/// A learner of a leader or of an observer master.
#[derive(Debug, Default)]
struct Learner {
    server: usize,
    /// Whether it has got UPTODATE, from when on it echoes PINGs.
    is_up: bool,
    /// For each PING without an echo, the time that its echo will confirm. Only periodic PINGs count for the server,
    /// and they look like the others.
    pings: VecDeque<Bounds<Millis>>,
    last_ping: Option<Bounds<Millis>>,
    /// A lower bound on the time that it has confirmed, and the one after the current input.
    confirmed: Option<Millis>,
    next_confirmed: Option<Millis>,
    /// The arrival and the value of each clock reading that may be returned.
    readings: VecDeque<(Millis, Millis)>,
}

const fn index(sid: Sid) -> usize {
    sid.0.wrapping_sub(1) as usize
}

/// Returns the latest time that a quorum has confirmed, given the time of each server.
fn confirmed_by(quorum: &Quorum, times: &BTreeMap<usize, Millis>, ctx: &Ctx<'_>) -> Option<Millis> {
    let mut candidates: Vec<Millis> = times.values().copied().chain([ctx.now]).collect();
    candidates.sort_unstable();
    let has_confirmed = |server, at| server == index(ctx.cfg.sid) || times.get(&server) >= Some(&at);
    let confirmed = candidates.partition_point(|at| quorum.is_quorum(|server| has_confirmed(server, *at)));
    candidates[..confirmed].last().copied()
}

impl Contact {
    /// Records that the server begins to serve without kept connections. Its contact starts afresh, unless an empty
    /// hold has lasted until now.
    pub(super) fn restart(&mut self, was_holding: bool, now: Millis) {
        self.known.high = now;
        if !was_holding {
            self.next_low = now;
        }
    }

    /// Records that the server may do without confirmed contact.
    pub(super) const fn may_be_current(&mut self, now: Millis) {
        self.known.high = now;
    }

    fn refresh_upper_bound(&mut self, ctx: &Ctx<'_>) {
        if let Some(leadership) = &self.leadership {
            let times = leadership.quorums.iter().filter_map(|quorum| confirmed_by(quorum, &leadership.confirmed, ctx));
            self.known.high = times.fold(self.known.high, Millis::max);
        }
    }

    pub(super) fn lower_bound(&self, ctx: &Ctx<'_>) -> Millis {
        // During a reconfiguration, the server needs the quorums of two configurations.
        let leadership = self.leadership.as_ref().filter(|_| !ctx.cfg.features.reconfig);
        let Some(quorum) = leadership.and_then(|leadership| leadership.quorums.first()) else { return self.known.low };
        let times = self.learners.values().filter_map(|learner| Some((learner.server, learner.confirmed?))).collect();
        confirmed_by(quorum, &times, ctx).map_or(self.known.low, |at| at.max(self.known.low))
    }

    pub(super) fn bounds(&mut self, ctx: &Ctx<'_>) -> Bounds<Millis> {
        self.refresh_upper_bound(ctx);
        self.known
    }

    /// Returns whether the last contact may be later than `time`.
    pub(super) fn may_be_after(&mut self, time: Millis, ctx: &Ctx<'_>) -> bool {
        self.known.high > time || self.bounds(ctx).high > time
    }

    pub(super) fn end_input(&mut self, service: &Service) {
        // A learner that has closed its link may have skipped the last packets.
        let low = std::mem::take(&mut self.next_low);
        if service.role.is_some() {
            self.known.low = self.known.low.max(low);
        }
        if let Some(learner) = self.echoed.take().and_then(|link| self.learners.get_mut(&link)) {
            learner.confirmed = learner.next_confirmed;
        }
    }

    /// Forgets the learner on `link`. `is_remembered` is whether the server must keep what that learner has confirmed.
    pub(super) fn forget(&mut self, link: LinkId, is_remembered: bool, ctx: &Ctx<'_>) {
        if is_remembered && self.learners.get(&link).is_some_and(|learner| learner.confirmed.is_some()) {
            self.known.low = self.lower_bound(ctx);
        }
        self.learners.remove(&link);
    }

    pub(super) fn on_event(&mut self, event: &Event, ctx: &Ctx<'_>) {
        match (event, &mut self.leadership) {
            (Event::Elected { leader, .. }, _) => {
                self.refresh_upper_bound(ctx);
                let leads = *leader == ctx.cfg.sid && ctx.cfg.timing.failover_hold_ms > 0;
                self.leadership =
                    leads.then(|| Leadership { elected_at: ctx.now, quorums: Vec::new(), confirmed: BTreeMap::new() });
            }
            (Event::Established { .. }, Some(leadership)) => {
                self.known.high = self.known.high.max(leadership.elected_at);
                leadership.quorums.extend(ctx.cfg.ensemble.as_ref().map(|e| Quorum::of_members(&Ensemble::text(e))));
            }
            (Event::MembersProposed(text) | Event::MembersInForce { text, .. }, Some(leadership)) => {
                leadership.quorums.push(Quorum::of_members(&String::from_utf8_lossy(text)));
            }
            _ => {}
        }
    }

    /// Records a sign of life, which counts as contact under a leader that confirms none.
    pub(super) const fn hear_leader(&mut self, service: &Service, now: Millis) {
        if service.is_learner() && !service.leader_confirms_contact() {
            self.known.high = now;
        }
    }

    pub(super) fn on_leaders_packet(&mut self, packet: Packet<'_>, service: &Service, now: Millis) {
        let contact = match service.leader_confirms_contact() {
            true if packet.kind == kind::CONTACT => packet.zxid.0,
            false if service.is_learner() => now,
            _ => return,
        };
        (self.known.high, self.next_low) = (self.known.high.max(contact), self.next_low.max(contact));
    }

    pub(super) fn check_echo(&self, packet: Packet<'_>, service: &Service, ctx: &mut Ctx<'_>) {
        if service.leader_confirms_contact() {
            let (reading, now) = (packet.zxid.0, ctx.now);
            ctx.rulebook
                .require(Rule::EchoHasClock, reading == now, || format!("the server echoes {reading} at {now}"));
        }
    }

    pub(super) fn on_learners_packet(&mut self, link: LinkId, packet: Packet<'_>, ctx: &Ctx<'_>) {
        match packet.kind {
            kind::FOLLOWERINFO | kind::OBSERVERINFO if ctx.cfg.timing.failover_hold_ms > 0 => {
                let server = Reader::new(packet.data).i64().map_or(usize::MAX, |sid| index(Sid(sid)));
                self.learners.insert(link, Learner { server, ..Learner::default() });
            }
            kind::PING if packet.zxid != Zxid::NONE => {
                let Some(learner) = self.learners.get_mut(&link) else { return };
                let Some(sent) = learner.pings.pop_front() else { return };
                // The first echo may precede the activity of the sessions that the learner has held.
                if learner.next_confirmed.replace(sent.low).is_some() {
                    learner.readings.push_back((ctx.now, packet.zxid.0));
                }
                self.echoed = Some(link);
                if let Some(leadership) = &mut self.leadership {
                    let confirmed = leadership.confirmed.entry(learner.server).or_insert(sent.high);
                    *confirmed = sent.high.max(*confirmed);
                }
            }
            _ => {}
        }
    }

    pub(super) fn on_sent_to_learner(&mut self, link: LinkId, packet: Packet<'_>, ctx: &mut Ctx<'_>) {
        if !matches!(packet.kind, kind::UPTODATE | kind::PING | kind::CONTACT) {
            return;
        }
        let Some(learner) = self.learners.get_mut(&link) else { return };
        if packet.kind == kind::UPTODATE {
            learner.is_up = true;
        } else if packet.kind == kind::PING && learner.is_up {
            // The timers ran when the previous PING was sent, so a periodic one went out within an interval before it.
            let interval = (ctx.cfg.timing.tick_ms / 4).max(1);
            let low = match learner.last_ping {
                None => ctx.now,
                Some(last) if last.high < ctx.now => last.low.max(last.high - interval),
                Some(last) => last.low,
            };
            learner.pings.push_back(*learner.last_ping.insert(Bounds { low, high: ctx.now }));
        } else if packet.kind == kind::CONTACT {
            let reading = packet.zxid.0;
            while learner.readings.front().is_some_and(|(_, older)| *older < reading) {
                learner.readings.pop_front();
            }
            let arrived = learner.readings.front().filter(|(_, value)| *value == reading).map(|(at, _)| *at);
            let is_confirmed = arrived.is_some_and(|arrived| match &self.leadership {
                // The learner counts for itself, because it uses the reading only if it still follows this leader.
                Some(leadership) => leadership.quorums.iter().any(|quorum| {
                    let is_present = |server| [index(ctx.cfg.sid), learner.server].contains(&server);
                    quorum.is_quorum(|server| is_present(server) || leadership.confirmed.get(&server) >= Some(&arrived))
                }),
                None => arrived <= self.known.high,
            });
            ctx.rulebook.require(Rule::ContactIsConfirmed, is_confirmed, || {
                format!(
                    "the server returns the reading {reading} of s{}, which arrived at {arrived:?}",
                    learner.server.wrapping_add(1)
                )
            });
        }
    }
}
