//! Prepares all variants of create: checks the opcode and flags, assigns sequential names, and updates the znode and
//! its parent (docs/protocol/client.md 3, 4.1, 5).

use alloc::borrow::Cow;
use alloc::format;
use alloc::vec::Vec;

use crate::error::ErrorCode;
use crate::ids::Millis;
use crate::mutant::plant;
use crate::request::prepare::ops::{len, non_null_path};
use crate::request::prepare::projection::{Lookup, Node};
use crate::request::prepare::{PrepareContext, paths};
use crate::tree::{content_crc, is_counted};
use crate::wire::client::Create;
use crate::wire::opcode::WriteOp;
use crate::wire::records::{Owner, StatPersisted, perm};
use crate::wire::txn::{CreateMode, Txn};

/// The kind of znode to create, derived from the request's opcode and flags.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct CreateKind {
    /// The transaction's type.
    pub(super) txn_type: i32,
    mode: CreateMode,
    sequential: bool,
    /// Whether the ephemeral flag is set. A createContainer request creates a container regardless.
    ephemeral: bool,
}

/// Values of the `flags` field of a create request.
mod flag {
    pub(super) const LAST_PLAIN: i32 = 3;
    pub(super) const CONTAINER: i32 = 4;
    pub(super) const TTL: i32 = 5;
    pub(super) const TTL_SEQUENTIAL: i32 = 6;
}

const MAX_TTL_MS: Millis = 0xff_ffff_ffff;

const fn is_ephemeral(flags: i32) -> bool {
    matches!(flags, 1 | 3)
}
const fn is_sequential(flags: i32) -> bool {
    matches!(flags, 2 | 3 | flag::TTL_SEQUENTIAL)
}

