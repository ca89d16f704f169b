//! Predicts the cost of a read without executing it.

use crate::request::read::parts::Parts;
use crate::request::read::staged::Dialect;
use crate::request::read::{ReadContext, VISIT_WORK, acl_work};
use crate::tree::NodeRef;
use crate::wire::client::Request;
use crate::wire::client::keeper::{Filter, Operation};
use crate::wire::records::{op, perm};

/// The size in bytes up to which the names of children are added up. Beyond it, the shortest name is assumed.
const EXACT_BYTES: usize = 64 << 10;
/// The encoded size of the shortest name of a child, in bytes.
const MIN_NAME_BYTES: usize = 5;
/// The encoded size of the shortest ACL entry, in bytes.
const MIN_ACL_ENTRY_BYTES: usize = 16;
/// The work up to which an estimate checks a permission.
const CHEAP_CHECK_WORK: usize = 1024;
/// An upper bound on what the result of an operation has besides names and data, and on the details of a listed child.
const HEADER_BYTES: usize = 96;

/// The predicted cost of a read.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Estimate {
    /// The size of the reply in bytes. For a multiRead it is a lower bound.
    pub(crate) bytes: usize,
    /// The work besides sending the reply.
    pub(crate) work: usize,
    /// Whether the read is a well-formed multiRead, which can be spread over several turns.
    pub(crate) is_divisible: bool,
    /// Whether the results may take much more than `bytes`, up to their limit.
    pub(crate) is_open_ended: bool,
    /// Whether the read is a single list of all children, which is sent in pieces.
    pub(crate) is_list: bool,
}

