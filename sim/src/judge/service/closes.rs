//! Checks that a steady server closes a client's connection only for a cause, also in a planned transfer (C13).

use quorate_core::error::CloseReason;
use quorate_core::event::Role;
use quorate_core::failover::Fallback;
use quorate_core::ids::{LinkId, Millis};

use super::Service;
use crate::base::time::Micros;
use crate::check::trigger::Exception;
use crate::judge::Findings;
use crate::judge::failover::attached_client;
use crate::world::World;

impl Service {
    /// Checks that something in the run explains why a steady server closes a link.
    pub(super) fn check_disconnect(
        &self,
        world: &World<'_>,
        n: usize,
        link: LinkId,
        why: &CloseReason,
        findings: &mut Findings,
    ) {
        let Some((id, _)) = self.steady_since(world, n).and_then(|_| world.nodes[n].find(link)) else { return };
        let Some(c) = world.clients.iter().position(|client| client.conn == Some(id)) else { return };
        if self.steady_connection(world, c).is_some() && !self.explains_disconnect(world, n, c, why, findings) {
            let happened = format!("the server closes the connection of client {} ({why})", c + 1);
            let rule = "the server and a quorum are healthy, and the client gave no cause";
            findings.unjustified(n, "C13", &happened, rule);
        }
    }

    /// Checks that a transfer in a healthy ensemble closes the connection on this link only for a good reason.
    pub(super) fn check_transfer(
        &self,
        world: &World<'_>,
        n: usize,
        link: LinkId,
        why: &CloseReason,
        findings: &mut Findings,
    ) {
        let Some(hold) = world.hold_ms(n) else { return };
        let Some(c) = attached_client(world, n, link) else { return };
        let is_voter = world.voters.group_and_weight(n).is_some();
        let Some(at) = self.commands.planned_at.filter(|_| is_voter && !world.nodes[n].is_stopping) else { return };
        let (elapsed_ms, timeout_ms) = (((world.now - at) / 1000) as Millis, world.clients[c].timeout_ms());
        let is_explained = match why {
            _ if world.now - at > self.planned_change_time(world) => true,
            CloseReason::Failover(Fallback::Deadline | Fallback::NoContact) => {
                // A client that pings has had a reply within a third of its timeout, which leaves a sixth to wait.
                let has_pinged =
                    self.attentive_since(world, c).is_some_and(|since| since + timeout_ms as Micros * 500 < at);
                elapsed_ms >= hold * 3 / 4 || elapsed_ms >= timeout_ms / 8 || !has_pinged
            }
            CloseReason::Failover(Fallback::Snapshot) => self.commands.got_snapshot.contains(&n),
            CloseReason::Failover(Fallback::LocalSession) => world.spec.topology.local_sessions,
            CloseReason::Failover(Fallback::LeaderDoesNotServe) => !world.nodes[n].features.leader_serves,
            CloseReason::Failover(Fallback::Moved) => world.clients[c].may_have_moved(),
            _ => self.explains_disconnect(world, n, c, why, findings),
        };
        if !is_explained {
            let happened = format!("the server closes the connection of client {} ({why})", c + 1);
            findings.unjustified(n, "C13", &happened, "a transfer in a healthy ensemble must keep it");
        }
    }

    fn explains_disconnect(
        &self,
        world: &World<'_>,
        n: usize,
        c: usize,
        why: &CloseReason,
        findings: &Findings,
    ) -> bool {
        // A client that wakes up pings at once.
        let may_be_idle = self.attentive_for(world, c) <= world.ticks(1) + self.round_trip;
        let client = &world.clients[c];
        let Some(peer) = world.nodes[n].server() else { return true };
        let only_leads = peer.role() == Role::Leading && !peer.config().features.leader_serves;
        client.has_provoked_close()
            || (world.spec.topology.local_sessions && may_be_idle)
            || (*why == CloseReason::Done && (self.shedding.contains(&n) || peer.password_stage().is_changing()))
            || world.expired.contains_key(&client.session())
            || (!client.is_attached() && (only_leads || peer.applied_zxid() < client.last_seen()))
            || match why {
                // L6 and L10 check these.
                CloseReason::Limit { .. } => true,
                CloseReason::Timeout(_) => may_be_idle,
                CloseReason::Replaced | CloseReason::Refused(_) => {
                    findings.exceptions.allow(Exception::UnsettledSession, client.may_have_moved())
                }
                _ => false,
            }
    }
}
