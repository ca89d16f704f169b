//! Applies committed, durable transactions to the tree, loads the tree during recovery, and serialises it into
//! snapshots.

mod digest_mismatch;
mod members;

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::disk::RecoverySink;
use crate::event::{Event, Outbox};
use crate::ids::{Millis, Now, SessionId, Zxid};
use crate::lineage::Lineage;
use crate::mutant::{Mutants, plant};
use crate::peer::{Peer, SnapshotJob, State};
use crate::session;
use crate::tree::{Applied, DataTree, PathHash};
use crate::wire::opcode::WriteOp;
use crate::wire::records::{Acl, StatPersisted};
use crate::wire::snapshot::SnapSink;
use crate::wire::txn::{Txn, TxnDigest, decode_record};
use crate::wire::txnlog::Record;
use crate::zab::history::History;
use crate::zab::payload_hash;

/// The interval between two chunks of a rate-limited snapshot, in ms.
const CHUNK_INTERVAL_MS: Millis = 4;

/// The number of transactions whose znodes are prefetched into the CPU cache together during log replay.
const PREFETCH_BATCH: usize = 64;

/// Receives the data that recovery reads. Snapshots go into the tree, and log records go into the tail of the history.
#[derive(Debug)]
pub(super) struct Loader<'a> {
    pub(super) tree: &'a mut DataTree,
    pub(super) history: &'a mut History,
    pub(super) mutants: Mutants,
}

impl SnapSink for Loader<'_> {
    fn session(&mut self, id: SessionId, timeout: i32) -> Result<(), &'static str> {
        self.tree.session(id, timeout)
    }
    fn acl(&mut self, id: i64, acl: Vec<Acl<'_>>) -> Result<(), &'static str> {
        self.tree.acl(id, acl)
    }
    fn node(&mut self, path: &str, data: Option<&[u8]>, acl: i64, stat: &StatPersisted) -> Result<(), &'static str> {
        self.tree.node(path, data, acl, stat)
    }
    fn complete(&mut self) -> Result<(), &'static str> {
        self.tree.complete()
    }
}

impl RecoverySink for Loader<'_> {
    fn begin_snapshot(&mut self, zxid: Zxid) {
        self.tree.begin_bulk_load();
        self.history.reset(zxid);
    }
    fn snapshot_progress(&mut self, read: u64, all: u64) {
        self.tree.loaded(read, all);
    }
    fn end_snapshot(&mut self, zxid: Zxid, digest: Option<u64>) -> u64 {
        self.tree.finish_load(zxid, digest == Some(self.tree.digest()));
        self.tree.digest()
    }
    fn snapshot_lineage(&mut self, lineage: Option<Lineage>, end: Zxid) {
        match lineage {
            Some(lineage) => self.history.adopt(lineage),
            None => self.history.distrust_to(end),
        }
    }
    fn begin_empty(&mut self) {
        self.tree.clear();
        self.history.reset(Zxid::ZERO);
    }
    fn record(&mut self, zxid: Zxid, payload: Bytes) -> Result<(), String> {
        decode_record(&payload).map_err(|e| e.to_string())?;
        plant!(self.mutants, NoNodeTxnCountsAsDamage => if super::planted::is_no_node_error(&payload) {
            return Err("the transaction refers to a znode that does not exist".into());
        });
        self.history.push(Record { zxid, payload });
        Ok(())
    }
}

impl Peer {
    /// Applies every transaction that is both committed and durable. Returns whether any was applied.
    pub(super) fn apply_ready(&mut self, now: Now, out: &mut Outbox) -> bool {
        let mut applied_any = false;
        let was_reconfiguring = matches!(&self.state, State::Leading(p) if p.zab.changes_members());
        let mut applied = None;
        while let Some(record) = self.history.next_to_apply(self.apply_limit()) {
            let payload = record.payload.clone();
            plant!(self.cfg.mutants, MultiInTwoSteps => if self.apply_start_of_multi(&payload) { break });
            let applied = applied.get_or_insert_with(|| core::mem::take(&mut self.buffers.applied));
            self.apply(now, &payload, applied, out);
            applied_any = true;
        }
        if let Some(applied) = applied {
            self.buffers.applied = applied;
        }
        if applied_any {
            self.disk.committed_hint(self.history.applied());
            self.drop_resolved_inherited(out);
            if !matches!(self.state, State::Recovering) {
                self.history.store_provenance(&self.tree, &mut self.disk, out);
            }
        }
        if was_reconfiguring && matches!(&self.state, State::Leading(p) if !p.zab.changes_members()) {
            self.with_leader(now, out, |p, ctx| p.zab.finish_recount(ctx));
        }
        if matches!(self.state, State::Recovering) {
            self.adopt_configuration_of_tree(out);
        }
        if self.history.differs().is_some() {
            self.repair_tree(now, out);
        }
        applied_any
    }

