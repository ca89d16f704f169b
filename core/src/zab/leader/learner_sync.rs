//! The leader's side of synchronisation: sends a learner DIFF, TRUNC or SNAP, the history and NEWLEADER, and counts the
//! ACKs of NEWLEADER (docs/protocol/quorum.md 5). [`crate::zab::sync`] chooses the kind of sync.

use crate::disk::{LogChunk, LogEnd, ReaderId};
use crate::error::CloseReason;
use crate::event::{Event, SyncKind};
use crate::hash::nth_random;
use crate::ids::{LinkId, Zxid};
use crate::jute::Put;
use crate::knob::Knob;
use crate::mutant::plant;
use crate::quorum::Tally;
use crate::wire::packet::kind;
use crate::zab::leader::handler::{Handler, Stage, SyncSource};
use crate::zab::leader::{Leader, Mode, Phase, reconfig};
use crate::zab::sync::{SyncPlan, last_shared, plan};
use crate::zab::{Ctx, Effect};

impl Leader {
    /// Returns the last zxid that a sync sends as committed, that is, as PROPOSAL plus COMMIT.
    fn history_end(&self, ctx: &Ctx<'_>) -> Zxid {
        if self.established() { ctx.history.committed().max(ctx.history.applied()) } else { self.initial }
    }

    pub(crate) fn start_sync(&mut self, h: &mut Handler, ctx: &mut Ctx<'_>) {
        if !matches!(self.phase, Phase::Syncing | Phase::Broadcast) {
            return;
        }
        let end = self.history_end(ctx);
        if self.mode == Mode::ObserverMaster && h.peer_last > end {
            // The observer may have commits that this follower has not seen yet. They must not be truncated.
            let why = "the observer is ahead of this observer master and should connect to another server";
            Self::drop_handler(h, CloseReason::Refused(why), ctx);
            return;
        }
        if let Some(sid) = h.sid {
            // This sync may truncate proposals that the learner acknowledged on an earlier connection.
            let change = self.change.as_ref();
            self.outstanding.iter_mut().for_each(|o| o.acks.remove(reconfig::verifier_for(change, o.zxid, ctx), sid));
        }
        let plan = plan(ctx.history, end, h.peer_last, h.ours, ctx.cfg.mutants);
        if plan != SyncPlan::Snap && self.prefers_snapshot(ctx) {
            ctx.out.event(Event::KnobUsed(Knob::NeedlessSnap));
            return self.start_snap(h, ctx);
        }
        match plan {
            SyncPlan::Diff { from } => {
                self.report_sync(h, SyncKind::Diff, from, ctx);
                h.send(ctx.out, kind::DIFF, end, None);
                h.sent = from;
                self.start_forwarding(h, ctx);
            }
            SyncPlan::Trunc { to } => {
                self.report_sync(h, SyncKind::Trunc, to, ctx);
                h.send(ctx.out, kind::TRUNC, to, None);
                h.sent = to;
                self.start_forwarding(h, ctx);
            }
            SyncPlan::LogThenSnap { from } => self.search_log(h, last_shared(ctx.history, from), ctx),
            SyncPlan::Snap => self.start_snap(h, ctx),
        }
    }

    /// Starts to look for `from` in the log on disk, unless a snapshot is better.
    fn search_log(&mut self, h: &mut Handler, from: Zxid, ctx: &mut Ctx<'_>) {
        if !ctx.disk.log_proves(from) || !Self::log_is_cheap(h, from, ctx) {
            return self.start_snap(h, ctx);
        }
        let others = self.count_disk_syncs(|source| !matches!(source, SyncSource::Snapshot(..)));
        if h.observer && others >= ctx.cfg.limits.max_diff_syncs {
            let why = "too many DIFF syncs are in progress (leader.maxConcurrentDiffSyncs)";
            return Self::drop_handler(h, CloseReason::Refused(why), ctx);
        }
        h.sent = from;
        h.stage = Stage::Feeding(SyncSource::Probe(ctx.disk.open_log(from, ctx.out)));
    }

