//! What a learner does with the transactions that it receives (docs/protocol/quorum.md 5.4 and 6).

use quorate_core::event::{Dir, Event, FileName};
use quorate_core::ids::Zxid;
use quorate_core::jute::Reader;
use quorate_core::knob::Knob;
use quorate_core::wire::packet::kind;

use super::{Learner, Stage};
use crate::judge::protocol::broadcast::{Context, require};
use crate::judge::protocol::packets::Packet;

/// The size in bytes of a batch with [`Knob::TinySyncBatches`].
const TINY_BATCH_BYTES: usize = 512;

impl Learner {
    pub(super) fn on_sync_start(&mut self, packet: Packet<'_>, cx: &Context<'_>) {
        let (conn, zxid) = (&mut self.conn, packet.zxid);
        self.has_begun_sync = true;
        conn.stage = if packet.kind == kind::SNAP { Stage::Snapshot } else { Stage::History };
        conn.truncates_to = (packet.kind == kind::TRUNC).then_some(zxid);
        conn.has_unchecked_snapshot = packet.kind == kind::SNAP && conn.info.verdict().is_none();
        conn.snapshot = (packet.kind == kind::SNAP).then_some((zxid, cx.replica.logged));
        if packet.kind != kind::DIFF {
            conn.received = zxid;
        }
        conn.logged = conn.received;
        conn.committed = conn.received.min(zxid);
        if packet.kind == kind::DIFF {
            conn.committed = conn.committed.max(cx.replica.applied);
        }
    }

    pub(super) fn on_history_packet(&mut self, packet: Packet<'_>, cx: &Context<'_>) {
        let (conn, zxid) = (&mut self.conn, packet.zxid);
        let informs = matches!(packet.kind, kind::INFORM | kind::INFORM_AND_ACTIVATE);
        if (informs || packet.kind == kind::PROPOSAL) && zxid > conn.received {
            conn.received = zxid;
            let bytes = cx.ledger.record(zxid).map_or(0, <[u8]>::len);
            if conn.stage <= Stage::History {
                conn.unlogged.0.push_back(packet.data.len());
                conn.unlogged.1 += packet.data.len();
            } else if conn.stage == Stage::Up {
                conn.waiting.push(zxid, bytes);
            }
        }
        match packet.kind {
            kind::COMMIT | kind::COMMIT_AND_ACTIVATE | kind::INFORM | kind::INFORM_AND_ACTIVATE => {
                conn.committed = conn.committed.max(zxid);
            }
            kind::PING => conn.announced = Reader::new(packet.data).i64().map_or(conn.announced, Zxid),
            kind::NEWLEADER => {
                (conn.stage, conn.synced, conn.acked) = (Stage::Persisting, conn.received, conn.committed)
            }
            _ => {}
        }
        self.news.checks_log |= matches!(packet.kind, kind::PROPOSAL | kind::INFORM) && cx.peer.serving();
    }

    pub(super) fn on_history_event(&mut self, event: &Event, cx: &mut Context<'_>) {
        let conn = &mut self.conn;
        match *event {
            Event::TreeReplaced { .. } if conn.stage == Stage::Snapshot => conn.stage = Stage::History,
            Event::Truncated(zxid) => require!(cx, Logging, conn.truncates_to == Some(zxid), "it truncates to {zxid}"),
            Event::Durable(zxid) => conn.waiting.release(zxid.min(cx.replica.applied)),
            Event::Logged { zxid, .. } => self.on_logged(zxid, cx),
            Event::EpochCurrent(epoch) => {
                let (synced, durable) = (conn.synced, cx.replica.durable);
                let holds = conn.stage == Stage::Persisting && epoch == conn.epoch && durable >= synced;
                require!(
                    cx,
                    SyncOrder,
                    holds,
                    "it has persisted epoch {epoch} with {durable} of the history to {synced}"
                );
            }
            Event::Applied { zxid, .. } if conn.stage >= Stage::History => {
                // A leader that is not established sends COMMIT for all that it has inherited, and proposes nothing.
                let is_final = conn.stage == Stage::Up || conn.received.epoch() == conn.epoch;
                let committed = if is_final { conn.committed } else { conn.committed.min(conn.announced) };
                let may_be_ahead = conn.stage == Stage::Up;
                let stored = if self.keeps_no_log(cx) { zxid } else { zxid.min(cx.replica.durable) };
                self.conn.waiting.release(stored);
                let holds = zxid <= committed && (zxid == stored || may_be_ahead);
                require!(cx, Apply, holds, "it applies {zxid}, and knows {committed} to be committed");
            }
            _ => {}
        }
    }

