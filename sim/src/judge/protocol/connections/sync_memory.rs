//! The bound on the transactions of a sync that a learner holds in memory (docs/limits.md).

use std::collections::VecDeque;

use quorate_core::event::Event;
use quorate_core::ids::{LinkId, Zxid};
use quorate_core::wire::packet::kind;

use super::hold::Service;
use super::{Ctx, Packet, Rule};

/// A batch takes 1/N of the limit of a learner's send queue.
const BATCH_DIVISOR: usize = 4;

/// The sync that a learner is receiving, if any.
#[derive(Debug, Default)]
pub(super) struct SyncMemory(Option<Transfer>);

#[derive(Debug)]
struct Transfer {
    link: LinkId,
    /// The learner already has the transactions up to this zxid.
    base: Zxid,
    /// The end of the log that a snapshot replaces. The transactions up to it are installed with the snapshot.
    replaced: Zxid,
    /// Whether the learner has yet to truncate its log, or to load the snapshot.
    awaits_base: bool,
    has_new_leader: bool,
    /// Each transaction that is not logged yet, with the bytes of all before it.
    unlogged: VecDeque<(Zxid, usize)>,
    bytes: usize,
}

impl SyncMemory {
    pub(super) fn on_packet(&mut self, link: LinkId, packet: Packet<'_>, service: &Service, ctx: &Ctx<'_>) {
        match (packet.kind, &mut self.0) {
            // Under a leader that checks no claims, a snapshot may replace the files only when its history is complete.
            (kind::DIFF | kind::TRUNC | kind::SNAP, _)
                if packet.kind != kind::SNAP || service.leader_checks_claims() =>
            {
                let awaits_base = packet.kind != kind::DIFF;
                let base = if awaits_base { packet.zxid } else { ctx.peer.logged_zxid() };
                let replaced = if packet.kind == kind::SNAP { ctx.peer.logged_zxid() } else { Zxid::ZERO };
                let unlogged = VecDeque::new();
                self.0 =
                    Some(Transfer { link, base, replaced, awaits_base, has_new_leader: false, unlogged, bytes: 0 });
            }
            (kind::PROPOSAL | kind::INFORM, Some(sync)) if !sync.has_new_leader && packet.zxid > sync.base => {
                sync.unlogged.push_back((packet.zxid, sync.bytes));
                (sync.base, sync.bytes) = (packet.zxid, sync.bytes + packet.data.len());
            }
            (kind::NEWLEADER, Some(sync)) => sync.has_new_leader = true,
            _ => {}
        }
    }

    pub(super) fn on_event(&mut self, event: &Event) {
        let Some(sync) = &mut self.0 else { return };
        match event {
            Event::Truncated(_) | Event::TreeReplaced { .. } => sync.awaits_base = false,
            Event::Logged { zxid, .. } => _ = sync.unlogged.drain(..sync.unlogged.partition_point(|(z, _)| z <= zxid)),
            Event::NewLeaderAcked { .. } => self.0 = None,
            _ => {}
        }
    }

    pub(super) fn end(&mut self, link: LinkId) {
        self.0.take_if(|sync| sync.link == link);
    }

    /// Checks the transactions that the learner has taken into its history, except the one that fills the batch.
    pub(super) fn check(&self, ctx: &mut Ctx<'_>) {
        let limit = ctx.cfg.limits.learner_queue_bytes / BATCH_DIVISOR;
        let Some(sync) = self.0.as_ref().filter(|sync| !sync.awaits_base && sync.bytes > limit) else { return };
        let taken = sync.unlogged.partition_point(|(zxid, _)| *zxid <= ctx.peer.logged_zxid());
        let first = sync.unlogged.partition_point(|(zxid, _)| *zxid < sync.replaced);
        let last = taken.checked_sub(1).filter(|last| *last > first);
        let bytes = last.map_or(0, |last| sync.unlogged[last].1 - sync.unlogged[first].1);
        ctx.rulebook.require(Rule::SyncMemory, bytes <= limit, || {
            format!("the server holds over {bytes} bytes of its sync in memory, and a batch has {limit}")
        });
    }
}
