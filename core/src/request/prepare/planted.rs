//! The parts of planted bugs that do not fit into a `plant!` statement.

use alloc::vec::Vec;

use super::projection::NodeView;
use super::{Failure, PrepareContext, Preparer};
use crate::error::ErrorCode;
use crate::ids::Now;
use crate::request::ClientRequest;
use crate::session::SessionTracker;
use crate::tree::DataTree;
use crate::wire::client::Request;
use crate::wire::client::keeper::Condition;
use crate::wire::opcode::Opcode;
use crate::wire::txn::TxnHeader;

impl Preparer {
    /// Prepares a check outside a multi (`LoneCheckBecomesTxn`).
    pub(super) fn lone_check(
        &mut self,
        incoming: &ClientRequest<'_>,
        header: &TxnHeader,
        now: Now,
        tree: &DataTree,
        tracker: &mut SessionTracker,
        out: &mut Vec<u8>,
    ) -> Result<(), Failure> {
        let Ok(Request::Check { path, version }) = Request::decode_as(Opcode::Check, incoming.body) else {
            return Err(Failure::Refused(ErrorCode::MarshallingError));
        };
        self.rules.check_session(incoming, tracker)?;
        Ok(self.context(incoming, header, now, tree).check(path.as_deref(), version, out)?)
    }
}

impl PrepareContext<'_> {
    /// Looks up the znode of a checkNotExists in the applied tree (`NotExistsIgnoresInFlight`).
    pub(super) fn ignoring_in_flight(&self, path: &str, condition: Condition) -> Option<NodeView<'_>> {
        match condition {
            Condition::NotExists(_) => self.tree.node(path).map(NodeView::Applied),
            Condition::Matches(..) => self.get(path).1,
        }
    }
}

/// Drops the stat of a checkStat (`CheckStatComparesOnlyVersion`).
pub(super) const fn without_stat(condition: Condition) -> Condition {
    match condition {
        Condition::Matches(version, _) => Condition::Matches(version, None),
        Condition::NotExists(_) => condition,
    }
}
