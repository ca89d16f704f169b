//! Keeps the provenance of a history up to date, and compares the history's contents with those of another server.

use alloc::vec::Vec;

use crate::disk::Disk;
use crate::event::Outbox;
use crate::ids::{Epoch, Zxid};
use crate::lineage::{Claim, Contents, Evidence, Identity, Provenance, Sample, Samples, checksum};
use crate::tree::DataTree;
use crate::wire::records::StatPersisted;
use crate::zab::history::History;

/// Returns the stat of each top-level application znode.
pub(crate) fn top_level(tree: &DataTree) -> impl Iterator<Item = StatPersisted> {
    let first = tree.node("/").and_then(|root| root.first_child());
    let stats = core::iter::successors(first, |node| node.younger()).map(|node| node.persisted());
    stats.filter(|stat| stat.czxid > Zxid::ZERO)
}

/// Returns the identity that derives from the znode that is likely to live longest: the oldest top-level one, and a
/// persistent one if there is any.
pub(crate) fn identity_of(tree: &DataTree) -> Option<Identity> {
    let oldest = top_level(tree).min_by_key(|stat| (stat.ephemeral_owner != 0, stat.czxid))?;
    Some(Identity::of_znode(oldest.czxid, oldest.ctime))
}

impl History {
    pub(crate) const fn provenance(&self) -> &Provenance {
        &self.provenance
    }

    /// Determines the provenance at the end of recovery, and stores it. A standalone server proposes after `start`.
    pub(crate) fn recover_provenance(
        &mut self,
        start: Option<Zxid>,
        tree: &DataTree,
        disk: &mut Disk,
        out: &mut Outbox,
    ) {
        self.provenance = disk.recovered_provenance(&self.lineage, identity_of(tree), |zxid| self.checksum_at(zxid));
        start.into_iter().for_each(|start| self.provenance.branch_after(start));
        self.store_provenance(tree, disk, out);
    }

    /// Stores the provenance if it has changed. The disk must hold this history. Returns whether the stored
    /// branches change.
    pub(crate) fn store_provenance(&self, tree: &DataTree, disk: &mut Disk, out: &mut Outbox) -> bool {
        disk.write_provenance(&self.provenance, self.lineage.position(self.applied), || identity_of(tree), out)
    }

    /// Derives the ensemble's identity from the tree, unless it has one.
    #[inline]
    pub(crate) fn identify(&mut self, tree: &DataTree) {
        if self.provenance.identity.is_none() {
            self.provenance.identity = identity_of(tree);
        }
    }

    /// Makes this history that of a new ensemble.
    pub(crate) const fn rename(&mut self, identity: Identity) {
        self.provenance.identity = Some(identity);
    }

    /// Returns whether the last transaction is an ensemble's, so that other servers may have acknowledged later ones.
    /// A standalone server or a restore has shared its history with nobody.
    pub(crate) fn was_shared(&self, tree: &DataTree) -> bool {
        self.last().epoch() > 0
            && !self.lineage.is_restored(tree.digest())
            && !self.provenance.is_standalone(self.last())
    }

    /// Takes the identity of another server with this history, if it is the older one.
    pub(crate) fn reconcile_identity(&mut self, other: Option<Identity>) {
        self.provenance.identity = self.provenance.identity.into_iter().chain(other).min();
    }

    /// Prepares for the transactions that the leader of `epoch` appends to this history. `leader` is its provenance, if
    /// it sent one, and `is_proved` is whether it is known to have this history.
    pub(crate) fn follow(&mut self, epoch: Epoch, leader: Option<Provenance>, is_proved: bool) {
        let last = self.last();
        if let Some(leader) = leader {
            return self.provenance.follow(leader, last, is_proved);
        }
        // The leader's own proposals start no branch, but those that it inherited may.
        self.provenance.truncate(last);
        self.provenance.doubt_to(Zxid::new(epoch, 0));
    }

    /// Replaces the provenance after a snapshot from the leader of `epoch`. If that `leader` sent none, the identity
    /// stays if the new tree `is_related` to the old one.
    pub(crate) fn replace_provenance(&mut self, epoch: Epoch, leader: Option<Provenance>, is_related: bool) {
        let identity = self.provenance.identity.filter(|_| is_related);
        self.provenance = leader.unwrap_or_else(|| Provenance::unrecorded(identity, Zxid::new(epoch, 0)));
    }

    /// Returns the checksum of the transaction `zxid`, if it is in memory.
    fn checksum_at(&self, zxid: Zxid) -> Option<u32> {
        let records = if zxid > self.applied { &self.tail } else { &self.window };
        let index = records.binary_search_by_key(&zxid, |record| record.zxid).ok()?;
        Some(checksum(&records[index].payload))
    }

    fn sample(&self, zxids: impl IntoIterator<Item = Zxid>) -> Vec<Sample> {
        let sample = |zxid| self.provenance.sample(&self.lineage, zxid, self.checksum_at(zxid));
        zxids.into_iter().filter_map(sample).collect()
    }

    /// Describes the transactions that `claim` names.
    pub(crate) fn samples(&self, claim: &Claim) -> Samples {
        Samples { identity: self.provenance.identity, list: self.sample([claim.committed.zxid, claim.logged.zxid]) }
    }

    /// Compares this history with samples of another.
    pub(crate) fn compare(&self, samples: &Samples) -> Contents {
        self.provenance.compare(&self.lineage, &samples.list, |zxid| self.checksum_at(zxid))
    }

    /// Remembers the claim of a server whose history has forked from this one.
    pub(crate) const fn dispute(&mut self, claim: Claim) {
        self.disputed = claim;
    }

    /// Describes this history at its own end, and at the end of the last history that was found to have forked from it.
    pub(crate) fn evidence(&self) -> Evidence {
        let zxids =
            [self.claim(), self.disputed].into_iter().flat_map(|claim| [claim.committed.zxid, claim.logged.zxid]);
        Evidence { provenance: self.provenance.clone(), samples: self.sample(zxids) }
    }
}
