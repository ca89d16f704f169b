//! Dynamic reconfiguration on the leader (docs/protocol/quorum.md 12).
//!
//! The reconfiguration and all later proposals need a quorum of both the active and the proposed configuration. Once
//! the leader has committed and applied the reconfiguration, only the new configuration counts. If the new
//! configuration removes, demotes or moves the leader, the leader designates a successor and commits nothing further,
//! because its learners may already have left.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::config::{Ensemble, MemberKind};
use crate::ids::{Sid, Zxid};
use crate::mutant::plant;
use crate::quorum::Verifier;
use crate::zab::Ctx;
use crate::zab::leader::handler::Handler;
use crate::zab::leader::transfer::Transferee;
use crate::zab::leader::{Leader, Outstanding};

/// A configuration that is proposed but not active yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PendingReconfig {
    /// The zxid of the reconfiguration.
    at: Zxid,
    members: Ensemble,
    /// The quorum rules for the proposals that precede the reconfiguration.
    before: Verifier,
}

impl Leader {
    /// Returns whether a reconfiguration is in progress. Only one may run at a time.
    #[must_use]
    pub(crate) const fn changes_members(&self) -> bool {
        self.change.is_some()
    }

    /// Returns whether this leader and its synced followers form a quorum of `members`.
    #[must_use]
    pub fn is_synced_with(&self, members: &Ensemble, ctx: &Ctx<'_>) -> bool {
        let own = ctx.cfg.ensemble.as_deref();
        let observes = |sid: Sid| own.and_then(|own| own.member(sid)).is_some_and(|m| m.kind == MemberKind::Observer);
        // A server that is an observer, or has only just stopped being one, could not help to establish a leader under
        // the new configuration.
        let votes = |h: &Handler| h.synced() && !h.sid.is_some_and(observes);
        self.has_quorum(&Verifier::new(members, ctx.cfg.mutants), votes)
    }

    /// Starts a reconfiguration to `members`, which proposal `at` carries. The quorum rules have changed from `before`
    /// to `joint`.
    pub(crate) fn begin_reconfig(&mut self, at: Zxid, members: Ensemble, before: Verifier, joint: &Verifier) {
        self.confirm.recount_with_leader(&before, joint, self.me);
        self.change = Some(PendingReconfig { at, members, before });
    }

    /// Ends a reconfiguration and recounts all pending ACKs and echoes under the new quorum rules.
    pub fn recount(&mut self, old: &Verifier, new: &Verifier) {
        self.confirm.recount_with_leader(old, new, self.me);
        self.discovery.recount(old, new);
        let change = self.change.take();
        for o in &mut self.outstanding {
            o.acks = o.acks.under(rules_for(change.as_ref(), o.zxid, old), new);
        }
    }

    /// Commits the proposals and answers the syncs that gained a quorum in [`Leader::recount`]. There may be no further
    /// packet to trigger this.
    pub(crate) fn finish_recount(&mut self, ctx: &mut Ctx<'_>) {
        if self.established() {
            self.try_commit(ctx);
        }
    }

