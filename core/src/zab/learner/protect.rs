//! Protects a learner's history: it is deleted only if the leader has proved that it has all committed transactions
//! (docs/recovery.md).
//!
//! If the leader lacks some, the learner refuses to follow. If that is unknown, the learner follows and keeps a copy of
//! its files.

use alloc::format;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::disk::{KEPT_DIR, KeptBecause};
use crate::error::CloseReason;
use crate::event::{Event, Health};
use crate::ids::{Millis, Zxid};
use crate::jute::Reader;
use crate::lineage::{Claim, Lineage, Provenance, Verdict};
use crate::mutant::plant;
use crate::tree::DataTree;
use crate::wire::packet::Packet;
use crate::zab::history::top_level;
use crate::zab::learner::Learner;
use crate::zab::{Conflict, Ctx, Effect};

/// The number of top-level znodes that are compared to decide whether two trees are related.
const SAMPLE: usize = 1024;

/// What a learner knows about the safety of its history in one synchronisation.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Protection {
    /// The claim that the learner sent to the leader.
    claim: Claim,
    /// The leader's response; `None` if the leader does not check claims.
    verdict: Option<Verdict>,
    /// Whether the leader has an epoch of this server's history, although its contents may be unproved.
    shares_epoch: bool,
    /// The provenance of the leader's history, if it sent one.
    provenance: Option<Provenance>,
    /// The reason to keep a copy of the files; `None` if no copy is needed.
    keep: Option<KeptBecause>,
    /// Top-level application znodes of the tree that a snapshot replaces, sorted.
    roots: Vec<(i64, Millis)>,
    /// The lineage of the snapshot that the leader is about to send.
    lineage: Option<Lineage>,
}

/// Returns czxid and ctime of each top-level application znode. Two trees that share any znode also share its top-level
/// ancestor.
fn roots(tree: &DataTree) -> impl Iterator<Item = (i64, Millis)> {
    top_level(tree).map(|stat| (stat.czxid.0, stat.ctime))
}

impl Learner {
    /// Appends the claim and its samples to the data of a FOLLOWERINFO or OBSERVERINFO.
    pub(super) fn put_claim(&mut self, data: &mut Vec<u8>, ctx: &Ctx<'_>) {
        let mut claim = ctx.history.claim();
        let samples = ctx.history.samples(&claim);
        if let Some((_, awaited)) = ctx.disk.awaited_history().filter(|(_, at)| at.zxid > claim.committed.zxid) {
            claim.committed = awaited;
        }
        plant!(ctx.cfg.mutants, WholeLogClaimed => claim.committed = claim.logged);
        self.protection = Protection { claim, ..Protection::default() };
        claim.encode(data);
        samples.encode(data);
    }

    /// Reads the leader's response to the claim from the extension of its LEADERINFO.
    pub(super) fn on_verdict(&mut self) {
        let protection = &mut self.protection;
        let verdict = self.extension.as_ref().and_then(|extension| extension.verdict);
        let (shares_epoch, provenance) = self.extension.as_mut().and_then(|e| e.provenance.take()).unzip();
        protection.shares_epoch = shares_epoch.unwrap_or(verdict == Some(Verdict::Proved));
        // Earlier versions compare epochs only, which proves nothing about a fork within one.
        let is_unproved = provenance.is_none() && protection.shares_epoch && protection.claim.logged.zxid > Zxid::ZERO;
        protection.verdict = if is_unproved { Some(Verdict::Unknown) } else { verdict };
        protection.provenance = provenance;
    }

    /// Takes over the leader's provenance, before the first transaction of a DIFF is logged.
    pub(super) fn adopt_provenance(&mut self, ctx: &mut Ctx<'_>) {
        let is_proved = self.protection.verdict == Some(Verdict::Proved);
        ctx.history.follow(self.epoch, self.protection.provenance.take(), is_proved);
        ctx.history.identify(ctx.tree);
        ctx.history.store_provenance(ctx.tree, ctx.disk, ctx.out);
    }

    /// Reports that the leader, whose history ends at `leader_last`, lacks transactions of this server.
    pub(super) fn refuse(
        &self,
        leader_last: Zxid,
        confirmed: bool,
        is_foreign: bool,
        ctx: &mut Ctx<'_>,
    ) -> CloseReason {
        let (learner, learner_last) = (ctx.cfg.sid, self.protection.claim.logged.zxid);
        // A server that set its history aside has nothing to defend. It only waits for the right leader.
        let confirmed = confirmed && ctx.disk.awaited_history().is_none();
        let conflict = Conflict { leader: self.leader, leader_last, learner, learner_last, confirmed, is_foreign };
        ctx.effects.push(Effect::Conflict(conflict));
        CloseReason::Refused("the leader lacks transactions that this server knows to be committed")
    }

