//! Compares whole trees with the model: D1 (more strictly than ZooKeeper's tree digest can), D2 the contents of
//! recovered trees and snapshots, D5 the index of ephemerals, D6 quotas, D9 ACLs, and C7 a closed session leaves
//! nothing behind.
//!
//! After a step that changed a tree, only the changes are compared, in O(changes). After recovery or loading a snapshot
//! the whole tree is compared, and a finished snapshot's file is compared too. That costs O(znodes), like the core's
//! own work in those cases.

use std::collections::BTreeMap;

use quorate_core::ids::{SessionId, Zxid};
use quorate_core::tree::DataTree;
use quorate_core::wire::records::{Acl, StatPersisted, perm};
use quorate_core::wire::snapshot::{FileDecoder, SnapSink};

use super::proposals::ProposalTree;
use super::{Checked, broken_by};
use crate::check::fact::EarlierFact;
use crate::check::fact::Kind;
use crate::model::{Difference, Model};

/// Quota usage is recounted once per this many transactions.
const USAGE_EVERY: u32 = 8;

/// Compares a server's tree with the model after the tree has changed.
pub(super) fn tree_changed(
    g: &mut ProposalTree,
    n: usize,
    model: &Model,
    tree: &DataTree,
    at: Zxid,
    replaced: bool,
) -> Checked {
    // The tree is incomplete while a snapshot is being loaded.
    if tree.last_zxid() != at || g.zxid(g.servers[n].applied) != at {
        return Ok(());
    }
    if !g.entry(g.servers[n].applied).committed {
        // Another implementation left this uncommitted state. The whole tree is compared once it is committed.
        g.servers[n].compared = None;
        return Ok(());
    }
    let after = if replaced { None } else { g.servers[n].compared };
    let compared = model.compare(tree, at, after).and_then(|_| {
        let count = at == model.last() && at.counter().is_multiple_of(USAGE_EVERY);
        if count { model.compare_usage(tree) } else { Ok(()) }
    });
    if let Err(Difference { invariant, text }) = compared {
        let loaded = after.is_none() && matches!(invariant, "D1" | "D3" | "D4");
        let what = if after.is_none() { "recovering or loading a snapshot" } else { "applying transactions" };
        let id = if loaded { "D2" } else { invariant };
        let earlier = EarlierFact::about(Kind::Decided, at.0);
        return broken_by(id, format!("the server's tree is at {at} after {what}"), text, earlier);
    }
    g.servers[n].compared = Some(at);
    Ok(())
}

/// Compares a snapshot with the model while the snapshot is being decoded.
struct SnapshotComparer<'a> {
    model: &'a Model,
    at: Zxid,
    acls: BTreeMap<i64, Vec<Acl<'static>>>,
    znodes: usize,
    sessions: usize,
    difference: Option<Difference>,
}

impl SnapshotComparer<'_> {
    fn found(&mut self, result: Result<(), Difference>) {
        if let Err(difference) = result {
            self.difference.get_or_insert(difference);
        }
    }
}

impl SnapSink for SnapshotComparer<'_> {
    fn session(&mut self, id: SessionId, timeout: i32) -> Result<(), &'static str> {
        self.sessions += 1;
        let want = self.model.timeout_at(id, self.at);
        if want != Some(timeout) {
            let text =
                format!("the snapshot has session {id} with timeout {timeout} ms, and the model expects {want:?}");
            self.found(Err(Difference { invariant: "D2", text }));
        }
        Ok(())
    }
    fn acl(&mut self, id: i64, acl: Vec<Acl<'_>>) -> Result<(), &'static str> {
        self.acls.insert(id, acl.into_iter().map(Acl::into_owned).collect());
        Ok(())
    }
    fn node(&mut self, path: &str, data: Option<&[u8]>, acl: i64, stat: &StatPersisted) -> Result<(), &'static str> {
        self.znodes += 1;
        let open = [Acl::world(perm::ALL)];
        let list = if acl == -1 { Some(&open[..]) } else { self.acls.get(&acl).map(Vec::as_slice) };
        let result = match list {
            Some(list) => self.model.compare_stored(path, self.at, data, stat, list),
            None => {
                let text = format!("{path} refers to ACL {acl}, which is not in the snapshot's ACL table");
                Err(Difference { invariant: "D9", text })
            }
        };
        self.found(result);
        Ok(())
    }
}

/// Checks that a finished snapshot contains exactly the tree at its zxid.
pub(super) fn snapshot(g: &ProposalTree, n: usize, model: &Model, zxid: Zxid, file: &[u8]) -> Checked {
    if g.servers[n].corrupted
        || g.servers[n].diverged_undetected
        || g.servers[n].corrupted_since_start
        || !model.remembers(zxid)
    {
        return Ok(());
    }
    let what = || format!("the server has written a snapshot at {zxid}");
    let earlier = EarlierFact::about(Kind::Decided, zxid.0);
    let mut sink =
        SnapshotComparer { model, at: zxid, acls: BTreeMap::new(), znodes: 0, sessions: 0, difference: None };
    let mut decoder = FileDecoder::new();
    if let Err(e) = decoder.feed(file, &mut sink).and_then(|()| decoder.finish()) {
        return broken_by("D2", what(), format!("the file cannot be decoded: {e}"), earlier);
    }
    if let Some(Difference { invariant, text }) = sink.difference {
        return broken_by(if invariant == "D9" { "D9" } else { "D2" }, what(), text, earlier);
    }
    let want = model.counts_at(zxid);
    if (sink.znodes, sink.sessions) != want {
        let second = format!("the model has {} znodes and {} sessions at that zxid", want.0, want.1);
        let first = format!("{} with {} znodes and {} sessions", what(), sink.znodes, sink.sessions);
        return broken_by("D2", first, second, earlier);
    }
    Ok(())
}
