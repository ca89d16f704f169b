//! Prepares the writes of Keeper's dialect (docs/protocol/keeper.md).
//!
//! The record holds what was decided, as a multi of ZooKeeper's own creates, deletes and checks, so ZooKeeper's servers
//! and tools can read it. A logged check does nothing when it is applied. It stands for an operation without effect,
//! and ends the deletes of a recursive remove.

use alloc::borrow::Cow;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::error::ErrorCode;
use crate::jute::{Put, frame};
use crate::mutant::plant;
use crate::request::prepare::multi::{is_well_formed, put_error};
use crate::request::prepare::ops::valid_path;
use crate::request::prepare::projection::NodeView;
use crate::request::prepare::{PrepareContext, paths};
use crate::wire::client::keeper::{Condition, Operation, op};
use crate::wire::client::{Create, Request};
use crate::wire::opcode::Opcode;
use crate::wire::records::{Owner, perm};
use crate::wire::txn::Txn;

/// The size in bytes of a logged delete, without its path.
const DELETE_LEN: usize = 12;
/// The number of znodes that the recursive removes of one request may look at. It is above the number of deletes that
/// fit in a record of the default size.
const MAX_VISITS: usize = 1 << 18;
/// Testing the paths of this many znodes in flight costs about as much as looking at one znode of the tree.
const PATHS_PER_VISIT: usize = 16;

/// What one request has used so far.
#[derive(Default)]
struct Progress {
    /// The number of operations in the record.
    entries: i32,
    visits: usize,
}

type Checked = Result<(), ErrorCode>;

