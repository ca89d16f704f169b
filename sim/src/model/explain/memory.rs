//! Models the memory budget: the estimate of a tree's size, and the writes that a leader refuses because of it.

use quorate_core::error::ErrorCode;
use quorate_core::ids::Zxid;
use quorate_core::wire::client::Request;
use quorate_core::wire::records::{Acl, Id, perm};
use quorate_core::wire::txn::{Txn, TxnHeader};

use super::Projection;
use super::keeper::entries_of;
use crate::keeper::{Call, Part};
use crate::model::compare::{is_local, is_usage};
use crate::model::{Model, State};

/// The bytes that a znode counts besides its path and data. An ephemeral znode counts them twice.
const ZNODE_BYTES: usize = 160;
/// The bytes that a distinct ACL counts, and each of its entries besides its scheme and id.
const ACL_BYTES: usize = 128;
/// How far a leader may be off for each znode of quota statistics, whose data changes only when a write is applied.
const USAGE_SLACK: u64 = 64;

/// The estimated size of a tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Estimate {
    /// The size in bytes.
    pub bytes: u64,
    /// The bytes by which a leader's own estimate may differ.
    pub slack: u64,
}

fn estimate<'a>(znodes: impl Iterator<Item = (&'a str, &'a State)>) -> Estimate {
    let (mut bytes, mut slack) = (0, 0);
    let mut acls: Vec<&[Acl<'static>]> = Vec::new();
    for (path, state) in znodes {
        bytes += ZNODE_BYTES * (1 + usize::from(state.ephemeral().is_some())) + path.trim_end_matches('/').len();
        bytes += state.data.as_ref().filter(|_| !is_local(path)).map_or(0, |data| data.len());
        slack += if is_usage(path) { USAGE_SLACK } else { 0 };
        if *state.acl != [Acl::world(perm::ALL)] && !acls.contains(&&*state.acl) {
            let entries = state.acl.iter().map(|entry| ACL_BYTES + entry.id.scheme().len() + entry.id.id().len());
            bytes += ACL_BYTES + entries.sum::<usize>();
            acls.push(&state.acl);
        }
    }
    Estimate { bytes: bytes as u64, slack }
}

impl Projection<'_> {
    fn estimate(&self) -> Estimate {
        let committed = self.model.current().filter(|(path, _)| !self.changed.contains_key(*path));
        estimate(committed.chain(self.changed.iter().filter_map(|(path, state)| Some((&**path, state.as_ref()?)))))
    }
}

impl Model {
    fn current(&self) -> impl Iterator<Item = (&str, &State)> {
        self.znodes.all().filter_map(|(path, znode)| Some((&**path, znode.now()?)))
    }

    /// Returns the size of the tree as the memory budget counts it. This visits every znode.
    #[must_use]
    pub fn estimate(&self) -> Estimate {
        estimate(self.current())
    }

    /// Judges a transaction that refuses a write with the quota error, if only the budget can have caused that. Returns
    /// `None` for any other transaction.
    #[must_use]
    pub fn explain_refusal(
        &self,
        header: &TxnHeader,
        ids: &[Id<'_>],
        call: &Call<'_>,
        txn: &Txn<'_>,
        (applied, budget): (Zxid, u64),
    ) -> Option<Result<(), String>> {
        let entries = entries_of(txn).unwrap_or_else(|_| vec![txn.clone()]);
        let refused = entries.iter().position(|entry| matches!(entry, Txn::Error(ErrorCode::QuotaExceeded)))?;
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
            first_to_grow = first_to_grow.or((after.bytes > earlier.bytes).then_some(i));
        }
        let change = format!("the write takes the tree from {} to {} bytes", before.bytes, after.bytes);
        let is_skipped = |entry: &Txn<'_>| matches!(entry, Txn::Error(ErrorCode::RuntimeInconsistency));
        Some(if after.bytes <= before.bytes {
            Err(format!("{change}, so it does not grow it: {call:?}"))
        } else if after.bytes + after.slack <= budget {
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
