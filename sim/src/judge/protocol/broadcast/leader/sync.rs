//! What a leader sends to one learner, from DIFF, TRUNC or SNAP on (docs/protocol/quorum.md 5 and 6).

use quorate_core::ids::Zxid;
use quorate_core::wire::packet::kind;

use super::link::{Link, Stage, link_limit};
use super::{Leader, Phase};
use crate::judge::protocol::broadcast::{Context, require};
use crate::judge::protocol::packets::Packet;

/// How the leader can bring a learner up to date without a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Repair {
    Diff,
    Trunc(Zxid),
    Impossible,
}

impl Leader {
    /// Returns the row of the decision table for this learner, or `None` if its history is from before the run.
    fn repair(&self, link: &Link, cx: &Context<'_>) -> Option<Repair> {
        let last = link.peer_last;
        if last == Zxid::NONE {
            return Some(Repair::Impossible);
        }
        if cx.ledger.contains(self.last, last)? {
            let is_kept = last <= self.committed || link.is_quorate();
            return Some(if is_kept { Repair::Diff } else { Repair::Trunc(self.committed) });
        }
        let common = cx.ledger.end_of(self.last, last.epoch())?;
        let shares_epoch = common.epoch() == last.epoch() && common.counter() > 0;
        Some(if shares_epoch { Repair::Trunc(common) } else { Repair::Impossible })
    }

    pub(super) fn on_sync_start(&mut self, i: usize, packet: Packet<'_>, cx: &mut Context<'_>) {
        let (link, zxid, end) = (&self.links[i], packet.zxid, self.committed);
        let (sid, last, repair) = (link.info.sid, link.peer_last, self.repair(link, cx));
        // An observer may have commits that its master has not seen yet.
        let is_due = link.stage == Stage::Waiting && self.phase >= Phase::Syncing;
        require!(cx, SyncStart, is_due && (self.master.is_none() || last <= end), "it syncs server {sid} from {last}");
        let reads_log = cx.cfg.storage.snapshot_size_factor_permille >= 0;
        match packet.kind {
            kind::DIFF => {
                let holds = repair.is_none_or(|repair| repair == Repair::Diff)
                    && zxid == end
                    && (reads_log || !link.is_below_window);
                require!(cx, Diff, holds, "it has committed {end}, and sends DIFF {zxid} to server {sid} at {last}");
            }
            kind::TRUNC => {
                let holds = repair.is_none_or(|repair| repair == Repair::Trunc(zxid));
                require!(cx, Trunc, holds, "it sends TRUNC {zxid} to server {sid} at {last}, in place of {repair:?}");
            }
            _ => {
                // The log after a snapshot is complete, and shorter than the snapshot with that log.
                // Recovery does not read the file that ends at its snapshot, so cannot prove that an epoch ends there.
                let is_proven =
                    zxid < last || (zxid == last && cx.ledger.contains(self.last, last.next()) == Some(true));
                let has_log = !cx.may_lack_files() && !cx.node.disk.has_lost_log_from(last);
                let log_is_better = reads_log && repair == Some(Repair::Diff) && is_proven && has_log;
                let is_too_old = last < cx.peer.window_floor() && !log_is_better;
                let is_needed = matches!(repair, None | Some(Repair::Impossible)) || is_too_old;
                let others = self.links.iter().filter(|other| other.is_in_snapshot).count();
                let holds = (is_needed || self.news.prefers_snapshot)
                    && (!link.is_observer || others < cx.cfg.limits.max_snap_syncs)
                    && link.lineage == link.info.claim.map(|_| zxid)
                    && zxid <= end
                    && cx.ledger.contains(self.last, zxid) != Some(false);
                require!(cx, Snap, holds, "it sends SNAP {zxid} to server {sid} at {last}, and to {others} others");
            }
        }
        let link = &mut self.links[i];
        link.proposed = if packet.kind == kind::DIFF { last } else { zxid };
        link.committed = link.proposed.min(end);
        (link.stage, link.is_in_snapshot) = (Stage::Syncing, packet.kind == kind::SNAP);
    }

    /// Checks a transaction that is sent after `previous`.
    fn check_transaction(&self, link: &Link, previous: Zxid, zxid: Zxid, data: &[u8], cx: &mut Context<'_>) {
        let is_next = link.stage >= Stage::Syncing && cx.ledger.follows(previous, zxid) && zxid <= self.last;
        let holds = is_next && cx.ledger.record(zxid).is_none_or(|record| record == data);
        let sid = link.info.sid;
        require!(cx, Stream, holds, "it sends transaction {zxid} to server {sid} after {previous}");
        let is_released = link.is_observer && link.released == cx.replica.input.number;
        if link.stage >= Stage::Forwarding && !is_released {
            let queued = link.packet_bytes;
            let holds = queued <= link_limit(cx) + link.sync_bytes;
            require!(cx, QueueBound, holds, "it sends {zxid} to server {sid} behind {queued} bytes");
        }
    }

    pub(super) fn on_proposal_sent(&mut self, i: usize, packet: Packet<'_>, cx: &mut Context<'_>) {
        let (link, zxid) = (&self.links[i], packet.zxid);
        self.check_transaction(link, link.proposed, zxid, packet.data, cx);
        let is_history = link.stage == Stage::Syncing && zxid <= self.committed;
        if link.is_observer {
            require!(cx, Stream, is_history, "it sends the proposal {zxid} to an observer");
        }
        let link = &mut self.links[i];
        link.proposed = zxid;
        link.owes_ack |= !is_history;
    }