    /// Does what UPTODATE would do before the history is applied, if a learner applies its sync in batches.
    pub(super) fn prepare_for_batches(&mut self, now: Now, out: &mut Outbox) {
        let State::Following(l) = &self.state else { return };
        if l.applies_batches() {
            if l.took_snapshot() {
                self.fuzzy_until = Zxid(i64::MAX);
            }
            self.check_history_for_hold(now, out);
        }
    }

    /// Applies the records that recovery has read so far and that are known to be committed. This keeps only the end of
    /// a long log in memory.
    pub(super) fn replay(&mut self, now: Now, out: &mut Outbox) {
        let Some(committed) = self.disk.replays_to() else { return };
        plant!(self.cfg.mutants, ReplayAppliesUndecided => let committed = self.history.last());
        self.history.commit_to(committed.min(self.history.last()));
        let mut applied = Applied::default();
        while self.history.next_to_apply(committed).is_some() {
            let records =
                self.history.tail().take(PREFETCH_BATCH).filter_map(|record| decode_record(&record.payload).ok());
            let paths: Vec<PathHash> =
                records.filter_map(|(_, txn, _)| txn.path().map(|path| self.tree.path_hash(path))).collect();
            self.tree.prefetch(&paths);
            for _ in 0..PREFETCH_BATCH {
                let Some(record) = self.history.next_to_apply(committed) else { return };
                let payload = record.payload.clone();
                self.apply(now, &payload, &mut applied, out);
            }
        }
    }

    /// Returns the highest zxid that may be applied once committed. Normally that is the last durable zxid in the local
    /// log.
    fn apply_limit(&self) -> Zxid {
        match &self.state {
            // A snapshot from the leader is about to replace the tree, and it will include these transactions.
            State::Following(l) if l.awaits_tree() => Zxid::ZERO,
            State::Following(l) if l.keeps_no_log() => Zxid(i64::MAX),
            _ => self.disk.durable(),
        }
    }

    /// Applies the first record of the history's tail. `applied` is a buffer for its effects.
    fn apply(&mut self, now: Now, payload: &Bytes, applied: &mut Applied, out: &mut Outbox) {
        let decoded = decode_record(payload);
        let (header, txn, digest) = decoded.as_ref().expect("the record was validated before it was logged");
        match &mut self.state {
            State::Leading(p) | State::Standalone(p) => {
                self.tree.apply_prepared(header, txn, p.prepare.known_sets(), applied);
            }
            _ => self.tree.apply(header, txn, applied),
        }
        // Learners may need the transaction, even if this server does not serve clients yet.
        let stays_in_window = true;
        plant!(self.cfg.mutants, AppliedBeforeServingMissesWindow =>
            let stays_in_window = !self.applies_before_serving());
        self.history.applied_into(stays_in_window);
        self.history.identify(&self.tree);
        let digest = digest.filter(|d| d.version == TxnDigest::VERSION && header.zxid > self.fuzzy_until);
        if self.cfg.trace {
            let (zxid, hash, ours) = (header.zxid, payload_hash(payload), self.tree.digest());
            out.event(Event::Applied { zxid, hash, digest: ours, compared: digest.is_some() });
        }
        if let Some(digest) = digest
            && digest.digest != self.tree.digest()
        {
            self.on_digest_mismatch(now, header.zxid, digest.digest, out);
        }
        if header.kind == WriteOp::Reconfig.code()
            && let Txn::SetData { data: Some(text), .. } = txn
            && !matches!(self.state, State::Recovering)
        {
            // Activate the new configuration before any client is notified of it.
            self.on_reconfig_applied(header, Bytes::copy_from_slice(text), out);
        }
        if let State::Leading(p) | State::Standalone(p) = &mut self.state {
            // Transactions of the initial history did not pass through this leader's preparer.
            if header.zxid > p.zab.initial() {
                p.prepare.applied(header.zxid, &self.tree);
            }
            if matches!(txn, Txn::CloseSession { .. }) {
                p.tracker.remove(session::clock(now, self.cfg.mutants), header.session);
            }
        }
        plant!(self.cfg.mutants, LearnerExpiresSessions => self.bugs.track_session(now, header.session, txn));
        if self.disk.replays_to().is_some() {
            // A replayed transaction was already applied before the restart. No client waits for it, and the audit log
            // already has it.
            return;
        }
        let (front, mut ctx) = self.front_ctx(now, out);
        front.applied(header, txn, applied, &mut ctx);
    }