    /// Returns whether [`Knob::NeedlessSnap`] applies to a sync that starts now.
    fn prefers_snapshot(&self, ctx: &Ctx<'_>) -> bool {
        ctx.cfg.knobs.has(Knob::NeedlessSnap)
            && ctx.disk.newest_snapshot().is_some()
            && nth_random(ctx.cfg.seed, ctx.now.mono_ms.unsigned_abs()).is_multiple_of(3)
    }

    /// Returns whether the log after `from` is small enough to send, by `snapshotSizeFactor` (docs/protocol/quorum.md
    /// 5.1).
    fn log_is_cheap(h: &Handler, from: Zxid, ctx: &Ctx<'_>) -> bool {
        let factor = ctx.cfg.storage.snapshot_size_factor_permille;
        if factor < 0 {
            return false;
        }
        if h.holds_clients {
            // The learner has missed only the seconds of its hold, and a snapshot would close its connections.
            return true;
        }
        if ctx.disk.newest_snapshot().is_some_and(|zxid| zxid <= from) {
            // A snapshot would move the learner backwards, and even more of the log would have to follow it.
            return true;
        }
        let limit = ctx.disk.newest_snapshot_bytes().saturating_mul(factor.unsigned_abs()) / 1000;
        limit == 0 || ctx.disk.log_bytes_since(from) <= limit.max(64 << 10)
    }

    fn report_sync(&self, h: &Handler, sync: SyncKind, to: Zxid, ctx: &mut Ctx<'_>) {
        let learner = h.sid.unwrap_or_default();
        ctx.out.event(Event::SyncChosen { learner, kind: sync, from: h.peer_last, to });
    }

    /// Counts the syncs from disk whose source matches `filter`. Observers over the limit must retry later. Followers
    /// are exempt, because the quorum needs them (docs/protocol/quorum.md 5.2).
    fn count_disk_syncs(&self, filter: impl Fn(&SyncSource) -> bool) -> usize {
        self.handlers.values().filter(|h| matches!(&h.stage, Stage::Feeding(source) if filter(source))).count()
    }

    /// Returns whether the newest snapshot is too old for this learner, which holds the transactions from there to the end
    /// of its old log in memory.
    fn needs_newer_snapshot(h: &Handler, ctx: &Ctx<'_>) -> bool {
        ctx.disk.newest_snapshot().is_some_and(|zxid| {
            zxid < h.claimed.min(ctx.history.applied())
                && ctx.disk.log_bytes_since(zxid) > ctx.cfg.limits.learner_queue_bytes as u64
        })
    }

    fn start_snap(&mut self, h: &mut Handler, ctx: &mut Ctx<'_>) {
        if h.observer
            && self.count_disk_syncs(|source| matches!(source, SyncSource::Snapshot(..)))
                >= ctx.cfg.limits.max_snap_syncs
        {
            let why = "too many SNAP syncs are in progress (leader.maxConcurrentSnapSyncs)";
            Self::drop_handler(h, CloseReason::Refused(why), ctx);
            return;
        }
        if Self::needs_newer_snapshot(h, ctx) {
            ctx.effects.push(Effect::SnapshotWanted);
            Self::drop_handler(
                h,
                CloseReason::Refused("the learner needs a newer snapshot, which is being taken"),
                ctx,
            );
            return;
        }
        let Some((reader, zxid)) = ctx.disk.open_snapshot(ctx.out) else {
            // This server is still writing its first snapshot. The learner will retry.
            Self::drop_handler(h, CloseReason::Refused("no finished snapshot to send yet"), ctx);
            return;
        };
        self.report_sync(h, SyncKind::Snap, zxid, ctx);
        Self::send_lineage(h, zxid, ctx);
        h.send(ctx.out, kind::SNAP, zxid, None);
        h.sent = zxid;
        h.stage = Stage::Feeding(SyncSource::Snapshot(reader, zxid));
        ctx.disk.read_next(reader, ctx.out);
    }