impl PrepareContext<'_> {
    /// Validates the flags of a create outside a multi. The opcode determines the kind of znode.
    pub(super) fn create_kind(&self, c: &Create<'_>) -> Result<CreateKind, ErrorCode> {
        let ttl = match c.flags {
            0..=flag::CONTAINER => false,
            flag::TTL | flag::TTL_SEQUENTIAL => true,
            _ => return Err(ErrorCode::BadArguments),
        };
        if ttl && !self.rules.extended_types {
            return Err(ErrorCode::Unimplemented);
        }
        // createTTL (opcode 21) without a TTL flag is rejected, whatever its TTL value (docs/protocol/client.md 8.4).
        if ttl != (c.op == WriteOp::CreateTtl.code()) {
            return Err(ErrorCode::BadArguments);
        }
        self.resolve_kind(c.op, c)
    }

    /// Validates the flags of a create inside a multi, where the flags take precedence over the opcode
    /// (docs/protocol/client.md 6).
    pub(super) fn create_kind_in_multi(&self, c: &Create<'_>) -> Result<CreateKind, ErrorCode> {
        let txn_type = match (WriteOp::of(c.op), c.flags) {
            (_, flag::CONTAINER) => WriteOp::CreateContainer.code(),
            (Some(WriteOp::CreateTtl), 0..=flag::LAST_PLAIN) => WriteOp::Create.code(),
            (Some(WriteOp::CreateTtl), flag::TTL | flag::TTL_SEQUENTIAL) if !self.rules.extended_types => {
                return Err(ErrorCode::Unimplemented);
            }
            (Some(WriteOp::CreateTtl), flag::TTL | flag::TTL_SEQUENTIAL) => WriteOp::CreateTtl.code(),
            (Some(WriteOp::CreateTtl), _) => return Err(ErrorCode::BadArguments),
            _ => c.op,
        };
        self.resolve_kind(txn_type, c)
    }

    fn resolve_kind(&self, txn_type: i32, c: &Create<'_>) -> Result<CreateKind, ErrorCode> {
        let ephemeral = is_ephemeral(c.flags);
        let mode = match WriteOp::of(txn_type) {
            Some(WriteOp::CreateContainer) => CreateMode::Container,
            Some(WriteOp::CreateTtl) if !(1..=MAX_TTL_MS).contains(&c.ttl) => return Err(ErrorCode::BadArguments),
            Some(WriteOp::CreateTtl) => CreateMode::Ttl(c.ttl),
            _ => CreateMode::Plain { ephemeral },
        };
        Ok(CreateKind { txn_type, mode, sequential: is_sequential(c.flags), ephemeral })
    }

    pub(super) fn create(&mut self, c: &Create<'_>, kind: CreateKind, out: &mut Vec<u8>) -> Result<(), ErrorCode> {
        if kind.ephemeral && !self.global {
            // The server that owns a local session reports this to the client as EphemeralOnLocalSession (-120).
            return Err(ErrorCode::SessionExpired);
        }
        let path = non_null_path(c.path.as_deref())?;
        if !paths::has_parent(path) {
            return Err(ErrorCode::BadArguments);
        }
        self.check_new_path(path, kind.sequential)?;
        self.check_quota_text(path, c.data)?;
        self.check_acl_length(path, c.acl.as_deref())?;
        let list = self.fix_up(c.acl.as_deref())?;
        let parent_path = paths::parent(path);
        let (parent_place, parent) = self.get(parent_path);
        let parent = parent.ok_or(ErrorCode::NoNode)?;
        self.require(&parent, perm::CREATE)?;
        // A sequential name ends with the number of children ever created (docs/protocol/client.md 5.2).
        let counter = parent.stat().cversion;
        plant!(self.rules.mutants, SequenceFromNumberOfChildren => let counter = parent.children() as i32);
        plant!(self.rules.mutants, ChildCounterInFlightIsNotSeen =>
            let counter = self.tree.node(parent_path).map_or(counter, |node| node.persisted().cversion));
        let path = if kind.sequential { Cow::Owned(format!("{path}{counter:010}")) } else { Cow::Borrowed(path) };
        if !paths::is_valid(&path) {
            return Err(ErrorCode::BadArguments);
        }
        let (place, node) = self.get(&path);
        if node.is_some() {
            return Err(ErrorCode::NodeExists);
        }
        if let Owner::Session(_) = Owner::of(parent.stat().ephemeral_owner, self.tree.ttl_forms()) {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        let parent = parent.node();
        self.check_quota(&path, 1, len(c.data))?;
        let ephemeral = kind.mode == CreateMode::Plain { ephemeral: true };
        self.budget_create(&path, c.data.map_or(0, <[u8]>::len), &list, ephemeral)?;
        let acl = self.intern_acl(&list);
        let parent_cversion = self.add_child(parent_place, parent_path, parent);
        let node = Node {
            stat: self.initial_stat(kind.mode),
            children: 0,
            data_len: c.data.map_or(0, <[u8]>::len),
            content_crc: if is_counted(&path) { content_crc(&path, c.data) } else { 0 },
            acl,
        };
        self.projection.put(place, &path, self.zxid, Some(node));
        Txn::Create { path, data: c.data, acl: list, mode: kind.mode, parent_cversion }.encode(kind.txn_type, out);
        Ok(())
    }

    /// Adds a child to the projected parent and returns the new cversion for the transaction. As when applying, a
    /// counter that has wrapped around does not lower the stored value.
    fn add_child(&mut self, place: Lookup, path: &str, mut parent: Node) -> i32 {
        let counter = parent.stat.cversion.wrapping_add(1);
        if counter > parent.stat.cversion {
            parent.stat.cversion = counter;
            parent.stat.pzxid = self.zxid;
        }
        parent.children += 1;
        self.projection.put(place, path, self.zxid, Some(parent));
        counter
    }

    fn initial_stat(&self, mode: CreateMode) -> StatPersisted {
        let owner = match mode {
            CreateMode::Plain { ephemeral: true } => Owner::Session(self.session),
            CreateMode::Plain { ephemeral: false } => Owner::None,
            CreateMode::Container => Owner::Container,
            CreateMode::Ttl(ttl) => Owner::Ttl(ttl),
        };
        StatPersisted {
            czxid: self.zxid,
            mzxid: self.zxid,
            pzxid: self.zxid,
            ctime: self.time,
            mtime: self.time,
            ephemeral_owner: owner.stored(),
            ..StatPersisted::default()
        }
    }
}
