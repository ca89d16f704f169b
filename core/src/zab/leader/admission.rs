//! Checks that the leader has a learner's committed transactions before it adopts the learner's epoch or counts its
//! vote.
//!
//! A leader that is not established, or was deposed without knowing it, may legitimately lack them, and only rejects
//! the learner. But if a quorum confirms the leader after the learner has connected, two histories exist, and both
//! servers report a conflict.

use alloc::vec::Vec;

use crate::config::Member;
use crate::error::CloseReason;
use crate::ids::{LinkId, Sid, Zxid};
use crate::lineage::{Claim, Contents, Greeting, Identity, Relation, Samples, Sighting, Verdict};
use crate::mutant::plant;
use crate::wire::packet::kind;
use crate::zab::leader::confirm::SyncOrigin;
use crate::zab::leader::handler::{Handler, Stage};
use crate::zab::leader::{Leader, Mode, Phase};
use crate::zab::{Conflict, Ctx, Effect};

impl Leader {
    /// Returns whether the learner `sid` may join. A rejected learner's handler gets no id, so it counts in no quorum.
    pub(crate) fn admit(
        &mut self,
        h: &mut Handler,
        sid: Sid,
        claim: Claim,
        samples: Option<&Samples>,
        ctx: &mut Ctx<'_>,
    ) -> Result<bool, CloseReason> {
        let (identity, has_history) = (samples.and_then(|samples| samples.identity), claim.logged.zxid > Zxid::ZERO);
        // An empty server with `--join` knows its ensemble, but has no history that could conflict with this one.
        let is_misled = h.empty && identity.is_some() && !is_kin(identity, ctx);
        if is_misled && is_unlisted(sid, h.address, ctx) {
            return Err(CloseReason::Refused(
                "the learner has no data, but has joined another ensemble; check the names in its --join, or empty its \
                 data directory",
            ));
        }
        let leading = (self.established() && self.mode == Mode::Ensemble).then_some(self.epoch);
        let by_epochs = ctx.history.lineage().check(&claim, leading, ctx.cfg.mutants);
        let contents = samples.map_or(Contents::Unknown, |samples| ctx.history.compare(samples));
        plant!(ctx.cfg.mutants, HistoriesComparedByZxid => let contents = Contents::Equal);
        let verdict = match (by_epochs, contents) {
            (_, Contents::Forked) => {
                ctx.history.dispute(claim);
                Verdict::Missing
            }
            (Verdict::Proved, Contents::Unknown) if has_history => Verdict::Unknown,
            _ => by_epochs,
        };
        h.verdict = Some(verdict);
        h.shares_epoch = samples.map(|_| by_epochs == Verdict::Proved);
        h.claimed = claim.logged.zxid;
        if verdict != Verdict::Missing {
            // A server that lost its copy of the identity may have derived another. No learner has received it yet.
            let is_related = has_history && (by_epochs == Verdict::Proved || contents == Contents::Equal);
            if is_related && self.phase == Phase::Gathering {
                ctx.history.reconcile_identity(identity);
                ctx.history.store_provenance(ctx.tree, ctx.disk, ctx.out);
            }
            return Ok(true);
        }
        if self.mode == Mode::ObserverMaster {
            return Err(CloseReason::Refused(
                "the observer has committed transactions that this observer master lacks",
            ));
        }
        h.stage = Stage::EpochPending;
        h.rejected = Some((sid, claim.logged.zxid.max(claim.committed.zxid)));
        h.is_foreign = !is_kin(identity, ctx) && (self.listing.bypasses_list || is_unlisted(sid, h.address, ctx));
        if leading.is_none() {
            return Err(self.reject(h, false, ctx));
        }
        self.confirm.add(SyncOrigin::Rejected(h.link), Zxid::ZERO);
        Ok(false)
    }

    /// Reports a conflict with the rejected learner on `link`, now that a quorum has confirmed this leader.
    pub(super) fn conflict_confirmed(&mut self, link: LinkId, ctx: &mut Ctx<'_>) {
        self.with_handler(link, ctx, |leader, h, ctx| Err(leader.reject(h, true, ctx)));
    }

    fn reject(&self, h: &mut Handler, confirmed: bool, ctx: &mut Ctx<'_>) -> CloseReason {
        let (learner, learner_last) = h.rejected.expect("CONFLICT is sent only to a rejected learner");
        let leader_last = ctx.history.last();
        let is_foreign = confirmed && h.is_foreign;
        plant!(ctx.cfg.mutants, ForeignLeaderCostsTheVote => let is_foreign = false);
        h.send(ctx.out, kind::CONFLICT, leader_last, Some(&[u8::from(confirmed) + u8::from(is_foreign)]));
        let conflict = Conflict { leader: self.me, leader_last, learner, learner_last, confirmed, is_foreign };
        ctx.effects.push(Effect::Conflict(conflict));
        CloseReason::Refused("the learner has committed transactions that this leader lacks")
    }

    /// Sends the lineage of the snapshot that is about to be sent, if the learner supports LINEAGE.
    pub(super) fn send_lineage(h: &mut Handler, snapshot: Zxid, ctx: &mut Ctx<'_>) {
        if h.verdict.is_some() {
            let mut data = Vec::new();
            ctx.history.lineage().up_to(snapshot).encode(&mut data);
            h.send(ctx.out, kind::LINEAGE, snapshot, Some(&data));
        }
    }
}

/// Returns whether a learner has stated an address at which the members do not have it.
pub(super) fn is_unlisted(sid: Sid, address: Option<u32>, ctx: &Ctx<'_>) -> bool {
    let listed = ctx.cfg.ensemble.as_ref().and_then(|own| own.member(sid));
    address.is_some() && address != listed.and_then(Member::address_checksum)
}

fn is_kin(theirs: Option<Identity>, ctx: &Ctx<'_>) -> bool {
    let own = Greeting::new(ctx.history.provenance().identity, true);
    own.relation(Some(Greeting::new(theirs, true)), Sighting::default()) == Relation::Kin
}
