//! Applies committed transactions to the tree, and loads the tree during recovery.

mod digest_mismatch;

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::config::Ensemble;
use crate::disk::RecoverySink;
use crate::event::{Event, Outbox};
use crate::front::Front;
use crate::ids::{Now, SessionId, Zxid};
use crate::lineage::Lineage;
use crate::lineage::offer::Source;
use crate::mutant::{Mutants, plant};
use crate::peer::long_requests::least_request_bytes;
use crate::peer::membership::Fact;
use crate::peer::{Peer, Replica, State};
use crate::session;
use crate::tree::{Applied, DataTree, PathHash};
use crate::wire::opcode::WriteOp;
use crate::wire::records::{Acl, StatPersisted};
use crate::wire::snapshot::SnapSink;
use crate::wire::txn::{Txn, TxnDigest, decode_record};
use crate::wire::txnlog::Record;
use crate::zab::history::History;
use crate::zab::payload_hash;

/// The number of transactions whose znodes are prefetched into the CPU cache together during log replay.
const PREFETCH_BATCH: usize = 64;

/// Receives the data that recovery reads. Snapshots go into the tree, and log records go into the tail of the history.
#[derive(Debug)]
pub(super) struct Loader<'a> {
    pub(super) tree: &'a mut DataTree,
    pub(super) history: &'a mut History,
    pub(super) longest_request: &'a mut usize,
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
        let (_, txn, _) = decode_record(&payload).map_err(|e| e.to_string())?;
        if payload.len() > *self.longest_request {
            *self.longest_request = least_request_bytes(&txn).max(*self.longest_request);
        }
        plant!(self.mutants, NoNodeTxnCountsAsDamage => if super::planted::is_no_node_error(&payload) {
            return Err("the transaction refers to a znode that does not exist".into());
        });
        self.history.push(Record { zxid, payload });
        Ok(())
    }
}

impl Peer {
    /// Applies every committed transaction that [`Replica::apply_limit`] allows. Returns whether any was applied.
    pub(super) fn apply_ready(&mut self, now: Now, out: &mut Outbox) -> bool {
        let mut applied_any = false;
        let was_reconfiguring = matches!(&self.state, State::Leading(p) if p.zab.changes_members());
        let mut applied = None;
        while let Some(record) = self.replica.history.next_to_apply(self.replica.apply_limit(&self.state)) {
            let (zxid, payload) = (record.zxid, record.payload.clone());
            plant!(self.replica.cfg.mutants, MultiInTwoSteps => if self.replica.apply_start_of_multi(&payload) {
                break;
            });
            let Replica { disk, history, tree, .. } = &mut self.replica;
            if disk.durable() < zxid && zxid <= disk.last_logged() {
                history.apply_ahead(now.mono_ms, tree.digest());
            }
            let applied = applied.get_or_insert_with(|| core::mem::take(&mut self.buffers.applied));
            self.apply(now, &payload, applied, out);
            applied_any = true;
        }
        if let Some(applied) = applied {
            self.buffers.applied = applied;
        }
        if applied_any {
            self.clients.with(&mut self.replica.ctx(now, out), Front::batch_applied);
            self.replica.disk.committed_hint(self.replica.history.applied());
            if self.membership.awaits_outcome() {
                self.observe(Fact::Applied { is_learner: self.state.learner().is_some() }, out);
            }
            if !self.state.is_recovering() {
                self.replica.history.store_provenance(&self.replica.tree, &mut self.replica.disk, out);
            }
        }
        if was_reconfiguring && let Some(leader) = self.state.leader_mut().filter(|p| !p.zab.changes_members()) {
            leader.zab.finish_recount(&mut self.replica.ctx(now, out));
        }
        if self.state.is_recovering() {
            self.adopt_configuration_of_tree(out);
        }
        if self.replica.history.differs().is_some() {
            self.state.repair_tree(&mut self.replica.ctx(now, out));
        }
        applied_any
    }

    /// Does what UPTODATE would do before the history is applied, if a learner applies its sync in batches.
    pub(super) fn prepare_for_batches(&mut self, now: Now, out: &mut Outbox) {
        let State::Following(l) = &self.state else { return };
        if l.applies_batches() {
            if l.took_snapshot() {
                self.replica.fuzzy_until = Zxid(i64::MAX);
            }
            self.clients.check_hold(super::failover::Step::Applying, &self.state, &mut self.replica.ctx(now, out));
        }
    }