    /// Returns the link of the learner that is being synced through `reader`.
    fn reader_link(&self, reader: ReaderId) -> Option<LinkId> {
        self.handlers.values().find(|h| h.reader() == Some(reader)).map(|h| h.link)
    }

    /// Sends the next chunk of a snapshot file to the learner that is being synced through `reader`.
    pub(crate) fn snapshot_data(&mut self, reader: ReaderId, bytes: bytes::Bytes, end: bool, ctx: &mut Ctx<'_>) {
        let Some(link) = self.reader_link(reader) else { return };
        self.with_handler(link, ctx, |leader, h, ctx| {
            h.undrained += bytes.len();
            ctx.out.send_shared(h.link, bytes);
            if end {
                ctx.disk.close_reader(reader);
                h.undrained += ctx.out.send_with(h.link, |buf| buf.put_string("BenWasHere"));
                leader.sync_from_log(h, ctx);
            } else if h.undrained < ctx.cfg.limits.snap_chunk_bytes * 2 {
                ctx.disk.read_next(reader, ctx.out);
            }
            Ok(())
        });
    }

    /// Handles a read error on a file from which a learner is being synced.
    pub(crate) fn reader_failed(&mut self, reader: ReaderId, ctx: &mut Ctx<'_>) {
        let Some(link) = self.reader_link(reader) else {
            // The learner noticed the corruption first and disconnected. It will be back for another snapshot.
            ctx.disk.close_reader(reader);
            ctx.effects.push(Effect::SnapshotWanted);
            return;
        };
        self.with_handler(link, ctx, |leader, h, ctx| {
            if let Stage::Feeding(SyncSource::Probe(_)) = h.stage {
                ctx.disk.close_reader(reader);
                leader.start_snap(h, ctx);
                return Ok(());
            }
            // The in-memory tree is intact, and a new snapshot of it makes the unreadable file unnecessary.
            if h.lag.is_none() {
                ctx.disk.log_ends_at(h.sent);
            }
            ctx.effects.push(Effect::SnapshotWanted);
            Err(CloseReason::Refused("cannot read a file that is needed to sync the learner"))
        });
    }

    /// Continues a sync after `h.sent`: from memory if the next records are there, otherwise from the log on disk.
    fn sync_from_log(&mut self, h: &mut Handler, ctx: &mut Ctx<'_>) {
        if h.sent >= ctx.history.floor() {
            self.start_forwarding(h, ctx);
            return;
        }
        self.announce_commits(h, ctx);
        let reader = ctx.disk.open_log(h.sent, ctx.out);
        h.stage = Stage::Feeding(SyncSource::Log(reader));
        ctx.disk.read_next(reader, ctx.out);
    }

    /// Tells a Quorate learner how much of a long sync it may apply before UPTODATE. A COMMIT does not, because a leader
    /// that is not established sends one for every transaction that it has inherited.
    fn announce_commits(&self, h: &mut Handler, ctx: &mut Ctx<'_>) {
        if h.ours && !ctx.history.is_tentative() {
            h.send(ctx.out, kind::PING, self.last_proposed, Some(&ctx.history.committed().0.to_be_bytes()));
        }
    }

