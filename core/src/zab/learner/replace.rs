//! Requests a full snapshot from the leader when the local history is unusable or the tree has diverged.

use crate::error::CloseReason;
use crate::event::Event;
use crate::mutant::plant;
use crate::zab::Ctx;
use crate::zab::learner::{Connection, Learner, Stage};

impl Learner {
    /// Returns whether a full snapshot has been requested or is arriving, and is not completely loaded yet.
    #[must_use]
    pub(crate) const fn awaits_tree(&self) -> bool {
        let before =
            matches!(self.stage, Stage::Connecting { .. } | Stage::LeaderInfo | Stage::Accepting | Stage::Start);
        (self.clean && before) || matches!(self.stage, Stage::Snapshot(..))
    }
    /// Returns whether the sync used a full snapshot from a non-Quorate server.
    #[must_use]
    pub(crate) fn has_tree_of_another_implementation(&self) -> bool {
        self.took_snapshot() && !self.leader_runs_quorate()
    }

    /// Reconnects to the same leader and requests a full snapshot (docs/protocol/quorum.md 4).
    pub(super) fn request_snapshot(&mut self, why: &'static str, ctx: &mut Ctx<'_>) {
        ctx.out.event(Event::Warning(alloc::format!("requesting a full snapshot from the leader: {why}")));
        if let Some(Connection { link, .. }) = self.conn.take() {
            ctx.out.close(link, CloseReason::Refused(why));
        }
        // The responses to these revalidations are lost with the connection.
        self.asked.clear();
        self.clean = true;
        self.replace_at = None;
        self.tries = 0;
        self.deadline = Self::connect_deadline(ctx);
        self.connect(ctx);
    }

    /// Handles a tree digest mismatch. The first time, the learner requests a full snapshot at once. If the mismatch
    /// recurs, it stops serving clients and retries with exponential backoff. Meanwhile it keeps following, because the
    /// leader may need its vote.
    pub(crate) fn replace_tree(&mut self, ctx: &mut Ctx<'_>) {
        plant!(ctx.cfg.mutants, ObserversKeptDuringResync => self.planted.relay = self.relay.take());
        // The observers would miss the commits that the snapshot replaces, or be synced from the diverged tree.
        self.disconnect_observers(ctx);
        plant!(ctx.cfg.mutants, ObserversKeptDuringResync => self.relay = self.planted.relay.take());
        self.replaced += 1;
        if self.replaced == 1 {
            self.request_snapshot("this server's tree differs from the leader's", ctx);
            return;
        }
        let timing = &ctx.cfg.timing;
        let backoff = (timing.tick_ms * timing.init_limit) << (self.replaced - 2).min(5);
        self.replace_at = Some(ctx.now.mono_ms + backoff);
        let text = alloc::format!(
            "this server's tree differs from that of the leader, server {}, even after a full snapshot. It is not \
             serving clients and will request another snapshot in {} s. Check both servers for faulty memory and \
             compare their versions",
            self.leader,
            (backoff + 999) / 1000
        );
        ctx.out.event(Event::Warning(text));
    }
}