    /// Applies the records that recovery has read so far and that are known to be committed. This keeps only the end of
    /// a long log in memory.
    pub(super) fn replay(&mut self, now: Now, out: &mut Outbox) {
        let Some(committed) = self.replica.disk.replays_to() else { return };
        plant!(self.replica.cfg.mutants, ReplayAppliesUndecided => let committed = self.replica.history.last());
        self.replica.history.commit_to(committed.min(self.replica.history.last()));
        let mut applied = Applied::default();
        while self.replica.history.next_to_apply(committed).is_some() {
            let records = self
                .replica
                .history
                .tail()
                .take(PREFETCH_BATCH)
                .filter_map(|record| decode_record(&record.payload).ok());
            let paths: Vec<PathHash> =
                records.filter_map(|(_, txn, _)| txn.path().map(|path| self.replica.tree.path_hash(path))).collect();
            self.replica.tree.prefetch(&paths);
            for _ in 0..PREFETCH_BATCH {
                let Some(record) = self.replica.history.next_to_apply(committed) else { return };
                let payload = record.payload.clone();
                self.apply(now, &payload, &mut applied, out);
            }
        }
    }

    /// Applies the first record of the history's tail. `applied` is a buffer for its effects.
    fn apply(&mut self, now: Now, payload: &Bytes, applied: &mut Applied, out: &mut Outbox) {
        let Self { state, replica, clients, .. } = self;
        let decoded = decode_record(payload);
        let (header, txn, digest) = decoded.as_ref().expect("the record was validated before it was logged");
        if clients.front.refers_to_values() {
            clients.with(&mut replica.ctx(now, out), |front, ctx| front.keep_values(header, txn, ctx));
        }
        match state {
            State::Leading(p) => {
                replica.tree.apply_prepared(header, txn, p.prepare.known_sets(), applied);
            }
            _ => replica.tree.apply(header, txn, applied),
        }
        // Learners may need the transaction, even if this server does not serve clients yet.
        let stays_in_window = true;
        plant!(replica.cfg.mutants, AppliedBeforeServingMissesWindow =>
            let stays_in_window = !super::planted::applies_before_serving(state, clients));
        replica.history.applied_into(stays_in_window);
        replica.history.identify(&replica.tree);
        let digest = digest.and_then(TxnDigest::comparable).filter(|_| header.zxid > replica.fuzzy_until);
        if replica.cfg.trace {
            let (zxid, hash, ours) = (header.zxid, payload_hash(payload), replica.tree.digest());
            out.event(Event::Applied { zxid, hash, digest: ours, compared: digest.is_some() });
        }
        if let Some(digest) = digest
            && digest != replica.tree.digest()
        {
            replica.on_digest_mismatch((header.zxid, digest), state, clients, now, out);
        }
        if header.kind == WriteOp::Reconfig.code()
            && let Txn::SetData { data: Some(text), .. } = txn
            && !self.state.is_recovering()
        {
            let (version, text) = (Ensemble::version_of(text), Bytes::copy_from_slice(text));
            if version != header.zxid.0 {
                // An inherited configuration is older than its transaction. Clients read the znode's mzxid as the
                // configuration version, so correct it.
                self.replica.tree.set_config_text(text.clone(), version, header.time);
            }
            // Activate the new configuration before any client is notified of it.
            self.observe(Fact::Committed(Source::Log, text), out);
        }
        if let State::Leading(p) = &mut self.state {
            // Transactions of the initial history did not pass through this leader's preparer.
            if header.zxid > p.zab.initial() {
                p.prepare.applied(header.zxid, &self.replica.tree);
            }
            if matches!(txn, Txn::CloseSession { .. }) {
                let clock = session::clock(now, self.replica.cfg.mutants);
                p.tracker.set_backlog(clock, p.zab.backlog_ms(now.mono_ms));
                p.tracker.remove(clock, header.session);
            }
        }
        plant!(self.replica.cfg.mutants, LearnerExpiresSessions => self.bugs.track_session(now, header.session, txn));
        if self.replica.disk.replays_to().is_some() {
            // A replayed transaction was already applied before the restart. No client waits for it, and the audit log
            // already has it.
            return;
        }
        self.clients.with(&mut self.replica.ctx(now, out), |front, ctx| front.applied(header, txn, applied, ctx));
    }
}

impl Replica {
    /// Returns the highest zxid that may be applied once committed. A quorum has a committed transaction on disk, so a
    /// server that serves need not wait for its own.
    fn apply_limit(&self, state: &State) -> Zxid {
        match state {
            // A snapshot from the leader is about to replace the tree, and it will include these transactions.
            State::Following(l) if l.awaits_tree() => Zxid::ZERO,
            State::Following(l) if l.keeps_no_log() => Zxid(i64::MAX),
            State::Following(_) | State::Leading(_) if state.serving() => Zxid(i64::MAX),
            _ => self.disk.durable(),
        }
    }
}