    /// Sends a chunk of the log on disk to the learner that is being synced through `reader`.
    pub(crate) fn log_records(&mut self, reader: ReaderId, chunk: &LogChunk, ctx: &mut Ctx<'_>) {
        let LogChunk { records, ends } = chunk;
        let Some(link) = self.reader_link(reader) else { return };
        self.with_handler(link, ctx, |leader, h, ctx| {
            if h.lag.is_some() {
                return leader.on_missed_records(h, chunk, ctx);
            }
            if let Stage::Feeding(SyncSource::Probe(_)) = h.stage {
                // The log may end early because a received snapshot superseded it (ZOOKEEPER-2846).
                let ends_early =
                    *ends == LogEnd::Last && records.last().map_or(h.sent, |r| r.zxid) < ctx.history.floor();
                if *ends == LogEnd::Gap || ends_early {
                    ctx.disk.close_reader(reader);
                    leader.start_snap(h, ctx);
                    return Ok(());
                }
                if h.sent < h.peer_last {
                    leader.report_sync(h, SyncKind::Trunc, h.sent, ctx);
                    h.send(ctx.out, kind::TRUNC, h.sent, None);
                } else {
                    leader.report_sync(h, SyncKind::Diff, h.sent, ctx);
                    h.send(ctx.out, kind::DIFF, leader.history_end(ctx), None);
                }
                leader.announce_commits(h, ctx);
                h.stage = Stage::Feeding(SyncSource::Log(reader));
            }
            if *ends == LogEnd::Gap {
                ctx.disk.log_ends_at(h.sent);
                ctx.effects.push(Effect::SnapshotWanted);
                return Err(CloseReason::Refused("the log on disk may have a gap, so the learner needs a snapshot"));
            }
            let limit = leader.history_end(ctx);
            for record in records.iter().filter(|r| r.zxid <= limit) {
                if record.zxid > h.sent {
                    h.send_history(ctx.out, record);
                }
            }
            let reaches_window = h.sent >= ctx.history.floor();
            plant!(ctx.cfg.mutants, FirstLogChunkCountsAsAll => let reaches_window = true);
            if reaches_window {
                ctx.disk.close_reader(reader);
                leader.start_forwarding(h, ctx);
            } else if *ends == LogEnd::Last {
                ctx.disk.log_ends_at(h.sent);
                ctx.effects.push(Effect::SnapshotWanted);
                return Err(CloseReason::Refused("the log on disk ends before the in-memory history begins"));
            } else if h.undrained < ctx.cfg.limits.snap_chunk_bytes * 2 {
                ctx.disk.read_next(reader, ctx.out);
            }
            Ok(())
        });
    }

    /// Atomically switches a learner from sync to broadcast (docs/protocol/quorum.md 5.2). Queues the rest of the
    /// committed history, the outstanding proposals and NEWLEADER. All later proposals are forwarded.
    fn start_forwarding(&mut self, h: &mut Handler, ctx: &mut Ctx<'_>) {
        let end = self.history_end(ctx);
        for record in ctx.history.after(h.sent.max(ctx.history.floor())) {
            if record.zxid <= end {
                h.send_history(ctx.out, record);
            } else {
                h.propose(ctx.out, record);
            }
        }
        h.stage = Stage::Forwarding;
        // The learner sends nothing during a sync, however long that takes, so its timeout starts now.
        h.advances(ctx.now.mono_ms);
        let text = self.configuration(ctx);
        h.send_shared(ctx.out, kind::NEWLEADER, Zxid::new(self.epoch, 0), &text);
        h.send_passwords(ctx);
        h.handed = h.queued();
    }

    pub(crate) fn newleader_acked(&mut self, h: &mut Handler, ctx: &mut Ctx<'_>) {
        h.stage = Stage::Acked;
        if let Some(sid) = h.sid.filter(|_| self.phase == Phase::Syncing) {
            self.newleader.add(ctx.verifier, sid);
        }
        for zxid in core::mem::take(&mut h.early_acks) {
            self.acked(h, zxid, ctx);
        }
        self.establish(ctx);
    }

    pub(super) fn establish(&mut self, ctx: &mut Ctx<'_>) {
        if self.phase != Phase::Syncing || !self.discovery.is_current || !self.newleader.is_quorum(ctx.verifier) {
            return;
        }
        self.phase = Phase::Broadcast;
        self.newleader = Tally::new();
        ctx.history.commit_to(self.initial);
        // A quorum now holds this history, so it no longer matters whether the local disk was doubtful.
        ctx.disk.synchronised();
        ctx.out.event(Event::Established { epoch: self.epoch, last_logged: self.initial });
        ctx.effects.push(Effect::Established);
        self.heartbeats.review_sessions(ctx);
        let round = self.round.advance(ctx.now.mono_ms, true);
        for h in self.handlers.values_mut().filter(|h| h.stage == Stage::Acked) {
            Self::admit_to_broadcast(h, round, self.last_proposed, &self.heartbeats, ctx);
        }
    }
}
