//! Checks the effect of each committed transaction: D3 stats, D4 structure, D5 ephemerals, D10 the memory budget and
//! C10 identity. Also computes the model's tree digest for D1.
//!
//! The model applies each transaction once, when it is committed. A transaction that contradicts the model's tree fails
//! here.

use bytes::Bytes;
use quorate_core::ids::Zxid;
use quorate_core::wire::txn::decode_record;

use super::clients::{Clients, Proposer};
use super::proposals::{ProposalId, ProposalTree};
use super::watch::Watches;
use super::{Checked, broken, broken_by};
use crate::check::fact::EarlierFact;
use crate::check::fact::Kind;
use crate::model::{Contradiction, Model};

/// Checks that the transaction that the model has just applied does not grow the tree from `before` bytes beyond the
/// budget of its leader. A tree that is already beyond it may stay so. The budget does not count what stats znodes gain
/// from the writes in flight, and the leader's figure is unknown while one of those writes is to a stats znode.
fn check_budget(before: u64, previous: Zxid, Proposer { applied, budget }: Proposer, model: &Model) -> Checked {
    let (Some(own), Some(in_flight)) = (model.unforeseen_bytes(previous), model.unforeseen_bytes(applied)) else {
        return Ok(());
    };
    let (zxid, after) = (model.last(), model.estimate().bytes);
    if after.saturating_add_signed(-own) <= before || after.saturating_add_signed(-in_flight) <= budget {
        return Ok(());
    }
    let first = format!("{zxid} grows the tree from {before} to {after} bytes");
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
        let proposal = clients.take_proposal(zxid);
        model.follow_leader(proposal.frame_max);
        clients.check_committed(&header, &txn, &proposal, model, &g.exceptions)?;
        let before = (proposal.proposer.budget > 0).then(|| (model.estimate().bytes, model.last()));
        let applied = match model.commit(&header, &txn) {
            Ok(applied) => applied,
            Err(Contradiction { invariant, text }) => {
                let earlier = EarlierFact::about(Kind::Proposed, zxid.0);
                return broken_by(invariant, format!("{zxid} is committed: {header:?} {txn:?}"), text, earlier);
            }
        };
        if let Some((before, previous)) = before {
            check_budget(before, previous, proposal.proposer, model)?;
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
        clients.on_committed(&header, &txn, applied.outcomes);
        for change in &applied.changes {
            watches.changed(change);
        }
    }
    Ok(())
}
