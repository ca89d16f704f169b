//! Checks in a production run that a client loses its connection (C13) or its session (C6) only for a cause that the
//! simulator has measured. Unlike a twin, this works after any number of faults.

use quorate_core::error::CloseReason;
use quorate_core::event::Role;
use quorate_core::failover::Fallback;
use quorate_core::ids::{LinkId, SessionId};

use super::{Failover, attached_client, longest_hold, own_ms};
use crate::check::trigger::Exception;
use crate::judge::Findings;
use crate::report::contact::{Contacts, Gap};
use crate::spec::kind::is_undisturbed;
use crate::spec::setup;
use crate::world::World;

/// Returns the contact that the network has recorded, if nothing else in the run ends connections or sessions.
fn contacts<'a>(world: &'a World<'_>) -> Option<&'a Contacts> {
    let spec = world.spec;
    let is_plain = || is_undisturbed(spec) && setup::leader_timeout_ms(spec).is_some();
    let applies = spec.settings.is_production() && !world.relaxations.has_bad_clock && is_plain();
    world.journal.ledger.as_ref().filter(|_| applies).map(|ledger| &ledger.contacts)
}

/// Returns whether server `n` may have had no confirmed contact for half of this timeout.
fn lacks_contact(world: &World<'_>, contacts: &Contacts, n: usize, timeout_ms: u64) -> bool {
    let now_ms = world.now / 1000;
    let is_recent = |gap: &Gap| gap.until.saturating_add(timeout_ms) >= now_ms;
    let gaps: Vec<Gap> = contacts.gaps_of(n).rev().take_while(is_recent).collect();
    // A confirmation takes a second round of PINGs, which the gap before may have held up.
    let since = |gap: &Gap| gaps.iter().rfind(|other| other.until >= gap.since).map_or(gap.since, |other| other.since);
    gaps.iter().any(|gap| Gap { since: since(gap), ..*gap }.overdue(world.spec, timeout_ms).contains(&now_ms))
}

impl Failover {
    /// Checks that server `n` has a cause for closing a connection.
    pub(super) fn check_close(
        &self,
        world: &World<'_>,
        n: usize,
        (link, why): (LinkId, &CloseReason),
        findings: &mut Findings,
    ) {
        let (Some(contacts), Some(peer)) = (contacts(world), world.nodes[n].server()) else { return };
        let Some(c) = attached_client(world, n, link) else { return };
        let (client, server, now_ms) = (&world.clients[c], &self.servers[n], world.now / 1000);
        let Some((last_read, regular_since)) = self.expiries.reads_from(world, c) else { return };
        let is_silent = world.now - last_read >= client.timeout_ms().unsigned_abs() * 1000 / 2;
        let has_ended = world.expired.contains_key(&client.session());
        if is_silent || has_ended || client.has_provoked_close() || world.nodes[n].is_stopping {
            return;
        }
        // A new leader starts from the timeout with which the session was created.
        let logged_ms = peer.tree().sessions().get(&client.session()).map(|ms| i64::from(*ms));
        let timeout_ms = client.timeout_ms().min(logged_ms.unwrap_or(i64::MAX)).unsigned_abs();
        // No hold outlasts syncLimit.
        let counted_ms = timeout_ms.min(2 * longest_hold(&peer.config().timing).unsigned_abs());
        let lacks_contact = lacks_contact(world, contacts, n, counted_ms);
        let held_ms = server.unserved_since.map(|since| own_ms(world, n) - since);
        let is_stuck = held_ms.is_some_and(|ms| ms + 1 >= world.spec.limits.failover_hold_ms);
        // These are the fallbacks of docs/failover.md that depend on no setting.
        let [epoch, before] = server.epochs;
        let has_missed_epoch = self
            .established
            .range(epoch..)
            .filter(|(other, _)| **other > before)
            .any(|(_, previous)| *previous > before);
        let has_history = !server.is_replaced && peer.role() != Role::Recovering && !has_missed_epoch;
        // An observer gets no record before its commit.
        let may_be_pending = peer.applied_zxid() < peer.logged_zxid() || !world.spec.is_voter(n);
        let awaits_move = *why == CloseReason::Failover(Fallback::Handshake) && may_be_pending;
        let is_unsettled = client.may_have_moved()
            || awaits_move
            || world.now - regular_since < world.ticks(1) + held_ms.unwrap_or(0).unsigned_abs() * 1000;
        let falls_back = matches!(why, CloseReason::Failover(_)) && (!has_history || peer.role() == Role::Observing);
        if !(falls_back
            || findings.exceptions.allow(Exception::LockSafety, lacks_contact)
            || findings.exceptions.allow(Exception::SlowRecovery, is_stuck)
            || findings.exceptions.allow(Exception::UnsettledSession, is_unsettled))
        {
            let happened = format!("the server closes the connection of client {} ({why})", c + 1);
            let contact_ms = contacts.gaps_of(n).next_back().map_or(0, |gap| gap.since);
            let rule = format!(
                "it had contact with a quorum {} ms ago, and the timeout is {timeout_ms} ms",
                now_ms - contact_ms
            );
            findings.unjustified(n, "C13", &happened, &rule);
        }
    }

    /// Checks that the leader `n` expires no session whose client pings a server that has contact.
    pub(super) fn check_expiry(&self, world: &World<'_>, n: usize, session: SessionId, findings: &mut Findings) {
        let Some(contacts) = contacts(world) else { return };
        let Some(c) = world.clients.iter().position(|it| it.session() == session && it.is_attached()) else { return };
        let conn = world.clients[c].conn.and_then(|id| world.net.peek(id)).filter(|conn| conn.ends[1].alive);
        let Some(((last_read, regular_since), conn)) = self.expiries.reads_from(world, c).zip(conn) else { return };
        let (m, now_ms, tick_ms) = (conn.ends[1].host as usize, world.now / 1000, world.ticks(1) / 1000);
        // The server has had a tick to report the session.
        let is_recent = |gap: &Gap| gap.until.min(now_ms) + tick_ms > now_ms;
        let mut gaps = contacts.gaps_of(m).rev().take_while(is_recent);
        let has_contact = gaps.all(|gap| gap.until.min(now_ms) - gap.since < tick_ms / 2);
        let follows = world.serves(m) && self.servers[m].epochs[0] == self.servers[n].epochs[0];
        let (silent_ms, timeout_ms) = (now_ms - last_read / 1000, world.clients[c].timeout_ms().unsigned_abs());
        let was_heard = silent_ms < timeout_ms / 2 && regular_since / 1000 + tick_ms <= now_ms;
        if has_contact && follows && was_heard && !world.clients[c].may_have_moved() {
            let rule =
                format!("server {} read from its client {silent_ms} ms ago, and has granted {timeout_ms} ms", m + 1);
            findings.unjustified(n, "C6", &format!("session {session} expires"), &rule);
        }
    }
}
