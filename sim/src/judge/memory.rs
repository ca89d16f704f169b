//! Compares a server's account for memory with what the network shows that it holds (L13, docs/memory.md).

use quorate_core::event::Port;
use quorate_core::knob::Knob;

use super::{Findings, Judge};
use crate::spec::RunSettings;
use crate::world::World;
use crate::world::hook::Moment;

/// The bytes of a handshake or a login, which each connection may have beside the account.
const HANDSHAKE_BYTES: u64 = 512;

/// Judges the runs in which the account is small enough to matter.
#[derive(Debug)]
pub(super) struct Memory;

impl Memory {
    pub(super) fn new(settings: &RunSettings) -> Option<Self> {
        settings.knobs.has(Knob::TinyMemory).then_some(Self)
    }
}

impl Judge for Memory {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        if let Moment::TurnEnded(n) = *moment {
            check(world, n, findings);
        }
    }
}

/// Returns the bytes that server `n` has queued on each connection that it has accepted at this port.
fn unsent<'a>(world: &'a World<'_>, n: usize, port: Port) -> impl Iterator<Item = u64> + 'a {
    let own = (n as u32, world.nodes[n].incarnation);
    let accepted = world.net.all().map(|(_, conn)| conn).filter(move |conn| {
        let end = conn.ends[1];
        conn.port == port && (end.host, end.incarnation) == own && end.alive
    });
    accepted.map(|conn| {
        let out = &conn.dirs[1];
        out.sent.saturating_sub(out.drained + out.overhead + HANDSHAKE_BYTES)
    })
}

fn check(world: &World<'_>, n: usize, findings: &mut Findings) {
    let Some(peer) = world.nodes[n].server().filter(|peer| peer.serving()) else { return };
    let Some(account) = peer.memory_account() else { return };
    let [to_clients, to_learners] = [Port::Client, Port::Quorum].map(|port| unsent(world, n, port).sum::<u64>());
    let unapplied = peer.log_status().tail_bytes as u64;
    if to_clients + to_learners + unapplied > account.held as u64 {
        let happened = format!(
            "the server has {to_clients} bytes queued for clients, {to_learners} for learners and {unapplied} \
             unapplied, and {} in its account for memory",
            account.held
        );
        findings.unjustified(n, "L13", &happened, "the account has all that the server holds");
    }
    // The knob refuses no read, so one reply may be of any size.
    let ordinary = to_clients - unsent(world, n, Port::Client).max().unwrap_or(0);
    if ordinary > account.size as u64 {
        let happened = format!("the server has {ordinary} bytes queued for clients, beside its largest backlog");
        findings.unjustified(n, "L13", &happened, &format!("its account has {} bytes", account.size));
    }
}
