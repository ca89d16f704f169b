//! Applies transactions to the tree, both live and when replaying over a fuzzy snapshot. Applying is idempotent, is
//! defined for every transaction, and reads no clock (docs/protocol/storage.md 6).

use alloc::vec::Vec;

use super::applied::{Applied, Changes, OpResult};
use super::arena::NodeId;
use super::node_ref::wire_stat;
use super::{DataTree, KnownSet, KnownSets, PathHash, content_crc, index, node_ref};
use crate::error::{DecodeError, ErrorCode};
use crate::ids::{SessionId, Zxid};
use crate::jute::Reader;
use crate::mutant::plant;
use crate::wire::client::EventKind;
use crate::wire::opcode::{Opcode, WriteOp};
use crate::wire::records::{Acl, Owner, Stat, StatPersisted};
use crate::wire::txn::{CreateMode, SubTxn, Txn, TxnDigest, TxnHeader, decode_record};

/// How the tree compares with the digest in the log record that was just applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DigestCheck {
    /// The record has no digest, or one of another version.
    Absent,
    /// The tree has the record's digest.
    Matches,
    /// The tree has another digest.
    Differs,
}

impl DataTree {
    /// The number of znodes that are best prefetched together.
    pub(crate) const PREFETCH_GROUP: usize = index::PREFETCH_GROUP;