    /// Forgets the connection. A snapshot must not stay in the tree if it is not installed, or if it has replaced a
    /// longer log, which leaves the disk doubtful.
    pub(super) fn end_connection(&mut self, cx: &Context<'_>) {
        let conn = std::mem::take(&mut self.conn);
        let is_apart = conn.snapshot.is_some_and(|(zxid, replaced)| zxid < replaced || conn.logged == zxid);
        self.news.must_reload |= is_apart && conn.stage <= Stage::History && !cx.replica.is_stopping;
    }

    const fn keeps_no_log(&self, cx: &Context<'_>) -> bool {
        self.is_observer && !cx.cfg.storage.observer_sync
    }

    fn on_logged(&mut self, zxid: Zxid, cx: &mut Context<'_>) {
        let conn = &mut self.conn;
        let previous = std::mem::replace(&mut conn.logged, zxid);
        let holds = conn.stage >= Stage::History && zxid <= conn.received && cx.ledger.follows(previous, zxid);
        require!(cx, Logging, holds, "it logs {zxid} after {previous}");
        conn.unlogged.1 -= conn.unlogged.0.pop_front().unwrap_or_default();
        if zxid.epoch() > cx.replica.current.max(conn.intent) && !cx.may_lack_files() {
            conn.intent = zxid.epoch();
            let file = cx.node.disk.bytes(&FileName::new(Dir::Data, "currentEpoch.tmp"));
            let intent = file.and_then(|bytes| String::from_utf8_lossy(bytes).parse::<i64>().ok());
            require!(cx, SyncOrder, intent >= Some(zxid.epoch()), "it logs {zxid} with the intent {intent:?}");
        }
    }

    pub(super) fn on_new_leader_ack(&mut self, zxid: Zxid, cx: &mut Context<'_>) {
        let (conn, durable, current) = (&mut self.conn, cx.replica.durable, cx.replica.current);
        let is_durable = durable >= conn.synced && current == conn.epoch;
        let holds = conn.stage == Stage::Persisting && is_durable && zxid == Zxid::new(conn.epoch, 0);
        require!(cx, AckNewLeader, holds, "it acknowledges {zxid} with {durable} and epoch {current} on disk");
        (conn.stage, conn.heard_ms) = (Stage::Acked, cx.now);
    }

    pub(super) fn on_ack(&mut self, zxid: Zxid, cx: &mut Context<'_>) {
        let (previous, durable) = (std::mem::replace(&mut self.conn.acked, zxid), cx.replica.durable);
        let is_next = cx.ledger.follows(previous, zxid) && zxid <= durable;
        let holds = self.conn.stage >= Stage::Acked && !self.is_observer && is_next;
        require!(cx, Ack, holds, "it acknowledges {zxid} after {previous}, with {durable} on disk");
    }

    pub(super) fn settle_broadcast(&self, cx: &mut Context<'_>) {
        let (conn, durable, applied) = (&self.conn, cx.replica.durable, cx.replica.applied);
        let (acked, logged, received, committed) = (conn.acked, conn.logged, conn.received, conn.committed);
        let keeps_log = !self.keeps_no_log(cx);
        let expected = if keeps_log { received } else { conn.synced };
        require!(cx, Logging, logged == expected, "it has logged {logged}, not {expected}");
        if !self.is_observer {
            require!(cx, Ack, acked >= durable, "it has acknowledged {acked}, with {durable} on disk");
        }
        if conn.stage == Stage::Up {
            require!(cx, Apply, applied >= committed, "it has applied {applied}, not {committed}");
            let bytes = conn.waiting.bytes;
            require!(cx, LogBound, conn.is_paused || !cx.is_log_full(bytes), "it reads on with {bytes} bytes waiting");
        }
    }

    /// Checks that a learner that has not acknowledged NEWLEADER does not wait for its disk, which is idle.
    pub(super) fn check_idle_disk(&self, cx: &mut Context<'_>) {
        let conn = &self.conn;
        match conn.stage {
            Stage::Offered => require!(cx, AckEpoch, false, "it does not persist the epoch"),
            Stage::Persisting => require!(cx, AckNewLeader, false, "it neither persists nor acknowledges the sync"),
            // A snapshot is not installed before the transactions that follow it reach the end of the old log.
            Stage::History if conn.snapshot.is_some_and(|(_, replaced)| conn.received < replaced) => {}
            Stage::History if !conn.has_unchecked_snapshot => {
                let is_tiny = cx.replica.knobs.has(Knob::TinySyncBatches);
                let limit =
                    (cx.cfg.limits.learner_queue_bytes / 4).min(if is_tiny { TINY_BATCH_BYTES } else { usize::MAX });
                let bytes = conn.unlogged.1;
                require!(cx, Batches, bytes <= limit, "it holds {bytes} bytes of its sync without logging them");
            }
            _ => {}
        }
        self.check_silence_in_sync(cx);
    }
}