impl ReadContext<'_> {
    /// Predicts the cost of a read, in time proportional to the size of the request. Returns `None` for a multiRead
    /// whose results are certain to exceed their limit.
    pub(crate) fn estimate(&self, code: i32, body: &[u8], dialect: Dialect) -> Option<Estimate> {
        let mut sum = Estimate::default();
        match code {
            op::SET_WATCHES | op::SET_WATCHES2 => sum.bytes = body.len(),
            op::GET_EPHEMERALS => {
                sum.work = self.tree.ephemeral_count_of(self.session) * VISIT_WORK;
                sum.is_open_ended = true;
            }
            op::MULTI_READ => {
                let mut parts = Parts::new(body);
                // A null path ends the results.
                let mut has_ended = false;
                for part in &mut parts {
                    if !dialect.allows(&part.operation) {
                        return Some(Estimate::default());
                    }
                    if !has_ended && sum.bytes > self.max_results {
                        return None;
                    }
                    has_ended = has_ended || !self.add(&part.operation, &mut sum);
                }
                if !parts.is_at_end() {
                    return Some(Estimate::default());
                }
                sum.is_divisible = true;
                sum.is_open_ended |= core::mem::take(&mut sum.is_list);
            }
            _ => {
                let standard = Request::decode(code, body).map(Operation::Standard).ok();
                if let Some(operation) = standard.or_else(|| Operation::decode(code, body).ok()) {
                    self.add(&operation, &mut sum);
                }
            }
        }
        Some(sum)
    }

    /// Returns an upper bound on the results of an open-ended read, or any number above their limit. Unlike an estimate,
    /// this takes time in proportion to the results.
    pub(crate) fn most_bytes(&self, code: i32, body: &[u8], dialect: Dialect) -> usize {
        let most = |operation: &Operation<'_>| self.most_of(operation, dialect);
        match code {
            op::GET_EPHEMERALS => {
                let paths = self.tree.ephemerals_with_prefix(self.session, "");
                sum_up_to(paths.map(|path| 4 + path.len()), self.max_results)
            }
            op::MULTI_READ => sum_up_to(Parts::new(body).map(|part| most(&part.operation)), self.max_results),
            _ => Operation::decode(code, body).map_or(0, |operation| most(&operation)),
        }
    }

    fn most_of(&self, operation: &Operation<'_>, dialect: Dialect) -> usize {
        let Some(node) = path_of(operation).flatten().and_then(|path| self.tree.node(path)) else {
            return HEADER_BYTES;
        };
        let data = |node: NodeRef<'_>| node.data().map_or(0, <[u8]>::len);
        let bytes = match (operation, dialect) {
            (Operation::Standard(Request::GetData { .. } | Request::Exists { .. }), _) => data(node),
            (Operation::ListRecursive { .. }, Dialect::Keeper((_, frame_max))) => frame_max,
            (Operation::List { details: Some(details), .. }, _) => add_up(node, self.max_results, |child| {
                HEADER_BYTES + child.name().len() + if details.data { data(child) } else { 0 }
            }),
            _ => add_up(node, self.max_results, |child| 4 + child.name().len()),
        };
        bytes.saturating_add(HEADER_BYTES)
    }

    /// Adds the cost of one operation to `sum`. Returns false if its path is null.
    fn add(&self, operation: &Operation<'_>, sum: &mut Estimate) -> bool {
        let Some(path) = path_of(operation) else { return true };
        let Some(path) = path else { return false };
        let Some(node) = self.tree.node(path) else { return true };
        let room = EXACT_BYTES.saturating_sub(sum.bytes.saturating_add(sum.work));
        let children = node.num_children() as usize;
        let (bytes, work) = match operation {
            Operation::Standard(Request::GetData { .. }) => (node.data().map_or(0, <[u8]>::len), 0),
            Operation::Standard(Request::GetAcl { .. }) => (node.acl().len() * MIN_ACL_ENTRY_BYTES, 0),
            Operation::Standard(Request::GetChildren { .. } | Request::GetChildren2 { .. })
            | Operation::List { filter: Filter::All, details: None, .. } => {
                sum.is_list = true;
                (add_up(node, room, |child| 4 + child.name().len()).max(children * MIN_NAME_BYTES), 0)
            }
            // What these lists leave out is not known, so their size counts only as work.
            Operation::List { details, .. } => {
                sum.is_open_ended = true;
                let has_data = details.is_some_and(|details| details.data);
                let data = |child: NodeRef<'_>| child.data().filter(|_| has_data).map_or(0, <[u8]>::len);
                (0, add_up(node, room, |child| 4 + child.name().len() + data(child)) + children * VISIT_WORK)
            }
            Operation::ListRecursive { .. } => (0, (node.below() as usize).saturating_mul(path.len() + VISIT_WORK)),
            _ => (0, 0),
        };
        let check = acl_work(&node, self.ids);
        sum.work = sum.work.saturating_add(work).saturating_add(check);
        if check <= CHEAP_CHECK_WORK && self.allowed(&node, perm::READ) {
            sum.bytes = sum.bytes.saturating_add(bytes);
        } else {
            sum.work = sum.work.saturating_add(bytes);
        }
        true
    }
}

/// Returns the path of an operation that reads one. The inner `None` is a null path.
#[allow(clippy::option_option)]
fn path_of<'a>(operation: &'a Operation<'_>) -> Option<Option<&'a str>> {
    match operation {
        Operation::Standard(
            Request::GetData { path, .. }
            | Request::GetChildren { path, .. }
            | Request::GetChildren2 { path, .. }
            | Request::Exists { path, .. }
            | Request::GetAcl { path }
            | Request::GetAllChildrenNumber { path },
        ) => Some(path.as_deref()),
        Operation::List { path, .. } | Operation::ListRecursive { path, .. } => Some(Some(path)),
        _ => None,
    }
}

/// Adds up the sizes of a znode's children, and stops once the sum exceeds `max`.
fn add_up(node: NodeRef<'_>, max: usize, size: impl Fn(NodeRef<'_>) -> usize) -> usize {
    sum_up_to(core::iter::successors(node.first_child(), NodeRef::younger).map(size), max)
}

/// Adds up sizes, and stops once the sum exceeds `max`.
fn sum_up_to(sizes: impl Iterator<Item = usize>, max: usize) -> usize {
    let mut sum: usize = 0;
    for size in sizes {
        sum = sum.saturating_add(size);
        if sum > max {
            break;
        }
    }
    sum
}
