//! The state and the longer bodies of the bugs that are planted in the tree.

use alloc::vec::Vec;

use super::{Applied, Changes, DataTree, KnownSets, OpResult};
use crate::wire::opcode::Opcode;
use crate::wire::txn::{SubTxn, Txn, TxnHeader};

#[derive(Clone, Default)]
pub(super) struct BugState {
    /// The effects of the first operation of a multi (`MultiInTwoSteps`).
    pub(super) begun: Option<(Changes, Vec<OpResult>)>,
    /// Whether a snapshot in progress misses the current change.
    pub(super) hides_change: bool,
}

impl DataTree {
    /// Applies only the first operation of a multi. Returns whether it did.
    pub(super) fn apply_first_operation(&mut self, header: &TxnHeader, txn: &Txn<'_>) -> bool {
        let Txn::Multi(parts) = txn else { return false };
        let has_failed = parts.iter().any(|part| part.kind == Opcode::Error.code());
        if self.bug_state.begun.is_some() || parts.len() < 2 || has_failed {
            return false;
        }
        let (mut changes, mut results) = (Changes::default(), Vec::new());
        self.apply_multi(header, &parts[..1], &mut KnownSets::default(), &mut changes, &mut results);
        self.bug_state.begun = Some((changes, results));
        true
    }

    /// Applies the rest of a multi whose first operation has been applied. Returns whether there was one.
    pub(super) fn apply_other_operations(
        &mut self,
        header: &TxnHeader,
        parts: &[SubTxn<'_>],
        applied: &mut Applied,
    ) -> bool {
        let Some((mut changes, mut results)) = self.bug_state.begun.take() else { return false };
        self.apply_multi(header, &parts[results.len()..], &mut KnownSets::default(), &mut changes, &mut results);
        *applied = Applied { changes, result: OpResult::Multi(results) };
        self.last_zxid = self.last_zxid.max(header.zxid);
        true
    }
}