    /// Returns the quorum rules that apply to proposal `zxid`.
    pub(super) fn quorums_of<'a>(&'a self, zxid: Zxid, ctx: &'a Ctx<'_>) -> &'a Verifier {
        verifier_for(self.change.as_ref(), zxid, ctx)
    }

    /// Returns whether a reconfiguration has designated another leader, so that this one must commit nothing further.
    pub(super) fn is_deposed(&self, ctx: &Ctx<'_>) -> bool {
        plant!(ctx.cfg.mutants, OldMembersDecideBehindReconfig => return false);
        matches!(self.successor, Some(Transferee::Designated(_)))
    }

    /// Chooses a successor if the proposal being committed is a reconfiguration that removes, demotes or moves this
    /// leader.
    pub(super) fn designate_successor(&mut self, committed: &Outstanding, ctx: &Ctx<'_>) {
        let Some(change) = self.change.as_ref().filter(|change| change.at == committed.zxid) else { return };
        let address = |of: &Ensemble| {
            let own = of.member(self.me).filter(|m| of.is_voter(m.sid))?;
            Some(own.quorum_addresses().map(normalise_address).collect::<BTreeSet<_>>())
        };
        let old_address = ctx.cfg.ensemble.as_ref().and_then(|own| address(own));
        // A leader that was elected under an inherited, uncommitted configuration may have had no vote in the old one.
        if address(&change.members).is_some_and(|address| old_address.is_none_or(|old_address| old_address == address))
        {
            return;
        }
        let members = Verifier::new(&change.members, ctx.cfg.mutants);
        let has_acked = |o: &Outstanding, sid| o.acks.contains(ctx.verifier, sid);
        let is_eligible = |h: &&Handler| h.synced() && !h.observer;
        let candidates = self.handlers.values().map(|h| &**h).filter(is_eligible).filter_map(|h| h.sid);
        let candidates =
            candidates.filter(|sid| members.weight(*sid) > 0 && *sid != self.me && has_acked(committed, *sid));
        // The follower that has acknowledged the most later proposals has the longest log.
        let next = candidates.max_by_key(|sid| self.outstanding.iter().take_while(|o| has_acked(o, *sid)).count());
        self.successor = next.map(Transferee::Designated);
    }

    /// Returns the leader of the new configuration if proposal `zxid` is a reconfiguration.
    pub(super) fn leader_after_reconfig(&self, zxid: Zxid) -> Option<Sid> {
        self.change.as_ref().filter(|change| change.at == zxid)?;
        match self.successor {
            Some(Transferee::Designated(sid)) => Some(sid),
            _ => Some(self.me),
        }
    }

    /// Returns the text of the configuration to send with NEWLEADER.
    pub(super) fn configuration(&self, ctx: &Ctx<'_>) -> Bytes {
        let Some(own) = &ctx.cfg.ensemble else { return Bytes::new() };
        if !ctx.cfg.features.reconfig {
            return own.text().clone();
        }
        // A list in the log does not count if it is that of another ensemble.
        let logged = || ctx.history.newest_members().filter(|_| ctx.verifier.is_joint());
        let pending = || self.inherited.clone().or_else(logged);
        let needs_version = own.version == 0 || (self.listing.has_foreign_disk && !self.established());
        match if self.established() { None } else { pending() } {
            Some(text) => text,
            // The version must be newer than that of any joining server, and of another ensemble's lists in the log.
            None if needs_version && !ctx.verifier.is_joint() => {
                own.with_version(Zxid::new(self.epoch, 0).0).text().clone()
            }
            None => own.text().clone(),
        }
    }
}

/// Replaces `localhost` with 127.0.0.1, the only name that needs no DNS lookup. Any other new name may be another
/// machine.
fn normalise_address(address: &str) -> String {
    address.strip_prefix("localhost:").map_or_else(|| address.into(), |port| format!("127.0.0.1:{port}"))
}

/// Returns the quorum rules for the ACKs of proposal `zxid`. Proposals that precede a reconfiguration need only the old
/// quorum.
pub(super) fn verifier_for<'a>(change: Option<&'a PendingReconfig>, zxid: Zxid, ctx: &'a Ctx<'_>) -> &'a Verifier {
    rules_for(change, zxid, ctx.verifier)
}

/// Like [`verifier_for`], given the `current` rules.
pub(super) fn rules_for<'a>(change: Option<&'a PendingReconfig>, zxid: Zxid, current: &'a Verifier) -> &'a Verifier {
    plant!(current.mutants(), OldMembersDecideBehindReconfig => if let Some(change) = change.filter(|c| zxid > c.at) {
        return &change.before;
    });
    change.filter(|change| zxid < change.at).map_or(current, |change| &change.before)
}
