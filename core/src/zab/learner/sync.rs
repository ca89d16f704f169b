//! The learner's side of synchronisation: receives DIFF, TRUNC or SNAP and then the history, up to NEWLEADER
//! (docs/protocol/quorum.md 5.4). The module `persist` continues from there.

use bytes::Bytes;

use crate::error::CloseReason;
use crate::event::Event;
use crate::ids::Zxid;
use crate::mutant::plant;
use crate::wire::packet::{Packet, kind};
use crate::wire::snapshot::StreamDecoder;
use crate::zab::Ctx;
use crate::zab::learner::{Connection, GAP, Learner, Stage, SyncBase, decode_activation};

impl Learner {
    pub(super) fn on_sync_start(&mut self, p: &Packet<'_>, ctx: &mut Ctx<'_>) -> Result<(), CloseReason> {
        let sync = matches!(p.kind, kind::DIFF | kind::TRUNC | kind::SNAP);
        if sync && !(0..=self.epoch).contains(&p.zxid.epoch()) {
            return Err(CloseReason::misbehaved("the sync names a zxid outside this leader's epochs"));
        }
        if sync && self.epoch > ctx.disk.accepted_epoch() {
            // A non-voter accepts the epoch only now. A sync proves that a quorum has accepted it, so the next leader's
            // epoch will be higher. An epoch accepted earlier might never start, and would lock this server out of
            // those that do. This write becomes durable before any later disk operation.
            ctx.disk.write_accepted(self.epoch, ctx.out);
        }
        match p.kind {
            kind::DIFF => {
                if self.clean && ctx.history.last() != Zxid::ZERO {
                    return Err(CloseReason::misbehaved("received DIFF after requesting a full snapshot"));
                }
                plant!(ctx.cfg.mutants, DiffHeaderCountsAsCommitted => ctx.history.commit_to(p.zxid));
                self.adopt_provenance(ctx);
                // A Quorate leader's DIFF may name a zxid before the end of the local log if the rest is uncommitted.
                self.begin_history(p.zxid, ctx);
            }
            kind::TRUNC => {
                self.check_end(p.zxid, ctx)?;
                self.assess_files(ctx);
                self.keep_files(ctx);
                self.stage = Stage::Truncating(p.zxid);
                ctx.disk.truncate(p.zxid, ctx.out);
            }
            kind::LINEAGE => self.on_lineage(p),
            kind::SNAP => {
                self.assess_files(ctx);
                // The snapshot replaces the tree from here on. If the sync is interrupted, the tree is reloaded from
                // disk.
                ctx.tree.begin_bulk_load();
                ctx.disk.incoming_begin(p.zxid, ctx.out);
                self.base = SyncBase::Snapshot { installed: false };
                self.stage = Stage::Snapshot(StreamDecoder::new(), p.zxid);
            }
            // The leader would mistake a reply for the ACK of NEWLEADER (docs/protocol/quorum.md 5.2).
            kind::PING => {}
            _ => return Err(CloseReason::misbehaved("expected DIFF, TRUNC or SNAP")),
        }
        Ok(())
    }

    /// Continues the sync after the log was truncated. `ok` is whether the log now ends exactly at the requested zxid.
    pub fn truncated(&mut self, ok: bool, ctx: &mut Ctx<'_>) {
        let Stage::Truncating(to) = self.stage else { return };
        // The disk refuses a truncation that would leave no state to recover from.
        if ctx.disk.last_logged() <= to {
            ctx.out.event(Event::Truncated(to));
        }
        let tree_ok = ctx.history.truncate(to);
        if !tree_ok {
            // The tree holds uncommitted transactions from a ZooKeeper snapshot (ZOOKEEPER-4837) and must be reloaded.
            self.close(CloseReason::Refused("the tree already contains transactions after the TRUNC zxid"), ctx);
            return;
        }
        plant!(ctx.cfg.mutants, TruncToLastOfLeader => let ok = true);
        if !ok {
            self.request_snapshot("the truncated log does not end at a transaction that the leader has", ctx);
            return;
        }
        self.adopt_provenance(ctx);
        self.begin_history(to, ctx);
        self.resume_processing(ctx);
    }

