//! Handles a tree digest mismatch: the digest in a transaction record shows that the local tree has diverged from the
//! ensemble's.
//!
//! | role | response |
//! | --- | --- |
//! | follower, observer | Disconnects its clients and fetches a full snapshot from its leader before it serves again. |
//! | leader | Steps down. |
//! | standalone, or recovering | Continues. If it becomes a learner, it fetches a full snapshot. |
//!
//! A member with such a tree never leads (`peer/consent.rs`). It still votes for others and acknowledges proposals.
//! Without it, there might be no quorum to send it a snapshot.
//!
//! ZooKeeper hashes paths in Java's default charset (ZOOKEEPER-3915). A digest that is right in such a charset is no
//! mismatch.

use crate::event::{Event, Outbox};
use crate::failover::Fallback;
use crate::ids::{Now, Zxid};
use crate::mutant::plant;
use crate::peer::{Clients, Replica, State};
use crate::zab::leader::Mode;
use crate::zab::{Ctx, Effect};

impl Replica {
    /// Handles a mismatch between the tree digest after applying `zxid` and the digest in that transaction's record.
    pub(super) fn on_digest_mismatch(
        &mut self,
        (zxid, theirs): (Zxid, u64),
        state: &State,
        clients: &mut Clients,
        now: Now,
        out: &mut Outbox,
    ) {
        if self.history.differs().is_none() && self.tree.digests_in_other_charsets().contains(&theirs) {
            return self.on_other_charset(zxid, state, out);
        }
        self.digest_mismatches += 1;
        let error = self.tree.digest().wrapping_sub(theirs);
        if self.history.differs().is_some() {
            return self.history.found_different(zxid, error);
        }
        out.event(Event::DigestMismatch { zxid, ours: self.tree.digest(), theirs });
        plant!(self.cfg.mutants, FollowerServesAnotherTree => return);
        if let State::Following(l) = state
            && l.has_tree_of_another_implementation()
        {
            // The tree is the leader's own snapshot plus the commits since, so the leader's digest must be the one that
            // is wrong.
            (self.fuzzy_until, self.has_unchecked_digests) = (Zxid(i64::MAX), true);
            let text = "tree digest mismatch right after a full snapshot from the leader, which is not a Quorate \
                 server: the leader's digests do not match its own tree, so digest checks are disabled for the rest of \
                 this epoch";
            out.event(Event::Warning(text.into()));
            return;
        }
        self.history.found_different(zxid, error);
        if matches!(state, State::Following(l) if l.is_up()) {
            // Stop serving before any client sees the result of this transaction.
            clients.close_connections(Fallback::Snapshot, &mut self.ctx(now, out));
            clients.syncs.clear();
        }
    }

    /// Stops comparing the digests that may come from the same leader as that of `zxid`, because each comparison would
    /// visit the whole tree. A snapshot spares the next start and backups from them.
    fn on_other_charset(&mut self, zxid: Zxid, state: &State, out: &mut Outbox) {
        let has_more = state.is_recovering() || (state.learner().is_some() && zxid.epoch() == state.epoch());
        self.fuzzy_until = if has_more { Zxid(i64::MAX) } else { self.history.last() };
        self.is_snapshot_wanted = true;
        if !core::mem::replace(&mut self.has_unchecked_digests, true) {
            out.event(Event::Warning(alloc::format!(
                "ZooKeeper computed the tree digest of {zxid} in a charset other than UTF-8. The tree is right; the \
                 digests that follow are not compared, up to the next leader's"
            )));
        }
    }

    /// Takes the tree to be right, whatever the digests in the present log say. A snapshot spares the next start from
    /// them.
    pub(in crate::peer) fn accept_tree(&mut self) {
        self.history.is_right();
        (self.fuzzy_until, self.has_unchecked_digests) = (self.fuzzy_until.max(self.history.last()), true);
    }

    /// Compares the digests of all records after the present history, now that a leader is established. `is_fuzzy`
    /// is whether the tree may already contain effects of that history.
    pub(in crate::peer) fn resume_digests(&mut self, is_fuzzy: bool) {
        self.fuzzy_until = if is_fuzzy { self.history.last() } else { self.fuzzy_until.min(self.history.last()) };
        self.is_snapshot_wanted |= core::mem::take(&mut self.has_unchecked_digests);
    }
}

impl State {
    /// Starts to repair a diverged tree. A learner requests a snapshot, and a leader steps down.
    pub(super) fn repair_tree(&mut self, ctx: &mut Ctx<'_>) {
        match self {
            Self::Following(l) if l.is_up() => l.replace_tree(ctx),
            Self::Leading(p) if p.zab.mode == Mode::Ensemble && p.zab.established() => {
                let reason = "the tree does not match the digests in the log; stepping down so that another server \
                     can be elected";
                ctx.effects.push(Effect::StepDown(reason));
            }
            _ => {}
        }
    }
}