    pub(super) fn on_commit_sent(&mut self, i: usize, packet: Packet<'_>, cx: &mut Context<'_>) {
        let (link, zxid) = (&self.links[i], packet.zxid);
        let informs = matches!(packet.kind, kind::INFORM | kind::INFORM_AND_ACTIVATE);
        let activates = matches!(packet.kind, kind::COMMIT_AND_ACTIVATE | kind::INFORM_AND_ACTIVATE);
        if informs {
            let record = packet.data.get(if activates { size_of::<i64>() } else { 0 }..).unwrap_or_default();
            self.check_transaction(link, link.committed, zxid, record, cx);
        }
        let has_form = match link.stage {
            Stage::Syncing => packet.kind == kind::COMMIT,
            Stage::Up => informs == link.is_observer && activates == self.reconfigs.contains(&zxid),
            _ => false,
        };
        let (sid, previous, code) = (link.info.sid, link.committed, packet.kind);
        let is_next = cx.ledger.follows(previous, zxid) && zxid <= self.committed && (informs || zxid <= link.proposed);
        require!(
            cx,
            CommitStream,
            has_form && is_next,
            "it commits {zxid} after {previous} at server {sid} (type {code})"
        );
        self.links[i].committed = zxid;
    }

    /// Returns whether the learner has been sent every proposal that it is meant to get.
    pub(super) fn has_proposals(&self, link: &Link) -> bool {
        link.is_observer || link.proposed >= self.last
    }

    pub(super) fn on_new_leader(&mut self, i: usize, zxid: Zxid, cx: &mut Context<'_>) {
        let link = &self.links[i];
        let (sid, proposed, committed) = (link.info.sid, link.proposed, link.committed);
        let is_complete = link.stage == Stage::Syncing && self.has_proposals(link) && committed == self.committed;
        let holds = is_complete && zxid == Zxid::new(self.epoch, 0);
        require!(
            cx,
            NewLeader,
            holds,
            "it sends NEWLEADER {zxid} to server {sid} after {proposed} and COMMIT {committed}"
        );
        let link = &mut self.links[i];
        (link.stage, link.sync_bytes, link.pinged_ms) = (Stage::Forwarding, link.undrained, cx.now);
        link.advance(cx.now);
    }

    pub(super) fn on_up_to_date(&mut self, i: usize, cx: &mut Context<'_>) {
        let link = &mut self.links[i];
        let (sid, stage) = (link.info.sid, link.stage);
        let holds = stage == Stage::Acked && self.phase == Phase::Established;
        require!(cx, UpToDate, holds, "it sends UPTODATE to server {sid} in the stage {stage:?}");
        (link.up_ms, link.is_fresh) = (cx.now, true);
        (link.stage, link.up_since, link.released) = (Stage::Up, cx.replica.input.number, cx.replica.input.number);
    }

    /// Returns whether the learner has been sent all that need not wait for UPTODATE or for the response to a `sync`.
    fn is_served(&self, link: &Link) -> bool {
        let due = link.syncs.front().map_or(self.committed, |sync| sync.after.min(self.committed));
        self.has_proposals(link) && (link.stage < Stage::Up || link.committed >= due)
    }

    /// Checks that a learner has been sent what is due. `has_drained` is whether the input has made room on its link.
    pub(super) fn settle_link(&mut self, i: usize, has_drained: bool, cx: &mut Context<'_>) {
        let link = &self.links[i];
        let sid = link.info.sid;
        match link.stage {
            Stage::Admitted => require!(cx, LeaderInfo, self.phase < Phase::Promising, "server {sid} lacks LEADERINFO"),
            Stage::Acked => require!(cx, UpToDate, self.phase < Phase::Established, "server {sid} lacks UPTODATE"),
            // A server that has held connections needs confirmed contact soon.
            Stage::Up if link.up_since == cx.replica.input.number && cx.cfg.timing.failover_hold_ms > 0 => {
                require!(cx, Pings, !link.pings.is_empty(), "no PING follows the UPTODATE for server {sid}");
            }
            _ => {}
        }
        if link.stage < Stage::Forwarding {
            return;
        }
        let (is_served, has_commits) = (self.is_served(link), link.committed >= self.committed);
        let has_caught_up = has_drained && link.stage == Stage::Up && has_commits && self.has_proposals(link);
        let link = &mut self.links[i];
        let is_busy = link.undrained + link.withheld_bytes > link_limit(cx);
        if has_commits {
            link.withheld_bytes = 0;
        }
        link.may_lag = is_busy || (link.may_lag && !has_caught_up);
        if !link.may_lag {
            let (proposed, committed) = (link.proposed, link.committed);
            require!(
                cx,
                Forwarding,
                is_served,
                "it has sent server {sid} only {proposed} and the commit of {committed}"
            );
        }
    }

    /// Checks that nothing waits for the disk, which is idle.
    pub(super) fn check_idle_disk(&self, cx: &mut Context<'_>) {
        if self.phase < Phase::Established {
            require!(cx, EpochStart, !self.is_writing_epoch(cx), "it does not persist its epoch");
        }
        for link in self.links.iter().filter(|link| link.undrained == 0) {
            // The commits that wait for the response to a sync may fill the queue.
            let lags = link.stage == Stage::Up && link.syncs.is_empty() && !self.is_served(link);
            let is_behind = link.is_fed(self.phase) || lags;
            let sid = link.info.sid;
            require!(cx, SyncProgress, !is_behind, "it neither reads nor sends anything for server {sid}");
        }
    }
}
