//! Models the writes that a leader refuses because of its memory budget.

use quorate_core::error::ErrorCode;
use quorate_core::ids::Zxid;
use quorate_core::wire::client::Request;
use quorate_core::wire::records::Id;
use quorate_core::wire::txn::{Txn, TxnHeader};

use super::Projection;
use super::keeper::entries_of;
use crate::base::keeper::{Call, Part};
use crate::model::Model;
use crate::model::quota::is_usage;

/// How far a leader may be off for each znode of quota statistics, whose data changes only when a write is applied.
const USAGE_SLACK: u64 = 64;

/// The estimated size of a tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Estimate {
    /// The size in bytes.
    pub bytes: u64,
    /// The bytes by which a leader's own estimate may differ.
    pub slack: u64,
}

impl Projection<'_> {
    /// Returns the estimated size of the projected tree in bytes.
    fn estimate(&self) -> i64 {
        let mut footprint = self.model.footprint.clone();
        for (path, state) in &self.changed {
            footprint.replace(path, self.model.state(path), state.as_ref());
        }
        footprint.bytes
    }
}

impl Model {
    /// Returns the size of the tree as the memory budget counts it.
    #[must_use]
    pub(crate) fn estimate(&self) -> Estimate {
        let stats = self.quotas.all.iter().filter(|quota| self.state(&quota.stats).is_some());
        Estimate { bytes: self.footprint.bytes as u64, slack: USAGE_SLACK * stats.count() as u64 }
    }

    /// Judges a transaction that refuses a write with the budget's error, if only the budget can have caused that.
    /// Returns `None` for any other transaction.
    #[must_use]
    pub(crate) fn explain_refusal(
        &self,
        header: &TxnHeader,
        ids: &[Id<'_>],
        call: &Call<'_>,
        txn: &Txn<'_>,
        (applied, budget): (Zxid, u64),
    ) -> Option<Result<(), String>> {
        let entries = match txn {
            Txn::Multi(_) => entries_of(txn).ok()?,
            Txn::Error(_) => vec![txn.clone()],
            _ => return None,
        };
        let error = self.settings.budget_error;
        let refused = entries.iter().position(|entry| matches!(entry, Txn::Error(code) if *code == error))?;
        let mut view = Projection::new(self, header.session, applied, (header.zxid.0, header.time));
        let before = view.estimate();
        let (mut after, mut first_to_grow) = (before, None);
        for (i, part) in call.parts().iter().enumerate() {
            if let (Call::Alone(_), Part::ZooKeeper(Request::Create(create))) = (call, part) {
                let want = view.create(create, ids, false).ok()?;
                view.take_effect(&want, header.session);
            } else {
                view.run(part, ids, header.session).ok()?;
            }
            let earlier = std::mem::replace(&mut after, view.estimate());
            first_to_grow = first_to_grow.or((after > earlier).then_some(i));
        }
        // The size that the leader expects is known only while no client writes a stats znode.
        let Some(unforeseen) = self.unforeseen_bytes(applied).filter(|_| !view.changed.keys().any(|p| is_usage(p)))
        else {
            return Some(Ok(()));
        };
        let (before, after) = (before - unforeseen, after - unforeseen);
        let change = format!("the write takes the tree from {before} to {after} bytes");
        let is_skipped = |entry: &Txn<'_>| matches!(entry, Txn::Error(ErrorCode::RuntimeInconsistency));
        Some(if after <= before {
            Err(format!("{change}, so it does not grow it: {call:?}"))
        } else if after as u64 <= budget {
            Err(format!("{change}, and the leader's budget is {budget} bytes: {call:?}"))
        } else if first_to_grow != Some(refused)
            || entries.len() != call.parts().len()
            || !entries[refused + 1..].iter().all(is_skipped)
        {
            Err(format!("part {first_to_grow:?} of {call:?} should fail, and the record has {entries:?}"))
        } else {
            Ok(())
        })
    }
}
