//! Checks that a server's timeouts and disconnects were justified, using facts that only the simulator has: when bytes
//! were read and when a server was paused.
//!
//! The checks run when a server drops a learner, a client or a session, or follows a transferee. They are O(1), except
//! when a client is rejected by the connection limit.

use quorate_core::error::CloseReason;
use quorate_core::error::LimitKind;
use quorate_core::error::Timeout;
use quorate_core::event::{Event, Port, Role};

use super::{Findings, Judge};
use crate::check::trigger::Exception;
use crate::world::World;
use crate::world::hook::Moment;
use crate::world::network::End;

/// The length in ticks of a pause that a server is expected to detect when it resumes.
const DETECTABLE_PAUSE_TICKS: u64 = 2;

#[derive(Debug)]
pub(super) struct Timeouts;

impl Judge for Timeouts {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        if let Moment::Event(n, event) = *moment {
            check_timeouts(world, n, event, findings);
        }
    }
}

/// Returns whether a server that has waited `waited` µs cannot have measured `limit` µs. It counts whole
/// milliseconds, and its clock may run fast.
fn is_too_early(waited: u64, limit: u64, findings: &Findings) -> bool {
    waited + 1000 <= limit && !findings.exceptions.allow(Exception::ClockRate, waited >= limit * 3 / 4)
}

fn check_timeouts(world: &World<'_>, n: usize, event: &Event, findings: &mut Findings) {
    let tick = world.spec.timing.tick_ms.unsigned_abs() * 1000;
    match event {
        Event::LinkClosed { link, sid: Some(_), why: CloseReason::TooSlow, .. } => {
            let Some((id, side)) = world.nodes[n].find(*link) else { return };
            let Some(conn) = world.net.peek(id) else { return };
            let (learner, sent) = (conn.ends[1 - side].host as usize, &conn.dirs[side]);
            // After the window has shrunk, the leader cannot see that the learner reads what was buffered before.
            let (taken_at, leader_sees_reads) = (sent.received_at, !sent.narrow || sent.drained <= sent.received);
            // Too many observers may need the log, and a reconfiguration may have made the learner one.
            let votes = world.spec.is_voter(learner) && world.voters.group_and_weight(learner).is_some();
            let follows = world.nodes[learner].server().is_none_or(|peer| peer.role() != Role::Observing);
            if votes && follows && leader_sees_reads && taken_at > 0 && world.now - taken_at < tick / 4 {
                let lacks =
                    format!("the learner is making progress: it last read data {} us ago", world.now - taken_at);
                findings.unkept(n, "L2", event, lacks);
            }
        }
        Event::LinkClosed {
            link, why: CloseReason::Timeout(Timeout::SilentLeader | Timeout::SilentLearner), ..
        } => {
            let Some((id, side)) = world.nodes[n].find(*link) else { return };
            let Some(silence) = world.net.peek(id).map(|conn| world.now - conn.dirs[1 - side].received_at) else {
                return;
            };
            let limit = world.ticks(world.spec.timing.sync_limit.min(world.spec.timing.init_limit));
            if is_too_early(silence, limit, findings) {
                let lacks = format!("it last read from that connection {} ms ago", silence / 1000);
                findings.unkept(n, "L11", event, lacks);
            }
        }
        Event::LinkClosed { link, why: CloseReason::Limit { kind: LimitKind::Connections, limit, .. }, .. } => {
            let here = |end: &End| end.host as usize == n && end.alive && end.link != *link;
            let open = world.net.all().filter(|(_, c)| c.port == Port::Client && here(&c.ends[1])).count();
            if open != *limit {
                let lacks = format!("the server has {open} other client connections");
                findings.unkept(n, "L6", event, lacks);
            }
        }
        // Without reconfiguration, only a leader transfer ends an election in the step that starts it.
        Event::Elected { leader, took_ms: 0 } if !world.spec.topology.reconfig => {
            let Some(next) = world.nodes.iter().find(|node| node.identity as i64 + 1 == leader.0) else { return };
            // A server that was paused may act on an earlier transfer.
            let own = world.nodes[n].server().map(|peer| peer.history_status().current_epoch);
            let Some((transfer, _)) = world.leadership.transfer_at.filter(|(_, epoch)| own == Some(*epoch)) else {
                return;
            };
            if next.paused && next.paused_at + DETECTABLE_PAUSE_TICKS * tick < transfer && world.now < transfer + tick {
                let lacks = format!(
                    "that server had been paused for {} ms when the leader transfer began",
                    (transfer - next.paused_at) / 1000
                );
                findings.unkept(n, "L8", event, lacks);
            }
        }
        Event::SessionExpired { session, timeout_ms, .. } => {
            let (from, to) = (world.nodes[n].paused_at, world.nodes[n].resumed_at);
            let Some(contact) = world.journal.check().last_contact(n, *session) else { return };
            let contact = contact.unsigned_abs() * 1000;
            if contact < from && to >= from + DETECTABLE_PAUSE_TICKS * tick {
                let silence = world.now - contact - (to - from);
                if is_too_early(silence + 1000, timeout_ms.unsigned_abs() * 1000, findings) {
                    let (paused_ms, silence_ms) = ((to - from) / 1000, silence / 1000);
                    let lacks = format!(
                        "apart from a pause of {paused_ms} ms, it answered a request that was sent {silence_ms} ms ago"
                    );
                    findings.unkept(n, "C6", event, lacks);
                }
            }
        }
        _ => {}
    }
}
