//! Stores the configurations of a sync that no transaction carries (docs/protocol/quorum.md 12).
//!
//! A leader may activate the configuration in its NEWLEADER once a quorum has acknowledged it. The next leader is one
//! of the servers with the newest current epoch, so each must store that configuration before the epoch, like the
//! history.

use bytes::Bytes;

use crate::config::{Ensemble, Member, PeerConfig};
use crate::disk::UnloggedMembers;
use crate::ids::Zxid;
use crate::mutant::plant;
use crate::zab::learner::Learner;
use crate::zab::{Ctx, Effect};

impl Learner {
    /// Stores the active configuration and the one in NEWLEADER, unless the history carries them. A stored proposal
    /// that this leader lacks was never activated, so it is dropped.
    pub(super) fn store_unlogged_members(&mut self, ctx: &mut Ctx<'_>) {
        let Some(own) = ctx.cfg.ensemble.as_ref().filter(|_| ctx.cfg.features.reconfig) else { return };
        let stored = ctx.disk.unlogged_members();
        // Activation also writes the text to the tree in memory, so the tree proves nothing about a stored
        // configuration.
        let is_stored = |version| {
            [&stored.active, &stored.proposed].into_iter().flatten().any(|t| Ensemble::version_of(t) == version)
        };
        let in_tree = ctx.tree.committed_config().map_or(0, Ensemble::version_of);
        // A version whose counter is zero is only the initial configuration receiving its first version.
        let is_unlogged = |version: i64| {
            Zxid(version).counter() > 0
                && ctx.history.proposal_of_members(version).is_none()
                && (version > in_tree || is_stored(version))
        };
        let offered = Ensemble::version_of(&self.configuration);
        // An observer may get a reconfiguration of this epoch before its transaction.
        let is_inherited = offered > own.version && Zxid(offered).epoch() < self.epoch && is_unlogged(offered);
        let proposed = is_inherited.then(|| self.configuration.clone());
        let active = if is_unlogged(own.version) { Some(own.text().clone()) } else { stored.active.clone() };
        if is_inherited && self.extension.as_ref().is_some_and(|extension| extension.inherits) {
            // This leader activates it with a transaction, not with UPTODATE.
            self.configuration = Bytes::new();
        }
        if let Some(text) = &proposed {
            ctx.effects.push(Effect::ConfigurationOffered(text.clone()));
        }
        plant!(ctx.cfg.mutants, ConfigurationOfNewLeaderIsNotStored => return);
        ctx.disk.write_unlogged_members(UnloggedMembers { active, proposed, identity: stored.identity }, ctx.out);
    }

    /// Returns whether a ZooKeeper leader has started its epoch by completing a reconfiguration that removes or moves
    /// it. Such a leader commits nothing and names no successor, but keeps leading as long as a quorum follows it.
    pub(crate) fn has_deposed_leader(&self, cfg: &PeerConfig) -> bool {
        let changed = cfg.ensemble.as_ref().filter(|own| cfg.features.reconfig && Zxid(own.version).counter() > 0);
        let is_leader =
            |m: &Member| m.sid == self.leader && (m.quorum_list() == self.address || self.master != self.leader);
        !self.leader_runs_quorate() && changed.is_some_and(|own| !own.voters().any(is_leader))
    }
}
