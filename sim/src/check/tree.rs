//! Checks the effect of each committed transaction: D3 stats, D4 structure, D5 ephemerals, D10 the memory budget and
//! C10 identity. Also computes the model's tree digest for D1.
//!
//! The model applies each transaction once, when it is committed. A transaction that contradicts the model's tree fails
//! here.

use bytes::Bytes;
use quorate_core::ids::Zxid;
use quorate_core::wire::txn::decode_record;

use super::clients::Clients;
use super::proposals::{ProposalId, ProposalTree};
use super::watch::Watches;
use super::{Checked, broken, broken_by};
use crate::fact::EarlierFact;
use crate::fact::Kind;
use crate::model::{Estimate, Model};

/// Checks that a transaction does not grow the tree beyond the budget of the leader that proposed it. A tree that is
/// already beyond it may stay so.
fn check_budget(zxid: Zxid, before: Estimate, after: Estimate, budget: u64) -> Checked {
    if after.bytes <= (before.bytes + after.slack).max(budget + after.slack) {
        return Ok(());
    }
    let first = format!("{zxid} grows the tree from {} to {} bytes", before.bytes, after.bytes);
    let second = format!("the memory budget of its leader is {budget} bytes");
    broken_by("D10", first, second, EarlierFact::about(Kind::Proposed, zxid.0))
}

/// Applies newly committed transactions to the model in order, and checks each client write against its request.
pub(super) fn committed(
    g: &mut ProposalTree,
    new: &[ProposalId],
    model: &mut Model,
    clients: &mut Clients,
    watches: &mut Watches,
) -> Checked {
    for at in new {
        let entry = &mut g.entries[*at as usize];
        let record = std::mem::replace(&mut entry.record, Bytes::new());
        let zxid = entry.zxid;
        let (header, txn, digest) = match decode_record(&record) {
            Ok(parts) => parts,
            Err(e) => return broken("Z4", format!("the record of {zxid} cannot be decoded"), e.to_string()),
        };
        if header.zxid != zxid {
            return broken("Z4", format!("{zxid} was proposed"), format!("its record has zxid {}", header.zxid));
        }
        let proposer = clients.take_proposer(zxid);
        clients.check_committed(&header, &txn, proposer, model)?;
        let before = (proposer.budget > 0).then(|| model.estimate());
        let applied = match model.apply(&header, &txn) {
            Ok(applied) => applied,
            Err(why) => {
                let id = ["C10", "D4", "D5"].into_iter().find(|id| why.starts_with(id)).unwrap_or("D3");
                let earlier = EarlierFact::about(Kind::Proposed, zxid.0);
                return broken_by(id, format!("{zxid} is committed: {header:?} {txn:?}"), why, earlier);
            }
        };
        if let Some(before) = before {
            check_budget(zxid, before, model.estimate(), proposer.budget)?;
        }
        entry.digest = model.digest();
        if let Some(digest) = digest.filter(|d| d.version == 2)
            && digest.digest != entry.digest
        {
            // The leader computed this digest from the tree that it predicted.
            let first = format!("the record of {zxid} ({txn:?}) carries tree digest {:#x}", digest.digest);
            let second = format!("the model's tree digest is {:#x}", entry.digest);
            return broken_by("D8", first, second, EarlierFact::about(Kind::Proposed, zxid.0));
        }
        clients.on_committed(&header, &txn, applied.outcomes)?;
        for change in &applied.changes {
            watches.changed(change);
        }
    }
    Ok(())
}