    /// Returns whether the leader has checked the claim, or a history that ends at `end` reaches this server's last
    /// commit.
    pub(super) fn accepts_end(&self, end: Zxid) -> bool {
        self.protection.verdict.is_some() || end >= self.protection.claim.committed.zxid
    }

    /// Refuses a leader that does not check claims if its history ends before this server's last commit. Called before
    /// anything is deleted.
    pub(super) fn check_end(&self, end: Zxid, ctx: &mut Ctx<'_>) -> Result<(), CloseReason> {
        if self.accepts_end(end) {
            return Ok(());
        }
        let committed = self.protection.claim.committed.zxid;
        // An observer master may lag, and ZooKeeper may truncate what it has committed in its own epoch but not yet
        // applied.
        let may_be_transient = self.master != self.leader || committed.epoch() == self.epoch;
        Err(self.refuse(end, !may_be_transient, false, ctx))
    }

    /// Reports a conflict if a leader that does not check claims offers an epoch older than this server's last
    /// transaction.
    pub(super) fn check_old_epoch(&self, offered: Zxid, ctx: &mut Ctx<'_>) {
        if self.protection.verdict.is_none() && offered.epoch() < self.protection.claim.logged.zxid.epoch() {
            self.refuse(offered, false, false, ctx);
        }
    }

    /// Decides whether to keep a copy of the files, at the start of a truncation or a snapshot.
    pub(super) fn assess_files(&mut self, ctx: &Ctx<'_>) {
        // Damaged files and a foreign snapshot may hold more than the claim said.
        let claim_is_complete = ctx.disk.health() != Health::Damaged && !ctx.history.is_tentative();
        let keep = match self.protection.verdict {
            _ if !ctx.disk.holds_history() => None,
            Some(Verdict::LossAccepted) => Some(KeptBecause::Forced),
            _ if ctx.history.differs().is_some() => Some(KeptBecause::Diverged),
            Some(Verdict::Proved) if claim_is_complete => None,
            _ => Some(KeptBecause::Unverified),
        };
        self.protection.keep = keep;
        self.protection.roots = keep.map(|_| roots(ctx.tree).take(SAMPLE).collect()).unwrap_or_default();
        self.protection.roots.sort_unstable();
    }

    pub(super) fn on_lineage(&mut self, p: &Packet<'_>) {
        self.protection.lineage = Lineage::decode(&mut Reader::new(p.data.unwrap_or_default()));
    }

    /// Adopts the snapshot's lineage and provenance, and checks whether the new tree is related to the one that it
    /// replaced.
    pub(super) fn snapshot_received(&mut self, zxid: Zxid, ctx: &mut Ctx<'_>) {
        let Protection { shares_epoch, provenance, keep, roots: old, lineage, .. } = &mut self.protection;
        if let Some(lineage) = lineage.take().filter(|lineage| lineage.last().zxid == zxid) {
            ctx.history.adopt(lineage);
        }
        let is_related = || roots(ctx.tree).any(|root| old.binary_search(&root).is_ok());
        if matches!(keep, Some(KeptBecause::Unverified | KeptBecause::Diverged)) && !*shares_epoch && !is_related() {
            *keep = Some(KeptBecause::Unrelated);
        }
        ctx.history.replace_provenance(self.epoch, provenance.take(), *keep != Some(KeptBecause::Unrelated));
        ctx.history.identify(ctx.tree);
    }

    /// Tells the disk whether to keep the files before the truncation or installation that follows.
    pub(super) fn keep_files(&mut self, ctx: &mut Ctx<'_>) {
        let Protection { claim, keep, roots, .. } = &mut self.protection;
        let had_znodes = !core::mem::take(roots).is_empty();
        let Some(reason) = keep.take() else { return ctx.disk.preserve_in(None) };
        let set = reason.set_name(ctx.now.wall_ms, claim.logged.zxid);
        let kept =
            format!("The previous logs and snapshots, up to {}, are kept in {KEPT_DIR}/{set}", claim.logged.zxid);
        let leader = self.leader;
        ctx.out.event(match reason {
            KeptBecause::Unrelated if had_znodes => Event::Error(format!(
                "the tree of the leader, server {leader}, has no znode in common with this server's tree: the ensemble \
                 may have lost its data. {kept}"
            )),
            KeptBecause::Forced => Event::Warning(format!(
                "the leader, server {leader}, lacks transactions of this server; that loss was accepted with \
                 `quorate members force` or `resolve`. {kept}"
            )),
            _ => Event::Warning(format!(
                "cannot verify that the leader, server {leader}, has everything in this server's files. {kept}"
            )),
        });
        ctx.disk.preserve_in(Some(set));
    }
}