    /// Prefetches the znodes of a batch of writes into the CPU cache. The paths may be any bytes.
    pub(crate) fn prefetch_paths<'a>(&self, paths: impl Iterator<Item = &'a [u8]>) {
        self.index.prefetch(paths.map(|path| self.index.hash_bytes(path)), &self.nodes);
    }

    /// Like [`DataTree::prefetch_paths`], given the hashes of the paths.
    pub(crate) fn prefetch_hashes(&self, hashes: impl Iterator<Item = PathHash>) {
        self.index.prefetch(hashes.map(|hash| hash.0), &self.nodes);
    }

    /// Applies a transaction. The tree stays consistent for any input: an operation that cannot be applied yields the
    /// same [`OpResult::Error`] on every server.
    pub fn apply(&mut self, header: &TxnHeader, txn: &Txn<'_>, applied: &mut Applied) {
        self.apply_prepared(header, txn, &mut KnownSets::default(), applied);
    }

    /// Applies the payload of a log record, and compares the tree with its digest. An error leaves the tree unchanged.
    pub fn replay(&mut self, payload: &[u8], applied: &mut Applied) -> Result<(TxnHeader, DigestCheck), DecodeError> {
        let (header, txn, logged) = decode_record(payload)?;
        self.apply(&header, &txn, applied);
        let check = match logged.and_then(TxnDigest::comparable) {
            None => DigestCheck::Absent,
            Some(digest) if digest == self.digest() => DigestCheck::Matches,
            Some(_) => DigestCheck::Differs,
        };
        Ok((header, check))
    }

    /// Like [`DataTree::apply`], on the server that has prepared the transaction.
    pub(crate) fn apply_prepared(
        &mut self,
        header: &TxnHeader,
        txn: &Txn<'_>,
        known: &mut KnownSets,
        applied: &mut Applied,
    ) {
        applied.changes.clear();
        self.acls.drop_freed_indexes();
        match txn {
            Txn::Multi(parts) => {
                plant!(self.mutants, MultiInTwoSteps =>
                    if self.apply_other_operations(header, parts, applied) { return });
                let mut results = match core::mem::take(&mut applied.result) {
                    OpResult::Multi(results) => results,
                    _ => Vec::new(),
                };
                results.clear();
                self.apply_multi(header, parts, known, &mut applied.changes, &mut results);
                applied.result = OpResult::Multi(results);
            }
            txn => applied.result = self.apply_single(header, txn, known, &mut applied.changes),
        }
        self.last_zxid = self.last_zxid.max(header.zxid);
        self.close_gaps(&mut applied.changes);
    }

    /// Applies only the first operation of a multi if the bug `MultiInTwoSteps` is planted. The rest follow when the
    /// transaction is applied. Returns whether the first operation was applied.
    #[cfg(feature = "mutants")]
    pub(crate) fn begin_multi(&mut self, header: &TxnHeader, txn: &Txn<'_>) -> bool {
        plant!(self.mutants, MultiInTwoSteps => return self.apply_first_operation(header, txn));
        false
    }

    fn apply_single(
        &mut self,
        header: &TxnHeader,
        txn: &Txn<'_>,
        known: &mut KnownSets,
        changes: &mut Changes,
    ) -> OpResult {
        match txn {
            Txn::CreateSession { timeout } => {
                self.preserve_session_for_snapshot(header.session);
                self.sessions.insert(header.session, *timeout);
                OpResult::SessionCreated
            }
            Txn::CloseSession { paths } => {
                self.close_session(header, paths.as_deref().unwrap_or_default(), changes);
                OpResult::SessionClosed
            }
            Txn::Multi(_) => OpResult::Error(ErrorCode::MarshallingError),
            Txn::Error(code) => OpResult::Error(*code),
            part => self.apply_op(header, part, known.take(header.zxid), changes).unwrap_or_else(OpResult::Error),
        }
    }

    /// Applies an operation that can occur either on its own or inside a multi.
    #[inline(always)]
    fn apply_op(
        &mut self,
        header: &TxnHeader,
        txn: &Txn<'_>,
        known: Option<KnownSet>,
        changes: &mut Changes,
    ) -> Result<OpResult, ErrorCode> {
        match txn {
            Txn::Create { path, data, acl, mode, parent_cversion } => {
                let stat = initial_stat(header, *mode);
                self.create(path, *data, acl, &stat, *parent_cversion, changes).map(OpResult::Created)
            }
            Txn::Delete { path } => self.delete(path, header.zxid, changes).map(|()| OpResult::Deleted),
            Txn::SetData { path, data, version } => {
                self.write_data(path, *data, *version, header, known, changes).map(OpResult::SetData)
            }
            Txn::SetAcl { path, acl, version } => self.write_acl(path, acl, *version).map(OpResult::SetAcl),
            Txn::Check { .. } => Ok(OpResult::Checked),
            Txn::CreateSession { .. } | Txn::CloseSession { .. } | Txn::Multi(_) => Err(ErrorCode::MarshallingError),
            Txn::Error(code) => Err(*code),
        }
    }

    pub(super) fn apply_multi(
        &mut self,
        header: &TxnHeader,
        parts: &[SubTxn<'_>],
        known: &mut KnownSets,
        changes: &mut Changes,
        results: &mut Vec<OpResult>,
    ) {
        if parts.iter().any(|part| part.kind == Opcode::Error.code()) {
            let mut default_code = ErrorCode::Ok;
            for part in parts {
                let own = if part.kind == Opcode::Error.code() { Reader::new(part.body).i32().ok() } else { None };
                results.push(OpResult::Error(own.map_or(default_code, ErrorCode::from_code)));
                if part.kind == Opcode::Error.code() {
                    default_code = ErrorCode::RuntimeInconsistency;
                }
            }
            return;
        }
        let mut sets = [None; Self::PREFETCH_GROUP];
        for group in parts.chunks(Self::PREFETCH_GROUP) {
            for (set, part) in sets.iter_mut().zip(group) {
                *set = if part.kind == WriteOp::SetData.code() { known.take(header.zxid) } else { None };
            }
            let hashes = group.iter().zip(&sets).filter_map(|(part, set)| match set {
                Some(set) => Some(set.hash.0),
                None => part.written().map(|(path, _)| self.index.hash_bytes(path)),
            });
            self.index.prefetch(hashes, &self.nodes);
            for (part, set) in group.iter().zip(&sets) {
                let result = match &Txn::decode(part.kind, &mut Reader::new(part.body)) {
                    Ok(txn) => self.apply_op(header, txn, *set, changes),
                    Err(_) => Err(ErrorCode::MarshallingError),
                };
                results.push(result.unwrap_or_else(OpResult::Error));
                plant!(self.mutants, SnapshotSeesPartOfMulti => self.bug_state.hides_change = true);
            }
        }
        plant!(self.mutants, SnapshotSeesPartOfMulti => self.bug_state.hides_change = false);
    }

    fn create(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl<'_>],
        stat: &StatPersisted,
        parent_cversion: i32,
        changes: &mut Changes,
    ) -> Result<Stat, ErrorCode> {
        let (parent, name) = self.parent_and_name(path).ok_or(ErrorCode::NoNode)?;
        let acl = self.acls.acquire(acl);
        let existing = self.find(path);
        if let Some(id) = existing {
            // During replay over a fuzzy snapshot, the znode is at least as new as this transaction, but its ACL may be
            // older.
            self.set_acl(id, acl);
        }
        let counter = self.nodes.get(parent).cversion;
        let counted = if parent_cversion == -1 { counter.wrapping_add(1) } else { parent_cversion };
        if counted > counter {
            self.change(parent, |parent| {
                parent.cversion = counted;
                parent.pzxid = parent.pzxid.max(stat.czxid);
            });
        }
        if existing.is_some() {
            return Err(ErrorCode::NodeExists);
        }
        let id = self.attach(parent, path, name, data, acl, stat);
        self.ttl_counts.created += u64::from(self.has_ttl(id));
        self.quota_created(path, data.map_or(0, <[u8]>::len));
        changes.push(EventKind::Created, path, self.acls.get(acl));
        self.record_children_changed(parent, path, changes);
        Ok(self.stat_of(id))
    }

    fn delete(&mut self, path: &str, zxid: Zxid, changes: &mut Changes) -> Result<(), ErrorCode> {
        let (parent, _) = self.parent_and_name(path).ok_or(ErrorCode::NoNode)?;
        // During replay, the znode may already be deleted, or a newer znode with this path may have advanced the
        // parent's pzxid further.
        if zxid > self.nodes.get(parent).pzxid {
            self.change(parent, |parent| parent.pzxid = zxid);
        }
        let id = self.find(path).ok_or(ErrorCode::NoNode)?;
        // During replay, a newer znode with this path may have children. Later transactions recreate them.
        self.prune(id);
        let node = self.nodes.get(id);
        let (bytes, acl) = (node.data_len(), node.acl);
        changes.push_deletion(id, path, self.acls.get(acl));
        self.ttl_counts.deleted += u64::from(self.has_ttl(id));
        self.detach(id);
        self.quota_deleted(path, bytes);
        self.record_children_changed(parent, path, changes);
        Ok(())
    }

    fn write_data(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        version: i32,
        header: &TxnHeader,
        known: Option<KnownSet>,
        changes: &mut Changes,
    ) -> Result<Stat, ErrorCode> {
        let hash = known.map_or_else(|| self.path_hash(path), |known| known.hash);
        let id = self.node_hashed(path, hash).ok_or(ErrorCode::NoNode)?.id;
        let crc = || {
            let crc = known.map_or_else(|| content_crc(path, data), |known| known.content_crc);
            debug_assert_eq!(crc, content_crc(path, data), "the known values must belong to this operation");
            crc
        };
        let growth = self.set_content(id, crc, data, |node| {
            node.version = version;
            node.mzxid = header.zxid;
            node.mtime = header.time;
        });
        self.add_quota_usage(path, growth, 0);
        changes.push(EventKind::DataChanged, path, self.acls.get(self.nodes.get(id).acl));
        Ok(self.stat_of(id))
    }

    fn write_acl(&mut self, path: &str, acl: &[Acl<'_>], version: i32) -> Result<Stat, ErrorCode> {
        let id = self.find(path).ok_or(ErrorCode::NoNode)?;
        let acl = self.acls.acquire(acl);
        self.set_acl(id, acl);
        self.change(id, |node| node.aversion = version);
        Ok(self.stat_of(id))
    }

    /// Deletes the ephemerals that the transaction lists, and then any others that the session owns. Logs from before
    /// ZooKeeper 3.6 list none.
    fn close_session<P: AsRef<str>>(&mut self, header: &TxnHeader, paths: &[P], changes: &mut Changes) {
        let session = header.session;
        self.preserve_session_for_snapshot(session);
        self.sessions.remove(&session);
        // Each deletion also changes a parent.
        changes.reserve(2 * self.ephemerals.get(&session).map_or(0, |owned| owned.len()));
        plant!(self.mutants, SnapshotMissesEphemeralsOfClosingSession => self.bug_state.hides_change = true);
        for path in paths {
            // During replay, the znode may already be deleted.
            let _ = self.delete(path.as_ref(), header.zxid, changes);
        }
        self.delete_owned(session, header.zxid, changes);
        plant!(self.mutants, SnapshotMissesEphemeralsOfClosingSession => self.bug_state.hides_change = false);
    }

    fn delete_owned(&mut self, session: SessionId, zxid: Zxid, changes: &mut Changes) {
        while let Some(id) = self.ephemerals.get(&session).and_then(|owned| owned.first()).copied() {
            let path = node_ref::path_text(&self.nodes, id);
            self.delete(&path, zxid, changes).expect("a session's ephemeral znode is in the tree");
        }
    }

    fn record_children_changed(&self, parent: NodeId, path: &str, changes: &mut Changes) {
        let parent_path = path.rsplit_once('/').map_or("", |(parent_path, _)| parent_path);
        changes.push(EventKind::ChildrenChanged, parent_path, self.acls.get(self.nodes.get(parent).acl));
    }

    fn stat_of(&self, id: NodeId) -> Stat {
        wire_stat(&self.nodes, id, self.ttl_forms)
    }
}

/// Returns the stat of a newly created znode.
fn initial_stat(header: &TxnHeader, mode: CreateMode) -> StatPersisted {
    let owner = match mode {
        CreateMode::Plain { ephemeral: false } => Owner::None,
        CreateMode::Plain { ephemeral: true } => Owner::Session(header.session),
        CreateMode::Container => Owner::Container,
        CreateMode::Ttl(ttl) => Owner::Ttl(ttl),
    };
    StatPersisted {
        czxid: header.zxid,
        mzxid: header.zxid,
        pzxid: header.zxid,
        ctime: header.time,
        mtime: header.time,
        ephemeral_owner: owner.stored(),
        ..StatPersisted::default()
    }
}
