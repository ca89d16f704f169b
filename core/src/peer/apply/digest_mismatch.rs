//! Handles a tree digest mismatch: the digest in a transaction record shows that the local tree has diverged from the
//! ensemble's.
//!
//! | role | response |
//! | --- | --- |
//! | follower, observer | Disconnects its clients and fetches a full snapshot from its leader before it serves again. |
//! | leader | Steps down. If it is re-elected, no other server can lead, so its tree becomes authoritative. |
//! | standalone, or recovering | Continues. If it becomes a learner, it fetches a full snapshot. |
//!
//! The log is unaffected, so the server still votes and acknowledges proposals. Without it, there might be no quorum to
//! send it a snapshot.

use crate::event::{Event, Outbox};
use crate::failover::Fallback;
use crate::ids::{Now, Zxid};
use crate::mutant::plant;
use crate::peer::{Peer, State};
use crate::zab::Effect;

impl Peer {
    /// Handles a mismatch between the tree digest after applying `zxid` and the digest in that transaction's record.
    pub(super) fn on_digest_mismatch(&mut self, now: Now, zxid: Zxid, theirs: u64, out: &mut Outbox) {
        self.digest_mismatches += 1;
        if self.history.differs().is_some() {
            return;
        }
        out.event(Event::DigestMismatch { zxid, ours: self.tree.digest(), theirs });
        plant!(self.cfg.mutants, FollowerServesAnotherTree => return);
        if let State::Following(l) = &self.state
            && l.has_tree_of_another_implementation()
        {
            // The tree is the leader's own snapshot plus the commits since, so the leader's digest must be the one that
            // is wrong.
            self.fuzzy_until = Zxid(i64::MAX);
            let text = "tree digest mismatch right after a full snapshot from the leader, which is not a Quorate server: \
                 the leader's digests do not match its own tree, so digest checks are disabled for the rest of \
                 this epoch";
            out.event(Event::Warning(text.into()));
            return;
        }
        self.history.found_different(zxid);
        if matches!(&self.state, State::Following(l) if l.is_up()) {
            // Stop serving before any client sees the result of this transaction.
            self.close_connections(Fallback::Snapshot, now, out);
            self.syncs.clear();
        }
    }

    /// Starts to repair a diverged tree. A learner requests a snapshot, and a leader steps down once.
    pub(super) fn repair_tree(&mut self, now: Now, out: &mut Outbox) {
        match &self.state {
            State::Following(l) if l.is_up() => self.with_learner(now, out, |l, ctx| l.replace_tree(ctx)),
            State::Leading(p) if p.zab.established() => {
                if self.history.has_yielded() {
                    self.history.is_right();
                    let text = "this server is leading although its tree does not match the digests in its log, because \
                         no other server could lead. All other servers will adopt its tree; compare it with a \
                         backup";
                    out.event(Event::Warning(text.into()));
                } else {
                    // Wait longer than an election takes, so that another server can win it.
                    let delay = self.cfg.timing.tick_ms + 2 * self.cfg.timing.min_notification_ms;
                    self.past.next_election_at = Some(now.mono_ms + delay);
                    let reason = "the tree does not match the digests in the log; stepping down so that another server can \
                         be elected";
                    self.effects.push(Effect::StepDown(reason));
                }
            }
            _ => {}
        }
    }
}