    // ----- local snapshots -------------------------------------------------------------------------------------------

    /// Starts a snapshot if one is due, and serialises a bounded amount of the snapshot in progress.
    pub(super) fn continue_snapshot(&mut self, now: Now, out: &mut Outbox) {
        if self.walk.is_none() && (self.walk_wanted || self.disk.snapshot_due()) && self.may_snapshot() {
            self.walk_wanted = false;
            plant!(self.cfg.mutants, SnapshotOfUncommitted => self.apply_uncommitted(now, out));
            plant!(self.cfg.mutants, CutKeepsSnapshotsAboveIt => self.apply_uncommitted(now, out));
            let zxid = self.tree.last_zxid();
            plant!(self.cfg.mutants, SnapshotNamedByNewestLogged => let zxid = self.history.last());
            self.tree.begin_walk();
            if !self.history.is_tentative() {
                self.disk.write_lineage((zxid, self.tree.digest()), self.history.lineage(), out);
            }
            let last_logged = self.disk.last_logged();
            let later = self.history.after(zxid.max(self.history.floor()));
            let sizes = later.take_while(|record| record.zxid <= last_logged).map(|record| record.payload.len());
            self.disk.snapshot_begin_with_unapplied(sizes, zxid, self.tree.digest(), out);
            self.walk = Some(SnapshotJob { zxid, since: now.mono_ms, next: now.mono_ms, complete: false });
        }
        let Some(walk) = &mut self.walk else { return };
        if !walk.complete && !self.tree.is_walking() {
            // The tree was replaced while it was being serialised.
            self.walk = None;
            self.disk.snapshot_abort(out);
            return;
        }
        let storage = &self.cfg.storage;
        // The first snapshot is not rate-limited, because a learner cannot be synced until a snapshot exists.
        let paced = storage.snapshot_pace > 0 && self.disk.newest_snapshot().is_some();
        let chunk = if paced {
            storage.chunk_bytes.min(storage.snapshot_pace.saturating_mul(CHUNK_INTERVAL_MS as usize))
        } else {
            storage.chunk_bytes
        };
        while !walk.complete && self.disk.snapshot_backlog() < storage.chunk_bytes * 2 {
            if paced {
                if now.mono_ms < walk.next {
                    break;
                }
                walk.next = now.mono_ms + CHUNK_INTERVAL_MS;
            }
            let mut bytes = Vec::with_capacity(chunk.min(64 << 10));
            walk.complete = self.tree.walk(chunk, &mut bytes);
            self.disk.snapshot_bytes(Bytes::from(bytes), out);
            if walk.complete {
                self.disk.snapshot_finish(out);
                plant!(self.cfg.mutants, SnapshotNamedByNewestLogged => return);
                debug_assert!(walk.zxid <= self.history.applied());
            }
        }
    }

    /// Returns when the next chunk of a rate-limited snapshot is due. Returns `None` while the disk has a backlog,
    /// because a write completion then resumes the snapshot.
    pub(super) fn snapshot_deadline(&self) -> Option<Millis> {
        let storage = &self.cfg.storage;
        let walk = self.walk.as_ref().filter(|walk| !walk.complete && storage.snapshot_pace > 0)?;
        (self.disk.snapshot_backlog() < storage.chunk_bytes * 2).then_some(walk.next)
    }

    /// Requests a snapshot, unless one is in progress or the newest one already matches the tree.
    pub(super) fn request_snapshot(&mut self) {
        self.walk_wanted |= self.walk.is_none() && self.disk.newest_snapshot() < Some(self.tree.last_zxid());
    }

    /// Returns whether a snapshot may start. A snapshot must contain only committed state, and must not start while the
    /// tree is being replaced.
    fn may_snapshot(&self) -> bool {
        match &self.state {
            State::Following(l) => l.is_up(),
            State::Leading(_) | State::Standalone(_) => true,
            State::Looking { .. } => self.disk.is_first_start(),
            State::Recovering | State::Settling | State::Stopped => false,
        }
    }
}