impl PrepareContext<'_> {
    /// Appends the transaction body of a write of the dialect. If a multi fails, the body has one error for each of its
    /// operations. If a single operation fails, its error is returned.
    pub(super) fn keeper_write(&mut self, code: i32, body: &[u8], out: &mut Vec<u8>) -> Checked {
        let parts = Operation::decode_write(code, body).or(Err(ErrorCode::MarshallingError))?;
        if !parts.iter().all(is_allowed_in_write) {
            return Err(ErrorCode::MarshallingError);
        }
        let (start, mut progress) = (out.len(), Progress::default());
        out.put_len(0);
        self.projection.begin();
        let Err((failed, error)) = self.keeper_parts(&parts, &mut progress, out) else {
            self.projection.keep();
            out[start..start + 4].copy_from_slice(&progress.entries.to_be_bytes());
            return Ok(());
        };
        self.projection.roll_back();
        self.budget.roll_back(self.zxid);
        if code != op::FORWARDED_MULTI {
            return Err(error);
        }
        out.truncate(start);
        out.put_len(parts.len());
        (0..failed).for_each(|_| put_error(ErrorCode::Ok, out));
        put_error(error, out);
        (failed + 1..parts.len()).for_each(|_| put_error(ErrorCode::RuntimeInconsistency, out));
        Ok(())
    }

    /// Appends all operations, or returns the index and the error of the one that fails. If the memory budget refuses
    /// the write as a whole, that is the first operation that grows the tree.
    fn keeper_parts(
        &mut self,
        parts: &[Operation<'_>],
        progress: &mut Progress,
        out: &mut Vec<u8>,
    ) -> Result<(), (usize, ErrorCode)> {
        let mut first_growing = None;
        self.budget.set_in_multi(true);
        let result = parts.iter().enumerate().try_for_each(|(i, part)| {
            let grown = self.budget.growth(self.zxid);
            let result = self.keeper_part(part, progress, out).map_err(|error| (i, error));
            first_growing = first_growing.or((self.budget.growth(self.zxid) > grown).then_some(i));
            result
        });
        self.budget.set_in_multi(false);
        result?;
        self.check_budget("a write of Keeper's dialect").map_err(|error| (first_growing.unwrap_or(0), error))
    }

    fn keeper_part(&mut self, part: &Operation<'_>, progress: &mut Progress, out: &mut Vec<u8>) -> Checked {
        // Every operation ends with one entry. Only a recursive remove has more before it.
        progress.entries += 1;
        let mut too_long = ErrorCode::MarshallingError;
        match part {
            Operation::Standard(request) => self.part(request, None, out)?,
            Operation::Check { path, condition } => self.check_condition(valid_path(Some(path))?, *condition, out)?,
            Operation::CreateIfNotExists(create) => self.create_if_not_exists(create, out)?,
            Operation::TryRemove { path, version } => self.try_remove(removable(path)?, *version, out)?,
            Operation::RemoveRecursive { path, limit } => {
                // ClickHouse answers this error by deleting the subtree piece by piece.
                too_long = ErrorCode::NotEmpty;
                self.remove_recursive(removable(path)?, *limit as usize, progress, out)?;
            }
            Operation::List { .. } | Operation::ListRecursive { .. } => return Err(ErrorCode::MarshallingError),
        }
        if self.rules.fits(out.len()) { Ok(()) } else { Err(too_long) }
    }

    fn check_condition(&self, path: &str, condition: Condition, out: &mut Vec<u8>) -> Checked {
        let node = self.get(path).1;
        plant!(self.rules.mutants, NotExistsIgnoresInFlight => let node = self.ignoring_in_flight(path, condition));
        plant!(self.rules.mutants, CheckStatComparesOnlyVersion =>
            let condition = super::planted::without_stat(condition));
        if let Some(node) = &node {
            self.require(node, perm::READ)?;
        }
        let stat = node.map(|node| node.stat().on_wire(node.children(), node.data_len(), self.tree.ttl_forms()));
        condition.check(stat.as_ref())?;
        put_no_effect(path, out);
        Ok(())
    }

    fn create_if_not_exists(&mut self, create: &Create<'_>, out: &mut Vec<u8>) -> Checked {
        let path = valid_path(create.path.as_deref())?;
        let parent = self.get(paths::parent(path)).1.ok_or(ErrorCode::NoNode)?;
        self.require(&parent, perm::CREATE)?;
        if let Owner::Session(_) = Owner::of(parent.stat().ephemeral_owner, self.tree.ttl_forms()) {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        // The flags of a persistent, an ephemeral and a container znode. A sequential name never exists yet.
        if !matches!(create.flags, 0 | 1 | 4) {
            return Err(ErrorCode::BadArguments);
        }
        let exists = self.get(path).1.is_some();
        plant!(self.rules.mutants, CreateIfMissingSkipsSibling => let exists = exists || parent.children() > 0);
        if !exists {
            return self.part(&Request::Create(create.clone()), None, out);
        }
        put_no_effect(path, out);
        Ok(())
    }

    fn try_remove(&mut self, path: &str, version: i32, out: &mut Vec<u8>) -> Checked {
        plant!(self.rules.mutants, TryRemoveIgnoresVersion => let version = -1);
        let start = out.len();
        match self.part(&Request::Delete { path: Some(Cow::Borrowed(path)), version }, None, out) {
            Err(ErrorCode::NoNode | ErrorCode::BadVersion | ErrorCode::NotEmpty) => {
                out.truncate(start);
                put_no_effect(path, out);
                Ok(())
            }
            result => result,
        }
    }

    fn remove_recursive(&mut self, path: &str, limit: usize, progress: &mut Progress, out: &mut Vec<u8>) -> Checked {
        if let (Some(top), Some(parent)) = (self.get(path).1, self.get(paths::parent(path)).1) {
            self.require(&parent, perm::DELETE)?;
            let mut subtree =
                Subtree { paths: Vec::new(), limit, room: self.rules.record_max.saturating_sub(out.len()) };
            subtree.add(path)?;
            if top.children() > 0 {
                self.collect_descendants(path, &mut subtree, progress)?;
            }
            for node in subtree.paths.iter().filter_map(|path| self.get(path).1) {
                self.require(&node, perm::DELETE)?;
            }
            // In descending order, every znode comes before its ancestors.
            subtree.paths.sort_unstable_by(|a, b| b.cmp(a));
            for path in subtree.paths {
                self.part(&Request::Delete { path: Some(Cow::Owned(path)), version: -1 }, None, out)?;
                progress.entries += 1;
            }
        }
        put_no_effect(path, out);
        Ok(())
    }

    /// Adds the descendants of `path` in the projected tree: those that transactions in flight change, and those of
    /// the applied tree that none changes.
    fn collect_descendants(&self, path: &str, subtree: &mut Subtree, progress: &mut Progress) -> Checked {
        progress.visit(self.projection.len() / PATHS_PER_VISIT)?;
        for below in self.projection.changed_below(path) {
            plant!(self.rules.mutants, RemoveRecursiveMissesInFlight =>
                if self.tree.node(below).is_none() { continue });
            subtree.add(below)?;
        }
        let mut parents: Vec<_> = self.tree.node(path).map(|top| (String::from(path), top)).into_iter().collect();
        while let Some((prefix, parent)) = parents.pop() {
            for child in core::iter::successors(parent.first_child(), |child| child.younger()) {
                let below = format!("{prefix}/{}", child.name());
                // A long path costs as much as several short ones.
                progress.visit(1 + below.len() / 256)?;
                if let Some(NodeView::Applied(_)) = self.get(&below).1 {
                    subtree.add(&below)?;
                }
                if child.num_children() > 0 {
                    parents.push((below, child));
                }
            }
        }
        Ok(())
    }
}

impl Progress {
    const fn visit(&mut self, znodes: usize) -> Checked {
        self.visits += znodes;
        if self.visits <= MAX_VISITS { Ok(()) } else { Err(ErrorCode::NotEmpty) }
    }
}

/// The znodes that a recursive remove deletes.
struct Subtree {
    paths: Vec<String>,
    /// The number of znodes that the client allows.
    limit: usize,
    /// The number of bytes left in the record.
    room: usize,
}

impl Subtree {
    fn add(&mut self, path: &str) -> Checked {
        let room = self.room.checked_sub(DELETE_LEN + path.len()).filter(|_| self.paths.len() < self.limit);
        self.room = room.ok_or(ErrorCode::NotEmpty)?;
        self.paths.push(path.into());
        Ok(())
    }
}

fn is_allowed_in_write(part: &Operation<'_>) -> bool {
    match part {
        Operation::Standard(request) => is_well_formed(request),
        Operation::CreateIfNotExists(create) => create.path.is_some(),
        Operation::Check { .. } | Operation::TryRemove { .. } | Operation::RemoveRecursive { .. } => true,
        Operation::List { .. } | Operation::ListRecursive { .. } => false,
    }
}

fn removable(path: &str) -> Result<&str, ErrorCode> {
    if paths::is_reserved(path) { Err(ErrorCode::BadArguments) } else { valid_path(Some(path)) }
}

/// Appends an operation that changes nothing.
fn put_no_effect(path: &str, out: &mut Vec<u8>) {
    out.put_i32(Opcode::Check.code());
    frame(out, |out| Txn::Check { path: Cow::Borrowed(path), version: -1 }.encode(Opcode::Check.code(), out));
}
