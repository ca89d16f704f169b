//! Follows which znodes a caller may read, as the log changes their ACLs.
//!
//! This is the rule of [`crate::visibility`] for the past. A change is visible if the znode and its ancestors in the
//! wanted subtree granted READ at that time, and still do, or did until they were deleted.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use quorate_config::ServerConfig;
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::tree::acl;
use quorate_core::wire::records::{Acl, Id, StatPersisted, perm};
use quorate_core::wire::snapshot::{FileDecoder, SnapSink};
use quorate_core::wire::txn::{Change, Txn, decode_record};
use quorate_core::wire::txnlog::Record;
use quorate_net::disk::open_snapshot;

use super::{ACLS_DIVISOR, End, Kind, STATUS_INTERVAL, Stream};
use crate::http::access;
use crate::http::body::CHUNK_BYTES;
use crate::memory::Reservation;

/// The znodes that are hidden from one caller.
pub(super) struct Visibility {
    config: Arc<ServerConfig>,
    ids: Arc<[Id<'static>]>,
    kind: Kind,
    root: String,
    /// Keyed hashes of the paths whose own ACLs hide them, so that memory does not depend on their lengths.
    hidden: HashSet<u64>,
    /// The READ and the ADMIN permission of the paths that lose one after the stream's position.
    later: HashMap<u64, [Loss; 2]>,
    key: RandomState,
    /// While a snapshot loads: the ids of its ACLs that let the caller read.
    readable_acls: BTreeSet<i64>,
    memory: Reservation,
    /// The most bytes that `later` may take.
    max_later: usize,
}

/// How a path loses a permission later in the log.
#[derive(Clone, Copy, Default)]
struct Loss {
    /// Whether the newest ACL of the existing znode denies the permission.
    is_denied: bool,
    /// The last transaction that deleted the znode while its ACL denied the permission.
    deleted_at: Option<Zxid>,
}

/// What the caller may see of an operation.
pub(super) struct Permissions {
    pub(super) read: bool,
    /// Whether no later ACL hides the password hashes.
    pub(super) admin: bool,
}

/// Returns the rest of a path that is `root` or lies below it. `root` has no trailing slash.
pub(super) fn below<'a>(root: &str, path: &'a str) -> Option<&'a str> {
    path.strip_prefix(root).filter(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl Visibility {
    /// Loads the ACLs of the newest readable snapshot at or before `after`, and returns its zxid.
    pub(super) fn load(
        stream: &Stream,
        after: Zxid,
        keep_alive: &mut dyn FnMut() -> Result<(), End>,
    ) -> Result<(Zxid, Self), End> {
        let snapshots = stream.files.snapshots().map_err(End::Interrupted)?;
        for (zxid, file) in snapshots.iter().rev().filter(|(zxid, _)| *zxid <= after) {
            let mut visibility = Self {
                config: Arc::clone(&stream.feeds.config),
                ids: Arc::clone(&stream.ids),
                kind: stream.kind,
                root: stream.root.clone(),
                hidden: HashSet::new(),
                later: HashMap::new(),
                key: RandomState::new(),
                // The id -1 stands for the open ACL.
                readable_acls: BTreeSet::from([-1]),
                memory: Reservation::of(&stream.group.acls),
                max_later: stream.feeds.memory.share(ACLS_DIVISOR / 2),
            };
            if visibility.read(file, keep_alive)? {
                visibility.readable_acls.clear();
                return Ok((*zxid, visibility));
            }
        }
        Err(stream.unavailable(after))
    }

    /// Reads a snapshot file, and returns whether it is intact.
    fn read(&mut self, file: &Path, keep_alive: &mut dyn FnMut() -> Result<(), End>) -> Result<bool, End> {
        let Ok(mut file) = open_snapshot(file) else { return Ok(false) };
        let (mut decoder, mut chunk, mut last_sign) = (FileDecoder::new(), vec![0; CHUNK_BYTES], Instant::now());
        loop {
            match file.read(&mut chunk) {
                Ok(0) => return Ok(decoder.finish().is_ok()),
                Ok(length) if decoder.feed(&chunk[..length], self).is_ok() => {}
                _ => return Ok(false),
            }
            self.check_memory()?;
            if last_sign.elapsed() >= STATUS_INTERVAL {
                keep_alive()?;
                last_sign = Instant::now();
            }
        }
    }

    fn allows(&self, list: &[Acl<'_>]) -> bool {
        let auth = &self.config.peer.features.auth;
        match self.kind {
            Kind::Transactions => access::reveals_nothing(list, &self.ids, auth),
            Kind::Changes => acl::check(list, perm::READ, &self.ids, auth),
        }
    }

    /// Ends the stream if its group has no memory for the paths that it tracks.
    pub(super) fn check_memory(&mut self) -> Result<(), End> {
        let later = self.later.capacity() * (size_of::<(u64, [Loss; 2])>() + 1);
        let bytes = later + self.hidden.capacity() * (size_of::<u64>() + 1) + self.readable_acls.len() * 16;
        // The tree's budget bounds the hidden paths of a single stream, but nothing bounds the log.
        if later <= self.max_later && self.memory.resize(bytes) {
            return Ok(());
        }
        let why = "the server has no memory to follow the ACLs for this stream: close other streams, choose a narrower \
                   path or a later start, or use the super user";
        Err(End::Interrupted(why.to_owned()))
    }

    /// Returns the hashes of the subtree's root and of each further component of `path`, or nothing for a path outside
    /// the subtree.
    fn hashes(&self, path: &str) -> Vec<u64> {
        let Some(rest) = below(&self.root, path) else { return Vec::new() };
        let names = rest.split('/').filter(|name| !name.is_empty());
        let descendants = names.scan(0, |hash: &mut u64, name| {
            *hash = self.key.hash_one((*hash, name));
            Some(*hash)
        });
        std::iter::once(0).chain(descendants).collect()
    }

    /// Notes the ACLs that a transaction after the stream's position restricts.
    pub(super) fn foresee(&mut self, record: &Record) -> Result<(), End> {
        let undecodable = |_| End::Unavailable(format!("transaction {} cannot be decoded", record.zxid));
        let (_, txn, _) = decode_record(&record.payload).map_err(undecodable)?;
        for Change { op: operation, .. } in txn.changes() {
            let own = || self.hashes(operation.path().unwrap_or_default()).pop();
            match &operation {
                Txn::SetAcl { acl: list, .. } => {
                    let Some(own) = own() else { continue };
                    let auth = &self.config.peer.features.auth;
                    let denied = [perm::READ, perm::ADMIN].map(|bit| !acl::check(list, bit, &self.ids, auth));
                    if denied.contains(&true) || self.later.contains_key(&own) {
                        let losses = self.later.entry(own).or_default();
                        losses.iter_mut().zip(denied).for_each(|(loss, is_denied)| loss.is_denied = is_denied);
                    }
                }
                Txn::Delete { .. } if !self.later.is_empty() => {
                    let losses = own().and_then(|own| self.later.get_mut(&own));
                    for loss in losses.into_iter().flatten().filter(|loss| loss.is_denied) {
                        *loss = Loss { is_denied: false, deleted_at: Some(record.zxid) };
                    }
                }
                _ => {}
            }
        }
        self.check_memory()
    }

    /// Forgets what was foreseen, once the stream has passed it.
    pub(super) fn caught_up(&mut self) {
        self.later = HashMap::new();
    }

    /// Applies an operation of the transaction `zxid`, and returns what the caller may see of it. The znode's new ACL
    /// counts, or its last one if it is deleted.
    pub(super) fn apply(&mut self, operation: &Txn<'_>, zxid: Zxid) -> Permissions {
        let hashes = self.hashes(operation.path().unwrap_or_default());
        let Some((own, ancestors)) = hashes.split_last() else { return Permissions { read: false, admin: false } };
        let is_readable = match operation {
            Txn::Create { acl, .. } | Txn::SetAcl { acl, .. } => {
                let is_allowed = self.allows(acl);
                _ = if is_allowed { self.hidden.remove(own) } else { self.hidden.insert(*own) };
                is_allowed
            }
            Txn::Delete { .. } => !self.hidden.remove(own),
            _ => !self.hidden.contains(own),
        };
        let keeps = |hash: &u64| {
            let losses = self.later.get(hash).copied().unwrap_or_default();
            losses.map(|loss| !loss.is_denied && loss.deleted_at.is_none_or(|at| at < zxid))
        };
        let is_listed = ancestors.iter().all(|hash| !self.hidden.contains(hash) && keeps(hash)[0]);
        let [keeps_read, admin] = keeps(own);
        Permissions { read: is_readable && keeps_read && is_listed, admin }
    }

    /// Applies a transaction that is not sent.
    pub(super) fn skip(&mut self, record: &Record) {
        if let Ok((_, txn, _)) = decode_record(&record.payload) {
            txn.changes().for_each(|change| _ = self.apply(&change.op, record.zxid));
        }
    }

    /// Applies a transaction, and returns whether the caller may see all of it.
    pub(super) fn reveals_nothing(&mut self, record: &Record) -> bool {
        let Ok((_, txn, _)) = decode_record(&record.payload) else { return false };
        txn.changes().all(|change| self.apply(&change.op, record.zxid).read)
    }
}

impl SnapSink for Visibility {
    fn session(&mut self, _: SessionId, _: i32) -> Result<(), &'static str> {
        Ok(())
    }

    fn acl(&mut self, id: i64, acl: Vec<Acl<'_>>) -> Result<(), &'static str> {
        if self.allows(&acl) {
            self.readable_acls.insert(id);
        }
        Ok(())
    }

    fn node(&mut self, path: &str, _: Option<&[u8]>, acl: i64, _: &StatPersisted) -> Result<(), &'static str> {
        if !self.readable_acls.contains(&acl) {
            self.hidden.extend(self.hashes(path).pop());
        }
        Ok(())
    }
}
