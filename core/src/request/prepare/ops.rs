//! Prepares delete, setData, setACL, check and deleteContainer. Each runs the checks of docs/protocol/client.md 4.1 in
//! order and then encodes the transaction body.

use alloc::borrow::Cow;
use alloc::vec::Vec;

use crate::error::ErrorCode;
use crate::ids::Millis;
use crate::mutant::plant;
use crate::request::prepare::projection::{Content, Lookup, Node, NodeView};
use crate::request::prepare::{PrepareContext, paths};
use crate::tree::{PathHash, acl, content_crc, is_counted};
use crate::wire::client::SharedAcl;
use crate::wire::client::virtual_znodes::parse_mzxid_path;
use crate::wire::opcode::{Opcode, WriteOp};
use crate::wire::records::{Acl, Owner, perm};
use crate::wire::txn::Txn;

type Checked = Result<(), ErrorCode>;

impl PrepareContext<'_> {
    pub(super) fn delete(&mut self, path: Option<&str>, version: i32, out: &mut Vec<u8>) -> Checked {
        let path = non_null_path(path)?;
        if !paths::has_parent(path) || paths::is_reserved(path) {
            return Err(ErrorCode::BadArguments);
        }
        let parent_path = paths::parent(path);
        let (parent_place, parent) = self.get(parent_path);
        let parent = parent.ok_or(ErrorCode::NoNode)?;
        let (place, node) = self.get(path);
        plant!(self.rules.mutants, DeleteAsksForRightsOnZnode => let parent = node.ok_or(ErrorCode::NoNode)?);
        self.require(&parent, perm::DELETE)?;
        plant!(self.rules.mutants, DeleteAsksForRightsOnZnode =>
            let parent = self.get(parent_path).1.ok_or(ErrorCode::NoNode)?);
        let node = node.ok_or(ErrorCode::NoNode)?;
        expect_version(node.stat().version, version)?;
        if node.children() > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        let parent = parent.node();
        plant!(self.rules.mutants, BudgetRefusesShrinking => self.check_budget(path)?);
        self.remove((place, path), (parent_place, parent_path), parent);
        Txn::Delete { path: Cow::Borrowed(path) }.encode(WriteOp::Delete.code(), out);
        Ok(())
    }

    /// Prepares the deletion of a container or TTL znode. The conditions are checked again, because the znode may have
    /// been used or recreated since the reaper selected it.
    pub(super) fn delete_container(&mut self, path: Option<&str>, out: &mut Vec<u8>) -> Checked {
        let path = non_null_path(path)?;
        if !paths::has_parent(path) || paths::is_reserved(path) {
            return Err(ErrorCode::BadArguments);
        }
        let (place, node) = self.get(path);
        let node = node.ok_or(ErrorCode::NoNode)?;
        if node.children() > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        if !self.is_due(&node) {
            return Err(ErrorCode::BadVersion);
        }
        let parent_path = paths::parent(path);
        let (parent_place, parent) = self.get(parent_path);
        let parent = parent.ok_or(ErrorCode::NoNode)?.node();
        self.remove((place, path), (parent_place, parent_path), parent);
        Txn::Delete { path: Cow::Borrowed(path) }.encode(Opcode::DeleteContainer.code(), out);
        Ok(())
    }

    /// Returns whether a childless container or TTL znode is due for deletion (docs/protocol/client.md 11).
    fn is_due(&self, node: &NodeView<'_>) -> bool {
        let stat = node.stat();
        let older_than = |age: Millis| self.time.saturating_sub(stat.mtime) > age;
        let never_used = self.rules.container_never_used_ms;
        match Owner::of(stat.ephemeral_owner, self.tree.ttl_forms()) {
            Owner::Container => stat.cversion > 0 || (never_used > 0 && older_than(never_used)),
            Owner::Ttl(ttl) => older_than(ttl),
            Owner::None | Owner::Session(_) => false,
        }
    }

    fn remove(&mut self, target: (Lookup, &str), parent_at: (Lookup, &str), mut parent: Node) {
        self.budget.delete(self.zxid, target.1, self.projection, self.tree);
        self.projection.put(target.0, target.1, self.zxid, None);
        parent.children -= 1;
        parent.stat.pzxid = self.zxid;
        self.projection.put(parent_at.0, parent_at.1, self.zxid, Some(parent));
    }

    /// Prepares a setData. `hash` is the hash of the path, if the caller has computed it.
    pub(super) fn set_data(
        &mut self,
        path: Option<&str>,
        hash: Option<PathHash>,
        data: Option<&[u8]>,
        version: i32,
        out: &mut Vec<u8>,
    ) -> Checked {
        let path = non_null_path(path)?;
        self.check_quota_text(path, data)?;
        let (place, node) = self.existing(path, hash)?;
        self.require(&node, perm::WRITE)?;
        let old = node.content();
        let (mut stat, growth) = (old.stat, len(data) - old.data_len as i64);
        let not_in_flight = matches!(node, NodeView::Applied(_)).then(|| node.node());
        if self.tree.has_quotas() {
            self.check_quota(path, 0, growth)?;
        }
        expect_version(stat.version, version)?;
        self.budget_set_data(path, growth)?;
        let version = next_version(stat.version);
        stat.version = version;
        stat.mzxid = self.zxid;
        stat.mtime = self.time;
        let data_len = data.map_or(0, <[u8]>::len);
        let content_crc = if is_counted(path) { content_crc(path, data) } else { 0 };
        let new = Content { stat, data_len, content_crc };
        self.projection.set_content(place, path, self.zxid, (&old, &new), not_in_flight);
        Txn::encode_set_data(path, data, version, out);
        Ok(())
    }

    pub(super) fn set_acl(
        &mut self,
        path: Option<&str>,
        list: Option<&[Acl<'_>]>,
        version: i32,
        out: &mut Vec<u8>,
    ) -> Checked {
        let path = valid_path(path)?;
        self.check_acl_length(path, list)?;
        let list = self.fix_up(list)?;
        let (place, node) = self.get(path);
        let node = node.ok_or(ErrorCode::NoNode)?;
        self.require(&node, perm::ADMIN)?;
        expect_version(node.stat().aversion, version)?;
        let mut node = node.node();
        self.budget_set_acl(path, &list)?;
        let version = next_version(node.stat.aversion);
        node.stat.aversion = version;
        node.acl = self.intern_acl(&list);
        self.projection.put(place, path, self.zxid, Some(node));
        Txn::SetAcl { path: Cow::Borrowed(path), acl: list, version }.encode(WriteOp::SetAcl.code(), out);
        Ok(())
    }

    pub(super) fn check(&mut self, path: Option<&str>, version: i32, out: &mut Vec<u8>) -> Checked {
        let path = non_null_path(path)?;
        // A virtual znode stands for another znode at one mzxid (docs/protocol/client.md 5.6).
        let pinned = parse_mzxid_path(path).filter(|_| self.get(path).1.is_none());
        let path = pinned.map_or(path, |(path, _)| path);
        let (_, node) = self.existing(path, None)?;
        self.require(&node, perm::READ)?;
        if pinned.is_some_and(|(_, mzxid)| mzxid != node.stat().mzxid) {
            return Err(ErrorCode::BadVersion);
        }
        let current = node.stat().version;
        expect_version(current, version)?;
        // Log the same version as ZooKeeper does, although it is never read.
        Txn::Check { path: Cow::Borrowed(path), version: next_version(current) }.encode(Opcode::Check.code(), out);
        Ok(())
    }

    // ----- helpers shared by all operations -----

    pub(super) fn get(&self, path: &str) -> (Lookup, Option<NodeView<'_>>) {
        self.projection.get(self.tree, path)
    }

    /// Looks up a znode that must exist. Only a path that names no znode needs to be validated.
    #[inline]
    fn existing(&self, path: &str, hash: Option<PathHash>) -> Result<(Lookup, NodeView<'_>), ErrorCode> {
        match self.projection.get_hashed(self.tree, path, hash.unwrap_or_else(|| self.tree.path_hash(path))) {
            // The tree accepts "" for the root, but a client may not use it.
            (place, Some(node)) if !path.is_empty() => Ok((place, node)),
            _ if paths::is_valid(path) => Err(ErrorCode::NoNode),
            _ => Err(ErrorCode::BadArguments),
        }
    }

    #[inline]
    pub(super) fn require(&self, node: &NodeView<'_>, wanted: i32) -> Checked {
        let (list, auth) = (node.acl(), &self.rules.auth);
        let allowed = match self.long_acls.get(list) {
            Some(index) => index.check(wanted, self.ids, auth),
            None => self.tree.permits(list, wanted, self.ids, auth),
        };
        if allowed { Ok(()) } else { Err(ErrorCode::NoAuth) }
    }

    /// Validates a requested ACL and returns it in the form in which it is stored.
    pub(super) fn fix_up<'b>(&self, list: Option<&[Acl<'b>]>) -> Result<Vec<Acl<'b>>, ErrorCode>
    where
        'static: 'b,
    {
        acl::fix_up(list, self.ids, &self.rules.auth, self.rules.growth_max)
    }

    /// Returns a shared copy of the ACL, reusing the previous allocation if the ACL is the same.
    pub(super) fn intern_acl(&mut self, list: &[Acl<'_>]) -> SharedAcl {
        if **self.last_acl != *list {
            *self.last_acl = list.iter().map(|acl| acl.clone().into_owned()).collect::<Vec<_>>().into();
            self.long_acls.remove_unused();
            self.long_acls.add(self.last_acl);
        }
        self.last_acl.clone()
    }
}

/// Returns the path, or MarshallingError (-5) for a null path, as ZooKeeper does (docs/protocol/client.md 4).
pub(super) fn non_null_path(path: Option<&str>) -> Result<&str, ErrorCode> {
    path.ok_or(ErrorCode::MarshallingError)
}

pub(super) fn valid_path(path: Option<&str>) -> Result<&str, ErrorCode> {
    non_null_path(path).and_then(|path| if paths::is_valid(path) { Ok(path) } else { Err(ErrorCode::BadArguments) })
}

pub(super) fn len(data: Option<&[u8]>) -> i64 {
    data.map_or(0, <[u8]>::len) as i64
}

/// Checks the version that a request expects. -1 matches any version.
fn expect_version(current: i32, expected: i32) -> Checked {
    if expected == -1 || expected == current { Ok(()) } else { Err(ErrorCode::BadVersion) }
}

/// Returns the next version. Versions wrap around and skip -1, which means any version (docs/protocol/client.md 4.2).
const fn next_version(current: i32) -> i32 {
    match current.wrapping_add(1) {
        -1 => 0,
        next => next,
    }
}