    pub(super) fn on_snapshot_bytes(&mut self, bytes: &[u8], ctx: &mut Ctx<'_>) -> Result<usize, CloseReason> {
        let Stage::Snapshot(decoder, zxid) = &mut self.stage else { unreachable!("checked by the caller") };
        let zxid = *zxid;
        let (used, body, done) = decoder.feed(bytes, ctx.tree).map_err(CloseReason::Undecodable)?;
        ctx.disk.incoming_bytes(Bytes::copy_from_slice(&bytes[..body]), ctx.out);
        if done {
            // Only a Quorate leader's snapshots are exact. ZooKeeper's are fuzzy.
            ctx.tree.finish_load(zxid, self.leader_runs_quorate());
            ctx.history.reset(zxid);
            self.snapshot_received(zxid, ctx);
            ctx.out.event(Event::TreeReplaced { zxid, digest: ctx.tree.digest() });
            self.begin_history(zxid, ctx);
        }
        Ok(used)
    }

    /// Resumes reading if possible, now that received snapshot bytes have been written to disk.
    pub(crate) fn incoming_drained(&mut self, ctx: &mut Ctx<'_>) {
        self.update_flow_control(ctx);
    }

    /// Starts receiving transactions. The leader has declared everything up to `committed` to be committed.
    fn begin_history(&mut self, committed: Zxid, ctx: &mut Ctx<'_>) {
        self.sync_committed = ctx.history.last().min(committed).max(ctx.history.applied());
        self.acked = self.sync_committed;
        self.batches.begin();
        self.stage = Stage::History;
    }

    /// Handles a packet between DIFF, TRUNC or SNAP and NEWLEADER.
    pub(super) fn on_history(&mut self, p: &Packet<'_>, ctx: &mut Ctx<'_>) -> Result<(), CloseReason> {
        match p.kind {
            kind::PROPOSAL | kind::INFORM => match self.append_proposal(p, ctx) {
                Ok(is_new) => {
                    // An observer that used to be a follower may already have the transaction in its log.
                    if p.kind == kind::INFORM && p.zxid <= ctx.history.last() {
                        self.sync_committed = self.sync_committed.max(p.zxid);
                    }
                    if is_new {
                        self.add_to_batch(p, ctx);
                    }
                    Ok(())
                }
                Err(GAP) if !self.has_snapshot_to_install() && !self.clean => {
                    // A leader with a gap in its in-memory history would send the same DIFF again (ZOOKEEPER-4925).
                    if let Some(Connection { link, .. }) = self.conn {
                        ctx.out.event(Event::LinkClosed { link, remote: None, sid: Some(self.leader), why: GAP });
                    }
                    ctx.history.truncate(ctx.disk.last_logged());
                    self.request_snapshot("the transactions that the leader sent have a gap", ctx);
                    Ok(())
                }
                Err(why) => Err(why),
            },
            kind::COMMIT => self.commit_in_sync(p.zxid, ctx),
            kind::NEWLEADER => {
                if p.zxid.epoch() != self.epoch {
                    return Err(CloseReason::misbehaved("NEWLEADER has a different epoch than LEADERINFO"));
                }
                self.check_end(ctx.history.last(), ctx)?;
                self.configuration = Bytes::copy_from_slice(p.data.unwrap_or_default());
                self.batches.finish();
                self.persist(ctx);
                Ok(())
            }
            // The new configuration arrives with NEWLEADER, so these are treated as plain commits.
            kind::COMMIT_AND_ACTIVATE => self.commit_in_sync(p.zxid, ctx),
            kind::INFORM_AND_ACTIVATE => {
                let (_, record) = decode_activation(p)?;
                self.on_history(&Packet::new(kind::INFORM, p.zxid, Some(record)), ctx)
            }
            kind::PING => {
                self.batches.on_ping(p);
                Ok(())
            }
            _ => Err(CloseReason::misbehaved("unexpected packet during synchronisation")),
        }
    }

    pub(super) fn commit_in_sync(&mut self, zxid: Zxid, ctx: &mut Ctx<'_>) -> Result<(), CloseReason> {
        if zxid <= self.sync_committed {
            return Ok(());
        }
        let next = ctx.history.after(self.sync_committed.max(ctx.history.floor())).next().map(|r| r.zxid);
        if next != Some(zxid) {
            return Err(CloseReason::misbehaved("received a COMMIT that does not match the next pending transaction"));
        }
        self.sync_committed = zxid;
        Ok(())
    }
}
